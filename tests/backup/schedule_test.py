#!/usr/bin/python3
"""Schedules on real daemons, through `oxbow`.

    tests/backup/schedule_test.py [NAME ...]

tests/simulated/schedule_sim_test.c has the clocks and the faults that need exact timing.
"""
import datetime
import hashlib
import os
import pathlib
import re
import shutil
import sys
import zoneinfo

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
import harness  # noqa: E402
from backup.backup_site import Disk, refused, site  # noqa: E402
from harness import MIB, expect, wait_until  # noqa: E402

NEVER = ("--cron", "0 0 29 feb *")


def results(node, name):
    return {r["volume"]: r for r in node.oxbow("schedule", "show", name)["results"]}


def run(node, name):
    """{volume: the name of what the run made}"""
    return {r["volume"]: r["last_made"] for r in node.oxbow("schedule", "run", name, "--wait")["results"]}


def metric(node, name, **labels):
    lines = re.findall(rf"^{name}{{(.*)}} (.*)$", node.api.call("GET", "/metrics")["text"], re.M)
    (value,) = [float(v) for there, v in lines if all(f'{k}="{wanted}"' in there for k, wanted in labels.items())]
    return value


def snapshots_follow_labels_and_retention_deletes_only_the_schedules_own():
    with site() as node:
        db, logs = Disk(node, "db", MIB), Disk(node, "logs", MIB)
        node.oxbow("volume", "create", "web", "--size", "1M", "--label", "tier=gold", "--label", "legacy")
        node.oxbow("volume", "label", "db", "tier=gold")
        expect(node.text("volume", "list", "-q", "-l", "tier = gold", "-l", "!legacy") == "db\n", "the selector")
        expect("tier=gold" in node.text("volume", "show", "db"), "the labels are shown")
        node.oxbow("schedule", "create", "s", *NEVER, "--snapshot", "--label", "tier=gold,!legacy", "--keep-last", "2")
        node.oxbow("snapshot", "create", "db", "s-20200101T000000Z")
        made = [run(node, "s")["p/db"] for _ in range(2)]
        node.oxbow("snapshot", "rename", f"db@{made[0]}", "precious")
        made += [run(node, "s")["p/db"] for _ in range(2)]
        expect(db.snapshots() == ["s-20200101T000000Z", "precious", *made[2:]] and not logs.snapshots(), f"{db.snapshots()}")
        expect([s["schedule"] for s in node.api.snapshots("db")] == [None, None, "s", "s"], "who made them")

        node.oxbow("volume", "label", "logs", "schedule/s", "schedule/typo")
        node.oxbow("volume", "label", "db", "tier-")
        node.oxbow("schedule", "pause", "s")
        node.restart()
        expect(list(run(node, "s")) == ["p/logs"] and db.snapshots()[2:] == made[2:], "the labels decide, also after a restart")
        said = node.text("schedule", "list")
        expect("paused" in said and "there is no schedule typo" in said, said)
        node.oxbow("schedule", "delete", "s")
        expect(len(logs.snapshots()) == 1, "what it made stays")


