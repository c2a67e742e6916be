#!/usr/bin/python3
"""40 claims are backed up, the cluster is lost, and the same manifests bring them back, with one more chart value. Then once more.

    tests/kubernetes/lost_cluster_test.py

Each cluster has a real API server and volume binder, three daemons with their metastore in it, the operator, and the driver and the pod
oxbow-backups as the chart renders them. The provisioner is the lab's stand-in. No pod runs: the data goes through NBD.
"""
import contextlib
import functools
import json
import os
import random
import sys
import time

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
import harness  # noqa: E402
from attach import attach_test  # noqa: E402
from backup.backup_site import PASSPHRASE  # noqa: E402
from harness import MIB, expect, wait_until  # noqa: E402
from kubernetes import apiserver, chart_test, lab_sidecar  # noqa: E402
from kubernetes.chart_backups_test import NIGHTLY, applied  # noqa: E402
from kubernetes.csi_backup_test import content  # noqa: E402
from kubernetes.csi_test import Driver  # noqa: E402
from kubernetes.operator_world import DRIVER, OXBOW_CSI, control_plane, node_make, process  # noqa: E402

NAMESPACES = ("shop", "bank")
CLAIMS = [f"{namespace}/data-{i}" for namespace in NAMESPACES for i in range(20)]
SIZE = 4 * MIB
LIMIT_S = 600
MANIFESTS = json.dumps({"apiVersion": "v1", "kind": "List", "items": [
    {"apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "metadata": {"name": "three"}, "provisioner": DRIVER,
     "parameters": {"replicas": "3"}},
    *({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}} for name in NAMESPACES),
    *({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"namespace": claim.split("/")[0], "name": claim.split("/")[1]},
       "spec": {"storageClassName": "three", "accessModes": ["ReadWriteOnce"], "volumeMode": "Block",
                "resources": {"requests": {"storage": str(SIZE)}}}} for claim in CLAIMS)]})


class Provisioner(lab_sidecar.Controller):
    """Outside a pod, and run one round at a time."""

    def __init__(self, server, driver):
        self.api, self.ask = lab_sidecar.Api("127.0.0.1", server.port, server.ca_file, lambda: server.admin_token), driver.controller
        self.in_progress = {}
        lab_sidecar.FLAGS["extra-create-metadata"] = ""

    def attempt(self, function, *arguments):
        import grpc
        with contextlib.suppress(grpc.RpcError, lab_sidecar.Refused):  # the first is an event, and the second a repeat of it
            function(*arguments)

    def all_have_event(self, text):
        self.provision()
        events = self.api.items("events", None)
        return {"{namespace}/{name}".format(**e["involvedObject"]) for e in events if text in e["message"]} == set(CLAIMS)

    def all_are_bound(self):
        self.provision()
        return [c["status"]["phase"] for c in self.api.items("persistentvolumeclaims", None)] == ["Bound"] * len(CLAIMS)


@contextlib.contextmanager
def cluster(values):
    container = chart_test.containers(chart_test.rendered(values=values)["Deployment", "oxbow-controller"])["driver"]
    with (control_plane() as server, clusters.cluster(functools.partial(node_make, server, "oxbow"), alive=True) as (directory, nodes),
          process(f"{directory}/binder.log", f"{apiserver.PROGRAMS}/kube-controller-manager", f"--kubeconfig={server.kubeconfig}",
                  "--leader-elect=false", "--secure-port=0", "--controllers=persistentvolume-binder"),
          process(f"{directory}/operator.log", OXBOW_CSI, "--operator", f"--socket={nodes[0].socket}", "--remove-nodes-after=off",
                  *server.flags("oxbow", server.token_file), env={**os.environ, "POD_NAME": "operator"})):
        node, flags = nodes[0], container["command"][2:] + container.get("args", [])
        driver = Driver(node.directory, node, attach_test.Host(node.directory, node.socket), flags)
        driver.start()
        try:
            server.kubectl("apply", "-f-", stdin=MANIFESTS)
            yield node, driver, Provisioner(server, driver)
        finally:
            driver.kill()


def data_of(claim, life):
    return random.Random(f"{claim} {life}").randbytes(SIZE)


def live(values, life):
    """Checks the data of the life before, and backs up its own."""
    with cluster(values) as (node, driver, provisioner):
        if life:
            wait_until(lambda: provisioner.all_have_event("waits for its backup"), "claims that wait for the target", LIMIT_S, 0.5)
            expect(not node.api.volumes(), "volumes without a target")
        applied(node, values, {"phrase": {"passphrase": PASSPHRASE}})
        began = time.monotonic()
        if life:
            wait_until(lambda: provisioner.all_have_event("restoring"), "events that name the backups", LIMIT_S, 0.5)
            driver.kill()
            driver.start()
        wait_until(provisioner.all_are_bound, "bound claims", LIMIT_S, 0.5)
        print(f"    cluster {life + 1}: {len(CLAIMS)} claims bound in {time.monotonic() - began:.0f} s, at load {os.getloadavg()[0]:.0f}")
        for name, volume in provisioner.volumes().items():
            claim = "{namespace}/{name}".format(**volume["spec"]["claimRef"])
            expect(content(node, name) == (data_of(claim, life - 1) if life else bytes(SIZE)), f"{claim} differs in cluster {life + 1}")
            client = node.nbd_client(name)
            client.pwrite(data_of(claim, life), 0)
            client.shutdown()
        wait_until(lambda: sorted(v["claim"] or "" for v in node.api.volumes()) == sorted(CLAIMS), "named volumes", LIMIT_S, 0.5)
        node.oxbow("schedule", "run", "nightly", "--wait")


def the_same_manifests_bring_back_forty_claims_twice():
    with harness.scratch_dir() as folder:
        values = {"backups": {"targets": [{"name": "offsite", "url": f"file://{folder}", "passphraseSecret": "phrase"}]},
                  "schedules": [{**NIGHTLY, "allVolumes": True}]}
        live(values, 0)
        values["backups"]["targets"][0]["readOnly"] = False  # these are no rehearsals
        for life in (1, 2):
            live({**values, "restore": {"fromTarget": "offsite"}}, life)


if __name__ == "__main__":
    if not os.access(chart_test.HELM, os.X_OK):
        harness.skip("there is no helm: run tests/kubernetes/install (it needs micromamba), or name its folder in OXBOW_KUBERNETES")
    with chart_test.cleanup:
        result = harness.run_tests([the_same_manifests_bring_back_forty_claims_twice], sys.argv[1:])
    sys.exit(result)
