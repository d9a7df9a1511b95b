"""Runs one seed of the ten-year drill. It needs root."""

import argparse
import os
import random
import shutil
import tempfile
import time
from pathlib import Path

from drills.decade import audit, events
from drills.decade.routine import Routine
from drills.decade.world import World
from lab import sandbox
from lab.clock import DAY
from lab.lab import Lab

DAYS = 3653
# Each event occurs at the first visit after a random day below this one.
LAST_EVENT = 3300
# The operators look at the status this many days before a root's CRL expires, which is within its warning period.
NOTICE = (10, 50)


def run(world: World, chance: random.Random) -> Routine:
    routine = Routine(world, chance)
    days = sorted(chance.sample(range(LAST_EVENT), len(events.ALL)))
    schedule = list(zip(days, chance.sample(events.ALL, len(events.ALL)), strict=True))
    events.found(world)
    routine.settle()
    audit.lost_storage(world)
    while world.day() < DAYS:
        visit = routine.crl_expiry - chance.randint(*NOTICE) * DAY
        world.pass_time(min(max(int(visit - world.now()), DAY), (DAYS - world.day()) * DAY))
        while schedule and schedule[0][0] <= world.day():
            # Half of the events strike while the year's work is still due.
            if chance.random() < 0.5:
                routine.settle()
            schedule.pop(0)[1](routine)
        routine.settle()
    assert not schedule, f"these events did not occur: {schedule}"
    for host in world.hosts:
        assert "panicked at" not in host.journal(), f"{host.name} has panicked"
    return routine


def main() -> None:
    parser = argparse.ArgumentParser(prog="drills.decade", description=__doc__)
    parser.add_argument("--seed", type=int, default=1, help="chooses the events, their members and their dates")
    parser.add_argument("--binary", type=Path, default=Path("target/debug/torrens"), help="a build of torrens")
    parser.add_argument("--keep", action="store_true", help="keep the logs and disks even if the drill passes")
    options = parser.parse_args()
    if os.geteuid() != 0:
        parser.error("the drill runs commands as several users, so it needs root")
    sandbox.enter()
    os.umask(0o022)
    started, directory = time.monotonic(), Path(tempfile.mkdtemp(prefix="torrens-decade-"))
    print(f"seed {options.seed}, logs: {directory}/logs", flush=True)
    world = World(Lab(directory, Path(shutil.copy(options.binary, directory / "torrens"))))
    routine = run(world, random.Random(options.seed))
    world.stop()
    seconds = time.monotonic() - started
    print(f"ok seed {options.seed}: {routine.steps} steps and {routine.audits} audits in {seconds:.0f} s")
    if not options.keep:
        shutil.rmtree(directory, ignore_errors=True)


if __name__ == "__main__":
    main()
