#!/usr/bin/python3
"""oxbow-csi gives a volume to one node at a time: two drivers beside two of three daemons, and one on a kernel with NVMe/TCP.

    tests/kubernetes/csi_lease_test.py [NAME ...]       only the tests whose names contain NAME

Needs what tests/kubernetes/csi_test.py needs, and for the last test the guest kernel (tests/guest.py).
"""
import concurrent.futures
import contextlib
import os
import subprocess
import sys
import types

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
from attach import attach_kernel_test  # noqa: E402
from attach import attach_test  # noqa: E402
from cluster import bounds_test  # noqa: E402
from kubernetes import csi_test  # noqa: E402
import guest  # noqa: E402
import harness  # noqa: E402
from kubernetes.csi_safety_test import SIZE, expect_code, expect_no_stage, is_writable, pairs, replaced, snapshot_of  # noqa: E402
from kubernetes.csi_test import DISK, FILES, Driver, Pod, create  # noqa: E402
from harness import expect, wait_until  # noqa: E402


def driver_end(it):
    it.kill()
    with open("/proc/mounts", encoding="utf-8") as mounts:
        for line in reversed(mounts.readlines()):
            if line.split()[1].startswith(it.directory + "/pods"):
                subprocess.run(["umount", line.split()[1]], check=False)
    for attached in it.host.listed():
        it.host.run("detach", attached["id"], "--force", "--owner", "csi")


def by_nbd(it):
    with open(f"{it.directory}/bin/oxbow", "w", encoding="utf-8") as file:
        file.write(f'#!/bin/bash\nexec {harness.OXBOW} "${{@/#nvme/nbd}}" --state-dir {it.host.state} --links {it.host.links}\n')


@contextlib.contextmanager
def two_drivers():
    """And a volume of three replicas. This kernel may lack NVMe/TCP, so the drivers are kept from insisting on it."""
    with clusters.cluster(options=("--fail-over", "3", "--copy-grace", "0.5")) as (_, nodes), contextlib.ExitStack() as stack:
        drivers = [Driver(n.directory, n, attach_test.Host(n.directory, n.socket)) for n in nodes[:2]]
        for it in drivers:
            by_nbd(it)
            it.start()
            stack.callback(driver_end, it)
        volume = create(drivers[0], "pvc", SIZE, parameters=pairs(replicas=3))
        wait_until(lambda: [v["name"] for v in nodes[1].api.volumes()] == ["pvc"], "the volume, in the eyes of the second node")
        yield (*(Pod(it, volume, FILES) for it in drivers), volume)


def a_node_at_its_limit_on_replicas_stages_a_volume_and_leaves_its_primary_elsewhere():
    with clusters.cluster(bounds_test.small_node, alive=True) as (_, nodes), contextlib.ExitStack() as stack:
        bounds_test.add_pools(nodes, 17)
        for i in range(18):
            clusters.volume_make(nodes[0], name=f"v{i}", size_bytes=harness.MIB)
        volume_id = clusters.volume_make(nodes[1], "p1,p2", "pvc", SIZE)
        wait_until(lambda: len(nodes[0].api.volumes()) == 19, "volumes on the first node")
        it = Driver(nodes[0].directory, nodes[0], attach_test.Host(nodes[0].directory, nodes[0].socket))
        by_nbd(it)
        it.start()
        stack.callback(driver_end, it)
        pod = Pod(it, types.SimpleNamespace(volume_id=volume_id), FILES)
        pod.begin()
        pod.write("through n1")
        expect(nodes[0].api.volume("pvc")["node"] == "n1", "the primary moved beyond the limit")
        pod.end()


def holders(pod):
    return [h["node"] for h in pod.it.daemon.api.call("GET", f"/v1/volumes/{pod.stage['volume_id']}/lease")["holders"]]


def try_stage(pod):
    """The name of the status."""
    import grpc
    try:
        pod.it.node("NodeStageVolume", **pod.stage, volume_capability=FILES)
        return "OK"
    except grpc.RpcError as why:
        return why.code().name


def expect_no_write(directory):
    try:
        with open(f"{directory}/file", "w", encoding="utf-8") as file:
            file.write("from a node that was cut off")
            file.flush()
            os.fsync(file.fileno())
    except OSError:
        return
    raise harness.Broken("a revoked node has flushed a file")


