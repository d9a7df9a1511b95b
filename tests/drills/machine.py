"""A machine with the Debian package installed, whose /etc, /var/lib, /var/backups and /home are its own."""

import os
import shutil
import subprocess
from collections.abc import Mapping, Sequence
from pathlib import Path

from lab import sandbox
from lab.clock import AdjustableClock
from lab.lab import Lab
from lab.network import CLIENT

USERS = {"root": 0, "torrens": 61001, "admin": 61002}
STAND_INS = ("systemctl", "systemd-run", "journalctl", "timedatectl")
WORKING_DIRECTORY = "/home/admin"

_MOUNTS = """
mount -t overlay overlay -o "lowerdir=/etc,upperdir=$1/etc,workdir=$2/overlay" /etc
mount -t overlay overlay -o "lowerdir=$2/bin:/usr/bin" /usr/bin
mount --bind "$3" /usr/bin/torrens
mount --bind "$1/var/backups" /var/backups
mount --bind "$1/media" /media
mount --bind "$1/var/lib" /var/lib
mount --bind "$1/home" /home
echo mounted
exec sleep infinity
"""


class Machine:
    """Keeps its files in the lab's directory `disks/NAME`, and uses those that are already there."""

    def __init__(self, lab: Lab, name: str) -> None:
        sandbox.require()
        self.name = name
        self.interface = lab.network.add_machine()
        self.address = self.interface.address
        self.runtime = Path("/run", name)
        self.runtime.mkdir()
        # Seconds by which the clock is ahead. Services follow a step only if they started after the first `set_clock`.
        self.clock_offset = 0
        self._clock: AdjustableClock | None = None
        disk, scratch = lab.directory / "disks" / name, lab.directory / "scratch" / name
        if not disk.exists():
            _install(disk)
        (scratch / "overlay").mkdir(parents=True)
        (scratch / "bin").mkdir()
        (scratch / "bin/torrens").touch()
        for program in STAND_INS:
            shutil.copy(Path(__file__).with_name("stand-in.sh"), scratch / "bin" / program)
        arguments = (disk, scratch, (lab.directory / "bin/torrens").resolve())
        command = [*self.interface.prefix, "unshare", "--mount", "sh", "-ec", _MOUNTS, "sh", *map(str, arguments)]
        self._namespace = subprocess.Popen(command, stdout=subprocess.PIPE)
        if self._namespace.stdout is None or self._namespace.stdout.readline() != b"mounted\n":
            raise RuntimeError(f"cannot mount the file systems of {name}")

    def path(self, name: str) -> Path:
        """A file as this machine sees it. A relative name is in the working directory of its commands."""
        return Path(f"/proc/{self._namespace.pid}/root{os.path.join(WORKING_DIRECTORY, name)}")

    def set_clock(self, seconds: int) -> None:
        self._clock = self._clock or AdjustableClock(self.runtime / "clock")
        self._clock.set(seconds)
        self.clock_offset = seconds

    def set_hosts(self, addresses: Mapping[str, str]) -> None:
        lines = [f"{address} {name}\n" for name, address in {"localhost": "127.0.0.1", **addresses}.items()]
        self.path("/etc/hosts").write_text("".join(lines))

    def wrap(
        self, words: Sequence[str], user: str, environment: Mapping[str, str], read_only: Sequence[str] = ()
    ) -> list[str]:
        """The command that runs `words` on this machine, in the same process."""
        command = ["nsenter", f"--target={self._namespace.pid}", "--mount", "--net"]
        if read_only:
            mounts = "".join(f"mount --rbind -o ro {path} {path}; " for path in read_only)
            command += ["unshare", "--mount", "--propagation=slave", "sh", "-ec", mounts + 'exec "$@"', "sh"]
        if user != "root":
            command += ["setpriv", f"--reuid={USERS[user]}", f"--regid={USERS[user]}", "--clear-groups"]
        if user == "torrens":
            command += ["--inh-caps=+net_bind_service", "--ambient-caps=+net_bind_service"]
        variables = {"PATH": "/usr/sbin:/usr/bin", **(self._clock.environment() if self._clock else {}), **environment}
        return [*command, "env", "-i", *(f"{name}={value}" for name, value in variables.items()), *words]


def _install(disk: Path) -> None:
    """Does what the package and its postinst script do."""
    directories = {
        "etc/torrens": ("root", 0o755),
        "var/lib/torrens": ("torrens", 0o700),
        "var/backups": ("root", 0o755),
        "var/backups/torrens": ("torrens", 0o700),
        "media/usb": ("admin", 0o755),
        "home/root": ("root", 0o700),
        "home/admin": ("admin", 0o755),
    }
    for name, (owner, mode) in directories.items():
        (disk / name).mkdir(mode, parents=True)
        os.chown(disk / name, USERS[owner], USERS[owner])
    files = {
        "passwd": "".join(f"{name}:x:{uid}:{uid}::/home/{name}:/bin/sh\n" for name, uid in USERS.items()),
        "group": "".join(f"{name}:x:{uid}:\n" for name, uid in USERS.items()),
        "machine-id": f"{os.urandom(16).hex()}\n",
        "hosts": "127.0.0.1 localhost\n",
        "resolv.conf": f"nameserver {CLIENT.address}\n",
    }
    for name, text in files.items():
        (disk / "etc" / name).write_text(text)
