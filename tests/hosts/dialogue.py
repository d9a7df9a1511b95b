"""A command in a container, with an operator at its terminal."""

import os
import re
import subprocess
import termios

from hosts.container import Container
from lab import wait

_TIMEOUT = 600
_PID_FILE = "/run/dialogue.pid"


class Dialogue:
    def __init__(self, host: Container, command: str) -> None:
        self._host = host
        self._log = host.lab.logs / f"{host.name}-terminal.log"
        self._keyboard, terminal = os.openpty()
        with self._log.open("ab") as log:
            self._start = log.tell()
            words = host.wrap(f"cd; echo $$ >{_PID_FILE}; exec {command}")
            self._process = subprocess.Popen(words, stdin=terminal, stdout=terminal, stderr=terminal)
            # It ends with a read error once the command has closed the terminal.
            self._screen = subprocess.Popen(["cat"], stdin=self._keyboard, stdout=log, stderr=subprocess.DEVNULL)
        os.close(terminal)
        self._consumed = 0

    def output(self) -> str:
        return self._log.read_bytes()[self._start :].decode(errors="replace").replace("\r", "")

    def expect(self, pattern: str) -> re.Match[str]:
        """Waits for output that follows the previous match."""

        def find() -> re.Match[str] | None:
            has_ended = self._screen.poll() is not None
            match = re.compile(pattern).search(self.output(), self._consumed)
            assert match or not has_ended, f"{self._host.name}: expected '{pattern}' in:\n{self.output()}"
            return match

        match = wait.until(f"'{pattern}' on {self._host.name}", find, _TIMEOUT)
        self._consumed = match.end()
        return match

    def answer(self, question: str, text: str) -> None:
        self.expect(re.escape(question))
        if question == "Passphrase: ":
            wait.until("the echo to be off", lambda: not termios.tcgetattr(self._keyboard)[3] & termios.ECHO)
        os.write(self._keyboard, f"{text}\n".encode())

    def kill(self) -> None:
        self._host.run(f"kill -KILL $(cat {_PID_FILE})")
        self._wait()

    def finish(self, code: int = 0) -> str:
        assert self._wait() == code, f"{self._host.name}: expected exit code {code}:\n{self.output()}"
        return self.output()

    def _wait(self) -> int:
        code = self._process.wait(_TIMEOUT)
        self._screen.wait(_TIMEOUT)
        os.close(self._keyboard)
        return code
