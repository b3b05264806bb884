"""Locks, rate limiters and transactions, which need strong consistency. The server must reject each one immediately."""
import time
import redis
import redis_lock
from limits import parse, storage, strategies
from common import HOST, PORT, RUN, URL, finish, refused

r = redis.Redis(host=HOST, port=PORT)

refused("redis-py Lock, blocking", lambda: r.lock(f"l1:{RUN}", timeout=5).acquire())
refused("redis-py Lock, non-blocking", lambda: r.lock(f"l2:{RUN}").acquire(blocking=False))


def with_lock():
    with r.lock(f"l3:{RUN}", timeout=5, blocking_timeout=5):
        return "held"


refused("redis-py Lock, with", with_lock)
refused("python-redis-lock", lambda: redis_lock.Lock(r, f"l4:{RUN}", expire=5).acquire(timeout=5))
refused("python-redis-lock, non-blocking", lambda: redis_lock.Lock(r, f"l5:{RUN}").acquire(blocking=False))


def limit(strategy):
    limiter = strategy(storage.storage_from_string(URL))
    return [limiter.hit(parse("2/minute"), RUN) for _ in range(4)]


refused("limits, fixed window", lambda: limit(strategies.FixedWindowRateLimiter))
refused("limits, moving window", lambda: limit(strategies.MovingWindowRateLimiter))
refused("limits, sliding window counter", lambda: limit(strategies.SlidingWindowCounterRateLimiter))


def watch():
    with r.pipeline() as p:
        p.watch(f"w:{RUN}")
        p.multi()
        p.set(f"w:{RUN}", 1)
        return p.execute()


refused("WATCH", watch)
refused("set nx", lambda: r.set(f"nx:{RUN}", 1, nx=True))
finish()
