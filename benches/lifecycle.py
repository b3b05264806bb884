#!/usr/bin/env python3
"""Measures restarts, transfers, repairs, expiry, clean shutdowns and stalls with real processes.

    benches/lifecycle.py restart [KEYS]    the time until a restarted node answers a read
    benches/lifecycle.py steady [KEYS]     the latency of three healthy nodes under a light load
    benches/lifecycle.py join [KEYS BYTES] the time and traffic needed for a join, and its effect on clients
    benches/lifecycle.py share [MB/S ...]  the latency of bare syncs while another process writes to the same disk
    benches/lifecycle.py reclaim [KEYS]    the latency of clients while the data that a join has moved is removed
    benches/lifecycle.py repair [KEYS]     the time and traffic needed for a replica to catch up on missed writes
    benches/lifecycle.py slots [MB BYTES]  the same with slots of MB megabytes (12 MB stand for 200 GB per node)
    benches/lifecycle.py grow [KEYS]       the time needed to grow from one node to three while clients are active
    benches/lifecycle.py expire [KEYS]     the time to remove keys that expire together, and the effect on clients
    benches/lifecycle.py stop [STOPS]      the number of requests to one node that fail while its peers restart
    benches/lifecycle.py stalls [SECONDS]  the slowest reads and writes of one node, with an idle and with a busy disk
    benches/lifecycle.py crowd [SECONDS]   the errors and needless hints of five healthy nodes under heavy loads
    benches/lifecycle.py pipelines [KEYS]  the speed of pipelines that send several commands to each key

The environment variable KVNODE specifies the binary (default: target/dist/kvnode).
The script needs `ss`, from iproute2. `crowd` exits with 1 if a command fails.
"""
import asyncio
import itertools
import json
import multiprocessing
import os
import re
import socket
import subprocess
import sys
import tempfile
import threading
import time
from collections import Counter

KVNODE = os.environ.get("KVNODE", "target/dist/kvnode")
PORT = int(os.environ.get("KVNODE_TEST_PORT", 7600))
running = {}


def kvnode(*args, **options):
    return subprocess.Popen([KVNODE, *map(str, args)], **options)


def address(number):
    return f"127.0.0.1:{PORT + number}"


def start(number):
    running[number] = kvnode(
        "serve", "--data", f"{folder}/{number}", "--listen-client", address(number),
        "--listen-peer", address(50 + number), "--seed", address(50), stderr=subprocess.DEVNULL)


def end(number, how):
    getattr(running[number], how)()
    running.pop(number).wait()


def ask(number, line):
    """Returns a node's reply as a string, or None on failure."""
    try:
        with socket.create_connection(("127.0.0.1", PORT + number)) as connection:
            connection.sendall(line.encode() + b"\r\n")
            reply = connection.makefile("rb")
            head = reply.readline()
            return reply.read(int(head[1:])) if re.match(rb"\$\d", head) else None
    except OSError:
        return None


def until(condition, pause=0.1):
    """Waits until the condition holds and returns the elapsed time in seconds."""
    began = time.monotonic()
    while not condition():
        if any(process.poll() is not None for process in running.values()):
            sys.exit(f"a node has exited: are ports {PORT} to {PORT + 60} free?")
        time.sleep(pause)
    return time.monotonic() - began


def status(number=0):
    return json.loads(ask(number, "KV.CLUSTER STATUS") or '{"members": []}')


def members(now):
    return [member for member in now["members"] if member["slots"] and member["state"] == "up"]


def is_settled():
    return all(len(members(now)) == len(running) and not now["changing"] for now in map(status, running))


def form(count):
    for number in range(count):
        start(number)
    until(is_settled)


def bench(*args):
    return kvnode("bench", "--json", "--node", address(0), *args, stdout=subprocess.PIPE)


def result(process):
    return json.loads(process.communicate()[0])


def p99(seconds):
    def summary(kind):
        values = sorted(second["latency_ns"][kind]["p99"] / 1e6 for second in seconds)
        return f"{kind}s: median {values[len(values) // 2]:.1f} ms, worst {values[-1]:.1f} ms"

    errors = dict(sum((Counter(second["errors"]) for second in seconds), Counter())) or "no"
    return f"p99 per second: {summary('read')}; {summary('write')}; {errors} errors"


