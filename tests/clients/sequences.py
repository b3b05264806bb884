#!/usr/bin/env python3
"""Sends random command sequences to Redis and to a real cluster, and compares every reply.

Each sequence uses its own keys, and sends each batch of commands to a random node. Meanwhile, `--faults` suspends,
kills, adds and removes nodes, one at a time. A command that the cluster rejects is not sent to Redis, which verifies
that it had no effect. A write with an unknown outcome ends its sequence. A sequence that gets a different reply is
reduced to the commands that matter, if the difference can be reproduced.
"""
import argparse
import collections
import concurrent.futures
import itertools
import json
import pathlib
import random
import signal
import subprocess
import sys
import tempfile
import threading
import time

from compare import KVNODE, Client, Error, Map, free_port, normal, shown

# K is a key, V a value, M a member or field, N an integer, I an index, F a decimal, S and P a lifetime in seconds and
# milliseconds, and T a time in milliseconds. `a|b` is a choice. The first word is a key's type.
COMMANDS = {
    "string": """SET K V, SET K V KEEPTTL|GET, SET K V EX S, SET K V PXAT T, SET K V PXAT T GET, SET K V KEEPTTL GET,
        SETEX K S V, GET K, GETSET K V, GETDEL K, GETEX K PERSIST, GETEX K PXAT T, APPEND K V, STRLEN K, GETRANGE K 0 I,
        SETRANGE K 0|2 V, INCR|DECR K, INCRBY|DECRBY K N, INCRBYFLOAT K F""",
    "counter": "INCR|DECR K, INCRBY|DECRBY K N, GET K, SET K N, GETSET K N, GETDEL K, STRLEN K, APPEND K 1",
    "set": """SADD K M, SADD K M M M, SREM K M, SREM K M M, SMEMBERS|SCARD K, SISMEMBER K M, SMISMEMBER K M M,
        SMOVE K K M, SINTER|SUNION|SDIFF K K, SINTERSTORE|SUNIONSTORE|SDIFFSTORE K K K, SINTERCARD 2 K K, SPOP K 9""",
    "hash": """HSET K M V, HSET K M N M V, HDEL K M, HDEL K M M, HGET|HEXISTS|HSTRLEN K M, HMGET K M M,
        HGETALL|HKEYS|HVALS|HLEN K, HINCRBY K M N, HINCRBY K M N, HINCRBYFLOAT K M F""",
    "any": """DEL|UNLINK K, DEL K K, EXISTS K K, TYPE K, EXPIRE K S, PEXPIRE K P, PEXPIREAT K T,
        PEXPIREAT K T NX|XX|GT|LT, PERSIST K, TTL|PEXPIRETIME K, RENAME K K, COPY @a @b REPLACE, MGET K K,
        MSET K V K V""",
    "strong": "SET K V NX|XX, SET K V NX PX P, SET K V XX GET, SETNX K V",
}
COMMANDS = {kind: [line.split() for line in text.split(",")] for kind, text in COMMANDS.items()}
# The comparisons of strong keys by value, each under a command that only the servers with that feature know.
NEWER = {
    "DELEX": "SET K V IFEQ|IFNE V, SET K V IFEQ|IFNE V GET PX P, DELEX K, DELEX K IFEQ|IFNE V",
    "DELIFEQ": "SET K V IFEQ V, SET K V IFEQ V GET KEEPTTL, DELIFEQ K V",
}
UNORDERED = {"SMEMBERS", "SINTER", "SUNION", "SDIFF", "SPOP", "HKEYS", "HVALS"}
BRIEF_MS = 8  # the longest lifetime of a key that the sequence waits for
NOW = int(time.time())

Batch = collections.namedtuple("Batch", "how commands")


