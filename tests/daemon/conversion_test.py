#!/usr/bin/python3
"""Which format real daemons give their pools, and how they convert them to format 4.

    tests/daemon/conversion_test.py [NAME ...]      only the tests whose names contain NAME
"""
import json
import lzma
import os
import pathlib
import random
import re
import shlex
import sys
import uuid

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
import harness  # noqa: E402
from daemon.catalogue_test import PAGE_BYTES, newest_pages  # noqa: E402
from etcd import etcd_running  # noqa: E402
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


def is_converted(node):
    found = format_of(node)
    return found["version"] == 4 and not found["is_converting"]


def upgraded(node):
    """Gives it the pool list of an older release, and has it make pools as that did."""
    node.started_by = ("env", "OXBOW_POOL_FORMAT=3")
    pathlib.Path(node.data_dir, "pools.json").write_text(json.dumps({"format": 1, "pools": []}), encoding="ascii")
    return node


def new_pool_format(node, name):
    return node.oxbow("pool", "create", f"{node.directory}/{name}", "--name", name, "--size", "16M")["format"]["version"]


def suggests_converting(node):
    return "oxbow pool convert" in node.text("status", "--check")


def a_fresh_daemon_makes_format_4_and_converts_nothing_unasked():
    with harness.scratch_dir() as directory, harness.running_daemon(directory, "--init-pool", f"{directory}/first,16M", "--no-checksums",
                                                                    "--keep-format-3", "hdd*", "--keep-format-3", "bulk") as daemon:
        first = daemon.api.pools()[0]
        expect(first["format"]["version"] == 4 and not first["checksums"]["is_enabled"], str(first))
        daemon.api.volume_create("db", 4 * MIB)
        daemon.qemu_io("db", "write -P 1 0 4M", "write -P 2 0 4M", "write -P 3 4k 4k", "read -P 2 1M 3M")
        daemon.restart()
        expect([new_pool_format(daemon, name) for name in ("hdd1", "bulk", "bulky")] == [3, 3, 4], "the formats")
        expect(not suggests_converting(daemon), "status suggests converting pools that are kept")
        daemon.started_by = ("env", "OXBOW_POOL_FORMAT=3")
        daemon.restart()
        expect(new_pool_format(daemon, "old") == 3 and suggests_converting(daemon), "OXBOW_POOL_FORMAT=3")
        expect(not format_of(daemon, "old")["note"], "it is to be converted")
        expect("are being converted" in daemon.text("pool", "convert", "--yes"), "one is left")
        harness.wait_until(lambda: format_of(daemon, "old")["version"] == 4, "the conversion of a pool without checksums", 120, 0.1)
        expect(format_of(daemon, "hdd1")["version"] == format_of(daemon, "bulk")["version"] == 3, "a kept pool was converted")
        harness.wait_until(lambda: not format_of(daemon, "old")["note"], "the end of the conversion", 120, 0.1)
        expect("no pool is left to convert" in daemon.text("pool", "convert", "--yes"), "none is left")
        expect("keep-format-3" not in daemon.text("status", "--check"), "status lists kept pools as waiting")


def a_fresh_pool_has_format_4_in_a_cluster_that_is_not_converted():
    with harness.scratch_dir() as directory, etcd_running(1) as etcd, \
            harness.running(upgraded(clusters.lone_node(directory, 0))) as old, harness.running(clusters.lone_node(directory, 1)) as fresh:
        expect(new_pool_format(old, "a") == 3, "the older release's pool")
        fresh.cli("cluster", "join", stdin=clusters.cluster_init(old, etcd))
        old.started_by = ()
        old.restart()
        expect((new_pool_format(old, "b"), new_pool_format(fresh, "c"), format_of(old, "a")["version"]) == (4, 4, 3), "the formats")


