"""Reads the commands of the manual, so that an edit of a page changes the drills."""

import functools
import re
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from pathlib import Path

REPOSITORY = Path(__file__).resolve().parents[2]
RUNBOOK = "on-call/runbook.md"

# Prose often only names a command, as in "with `torrens title set`". With an option or a placeholder it is one to run.
_INLINE = re.compile(r"`((?:torrens|systemctl|journalctl) (?:[^`]* )?(?:-|[A-Z]{2})[^`]*)`")


class ManualError(Exception):
    """A drill refers to something that the manual does not contain."""


@dataclass(frozen=True)
class Command:
    page: str
    line: int
    text: str
    as_root: bool
    is_inline: bool = False
    output: tuple[str, ...] = ()

    def missing_output(self, printed: str, values: Mapping[str, str]) -> list[str]:
        return _missing_lines(self.output, printed, values)

    def __str__(self) -> str:
        return f"docs/{self.page}:{self.line}: {self.text}"


def _missing_lines(shown: Iterable[str], printed: str, values: Mapping[str, str]) -> list[str]:
    """The documented output lines that no printed line contains. `…` matches any text, and spacing may differ."""
    lines = "\n".join(" ".join(line.split()) for line in printed.splitlines())
    expected = (" ".join(substitute(line, values).split()) for line in shown)
    return [line for line in expected if not re.search(".*".join(map(re.escape, line.split("…"))), lines)]


@functools.cache
def sections(page: str) -> dict[str, list[Command]]:
    """The commands under each heading of a page. A `$` prompt means an ordinary user, and anything else root."""
    found: dict[str, list[Command]] = {}
    commands: list[Command] = []
    language: str | None = None
    lines = enumerate((REPOSITORY / "docs" / page).read_text().splitlines(), 1)
    for number, raw in lines:
        line = raw.strip()
        if line.startswith("```"):
            language = line[3:] if language is None else None
        elif language is None and (heading := re.fullmatch(r"#+ (.*)", line)):
            commands = found.setdefault(heading[1], [])
        elif language is None:
            commands += [Command(page, number, text, True, is_inline=True) for text in _INLINE.findall(line)]
        elif language == "console" and line[:2] in ("# ", "$ "):
            commands.append(Command(page, number, _join(line[2:], lines), line[0] == "#"))
        elif language == "console" and line:
            if not commands or commands[-1].is_inline:
                raise ManualError(f"docs/{page}:{number}: output without a command")
            commands[-1] = replace(commands[-1], output=(*commands[-1].output, line))
        elif language in ("sh", "bash", "shell") and line and not line.startswith("#"):
            commands.append(Command(page, number, _join(line, lines), True))
    return found


def _join(text: str, following: Iterator[tuple[int, str]]) -> str:
    while text.endswith("\\"):
        text = text[:-1] + next(following)[1].strip()
    return text


@dataclass(frozen=True)
class Steps:
    """Commands under one heading: those in its code blocks, or those in its prose."""

    page: str
    heading: str
    is_inline: bool = False
    wanted: tuple[str, ...] = ()
    unwanted: tuple[str, ...] = ()

    def only(self, *texts: str) -> "Steps":
        """Selects the commands that contain one of these texts."""
        return replace(self, wanted=texts)

    def without(self, *texts: str) -> "Steps":
        return replace(self, unwanted=self.unwanted + texts)

    def inline(self, *texts: str) -> "Steps":
        """Selects commands from the prose instead."""
        return Steps(self.page, self.heading, True, texts)

    def commands(self) -> list[Command]:
        if self.heading not in sections(self.page):
            raise ManualError(f"docs/{self.page} has no heading '{self.heading}'")
        commands = [command for command in sections(self.page)[self.heading] if command.is_inline == self.is_inline]
        for text in self.wanted + self.unwanted:
            if not any(text in command.text for command in commands):
                raise ManualError(f"'{self.heading}' in docs/{self.page} has no command with '{text}'")
        return [
            command
            for command in commands
            if any(text in command.text for text in self.wanted or ("",))
            and not any(text in command.text for text in self.unwanted)
        ]

    def assert_output(self, printed: str, values: Mapping[str, str] | None = None) -> None:
        """Compares output with the lines below the commands, and with the section's `text` blocks."""
        page = (REPOSITORY / "docs" / self.page).read_text()
        section = page.split(f"# {self.heading}\n")[1].split("\n##")[0]
        shown = [line for command in self.commands() for line in command.output]
        shown += "".join(re.findall(r"(?s)```text\n(.*?) *```", section)).splitlines()
        assert shown, f"'{self.heading}' in docs/{self.page} shows no output"
        missing = _missing_lines(shown, printed, values or {})
        assert not missing, f"'{self.heading}' in docs/{self.page} shows {missing}, but the output is:\n{printed}"


def entry(alert: str) -> Steps:
    """The runbook's entry for an alert, named without the prefix `Torrens`."""
    return Steps(RUNBOOK, f"Torrens{alert}")


def substitute(text: str, values: Mapping[str, str]) -> str:
    """Replaces example values where they stand as whole words, host names or path components."""
    if not values:
        return text
    examples = "|".join(re.escape(example) for example in sorted(values, key=len, reverse=True))
    return re.sub(rf"(?<![\w.-])(?:{examples})(?![\w-])", lambda match: values[match[0]], text)
