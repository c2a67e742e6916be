#!/usr/bin/python3
"""Restore points with real daemons: a volume is restored and exported as it was at each of several moments.

    tests/backup/points_test.py [NAME ...]
"""
import datetime
import os
import pathlib
import re
import sys
import time

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
import harness  # noqa: E402
from backup.backup_site import PASSPHRASE, Disk, file_with, refused, site  # noqa: E402
from backup.restore_at_test import NEVER, point_of, protect  # noqa: E402
from harness import KIB, MIB, expect, new_id, wait_until  # noqa: E402


def seconds(text):
    return datetime.datetime.fromisoformat(text.replace("Z", "+00:00")).timestamp()


def windows(node):
    return node.api.call("GET", "/v1/backups?volume=db")["windows"]


def content_of(node, name):
    client = node.nbd_client(name)
    return bytes(client.pread(client.get_size(), 0))


def change(node, model, number):
    """Returns the time of the first point that has the change, and the content then."""
    client = node.nbd_client("db")
    client.zero(64 * KIB, 0)
    model[:64 * KIB] = bytes(64 * KIB)
    for offset in (number * 8 * KIB, len(model) - 8 * KIB):
        model[offset:offset + 8 * KIB] = os.urandom(8 * KIB)
        client.pwrite(bytes(model[offset:offset + 8 * KIB]), offset)
    began = time.time()
    client.pwrite(bytes(model[:4 * KIB]), 0)  # so that a point follows, even if one was taken just now
    client.shutdown()
    wait_until(lambda: any(seconds(window["last"]) > began for window in windows(node)), "a point with the change", 60)
    return windows(node)[-1]["last"], bytes(model)


def each_moment_is_restored_and_exported_across_a_backup_growth_and_a_move():
    with clusters.quick_cluster() as (directory, (node, other, _)):
        url, model = f"file://{directory}/target", bytearray(4 * MIB)
        node.cli("target", "add", "t", url, "--no-encrypt")
        node.cli("volume", "create", "db", "--size", "4M", "--replicas", "3")
        node.cli("schedule", "create", "s", "--cron", "0 0 29 2 *", "--backup", "t", "--volume", "db", "--every", "5s")
        wait_until(lambda: windows(node), "the first backup")
        moments = [change(node, model, 1)]
        node.cli("backup", "create", "db", "by-hand", "--wait")
        node.cli("volume", "grow", "db", "--size", "6M")
        model += bytes(2 * MIB)
        moments.append(change(node, model, 2))
        node.cli("volume", "move", "db", "--to", other.name)
        moments.append(change(node, model, 3))
        expect(len(windows(node)) == 1, f"the window has a gap: {windows(node)}")
        expect("db can be restored to any time from" in node.text("backup", "list", "db"), "the list names no window")

        for number, (moment, content) in enumerate(moments):
            node.cli("backup", "restore", "db", f"new{number}", "--at", moment, "--wait")
            expect(content_of(node, f"new{number}") == content, f"the restore to {moment} differs")
            image = pathlib.Path(directory, f"image{number}")
            node.cli("backup", "export", "db", str(image), "--from", url, "--at", moment)
            expect(image.read_bytes() == content, f"the export of {moment} differs")

        repeated = ("backup", "restore", "db", "--into", "new0", "--yes", "--wait", "--id", new_id(), "--at")
        for _ in range(2):
            node.cli(*repeated, moments[1][0])
        node.refuses("use a new id", *repeated, moments[2][0])
        expect(content_of(node, "new0") == moments[1][1], "the restore into a volume differs")
        node.refuses("only to a time from", "backup", "restore", "db", "early", "--at", "2 days ago")


def stored_points(folder):
    return {path.name: path.stat().st_size for path in pathlib.Path(folder).glob("volumes/*/points/*/*")}


def restored_at(node, moment, name):
    node.cli("backup", "restore", "db", name, "--at", moment, "--wait")
    return content_of(node, name)


def the_option_is_shown_changed_refused_and_copied_to_the_target():
    with site() as node, site() as new:
        disk = Disk(node, size_bytes=MIB).fill()
        node.cli("target", "add", "t", node.folder, "--no-encrypt")
        create = ("schedule", "create", "s", "--cron", NEVER, "--volume", "db")
        for said, *words in (("give --backup TARGET", "--snapshot", "--every", "10s"),
                             ("between 5 s and an hour", "--backup", "t", "--every", "4s"),
                             ("of a group must be between 30 s", "--backup", "t", "--group", "--every", "10s"),
                             ("last for 15 days", "--backup", "t", "--every", "5s", "--keep-points", "16d"),
                             ("only a schedule with --every", "--backup", "t", "--keep-points", "1d")):
            refused(node, said, *create, *words)
        refused(node, "needs a unit", *create, "--backup", "t", "--every", "5s", "--keep-points", "2", status=2)
        said = node.text(*create, "--backup", "t", "--every", "10s", "--keep-points", "36h")
        expect("about 259200 uploads" in said, said)
        for verb in (("list",), ("show", "s")):
            expect("every 10s, kept for 36h" in (said := node.text("schedule", *verb)), said)
        refused(node, "of a group must be", "schedule", "update", "s", "--group")
        refused(node, "--every 0", "schedule", "update", "s", "--snapshot")
        wait_until(lambda: windows(node), "the first backup", 60)
        node.cli("schedule", "update", "s", "--every", "5s")
        point_of(disk.scatter(4))
        metrics = dict(line.rsplit(" ", 1) for line in node.text("metrics").splitlines() if line.startswith("oxbow_points_"))
        values = {name.partition("{")[0].removeprefix("oxbow_points_"): float(value) for name, value in metrics.items()}
        expect(values["sent_bytes_total"] > 4 * KIB and values["lag_seconds"] < 60 and not values["behind"] + values["cut"], f"{values}")

        node.cli("schedule", "update", "s", "--every", "0")
        expect("RESTORE POINTS" not in node.text("schedule", "list") and not node.oxbow("schedule", "show", "s")["keep_points_s"], "off")
        new.cli("target", "add", "t", node.folder, "--no-encrypt")
        new.cli("backup", "restore", "--all", "--yes", "--wait")
        copy = new.oxbow("schedule", "show", "s")
        expect((copy["every_s"], copy["keep_points_s"]) == (10, 36 * 3600), f"{copy}")


