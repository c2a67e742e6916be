#!/usr/bin/python3
"""Pools on disks as people stack them, in a real Linux (tests/guest.py): LVM, dm-crypt and md, and disks that seek slowly.

    tests/platform/stacked_kernel_test.py [NAME ...]      only the tests whose names contain NAME

The disks at the bottom take 256 KiB in one request, so that the kernel must split larger ones again.
"""
import concurrent.futures
import contextlib
import glob
import os
import pathlib
import random
import subprocess
import sys
import tempfile

import nbd

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import guest  # noqa: E402
import harness  # noqa: E402
from guest import call  # noqa: E402
from harness import KIB, MIB, expect, wait_until  # noqa: E402

DISK_BYTES = 40 * MIB
VOLUME_BYTES = 48 * MIB  # larger than one disk
REQUEST_BYTES = 384 * KIB
LVM_CONFIG = """
activation { udev_sync = 0 udev_rules = 0 monitoring = 0 }
devices { obtain_device_list_from_udev = 0 filter = ["a|/dev/loop|", "a|/dev/mapper/secret|", "r|.*|"] }
global { thin_check_executable = "" }
"""


def call_when_free(*command):
    """The kernel lets go of a daemon's disk a moment after its end."""
    wait_until(lambda: subprocess.run(command, capture_output=True, check=False).returncode == 0, " ".join(command), every_s=0.05)


class Stack(contextlib.ExitStack):
    """Each method adds a layer, and returns its device. They are taken apart from the top."""

    def disks(self, count):
        devices = [self.enter_context(harness.loop_device(tempfile.mkstemp()[1], DISK_BYTES)) for _ in range(count)]
        for device in devices:
            pathlib.Path("/sys/block", os.path.basename(device), "queue/max_sectors_kb").write_text("256", encoding="ascii")
        return devices

    def mapped(self, name, target, size_bytes=DISK_BYTES):
        call("dmsetup", "create", "--noudevsync", name, "--table", f"0 {size_bytes // 512} {target}")
        call("dmsetup", "mknodes", name)
        self.callback(call_when_free, "dmsetup", "remove", "--noudevsync", name)
        return f"/dev/mapper/{name}"

    def encrypted(self, below, name="secret", size_bytes=DISK_BYTES):
        return self.mapped(name, f"crypt aes-xts-plain64 {random.randbytes(32).hex()} 0 {below} 0", size_bytes)

    def group(self, disks):
        os.environ["LVM_SYSTEM_DIR"] = tempfile.mkdtemp()
        pathlib.Path(os.environ["LVM_SYSTEM_DIR"], "lvm.conf").write_text(LVM_CONFIG, encoding="ascii")
        call("lvm", "vgcreate", "vg", *disks)
        self.callback(call_when_free, "lvm", "vgchange", "--activate=n", "vg")

    def logical(self, disks, *options):
        self.group(disks)
        call("lvm", "lvcreate", "--name=lv", "--size=72M", *options, "vg")
        return "/dev/vg/lv"

    def thin(self, disks, *options):
        self.group(disks)
        call("lvm", "lvcreate", "--type=thin-pool", "--name=thin", "--poolmetadataspare=n", *options, "vg")
        call("lvm", "lvcreate", "--name=lv", "--virtualsize=128M", "--thinpool=vg/thin")
        return "/dev/vg/lv"

    def array(self, level, count):
        call("mdadm", "--create", "/dev/md0", "--run", "--assume-clean", f"--level={level}", f"--raid-devices={count}", *self.disks(count))
        self.callback(call_when_free, "mdadm", "--stop", "/dev/md0")
        return "/dev/md0"

    def daemon(self, *options):
        return self.enter_context(harness.running_daemon(tempfile.mkdtemp(), *options))


def pieces(size_bytes, first=0):
    return [(at, min(REQUEST_BYTES, size_bytes - at)) for at in range(first, size_bytes, REQUEST_BYTES)]


def holds(daemon, content, first=0):
    with daemon.connected("v") as handle:
        for at, length in pieces(len(content), first):
            expect(handle.pread(length, at) == content[at:at + length], f"other bytes at {at}")


def serves(stack, device, size_bytes=VOLUME_BYTES):
    """On both back ends. Some of the requests cross each border between two disks."""
    content = bytearray(size_bytes)  # one for all: each page can take one of the host's 65,530 mappings
    for backend in ("io_uring", "epoll"):
        daemon = stack.daemon("--io-backend", backend)
        daemon.api.call("POST", "/v1/pools", {"name": "p", "path": device, "force": device})
        daemon.api.volume_create("v", size_bytes)
        with daemon.connected("v") as handle:
            for at, length in pieces(size_bytes):
                content[at:at + length] = random.randbytes(length)
                handle.pwrite(content[at:at + length], at)
            handle.trim(4 * MIB, MIB)
            handle.flush()
        content[MIB:5 * MIB] = bytes(4 * MIB)
        for first in range(0, REQUEST_BYTES, 64 * KIB):
            holds(daemon, content, first)
        problems = [line for line in daemon.log_text().splitlines() if " error " in line or " warn " in line]
        expect(not problems, f"the daemon logged: {problems}")
        daemon.restart()
        holds(daemon, content)
        daemon.oxbow("pool", "check", "p")
        expect(daemon.stop() == 0, "the daemon did not stop cleanly")


