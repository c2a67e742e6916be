#!/usr/bin/python3
"""Attached volumes beside a host's udev and LVM, and in its shutdown, under a real Linux 6.12. Nothing outside the guest is changed.

tests/attach/neighbours_kernel_test.py [NAME ...]      only the tests whose names contain NAME

Needs root, the guest kernel (tests/guest.py), udev and lvm2.
"""

import contextlib
import glob
import os
import pathlib
import signal
import struct
import subprocess
import sys
import tempfile

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import guest  # noqa: E402
import harness  # noqa: E402
from attach.attach_kernel_test import UDEVD, connections, host_and_daemon  # noqa: E402
from harness import MIB, expect, wait_until  # noqa: E402

FILTERS = f"{harness.ROOT}/dist/oxbow-host-filters"
LIBVIRT = ("--owner", f"libvirt:{harness.new_id()}")
CSI = ("--owner", "csi")


def output(*words):
    done = subprocess.run(words, capture_output=True, text=True, timeout=60, check=False)
    expect(done.returncode == 0, f"{done}")
    return done.stdout


def properties(device):
    output("udevadm", "settle")
    return dict(line.split("=", 1) for line in output("udevadm", "info", "--query=property", device).splitlines())


def active_volumes():
    output("udevadm", "settle")
    return [pathlib.Path(name).read_text().strip() for name in glob.glob("/sys/block/dm-*/dm/name")]


