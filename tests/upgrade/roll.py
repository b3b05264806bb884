#!/usr/bin/env python3
"""Upgrades a cluster one node at a time, then rolls it back, while clients are writing.

    tests/upgrade/roll.py OLD_KVNODE NEW_KVNODE

After each step, the replicas must agree, and every acknowledged write must be readable.
"""
import itertools
import random
import re
import sys
import tempfile
import threading
import time

from cluster import Failed, Node, kill_all, settle, until

REFUSALS = "the peer has version|frame version|no correct node sends|invalid message|checksum does not match|panicked"


class Writer(threading.Thread):
    """Writes keys through random nodes and records what a later read of each key must return."""

    def __init__(self, name, nodes):
        super().__init__(name=name, daemon=True)
        self.nodes, self.expected, self.failures = nodes, {}, 0

    def run(self):
        for number in itertools.count():
            key = f"{self.name}:{number}"
            self.write(f"GET {key}", key, f"SET {key} {key} EX 3600")
            self.write(f"GET gone:{key}", None, f"SET gone:{key} value", f"DEL gone:{key}")
            self.write(f"GET strong:{key}", "2", f"INCRBY strong:{key} 2")
            self.write(f"SMEMBERS set:{key}", ["member"], f"SADD set:{key} member")
            self.write(f"HGET map:{key} field", "3", f"HINCRBY map:{key} field 3")
            time.sleep(0.03)

    def write(self, question, answer, *commands):
        try:
            random.choice([node for node in self.nodes if node.process] or self.nodes).ask(*commands)
            self.expected[question] = answer
        except Failed:
            self.failures += 1


def check(step, nodes, writers):
    before = [len(writer.expected) for writer in writers]
    settle(nodes)
    if any(len(writer.expected) == count for writer, count in zip(writers, before)):
        sys.exit(f"{step}: a client could not write")
    expected = [item for writer in writers for item in writer.expected.copy().items()]
    for first in range(0, len(expected), 500):
        page = expected[first:first + 500]
        questions = [f"KV.WITH CONSISTENCY quorum DO {it}" if "strong:" not in it else it for it, _ in page]
        replies = until("a read", lambda: random.choice(nodes).ask(*questions))
        for (question, answer), reply in zip(page, replies):
            if reply != answer:
                sys.exit(f"{step}: {question} returned {reply!r} instead of {answer!r}")
    for node in nodes:
        if refusal := re.search(f".*({REFUSALS}).*", open(node.log).read()):
            sys.exit(f"{step}: {node.log} contains\n{refusal[0]}")
        if node.fact("layout_lost"):
            sys.exit(f"{step}: a node could not read its layouts")
    versions = " ".join(str(member.get("version", "-")) for member in nodes[0].status()["members"])
    failures = sum(writer.failures for writer in writers)
    print(f"{step}: {len(expected)} writes read back, {failures} not acknowledged; versions: {versions}", flush=True)


def replace(node, program, how, nodes, writer):
    """Restarts a node with a different binary. The node misses more writes than its peers can store as hints."""
    node.end(how)
    others = [other for other in nodes if other.process]
    keys = [f"missed:{len(writer.expected)}:{number}" for number in range(1000)]
    until("writes", lambda: random.choice(others).ask(*(f"SET {key} {key}" for key in keys)))
    writer.expected.update({f"GET {key}": key for key in keys})
    node.start(program)


def roll(old, new, nodes, joiners):
    for node in nodes:
        node.start(old)
    settle(nodes)
    writers = [Writer(name, nodes) for name in "abc"]
    for writer in writers:
        writer.start()
    for name, program, other in [("upgrade", new, old), ("rollback", old, new)]:
        for number, node in enumerate(list(nodes)):
            replace(node, program, ["terminate", "kill"][number % 2], nodes, writers[0])
            check(f"{name} of n{number + 1}", nodes, writers)
            if number == 1:
                joiners[0].start(other)
                nodes.append(joiners.pop(0))
                check("a join during the " + name, nodes, writers)
        replace(nodes[-1], program, "terminate", nodes, writers[0])
        check(f"end of the {name}", nodes, writers)
        # The rollback has to cope with the slots that the new version pins here.
        nodes[1].settings["zone"] = {"upgrade": "b", "rollback": "a"}[name]
        replace(nodes[1], program, "terminate", nodes, writers[0])
        if name == "upgrade":
            until("pinned slots", lambda: any(node.fact("slots_pinned") for node in nodes))
        check(f"a change of zone after the {name}", nodes, writers)


if len(sys.argv) != 3:
    sys.exit(__doc__)
with tempfile.TemporaryDirectory() as folder:
    everyone = [Node(folder, number, zone=zone, limits_hints_bytes_max=20_000) for number, zone in enumerate("aabcc")]
    try:
        roll(sys.argv[1], sys.argv[2], everyone[:3], everyone[3:])
    finally:
        kill_all(everyone)
