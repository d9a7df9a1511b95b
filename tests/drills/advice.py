"""What `torrens status` says to do first, and whether a drill then does it."""

import json
from dataclasses import dataclass

from drills.checks import contains
from drills.host import Host
from drills.manual import entry

_COMMANDS = ("torrens ", "systemctl ", "timedatectl ", "--")


@dataclass(frozen=True)
class Advice:
    """Part of a printed remedy: a command or option, a runbook entry, or words for a repair outside Torrens."""

    remedy: str
    commands_before: int
    steps_before: int

    @classmethod
    def read(cls, status: str, cause: str, remedy: str) -> "Advice":
        """Asserts that the first problem in a JSON status, or else its first task, has this cause and remedy."""
        report = json.loads(status)
        items = report["troubles"] + report["waiting"]
        assert items and cause in items[0]["what"], (
            f"status does not lead with '{cause}': {json.dumps(items, indent=1)}"
        )
        contains(" ".join(map(str, items[0].values())), remedy)
        return cls(remedy, len(Host.history), len(Host.followed))

    def is_followed(self) -> bool:
        if self.remedy.startswith("Torrens"):
            steps = entry(self.remedy.removeprefix("Torrens")).commands()
            return set(steps) <= set(Host.followed[self.steps_before :])
        if self.remedy.startswith(_COMMANDS):
            return any(self.remedy in command for command in Host.history[self.commands_before :])
        return True
