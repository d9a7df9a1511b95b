"""Seeded DAGs with twins, split votes and late blocks. This module knows nothing of the commit rule's results."""

from collections.abc import Iterable
from dataclasses import dataclass
from itertools import combinations
from random import Random
from typing import NamedTuple

ROUNDS = 14


class Block(NamedTuple):
    round: int
    author: int
    twin: int

    def __str__(self) -> str:
        return f"{self.round}.{self.author}" + "'" * self.twin


@dataclass(frozen=True)
class Committee:
    weights: tuple[int, ...]
    faults: int

    @property
    def authors(self) -> range:
        return range(len(self.weights))

    def weight(self, authors: Iterable[int]) -> int:
        return sum(self.weights[author] for author in authors)

    def is_quorum(self, authors: Iterable[int]) -> bool:
        return self.weight(authors) >= sum(self.weights) - self.faults

    def quorums(self) -> list[list[int]]:
        return [list(q) for size in self.authors for q in combinations(self.authors, size + 1) if self.is_quorum(q)]


COMMITTEES = [Committee((1,) * 4, 1)] * 4 + [
    Committee((1,) * 5, 1),
    Committee((1,) * 7, 2),
    Committee((2, 2, 1, 1, 1), 2),
]


class Graph:
    def __init__(self, seed: int) -> None:
        # Only `random` gives the same sequence in every version of Python.
        self.random = Random(seed).random
        self.committee = COMMITTEES[seed % len(COMMITTEES)]
        self.vote_offset = 2 + seed % 2
        self.leaders_per_round = 1 + seed % 3
        self.leaders = [author for _ in range(ROUNDS) for author in self.shuffled()[: self.leaders_per_round]]
        self.parents: dict[Block, list[Block]] = {}
        self.history: dict[Block, set[Block]] = {}
        self.arrival: dict[Block, float] = {}

        byzantine: list[int] = []
        for author in self.shuffled():
            if self.committee.weight([*byzantine, author]) <= self.committee.faults:
                byzantine.append(author)
        for number in range(1, ROUNDS + 1):
            for author in self.committee.authors:
                for twin in range(1 + (author in byzantine and self.random() < 0.7)):
                    self.add(Block(number, author, twin))

    def shuffled(self) -> list[int]:
        return sorted(self.committee.authors, key=lambda _: self.random())

    def in_arrival_order(self) -> list[Block]:
        return sorted(self.arrival, key=lambda block: (self.arrival[block], block))

    def add(self, block: Block) -> None:
        parents = self.choose_parents(block.round)
        self.parents[block] = sorted(parents)
        self.history[block] = {block}.union(*(self.history[parent] for parent in parents))
        delay = 6 * self.random() ** 4
        self.arrival[block] = max([block.round + delay, *(self.arrival[parent] for parent in parents)])

    def choose_parents(self, number: int) -> list[Block]:
        """Just a quorum of the previous round, and sometimes an older block.

        Random parents would commit nearly every leader directly. So most blocks avoid the descendants of one leader
        in each wave.
        """
        if number == 1:
            return []
        wave = number - 2 - (number - 2) % (self.vote_offset + 2)
        target = Block(wave + 1, self.leaders[wave * self.leaders_per_round], 0)
        aversion = 1 if self.random() < 0.7 else -1
        previous = [block for block in self.parents if block.round == number - 1]
        previous.sort(key=lambda block: aversion * (target in self.history[block]) + self.random())
        chosen: dict[int, Block] = {}
        for block in previous:
            if not self.committee.is_quorum(chosen):
                chosen.setdefault(block.author, block)
        older = [block for block in self.parents if number - 4 <= block.round < number - 1 and self.random() < 0.02]
        return [*chosen.values(), *older[:1]]
