#!/usr/bin/python3
"""Three daemons at their default settings, whose storage network fails or is slow while their metastore works.

    tests/cluster/blame_test.py [NAME ...]

They need root, iproute2 and nft; without them they say so and are skipped.
"""
import os
import subprocess
import sys

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
os.environ["OXBOW_NETNS"] = os.environ.get("OXBOW_NETNS", "") + "blame"  # field_test.py may run at the same time
import nbd  # noqa: E402

import harness  # noqa: E402
from cluster import cluster_test, field_test, mirror_test  # noqa: E402
from cluster.cluster_test import cluster, role_of, volume_make, wait_healthy  # noqa: E402
from harness import MIB, expect  # noqa: E402

DATA = b"\x5a" * MIB


class Node(field_test.NetNode):
    def __init__(self, directory, index):
        cluster_test.Node.__init__(self, directory, index, f"10.91.0.{index + 2}:4420", ("--nvme-insecure",))

    def inside(self, command):
        subprocess.run([*self.wrapper(), *command.split()], check=True)

    def close_port(self):
        self.inside("nft add table inet cut ; add chain inet cut in { type filter hook input priority 0 ; }")
        self.inside("nft add rule inet cut in tcp dport 4420 drop")

    def client(self):
        handle = nbd.NBD()
        handle.set_export_name("db")
        handle.connect_unix(self.nbd)
        return handle


def hands_over(fault):
    if reason := field_test.why_no_network():
        return reason
    with field_test.network(), cluster(Node) as (_, nodes):
        old, *others = nodes
        volume_make(old)
        client = old.client()
        client.pwrite(DATA, 0)
        client.shutdown()
        fault(old)
        harness.wait_until(lambda: mirror_test.mirror_of(old)["home"] != old.name, "a hand-over", 100)
        new = next(node for node in others if node.name == mirror_test.mirror_of(old)["home"])
        harness.wait_until(lambda: mirror_test.serves(new), f"service by {new.name}", 100)
        expect(new.client().pread(MIB, 0) == DATA, "the new primary lacks a write")
        roles = [role_of(new, node.pool) for node in nodes]
        expect(roles == ["absent", "member", "member"], f"the replicas are {roles}")
        why = str(new.api.call("GET", "/v1/volumes/db/why"))
        expect("node cut off from the storage network" in why, f"why says {why}")
        old.cut("none")
        wait_healthy(new)
    return None


def a_primary_without_its_storage_network_hands_over():
    return hands_over(lambda node: node.cut("both"))


def a_primary_behind_a_firewall_hands_over():
    return hands_over(Node.close_port)


def a_busy_writer_on_a_slow_link_costs_no_replica():
    """Both remote replicas get 32 MiB through one link, which takes 11 s."""
    if reason := field_test.why_no_network():
        return reason
    with field_test.network(), cluster(Node) as (_, nodes):
        primary = nodes[0]
        volume_make(primary)
        epoch = mirror_test.mirror_of(primary)["epoch"]
        primary.inside("tc qdisc add dev eth0 root tbf rate 50mbit burst 256kb latency 20ms")
        client = primary.client()
        for cookie in [client.aio_pwrite(DATA, i * MIB) for i in range(32)]:
            while not client.aio_command_completed(cookie):
                expect(client.poll(100_000), "the writes do not end")
        expect(mirror_test.mirror_of(primary)["epoch"] == epoch, f"the in-sync set has changed: {mirror_test.mirror_of(primary)}")
    return None


TESTS = [
    a_primary_without_its_storage_network_hands_over,
    a_primary_behind_a_firewall_hands_over,
    a_busy_writer_on_a_slow_link_costs_no_replica,
]

if __name__ == "__main__":
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
