#!/usr/bin/python3
"""A VolumeGroupSnapshot and its changed blocks, through a real kube-apiserver, snapshot controller and sidecars.

    OXBOW_SIDECARS=FOLDER tests/kubernetes/snapshot_sidecars_test.py

The sidecars are not packaged: build them from github.com/kubernetes-csi into that folder.
The CRDs are the Helm chart's, and the daemon keeps its
metastore in the API server. No kubelet runs, so the test binds the claims itself.
"""
import base64
import contextlib
import json
import os
import subprocess
import sys

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import harness  # noqa: E402
from attach import attach_test  # noqa: E402
from harness import GIB, MIB, expect, wait_until  # noqa: E402
from kubernetes import apiserver, csi_test  # noqa: E402

SIDECARS = os.environ.get("OXBOW_SIDECARS", "")
DRIVER, GROUP_API = "csi.oxbow.storage", "groupsnapshot.storage.k8s.io/v1"
CLAIMS = ("db", "wal")


def apply(server, api, kind, name, /, labels=None, **fields):
    whole = {"apiVersion": api, "kind": kind, "metadata": {"name": name, "labels": labels or {}}, **fields}
    server.kubectl("apply", "-f", "-", stdin=json.dumps(whole))


def get(server, *words):
    return json.loads(server.kubectl("get", "-o", "json", *words))


def claim_bind(server, it, name):
    volume = csi_test.create(it, name, 8 * MIB, how=csi_test.DISK)
    common = {"accessModes": ["ReadWriteOnce"], "volumeMode": "Block", "storageClassName": "oxbow"}
    apply(server, "v1", "PersistentVolumeClaim", name, {"app": "postgres"},
          spec={**common, "volumeName": name, "resources": {"requests": {"storage": "8Mi"}}})
    claim = {"name": name, "namespace": "default", "uid": get(server, "pvc", name)["metadata"]["uid"]}
    apply(server, "v1", "PersistentVolume", name,
          spec={**common, "capacity": {"storage": "8Mi"}, "claimRef": claim, "csi": {"driver": DRIVER, "volumeHandle": volume.volume_id}})
    for path in (f"namespaces/default/persistentvolumeclaims/{name}", f"persistentvolumes/{name}"):
        server.call("PATCH", f"/api/v1/{path}/status", {"status": {"phase": "Bound"}}, "application/merge-patch+json")


def group_take(server, name, group_class="oxbow"):
    """The VolumeSnapshot of each claim."""
    apply(server, GROUP_API, "VolumeGroupSnapshot", name,
          spec={"volumeGroupSnapshotClassName": group_class, "source": {"selector": {"matchLabels": {"app": "postgres"}}}})

    def members():
        ready = [s for s in get(server, "volumesnapshots")["items"] if s.get("status", {}).get("readyToUse")]
        return {s["spec"]["source"]["persistentVolumeClaimName"]: s for s in ready if s["status"].get("volumeGroupSnapshotName") == name}
    wait_until(lambda: len(members()) == len(CLAIMS), f"the members of {name}", 180, 1)
    return members()


def velero_back_up(server, name, group_class):
    """Velero keeps the members' handles, and no object."""
    members = group_take(server, name, group_class).values()
    contents = [get(server, "volumesnapshotcontent", s["status"]["boundVolumeSnapshotContentName"]) for s in members]
    group_content = get(server, "volumegroupsnapshot", name)["status"]["boundVolumeGroupSnapshotContentName"]
    for item in (f"volumegroupsnapshotcontent/{group_content}", *(f"volumesnapshotcontent/{c['metadata']['name']}" for c in contents)):
        server.kubectl("patch", item, "--type=merge", '-p={"spec": {"deletionPolicy": "Retain"}}')
    server.kubectl("delete", f"volumegroupsnapshotcontent/{group_content}", f"volumegroupsnapshot/{name}", "--timeout=180s")
    server.kubectl("delete", "volumesnapshots,volumesnapshotcontents", "--all", "--timeout=180s")
    return [c["status"]["snapshotHandle"] for c in contents]


def velero_expire(server, handle):
    """It creates a content from its copy of the first, with that one's finalizer, and deletes it."""
    server.call("POST", "/apis/snapshot.storage.k8s.io/v1/volumesnapshotcontents", {
        "apiVersion": "snapshot.storage.k8s.io/v1", "kind": "VolumeSnapshotContent",
        "metadata": {"name": "expired", "finalizers": ["snapshot.storage.kubernetes.io/volumesnapshotcontent-bound-protection"]},
        "spec": {"driver": DRIVER, "deletionPolicy": "Delete", "source": {"snapshotHandle": handle},
                 "volumeSnapshotRef": {"namespace": "ns-none", "name": "name-none"}}})
    wait_until(lambda: get(server, "volumesnapshotcontent", "expired").get("status"), "status of the content", 120, 0.5)
    server.kubectl("delete", "volumesnapshotcontent", "expired", "--timeout=180s")


def backup_ranges(server, it, port, call, *texts):
    """As a backup program asks the sidecar. Its requests begin with string fields 1, 2 ..., and its responses are those of CSI."""
    import grpc
    from google.protobuf.wrappers_pb2 import StringValue
    request = b"".join(bytes([number << 3 | 2]) + StringValue(value=text).SerializeToString()[1:] for number, text in enumerate(texts, 1))
    with open(server.ca_file, "rb") as ca, grpc.secure_channel(f"localhost:{port}", grpc.ssl_channel_credentials(ca.read())) as channel:
        stream = channel.unary_stream(f"/snapshotmetadata.SnapshotMetadata/{call}",
                                      response_deserializer=it.types["GetMetadataResponse"].FromString)
        return [(b.byte_offset, b.size_bytes) for m in stream(request, timeout=120, wait_for_ready=True) for b in m.block_metadata]


