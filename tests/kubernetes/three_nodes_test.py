#!/usr/bin/python3
"""The Helm chart and the image, end to end on the lab's three kubelets.

    tests/kubernetes/three_nodes_test.py [NAME ...]       only the tests whose names contain NAME

Needs root. $OXBOW_LAB names a running lab to use, with two or three guests; else the tests start their own. Snapshots need the real
sidecars, in $OXBOW_SIDECARS. Lines that begin with FIGURE are measurements, which no test asserts.
"""
import base64
import collections
import contextlib
import datetime
import json
import os
import re
import statistics
import subprocess
import sys
import time

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import harness  # noqa: E402
from harness import MIB, Broken, expect  # noqa: E402
from kubernetes import csi_test, lab_images, lab_oxbow  # noqa: E402
from kubernetes.lab_cluster import NODES, SPARE_DISK  # noqa: E402
from kubernetes.lab_oxbow import NAMESPACE, TEST_LABEL  # noqa: E402

NO_SNAPSHOTS = "the stand-ins take no snapshots: set OXBOW_SIDECARS"
SLEEP = ["sh", "-c", "trap exit TERM; sleep 1000000 & wait"]


def figure(text):
    print(f"    FIGURE {text}", flush=True)


def shown(it, plural):
    """The status of each of Oxbow's objects of a kind."""
    return [item["status"] for item in it.api.call("GET", f"/apis/oxbow.storage/v1alpha1/{plural}")["items"]]


def snapshot_ready(it, group, plural, name):
    path = f"/apis/{group}.storage.k8s.io/v1/namespaces/default/{plural}/{name}"

    def is_ready():
        status = it.api.call("GET", path).get("status", {})
        expect(status.get("readyToUse"), f"{status}")
        return True
    it.wait(is_ready, f"snapshot {name}")


def from_snapshot(name):
    return {"apiGroup": "snapshot.storage.k8s.io", "kind": "VolumeSnapshot", "name": name}


def grow(it, claim, size_bytes):
    it.api.patch("persistentvolumeclaims", claim, spec={"resources": {"requests": {"storage": f"{size_bytes // MIB}Mi"}}})
    spellings = (f"{size_bytes // MIB}Mi", str(size_bytes))
    it.wait(lambda: it.api.get("persistentvolumeclaims", claim)["status"]["capacity"]["storage"] in spellings, f"growth of {claim}")


def expect_all_there(it, writer, claim, node):
    """Ends the writer. A new pod on that node must find every record that it acknowledged."""
    acknowledged = writer.delete().acknowledged
    expect(not writer.failure(), f"{writer.failure()}")
    [found] = it.records_in(node, claim)
    expect(0 < acknowledged <= found, f"{acknowledged} records were acknowledged, and {found} are there")


def problems_of(pod):
    """What `kubectl describe pod` shows of containers that have failed."""
    return "\n".join(state.get("terminated", {}).get("message", "")
                     for container in pod["status"].get("containerStatuses", []) for state in (container["state"], container["lastState"]))


# ---- installing ------------------------------------------------------------------------------------------------------------------------

def an_install_that_names_only_the_image_gives_a_pod_a_volume(it):
    if it.api.items("daemonsets", NAMESPACE):
        it.uninstall()
    began = time.monotonic()
    it.helm_apply({})
    writer = it.writer("first", "node-1", it.claim("first")).writes(1, limit_s=900)
    figure(f"helm install to the first write, in a guest: {time.monotonic() - began:.0f} s")
    it.wait_healthy("first", 3)
    expect(writer.shell("grep ' /first ' /proc/mounts").startswith("/dev/nvme"), "the pod's disk is not NVMe")
    it.wait(lambda: "csi.oxbow.storage" in it.lab.kubectl("get", "volumesnapshotclass", "oxbow"), "snapshot class", every_s=2)
    expect_all_there(it, writer, "first", "node-2")


def a_node_without_nvme_tcp_says_so_on_its_pod(it):
    if "node-3" in it.lab.guests() or os.path.exists("/sys/module/nvme_tcp"):
        return "every node has nvme-tcp"
    it.helm_apply({**it.usual_values(), "preflight": {"requireNvme": True}})
    it.wait(lambda: re.search(r"node-3 lacks the kernel module nvme-tcp.*Install it", problems_of(it.storage_pod("node-3")), re.DOTALL),
            "message about nvme-tcp", 900)


