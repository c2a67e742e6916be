#!/usr/bin/python3
"""Longhorn's backups: each variant of the format, and a migration with a real daemon.

    tests/backup/longhorn_test.py [NAME ...]

$OXBOW_LONGHORN_SAMPLE, or ../shared/longhorn/sample.tar.gz beside the project, is an archive of a target that Longhorn's own library
wrote, with expected.json. It is not part of the project, and its test is skipped without it.
"""

import hashlib
import json
import os
import pathlib
import random
import subprocess
import sys
import types

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import harness  # noqa: E402
from attach import filesystem_test  # noqa: E402
from backup import s3_server  # noqa: E402
from backup.backup_site import refused, site  # noqa: E402
from backup.longhorn_fixture import COMPRESS, Volume, backing_image_store  # noqa: E402
from backup.offline import backup, content, expect_refusal, listing  # noqa: E402
from harness import KIB, MIB, expect, scratch_dir, wait_until  # noqa: E402
from kubernetes import csi_test  # noqa: E402

SAMPLE = os.environ.get("OXBOW_LONGHORN_SAMPLE", os.path.join(harness.ROOT, "..", "shared", "longhorn", "sample.tar.gz"))
rng = random.Random(1)


def every_backup_that_longhorn_wrote_has_its_hash():
    if not os.path.exists(SAMPLE):
        return "there is no sample: set OXBOW_LONGHORN_SAMPLE"
    with scratch_dir() as root:
        subprocess.run(["tar", "-xf", SAMPLE, "-C", root, "--strip-components", "1"], check=True)
        expected = {f"{b['volume']}@{b['backup']}": b for b in json.loads(pathlib.Path(root, "expected.json").read_text())}
        found = listing(root)
        expect(
            expected and {name: b["size_bytes"] for name, b in found.items()} == {name: b["size"] for name, b in expected.items()},
            f"{found}",
        )
        for reference, wanted in expected.items():
            expect(hashlib.sha256(content(reference, root)).hexdigest() == wanted["sha256"], f"{reference} differs")
    return None


def each_compression_and_block_size_is_read():
    with scratch_dir() as root:
        for method, block_size in (("lz4", 2 * MIB), ("gzip", 2 * MIB), ("none", 2 * MIB), ("lz4", 16 * MIB)):
            volume = Volume(root, f"{method}-{block_size}", 2 * block_size, method, block_size)
            volume.write(block_size + 7, rng.randbytes(2 * MIB - 7))
            volume.write(0, bytes(1))
            disk = volume.backup("b1", Parameters={"backup-block-size": "16Mi" if block_size > 2 * MIB else ""})
            volume.block_path(0).unlink()  # a block of zeroes is known by its name
            expect(content(volume.name, root) == disk, f"{volume.name} differs")

        volume = Volume(root, "mixed", 4 * MIB, "none")
        volume.write(0, b"\x1f\x8b is how gzip begins")
        volume.write(2 * MIB, b"data")
        disk = volume.backup("b1", CompressionMethod="lz4")
        volume.block_path(2 * MIB).write_bytes(COMPRESS["gzip"](disk[2 * MIB :]))
        expect(content("mixed", root + "/backupstore/") == disk, "the method on record was believed")
        volume.block_path(2 * MIB).write_bytes(COMPRESS["gzip"](disk[2 * MIB :] + b"more"))
        expect_refusal("does not match its checksum", "mixed", root)


