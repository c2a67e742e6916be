#!/usr/bin/python3
"""Volumes move between two daemons that share only a backup target: by the commands, and with what they say.

    tests/backup/site_test.py [NAME ...]

"""
import contextlib
import datetime
import hashlib
import os
import re
import subprocess
import sys
import time

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import harness  # noqa: E402
from backup.backup_site import Disk, exported, job_end, listed, packs, point_followed, refused, site  # noqa: E402
from backup.s3_server import FaultyProxy, s3_error, s3_running  # noqa: E402
from harness import KIB, MIB, expect, wait_until  # noqa: E402


@contextlib.contextmanager
def sites(program=harness.OXBOWD):
    with site("--node", "a", program=program) as a, site("--node", "b", program=program) as b:
        for node in (a, b):
            node.oxbow("target", "add", "t", a.folder, "--no-encrypt")
        yield a, b


def pair(disk, node, *more):
    node.oxbow("backup", "restore", disk.name, disk.name, "--standby", "--keep-id", "--wait", *more)


def expect_content(node, export, digest):
    client = node.nbd_client(export)
    found = hashlib.sha256(b"".join(client.pread(MIB, at) for at in range(0, client.get_size(), MIB))).hexdigest()
    client.shutdown()
    expect(found == digest, f"{export} has other data")


def following(node, name):
    path = f"/v1/volumes/{name}"
    return wait_until(lambda: (r := node.api.call("GET", path)["restore"])["state"] == "following" and r, f"standby {name}")


def says(node, wanted, *words):
    refused(node, wanted, *words, status=0)


def a_planned_move_is_two_commands_each_way_and_sends_nothing_again():
    with sites() as (a, b):
        db, wal = Disk(a, "db", 8 * MIB, replicas=1).fill(), Disk(a, "wal", 2 * MIB).fill()
        for disk in (db, wal):
            disk.back_up("first")
            pair(disk, b)
        a.oxbow("schedule", "create", "s", "--cron", "0 0 29 2 *", "--backup", "t", "--volume", "db", "--volume", "wal", "--keep-last", "2")
        pair(db, b)
        refused(a, "already exists", "backup", "restore", "db", "db", "--standby", "--keep-id")
        refused(b, "already a standby", "volume", "demote", "db")
        with db.client():
            refused(a, "while it is attached", "volume", "demote", "db")
        stored = sum(packs(a.folder).values())
        for here, there, name in ((a, b, "a"), (b, a, "b")):
            db.scatter(2)
            for _ in range(2):
                says(here, "2 volumes handed over", "volume", "demote", "db", "wal")
            for _ in range(2):
                says(there, f"2 volumes taken over from cluster {name}; nothing was lost", "volume", "promote", "db", "wal")
            db.node = wal.node = there
            following(here, "db")
            here.text("status", "--check")
            expect_content(there, "db", db.digest())
        expect(db.scatter(1).back_up("last")["read_bytes"] == 64 * KIB, "the next backup is not incremental")
        expect(sum(packs(a.folder).values()) - stored < MIB, "data was sent again")
        wait_until(lambda: len(db.snapshots()) == 1, "the deletion of the moves' snapshots")
        for node in (a, b):
            node.text("status", "--check")
        expect(exported(a, "db", a.folder) == db.digest(), "the latest backup differs")


