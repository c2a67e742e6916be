"""What a disk gives through Oxbow, against the same disk used directly: durable writes, and a rebuild."""
import contextlib
import functools
import itertools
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
import mirror_rows  # noqa: E402
from harness import GIB, MIB  # noqa: E402

VOLUME_BYTES = 128 * MIB
FLUSH_RUN_MS = 300  # a flush can be fast for seconds and then slow: both sides of a ratio should meet the same
REBUILD_BYTES = 512 * MIB


def flushed_writes(target: str) -> float:
    """A second. On the file they are pwrite and fdatasync, which is faster than io_uring for one job."""
    engine = () if target.startswith("nbd") else ("--ioengine=psync",)
    more = (*engine, "--fdatasync=1" if engine else "--fsync=1", f"--runtime={FLUSH_RUN_MS}ms", "--time_based")
    return float(measure.fio(target, "randwrite", "4k", 1, 0, VOLUME_BYTES, more)["iops"])


def flush_rows(rounds: int) -> Sequence[Sequence[str]]:
    with contextlib.ExitStack() as stack:
        daemon = stack.enter_context(harness.running_daemon(stack.enter_context(harness.bench_dir())))
        clusters.pools_make(daemon, GIB, ["a"])
        mirror_rows.volume_make(daemon, "vol", VOLUME_BYTES, copies="a")
        targets = {"oxbow": daemon.uri("vol")}
        targets["fio"] = os.path.join(stack.enter_context(harness.bench_dir()), "raw")
        measure.fio(targets["fio"], "write", "1M", 4, 0, VOLUME_BYTES)
        subjects = {name: functools.partial(flushed_writes, target) for name, target in targets.items()}
        headline.interleaved(subjects, 1)  # the first flushes pay for the filling
        runs = headline.interleaved(subjects, 2 * rounds + 1)
    return [headline.row("file: 4 KiB write + flush, one job", runs["oxbow"], "fio", runs["fio"], "/s", headline.Goal(0.75))]


def rebuild_rate(primary: clusters.Node, name: str) -> float:
    """MiB a second, from the request for a second replica until that is in sync."""
    mirror_rows.volume_make(primary, name, REBUILD_BYTES, copies="p0")
    measure.flush(primary.uri(name))
    began = time.monotonic()
    primary.api.call("PUT", f"/v1/volumes/{name}/copies/p1")
    harness.wait_until(lambda: clusters.copy_of(primary, "p1", name)["role"] == "member", "a second replica", 120, every_s=0.02)
    seconds = time.monotonic() - began
    harness.expect(clusters.copy_of(primary, "p1", name)["filled_bytes"] == REBUILD_BYTES, "the rebuild did not copy the whole volume")
    return REBUILD_BYTES / MIB / seconds


def copy_rate(source: str, target: str) -> float:
    began = time.monotonic()
    subprocess.run(["dd", f"if={source}", f"of={target}", "bs=1M", "iflag=direct", "oflag=direct", "conv=fdatasync", "status=none"],
                   check=True)
    return REBUILD_BYTES / MIB / (time.monotonic() - began)


def rebuild_rows(rounds: int) -> Sequence[Sequence[str]]:
    """Nothing is deleted until the end, since the discards would slow the next round."""
    names = (f"v{number}" for number in itertools.count())
    with harness.bench_dir() as directory, frontend_rows.cubic(), contextlib.ExitStack() as stack:
        nodes = [stack.enter_context(harness.running(clusters.Node(directory, index))) for index in range(2)]
        for node in nodes:
            node.pool_make(rounds * REBUILD_BYTES + 2 * GIB)
        harness.wait_until(lambda: clusters.pools_known(nodes[0]) == 2, "the pools in the metastore")
        source = os.path.join(directory, "source")
        measure.fio(source, "write", "1M", 4, 0, REBUILD_BYTES, ("--end_fsync=1",))
        runs = headline.interleaved({"oxbow": lambda: rebuild_rate(nodes[0], next(names)),
                                     "dd": lambda: copy_rate(source, os.path.join(directory, next(names)))}, rounds)
    return [headline.row("rebuild with no clients", runs["oxbow"], "dd", runs["dd"], " MiB/s", headline.Goal(0.7))]
