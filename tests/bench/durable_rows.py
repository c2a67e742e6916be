"""What it costs to make a write's checksum durable with it: two clusters, one with --no-checksums, measured in turn."""
import contextlib
import os
import sys
from collections.abc import Callable

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import mirror_rows  # noqa: E402
from checksum_rows import KIB, ROUNDS, Cell, Run  # noqa: E402
from harness import MIB  # noqa: E402
from rewrite_rows import VOLUME_BYTES, primary_start  # noqa: E402

DEPTHS = (1, 4, 32)
SECONDS = 1


def text(quick: bool, table: Callable[[list[str], list[list[str]]], str]) -> str:
    rounds = 1 if quick else ROUNDS
    cells = {depth: Cell([], []) for depth in DEPTHS}
    with contextlib.ExitStack() as stack:
        pair = [primary_start(stack, options) for options in ((), ("--no-checksums",))]
        for turn in range(rounds):
            for depth, cell in cells.items():
                for side in (turn % 2, 1 - turn % 2):
                    found = mirror_rows.bench_end(mirror_rows.bench_start(pair[side], "r3", "randwrite", 4 * KIB, depth, SECONDS))
                    cell[side].append(Run(found["iops"], found["operations"]))

    rows = [[f"4 KiB random write, depth {depth}", cell.ratio()] for depth, cell in cells.items()]
    return f"""## Durable writes

A write is durable at once if its client asks for that, or runs on a machine without a replica.
With checksums, each replica then writes the data and its checksum, and waits for a flush that covers both.
Without them, it is one write with FUA.

Two clusters of three daemons have pool files on one disk, and one cluster has `--no-checksums`.
`oxbow-bench` writes to a volume of {VOLUME_BYTES // MIB} MiB and 3 replicas, over NVMe/TCP.
A figure is the ratio of the totals of {rounds} pairs of {SECONDS} s runs, and the range of the pairs.

{table(["with checksums against without", "3 replicas"], rows)}
"""
