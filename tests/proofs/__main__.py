"""Checks the proofs with Coq, and that the committed vectors are what the proved rule computes."""

import argparse
import re
import shutil
import subprocess
import sys
from collections.abc import Iterator, Sequence
from pathlib import Path
from tempfile import TemporaryDirectory

from .graphs import ROUNDS, Block, Graph

HERE = Path(__file__).parent
VECTORS = HERE.parent / "vectors/commit-rule.txt"
MODULES = ["CommitRule", "Executable", "Agreement", "Vectors"]
THEOREMS = ["agreement", "extent_agreement", "decide_sound", "replicas_agree", "meets_hypotheses_sound"]
GRAPHS = 42
PRELUDE = f"Require Import List {' '.join(MODULES)}. Import ListNotations. Set Printing Depth 1000000.\n"
HEADER = "# Computed by Coq with `proofs --write`. tests/proofs/README.md describes the format.\n"


def coqc(file: Path) -> str:
    result = subprocess.run(["coqc", "-q", file.name], cwd=file.parent, stdout=subprocess.PIPE, text=True, check=False)
    if result.returncode:
        sys.exit(f"Coq rejects {file.name}")
    return result.stdout


def query(directory: Path, commands: str) -> str:
    file = directory / "Query.v"
    file.write_text(PRELUDE + commands)
    return " ".join(coqc(file).split())


def term(value: object) -> str:
    if isinstance(value, Block):
        return f"Block {value.round} {value.author} {value.twin}"
    if isinstance(value, list):
        return f"[{'; '.join(map(term, value))}]"
    return str(value)


def evaluate(directory: Path, graph: Graph) -> list[list[str]]:
    """The decision for each slot, after each insertion."""
    table = [
        [[graph.parents.get(Block(number, author, twin), []) for twin in (0, 1)] for author in graph.committee.authors]
        for number in range(1, ROUNDS + 1)
    ]
    output = query(
        directory,
        f"""Definition leaders := {term(graph.leaders)}.
        Definition example := Epoch {term(graph.committee.quorums())} {graph.vote_offset} {graph.leaders_per_round}
          (fun s => nth s leaders 0) (lookup {term(table)}).
        Compute @vector example (length leaders) (rev {term(graph.in_arrival_order())}).""",
    )
    steps = re.findall(r"\[([^][]+)\]", output)
    if not steps:
        sys.exit("the graph violates the hypotheses of the proof")
    pattern = r"Undecided|Skip|Commit \{\|.*?\|\} \w+"
    return [[describe(decision) for decision in re.findall(pattern, step)] for step in steps]


def describe(decision: str) -> str:
    verdict = decision.split()[-1].lower()
    numbers = re.findall(r"\d+", decision)
    return f"{verdict}:{Block(*map(int, numbers))}" if numbers else verdict


def words(items: Sequence[object]) -> str:
    return " ".join(map(str, items))


def vector(directory: Path, seed: int) -> Iterator[str]:
    graph = Graph(seed)
    yield f"graph {seed}"
    yield f"weights {words(graph.committee.weights)}"
    yield f"faults {graph.committee.faults}"
    yield f"wave {graph.vote_offset + 2}"
    yield f"leaders-per-round {graph.leaders_per_round}"
    yield f"leaders {words(graph.leaders)}"
    before = ["undecided"] * len(graph.leaders)
    for block, after in zip(graph.in_arrival_order(), evaluate(directory, graph), strict=True):
        changes = [f"{slot}={new}" for slot, (old, new) in enumerate(zip(before, after, strict=True)) if old != new]
        yield words([block, *graph.parents[block], *changes])
        before = after


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--write", action="store_true", help="replace the committed vectors")
    arguments = parser.parse_args()
    text = HEADER
    with TemporaryDirectory() as name:
        directory = Path(name)
        for module in MODULES:
            coqc(Path(shutil.copy(HERE / f"{module}.v", directory)))
        for theorem in THEOREMS:
            assumptions = query(directory, f"Print Assumptions {theorem}.")
            if assumptions != "Closed under the global context":
                sys.exit(f"{theorem} depends on unproved statements: {assumptions}")
            print(f"{theorem}: proved without axioms", flush=True)
        for seed in range(GRAPHS):
            print(f"evaluating graph {seed + 1} of {GRAPHS}", flush=True)
            text += "\n" + "\n".join(vector(directory, seed)) + "\n"
    if arguments.write:
        VECTORS.write_text(text)
    elif VECTORS.read_text() != text:
        sys.exit(f"{VECTORS} is not what Coq computes; run `PYTHONPATH=tests python3 -m proofs --write`")
    print("the vectors are up to date")


if __name__ == "__main__":
    main()
