#!/usr/bin/python3
"""The Proxmox VE storage plugin against three real daemons, called in the order in which qemu-server and pve-container call it.

    tests/proxmox/proxmox_test.py [NAME ...]       only the tests whose names contain NAME

OXBOW_PVE names a folder with checkouts of Proxmox's pve-storage and pve-common. The plugin is then called through their modules, and
only the cluster file system is a stand-in (pmxcfs/). Without it, stand_in/ takes their place. Needs root, FUSE and loop devices.
"""
import contextlib
import json
import os
import pathlib
import shlex
import struct
import subprocess
import sys

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import harness  # noqa: E402
from attach.attach_test import Host, call, mounted  # noqa: E402
from attach.lease_kernel_test import Device  # noqa: E402
from clusters import Node, cluster  # noqa: E402
from harness import GIB, MIB, expect, wait_until  # noqa: E402

HERE = os.path.dirname(os.path.abspath(__file__))
PLUGIN_DIR = os.path.join(harness.ROOT, "deploy", "proxmox")
SOURCES = os.environ.get("OXBOW_PVE")
MODULES = [f"{SOURCES}/pve-storage/src", f"{SOURCES}/pve-common/src"] if SOURCES else [f"{HERE}/stand_in"]
STORAGES = "oxbow: ox\n\toxbow-prefix lab\n\noxbow: two\n\toxbow-prefix lab-2\n\toxbow-replicas 2\n\toxbow-min-in-sync 2\n"
TRANSPORTS = ["nbd"] * 3  # of each node
DISK_KIB = 8192
DISK = "ox:vm-100-disk-0"


class Died(Exception):
    """The text is what Proxmox's task log would have."""


class Pve:
    """A Proxmox node beside a daemon. Its attributes are the functions of PVE::Storage, without their first argument."""

    def __init__(self, directory, daemon, transport):
        self.daemon, self.name, self.log = daemon, f"pve{daemon.index}", []
        self.directory, self.etc = pathlib.Path(directory, self.name), pathlib.Path(directory, "etc-pve")
        self.host = Host(self.directory, daemon.socket)
        (self.directory / "bin").mkdir(parents=True, exist_ok=True)
        for kind in ("qemu-server", "lxc"):
            (self.etc / "nodes" / self.name / kind).mkdir(parents=True, exist_ok=True)
        # The nodes share this machine, so each one's command gets its own daemon, records and links.
        oxbow, places = shlex.join(self.host.command()[:5]), shlex.join(self.host.command()[5:])
        script = (f'shift 2; verb=$1; shift; case $verb in\nattach) exec {oxbow} attach --by {transport} {places} "$@";;\n'
                  f'detach) exec {oxbow} detach {places} "$@";;\nattachment) shift; exec {oxbow} attachment list {places} "$@";;\n'
                  f'*) exec {oxbow} "$verb" "$@";;\nesac')
        for program, text in (("oxbow", script), ("udevadm", "")):
            (self.directory / "bin" / program).write_text(f"#!/bin/sh\n{text}\n")
            (self.directory / "bin" / program).chmod(0o755)
        includes = [f"-I{path}" for path in (f"{HERE}/pmxcfs", PLUGIN_DIR, *MODULES)]
        self.command = ["unshare", "--uts", "sh", "-c", 'echo "$0.example" >/proc/sys/kernel/hostname && exec "$@"', self.name,
                        "perl", "-T", *includes, f"{HERE}/node.pl", self.directory, self.etc]
        self.process = None

    def call(self, function, *arguments, env=None):
        self.process = self.process or subprocess.Popen(self.command, stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                                                        stderr=subprocess.STDOUT, text=True)
        print(json.dumps({"call": function, "args": arguments, "env": env or {}}), file=self.process.stdin, flush=True)
        line = self.process.stdout.readline()
        expect(line.startswith("{"), f"{function}: Perl said: {line}")
        answer = json.loads(line)
        self.log += answer["log"]
        said = "".join(answer["log"]) + answer["error"]
        expect("OxbowPlugin.pm line" not in said, f"{function}{arguments}: Perl complains: {said}")
        if answer["error"]:
            raise Died(said)
        return answer["result"]

    def __getattr__(self, function):
        return lambda *arguments, **more: self.call(function, *arguments, **more)

    def refuses(self, text, function, *arguments, env=None):
        try:
            self.call(function, *arguments, env=env)
        except Died as died:
            expect(text in str(died), f"{function}{arguments} does not say '{text}': {died}")
            return
        raise harness.Broken(f"{function}{arguments} succeeded on {self.name}")

    def guest(self, vmid, *lines, kind="qemu-server"):
        """Gives the guest to this node, as a migration or HA does: by where its configuration is."""
        for old in self.etc.glob(f"nodes/*/*/{vmid}.conf"):
            old.unlink()
        (self.etc / "nodes" / self.name / kind / f"{vmid}.conf").write_text("".join(line + "\n" for line in lines))

    def allocate(self, vmid=100, name=None, size_kib=DISK_KIB, storage="ox"):
        return self.vdisk_alloc(storage, vmid, "raw", name, size_kib)

    def disks(self, storage="ox", vmid=None):
        return {disk["volid"]: disk["size"] for disk in self.vdisk_list(storage, vmid)[storage]}

    def activate(self, volid, snapshot=None, migrated_from=""):
        self.activate_volumes([volid], snapshot, env={"PVE_MIGRATED_FROM": migrated_from})
        return self.path(volid, snapshot)

    def opened(self, volid, migrated_from=""):
        """The disk as a running guest has it."""
        return contextlib.closing(Device(self.activate(volid, migrated_from=migrated_from)))

    def put(self, volid, byte):
        with self.opened(volid) as disk:
            expect(disk.write(byte), f"{self.name} cannot write to {volid}")

    def get(self, volid, snapshot=None):
        with open(self.activate(volid, snapshot), "rb") as disk:
            return disk.read(1)

    def end(self):
        if self.process:
            self.process.communicate()
        for attached in self.host.listed():
            self.host.run("detach", attached["id"], "--force")


