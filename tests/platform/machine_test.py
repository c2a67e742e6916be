#!/usr/bin/python3
"""Ordinary machines: disks that change names, wear out or fill up, pool files on ZFS, and wrong clocks. Needs root.

    tests/platform/machine_test.py [NAME ...]

The disks are loop devices. The daemon sees them in a /dev and a /sys/dev/block of its own, and its smartctl is a script.
"""
import contextlib
import itertools
import json
import os
import pathlib
import re
import shutil
import stat
import sys

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
from api import api_test  # noqa: E402
from daemon import checksum_test  # noqa: E402
import harness  # noqa: E402
from harness import MIB, Gone, Refused, expect, wait_until  # noqa: E402
from outputs import Outputs  # noqa: E402

DECADE_S = 3650 * 86400
OWN_DEVICES = 'mount --bind /dev/shm "$0/dev/shm" && mount --rbind "$0/dev" /dev && mount --bind "$0/block" /sys/dev/block && exec "$@"'
OWN_COUNTERS = 'for f in stat meminfo $$/net; do mount --bind "$0/${f##*/}" /proc/$f || exit; done; exec "$@"'


def preloaded(library, *settings):
    return ["env", f"LD_PRELOAD={harness.BUILD}/tests/platform/lib{library}.so", *settings]


def attention(daemon):
    """What `status --check` prints if it fails."""
    done = daemon.cli("status", "--check", status=None)
    return done.stdout if done.returncode else ""


class Machine:
    def __init__(self, directory, stack):
        self.root, self.stack, self.loops = pathlib.Path(directory, "machine"), stack, {}
        self.root.mkdir()
        smartctl = self.root / "smartctl"
        smartctl.write_text(f'#!/bin/sh\necho "$@" >>{self.root}/asked\ncat {self.root}/answer\nexit 64\n')
        smartctl.chmod(0o755)
        self.daemon = harness.Daemon(directory, started_by=["env", f"PATH={self.root}:{os.environ['PATH']}",
                                                            "unshare", "--mount", "sh", "-c", OWN_DEVICES, str(self.root)])
        stack.callback(self.switch_off)

    def loop(self, disk):
        if disk not in self.loops:
            self.loops[disk] = self.stack.enter_context(harness.loop_device(f"{self.root}/{disk}.img", 64 * MIB))
        return self.loops[disk]

    def switch_off(self):
        if self.daemon.process and self.daemon.process.poll() is None:
            self.daemon.stop()

    def clone(self, disk, other):
        self.switch_off()
        harness.run("dd", f"if={self.loop(disk)}", f"of={self.loop(other)}", "bs=1M", "iflag=direct", "oflag=direct", "status=none")

    def boot(self, links=True, **disks):
        """With those disks under those kernel names. The one called "volume" is an attached volume."""
        self.switch_off()
        for part in ("dev", "block", "sys"):
            shutil.rmtree(self.root / part, ignore_errors=True)
        for part in ("dev/shm", "dev/disk/by-id", "block"):
            (self.root / part).mkdir(parents=True)
        for name in ("null", "urandom"):
            os.mknod(self.root / "dev" / name, stat.S_IFCHR | 0o666, os.stat(f"/dev/{name}").st_rdev)
        for name, disk in disks.items():
            number = os.stat(self.loop(disk)).st_rdev
            os.mknod(self.root / "dev" / name, stat.S_IFBLK | 0o600, number)
            if links:
                (self.root / f"dev/disk/by-id/ata-{disk}").symlink_to(f"../../{name}")
            device = self.root / "sys" / name / "device"
            device.mkdir(parents=True)
            (device / "vendor").write_text("ATA     \n")
            (device / "model").write_text("Oxbow volume\n" if disk == "volume" else "Example         \n")
            (device / "vpd_pg80").write_bytes(b"\0\x80\0\x0a    SN-123")
            (self.root / f"block/{os.major(number)}:{os.minor(number)}").symlink_to(device.parent)
        self.daemon.process = self.daemon.spawn()
        return wait_until(self.pools, "first attempt at each pool")["pools"]

    def pools(self):
        with contextlib.suppress(Gone, Refused):
            was_ready = self.daemon.is_ready()  # before that, an empty list means nothing
            answer = self.daemon.api.call("GET", "/v1/pools")
            is_tried = all(p["state"] == "open" or p["conditions"] for p in answer["pools"])
            return answer if is_tried and (answer["pools"] or was_ready) else None
        return None

    def expect_pool_at(self, path, links=True, **disks):
        pool = self.boot(links, **disks)[0]
        found = pool["path"] if pool["state"] == "open" else None
        expect(found == path, f"with {disks} the pool is at {found}, not {path}: {pool['conditions']}")
        return pool

    def pool_list_edit(self, edit):
        self.switch_off()
        path = pathlib.Path(self.daemon.data_dir, "pools.json")
        listed = json.loads(path.read_text())
        edit(listed["pools"][0])
        path.write_text(json.dumps(listed))


