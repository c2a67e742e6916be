#!/usr/bin/python3
"""Guests of Debian's libvirt and QEMU on a cluster of three nodes (make libvirt).

    OXBOW_0_5_0_BIN=FOLDER tests/libvirt/libvirt_test.py [NAME ...]      only the tests whose names contain NAME

Nodes a and b are hosts: each is a guest kernel (tests/guest.py) with a daemon, libvirtd and the hook (hypervisor.py). Node c only stores.
The guest `web` is emulated on them. It boots from a volume, and verifies what it writes to its two disks (guest_writer.c).
The tests share the cluster and that guest, because a boot is slow. Needs root, and runs in a network namespace of its own.
"""
import base64
import contextlib
import functools
import itertools
import json
import os
import pathlib
import re
import shutil
import socket
import struct
import subprocess
import sys
import xmlrpc.client

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import guest  # noqa: E402
import harness  # noqa: E402
import hypervisor  # noqa: E402
from cluster import rolling_machine  # noqa: E402
from etcd import etcd_running  # noqa: E402
from guest import ip  # noqa: E402
from harness import MIB, Broken, expect  # noqa: E402

IN_NAMESPACE = "--in-namespace"
HOST_LIMIT_S = 7200
BLOCKS, BLOCK_BYTES, ROUNDS_AT_BYTES = 32, 4096, 48 * MIB  # as guest_writer.c and build have them
SPARE_AT_MIB = 56  # of the boot disk, which the guest does not use from here on
CLONES, CLONES_BOOTED = 20, 3
# Without KVM, QEMU 7.2 loses writes to memory in a migration if the memory's size is a multiple of 256 KiB, as libvirt's always is.
DOMAIN = """<domain type='qemu' xmlns:qemu='http://libvirt.org/schemas/domain/qemu/1.0'>
  <name>{name}</name>
  <metadata><test:note xmlns:test='urn:test'>kept</test:note></metadata>
  <memory unit='MiB'>160</memory>
  <os><type arch='x86_64' machine='pc'>hvm</type><boot dev='hd'/></os>
  <features><acpi/></features>
  <!-- The host has one CPU, and a BIOS that polls would keep it from the disk. -->
  <cputune><vcpusched vcpus='0' scheduler='idle'/></cputune>
  <devices>
    {disks}
    <controller type='usb' model='none'/>
    <memballoon model='none'/>
    <serial type='file'><source path='/run/out/{name}.console' append='on'/></serial>
    <channel type='unix'><target type='virtio' name='org.qemu.guest_agent.0'/></channel>
  </devices>
  <on_reboot>destroy</on_reboot>
  <qemu:commandline>
    <qemu:arg value='-object'/><qemu:arg value='memory-backend-ram,id=odd,size=163848k'/>
    <qemu:arg value='-machine'/><qemu:arg value='memory-backend=odd'/>
    <qemu:arg value='-m'/><qemu:arg value='163848k'/>
  </qemu:commandline>
</domain>"""


def wait_until(condition, what):
    return harness.wait_until(condition, what, 300, 0.5)


def run(*words):
    return subprocess.run(words, check=True, capture_output=True, text=True).stdout


