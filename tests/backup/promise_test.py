#!/usr/bin/python3
"""If `oxbow status --check` passes, the last reported backups can be restored; otherwise it says which cannot.

    tests/backup/promise_test.py [NAME ...]
"""
import contextlib
import mmap
import os
import pathlib
import shutil
import sys

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import harness  # noqa: E402
from backup.backup_site import Disk, expect_backups, job_end, job_when, listed, packs, point_followed, refused, site  # noqa: E402
from backup.restore_test import marked_mib, unthrottle  # noqa: E402
from backup.schedule_test import NEVER, metric, results, run  # noqa: E402
from harness import KIB, MIB, expect, wait_until  # noqa: E402


def scheduled(node, *options, size_bytes=2 * MIB):
    node.oxbow("target", "add", "t", node.folder, "--no-encrypt")
    disk = Disk(node, size_bytes=size_bytes).fill()
    node.oxbow("schedule", "create", "s", *NEVER, "--backup", "t", "--volume", "db", *options)
    return disk


def largest_pack(node):
    sizes = packs(node.folder)
    return max(sizes, key=sizes.get)


def data_start(file, offset):
    with contextlib.suppress(OSError):  # ENXIO: there is no more
        return os.lseek(file.fileno(), offset, os.SEEK_DATA)


def rot_in_pool(node, content):
    with open(pathlib.Path(node.folder).parent / "pool", "r+b") as pool, mmap.mmap(pool.fileno(), 0) as view:
        end = 0
        while (at := data_start(pool, end)) is not None:  # reading a hole of a file in memory would allocate it
            end = os.lseek(pool.fileno(), at, os.SEEK_HOLE)
            while (at := view.find(content, at, end)) >= 0:
                view[at] ^= 1
        view.flush()


def a_backup_sends_again_what_has_vanished_or_rotted_in_the_target():
    with site() as node:
        disk = scheduled(node)
        expect(node.oxbow("schedule", "show", "s")["verify_percent"] == 3, "a new schedule does not verify")
        refused(node, "--verify", "schedule", "update", "s", "--verify", "101%", status=2)
        refused(node, "--verify", "schedule", "update", "s", "--verify", "3%/week", status=2)
        for share, is_daily in (("5%", False), ("5%/day", True)):
            changed = node.oxbow("schedule", "update", "s", "--verify", share)
            expect((changed["verify_percent"], changed["verifies_daily"]) == (5, is_daily), f"{changed}")
        node.oxbow("schedule", "update", "s", "--verify", "0")
        digests = {f"db@{run(node, 's')['p/db']}": disk.digest()}
        expect("backups: all compared with their targets since" in node.text("status", "--check"), "the time of the check")
        largest_pack(node).unlink()
        digests[f"db@{run(node, 's')['p/db']}"] = disk.digest()
        expect(node.api.events("backup.damaged"), "the loss was not reported")
        expect_backups(node, digests, node.folder)

        node.oxbow("schedule", "update", "s", "--verify", "50%")
        with open(largest_pack(node), "r+b") as pack:
            pack.seek(MIB + 100 * KIB)
            pack.write(b"rot!")
        for _ in range(2):
            digests[f"db@{run(node, 's')['p/db']}"] = disk.digest()
        expect_backups(node, digests, node.folder)
        node.text("status", "--check")


def rot_that_a_restore_meets_fails_the_status_and_is_not_built_on():
    for options in ((), ("--skip-damaged",), ("--instant",), ("--standby", "--interval", "1")):
        with site() as node:
            disk = scheduled(node, "--keep-last", "1", "--verify", "0")
            run(node, "s")
            with open(largest_pack(node), "r+b") as pack:
                pack.seek(MIB + 100 * KIB)
                pack.write(b"rot!")
            node.text("backup", "verify", "--quick")
            node.oxbow("backup", "restore", "db", "copy", *options)
            wait_until(lambda: "db has 1 damaged backup" in node.oxbow("status", check=False).stdout, f"damage, {options}", 60, 0.05)
            expect_backups(node, {f"db@{run(node, 's')['p/db']}": disk.digest()}, node.folder)


