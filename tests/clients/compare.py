#!/usr/bin/env python3
"""Sends the command lines in compare.txt to Redis and to a node, and compares the replies.

    tests/clients/compare.py [--write]

Every command must behave as described in the command table (`KV.HELP`). If the table says a command works as in
Redis, both servers must give the same replies to all lines that use it. If the table says that the command
differs, the replies to at least one of those lines must differ. The manual page src/manual/redis_differences.md lists
the lines with different replies. With `--write`, the script regenerates that page; otherwise, it only checks the page.
The script requires Python 3, `redis-server` and a built `kvnode`.
"""
import collections
import difflib
import os
import pathlib
import shlex
import socket
import subprocess
import sys
import tempfile
import time

ROOT = pathlib.Path(__file__).resolve().parents[2]
PAGE = ROOT / "src/manual/redis_differences.md"
KVNODE = os.environ.get("KVNODE", ROOT / "target/debug/kvnode")
VERSION = "7.0"  # other versions of Redis have other commands and error messages
SHOWN_MAX = 100  # the maximum length of a reply in the manual, in characters

Error = collections.namedtuple("Error", "text")
Status = collections.namedtuple("Status", "text")
Set = collections.namedtuple("Set", "items")
Map = collections.namedtuple("Map", "items")
Line = collections.namedtuple("Line", "text words remark kind")

assigned_ports = set()


class Client:
    def __init__(self, port):
        self.socket = socket.create_connection(("127.0.0.1", port), timeout=20)
        self.file = self.socket.makefile("rb")

    def send(self, *commands):
        parts = []
        for words in commands:
            words = [word if isinstance(word, bytes) else str(word).encode() for word in words]
            parts += [b"*%d\r\n" % len(words), *(b"$%d\r\n%s\r\n" % (len(word), word) for word in words)]
        self.socket.sendall(b"".join(parts))

    def call(self, *words):
        self.send(words)
        try:
            return self.reply()
        except EOFError:
            return Error("the server closed the connection")

    def reply(self):
        line = self.file.readline()
        if not line:
            raise EOFError
        kind, rest = line[:1], line[1:-2]
        items = lambda count: [self.reply() for _ in range(count)]
        if kind in b"$=":
            text = None if rest == b"-1" else self.file.read(int(rest) + 2)[:-2]
            return text[4:] if kind == b"=" else text  # clients strip the format prefix, such as "txt:"
        if kind == b"*":
            return None if rest == b"-1" else items(int(rest))
        if kind == b"~":
            return Set(items(int(rest)))
        if kind == b"%":
            flat = items(2 * int(rest))
            return Map(list(zip(flat[::2], flat[1::2])))
        simple = {
            b"+": lambda: Status(rest.decode()),
            b"-": lambda: Error(rest.decode()),
            b":": lambda: int(rest),
            b"_": lambda: None,
            b",": lambda: float(rest),
            b"#": lambda: rest == b"t",
        }
        return simple[kind]()


def free_port():
    """Never returns a port twice: the server that got it first may not be listening yet."""
    while True:
        with socket.socket() as listener:
            listener.bind(("127.0.0.1", 0))
            port = listener.getsockname()[1]
        if port not in assigned_ports:
            assigned_ports.add(port)
            return port


class Servers:
    """The servers under test: standalone Redis, Redis in cluster mode, and a node."""

    def __init__(self):
        self.ports = {name: free_port() for name in ("redis", "cluster", "node")}
        self.processes = []

    def start_all(self, folder):
        """Starts the servers, which keep their data in `folder`, and waits until they accept commands."""
        common = ["redis-server", "--save", "", "--appendonly", "no", "--bind", "127.0.0.1"]
        cluster = ["--cluster-enabled", "yes", "--cluster-config-file", "nodes", "--cluster-port", str(free_port())]
        for name, more in (("redis", []), ("cluster", cluster)):
            data = folder / name
            data.mkdir()
            self.start([*common, "--port", str(self.ports[name]), "--dir", str(data), *more])
        config = folder / "node.toml"
        config.write_text(
            f"data = '{folder}/data'\nsync = false\nclient = '127.0.0.1:{self.ports['node']}'\n"
            f"peer = '127.0.0.1:{free_port()}'\nreplication.n = 1\n"
        )
        self.start([str(KVNODE), "serve", "--config", str(config)])
        self.until("redis", lambda client: client.call("PING"))
        self.until("cluster", lambda client: client.call("CLUSTER", "ADDSLOTSRANGE", 0, 16383))
        self.until("cluster", lambda client: client.call("GET", "a"))
        self.until("node", lambda client: client.call("GET", "a"))

    def start(self, command):
        self.processes.append(subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL))

    def until(self, name, ask):
        """Waits until the server accepts connections and replies without an error."""
        end = time.monotonic() + 30
        while True:
            try:
                reply = ask(Client(self.ports[name]))
            except OSError as error:
                reply = Error(str(error))
            if not isinstance(reply, Error):
                return
            if time.monotonic() > end:
                raise SystemExit(f"{name} failed to start: {reply.text}")
            time.sleep(0.05)

    def stop(self):
        for process in self.processes:
            process.kill()
            process.wait()


