#!/usr/bin/python3
"""Fail-over at the default settings, over etcd: a primary that is gone is replaced early, and one that only misses heartbeats is not.

    tests/cluster/fail_over_test.py [NAME ...]

The simulator checks the time limit, and `make bench` measures the pause.
"""
import os
import sys
import time

import nbd

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import cluster_test, manager_test, mirror_test  # noqa: E402
from cluster.etcd_test import cluster_init, options_of  # noqa: E402
from etcd import etcd_running  # noqa: E402
from harness import MIB, expect, run_tests, wait_until  # noqa: E402

SILENCE_S = 17  # the default fail-over time, less the heartbeat's


def logged(nodes, event):
    return [e for node in nodes for e in manager_test.events_of(node, event)]


def primary_is_replaced(fail):
    """Returns what the other nodes logged about their reasons."""
    with cluster_test.cluster() as (_, nodes):
        wait_until(lambda: manager_test.all_are_alive(nodes), "heartbeat of all nodes")
        cluster_test.volume_make(nodes[0])
        mirror_test.qemu_io(nodes[0], "write -P 1 0 1M", "flush")
        fail(nodes[0])
        try:
            successor = manager_test.wait_home(nodes, nodes[0])
            mirror_test.qemu_io(successor, "read -P 1 0 1M")
            changes = wait_until(lambda: logged(nodes[1:], "volume.home_changed"), "the event")
            return str(changes + logged(nodes[1:], "node.probe_unanswered"))
        finally:
            nodes[0].kill()


def a_killed_primary_is_replaced_early():
    for _ in range(3):  # on a busy machine its heartbeat may end first
        reasons = primary_is_replaced(cluster_test.Node.kill)
        if "daemon is not running" in reasons:
            return
        expect("'refused'" in reasons, f"no probe was refused: {reasons}")
    expect(False, "the daemon was never found dead before its heartbeat ended")


def a_frozen_primary_is_replaced_early():
    reasons = primary_is_replaced(cluster_test.Node.freeze)
    expect("'unanswered'" in reasons, f"no probe was unanswered: {reasons}")


def writes_go_on_at_once_without_a_killed_replica_and_its_return_compares_little():
    with cluster_test.cluster() as (_, nodes):
        home, killed = nodes[0], nodes[2]
        volume_id = cluster_test.volume_make(home)
        cluster_test.wait_healthy(home)
        home.oxbow("volume", "set", "db", "--quorum", "majority")  # which a metastore file would not get by itself
        wait_until(lambda: logged([home], "view.rule"), "the majority rule")
        writer = nbd.NBD()
        writer.connect_uri(home.uri("db"))
        for offset in range(0, cluster_test.VOLUME_BYTES, MIB):
            writer.pwrite(b"a" * MIB, offset)
        writer.flush()
        killed.kill()
        writer.pwrite(b"b" * 4096, 5 * MIB)
        writer.shutdown()
        causes = [str(event) for event in logged([home], "copy.out")]
        expect(len(causes) == 1 and "'refused'" in causes[0], f"{causes}")
        killed.start()
        cluster_test.wait_healthy(home)
        compared = mirror_test.copy_of(home, "p2")["compared_bytes"]
        expect(compared < MIB, f"{compared} bytes were compared")
        cluster_test.copies_are_the_same(nodes, volume_id)


def a_primary_that_lacks_only_etcd_is_named_and_waited_for():
    def node_with_a_member_of_its_own(directory, index):
        options = ("--metastore", f"etcd:{etcd.members[index].client}", *options_of(etcd)[2:])
        return cluster_test.Node(directory, index, options=options)

    with etcd_running(3) as etcd, cluster_test.cluster(node_with_a_member_of_its_own) as (_, nodes):
        wait_until(lambda: manager_test.all_are_alive(nodes), "heartbeat of all nodes")
        cluster_test.volume_make(nodes[0])
        etcd.members[0].kill()
        late = wait_until(lambda: [e for e in logged(nodes[1:], "node.heartbeat_late") if "n0" in str(e)], "a probe that was answered", 60)
        mirror_test.qemu_io(nodes[0], "write -P 1 0 1M", "flush")
        successor = manager_test.wait_home(nodes, nodes[0], limit_s=90)
        expect(not logged(nodes[1:], "node.probe_unanswered"), f"the node was taken for dead after {late}")
        mirror_test.qemu_io(successor, "read -P 1 0 1M")


def a_node_that_is_slow_to_follow_the_move_to_etcd_gets_the_full_wait():
    with etcd_running() as etcd, cluster_test.cluster() as (_, nodes):
        wait_until(lambda: manager_test.all_are_alive(nodes), "heartbeat of all nodes")
        cluster_test.volume_make(nodes[0])
        cluster_test.wait_healthy(nodes[0])
        nodes[0].freeze()
        try:
            began = time.monotonic()
            cluster_init(nodes[1], etcd)
            wait_until(lambda: logged(nodes[1:], "node.probe_unanswered"), "an unanswered probe", 60)
            manager_test.wait_home(nodes, nodes[0], limit_s=90)
            expect(time.monotonic() - began > SILENCE_S, "the probe ended the wait for a node that could not yet answer it")
        finally:
            nodes[0].kill()


TESTS = [
    a_killed_primary_is_replaced_early,
    a_frozen_primary_is_replaced_early,
    writes_go_on_at_once_without_a_killed_replica_and_its_return_compares_little,
    a_primary_that_lacks_only_etcd_is_named_and_waited_for,
    a_node_that_is_slow_to_follow_the_move_to_etcd_gets_the_full_wait,
]

if __name__ == "__main__":
    sys.exit(run_tests(TESTS, sys.argv[1:]))
