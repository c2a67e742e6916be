#!/usr/bin/python3
"""A replica's disk, or the metastore, goes back in time under real daemons: old data is never read.

    tests/cluster/rollback_test.py [NAME ...]
"""
import contextlib
import functools
import os
import sqlite3
import subprocess
import sys

import nbd

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
import harness  # noqa: E402
from clusters import kill_all, role_of, wait_healthy  # noqa: E402
from harness import MIB, Gone, Refused, expect, wait_until  # noqa: E402

VOLUME_BYTES = 4 * MIB
OLD, NEW = 0, 2


def image_take(node):
    """As a hypervisor does it: while the daemon stands still."""
    with node.frozen():
        subprocess.run(["cp", "--sparse=always", node.pool_path, node.pool_path + ".image"], check=True)


def image_restore(node):
    os.replace(node.pool_path + ".image", node.pool_path)


def write(node, byte, len_bytes=VOLUME_BYTES):
    with node.connected("db") as handle:
        handle.pwrite(bytes([byte]) * len_bytes, 0)
        handle.flush()


def expect_content(node, byte):
    """All pieces are asked for at once, so that every replica that may be read is."""
    wait_until(lambda: clusters.serves(node), f"service by {node.name}")
    piece = VOLUME_BYTES // 16
    with node.connected("db") as handle:
        buffers = [nbd.Buffer(piece) for _ in range(16)]
        for cookie in [handle.aio_pread(buffer, i * piece) for i, buffer in enumerate(buffers)]:
            while not handle.aio_command_completed(cookie):
                handle.poll(100)
    wrong = sum(buffer.to_bytearray() != bytes([byte]) * piece for buffer in buffers)
    expect(not wrong, f"{wrong} of 16 pieces do not read as {byte}")


def start(nodes):
    """All at once, and without waiting for readiness, which a primary has only when its volumes are served."""
    for node in nodes:
        node.process = node.spawn()


def expect_reason(node, words):
    def says_so():
        with contextlib.suppress(Gone, Refused):
            return not clusters.serves(node) and words in str(clusters.mirror_of(node)["conditions"])
        return False

    wait_until(says_so, f"unavailable volume that says '{words}'", every_s=0.05)
    why = node.cli("volume", "why", "db").stdout
    expect(words in " ".join(why.split()), f"volume why says: {why}")


@contextlib.contextmanager
def volume(copies):
    """It reads OLD, and n0 is its primary."""
    with clusters.cluster(pool_bytes=(128 * MIB,) * 3, options=("--copy-grace", "1")) as (directory, nodes):
        volume_id = clusters.volume_make(nodes[0], copies, size_bytes=VOLUME_BYTES)
        wait_healthy(nodes[0])
        write(nodes[0], OLD, 4096)  # so that an image has no write intent for most of what it will lack
        yield directory, nodes, volume_id


def expect_recovery(nodes, volume_id, copies):
    expect_content(nodes[0], NEW)
    holders = [node for node in nodes if node.pool in copies]
    wait_healthy(nodes[0])
    expect_content(nodes[0], NEW)
    kill_all(nodes)
    clusters.copies_are_the_same(holders, volume_id)


@contextlib.contextmanager
def metastore(directory):
    with contextlib.closing(sqlite3.connect(f"{directory}/metastore.db", timeout=30)) as db:
        yield db


def stored_floor(directory, volume_id):
    """The progress floor of the stored view (src/data/replication/record/view_format.h)."""
    with metastore(directory) as db:
        rows = db.execute("SELECT value FROM version WHERE CAST(key AS TEXT) = ? ORDER BY revision DESC", (f"view/{volume_id}",))
        return int.from_bytes(rows.fetchone()[0][160:168], "little")


def kept_mark(node):
    """The highest progress mark of any keepsake in the pool's file (src/data/replication/record/keepsake.c)."""
    with open(node.pool_path, "rb") as file:
        pieces = file.read(32 * MIB).split(b"OXBV")[1:]
    return max(int.from_bytes(piece[168:176], "little") for piece in pieces)


# ---- a replica -------------------------------------------------------------------------------------------------------


def restored(copies, victims, stopped, reboots):
    """The image is one flush old, no epoch has changed, and the daemons are killed as soon as the flush is answered."""
    if reboots and os.geteuid() != 0:
        return "another boot id needs root"
    with volume(copies) as (_, nodes, volume_id):
        for i in victims:
            image_take(nodes[i])
        write(nodes[0], NEW)
        kill_all([nodes[i] for i in stopped])
        for i in victims:
            image_restore(nodes[i])
        for i in reboots:
            nodes[i].new_boot_id()
        start([nodes[i] for i in stopped])
        for i in stopped:
            nodes[i].wait_ready()
        expect_recovery(nodes, volume_id, copies)
    return None


