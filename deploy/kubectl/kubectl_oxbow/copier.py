"""The pod that copies one claim to another, with deploy/image/oxbow-copy. It goes on while the user's laptop sleeps."""
from __future__ import annotations

import contextlib
import re

from .cluster import CLAIMS, Cluster, Failure, Object, Refused, name_of, path_of, say
from .hold import EXEMPT, has_ended


def template(storage_pod: Object, hold: str, node: str, label: Object | None) -> Object:
    """What all copying pods of an adoption share. It meets the Pod Security Standard "baseline".

    `label` is the application's SELinux label. With another, the mount would relabel the files under it.
    """
    storage = storage_pod["spec"]
    spec = {
        "restartPolicy": "Never", "automountServiceAccountToken": False, "enableServiceLinks": False, "terminationGracePeriodSeconds": 1,
        "dnsPolicy": "Default", "nodeSelector": storage.get("nodeSelector"), "tolerations": storage.get("tolerations"),
        "securityContext": {"runAsUser": 0, "runAsGroup": 0, "seLinuxOptions": label, "seccompProfile": {"type": "RuntimeDefault"}},
        "containers": [{
            "name": "copy", "image": next(c["image"] for c in storage["containers"] if c["name"] == "daemon"),
            "imagePullPolicy": "IfNotPresent",  # the node has it, and this namespace may lack the registry's Secret
            "terminationMessagePolicy": "FallbackToLogsOnError",
            "securityContext": {"allowPrivilegeEscalation": False, "capabilities": {
                "drop": ["ALL"], "add": ["CHOWN", "DAC_OVERRIDE", "FOWNER", "FSETID", "MKNOD", "SETFCAP"]}}}]}
    if node:  # not by nodeName, since only the scheduler gets a waiting claim provisioned
        term = {"matchFields": [{"key": "metadata.name", "operator": "In", "values": [node]}]}
        spec["affinity"] = {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [term]}}}
        spec["tolerations"] = [{"operator": "Exists"}]
    # A service mesh's sidecar would never end.
    return {"metadata": {"labels": {"sidecar.istio.io/inject": "false"}, "annotations": {EXEMPT: hold, "linkerd.io/inject": "disabled"}},
            "spec": spec}


def pod(shared: Object, name: str, copy_pass: str, source: str, destination: str, is_block: bool, digest: str) -> Object:
    """Without a source it only mounts the destination. `digest` is the old volume's, or empty."""
    claims = {role: claim for role, claim in (("from", source), ("to", destination)) if claim}
    container = dict(shared["spec"]["containers"][0])
    container["command"] = ["oxbow-copy", copy_pass, "/from", "/to"] if source else ["echo", "created"]
    if copy_pass in ("check", "back"):
        container["command"].append(digest or "unknown")
    if is_block:
        container["volumeDevices"] = [{"name": role, "devicePath": f"/{role}"} for role in claims]
    else:
        container["volumeMounts"] = [{"name": role, "mountPath": f"/{role}", "readOnly": role == "from" or copy_pass == "check"}
                                     for role in claims]
    volumes = [{"name": role, "persistentVolumeClaim": {"claimName": claim}} for role, claim in claims.items()]
    return {"metadata": {**shared["metadata"], "name": name}, "spec": {**shared["spec"], "containers": [container], "volumes": volumes}}


def pass_of(copying: Object) -> str:
    return copying["spec"]["containers"][0]["command"][1] if copying else ""


def report_of(cluster: Cluster, ended: Object) -> str:
    """The end of its output. The status has less of it than the log, but needs no kubelet."""
    with contextlib.suppress(Refused):
        log = cluster.send("GET", path_of("pods", name_of(ended), ended["metadata"]["namespace"]) + "/log?tailLines=250")
        if digest_in(log):
            return log.strip()
    ends = [ended["status"], *(c["state"].get("terminated", {}) for c in ended["status"].get("containerStatuses", []))]
    return "\n".join(end.get("message", "") for end in ends).strip()


def digest_in(report: str) -> str:
    """Of the old volume. Empty if the pod did not get so far."""
    return match[1] if (match := re.search(r"; digest ([0-9a-f]{32})\s*\Z", report)) else ""


def wait(cluster: Cluster, namespace: str, name: str, title: str) -> None:
    """Shows the pod's progress until it has succeeded. Its destination is the claim of the same name."""
    def why_pending() -> str:
        now = cluster.get("pods", name, namespace)
        if now["status"]["phase"] != "Pending":
            return ""
        events = cluster.items("events", namespace, f"fieldSelector=involvedObject.name={name},type=Warning")
        # The warnings of a bound claim may be long past. If one still keeps the pod from starting, the pod gets its own.
        claim = cluster.find(CLAIMS, name, namespace)
        pending = [item["metadata"]["uid"] for item in (now, claim) if item and item["status"]["phase"] == "Pending"]
        events = [event for event in events if event["involvedObject"].get("uid") in pending]
        latest = sorted(events, key=lambda event: event.get("lastTimestamp") or event.get("eventTime") or "")[-1:]
        return ": ".join([f"pod {namespace}/{name} has not started", *(event.get("message", "") for event in latest)])

    def last_line() -> str:
        try:
            return f"{title}: {cluster.send('GET', path_of('pods', name, namespace) + '/log?tailLines=1').strip() or 'starting'}"
        except Refused as why:
            return f"{title}: cannot read the progress: {why}"

    cluster.wait(why_pending)
    cluster.wait(lambda: "" if has_ended(cluster.get("pods", name, namespace)) else last_line(), is_limited=False)
    status = cluster.get("pods", name, namespace)["status"]
    if status["phase"] != "Succeeded":
        ends = [status, *(c["state"].get("terminated", {}) for c in status.get("containerStatuses", []))]
        causes = " ".join(end.get(key, "") for end in ends for key in ("reason", "message"))
        raise Failure(f"cannot copy {namespace}/{title}: {causes.strip()}")
    say(f"    {last_line()}")
