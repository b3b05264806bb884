"""valkey-glide, standalone and as a cluster client."""
import glide
from common import HOST, PORT, RUN, report
from failover import in_both_modes, survives


async def use(mode):
    k = f"valkey-glide:{RUN}:{mode}"
    addresses = [glide.NodeAddress(HOST, PORT)]
    if mode == "cluster":
        r = await glide.GlideClusterClient.create(glide.GlideClusterClientConfiguration(addresses, request_timeout=500))
    else:
        r = await glide.GlideClient.create(glide.GlideClientConfiguration(addresses, request_timeout=500))

    async def pair(key):
        await r.set(key, key)
        return await r.get(key)

    report(f"{mode} set and get", await pair(k) == k.encode())
    report(f"{mode} mget", await r.mget([k, k + "x"]) == [k.encode(), None])
    report(f"{mode} set type", [await r.sadd(k + "s", ["a"]), await r.smembers(k + "s")] == [1, {b"a"}])
    report(f"{mode} info", bool(await r.info()))
    batch = (glide.ClusterBatch if mode == "cluster" else glide.Batch)(True).incr(k + "n").get(k + "n")
    report(f"{mode} transaction", await r.exec(batch, True) == [1, b"1"])
    report(f"{mode} script", await r.invoke_script(glide.Script("return 1"), keys=["strong:" + k]) == 1)
    if mode == "cluster":
        cursor, found = glide.ClusterScanCursor(), set()
        while not cursor.is_finished():
            cursor, keys = await r.scan(cursor, match=k, count=200)
            found.update(keys)
        report("cluster scan", found == {k.encode()})
        await survives(pair)
    await r.close()


in_both_modes(use)
