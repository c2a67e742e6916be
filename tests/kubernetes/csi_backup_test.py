#!/usr/bin/python3
"""Snapshots that are backups, at oxbow-csi's socket, and StorageClasses that name schedules.

    tests/kubernetes/csi_backup_test.py [NAME ...]       only the tests whose names contain NAME

Needs python3-grpcio and python3-protobuf.
"""
import contextlib
import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import harness  # noqa: E402
from attach import attach_test  # noqa: E402
from backup import longhorn_fixture  # noqa: E402
from backup.backup_site import PASSPHRASE, file_with, packs, site  # noqa: E402
from encryption import OLD, keys_put  # noqa: E402
from harness import MIB, expect, new_id, wait_until  # noqa: E402
from kubernetes.csi_snapshots_test import cluster_and_driver, expect_refusal  # noqa: E402
from kubernetes.csi_test import DISK, Driver, create  # noqa: E402

SIZE = 17 * MIB  # more than a throttled job moves at once


def pairs(**parameters):
    return [{"key": key, "value": value} for key, value in parameters.items()]


@contextlib.contextmanager
def lone_driver(*options):
    with site(*options) as node:
        it = Driver(node.directory, node, attach_test.Host(node.directory, node.socket))
        it.start()
        try:
            yield node, it
        finally:
            it.kill()


def filled(node, name):
    data, client = os.urandom(SIZE), node.nbd_client(name)
    client.pwrite(data, 0)
    client.shutdown()
    node.api.close_wait("volume", name)
    return data


def content(node, name):
    client = node.nbd_client(name)
    data = b"".join(client.pread(MIB, at) for at in range(0, client.get_size(), MIB))
    client.shutdown()
    return data


def snapshot_request(volume, name):
    return {"name": name, "source_volume_id": volume.volume_id, "parameters": pairs(target="t")}


def when_ready(it, request):
    return wait_until(lambda: (s := it.controller("CreateSnapshot", **request).snapshot).ready_to_use and s, "a ready snapshot", 60, 0.05)


def listed(it, **fields):
    return [e.snapshot for e in it.controller("ListSnapshots", **fields).entries]


def from_handle(handle, name="restored", size_bytes=SIZE, **parameters):
    return {"name": name, "capacity_range": {"required_bytes": size_bytes}, "volume_capabilities": [DISK],
            "volume_content_source": {"snapshot": {"id": handle}}, "parameters": pairs(**parameters)}


def restored(it, request):
    """Asks again as the provisioner does."""
    import grpc

    def attempt():
        try:
            return it.controller("CreateVolume", **request).volume
        except grpc.RpcError as why:
            expect(why.code().name == "ABORTED", f"{why.code().name}: {why.details()}")
            return None
    return wait_until(attempt, "the restore", 90, 0.05)


def a_backup_outlives_its_volume_and_its_cluster_and_is_restored_larger_in_another():
    with lone_driver() as (first, it), cluster_and_driver() as (nodes, other):
        target = ("target", "add", "t", f"file://{first.folder}", "--passphrase-file", file_with(first, "passphrase", PASSPHRASE))
        first.oxbow(*target)
        volume = create(it, "pvc-1", SIZE, how=DISK)
        data, request = filled(first, "pvc-1"), snapshot_request(volume, f"snapshot-{new_id()}")

        first.oxbow("job", "throttle", "64K")
        pending = it.controller("CreateSnapshot", **request).snapshot
        handle = pending.snapshot_id
        expect(not pending.ready_to_use and pending.size_bytes == SIZE and len(handle) <= 128, f"{pending}")
        expect(listed(it, snapshot_id=handle) == [pending] and [s.snapshot_id for s in listed(it)] == [handle], f"{listed(it)}")
        filled(first, "pvc-1")
        expect_refusal("UNAVAILABLE", it.controller, "CreateVolume", **from_handle(handle))
        expect_refusal("FAILED_PRECONDITION", it.controller, "DeleteVolume", volume_id=volume.volume_id)
        first.wait_clients_forgotten()
        first.kill()
        first.start()
        first.oxbow("job", "throttle", "0")
        ready = when_ready(it, request)
        expect((ready.snapshot_id, ready.creation_time) == (handle, pending.creation_time), f"{pending} became {ready}")

        it.controller("DeleteVolume", volume_id=volume.volume_id)
        wait_until(lambda: not first.api.volumes(), "the end of the volume")
        expect(it.controller("CreateSnapshot", **request).snapshot == ready, "a repeat differs")
        expect(listed(it, source_volume_id=volume.volume_id) == [ready], "by its volume")
        first.kill()

        expect_refusal("FAILED_PRECONDITION", other.controller, "ListSnapshots", snapshot_id=handle)
        nodes[1].oxbow(*target, "--read-only")
        found = [*listed(other, snapshot_id=handle), other.controller("GetSnapshot", snapshot_id=handle).snapshot]
        expect([str(s) for s in found] == [str(ready)] * 2, f"in the other cluster it is {found}, not {ready}")
        larger = from_handle(handle, size_bytes=2 * SIZE, replicas="2", iops="5000", schedules="nightly")
        nodes[0].oxbow("job", "throttle", "64K")
        expect_refusal("ABORTED", other.controller, "CreateVolume", **larger)
        expect(not other.controller("ListVolumes").entries, "a volume is listed before it is complete")
        other.kill()
        other.start()
        nodes[0].oxbow("job", "throttle", "0")
        made = restored(other, larger)
        expect(made.capacity_bytes == 2 * SIZE and other.controller("CreateVolume", **larger).volume == made, f"{made}")
        (shown,) = nodes[0].api.volumes()
        settings = len(shown["mirror"]["copies"]), shown["limits"]["iops"], shown["labels"]
        expect(settings == (2, 5000, {"schedule/nightly": ""}), f"{shown}")
        expect(content(nodes[0], "restored") == data + bytes(SIZE), "the restored volume differs")
        expect(len([j for j in nodes[0].oxbow("job", "list", "--all")["jobs"] if j["kind"] == "restore"]) == 1, "it started over")
        expect_refusal("FAILED_PRECONDITION", other.controller, "DeleteSnapshot", snapshot_id=handle)


