#!/usr/bin/python3
"""Backups in an immutable target survive whatever its keys allow, on a real S3 server.

    tests/backup/immutable_test.py [NAME ...]
"""
import datetime
import os
import sys
import time
import uuid
from xml.etree import ElementTree

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import harness  # noqa: E402
from backup.backup_site import PASSPHRASE, Disk, expect_backups, file_with, listed, refused, site  # noqa: E402
from backup.restore_at_test import NEVER, point_of, windows  # noqa: E402
from backup.s3_server import s3_running  # noqa: E402
from harness import MIB, expect, wait_until  # noqa: E402
from outputs import Outputs  # noqa: E402

DAY_S = 86400


def locking_bucket(s3):
    name = f"b{uuid.uuid4().hex[:12]}"
    status, answer = s3.request("PUT", "/" + name, signed_headers={"x-amz-bucket-object-lock-enabled": "true"})
    expect(status == 200, f"{answer}")
    return "s3://" + name


def versions(s3, bucket, kind="Version"):
    """[(key, version)]"""
    page = ElementTree.fromstring(s3.call("GET", bucket, query={"versions": ""}))
    expect(page.findtext("{*}IsTruncated") == "false", "more versions than one page holds")
    return [(item.findtext("{*}Key"), item.findtext("{*}VersionId")) for item in page.iterfind("{*}" + kind)]


def days_locked(s3, bucket, key, version):
    status, answer = s3.request("GET", f"/{bucket.removeprefix('s3://')}/{key}", {"retention": "", "versionId": version})
    until = ElementTree.fromstring(answer).findtext("{*}RetainUntilDate") if status == 200 else None
    return (datetime.datetime.fromisoformat(until).timestamp() - time.time()) / DAY_S if until else 0


def destroy(s3, bucket):
    """Overwrites and deletes every object, and then every version that the server lets go."""
    stored = versions(s3, bucket)
    for i, key in enumerate(sorted({key for key, _ in stored})):
        s3.put(bucket, key, b"pay up")
        if i % 2:
            s3.delete(bucket, key)
    for key, version in stored:
        s3.request("DELETE", f"/{bucket.removeprefix('s3://')}/{key}", {"versionId": version})


def jobs_wait(node):
    wait_until(lambda: not node.oxbow("job", "list")["jobs"], "the end of all jobs", 60, 0.05)


def a_new_cluster_restores_each_backup_after_all_was_deleted_or_overwritten():
    with s3_running() as s3, site() as node, site() as new:
        bucket = locking_bucket(s3)
        url = bucket + "/under/here"
        flags = [*s3.flags, "--passphrase-file", file_with(node, "passphrase", PASSPHRASE)]
        node.oxbow("target", "add", "t", url, *flags, "--immutable", "30d")
        disk, digests = Disk(node, size_bytes=2 * MIB), {}
        for name in ("one", "two", "three", "four", "five", "six"):
            before = set(versions(s3, bucket))
            (disk.scatter(20) if name in ("two", "five") else disk.fill()).back_up(name)
            digests[f"db@{name}"] = disk.digest()
        node.text("status", "--check")

        # The cluster notices that the last backup's packs are gone, and records that in the target.
        for key in {key for key, _ in set(versions(s3, bucket)) - before if "/packs/" in key}:
            s3.delete(bucket, key)
        refused(node, "db@six", "backup", "verify", "--quick")

        # Whoever has the cluster can do more than the keys allow.
        for name in ("one", "two", "six"):
            node.oxbow("backup", "delete", f"db@{name}", "--yes")
        jobs_wait(node)
        node.oxbow("target", "update", "t", "--new-passphrase-file", file_with(node, "stolen", "not yours"))
        destroy(s3, bucket)

        for harm in (lambda: s3.put(bucket, "under/here/repo.json", b"pay up"), lambda: s3.delete(bucket, "under/here/repo.json")):
            harm()
            for command in (("backup", "verify", "--quick"), ("status", "--check")):
                expect("mounted" not in (said := refused(node, "another name with --recover", *command)), said)
        refused(new, "give --recover", "target", "add", "t", url, *flags)
        said = new.text("target", "add", "t", url, *flags, "--recover")
        expect(", --recover" in said and "not renewed" in said, said)
        until = new.oxbow("target", "show", "t")["locked_until"]
        expect(until and 37 < (datetime.datetime.fromisoformat(until).timestamp() - time.time()) / DAY_S < 38, f"locked until {until}")
        expect(listed(new) == listed(new, "db") == dict.fromkeys(digests, "complete"), f"{listed(new)}")
        expect_backups(new, digests, url, *flags, "--recover")
        new.oxbow("backup", "verify")
        new.oxbow("backup", "restore", "db@two", "back", "--wait")
        refused(new, "--recover, which only reads", "backup", "create", "back", "x")
        new.oxbow("target", "add", "u", new.folder, "--no-encrypt")
        new.oxbow("backup", "create", "back", "x", "--target", "u", "--wait")
        expect_backups(new, {"back@x": digests["db@two"]}, new.folder)


