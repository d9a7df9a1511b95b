"""Runs Torrens binaries and a four-replica cluster on loopback ports."""

import contextlib
import http.client
import json
import os
import re
import subprocess
import time
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
ZONE = "names.example."
REPLICAS = range(4)
STARTED = time.monotonic()


def step(text):
    print(f"[{time.monotonic() - STARTED:6.1f} s] {text}", flush=True)


def expect(actual, expected, what):
    if actual != expected:
        raise AssertionError(f"{what}: expected {expected!r}, got {actual!r}")


def eventually(check, seconds=90):
    """Calls `check` until it stops failing, and returns its result."""
    deadline = time.monotonic() + seconds
    while True:
        try:
            return check()
        except (AssertionError, OSError, http.client.HTTPException):
            if time.monotonic() > deadline:
                raise
            time.sleep(0.3)


def shifted_clock(seconds):
    """Environment variables that make libfaketime shift a process's wall clock."""
    library = subprocess.check_output(["faketime", "-m", "-f", "+0", "printenv", "LD_PRELOAD"], text=True).strip()
    return {"LD_PRELOAD": library, "FAKETIME": f"{seconds:+}", "FAKETIME_DONT_FAKE_MONOTONIC": "1", "NO_FAKE_STAT": "1"}


class Cluster:
    """The files and replica processes of one cluster. Every command runs in `directory`.

    If `date` (Unix time) is given, the clock of every process starts there.
    """

    def __init__(self, directory, port_base, date=None):
        self.directory, self.port_base, self.running = Path(directory), port_base, {}
        self.directory.mkdir(parents=True, exist_ok=True)
        self.offset = 0 if date is None else round(date - time.time())
        self.env = {"PATH": os.environ["PATH"], "HOME": str(directory), "TORRENS_CLUSTER": "cluster.toml"}
        if self.offset:
            self.env |= shifted_clock(self.offset)

    def __enter__(self):
        return self

    def __exit__(self, failure, *_):
        for log in sorted(self.directory.glob("*.log")) if failure else []:
            print(f"--- {log.name}", *log.read_text(errors="replace").splitlines()[-12:], sep="\n", flush=True)
        for replica in list(self.running):
            self.stop(replica)

    def __truediv__(self, name):
        return self.directory / name

    def now(self):
        return time.time() + self.offset

    def dns_port(self, replica):
        return self.port_base + 20 * replica

    def http_port(self, replica):
        return self.dns_port(replica) + 4

    def run(self, *command, exit_code=0, env=None):
        """Runs a command. With `exit_code=None`, any exit code is accepted."""
        done = subprocess.run(
            command, cwd=self.directory, env=self.env | (env or {}), stdin=subprocess.DEVNULL, capture_output=True,
            text=True, timeout=300,
        )
        if exit_code is not None:
            expect(done.returncode, exit_code, f"exit code of {command}\n{done.stdout}{done.stderr}")
        return done

    def spawn(self, log, *command):
        with open(self / f"{log}.log", "a") as file:
            return subprocess.Popen(
                command, cwd=self.directory, env=self.env, stdin=subprocess.PIPE, stdout=file, stderr=file
            )

    def start(self, replica, cli):
        # With this flag, the replica also exits if the test is killed.
        command = [cli.binary, "replica", "--dir", f"replica-{replica}", "--until-stdin-ends"]
        self.running[replica] = self.spawn(f"replica-{replica}", *command)

    def stop(self, replica):
        process = self.running.pop(replica)
        process.terminate()
        try:
            process.wait(30)
        except subprocess.TimeoutExpired:
            process.kill()
            process.wait()

    def await_ready(self):
        for replica in self.running:
            eventually(lambda: self.get(replica, "/readyz"), 180)

    def request(self, replica, path, body=None, media_type="application/octet-stream"):
        """Returns the status and the content, parsed if it is JSON. Of an event stream, returns the first event."""
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.http_port(replica), timeout=30)) as link:
            link.request("GET" if body is None else "POST", path, body, {"Content-Type": media_type})
            reply = link.getresponse()
            kind = reply.headers.get_content_type()
            if kind == "text/event-stream":
                return reply.status, next(json.loads(line[5:]) for line in reply if line.startswith(b"data:"))
            return reply.status, json.load(reply) if kind.endswith("json") else reply.read()

    def get(self, replica, path):
        status, content = self.request(replica, path)
        expect(status, 200, f"replica {replica}, {path}: {content}")
        return content

    def move_from(self, old_base):
        """Rewrites the configuration of a cluster that was created at other ports."""

        def move(text):
            return re.sub(r"(?<=127\.0\.0\.1:)\d+", lambda port: str(int(port[0]) - old_base + self.port_base), text)

        for pattern in ("replica.toml", "cluster.toml", "regr.json"):
            for path in self.directory.rglob(pattern):
                # The signatures in cluster.toml cover the addresses. Clients also accept an unsigned file.
                path.write_text(move(path.read_text().split("[[signature]]")[0]))
        for path in list(self.directory.glob("certbot/accounts/*")):
            path.rename(path.with_name(move(path.name)))


class Cli:
    """One Torrens binary, as a client of `cluster`. Calling it runs a command and returns the `--json` output."""

    def __init__(self, name, binary, cluster):
        self.name, self.binary, self.cluster = name, str(Path(binary).resolve()), cluster

    def __call__(self, words, *more, **options):
        return json.loads(self.run(f"--json {words}", *more, **options).stdout)

    def run(self, words, *more, **options):
        return self.cluster.run(self.binary, *words.split(), *more, **options)

    def key(self, name):
        """Generates NAME.key and returns the public key."""
        return self(f"key generate --out {name}.key")["public"]