def a_first_pool_has_format_4_whatever_the_metastore_knows():
    with harness.scratch_dir() as directory:
        os.mkdir(f"{directory}/away")
        with harness.running(upgraded(clusters.Node(directory, 0, metastore=f"sqlite:{directory}/away/db"))) as first:
            expect(new_pool_format(first, "a") == 3, "the first node's format")
        late = clusters.Node(directory, 1, options=("--pool", f"p1={directory}/p1,16M"), metastore=f"sqlite:{directory}/here/db")
        late.process = late.spawn()
        try:
            late.wait_logged("metastore.unreachable")
            expect(new_pool_format(late, "blind") == 4, "without the metastore")
            os.rename(f"{directory}/away", f"{directory}/here")
            late.wait_ready()
            expect(format_of(late)["version"] == 4, "with it")
        finally:
            late.kill()


def pools_are_converted_under_a_writer():
    dice = random.Random(1)
    with clusters.cluster(lambda *place: upgraded(clusters.Node(*place)), (128 * MIB,) * 3, alive=True) as (_, nodes):
        clusters.volume_make(nodes[0], size_bytes=SIZE)
        clusters.wait_healthy(nodes[0])
        before = dice.randbytes(SIZE)
        content = bytearray(before)
        with nodes[0].connected("db") as handle:
            handle.pwrite(before, 0)
            nodes[0].oxbow("snapshot", "create", "db", "s")
            expect([format_of(node)["version"] for node in nodes] == [3, 3, 3], "the formats at first")
            expect("oxbow pool convert" in nodes[1].text("status"), "status does not suggest it")
            nodes[1].oxbow("pool", "convert", "--yes")
            expect("oxbow pool convert" not in nodes[1].text("status"), "status still suggests it")

            def write_and_look():
                at = dice.randrange(0, SIZE, 8192)
                content[at:at + 8192] = dice.randbytes(8192)
                handle.pwrite(bytes(content[at:at + 8192]), at)
                return all(map(is_converted, nodes))

            harness.wait_until(write_and_look, "the conversion", 120)
            clusters.wait_healthy(nodes[0])  # each converted replica reconnects once
            expect(not nodes[0].logged("replica.offline"), "a replica has left the in-sync set")
        clusters.kill_all(nodes)
        clusters.start_all(nodes)
        primary = clusters.wait_primary(nodes)
        for export, wanted in (("db", content), ("db@s", before)):
            with primary.connected(export) as handle:
                expect(handle.pread(SIZE, 0) == wanted, f"{export} has changed")
        clusters.wait_healthy(primary)
        clusters.scrub_finds_nothing(primary, "db")
        try:
            nodes[0].api.call("PATCH", "/v1/cluster/settings", {"pool_format": 3})
            expect(False, "the way back was accepted")
        except harness.Refused as refused:
            expect("only be converted to format 4" in str(refused), str(refused))


def a_pool_that_cannot_be_converted_says_why_and_holds_up_no_other():
    def node_make(directory, index):
        return upgraded(clusters.Node(directory, index))

    with clusters.cluster(node_make, (32 * MIB,) * 3, alive=True) as (_, nodes):
        nodes[0].api.volume_create("ballast", 32 * MIB, pool="p0")
        nodes[0].qemu_io("ballast", *(f"write -P 1 {at * 256}k 256k" for at in range(128)), check=False)
        nodes[0].arguments.append("--convert-pools")
        nodes[0].restart()
        harness.wait_until(lambda: "of free space" in format_of(nodes[0])["note"] and is_converted(nodes[1]), "the conversion", 120)
        expect(format_of(nodes[0])["version"] == 3, "its format")
        expect(format_of(nodes[0])["unconverted_bytes"] > 16 * MIB, "nothing is left to convert")
        expect("its conversion needs" in nodes[1].text("status"), "status does not say that it waits")


def old_cluster():
    return clusters.cluster(lambda *place: upgraded(clusters.Node(*place)), (32 * MIB,) * 3, alive=True)


def dry_run(node, *pool, status=0):
    """By pool."""
    done = node.cli("-o", "json", "pool", "convert", "--dry-run", *pool, status=status)
    return {row["name"]: row for row in json.loads(done.stdout)["pools"]}