def a_renewal_locks_what_is_needed_and_frees_what_is_neither_needed_nor_locked():
    def pack_days():
        return {key: days_locked(s3, bucket, key, version) for key, version in versions(s3, bucket) if "/packs/" in key}

    def lock_for(period):
        renewals = len(node.api.events("target.locks_renewed"))
        node.oxbow("target", "update", "t", "--immutable", period)
        wait_until(lambda: len(node.api.events("target.locks_renewed")) > renewals, "a renewal", 120, 0.05)
        jobs_wait(node)
        node.text("status", "--check")

    with s3_running() as s3, site() as node:
        bucket = locking_bucket(s3)
        node.oxbow("target", "add", "t", bucket, "--no-encrypt", *s3.flags)
        disk = Disk(node, size_bytes=2 * MIB).fill()
        disk.back_up("unlocked")
        first = set(pack_days())
        disk.fill().back_up("locked")
        second, digests = set(pack_days()) - first, {"db@locked": disk.digest()}
        node.oxbow("backup", "delete", "db@unlocked", "--yes")
        jobs_wait(node)
        expect(pack_days() == dict.fromkeys(first | second, 0), f"{pack_days()}")
        others = ("keys/server.pem", "notes", "deleted/notes")
        for key in others * 2:
            s3.put(bucket, key, b"not Oxbow's")
        s3.delete(bucket, others[2])
        lock_for("1d")
        found = [days_locked(s3, bucket, key, version) for key, version in versions(s3, bucket) if key in others]
        expect(found == [0] * 6, f"the versions of other data in the bucket were deleted or locked: {found}")
        expect(set(pack_days()) == second and all(1 < days < 2 for days in pack_days().values()), f"{pack_days()}")

        disk.fill().back_up("kept")
        digests["db@kept"] = disk.digest()
        node.oxbow("backup", "delete", "db@locked", "--yes")
        jobs_wait(node)
        lock_for("30d")
        found = pack_days()
        # What was hidden within a day may be an attacker's doing.
        expect(second < set(found) and all(days > 30 for days in found.values()), f"{found}")
        node.oxbow("target", "update", "t", "--immutable", "2d")
        until = datetime.datetime.fromisoformat(node.oxbow("target", "show", "t")["locked_until"]).timestamp()
        expect(until < time.time() + 3 * DAY_S, "the next renewal would come too late for new packs")
        destroy(s3, bucket)
        expect_backups(node, digests, bucket, *s3.flags, "--recover")


def restore_points_are_not_locked_and_a_renewal_frees_those_that_were_deleted():
    def points(kind="Version"):
        return [(key, version) for key, version in versions(s3, bucket, kind) if "/points/" in key]

    with s3_running() as s3, site() as node:
        bucket = locking_bucket(s3)
        node.oxbow("target", "add", "t", bucket, "--no-encrypt", *s3.flags, "--immutable", "1d")
        disk = Disk(node, size_bytes=MIB).fill()
        node.oxbow("schedule", "create", "s", "--cron", NEVER, "--backup", "t", "--volume", "db", "--every", "5s")
        wait_until(lambda: windows(node), "the first backup", 60, 0.1)
        point_of(disk)
        first = node.oxbow("backup", "list")["backups"][0]["reference"]
        old = set(points())
        disk.back_up("second")
        moment, _ = point_of(disk)
        node.oxbow("backup", "delete", first, "--yes")
        wait_until(lambda: {key for key, _ in old} <= {key for key, _ in points("DeleteMarker")}, "the deletion of points", 60, 0.1)
        node.oxbow("target", "update", "t", "--immutable", "2d")
        wait_until(lambda: not old & set(points()), "a renewal that frees them", 180, 0.2)
        jobs_wait(node)
        expect(points() and not any(days_locked(s3, bucket, *point) for point in points()), "points are locked")
        wait_until(lambda: 0 < sum("beats/" in key for kind in ("Version", "DeleteMarker") for key, _ in versions(s3, bucket, kind)) < 3,
                   "heartbeats that leave no versions", 30, 0.2)
        node.oxbow("backup", "restore", "db", "new", "--at", moment, "--wait")


