#!/usr/bin/python3
"""Kubernetes' own CSI sidecars drive oxbow-csi, with the chart's arguments and rights (sidecars_world.py).

    OXBOW_SIDECARS=FOLDER tests/kubernetes/sidecars_test.py [NAME ...]
    tests/kubernetes/sidecars_test.py --stand-ins [NAME ...]      the same with lab_sidecar.py, but for the snapshots

The sidecars are not packaged: docs/internals/kubernetes-lab.md says how to get them.
"""
import base64
import functools
import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import harness  # noqa: E402
from harness import MIB, expect  # noqa: E402
from kubernetes import chart_test, lab_images, sidecars_world  # noqa: E402
from kubernetes.csi_backup_test import content  # noqa: E402
from kubernetes.csi_restore_test import cluster  # noqa: E402
from kubernetes.lab_sidecar import DRIVER, SELECTED_NODE, size_of  # noqa: E402

IS_REAL = "--stand-ins" not in sys.argv
GROUP, GROUP_API = ("pg-data", "pg-wal"), "groupsnapshot.storage.k8s.io/v1"
ATTRIBUTES = {"gold": {"replicas": "3", "iops": "900"}, "slow": {"iops": "100"}, "five": {"replicas": "5"}}


@functools.cache
def world():
    """One for all tests, because it takes longer to start than they take to run."""
    w = chart_test.cleanup.enter_context(sidecars_world.world(IS_REAL, {"storageClass": {"replicas": 1}}))
    for name, parameters in ATTRIBUTES.items():
        w.api.create("volumeattributesclasses", name, driverName=DRIVER, parameters=parameters)
    return w


def shown(w, volume):
    return w.nodes[0].api.call("GET", f"/v1/volumes/{volume}?home=true")


def holders(w, volume):
    return sorted(holder["node"] for holder in (shown(w, volume)["lease"] or {}).get("holders", []))


def request(w, claim, size, attributes):
    w.api.patch("persistentvolumeclaims", claim,
                spec={"resources": {"requests": {"storage": size}}, "volumeAttributesClassName": attributes})


def has(w, claim, size, attributes):
    return (size_of(w.bound(claim)["capacity"]["storage"]) == size_of(size) and
            w.claim(claim)["status"].get("currentVolumeAttributesClassName") == attributes)


def resizer_calls(w, handle):
    return [w.tap.calls_about(handle, method) for method in ("ControllerExpandVolume", "ControllerModifyVolume")]


def parameters_of(modification):
    return {pair.key: pair.value for pair in modification.mutable_parameters}


# ---- what the driver relies on in a sidecar ----

def a_deleted_claim_is_provisioned_until_a_final_code_or_a_restart():
    w = world()

    def refused_and_deleted(name, code):
        volume = w.claim_make(name, node=None)
        w.tap.refusals[volume] = code
        w.claim_schedule(name, "n0")
        w.wait(lambda: w.tap.calls_about(volume, "CreateVolume"), f"call for {name}")
        w.claim_delete(name)
        return volume

    forgotten = refused_and_deleted("forgotten", "UNAVAILABLE")
    w.stop("csi-provisioner")
    del w.tap.refusals[forgotten]
    w.start("csi-provisioner")
    ended, pending = refused_and_deleted("ended", "INTERNAL"), refused_and_deleted("pending", "ABORTED")
    del w.tap.refusals[ended], w.tap.refusals[pending]
    w.wait(lambda: any(call.code == "OK" for call in w.tap.calls_about(pending, "CreateVolume")), "volume for the deleted claim")
    w.wait(lambda: not w.nodes[0].api.volumes(), "deletion of that volume")
    made = [call.request.name for call in w.tap.calls if call.method == "CreateVolume" and call.code == "OK"]
    expect(ended not in made and forgotten not in made, f"of {ended=} and {forgotten=}, one was provisioned: {made}")


def a_claim_without_space_is_scheduled_again():
    w = world()
    volume = w.claim_make("huge", size="100Ti")
    w.wait(lambda: SELECTED_NODE not in w.claim("huge")["metadata"]["annotations"], "end of the choice of a node")
    expect(w.tap.calls_about(volume, "CreateVolume")[-1].code == "RESOURCE_EXHAUSTED", "another code ended it")
    w.claim_delete("huge")


