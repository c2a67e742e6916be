"""The table of ratios that opens docs/internals/measurements.md, and its chart. The page is their only store: a run replaces its rows."""
import html
import math
import re
import statistics
from collections.abc import Callable, Mapping, Sequence
from typing import NamedTuple

HEADER = ("", "Oxbow", "compared with", "ratio", "range", "goal")
PEERS = {"Vitastor": "#0b6b78", "Ceph": "#b06a00"}
Runs = dict[str, list[float]]


class Goal(NamedTuple):
    ratio: float
    is_limit: bool = False  # lower is better

    def is_met(self, ratio: float) -> bool:
        return ratio <= self.ratio if self.is_limit else ratio >= self.ratio

    def __str__(self) -> str:
        return f"{'at most ' if self.is_limit else ''}{self.ratio:g}"


def interleaved(subjects: Mapping[str, Callable[[], float]], rounds: int) -> Runs:
    """Each subject once a round, in an order that is reversed every round."""
    runs: Runs = {name: [] for name in subjects}
    for number in range(rounds):
        for name in list(subjects)[::-1 if number % 2 else 1]:
            runs[name].append(subjects[name]())
    return runs


def row(title: str, ours: Sequence[float], baseline: str, theirs: Sequence[float], unit: str, goal: Goal | None) -> list[str]:
    """A ratio is taken within each round, because the machine's speed drifts between rounds."""
    def median(figures: Sequence[float]) -> str:
        value = statistics.median(figures)
        return f"{value:,.{0 if value >= 100 else 1}f}{unit}"

    found = [figure / other for figure, other in zip(ours, theirs, strict=True)]
    ratio = round(statistics.median(found), 2)
    return [title, median(ours), f"{baseline}: {median(theirs)}",
            f"**{ratio:.2f}**" if goal and not goal.is_met(ratio) else f"{ratio:.2f}", f"{min(found):.2f}–{max(found):.2f}",
            str(goal or "")]


def cells(line: str) -> list[str]:
    return [cell.strip() for cell in line.split("|")[1:-1]]


def rows_replaced(page: str, measured: str) -> str:
    """Each table row of `measured` in place of the page's row with the same title. Rows that the page lacks are left out,
    and so are those in which a system failed: it might have been the best one."""
    new = {cells(line)[0]: line for line in measured.splitlines()
           if line.startswith("| ") and cells(line)[0] and "failed" not in cells(line)}
    return "".join(new.get(cells(line)[0], line.rstrip("\n")) + "\n" if line.startswith("| ") else line
                   for line in page.splitlines(keepends=True))


def chart(page: str) -> str:
    """An SVG of the rates in the page's first table: a bar from 1 to Oxbow's ratio to each peer, on a logarithmic axis.

    Only the ratio that the table has is a median with a range. The other is the quotient of two figures."""
    first_table = re.search(r"(^\|.*\n)+", page, re.MULTILINE)
    assert first_table
    header, _, *lines = map(cells, first_table[0].splitlines())
    rows = [dict(zip(header, line, strict=True)) for line in lines]
    rows = [found for found in rows if re.search(r"\d", found["ratio"]) and "at most" not in found["goal"]]
    left, width, top, step = 350, 450, 52, 32
    bottom = top + step * len(rows)
    ticks = (0.5, 1, 2, 4, 8, 16)

    def x(ratio: float) -> float:
        return round(left + width * math.log2(min(max(ratio, ticks[0]), ticks[-1]) / ticks[0]) / (len(ticks) - 1), 1)

    def figure(cell: str) -> float:
        return float(cell.split()[0].replace(",", ""))

    legend = "".join(f'<tspan fill="{colour}">■</tspan> times as fast as {peer}   ' for peer, colour in PEERS.items())
    shapes = ['<rect width="100%" height="100%" fill="#fff"/>'
              f'<text x="{left}" y="18" xml:space="preserve">{legend}— range of the rounds</text>']
    for tick in ticks:
        shapes.append(f'<path d="M{x(tick)} {top - 6}V{bottom}" stroke="{"#555" if tick == 1 else "#ddd"}"/>'
                      f'<text x="{x(tick)}" y="{top - 11}" text-anchor="middle">{tick:g}</text>')
    for index, found in enumerate(rows):
        shapes.append(f'<text x="{left - 10}" y="{top + step * index + 19}" text-anchor="end">{html.escape(found[""])}</text>')
        for place, (peer, colour) in enumerate(PEERS.items()):
            if not re.match(r"\d", found.get(peer, "")):
                continue
            y, has_range = top + step * index + 9 + 12 * place, found["compared with"] == peer
            ratio = float(found["ratio"].strip("*")) if has_range else figure(found["Oxbow"]) / figure(found[peer])
            low, high = map(float, found["range"].split("–")) if has_range else (ratio, ratio)
            shapes.append(f'<path d="M{x(1)} {y}H{x(ratio)}" stroke="{colour}" stroke-width="10"/>'
                          f'<path d="M{x(low)} {y}H{x(high)}" stroke="#222"/>'
                          f'<text x="{x(max(high, 1)) + 5}" y="{y + 4}" fill="{colour}" font-weight="bold">{ratio:.1f}</text>')
    return (f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {left + width + 60} {bottom + 10}" '
            'font-family="sans-serif" font-size="12">\n'
            "<title>Oxbow's speed as a multiple of its peers'</title>\n" + "\n".join(shapes) + "\n</svg>\n")