def restart(keys=1_000_000):
    form(1)
    result(bench("--keys", keys, "--pipeline", 16, "--duration", "100ms"))
    for how in ["terminate"] * 3 + ["kill"] * 3:
        end(0, how)
        start(0)
        seconds = until(lambda: ask(0, "GET bench:000000000000"), 0.002)
        print(f"{keys} keys, after {how}: first read after {seconds * 1000:.0f} ms", flush=True)


def received(number):
    """Returns the number of bytes that a node has received from its peers."""
    sockets = subprocess.check_output(["ss", "-tin", f"sport = :{PORT + 50 + number}"], text=True)
    return sum(map(int, re.findall(r"bytes_received:(\d+)", sockets)))


def disk_speed(megabytes=300):
    """Returns the rate at which the disk writes and syncs one large file, in MB/s."""
    block, began = os.urandom(1_000_000), time.monotonic()
    with tempfile.TemporaryFile(dir=folder) as file:
        for _ in range(megabytes):
            file.write(block)
        file.flush()
        os.fdatasync(file.fileno())
        return megabytes / (time.monotonic() - began)


def latencies(report):
    def summary(kind):
        return f"{kind}s " + " / ".join(f"{report['latency_ns'][kind][name] / 1e6:.2f}" for name in ("p50", "p99"))

    return f"p50 / p99 in ms: {summary('read')}, {summary('write')}; {report['errors'] or 'no'} errors"


def steady(keys=100_000, value_bytes=100):
    form(3)
    data = ["--keys", keys, "--value-bytes", value_bytes, "--node", address(1), "--node", address(2)]
    result(bench(*data, "--pipeline", 4, "--duration", "100ms"))
    time.sleep(5)
    print(latencies(result(bench(*data, "--loaded", "--mix", "b", "--rate", 1000, "--duration", "20s"))))


def join(keys=300_000, value_bytes=1000):
    print(f"the disk writes {disk_speed():.0f} MB/s")
    form(3)
    data = ["--keys", keys, "--value-bytes", value_bytes, "--node", address(1), "--node", address(2)]
    result(bench(*data, "--pipeline", 4, "--duration", "100ms"))
    load = [*data, "--loaded", "--mix", "b", "--rate", 1000, "--connections", 12, "--duration"]
    # The join with clients comes first, because the removal of moved data would distort the latencies before it.
    for number, has_clients in [(3, True), (4, False)]:
        time.sleep(20)  # lets compactions and the removal of moved data finish
        if has_clients:
            print("before:", latencies(result(bench(*load, "15s"))))
        clients = bench(*load, "1h") if has_clients else None
        start(number)
        until(lambda: len(members(status(number))) == len(running), 0.01)
        seconds = until(lambda: not status(number)["changing"])
        if clients:
            clients.terminate()
        slots = next(it["slots"] for it in members(status()) if it["clients"] == address(number))
        least = keys * (len("bench:000000000000") + value_bytes) * slots / 16384
        print(f"{least / 1e6:.0f} MB of keys and values in {seconds:.1f} s ({least / 1e6 / seconds:.0f} MB/s),",
              f"{received(number) / least:.2f} times as many bytes received;",
              latencies(result(clients)) if clients else "no clients", flush=True)
        if clients:
            print("while the moved data is removed:", latencies(result(bench(*load, "15s"))))


def write_at(rate, step, is_over, speed):
    """Appends and syncs `step` bytes at a time, at up to `rate` MB/s."""
    block, began, written = os.urandom(step), time.monotonic(), 0
    with tempfile.TemporaryFile(dir=folder, buffering=0) as file:
        while rate and not is_over.is_set():
            written += file.write(block) / 1e6
            os.fdatasync(file.fileno())
            time.sleep(max(0, began + written / rate - time.monotonic()))
        speed.value = written / (time.monotonic() - began)