def lines():
    """Returns the lines of compare.txt, grouped into blocks. Each section appears once per word in its heading."""
    blocks = []
    for section in (ROOT / "tests/clients/compare.txt").read_text().split("\n[")[1:]:
        heading, _, text = section.partition("]\n")
        for kind in heading.split():
            for block in text.strip().split("\n\n"):
                blocks.append([parse(text, kind) for text in block.splitlines()])
    return blocks


def parse(text, kind):
    command, _, remark = text.partition(" # ")
    prefix = "strong:" if kind == "strong" else ""
    shown = " ".join(prefix + word[1:] if word.startswith("@") else word for word in command.split(" "))
    return Line(shown, [decode(word, prefix) for word in shlex.split(command)], remark, kind)


def decode(word, prefix):
    if word.startswith("@"):
        word = prefix + word[1:]
    return word.encode().decode("unicode_escape").encode("latin-1")


def normal(reply, remark):
    """Extracts the part of a reply to compare."""
    if isinstance(reply, Error):
        return reply
    match remark:
        case "type":
            return type(reply).__name__
        case "length":
            return type(reply).__name__, len(reply)
        case "any order" if isinstance(reply, list) and len(reply) == 2 and isinstance(reply[1], list):
            return [reply[0], sorted(reply[1], key=repr)]  # the reply to SCAN: a cursor and the items
        case "any order" if isinstance(reply, list):
            return sorted(reply, key=repr)
        case "sections":
            return [line.decode() for line in reply.splitlines() if line.startswith(b"#")]
    if isinstance(reply, (Set, Map)):
        return type(reply)(sorted(reply.items, key=repr))
    return reply


def is_same(one, other, remark):
    if remark == "about" and type(one) is type(other) and not isinstance(one, Error):
        numbers = [float(item) for reply in (one, other) for item in (reply if isinstance(reply, list) else [reply])]
        half = len(numbers) // 2
        return all(abs(a - b) <= 0.01 * abs(a) + 1e6 * (half > 1) for a, b in zip(numbers[:half], numbers[half:]))
    return normal(one, remark) == normal(other, remark)


def shown(reply):
    """Formats a reply in redis-cli notation, on one line."""
    match reply:
        case None:
            return "(nil)"
        case Error(text) if text.startswith("the server closed"):
            return f"({text})"
        case Error(text):
            return f"(error) {text}"
        case Status(text):
            return text
        case bytes():
            return '"' + repr(reply)[2:-1].replace('"', '\\"') + '"'
        case list() | tuple() if not isinstance(reply, (Set, Map)):
            return "[" + ", ".join(shown(item) for item in reply) + "]"
        case Set(items):
            return "{" + ", ".join(shown(item) for item in items) + "}"
        case Map(items):
            return "{" + ", ".join(f"{shown(key)}: {shown(value)}" for key, value in items) + "}"
    return str(reply)


def short(text):
    text = text.replace("|", "\\|").replace("`", "'")
    return f"`{text if len(text) <= SHOWN_MAX else text[:SHOWN_MAX] + '…'}`"


def run(servers, protocol):
    """Runs all lines using one protocol version. Returns each line with both servers' replies."""
    results = []
    for block in lines():
        names = ("cluster" if block[0].kind == "cluster" else "redis", "node")
        clients = [Client(servers.ports[name]) for name in names]
        for client in clients:
            flushed = client.call("FLUSHALL")
            assert flushed == Status("OK"), flushed
            if protocol == 3:
                client.call("HELLO", 3)
        results += [(line, *(client.call(*line.words) for client in clients)) for line in block]
    return results


