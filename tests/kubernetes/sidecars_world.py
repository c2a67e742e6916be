"""The chart's controller pod, without a kubelet: Helm installs the chart in a real API server, and each container becomes a process.

    with world(is_real=True) as w:
        w.claim_make("db")
        w.bound("db")

The containers have the chart's arguments and its service account's token. Only the paths and ports in them change. The sidecars are the
programs in $OXBOW_SIDECARS, or lab_sidecar.py. Three daemons and the volume controllers run. The test schedules and attaches.
"""
import base64
import collections
import concurrent.futures
import contextlib
import functools
import json
import os
import pathlib
import re
import sys

import clusters
import harness
from attach import attach_test
from harness import expect
from kubernetes import apiserver, audit, chart_test, csi_test, lab_images, lab_sidecar
from kubernetes.lab_api import Api, Refused
from kubernetes.operator_world import DRIVER, OXBOW_CSI, node_make, process, wait

ACCOUNT = "oxbow-controller"
TOPOLOGY_KEY = "topology.csi.oxbow.storage/node"
CONTROLLERS = "persistentvolume-binder,pvc-protection,pv-protection,deployment,replicaset"
TAPPED = ("csi-provisioner", "csi-attacher", "csi-resizer")

Call = collections.namedtuple("Call", "method request code")


class Tap:
    """Between the sidecars and the driver. It notes each call with its code, and refuses some in the driver's place."""

    def __init__(self, driver, socket):
        import grpc
        self.types, self.socket, self.calls = driver.types, socket, []
        self.refusals = {}  # a code's name, by the name in CreateVolume or the volume's id in other calls
        self.channel = grpc.insecure_channel(f"unix:{driver.socket}")
        self.server = grpc.server(concurrent.futures.ThreadPoolExecutor(16), handlers=[self])
        self.server.add_insecure_port(f"unix:{socket}")
        self.server.start()

    def service(self, details):
        import grpc
        return grpc.unary_unary_rpc_method_handler(functools.partial(self.forward, details.method))

    def forward(self, path, raw, context):
        import grpc
        method = path.rpartition("/")[2]
        request = self.types.get(f"{method}Request", self.types["Nothing"]).FromString(raw)
        answer, code, text = None, self.refusals.get(subject_of(request)), "refused by the test"
        if not code:
            try:
                answer, code = self.channel.unary_unary(path)(raw, timeout=120, wait_for_ready=True), "OK"
            except grpc.RpcError as why:
                code, text = why.code().name, why.details()
        self.calls.append(Call(method, request, code))
        return answer if code == "OK" else context.abort(grpc.StatusCode[code], text)

    def calls_about(self, subject, method):
        return [call for call in list(self.calls) if call.method == method and subject_of(call.request) == subject]

    def stop(self):
        self.channel.close()
        self.server.stop(0).wait()


def subject_of(request):
    return getattr(request, "volume_id", None) or getattr(request, "name", None)