@contextlib.contextmanager
def machine(name="sdb", links=True):
    """With the pool p on the disk "ours"."""
    with harness.scratch_dir() as directory, contextlib.ExitStack() as stack:
        m = Machine(directory, stack)
        m.boot(links, **{name: "ours"})
        m.daemon.cli("pool", "create", f"/dev/{name}", "--name", "p")
        yield m


# ---- names ----

def a_pool_follows_its_disk_and_not_a_clone_that_has_got_its_name():
    with machine() as m:
        m.clone("ours", "clone")
        m.expect_pool_at(None, sda="clone", sdb="blank")
        m.daemon.arguments = ["--pool", "p=/dev/sdb"]
        m.expect_pool_at("/dev/disk/by-id/ata-ours", sda="ours", sdb="clone")
        m.expect_pool_at("/dev/disk/by-id/ata-ours", sdb="blank", sdc="ours")
        m.daemon.wait_ready()


def a_pool_that_an_older_release_listed_by_its_kernel_name_is_found():
    with machine() as m:
        m.pool_list_edit(lambda pool: pool.pop("link"))
        m.expect_pool_at("/dev/sdb", sdb="ours")
        m.pool_list_edit(lambda pool: pool.pop("link"))  # it was learnt again
        m.expect_pool_at("/dev/disk/by-id/ata-ours", sda="ours", sdb="blank")


def without_links_neither_a_volume_nor_an_older_clone_nor_one_of_two_is_taken():
    with machine("nvme0n1", links=False) as m:
        m.clone("ours", "volume")
        m.clone("ours", "clone")
        m.expect_pool_at(None, False, nvme0n1="volume")
        m.expect_pool_at(None, False, nvme1n1="volume")
        pool = m.expect_pool_at(None, False, nvme1n1="ours", nvme2n1="clone")
        expect(pool["conditions"][0]["reason"] == "DuplicateUuid", f"{pool['conditions']}")
        m.expect_pool_at("/dev/nvme1n1", False, nvme0n1="volume", nvme1n1="ours")
        m.pool_list_edit(lambda pool: pool.update(checkpoint=pool["checkpoint"] + 1000))
        m.expect_pool_at(None, False, nvme2n1="clone")
        pool = m.expect_pool_at(None, False, nvme1n1="clone")
        expect("oxbow pool import /dev/nvme1n1" in pool["conditions"][0]["hint"], f"{pool['conditions']}")
        m.daemon.cli("pool", "import", "/dev/nvme1n1")
        m.daemon.wait_ready()


def a_pool_file_works_on_zfs():
    with harness.scratch_dir() as directory, harness.running_daemon(directory, started_by=preloaded("other_statx", "OXBOW_ZFS=1")) as d:
        d.cli("pool", "create", f"{directory}/pool", "--name", "p", "--size", "64M")
        d.api.call("POST", "/v1/volumes", {"name": "v", "size_bytes": MIB})
        d.qemu_io("v", "write -P 7 512 512", "flush")
        d.restart()
        d.qemu_io("v", "read -P 7 512 512")


# ---- warnings ----

