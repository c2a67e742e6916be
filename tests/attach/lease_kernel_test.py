#!/usr/bin/python3
"""Leases under the NVMe/TCP and ublk drivers of a real Linux 6.12; the daemons run in the guest.

    tests/attach/lease_kernel_test.py [NAME ...]      only the tests whose names contain NAME

Needs root and the guest kernel (tests/guest.py); without them it is skipped.
"""
import mmap
import os
import subprocess
import sys

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import guest  # noqa: E402
from attach import hand_over_test  # noqa: E402
from attach.attach_kernel_test import ADDRESS, GuestHost, connections, host_and_daemon, read  # noqa: E402
from attach.lease_test import can_write  # noqa: E402
from cluster.field_kernel_test import SIZES  # noqa: E402
from clusters import cluster, volume_make, wait_known  # noqa: E402
from harness import MIB, expect, new_id, wait_until  # noqa: E402
from frontends.paths_kernel_test import wait_paths  # noqa: E402

LEASE = "/v1/volumes/db/lease"


class Device:
    """Held open, as a mount would hold it."""

    def __init__(self, path):
        self.file, self.block = os.open(path, os.O_RDWR | os.O_DIRECT), mmap.mmap(-1, 4096)

    def write(self, byte):
        self.block[:] = byte * 4096
        try:
            return os.pwrite(self.file, self.block, 0) == 4096
        except OSError:
            return False

    def first_byte(self):
        os.preadv(self.file, [self.block], 0)
        return self.block[:1]

    def close(self):
        os.close(self.file)


def revoked_and_attached_anew(host, daemon, way):
    old = Device(host.attach("db", "--exclusive", "--by", way)["device"])
    daemon.restart()
    expect(old.write(b"a"), "the holder cannot write after a restart")
    daemon.api.call("DELETE", LEASE)
    expect(not old.write(b"x"), "a revoked device was written to")
    daemon.restart()
    expect(not old.write(b"x"), "a revoked device was written to after a restart")
    expect(host.listed()[0]["state"] == "revoked", f"{host.listed()}")
    old.close()
    new = Device(host.attach("db", "--exclusive", "--by", way)["device"])
    expect(new.first_byte() == b"a" and new.write(b"b"), "a refused write came back, or the new device cannot write")
    new.close()


def a_revoked_nvme_device_fails_for_good_and_the_host_can_attach_anew():
    with host_and_daemon("db") as (host, daemon):
        revoked_and_attached_anew(host, daemon, "nvme")


def a_revoked_ublk_device_fails_for_good_and_the_host_can_attach_anew():
    with host_and_daemon("db") as (host, daemon):
        revoked_and_attached_anew(host, daemon, "ublk")


def a_device_without_a_lease_never_writes_again_once_another_host_has_had_one():
    with host_and_daemon("db", options=(f"--nvme=tcp:{ADDRESS}", "--nvme-insecure")) as (host, daemon):
        host.socket = "/tmp/no-daemon"  # with the API, it would take a lease
        for way, attach, detach in (
                ("nvme", lambda: host.attach("db", "--at", ADDRESS), lambda: host.detach("db")),
                ("ublk", lambda: daemon.oxbow("ublk", "attach", "db"), lambda: daemon.oxbow("ublk", "detach", "db"))):
            path = attach()["device"]
            old = Device(path)
            daemon.restart()
            expect(old.write(b"a"), f"{way}: it cannot write after a restart")
            with open(f"/sys/block/{os.path.basename(path)}/queue/write_cache", encoding="ascii") as cache:
                expect(cache.read() == "write back\n", f"{way}: this machine's kernel does not count as local")
            claim = {"claim": new_id()}
            daemon.api.call("POST", LEASE, {**claim, "force": True})
            daemon.api.call("POST", LEASE + "/release", claim)
            daemon.restart()
            expect(not old.write(b"x"), f"{way}: it has written after another host's lease")
            old.close()
            detach()
            new = Device(attach()["device"])
            expect(new.first_byte() == b"a" and new.write(b"b"), f"{way}: a refused write came back, or the new device cannot write")
            new.close()
            detach()


