"""Checks that the wording of the output that the manual quotes occurs in the source.

This detects a reworded message even if no test runs the command. It does not show that the command prints the message.
"""

import re
import unittest
from collections.abc import Iterator

from sources import ROOT, read, source

# A word, unless it is part of a name, path, key or number.
WORD = r"(?<![^\s(])[A-Za-z][a-z']*(?=[.,:;?)]?(?:\s|$))"
PHRASE = re.compile(rf"{WORD}(?: {WORD})+")
# Phrases that the program assembles from several strings.
COMPOSED = {
    "Executed the log from the genesis to the signed root at height": [
        '"Executed"',
        "the log from {since} to the signed root at height",
    ],
    "Pass signing to the holders": ["} to the holders"],
    "can change records": ['"change records'],
    "can log in as": ['"log in as'],
    "can set all records at and below": ["records at and below"],
}


def quoted(page: str) -> Iterator[str]:
    """The lines below `torrens` commands in console blocks, and the code spans that follow "prints" or "says"."""
    for block in re.findall(r"```console\n(.*?)```", page, re.DOTALL):
        is_torrens = False
        for line in map(str.strip, block.replace("\\\n", "").splitlines()):
            if line.startswith(("$ ", "# ")):
                is_torrens = line[2:].startswith("torrens ")
            elif is_torrens:
                yield line
    yield from re.findall(r"\b(?:prints?|says)\s`([^`]+)`", page)


def is_known(phrase: str, code: str) -> bool:
    return phrase in code or (phrase in COMPOSED and all(part in code for part in COMPOSED[phrase]))


def unknown_phrases(page: str, code: str) -> list[str]:
    return [phrase for line in quoted(page) for phrase in PHRASE.findall(line) if not is_known(phrase, code)]


class Wording(unittest.TestCase):
    def test_quoted_output_occurs_in_the_source(self) -> None:
        # Removes comments, and joins continued string literals.
        code = re.sub(r"(?m)^ *//.*|\\\n\s*", "", source("src"))
        for page in [ROOT / "README.md", *sorted((ROOT / "docs").rglob("*.md"))]:
            with self.subTest(str(page.relative_to(ROOT))):
                self.assertEqual(unknown_phrases(read(page), code), [], "write `…` for words that vary")

    def test_the_engine_example_shows_its_own_messages(self) -> None:
        """The doctest runs the example and asserts the total, but cannot read its output."""
        section = read("docs/developers/engine.md").split("## Write and run the service\n")[1]
        code, shown = re.findall(r"(?s)```\w+\n(.*?)```", section)[:2]
        (total,) = re.findall(r"assert_eq!\(number.*, (\d+)\);", code)
        messages = [it.format(total) for it in re.findall(r'println!\("(.*?)"', code)]
        self.assertEqual(shown.splitlines()[1:], messages)

    def test_the_client_page_quotes_its_example(self) -> None:
        """`cluster::trust` compiles and runs the example."""
        blocks = re.findall(r"(?s)```rust\n(.*?)```", read("docs/developers/client.md"))
        self.assertTrue(blocks)
        for block in blocks:
            self.assertIn(block, read("src/registry/client/examples/register.rs"))

    def test_reworded_output_is_found(self) -> None:
        page = (
            "```console\n$ torrens x \\\n  y z\nWrote the key to a.key.\n$ dig\nno servers\n```\nIt prints `All done`."
        )
        self.assertEqual(unknown_phrases(page, '"Wrote the key to {file}." "All done"'), [])
        self.assertEqual(unknown_phrases(page, '"Saved the key to {file}."'), ["Wrote the key to", "All done"])