def rot_in_a_read_only_target_is_remembered_and_not_written_there():
    with site() as node:
        node.oxbow("target", "add", "t", node.folder, "--no-encrypt")
        disk = Disk(node, size_bytes=2 * MIB).fill()
        disk.back_up("one")
        node.oxbow("target", "update", "t", "--read-only")
        pack, files = largest_pack(node), set(pathlib.Path(node.folder).rglob("*"))
        good = pack.read_bytes()
        for finder in (("restore", "db", "copy", "--wait"), ("verify",)):
            pack.write_bytes(good)
            node.text("backup", "verify", "--quick")
            expect("damaged backup" not in node.oxbow("status", check=False).stdout, "a sound pack counts as damaged")
            pack.write_bytes(good[:MIB] + b"rot!" + good[MIB + 4:])
            refused(node, "damaged", "backup", *finder)
            refused(node, "db@one", "backup", "verify", "--quick")
            refused(node, "db has 1 damaged backup", "status", "--check")
            expect(set(pathlib.Path(node.folder).rglob("*")) == files, "the target was written to")
        node.oxbow("target", "update", "t", "--read-write")
        node.oxbow("backup", "verify", "db@one", "--quick", check=False)
        refused(node, "db has 1 damaged backup", "status", "--check")
        disk.back_up("two")
        expect_backups(node, {"db@one": disk.digest(), "db@two": disk.digest()}, node.folder)
        expect("damaged backup" not in node.oxbow("status", check=False).stdout, "healed backups count as damaged")


def rot_that_an_instant_restore_meets_around_an_outage_of_its_target_is_recorded():
    with site() as node:
        scheduled(node, "--verify", "0", size_bytes=8 * MIB)
        run(node, "s")
        with open(largest_pack(node), "r+b") as pack:
            for at in (100 * KIB, 7 * MIB + 100 * KIB):
                pack.seek(at)
                pack.write(b"rot!")
        job = node.oxbow("backup", "restore", "db", "copy", "--instant", "--limit", "256K")["id"]
        wait_until(lambda: marked_mib(node, "copy"), "a position beyond the first damage", 60, 0.05)
        path = largest_pack(node)
        os.link(path, node.folder + ".pack")
        os.symlink(path, node.folder + ".loop")
        os.replace(node.folder + ".loop", path)  # an error that makes the job open the backup again
        job_when(node, job, lambda j: "symbolic links" in (j["message"] or ""), "the outage")
        os.replace(node.folder + ".pack", path)
        unthrottle(node, job)
        expect(job_end(node, job)["result"]["damaged_bytes"] == 128 * KIB, "the restore did not meet both")
        backup, = node.oxbow("backup", "list")["backups"]
        expect(backup["damaged_bytes"] == 128 * KIB, f"{backup}")


def damaged_backups_of_a_deleted_volume_are_not_said_to_heal():
    with site() as node:
        node.oxbow("target", "add", "t", node.folder, "--no-encrypt")
        disk = Disk(node, size_bytes=MIB).fill()
        disk.back_up("one")
        node.oxbow("volume", "delete", "db", "--yes")
        node.oxbow("backup", "restore", "db", "db", "--wait")
        largest_pack(node).unlink()
        refused(node, "db@one", "backup", "verify", "--quick")
        refused(node, f"oxbow backup list {disk.id}", "status", "--check")
        node.oxbow("backup", "delete", f"{disk.id}@one", "--yes")
        wait_until(lambda: not node.api.jobs(), "the end of the collection", every_s=0.05)
        node.text("status", "--check")


def a_target_that_is_rolled_back_fails_the_status_until_the_next_backup():
    with site() as node:
        node.oxbow("target", "add", "t", node.folder, "--no-encrypt")
        disk = Disk(node, size_bytes=MIB).fill()
        disk.back_up("one")
        node.api.snapshot_create("db", "old")
        refused(node, "oxbow snapshot list", "snapshot", "create", "db", "old")
        shutil.copytree(node.folder, node.folder + ".old")
        disk.scatter(2).back_up("two")
        disk.scatter(2).back_up("three")
        node.oxbow("backup", "delete", "db@three", "--yes")
        wait_until(lambda: not node.api.jobs(), "the end of the collection", every_s=0.05)
        node.text("backup", "verify", "--quick")
        node.text("status", "--check")
        for older in (node.folder + ".old", None):
            shutil.rmtree(f"{node.folder}/volumes")
            if older:
                shutil.copytree(f"{older}/volumes", f"{node.folder}/volumes")
            refused(node, "has vanished", "backup", "verify", "--quick", *(() if older else ("db",)))
            refused(node, "the last backup of volume db has vanished from target t", "status", "--check")
            expect(metric(node, "oxbow_backup_missing", volume="p/db") == 1, "the metric")
            node.oxbow("backup", "create", "db", "of-old-data", "--snapshot", "old", "--wait")
            refused(node, "the last backup of volume db has vanished from target t", "status", "--check")
            disk.scatter(2).back_up("again")
            node.text("status", "--check")
            expect_backups(node, {"db@again": disk.digest()}, node.folder)


