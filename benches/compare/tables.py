"""Compact Markdown tables, as docs/reference/benchmarks.md has them. Each function takes all results."""

from collections.abc import Iterable, Sequence
from typing import Any

from usage import REPLICAS

Data = dict[str, Any]
LABELS = {"ed25519": "Ed25519", "ecdsa": "ECDSA", "certificate": "Certificate"}
# Each row's step, and the prefix of its figures.
SCALE_ROWS = {
    "Founding": ("founding", ""),
    "Restart": ("restart", ""),
    "State sync, lost disk": ("lost-disk", ""),
    "State sync, long outage": ("outage", ""),
    "Backup": ("backup", ""),
    "Verifying the backup": ("backup", "verify_"),
    "Transfer to Knot": ("transfer", ""),
    "One update": ("update", ""),
    "One update during re-signing": ("resigning", ""),
}


def number(value: float) -> str:
    """Three significant digits."""
    rounded = float(f"{value:.3g}")
    return f"{rounded:,.0f}" if rounded >= 100 else f"{rounded:g}"


def duration(microseconds: float) -> str:
    for least, size, unit in [(300e6, 60e6, "min"), (1e6, 1e6, "s"), (1e3, 1e3, "ms")]:
        if microseconds >= least:
            return f"{number(microseconds / size)} {unit}"
    return f"{number(microseconds)} µs"


