#!/usr/bin/python3
"""A cluster of 0.5.0 is upgraded under PostgreSQL and SQLite.

    tests/applications/upgrade_test.py [NAME ...]

The release is built from git history, or taken from OXBOW_0_5_0_BIN.
Needs root, FUSE and loop devices, and runs in namespaces of its own.
"""
import hashlib
import os
import random
import sys
import unittest.mock

sys.dont_write_bytecode = True
sys.path[0] = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
import clusters  # noqa: E402
import harness  # noqa: E402
from applications import faults, rig  # noqa: E402
from applications.client import TOOLS, VOLUME_BYTES, installed  # noqa: E402
from capture import Capture  # noqa: E402
from frontends import nvme_wire  # noqa: E402
from harness import MIB, expect, wait_until  # noqa: E402

POOL_BYTES, FULL_WITHOUT_SNAPSHOTS, FULL = 320 * MIB, 0.45, 0.7
BATCH_ROWS = 3000  # of 1 KB


def fullness(node):
    space = node.api.space()
    return 1 - space["free_bytes"] / space["total_bytes"]


def snapshot_hash(node, name):
    digest = hashlib.sha256()
    with node.connected(f"{rig.VOLUME}@{name}") as handle:
        for offset in range(0, VOLUME_BYTES, MIB):
            digest.update(handle.pread(MIB, offset))
    return digest.hexdigest()


def pools_age(nodes, postgres):
    """Returns the names of the snapshots."""
    postgres.sql("create table bulk(n integer primary key, text text) with (autovacuum_enabled = off);")
    rows = 0
    while fullness(nodes[0]) < FULL_WITHOUT_SNAPSHOTS:
        postgres.sql(f"insert into bulk select n, repeat(md5(n::text), 30) from generate_series({rows}, {rows + BATCH_ROWS - 1}) n;"
                     "vacuum freeze bulk;")  # else the first read would rewrite the table, under the snapshots
        rows += BATCH_ROWS
    names = []
    while min(map(fullness, nodes)) < FULL:
        first = len(names) * BATCH_ROWS % rows
        names.append(f"s{len(names)}")
        nodes[0].oxbow("snapshot", "create", rig.VOLUME, names[-1])
        postgres.sql(f"update bulk set text = reverse(text) where n >= {first} and n < {first + BATCH_ROWS};"
                     "vacuum freeze bulk; checkpoint;")
        harness.run("sync", "--file-system", postgres.data)
    return names


def hazards(nodes, name):
    """Which old defaults are in force, each found by trying it. The volumes that this makes begin with `name`."""
    first, second, _ = nodes
    found = {"one replica takes writes": first.api.volume(rig.VOLUME)["mirror"]["min_in_sync"] < 2}
    first.api.call("POST", "/v1/volumes", {"name": f"{name}-plain", "size_bytes": MIB})
    found["a new volume is local"] = not first.api.volume(f"{name}-plain")["mirror"]
    with first.connected(f"{name}-plain") as handle:
        handle.pwrite(b"x" * 4096, 0)
    first.api.close_wait("volume", f"{name}-plain")
    first.api.volume_delete(f"{name}-plain")
    found["a deletion is final"] = not first.api.call("GET", f"/v1/trash?volume={name}-plain")["entries"]

    first.api.call("POST", "/v1/volumes", {"name": name, "size_bytes": MIB, "replicas": 3})
    clusters.wait_known(second, name)
    host, port = first.address.split(":")
    with nvme_wire.Queue((host, int(port))) as queue:
        found["an unlisted host connects"] = queue.connect(first.api.volume(name)["nqn"], hostnqn="nqn.2026-11.test:unlisted").status == 0
    first.api.close_wait("volume", name)
    with first.connected(name) as handle:
        capture, text = Capture(), os.urandom(32)
        handle.pwrite(text * 128, 0)
        handle.flush()
        found["replication is in clear"] = text * 2 in capture.end()
        with second.connected(name) as other:
            found["a second host can write"] = not other.is_read_only()

    os.mkdir(folder := f"{first.directory}/{name}")
    try:
        found["a new target is unencrypted"] = not first.api.call("POST", "/v1/targets", {"name": name, "url": folder})["is_encrypted"]
    except harness.Refused as no:
        expect("passphrase" in str(no), str(no))
        found["a new target is unencrypted"] = False
    return found


def the_old_defaults_give_way_to_the_new_ones_with_no_error():
    with installed("ext4", 3, program=OLD, has_secret=True) as (nodes, client):
        first = nodes[0]
        expect(all((before := hazards(nodes, "before")).values()), f"0.5.0 lacks an old default: {before}")
        client.load_start()
        for node in nodes:
            client.wait_commits(10)
            rig.wait_in_sync(nodes)
            rig.stop([node])
            node.program = harness.OXBOWD
            node.start()
        wait_until(lambda: first.api.volume(rig.VOLUME)["mirror"]["min_in_sync"] == 2 and
                   all(node.api.call("GET", f"/v1/volumes/{rig.VOLUME}/writers")["refuses_second_writer"] for node in nodes),
                   "end of the upgrade", rig.PATIENCE_S, every_s=0.2)
        expect(not any((after := hazards(nodes, "after")).values()), f"an old default is left: {after}")
        first.cli("backup", "create", "before", "--target", "before", "--wait")
        client.wait_commits(10)
        client.stop()
        client.start_and_check(nodes[2])
        client.stop()
        rig.replicas_check(nodes)
        print(f"    all {sum(database.acknowledged for database in client.databases):,} commits kept; ended: {'; '.join(after)}")


