#!/usr/bin/python3
"""The metastore of three daemons is lost, and made anew from what the copies of their volumes keep.

    tests/cluster/rebuild_test.py [NAME ...]
"""
import os
import pathlib
import sys

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
import harness  # noqa: E402
from clusters import copies_found, metastore_lose, rebuilt  # noqa: E402
from harness import expect  # noqa: E402

HOST = "nqn.2014-08.org.nvmexpress:uuid:11111111-2222-4333-8444-555555555555"


def hosts_of(node, name):
    return [host["nqn"] for host in node.api.call("GET", f"/v1/volumes/{name}/hosts")["hosts"]]


# ---- the tests -------------------------------------------------------------------------------------------------------


def a_lost_metastore_is_made_anew_and_every_byte_is_there():
    with clusters.cluster() as (directory, nodes):
        home = nodes[0]
        volume_id = clusters.volume_make(home)
        verifier = harness.Verifier(home, directory, 4096, clusters.VOLUME_BYTES)
        verifier.load_start("db", seed=1, depth=8, commands=2000)
        verifier.load_end(may_be_lost=False)
        home.api.snapshot_create("db", "s")
        clone_id = home.api.clone("db@s", "copy")["id"]
        home.oxbow("volume", "rename", "copy", "second")
        home.oxbow("volume", "allow", "second", HOST, "--name-only")
        nodes[2].kill()  # it misses what comes, and must not be taken for up to date
        harness.wait_until(lambda: clusters.role_of(home, "p2") == "absent", "a view without p2", 30)
        verifier.load_start("db", seed=2, depth=8, commands=2000)
        verifier.load_end(may_be_lost=False)
        metastore_lose(directory, nodes)
        nodes[0].start()
        nodes[2].start()
        harness.wait_until(lambda: copies_found(home, "db") == 2, "two copies found", 30)
        found = rebuilt(home, accept=True)["db"]
        expect(not found["can_be_rebuilt"] and not found["is_rebuilt"] and "may have newer data are missing" in found["message"], f"without a member: {found}")
        expect(home.api.volumes() == [], f"made by a guess: {home.api.volumes()}")
        nodes[1].start()
        harness.wait_until(lambda: all(copies_found(home, name) == 3 for name in ("db", "second")), "three copies of both found", 30)
        home.oxbow("cluster", "rebuild-meta", "--yes")
        for name in ("db", "second"):
            harness.wait_until(lambda of=name: clusters.serves(home, of), f"service of {name}", 30)
            clusters.wait_healthy(home, name=name)
        expect([s["name"] for s in home.api.snapshots("db")] == ["s"], f"{home.api.snapshots('db')}")
        expect(hosts_of(home, "second") == [HOST] and hosts_of(home, "db") == [], "who may connect")
        expect(rebuilt(home) == {}, f"nothing is left to make anew: {rebuilt(home)}")
        verifier.check("db")
        clusters.copies_are_the_same(nodes, volume_id)
        clusters.copies_are_the_same(nodes, clone_id)


def a_rebuild_right_after_the_start_misses_no_volume():
    with harness.scratch_dir() as directory, harness.running(clusters.lone_node(directory, 0)) as node:
        node.pool_make(256 * harness.MIB)
        names = {f"v{i}" for i in range(60)}
        for name in names:
            node.api.call("POST", "/v1/volumes", {"name": name, "size_bytes": harness.MIB, "replicas": 1})
        harness.wait_until(lambda: all(volume["health"] == "healthy" for volume in node.api.volumes()), "the volumes")
        node.stop()
        for path in pathlib.Path(node.data_dir).glob("metastore.db*"):
            path.unlink()
        node.start()
        missing = names - {name for name, volume in rebuilt(node, accept=True).items() if volume["is_rebuilt"]}
        expect(not missing, f"{len(missing)} volumes were left out")


TESTS = [a_lost_metastore_is_made_anew_and_every_byte_is_there, a_rebuild_right_after_the_start_misses_no_volume]

if __name__ == "__main__":
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
