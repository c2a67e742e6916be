"""The user's cluster, reached through their own kubectl: the Kubernetes API, and the `oxbow` command in a storage pod."""
from __future__ import annotations

import contextlib
import decimal
import http.client
import json
import math
import os
import re
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from typing import Any

Object = dict[str, Any]

DRIVER = "csi.oxbow.storage"
CLAIMS, VOLUMES = "persistentvolumeclaims", "persistentvolumes"
API_VERSIONS = {
    **dict.fromkeys(("daemonsets", "replicasets", "statefulsets"), "apps/v1"),
    **dict.fromkeys(("csidrivers", "storageclasses", "volumeattachments"), "storage.k8s.io/v1"),
    **dict.fromkeys(("validatingadmissionpolicies", "validatingadmissionpolicybindings"), "admissionregistration.k8s.io/v1"),
    **dict.fromkeys(("volumesnapshots", "volumesnapshotcontents"), "snapshot.storage.k8s.io/v1"),
}


class Failure(Exception):
    """Ends the command with this message."""


class Refused(Failure):
    def __init__(self, status: int, message: str) -> None:
        super().__init__(message)
        self.status = status


def say(text: str) -> None:
    print(text, flush=True)


def confirm(is_confirmed: bool) -> None:
    if is_confirmed:
        return
    if not sys.stdin.isatty():
        raise Failure("there is no terminal to ask for confirmation. Add --yes")
    print("Continue? [y/N] ", end="", flush=True)
    if sys.stdin.readline().strip().lower() not in ("y", "yes"):
        raise Failure("cancelled")


def name_of(item: Object) -> str:
    return item["metadata"]["name"]


def is_deleted(item: Object) -> bool:
    return "deletionTimestamp" in item["metadata"]


def is_ready(pod: Object) -> bool:
    return not is_deleted(pod) and any(c["type"] == "Ready" and c["status"] == "True" for c in pod["status"].get("conditions", []))


def oxbow_id(volume: Object) -> str:
    """Empty if the PersistentVolume is another driver's."""
    csi = volume["spec"].get("csi", {})
    return csi["volumeHandle"] if csi.get("driver") == DRIVER else ""


def bytes_of(quantity: str) -> int:
    match = re.fullmatch(r"(\d+(?:\.\d+)?(?:[eE]\d\d?)?)([KMGTPE]i|[mkMGTPE]|)", quantity)
    if not match:
        raise Failure(f'"{quantity}" is not a size, such as 20Gi')
    number, unit = decimal.Decimal(match[1]), match[2]
    if unit == "m":
        return math.ceil(number / 1000)
    return math.ceil(number * (1024 if "i" in unit else 1000) ** " KMGTPE".index(unit[:1].upper()))


def path_of(plural: str, name: str = "", namespace: str = "") -> str:
    for word in filter(None, (name, namespace)):
        if not re.fullmatch(r"[a-z0-9][a-z0-9.-]*", word):
            raise Failure(f'"{word}" is not the name of a Kubernetes object')
    prefix = f"/apis/{API_VERSIONS[plural]}" if plural in API_VERSIONS else "/api/v1"
    return "/".join(filter(None, (prefix, namespace and f"namespaces/{namespace}", plural, name)))


@contextlib.contextmanager
def background(command: list[str]) -> Iterator[subprocess.Popen[str]]:
    """Runs a server until the block ends, or this process is killed. It outlives Ctrl-C, so that it can serve the cleanup."""
    script = 'exec 3<&0; (read -r _ <&3; kill $$) >/dev/null 2>&1 & exec "$@" </dev/null'
    with subprocess.Popen(["sh", "-c", script, "sh", *command], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True,
                          start_new_session=True) as process:
        yield process


def zone_here() -> str:
    """As $TZ for a storage pod, whose own zone is UTC. Then `oxbow` there reads and prints times as it would here."""
    zone = os.environ.get("TZ", "/etc/localtime").lstrip(":") or "UTC"
    if not zone.startswith("/"):
        return zone
    if name := os.path.realpath(zone).partition("zoneinfo/")[2]:
        return name
    with contextlib.suppress(OSError), open(zone, "rb") as file:  # a copy of a zone's file ends with its rule
        if rule := re.search(rb"\n([!-~]+)\n\Z", file.read()):
            return rule[1].decode()
    offset = time.strftime("%z")
    return f"<{offset}>{'+' if offset[0] == '-' else '-'}{offset[1:3]}:{offset[3:]}"


