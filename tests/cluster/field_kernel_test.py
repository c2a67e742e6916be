#!/usr/bin/python3
"""Mirrored volumes of three daemons beside a real Linux 6.12 (user-mode Linux): its NVMe/TCP host and `oxbow attach` as the client, its
device mapper as the disk that fails, its netem as the slow network.

    tests/cluster/field_kernel_test.py [NAME ...]      only the tests whose names contain NAME

Needs root and the guest kernel (tests/guest.py); without them it is skipped. The daemons run in the guest, too.
"""
import contextlib
import os
import random
import shutil
import subprocess
import sys
import time

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
from attach import attach_kernel_test as attach_kernel  # noqa: E402
import guest  # noqa: E402
import harness  # noqa: E402
from attach.attach_test import call, mounted  # noqa: E402
from cluster.field_test import no_refusals  # noqa: E402
from clusters import Node, cluster, kill_all, replicas_are_sound_and_equal, role_of, scrub_finds_nothing, start_all, volume_make, wait_healthy  # noqa: E402
from harness import MIB, expect, sleep_some, wait_until  # noqa: E402

KILLS = int(os.environ.get("OXBOW_KILLS", "6"))
GUEST_LIMIT_S = 280
POOL_BYTES = 256 * MIB
VOLUME_BYTES = 8 * MIB
SIZES = (POOL_BYTES,) * clusters.NODES


# ---- inside: the kernel's own host --------------------------------------------------------------------------------------


def kill_some(nodes, turn):
    """A replica, the home, all of them."""
    victims = (nodes[1:2], nodes[:1], nodes)[turn % 3]
    kill_all(victims)
    start_all(victims)


def attached_it_is_a_disk_with_ext4_whose_home_and_replicas_may_be_killed_under_load():
    rng = random.Random(60)
    with cluster(pool_bytes=SIZES) as (directory, nodes):
        home = nodes[0]
        volume_id = volume_make(home, size_bytes=96 * MIB)
        host = attach_kernel.GuestHost(directory, home.socket)
        done = host.attach("db", "--by", "nvme")
        controller = attach_kernel.controller_of(home.api.volume("db")["nqn"])
        call("mkfs.ext4", "-q", done["link"])
        with mounted(done["link"], "/tmp") as mountpoint:
            load = attach_kernel.fio_start(mountpoint)
            for turn in range(KILLS):
                sleep_some(rng, 0.3, 1.0)
                expect(load.poll() is None, "fio ended")
                kill_some(nodes, turn)
                wait_until(lambda: attach_kernel.attribute(controller, "state") == "live", "return of the connection", 60)
                expect(host.attach("db")["device"] == done["device"], "it is another device")
            attach_kernel.fio_end(load)
            shutil.copytree("/usr/include/linux", mountpoint + "/tree", symlinks=True)
        host.detach("db")
        again = host.attach("db")
        call("fsck.ext4", "-f", "-n", again["link"])
        with mounted(again["link"], "/tmp") as mountpoint:
            call("diff", "-r", "--no-dereference", "/usr/include/linux", mountpoint + "/tree")
        host.detach("db")
        host.expect_nothing("detached")
        primary = clusters.wait_primary(nodes)  # a restart that took long was a fail-over
        wait_healthy(primary)
        scrub_finds_nothing(primary, "db")
        replicas_are_sound_and_equal(nodes, volume_id)


# ---- inside: a disk that fails ------------------------------------------------------------------------------------------


