"""A cluster for the kubectl plugin: a real API server, controller manager, kubectl and daemon.

One thread stands in for the scheduler, the kubelet, the provisioners and GitOps. A volume is a folder or a file, the copying pods run the
real oxbow-copy, and every other pod appends numbered lines to its claims. `kubectl exec` runs the command beside the daemon.
"""
import collections
import contextlib
import http.server
import json
import os
import pathlib
import subprocess
import threading
import time
import traceback
import uuid

import harness
from backup.backup_site import site
from harness import MIB, expect, wait_until
from kubernetes.apiserver import PROGRAMS, apiserver_running
from kubernetes.lab_api import Api, Refused, path_of

DRIVER = "csi.oxbow.storage"
CLAIMS, VOLUMES = "persistentvolumeclaims", "persistentvolumes"
CONTROLLERS = "persistentvolume-binder,pvc-protection,pv-protection,statefulset,deployment,replicaset"
KUBECTL = """#!/bin/sh
case " $* " in *" exec "*) ;; *) exec {programs}/kubectl "$@" ;; esac
while [ "$1" != -- ]; do shift; done
export TZ=UTC "$3"
shift 4
fault=$(dirname "$0")/fault
[ ! -f "$fault" ] || . "$fault"
exec {oxbow} -s {socket} "$@"
"""


