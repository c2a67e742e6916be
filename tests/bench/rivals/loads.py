"""The loads of the comparison, and the clients that make them."""
import json
import math
import os
import random
import tempfile
from collections.abc import Sequence
from typing import Any, NamedTuple

import pgbench
from harness import KIB, LOCAL_HOST_NQN, MIB, ROOT, expect
from rivals.testbed import NEAR, Machine, run

PROGRAMS = os.path.abspath(os.environ.get("OXBOW_MEASURED_BIN") or os.path.join(ROOT, "build", "shipped", "cmd"))
NVME_PORT = 4420
WARM_UP_S = 0.2  # before writes, until bitmaps, journals and caches are in their steady state
READ_PERCENT = 70  # of a mixed load
SIDES = ("read", "write")
Figures = dict[str, float]


class Load(NamedTuple):
    title: str
    pattern: str
    block_bytes: int
    depth: int = 1
    jobs: int = 1
    flushes: bool = False  # after each write
    requests: int = 0  # at most so many, each to another block, with no warm-up
    queues: int = 1  # of an NVMe host

    @property
    def writes(self) -> bool:
        return "read" not in self.pattern


def commit(kib: int, writers: int = 1) -> Load:
    return Load(f"{kib} KiB commit" + (f", {writers} writers" if writers > 1 else ""), "randwrite", kib * KIB, jobs=writers, flushes=True)


WRITE_32 = Load("4 KiB write, depth 32", "randwrite", 4 * KIB, depth=32)
WRITE_128K = Load("128 KiB write, depth 8", "write", 128 * KIB, depth=8)
WRITE_LARGE = Load("1 MiB write, depth 4", "write", MIB, depth=4)
READ_1 = Load("4 KiB read", "randread", 4 * KIB)
READ_32 = Load("4 KiB read, depth 32", "randread", 4 * KIB, depth=32)
READ_128K = Load("128 KiB read, depth 8", "read", 128 * KIB, depth=8)
READ_LARGE = Load("1 MiB read, depth 4", "read", MIB, depth=4)
MIXED = Load(f"8 KiB, {READ_PERCENT} % reads, depth 16", "randrw", 8 * KIB, depth=16)
BUSY_READ = Load("128 KiB read, depth 32", "randread", 128 * KIB, depth=32, queues=2)
BUSY_WRITE = Load("1 MiB write, depth 8", "write", MIB, depth=8, queues=2)
PGBENCH_1 = Load("pgbench, 1 client", "pgbench", 8 * KIB)
PGBENCH_8 = Load("pgbench, 8 clients", "pgbench", 8 * KIB, jobs=8)


class Client:
    def measure(self, load: Load, size_bytes: int, seconds: float) -> Figures:
        """rate: requests a second. p99_us: with its flush, if it has one. requests: how many there were, the warm-up's included."""
        raise NotImplementedError


def p99_us(times: dict[str, Any]) -> float:
    return float(times.get("percentile", {}).get("99.000000", 0)) / 1000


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

    def measure(self, load: Load, size_bytes: int, seconds: float) -> Figures:
        words = [f"--rw={load.pattern}", f"--bs={load.block_bytes}", f"--rwmixread={READ_PERCENT}", f"--runtime={seconds * 1000:.0f}ms",
                 *self.shape(load)]
        if load.requests:
            words += [f"--io_size={load.requests * load.block_bytes}", "--end_fsync=1"]
        else:
            words += ["--norandommap", "--time_based"]
            if load.writes:
                words += ["--name=warm", f"--runtime={WARM_UP_S * 1000:.0f}ms"]
        jobs = self.run(size_bytes, *words, "--name=main", "--stonewall")
        sides = [jobs["main"][side] for side in SIDES]
        flush_us = p99_us(jobs["main"]["sync"]["lat_ns"]) if load.flushes else 0
        return {"rate": sum(side["iops"] for side in sides), "p99_us": max(p99_us(side["clat_ns"]) for side in sides) + flush_us,
                "requests": sum(job[side]["total_ios"] for job in jobs.values() for side in SIDES)}


class RawDisks(Fio):
    """The limit of durable writes: each request is a write with O_DSYNC to every disk, with no server between."""
    SIZE_BYTES = 256 * MIB

    def __init__(self, paths: Sequence[str]) -> None:
        self.paths = paths
        super().__init__(NEAR, "--ioengine=io_uring", "--sync=dsync", f"--filename={':'.join(self.paths)}")

    def shape(self, load: Load) -> list[str]:
        count = len(self.paths)
        return [f"--iodepth={count * load.depth * load.jobs}", f"--iodepth_batch_submit={count}", f"--iodepth_batch_complete_min={count}"]

    def measure(self, load: Load, size_bytes: int, seconds: float) -> Figures:
        count = len(self.paths)
        found = super().measure(load, count * self.SIZE_BYTES, seconds)  # fio divides the size among the files
        return found | {"rate": found["rate"] / count, "requests": found["requests"] / count}


class NvmeHost(Client):
    """oxbow-bench, as fio has no NVMe/TCP of its own. Like Linux, it flushes only a target that reports a cache."""

    def __init__(self, machine: Machine, address: str, nqn: str) -> None:
        self.command = [*machine.wrapper, os.path.join(PROGRAMS, "oxbow-bench"), "--address", f"tcp:{address}", "--nqn", nqn,
                        "--host-nqn", LOCAL_HOST_NQN, "--json"]

    def run(self, load: Load, size_bytes: int, seconds: float, *words: str) -> list[dict[str, Any]]:
        """Its reports of reads and of writes."""
        found = json.loads(run(*self.command, "--rw", "mixed" if load.pattern == "randrw" else load.pattern, "--reads", str(READ_PERCENT),
                               "--block", str(load.block_bytes), "--depth", str(load.depth * load.jobs), "--queues", str(load.queues),
                               "--size", str(size_bytes), "--time", str(seconds), "--seed", str(random.getrandbits(31) + 1),
                               *(["--fsync"] if load.flushes else []), *words, limit_s=seconds + 300))
        return [found[side] for side in SIDES]

    def fill(self, size_bytes: int) -> None:
        """Writes all of it, and verifies what it reads back."""
        seconds = 1
        while self.run(WRITE_128K, size_bytes, seconds, "--verify")[1]["operations"] * WRITE_128K.block_bytes < size_bytes:
            seconds *= 2

    def measure(self, load: Load, size_bytes: int, seconds: float) -> Figures:
        """A load of first writes is bounded by its time alone."""
        warm = self.run(load, size_bytes, WARM_UP_S) if load.writes and not load.requests else []
        sides = self.run(load, size_bytes, seconds)
        return {"rate": sum(side["iops"] for side in sides), "p99_us": max(side["p99_ns"] for side in sides) / 1000,
                "requests": sum(side["operations"] for side in (*warm, *sides))}


class Pgbench(Client):
    def __init__(self, database: pgbench.Database) -> None:
        self.database = database

    def measure(self, load: Load, size_bytes: int, seconds: float) -> Figures:
        seconds = math.ceil(seconds)
        found = self.database.bench(load.jobs, seconds)
        return {"rate": found["iops"], "p99_us": found["p99_us"], "requests": found["iops"] * seconds}
