#!/usr/bin/python3
"""From the figures of a comparison to its tables, the page and the chart.

    tests/bench/rivals/report_test.py [NAME ...]
"""
import os
import sys
import xml.etree.ElementTree

sys.dont_write_bytecode = True
BENCH = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
sys.path[:1] = [BENCH, os.path.dirname(BENCH)]
import headline  # noqa: E402
from harness import expect, run_tests  # noqa: E402
from rivals import plan, report  # noqa: E402


def table_of(released, key="rate", **rates):
    """One line with a goal of 2 against Vitastor. A rate of None is a round that failed."""
    found = report.Report()
    found.lines.append(report.Line(plan.FIO, "commits", 2, {name: {number: {key: rate} for number, rate in enumerate(rounds) if rate}
                                                            for name, rounds in (rates | {plan.RELEASED: released}).items()}, key))
    return found.speed_tables()[0]


def expect_line(table, wanted):
    expect(table.splitlines()[2] == wanted, f"the table is\n{table}")


def page_of(tables):
    return f"# Measurements\n\n{headline.COMPARISON}\n\nProse.\n\n{tables}\nMore prose.\n\n## Others\n\n| other | table |\n"


def only_the_peer_of_the_goal_can_miss_it():
    expect_line(table_of(Oxbow=[300], Vitastor=[200], Ceph=[600], released=[300]),
                "| commits | 300 | 200: **1.50x** (1.50–1.50) | 600: 0.50x (0.50–0.50) | 300: 1.00x (1.00–1.00) | 2 |")


def the_goal_of_a_cost_is_a_limit():
    expect_line(table_of(key="p99_us", Oxbow=[300], Vitastor=[100], released=[600]),
                "| commits | 300 | 100: **3.00x** (3.00–3.00) | 600: 0.50x (0.50–0.50) | at most 2 |")


def a_row_is_slower_than_the_release_if_every_round_is():
    expect_line(table_of(Oxbow=[90, 80, 70], released=[100] * 3), "| commits | 80 | 100: **0.80x** (0.70–0.90) | 2 |")
    expect_line(table_of(Oxbow=[110, 80, 70], released=[100] * 3), "| commits | 80 | 100: 0.80x (0.70–1.10) | 2 |")


def a_failed_round_or_peer_costs_only_its_own_figures():
    expect_line(table_of(Oxbow=[300, 900, 400], Vitastor=[100, None, 200], Ceph=[None] * 3, released=[]),
                "| commits | 400 | 150: 2.50x (2.00–3.00) | failed | failed | 2 |")


def the_page_keeps_no_table_of_an_earlier_run():
    old, new = (table_of(Oxbow=[rate], Vitastor=[100], released=[100]) for rate in (200, 300))
    found = headline.comparison_replaced(page_of(f"{old}\n{old}"), f"{new}\nA caption.\n")
    expect(found == page_of(new), found)


def the_chart_shows_a_loss_and_a_win():
    page = page_of(table_of(Oxbow=[100], Vitastor=[200], Ceph=[50], released=[400]))
    shapes = list(xml.etree.ElementTree.fromstring(headline.chart(page)))
    ticks = {shape.text: shape.get("x") for shape in shapes if shape.get("text-anchor") == "middle"}
    ends = {shape.get("stroke"): shape.get("d").partition("H")[2] for shape in shapes if shape.get("stroke-width")}
    expect(ends == {headline.PEERS["Vitastor"]: ticks["0.5"], headline.PEERS["Ceph"]: ticks["2"]}, f"the bars end at {ends}")


def no_two_lines_of_a_table_have_the_same_title():
    titles = [(row.table, part.title(row)) for part in plan.PARTS.values() for row in part.rows]
    expect(len(titles) == len(set(titles)), "a reader could not tell them apart")


if __name__ == "__main__":
    sys.exit(run_tests([only_the_peer_of_the_goal_can_miss_it, the_goal_of_a_cost_is_a_limit,
                        a_row_is_slower_than_the_release_if_every_round_is, a_failed_round_or_peer_costs_only_its_own_figures,
                        the_page_keeps_no_table_of_an_earlier_run, the_chart_shows_a_loss_and_a_win,
                        no_two_lines_of_a_table_have_the_same_title], sys.argv[1:]))