def times_are_in_the_zone_and_mistakes_are_named():
    with site() as node:
        Disk(node, "db", MIB)
        made = node.oxbow("schedule", "create", "s", "--cron", " 30 6 * * Mon-FRI\r", "--time-zone", "america/new york", "--snapshot")
        expect(made["time_zone"] == "America/New_York" and len(made["next_runs"]) == 5 and len(made["warnings"]) == 2, f"{made}")
        for one in made["next_runs"]:
            local = datetime.datetime.fromisoformat(one["time"]).astimezone(zoneinfo.ZoneInfo("America/New_York"))
            expect(local.isoformat() == one["local_time"] and f"{local:%H:%M}" == "06:30" and local.weekday() < 5, f"{one}")
        for wanted, status, *words in (("hour must be 0 to 23", 1, "--cron", "0 24 * * *", "--snapshot"),
                                       ("unknown time zone", 1, *NEVER, "--snapshot", "--time-zone", "Mars/Olympus"),
                                       ("unknown time zone", 1, *NEVER, "--snapshot", "--time-zone", "Europe"),
                                       ("unusable time zone", 1, *NEVER, "--snapshot", "--time-zone", "zone.tab"),
                                       ("give one of", 2, *NEVER),
                                       ("give one of", 2, *NEVER, "--snapshot", "--scrub"),
                                       ("needs a unit", 2, *NEVER, "--snapshot", "--keep-within", "30"),
                                       ("ambiguous", 2, *NEVER, "--snapshot", "--keep-within", "6m"),
                                       ("ambiguous", 2, *NEVER, "--snapshot", "--keep-within", "2y5m7d"),
                                       ("needs a unit", 2, *NEVER, "--snapshot", "--keep-within", "1e3"),
                                       ("ambiguous", 2, *NEVER, "--snapshot", "--keep-points", "1m"),
                                       ("no replicas to compare", 1, *NEVER, "--scrub", "--volume", "db"),
                                       ("takes no retention", 1, *NEVER, "--scrub", "--keep-last", "1"),
                                       ("nowhere", 1, *NEVER, "--backup", "nowhere"),
                                       ("label's key", 1, *NEVER, "--snapshot", "--label", "a b")):
            refused(node, wanted, "schedule", "create", "t", *words, status=status)
        refused(node, "already exists", "schedule", "create", "s", *NEVER, "--snapshot")

        node.stop()
        os.environ["TZDIR"] = node.directory
        try:
            node.start()
        finally:
            del os.environ["TZDIR"]
        changed = node.oxbow("schedule", "update", "s", "--keep-within", "2 weeks", "--volume", "db", "--time-zone", "America/New_York")
        expect(changed["next_runs"][-1]["local_time"][11:16] == "06:30" and changed["keep_within_s"] == 14 * 86400, f"{changed}")
        refused(node, "no time zone data", "schedule", "update", "s", "--time-zone", "Europe/Berlin")
        east = node.oxbow("schedule", "update", "s", "--time-zone", "utc+2")
        expect(east["time_zone"] == "UTC+2" and east["next_runs"][0]["time"].endswith("T04:30:00.000Z"), f"{east}")


def backups_expire_and_a_failing_schedule_shows_in_status_and_metrics_until_it_recovers():
    with site() as node:
        db = Disk(node, "db", 4 * MIB).fill()
        node.oxbow("target", "add", "t", f"file://{node.folder}", "--no-encrypt")
        node.oxbow("schedule", "create", "s", *NEVER, "--backup", "t", "--volume", "db", "--keep-last", "2")
        expect(metric(node, "oxbow_backup_last_success_timestamp_seconds", volume="p/db", target="t") == 0, "it never had one")
        db.back_up("s-20200101T000000Z")
        digests = {"db@s-20200101T000000Z": db.digest()}
        for _ in range(3):
            digest = db.scatter(5).digest()
            digests[f"db@{run(node, 's')['p/db']}"] = digest
        del digests[list(digests)[1]]
        backups = node.oxbow("backup", "list")["backups"]
        expect(sorted(b["reference"] for b in backups) == sorted(digests), f"{backups}")
        for i, (reference, digest) in enumerate(digests.items()):
            node.oxbow("backup", "restore", reference, f"r{i}", "--wait")
            client = node.nbd_client(f"r{i}")
            expect(hashlib.sha256(client.pread(4 * MIB, 0)).hexdigest() == digest, f"{reference} differs")
            client.shutdown()
        newest = max(datetime.datetime.fromisoformat(b["created"]).timestamp() for b in backups)
        expect(metric(node, "oxbow_backup_last_success_timestamp_seconds", volume="p/db") == int(newest), "the age")
        node.text("status", "--check")

        refused(node, "schedule s uses it", "target", "remove", "t")
        node.oxbow("target", "update", "t", "--read-only")
        refused(node, "it is read-only", "schedule", "create", "other", *NEVER, "--backup", "t")
        refused(node, "failed on 1 of 1 volumes: p/db", "schedule", "run", "s", "--wait")
        refused(node, "schedule s is failing on 1 of 1 volumes", "status", "--check")
        expect(metric(node, "oxbow_schedule_volumes", schedule="s", state="failing") == 1, "the metric")
        expect(metric(node, "oxbow_schedule_failures_total", schedule="s") == 1, "the counter")
        expect(len(node.oxbow("backup", "list")["backups"]) == 3, "a failed run deletes nothing")
        node.oxbow("target", "update", "t", "--read-write")
        run(node, "s")
        node.text("status", "--check")

        wait_until(lambda: not node.api.jobs(), "the end of the collection", every_s=0.05)
        shutil.move(node.folder, node.folder + ".unmounted")
        node.oxbow("schedule", "run", "s")
        wait_until(lambda: results(node, "s")["p/db"]["state"] == "failing", "a report of the missing target", 90, 0.2)
        shutil.move(node.folder + ".unmounted", node.folder)
        wait_until(lambda: results(node, "s")["p/db"]["state"] == "ok", "the recovery", 90, 0.2)


