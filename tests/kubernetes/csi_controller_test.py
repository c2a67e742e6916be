#!/usr/bin/python3
"""The CSI calls that place, list, watch and modify volumes, and read-only mounts.

    tests/kubernetes/csi_controller_test.py [NAME ...]       only the tests whose names contain NAME

Needs what tests/kubernetes/csi_test.py needs.
"""

import concurrent.futures
import contextlib
import hashlib
import os
import signal
import subprocess
import sys

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
from attach import attach_test  # noqa: E402
from kubernetes import csi_test  # noqa: E402
import harness  # noqa: E402
from harness import GIB, MIB, expect, wait_until  # noqa: E402
from kubernetes.csi_lease_test import driver_end  # noqa: E402
from kubernetes.csi_safety_test import SIZE, expect_code, expect_no_stage, is_writable, mode, of_snapshot, pairs, raw, snapshot_of  # noqa: E402
from kubernetes.csi_test import DISK, FILES, XFS, Driver, Pod, create, driver  # noqa: E402

READ_ONLY_MANY, SINGLE_WRITER_MANY, READ_WRITE_MANY = 3, 4, 5


def at(node):
    return {"segments": [{"key": "topology.csi.oxbow.storage/node", "value": node}]}


def on(node):
    """As the provisioner asks for the node that the scheduler chose."""
    return {"accessibility_requirements": {"requisite": [at(node)], "preferred": [at(node)]}}


@contextlib.contextmanager
def three_nodes(*options, pool_bytes=(GIB,) * 3):
    """And a driver on n0."""

    with clusters.cluster(pool_bytes=pool_bytes, options=("--fail-over", "3", "--copy-grace", "0.5")) as (_, nodes):
        it = Driver(nodes[0].directory, nodes[0], attach_test.Host(nodes[0].directory, nodes[0].socket), options)
        it.start()
        try:
            yield it, nodes
        finally:
            driver_end(it)


def shown(it, volume):
    return it.daemon.api.call("GET", f"/v1/volumes/{volume.volume_id}?home=true")


def replicas_of(it, volume):
    return sorted(copy["node"] for copy in shown(it, volume)["mirror"]["copies"] if copy["role"] == "member")


def pages(it, call, id_of, between=lambda: None, **fields):
    found, token = [], ""
    while True:
        page = it.controller(call, max_entries=2, starting_token=token, **fields)
        expect(len(page.entries) <= 2, f"a page of {len(page.entries)}")
        found += map(id_of, page.entries)
        if not (token := page.next_token):
            return found
        between()


def forty_claims_at_once_are_spread_and_keep_the_overcommit_limit():
    with three_nodes("--topology", pool_bytes=(128 * MIB,) * 3) as (it, nodes), concurrent.futures.ThreadPoolExecutor(40) as threads:
        import grpc
        for i, node in enumerate(nodes):
            node.oxbow("pool", "create", f"{node.pool_path}2", "--name", f"q{i}", "--size", "128M")

        def records(node):
            return node.api.call("GET", "/v1/pool-records")["pools"]
        wait_until(lambda: all(len(records(node)) == 6 for node in nodes) and clusters.all_are_alive(nodes), "six pools on every node")

        def claim(name, i):
            try:
                create(it, f"{name}{i}", 10 * MIB, parameters=pairs(replicas=3), **on(f"n{i % 3}"))
            except grpc.RpcError as refusal:
                return refusal.code().name
            return "OK"
        for name, created, each in (("first", 40, 20), ("second", 10, 25)):
            codes = sorted(threads.map(claim, [name] * 40, range(40)))
            expect(codes == ["OK"] * created + ["RESOURCE_EXHAUSTED"] * (40 - created), f"{codes}")
            wait_until(lambda n=each: [p["copy_count"] for p in records(nodes[0])] == [n] * 6, f"{each} replicas in each pool")


