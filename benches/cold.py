#!/usr/bin/env python3
"""Measures real nodes whose data does not fit in their memory of 256 MiB.

    benches/cold.py [NODES [KEYS [VALUE_BYTES]]]

During each load, a bystander reads 100 cached keys, 500 times per second. Its latency shows how much the node's
disk holds up the requests that do not need it. The requirements and environment variables are those of memory.py.
To emulate a network disk, run the script through benches/slow-disk.
"""
import json
import signal
import subprocess
import sys
import time
from contextlib import ExitStack, contextmanager

sys.dont_write_bytecode = True
from memory import HOST, KVNODE, SECONDS, Cluster, Failed, encode


def bench(cluster, *flags):
    nodes = [f"--node={HOST}:{node.port}" for node in cluster.nodes]
    process = subprocess.Popen([KVNODE, "bench", "--json", "--loaded", *nodes, *flags], stdout=subprocess.PIPE)
    cluster.cleanup.callback(process.kill)
    return process


def summary(process, kind):
    report = json.loads(process.communicate()[0])
    took = " / ".join(f"{report['latency_ns'][kind][name] / 1e6:.1f}" for name in ("p50", "p99", "max"))
    return f"{report['operations_per_second']:.0f}/s, {took} ms, {report['errors'] or 'no'} errors"


@contextmanager
def phase(cluster, name):
    """Runs the bystander during a load, and prints the results that the load adds to the list."""
    bench(cluster, "--mix=get", "--keys=100", "--duration=300ms").communicate()
    bystander = bench(cluster, "--mix=get", "--keys=100", "--rate=500", "--duration=1h")
    results, began = [], time.monotonic()
    yield results
    seconds = time.monotonic() - began
    bystander.terminate()
    print(f"{name}: {seconds:.1f} s", *results, f"bystander {summary(bystander, 'read')}", sep="; ", flush=True)


def send(node, commands):
    """Sends commands in small pipelines. Each reply must be an integer."""
    with node.connect() as connection, connection.makefile("rb") as replies:
        connection.settimeout(300)
        for first in range(0, len(commands), 32):
            batch = commands[first:first + 32]
            connection.sendall(b"".join(encode(*words) for words in batch))
            for words in batch:
                if not (reply := replies.readline()).startswith(b":"):
                    raise Failed(f"{words[0]}: {reply}")


def measure(cluster, nodes=1, keys=60_000, value_bytes=10_000):
    def total(fact):
        return sum(node.counter(f"fact_{fact}") for node in cluster.nodes)

    def rest():
        time.sleep(3)
        cluster.until("compactions", lambda: not any(node.counter("disk_busy_percent") for node in cluster.nodes))

    node = cluster.grow(nodes)
    cluster.fill(keys, value_bytes)
    rest()
    print("latencies are p50 / p99 / longest")
    data = [f"--keys={keys}", f"--value-bytes={value_bytes}", f"--duration={SECONDS}s"]
    for mix, kind, connections in [("get", "read", 1), ("get", "read", 64), ("set", "write", 64)]:
        with phase(cluster, f"{mix}, {connections} at a time") as results:
            results.append(summary(bench(cluster, *data, f"--mix={mix}", f"--connections={connections}"), kind))
    rest()
    # The listing in between evicts the expiring keys from the caches.
    expiring, at = range(100, keys, 10), int(time.time()) + 3 * SECONDS * nodes
    send(node, [("EXPIREAT", f"bench:{key:012}", str(at)) for key in expiring])
    with phase(cluster, "DBSIZE"):
        send(node, [("DBSIZE",)])
    cluster.until("the first expiry", lambda: total("expired_deleted"))
    with phase(cluster, f"{len(expiring)} keys expire"):
        cluster.until("the last expiry", lambda: total("expired_deleted") >= 0.99 * len(expiring))
    if nodes < 3:
        return  # No slots would move.
    rest()
    with phase(cluster, "a node joins"):
        cluster.grow(nodes + 1)
    with phase(cluster, "after the join"):
        time.sleep(SECONDS)


if len(sys.argv) > 4 or not all(word.isdigit() for word in sys.argv[1:]):
    sys.exit(__doc__)
signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
with ExitStack() as cleanup:
    try:
        measure(Cluster(256, cleanup), *map(int, sys.argv[1:]))
    except Failed as failure:
        sys.exit(str(failure))