def a_linear_logical_volume_holds_a_volume_that_is_larger_than_one_disk(stack):
    serves(stack, stack.logical(stack.disks(2)))


def a_striped_logical_volume_holds_one(stack):
    serves(stack, stack.logical(stack.disks(2), "--stripes=2", "--stripesize=512K"))


def a_thin_logical_volume_holds_one(stack):
    serves(stack, stack.thin(stack.disks(3), "--size=100M", "--chunksize=512K"))


def dm_crypt_on_a_logical_volume_holds_one(stack):
    serves(stack, stack.encrypted(stack.logical(stack.disks(2)), size_bytes=72 * MIB))


def a_logical_volume_on_dm_crypt_holds_one(stack):
    serves(stack, stack.logical([stack.encrypted(disk, f"secret{i}") for i, disk in enumerate(stack.disks(2))]))


def array_serves(stack, level, count, size_bytes=VOLUME_BYTES):
    if os.path.exists("/proc/mdstat"):
        serves(stack, stack.array(level, count), size_bytes)
    else:
        print("SKIP this guest's kernel has no md: 'make guest' builds one that has")


def md_raid_0_holds_one(stack):
    array_serves(stack, 0, 2)


def md_raid_5_holds_one(stack):
    array_serves(stack, 5, 3)


def md_raid_10_holds_one(stack):
    array_serves(stack, 10, 4)


def md_raid_1_holds_a_smaller_one(stack):
    array_serves(stack, 1, 2, 16 * MIB)


def a_pool_grows_with_its_logical_volume(stack):
    first, second = stack.disks(2)
    stack.group([first])
    call("lvm", "lvcreate", "--name=lv", "--extents=100%FREE", "vg")
    daemon, content = stack.daemon(), random.randbytes(VOLUME_BYTES)
    daemon.oxbow("pool", "create", "/dev/vg/lv", "--name", "p")
    daemon.api.volume_create("v", VOLUME_BYTES)
    call("lvm", "vgextend", "vg", second)
    call("lvm", "lvextend", "--extents=+100%FREE", "vg/lv")
    daemon.oxbow("pool", "grow", "p")
    with daemon.connected("v") as handle:
        for at, length in pieces(VOLUME_BYTES):
            handle.pwrite(content[at:at + length], at)
    holds(daemon, content)


def thin_pool_in_use(stack, fails_when_full):
    """Too small for the volume. Returns the daemon."""
    device = stack.thin(stack.disks(3), "--size=24M")
    if fails_when_full:
        call("lvm", "lvchange", "--errorwhenfull=y", "vg/thin")
    daemon = stack.daemon()
    daemon.oxbow("pool", "create", device, "--name", "p")
    daemon.api.volume_create("v", VOLUME_BYTES)
    return daemon


def write(daemon, content):
    """Returns how many bytes are durable when it ends, or is refused for lack of space."""
    with daemon.connected("v") as handle:
        for at, length in pieces(len(content)):
            try:
                handle.pwrite(content[at:at + length], at, nbd.CMD_FLAG_FUA)
            except nbd.Error as why:
                expect(why.errno == "ENOSPC", str(why))
                return at
    return len(content)


def says(daemon, words):
    return words in " ".join(daemon.cli("status", status=None).stdout.split())


def a_full_thin_pool_that_fails_writes_gives_enospc_and_loses_nothing(stack):
    daemon, content = thin_pool_in_use(stack, fails_when_full=True), random.randbytes(VOLUME_BYTES)
    written = write(daemon, content)
    expect(16 * MIB < written < 24 * MIB, f"it took {written} bytes")
    expect(says(daemon, "the thin pool under its device is full"), "status does not name the thin pool")
    holds(daemon, content[:written])
    with daemon.connected("v") as handle:  # enough records to go round the journal
        for at in range(written - 3 * MIB, written, 4 * KIB):
            handle.trim(4 * KIB, at, nbd.CMD_FLAG_FUA)
    written -= 3 * MIB
    daemon.restart()
    holds(daemon, content[:written])
    expect(not daemon.logged("pool.failed"), "the pool has closed")
    daemon.kill()
    call("lvm", "lvextend", "--size=100M", "vg/thin")
    daemon.start()
    holds(daemon, content[:written])
    expect(write(daemon, content) == VOLUME_BYTES, "it is still full")
    holds(daemon, content)
    daemon.oxbow("pool", "check", "p")