def points_are_compressed_and_encrypted():
    with site() as node:
        flags, secret = ("--passphrase-file", file_with(node, "passphrase", PASSPHRASE)), os.urandom(4 * KIB)
        disk = Disk(node, size_bytes=4 * MIB).fill()
        node.cli("target", "add", "t", node.folder, *flags)
        node.cli("schedule", "create", "s", "--cron", NEVER, "--backup", "t", "--volume", "db", "--every", "5s")
        wait_until(lambda: windows(node), "the first backup", 60)
        with disk.client() as client:  # the secret does not compress, so only encryption hides it
            disk.content[:2 * MIB] = secret + b"a row of a table" * ((2 * MIB - len(secret)) // 16)
            client.pwrite(bytes(disk.content[:2 * MIB]), 0)
        moment, content = point_of(disk)
        node.stop()
        before = stored_points(node.folder)
        stored = b"".join(path.read_bytes() for path in pathlib.Path(node.folder).glob("volumes/*/points/*/*"))
        expect(len(secret) < len(stored) < 64 * KIB and secret[100:132] not in stored and b"a row of" not in stored, f"{before}")
        node.start()
        expect(restored_at(node, moment, "new") == content, "the point differs")


def scattered_pages_cost_a_point_few_claims_and_little_fresh_memory():
    def counts():
        metrics = node.api.call("GET", "/metrics")["text"]
        return (sum(map(float, re.findall(r"^oxbow_reactor_claims_total\S* (\S+)", metrics, re.MULTILINE))),
                int(pathlib.Path(f"/proc/{node.process.pid}/stat").read_text(encoding="ascii").split()[9]))

    with site() as node:
        disk = Disk(node, size_bytes=32 * MIB)
        protect(node, node.folder, "db")
        pages = [(offset, 8 * KIB) for offset in range(0, 32 * MIB - 8 * KIB, 12 * KIB)]
        before = counts()
        moment, content = point_of(disk.write(*pages))
        claims, faults = ((after - earlier) / len(pages) for after, earlier in zip(counts(), before, strict=True))
        print(f"for a page of 8 KiB: {claims:.2f} claims, {faults:.2f} page faults")
        expect(0 < claims <= 2, f"a page stops a data reactor {claims:.2f} times")
        if os.path.basename(harness.BUILD) == "release":  # a sanitizer has its own allocator
            expect(faults <= 3.3, f"a page takes {faults:.2f} page faults")
        expect(restored_at(node, moment, "new") == content, "the point differs")


def a_site_that_was_taken_over_sends_no_points():
    with site("--node", "a") as node, site("--node", "b") as new:
        disk = Disk(node, size_bytes=MIB).fill()
        protect(node, node.folder, "db")
        point_of(disk)
        new.cli("target", "add", "t", node.folder, "--no-encrypt")
        new.cli("backup", "restore", "db", "db", "--standby", "--keep-id", "--wait")
        node.stop()
        new.cli("volume", "promote", "db", "--yes")
        wait_until(lambda: len(new.oxbow("backup", "list", "db")["backups"]) > 1, "the promotion in the target", 60, 0.1)
        before = stored_points(node.folder)
        os.rename(node.folder, f"{node.folder}-away")  # once it knows, it admits no writer
        node.start()
        disk.scatter(4)
        os.rename(f"{node.folder}-away", node.folder)
        wait_until(lambda: node.api.events("volume.taken_over"), "the loss", 60, 0.1)
        wait_until(lambda: "oxbow_points_lag_seconds{" not in node.text("metrics"), "the end of its sender", 60, 0.1)
        expect(stored_points(node.folder) == before, "the old site has sent points")


TESTS = [
    each_moment_is_restored_and_exported_across_a_backup_growth_and_a_move,
    the_option_is_shown_changed_refused_and_copied_to_the_target,
    points_are_compressed_and_encrypted,
    scattered_pages_cost_a_point_few_claims_and_little_fresh_memory,
    a_site_that_was_taken_over_sends_no_points,
]

if __name__ == "__main__":
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
