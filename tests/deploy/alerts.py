#!/usr/bin/env python3
"""Checks the alerts and the dashboard's queries with a real Prometheus and a real cluster.

    tests/deploy/alerts.py KVNODE [CASE]...

Routine operations must raise no alert. Each fault must raise its alerts, which must clear once the fault has ended.
Four alerts are left out: DiskFilling needs a file system of its own, HotSlot a spare core, SweepOverdue a day, and
CertificateExpiring a cluster with TLS.
"""
import json
import math
import os
import pathlib
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import threading
import time

sys.path.append(str(pathlib.Path(__file__).resolve().parents[1] / "upgrade"))

from cluster import PORT, Node, kill_all, settle, until
from prometheus import DEPLOY, hasten
from rig import Rig, switch


def routine(rig):
    rig.watch(20)
    rig.is_idle = False
    # Enough data to fill some tables, so that the cache has lookups.
    rig.bench("--keys", "3000", "--value-bytes", "4000", "--rate", "100", "--duration", "3s")
    rig.add()
    settle(rig.nodes)
    for node in rig.nodes:
        rig.restart(node)
        rig.watch(4)
    rig.watch(15)
    assert not rig.fired, f"false alarms: {rig.fired}"


def dashboard(rig):
    for panel in json.loads((DEPLOY / "grafana.json").read_text())["panels"]:
        for target in panel["targets"]:
            query = hasten(target["expr"].replace("$__rate_interval", "1m"))
            until(f"data for {query}", lambda: any(map(math.isfinite, rig.prometheus.query(query))))


def one_node_dead(rig):
    rig.nodes[4].end("kill")
    rig.expect("Absent", "MemberDown", "ReplicasMissing")
    rig.restart(rig.nodes[4])


def most_nodes_frozen(rig):
    for node in rig.nodes[1:]:
        node.process.send_signal(signal.SIGSTOP)
    rig.expect("ClusterDown", "SlotsUnserved", "SlotsUnreadable", "MajorityLost")
    for node in rig.nodes[1:]:
        node.process.send_signal(signal.SIGCONT)


def wrong_secret(rig):
    rig.restart(rig.nodes[4], KVNODE_SECRET="6f" * 32)
    # The node can still be scraped, and it reports that no member is down.
    rig.expect("SlotsUnserved", "MemberDown")
    rig.restart(rig.nodes[4])


def second_cluster(rig):
    stranger = Node(rig.folder, 9, http=f"127.0.0.1:{PORT + 49}", seeds=f"127.0.0.1:{PORT + 29}")
    try:
        stranger.start(rig.program)
        rig.prometheus.scrape([*rig.nodes, stranger])
        rig.expect("ClusterSplit", "ReplicasLacking")
    finally:
        rig.prometheus.scrape(rig.nodes)
        kill_all([stranger])


def full_disks(rig):
    switch(rig.nodes[3:], "FULL", True)
    rig.bench("--mix", "set", "--value-bytes", "20000", "--rate", "100", "--duration", "5s")
    rig.expect("DiskFull", "MajorityFull")
    switch(rig.nodes[3:], "FULL", False)


def hung_disks(rig):
    switch(rig.nodes[1:], "HANG", True)
    rig.expect("DiskHangs", "OutcomesUnknown")
    switch(rig.nodes[1:], "HANG", False)


def slow_disk(rig):
    for _ in range(25):
        switch(rig.nodes[4:], "HANG", True)
        rig.watch(1)
        switch(rig.nodes[4:], "HANG", False)
        time.sleep(0.05)
    rig.expect("SyncsSlow")


def too_many_clients(rig):
    rig.restart(rig.nodes[4], KVNODE_LIMITS_CLIENTS_MAX="1")
    with socket.create_connection(("127.0.0.1", rig.nodes[4].client)) as occupant:
        # A connection that has never sent a command would be displaced by the next one.
        occupant.sendall(b"PING\r\n")
        rig.expect("ClientsRejected")
    rig.restart(rig.nodes[4])


def too_many_requests(rig):
    rig.restart(rig.nodes[0], KVNODE_LIMITS_OPS_MAX="2")
    rig.bench("--mix", "set", "--pipeline", "16", "--rate", "300", "--duration", "20s")
    rig.expect("Overloaded")
    rig.restart(rig.nodes[0])


def too_many_hints(rig):
    rig.nodes[4].end("kill")
    for node in rig.nodes[:4]:
        rig.restart(node, KVNODE_LIMITS_HINTS_MAX="1")
    rig.expect("HintsFull")
    for node in rig.nodes:
        rig.restart(node)


def wrong_clock(rig):
    # `faketime` would run the node as a child, out of reach of our signals.
    library = subprocess.check_output(["faketime", "-f", "+0", "printenv", "LD_PRELOAD"], text=True).strip()
    rig.restart(rig.nodes[4], LD_PRELOAD=library, FAKETIME="-90", FAKETIME_DONT_FAKE_MONOTONIC="1")
    rig.expect("ClockWrong")
    rig.restart(rig.nodes[4])


def stuck_join(rig):
    rig.nodes[4].end("kill")
    rig.add()
    rig.expect("ChangeSlow")
    rig.restart(rig.nodes[4])


def damaged_tables(rig):
    # A repair waits for all other replicas, so the damage lasts until this node returns.
    rig.nodes[4].end("kill")
    rig.nodes[3].end()
    for table in pathlib.Path(rig.nodes[3].data).glob("table-*"):
        with open(table, "r+b") as file:
            file.write(bytes(table.stat().st_size // 2))
    rig.restart(rig.nodes[3])
    rig.expect("DamageFound", "Damage", "MajorityDamaged")
    rig.restart(rig.nodes[4])


CASES = [
    routine, dashboard, one_node_dead, most_nodes_frozen, wrong_secret, second_cluster, full_disks, hung_disks,
    slow_disk, too_many_clients, too_many_requests, too_many_hints, wrong_clock, stuck_join, damaged_tables,
]


def main(program, *names):
    for tool, package in [("prometheus", "prometheus"), ("faketime", "faketime"), ("cc", "gcc")]:
        if not shutil.which(tool):
            sys.exit(f"{tool} is missing; on Debian or Ubuntu, install the package `{package}`")
    with tempfile.TemporaryDirectory() as folder:
        rig = Rig(os.path.abspath(program), folder)
        try:
            for _ in range(5):
                rig.add()
            settle(rig.nodes)
            rig.prometheus.start()
            threading.Thread(target=rig.write, daemon=True).start()
            # The other cases need the data that the first one writes.
            for case in [case for case in CASES if not names or case is routine or case.__name__ in names]:
                case(rig)
                print(f"{case.__name__}: {', '.join(sorted(rig.fired)) or 'no alerts'}", flush=True)
                until("all alerts to clear", lambda: not rig.prometheus.firing())
                rig.fired.clear()
        finally:
            rig.prometheus.stop()
            kill_all(rig.nodes)


if __name__ == "__main__":
    main(*sys.argv[1:]) if sys.argv[1:] else sys.exit(__doc__)
