"""What the flush before a repeated overwrite costs: two clusters, one with --no-checksums, measured in turn."""
import contextlib
import os
import sys
from collections.abc import Callable
from typing import NamedTuple

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
import harness  # noqa: E402
import measure  # noqa: E402
from checksum_rows import KIB, ROUNDS, SECONDS, Cell, Run  # noqa: E402
from harness import GIB, MIB  # noqa: E402

VOLUME_BYTES = 256 * MIB
REPLICAS = (2, 3)


class Row(NamedTuple):
    title: str
    rw: str
    block: int
    depth: int
    area_bytes: int = VOLUME_BYTES


ROWS = (Row("4 KiB random write, depth 32", "randwrite", 4 * KIB, 32),
        Row("4 KiB random write, depth 1", "randwrite", 4 * KIB, 1),
        Row("the same 4 KiB again and again, depth 1", "write", 4 * KIB, 1, 4 * KIB),
        Row("512 B sequential write, depth 1", "write", 512, 1))


def primary_start(stack: contextlib.ExitStack, options: tuple[str, ...]) -> clusters.Node:
    """Of the full volumes r2 and r3."""
    directory = stack.enter_context(harness.bench_dir())
    nodes = [stack.enter_context(harness.running(clusters.Node(directory, index, options=options))) for index in range(max(REPLICAS))]
    for node in nodes:
        node.pool_make(GIB)
    harness.wait_until(lambda: clusters.pools_known(nodes[0]) == len(nodes), "the pools in the metastore")
    for count in REPLICAS:
        clusters.volume_make(nodes[0], ",".join(node.pool for node in nodes[:count]), f"r{count}", VOLUME_BYTES)
        clusters.wait_healthy(nodes[0], name=f"r{count}")
        measure.fio(nodes[0].uri(f"r{count}"), "write", "1M", 4, 0, VOLUME_BYTES)
        measure.flush(nodes[0].uri(f"r{count}"))
    return nodes[0]


def text(quick: bool, table: Callable[[list[str], list[list[str]]], str]) -> str:
    rounds = 1 if quick else ROUNDS
    cells = {(row, count): Cell([], []) for row in ROWS for count in REPLICAS}
    with contextlib.ExitStack() as stack:
        pair = [primary_start(stack, options) for options in ((), ("--no-checksums",))]
        for turn in range(rounds):
            for (row, count), cell in cells.items():
                for side in (turn % 2, 1 - turn % 2):
                    uri = pair[side].uri(f"r{count}")
                    found = measure.fio(uri, row.rw, row.block, row.depth, f"{SECONDS * 1000:.0f}ms", row.area_bytes, ["--norandommap"])
                    cell[side].append(Run(found["iops"], found["ios"]))
                    measure.flush(uri)

    header = ["with checksums against without", *(f"{count} replicas" for count in REPLICAS)]
    return f"""## Repeated overwrites

With checksums, a replicated volume flushes before a block is overwritten again (`src/data/replication/format3/rewrite.c`):
before its second write without a flush, or its third with three replicas.
That costs a client on a node with a replica, if it keeps writing the same blocks and does not flush.
Other clients' writes are durable at once anyway.

Two clusters of three daemons have pool files on one disk, and one cluster has `--no-checksums`.
fio writes to a volume of {VOLUME_BYTES // MIB} MiB, over NBD on the primary.
A figure is the ratio of the totals of {rounds} pairs of {SECONDS} s runs, and the range of the pairs.

{table(header, [[row.title, *(cells[row, count].ratio() for count in REPLICAS)] for row in ROWS])}
"""
