#!/usr/bin/python3
"""oxbow backup export, serve and list --from, which need no daemon.

tests/backup/offline_test.py [NAME ...]
"""

import hashlib
import json
import os
import pathlib
import pty
import random
import resource
import shutil
import subprocess
import sys

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import harness  # noqa: E402
from backup import offline, s3_server  # noqa: E402
from backup.backup_site import PASSPHRASE, Disk, file_with, packs, site  # noqa: E402
from backup.longhorn_fixture import Volume  # noqa: E402
from backup.offline import backup, content, expect_refusal, listing, served  # noqa: E402
from harness import GIB, KIB, MIB, expect, scratch_dir, wait_until  # noqa: E402


def small_volume(root):
    volume = Volume(root, "vol", 40 * MIB)
    for offset in (0, 5 * MIB, 17 * MIB, 40 * MIB - 8 * KIB):
        volume.write(offset, random.Random(offset).randbytes(8 * KIB))
    return volume, volume.backup("b1")


def an_encrypted_target_is_listed_exported_and_served_after_its_cluster_is_gone():
    with site() as node:
        flags = ("--passphrase-file", file_with(node, "passphrase", PASSPHRASE + "\r\n"))
        node.oxbow("target", "add", "t", "file://" + node.folder, *flags)
        disk = Disk(node, size_bytes=40 * MIB + 4 * KIB).write((4 * KIB, MIB), (15 * MIB, 2 * MIB), (40 * MIB, 4 * KIB))
        disk.back_up("one")
        first = bytes(disk.content)
        disk.scatter(5).back_up("two")
        by_daemon = node.oxbow("backup", "list")["backups"]
        node.stop()

        expect([{**b, "target": "t"} for b in listing(node.folder, *flags).values()] == by_daemon, "the list differs from the daemon's")
        expect(content("db@one", node.folder, *flags) == first and content("db", node.folder, *flags) == disk.content, "an export differs")
        expect_refusal("passphrase", "db", node.folder)
        expect_refusal("no backup named three", "db@three", node.folder, *flags)
        with served("db@one", node.folder, *flags) as server:
            expect(
                subprocess.run(["nbdcopy", server.uri, "-"], capture_output=True, check=True).stdout == first, "nbdcopy read other bytes"
            )

        with open(max(packs(node.folder).items(), key=lambda pack: pack[1])[0], "r+b") as pack:
            pack.seek(500 * KIB)
            pack.write(b"damage")
        path = pathlib.Path(node.directory, "damaged")
        result = json.loads(
            backup("export", "db@one", path, "--from", node.folder, *flags, "--skip-damaged", "-o", "json", status=1).stdout
        )
        ((at, length),) = (r.values() for r in result["damaged"])
        expect(length == 64 * KIB and path.read_bytes() == first[:at] + bytes(length) + first[at + length :], f"{result}")


def an_export_is_sparse_and_takes_as_long_as_its_data():
    with scratch_dir() as root:
        volume, disk = small_volume(root)
        volume.backup("b2", size=4096 * GIB)
        path = pathlib.Path(root, "disk")
        main, terminal = pty.openpty()
        subprocess.run(
            offline.command("export", "vol", "disk", "--from", "."), cwd=root, stdout=terminal, stderr=terminal, check=True, timeout=60
        )
        said = os.read(main, 65536).decode()
        expect("%" in said and "4 TiB, of which 32 KiB are data" in said, f"no progress or result: {said!r}")
        status = path.stat()
        expect(status.st_size == 4096 * GIB and status.st_blocks * 512 < MIB and status.st_mode & 0o077 == 0, f"{status}")
        with path.open("rb") as image:
            expect(image.read(len(disk)) == disk, "the export differs")


def an_existing_file_is_replaced_only_on_request_and_only_by_a_whole_one():
    with scratch_dir() as root:
        volume, disk = small_volume(root)
        path = pathlib.Path(root, "disk")
        path.write_bytes(b"mine")
        words = ("export", "vol@b1", path, "--from", root)
        expect("--force" in backup(*words, status=1).stderr, "no hint")
        said = backup(*words, "--force", status=1, preexec_fn=lambda: resource.setrlimit(resource.RLIMIT_FSIZE, (MIB, MIB))).stderr
        expect("cannot write" in said and path.read_bytes() == b"mine", said)
        backup(*words, "--force")
        expect(path.read_bytes() == disk, "the export differs")
        for other in (root, "/dev/null", root + "/disk.qcow2"):
            backup("export", "vol", other, "--from", root, "--force", status=2)

        volume.block_path(16 * MIB).unlink()
        volume.block_path(4 * MIB).write_bytes(b"rot")
        expect(
            "--skip-damaged" in backup(*words, "--force", status=1).stderr and path.read_bytes() == disk,
            "a damaged export replaced the file",
        )
        said = backup(*words, "--force", "--skip-damaged", status=1).stderr
        expect(f"damaged: {2 * MIB} bytes at offset {4 * MIB}\ndamaged: {2 * MIB} bytes at offset {16 * MIB}" in said, said)
        expect(path.read_bytes() == disk[: 4 * MIB] + bytes(34 * MIB) + disk[38 * MIB :], "the rest was not exported")
        expect(sorted(os.listdir(root)) == ["backupstore", "disk"], f"{os.listdir(root)}")


