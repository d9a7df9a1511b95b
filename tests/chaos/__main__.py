"""Runs each seed in a sandbox of its own, and checks the histories."""

import argparse
import os
import shutil
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

from chaos import checker, history, plan, scenario
from lab import sandbox

_ROUNDS = 3
_SECONDS_PER_ROUND = 400


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python3 -m chaos", description=__doc__)
    parser.add_argument("--binary", type=Path, default="target/debug/torrens", help="the torrens program")
    parser.add_argument("--out", type=Path, default="target/tmp/chaos", help="directory for the files of failed seeds")
    parser.add_argument("--seed", type=int, default=0, help="first seed")
    parser.add_argument("--seeds", type=int, default=1, help="number of seeds")
    parser.add_argument("--replicas", type=int, default=4, choices=range(4, 17), metavar="N", help="number of founders")
    parser.add_argument("--rounds", type=int, default=_ROUNDS, help="proposals for each seed")
    parser.add_argument("--faults", nargs="+", default=list(plan.FAULTS), choices=list(plan.FAULTS))
    parser.add_argument("--jobs", type=int, default=1, help="seeds that run at once")
    parser.add_argument("--keep", action="store_true", help="keep the files of seeds that pass")
    parser.add_argument("--list", action="store_true", help="only print the plans")
    parser.add_argument("--worker", action="store_true", help=argparse.SUPPRESS)
    return parser.parse_args()


def replay_command(options: argparse.Namespace, seed: int) -> str:
    words = [f"PATH={Path(shutil.which('unbound') or '/usr/sbin/unbound').parent}:$PATH PYTHONPATH=tests"]
    words += [f"python3 -m chaos --seed {seed} --replicas {options.replicas} --binary {options.binary}"]
    words += [f"--rounds {options.rounds}"] if options.rounds != _ROUNDS else []
    words += ["--faults", *options.faults] if options.faults != list(plan.FAULTS) else []
    return " ".join(words)


def describe(options: argparse.Namespace, seed: int) -> str:
    drawn = plan.draw(seed, options.replicas, options.rounds, options.faults)
    rounds = (f"\n  {step}\n    with {work}" for step, work in zip(drawn.rounds, drawn.workloads, strict=True))
    upgrade = "" if drawn.upgrade_round is None else f", version {plan.OLDER_VERSION} until round {drawn.upgrade_round}"
    restores = f"\n  {drawn.restores}" if drawn.restores else ""
    return f"  {drawn.replicas} replicas, {drawn.algorithm}{upgrade}" + "".join(rounds) + restores


def software_faults(log: Path) -> list[str]:
    """A replica survives these by reloading, so only its log shows them."""
    lines = log.read_text(errors="replace").splitlines()
    return [line for line in lines if "panicked at" in line or "the replica has halted" in line]


def run_seed(options: argparse.Namespace, seed: int) -> bool:
    directory = Path(tempfile.mkdtemp(dir=options.out, prefix=f"n{options.replicas}-seed{seed}-"))
    limit = ["timeout", "--foreground", "--signal=KILL", str(_SECONDS_PER_ROUND * (options.rounds + 1))]
    command = [sys.executable, "-B", "-m", "chaos", *sys.argv[1:], "--worker", f"--seed={seed}", f"--out={directory}"]
    started = time.monotonic()
    with (directory / "worker.log").open("w") as log:
        worker = subprocess.Popen([*limit, *command], stdin=subprocess.DEVNULL, stdout=log, stderr=log)
    _, status, usage = os.wait4(worker.pid, 0)
    worker.returncode = os.waitstatus_to_exitcode(status)

    file = directory / "history.jsonl"
    events = history.load(file) if file.exists() else []
    failures = checker.violations(events)
    failures += [f"{log.stem}: {line}" for log in directory.glob("**/logs/*.log") for line in software_faults(log)]
    if worker.returncode != 0:
        failures.append(f"the run ended with {worker.returncode}:\n{(directory / 'worker.log').read_text()}")
    cost = f"{time.monotonic() - started:.0f} s, {usage.ru_utime + usage.ru_stime:.0f} s of CPU"
    lines = [f"seed {seed}: {'FAILED' if failures else 'ok'} ({cost}): {checker.summary(events)}"]
    if failures:
        lines += [describe(options, seed), *(f"  - {failure}" for failure in failures[:10])]
        lines.append(f"  replay: {replay_command(options, seed)}")
    if failures or options.keep:
        lines.append(f"  history and logs: {directory}")
    else:
        shutil.rmtree(directory)
    print("\n".join(lines), flush=True)
    return not failures


def main() -> int:
    options = parse_arguments()
    seeds = range(options.seed, options.seed + options.seeds)
    if options.list:
        print("\n".join(f"seed {seed}:\n{describe(options, seed)}" for seed in seeds))
        return 0
    if os.geteuid() != 0:
        sys.exit("The chaos test mounts loop devices. Run it as root.")
    if options.worker:
        sandbox.enter()
        drawn = plan.draw(options.seed, options.replicas, options.rounds, options.faults)
        scenario.run(drawn, options.out, options.binary)
        return 0

    options.out.mkdir(parents=True, exist_ok=True)
    pool = ThreadPoolExecutor(options.jobs)
    try:
        failed = [
            seed for seed, passed in zip(seeds, pool.map(partial(run_seed, options), seeds), strict=True) if not passed
        ]
    finally:
        pool.shutdown(cancel_futures=True)
    print(f"{len(seeds) - len(failed)} of {len(seeds)} seeds passed" + (f"; failed: {failed}" if failed else ""))
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
