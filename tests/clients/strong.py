"""Locks, conditional writes and scripts on keys that start with `strong:`. The libraries are configured as documented,
except for the prefix.
"""
import threading
import time
import redis
from django.conf import settings
from common import HOST, PORT, RUN, URL, check, finish, refused

r = redis.Redis(host=HOST, port=PORT)
job, counter = f"strong:job:{RUN}", f"strong:n:{RUN}"

check("set nx", lambda: (r.set(f"strong:x:{RUN}", 1, nx=True), r.set(f"strong:x:{RUN}", 2, nx=True)), (True, None))
check("set xx", lambda: (r.set(f"strong:y:{RUN}", 1, xx=True), r.set(f"strong:x:{RUN}", 3, xx=True)), (None, True))
check("set get", lambda: r.set(f"strong:x:{RUN}", 4, get=True), b"3")
check("setnx", lambda: (r.setnx(f"strong:z:{RUN}", 1), r.setnx(f"strong:z:{RUN}", 2)), (True, False))


def transaction():
    """Two clients read and write the same key. The slower client's transaction fails, and redis-py retries it."""
    key, tries = f"strong:t:{RUN}", []

    def add(pipe):
        tries.append(int(pipe.get(key) or 0))
        if len(tries) == 1:
            r.set(key, 10)
        pipe.multi()
        pipe.set(key, tries[-1] + 1)
        pipe.get(key)

    return r.transaction(add, key), tries


def at_once():
    """Each transaction is applied atomically, so no increment is lost."""
    def work():
        client = redis.Redis(host=HOST, port=PORT)
        for _ in range(30):
            with client.pipeline() as pipe:
                pipe.incr(f"strong:m:{RUN}").append(f"strong:m:{RUN}", "0").set(f"strong:m:{RUN}", 5).incr(f"strong:m:{RUN}")
                seen.append(pipe.execute()[2:])
            with client.pipeline() as pipe:
                pipe.incr(f"strong:i:{RUN}").incr(f"strong:i:{RUN}").execute()

    seen = []
    threads = [threading.Thread(target=work) for _ in range(3)]
    [thread.start() for thread in threads]
    [thread.join() for thread in threads]
    return int(r.get(f"strong:i:{RUN}")), all(replies == [True, 6] for replies in seen)


check("WATCH detects a change by another client", transaction, ([True, b"11"], [0, 10]))
check("MULTI on a single strong key is atomic", at_once, (180, True))
def with_lock():
    with r.lock(job, timeout=5, blocking_timeout=5):
        return r.lock(job, timeout=5).acquire(blocking=False)


check("redis-py Lock is mutually exclusive", with_lock, False)
check("redis-py Lock can be reacquired after release", lambda: r.lock(job, timeout=5).acquire(blocking=False), True)
check("redis-py Lock expires", lambda: (r.pexpire(job, 300), r.lock(job, blocking_timeout=3).acquire())[1], True)


def another():
    lock = r.lock(f"{job}:2", timeout=5)
    lock.acquire()
    lock.extend(10)
    lock.reacquire()
    r.set(f"{job}:2", "someone else")
    try:
        lock.release()
    except redis.exceptions.LockNotOwnedError:
        return "not owned"


check("redis-py Lock can be extended; only its owner can release it", another, "not owned")
held = []


def work(name):
    client = redis.Redis(host=HOST, port=PORT)
    for _ in range(10):
        with client.lock(f"{job}:3", timeout=10, sleep=0.02):
            held.append(name)
            assert held == [name], held
            client.incr(counter)
            held.remove(name)


def together():
    threads = [threading.Thread(target=work, args=(name,)) for name in range(5)]
    [thread.start() for thread in threads]
    [thread.join() for thread in threads]
    return int(r.get(counter)), held


check("five threads share a lock", together, (50, []), slow=30)

add = r.register_script("return redis.call('incrby', KEYS[1], ARGV[1]) * 2")
check("script", lambda: add(keys=[f"strong:s:{RUN}"], args=[21]), 42)
refused("script without the prefix", lambda: add(keys=[f"s:{RUN}"], args=[21]))
refused("script with two keys", lambda: r.eval("return 1", 2, "strong:a", "strong:b"))

revision = int(r.execute_command("KV.CAS", f"strong:r:{RUN}", 0, "first"))
check("KV.CAS", lambda: r.execute_command("KV.CAS", f"strong:r:{RUN}", revision, "second"),
      lambda new: int(new) > revision)
check("KV.CAS with a stale revision", lambda: r.execute_command("KV.CAS", f"strong:r:{RUN}", revision, "third"), None)

settings.configure(CACHES={"default": {
    "BACKEND": "django.core.cache.backends.redis.RedisCache", "LOCATION": URL, "KEY_PREFIX": f"strong:{RUN}"}})
from django.core.cache import cache  # the settings must be configured before this import

check("Django add", lambda: (cache.add("a", 1, 30), cache.add("a", 2, 30), cache.get("a")), (True, False, 1))
check("Django get_or_set", lambda: (cache.get_or_set("b", 5), cache.get_or_set("b", 6)), (5, 5))
check("Django add after expiry", lambda: (cache.add("c", 1, 1), time.sleep(1.3), cache.add("c", 2))[2], True)
finish()
