"""The figures of a comparison, and their tables. Titles are unique, because docs/internals/measurements.md takes rows by them."""
import collections
import statistics
from collections.abc import Iterable, Sequence
from typing import NamedTuple

import headline
import measure
from rivals.loads import Figures
from rivals.oxbow import Released
from rivals.system import OneFile, System

RAW = "raw disks"
VERDICT = ["compared with", "ratio", "range", "goal", "ratio of 0.5.0"]
DETAILS = {"rate": ("a second", 0), "p99_us": ("p99, µs", 0), "cpu_us": ("servers' CPU, µs", 0), "reads": ("reads", 2),
           "writes": ("writes", 2), "flushes": ("flushes", 2), "kib": ("KiB written", 1)}
Rounds = dict[int, Figures]  # without those that failed


class Line(NamedTuple):
    goal: float
    columns: dict[str, Rounds]  # by the name of the system, for those that take part
    key: str = "rate"  # of any other figure, less is better


def table(header: Sequence[str], lines: Iterable[Sequence[str]]) -> str:
    rows = ["| " + " | ".join(cells) + " |\n" for cells in (header, *lines)]
    return "".join([rows[0], "|---" + "|---:" * (len(header) - 1) + "|\n", *rows[1:]])


def median(rounds: Rounds, key: str) -> float:
    return statistics.median(figures[key] for figures in rounds.values())


def paired(ours: Rounds, theirs: Rounds, key: str) -> tuple[list[float], list[float]]:
    """The figures of the rounds that both have."""
    both = [number for number in ours if number in theirs]
    return [ours[number][key] for number in both], [theirs[number][key] for number in both]


class Report:
    def __init__(self, kinds: Sequence[type[System]]) -> None:
        """Oxbow comes first."""
        self.kinds = kinds
        self.lines: dict[str, Line] = {}
        self.facts: dict[str, dict[str, str]] = collections.defaultdict(dict)  # by title, then by system
        self.failures: list[str] = []

    def speed_cells(self, title: str, line: Line, peers: Sequence[str], others: Sequence[str]) -> list[str]:
        ours, is_cost = line.columns.get(self.kinds[0].name, {}), line.key != "rate"

        def cell(name: str) -> str:
            if not (rounds := line.columns.get(name)):
                return "" if rounds is None else "failed"
            ratios = [a / b for a, b in zip(*paired(ours, rounds, line.key))] if name in others else []
            return f"{median(rounds, line.key):,.0f}" + (f" ({statistics.median(ratios):.2f}x)" if ratios else "")

        cells = [title, *map(cell, (self.kinds[0].name, *peers, *others))]
        if not peers:
            return cells
        if not (measured := [name for name in peers if paired(ours, line.columns.get(name, {}), line.key)[0]]):
            return [*cells, *[""] * len(VERDICT)]
        best = (min if is_cost else max)(measured, key=lambda name: median(line.columns[name], line.key))
        our_figures, their_figures = paired(ours, line.columns[best], line.key)
        found = dict(zip(headline.HEADER, headline.row(title, our_figures, best, their_figures, "", headline.Goal(line.goal, is_cost))))
        earlier = [a / b for a, b in zip(*paired(line.columns.get(Released.name, {}), line.columns[best], line.key))]
        return [*cells, best, found["ratio"], found["range"], found["goal"], f"{statistics.median(earlier):.2f}" if earlier else ""]

    def speed_table(self) -> str:
        peers = [kind.name for kind in self.kinds if kind.is_peer]
        others = [*(kind.name for kind in self.kinds[1:] if kind.name not in peers), OneFile.name, RAW]
        header = ["", self.kinds[0].name, *peers, *others, *(VERDICT if peers else [])]
        return table(header, (self.speed_cells(title, line, peers, others) for title, line in self.lines.items()))

    def details_table(self) -> str:
        lines = [[title, name, *(f"{median(rounds, key):,.{digits}f}" for key, (_, digits) in DETAILS.items())]
                 for title, line in self.lines.items() for name, rounds in line.columns.items() if rounds and line.key == "rate"]
        return table(["", "", *(heading for heading, _ in DETAILS.values())], lines)

    def text(self, method: str) -> str:
        names = [kind.name for kind in self.kinds]
        caption = f"Requests a second. {method} In parentheses: Oxbow's ratio to that column. Bold ratios miss their goal.\n"
        parts = [self.speed_table(), caption] if self.lines else []
        parts.append(table(["", *names], ([title, *(found.get(name, "failed") for name in names)] for title, found in self.facts.items())))
        parts += [f"Failed: {failure}\n" for failure in self.failures]
        if self.lines:
            note = "Figures are for one request: CPU time and reads of all nodes together, and the others of one replica.\n"
            parts += [measure.DETAILS.lstrip(), note, self.details_table()]
        return "\n".join(parts)
