"""The figures of a comparison, and their tables."""
import collections
import statistics
from collections.abc import Iterable, Sequence
from typing import NamedTuple

import headline
import measure
from rivals import plan
from rivals.loads import Figures

OURS, RAW = "Oxbow", "raw disks"
DETAILS = {"rate": ("a second", 0), "p99_us": ("p99, µs", 0), "cpu_us": ("servers' CPU, µs", 0), "thread_us": ("busiest thread, µs", 1),
           "reads": ("reads", 2), "writes": ("writes", 2), "flushes": ("flushes", 2), "kib": ("KiB written", 1)}
Rounds = dict[int, Figures]  # without those that failed


class Line(NamedTuple):
    table: str
    title: str
    goal: float
    columns: dict[str, Rounds]  # by the name of the system, for those that take part
    key: str = "rate"  # of any other figure, less is better

    def cell(self, name: str) -> str:
        """Its median, and Oxbow's ratio to it. That is bold if it misses the goal, or if every round was worse than the release."""
        if not (rounds := self.columns.get(name)):
            return "" if rounds is None else "failed"
        ours, is_cost = self.columns[OURS], self.key != "rate"
        ratios = [ours[number][self.key] / figures[self.key] for number, figures in rounds.items() if number in ours]
        if name == OURS or not ratios:
            return median(rounds, self.key)
        ratio = round(statistics.median(ratios), 2)
        if name == plan.TABLES[self.table]:
            is_met = headline.Goal(self.goal, is_cost).is_met(ratio)
        else:
            is_met = name != plan.RELEASED or any(map(headline.Goal(1, is_cost).is_met, ratios))
        mark = "" if is_met else "**"
        return f"{median(rounds, self.key)}: {mark}{ratio:.2f}x{mark} ({min(ratios):.2f}–{max(ratios):.2f})"


def table(header: Sequence[str], lines: Iterable[Sequence[str]]) -> str:
    rows = ["| " + " | ".join(cells) + " |\n" for cells in (header, *lines)]
    return "".join([rows[0], "|---" + "|---:" * (len(header) - 1) + "|\n", *rows[1:]])


def median(rounds: Rounds, key: str) -> str:
    return f"{statistics.median(figures[key] for figures in rounds.values()):,.{DETAILS[key][1]}f}"


class Report:
    def __init__(self) -> None:
        self.lines: list[Line] = []
        self.facts: dict[str, dict[str, str]] = collections.defaultdict(dict)  # by title, then by system
        self.failures: list[str] = []

    def speed_tables(self) -> list[str]:
        tables = []
        for title, peer in plan.TABLES.items():
            if lines := [line for line in self.lines if line.table == title]:
                names = list(dict.fromkeys(name for line in lines for name in line.columns))
                tables.append(table([title, *names, f"goal, against {peer}"],
                                    ([line.title, *map(line.cell, names), str(headline.Goal(line.goal, line.key != "rate"))]
                                     for line in lines)))
        return tables

    def text(self, method: str) -> str:
        names = list(self.facts["version"])
        counts = sorted({len(line.columns[OURS]) for line in self.lines}) or [0]
        rounds = " to ".join(map(str, dict.fromkeys((counts[0], counts[-1]))))
        details = [[line.table, line.title, name, *(median(found, key) for key in DETAILS)]
                   for line in self.lines for name, found in line.columns.items() if found and line.key == "rate"]
        return "\n".join([
            *self.speed_tables(),
            table(["", *names], ([title, *(found.get(name, "") for name in names)] for title, found in self.facts.items())),
            f"Requests a second, then Oxbow's ratio to that column and its range. Medians of {rounds} interleaved rounds {method}.\n",
            *(f"Failed: {failure}\n" for failure in self.failures), measure.DETAILS.lstrip(),
            "Figures are for one request: CPU time and reads of all nodes together, the primary's busiest thread, and the others of "
            "one replica.\n",
            table(["", "", "", *(heading for heading, _ in DETAILS.values())], details)])
