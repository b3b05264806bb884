#!/usr/bin/env python3
"""Measures the peak resident memory of real nodes, each in a control group with a memory limit.

    benches/memory.py MIB [LOAD...]

Each load gets new nodes. The script exits with 1 if a node dies. With cgroup v1, it must be allowed to create groups;
with cgroup v2, it needs `systemd-run`.

Environment variables: KVNODE is the binary (default: target/dist/kvnode), LOAD_SECONDS is the length of each phase of
a load (10), and LOAD_HOST is the address of the nodes (127.0.0.1). Settings such as KVNODE_SYNC reach the nodes.

The loads (default: all):
"""
import json
import os
import re
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time
from collections import Counter
from contextlib import ExitStack, suppress
from pathlib import Path

KVNODE = os.environ.pop("KVNODE", "target/dist/kvnode")
PORT = int(os.environ.pop("KVNODE_TEST_PORT", 7800))
HOST = os.environ.get("LOAD_HOST", "127.0.0.1")
SECONDS = int(os.environ.get("LOAD_SECONDS", 10))
LARGE = 100_000
VALUE = "x" * LARGE
KEYS = [f"bench:{key:012}" for key in range(500)]
LOADS = {}


class Failed(Exception):
    """Raised when a load cannot continue."""


def encode(*words):
    return (f"*{len(words)}\r\n" + "".join(f"${len(word)}\r\n{word}\r\n" for word in words)).encode()


def confine(name, mebibytes, cleanup):
    """Returns a prefix that runs a command under a memory limit, without changing its process ID."""
    own = re.search(r":memory:(.*)", Path("/proc/self/cgroup").read_text())
    if not own:
        manager = "--user" if os.getuid() else "--system"
        return ["systemd-run", manager, "--scope", "--quiet", "-p", f"MemoryMax={mebibytes}M", "-p", "MemorySwapMax=0"]
    group = Path(f"/sys/fs/cgroup/memory{own[1]}/{name}")
    group.mkdir()
    cleanup.callback(group.rmdir)
    (group / "memory.limit_in_bytes").write_text(f"{mebibytes}M")
    (group / "memory.swappiness").write_text("0")
    return ["sh", "-c", 'echo $$ > "$0" && exec "$@"', group / "cgroup.procs"]


class Node:
    def __init__(self, number, mebibytes, cleanup):
        self.port, self.peak, self.process = PORT + number, 0, None
        folder = Path(cleanup.enter_context(tempfile.TemporaryDirectory()))
        self.data, self.log = folder / "data", folder / "log"
        self.prefix = confine(f"kvnode-{os.getpid()}-{number}", mebibytes, cleanup)
        cleanup.callback(self.kill)

    def start(self):
        command = [KVNODE, "serve", "--data", self.data, "--listen-client", f"{HOST}:{self.port}",
                   "--listen-peer", f"{HOST}:{self.port + 50}", "--seed", f"{HOST}:{PORT + 50}"]
        with self.log.open("a") as log:
            self.process = subprocess.Popen(self.prefix + command, stderr=log)

    def kill(self):
        if self.process:
            self.process.kill()
            self.process.wait()
            self.process = None

    def sample(self):
        """Records the kernel's high-water mark, which disappears with the process."""
        if not self.process:
            return
        if code := self.process.poll():
            why = "killed, probably for lack of memory" if code == -signal.SIGKILL else self.log.read_text()[-500:]
            raise Failed(f"node {self.port - PORT + 1}: {why}")
        if mark := re.search(r"VmHWM:\s*(\d+)", Path(f"/proc/{self.process.pid}/status").read_text()):
            self.peak = max(self.peak, int(mark[1]) >> 10)

    def connect(self):
        return socket.create_connection((HOST, self.port), timeout=5)

    def ask(self, *words):
        """Returns the node's reply if it is a bulk string, or else an empty string."""
        with suppress(OSError), self.connect() as connection, connection.makefile("rb") as reply:
            connection.sendall(encode(*words))
            if head := re.match(rb"\$(\d+)", reply.readline()):
                return reply.read(int(head[1])).decode()
        return ""

    def counter(self, name):
        found = re.search(rf"\b{name}:(\d+)", self.ask("INFO", "everything"))
        return int(found[1]) if found else 0

    def is_settled(self, count):
        status = json.loads(self.ask("KV.CLUSTER", "STATUS") or '{"members": []}')
        up = [member for member in status["members"] if member["slots"] and member["state"] == "up"]
        return len(up) == count and not status["changing"]


