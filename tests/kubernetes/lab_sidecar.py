"""Stand-ins for the CSI sidecars, for a lab without $OXBOW_SIDECARS. Runs in the chart's pods, with their arguments and their RBAC.

    lab_sidecar.py PROGRAM [--FLAG=VALUE ...]

The registrar, provisioner, attacher and resizer make the calls that the lab's tests need, by polling and one at a time. Every other program
only sleeps, so there are no snapshots. They have no back-off. sidecars_test.py holds them and the real programs to the same rules:

- Only a final code ends a call. Until then the provisioner repeats it for a claim that was deleted, and the resizer ignores a correction.
- A restart makes the provisioner forget such a claim, and the resizer forget that a code was final.
- RESOURCE_EXHAUSTED is final for the provisioner, which has the pod scheduled again, and not for the resizer.
- The attacher publishes again what ListVolumes lacks.

Outside a pod, $POD_ROOT names a folder with the pod's files.
"""
import concurrent.futures
import hashlib
import http.server
import os
import pathlib
import re
import signal
import socket
import sys
import threading
import time
import uuid

from lab_api import Api, Refused, path_of

DRIVER = "csi.oxbow.storage"
ROOT = pathlib.Path(os.environ.get("POD_ROOT", "/"))
ACCOUNT = ROOT / "var/run/secrets/kubernetes.io/serviceaccount"
IDENTITY = "storage.kubernetes.io/csiProvisionerIdentity"
SELECTED_NODE = "volume.kubernetes.io/selected-node"
PROVISIONER_NOT_FINAL = ("CANCELLED", "DEADLINE_EXCEEDED", "UNAVAILABLE", "ABORTED")  # checkError in external-provisioner v6.3.0
RESIZER_NOT_FINAL = (*PROVISIONER_NOT_FINAL, "RESOURCE_EXHAUSTED")  # IsFinalError in external-resizer v2.2.1
RESIZER_INFEASIBLE = ("INVALID_ARGUMENT", "OUT_OF_RANGE", "NOT_FOUND")
ACCESS_MODES = {"ReadWriteOnce": 7, "ReadWriteOncePod": 6, "ReadOnlyMany": 3, "ReadWriteMany": 5}
UNITS = {"": 1, "k": 10**3, "M": 10**6, "G": 10**9, "Ki": 1 << 10, "Mi": 1 << 20, "Gi": 1 << 30, "Ti": 1 << 40}
FINALIZER = "external-attacher/csi-oxbow-storage"
LEASE_S = 15
FLAGS = dict(word.lstrip("-").partition("=")[::2] for word in sys.argv[2:])


def messages(name):
    from google.protobuf import descriptor_pb2, descriptor_pool, message_factory
    pool = descriptor_pool.DescriptorPool()
    file = descriptor_pb2.FileDescriptorSet.FromString((ROOT / "sidecar" / name).read_bytes()).file[0]
    pool.Add(file)
    factory = message_factory.MessageFactory(pool)
    return {m.name: factory.GetPrototype(pool.FindMessageTypeByName(f"{file.package}.{m.name}")) for m in file.message_type}


def size_of(quantity):
    number, unit = re.fullmatch(r"(\d+)(\w*)", quantity).groups()
    return int(number) * UNITS[unit]


def pairs(mapping):
    return [{"key": key, "value": value} for key, value in mapping.items()]


def driver_parameters(storage_class):
    return {key: value for key, value in storage_class.get("parameters", {}).items() if not key.startswith("csi.storage.k8s.io/")}


def capability(spec, fs_type):
    """Of a claim or a persistent volume."""
    kind = {"block": {}} if spec["volumeMode"] == "Block" else {"mount": {"fs_type": fs_type, "mount_flags": spec.get("mountOptions", [])}}
    return {**kind, "access_mode": {"mode": ACCESS_MODES[spec["accessModes"][0]]}}