def helm_test_passes(it):
    said = it.lab.helm("test", "oxbow", "--namespace", NAMESPACE, "--timeout", "10m")
    expect(re.search(r"Phase:\s+Succeeded", said), said)


def a_disk_that_holds_something_is_refused_and_a_blank_one_becomes_a_pool(it):
    it.lab.shell("node-1", f"mkfs.ext4 -q -F {SPARE_DISK}")
    before = it.lab.shell("node-1", f"head -c 8M {SPARE_DISK} | sha256sum")
    it.helm_apply({**it.usual_values(), "pools": [{"name": "default"}, {"name": "spare", "disk": SPARE_DISK, "nodes": ["node-1"]}]})

    def is_reported():
        pod = it.storage_pod("node-1")
        said = problems_of(pod) + "".join(event["message"] for event in it.events(pod["metadata"]["name"], NAMESPACE))
        return SPARE_DISK in said and "ext4" in said
    it.wait(is_reported, "message about the file system on the storage pod", 900, 1)
    expect(it.lab.shell("node-1", f"head -c 8M {SPARE_DISK} | sha256sum") == before, "the disk was written to")
    it.lab.shell("node-1", f"/sbin/blkdiscard --force --zeroout {SPARE_DISK}")
    it.wait(lambda: any(p.get("path") == SPARE_DISK and p["health"] == "healthy" for p in shown(it, "oxbowpools")), "new pool", 900, 1)


def a_wrong_class_parameter_is_an_event_on_the_claim(it):
    it.writer("misspelled", "node-1", it.claim("misspelled", storage_class=it.storage_class("misspelled", locality="off")))
    it.wait(lambda: [e for e in it.events("misspelled") if '"locality" must be one of' in e["message"]], "event about the parameter")


# ---- volumes ---------------------------------------------------------------------------------------------------------------------------

def kubectl_shows_a_volume_and_the_command_finds_it_by_its_claim(it):
    it.writer("shown", "node-2", it.claim("shown")).writes()
    volume = it.wait_healthy("shown", 3)
    row = r"default/shown .* healthy +3/3 +node-2 +node-2 "
    it.wait(lambda: re.search(row, it.lab.kubectl("get", "oxbowvolumes")), "row of the volume", 60, 2)
    listed = it.lab.kubectl("get", "oxbow")
    for node in NODES:
        for row in (rf"oxbowreplica\S+ +default/shown +{node} .* in-sync", rf"oxbownode\S+/{node} +healthy",
                    rf"oxbowpool\S+ +{node} +healthy"):
            expect(re.search(row, listed), f"no {row} in:\n{listed}")
    expect(json.loads(it.command("volume", "show", "default/shown", "--json"))["id"] == volume["id"], "another volume was found")


def a_snapshot_of_a_volume_in_use_is_restored_on_another_node(it):
    if not lab_images.SIDECARS:
        return NO_SNAPSHOTS
    writer = it.writer("origin", "node-1", it.claim("origin")).writes()
    before = writer.acknowledged
    it.apply("snapshot.storage.k8s.io/v1", "VolumeSnapshot", "taken", spec={"source": {"persistentVolumeClaimName": "origin"}})
    snapshot_ready(it, "snapshot", "volumesnapshots", "taken")
    later = writer.writes(10).acknowledged
    [found] = it.records_in("node-2", it.claim("restored", dataSource=from_snapshot("taken")))
    expect(before <= found < later, f"the snapshot has {found} records: {before} were written before it, and {later} some time after")
    writer.expect_undisturbed()
    it.lab.kubectl("delete", "volumesnapshot", "taken")


