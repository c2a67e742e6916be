#!/usr/bin/python3
"""`oxbow volume import` and `export`, with real daemons. qemu-img makes the images and compares them.

    tests/backup/image_test.py [NAME ...]
"""
import bz2
import contextlib
import gzip
import hashlib
import http.server
import lzma
import os
import pathlib
import random
import signal
import struct
import subprocess
import sys
import tarfile
import threading
import time

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
import harness  # noqa: E402
from api import api_remote_test  # noqa: E402
from backup.backup_site import Disk, file_with, refused, site  # noqa: E402
from backup.restore_test import expect_closed  # noqa: E402
from harness import GIB, KIB, MIB, expect, wait_until  # noqa: E402


def qemu_img(*words):
    done = subprocess.run(["qemu-img", *map(str, words)], capture_output=True, text=True, timeout=120, check=False)
    expect(done.returncode == 0, f"qemu-img {words}: {done.stdout}{done.stderr}")


def expect_same(one, other):
    formats = ["qcow2" if image.endswith("qcow2") else "raw" for image in (one, other)]
    qemu_img("compare", "-f", formats[0], "-F", formats[1], one, other)


def raw_file(node, name, size, *ranges):
    path, rng = pathlib.Path(node.directory, name), random.Random(name)
    with path.open("wb") as file:
        file.truncate(size)
        for offset, length in ranges:
            file.seek(offset)
            file.write(rng.randbytes(length))
    return str(path)


def stored_bytes(path):
    return os.stat(path).st_blocks * 512


def names(node):
    return sorted(v["name"] for v in node.api.volumes())


@contextlib.contextmanager
def stopped_midway(node, has_begun, *words):
    """The command, under SIGSTOP from when has_begun() holds."""
    with subprocess.Popen([harness.OXBOW, "-s", node.socket, *words], stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                          stderr=subprocess.STDOUT, text=True) as process:
        try:
            wait_until(has_begun, "the copy's beginning", 60, 0.001)
            process.send_signal(signal.SIGSTOP)
            expect(process.poll() is None, "the copy has ended too early for this test")
            yield process
        finally:
            process.kill()


def resumed(process, status):
    process.send_signal(signal.SIGCONT)
    said = process.communicate(timeout=120)[0]
    expect(process.returncode == status, f"status {process.returncode}: {said}")
    return said


def raw_and_qcow2_images_of_any_size_go_in_and_out_sparsely():
    with site() as node:
        raw = raw_file(node, "my disk (1).img", 5 * GIB + 1234, (0, 3 * MIB + 100), (4 * GIB - 700, 1400), (5 * GIB, 1234))
        with open(raw, "r+b") as file:
            file.seek(GIB)
            file.write(bytes(8 * MIB))  # stored, but zeroes
        images = {"my-disk-1": raw}
        for name, options in (("plain", ()), ("zlib", ("-c",)), ("zstd", ("-c", "-o", "compression_type=zstd")),
                              ("v2", ("-o", "compat=0.10")), ("subclusters", ("-o", "extended_l2=on,cluster_size=128k"))):
            images[name] = os.path.join(node.directory, f"{name}.qcow2")
            qemu_img("convert", "-f", "raw", "-O", "qcow2", *options, raw, images[name])
        for name, image in images.items():
            volume = node.oxbow("volume", "import", image)
            expect((volume["name"], volume["size_bytes"], volume["restore"]) == (name, 5 * GIB + 4 * KIB, None), f"{volume}")
            expect(volume["own_bytes"] < 4 * MIB, f"{name} takes {volume['own_bytes']} bytes")
            expect_same(image, node.uri(name))
        for name in ("out.raw", "json: odd, name.qcow2"):
            path = os.path.join(node.directory, name)
            node.oxbow("volume", "export", "zlib", path)
            expect_same(raw, path)
            expect(stored_bytes(path) < 5 * MIB, f"{name} takes {stored_bytes(path)} bytes")
        qemu_img("check", "-f", "qcow2", path)
        expect(not node.api.snapshots("zlib"), "a temporary snapshot is left")
        volume = node.oxbow("volume", "import", file_with(node, "tiny", "x"), "larger", "--size", "1M", "--block-size", "4096")
        expect((volume["size_bytes"], volume["block_size_bytes"]) == (MIB, 4096), f"{volume}")


