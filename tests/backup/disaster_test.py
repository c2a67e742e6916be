#!/usr/bin/python3
"""Getting everything back after the loss of a cluster, of two nodes or of the metastore, on real daemons.

    tests/backup/disaster_test.py [NAME ...]
"""
import json
import os
import pathlib
import sys
import threading

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
import harness  # noqa: E402
from backup.backup_site import PASSPHRASE, Disk, file_with, job_end, refused, site  # noqa: E402
from harness import KIB, MIB, expect, wait_until  # noqa: E402

NEVER = ("--cron", "0 0 29 feb *")
ALL = ("backup", "restore", "--all")


def read(node, name, size_bytes=MIB):
    client = node.nbd_client(name)
    data = client.pread(size_bytes, 0)
    client.shutdown()
    return data


def planned(node, kind="volumes", member="action"):
    return {step["name"]: step[member] for step in node.api.call("GET", "/v1/restore-plan")[kind]}


def settings(node, name):
    shown = node.oxbow("schedule", "show", name)
    kept = ("id", "action", "cron", "time_zone", "selector", "all_volumes", "is_paused", "is_group", "parallel", "limit_bytes_per_s")
    return {key: value for key, value in shown.items() if key in kept or key.startswith("keep_")}, [v["name"] for v in shown["volumes"]]


def delete(node, disk, folder):
    node.oxbow("volume", "delete", disk.name, "--yes")
    wait_until(pathlib.Path(folder, "names", f"{disk.id}.deleted").exists, "the deletion in the target", 60, 0.1)


def pool_lose(node):
    """The disk of a site's pool p dies, with a volume's only replica. Its pool q stays."""
    node.kill()
    pathlib.Path(node.folder).with_name("pool").unlink()
    node.process = node.spawn()
    wait_until(lambda: not node.is_ready() and "it waits for pool p" in str(node.why_not_ready), "an unavailable volume", 60, 0.1)
    wait_until(lambda: node.oxbow("pool", "show", "q")["state"] == "open", "the other pool", 60, 0.1)


def a_lost_cluster_comes_back_twice_with_its_schedules_and_without_what_was_deleted():
    with site() as old, site() as new, site() as third:
        location = (old.folder, "--passphrase-file", file_with(old, "passphrase", PASSPHRASE))
        old.oxbow("target", "add", "t", *location)
        refused(old, "has no backups", *ALL)
        db, logs, junk = (Disk(old, name, MIB).fill() for name in ("db", "logs", "junk"))
        old.oxbow("volume", "label", "db", "tier=gold")
        old.oxbow("volume", "limit", "db", "--iops", "5000")
        old.oxbow("schedule", "create", "nightly", *NEVER, "--backup", "t", "--all-volumes", "--keep-daily", "7", "--limit", "50M",
                  "--time-zone", "Europe/Berlin")
        old.oxbow("schedule", "create", "hourly", *NEVER, "--snapshot", "--volume", "db", "--keep-within", "2d")
        old.oxbow("schedule", "run", "nightly", "--wait")
        delete(old, junk, old.folder)
        delete(old, logs, old.folder)
        logs = Disk(old, "logs", MIB).scatter(9)
        logs.back_up("again")
        schedules, volume = {name: settings(old, name) for name in ("nightly", "hourly")}, old.api.volume("db")
        old.kill()
        stored = b"".join(path.read_bytes() for path in pathlib.Path(old.folder).rglob("*") if path.is_file())
        expect(b"hourly" not in stored and PASSPHRASE.encode() not in stored, "the target has something in clear text")

        new.oxbow("target", "add", "old", *location, "--read-only")
        refused(new, "oxbow target update old --read-write", *ALL, "--dry-run", status=0)
        new.oxbow("target", "update", "old", "--read-write")
        refused(new, "it was deleted", *ALL, status=2)
        refused(new, "cannot be used with --all", *ALL, "--instant", status=2)
        refused(new, "requires --all", "backup", "restore", "db", "db", "--dry-run", status=2)
        expect(not new.api.volumes() and not new.oxbow("schedule", "list")["schedules"], "a plan has changed something")

        Disk(new, "logs", MIB)
        refused(new, "cannot restore volume logs: another volume has its name", *ALL, "--yes", "--limit", "4K")
        job = new.api.volume("db")["restore"]["job_id"]
        new.oxbow("job", "cancel", job)
        job_end(new, job)
        new.oxbow("volume", "delete", "logs", "--yes")
        expect(planned(new)["db"] == "resume", f"{planned(new)}")
        refused(new, "restored 2 volumes and 0 schedules", *ALL, "--yes", "--wait", status=0)
        refused(new, "Backups hold no notification channels", *ALL, "--yes", status=0)
        refused(new, "restored 0 volumes and 0 schedules", *ALL, status=0)
        expect(sorted(v["name"] for v in new.api.volumes()) == ["db", "logs"], "other volumes came back")
        expect(read(new, "db") == db.content and read(new, "logs") == logs.content, "the data differs")
        expect(all(new.api.volume("db")[key] == volume[key] for key in ("labels", "limits")), "the settings differ")
        expect({name: settings(new, name) for name in schedules} == schedules, f"{settings(new, 'hourly')} is not in {schedules}")

        db.node = new
        db.scatter(5)
        new.oxbow("schedule", "delete", "hourly")
        new.oxbow("schedule", "run", "nightly", "--wait")
        logs.id = new.api.volume("logs")["id"]
        delete(new, logs, old.folder)
        new.kill()
        third.oxbow("target", "add", "t", *location)
        refused(third, "restored 1 volume and 1 schedule", *ALL, "--yes", "--wait", status=0)
        expect(read(third, "db") == db.content, "the second restore has the first cluster's data")

        for path in pathlib.Path(old.folder).glob("names/*.schedules"):
            path.write_bytes(path.read_bytes()[1:])
        refused(third, "the schedules cannot be read", *ALL)


