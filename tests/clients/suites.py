#!/usr/bin/env python3
"""Runs the test suites of Redis and redis-py against a cluster, and compares the failures with suites.txt.

    tests/clients/suites.py [redis | redis-py]

Each suite runs on a cluster with ordinary keys, and on one in which nearly all keys of the tests are strong. A test may
fail if suites.txt lists it, if it uses a command that the command table refuses, or if it needs the other kind of key
and also runs with that kind. A listed test must fail. The suites and their logs are kept in target/suites.

The script requires Debian 12 or Ubuntu 24.04 (for the source of Redis), `tclsh`, access to PyPI and a release build of
`kvnode`. It uses the 100 ports from KV_PORT (default: 7601).
"""
import collections
import contextlib
import os
import pathlib
import re
import subprocess
import sys
import tarfile
import tempfile
import xml.etree.ElementTree

from compare import ROOT, Client, standing

HERE = ROOT / "tests/clients"
HOME = ROOT / "target/suites"
KVNODE = os.environ.get("KVNODE", ROOT / "target/release/kvnode")
PORT = int(os.environ.get("KV_PORT", "7601"))
REDIS, REDIS_PY = "7.0.15", "8.2.1"
# A cluster can have 16 strong prefixes, and none may be empty.
PREFIXES = {"ordinary": [], "strong": list("abcdefklmnstvxyz")}
UNITS = {
    "ordinary": "type/string type/incr type/hash type/set expire keyspace scan dump protocol other quit multi "
    "info-command introspection introspection-2",
    "strong": "type/string type/incr expire multi scripting",
}
MODULES = {"ordinary": "commands pipeline encoding", "strong": "commands pipeline scripting lock"}
OTHER_KIND = re.compile("that begins? with strong:|strong key holds a single string")

# `error` is None if the test passed.
Result = collections.namedtuple("Result", "kind name error")


def listed(mark):
    """Returns the lines of suites.txt that begin with `mark`, without the mark."""
    lines = (HERE / "suites.txt").read_text().splitlines()
    return [line.removeprefix(mark) for line in lines if line.startswith(mark)]


@contextlib.contextmanager
def cluster(kind):
    """Runs three new nodes. A used cluster would slow `FLUSHDB` down with the tombstones of earlier tests."""
    with tempfile.TemporaryDirectory() as folder:
        peers = [f"127.0.0.1:{PORT + 10 + index}" for index in range(3)]
        for index, peer in enumerate(peers):
            home = pathlib.Path(folder, f"node-{index + 1}")
            home.mkdir()
            (home / "node.toml").write_text(
                f"cluster = 'suites'\nnode = 'n{index + 1}'\ndata = '{home}/data'\nsync = false\npeer = '{peer}'\n"
                f"client = '127.0.0.1:{PORT + index}'\nseeds = {peers}\nstrong = {PREFIXES[kind]}\n"
            )
        command = [KVNODE, "dev", "--nodes", "3", "--data", folder]
        with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
            try:
                # `kvnode dev` prints the node table once all nodes have joined.
                if not any(line.startswith("n3 ") for line in process.stdout):
                    sys.exit("The cluster failed to start.")
                yield
                # No test would notice that one of the other nodes has crashed.
                for index in range(3):
                    Client(PORT + index).call("PING")
            finally:
                process.terminate()


def fetch_redis():
    """Unpacks the source of Redis. APT gets its own source lists, so the system's settings stay as they are."""
    archive = HOME / f"redis_{REDIS}.orig.tar.gz"
    if not archive.exists():
        with tempfile.TemporaryDirectory() as folder:
            for path in [*pathlib.Path("/etc/apt").glob("sources.list"), *pathlib.Path("/etc/apt").glob("*.list.d/*")]:
                text = re.sub(r"(?m)^(Types: )?deb( |$)", r"\1deb-src\2", path.read_text())
                pathlib.Path(folder, path.name).write_text(text)
            places = {"Etc::SourceList": os.devnull, "Etc::SourceParts": folder, "Cache": folder}
            places["State::Lists"] = tempfile.mkdtemp(dir=folder)
            apt = ["apt-get", "-qq", *(f"-oDir::{name}={place}" for name, place in places.items())]
            subprocess.run([*apt, "update"])  # fails if an unrelated repository has no source packages
            subprocess.run([*apt, "source", "--download-only", "redis"], cwd=HOME, check=True)
    with tarfile.open(archive) as files:
        files.extractall(HOME, filter="data")
    source = HOME / f"redis-{REDIS}"
    with open(source / "tests/support/util.tcl", "a") as helpers:
        helpers.write(f"source {{{HERE / 'suites.tcl'}}}\n")
    # The scripting tests would otherwise run a second time, as Redis functions.
    scripting = source / "tests/unit/scripting.tcl"
    scripting.write_text(scripting.read_text().replace("is_eval {0 1}", "is_eval 1"))
    return source


