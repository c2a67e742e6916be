"""What many volumes and large volumes cost, as ratios to one small volume in the same run."""
import json
import os
import statistics
import subprocess
import sys
import time
from collections.abc import Callable, Sequence

import nbd

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import frontend_rows  # noqa: E402
import harness  # noqa: E402
import measure  # noqa: E402
from cluster import cluster_test, mirror_test  # noqa: E402
from harness import GIB, MIB  # noqa: E402

Table = Callable[[Sequence[str], Sequence[Sequence[str]]], str]

VOLUMES = 100
TOTAL_BYTES = 100 * MIB  # of the one volume, and of the many together
SECONDS = 3
SMALL_BYTES = 256 * MIB
CLUSTERS = 32768  # that are written in the 2 TiB volume, whose map then has 115 MiB
RESTED_WRITES = 2000
DENSE_BYTES = 512 * MIB
CRASH_WRITES = (20, 200)


class MemoryNode(cluster_test.Node):
    def pool_make(self, size_bytes: int) -> None:
        self.api.call("POST", "/v1/pools", {"name": self.pool, "path": f"mem:{size_bytes}:{self.pool}"})


def medians(runs: Sequence[Sequence[float]]) -> list[float]:
    return [statistics.median(column) for column in zip(*runs)]


def fill(daemon: harness.Daemon, name: str) -> None:
    client = nbd.NBD()
    client.connect_uri(daemon.uri(name))
    for offset in range(0, client.get_size(), MIB):
        client.pwrite(b"x" * MIB, offset)
    client.flush()
    client.shutdown()


