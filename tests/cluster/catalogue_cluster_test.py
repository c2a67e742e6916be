#!/usr/bin/python3
"""The catalogue of tests/daemon/catalogue_test.py, where there are several nodes and several copies: what triggered a failure elsewhere is done to
three daemons here, and what must happen instead is checked. Numbers are issues of longhorn/longhorn unless another project is named.

    tests/cluster/catalogue_cluster_test.py [NUMBER ...]

docs/internals/testing.md lists them all, also those that other tests reproduce.
"""
import concurrent.futures
import os
import sys
import threading
import time

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
from cluster import field_test  # noqa: E402
import harness  # noqa: E402
from cluster import mirror_test  # noqa: E402
from clusters import VOLUME_BYTES, copies_are_the_same, copy_of, mirror_of, reaped, role_of, volume_make, wait_healthy  # noqa: E402
from daemon.catalogue_test import export_size  # noqa: E402
from harness import MIB, Refused, expect  # noqa: E402

COPY_TIMEOUT_S, COPY_GRACE_S = 1, 0.5
LOAD_BYTES = 4 * MIB  # of a volume with random writes: what they leave of a pool's file takes long to remove where the disk is told of free space


def cluster():
    """Whose nodes do not wait long for a copy."""
    return clusters.cluster(options=("--copy-timeout", str(COPY_TIMEOUT_S), "--copy-grace", str(COPY_GRACE_S)))


def is_added(home, pool):
    """Not while what was there before is still being removed."""
    try:
        home.api.call("PUT", f"/v1/volumes/db/copies/{pool}")
        return True
    except Refused as no:
        expect(no.error == "BUSY", f"a copy in {pool}: {no}")
        return False


def give_up(home, node):
    """Until nothing is left of the copy: one that is wanted again before that is not removed, and has no need to be filled."""
    before = reaped(node)
    home.oxbow("replica", "remove", "db", node.pool, "--yes")
    harness.wait_until(lambda: reaped(node) > before, f"removal of the copy in {node.pool}")


def is_half_filled(home, node):
    """Makes a copy, and sees it when some of its bytes have arrived. One that was whole before anybody looked is given up again."""
    def has_begun():
        copy = copy_of(home, node.pool)
        return copy["role"] if copy["filled_bytes"] or copy["role"] == "member" else None
    harness.wait_until(lambda: is_added(home, node.pool), f"a copy in {node.pool}")
    if harness.wait_until(has_begun, f"bytes that arrive in {node.pool}", every_s=0.001) == "joining":
        return True
    give_up(home, node)
    return False


def fill_half(home, node):
    harness.wait_until(lambda: is_half_filled(home, node), f"copy in {node.pool} that is being filled")


# ---- nodes that go and come --------------------------------------------------------------------------------------------


def issue_10033_all_nodes_restarted_at_once_have_the_snapshots_that_are_on_their_disks():
    with cluster() as (directory, nodes):
        home = nodes[0]
        volume_id = volume_make(home, size_bytes=LOAD_BYTES)
        verifier = harness.Verifier(home, directory, 4096, LOAD_BYTES)
        for turn in range(3):
            verifier.load_start("db", seed=turn, depth=16)
            home.api.snapshot_create("db", f"s{turn}")
            clusters.kill_all(nodes)
            verifier.load_end(may_be_lost=True)
            clusters.start_all(nodes)
            verifier.check("db")
            names = [s["name"] for s in home.api.snapshots("db")]
            expect(names == [f"s{n}" for n in range(turn + 1)], f"after the restart there are {names}")
        wait_healthy(home)
        copies_are_the_same(nodes, volume_id)


def issue_9919_the_only_copy_on_another_node_is_waited_for_by_name_and_clients_stay():
    with cluster() as (directory, nodes):
        home, other = nodes[0], nodes[1]
        volume_make(home, copies="p1", size_bytes=LOAD_BYTES)
        verifier = harness.Verifier(home, directory, 4096, LOAD_BYTES)
        verifier.load_start("db", seed=1, depth=8)
        epoch = mirror_of(home)["epoch"]
        for _ in range(3):
            harness.wait_until(lambda: home.api.volume("db")["open_count"] == 1, "the client")
            other.kill()
            harness.wait_until(lambda: mirror_test.waits_for(home, "p1 on node n1"), "condition that names p1 on node n1")
            other.start()
            wait_healthy(home)
        field_test.no_refusals(verifier.load_stop())
        verifier.check("db")
        expect(mirror_of(home)["epoch"] == epoch, f"the view changed, from {epoch}: {mirror_of(home)}")


def issue_13541_a_call_that_a_copy_did_not_answer_in_time_is_made_again_and_the_copy_is_well():
    with cluster() as (_, nodes):
        home = nodes[0]
        volume_id = volume_make(home)
        home.qemu_io("db", "write -P 1 0 8M")
        with nodes[1].frozen():
            home.api.snapshot_create("db", "s")  # goes on without the copy, which is asked for it in vain
            expect(role_of(home, "p1") == "absent", f"{mirror_of(home)}")
        wait_healthy(home)
        copies_are_the_same(nodes, volume_id)


