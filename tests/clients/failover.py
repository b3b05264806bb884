"""The steps that the Python cluster checks share."""
import asyncio
import os
import signal
import time
from common import RUN, finish, report


async def survives(write_and_read):
    """Kills the node KV_KILL_PID, if set. Errors must stop within five seconds."""
    if not os.environ.get("KV_KILL_PID"):
        return
    os.kill(int(os.environ["KV_KILL_PID"]), signal.SIGKILL)
    start, count, errors, last, text = time.monotonic(), 0, 0, 0, ""
    while time.monotonic() - start < 7:
        count += 1
        key = f"failover:{RUN}:{count}"
        try:
            assert await asyncio.wait_for(write_and_read(key), 4) == key.encode(), "wrong value"
        except Exception as error:
            errors, last, text = errors + 1, time.monotonic() - start, repr(error)
        await asyncio.sleep(0.02)
    print(f"     {count} pairs, {errors} errors, the last after {last:.1f} s {text}")
    report("recovers after a node is killed", last < 5)


def in_both_modes(use):
    """Runs a check with a standalone client and with a cluster client, and then exits."""
    for mode in ["standalone", "cluster"]:
        try:
            asyncio.run(use(mode))
        except Exception as error:
            report(mode, False, repr(error))
    finish()