class Host:
    """A guest kernel, seen from outside."""

    def __init__(self, site, name, number):
        self.name, self.number, self.address, self.process = name, number, f"10.0.2.{20 + number}", None
        self.uri = f"qemu+tcp://{self.address}/system"
        self.directory = pathlib.Path(site.directory, name)
        hypervisor.etc_make(f"{self.directory}/etc", name)
        for release, folder in site.programs.items():
            (self.directory / release).mkdir()
            for program in ("oxbow", "oxbowd"):
                shutil.copy(f"{folder}/{program}", self.directory / release)
        run("mkfs.ext4", "-q", f"{self.directory}/disk", "1G")
        ip("tuntap", "add", f"tap-{name}", "mode", "tap")
        ip("link", "set", f"tap-{name}", "master", "bridge0", "up")
        self.machine = getattr(xmlrpc.client.ServerProxy(f"http://{self.address}:{rolling_machine.AGENT_PORT}", allow_none=True), name)
        site.stack.callback(self.power_off)

    def power_on(self):
        words = guest.boot_of(str(self.directory), HOST_LIMIT_S, [hypervisor.__file__, self.name, self.address])
        cores = sorted(os.sched_getaffinity(0))
        words[2] = str(cores[self.number % len(cores)])
        words[-1] = words[-1].replace("tap0", f"tap-{self.name}") + f",mac=02:00:00:00:01:0{self.number}"
        with (self.directory / "console").open("ab") as console:  # in a PID namespace, so that one kill ends all its processes
            self.process = subprocess.Popen(["unshare", "--pid", "--fork", "--kill-child", *words, f"ubd0={self.directory}/disk",
                                             f"uml_dir={self.directory}"], stdin=subprocess.DEVNULL, stdout=console, stderr=console)

    def start(self, release):
        def answers(port):
            expect(self.process.poll() is None, f"host {self.name} has ended: see {self.directory}/console")
            with socket.socket() as probe:
                probe.settimeout(1)
                return probe.connect_ex((self.address, port)) == 0
        wait_until(lambda: answers(rolling_machine.AGENT_PORT) and answers(16509), f"boot of host {self.name}")
        self.machine.start(f"/run/out/{release}")

    def power_off(self):
        if self.process:
            self.process.kill()
            self.process.wait()
        self.process = None

    def sh(self, script, *arguments):
        status, said = self.machine.shell(script, *arguments)
        expect(status == 0, f"on {self.name}: {script} {' '.join(arguments)}: status {status}: {said}")
        return said

    def refuses(self, script, words):
        status, said = self.machine.shell(script)
        expect(status != 0 and words in said, f"on {self.name}: {script}: status {status}, and not refused for '{words}': {said}")
        return said

    def virsh(self, *words, check=True):
        """From outside, where it starts faster."""
        done = subprocess.run(["virsh", "-k0", "-c", self.uri, *words], capture_output=True, text=True, timeout=600, check=False)
        expect(not check or done.returncode == 0, f"virsh {' '.join(words)} on {self.name}: {done.stderr}")
        return (done.stdout + done.stderr).strip()

    def runs(self, name):
        return name in self.virsh("list", "--name").split()

    def attachments(self):
        return json.loads(self.sh("oxbow -o json attachment list"))["attachments"]

    def console(self, name):
        path = self.directory / f"{name}.console"
        return path.read_text(errors="replace") if path.exists() else ""

    def numbers(self, name, word):
        """What the guest has printed here after that word."""
        text = self.console(name)
        expect(not re.search("FAULT|I/O error|Kernel panic", text), f"guest {name} on {self.name}:\n{text[-1500:]}")
        return [int(number) for number in re.findall(rf"{word} (\d+)\s", text)]

    def wait_verified(self, name="web"):
        """Until the guest has rewritten and verified all of its blocks here."""
        goal = len(self.numbers(name, "round")) + BLOCKS // 8 + 1

        def is_there():
            return len(self.numbers(name, "round")) >= goal
        try:
            wait_until(is_there, f"progress of guest {name} on {self.name}")
        except Broken as why:
            raise Broken(f"{why}; it is {self.virsh('domstate', '--reason', name, check=False)}") from None

    def agent(self, command, name="web", **arguments):
        request = json.dumps({"execute": command, "arguments": arguments})
        return json.loads(self.virsh("qemu-agent-command", name, "--timeout", "60", request))["return"]

    def in_guest(self, script, name="web"):
        pid = self.agent("guest-exec", name, **{"path": "/bin/sh", "arg": ["-c", f"exec 2>&1; {script}"], "capture-output": True})["pid"]
        ended = wait_until(lambda: (status := self.agent("guest-exec-status", name, pid=pid))["exited"] and status, f"end of {script}")
        said = base64.b64decode(ended.get("out-data", "")).decode().strip()
        expect(ended.get("exitcode") == 0, f"in guest {name}: {script}: {said}")
        return said

    def in_busy_guest(self, script):
        """None if the agent is late: libvirt waits only 5 s for it before each command, and a new disk can keep a guest busy longer."""
        try:
            return self.in_guest(script)
        except Broken as why:
            if "Guest agent not available for now" not in str(why):
                raise
            return None


