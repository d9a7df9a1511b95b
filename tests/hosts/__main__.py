"""Tests founding and `torrens trust install` in containers. Nothing is installed on this machine."""

import argparse
import contextlib
import os
import re
import shutil
import tempfile
import time
from pathlib import Path

from hosts import founding, image, interruptions, takeover, trust, vpns
from hosts.upgrade import RELEASES
from lab import sandbox
from lab.cluster import ALGORITHMS
from lab.lab import Lab

SCENARIOS = {
    "trust": trust.Scenario,
    "takeover": takeover.Scenario,
    "interruptions": interruptions.Scenario,
    "vpns": vpns.Scenario,
}


def main() -> None:
    parser = argparse.ArgumentParser(prog="hosts", description=__doc__)
    parser.add_argument("--binary", type=Path, required=True, help="a build of torrens that runs on Debian 12")
    parser.add_argument("--cache", type=Path, required=True, help="where to keep the containers' image")
    parser.add_argument("--algorithm", choices=ALGORITHMS, default=ALGORITHMS[0], help="the zone's DNSSEC algorithm")
    parser.add_argument("--scenario", choices=(*SCENARIOS, "founding"), default="trust", help="what to test")
    parser.add_argument("--debian", type=int, choices=image.SUITES, default=12, help="the containers' release")
    parser.add_argument("--release", action="append", default=[], metavar="COMMIT=FILE", help="an earlier release")
    parser.add_argument("filter", nargs="?", default="", help="a regular expression for the steps after the set-up")
    options = parser.parse_args()
    releases = {commit: Path(file) for commit, _, file in (it.partition("=") for it in options.release)}
    if options.scenario not in ("founding", "vpns") and not releases.keys() >= set(RELEASES):
        parser.error(f"this scenario needs --release for each of {', '.join(RELEASES)}")
    if os.geteuid() != 0:
        parser.error("containers need root")
    os.umask(0o022)
    root = image.build(options.cache, options.debian)
    sandbox.enter()

    directory = Path(tempfile.mkdtemp(prefix="torrens-hosts-"))
    print(f"{options.algorithm}: a failure leaves its logs in {directory}/logs", flush=True)
    with Lab(directory, Path(shutil.copy(options.binary, directory))) as lab, contextlib.ExitStack() as containers:
        if options.scenario == "founding":
            steps = founding.Scenario(lab, root, options.algorithm, containers).steps()
        else:
            steps = SCENARIOS[options.scenario](lab, root, options.algorithm, containers, releases).steps()
        for step in (it for it in steps if re.search(f"^start_|{options.filter}", it.__name__)):
            started = time.monotonic()
            step()
            print(f"ok {step.__name__} ({time.monotonic() - started:.0f} s)", flush=True)
    shutil.rmtree(directory)


if __name__ == "__main__":
    main()
