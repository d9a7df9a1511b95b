"""Checks that the generated tables are current, and that the generator notices when they are not."""

import re
import unittest

from generate import read_manual, updates
from sources import SourceError


class Tables(unittest.TestCase):
    def test_pages_are_current(self) -> None:
        try:
            outdated = updates(read_manual())
        except SourceError as error:
            self.fail(f"{error}, then run `make docs`")
        self.assertFalse(list(outdated), "these pages are outdated: run `make docs`")


class Generator(unittest.TestCase):
    def setUp(self) -> None:
        self.manual = read_manual() | updates(read_manual())

    def edited(self, page: str, pattern: str, replacement: str) -> dict[str, str]:
        text = re.sub(pattern, replacement, self.manual[page])
        self.assertTrue(text != self.manual[page], f"{page} does not match {pattern}")
        return self.manual | {page: text}

    def test_generated_cells_are_restored(self) -> None:
        for page, pattern, replacement in (
            *(
                (it, r"\| [\d,]+(?=[ \w]+\| `[A-Z])", "| 0")
                for it in ("reference/limits.md", "developers/architecture.md", "developers/engine.md")
            ),
            ("reference/limits.md", r"1,232 bytes", "MiB"),
            ("reference/errors.md", r"\| (\d{3}|[A-Z]{7,}|rateLimited|badCSR[ ,\w]*) \|", "| |"),
            ("reference/metrics.md", r"\| (gauge|counter|histogram) \|[^|]*", "| summary | `old` "),
            ("reference/metrics.md", r"Commits executed", "Height"),
            ("reference/metrics.md", r"\| `torrens_zone_transfers`.*\n", "| `torrens_removed` | gauge | | Removed |\n"),
            ("reference/metrics.md", r"\| \[Torrens.*\n", ""),
        ):
            with self.subTest(page=page, pattern=pattern):
                restored = updates(self.edited(page, pattern, replacement))[page]
                self.assertCountEqual(restored.splitlines(), self.manual[page].splitlines())

    def test_required_edits_are_named(self) -> None:
        for page, pattern, replacement, message in (
            ("reference/limits.md", "`MAX_TTL`", "`OLD`", "OLD has 0 values"),
            ("reference/limits.md", "KiB", "kB", "unit 'kB'"),
            ("reference/errors.md", "`busy`", "`old`", "explain busy, remove old"),
            ("reference/errors.md", r"\| 8 \|.*", "| 8 | |", "explain 8"),
            ("reference/errors.md", "`busy`", "`busy` |", "expected 3 cells"),
            ("reference/metrics.md", "`log_rate`", "`old`", "explain log_rate, remove old"),
            ("on-call/runbook.md", "## TorrensHalted", "## TorrensOld", "explain TorrensHalted, remove TorrensOld"),
        ):
            with self.subTest(message), self.assertRaisesRegex(SourceError, message):
                updates(self.edited(page, pattern, replacement))
