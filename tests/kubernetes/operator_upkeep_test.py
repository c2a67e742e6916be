#!/usr/bin/python3
"""The operator, with the chart's rights, collects leftovers, keeps pods on Oxbow's nodes, and fills in CDI's profiles.

    tests/kubernetes/operator_upkeep_test.py [NAME ...]
"""
import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import harness  # noqa: E402
from attach import attach_test  # noqa: E402
from harness import expect, new_id, wait_until  # noqa: E402
from kubernetes import apiserver, operator_world  # noqa: E402
from kubernetes.csi_backup_test import SIZE, content, filled, from_handle, restored  # noqa: E402
from kubernetes.csi_test import DISK, Driver, create  # noqa: E402
from kubernetes.operator_world import CONTAINERS, DRIVER, GROUP, wait, world  # noqa: E402

SERVER = None
NODE_LABEL, POOL_LABEL = "topology.csi.oxbow.storage/node", "oxbow.storage/storage-node"
PROFILES = "/apis/cdi.kubevirt.io/v1beta1/storageprofiles"


def hidden_volumes_that_nothing_needs_go_to_the_trash_and_no_others():
    with world(SERVER, "leftovers") as w:
        node = w.nodes[0]
        it = Driver(node.directory, node, attach_test.Host(node.directory, node.socket))
        it.start()
        w.stack.callback(it.kill)
        node.oxbow("cluster", "set", "--trash-for", "0")
        node.oxbow("target", "add", "t", f"file://{w.directory}/backups", "--no-encrypt")

        def names():
            return {v["name"] for v in node.api.volumes()}

        def restore_begin(request_name):
            before, request = names(), from_handle(f"backup://t/{source}@b", request_name)
            expect(it.refused(it.controller, "CreateVolume", **request)[0] == "ABORTED", "the restore has ended")
            return request, (names() - before).pop()

        def deleted_make(name):
            volume_id = create(it, name, SIZE, how=DISK).volume_id
            node.oxbow("snapshot", "create", name, "mine")
            it.controller("DeleteVolume", volume_id=volume_id)
            return f"csi-deleted-{volume_id}"

        source = create(it, f"pvc-{new_id()}", SIZE, how=DISK).volume_id  # no Kubernetes object names it
        data = filled(node, node.api.volume(source)["name"])
        node.oxbow("backup", "create", source, "b", "--wait")
        node.oxbow("volume", "create", f"csi-creating-{new_id()}", "--size=1M", "--replicas=1")
        claim = SERVER.call("POST", "/api/v1/namespaces/leftovers/persistentvolumeclaims", {
            "metadata": {"name": "waits"}, "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "17Mi"}}}})
        deleted_make("held")
        node.oxbow("job", "throttle", "64K")
        awaited, _ = restore_begin(f"pvc-{claim['metadata']['uid']}")
        kept = names()
        gone = {restore_begin(f"pvc-{new_id()}")[1], released := deleted_make("released")}
        node.oxbow("job", "throttle", "0")
        node.oxbow("snapshot", "delete", f"{released}@mine", "--yes")
        wait(lambda: gone <= {o["metadata"]["name"] for o in w.items(f"{GROUP}/oxbowvolumes")}, "an object for each leftover")

        wait(lambda: "operator.leftover_kept" in w.log("operator-n0"), "a look at a leftover")
        expect(names() == kept | gone, f"without a trash, {(kept | gone) - names()} were deleted")
        node.oxbow("cluster", "set", "--trash-for", "1d")
        wait_until(lambda: not names() & gone, "the end of the leftovers", 180, 1)
        expect(names() == kept, f"{kept - names()} were deleted")
        expect(all(name in node.text("trash", "list") for name in gone), node.text("trash", "list"))
        restored(it, awaited)
        expect(content(node, awaited["name"]) == data, "the claim that waited has other data")


def a_pod_goes_only_to_a_node_with_oxbow_unless_that_could_strand_it():
    with world(SERVER, "affinity") as w:
        w.stack.enter_context(operator_world.process(f"{w.directory}/scheduler.log", f"{apiserver.PROGRAMS}/kube-scheduler",
                                                     f"--kubeconfig={SERVER.kubeconfig}", "--leader-elect=false", "--secure-port=0"))

        def has_affinity(claim):
            return "nodeAffinity" in SERVER.call("GET", f"/api/v1/persistentvolumes/pvc-affinity-{claim}")["spec"]

        def pod_place(name, node):
            w.patch(f"/api/v1/nodes/{node}/status", {"status": {"capacity": {"pods": "100"}, "allocatable": {"pods": "100"}}})
            w.node_set(node, {"place": name})
            path = "/api/v1/namespaces/affinity/pods"
            SERVER.call("POST", path, {"metadata": {"name": name}, "spec": {
                "nodeSelector": {"place": name}, "containers": CONTAINERS,
                "volumes": [{"name": "v", "persistentVolumeClaim": {"claimName": "a"}}]}})

            def outcome():
                pod = SERVER.call("GET", f"{path}/{name}")
                return pod["spec"].get("nodeName") or ("PersistentVolume's node affinity" in str(pod["status"]) and "refused")
            return wait(outcome, f"the scheduler's answer for {name}")

        # Each claim_make waits for a pass, so the pass that showed the claim before it has ended.
        w.claim_make("a", "p0")
        w.claim_make("b", "p0")
        expect(not has_affinity("a"), "no node has the label")
        w.node_set("n1", annotations={"csi.volume.kubernetes.io/nodeid": f'{{"{DRIVER}":"n1"}}'})
        w.node_set("n0", {NODE_LABEL: "n0"})
        w.claim_make("c", "p0")
        w.claim_make("d", "p0")
        expect(not has_affinity("a"), "the driver of n1 has no topology")
        w.node_set("n1", {NODE_LABEL: "n1", "karpenter.sh/nodepool": "default"})
        w.claim_make("e", "p0")
        w.claim_make("f", "p0")
        expect(not has_affinity("a"), "Karpenter would start no node for the pod")

        w.node_set("n1", {POOL_LABEL: "true"})
        wait(lambda: all(map(has_affinity, "abcdef")), "the affinity of the claims that exist")
        w.claim_make("new", "p0")
        wait(lambda: has_affinity("new"), "the affinity of a new claim")
        w.patch("/api/v1/namespaces/affinity/persistentvolumeclaims/a",
                {"metadata": {"annotations": {"pv.kubernetes.io/bind-completed": "yes"}}})
        w.node_register("plain")
        expect(pod_place("first", "plain") == "refused", "a pod went to a node without Oxbow")
        expect(pod_place("second", "n0") == "n0", "a node with only the label of 0.4.0 was refused")


def cdis_empty_profiles_of_all_of_oxbows_classes_are_filled_in():
    with world(SERVER, "profiles") as w:
        schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
        SERVER.call("POST", "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", {
            "metadata": {"name": "storageprofiles.cdi.kubevirt.io"},
            "spec": {"group": "cdi.kubevirt.io", "scope": "Cluster", "names": {"kind": "StorageProfile", "plural": "storageprofiles"},
                     "versions": [{"name": "v1beta1", "served": True, "storage": True, "schema": schema}]}})
        SERVER.kubectl("wait", "--for=condition=Established", "crd/storageprofiles.cdi.kubevirt.io", "--timeout=120s")
        own = {"claimPropertySets": [{"accessModes": ["ReadWriteOnce"], "volumeMode": "Filesystem"}]}
        for name, driver, spec in (("a-foreign", "other", {}), ("a-filled", DRIVER, own), ("oxbow", DRIVER, {"cloneStrategy": "copy"}),
                                   ("protected", DRIVER, {})):
            SERVER.call("POST", PROFILES, {"apiVersion": "cdi.kubevirt.io/v1beta1", "kind": "StorageProfile", "metadata": {"name": name},
                                           "spec": spec, "status": {"provisioner": driver}})
        wait(lambda: SERVER.call("GET", f"{PROFILES}/protected")["spec"], "a filled profile")
        specs = {p["metadata"]["name"]: p["spec"] for p in w.items(PROFILES)}
        expect((specs["a-foreign"], specs["a-filled"]) == ({}, own), f"{specs}")
        for name, strategy in (("oxbow", "copy"), ("protected", "csi-clone")):
            expect((specs[name]["cloneStrategy"], specs[name]["claimPropertySets"][0])
                   == (strategy, {"accessModes": ["ReadWriteMany"], "volumeMode": "Block"}), f"{specs}")
        expect("storageprofiles" not in w.log("operator-n0"), "it complained of a cluster without CDI")


TESTS = [hidden_volumes_that_nothing_needs_go_to_the_trash_and_no_others, a_pod_goes_only_to_a_node_with_oxbow_unless_that_could_strand_it,
         cdis_empty_profiles_of_all_of_oxbows_classes_are_filled_in]

if __name__ == "__main__":
    with operator_world.control_plane() as SERVER:
        status = harness.run_tests(TESTS, sys.argv[1:])
    sys.exit(status)