def a_manual_backup_that_fails_shows_in_the_metrics_until_one_succeeds():
    with site() as node:
        db = Disk(node, "db", MIB).fill()
        node.oxbow("target", "add", "t", f"file://{node.folder}", "--no-encrypt")
        in_the_way = pathlib.Path(node.folder, "volumes", db.id, "packs")
        in_the_way.parent.mkdir(parents=True)
        in_the_way.touch()
        node.text("backup", "create", "db", "first", "--wait", status=1)
        names = ("last_failed", "failures_total", "successes_total", "last_success_timestamp_seconds")
        expect([metric(node, f"oxbow_backup_{name}", volume="p/db") for name in names] == [1, 1, 0, 0], "after the failure")
        in_the_way.unlink()
        db.back_up("second")
        expect([metric(node, f"oxbow_backup_{name}", volume="p/db") for name in names[:3]] == [0, 1, 1], "after the success")


def any_node_runs_a_schedule_on_all_primaries_and_an_offline_node_is_named():
    with clusters.cluster() as (_, nodes):
        clusters.volume_make(nodes[1], size_bytes=4 * MIB)
        nodes[2].oxbow("volume", "create", "solo", "--size", "1M", "--pool", "p2")
        nodes[0].oxbow("schedule", "create", "s", *NEVER, "--snapshot", "--volume", "db,p2/solo", "--keep-last", "1")
        nodes[0].oxbow("volume", "label", "p2/solo", "schedule/check")
        nodes[0].oxbow("schedule", "create", "check", *NEVER, "--scrub", "--all-volumes")
        expect(set(run(nodes[0], "s")) == {"db", "p2/solo"} and run(nodes[2], "check") == {"db": None}, "each volume has run")
        expect(nodes[1].api.volume("db")["mirror"]["scrub"]["runs_done"] == 1, "one scrub")

        nodes[0].oxbow("volume", "move", "db", "--to", nodes[0].name)
        nodes[2].kill()
        nodes[0].oxbow("schedule", "run", "s")
        wait_until(lambda: f"p2/solo: its node, {nodes[2].name}, is offline" in nodes[1].text("status"), "the report", 60, 0.3)
        nodes[2].start()
        wait_until(lambda: nodes[1].oxbow("schedule", "show", "s")["state"] == "ok", "the run that was missed", 60, 0.2)
        made = results(nodes[1], "s")
        for node, volume in ((nodes[0], "db"), (nodes[2], "p2/solo")):
            names = [s["name"] for s in node.api.snapshots(made[volume]["volume_id"])]
            expect(names == [made["db"]["last_made"]], f"{volume} has {names}")


