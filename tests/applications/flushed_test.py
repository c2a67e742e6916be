#!/usr/bin/python3
"""Flushed data survives blocks with equal CRCs, torn writes, stale replicas and the loss of /dev/shm.

    tests/applications/flushed_test.py [NAME ...]

Needs root and FUSE, and runs in namespaces of its own.
"""
import contextlib
import functools
import os
import random
import sys

sys.dont_write_bytecode = True
sys.path[0] = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
import clusters  # noqa: E402
import harness  # noqa: E402
from applications import device, rig  # noqa: E402
from applications.rig import VOLUME  # noqa: E402
from crc32c import crc32c, with_own_crc  # noqa: E402
from harness import KIB, MIB, expect, wait_until  # noqa: E402
from namespaces import SHM_LOSSES  # noqa: E402
from tearing_disk import BLOCK_BYTES, SECTOR_BYTES  # noqa: E402

OLD, NEW = (random.Random(seed).randbytes(32 * BLOCK_BYTES) for seed in (1, 2))


@contextlib.contextmanager
def cluster(replicas, *options):
    """At the end, its replicas must be equal."""
    with rig.cluster(replicas, 16 * MIB, *options) as (_, nodes):
        yield nodes
        rig.replicas_check(nodes)


def finish(handle, cookie):
    wait_until(lambda: handle.poll(10) and handle.aio_command_completed(cookie), "answer to an NBD request", rig.PATIENCE_S)


def write(node, data):
    """Returns the connection. Nothing is flushed."""
    handle = device.connect(node.nbd, VOLUME)
    finish(handle, handle.aio_pwrite(data, 0))
    return handle


def flush(handle):
    finish(handle, handle.aio_flush())
    handle.shutdown()


def expect_sectors(node, *versions, export=VOLUME):
    handle, data = device.connect(node.nbd, export), bytearray(len(versions[0]))
    finish(handle, handle.aio_pread(data, 0))
    handle.shutdown()
    wrong = [at for at in range(0, len(data), SECTOR_BYTES) if not any(v.startswith(data[at : at + SECTOR_BYTES], at) for v in versions)]
    expect(not wrong, f"{export} has {len(wrong)} wrong sectors, at {wrong[:8]}")


def a_returning_replica_gets_a_block_whose_crc_did_not_change(replicas, absence):
    old, new = (with_own_crc(data[: BLOCK_BYTES - 4]) for data in (OLD, NEW))
    expect(crc32c(old) == crc32c(new), "the two versions have different CRCs")
    with cluster(replicas) as nodes:
        flush(write(nodes[0], old))
        {"stop": rig.stop, "power_cut": rig.power_cut}[absence](nodes[-1:])
        flush(write(nodes[0], new))
        nodes[-1].start()
        expect_sectors(rig.wait_in_sync(nodes), new)


def a_torn_write_keeps_flushed_sectors(replicas, kind):
    committed, appended = NEW[:KIB], NEW[KIB:BLOCK_BYTES]
    with cluster(replicas, *["--encrypt"] * (kind == "encrypted")) as nodes:
        for data in (OLD, committed):
            flush(write(nodes[0], data))
        handle = device.connect(nodes[0].nbd, VOLUME)
        for node in nodes:
            node.disk.stall_at(sectors=len(appended) // SECTOR_BYTES)
        handle.aio_pwrite(appended, len(committed))
        wait_until(lambda: all(node.disk.has_stalled() for node in nodes), "write on every disk")
        torn = rig.power_cut(nodes, shares=(0.25, 0.5, 0.75))
        expect(all(torn), f"not every disk has a torn block: {torn}")
        clusters.start_all(nodes)
        expect_sectors(nodes[0], committed + OLD[KIB:], committed + appended + OLD[BLOCK_BYTES:])


def leave_a_write_on_the_primary_alone(nodes, shm):
    """NEW is acknowledged and not flushed. The others lose it with their power, and the primary's daemon restarts without /dev/shm."""
    primary, *others = nodes
    flush(write(primary, OLD))
    handle = write(primary, NEW)
    primary.kill()
    del handle  # only now, because a disconnect may flush
    rig.power_cut(others, shares=(0, 0))
    primary.boot.shm_set(shm)
    primary.start()


def a_returning_replica_does_not_undo_flushed_writes(shm):
    with cluster(2) as nodes:
        leave_a_write_on_the_primary_alone(nodes, shm)
        flush(device.connect(nodes[0].nbd, VOLUME))
        nodes[1].start()
        expect_sectors(rig.wait_in_sync(nodes), NEW)


def acknowledged_writes_stay_readable_without_dev_shm(shm):
    with cluster(3, "--min-in-sync", "2") as nodes:
        leave_a_write_on_the_primary_alone(nodes, shm)
        clusters.start_all(nodes[1:])
        flush(device.connect(nodes[0].nbd, VOLUME))
        expect_sectors(nodes[0], NEW)


def a_snapshot_and_its_clone_have_the_writes_from_before_dev_shm_was_lost(replicas, shm):
    """Nothing reads the blocks before the snapshot, which is taken while one replica is still offline."""
    with cluster(replicas, "--min-in-sync", str(replicas - 1)) as nodes:
        leave_a_write_on_the_primary_alone(nodes, shm)
        clusters.start_all(nodes[1:-1])
        clusters.wait_primary(nodes, VOLUME, limit_s=rig.PATIENCE_S).oxbow("snapshot", "create", VOLUME, "after")
        nodes[-1].start()
        primary = rig.wait_in_sync(nodes)
        primary.oxbow("volume", "clone", f"{VOLUME}@after", "clone")
        for export in ("clone", f"{VOLUME}@after", VOLUME):
            expect_sectors(primary, NEW, export=export)


def an_outdated_dev_shm_that_comes_back_undoes_nothing():
    with cluster(2) as nodes:
        flush(write(nodes[0], bytes(reversed(OLD))))
        for data, shm in ((OLD, "missing"), (NEW, "kept")):
            handle = write(rig.wait_in_sync(nodes), data)
            clusters.kill_all(nodes)
            del handle
            for node in nodes:
                node.boot.shm_set(shm)
            clusters.start_all(nodes)
        expect_sectors(nodes[0], NEW)


def variant(test, *arguments):
    bound = functools.partial(test, *arguments)
    bound.__name__ = "-".join(map(str, (test.__name__, *arguments)))
    return bound


TESTS = [
    *(variant(a_returning_replica_gets_a_block_whose_crc_did_not_change, *case) for case in ((2, "stop"), (3, "power_cut"))),
    *(variant(a_torn_write_keeps_flushed_sectors, replicas, kind) for replicas in (2, 3) for kind in ("plain", "encrypted")),
    *(variant(a_returning_replica_does_not_undo_flushed_writes, shm) for shm in SHM_LOSSES),
    *(variant(acknowledged_writes_stay_readable_without_dev_shm, shm) for shm in SHM_LOSSES),
    *(variant(a_snapshot_and_its_clone_have_the_writes_from_before_dev_shm_was_lost, *case) for case in zip((2, 3, 2), SHM_LOSSES)),
    an_outdated_dev_shm_that_comes_back_undoes_nothing,
]

if __name__ == "__main__":
    rig.isolate()
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
