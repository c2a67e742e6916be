#!/usr/bin/python3
"""Going to a new version, node by node, under load; and going back to one that does not know the format any more.

    tests/cluster/upgrade_test.py [NAME ...]
"""
import os
import sqlite3
import struct
import subprocess
import sys

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
import harness  # noqa: E402
from clusters import cluster  # noqa: E402
from frontends import nvme_load_test as load_test  # noqa: E402
from daemon.catalogue_test import crc32c  # noqa: E402
from harness import MIB, expect  # noqa: E402

SLOTS = (0, 65536)  # docs/internals/format.md: the superblocks, and in each CRC and version
SUPER_BYTES = 4096


def version_of(node):
    return node.api.call("GET", "/v1/version")["version"]


def newer_program(directory, version):
    """The same program, built by somebody who called it one version higher."""
    higher = str((int(version[0]) + 1) % 10) + version[1:]
    path = os.path.join(directory, "oxbowd-" + higher)
    with open(harness.OXBOWD, "rb") as old, open(path, "wb") as new:
        new.write(old.read().replace(version.encode(), higher.encode()))
    os.chmod(path, 0o755)
    return path, higher


def three_daemons_restarted_in_turn_with_a_new_program_are_pauses_to_a_host_and_no_error():
    with cluster(clusters.open_node) as (directory, nodes):
        home = nodes[0]
        volume_id = clusters.volume_make(home, size_bytes=16 * MIB)
        program, version = newer_program(directory, version_of(home))
        host = load_test.start(home, "--volume", "db", "--rw", "mixed", "--depth", "32", "--queues", "2", "--verify", "--time", "16")
        for node in (nodes[1], nodes[2], home):  # those that only have copies first
            expect(host.poll() is None, "the load ended before the upgrade did")
            expect(node.stop() == 0, f"{node.name} did not end in order")
            node.program = program
            node.start()
            seconds = clusters.wait_healthy(home)  # the host has no other path, so the primary stays
            expect(version_of(node) == version, f"{node.name} runs {version_of(node)}")
            print(f"   {node.name} has {version}; every copy in sync {seconds * 1000:.0f} ms after it was ready")
        report = load_test.fine(load_test.end(host))
        expect(report["errors"] == 0 and report["wrong_units"] == 0 and report["associations"] > 1, f"{report}")
        print(f"   {report['checked_units']} units checked, {report['replayed']} commands replayed, longest pause {report['longest_pause_ms']} ms")
        clusters.copies_are_the_same(nodes, volume_id)


# ---- back to a version that is too old --------------------------------------------------------------------------------------


def pool_format_raise(path, by):
    raised = 0
    with open(path, "r+b") as pool:
        for slot in SLOTS:
            pool.seek(slot)
            image = bytearray(pool.read(SUPER_BYTES))
            if image[:8] != b"OXBOWSB1":  # a young pool has written one of them
                continue
            struct.pack_into("<II", image, 8, 0, struct.unpack_from("<I", image, 12)[0] + by)
            struct.pack_into("<I", image, 8, crc32c(bytes(image)))
            pool.seek(slot)
            pool.write(image)
            raised += 1
    expect(raised, f"no superblock in {path}")


def reasons_of(node):
    """What keeps it from being ready, by reason."""
    try:
        reasons = node.api.call("GET", "/v1/ready")["reasons"]
    except harness.Gone:
        return {}
    except harness.Refused as no:
        reasons = no.body["reasons"]
    return {reason["reason"]: reason for reason in reasons}


def refusal(node, reason):
    node.process = node.spawn()
    harness.wait_until(lambda: reason in reasons_of(node), reason, 20)
    told = reasons_of(node)[reason]
    expect("newer" in told["message"] and "upgrade oxbowd" in told["hint"], f"{told}")
    print(f"   {told['message']}")


def content_of(path):
    with open(path, "rb") as file:
        return file.read()


def a_pool_of_a_newer_format_is_left_alone_with_the_reason_and_others_serve():
    with harness.scratch_dir() as directory, harness.running_daemon(directory) as daemon:
        paths = {name: os.path.join(directory, name) for name in ("known", "newer")}
        for name, path in paths.items():
            daemon.api.call("POST", "/v1/pools", {"name": name, "path": path, "size_bytes": 32 * MIB})
            daemon.api.call("POST", "/v1/volumes", {"name": "v-" + name, "size_bytes": MIB, "pool": name})
        daemon.kill()
        harness.wait_until(lambda: daemon_check(paths["newer"]) == 0, "release of the pool by the killed daemon")
        pool_format_raise(paths["newer"], 2)
        before = content_of(paths["newer"])
        refusal(daemon, "FormatTooNew")
        harness.wait_until(lambda: [v["name"] for v in daemon.api.volumes()] == ["v-known"], "the volumes of the other pool")
        daemon.kill()
        expect(content_of(paths["newer"]) == before, "something was written to a pool whose format is not known")
        pool_format_raise(paths["newer"], -2)  # back to the program that knows it
        daemon.start()
        expect({v["name"] for v in daemon.api.volumes()} == {"v-known", "v-newer"}, "both are there again")


def daemon_check(path):
    return subprocess.run([harness.OXBOWD, "--check", path], capture_output=True, check=False, timeout=60).returncode


def a_metastore_of_a_newer_version_is_left_alone_with_the_reason():
    with cluster() as (directory, nodes):
        volume_id = clusters.volume_make(nodes[0])
        nodes[0].api.call("POST", "/v1/volumes", {"name": "plain", "size_bytes": MIB, "pool": "p0"})
        for node in nodes:
            node.kill()
        path = os.path.join(directory, "metastore.db")
        with sqlite3.connect(path) as store:
            (version,) = store.execute("PRAGMA user_version").fetchone()
            store.execute(f"PRAGMA user_version = {version + 1}")
        store.close()
        refusal(nodes[0], "MetastoreTooNew")
        nodes[0].qemu_io("plain", "write 0 64k")
        nodes[0].kill()
        with sqlite3.connect(path) as store:
            store.execute(f"PRAGMA user_version = {version}")
        store.close()
        clusters.start_all(nodes)
        clusters.wait_healthy(nodes[0])
        clusters.copies_are_the_same(nodes, volume_id)


TESTS = [
    three_daemons_restarted_in_turn_with_a_new_program_are_pauses_to_a_host_and_no_error,
    a_pool_of_a_newer_format_is_left_alone_with_the_reason_and_others_serve,
    a_metastore_of_a_newer_version_is_left_alone_with_the_reason,
]

if __name__ == "__main__":
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
