"""Finds the parts of the recovery pages that no drill covers. Needs no cluster."""

from drills import alerts
from drills.drill import DRILLS, UNRAISED
from drills.manual import RUNBOOK, ManualError, sections

PAGES = (
    "operators/backup.md",
    "on-call/recovery.md",
    "on-call/forced-recovery.md",
    "on-call/successor.md",
    "reference/recovery-rules.md",
    RUNBOOK,
)


def gaps() -> list[str]:
    found = []
    covered = set()
    for name, drill in DRILLS.items():
        try:
            covered |= drill.commands()
        except ManualError as error:
            found.append(f"{name}: {error}")
    commands = (command for page in PAGES for section in sections(page).values() for command in section)
    found += [f"no drill runs {command}" for command in commands if command not in covered]
    raised = {alert for drill in DRILLS.values() for alert in drill.alerts()}
    return found + [
        f"no drill raises Torrens{alert}" for alert in alerts.rules() if alert not in raised | set(UNRAISED)
    ]
