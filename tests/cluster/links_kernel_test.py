#!/usr/bin/python3
"""The stories of links_test.py with the clients of a real Linux 6.12 (user-mode Linux). The daemons and etcd run in the guest too.

    tests/cluster/links_kernel_test.py [NAME ...]      only the tests whose names contain NAME
"""
import functools
import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import guest  # noqa: E402
from attach.attach_kernel_test import GuestHost  # noqa: E402
from attach.lease_kernel_test import Device  # noqa: E402
from cluster import links_test  # noqa: E402


class KernelClient:
    def __init__(self, by, directory, node):
        self.host = GuestHost(directory, node.socket)
        self.device = Device(self.host.attach("db", "--by", by)["device"])

    def write(self, data):
        self.device.block[:] = data
        os.pwrite(self.device.file, self.device.block, 0)

    def read(self):
        self.device.block[:] = bytes(links_test.BLOCK)
        os.preadv(self.device.file, [self.device.block], 0)
        return self.device.block[:]

    def close(self):
        self.device.close()
        self.host.detach("db")


def test_of(by, story):
    test = functools.partial(story, functools.partial(KernelClient, by))
    test.__name__ = f"{by}_when_{story.__name__}"
    return test


TESTS = [test_of(by, story) for by in ("nvme", "ublk") for story in links_test.STORIES]


def in_guest(name, *_):
    os.makedirs("/run/lock", exist_ok=True)
    next(test for test in TESTS if test.__name__ == name)()
    guest.call("umount", "/run/netns")  # which `ip netns` has mounted


if __name__ == "__main__":
    guest.main(guest.booted(__file__, TESTS, "oxlinks", 900, "OXBOW_SCRATCH=/tmp"), ("nvme", "etcd"), in_guest)
