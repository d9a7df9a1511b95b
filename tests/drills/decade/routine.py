"""Operators who know no procedure. They take turns to read their status, and obey it."""

import json
import random
import re
import time
from collections import Counter
from collections.abc import Callable
from typing import Any

from drills.checks import equal
from drills.decade import audit
from drills.decade.ceremonies import Ceremony
from drills.decade.world import BACKUPS, KEY_COPY, OFFSITE, UNLOCK, Operator, World
from drills.host import ZONE
from lab.clock import DAY

# Seconds for which a status may neither be well nor print a step.
_PATIENCE = 180
# One operator repeating one command more often than this on one day is a loop.
_MAX_REPEATS = 5
_ADDRESSED = re.compile(r"run `|any operator runs `|the registry key's holder runs `|the parent's operator publishes")
# Waits for a date, and the days that then pass.
_LONG_WAITS = {r"wait.*(takes over|applies at|, until \d)": 9, r"wait.*have expired": 48}
# The operator's own knowledge, for the placeholders of a command.
_PLACES = {
    "--key-copy DIR": KEY_COPY,
    "--backup DIR": BACKUPS,
    "--backups DIR": BACKUPS,
    "--registry-key FILE": f"{OFFSITE}/plan.registry.key",
}


def _instructions(status: Any) -> list[tuple[int | None, str, str]]:
    """The seat, the cause and the step of each item."""
    problems = [(it["replica"], it["what"], it["remedy"]) for it in status["troubles"] if not it["consequence"]]
    return problems + [(None, it["what"], it["action"]) for it in status["waiting"] + status["waiting_for_others"]]


def _wait_in_days(step: str) -> int:
    return next((days for pattern, days in _LONG_WAITS.items() if re.match(pattern, step)), 0)