def a_disk_that_reports_errors_needs_attention_until_they_are_cleared_and_again_when_they_grow():
    def boot_with(count):
        pending = {"id": 197, "name": "Current_Pending_Sector", "raw": {"value": count, "string": str(count)}}
        (m.root / "answer").write_text(json.dumps({"smart_status": {"passed": True}, "ata_smart_attributes": {"table": [pending]}}))
        m.boot(sdb="ours")

    with machine() as m:
        boot_with(8)
        wait_until(lambda: "its disk, /dev/sdb, reports 8 media errors" in attention(m.daemon), "warning", every_s=0.2)
        expect('reason="DiskReportsErrors"} 1' in m.daemon.cli("metrics").stdout, "no metric")
        outputs = Outputs(m.daemon)
        outputs.condition_begins("DiskUnhealthy")
        asked = set((m.root / "asked").read_text().splitlines())
        expect(asked == {"--json --nocheck=standby --device=sat --info --health --attributes --log=devstat,7 /dev/sdb"}, f"{asked}")
        m.daemon.cli("pool", "clear-errors", "p")
        outputs.condition_ends("DiskUnhealthy")
        wait_until(lambda: not attention(m.daemon), "end of the warning", every_s=0.2)
        boot_with(9)
        wait_until(lambda: "reports 9 media errors" in attention(m.daemon), "second warning", every_s=0.2)


def a_pool_shows_its_disk_and_a_hot_one_is_not_called_failing():
    def boot_with(warnings, wear_percent, celsius):
        (m.root / "answer").write_text(json.dumps({
            "model_name": "Example SSD 1 TB", "smart_status": {"passed": not warnings, "nvme": {"value": warnings}},
            "temperature": {"current": celsius}, "nvme_smart_health_information_log": {"percentage_used": wear_percent}}))
        m.boot(sdb="ours")
        return wait_until(lambda: (p := m.pools()["pools"][0])["disk"]["temperature_celsius"] == celsius and p, "report", every_s=0.2)

    with machine() as m:
        from_sysfs = {"model": "Example", "serial": "SN-123", "wear_percent": None, "temperature_celsius": None}
        wait_until(lambda: m.pools()["pools"][0]["disk"] == from_sysfs, "model from sysfs", every_s=0.2)
        pool = boot_with(2, 0, 84)
        expect([c["reason"] for c in pool["conditions"]] == ["DiskHot"] and pool["health"] == "healthy", f"{pool}")
        said = attention(m.daemon)
        expect("its disk, /dev/sdb, is too hot (84 C)" in said and "ool it" in said and "replace" not in said, said)
        expect('reason="DiskHot"} 1' in m.daemon.cli("metrics").stdout, "no metric")
        outputs = Outputs(m.daemon)
        outputs.condition_begins("DiskHot")
        shown = m.daemon.cli("pool", "show", "p").stdout
        expect(re.findall(r"^Disk .*?  +(.*)", shown, re.M) == ["Example SSD 1 TB", "SN-123", "0", "84"], shown)
        expect(api_test.Checker(m.daemon.api).call("GET", "/v1/health/cluster")["pools"][0]["disk"] == pool["disk"], "another disk")
        expect([c["reason"] for c in boot_with(2, 95, 85)["conditions"]] == ["DiskWorn", "DiskHot"], "one condition hides the other")
        expect(not boot_with(0, 0, 40)["conditions"], "it is still hot")
        outputs.condition_ends("DiskHot")


