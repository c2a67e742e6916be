#!/usr/bin/python3
"""Clones of mirrored volumes: made at once in each pool, the same on each copy, with pools away, origins deleted, daemons killed.

    tests/cluster/clone_test.py [NAME ...]
"""
import os
import random
import subprocess
import sys
import time

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
import harness  # noqa: E402
from cluster import mirror_test  # noqa: E402
from harness import MIB, expect  # noqa: E402

KILLS = 8


def used_bytes(daemon):
    return sum(pool["space"]["data_bytes"] for pool in daemon.api.pools())


def refused(error, call, *arguments):
    no = harness.refusal(call, *arguments)
    expect(no.error == error, f"{arguments}: {no}")


def origin_make(daemon, copies="a,b,c"):
    clusters.pools_make(daemon)
    origin_id = mirror_test.volume_make(daemon, copies=copies)["id"]
    daemon.qemu_io("db", "write -P 1 0 8M")
    daemon.api.snapshot_create("db", "s")
    daemon.qemu_io("db", "write -P 2 0 1M")
    return origin_id


# ---- the tests -------------------------------------------------------------------------------------------------------


def a_clone_takes_no_room_in_any_pool_and_outlives_its_origin():
    with harness.scratch_dir() as directory, harness.running_daemon(directory) as daemon:
        origin_id = origin_make(daemon)
        before, clone_id = used_bytes(daemon), harness.new_id()
        for _ in range(2):  # asked again it is the same one
            clone = daemon.api.clone("db@s", "copy", clone_id)
        expect(clone["is_clone"] and clone["mirror"]["serves"], f"the clone: {clone}")
        expect(clusters.is_whole(daemon, "copy"), f"its copies: {clone['mirror']}")
        expect(used_bytes(daemon) == before, f"{used_bytes(daemon) - before} bytes were copied")
        refused("EXISTS", daemon.api.clone, "db@s", "copy", harness.new_id())
        refused("EXISTS", daemon.api.clone, "db@s", "other", clone_id)
        daemon.qemu_io("copy", "read -P 1 0 8M", "write -P 3 1M 1M")
        daemon.qemu_io("db", "read -P 2 0 1M", "read -P 1 1M 7M")
        daemon.api.snapshot_create("copy", "own")
        usage = daemon.api.call("GET", "/v1/snapshots/copy@own/usage")
        expect(usage["referenced_bytes"] == 8 * MIB, f"usage: {usage}")
        daemon.oxbow("volume", "extents", "copy")
        daemon.api.snapshot_delete("db@s")
        daemon.api.volume_delete("db")
        harness.wait_until(lambda: clusters.reaped(daemon) == 3, "removal of the origin's copies", 30)
        daemon.qemu_io("copy", "read -P 1 0 1M", "read -P 3 1M 1M", "read -P 1 2M 6M")
        daemon.api.close_wait("volume", "copy")
        daemon.api.volume_revert("copy", "own")
        daemon.kill()
        mirror_test.no_copy_is_left(daemon, origin_id)
        mirror_test.copies_are_the_same(daemon, clone_id)


def a_clone_made_without_one_pool_gets_its_copy_there_when_the_pool_returns():
    with harness.scratch_dir() as directory, harness.running_daemon(directory) as daemon:
        origin_make(daemon)
        mirror_test.without_pools(daemon, "c")
        harness.wait_until(lambda: clusters.serves(daemon), "service without pool c", 30)
        clone = daemon.api.clone("db@s", "copy")
        clone_id = clone["id"]
        expect(any("2 of its 3 replicas" in warning for warning in clone["warnings"]), f"{clone}")
        daemon.qemu_io("copy", "read -P 1 0 8M", "write -P 3 0 64k")
        mirror_test.pool_returns(daemon, "c")
        mirror_test.wait_whole(daemon, "copy")
        moved = clusters.copy_of(daemon, "c", "copy")["filled_bytes"]
        print(f"   {moved} bytes moved")
        expect(moved <= MIB, f"{moved} bytes moved: it does not share what is in the pool")
        daemon.kill()
        mirror_test.copies_are_the_same(daemon, clone_id)


