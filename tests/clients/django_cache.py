"""Django's built-in Redis cache backend, configured as documented."""
import time
from django.conf import settings
from common import RUN, URL, check, finish, refused

settings.configure(
    CACHES={"default": {"BACKEND": "django.core.cache.backends.redis.RedisCache", "LOCATION": URL, "KEY_PREFIX": RUN}})
from django.core.cache import cache  # the settings must be configured before this import


check("set", lambda: cache.set("a", {"x": 1}, 30), None)
check("get", lambda: cache.get("a"), {"x": 1})
check("get on a missing key", lambda: cache.get("none", "default"), "default")
check("set without a timeout", lambda: (cache.set("b", 1, None), cache.get("b"))[1], 1)
check("set with timeout 0 removes the key", lambda: (cache.set("b", 1, 0), cache.get("b"))[1], None)
check("touch", lambda: (cache.touch("a", 60), cache.touch("none", 60)), (True, False))
check("ttl after touch", lambda: cache._cache.get_client().ttl(cache.make_key("a")), lambda t: 55 <= t <= 60)
check("touch without a timeout", lambda: (cache.touch("a", None), cache._cache.get_client().ttl(cache.make_key("a"))), (True, -1))
check("set, incr, decr", lambda: (cache.set("n", 1), cache.incr("n"), cache.incr("n", 10), cache.decr("n"))[1:], (2, 12, 11))
check("get after incr", lambda: cache.get("n"), 11)


def incr_none():
    try:
        return cache.incr("none")
    except ValueError:
        return "ValueError"


check("incr on a missing key raises ValueError", incr_none, "ValueError")
check("set_many", lambda: cache.set_many({"m1": 1, "m2": "two"}, 30), [])
check("get_many", lambda: cache.get_many(["m1", "m2", "none"]), {"m1": 1, "m2": "two"})
check("ttl after set_many", lambda: cache._cache.get_client().ttl(cache.make_key("m1")), lambda t: 25 <= t <= 30)
check("delete_many", lambda: (cache.delete_many(["m1", "m2"]), cache.get_many(["m1", "m2"]))[1], {})
check("delete", lambda: (cache.delete("n"), cache.delete("n")), (True, False))
check("has_key", lambda: (cache.has_key("a"), "none" in cache), (True, False))
refused("add, which needs SET NX", lambda: cache.add("new", 1))
refused("get_or_set, which calls add", lambda: cache.get_or_set("gs", 5))
check("timeout", lambda: (cache.set("t", 1, 1), time.sleep(1.4), cache.get("t"))[2], None)
check("clear", lambda: (cache.clear(), cache.get("a"))[1], None)
finish()
