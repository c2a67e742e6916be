#!/usr/bin/python3
"""`oxbow backup restore --all --standby` keeps a whole cluster ready, and `--all` brings back its settings: on real daemons.

    tests/backup/standby_site_test.py [NAME ...]

"""
import contextlib
import os
import pathlib
import shutil
import sys

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
import harness  # noqa: E402
from backup.backup_site import Disk, job_end, refused, site  # noqa: E402
from backup.site_test import expect_content, says, sites  # noqa: E402
from harness import MIB, expect, wait_until  # noqa: E402

ALL = ("backup", "restore", "--all")
FOLLOW = (*ALL, "--standby", "--interval", "1s", "--yes")
NEVER = ("--cron", "0 0 29 2 *")


def until(condition, what):
    return wait_until(condition, what, 90, 0.1)


def volumes(node):
    return {v["id"]: v for v in node.api.call("GET", "/v1/volumes?all=true")["volumes"]}


def standby(node, disk, backup=None, name=None):
    """Waits until it follows."""
    def look():
        v = volumes(node).get(disk.id)
        return (v and v["name"] == (name or disk.name) and v["restore"] and v["restore"]["state"] == "following"
                and backup in (None, v["restore"]["standby"]["backup"]) and v)
    return until(look, f"the standby {name or disk.name}")


def noted(node, words):
    until(lambda: words in node.text("target", "show", "t"), f"'{words}' in the target's notes")


def conditions(node):
    return {c["name"] for c in node.api.call("GET", "/v1/health/cluster")["conditions"] if c["severity"] != "advice"}


def schedules(node):
    return {s["name"]: s for s in node.oxbow("schedule", "list")["schedules"]}


def backed_up(node, name, **more):
    disk = Disk(node, name, MIB, **more).fill()
    disk.back_up("first")
    return disk


def one_command_follows_new_volumes_and_schedules_there_and_back():
    with sites() as (a, b):
        db, wal = Disk(a, "db", MIB, replicas=1).fill(), Disk(a, "wal", MIB).fill()
        a.oxbow("schedule", "create", "pair", *NEVER, "--backup", "t", "--group", "--volume", "db", "--volume", "wal", "--keep-last", "2")
        a.oxbow("schedule", "run", "pair", "--wait")
        refused(b, "--interval requires --standby", *ALL, "--interval", "1s", status=2)
        says(b, "would restore 2 standbys and 1 schedule", *FOLLOW, "--dry-run")
        expect(b.oxbow("target", "show", "t")["standby"] is None and not volumes(b), "a plan has changed something")
        says(b, "restored 2 standbys and 1 schedule", *FOLLOW, "--wait")
        says(b, "restored 0 standbys and 0 schedules", *FOLLOW)
        pair = schedules(b)["pair"]
        expect(pair["is_group"] and {v["id"] for v in pair["volumes"]} == {db.id, wal.id} and pair["volume_count"] == 0, f"{pair}")
        expect(b.oxbow("target", "list")["targets"][0]["standby"]["interval_s"] == 1, "the list does not show it")

        b.restart()
        a.oxbow("cluster", "set", "--max-rebuilds", "3")
        logs = Disk(a, "logs", MIB).fill()
        a.oxbow("schedule", "create", "later", *NEVER, "--backup", "t", "--volume", "logs", "--keep-last", "2")
        a.oxbow("schedule", "run", "later", "--wait")
        standby(b, logs)
        until(lambda: [v["id"] for v in schedules(b).get("later", {}).get("volumes", [])] == [logs.id], "the later schedule")
        until(lambda: b.oxbow("cluster", "settings")["rebuilds_max"] == 3, "the later setting")
        b.text("status", "--check")

        # This one is first backed up by the demotion, and the promotion must not wait for a look.
        b.oxbow(*ALL, "--standby", "--interval", "1h")
        until(lambda: b.oxbow("target", "show", "t")["standby"]["interval_s"] == 3600, "the new interval")
        fresh = Disk(a, "fresh", MIB).fill()
        leftover = Disk(a, f"csi-deleted-{harness.new_id()}", MIB)
        refused(a, "give either", "volume", "demote", status=2)
        says(a, "backup restore --all --standby", "volume", "demote", "--all")
        says(a, "no volume to demote", "volume", "demote", "--all")
        a.oxbow("volume", "delete", leftover.name, "--yes")
        says(b, "4 volumes taken over from cluster a; nothing was lost", "volume", "promote", "--all", "--yes")
        a.text("status", "--check")
        for disk in (db, wal, logs, fresh):
            disk.node = b
            expect_content(b, disk.name, disk.digest())
        db.scatter(1)
        b.oxbow("schedule", "run", "pair", "--wait")
        expect(schedules(b)["pair"]["volume_counts"]["ok"] == 2, "the group is not backed up")
        b.text("status", "--check")

        born = backed_up(b, "born")
        says(a, "1 standby and 0 schedules", *FOLLOW)
        standby(a, born)
        says(b, "5 volumes handed over", "volume", "demote", "--all")
        says(a, "5 volumes taken over from cluster b; nothing was lost", "volume", "promote", "--all")
        for disk in (db, born):
            expect_content(a, disk.name, disk.digest())
        b.oxbow(*FOLLOW)
        standby(b, backed_up(a, "last"))
        expect(len(volumes(a)) == 6 and not any(v["restore"] for v in volumes(a).values()), "the active site has a standby")
        for node in (a, b):
            node.text("status", "--check")

        says(b, "get no standby", "target", "update", "t", "--no-standby")
        expect(b.oxbow("target", "show", "t")["standby"] is None, "it is still followed")