class World:
    def __init__(self, server, audit_log, directory, nodes, stack, is_real):
        self.server, self.audit_log, self.nodes, self.stack, self.is_real = server, audit_log, nodes, stack, is_real
        self.api = Api("127.0.0.1", server.port, server.ca_file, lambda: server.admin_token)
        self.root, self.metadata_port = pathlib.Path(directory, "pod"), harness.free_port()
        self.sidecars = {}  # processes, by program

    def install(self, values):
        """What Helm and the kubelets would create. Returns the controller's pod."""
        for node in self.nodes:
            self.api.create("nodes", node.name, metadata={"labels": {TOPOLOGY_KEY: node.name}})
            self.api.create("csinodes", node.name,
                            spec={"drivers": [{"name": DRIVER, "nodeID": node.name, "topologyKeys": [TOPOLOGY_KEY]}]})
        values = {"controller": {"replicas": 1}, "snapshots": {"enabled": self.is_real, "metadata": self.is_real}, **values}
        install = ("upgrade", "--install", "oxbow", chart_test.CHART, chart_test.IMAGE, "--no-hooks")
        chart_test.helm(*install, values=values, api=self.server)
        if values["snapshots"]["enabled"]:  # their classes need the CRDs, and the Job that waits for those does not run
            self.server.kubectl("wait", "--for=condition=Established", "crd", "--all", "--timeout=120s")
            chart_test.helm(*install, values=values, api=self.server)
        return wait(lambda: self.api.items("pods", "oxbow", labelSelector="app.kubernetes.io/component=controller"), "controller pod")[0]

    def mount(self, pod):
        """Writes the pod's files, and a kubeconfig that names them."""
        account = self.root / lab_sidecar.ACCOUNT.relative_to(lab_sidecar.ROOT)
        self.token_file = self.server.token("oxbow", pod["spec"]["serviceAccountName"])
        files = {self.root / path.lstrip("/"): content for path, content in lab_images.descriptors().items()}
        files |= {account / "token": pathlib.Path(self.token_file).read_bytes(), account / "namespace": b"oxbow",
                  account / "ca.crt": pathlib.Path(self.server.ca_file).read_bytes()}
        for volume in (v for v in pod["spec"]["volumes"] if "secret" in v):
            secret = self.server.call("GET", f"/api/v1/namespaces/oxbow/secrets/{volume['secret']['secretName']}")
            files |= {self.root / volume["name"] / name: base64.b64decode(text) for name, text in secret["data"].items()}
        config = json.loads(pathlib.Path(self.server.kubeconfig).read_text(encoding="ascii"))
        config["users"][0]["user"] = {"tokenFile": str(account / "token")}
        for path, content in {**files, self.root / "kubeconfig": json.dumps(config).encode()}.items():
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(content)

    def pod_start(self, pod):
        node, containers = self.nodes[0], {c["name"]: c for c in pod["spec"]["containers"]}
        self.environment = {"PATH": os.environ["PATH"], "POD_NAME": pod["metadata"]["name"], "NODE_NAME": node.name, "NAMESPACE": "oxbow",
                            "POD_NAMESPACE": "oxbow", "POD_ROOT": str(self.root), "PYTHONDONTWRITEBYTECODE": "1",
                            "KUBERNETES_SERVICE_HOST": "127.0.0.1", "KUBERNETES_SERVICE_PORT": str(self.server.port)}
        driver, operator = (c["command"][1:] + c.get("args", []) for c in (containers.pop("driver"), containers.pop("operator")))
        self.driver = csi_test.Driver(node.directory, node, attach_test.Host(node.directory, node.socket),
                                      [word for word in driver if not word.startswith("--endpoint=")])
        self.driver.start()
        self.stack.callback(self.driver.kill)
        self.tap = Tap(self.driver, self.root / "csi.sock")
        self.stack.callback(self.tap.stop)
        self.stack.enter_context(process(self.root / "operator.log", OXBOW_CSI, *operator, f"--socket={node.socket}",
                                         *self.server.flags("oxbow", self.token_file), env=self.environment))
        self.arguments = {lab_images.program_of(c["image"]): c["args"] for c in containers.values()}
        for program in self.arguments:
            self.start(program)

    def start(self, program, *more):
        here = {"=/csi/csi.sock": f"={self.tap.socket if program in TAPPED else self.driver.socket}", "=/tls/": f"={self.root}/tls/",
                "=50051": f"={self.metadata_port}"}
        words = [re.sub("|".join(here), lambda found: here[found[0]], word) for word in self.arguments[program]]
        if program == "csi-snapshot-metadata":  # its default is port 8080 of every address
            words.append(f"--http-endpoint=127.0.0.1:{harness.free_port()}")
        command = [f"{lab_images.SIDECARS}/{program}"] if self.is_real else [sys.executable, "-u", lab_sidecar.__file__, program]
        self.sidecars[program] = self.stack.enter_context(process(
            self.root / f"{program}.log", *command, *words, f"--kubeconfig={self.root}/kubeconfig", *more, env=self.environment))

    def stop(self, program):
        """Kills it, and deletes its Lease, which its successor would wait 15 s for."""
        self.sidecars[program].kill()
        self.sidecars.pop(program).wait()
        for name in (lease["metadata"]["name"] for lease in self.api.items("leases", "oxbow")):
            if program.removeprefix("csi-") in name or (program, name) == ("csi-provisioner", DRIVER.replace(".", "-")):
                self.api.delete("leases", name, "oxbow")

    def wait(self, condition, what):
        """An object that does not exist yet counts as false. A sidecar that has exited ends the wait."""
        def attempt():
            for program, child in self.sidecars.items():
                expect(child.poll() is None, f"{program} has exited: {(self.root / f'{program}.log').read_text()[-1500:]}")
            with contextlib.suppress(Refused):
                return condition()
            return None
        return wait(attempt, what)

    def forbidden(self):
        """What the API server has refused the chart's service account."""
        with open(self.audit_log, encoding="utf-8") as log:
            events = [json.loads(line) for line in log if line.endswith("\n")]
        expect(any(e["user"]["username"].endswith(ACCOUNT) and e["verb"] == "create" and e["objectRef"]["resource"] == "persistentvolumes"
                   for e in events), "the service account has created no volume")
        return {f"{e['verb']} {e['requestURI']}: {e['responseStatus'].get('message')}" for e in events
                if e.get("responseStatus", {}).get("code") == 403 or "ValidatingAdmissionPolicy" in str(e.get("responseStatus"))}

    def apply(self, api_version, kind, name, /, **fields):
        whole = {"apiVersion": api_version, "kind": kind, "metadata": {"name": name}, **fields}
        self.server.kubectl("apply", "-f-", stdin=json.dumps(whole))

    def get(self, *words):
        return json.loads(self.server.kubectl("get", "-o", "json", *words))

    def claim_make(self, name, node="n0", size="8Mi", labels=(), **spec):
        """As the scheduler leaves it. Without a node, it waits for claim_schedule. Returns the name that its volume will have."""
        claim = self.api.create("persistentvolumeclaims", name, metadata={"labels": dict(labels)}, spec={
            "storageClassName": "oxbow", "accessModes": ["ReadWriteOnce"], "volumeMode": "Block",
            "resources": {"requests": {"storage": size}}, **spec})
        if node:
            self.claim_schedule(name, node)
        return f"pvc-{claim['metadata']['uid']}"

    def claim_schedule(self, name, node):
        self.api.patch("persistentvolumeclaims", name, metadata={"annotations": {lab_sidecar.SELECTED_NODE: node}})

    def claim(self, name):
        return self.api.get("persistentvolumeclaims", name)

    def claim_delete(self, name):
        self.api.delete("persistentvolumeclaims", name)
        self.wait(lambda: not self.api.find("persistentvolumeclaims", name), f"end of claim {name}")

    def bound(self, name):
        """The spec of its PersistentVolume, once it has one."""
        self.wait(lambda: self.claim(name)["status"]["phase"] == "Bound", f"volume for claim {name}")
        return self.api.get("persistentvolumes", self.claim(name)["spec"]["volumeName"])["spec"]

    def attach(self, volume, node, until="attached"):
        if not self.api.find("volumeattachments", f"{volume}-{node}"):
            self.api.create("volumeattachments", f"{volume}-{node}",
                            spec={"attacher": DRIVER, "nodeName": node, "source": {"persistentVolumeName": volume}})
        self.wait(lambda: self.api.get("volumeattachments", f"{volume}-{node}")["status"].get(until), f"{until} on {node}")

    def detach(self, volume, node):
        self.api.delete("volumeattachments", f"{volume}-{node}")
        self.wait(lambda: not self.api.find("volumeattachments", f"{volume}-{node}"), f"detachment from {node}")


@contextlib.contextmanager
def world(is_real, values=()):
    """`values` are the chart's. Use it inside chart_test.cleanup."""
    with audit.audited_apiserver() as (server, audit_log):
        server.namespace("oxbow")
        with (process(f"{server.folder}/controllers.log", f"{apiserver.PROGRAMS}/kube-controller-manager",
                      f"--kubeconfig={server.kubeconfig}", "--leader-elect=false", "--secure-port=0", f"--controllers={CONTROLLERS}"),
              clusters.cluster(functools.partial(node_make, server, "oxbow"), alive=True) as (directory, nodes),
              contextlib.ExitStack() as stack):
            w = World(server, audit_log, directory, nodes, stack, is_real)
            pod = w.install(dict(values))
            w.mount(pod)
            w.pod_start(pod)
            yield w
