"""Oxbow over NVMe/TCP beside its limits: TCP alone for pools in memory, and fio for a pool in a file."""
import contextlib
import functools
import os
import sys
from collections.abc import Callable, Iterator, Sequence
from typing import NamedTuple

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
import frontend_rows  # noqa: E402
import harness  # noqa: E402
import headline  # noqa: E402
import measure  # noqa: E402
import mirror_rows  # noqa: E402
from frontend_rows import Row  # noqa: E402
from harness import GIB, MIB  # noqa: E402

VOLUME_BYTES = 256 * MIB
SECONDS = 1
SERVER_CORE, CLIENT_CORE = min(os.sched_getaffinity(0)), max(os.sched_getaffinity(0))
Load = Callable[[Row], float]  # IOPS


class Layout(NamedTuple):
    title: str
    in_memory: bool
    replicas: int
    rows: tuple[Row, ...]


def small(kind: str, depth: int) -> Row:
    return Row(f"4 KiB {kind}, depth {depth}", f"rand{kind}", 4096, depth)


def large(kind: str) -> Row:
    return Row(f"128 KiB {kind}, depth 8", kind, 131072, 8)


FILE = Layout("file", False, 1, (small("read", 1), small("write", 1), small("read", 32), small("write", 32), large("write")))
MEMORY = Layout("memory", True, 1, (small("read", 32), small("write", 32), large("read")))
REPLICATED = Layout("3 replicas, memory", True, 3, (small("write", 1), small("write", 32), small("write", 128)))


@contextlib.contextmanager
def oxbow(layout: Layout) -> Iterator[clusters.Node]:
    """The primary of a full volume named vol, with a daemon for each replica."""
    with harness.bench_dir() as directory, contextlib.ExitStack() as stack:
        settings = {"options": ("--reactors", "1"), "started_by": ["taskset", "-c", str(SERVER_CORE)]}
        nodes = [stack.enter_context(harness.running(clusters.open_node(directory, index, **settings)))
                 for index in range(layout.replicas)]
        for node in nodes:
            path = f"mem:{GIB}:{node.pool}" if layout.in_memory else node.pool_path
            node.api.call("POST", "/v1/pools", {"name": node.pool, "path": path, "size_bytes": GIB})
        harness.wait_until(lambda: clusters.pools_known(nodes[0]) == len(nodes), "the pools in the metastore")
        mirror_rows.volume_make(nodes[0], "vol", VOLUME_BYTES, copies=",".join(node.pool for node in nodes))
        measure.flush(nodes[0].uri("vol"))
        yield nodes[0]


def under_own_client(node: clusters.Node) -> Load:
    def load(row: Row) -> float:
        client = mirror_rows.bench_start(node, "vol", row.rw, row.block_bytes, row.depth, SECONDS)
        os.sched_setaffinity(client.pid, {CLIENT_CORE})
        return float(mirror_rows.bench_end(client)["iops"])
    return load


def bare_baseline(directory: str, layout: Layout) -> tuple[str, Load]:
    if layout.in_memory:
        pingpong = frontend_rows.Pingpong(VOLUME_BYTES)
        return "ping-pong", lambda row: float(pingpong.run(row, SECONDS)["iops"])
    raw = os.path.join(directory, "raw")
    measure.fio(raw, "write", "1M", 4, 0, VOLUME_BYTES)
    return "fio", lambda row: float(measure.fio(raw, row.rw, row.block_bytes, row.depth, SECONDS, VOLUME_BYTES)["iops"])


def rows(layout: Layout, rounds: int) -> Sequence[Sequence[str]]:
    lines = []
    with harness.bench_dir() as directory, frontend_rows.cubic(), oxbow(layout) as node:
        baseline, theirs = bare_baseline(directory, layout)
        loads = {"oxbow": under_own_client(node), baseline: theirs}
        for row in layout.rows:
            runs = headline.interleaved({name: functools.partial(load, row) for name, load in loads.items()}, rounds)
            lines.append(headline.row(f"{layout.title}: {row.title}", runs["oxbow"], baseline, runs[baseline], "/s", None))
            print(f"speed: {' | '.join(lines[-1])}", file=sys.stderr)
    return lines