def a_restore_or_a_promotion_notices_that_the_last_backup_has_vanished():
    with site() as node:
        node.oxbow("target", "add", "t", node.folder, "--no-encrypt")
        disk = Disk(node, size_bytes=MIB).fill()
        disk.back_up("one")
        node.oxbow("backup", "restore", "db", "spare", "--standby", "--interval", "1h", "--wait")
        shutil.copytree(f"{node.folder}/volumes", node.folder + ".old")
        for wanted, status, command in (("has vanished", 0, ("volume", "promote", "spare", "--yes")),
                                        ("has vanished", 1, ("backup", "restore", "db", "older", "--wait")),
                                        ("has vanished", 1, ("backup", "restore", "db", "older", "--at", "latest")),
                                        ("has vanished", 1, ("backup", "serve", "db")),
                                        ("has vanished", 1, ("backup", "show", "db", "--at", "latest")),
                                        ("no backup named two", 1, ("backup", "restore", "db@two", "none"))):
            disk.scatter(2).back_up("two")
            node.text("status", "--check")
            shutil.rmtree(f"{node.folder}/volumes")
            shutil.copytree(node.folder + ".old", f"{node.folder}/volumes")
            refused(node, wanted, *command, status=status)
            refused(node, "the last backup of volume db has vanished", "status", "--check")


def another_cluster_is_warned_when_the_record_of_the_last_backup_is_damaged():
    with site() as source, site() as node:
        for each in (source, node):
            each.oxbow("target", "add", "t", source.folder, "--no-encrypt", "--read-write")
        disk = Disk(source, size_bytes=MIB).fill()
        disk.back_up("one")
        disk.scatter(2).back_up("two")
        source.kill()
        min(pathlib.Path(source.folder).glob("volumes/*/log/[0-9]*")).write_bytes(b"")
        warning = "newest record of volume db is damaged"
        Disk(node, "older", MIB)
        for command in (("restore", "db", "new"), ("restore", "db", "new", "--at", "latest"),
                        ("restore", "db", "--into", "older", "--yes"), ("serve", "db"),
                        ("export", "db", node.folder, "--from", source.folder), ("serve", "db", "--from", source.folder)):
            expect("name db@one" in refused(node, warning, "backup", *command), "the way out is not named")
        for command in (("restore", "db", "spare", "--standby", "--wait"), ("list", "db"), ("list", "--from", source.folder)):
            refused(node, warning, "backup", *command, status=0)
        wait_until(lambda: warning in node.oxbow("status", check=False).stdout, "the standby in the status", 60, 0.1)
        expect("it has backup one" in refused(node, warning, "volume", "promote", "spare", "--yes", status=0), "the promotion")
        expect(warning not in node.text("backup", "restore", "db@one", "named", "--wait"), "a named backup is not in doubt")
        said = refused(node, "its last change is lost", "backup", "verify", "db", status=0)
        expect("no damage" not in said and "no damage" in node.text("backup", "verify", "db"), said)
        refused(node, "or was before a repair", "backup", "restore", "db", "repaired")
        for command in (("list", "db"), ("list", "--from", source.folder)):
            refused(node, "or was before a repair", "backup", *command, status=0)


def a_check_that_fails_fails_the_status_until_one_succeeds():
    def expect_unreadable(cause, *volumes):
        problems = [p["message"] for p in node.api.call("GET", "/v1/health/cluster")["backup_problems"] if p["kind"] == "unreadable"]
        expect(sorted(p.split()[1] for p in problems) == list(volumes) and all(cause in p for p in problems), f"{problems}")
        said = refused(node, "volume db cannot be restored from target t", "status", "--check")
        expect("all compared" not in said and metric(node, "oxbow_backup_unreadable", volume="p/db") == 1, said)

    def store(content):
        pathlib.Path(node.folder + ".next").write_bytes(content)
        os.replace(node.folder + ".next", config)

    def put_right():
        store(good)
        wait_until(lambda: not node.api.jobs(), "the end of the jobs that wait for the target", 120, 0.05)
        node.text("backup", "verify", "--quick")
        expect("all compared" in node.text("status", "--check"), "the time of the check")

    with site() as node:
        node.oxbow("target", "add", "other", node.folder + ".other", "--no-encrypt")
        node.oxbow("target", "remove", "other")
        node.oxbow("target", "add", "t", node.folder, "--no-encrypt")
        disk, config = Disk(node, size_bytes=MIB).fill(), pathlib.Path(node.folder, "repo.json")
        disk.back_up("one")
        Disk(node, "logs", size_bytes=MIB).fill().back_up("one")
        good, other = config.read_bytes(), pathlib.Path(node.folder + ".other", "repo.json").read_bytes()

        for cause, harm, command in (
                ("no longer has its repo.json", config.unlink, ("backup", "verify", "--quick")),
                ("holds a different repository", lambda: store(other), ("target", "check", "t")),
                ("is damaged", lambda: store(b"{"), ("backup", "create", "db", "two", "--wait"))):
            harm()
            refused(node, cause, *command)
            expect_unreadable(cause, "db", "logs")
            put_right()


