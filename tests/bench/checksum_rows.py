"""What data checksums cost: two daemons on the same disk, one with --no-checksums, measured in turn."""
import contextlib
import json
import os
import shutil
import statistics
import subprocess
import sys
from collections.abc import Callable
from typing import NamedTuple

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import harness  # noqa: E402
import measure  # noqa: E402
from frontend_rows import BENCH  # noqa: E402
from harness import GIB, MIB  # noqa: E402

KIB = 1024
PIECE = 128 * KIB  # the sparse volume has data in one of every SPREAD pieces
SPREAD = 10
SMALL_CACHE = 4 * MIB  # the least that a pool takes
COVERED_PER_CACHE_BYTE = 63 * 64 * KIB // 4096


class Row(NamedTuple):
    title: str
    rw: str
    block: int
    depth: int


ROWS = (Row("4 KiB random read, depth 32", "randread", 4 * KIB, 32), Row("4 KiB random write, depth 32", "randwrite", 4 * KIB, 32),
        Row("128 KiB sequential read, depth 8", "read", PIECE, 8), Row("128 KiB sequential write, depth 8", "write", PIECE, 8))


class Size:
    def __init__(self, quick: bool, rounds: int) -> None:
        self.rounds = rounds
        self.small_bytes = 64 * MIB if quick else GIB
        self.data_bytes = 256 * MIB if quick else 20 * GIB
        self.sparse_bytes = self.data_bytes * SPREAD


def small_iops(daemon: harness.Daemon, row: Row, _size: Size, _turn: int) -> float:
    done = subprocess.run([BENCH, "--socket", daemon.socket, "--volume", "small", "--rw", row.rw, "--block", str(row.block),
                           "--depth", str(row.depth), "--time", "1", "--json"], capture_output=True, text=True, check=True)
    return float(json.loads(done.stdout)["read" if row.rw.endswith("read") else "write"]["iops"])


def sparse_iops(daemon: harness.Daemon, row: Row, size: Size, turn: int) -> float:
    """Only where the volume has data. Each turn takes other blocks, so that no cache below the pool has them."""
    stride = PIECE * SPREAD
    if row.rw.startswith("rand"):
        rw, offset, more = row.rw, turn * row.block % PIECE, [f"--blockalign={stride}", "--norandommap"]
    else:
        rw, offset, more = f"{row.rw}:{stride - PIECE}", size.sparse_bytes // 2 // stride * turn // size.rounds * stride, []
    found = measure.fio(daemon.uri("sparse"), rw, row.block, row.depth, 1, size.sparse_bytes - offset, [f"--offset={offset}", *more])
    return float(found["iops"])


def ratios(pair: list[harness.Daemon], size: Size, iops: Callable[[harness.Daemon, Row, Size, int], float]) -> list[str]:
    cells = []
    for row in ROWS:
        found = []
        for turn in range(size.rounds):
            rates = {}
            for daemon in pair if turn % 2 else reversed(pair):
                rates[daemon] = iops(daemon, row, size, turn)
                measure.flush(daemon.uri("small"))
            found.append(rates[pair[0]] / rates[pair[1]])
        cells.append(f"{statistics.median(found):.2f}x ({min(found):.2f}–{max(found):.2f})")
        print(f"checksums: {row.title}: {cells[-1]}", file=sys.stderr)
    return cells


def start_after_kill(daemon: harness.Daemon, size: Size) -> float:
    """With the checksums of a second of random writes still in memory."""
    sparse_iops(daemon, ROWS[1], size, 0)
    daemon.kill()
    return float(daemon.start())


def text(quick: bool, rounds: int, table: Callable[[list[str], list[list[str]]], str]) -> str:
    size = Size(quick, rounds)
    pool_bytes = size.data_bytes + size.small_bytes + 2 * GIB
    if shutil.disk_usage(harness.SCRATCH).free < 2 * pool_bytes:
        raise harness.Broken(f"{harness.SCRATCH} needs {2 * pool_bytes // GIB} GiB of free space")
    with contextlib.ExitStack() as stack:
        pair = []
        for options in ((), ("--no-checksums",)):
            directory = stack.enter_context(harness.bench_dir())
            daemon = stack.enter_context(harness.running(harness.Daemon(
                directory, "--nvme", f"tcp:127.0.0.1:{harness.free_port()}", "--init-pool", f"{directory}/pool,{pool_bytes}", *options)))
            daemon.api.volume_create("small", size.small_bytes)
            daemon.api.volume_create("sparse", size.sparse_bytes)
            measure.fio(daemon.uri("small"), "write", "1M", 4, 0, size.small_bytes)
            measure.fio(daemon.uri("sparse"), f"write:{PIECE * (SPREAD - 1)}", PIECE, 16, 0, size.sparse_bytes,
                        [f"--io_size={size.data_bytes}"])
            measure.flush(daemon.uri("sparse"))
            pair.append(daemon)
        columns = [ratios(pair, size, small_iops), ratios(pair, size, sparse_iops)]
        pool = pair[0].api.call("GET", "/v1/pools")["pools"][0]
        stored_bytes = pool["space"]["data_bytes"]
        harness.expect(pool["checksums"]["is_enabled"] and stored_bytes == size.data_bytes + size.small_bytes,
                       f"the pool is not as the figures say: {pool}")
        per_tib = pool["checksums"]["cache_bytes"] / stored_bytes * 1024
        starts = [max(start_after_kill(daemon, size) for _ in range(size.rounds)) for daemon in pair]
        for daemon in pair:
            daemon.stop()
            daemon.arguments += ["--cache-size", str(SMALL_CACHE)]
            daemon.start()
        columns.append(ratios(pair, size, sparse_iops))
    covered = SMALL_CACHE * COVERED_PER_CACHE_BYTE
    header = ["with checksums against without", f"{size.small_bytes / GIB:g} GiB volume",
              f"{size.data_bytes / GIB:g} GiB in {size.sparse_bytes / GIB:g} GiB",
              f"the same, {size.data_bytes / covered:.1f} times the checksum cache"]
    return f"""## Data checksums

Two daemons, one with `--no-checksums`, each with local volumes in a pool file on disk.
A figure is the median and range of {size.rounds} ratios of 1 s runs. The goal is 0.9x.
The small volume is driven by `oxbow-bench` over NVMe/TCP.
The sparse one has data in every tenth piece of 128 KiB, and fio uses only those, over NBD.
In the last column both daemons have `--cache-size {SMALL_CACHE // MIB}M`.
That holds the checksums of {covered / GIB:.1f} GiB, and also limits the map cache.

{table(header, [[row.title, *cells] for row, *cells in zip(ROWS, *columns, strict=True)])}

Cached checksums take {per_tib:.2f} GiB of memory for each TiB of data in use, up to `--cache-size`.
The slowest of {size.rounds} starts after `kill -9` took {starts[0]:.2f} s with checksums and {starts[1]:.2f} s without. The goal is 1 s.
"""