def a_backup_program_gets_the_blocks_of_a_snapshot(it):
    """Through the address's certificate and the audience that the chart publishes, though at the pod's address."""
    if not lab_images.SIDECARS:
        return NO_SNAPSHOTS
    import grpc
    from google.protobuf.wrappers_pb2 import StringValue
    it.install(snapshots={"metadata": True})
    script = "echo x | dd of=/raw bs=4096 seek=256 conv=sync,notrunc oflag=direct"
    it.pod("raw", "node-1", ["sh", "-ec", script], it.claim("raw", volumeMode="Block")).finishes()
    it.apply("snapshot.storage.k8s.io/v1", "VolumeSnapshot", "raw", spec={"source": {"persistentVolumeClaimName": "raw"}})
    snapshot_ready(it, "snapshot", "volumesnapshots", "raw")
    service = it.wait(lambda: it.api.call("GET", "/apis/cbt.storage.k8s.io/v1beta1/snapshotmetadataservices/csi.oxbow.storage"), "service")
    it.apply("rbac.authorization.k8s.io/v1", "Role", "backup",
             rules=[{"apiGroups": ["snapshot.storage.k8s.io"], "resources": ["volumesnapshots"], "verbs": ["get"]}])
    it.apply("rbac.authorization.k8s.io/v1", "RoleBinding", "backup", roleRef={"kind": "Role", "name": "backup"},
             subjects=[{"kind": "ServiceAccount", "name": "default"}])
    token = it.lab.kubectl("create", "token", "default", f"--audience={service['spec']['audience']}").strip()
    endpoints = it.api.call("GET", f"/api/v1/namespaces/{NAMESPACE}/endpoints/oxbow-snapshot-metadata")["subsets"][0]
    request = b"".join(bytes([number << 3 | 2]) + StringValue(value=text).SerializeToString()[1:]
                       for number, text in enumerate((token, "default", "raw"), 1))
    with grpc.secure_channel(f"{endpoints['addresses'][0]['ip']}:{endpoints['ports'][0]['port']}",
                             grpc.ssl_channel_credentials(base64.b64decode(service["spec"]["caCert"])),
                             [("grpc.ssl_target_name_override", service["spec"]["address"].split(":")[0]),
                              ("grpc.enable_http_proxy", 0)]) as channel:
        allocated = channel.unary_stream("/snapshotmetadata.SnapshotMetadata/GetMetadataAllocated",
                                         response_deserializer=csi_test.messages()["GetMetadataResponse"].FromString)
        found = [(b.byte_offset, b.size_bytes) for m in allocated(request, timeout=120, wait_for_ready=True) for b in m.block_metadata]
    expect(found == [(MIB, 4096)], f"the snapshot's blocks are {found}")


def a_group_snapshot_splits_no_dependent_writes(it):
    """The writer appends each record to one volume and then to the other, without a rest. Their primaries are on different nodes."""
    if not lab_images.SIDECARS:
        return NO_SNAPSHOTS
    storage_class = it.storage_class("anywhere", replicas="3", locality="none")
    claims = [it.claim(name, "1Gi", storage_class, labels={"group": "pair"}) for name in ("pair-a", "pair-b")]
    writer = it.writer("pair", "node-1", *claims, rest_ms=0).writes()
    it.command("volume", "move", "default/pair-b", "--to", "node-3")
    expect(it.wait_healthy("pair-a", 3)["node"] != it.wait_healthy("pair-b", 3)["node"], "the volumes have one primary")
    it.apply("groupsnapshot.storage.k8s.io/v1", "VolumeGroupSnapshot", "pair",
             spec={"source": {"selector": {"matchLabels": {"group": "pair"}}}})
    snapshot_ready(it, "groupsnapshot", "volumegroupsnapshots", "pair")
    writer.expect_undisturbed()
    writer.delete()
    for member in it.api.call("GET", "/apis/snapshot.storage.k8s.io/v1/namespaces/default/volumesnapshots")["items"]:
        source = member["spec"]["source"]["persistentVolumeClaimName"]
        it.claim(f"restored-{source}", "1Gi", dataSource=from_snapshot(member["metadata"]["name"]))
    first, second = it.records_in("node-2", "restored-pair-a", "restored-pair-b")
    expect(0 < second <= first <= second + 1 < writer.acknowledged, f"of {writer.acknowledged} records, they have {first} and {second}")
    it.lab.kubectl("delete", "volumegroupsnapshot", "pair")


def a_volume_grows_and_changes_its_attributes_under_a_writer(it):
    writer = it.writer("changing", "node-1", it.claim("changing")).writes()
    grow(it, "changing", 512 * MIB)
    expect(int(writer.shell("df -m /changing").split()[-5]) > 400, "the file system has not grown")
    it.apply("storage.k8s.io/v1", "VolumeAttributesClass", "two-and-slow", driverName="csi.oxbow.storage",
             parameters={"replicas": "2", "iops": "5000"})
    it.api.patch("persistentvolumeclaims", "changing", spec={"volumeAttributesClassName": "two-and-slow"})
    it.wait(lambda: it.api.get("persistentvolumeclaims", "changing")["status"].get("currentVolumeAttributesClassName"), "new class")
    it.wait_healthy("changing", 2)
    limits = it.volume("changing", "node-1")["limits"]
    expect(limits["iops"] == 5000, f"the limits are {limits}")
    writer.expect_undisturbed()