def deletions_discard_nothing_and_stay_as_a_person_left_them():
    with sites() as (a, b):
        says(b, "has no backups yet", *FOLLOW)
        b.oxbow("target", "remove", "t")
        b.oxbow("target", "add", "t", a.folder, "--no-encrypt")
        expect(b.oxbow("target", "show", "t")["standby"] is None, "a target that was added again is followed")
        b.oxbow(*FOLLOW)
        a.oxbow("schedule", "create", "unwanted", *NEVER, "--snapshot", "--all-volumes")
        gone, local, replicated, stopped = (backed_up(a, name, **more) for name, more in (
            ("gone", {}), ("local", {}), ("replicated", {"replicas": 1}), ("stopped", {})))
        for disk in (gone, local, replicated):
            standby(b, disk)
        until(lambda: "unwanted" in schedules(b), "the schedule")
        job = standby(b, stopped)["restore"]["job_id"]
        b.oxbow("job", "cancel", job)
        job_end(b, job)
        b.oxbow("volume", "delete", "local", "replicated", "--yes")
        b.oxbow("schedule", "delete", "unwanted")
        a.oxbow("volume", "delete", "gone", "--yes")
        until(lambda: "StandbySourceDeleted" in conditions(b), "the condition")
        refused(b, "oxbow volume delete gone", "status", "--check")
        b.restart()
        a.oxbow("schedule", "create", "wanted", *NEVER, "--snapshot", "--all-volumes")
        local.back_up("second")
        standby(b, backed_up(a, "witness"))
        until(lambda: "wanted" in schedules(b), "the later schedule")
        noted(b, "volume local has no standby, because it was deleted here")
        expect({v["name"] for v in volumes(b).values()} == {"gone", "stopped", "witness"}, "a deleted standby came back")
        expect("unwanted" not in schedules(b), "a deleted schedule came back")
        expect(volumes(b)[stopped.id]["restore"]["state"] == "stopped", "a cancellation was undone")

        says(b, "it was deleted here, and comes back", *FOLLOW, "--wait")
        for disk in (local, replicated, stopped):
            standby(b, disk)
        b.oxbow("volume", "promote", "gone", "--yes")
        expect_content(b, "gone", gone.digest())
        until(lambda: not conditions(b), "the end of the conditions")


