#!/usr/bin/env python3
"""Compares a single-node cluster with Redis. Both sync every write; `redis-benchmark` alternates between them.

    benches/against_redis.py [ROUNDS]

The environment variable KVNODE specifies the binary (default: target/dist/kvnode). To compare several binaries with
Redis, separate their paths with spaces. The script needs Linux, `redis-server` and `redis-benchmark`.
"""
import csv
import glob
import os
import statistics
import subprocess
import sys
import tempfile
import time

PORT = 7700
# The command, the pipeline depth, and the number of requests.
LOADS = [("set", 1, 100_000), ("get", 1, 100_000), ("set", 16, 400_000), ("get", 16, 400_000)]


def start(name, port, folder):
    if name == "Redis":
        command = ["redis-server", "--port", port, "--dir", folder, "--save", "", "--appendonly", "yes",
                   "--appendfsync", "always"]
    else:
        command = [name, "serve", "--data", f"{folder}/{port}", "--listen-client", f"127.0.0.1:{port}",
                   "--listen-peer", f"127.0.0.1:{port + 50}"]
    server = subprocess.Popen(list(map(str, command)), stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    while subprocess.run(["redis-cli", "-p", str(port), "SET", "a", "b"], capture_output=True).stdout != b"OK\n":
        if server.poll() is not None:
            sys.exit(f"{name} has exited: are ports {port} and {port + 50} free?")
        time.sleep(0.1)
    return server


def busy(server):
    """Returns a server's total CPU time across all threads, in microseconds."""
    return sum(int(open(path).read().split()[0]) for path in glob.glob(f"/proc/{server.pid}/task/*/schedstat")) / 1000


def measure(server, port, command, depth, requests):
    """Returns the throughput in requests per second and the server's CPU time per request."""
    before = busy(server)
    arguments = f"-p {port} -t {command} -P {depth} -n {requests} -d 100 -c 50 -r 100000 --csv".split()
    output = subprocess.check_output(["redis-benchmark", *arguments], text=True)
    return float(next(csv.DictReader(output.splitlines()))["rps"]), (busy(server) - before) / requests


def main(rounds=5):
    names = ["Redis", *os.environ.get("KVNODE", "target/dist/kvnode").split()]
    servers, results = {}, {(name, load): [] for name in names for load in LOADS}
    with tempfile.TemporaryDirectory() as folder:
        try:
            for port, name in enumerate(names, PORT):
                servers[name] = start(name, port, folder), port
            for number in range(rounds):
                print(f"round {number + 1} of {rounds}", file=sys.stderr)
                for load in LOADS:
                    for name in names:
                        results[name, load].append(measure(*servers[name], *load))
        finally:
            for server, _ in servers.values():
                server.kill()
                server.wait()
    print("| server | command | pipeline | requests/s | ratio | lowest and highest ratio | CPU time per request |")
    print("|---|---|---|---|---|---|---|")
    for load in LOADS:
        for name in names:
            rates, times = zip(*results[name, load])
            ratios = [rate / theirs for rate, (theirs, _) in zip(rates, results["Redis", load])]
            print(f"| {name} | {load[0].upper()} | {load[1]} | {statistics.median(rates):,.0f} "
                  f"| {statistics.median(ratios):.2f} | {min(ratios):.2f} to {max(ratios):.2f} "
                  f"| {statistics.median(times):.1f} µs |")


main(*map(int, sys.argv[1:]))
