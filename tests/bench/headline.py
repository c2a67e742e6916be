"""The table of ratios that opens docs/performance.md, and its chart. The page is their only store: a run replaces its rows."""
import html
import math
import re
import statistics
from collections.abc import Callable, Mapping, Sequence
from typing import NamedTuple

HEADER = ("", "Oxbow", "compared with", "ratio", "range", "with checksums", "goal")
EARLIER = "ratio of 0.4.0"
MET, AHEAD, BEHIND = "#2166ac", "#c98a00", "#d6604d"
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


def row(title: str, ours: Sequence[float], baseline: str, theirs: Sequence[float], unit: str, goal: Goal | None,
        with_checksums: Sequence[float] = ()) -> list[str]:
    """A ratio is taken within each round, because the machine's speed drifts between rounds."""
    def ratios(figures: Sequence[float]) -> list[float]:
        return [figure / other for figure, other in zip(figures, theirs, strict=True)]

    def median(figures: Sequence[float]) -> str:
        value = statistics.median(figures)
        return f"{value:,.{0 if value >= 100 else 1}f}{unit}"

    found = ratios(ours)
    ratio = round(statistics.median(found), 2)
    return [title, median(ours), f"{baseline}: {median(theirs)}",
            f"**{ratio:.2f}**" if goal and not goal.is_met(ratio) else f"{ratio:.2f}", f"{min(found):.2f}–{max(found):.2f}",
            f"{statistics.median(ratios(with_checksums)):.2f}" if with_checksums else "", str(goal or "")]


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
    """An SVG of the page's first table: a bar from 1 to each ratio on a logarithmic axis, with its range and its goal.

    The ratio of the previous release is a ring."""
    first_table = re.search(r"(^\|.*\n)+", page, re.MULTILINE)
    assert first_table
    header, _, *lines = map(cells, first_table[0].splitlines())
    rows = [dict(zip(header, line, strict=True)) for line in lines]
    rows = [found for found in rows if re.search(r"\d", found["ratio"])]
    left, width, top, step = 470, 400, 52, 22
    bottom = top + step * len(rows)
    ticks = (0.25, 0.5, 1, 2, 4, 8)

    def x(ratio: float) -> float:
        return round(left + width * math.log2(min(max(ratio, ticks[0]), ticks[-1]) / ticks[0]) / (len(ticks) - 1), 1)

    ring_legend = f"  ○ {EARLIER}" if EARLIER in header else ""
    shapes = [f'<rect width="100%" height="100%" fill="#fff"/><text x="{left + width + 50}" y="18" text-anchor="end" xml:space="preserve">'
              f'<tspan fill="{MET}">■</tspan> goal met  <tspan fill="{AHEAD}">■</tspan> ahead, but goal missed  '
              f'<tspan fill="{BEHIND}">■</tspan> behind  ◆ goal  — range of the rounds{ring_legend}</text>']
    for tick in ticks:
        shapes.append(f'<path d="M{x(tick)} {top - 6}V{bottom}" stroke="{"#555" if tick == 1 else "#ddd"}"/>'
                      f'<text x="{x(tick)}" y="{top - 11}" text-anchor="middle">{tick:g}</text>')
    for index, found in enumerate(rows):
        y, ratio, is_limit = top + step * index + step // 2, float(found["ratio"].strip("*")), "at most" in found["goal"]
        missed = AHEAD if Goal(1, is_limit).is_met(ratio) else BEHIND
        colour = missed if "*" in found["ratio"] else MET if found["goal"] else "#999"
        label = f"{found['']} / {found['compared with'].partition(':')[0]}" + (" (lower is better)" if is_limit else "")
        shapes.append(f'<text x="{left - 10}" y="{y + 4}" text-anchor="end">{html.escape(label)}</text>'
                      f'<path d="M{x(1)} {y}H{x(ratio)}" stroke="{colour}" stroke-width="14"/>'
                      f'<text x="{left + width + 50}" y="{y + 4}" text-anchor="end" fill="{colour}" font-weight="bold">{ratio:.2f}</text>')
        if found["range"]:
            low, high = map(float, found["range"].split("–"))
            shapes.append(f'<path d="M{x(low)} {y}H{x(high)}" stroke="#222"/>')
        if found["goal"]:
            shapes.append(f'<path d="M{x(float(found["goal"].split()[-1]))} {y - 5}l5 5l-5 5l-5 -5z" fill="#222" stroke="#fff"/>')
        if ring := found.get(EARLIER):
            shapes.append(f'<circle cx="{x(float(ring))}" cy="{y}" r="4" fill="#fff" stroke="#222"/>')
    return (f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {left + width + 60} {bottom + 10}" '
            'font-family="sans-serif" font-size="12">\n'
            "<title>Headline ratios and their goals</title>\n" + "\n".join(shapes) + "\n</svg>\n")
