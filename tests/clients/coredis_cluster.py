"""coredis, standalone and as a cluster client."""
import coredis
from common import HOST, PORT, RUN, report
from failover import in_both_modes, survives


async def use(mode):
    k = f"coredis:{RUN}:{mode}"
    nodes = [coredis.connection.TCPLocation(HOST, PORT)]
    r = coredis.RedisCluster(startup_nodes=nodes) if mode == "cluster" else coredis.Redis(host=HOST, port=PORT)

    async def pair(key):
        await r.set(key, key)
        return await r.get(key)

    async with r:
        report(f"{mode} set and get", await pair(k) == k.encode())
        report(f"{mode} set type", [await r.sadd(k + "s", ["a"]), await r.smembers(k + "s")] == [1, {b"a"}])
        async with r.pipeline() as pipeline:
            number = pipeline.incr(k + "n")
        report(f"{mode} pipeline", await number == 1)
        report(f"{mode} info", bool(await r.info()))
        if mode == "cluster":
            await survives(pair)


in_both_modes(use)