def the_resizer_takes_a_correction_only_after_a_final_code():
    w, codes = world(), {"stuck": "RESOURCE_EXHAUSTED", "free": "INTERNAL"}
    for name in codes:
        w.claim_make(name)
    handles = {name: w.bound(name)["csi"]["volumeHandle"] for name in codes}
    for name, handle in handles.items():
        w.tap.refusals[handle] = codes[name]
        request(w, name, "64Mi", "gold")
    w.wait(lambda: all(all(resizer_calls(w, handle)) for handle in handles.values()), "refusals")
    for name in codes:
        request(w, name, "16Mi", "slow")

    def is_corrected():
        expand, modify = (calls[-1].request for calls in resizer_calls(w, handles["free"]))
        return expand.capacity_range.required_bytes == 16 * MIB and parameters_of(modify) == ATTRIBUTES["slow"]
    w.wait(is_corrected, "corrected calls")
    del w.tap.refusals[handles["free"]]
    w.wait(lambda: has(w, "free", "16Mi", "slow"), "corrected size and class")

    w.stop("csi-resizer")
    del w.tap.refusals[handles["stuck"]]
    w.start("csi-resizer")
    w.wait(lambda: has(w, "stuck", "64Mi", "slow"), "abandoned size")
    done = [parameters_of(call.request) for call in resizer_calls(w, handles["stuck"])[1] if call.code == "OK"]
    expect(done[0] == ATTRIBUTES["gold"], f"the abandoned class was not applied first: {done}")


def the_attacher_brings_back_a_revoked_lease():
    w = world()
    w.stop("csi-attacher")
    w.start("csi-attacher", "--reconcile-sync=1s")  # a minute in the chart
    volume = w.claim_make("revoked")
    handle = w.bound("revoked")["csi"]["volumeHandle"]
    w.attach(volume, "n0")
    w.nodes[0].cli("lease", "revoke", volume, "--yes")
    w.wait(lambda: holders(w, volume) == ["n0"], "new lease")
    w.detach(volume, "n0")
    expect(len(w.tap.calls_about(handle, "ControllerPublishVolume")) > 1, "the lease was never gone")


# ---- the driver ----

def a_request_for_too_much_can_be_corrected():
    w = world()
    w.claim_make("typo")
    handle = w.bound("typo")["csi"]["volumeHandle"]
    request(w, "typo", "100Ti", "five")
    w.wait(lambda: all(resizer_calls(w, handle)), "refusals")
    expect(all(calls[0].code != "OK" for calls in resizer_calls(w, handle)), f"{resizer_calls(w, handle)}")
    request(w, "typo", "100Mi", "slow")
    w.wait(lambda: has(w, "typo", "100Mi", "slow"), "corrected size and class")


@functools.cache
def group_make(w):
    """The names of its volumes."""
    volumes = [w.claim_make(name, labels={"app": "postgres"}) for name in GROUP]
    for name in GROUP:
        w.bound(name)
    return volumes


def group_take(w, name, group_class="oxbow"):
    """The VolumeSnapshot of each claim."""
    w.apply(GROUP_API, "VolumeGroupSnapshot", name,
            spec={"volumeGroupSnapshotClassName": group_class, "source": {"selector": {"matchLabels": {"app": "postgres"}}}})

    def members():
        snapshots = w.server.call("GET", "/apis/snapshot.storage.k8s.io/v1/volumesnapshots")["items"]
        ready = [s for s in snapshots if s.get("status", {}).get("readyToUse")]
        return {s["spec"]["source"]["persistentVolumeClaimName"]: s for s in ready if s["status"].get("volumeGroupSnapshotName") == name}
    w.wait(lambda: len(members()) == len(GROUP), f"members of {name}")
    return members()


def backup_ranges(w, service, call, *texts):
    """As a backup program asks the sidecar. Its requests begin with string fields 1, 2 ..., and its responses are those of CSI."""
    import grpc
    from google.protobuf.wrappers_pb2 import StringValue
    asked = b"".join(bytes([number << 3 | 2]) + StringValue(value=text).SerializeToString()[1:] for number, text in enumerate(texts, 1))
    with grpc.secure_channel(f"127.0.0.1:{w.metadata_port}", grpc.ssl_channel_credentials(base64.b64decode(service["caCert"])),
                             [("grpc.ssl_target_name_override", service["address"].partition(":")[0])]) as channel:
        stream = channel.unary_stream(f"/snapshotmetadata.SnapshotMetadata/{call}",
                                      response_deserializer=w.driver.types["GetMetadataResponse"].FromString)
        return [(b.byte_offset, b.size_bytes) for m in stream(asked, timeout=120, wait_for_ready=True) for b in m.block_metadata]


