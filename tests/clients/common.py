"""Code shared by the checks: the server's address, and helpers for reporting results."""
import os
import signal
import sys
import time
import traceback
import uuid

HOST = os.environ.get("KV_HOST", "127.0.0.1")
PORT = int(os.environ.get("KV_PORT", "7101"))
URL = f"redis://{HOST}:{PORT}"
RUN = uuid.uuid4().hex[:8]  # gives each run its own keys
failures = []


def check(name, run, want=None, slow=3.0):
    """Runs one step, which fails if it raises an exception, takes too long or returns the wrong result.

    `want` is the expected result, or a predicate that checks it.
    """
    start = time.monotonic()
    try:
        got = run()
        good = want(got) if callable(want) else got == want
        text = "" if good else f"got {got!r}, want {'something else' if callable(want) else repr(want)}"
    except Exception as error:
        good, text = False, f"{type(error).__name__}: {error}"
        if os.environ.get("KV_TRACE"):
            traceback.print_exc()
    report(name, good, text, time.monotonic() - start, slow)


def listed(name, run, want, slow=6.0):
    """Runs a step that lists keys. Keys held only by stand-ins can take a second to appear in a listing, so the step is
    retried for up to three seconds until it returns the expected result.
    """
    end = time.monotonic() + 3
    is_right = want if callable(want) else lambda got: got == want

    def settled():
        got = run()
        while not is_right(got) and time.monotonic() < end:
            time.sleep(0.05)
            got = run()
        return got

    check(name, settled, want, slow)


def refused(name, run, slow=2.0):
    """Runs a step that the server must reject immediately with an explanatory error."""
    start = time.monotonic()
    try:
        got = run()
        good, text = False, f"not refused: got {got!r}"
    except Exception as error:
        text = f"{type(error).__name__}: {error}"
        good = "UNSUPPORTED" in text
    report(name, good, text, time.monotonic() - start, slow)


def report(name, good, text="", seconds=0.0, slow=3.0):
    if seconds > slow:
        good, text = False, f"took {seconds:.1f} s; {text}"
    if not good:
        failures.append(name)
    print(f"{'ok  ' if good else 'FAIL'} {name}{': ' + text if text else ''}", flush=True)
    # A node is killed between the first two steps. A request that reaches a dying node has an unknown outcome, so the
    # remaining steps start after a short delay. These steps must succeed even though a node is down.
    if pid := os.environ.pop("KV_KILL_EARLY", None):
        os.kill(int(pid), signal.SIGKILL)
        time.sleep(0.2)


def finish():
    print(f"{len(failures)} failed" if failures else "all passed")
    sys.stdout.flush()
    os._exit(1 if failures else 0)  # do not wait for threads that a library left running
