"""What the operator's tests run in: a real API server, controller manager and kubectl, three daemons and two operators.
The operators have the definitions, the rights and the guard of the Helm chart.

A thread stands in for the kubelets and the attacher. It renews node Leases and reports pods as running, and starts nothing.
"""
import contextlib
import datetime
import functools
import json
import os
import subprocess
import threading

import clusters
import harness
from harness import GIB, MIB, ROOT, wait_until
from kubernetes import apiserver

OXBOW_CSI = os.path.join(os.path.dirname(harness.OXBOWD), "oxbow-csi")
DRIVER = "csi.oxbow.storage"
GROUP = "/apis/oxbow.storage/v1alpha1"
MERGE = "application/merge-patch+json"
NODE_LEASES = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases"
USER = "system:serviceaccount:oxbow:oxbow-controller"
FAIL_OVER_S = 20
LIMIT_S = 120
CONTAINERS = [{"name": "main", "image": "none"}]


def wait(condition, what):
    return wait_until(condition, what, LIMIT_S, every_s=0.25)


@contextlib.contextmanager
def process(log_path, *command, env=None):
    with open(log_path, "ab") as log:
        child = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, env=env)
    try:
        yield child
    finally:
        child.kill()
        child.wait()


@contextlib.contextmanager
def control_plane():
    """Shared by all tests, because it takes long to start."""
    with harness.scratch_dir() as directory:
        policy, audit_log = f"{directory}/policy.json", f"{directory}/audit.log"
        with open(policy, "w", encoding="ascii") as file:
            json.dump({"apiVersion": "audit.k8s.io/v1", "kind": "Policy", "omitStages": ["RequestReceived"],
                       "rules": [{"level": "Metadata", "users": [USER], "verbs": ["create", "update", "patch", "delete"]}]}, file)
        with apiserver.apiserver_running([f"--audit-policy-file={policy}", f"--audit-log-path={audit_log}"]) as server:
            server.audit_log = audit_log
            server.namespace("oxbow")
            chart = subprocess.run([f"{apiserver.PROGRAMS}/helm", "template", "oxbow", f"{ROOT}/deploy/helm/oxbow", "--namespace=oxbow",
                                    "--set=image.repository=oxbow", "--set=snapshots.enabled=false", "--kube-version=1.34.0"],
                                   capture_output=True, text=True, check=True).stdout.split("\n---\n")
            server.guard = next(part for part in chart if "\nkind: PodTemplate" in part)
            wanted = ("CustomResourceDefinition", "ServiceAccount", "Role", "ClusterRole", "ValidatingAdmissionPolicy")
            server.kubectl("apply", "--validate=strict", "-f-",
                           stdin="\n---\n".join(part for part in chart if any(f"\nkind: {kind}" in part for kind in wanted)))
            server.token_file = server.token("oxbow", "oxbow-controller")
            with process(f"{directory}/controllers.log", f"{apiserver.PROGRAMS}/kube-controller-manager",
                         f"--kubeconfig={server.kubeconfig}", "--leader-elect=false", "--secure-port=0",
                         "--controllers=disruption,garbagecollector,attachdetach,pvc-protection,pv-protection"):
                yield server


def node_make(server, namespace, directory, index):
    """Its metastore is in the API server too, so an outage of that hits both."""
    options = ("--copy-grace", "0.5", *server.flags(namespace), "--cluster-key-file", server.write("cluster-key", "k" * 48))
    return clusters.Node(directory, index, options=options, metastore="kubernetes")


