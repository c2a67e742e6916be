#!/usr/bin/python3
"""What holds the space, what deleting snapshots frees, and snapshot caps, with real daemons.

    tests/cluster/usage_test.py [NAME ...]
"""
import concurrent.futures
import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
import harness  # noqa: E402
from harness import MIB, expect, wait_until  # noqa: E402


def data_bytes(node):
    return node.api.pools()[0]["space"]["data_bytes"]


def history_make(node, name):
    """Alone, a frees 1 MiB, b 1 MiB and c 4 MiB. Together, a and b free 5 MiB."""
    for snapshot, size in (("a", "8M"), ("b", "1M"), ("c", "4M")):
        node.qemu_io(name, f"write -P 1 0 {size}")
        node.cli("snapshot", "create", name, snapshot)
    node.qemu_io(name, "write -P 2 0 4M")


def is_refused(node, *words):
    done = node.cli(*words, status=None)
    expect(not done.returncode or "snapshot cap" in done.stderr, f"{words}: {done.stderr}")
    return done.returncode != 0


def every_node_says_what_deleting_frees_and_enforces_the_cap_with_or_without_a_replica():
    with clusters.cluster(alive=True) as (_, nodes):
        clusters.volume_make(nodes[0], "p1,p2")
        nodes[1].api.volume_create("own", 64 * MIB, pool=nodes[1].pool)
        for volume, primary in (("db", nodes[0]), ("p1/own", nodes[1])):
            history_make(primary, volume)
            for node in nodes:
                listed = [(s["frees_bytes"], s["frees_is_exact"]) for s in node.oxbow("snapshot", "list", volume, "--wait")["snapshots"]]
                expect(listed == [(MIB, True), (MIB, True), (4 * MIB, True)], f"{volume}: {listed}")
                expect(node.oxbow("snapshot", "usage", f"{volume}@a", "b")["frees_bytes"] == 5 * MIB, f"the range of {volume}")
            expect("older snapshot first" in primary.cli("snapshot", "usage", f"{volume}@b", "a", status=None).stderr, "a reversed range")

            nodes[2].cli("snapshot", "cap", volume, "--size", "9M")
            expect(is_refused(nodes[2], "snapshot", "create", volume, "d"), f"{volume} passed its cap")
            for node in nodes:
                wait_until(lambda n=node, v=volume: n.cli("status").stdout.count(f"volume {v} refuses new snapshots") == 1, "the status")
                node.cli("status", "--check", status=1)

            before = data_bytes(nodes[1])
            primary.cli("snapshot", "delete", f"{volume}@a", f"{volume}@b", "--wait")
            wait_until(lambda b=before: b - data_bytes(nodes[1]) == 5 * MIB, "the space of the range")
            expect("refuses" not in primary.cli("status").stdout, "the status still names the cap")
            primary.cli("snapshot", "create", volume, "d")

            primary.qemu_io(volume, "write -P 3 0 4k")
            left = data_bytes(nodes[1]) - nodes[2].oxbow("snapshot", "usage", f"{volume}@d")["exclusive_bytes"]
            primary.cli("snapshot", "delete", f"{volume}@d", "--wait")
            wait_until(lambda b=left: data_bytes(nodes[1]) == b, "the exclusive space")
        lines = nodes[2].cli("snapshot", "list", "--wait").stdout.splitlines()
        expect(lines[0].endswith("FREES") and [line[-5:] for line in lines[1:]] == ["4 MiB"] * 2, f"the table: {lines}")


