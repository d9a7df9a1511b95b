"""A machine on the lab's network that boots systemd from its own copy of the image."""

import contextlib
import os
import shutil
import signal
import subprocess
import tempfile
from pathlib import Path
from typing import Self

from lab import sandbox, wait
from lab.lab import Lab, Process, Result, stop

PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin"
_REAL_CLOCK = {"LD_PRELOAD": ""}

# systemd-nspawn gets its own control group, and sees a unified hierarchy even if the machine has a hybrid one.
_ISOLATE = """
echo 0 >"$0/cgroup.procs"
exec unshare --mount sh -ec '
  mount -t tmpfs tmpfs /sys/fs/cgroup
  mount -t cgroup2 cgroup2 /sys/fs/cgroup
  exec "$@"' sh "$@"
"""


class Container:
    """Use it in a `with` statement, which removes its control group at the end. `root` can be edited before `boot`."""

    def __init__(self, lab: Lab, image: Path, name: str) -> None:
        self.lab, self.name = lab, name
        self.machine = lab.network.add_machine()
        self.address = self.machine.address
        self.root = lab.directory / name / "root"
        self._mount_overlay(image, self.root)
        self.write("/etc/hostname", f"{name}\n")
        self._nspawn: Process | None = None
        self._cgroup: Path | None = None
        self._init: int | None = None

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.shut_down()
        subprocess.run(["umount", "--recursive", self.root], check=True)

    def path(self, name: str) -> Path:
        """A file on the container's disk. Do not follow absolute symbolic links from it."""
        return self.root / name.lstrip("/")

    def write(self, name: str, text: str, mode: int = 0o644) -> None:
        path = self.path(name)
        path.parent.mkdir(parents=True, exist_ok=True)
        path.unlink(missing_ok=True)
        path.write_text(text)
        path.chmod(mode)

    def copy(self, source: Path, name: str) -> None:
        shutil.copy(source, self.path(name))

    def add_disk(self, name: str) -> None:
        """Mounts an empty file system with its own device number. Call it before `boot`."""
        self._mount_overlay(self.path(name), self.path(name))

    def boot(self) -> None:
        self._cgroup = Path(tempfile.mkdtemp(prefix="torrens-hosts-", dir=_own_cgroup()))
        self._cgroup.chmod(0o755)
        options = ["--boot", "--register=no", "--keep-unit", "--resolv-conf=off", "--link-journal=no", "--timezone=off"]
        options += [f"--directory={self.root}", f"--machine={self.name}"]
        options += [f"--network-namespace-path=/run/netns/m{self.machine.number}", "--capability=CAP_NET_ADMIN"]
        self._nspawn = self.lab.spawn(
            self.name, "sh", "-ec", _ISOLATE, self._cgroup, "systemd-nspawn", *options, env=_REAL_CLOCK
        )
        self._init = wait.until(f"systemd to start on {self.name}", self._find_init)
        wait.until(f"{self.name} to boot", self._has_booted, 300)

    def shut_down(self) -> None:
        try:
            if self._init:
                journal = subprocess.run(self.wrap("journalctl --boot"), capture_output=True, check=False).stdout
                with (self.lab.logs / f"{self.name}-journal.log").open("ab") as log:
                    log.write(journal)
            if self._nspawn:
                stop(self._nspawn, signal.SIGTERM, 120)
        finally:
            if self._cgroup:
                _remove_cgroup(self._cgroup)
            self._nspawn = self._cgroup = self._init = None

    def wrap(self, script: str) -> list[str]:
        """The command that runs a shell script in the container, as root."""
        if not self._init:
            raise RuntimeError(f"{self.name} is not running")
        enter = ["nsenter", f"--target={self._init}", "--all", "--root", "--wd"]
        return [*enter, "env", "-i", f"PATH={PATH}", "HOME=/root", "bash", "-eo", "pipefail", "-c", script]

    def run(self, script: str, check: bool = True) -> Result:
        return self.lab.run(*self.wrap(script), env=_REAL_CLOCK, check=check)

    def _mount_overlay(self, lower: Path, target: Path) -> None:
        upper, work = (self.root.with_name(f"{target.name}-{part}") for part in ("upper", "work"))
        for directory in (target, upper, work):
            directory.mkdir(parents=True)
        sandbox.mount("-t", "overlay", "overlay", "-o", f"lowerdir={lower},upperdir={upper},workdir={work}", target)

    def _find_init(self) -> int | None:
        if not self._nspawn or not self._cgroup or self._nspawn.poll() is not None:
            raise RuntimeError(f"{self.name} did not boot:\n{self.lab.log(self.name)}")
        processes = self._cgroup / "payload/init.scope/cgroup.procs"
        return min(map(int, processes.read_text().split()), default=None) if processes.exists() else None

    def _has_booted(self) -> bool:
        return self.run("systemctl is-system-running --wait", check=False).stdout.strip() in ("running", "degraded")


def _own_cgroup() -> Path:
    mounts = (line.split() for line in Path("/proc/mounts").read_text().splitlines())
    hierarchy = next(fields[1] for fields in mounts if fields[2] == "cgroup2")
    return Path(hierarchy + Path("/proc/self/cgroup").read_text().rpartition("0::")[2].strip())


def _remove_cgroup(cgroup: Path) -> None:
    for processes in cgroup.rglob("cgroup.procs"):
        for pid in filter(None, map(int, processes.read_text().split())):
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
    wait.until("the container to end", lambda: "populated 0" in (cgroup / "cgroup.events").read_text())
    for directory, _, _ in os.walk(cgroup, topdown=False):
        os.rmdir(directory)