def two_nodes_read_a_read_only_clone(it):
    writer = it.writer("origin", "node-1", it.claim("origin")).writes().delete()
    it.claim("many", access="ReadOnlyMany", dataSource={"kind": "PersistentVolumeClaim", "name": "origin"})
    readers = [it.pod(f"reader-{node}", node, SLEEP, "many", read_only=True).runs() for node in ("node-1", "node-2")]
    for reader in readers:
        expect(int(reader.shell("writer check /many/records").split()[1]) >= writer.acknowledged, f"{reader.name} lacks records")
        expect("Read-only" in reader.shell("touch /many/new 2>&1 || true"), f"{reader.name} can write")


def two_nodes_share_a_block_volume(it):
    """As in a live migration: the second pod starts while the first writes, and takes over."""
    it.claim("shared", access="ReadWriteMany", volumeMode="Block")
    first = it.pod("source", "node-1", ["writer", "100", "/shared"], "shared").writes()
    second = it.pod("target", "node-2", SLEEP, "shared").runs()
    before = first.read().acknowledged
    expect(int(second.shell("writer check /shared").split()[1]) >= before, "the second node does not see the first one's writes")
    second.shell("echo from-node-2 | dd of=/shared bs=4096 seek=60000 conv=sync,notrunc oflag=direct")
    seen = first.shell("dd if=/shared bs=4096 skip=60000 count=1 iflag=direct")
    expect(seen.startswith("from-node-2\n"), "the first node does not see the second one's write")
    first.expect_undisturbed()
    first.delete()
    expect(int(second.shell("writer check /shared").split()[1]) >= first.acknowledged, "records are missing")
    second.shell("dd if=/dev/zero of=/shared bs=4096 seek=60000 count=1 conv=notrunc oflag=direct")


# ---- day 2 -----------------------------------------------------------------------------------------------------------------------------

def an_upgrade_under_load_is_only_a_pause(it):
    single = it.storage_class("single", replicas="1")
    writers = {"replicated": it.writer("replicated", "node-1", it.claim("replicated")),
               "single": it.writer("single", "node-2", it.claim("single", storage_class=single))}
    for writer in writers.values():
        writer.writes()
    it.wait_healthy("replicated", 3)

    def attachments():
        return {(a["metadata"]["uid"], a["status"]["attached"]) for a in it.api.items("volumeattachments")}
    attached, pods = attachments(), {node: it.storage_pod(node)["metadata"]["uid"] for node in NODES}
    old, it.image = it.image, "oxbow.test/oxbow:next"
    try:
        for node in NODES:
            it.lab.shell(node, f"ctr -n k8s.io images tag --force {old} {it.image}")
        it.install()
    finally:
        it.image = old
    expect(all(it.storage_pod(node)["metadata"]["uid"] != pods[node] for node in NODES), "a storage pod was not replaced")
    expect(attachments() == attached, "a volume was detached")
    it.wait_healthy("replicated", 3)
    for claim, writer in writers.items():
        writer.expect_undisturbed()
        figure(f"longest pause of the {claim} volume during helm upgrade: {writer.longest_s():.1f} s")
        expect_all_there(it, writer, claim, "node-2")


def volumes_keep_serving_while_the_api_server_is_down(it):
    writer = it.writer("unmanaged", "node-1", it.claim("unmanaged")).writes()
    before, since = it.wait_healthy("unmanaged", 3), len(writer.read().times_ms)
    it.lab.stop("kube-apiserver")
    until = time.monotonic() + 60  # every lease ends in that time
    while time.monotonic() < until:
        writer.writes()
    it.lab.start("kube-apiserver")
    it.lab.wait_for_api()
    it.writer("later", "node-2", it.claim("later")).writes(limit_s=600)
    expect(it.wait_healthy("unmanaged", 3)["node"] == before["node"], "the outage moved the primary")
    writer.expect_undisturbed()
    figure(f"longest pause during the outage of the API server: {writer.longest_s(since):.1f} s")


