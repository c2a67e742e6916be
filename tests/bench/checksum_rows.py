"""What data checksums cost: two daemons on the same disk, one with --no-checksums, measured in turn."""
import concurrent.futures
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
ROUNDS = 7
SECONDS = 0.5
KILLS = 3
PIECE = 128 * KIB  # the sparse volume has data in one of every SPREAD pieces
SPREAD = 10
SMALL_CACHE = 4 * MIB  # the least that a pool takes
COVERED_PER_CACHE_BYTE = 63 * 64 * KIB // 4096


class Row(NamedTuple):
    title: str
    rw: str
    block: int
    depth: int


RANDOM_READ = Row("4 KiB random read, depth 32", "randread", 4 * KIB, 32)
RANDOM_WRITE = Row("4 KiB random write, depth 32", "randwrite", 4 * KIB, 32)
READ = Row("128 KiB sequential read, depth 8", "read", PIECE, 8)
WRITE = Row("128 KiB sequential write, depth 8", "write", PIECE, 8)
COLD_WRITE = WRITE._replace(title="the same, where nothing was written for 30 s")
FLUSHED_WRITE = Row("4 KiB overwrite and flush, depth 1", "randwrite", 4 * KIB, 1)
FLUSHED_FIRST_WRITE = Row("4 KiB first write and flush, depth 1", "write", 4 * KIB, 1)
LONE_WRITE = Row("4 KiB random write, depth 1", "randwrite", 4 * KIB, 1)
ROWS = (RANDOM_READ, READ, RANDOM_WRITE, WRITE)  # the random writes leave every region of the pool dirty for the sequential ones


class Size:
    def __init__(self, quick: bool) -> None:
        self.rounds = 1 if quick else ROUNDS
        self.small_bytes = 64 * MIB if quick else GIB
        self.data_bytes = 256 * MIB if quick else 20 * GIB
        self.sparse_bytes = self.data_bytes * SPREAD


class Run(NamedTuple):
    iops: float
    requests: int
    longest_ms: float = 0
    cpu_s: float = 0
    disk_bytes: int = 0


class Cell(NamedTuple):
    """The runs of one row, with checksums and without."""
    on: list[Run]
    off: list[Run]

    def ratio(self) -> str:
        """Of the sums, because a median would leave out the runs in which checksums are written back."""
        each = [on.iops / off.iops for on, off in zip(self.on, self.off, strict=True)]
        return f"{sum(run.iops for run in self.on) / sum(run.iops for run in self.off):.2f}x ({min(each):.2f}–{max(each):.2f})"

    def per_request(self, figure: Callable[[Run], float]) -> list[float]:
        return [sum(map(figure, runs)) / sum(run.requests for run in runs) for runs in self]


def small_run(daemon: harness.Daemon, row: Row, _size: Size, _turn: int) -> Run:
    done = subprocess.run([BENCH, "--socket", daemon.socket, "--volume", "small", "--rw", row.rw, "--block", str(row.block),
                           "--depth", str(row.depth), "--time", str(SECONDS), "--json"], capture_output=True, text=True, check=True)
    found = json.loads(done.stdout)["read" if row.rw.endswith("read") else "write"]
    return Run(found["iops"], found["operations"])


def sparse_run(daemon: harness.Daemon, row: Row, size: Size, turn: int) -> Run:
    """Only where the volume has data. Each turn takes other blocks, so that no cache below the pool has them."""
    stride = PIECE * SPREAD
    if row.rw.startswith("rand"):
        rw, offset, more = row.rw, turn * row.block % PIECE, [f"--blockalign={stride}", "--norandommap"]
    else:
        rw, offset, more = f"{row.rw}:{stride - PIECE}", size.sparse_bytes // stride * turn // size.rounds * stride, []
    found = measure.fio(daemon.uri("sparse"), rw, row.block, row.depth, f"{SECONDS * 1000:.0f}ms", size.sparse_bytes - offset,
                        [f"--offset={offset}", *more])
    return Run(found["iops"], found["ios"], found["max_us"] / 1000)