def advice_follow(node, pool, reason, verb, *more):
    """Runs the command that the dry run and the refusal both name."""
    row = dry_run(node, pool, status=1)[pool]
    expect((row["result"], row["reason"]) == ("blocked", reason), f"{row}")
    node.refuses(row["hint"], "pool", "convert", pool, "--yes")
    commands = re.findall(f"'oxbow ({verb} [^']*)'", row["hint"])
    expect(commands, f"no '{verb}' in {row}")
    node.cli(*shlex.split(commands[0]), *more)


def convert(node, pool):
    harness.wait_until(lambda: node.api.call("POST", f"/v1/pools/{pool}/check-conversion")["can_convert"], "a clear check", 60, 0.1)
    node.cli("pool", "convert", pool, "--yes")
    harness.wait_until(lambda: (it := format_of(node, pool))["version"] == 4 and not it["is_converting"], "the conversion", 120, 0.1)


def pages_damage(node, kind, choose):
    """`choose` gets the leaves of that kind, by owner and index."""
    for _ in range(3):
        node.api.pool_check()  # begins with a checkpoint, so that none is left to fall back to
    pool_id = uuid.UUID(node.api.pools()[0]["id"])
    node.stop()
    with open(node.pool_path, "r+b") as file:
        for page in choose(sorted(page for page in newest_pages(node.pool_path, pool_id) if page.kind == kind and page.level == 0)):
            file.seek(page.address * PAGE_BYTES + 200)
            file.write(b"damage")
    node.start()


def salvaged(node, volume):
    path = f"{node.directory}/{volume}.raw"
    harness.run("qemu-img", "convert", "--salvage", "-q", "-f", "raw", node.uri(volume), path)
    return path


def one_pool_is_converted_alone_and_a_dry_run_converts_none():
    with old_cluster() as (_, nodes):
        clusters.volume_make(nodes[0], size_bytes=4 * MIB)
        nodes[0].qemu_io("db", "write -P 1 0 1M")
        expect([row["result"] for row in dry_run(nodes[0]).values()] == ["ready"] * 3, "the dry run")
        nodes[0].refuses("not found", "pool", "convert", "p9", "--yes")
        nodes[0].cli("pool", "convert", "p1", "--yes")
        nodes[1].restart()
        harness.wait_until(lambda: is_converted(nodes[1]), "the conversion", 120)
        expect("has format 4 already" in nodes[0].text("pool", "convert", "n1/p1"), "the repeat")
        table = [line.split()[-1] for line in nodes[0].cli("pool", "list").stdout.splitlines()]
        expect(table == ["FORMAT", "3", "4", "3"], f"{table}")
        expect(not format_of(nodes[0])["note"] and new_pool_format(nodes[1], "new") == 3, "more than one pool was ordered")
        nodes[2].arguments += ["--keep-format-3", "p2"]
        nodes[2].restart()
        nodes[0].refuses("--keep-format-3", "pool", "convert", "p2", "--yes")
        expect([row["result"] for row in dry_run(nodes[0]).values()] == ["ready", "ready", "converted", "kept"], "the second dry run")
        nodes[0].qemu_io("db", "read -P 1 0 1M")
        nodes[2].kill()
        expect(dry_run(nodes[0], status=1)["p2"]["result"] == "unknown", "a pool whose node is down")


def the_advice_for_a_full_pool_gets_its_data_out_of_format_3():
    with old_cluster() as (_, nodes):
        for node in nodes[:2]:
            node.api.volume_create(f"on-{node.name}", 32 * MIB, pool=node.pool)
            node.qemu_io(f"on-{node.name}", *(f"write -P 1 {at * 256}k 256k" for at in range(128)), check=False)
        advice_follow(nodes[0], "p0", "PoolTooFull", "pool grow")
        convert(nodes[0], "p0")
        nodes[0].qemu_io("on-n0", "read -P 1 0 24M")
        expect("oxbow pool grow n1/p1" in nodes[0].text("pool", "convert", "--yes"), "the order for all pools does not warn")
        nodes[1].wait_logged("pool.conversion_waits")
        expect("oxbow pool grow n1/p1" in nodes[0].text("status") and "pool grow" in nodes[0].text("pool", "show", "p1"), "no advice later")
        advice_follow(nodes[0], "p1", "PoolTooFull", "pool grow")
        harness.wait_until(lambda: is_converted(nodes[1]), "the conversion that waited", 120)