def redis():
    source = fetch_redis()
    options = f"--host 127.0.0.1 --port {PORT} --baseport {PORT + 90} --clients 1 --timeout 600 --singledb --durable"
    options = [*options.split(), "--ignore-encoding", "--ignore-digest", "--tags", "-needs:repl -needs:save"]
    options += [word for name in listed("skip redis: ") for word in ("--skiptest", name)]
    for kind, units in UNITS.items():
        for unit in units.split():
            log = HOME / f"{kind}-{unit.removeprefix('type/')}.log"
            with cluster(kind), open(log, "w") as output:
                command = ["./runtest", *options, "--single", f"unit/{unit}"]
                subprocess.run(command, cwd=source, stdout=output, env={**os.environ, "TERM": "dumb"})
            text, ended, _ = log.read_text(errors="replace").partition(" The End\n")
            if not ended or "[TIMEOUT]" in text:
                sys.exit(f"The tests did not finish: see {log}")
            for name in re.findall(r"(?m)^\[ok\]: (.*) \(\d+ ms\)$", text):
                yield Result(kind, f"{unit}: {name}", None)
            for name, error in re.findall(r"(?m)^\[err\]: (.*?)(?: in tests/\S+)?\n(.*)", text):
                # The suite drops the first ten characters of an error.
                yield Result(kind, f"{unit}: {name}", re.sub("^D ", "UNSUPPORTED ", error))


def fetch_redis_py():
    python, archive = HOME / "venv/bin/python", HOME / f"redis-{REDIS_PY}.tar.gz"
    if not archive.exists():
        subprocess.run([sys.executable, "-m", "venv", HOME / "venv"], check=True)
        pip = [python, "-m", "pip", "--quiet", "--disable-pip-version-check"]
        subprocess.run([*pip, "install", "pytest", "pytest-asyncio", "pytest-timeout"], check=True)
        download = [*pip, "download", "--no-deps", "--no-binary=redis", f"redis=={REDIS_PY}"]
        subprocess.run(download, cwd=HOME, check=True)
    with tarfile.open(archive) as files:
        files.extractall(HOME, filter="data")
    return python, HOME / f"redis-{REDIS_PY}"


def redis_py():
    python, source = fetch_redis_py()
    url = f"redis://127.0.0.1:{PORT}/0"
    options = ["--tb=no", "-m", "not onlycluster and not redismod", f"--redis-url={url}", f"--redis-mod-url={url}"]
    options += ["-k", " and ".join(f"not {name}" for name in listed("skip redis-py: "))]
    for kind, modules in MODULES.items():
        for protocol in (2, 3):
            report = HOME / f"{kind}-resp{protocol}.xml"
            report.unlink(missing_ok=True)
            command = [python, "-m", "pytest", *options, f"--protocol={protocol}", f"--junitxml={report}"]
            command += [f"tests/test_{module}.py" for module in modules.split()]
            with cluster(kind), open(report.with_suffix(".log"), "w") as output:
                # Status 1 means that some tests failed.
                if subprocess.run(command, cwd=source, stdout=output, stderr=output).returncode > 1:
                    sys.exit(f"The tests did not finish: see {output.name}")
            for case in xml.etree.ElementTree.parse(report).iter("testcase"):
                if case.find("skipped") is None:
                    errors = [child.get("message") for child in case if child.tag in ("failure", "error")]
                    module = case.get("classname").split(".")[1].removeprefix("test_")
                    yield Result(kind, f"{module}: {case.get('name')}", errors[0] if errors else None)


def judge(suite, results):
    """Prints the counts and returns the discrepancies."""
    entries = listed(f"{suite}: ")
    patterns = {entry: re.compile(re.escape(entry).replace(r"\*", ".*")) for entry in entries}
    suited = {name for _, name, error in results if not OTHER_KIND.search(error or "")}
    unused, verdicts, mistakes = set(entries), collections.defaultdict(set), set()
    node = Client(PORT)
    for kind, name, error in results:
        matching = {entry for entry in entries if patterns[entry].fullmatch(name)}
        unused -= matching
        refusal = re.search(r"UNSUPPORTED (?:this )?([A-Z_]+) ", error or "")
        if error is None:
            verdicts[name].add("passed")
            mistakes |= {f"passes with {kind} keys, but is listed: {name}" for _ in matching}
        elif matching:
            verdicts[name].add("listed")
        elif refusal and standing(node, refusal[1])[0] == "refused":
            verdicts[name].add("refused")
        elif not (OTHER_KIND.search(error) and name in suited):
            verdicts[name].add("unexpected")
            mistakes.add(f"fails with {kind} keys: {name}\n    {error[:200]}")
    # A test that runs several times counts once, with its worst result.
    order = ("passed", "refused", "listed", "unexpected")
    counts = collections.Counter(max(found, key=order.index) for found in verdicts.values())
    print(f"{suite}: {len(verdicts)} tests:", ", ".join(f"{counts[verdict]} {verdict}" for verdict in order))
    return sorted(mistakes) + [f"listed, but no such test ran: {entry}" for entry in sorted(unused)]


def main():
    suites = {"redis": redis, "redis-py": redis_py}
    if not set(sys.argv[1:]) <= set(suites):
        sys.exit(__doc__)
    HOME.mkdir(parents=True, exist_ok=True)
    mistakes = []
    for suite in sys.argv[1:] or suites:
        results = list(suites[suite]())
        with cluster("ordinary"):
            mistakes += judge(suite, results)
    print("\n".join(mistakes) or "Only the expected tests fail.")
    sys.exit(bool(mistakes))


if __name__ == "__main__":
    main()