def of_two_nodes_that_stage_at_once_exactly_one_succeeds():
    with two_drivers() as (a, b, _), concurrent.futures.ThreadPoolExecutor(2) as threads:
        for _ in range(3):
            codes = list(threads.map(try_stage, (a, b)))
            expect(codes.count("OK") == 1, f"{codes}")
            winner, loser = (a, b) if codes[0] == "OK" else (b, a)
            name = winner.it.daemon.name
            expect(f"node {name}" in expect_no_stage(loser.it, loser, "FAILED_PRECONDITION"), "the refusal names the holder")
            loser.it.node("NodeUnstageVolume", **loser.stage)
            expect(holders(loser) == [name] and loser.it.daemon.api.volume("pvc")["mirror"]["home"] == name, "the loser changed something")
            winner.it.node("NodeUnstageVolume", **winner.stage)
            expect(holders(winner) == [], "the lease is left")


def a_stage_that_fails_releases_the_lease():
    with two_drivers() as (a, b, _):
        with replaced(a.it, "mount", "exit 1"):
            expect_no_stage(a.it, a, "INTERNAL")
        expect(holders(a) == [], f"after a failed mount: {holders(a)}")
        os.rename(f"{b.it.directory}/bin/oxbow", f"{b.it.directory}/bin/real")
        with replaced(b.it, "oxbow", f'case " $* " in *" attach "*) exit 1;; esac; exec {b.it.directory}/bin/real "$@"'):
            expect_no_stage(b.it, b, "INTERNAL")
        expect(holders(b) == [], f"after a failed attach: {holders(b)}")


def a_silent_node_loses_its_volume_and_stages_anew_only_on_a_new_device():
    with two_drivers() as (a, b, _):
        a.begin()
        a.write("first")
        with a.it.daemon.frozen():
            wait_until(lambda: b.it.daemon.api.volume("pvc")["mirror"]["home"] != "n0", "the fail-over")
            wait_until(lambda: try_stage(b) == "OK", "the volume on the second node", 60, 0.5)
        b.begin()
        expect(b.read() == "first", "what the first node had flushed")
        b.write("second")
        wait_until(lambda: a.it.host.listed()[0]["state"] == "revoked", "the news on the first node")
        expect_no_write(a.path)
        b.end()
        said = expect_code(a.it, "FAILED_PRECONDITION", a.it.node, "NodeStageVolume", **a.stage, volume_capability=FILES)
        expect("still published" in said, said)
        a.it.node("NodeUnpublishVolume", **a.target)
        a.begin()
        expect(a.read() == "second", f"the first node finds {a.read()!r}")
        a.end()


def as_a_sidecar(it, name, **fields):
    """A new primary may not have heard yet that it is one."""
    import grpc

    def succeeds():
        try:
            it.controller(name, **fields)
        except grpc.RpcError as why:
            expect(why.code().name == "UNAVAILABLE", f"{name}: {why}")
            return False
        return True
    wait_until(succeeds, f"success of {name}", 60, every_s=0.2)


def volumes_of_a_lost_node_can_be_deleted_and_do_not_return_but_an_offline_node_is_waited_for():
    with two_drivers() as (a, b, replicated):
        it, gone = a.it, b.it.daemon
        used, held = (create(b.it, name, SIZE, parameters=pairs(replicas=1, locality="strict")) for name in ("used", "held"))
        snapshot_of(b.it, used, "s")
        snapshot, kept = snapshot_of(b.it, held, "t"), snapshot_of(it, replicated, "u")
        b.it.controller("DeleteVolume", volume_id=held.volume_id)
        it.controller("ControllerPublishVolume", volume_id=used.volume_id, node_id="n1", volume_capability=FILES)
        gone.kill()
        wait_until(lambda: sum(n["is_alive"] for n in it.daemon.api.nodes()) == 2, "the end of its heartbeat")
        it.daemon.api.call("PATCH", "/v1/nodes/n1", {"duty": "draining"})
        expect_code(it, "UNAVAILABLE", it.controller, "DeleteVolume", volume_id=used.volume_id)
        expect_code(it, "UNAVAILABLE", it.controller, "DeleteSnapshot", snapshot_id=snapshot.snapshot_id)

        it.daemon.api.call("PATCH", "/v1/nodes/n1", {"is_lost": True})
        it.daemon.api.call("PATCH", "/v1/nodes/n0", {"duty": "maintenance"})
        as_a_sidecar(it, "ControllerUnpublishVolume", volume_id=used.volume_id, node_id="n1")
        as_a_sidecar(it, "DeleteVolume", volume_id=used.volume_id)
        as_a_sidecar(it, "DeleteSnapshot", snapshot_id=snapshot.snapshot_id)
        as_a_sidecar(it, "DeleteVolume", volume_id=replicated.volume_id)
        expect(it.controller("ListSnapshots", snapshot_id=kept.snapshot_id).entries, "a volume with replicas elsewhere lost its snapshot")
        gone.arguments += ["--zone", "back"]  # shows when it has rewritten its record: the mark is hidden while it runs
        gone.start()
        wait_until(lambda: "back" in [n["zone"] for n in it.daemon.api.nodes()], "its new record")
        wait_until(lambda: all(any("replica.deleted" in line and one.volume_id in line for line in gone.log_text().splitlines())
                               for one in (used, held)), "the deletion of its two replicas")
        expect([v["id"] for v in gone.api.volumes()] == [replicated.volume_id], f"{gone.api.volumes()}")
        gone.kill()
        wait_until(lambda: sum(n["is_alive"] for n in it.daemon.api.nodes()) == 2, "the end of its heartbeat")
        expect(not any(n["is_lost"] for n in it.daemon.api.nodes()), "the mark outlasted its return")