def an_instant_restore_is_handed_out_while_it_is_still_being_filled():
    with lone_driver() as (node, it):
        node.oxbow("target", "add", "t", f"file://{node.folder}", "--no-encrypt")
        volume = create(it, "pvc-1", SIZE, how=DISK)
        data, handle = filled(node, "pvc-1"), when_ready(it, snapshot_request(volume, "s")).snapshot_id
        node.oxbow("job", "throttle", "4K")
        made = it.controller("CreateVolume", **from_handle(handle, size_bytes=2 * SIZE, instant_restore="true")).volume
        expect(node.api.volume("restored")["restore"], "it was complete already")
        expect(content(node, "restored") == data + bytes(SIZE), "the restored volume differs")
        node.api.close_wait("volume", "restored")
        it.controller("DeleteVolume", volume_id=made.volume_id)
        wait_until(lambda: [v["name"] for v in node.api.volumes()] == ["pvc-1"], "the end of the volume")


def backups_are_paged_cancelled_and_deleted_and_mistakes_have_the_specified_codes():
    with lone_driver() as (node, it):
        node.oxbow("target", "add", "t", f"file://{node.folder}", "--no-encrypt")
        volume, second = create(it, "pvc-1", SIZE, how=DISK), create(it, "pvc-2", SIZE, how=DISK)
        filled(node, "pvc-1")
        request = snapshot_request(volume, "a näme")
        plain = it.controller("CreateSnapshot", name="plain", source_volume_id=volume.volume_id).snapshot.snapshot_id
        handles = [when_ready(it, r).snapshot_id for r in (request, snapshot_request(second, "b"))]
        paged, token = [], ""
        while token or not paged:
            page = it.controller("ListSnapshots", max_entries=1, starting_token=token)
            paged, token = paged + [e.snapshot.snapshot_id for e in page.entries], page.next_token
        expect(paged == sorted([plain, *handles]), f"{paged}")

        for code, verb, fields in (("ALREADY_EXISTS", "CreateSnapshot", {**request, "source_volume_id": second.volume_id}),
                                   ("NOT_FOUND", "CreateSnapshot", {**request, "name": "x", "source_volume_id": new_id()}),
                                   ("FAILED_PRECONDITION", "CreateSnapshot", {**request, "name": "x", "parameters": pairs(target="u")}),
                                   ("INVALID_ARGUMENT", "CreateSnapshot", {**request, "parameters": pairs(type="bak")}),
                                   ("INVALID_ARGUMENT", "CreateSnapshot", {**request, "parameters": pairs(target="")}),
                                   ("NOT_FOUND", "CreateVolume", from_handle("backup://t/pvc-1@nothing")),
                                   ("NOT_FOUND", "CreateVolume", from_handle("backup://t")),
                                   ("INVALID_ARGUMENT", "CreateVolume", from_handle(handles[0], labels="a:b")),
                                   ("OUT_OF_RANGE", "CreateVolume", {**from_handle(handles[0]), "capacity_range": {"limit_bytes": MIB}})):
            expect_refusal(code, it.controller, verb, **fields)

        for pack in packs(node.folder):
            pack.write_bytes(bytes(pack.stat().st_size))
        damaged = from_handle(handles[0])
        code, said = wait_until(lambda: (r := it.refused(it.controller, "CreateVolume", **damaged))[0] != "ABORTED" and r, "an end")
        expect(code == "INTERNAL" and "damaged" in said, f"a damaged backup: {code}: {said}")
        wait_until(lambda: sorted(v["name"] for v in node.api.volumes()) == ["pvc-1", "pvc-2"], "the removal of what failed")

        node.oxbow("job", "throttle", "64K")
        filled(node, "pvc-2")
        handles.append(it.controller("CreateSnapshot", **snapshot_request(second, "slow")).snapshot.snapshot_id)
        for handle in handles * 2:
            it.controller("DeleteSnapshot", snapshot_id=handle)
        node.oxbow("job", "throttle", "0")
        expect([s.snapshot_id for s in listed(it)] == [plain] and not node.oxbow("backup", "list")["backups"], f"{listed(it)}")
        expect(when_ready(it, request).snapshot_id != handles[0], "the name can be used again")