def the_space_of_a_deleted_template_is_shown_with_its_pool_and_its_clones():
    with harness.scratch_dir() as directory, harness.running_daemon(directory) as node:
        clusters.pools_make(node, names=("a",))
        clusters.volume_make(node, "a", "template")
        node.qemu_io("template", "write -P 1 0 8M")
        node.api.snapshot_create("template", "base")
        for clone in ("vm1", "vm2"):
            node.api.clone("template@base", clone)
        node.qemu_io("vm1", "write -P 2 0 1M")
        node.api.close_wait("volume", "template")
        node.api.volume_delete("template")
        wait_until(lambda: node.oxbow("volume", "show", "vm2")["deleted_origin_bytes"] == 8 * MIB, "the template's space in its clone")
        usage = node.oxbow("pool", "usage", "a")
        rows = [(v["name"], v["kind"], v["used_bytes"], v["for_clones_bytes"]) for v in usage.pop("volumes")]
        expect(rows == [(None, "deleted", 8 * MIB, 8 * MIB), ("vm1", "replica", MIB, 0), ("vm2", "replica", 0, 0)], f"the rows: {rows}")
        expect(usage.pop("total_bytes") == sum(usage.values()) and usage["volume_bytes"] == 9 * MIB, f"the totals: {usage}")


def a_cap_stops_users_groups_and_schedules_but_no_backup_restore_or_rebuild():
    with harness.scratch_dir() as directory, harness.running_daemon(directory) as node:
        clusters.pools_make(node)
        clusters.volume_make(node, "a,b")
        clusters.volume_make(node, "a,b", "wal")
        node.qemu_io("db", "write -P 1 0 1M")
        expect("snapshot-cap/size" in node.cli("volume", "label", "db", "snapshot-cap/size=much", status=None).stderr, "a bad label")
        node.cli("snapshot", "cap", "db", "--count", "2")
        with concurrent.futures.ThreadPoolExecutor(8) as pool:
            errors = [f.exception() for f in [pool.submit(node.api.snapshot_create, "db", f"s{i}") for i in range(8)]]
        expect([e.error for e in errors if e] == ["NOSPC"] * 6, f"of 8 at once: {errors}")
        taken = node.oxbow("snapshot", "list", "db")["snapshots"][0]
        node.cli("snapshot", "create", "db", taken["name"], "--id", taken["id"])

        node.cli("snapshot", "cap", "wal", "--count", "1")
        expect(is_refused(node, "snapshot", "create-group", "g", "wal", "db"), "a group passed the cap")
        node.cli("snapshot", "create", "wal", "alone")
        node.cli("schedule", "create", "yearly", "--cron", "0 0 1 1 *", "--snapshot", "--volume", "db")
        run = node.cli("schedule", "run", "yearly", "--wait", status=1)
        expect("snapshot cap" in run.stdout + run.stderr, f"the schedule: {run}")

        node.api.snapshot_create("db", f"csi-cloning-{harness.new_id()}")
        node.cli("replica", "add", "db", "c", "--wait")
        node.cli("volume", "export", "db", os.path.join(directory, "image"))
        os.mkdir(os.path.join(directory, "vault"))
        node.cli("target", "add", "vault", f"file://{directory}/vault", "--no-encrypt")
        node.cli("backup", "create", "db", "one", "--wait")
        node.cli("backup", "restore", "db@one", "--into", "db", "--yes", "--wait")
        node.kill()
        node.start()
        clusters.wait_healthy(node)
        expect(is_refused(node, "snapshot", "create", "db", "late"), "a restart lifted the cap")
        node.cli("snapshot", "cap", "db", "--none")
        node.cli("snapshot", "create", "db", "late")


def every_node_shows_a_small_write_in_a_nodes_used_space():
    with clusters.api_cluster() as (a, b, _):
        def used(asked):
            return next(n["used_bytes"] for n in asked.api.nodes() if n["name"] == a.name)

        a.api.volume_create("db", MIB)
        before = used(a)
        a.qemu_io("db", "write 0 1M")
        wait_until(lambda: used(a) == used(b) >= before + MIB, "the write in the list of nodes")


TESTS = [
    every_node_shows_a_small_write_in_a_nodes_used_space,
    every_node_says_what_deleting_frees_and_enforces_the_cap_with_or_without_a_replica,
    the_space_of_a_deleted_template_is_shown_with_its_pool_and_its_clones,
    a_cap_stops_users_groups_and_schedules_but_no_backup_restore_or_rebuild,
]

if __name__ == "__main__":
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
