"""The Redis command-line tools: `redis-cli --pipe`, `--scan`, `--bigkeys` and `--stat`, and `redis-benchmark`."""
import os
import re
import shutil
import subprocess
import sys
from common import HOST, PORT, RUN, check, finish, listed

for program in ("redis-cli", "redis-benchmark"):
    if not shutil.which(program):
        sys.exit(f"{program} is missing. Install the redis-tools package (`apt-get install redis-tools`).")


def tool(program, *words, given=None):
    command = [program, "-h", HOST, "-p", str(PORT), *words]
    done = subprocess.run(command, input=given, capture_output=True, text=True, timeout=60)
    if done.returncode:
        raise RuntimeError(f"{' '.join(command)} failed: {done.stdout[-300:]}{done.stderr[-300:]}")
    return done.stdout


keys = sorted(f"cli:{RUN}:{number}" for number in range(300))
big = f"cli:{RUN}:big"
lines = "".join(f'SET {key} "a \\x76alue"\r\n' for key in keys)
sent = "errors: 0, replies: 300"
check("--pipe", lambda: tool("redis-cli", "--pipe", given=lines), lambda out: sent in out, slow=60)
check("quoted values are unescaped", lambda: tool("redis-cli", "GET", keys[0]), "a value\n")
listed("--scan", lambda: sorted(tool("redis-cli", "--scan", "--pattern", f"cli:{RUN}:*").split()), keys, slow=60)
tool("redis-cli", "-x", "SET", big, given="x" * 120_000)
found = f"Biggest string found '\"{big}\"' has 120000 bytes"
listed("--bigkeys", lambda: tool("redis-cli", "--bigkeys"), lambda out: found in out, slow=60)
tool("redis-cli", "DEL", big)


def stat():
    """Returns the first two data rows printed by `redis-cli --stat`, as lists of fields."""
    # The tool runs forever and line-buffers its output only when writing to a terminal.
    ours, theirs = os.openpty()
    with subprocess.Popen(["redis-cli", "-h", HOST, "-p", str(PORT), "--stat"], stdout=theirs) as process:
        with os.fdopen(ours) as lines:
            rows = [next(lines).split() for _ in range(4)][2:]
            process.kill()
    os.close(theirs)
    return rows


def is_plausible(rows):
    """Returns whether all columns are present: keys, memory, clients, blocked clients, requests (+new), connections."""
    (_, memory, clients, blocked, requests, _, connections), (*_, later, new, _) = rows
    counts = [int(number) for number in (clients, blocked, requests, connections)]
    return re.fullmatch(r"[\d.]+M", memory) and counts[0] > 0 and counts[1] == 0 and int(later) > counts[2] > 300 \
        and counts[3] > 1 and new != "(+0)"


check("--stat", stat, is_plausible, slow=60)

tests = ["PING_INLINE", "PING_MBULK", "SET", "GET", "INCR", "SADD", "HSET", "SPOP", "MSET"]


def benchmark():
    """Returns the tests for which `redis-benchmark` printed a result. The tool stops at the first error."""
    out = tool("redis-benchmark", "-q", "-n", "300", "-t", "ping,set,get,incr,sadd,hset,spop,mset")
    return re.findall(r"^(\w+)[^:\n]*: [\d.]+ requests per second", out.replace("\r", "\n"), re.MULTILINE)


check("redis-benchmark", benchmark, tests, slow=60)
finish()
