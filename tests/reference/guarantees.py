"""Checks that each promise in docs/auditors/evidence.md links to the file that defines its proof, model or test."""

import re
import unittest
from pathlib import Path

DOCS = Path(__file__).parents[2] / "docs/auditors"
DEFINITIONS = {".rs": "fn|struct", ".py": "def|class", ".v": "Theorem"}


class Checks(unittest.TestCase):
    def test_each_promise_names_existing_checks(self) -> None:
        page = (DOCS / "evidence.md").read_text()
        tables = re.findall(r"^\| Promise .*\n.*\n((?:\|.*\n)+)", page, re.MULTILINE)
        self.assertTrue(tables)
        for row in "".join(tables).splitlines():
            promise, _, checked_by = row.strip("| ").split(" | ")
            with self.subTest(promise):
                checks = re.findall(r"\[`(\w+)`\]\(([^)]+)\)", checked_by)
                self.assertTrue(checks, "the promise has no check")
                self.assertEqual(len(checks), checked_by.count("`") // 2, "a check has no link")
                for name, link in checks:
                    file = DOCS / link
                    definition = rf"^ *(pub\S* )?(async )?({DEFINITIONS[file.suffix]}) {name}\b"
                    self.assertTrue(re.search(definition, file.read_text(), re.MULTILINE), f"{link} lacks {name}")
