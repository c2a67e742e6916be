"""Stopping and starting the pods of some claims.

No workload is scaled, since GitOps, autoscalers and operators would scale it back. Instead an admission policy, the hold, refuses new pods
that use the claims, and new claims of their names. Then the pods are deleted. Once the hold is gone, their controllers create them again.
"""
from __future__ import annotations

import json
import time

from .cluster import CLAIMS, Cluster, Failure, Object, Refused, ignoring, is_ready, name_of, say

POLICIES, BINDINGS = "validatingadmissionpolicies", "validatingadmissionpolicybindings"
EXEMPT = "oxbow.storage/exempt-from"  # an annotation with the name of the hold that admits this object
STOPPED = "oxbow.storage/stopped"  # on the policy: the controllers of the deleted pods, and how many of those were ready


def claims_of(pod: Object) -> set[str]:
    return {v["persistentVolumeClaim"]["claimName"] for v in pod["spec"].get("volumes", []) if "persistentVolumeClaim" in v}


def has_ended(pod: Object) -> bool:
    return pod["status"]["phase"] in ("Succeeded", "Failed")


def controller_of(item: Object) -> str:
    """As KIND/NAME, or empty."""
    return next((f"{o['kind']}/{o['name']}" for o in item["metadata"].get("ownerReferences", []) if o.get("controller")), "")


def is_job(pod: Object) -> bool:
    return controller_of(pod).startswith("Job/")


def application_pods(cluster: Cluster, namespace: str) -> list[Object]:
    return [pod for pod in cluster.items("pods", namespace) if EXEMPT not in pod["metadata"].get("annotations", {})]


def check_restartable(pods: list[Object]) -> None:
    for pod in pods:
        if not has_ended(pod) and not controller_of(pod):
            raise Failure(f"pod {pod['metadata']['namespace']}/{name_of(pod)} has no controller that would start it again. "
                          "Delete it first, and create it again afterwards")


def describe(pods: list[Object]) -> str:
    return ", ".join(f"{'deletes finished' if has_ended(pod) else 'waits for' if is_job(pod) else 'restarts'} pod {name_of(pod)}"
                     for pod in pods) or "no pod to stop"


