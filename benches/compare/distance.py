"""The subjects on an emulated wide-area network. The package `wan` has their scenarios."""

import json
import os
import shutil
import subprocess
import sys
from argparse import Namespace
from pathlib import Path
from typing import Any

from processes import CURVES_ONLY, Failure, binaries, fresh_directory, progress
from usage import REPLICAS

HERE = Path(__file__).resolve().parent
NETWORK_TOOLS = {"ip": "iproute2", "sysctl": "procps", "unshare": "util-linux", "dig": "bind9-dnsutils"}
FOR_EACH_SIZE = ("wan", "minimum")
BIND_TOOLS = {"named": "bind9", "dnssec-signzone": "bind9-utils", "nsupdate": "bind9-dnsutils"}


class Subject:
    def __init__(self, name: str, tools: dict[str, str]) -> None:
        self.name, self.TOOLS = name, NETWORK_TOOLS | tools

    def measure(self, options: Namespace, directory: Path) -> list[dict[str, Any]]:
        """A scenario that does not complete gives a row with an `error`, and the figures up to that point."""
        rows = []
        for members in options.members if self.name in FOR_EACH_SIZE else [REPLICAS]:
            for binary, settings in binaries(options).items():
                progress(f"{self.name}: {binary}, n = {members}")
                with fresh_directory(directory) as work:
                    row = self.run(settings, work, members)
                    if options.logs:
                        copy = options.logs / f"{self.name}-{members}-{binary}"
                        shutil.copytree(work / "logs", copy, dirs_exist_ok=True)
                progress(f"  the router was {row['router_lateness_ms']:.1f} ms late on average")
                if "error" in row:
                    progress(f"  unfinished: {row['error']}")
                rows.append({"binary": binary, "members": members} | row)
        return rows

    def run(self, options: Namespace, work: Path, members: int) -> dict[str, Any]:
        arguments = [self.name, options.torrens, work, members, options.congestion_control, options.wan_timeout]
        arguments += [options.minimum_percent, *{CURVES_ONLY}.intersection(options.testbed_arg)]
        environment = os.environ | {"PYTHONPATH": f"{HERE}:{HERE.parents[1] / 'tests'}"}
        command = [sys.executable, "-B", "-m", "wan", *map(str, arguments)]
        done = subprocess.run(command, cwd=work, env=environment, stdout=subprocess.PIPE, check=False)
        if done.returncode != 0:
            raise Failure("the scenario could not run. It needs /dev/net/tun, and root or user namespaces")
        return dict(json.loads(done.stdout))


SUBJECTS = {
    subject.name: subject
    for subject in [
        Subject("wan", BIND_TOOLS),
        Subject("round-trips", BIND_TOOLS | {"ssh-keygen": "openssh-client"}),
        Subject("slow-link", {}),
        Subject("minimum", {}),
        Subject("state-sync", {}),
        Subject("idle", {}),
    ]
}