def what_is_no_plain_disk_is_refused_by_name_and_nothing_is_overwritten():
    with site() as node:
        raw = raw_file(node, "disk.raw", MIB, (0, MIB))
        content, made = pathlib.Path(raw).read_bytes(), os.path.join(node.directory, "made")
        for wanted, options in (("refers to other files", ("vmdk", "-o", "subformat=twoGbMaxExtentSparse")), ("QED", ("qed",)),
                                ("version 1", ("qcow",)), ("backing file", ("qcow2", "-B", raw, "-F", "raw")),
                                ("external data file", ("qcow2", "-o", f"data_file={made}.data"))):
            qemu_img("convert", "-f", "raw", "-O", *options, raw, made)
            refused(node, wanted, "volume", "import", made)
        qemu_img("convert", "-f", "raw", "-O", "qcow2", raw, made)
        qcow2 = pathlib.Path(made).read_bytes()
        without_qemu = {"env": {"PATH": "/nonexistent"}}
        expect("qemu-utils" in node.text("volume", "import", made, status=1, **without_qemu), "import without qemu-img")
        with tarfile.open(made, "w") as archive:
            archive.add(raw, "disk.raw")
        refused(node, "tar or OVA", "volume", "import", made)
        for wanted, data in (("gzip cannot", gzip.compress(content)[:-1]), ("xz cannot", lzma.compress(content, preset=0)[:-1]),
                             ("twice", gzip.compress(gzip.compress(content))), ("is empty", b""),
                             ("web page", b"\n<!DOCTYPE html>\n<title>Log in</title>"),
                             ("with lzma", lzma.compress(content, lzma.FORMAT_ALONE, preset=0)),
                             ("truncated", qcow2[:-256 * KIB]), ("cannot use qcow2 image", qcow2[:20] + b"\xff" * 4 + qcow2[24:])):
            refused(node, wanted, "volume", "import", file_with(node, "made", data))
        refused(node, "No such file", "volume", "import", made + "-not")
        refused(node, "a directory", "volume", "import", node.directory)
        refused(node, "not a qcow2 image", "volume", "import", raw, "--image-format", "qcow2")
        refused(node, "more than --size", "volume", "import", raw, "--size", "512K", status=2)
        expect(names(node) == [], f"refused imports left {names(node)}")

        node.oxbow("volume", "import", file_with(node, "made", qcow2), "bytes", "--image-format", "raw")
        expect_same(made, node.uri("bytes"))
        node.text("volume", "import", raw, **without_qemu)
        refused(node, "already exists", "volume", "import", made, "disk")
        expect_same(raw, node.uri("disk"))
        refused(node, "--force", "volume", "export", "disk", made)
        refused(node, "raw and qcow2", "volume", "export", "disk", made + ".vmdk", status=2)
        os.mkfifo(made + ".pipe")
        refused(node, "not a regular file", "volume", "export", "disk", made + ".pipe", "--force")
        refused(node, "not found", "volume", "export", "disk@none", made, "--force")
        said = node.text("volume", "export", "disk", made, "--force", "--image-format", "qcow2", status=1, **without_qemu)
        expect("qemu-utils" in said, said)
        expect(pathlib.Path(made).read_bytes() == qcow2, "a refused export changed the file")
        node.oxbow("volume", "export", "disk", made, "--force")
        expect(pathlib.Path(made).read_bytes() == content, "--force")
        with contextlib.suppress(harness.Refused):
            node.api.call("PUT", f"/v1/imports/{node.api.volume('disk')['id']}/data?offset_bytes=0", "x" * 4094)
            raise harness.Broken("a complete volume takes data")


