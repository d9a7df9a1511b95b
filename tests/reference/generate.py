"""Rewrites the manual's tables of limits, errors, metrics and alerts. `make docs` runs it.

Tables are recognised by their headers. A page is the source of their grouping and of the explanations of limits and
error codes. Everything else comes from the code, the alert rules and the runbook.
"""

import re
import sys
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from fractions import Fraction

import sources
from sources import ROOT, SourceError

Row = dict[str, str]

UNITS: list[dict[str, int]] = [
    {"": 1},
    {"bits": 1},
    {"GiB": 2**30, "MiB": 2**20, "KiB": 2**10, "bytes": 1},
    {"days": 86400, "h": 3600, "min": 60, "s": 1},
]
# Seconds per unit of a constant whose name has this suffix.
SCALES = {"MS": Fraction(1, 1000), "DAYS": Fraction(86400)}


def cells(line: str) -> list[str]:
    return [cell.strip() for cell in re.split(r"(?<!\\)\|", line)[1:-1]]


@dataclass
class Table:
    head: list[str]
    rows: list[Row]

    def __str__(self) -> str:
        columns = cells(self.head[0])
        lines = ["| " + " | ".join(row.get(column, "") for column in columns) + " |" for row in self.rows]
        return "\n".join([*self.head, *lines, ""])


class Page:
    """Markdown text. Only the tables that were requested are reformatted."""

    def __init__(self, text: str) -> None:
        self.parts: list[str | Table] = list(re.split(r"(?m)((?:^\|.*\n){2,})", text))

    def __str__(self) -> str:
        return "".join(map(str, self.parts))

    def tables(self, *columns: str) -> list[Table]:
        """The tables that have all of these columns."""
        found = []
        for index in range(1, len(self.parts), 2):
            part = self.parts[index]
            lines = str(part).splitlines()
            header = cells(lines[0])
            if set(columns) <= set(header):
                if isinstance(part, str):
                    for line in lines:
                        if len(cells(line)) != len(header):
                            raise SourceError(f"expected {len(header)} cells in {line}")
                    rows = [dict(zip(header, cells(line), strict=True)) for line in lines[2:]]
                    part = self.parts[index] = Table(lines[:2], rows)
                found.append(part)
        return found

    def rows(self, *columns: str) -> list[Row]:
        return [row for table in self.tables(*columns) for row in table.rows]


def plain(markdown: str) -> str:
    return re.sub(r"\[([^\]]+)\]\([^)]+\)", r"\1", markdown).replace("`", "")


def require_entries(page: str, explained: Iterable[str], defined: Iterable[str]) -> None:
    """Fails unless the page explains exactly the defined names. Written text is never dropped silently."""
    have, want = set(map(plain, explained)), set(defined)
    edits = [f"explain {it}" for it in sorted(want - have)] + [f"remove {it}" for it in sorted(have - want)]
    if edits:
        raise SourceError(f"in docs/{page}, {', '.join(edits)}")


def quantity(name: str, unit: str) -> str:
    """A constant's value in `unit`, or in the largest smaller unit that gives a whole number."""
    value = sources.constant(name) * SCALES.get(name.split("_")[-1], Fraction(1))
    family = next((it for it in UNITS if unit in it), {})
    for candidate, size in family.items():
        if size <= family[unit] and value % size == 0:
            return f"{value // size:,} {candidate}".strip()
    raise SourceError(f"cannot express {name} in the unit '{unit}'")


def write_limits(page: Page) -> None:
    for row in page.rows("Value", "Constant"):
        row["Value"] = quantity(plain(row["Constant"]), row["Value"].lstrip("0123456789, "))


def write_errors(page: Page) -> None:
    explained = [row["Code"] for row in page.rows("Code") if row["Meaning"]]
    require_entries("reference/errors.md", explained, sources.error_codes() | sources.exit_codes())
    # A code that a mapping does not name keeps its cell.
    mappings = {"Status": sources.http_statuses(), "ACME type": sources.acme_types(), "RCODE": sources.rcodes()}
    for column, mapping in mappings.items():
        for row in page.rows("Code", column):
            if values := mapping.get(plain(row["Code"])):
                row[column] = ", ".join(dict.fromkeys(values))


def write_metrics(page: Page) -> None:
    metrics, tables = sources.metrics(), page.tables("Metric")
    for table in tables:
        table.rows = [row for row in table.rows if plain(row["Metric"]) in metrics]
    listed = {plain(row["Metric"]): (table, row) for table in tables for row in table.rows}
    table = tables[0]
    for name, metric in metrics.items():
        # A new metric joins the table of the one that is registered before it.
        table, row = listed.get(name, (table, {"Metric": f"`{name}`", "Meaning": ""}))
        if name not in listed:
            table.rows.append(row)
        row.update(Type=metric.kind, Labels=", ".join(f"`{label}`" for label in metric.labels))
        # The page may add links and code spans to the help text.
        if plain(row["Meaning"]) != metric.help:
            row["Meaning"] = metric.help
    require_entries("reference/metrics.md", [row["Limit"] for row in page.rows("Counted when")], sources.limit_labels())


def from_runbook(text: str) -> str:
    """Adapts the links of a runbook passage to a page in another folder."""
    return re.sub(r"\]\((?!\.\./|\w+:)", "](../on-call/", text.replace("](#", "](runbook.md#"))


def write_alerts(page: Page, runbook: str) -> None:
    """An alert's condition is the first sentence of its symptom in the runbook."""
    conditions = dict(re.findall(r"(?s)## (Torrens\w+)\s+\*\*Symptom\.\*\*\s(.*?\.)\s", runbook))
    alerts = sources.alerts()
    require_entries("on-call/runbook.md", conditions, alerts)
    [table] = page.tables("Alert")
    table.rows = [
        {
            "Alert": f"[{name}](../on-call/runbook.md#{name.lower()})",
            "Condition": from_runbook(" ".join(conditions[name].split())),
            "For": alert.duration,
            "Severity": alert.severity,
        }
        for name, alert in alerts.items()
    ]


def read_manual() -> dict[str, str]:
    docs = ROOT / "docs"
    return {str(path.relative_to(docs)): sources.read(path) for path in sorted(docs.rglob("*.md"))}


def updates(manual: Mapping[str, str]) -> dict[str, str]:
    """The new text of each outdated page."""
    pages = {name: Page(text) for name, text in manual.items()}
    for page in pages.values():
        write_limits(page)
    write_errors(pages["reference/errors.md"])
    write_metrics(pages["reference/metrics.md"])
    write_alerts(pages["reference/metrics.md"], manual["on-call/runbook.md"])
    return {name: str(page) for name, page in pages.items() if str(page) != manual[name]}


def main() -> None:
    try:
        for name, text in updates(read_manual()).items():
            (ROOT / "docs" / name).write_text(text, encoding="utf-8")
            print(f"updated docs/{name}")
    except SourceError as error:
        sys.exit(f"error: {error}")


if __name__ == "__main__":
    main()
