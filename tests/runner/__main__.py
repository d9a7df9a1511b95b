"""Runs a suite of the Rust tests. Options that it does not know go to `cargo test`."""

import argparse
import os
import subprocess
import sys
import tempfile
import tomllib
from concurrent.futures import ThreadPoolExecutor, as_completed
from pathlib import Path

from runner import execution, suites


def main() -> int:
    parser = argparse.ArgumentParser(prog="runner", description=__doc__, allow_abbrev=False)
    parser.add_argument("suite", choices=["core", "rest", "all", "long"])
    parser.add_argument("--filter", default="", help="regular expression for 'EXECUTABLE TEST'")
    # One more process than cores keeps the processor busy while a test waits for a server.
    parser.add_argument("--jobs", type=int, default=os.environ.get("RUST_TEST_THREADS", (os.cpu_count() or 1) + 1))
    args, cargo_options = parser.parse_known_args()
    try:
        executables = suites.build(cargo_options)
    except subprocess.CalledProcessError as error:
        return error.returncode
    batches = [batch for executable in executables for batch in suites.select(executable, args.suite, args.filter)]
    total = sum(len(batch.tests) for batch in batches)

    results: list[execution.Result] = []
    with tempfile.NamedTemporaryFile("r") as skips, ThreadPoolExecutor(args.jobs) as pool:
        defaults = tomllib.loads(Path(".cargo/config.toml").read_text())["env"]
        environment = {**defaults, **os.environ, "TORRENS_SKIPPED_TESTS": skips.name}
        try:
            for done in as_completed([pool.submit(execution.run, batch, environment) for batch in batches]):
                for result in done.result():
                    results.append(result)
                    verdict = "FAILED" if result.failure else "ok"
                    print(f"[{len(results)}/{total}] {verdict} {result.seconds:.1f} s {result.test}", flush=True)
                for output in {result.failure for result in done.result() if result.failure}:
                    print(output, flush=True)
        finally:
            pool.shutdown(cancel_futures=True)
        skipped = sorted(set(skips.read().splitlines()))

    record = Path(os.environ.get("CARGO_TARGET_DIR", "target"), "tmp", f"durations-{args.suite}.txt")
    record.write_text("".join(f"{it.seconds:.2f} {it.test}\n" for it in sorted(results, key=lambda it: -it.seconds)))
    failed = [f"FAILED {result.test}" for result in results if result.failure]
    print(f"The durations are in {record}.", *skipped, *failed, sep="\n")
    print(f"{total - len(failed) - len(skipped)} passed, {len(failed)} failed, {len(skipped)} skipped")
    return 1 if failed or not total else 0


sys.exit(main())
