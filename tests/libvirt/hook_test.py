#!/usr/bin/python3
"""`oxbow libvirt` without libvirt: the test calls the hook as libvirt does, and a script stands in for virsh. With guests: libvirt_test.py.

    tests/libvirt/hook_test.py [NAME ...]       only the tests whose names contain NAME

Devices are made by nbdfuse, so the tests that attach need root, FUSE and loop devices.
"""
import concurrent.futures
import contextlib
import os
import pathlib
import signal
import subprocess
import sys
from xml.etree import ElementTree

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import harness  # noqa: E402
from attach.attach_test import Host, host_and_daemon, why_not  # noqa: E402
from harness import MIB, expect, wait_until  # noqa: E402

FILE_DISK = "<disk type='file'><source file='/srv/libvirt-a.img'/><target dev='vdz'/></disk>"
AGENT = "<channel type='unix'><target type='virtio' name='org.qemu.guest_agent.0' state='connected'/></channel>"
VIRSH = """#!/bin/sh
cd "$(dirname "$0")"
echo "$1" >>calls
case $1 in
dumpxml) cat guest.xml ;;
domstate) echo running ;;
domfsfreeze) [ ! -p gate ] || read -r _ <gate; [ ! -s error ] || { cat error >&2; exit 1; }; echo "Froze 2 filesystem(s)" ;;
domfsthaw) echo "Thawed 2 filesystem(s)" ;;
esac
"""


def domain(devices, more=""):
    return f"<domain id='1'><name>web &amp; $(co)</name><uuid>{harness.new_id()}</uuid>{more}<devices>{devices}</devices></domain>"


def disk(host, daemon, volume, target="vda"):
    return daemon.oxbow("libvirt", "disk", volume, target, "--links", host.links)["xml"]


def hook(host, operation, xml, refusal=None, by=("--by", "nbd")):
    """Returns the XML that libvirt goes on with."""
    command = host.command("libvirt", "hook", operation, *by)
    done = subprocess.run(command, input=xml, capture_output=True, text=True, timeout=120, check=False)
    expect((done.returncode, refusal in done.stderr) == (1, True) if refusal else done.returncode == 0, f"{operation}: {done}")
    return done.stdout or xml


@contextlib.contextmanager
def two_hosts(*volumes):
    with host_and_daemon(*volumes) as (a, daemon):
        b = Host(f"{daemon.directory}/b", daemon.socket)
        os.makedirs(b.state)
        try:
            yield a, b, daemon
        finally:
            for attached in b.listed():
                b.detach(attached["id"], "--owner", attached["owners"][0], "--force")


def a_disk_names_its_volume_by_id_and_bad_input_is_refused():
    with harness.scratch_dir() as directory, harness.running_daemon(directory, "--init-pool", f"{directory}/pool,{128 * MIB}") as daemon:
        volume = daemon.api.volume_create("db", MIB, block_size_bytes=4096)["id"]
        xml = daemon.oxbow("libvirt", "disk", "db", "sdb", "--links", "/a'<&\"b/")["xml"]
        element = ElementTree.fromstring(xml)
        found = [element.find(name).get(attribute) for name, attribute in
                 (("source", "dev"), ("target", "bus"), ("driver", "cache"), ("driver", "discard"), ("blockio", "logical_block_size"))]
        expect(found == [f"/a'<&\"b/libvirt-{volume}", "scsi", "none", "unmap", "4096"] and element.findtext("serial") == volume[:20], xml)
        for words, why in (("db vda'/>", "not a name"), ("db hda", "not a name"), ("db@monday", "snapshot"), ("absent", "absent")):
            done = daemon.oxbow("libvirt", "disk", *words.split(), check=False)
            expect(done.returncode in (1, 2) and why in done.stderr and not done.stdout, f"{done}")


def other_guests_are_left_alone_without_a_daemon_or_the_command():
    with harness.scratch_dir() as directory:
        host, xml = Host(directory, f"{directory}/no-daemon"), domain(FILE_DISK)
        for operation in ("migrate", "prepare", "release", "reconnect"):
            expect(hook(host, operation, xml) == xml, f"{operation} has changed the XML")
        expect(not os.listdir(directory), f"it has made {os.listdir(directory)}")
        ours = domain(f"<disk><source dev='{host.links}/libvirt-{harness.new_id()}'/><target dev='vda'/></disk>")
        hook(host, "prepare", ours, "disk vda of guest web & $(co): ", by=("--wait", "1"))
        hook(host, "prepare", ours[:-1], "cannot read the guest's XML")

        script = pathlib.Path(harness.ROOT, "dist/libvirt-hook").read_text().replace("@bindir@", directory)
        command = pathlib.Path(directory, "oxbow")
        cases = ((None, "prepare", 0), (2, "prepare", 0), (1, "prepare", 1), (139, "prepare", 1), (1, "reconnect", 0))
        for status, operation, expected in cases:
            if status:
                command.write_text(f"#!/bin/sh\nexit {status}\n")
                command.chmod(0o755)
            done = subprocess.run(["sh", "-c", script, "hook", "web", operation, "begin", "-"], capture_output=True, check=False)
            expect(done.returncode == expected, f"{operation} with a command that ends with {status}: {done}")


