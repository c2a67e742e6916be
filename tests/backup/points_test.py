#!/usr/bin/python3
"""Restore points with real daemons: a volume is restored and exported as it was at each of several moments.

    tests/backup/points_test.py [NAME ...]
"""
import datetime
import os
import pathlib
import sys
import time

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
import harness  # noqa: E402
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
        node.cli("target", "add", "t", url)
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
        node.refuses("but to any time from", "backup", "restore", "db", "early", "--at", "2 days ago")


TESTS = [each_moment_is_restored_and_exported_across_a_backup_growth_and_a_move]

if __name__ == "__main__":
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
