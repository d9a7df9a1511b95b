"""The results of a run, optionally in a JSON file that later runs on the same machine and binaries extend."""

import datetime
import hashlib
import json
import os
from argparse import Namespace
from pathlib import Path
from typing import Any

from processes import Failure

# These do not affect a measurement, or contain local paths.
UNRECORDED_OPTIONS = {"torrens", "baseline", "results", "dir", "json", "logs", "only", "port_base"}


def digest(path: Path) -> str:
    with path.open("rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest()


def read(path: Path) -> dict[str, Any]:
    try:
        data = json.loads(path.read_bytes())
    except ValueError as error:
        raise Failure(f"{path} is not a result file: {error}") from None
    if not isinstance(data, dict) or not all(isinstance(data.get(key), dict) for key in ("identity", "runs")):
        raise Failure(f"{path} is not a result file")
    return data


class Results:
    def __init__(self, options: Namespace, environment: dict[str, Any]) -> None:
        self.path: Path | None = options.results
        self.options = {name: value for name, value in vars(options).items() if name not in UNRECORDED_OPTIONS}
        self.load_average = environment["load_average"]
        self.data: dict[str, Any] = {"environment": environment, "identity": {}, "runs": {}}
        if self.path and self.path.exists():
            self.data = read(self.path)
        identity = {key: environment[key] for key in ("cpu", "cores", "memory_gib", "kernel")}
        files = {"machine": Path("/etc/machine-id"), "binary": options.torrens, "baseline": options.baseline}
        identity |= {name: digest(path) for name, path in files.items() if path and path.exists()}
        for key, value in (identity | environment["versions"]).items():
            if (recorded := self.data["identity"].setdefault(key, value)) != value:
                raise Failure(
                    f"{self.path} was measured with {key} {recorded}, not {value}: use another --results file"
                )
        self.data["environment"]["versions"] |= environment["versions"]
        # An unwritable file must fail before the first measurement.
        self.save()

    def record(self, section: str, figures: object) -> None:
        """Replaces a section."""
        today = datetime.datetime.now(datetime.UTC).date().isoformat()
        self.data[section] = figures
        self.data["runs"][section] = {"date": today, "load_average": self.load_average, "options": self.options}
        self.save()

    def save(self) -> None:
        if self.path:
            draft = self.path.with_name(f"{self.path.name}.new")
            with draft.open("w") as file:
                print(json.dumps(self.data, indent=1), file=file, flush=True)
                os.fsync(file.fileno())
            draft.replace(self.path)
