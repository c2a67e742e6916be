#!/usr/bin/python3
"""The life of one cluster in the lab: installed as 0.5.0, upgraded, hit by a power cut, and then every node is replaced.

    tests/kubernetes/lifetime_test.py [NAME ...]       only the steps whose names contain NAME

Each step goes on from where the one before ended, and none of the first three nodes is left, so a lab that $OXBOW_LAB names is used up.
Needs root, and the image of `make released-image`. Lines that begin with FIGURE are measurements, which no step asserts.
"""
import functools
import os
import sys
import time

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import harness  # noqa: E402
from harness import expect  # noqa: E402
from kubernetes import lab_oxbow  # noqa: E402
from kubernetes.lab_cluster import NODES, SUCCESSORS  # noqa: E402
from kubernetes.lab_oxbow import NAMESPACE  # noqa: E402
from kubernetes.three_nodes_test import drain, expect_all_there, figure  # noqa: E402

# How three tools say that a node will not come back.
MARKS = {"node-1": ("taint", "karpenter.sh/disrupted:NoSchedule"),
         "node-2": ("taint", "ToBeDeletedByClusterAutoscaler=1:NoSchedule"),
         "node-3": ("taint", "eks.amazonaws.com/nodegroup=unschedulable:NoSchedule")}


def join(it, node):
    if not it.api.find("nodes", node):
        it.lab.add(node)
    it.lab.wait_for_node(node)
    it.wait(lambda: lab_oxbow.is_ready(it.storage_pod(node)), f"storage pod on {node}", 900, 1)


def status_from_primary(it, claim):
    """A busy guest may miss a probe, and its replicas are then shown as offline."""
    return it.wait(lambda: (status := it.volume(claim)["status"])["reason"] != "PrimaryUnreachable" and status, f"status of {claim}")


def the_chart_is_upgraded_from_0_5_0_under_writers(it):
    lab_oxbow.Oxbow(it.lab, is_released=True).install()
    single = it.storage_class("single", replicas="1")
    writers = {"replicated": it.writer("replicated", "node-1", it.claim("replicated")),
               "single": it.writer("single", "node-2", it.claim("single", storage_class=single))}
    for writer in writers.values():
        writer.writes()
    it.wait_healthy("replicated", 3)
    it.lab.helm("upgrade", "oxbow", it.chart, "--namespace", NAMESPACE, "--reset-then-reuse-values",
                "--set", f"image.tag={it.image.rsplit(':', 1)[1]}")
    it.wait(it.is_rolled_out, "readiness of the chart's pods", 1200, 1)
    expect(all(it.storage_pod(node)["spec"]["containers"][0]["image"] == it.image for node in NODES), "a storage pod was not replaced")
    it.wait_healthy("replicated", 3)
    for claim, writer in writers.items():
        writer.expect_undisturbed()
        figure(f"longest pause of the {claim} volume during the upgrade: {writer.longest_s():.1f} s")
        expect_all_there(it, writer, claim, "node-2")


def a_shared_file_system_goes_on_when_its_server_loses_power(it):
    it.install()
    join(it, "node-4")
    it.claim("team", access="ReadWriteMany")
    writers = [it.pod(f"team-{node}", node, ["writer", "100", f"/team/{node}"], "team").writes() for node in ("node-1", "node-2", "node-4")]
    lost, *others = writers
    expect(it.wait_healthy("team", 3)["node"] == "node-1", "the first node that mounted it does not serve it")
    since = [len(writer.read().times_ms) for writer in others]
    it.lab.stop("node-1")
    for writer, first in zip(others, since):
        writer.writes(10).expect_undisturbed()
        figure(f"pause of {writer.name} when the server's node lost power: {writer.longest_s(first):.1f} s")
    found = int(others[0].shell("writer check /team/node-1").split()[1])
    expect(found >= lost.read().acknowledged, f"{lost.acknowledged} records of node-1 were acknowledged, and {found} are there")
    it.lab.start("node-1")
    it.wait_healthy("team", 3)
    for writer in others:
        writer.expect_undisturbed()
    for writer in writers:
        writer.delete()


def every_node_is_replaced_under_writers(it):
    """All old nodes are marked at once, as when a node group is upgraded. Each pod moves with the drain of its node."""
    it.install(removeNodesAfter="10s")
    if not it.api.find("persistentvolumeclaims", "team"):
        it.claim("team", access="ReadWriteMany")
    join(it, "node-4")
    it.lab.kubectl("cordon", "node-4")  # so that the pods, and the file system's server, begin on old nodes
    names = [it.stateful_writer("own", it.claim("own")),
             it.stateful_writer("alone", it.claim("alone", storage_class=it.storage_class("single", replicas="1"))),
             it.stateful_writer("sharing", "team")]
    writers = [it.scheduled(name).writes() for name in names]
    it.lab.kubectl("uncordon", "node-4")
    staying = it.pod("staying", "node-4", ["writer", "100", "/team/staying"], "team").writes()
    wanted = {"own": 3, "alone": 1, "team": 3}
    for claim, replicas in wanted.items():
        it.wait_healthy(claim, replicas)
    expect(it.volume("team")["lease"]["holders"][0]["node"] in NODES, "the file system's server would not have to move")
    for node in SUCCESSORS.values():
        join(it, node)
    it.asked, began = "node-6", time.monotonic()
    for node, (verb, mark) in MARKS.items():
        it.lab.kubectl(verb, "node", node, mark)
    for node in NODES:
        done = drain(it, node, "15m", is_guarded=False)
        expect(done.returncode == 0, done.stdout)
        for claim in wanted:
            status = status_from_primary(it, claim)
            expect(node not in [replica["node"] for replica in status["replicas"]], f"the drain of {node} has ended: {status}")
            expect(status["in_sync"] >= wanted[claim], f"{claim} is degraded after the drain of {node}: {status}")
        it.lab.stop(node)
        it.api.delete("nodes", node)
        for i, old in enumerate(writers):
            if old.node == node:
                writers[i] = new = it.scheduled(old.name, but=old).writes(limit_s=600)
                expect(not old.failure(), f"{old.failure()}")
                expect(new.found[0] >= old.acknowledged, f"{old.acknowledged} records were acknowledged, and {new.found} are there")
    figure(f"three nodes replaced in {time.monotonic() - began:.0f} s")
    it.wait(lambda: sorted(node["name"] for node in it.ask("/v1/nodes")["nodes"]) == sorted(SUCCESSORS.values()), "end of the old nodes")
    for writer in (*writers, staying):
        writer.expect_undisturbed()
    figure(f"longest pause of a shared file system's pod that stayed: {staying.longest_s():.1f} s")
    for claim, replicas in wanted.items():
        it.wait_healthy(claim, replicas)
    for claim in ("replicated", "single"):
        if it.api.find("persistentvolumeclaims", claim):
            expect(it.records_in("node-5", claim)[0] > 0, f"what 0.5.0 stored in {claim} is gone")


STEPS = [
    the_chart_is_upgraded_from_0_5_0_under_writers,
    a_shared_file_system_goes_on_when_its_server_loses_power,
    every_node_is_replaced_under_writers,
]

if __name__ == "__main__":
    with lab_oxbow.running_lab(guests=2) as running:
        oxbow = lab_oxbow.Oxbow(running)
        sys.exit(harness.run_tests([functools.update_wrapper(functools.partial(step, oxbow), step) for step in STEPS], sys.argv[1:]))
