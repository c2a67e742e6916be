#!/usr/bin/python3
"""Requests that can be corrected, volumes and groups that leave nothing behind, and Velero's calls, at oxbow-csi's socket.

    tests/kubernetes/csi_leftovers_test.py [NAME ...]       only the tests whose names contain NAME

Needs python3-grpcio and python3-protobuf.
"""
import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import harness  # noqa: E402
from harness import MIB, expect, wait_until  # noqa: E402
from kubernetes import csi_test  # noqa: E402
from kubernetes.csi_backup_test import SIZE, content, filled, from_handle, listed, lone_driver, restored  # noqa: E402
from kubernetes.csi_safety_test import expect_code, pairs, snapshot_names, snapshot_of, volume_names  # noqa: E402
from kubernetes.csi_snapshots_test import expect_refusal, group_call, ranges  # noqa: E402
from kubernetes.csi_test import DISK, create  # noqa: E402


def volumes_make(it, *names):
    return [create(it, name, SIZE, how=DISK).volume_id for name in names]


def groups(node):
    return node.api.call("GET", "/v1/snapshot-groups")["groups"]


def condition_shown(node, row):
    return row in [c["name"] for c in node.api.call("GET", "/v1/health/cluster")["conditions"]]


def a_refusal_that_changed_nothing_has_a_code_that_is_final_for_its_sidecar():
    with lone_driver() as (node, it):
        (db,) = volumes_make(it, "db")
        expect_code(it, "OUT_OF_RANGE", it.controller, "ControllerExpandVolume", volume_id=db, capacity_range={"required_bytes": 100 << 40})
        expect_code(it, "INVALID_ARGUMENT", it.controller, "ControllerModifyVolume", volume_id=db, mutable_parameters=pairs(replicas=5))
        expect_code(it, "RESOURCE_EXHAUSTED", it.controller, "CreateVolume", name="large", volume_capabilities=[DISK],
                    capacity_range={"required_bytes": 100 << 40})
        node.oxbow("snapshot", "cap", "db", "--count", "1")
        it.controller("CreateSnapshot", source_volume_id=db, name="first")
        expect_code(it, "FAILED_PRECONDITION", it.controller, "CreateSnapshot", source_volume_id=db, name="second")
        expect_refusal("FAILED_PRECONDITION", group_call, it, "Create", name="group", source_volume_ids=[db])
        expect((volume_names(it), snapshot_names(it), groups(node)) == (["db"], ["first"], []), "a refusal has left something")