def volumes_of_a_lost_pool_do_not_count_as_deleted_and_namesakes_both_come_back():
    with site() as node, site() as other:
        disks = []
        for one in (node, other):
            one.oxbow("target", "add", "t", node.folder, "--no-encrypt", "--read-write")
            disks.append(Disk(one, "db", MIB).scatter(3 + len(disks)))
            disks[-1].back_up("one")
        node.oxbow("pool", "export", "p")
        clusters.pools_make(node, 64 * MIB, ("q",))
        junk = Disk(node, "junk", MIB)
        junk.back_up("one")
        delete(node, junk, node.folder)
        node.oxbow(*ALL, "--yes", "--wait")
        expect(all(read(node, f"db-{disk.id[:8]}") == disk.content for disk in disks), "the data differs")


def what_was_deleted_and_brought_back_is_restored_also_before_its_next_backup():
    with site() as old, site() as new:
        def marks_wait(*disks):
            wait_until(lambda: {p.stem for p in pathlib.Path(old.folder).glob("names/*.deleted")} == {d.id for d in disks},
                       f"deletions of only {[d.name for d in disks]}", 60, 0.1)
        old.oxbow("cluster", "set", "--trash-for", "1d")
        old.oxbow("target", "add", "t", old.folder, "--no-encrypt")
        disks = {f"{fate}{count}": Disk(old, f"{fate}{count}", MIB, replicas=count).scatter(2)
                 for fate in ("undeleted", "reverted", "restored", "copied") for count in (0, 1)}
        for name, disk in disks.items():
            disk.back_up("one")
            if name.startswith("reverted"):
                old.oxbow("snapshot", "create", name, "s")
                old.oxbow("volume", "revert", f"{name}@s", "--yes")
        reverts = old.cli("-q", "trash", "list").stdout.split()
        old.oxbow("volume", "delete", *disks, "--yes")
        marks_wait(*disks.values())
        for entry in ("undeleted0", "undeleted1", *reverts):
            old.oxbow("volume", "undelete", entry)
        for count in (0, 1):
            old.oxbow("backup", "restore", f"restored{count}", f"restored{count}", "--wait")
            old.oxbow("backup", "restore", f"copied{count}", f"copy{count}", "--wait")
        marks_wait()
        old.oxbow("volume", "delete", "copy0", "--yes")
        old.oxbow("backup", "create", "copy1", "own", "--wait")
        disks["copy1"] = disks.pop("copied1")
        marks_wait(disks.pop("copied0"), disks["copy1"])
        old.kill()
        new.oxbow("target", "add", "t", old.folder, "--no-encrypt")
        new.oxbow(*ALL, "--yes", "--wait")
        expect({v["name"] for v in new.api.volumes()} == set(disks), f"{planned(new)}")
        expect(all(read(new, name) == disk.content for name, disk in disks.items()), "the data differs")


