#!/usr/bin/python3
"""Three daemons at their default settings, with etcd. Some links break, and a client on n0 goes on. Each test prints its longest write.

    tests/cluster/links_test.py [NAME ...]

Needs root, and runs in namespaces of its own.
"""
import contextlib
import os
import sys
import time

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
import harness  # noqa: E402
import mesh  # noqa: E402
import namespaces  # noqa: E402
from harness import MIB, expect, wait_until  # noqa: E402
from mesh import ETCD, both_ways  # noqa: E402

BLOCK = 4096
PATIENCE_S = 90  # without a way, a write waits for ever


class NbdClient:
    def __init__(self, _, node):
        self.handle = node.nbd_client("db")

    def write(self, data):
        cookie = self.handle.aio_pwrite(data, 0)
        while not self.handle.aio_command_completed(cookie):
            expect(self.handle.poll(PATIENCE_S * 1000), "a write does not end")

    def read(self):
        return self.handle.pread(BLOCK, 0)

    def close(self):
        self.handle.shutdown()


def node_make(directory, index, etcd):
    place = mesh.placed(index, etcd)
    secret = os.path.join(directory, "secret")
    with open(secret, "w", encoding="ascii", opener=lambda path, flags: os.open(path, flags, 0o600)) as file:
        file.write(harness.SECRET)
    return clusters.Node(directory, index, **{**place, "options": (*place["options"], "--cluster-secret-file", secret)})


def goes_on(client_kind, pools, ways, *, primary=1, is_replaced=False):
    """`is_replaced`: the links stay broken until another node is the primary."""
    with mesh.wired(3) as etcd, clusters.cluster(node_make, (128 * MIB,) * 3, alive=True, etcd=etcd) as (directory, nodes):
        volume_id = clusters.volume_make(nodes[primary], pools, size_bytes=8 * MIB)
        clusters.wait_healthy(nodes[primary])
        clusters.wait_known(nodes[0])
        count, longest_s = 0, 0

        def write():
            nonlocal count, longest_s
            count, began = count + 1, time.monotonic()
            client.write(count.to_bytes(4) * (BLOCK // 4))
            longest_s = max(longest_s, time.monotonic() - began)
            return count

        with contextlib.closing(client_kind(directory, nodes[0])) as client:
            write()
            expect(clusters.home_of(nodes[2]) == nodes[primary].name, "the client has moved the volume")
            with mesh.broken(*ways):
                if is_replaced:
                    wait_until(lambda: write() and clusters.home_of(nodes[2]) != nodes[primary].name, "a new primary", PATIENCE_S, 0.05)
                wait_until(lambda last=count + 100: write() > last, "a hundred writes", PATIENCE_S, 0.05)
                expect(client.read() == count.to_bytes(4) * (BLOCK // 4), "the last write is not read back")
                print(f"NOTE the longest write took {longest_s:.1f} s; the primary is {clusters.home_of(nodes[2])}", flush=True)
            wait_until(lambda: write() and clusters.is_healthy(clusters.wait_primary(nodes)), "a healthy volume", PATIENCE_S, 0.05)
        clusters.pools_with_equal_replicas(nodes, volume_id)


def its_link_to_the_primary_breaks(client=NbdClient):
    goes_on(client, "p1,p2", both_ways(0, 1))


def it_no_longer_hears_the_primary(client=NbdClient):
    goes_on(client, "p1,p0,p2", [(1, 0)])


def its_primary_loses_etcd(client=NbdClient):
    goes_on(client, "p0,p1,p2", both_ways(0, ETCD), primary=0, is_replaced=True)


def its_node_loses_etcd_and_the_primary(client=NbdClient):
    goes_on(client, "p1,p2", (*both_ways(0, 1), *both_ways(0, ETCD)))


def only_the_primary_has_etcd_and_is_out_of_reach(client=NbdClient):
    """No node can take over."""
    goes_on(client, "p1,p2", (*both_ways(0, 1), *both_ways(0, ETCD), *both_ways(2, ETCD)))


def its_primary_loses_etcd_and_a_replica(client=NbdClient):
    goes_on(client, "p1,p2", (*both_ways(1, 2), *both_ways(1, ETCD)), is_replaced=True)


def a_node_that_was_alone_takes_no_volume_away_when_its_links_are_back():
    with mesh.wired(3) as etcd, clusters.cluster(node_make, (128 * MIB,) * 3, alive=True, etcd=etcd) as (_, nodes):
        clusters.volume_make(nodes[1], "p1,p2", size_bytes=8 * MIB)
        clusters.wait_healthy(nodes[1])
        clusters.wait_known(nodes[0])
        with clusters.Pulse(nodes[0], "db") as pulse:
            wait_until(lambda: pulse.count, "a write")
            with mesh.broken(*both_ways(0, 1), *both_ways(0, 2)):
                wait_until(lambda: "no other node leads there" in nodes[0].text("volume", "why", "db", status=None),
                           "the cause", PATIENCE_S, 0.5)
                wait_until(lambda: "ClientNotForwarded" in str(nodes[0].cli("-o", "json", "ready", status=None)),
                           "the end of readiness", PATIENCE_S, 0.5)
            wait_until(lambda last=pulse.count + 300: pulse.count > last, "writes", PATIENCE_S)
        expect(not any(node.api.events("volume.primary_changed") for node in nodes), "the primary has changed")


STORIES = [
    its_link_to_the_primary_breaks,
    it_no_longer_hears_the_primary,
    its_primary_loses_etcd,
    its_node_loses_etcd_and_the_primary,
    only_the_primary_has_etcd_and_is_out_of_reach,
    its_primary_loses_etcd_and_a_replica,
]

if __name__ == "__main__":
    namespaces.isolate()
    sys.exit(harness.run_tests([*STORIES, a_node_that_was_alone_takes_no_volume_away_when_its_links_are_back], sys.argv[1:]))