def drain(it, node, limit, is_guarded=True):
    if is_guarded:
        it.wait(lambda: lab_oxbow.is_ready(it.api.get("pods", f"oxbow-guard-{node}", NAMESPACE)), "guard of the node")
    command = [it.lab.path("bin/kubectl"), "drain", node, "--ignore-daemonsets", "--delete-emptydir-data", f"--timeout={limit}"]
    return subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)


def a_drain_moves_the_pod_and_the_primary(it):
    name = it.stateful_writer("drained", it.claim("drained"))
    old = it.scheduled(name).writes()
    expect(it.wait_healthy("drained", 3)["node"] == old.node, "the primary is not on the pod's node")
    done = drain(it, old.node, "10m")
    expect(done.returncode == 0, done.stdout)
    expect(it.volume("drained")["node"] != old.node, "the drain ended before the primary had moved")
    new = it.scheduled(name, but=old).writes()
    expect(new.node != old.node, "the pod is still on the drained node")
    expect(new.found[0] >= old.read().acknowledged, f"{old.acknowledged} records were acknowledged, and {new.found} are there")


def a_drain_waits_while_the_node_has_the_last_replica(it):
    it.writer("last", "node-1", it.claim("last", storage_class=it.storage_class("single", replicas="1"))).writes().delete()
    done = drain(it, "node-1", "45s")
    expect(done.returncode != 0 and "disruption budget" in done.stdout, done.stdout)
    it.wait(lambda: [n for n in shown(it, "oxbownodes") if n["state"] == "DrainBlocked" and "default/last" in n["reason"]], "reason")
    it.command("volume", "set", "default/last", "--replicas", "2")
    done = drain(it, "node-1", "10m")
    expect(done.returncode == 0, done.stdout)
    it.lab.stop("node-1")
    expect(it.records_in("node-2", "last")[0] >= 3, "records are missing")


def the_pod_of_a_dead_node_runs_elsewhere_with_its_data(it):
    name = it.stateful_writer("survivor", it.claim("survivor"))
    old = it.scheduled(name).writes()
    it.wait_healthy("survivor", 3)
    began = time.monotonic()
    it.lab.stop(old.node)
    new = it.scheduled(name, but=old).writes(1, limit_s=600)
    figure(f"power cut to the pod's first write on another node: {time.monotonic() - began:.0f} s")
    expect(new.found[0] >= old.read().acknowledged, f"{old.acknowledged} records were acknowledged, and {new.found} are there")
    warning = rf"default/survivor is degraded: .*{old.node}.*: oxbow "
    it.wait(lambda: [e for e in it.events("survivor") if e["type"] == "Warning" and re.match(warning, e["message"])], "event on the claim")
    it.lab.start(old.node)
    it.wait_healthy("survivor", 3)
    new.expect_undisturbed()


def a_node_that_was_cut_off_cannot_write_when_it_returns(it):
    name = it.stateful_writer("fenced", it.claim("fenced"))
    old = it.scheduled(name).writes()
    it.wait_healthy("fenced", 3)
    it.lab.cable(old.node, False)
    new = it.scheduled(name, but=old).writes(20, limit_s=600)
    it.lab.cable(old.node, True)
    it.wait(lambda: it.lab.shell(old.node, "pidof writer || grep /dev/nvme /proc/mounts || ls /sys/class/nvme") == "",
            "end of the old pod and its disk", 600, 2)
    expect(new.found[0] >= old.read().acknowledged, f"the old pod wrote {old.acknowledged} records; the new one found {new.found}")
    it.wait_healthy("fenced", 3)
    new.expect_undisturbed()
    it.api.delete("statefulsets", "fenced")
    it.wait(lambda: not it.api.find("pods", name), "end of the pod")
    expect(it.records_in(old.node, "fenced")[0] >= new.read().acknowledged, "records are missing")


