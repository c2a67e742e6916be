#!/usr/bin/python3
"""oxbow-client's maintainer scripts beside a stand-in for lvm2, with the real dpkg in a scratch root.

    tests/daemon/conffile_test.py [NAME ...]
"""
import os
import pathlib
import shutil
import subprocess
import sys

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import harness  # noqa: E402
from harness import expect  # noqa: E402

LOCAL = "etc/lvm/lvmlocal.conf"


def dpkg(directory, *words):
    """Where it would ask about a conffile, it keeps the old one and leaves a .dpkg-dist."""
    root = pathlib.Path(directory, "root")
    (root / "var/lib/dpkg").mkdir(parents=True, exist_ok=True)
    done = subprocess.run(["dpkg", f"--root={root}", f"--log={directory}/log", "--force-script-chrootless", "--force-not-root",
                           "--force-confold", *words],
                          stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=60, check=False)
    expect(done.returncode == 0, f"dpkg {words}: {done.stdout}{done.stderr}")


def install(directory, name, version, files):
    tree = pathlib.Path(directory, f"{name}-{version}")
    control = f"Package: {name}\nVersion: {version}\nArchitecture: all\nMaintainer: none\nDescription: none\n"
    for path, text in {"DEBIAN/control": control, **files}.items():
        (tree / path).parent.mkdir(parents=True, exist_ok=True)
        (tree / path).write_text(text)
        (tree / path).chmod(0o755 if text.startswith("#!") else 0o644)
    subprocess.run(["dpkg-deb", "-Znone", "--build", tree], capture_output=True, check=True)
    dpkg(directory, "--install", f"{tree}.deb")


def lvm2_install(directory, version):
    files = {LOCAL: f"# {version}\n", "etc/lvm/lvm.conf": ""}
    install(directory, "lvm2", version, {**files, "DEBIAN/conffiles": "".join(f"/{path}\n" for path in files)})


def client_install(directory, version):
    sources = {"usr/libexec/oxbow/oxbow-host-filters": "dist/oxbow-host-filters",
               **{f"DEBIAN/{name}": f"debian/oxbow-client.{name}" for name in ("postinst", "prerm", "triggers")}}
    install(directory, "oxbow-client", version, {path: pathlib.Path(harness.ROOT, source).read_text() for path, source in sources.items()})


def lvm2_is_upgraded_without_a_question_and_gets_its_file_back():
    for first, second in ((lvm2_install, client_install), (client_install, lvm2_install)):
        with harness.scratch_dir() as directory:
            local = pathlib.Path(directory, "root", LOCAL)
            first(directory, 1)
            second(directory, 1)
            lvm2_install(directory, 2)
            client_install(directory, 2)
            expect(local.read_text().count("oxbow-no-lvm") == 1, f"the filter: {local.read_text()}")
            dpkg(directory, "--remove", "oxbow-client")
            expect(sorted(os.listdir(local.parent)) == ["lvm.conf", "lvmlocal.conf"], f"left: {os.listdir(local.parent)}")
            lvm2_install(directory, 3)
            expect(local.read_text() == "# 3\n", local.read_text())


def the_hosts_own_settings_outlast_the_package():
    for before, after in (("local { host_id = 1 }\n", ""), ("", "local { host_id = 1 }\n")):
        with harness.scratch_dir() as directory:
            local = pathlib.Path(directory, "root", LOCAL)
            lvm2_install(directory, 1)
            local.write_text(local.read_text() + before)
            client_install(directory, 1)
            local.write_text(local.read_text() + after)
            dpkg(directory, "--remove", "oxbow-client")
            expect(local.read_text() == f"# 1\n{before}{after}", local.read_text())


TESTS = [lvm2_is_upgraded_without_a_question_and_gets_its_file_back, the_hosts_own_settings_outlast_the_package]

if __name__ == "__main__":
    if not shutil.which("dpkg-deb"):
        harness.skip("needs dpkg")
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
