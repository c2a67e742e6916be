#!/usr/bin/python3
"""The RPM packages, installed by rpm in a clean Debian with its own systemd. That tries all but their dependencies.

    make rpmtest
"""
import glob
import os
import re
import shutil
import sys

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import harness  # noqa: E402
from daemon.deb_test import STATE, Installed, Machine, apt_prepare, check_data, check_rights, clean_root, run, serves  # noqa: E402
from harness import MIB, ROOT, expect  # noqa: E402


def library_packages(rpms):
    """The Debian packages that have the libraries which the RPMs ask for."""
    names = set(re.findall(r"(?m)^(lib\S+?\.so[.\d]*)\(", run("rpm", "-q", "--requires", "-p", *rpms)))
    owners = run("dpkg-query", "-S", *(f"*-linux-gnu/{name}" for name in names))
    return sorted({line.split(":")[0] for line in owners.splitlines() if not line.startswith("diversion")})


def the_packages_are_installed_started_upgraded_and_removed_and_no_data_is_lost():
    rpms = [path for path in glob.glob(os.path.join(ROOT, "build/rpm/*.rpm")) if "-debug" not in path]
    expect(len(rpms) == 4, f"build/rpm has {rpms}: make rpm")
    with harness.scratch_dir() as directory:
        root = os.path.join(directory, "root")
        run("cp", "-a", clean_root(), root)
        apt_prepare(root)
        run("chroot", root, "env", "DEBIAN_FRONTEND=noninteractive", "apt-get", "install", "-y", "-q", "--no-install-recommends", "rpm",
            *library_packages(rpms))
        for path in rpms:
            shutil.copy(path, os.path.join(root, "srv"))
        machine = Machine(root)
        try:
            machine.boot()
            machine.run("rpm --install --nodeps /srv/*.rpm")
            serves(machine)
            machine.run("oxbow pool create /srv/pool.img --name default --size 256M && oxbow volume create db --size 16M")
            check_rights(machine)
            verifier = harness.Verifier(Installed(root), directory, 4096, 16 * MIB)
            verifier.load_start("default/db", seed=1, depth=8, commands=2000)
            verifier.load_end(may_be_lost=False)

            before = machine.ask("systemctl show -p MainPID oxbowd")
            machine.run("echo '# mine' >>/etc/default/oxbowd && rpm --upgrade --replacepkgs --nodeps /srv/*.rpm")
            expect(machine.ask("systemctl show -p MainPID oxbowd") != before, "the upgrade did not restart the daemon")
            expect(machine.ask("tail -1 /etc/default/oxbowd") == "# mine", "the upgrade replaced the user's options")
            check_data(machine, verifier)

            machine.run("rpm --erase --nodeps oxbow oxbow-csi")
            expect(machine.ask("systemctl is-active oxbowd") != "active", "the daemon runs although it was removed")
            expect(os.path.exists(os.path.join(root, STATE, "metastore.db")), "the removal deleted the metastore")
            machine.run("rpm --install --nodeps /srv/oxbow-[0-9]*.rpm")
            machine.power_off()
            machine.boot()
            check_data(machine, verifier)
        finally:
            machine.power_off()


if __name__ == "__main__":
    sys.exit(harness.run_tests([the_packages_are_installed_started_upgraded_and_removed_and_no_data_is_lost], sys.argv[1:]))