@contextlib.contextmanager
def proxmox(pool_bytes=(GIB // 4,) * 3):
    with cluster(Node, pool_bytes) as (directory, daemons), contextlib.ExitStack() as stack:
        nodes = [Pve(directory, daemon, transport) for daemon, transport in zip(daemons, TRANSPORTS, strict=True)]
        (nodes[0].etc / "storage.cfg").write_text(STORAGES)
        for node in nodes:
            stack.callback(node.end)
        yield nodes


def running_guest(node):
    expect(node.allocate() == DISK, "the first disk has another name")
    node.guest(100, f"scsi0: {DISK},size=8M")
    return node.opened(DISK)


def holder(node):
    return [holder["node"] for holder in node.daemon.api.call("GET", "/v1/volumes/lab.vm-100-disk-0/lease")["holders"]]


# ---- the storage and its disks ------------------------------------------------------------------------------------------

def disks_are_allocated_listed_and_freed_and_each_storage_sees_only_its_own():
    with proxmox() as (a, b, _):
        a.daemon.oxbow("volume", "create", "vm-100-disk-0", "--size=1M", "--replicas=1", "--label=proxmox/disk=vm-100-disk-9")
        state = "vm-999999999-state-" + "s" * 39
        wanted = {a.allocate(): 8 * MIB, a.allocate(size_kib=528): 528 * 1024, a.allocate(size_kib=0.5): 4096,
                  a.allocate(name="vm-100-cloudinit", size_kib=4096): 4 * MIB}
        expect(list(wanted) == [DISK, "ox:vm-100-disk-1", "ox:vm-100-disk-2", "ox:vm-100-cloudinit"], f"{wanted}")
        states = {a.allocate(999999999, state + end, storage="two"): 8 * MIB for end in "_-"}
        expect(a.allocate(storage="two") == "two:vm-100-disk-0", "another storage's disk took the name")
        wait_until(lambda: b.disks() == wanted and b.disks("two", 999999999) == states, "the same disks on another node")
        expect(all(b.volume_size_info(volid) == size for volid, size in wanted.items()), "a size differs from the list's")
        expect([disk["volid"] for disk in b.vdisk_list("ox", None, [DISK])["ox"]] == [DISK], "the list is not the one asked for")
        a.volume_snapshot("two:vm-100-disk-0", "one")
        clone = a.vdisk_clone("two:vm-100-disk-0", 101, "one")
        for name in ("lab-2.vm-100-disk-0", "lab-2.vm-101-disk-0"):
            mirror = a.daemon.api.volume(name)["mirror"]
            expect((mirror["wish"]["replicas"], mirror["min_in_sync"]) == (2, 2), f"{name} lacks the storage's settings: {mirror}")
        for byte, volid in zip((b"a", b"b"), states, strict=True):
            a.put(volid, byte)
        expect([a.get(volid) for volid in states] == [b"a", b"b"], "two long names share a volume")
        a.daemon.oxbow("cluster", "set", "--trash-for", "1d")
        freed = next(iter(states))
        a.vdisk_free(freed)
        a.daemon.oxbow("volume", "undelete", a.daemon.oxbow("trash", "list")["entries"][0]["name"])
        expect(freed in a.disks("two") and a.get(freed) == b"a", "a freed disk did not come back from the trash")
        for volid in (*wanted, *states, clone):
            a.vdisk_free(volid)
        expect(not a.disks() and list(a.disks("two")) == ["two:vm-100-disk-0"], "the wrong disks were freed")
        a.host.expect_nothing("after the disks were freed")


def errors_are_in_oxbows_words_and_names_stay_names():
    with proxmox() as (a, _, _):
        a.allocate()
        a.refuses("oxbow: volume \"lab.vm-100-disk-7\" not found; see 'oxbow volume list'\n", "activate_volumes", ["ox:vm-100-disk-7"])
        a.refuses("already exists", "vdisk_alloc", "ox", 100, "raw", "vm-100-disk-0", 4)
        a.refuses("oxbow: cannot place", "vdisk_alloc", "ox", 100, "raw", None, 1 << 30)
        a.refuses("only raw", "vdisk_alloc", "ox", 100, "qcow2", None, 4)
        a.refuses("must begin with 'vm-100-'", "vdisk_alloc", "ox", 100, "raw", "vm-101-disk-0", 4)
        for name in ("--force", "vm-100-a b", "vm-100-$(true)", "vm-100-disk-0@pve.x", "vm-100-../x", "vm-100-é"):
            a.refuses("is not a valid disk name", "vdisk_free", f"ox:{name}")
        a.refuses("is not a valid snapshot name", "volume_snapshot", DISK, "a@b")
        for name in ("--yes", "ae8400e2-9b41-4d4a-a716-446655440000", "A" * 40, "a" * 40, "__migration__"):
            a.volume_snapshot(DISK, name)
            a.volume_rollback_is_possible(DISK, name)
        for setting, text in (("oxbow-encrypt 1", "master key"), ("oxbow-tags nvme", "tag")):
            (a.etc / "storage.cfg").write_text(f"oxbow: ox\n\toxbow-prefix lab\n\t{setting}\n")
            a.refuses(text, "vdisk_alloc", "ox", 100, "raw", None, 4)
        expect(list(a.disks()) == [DISK], f"{a.disks()}")


def status_counts_what_fits_and_does_not_wait_for_a_frozen_daemon():
    with proxmox(pool_bytes=(GIB, GIB, 4 * GIB)) as (a, b, _):
        info = a.storage_info()
        expect((info["ox"]["total"], info["two"]["total"]) == (GIB, 2 * GIB) and info["ox"]["active"] and info["ox"]["shared"], f"{info}")
        expect(0 < info["ox"]["used"] == GIB - info["ox"]["avail"] < GIB // 4, f"{info}")
        for pool in ("p0", "p2"):
            a.daemon.oxbow("pool", "tag", pool, "ssd,new")
        (a.etc / "storage.cfg").write_text("oxbow: ox\n\toxbow-prefix lab\n\toxbow-replicas 1\n\toxbow-tags ssd\n")
        wait_until(lambda: a.storage_info()["ox"]["total"] == 5 * GIB, "the size of the tagged pools")
        b.limit_waits()
        with b.daemon.frozen():
            expect(not b.storage_info()["ox"]["active"] and "oxbowd did not answer" in b.log[-1], f"{b.log}")


def a_disk_grows_and_so_does_its_device():
    with proxmox() as (a, _, _):
        with running_guest(a) as disk:
            expect(disk.write(b"a"), "the guest cannot write")
            a.refuses("has grown, but its nbd device has not", "volume_resize", DISK, 9 * MIB, 1)
        a.volume_resize(DISK, 16 * MIB + 1024, 0)
        with open(a.path(DISK), "rb") as device:
            expect(device.read(1) == b"a", "the disk lost data")
            expect(device.seek(0, os.SEEK_END) == a.volume_size_info(DISK) == 16 * MIB + 4096, "the device has the wrong size")
        a.refuses("oxbow: ", "volume_resize", DISK, MIB, 0)


def a_guest_rolls_back_to_any_snapshot_with_its_ram_state():
    with proxmox() as (a, _, _):
        with running_guest(a) as disk:
            state = a.allocate(name="vm-100-state-one")
            a.put(state, b"r")
            for byte, name in ((b"1", "one"), (b"2", "two")):
                expect(disk.write(byte), "the guest cannot write")
                a.volume_snapshot(DISK, name)
            a.deactivate_volumes([state])
            expect(disk.write(b"3") and a.get(DISK, "one") == b"1", "the snapshot follows the disk")
            a.refuses("has no snapshot", "volume_rollback_is_possible", DISK, "three")
            a.refuses("is in use", "volume_snapshot_rollback", DISK, "one")
            expect(disk.write(b"4"), "a refused rollback cut the guest off")
        for byte, name in ((b"1", "one"), (b"2", "two")):
            a.volume_snapshot_rollback(DISK, name)
            expect(a.get(DISK) == byte and a.get(state) == b"r", f"wrong data after the rollback to {name}")
        a.activate(DISK, "one")
        a.volume_snapshot_delete(DISK, "one")
        expect([snapshot["name"] for snapshot in a.daemon.api.snapshots("lab.vm-100-disk-0")] == ["pve.two"], "wrong snapshots are left")


def a_template_is_read_on_every_node_and_its_linked_clones_outlive_it():
    with proxmox() as (a, b, _):
        with running_guest(a) as disk:
            expect(disk.write(b"o"), "the guest cannot write")
            a.daemon.oxbow("snapshot", "create", "lab.vm-100-disk-0", "pve-template")  # as by an attempt that was killed
            expect(disk.write(b"t"), "the guest cannot write")
        a.refuses("needs a template or a snapshot", "vdisk_clone", DISK, 101)
        base = a.vdisk_create_base(DISK)
        features = ("clone", "copy", "rename", "snapshot", "sparseinit", "template", "replicate")
        for volid, snapshot, wanted in ((DISK, None, features[1:6]), (base, None, ("clone", "copy", "sparseinit")),
                                        (DISK, "one", ("clone", "copy", "snapshot"))):
            expect(tuple(f for f in features if a.volume_has_feature(f, volid, snapshot)) == wanted, f"features of {volid}@{snapshot}")
        wait_until(lambda: base in b.disks(), "the template on another node")
        expect(base == "ox:base-100-disk-0" and a.get(base) == b.get(base) == b"t", "the template has wrong data")
        write = ["dd", "if=/dev/zero", f"of={a.path(base)}", "count=1", "conv=fsync"]
        expect(subprocess.run(write, capture_output=True, check=False).returncode, "the template can be written")
        first, second = a.vdisk_clone(base, 101), b.vdisk_clone(base, 102)
        a.put(first, b"c")
        a.volume_snapshot(first, "one")
        third = a.vdisk_clone(first, 101, "one")
        expect(third == "ox:vm-101-disk-1" and a.daemon.api.volume("lab.vm-101-disk-0")["is_clone"], "the clone is not linked")
        a.refuses("is in use", "vdisk_free", base)
        b.deactivate_volumes([base])
        a.vdisk_free(base)
        expect((a.get(first), b.get(second), a.get(third)) == (b"c", b"t", b"c"), "a clone has wrong data")


def a_disk_moves_to_another_guest_and_old_devices_do_not_confuse_its_names():
    with proxmox() as (a, b, c):
        running_guest(c).thing.close()
        for node in (b, a):  # each leaves its device behind, as after an offline migration
            node.guest(100, f"unused0: {DISK}")
            node.put(DISK, b"m")
        a.allocate(200)
        moved = a.rename_volume(DISK, 200)
        expect(moved == "ox:vm-200-disk-1" and a.allocate() == DISK, f"{a.disks()}")
        wait_until(lambda: all(len(node.disks()) == 3 for node in (b, c)), "the new names on every node")
        expect(b.get(moved) == b"m", "the moved disk has wrong data")
        expect(c.get(DISK) == b"\0", "the old name leads to the moved disk")
        volume = next(one["volume"] for one in c.host.listed())
        c.host.detach(volume)
        c.daemon.oxbow("volume", "rename", volume, "earlier")
        c.host.attach("earlier")
        c.daemon.oxbow("volume", "rename", "earlier", volume)
        expect(c.get(DISK) == b"\0", "a device that was attached by hand, under an earlier name, is in the way")


def a_container_is_formatted_backed_up_from_a_snapshot_and_restarted_on_another_node():
    with proxmox() as (a, b, _):
        a.guest(100, f"rootfs: {a.allocate()},size=8M", kind="lxc")
        call("mkfs.ext4", "-q", a.activate(DISK))
        with mounted(a.path(DISK), a.directory) as root:
            pathlib.Path(root, "file").write_text("before")
            expect(a.volume_snapshot_needs_fsfreeze(DISK), "Proxmox would not freeze the file system")
            call("fsfreeze", "--freeze", root)
            try:
                a.volume_snapshot(DISK, "vzdump")
            finally:
                call("fsfreeze", "--unfreeze", root)
            pathlib.Path(root, "file").write_text("after")
            with mounted(a.activate(DISK, "vzdump"), a.directory / "backup") as backup:
                expect(pathlib.Path(backup, "file").read_text() == "before", "the backup has wrong data")
            a.volume_snapshot_delete(DISK, "vzdump")  # vzdump does not deactivate it
            a.refuses("is in use", "deactivate_volumes", [DISK])
            b.refuses("guest 100 belongs to node pve0", "activate_volumes", [DISK])
        a.volume_snapshot(DISK, "cloned")
        a.activate(DISK, "cloned")
        a.deactivate_volumes([DISK])
        a.host.expect_nothing("after the container stopped")
        b.guest(100, f"rootfs: {DISK},size=8M", kind="lxc")
        with mounted(b.activate(DISK), b.directory) as root:
            expect(pathlib.Path(root, "file").read_text() == "after", "the container lost data")


def disks_are_exported_and_imported_and_a_broken_stream_leaves_nothing():
    with proxmox() as (a, _, _):
        data = os.urandom(5000) + bytes(2 * MIB) + os.urandom(3192)
        stream, exported = a.directory / "stream", a.directory / "exported"

        def importing(volid, content, may_rename=0):
            stream.write_bytes(struct.pack("<Q", len(data)) + content)
            return "volume_import", {"open": ["<", str(stream)]}, volid, "raw+size", None, None, 0, may_rename

        def export(volid, snapshot=None):
            a.volume_export({"open": [">", str(exported)]}, volid, "raw+size", snapshot, None, 0)
            return exported.read_bytes() == struct.pack("<Q", len(data)) + data

        expect(a.volume_export_formats(DISK, None, None, 0) == a.volume_import_formats(DISK, None, None, 0) == "raw+size", "no format")
        expect(not a.volume_export_formats(DISK, None, None, 1), "snapshots are offered")
        a.refuses("ends after", *importing(DISK, data[:-1]))
        a.refuses("is longer than", *importing(DISK, data + b"x"))
        expect(not a.disks() and a.call(*importing(DISK, data)) == DISK and export(DISK), "the disk changed on its way")
        expect(a.daemon.api.volume("lab.vm-100-disk-0")["own_bytes"] < MIB, "zeroes take space")
        a.refuses("already exists", *importing(DISK, data))
        expect(a.call(*importing(DISK, data, 1)) == "ox:vm-100-disk-1", "the second disk has a wrong name")
        expect(export(a.call(*importing("ox:base-200-disk-0", data))), "the template changed on its way")
        a.host.expect_nothing("after the transfers")
        a.volume_snapshot(DISK, "one")
        a.put(DISK, b"x")
        expect(export(DISK, "one") and not export(DISK) and os.path.exists(a.path(DISK)), "wrong data, or the export deactivated the disk")


# ---- who may write ------------------------------------------------------------------------------------------------------

def migrate(source, target, old, byte):
    """Returns the target's device."""
    source.guest(100, "lock: migrate", f"scsi0: {DISK}")
    new = target.opened(DISK, migrated_from=source.name).thing
    expect(old.write(byte) and new.first_byte() == byte, "the source cannot write during the migration, or the target does not see it")
    target.guest(100, "lock: migrate", f"scsi0: {DISK}")
    expect(new.write(byte.upper()), "the target cannot write")
    expect(not old.write(b"x") and new.first_byte() == byte.upper(), "the source wrote after the target")
    old.close()
    source.deactivate_volumes([DISK])
    target.guest(100, f"scsi0: {DISK}")
    target.activate(DISK)  # as for a backup or a resize
    expect(new.write(byte) and holder(target) == [target.daemon.name], "the target does not hold the disk")
    return new


def a_live_migration_hands_the_disk_over_at_the_targets_first_write():
    with proxmox() as (a, b, _):
        migrate(b, a, migrate(a, b, running_guest(a).thing, b"a"), b"b").close()
        b.host.expect_nothing("after the guest left")


def a_guest_that_has_not_written_since_its_migration_is_migrated_again():
    for is_released in (True, False):
        with proxmox() as (a, b, c):
            with running_guest(a):
                idle = b.opened(DISK, migrated_from=a.name).thing
            b.guest(100, f"scsi0: {DISK}")
            if is_released:
                a.deactivate_volumes([DISK])
            migrate(b, c, idle, b"a").close()


def a_failed_migration_leaves_the_disk_with_the_source():
    with proxmox() as (a, b, c), running_guest(a) as disk:
        a.guest(100, "lock: migrate", f"scsi0: {DISK}")
        b.activate(DISK, migrated_from=a.name)
        b.deactivate_volumes([DISK])
        expect(disk.write(b"a") and holder(a) == ["n0"], "the source lost the disk")
        with b.opened(DISK, migrated_from=a.name) as abandoned, c.opened(DISK, migrated_from=a.name) as new:
            a.activate(DISK)
            c.refuses("is in use", "vdisk_free", DISK)
            expect(not abandoned.write(b"x") and disk.write(b"b"), "the target of an abandoned migration took the disk")
            expect(new.write(b"c"), "the next migration's target cannot write")
            a.refuses("guest 100 is being migrated", "activate_volumes", [DISK])
            expect(new.write(b"d"), "the source took the disk back before the configuration had moved")


def ha_fences_the_node_that_it_gave_up_on_although_that_still_writes():
    with proxmox() as (a, b, _):
        with running_guest(a) as old:
            expect(old.write(b"a"), "the guest cannot write")
            b.guest(100, f"scsi0: {DISK}")
            with b.opened(DISK) as new:
                expect(not old.write(b"x") and new.first_byte() == b"a" and new.write(b"b"), "the wrong node can write")
                expect("taking lab.vm-100-disk-0 from n0" in b.log[-1], f"the task log does not mention it: {b.log}")
                a.guest(100, f"scsi0: {DISK}")  # the view of a node that is cut off
                (a.directory / "no-quorum").touch()
                a.refuses("this node has no quorum", "activate_volumes", [DISK])
                expect(new.write(b"c"), "a node without quorum took the disk back")
        (a.directory / "no-quorum").unlink()
        expect(a.get(DISK) == b"c", "the guest cannot return to its first node")


def after_ha_the_real_guest_can_migrate_and_the_outdated_one_cannot():
    with proxmox() as (a, b, c), running_guest(a):
        b.guest(100, f"scsi0: {DISK}")
        with b.opened(DISK):
            c.refuses("may have an outdated copy", "activate_volumes", [DISK], env={"PVE_MIGRATED_FROM": a.name})
            with c.opened(DISK, migrated_from=b.name) as arrived:
                expect(arrived.write(b"a"), "the guest cannot migrate while its first node is cut off")


def ha_restarts_a_guest_on_the_target_of_a_migration_whose_source_died():
    with proxmox() as (a, b, _), running_guest(a) as old:
        b.activate(DISK, migrated_from=a.name)
        b.guest(100, f"scsi0: {DISK}")
        with b.opened(DISK) as new:
            expect(not old.write(b"x") and new.write(b"a"), "the source was not fenced when the guest started")


def ha_restarts_a_guest_whose_node_died_with_the_primary_and_disks_can_still_be_made():
    with proxmox() as (a, b, _):
        with running_guest(a) as old:
            expect(old.write(b"a"), "the guest cannot write")
            stopped = a.allocate(200)
            a.put(stopped, b"s")
            a.daemon.oxbow("volume", "create", "lab.vm-300-disk-0", "--size=8M", "--pools=p0")
            a.daemon.kill()
        b.guest(100, f"scsi0: {DISK}")
        b.guest(200, f"scsi0: {stopped}")
        expect(b.disks() == dict.fromkeys((DISK, stopped, "ox:vm-300-disk-0"), 8 * MIB), f"{b.disks()}")
        expect(b.storage_info()["ox"]["active"], f"{b.log}")
        expect(b.get(DISK) == b"a", "the guest lost data")
        b.put(DISK, b"b")
        b.put(b.allocate(name="vm-100-fleece-0"), b"f")
        expect("2 of 3" in b.log[-1], f"the task log does not say that a replica is missing: {b.log}")
        wait_until(lambda: b.daemon.api.volume("lab.vm-200-disk-0")["health"] == "degraded", "fail-over of the other disk")
        b.vdisk_free(stopped)
        for node in (a, b):
            node.limit_waits()
        b.refuses("lab.vm-300-disk-0 is unavailable: ", "activate_volumes", ["ox:vm-300-disk-0"])
        a.refuses("cannot reach oxbowd", "activate_volumes", [DISK])
        a.daemon.start()


def nothing_on_another_node_cuts_a_running_guest_off():
    with proxmox() as (a, b, _), running_guest(a) as disk:
        a.volume_snapshot(DISK, "one")
        attempts = (("activate_volumes", [DISK]), ("vdisk_free", DISK), ("volume_snapshot_rollback", DISK, "one"),
                    ("rename_volume", DISK, 200), ("vdisk_create_base", DISK),
                    ("volume_export", {"open": [">", os.devnull]}, DISK, "raw+size", None, None, 0))
        for attempt in attempts:
            b.refuses("lab.vm-100-disk-0 is in use on n0, and guest 100 belongs to node pve0", *attempt)
        b.deactivate_volumes([DISK])
        expect(b.get(DISK, "one") == b"\0" and disk.write(b"a"), "the guest was cut off")
        b.guest(100, f"scsi0: {DISK}")
        a.guest(300, f"virtio1: file={DISK},size=8M")
        b.refuses("guest 300 belongs to node pve0", "activate_volumes", [DISK])
        for config in a.etc.glob("nodes/*/*/*.conf"):
            config.unlink()
        b.refuses("no guest has this disk", "vdisk_free", DISK)
        expect(disk.write(b"b"), "the guest was cut off")
        a.guest(100, f"#{DISK}", f"scsi0: {DISK}1")
        b.guest(300, f"virtio1: {DISK}")
        b.put(DISK, b"c")  # it follows the guest that has it, not the one in its name


# ---- only with Proxmox's own modules ------------------------------------------------------------------------------------

def proxmox_loads_the_plugin_without_a_warning_and_each_new_storage_gets_its_own_prefix():
    if not SOURCES:
        return "OXBOW_PVE does not name Proxmox's sources"
    with proxmox() as (a, _, _):
        install = 'mount -t overlay -o "lowerdir=$0:/usr/share/perl5" none /usr/share/perl5 && exec "$@"'
        a.command[:0] = ["unshare", "--mount", "sh", "-c", install, PLUGIN_DIR]
        prefixes = set()
        for _ in range(2):  # two Proxmox clusters
            (a.etc / "storage.cfg").write_text("")
            a.pvesm_add({"type": "oxbow", "storage": "a.long.name.for.a.storage", "oxbow-replicas": 2})
            prefixes.update(line for line in (a.etc / "storage.cfg").read_text().splitlines() if "oxbow-prefix a-long-name" in line)
            expect(a.allocate(storage="a.long.name.for.a.storage").endswith(":vm-100-disk-0"), "the other cluster's disk is seen")
        expect(len(prefixes) == 2 and a.storage_info("images")["a.long.name.for.a.storage"]["shared"], f"{prefixes}")
        expect(not a.log, f"Proxmox warns: {a.log}")
        a.refuses("oxbow-prefix", "pvesm_add", {"type": "oxbow", "storage": "bad", "oxbow-prefix": "-a.b"})
        a.refuses("oxbow-replicas", "pvesm_add", {"type": "oxbow", "storage": "bad", "oxbow-replicas": 9})
        a.refuses("cannot be above", "pvesm_add", {"type": "oxbow", "storage": "bad", "oxbow-replicas": 2, "oxbow-min-in-sync": 3})
        a.pvesm_add({"type": "oxbow", "storage": "first", "oxbow-prefix": "lab"})
        a.refuses("storage first already has", "pvesm_add", {"type": "oxbow", "storage": "second", "oxbow-prefix": "lab"})
    return None


def proxmox_9_gives_qemu_the_device():
    if not SOURCES or "sub qemu_blockdev_options" not in pathlib.Path(MODULES[0], "PVE/Storage.pm").read_text():
        return "OXBOW_PVE does not name the sources of Proxmox VE 9"
    with proxmox() as (a, _, _):
        path = a.activate(a.allocate())
        expect(a.qemu_blockdev_options(DISK, "10.0", {}) == {"driver": "host_device", "filename": path}, "QEMU would get something else")
        expect(a.volume_qemu_snapshot_method(DISK) == "storage" and a.map_volume(DISK) == path, "wrong snapshot method or path")
    return None


TESTS = [
    disks_are_allocated_listed_and_freed_and_each_storage_sees_only_its_own,
    errors_are_in_oxbows_words_and_names_stay_names,
    status_counts_what_fits_and_does_not_wait_for_a_frozen_daemon,
    a_disk_grows_and_so_does_its_device,
    a_guest_rolls_back_to_any_snapshot_with_its_ram_state,
    a_template_is_read_on_every_node_and_its_linked_clones_outlive_it,
    a_disk_moves_to_another_guest_and_old_devices_do_not_confuse_its_names,
    a_container_is_formatted_backed_up_from_a_snapshot_and_restarted_on_another_node,
    disks_are_exported_and_imported_and_a_broken_stream_leaves_nothing,
    a_live_migration_hands_the_disk_over_at_the_targets_first_write,
    a_guest_that_has_not_written_since_its_migration_is_migrated_again,
    a_failed_migration_leaves_the_disk_with_the_source,
    ha_fences_the_node_that_it_gave_up_on_although_that_still_writes,
    after_ha_the_real_guest_can_migrate_and_the_outdated_one_cannot,
    ha_restarts_a_guest_on_the_target_of_a_migration_whose_source_died,
    ha_restarts_a_guest_whose_node_died_with_the_primary_and_disks_can_still_be_made,
    nothing_on_another_node_cuts_a_running_guest_off,
    proxmox_loads_the_plugin_without_a_warning_and_each_new_storage_gets_its_own_prefix,
    proxmox_9_gives_qemu_the_device,
]

if __name__ == "__main__":
    if os.geteuid() != 0 or not os.path.exists("/dev/fuse") or not os.path.exists("/dev/loop-control"):
        harness.skip("it needs root, FUSE and loop devices")
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
