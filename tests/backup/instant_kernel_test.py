#!/usr/bin/python3
"""ext4 on a volume under an instant restore, as a ublk device of a real Linux. Needs root and the guest kernel (tests/guest.py).

    tests/backup/instant_kernel_test.py
"""
import os
import pathlib
import random
import subprocess
import sys

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import guest  # noqa: E402
from backup.backup_site import job_end  # noqa: E402
from frontends.ublk_kernel_test import GUEST_LIMIT_S, MOUNTPOINT, daemon_in_guest  # noqa: E402
from harness import MIB, expect  # noqa: E402


def run(*command):
    subprocess.run(command, check=True, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, timeout=120)


def files_write(files, names):
    for name in names:
        files[name] = random.Random(name).randbytes(MIB // 2) + bytes(MIB // 4)
        pathlib.Path(MOUNTPOINT, name).write_bytes(files[name])


def files_check(files):
    for name, content in files.items():
        expect(pathlib.Path(MOUNTPOINT, name).read_bytes() == content, f"{name} differs")


def ext4_is_mounted_at_once_and_survives_trims_and_a_kill():
    files = {}
    with daemon_in_guest() as daemon:
        daemon.api.volume_create("db", 64 * MIB)
        device = daemon.attach("db")
        run("mkfs.ext4", "-q", device)
        run("mount", device, MOUNTPOINT)
        files_write(files, [f"old{i}" for i in range(20)])
        run("umount", MOUNTPOINT)
        daemon.oxbow("target", "add", "t", "/tmp/backups", "--no-encrypt")
        daemon.oxbow("backup", "create", "db", "one", "--wait")

        job = daemon.oxbow("backup", "restore", "db@one", "new", "--instant", "--limit", "64K")["id"]
        device = daemon.attach("new")
        run("mount", device, MOUNTPOINT)
        for i in range(10):
            del files[f"old{i}"]
            pathlib.Path(MOUNTPOINT, f"old{i}").unlink()
        files_write(files, [f"new{i}" for i in range(5)])
        run("sync", "-f", MOUNTPOINT)
        run("fstrim", MOUNTPOINT)
        daemon.restart()
        files_check(files)
        expect(daemon.api.volume("new")["restore"], "the restore has ended too early for this test")
        daemon.api.call("PATCH", f"/v1/jobs/{job}", {"limit_bytes_per_s": 0})
        expect(job_end(daemon, job)["state"] == "done", "the restore failed")
        run("umount", MOUNTPOINT)
        run("e2fsck", "-fn", device)
        run("mount", device, MOUNTPOINT)
        files_check(files)
        run("umount", MOUNTPOINT)


TESTS = [ext4_is_mounted_at_once_and_survives_trims_and_a_kill]


def in_guest(name, *_):
    os.makedirs(MOUNTPOINT, exist_ok=True)
    next(test for test in TESTS if test.__name__ == name)()


if __name__ == "__main__":
    guest.main(guest.booted(__file__, TESTS, "oxinstant", GUEST_LIMIT_S), ("mkfs.ext4", "e2fsck", "fstrim"), in_guest)