def variant(name, *arguments):
    test = functools.partial(restored, *arguments)
    test.__name__ = f"{name}_is_resynced_and_not_read"
    return test


def a_replica_restored_while_it_is_marked_failed_is_resynced_whole():
    with volume("p1,p2") as (_, nodes, volume_id):
        primary, victim = nodes[0], nodes[1]
        image_take(victim)
        write(primary, NEW)
        wait_until(lambda: clusters.mirror_of(primary)["intents"] == 0, "an empty write-intent bitmap", every_s=0.1)
        victim.kill()
        wait_until(lambda: role_of(primary, "p1") == "absent", "the replica marked failed")
        image_restore(victim)
        primary.kill()
        start([primary, victim])
        primary.wait_ready()
        expect_recovery(nodes, volume_id, "p1,p2")


def the_only_replica_restored_makes_the_volume_wait_until_it_is_salvaged():
    with volume("p0") as (directory, nodes, volume_id):
        primary = nodes[0]
        image_take(primary)
        mark = kept_mark(primary)
        write(primary, NEW)
        wait_until(lambda: stored_floor(directory, volume_id) > mark, "the new mark in the metastore", every_s=0.05)
        primary.kill()
        image_restore(primary)
        start([primary])
        expect_reason(primary, "rolled back")
        refused = primary.oxbow("volume", "salvage", "db", "--pool", "p0", check=False)
        expect(refused.returncode != 0 and "flushed or not" in refused.stdout + refused.stderr, f"without --accept-loss: {refused}")
        primary.oxbow("volume", "salvage", "db", "--pool", "p0", "--accept-loss")
        expect_content(primary, OLD)


# ---- the metastore ---------------------------------------------------------------------------------------------------


@contextlib.contextmanager
def restored_metastore():
    """Every daemon is stopped. The metastore lists p0 as in sync, though only p1 has NEW."""
    with volume("p0,p1") as (directory, nodes, volume_id):
        with metastore(directory) as db, contextlib.closing(sqlite3.connect(f"{directory}/backup.db")) as backup:
            db.backup(backup)
        nodes[0].oxbow("volume", "move", "db", "--to", "n1")
        wait_until(lambda: clusters.serves(nodes[1]), "service by n1")
        nodes[0].kill()
        write(nodes[1], NEW)
        kill_all(nodes)
        for suffix in ("-wal", "-shm"):
            with contextlib.suppress(FileNotFoundError):
                os.unlink(f"{directory}/metastore.db{suffix}")
        os.replace(f"{directory}/backup.db", f"{directory}/metastore.db")
        yield nodes, volume_id


def a_restored_metastore_takes_the_replica_set_from_the_replicas():
    with restored_metastore() as (nodes, volume_id):
        start(nodes)
        nodes[0].wait_ready()
        expect_recovery(nodes, volume_id, "p0,p1")


def with_a_restored_metastore_the_volume_waits_for_the_replica_that_may_be_ahead():
    with restored_metastore() as (nodes, volume_id):
        for _ in range(3):  # each start claims a higher epoch
            kill_all(nodes)
            start(nodes[:1])
            expect_reason(nodes[0], "the metastore was rolled back")
        start(nodes[1:])
        expect_recovery(nodes, volume_id, "p0,p1")


ALL = (0, 1, 2)
TESTS = [
    variant("a_remote_replica_restored_under_a_running_primary", "p1,p2", (1,), (1,), ()),
    variant("a_remote_replica_restored_with_another_boot_id", "p1,p2", (1,), (1,), (1,)),
    variant("the_replica_of_a_restored_primary", "p0,p1", (0,), (0,), ()),
    variant("a_replica_restored_while_all_daemons_are_stopped", "p0,p1", (0,), ALL, ()),
    variant("a_replica_restored_while_all_machines_are_off", "p0,p1", (0,), ALL, ALL),
    variant("a_replica_restored_while_only_the_other_machine_is_off", "p0,p1", (0,), ALL, (1,)),
    variant("each_of_two_restored_replicas_of_three", "p0,p1,p2", (0, 1), ALL, (0, 1)),
    a_replica_restored_while_it_is_marked_failed_is_resynced_whole,
    the_only_replica_restored_makes_the_volume_wait_until_it_is_salvaged,
    a_restored_metastore_takes_the_replica_set_from_the_replicas,
    with_a_restored_metastore_the_volume_waits_for_the_replica_that_may_be_ahead,
]

if __name__ == "__main__":
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