def share(*rates):
    """Runs no node, so it shows the least that a transfer costs the writers on its disk."""
    print(f"the disk writes {disk_speed():.0f} MB/s")
    for rate, step in [(0, 0), *itertools.product(rates or [50, 200], [128 << 10, 512 << 10]), (0, 0)]:
        is_over, speed, took = multiprocessing.Event(), multiprocessing.Value("d"), []
        with tempfile.TemporaryFile(dir=folder, buffering=0) as log:
            log.write(bytes(20_000_000))
            os.sync()
            writer = multiprocessing.get_context("fork").Process(target=write_at, args=(rate, step, is_over, speed))
            writer.start()
            for offset in range(0, 20_000_000, 10_000):
                began = time.monotonic()
                os.pwrite(log.fileno(), bytes(10_000), offset)
                os.fdatasync(log.fileno())
                took.append((time.monotonic() - began) * 1000)
                time.sleep(0.002)
            is_over.set()
            writer.join()
        took.sort()
        print(f"beside {speed.value:.0f} MB/s in steps of {step >> 10} KiB:",
              f"p50 {took[len(took) // 2]:.2f} ms, p99 {took[len(took) * 99 // 100]:.2f} ms", flush=True)


def grow(keys=50_000, value_bytes=10_000):
    form(1)
    data = ["--keys", keys, "--value-bytes", value_bytes]
    result(bench(*data, "--pipeline", 4, "--duration", "100ms"))
    load = [*data, "--loaded", "--mix", "a", "--rate", 500, "--duration"]
    for number in 1, 2:
        time.sleep(5)
        print("before:", latencies(result(bench(*load, "10s"))))
        clients = bench(*load, "1h")
        start(number)
        seconds = until(is_settled)
        clients.terminate()
        print(f"node {number + 1}: {keys * value_bytes / 1e6 / seconds:.0f} MB/s;", latencies(result(clients)),
              flush=True)


def reclaim(keys=50_000, value_bytes=10_000):
    form(3)
    data = ["--keys", keys, "--value-bytes", value_bytes, "--node", address(1), "--node", address(2)]
    result(bench(*data, "--pipeline", 4, "--duration", "100ms"))
    time.sleep(10)
    start(3)
    until(is_settled)
    report = result(bench(*data, "--loaded", "--mix", "b", "--rate", 1000, "--duration", "40s"))
    for kind in "read", "write":
        print(kind, *(f"{name} {report['latency_ns'][kind][name] / 1e6:.1f} ms" for name in ("p50", "p99", "max")))
    print(sum(info(number, "fact_reclamation_started") for number in running), "reclamations started")


def info(number, name):
    found = re.search(rf"\b{name}:(\d+)".encode(), ask(number, "INFO everything") or b"")
    return int(found[1]) if found else 0


def repair(keys=1_000_000):
    os.environ["KVNODE_LIMITS_HINTS_BYTES_MAX"] = "0"  # leaves all the work to Merkle repair
    form(3)
    result(bench("--keys", keys, "--pipeline", 4, "--duration", "100ms"))
    load = ["--keys", keys, "--node", address(1), "--loaded", "--mix", "b", "--rate", 1000, "--duration", "1s"]
    for missed, has_clients in [(0, False), (1, False), (100, False), (10_000, False), (10_000, True)]:
        until(lambda: status(2).get("repair_age_seconds") in (0, 1, 2, 3))
        if has_clients:
            print("before:", p99([result(bench(*load)) for _ in range(5)]))
        end(2, "terminate")
        if missed:
            result(bench("--keys", missed, "--mix", "get", "--duration", "100ms"))
        time.sleep(3)
        start(2)
        during = []

        def is_equal():
            during.extend([result(bench(*load))] if has_clients else [])
            return status(2).get("repair_age_seconds") is not None

        seconds = until(is_equal)
        least = missed * (len("bench:000000000000") + 100)
        print(f"{missed} of {keys} keys differ: in sync after {seconds:.1f} s, {info(2, 'fact_repaired')} repaired,",
              f"{info(2, 'frames_sent')} frames sent, {received(2) / 1e3:.0f} kB received",
              f"for {least / 1e3:.1f} kB of keys and values;",
              p99(during) if has_clients else "no clients", flush=True)


def write(keys, value_bytes):
    with socket.create_connection(("127.0.0.1", PORT)) as connection:
        replies = connection.makefile("rb")
        for first in range(0, len(keys), 200):
            batch = keys[first:first + 200]
            connection.sendall("".join(f"SET {key} {os.urandom(value_bytes // 2).hex()}\r\n" for key in batch).encode())
            assert all(replies.readline() == b"+OK\r\n" for _ in batch)


