#!/usr/bin/python3
"""Real daemons open the pools that earlier releases stored, and import those of format 3. The programs of 0.5.0 make most of them.

    tests/daemon/import_test.py [NAME ...]      only the tests whose names contain NAME
"""
import contextlib
import lzma
import os
import random
import re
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
# Release 0.4.0 was killed while it converted this pool. The map of the snapshot "s" is rewritten, and that of its volume "db" only
# where it was written during the conversion.
HALF_CONVERTED = os.path.join(os.path.dirname(FIXTURE), "pool-half-converted.xz")


def format_of(node, pool=None):
    return node.api.call("GET", f"/v1/pools/{pool or node.pool}")["format"]


def is_imported(node):
    return not format_of(node)["is_converting"]


@contextlib.contextmanager
def old_cluster(*options, pool_bytes=128 * MIB):
    """Of 0.5.0, with pools of format 3."""
    def node_make(directory, index):
        node = clusters.patient_node(directory, index)
        node.program = os.path.join(harness.released_bin(), "oxbowd")
        node.arguments += options
        node.started_by = ("env", "OXBOW_POOL_FORMAT=3")
        return node

    with clusters.cluster(node_make, (pool_bytes,) * 3, alive=True) as (_, nodes):
        expect([format_of(node)["version"] for node in nodes] == [3, 3, 3], "the formats at first")
        yield nodes


def upgrade(nodes, *old_options, meanwhile=lambda: None):
    for node in nodes:
        if node.process.poll() is None:
            node.stop()
        node.program, node.started_by = harness.OXBOWD, ()
        node.arguments = [word for word in node.arguments if word not in old_options]
    meanwhile()
    clusters.start_all(nodes)
    return clusters.wait_primary(nodes)


def a_new_pool_needs_no_import_even_without_the_metastore():
    with harness.scratch_dir() as directory:
        node = clusters.Node(directory, 1, options=("--pool", f"p1={directory}/p1,16M"), metastore=f"sqlite:{directory}/away/db")
        node.process = node.spawn()
        try:
            node.wait_logged("pool.opened")
            harness.wait_until(lambda: any(pool["state"] == "open" for pool in node.api.pools()), "the open pool")
            expect(is_imported(node) and "Import" not in node.text("pool", "show", "p1"), str(node.api.pools()))
        finally:
            node.kill()


def pools_are_imported_under_a_writer_and_say_so_until_it_is_done():
    dice = random.Random(1)
    with old_cluster() as nodes:
        clusters.volume_make(nodes[0], size_bytes=SIZE)
        clusters.wait_healthy(nodes[0])
        before = dice.randbytes(SIZE)
        content = bytearray(before)
        with nodes[0].connected("db") as handle:
            handle.pwrite(before, 0)
        nodes[0].oxbow("snapshot", "create", "db", "s")
        nodes[0].cli("job", "throttle", "1")
        primary = upgrade(nodes)
        lines = [line for line in nodes[0].text("pool", "show", "p0").splitlines() if line.startswith("Import")]
        expect(len(lines) == 1 and "unfinished" in lines[0], f"{lines}")
        clusters.wait_healthy(primary)
        primary.cli("job", "throttle", "none")
        with primary.connected("db") as handle:
            def write_and_look():
                at = dice.randrange(0, SIZE, 8192)
                content[at:at + 8192] = dice.randbytes(8192)
                handle.pwrite(bytes(content[at:at + 8192]), at)
                return all(map(is_imported, nodes))

            harness.wait_until(write_and_look, "the import", 120)
            handle.flush()
        expect("Import" not in nodes[0].text("pool", "show", "p0"), "a finished import is shown")
        clusters.kill_all(nodes)
        clusters.start_all(nodes)
        primary = clusters.wait_primary(nodes)
        for export, wanted in (("db", content), ("db@s", before)):
            with primary.connected(export) as handle:
                expect(handle.pread(SIZE, 0) == wanted, f"{export} has changed")
        clusters.wait_healthy(primary)
        clusters.scrub_finds_nothing(primary, "db")


