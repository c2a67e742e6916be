#!/usr/bin/python3
"""The Proxmox VE storage plugin under the NVMe/TCP host of a real Linux 6.12; the daemons run in the guest.

    tests/proxmox/proxmox_kernel_test.py [NAME ...]      only the tests whose names contain NAME

One kernel would join two nodes' connections to a volume into one device. So the first node uses NVMe/TCP and the others knbd and ublk, and
guests move in both directions. OXBOW_PVE is as for proxmox_test.py. Needs root and the guest kernel (tests/guest.py).
"""
import os
import pathlib
import shutil
import subprocess
import sys

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import guest  # noqa: E402
import harness  # noqa: E402
from attach.attach_kernel_test import UDEVD  # noqa: E402
from harness import MIB, expect, wait_until  # noqa: E402
from proxmox import proxmox_test  # noqa: E402
from proxmox.proxmox_test import DISK, proxmox, running_guest  # noqa: E402


def a_running_guests_device_has_grown_when_the_resize_returns():
    with proxmox() as (a, _, _), running_guest(a) as disk:
        for size_bytes in (16 * MIB, 24 * MIB, 32 * MIB):
            a.volume_resize(DISK, size_bytes, 1)
            expect(os.lseek(disk.file, 0, os.SEEK_END) == size_bytes and disk.write(b"a"), "the open device has not grown")
        expect(a.host.listed()[0]["by"] == "nvme", f"{a.host.listed()}")


def udev_tells_lvm_to_leave_a_guests_disk_alone():
    if not UDEVD:
        return print("SKIP udev is not installed (OXBOW_UDEVD)")
    os.makedirs("/run/udev/rules.d")
    shutil.copy(f"{harness.ROOT}/dist/55-oxbow-guests.rules", "/run/udev/rules.d")
    with subprocess.Popen([UDEVD]) as udev:
        try:
            wait_until(lambda: os.path.exists("/run/udev/control"), "udev's socket")
            with proxmox() as (a, _, _):
                os.symlink(f"{a.host.links}-guests", "/dev/oxbow-guests")
                number = os.stat(a.activate(a.allocate())).st_rdev
                noted = pathlib.Path(f"/run/udev/data/b{os.major(number)}:{os.minor(number)}")
                flag = "UDEV_DISABLE_PERSISTENT_STORAGE_RULES_FLAG=1"
                wait_until(lambda: noted.exists() and flag in noted.read_text(), "the flag on the device")
        finally:
            udev.terminate()
            pathlib.Path("/dev/oxbow-guests").unlink(missing_ok=True)
            shutil.rmtree("/run/udev", ignore_errors=True)
    return None


TESTS = [
    a_running_guests_device_has_grown_when_the_resize_returns,
    proxmox_test.a_live_migration_hands_the_disk_over_at_the_targets_first_write,
    proxmox_test.a_failed_migration_leaves_the_disk_with_the_source,
    proxmox_test.ha_fences_the_node_that_it_gave_up_on_although_that_still_writes,
    proxmox_test.a_guest_rolls_back_to_any_snapshot_with_its_ram_state,
    proxmox_test.a_template_is_read_on_every_node_and_its_linked_clones_outlive_it,
    proxmox_test.a_container_is_formatted_backed_up_from_a_snapshot_and_restarted_on_another_node,
    proxmox_test.disks_are_exported_and_imported_and_a_broken_stream_leaves_nothing,
    udev_tells_lvm_to_leave_a_guests_disk_alone,
]


def in_guest(name, *_):
    proxmox_test.TRANSPORTS[:] = ["nvme", "knbd", "ublk"]
    next(test for test in TESTS if test.__name__ == name)()


if __name__ == "__main__":
    settings = ("OXBOW_SCRATCH=/tmp", f"OXBOW_PVE={proxmox_test.SOURCES or ''}")
    guest.main(guest.booted(__file__, TESTS, "oxproxmox", 600, *settings), ("perl",), in_guest)