def a_volume_has_one_guest_unless_it_is_shareable():
    if reason := why_not():
        return reason
    with two_hosts("db") as (a, b, daemon):
        first, second = (domain(disk(a, daemon, "db") + FILE_DISK) for _ in range(2))
        hook(a, "prepare", first, "needs NVMe/TCP, ublk or knbd", by=())
        expect(not a.listed(), "a device that does not outlast a restart was left")
        hook(a, "prepare", first)
        expect(os.path.exists(ElementTree.fromstring(first).find("devices/disk/source").get("dev")), "the disk's path leads nowhere")
        hook(a, "prepare", second, "already attached to this host")
        hook(a, "release", second)
        done = subprocess.run(a.command("attach", "db", "--exclusive"), capture_output=True, text=True, check=False)
        expect(done.returncode == 1 and "is a disk of guest" in done.stderr, f"the host got a running guest's disk: {done}")
        hook(b, "prepare", first.replace(a.links, b.links), "disk vda of guest")
        expect(len(a.listed()) == 1 and not b.listed(), "a guest that was refused has changed something")
        hook(a, "release", first.replace(disk(a, daemon, "db"), ""))  # the disk was unplugged
        expect(not a.listed() and not daemon.oxbow("lease", "show", "db")["holders"], "the volume was not released")

        sharing = [xml.replace("</serial>", "</serial><shareable/>") for xml in (first, second)]
        for xml in sharing:
            hook(a, "prepare", xml)
        for xml in sharing:
            expect([each["lease"] for each in a.listed()] == ["shared"], f"the host has {a.listed()}")
            hook(a, "release", xml)
        a.expect_nothing("after the last guest")
    return None


def only_the_start_that_follows_a_migration_gets_an_incoming_lease():
    if reason := why_not():
        return reason
    with two_hosts("db") as (a, b, daemon):
        source = domain(disk(a, daemon, "db"), "<metadata><n:note xmlns:n='urn:n'>\u00e9\u0085</n:note></metadata>")
        target = source.replace(a.links, b.links)
        hook(a, "prepare", source)
        hook(b, "migrate", target)  # and it fails before QEMU is prepared
        hook(b, "prepare", target, "disk vda of guest")
        marked = hook(b, "migrate", target)
        expect(ElementTree.fromstring(marked).findtext("metadata/{urn:n}note") == "\u00e9\u0085", f"its metadata has changed: {marked}")
        hook(b, "prepare", marked)
        expect(daemon.oxbow("lease", "show", "db")["incoming"], "the lease is not an incoming one")
        hook(b, "release", marked)
        hook(b, "prepare", marked, "disk vda of guest")
        hook(a, "release", source)
    return None


def a_guest_that_has_lost_its_disk_does_not_get_it_back_by_migrating():
    if reason := why_not():
        return reason
    with two_hosts("db") as (a, b, daemon):
        outdated = domain(disk(a, daemon, "db"))
        elsewhere = outdated.replace(a.links, b.links)
        hook(a, "prepare", outdated)
        daemon.oxbow("lease", "revoke", "db", "--yes")
        hook(b, "prepare", elsewhere)  # a new start is harmless
        hook(b, "release", elsewhere)
        daemon.kill()
        daemon.start()
        hook(b, "prepare", hook(b, "migrate", elsewhere), "may have an outdated copy")
        hook(a, "release", outdated)
        hook(a, "prepare", outdated)
        hook(b, "prepare", hook(b, "migrate", elsewhere))
        hook(a, "release", outdated)
    return None


def a_volume_under_an_overlay_of_libvirts_own_is_attached():
    if reason := why_not():
        return reason
    with two_hosts("db") as (a, _, daemon):
        source = ElementTree.fromstring(disk(a, daemon, "db")).find("source").get("dev")
        xml = domain("<disk><source file='/2.qcow2'/><backingStore><source file='/1.qcow2'/>"
                     f"<backingStore><source dev='{source}'/><backingStore/></backingStore></backingStore><target dev='vda'/></disk>")
        hook(a, "prepare", xml)
        expect(os.path.exists(source), "the backing volume is not attached")
        hook(a, "release", xml)
    return None