def issue_13309_writes_stand_still_for_as_long_as_a_lost_copy_is_waited_for_and_no_longer():
    with cluster() as (_, nodes):
        home = nodes[0]
        volume_make(home)
        client, longest_s = home.nbd_client("db"), 0
        client.pwrite(bytes(4096), 0)
        with nodes[1].frozen():
            while role_of(home, "p1") == "member":
                began = time.monotonic()
                client.pwrite(bytes(4096), 0)
                longest_s = max(longest_s, time.monotonic() - began)
        client.shutdown()
        told_s = COPY_TIMEOUT_S + COPY_GRACE_S
        print(f"   the longest write took {longest_s:.2f} s, {told_s} s being what a silent copy is waited for")
        expect(longest_s < told_s + 10, f"a write took {longest_s:.1f} s")  # under 1 s more is the goal


def issue_7425_after_two_crashes_in_turn_the_older_copy_is_not_taken_though_it_holds_more():
    with cluster() as (_, nodes):
        home, older, newer = nodes
        volume_id = volume_make(home, copies="p1,p2")
        home.qemu_io("db", "write -P 1 0 8M", "flush")
        older.kill()
        harness.wait_until(lambda: role_of(home, "p1") == "absent", "a view without p1")
        home.qemu_io("db", "discard 0 8M", "write -P 2 0 1M", "flush")
        newer.kill()
        older.start()
        with concurrent.futures.ThreadPoolExecutor(1) as reader:
            answer = reader.submit(home.qemu_io, "db", "read -P 2 0 1M", "read -P 0 1M 7M")
            harness.wait_until(lambda: copy_of(home, "p1")["session"] == "open", "an answer of the older copy")
            time.sleep(2 * COPY_GRACE_S)  # nobody is waited for longer, if there is another who has everything
            expect(mirror_test.waits_for(home, "p2 on node n2"), f"it does not say for whom it waits: {mirror_of(home)}")
            expect((role_of(home, "p1"), role_of(home, "p2")) == ("absent", "member"), f"gone on with the older copy: {mirror_of(home)}")
            expect(not answer.done(), "the older copy was read")
            newer.start()
            answer.result(60)
        wait_healthy(home)
        home.qemu_io("db", "read -P 2 0 1M", "read -P 0 1M 7M")
        copies_are_the_same(nodes[1:], volume_id)


# ---- copies that are made and deleted ----------------------------------------------------------------------------------


def issue_9190_a_copy_deleted_again_and_again_while_it_is_filled_costs_the_volume_nothing():
    with cluster() as (_, nodes):
        home = nodes[0]
        volume_id = volume_make(home, copies="p0,p1")
        home.qemu_io("db", "write -P 1 0 24M")
        for _ in range(3):
            fill_half(home, nodes[2])
            home.oxbow("replica", "remove", "db", "p2", "--yes")
            sizes = {home.api.volume("db")["size_bytes"], export_size(home, "db")}
            expect(sizes == {VOLUME_BYTES}, f"the volume's size: {sizes}")
            expect([c["role"] for c in mirror_of(home)["copies"]] == ["member"] * 2, f"{mirror_of(home)}")
        harness.wait_until(lambda: is_added(home, "p2"), "a copy in p2")
        wait_healthy(home)
        home.qemu_io("db", "read -P 1 0 24M", "read -P 0 24M 8M")
        copies_are_the_same(nodes, volume_id)


def issue_10340_a_clones_new_copy_is_the_same_though_nodes_are_lost_while_it_is_filled():
    with cluster() as (_, nodes):
        home = nodes[0]
        volume_make(home, copies="p0,p1", name="base")
        home.qemu_io("base", "write -P 1 0 16M")
        home.api.snapshot_create("base", "s")
        clone_id = home.api.clone("base@s", "db")["id"]
        home.qemu_io("db", "write -P 2 1M 64k", "discard 2M 64k")
        for lost in (home, nodes[2]):  # the one that fills, and the one that is filled
            fill_half(home, nodes[2])
            lost.kill()
            lost.start()
            wait_healthy(home)
            clusters.scrub_finds_nothing(home, "db")
            if lost is home:
                give_up(home, nodes[2])
        home.qemu_io("db", "read -P 1 0 1M", "read -P 2 1M 64k", "read -P 0 2M 64k", "read -P 1 3M 13M", "read -P 0 16M 16M")
        copies_are_the_same(nodes, clone_id)


def issue_13914_nodes_restarted_in_turn_while_a_copy_is_filled_never_delete_one_that_is_well():
    with cluster() as (_, nodes):
        volume_id = volume_make(nodes[0], copies="p0,p1")
        nodes[0].qemu_io("db", "write -P 1 0 24M")
        fill_half(nodes[0], nodes[2])
        nodes[1].oxbow("volume", "move", "db", "--to", "n1")  # which now fills the same copy
        for node in (nodes[0], nodes[2], nodes[1]):
            expect(node.stop() == 0, f"{node.name} did not end in order")
            node.start()
        wait_healthy(nodes[1])
        nodes[1].qemu_io("db", "read -P 1 0 24M", "read -P 0 24M 8M")
        expect(sorted(c["pool"] for c in mirror_of(nodes[1])["copies"]) == ["p0", "p1", "p2"], f"{mirror_of(nodes[1])}")
        expect(not any(reaped(node) for node in nodes), "a copy was deleted")
        copies_are_the_same(nodes, volume_id)


