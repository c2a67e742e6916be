#!/usr/bin/python3
"""Restores and exports to a time, with real daemons.

    tests/backup/restore_at_test.py [NAME ...]
"""
import datetime
import json
import os
import pathlib
import re
import sys
import time
import zoneinfo

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
import harness  # noqa: E402
from backup.backup_site import Disk, exported, job_end, job_when, refused, site  # noqa: E402
from backup.restore_test import expect_content  # noqa: E402
from harness import KIB, MIB, expect, wait_until  # noqa: E402

NEVER = "0 0 29 2 *"


def windows(node, name="db"):
    return node.api.call("GET", f"/v1/backups?volume={name}")["windows"]


def protect(node, url, *names, options=("--every", "5s")):
    node.cli("target", "add", "t", url, "--no-encrypt")
    node.cli("schedule", "create", "s", "--cron", NEVER, "--backup", "t", *(f"--volume={name}" for name in names), *options)
    wait_until(lambda: all(windows(node, name) for name in names), "the first backups", 60)


def point_of(disk):
    """Waits for a point with all that was written. Returns its time and the content."""
    began = time.time()
    with disk.client() as client:  # so that a point follows, even if one was taken just now
        client.pwrite(bytes(disk.content[:4 * KIB]), 0)

    def later():
        last = windows(disk.node, disk.name)[-1]["last"]
        return datetime.datetime.fromisoformat(last).timestamp() > began + 0.002 and last
    return wait_until(later, "a point with the change", 90, 0.1), bytes(disk.content)


def parts_of(folder, after, until):
    """The files of the points with data in that time."""
    first_ms, last_ms = (round(datetime.datetime.fromisoformat(text).timestamp() * 1000) for text in (after, until))
    return sorted(path for path in pathlib.Path(folder).glob("volumes/*/points/*/[0-9]*") if first_ms < int(path.name[:14]) <= last_ms)


def times_are_local_and_everything_that_is_shown_can_be_typed():
    with site() as node:
        disk, url, zone = Disk(node, size_bytes=4 * MIB).fill(), f"file://{node.folder}", zoneinfo.ZoneInfo("Asia/Kolkata")
        local = {"env": {**os.environ, "TZ": "Asia/Kolkata"}}
        protect(node, url, "db")
        backed_up = bytes(disk.content)

        def window(*more):
            return node.text("backup", "list", "db", *more, **local).partition("any time from ")[2].splitlines()[0].split(" until ")

        node.cli("backup", "restore", "db", "first", "--at", window()[0], "--wait", **local)
        expect_content(node, "first", backed_up)
        moment, content = point_of(disk.scatter(9))
        digest = disk.digest()
        disk.grow(2 * MIB)
        _, grown = point_of(disk.write((5 * MIB, MIB)))
        expect(window()[0] == window("--from", url)[0] and window()[1].endswith(" IST"), f"the window: {window()}")

        typed = datetime.datetime.fromisoformat(moment).astimezone(zone).strftime("%Y-%m-%d %H:%M:%S.%f")[:-3]
        said = node.text("backup", "restore", "db", "new", "--at", typed, "--wait", **local)
        expect(f"restored to {typed.removesuffix('.000')} IST: backup db@s-" in said, said)
        expect_content(node, "new", content)
        shown = node.oxbow("backup", "show", "db", "--at", typed, "--time-zone", "Asia/Kolkata")
        expect(shown["point"] == moment, shown)
        expect(exported(node, "db", url, "--at", moment) == digest and exported(node, "db", url, "--at", "latest") == disk.digest(),
               "an export differs")

        def selected(text, *more):
            found = node.oxbow("backup", "show", "db", "--at", text, *more)
            return found["name"], found["point"], found["point_count"]

        def created(name):
            row = next(line for line in node.text("backup", "list", "db", **local).splitlines() if line.startswith(f"db@{name}"))
            return re.search(r"\S+ [\d:.]+ IST", row)[0]

        here = ("--time-zone", "Asia/Kolkata")
        before, last, after = windows(node, "db")[-1]["last"], window()[1], windows(node, "db")[-1]["last"]
        expect(selected(last, *here)[1] in (before, after), f"the window's end, {last}, does not select its last point")
        expect(selected(created("s-"), *here)[2] == 0, "the first backup's time does not select it")
        expect(selected(typed, "--time-zone", "UTC+5:30")[1] == moment, "an offset does not count eastwards")
        refused(node, "IST can be", "backup", "show", "db", "--at", last, "--time-zone", "UTC", status=2)

        said = node.text("backup", "restore", "db", "early", "--at", "yesterday 0:30", status=1, **local)
        expect(f"00:30:00 IST, only to a time from {window()[0]} until" in said, said)
        said = node.text("backup", "restore", "db", "x", "--at", "2026-10-25 02:30", status=2, env={**os.environ, "TZ": "Europe/Berlin"})
        expect("'2026-10-25 02:30:00 CEST' or '2026-10-25 02:30:00 CET'" in said, said)
        refused(node, "not a known time zone", "backup", "show", "db", "--at", "1h", "--time-zone", "Europe/Berln", status=2)
        refused(node, "--instant cannot be used with --at", "backup", "restore", "db", "x", "--at", "latest", "--instant", status=2)
        refused(node, "at least as large", "backup", "restore", "db", "x", "--at", "latest", "--size", "4M")
        node.cli("backup", "restore", "db", "newest", "--wait")
        expect_content(node, "newest", grown)
        expect(exported(node, "db", url) == disk.digest(), "an export without a time lacks the points")
        first = node.oxbow("backup", "list", "db")["backups"][0]["reference"]
        for words in (("restore", "db", "x", "--instant"), ("restore", "db", "x", "--skip-damaged"), ("serve", "db"),
                      ("serve", "db", "--from", url)):
            refused(node, f"name {first}", "backup", *words)
        node.cli("backup", "restore", first, "plain", "--wait")
        expect_content(node, "plain", backed_up)
        node.cli("backup", "restore", "db", "--into", "plain", "--at", "latest", "--yes", "--wait")
        expect_content(node, "plain", grown)

        expect("restore points stop too" in node.text("schedule", "pause", "s"), "a pause says nothing of points")
        node.cli("schedule", "update", "s", "--every", "0")
        disk.scatter(3).back_up("later", "--no-keep-snapshot")
        expect(exported(node, "db", url, "--at", "latest") == disk.digest(), "'latest' is older than the latest backup")
        expect(selected(created("later"), *here) == ("later", None, 0), "the time of a backup without points does not select it")


