"""Runs commands and servers, and reads their CPU time."""

import contextlib
import http.client
import os
import re
import signal
import socket
import subprocess
import sys
import tempfile
import time
from argparse import Namespace
from collections.abc import Callable, Collection, Iterable, Iterator
from pathlib import Path
from typing import Self

HOST = "127.0.0.1"
CURVES_ONLY = "--no-post-quantum"
PORTS_PER_REPLICA = 20
API_OFFSET = 4
# Each DNSSEC algorithm, with its name in a policy file.
ALGORITHMS = {"ed25519": "ed25519", "ecdsa": "ecdsap256sha256"}
TIMEOUT_SECONDS = 600
STARTED = time.monotonic()


class Failure(Exception):
    """A measurement could not be made, or its result would be invalid."""


def progress(message: str) -> None:
    print(f"[{time.monotonic() - STARTED:4.0f} s] {message}", file=sys.stderr, flush=True)


def pin(cpus: Collection[int] | None) -> Callable[[], None] | None:
    return (lambda: os.sched_setaffinity(0, cpus)) if cpus else None


def run(*words: object, cwd: Path | None = None, cpus: Collection[int] | None = None) -> str:
    """Runs a command to completion and returns its standard output."""
    command = [str(word) for word in words]
    done = subprocess.run(command, check=False, cwd=cwd, capture_output=True, text=True, preexec_fn=pin(cpus))
    if done.returncode != 0:
        raise Failure(f"`{' '.join(command[:3])} ...` failed:\n{(done.stdout + done.stderr)[-2000:]}")
    return done.stdout


def require_free(port: int) -> None:
    """Fails if the port is taken, so that load never goes to another program."""
    for kind in (socket.SOCK_DGRAM, socket.SOCK_STREAM):
        with socket.socket(socket.AF_INET, kind) as probe:
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, kind == socket.SOCK_STREAM)
            try:
                probe.bind((HOST, port))
            except OSError as error:
                raise Failure(f"cannot use port {port} ({error.strerror}): choose another --port-base") from None


def http_get(port: int, path: str) -> str | None:
    """The body of a response with status 200."""
    with contextlib.closing(http.client.HTTPConnection(HOST, port, timeout=30)) as connection:
        try:
            connection.request("GET", path)
            response = connection.getresponse()
            return response.read().decode() if response.status == 200 else None
        except (OSError, http.client.HTTPException):
            return None


def consensus_round(options: Namespace) -> int:
    metrics = http_get(options.port_base + API_OFFSET, "/metrics") or ""
    if match := re.search(r"^torrens_abcast_round (\d+)", metrics, re.MULTILINE):
        return int(match[1])
    raise Failure("the first replica does not report its round")


class Server:
    """A server and its children, in their own session. Leaving the `with` block stops them."""

    def __init__(
        self,
        name: str,
        command: Iterable[object],
        directory: Path,
        cpus: Collection[int] | None = None,
        env: dict[str, str] | None = None,
    ) -> None:
        self.name, self.log = name, directory / f"{name}.log"
        with self.log.open("w") as log:
            self.process = subprocess.Popen(
                [str(word) for word in command],
                cwd=directory,
                env=os.environ | (env or {}),
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
                preexec_fn=pin(cpus),  # noqa: PLW1509 (nothing is pinned while the relay's thread runs)
            )

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.process.terminate()
        with contextlib.suppress(subprocess.TimeoutExpired):
            self.process.wait(15)
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self.process.pid, signal.SIGKILL)
        self.process.wait()

    def wait_until(self, is_ready: Callable[[], bool], timeout: float = TIMEOUT_SECONDS, interval: float = 0.2) -> None:
        deadline = time.monotonic() + timeout
        while not is_ready():
            if self.process.poll() is not None or time.monotonic() > deadline:
                raise Failure(f"{self.name} did not become ready:\n{self.log.read_text()[-2000:]}")
            time.sleep(interval)

    def cpu_seconds(self) -> float:
        """User and system time of all processes in the session, from proc(5)."""
        ticks = 0
        for stat in Path("/proc").glob("[0-9]*/stat"):
            with contextlib.suppress(OSError, IndexError):
                fields = stat.read_text().rpartition(")")[2].split()
                if int(fields[3]) == self.process.pid:
                    ticks += int(fields[11]) + int(fields[12])
        return ticks / os.sysconf("SC_CLK_TCK")


def binaries(options: Namespace) -> dict[str, Namespace]:
    """The options for each Torrens binary under test."""
    paths = {"baseline": options.baseline, "candidate": options.torrens}
    settings = {name: Namespace(**vars(options) | {"torrens": path}) for name, path in paths.items() if path}
    if options.curves:
        settings[options.curves].testbed_arg = [*options.testbed_arg, CURVES_ONLY]
    return settings


@contextlib.contextmanager
def fresh_directory(parent: Path) -> Iterator[Path]:
    """A temporary directory for which `testbed` creates a new cluster instead of resuming the shared one."""
    with tempfile.TemporaryDirectory(dir=parent) as temporary:
        directory = Path(temporary, "run")
        directory.mkdir()
        yield directory


@contextlib.contextmanager
def testbed(options: Namespace, directory: Path, *arguments: object) -> Iterator[tuple[Server, Path]]:
    """Runs a Torrens cluster, and yields the server and the path of its cluster file."""
    # One cluster serves all subjects, because key generation is slow. A second start resumes it.
    home = directory.parent / "testbed"
    progress("starting the Torrens cluster")
    command = [options.torrens, "testbed", "--dir", home, "--port-base", options.port_base, *options.testbed_arg]
    with Server("Torrens", [*command, *arguments], directory) as server:
        server.wait_until(lambda: "ready" in server.log.read_text().splitlines())
        yield server, home / "cluster.toml"