def a_held_volume_refuses_devices_that_are_made_by_hand():
    with host_and_daemon("db") as (_, daemon):
        daemon.api.call("POST", LEASE, {"claim": new_id()})
        address, port = ADDRESS.split(":")
        by_nvme = subprocess.run(["nvme", "connect", "-t", "tcp", "-a", address, "-s", port, "-n", daemon.api.volume("db")["nqn"]],
                                 capture_output=True, check=False)
        expect(by_nvme.returncode != 0 and not connections(), "a host without the lease connected")
        expect("lease refuses" in daemon.oxbow("ublk", "attach", "db", check=False).stderr, "a device without the lease was made")


def a_holder_authenticates_under_its_own_name_beside_other_volumes():
    with host_and_daemon("db", "plain") as (host, daemon):
        host.attach("plain")
        name = read("/etc/nvme/hostnqn" if os.path.exists("/etc/nvme/hostnqn") else host.state + "/hostnqn")
        with open("/tmp/secret", "w", encoding="ascii") as file:
            file.write(daemon.oxbow("volume", "allow", "db", name, "--generate-secret")["secret"] + "\n")
        host.refused("attach", "db", "--exclusive")
        expect(daemon.api.call("GET", LEASE)["mode"] == "none", "a failed attach kept the lease")
        host.attach("db", "--exclusive", "--secret-file", "/tmp/secret")
        expect(daemon.api.call("GET", "/v1/nvme?volume=db")["associations"][0]["is_authenticated"], "it did not authenticate")


def the_holder_follows_the_primary_and_loses_every_path_when_it_is_revoked():
    with cluster(pool_bytes=SIZES) as (directory, nodes):
        volume_make(nodes[0], size_bytes=24 * MIB)
        for node in nodes:
            wait_known(node)
        host, nqn = GuestHost(directory, nodes[1].socket), nodes[0].api.volume("db")["nqn"]
        device = Device(host.attach("db", "--exclusive")["device"])
        for primary in (nodes[2], nodes[0]):
            nodes[1].api.call("POST", "/v1/volumes/db/move", {"node": primary.name})
            wait_paths(nqn, primary)
            expect(device.write(b"a"), "the holder cannot write to a new primary")
        nodes[2].api.call("DELETE", LEASE)
        expect(not device.write(b"x"), "a revoked device was written to")
        wait_until(lambda: not connections(), "end of every path")
        device.close()
        host.detach("db")
        host.expect_nothing("detached")


def handed_over(way):
    """The primary is a third node. The target's daemon restarts before the first write."""
    with cluster(pool_bytes=SIZES) as (directory, nodes):
        volume_make(nodes[0], size_bytes=24 * MIB)
        for node in nodes:
            wait_known(node)
        nodes[1].oxbow("lease", "take", "db")
        source = hand_over_test.guest(nodes[1])
        host = GuestHost(directory, nodes[2].socket)
        target = Device(host.attach("db", "--incoming", "--by", way)["device"])
        nodes[2].restart()
        source.pwrite(b"s" * 4096, 0)
        expect(target.first_byte() == b"s" and can_write(source), "the target cannot read, or has taken the lease")
        expect(target.write(b"t") and not can_write(source), "the wrong side writes")
        source.shutdown()
        nodes[1].oxbow("lease", "take", "db", "--incoming")
        expect(target.write(b"t") and can_write(hand_over_test.guest(nodes[1])) and not target.write(b"x"), "it did not migrate back")
        target.close()
        host.detach("db")


def an_incoming_nvme_device_takes_the_lease_at_its_first_write():
    handed_over("nvme")


def an_incoming_ublk_device_takes_the_lease_at_its_first_write():
    handed_over("ublk")


TESTS = [
    a_revoked_nvme_device_fails_for_good_and_the_host_can_attach_anew,
    a_revoked_ublk_device_fails_for_good_and_the_host_can_attach_anew,
    a_device_without_a_lease_never_writes_again_once_another_host_has_had_one,
    a_held_volume_refuses_devices_that_are_made_by_hand,
    a_holder_authenticates_under_its_own_name_beside_other_volumes,
    the_holder_follows_the_primary_and_loses_every_path_when_it_is_revoked,
    an_incoming_nvme_device_takes_the_lease_at_its_first_write,
    an_incoming_ublk_device_takes_the_lease_at_its_first_write,
]


def in_guest(name, *_):
    next(test for test in TESTS if test.__name__ == name)()


if __name__ == "__main__":
    guest.main(guest.booted(__file__, TESTS, "oxlease", 200, "OXBOW_SCRATCH=/tmp"), ("nvme",), in_guest)