def a_published_volume_is_one_nodes_until_it_is_unpublished():
    with two_drivers() as (a, b, volume):
        it, one = b.it, {"volume_id": volume.volume_id}
        publish = {**one, "node_id": a.it.ask("Node/NodeGetInfo", "Nothing", "NodeGetInfoResponse").node_id, "volume_capability": FILES}
        for wanted, fields in (("NOT_FOUND", {"node_id": "absent"}), ("NOT_FOUND", {"volume_id": harness.new_id()}),
                               ("INVALID_ARGUMENT", {"node_id": ""}), ("INVALID_ARGUMENT", {"volume_capability": None})):
            expect_code(it, wanted, it.controller, "ControllerPublishVolume", **{**publish, **fields})
        for _ in range(2):
            it.controller("ControllerPublishVolume", **publish)
        said = expect_code(it, "FAILED_PRECONDITION", it.controller, "ControllerPublishVolume", **{**publish, "node_id": "n1"})
        expect("node n0" in said, said)
        expect("VolumeAttachment" in said and "lease revoke" not in said, f"the attacher would undo this advice: {said}")
        a.begin()
        a.end()
        for fields in ({**one, "node_id": "n1"}, {**one, "node_id": "no such node"}, {"volume_id": harness.new_id(), "node_id": "n0"}):
            it.controller("ControllerUnpublishVolume", **fields)
        expect_no_stage(it, b, "FAILED_PRECONDITION")
        snapshot_of(it, volume, "s")
        for asker in (a.it, b.it):
            expect_code(asker, "FAILED_PRECONDITION", asker.controller, "DeleteVolume", **one)
        expect(holders(a) == ["n0"], f"{holders(a)}")
        for _ in range(2):
            it.controller("ControllerUnpublishVolume", **one, node_id="n0")
        b.begin()
        b.end()
        it.controller("DeleteVolume", **one)


def by_nvme_an_unpublished_node_is_cut_off_and_its_dead_mount_is_replaced():
    with attach_kernel_test.host_and_daemon() as (host, daemon):
        it = Driver(daemon.directory, daemon, host)
        it.start()
        pod = Pod(it, create(it, "pvc", SIZE), FILES)
        pod.path = pod.stage["staging_target_path"]
        expect(try_stage(pod) == "OK" and host.listed()[0]["by"] == "nvme", f"{host.listed()}")
        pod.write("kept")
        it.controller("ControllerUnpublishVolume", volume_id=pod.stage["volume_id"])
        expect_no_write(pod.path)
        it.node("NodeStageVolume", **pod.stage, volume_capability=FILES)
        expect(pod.read() == "kept", f"it holds {pod.read()!r}")
        pod.write("again")
        it.node("NodeUnstageVolume", **pod.stage)
        expect(not host.listed() and not os.path.ismount(pod.path), "something is left")
        disk = Pod(it, create(it, "disk", SIZE), DISK, name="disk")
        disk.begin(readonly=True)
        expect(not is_writable(disk.path), "a read-only NVMe device takes writes")
        disk.end()
        it.kill()


TESTS = [
    of_two_nodes_that_stage_at_once_exactly_one_succeeds,
    a_stage_that_fails_releases_the_lease,
    a_node_at_its_limit_on_replicas_stages_a_volume_and_leaves_its_primary_elsewhere,
    a_silent_node_loses_its_volume_and_stages_anew_only_on_a_new_device,
    a_published_volume_is_one_nodes_until_it_is_unpublished,
    volumes_of_a_lost_node_can_be_deleted_and_do_not_return_but_an_offline_node_is_waited_for,
]
GUEST_TESTS = [by_nvme_an_unpublished_node_is_cut_off_and_its_dead_mount_is_replaced]

if __name__ == "__main__":
    guest.inside(lambda name: next(test for test in GUEST_TESTS if test.__name__ == name)())
    if reason := csi_test.why_not():
        harness.skip(reason)
    from attach import filesystem_test
    filesystem_test.keep_mounts_to_ourselves()
    if reason := guest.why_none(("nvme",)):
        print(f"without the test by NVMe: {reason}")
    else:
        TESTS += guest.booted(__file__, GUEST_TESTS, "oxcsi", 200)
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