def a_forced_promotion_says_what_is_lost_and_the_old_site_keeps_it():
    with sites() as (a, b):
        db = Disk(a, "db", 32 * MIB, replicas=1).fill()
        db.back_up("good")
        good = bytearray(db.content)
        db.scatter(2).back_up("bad")
        pair(db, b)
        later, stale = db.scatter(2).digest(), bytes(db.content)
        refused(b, "Cluster a has not handed over 1 volume (db). Writes after", "volume", "promote", "--all", status=2)
        refused(b, "no complete backup of db named none", "volume", "promote", "db", "--at", "none", "--yes")
        refused(b, "no complete backup of db up to", "volume", "promote", "db", "--at", "2020-01-01 00:00", "--yes")
        says(b, "it has backup good", "volume", "promote", "--all", "--at", "good", "--yes")
        says(b, "no standby", "volume", "promote", "--all")
        db.node, db.content = b, good
        db.scatter(2).back_up("moved")
        for name in set(listed(b)) - {"db@good", "db@bad", "db@moved"}:
            b.oxbow("backup", "delete", name, "--yes")
        refused(b, "no other backup says", "backup", "delete", "db@moved", "--yes")

        refused(a, "taken over by cluster b", "backup", "create", "db", "late", "--wait")
        refused(a, "taken over by cluster b", "backup", "delete", "db@moved", "--yes")
        refused(a, "oxbow volume demote db", "status", "--check")
        says(a, "taken over", "volume", "list")
        says(a, "db is degraded: cluster b has taken it over, so it admits no new writer here.\n", "volume", "why", "db")
        refused(a, "cannot attach db: cluster b has taken it over", "lease", "take", "db")
        said = a.qemu_io("db", "write 0 4k", check=False)
        expect(said.returncode and "another cluster has taken the volume over" in said.stderr, f"a new NBD client: {said}")
        refused(a, "Cluster b has taken over 1 volume", "volume", "promote", "db", status=2)
        # Without the first pack, only a standby that fetches nothing but what differs can follow.
        first = max(packs(a.folder), key=packs(a.folder).get)
        whole = first.read_bytes()
        differing = {at for at in range(0, len(good), 64 * KIB) if good[at:at + 64 * KIB] != stale[at:at + 64 * KIB]}
        first.write_bytes(keep_chunks(whole, differing))
        snapshot = a.oxbow("volume", "demote", "db")["volumes"][0]["job"]["result"]["diverged_snapshot"]
        expect(following(a, "db")["standby"]["active_cluster"] == "b", "the active cluster is not shown")
        first.write_bytes(whole)
        expect_content(a, f"db@{snapshot}", later)
        a.text("status", "--check")
        b.oxbow("volume", "demote", "db")
        says(a, "nothing was lost", "volume", "promote", "db")
        expect_content(a, "db", db.digest())