def guest_build():
    """Returns the folder of the guest's disks."""
    return subprocess.check_output([os.path.join(os.path.dirname(__file__), "build")], text=True).strip()


class Site:
    def __init__(self, stack, release):
        self.stack, self.directory = stack, stack.enter_context(harness.scratch_dir())
        self.images = guest_build()
        self.programs = {"tree": os.path.dirname(harness.OXBOW)}
        if release != "tree":
            self.programs[release] = os.environ["OXBOW_0_5_0_BIN"]
        self.hosts = [Host(self, name, number) for number, name in enumerate("ab")]
        for host in self.hosts:
            host.power_on()
        etcd = stack.enter_context(etcd_running(count=1, host=guest.HOST))
        self.c = rolling_machine.Machine("c", guest.HOST, f"{self.directory}/c", f"{self.directory}/c.log", "")
        stack.callback(self.c.end)
        self.c.start(self.programs[release])
        self.oxbow("cluster", "init", etcd.endpoints, "--ca", etcd.pem, "--cert", etcd.pem, "--key", etcd.pem)
        ticket = self.c.oxbow(["cluster", "ticket"])
        for host in self.hosts:
            host.start(release)
            host.machine.oxbow(["cluster", "join"], ticket)
        wait_until(lambda: len(self.c.daemon.api.call("GET", "/v1/pool-records")["pools"]) == 3, "three pools")
        for name, image in (("boot", "boot.qcow2"), ("data", "data.raw")):
            self.oxbow("volume", "import", f"{self.images}/{image}", f"{name}-image", "--replicas", "3")
            self.oxbow("snapshot", "create", f"{name}-image@base")
        self.define("web", self.hosts)

    def oxbow(self, *words):
        return self.c.daemon.oxbow(*words)

    def define(self, name, hosts):
        for disk in ("boot", "data"):
            self.oxbow("volume", "clone", f"{disk}-image@base", f"{name}-{disk}")
        disks = [self.oxbow("libvirt", "disk", f"{name}-{disk}", target)["xml"] for disk, target in (("boot", "vda"), ("data", "vdb"))]
        xml = pathlib.Path(self.directory, f"{name}.xml")
        xml.write_text(DOMAIN.format(name=name, disks="".join(disks)).replace("</name>", f"</name><uuid>{harness.new_id()}</uuid>"))
        for host in hosts:
            host.virsh("define", "--validate", str(xml))

    def wait_in_sync(self):
        def is_in_sync(volume):
            return [copy["role"] for copy in volume["mirror"]["copies"]] == ["member"] * 3
        wait_until(lambda: all(map(is_in_sync, self.c.daemon.api.volumes())), "three in-sync replicas of every volume")

    def web(self):
        """The host on which the guest runs, and the other one."""
        self.wait_in_sync()
        here, there = self.hosts[::-1] if self.hosts[1].runs("web") else self.hosts
        if not here.runs("web"):
            self.boot(here)
        return here, there

    def boot(self, host):
        """The guest must find every round that it has reported as durable."""
        def has_started():
            said = host.virsh("start", "web", check=False)
            expect("started" in said or "disk vd" in said, said)  # the lease of a dead node passes on only after a while
            return "started" in said
        durable = max([0, *(number for each in self.hosts for number in each.numbers("web", "round"))])
        boots = len(host.numbers("web", "resumed"))
        wait_until(has_started, f"start of the guest on {host.name}")
        resumed = wait_until(lambda: host.numbers("web", "resumed")[boots:], f"boot of the guest on {host.name}")[0]
        expect(resumed >= durable, f"round {durable} was durable, but the guest found only {resumed}")
        host.wait_verified()

    def reboot(self, host):
        host.power_on()
        host.start("tree")
        host.sh("oxbow attachment reap")  # as oxbow-attach.service does

    def expect_only_on(self, host):
        """The leases are this host's, and the other has no device."""
        for disk in ("web-boot", "web-data"):
            lease = self.oxbow("lease", "show", disk)
            holders = [holder["node"] for holder in lease["holders"]]
            expect(holders == [host.name] and lease["mode"] == "exclusive" and not lease["incoming"], f"{disk} on {host.name}: {lease}")
        for other in self.hosts:
            expect(other is host or not other.attachments(), f"{other.name} still has {other.attachments()}")

    def content(self, ref):
        path = f"{self.directory}/exported"
        self.oxbow("volume", "export", ref, path)
        content = pathlib.Path(path).read_bytes()
        os.unlink(path)
        return content

    def used_bytes(self):
        return self.c.daemon.api.space()["data_bytes"]


