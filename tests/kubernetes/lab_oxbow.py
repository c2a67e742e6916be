"""Oxbow's chart in the lab, with the claims and pods that tests put on it."""
import contextlib
import glob
import json
import os
import signal
import sys
import tempfile

import harness
from harness import Broken, expect
from kubernetes import lab_cluster, lab_images
from kubernetes.lab_api import Refused

NAMESPACE = "oxbow"
SOCKET = "/var/lib/oxbow/oxbow.sock"
HOSTNAME = "kubernetes.io/hostname"
KERNEL_LABEL = "oxbow.test/kernel"
TEST_LABEL = "oxbow.test/made-by-test"


@contextlib.contextmanager
def running_lab(guests):
    """The lab that $OXBOW_LAB names, or a new one for the length of the block."""
    if os.environ.get("OXBOW_LAB"):
        yield lab_cluster.Lab(os.environ["OXBOW_LAB"]).enter()
        return
    if why := lab_cluster.why_not(guests):
        harness.skip(why)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    lab = lab_cluster.Lab(tempfile.mkdtemp(prefix="oxbow-lab.", dir=harness.SCRATCH))
    try:
        yield lab.up(guests, is_kept=False)
    finally:
        lab.down(f"{harness.ROOT}/build/test-logs/lab")


def is_ready(pod):
    return "deletionTimestamp" not in pod["metadata"] and \
        any(c["type"] == "Ready" and c["status"] == "True" for c in pod["status"].get("conditions", []))


