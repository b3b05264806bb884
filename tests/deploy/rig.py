"""The cluster, the client and the Prometheus that the cases in alerts.py share."""
import itertools
import pathlib
import subprocess
import sys
import time

from cluster import PORT, Failed, Node
from prometheus import Prometheus

DISK = pathlib.Path(__file__).resolve().parents[1] / "real/faulty_disk.c"


class Rig:
    def __init__(self, program, folder):
        self.program, self.folder, self.prometheus = program, folder, Prometheus(folder)
        self.nodes, self.fired, self.is_idle = [], set(), True
        subprocess.run(["cc", "-shared", "-fPIC", "-o", f"{folder}/disk.so", DISK], check=True)

    def add(self):
        number = len(self.nodes)
        self.nodes.append(Node(self.folder, number, http=f"127.0.0.1:{PORT + 40 + number}", secret="5e" * 32,
                               storage_memtable_bytes=4 << 20, timing_scrub_every="1s", limits_hints_max=4096))
        self.restart(self.nodes[-1])
        self.prometheus.scrape(self.nodes)

    def restart(self, node, **variables):
        if node.process:
            node.end()
        # Settings in `variables` last until the next restart.
        switches = {name: f"{node.data}.{name}" for name in ["HANG", "FULL", "STUCK"]}
        node.start(self.program, {"LD_PRELOAD": f"{self.folder}/disk.so", **switches, **variables})

    def write(self):
        for number in itertools.count():
            time.sleep(0.05)
            try:
                if not self.is_idle:
                    self.nodes[number % 5].ask(f"SET key:{number % 999} value", f"GET bench:{number % 999:012}")
            except Failed:
                pass

    def watch(self, seconds):
        """Adds the alerts that fire in the meantime to `fired`."""
        for _ in range(seconds):
            time.sleep(1)
            self.fired |= self.prometheus.firing()

    def expect(self, *alerts, seconds=90):
        for _ in range(seconds):
            self.watch(1)
            if self.fired >= set(alerts):
                return
        sys.exit(f"expected {sorted(alerts)}, but got {sorted(self.fired)}")

    def bench(self, *options):
        command = [self.program, "bench", "--node", f"127.0.0.1:{PORT}", "--connections", "4", *options]
        subprocess.run(command, check=True, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)


def switch(nodes, name, is_on):
    """Starts or ends a disk fault; see faulty_disk.c."""
    for node in nodes:
        path = pathlib.Path(f"{node.data}.{name}")
        path.touch() if is_on else path.unlink()
