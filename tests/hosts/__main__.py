"""Tests founding and `torrens trust install` in containers. Nothing is installed on this machine."""

import argparse
import contextlib
import os
import shutil
import tempfile
import time
from pathlib import Path

from hosts import founding, image, trust
from lab import sandbox
from lab.cluster import ALGORITHMS
from lab.lab import Lab


def main() -> None:
    parser = argparse.ArgumentParser(prog="hosts", description=__doc__)
    parser.add_argument("--binary", type=Path, required=True, help="a build of torrens that runs on Debian 12")
    parser.add_argument("--cache", type=Path, required=True, help="where to keep the containers' image")
    parser.add_argument("--algorithm", choices=ALGORITHMS, default=ALGORITHMS[0], help="the zone's DNSSEC algorithm")
    parser.add_argument("--scenario", choices=("trust", "founding"), default="trust", help="what to test")
    parser.add_argument("--debian", type=int, choices=image.SUITES, default=12, help="the containers' release")
    parser.add_argument("--release", type=Path, required=True, help="release 766affaf, which joins one machine")
    options = parser.parse_args()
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
            steps = trust.Scenario(lab, root, options.algorithm, containers, options.release).steps()
        for step in steps:
            started = time.monotonic()
            step()
            print(f"ok {step.__name__} ({time.monotonic() - started:.0f} s)", flush=True)
    shutil.rmtree(directory)


if __name__ == "__main__":
    main()
