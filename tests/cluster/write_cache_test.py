#!/usr/bin/python3
"""V11 under real daemons: a write stays in a volatile cache only while an in-sync replica is on the client's machine.

    tests/cluster/write_cache_test.py [NAME ...]

The pools are on loop devices, whose cache flushes the kernel counts; a loop device turns FUA into a flush. The cluster simulator cuts
the power. Needs root.
"""
import contextlib
import os
import subprocess
import sys

import nbd

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
import harness  # noqa: E402
from cluster import forward_test  # noqa: E402
from clusters import cluster, volume_make, wait_healthy  # noqa: E402
from harness import MIB, expect, wait_until  # noqa: E402

WRITES = 200
# The end of a tunnel: it passes one connection on to a unix socket.
PROXY = """
import select, socket, sys
ends = [socket.socket(fileno=0), socket.socket(socket.AF_UNIX)]
ends[1].connect(sys.argv[1])
while data := (ready := select.select(ends, [], [])[0][0]).recv(65536):
    ends[ready is ends[0]].sendall(data)
"""
FLUSHES_COLUMN = 15  # of /sys/block/DEVICE/stat


def loop_node(directory, index, devices):
    device = devices.enter_context(harness.loop_device(f"{directory}/disk{index}", 128 * MIB))
    node = clusters.Node(directory, index, options=("--copy-grace", "1"), pool_path=device)
    node.new_boot_id()  # which makes it another machine
    return node


@contextlib.contextmanager
def volume(copies):
    """Its primary is the first node."""
    with contextlib.ExitStack() as devices, cluster(loop_node, devices=devices) as (_, nodes):
        volume_make(nodes[0], copies, size_bytes=4 * MIB)
        wait_healthy(nodes[0])
        yield nodes


def device_flushes(node):
    with open(f"/sys/block/{os.path.basename(node.pool_path)}/stat", encoding="ascii") as stat:
        return int(stat.read().split()[FLUSHES_COLUMN])


def flushes_during_writes(client, replica_node):
    before = device_flushes(replica_node)
    for _ in range(WRITES):
        client.pwrite(b"w" * 4096, 0)
    return device_flushes(replica_node) - before


def wait_cached(flushes_count):
    """Writes are durable until the next progress mark has told the replicas which machine caches them."""
    wait_until(lambda: flushes_count() < WRITES // 2, f"run of {WRITES} writes that are cached")


def a_primary_without_a_replica_writes_through():
    with volume("p1,p2") as nodes, nodes[0].connected("db") as client:
        for node in nodes[1:]:
            flushes = flushes_during_writes(client, node)
            expect(flushes >= WRITES, f"{node.name} flushed {flushes} times for {WRITES} writes")


def a_connected_client_loses_the_cache_with_the_local_replica():
    with volume("p0,p1,p2") as nodes, nodes[0].connected("db") as client:
        wait_cached(lambda: flushes_during_writes(client, nodes[1]))
        nodes[0].api.call("DELETE", "/v1/volumes/db/copies/p0")
        wait_healthy(nodes[0])
        flushes = flushes_during_writes(client, nodes[1])
        expect(flushes >= WRITES, f"without a local replica, {WRITES} writes cost {flushes} flushes")


def a_connected_client_has_the_cache_only_while_the_primary_is_on_its_node():
    with volume("p0,p1,p2") as nodes, nodes[0].connected("db") as client:
        nodes[0].cli("volume", "set", "db", "--writers", "many")
        forward_test.move(nodes[1])
        with nodes[1].connected("db") as near:
            wait_cached(lambda: flushes_during_writes(near, nodes[2]))
        flushes = flushes_during_writes(client, nodes[2])
        expect(flushes >= WRITES, f"with another node as the primary, {WRITES} writes cost {flushes} flushes")
        forward_test.move(nodes[0])
        wait_cached(lambda: flushes_during_writes(client, nodes[2]))


def a_client_behind_a_proxy_on_the_primary_has_no_cache_and_fio_has():
    with volume("p0,p1,p2") as nodes:
        def flushes_of_fio():
            before = device_flushes(nodes[1])
            subprocess.run(["fio", "--name=local", "--ioengine=nbd", f"--uri=nbd+unix:///db?socket={nodes[0].nbd}", "--rw=write", "--bs=4k",
                            f"--size={WRITES * 4096}"], check=True, capture_output=True)
            return device_flushes(nodes[1]) - before

        wait_cached(flushes_of_fio)
        client = nbd.NBD()
        client.set_export_name("db")
        client.connect_command([sys.executable, "-c", PROXY, nodes[0].nbd])
        flushes = flushes_during_writes(client, nodes[1])
        client.shutdown()
        expect(flushes >= WRITES, f"through a proxy, {WRITES} writes cost {flushes} flushes")


TESTS = [a_primary_without_a_replica_writes_through, a_connected_client_loses_the_cache_with_the_local_replica,
         a_connected_client_has_the_cache_only_while_the_primary_is_on_its_node,
         a_client_behind_a_proxy_on_the_primary_has_no_cache_and_fio_has]

if __name__ == "__main__":
    if os.geteuid() != 0:
        harness.skip("loop devices need root")
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