def nothing_is_lost_in_an_upgrade_with_power_cuts():
    """At every stage. The pools are at least 70 % full of a table and its snapshots."""
    def table_hash():
        return postgres.sql("select count(*), sum(hashtextextended(text, n)) from bulk;")

    def power_cut(stage):
        """Of all nodes, in a commit of PostgreSQL."""
        upgraded = sum(node.program != OLD for node in nodes)
        primary = clusters.wait_primary(nodes, rig.VOLUME)
        faults.stall_in_a_commit(rng, nodes, postgres.name)
        torn = rig.power_cut(nodes, rng.getrandbits(32))
        client.crash()
        clusters.start_all(nodes)
        client.start_and_check(nodes[0])
        expect(table_hash() == table, f"the large table has changed {stage}")
        client.load_start()
        client.wait_commits(10)
        print(f"    power cut {stage}: primary {primary.name}; {upgraded} upgraded; torn blocks {torn}", flush=True)

    rng = random.Random(int(os.environ.get("OXBOW_SEED", "1")))
    with installed("ext4", 3, program=OLD, disk_bytes=POOL_BYTES) as (nodes, client):
        postgres = client.databases[0]
        names = pools_age(nodes, postgres)
        table, snapshots = table_hash(), {name: snapshot_hash(nodes[0], name) for name in (names[0], names[-1])}
        print(f"    {len(names)} snapshots; the pools are {', '.join(f'{fullness(node):.0%}' for node in nodes)} full", flush=True)
        client.load_start()
        for node in nodes:
            client.wait_commits(10)
            rig.wait_in_sync(nodes)
            rig.stop([node])
            node.program = harness.OXBOWD
            node.start()
            client.wait_commits(10)
            power_cut(f"after the upgrade of {node.name}")

        rig.wait_in_sync(nodes)

        client.stop()
        primary = rig.wait_in_sync(nodes)
        for name, wanted in snapshots.items():
            expect(snapshot_hash(primary, name) == wanted, f"snapshot {name} has changed")
        wait_until(lambda: primary.cli("status", "--check", status=None).returncode == 0, "passing status", rig.PATIENCE_S, every_s=0.5)
        rig.replicas_check(nodes)
        print(f"    all {sum(database.acknowledged for database in client.databases):,} commits kept, clean checks, equal replicas")


def a_stopped_cluster_of_format_3_is_imported_after_a_power_cut():
    """OXBOW_0_5_0_BIN may name any earlier release for this one."""
    rng = random.Random(int(os.environ.get("OXBOW_SEED", "1")))
    with (unittest.mock.patch.dict(os.environ, OXBOW_POOL_FORMAT="3"),
          installed("ext4", 3, program=OLD, disk_bytes=POOL_BYTES) as (nodes, client)):
        postgres = client.databases[0]
        names = pools_age(nodes, postgres)
        query = "select count(*), sum(hashtextextended(text, n)) from bulk;"
        table, snapshot = postgres.sql(query), snapshot_hash(nodes[0], names[0])
        for release in ("the old release", "the import"):
            client.load_start()
            client.wait_commits(20)
            faults.stall_in_a_commit(rng, nodes, postgres.name)
            torn = rig.power_cut(nodes, rng.getrandbits(32))
            client.crash()
            for node in nodes:
                node.program = harness.OXBOWD
            clusters.start_all(nodes)
            client.start_and_check(nodes[0])
            expect(postgres.sql(query) == table, f"the large table has changed after {release}")
            print(f"    power cut under {release}: torn blocks {torn}", flush=True)
        expect(all("pool.converting" in node.log_tail(100000) for node in nodes), "a pool had format 4 already")
        client.stop()
        wait_until(lambda: not any(node.api.call("GET", f"/v1/pools/{node.pool}")["format"]["is_converting"] for node in nodes),
                   "end of the import", rig.PATIENCE_S, every_s=0.2)
        expect(snapshot_hash(rig.wait_in_sync(nodes), names[0]) == snapshot, "a snapshot has changed")
        rig.replicas_check(nodes)
        print(f"    all {sum(database.acknowledged for database in client.databases):,} commits kept, clean checks, equal replicas")


if __name__ == "__main__":
    OLD = os.path.join(harness.released_bin(), "oxbowd")
    rig.isolate(*TOOLS)
    sys.exit(harness.run_tests([the_old_defaults_give_way_to_the_new_ones_with_no_error, nothing_is_lost_in_an_upgrade_with_power_cuts,
                                a_stopped_cluster_of_format_3_is_imported_after_a_power_cut], sys.argv[1:]))
