"""The pod that copies one claim to another, with deploy/image/oxbow-copy. It goes on while the user's laptop sleeps."""
from __future__ import annotations

from .cluster import Cluster, Failure, Object, Refused, path_of, say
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


def pod(shared: Object, name: str, copy_pass: str, source: str, destination: str, is_block: bool) -> Object:
    """Without a source it only mounts the destination."""
    claims = {role: claim for role, claim in (("from", source), ("to", destination)) if claim}
    container = dict(shared["spec"]["containers"][0])
    container["command"] = ["oxbow-copy", copy_pass, "/from", "/to"] if source else ["echo", "created"]
    if is_block:
        container["volumeDevices"] = [{"name": role, "devicePath": f"/{role}"} for role in claims]
    else:
        container["volumeMounts"] = [{"name": role, "mountPath": f"/{role}", "readOnly": role == "from"} for role in claims]
    volumes = [{"name": role, "persistentVolumeClaim": {"claimName": claim}} for role, claim in claims.items()]
    return {"metadata": {**shared["metadata"], "name": name}, "spec": {**shared["spec"], "containers": [container], "volumes": volumes}}


def wait(cluster: Cluster, namespace: str, name: str, title: str) -> None:
    """Shows the pod's progress until it has succeeded. Its destination is the claim of the same name."""
    def why_pending() -> str:
        now = cluster.get("pods", name, namespace)
        if now["status"]["phase"] != "Pending":
            return ""
        events = cluster.items("events", namespace, f"fieldSelector=involvedObject.name={name},type=Warning")
        events = [e for e in events if e["involvedObject"]["kind"] != "Pod" or e["involvedObject"].get("uid") == now["metadata"]["uid"]]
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