def flattened_a_clone_needs_nothing_of_its_origin_in_any_pool():
    with harness.scratch_dir() as directory, harness.running_daemon(directory) as daemon:
        origin_make(daemon, copies="a,b")
        for name, full_copy in (("full", True), ("linked", False)):
            daemon.api.clone("db@s", name, full_copy=full_copy)
        expect(daemon.api.volume("linked")["is_clone"], "it shares")
        daemon.oxbow("volume", "flatten", "linked", "--wait")
        for name in ("full", "linked"):
            harness.wait_until(lambda of=name: not daemon.api.volume(of)["is_clone"], f"{name} on its own", 30)
        daemon.oxbow("copy", "add", "linked", "c")  # where the origin never was
        mirror_test.wait_whole(daemon, "linked")
        ids = [daemon.api.volume(name)["id"] for name in ("full", "linked")]
        daemon.api.volume_delete("db")
        for name in ("full", "linked"):
            daemon.qemu_io(name, "read -P 1 0 8M", "read -P 0 8M 8M")
        daemon.kill()
        mirror_test.copies_are_the_same(daemon, ids[0], ("a", "b"))
        mirror_test.copies_are_the_same(daemon, ids[1])


def a_clone_whose_making_was_killed_is_finished_or_never_was():
    rng = random.Random(5)
    with harness.scratch_dir() as directory, harness.running_daemon(directory) as daemon:
        origin_make(daemon)
        ids = [harness.new_id() for _ in range(KILLS)]
        for turn, clone_id in enumerate(ids):
            client = subprocess.Popen([harness.OXBOW, "-s", daemon.socket, "volume", "clone", "db@s", f"c{turn}", "--id", clone_id],
                                      stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
            time.sleep(rng.uniform(0, 0.03))  # the moment is the test
            daemon.restart()
            client.wait()  # it asks again, and may be the one that made it
            made = daemon.api.clone("db@s", f"c{turn}", clone_id)
            expect(made["mirror"]["serves"], f"{made}")
        daemon.qemu_io(f"c{KILLS - 1}", "read -P 1 0 8M")
        for turn in range(KILLS):
            mirror_test.wait_whole(daemon, f"c{turn}")
        daemon.kill()
        for clone_id in ids:
            mirror_test.copies_are_the_same(daemon, clone_id)


def over_three_nodes_a_clone_and_its_origin_live_through_the_loss_of_a_replica():
    with clusters.cluster() as (directory, nodes):
        home, victim = nodes[0], nodes[1]
        origin_id = clusters.volume_make(home)
        home.qemu_io("db", "write -P 1 0 8M")
        home.api.snapshot_create("db", "s")
        clone_id = home.api.clone("db@s", "copy")["id"]
        expect(clusters.is_whole(home, "copy"), f"its copies: {clusters.mirror_of(home, 'copy')}")
        victim.kill()
        home.qemu_io("db", "write -P 2 0 1M")
        home.qemu_io("copy", "write -P 3 1M 1M")
        home.api.snapshot_delete("db@s")
        second_id = home.api.clone(f"copy@{home.api.snapshot_create('copy', 't')['name']}", "second")["id"]  # a clone of a clone
        victim.start()
        for name in ("db", "copy", "second"):
            clusters.wait_healthy(home, name=name)
        home.qemu_io("second", "read -P 1 0 1M", "read -P 3 1M 1M", "read -P 1 2M 6M")
        for volume_id in (origin_id, clone_id, second_id):
            clusters.copies_are_the_same(nodes, volume_id)


TESTS = [
    a_clone_takes_no_room_in_any_pool_and_outlives_its_origin,
    a_clone_made_without_one_pool_gets_its_copy_there_when_the_pool_returns,
    flattened_a_clone_needs_nothing_of_its_origin_in_any_pool,
    a_clone_whose_making_was_killed_is_finished_or_never_was,
    over_three_nodes_a_clone_and_its_origin_live_through_the_loss_of_a_replica,
]

if __name__ == "__main__":
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