def a_volume_group_snapshot_is_taken_compared_and_deleted():
    with harness.scratch_dir() as directory, apiserver.apiserver_running() as server, contextlib.ExitStack() as stack:
        def sidecar(name, *words):
            log = stack.enter_context(open(f"{directory}/{name}.log", "wb"))
            process = subprocess.Popen([f"{SIDECARS}/{name}", f"--kubeconfig={server.kubeconfig}", *words], stdout=log, stderr=log)
            stack.callback(process.wait)
            stack.callback(process.kill)

        server.kubectl("apply", "-f", "-", stdin=subprocess.check_output(
            [f"{apiserver.PROGRAMS}/helm", "template", "oxbow", f"{harness.ROOT}/deploy/helm/oxbow", "--kube-version=1.34",
             "--set=image.repository=oxbow,snapshots.metadata=true", "--show-only=templates/definitions.yaml"], text=True))
        server.kubectl("wait", "--for=condition=Established", "crd", "--all", "--timeout=120s")
        server.namespace("oxbow")
        daemon = stack.enter_context(harness.running_daemon(
            directory, "--init-pool", f"{directory}/pool,{GIB}", "--metastore=kubernetes", *server.flags("oxbow")))
        it = csi_test.Driver(directory, daemon, attach_test.Host(directory, daemon.socket))
        it.start()
        stack.callback(it.kill)
        port, gate = harness.free_port(), "--feature-gates=CSIVolumeGroupSnapshot=true"
        sidecar("snapshot-controller", gate)
        sidecar("csi-snapshotter", gate, f"--csi-address={it.socket}")
        sidecar("csi-snapshot-metadata", f"--csi-address={it.socket}", f"--port={port}",
                f"--tls-cert={server.ca_file}", f"--tls-key={server.key_file}", f"--http-endpoint=127.0.0.1:{harness.free_port()}")
        apply(server, GROUP_API, "VolumeGroupSnapshotClass", "oxbow", driver=DRIVER, deletionPolicy="Delete")
        apply(server, "snapshot.storage.k8s.io/v1", "VolumeSnapshotClass", "oxbow", driver=DRIVER, deletionPolicy="Delete")
        server.kubectl("annotate", "volumesnapshotclass", "oxbow", "snapshot.storage.kubernetes.io/is-default-class=true")
        with open(server.ca_file, "rb") as ca:
            apply(server, "cbt.storage.k8s.io/v1beta1", "SnapshotMetadataService", DRIVER,
                  spec={"address": f"localhost:{port}", "audience": "backup", "caCert": base64.b64encode(ca.read()).decode()})
        for name in CLAIMS:
            claim_bind(server, it, name)

        client = daemon.nbd_client("db")
        client.pwrite(b"x" * MIB, 0)
        monday = group_take(server, "monday")
        client.pwrite(b"y" * 4096, 2 * MIB)
        client.trim(8192, 4096)
        client.shutdown()
        tuesday = group_take(server, "tuesday")
        expect([g["state"] for g in daemon.api.call("GET", "/v1/snapshot-groups")["groups"]] == ["ready"] * 2, "the daemon's groups")

        server.account("default", "backup",
                       [{"apiGroups": ["snapshot.storage.k8s.io"], "resources": ["volumesnapshots"], "verbs": ["get"]}])
        token = server.kubectl("create", "token", "backup", "--audience=backup").strip()
        base = get(server, "volumesnapshotcontent", monday["db"]["status"]["boundVolumeSnapshotContentName"])["status"]["snapshotHandle"]
        found = backup_ranges(server, it, port, "GetMetadataAllocated", token, "default", monday["db"]["metadata"]["name"])
        expect(found == [(0, MIB)], f"allocated: {found}")
        found = backup_ranges(server, it, port, "GetMetadataDelta", token, "default", base, tuesday["db"]["metadata"]["name"])
        expect(found == [(4096, 8192), (2 * MIB, 4096)], f"changed: {found}")

        server.kubectl("delete", "volumegroupsnapshots", "--all", "--timeout=180s")
        wait_until(lambda: not daemon.api.call("GET", "/v1/snapshot-groups")["groups"], "the end of the groups", 120, 0.5)
        expect(not daemon.api.call("GET", "/v1/snapshots")["snapshots"], "a snapshot is left")

        daemon.oxbow("target", "add", "t", f"file://{directory}/backups")
        apply(server, GROUP_API, "VolumeGroupSnapshotClass", "oxbow-backup", driver=DRIVER, deletionPolicy="Retain",
              parameters={"target": "t"})
        for group_class in ("oxbow", "oxbow-backup"):
            handles = velero_back_up(server, f"velero-{group_class}", group_class)
            expect({e.snapshot.snapshot_id for e in it.controller("ListSnapshots").entries} == set(handles)
                   and handles[0].startswith("backup://") == (group_class == "oxbow-backup"), f"{handles}")
            for handle in handles:
                velero_expire(server, handle)
            expect(not it.controller("ListSnapshots").entries and not daemon.api.call("GET", "/v1/snapshot-groups")["groups"],
                   f"Velero's group of the class {group_class} has not expired")


if __name__ == "__main__":
    if not SIDECARS:
        harness.skip("set OXBOW_SIDECARS to a folder with snapshot-controller, csi-snapshotter and csi-snapshot-metadata")
    if reason := csi_test.why_not():
        harness.skip(reason)
    sys.exit(harness.run_tests([a_volume_group_snapshot_is_taken_compared_and_deleted], sys.argv[1:]))