def a_qcow2_image_that_is_cut_off_anywhere_is_refused_by_name():
    with site() as node:
        raw, made = raw_file(node, "disk.raw", 256 * KIB + 512, (0, 2 * KIB), (255 * KIB, 1536)), os.path.join(node.directory, "made.qcow2")

        def qemu_io(command):
            subprocess.run(["qemu-io", "-c", command, made], capture_output=True, timeout=120, check=True)

        # Last in the file: a data cluster, the L1 table, a compressed cluster without padding, a subcluster, the snapshots' table.
        for name, options, finish, slack in (("plain", "cluster_size=4096", None, 4096 - 512), ("empty", None, None, 0),
                                             ("compressed", "compat=0.10", lambda: qemu_io("write -c -P 7 64k 64k"), 8),
                                             ("subclusters", "extended_l2=on", lambda: qemu_io("write -P 7 64k 2k"), 0),
                                             ("snapshot", "cluster_size=4096", lambda: qemu_img("snapshot", "-c", "s", made), 4096)):
            qemu_img(*(("convert", "-O", "qcow2", "-o", options, raw, made) if options else ("create", "-f", "qcow2", made, "1M")))
            if finish:
                finish()
            node.oxbow("volume", "import", made, name)
            expect_same(made, node.uri(name))
            end = os.path.getsize(made) - slack
            for length in (end - 1, *range(end - 700, 0, -(end // 12)), 8):
                os.truncate(made, length)
                refused(node, "is truncated", "volume", "import", made, "cut")
        expect("cut" not in names(node), "a refused import left a volume")


def published_images_go_in_unless_they_are_cut_off_or_name_other_files():
    with site() as node:
        raw = raw_file(node, "disk.raw", 3 * MIB, (0, 100 * KIB), (2 * MIB, 128 * KIB))
        for name, kind, program, extension, options in (("a", "raw", "gzip", "gz", ()), ("b", "qcow2", "xz", "xz", ()),
                                                        ("c", "vhdx", "zstd", "zst", ("-o", "block_size=1M")),
                                                        ("d", "vmdk", "gzip", "gz", ("-o", "subformat=streamOptimized")),
                                                        ("e", "vmdk", "zstd", "zst", ())):
            made = os.path.join(node.directory, f"{name}.{kind}")
            qemu_img("convert", "-f", "raw", "-O", kind, *options, raw, made)
            subprocess.run([program, "-1kq", made], check=True)
            expect(node.oxbow("volume", "import", f"{made}.{extension}")["size_bytes"] == 3 * MIB, f"the size of {made}")
            expect_same(raw, node.uri(name))
            whole = pathlib.Path(made).read_bytes()
            for missing in (100, 64 * KIB, 128 * KIB) if kind != "raw" else ():
                refused(node, "cut", "volume", "import", file_with(node, "cut", whole.rstrip(b"\0")[:-missing]))
        wide = subprocess.run(["zstd", "-1", "--long=28"], input=pathlib.Path(raw).read_bytes(), capture_output=True, check=True).stdout
        node.oxbow("volume", "import", file_with(node, "wide.zst", wide))
        expect_same(raw, node.uri("wide"))
        node.api.close_wait("volume", "wide")
        node.oxbow("volume", "delete", "wide", "--yes")
        expect("the program zstd" in node.text("volume", "import", f"{made}.zst", "x", status=1, env={"PATH": "/nonexistent"}),
               "without zstd")
        expect("TMPDIR" in node.text("volume", "import", f"{made}.zst", "x", status=1, env={"TMPDIR": "/nonexistent"}), "without TMPDIR")
        expect("without decompressing" in node.text("volume", "import", f"{made}.zst", "--image-format", "raw"), "no warning")
        expect_same(f"{made}.zst", node.uri("e.vmdk.zst"))

        other = os.path.join(node.directory, "other")
        qemu_img("create", "-f", "vmdk", "-b", made, "-F", "vmdk", other)
        refused(node, "parent file", "volume", "import", other)
        qemu_img("create", "-f", "vmdk", "-o", "subformat=twoGbMaxExtentSparse", other, "1M")
        refused(node, "several files", "volume", "import", f"{other}-s001")
        refused(node, "several files", "volume", "import", file_with(node, "no-capacity", whole[:12] + bytes(8) + whole[20:]))
        expect(names(node) == [*"abcde", "e.vmdk.zst"], f"refused imports left {names(node)}")


def images_of_other_hypervisors_go_in_and_stay_within_their_folder():
    with site() as node:
        raw = raw_file(node, "disk.raw", 3 * MIB, (0, 100 * KIB), (3 * MIB - 128 * KIB, 128 * KIB))
        for file, *options in (("a.vdi", "vdi"), ("b.vhd", "vpc", "-o", "force_size=on"),
                               ("c.vhd", "vpc", "-o", "force_size=on,subformat=fixed"),
                               ("d.vmdk", "vmdk", "-o", "subformat=monolithicFlat")):
            made = pathlib.Path(node.directory, file)
            qemu_img("convert", "-f", "raw", "-O", *options, raw, made)
            expect(node.oxbow("volume", "import", str(made), "--label", "tier=gold")["labels"] == {"tier": "gold"}, "its labels")
            expect_same(raw, node.uri(made.stem))
        vdi, vhd, fixed, descriptor = (pathlib.Path(node.directory, name).read_bytes() for name in ("a.vdi", "b.vhd", "c.vhd", "d.vmdk"))
        said = node.text("volume", "import", file_with(node, "\u00dce.vhd.bz2", bz2.compress(fixed)), "--size", "3M")
        expect("rename" in said, said)
        expect_same(raw, node.uri("e"))
        os.symlink(raw, os.path.join(node.directory, "link"))
        for wanted, data in (("truncated", vdi[:-100]), ("truncated", vhd[:-MIB - 1024]), ("parent file", vhd[:63] + b"\4" + vhd[64:]),
                             ("other files", descriptor.replace(b"d-flat.vmdk", raw.encode())),
                             ("other files", descriptor.replace(b'.vmdk" 0', b'.vmdk" 8')),
                             ("other files", descriptor.rstrip(b"\0") + b'RW 8 FLAT "disk.raw" 0\n'),
                             ("other files", gzip.compress(descriptor)),
                             ("not a regular file", descriptor.replace(b"d-flat.vmdk", b"link")),
                             ("truncated", descriptor.replace(b"RW 6144", b"RW 6145"))):
            refused(node, wanted, "volume", "import", file_with(node, "bad", data))
        refused(node, "already exists", "volume", "import", raw + "-is-not-opened", "a")
        refused(node, "label", "volume", "import", raw, "--label", "a b=\u00dc")

        digits, other = hashlib.sha256(pathlib.Path(raw).read_bytes()).hexdigest(), "0" * 64
        for i, text in enumerate((f"{digits}  renamed.raw", f"\ufeff{digits} *./disk.raw\r\n{other} *disk.raw.xz\r\n",
                                  f"# signed\nSHA256 (disk.raw) = {digits}\nSHA256 (my-disk.raw) = {other}\n")):
            node.oxbow("volume", "import", raw, f"sum{i}", "--checksum", file_with(node, "SUMS", text.encode()) if i else text)
        refused(node, "does not match", "volume", "import", raw, "--checksum", f"{other}  disk.raw\n{digits}  x")
        refused(node, "none of the 2", "volume", "import", raw, "--checksum", f"{other}  y\n{digits}  x", status=2)
        expect(names(node) == [*"abcde", "sum0", "sum1", "sum2"], f"{names(node)}")


def zstd_repeating(byte, size_bytes, head=b"", window_log=20):
    """One frame (RFC 8878): `head` as it is, then blocks that repeat one byte."""
    def block(kind, length, is_last=False):
        return struct.pack("<I", length << 3 | kind << 1 | is_last)[:3]

    return (b"\x28\xb5\x2f\xfd\x00" + bytes([window_log - 10 << 3]) + block(0, len(head)) + head
            + (block(1, 128 * KIB) + byte) * (size_bytes // (128 * KIB)) + block(0, 0, True))


def a_published_image_takes_no_more_space_than_its_size_allows_and_little_memory():
    def imported(file_max_bytes, *words, stdin=b""):
        done = subprocess.run(["prlimit", f"--fsize={file_max_bytes}", harness.OXBOW, "-s", node.socket, "volume", "import", *words],
                              input=stdin, capture_output=True, env={"PATH": os.environ["PATH"]}, timeout=120, check=False)
        return done.returncode, done.stderr.decode()

    with site() as node, http.server.HTTPServer(("127.0.0.1", 0), Mirror) as server:
        server.image = b"x" * 64 * KIB
        threading.Thread(target=server.serve_forever, daemon=True).start()
        raw, heads = raw_file(node, "disk.raw", MIB, (0, MIB)), {}
        for kind in ("qcow2", "vmdk", "vhdx"):
            made = pathlib.Path(node.directory, kind)
            qemu_img("convert", "-f", "raw", "-O", kind, raw, made)
            expect(imported(GIB, "-", kind, "--size", "1M", stdin=gzip.compress(made.read_bytes(), 1))[0] == 0, f"{kind} of just that size")
            heads[kind] = made.read_bytes()[:16 * KIB]
        expect(imported(MIB, "-", "raw", "--size", "1M", stdin=b"x" * MIB)[0] == 0, "a raw image of just that size")
        for file_max_bytes, size, source, stdin, *more in (
                (MIB, "1M", file_with(node, "raw.zst", zstd_repeating(b"x", GIB)), b""),
                (MIB, "1M", file_with(node, "zeroes.zst", zstd_repeating(b"\0", GIB)), b""),
                (MIB, "512K", file_with(node, "qcow2.zst", zstd_repeating(b"x", GIB, heads["qcow2"])), b""),
                (MIB, "512K", file_with(node, "vmdk.zst", zstd_repeating(b"x", GIB, heads["vmdk"])), b""),
                (70 * MIB, "1M", file_with(node, "padded.zst", zstd_repeating(b"\0", GIB, heads["qcow2"])), b""),
                (MIB, "1M", "-", b"x" * 2 * MIB), (MIB, "1M", "-", heads["qcow2"] + b"x" * 2 * MIB, "--image-format", "raw"),
                (MIB, "1M", f"http://127.0.0.1:{server.server_port}/huge", b"")):
            status, said = imported(file_max_bytes, source, "large", "--size", size, *more, stdin=stdin)
            expect(status == 2 and "more than --size" in said, f"{source}: {status}, {said}")
        server.shutdown()
        for packed in (gzip.compress(os.urandom(4 * MIB), 1), lzma.compress(os.urandom(2 * MIB), preset=0),
                       zstd_repeating(b"\0", 16 * GIB)):
            command = [harness.OXBOW, "-s", node.socket, "volume", "import", "-", "large", "--size", "1M"]
            with subprocess.Popen(command, stdin=subprocess.PIPE, stderr=subprocess.PIPE, bufsize=0) as process:
                with contextlib.suppress(BrokenPipeError):
                    process.stdin.write(packed)  # and the pipe stays open
                expect(process.wait(30) == 2 and b"more than --size" in process.stderr.read(), "a compressed pipe")
        status, said = imported(GIB, file_with(node, "wide.zst", zstd_repeating(b"\0", 512 * MIB, window_log=31)))
        expect(status == 1 and "256 MiB of memory" in said, f"a window of 2 GiB: {status}, {said}")
        expect(names(node) == ["qcow2", "raw", "vhdx", "vmdk"], f"refused imports left {names(node)}")
        skippable = (0x184D2A50).to_bytes(4, "little") + (6 * MIB).to_bytes(4, "little") + bytes(6 * MIB)
        status, said = imported(GIB, file_with(node, "long.zst", zstd_repeating(b"\0", 320 * MIB, window_log=31) + skippable))
        expect(status == 0, f"a larger file with such a window: {status}, {said}")
        status, said = imported(GIB, "-", "piped", "--size", "320M", stdin=pathlib.Path(node.directory, "long.zst").read_bytes())
        expect(status == 0, f"the same from a pipe: {status}, {said}")


def a_published_image_that_is_shorter_than_its_content_says_is_refused_or_warned_of():
    with site() as node:
        made = os.path.join(node.directory, "made")
        for kind, options in (("vhdx", "block_size=1M"), ("vmdk", "subformat=monolithicSparse")):
            qemu_img("convert", "-f", "raw", "-O", kind, "-o", options, raw_file(node, "full.raw", 2 * MIB, (0, 2 * MIB)), made)
            whole = pathlib.Path(made).read_bytes()
            for missing in (1, 100, 511, 512, 4 * KIB):
                refused(node, "cut", "volume", "import", file_with(node, "cut", whole[:-missing]))
        qemu_img("convert", "-f", "raw", "-O", "vmdk", "-o", "subformat=streamOptimized", raw_file(node, "full.raw", MIB, (0, MIB)), made)
        whole = pathlib.Path(made).read_bytes()
        for data in (whole[:3], whole[:len(whole) // 2], whole[:-128 * KIB], b"QFI", b"\x1f\x8b", b"\x28\xb5\x2f", gzip.compress(b"QF"),
                     *(lzma.compress(b"x")[:length] for length in (1, 3, 5))):
            refused(node, "is truncated", "volume", "import", file_with(node, "cut", data))
        expect(names(node) == [], f"refused imports left {names(node)}")
        subprocess.run(["mkfs.ext4", "-qF", ext4 := raw_file(node, "ext4", 4 * MIB)], capture_output=True, check=True)
        for name, head in (("mbr", struct.pack("<450xB3xII48xH", 0x83, 2048, 6144, 0xaa55)),
                           ("gpt", struct.pack("<450xB3xII48xH8s24xQ", 0xee, 1, 2**32 - 1, 0xaa55, b"EFI PART", 8191)),
                           ("xfs", struct.pack(">4sIQ", b"XFSB", 4096, 1024)), ("ext4", pathlib.Path(ext4).read_bytes())):
            whole = head.ljust(4 * MIB, b"\0")
            # Like pzstd's, these frames are each complete.
            frames = [subprocess.run(["zstd", "-1"], input=half, capture_output=True, check=True).stdout
                      for half in (whole[:3 * MIB], whole[3 * MIB:])]
            said = node.text("volume", "import", file_with(node, f"{name}-whole.zst", b"".join(frames)))
            expect("cut off" not in said, said)
            cut = file_with(node, f"{name}-cut.zst", frames[0])
            refused(node, "needs 4 MiB, and it lacks 1 MiB", "volume", "import", cut)
            node.cli("volume", "import", cut, "--allow-short")
        for content in (frames[0], b"QFI\xfb\0\0\0\3"):  # what a guest may write at the start of its disk
            exported = file_with(node, "guest.raw", content.ljust(MIB, b"\0"))
            refused(node, "is named like a raw image", "volume", "import", exported)


class Mirror(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response({"/moved": 302, "/none": 404, "/part": 206}.get(self.path, 200))
        self.send_header("Location", "/disk")
        self.send_header("Content-Type", "text/html" if self.path == "/page" else "application/gzip")
        self.send_header("Content-Length", len(self.server.image) + {"/cut": 1, "/huge": 1024 * GIB}.get(self.path, 0))
        self.end_headers()
        with contextlib.suppress(ConnectionError):
            self.wfile.write(self.server.image)

    def log_message(self, *_):
        pass


def published_images_come_from_urls_and_pipes_and_must_match_their_checksum():
    with site() as node, http.server.HTTPServer(("127.0.0.1", 0), Mirror) as server:
        raw = raw_file(node, "disk.raw", MIB, (4 * KIB, 200 * KIB))
        server.image = image = gzip.compress(pathlib.Path(raw).read_bytes())
        threading.Thread(target=server.serve_forever, daemon=True).start()
        url, sha256 = f"http://me:hidden@127.0.0.1:{server.server_port}", hashlib.sha256(image).hexdigest()
        for status, wanted, *words in ((0, "imported", f"{url}/web.img.gz?key=hidden", "--checksum", f"sha256:{sha256}"),
                                       (0, "imported", f"{url}/moved"),
                                       (0, "imported", "-", "piped", "--checksum", hashlib.sha512(image).hexdigest().upper()),
                                       (1, sha256, f"{url}/bad", "--checksum", "0" * 64), (1, sha256, "-", "bad", "--checksum", "0" * 64),
                                       (1, "does not match", raw, "--checksum", sha256), (2, "SHA-256", raw, "--checksum", sha256[:32]),
                                       (1, "404", f"{url}/none"), (1, "206", f"{url}/part"), (1, "cannot download", f"{url}/cut"),
                                       (1, "web page", f"{url}/page"), (2, "needs a name", "-")):
            done = subprocess.run([harness.OXBOW, "-s", node.socket, "volume", "import", *words], input=image, capture_output=True,
                                  env={"PATH": os.environ["PATH"]}, timeout=120, check=False)  # and no proxy
            said = (done.stdout + done.stderr).decode()
            expect(done.returncode == status and wanted in said and "hidden" not in said, f"{words}: {done.returncode}, {said}")
        server.shutdown()
        expect(names(node) == ["moved", "piped", "web"], f"{names(node)}")
        for name in names(node):
            expect_same(raw, node.uri(name))


def an_interrupted_import_never_looks_complete_and_one_outlasts_its_daemon():
    with site() as node:
        raw = raw_file(node, "big.raw", 64 * MIB, (0, 64 * MIB))

        def has_begun():
            return any(v["name"] == "big" and v["own_bytes"] for v in node.api.volumes())

        with stopped_midway(node, has_begun, "volume", "import", raw) as process:
            process.send_signal(signal.SIGINT)
            expect("interrupted" in resumed(process, 1) and names(node) == [], f"Ctrl-C left {names(node)}")
        with stopped_midway(node, has_begun, "volume", "import", raw):
            pass
        expect_closed(node, "big")
        expect("incomplete" in node.text("volume", "list"), "it is listed as if it were complete")
        said = node.text("status", "--check")
        expect("volumes: 1 incomplete\n" in said and "volume big is incomplete" in said, said)
        refused(node, "its import has not finished", "volume", "import", raw)
        node.api.volume_delete("big")
        with stopped_midway(node, has_begun, "volume", "import", raw) as process:
            node.restart()
            resumed(process, 0)
        expect_same(raw, node.uri("big"))


def an_import_that_is_repeated_with_a_changed_image_keeps_nothing_of_the_first():
    with site() as node:
        first, second = raw_file(node, "first.raw", 64 * MIB, (0, 64 * MIB)), raw_file(node, "second.raw", 64 * MIB, (63 * MIB, MIB))
        words = ("db", "--id", harness.new_id())
        with stopped_midway(node, lambda: any(v["own_bytes"] for v in node.api.volumes()), "volume", "import", first, *words):
            pass
        node.oxbow("volume", "import", second, *words)
        expect_same(second, node.uri("db"))


def an_import_that_fills_the_pool_says_so_and_leaves_nothing():
    with site(pool_bytes=32 * MIB) as node:
        refused(node, "the pool is full", "volume", "import", raw_file(node, "big.raw", 32 * MIB, (0, 32 * MIB)))
        expect(names(node) == [], f"{names(node)} are left")


def an_export_is_of_one_moment_and_leaves_nothing_when_it_is_killed():
    with site() as node:
        disk = Disk(node, size_bytes=64 * MIB).fill()
        before, folder = bytes(disk.content), pathlib.Path(node.directory, "out")
        folder.mkdir()
        export = ("volume", "export", "db", str(folder / "db.raw"))
        with stopped_midway(node, disk.snapshots, *export) as process:
            disk.scatter(100)
            node.restart()
            resumed(process, 0)
        expect((folder / "db.raw").read_bytes() == before and not disk.snapshots(), "it is not of the moment at which it began")
        with stopped_midway(node, disk.snapshots, *export[:-1], str(folder / "taken")) as process:
            (folder / "taken").write_text("somebody else's")
            expect("already exists" in resumed(process, 1) and (folder / "taken").read_text() == "somebody else's", "it was overwritten")
        with stopped_midway(node, disk.snapshots, *export, "--force") as process:
            process.send_signal(signal.SIGTERM)
            resumed(process, 1)
        expect(not disk.snapshots(), "SIGTERM left the snapshot")
        with stopped_midway(node, disk.snapshots, *export, "--force", "--image-format", "qcow2"):
            node.kill()
        node.start()
        wait_until(lambda: not disk.snapshots(), "the deletion of the snapshot", 120, 0.2)
        expect((folder / "db.raw").read_bytes() == before, "an unfinished export replaced the file")
        expect(sorted(p.name for p in folder.iterdir()) == ["db.raw", "taken"], "files are left")


def an_export_fails_if_another_snapshot_takes_the_id_meanwhile():
    with site() as node:
        disk, out = Disk(node, size_bytes=64 * MIB).fill(), pathlib.Path(node.directory, "db.raw")
        create = ("snapshot", "create", "db@s", "--id", harness.new_id())
        node.oxbow(*create)
        with stopped_midway(node, lambda: True, "volume", "export", "db@s", str(out)) as process:
            while int(pathlib.Path(f"/proc/{process.pid}/io").read_text().split()[3]) < MIB:  # bytes written
                expect(process.poll() is None, "the export has ended")
                process.send_signal(signal.SIGCONT)
                time.sleep(0.001)
                process.send_signal(signal.SIGSTOP)
            disk.scatter(100)
            node.oxbow("snapshot", "delete", "db@s", "--yes")
            node.oxbow(*create)
            said = resumed(process, 1)
            met_the_gap = "cannot read bytes" in said or "not found" in said  # a read that the daemon was still answering
            expect(("was replaced" in said or met_the_gap) and not out.exists(), said)


def both_work_on_any_node_and_follow_the_primary():
    with clusters.cluster() as (directory, nodes):
        raw, out = raw_file(nodes[0], "db.raw", 32 * MIB, (0, 24 * MIB), (31 * MIB, 4 * KIB)), os.path.join(directory, "out.qcow2")
        with stopped_midway(nodes[0], lambda: any(v["name"] == "db" and v["own_bytes"] for v in nodes[0].api.volumes()),
                            "volume", "import", raw, "--pools", "p0,p1") as process:
            nodes[0].oxbow("volume", "move", "db", "--to", "n1")
            resumed(process, 0)
        expect_same(raw, nodes[1].uri("db"))
        with stopped_midway(nodes[2], lambda: nodes[1].api.snapshots("db"), "volume", "export", "db", out) as process:
            nodes[1].oxbow("volume", "move", "db", "--to", "n0")
            resumed(process, 0)
        expect_same(raw, out)
        expect(not nodes[0].api.snapshots("db"), "the snapshot is left")
        small = raw_file(nodes[0], "solo.raw", 2 * MIB, (0, 2 * MIB))
        solo_id = harness.new_id()
        nodes[1].oxbow("cluster", "set", "--default-replicas", "0")
        for node in (nodes[1], *nodes):
            expect(node.oxbow("volume", "import", small, "--id", solo_id)["pool"] == "p1", "a repeat made another volume")
        both = ("volume", "import", small, "both", "--id", harness.new_id())
        for node in nodes[:2]:
            node.oxbow(*both, "--replicas", "2")
        for words, refusal in (((*both, "--replicas", "3"), "replicas is 2, not 3"),
                               ((*both, "--replicas", "2", "--encrypt"), "is not encrypted"),
                               (("volume", "import", small, "--id", solo_id, "--replicas", "2"), "is not replicated")):
            text = nodes[1].text(*words, status=1)
            expect(refusal in text, f"{words}: {text}")
        nodes[1].api.snapshot_create("solo", "s")
        for reference in ("p1/solo", "solo@s"):
            nodes[2].oxbow("volume", "export", reference, out, "--force")
            expect_same(small, out)


def both_work_from_elsewhere_with_a_token_that_may_operate():
    with harness.scratch_dir() as directory:
        place = api_remote_test.Place(directory)
        with harness.running(place.daemon) as node:
            raw, out = raw_file(node, "far.raw", 3 * MIB, (0, 3 * MIB)), os.path.join(directory, "out.raw")

            def as_role(role, *words, status=0):
                return node.text("-s", f"https://localhost:{place.port}", "--ca-file", f"{directory}/ca.pem",
                                 "--token-file", file_with(node, role, place.token(role, role)), *words, status=status)

            as_role("operate", "volume", "import", raw)
            node.api.snapshot_create("far", "s")
            expect('requires the role "operate"' in as_role("read", "volume", "export", "far@s", out, status=1), "a read token gets data")
            as_role("operate", "volume", "export", "far", out)
            expect_same(raw, out)


TESTS = [
    raw_and_qcow2_images_of_any_size_go_in_and_out_sparsely,
    what_is_no_plain_disk_is_refused_by_name_and_nothing_is_overwritten,
    a_qcow2_image_that_is_cut_off_anywhere_is_refused_by_name,
    published_images_go_in_unless_they_are_cut_off_or_name_other_files,
    images_of_other_hypervisors_go_in_and_stay_within_their_folder,
    published_images_come_from_urls_and_pipes_and_must_match_their_checksum,
    a_published_image_takes_no_more_space_than_its_size_allows_and_little_memory,
    a_published_image_that_is_shorter_than_its_content_says_is_refused_or_warned_of,
    both_work_from_elsewhere_with_a_token_that_may_operate,
    both_work_on_any_node_and_follow_the_primary,
    an_interrupted_import_never_looks_complete_and_one_outlasts_its_daemon,
    an_import_that_is_repeated_with_a_changed_image_keeps_nothing_of_the_first,
    an_import_that_fills_the_pool_says_so_and_leaves_nothing,
    an_export_is_of_one_moment_and_leaves_nothing_when_it_is_killed,
    an_export_fails_if_another_snapshot_takes_the_id_meanwhile,
]

if __name__ == "__main__":
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