class Cluster:
    def __init__(self, mebibytes, cleanup):
        self.mebibytes, self.cleanup = mebibytes, cleanup
        self.nodes, self.notes, self.errors = [], [], Counter()

    def until(self, what, condition):
        deadline = time.monotonic() + 120 + 10 * SECONDS
        while time.monotonic() < deadline:
            is_done = condition()
            time.sleep(0.2)
            for node in self.nodes:
                node.sample()
            if is_done:
                return
        raise Failed(f"timed out waiting for {what}")

    def grow(self, count):
        """Adds nodes until there are `count` members, and returns the last one."""
        for number in range(len(self.nodes), count):
            self.nodes.append(Node(number, self.mebibytes, self.cleanup))
            self.nodes[-1].start()
        self.until("the members", lambda: all(node.is_settled(count) for node in self.nodes))
        return self.nodes[-1]

    def bench(self, *flags, **options):
        """Runs `kvnode bench` against the first node and returns the requests per second."""
        flags += tuple(f"--{name.replace('_', '-')}={value}" for name, value in options.items())
        command = [KVNODE, "bench", "--json", "--node", f"{HOST}:{PORT}", *flags]
        process = self.cleanup.enter_context(subprocess.Popen(command, stdout=subprocess.PIPE))
        self.cleanup.callback(process.kill)
        self.until("the benchmark", lambda: process.poll() is not None)
        output = process.stdout.read()
        if not output:
            raise Failed("the benchmark has no result")
        result = json.loads(output)
        self.errors.update(result["errors"])
        return result["operations_per_second"]

    def fill(self, keys, value_bytes):
        self.bench(mix="get", keys=keys, value_bytes=value_bytes, connections=4, duration="100ms")

    def run(self, mix, **options):
        rate = self.bench("--loaded", mix=mix, duration=f"{SECONDS}s", **options)
        self.notes.append(f"{rate:.0f} {mix}s/s")

    def hoard(self, connections, data):
        """Sends `data` on each of several connections, and never reads a reply."""
        node = self.grow(1)
        self.fill(len(KEYS), LARGE)
        for _ in range(connections):
            # The node may close the connection to stay within its limit.
            with suppress(OSError):
                self.cleanup.enter_context(node.connect()).sendall(data)
        end = time.monotonic() + SECONDS
        self.until("the end of the load", lambda: time.monotonic() > end)
        self.notes.append(f"{node.counter('evicted_clients')} connections closed")


def load(function):
    LOADS[function.__name__.replace("_", "-")] = function


@load
def pipelines(cluster):
    """50 connections pipeline writes of 10 KB to one node"""
    cluster.grow(1)
    cluster.run("set", value_bytes=10_000, connections=50, pipeline=64)


@load
def large(cluster):
    """50 connections write values of 100 KB to one node"""
    cluster.grow(1)
    cluster.run("set", value_bytes=LARGE, connections=50)


@load
def crowd(cluster):
    """500 connections write values of 100 KB to one of three nodes"""
    cluster.grow(3)
    cluster.run("set", value_bytes=LARGE, connections=500)


@load
def strong(cluster):
    """one client writes values of 100 KB to 3,000 strong keys"""
    node = cluster.grow(1)
    for key in range(3_000):
        node.ask("SET", f"strong:{key}", VALUE)
        node.sample()


@load
def mget(cluster):
    """5 connections ask for 50 MB each in one command"""
    cluster.hoard(5, encode("MGET", *KEYS))