def a_damaged_or_missing_point_names_the_last_good_time():
    with site() as node:
        disk, url = Disk(node, size_bytes=4 * MIB).fill(), f"file://{node.folder}"
        protect(node, url, "db")
        good, content = point_of(disk.scatter(9))
        bad, _ = point_of(disk.write((MIB, MIB)))
        last, _ = point_of(disk.scatter(9))
        part = max(parts_of(node.folder, good, bad), key=lambda path: path.stat().st_size)
        good = max([good, *(datetime.datetime.fromtimestamp(int(path.name[:14]) / 1000, datetime.UTC).isoformat(timespec="milliseconds")
                            .replace("+00:00", "Z") for path in parts_of(node.folder, good, bad) if path.name < part.name)])
        whole, other = part.read_bytes(), Disk(node, "other", 4 * MIB).fill()
        node.cli("schedule", "delete", "s", "--yes")  # or it would mend the gap with a backup

        job = node.oxbow("backup", "restore", "db", "gone", "--at", last, "--limit", "64K")
        part.unlink()
        node.api.call("PATCH", f"/v1/jobs/{job['id']}", {"limit_bytes_per_s": 0})
        expect(f"the last good restore point is of {good}" in job_end(node, job["id"])["message"], job_end(node, job["id"]))

        def is_cut():
            for command in (("restore", "db", "x"), ("restore", "db", "--into", "other", "--yes"), ("show", "db"),
                            ("export", "db", f"{node.folder}.img", "--from", url)):
                said = refused(node, "Give the last good time", "backup", *command, "--at", "latest")
                expect(f"{datetime.datetime.fromisoformat(good).astimezone():%H:%M:%S}" in said, said)
            refused(node, "is missing or damaged, so none after", "backup", "verify", "db")
            refused(node, "is missing or damaged, so none after", "backup", "verify", "db", "--quick")

        is_cut()
        part.write_bytes(whole[:-99] + bytes(99))
        refused(node, "damaged. The last good one is of", "backup", "export", "db", f"{node.folder}.img", "--from", url, "--at", last)
        said = refused(node, "keeps its previous content", "backup", "restore", "db", "--into", "other", "--at", last, "--yes", "--wait")
        expect(f"--at {good}" in said, said)
        expect_content(node, "other", other.content)
        expect(windows(node)[-1]["last"] == good, f"the window goes past the damage: {windows(node)}")
        node.cli("backup", "restore", "db", "gone", "--at", good, "--wait")
        expect_content(node, "gone", content)
        is_cut()
        part.write_bytes(whole)
        expect("no damage found" in node.text("backup", "verify", "db"), "the part that was put back counts as damaged")
        expect(exported(node, "db", url, "--at", "latest") == disk.digest(), "the part that was put back is not used")


