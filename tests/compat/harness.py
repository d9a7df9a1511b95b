"""Runs Torrens binaries and a four-replica cluster on loopback ports."""

import contextlib
import http.client
import json
import os
import re
import subprocess
import time
from collections.abc import Callable
from functools import cached_property, partial
from pathlib import Path
from typing import Any, Self, TypeVar

ROOT = Path(__file__).resolve().parents[2]
ZONE = "names.example."
REPLICAS = range(4)
STARTED = time.monotonic()
# The protocol version that added proposals, epochs, key rollovers and P-256 CAs.
WITH_PROPOSALS = 15
# The protocol version that added prefix titles, claim codes, outside roots and rejoining.
WITH_PREFIXES = 16
# The protocol version of the release that added published keys, undo and `trust install`.
WITH_PUBLISHED_KEYS = 17
# The protocol version that added the removal of access, blocked keys, members' names and recovery decisions.
WITH_REMOVALS = 18
# The protocol version that added deeds, endorsements and remembered withdrawals.
WITH_DEEDS = 19

T = TypeVar("T")


def step(text: str) -> None:
    print(f"[{time.monotonic() - STARTED:6.1f} s] {text}", flush=True)


def expect(actual: Any, expected: Any, what: str) -> None:
    if actual != expected:
        raise AssertionError(f"{what}: expected {expected!r}, got {actual!r}")


def eventually(check: Callable[[], T], seconds: float = 90) -> T:
    """Calls `check` until it stops failing, and returns its result."""
    deadline = time.monotonic() + seconds
    while True:
        try:
            return check()
        except (AssertionError, OSError, http.client.HTTPException):
            if time.monotonic() > deadline:
                raise
            time.sleep(0.3)


def shifted_clock(seconds: float) -> dict[str, str]:
    """Environment variables that make libfaketime shift a process's wall clock."""
    library = "/usr/$LIB/faketime/libfaketimeMT.so.1"
    return {"LD_PRELOAD": library, "FAKETIME": f"{seconds:+}", "FAKETIME_DONT_FAKE_MONOTONIC": "1", "NO_FAKE_STAT": "1"}


class Cluster:
    """The files and replica processes of one cluster. Every command runs in `directory`.

    If `date` (Unix time) is given, the clock of every process starts there.
    """

    def __init__(self, directory: str, port_base: int, date: float | None = None) -> None:
        self.directory, self.port_base = Path(directory), port_base
        self.running: dict[int, subprocess.Popen[bytes]] = {}
        self.directory.mkdir(parents=True, exist_ok=True)
        self.offset = 0 if date is None else round(date - time.time())
        self.env = {"PATH": os.environ["PATH"], "HOME": str(directory), "TORRENS_CLUSTER": "cluster.toml"}
        if self.offset:
            self.env |= shifted_clock(self.offset)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, failure: object, *_: object) -> None:
        for log in sorted(self.directory.glob("*.log")) if failure else []:
            print(f"--- {log.name}", *log.read_text(errors="replace").splitlines()[-12:], sep="\n", flush=True)
        for replica in list(self.running):
            self.stop(replica)

    def __truediv__(self, name: str) -> Path:
        return self.directory / name

    def now(self) -> float:
        return time.time() + self.offset

    def dns_port(self, replica: int) -> int:
        return self.port_base + 20 * replica

    def http_port(self, replica: int) -> int:
        return self.dns_port(replica) + 4

    def run(
        self, *command: str, exit_code: int | None = 0, env: dict[str, str] | None = None
    ) -> subprocess.CompletedProcess[str]:
        """Runs a command. With `exit_code=None`, any exit code is accepted."""
        done = subprocess.run(
            command,
            cwd=self.directory,
            env=self.env | (env or {}),
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=300,
            check=False,
        )
        if exit_code is not None:
            expect(done.returncode, exit_code, f"exit code of {command}\n{done.stdout}{done.stderr}")
        return done

    def spawn(self, log: str, *command: str) -> subprocess.Popen[bytes]:
        with open(self / f"{log}.log", "a") as file:
            return subprocess.Popen(
                command, cwd=self.directory, env=self.env, stdin=subprocess.PIPE, stdout=file, stderr=file
            )

    def start(self, replica: int, cli: "Cli") -> None:
        # With this flag, the replica also exits if the test is killed.
        command = [cli.binary, "replica", "--dir", f"replica-{replica}", "--until-stdin-ends"]
        self.running[replica] = self.spawn(f"replica-{replica}", *command)

    def stop(self, replica: int) -> None:
        process = self.running.pop(replica)
        process.terminate()
        try:
            process.wait(30)
        except subprocess.TimeoutExpired:
            process.kill()
            process.wait()

    def restart(self, replica: int, cli: "Cli") -> None:
        self.stop(replica)
        self.start(replica, cli)
        self.await_ready()

    def await_ready(self) -> None:
        for replica in self.running:
            eventually(partial(self.get, replica, "/readyz"), 180)

    def protocol(self) -> int:
        """The active protocol version."""
        return int(self.get(min(self.running), "/v1/status")["body"]["cluster"]["rules"])

    def request(
        self, replica: int, path: str, body: bytes | None = None, media_type: str = "application/octet-stream"
    ) -> tuple[int, Any]:
        """Returns the status and the content, parsed if it is JSON. Of an event stream, returns the first event."""
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.http_port(replica), timeout=30)) as link:
            link.request("GET" if body is None else "POST", path, body, {"Content-Type": media_type})
            reply = link.getresponse()
            kind = reply.headers.get_content_type()
            if kind == "text/event-stream":
                return reply.status, next(json.loads(line[5:]) for line in reply if line.startswith(b"data:"))
            return reply.status, json.load(reply) if kind.endswith("json") else reply.read()

    def get(self, replica: int, path: str) -> Any:
        status, content = self.request(replica, path)
        expect(status, 200, f"replica {replica}, {path}: {content}")
        return content

    def move_from(self, old_base: int) -> None:
        """Rewrites the configuration of a cluster that was created at other ports."""

        def move(text: str) -> str:
            return re.sub(r"(?<=127\.0\.0\.1:)\d+", lambda port: str(int(port[0]) - old_base + self.port_base), text)

        for pattern in ("replica.toml", "cluster.toml", "regr.json"):
            # An edit would invalidate the backup's checksums.
            for path in set(self.directory.rglob(pattern)) - set((self / "backup").rglob(pattern)):
                # The signatures in cluster.toml cover the addresses. Clients also accept an unsigned file.
                path.write_text(move(path.read_text().split("[[signature]]")[0]))
        for path in list(self.directory.glob("certbot/accounts/*")):
            path.rename(path.with_name(move(path.name)))


class Cli:
    """One Torrens binary, as a client of `cluster`. Calling it runs a command and returns the `--json` output."""

    def __init__(self, name: str, binary: str, cluster: Cluster) -> None:
        self.name, self.binary, self.cluster = name, str(Path(binary).resolve()), cluster

    def __call__(self, words: str, *more: str, **options: Any) -> Any:
        return json.loads(self.run(f"--json {words}", *more, **options).stdout)

    def run(self, words: str, *more: str, **options: Any) -> subprocess.CompletedProcess[str]:
        return self.cluster.run(self.binary, *words.split(), *more, **options)

    def key(self, name: str) -> str:
        """Generates NAME.key and returns the public key."""
        return str(self(f"key generate --out {name}.key")["public"])

    @cached_property
    def protocol(self) -> int:
        """The newest protocol version that the binary supports. The cluster must have been founded."""
        return int(self("operator approve --dir replica-0")["rules"])