def retention_spares_a_snapshot_that_is_being_backed_up():
    with site() as node:
        node.oxbow("target", "add", "t", node.folder, "--no-encrypt")
        disk = Disk(node, size_bytes=32 * MIB).fill()
        node.oxbow("schedule", "create", "s", *NEVER, "--snapshot", "--volume", "db", "--keep-last", "1")
        first = f"db@{run(node, 's')['p/db']}"
        node.oxbow("job", "throttle", "4K")
        job = node.oxbow("backup", "create", first, "kept")
        run(node, "s")
        expect("needs this snapshot" in results(node, "s")["p/db"]["message"], f"{results(node, 's')}")
        node.oxbow("job", "throttle", "0")
        expect(job_end(node, job["id"])["state"] == "done", "the backup failed")
        expect_backups(node, {"db@kept": disk.digest()}, node.folder)


def retention_spares_what_a_stopped_restore_or_a_standby_needs():
    with site() as node:
        disk = scheduled(node, "--keep-last", "1", size_bytes=32 * MIB)
        first, digest = f"db@{run(node, 's')['p/db']}", disk.digest()
        job = node.oxbow("backup", "restore", first, "rescued", "--limit", "4K")
        disk.scatter(2)
        second = f"db@{run(node, 's')['p/db']}"
        expect(first in listed(node) and "still being restored" in results(node, "s")["p/db"]["message"], f"{results(node, 's')}")
        node.oxbow("job", "cancel", job["id"])
        job_end(node, job["id"])
        refused(node, "restor", "backup", "create", "rescued", "early", "--wait")
        node.oxbow("backup", "restore", "db", "spare", "--standby", "--interval", "1h", "--wait")
        run(node, "s")
        expect({first, second} < set(listed(node)), f"{listed(node)}")
        expect_backups(node, {first: digest}, node.folder)
        node.oxbow("backup", "restore", first, "rescued", "--wait")
        node.oxbow("volume", "delete", "spare", "--yes")
        expect([f"db@{run(node, 's')['p/db']}"] == list(listed(node)), f"{listed(node)}")


def the_rest_of_a_damaged_volume_is_saved_and_the_backup_says_what_it_lacks():
    with site() as node:
        node.oxbow("target", "add", "t", node.folder, "--no-encrypt")
        disk = Disk(node, size_bytes=2 * MIB).fill()
        rot_in_pool(node, disk.content[MIB:MIB + 64])
        refused(node, "--skip-damaged", "backup", "create", "db", "one", "--wait")
        node.oxbow("schedule", "create", "s", *NEVER, "--backup", "t", "--volume", "db")
        refused(node, "the automatic retry saves the rest", "schedule", "run", "s", "--wait")
        node.oxbow("schedule", "pause", "s")
        expect(not listed(node), f"{listed(node)}")
        expect("without 64 KiB" in node.text("backup", "create", "db", "one", "--wait", "--skip-damaged"), "the loss is not named")
        expect(listed(node) == {"db@one": "damaged"}, f"{listed(node)}")
        refused(node, "volume db has 1 damaged backup", "status", "--check")
        expect(metric(node, "oxbow_backup_last_success_timestamp_seconds", volume="p/db") == 0, "it counts as a good backup")
        refused(node, "could not be read when it was backed up", "backup", "export", "db@one", f"{node.directory}/image",
                "--from", node.folder)
        job = node.oxbow("backup", "restore", "db@one", "rest", "--skip-damaged", "--wait", check=False)
        expect('"offset_bytes":1048576' in job.stdout.replace(" ", ""), job.stdout + job.stderr)
        disk.write((MIB, 4 * KIB)).back_up("two")
        expect_backups(node, {"db@two": disk.digest()}, node.folder)