def draw_command(rng, kinds, is_strong):
    kind = rng.choice(kinds) if rng.random() < 0.7 else rng.choice(["any", "any", "strong" if is_strong else "any"])
    draws = {
        "K": lambda: f"@{rng.choice('aab')}",
        "V": lambda: rng.choice(["x", "yz", "", "7", "-3", "1.5", "007", "w" * 3000]),
        "M": lambda: rng.choice("pqr"),
        "N": lambda: rng.choice([0, 1, 5, -2, 100, 100, 2**62, -(2**62)]),
        "I": lambda: rng.choice([0, 1, 9, -1]),
        "F": lambda: rng.choice(["0.5", "-0.25", "2"]),
        "S": lambda: rng.randrange(1, 99) * 100_000,
        "P": lambda: rng.randrange(1, 99) * 100_000_000,
        "T": lambda: (NOW + rng.randrange(-9, 99) * 100_000 + 50_000) * 1000,
    }
    words = (rng.choice(word.split("|")) for word in rng.choice(COMMANDS[kind]))
    return [draws[word]() if word in draws else word for word in words]


def draw_sequence(seed):
    """Returns a key prefix and a list of batches. Each sequence ends by reading its keys in every way."""
    rng = random.Random(seed)
    is_strong = rng.random() < 0.2
    kinds = ["string", "counter"] if is_strong else rng.sample(["string", "counter", "set", "hash"], rng.randint(1, 3))
    batches = []
    for _ in range(rng.randint(5, 30)):
        how = rng.choices(["pipeline", "multi", "expire"], [30, 3, 2])[0]
        count = rng.choice([1, 1, 1, 2, 6, 20])
        commands = [draw_command(rng, kinds, is_strong) for _ in range(count)]
        if how == "expire":
            # The key expires before, during or after the second command, which makes no difference to the result.
            second = rng.choice([["GET", "@b"], ["RENAME", "@b", "@a"], ["COPY", "@b", "@a", "REPLACE"]])
            commands = [["PEXPIRE", "@a", rng.randint(1, BRIEF_MS)], second]
        batches.append(Batch(how, commands))
    reads = ["TYPE", "GET", "PEXPIRETIME"] + ([] if is_strong else ["SMEMBERS", "HGETALL"])
    return "strong:" * is_strong, batches + [Batch("pipeline", [[read, key] for read in reads for key in ("@a", "@b")])]


def send(client, how, commands):
    """Sends all commands before it reads the first reply, and returns one reply per command."""
    lines = [["MULTI"], *commands, ["EXEC"]] if how == "multi" else commands
    client.send(*lines)
    replies = [client.reply() for _ in lines]
    if how == "multi":
        return replies[-1] if isinstance(replies[-1], list) else [replies[-1]] * len(commands)
    return replies


def agree(command, theirs, ours):
    if command[0] in ("TTL", "PEXPIRETIME") and isinstance(ours, int) and min(theirs, ours) > 0:
        return abs(theirs - ours) < (60 if command[0] == "TTL" else 60_000)
    if command[0] == "HGETALL" and isinstance(theirs, list) and isinstance(ours, list):
        theirs, ours = (Map(list(zip(flat[::2], flat[1::2]))) for flat in (theirs, ours))
    remark = "any order" if command[0] in UNORDERED else ""
    return normal(theirs, remark) == normal(ours, remark)


def is_short(command, theirs, ours):
    """Returns whether `SPOP` has ended early, as it does if a fault interrupts it after it has removed a member."""
    are_lists = isinstance(ours, list) and isinstance(theirs, list)
    return command[0] == "SPOP" and are_lists and set() < set(ours) < set(theirs)


def begins(reply, *words):
    return isinstance(reply, Error) and reply.text.startswith(words)


