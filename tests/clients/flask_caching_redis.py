"""Flask-Caching with the RedisCache backend, configured as documented."""
import time
from flask import Flask
from flask_caching import Cache
from common import HOST, PORT, RUN, check, finish, refused

app = Flask(__name__)
app.config.from_mapping(CACHE_TYPE="RedisCache", CACHE_REDIS_HOST=HOST, CACHE_REDIS_PORT=PORT,
                        CACHE_DEFAULT_TIMEOUT=300, CACHE_KEY_PREFIX=f"fc:{RUN}:")
cache = Cache(app)
calls = []


@app.route("/")
@cache.cached(timeout=50)
def index():
    calls.append(1)
    return f"call {len(calls)}"


@cache.memoize(50)
def add(a, b):
    calls.append(1)
    return a + b


with app.app_context():
    check("set", lambda: cache.set("a", {"x": [1, 2]}), True)
    check("get", lambda: cache.get("a"), {"x": [1, 2]})
    check("get on a missing key", lambda: cache.get("none"), None)
    check("has", lambda: (bool(cache.has("a")), bool(cache.has("none"))), (True, False))
    refused("add, which needs SETNX", lambda: cache.add("new", 2))
    check("set_many", lambda: cache.set_many({"m1": 1, "m2": "two"}), lambda got: bool(got))
    check("get_many", lambda: cache.get_many("m1", "none", "m2"), [1, None, "two"])
    check("get_dict", lambda: cache.get_dict("m1", "m2"), {"m1": 1, "m2": "two"})
    check("delete", lambda: bool(cache.delete("m1")), True)
    check("delete_many", lambda: cache.delete_many("m2", "a"), lambda got: bool(got))
    check("get after delete", lambda: cache.get_many("m1", "m2", "new"), [None] * 3)
    check("inc", lambda: [cache.cache.inc("n"), cache.cache.inc("n", 4)], [1, 5])
    check("dec", lambda: cache.cache.dec("n", 2), 3)
    check("get after inc", lambda: cache.get("n"), 3)
    check("set then inc", lambda: (cache.set("n2", 7), cache.cache.inc("n2"))[1], 8)
    check("timeout", lambda: (cache.set("t", 1, timeout=1), time.sleep(1.4), cache.get("t"))[2], None)
    check("memoize", lambda: (add(1, 2), add(1, 2), len(calls)), (3, 3, 1))
    check("delete_memoized", lambda: (cache.delete_memoized(add), add(1, 2), len(calls))[1:], (3, 2))
    calls.clear()
    check("cached view", lambda: [app.test_client().get("/").text for _ in range(2)], ["call 1"] * 2)
    # Writing or clearing this many keys takes one to two seconds of CPU time on unoptimised nodes.
    many = {f"many{i}": "x" * 1000 for i in range(3000)}
    check("set_many of 3,000 entries", lambda: len(cache.set_many(many)), 3000, slow=30)
    check("clear", lambda: bool(cache.clear()), True, slow=30)
    check("get_many after clear", lambda: set(cache.get_many(*many)), {None}, slow=30)
    check("get after clear", lambda: cache.get("a"), None)
finish()