def a_volume_whose_replacement_was_deleted_is_not_left_out_in_silence():
    with site() as old, site() as new:
        old.oxbow("cluster", "set", "--trash-for", "1d")
        old.oxbow("target", "add", "t", old.folder, "--no-encrypt")
        first = Disk(old, "db", MIB).scatter(2)
        first.back_up("first")
        old.oxbow("volume", "delete", "db", "--yes")
        entry = old.cli("-q", "trash", "list").stdout.strip()
        old.oxbow("backup", "restore", "db", "db", "--wait")
        old.oxbow("backup", "create", "db", "second", "--wait")
        second_id = old.api.volume("db")["id"]
        old.oxbow("volume", "delete", "db", "--yes")
        old.oxbow("volume", "undelete", entry)
        wait_until(lambda: [p.stem for p in pathlib.Path(old.folder).glob("names/*.deleted")] == [second_id], "the marks", 60, 0.1)
        new.oxbow("target", "add", "t", old.folder, "--no-encrypt")
        refused(new, f"oxbow backup restore {first.id} db", *ALL, "--yes", status=0)


def a_group_comes_back_as_of_one_instant_despite_later_backups_or_each_member_says_so():
    with site() as old, site() as new:
        for node in (old, new):
            node.oxbow("target", "add", "t", old.folder, "--no-encrypt")
        a, _ = (Disk(old, name, MIB, replicas=1).scatter(2) for name in "ab")
        old.oxbow("schedule", "create", "group", *NEVER, "--backup", "t", "--group", "--all-volumes")
        old.oxbow("schedule", "create", "each", *NEVER, "--backup", "t", "--all-volumes")
        earlier, run, each = (old.oxbow("schedule", "run", name, "--wait")["results"][0]["last_made"]
                              for name in ("group", "group", "each"))
        content = bytes(a.content)
        a.scatter(2).back_up("by-hand")
        expect(planned(new, member="backup") == {"a": run, "b": run}, f"{planned(new, member='backup')}")
        notes = planned(new, member="note")
        expect("by-hand" in notes["a"] and each in notes["b"], f"the later backups are not named: {notes}")
        new.oxbow(*ALL, "--yes", "--wait")
        expect(read(new, "a") == content, "the data differs")
        expect(planned(new, member="note") == {"a": "", "b": ""}, f"{planned(new, member='note')}")

        new.oxbow("volume", "delete", "a", "b", "--yes")
        for backup in (f"a@{earlier}", f"b@{run}"):
            old.oxbow("backup", "delete", backup, "--yes")
        expect(planned(new, member="backup") == {"a": "by-hand", "b": each}, f"{planned(new, member='backup')}")
        expect(all("different times" in note for note in planned(new, member="note").values()), f"{planned(new, member='note')}")
        refused(new, "--accept-loss", *ALL, "--yes")
        expect(not new.api.volumes(), "a mixed group was restored unasked")
        refused(new, "different times", *ALL, "--yes", "--wait", "--accept-loss", status=0)


def a_namesake_keeps_its_new_name_and_its_newest_data_after_a_second_loss():
    with site() as old, site() as new, site() as third:
        for node in (old, new, third):
            node.oxbow("target", "add", "t", old.folder, "--no-encrypt", "--read-write")
        disks = []
        for name in ("db1", "db2"):
            disks.append(Disk(old, "db", MIB).scatter(2 + len(disks)))
            disks[-1].back_up("old")
            old.oxbow("volume", "rename", "db", name)
        new.oxbow(*ALL, "--yes", "--wait")
        for disk in disks:
            disk.node, disk.name = new, f"db-{disk.id[:8]}"
        disks[0].scatter(2).back_up("new")
        expect(planned(third, member="backup") == {disks[0].name: "new", disks[1].name: "old"}, f"{planned(third, member='backup')}")
        third.oxbow(*ALL, "--yes", "--wait")
        expect(all(read(third, disk.name) == disk.content for disk in disks), "the data differs")

        # The first cluster was not lost after all, so neither volume replaces the other.
        third.oxbow("volume", "delete", disks[0].name, "--yes")
        old.oxbow("volume", "rename", "db1", "db")
        old.oxbow("backup", "create", "db", "meanwhile", "--wait")
        wanted = {disks[0].name: "new", f"db-{disks[0].id}": "meanwhile", disks[1].name: "old"}
        expect(planned(third, member="backup") == wanted, f"{planned(third, member='backup')}")