def a_guest_that_starts_before_its_daemon_waits_for_its_disk():
    if reason := why_not():
        return reason
    with host_and_daemon("db") as (host, daemon):
        xml = domain(disk(host, daemon, "db"))
        daemon.kill()
        command = host.command("libvirt", "hook", "prepare", "--by", "nbd")
        command = [word for word in command if word not in ("-o", "json", "--json")]
        with subprocess.Popen(command, stdin=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as prepare:
            prepare.stdin.write(xml)
            prepare.stdin.close()
            said = prepare.stderr.readline()
            daemon.start()
            expect("waits for up to" in said and prepare.wait() == 0 and host.listed(), f"it said: {said}")
        hook(host, "release", xml)
        deleted = domain(f"<disk><source dev='{host.links}/libvirt-{harness.new_id()}'/><target dev='vda'/></disk>")
        hook(host, "prepare", deleted, "disk vda", by=("--wait", "3600"))
    return None


def a_release_outlasts_a_restart_of_the_daemon():
    if reason := why_not():
        return reason
    with host_and_daemon("db") as (host, daemon), concurrent.futures.ThreadPoolExecutor() as pool:
        xml = domain(disk(host, daemon, "db"))
        hook(host, "prepare", xml)
        daemon.kill()
        release = pool.submit(hook, host, "release", xml)
        wait_until(lambda: not any(files for _, _, files in os.walk(host.links)), "removal of the device")
        daemon.start()
        release.result()
        expect(not host.listed() and not daemon.oxbow("lease", "show", "db")["holders"], "the volume was not released")
    return None


def a_guest_is_thawed_however_its_snapshot_ends():
    with harness.scratch_dir() as directory, harness.running_daemon(directory, "--init-pool", f"{directory}/pool,{128 * MIB}") as daemon:
        folder = pathlib.Path(directory)
        (folder / "virsh").write_text(VIRSH)
        (folder / "virsh").chmod(0o755)
        disks = "".join(daemon.oxbow("libvirt", "disk", daemon.api.volume_create(name, MIB)["id"], name)["xml"] for name in ("vda", "vdb"))

        def start(*name):
            (folder / "calls").write_text("")
            return subprocess.Popen([harness.OXBOW, "-s", daemon.socket, "libvirt", "snapshot", "web", *name], start_new_session=True,
                                    text=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                                    env={**os.environ, "PATH": f"{folder}:{os.environ['PATH']}"})

        def ends(process, status, words, last_call):
            said = process.communicate(timeout=120)[0]  # until the process that thaws has ended too
            calls = (folder / "calls").read_text().split()
            expect(process.returncode == status and words in said and calls[-1] == last_call, f"{process.returncode}, {calls}: {said}")

        (folder / "guest.xml").write_text(domain(disks + FILE_DISK))
        ends(start("unfrozen"), 0, "no guest agent is connected", "dumpxml")
        (folder / "guest.xml").write_text(domain(disks + AGENT))
        ends(start("monday"), 0, "of 2 volumes created, with 2 file systems frozen", "domfsthaw")
        ends(start("monday"), 1, "monday", "domfsthaw")
        for error, last_call in (("error: agent is not responding", "domfsthaw"), ("error: command has been disabled", "domfsfreeze")):
            (folder / "error").write_text(error)
            ends(start("tuesday"), 1, "no snapshot was taken", last_call)
        (folder / "error").unlink()

        os.mkfifo(folder / "gate")
        for number in (signal.SIGINT, signal.SIGKILL):
            process = start("tuesday")
            wait_until(lambda: "domfsfreeze" in (folder / "calls").read_text(), "freeze")
            os.killpg(process.pid, number)
            (folder / "gate").write_text("\n")
            ends(process, -number, "", "domfsthaw")
        (folder / "gate").unlink()
        groups = sorted(group["name"] for group in daemon.oxbow("snapshot", "list-groups")["groups"])
        expect(groups == ["monday", "unfrozen"], f"the groups are {groups}")
        ends(start(), 0, "group snapshot manual-", "domfsthaw")

        daemon.kill()
        ends(start("tuesday"), 3, "oxbowd", "domfsthaw")


if __name__ == "__main__":
    signal.signal(signal.SIGINT, signal.default_int_handler)  # a shell's background job would pass on that it is ignored
    TESTS = [a_disk_names_its_volume_by_id_and_bad_input_is_refused, other_guests_are_left_alone_without_a_daemon_or_the_command,
             a_volume_has_one_guest_unless_it_is_shareable, only_the_start_that_follows_a_migration_gets_an_incoming_lease,
             a_guest_that_has_lost_its_disk_does_not_get_it_back_by_migrating, a_volume_under_an_overlay_of_libvirts_own_is_attached,
             a_guest_that_starts_before_its_daemon_waits_for_its_disk,
             a_release_outlasts_a_restart_of_the_daemon, a_guest_is_thawed_however_its_snapshot_ends]
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
