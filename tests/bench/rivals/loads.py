"""The loads of the comparison, and the clients that make them."""
import json
import tempfile
from collections.abc import Sequence
from typing import Any, NamedTuple

import pgbench
from harness import KIB, MIB, expect
from rivals.testbed import FAR, NEAR, Machine, run

WARM_UP_S = 0.3  # before writes, until bitmaps, journals and caches are in their steady state
Figures = dict[str, float]


class Load(NamedTuple):
    title: str
    pattern: str
    block_bytes: int
    depth: int = 1
    jobs: int = 1
    flushes: bool = False  # after each write
    requests: int = 0  # at most so many, each to another block, with no warm-up

    @property
    def direction(self) -> str:
        return "read" if "read" in self.pattern else "write"


COMMIT_1 = Load("4 KiB commit, 1 writer", "randwrite", 4 * KIB, flushes=True)
COMMIT_16 = Load("4 KiB commit, 16 writers", "randwrite", 4 * KIB, jobs=16, flushes=True)
WRITE_32 = Load("4 KiB write, depth 32", "randwrite", 4 * KIB, depth=32)
WRITE_LARGE = Load("1 MiB write, depth 4", "write", MIB, depth=4)
READ_LARGE = Load("1 MiB read, depth 4", "read", MIB, depth=4)
READ_1 = Load("4 KiB read, depth 1", "randread", 4 * KIB)
READ_32 = Load("4 KiB read, depth 32", "randread", 4 * KIB, depth=32)
PGBENCH_1 = Load("pgbench, 1 client", "pgbench", 8 * KIB)
PGBENCH_8 = Load("pgbench, 8 clients", "pgbench", 8 * KIB, jobs=8)


class Client:
    def measure(self, load: Load, size_bytes: int, seconds: int) -> Figures:
        """rate: requests a second. p99_us: with its flush, if it has one. requests: how many there were, the warm-up's included."""
        raise NotImplementedError


class Fio(Client):
    def __init__(self, machine: Machine, *target: str, variables: Sequence[str] = ()) -> None:
        self.machine, self.target, self.variables = machine, target, variables

    def run(self, size_bytes: int, *words: str) -> dict[str, Any]:
        """fio's report of each job, by name."""
        with tempfile.NamedTemporaryFile("r", prefix="fio.") as output:
            run(*self.machine.wrapper, "env", *self.variables, "fio", "--thread", "--output-format=json", f"--output={output.name}",
                "--group_reporting", *self.target, "--direct=1", f"--size={size_bytes}",
                "--randrepeat=0", *words, limit_s=1200)
            text = output.read()
        jobs = {job["jobname"]: job for job in json.loads(text[text.index("{"):])["jobs"]}
        expect(not any(job["error"] for job in jobs.values()), f"fio {' '.join(self.target)}: a request failed")
        return jobs

    def fill(self, size_bytes: int) -> None:
        """Writes all of it, and verifies what it reads back."""
        job = self.run(size_bytes, "--name=fill", "--rw=write", "--bs=1M", "--iodepth=4", "--end_fsync=1", "--verify=crc32c",
                       "--verify_state_save=0")["fill"]
        expect(job["read"]["io_bytes"] == size_bytes, f"fio verified {job['read']['io_bytes']} of {size_bytes} bytes")

    def shape(self, load: Load) -> list[str]:
        return [f"--iodepth={load.depth}", f"--numjobs={load.jobs}", f"--fsync={int(load.flushes)}"]

    def measure(self, load: Load, size_bytes: int, seconds: int) -> Figures:
        words = [f"--rw={load.pattern}", f"--bs={load.block_bytes}", f"--runtime={seconds}", *self.shape(load)]
        if load.requests:
            words += [f"--io_size={load.requests * load.block_bytes}", "--end_fsync=1"]
        else:
            words += ["--norandommap", "--time_based"]
            if load.direction == "write":
                words += ["--name=warm", f"--runtime={WARM_UP_S * 1000:.0f}ms"]
        jobs = self.run(size_bytes, *words, "--name=main", "--stonewall")
        side = jobs["main"][load.direction]
        tails = [side["clat_ns"], *([jobs["main"]["sync"]["lat_ns"]] if load.flushes else [])]
        return {"rate": side["iops"], "p99_us": sum(times.get("percentile", {}).get("99.000000", 0) for times in tails) / 1000,
                "requests": sum(jobs[name][load.direction]["total_ios"] for name in ("warm", "main") if name in jobs)}


class RawDisks(Fio):
    """The limit of durable writes: each request is a write with O_DSYNC to every disk, with no server between."""
    SIZE_BYTES = 256 * MIB

    def __init__(self, paths: Sequence[str]) -> None:
        self.paths = paths
        super().__init__(NEAR, "--ioengine=io_uring", "--sync=dsync", f"--filename={':'.join(self.paths)}")

    def shape(self, load: Load) -> list[str]:
        count = len(self.paths)
        return [f"--iodepth={count * load.depth * load.jobs}", f"--iodepth_batch_submit={count}", f"--iodepth_batch_complete_min={count}"]

    def measure(self, load: Load, size_bytes: int, seconds: int) -> Figures:
        count = len(self.paths)
        found = super().measure(load, count * self.SIZE_BYTES, seconds)  # fio divides the size among the files
        return found | {"rate": found["rate"] / count, "requests": found["requests"] / count}


class NvmeHost(Client):
    """oxbow-bench, as fio has no NVMe/TCP of its own. Oxbow tells a far host that it has no cache, so Linux would send no flush."""
    machine = FAR

    def __init__(self, *command: str) -> None:
        self.command = command

    def measure(self, load: Load, size_bytes: int, seconds: int) -> Figures:
        assert not load.requests
        sides = [json.loads(run(*self.machine.wrapper, *self.command, "--rw", load.pattern, "--block", str(load.block_bytes),
                                "--depth", str(load.depth * load.jobs), "--size", str(size_bytes), "--time", str(time_s),
                                "--json"))[load.direction]
                 for time_s in ([WARM_UP_S, seconds] if load.direction == "write" else [seconds])]
        return {"rate": sides[-1]["iops"], "p99_us": sides[-1]["p99_ns"] / 1000, "requests": sum(side["operations"] for side in sides)}


class Pgbench(Client):
    def __init__(self, database: pgbench.Database) -> None:
        self.database = database

    def measure(self, load: Load, size_bytes: int, seconds: int) -> Figures:
        found = self.database.bench(load.jobs, seconds)
        return {"rate": found["iops"], "p99_us": found["p99_us"], "requests": found["iops"] * seconds}