def a_volume_is_created_on_its_pods_node():
    with three_nodes("--topology") as (it, nodes):
        services = [
            c.service.type for c in it.ask("Identity/GetPluginCapabilities", "Nothing", "GetPluginCapabilitiesResponse").capabilities
        ]
        here = it.ask("Node/NodeGetInfo", "Nothing", "NodeGetInfoResponse").accessible_topology
        expect(2 in services and here == it.types["Topology"](**at("n0")), f"{services} {here}")
        for node in ("n2", "n1", "n0"):
            volume = create(it, f"on-{node}", SIZE, parameters=pairs(replicas=1), **on(node))
            mirror = shown(it, volume)["mirror"]
            expect((mirror["home"], replicas_of(it, volume), mirror["wish"]["locality"]) == (node, [node], "best-effort"), f"{mirror}")
            expect(not volume.accessible_topology, "a replicated volume would tie its pod to one node")
            expect(create(it, f"on-{node}", SIZE, parameters=pairs(replicas=1), **on(node)) == volume, "a repeat")
        local = create(it, "local", SIZE, parameters=pairs(replicas=0), **on("n0"))
        expect(list(local.accessible_topology) == [here], f"{local}")

        nodes[0].api.call("PATCH", "/v1/nodes/n1", {"duty": "cordoned"})
        request = {"name": "refused", "capacity_range": {"required_bytes": SIZE}, "volume_capabilities": [FILES]}
        for node, parameters in (("n1", pairs(locality="strict")), ("absent", pairs(locality="strict")), ("n2", pairs(replicas=0))):
            expect_code(it, "RESOURCE_EXHAUSTED", it.controller, "CreateVolume", **request, parameters=parameters, **on(node))
        expect("n1" not in replicas_of(it, create(it, "elsewhere", SIZE, **on("n1"))), "a cordoned node got a replica")


def capacity_is_what_can_be_created():
    with three_nodes("--topology", pool_bytes=(GIB, 256 * MIB, 128 * MIB)) as (it, _):

        def capacity(node="n0", how=None, **parameters):
            answer = it.controller(
                "GetCapacity", accessible_topology=at(node), parameters=pairs(**parameters), volume_capabilities=[how or {"mount": {}}]
            )
            return answer.available_capacity, answer.maximum_volume_size.value

        large, medium, small = (capacity(node, locality="strict")[1] for node in ("n0", "n1", "n2"))
        expect(2 * GIB >= large > GIB > medium > small > 128 * MIB, f"{large} {medium} {small}")
        expect(capacity() == (large + medium + small, large), f"one replica: {capacity()}")
        expect(capacity(replicas=2) == (medium + small, medium), f"two: {capacity(replicas=2)}")
        expect(capacity(replicas=3) == (small, small), f"three: {capacity(replicas=3)}")
        for none in (capacity(replicas=4), capacity(tags="absent"), capacity("absent"), capacity(how=mode(FILES, SINGLE_WRITER_MANY))):
            expect(none == (0, 0), f"{none}")
        expect(capacity(replicas=4, allow_degraded="true")[1] == large, "a degraded volume")
        for wrong in ({"replicas": "many"}, {"locality": "off"}, {"replica": "3"}):
            expect(capacity(**wrong) == capacity(), f"a claim with {wrong} would never get to CreateVolume's error")
            expect_code(it, "INVALID_ARGUMENT", it.controller, "CreateVolume", name="wrong", volume_capabilities=[FILES],
                        parameters=pairs(**wrong))
        expect_code(
            it,
            "RESOURCE_EXHAUSTED",
            it.controller,
            "CreateVolume",
            name="more",
            capacity_range={"required_bytes": small + 4096},
            volume_capabilities=[FILES],
            parameters=pairs(replicas=3),
        )
        create(it, "all", small, parameters=pairs(replicas=3))
        expect(max(capacity(replicas=3)) < 8 * MIB, f"afterwards: {capacity(replicas=3)}")


def lists_have_each_entry_once_and_none_of_the_drivers_own():
    with driver() as it:
        volumes = [create(it, f"v{i}", MIB) for i in range(6)]
        snapshots = [snapshot_of(it, volumes[i % 2], f"s{i}") for i in range(5)]
        it.daemon.api.call("POST", f"/v1/volumes/{volumes[0].volume_id}/snapshots", {"name": "csi-cloning-x"})
        it.controller("DeleteVolume", volume_id=volumes.pop(1).volume_id)  # its snapshots stay

        def snapshot_ids(**fields):
            return pages(it, "ListSnapshots", lambda entry: entry.snapshot.snapshot_id, **fields)

        first, source = snapshots[0], volumes[0].volume_id
        expect(snapshot_ids() == sorted(s.snapshot_id for s in snapshots), f"{snapshot_ids()}")
        expect(snapshot_ids(source_volume_id=source) == sorted(s.snapshot_id for s in snapshots[::2]), "by volume")
        expect(snapshot_ids(snapshot_id=first.snapshot_id) == [first.snapshot_id], "by id")
        for fields in (
            {"snapshot_id": "x"},
            {"source_volume_id": "x"},
            {"source_volume_id": harness.new_id()},
            {"snapshot_id": first.snapshot_id, "source_volume_id": volumes[1].volume_id},
        ):
            expect(snapshot_ids(**fields) == [], f"{fields}")
        for snapshot in snapshots[:2]:
            expect(it.controller("GetSnapshot", snapshot_id=snapshot.snapshot_id).snapshot == snapshot, "GetSnapshot")
        expect_code(it, "NOT_FOUND", it.controller, "GetSnapshot", snapshot_id=f"{source}@{harness.new_id()}")
        expect_code(it, "NOT_FOUND", it.controller, "ControllerGetVolume", volume_id=snapshots[1].source_volume_id)

        ids = sorted(v.volume_id for v in volumes)
        doomed = iter(ids)
        listed = pages(
            it, "ListVolumes", lambda entry: entry.volume.volume_id, lambda: it.controller("DeleteVolume", volume_id=next(doomed))
        )
        expect(listed == ids, f"while those already listed were deleted: {listed}")
        for call in ("ListVolumes", "ListSnapshots"):
            expect_code(it, "ABORTED", it.controller, call, starting_token="7")
            expect_code(it, "INVALID_ARGUMENT", it.controller, call, max_entries=-1)


