#!/usr/bin/python3
"""Attached volumes beside a host's udev and LVM, and in its shutdown, under a real Linux 6.12. Nothing outside the guest is changed.

tests/attach/neighbours_kernel_test.py [NAME ...]      only the tests whose names contain NAME

Needs root, the guest kernel (tests/guest.py), udev and lvm2.
"""

import contextlib
import glob
import os
import pathlib
import shutil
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
KNBD = ("--by", "knbd")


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


def expect_mountable(link):
    """systemd knows a device only by the links that udev has recorded."""
    known = properties(link)
    expect(link in known.get("DEVLINKS", "").split() and known.get("SYSTEMD_READY") != "0", f"systemd would not mount {link}: {known}")


def knbd_devices():
    return [f"/dev/{path.split('/')[3]}" for path in glob.glob("/sys/block/nbd*/backend")]


def knbd_power_cut(daemon):
    """The daemon makes its devices again by itself, before anything has marked them."""
    devices = knbd_devices()
    daemon.kill()
    for device in devices:
        output("nbd-client", "-d", device)
    wait_until(lambda: not any(map(os.path.exists, devices)), "end of the devices")
    output("udevadm", "settle")
    shutil.rmtree("/dev/oxbow-guests")
    daemon.start()
    wait_until(lambda: len(knbd_devices()) == len(devices), "the devices")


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
        for volume in ("web", "lab.base-100-disk-0", "mail"):
            daemon.oxbow("volume", "import", partitioned, volume)
        for volume in ("lab.vm-101-disk-0", "lab.vm-102-disk-0", "fused"):
            daemon.oxbow("volume", "import", whole, volume)
        daemon.oxbow("snapshot", "create", "lab.base-100-disk-0@pve-template")
        for volume in ("nvme", "knbd"):
            daemon.api.volume_create(volume, 16 * MIB)
        with udev_running("dist/*.rules", "deploy/proxmox/*.rules"):
            host.attach("web", *LIBVIRT)
            template = host.attach("lab.base-100-disk-0@pve-template", "--until-reboot")
            host.attach("lab.vm-101-disk-0", "--until-reboot", "--by", "ublk")
            host.attach("fused", *CSI, "--by", "nbd")
            mail = host.attach("mail", *LIBVIRT, *KNBD)
            host.attach("lab.vm-102-disk-0", "--until-reboot", *KNBD)
            wait_until(lambda: all(os.path.exists(disk["link"] + "-part1") for disk in (template, mail)), "the partitions' links")
            for by in ("nvme", "knbd"):
                own = host.attach(by, "--by", by)
                output("mkfs.ext4", "-q", "-L", by, own["device"])
                wait_until(lambda by=by: os.path.exists(f"/dev/disk/by-label/{by}"), "the label's link")
                expect_mountable(own["link"])
                expect_mountable(f"/dev/disk/by-id/oxbow-{own['id']}")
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
    published = pathlib.Path("/tmp/kubelet/plugins/kubernetes.io/csi/volumeDevices/pv/dev/pod")
    published.parent.mkdir(parents=True)
    published.touch()
    with host_with_lvm() as (host, daemon):
        for name in ("claim", "own"):
            daemon.oxbow("volume", "import", image_with_lvm(name, 0), name)
        with udev_running("dist/55-oxbow-guests.rules"):
            for by in ("nvme", "knbd"):
                claim = host.attach("claim", *CSI, "--by", by)
                output("mount", "--bind", claim["device"], str(published))
                loop = output("losetup", "--find", "--show", str(published)).strip()
                host.attach("own", "--by", by)
                expect(active_volumes() == ["own-root"], f"by {by}, the host has activated {active_volumes()}")
                expect(output("lvm", "vgs", "--noheadings", "--options=vg_name").split() == ["own"], "LVM sees the claim")
                expect(properties(claim["device"])["nompath"] == "1", "multipathd may take the claim")
                output("lvm", "vgchange", "--activate=n", "own")
                output("losetup", "--detach", loop)
                wait_until(lambda: not output("losetup", "--associated", str(published)), "end of the loop device")
                output("umount", str(published))
                host.detach("claim", *CSI)
                host.detach("own")
                output("udevadm", "settle")
                for online in glob.glob("/run/lvm/*_online"):  # LVM activates a group once per boot
                    shutil.rmtree(online)