def a_standby_fetches_its_damaged_blocks_again():
    with site() as node:
        node.oxbow("target", "add", "t", node.folder, "--no-encrypt")
        disk = Disk(node, size_bytes=MIB).fill()
        disk.back_up("one")
        standbys = {"local": (), "replicated": ("--replicas", "1")}
        for name, more in standbys.items():
            node.oxbow("backup", "restore", "db", name, "--standby", "--interval", "1", "--wait", *more)
        for count in (1, 2):
            rot_in_pool(node, disk.content[count * 64 * KIB:][:64])
            for name in standbys:
                wait_until(lambda n=name: node.oxbow("volume", "scrub", n, check=False).returncode == 0, "a scrub")
            wait_until(lambda c=count: len(node.api.events("standby.repaired")) == 2 * c, "the repairs", 90, 0.2)
            wait_until(lambda: all(node.api.volume(name)["health"] == "healthy" for name in standbys), "healthy standbys", 90, 0.2)
        for name in standbys:
            expect("damaged" not in node.text("volume", "promote", name, "--yes"), "the promotion warns")
            expect(node.nbd_client(name).pread(MIB, 0) == disk.content, f"{name} differs")


def a_standby_at_a_restore_point_fetches_its_damaged_blocks_again():
    with site() as node:
        node.oxbow("target", "add", "t", node.folder, "--no-encrypt")
        disk = Disk(node, size_bytes=MIB).fill()
        node.oxbow("schedule", "create", "s", *NEVER, "--backup", "t", "--volume", "db", "--every", "5s")
        wait_until(lambda: node.api.call("GET", "/v1/backups?volume=db")["windows"], "the first backup")
        node.oxbow("backup", "restore", "db", "copy", "--standby", "--interval", "1", "--wait")
        point_followed(disk.write((0, 4 * KIB)), node, "copy")
        node.oxbow("schedule", "delete", "s")
        for offset in (0, 64 * KIB):  # of the point, and of the backup
            rot_in_pool(node, disk.content[offset:][:64])
        wait_until(lambda: node.oxbow("volume", "scrub", "copy", check=False).returncode == 0, "a scrub")
        wait_until(lambda: node.api.events("standby.repaired"), "the repair", 90, 0.2)
        expect("damaged" not in node.text("volume", "promote", "copy", "--yes"), "the promotion warns")
        expect(node.nbd_client("copy").pread(MIB, 0) == disk.content, "it differs")


def a_scrub_that_runs_while_a_standby_repairs_itself_is_followed_by_another():
    with site() as node:
        node.oxbow("target", "add", "t", node.folder, "--no-encrypt")
        disk = Disk(node, size_bytes=MIB).fill()
        disk.back_up("one")
        standbys = {"replicated": ("--replicas", "1"), "local": ()}
        for name, more in standbys.items():
            node.oxbow("backup", "restore", "db", name, "--standby", "--interval", "1", "--wait", *more)
        rot_in_pool(node, disk.content[:64])
        os.rename(node.folder, f"{node.folder}.away")  # so that they cannot repair themselves yet
        node.oxbow("volume", "scrub", "local", "--wait", check=False)
        wait_until(lambda: node.api.volume("db")["scrub"]["last_finished"], "scrub at the pool's request", 30, 0.1)
        for name in standbys:
            node.oxbow("volume", "scrub", name, "--wait", check=False)
            node.oxbow("volume", "scrub", name, "--limit", "1K")
        os.rename(f"{node.folder}.away", node.folder)
        wait_until(lambda: len(node.api.events("standby.repaired")) == 2, "repairs", 90, 0.2)
        for name in standbys:
            expect(node.api.volume(name)["scrub"]["is_running"], f"the slow scrub of {name} has ended")
            node.oxbow("volume", "scrub", name)  # lifts the limit
            wait_until(lambda n=name: node.api.volume(n)["health"] == "healthy", f"healthy {name} standby", 30, 0.2)


def a_standby_counts_as_unprotected_only_once_it_is_promoted():
    with site() as node:

        def unprotected():
            protection = node.api.call("GET", "/v1/health/cluster")["protection"]
            return protection["with_one_replica"], protection["without_backup"]

        node.oxbow("target", "add", "t", node.folder, "--no-encrypt")
        Disk(node, size_bytes=MIB).fill().back_up("one")
        standbys = {"replicated": ("--replicas", "1"), "local": ()}
        for name, more in standbys.items():
            node.oxbow("backup", "restore", "db", name, "--standby", "--wait", *more)
        expect(unprotected() == (1, 0), f"with two standbys: {unprotected()}")
        for name in standbys:
            node.oxbow("volume", "promote", name, "--yes")
        expect(unprotected() == (3, 2), f"after their promotion: {unprotected()}")


