"""Reads generated Rust lists, so that the list of a later release holds only what they lack."""

import re
from collections.abc import Iterable, Iterator
from pathlib import Path

# An identifier that starts a path.
FIRST_SEGMENT = re.compile(r"(?<!::)\b\w+")


def read_imports(source: str) -> Iterator[tuple[str, str]]:
    """Each imported path, with its alias."""
    for module, names in re.findall(r"^use ([\w:#]+)::\{(.*?)\};", source, re.MULTILINE | re.DOTALL):
        for words in map(str.split, names.split(",")):
            yield f"{module}::{words[0].removeprefix('r#')}", words[-1]


def read_checks(source: str, imports: Iterable[tuple[str, str]]) -> set[str]:
    """Each statement with the generics of its function, and with full paths in place of aliases."""
    paths = {alias: path for path, alias in imports if alias != "_"}
    return {
        FIRST_SEGMENT.sub(lambda name: paths.get(name[0], name[0]), generics + statement)
        for generics, body in re.findall(r"^fn check_\d+(.*) \{\n((?:    .*\n)*)", source, re.MULTILINE)
        for statement in re.findall(r"    match .*\n(?:        .*\n)*    \}\n|.*\n", body)
    }


def read_members(source: str, imports: Iterable[tuple[str, str]]) -> Iterator[tuple[str, str]]:
    """The path of a type or trait with each of its members: `::method`, `.field`, `::Variant` or `::Variant.field`."""
    paths = {alias: path for path, alias in imports}
    source = source.replace("r#", "")
    for owner, member in re.findall(r"(?: = |any::<&)<(?:This as )?(\w+).*>(::\w+)", source):
        yield paths[owner], member
    for owner, variant, pattern in re.findall(r"^ +(\w+)(::\w+)? \{(.*?)\} =>", source, re.MULTILINE):
        if variant:
            yield paths[owner], variant
        yield from ((paths[owner], f"{variant}.{field}") for field in re.findall(r"(\w+):", pattern))


class Listed:
    """The paths, members and checks in some generated files."""

    def __init__(self, files: Iterable[Path]) -> None:
        self.paths: set[str] = set()
        self.members: set[tuple[str, str]] = set()
        self.checks: set[str] = set()
        for source in (file.read_text() for file in files):
            imports = list(read_imports(source))
            self.paths |= {path for path, _ in imports}
            self.members.update(read_members(source, imports))
            self.checks |= read_checks(source, imports)