def a_deleted_node_is_removed_and_its_replacement_gets_the_replicas(it):
    it.install(removeNodesAfter="10s")
    writer = it.writer("kept", "node-1", it.claim("kept")).writes()
    it.wait_healthy("kept", 3)
    [old] = [node["id"] for node in it.ask("/v1/nodes")["nodes"] if node["name"] == "node-2"]
    it.lab.stop("node-2")
    it.api.delete("nodes", "node-2")
    it.wait(lambda: old not in [node["id"] for node in it.ask("/v1/nodes")["nodes"]], "removal of the node from Oxbow", 600, 1)
    it.wait(lambda: "node-2" not in [s["node"] for kind in ("oxbownodes", "oxbowpools", "oxbowreplicas") for s in shown(it, kind)],
            "end of the node's objects")
    it.lab.add("node-2")
    it.lab.wait_for_node("node-2")
    it.wait_healthy("kept", 3)
    writer.expect_undisturbed()
    expect_all_there(it, writer, "kept", "node-2")


def installing_again_resumes_a_writer(it):
    writer = it.writer("resumed", "node-1", it.claim("resumed")).writes()
    it.uninstall()
    it.install()
    writer.expect_undisturbed()
    it.wait_healthy("resumed", 3)
    expect_all_there(it, writer, "resumed", "node-2")


def installing_again_finds_the_data_without_any_of_oxbows_objects(it):
    """The namespace takes the metastore along. Only the claims and the nodes' disks are left."""
    writer = it.writer("found", "node-1", it.claim("found")).writes()
    it.wait_healthy("found", 3)
    writer.delete()
    it.wait(lambda: not it.api.items("volumeattachments"), "detach")
    it.uninstall()
    it.lab.kubectl("delete", "crd", *(f"oxbow{kind}.oxbow.storage" for kind in ("volumes", "replicas", "nodes", "pools")))
    it.lab.kubectl("delete", "namespace", NAMESPACE)
    it.install()
    it.wait_healthy("found", 3)
    expect(it.records_in("node-2", "found")[0] >= writer.acknowledged, "records are missing")


# ---- figures ---------------------------------------------------------------------------------------------------------------------------

def claims_are_mounted_one_by_one_and_a_hundred_at_once(it):
    seconds = []
    for i in range(5):
        began = time.monotonic()
        pod = it.writer(f"one-{i}", "node-1", it.claim(f"one-{i}")).writes(1)
        seconds.append(time.monotonic() - began)
        pod.delete()
    figure(f"claim and pod created to the first write, in a guest: median {statistics.median(seconds):.1f} s, best {min(seconds):.1f} s")
    storage_class, guests, began = it.storage_class("at-once", "Immediate", replicas="3"), it.lab.guests(), time.monotonic()
    claims = [it.claim(f"many-{i}", "16Mi", storage_class) for i in range(100)]
    it.wait(lambda: all(c["status"]["phase"] == "Bound" for c in it.api.items("persistentvolumeclaims")), "100 bound claims", 900, 1)
    bound_s = time.monotonic() - began
    script = 'for folder in /many-*; do echo $folder >$folder/name; done; cat /many-*/name'
    pods = [it.pod(f"many-{node}", node, ["sh", "-ec", script], *claims[i::len(guests)]) for i, node in enumerate(guests)]
    for pod in pods:
        pod.wait(lambda: pod.phase() != "Pending", "start", 1800)
    figure(f"100 claims at once: bound after {bound_s:.0f} s, and mounted in {len(guests)} guests after {time.monotonic() - began:.0f} s")
    expect(sorted(line for pod in pods for line in pod.finishes().lines) == sorted(f"/{claim}" for claim in claims), "a volume is missing")


def usage_of(it, node):
    """(CPU seconds so far, resident MiB that are not file cache, the time of that sample) of each container of Oxbow's on a node."""
    pods = it.api.call("GET", f"/api/v1/nodes/{node}/proxy/stats/summary")["pods"]
    return {(pod["podRef"]["name"], c["name"]): (c["cpu"]["usageCoreNanoSeconds"] / 1e9, c["memory"]["rssBytes"] / MIB,
                                                datetime.datetime.fromisoformat(c["cpu"]["time"]).timestamp())
            for pod in pods if pod["podRef"]["namespace"] == NAMESPACE for c in pod["containers"]}