def a_group_snapshot_is_taken_compared_restored_and_deleted():
    w = world()
    daemon, (data, _) = w.nodes[0], group_make(w)
    with daemon.connected(data) as client:
        client.pwrite(b"x" * MIB, 0)
        monday = group_take(w, "monday")["pg-data"]
        client.pwrite(b"y" * 4096, 2 * MIB)
        client.trim(8192, 4096)
    tuesday = group_take(w, "tuesday")["pg-data"]
    expect([g["state"] for g in daemon.api.call("GET", "/v1/snapshot-groups")["groups"]] == ["ready"] * 2, "the daemon's groups")

    service = w.get("snapshotmetadataservice", DRIVER)["spec"]
    w.server.account("default", "backup", [{"apiGroups": ["snapshot.storage.k8s.io"], "resources": ["volumesnapshots"], "verbs": ["get"]}])
    token = w.server.kubectl("create", "token", "backup", f"--audience={service['audience']}").strip()
    base = w.get("volumesnapshotcontent", monday["status"]["boundVolumeSnapshotContentName"])["status"]["snapshotHandle"]
    found = backup_ranges(w, service, "GetMetadataAllocated", token, "default", monday["metadata"]["name"])
    expect(found == [(0, MIB)], f"allocated: {found}")
    found = backup_ranges(w, service, "GetMetadataDelta", token, "default", base, tuesday["metadata"]["name"])
    expect(found == [(4096, 8192), (2 * MIB, 4096)], f"changed: {found}")

    source = {"apiGroup": "snapshot.storage.k8s.io", "kind": "VolumeSnapshot", "name": monday["metadata"]["name"]}
    restored = w.claim_make("restored", dataSource=source)
    w.bound("restored")
    with daemon.connected(restored) as client:
        expect(client.pread(3 * MIB, 0) == b"x" * MIB + bytes(2 * MIB), "the restored claim differs from Monday's")
    w.claim_delete("restored")

    w.server.kubectl("delete", "volumegroupsnapshots", "--all", "--timeout=180s")
    w.wait(lambda: not daemon.api.call("GET", "/v1/snapshot-groups")["groups"], "end of the groups")
    expect(not daemon.api.call("GET", "/v1/snapshots")["snapshots"], "a snapshot is left")


def velero_back_up(w, name, group_class):
    """Velero keeps the members' handles, and no object."""
    contents = [w.get("volumesnapshotcontent", s["status"]["boundVolumeSnapshotContentName"])
                for s in group_take(w, name, group_class).values()]
    group_content = w.get("volumegroupsnapshot", name)["status"]["boundVolumeGroupSnapshotContentName"]
    for item in (f"volumegroupsnapshotcontent/{group_content}", *(f"volumesnapshotcontent/{c['metadata']['name']}" for c in contents)):
        w.server.kubectl("patch", item, "--type=merge", '-p={"spec": {"deletionPolicy": "Retain"}}')
    w.server.kubectl("delete", f"volumegroupsnapshotcontent/{group_content}", f"volumegroupsnapshot/{name}", "--timeout=180s")
    w.server.kubectl("delete", "volumesnapshots,volumesnapshotcontents", "--all", "--timeout=180s")
    return [c["status"]["snapshotHandle"] for c in contents]


def velero_expire(w, handle):
    """It creates a content from its copy of the first, with that one's finalizer, and deletes it."""
    w.apply("snapshot.storage.k8s.io/v1", "VolumeSnapshotContent", "expired",
            metadata={"name": "expired", "finalizers": ["snapshot.storage.kubernetes.io/volumesnapshotcontent-bound-protection"]},
            spec={"driver": DRIVER, "deletionPolicy": "Delete", "source": {"snapshotHandle": handle},
                  "volumeSnapshotRef": {"namespace": "ns-none", "name": "name-none"}})
    w.wait(lambda: w.get("volumesnapshotcontent", "expired").get("status"), "status of the content")
    w.server.kubectl("delete", "volumesnapshotcontent", "expired", "--timeout=180s")


def velero_expires_the_members_one_by_one_and_nothing_is_left():
    w = world()
    group_make(w)
    w.nodes[0].oxbow("target", "add", "t", f"file://{w.root}/backups", "--no-encrypt")
    w.apply(GROUP_API, "VolumeGroupSnapshotClass", "oxbow-backup", driver=DRIVER, deletionPolicy="Retain", parameters={"target": "t"})
    for group_class in ("oxbow", "oxbow-backup"):
        handles = velero_back_up(w, f"velero-{group_class}", group_class)
        expect({e.snapshot.snapshot_id for e in w.driver.controller("ListSnapshots").entries} == set(handles)
               and handles[0].startswith("backup://") == (group_class == "oxbow-backup"), f"{handles}")
        for handle in handles:
            velero_expire(w, handle)
        expect(not w.driver.controller("ListSnapshots").entries and not w.nodes[0].api.call("GET", "/v1/snapshot-groups")["groups"],
               f"Velero's group of the class {group_class} has not expired")


