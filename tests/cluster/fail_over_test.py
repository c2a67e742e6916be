#!/usr/bin/python3
"""Fail-over at the default settings, over etcd: a primary that is gone is replaced early, and one that only misses heartbeats is not.

    tests/cluster/fail_over_test.py [NAME ...]

The simulator checks the time limit, and `make bench` measures the pause.
"""
import os
import sys
import time


sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
from clusters import cluster_init  # noqa: E402
from etcd import etcd_running  # noqa: E402
from harness import MIB, expect, run_tests, wait_until  # noqa: E402

SILENCE_S = 17  # the default fail-over time, less the heartbeat's


def logged(nodes, event):
    return [e for node in nodes for e in node.api.events(event)]


def primary_is_replaced(fail):
    """Returns what the other nodes logged about their reasons."""
    with clusters.cluster(alive=True) as (_, nodes):
        clusters.volume_make(nodes[0])
        nodes[0].qemu_io("db", "write -P 1 0 1M", "flush")
        fail(nodes[0])
        try:
            successor = clusters.wait_primary(nodes, but=nodes[0])
            successor.qemu_io("db", "read -P 1 0 1M")
            changes = wait_until(lambda: logged(nodes[1:], "volume.primary_changed"), "the event")
            return str(changes + logged(nodes[1:], "node.probe_unanswered"))
        finally:
            nodes[0].kill()


def a_killed_primary_is_replaced_early():
    for _ in range(3):  # on a busy machine its heartbeat may end first
        reasons = primary_is_replaced(clusters.Node.kill)
        if "daemon is not running" in reasons:
            return
        expect("'refused'" in reasons, f"no probe was refused: {reasons}")
    expect(False, "the daemon was never found dead before its heartbeat ended")


def a_frozen_primary_is_replaced_early():
    reasons = primary_is_replaced(clusters.Node.freeze)
    expect("'unanswered'" in reasons, f"no probe was unanswered: {reasons}")


def writes_go_on_at_once_without_a_killed_replica_and_its_return_compares_little():
    with clusters.cluster() as (_, nodes):
        home, killed = nodes[0], nodes[2]
        volume_id = clusters.volume_make(home)
        clusters.wait_healthy(home)
        home.oxbow("volume", "set", "db", "--quorum", "majority")  # which a metastore file would not get by itself
        wait_until(lambda: logged([home], "replica_set.rule"), "the majority rule")
        writer = home.nbd_client("db")
        for offset in range(0, clusters.VOLUME_BYTES, MIB):
            writer.pwrite(b"a" * MIB, offset)
        writer.flush()
        wait_until(lambda: not clusters.mirror_of(home)["intents"], "empty recent lists", 60)  # they keep the last second of writes
        killed.kill()
        writer.pwrite(b"b" * 4096, 5 * MIB)
        writer.shutdown()
        causes = [str(event) for event in logged([home], "replica.offline")]
        expect(len(causes) == 1 and "'refused'" in causes[0], f"{causes}")
        killed.start()
        clusters.wait_healthy(home)
        compared = clusters.copy_of(home, "p2")["compared_bytes"]
        expect(compared < MIB, f"{compared} bytes were compared")
        clusters.copies_are_the_same(nodes, volume_id)


def a_primary_that_lacks_only_etcd_is_named_and_waited_for():
    def node_with_a_member_of_its_own(directory, index):
        options = ("--metastore", f"etcd:{etcd.members[index].client}", *etcd.daemon_options[2:])
        return clusters.Node(directory, index, options=options)

    with etcd_running(3) as etcd, clusters.cluster(node_with_a_member_of_its_own, alive=True) as (_, nodes):
        clusters.volume_make(nodes[0])
        etcd.members[0].kill()
        late = wait_until(lambda: [e for e in logged(nodes[1:], "node.heartbeat_late") if "n0" in str(e)], "a probe that was answered", 60)
        nodes[0].qemu_io("db", "write -P 1 0 1M", "flush")
        successor = clusters.wait_primary(nodes, but=nodes[0], limit_s=90)
        expect(not logged(nodes[1:], "node.probe_unanswered"), f"the node was taken for dead after {late}")
        successor.qemu_io("db", "read -P 1 0 1M")


def a_node_that_is_slow_to_follow_the_move_to_etcd_gets_the_full_wait():
    with etcd_running() as etcd, clusters.cluster(alive=True) as (_, nodes):
        clusters.volume_make(nodes[0])
        clusters.wait_healthy(nodes[0])
        nodes[0].freeze()
        try:
            began = time.monotonic()
            cluster_init(nodes[1], etcd)
            wait_until(lambda: logged(nodes[1:], "node.probe_unanswered"), "an unanswered probe", 60)
            clusters.wait_primary(nodes, but=nodes[0], limit_s=90)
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
