#!/usr/bin/python3
"""The Debian packages in a clean Debian with its own systemd: installed, started, upgraded, removed, purged; and the data is there each time.

    make debtest

Run as root, after `make deb`. The clean root is fetched once, by debootstrap, and kept in build/.
It has this machine's release of Debian. For packages that were built on another, set OXBOW_DEBIAN (such as trixie) and OXBOW_PACKAGES (their folder).
"""
import glob
import os
import platform
import pty
import re
import shutil
import subprocess
import sys
import threading

import nbd

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import harness  # noqa: E402
from harness import MIB, ROOT, expect  # noqa: E402

SUITE = os.environ.get("OXBOW_DEBIAN") or platform.freedesktop_os_release()["VERSION_CODENAME"]
BASE = os.path.join(ROOT, "build", f"deb-root-{SUITE}")
PACKAGES = os.environ.get("OXBOW_PACKAGES", os.path.join(ROOT, "build", "deb"))
BOOT = os.path.join(ROOT, "tests", "boot_root")
STATE = "var/lib/oxbow"


def run(*command, **options):
    done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=600, check=False, **options)
    expect(done.returncode == 0, f"{' '.join(command)}: status {done.returncode}\n{done.stdout[-3000:]}{done.stderr[-3000:]}")
    return done.stdout


def apt_proxies():
    """debootstrap downloads with wget, which does not read apt's configuration."""
    proxies = {f"{scheme}_proxy": run("apt-config", "dump", "--format", "%v", "--no-empty", f"Acquire::{scheme}::Proxy") for scheme in ("http", "https")}
    return {name: proxy for name, proxy in proxies.items() if proxy.count("://") == 1 and "DIRECT" not in proxy}


def clean_root():
    if not os.path.exists(BASE):
        shutil.rmtree(BASE + ".part", ignore_errors=True)
        mirror = run(os.path.join(ROOT, "scripts/debian-mirror")).strip()
        run("debootstrap", "--variant=minbase", "--include=systemd,systemd-sysv,dbus", SUITE, BASE + ".part", mirror,
            env={**os.environ, **apt_proxies()})
        os.rename(BASE + ".part", BASE)
    return BASE


class Machine:
    """A root directory that is booted: a kernel shared with this host, and nothing else."""

    def __init__(self, root):
        self.root, self.process = root, None

    def boot(self):
        ours, console = pty.openpty()
        self.process = subprocess.Popen(["unshare", "--pid", "--fork", "--kill-child", "--mount", "--cgroup", "--uts", "--ipc", "--net", BOOT, self.root],
                                        stdin=console, stdout=console, stderr=console, start_new_session=True)
        os.close(console)
        threading.Thread(target=self.listen, args=(ours,), daemon=True).start()
        harness.wait_until(lambda: self.ask("systemctl is-system-running") in ("running", "degraded"), "the end of booting", 60, every_s=0.2)

    def listen(self, console):
        with open(self.root + ".console", "ab") as log:
            while True:
                try:
                    log.write(os.read(console, 4096))
                except OSError:
                    return

    def enter(self, *namespaces):
        with open(f"/proc/{self.process.pid}/task/{self.process.pid}/children", encoding="ascii") as children:
            return ["nsenter", "--target", children.read().split()[0], *namespaces]

    def command(self, line):
        return [*self.enter("-m", "-u", "-i", "-n", "-p", "-C"), "/usr/bin/env", "-i", "PATH=/usr/sbin:/usr/bin:/sbin:/bin",
                "LC_ALL=C.UTF-8", "/bin/sh", "-c", line]

    def ask(self, line):
        """What it prints, whatever its status."""
        try:
            return subprocess.run(self.command(line), stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=60, check=False).stdout.strip()
        except (OSError, IndexError):
            return ""

    def run(self, line):
        return run(*self.command(line))

    def power_off(self):
        """As pulling the plug is for processes."""
        if self.process:
            self.process.kill()
            self.process.wait()
            self.process = None


class Installed:
    """What harness.Verifier wants of a daemon."""

    def __init__(self, root):
        self.nbd = os.path.join(root, STATE, "nbd.sock")


def packages(names=("oxbow", "oxbow-client", "oxbow-csi")):
    found = [path for name in names for path in glob.glob(os.path.join(PACKAGES, f"{name}_*.deb"))]
    expect(len(found) == len(names), f"{PACKAGES} has {found}: make deb")
    return found


def newer(package, directory):
    """The same package, called a newer version."""
    tree = os.path.join(directory, os.path.basename(package) + ".tree")
    run("dpkg-deb", "-R", package, tree)
    control = os.path.join(tree, "DEBIAN", "control")
    with open(control, encoding="utf-8") as file:
        text = file.read()
    with open(control, "w", encoding="utf-8") as file:
        file.write(re.sub(r"(?m)(^Version: \S+|oxbow-client \(= [^)]+)", r"\1+1", text))
    made = os.path.join(directory, "newer-" + os.path.basename(package))
    run("dpkg-deb", "--root-owner-group", "-b", tree, made)
    return made


def apt_prepare(root):
    shutil.copy("/etc/resolv.conf", os.path.join(root, "etc/resolv.conf"))
    with open(os.path.join(root, "etc/apt/apt.conf.d/90host"), "w", encoding="utf-8") as file:
        file.write(run("apt-config", "dump", "--no-empty", "Acquire::http", "Acquire::https", "Acquire::Check-Valid-Until", "Acquire::Check-Date"))
    run("chroot", root, "apt-get", "update", "-q")