def a_snapshot_fits_a_claim_like_its_own():
    with lone_driver() as (_, it):
        for size_bytes in (10_000_000, 10 * MIB):
            snapshot = snapshot_of(it, create(it, f"v{size_bytes}", size_bytes, how=DISK), f"s{size_bytes}")
            expect(snapshot.size_bytes == size_bytes, f"{snapshot}")
            clone = restored(it, from_handle(snapshot.snapshot_id, f"c{size_bytes}", snapshot.size_bytes))
            expect(clone.capacity_bytes == -(-size_bytes // 4096) * 4096, f"{clone}")


def only_a_persons_snapshot_keeps_a_deleted_volume_and_the_status_lists_it():
    with lone_driver() as (node, it):
        node.oxbow("cluster", "set", "--trash-for", "1d")
        node.oxbow("target", "add", "t", f"file://{node.folder}", "--no-encrypt")
        ids = volumes_make(it, "restored", "scheduled", "kept")
        node.oxbow("backup", "create", "restored", "b", "--wait")
        node.oxbow("backup", "restore", "restored@b", "--into=restored", "--wait", "--yes")
        node.oxbow("schedule", "create", "hourly", "--snapshot", "--cron=0 0 1 1 *", "--group", "--volume=scheduled")
        node.oxbow("schedule", "run", "hourly", "--wait")
        node.oxbow("snapshot", "create", "kept", "before-restore-12345678")
        expect(sum(name.startswith(("before-restore-", "hourly-")) for name in snapshot_names(it)) == 3, f"{snapshot_names(it)}")
        expect(not condition_shown(node, "VolumeLeftOver"), "a leftover before any deletion")
        for volume_id in ids:
            it.controller("DeleteVolume", volume_id=volume_id)
        wait_until(lambda: volume_names(it) == [f"csi-deleted-{ids[2]}"], "the end of two volumes")
        expect("restored" in node.text("trash", "list") and "scheduled" in node.text("trash", "list"), "they are not in the trash")
        wait_until(lambda: condition_shown(node, "VolumeLeftOver"), "the condition")
        expect(f"csi-deleted-{ids[2]}" in node.text("status"), node.text("status"))
        node.oxbow("volume", "delete", ids[2], "--yes")
        wait_until(lambda: not condition_shown(node, "VolumeLeftOver"), "the end of the condition")


def a_groups_snapshots_expire_one_by_one_or_the_rest_with_the_group():
    with lone_driver() as (node, it):
        ids = volumes_make(it, "db", "wal")
        taken = [group_call(it, "Create", name=name, source_volume_ids=ids).group_snapshot for name in ("monday", "tuesday, at noon")]
        other = it.controller("CreateSnapshot", source_volume_id=ids[0], name="other").snapshot.snapshot_id
        expect([s.group_snapshot_id for s in listed(it)] == [""] * 5, "the snapshotter would skip a member")
        for volume_id in ids:
            it.controller("DeleteVolume", volume_id=volume_id)
        for group in taken:
            it.controller("DeleteSnapshot", snapshot_id=group.snapshots[0].snapshot_id)
        expect(not groups(node) and {s.snapshot_id for s in listed(it)} == {other, *(g.snapshots[1].snapshot_id for g in taken)},
               f"{listed(it)}")
        for group in taken:
            group_call(it, "Delete", group_snapshot_id=group.group_snapshot_id,
                       snapshot_ids=[other, *(s.snapshot_id for s in group.snapshots)])
        expect([s.snapshot_id for s in listed(it)] == [other], f"{listed(it)}")
        it.controller("DeleteSnapshot", snapshot_id=other)
        wait_until(lambda: not volume_names(it), "the end of the volumes")


def group_when_ready(it, request):
    import grpc

    def attempt():
        try:
            return group_call(it, "Create", **request).group_snapshot
        except grpc.RpcError as why:
            expect(why.code().name == "ABORTED", f"{why.code().name}: {why.details()}")
            return None
    return wait_until(attempt, "the group's backups", 60, 0.05)


def a_group_of_backups_is_of_its_first_call_and_leaves_nothing_in_the_pools():
    with lone_driver() as (node, it):
        ids = volumes_make(it, "db", "wal")
        request = {"name": "monday", "source_volume_ids": ids, "parameters": pairs(target="t")}
        expect_refusal("FAILED_PRECONDITION", group_call, it, "Create", **request)
        node.oxbow("target", "add", "t", f"file://{node.folder}", "--no-encrypt")
        data = [filled(node, name) for name in ("db", "wal")]
        node.oxbow("job", "throttle", "64K")
        expect_refusal("ABORTED", group_call, it, "Create", **request)
        filled(node, "wal")
        it.kill()
        it.start()
        node.oxbow("job", "throttle", "0")
        group = group_when_ready(it, request)
        whole = {"group_snapshot_id": group.group_snapshot_id, "snapshot_ids": [s.snapshot_id for s in group.snapshots]}
        expect(group.ready_to_use and [s.source_volume_id for s in group.snapshots] == ids, f"{group}")
        expect(group_when_ready(it, request) == group == group_call(it, "Get", **whole).group_snapshot, "a repeat differs")
        expect(not groups(node) and not snapshot_names(it), f"{snapshot_names(it)}")
        for i, handle in enumerate(whole["snapshot_ids"]):
            restored(it, from_handle(handle, f"r{i}"))
            expect(content(node, f"r{i}") == data[i], f"{handle} has other data")

        node.oxbow("job", "throttle", "64K")
        filled(node, "db")
        expect_refusal("ABORTED", group_call, it, "Create", **{**request, "name": "tuesday"})
        node.oxbow("backup", "cancel", "db@tuesday")
        wait_until(lambda: it.refused(lambda verb, **fields: group_call(it, verb, **fields), "Create", **{**request, "name": "tuesday"})[0]
                   == "INTERNAL", "a final code")
        expect(not groups(node) and not snapshot_names(it), f"a failed group has left {snapshot_names(it)}")

        expect_refusal("INVALID_ARGUMENT", group_call, it, "Delete", **{**whole, "group_snapshot_id": harness.new_id()})
        it.controller("DeleteSnapshot", snapshot_id=whole["snapshot_ids"][0])
        expect([s.snapshot_id for s in listed(it)] == whole["snapshot_ids"][1:], f"{listed(it)}")
        for _ in range(2):
            group_call(it, "Delete", **whole)
        expect(not listed(it), f"{listed(it)}")


def a_backup_lists_its_data_and_says_why_it_has_no_changed_blocks():
    with lone_driver() as (node, it):
        (db,) = volumes_make(it, "db")
        node.oxbow("target", "add", "t", f"file://{node.folder}", "--no-encrypt")
        client = node.nbd_client("db")
        for at in (0, 16 * MIB):
            client.pwrite(b"x" * MIB, at)
        client.shutdown()
        node.oxbow("backup", "create", "db", "b", "--wait")
        handle = f"backup://t/{db}@b"
        found = ranges(it, SIZE, snapshot_id=handle)
        expect(found == [(0, MIB), (16 * MIB, 17 * MIB)], f"{found}")
        expect(ranges(it, SIZE, snapshot_id=handle, starting_offset=8 * MIB) == found[1:], "from an offset")
        expect_refusal("FAILED_PRECONDITION", ranges, it, base_snapshot_id=handle, target_snapshot_id=handle)
        expect_refusal("NOT_FOUND", ranges, it, snapshot_id=f"backup://t/{db}@absent")


TESTS = [a_refusal_that_changed_nothing_has_a_code_that_is_final_for_its_sidecar, a_snapshot_fits_a_claim_like_its_own,
         only_a_persons_snapshot_keeps_a_deleted_volume_and_the_status_lists_it,
         a_groups_snapshots_expire_one_by_one_or_the_rest_with_the_group,
         a_group_of_backups_is_of_its_first_call_and_leaves_nothing_in_the_pools,
         a_backup_lists_its_data_and_says_why_it_has_no_changed_blocks]

if __name__ == "__main__":
    if reason := csi_test.why_not():
        harness.skip(reason)
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