def claims_are_provisioned_attached_and_modified():
    w = world()
    w.wait(lambda: sum(c.get("maximumVolumeSize", "0") != "0" for c in w.api.items("csistoragecapacities", "oxbow")) == 3,
           "capacity for each node")
    db = w.claim_make("db", "n2", volumeMode="Filesystem")
    expect("n2" not in str(w.bound("db").get("nodeAffinity")), "the volume ties its pod to a node")
    expect([copy["node"] for copy in shown(w, db)["mirror"]["copies"]] == ["n2"], f"{shown(w, db)['mirror']}")
    w.attach(db, "n2")
    w.attach(db, "n1", until="attachError")
    expect(holders(w, db) == ["n2"], f"{holders(w, db)}")

    request(w, "db", "16Mi", "gold")
    w.wait(lambda: has(w, "db", "16Mi", "gold"), "new size and class")
    w.wait(lambda: shown(w, db)["status"]["in_sync"] == 3, "three replicas")
    expect((shown(w, db)["size_bytes"], shown(w, db)["limits"]["iops"]) == (16 * MIB, 900), f"{shown(w, db)}")

    vm = w.claim_make("vm", accessModes=["ReadWriteMany"])
    w.bound("vm")
    for node in ("n0", "n1"):
        w.attach(vm, node)
    expect(holders(w, vm) == ["n0", "n1"], f"{holders(w, vm)}")
    w.detach(vm, "n0")
    expect(holders(w, vm) == ["n1"], f"{holders(w, vm)}")

    w.nodes[2].kill()
    w.detach(db, "n2")
    w.attach(db, "n1")
    expect(holders(w, db) == ["n1"], f"after its node died: {holders(w, db)}")
    w.nodes[2].start()


def claims_wait_for_their_standbys_which_move_on_and_return():
    w, names = world(), ("site-db", "site-wal")
    here = w.nodes[0]

    def events(name):
        return " ".join(e["message"] for e in w.api.items("events") if e["involvedObject"].get("uid") == w.claim(name)["metadata"]["uid"])

    with harness.scratch_dir() as folder, cluster(folder) as first:
        claims = [f"default/{name}" for name in names]
        data = [first.claim(claim) and first.back_up(claim) for claim in claims]
        ids = [first.id_of(claim) for claim in claims]
        here.oxbow("target", "add", "sites", f"file://{folder}", "--no-encrypt")
        for volume_id, claim in zip(ids, claims, strict=True):
            here.oxbow("backup", "restore", volume_id, first.volumes[claim], "--target=sites", "--standby", "--keep-id", "--wait")
        volumes = [w.claim_make(name, size="2Mi") for name in names]
        for name, claim in zip(names, claims, strict=True):
            w.wait(lambda n=name, c=claim: f"run 'oxbow volume promote {c}'" in events(n), f"event of {name}")
        first.node.oxbow("volume", "demote", *claims)
        here.oxbow("volume", "promote", *claims)
        expect([w.bound(name)["csi"]["volumeHandle"] for name in names] == ids, "the claims have other volumes")
        expect([content(here, volume_id)[:len(data[0])] for volume_id in ids] == data, "they have other data")
        w.attach(volumes[0], "n0")
        w.detach(volumes[0], "n0")

        here.oxbow("volume", "demote", "--target=sites", *claims)
        w.attach(volumes[0], "n1", until="attachError")
        error = w.api.get("volumeattachments", f"{volumes[0]}-n1")["status"]["attachError"]["message"]
        expect(f"run 'oxbow volume promote {claims[0]}'" in error, error)
        w.claim_delete(names[1])
        w.wait(lambda: not w.api.find("persistentvolumes", volumes[1]), "end of the PersistentVolume")
        here.oxbow("volume", "promote", *claims)
        w.attach(volumes[0], "n1")
        w.claim_make(names[1], size="2Mi")
        expect(w.bound(names[1])["csi"]["volumeHandle"] == ids[1], "the standby went with its claim")


def the_charts_rights_were_enough():
    w = world()
    w.claim_make("last")
    w.bound("last")
    expect(not w.forbidden(), f"{w.forbidden()}")


if __name__ == "__main__":
    if IS_REAL and not lab_images.SIDECARS:
        harness.skip("set OXBOW_SIDECARS to a folder with the CSI sidecars (docs/internals/kubernetes-lab.md)")
    with chart_test.cleanup:
        world()
        result = harness.run_tests([
            a_deleted_claim_is_provisioned_until_a_final_code_or_a_restart,  # first: it expects no other volume
            a_claim_without_space_is_scheduled_again,
            the_resizer_takes_a_correction_only_after_a_final_code,
            the_attacher_brings_back_a_revoked_lease,
            a_request_for_too_much_can_be_corrected,
            *([a_group_snapshot_is_taken_compared_restored_and_deleted,
               velero_expires_the_members_one_by_one_and_nothing_is_left] if IS_REAL else []),
            claims_wait_for_their_standbys_which_move_on_and_return,
            claims_are_provisioned_attached_and_modified,
            the_charts_rights_were_enough,
        ], [word for word in sys.argv[1:] if word != "--stand-ins"])
    sys.exit(result)