def publishing_is_reported_and_keeps_modes_apart():
    with three_nodes("--max-volumes=1") as (it, _):
        volume, how = create(it, "vm", SIZE, how=mode(DISK, READ_WRITE_MANY)), mode(DISK, READ_WRITE_MANY)
        one = {"volume_id": volume.volume_id}

        def published():
            entry = next(e for e in it.controller("ListVolumes").entries if e.volume.volume_id == volume.volume_id)
            expect(entry == it.controller("ControllerGetVolume", **one), "the list and the Get call differ")
            return sorted(entry.status.published_node_ids)

        for node in ("n1", "n2", "n1"):
            it.controller("ControllerPublishVolume", **one, node_id=node, volume_capability=how)
        expect(published() == ["n1", "n2"], f"{published()}")
        for wanted, fields in (
            ("FAILED_PRECONDITION", {"node_id": "n0", "volume_capability": DISK}),
            ("ALREADY_EXISTS", {"volume_capability": DISK}),
            ("ALREADY_EXISTS", {"readonly": True}),
            ("RESOURCE_EXHAUSTED", {"volume_id": create(it, "other", SIZE).volume_id}),
            ("INVALID_ARGUMENT", {"volume_capability": mode(FILES, SINGLE_WRITER_MANY)}),
            ("INVALID_ARGUMENT", {"volume_capability": mode(DISK, SINGLE_WRITER_MANY)}),
        ):
            expect_code(
                it, wanted, it.controller, "ControllerPublishVolume", **{**one, "node_id": "n1", "volume_capability": how, **fields}
            )
        it.controller("ControllerUnpublishVolume", **one, node_id="n1")
        expect(published() == ["n2"], f"{published()}")
        it.controller("ControllerUnpublishVolume", **one)
        expect(published() == [], f"{published()}")


def a_class_sets_the_minimum_of_in_sync_replicas_and_the_quorum():
    def create_db(name, **fields):
        return create(it, name, SIZE, **fields)

    def settings(volume):
        mirror = shown(it, volume)["mirror"]
        return mirror["min_in_sync"], mirror["quorum_setting"]

    with three_nodes() as (it, _):
        for parameters in (pairs(replicas=2, min_in_sync=3), pairs(replicas=0, min_in_sync=2), pairs(min_in_sync=0), pairs(quorum="most")):
            expect_code(it, "INVALID_ARGUMENT", create_db, "db", parameters=parameters)
        for _ in range(2):
            volume = create(it, "db", SIZE, parameters=pairs(replicas=3, min_in_sync=2, quorum="majority"))
        expect(settings(volume) == (2, "majority"), f"{settings(volume)}")
        expect_code(it, "ALREADY_EXISTS", create_db, "db", parameters=pairs(replicas=3, min_in_sync=3))
        clone = create(it, "clone", SIZE, parameters=pairs(replicas=1), volume_content_source={"volume": {"id": volume.volume_id}})
        expect(settings(clone) == (1, "auto"), f"a clone has its source's settings, not its class's: {settings(clone)}")
        it.controller("ControllerModifyVolume", volume_id=volume.volume_id, mutable_parameters=pairs(min_in_sync=1))
        expect(settings(volume) == (1, "majority"), f"{settings(volume)}")


