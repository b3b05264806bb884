#!/usr/bin/env python3
"""Saves a build's frames and files to tests/upgrade/VERSION for the tests in tests/node/formats.rs.

    tests/upgrade/record.py KVNODE
"""
import contextlib
import os
import shutil
import socket
import socketserver
import sys
import tempfile
import threading

from cluster import PORT, Node, kill_all, settle, until

GREETING, HEADER = 5, 48
# The tag of `Message::Exchange` (which is followed by a second kind byte), and the number of samples per kind.
EXCHANGE, SAMPLES = 14, 6
WRITES = [
    "SET plain value", "SET expiring value EXAT 4000000000", "SET strong:key value", "INCRBY counter 4",
    "SADD set member", "HSET map field value", "KV.PUT siblings one ID 1 1", 'KV.PUT siblings two CONTEXT ""',
    "SET swept value", "DEL swept", "SET strong:swept value", "DEL strong:swept",
]
frames = {}


class Tap(socketserver.StreamRequestHandler):
    """Proxies frames to a node, keeping one frame of each kind and length."""

    def handle(self):
        with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", self.server.node.peer)) as node:
            node.sendall(self.rfile.read(GREETING))
            self.wfile.write(node.recv(2))
            while length := self.rfile.read(4):
                frame = length + self.rfile.read(int.from_bytes(length, "little") - 4)
                kind = frame[HEADER:HEADER + 1 + (frame[HEADER] == EXCHANGE)]
                frames.setdefault(kind, {})[len(frame)] = frame
                node.sendall(frame)


def tapped(folder, number):
    address = lambda number: f"127.0.0.1:{PORT + 40 + number}"
    node = Node(folder, number, advertise=address(number), seeds=address(0), limits_hints_bytes_max=2000)
    socketserver.ThreadingTCPServer.allow_reuse_address = socketserver.ThreadingTCPServer.daemon_threads = True
    server = socketserver.ThreadingTCPServer(("127.0.0.1", PORT + 40 + number), Tap)
    server.node = node
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return node


def record_files(program, nodes, copy):
    """Produces a data directory with a table, a log, a floor, a hint and a tombstone."""
    for node in nodes:
        node.start(program)
    settle(nodes)
    nodes[0].ask(*WRITES)
    until("a sweep", lambda: nodes[0].fact("sweep_ended"))
    nodes[0].end()
    nodes[0].start(program)
    settle(nodes)
    nodes[2].end()
    nodes[0].ask("SET logged value", "SET deleted value", "DEL deleted")
    until("hints", lambda: nodes[0].status()["hints"])
    nodes[0].end()
    shutil.copytree(nodes[0].data, copy, ignore=shutil.ignore_patterns("lock", "reserve-*"))
    nodes[0].start(program)
    nodes[2].start(program)


def provoke_frames(program, nodes):
    nodes[3].start(program)
    settle(nodes)
    reads = ["GET plain", "GET strong:key", "SMEMBERS set", "SCAN 0", "SET large " + "x" * 200, "GET large"]
    for node in nodes:
        node.ask(*WRITES, *reads)
    nodes[3].end("kill")
    for node in nodes[:3]:
        until("writes", lambda: node.ask(*(f"SET key{number} value" for number in range(500))))
    nodes[3].start(program)
    settle(nodes)
    # An operator's change pauses scaling, which the nodes tell each other.
    nodes[0].ask("KV.CLUSTER REPLICAS 4")
    until("the pause", lambda: nodes[1].status()["scaling_paused_seconds"])


def samples():
    """Returns the shortest frame of each kind, plus some longer ones."""
    for _, by_length in sorted(frames.items()):
        lengths = sorted(by_length)
        lengths = [length for length in lengths if length < 1000] or lengths[:1]
        yield from (by_length[length] for length in lengths[::-(-len(lengths) // SAMPLES)])


if len(sys.argv) != 2:
    sys.exit(__doc__)
with tempfile.TemporaryDirectory() as folder:
    everyone = [tapped(folder, number) for number in range(4)]
    try:
        record_files(sys.argv[1], everyone[:3], f"{folder}/record/data")
        provoke_frames(sys.argv[1], everyone)
    finally:
        kill_all(everyone)
    chosen = list(samples())
    with open(f"{folder}/record/frames", "wb") as file:
        file.writelines(chosen)
    target = f"{os.path.dirname(__file__)}/{max(chosen[0][6:8])}"
    if os.path.exists(target):
        sys.exit(f"{target} already exists; a version's formats must never change")
    shutil.copytree(f"{folder}/record", target)
    print(f"{target}: {len(chosen)} frames of {len(frames)} kinds")