def a_volume_that_was_deleted_without_a_reachable_replica_counts_as_lost():
    with site() as node:
        node.oxbow("target", "add", "t", node.folder, "--no-encrypt")
        lost = Disk(node, "lost", MIB, replicas=1).scatter(2)
        lost.back_up("one")
        clusters.pools_make(node, 64 * MIB, ("q",))
        junk = Disk(node, "junk", MIB, copies="q")
        junk.back_up("one")
        pool_lose(node)
        node.oxbow("volume", "delete", "lost", "--yes")
        delete(node, junk, node.folder)
        expect(planned(node) == {"lost": "restore", "junk": "skip"}, f"{planned(node)}")
        expect(not pathlib.Path(node.folder, "names", f"{lost.id}.deleted").exists(), "a later cluster would skip it")


def a_plan_fails_for_a_rehearsals_volume_that_lacks_the_latest_backup():
    with site() as real, site() as spare:
        real.oxbow("target", "add", "t", real.folder, "--no-encrypt")
        db = Disk(real, "db", MIB).scatter(2)
        db.back_up("rehearsed")
        spare.oxbow("target", "add", "t", real.folder, "--read-only")
        spare.oxbow(*ALL, "--yes", "--wait")
        expect(planned(spare, member="note") == {"db": ""}, f"{planned(spare, member='note')}")
        db.scatter(2).back_up("latest")
        refused(spare, "volume db: it was not restored from backup latest", *ALL, "--yes")
        refused(spare, "volume db: it was not restored from backup latest", *ALL, "--yes", "--accept-loss", status=0)
        expect(planned(spare, member="backup") == {"db": "rehearsed"}, f"{planned(spare, member='backup')}")
        spare.oxbow("volume", "delete", "db", "--yes")
        spare.oxbow(*ALL, "--yes", "--wait")
        expect(read(spare, "db") == db.content, "the data differs")


def a_rehearsal_writes_nothing_to_the_target_until_it_is_taken_over():
    with site() as real, site() as early, site() as late, site() as reader:
        def stored():
            return {path for path in pathlib.Path(real.folder).rglob("*") if path.is_file()}
        add = ("target", "add", "t", real.folder)
        early.oxbow(*add, "--no-encrypt")  # while it is empty
        real.oxbow(*add)
        db = Disk(real, "db", MIB).scatter(2)
        real.oxbow("schedule", "create", "nightly", *NEVER, "--backup", "t", "--all-volumes")
        real.oxbow("schedule", "run", "nightly", "--wait")
        real.kill()  # or it would store its inventory at some moment
        before = stored()
        expect(late.oxbow(*add)["awaits_take_over"], "another cluster's target is writable")
        late.oxbow("target", "update", "t", "--timeout", "30s")
        reader.oxbow(*add, "--read-only")
        for spare in (early, late, reader):
            refused(spare, "restored 1 volume and 1 schedule", *ALL, "--yes", "--wait", status=0)
            for words in (("schedule", "run", "nightly", "--wait"), ("backup", "create", "db", "--wait")):
                refused(spare, "oxbow target update t --read-write", *words)
            expect("unprotected" in refused(spare, "oxbow target update t --read-write", "status", "--check"), "db counts as protected")
        expect(stored() == before, "a rehearsal has written to the target")

        late.oxbow("target", "update", "t", "--read-write")
        late.oxbow("schedule", "run", "nightly", "--wait")
        wait_until(lambda: late.oxbow("status", "--check", check=False).returncode == 0, "a good status", 60, 0.3)
        expect(read(late, "db") == db.content, "the data differs")


