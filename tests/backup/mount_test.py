#!/usr/bin/python3
"""`oxbow backup mount`, `snapshot mount` and `backup serve` through a daemon, with this kernel's file systems. Needs root.

    tests/backup/mount_test.py [NAME ...]
"""
import contextlib
import json
import os
import pathlib
import random
import shutil
import struct
import subprocess
import sys

import nbd

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
import harness  # noqa: E402
import namespaces  # noqa: E402
from api import api_remote_test  # noqa: E402
from backup.backup_site import Disk, file_with, refused, site  # noqa: E402
from harness import GIB, KIB, MIB, expect, wait_until  # noqa: E402

CONTENT = random.Random(1).randbytes(3 * MIB + 5)


def run(*words):
    done = subprocess.run(list(map(str, words)), capture_output=True, text=True, timeout=120, check=False)
    expect(done.returncode == 0, f"{words}: {done.stdout}{done.stderr}")
    return done.stdout


def folder(node, name):
    path = pathlib.Path(node.directory, name)
    path.mkdir(exist_ok=True)
    return path


def expect_nothing_left():
    """nbdfuse lasts as long as the loop device. This test has a PID namespace."""
    wait_until(lambda: not {"oxbow", "nbdfuse"} & set(run("ps", "-eo", "comm=").split()), "the end of the mount's processes")
    expect("oxbow-mount" not in pathlib.Path("/proc/mounts").read_text(), "nbdfuse is still mounted")


@contextlib.contextmanager
def mounted(node, *words):
    place = folder(node, "old files")
    said = node.text(*words, str(place))
    try:
        expect("oxbow:" not in said, f"a mount that worked complains: {said}")
        yield place
    finally:
        run("umount", place)
    expect_nothing_left()


def ext4_with(node, content, size="16M", *options):
    (folder(node, "tree") / "invoice").write_bytes(content)
    image = file_with(node, "ext4", b"")
    run("mkfs.ext4", "-q", *options, "-d", folder(node, "tree"), image, size)
    return image


def a_file_that_is_only_in_the_journal_is_found_beside_the_mounted_original():
    with site() as node:
        passphrase = ("--passphrase-file", file_with(node, "passphrase", "correct horse battery"))
        node.oxbow("target", "add", "t", node.folder, *passphrase)
        for kind, skipping in (("ext4", "ro,norecovery"), ("xfs", "ro,norecovery,nouuid")):
            disk, live, copy = file_with(node, kind, b""), folder(node, "live"), folder(node, "copy")
            os.truncate(disk, 320 * MIB)
            run(f"mkfs.{kind}", "-q", disk)
            run("mount", disk, live)
            try:
                with (live / "invoice").open("wb", buffering=0) as file:
                    file.write(CONTENT)
                    os.fsync(file.fileno())
                run("cp", "--sparse=always", disk, f"{disk}.raw")
                run("mount", "-o", skipping, f"{disk}.raw", copy)
                if "invoice" in os.listdir(copy):  # any program's sync does that
                    print(f"note: {kind} has written its journal back, so this run does not need the replay")
                run("umount", copy)
                node.oxbow("volume", "import", f"{disk}.raw")
                node.api.snapshot_create(kind, "s")
                node.oxbow("backup", "create", kind, "b", "--wait")
                for words in (("backup", "mount", kind), ("snapshot", "mount", f"{kind}@s"),
                              ("backup", "mount", f"{kind}@b", "--from", node.folder, *passphrase)):
                    with mounted(node, *words) as place:
                        expect((place / "invoice").read_bytes() == CONTENT, f"{words}: other content")
                        flags = os.ST_RDONLY | os.ST_NOSUID | os.ST_NODEV
                        expect(os.statvfs(place).f_flag & flags == flags, f"{words}: the mount's flags")
            finally:
                run("umount", live)


def btrfs_is_mounted_under_another_uuid_than_its_mounted_original():
    def uuid_of(place):
        return run("blkid", "-p", "-o", "value", "-s", "UUID", run("findmnt", "-no", "SOURCE", place).strip())

    if not shutil.which("mkfs.btrfs"):
        return "needs mkfs.btrfs"
    with site() as node:
        for checksum in ("crc32c", "xxhash", "sha256"):
            disk, live = file_with(node, checksum, b""), folder(node, "live")
            os.truncate(disk, 128 * MIB)
            run("mkfs.btrfs", "-q", "--checksum", checksum, disk)
            if checksum == "sha256":  # it has a second UUID already
                run("btrfstune", "-m", disk)
            if subprocess.run(["mount", disk, live], capture_output=True, check=False).returncode:
                return "this kernel cannot mount btrfs"
            try:
                with (live / "invoice").open("wb", buffering=0) as file:
                    file.write(CONTENT)
                    os.fsync(file.fileno())
                node.oxbow("volume", "import", disk)
                node.api.snapshot_create(checksum, "s")
                with mounted(node, "snapshot", "mount", f"{checksum}@s") as place:
                    expect((place / "invoice").read_bytes() == CONTENT, f"{checksum}: other content")
                    expect(uuid_of(place) != uuid_of(live), f"{checksum}: Linux 6.1 would refuse it")
            finally:
                run("umount", live)
    return None