def an_export_from_s3_outlasts_faults_and_leaves_nothing_when_killed():
    with scratch_dir() as root, s3_server.s3_running() as s3, s3_server.FaultyProxy(s3) as proxy:
        _, disk = small_volume(root + "/target")
        url = s3.bucket() + "/longhorn"
        s3.upload(root + "/target", url)
        faults = iter((s3_server.SLOW_DOWN, s3_server.CUT_REPLY, s3_server.UNAVAILABLE))
        proxy.fault = lambda _, path: next(faults, None) if path.endswith(".blk") else None
        expect(content("vol", url.replace("/longhorn", "@us-east-1/longhorn/"), *proxy.flags) == disk, "the export differs")
        expect(
            {method for method, _ in proxy.requests} == {"GET"} and not any("blocks%2F" in path for _, path in proxy.requests),
            f"{proxy.requests}",
        )

        proxy.requests.clear()
        blocks = iter([None])
        proxy.fault = lambda _, path: next(blocks, s3_server.STALL) if path.endswith(".blk") else None
        with subprocess.Popen(
            offline.command("export", "vol", root + "/disk", "--from", url, *proxy.flags), env=offline.ENVIRONMENT
        ) as export:
            wait_until(lambda: sum(path.endswith(".blk") for _, path in proxy.requests) > 2, "request for data")
            export.kill()
        expect(os.listdir(root) == ["target"], f"kill -9 left {os.listdir(root)}")