def a_time_finds_the_volume_that_had_the_name_then():
    with site() as node:
        disk, url = Disk(node, size_bytes=4 * MIB).fill(), f"file://{node.folder}"
        protect(node, url, "db")
        early, content = point_of(disk.scatter(9))
        digest = disk.digest()
        late, _ = point_of(disk.scatter(9))
        node.cli("volume", "delete", "db", "--yes")
        node.cli("backup", "restore", "db", "db", "--at", late, "--wait")
        node.cli("schedule", "update", "s", "--volume", "db")
        wait_until(lambda: len(windows(node)) == 2, "the new volume's window", 60)
        node.cli("backup", "restore", "db", "x", "--at", early, "--wait")
        expect_content(node, "x", content)
        expect(exported(node, "db", url, "--at", early) == digest, "the export differs")
        expect(node.oxbow("backup", "show", "db", "--at", early)["volume_id"] == disk.id, "another volume is shown")
        expect(f"db ({disk.id}) can be restored" in node.text("backup", "list", "db"), "the windows have no ids")


def marker_of(node, name):
    """Its source and position."""
    marker = next(s["name"] for s in node.api.snapshots(name) if s["name"].startswith("oxbow.incomplete."))
    return marker.split(".")[3], int(marker.split(".")[4], 16)