@load
def unread(cluster):
    """100 connections ask for 50 MB each in a pipeline, and read nothing"""
    cluster.hoard(100, b"".join(encode("GET", key) for key in KEYS))


@load
def partial(cluster):
    """60 connections never finish a command of 15 MB"""
    cluster.hoard(60, encode("MSET", *["key", VALUE] * 150)[:-9])


@load
def multi(cluster):
    """30 connections never finish a transaction of 15 MB"""
    cluster.hoard(30, encode("MULTI") + encode("SET", "key", VALUE) * 150)


@load
def multi_keys(cluster):
    """2 connections never finish a transaction with two million keys"""
    cluster.hoard(2, encode("MULTI") + encode("MGET", *["k"] * 60_000) * 35)


def hang(cluster, mix):
    last = cluster.grow(3)
    cluster.fill(len(KEYS), LARGE)
    last.process.send_signal(signal.SIGSTOP)
    cluster.run(mix, keys=len(KEYS), value_bytes=LARGE, connections=8)
    last.process.send_signal(signal.SIGCONT)
    cluster.run(mix, keys=len(KEYS), value_bytes=LARGE, connections=8)


@load
def hung_writes(cluster):
    """writes of 100 KB while one of three nodes is suspended, and afterwards"""
    hang(cluster, "set")


@load
def hung_reads(cluster):
    """the same with reads"""
    hang(cluster, "get")


@load
def hints(cluster):
    """tiny writes to new keys while one of three nodes is down, and afterwards"""
    last = cluster.grow(3)
    last.kill()
    cluster.run("set", keys=10_000_000, value_bytes=1, pipeline=16)
    cluster.notes.append(f"{cluster.nodes[0].counter('fact_hint_stored')} hints")
    last.start()
    cluster.run("set", keys=10_000_000, value_bytes=1, pipeline=16)


def filled(cluster):
    """Forms three members with 30 MB of data per second of a phase, and returns the last one."""
    last = cluster.grow(3)
    cluster.fill(3_000 * SECONDS, 10_000)
    return last


@load
def join(cluster):
    """a fourth node joins"""
    filled(cluster)
    cluster.grow(4)


@load
def wipe(cluster):
    """one of three nodes loses its disk"""
    last = filled(cluster)
    last.kill()
    shutil.rmtree(last.data)
    last.start()
    cluster.until("the rebuild", lambda: last.counter("fact_disk_rebuilt"))


@load
def damage(cluster):
    """one of three nodes loses the footer of its newest tables, and refetches their keys"""
    last = filled(cluster)
    last.kill()
    for table in sorted(last.data.rglob("table-*"))[-3:]:
        table.write_bytes(table.read_bytes()[:-64] + bytes(64))
    last.start()
    for _ in range(3):
        cluster.run("get", keys=3_000 * SECONDS, rate=200)
    cluster.notes.append(f"{last.counter('fact_damage_repaired')} repairs")


def measure(name, mebibytes):
    """Runs a load, prints its result and returns whether it completed."""
    with ExitStack() as cleanup:
        cluster, failures = Cluster(mebibytes, cleanup), []
        try:
            LOADS[name](cluster)
        except Failed as failure:
            failures.append(f"FAILED: {failure}")
        peaks = ", ".join(str(node.peak) for node in cluster.nodes)
        errors = [f"{count} {code}" for code, count in cluster.errors.items()]
        print(f"{name}: peak {peaks} of {mebibytes} MiB", *cluster.notes, *errors, *failures, sep="; ", flush=True)
    return not failures


if __name__ == "__main__":
    if len(sys.argv) < 2 or not sys.argv[1].isdigit() or not LOADS.keys() >= set(sys.argv[2:]):
        sys.exit(__doc__ + "".join(f"\n    {name:12} {function.__doc__}" for name, function in LOADS.items()))
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    sys.exit(not all([measure(name, int(sys.argv[1])) for name in sys.argv[2:] or LOADS]))
