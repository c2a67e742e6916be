"""The epoll back end against io_uring: the same daemons twice, measured in turn."""
import contextlib
import os
import statistics
import sys
import time
from collections.abc import Callable
from typing import NamedTuple

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
import frontend_rows  # noqa: E402
import harness  # noqa: E402
import measure  # noqa: E402
import mirror_rows  # noqa: E402
from frontend_rows import Row  # noqa: E402
from harness import GIB, MIB  # noqa: E402
from speed_rows import FILE, MEMORY, REPLICATED, Layout, large, small  # noqa: E402

BACKENDS = ("io_uring", "epoll")
VOLUME_BYTES = 256 * MIB
SECONDS = 0.5
IDLE_SECONDS = 5
GOAL = 0.7
FLUSHED = Row("4 KiB write and flush, depth 1, NBD", "randwrite", 4096, 1)
LOADS = ((FILE, (small("read", 1), small("write", 1), small("read", 32), small("write", 32), large("read"), large("write"), FLUSHED)),
         (MEMORY, (small("read", 1), small("read", 32), large("read"))),
         (REPLICATED, (small("write", 1), small("write", 32))))
Nodes = list[clusters.Node]


class Run(NamedTuple):
    iops: float
    cpu_us: float  # of all daemons, for a request


def daemons_start(stack: contextlib.ExitStack, layout: Layout, backend: str) -> Nodes:
    """The first is the primary of a full volume named vol."""
    directory = stack.enter_context(harness.bench_dir())
    nodes = [stack.enter_context(harness.running(clusters.open_node(directory, index, options=("--io-backend", backend))))
             for index in range(layout.replicas)]
    for node in nodes:
        path = f"mem:{GIB}:{node.pool}" if layout.in_memory else node.pool_path
        node.api.call("POST", "/v1/pools", {"name": node.pool, "path": path, "size_bytes": GIB})
    harness.wait_until(lambda: clusters.pools_known(nodes[0]) == len(nodes), "the pools in the metastore")
    mirror_rows.volume_make(nodes[0], "vol", VOLUME_BYTES, copies=",".join(node.pool for node in nodes))
    measure.flush(nodes[0].uri("vol"))
    return nodes


def cpu_seconds(nodes: Nodes) -> float:
    return float(sum(measure.cpu_seconds(node.process.pid) for node in nodes))


def run(nodes: Nodes, row: Row) -> Run:
    before = cpu_seconds(nodes)
    if row == FLUSHED:
        runtime = f"{SECONDS * 1000:.0f}ms"
        iops = measure.fio(nodes[0].uri("vol"), row.rw, row.block_bytes, row.depth, runtime, VOLUME_BYTES, ["--fsync=1"])["iops"]
    else:
        iops = mirror_rows.bench_end(mirror_rows.bench_start(nodes[0], "vol", row.rw, row.block_bytes, row.depth, SECONDS))["iops"]
    cpu_s = cpu_seconds(nodes) - before
    measure.flush(nodes[0].uri("vol"))
    return Run(iops, cpu_s * 1e6 / (iops * SECONDS))


def line(title: str, pair: list[Nodes], row: Row, rounds: int) -> list[str]:
    runs: tuple[list[Run], list[Run]] = ([], [])
    for turn in range(rounds):
        for side in (turn % 2, 1 - turn % 2):
            runs[side].append(run(pair[side], row))
    ratios = [epoll.iops / ring.iops for ring, epoll in zip(*runs, strict=True)]
    cells = [title, *(f"{statistics.median(r.iops for r in side):,.0f}" for side in runs),
             f"{statistics.median(ratios):.2f}x ({min(ratios):.2f}–{max(ratios):.2f})",
             " / ".join(f"{statistics.median(r.cpu_us for r in side):.1f}" for side in runs)]
    print(f"backends: {' | '.join(cells)}", file=sys.stderr)
    return cells


def idle_percents(pair: list[Nodes]) -> list[float]:
    before = [cpu_seconds(nodes) for nodes in pair]
    time.sleep(IDLE_SECONDS)
    return [100 * (cpu_seconds(nodes) - then) / IDLE_SECONDS / len(nodes) for nodes, then in zip(pair, before, strict=True)]


def text(rounds: int, table: Callable[[list[str], list[list[str]]], str]) -> str:
    lines = []
    for layout, rows in LOADS:
        with frontend_rows.cubic(), contextlib.ExitStack() as stack:
            pair = [daemons_start(stack, layout, backend) for backend in BACKENDS]
            lines += [line(f"{layout.title}: {row.title}", pair, row, rounds) for row in rows]
            if layout is FILE:
                ring_idle, epoll_idle = idle_percents(pair)
    return f"""## The epoll back end

`tests/bench/run --only backends`: `--io-backend epoll` against `io_uring`, under `oxbow-bench` over NVMe/TCP. The goal is {GOAL}x.
A figure is the median of {rounds} pairs of {SECONDS} s runs, with the range of the pairs.

{table(["requests a second", *BACKENDS, "epoll against io_uring", "daemons' CPU µs for a request"], lines)}

Idle after that load, a daemon uses {epoll_idle:.2f} % of a core on epoll, and {ring_idle:.2f} % on io_uring.
"""