def slots(megabytes=12, value_bytes=10_000, count=16):
    """Uses hash tags to give `count` slots the size that all slots have in a large store."""
    os.environ["KVNODE_LIMITS_HINTS_BYTES_MAX"] = "0"
    form(3)
    keys = [f"{{{tag}}}{n}" for tag in range(count) for n in range(megabytes * 10**6 // (value_bytes + 50))]
    write(keys, value_bytes)
    result(bench("--keys", 1, "--duration", "100ms"))
    end(2, "terminate")
    write(keys[::len(keys) // (64 * count)], value_bytes)
    time.sleep(5)
    start(2)
    clients = bench("--keys", 1, "--node", address(1), "--loaded", "--mix", "get", "--rate", 1000, "--duration", "1h")
    seconds = until(lambda: status(2).get("repair_age_seconds") is not None)
    clients.terminate()
    with open(f"/proc/{running[2].pid}/io") as counters:
        read = int(counters.readline().split()[1]) / (count * megabytes * 10**6)
    print(f"in sync after {seconds:.1f} s, {info(2, 'fact_repaired')} repaired, data read {read:.1f} times;",
          f"longest GET {result(clients)['latency_ns']['read']['max'] / 1e6:.0f} ms")


def expire(keys=200_000):
    os.environ["KVNODE_TIMING_SWEEP_EVERY"] = "5s"
    form(3)
    result(bench("--keys", 10_000, "--duration", "100ms"))
    load = ["--keys", 10_000, "--loaded", "--mix", "b", "--rate", 1000, "--duration", "1s"]
    until_second = int(time.time()) + 15 + keys // 10_000
    with socket.create_connection(("127.0.0.1", PORT)) as connection:
        replies = connection.makefile("rb")
        for first in range(0, keys, 500):
            batch = range(first, min(first + 500, keys))
            connection.sendall("".join(f"SET e{n} {n:0100} EXAT {until_second}\r\n" for n in batch).encode())
            assert all(replies.readline() == b"+OK\r\n" for _ in batch)
    print("before:", p99([result(bench(*load)) for _ in range(10)]))
    until(lambda: info(0, "fact_expired_deleted") > 0, 0.02)
    began = time.monotonic()
    # Repair may remove a few tombstones before the sweep reaches them.
    for fact, count in [("expired_deleted", keys), ("tombstone_removed", 0.99 * 3 * keys)]:
        during = []
        while not during or sum(info(number, f"fact_{fact}") for number in running) < count:
            during.append(result(bench(*load)))
        print(f"{fact}: {keys} keys after {time.monotonic() - began:.0f} s;", p99(during), flush=True)


def stop(stops=20):
    form(5)
    clients = bench("--mix", "set", "--keys", 1000, "--connections", 8, "--duration", f"{3 * stops + 2}s")
    for turn in range(stops):
        time.sleep(2.5)
        end(1 + turn % 4, "terminate")
        start(1 + turn % 4)
    total = result(clients)
    print(f"{total['operations']} writes during {stops} stops, errors: {total['errors']}")


def longest_sync(is_over):
    """Overwrites and syncs 4 KiB every 10 ms until `is_over()`. Returns the longest such sync in milliseconds."""
    longest = 0
    with tempfile.TemporaryFile(dir=folder) as file:
        while not is_over():
            began = time.monotonic()
            os.pwrite(file.fileno(), bytes(4096), 0)
            os.fdatasync(file.fileno())
            longest = max(longest, time.monotonic() - began)
            time.sleep(0.01)
    return longest * 1000


def stalls(seconds=30):
    form(1)
    data = ["--keys", 300_000, "--value-bytes", 1024]
    result(bench(*data, "--pipeline", 16, "--duration", "100ms"))
    for is_busy in [False, True]:
        # The writers run in a closed loop, because a busy disk may not sustain a fixed rate of synced writes.
        readers = bench(*data, "--loaded", "--mix", "get", "--rate", 5000, "--duration", f"{seconds}s")
        writers = bench(*data, "--loaded", "--mix", "set", "--connections", 8, "--duration", f"{seconds}s")

        def write_large_files():
            while is_busy and writers.poll() is None:
                disk_speed()

        other = threading.Thread(target=write_large_files)
        other.start()
        bare = longest_sync(lambda: writers.poll() is not None)
        other.join()
        print("busy" if is_busy else "idle", f"disk: longest bare fdatasync {bare:.0f} ms")
        for kind, total in [("read", result(readers)), ("write", result(writers))]:
            took = total["latency_ns"][kind]
            print(f"    {total['operations'] / seconds:.0f} {kind}s/s, p99 {took['p99'] / 1e6:.1f} ms,",
                  f"longest {took['max'] / 1e6:.0f} ms, errors: {total['errors']}", flush=True)


def encode(*words):
    words = [str(word).encode() for word in words]
    return b"*%d\r\n" % len(words) + b"".join(b"$%d\r\n%s\r\n" % (len(word), word) for word in words)


async def repeat(number, commands, seconds, tally):
    """Sends `commands` as one pipeline, again and again. No value may contain a line break."""
    reader, writer = await asyncio.open_connection("127.0.0.1", PORT + number, limit=1 << 24)
    pipeline, end_at = b"".join(encode(*words) for words in [*commands, ["PING"]]), time.monotonic() + seconds
    while True:
        writer.write(pipeline)
        replies = b"\n" + await reader.readuntil(b"+PONG\r\n")
        tally.update(commands=len(commands), errors=replies.count(b"\n-"))
        if time.monotonic() >= end_at:
            return writer.close()


def crowd(seconds=3):
    async def run(clients, commands, seconds):
        tally = Counter()
        await asyncio.gather(*(repeat(client % 5, commands(client), seconds, tally) for client in range(clients)))
        return tally

    def hints():
        return sum(int(count) for node in running
                   for count in re.findall(rb"fact_hint_stored:(\d+)", ask(node, "INFO facts")))

    form(5)
    data = [["SET", key, os.urandom(5000).hex()] for key in range(100)]
    data += [["HSET", "hash", field, 0] for field in range(500)]
    errors = asyncio.run(run(1, lambda _: data, 0))["errors"]
    for name, clients, commands in [
        ("MGET of 100 values of 10 KB", 200, lambda _: [["MGET", *range(100)]]),
        ("DBSIZE", 500, lambda _: [["DBSIZE"]]),
        ("16 pipelined SETs", 500, lambda client: [["SET", f"{client}.{key}", 1] for key in range(16)]),
        ("MSET of 100 keys", 100, lambda client: [["MSET", *(f"{client}.{word}" for word in range(200))]]),
        ("HSET in one hash of 500 fields", 100, lambda client: [["HSET", "hash", client, 1]]),
        ("SADD and SPOP of 500 members", 10,
         lambda client: [["SADD", f"set{client}", *range(500)], ["SPOP", f"set{client}", 500]]),
    ]:
        before, began = hints(), time.monotonic()
        tally = asyncio.run(run(clients, commands, seconds))
        rate = (tally["commands"] - tally["errors"]) / (time.monotonic() - began)
        time.sleep(3)
        print(f"{name}, {clients} clients: {rate:.0f} successes/s, {tally['errors']} of {tally['commands']} failed,",
              f"{hints() - before} hints", flush=True)
        errors += tally["errors"]
    sys.exit(errors > 0)


def pipelines(keys=3000):
    form(3)
    patterns = ["SET @ v", "SET @ v, GET @", "INCR @, EXPIRE @ 99", "DEL @, HSET @ f v, EXPIRE @ 99", "SET same v"]
    for run, (is_multi, pattern) in enumerate(itertools.product([False, True], patterns)):
        lines = [line.replace("@", f"{run}:{key}") for key in range(keys) for line in pattern.split(", ")]
        if is_multi:
            lines, pattern = ["MULTI", *lines, "EXEC"], f"{pattern} inside MULTI"
        with socket.create_connection(("127.0.0.1", PORT)) as connection:
            began = time.monotonic()
            connection.sendall("\r\n".join([*lines, "QUIT", ""]).encode())
            errors = sum(reply.startswith(b"-") for reply in connection.makefile("rb"))
        print(f"{pattern}: {len(lines) / (time.monotonic() - began):.0f} commands per second, {errors} errors")


parts = {part.__name__: part for part in (
    restart, steady, join, share, grow, reclaim, repair, slots, expire, stop, stalls, crowd, pipelines)}
if len(sys.argv) < 2 or sys.argv[1] not in parts:
    sys.exit(__doc__)
with tempfile.TemporaryDirectory() as folder:
    try:
        parts[sys.argv[1]](*map(int, sys.argv[2:]))
    finally:
        for number in list(running):
            end(number, "kill")
