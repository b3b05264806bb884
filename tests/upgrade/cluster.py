"""A minimal client, and helpers for running real nodes on the loopback interface."""
import json
import os
import re
import socket
import subprocess
import sys
import time

PORT = int(os.environ.get("KVNODE_TEST_PORT", 7700))


class Failed(Exception):
    """Raised when a node returns an error or does not reply."""


class Node:
    def __init__(self, folder, number, **settings):
        self.data, self.log = f"{folder}/{number}", f"{folder}/{number}.log"
        self.client, self.peer, self.process = PORT + number, PORT + 20 + number, None
        self.settings = {
            "node": f"n{number + 1}", "cluster": "upgrade", "data": self.data, "seeds": f"127.0.0.1:{PORT + 20}",
            "client": f"127.0.0.1:{self.client}", "peer": f"127.0.0.1:{self.peer}",
            "timing_gossip_every": "200ms", "timing_suspect_after": "2s", "timing_exchange_every": "300ms",
            "timing_sweep_every": "1s", **settings,
        }

    def start(self, program, variables=None):
        env = {f"KVNODE_{name.upper()}": str(value) for name, value in self.settings.items()}
        with open(self.log, "a") as log:
            self.process = subprocess.Popen([program, "serve"], env=env | (variables or {}), stderr=log)
        until("a node to start", self.status)

    def end(self, how="terminate"):
        getattr(self.process, how)()
        code, self.process = self.process.wait(), None
        if how == "terminate" and code != 0:
            sys.exit(f"a node exited with code {code}:\n{open(self.log).read()}")

    def ask(self, *lines):
        """Pipelines the commands and returns their replies."""
        try:
            with socket.create_connection(("127.0.0.1", self.client), timeout=30) as connection:
                connection.sendall("".join(f"{line}\r\n" for line in lines).encode())
                replies = connection.makefile("rb")
                return [read(replies) for _ in lines]
        except OSError as error:
            raise Failed(error) from error

    def status(self):
        return json.loads(self.ask("KV.CLUSTER STATUS")[0])

    def fact(self, name):
        found = re.search(rf"\bfact_{name}:(\d+)", self.ask("INFO everything")[0])
        return int(found[1]) if found else 0


def read(replies):
    line = replies.readline().decode().rstrip()
    if not line or line[0] == "-":
        raise Failed(line)
    kind, rest = line[0], line[1:]
    if kind == "$":
        return None if rest == "-1" else replies.read(int(rest) + 2)[:-2].decode(errors="replace")
    if kind == "*":
        return [read(replies) for _ in range(int(rest))]
    return int(rest) if kind == ":" else rest


def until(what, condition):
    """Returns the first truthy result of `condition`. Requests may fail in the meantime."""
    deadline, error = time.monotonic() + 120, None
    while time.monotonic() < deadline:
        try:
            if result := condition():
                return result
        except Failed as failed:
            error = failed
        time.sleep(0.1)
    sys.exit(f"timed out waiting for {what}; last error: {error}")


def settle(nodes):
    """Waits until all nodes are members and each has compared its data with the others."""
    began = time.monotonic()

    def is_settled(status):
        up = [member for member in status["members"] if member["slots"] and member["state"] == "up"]
        age = status["repair_age_seconds"]
        has_compared = age is not None and age + 1 < time.monotonic() - began
        return len(up) == len(nodes) and not status["changing"] and has_compared

    until("the cluster to settle", lambda: all(is_settled(node.status()) for node in nodes))


def kill_all(nodes):
    for node in nodes:
        if node.process:
            node.end("kill")
