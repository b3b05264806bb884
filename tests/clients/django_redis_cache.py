"""The django-redis cache backend, configured as documented."""
from concurrent.futures import ThreadPoolExecutor
from django.conf import settings
from common import RUN, URL, check, finish

settings.configure(CACHES={"default": {"BACKEND": "django_redis.cache.RedisCache", "LOCATION": URL, "KEY_PREFIX": RUN}})
from django.core.cache import cache  # the settings must be configured before this import


def incr_together():
    cache.set("n", 0, 300)
    with ThreadPoolExecutor(8) as pool:
        list(pool.map(cache.incr, ["n"] * 80))
    return cache.get("n")


def incr_none():
    try:
        return cache.incr("none")
    except ValueError:
        return "ValueError"


check("concurrent increments all count", incr_together, 80)
check("ttl after incr", lambda: cache.ttl("n"), lambda t: 200 <= t <= 300)
check("incr on a missing key raises ValueError", incr_none, "ValueError")
check("incr without the key check", lambda: cache.incr("new", 2, ignore_key_check=True), 2)
finish()