def a_partition_is_chosen_and_a_refusal_leaves_nothing():
    with site() as node:
        for sector in (512, 4096):
            disk = bytearray(48 * MIB)
            disk[510:512] = b"\x55\xaa"
            for i, (start, size, content) in enumerate(((1, 8, b"boot"), (9, 16, b"root"), (25, 20, None))):
                struct.pack_into("<4xB3xII", disk, 446 + 16 * i, 0x83, start * MIB // sector, size * MIB // sector)
                if content:
                    disk[start * MIB:(start + size) * MIB] = pathlib.Path(ext4_with(node, content, f"{size}M")).read_bytes()
            if sector == 4096:
                disk[25 * MIB:25 * MIB + 8] = b"LUKS\xba\xbe\0\1"
            node.oxbow("volume", "import", file_with(node, f"vm{sector}", bytes(disk)), "--block-size", str(sector))
            node.api.snapshot_create(f"vm{sector}", "s")
            for options, content in (((), b"root"), (("--partition", "1"), b"boot")):
                with mounted(node, "snapshot", "mount", f"vm{sector}@s", *options) as place:
                    expect((place / "invoice").read_bytes() == content, f"{options}: another partition")
        mount = ("snapshot", "mount", "vm512@s", str(place))
        refused(node, "no file system", *mount, "--partition", "3")
        refused(node, "cryptsetup open", "snapshot", "mount", "vm4096@s", str(place), "--partition", "3")
        said = node.text("snapshot", "mount", "vm4096@s", str(place))
        run("umount", place)
        expect("only partition 2; to open LUKS or LVM" in said, said)
        refused(node, "no partition 4", *mount, "--partition", "4")
        expect("libnbd-bin" in node.text(*mount, status=1, env={"PATH": "/nonexistent"}), "without nbdfuse")
        refused(node, "no directory", *mount[:3], f"{place}/none")
        refused(node, "not empty", *mount[:3], str(folder(node, "tree")))
        refused(node, "not found", "snapshot", "mount", "vm512@none", str(place))
        refused(node, "no backup target", "backup", "mount", "vm512", str(place))
        image = ext4_with(node, b"")
        run("debugfs", "-w", "-R", "ssv journal_uuid random", image)
        node.oxbow("volume", "import", image, "split")
        node.api.snapshot_create("split", "s")
        refused(node, "other disks", "snapshot", "mount", "split@s", str(place))
        expect_nothing_left()


def a_mount_outlasts_its_daemon_and_never_shows_what_took_its_place():
    with site() as node:
        node.oxbow("target", "add", "t", node.folder, "--no-encrypt")
        (folder(node, "tree") / "large").write_bytes(CONTENT * 8)
        node.oxbow("volume", "import", ext4_with(node, CONTENT, "64M"), "db")
        for noun, more in (("snapshot", ("--id", harness.new_id())), ("backup", ("--wait",))):
            create = (noun, "create", "db", "x", *more)
            node.oxbow(*create)
            with mounted(node, noun, "mount", "db@x") as place:
                node.kill()
                with subprocess.Popen(["cat", place / "invoice"], stdout=subprocess.PIPE) as reader:
                    node.start()
                    expect(reader.communicate(timeout=120)[0] == CONTENT, f"{noun}: a read during the restart")
                node.oxbow(noun, "delete", "db@x", "--yes")
                node.api.jobs_wait()
                node.oxbow(*create)
                with contextlib.suppress(OSError):
                    (place / "large").read_bytes()
                    raise harness.Broken(f"another {noun} was read")


def a_token_that_may_operate_mounts_from_elsewhere_and_is_audited():
    with harness.scratch_dir() as directory:
        far = api_remote_test.Place(directory)
        with harness.running(far.daemon) as node:
            node.oxbow("target", "add", "t", f"{directory}/backups", "--no-encrypt")
            node.oxbow("volume", "import", ext4_with(node, CONTENT), "db")
            node.api.snapshot_create("db", "x")
            node.oxbow("backup", "create", "db", "x", "--wait")
            roles = {role: ("-s", f"https://localhost:{far.port}", "--ca-file", f"{directory}/ca.pem",
                            "--token-file", file_with(node, role, far.token(role, role))) for role in ("read", "operate")}
            for noun in ("backup", "snapshot"):
                with mounted(node, *roles["operate"], noun, "mount", "db@x") as place:
                    expect((place / "invoice").read_bytes() == CONTENT, f"{noun}: other content")
                refused(node, 'requires the role "operate"', *roles["read"], noun, "mount", "db@x", str(place))
            reads = [e["what"] for e in node.api.call("GET", "/v1/audit")["entries"] if e["kind"] == "read"]
            expect(all(any(f"/v1/{noun}s/db@" in what for what in reads) for noun in ("backup", "snapshot")), f"{reads}")


@contextlib.contextmanager
def served(node, *words):
    with subprocess.Popen([harness.OXBOW, "-s", node.socket, "backup", "serve", *words, "--listen", f"{node.directory}/served"],
                          stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True) as server:
        try:
            client, uri = nbd.NBD(), server.stdout.readline().strip()
            client.connect_uri(uri)
            yield client, uri
        finally:
            server.terminate()
    expect(server.returncode == 0, f"the server ended with {server.returncode}")


def a_target_of_the_cluster_is_served_and_an_overlay_is_discarded():
    with site() as node:
        for name in "tu":
            node.oxbow("target", "add", name, node.folder + name, "--no-encrypt")
        disk = Disk(node).write((0, 9 * MIB))
        node.api.call("PATCH", "/v1/volumes/db", {"size_bytes": 40 * GIB})
        node.qemu_io("db", "write 39G 4k")
        node.oxbow("backup", "create", "db", "b", "--target", "u", "--wait")
        refused(node, "--target", "backup", "serve", "db")
        with served(node, "db", "--target", "u", "--overlay") as (client, _):
            client.pwrite(b"x" * KIB, 512)
            client.zero(KIB, KIB)
            expect(client.pread(4 * KIB, 0) == disk.content[:512] + b"x" * 512 + bytes(KIB) + disk.content[2 * KIB:4 * KIB], "the overlay")
        with served(node, "db", "--target", "u") as (client, uri):
            expect(client.is_read_only() and client.pread(16 * MIB, 0) == disk.content, "the backup has changed")
            extents = json.loads(run("nbdinfo", "--map", "--json", uri))
            expect([e["offset"] for e in extents if e["type"] == 0] == [0, 39 * GIB], f"{extents}")

        pack = max(pathlib.Path(node.folder + "u").rglob("*"), key=lambda path: path.stat().st_size)
        with pack.open("r+b") as file:
            file.seek(pack.stat().st_size // 2)
            file.write(b"damage")
        with served(node, "db", "--target", "u") as (client, _):
            lost = []
            for at in range(0, 9 * MIB, MIB):
                try:
                    expect(client.pread(MIB, at) == disk.content[at:at + MIB], f"wrong data at {at}")
                except nbd.Error:
                    lost.append(at)
            expect(len(lost) == 1, f"one damaged chunk fails the reads at {lost}")


def a_deletion_on_any_node_breaks_a_mount_or_server_only_by_force():
    with clusters.cluster(alive=True) as (directory, (node, other, _)):
        node.oxbow("target", "add", "t", f"{directory}/backups", "--no-encrypt")
        node.oxbow("volume", "import", ext4_with(node, CONTENT), "db", "--replicas", "2")
        node.oxbow("snapshot", "create-group", "g", "db")
        for name in ("a", "b", "unused", "unmounted"):
            node.oxbow("snapshot", "create", "db", name)
        for name in ("x", "y"):
            node.oxbow("backup", "create", "db", name, "--wait")
        with mounted(node, "snapshot", "mount", "db@unmounted"):
            other.cli("snapshot", "delete", "db@unused")
        other.cli("snapshot", "delete", "db@unmounted")
        with served(node, "db@y") as (_, uri):
            node.restart()
            wait_until(lambda: other.api.call("GET", "/v1/readers")["readers"], "the next report", every_s=0.2)
            other.refuses(uri, "backup", "delete", "db@y", "--yes")
        expect(not other.api.call("GET", "/v1/readers")["readers"], "a server that has ended is listed")
        wait_until(lambda: other.api.volume("db")["health"] == "healthy", "a healthy volume", 60)
        for noun, image, deletion in (("backup", "db@x", ("backup", "delete", "db@x")),
                                      ("snapshot", "db@a", ("snapshot", "delete", "db@a")),
                                      ("snapshot", "db@g", ("snapshot", "delete-group", "g")),
                                      ("snapshot", "db@b", ("volume", "delete", "db"))):
            with mounted(node, noun, "mount", image) as place:
                other.refuses(f"{noun} {image} is open on host {os.uname().nodename}, at {place}", *deletion, "--yes")
                other.cli(noun, "show", image)
                other.cli(*deletion, "--yes", "--force")


TESTS = [
    a_deletion_on_any_node_breaks_a_mount_or_server_only_by_force,
    a_file_that_is_only_in_the_journal_is_found_beside_the_mounted_original,
    btrfs_is_mounted_under_another_uuid_than_its_mounted_original,
    a_partition_is_chosen_and_a_refusal_leaves_nothing,
    a_mount_outlasts_its_daemon_and_never_shows_what_took_its_place,
    a_token_that_may_operate_mounts_from_elsewhere_and_is_audited,
    a_target_of_the_cluster_is_served_and_an_overlay_is_discarded,
]

if __name__ == "__main__":
    if os.geteuid() != 0 or not all(map(os.path.exists, ("/dev/fuse", "/dev/loop-control"))):
        harness.skip("needs root, FUSE and loop devices")
    namespaces.isolate()
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
