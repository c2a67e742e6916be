#!/usr/bin/python3
"""Pools on disks with 4 KiB sectors, in a real Linux (tests/guest.py): dm-crypt, a 4Kn disk, and files on them.

    tests/platform/sectors_kernel_test.py [NAME ...]      only the tests whose names contain NAME

The volumes have 512-byte blocks. dm-crypt refuses direct I/O from memory that is not aligned to its sectors.
"""
import contextlib
import os
import random
import subprocess
import sys

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import guest  # noqa: E402
import harness  # noqa: E402
from guest import call  # noqa: E402
from harness import KIB, MIB, expect  # noqa: E402

DISK_BYTES = 640 * MIB
OTHER_STATX = os.path.join(harness.BUILD, "tests/platform/libother_statx.so")


def daemon_running(dio_align):
    """With dio_align, statx() tells it that memory alignment for direct I/O; 0: it does not say."""
    preload = [] if dio_align is None else ["env", f"LD_PRELOAD={OTHER_STATX}", f"OXBOW_DIO_ALIGN={dio_align}"]
    return harness.running_daemon("/tmp/oxbow", started_by=preload)


def pool_create(daemon, name, path):
    more = {"force": path} if path.startswith("/dev/") else {"size_bytes": 256 * MIB}
    daemon.api.call("POST", "/v1/pools", {"name": name, "path": path, **more})


def succeeds(*command):
    return subprocess.run(command, capture_output=True, check=False).returncode == 0


@contextlib.contextmanager
def disk(name, sector_bytes):
    with harness.loop_device(f"/tmp/{name}.img", DISK_BYTES) as device:
        call("losetup", "--sector-size", str(sector_bytes), device)
        yield device


@contextlib.contextmanager
def encrypted(name):
    """As LUKS2 sets it up with --sector-size 4096. The key is random: what was never written reads as noise."""
    with disk(name, 512) as below:
        table = f"0 {DISK_BYTES // 512} crypt aes-xts-plain64 {random.randbytes(32).hex()} 0 {below} 0 1 sector_size:4096"
        call("dmsetup", "create", "--noudevsync", name, "--table", table)
        call("dmsetup", "mknodes", name)
        try:
            yield f"/dev/mapper/{name}"
        finally:
            harness.wait_until(lambda: succeeds("dmsetup", "remove", "--noudevsync", name), f"removal of {name}", every_s=0.05)


@contextlib.contextmanager
def ext4_on(device):
    os.makedirs("/tmp/below")
    call("mkfs.ext4", "-q", "-E", "lazy_journal_init", device)
    call("mount", device, "/tmp/below")
    try:
        yield "/tmp/below"
    finally:
        harness.wait_until(lambda: succeeds("umount", "/tmp/below"), "unmounting", every_s=0.05)


def every_sector_takes_requests(daemon, volume):
    """Long and short requests that begin at each sector of a block, first into new space and then over it."""
    steps = []
    for pattern in (1, 101):
        for sector in range(8):
            start = sector * MIB + sector * 512
            steps += [f"write -P {pattern + sector} {start} {200 * KIB}", f"write -P 255 {start + 4096} 512",
                      f"read -P {pattern + sector} {start} 4096", f"read -P 255 {start + 4096} 512",
                      f"read -P {pattern + sector} {start + 4608} {200 * KIB - 4608}", f"read -P 0 {start + 200 * KIB} 4096"]
        steps.append("flush")
    call("qemu-io", "-f", "raw", *(word for step in steps for word in ("-c", step)), daemon.uri(volume))


def xfs_works(daemon, volume):
    """Its log is written in 512-byte sectors."""
    device = daemon.api.call("POST", "/v1/ublk", {"volume": volume})["device"]
    os.makedirs("/tmp/mnt")
    call("mkfs.xfs", "-q", "-s", "size=512", device)
    call("mount", device, "/tmp/mnt")
    call("cp", "-a", guest.TREE, "/tmp/mnt")
    call("umount", "/tmp/mnt")
    guest.check("xfs", device, "/tmp/mnt")
    daemon.api.call("POST", f"/v1/ublk/{volume}/detach", {})


def serves(pools, dio_align=None, xfs=False):
    """One volume, with a replica in each of `pools` if there are several."""
    with daemon_running(dio_align) as daemon:
        names = [f"p{i}" for i in range(len(pools))]
        for name, path in zip(names, pools):
            pool_create(daemon, name, path)
        replicas = {"copies": ",".join(names)} if len(names) > 1 else {}
        daemon.api.call("POST", "/v1/volumes", {"name": "v", "size_bytes": 320 * MIB, **replicas})
        every_sector_takes_requests(daemon, "v")
        if xfs:
            xfs_works(daemon, "v")
        for name in names:
            daemon.api.pool_check(name)
        with open(daemon.log, encoding="utf-8") as log:  # a replica that failed a write would be hidden by the other
            problems = [line for line in log if " error " in line or " warn " in line]
        expect(not problems, f"the daemon logged: {problems}")
        expect(daemon.stop() == 0, "the daemon did not stop cleanly")


def a_replicated_volume_on_dm_crypt_and_a_4kn_disk_takes_xfs():
    with encrypted("one") as one, disk("two", 4096) as two:
        serves([one, two], xfs=True)


def a_pool_in_a_file_on_dm_crypt_takes_xfs():
    with encrypted("one") as device, ext4_on(device) as directory:
        serves([f"{directory}/pool"], xfs=True)


def dm_crypt_works_where_the_kernel_does_not_report_alignment():
    with encrypted("one") as device:
        serves([device], dio_align=0)


def a_file_on_dm_crypt_works_where_the_kernel_does_not_report_alignment():
    with encrypted("one") as device, ext4_on(device) as directory:
        serves([f"{directory}/pool"], dio_align=0)


def a_disk_that_needs_more_than_4096_bytes_is_refused_with_the_reason():
    with disk("one", 512) as device, daemon_running(dio_align=16384) as daemon:
        done = daemon.oxbow("pool", "create", device, "--name", "p", check=False)
        expect(done.returncode != 0 and not daemon.api.pools(), "a pool was made")
        harness.wait_until(lambda: "alignment_bytes=16384" in daemon.log_tail(), "reason in the log")


TESTS = (a_replicated_volume_on_dm_crypt_and_a_4kn_disk_takes_xfs, a_pool_in_a_file_on_dm_crypt_takes_xfs,
         dm_crypt_works_where_the_kernel_does_not_report_alignment, a_file_on_dm_crypt_works_where_the_kernel_does_not_report_alignment,
         a_disk_that_needs_more_than_4096_bytes_is_refused_with_the_reason)

if __name__ == "__main__":
    guest.main(guest.booted(__file__, TESTS, "oxsectors", 300), ("dmsetup", "losetup", "qemu-io", "mkfs.xfs", "mkfs.ext4"),
               lambda name: globals()[name]())