class Runner:
    """A client of both Redis and the cluster."""

    names = itertools.count()

    def __init__(self, cluster, totals):
        self.cluster, self.totals, self.redis, self.clients = cluster, totals, Client(cluster.redis_port), {}

    def ask(self, port, how, commands):
        try:
            if port not in self.clients:
                self.clients[port] = Client(port)
        except OSError:
            return [Error("REJECTED no connection")] * len(commands)
        try:
            return send(self.clients[port], how, commands)
        except (OSError, EOFError):
            del self.clients[port]
            return [Error("UNKNOWN connection lost")] * len(commands)

    def run(self, prefix, batches):
        """Runs a sequence on new keys. If a reply differs, returns a transcript."""
        name, transcript = f"{prefix}{next(self.names)}", []
        for how, commands in batches:
            commands = [[name + word if word in ("@a", "@b") else word for word in command] for command in commands]
            port = random.choice(self.cluster.ports())
            replies = list(zip(commands, self.ask(port, how, commands)))
            applied = [pair for pair in replies if not begins(pair[1], "REJECTED", "OVERLOADED")]
            self.totals["rejected"] += len(replies) - len(applied)
            expected = iter(send(self.redis, "pipeline", [command for command, _ in applied]))
            transcript.append(f"{time.time() - NOW:.3f} s: {how} on port {port}")
            for command, ours in replies:
                transcript.append(f"    {' '.join(str(word)[:20] for word in command)} -> {shown(ours)[:200]}")
                if begins(ours, "UNKNOWN"):
                    self.totals["unknown"] += 1
                    return None
                if not begins(ours, "REJECTED", "OVERLOADED"):
                    self.totals["compared"] += 1
                    theirs = next(expected)
                    if command[0].endswith("FLOAT") and isinstance(theirs, bytes) and len(theirs) > 17:
                        return None  # Redis rounds such sums
                    if self.cluster.events and is_short(command, theirs, ours):
                        self.totals["short"] += 1
                        return None
                    if not agree(command, theirs, ours):
                        return "\n".join(transcript + [f"    but Redis replies {shown(theirs)[:200]}"])
            if how == "expire":
                time.sleep(BRIEF_MS / 1000 + 0.005)
        return None

    def shrink(self, prefix, batches, transcript):
        for at in reversed(range(len(batches))):
            for inner in reversed(range(len(batches[at].commands))):
                how, commands = batches[at]
                fewer = [*batches[:at], Batch(how, commands[:inner] + commands[inner + 1 :]), *batches[at + 1 :]]
                if shorter := self.run(prefix, [batch for batch in fewer if batch.commands]):
                    batches, transcript = fewer, shorter
        return transcript