def issue_11109_a_copy_deleted_under_load_is_drained_first_and_its_node_lives_on():
    with cluster() as (directory, nodes):
        home = nodes[0]
        volume_make(home, size_bytes=LOAD_BYTES)
        verifier = harness.Verifier(home, directory, 4096, LOAD_BYTES)
        verifier.load_start("db", seed=1, depth=32)
        harness.wait_until(lambda: mirror_of(home)["intents"], "writes")
        for node in nodes[1:]:
            give_up(home, node)
            node.pool_check()
        expect(harness.refusal(home.api.volume_delete, "db").error == "BUSY", "deleted under load")
        field_test.no_refusals(verifier.load_stop())
        verifier.check("db")
        home.api.close_wait("volume", "db")
        home.api.volume_delete("db")
        harness.wait_until(lambda: reaped(home) == 1, "removal of the last copy", every_s=0.02)
        home.pool_check()


def issue_13074_checks_of_every_pool_that_race_creates_and_deletes_lose_no_copy():
    with cluster() as (_, nodes):
        stop, faults = threading.Event(), []

        def check_all_the_time(node):
            while not stop.is_set():
                try:
                    node.pool_check()
                except Exception as why:  # told below  # noqa: BLE001
                    faults.append(why)
                    return

        checkers = [threading.Thread(target=check_all_the_time, args=(node,)) for node in nodes]
        for checker in checkers:
            checker.start()
        try:
            for number in range(9):
                volume_make(nodes[number % 3], name=f"v{number}")
                if number >= 3:
                    nodes[number % 3].api.volume_delete(f"v{number - 3}")
        finally:
            stop.set()
            for checker in checkers:
                checker.join()
        expect(not faults, f"a check beside creates and deletes: {faults}")
        for number in range(6, 9):
            wait_healthy(nodes[number % 3], name=f"v{number}")
        harness.wait_until(lambda: all({v["name"] for v in node.api.volumes()} == {"v6", "v7", "v8"} for node in nodes), "three volumes left")


# ---- copies that differ ------------------------------------------------------------------------------------------------


def dirty(daemon, pool, byte):
    """Free space with something in it, that another volume left there."""
    daemon.api.call("POST", "/v1/volumes", {"name": "old", "size_bytes": 48 * MIB, "pool": pool, "id": harness.new_id()})
    daemon.qemu_io("old", f"write -P {byte} 0 48M", "flush")
    daemon.api.close_wait("volume", "old")
    daemon.api.volume_delete("old")
    daemon.api.jobs_wait()


def issue_9998_where_one_byte_was_written_the_rest_is_zero_on_both_copies():
    with harness.scratch_dir() as directory, harness.running_daemon(directory, "--no-discard") as daemon:
        clusters.pools_make(daemon, 64 * MIB, ("a", "b"))
        for pool, byte in (("a", 0xaa), ("b", 0xbb)):
            dirty(daemon, pool, byte)
        volume_id = mirror_test.volume_make(daemon, copies="a,b")["id"]
        places = [number * MIB + 1000 * number + 1 for number in range(24)]
        daemon.qemu_io("db", *(f"write -P 7 {at} 1" for at in places), "flush")
        client = daemon.nbd_client("db")
        data = client.pread(VOLUME_BYTES, 0)
        client.shutdown()
        expect(all(data[at] == 7 for at in places) and data.count(0) == VOLUME_BYTES - len(places), "there are bytes nobody wrote")
        daemon.kill()
        mirror_test.copies_are_the_same(daemon, volume_id, ("a", "b"))


def issue_drbd_125_a_buffer_that_changes_while_it_is_written_is_the_same_on_every_copy():
    import nbd  # python3-libnbd

    with cluster() as (_, nodes):
        volume_id = volume_make(nodes[0])
        client, size_bytes = nodes[0].nbd_client("db"), 8 * MIB
        for turn in range(4):
            buffer = bytearray(b"\x01" * size_bytes)
            client.aio_pwrite(nbd.Buffer.from_buffer(buffer), turn * size_bytes)  # sends what the socket takes
            buffer[:] = b"\x02" * size_bytes
            while client.aio_in_flight():
                client.poll(-1)
        found = client.pread(size_bytes, 0)
        expect(set(found) == {1, 2}, f"the buffer did not change on its way: {set(found)}")
        client.shutdown()
        clusters.scrub_finds_nothing(nodes[0], "db")
        copies_are_the_same(nodes, volume_id)


TESTS = tuple(value for name, value in globals().items() if name.startswith("issue_"))

if __name__ == "__main__":
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