def register():
    import grpc
    types, failed = messages("registration.proto"), threading.Event()

    def info(_request, _context):
        return types["PluginInfo"](type="CSIPlugin", name=DRIVER, endpoint=FLAGS["kubelet-registration-path"], supported_versions=["1.0.0"])

    def told(request, _context):
        if not request.plugin_registered:
            failed.set()
        return types["RegistrationStatusResponse"]()

    def handler(function, request):
        return grpc.unary_unary_rpc_method_handler(function, types[request].FromString, lambda answer: answer.SerializeToString())

    while True:  # the kubelet asks once for each socket, and the driver may start later than this
        server = grpc.server(concurrent.futures.ThreadPoolExecutor(2))
        server.add_generic_rpc_handlers([grpc.method_handlers_generic_handler("pluginregistration.Registration", {
            "GetInfo": handler(info, "InfoRequest"), "NotifyRegistrationStatus": handler(told, "RegistrationStatus")})])
        server.add_insecure_port(f"unix:/registration/{DRIVER}-reg.sock")
        server.start()
        failed.wait()
        server.stop(1).wait()
        failed.clear()


class Controller:
    def __init__(self, program):
        import grpc
        self.program, self.identity = program, f"{socket.gethostname()}-{uuid.uuid4()}"
        self.types, self.channel = messages("csi.proto"), grpc.insecure_channel("unix:" + FLAGS["csi-address"].removeprefix("unix://"))
        self.namespace = (ACCOUNT / "namespace").read_text()
        self.api = Api(os.environ["KUBERNETES_SERVICE_HOST"], int(os.environ["KUBERNETES_SERVICE_PORT"]), str(ACCOUNT / "ca.crt"),
                       (ACCOUNT / "token").read_text)
        self.lease_seen, self.lease_seen_at, self.capacity_at, self.listed_at = None, 0.0, 0.0, 0.0
        self.in_progress = {}  # claims by UID, whose CreateVolume has had no final code
        self.is_final = {}  # by method and UID, whether the resizer's last refusal was

    def run(self, step):
        while True:
            if self.attempt(self.is_leader):
                self.attempt(step, self)
                time.sleep(0.5)
            else:
                time.sleep(3)

    def attempt(self, function, *arguments):
        try:
            return function(*arguments)
        except Exception as why:  # any: it is tried again, and the other objects get their turn
            print(f"{function.__name__}: {why!r}")
            return None

    def ask(self, method, /, **fields):
        answer = self.types.get(f"{method}Response", self.types["Nothing"])
        stub = self.channel.unary_unary(f"/csi.v1.Controller/{method}", lambda request: request.SerializeToString(), answer.FromString)
        return stub(self.types[f"{method}Request"](**fields), timeout=120, wait_for_ready=True)

    def is_leader(self):
        name, now = f"stand-in-{self.program}", time.monotonic()
        try:
            lease = self.api.get("leases", name, self.namespace)
        except Refused:
            lease = self.api.create("leases", name, self.namespace, spec={"holderIdentity": self.identity})
        if lease != self.lease_seen:
            self.lease_seen, self.lease_seen_at = lease, now
        is_held = lease["spec"]["holderIdentity"] == self.identity
        if now - self.lease_seen_at < (LEASE_S / 3 if is_held else LEASE_S):
            return is_held
        spec = {"holderIdentity": self.identity, "renewTime": time.strftime("%Y-%m-%dT%H:%M:%S.000000Z", time.gmtime())}
        return self.api.call("PUT", path_of("leases", name, self.namespace), {**lease, "spec": spec})

    def volumes(self):
        return {v["metadata"]["name"]: v for v in self.api.items("persistentvolumes") if v["spec"].get("csi", {}).get("driver") == DRIVER}

    def driver_on(self, node):
        return next((d for d in self.api.get("csinodes", node)["spec"]["drivers"] or [] if d["name"] == DRIVER), None)

    def segments_of(self, node):
        driver, labels = self.driver_on(node), self.api.get("nodes", node)["metadata"]["labels"]
        return {key: labels[key] for key in (driver or {}).get("topologyKeys") or []}

    def attributes_of(self, name):
        return pairs(self.api.get("volumeattributesclasses", name)["parameters"]) if name else []

    # The provisioner

    def provision(self):
        volumes, claims = self.volumes(), {c["metadata"]["uid"]: c for c in self.api.items("persistentvolumeclaims", None)}
        for claim in (self.in_progress | claims).values():
            meta = claim["metadata"]
            is_ours = meta.get("annotations", {}).get("volume.kubernetes.io/storage-provisioner") == DRIVER
            if is_ours and not claim["spec"].get("volumeName") and f"pvc-{meta['uid']}" not in volumes:
                self.attempt(self.create, claim)
        for name, volume in volumes.items():
            if volume["status"].get("phase") == "Released" and volume["spec"]["persistentVolumeReclaimPolicy"] == "Delete":
                self.attempt(self.delete, name, volume)
        if "enable-capacity" in FLAGS and time.monotonic() > self.capacity_at + 10:
            self.capacity_at = time.monotonic()
            self.publish_capacity()

    def create(self, claim):
        import grpc
        meta, spec, name = claim["metadata"], claim["spec"], f"pvc-{claim['metadata']['uid']}"
        reference = {"apiVersion": "v1", "kind": "PersistentVolumeClaim", **{key: meta[key] for key in ("name", "namespace", "uid")}}
        storage_class = self.api.get("storageclasses", spec["storageClassName"])
        fs_type = storage_class.get("parameters", {}).get("csi.storage.k8s.io/fstype", FLAGS.get("default-fstype", ""))
        parameters = driver_parameters(storage_class)
        if "extra-create-metadata" in FLAGS:
            parameters |= {"csi.storage.k8s.io/pvc/name": meta["name"], "csi.storage.k8s.io/pvc/namespace": meta["namespace"],
                           "csi.storage.k8s.io/pv/name": name}
        request = {"name": name, "capacity_range": {"required_bytes": size_of(spec["resources"]["requests"]["storage"])},
                   "volume_capabilities": [capability({**storage_class, **spec}, fs_type)], "parameters": pairs(parameters),
                   "mutable_parameters": self.attributes_of(spec.get("volumeAttributesClassName"))}
        if node := meta["annotations"].get(SELECTED_NODE):
            topologies = [{"segments": pairs(self.segments_of(node))}]  # as with --strict-topology
            request["accessibility_requirements"] = {"requisite": topologies, "preferred": topologies}
        elif storage_class["volumeBindingMode"] == "WaitForFirstConsumer":
            return
        if source := spec.get("dataSource"):
            origin = self.api.get("persistentvolumeclaims", source["name"], meta["namespace"])["spec"]["volumeName"]
            request["volume_content_source"] = {"volume": {"id": self.volumes()[origin]["spec"]["csi"]["volumeHandle"]}}
        self.in_progress[meta["uid"]] = claim
        try:
            volume = self.ask("CreateVolume", **request).volume
        except grpc.RpcError as why:
            if why.code().name not in PROVISIONER_NOT_FINAL:
                del self.in_progress[meta["uid"]]
            if node and why.code().name == "RESOURCE_EXHAUSTED":
                self.api.call("PUT", path_of("persistentvolumeclaims", meta["name"], meta["namespace"]), {**claim, "metadata": {
                    **meta, "annotations": {key: value for key, value in meta["annotations"].items() if key != SELECTED_NODE}}})
            digest = hashlib.sha256((name + why.details()).encode()).hexdigest()[:16]
            self.api.create("events", f"{meta['name']}.{digest}", meta["namespace"],
                            involvedObject=reference, type="Warning", reason="ProvisioningFailed", message=why.details())
            raise
        terms = [{"matchExpressions": [{"key": s.key, "operator": "In", "values": [s.value]} for s in topology.segments]}
                 for topology in volume.accessible_topology]
        self.api.create("persistentvolumes", name, metadata={"annotations": {"pv.kubernetes.io/provisioned-by": DRIVER}}, spec={
            **{key: spec.get(key) for key in ("accessModes", "volumeMode", "storageClassName", "volumeAttributesClassName")},
            "capacity": {"storage": str(volume.capacity_bytes)}, "persistentVolumeReclaimPolicy": storage_class["reclaimPolicy"],
            "claimRef": reference, "nodeAffinity": {"required": {"nodeSelectorTerms": terms}} if terms else None,
            "mountOptions": storage_class.get("mountOptions"),
            "csi": {"driver": DRIVER, "volumeHandle": volume.volume_id,
                    "volumeAttributes": {IDENTITY: f"{os.getpid()}-{DRIVER}", **{p.key: p.value for p in volume.volume_context}},
                    "fsType": "" if spec["volumeMode"] == "Block" else fs_type}})
        del self.in_progress[meta["uid"]]

    def delete(self, name, volume):
        self.ask("DeleteVolume", volume_id=volume["spec"]["csi"]["volumeHandle"])
        self.api.delete("persistentvolumes", name)

    def publish_capacity(self):
        published = {c["metadata"]["name"]: c for c in self.api.items("csistoragecapacities", self.namespace)}
        classes = [c for c in self.api.items("storageclasses") if c["provisioner"] == DRIVER]
        for node in (n["metadata"]["name"] for n in self.api.items("csinodes")):
            segments = self.segments_of(node)
            for storage_class in classes if segments else []:
                answer = self.attempt(lambda: self.ask("GetCapacity", parameters=pairs(driver_parameters(storage_class)),
                                                       accessible_topology={"segments": pairs(segments)}))
                if answer is None:
                    continue
                name, room = f"{storage_class['metadata']['name']}-{node}", {"capacity": str(answer.available_capacity)}
                if answer.HasField("maximum_volume_size"):
                    room["maximumVolumeSize"] = str(answer.maximum_volume_size.value)
                if name not in published:
                    self.api.create("csistoragecapacities", name, self.namespace, storageClassName=storage_class["metadata"]["name"],
                                    nodeTopology={"matchLabels": segments}, **room)
                elif size_of(published[name]["capacity"]) != answer.available_capacity:
                    self.api.call("PUT", path_of("csistoragecapacities", name, self.namespace), {**published[name], **room})

    # The attacher

    def attach(self):
        attachments = [a for a in self.api.items("volumeattachments") if a["spec"]["attacher"] == DRIVER]
        for attachment in attachments:
            meta = attachment["metadata"]
            is_due = meta.get("finalizers") if "deletionTimestamp" in meta else not attachment["status"]["attached"]
            if is_due:
                self.attempt(self.attachment_update, attachment)
        if time.monotonic() > self.listed_at + int(FLAGS.get("reconcile-sync", "60s").removesuffix("s")):
            self.listed_at = time.monotonic()
            self.publish_again([a for a in attachments if a["status"]["attached"] and "deletionTimestamp" not in a["metadata"]])

    def publish_again(self, attachments):
        published = {(e.volume.volume_id, node) for e in self.ask("ListVolumes").entries for node in e.status.published_node_ids}
        volumes = self.volumes()
        for attachment in attachments:
            handle = volumes[attachment["spec"]["source"]["persistentVolumeName"]]["spec"]["csi"]["volumeHandle"]
            if (handle, attachment["metadata"]["annotations"]["node-id"]) not in published:
                self.attempt(self.attachment_update, attachment)

    def attachment_update(self, attachment):
        import grpc
        meta, spec = attachment["metadata"], attachment["spec"]
        volume = self.api.get("persistentvolumes", spec["source"]["persistentVolumeName"])["spec"]
        if "deletionTimestamp" in meta:  # the node may be gone by now
            self.ask("ControllerUnpublishVolume", volume_id=volume["csi"]["volumeHandle"], node_id=meta["annotations"]["node-id"])
            self.api.patch("volumeattachments", meta["name"], metadata={"finalizers": None})
            return
        node_id = self.driver_on(spec["nodeName"])["nodeID"]
        self.api.patch("volumeattachments", meta["name"], metadata={"finalizers": [FINALIZER], "annotations": {"node-id": node_id}})
        try:
            self.ask("ControllerPublishVolume", volume_id=volume["csi"]["volumeHandle"], node_id=node_id,
                     volume_capability=capability(volume, volume["csi"].get("fsType", "")))
        except grpc.RpcError as why:
            self.api.patch("volumeattachments", f"{meta['name']}/status", status={"attachError": {"message": why.details()}})
            raise
        self.api.patch("volumeattachments", f"{meta['name']}/status", status={"attached": True, "attachError": None})

    # The resizer

    def resize(self):
        volumes = self.volumes()
        for claim in self.api.items("persistentvolumeclaims", None):
            if claim["status"]["phase"] == "Bound" and claim["spec"]["volumeName"] in volumes:
                self.attempt(self.expand, claim, volumes[claim["spec"]["volumeName"]]["spec"])
                self.attempt(self.modify, claim, volumes[claim["spec"]["volumeName"]]["spec"])

    def status_set(self, claim, **status):
        self.api.patch("persistentvolumeclaims", f"{claim['metadata']['name']}/status", claim["metadata"]["namespace"], status=status)

    def expand(self, claim, volume):
        import grpc
        key, wanted = ("expand", claim["metadata"]["uid"]), claim["spec"]["resources"]["requests"]["storage"]
        state, begun = (claim["status"].get(field, {}).get("storage") for field in ("allocatedResourceStatuses", "allocatedResources"))
        if state == "ControllerResizeInProgress":
            wanted = wanted if self.is_final.get(key) else begun
        elif state in ("NodeResizePending", "NodeResizeInProgress") or size_of(wanted) <= size_of(volume["capacity"]["storage"]):
            return
        if wanted != begun:
            self.status_set(claim, allocatedResources={"storage": wanted},
                            allocatedResourceStatuses={"storage": "ControllerResizeInProgress"})
        self.is_final.pop(key, None)
        try:
            grown = self.ask("ControllerExpandVolume", volume_id=volume["csi"]["volumeHandle"],
                             capacity_range={"required_bytes": size_of(wanted)})
        except grpc.RpcError as why:
            self.is_final[key] = why.code().name not in RESIZER_NOT_FINAL
            if why.code().name in RESIZER_INFEASIBLE:
                self.status_set(claim, allocatedResourceStatuses={"storage": "ControllerResizeInfeasible"})
            raise
        size = {"storage": str(grown.capacity_bytes)}
        self.api.patch("persistentvolumes", claim["spec"]["volumeName"], spec={"capacity": size})
        if grown.node_expansion_required:
            self.status_set(claim, allocatedResourceStatuses={"storage": "NodeResizePending"})
        else:
            self.status_set(claim, allocatedResourceStatuses=None, capacity=size)

    def modify(self, claim, volume):
        import grpc
        key, wanted = ("modify", claim["metadata"]["uid"]), claim["spec"].get("volumeAttributesClassName")
        begun = claim["status"].get("modifyVolumeStatus", {})
        if begun.get("status") == "InProgress" and not (wanted and self.is_final.get(key)):
            wanted = begun["targetVolumeAttributesClassName"]
        elif not wanted or (not begun and wanted == claim["status"].get("currentVolumeAttributesClassName")):
            return
        parameters = self.attributes_of(wanted)
        self.status_set(claim, modifyVolumeStatus={"status": "InProgress", "targetVolumeAttributesClassName": wanted})
        self.is_final.pop(key, None)
        try:
            self.ask("ControllerModifyVolume", volume_id=volume["csi"]["volumeHandle"], mutable_parameters=parameters)
        except grpc.RpcError as why:
            self.is_final[key] = why.code().name not in RESIZER_NOT_FINAL
            if why.code().name == "INVALID_ARGUMENT":
                self.status_set(claim, modifyVolumeStatus={"status": "Infeasible"})
            raise
        self.api.patch("persistentvolumes", claim["spec"]["volumeName"], spec={"volumeAttributesClassName": wanted})
        self.status_set(claim, currentVolumeAttributesClassName=wanted, modifyVolumeStatus=None)


class Healthy(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.end_headers()


def main(program):
    signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
    if "http-endpoint" in FLAGS:
        host, port = FLAGS["http-endpoint"].rsplit(":", 1)
        threading.Thread(target=http.server.HTTPServer((host, int(port)), Healthy).serve_forever, daemon=True).start()
    steps = {"csi-provisioner": Controller.provision, "csi-attacher": Controller.attach, "csi-resizer": Controller.resize}
    if program == "csi-node-driver-registrar":
        register()
    elif program in steps:
        Controller(program).run(steps[program])
    signal.pause()


if __name__ == "__main__":
    main(sys.argv[1])
