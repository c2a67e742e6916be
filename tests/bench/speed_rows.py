"""Oxbow over NVMe/TCP beside SPDK, with SPDK's client for both. Without $SPDK_DIR: beside TCP alone and fio, with oxbow-bench."""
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
import spdk  # noqa: E402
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
    goals: dict[Row, float | None]


def small(kind: str, depth: int) -> Row:
    return Row(f"4 KiB {kind}, depth {depth}", f"rand{kind}", 4096, depth)


def large(kind: str) -> Row:
    return Row(f"128 KiB {kind}, depth 8", kind, 131072, 8)


FILE = Layout("file", False, 1, {small("read", 1): 1, small("write", 1): 1, small("read", 32): 1, small("write", 32): 1, large("write"): 1})
MEMORY = Layout("memory", True, 1, {small("read", 32): None, small("write", 32): None, large("read"): 1})
REPLICATED = Layout("3 replicas, memory", True, 3, {small("write", 1): 1, small("write", 32): 1.5, small("write", 128): 2})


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


def under_spdk_client(target: spdk.Target, node: clusters.Node) -> Load:
    host, port = node.address.split(":")
    return functools.partial(target.load, spdk.Address(host, int(port), node.api.volume("vol")["nqn"]), seconds=SECONDS)


def under_own_client(node: clusters.Node) -> Load:
    def load(row: Row) -> float:
        client = mirror_rows.bench_start(node, "vol", row.rw, row.block_bytes, row.depth, SECONDS)
        os.sched_setaffinity(client.pid, {CLIENT_CORE})
        return float(mirror_rows.bench_end(client)["iops"])
    return load


def spdk_volume(target: spdk.Target, layout: Layout) -> Load:
    with target.running():
        version = target.prepare()
        address = target.volume(VOLUME_BYTES, layout.in_memory, layout.replicas)
    print(f"speed: {version}, {'with' if target.uses_huge_pages else 'without'} huge pages", file=sys.stderr)

    def load(row: Row) -> float:
        with target.running():
            return target.load(address, row, SECONDS)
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
    with harness.bench_dir() as directory, frontend_rows.cubic(), contextlib.ExitStack() as stack:
        node = stack.enter_context(oxbow(layout))
        if spdk.DIRECTORY:
            target = stack.enter_context(contextlib.closing(spdk.Target(directory, SERVER_CORE, CLIENT_CORE)))
            baseline, theirs = "SPDK", spdk_volume(target, layout)
            ours = under_spdk_client(target, node)
        else:
            baseline, theirs = bare_baseline(directory, layout)
            ours = under_own_client(node)
        loads = {"oxbow": ours, baseline: theirs}
        for row, goal in layout.goals.items():
            runs = headline.interleaved({name: functools.partial(load, row) for name, load in loads.items()}, rounds)
            lines.append(headline.row(f"{layout.title}: {row.title}", runs["oxbow"], baseline, runs[baseline], "/s",
                                      headline.Goal(goal) if goal and spdk.DIRECTORY else None))
            print(f"speed: {' | '.join(lines[-1])}", file=sys.stderr)
    return lines