def a_standby_takes_its_sources_name_size_and_labels_and_no_name_leaves_a_volume_out():
    with sites() as (a, b):
        db, mine, other = backed_up(a, "db"), backed_up(a, "mine"), backed_up(a, "other", replicas=1)
        own = Disk(b, "other", MIB).fill()
        says(b, "another volume is named other", *FOLLOW, "--wait")
        standby(b, other, name=f"other-{other.id[:8]}")
        noted(b, f"the standby of other is named other-{other.id[:8]}")
        expect_content(b, "other", own.digest())
        b.oxbow("volume", "rename", "other", "own")
        standby(b, other)

        b.oxbow("volume", "rename", "mine", "chosen")
        a.oxbow("volume", "label", "db", "tier=gold")
        for disk, name in ((mine, "yours"), (db, "orders")):
            a.oxbow("volume", "rename", disk.name, name)
            disk.name = name
            disk.grow(MIB)
            disk.fill().back_up("second")
        standby(b, mine, "second", "chosen")
        expect(standby(b, db, "second")["labels"] == {"tier": "gold"}, "a later label, which may choose a schedule, has not arrived")

        a.oxbow("volume", "delete", "orders", "--yes")
        until(pathlib.Path(a.folder, "names", f"{db.id}.deleted").exists, "the deletion in the target")
        again = backed_up(a, "orders")
        standby(b, again)
        expect(volumes(b)[db.id]["name"] == f"orders-{db.id[:8]}", "the old standby has not given way")
        says(b, f"orders-{db.id[:8]} is left out, because its source was deleted", "volume", "promote", "--all", "--yes")
        b.oxbow("volume", "promote", f"orders-{db.id[:8]}", "--yes")
        for name, disk in (("orders", again), (f"orders-{db.id[:8]}", db), ("chosen", mine)):
            expect_content(b, name, disk.digest())


def the_stored_inventory_gives_what_has_changed_since_the_last_backup():
    """That backup is of db, with the labels tier=gold and old=1, while s kept 9 and the schedule gone existed."""
    with site("--node", "b") as b:
        shutil.copytree(pathlib.Path(__file__).with_name("sites1"), b.folder, dirs_exist_ok=True)
        b.oxbow("target", "add", "t", b.folder, "--no-encrypt")
        b.oxbow(*FOLLOW, "--wait")
        until(lambda: [(v["name"], v["labels"]) for v in volumes(b).values()] == [("orders", {"tier": "lead"})], "the name and labels")
        until(lambda: {name: s["keep_last"] for name, s in schedules(b).items()} == {"s": 3}, "the schedules")


def the_stored_inventory_names_a_member_without_a_backup():
    """The group's run has db, and wal was created after it."""
    with site("--node", "b") as b:
        shutil.copytree(pathlib.Path(__file__).with_name("sites2"), b.folder, dirs_exist_ok=True)
        b.oxbow("target", "add", "t", b.folder, "--no-encrypt")
        b.oxbow(*FOLLOW, "--wait")
        refused(b, "cannot promote wal: it has no standby", "volume", "promote", "--all", "--yes")


@contextlib.contextmanager
def grouped(interval, *names):
    """With an interval of an hour, only a promotion looks at the target."""
    with sites() as (a, b):
        disks = [Disk(a, name, MIB, **({"replicas": 1} if i % 2 else {})).fill() for i, name in enumerate(names)]
        a.oxbow("schedule", "create", "s", *NEVER, "--backup", "t", "--group", "--all-volumes", "--keep-last", "9")
        a.oxbow("schedule", "run", "s", "--wait")
        b.oxbow(*ALL, "--standby", "--interval", interval, "--yes", "--wait")
        yield a, b, *disks


def rename(disk, name):
    disk.node.oxbow("volume", "rename", disk.name, name)
    disk.name = name


def swap(one, other):
    first, second = one.name, other.name
    rename(one, "aside")
    rename(other, first)
    rename(one, second)


