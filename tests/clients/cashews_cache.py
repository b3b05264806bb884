"""`cashews` with its default settings, which hide all errors from the application."""
import asyncio
import time

from cashews import Cache, RateLimitError
from common import RUN, URL, check, finish

KEPT = f"kept:{RUN}"
cache = Cache()
cache.setup(URL)
run = asyncio.new_event_loop().run_until_complete


@cache.rate_limit(limit=2, period="1m", key=RUN)
async def limited():
    return True


def is_admitted():
    try:
        return run(limited())
    except RateLimitError:
        return False


async def count():
    return await cache.incr(f"count:{RUN}", expire=1)


async def delete_tagged():
    for number in range(150):
        await cache.set(f"tagged:{RUN}:{number}", number, expire=60, tags=[RUN])
    await cache.delete_tags(RUN)
    return set(await cache.get_many(*(f"tagged:{RUN}:{number}" for number in range(150))))


check("set and get", lambda: (run(cache.set(RUN, [1], expire=60)), run(cache.get(RUN)))[1], [1])
check("a rate limit", lambda: [is_admitted() for _ in range(4)], [True, True, False, False])
check("a counter expires", lambda: (run(count()), run(count()), time.sleep(1.3), run(count())), (1, 2, None, 1))
check("an existing counter keeps no expiry time",
      lambda: (run(cache.incr(KEPT)), run(cache.incr(KEPT, expire=9)), run(cache.get_expire(KEPT))),
      (1, 2, -1))
check("delete_tags", lambda: run(delete_tagged()), {None}, slow=30)
finish()
