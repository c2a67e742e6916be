#!/usr/bin/python3
"""Attached volumes beside a multipathd that takes every device, under a real Linux 6.12. Nothing outside the guest is changed.

tests/attach/multipathd_kernel_test.py [NAME ...]      only the tests whose names contain NAME

Needs root, the guest kernel (tests/guest.py), udev, lvm2 and multipath-tools.
"""

import contextlib
import glob
import os
import pathlib
import subprocess
import sys

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import guest  # noqa: E402
from attach.neighbours_kernel_test import FILTERS, host_with_lvm, output, udev_running  # noqa: E402
from harness import MIB, expect, wait_until  # noqa: E402


@contextlib.contextmanager
def multipathd_running():
    # The kernel of the guest has no other selector.
    pathlib.Path("/etc/multipath.conf").write_text('defaults {\nfind_multipaths no\npath_selector "round-robin 0"\n}\n'
                                                   'blacklist_exceptions {\nproperty ".*"\n}\n')
    with subprocess.Popen(["multipathd", "-d"]) as daemon:
        try:
            wait_idle()
            yield
        finally:
            daemon.terminate()


def wait_idle():
    show = ["multipathd", "show", "daemon"]
    wait_until(lambda: "idle" in subprocess.run(show, capture_output=True, text=True, check=False).stdout, "multipathd")


def holders(device):
    """After multipathd has been asked to take it."""
    name = os.path.basename(os.path.realpath(device))
    output("udevadm", "settle")
    wait_idle()
    subprocess.run(["multipathd", "add", "path", name], check=False, timeout=60)
    output("udevadm", "settle")
    return glob.glob(f"/sys/block/{name}/holders/*")


def multipathd_leaves_volumes_alone_and_without_the_filter_takes_them():
    with host_with_lvm() as (host, daemon), udev_running("dist/*.rules"):
        daemon.api.volume_create("db", 16 * MIB)
        with multipathd_running():
            for by in ("nvme", "knbd", "ublk", "nbd"):
                device = host.attach("db", "--by", by)["device"]
                expect(not holders(device), f"by {by}, multipathd has taken the volume")
                output("mkfs.ext4", "-q", "-F", device)
                output("udevadm", "settle")
                host.detach("db")
        output(FILTERS, "remove")
        with multipathd_running():
            device = host.attach("db", "--by", "nvme")["device"]
            expect(holders(device), "multipathd needs no filter, so this test shows nothing")
        output("multipath", "-F")
        output("udevadm", "settle")
        host.detach("db")


TESTS = [multipathd_leaves_volumes_alone_and_without_the_filter_takes_them]


def in_guest(name, *_):
    next(test for test in TESTS if test.__name__ == name)()


if __name__ == "__main__":
    os.environ.setdefault("OXBOW_GUEST_OPTIONS", "nvme_core.multipath=N")  # multipathd takes no device that has native multipath
    guest.main(guest.booted(__file__, TESTS, "oxmultipath", 200), ("lvm", "udevadm", "mkfs.ext4", "nbdfuse", "multipathd"), in_guest)