def install_packages(root, paths):
    """Beside a systemd that does not run yet, with what they depend on from Debian."""
    os.makedirs(os.path.join(root, "debs"))
    for path in paths:
        shutil.copy(path, os.path.join(root, "debs"))
    apt_prepare(root)
    names = [f"/debs/{os.path.basename(path)}" for path in paths if "newer" not in path]
    run("chroot", root, "env", "DEBIAN_FRONTEND=noninteractive", "apt-get", "install", "-y", "-q", "--no-install-recommends", *names)


def serves(machine):
    machine.run("oxbow ready --wait 30")
    expect(machine.ask("systemctl is-active oxbowd") == "active", machine.ask("systemctl status oxbowd"))


def check_rights(machine):
    for path, wanted in ((f"/{STATE}", "750 root oxbow"), (f"/{STATE}/oxbow.sock", "660 root oxbow"), (f"/{STATE}/nbd.sock", "660 root oxbow"),
                         (f"/{STATE}/metastore.db", "600 root oxbow")):
        expect(machine.ask(f"stat -c '%a %U %G' {path}") == wanted, f"{path}: {machine.ask(f'ls -la {path}')}")
    exposure = machine.ask("systemd-analyze security --no-pager oxbowd | tail -1")
    print(f"   {exposure}")
    machine.run("systemctl start oxbow-metrics.socket")
    expect("\noxbow_ready 1\n" in run(*machine.enter("-n"), "curl", "-sf", "http://127.0.0.1:9467/metrics"), "metrics by TCP")


def check_data(machine, verifier):
    serves(machine)
    verifier.check("default/db")


def check_units(machine, wanted, when):
    for unit in ("oxbow-metrics.socket", "oxbow-attachments.service", "oxbow-paths.service"):
        expect((machine.ask(f"systemctl is-active {unit}") == "active") == wanted, f"{when}: {machine.ask(f'systemctl status {unit}')}")


def check_removal(machine, command):
    """`command` removes all packages while a volume is in use. The machine has no block devices, so a link stands for one."""
    machine.run("systemctl start oxbow-metrics.socket oxbow-attachments oxbow-attach && mkdir -p /dev/oxbow && ln -s ../null /dev/oxbow/here")
    client = nbd.NBD()
    client.set_export_name("default/db")
    client.connect_unix(Installed(machine.root).nbd)
    said = machine.run(f"{command} 2>&1")
    expect("have clients: default/db." in said and "stay attached: here." in said, f"a removal says: {said}")
    check_units(machine, False, "after the removal")
    expect(machine.ask("systemctl is-active oxbow-attach") == "active", "the removal stopped the unit that mounts require")
    machine.run("rm /dev/oxbow/here")


def the_packages_are_installed_started_upgraded_removed_and_purged_and_no_data_is_lost():
    with harness.scratch_dir() as directory:
        root = os.path.join(directory, "root")
        run("cp", "-a", clean_root(), root)
        old = packages()
        install_packages(root, old + [newer(path, directory) for path in old])
        machine = Machine(root)
        try:
            machine.boot()
            through_its_life(machine, directory)
        finally:
            machine.power_off()


def through_its_life(machine, directory):
    serves(machine)
    machine.run("oxbow pool create /srv/pool.img --name default --size 256M && oxbow volume create db --size 16M")
    check_rights(machine)
    expect(machine.ask("systemctl is-active oxbow-csi") == "active", machine.ask("journalctl -u oxbow-csi"))
    verifier = harness.Verifier(Installed(machine.root), directory, 4096, 16 * MIB)
    verifier.load_start("default/db", seed=1, depth=8, commands=2000)
    verifier.load_end(may_be_lost=False)
    before = machine.ask("systemctl show -p MainPID oxbowd")
    machine.run("echo 'OXBOWD_OPTIONS=--zone a --cluster-tls on' >>/etc/default/oxbowd")
    said = machine.ask("dpkg -i /debs/newer-*.deb 2>&1 || echo failed")
    expect("--cluster-tls does not accept" in said and said.endswith("failed"), f"an upgrade with a refused option says: {said}")
    expect(machine.ask("systemctl show -p MainPID oxbowd") == before, "the daemon was restarted with an option that it refuses")
    machine.run("sed -i '$d' /etc/default/oxbowd && dpkg --configure -a")
    check_units(machine, True, "after the upgrade")
    expect(machine.ask("systemctl show -p MainPID oxbowd") != before, "an upgrade that does not restart the daemon is none")
    check_data(machine, verifier)
    print("   upgraded")
    check_removal(machine, "{ dpkg --remove oxbow && dpkg --remove oxbow-csi oxbow-client; }")
    expect(machine.ask("pgrep oxbowd; systemctl is-active oxbowd") in ("inactive", "failed", "unknown"), "it runs though it was removed")
    machine.run("dpkg -i /debs/newer-*.deb")
    check_data(machine, verifier)
    print("   removed, and installed again")
    said = machine.run("dpkg --purge oxbow </dev/null")
    expect(f"/{STATE} and all pools were kept" in said and not os.path.exists(os.path.join(machine.root, "etc/default/oxbowd")), f"a purge says: {said}")
    machine.run("dpkg -i /debs/newer-*.deb")
    check_data(machine, verifier)
    print("   purged, and installed again")
    machine.power_off()
    machine.boot()
    check_data(machine, verifier)
    print("   booted again")


if __name__ == "__main__":
    sys.exit(harness.run_tests([the_packages_are_installed_started_upgraded_removed_and_purged_and_no_data_is_lost], sys.argv[1:]))