def migrate_words(there):
    return ["migrate", "--live", "--persistent", "web", there.uri, "--migrateuri", f"tcp://{there.address}"]


@contextlib.contextmanager
def migrating(here, there):
    """In the middle of a migration that is too slow to end. It must have failed afterwards."""
    process = subprocess.Popen(["virsh", "-k0", "-c", here.uri, *migrate_words(there), "--bandwidth", "1"], stdout=subprocess.PIPE,
                               stderr=subprocess.STDOUT, text=True)

    def has_begun():
        expect(process.poll() is None, f"the migration has ended: {process.poll() is None or process.stdout.read()}")
        return re.search(r"Memory processed: +[\d.]+ MiB", here.virsh("domjobinfo", "web", check=False))
    try:
        wait_until(has_begun, "beginning of the migration")
        expect(len(there.attachments()) == 2, f"the target has {there.attachments()}")
        yield process
        expect(process.wait(300) != 0, "the migration has succeeded")
    finally:
        process.kill()
        process.wait()
        if here.process:
            here.virsh("migrate-setspeed", "web", "10000", check=False)


def qemu_kill(host):
    host.sh('kill -9 "$(cat /run/libvirt/qemu/web.pid)"')


def wait_left(host):
    wait_until(lambda: not host.runs("web") and not host.attachments(), f"release of the guest's disks on {host.name}")


# ---- restarts ---------------------------------------------------------------------------------------------------------------

def a_guest_outlasts_an_upgrade_of_every_daemon_from_0_5_0(site):
    here, there = site.web()
    for machine, programs in ((here.machine, "/run/out/tree"), (site.c, site.programs["tree"]), (there.machine, "/run/out/tree")):
        machine.restart(programs)
        here.wait_verified()
        site.wait_in_sync()
    site.expect_only_on(here)


def a_guest_runs_unprivileged_on_one_node_and_is_refused_on_the_other(site):
    here, there = site.web()
    expect(here.sh('stat -c %U "/proc/$(cat /run/libvirt/qemu/web.pid)/task"').strip() == "libvirt-qemu", "QEMU runs as root")
    expect([each["by"] for each in here.attachments()] == ["nvme"] * 2, f"it has {here.attachments()}")
    expect(here.in_guest("cat /sys/block/vda/serial") == site.c.daemon.api.volume("web-boot")["id"][:20], "the disk has another serial")
    said = there.refuses("virsh start web", "disk vda of guest web: ")
    expect(f"node {here.name}" in said, f"the holder is not named: {said}")
    print(f"    {said.strip()}")
    here.virsh("migrate", "--offline", "--persistent", "web", there.uri)  # which calls the hook as a live migration does
    there.refuses("virsh start web", f"node {here.name}")
    here.wait_verified()
    site.expect_only_on(here)


def a_guest_outlasts_restarts_of_its_daemon_and_of_libvirtd(site):
    here, _ = site.web()
    for end in (here.machine.stop, here.machine.kill):
        end()
        here.machine.start("/run/out/tree")
        here.wait_verified()
        site.wait_in_sync()
    here.machine.libvirtd_restart()
    wait_until(lambda: here.virsh("domstate", "web", check=False) == "running", "return of libvirtd")
    here.wait_verified()
    site.expect_only_on(here)


