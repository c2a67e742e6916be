"""How Oxbow scales with reactors, and with the number and size of volumes, as ratios in one run."""
import functools
import json
import os
import subprocess
import sys
import time
from collections.abc import Sequence


sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
import frontend_rows  # noqa: E402
import harness  # noqa: E402
import headline  # noqa: E402
import measure  # noqa: E402
from cluster import mirror_test  # noqa: E402
from harness import GIB, MIB  # noqa: E402

VOLUMES = 100
TOTAL_BYTES = 100 * MIB  # of the one volume, and of the many together
SECONDS = 1
SMALL_BYTES = 256 * MIB
CLUSTERS = 32768  # that are written in the 2 TiB volume, whose map then has 115 MiB
RESTED_WRITES = 2000
DENSE_BYTES = 512 * MIB
CRASH_WRITES = (20, 200)
LARGE_GOAL = headline.Goal(0.85)


def memory_node(directory: str, index: int) -> clusters.Node:
    return clusters.open_node(directory, index, pool_path=f"mem:{GIB}:p{index}")


def fill(daemon: harness.Daemon, name: str) -> None:
    client = daemon.nbd_client(name)
    for offset in range(0, client.get_size(), MIB):
        client.pwrite(b"x" * MIB, offset)
    client.flush()
    client.shutdown()


def reactor_rows(rounds: int) -> list[list[str]]:
    command = [os.path.join(harness.BUILD, "tests", "reactor_cost"), str(rounds), str(SECONDS * 500)]
    lines = [line.split() for line in subprocess.run(command, check=True, capture_output=True, text=True).stdout.splitlines()]
    rows = []
    for kind in ("read", "write"):
        one, two = ([float(line[column]) for line in lines if line[0] == kind] for column in (1, 2))
        rows.append(headline.row(f"2 reactors: 4 KiB {kind}", two, "1 reactor", one, "/s", headline.Goal(1.8)))
    return rows


def write_cpu_us(nodes: Sequence[clusters.Node], names: Sequence[str]) -> float:
    """CPU time of all daemons for a 4 KiB write, with VOLUMES writes in flight in all.

    It is the difference between a long run and a short one, since connecting to a volume costs as much as hundreds of writes.
    """
    def run(seconds: float) -> tuple[float, int]:
        targets = [word for name in names for word in ("--volume", name)]
        command = [frontend_rows.BENCH, "--socket", nodes[0].socket, *targets, "--rw", "randwrite", "--depth", str(VOLUMES // len(names)),
                   "--time", str(seconds), "--json"]
        before = sum(measure.cpu_seconds(node.process.pid) for node in nodes)
        result = json.loads(subprocess.run(command, check=True, capture_output=True, timeout=120).stdout)
        return sum(measure.cpu_seconds(node.process.pid) for node in nodes) - before, result["write"]["operations"]

    (short_s, few), (long_s, many) = run(SECONDS / 2), run(3 * SECONDS)
    return (long_s - short_s) * 1e6 / (many - few)


def many_rows(rounds: int) -> list[list[str]]:
    names = [f"v{number}" for number in range(VOLUMES)]
    with clusters.cluster(memory_node) as (_, nodes):
        clusters.volume_make(nodes[0], name="one", size_bytes=TOTAL_BYTES)
        for name in names:
            clusters.volume_make(nodes[0], name=name, size_bytes=TOTAL_BYTES // VOLUMES)
        for name in ("one", *names):
            fill(nodes[0], name)
        subjects = {"one": lambda: write_cpu_us(nodes, ["one"]), "many": lambda: write_cpu_us(nodes, names)}
        headline.interleaved(subjects, 1)  # until the filling has settled
        runs = headline.interleaved(subjects, rounds)
    return [headline.row(f"{VOLUMES} volumes: CPU time of a write", runs["many"], "1 volume", runs["one"], " µs",
                         headline.Goal(2, is_limit=True))]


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
    harness.wait_until(lambda: not any(clusters.mirror_of(daemon, name)["intents"] for name in names), "clear bitmaps", 60, every_s=0.2)


def deep_queue(daemon: harness.Daemon, rounds: int) -> list[list[str]]:
    mirror_test.volume_make(daemon, "2t", size_bytes=2048 * GIB)
    allocate(daemon, "2t", CLUSTERS)
    used, rows = used_bytes(daemon), []
    for rw, title in (("randwrite", "overwrites"), ("randread", "reads")):
        subjects = {name: functools.partial(scattered, daemon, name, rw, 32, CLUSTERS) for name in ("small", "2t")}
        runs = headline.interleaved(subjects, rounds)
        rows.append(headline.row(f"2 TiB: {title}, depth 32", runs["2t"], "256 MiB", runs["small"], "/s", LARGE_GOAL))
    harness.expect(used_bytes(daemon) < used * 1.1, "the writes were not overwrites")
    return rows


def after_a_rest(daemon: harness.Daemon, rounds: int) -> list[str]:
    mirror_test.volume_make(daemon, "200g", size_bytes=200 * GIB)
    allocate(daemon, "200g", RESTED_WRITES)
    runs: headline.Runs = {"small": [], "200g": []}
    for number in range(rounds):
        rest(daemon, list(runs))  # one rest serves both
        for name in list(runs)[::-1 if number % 2 else 1]:
            runs[name].append(scattered(daemon, name, "randwrite", 1, RESTED_WRITES))
    return headline.row("200 GiB: overwrites after a rest, depth 1", runs["200g"], "256 MiB", runs["small"], "/s", LARGE_GOAL)


def resync_row(daemon: harness.Daemon, writes: int) -> list[str]:
    rest(daemon, ["dense"])
    scattered(daemon, "dense", "randwrite", 1, writes)
    marked = clusters.mirror_of(daemon, "dense")["intents"]
    daemon.restart()
    began = time.monotonic()
    harness.wait_until(lambda: clusters.is_whole(daemon, "dense") and not clusters.mirror_of(daemon, "dense")["unsettled"],
                       "the end of the resync", 120, every_s=0.01)
    return [f"{writes} scattered writes", f"{marked:,}", f"{time.monotonic() - began:.2f} s"]


def large_rows(rounds: int) -> list[list[str]]:
    with harness.bench_dir() as directory, harness.running_daemon(directory) as daemon:
        clusters.pools_make(daemon, 8 * GIB)
        mirror_test.volume_make(daemon, "small", size_bytes=SMALL_BYTES)
        fill(daemon, "small")
        return [after_a_rest(daemon, rounds), *deep_queue(daemon, rounds)]


def resync_rows() -> list[list[str]]:
    """A burst of scattered writes marks the whole area that it covers, and a crash soon after resyncs all data there."""
    with harness.bench_dir() as directory, harness.running_daemon(directory) as daemon:
        clusters.pools_make(daemon, 2 * GIB)
        mirror_test.volume_make(daemon, "dense", size_bytes=DENSE_BYTES)
        fill(daemon, "dense")
        return [resync_row(daemon, writes) for writes in CRASH_WRITES]