class DmNode(Node):
    """Whose pool is on a device that can be told to fail."""

    def __init__(self, directory, index):
        super().__init__(directory, index, pool_path=f"/dev/mapper/p{index}")

    def pool_make(self, size_bytes):
        file = os.path.join(self.directory, "disk")
        with open(file, "wb") as disk:
            disk.truncate(size_bytes)
        self.sectors = size_bytes // 512
        self.loop = subprocess.run(["losetup", "--find", "--show", file], check=True, capture_output=True, text=True).stdout.strip()
        call("dmsetup", "create", "--noudevsync", self.pool, "--table", self.table("well"))
        call("dmsetup", "mknodes")
        self.api.call("POST", "/v1/pools", {"name": self.pool, "path": self.pool_path})

    def table(self, how):
        words = {"well": f"linear {self.loop} 0", "dead": "error", "writes fail": f"flakey {self.loop} 0 0 1000 1 error_writes",
                 "reads fail": f"flakey {self.loop} 0 0 1000 1 error_reads"}
        return f"0 {self.sectors} {words[how]}"

    def disk(self, how):
        call("dmsetup", "suspend", "--noflush", "--nolockfs", self.pool)
        call("dmsetup", "reload", self.pool, "--table", self.table(how))
        call("dmsetup", "resume", "--noudevsync", self.pool)


@contextlib.contextmanager
def failing_disks():
    with cluster(DmNode, SIZES) as (directory, nodes):
        home = nodes[0]
        volume_id = volume_make(home, size_bytes=VOLUME_BYTES)
        verifier = harness.Verifier(home, directory, 4096, VOLUME_BYTES)
        verifier.load_start("db", seed=1, depth=4)
        yield nodes, home, verifier, volume_id


def wait_out(home, pool):
    wait_until(lambda: role_of(home, pool) == "absent", f"a view without {pool}", 60, every_s=0.05)


def a_disk_that_fails_for_a_while_costs_its_copy_and_no_request_and_the_copy_comes_back():
    with failing_disks() as (nodes, home, verifier, volume_id):
        for victim, how in ((nodes[1], "writes fail"), (nodes[1], "dead"), (home, "writes fail"), (home, "dead")):
            began = time.monotonic()
            victim.disk(how)
            wait_out(home, victim.pool)
            out_s = time.monotonic() - began
            time.sleep(0.5)  # load without it
            victim.disk("well")
            print(f"NOTE {victim.pool}, {how}: out after {out_s:.1f} s, a member again {wait_healthy(home, 90):.1f} s after it was well")
        no_refusals(verifier.load_stop())
        verifier.check("db")
        scrub_finds_nothing(home, "db")
        replicas_are_sound_and_equal(nodes, volume_id)


def a_disk_of_the_home_that_cannot_be_read_is_read_elsewhere():
    with failing_disks() as (nodes, home, verifier, volume_id):
        home.disk("reads fail")
        time.sleep(2)  # load
        no_refusals(verifier.load_stop())
        verifier.check("db")
        home.disk("well")
        wait_healthy(home, 90)
        verifier.check("db")
        replicas_are_sound_and_equal(nodes, volume_id)


def a_disk_that_is_dead_for_good_is_replaced_by_a_fresh_pool_under_load():
    with failing_disks() as (nodes, home, verifier, volume_id):
        victim = nodes[1]
        victim.disk("dead")
        wait_out(home, "p1")
        path = os.path.join(victim.directory, "fresh")
        victim.api.call("POST", "/v1/pools", {"name": "fresh", "path": path, "size_bytes": POOL_BYTES})
        wait_until(lambda: any(n["name"] == "n1" and n["pool_count"] >= 1 for n in home.api.nodes()), "n1's pools")
        home.oxbow("replica", "remove", "db", "p1", "--yes")
        wait_until(lambda: home.oxbow("copy", "add", "db", "fresh", check=False).returncode == 0, "a copy in the fresh pool", 30, every_s=0.5)
        wait_healthy(home, 90)
        no_refusals(verifier.load_stop())
        expect(sorted(c["pool"] for c in clusters.mirror_of(home)["copies"]) == ["fresh", "p0", "p2"], f"{clusters.mirror_of(home)}")
        verifier.check("db")
        scrub_finds_nothing(home, "db")
        kill_all(nodes)
        said = {clusters.run_copy_print(p, volume_id) for p in (path, nodes[0].pool_path, nodes[2].pool_path)}
        expect(len(said) == 1, f"the copies differ: {said}")