def a_replay_goes_on_after_a_fail_over_and_another_restore_starts_again():
    with clusters.quick_cluster() as (directory, nodes):
        node, folder = nodes[0], f"{directory}/target"
        disk = Disk(node, size_bytes=8 * MIB).fill()
        protect(node, f"file://{folder}", "db")
        early, early_content = point_of(disk.write((0, 64 * KIB)))
        point_of(disk.write((32 * KIB, 4 * MIB)))
        last, content = point_of(disk.write((2 * MIB, 6 * MIB)))
        node.cli("schedule", "delete", "s", "--yes")

        def replaying(name):
            job = node.oxbow("backup", "restore", "db", name, "--at", last, "--replicas", "3", "--limit", "4M")
            backup = job["spec"]["backup_id"].replace("-", "")
            wait_until(lambda: (marker := marker_of(node, name))[0] != backup and marker[1] > 1, "a position in the points", 60)
            node.api.call("PATCH", f"/v1/jobs/{job['id']}", {"limit_bytes_per_s": 4 * KIB})
            shown = job_when(node, job["id"], lambda job: job["done_bytes"] >= 8 * MIB, "progress")
            expect(shown["done_bytes"] < shown["total_bytes"] and shown["total_bytes"] > 18 * MIB, f"the progress: {shown}")
            return job["id"]

        job_id = replaying("cancelled")
        node.cli("job", "cancel", job_id)
        job_end(node, job_id)
        expect(f"--at {last}" in node.text("volume", "why", "cancelled"), "the hint to resume lacks the time")
        node.cli("backup", "restore", "db", "cancelled", "--at", early, "--wait")
        expect_content(node, "cancelled", early_content)

        job_id = replaying("new")
        node.kill()
        for pack in pathlib.Path(folder).glob("volumes/*/packs/*"):  # so the backup cannot be fetched again
            with pack.open("r+b") as file:
                file.write(bytes(pack.stat().st_size // 2))
        primary = clusters.wait_primary(nodes, "new", but=node)
        primary.api.call("PATCH", f"/v1/jobs/{job_id}", {"limit_bytes_per_s": 0})
        expect(job_end(primary, job_id)["state"] == "done", job_end(primary, job_id))
        expect_content(primary, "new", content)


def all_volumes_are_restored_to_one_time():
    with site() as node, site() as other:
        url = f"file://{node.folder}"
        first, second, plain = (Disk(node, name, 2 * MIB).fill() for name in ("db", "wal", "plain"))
        protect(node, url, "db", "wal")
        plain.back_up("before")
        first.scatter(5)
        moment = max(point_of(disk)[0] for disk in (second.scatter(5), first))
        wanted = {disk.name: bytes(disk.content) for disk in (first, second, plain)}
        for disk in (first, second):
            point_of(disk.scatter(5))
        plain.scatter(5).back_up("after")
        Disk(node, "late", 2 * MIB).back_up("first")
        other.cli("target", "add", "t", url, "--read-only")

        def plan(*more):
            return {step["name"]: step for step in json.loads(other.cli("-o", "json", "backup", "restore", "--all", "--dry-run", *more,
                                                                        status=None).stdout)["volumes"]}

        wait_until(lambda: plan("--at", moment)["late"]["action"] == "skip", "inventory with the later volume", 60, 0.5)
        early, latest = plan("--at", "2d"), plan()
        expect(plan("--at", moment)["plain"]["action"] == "blocked", "an older backup passes for that time")
        expect(all(step["action"] == "blocked" for step in early.values()) and "only to a time from" in early["db"]["note"], early)
        expect(latest["db"]["point"] > moment and latest["plain"]["backup"] == "after", latest)
        said = other.text("backup", "restore", "--all", "--at", moment, "--yes", "--wait", "--accept-loss")
        expect("RESTORE POINT" in said and "volume plain: it has no restore points" in said, said)
        for name, content in wanted.items():
            expect_content(other, name, content)
        expect("not restored from the restore point" in plan("--at", "latest")["db"]["note"], "another time passes for restored")


def a_group_is_restored_to_the_last_point_that_all_its_volumes_have():
    with site() as node, site() as other:
        url, disks = f"file://{node.folder}", [Disk(node, name, 2 * MIB).fill() for name in ("db", "wal")]
        protect(node, url, "db", "wal", options=("--group", "--every", "30s"))
        for disk in disks:
            disk.scatter(5)
        common = point_of(disks[0])[0]
        wanted = [bytes(disk.content) for disk in disks]
        disks[1].scatter(5)
        last, _ = point_of(disks[0].scatter(5))
        wait_until(lambda: windows(node, "wal")[-1]["last"] >= last, "the point of the other volume", 60, 0.1)
        disks[0].scatter(5).back_up("alone")
        for backup in node.oxbow("backup", "list", "db")["backups"]:
            expect(node.oxbow("backup", "show", "db", "--at", backup["created"])["id"] == backup["id"], f"the time of {backup['name']}")
        node.stop()
        lost = [part for part in parts_of(node.folder, common, "2100-01-01T00:00:00Z") if disks[1].id in str(part)]
        for part in lost:
            part.unlink()
        other.cli("target", "add", "t", url, "--read-only")
        steps = json.loads(other.cli("-o", "json", "backup", "restore", "--all", "--at", "latest", "--yes", "--wait", status=None).stdout)
        expect([step["point"] for step in steps["volumes"]] == [common, common], steps)
        for disk, content in zip(disks, wanted):
            expect_content(other, disk.name, content)

        for disk in disks:
            other.cli("volume", "delete", disk.name, "--yes")
        for part in lost:
            part.touch()
            pathlib.Path(f"{part}.damaged").touch()
        db, wal = other.api.call("GET", "/v1/restore-plan?at=latest")["volumes"]
        expect(wal["action"] == "blocked" and common in wal["note"] and db["point"] == common, [db, wal])


TESTS = [a_time_finds_the_volume_that_had_the_name_then,
         times_are_local_and_everything_that_is_shown_can_be_typed, a_damaged_or_missing_point_names_the_last_good_time,
         a_replay_goes_on_after_a_fail_over_and_another_restore_starts_again, all_volumes_are_restored_to_one_time,
         a_group_is_restored_to_the_last_point_that_all_its_volumes_have]

if __name__ == "__main__":
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