def a_cluster_knows_its_own_target_by_its_volumes_or_by_its_data_directory():
    with site() as node:
        add = ("target", "add", "t", node.folder, "--no-encrypt")
        roster = pathlib.Path(node.data_dir, "backup-roster.json")
        repository = node.oxbow(*add)["repository"]
        disk = Disk(node, "db", MIB).scatter(2)
        disk.back_up("one")
        wait_until(lambda: repository in roster.read_text(), "the node's copy")
        for lost in ("metastore", "roster", "volume"):
            if lost == "volume":
                disk.back_up("two")
                node.oxbow("volume", "delete", "db", "--yes", "--purge")
                wait_until(lambda: repository in roster.read_text(), "the node's copy")
            node.stop()
            for path in pathlib.Path(node.data_dir).glob("meta*"):
                path.unlink()
            if lost == "roster":
                roster.unlink()
            node.start()
            expect(not node.oxbow(*add)["is_read_only"], f"without its {lost}, it takes its target for another's")


def status_fails_until_what_the_metastore_had_is_back_or_given_up():
    with clusters.cluster(alive=True) as (directory, nodes):
        node = nodes[0]
        clusters.volume_make(node, size_bytes=MIB)
        for name in ("t", "spare"):
            node.oxbow("target", "add", name, f"{directory}/{name}", "--no-encrypt")
        for name in ("nightly", "unwanted", "deleted"):
            node.oxbow("schedule", "create", name, *NEVER, "--backup", "t", "--volume", "db", "--keep-last", "1")
        node.oxbow("schedule", "delete", "deleted")
        node.oxbow("schedule", "run", "nightly", "--wait")
        before = settings(node, "nightly")
        copies = [pathlib.Path(n.data_dir, "backup-roster.json") for n in nodes]
        wait_until(lambda: all("unwanted" in c.read_text() and "deleted" not in c.read_text() for c in copies), "the nodes' copies")
        clusters.metastore_lose(directory, nodes)
        clusters.start_all(nodes)
        wait_until(lambda: clusters.copies_found(node, "db") == 3, "the replicas' reports", 60, 0.2)
        node.oxbow("cluster", "rebuild-meta", "--yes")
        clusters.wait_healthy(node)
        said = refused(nodes[1], f"oxbow target add t file://{directory}/t", "status", "--check")
        expect(said.count("was lost with the metastore") == 4, said)

        node.oxbow("target", "remove", "spare")
        node.oxbow("schedule", "delete", "unwanted")
        refused(node, "not found", "target", "remove", "spare")
        node.oxbow("target", "add", "t", f"{directory}/t", "--no-encrypt")
        said = refused(node, "schedule nightly was lost", "status", "--check")
        expect(said.count("was lost with the metastore") == 1, said)
        node.oxbow(*ALL, "--yes")
        expect(settings(node, "nightly") == before, f"{settings(node, 'nightly')}")
        node.oxbow("schedule", "run", "nightly", "--wait")
        expect(len(node.oxbow("backup", "list")["backups"]) == 1, "retention does not know the earlier backup")
        wait_until(lambda: nodes[1].oxbow("status", "--check", check=False).returncode == 0, "a good status", 60, 0.3)


def one_command_salvages_what_two_lost_nodes_leave():
    with clusters.cluster(options=("--fail-over", "4"), alive=True) as (_, nodes):
        left = nodes[0]
        refused(left, "no volume needs a salvage", "volume", "salvage", "--all", status=0)
        stale = [Disk(node, f"db{node.index}", MIB, copies="p0,p1,p2").fill() for node in nodes[1:]]
        Disk(nodes[1], "gone", MIB, copies="p1,p2")
        Disk(left, "fine", MIB, copies="p0")
        contents = {disk.name: bytes(disk.content) for disk in stale}
        left.kill()
        for disk in stale:
            disk.scatter(3)
            wait_until(lambda d=disk: "p0" not in clusters.members_of(d.node, d.name), "a degraded volume")
        clusters.kill_all(nodes[1:])
        left.start()
        wait_until(lambda: sum(n["is_alive"] for n in left.api.nodes()) == 1, "the end of the heartbeats", 60, 0.2)

        def salvage(*more):
            done = left.oxbow("volume", "salvage", "--all", *more, check=False)
            expect(done.returncode == 1, done.stdout + done.stderr)
            return {v["name"]: v["state"] for v in json.loads(done.stdout)["volumes"]}
        states = salvage()
        expect(states == {"db1": "needs-salvage", "db2": "needs-salvage", "gone": "unavailable"}, f"{states}")
        expect(clusters.home_of(left, "db1") == "n1", "a plan has moved a volume")
        states = salvage("--accept-loss")
        expect(states == {"db1": "salvaged", "db2": "salvaged", "gone": "unavailable"}, f"{states}")
        expect(all(read(left, name) == content for name, content in contents.items()), "the data differs")
        expect(salvage("--accept-loss") == {"gone": "unavailable"}, "a repeat salvages again")