class Oxbow:
    def __init__(self, lab, is_released=False):
        """This tree's chart and image, or those of 0.5.0."""
        self.lab, self.api, self.wait = lab, lab.api, lab.wait
        archive = lab_images.RELEASED_ARCHIVE if is_released else lab_images.OXBOW_ARCHIVE
        expect(os.path.exists(archive), f"{archive} does not exist: run make {'released-image' if is_released else 'image'}")
        self.chart = lab_images.RELEASED_CHART if is_released else lab_images.CHART
        self.image = lab_images.oxbow_name(archive)
        self.asked = "node-3"  # whose daemon answers, unless a call names another

    def usual_values(self):
        """A node on this machine's kernel may lack NVMe/TCP, and runs the controller's programs far more cheaply than a guest."""
        if len(self.lab.guests()) == len(lab_cluster.NODES):
            return {}
        guests = {"weight": 100, "preference": {"matchExpressions": [{"key": KERNEL_LABEL, "operator": "In", "values": ["guest"]}]}}
        return {"preflight": {"requireNvme": False}, "controller": {"replicas": 1, "nodeSelector": {KERNEL_LABEL: "host"}},
                "affinity": {"nodeAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": [guests]}}}  # for `helm test`

    def helm_apply(self, values):
        repository, tag = self.image.rsplit(":", 1)
        self.lab.path("values.json").write_text(json.dumps({"image": {"repository": repository, "tag": tag}, **values}))
        self.lab.helm("upgrade", "--install", "oxbow", self.chart, "--namespace", NAMESPACE, "--create-namespace",
                      "--values", str(self.lab.path("values.json")))

    def install(self, **values):
        """Or upgrade. Returns when every pod of the chart is up to date and ready."""
        self.helm_apply({**self.usual_values(), **values})
        self.wait(self.is_rolled_out, "readiness of the chart's pods", 1200, 1)

    def is_rolled_out(self):
        for daemons in self.api.items("daemonsets", NAMESPACE):
            status = daemons["status"]
            expect(status.get("observedGeneration") == daemons["metadata"]["generation"] and
                   status.get("updatedNumberScheduled") == status["numberReady"] == status["desiredNumberScheduled"], f"{status}")
        for deployment in self.api.items("deployments", NAMESPACE):
            status = deployment["status"]
            expect(status.get("observedGeneration") == deployment["metadata"]["generation"] and
                   status.get("updatedReplicas") == status.get("readyReplicas") == status.get("replicas"), f"{status}")
        return True

    def uninstall(self):
        self.lab.helm("uninstall", "oxbow", "--namespace", NAMESPACE)
        self.wait(lambda: not self.api.items("pods", NAMESPACE, fieldSelector="status.phase=Running"), "end of the chart's pods")

    def storage_pod(self, node):
        pods = self.api.items("pods", NAMESPACE, fieldSelector=f"spec.nodeName={node}")
        found = [p for p in pods if any(owner["kind"] == "DaemonSet" for owner in p["metadata"].get("ownerReferences", []))]
        expect(len(found) == 1, f"{node} has {len(found)} storage pods")
        return found[0]

    def command(self, *words, node=None):
        """Runs `oxbow` as the manual says."""
        pod = self.storage_pod(node or self.asked)["metadata"]["name"]
        return self.lab.kubectl("exec", "--namespace", NAMESPACE, pod, "--", "oxbow", *words)

    def ask(self, path, node=None):
        """A daemon's API, without the API server."""
        command = f"curl --silent --show-error --fail-with-body --unix-socket {SOCKET} http://oxbow{path}"
        return json.loads(self.lab.shell(node or self.asked, command))

    def volume(self, claim, node=None):
        return self.ask(f"/v1/volumes/{self.api.get('persistentvolumeclaims', claim)['spec']['volumeName']}", node)

    def wait_healthy(self, claim, replicas, node=None):
        def healthy_volume():
            volume = self.volume(claim, node)
            expect(volume["health"] == "healthy" and volume["status"]["in_sync"] == replicas, f"{volume['health']}: {volume['status']}")
            return volume
        return self.wait(healthy_volume, f"health of {claim} with {replicas} replicas", every_s=0.5)

    def events(self, name, namespace="default"):
        return self.api.items("events", namespace, fieldSelector=f"involvedObject.name={name}")

    def apply(self, api_version, kind, name, **content):
        metadata = {"name": name, "labels": {TEST_LABEL: "yes"}}
        self.lab.kubectl("apply", "-f", "-", text=json.dumps({"apiVersion": api_version, "kind": kind, "metadata": metadata, **content}))
        return name

    def storage_class(self, name, binding="WaitForFirstConsumer", **parameters):
        if not self.api.find("storageclasses", name):
            self.api.create("storageclasses", name, provisioner="csi.oxbow.storage", allowVolumeExpansion=True, volumeBindingMode=binding,
                            parameters=parameters)
        return name

    def claim(self, name, size="256Mi", storage_class="oxbow", access="ReadWriteOnce", labels=(), **spec):
        self.api.create("persistentvolumeclaims", name, metadata={"labels": {TEST_LABEL: "yes", **dict(labels)}}, spec={
            "storageClassName": storage_class, "accessModes": [access], "resources": {"requests": {"storage": size}}, **spec})
        return name

    def pod_spec(self, command, claims, nodes, read_only=False):
        """Each claim is at /CLAIM: a folder, or a block device."""
        is_block = {claim: self.api.get("persistentvolumeclaims", claim)["spec"]["volumeMode"] == "Block" for claim in claims}
        allowed = {"nodeSelectorTerms": [{"matchExpressions": [{"key": HOSTNAME, "operator": "In", "values": list(nodes)}]}]}
        return {
            "affinity": {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": allowed}},
            "automountServiceAccountToken": False, "hostNetwork": True, "terminationGracePeriodSeconds": 5,
            "volumes": [{"name": claim, "persistentVolumeClaim": {"claimName": claim, "readOnly": read_only}} for claim in claims],
            "containers": [{"name": "main", "image": lab_images.WORKLOAD, "imagePullPolicy": "Never", "command": command,
                            "volumeMounts": [{"name": claim, "mountPath": f"/{claim}"} for claim in claims if not is_block[claim]],
                            "volumeDevices": [{"name": claim, "devicePath": f"/{claim}"} for claim in claims if is_block[claim]]}]}

    def pod(self, name, node, command, *claims, read_only=False):
        spec = {**self.pod_spec(command, claims, [node], read_only), "restartPolicy": "Never"}
        return Pod(self, self.api.create("pods", name, metadata={"labels": {TEST_LABEL: "yes"}}, spec=spec))

    def writer(self, name, node, *claims, rest_ms=100):
        return self.pod(name, node, ["writer", str(rest_ms), *(f"/{claim}/records" for claim in claims)], *claims)

    def stateful_writer(self, name, claim, file="records"):
        """A writer that Kubernetes starts again on another guest. Returns the name of its pod."""
        labels, guests = {TEST_LABEL: "yes", "app": name}, filter(self.lab.is_guest, lab_cluster.MACHINES)
        self.api.create("statefulsets", name, metadata={"labels": labels}, spec={
            "selector": {"matchLabels": labels}, "serviceName": name,
            "template": {"metadata": {"labels": labels},
                         "spec": self.pod_spec(["writer", "100", f"/{claim}/{file}"], [claim], guests)}})
        return f"{name}-0"

    def scheduled(self, name, but=None):
        """The pod of that name, once it has a node and is not the pod `but`."""
        def found():
            pod = self.api.get("pods", name)
            return pod["spec"].get("nodeName") and (not but or pod["metadata"]["uid"] != but.uid) and Pod(self, pod)
        return self.wait(found, f"new pod {name}")

    def records_in(self, node, *claims):
        """How many records each claim has, verified by a new pod."""
        pod = self.pod(f"check-{claims[0]}", node, ["writer", "check", *(f"/{claim}/records" for claim in claims)], *claims)
        pod.finishes()
        pod.delete()
        return pod.found

    def clean_up(self):
        """Deletes what tests made, and waits until Oxbow has no volume left."""
        for plural in ("statefulsets", "pods", "persistentvolumeclaims"):
            for made in self.api.items(plural, labelSelector=TEST_LABEL):
                with contextlib.suppress(Refused):
                    self.api.delete(plural, made["metadata"]["name"])

        def is_empty():
            objects = self.api.items("pods", labelSelector=TEST_LABEL) + self.api.items("persistentvolumes")
            left = [made["metadata"]["name"] for made in objects] or [volume["name"] for volume in self.ask("/v1/volumes")["volumes"]]
            expect(not left, f"{len(left)} are left, such as {left[:3]}")
            return True
        self.wait(is_empty, "end of the pods and volumes", 900, 1)


class Pod:
    """Its output is read from the node's log files, which outlive the node's power and do not need the API server."""

    def __init__(self, oxbow, made):
        self.oxbow, self.api = oxbow, oxbow.api
        self.name, self.uid, self.node = made["metadata"]["name"], made["metadata"]["uid"], made["spec"].get("nodeName")
        self.lines, self.found, self.times_ms, self.acknowledged = [], [], [], 0
        self.log, self.partial = None, ""

    def read(self):
        """Takes in what it has printed since. Raises if the writer has failed."""
        if not self.log:
            paths = glob.glob(f"{self.oxbow.lab.directory}/node-*/log/pods/default_{self.name}_{self.uid}/main/0.log")
            if not paths:
                return self
            self.log = open(paths[0], encoding="utf-8", errors="replace")  # stays open: the kubelet deletes it with the pod
        *lines, self.partial = (self.partial + self.log.read()).split("\n")
        for text in (line.split(" ", 3)[3] for line in lines):
            self.lines.append(text)
            if text.startswith("found "):
                self.found.append(int(text.split()[1]))
            elif text.startswith("wrote "):
                self.acknowledged = int(text.split()[1])
                self.times_ms.append(int(text.split()[2]))
        return self

    def failure(self):
        return next((line for line in self.read().lines[-1:] if line.startswith("FAILED")), None)

    def wait(self, condition, what, limit_s=300):
        try:
            self.oxbow.wait(lambda: self.failure() or condition(), f"{what} of pod {self.name}", limit_s, 0.1)
        except Broken as late:
            raise Broken("\n".join([str(late), *(event.get("message", "") for event in self.oxbow.events(self.name))])) from None
        expect(not self.failure(), f"pod {self.name}: {self.failure()}")
        return self

    def writes(self, count=3, limit_s=300):
        """Waits until it has written that many more records."""
        before = len(self.read().times_ms)
        return self.wait(lambda: len(self.times_ms) >= before + count, "progress", limit_s)

    def phase(self):
        return self.api.get("pods", self.name)["status"]["phase"]

    def runs(self):
        return self.wait(lambda: self.phase() == "Running", "start")

    def finishes(self):
        self.wait(lambda: self.phase() in ("Succeeded", "Failed"), "end")
        expect(self.phase() == "Succeeded", f"pod {self.name} failed: {self.read().lines[-10:]}")
        return self.read()

    def expect_undisturbed(self):
        """It is the same pod, its container has never restarted, and it still writes."""
        self.writes()
        now = self.api.get("pods", self.name)
        expect(now["metadata"]["uid"] == self.uid, f"pod {self.name} was replaced")
        expect([c["restartCount"] for c in now["status"]["containerStatuses"]] == [0], f"pod {self.name} was restarted")

    def longest_s(self, since=0):
        """The longest time that a record took, from the record with that index in times_ms on."""
        return max(self.read().times_ms[since:]) / 1000

    def shell(self, script):
        return self.oxbow.lab.kubectl("exec", self.name, "--", "sh", "-c", script)

    def delete(self):
        self.read()
        self.api.delete("pods", self.name)
        self.oxbow.wait(lambda: not self.api.find("pods", self.name), f"end of pod {self.name}")
        return self.read()
