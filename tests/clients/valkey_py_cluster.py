"""valkey-py, standalone and as a cluster client."""
import valkey
from common import HOST, PORT, RUN, check, report
from failover import in_both_modes, survives


async def use(mode):
    k = f"valkey-py:{RUN}:{mode}"
    r = (valkey.ValkeyCluster if mode == "cluster" else valkey.Valkey)(host=HOST, port=PORT)

    async def pair(key):
        r.set(key, key)
        return r.get(key)

    report(f"{mode} set and get", await pair(k) == k.encode())
    report(f"{mode} pipeline", r.pipeline().incr(k + "n").get(k + "n").execute() == [1, b"1"])
    check(f"{mode} client_info", lambda: bool(r.client_info()), True)
    with r.lock("strong:" + k, timeout=10) as lock:
        report(f"{mode} lock", lock.owned())
    if mode == "cluster":
        await survives(pair)


in_both_modes(use)