def image_with_lvm(name, offset_bytes):
    """With an offset, the volume group is in a partition. Call it before udev runs."""
    path = f"/tmp/{name}.raw"
    with open(path, "wb") as image:
        image.truncate(16 * MIB)
        if offset_bytes:
            entry = struct.pack("<B3sB3sII", 0, bytes(3), 0x8E, bytes(3), offset_bytes // 512, (16 * MIB - offset_bytes) // 512)
            image.write(bytes(446) + entry + bytes(48) + b"\x55\xaa")
    loop = output("losetup", "--find", "--show", "--offset", str(offset_bytes), path).strip()
    without_udev = ("--config", "activation { udev_sync = 0 udev_rules = 0 }")
    output("lvm", "vgcreate", name, loop, *without_udev)
    output("lvm", "lvcreate", "--size=4M", "--name=root", "--activate=n", "--zero=n", name, *without_udev)
    output("losetup", "--detach", loop)
    return path


@contextlib.contextmanager
def host_with_lvm():
    """As the packages leave it. udev starts with udev_running()."""
    with contextlib.ExitStack() as stack:
        for folder in ("/etc", "/var/lib"):
            layers = f"lowerdir={folder},upperdir={tempfile.mkdtemp()},workdir={tempfile.mkdtemp()}"
            output("mount", "-t", "overlay", "-o", layers, "overlay", folder)
            stack.callback(output, "umount", "--lazy", folder)
        pathlib.Path("/etc/lvm/lvm.conf").write_text("activation { monitoring = 0 }\n")
        output(FILTERS, "add")
        host, daemon = stack.enter_context(host_and_daemon())
        host.state, host.links = "/var/lib/oxbow/attach", "/dev/oxbow"
        yield host, daemon
    expect(not os.path.exists("/dev/oxbow-guests"), "marks were left")


@contextlib.contextmanager
def udev_running(*patterns):
    os.makedirs("/run/udev/rules.d")
    for rules in (path for pattern in patterns for path in pathlib.Path(harness.ROOT).glob(pattern)):
        pathlib.Path("/run/udev/rules.d", rules.name).write_text(rules.read_text().replace("@bindir@", os.path.dirname(harness.OXBOW)))
    with subprocess.Popen([UDEVD]) as udev:
        try:
            wait_until(lambda: os.path.exists("/run/udev/control"), "udev's socket")
            yield
        finally:
            udev.terminate()


def lvm_leaves_the_disks_of_guests_alone_and_answers_while_oxbow_is_down():
    with host_with_lvm() as (host, daemon):
        partitioned, whole = image_with_lvm("parted", MIB), image_with_lvm("whole", 0)
        for volume in ("web", "lab.base-100-disk-0"):
            daemon.oxbow("volume", "import", partitioned, volume)
        for volume in ("lab.vm-101-disk-0", "fused"):
            daemon.oxbow("volume", "import", whole, volume)
        daemon.oxbow("snapshot", "create", "lab.base-100-disk-0@pve-template")
        daemon.api.volume_create("own", 16 * MIB)
        with udev_running("dist/*.rules", "deploy/proxmox/*.rules"):
            host.attach("web", *LIBVIRT)
            template = host.attach("lab.base-100-disk-0@pve-template", "--until-reboot")
            host.attach("lab.vm-101-disk-0", "--until-reboot", "--by", "ublk")
            host.attach("fused", *CSI, "--by", "nbd")
            own = host.attach("own")
            output("mkfs.ext4", "-q", "-L", "own", own["device"])
            wait_until(lambda: os.path.exists("/dev/disk/by-label/own") and os.path.exists(template["link"] + "-part1"), "the links")
            expect(properties(own["device"]).get("SYSTEMD_READY") != "0", "systemd would not mount the host's own volume")
            expect(not active_volumes(), f"the host has activated {active_volumes()}")
            expect(not (seen := output("lvm", "pvs", "--noheadings")), f"LVM sees {seen}")
            host.detach("fused", *CSI)
            daemon.kill()
            try:
                listing = subprocess.Popen(["lvm", "lvs", "--config", 'devices { hints = "none" }'])
                wait_until(lambda: listing.poll() == 0, "answer of lvs")
            finally:
                daemon.start()
            for attached in host.listed():
                host.detach(attached["id"], "--owner", attached["owners"][0])
            output("udevadm", "settle")


def a_block_claim_is_left_alone_with_the_charts_rule_and_the_hosts_own_group_is_not():
    with host_with_lvm() as (host, daemon):
        for name in ("claim", "own"):
            daemon.oxbow("volume", "import", image_with_lvm(name, 0), name)
        with udev_running("dist/55-oxbow-guests.rules"):
            claim = host.attach("claim", *CSI)
            published = pathlib.Path("/tmp/kubelet/plugins/kubernetes.io/csi/volumeDevices/pv/dev/pod")
            published.parent.mkdir(parents=True)
            published.touch()
            output("mount", "--bind", claim["device"], str(published))
            loop = output("losetup", "--find", "--show", str(published)).strip()
            host.attach("own")
            expect(active_volumes() == ["own-root"], f"the host has activated {active_volumes()}")
            expect(output("lvm", "vgs", "--noheadings", "--options=vg_name").split() == ["own"], "LVM sees the claim")
            expect(properties(claim["device"])["nompath"] == "1", "multipathd may take the claim")
            output("lvm", "vgchange", "--activate=n", "own")
            output("losetup", "--detach", loop)
            wait_until(lambda: not output("losetup", "--associated", str(published)), "end of the loop device")
            output("umount", str(published))


def the_filter_keeps_the_hosts_own_and_goes_without_a_trace():
    with host_with_lvm():
        output(FILTERS, "remove")
        local = pathlib.Path("/etc/lvm/lvmlocal.conf")
        before = local.read_text()
        pathlib.Path("/etc/lvm/lvm.conf").write_text('devices { filter = ["r|/dev/sdz|"] global_filter = ["r|/dev/zd.*|"] }\n')
        for _ in range(2):
            output(FILTERS, "add")
        merged = output("lvm", "config", "--mergedconfig", "devices/filter", "devices/global_filter").split()
        expect(merged == ['filter=["r|^/dev/disk/oxbow-no-lvm/|","r|/dev/sdz|"]', 'global_filter="r|/dev/zd.*|"'], f"{merged}")
        output(FILTERS, "remove")
        expect(local.read_text() == before and not os.path.exists("/etc/multipath/conf.d/oxbow.conf"), "something was left")
        local.write_text('devices {\n\tfilter = ["r|/dev/sdy|"]\n}\n')
        said = subprocess.run([FILTERS, "add"], capture_output=True, text=True, check=True).stderr
        expect("a filter of its own" in said and "oxbow" not in local.read_text(), f"with a local filter: {said}")


def proxmox_sees_that_a_pools_disk_is_in_use():
    with host_with_lvm() as (_, daemon), udev_running("dist/*.rules", "deploy/proxmox/*.rules"):
        output("truncate", "--size=128M", "/tmp/disk")
        disk = output("losetup", "--find", "--show", "/tmp/disk").strip()
        expect(not properties(disk).get("ID_FS_TYPE"), "a blank disk is in use")
        daemon.oxbow("pool", "create", disk, "--name", "second")
        wait_until(lambda: output("lsblk", "--noheadings", "--output=FSTYPE", disk).strip() == "oxbow_pool", "the disk's type", 20)
        daemon.oxbow("pool", "export", "second")
        output("losetup", "--detach", disk)


def a_shutdown_disconnects_what_hangs_and_the_next_boot_attaches_it_again():
    with host_and_daemon("disk") as (host, daemon):
        device = host.attach("disk", "--exclusive")["device"]
        output("mkfs.ext4", "-q", device)
        os.mkdir("/tmp/mnt")
        for wait_s in ("1", "3600"):
            output("mount", device, "/tmp/mnt")
            command = host.command("attachment", "shutdown", "--wait", wait_s)
            with subprocess.Popen(command, start_new_session=True) as watch:
                wait_until(lambda watch=watch: catchers_of_sigterm(watch.pid), "the watch")
                pathlib.Path("/tmp/mnt/file").write_text(wait_s)
                output("sync", "/tmp/mnt/file", "/tmp/mnt")
                expect(connections(), "a device that responds was disconnected")
                daemon.kill()
                unmount = subprocess.Popen(["umount", "/tmp/mnt"])
                if wait_s != "1":  # systemd's last step
                    os.killpg(watch.pid, signal.SIGTERM)
                wait_until(lambda unmount=unmount: unmount.poll() is not None and not connections(), "end of the unmount")
            daemon.start()
            wait_until(lambda: not glob.glob("/sys/block/nvme*"), "end of the device")
            host.oxbow("attachment", "reap")
            (attached,) = host.listed()
            device = attached["device"]
            output("mount", device, "/tmp/mnt")
            expect(attached["lease"] == "exclusive" and pathlib.Path("/tmp/mnt/file").read_text() == wait_s, f"{attached}")
            output("umount", "/tmp/mnt")


def catchers_of_sigterm(parent):
    found = []
    for path in glob.glob("/proc/[0-9]*/status"):
        with contextlib.suppress(OSError):
            status = dict(line.partition(":\t")[::2] for line in pathlib.Path(path).read_text().splitlines())
            found += [path] if status["PPid"] == str(parent) and int(status["SigCgt"], 16) >> (signal.SIGTERM - 1) & 1 else []
    return found


TESTS = [
    lvm_leaves_the_disks_of_guests_alone_and_answers_while_oxbow_is_down,
    a_block_claim_is_left_alone_with_the_charts_rule_and_the_hosts_own_group_is_not,
    the_filter_keeps_the_hosts_own_and_goes_without_a_trace,
    proxmox_sees_that_a_pools_disk_is_in_use,
    a_shutdown_disconnects_what_hangs_and_the_next_boot_attaches_it_again,
]


def in_guest(name, *_):
    next(test for test in TESTS if test.__name__ == name)()


if __name__ == "__main__":
    guest.main(guest.booted(__file__, TESTS, "oxneighbours", 200), ("lvm", "udevadm", "mkfs.ext4", "losetup", "nbdfuse"), in_guest)