def after_a_reboot_a_guests_knbd_disk_is_left_alone_and_the_hosts_own_is_mountable():
    with host_with_lvm() as (host, daemon):
        daemon.oxbow("volume", "import", image_with_lvm("parted", MIB), "web")
        daemon.api.volume_create("own", 16 * MIB)
        with udev_running("dist/*.rules"):
            web = host.attach("web", *LIBVIRT, *KNBD)
            own = host.attach("own", *KNBD, "--as", daemon.api.volume("own")["name"])  # the daemon's link has that name too
            output("udevadm", "settle")
            daemon.restart()
            served = wait_until(lambda: (it := daemon.api.call("GET", f"/v1/ublk/{own['id']}"))["state"] == "serving" and it, "the device")
            expect(not served.get("message"), f"{served}")
            knbd_power_cut(daemon)
            wait_until(lambda: os.path.exists(web["device"] + "p1"), "the partition")
            expect(not active_volumes() and not output("lvm", "pvs", "--noheadings"), "LVM sees the guest's disk")
            host.oxbow("attachment", "reap")
            expect_mountable(own["link"])
            expect(not active_volumes(), f"the host has activated {active_volumes()}")
            host.detach("own")
            host.detach("web", *LIBVIRT)
            wait_until(lambda: not knbd_devices() and not os.path.lexists(web["link"] + "-part1"), "end of udev's links")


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
    os.mkdir("/tmp/mnt")
    with host_and_daemon("disk") as (host, daemon):
        for by, devices in (("nvme", lambda: connections() + glob.glob("/sys/block/nvme*")), ("knbd", knbd_devices)):
            device = host.attach("disk", "--exclusive", "--by", by)["device"]
            output("mkfs.ext4", "-q", "-F", device)
            for wait_s in ("1", "3600"):
                output("mount", device, "/tmp/mnt")
                command = host.command("attachment", "shutdown", "--wait", wait_s)
                with subprocess.Popen(command, start_new_session=True) as watch:
                    wait_until(lambda watch=watch: catchers_of_sigterm(watch.pid), "the watch")
                    pathlib.Path("/tmp/mnt/file").write_text(wait_s)
                    output("sync", "/tmp/mnt/file", "/tmp/mnt")
                    expect(devices(), "a device that responds was disconnected")
                    daemon.kill()
                    unmount = subprocess.Popen(["umount", "/tmp/mnt"])
                    if wait_s != "1":  # systemd's last step
                        os.killpg(watch.pid, signal.SIGTERM)
                    wait_until(lambda unmount=unmount: unmount.poll() is not None, "end of the unmount")
                wait_until(lambda devices=devices: not devices(), "end of the device")
                daemon.start()
                host.oxbow("attachment", "reap")
                (attached,) = host.listed()
                device = attached["device"]
                output("mount", device, "/tmp/mnt")
                expect(attached["lease"] == "exclusive" and pathlib.Path("/tmp/mnt/file").read_text() == wait_s, f"{attached}")
                output("umount", "/tmp/mnt")
            host.detach("disk")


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
    after_a_reboot_a_guests_knbd_disk_is_left_alone_and_the_hosts_own_is_mountable,
    the_filter_keeps_the_hosts_own_and_goes_without_a_trace,
    proxmox_sees_that_a_pools_disk_is_in_use,
    a_shutdown_disconnects_what_hangs_and_the_next_boot_attaches_it_again,
]


def in_guest(name, *_):
    next(test for test in TESTS if test.__name__ == name)()


if __name__ == "__main__":
    tools = ("lvm", "udevadm", "mkfs.ext4", "losetup", "nbdfuse", "nbd-client")
    guest.main(guest.booted(__file__, TESTS, "oxneighbours", 200), tools, in_guest)
