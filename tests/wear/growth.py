"""Stores the samples of a soak test, and decides whether each resource has levelled off."""

import json
from dataclasses import asdict, dataclass, field
from pathlib import Path
from statistics import median
from typing import Self

# The steps that pass the longest limits once: 40,000 rounds, and eight days.
PASS_STEPS = 4


@dataclass(frozen=True)
class Resource:
    name: str
    # The growth from the second pass to the last that counts as noise.
    tolerance: float
    # A further allowance, in the resource's unit.
    slack: float = 0


MEMORY = Resource("memory, MiB", 0.1)
PEAK = Resource("peak, MiB", 0.1)
ALLOCATED = Resource("allocated, MiB", 0.1)
# Write-ahead logs and uncompacted files come and go over several steps.
DISK = Resource("disk, MiB", 0.15, slack=32)
FILES = Resource("open files", 0.15)
# CPU time, unlike elapsed time, hardly depends on the machine's load.
RESTART = Resource("restart, CPU s", 0.3)
CERTIFICATES = Resource("certificates", 0.25)
# Blocks are deleted in files of up to 8 MiB.
LOG = Resource("log, MiB", 0.1, slack=8)
RESOURCES = (MEMORY, PEAK, ALLOCATED, DISK, LOG, FILES, RESTART, CERTIFICATES)
COLUMNS = ("day", "round", *(resource.name for resource in RESOURCES))
HEADING = " ".join(f"{name:>15}" for name in COLUMNS)

# The columns, and further figures that help to explain them.
Sample = dict[str, float]


def format_row(sample: Sample) -> str:
    return " ".join(f"{round(sample[name], 2):15g}" for name in COLUMNS)


@dataclass
class Record:
    steps: int
    samples: list[Sample] = field(default_factory=list)
    failures: list[str] = field(default_factory=list)

    @classmethod
    def load(cls, file: Path) -> Self:
        return cls(**json.loads(file.read_text()))

    def save(self, file: Path) -> None:
        draft = file.with_suffix(".new")
        draft.write_text(json.dumps(asdict(self), indent=1))
        draft.replace(file)

    def check(self) -> None:
        """Compares the last pass with the second, in which all limits have been reached."""
        assert len(self.samples) == self.steps, f"the run ended after {len(self.samples)} of {self.steps} steps"
        failures = list(self.failures)
        for resource in RESOURCES:
            values = [sample[resource.name] for sample in self.samples]
            early, late = median(values[PASS_STEPS : 2 * PASS_STEPS]), median(values[-PASS_STEPS:])
            print(f"{resource.name}: {early:.2f} in the second pass, {late:.2f} in the last")
            if late > early * (1 + resource.tolerance) + resource.slack:
                failures.append(f"{resource.name} grew from {early:.2f} to {late:.2f}")
        assert not failures, "; ".join(failures)
        print(f"All resources have levelled off after {self.samples[-1]['operations_executed']:.0f} operations.")