def flushed_run(daemon: harness.Daemon, row: Row, size: Size, turn: int) -> Run:
    """First writes go to a part of the thin volume that no turn has touched."""
    volume, offset = ("thin", turn * size.small_bytes) if row == FLUSHED_FIRST_WRITE else ("small", 0)
    found = measure.fio(daemon.uri(volume), row.rw, row.block, row.depth, f"{SECONDS * 1000:.0f}ms", size.small_bytes,
                        [f"--offset={offset}", "--fsync=1"])
    return Run(found["iops"], found["ios"])


def disk_bytes(pid: int) -> int:
    with open(f"/proc/{pid}/io", encoding="ascii") as counts:
        return sum(int(line.split()[1]) for line in counts if line.startswith(("read_bytes", "write_bytes")))


def column(pair: list[harness.Daemon], size: Size, rows: tuple[Row, ...],
           run: Callable[[harness.Daemon, Row, Size, int], Run]) -> dict[Row, Cell]:
    cells = {row: Cell([], []) for row in rows}
    for turn in range(size.rounds):
        for row in rows:
            for side in (turn % 2, 1 - turn % 2):
                daemon, pid = pair[side], pair[side].process.pid
                cpu_before, disk_before = measure.cpu_seconds(pid), disk_bytes(pid)
                found = run(daemon, row, size, turn)
                cpu_s, moved_bytes = measure.cpu_seconds(pid) - cpu_before, disk_bytes(pid) - disk_before
                cells[row][side].append(found._replace(cpu_s=cpu_s, disk_bytes=moved_bytes))
                measure.flush(daemon.uri("small"))
    for row, cell in cells.items():
        print(f"checksums: {row.title}: {cell.ratio()}", file=sys.stderr)
    return cells


def fill(daemon: harness.Daemon, size: Size) -> None:
    daemon.api.volume_create("small", size.small_bytes)
    daemon.api.volume_create("thin", size.small_bytes * size.rounds)
    daemon.api.volume_create("sparse", size.sparse_bytes)
    measure.fio(daemon.uri("sparse"), f"write:{PIECE * (SPREAD - 1)}", PIECE, 16, 0, size.sparse_bytes, [f"--io_size={size.data_bytes}"])
    measure.fio(daemon.uri("small"), "write", "1M", 4, 0, size.small_bytes)
    measure.flush(daemon.uri("small"))


def start_after_kill(daemon: harness.Daemon, size: Size, turn: int) -> float:
    """With the checksums of random writes all over the volume still in memory."""
    sparse_run(daemon, RANDOM_WRITE, size, turn)
    daemon.kill()
    return float(daemon.start())


