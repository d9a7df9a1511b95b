"""Runs one scenario with one binary in a sandbox, and prints its figures as JSON."""

import argparse
import json
import subprocess
import sys
from pathlib import Path
from typing import Any

from lab import sandbox
from lab.lab import CommandError, Lab

from processes import CURVES_ONLY, Failure
from tables import number
from wan import commands, minimum, profile, traffic
from wan.deployment import Deployment

SCENARIOS = {
    "wan": profile.measure,
    "round-trips": commands.round_trips,
    "slow-link": traffic.slow_link,
    "minimum": minimum.measure,
    "state-sync": traffic.state_sync,
    "idle": traffic.idle,
}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("scenario", choices=SCENARIOS)
    parser.add_argument("torrens", type=Path)
    parser.add_argument("directory", type=Path)
    parser.add_argument("members", type=int)
    parser.add_argument("congestion_control")
    parser.add_argument("timeout", type=int)
    parser.add_argument("minimum_percent", type=int)
    parser.add_argument(CURVES_ONLY, dest="founding", action="append_const", const=CURVES_ONLY, default=[])
    options = parser.parse_args()
    sandbox.enter()
    result: dict[str, Any] = {"figures": {}}
    with Lab(options.directory, options.torrens) as lab:
        site = Deployment(lab, options)
        try:
            for label, value in SCENARIOS[options.scenario](site):
                print(f"           {label}: {number(value)}", file=sys.stderr)
                result["figures"][label] = value
        except (Failure, CommandError, RuntimeError, TimeoutError, subprocess.TimeoutExpired) as error:
            result["error"] = str(error)
        for member in site.members:
            (lab.logs / f"{member.name}.metrics").write_text(member.get("/metrics")[1])
    print(json.dumps(result | {"router_lateness_ms": site.router.mean_lateness_ms()}))


if __name__ == "__main__":
    main()
