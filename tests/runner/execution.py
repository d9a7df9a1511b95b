"""Installs and builds what a row needs, and runs its command."""

import os
import subprocess
import sys
import threading
import time
from contextlib import suppress
from pathlib import Path

from runner.row import FAILED, INTERRUPTED, NOT_RUN, NOT_RUN_STATUS, PASSED, Row

# Enough for the bundled RocksDB on a slow machine.
BUILD_MINUTES = 90


class Executor:
    def __init__(self, target: Path) -> None:
        self.logs = target / "tmp/results"
        self.logs.mkdir(parents=True, exist_ok=True)
        self.stopped = threading.Event()
        self._prepared: dict[str, bool] = {}
        # A normal user's PATH lacks /usr/sbin.
        path = f"{target}/tmp/servers/bin:{os.environ['PATH']}:/usr/sbin:/sbin:{target}/tmp/cargo-deny/bin"
        self._environment = os.environ | {"TARGET": str(target), "PATH": path}
        # mypy would take our packages for installed libraries.
        self._environment.pop("PYTHONPATH", None)

    def log(self, row: Row) -> Path:
        return self.logs / f"{row.name}.log"

    def install(self, row: Row) -> bool:
        """Stays in the terminal's process group, because sudo may ask for a password."""
        if row.root and os.geteuid() != 0:
            self.log(row).write_text("it needs root\n")
            return False
        if row.tools not in self._prepared:
            self._prepared[row.tools] = subprocess.call([".ci/setup", row.tools], env=self._environment) == 0
        self.log(row).write_text("" if self._prepared[row.tools] else f"`.ci/setup {row.tools}` failed\n")
        return self._prepared[row.tools]

    def build(self, row: Row) -> bool:
        for command in row.builds:
            if command not in self._prepared:
                print(f"=== building: {command}", flush=True)
                self._prepared[command] = self._shell(command, self.log(row), BUILD_MINUTES, False) == PASSED
            if not self._prepared[command]:
                with self.log(row).open("a") as log:
                    print(f"`{command}` failed", file=log)
                return False
        return True

    def run(self, row: Row) -> str:
        if not row.background:
            print(f"=== {row.name}", flush=True)
        return self._shell(f"SEED={row.seed}; {row.command}", self.log(row), row.minutes, row.background)

    def _shell(self, command: str, log: Path, minutes: float, background: bool) -> str:
        deadline = time.monotonic() + 60 * minutes
        words = [*(["nice", "-n", "19"] if background else []), "bash", "-euo", "pipefail", "-c", command]
        with log.open("a") as output, log.open(errors="replace") as unread:
            unread.seek(0, os.SEEK_END)
            # The leader kills its group when this pipe closes, which also happens if the runner itself is killed.
            with subprocess.Popen(["sh", "-c", "read _; kill -9 0"], stdin=subprocess.PIPE, process_group=0) as leader:
                process = subprocess.Popen(
                    words,
                    env=self._environment,
                    stdin=subprocess.DEVNULL,
                    stdout=output,
                    stderr=output,
                    process_group=leader.pid,
                )
                while process.returncode is None and time.monotonic() < deadline and not self.stopped.is_set():
                    with suppress(subprocess.TimeoutExpired):
                        process.wait(0.2)
                    if not background:
                        sys.stdout.write(unread.read())
                        sys.stdout.flush()
                status = process.poll()
            process.wait()
            if self.stopped.is_set():
                return INTERRUPTED
            if status is None:
                print(f"killed after {minutes:g} minutes", file=output, flush=True)
            print(unread.read(), end="", flush=True)
        return PASSED if status == 0 else NOT_RUN if status == NOT_RUN_STATUS else FAILED