class Cluster:
    """Redis and the nodes, which keep their data and logs in `folder`."""

    def __init__(self, folder, mode):
        self.folder, self.mode, self.redis_port = folder, mode, free_port()
        self.processes, self.peers, self.members, self.events = {}, {}, [], []
        redis = ["redis-server", "--save", "", "--bind", "127.0.0.1", "--port", str(self.redis_port), "--dir", folder]
        self.processes[self.redis_port] = subprocess.Popen(redis, stdout=subprocess.DEVNULL)

    def ports(self):
        return list(self.members)

    def start(self, port):
        with open(self.folder / f"{port}.log", "a") as log:
            command = [KVNODE, "serve", "--config", self.folder / f"{port}.toml"]
            self.processes[port] = subprocess.Popen(command, stdout=log, stderr=log)

    def add(self):
        port = free_port()
        self.peers[port] = f"127.0.0.1:{free_port()}"
        seeds = [self.peers[member] for member in self.members or [port]]
        (self.folder / f"{port}.toml").write_text(
            f"data = '{self.folder}/{port}'\nsync = false\nclient = '127.0.0.1:{port}'\npeer = '{self.peers[port]}'\n"
            f"seeds = {seeds}\nreplication.consistency = '{self.mode}'\n"
        )
        self.start(port)
        self.members.append(port)
        self.settle()

    def remove(self, port):
        self.members.remove(port)
        command = ["KV.CLUSTER", "REMOVE", self.peers[port]]
        self.until(lambda: not isinstance(Client(self.members[0]).call(*command), Error))
        self.settle()
        self.processes[port].terminate()

    def settle(self):
        def is_settled(port):
            reply = Client(port).call("KV.CLUSTER", "STATUS")
            status = {} if isinstance(reply, Error) else json.loads(reply)
            up = [member for member in status.get("members", []) if member.get("slots") and member["state"] == "up"]
            return len(up) == len(self.members) and not status["changing"] and not status["slots_short"]

        self.until(lambda: all(map(is_settled, self.members)))

    def until(self, is_done):
        for _ in range(1200):
            try:
                if is_done():
                    return
            except OSError:
                pass
            time.sleep(0.1)
        raise SystemExit(f"the cluster has not settled after two minutes; the last events were {self.events[-3:]}")

    def disturb(self):
        """Causes one fault or membership change, and waits until the cluster has recovered."""
        port = random.choice(self.members)
        change = "add" if len(self.members) < 5 else "remove"
        event = random.choice(["suspend", "suspend", "kill", "kill", "stop", change])
        self.events.append(f"{time.time() - NOW:.3f} s: {event} {port if event != 'add' else 'a node'}")
        process, pause = self.processes[port], random.choice([0.05, 0.3, 1.5, 4])
        if event == "add":
            return self.add()
        if event == "remove":
            return self.remove(port)
        process.send_signal({"suspend": signal.SIGSTOP, "kill": signal.SIGKILL, "stop": signal.SIGTERM}[event])
        time.sleep(pause)
        if event == "suspend":
            process.send_signal(signal.SIGCONT)
        else:
            process.wait()
            self.start(port)
        self.settle()

    def stop(self):
        for process in self.processes.values():
            process.kill()
            process.wait()


def compare(cluster, options):
    """Runs sequences until the time is up or a few have failed. Returns the failures and the totals."""
    failures, totals, seeds = [], collections.Counter(), itertools.count(options.seed)
    for name, text in NEWER.items():
        if Client(cluster.redis_port).call("COMMAND", "INFO", name)[0]:
            COMMANDS["strong"] += [line.split() for line in text.split(",")]
    end = time.monotonic() + options.seconds
    goes_on = lambda: time.monotonic() < end and len(failures) < options.failures

    def work():
        runner = Runner(cluster, totals)
        while goes_on():
            prefix, batches = draw_sequence(seed := next(seeds))
            totals["sequences"] += 1
            if transcript := runner.run(prefix, batches):
                failures.append(f"seed {seed}\n{runner.shrink(prefix, batches, transcript)}")

    with concurrent.futures.ThreadPoolExecutor(options.clients) as pool:
        workers = [pool.submit(work) for _ in range(options.clients)]
        while goes_on():
            time.sleep(random.uniform(0.1, 1))
            if sys.stderr.isatty():
                print(f"{totals['compared']} replies compared", end="\r", file=sys.stderr)
            if options.faults:
                cluster.disturb()
        for worker in workers:
            worker.result()
    return failures, totals


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seconds", type=float, default=10)
    parser.add_argument("--seed", type=int, default=0, help="the seed of the first sequence")
    parser.add_argument("--nodes", type=int, default=4)
    parser.add_argument("--clients", type=int, default=6)
    parser.add_argument("--mode", choices=["quorum", "available"], default="quorum")
    parser.add_argument("--faults", action="store_true")
    parser.add_argument("--failures", type=int, default=3, help="stop after this many failures")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as folder:
        cluster = Cluster(pathlib.Path(folder), options.mode)
        try:
            for _ in range(options.nodes):
                cluster.add()
            failures, totals = compare(cluster, options)
        finally:
            cluster.stop()
    if failures:
        print("\n\n".join([*failures, "\n".join(cluster.events)]))
    totals.update(events=len(cluster.events), differences=len(failures))
    print(", ".join(f"{name}: {count}" for name, count in sorted(totals.items())))
    sys.exit(bool(failures) or not totals["compared"])


if __name__ == "__main__":
    main()