def real_clients_read_a_served_backup_and_cannot_write():
    import nbd

    with scratch_dir() as root:
        volume, disk = small_volume(root)
        pathlib.Path(root, "wanted").write_bytes(disk)
        with served("vol@b1", root, "--listen", root + "/nbd.sock") as server:
            expect(os.stat(root + "/nbd.sock").st_mode & 0o777 == 0o600, "other users can open the socket")
            subprocess.run(["qemu-img", "convert", "-f", "raw", "-O", "qcow2", server.uri, root + "/disk.qcow2"], check=True)
            subprocess.run(["qemu-img", "compare", "-q", root + "/disk.qcow2", root + "/wanted"], check=True)
            extents = json.loads(subprocess.run(["nbdinfo", "--map", "--json", server.uri], capture_output=True, check=True).stdout)
            expect([e["offset"] // MIB for e in extents if e["type"] == 0] == [0, 4, 16, 38], f"{extents}")
            expect(
                "in use" in backup("serve", "vol", "--from", root, "--listen", root + "/nbd.sock", status=1).stderr,
                "two servers share a socket",
            )
        expect(not os.path.exists(root + "/nbd.sock"), "the socket was left")

        with served("vol", root) as server:
            socket = pathlib.Path(server.uri.partition("socket=")[2])
            expect([path.stat().st_mode & 0o777 for path in (socket, socket.parent)] == [0o600, 0o700], "other users can open the socket")
        expect(not socket.parent.exists(), "its folder was left")
        tcp = ("--listen", "127.0.0.1:0")
        expect("--nbd-insecure" in backup("serve", "vol", "--from", root, *tcp, status=2).stderr, "TCP needs no word")

        volume.block_path(4 * MIB).unlink()
        with served("vol", root, *tcp, "--nbd-insecure") as server:
            client = nbd.NBD()
            client.set_strict_mode(0)
            client.connect_uri(server.uri)
            for wanted, call in (
                ("EPERM", lambda: client.pwrite(bytes(512), 0)),
                ("EIO", lambda: client.pread(512, 5 * MIB)),
                ("EINVAL", lambda: client.pread(512, 40 * MIB)),
            ):
                try:
                    call()
                    raise harness.Broken(f"no {wanted}")
                except nbd.Error as error:
                    expect(error.errno == wanted, f"{error}")
            expect(client.is_read_only() and client.pread(512, 17 * MIB) == disk[17 * MIB : 17 * MIB + 512], "the rest is not served")
        expect("is missing" in server.said, server.said)


def a_wrong_location_is_explained():
    with scratch_dir() as root:
        expect_refusal("mounted", "vol", root)
        pathlib.Path(root, "other").touch()
        expect_refusal("holds no backups", "vol", root)
        expect("mount it" in backup("list", "--from", "nfs://server:/export", status=2).stderr, "no way forward for NFS")
        expect("--from" in backup("list", "--passphrase-file", root + "/other", status=2).stderr, "an option was ignored")
        expect(os.listdir(root) == ["other"], "reading changed the folder")


def stored_restore_points_of_format_1_are_listed_and_exported():
    """KIND.json has the SHA-256 of the volume at some times. The point after the last of them is marked as damaged."""
    with scratch_dir() as directory:
        pathlib.Path(directory, "passphrase").write_text(PASSPHRASE)
        for kind, flags in (("plain", ()), ("encrypted", ("--passphrase-file", directory + "/passphrase"))):
            folder = f"{harness.ROOT}/tests/backup/points1/{kind}"
            digests = json.loads(pathlib.Path(folder + ".json").read_text())
            windows = json.loads(backup("list", "db", "--from", folder, "-o", "json", *flags).stdout)["windows"]
            expect([(w["first"], w["last"]) for w in windows] == [(min(digests), max(digests))], f"the windows of {kind}: {windows}")
            for time, digest in digests.items():
                expect(hashlib.sha256(content("db", folder, "--at", time, *flags)).hexdigest() == digest, f"{kind} differs at {time}")
            expect_refusal("only to a time from", "db", folder, "--at", "2027-01-01 00:00", *flags)
            expect_refusal("Give the last good time", "db", folder, "--at", "latest", *flags)  # its last point is marked


def stored_restore_points_of_a_clock_that_was_wrong_are_listed_and_exported():
    """The clock was a day ahead, and then right again. plain.json has its SHA-256 at some times, or null if they are in doubt."""
    folder = f"{harness.ROOT}/tests/backup/points2/plain"
    windows = json.loads(backup("list", "db", "--from", folder, "-o", "json").stdout)["windows"]
    expect([w["is_in_doubt"] for w in windows] == [False, True, False], f"the windows: {windows}")
    for time, digest in json.loads(pathlib.Path(folder + ".json").read_text()).items():
        if digest:
            expect(hashlib.sha256(content("db", folder, "--at", time)).hexdigest() == digest, f"it differs at {time}")
        else:
            expect_refusal("is in doubt", "db", folder, "--at", time)


def a_stored_heartbeat_extends_the_window_and_tells_of_a_lost_last_point():
    """encrypted.json has the volume's SHA-256 at its last point, and at the time until which the heartbeat says that it was idle."""
    with scratch_dir() as directory:
        folder = shutil.copytree(f"{harness.ROOT}/tests/backup/points3/encrypted", directory + "/target")
        digests = json.loads(pathlib.Path(harness.ROOT, "tests/backup/points3/encrypted.json").read_text())
        pathlib.Path(directory, "passphrase").write_text(PASSPHRASE)
        flags = ("--passphrase-file", directory + "/passphrase")

        def last():
            return json.loads(backup("list", "db", "--from", folder, "-o", "json", *flags).stdout)["windows"][-1]["last"]

        expect(last() == max(digests), f"the window ends at {last()}")
        for time, digest in digests.items():
            expect(hashlib.sha256(content("db", folder, "--at", time, *flags)).hexdigest() == digest, f"it differs at {time}")
        point = max(pathlib.Path(folder).glob("volumes/*/points/*/*"))
        point.rename(directory + "/point")
        expect_refusal("Give the last good time", "db", folder, "--at", "latest", *flags)
        os.rename(directory + "/point", point)
        (heartbeat,) = pathlib.Path(folder, "beats").iterdir()
        heartbeat.write_bytes(heartbeat.read_bytes()[::-1])
        expect(last() == min(digests), f"with a damaged heartbeat, the window ends at {last()}")


TESTS = (
    a_stored_heartbeat_extends_the_window_and_tells_of_a_lost_last_point,
    stored_restore_points_of_a_clock_that_was_wrong_are_listed_and_exported,
    stored_restore_points_of_format_1_are_listed_and_exported,
    an_encrypted_target_is_listed_exported_and_served_after_its_cluster_is_gone,
    an_export_is_sparse_and_takes_as_long_as_its_data,
    an_existing_file_is_replaced_only_on_request_and_only_by_a_whole_one,
    an_export_from_s3_outlasts_faults_and_leaves_nothing_when_killed,
    real_clients_read_a_served_backup_and_cannot_write,
    a_wrong_location_is_explained,
)

if __name__ == "__main__":
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