def claim_spec(**more):
    return {"storageClassName": "old", "accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}, **more}


def pod_spec(*claims):
    return {"containers": [{"name": "main", "image": "writer"}],
            "volumes": [{"name": claim, "persistentVolumeClaim": {"claimName": claim}} for claim in claims]}


class Relay(http.server.BaseHTTPRequestHandler):
    """Between one run of the plugin and the API server. It reports each change before the plugin gets the answer."""
    protocol_version, disable_nagle_algorithm = "HTTP/1.1", True

    def relay(self):
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        try:
            status, answer = 200, self.server.api.call(self.command, self.path, json.loads(body) if body else None)
        except Refused as why:
            status, answer = why.status, {"message": str(why)}
        if self.command != "GET" and "dryRun" not in self.path and status == 200:
            self.server.changed(f"{self.command} {self.path}")
        text = json.dumps(answer).encode()
        self.wfile.write(b"HTTP/1.1 %d -\r\nContent-Length: %d\r\n\r\n%s" % (status, len(text), text))

    do_GET = do_POST = do_PATCH = do_DELETE = relay

    def handle(self):
        with contextlib.suppress(ConnectionError):
            super().handle()


class World:
    def __init__(self, server, daemon):
        self.server, self.daemon, self.folder = server, daemon, pathlib.Path(daemon.directory, "world")
        self.api = Api("127.0.0.1", server.port, server.ca_file, lambda: server.admin_token)
        self.lock, self.is_over = threading.Lock(), False
        self.written = collections.Counter()  # lines, by namespace and claim
        self.git = {}  # the claims that are created whenever they are missing
        self.failing = set()  # the namespaces and passes whose copying pods fail
        self.copiers = {}
        self.zone = "UTC"  # of the plugin's user
        self.fault = self.folder / "fault"  # shell commands that `kubectl exec` runs first, with the words after `oxbow`
        self.starting = lambda pod: None
        self.folder.mkdir()
        (self.folder / "kubectl").write_text(KUBECTL.format(programs=PROGRAMS, oxbow=harness.OXBOW, socket=daemon.socket))
        (self.folder / "kubectl").chmod(0o755)
        subprocess.run([f"{harness.ROOT}/deploy/kubectl/pack", self.folder / "kubectl-oxbow"], check=True)
        server.namespace("storage")
        self.api.call("POST", "/apis/storage.k8s.io/v1/csidrivers",
                      {"metadata": {"name": DRIVER, "annotations": {"meta.helm.sh/release-namespace": "storage"}}, "spec": {}})
        for name, driver in (("old", "old.example.com"), ("other", "old.example.com"), ("oxbow", DRIVER)):
            self.api.create("storageclasses", name, provisioner=driver)
        self.api.create("pods", "oxbow-node", "storage", spec={"containers": [{"name": "daemon", "image": "oxbow"}]},
                        metadata={"labels": {"app.kubernetes.io/name": "oxbow", "app.kubernetes.io/component": "node"}})

    def plugin(self, *words, status=0, stdin="", kills=lambda changes: False):
        """What it printed, or None if it was killed. `kills` is asked after each change, with the list of them so far."""
        def changed(change):
            changes.append(change)
            if kills(changes):
                process.kill()

        environment = {"PATH": f"{self.folder}:{os.environ['PATH']}", "TMPDIR": self.server.folder, "HOME": self.folder, "TZ": self.zone}
        changes, config = [], self.folder / f"kubeconfig-{uuid.uuid4()}"
        with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Relay) as relay:
            relay.api, relay.changed = self.api, changed
            config.write_text(json.dumps({"apiVersion": "v1", "kind": "Config", "contexts": [{"name": "c", "context": {"cluster": "c"}}],
                                          "clusters": [{"name": "c", "cluster": {"server": f"http://127.0.0.1:{relay.server_port}"}}]}))
            process = subprocess.Popen([f"{PROGRAMS}/kubectl", "oxbow", "--kubeconfig", config, *words, "--context=c"], text=True,
                                       env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
            threading.Thread(target=relay.serve_forever, args=(0.05,), daemon=True).start()
            try:
                output = process.communicate(stdin, timeout=300)[0]  # also waits for the end of its kubectl proxy
            except subprocess.TimeoutExpired as late:
                raise harness.Broken(f"kubectl oxbow {' '.join(words)} does not end: {late.output}") from None
            finally:
                process.kill()
                relay.shutdown()
        expect(process.returncode in (status, -9), f"kubectl oxbow {' '.join(words)}: status {process.returncode}: {output}")
        return None if process.returncode == -9 else output

    def volume_of(self, namespace, claim):
        return self.api.get(VOLUMES, self.api.get(CLAIMS, claim, namespace)["spec"]["volumeName"])

    def run(self):
        while not self.is_over:
            try:
                with self.lock:
                    self.step()
            except Refused as why:
                if why.status not in (404, 409):
                    traceback.print_exc()
            time.sleep(0.1)

    def step(self):
        pods = self.api.items("pods", None)
        claims = {(c["metadata"]["namespace"], c["metadata"]["name"]): c for c in self.api.items(CLAIMS, None)}
        for (namespace, name), spec in list(self.git.items()):
            if (namespace, name) not in claims:
                with contextlib.suppress(Refused):
                    self.api.create(CLAIMS, name, namespace, metadata={"labels": {"from": "git"}}, spec=spec)
        for claim in claims.values():
            if "volumeName" not in claim["spec"] and not (self.folder / f"pvc-{claim['metadata']['uid']}").exists():
                self.provision(claim["metadata"], claim["spec"])
        for volume in self.api.items(VOLUMES):
            if volume["status"]["phase"] == "Released" and volume["spec"]["persistentVolumeReclaimPolicy"] == "Delete":
                self.api.delete(VOLUMES, volume["metadata"]["name"])
        for pod in pods:
            self.pod_step(pod, [claims.get((pod["metadata"]["namespace"], volume["persistentVolumeClaim"]["claimName"]))
                                for volume in pod["spec"].get("volumes", []) if "persistentVolumeClaim" in volume])

    def provision(self, meta, spec):
        name, driver = f"pvc-{meta['uid']}", self.api.get("storageclasses", spec["storageClassName"])["provisioner"]
        if spec["volumeMode"] == "Block":
            (self.folder / name).write_bytes(bytes(MIB))
        else:
            (self.folder / name).mkdir()
        handle = self.daemon.api.volume_create(name, MIB)["id"] if driver == DRIVER else name
        self.api.create(VOLUMES, name, metadata={"annotations": {"pv.kubernetes.io/provisioned-by": driver}}, spec={
            **{key: spec[key] for key in ("accessModes", "volumeMode", "storageClassName")}, "capacity": spec["resources"]["requests"],
            "persistentVolumeReclaimPolicy": "Delete", "csi": {"driver": driver, "volumeHandle": handle},
            "claimRef": {key: meta[key] for key in ("namespace", "name", "uid")}})

    def lines_file(self, claim):
        path = self.folder / claim["spec"]["volumeName"]
        return path / "lines" if path.is_dir() else path

    def pod_step(self, pod, claims):
        def status_set(phase, **more):
            self.api.patch("pods", f"{meta['name']}/status", meta["namespace"], metadata={"uid": meta["uid"]},
                           status={"phase": phase, **more})

        meta, container, phase = pod["metadata"], pod["spec"]["containers"][0], pod["status"]["phase"]
        path, copier = path_of("pods", meta["name"], meta["namespace"]), self.copiers.get(meta["uid"])
        if phase == "Running" and container["image"] == "writer":  # also while it is being deleted
            for claim in claims:
                key = (meta["namespace"], claim["metadata"]["name"])
                self.lines_file(claim).touch()
                with self.lines_file(claim).open("r+b") as file:
                    os.pwrite(file.fileno(), b"%7d\n" % self.written[key], 8 * self.written[key])
                self.written[key] += 1
        if "deletionTimestamp" in meta:
            if not copier or copier.poll() is not None:
                self.api.call("DELETE", path, {"gracePeriodSeconds": 0, "preconditions": {"uid": meta["uid"]}})
        elif phase == "Pending" and all(c and c["status"]["phase"] == "Bound" and "deletionTimestamp" not in c["metadata"] for c in claims):
            self.starting(pod)
            self.api.call("POST", f"{path}/binding", {"metadata": {"name": meta["name"], "uid": meta["uid"]}, "target": {"name": "node"}})
            status_set("Running", conditions=[{"type": "Ready", "status": "True"}],
                       containerStatuses=[{"name": container["name"], "state": {"running": {}}}])
            if command := container.get("command"):
                places = {f"/{v['name']}": self.folder / c["spec"]["volumeName"] for v, c in zip(pod["spec"]["volumes"], claims)}
                places["oxbow-copy"] = f"{harness.ROOT}/deploy/image/oxbow-copy"
                if (meta["namespace"], command[1]) in self.failing:
                    places["/to"] = self.folder / "missing/folder"
                self.copiers[meta["uid"]] = subprocess.Popen([places.get(word, word) for word in command], text=True,
                                                             stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        elif copier and copier.poll() is not None:
            status_set("Failed" if copier.returncode else "Succeeded", message=self.copiers.pop(meta["uid"]).communicate()[0])


@contextlib.contextmanager
def world_running():
    with apiserver_running() as server, site() as daemon:
        manager = server.spawn(f"{PROGRAMS}/kube-controller-manager", f"--kubeconfig={server.kubeconfig}", "--leader-elect=false",
                               "--secure-port=0", f"--controllers={CONTROLLERS}", "--kube-api-qps=500", "--pvclaimbinder-sync-period=3s",
                               f"--flex-volume-plugin-dir={server.folder}/flex")
        with contextlib.ExitStack() as stack:
            stack.callback(manager.wait)
            stack.callback(manager.kill)
            world = World(server, daemon)
            thread = threading.Thread(target=world.run)
            thread.start()
            stack.callback(thread.join)
            stack.callback(setattr, world, "is_over", True)
            wait_until(lambda: world.api.get("pods", "oxbow-node", "storage")["status"]["phase"] == "Running", "storage pod", 60, 0.1)
            yield world
