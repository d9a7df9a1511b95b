"""Regenerate the sections of benchmarks.md for which a result file of benches/compare has figures. The others stay."""

import argparse
import re
import string
import sys
from pathlib import Path
from typing import Any

import distance
import plot
import results
import tables
from processes import ALGORITHMS, CURVES_ONLY, Failure

HERE = Path(__file__).resolve().parent
# The results that each section of the page needs, and the other servers that it shows.
SECTIONS = {
    "Queries": (["queries"], ["BIND", "Knot", "NSD"]),
    "Updates and certificates": (["updates", "agent", "acme", "fleet-orders"], ["BIND", "Knot", "Pebble"]),
    "Latency under link delay": (["latency"], []),
    "A realistic network": (list(distance.SUBJECTS), ["BIND"]),
    "Size of a change": (["change-size"], []),
    "Commands": (["commands", "key-lookup"], ["BIND"]),
    "Large registries": (["scale"], ["Knot"]),
    "Compared with the previous release": (["baseline", "baseline-ecdsa", "baseline-queries", "baseline-change"], []),
}


def split(page: str) -> tuple[str, dict[str, str]]:
    """Returns the introduction, and the text below each second-level heading."""
    introduction, *parts = (part.strip() for part in re.split(r"(?m)^## (.*)$", page))
    return introduction, dict(zip(parts[::2], parts[1::2], strict=True))


def fields(data: tables.Data, subject: str, baseline: str | None) -> dict[str, Any]:
    """The values for a subject's placeholders in the template."""
    options = data["runs"][subject]["options"]
    match subject:
        case "queries":
            return {"queries": tables.queries(data), "names": f"{options['names']:,}"}
        case "updates":
            return {"writes": tables.writes(data), "cores": data["environment"]["cores"]}
        case "latency":
            if errors := [row["error"] for row in data[subject] if "error" in row]:
                raise Failure(f"a latency measurement failed: {errors[0]}")
            return {"latency": tables.latency(data), "latency_delay": options["delay"]}
        case "change-size":
            return {"change_size": tables.change_size(data), "change_delay": options["delay"]}
        case "commands":
            return {"commands": tables.commands(data)}
        case "scale":
            if missing := ALGORITHMS.keys() - data[subject].keys():
                raise Failure(f"scale has no results for {', '.join(sorted(missing))}")
            sizes = {f"scale_{algorithm}": tables.scale(data, algorithm) for algorithm in ALGORITHMS}
            return sizes | {"resigning_seconds": options["resigning_seconds"]}
        case "baseline":
            return {"baseline": tables.baseline(data, with_times=False), "release": baseline, **options}
        case _ if subject in distance.SUBJECTS:
            return {
                subject.replace("-", "_"): tables.distance(data, subject, baseline or ""),
                "congestion_control": {"reno": "Reno", "cubic": "CUBIC"}[options["congestion_control"]],
            }
    return {}


def render_section(heading: str, template: str, data: tables.Data, options: argparse.Namespace) -> str:
    (subjects, servers), machine = SECTIONS[heading], data["environment"]
    if missing := [subject for subject in subjects if subject not in data]:
        raise Failure(f'"{heading}" also needs {", ".join(missing)}. benches/README.md has the commands')
    values = {name: value for it in subjects for name, value in fields(data, it, options.baseline).items()}
    used = [data["runs"][subject]["options"] for subject in subjects]
    has_curves = any(it["curves"] == "candidate" or CURVES_ONLY in it["testbed_arg"] for it in used)
    conditions = [
        f"`{options.build}` build",
        "without post-quantum keys" if has_curves else "",
        f"{machine['cpu']}, {machine['cores']} cores, {machine['memory_gib']} GiB",
        ", ".join(f"{name} {machine['versions'][name]}" for name in servers),
        "other work ran at a lower priority" if options.shared else "",
    ]
    date = max(data["runs"][subject]["date"] for subject in subjects)
    text = string.Template(template).substitute(values)
    return f"*Measured on {date}: {'; '.join(filter(None, conditions))}.*\n\n{text}"


def render(page: str, data: tables.Data, options: argparse.Namespace) -> str:
    introduction, templates = split((HERE / "benchmarks.md.in").read_text())
    _, sections = split(page)
    for heading, template in templates.items():
        if data.keys() & SECTIONS[heading][0]:
            sections[heading] = render_section(heading, template, data, options)
            print(f"Updating {heading}")
    return "\n\n".join([introduction, *(f"## {it}\n\n{sections[it]}" for it in templates if it in sections)]) + "\n"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("results", type=Path, help="the file that --results wrote")
    parser.add_argument("--build", required=True, help="the Cargo profile of the measured binary, such as release")
    parser.add_argument("--baseline", metavar="NAME", help="the release or commit of the baseline, if there was one")
    parser.add_argument("--shared", action="store_true", help="state that other work ran at a lower priority")
    parser.add_argument(
        "--out", type=Path, default=HERE.parents[1] / "docs/reference", help="the directory (default: docs/reference)"
    )
    options = parser.parse_args()
    data, page = results.read(options.results), options.out / "benchmarks.md"
    if "baseline" in data["identity"] and not options.baseline:
        parser.error("these results include a baseline: name it with --baseline")
    page.write_text(render(page.read_text() if page.exists() else "", data, options))
    if "change-size" in data:
        (options.out / "change-latency.svg").write_text(plot.svg(data["change-size"]))


if __name__ == "__main__":
    try:
        main()
    except (Failure, OSError) as error:
        sys.exit(f"error: {error}")
