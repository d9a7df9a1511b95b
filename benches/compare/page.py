"""Generate benchmarks.md and its plot from a result file of benches/compare."""

import argparse
import string
import sys
from pathlib import Path

import distance
import plot
import results
import tables
from processes import ALGORITHMS, Failure

HERE = Path(__file__).resolve().parent
SECTIONS = [
    *["queries", "updates", "agent", "acme", "fleet-orders", "commands", "key-lookup", "latency", "change-size"],
    *["scale", "baseline", "baseline-ecdsa", "baseline-queries", "baseline-change"],
    *distance.SUBJECTS,
]


def render(data: tables.Data, build: str, baseline: str) -> str:
    missing = [section for section in SECTIONS if section not in data]
    missing += [f"scale with {algorithm}" for algorithm in ALGORITHMS if algorithm not in data.get("scale", {})]
    missing += [f"latency ({row['error']})" for row in data.get("latency", []) if "error" in row]
    if missing:
        raise Failure(f"these results are missing: {', '.join(missing)}. benches/README.md has the commands")
    machine, runs = data["environment"], data["runs"]
    others = (f"{name} {version}" for name, version in machine["versions"].items() if name != "Torrens")
    return string.Template((HERE / "benchmarks.md.in").read_text()).substitute(
        machine,
        build=build,
        baseline_name=baseline,
        servers=", ".join(others),
        date=max(run["date"] for run in runs.values()),
        names=f"{runs['queries']['options']['names']:,}",
        latency_delay=runs["latency"]["options"]["delay"],
        change_delay=runs["change-size"]["options"]["delay"],
        resigning_seconds=runs["scale"]["options"]["resigning_seconds"],
        queries=tables.queries(data),
        writes=tables.writes(data),
        latency=tables.latency(data),
        change_size=tables.change_size(data),
        commands=tables.commands(data),
        scale_ed25519=tables.scale(data, "ed25519"),
        scale_ecdsa=tables.scale(data, "ecdsa"),
        baseline=tables.baseline(data, with_times=False),
        congestion_control={"reno": "Reno", "cubic": "CUBIC"}[runs["wan"]["options"]["congestion_control"]],
        sync_timeout=runs["state-sync"]["options"]["wan_timeout"],
        **{name.replace("-", "_"): tables.distance(data, name, baseline) for name in distance.SUBJECTS},
    )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("results", type=Path, help="the file that --results wrote")
    parser.add_argument("--build", required=True, help="the Cargo profile of the measured binary, such as release")
    parser.add_argument("--baseline", required=True, metavar="NAME", help="the release or commit of the baseline")
    parser.add_argument("--out", type=Path, default=HERE.parents[1] / "docs", help="the directory (default: docs)")
    options = parser.parse_args()
    data = results.read(options.results)
    page, picture = render(data, options.build, options.baseline), plot.svg(data["change-size"])
    (options.out / "benchmarks.md").write_text(page)
    (options.out / "change-latency.svg").write_text(picture)


if __name__ == "__main__":
    try:
        main()
    except (Failure, OSError) as error:
        sys.exit(f"error: {error}")