class World:
    def __init__(self, server, directory, nodes, namespace):
        self.server, self.directory, self.nodes, self.namespace = server, directory, nodes, namespace
        self.stack = contextlib.ExitStack()
        self.kubelets = set()  # those that run
        self.operators = {}
        self.is_over = threading.Event()

    def items(self, path):
        return self.server.call("GET", path)["items"]

    def patch(self, path, body):
        return self.server.call("PATCH", path, body, MERGE)

    def kubelets_step(self):
        now = datetime.datetime.now(datetime.timezone.utc).strftime("%Y-%m-%dT%H:%M:%S.%fZ")
        for name in list(self.kubelets):
            self.patch(f"{NODE_LEASES}/{name}", {"spec": {"renewTime": now}})
        for pod in self.items("/api/v1/pods"):
            path = "/api/v1/namespaces/{namespace}/pods/{name}".format(**pod["metadata"])
            if pod["spec"].get("nodeName") not in self.kubelets:
                continue
            if "deletionTimestamp" in pod["metadata"]:
                self.server.call("DELETE", path, {"gracePeriodSeconds": 0, "preconditions": {"uid": pod["metadata"]["uid"]}})
            elif pod["status"]["phase"] == "Pending":
                self.patch(f"{path}/status", {"status": {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]}})
        for attachment in self.items("/apis/storage.k8s.io/v1/volumeattachments"):
            if not attachment["status"]["attached"]:
                self.patch(f"/apis/storage.k8s.io/v1/volumeattachments/{attachment['metadata']['name']}/status",
                           {"status": {"attached": True}})

    def kubelets_main(self):
        while not self.is_over.wait(1):
            with contextlib.suppress(OSError, apiserver.Refused):  # an outage, or an object that has just gone
                self.kubelets_step()

    def node_register(self, name):
        self.server.call("POST", "/api/v1/nodes", {"metadata": {
            "name": name, "annotations": {"volumes.kubernetes.io/controller-managed-attach-detach": "true"}},
            "status": {"conditions": [{"type": "Ready", "status": "True"}]}})
        with contextlib.suppress(apiserver.Refused):
            self.server.call("POST", NODE_LEASES, {"metadata": {"name": name}})
        self.kubelets.add(name)

    def operator_start(self, node):
        self.operators[node.name] = self.stack.enter_context(process(
            f"{self.directory}/operator-{node.name}.log", OXBOW_CSI, "--operator", f"--socket={node.socket}",
            "--guard-template=oxbow-guard", f"--pod-fail-over={FAIL_OVER_S}s", "--remove-nodes-after=3s",
            "--replace-marker=example.com/retire=now",
            *self.server.flags("oxbow", self.server.token_file),
            env={**os.environ, "POD_NAME": node.name}))

    def leader(self):
        leases = self.items("/apis/coordination.k8s.io/v1/namespaces/oxbow/leases?fieldSelector=metadata.name%3Doxbow-operator")
        return leases[0]["spec"].get("holderIdentity", "").split("_")[0] if leases else ""

    def claim_make(self, name, pools, mode="ReadWriteOnce"):
        """A volume with replicas in these pools, served by the first one's node, and bound to a claim."""
        node, pv = self.nodes[int(pools[1])], f"pvc-{self.namespace}-{name}"
        volume_id = clusters.volume_make(node, pools, pv, 32 * MIB)
        size, modes = {"storage": "32Mi"}, [mode]
        claims = f"/api/v1/namespaces/{self.namespace}/persistentvolumeclaims"
        claim = self.server.call("POST", claims, {"metadata": {"name": name},
                                                  "spec": {"accessModes": modes, "resources": {"requests": size}, "volumeName": pv}})
        self.server.call("POST", "/api/v1/persistentvolumes", {"metadata": {"name": pv}, "spec": {
            "accessModes": modes, "capacity": size, "csi": {"driver": DRIVER, "volumeHandle": volume_id},
            "claimRef": {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "namespace": self.namespace, "name": name,
                         "uid": claim["metadata"]["uid"]}}})
        self.patch(f"/api/v1/persistentvolumes/{pv}/status", {"status": {"phase": "Bound"}})
        self.patch(f"{claims}/{name}/status", {"status": {"phase": "Bound"}})
        wait(lambda: self.volume(name).get("health") == "healthy", f"a healthy OxbowVolume for {name}")
        wait(lambda: {f"n{pool[1]}" for pool in pools.split(",")} <= set(self.guards()), f"guards beside the replicas of {name}")
        return volume_id

    def node_add(self):
        node = self.stack.enter_context(harness.running(node_make(self.server, self.namespace, self.directory, len(self.nodes))))
        self.node_register(node.name)
        node.pool_make(GIB)
        self.nodes = [*self.nodes, node]
        return node

    def node_set(self, name, labels=None, annotations=None, taints=(), is_cordoned=False):
        """Labels and annotations are merged, and None removes one. A taint is KEY or KEY=VALUE."""
        taints = [{"key": t.partition("=")[0], "value": t.partition("=")[2], "effect": "NoSchedule"} for t in taints]
        self.patch(f"/api/v1/nodes/{name}", {"metadata": {"labels": labels or {}, "annotations": annotations or {}},
                                             "spec": {"taints": taints, "unschedulable": is_cordoned}})

    def oxbow_pods(self):
        return {p["metadata"]["name"]: p for p in self.items("/api/v1/namespaces/oxbow/pods")}

    def evictions_allowed(self, node):
        budgets = self.items(f"/apis/policy/v1/namespaces/oxbow/poddisruptionbudgets?fieldSelector=metadata.name%3Doxbow-guard-{node}")
        return budgets[0]["status"]["disruptionsAllowed"] if budgets else None

    def evict_all(self, node):
        """One round of a drain that does not cordon. True if the node has no pods left."""
        names = [name for name, pod in self.oxbow_pods().items() if pod["spec"].get("nodeName") == node]
        for name in names:
            with contextlib.suppress(apiserver.Refused):
                self.server.call("POST", f"/api/v1/namespaces/oxbow/pods/{name}/eviction",
                                 {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name}})
        return not names

    def replica_nodes(self, claim):
        statuses = (o["status"] for o in self.items(f"{GROUP}/oxbowreplicas"))
        return sorted(s["node"] for s in statuses if s.get("claim") == f"{self.namespace}/{claim}")

    def volume(self, claim):
        statuses = (o["status"] for o in self.items(f"{GROUP}/oxbowvolumes"))
        return next((s for s in statuses if s.get("claim") == f"{self.namespace}/{claim}"), {})

    def oxbow_nodes(self):
        return {o["metadata"]["name"]: o["status"] for o in self.items(f"{GROUP}/oxbownodes")}

    def wait_node(self, name, **wanted):
        try:
            wait(lambda: wanted.items() <= self.oxbow_nodes().get(name, {}).items(), f"OxbowNode {name} with {wanted}")
        except harness.Broken as late:
            raise harness.Broken(f"{late}: {self.oxbow_nodes()}") from None

    def guards(self):
        """The nodes whose guard runs and is counted by its budget."""
        budgets = self.items("/apis/policy/v1/namespaces/oxbow/poddisruptionbudgets")
        protected = {b["metadata"]["name"] for b in budgets if b["status"]["currentHealthy"]}
        return sorted(p["spec"]["nodeName"] for p in self.items("/api/v1/namespaces/oxbow/pods")
                      if p["status"]["phase"] == "Running" and p["metadata"]["name"] in protected)

    def events(self, name):
        return [e["reason"] for e in self.items(f"/api/v1/events?fieldSelector=involvedObject.name%3D{name}")]

    def drain(self, name):
        return self.stack.enter_context(process(
            f"{self.directory}/drain-{name}.log", f"{apiserver.PROGRAMS}/kubectl", f"--kubeconfig={self.server.kubeconfig}",
            f"--cache-dir={self.server.folder}/cache", "drain", name, "--ignore-daemonsets"))

    def log(self, name):
        with open(f"{self.directory}/{name}.log", encoding="utf-8") as file:
            return file.read()

    def writes(self):
        """All the operators' writes so far, as resource names."""
        with open(self.server.audit_log, encoding="utf-8") as file:
            return [json.loads(line)["objectRef"]["resource"] for line in file if line.endswith("\n")]

    def clear(self):
        for path in ("/api/v1/namespaces/oxbow/podtemplates", "/api/v1/namespaces/oxbow/pods", "/api/v1/namespaces/default/events",
                     "/apis/policy/v1/namespaces/oxbow/poddisruptionbudgets", "/apis/coordination.k8s.io/v1/namespaces/oxbow/leases",
                     f"/api/v1/namespaces/{self.namespace}/pods", f"/api/v1/namespaces/{self.namespace}/events", "/api/v1/nodes",
                     "/apis/storage.k8s.io/v1/volumeattachments", *(f"{GROUP}/oxbow{k}s" for k in ("node", "pool", "volume", "replica"))):
            self.server.call("DELETE", path, {"gracePeriodSeconds": 0})


@contextlib.contextmanager
def world(server, namespace):
    """The operator beside n0 leads, and the one beside n1 stands by."""
    server.namespace(namespace)
    with clusters.cluster(functools.partial(node_make, server, namespace)) as (directory, nodes):
        wait(lambda: clusters.all_are_alive(nodes), "heartbeats of all nodes")
        w = World(server, directory, nodes, namespace)
        server.kubectl("create", "-f-", stdin=server.guard)
        for node in nodes:
            w.node_register(node.name)
        kubelets = threading.Thread(target=w.kubelets_main)
        kubelets.start()
        try:
            with w.stack:
                w.operator_start(nodes[0])
                wait(lambda: w.leader() == "n0", "a leader")
                w.operator_start(nodes[1])
                wait(lambda: len(w.oxbow_nodes()) == 3, "an object for each node")
                yield w
        except Exception:
            for name in w.operators:
                print(f"---- the operator beside {name}\n{w.log(f'operator-{name}')}")
            raise
        finally:
            w.is_over.set()
            kubelets.join()
            w.clear()
