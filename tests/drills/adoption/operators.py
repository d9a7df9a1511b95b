"""Operators who know no procedure. They pass each printed step, with its records, to whoever it names."""

import calendar
import json
import re
import time
from collections import Counter
from dataclasses import dataclass, field

from drills.adoption.servers import Provider, Registry
from drills.adoption.traffic import Loop
from drills.checks import contains, equal, eventually
from drills.decade.world import World
from drills.host import REPLICA, ZONE, Host

# Seconds for one move. The clocks skip a wait that is longer.
_PATIENCE = 600


def await_ready(host: Host) -> None:
    eventually(lambda: equal(host.get("/readyz")[0], 200, f"the readiness of {host.name}"))


def approve(world: World) -> None:
    for member in world.members[1:3]:
        contains(member.host.run("torrens proposal review").text, "Approved.")


@dataclass
class Operators:
    world: World
    registry: Registry
    lookups: Loop
    edits: Loop
    _work: Counter[str] = field(default_factory=Counter)

    def follow_status(self, provider: Provider) -> dict[str, int]:
        """Ends when no step remains, or the replicas have stopped. Returns how much there was to do."""
        self._work.clear()
        deadline, previous = time.monotonic() + _PATIENCE, None
        while True:
            self.lookups.check()
            self.edits.check()
            self.registry.poll_cds()
            status = self.world.members[0].status()
            equal([it for it in status["troubles"] if re.search("validation|DS|delegat", str(it))], [], "problems")
            tasks = [it for it in status["waiting"] + status["waiting_for_others"] if "backup" not in it["what"]]
            if not tasks and status["delegations"][0]["settled"]:
                return dict(self._work)
            assert len(tasks) == 1 and time.monotonic() < deadline, f"the status leads nowhere: {tasks}"
            if tasks[0] != previous:
                previous = tasks[0]
                print(f"{time.strftime('%T')} {previous['what']}: {previous['action']}", flush=True)
                self._ask_second_operator(previous["action"])
                self._obey(previous["action"], previous.get("records", []), provider)
                if "systemctl" in previous["action"]:
                    return dict(self._work)
            time.sleep(1)

    def _ask_second_operator(self, action: str) -> None:
        """She has seen nothing of the move, so she may only wait longer than the first."""
        command = "torrens status --json --state $(mktemp -d)"
        status = json.loads(self.world.members[1].host.run(command, check=False).stdout)
        for task in status["waiting"]:
            if action.startswith("wait until") and ZONE in task["what"]:
                assert not task["action"].startswith("the parent's"), f"{action}, but she is told: {task}"

    def _obey(self, action: str, records: list[str], provider: Provider) -> None:
        first, commands = self.world.members[0], re.findall(r"`([^`]+)`", action)
        # A wait can end before the second status.
        if records and not action.startswith("wait"):
            contains(first.run("torrens status"), "\n".join(["", *records, ""]))
        if action.startswith("wait"):
            self._skip_long_wait(action)
        elif action.startswith("any operator runs"):
            first.host.write("FILE", "\n".join([*records, ""]))
            first.run(commands[0])
            approve(self.world)
            self._work["proposals"] += 1
        elif action.startswith("the parent's operator"):
            (self.registry.set_ds if "DS records" in action else self.registry.set_referral)(records)
            self._work["parent edits"] += 1
        elif action.startswith(f"the operator of {provider.host}"):
            self._instruct(provider, action, records)
        else:
            contains(action, "each operator runs")
            for member in self.world.members:
                member.run(commands[0])

    def _instruct(self, provider: Provider, action: str, records: list[str]) -> None:
        if "copies the zone" in action:
            provider.follow(self.world.members[0].host.address)
        elif "adds these records" in action:
            provider.add_key(*records)
        elif "CDS" in action:
            provider.withdraw_cds()
        else:
            contains(action, "stops copying")
            self.edits.stop()
            provider.detach()

    def _skip_long_wait(self, action: str) -> None:
        """The cluster assumes two days for the TTL of DS records that it has never seen."""
        until = re.search(r"(\d{4}-\d\d-\d\d).(\d\d:\d\d:\d\d)", action)
        end = calendar.timegm(time.strptime(" ".join(until.groups()), "%Y-%m-%d %H:%M:%S")) if until else 0
        offset = end - int(time.time())
        if offset - self.world.owner.clock_offset > _PATIENCE:
            with self.edits.pause:
                for host in self.world.hosts:
                    host.set_clock(offset)
                # A running replica ignores such a step of its clock.
                for member in self.world.members:
                    member.run(f"systemctl restart {REPLICA}")
                for member in self.world.members:
                    await_ready(member.host)
                    member.run("systemctl start torrens-backup")
