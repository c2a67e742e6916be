#!/usr/bin/python3
"""From the figures of a comparison to its table, the page and the chart.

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
from rivals import ceph, oxbow, plan, report, vitastor  # noqa: E402


def table_of(released, key="rate", **rates):
    """One line with a goal of 2. A rate of None is a round that failed."""
    found = report.Report([oxbow.Oxbow, vitastor.Vitastor, ceph.Ceph, oxbow.Released])
    found.lines["commits"] = report.Line(2, {name: {number: {key: rate} for number, rate in enumerate(rounds) if rate}
                                             for name, rounds in (rates | {oxbow.Released.name: released}).items()}, key)
    return found.speed_table()


def expect_line(table, wanted):
    expect(table.splitlines()[2] == wanted, f"the table is\n{table}")


def the_ratio_is_against_the_best_peer():
    expect_line(table_of(Oxbow=[300], Vitastor=[100], Ceph=[200], released=[600]),
                "| commits | 300 | 100 | 200 | 600 (0.50x) |  |  | Ceph | **1.50** | 1.50–1.50 | 2 | 3.00 |")


def the_best_peer_of_a_cost_has_the_least():
    expect_line(table_of(key="p99_us", Oxbow=[300], Vitastor=[100], Ceph=[200], released=[600]),
                "| commits | 300 | 100 | 200 | 600 (0.50x) |  |  | Vitastor | **3.00** | 3.00–3.00 | at most 2 | 6.00 |")


def a_failed_round_or_peer_costs_only_its_own_figures():
    expect_line(table_of(Oxbow=[300, 900, 400], Vitastor=[100, None, 200], Ceph=[None] * 3, released=[]),
                "| commits | 400 | 150 | failed | failed |  |  | Vitastor | 2.50 | 2.00–3.00 | 2 |  |")


def the_page_takes_a_row_unless_a_system_failed_in_it():
    old, new = (table_of(Oxbow=[rate], Vitastor=[100], Ceph=[50], released=[100]) for rate in (200, 300))
    expect(headline.rows_replaced(f"Prose.\n\n{old}", new) == f"Prose.\n\n{new}", "the row was not replaced")
    expect(headline.rows_replaced(old, table_of(Oxbow=[300], Vitastor=[], Ceph=[50], released=[100])) == old,
           "the best peer's absence flatters Oxbow")


def the_chart_shows_a_loss_and_a_win():
    shapes = list(xml.etree.ElementTree.fromstring(headline.chart(table_of(Oxbow=[100], Vitastor=[200], Ceph=[50], released=[400]))))
    ticks = {shape.text: shape.get("x") for shape in shapes if shape.get("text-anchor") == "middle"}
    ends = {shape.get("stroke"): shape.get("d").partition("H")[2] for shape in shapes if shape.get("stroke-width")}
    expect(ends == {headline.PEERS["Vitastor"]: ticks["0.5"], headline.PEERS["Ceph"]: ticks["2"]}, f"the bars end at {ends}")


def no_two_lines_have_the_same_title():
    titles = [part.title(row) for part in plan.PARTS.values() for row in part.rows]
    expect(len(titles) == len(set(titles)), "the page could not tell them apart")


if __name__ == "__main__":
    sys.exit(run_tests([the_ratio_is_against_the_best_peer, the_best_peer_of_a_cost_has_the_least,
                        a_failed_round_or_peer_costs_only_its_own_figures,
                        the_page_takes_a_row_unless_a_system_failed_in_it, the_chart_shows_a_loss_and_a_win,
                        no_two_lines_have_the_same_title], sys.argv[1:]))
