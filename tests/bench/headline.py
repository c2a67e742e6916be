"""Tables of ratios in docs/internals/measurements.md, and the chart of its comparison. The page is their only store."""
import html
import math
import re
import statistics
from collections.abc import Callable, Mapping, Sequence
from typing import NamedTuple

HEADER = ("", "Oxbow", "compared with", "ratio", "range", "goal")
PEERS = {"SPDK": "#6a3d9a", "SPDK, polling": "#b06a00", "Vitastor": "#0b6b78", "Ceph": "#a02020"}
COMPARISON = "## The comparison"
TABLES = re.compile(r"^\|.*\n(\n?\|.*\n)*", re.MULTILINE)  # that follow each other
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
    """Each table row of `measured` in place of the page's row with the same title. Rows that the page lacks are left out."""
    new = {cells(line)[0]: line for line in measured.splitlines() if line.startswith("| ") and cells(line)[0]}
    return "".join(new.get(cells(line)[0], line.rstrip("\n")) + "\n" if line.startswith("| ") else line
                   for line in page.splitlines(keepends=True))


def comparison_tables(page: str) -> re.Match[str]:
    found = TABLES.search(page, page.index(f"\n{COMPARISON}\n"))
    assert found
    return found


def comparison_replaced(page: str, measured: str) -> str:
    """The page with the tables that `measured` starts with, if it does, in place of all those of its comparison."""
    old, new = comparison_tables(page), TABLES.match(measured)
    return page[:old.start()] + new[0] + page[old.end():] if new else page


def chart(page: str) -> str:
    """An SVG of the rates in the page's comparison: a bar from 1 to Oxbow's ratio to each peer, on a logarithmic axis."""
    left, width, top, bar = 440, 400, 52, 12
    ticks = (0.5, 1, 2, 4, 8)

    def x(ratio: float) -> float:
        return round(left + width * math.log2(min(max(ratio, ticks[0]), ticks[-1]) / ticks[0]) / (len(ticks) - 1), 1)

    rows, colours, bottom = [], {}, top
    for table in comparison_tables(page)[0].split("\n\n"):
        header, _, *lines = map(cells, table.splitlines())
        heading = [header[0]]
        for line in lines:
            bars = {peer: found for peer, cell in zip(header, line, strict=True)
                    if peer in PEERS and (found := re.search(r"([\d.]+)x\** \(([\d.]+)–([\d.]+)\)", cell))}
            if not bars or "at most" in line[-1]:
                continue
            if heading:
                rows.append(f'<text x="10" y="{bottom + 14}" font-weight="bold">{html.escape(heading.pop())}</text>')
                bottom += 20
            rows.append(f'<text x="{left - 10}" y="{bottom + bar * len(bars) // 2 + 4}" text-anchor="end">{html.escape(line[0])}</text>')
            for peer, found in bars.items():
                (ratio, low, high), y = map(float, found.groups()), bottom + bar // 2
                colour = colours[peer] = PEERS[peer]
                rows.append(f'<path d="M{x(1)} {y}H{x(ratio)}" stroke="{colour}" stroke-width="10"/>'
                            f'<path d="M{x(low)} {y}H{x(high)}" stroke="#222"/>'
                            f'<text x="{x(max(high, 1)) + 5}" y="{y + 4}" fill="{colour}" font-weight="bold">{ratio:.1f}</text>')
                bottom += bar
            bottom += 8
    legend = "".join(f'<tspan fill="{colour}">■</tspan> {peer}   ' for peer, colour in colours.items())
    shapes = ['<rect width="100%" height="100%" fill="#fff"/>'
              f'<text x="{left + width}" y="18" text-anchor="end" xml:space="preserve">'
              f'times as fast as   {legend}— range of the rounds</text>',
              *(f'<path d="M{x(tick)} {top - 6}V{bottom}" stroke="{"#555" if tick == 1 else "#ddd"}"/>'
                f'<text x="{x(tick)}" y="{top - 11}" text-anchor="middle">{tick:g}</text>' for tick in ticks), *rows]
    return (f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {left + width + 60} {bottom + 10}" '
            'font-family="sans-serif" font-size="12">\n'
            "<title>Oxbow's speed as a multiple of its peers'</title>\n" + "\n".join(shapes) + "\n</svg>\n")