def text(quick: bool, table: Callable[[list[str], list[list[str]]], str]) -> str:
    size = Size(quick)
    pool_bytes = size.data_bytes + size.small_bytes + 2 * GIB
    if shutil.disk_usage(harness.SCRATCH).free < 2 * pool_bytes:
        raise harness.Broken(f"{harness.SCRATCH} needs {2 * pool_bytes // GIB} GiB of free space")
    with contextlib.ExitStack() as stack:
        pair = []
        for options in ((), ("--no-checksums",)):
            directory = stack.enter_context(harness.bench_dir())
            pair.append(stack.enter_context(harness.running(harness.Daemon(
                directory, "--nvme", f"tcp:127.0.0.1:{harness.free_port()}", "--nvme-insecure",
                "--init-pool", f"{directory}/pool,{pool_bytes}", *options))))
        with concurrent.futures.ThreadPoolExecutor() as both:  # together, or a cache below the disk would hold more of the second
            list(both.map(lambda daemon: fill(daemon, size), pair))
        pool = pair[0].api.call("GET", "/v1/pools")["pools"][0]
        stored_bytes, cached_bytes = pool["space"]["data_bytes"], pool["checksums"]["cache_bytes"]
        harness.expect(pool["checksums"]["is_enabled"] and stored_bytes == size.data_bytes + size.small_bytes,
                       f"the pool is not as the figures say: {pool}")
        resident_bytes = (measure.resident_mib(pair[0].process.pid) - measure.resident_mib(pair[1].process.pid)) * MIB
        print(f"checksums: filled; {cached_bytes / MIB:.1f} MiB cached, {resident_bytes / MIB:.1f} MiB more resident", file=sys.stderr)
        small = column(pair, size, ROWS, small_run)  # which also takes long enough for the sparse volume's regions to become clean
        small |= column(pair, size, (FLUSHED_WRITE, FLUSHED_FIRST_WRITE), flushed_run)
        sparse = column(pair, size, (COLD_WRITE,), sparse_run) | column(pair, size, ROWS, sparse_run)
        starts = [max(start_after_kill(daemon, size, turn) for turn in range(KILLS)) for daemon in pair]
        print(f"checksums: starts after a kill: {starts}", file=sys.stderr)
        for daemon in pair:
            daemon.stop()
            daemon.arguments += ["--cache-size", str(SMALL_CACHE)]
            daemon.start()
        beyond = column(pair, size, (RANDOM_READ, RANDOM_WRITE, LONE_WRITE), sparse_run)

    covered = SMALL_CACHE * COVERED_PER_CACHE_BYTE
    header = [f"{size.small_bytes / GIB:g} GiB volume", f"{size.data_bytes / GIB:g} GiB in {size.sparse_bytes / GIB:g} GiB",
              f"the same, {size.data_bytes / covered:.1f} times the cache"]

    def lines(show: Callable[[Cell], str]) -> list[list[str]]:
        return [[row.title, *(show(cells[row]) if row in cells else "" for cells in (small, sparse, beyond))]
                for row in (RANDOM_READ, RANDOM_WRITE, LONE_WRITE, READ, WRITE, COLD_WRITE, FLUSHED_WRITE, FLUSHED_FIRST_WRITE)]

    def cpu_us(cell: Cell) -> str:
        return "{:.1f} / {:.1f}".format(*cell.per_request(lambda run: run.cpu_s * 1e6))

    def blocks(row: Row) -> str:
        return "{:.1f} blocks instead of {:.1f}".format(*beyond[row].per_request(lambda run: run.disk_bytes / row.block))

    pauses = [statistics.median(run.longest_ms for run in runs) for runs in sparse[COLD_WRITE]]
    return f"""## Data checksums

Two daemons, one with `--no-checksums`, each with local volumes in a pool file on disk. The goal is 0.9x.
A figure is the ratio of the totals of {size.rounds} pairs of {SECONDS} s runs, and the range of the pairs.
The small volume is driven by `oxbow-bench` over NVMe/TCP.
The sparse one has data in every tenth piece of 128 KiB, and fio uses only those, over NBD.
In the last column both daemons have `--cache-size {SMALL_CACHE // MIB}M`.
That holds the checksums of {covered / GIB:.1f} GiB, and also limits the map cache.

{table(["with checksums against without", *header], lines(Cell.ratio))}

- **A flush** also stores the checksums of what it covers, which is one more write.
  After a first write it is two device flushes instead of one, so that damage to that block cannot pass for an interrupted write.
  The rows with a flush are driven by fio over NBD.
- **The first write to an idle 63 MiB of the pool** waits for a durable write, which flushes the cache of a disk without FUA.
  The longest pause in such a run was {pauses[0]:.0f} ms, against {pauses[1]:.0f} ms (medians).
- **Beyond the cache**, a request also reads a page of checksums, at the same time as its data moves. A write stores the page again later.
  The disk moved {blocks(RANDOM_READ)} for a read, and {blocks(RANDOM_WRITE)} for a write.
  Pages are stored once half of `--cache-size` has changed.
  They are also stored when 6,600 blocks have been written since the last time and a flush comes.
  So by default, random writes over more than 32 GiB pay for that even if all are cached.
- **Memory:** cached checksums take {cached_bytes / stored_bytes * 1024:.2f} GiB for each TiB of data in use,
  up to [the cache's limit](runtime.md#memory). With the allocator's overhead and the log,
  the daemon was larger by {resident_bytes / MIB:.0f} MiB, which is {resident_bytes / stored_bytes * 1024:.1f} GiB for each TiB.
- **Start after `kill -9`** following random writes to the sparse volume:
  {starts[0]:.2f} s, against {starts[1]:.2f} s (the slowest of {KILLS}). The goal is 1 s.
{measure.DETAILS}
{table(["daemon's CPU µs for a request, with / without", *header], lines(cpu_us))}
"""
