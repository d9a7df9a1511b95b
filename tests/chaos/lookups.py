"""An owner who publishes and withdraws an SSH key, and the servers that look it up."""

import base64
import itertools
from functools import partial

from chaos import tasks
from chaos.checker import RESUME_SECONDS
from chaos.clients import TIMEOUT_SECONDS, Clients
from chaos.history import Lookup, Recorder, Withdrawn
from lab import wait
from lab.cluster import Cluster

# The public key of test 1 in RFC 8032, section 7.1.
_POINT = bytes.fromhex("d75a980182b10ab7d54bfed3c964073a0ee172f3daa62325af021a68f707511a")
_KEY = "ssh-ed25519 " + base64.b64encode(b"\0\0\0\x0bssh-ed25519\0\0\0\x20" + _POINT).decode()
_OWNER, _SERVER = "alice", "sshd"


class Lookups:
    def __init__(self, cluster: Cluster, clients: Clients, recorder: Recorder) -> None:
        self._lab = cluster.lab
        self._clients = clients
        self._recorder = recorder
        self._title = f"login.{cluster.zone}"
        self._change = (self._title, f"--key={_OWNER}.key", "--for=ssh-user", "login.pub")
        self._numbers = itertools.count()

    def publish(self) -> None:
        """Call it after the last change of members, which the server's state must know for the guarantee to hold."""
        (self._lab.directory / "login.pub").write_text(f"{_KEY}\n")
        self._confirm("title", "register", self._title, f"--key={_OWNER}.key")
        self._confirm("key", "publish", *self._change)
        self._await("found")

    def withdraw(self) -> None:
        self._confirm("key", "withdraw", *self._change)
        self._recorder.add(Withdrawn(self._recorder.now()))

    def probe(self, timeout: int) -> None:
        """One lookup by the server, and one with a new state. Both may fail."""
        new = tasks.start(partial(self._look_up, f"{_SERVER}{next(self._numbers)}", timeout))
        self._look_up(_SERVER, timeout)
        new.result()

    def finish(self) -> None:
        """Follows "After a forced recovery" in docs/relying/repair.md if a lookup asks for it."""
        if self._await("found", "no-such-key", "recovery-not-accepted") == "recovery-not-accepted":
            if self._await("found", "no-such-key", state="new-machine") == "found":
                self.withdraw()
            self._confirm("trust", "accept-recovery", "--yes", state=_SERVER)
            self._await("found", "no-such-key")

    def _confirm(self, *arguments: str, state: str = _OWNER) -> None:
        self._lab.json(*arguments, f"--state=state/{state}", f"--timeout={RESUME_SECONDS}")

    def _await(self, *results: str, state: str = _SERVER) -> str:
        def attempt() -> str | None:
            result = self._look_up(state, TIMEOUT_SECONDS)
            return result if result in results else None

        return wait.until(f"a key lookup to give one of {results}", attempt, RESUME_SECONDS)

    def _look_up(self, state: str, timeout: int) -> str:
        (self._lab.directory / "state" / state).mkdir(exist_ok=True)
        start = self._recorder.now()
        code, reply = self._clients.run(state, "key", "lookup", self._title, "--for=ssh-user", timeout=timeout)
        result: str = "found" if code == 0 else reply.get("code", reply["result"])
        self._recorder.add(Lookup(self._recorder.now(), start, state != _SERVER, result))
        return result
