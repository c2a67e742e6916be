#!/usr/bin/python3
"""PostgreSQL commits numbered rows, and then somebody drops their table. Restore points in an S3 bucket bring it back. Needs root.

It is restored in its own cluster, and promoted in a second one, whose standby had already dropped the table too.
"""
import contextlib
import datetime
import os
import sys
import time

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
import harness  # noqa: E402
from applications import rig  # noqa: E402
from applications.databases import POSTGRES_BIN  # noqa: E402
from applications.rig import PATIENCE_S  # noqa: E402
from applications.sites_test import Database, Site  # noqa: E402
from backup import s3_server  # noqa: E402
from harness import MIB, expect, wait_until  # noqa: E402


def seconds(text):
    return datetime.datetime.fromisoformat(text.replace("Z", "+00:00")).timestamp()


def restorable_until(site, volumes):
    """Without a gap since the first backup."""
    windows = [site.node.oxbow("backup", "list", name)["windows"] for name in volumes]
    return min(seconds(each[0]["last"]) if each else 0 for each in windows)


def standby_time(site, name):
    point = site.standby(name).get("point")
    return seconds(point) if point else 0


def mistake_is_undone(volumes, *every):
    history = []  # (a time, the commits that were acknowledged before it)

    def commit_past_a_point():
        def is_past():
            acknowledged = db.commit(50)
            history.append((time.time(), acknowledged))
            return restorable_until(a, volumes) > began
        began = time.time()
        wait_until(is_past, "a later point", PATIENCE_S, 0.1)

    with harness.scratch_dir() as directory, s3_server.s3_running() as s3, contextlib.ExitStack() as stack:
        url, db = s3.bucket(), Database(directory, volumes)
        a, b = Site(stack, "a", s3, url), Site(stack, "b", s3, url)
        for name, size_bytes in volumes.items():
            a.node.oxbow("volume", "create", name, "--size", str(size_bytes), "--replicas", "3")
        if "wal" in volumes:
            a.node.oxbow("volume", "move", "wal", "--to", a.nodes[1].name)
        db.install(a.node)
        a.node.oxbow("schedule", "create", "s", "--cron", "0 0 29 2 *", "--backup", "t", "--all-volumes", *every)
        commit_past_a_point()
        for name in volumes:
            b.node.oxbow("backup", "restore", name, name, "--standby", "--keep-id", "--wait")
        a.back_up()
        for _ in range(3):
            commit_past_a_point()
        db.load_stop()
        committed, typed = db.acknowledged, datetime.datetime.now().isoformat(" ", "milliseconds")
        db.sql("drop table paid; checkpoint;")
        dropped = time.time()
        db.close()
        wait_until(lambda: all(standby_time(b, name) > dropped for name in volumes), "the mistake in the standbys", PATIENCE_S, 0.5)

        def restored(prefix, at):
            jobs = [a.node.oxbow("backup", "restore", name, prefix + name, "--at", at, "--wait") for name in volumes]
            points = {job["spec"]["point"] for job in jobs}
            expect(len(points) == 1, f"the volumes were restored to different moments: {points}")
            return [prefix + name for name in volumes], seconds(points.pop())

        db.open(a.node, restored("late-", "latest")[0])
        expect(db.sql("select to_regclass('paid') is null;") == "t", "the latest point still has the table")
        db.close()

        names, point = restored("early-", typed)
        least = max(count for at, count in history if at < point)
        with db.holding(least, committed):
            rows = db.open_and_check(a.node, names)
            db.close()
        print(f"  restored to {dropped - point:.1f} s before the mistake: {rows} of {committed} rows; {least} were due", flush=True)

        clusters.kill_all(a.nodes)
        b.node.oxbow("volume", "promote", *volumes, "--at", typed, "--yes")
        with db.holding(rows, rows):
            db.open_and_check(b.node)
            db.close()
        print(f"  the second site is promoted to the same {rows} rows", flush=True)


def a_dropped_table_comes_back():
    mistake_is_undone({"db": 256 * MIB}, "--every", "5s")


def a_dropped_table_comes_back_from_a_group_of_data_and_log():
    mistake_is_undone({"db": 192 * MIB, "wal": 64 * MIB}, "--every", "30s", "--group")


if __name__ == "__main__":
    s3_server.install()  # it may need the network
    rig.isolate("losetup", "mkfs.ext4", f"{POSTGRES_BIN}/postgres")
    sys.exit(harness.run_tests((a_dropped_table_comes_back, a_dropped_table_comes_back_from_a_group_of_data_and_log), sys.argv[1:]))