def every_node_shows_the_load_of_each_machine_and_nulls_for_one_that_is_away():
    def machines(path="/v1/nodes"):
        return {n["name"]: n["machine"] for n in api_test.Checker(first.api).call("GET", path)["nodes"]}

    def counters_write():
        """Three quarters of the time are busy. Only the ratios are certain, whenever the daemon looks."""
        step = next(steps)
        cpu = f"cpu  {20 * step} 0 {10 * step} {5 * step} {5 * step} 0 0 0 {step} 0\ncpu0 1\ncpu1 1\ncpu2 1\nintr 5\n"
        for name, text in (("stat", cpu),
                           ("net/dev", f"Inter-|\n lo: {step << 40} 0 0 0 0 0 0 0 {step << 40}\n fake0:{step << 20} 1 0 0 0 0 0 0 0 1\n")):
            with open(f"{directory}/{name}", "r+" if step > 1 else "w") as file:
                file.write(text)

    steps = itertools.count(1)
    with harness.scratch_dir() as directory:
        os.mkdir(f"{directory}/net")
        counters_write()
        pathlib.Path(directory, "meminfo").write_text("MemTotal:  4194304 kB\nMemFree:  1 kB\nMemAvailable:  1048576 kB\n")
        other = clusters.Node(directory, 1)
        other.started_by = ["unshare", "--mount", "sh", "-c", OWN_COUNTERS, directory]
        with harness.running(clusters.Node(directory, 0)) as first:
            with harness.running(other):
                load = wait_until(lambda: counters_write() or (m := machines().get("n1")) and m["network_received_bytes_per_s"] and m,
                                  "rates", every_s=0.2)
                del load["network_received_bytes_per_s"]
                expect(load == {"cpu_count": 3, "cpu_percent": 75, "memory_bytes": 4096 * MIB, "memory_available_bytes": 1024 * MIB,
                                "network_sent_bytes_per_s": 0}, f"{load}")
                expect(machines("/v1/health/cluster")["n0"]["cpu_count"] == os.cpu_count(), "another number of CPUs")
            wait_until(lambda: set(machines()["n1"].values()) == {None}, "nulls", every_s=0.2)


def a_system_disk_that_fills_up_needs_attention_on_every_node():
    with harness.scratch_dir() as directory, harness.small_file_system(directory, "64m") as small:
        shared = f"sqlite:{directory}/metastore.db"
        with harness.running(clusters.Node(small, 0, metastore=shared)) as full, harness.running(clusters.Node(directory, 1)) as other:
            wait_until(lambda: clusters.all_are_alive([full, other]) and not attention(other), "healthy cluster", every_s=0.1)
            pathlib.Path(small, "log").write_bytes(bytes(shutil.disk_usage(small).free - 4 * MIB))
            for node in (full, other):
                wait_until(lambda n=node: "node n0: the file system of its data directory is running out of space" in attention(n),
                           "warning", every_s=0.2)
            expect("oxbow_system_disk_nearly_full 1" in full.cli("metrics").stdout, "no metric")
            expect("oxbow_system_disk_nearly_full 0" in other.cli("metrics").stdout, "a metric for the wrong node")
            outputs = Outputs(other)
            outputs.condition_begins("SystemDiskNearlyFull")
            os.unlink(f"{small}/log")
            outputs.condition_ends("SystemDiskNearlyFull")
            wait_until(lambda: not attention(other), "end of the warning", every_s=0.2)


# ---- clocks ----

def clock_set(daemon, offset_s):
    daemon.stop()
    daemon.started_by = preloaded("other_clock", f"OXBOW_CLOCK_S={offset_s}")
    daemon.start()


def every_node_names_the_one_whose_clock_is_wrong():
    with clusters.cluster(pool_bytes=(64 * MIB,) * 3, alive=True) as (_, nodes):
        clock_set(nodes[1], -9 * 3600)
        for node in nodes:
            wait_until(lambda n=node: re.findall(r"node (\w+): its clock is (.*) the", attention(n)) == [("n1", "9 hours behind")],
                       f"warning on {node.name}", every_s=0.1)
            skew_s = re.search(r'^oxbow_node_clock_skew_seconds{node="n1"} (.*)', node.cli("metrics").stdout, re.M)[1]
            expect(round(float(skew_s) / 3600) == -9, f"{skew_s} s")
        api_test.Checker(nodes[0].api).call("GET", "/v1/health/cluster")
        clock_set(nodes[1], 0)
        wait_until(lambda: not attention(nodes[0]), "end of the warning", every_s=0.1)


def events_are_kept_and_followed_after_the_clock_was_set_back():
    def events(after=0):
        return daemon.api.call("GET", f"/v1/events?after={after}")["events"]

    ahead = preloaded("other_clock", f"OXBOW_CLOCK_S={DECADE_S}")
    with harness.scratch_dir() as directory, harness.running_daemon(directory, started_by=ahead) as daemon:
        daemon.cli("pool", "create", f"{directory}/pool", "--name", "p", "--size", "64M")
        last_id = events()[-1]["id"]
        clock_set(daemon, 0)
        daemon.api.call("POST", "/v1/volumes", {"name": "v", "size_bytes": MIB})
        expect(any(e["event"] == "volume.created" for e in events(last_id)), "a follower sees nothing new")
        wait_until(lambda: any(e["event"] == "pool.created" for e in events()), "earlier events")


