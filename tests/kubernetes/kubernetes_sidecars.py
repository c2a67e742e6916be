"""Stand-ins for the four programs that Kubernetes puts beside a storage driver, whose images are not to be had everywhere: what they ask of the driver and of the
API server, in that order, and nothing else of what they can do.

The registrar tells kubelet of the driver. The provisioner makes a volume for a claim, and deletes it when the claim has gone; the resizer has it grown. These two have the
rights that dist/kubernetes.yaml gives them, and no others.
"""
import concurrent.futures
import http.client
import json
import os
import re
import ssl
import threading
import time
import traceback

from harness import expect
from kubernetes.kubernetes_node import CONTROL

DRIVER = "csi.oxbow.storage"
IDENTITY = "storage.kubernetes.io/csiProvisionerIdentity"
UNITS = {"": 1, "Ki": 1 << 10, "Mi": 1 << 20, "Gi": 1 << 30}
WRITERS_OF_ONE_NODE = 7  # what ReadWriteOnce is to a driver that knows the difference


def size_of(quantity):
    number, unit = re.fullmatch(r"(\d+)(\w*)", quantity).groups()
    return int(number) * UNITS[unit]


def is_to_grow(claim, volume):
    """Its disk; or that has, and the claim does not say so yet."""
    wanted, is_said = size_of(claim["spec"]["resources"]["requests"]["storage"]), claim["status"].get("conditions")
    has = volume["spec"]["capacity"]["storage"] if is_said else claim["status"].get("capacity", {}).get("storage", "0")
    return claim["status"]["phase"] == "Bound" and wanted > size_of(has)


class Refused(Exception):
    """The API server said no."""


class Api:
    """The API server, for the bearer of a token."""

    def __init__(self, certificate, token):
        self.context, self.token = ssl.create_default_context(cafile=certificate), token

    def call(self, method, path, body=None, kind="application/json"):
        connection = http.client.HTTPSConnection(CONTROL, 6443, timeout=30, context=self.context)
        try:
            connection.request(method, path, json.dumps(body) if body else None, {"Authorization": f"Bearer {self.token}", "Content-Type": kind})
            response = connection.getresponse()
            answer = json.loads(response.read())
        finally:
            connection.close()
        if response.status >= 400:
            raise Refused(f"{method} {path}: {response.status} {answer.get('message')}")
        return answer

    def items(self, path):
        return self.call("GET", path)["items"]

    def patch(self, path, body):
        return self.call("PATCH", path, body, "application/merge-patch+json")


# ---- the registrar ------------------------------------------------------------------------------------------------------------------------------

class Registrar:
    """Waits for kubelet's questions at a socket where kubelet looks; until stop(). If kubelet did not take the driver, which may come up later than it, it begins
    again with a new socket, as the real one does by ending: kubelet asks once at each."""

    def __init__(self, types, kubelet_dir, driver_socket):
        self.types, self.driver_socket = types, driver_socket
        self.socket = f"{kubelet_dir}/plugins_registry/{DRIVER}-reg.sock"
        self.server = self.serve()

    def info(self, _question, _context):
        return self.types["PluginInfo"](type="CSIPlugin", name=DRIVER, endpoint=self.driver_socket, supported_versions=["1.0.0"])

    def told(self, question, _context):
        if not question.plugin_registered:
            threading.Timer(1, self.begin_again).start()
        return self.types["RegistrationStatusResponse"]()

    def serve(self):
        import grpc

        def handler(function, question):
            return grpc.unary_unary_rpc_method_handler(function, request_deserializer=self.types[question].FromString, response_serializer=lambda m: m.SerializeToString())
        server = grpc.server(concurrent.futures.ThreadPoolExecutor(2))
        server.add_generic_rpc_handlers((grpc.method_handlers_generic_handler("pluginregistration.Registration", {
            "GetInfo": handler(self.info, "InfoRequest"), "NotifyRegistrationStatus": handler(self.told, "RegistrationStatus")}),))
        expect(server.add_insecure_port(f"unix:{self.socket}"), f"the registrar cannot listen at {self.socket}")
        server.start()
        return server

    def begin_again(self):
        self.stop()
        self.server = self.serve()

    def stop(self):
        self.server.stop(1).wait()


# ---- the provisioner and the resizer ----------------------------------------------------------------------------------------------------------------