def standing(node, name):
    """Returns a command's status and explanation from the command table."""
    reply = node.call("KV.HELP", name)
    if isinstance(reply, Error):
        return "unknown", reply.text
    text = reply[0].decode()
    for start, kind in (
        (f"{name} works as in Redis.", "same"),
        (f"{name} returns the same replies as in Redis. ", "same"),
        (f"{name} differs from Redis. ", "differs"),
        (f"{name} is refused. ", "refused"),
    ):
        if text.startswith(start):
            return kind, text.removeprefix(start)
    return "own", text


def differences(results):
    """Returns the command lines whose replies differ, grouped by command."""
    different, is_queued = {}, False
    for line, theirs, ours in results:
        # Commands in a transaction are grouped under MULTI.
        name = "MULTI" if is_queued else line.words[0].decode("latin-1").upper()
        is_queued = theirs == Status("QUEUED") or line.text == "MULTI" and theirs == Status("OK")
        if not is_same(theirs, ours, line.remark):
            replies = (shown(normal(theirs, line.remark)), shown(normal(ours, line.remark)))
            # Each line is listed once, even if its replies differ for both kinds of key or in both protocols.
            different.setdefault(name, {}).setdefault(line.text.replace("strong:", ""), (line.text, *replies))
    return different


def judge(servers, results, different):
    """Checks the results against the command table and returns the discrepancies."""
    node, redis = Client(servers.ports["node"]), Client(servers.ports["redis"])
    mistakes = []
    for name, rows in different.items():
        if standing(node, name)[0] != "differs":
            for text, theirs, ours in rows.values():
                # A command from a later version of Redis has nothing to be compared with.
                if not theirs.startswith("(error) ERR unknown command "):
                    mistakes.append(f"{text}\n    Redis: {theirs}\n    here:  {ours}")
    tried = {b"|".join(line.words[:count]).decode("latin-1").upper() for line, _, _ in results for count in (1, 2)}
    names = redis.call("COMMAND", "LIST") + node.call("COMMAND", "LIST")
    for name in sorted({name.decode().upper() for name in names}):
        kind = standing(node, name.split("|")[0])[0]
        if kind == "unknown":
            mistakes.append(f"{name} exists in Redis but is neither supported nor refused")
        elif kind == "refused" or "|" in name and name not in tried:
            arity = redis.call("COMMAND", "INFO", name)[0][1]
            reply = node.call(*name.split("|"), *["x"] * (abs(arity) - 1 - name.count("|")))
            if not isinstance(reply, Error) or not reply.text.startswith("UNSUPPORTED "):
                mistakes.append(f"{name} is neither in compare.txt nor refused: the reply is {shown(reply)}")
        elif kind != "own" and name not in tried:
            mistakes.append(f"compare.txt does not cover {name}")
        elif kind == "differs" and "|" not in name and name not in different:
            mistakes.append(f"{name} is documented as differing from Redis, but all its replies match")
    return mistakes


def page(servers, count, different):
    node = Client(servers.ports["node"])
    text = f"""# Command lines with different replies

`tests/clients/compare.py` sends {count} command lines to Redis {VERSION} and to a node, and writes this page. The lines
below get different replies. All other lines get the same replies, including errors. The [Redis commands][redis] page
lists the refused commands and the differences that a single client cannot observe.

[redis]: redis.md
"""
    for name, rows in sorted(different.items()):
        text += f"\n## {name}\n\n{standing(node, name)[1]}\n\n| Line | Redis | Here |\n|---|---|---|\n"
        for line, theirs, ours in rows.values():
            text += f"| {short(line)} | {short(theirs)} | {short(ours)} |\n"
    return text


def main():
    found = subprocess.check_output(["redis-server", "--version"], text=True)
    if f" v={VERSION}." not in found:
        sys.exit(f"Put Redis {VERSION} first in PATH; Debian 12 and Ubuntu 24.04 have it. Found: {found}")
    with tempfile.TemporaryDirectory() as folder:
        servers = Servers()
        try:
            servers.start_all(pathlib.Path(folder))
            results = [result for protocol in (2, 3) for result in run(servers, protocol)]
            different = differences(results)
            mistakes = judge(servers, results, different)
            text = page(servers, len({result[0].text for result in results}), different)
        finally:
            servers.stop()
    if "--write" in sys.argv:
        PAGE.write_text(text)
    elif PAGE.read_text() != text:
        mistakes += difflib.unified_diff(PAGE.read_text().splitlines(), text.splitlines(), lineterm="", n=0)
        mistakes.append(f"{PAGE.relative_to(ROOT)} is out of date: run tests/clients/compare.py --write")
    print("\n".join(mistakes) or "Every command behaves as documented in the command table.")
    sys.exit(bool(mistakes))


if __name__ == "__main__":
    main()