def the_advice_for_damaged_maps_gets_the_data_out_of_format_3():
    with old_cluster() as (_, nodes):
        node = nodes[2]
        node.cli("cluster", "set", "--trash", "1h")
        clusters.volume_make(nodes[0], size_bytes=4 * MIB)
        nodes[0].qemu_io("db", "write -P 1 0 1M")
        nodes[0].oxbow("snapshot", "create", "db", "s")
        for name in ("local", "deleted"):
            node.api.volume_create(name, 16132 * harness.KIB, pool=node.pool)
            node.qemu_io(name, "write -P 2 0 1M")
        node.qemu_io("local", "write -P 3 16128k 4k")  # under a second leaf, which covers little: a salvage tries each sector
        node.api.close_wait("volume", "deleted")
        node.cli("volume", "delete", "deleted", "--yes")
        pages_damage(node, "MAP", lambda leaves: {leaf.owner: leaf for leaf in leaves}.values())
        clusters.wait_healthy(nodes[0])  # it is rebuilt unasked
        copy = salvaged(node, "local")
        for verb, *more in (("volume delete", "--yes"), ("trash purge", "--yes")):
            advice_follow(node, "p2", "MetadataDamaged", verb, *more)
        convert(node, "p2")
        node.cli("volume", "import", copy, "--pool", "p2")
        node.qemu_io("local", "read -P 2 0 1M")
        nodes[0].qemu_io("db", "read -P 1 0 1M")


def the_advice_for_a_damaged_catalog_gets_the_data_out_of_format_3():
    with old_cluster() as (directory, nodes):
        node = nodes[2]
        node.cli("volume", "create", "db", "--size", "4M", "--replicas", "3")
        node.qemu_io("db", "write -P 1 0 1M")
        for number in range(20):
            node.api.volume_create(f"v{number}", MIB, pool=node.pool)
        node.qemu_io("v19", "write -P 2 0 1M")
        pages_damage(node, "CATALOG", lambda leaves: leaves[1:2])
        copy = salvaged(node, "v19")
        node.api.close_wait("volume", "v19")
        node.cli("pool", "create", f"{directory}/new", "--name", "new", "--size", "32M")
        convert(node, "new")
        advice_follow(node, "p2", "MetadataDamaged", "pool evacuate")
        harness.wait_until(lambda: "p2" not in node.text("replica", "list"), "the move of the replica")
        node.cli("pool", "export", "p2")
        node.cli("volume", "import", copy, "--pool", "new")
        node.qemu_io("v19", "read -P 2 0 1M")
        harness.wait_until(lambda: re.search("n2/new +in-sync", node.text("replica", "list")), "the new replica")
        node.qemu_io("db", "read -P 1 0 1M")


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
    a_fresh_daemon_makes_format_4_and_converts_nothing_unasked,
    a_fresh_pool_has_format_4_in_a_cluster_that_is_not_converted,
    a_first_pool_has_format_4_whatever_the_metastore_knows,
    a_stored_pool_of_format_4_opens_whole,
    a_stored_half_converted_pool_opens_whole_and_its_conversion_goes_on,
    pools_are_converted_under_a_writer,
    a_pool_that_cannot_be_converted_says_why_and_holds_up_no_other,
    one_pool_is_converted_alone_and_a_dry_run_converts_none,
    the_advice_for_a_full_pool_gets_its_data_out_of_format_3,
    the_advice_for_damaged_maps_gets_the_data_out_of_format_3,
    the_advice_for_a_damaged_catalog_gets_the_data_out_of_format_3,
]

if __name__ == "__main__":
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