def a_guest_outlasts_a_fail_over(site):
    here, _ = site.web()
    for volume in ("web-boot", "web-data"):
        site.oxbow("volume", "move", volume, "--to", "c")
    here.wait_verified()
    site.wait_in_sync()
    site.c.daemon.kill()
    here.wait_verified()
    primaries = [json.loads(here.machine.get(f"/v1/volumes/{volume}"))["mirror"]["home"] for volume in ("web-boot", "web-data")]
    site.c.start(site.programs["tree"])
    expect("c" not in primaries, f"the primaries are {primaries}")
    for volume in ("web-boot", "web-data"):
        site.oxbow("volume", "unpin", volume)
    here.wait_verified()


# ---- migration --------------------------------------------------------------------------------------------------------------

def a_guest_migrates_there_and_back_and_the_source_can_no_longer_write(site):
    """A second owner keeps the source's device open, as if its QEMU had stayed. The volume is renamed before the way back."""
    here, there = site.web()
    device = here.sh("oxbow attach web-boot --exclusive --owner libvirt:stale").strip()
    writer = """exec 3<>"$1"
        write() { yes | dd bs=4096 count=1 iflag=fullblock oflag=direct,seek_bytes conv=notrunc seek="$1"M >&3; }
        write "$2" && mkfifo /tmp/go || exit
        { read -r _ </tmp/go; write "$(($2 + 1))"; echo $? >/tmp/status; } >/dev/null 2>&1 &"""
    here.sh(writer, device, str(SPARE_AT_MIB))
    here.virsh(*migrate_words(there))
    there.wait_verified()
    here.sh("echo >/tmp/go")
    status = wait_until(lambda: here.sh("cat /tmp/status 2>/dev/null; true"), "end of the source's write")
    here.sh("oxbow detach web-boot --owner libvirt:stale --force")
    spare = site.content("web-boot")[SPARE_AT_MIB * MIB:]
    expect(int(status) != 0 and spare[:2] == b"y\n" and not any(spare[MIB:]), f"the source has written: status {status}")
    site.expect_only_on(there)
    here.refuses("virsh start web", f"node {there.name}")  # its stored XML must not pass for a migration

    site.oxbow("volume", "rename", "web-boot", "renamed")
    there.virsh(*migrate_words(here))
    site.oxbow("volume", "rename", "renamed", "web-boot")
    here.wait_verified()
    site.expect_only_on(here)
    xml = here.virsh("dumpxml", "web")
    expect(">kept<" in xml and xml.count("<oxbow:migration") <= 1, f"the guest's metadata has changed: {xml}")


def the_source_goes_on_if_a_migration_is_aborted_or_the_targets_qemu_dies(site):
    here, there = site.web()
    for fault in (lambda: here.virsh("domjobabort", "web"), lambda: qemu_kill(there)):
        with migrating(here, there):
            here.wait_verified()
            fault()
        wait_left(there)
        here.wait_verified()
        site.expect_only_on(here)


def the_source_goes_on_if_the_targets_node_dies(site):
    here, there = site.web()
    with migrating(here, there):
        there.power_off()
        here.wait_verified()
        site.reboot(there)  # its resets end the migration
    here.wait_verified()
    site.expect_only_on(here)


def the_guest_starts_on_the_target_if_the_sources_qemu_dies(site):
    here, there = site.web()
    with migrating(here, there):
        qemu_kill(here)
    for host in (here, there):
        wait_left(host)
    site.boot(there)
    site.expect_only_on(there)


def the_guest_starts_on_the_target_if_the_sources_node_dies(site):
    here, there = site.web()
    with migrating(here, there) as client:
        here.power_off()
        client.kill()
    there.virsh("destroy", "web", check=False)  # unless libvirt has noticed already
    wait_left(there)
    site.boot(there)
    site.reboot(here)
    here.refuses("virsh start web", f"node {there.name}")
    there.wait_verified()
    site.expect_only_on(there)


# ---- disks and snapshots ------------------------------------------------------------------------------------------------------

