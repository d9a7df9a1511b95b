"""Checks that a replica's resources level off, or measures its running costs.

The samples have each step's metrics, file sizes and allocations by size class. If "memory" grows but "allocated" does
not, the heap is fragmenting. "Releasable" counts the free pages that the next checkpoint returns.
"""

import argparse
import shutil
import sys
import tempfile
from pathlib import Path

from lab import sandbox
from lab.cluster import ALGORITHMS
from lab.lab import Lab
from wear import costs, growth, soak


def main() -> None:
    parser = argparse.ArgumentParser(prog="python3 -m wear", description=__doc__)
    parser.add_argument("--binary", type=Path, default="target/debug/torrens", help="the torrens program")
    parser.add_argument("--out", type=Path, default="target/tmp/wear", help="directory for samples and failed runs")
    parser.add_argument("--scale", type=int, default=1, help="multiplies the length of the run")
    parser.add_argument("--epochs", action="store_true", help="run many short epochs instead of one long one")
    parser.add_argument("--costs", choices=ALGORITHMS, help="measure the traffic and disk writes with this algorithm")
    parser.add_argument("--check", type=Path, metavar="FILE", help="check the saved samples of an earlier run")
    options = parser.parse_args()
    if options.scale < 1:
        parser.error("--scale must be at least 1")
    if options.check:
        record = growth.Record.load(options.check)
        print(growth.HEADING, *map(growth.format_row, record.samples), sep="\n")
        record.check()
        return
    sandbox.enter()
    options.out.mkdir(parents=True, exist_ok=True)
    directory = Path(tempfile.mkdtemp(dir=options.out))
    try:
        with Lab(directory, options.binary) as lab:
            if options.costs:
                costs.measure(lab, options.costs, options.scale)
            else:
                samples = options.out / ("short-epochs.json" if options.epochs else "one-epoch.json")
                soak.run(lab, options.scale, options.epochs, samples)
    except Exception:
        print(f"The logs and databases are in {directory}", file=sys.stderr)
        raise
    shutil.rmtree(directory)


main()