class Cluster:
    def __init__(self, kubectl: list[str], proxy_socket: str, node: str) -> None:
        self.kubectl, self.proxy_socket, self.node = kubectl, proxy_socket, node
        self.timeout_s = 600.0
        self.check_owner: Callable[[], None] = lambda: None  # raises if this command must neither change nor wait any more
        # Never found by the pods' labels, which anybody can put on a pod of their own.
        self.namespace = os.environ.get("OXBOW_NAMESPACE") or self.release_namespace()

    def release_namespace(self) -> str:
        try:
            annotations = self.get("csidrivers", DRIVER)["metadata"].get("annotations", {})
        except Refused as why:
            if why.status not in (403, 404):
                raise
            annotations = {}
        return annotations.get("meta.helm.sh/release-namespace", "oxbow")

    def send(self, method: str, path: str, body: Object | None = None) -> str:
        if method != "GET":
            self.check_owner()
        with contextlib.closing(http.client.HTTPConnection("localhost")) as connection:
            connection.sock = socket.socket(socket.AF_UNIX)
            connection.sock.settimeout(120)
            try:
                connection.sock.connect(self.proxy_socket)
                connection.request(method, path, json.dumps(body) if body else None,
                                   {"Content-Type": "application/merge-patch+json" if method == "PATCH" else "application/json",
                                    "User-Agent": "kubectl-oxbow"})
                response = connection.getresponse()
                text = response.read().decode(errors="replace")
            except (OSError, http.client.HTTPException) as why:
                raise Refused(503, f"cannot reach Kubernetes: {why}") from None
        if response.status < 300:
            return text
        try:
            message = json.loads(text)["message"]
        except (ValueError, KeyError, TypeError):
            message = f"cannot reach Kubernetes: {text.strip()[:500] or response.reason}"
        raise Refused(response.status, message)

    def get(self, plural: str, name: str, namespace: str = "") -> Object:
        return json.loads(self.send("GET", path_of(plural, name, namespace)))

    def find(self, plural: str, name: str, namespace: str = "") -> Object:
        """Empty if there is no such object."""
        with ignoring(404):
            return self.get(plural, name, namespace)
        return {}

    def items(self, plural: str, namespace: str = "", query: str = "") -> list[Object]:
        return json.loads(self.send("GET", f"{path_of(plural, '', namespace)}?{query}"))["items"]

    def create(self, plural: str, item: Object, namespace: str = "", is_trial: bool = False) -> Object:
        return json.loads(self.send("POST", path_of(plural, "", namespace) + ("?dryRun=All" if is_trial else ""), item))

    def patch(self, plural: str, name: str, namespace: str = "", **change: Object) -> Object:
        return json.loads(self.send("PATCH", path_of(plural, name, namespace), change))

    def delete(self, plural: str, item: Object) -> None:
        """Never a successor of the same name. The item may be empty."""
        if item and not is_deleted(item):
            meta = item["metadata"]
            with ignoring(404, 409):
                self.send("DELETE", path_of(plural, meta["name"], meta.get("namespace", "")), {"preconditions": {"uid": meta["uid"]}})

    def remove(self, plural: str, name: str, namespace: str) -> None:
        """Deletes it, and waits until it is gone."""
        def obstacle() -> str:
            item = self.find(plural, name, namespace)
            finalizers = "".join(f", finalizer {word}" for word in item.get("metadata", {}).get("finalizers", []))
            self.delete(plural, item)
            return f"{plural[:-1]} {namespace}/{name} is being deleted{finalizers}" if item else ""
        self.wait(obstacle)

    def wait(self, obstacle: Callable[[], str], is_limited: bool = True) -> None:
        """Until `obstacle` returns no text. Its text is shown as the progress."""
        began = shown_at = answered_at = time.monotonic()
        shown = ""
        while True:
            try:
                text = obstacle()
                if text:
                    self.check_owner()
                answered_at = time.monotonic()
            except Refused as why:
                if why.status < 500 and why.status != 429:
                    raise
                text = str(why)
            if not text:
                return
            now = time.monotonic()
            if now - (began if is_limited else answered_at) > self.timeout_s:
                raise Failure(f"after {self.timeout_s:g} s, {text}")
            if text != shown and now - shown_at > 5:
                say(f"    {text}")
                shown, shown_at = text, now
            time.sleep(min(0.05 + (now - began) / 10, 2))

    def wait_detached(self, volume: str) -> None:
        self.wait(lambda: ", ".join(f"{volume} is still attached to {a['spec']['nodeName']}" for a in self.items("volumeattachments")
                                    if a["spec"]["source"].get("persistentVolumeName") == volume))

    def storage_pod(self) -> Object:
        """A pod that is not ready will do, since its daemon can say why."""
        pods = self.items("pods", self.namespace, "labelSelector=app.kubernetes.io/name=oxbow,app.kubernetes.io/component=node")
        if not pods:
            raise Failure(f"there is no storage pod in the namespace {self.namespace}. If Oxbow is in another, set OXBOW_NAMESPACE")
        running = [pod for pod in pods if self.node in ("", pod["spec"].get("nodeName")) and
                   any(c["name"] == "daemon" and "running" in c["state"] for c in pod["status"].get("containerStatuses", []))]
        if not running:
            raise Failure(f"no daemon is running on {self.node or 'any node'}. See: kubectl -n {self.namespace} get pods -o wide")
        return max(running, key=is_ready)

    def oxbow_command(self, words: list[str], *exec_options: str) -> list[str]:
        return [*self.kubectl, "exec", *exec_options, "-n", self.namespace, name_of(self.storage_pod()), "-c", "daemon",
                "--", "env", f"TZ={zone_here()}", "oxbow", *words]

    def oxbow(self, *words: str) -> Object:
        done = subprocess.run(self.oxbow_command(["-o", "json", *words]), input="", capture_output=True, text=True, check=False)
        if done.returncode:
            try:
                raise Failure(json.loads(done.stderr.partition("\n")[0])["message"])
            except (ValueError, KeyError, TypeError):  # it is kubectl's
                raise Failure(done.stderr.strip()) from None
        return json.loads(done.stdout)


@contextlib.contextmanager
def ignoring(*statuses: int) -> Iterator[None]:
    try:
        yield
    except Refused as why:
        if why.status not in statuses:
            raise


@contextlib.contextmanager
def connected(kubectl: list[str], node: str) -> Iterator[Cluster]:
    """One proxy answers far sooner than a kubectl for each request, and gives HTTP statuses. Only this user can open its folder."""
    with tempfile.TemporaryDirectory(prefix="oxbow.") as folder, background([*kubectl, "proxy", f"--unix-socket={folder}/api"]) as proxy:
        assert proxy.stdout
        if not proxy.stdout.readline():
            raise Failure("kubectl proxy did not start")
        yield Cluster(kubectl, f"{folder}/api", node)