def a_volume_is_found_by_its_claim_and_its_newest_finished_backup_is_taken():
    with scratch_dir() as root:
        volume = Volume(root, "pvc-1", 2 * MIB, claim="shop/data", labels={"RecurringJob": "nightly", "note": '"Blocks":[ } \\'})
        empty = volume.backup("zz")
        volume.grow(4 * MIB)
        volume.write(3 * MIB, b"data")
        disk = volume.backup("mm")
        volume.backup("aa", is_finished=False)
        for stray in (
            "backups/backup_xx.cfg.tmp.17",
            "locks/lock-0123456789abcdef.lck",
            "../BACKINGIMAGE/locks/lock-1.lck",
            "../../../README",
        ):
            (volume.folder / stray).parent.mkdir(parents=True, exist_ok=True)
            (volume.folder / stray).write_text("{")
        # Old versions encode strings once and lack keys; a tool may have sorted and indented the file.
        (volume.folder / "volume.cfg").write_text(
            json.dumps({"Name": "pvc-1", "Size": str(4 * MIB), "BackingImageName": "", "Labels": None})
        )
        volume.cfg_path("mm").write_text(json.dumps(json.loads(volume.cfg_path("mm").read_text()), indent=2, sort_keys=True))

        found = [(b["name"], b["state"], b["claim"], b["origin"]) for b in listing(root, "shop/data").values()]
        expect(
            found
            == [(name, state, "shop/data", "nightly") for name, state in (("zz", "complete"), ("mm", "complete"), ("aa", "unfinished"))],
            f"{found}",
        )
        expect("shop/data" in backup("list", "--from", root).stdout, "the table lacks the claim")
        expect(content("shop/data", root) == disk and content("pvc-1@zz", root) == empty * 2, "an export differs")
        expect_refusal("unfinished", "pvc-1@aa", root)


def damaged_records_are_refused_and_hide_no_other_volume():
    with scratch_dir() as root:
        Volume(root, "good", 2 * MIB).backup("b1")
        volume = Volume(root, "vol", 8 * MIB)
        volume.write(0, b"data")
        volume.backup("b0")

        def blocks(*offsets, checksum="0" * 64):
            return {"Size": str(len(offsets) * 2 * MIB), "Blocks": [{"Offset": at, "BlockChecksum": checksum} for at in offsets]}

        for words, fields in (
            ("its Size is", {"Blocks": []}),
            ("ascending", blocks(2 * MIB, 0)),
            ("ascending", blocks(0, 0)),
            ("multiple", blocks(4096)),
            ("only 8388608 bytes", blocks(8 * MIB)),
            ("offset or checksum", blocks(-2 * MIB)),
            ("offset or checksum", blocks(0, checksum="../" * 21 + "a")),
            ("single file", {"SingleFile": {"FilePath": "a"}}),
            ("block-size", {"Parameters": {"backup-block-size": "3Mi"}}),
        ):
            volume.backup("b1", **fields)
            expect_refusal(words, "vol@b1", root)

        volume.backup("b1")
        os.truncate(volume.cfg_path("b1"), volume.cfg_path("b1").stat().st_size - 40)
        expect(list(listing(root, status=1)) == ["good@b1", "vol@b0"], "a damaged file hid other backups")
        expect_refusal("cut short", "vol", root)
        expect(content("vol@b0", root) == volume.disk, "an intact backup of the same volume is not exported")
        (volume.folder / "volume.cfg").unlink()
        expect_refusal("volume.cfg is missing", "vol@b0", root)
        expect(content("good", root) == bytes(2 * MIB), "the other volume is not exported")


def a_damaged_volume_keeps_no_other_from_being_restored_into_a_namesake():
    with site() as node:
        good, bad = (Volume(node.folder, name, 2 * MIB) for name in ("good", "bad"))
        for volume in (good, bad):
            volume.write(0, b"data")
            volume.backup("b1")
        os.truncate(bad.cfg_path("b1"), 40)
        node.oxbow("target", "add", "longhorn", node.folder)
        node.api.volume_create("good", 2 * MIB)
        node.oxbow("backup", "restore", "good", "--into", "good", "--yes", "--wait")
        expect_content(node, "good", good.disk)


def backed_volume(root, name, file, base):
    volume = Volume(root, name, 12 * MIB, backing=(name + "-base", file, base))
    volume.write(2 * MIB, bytes(2 * MIB))
    volume.write(10 * MIB, b"data")
    return volume.backup("b1")