def a_restored_volume_gets_the_name_of_the_one_that_it_replaces():
    for interval, words in (("1h", ("db", "wal")), ("1h", ("--all",)), ("1s", ("--all",))):
        with grouped(interval, "db", "wal") as (a, b, db, wal):
            old, old_digest = f"db-{db.id[:8]}", db.digest()
            a.oxbow("volume", "delete", "db", "--yes")
            a.oxbow("backup", "restore", "db", "db", "--wait")
            db.id = a.api.volume("db")["id"]
            for disk in (db, wal):
                disk.fill()
            a.oxbow("schedule", "run", "s", "--wait")
            if interval == "1s":
                standby(b, db)
                until(lambda: conditions(b) == {"StandbySourceDeleted"}, "the condition")
                refused(b, f"oxbow volume delete {old}", "status", "--check")
                backup = max(a.oxbow("backup", "list", "wal")["backups"], key=lambda one: one["created"])["name"]
                for disk in (db, wal):
                    standby(b, disk, backup)
                a.stop()
                os.rename(a.folder, f"{a.folder}-away")
                b.restart()
                words += ("--yes",)
            else:
                a.oxbow("volume", "demote", "--all")
            said = b.text("volume", "promote", *words)
            expect("--all" not in words or f"{old} is left out" in said, said)
            for disk in (db, wal):
                expect_content(b, disk.name, disk.digest())
            says(b, "was replaced", "volume", "promote", old, "--yes")
            expect_content(b, old, old_digest)


def a_promotion_goes_by_the_present_names_also_after_a_swap():
    with grouped("1h", "db", "dbnew", "wal") as (a, b, old, new, wal):
        rename(old, "dbold")
        rename(new, "db")
        a.oxbow("schedule", "run", "s", "--wait")
        for here, there in ((a, b), (b, a), (a, b)):  # a does not follow the target
            here.oxbow("volume", "demote", "db", "wal", "dbold")
            said = there.text("volume", "promote", "db", "wal")
            expect("nothing was lost" in said and "warning" not in said, said)
            there.oxbow("volume", "promote", "dbold")
            for disk in (old, new, wal):
                disk.node = there
                expect_content(there, disk.name, disk.digest())
            swap(old, new)


def renames_raise_no_alarm():
    with grouped("1s", "db", "dbnew") as (a, b, old, new):
        rename(old, "dbold")
        rename(new, "db")
        for run in ("one", "two", "three"):  # the last has only names that the target knows
            for disk in (new, old):
                disk.back_up(run)
                until(lambda disk=disk, run=run: volumes(b)[disk.id]["restore"]["standby"]["backup"] == run, "the backup")
                b.text("status", "--check")
            for disk in (new, old):
                standby(b, disk, run)
            swap(old, new)


def a_promotion_of_all_leaves_out_what_was_deleted():
    with grouped("1h", "db", "tmp") as (a, b, db, tmp):
        a.oxbow("volume", "delete", "tmp", "--yes")
        until(lambda: any(pathlib.Path(a.folder).glob(f"names/{tmp.id}.deleted")), "the deletion in the target")
        a.oxbow("volume", "demote", "--all")
        said = b.text("volume", "promote", "--all")
        expect("tmp is left out, because its source was deleted" in said and "1 volume taken over" in said, said)
        expect(volumes(b)[tmp.id]["restore"], "a deleted volume has come back")
        b.oxbow(*ALL, "--standby", "--interval", "1h", "--yes")
        until(lambda: "StandbySourceDeleted" in conditions(b), "the condition")
        b.oxbow("volume", "promote", "tmp", "--yes")
        expect_content(b, "tmp", tmp.digest())
        until(lambda: "StandbySourceDeleted" not in conditions(b), "the end of the condition, long before the next look")


def a_member_whose_deletion_never_reached_the_target_holds_nobody_back():
    for count in (1, 5):
        with grouped("1h", "gone", *(f"v{i}" for i in range(count))) as (a, b, gone, *others):
            last = gone.digest()
            a.oxbow("volume", "delete", "gone", "--yes")
            for disk in others:
                disk.fill()
            a.oxbow("schedule", "run", "s", "--wait")
            a.stop()
            pathlib.Path(a.folder, "names", f"{gone.id}.deleted").unlink(missing_ok=True)
            b.oxbow("volume", "promote", "gone", "--yes")
            b.oxbow("volume", "promote", "--all", "--yes")
            expect_content(b, "gone", last)
            for disk in others:
                expect_content(b, disk.name, disk.digest())