def a_volume_is_modified_and_reports_its_health():
    with three_nodes() as (it, nodes):
        volume = create(it, "db", SIZE, parameters=pairs(iops=900, replicas=3), mutable_parameters=pairs(replicas=1, bytes_per_s="10M"))
        one = {"volume_id": volume.volume_id}

        def settings():
            now = shown(it, volume)
            return now["mirror"]["wish"]["replicas"], now["limits"]["iops"], now["limits"]["bytes_per_s"]

        def condition():
            return it.controller("ControllerGetVolume", **one).status.volume_condition

        expect(settings() == (1, 900, 10 * MIB), f"{settings()}")
        for wanted, parameters in (
            ("INVALID_ARGUMENT", pairs(iops=5, replicas=0)),
            ("INVALID_ARGUMENT", pairs(iops=5, colour="red")),
            ("INVALID_ARGUMENT", pairs(allow_degraded="true")),
            ("INVALID_ARGUMENT", pairs(iops=5, spread="rack")),
            ("INVALID_ARGUMENT", pairs(iops=5, replicas=4)),
        ):
            expect_code(it, wanted, it.controller, "ControllerModifyVolume", **one, mutable_parameters=parameters)
        expect(settings() == (1, 900, 10 * MIB), f"after refusals: {settings()}")
        for _ in range(2):
            it.controller("ControllerModifyVolume", **one, mutable_parameters=pairs(replicas=3, iops=0))
        expect(settings() == (3, 0, 10 * MIB), f"{settings()}")
        for replicas, is_confirmed in ((3, True), (2, False)):
            answer = it.controller(
                "ValidateVolumeCapabilities", **one, volume_capabilities=[FILES], mutable_parameters=pairs(replicas=replicas)
            )
            expect(answer.HasField("confirmed") == is_confirmed, f"{answer}")
        wait_until(lambda: len(replicas_of(it, volume)) == 3 and not condition().abnormal, "three healthy replicas")
        create(it, "on-n0", SIZE)
        nodes[2].api.call("POST", "/v1/volumes", {"name": "on-n2", "size_bytes": SIZE, "replicas": 1, "locality": "strict"})
        nodes[2].api.call("POST", "/v1/volumes/on-n2/snapshots", {"name": "s"})
        nodes[2].kill()
        wait_until(lambda: condition().abnormal and condition().message.startswith("degraded: "), "the degraded condition")
        expect("on-n2" in expect_code(it, "UNAVAILABLE", it.controller, "ListSnapshots"), "an incomplete list does not name its gap")
        nodes[2].start()


def a_node_reports_that_it_was_cut_off():
    with driver() as it:
        pod = Pod(it, create(it, "pvc", SIZE), FILES)
        pod.begin()

        def stats():
            return it.node("NodeGetVolumeStats", volume_id=pod.stage["volume_id"], volume_path=pod.path)

        expect(not stats().volume_condition.abnormal and stats().volume_condition.message, f"{stats()}")
        subprocess.run(["mount", "-o", "remount,ro", pod.stage["staging_target_path"]], check=True)
        expect(stats().volume_condition.abnormal and "read-only" in stats().volume_condition.message, f"{stats()}")
        it.controller("ControllerUnpublishVolume", volume_id=pod.stage["volume_id"])
        expect(stats().volume_condition.abnormal and "revoked" in stats().volume_condition.message and stats().usage, f"{stats()}")
        pod.end()


def checksum(it, name, size_bytes):
    with raw(it.daemon, name) as client:
        digest = hashlib.sha256()
        for offset in range(0, size_bytes, 4 * MIB):
            digest.update(client.pread(4 * MIB, offset))
        return digest.digest()


def a_read_only_volume_shows_what_was_only_in_its_journal_and_is_never_written_again():
    with driver() as it:
        for name, files, size_bytes in (("ext4", FILES, SIZE), ("xfs", XFS, 300 * MIB)):
            source, how = create(it, f"source-{name}", size_bytes, how=files), mode(files, READ_ONLY_MANY)
            writer = Pod(it, source, files, name=f"writer-{name}")
            writer.begin()
            writer.write("only in the journal")
            taken = it.daemon.api.call("POST", f"/v1/volumes/{source.volume_id}/snapshots", {"name": "s"})  # without freezing
            snapshot = it.controller("GetSnapshot", snapshot_id=f"{source.volume_id}@{taken['id']}").snapshot
            writer.end()
            reader = Pod(it, create(it, name, size_bytes, how=how, volume_content_source=of_snapshot(snapshot)), how, name=name)
            sums = [checksum(it, name, SIZE)]
            for _ in range(2):
                reader.begin()
                expect(reader.read() == "only in the journal", f"{name} holds {reader.read()!r}")
                expect(
                    subprocess.run(["mount", "-o", "remount,rw", reader.path], capture_output=True, check=False).returncode,
                    "it became writable",
                )
                reader.end()
                sums.append(checksum(it, name, SIZE))
            expect(sums[0] != sums[1] == sums[2], f"{name} must be replayed once, and then stay as it is")
            expect(not it.host.listed(), f"{it.host.listed()}")
        empty = Pod(it, create(it, "empty", SIZE), mode(FILES, READ_ONLY_MANY), name="empty")
        expect("dataSource" in expect_no_stage(it, empty, "FAILED_PRECONDITION"), "an empty read-only volume")


