#!/usr/bin/python3
"""Ten things that users of other backup systems complain about, each as a test on real daemons.

    tests/backup/complaints_test.py [--long] [NAME ...]

--long adds the tests of `make backups`.
"""
import concurrent.futures
import contextlib
import functools
import hashlib
import json
import os
import pathlib
import re
import shutil
import subprocess
import sys
import time

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
import harness  # noqa: E402
from backup import s3_server  # noqa: E402
from backup.backup_site import PASSPHRASE, Disk, expect_backups, file_with, job_end, job_when, listed, packs, refused, site  # noqa: E402
from harness import GIB, KIB, MIB, expect, wait_until  # noqa: E402

SERVERS = contextlib.ExitStack()


@functools.cache
def s3():
    return SERVERS.enter_context(s3_server.s3_running())


def digest_of(node, volume):
    digest = hashlib.sha256(subprocess.run(["nbdcopy", node.uri(volume), "-"], capture_output=True, check=True).stdout).hexdigest()
    node.api.close_wait("volume", volume)
    return digest


def largest_pack_damage(folder):
    sizes = packs(folder)
    with open(path := max(sizes, key=sizes.get), "r+b") as pack:
        pack.seek(sizes[path] // 2)
        pack.write(b"rot!")


def a_target_that_looks_empty_for_a_moment_loses_no_backup():
    with site() as node:
        node.oxbow("target", "add", "t", node.folder, "--no-encrypt")
        disk, digests = Disk(node, size_bytes=2 * MIB), {}
        for name in ("one", "two", "three"):
            disk.fill().back_up(name)
            digests[f"db@{name}"] = disk.digest()
        node.oxbow("backup", "delete", "db@one", "--yes")  # its collection then meets the empty folder
        del digests["db@one"]
        os.rename(node.folder, node.folder + ".away")
        os.mkdir(node.folder)
        refused(node, "mounted", "backup", "list")
        os.mkdir(node.folder + ".near")
        node.oxbow("target", "add", "near", node.folder + ".near", "--no-encrypt")
        refused(node, "mounted", "backup", "list")  # a partial list, too, says which target is missing and why
        node.oxbow("target", "remove", "near", "--yes")
        refused(node, "mounted", "backup", "delete", "db@two")
        digests["db@four"] = disk.scatter(2).digest()
        node.oxbow("backup", "create", "db", "four")
        wait_until(lambda: all("mounted" in (j.get("message") or "") for j in node.api.jobs() if j["kind"] != "merge"),
                   "a reason for each job")
        expect(not os.listdir(node.folder), "something was written to the mount point")
        os.rename(node.folder + ".away", node.folder)
        node.api.jobs_wait()
        expect(listed(node) == dict.fromkeys(digests, "complete"), f"{listed(node)}")
        expect_backups(node, digests, node.folder)


def requests_do_not_cost_more_than_the_storage():
    url = s3().bucket()
    with site(pool_bytes=2 * GIB) as node, s3_server.FaultyProxy(s3()) as proxy:
        node.oxbow("target", "add", "t", url, "--no-encrypt", *proxy.flags)
        disk, counts = Disk(node, size_bytes=512 * MIB), []
        for name, change in (("small", lambda: disk.write((0, MIB))), ("full", disk.fill), ("changed", lambda: disk.scatter(131))):
            change()
            proxy.requests.clear()
            sent = disk.back_up(name)["sent_bytes"]
            counts.append(len(proxy.requests))
        per_gib = 2 * (counts[1] - counts[0])
        print(f"   requests: {counts[0]} for a backup of 1 MiB, {per_gib} more for each GiB; "
              f"{counts[2]} and {100 * sent / len(disk.content):.2f} % of the volume after 0.1 % changed")
        expect(counts[0] <= 30 and per_gib <= 40 and counts[2] <= 40 and sent <= len(disk.content) / 50, f"{counts} requests, {sent} bytes")
        node.api.jobs_wait()
        proxy.requests.clear()
        for words in (("status",), ("metrics",), ("target", "list"), ("volume", "list")):
            node.text(*words)
        expect(not proxy.requests, f"the target is asked without need: {proxy.requests}")


def one_bad_block_neither_fails_the_whole_restore_nor_is_inherited():
    import nbd  # python3-libnbd
    with site() as node:
        node.oxbow("target", "add", "t", node.folder, "--no-encrypt")
        disk = Disk(node, size_bytes=4 * MIB).fill()
        disk.back_up("one")
        largest_pack_damage(node.folder)
        refused(node, "--skip-damaged", "backup", "restore", "db@one", "rest", "--wait")
        node.oxbow("backup", "restore", "db@one", "rest", "--skip-damaged", "--wait")
        client, bad = nbd.NBD(), 0
        client.connect_uri(node.uri("rest"))
        for at in range(0, 4 * MIB, 64 * KIB):
            try:
                expect(client.pread(64 * KIB, at) == disk.content[at:at + 64 * KIB], f"wrong bytes at {at}")
            except nbd.Error:
                bad += 1
        client.shutdown()
        expect(1 <= bad <= 2, f"{bad} chunks are unreadable")
        refused(node, "db@one", "backup", "verify")
        refused(node, "volume db has 1 damaged backup in target t", "status", "--check")
        disk.back_up("two")
        node.text("status", "--check")
        expect(listed(node, "db") == {"db@one": "complete", "db@two": "complete"}, f"{listed(node)}")
        expect_backups(node, {"db@one": disk.digest(), "db@two": disk.digest()}, node.folder)


def a_backup_is_verified_without_restoring_it():
    with site() as node:
        node.oxbow("target", "add", "t", node.folder, "--no-encrypt")
        disk = Disk(node, size_bytes=4 * MIB).fill()
        disk.back_up("one")
        disk.write((0, 4 * KIB)).back_up("two")
        expect("2 backups verified" in node.text("backup", "verify", "db"), "healthy backups")
        largest_pack_damage(node.folder)
        disk.fill().back_up("three")
        Disk(node, "other", MIB).fill().back_up("one")
        node.text("backup", "verify", "--quick")
        node.text("backup", "verify", "db@three")
        found = json.loads(node.oxbow("backup", "verify", check=False).stdout)["result"]
        expect((found["backup_count"], sorted(found["damaged"])) == (4, ["db@one", "db@two"]) and node.api.events("backup.damaged"),
               f"{found}")
        expect([name for name, state in listed(node).items() if state == "damaged"] == ["db@one", "db@two"], f"{listed(node)}")
        lost = next(path for path, size in packs(node.folder).items() if MIB <= size < 2 * MIB)
        content = lost.read_bytes()
        lost.unlink()
        refused(node, "other@one", "backup", "verify", "other", "--quick")
        expect(len(node.api.volumes()) == 2, "something was restored")

        def damage():
            series = re.findall(r'oxbow_backup_damaged{volume="(\w+)".*} (\d+)', node.text("metrics"))
            return {name: int(count) for name, count in series}
        expect(damage() == {"db": 2, "other": 1}, f"{damage()}")
        node.oxbow("backup", "delete", "db@one", "--yes")
        node.text("backup", "verify", "db@three")
        expect(damage() == {"db": 1, "other": 1}, f"after a deletion: {damage()}")
        node.oxbow("backup", "delete", "db@two", "--yes")
        refused(node, "volume other has 1 damaged backup", "status", "--check")
        lost.write_bytes(content)
        node.text("backup", "verify")
        expect(not damage(), f"after a verification that found none: {damage()}")
        node.text("status", "--check")


def deleting_takes_no_lock_that_makes_backups_fail():
    with site() as node, site() as other_cluster:
        for one in (node, other_cluster):
            one.oxbow("target", "add", "t", node.folder, "--no-encrypt")
        disk, digests = Disk(node, size_bytes=2 * MIB).fill(), {}
        with concurrent.futures.ThreadPoolExecutor(2) as threads:
            deletions = []
            for i in range(12):
                digests[f"db@b{i}"] = disk.write((i % 4 * 512 * KIB, 400 * KIB)).digest()
                job = node.oxbow("backup", "create", "db", f"b{i}", "--limit", "1K")["id"]
                if i % 4:
                    deletions.append(threads.submit((node, other_cluster)[i % 2].oxbow, "backup", "delete", f"db@b{i - 1}", "--yes"))
                    del digests[f"db@b{i - 1}"]
                if i == 1:  # a whole collection passes while this backup is in progress
                    job_when(node, job, lambda j: j["total_bytes"], "the beginning of the transfer")
                    deletions[0].result()
                    other_cluster.api.jobs_wait()
                node.oxbow("job", "throttle", "none", job, check=False)
                expect(job_end(node, job)["state"] == "done", f"backup {i} failed")
            for deletion in deletions:
                deletion.result()
        for one in (node, other_cluster):
            one.api.jobs_wait()
            expect(one.api.events("collect.done") and not one.api.events("collect.failed") and not one.api.events("backup.waiting"),
                   "a job was held up")
        expect(listed(other_cluster) == dict.fromkeys(digests, "complete"), f"{listed(other_cluster)}")
        expect_backups(node, digests, node.folder)


def a_thousand_backups_are_listed_and_deleted_without_timing_out():
    url = s3().bucket()
    with site() as node, s3_server.FaultyProxy(s3()) as proxy:
        node.oxbow("target", "add", "t", node.folder, "--no-encrypt")
        disks = [Disk(node, f"v{i}", MIB).write((0, 4 * KIB)) for i in range(10)]
        for i in range(100):
            for job in [node.api.call("POST", f"/v1/volumes/{disk.name}/backups", {"name": f"b{i}"})["id"] for disk in disks]:
                expect(node.api.call("GET", f"/v1/jobs/{job}?wait=120")["state"] == "done", "a backup failed")
        s3().upload(node.folder, url)
        node.oxbow("target", "update", "t", "--url", url, *proxy.flags)
        proxy.requests.clear()
        began = time.monotonic()
        count = len(listed(node))
        took, asked = time.monotonic() - began, len(proxy.requests)
        print(f"   {count} backups of 10 volumes listed in {took:.2f} s, with {asked} requests")
        expect(count == 1000 and asked <= 100, f"{count} backups, {asked} requests")
        for i in range(99):
            node.api.call("DELETE", f"/v1/backups/{disks[0].id}@b{i}")
        node.api.jobs_wait()
        expect(list(listed(node, "v0")) == ["v0@b99"] and len(node.api.events("collect.done")) < 50,
               "each deletion had a collection of its own")
        expect_backups(node, {"v0@b99": disks[0].digest()}, url, *s3().flags)


def a_restore_downloads_once_for_all_replicas():
    url = s3().bucket()
    with clusters.cluster() as (_, nodes), s3_server.FaultyProxy(s3()) as proxy:
        node, counts = nodes[0], []
        node.oxbow("target", "add", "t", url, "--no-encrypt", *proxy.flags)
        disk = Disk(node, size_bytes=8 * MIB).fill()
        disk.back_up("one")
        for pools in ("p0", "p0,p1,p2"):
            proxy.requests.clear()
            made = f"new{len(counts)}"
            node.oxbow("backup", "restore", "db@one", made, "--pools", pools, "--wait")
            counts.append(sum("/packs/" in path for _, path in proxy.requests))
        expect(0 < counts[0] == counts[1], f"packs are fetched {counts[0]} times for one replica, and {counts[1]} times for three")
        expect(digest_of(node, made) == disk.digest(), "the restored volume differs")
        clusters.copies_are_the_same(nodes, node.api.volume(made)["id"])


def backups_are_encrypted_although_the_volume_is_not():
    with site() as node:
        passphrase = ("--passphrase-file", file_with(node, "secret", PASSPHRASE))
        node.oxbow("target", "add", "sealed", node.folder, *passphrase)
        node.oxbow("target", "add", "plain", node.folder + ".plain", "--no-encrypt")
        disk = Disk(node, "payroll", MIB).fill()
        for target, folder in (("sealed", node.folder), ("plain", node.folder + ".plain")):
            disk.back_up("december", "--target", target)
            stored = b"".join(str(path).encode() + path.read_bytes() for path in pathlib.Path(folder).rglob("*") if path.is_file())
            expect((bytes(disk.content[100:132]) in stored) == (target == "plain"), f"the data in target {target}")
            expect(target == "plain" or not any(word in stored for word in (b"payroll", b"december", b"horse")), "a name is readable")
        expect_backups(node, {"payroll@december": disk.digest()}, node.folder, *passphrase)


def a_backup_is_restored_in_place_without_a_cluster_and_one_file_at_a_time():
    if not shutil.which("debugfs"):
        return "needs e2fsprogs"
    with site() as node:
        node.oxbow("target", "add", "t", node.folder, "--no-encrypt")
        disk, image = Disk(node, size_bytes=8 * MIB), f"{node.directory}/image"
        os.mkdir(f"{node.directory}/files")
        file_with(node, "files/letter", "the one file\n")
        subprocess.run(["mke2fs", "-q", "-t", "ext4", "-d", f"{node.directory}/files", image, "8M"], capture_output=True, check=True)
        subprocess.run(["nbdcopy", image, node.uri("db")], check=True)
        digest = digest_of(node, "db")
        disk.back_up("one")
        disk.scatter(20)
        node.oxbow("backup", "restore", "db@one", "--into", "db", "--yes", "--wait")
        expect(digest_of(node, "db") == digest, "the volume differs after the restore in place")
        node.kill()
        node.text("backup", "export", "db@one", image + ".back", "--from", node.folder)
        letter = subprocess.run(["debugfs", "-R", "cat /letter", image + ".back"], capture_output=True, text=True, check=True).stdout
        expect(letter == "the one file\n", letter)
    return None


def the_snapshot_for_the_next_backup_need_not_be_kept():
    with site() as node:
        node.oxbow("target", "add", "t", node.folder, "--no-encrypt")
        disk, digests = Disk(node, size_bytes=8 * MIB).fill(), {}
        for name in ("one", "two", "three"):
            digests[f"db@{name}"] = disk.scatter(2).digest()
            disk.back_up(name)
        (kept,) = disk.snapshots()
        node.oxbow("snapshot", "delete", f"db@{kept}")
        expect(node.oxbow("backup", "show", "db@three")["kept_snapshot"] is None, "a deleted snapshot is shown as kept")
        for name in ("four", "five"):
            digests[f"db@{name}"] = disk.scatter(2).digest()
            result = disk.back_up(name, "--no-keep-snapshot")
            expect(result["read_bytes"] == 8 * MIB and result["sent_bytes"] < 256 * KIB and not disk.snapshots(),
                   f"{result} {disk.snapshots()}")
        expect_backups(node, digests, node.folder)


def everyday_mistakes_are_answered_with_the_way_on():
    with site() as node:
        place = (node.folder, "--passphrase-file")
        refused(node, f"{node.folder} did not exist", "target", "add", "t", *place, file_with(node, "right", PASSPHRASE), status=0)
        refused(node, "the folder above", "target", "add", "u", f"{node.folder}-typo/below", "--no-encrypt")
        old = Disk(node, "shop", MIB).fill()
        old.back_up("one")
        old.back_up("two")
        said = refused(node, "ends with a space", "backup", "list", "--from", *place, file_with(node, "spaced", PASSPHRASE + " \n"))
        expect(re.search(r"^oxbow: the passphrase for \S+ is wrong$", said, re.MULTILINE), said)
        refused(node, "oxbow: target t: volume shop has no backup named mondy\n", "backup", "show", "shop@mondy")
        node.oxbow("snapshot", "create", "shop", "noon")
        serve = ("backup", "serve", "--listen", f"{node.directory}/nbd")
        refused(node, "oxbow snapshot mount shop@noon DIR", *serve, "shop@noon")
        expect("snapshot mount" not in node.text(*serve, "shop@never", status=1), "a snapshot that does not exist is suggested")
        node.oxbow("volume", "delete", "shop", "--yes")
        new = Disk(node, "shop", MIB).fill()
        node.oxbow("snapshot", "create", "shop", "three")
        refused(node, "not that of the snapshot shop@three", "backup", "create", "shop@three", "--wait", status=0)
        refused(node, f"has that name now is {new.id}", "backup", "restore", "shop", "x")
        command = refused(node, "To delete all", "backup", "delete", old.id).split("deleted volume: ")[1]
        expect("delete all" not in node.text("backup", "delete", "shop", status=1), "that is suggested for a volume that exists")
        subprocess.run(command, shell=True, check=True, capture_output=True,
                       env={"OXBOW_SOCKET": node.socket, "PATH": f"{os.path.dirname(harness.OXBOW)}:{os.environ['PATH']}"})
        expect(list(listed(node)) == ["shop@three"], f"{listed(node)}")


def a_restore_of_everything_says_what_to_do_first():
    with site() as old, site() as new:
        for number in range(2):
            old.oxbow("pool", "create", f"{old.directory}/more{number}", "--size", "256M")
        old.oxbow("target", "add", "t", old.folder, "--no-encrypt")
        old.oxbow("volume", "create", "db", "--size", "1M", "--replicas", "3", "--spread", "pool")
        old.oxbow("schedule", "create", "nightly", "--cron", "@yearly", "--backup", "t", "--volume", "db")
        old.oxbow("schedule", "run", "nightly", "--wait")
        old.kill()
        new.oxbow("target", "add", "old", old.folder, "--read-only")
        everything = ("backup", "restore", "--all", "--yes", "--wait")
        refused(new, "1 node, and volumes had up to 3 replicas", *everything, "--dry-run", status=0)
        said = refused(new, "oxbow target update old --read-write", *everything, "--replicas", "1", status=0)
        expect("schedule create" not in said and "one that was deleted after it comes back" in said, said)
        expect(new.oxbow("schedule", "show", "nightly")["volume_count"] == 1, "the schedule does not cover the restored volume")


TESTS = (
    everyday_mistakes_are_answered_with_the_way_on,
    a_restore_of_everything_says_what_to_do_first,
    a_target_that_looks_empty_for_a_moment_loses_no_backup,
    one_bad_block_neither_fails_the_whole_restore_nor_is_inherited,
    a_backup_is_verified_without_restoring_it,
    deleting_takes_no_lock_that_makes_backups_fail,
    a_restore_downloads_once_for_all_replicas,
    backups_are_encrypted_although_the_volume_is_not,
    a_backup_is_restored_in_place_without_a_cluster_and_one_file_at_a_time,
    the_snapshot_for_the_next_backup_need_not_be_kept,
)
LONG_TESTS = (
    requests_do_not_cost_more_than_the_storage,
    a_thousand_backups_are_listed_and_deleted_without_timing_out,
)

if __name__ == "__main__":
    with SERVERS:
        sys.exit(harness.run_tests(TESTS + LONG_TESTS * ("--long" in sys.argv), [a for a in sys.argv[1:] if a != "--long"]))