def an_idle_cluster_writes_only_leases(it):
    it.pod("idle", "node-1", SLEEP, it.claim("idle")).runs()
    it.wait_healthy("idle", 3)
    audit = it.lab.path("audit.log").open(encoding="utf-8")

    def writes_in(seconds):
        audit.seek(0, os.SEEK_END)
        time.sleep(seconds)  # the measurement
        requests = [json.loads(line) for line in audit.readlines()[1:-1]]
        return collections.Counter(r["objectRef"]["resource"] for r in requests if r["verb"] not in ("get", "list", "watch")
                                   and r["user"]["username"].startswith(f"system:serviceaccount:{NAMESPACE}:"))
    # The file system's first writes reach the volume's usage late, and are rightly reported.
    it.wait(lambda: set(writes_in(30)) == {"leases"}, "half a minute in which only leases are written", 600)
    before = usage_of(it, "node-3")
    writes = writes_in(90)

    def newer_usage():
        """The kubelet samples an idle container only every minute or two."""
        now = usage_of(it, "node-3")
        return all(now[key][2] >= before[key][2] + 60 for key in before) and now
    after = it.wait(newer_usage, "new sample of every container", every_s=5)
    for pod in sorted({pod for pod, _ in after}):
        cores = sum((after[key][0] - before[key][0]) / (after[key][2] - before[key][2]) for key in after if key[0] == pod)
        mib = sum(after[key][1] for key in after if key[0] == pod)
        figure(f"idle {pod} on node-3: {cores * 100:.2f} % of a core, {mib:.0f} MiB")
    figure(f"API server writes in 90 idle seconds: {dict(writes)}")
    expect(set(writes) == {"leases"}, f"an idle cluster wrote {dict(writes)}")


# These two install the chart their own way.
FIRST_TESTS = [
    an_install_that_names_only_the_image_gives_a_pod_a_volume,
    a_node_without_nvme_tcp_says_so_on_its_pod,
]

TESTS = [
    helm_test_passes,
    a_wrong_class_parameter_is_an_event_on_the_claim,
    kubectl_shows_a_volume_and_the_command_finds_it_by_its_claim,
    a_snapshot_of_a_volume_in_use_is_restored_on_another_node,
    a_backup_program_gets_the_blocks_of_a_snapshot,
    a_group_snapshot_splits_no_dependent_writes,
    a_volume_grows_and_changes_its_attributes_under_a_writer,
    two_nodes_read_a_read_only_clone,
    two_nodes_share_a_block_volume,
    an_idle_cluster_writes_only_leases,
    a_drain_moves_the_pod_and_the_primary,
    a_drain_waits_while_the_node_has_the_last_replica,
    the_pod_of_a_dead_node_runs_elsewhere_with_its_data,
    a_node_that_was_cut_off_cannot_write_when_it_returns,
    volumes_keep_serving_while_the_api_server_is_down,
    a_deleted_node_is_removed_and_its_replacement_gets_the_replicas,
    an_upgrade_under_load_is_only_a_pause,
    installing_again_resumes_a_writer,
    installing_again_finds_the_data_without_any_of_oxbows_objects,
    claims_are_mounted_one_by_one_and_a_hundred_at_once,
    a_disk_that_holds_something_is_refused_and_a_blank_one_becomes_a_pool,
]


def repair(it):
    """Undoes what a test did to the lab."""
    it.lab.start("kube-apiserver")
    it.lab.wait_for_api()
    for node in NODES:
        it.lab.start(node)
        it.lab.cable(node, True)
        it.lab.wait_for_node(node)
        it.api.patch("nodes", node, spec={"unschedulable": None})
    if it.api.items("daemonsets", NAMESPACE) and lab_images.SIDECARS:
        it.lab.kubectl("delete", "volumesnapshots,volumegroupsnapshots", "--selector", TEST_LABEL, "--wait=false")


def on(it, test):
    def run():
        if test not in FIRST_TESTS:
            it.install()
        try:
            reason = test(it)
        except Exception:
            with contextlib.suppress(Broken):
                print(it.lab.kubectl("get", "pods,pvc,volumeattachments,oxbow", "--all-namespaces", "-o", "wide"), flush=True)
            raise
        finally:
            repair(it)
            it.clean_up()
        return reason
    run.__name__ = test.__name__
    return run


if __name__ == "__main__":
    with lab_oxbow.running_lab(guests=2) as running:
        print(f"The sidecars are {'those in ' + lab_images.SIDECARS if lab_images.SIDECARS else 'stand-ins'}.", flush=True)
        oxbow = lab_oxbow.Oxbow(running)
        sys.exit(harness.run_tests([on(oxbow, test) for test in FIRST_TESTS + TESTS], sys.argv[1:]))