def a_pool_without_room_is_a_condition_until_there_is_room():
    with site("--node", "a") as a, site("--node", "b", pool_bytes=64 * MIB) as b:
        for node in (a, b):
            node.oxbow("target", "add", "t", a.folder, "--no-encrypt")
        b.oxbow(*FOLLOW, "--replicas", "2", "--spread", "pool")
        small = backed_up(a, "small", replicas=1)
        until(lambda: "StandbyMissing" in conditions(b), "the condition")
        refused(b, "volume small of target t has no standby", "status", "--check")
        refused(b, "cannot promote small: it has no standby", "volume", "promote", "--all", "--yes")
        clusters.pools_make(b, 64 * MIB, ("q",))
        standby(b, small)
        until(lambda: not conditions(b), "the end of the condition")

        b.oxbow(*FOLLOW, "--pool", "p")
        Disk(a, "large", 96 * MIB).fill().back_up("first")
        until(lambda: "standby large cannot follow" in str(b.api.call("GET", "/v1/health/cluster")["conditions"]), "the full pool")
        said = refused(b, "cannot promote large", "volume", "promote", "--all", "--yes")
        expect(not volumes(b)[small.id]["restore"], f"one standby has held up another: {said}")


def the_question_names_the_data_that_a_full_pool_leaves():
    with site("--node", "a") as a, site("--node", "b", pool_bytes=64 * MIB) as b:
        for node in (a, b):
            node.oxbow("target", "add", "t", a.folder, "--no-encrypt")
        disk = Disk(a, "db", 32 * MIB).fill()
        disk.back_up("first")
        held = disk.digest()
        b.oxbow(*FOLLOW, "--wait")
        disk.fill().back_up("second")
        until(lambda: "until then it keeps its last whole state" in b.text("status", status=None), "the full pool")
        plan = b.api.call("GET", "/v1/volumes/db/promotion")
        expect(plan["backup"] == "first", plan)
        says(b, "it has backup first", "volume", "promote", "db", "--yes")
        expect_content(b, "db", held)


def schedules_pass_over_the_local_standbys_of_another_node():
    with site("--node", "a") as a, clusters.quick_cluster() as (_, nodes):
        for node in (a, nodes[0]):
            node.oxbow("target", "add", "t", a.folder, "--no-encrypt", "--read-write")
        db = Disk(a, "db", MIB).fill()
        a.oxbow("schedule", "create", "s", *NEVER, "--backup", "t", "--group", "--all-volumes", "--keep-last", "2")
        a.oxbow("schedule", "run", "s", "--wait")
        nodes[1].oxbow(*FOLLOW, "--pool", "p1")
        later = backed_up(a, "later")
        for disk in (db, later):
            standby(nodes[1], disk)
        own = Disk(nodes[0], "own", MIB).fill()
        until(lambda: all(schedules(node)["s"]["volume_count"] == 1 for node in nodes), "a schedule that covers one volume")
        nodes[2].oxbow("schedule", "run", "s", "--wait")
        expect(own.id in {b["volume_id"] for b in a.oxbow("backup", "list")["backups"]}, "the group has waited for its standbys")
        a.oxbow("volume", "rename", "later", "renamed")
        later.name = "renamed"
        later.back_up("second")
        standby(nodes[1], later)
        expect(not conditions(nodes[2]), f"{conditions(nodes[2])}")


