"""The loads of the comparison, and the clients that make them."""
import json
import os
import tempfile
from collections.abc import Sequence
from typing import Any, NamedTuple

from harness import KIB, MIB, expect
from rivals.testbed import FAR, NEAR, Machine, run, written_file

WARM_UP_S = 0.3  # before writes, until bitmaps, journals and caches are in their steady state
PAGES = ["--name=pages", "--new_group", "--rw=randrw", "--rwmixread=70", "--bs=8k", "--iodepth=8", "--fsync=0", "--rate_iops=700,300"]
Figures = dict[str, float]


class Load(NamedTuple):
    title: str
    pattern: str
    block_bytes: int
    depth: int = 1
    jobs: int = 1
    flushes: bool = False  # after each write
    beside: Sequence[str] = ()  # fio's words for another job, which is not counted
    requests: int = 0  # so many, each to a new block, in place of a time

    @property
    def direction(self) -> str:
        return "read" if "read" in self.pattern else "write"


WRITE_1 = Load("4 KiB write, depth 1", "randwrite", 4 * KIB)
WRITE_32 = Load("4 KiB write, depth 32", "randwrite", 4 * KIB, depth=32)
COMMIT_1 = Load("4 KiB write + flush, 1 job", "randwrite", 4 * KIB, flushes=True)
COMMIT_16 = Load("4 KiB write + flush, 16 jobs", "randwrite", 4 * KIB, jobs=16, flushes=True)
# A real database needs a block device, and each system makes one with another kernel driver (NVMe/TCP, NBD, iSCSI, RBD).
# So its pattern is replayed: commits to a log, beside 1,000 reads and writes of pages a second.
DATABASE = Load("database commits", "write", 8 * KIB, flushes=True, beside=PAGES)
WRITE_LARGE = Load("1 MiB write, depth 4", "write", MIB, depth=4)
READ_1 = Load("4 KiB read, depth 1", "randread", 4 * KIB)
READ_32 = Load("4 KiB read, depth 32", "randread", 4 * KIB, depth=32)
READ_LARGE = Load("1 MiB read, depth 4", "read", MIB, depth=4)
# Counted, because in a fixed time a faster system would get further, to space that it has already allocated.
FIRST_COMMITS = COMMIT_1._replace(requests=256)
FIRST_LARGE = WRITE_LARGE._replace(title="1 MiB write, depth 4, then a flush", requests=64)


class Extent(NamedTuple):
    offset_bytes: int
    size_bytes: int


class Client:
    machine = NEAR

    def measure(self, load: Load, extent: Extent, seconds: float) -> Figures:
        """rate: requests a second. p99_us: with its flush, if it has one. requests: how many there were, the warm-up's included."""
        raise NotImplementedError


class Fio(Client):
    def __init__(self, machine: Machine, *target: str, variables: Sequence[str] = ()) -> None:
        self.machine, self.target, self.variables = machine, target, variables

    def run(self, extent: Extent, *words: str) -> dict[str, Any]:
        """fio's report of each job, by name."""
        with tempfile.NamedTemporaryFile("r", prefix="fio.") as output:
            run(*self.machine.wrapper, "env", *self.variables, "fio", "--thread", "--output-format=json", f"--output={output.name}",
                "--group_reporting", *self.target, "--direct=1", f"--offset={extent.offset_bytes}", f"--size={extent.size_bytes}",
                "--randrepeat=0", *words)
            text = output.read()
        jobs = {job["jobname"]: job for job in json.loads(text[text.index("{"):])["jobs"]}
        expect(not any(job["error"] for job in jobs.values()), f"fio {' '.join(self.target)}: a request failed")
        return jobs

    def fill(self, extent: Extent) -> None:
        """Writes all of it, and verifies what it reads back."""
        job = self.run(extent, "--name=fill", "--rw=write", "--bs=1M", "--iodepth=4", "--end_fsync=1", "--verify=crc32c",
                       "--verify_state_save=0")["fill"]
        expect(job["read"]["io_bytes"] == extent.size_bytes, f"fio verified {job['read']['io_bytes']} of {extent.size_bytes} bytes")

    def shape(self, load: Load) -> list[str]:
        return [f"--iodepth={load.depth}", f"--numjobs={load.jobs}", f"--fsync={int(load.flushes)}"]

    def measure(self, load: Load, extent: Extent, seconds: float) -> Figures:
        words = [f"--rw={load.pattern}", f"--bs={load.block_bytes}", *self.shape(load)]
        if load.requests:
            words += [f"--io_size={load.requests * load.block_bytes}", "--end_fsync=1"]
        else:
            words += ["--norandommap", "--time_based", f"--runtime={seconds * 1000:.0f}ms"]
            if load.direction == "write":
                words += ["--name=warm", f"--runtime={WARM_UP_S * 1000:.0f}ms"]
        jobs = self.run(extent, *words, "--name=main", "--stonewall", *load.beside)
        side = jobs["main"][load.direction]
        tails = [side["clat_ns"], *([jobs["main"]["sync"]["lat_ns"]] if load.flushes else [])]
        return {"rate": side["iops"], "p99_us": sum(times.get("percentile", {}).get("99.000000", 0) for times in tails) / 1000,
                "requests": sum(jobs[name][load.direction]["total_ios"] for name in ("warm", "main") if name in jobs)}


class RawDisks(Fio):
    """The limit of durable writes: each request is a write with O_DSYNC to a file on every disk, with no server between."""

    def __init__(self, disks: Sequence[str], size_bytes: int) -> None:
        self.paths = [written_file(os.path.join(disk, "raw"), size_bytes) for disk in disks]
        super().__init__(NEAR, "--ioengine=io_uring", "--sync=dsync", f"--filename={':'.join(self.paths)}")

    def shape(self, load: Load) -> list[str]:
        count = len(self.paths)
        return [f"--iodepth={count * load.depth * load.jobs}", f"--iodepth_batch_submit={count}", f"--iodepth_batch_complete_min={count}"]

    def measure(self, load: Load, extent: Extent, seconds: float) -> Figures:
        count = len(self.paths)
        found = super().measure(load, Extent(0, count * extent.size_bytes), seconds)  # fio divides the size among the files
        return found | {"rate": found["rate"] / count, "requests": found["requests"] / count}


class NvmeHost(Client):
    """oxbow-bench, as fio has no NVMe/TCP of its own. Oxbow tells a far host that it has no cache, so Linux would send no flush."""
    machine = FAR

    def __init__(self, *command: str) -> None:
        self.command = command

    def measure(self, load: Load, extent: Extent, seconds: float) -> Figures:
        assert extent.offset_bytes == 0 and not load.requests and not load.beside
        sides = [json.loads(run(*self.machine.wrapper, *self.command, "--rw", load.pattern, "--block", str(load.block_bytes),
                                "--depth", str(load.depth * load.jobs), "--size", str(extent.size_bytes), "--time", str(time_s),
                                "--json"))[load.direction]
                 for time_s in ([WARM_UP_S, seconds] if load.direction == "write" else [seconds])]
        return {"rate": sides[-1]["iops"], "p99_us": sides[-1]["p99_ns"] / 1000, "requests": sum(side["operations"] for side in sides)}