def a_read_only_attachment_is_read_only_for_every_pod():
    with driver() as it:
        pod = Pod(it, create(it, "disk", SIZE, how=DISK), DISK)
        node = it.ask("Node/NodeGetInfo", "Nothing", "NodeGetInfoResponse").node_id
        publish = {"volume_id": pod.stage["volume_id"], "node_id": node, "volume_capability": DISK, "readonly": True}
        context = it.controller("ControllerPublishVolume", **publish).publish_context
        it.node("NodeStageVolume", **pod.stage, volume_capability=DISK, publish_context=context)
        expect_code(it, "FAILED_PRECONDITION", it.node, "NodePublishVolume", **pod.stage, target_path=pod.path, volume_capability=DISK)
        it.node("NodePublishVolume", **pod.stage, target_path=pod.path, volume_capability=DISK, publish_context=context)
        expect(not is_writable(pod.path), "it takes writes")
        pod.end()
        expect(it.controller("ControllerPublishVolume", **publish).publish_context == context, "the assignment has lost its flag")


def nodes_that_change_a_list_of_hosts_at_once_lose_no_entry():
    with clusters.cluster() as (_, nodes), concurrent.futures.ThreadPoolExecutor(3) as threads:
        clusters.volume_make(nodes[0])
        wait_until(lambda: all(node.api.volumes() for node in nodes), "the volume, in the eyes of every node")

        def allow(node):
            for i in range(8):
                node.api.call("PUT", f"/v1/volumes/db/hosts/nqn.2014-08.org.example:{node.name}-{i}", {"name_only": True})

        list(threads.map(allow, nodes))
        hosts = nodes[0].api.call("GET", "/v1/volumes/db/hosts")["hosts"]
        expect(len(hosts) == 24, f"{len(hosts)} of 24 are on the list")


def as_a_containers_first_process_it_keeps_the_attachment_service_running():
    with driver() as it:
        it.kill()
        it.options = ("--keep-attachments",)
        it.start()

        def children():
            found = subprocess.run(
                ["ps", "-o", "pid=,args=", "--ppid", str(it.process.pid)], capture_output=True, text=True, check=False
            ).stdout
            return {"keeper" if "attachment keep" in line else "driver": int(line.split()[0]) for line in found.splitlines()[:2]}

        wait_until(lambda: len(children()) == 2, "the driver and the service")
        first = children()
        os.kill(first["keeper"], signal.SIGKILL)
        wait_until(lambda: children().get("keeper", first["keeper"]) != first["keeper"], "a new service")
        os.kill(first["driver"], signal.SIGKILL)
        expect(it.process.wait(60) == 128 + signal.SIGKILL, "it must end with the driver")


TESTS = [
    a_volume_is_created_on_its_pods_node,
    forty_claims_at_once_are_spread_and_keep_the_overcommit_limit,
    capacity_is_what_can_be_created,
    lists_have_each_entry_once_and_none_of_the_drivers_own,
    publishing_is_reported_and_keeps_modes_apart,
    a_class_sets_the_minimum_of_in_sync_replicas_and_the_quorum,
    a_volume_is_modified_and_reports_its_health,
    a_node_reports_that_it_was_cut_off,
    a_read_only_volume_shows_what_was_only_in_its_journal_and_is_never_written_again,
    a_read_only_attachment_is_read_only_for_every_pod,
    nodes_that_change_a_list_of_hosts_at_once_lose_no_entry,
    as_a_containers_first_process_it_keeps_the_attachment_service_running,
]

if __name__ == "__main__":
    if reason := csi_test.why_not():
        harness.skip(reason)
    from attach import filesystem_test

    filesystem_test.keep_mounts_to_ourselves()
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