def a_rehearsal_is_not_backed_up_and_a_schedule_of_standbys_is_not_failing():
    with sites() as (a, b):
        disks = Disk(a, "db", MIB, replicas=1).fill(), Disk(a, "wal", MIB).fill()
        a.oxbow("schedule", "create", "s", *NEVER, "--backup", "t", "--group", "--all-volumes")
        a.oxbow("schedule", "run", "s", "--wait")
        b.oxbow(*FOLLOW, "--wait")
        b.text("status", "--check")
        b.oxbow("target", "update", "t", "--read-write")  # as a site with volumes of its own does
        for disk in disks:
            standby(b, disk)
            says(b, "standby's clone", "volume", "clone", f"{disk.name}@{b.api.snapshots(disk.name)[-1]['name']}", f"{disk.name}-test")
            refused(b, "it is a standby", "backup", "create", disk.name, "by-hand", "--wait")
            refused(b, "leave out --keep-id", "backup", "restore", disk.name, "x", "--standby", "--keep-id")
        b.oxbow("snapshot", "create", "db-test", "before")
        b.oxbow("volume", "clone", "db-test@before", "second-test")
        says(b, "has a standby here", "backup", "restore", "db", "third-test", "--wait")
        says(b, "ran on 0 volumes", "schedule", "run", "s", "--wait")

        b.oxbow("volume", "label", "wal-test", "schedule/s=")
        says(b, "ran on 1 volume", "schedule", "run", "s", "--wait")
        b.oxbow("volume", "delete", "wal-test", "second-test", "third-test", "--yes")
        expect(schedules(b)["s"]["state"] == "new", f"{schedules(b)}")
        b.text("status", "--check")

        a.oxbow("volume", "demote", "--all")
        b.oxbow("volume", "promote", "db", "wal")
        expect(schedules(b)["s"]["volume_count"] == 3, "the clone is left out at the active site")
        until(lambda: "1 volume has no backup (db-test)" in b.text("status"), "a status that counts the promoted volumes' backups")


def a_run_from_before_a_demotion_is_over_when_the_volume_returns():
    with sites() as (a, b):
        db = Disk(a, "db", MIB, replicas=1).fill()
        a.oxbow("schedule", "create", "s", *NEVER, "--backup", "t", "--group", "--all-volumes")
        a.oxbow("schedule", "run", "s", "--wait")
        b.oxbow(*FOLLOW, "--wait")
        b.oxbow("volume", "promote", "db", "--yes")
        refused(a, "schedule s failed", "schedule", "run", "s", "--wait")
        for node in (a, b):
            node.oxbow("volume", "demote", "db")
            standby(node, db)
        a.oxbow("volume", "promote", "db")
        expect(schedules(a)["s"]["state"] == "new", f"{schedules(a)}")
        says(a, "ran on 1 volume", "schedule", "run", "s", "--wait")


def a_missing_master_key_is_reported_with_the_commands_that_take_one():
    with harness.scratch_dir() as directory:
        key = pathlib.Path(directory, "key")
        key.write_text(os.urandom(32).hex(), "ascii")
        key.chmod(0o600)
        with site("--node", "a", "--master-key-file", str(key)) as a, site("--node", "b") as b:
            for node in (a, b):
                node.oxbow("target", "add", "t", a.folder, "--passphrase-file", str(key))
            b.oxbow(*FOLLOW)
            vault = backed_up(a, "vault", encrypted=True)
            until(lambda: "StandbyMissing" in conditions(b), "the condition")
            refused(b, "(oxbowd --master-key-file), or repeat 'oxbow backup restore' with", "status", "--check")
            b.oxbow(*FOLLOW, "--no-encrypt")
            standby(b, vault)


def a_restored_schedule_verifies_daily_unless_its_share_was_chosen():
    with site() as a, site() as b:
        for node in (a, b):
            node.oxbow("target", "add", "t", a.folder, "--no-encrypt")
        for name, more in (("usual", ()), ("three", ("--verify", "3")), ("five", ("--verify", "5"))):
            a.oxbow("schedule", "create", name, *NEVER, "--backup", "t", "--all-volumes", *more)
        backed_up(a, "db")
        b.oxbow(*ALL, "--yes", "--wait")
        shares = {name: (s["verify_percent"], s["verifies_daily"]) for name, s in schedules(b).items()}
        expect(shares == {"usual": (3, True), "three": (3, False), "five": (5, False)}, f"{shares}")