def a_volume_that_takes_a_listed_volumes_name_is_told_how_to_join_the_schedule():
    def mend_of(*words):
        return re.findall(r"schedule s does not cover .*: oxbow (.*)", node.text(*words))

    with clusters.cluster(alive=True) as (directory, (first, node, _)):
        small = ("--size", "1M")
        for name in ("db", "wal"):
            first.cli("volume", "create", name, *small)
        first.cli("volume", "create", "solo", *small, "--pool", "p0")
        first.cli("schedule", "create", "s", *NEVER, "--snapshot", "--volume", "db,wal,solo", "--keep-last", "1")
        wait_until(lambda: node.oxbow("schedule", "list")["schedules"], "the schedule")
        expect(not mend_of("volume", "create", "other", *small) and not mend_of("volume", "rename", "db", "db-old"), "a false warning")
        expect("Schedule" not in node.text("volume", "delete", "other", "--yes"), "a false remark")
        mend = ["volume label db schedule/s"]
        expect(mend_of("volume", "create", "db", *small) == mend, "create")
        expect("oxbow volume label db-old schedule/s" in node.text("volume", "delete", "db-old", "--yes"), "delete")
        expect(mend_of("volume", "rename", "db", "db-old") == ["volume label db-old schedule/s"], "a name that it got later")
        node.cli("volume", "delete", "db-old", "--yes")
        gone = node.oxbow("trash", "list")["entries"][0]["id"]
        expect(mend_of("volume", "undelete", gone, "db") == mend, "undelete")
        node.cli("snapshot", "create", "db", "x")
        node.cli("volume", "rename", "db", "spare")
        expect(mend_of("volume", "clone", "spare@x", "db") == mend, "clone")
        node.cli("volume", "delete", "db", "--yes")
        pathlib.Path(directory, "image").write_bytes(b"x" * MIB)
        expect(mend_of("volume", "import", f"{directory}/image", "db") == mend, "import")
        node.cli("target", "add", "t", f"{directory}/t", "--no-encrypt")
        node.cli("backup", "create", "spare", "b", "--wait")
        node.cli("volume", "delete", "db", "--yes")
        expect(mend_of("backup", "restore", "spare", "db", "--wait") == mend, "restore")
        expect(mend_of("schedule", "list") == mend, "the list")
        node.cli(*mend[0].split())
        expect(not mend_of("schedule", "list"), "the warning stays")
        expect(set(run(node, "s")) == {"db", "wal", "p0/solo"}, "the command does not mend it")

        node.cli("volume", "delete", "wal", "--yes")
        expect(not mend_of("volume", "undelete", "wal"), "it is the listed volume")
        first.cli("volume", "rename", "solo", "solo-old")
        expect(not mend_of("volume", "create", "solo", *small, "--pool", "p1"), "another pool's volume")
        expect("oxbow volume label p0/solo schedule/s" in first.text("volume", "create", "solo", *small, "--pool", "p0"), "a local volume")
        wait_until(lambda: mend_of("schedule", "list") == ["volume label p0/solo schedule/s"], "another node's local volume in the list")
        node.cli("schedule", "update", "s", "--volume", "wal")
        expect(not mend_of("volume", "create", "db-old", *small), "a name that is no longer listed")

        # A restored volume joins the list without a name, as if an older release had listed it.
        node.cli("backup", "create", "wal", "b", "--wait")
        node.cli("volume", "rename", "wal", "wal-old")
        expect(not mend_of("backup", "restore", "wal", "wal", "--wait"), "it has not joined")
        node.cli("volume", "rename", "wal", "log")
        node.cli("volume", "delete", "log", "--yes")
        expect(mend_of("volume", "create", "log", *small) == ["volume label log schedule/s"], "an entry that had no name")


def deleting_a_schedule_names_the_volumes_that_it_leaves_without_backups():
    with site() as node:
        node.oxbow("target", "add", "t", node.folder, "--no-encrypt")
        for name in "abcd":
            node.api.volume_create(name, MIB)
        for name, action, volumes in (("all", "--backup=t", "a,b,c,d"), ("other", "--backup=t", "a"), ("twin", "--backup=t", "a"),
                                      ("paused", "--backup=t", "b"), ("local", "--snapshot", "c")):
            node.oxbow("schedule", "create", name, *NEVER, action, "--volume", volumes)
        node.oxbow("schedule", "pause", "paused")
        expect("no schedule backs up p/b, p/c, p/d now" in (said := node.text("schedule", "delete", "all")), said)
        expect("warning" not in (said := node.text("schedule", "delete", "twin", "local")), said)
        expect("backs up p/a now" in (said := node.oxbow("schedule", "delete", "other"))["warnings"][0], f"{said}")


TESTS = (
    deleting_a_schedule_names_the_volumes_that_it_leaves_without_backups,
    a_volume_that_takes_a_listed_volumes_name_is_told_how_to_join_the_schedule,
    snapshots_follow_labels_and_retention_deletes_only_the_schedules_own,
    times_are_in_the_zone_and_mistakes_are_named,
    backups_expire_and_a_failing_schedule_shows_in_status_and_metrics_until_it_recovers,
    a_manual_backup_that_fails_shows_in_the_metrics_until_one_succeeds,
    any_node_runs_a_schedule_on_all_primaries_and_an_offline_node_is_named,
)

if __name__ == "__main__":
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
