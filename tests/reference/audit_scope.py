"""Checks the lists in docs/auditors/audit-scope.md against the code."""

import re
import tomllib
import unittest
from collections.abc import Iterator
from pathlib import Path

ROOT = Path(__file__).parents[2]
PAGE = ROOT / "docs/auditors/audit-scope.md"
TEST_FILE = re.compile(r"/(tests|benches|examples)/|(tests|testing|model|differential|known_answers|oracle)\.rs$")
# The page's sizes may differ by this fraction from today's, so that not every commit has to change them.
TOLERANCE = 0.1


def section(heading: str) -> str:
    return PAGE.read_text().split(f"\n## {heading}\n")[1].split("\n## ")[0]


def linked(text: str) -> set[Path]:
    """The Rust sources that the text links to. A module's file stands for its folder too."""
    targets = [(PAGE.parent / link).resolve() for link in re.findall(r"\]\(([^)#]*/src/[^)#]*)\)", text)]
    return {file for target in targets for file in sources(target)}


def sources(path: Path) -> Iterator[Path]:
    files = [*path.with_suffix("").rglob("*.rs"), *([path] if path.is_file() else [])]
    return (file for file in files if not TEST_FILE.search(f"/{file.relative_to(ROOT)}"))


def size(files: set[Path]) -> int:
    code = (re.split(r"^#\[cfg\(test\)\]\nmod \w+ \{", file.read_text(), flags=re.MULTILINE)[0] for file in files)
    return sum(len(re.findall(r"^ *(?!//)\S", text, re.MULTILINE)) for text in code)


class Lists(unittest.TestCase):
    def assert_sizes(self, heading: str) -> set[Path]:
        """Checks the last column, in which each row omits the files of earlier rows. Returns all the files."""
        *rows, total = re.findall(r"^\|(.*)\| \**([\d,]+)\** \|$", section(heading), re.MULTILINE)
        seen: set[Path] = set()
        for row, lines in [*rows, total]:
            files = linked(row) - seen if (row, lines) != total else seen
            with self.subTest(row.split("|")[0]):
                self.assertAlmostEqual(int(lines.replace(",", "")), size(files), delta=size(files) * TOLERANCE)
            seen |= files
        return seen

    def test_the_reading_order_has_true_sizes_and_accounts_for_every_file(self) -> None:
        listed = self.assert_sizes("Reading order") | linked(section("Outside the boundary"))
        in_crates = {file for folder in ("engine", "registry") for file in sources(ROOT / "src" / folder)}
        self.assertEqual(in_crates - listed, set())

    def test_the_verifier_of_pins_and_deeds_has_true_sizes(self) -> None:
        self.assert_sizes("Signed pins and deeds")

    def test_each_named_function_is_in_the_linked_file(self) -> None:
        functions = re.findall(r"\[`(?:\w+::)?(\w+)`\]\(([^)]+\.rs)\)", PAGE.read_text())
        self.assertTrue(functions)
        for name, link in functions:
            self.assertTrue(re.search(rf"\bfn {name}\b", (PAGE.parent / link).read_text()), f"{link} lacks {name}")

    def test_each_function_of_a_boundary_module_is_traced(self) -> None:
        for module in ("src/registry/machine/signing.rs", "src/engine/driver/share_use.rs"):
            for name in re.findall(r"^pub\(crate\) fn (\w+)", (ROOT / module).read_text(), re.MULTILINE):
                self.assertTrue(f"`{name}`" in PAGE.read_text(), f"the page omits {name} of {module}")

    def test_the_page_lists_every_exemption_from_the_lint(self) -> None:
        exempt = {file for file in sources(ROOT / "src") if "clippy::disallowed_methods" in file.read_text()}
        # It reads the clock, and its whole crate is exempt from the lint for shares.
        exempt.remove(ROOT / "src/registry/sim/mutants.rs")
        links = re.findall(r"\]\(([^)]*\.rs)\)", section("Uses of shares") + section("Curve-only verifiers"))
        self.assertEqual(exempt, {(PAGE.parent / link).resolve() for link in links})

    def test_the_lint_names_functions_that_exist(self) -> None:
        manifests = {
            tomllib.loads(it.read_text())["package"]["name"]: it.parent for it in ROOT.glob("src/*/*/Cargo.toml")
        }
        for entry in tomllib.loads((ROOT / ".ci/boundary/clippy.toml").read_text())["disallowed-methods"]:
            crate, *_, owner, name = (entry["path"] if isinstance(entry, dict) else entry).split("::")
            scope = rf"(impl[^{{]*|trait) {owner}\b(?:(?!\n\}}).)*?" if owner[0].isupper() else "\npub "
            files = [it for it in sources(manifests[crate.replace("_", "-")]) if owner[0].isupper() or it.stem == owner]
            definition = re.compile(rf"{scope}fn {name}\b", re.DOTALL)
            self.assertTrue(any(definition.search(it.read_text()) for it in files), entry)