CHOSEN = ("--trash-for", "3h", "--scrub-every", "7d", "--scrub-limit", "10M", "--rebalance", "off", "--background-share", "20%",
          "--max-rebuilds", "3", "--default-replicas", "1")


def settings_come_back_but_for_those_set_here_and_secrets_are_only_named():
    with sites() as (a, b), site() as c:
        a.oxbow("cluster", "set", *CHOSEN)
        a.oxbow("notify", "add", "chat", f"http://127.0.0.1:{harness.free_port()}/hook-secret", "--delay", "1h")
        a.oxbow("notify", "add", "removed", f"http://127.0.0.1:{harness.free_port()}/", "--delay", "1h")
        a.oxbow("notify", "remove", "removed")
        token = a.oxbow("token", "create", "ci", "--role", "read")["token"]
        a.oxbow("target", "add", "nas", b.folder, "--no-encrypt")
        db = Disk(a, "db", MIB, pool="p").fill()
        db.back_up("first", "--target", "t")
        stored = b"".join(path.read_bytes() for path in pathlib.Path(a.folder).rglob("*") if path.is_file())
        expect(b"rebuilds_max" in stored, "the search cannot see the target's content")
        expect(b"hook-secret" not in stored and token[-20:].encode() not in stored, "a secret is in the target")

        c.oxbow("target", "add", "t", a.folder, "--no-encrypt")
        said = c.text(*ALL, "--yes", "--wait")
        expect(all(words in said for words in ("with 7 cluster settings", "notification channel chat", "tokens", "backup target nas"))
               and "removed" not in said and "single sign-on" not in said, said)
        expect({"3h", "7d", "10M"} <= set(said.split()), f"the plan's values are not as a person types them: {said}")
        expect(c.oxbow("cluster", "settings") == a.oxbow("cluster", "settings"), "the settings differ")
        expect(not c.api.volume("db")["mirror"], "the restored default has made a local volume a replicated one")

        b.oxbow("cluster", "set", "--max-rebuilds", "8", "--scrub-every", "2d")  # the first is the default
        says(b, "it was set in this cluster, and stays 8; to change it: oxbow cluster set --max-rebuilds 3", *ALL, "--yes", "--wait")
        a.oxbow("cluster", "set", "--trash-for", "5h", "--default-replicas", "3")
        db.back_up("second", "--target", "t")
        says(b, "cannot place so many replicas", *ALL, "--yes", "--accept-loss")
        wanted = {"rebuilds_max": 8, "scrub_interval_s": 2 * 86400, "trash_s": 5 * 3600, "default_replicas": 1, "rebalance": False}
        expect(wanted.items() <= b.oxbow("cluster", "settings").items(), f"{b.oxbow('cluster', 'settings')}")


TESTS = (
    one_command_follows_new_volumes_and_schedules_there_and_back,
    deletions_discard_nothing_and_stay_as_a_person_left_them,
    the_stored_inventory_gives_what_has_changed_since_the_last_backup,
    the_stored_inventory_names_a_member_without_a_backup,
    a_standby_takes_its_sources_name_size_and_labels_and_no_name_leaves_a_volume_out,
    a_restored_volume_gets_the_name_of_the_one_that_it_replaces,
    a_promotion_goes_by_the_present_names_also_after_a_swap,
    renames_raise_no_alarm,
    a_promotion_of_all_leaves_out_what_was_deleted,
    a_member_whose_deletion_never_reached_the_target_holds_nobody_back,
    a_pool_without_room_is_a_condition_until_there_is_room,
    the_question_names_the_data_that_a_full_pool_leaves,
    schedules_pass_over_the_local_standbys_of_another_node,
    a_rehearsal_is_not_backed_up_and_a_schedule_of_standbys_is_not_failing,
    a_run_from_before_a_demotion_is_over_when_the_volume_returns,
    a_missing_master_key_is_reported_with_the_commands_that_take_one,
    a_restored_schedule_verifies_daily_unless_its_share_was_chosen,
    settings_come_back_but_for_those_set_here_and_secrets_are_only_named,
)

if __name__ == "__main__":
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
