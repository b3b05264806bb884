"""redis-py's RedisCluster client, used as documented.

If KV_KILL_PID is set, the check kills the node with that process ID.
The client must then recover automatically.
"""
import os
import signal
import time
from redis.cluster import LoadBalancingStrategy, RedisCluster
from common import HOST, PORT, RUN, check, finish, listed, report

rc = RedisCluster(host=HOST, port=PORT, decode_responses=True)
k = lambda name: f"rc:{RUN}:{name}"
N = 300

check("nodes", lambda: len(rc.get_nodes()), lambda n: n >= 3)
check("set", lambda: all(rc.set(k(i), i) for i in range(N)), True)
check("get", lambda: [rc.get(k(i)) for i in range(N)], [str(i) for i in range(N)])
check("incr", lambda: [rc.incr(k("n")) for _ in range(5)], [1, 2, 3, 4, 5])
check("mset_nonatomic", lambda: bool(rc.mset_nonatomic({k("a"): "1", k("b"): "2"})), True)
check("mget_nonatomic", lambda: rc.mget_nonatomic(k("a"), k("b")), ["1", "2"])
check("multi-key delete", lambda: rc.delete(k("a"), k("b")), 2)
check("KV.WITH", lambda: rc.execute_command("KV.WITH", "R", "all", "DO", "GET", k(1)), "1")
check("memory_usage", lambda: rc.memory_usage(k(1)), lambda size: size > 0)
check("every node is a primary", lambda: len(rc.get_primaries()), len(rc.get_nodes()))


def locks():
    for i in range(20):
        with rc.lock(f"strong:{k(i)}", timeout=30):
            pass
    return True


check("locks", locks, True)


def pipe():
    with rc.pipeline() as p:
        for i in range(20):
            p.get(k(i))
        return p.execute()


check("pipeline", pipe, [str(i) for i in range(20)])
want = sorted([k(i) for i in range(N)] + [k("n")])
listed("scan_iter returns every key", lambda: sorted(set(rc.scan_iter(k("*")))), want)
# By default, the client scans every primary, and each of them lists the whole cluster.
listed("scan_iter through one node returns each key once",
       lambda: len(list(rc.scan_iter(k("*"), target_nodes=rc.get_default_node()))), N + 1)
listed("keys on all primaries", lambda: len(set(rc.keys(k("*"), target_nodes=RedisCluster.PRIMARIES))), N + 1)
check("ping all nodes", lambda: rc.ping(target_nodes=RedisCluster.ALL_NODES), True)
check("reads from replicas", lambda: RedisCluster(host=HOST, port=PORT, load_balancing_strategy=LoadBalancingStrategy.ROUND_ROBIN,
                                                  decode_responses=True).get(k(1)), "1")

if os.environ.get("KV_KILL_PID"):
    os.kill(int(os.environ["KV_KILL_PID"]), signal.SIGKILL)
    errors, wrong, slowest, last, start = {}, 0, 0.0, 0.0, time.monotonic()
    count = 0
    while time.monotonic() - start < 5:
        i = count % N
        count += 1
        before = time.monotonic()
        try:
            rc.set(k(i), f"new{count}")
            wrong += rc.get(k(i)) != f"new{count}"
        except Exception as error:
            text = f"{type(error).__name__}: {error}"[:150]
            errors[text] = errors.get(text, 0) + 1
            last = time.monotonic() - start
        slowest = max(slowest, time.monotonic() - before)
    print(f"     {count} pairs in 5 s, {wrong} wrong, slowest {slowest:.2f} s, last error after {last:.1f} s, errors {errors}")
    report("keeps working after a node is killed", not errors and not wrong and slowest < 3, "" if not errors else f"{sum(errors.values())} errors")
    listed("scan_iter after a node is killed", lambda: len(set(rc.scan_iter(k("*")))), N + 1, slow=5)
finish()