def a_missing_key_and_a_target_that_is_away_are_named_in_the_terms_of_a_claim():
    with harness.scratch_dir() as directory:
        keys_put(f"{directory}/key", OLD)
        with lone_driver("--master-key-file", f"{directory}/key") as (node, it):
            passphrase = file_with(node, "passphrase", PASSPHRASE)
            node.oxbow("target", "add", "t", f"file://{node.folder}", "--passphrase-file", passphrase)
            volume = create(it, "pvc-1", SIZE, how=DISK, parameters=pairs(encrypted="true"))
            handle = when_ready(it, snapshot_request(volume, "one")).snapshot_id
            it.controller("DeleteVolume", volume_id=volume.volume_id)
            keys_put(f"{directory}/key")
            node.restart()
            node.oxbow("target", "update", "t", "--passphrase-file", passphrase)
            code, said = it.refused(it.controller, "CreateVolume", **from_handle(handle))
            expect("StorageClass with master_key_secret" in said and "--no-encrypt" not in said, f"{code}: {said}")

            node.oxbow("target", "add", "other", f"file://{directory}/other", "--no-encrypt")
            os.rename(node.folder, f"{node.folder}.away")
            node.restart()
            code, said = it.refused(it.controller, "ListSnapshots")
            expect(code == "UNAVAILABLE" and "cannot list all backups" in said, f"{code}: {said}")


def a_longhorn_backup_is_a_snapshot_under_either_handle():
    with lone_driver() as (node, it):
        old = longhorn_fixture.Volume(node.folder, "pvc-old", SIZE)
        old.write(4096, os.urandom(3 * MIB))
        data = old.backup("backup-1")
        node.oxbow("target", "add", "longhorn", f"file://{node.folder}")
        for name, handle in (("a", "bak://pvc-old/backup-1"), ("b", "backup://longhorn/pvc-old@backup-1")):
            (snapshot,) = listed(it, snapshot_id=handle)
            expect(snapshot.ready_to_use and (snapshot.snapshot_id, snapshot.size_bytes) == (handle, SIZE), f"{snapshot}")
            restored(it, from_handle(handle, name))
            expect(content(node, name) == data, f"{handle} differs")
        expect(not listed(it, snapshot_id="bak://pvc-old/backup-2"), "one that does not exist")


def a_class_puts_a_volume_under_schedules_whose_snapshots_do_not_keep_it_from_being_deleted():
    with lone_driver() as (node, it):
        for name in ("hourly", "daily"):
            node.oxbow("schedule", "create", name, "--cron", "@yearly", "--snapshot")
        volume = create(it, "pvc-1", SIZE, how=DISK, parameters=pairs(schedules="hourly, daily", labels="tier=gold"))
        expect([s["volume_count"] for s in node.oxbow("schedule", "list")["schedules"]] == [1, 1], "both cover it")
        it.controller("ControllerModifyVolume", volume_id=volume.volume_id, mutable_parameters=pairs(schedules="daily"))
        expect(node.api.volume("pvc-1")["labels"] == {"tier": "gold", "schedule/daily": ""}, f"{node.api.volume('pvc-1')}")
        node.oxbow("schedule", "run", "daily", "--wait")
        held = it.controller("CreateSnapshot", name="held", source_volume_id=volume.volume_id).snapshot
        expect(len(listed(it)) == 2, "a scheduled snapshot can be named in a VolumeSnapshotContent")
        it.controller("DeleteVolume", volume_id=volume.volume_id)
        expect(node.oxbow("schedule", "show", "daily")["volume_count"] == 0, "a deleted claim is still covered")
        it.controller("DeleteSnapshot", snapshot_id=held.snapshot_id)
        wait_until(lambda: not node.api.volumes(), "the end of the volume")


TESTS = (
    a_backup_outlives_its_volume_and_its_cluster_and_is_restored_larger_in_another,
    an_instant_restore_is_handed_out_while_it_is_still_being_filled,
    backups_are_paged_cancelled_and_deleted_and_mistakes_have_the_specified_codes,
    a_missing_key_and_a_target_that_is_away_are_named_in_the_terms_of_a_claim,
    a_longhorn_backup_is_a_snapshot_under_either_handle,
    a_class_puts_a_volume_under_schedules_whose_snapshots_do_not_keep_it_from_being_deleted,
)

if __name__ == "__main__":
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