def a_group_is_backed_up_and_restored_as_of_one_instant():
    with clusters.cluster(alive=True) as (directory, nodes):
        node, over, has_written = nodes[0], threading.Event(), threading.Event()
        disks = [Disk(n, name, MIB, replicas=2).fill() for n, name in ((node, "a"), (node, "b"), (nodes[1], "c"))]
        node.oxbow("target", "add", "t", f"{directory}/t", "--no-encrypt")
        refused(node, "takes no group", "schedule", "create", "s", *NEVER, "--scrub", "--group")
        node.oxbow("schedule", "create", "s", *NEVER, "--backup", "t", "--group", "--all-volumes", "--parallel", "1", "--keep-last", "2")
        node.oxbow("schedule", "create", "snap", *NEVER, "--snapshot", "--group", "--all-volumes", "--keep-last", "2")

        def count():
            clients, number = [disk.node.nbd_client(disk.name) for disk in disks], 0
            while not over.wait(0.002):
                number += 1
                for client in clients:
                    client.pwrite(number.to_bytes(4 * KIB, "little"), 0)
                has_written.set()
        writer = threading.Thread(target=count, daemon=True)
        writer.start()
        expect(has_written.wait(60), "nothing was written")
        made = {name: [node.oxbow("schedule", "run", name, "--wait")["results"][0]["last_made"] for _ in range(3)]
                for name in ("s", "snap")}
        over.set()
        writer.join()
        kept = sorted(made["s"][2:] + made["snap"][1:])
        wait_until(lambda: all(sorted(disk.snapshots()) == kept for disk in disks), "the deletion of old groups", 60, 0.2)
        jobs = [j for j in node.oxbow("job", "list", "--all")["jobs"] if j["subject"].endswith(made["s"][2])]
        expect(len(jobs) == 3 and all(j["result"]["read_bytes"] < MIB for j in jobs), f"the backups are not incremental: {jobs}")
        node.oxbow("backup", "delete", f"b@{made['s'][2]}", "--yes")  # as if the cluster had been lost during that run
        clusters.kill_all(nodes)

        with clusters.cluster(alive=True) as (_, new):
            new[0].oxbow("target", "add", "t", f"{directory}/t", "--no-encrypt")
            expect(set(planned(new[0], member="backup").values()) == {made["s"][1]}, f"{planned(new[0], member='backup')}")
            new[0].oxbow(*ALL, "--yes", "--wait")
            expect(len({clusters.home_of(new[0], name) for name in "abc"}) == 3, "the nodes did not share the work")
            expect(all(len(clusters.members_of(new[0], name)) == 2 for name in "abc"), "the replica count differs")
            a, b, c = (int.from_bytes(read(new[0], name, 4 * KIB), "little") for name in "abc")
            expect(a >= b >= c >= max(a - 1, 1), f"the volumes are of different instants: {a}, {b}, {c}")
            expect(new[0].oxbow("schedule", "show", "s")["is_group"], "the schedule takes no group any more")


TESTS = (
    a_lost_cluster_comes_back_twice_with_its_schedules_and_without_what_was_deleted,
    volumes_of_a_lost_pool_do_not_count_as_deleted_and_namesakes_both_come_back,
    what_was_deleted_and_brought_back_is_restored_also_before_its_next_backup,
    a_volume_whose_replacement_was_deleted_is_not_left_out_in_silence,
    a_group_comes_back_as_of_one_instant_despite_later_backups_or_each_member_says_so,
    a_namesake_keeps_its_new_name_and_its_newest_data_after_a_second_loss,
    a_volume_that_was_deleted_without_a_reachable_replica_counts_as_lost,
    a_plan_fails_for_a_rehearsals_volume_that_lacks_the_latest_backup,
    a_rehearsal_writes_nothing_to_the_target_until_it_is_taken_over,
    a_cluster_knows_its_own_target_by_its_volumes_or_by_its_data_directory,
    status_fails_until_what_the_metastore_had_is_back_or_given_up,
    one_command_salvages_what_two_lost_nodes_leave,
    a_group_is_backed_up_and_restored_as_of_one_instant,
)

if __name__ == "__main__":
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
