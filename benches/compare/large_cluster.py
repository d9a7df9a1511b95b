"""A testbed with one large zone, whose last replica can be stopped and started."""

import contextlib
import json
import os
import re
import shutil
import signal
import time
from argparse import Namespace
from collections.abc import Callable
from pathlib import Path
from typing import Any

from nameservers import ZONE, address, dig, host, is_signed
from processes import ALGORITHMS, API_OFFSET, HOST, PORTS_PER_REPLICA, Failure, Server, http_get, progress, run
from usage import REPLICAS, replica_processes

MIN_FREE_BYTES = 2 << 30
PROGRESS_SECONDS = 30


class LargeCluster:
    def __init__(self, options: Namespace, work: Path, algorithm: str, names: int, stack: contextlib.ExitStack) -> None:
        """Starts to found the cluster. `stack` stops it."""
        self.options, self.work, self.names = options, work, names
        self.file = work / "testbed/cluster.toml"
        self.last_home = self.home(REPLICAS - 1)
        self.last_port = options.port_base + PORTS_PER_REPLICA * (REPLICAS - 1)
        self.restarted: Server | None = None
        self.running_last = stack.enter_context(contextlib.ExitStack())
        # A short TTL lets re-signing start soon after a new key is published.
        (work / "policy.toml").write_text(f'[default]\nalgorithm = "{ALGORITHMS[algorithm]}"\nmax-ttl = 5\n')
        with (work / "zone").open("w") as zone:
            zone.write(f"$ORIGIN {ZONE}\n$TTL 5\n@ SOA ns hostmaster 1 1h 10m 1d 5\n@ NS ns\nns A {HOST}\n")
            zone.writelines(f"{host(index)} A {address(index)}\n" for index in range(names))
        command = [options.torrens, "testbed", "--dir", self.file.parent, "--port-base", options.port_base]
        command += ["--no-https", "--zone", "zone", "--policy", "policy.toml", *options.testbed_arg]
        self.testbed = stack.enter_context(Server("Torrens", command, work))

    def home(self, index: int) -> Path:
        return self.file.with_name(f"replica-{index}")

    def wait(self, server: Server, is_done: Callable[[], bool], interval: float = 0.05) -> None:
        """Repeats the server's progress, and gives up before the disk is full."""
        reported = time.monotonic()

        def check() -> bool:
            nonlocal reported
            if shutil.disk_usage(self.work).free < MIN_FREE_BYTES:
                raise Failure("the disk is nearly full: use fewer names, or another --dir")
            if time.monotonic() > reported + PROGRESS_SECONDS:
                reported = time.monotonic()
                progress(f"  {server.name}: {''.join(server.log.read_text().splitlines()[-1:])}")
            return is_done()

        server.wait_until(check, self.options.step_timeout, interval)

    def serves(self, port: int) -> bool:
        return is_signed(dig(port, host(self.names - 1)), "A")

    def is_last_ready(self) -> bool:
        return http_get(self.last_port + API_OFFSET, "/readyz") is not None

    def stop_last(self) -> None:
        if self.restarted:
            self.running_last.close()
            return
        process = replica_processes(self.file)[-1]
        if os.getsid(int(process.name)) != self.testbed.process.pid:
            raise Failure("the last replica has already exited")
        os.kill(int(process.name), signal.SIGTERM)
        self.wait(self.testbed, lambda: not process.exists())
        config = self.last_home / "replica.toml"
        before, _, after = re.sub(r"(?m)^transfers = .*\n", "", config.read_text()).partition("\n[dns]\n")
        config.write_text(f'{before}\n[dns]\ntransfers = ["{HOST}"]\n{after}')

    def start_last(self, *arguments: str) -> Server:
        """Starts it with the allocator settings of the packaged service. It then allows zone transfers."""
        command = [self.options.torrens, "replica", "--dir", self.last_home, *arguments]
        unit = (Path(__file__).resolve().parents[2] / "deploy/torrens-replica.service").read_text()
        allocator = dict(re.findall(r"^Environment=(GLIBC_TUNABLES)=(.*)", unit, re.MULTILINE))
        self.restarted = self.running_last.enter_context(Server("replica", command, self.work, env=allocator))
        return self.restarted

    def torrens(self, *arguments: object) -> dict[str, Any]:
        return dict(json.loads(run(self.options.torrens, *arguments, "--cluster", self.file, "--json")))

    def pass_proposal(self, *change: str) -> None:
        proposal = self.torrens("proposal", "new", *change, "--dir", self.home(0))["id"]
        for index in (1, 2):
            self.torrens("proposal", "approve", proposal, "--yes", "--dir", self.home(index))

    def resigned_percent(self) -> int | None:
        percent: int | None = self.torrens("zone", "keys", ZONE).get("resigned_percent")
        return percent

    def update(self, seconds: int) -> dict[str, float]:
        """One client updates a new title. Returns the median latency, and the CPU time of all replicas per update."""
        [result] = self.torrens("bench", "update", "--concurrency", 1, "--names", 1, "--seconds", seconds)["runs"]
        if result["failures"] or not result["updates"]:
            raise Failure(f"{result['updates']} updates completed, and these failed: {result['failures']}")
        return {
            "seconds": result["answer_ms"]["p50"] / 1e3,
            "p99_seconds": result["answer_ms"]["p99"] / 1e3,
            "cpu_seconds": result["cpu_us_per_update"]["replicas"] / 1e6,
            "per_second": result["updates_per_second"],
        }