# ---- inside: a slow network ---------------------------------------------------------------------------------------------


def a_network_of_fifty_milliseconds_is_slow_and_nothing_else():
    with cluster(pool_bytes=SIZES) as (directory, nodes):
        home = nodes[0]
        volume_id = volume_make(home, size_bytes=VOLUME_BYTES)
        verifier = harness.Verifier(home, directory, 4096, VOLUME_BYTES)
        verifier.load_start("db", seed=1, depth=16)
        epoch = clusters.mirror_of(home)["epoch"]
        call("tc", "qdisc", "add", "dev", "lo", "root", "netem", "delay", "50ms")
        time.sleep(8)  # longer than a silence that counts
        expect(clusters.mirror_of(home)["epoch"] == epoch, f"slow is not failed (V12): {clusters.mirror_of(home)}")
        nodes[1].restart()
        wait_healthy(home, 60)
        call("tc", "qdisc", "del", "dev", "lo", "root")
        no_refusals(verifier.load_stop())
        wait_healthy(home, 60)
        verifier.check("db")
        scrub_finds_nothing(home, "db")
        replicas_are_sound_and_equal(nodes, volume_id)


def a_network_that_is_gone_for_25_seconds_is_a_pause_and_the_file_system_stays_writable():
    with cluster(pool_bytes=SIZES) as (directory, nodes):
        home = nodes[0]
        volume_id = volume_make(home, size_bytes=24 * MIB)
        host = attach_kernel.GuestHost(directory, home.socket)
        disk = host.attach("db", "--by", "nvme")["link"]
        controller = attach_kernel.controller_of(home.api.volume("db")["nqn"])
        call("mkfs.ext4", "-q", "-e", "remount-ro", disk)
        with mounted(disk, "/tmp") as mountpoint:
            call("tc", "qdisc", "add", "dev", "lo", "root", "netem", "loss", "100%")
            writer = subprocess.Popen(["dd", "if=/dev/urandom", f"of={mountpoint}/file", "bs=256k", "count=8", "oflag=direct", "conv=fsync"])
            time.sleep(25)  # the moment is the test
            expect(attach_kernel.attribute(controller, "state") != "live", "the kernel has not noticed")
            expect(writer.poll() is None, "a write to nowhere has ended")
            call("tc", "qdisc", "del", "dev", "lo", "root")
            began = time.monotonic()
            expect(writer.wait(60) == 0, "a write failed")
            print(f"NOTE writes ended {time.monotonic() - began:.1f} s after the network was back")
            options = next(line.split()[3] for line in open("/proc/mounts", encoding="utf-8") if line.split()[1] == mountpoint)
            expect("rw" in options.split(","), f"mounted {options}")
        call("fsck.ext4", "-f", "-n", disk)
        host.detach("db")
        wait_healthy(home)
        replicas_are_sound_and_equal(nodes, volume_id)


TESTS = [
    attached_it_is_a_disk_with_ext4_whose_home_and_replicas_may_be_killed_under_load,
    a_disk_that_fails_for_a_while_costs_its_copy_and_no_request_and_the_copy_comes_back,
    a_disk_of_the_home_that_cannot_be_read_is_read_elsewhere,
    a_disk_that_is_dead_for_good_is_replaced_by_a_fresh_pool_under_load,
    a_network_of_fifty_milliseconds_is_slow_and_nothing_else,
    a_network_that_is_gone_for_25_seconds_is_a_pause_and_the_file_system_stays_writable,
]


def in_guest(name, *_):
    next(test for test in TESTS if test.__name__ == name)()


if __name__ == "__main__":
    guest.main(guest.booted(__file__, TESTS, "oxfieldk", GUEST_LIMIT_S, f"OXBOW_KILLS={KILLS}", "OXBOW_SCRATCH=/tmp"),
               ("nvme", "fio", "mkfs.ext4", "losetup", "dmsetup", "tc"), in_guest)