def a_checksum_error_starts_a_scrub_of_a_volume_that_was_made_under_a_clock_far_ahead():
    with checksum_test.local_volume() as (daemon, path):
        daemon.api.call("DELETE", "/v1/volumes/db")
        clock_set(daemon, DECADE_S)
        daemon.api.volume_create("db", MIB)
        checksum_test.fill(daemon)
        clock_set(daemon, 0)
        checksum_test.flip(path, 7)
        expect(checksum_test.unreadable(daemon) == [7], "the damage is not seen")
        checksum_test.next_scrub(daemon)


def the_metrics_say_whether_the_last_backup_failed_whatever_the_clock_said_before():
    def back_up(name, fails):
        packs = pathlib.Path(folder, "volumes", daemon.api.volume("db")["id"], "packs")
        daemon.qemu_io("db", f"write -P {ord(name)} 0 64k")
        if fails:
            packs.rename(f"{folder}.packs")
            packs.touch()
        daemon.cli("backup", "create", "db", name, "--wait", status=int(fails))
        if fails:
            packs.unlink()
            os.rename(f"{folder}.packs", packs)
        wait_until(lambda: re.search(rf"^oxbow_backup_last_failed.* {int(fails)}$", daemon.cli("metrics").stdout, re.M), "metric")

    with checksum_test.local_volume() as (daemon, path):
        folder = f"{path}.target"
        os.mkdir(folder)
        clock_set(daemon, DECADE_S)
        daemon.cli("target", "add", "t", f"file://{folder}", "--no-encrypt")
        back_up("a", False)
        clock_set(daemon, 0)
        back_up("b", True)
        back_up("c", False)


def a_standby_follows_again_once_a_backup_from_the_future_is_deleted():
    def back_up(name):
        daemon.qemu_io("db", f"write -P {ord(name)} 0 64k")
        daemon.cli("backup", "create", "db", name, "--wait")

    with checksum_test.local_volume() as (daemon, path):
        os.mkdir(f"{path}.target")
        daemon.cli("target", "add", "t", f"file://{path}.target", "--no-encrypt")
        back_up("a")
        clock_set(daemon, DECADE_S)
        back_up("b")
        daemon.cli("backup", "restore", "db", "spare", "--standby", "--interval", "1h", "--wait")
        clock_set(daemon, 0)
        daemon.cli("backup", "delete", "db@b", "--yes")
        back_up("c")
        daemon.cli("volume", "promote", "spare", "--yes")
        daemon.qemu_io("spare", f"read -P {ord('c')} 0 64k")


TESTS = [
    a_pool_follows_its_disk_and_not_a_clone_that_has_got_its_name,
    a_pool_that_an_older_release_listed_by_its_kernel_name_is_found,
    without_links_neither_a_volume_nor_an_older_clone_nor_one_of_two_is_taken,
    a_pool_file_works_on_zfs,
    a_disk_that_reports_errors_needs_attention_until_they_are_cleared_and_again_when_they_grow,
    a_pool_shows_its_disk_and_a_hot_one_is_not_called_failing,
    every_node_shows_the_load_of_each_machine_and_nulls_for_one_that_is_away,
    a_system_disk_that_fills_up_needs_attention_on_every_node,
    every_node_names_the_one_whose_clock_is_wrong,
    events_are_kept_and_followed_after_the_clock_was_set_back,
    a_checksum_error_starts_a_scrub_of_a_volume_that_was_made_under_a_clock_far_ahead,
    the_metrics_say_whether_the_last_backup_failed_whatever_the_clock_said_before,
    a_standby_follows_again_once_a_backup_from_the_future_is_deleted,
]

if __name__ == "__main__":
    if os.geteuid():
        harness.skip("it needs root")
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