def a_disk_is_plugged_in_grown_and_discarded_while_the_guest_runs(site):
    here, there = site.web()
    site.oxbow("volume", "create", "extra", "--size", "8M", "--replicas", "3")
    expect("disk vdc" in here.sh("oxbow libvirt attach web extra"), "it is not the third disk")
    wait_until(lambda: here.in_busy_guest("cat /sys/block/vdc/size; true") == str(8 * MIB // 512), "new disk in the guest")
    here.sh("oxbow volume grow extra --size 64M && virsh blockresize web vdc 64M")
    wait_until(lambda: here.in_busy_guest("cat /sys/block/vdc/size") == str(64 * MIB // 512), "new size in the guest")

    def used_bytes():
        return site.c.daemon.api.volume("extra")["head_bytes"]
    here.in_guest("dd if=/bin/busybox of=/dev/vdc bs=1M count=1 seek=63 conv=fsync")
    read = here.in_guest("dd if=/dev/vdc bs=1M skip=63 iflag=direct 2>/dev/null | md5sum")
    expect(read == here.in_guest("head -c 1048576 /bin/busybox | md5sum"), "the new space does not hold what was written")
    wait_until(lambda: used_bytes() >= MIB, "space for the write")
    here.in_guest("blkdiscard /dev/vdc")
    wait_until(lambda: used_bytes() == 0, "return of the discarded space")

    here.virsh("detach-disk", "web", "vdc", "--persistent")
    wait_until(lambda: "vdc" not in here.virsh("domblklist", "web"), "removal of the disk")
    here.virsh(*migrate_words(there))
    there.wait_verified()
    site.expect_only_on(there)
    site.oxbow("volume", "delete", "extra", "--yes")  # refused while a lease is left


def a_disk_by_ublk_outlasts_a_restart_and_is_released_by_hand(site):
    here, _ = site.web()
    site.oxbow("volume", "create", "small", "--size", "8M", "--replicas", "3")
    here.sh("oxbow libvirt attach web small vdd --by ublk")
    serial = site.c.daemon.api.volume("small")["id"][:20]
    device = wait_until(lambda: here.in_busy_guest(f"grep -l {serial} /sys/block/vd*/serial | cut -d/ -f4"), "new disk in the guest")
    here.machine.restart("/run/out/tree")
    here.in_guest(f"echo written | dd of=/dev/{device} conv=fsync")
    expect(site.content("small").startswith(b"written\n"), "the guest's write is missing")
    here.virsh("detach-disk", "web", "vdd", "--persistent")
    wait_until(lambda: "vdd" not in here.virsh("domblklist", "web"), "removal of the disk")
    here.sh("oxbow detach small --owner libvirt:$(virsh domuuid web)")
    expect(not site.oxbow("lease", "show", "small")["holders"], "its lease is left")
    here.wait_verified()


def a_snapshot_has_all_disks_frozen_at_one_instant(site):
    def needs_recovery(ext4):
        return bool(struct.unpack_from("<I", ext4, 1024 + 0x60)[0] & 4)

    def newest(content):
        return max(struct.unpack_from("<Q", content, block * BLOCK_BYTES)[0] for block in range(BLOCKS))
    here, _ = site.web()
    site.oxbow("snapshot", "create-group", "plain", "web-boot", "web-data")
    expect(needs_recovery(site.content("web-data@plain")), "a snapshot without freezing looks frozen too")
    here.in_guest("echo never synced >/mnt/note")
    said = here.sh("oxbow libvirt snapshot web monday")
    expect("of 2 volumes created, with 1 file system frozen" in said, said)
    here.wait_verified()

    data = pathlib.Path(site.directory, "monday")
    data.write_bytes(site.content("web-data@monday"))
    expect(not needs_recovery(data.read_bytes()), "the file system was not frozen")
    run("fsck.ext4", "-f", "-n", str(data))
    expect(run("debugfs", "-R", "cat /note", str(data)) == "never synced\n", "what the guest had in its cache is missing")
    run("debugfs", "-R", f"dump /rounds {data}.rounds", str(data))
    rounds = newest(site.content("web-boot@monday")[ROUNDS_AT_BYTES:]), newest(pathlib.Path(f"{data}.rounds").read_bytes())
    expect(rounds[1] > 0 and rounds[0] - rounds[1] in (0, 1), f"the disks are at the rounds {rounds}")

    here.refuses("oxbow libvirt snapshot web monday", "monday")
    here.wait_verified()
    here.virsh("domfsfreeze", "web")
    here.refuses("oxbow libvirt snapshot web tuesday", "cannot freeze")
    expect(here.agent("guest-fsfreeze-status") == "frozen", "it has thawed what somebody else had frozen")
    here.virsh("domfsthaw", "web")
    here.wait_verified()


def guests_cloned_from_one_image_share_its_space(site):
    here, there = site.web()
    image_bytes = pathlib.Path(site.images, "boot.qcow2").stat().st_size
    before = site.used_bytes()
    names = [f"clone{number}" for number in range(CLONES)]
    for name in names:
        site.define(name, site.hosts)
    placed = list(zip(names[-CLONES_BOOTED:], itertools.cycle((there, here))))
    for name, host in placed:
        host.virsh("start", name)
    for name, host in placed:
        host.wait_verified(name)
        expect(host.numbers(name, "resumed") == [0], f"{name} has found another guest's writes")
    for name, host in placed:
        host.virsh("destroy", name)
    grown = site.used_bytes() - before
    print(f"    {CLONES} clones of {image_bytes >> 10} KiB, {CLONES_BOOTED} of them booted, take {grown >> 10} KiB more in a pool")
    expect(grown < image_bytes, "the clones take more space than one copy of the image")
    site.expect_only_on(here)


def wrong_data_fails_a_test(site):
    """The last test, because the guest does not recover. The host overwrites its blocks behind its back."""
    here, _ = site.web()
    device = next(each["link"] for each in here.attachments() if each["volume"] == "web-boot")
    here.sh('yes | dd of="$1" bs=4096 count="$2" iflag=fullblock oflag=direct,seek_bytes conv=nocreat seek="$3"',
            device, str(BLOCKS), str(ROUNDS_AT_BYTES))
    try:
        here.wait_verified()
    except Broken as why:
        expect("wrong data" in str(why), f"it failed for another reason: {why}")
        return
    raise Broken("the guest has not noticed")


TESTS = [a_guest_outlasts_an_upgrade_of_every_daemon_from_0_5_0, a_guest_runs_unprivileged_on_one_node_and_is_refused_on_the_other,
         a_guest_outlasts_restarts_of_its_daemon_and_of_libvirtd, a_guest_outlasts_a_fail_over,
         a_guest_migrates_there_and_back_and_the_source_can_no_longer_write,
         the_source_goes_on_if_a_migration_is_aborted_or_the_targets_qemu_dies,
         the_source_goes_on_if_the_targets_node_dies, the_guest_starts_on_the_target_if_the_sources_qemu_dies,
         the_guest_starts_on_the_target_if_the_sources_node_dies, a_disk_is_plugged_in_grown_and_discarded_while_the_guest_runs,
         a_disk_by_ublk_outlasts_a_restart_and_is_released_by_hand, a_snapshot_has_all_disks_frozen_at_one_instant,
         guests_cloned_from_one_image_share_its_space, wrong_data_fails_a_test]


def network_make():
    ip("link", "set", "lo", "up")
    ip("link", "add", "bridge0", "address", "02:00:00:00:00:01", "up", "type", "bridge")
    ip("address", "add", f"{guest.HOST}/24", "dev", "bridge0")


def main():
    if sys.argv[1:2] != [IN_NAMESPACE]:
        guest.needed(("libvirtd", "virsh", "qemu-system-x86_64", "syslinux", "etcd", "unshare"))
        guest_build()  # its first run downloads, and the namespace has no network
        os.execvp("unshare", ["unshare", "--net", sys.executable, os.path.abspath(__file__), IN_NAMESPACE, *sys.argv[1:]])
    names = sys.argv[2:]
    is_upgraded = not names or any(name in TESTS[0].__name__ for name in names)
    expect(not is_upgraded or os.environ.get("OXBOW_0_5_0_BIN"), "OXBOW_0_5_0_BIN must name what 'tests/released/build' makes")
    network_make()
    with contextlib.ExitStack() as stack:
        site = Site(stack, "0.5.0" if is_upgraded else "tree")
        tests = [functools.update_wrapper(functools.partial(test, site), test) for test in TESTS]
        if harness.run_tests(tests, names):
            sys.exit(1)  # which keeps the logs


if __name__ == "__main__":
    main()
