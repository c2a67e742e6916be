#!/usr/bin/python3
"""Kubernetes' own provisioner, attacher and resizer drive oxbow-csi from a real API server.
The test stands in for the scheduler and the volume controllers.

    OXBOW_SIDECARS=FOLDER tests/kubernetes/csi_sidecars_test.py

The sidecars are not packaged: build them from github.com/kubernetes-csi into that folder.
Also needs what tests/kubernetes/apiserver.py needs.
"""

import contextlib
import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from kubernetes import apiserver, csi_test  # noqa: E402
import harness  # noqa: E402
from harness import expect, wait_until  # noqa: E402
from kubernetes.csi_controller_test import three_nodes  # noqa: E402

FOLDER = os.environ.get("OXBOW_SIDECARS", "")
DRIVER, KEY = "csi.oxbow.storage", "topology.csi.oxbow.storage/node"
STORAGE, CLAIMS, MERGE = "/apis/storage.k8s.io/v1", "/api/v1/namespaces/default/persistentvolumeclaims", "application/merge-patch+json"
SIDECARS = {
    "csi-provisioner": (
        "--strict-topology",
        "--immediate-topology=false",
        "--extra-create-metadata",
        "--enable-capacity",
        "--capacity-ownerref-level=-1",
    ),
    "csi-attacher": ("--retry-interval-max=1s",),
    "csi-resizer": ("--handle-volume-inuse-error=false",),
}
LIMIT_S = 180


def install(api, nodes):
    """What the chart and the kubelets would create."""
    api.namespace("default")
    api.call("POST", f"{STORAGE}/csidrivers", {"metadata": {"name": DRIVER}, "spec": {"attachRequired": True, "storageCapacity": True}})
    api.call(
        "POST",
        f"{STORAGE}/storageclasses",
        {"metadata": {"name": "oxbow"}, "provisioner": DRIVER, "volumeBindingMode": "WaitForFirstConsumer"},
    )
    api.call(
        "POST",
        f"{STORAGE}/volumeattributesclasses",
        {"metadata": {"name": "gold"}, "driverName": DRIVER, "parameters": {"replicas": "3", "iops": "900"}},
    )
    for node in nodes:
        api.call("POST", "/api/v1/nodes", {"metadata": {"name": node.name, "labels": {KEY: node.name}}})
        api.call(
            "POST",
            f"{STORAGE}/csinodes",
            {"metadata": {"name": node.name}, "spec": {"drivers": [{"name": DRIVER, "nodeID": node.name, "topologyKeys": [KEY]}]}},
        )


def claim(api, name, node, access_mode, volume_mode):
    """Returns the name of its PersistentVolume, once it is bound."""
    notes = {"volume.kubernetes.io/selected-node": node, "volume.kubernetes.io/storage-provisioner": DRIVER}
    spec = {
        "storageClassName": "oxbow",
        "accessModes": [access_mode],
        "volumeMode": volume_mode,
        "resources": {"requests": {"storage": "32Mi"}},
    }
    volume = "pvc-" + api.call("POST", CLAIMS, {"metadata": {"name": name, "annotations": notes}, "spec": spec})["metadata"]["uid"]
    wait_until(lambda: volume in names(api, "/api/v1/persistentvolumes"), f"the volume of {name}", LIMIT_S, 0.2)
    api.call("PATCH", f"{CLAIMS}/{name}", {"spec": {"volumeName": volume}}, MERGE)
    api.call("PATCH", f"{CLAIMS}/{name}/status", {"status": {"phase": "Bound", "capacity": {"storage": "32Mi"}}}, MERGE)
    return volume


def names(api, path):
    return [item["metadata"]["name"] for item in api.call("GET", path)["items"]]


def claims_are_provisioned_attached_and_modified():
    with apiserver.apiserver_running() as api, three_nodes("--topology") as (it, nodes), contextlib.ExitStack() as stack:
        install(api, nodes)
        for name, flags in SIDECARS.items():
            process = api.spawn(
                "env", "NAMESPACE=default", f"{FOLDER}/{name}", f"--kubeconfig={api.kubeconfig}", f"--csi-address={it.socket}", *flags
            )
            stack.callback(process.wait)
            stack.callback(process.kill)

        def shown(volume):
            return it.daemon.api.call("GET", f"/v1/volumes/{volume}?home=true")

        def holders(volume):
            return sorted(holder["node"] for holder in shown(volume)["lease"]["holders"])

        def attach(volume, node, until="attached"):
            if f"{volume}-{node}" not in names(api, f"{STORAGE}/volumeattachments"):
                spec = {"attacher": DRIVER, "nodeName": node, "source": {"persistentVolumeName": volume}}
                api.call("POST", f"{STORAGE}/volumeattachments", {"metadata": {"name": f"{volume}-{node}"}, "spec": spec})
            wait_until(
                lambda: api.call("GET", f"{STORAGE}/volumeattachments/{volume}-{node}")["status"].get(until),
                f"{until} on {node}",
                LIMIT_S,
                0.2,
            )

        def detach(volume, node):
            api.call("DELETE", f"{STORAGE}/volumeattachments/{volume}-{node}")
            wait_until(
                lambda: f"{volume}-{node}" not in names(api, f"{STORAGE}/volumeattachments"), f"the detachment from {node}", LIMIT_S, 0.2
            )

        def capacities():
            return [c for c in api.call("GET", f"{STORAGE}/csistoragecapacities")["items"] if c.get("maximumVolumeSize", "0") != "0"]

        wait_until(lambda: len(capacities()) == 3, "a capacity for each node", LIMIT_S, 0.2)

        db = claim(api, "db", "n2", "ReadWriteOnce", "Filesystem")
        expect([copy["node"] for copy in shown(db)["mirror"]["copies"]] == ["n2"], f"{shown(db)['mirror']}")
        expect("nodeAffinity" not in api.call("GET", f"/api/v1/persistentvolumes/{db}")["spec"], "the volume ties its pod to a node")
        attach(db, "n2")
        attach(db, "n1", until="attachError")
        expect(holders(db) == ["n2"], f"{holders(db)}")

        api.call("PATCH", f"{CLAIMS}/db", {"spec": {"volumeAttributesClassName": "gold"}}, MERGE)
        wait_until(
            lambda: api.call("GET", f"{CLAIMS}/db")["status"].get("currentVolumeAttributesClassName") == "gold",
            "the new class",
            LIMIT_S,
            0.2,
        )
        wait_until(lambda: shown(db)["status"]["in_sync"] == 3, "three replicas", LIMIT_S, 0.2)
        expect(shown(db)["limits"]["iops"] == 900, f"{shown(db)['limits']}")

        vm = claim(api, "vm", "n0", "ReadWriteMany", "Block")
        for node in ("n0", "n1"):
            attach(vm, node)
        expect(holders(vm) == ["n0", "n1"], f"{holders(vm)}")
        detach(vm, "n0")
        expect(holders(vm) == ["n1"], f"{holders(vm)}")

        nodes[2].kill()
        detach(db, "n2")
        attach(db, "n1")
        expect(holders(db) == ["n1"], f"after its node died: {holders(db)}")
        nodes[2].start()


if __name__ == "__main__":
    if not FOLDER or not all(os.path.exists(f"{FOLDER}/{name}") for name in SIDECARS):
        harness.skip(f"set OXBOW_SIDECARS to a folder with {', '.join(SIDECARS)}, built from github.com/kubernetes-csi")
    if reason := csi_test.why_not():
        harness.skip(reason)
    sys.exit(harness.run_tests([claims_are_provisioned_attached_and_modified], sys.argv[1:]))