def a_backing_image_lies_under_the_blocks_and_is_never_left_out():
    with scratch_dir() as root:
        base = b"base" * MIB + bytes(2 * MIB) + rng.randbytes(70 * KIB)
        disk = backed_volume(root, "raw", base, base)
        expect_refusal("--backing-image", "raw", root)
        for file, is_finished, words in ((base, False, "unfinished"), (base + b"x", True, "different image")):
            backing_image_store(root, "raw-base", file, is_finished)
            expect_refusal(words, "raw", root)
        path = pathlib.Path(root, "base")
        path.write_bytes(base + b"x")
        expect_refusal("SHA-512", "raw", root, "--backing-image", path)
        path.write_bytes(base)
        expect(content("raw", root, "--backing-image", path) == disk, "the export over the given file differs")
        backing_image_store(root, "raw-base", base)
        expect(content("raw", root) == disk, "the export differs")


def a_qcow2_backing_image_is_read_as_qemu_wrote_it():
    with scratch_dir() as root:
        base = rng.randbytes(2 * MIB + 300 * KIB) + b"text" * (MIB // 2) + bytes(3 * MIB) + b"last" * 128
        pathlib.Path(root, "base").write_bytes(base)
        path = pathlib.Path(root, "base.qcow2")
        for number, options in enumerate(
            ("", "-c", "-c -o compression_type=zstd", "-o compat=0.10,cluster_size=512", "-c -o cluster_size=2M", "-o extended_l2=on")
        ):
            subprocess.run(["qemu-img", "convert", "-f", "raw", "-O", "qcow2", *options.split(), root + "/base", path], check=True)
            wanted = base
            if not options:  # the cluster keeps its data, and is marked as zeroes
                subprocess.run(["qemu-io", "-c", "write -z 0 64k", path], check=True, capture_output=True)
                wanted = bytes(64 * KIB) + base[64 * KIB :]
            disk = backed_volume(root, f"v{number}", path.read_bytes(), wanted)
            backing_image_store(root, f"v{number}-base", path.read_bytes())
            if "extended" in options:
                expect_refusal("subclusters", f"v{number}", root)
            else:
                expect(content(f"v{number}", root) == disk, f"the export over an image made with '{options}' differs")


def an_encrypted_volume_is_known_by_its_header():
    with scratch_dir() as root:
        volume = Volume(root, "vol", 2 * MIB)
        volume.write(0, b"LUKS\xba\xbe\0\2")
        disk = volume.backup("b1")
        said = backup("export", "vol", root + "/disk", "--from", root).stderr
        expect("cryptsetup" in said and pathlib.Path(root, "disk").read_bytes() == disk, said)


def a_volume_moves_by_restore_instant_restore_and_standby():
    with site() as node, s3_server.s3_running() as s3:
        base = b"base" * (3 * MIB // 2)
        backing_image_store(node.folder, "base", base)
        volume = Volume(node.folder, "pvc-1", 12 * MIB, claim="shop/data", backing=("base", base, base))
        for offset in (0, 6 * MIB, 8 * MIB):
            volume.write(offset, rng.randbytes(64 * KIB))
        first = volume.backup("backup-1")
        bucket = s3.bucket()
        s3.upload(node.folder, bucket)
        secret = pathlib.Path(node.directory, "secret.yaml")
        secret.write_text(
            f"stringData:\n  AWS_ACCESS_KEY_ID: {s3_server.ACCESS_KEY}\n  AWS_SECRET_ACCESS_KEY: {s3_server.SECRET_KEY}\n"
            f"  AWS_ENDPOINTS: {s3.endpoint}\n"
        )
        expect(
            "Longhorn" in node.text("target", "add", "longhorn", bucket + "@us-east-1/", "--credentials-file", str(secret)),
            "it was not recognised",
        )
        expect("shop/data" in node.text("backup", "list"), "the table lacks the claim")

        node.oxbow("backup", "restore", "shop/data", "whole", "--wait")
        expect_content(node, "whole", first)
        node.oxbow("backup", "restore", "pvc-1@backup-1", "instant", "--instant", "--limit", "1K")
        node.qemu_io("instant", f"write -P 7 {8 * MIB + 4 * KIB} 4k")
        expect_content(node, "instant", first[: 8 * MIB + 4 * KIB] + b"\7" * 4 * KIB + first[8 * MIB + 8 * KIB :])
        refused(node, "only reads", "backup", "create", "whole", "b1", "--target", "longhorn")
        refused(node, "only reads", "backup", "delete", "pvc-1@backup-1", "--yes")

        node.oxbow("backup", "restore", "shop/data", "standby", "--standby", "--interval", "1s", "--wait")
        volume.trim(0)
        volume.trim(6 * MIB)
        volume.write(2 * MIB, bytes(2 * MIB))
        volume.grow(16 * MIB)
        volume.write(15 * MIB, b"grown")
        volume.backup("backup-2")
        upload_in_order(s3, node.folder, bucket)
        wait_until(lambda: "backup-2" in json.dumps(node.api.volume("standby")["restore"]), "second backup on the standby", 60, 0.1)

        # Longhorn's retention deletes what the standby has, and another backup is still running at the cut-over.
        volume.write(9 * MIB, b"last write")
        last = volume.backup("backup-3")
        volume.backup("backup-4", is_finished=False)
        for name in ("backup-1", "backup-2"):
            s3.delete(bucket, str(volume.cfg_path(name).relative_to(node.folder)))
            volume.cfg_path(name).unlink()
        upload_in_order(s3, node.folder, bucket)
        said = node.text("volume", "promote", "standby", "--yes")
        expect("backup-3" in said, said)
        expect_content(node, "standby", last)
        written = {str(path.relative_to(node.folder)) for path in pathlib.Path(node.folder).rglob("*") if path.is_file()}
        expect(set(s3.keys(bucket)) == written, "Oxbow wrote to Longhorn's target")


def a_promoted_standby_is_mounted_through_a_static_persistent_volume():
    if reason := csi_test.why_not():
        return reason
    filesystem_test.keep_mounts_to_ourselves()
    with csi_test.driver() as it:
        files, root = pathlib.Path(it.directory, "files"), os.path.join(it.directory, "longhorn")
        files.mkdir()
        (files / "table").write_text("rows")
        subprocess.run(["mke2fs", "-q", "-t", "ext4", "-d", files, f"{files}.img", "16M"], check=True, capture_output=True)
        volume = Volume(root, "pvc-1", 16 * MIB, claim="shop/data")
        volume.write(0, pathlib.Path(f"{files}.img").read_bytes())
        volume.backup("backup-1")
        it.daemon.oxbow("target", "add", "longhorn", "file://" + root, "--read-only")
        it.daemon.oxbow("backup", "restore", "shop/data", "data", "--standby", "--replicas", "1", "--wait")
        it.daemon.oxbow("volume", "promote", "data", "--yes")

        pod = csi_test.Pod(it, types.SimpleNamespace(volume_id=it.daemon.api.volume("data")["id"]), csi_test.FILES)
        pod.begin()
        found = pathlib.Path(pod.path, "table").read_text()
        pod.end()
        expect(found == "rows", f"the pod reads {found!r}")
    return None


def expect_content(node, volume, wanted):
    expect(
        subprocess.run(["nbdcopy", node.uri(volume), "-"], capture_output=True, check=True).stdout == wanted,
        f"{volume} has the wrong content",
    )


def upload_in_order(s3, folder, bucket):
    """As Longhorn does: the blocks, then the backup, and the volume's new size last."""
    for pattern in ("*.blk", "backup_*.cfg", "volume.cfg"):
        for path in sorted(pathlib.Path(folder).rglob(pattern)):
            s3.put(bucket, str(path.relative_to(folder)), path.read_bytes())


TESTS = (
    every_backup_that_longhorn_wrote_has_its_hash,
    each_compression_and_block_size_is_read,
    a_volume_is_found_by_its_claim_and_its_newest_finished_backup_is_taken,
    damaged_records_are_refused_and_hide_no_other_volume,
    a_damaged_volume_keeps_no_other_from_being_restored_into_a_namesake,
    a_backing_image_lies_under_the_blocks_and_is_never_left_out,
    a_qcow2_backing_image_is_read_as_qemu_wrote_it,
    an_encrypted_volume_is_known_by_its_header,
    a_volume_moves_by_restore_instant_restore_and_standby,
    a_promoted_standby_is_mounted_through_a_static_persistent_volume,
)

if __name__ == "__main__":
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
