"""Describes the machine and formats results as Markdown."""

import os
import platform
import re
import shutil
import subprocess
from pathlib import Path

import distance
import tables
from tables import duration, number
from usage import REPLICAS

# For each subject: its title, and the heading of the column that names the case.
TABLES = {
    "queries": ("Signed UDP queries", "Answer"),
    "updates": ("Updates", "Concurrent updates"),
    "agent": ("RFC 2136 updates to one title", "Timed until"),
    "acme": ("ACME certificates", "Concurrent clients"),
    "fleet-orders": ("ACME orders for one title", "Orders"),
}


def version(*command):
    done = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    match = re.search(r"\d+\.\d+\.\d+", done.stdout)
    return match[0] if match else "unknown"


def environment(torrens):
    model = re.search(r"model name\s*: (.*)", Path("/proc/cpuinfo").read_text())
    commands = {
        "Torrens": (torrens, "--version"),
        "BIND": ("named", "-v"),
        "Knot": ("knotd", "-V"),
        "NSD": ("nsd", "-v"),
        "Pebble": ("dpkg-query", "--show", "pebble"),
    }
    return {
        "cpu": model[1] if model else platform.machine(),
        "cores": len(os.sched_getaffinity(0)),
        "memory_gib": round(os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") / 2**30),
        "kernel": platform.release(),
        "load_average": round(os.getloadavg()[0], 2),
        "versions": {name: version(*command) for name, command in commands.items() if shutil.which(command[0])},
    }


def ratio(ours, theirs, key):
    return "" if theirs is ours or not theirs[key] else number(ours[key] / theirs[key])


def table(heading, cases, replicas):
    rows = []
    for case, servers in cases.items():
        for name, result in servers.items():
            row = {
                heading: case,
                "Server": name,
                "Per second": number(result["per_second"]),
                "Rate, Torrens / server": ratio(servers["Torrens"], result, "per_second"),
                "CPU time each": duration(result["cpu_us"]),
                "Per replica": duration(result["cpu_us"] / replicas) if name == "Torrens" else "",
                "CPU time, Torrens / server": ratio(servers["Torrens"], result, "cpu_us"),
                "Cores used": f"{result['cores']:.2f}",
            }
            if "p50_ms" in result:
                row["Latency, p50"] = duration(1000 * result["p50_ms"])
            if "failed" in result:
                row["Lost or failed"] = str(result["failed"])
            if other := result.get("other_title"):
                row["Another title, p50"] = duration(1000 * other["p50_ms"])
                row["Another title, max"] = duration(1000 * other["max_ms"])
            rows.append(row)
    return format_rows(rows)


def baseline_table(cases):
    rows = [
        {
            "Concurrent updates": case,
            "Binary": name,
            "Per second, median": number(result[name]["per_second"]),
            "Range": "–".join(number(bound(result[name]["rates"])) for bound in (min, max)),
            "Candidate / baseline": number(result["ratio"]) if name == "candidate" else "",
            "CPU time each, median": duration(result[name]["cpu_us"]),
            "Failed": str(result[name]["failed"]),
        }
        for case, result in cases.items()
        for name in ("baseline", "candidate")
    ]
    return format_rows(rows)


def latency_cells(result):
    case = {key.capitalize(): str(result[key]) for key in ("workload", "replicas", "down", "clients")}
    return case, {
        "p50": duration(1000 * result["p50_ms"]),
        "p99": duration(1000 * result["p99_ms"]),
        "p50 in delays": f"{result['p50_delays']:.1f}",
        "Ordered, p50": duration(1000 * result["ordered_p50_ms"]),
        "Samples": str(result["samples"]),
        "Failed": str(sum(result["failures"].values())),
        "Cores used": f"{result['cores']:.2f}",
        "Actual delay": duration(1000 * result["actual_delay_ms"]),
    }


def command_cells(result):
    case = {"Command": result["command"], "Calls": str(len(result["times_ms"]))}
    return case, {"p50": duration(1000 * result["p50_ms"]), "Maximum": duration(1000 * result["max_ms"])}


def lookup_cells(result):
    case, figures = command_cells(result)
    return case | figures | {"p50 / delv": number(result["ratio"])}


def timing_table(results, cells):
    """`cells` returns the cells that name a result's case, and its figures. Each baseline precedes its candidate."""
    cases, rows = {}, []
    for result in results:
        cases.setdefault(tuple(cells(result)[0].values()), {})[result["binary"]] = result
    compared = any("baseline" in binaries for binaries in cases.values())
    for binaries in cases.values():
        for name, result in binaries.items():
            case, figures = cells(result)
            if compared:
                case["Binary"] = name
                figures["p50 / baseline"] = ratio(result, binaries.get("baseline", result), "p50_ms")
            rows.append(case | figures)
    return format_rows(rows)


def format_rows(rows):
    alignment = ["---", "---"] + ["--:"] * (len(rows[0]) - 2)
    return "\n".join(f"| {' | '.join(cells)} |" for cells in [rows[0], alignment, *(row.values() for row in rows)])


def markdown(results):
    machine = results["environment"]
    versions = ", ".join(f"{name} {version}" for name, version in machine["versions"].items())
    parts = [
        f"{machine['cpu']}, {machine['cores']} cores, Linux {machine['kernel']}, "
        f"load average {machine['load_average']} before the run.\n{versions}."
    ]
    for subject, (title, heading) in TABLES.items():
        if subject in results:
            parts += [f"## {title}", table(heading, results[subject], 1 if subject == "queries" else REPLICAS)]
    if "baseline" in results:
        parts += ["## Updates, compared with the baseline", baseline_table(results["baseline"])]
    if "baseline-agent" in results:
        parts += ["## The agent, compared with the baseline", baseline_table(results["baseline-agent"])]
    if costs := tables.baseline(results):
        parts += ["## Costs, compared with the baseline", costs]
    if "change-size" in results:
        parts += ["## Size of a change", tables.change_size(results)]
    if "scale" in results:
        parts += ["## Large registries", *(tables.scale(results, algorithm) for algorithm in results["scale"])]
    if "commands" in results:
        parts += ["## Commands", timing_table(results["commands"], command_cells)]
    if "key-lookup" in results:
        parts += ["## Key lookup", format_rows([lookup_cells(result) for result in results["key-lookup"]])]
    if measured := [result for result in results.get("latency", []) if "error" not in result]:
        title = f"## Latency with {measured[0]['delay_ms']} ms one way between replicas"
        parts += [title, timing_table(measured, latency_cells)]
    for subject in distance.SUBJECTS:
        if subject in results:
            parts += [f"## Emulated network: {subject}", tables.distance(results, subject)]
    return "\n\n".join(parts)