def a_full_thin_pool_that_holds_writes_is_reported_and_they_go_on_when_it_is_extended(stack):
    daemon, content = thin_pool_in_use(stack, fails_when_full=False), random.randbytes(VOLUME_BYTES)
    with concurrent.futures.ThreadPoolExecutor() as threads:
        writer = threads.submit(write, daemon, content)
        wait_until(lambda: says(daemon, "its disk completes no requests"), "the report", 50, 0.5)
        call("lvm", "lvextend", "--size=100M", "vg/thin")
        expect(writer.result() == VOLUME_BYTES, "a write was refused")
    holds(daemon, content)
    daemon.oxbow("pool", "check", "p")


# ---- disks that seek slowly ----


def late_disk(stack, name):
    """Every read takes over 10 ms."""
    below, = stack.disks(1)
    return stack.mapped(name, f"delay {below} 0 20 {below} 0 0")


def slow_disk(stack, name):
    """As a hard disk, it has a cache: that of a loop device's file."""
    device = subprocess.check_output(["losetup", "--find", "--show", late_disk(stack, name)], text=True).strip()
    stack.callback(call, "losetup", "--detach", device)
    return device


def drive_of(stack, device):
    """As an NVMe disk, by the kernel's own target."""
    subsystem, port = (pathlib.Path("/sys/kernel/config/nvmet", name) for name in ("subsystems/drive", "ports/1"))
    for folder in (subsystem, subsystem / "namespaces/1", port):
        folder.mkdir()
        stack.callback(folder.rmdir)
    for path, value in ((subsystem / "attr_allow_any_host", "1"), (subsystem / "namespaces/1/device_path", device),
                        (subsystem / "namespaces/1/enable", "1"), (port / "addr_trtype", "loop")):
        path.write_text(value, encoding="ascii")
    (port / "subsystems/drive").symlink_to(subsystem)
    stack.callback((port / "subsystems/drive").unlink)
    call("nvme", "connect", "--transport=loop", "--nqn=drive")
    stack.callback(call, "nvme", "disconnect", "--nqn=drive")
    return wait_until(lambda: glob.glob("/dev/nvme*n1"), "the drive")[0]


def slow_seek_us(daemon, path, *options):
    daemon.oxbow("pool", "create", path, "--name", "p", *options)
    for mapped in glob.glob("/dev/mapper/slow"):  # what was just written would fill a cache as large as the disk
        call("blockdev", "--flushbufs", "--setra", "0", mapped)
    return daemon.api.call("POST", "/v1/pools/p/measure")["slow_seek_us"]


def a_slow_disk_is_known_by_its_reads_and_not_by_its_flag(stack):
    slow = slow_disk(stack, "slow")
    pathlib.Path(f"/sys/block/{os.path.basename(slow)}/queue/rotational").write_text("0", encoding="ascii")
    expect((found := slow_seek_us(stack.daemon(), slow)) >= 10_000, f"{found} us")


def a_slow_drive_is_known_under_a_new_file(stack):
    device, folder = drive_of(stack, slow_disk(stack, "slow")), tempfile.mkdtemp()
    call("mkfs.ext4", "-q", device)
    call("mount", device, folder)
    stack.callback(call_when_free, "umount", folder)
    expect((found := slow_seek_us(stack.daemon(), f"{folder}/pool", "--size", "16M")) >= 10_000, f"{found} us")


def a_disk_that_answers_every_read_late_is_not_taken_for_a_hard_disk(stack):
    late = late_disk(stack, "late")
    expect((found := slow_seek_us(stack.daemon(), late)) == 0, f"{found} us")


TESTS = (
    a_linear_logical_volume_holds_a_volume_that_is_larger_than_one_disk,
    a_striped_logical_volume_holds_one,
    a_thin_logical_volume_holds_one,
    dm_crypt_on_a_logical_volume_holds_one,
    a_logical_volume_on_dm_crypt_holds_one,
    md_raid_0_holds_one,
    md_raid_5_holds_one,
    md_raid_10_holds_one,
    md_raid_1_holds_a_smaller_one,
    a_pool_grows_with_its_logical_volume,
    a_full_thin_pool_that_fails_writes_gives_enospc_and_loses_nothing,
    a_full_thin_pool_that_holds_writes_is_reported_and_they_go_on_when_it_is_extended,
    a_slow_disk_is_known_by_its_reads_and_not_by_its_flag,
    a_slow_drive_is_known_under_a_new_file,
    a_disk_that_answers_every_read_late_is_not_taken_for_a_hard_disk,
)


def in_guest(name):
    with Stack() as stack:
        globals()[name](stack)


if __name__ == "__main__":
    guest.main(guest.booted(__file__, TESTS, "oxstacked", 300), ("lvm", "dmsetup", "losetup", "mdadm", "mkfs.ext4", "nvme"), in_guest)