class Routine:
    def __init__(self, world: World, chance: random.Random) -> None:
        self.world = world
        # The number of turns depends on timing, so they must not draw from the events' generator.
        self.chance, self._turns = chance, random.Random(chance.random())
        self.steps = 0
        self.audits = 0
        self.crl_expiry = 0.0
        self._taken: Counter[tuple[int, str, str]] = Counter()
        # Since the latest change: the days for which each operator has nothing to do, or 0 if all is well.
        self._idle: dict[Operator, int] = {}
        self._day = 0
        self._deadline = 0.0

    def changed(self) -> None:
        """Makes every operator look again."""
        self._idle.clear()
        self._day, self._deadline = self.world.day(), time.monotonic() + _PATIENCE

    def settle(self) -> None:
        """Returns when every operator's status says that all is well."""
        started = self.world.day()
        audit.remote_backups(self.world)
        self._deadline = time.monotonic() + _PATIENCE
        while True:
            if self._day != self.world.day():
                self.changed()
            busy = [member for member in self.world.members if member not in self._idle]
            for member in self._turns.sample(busy, len(busy)):
                self._take_turn(member)
            if not busy:
                if not any(self._idle.values()):
                    audit.remote_backups(self.world)
                    return
                assert self.world.day() - started < 300, "the waiting does not end"
                self.world.pass_time(max(self._idle.values()) * DAY)

    def approve_until(self, is_done: Callable[[Any], bool]) -> None:
        """The operators only review proposals, which leaves their other work for after the change."""
        self.changed()
        while True:
            for member in self.world.members:
                status = member.status()
                if "epoch" in status and is_done(status):
                    return
                assert _instructions(status), "all is well, although the members are changing"
                if any(step == "run `torrens proposal review`" for _, _, step in _instructions(status)):
                    self._review(member)
                else:
                    self._pause(member, status)

    def update_delegation(self, member: Operator) -> None:
        """Takes only the step without which a former member cannot stop."""
        status = member.status()
        [(_, what, step)] = [it for it in _instructions(status) if "confirm-delegation" in it[2]]
        self._obey(member, status, what, step)

    def _take_turn(self, member: Operator) -> None:
        status = member.status()
        items = _instructions(status)
        if not items and not status["troubles"]:
            self._audit(member, status)
            return
        own = {
            step: what for seat, what, step in items if _ADDRESSED.match(step) and _is_for(member, status, seat, what)
        }
        for step, what in self._turns.sample(list(own.items()), len(own)):
            # A step that changes the cluster outdates the rest of this status.
            if self._obey(member, status, what, step):
                self.changed()
                return
        waits = [_wait_in_days(step) for _, _, step in items]
        if waits and all(waits):
            self._idle[member] = min(waits)
        elif not own:
            self._pause(member, status)

    def _pause(self, member: Operator, status: Any) -> None:
        items = json.dumps(_instructions(status), indent=1)
        assert time.monotonic() < self._deadline, f"the status of {member.name} leads nowhere: {items}"
        time.sleep(1)

    def _audit(self, member: Operator, status: Any) -> None:
        if 0 not in self._idle.values():
            audit.services(self.world)
            self.world.note("all is well")
        audit.backup(member)
        self.audits += 1
        self._idle[member] = 0
        self.crl_expiry = min(it["crl_expires"] for it in status["authorities"]["roots"] if not it["retired"]) / 1000

    def _obey(self, member: Operator, status: Any, what: str, step: str) -> bool:
        """Takes one step, and returns whether it concerns the other operators."""
        command, *others = re.findall(r"`([^`]+)`", step)
        key = (self.world.day(), member.name, what + command)
        self._taken[key] += 1
        assert self._taken[key] <= _MAX_REPEATS, f"this step does not help {member.name}: {what}: {step}"
        self._deadline = time.monotonic() + _PATIENCE
        self.steps += 1
        if command.startswith(("torrens operator", "systemctl")):
            _maintain(member, what, command)
            return "erase-shares" in command
        if command.startswith("torrens trust add"):
            address = f"{member.host.address}:{member.host.http_port}"
            member.run(f"{command.replace('HOST:PORT', address)} {others[0]}")
            return False
        if command == "torrens proposal review":
            self._review(member)
            return True
        self.world.note(f"{member.name}: {command}")
        if step.startswith("the parent's operator"):
            self._update_parent(member, step, [command, *others])
        elif command.startswith("torrens root request"):
            seats = [int(seat) for seat in re.findall(r"replica-(\d+)", step)]
            holders = [it for it in self.world.members if it.seat(status) in seats]
            Ceremony(self.world, member, command, holders).complete(status)
        else:
            _check_that_nothing_is_undone(status, command)
            member.run(command)
        return True

    def _review(self, member: Operator) -> None:
        shown = member.host.run("torrens proposal review").text
        assert "has not taken over" not in shown, f"a proposal discards an issuer:\n{shown}"
        listed = member.json("torrens proposal list --all")["proposals"]
        equal([it for it in listed if it["status"] not in ("open", "waiting", "applied")], [], "wasted proposals")

    def _update_parent(self, member: Operator, step: str, commands: list[str]) -> None:
        world = self.world
        if commands[0].startswith("torrens ds"):
            world.ds = member.run(commands[0])
        else:
            world.delegation = dict(re.findall(r"([\w.]+)\. (?:\d+ )?(?:IN )?A ([\d.]+\d)", step))
        world.publish()
        member.host.write("parent.ds", world.lab.dig(world.parent.address, "+noall", "+answer", ZONE, "DS"))
        member.run(commands[-1].replace("FILE", "parent.ds"))


def _is_for(member: Operator, status: Any, seat: int | None, what: str) -> bool:
    """A problem that several replicas share ends with their names."""
    if seat is not None:
        return seat == member.seat(status)
    return ", on replica-" not in what or f"({member.name})" in what


def _check_that_nothing_is_undone(status: Any, command: str) -> None:
    for proposal in status.get("proposals", []):
        assert f"new {proposal['kind']} " not in f"{command} ", f"`{command}` repeats {proposal}"


def _maintain(member: Operator, what: str, command: str) -> None:
    """Runs a command for the operator's own host or secrets."""
    root = re.search(r"share of root (\d+)", what)
    share = {"--root-share FILE": member.shares[int(root[1])]} if root else {}
    for placeholder, place in (_PLACES | share).items():
        command = command.replace(placeholder, f"{placeholder.split()[0]} {place}")
    if command.startswith("systemctl"):
        member.run(command)
    elif "--offline" in command:
        member.run(f"torrens operator check {member.run(f'{command} {UNLOCK}').strip()}")
    else:
        member.host.run(f"{command} {UNLOCK}")