def keep_chunks(pack, offsets):
    """A pack of chunks that do not compress, in order, with all but those at these offsets destroyed."""
    blob = 64 * KIB + 17
    spoilt = bytearray(pack)
    for chunk in range(len(pack) // blob):
        if chunk * 64 * KIB not in offsets:
            spoilt[chunk * blob + 100] ^= 1
    return spoilt


def a_standby_with_its_own_id_is_promoted_only_if_its_loss_is_accepted_and_takes_nothing_over():
    with sites() as (a, b):
        db = Disk(a, "db", MIB).fill()
        db.back_up("first")
        b.oxbow("backup", "restore", "db", "db", "--standby", "--wait")
        refused(b, "will be lost", "volume", "promote", "db", status=2)
        says(b, "volume db promoted: it has backup first", "volume", "promote", "db", "--yes")
        says(b, "db is no standby, and stays as it is", "volume", "promote", "db")
        db.back_up("second")
        refused(a, "is not a standby", "volume", "promote", "db")
        refused(a, "give either", "volume", "promote", status=2)


def the_api_promotes_only_what_was_handed_over_unless_the_loss_is_accepted():
    with sites() as (a, b):
        def refusal(node, body=None):
            return harness.refusal(node.api.call, "POST", "/v1/volumes/db/promote", body).body.get("reason")
        db = Disk(a, "db", MIB).fill()
        db.back_up("first")
        pair(db, b)
        expect(refusal(b) == "LossNotAccepted", "the first site's later writes are given up")
        db.scatter(1)
        a.oxbow("volume", "demote", "db")
        expect(refusal(b, {"at": "first"}) == "LossNotAccepted", "an older backup is taken")
        os.rename(a.folder, a.folder + ".away")
        expect(refusal(b) == "LossNotAccepted", "it is promoted without the target")
        os.rename(a.folder + ".away", a.folder)
        for _ in range(2):
            expect(job_end(b, b.api.call("POST", "/v1/volumes/db/promote")["id"])["result"]["nothing_lost"], "something was lost")
        expect_content(b, "db", db.digest())
        expect(not b.oxbow("target", "show", "t")["is_read_only"], "the promotion has not taken the target over")

        following(a, "db")
        job_end(a, a.api.call("POST", "/v1/volumes/db/promote", {"accept_loss": True})["id"])
        expect(refusal(b) == "LossNotAccepted", "it is taken back unasked")


def a_member_of_a_group_is_refused_a_backup_that_the_others_lack_unless_it_goes_alone():
    with sites() as (a, b):
        db, wal = Disk(a, "db", MIB).fill(), Disk(a, "wal", MIB).fill()
        a.oxbow("schedule", "create", "s", "--cron", "0 0 29 2 *", "--backup", "t", "--all-volumes", "--group", "--keep-last", "2")
        a.oxbow("schedule", "run", "s", "--wait")
        for disk in (db, wal):
            pair(disk, b)
        db.scatter(1).back_up("by-hand")
        refused(b, "--alone", "volume", "promote", "db", "--yes")
        refused(b, "no such run", "volume", "promote", "db", "--at", "by-hand", "--yes")
        refused(b, "cannot promote db", "volume", "promote", "--all", "--yes")
        following(b, "wal")
        says(b, "cannot promote db", "volume", "promote", "--all", "--yes", "--allow-partial")
        expect_content(b, "wal", wal.digest())
        says(b, "it has backup by-hand", "volume", "promote", "db", "--alone", "--yes")
        expect_content(b, "db", db.digest())


def a_standby_that_was_stopped_and_resumed_still_takes_the_volume_over():
    with sites() as (a, b):
        db = Disk(a, "db", MIB, replicas=1).fill()
        db.back_up("first")
        pair(db, b)
        a.oxbow("volume", "demote", "db")
        for node, more in ((a, ("--keep-id",)), (a, ()), (b, ())):
            node.oxbow("job", "cancel", following(node, "db")["job_id"])
            wait_until(lambda n=node: n.api.call("GET", "/v1/volumes/db")["restore"]["state"] == "stopped", "the standby's end")
            node.oxbow("backup", "restore", "db", "db", "--standby", "--wait", *more)
            expect(following(node, "db")["standby"]["keeps_id"], "the standby has forgotten --keep-id")
        says(b, "nothing was lost", "volume", "promote", "db")


def a_cancelled_demotion_leaves_the_volume_in_use():
    with sites() as (a, _):
        db = Disk(a, "db", 4 * MIB, replicas=1).fill()
        a.api.call("PUT", "/v1/jobs/rate", {"bytes_per_s": 100000})
        job = a.api.call("POST", "/v1/volumes/db/demote", {})
        refused(a, "is being demoted", "volume", "promote", "db")
        a.oxbow("job", "cancel", job["id"])
        a.api.call("PUT", "/v1/jobs/rate", {"bytes_per_s": 0})
        job_end(a, job["id"])
        db.scatter(1)
        says(a, "1 volume handed over", "volume", "demote", "db")
        says(a, "db is in use here again; nothing was lost", "volume", "promote", "db")
        expect_content(a, "db", db.digest())


def a_rebuilt_cluster_that_keeps_the_ids_continues_the_backups():
    with sites() as (a, b):
        db = Disk(a, "db", 8 * MIB).fill()
        db.back_up("first")
        for _ in range(2):
            b.oxbow("backup", "restore", "--all", "--keep-id", "--yes", "--wait")
        b.oxbow("target", "update", "t", "--read-write")
        db.node = b
        expect(db.scatter(1).back_up("second")["sent_bytes"] < 128 * KIB, "the volume was sent again")
        refused(a, "taken over by cluster b", "backup", "create", "db", "late", "--wait")


def group_schedule(node):
    node.oxbow("schedule", "create", "s", "--cron", "0 0 29 2 *", "--backup", "t", "--all-volumes", "--group", "--keep-last", "2")


def points_begin(node):
    node.oxbow("schedule", "create", "s", "--cron", "0 0 29 2 *", "--backup", "t", "--volume", "db", "--every", "5s")
    wait_until(lambda: node.api.call("GET", "/v1/backups?volume=db")["windows"], "the first backup")


def a_standby_follows_points_through_a_kill_and_moves_and_is_promoted_at_a_time():
    with sites() as (a, b):
        db = Disk(a, "db", 8 * MIB, replicas=1).fill()
        points_begin(a)
        pair(db, b)
        point_followed(db, b)
        good_time, good = point_followed(db, b), bytearray(db.content)
        b.kill()
        db.grow(MIB)
        db.fill().back_up("nightly")
        b.start()
        point_followed(db, b)
        expect(len(b.api.events("snapshot.deleted")) == 1, "more than the first backup's snapshot is logged")
        expect(len(b.api.events("standby.applied")) == 1, "a backup was read")
        says(b, "It has the restore point of", "volume", "why", "db")

        refused(b, "only to a time from", "volume", "promote", "db", "--at", "2d", "--yes")
        said = refused(b, "db promoted: it has the restore point of", "volume", "promote", "--all", "--at", good_time, "--yes", status=0)
        expect(datetime.datetime.fromisoformat(good_time).astimezone().strftime("%F %T") in said, f"it names another point: {said}")
        later = db.scatter(2).digest()
        db.node, db.content = b, good + bytes(MIB)
        expect_content(b, "db", db.digest())
        wait_until(lambda: any(n.startswith("db@promoted-") and s == "complete" for n, s in listed(b).items()), "new site's backup", 60)
        expect(exported(b, "db", a.folder) == db.digest(), "the latest backup is not of the promoted data")
        points_begin(b)
        refused(a, "taken over by cluster b", "backup", "create", "db", "late", "--wait")
        kept = re.search(r"db@diverged-\S+", a.text("volume", "demote", "db"))[0]
        point_followed(db, a)
        expect_content(a, kept, later)
        db.scatter(2)
        b.oxbow("volume", "demote", "db")
        says(a, "nothing was lost", "volume", "promote", "db", "--at", "latest")
        expect_content(a, "db", db.digest())


def a_target_with_a_single_writer_moves_as_a_whole_and_the_new_site_says_so():
    with s3_running() as s3, FaultyProxy(s3) as proxy, site("--node", "a") as a, site("--node", "b") as b:
        url, proxy.refuses_conditions = s3.bucket(), True
        a.oxbow("target", "add", "t", url, "--no-encrypt", "--single-writer", *proxy.flags)
        b.oxbow("target", "add", "t", url, "--no-encrypt", *proxy.flags)
        db = Disk(a, "db", 8 * MIB, replicas=1).fill()
        db.back_up("first")
        pair(db, b)
        for here, there in ((a, b), (b, a)):
            db.scatter(1)
            says(here, "1 volume handed over", "volume", "demote", "db")
            says(there, "--take-over", "volume", "promote", "db")
            db.node = there
            expect_content(there, "db", db.digest())
            refused(there, "--take-over", "status", "--check")
            refused(there, "--take-over", "backup", "create", "db", "early", "--wait")
            there.oxbow("target", "update", "t", "--take-over")
            expect(db.scatter(1).back_up(f"moved-{there.arguments[1]}")["sent_bytes"] < 128 * KIB, "the volume was sent again")
            following(here, "db")
            for node in (here, there):
                wait_until(lambda n=node: n.cli("status", "--check", status=None).returncode == 0, "good status", 60, 0.2)

        later = db.scatter(1).digest()
        b.oxbow("volume", "promote", "db", "--yes")
        b.oxbow("target", "update", "t", "--take-over")
        b.oxbow("backup", "create", "db", "forced", "--wait")
        refused(a, "", "backup", "create", "db", "late", "--wait")
        refused(a, "oxbow volume demote db", "status", "--check")
        snapshot = a.oxbow("volume", "demote", "db")["volumes"][0]["job"]["result"]["diverged_snapshot"]
        following(a, "db")
        expect_content(a, f"db@{snapshot}", later)
        wait_until(lambda: a.cli("status", "--check", status=None).returncode == 0, "good status", 60, 0.2)


def a_planned_move_loses_nothing_if_the_target_fails_after_the_plan():
    with s3_running() as s3, FaultyProxy(s3) as proxy, site("--node", "a") as a, site("--node", "b") as b:
        url = s3.bucket()
        a.oxbow("target", "add", "t", url, "--no-encrypt", *s3.flags)
        b.oxbow("target", "add", "t", url, "--no-encrypt", *proxy.flags)
        db = Disk(a, "db", MIB, replicas=1).fill()
        db.back_up("first")
        pair(db, b)
        db.scatter(2)
        a.oxbow("volume", "demote", "db")
        proxy.fault = lambda _method, path: s3_error(403, "AccessDenied") if "/packs/" in path else None
        with subprocess.Popen([harness.OXBOW, "-s", b.socket, "volume", "promote", "db"], stdout=subprocess.PIPE, text=True) as command:
            wait_until(lambda: b.logged("standby.promoted") or b.logged("standby.waiting"), "the failure")
            proxy.fault = lambda _method, _path: None
            expect("nothing was lost" in command.communicate(timeout=120)[0], "it went on with an older backup")
        expect_content(b, "db", db.digest())


def writes_that_were_handed_over_are_kept_if_the_other_site_cannot_read_the_target():
    with s3_running() as s3, FaultyProxy(s3) as proxy, site("--node", "a") as a, site("--node", "b") as b:
        url = s3.bucket()
        a.oxbow("target", "add", "t", url, "--no-encrypt", *s3.flags)
        b.oxbow("target", "add", "t", url, "--no-encrypt", *proxy.flags)
        disks = Disk(a, "db", MIB, replicas=1).fill(), Disk(a, "wal", MIB).fill()
        group_schedule(a)
        a.oxbow("schedule", "run", "s", "--wait")
        for disk in disks:
            pair(disk, b)
        proxy.fault = lambda _method, _path: s3_error(403, "AccessDenied")
        handed = [disk.scatter(2).digest() for disk in disks]
        a.oxbow("volume", "demote", "--all")
        says(b, "it is not known whether 2 volumes (db, wal) were handed over", "volume", "promote", "--all", "--yes")
        proxy.fault = lambda _method, _path: None
        for disk in disks:
            b.oxbow("backup", "create", disk.name, "moved", "--wait")
            job = following(a, disk.name)["job_id"]  # a new job looks more often, and must still know of the demotion
            a.oxbow("job", "cancel", job)
            job_end(a, job)
            pair(disk, a, "--interval", "1s")
        for disk, digest in zip(disks, handed):
            snapshot = re.compile(rf"{disk.name}@diverged-[-\d]+")
            found = wait_until(lambda s=snapshot: s.search(a.cli("status", status=None).stdout), "the report", 90, 0.2)
            a.oxbow("volume", "clone", found[0], f"{disk.name}-kept")
            expect_content(a, f"{disk.name}-kept", digest)


def a_promotion_names_the_snapshot_of_a_hand_over_that_was_passed_over():
    with sites() as (a, b):
        disks = Disk(a, "db", MIB, replicas=1).fill(), Disk(a, "wal", MIB).fill()
        group_schedule(a)
        a.oxbow("schedule", "run", "s", "--wait")
        run = a.oxbow("backup", "list", "db")["backups"][0]["name"]
        for disk in disks:
            pair(disk, b)
        digests = {disk.name: (disk.digest(), disk.scatter(2).digest()) for disk in disks}
        a.oxbow("volume", "demote", "--all")
        b.oxbow("volume", "promote", "--all", "--at", run, "--yes")
        for name, (older, handed) in digests.items():  # the first is promoted while its group still has the hand-over
            said = a.cli("volume", "promote", name, "--yes").stderr
            found = re.search(rf"{name}@diverged-[-\d]+", said)
            expect(found, said)
            expect_content(a, name, older)
            a.api.close_wait("volume", name)
            a.oxbow("volume", "revert", found[0], "--yes")
            expect_content(a, name, handed)


def no_volume_is_demoted_if_one_cannot_be_and_none_is_left_behind_unnoticed():
    with sites() as (a, b):
        db, wal = Disk(a, "db", MIB, replicas=1).fill(), Disk(a, "wal", MIB).fill()
        db.back_up("first")
        pair(db, b)
        with db.client():
            refused(a, "while it is attached", "volume", "demote", "wal", "db")
            refused(a, "nothing was demoted", "volume", "demote", "--all")
        refused(a, "not found", "volume", "demote", "wal", "dbb")
        expect_content(a, "wal", wal.digest())
        says(a, "2 volumes handed over", "volume", "demote", "--all")
        for _ in range(2):
            refused(b, "cannot promote wal: it has no standby: it was handed over", "volume", "promote", "--all")
        following(b, "db")
        b.oxbow("backup", "restore", "--all", "--standby", "--target", "t", "--yes")
        says(b, "nothing was lost", "volume", "promote", "--all")
        expect_content(b, "wal", wal.digest())


def a_volume_that_is_newer_than_the_chosen_time_binds_nobody():
    for chosen in (("--all",), ("db", "wal"), ("db",)):
        with sites() as (a, b):
            disks = [Disk(a, name, MIB).fill() for name in ("db", "wal")]
            group_schedule(a)
            a.oxbow("schedule", "run", "s", "--wait")
            first = {disk.name: disk.digest() for disk in disks}
            at = max(backup["created"] for backup in a.api.call("GET", "/v1/backups")["backups"])
            disks.append(Disk(a, "new", MIB))
            for disk in disks:
                disk.fill()
            a.oxbow("schedule", "run", "s", "--wait")
            disks.append(Disk(a, "solo", MIB).fill())
            disks[-1].back_up("first")
            if chosen == ("db",):  # only the target can tell then that the run is whole
                del disks[1], first["wal"]
            for disk in disks:
                pair(disk, b)
            refused(b, "no complete backup", "volume", "promote", "--all", "--at", "2020-01-01 00:00", "--yes")
            refused(b, "nothing was promoted", "volume", "promote", "--all", "--at", at, "--yes")
            said = b.cli("volume", "promote", *chosen, "--at", at, "--yes", "--allow-partial").stderr
            expect(chosen != ("--all",) or ("cannot promote new" in said and "cannot promote solo" in said), said)
            for name, digest in first.items():
                expect_content(b, name, digest)
            following(b, "new")


def a_promotion_that_races_with_another_sites_is_a_failure():
    """Site a promotes after b has made its plan: before b stores its record, or before b has downloaded."""
    for held, wanted in (("PUT", "cluster a has taken it over first"), ("GET", "cluster a promoted it at the same time")):
        for chosen in ("db", "--all"):
            with s3_running() as s3, FaultyProxy(s3) as proxy, site("--node", "a") as a, site("--node", "b") as b:
                url = s3.bucket()
                a.oxbow("target", "add", "t", url, "--no-encrypt", *s3.flags)
                b.oxbow("target", "add", "t", url, "--no-encrypt", *proxy.flags)
                db = Disk(a, "db", MIB, replicas=1).fill()
                db.back_up("first")
                pair(db, b)
                db.scatter(1)
                a.oxbow("volume", "demote", "db")
                rival = []

                def fault(method, path, held=held, rival=rival, a=a):
                    if not rival and method == held and ("/packs/" if held == "GET" else "/volumes/") in path:
                        rival.append(a.cli("volume", "promote", "db", status=None))
                        return s3_error(403, "AccessDenied") if held == "GET" else None
                    return None
                proxy.fault = fault
                refused(b, wanted, "volume", "promote", chosen)
                expect(rival[0].returncode == 0, rival[0].stderr)


def forty_volumes_of_one_group_move_within_a_minute():
    forty_idle_volumes_move_within_a_minute(is_group=True)


def forty_idle_volumes_move_within_a_minute(is_group=False):
    with sites() as (a, b):
        disks = [Disk(a, f"v{i}", 4 * MIB, replicas=1).write((0, MIB)) for i in range(40)]
        if is_group:
            group_schedule(a)
            a.oxbow("schedule", "run", "s", "--wait")
        for disk in disks:
            if not is_group:
                disk.back_up("first")
            pair(disk, b)
        for here, there in ((a, b), (b, a)):
            began = time.monotonic()
            says(here, "40 volumes handed over", "volume", "demote", *(disk.name for disk in disks))
            demoted = time.monotonic()
            says(there, "nothing was lost", "volume", "promote", "--all")
            print(f"  demote {demoted - began:.1f} s, promote {time.monotonic() - demoted:.1f} s")
            expect(time.monotonic() - began < 60, "the move took more than a minute")


TESTS = (
    a_planned_move_is_two_commands_each_way_and_sends_nothing_again,
    a_forced_promotion_says_what_is_lost_and_the_old_site_keeps_it,
    a_standby_with_its_own_id_is_promoted_only_if_its_loss_is_accepted_and_takes_nothing_over,
    the_api_promotes_only_what_was_handed_over_unless_the_loss_is_accepted,
    a_member_of_a_group_is_refused_a_backup_that_the_others_lack_unless_it_goes_alone,
    a_standby_that_was_stopped_and_resumed_still_takes_the_volume_over,
    a_cancelled_demotion_leaves_the_volume_in_use,
    a_rebuilt_cluster_that_keeps_the_ids_continues_the_backups,
    a_standby_follows_points_through_a_kill_and_moves_and_is_promoted_at_a_time,
    a_target_with_a_single_writer_moves_as_a_whole_and_the_new_site_says_so,
    a_planned_move_loses_nothing_if_the_target_fails_after_the_plan,
    writes_that_were_handed_over_are_kept_if_the_other_site_cannot_read_the_target,
    a_promotion_names_the_snapshot_of_a_hand_over_that_was_passed_over,
    no_volume_is_demoted_if_one_cannot_be_and_none_is_left_behind_unnoticed,
    a_volume_that_is_newer_than_the_chosen_time_binds_nobody,
    a_promotion_that_races_with_another_sites_is_a_failure,
    forty_idle_volumes_move_within_a_minute,
    forty_volumes_of_one_group_move_within_a_minute,
)

if __name__ == "__main__":
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