class Hold:
    """Every method may be repeated, also after a kill. The first claim is in `namespace`; others may be elsewhere."""

    def __init__(self, cluster: Cluster, name: str, namespace: str, claims: list[Object]) -> None:
        self.cluster, self.name, self.namespace = cluster, name, namespace
        self.claims = [name_of(claim) for claim in claims]
        self.titles = [f"{claim['metadata'].get('namespace', namespace)}/{name_of(claim)}" for claim in claims]
        self.namespaces = sorted({title.partition("/")[0] for title in self.titles})
        # Like a real claim, so that no other policy refuses it first.
        self.trial = {"metadata": {"name": self.claims[0], "labels": claims[0]["metadata"].get("labels")}, "spec": claims[0]["spec"]}

    def pods(self) -> list[Object]:
        return [pod for namespace in self.namespaces for pod in application_pods(self.cluster, namespace)
                if any(f"{namespace}/{claim}" in self.titles for claim in claims_of(pod))]

    def is_enforced(self) -> bool:
        """The API server takes about a second to notice a policy. Policies are asked before quotas and before the name is looked up."""
        try:
            self.cluster.create(CLAIMS, self.trial, self.namespace, is_trial=True)
        except Refused as why:
            if why.status >= 500 or why.status == 429:
                raise
            return self.name in str(why)  # only the message says which policy refused
        return False

    def policy(self, command: str, pods: list[Object]) -> Object:
        def is_held(name: str) -> str:
            return f"request.namespace + '/' + {name} in {json.dumps(self.titles)}"

        controllers = {namespace: sorted({controller_of(pod) for pod in pods if pod["metadata"]["namespace"] == namespace})
                       for namespace in self.namespaces}
        stopped = {"controllers": controllers.pop(self.namespace), "elsewhere": controllers,
                   "ready": sum(is_ready(p) and not is_job(p) for p in pods)}
        mounted = "v.?persistentVolumeClaim.?claimName.orValue('')"
        return {
            "metadata": {"name": self.name, "annotations": {STOPPED: json.dumps(stopped)}},
            "spec": {
                "matchConstraints": {
                    "namespaceSelector": {"matchExpressions": [
                        {"key": "kubernetes.io/metadata.name", "operator": "In", "values": self.namespaces}]},
                    "resourceRules": [{"apiGroups": [""], "apiVersions": ["v1"], "resources": ["pods", CLAIMS], "operations": ["CREATE"]}]},
                "validations": [{
                    "reason": "Forbidden",
                    "message": f"`{command}` is working on this claim. If that command was interrupted, repeat it.",
                    "expression": f"object.metadata.?annotations[?'{EXEMPT}'].orValue('') == '{self.name}' || "
                                  "!(request.kind.kind == 'Pod' ? dyn(object.spec).?volumes.orValue([]).exists(v, "
                                  f"{is_held(mounted)}) : {is_held('object.metadata.name')})"}]}}

    def stop_pods(self, command: str) -> None:
        """Afterwards no pod refers to the claims. Even one that has ended would keep a claim from being deleted."""
        def obstacle() -> str:
            pods = self.pods()
            check_restartable(pods)
            for pod in pods:
                if is_job(pod) and not has_ended(pod):  # its deletion would count as the job's failure
                    return f"pod {name_of(pod)} of {controller_of(pod)} has not finished"
            for pod in pods:
                self.cluster.delete("pods", pod)
            return ", ".join(f"pod {name_of(pod)} is still stopping" for pod in pods)

        with ignoring(409):
            self.cluster.create(POLICIES, self.policy(command, self.pods()))
        with ignoring(409):
            self.cluster.create(BINDINGS, {"metadata": {"name": self.name},
                                           "spec": {"policyName": self.name, "validationActions": ["Deny"]}})
        self.cluster.wait(lambda: "" if self.is_enforced() else f"the admission policy {self.name} is not enforced")
        if self.pods():
            say("  stopping the pods")
            self.cluster.wait(obstacle)

    def start_pods(self, waits_until_ready: bool = True, last_words: str = "") -> None:
        """`last_words` come before the policy goes, so a user who has not seen them can count on its record."""
        def obstacle() -> str:
            ready = sum(map(is_ready, self.pods()))
            return f"{ready} of {stopped['ready']} pods are ready" if ready < stopped["ready"] else ""

        self.cluster.delete(BINDINGS, self.cluster.find(BINDINGS, self.name))
        policy = self.cluster.find(POLICIES, self.name)
        if not policy:
            return
        self.cluster.wait(lambda: f"the admission policy {self.name} is still enforced" if self.is_enforced() else "")
        stopped = json.loads(policy["metadata"]["annotations"][STOPPED])
        for namespace, controllers in {self.namespace: stopped["controllers"], **stopped.get("elsewhere", {})}.items():
            for kind, _, name in (controller.partition("/") for controller in controllers):
                if kind in ("DaemonSet", "ReplicaSet", "StatefulSet"):  # any change ends their back-off, which grows to 17 minutes
                    with ignoring(404):
                        self.cluster.patch(f"{kind.lower()}s", name, namespace,
                                           metadata={"annotations": {"oxbow.storage/started": str(time.time())}})
        if waits_until_ready and stopped["ready"]:
            say("  starting the pods")
            try:
                self.cluster.wait(obstacle)
            except Failure as why:  # a repeat must get past this, since the workload may have been scaled down
                self.cluster.delete(POLICIES, policy)
                raise Failure(f"the data is in place, but {why}. See: kubectl -n {self.namespace} get pods") from None
        if last_words:
            say(last_words)
        self.cluster.delete(POLICIES, policy)
