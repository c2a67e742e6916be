#!/usr/bin/python3
"""Restores, promotions and demotions that 0.5.0 began, and was killed in, are finished by this release with the right bytes.

    site_upgrade_test.py [WORD ...]        the tests with one of the words in their names

A preloaded library kills the daemon after its Nth fsync, for each N. So every write to the metastore or the target is a step.
OXBOW_SWEEP_STEP takes only every so many.
"""
import contextlib
import itertools
import os
import pathlib
import shutil
import subprocess
import sys

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import harness  # noqa: E402
from backup.backup_site import Disk, job_end, point_followed, site  # noqa: E402
from backup.site_test import expect_content, following, group_schedule, pair, points_begin  # noqa: E402
from harness import MIB, expect, wait_until  # noqa: E402

STEP = int(os.environ.get("OXBOW_SWEEP_STEP", "1"))
KILLER = r"""
#define _GNU_SOURCE
#include <signal.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>
static _Atomic long count;
static int synced(long call, int fd) {
    const int result = syscall(call, fd);
    struct stat at;
    if (stat(getenv("KILL_AT"), &at) == 0 && at.st_size > 0 && ++count == at.st_size) kill(getpid(), SIGKILL);
    return result;
}
int fsync(int fd) { return synced(SYS_fsync, fd); }
int fdatasync(int fd) { return synced(SYS_fdatasync, fd); }
"""


def copy(source, destination):
    shutil.rmtree(destination, ignore_errors=True)
    subprocess.run(["cp", "-a", "--sparse=always", source, destination], check=True)


def at_each_step(node, begin, check):
    """Kills `node` at each step of what `begin` asks of it, starts this release in its place, and calls `check`.

    Each time starts from the present state.
    """
    old, folders = node.program, {os.path.dirname(node.directory), os.path.dirname(node.target_folder)}
    with harness.scratch_dir() as scratch:
        library, kill_at = os.path.join(scratch, "killer.so"), pathlib.Path(scratch, "kill-at")
        subprocess.run(["cc", "-shared", "-fPIC", "-x", "c", "-", "-o", library], input=KILLER, text=True, check=True)
        node.kill()
        for index, folder in enumerate(folders):
            copy(folder, f"{scratch}/{index}")
        for step in itertools.count(1, STEP):
            for index, folder in enumerate(folders):
                copy(f"{scratch}/{index}", folder)
            node.program, node.started_by = old, ("env", f"LD_PRELOAD={library}", f"KILL_AT={kill_at}")
            node.start()
            kill_at.write_bytes(bytes(step))
            with contextlib.suppress(harness.Gone):
                for job in begin():
                    job_end(node, job["id"])
            was_killed = True
            with contextlib.suppress(harness.Broken):  # that is how it says that the daemon is gone
                was_killed = not node.is_ready()
            kill_at.unlink()
            node.kill()
            node.program, node.started_by = harness.OXBOWD, ()
            node.start()
            for job in node.oxbow("job", "list", "--all")["jobs"]:  # what was stored needs no second request
                spec = node.api.call("GET", f"/v1/jobs/{job['id']}").get("spec", {}) if job["kind"] == "standby" else {}
                if job["kind"] in ("restore", "demote") or "promotion" in spec:
                    expect(job_end(node, job["id"])["state"] == "done", f"step {step}: {job}")
            check()
            if not was_killed:
                break
            node.kill()
    expect(step > 3, f"it had only {step} steps")
    print(f"  killed at {step // STEP} steps")


@contextlib.contextmanager
def old_sites():
    old = {"program": os.path.join(harness.released_bin(), "oxbowd"), "pool_bytes": 64 * MIB}
    with site("--node", "a", **old) as a, site("--node", "b", **old) as b:
        for node in (a, b):
            node.api.call("POST", "/v1/targets", {"name": "t", "url": f"file://{a.folder}"})
            node.target_folder = a.folder
        yield a, b


def finished(node, path, body):
    """A person repeats the request whose answer was lost. One that was stored goes on by itself, and this gets its job."""
    def ask():
        try:
            return node.api.call("POST", path, body)
        except harness.Refused as why:
            expect(why.status == 503 or "may reconnect" in str(why), f"{why}")
            return None
    job = job_end(node, wait_until(ask, f"an answer to {path}", 90)["id"])
    expect(job["state"] == "done", f"{job}")
    return job


def a_group_that_was_handed_over_is_promoted_with_nothing_lost():
    with old_sites() as (a, b):
        disks = [Disk(a, name, MIB).fill() for name in ("db", "wal")]
        group_schedule(a)
        a.oxbow("schedule", "run", "s", "--wait")
        for disk in disks:
            pair(disk, b)
            disk.scatter(2)
        for disk in disks:
            finished(a, f"/v1/volumes/{disk.name}/demote", {})
        a.kill()

        def check():
            for disk in disks:
                finished(b, f"/v1/volumes/{disk.name}/promote", {})
                expect_content(b, disk.name, disk.digest())
                expect(b.api.volume(disk.name)["take_over"]["is_this_cluster"], "it has not taken the volume over")
        at_each_step(b, lambda: [b.api.call("POST", f"/v1/volumes/{disk.name}/promote", {}) for disk in disks], check)


def a_standby_goes_back_to_the_point_that_was_chosen():
    with old_sites() as (a, b):
        db = Disk(a, "db", MIB).fill()
        points_begin(a)
        pair(db, b)
        at, digest = point_followed(db, b), db.digest()
        point_followed(db, b)
        a.kill()

        def check():
            finished(b, "/v1/volumes/db/promote", {"at": at, "accept_loss": True})
            expect_content(b, "db", digest)
        at_each_step(b, lambda: [b.api.call("POST", "/v1/volumes/db/promote", {"at": at})], check)


def a_restore_to_a_time_gets_its_point():
    with old_sites() as (a, b):
        db = Disk(a, "db", MIB).fill()
        points_begin(a)
        pair(db, b)
        at, digest = point_followed(db, b), db.digest()
        point_followed(db, b)
        a.kill()
        request = {"name": "copy", "at": at, "pool": "p",
                   "id": "11111111-0000-4000-8000-000000000000", "job_id": "22222222-0000-4000-8000-000000000000"}

        def check():
            finished(b, "/v1/backups/db/restore", request)
            expect_content(b, "copy", digest)
        at_each_step(b, lambda: [b.api.call("POST", "/v1/backups/db/restore", request)], check)


def a_demotion_hands_all_writes_over():
    with old_sites() as (a, _):
        db = Disk(a, "db", MIB).fill()
        db.back_up("first")
        db.scatter(2)
        a.wait_clients_forgotten()

        def check():
            expect(finished(a, "/v1/volumes/db/demote", {})["result"]["is_handed_over"], "it was not handed over")
            following(a, "db")
            expect(finished(a, "/v1/volumes/db/promote", {})["result"]["nothing_lost"], "something was lost")
            expect_content(a, "db", db.digest())
        at_each_step(a, lambda: [a.api.call("POST", "/v1/volumes/db/demote", {})], check)


TESTS = [a_group_that_was_handed_over_is_promoted_with_nothing_lost, a_standby_goes_back_to_the_point_that_was_chosen,
         a_restore_to_a_time_gets_its_point, a_demotion_hands_all_writes_over]

if __name__ == "__main__":
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
