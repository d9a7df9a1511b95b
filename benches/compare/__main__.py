"""Compare Torrens with BIND, Knot, NSD and Pebble on this machine.

Starts each server in turn on 127.0.0.1, measures it and stops it. Tables go to standard output and progress to
standard error. docs/benchmarks.md describes the method. Use a release build and an otherwise idle machine.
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
import fleet_orders
import issuance
import queries
import report
import updates
from processes import Failure, progress

EXAMPLES = """\
examples:
  /usr/bin/python3 benches/compare target/release/torrens
  /usr/bin/python3 benches/compare target/release/torrens --only queries --names 1000000 --seconds 20
  /usr/bin/python3 benches/compare target/release/torrens --only updates acme --json > results.json
  /usr/bin/python3 benches/compare target/release/torrens --baseline old/torrens

Debian packages: bind9 bind9-utils bind9-dnsutils knot nsd dnsperf pebble openssl python3-acme
"""

SUBJECTS = {"queries": queries, "updates": updates, "agent": agent, "acme": issuance, "fleet-orders": fleet_orders}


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

    parser.add_argument("torrens", type=Path, help="path of the torrens binary")
    what = parser.add_mutually_exclusive_group()
    what.add_argument("--only", nargs="+", choices=SUBJECTS, default=list(SUBJECTS), help="measure only these")
    what.add_argument(
        "--baseline", type=Path, metavar="TORRENS", help="only compare the update rate with this other torrens binary"
    )
    number("--rounds", 5, "runs of each binary with --baseline")
    number("--seconds", 5, "duration of each query and update measurement")
    number("--names", 100_000, "names in the zone that is queried")
    number("--concurrent-updates", 64, "concurrency of the second update measurement")
    number("--agent-updates", 1000, "RFC 2136 updates to one title, through the agent")
    number("--agent-concurrency", 32, "how many of those are outstanding at a time")
    number("--acme-clients", 16, "concurrency of the second ACME measurement")
    number("--certificates", 128, "certificates per ACME measurement")
    number("--fleet-orders", 1000, "ACME orders for one title")
    number("--fleet-clients", 50, "concurrency of those orders")
    number("--port-base", 25300, "first of the 100 ports to use")
    parser.add_argument("--dir", type=Path, help="parent of the temporary directory; its disk affects the update rate")
    parser.add_argument(
        "--testbed-arg", action="append", default=[], metavar="ARG", help="extra argument for `torrens testbed`"
    )
    parser.add_argument("--json", action="store_true", help="print one JSON object instead of Markdown")
    options = parser.parse_args()
    for binary in filter(None, [options.torrens, options.baseline]):
        if not binary.is_file() or not os.access(binary, os.X_OK):
            parser.error(f"{binary} is not an executable file")
    if options.port_base > 65436:
        parser.error("--port-base must be at most 65436")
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


def main():
    options = parse_arguments()
    subjects = {name: subject for name, subject in SUBJECTS.items() if name in options.only}
    if options.baseline:
        subjects = {"baseline": baseline}
    check_tools(subjects)
    results, status = {"environment": report.environment(options.torrens)}, 0
    with tempfile.TemporaryDirectory(prefix="torrens-compare-", dir=options.dir) as work:
        for name, subject in subjects.items():
            directory = Path(work, name).resolve()
            directory.mkdir()
            try:
                results[name] = subject.measure(options, directory)
            except Failure as error:
                print(f"error: {name}: {error}", file=sys.stderr)
                status = 1
    progress("done")
    print(json.dumps(results, indent=2) if options.json else report.markdown(results))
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
