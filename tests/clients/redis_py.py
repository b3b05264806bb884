"""redis-py's standalone client, pipelines and asyncio client, used as shown in its README."""
import asyncio
import redis
import redis.asyncio as aredis
from common import HOST, PORT, RUN, check, finish, listed

r = redis.Redis(host=HOST, port=PORT, decode_responses=True)
k = lambda name: f"py:{RUN}:{name}"

check("ping", r.ping, True)
check("set", lambda: r.set(k("foo"), "bar"), True)
check("get", lambda: r.get(k("foo")), "bar")
check("get on a missing key", lambda: r.get(k("none")), None)
check("set with ex", lambda: r.set(k("ex"), "v", ex=100), True)
check("ttl", lambda: r.ttl(k("ex")), lambda t: 95 <= t <= 100)
check("expire", lambda: r.expire(k("foo"), 50), True)
check("persist", lambda: r.persist(k("foo")), True)
check("ttl after persist", lambda: r.ttl(k("foo")), -1)
check("ttl on a missing key", lambda: r.ttl(k("none")), -2)
check("setex", lambda: r.setex(k("short"), 1, "v"), True)
check("expires", lambda: (__import__("time").sleep(1.3), r.get(k("short")))[1], None)
check("incr", lambda: [r.incr(k("n")), r.incrby(k("n"), 5), r.decr(k("n"))], [1, 6, 5])
check("get on a counter", lambda: r.get(k("n")), "5")
check("set then incr", lambda: (r.set(k("m"), 10), r.incr(k("m")), r.get(k("m")))[1:], (11, "11"))
check("incr then set then incr", lambda: (r.set(k("n"), 1), r.incr(k("n")))[1], 2)
check("incrbyfloat", lambda: r.incrbyfloat(k("f"), 1.5), 1.5)
check("append and strlen", lambda: (r.append(k("foo"), "!"), r.strlen(k("foo"))), (4, 4))
check("mset", lambda: r.mset({k("a"): "1", k("b"): "2"}), True)
check("mget", lambda: r.mget(k("a"), k("none"), k("b")), ["1", None, "2"])
check("exists", lambda: r.exists(k("a"), k("b"), k("none")), 2)
check("delete", lambda: r.delete(k("a"), k("b"), k("none")), 2)
check("hset mapping", lambda: r.hset(k("user"), mapping={"name": "John", "age": 29}), 2)
check("hset on an existing field", lambda: r.hset(k("user"), "age", 30), 0)
check("hgetall", lambda: r.hgetall(k("user")), {"name": "John", "age": "30"})
check("hget, hexists, hlen", lambda: (r.hget(k("user"), "name"), r.hexists(k("user"), "x"), r.hlen(k("user"))), ("John", False, 2))
check("httl, which redis-om sends", lambda: r.httl(k("user"), "name", "x"), [-1, -2])
check("hincrby", lambda: r.hincrby(k("user"), "visits", 2), 2)
check("hdel", lambda: r.hdel(k("user"), "age", "x"), 1)
check("sadd", lambda: r.sadd(k("s"), "x", "y", "z", "x"), 3)
check("smembers", lambda: r.smembers(k("s")), {"x", "y", "z"})
check("srem, sismember, scard", lambda: (r.srem(k("s"), "x"), r.sismember(k("s"), "x"), r.scard(k("s"))), (1, 0, 2))
check("type", lambda: [r.type(k(n)) for n in ("foo", "user", "s", "none")], ["string", "hash", "set", "none"])
listed("scan_iter", lambda: sorted(r.scan_iter(k("*"))), lambda got: got == sorted(set(got)) and k("foo") in got and k("user") in got)
listed("scan_iter by type", lambda: list(r.scan_iter(k("*"), _type="hash")), [k("user")])
listed("keys", lambda: r.keys(k("us*")), [k("user")])
check("info", lambda: r.info()["redis_version"], lambda v: bool(v))
check("client_list", r.client_list, lambda got: len(got) >= 1)
check("binary value", lambda: (lambda b: (b.set(k("bin"), bytes(range(256))), b.get(k("bin")))[1])(redis.Redis(host=HOST, port=PORT)), bytes(range(256)))
check("from_url with /0", lambda: redis.from_url(f"redis://{HOST}:{PORT}/0").ping(), True)
check("RESP2", lambda: redis.Redis(host=HOST, port=PORT, protocol=2, decode_responses=True).hgetall(k("user")), {"name": "John", "visits": "2"})


def wrong_type():
    try:
        r.incr(k("user"))
    except redis.ResponseError as error:
        return str(error).split()[0]


check("incr on a hash fails with WRONGTYPE", wrong_type, "WRONGTYPE")


def pipe(**options):
    with r.pipeline(**options) as p:
        p.set(k("p"), "1")
        p.incr(k("pn"))
        p.get(k("p"))
        p.expire(k("p"), 60)
        p.delete(k("pn"))
        return p.execute()


check("pipeline (transaction=True, the default)", pipe, [True, 1, "1", True, 1])
check("pipeline (transaction=False)", lambda: pipe(transaction=False), [True, 1, "1", True, 1])


async def asynchronous():
    a = aredis.Redis(host=HOST, port=PORT, decode_responses=True)
    await a.set(k("async"), "1")
    async with a.pipeline(transaction=True) as p:
        out = await p.set(k("async"), "2").get(k("async")).execute()
    many = await asyncio.gather(*(a.incr(k("gather")) for _ in range(50)))
    final = await a.get(k("gather"))
    found = [key async for key in a.scan_iter(k("asy*"))]
    await a.aclose()
    return out, sorted(many)[-1], final, found


check("asyncio", lambda: asyncio.run(asynchronous()), ([True, "2"], 50, "50", [k("async")]))
finish()
