"""Compare Torrens with BIND, Knot, NSD and Pebble on this machine, and measure its latency under link delay.

Starts each server in turn on 127.0.0.1 or in private network namespaces, measures it and stops it. Tables go to
standard output and progress to standard error. benches/README.md describes the method.
Use a release build and an otherwise idle machine.
"""

import sys

sys.dont_write_bytecode = True

import argparse
import importlib.util
import json
import os
import shutil
import signal
import tempfile
from pathlib import Path

import agent
import baseline
import change_size
import commands
import distance
import fleet_orders
import issuance
import key_lookup
import latency
import queries
import report
import scale
import updates
from processes import PORTS_PER_REPLICA, Failure, progress
from results import Results

EXAMPLES = """\
examples:
  /usr/bin/python3 benches/compare target/release/torrens
  /usr/bin/python3 benches/compare target/release/torrens --only queries --names 1000000 --seconds 20
  /usr/bin/python3 benches/compare target/release/torrens --only updates acme --json > results.json
  /usr/bin/python3 benches/compare target/release/torrens --baseline old/torrens
  /usr/bin/python3 benches/compare target/release/torrens --only latency --replicas 4 --down 0 --delay 100
  /usr/bin/python3 benches/compare target/release/torrens --only latency commands --baseline old/torrens
  /usr/bin/python3 benches/compare target/release/torrens --only scale --ecdsa-names --results results.json
  /usr/bin/python3 benches/compare target/release/torrens --only wan --members 7 --logs logs
  /usr/bin/python3 benches/compare target/release/torrens --only round-trips slow-link --baseline old/torrens

Debian packages: bind9 bind9-utils bind9-dnsutils knot nsd dnsperf pebble openssl openssh-client iproute2 python3-acme
"""

SUBJECTS = {
    "queries": queries,
    "updates": updates,
    "agent": agent,
    "acme": issuance,
    "fleet-orders": fleet_orders,
    "commands": commands,
    "key-lookup": key_lookup,
    "latency": latency,
    "change-size": change_size,
    "scale": scale,
    **distance.SUBJECTS,
}
# These take long or need network namespaces, so only --only selects them.
OPTIONAL_SUBJECTS = ["scale", *distance.SUBJECTS]
# These measure both binaries if there is a baseline.
PAIRED_SUBJECTS = ["commands", "latency", *distance.SUBJECTS]
# With a baseline, these subjects give other sections.
BASELINE_SECTIONS = {
    "updates": {"baseline": baseline.measure_updates, "baseline-ecdsa": baseline.measure_ecdsa_updates},
    "agent": {"baseline-agent": baseline.measure_agent},
    "queries": {"baseline-queries": baseline.measure_queries},
    "change-size": {"baseline-change": baseline.measure_change},
}
BASELINE_SUBJECTS = [*BASELINE_SECTIONS, *PAIRED_SUBJECTS]


def positive(text):
    if not text.isdecimal() or int(text) == 0:
        raise argparse.ArgumentTypeError(f"{text!r} is not a positive integer")
    return int(text)