def write_cpu_us(nodes: Sequence[cluster_test.Node], names: Sequence[str]) -> float:
    """CPU time of all daemons for a 4 KiB write, with VOLUMES writes in flight in all."""
    targets = [word for name in names for word in ("--volume", name)]
    command = [frontend_rows.BENCH, "--socket", nodes[0].socket, *targets, "--rw", "randwrite", "--depth", str(VOLUMES // len(names)),
               "--time", str(SECONDS), "--json"]
    before = sum(measure.cpu_seconds(node.process.pid) for node in nodes)
    result = json.loads(subprocess.run(command, check=True, capture_output=True, timeout=120).stdout)
    spent = sum(measure.cpu_seconds(node.process.pid) for node in nodes) - before
    return float(spent * 1e6 / result["write"]["operations"])


def many_volumes(rounds: int) -> list[float]:
    """The medians of write_cpu_us for one volume, and for many."""
    names = [f"v{number}" for number in range(VOLUMES)]
    with cluster_test.cluster(MemoryNode) as (_, nodes):
        cluster_test.volume_make(nodes[0], name="one", size_bytes=TOTAL_BYTES)
        for name in names:
            cluster_test.volume_make(nodes[0], name=name, size_bytes=TOTAL_BYTES // VOLUMES)
        for name in ("one", *names):
            fill(nodes[0], name)
        runs = [[write_cpu_us(nodes, group) for group in (["one"], names)] for _ in range(2 + rounds)]
    return medians(runs[2:])  # the first rounds warm up


def scattered(daemon: harness.Daemon, name: str, rw: str, depth: int, count: int, block: str = "4k") -> float:
    """IOPS on the first `count` of a fixed random sequence of the volume's 64 KiB clusters."""
    more = (f"--number_ios={count}", "--blockalign=64k", "--random_generator=tausworthe64",
            "--norandommap", "--randrepeat=1", "--randseed=1")
    return float(measure.fio(daemon.uri(name), rw, block, depth, 0, daemon.api.volume(name)["size_bytes"], more)["iops"])


def allocate(daemon: harness.Daemon, name: str, count: int) -> None:
    """Whole clusters, so that the pool files have few extents: deleting them takes minutes otherwise."""
    scattered(daemon, name, "randwrite", 8, count, "64k")
    measure.flush(daemon.uri(name))


def used_bytes(daemon: harness.Daemon) -> int:
    return sum(pool["space"]["data_bytes"] for pool in daemon.api.call("GET", "/v1/pools")["pools"])


def rest(daemon: harness.Daemon, names: Sequence[str]) -> None:
    harness.wait_until(lambda: not any(mirror_test.mirror_of(daemon, name)["intents"] for name in names), "clear bitmaps", 60, every_s=0.2)


def deep_queue(daemon: harness.Daemon, rounds: int) -> dict[str, list[float]]:
    """Median IOPS of the small volume and of the large one, by fio's name of the workload."""
    mirror_test.volume_make(daemon, "2t", size_bytes=2048 * GIB)
    names = ("small", "2t")
    allocate(daemon, "2t", CLUSTERS)
    used = used_bytes(daemon)
    found = {rw: medians([[scattered(daemon, name, rw, 32, CLUSTERS) for name in names] for _ in range(rounds)])
             for rw in ("randwrite", "randread")}
    harness.expect(used_bytes(daemon) < used * 1.1, "the writes were not overwrites")
    return found


def after_a_rest(daemon: harness.Daemon, rounds: int) -> list[float]:
    mirror_test.volume_make(daemon, "200g", size_bytes=200 * GIB)
    allocate(daemon, "200g", RESTED_WRITES)
    names, runs = ("small", "200g"), []
    for _ in range(rounds):
        rest(daemon, names)
        runs.append([scattered(daemon, name, "randwrite", 1, RESTED_WRITES) for name in names])
    return medians(runs)


def resync_row(daemon: harness.Daemon, writes: int) -> list[str]:
    rest(daemon, ["dense"])
    scattered(daemon, "dense", "randwrite", 1, writes)
    marked = mirror_test.mirror_of(daemon, "dense")["intents"]
    daemon.kill()
    daemon.start()
    began = time.monotonic()
    harness.wait_until(lambda: mirror_test.is_whole(daemon, "dense") and not mirror_test.mirror_of(daemon, "dense")["unsettled"],
                       "the end of the resync", 120, every_s=0.01)
    return [f"{writes}", f"{marked:,}", f"{time.monotonic() - began:.2f} s"]


def ratio_row(title: str, figures: Sequence[float], unit: str, goal: str) -> list[str]:
    return [title, *(f"{figure:,.0f} {unit}" for figure in figures), f"{figures[1] / figures[0]:.2f}", goal]


def text(rounds: int, table: Table) -> str:
    rows = [ratio_row(f"CPU time of a write, 1 volume and {VOLUMES}", many_volumes(rounds), "µs", "at most 2")]
    with harness.scratch_dir() as directory, harness.running(harness.Daemon(directory)) as daemon:
        mirror_test.pools_make(daemon, 8 * GIB)
        mirror_test.volume_make(daemon, "small", size_bytes=SMALL_BYTES)
        fill(daemon, "small")
        deep = deep_queue(daemon, rounds)
        rows += [ratio_row("overwrites at depth 32, 256 MiB and 2 TiB", deep["randwrite"], "/s", "0.85"),
                 ratio_row("reads at depth 32, 256 MiB and 2 TiB", deep["randread"], "/s", "0.85"),
                 ratio_row(f"{RESTED_WRITES:,} overwrites at depth 1 after a rest, 256 MiB and 200 GiB",
                           after_a_rest(daemon, rounds), "/s", "0.85")]
        mirror_test.volume_make(daemon, "dense", size_bytes=DENSE_BYTES)
        fill(daemon, "dense")
        resyncs = [resync_row(daemon, writes) for writes in CRASH_WRITES]
    return f"""## Scaling with the number and size of volumes

Random 4 KiB requests to volumes of 3 replicas; `make bench ONLY=scale`. The first row has three daemons with memory pools,
and {VOLUMES} writes in flight in all, over NVMe/TCP with connections for each volume.
The others have one daemon with three pool files, and fio over NBD. The 2 TiB volume is thin, with {CLUSTERS:,} clusters scattered over it.

{table(["", "one, or small", "many, or large", "ratio", "goal"], rows)}

A burst of scattered writes marks the whole area that it covers in the write-intent bitmap,
and a crash within 10 s resyncs all data stored there.
The daemon is killed after a burst on a full volume of {DENSE_BYTES // MIB} MiB, which has as many regions:

{table(["writes in the burst", "regions marked", "resync"], resyncs)}
"""
