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

import clusters  # noqa: E402
import harness  # noqa: E402
from clusters import cluster, role_of, volume_make, wait_healthy  # noqa: E402
from harness import MIB, expect  # noqa: E402

DATA = b"\x5a" * MIB


def inside(node, command):
    subprocess.run([*node.wrapper(), *command.split()], check=True)


def close_port(node):
    inside(node, "nft add table inet cut ; add chain inet cut in { type filter hook input priority 0 ; }")
    inside(node, "nft add rule inet cut in tcp dport 4420 drop")


def hands_over(fault):
    if reason := clusters.why_no_network():
        return reason
    with clusters.network(), cluster(clusters.net_node) as (_, nodes):
        old, *others = nodes
        volume_make(old)
        client = old.nbd_client("db")
        client.pwrite(DATA, 0)
        client.shutdown()
        fault(old)
        harness.wait_until(lambda: clusters.mirror_of(old)["home"] != old.name, "a hand-over", 100)
        new = next(node for node in others if node.name == clusters.mirror_of(old)["home"])
        harness.wait_until(lambda: clusters.serves(new), f"service by {new.name}", 100)
        expect(new.nbd_client("db").pread(MIB, 0) == DATA, "the new primary lacks a write")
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
    return hands_over(close_port)


def a_busy_writer_on_a_slow_link_costs_no_replica():
    """Both remote replicas get 32 MiB through one link, which takes 11 s."""
    if reason := clusters.why_no_network():
        return reason
    with clusters.network(), cluster(clusters.net_node) as (_, nodes):
        primary = nodes[0]
        volume_make(primary)
        epoch = clusters.mirror_of(primary)["epoch"]
        inside(primary, "tc qdisc add dev eth0 root tbf rate 50mbit burst 256kb latency 20ms")
        client = primary.nbd_client("db")
        for cookie in [client.aio_pwrite(DATA, i * MIB) for i in range(32)]:
            while not client.aio_command_completed(cookie):
                expect(client.poll(100_000), "the writes do not end")
        expect(clusters.mirror_of(primary)["epoch"] == epoch, f"the in-sync set has changed: {clusters.mirror_of(primary)}")
    return None


TESTS = [
    a_primary_without_its_storage_network_hands_over,
    a_primary_behind_a_firewall_hands_over,
    a_busy_writer_on_a_slow_link_costs_no_replica,
]

if __name__ == "__main__":
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