def pools_without_checksums_have_their_replicas_compared_and_then_notice_damage():
    """Although the old cluster has turned off both checksums and scrubs."""
    with old_cluster("--no-checksums") as nodes:
        nodes[0].api.call("PATCH", "/v1/cluster/settings", {"add_checksums": False, "scrub_interval_s": 0})
        for name, pools, byte in (("pair", "p0,p1", 0xab), ("db", "p0,p1,p2", 0xac)):
            clusters.volume_make(nodes[0], pools, name, MIB)
            clusters.wait_healthy(nodes[0], name=name)
            nodes[0].qemu_io(name, f"write -P {byte} 0 1M", "flush")
        harness.wait_until(lambda: not any(clusters.mirror_of(nodes[0], name)["intents"] for name in ("pair", "db")),
                           "clean bitmaps", 60, 0.1)
        nodes[0].oxbow("snapshot", "create", "db", "s")
        nodes[0].api.volume_create("local", MIB, pool="p0")
        nodes[0].qemu_io("local", "write -P 0xad 0 1M", "flush")
        upgrade(nodes, "--no-checksums", meanwhile=lambda: [clusters.rot_one_block(nodes[0].pool_path, byte) for byte in (0xab, 0xac)])

        # Of two, nobody knows which is right. Of three, two do.
        harness.wait_until(lambda: "differ" in nodes[0].text("volume", "why", "pair", check=False), "word of the difference", 60, 0.1)
        harness.wait_until(lambda: any("repaired=4096" in node.log_tail(10000) for node in nodes), "the repair", 60, 0.1)
        primary = clusters.wait_primary(nodes)
        clusters.wait_healthy(primary)
        clusters.scrub_finds_nothing(primary, "db")
        for export in ("db", "db@s"):
            with primary.connected(export) as handle:
                expect(handle.pread(MIB, 0) == b"\xac" * MIB, f"{export} has the rotten block")

        harness.wait_until(lambda: is_imported(nodes[0]), "the import", 60, 0.1)
        clusters.rot_one_block(nodes[0].pool_path, 0xad)
        expect(nodes[0].qemu_io("local", "read 0 1M", check=False).returncode != 0, "damage after the import is not noticed")


def sectors_set(node, old, sectors):
    """Makes the block that is all `old` hold these bytes, one in each sector."""
    with open(node.pool_path, "r+b") as pool:
        content = pool.read()
        at = next(at for at in range(0, len(content), 4096) if content[at:at + 4096] == bytes([old]) * 4096)
        os.pwrite(pool.fileno(), b"".join(bytes([byte]) * 512 for byte in sectors), at)


