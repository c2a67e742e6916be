#!/usr/bin/python3
"""Real daemons convert their pools to format 4.

    tests/daemon/conversion_test.py [NAME ...]      only the tests whose names contain NAME
"""
import lzma
import os
import random
import sys

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
import harness  # noqa: E402
from harness import MIB, expect  # noqa: E402

SIZE = 16 * MIB
# Its daemon was killed with records in the journal. In the snapshot "s" of the local volume "db", block n is 4,096 times the byte n.
# Then "db" got the byte 200 in every third block, and blocks 32 to 47 were trimmed. The pool also has a replica with a recent list.
FIXTURE = os.path.join(os.path.dirname(os.path.abspath(__file__)), "fixtures", "pool-format-4.xz")


def format_of(node, pool=None):
    return node.api.call("GET", f"/v1/pools/{pool or node.pool}")["format"]


def is_converted(node):
    found = format_of(node)
    return found["version"] == 4 and not found["is_converting"]


def pools_are_converted_under_a_writer_and_new_ones_get_the_format():
    dice = random.Random(1)
    with clusters.cluster(pool_bytes=(128 * MIB,) * 3, alive=True) as (_, nodes):
        clusters.volume_make(nodes[0], size_bytes=SIZE)
        clusters.wait_healthy(nodes[0])
        before = dice.randbytes(SIZE)
        content = bytearray(before)
        with nodes[0].connected("db") as handle:
            handle.pwrite(before, 0)
            nodes[0].oxbow("snapshot", "create", "db", "s")
            expect([format_of(node)["version"] for node in nodes] == [3, 3, 3], "the formats at first")
            nodes[1].oxbow("pool", "convert", "--yes")

            def write_and_look():
                at = dice.randrange(0, SIZE, 8192)
                content[at:at + 8192] = dice.randbytes(8192)
                handle.pwrite(bytes(content[at:at + 8192]), at)
                return all(map(is_converted, nodes))

            harness.wait_until(write_and_look, "the conversion", 120)
            clusters.wait_healthy(nodes[0])  # each converted replica reconnects once
            expect(not nodes[0].logged("copy.out"), "a replica has left the in-sync set")
        clusters.kill_all(nodes)
        clusters.start_all(nodes)
        primary = clusters.wait_primary(nodes)
        for export, wanted in (("db", content), ("db@s", before)):
            with primary.connected(export) as handle:
                expect(handle.pread(SIZE, 0) == wanted, f"{export} has changed")
        clusters.wait_healthy(primary)
        clusters.scrub_finds_nothing(primary, "db")
        nodes[2].oxbow("pool", "create", nodes[2].pool_path + "2", "--name", "new", "--size", "32M")
        expect(format_of(nodes[2], "new")["version"] == 4, "the format of a new pool")
        try:
            nodes[0].api.call("PATCH", "/v1/cluster/settings", {"pool_format": 3})
            expect(False, "the way back was accepted")
        except harness.Refused as refused:
            expect("only be converted to format 4" in str(refused), str(refused))


def a_pool_that_cannot_be_converted_says_why_and_holds_up_no_other():
    def node_make(directory, index):
        return clusters.Node(directory, index, options=() if index else ("--no-checksums",))

    with clusters.cluster(node_make, (32 * MIB,) * 3, alive=True) as (_, nodes):
        nodes[0].arguments.append("--convert-pools")
        nodes[0].restart()
        harness.wait_until(lambda: "needs checksums" in format_of(nodes[0])["note"] and is_converted(nodes[1]), "the conversion", 120)
        expect(format_of(nodes[0])["version"] == 3, "its format")


def a_stored_pool_of_format_4_opens_whole():
    with harness.scratch_dir() as directory, harness.running(harness.Daemon(directory)) as daemon:
        with lzma.open(FIXTURE) as stored, open(f"{directory}/pool", "wb") as pool:
            pool.write(stored.read())
        daemon.oxbow("pool", "import", f"{directory}/pool")
        found = daemon.api.call("GET", "/v1/pools/p0")
        expect(found["format"]["version"] == 4 and found["recovery"]["blocks_verified"] > 0, str(found))
        for export, values in (("db@s", range(64)), ("db", [0 if 32 <= n < 48 else n if n % 3 else 200 for n in range(64)])):
            with daemon.connected(export) as handle:
                expect(handle.pread(64 * 4096, 0) == b"".join(bytes([value]) * 4096 for value in values), f"{export} has changed")
        daemon.oxbow("pool", "check", "p0")


TESTS = [
    a_stored_pool_of_format_4_opens_whole,
    pools_are_converted_under_a_writer_and_new_ones_get_the_format,
    a_pool_that_cannot_be_converted_says_why_and_holds_up_no_other,
]

if __name__ == "__main__":
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
