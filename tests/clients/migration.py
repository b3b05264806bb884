#!/usr/bin/env python3
"""Moves random values from Redis to a cluster with MIGRATE, and back with DUMP and RESTORE.

    tests/clients/migration.py [KEYS]

The encodings depend on the version of `redis-server`, so it is worth putting other versions first in PATH.
"""
import pathlib
import random
import sys
import tempfile

from compare import Client, Status
from sequences import Cluster, begins

OK = Status("OK")


def draw_integer(rng):
    return rng.choice([-1, 1]) * 2 ** rng.choice([0, 3, 7, 12, 15, 23, 31, 63]) + rng.randint(-2, 5)


def draw_text(rng, longest):
    """Returns an integer or a string, which is often compressible and has a length at which an encoding changes."""
    if rng.random() < 0.3:
        return draw_integer(rng)
    length = rng.choice([edge for edge in (8, 64, 128, 254, 4096, 16384) if edge <= longest]) - rng.randint(0, 8)
    return (rng.randbytes(rng.choice([1, 5, 300, length])) * length)[:length]


def draw_write(rng, key):
    count, longest = rng.choice([(1, 64), (9, 64), (5, 16384), (100, 254), (600, 8)])
    match rng.randrange(4):
        case 0:
            return ["SET", key, draw_text(rng, longest)]
        case 1:
            return ["SADD", key, *(draw_integer(rng) for _ in range(rng.randint(1, 5)))]
        case 2:
            return ["SADD", key, *(draw_text(rng, longest) for _ in range(count))]
    return ["HSET", key, *(draw_text(rng, most) for _ in range(count) for most in (64, longest))]


def read(client, key):
    """Returns a key's value and its lifetime in hours."""
    kind = client.call("TYPE", key).text
    value = client.call({"set": "SMEMBERS", "hash": "HGETALL"}.get(kind, "GET"), key)
    value = set(value) if kind == "set" else dict(zip(value[::2], value[1::2])) if kind == "hash" else value
    return value, round(client.call("TTL", key) / 3600)


def check(redis, node, port, count):
    migrate = lambda key: redis.call("MIGRATE", "127.0.0.1", port, key, 0, 20_000, "REPLACE")
    for seed in range(count):
        # Keys are reused, so that values replace others of any type.
        rng, key = random.Random(seed), f"key:{seed % 20}"
        longest = rng.choice([64, 20_000])
        for setting in ("hash-max-ziplist-value", "set-max-listpack-value"):
            redis.call("CONFIG", "SET", setting, longest)
        redis.call(*draw_write(rng, key))
        if rng.random() < 0.5:
            redis.call("EXPIRE", key, rng.randint(1, 99) * 3600)
        original = read(redis, key)
        assert (reply := migrate(key)) == OK, f"seed {seed}: {reply}"
        assert read(node, key) == original, f"seed {seed}: the cluster has a different value"
        reply = redis.call("RESTORE", "back", max(node.call("PTTL", key), 0), node.call("DUMP", key), "REPLACE")
        assert (reply, read(redis, "back")) == (OK, original), f"seed {seed}: Redis got a different value back"
    # Redis keeps a key that the cluster refuses, and so does the cluster.
    for name, key, *rest in (
        ["RPUSH", "list" * 20, 1], ["ZADD", "sorted", 1, 1], ["XADD", "stream", "*", 1, 1], ["SADD", "strong:set", 1],
        ["SET", "long", "x" * 200_000], ["SET", "huge", "x" * 2_000_000], ["SADD", "many", *range(9000)],
        ["HSET", "field", "x" * 2000, 1], ["SET", "incompressible", random.randbytes(2_000_000)],
    ):
        redis.call(name, key, *rest)
        node.call("SET", key, "old")
        reply = migrate(key)
        assert begins(reply, "ERR Target") and f"'{key}'" in reply.text, reply
        assert (redis.call("EXISTS", key), node.call("GET", key)) == (1, b"old"), key
    # A long error must not spill into the next reply, or Redis takes the `OK` for "text" as the reply for "jobs".
    keys = [b"\xff" * 1000, "text", "jobs"]
    for name, key in zip(("RPUSH", "SET", "RPUSH"), keys):
        redis.call(name, key, 1)
    redis.call("MIGRATE", "127.0.0.1", port, "", 0, 20_000, "REPLACE", "KEYS", *keys)
    assert [redis.call("EXISTS", key) for key in keys] == [1, 0, 1]


def main(count=150):
    with tempfile.TemporaryDirectory() as folder:
        cluster = Cluster(pathlib.Path(folder), "quorum")
        try:
            for _ in range(2):
                cluster.add()
            check(Client(cluster.redis_port), Client(cluster.members[0]), cluster.members[1], int(count))
        finally:
            cluster.stop()
    print(f"{count} values moved to the cluster and back.")


if __name__ == "__main__":
    main(*sys.argv[1:])