def reports_of(nodes):
    return sorted({(volume, int(offset) // 4096) for node in nodes
                   for volume, offset in re.findall(r"block\.unverified: .* volume=(\S+) .*offset=(\d+)", node.log_tail(10000))})


def a_torn_block_becomes_neither_damage_nor_truth():
    """Blocks 0 to 2 are overwritten without a flush, and then torn on some disks."""
    with old_cluster() as nodes:
        nodes[0].api.call("PATCH", "/v1/cluster/settings", {"scrub_interval_s": 0})
        db = clusters.volume_make(nodes[0], size_bytes=MIB)
        clusters.wait_healthy(nodes[0])
        local = nodes[0].api.volume_create("local", MIB, pool="p0")["id"]
        with nodes[0].connected("db") as replicated, nodes[0].connected("local") as alone:
            for handle in (replicated, alone):
                handle.pwrite(b"\1" * MIB, 0)
                handle.flush()
            for handle, first in ((replicated, 10), (alone, 20)):
                handle.pwrite(b"".join(bytes([first + n]) * 4096 for n in range(3)), 0)
            clusters.kill_all(nodes)
        sectors_set(nodes[0], 10, [10] * 4 + [1] * 4)
        for node in nodes:
            sectors_set(node, 11, [11] * (node.index + 1) + [1] * (7 - node.index))
        sectors_set(nodes[0], 20, [20] * 4 + [1] * 4)
        primary = upgrade(nodes)

        # Nobody has read it yet.
        harness.wait_until(lambda: (local, 0) in reports_of(nodes), "the report of the local volume", 60, 0.1)
        with nodes[0].connected("local") as handle:
            expect(handle.pread(MIB, 0) == bytes([20] * 2048 + [1] * 2048 + [21] * 4096 + [22] * 4096).ljust(MIB, b"\1"),
                   "local has changed")
        clusters.wait_healthy(primary)
        with primary.connected("db") as handle:
            found = handle.pread(MIB, 0)
        expect(found[:4096] == bytes([10]) * 4096, "a torn block has won over two whole ones")
        expect(all(found[at:at + 512] in (bytes([1]) * 512, bytes([11]) * 512) for at in range(4096, 8192, 512)),
               "a sector is neither old nor new")
        expect(found[8192:] == (bytes([12]) * 4096).ljust(MIB - 8192, b"\1"), "db has changed")
        expect(not [block for volume, block in reports_of(nodes) if volume == db and block != 1], "a whole block was reported")
        clusters.scrub_finds_nothing(primary, "db")
        for node in nodes:
            expect(node.api.call("GET", f"/v1/pools/{node.pool}")["checksums"]["errors"] == 0, f"{node.pool} is blamed for it")


def encrypted_volumes_are_imported_after_a_crash():
    with harness.scratch_dir() as directory:
        with open(f"{directory}/key", "w", opener=lambda path, flags: os.open(path, flags, 0o600)) as key:
            key.write(os.urandom(32).hex())
        with old_cluster("--master-key-file", key.name) as nodes:
            content = random.Random(2).randbytes(MIB)
            for name, place in (("db", ("--replicas", "3")), ("local", ("--pool", "p0"))):
                nodes[0].cli("volume", "create", name, "--size", "1M", "--encrypt", *place)
                with nodes[0].connected(name) as handle:
                    handle.pwrite(content[::-1], 0)
                    handle.flush()
                    handle.pwrite(content, 0)
            clusters.kill_all(nodes)
            primary = upgrade(nodes)
            harness.wait_until(lambda: all(map(is_imported, nodes)), "the import", 60, 0.1)
            for node, name in ((primary, "db"), (nodes[0], "local")):
                with node.connected(name) as handle:
                    expect(handle.pread(MIB, 0) == content, f"{name} has lost an acknowledged write")


def an_order_to_convert_that_a_full_pool_has_left_waiting_stops_nothing():
    with old_cluster(pool_bytes=32 * MIB) as nodes:
        clusters.volume_make(nodes[1], "p1,p2", size_bytes=MIB)
        nodes[0].api.volume_create("kept", MIB, pool="p0")
        nodes[0].qemu_io("kept", "write -P 2 0 1M")
        nodes[0].api.volume_create("ballast", 32 * MIB, pool="p0")
        nodes[0].qemu_io("ballast", *(f"write -P 1 {at * 256}k 256k" for at in range(128)), check=False)
        nodes[0].api.call("PATCH", "/v1/cluster/settings", {"pool_format": 4})
        harness.wait_until(lambda: "of free space" in format_of(nodes[0])["note"] and format_of(nodes[1])["version"] == 4,
                           "the conversion that waits", 120)
        upgrade(nodes)
        nodes[0].qemu_io("kept", "read -P 2 0 1M")
        nodes[0].cli("volume", "delete", "p0/ballast", "--purge", "--yes")
        harness.wait_until(lambda: all(map(is_imported, nodes)), "the import", 120, 0.1)
        nodes[0].qemu_io("kept", "read -P 2 0 1M", "write -P 3 0 1M")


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


def half_converted_content():
    """By export."""
    cluster = 64 * harness.KIB
    snapshot = b"".join(bytes([0 if n % 2 else n // 2 + 1]) * cluster for n in range(256))
    head = bytearray(snapshot)
    for every, offset, value in ((3, 4096, 200), (16, 8192, 201)):  # before the conversion; during it, like the trim
        for at in range(offset, SIZE, every * cluster):
            head[at:at + 4096] = bytes([value]) * 4096
    head[64 * cluster:72 * cluster] = bytes(8 * cluster)
    return {"db@s": snapshot, "db": head}


def a_stored_half_converted_pool_opens_whole_and_its_conversion_goes_on():
    def check(when):
        for export, wanted in half_converted_content().items():
            with daemon.connected(export) as handle:
                expect(handle.pread(SIZE, 0) == wanted, f"{export} has changed {when}")

    with harness.scratch_dir() as directory, harness.running(harness.Daemon(directory)) as daemon:
        with lzma.open(HALF_CONVERTED) as stored, open(f"{directory}/pool", "wb") as pool:
            pool.write(stored.read())
        daemon.oxbow("pool", "import", f"{directory}/pool")
        check("at first")
        daemon.wait_logged("pool.converted")
        daemon.restart()
        found = format_of(daemon, "p0")
        expect(found["version"] == 4 and not found["is_converting"], str(found))
        check("by the conversion")
        daemon.oxbow("pool", "check", "p0")


TESTS = [
    a_new_pool_needs_no_import_even_without_the_metastore,
    a_stored_pool_of_format_4_opens_whole,
    a_stored_half_converted_pool_opens_whole_and_its_conversion_goes_on,
    pools_are_imported_under_a_writer_and_say_so_until_it_is_done,
    pools_without_checksums_have_their_replicas_compared_and_then_notice_damage,
    a_torn_block_becomes_neither_damage_nor_truth,
    encrypted_volumes_are_imported_after_a_crash,
    an_order_to_convert_that_a_full_pool_has_left_waiting_stops_nothing,
]

if __name__ == "__main__":
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