def a_damaged_standby_is_promoted_with_a_warning():
    with site() as node:
        node.oxbow("target", "add", "t", node.folder, "--no-encrypt")
        disk = Disk(node, size_bytes=MIB).fill()
        disk.back_up("one")
        node.oxbow("backup", "restore", "db", "spare", "--standby", "--wait")
        rot_in_pool(node, disk.content[:64])
        for pack in packs(node.folder):  # so that it cannot repair itself
            pack.unlink()
        wait_until(lambda: node.oxbow("volume", "scrub", "spare", check=False).returncode == 0, "a scrub")
        wait_until(lambda: node.api.volume("spare")["scrub"]["unreadable_bytes"], "the scrub's result")
        refused(node, "--standby", "volume", "why", "spare", status=0)
        refused(node, "spare has damaged blocks", "volume", "promote", "spare", "--yes", status=0)


def a_schedule_says_that_its_backup_was_deleted():
    with site() as node:
        scheduled(node)
        first, second = run(node, "s")["p/db"], run(node, "s")["p/db"]
        for name, wanted in ((second, "an older one is left"), (first, "no usable backup is left")):
            node.oxbow("backup", "delete", f"db@{name}", "--yes")
            wait_until(lambda w=wanted: w in node.text("schedule", "show", "s"), wanted, every_s=0.05)
        expect("all compared" not in node.text("status", "--check"), "the status reports a backup")


def a_schedule_whose_target_is_made_read_only_is_failing():
    with site() as node:
        scheduled(node)
        run(node, "s")
        node.oxbow("target", "update", "t", "--read-only")
        refused(node, "target t is read-only", "status", "--check")
        expect(metric(node, "oxbow_schedule_volumes", schedule="s", state="failing") == 1, "the metric")
        node.oxbow("schedule", "pause", "s")
        node.text("status", "--check")
        node.oxbow("schedule", "resume", "s")
        node.oxbow("target", "update", "t", "--read-write")
        node.text("status", "--check")


def a_schedule_whose_volumes_are_gone_is_failing():
    with site() as node:
        scheduled(node)
        node.oxbow("schedule", "create", "all", *NEVER, "--snapshot", "--all-volumes", "--keep-last", "1")
        run(node, "all")
        node.oxbow("volume", "delete", "db", "--yes")
        for name in ("s", "all"):
            refused(node, f"schedule {name} is failing: all its volumes are gone", "status", "--check")
            expect(metric(node, "oxbow_schedule_volumes", schedule=name, state="failing") == 1, "the metric")
            node.oxbow("schedule", "pause", name)
        node.text("status", "--check")


TESTS = (
    a_backup_sends_again_what_has_vanished_or_rotted_in_the_target,
    rot_that_a_restore_meets_fails_the_status_and_is_not_built_on,
    rot_in_a_read_only_target_is_remembered_and_not_written_there,
    rot_that_an_instant_restore_meets_around_an_outage_of_its_target_is_recorded,
    damaged_backups_of_a_deleted_volume_are_not_said_to_heal,
    a_target_that_is_rolled_back_fails_the_status_until_the_next_backup,
    a_restore_or_a_promotion_notices_that_the_last_backup_has_vanished,
    another_cluster_is_warned_when_the_record_of_the_last_backup_is_damaged,
    a_check_that_fails_fails_the_status_until_one_succeeds,
    retention_spares_a_snapshot_that_is_being_backed_up,
    retention_spares_what_a_stopped_restore_or_a_standby_needs,
    the_rest_of_a_damaged_volume_is_saved_and_the_backup_says_what_it_lacks,
    a_standby_fetches_its_damaged_blocks_again,
    a_standby_at_a_restore_point_fetches_its_damaged_blocks_again,
    a_scrub_that_runs_while_a_standby_repairs_itself_is_followed_by_another,
    a_standby_counts_as_unprotected_only_once_it_is_promoted,
    a_damaged_standby_is_promoted_with_a_warning,
    a_schedule_says_that_its_backup_was_deleted,
    a_schedule_whose_target_is_made_read_only_is_failing,
    a_schedule_whose_volumes_are_gone_is_failing,
)

if __name__ == "__main__":
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
