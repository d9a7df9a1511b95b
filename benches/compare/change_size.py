"""The time to add hosts to a new title with `title set --file`, with a delay on the links between replicas."""

import statistics
import time
import tomllib
from argparse import Namespace
from pathlib import Path
from typing import Any

from latency import WORKLOADS, Cluster, bench, delayed_cluster
from nameservers import address, dig, is_signed
from processes import ALGORITHMS, consensus_round, progress, run
from usage import REPLICAS

TOOLS = {"dig": "bind9-dnsutils"}
PAUSE_SECONDS = 2
# Larger changes run once: they take long, and vary little.
REPEATED_UP_TO = 100


def measure(options: Namespace, directory: Path) -> list[dict[str, Any]]:
    rows = []
    for algorithm in ALGORITHMS:
        with delayed_cluster(options, directory, REPLICAS, WORKLOADS[algorithm]) as cluster:
            run(options.torrens, "key", "generate", "--out", cluster.file.with_name("owner.key"))
            bench(options, cluster, WORKLOADS[algorithm], clients=1, seconds=1)
            for hosts in sorted(set(options.change_sizes)):
                progress(f"change-size: {algorithm}, {hosts:,} hosts")
                calls = options.change_calls if hosts <= REPEATED_UP_TO else 1
                runs = [add_hosts(options, cluster, f"size{hosts}-{call}", hosts) for call in range(calls)]
                medians = {key: statistics.median(one[key] for one in runs) for key in runs[0]}
                rows.append({"algorithm": algorithm, "hosts": hosts, "calls": calls} | medians)
    return rows


def add_hosts(options: Namespace, cluster: Cluster, label: str, hosts: int) -> dict[str, float]:
    home = cluster.file.parent
    title = f"{label}.{tomllib.loads(cluster.file.read_text())['zone'][0]['name']}"
    owner = ["--key", home / "owner.key", "--cluster", cluster.file, "--state", home / "state"]
    (home / "hosts").write_text("".join(f"host{index:07} 300 A {address(index)}\n" for index in range(hosts)))
    run(options.torrens, "title", "register", title, *owner)
    time.sleep(PAUSE_SECONDS)

    first_round, cpu, started = consensus_round(options), cluster.server.cpu_seconds(), time.monotonic()
    run(options.torrens, "title", "set", title, "--file", home / "hosts", *owner)
    ended = started

    def is_served() -> bool:
        # The query that succeeds does not count as waiting.
        nonlocal ended
        ended = time.monotonic()
        return is_signed(dig(options.port_base, f"host{hosts - 1:07}.{title}"), "A")

    cluster.server.wait_until(is_served, interval=0.02)
    return {
        "seconds": ended - started,
        "rounds": consensus_round(options) - first_round,
        "cpu_seconds": cluster.server.cpu_seconds() - cpu,
    }