def parse_arguments():
    parser = argparse.ArgumentParser(
        prog="benches/compare",
        description=__doc__,
        epilog=EXAMPLES,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )

    def number(flag, default, description):
        parser.add_argument(
            flag, type=positive, default=default, metavar="N", help=f"{description} (default: {default})"
        )

    def several(flag, default, description, nargs="+", **settings):
        description += f" (default: {' '.join(map(str, default))})"
        parser.add_argument(flag, nargs=nargs, default=default, help=description, **settings)

    parser.add_argument("torrens", type=Path, help="path of the torrens binary")
    parser.add_argument(
        "--only",
        nargs="+",
        choices=SUBJECTS,
        help=f"measure only these (default: all but {', '.join(OPTIONAL_SUBJECTS)})",
    )
    parser.add_argument(
        "--baseline",
        type=Path,
        metavar="TORRENS",
        help=f"compare with this other torrens binary: updates, or with --only any of {', '.join(BASELINE_SUBJECTS)}",
    )
    parser.add_argument(
        "--curves", choices=["baseline", "candidate"], help="found this binary's clusters without post-quantum keys"
    )
    number("--rounds", 5, "measurements of each binary with --baseline")
    number("--seconds", 5, "duration of each query and update measurement")
    number("--names", 100_000, "names in the zone that is queried")
    number("--concurrent-updates", 64, "concurrency of the second update measurement")
    number("--agent-updates", 1000, "RFC 2136 updates to one title, through the agent")
    number("--agent-concurrency", 32, "how many of those are outstanding at a time")
    number("--acme-clients", 16, "concurrency of the second ACME measurement")
    number("--certificates", 128, "certificates per ACME measurement")
    number("--fleet-orders", 1000, "ACME orders for one title")
    number("--fleet-clients", 50, "concurrency of those orders")
    number("--calls", 9, "commands: calls of each command")
    number("--lookups", 50, "key-lookup: calls of each command")
    number("--hosts", 10_000, "commands: hosts for `title set --file`")
    number("--delay", 50, "latency, change-size: one-way delay between replicas, in milliseconds")
    number("--latency-seconds", 30, "latency: duration of each measurement")
    several("--replicas", [4, 7, 16], "latency: cluster sizes", type=positive, metavar="N")
    several("--down", ["0", "f"], "latency: replicas that are down", choices=["0", "f"])
    several("--workloads", list(latency.WORKLOADS), "latency: what is signed", choices=latency.WORKLOADS)
    several("--clients", [1, 16], "latency: concurrent clients", type=positive, metavar="N")
    sizes = {"type": positive, "metavar": "N"}
    several("--change-sizes", [1, 3, 10, 30, 100, 250, 500, 1000, 3000, 10_000], "change-size: hosts", **sizes)
    number("--change-calls", 3, f"change-size: changes of each size up to {change_size.REPEATED_UP_TO} hosts")
    several("--ed25519-names", [100_000, 1_000_000], "scale: sizes of Ed25519 zones, or none", "*", **sizes)
    several("--ecdsa-names", [10_000, 100_000], "scale: sizes of ECDSA zones, or none", "*", **sizes)
    several("--steps", list(scale.STEPS), "scale: what to measure; founding always runs", choices=scale.STEPS)
    number("--scale-seconds", 20, "scale: duration of each update measurement")
    number("--resigning-seconds", 120, "scale: how long re-signing may continue after the updates")
    number("--step-timeout", 7200, "scale: seconds to wait for a server")
    several("--members", [4, 7], "wan, minimum: cluster sizes", type=int, choices=range(4, 8))
    number("--minimum-percent", 100, "minimum: the links' rate, in percent of the documented minimum")
    number("--wan-timeout", 300, "emulated network: seconds after which a step counts as unfinished")
    parser.add_argument(
        "--congestion-control", choices=["reno", "cubic"], default="reno", help="emulated network (default: reno)"
    )
    parser.add_argument("--logs", type=Path, metavar="DIR", help="emulated network: keep the logs in this directory")
    parser.add_argument(
        "--results", type=Path, metavar="FILE", help="add the results to this JSON file, of one machine and binary"
    )
    number("--port-base", 25300, "first of the ports to use: 20 per replica, and at least 100")
    parser.add_argument("--dir", type=Path, help="parent of the temporary directory; its disk affects the update rate")
    parser.add_argument(
        "--testbed-arg", action="append", default=[], metavar="ARG", help="extra argument for `torrens testbed`"
    )
    parser.add_argument("--json", action="store_true", help="print one JSON object instead of Markdown")
    options = parser.parse_args()
    for binary in filter(None, [options.torrens, options.baseline]):
        if not binary.is_file() or not os.access(binary, os.X_OK):
            parser.error(f"{binary} is not an executable file")
    usual = [name for name in SUBJECTS if name not in OPTIONAL_SUBJECTS]
    options.only = options.only or (["updates"] if options.baseline else usual)
    if options.baseline and not set(options.only) <= set(BASELINE_SUBJECTS):
        parser.error(f"--baseline applies only to these subjects: {', '.join(BASELINE_SUBJECTS)}")
    if options.curves and not options.baseline:
        parser.error("--curves needs --baseline")
    if min(options.replicas) < 4:
        parser.error("--replicas must be at least 4")
    ports = max(100, PORTS_PER_REPLICA * max(options.replicas) if "latency" in options.only else 0)
    if options.port_base + ports > 65536:
        parser.error(f"--port-base must be at most {65536 - ports}")
    options.torrens = options.torrens.resolve()
    options.baseline = options.baseline and options.baseline.resolve()
    return options


def check_tools(subjects):
    # Debian installs the DNS servers outside an ordinary user's PATH.
    os.environ["PATH"] += os.pathsep + "/usr/sbin"
    tools = {tool: package for subject in subjects.values() for tool, package in subject.TOOLS.items()}
    missing = {package for tool, package in tools.items() if not shutil.which(tool)}
    if "pebble" in tools and not importlib.util.find_spec("acme"):
        missing.add("python3-acme (and run this with /usr/bin/python3)")
    if missing:
        raise Failure(f"install these Debian packages: {', '.join(sorted(missing))}")


def sections(options, subjects):
    """Yields the name of each section of the results, and the function that measures it."""
    for name, subject in subjects.items():
        if options.baseline and name in BASELINE_SECTIONS:
            yield from BASELINE_SECTIONS[name].items()
        else:
            yield name, subject.measure


def main():
    options = parse_arguments()
    subjects = {name: subject for name, subject in SUBJECTS.items() if name in options.only}
    check_tools({name: subject for name, subject in subjects.items() if not (options.baseline and name == "updates")})
    results, status = Results(options, report.environment(options.torrens)), 0
    with tempfile.TemporaryDirectory(prefix="torrens-compare-", dir=options.dir) as work:
        # Commands keep their state, and the scratch copy of a backup, there too.
        os.environ["XDG_STATE_HOME"] = os.environ["TMPDIR"] = str(Path(work).resolve())
        for name, measure in sections(options, subjects):
            directory = Path(work, name).resolve()
            directory.mkdir()
            try:
                if name == "scale":
                    measure(options, directory, results)
                else:
                    results.record(name, measure(options, directory))
            except Failure as error:
                print(f"error: {name}: {error}", file=sys.stderr)
                status = 1
    for row in results.data.get("latency", []) if "latency" in subjects else []:
        if "error" in row:
            print(f"error: latency: {row['error']}", file=sys.stderr)
            status = 1
    for name in subjects.keys() & distance.SUBJECTS:
        # A baseline that does not complete is a result.
        if any("error" in row and row["binary"] == "candidate" for row in results.data.get(name, [])):
            print(f"error: {name}: the scenario did not complete", file=sys.stderr)
            status = 1
    progress("done")
    print(json.dumps(results.data, indent=2) if options.json else report.markdown(results.data))
    return status


if __name__ == "__main__":
    # Unwind on these signals too, so that the servers are stopped.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    signal.signal(signal.SIGHUP, signal.default_int_handler)
    try:
        sys.exit(main())
    except (Failure, OSError) as error:
        sys.exit(f"error: {error}")
    except KeyboardInterrupt:
        sys.exit(130)
