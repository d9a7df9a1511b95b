"""Types the manual's commands as an owner and as the first member's operator, and compares their output."""

import re
from collections.abc import Mapping
from dataclasses import replace

from drills.checks import equal, eventually
from drills.manual import REPOSITORY, Command, Steps, substitute
from lab.cluster import Cluster
from lab.lab import stop
from lab.network import CLIENT, Machine

# These commands change nothing, so a reader repeats them until an earlier step has taken effect.
QUERIES = ("dig ", "kdig ", "curl ", "torrens check ", "torrens ds ", "torrens status")
WITHOUT_DIRECTORY = ("torrens cert crl ", "torrens trust ")
SERVERS = ("torrens agent ", "torrens audit ", "torrens ui ")


class Reader:
    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.lab = cluster.lab
        self.member = cluster.members[0]
        self.values = {
            "192.0.2.1": self.member.address,
            "127.0.0.1 5300": f"{self.member.address} 53",
            "torrens.example.org": self.member.host,
            "/var/lib/torrens": str(self.member.directory),
            "AGENT": ".local/state/torrens/agent",
        }

    def run(self, line: str, stdin: str = "", on: Machine = CLIENT) -> str:
        result = self.lab.run("bash", "-e", "-o", "pipefail", "-c", line, stdin=stdin, on=on, check=False)
        assert result.returncode == 0, f"{line}\nexited with {result.returncode}:\n{result.stdout}{result.stderr}"
        return result.stdout + result.stderr

    def follow(self, steps: Steps, values: Mapping[str, str] | None = None, on: Machine = CLIENT) -> str:
        """Runs the commands, has each proposal approved, and returns the last command's output."""
        assert steps.commands(), f"{steps} has no commands"
        values = {**self.values, **(values or {})}
        exports = printed = ""
        for command in steps.commands():
            if command.text.startswith("export "):
                exports += substitute(command.text, values) + "\n"
            else:
                printed = self._type(command, values, exports, on)
        return printed

    def _type(self, command: Command, values: Mapping[str, str], exports: str, on: Machine) -> str:
        line = substitute(command.text, values)
        stdin = "".join(substitute(it[2:], values) + "\n" for it in command.output if it.startswith("> "))
        command = replace(command, output=tuple(it for it in command.output if not it.startswith("> ")))

        def compare(printed: str) -> str:
            equal(command.missing_output(printed, values), [], f"{command}\n{printed}\nmissing lines")
            return printed

        if line == "systemctl restart torrens-replica":
            self.restart()
            return ""
        if line.startswith(SERVERS):
            log = f"{command.page.replace('/', '-')}-{command.line}"
            server = self.lab.spawn(log, "bash", "-c", f"exec {line}")
            printed = eventually(lambda: compare(self.lab.log(log)))
            stop(server)
            return printed
        if line.startswith(QUERIES):
            return eventually(lambda: compare(self.run(exports + line, on=on)))
        if command.as_root and line.startswith("torrens ") and not line.startswith(WITHOUT_DIRECTORY):
            line += f" --dir {self.member.directory}"
        printed = self.run(exports + line, stdin, on)
        if line.startswith("torrens proposal new ") and re.search(r"(?m)^status +open", printed):
            for member in self.cluster.quorum()[1:]:
                member.run("proposal", "approve", re.findall(r"(?m)^[0-9a-f]{64}$", printed)[0], "--yes")
        return compare(printed)

    def configure(self, steps: Steps, values: Mapping[str, str] | None = None, seat: int = 0) -> None:
        """Merges the section's TOML block, which starts with `[dns]`, into a member's replica.toml."""
        section = (REPOSITORY / "docs" / steps.page).read_text().split(f"# {steps.heading}\n")[1]
        block = re.findall(r"(?s)```toml\s+\[dns]\n(.*?)```", section)[0]
        settings, _, tables = substitute(block, {**self.values, **(values or {})}).partition("\n\n")
        file = self.cluster.members[seat].directory / "replica.toml"
        text = file.read_text()
        for key in re.findall(r"(?m)^ *(\w+) =", settings):
            text = re.sub(rf"(?m)^ *{key} =.*\n", "", text)
        file.write_text(text.replace("[dns]\n", f"[dns]\n{settings}\n") + tables)

    def restart(self, seat: int = 0) -> None:
        member = self.cluster.members[seat]
        member.stop()
        member.start()
        member.await_ready()