class Volumes:
    """Looks at claims and volumes again and again, and does for each what is due. What fails is said in `log`, and comes again: so it is with the real ones."""

    def __init__(self, api, driver, log):
        self.api, self.driver, self.log = api, driver, log
        self.forbidden = []
        self.is_over = threading.Event()
        self.thread = threading.Thread(target=self.run, daemon=True)
        self.thread.start()

    def stop(self):
        self.is_over.set()
        self.thread.join()

    def run(self):
        while not self.is_over.wait(0.2):
            self.attempt(self.look)

    def attempt(self, function, *arguments):
        try:
            function(*arguments)
        except Exception as why:  # any: the next one still has its turn  # noqa: BLE001
            self.forbidden += [str(why)] if isinstance(why, Refused) and " 403 " in str(why) else []
            with open(self.log, "a", encoding="utf-8") as log:
                log.write(f"{time.strftime('%H:%M:%S')} {function.__name__}: {''.join(traceback.format_exception_only(why))}")

    def look(self):
        volumes = {v["metadata"]["name"]: v for v in self.api.items("/api/v1/persistentvolumes")}
        for claim in self.api.items("/api/v1/persistentvolumeclaims"):
            volume = volumes.get(claim["spec"].get("volumeName"))
            if claim["metadata"].get("annotations", {}).get("volume.beta.kubernetes.io/storage-provisioner") != DRIVER or "deletionTimestamp" in claim["metadata"]:
                continue
            if claim["status"]["phase"] == "Pending" and f"pvc-{claim['metadata']['uid']}" not in volumes:
                self.attempt(self.provide, claim)
            elif volume and is_to_grow(claim, volume):
                self.attempt(self.grow, claim, volume)
        for volume in volumes.values():
            if volume["status"].get("phase") == "Released" and volume["spec"]["persistentVolumeReclaimPolicy"] == "Delete" and "deletionTimestamp" not in volume["metadata"]:
                self.attempt(self.delete, volume)

    def provide(self, claim):
        meta, spec = claim["metadata"], claim["spec"]
        storage = self.api.call("GET", f"/apis/storage.k8s.io/v1/storageclasses/{spec['storageClassName']}")
        parameters = storage.get("parameters", {})
        is_disk, kind = spec["volumeMode"] == "Block", parameters.get("csi.storage.k8s.io/fstype", "ext4")
        how = {"block": {}} if is_disk else {"mount": {"fs_type": kind, "mount_flags": storage.get("mountOptions", [])}}
        name = f"pvc-{meta['uid']}"
        volume = self.driver.controller(
            "CreateVolume", name=name, capacity_range={"required_bytes": size_of(spec["resources"]["requests"]["storage"])},
            volume_capabilities=[{**how, "access_mode": {"mode": WRITERS_OF_ONE_NODE}}],
            parameters=[{"key": key, "value": value} for key, value in parameters.items() if not key.startswith("csi.storage.k8s.io/")]).volume
        self.api.call("POST", "/api/v1/persistentvolumes", {
            "apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": name, "annotations": {"pv.kubernetes.io/provisioned-by": DRIVER}},
            "spec": {"capacity": {"storage": str(volume.capacity_bytes)}, "accessModes": spec["accessModes"], "volumeMode": spec["volumeMode"],
                     "persistentVolumeReclaimPolicy": storage["reclaimPolicy"], "storageClassName": spec["storageClassName"], "mountOptions": storage.get("mountOptions", []),
                     "claimRef": {"apiVersion": "v1", "kind": "PersistentVolumeClaim", **{key: meta[key] for key in ("name", "namespace", "uid", "resourceVersion")}},
                     "csi": {"driver": DRIVER, "volumeHandle": volume.volume_id, "volumeAttributes": {IDENTITY: f"{os.getpid()}-{DRIVER}"},
                             **({} if is_disk else {"fsType": kind})}}})

    def delete(self, volume):
        self.driver.controller("DeleteVolume", volume_id=volume["spec"]["csi"]["volumeHandle"])
        self.api.call("DELETE", f"/api/v1/persistentvolumes/{volume['metadata']['name']}")

    def grow(self, claim, volume):
        """The disk; what is on it kubelet has the driver grow, when the claim says that this is left to do."""
        wanted = size_of(claim["spec"]["resources"]["requests"]["storage"])
        grown = self.driver.controller("ControllerExpandVolume", volume_id=volume["spec"]["csi"]["volumeHandle"], capacity_range={"required_bytes": wanted})
        self.api.patch(f"/api/v1/persistentvolumes/{volume['metadata']['name']}", {"spec": {"capacity": {"storage": str(grown.capacity_bytes)}}})
        expect(grown.node_expansion_required, "the driver has nothing to do on the node")
        left = {"type": "FileSystemResizePending", "status": "True", "lastTransitionTime": time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())}
        self.api.patch(f"/api/v1/namespaces/{claim['metadata']['namespace']}/persistentvolumeclaims/{claim['metadata']['name']}/status", {"status": {"conditions": [left]}})
