#!/usr/bin/python3
"""A cluster of 0.5.0 is upgraded under PostgreSQL and SQLite, and loses power at every stage.

Its pools are at least 70 % full of a table and its snapshots.
The release is built from git history, or taken from OXBOW_0_5_0_BIN.
Needs root, FUSE and loop devices, and runs in namespaces of its own.
"""
import hashlib
import os
import random
import sys

sys.dont_write_bytecode = True
sys.path[0] = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
import clusters  # noqa: E402
import harness  # noqa: E402
from applications import faults, rig  # noqa: E402
from applications.client import TOOLS, VOLUME_BYTES, installed  # noqa: E402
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


def nothing_is_lost_in_an_upgrade_with_power_cuts():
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


if __name__ == "__main__":
    OLD = os.path.join(harness.released_bin(), "oxbowd")
    rig.isolate(*TOOLS)
    sys.exit(harness.run_tests([nothing_is_lost_in_an_upgrade_with_power_cuts], []))