def a_backup_that_runs_while_its_target_becomes_immutable_is_locked_before_the_status_passes():
    with s3_running() as s3, site() as node:
        bucket = locking_bucket(s3)
        node.oxbow("target", "add", "t", bucket, "--no-encrypt", *s3.flags)
        Disk(node, size_bytes=16 * MIB).fill()
        job = node.oxbow("backup", "create", "db", "slow", "--limit", "4K")["id"]
        wait_until(lambda: any("/log/" in key for key in s3.keys(bucket)), "the backup's first record", 60, 0.05)
        node.oxbow("target", "update", "t", "--immutable", "30d")
        wait_until(lambda: node.oxbow("target", "show", "t")["locked_until"], "a renewal", 120, 0.05)
        refused(node, "not all backups in target t are locked", "status", "--check")
        outputs = Outputs(node)
        outputs.condition_begins("BackupUnlocked")
        node.api.call("PATCH", f"/v1/jobs/{job}", {"limit_bytes_per_s": 0})
        jobs_wait(node)
        node.oxbow("target", "update", "t", "--timeout", "0")  # so that the next renewal need not wait for its minute
        wait_until(lambda: not node.api.call("GET", "/v1/health/cluster")["backup_problems"], "another renewal", 120, 0.05)
        outputs.condition_ends("BackupUnlocked")
        days = [days_locked(s3, bucket, key, version) for key, version in versions(s3, bucket) if "/packs/" in key]
        expect(days and min(days) > 30, f"{days}")


def a_backup_fails_if_a_recovery_would_read_a_planted_version_instead():
    with s3_running() as s3, site() as node:
        bucket = locking_bucket(s3)
        node.oxbow("target", "add", "t", bucket, "--no-encrypt", *s3.flags, "--immutable", "30d")
        disk = Disk(node, size_bytes=MIB).fill()
        disk.back_up("before")
        digests = {"db@before": disk.digest()}
        folder, _, newest = min(key for key in s3.keys(bucket) if "/log/" in key).rpartition("/")
        for step in range(1, 9):
            s3.put(bucket, f"{folder}/{int(newest) - step:010}", b"planted by another")
            s3.delete(bucket, f"{folder}/{int(newest) - step:010}")
        refused(node, "Somebody else has written there", "backup", "create", "db", "after", "--wait")
        destroy(s3, bucket)
        expect_backups(node, digests, bucket, *s3.flags, "--recover")


def a_repeated_addition_is_refused_only_if_it_asks_for_longer_locks():
    with s3_running() as s3, site() as node:
        add = ("target", "add", "t", locking_bucket(s3), "--no-encrypt", *s3.flags, "--id", harness.new_id(), "--immutable")
        for _ in range(2):
            expect("target t added" in node.text(*add, "1d"), "a plain repeat was taken for another request")
        node.oxbow("target", "update", "t", "--immutable", "30d")
        expect("already exists" in node.text(*add, "1d"), "the original request did not get a warning")
        refused(node, "another period", *add, "60d")
        expect(node.oxbow("target", "show", "t")["immutable_s"] == 30 * DAY_S, "a repeat changed the period")


def a_place_that_cannot_lock_is_refused():
    with s3_running() as s3, site() as node:
        plain = s3.bucket()
        refused(node, "a bucket with Object Lock", "target", "add", "t", plain, "--no-encrypt", *s3.flags, "--immutable", "30d")
        expect(not s3.keys(plain) and not node.oxbow("target", "list")["targets"], "the refusal has left something")
        refused(node, "only S3 has Object Lock", "target", "add", "t", node.folder, "--no-encrypt", "--immutable", "30d")
        refused(node, "--immutable", "target", "add", "t", plain, "--no-encrypt", *s3.flags, "--immutable", "30y", status=2)
        refused(node, "needs a unit", "target", "add", "t", plain, "--no-encrypt", *s3.flags, "--immutable", "30", status=2)
        node.oxbow("target", "add", "t", plain, "--no-encrypt", *s3.flags)
        refused(node, "a bucket with Object Lock", "target", "update", "t", "--immutable", "30d")
        expect(node.oxbow("target", "show", "t")["immutable_s"] == 0, "the refused setting was stored")


TESTS = (
    a_new_cluster_restores_each_backup_after_all_was_deleted_or_overwritten,
    a_renewal_locks_what_is_needed_and_frees_what_is_neither_needed_nor_locked,
    restore_points_are_not_locked_and_a_renewal_frees_those_that_were_deleted,
    a_backup_fails_if_a_recovery_would_read_a_planted_version_instead,
    a_backup_that_runs_while_its_target_becomes_immutable_is_locked_before_the_status_passes,
    a_repeated_addition_is_refused_only_if_it_asks_for_longer_locks,
    a_place_that_cannot_lock_is_refused,
)

if __name__ == "__main__":
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