def grid(heading: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    lines = [heading, ["---"] + ["--:"] * (len(heading) - 1), *rows]
    return "\n".join(f"| {' | '.join(cells)} |" for cells in lines)


def failures(count: int) -> str:
    return f" ({count:,} failed)" if count else ""


def rate(result: Data) -> str:
    return number(result["per_second"]) + failures(result.get("failed", 0))


def clients(count: object) -> str:
    return "1 client" if str(count) == "1" else f"{count} clients"


def queries(data: Data) -> str:
    rows = []
    for case, servers in data["queries"].items():
        rows.append([f"{'Existing names' if case == 'positive' else case}, per second", *map(rate, servers.values())])
        ratios = [number(servers["Torrens"]["per_second"] / it["per_second"]) for it in servers.values()]
        rows.append(["Ratio", "", *ratios[1:]])
        rows.append(["CPU time", *(duration(it["cpu_us"]) for it in servers.values())])
    return grid(["", *data["queries"]["positive"]], rows)


def writes(data: Data) -> str:
    cases = [(f"Updates, {clients(level)}", servers) for level, servers in data["updates"].items()]
    cases.append(("RFC 2136 updates to one title", list(data["agent"].values())[-1]))
    cases += [(f"Certificates, {clients(level)}", servers) for level, servers in data["acme"].items()]
    cases += [("ACME orders for one title", servers) for servers in data["fleet-orders"].values()]
    rows = []
    for case, servers in cases:
        ours = servers["Torrens"]
        own = [case, rate(ours), duration(ours["cpu_us"] / REPLICAS)]
        for name, other in servers.items():
            if other is not ours:
                ratio = number(ours["per_second"] / other["per_second"])
                rows.append([*own, name, rate(other), duration(other["cpu_us"]), ratio])
                own = [""] * len(own)
    return grid(["Workload", "Per second", "CPU per replica", "Other server", "Per second", "CPU", "Rate ratio"], rows)


def latency(data: Data) -> str:
    cases: dict[tuple[int, ...], dict[str, str]] = {}
    for row in data["latency"]:
        if row["binary"] == "candidate":
            cell = f"{number(row['p50_ms'])} / {number(row['p99_ms'])}{failures(sum(row['failures'].values()))}"
            cases.setdefault((row["replicas"], row["down"], row["clients"]), {})[row["workload"]] = cell
    rows = ([*map(str, case), *(cells.get(name, "") for name in LABELS)] for case, cells in sorted(cases.items()))
    return grid(["Replicas", "Down", "Clients", *LABELS.values()], rows)


def change_size(data: Data) -> str:
    sizes = sorted({row["hosts"] for row in data["change-size"]})
    rows: dict[str, list[str]] = {}
    for row in data["change-size"]:
        label = LABELS[row["algorithm"]]
        rows.setdefault(f"{label}, seconds", []).append(number(row["seconds"]))
        rows.setdefault(f"{label}, rounds", []).append(number(row["rounds"]))
    return grid(["Hosts", *(f"{size:,}" for size in sizes)], ([label, *cells] for label, cells in rows.items()))


def commands(data: Data) -> str:
    rows = [row for row in data["commands"] if row["binary"] == "candidate"] + data["key-lookup"]
    return grid(["Command", "Median"], ([row["command"], duration(1000 * row["p50_ms"])] for row in rows))


def scale(data: Data, algorithm: str) -> str:
    clusters = sorted((int(names), steps) for names, steps in data["scale"][algorithm].items())
    rows = []
    for label, (step, prefix) in SCALE_ROWS.items():
        row, found = [label], []
        for _, steps in clusters:
            if step not in steps:
                row += ["not measured", "", ""]
                continue
            seconds, cpu, peak = (steps[step][prefix + key] for key in ("seconds", "cpu_seconds", "peak_mib"))
            row += [duration(1e6 * seconds), duration(1e6 * cpu), number(peak)]
            found.append(seconds)
        rows.append([*row, number(found[-1] / found[0]) if len(found) == len(clusters) > 1 else ""])
    heading = [cell for names, _ in clusters for cell in (f"{names:,} names", "CPU", "MiB")]
    return grid([LABELS[algorithm], *heading, "Time ratio"], rows)


def baseline(data: Data, with_times: bool = True) -> str:
    """Empty if nothing was compared."""
    rows = []

    def add(label: str, pair: Data, key: str, to_microseconds: float) -> None:
        old, new = (pair[name][key] * to_microseconds for name in ("baseline", "candidate"))
        failed = failures(sum(pair[name]["failed"] for name in ("baseline", "candidate")))
        rows.append([label + failed, duration(old), duration(new), number(new / old)])

    for section, label in {"baseline": "Ed25519", "baseline-ecdsa": "ECDSA"}.items():
        for level, pair in data.get(section, {}).items():
            add(f"{label} update, {clients(level)}: CPU per replica", pair, "cpu_us", 1 / REPLICAS)
            if label == "ECDSA":
                add(f"{label} update, {clients(level)}: core thread's CPU", pair, "core_thread_us", 1 / REPLICAS)
    for case, pair in data.get("baseline-agent", {}).items():
        add(f"RFC 2136 update, {case.partition(', ')[2]}: CPU per replica", pair, "cpu_us", 1 / REPLICAS)
    for case, pair in data.get("baseline-queries", {}).items():
        add(f"Query, {case}: CPU", pair, "cpu_us", 1)
    for algorithm, pair in data.get("baseline-change", {}).items():
        add(f"One {LABELS[algorithm]} change, link delay: latency", pair, "p50_ms", 1000)
    if rows and not with_times:
        return grid(["", "Ratio"], ([row[0], row[-1]] for row in rows))
    return grid(["", "Baseline", "This build", "Ratio"], rows) if rows else ""


def distance(data: Data, section: str, baseline_name: str = "Baseline") -> str:
    """One column for each cluster size and binary."""
    runs = data[section]

    def heading(run: Data) -> str:
        binary = baseline_name if run["binary"] == "baseline" else "This build"
        size = f", n = {run['members']}" if len({it["members"] for it in runs}) > 1 else ""
        return binary + size + (" (unfinished)" if "error" in run else "")

    # An unfinished run lacks some figures, so the longest one gives the order.
    figures = [run["figures"] for run in runs]
    labels = dict.fromkeys(label for column in sorted(figures, key=len, reverse=True) for label in column)
    rows = ([label, *(number(column[label]) if label in column else "" for column in figures)] for label in labels)
    return grid(["Seconds" if section == "wan" else "", *map(heading, runs)], rows)
