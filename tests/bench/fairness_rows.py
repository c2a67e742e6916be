"""A volume at depth 1, alone and beside a neighbour that saturates the same pools and links. No limit is set."""
import contextlib
import os
import statistics
import sys
from typing import NamedTuple

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
import harness  # noqa: E402
import mirror_rows  # noqa: E402
from harness import GIB, KIB, MIB  # noqa: E402

HEADER = ["4 KiB at depth 1, beside", "p99 alone", "p99 beside it", "ratio", "goal", "the neighbour keeps"]
VOLUME_BYTES = 256 * MIB
SECONDS = 2.0
GOAL = 3


class Case(NamedTuple):
    light: str  # oxbow-bench --rw
    heavy: str
    block_bytes: int
    depth: int
    is_remote: bool  # the neighbour's primary is on another node

    def title(self) -> str:
        size = f"{self.block_bytes // MIB} MiB" if self.block_bytes >= MIB else f"{self.block_bytes // KIB} KiB"
        return (f"{self.light.removeprefix('rand')}s: {size} {self.heavy.removeprefix('rand')}s at depth {self.depth}"
                + (", from another node" if self.is_remote else ""))


CASES = (Case("randread", "randread", 4 * KIB, 128, False), Case("randread", "randwrite", 4 * KIB, 128, False),
         Case("randwrite", "randwrite", 4 * KIB, 128, False), Case("randwrite", "write", MIB, 8, False),
         Case("randread", "randwrite", 4 * KIB, 128, True), Case("randwrite", "write", MIB, 8, True))


def round_of(case: Case, home: clusters.Node, other: clusters.Node) -> tuple[float, float, float]:
    """The light volume's p99 in µs alone and beside the neighbour, and the share of its speed that the neighbour keeps."""
    node, name = (other, "far") if case.is_remote else (home, "near")

    def p99_us() -> float:
        return float(mirror_rows.bench_end(mirror_rows.bench_start(home, "light", case.light, 4 * KIB, 1, SECONDS))["p99_ns"] / 1000)

    full = mirror_rows.bench_end(mirror_rows.bench_start(node, name, case.heavy, case.block_bytes, case.depth, SECONDS / 2))["iops"]
    alone_us = p99_us()
    heavy = mirror_rows.bench_start(node, name, case.heavy, case.block_bytes, case.depth, SECONDS)
    beside_us = p99_us()
    return alone_us, beside_us, mirror_rows.bench_end(heavy)["iops"] / full


def rows(rounds: int) -> list[list[str]]:
    found: dict[Case, list[tuple[float, float, float]]] = {case: [] for case in CASES}
    with harness.bench_dir() as directory, contextlib.ExitStack() as stack:
        nodes = [stack.enter_context(harness.running(clusters.open_node(directory, i, options=("--nvme", "tcp:127.0.0.1:0"))))
                 for i in range(3)]
        for node in nodes:
            node.pool_make(2 * GIB)
        home, other, _ = nodes
        harness.wait_until(lambda: clusters.pools_known(home) == clusters.pools_known(other) == 3, "the pools on record")
        for node, name in ((home, "light"), (home, "near"), (other, "far")):
            mirror_rows.volume_make(node, name, VOLUME_BYTES, copies=mirror_rows.ALL_COPIES)
        for _ in range(rounds):
            for case in CASES:
                found[case].append(round_of(case, home, other))
    lines = []
    for case, runs in found.items():
        alone_us, beside_us, share = map(statistics.median, zip(*runs))
        ratio = f"{beside_us / alone_us:.1f}x"
        lines.append([case.title(), f"{alone_us:,.0f} µs", f"{beside_us:,.0f} µs", f"**{ratio}**" if beside_us > GOAL * alone_us else ratio,
                      f"{GOAL}x", f"{share:.0%}"])
    return lines
