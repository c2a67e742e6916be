#!/usr/bin/python3
"""oxbow-csi as Kubernetes uses it: gRPC on its socket, a daemon behind it, and volumes that become directories and disks of this host.

    tests/kubernetes/csi_test.py [NAME ...]       only the tests whose names contain NAME

Needs root, FUSE and loop devices, by which a volume is attached here, and python3-grpcio and python3-protobuf; without them it says so and is skipped.
"""
import contextlib
import os
import subprocess
import sys
import time

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
from attach import attach_test  # noqa: E402
import harness  # noqa: E402
from harness import GIB, MIB, expect  # noqa: E402

CSI = os.path.join(harness.BUILD, "cmd/oxbow-csi")
PROTO = os.path.join(harness.ROOT, "src/control/csi/csi.proto")


def messages(proto=PROTO):
    """What a file says, as classes by name."""
    from google.protobuf import descriptor_pb2, descriptor_pool, message_factory
    made = subprocess.run(["protoc-c", f"--proto_path={os.path.dirname(proto)}", "--descriptor_set_out=/proc/self/fd/1", proto], capture_output=True, check=True)
    pool = descriptor_pool.DescriptorPool()
    for file in descriptor_pb2.FileDescriptorSet.FromString(made.stdout).file:
        pool.Add(file)
        names = {m.name: f"{file.package}.{m.name}" for m in file.message_type}
    factory = message_factory.MessageFactory(pool)
    return {name: factory.GetPrototype(pool.FindMessageTypeByName(full)) for name, full in names.items()}


class Driver:
    """oxbow-csi, killed and started as often as one likes."""

    def __init__(self, directory, daemon, host, options=()):
        self.directory, self.daemon, self.host, self.options = directory, daemon, host, options
        self.socket, self.process = os.path.join(directory, "csi.sock"), None
        self.types = messages()
        # The driver runs `oxbow`, which is to keep its records here and not where this host has its own.
        os.makedirs(os.path.join(directory, "bin"), exist_ok=True)
        script = os.path.join(directory, "bin/oxbow")
        with open(script, "w", encoding="utf-8") as file:
            file.write(f'#!/bin/sh\nexec {harness.OXBOW} "$@" --state-dir {host.state} --links {host.links}\n')
        os.chmod(script, 0o755)

    def start(self, program=CSI):
        environment = {**os.environ, "PATH": f"{self.directory}/bin:{os.environ['PATH']}", "OXBOW_SOCKET": self.daemon.socket}
        with open(os.path.join(self.directory, "csi.log"), "ab") as log:
            self.process = subprocess.Popen([program, "--endpoint", f"unix://{self.socket}", *self.options], env=environment, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        harness.wait_until(lambda: self.ask("Identity/Probe", "Nothing", "ProbeResponse").ready.value, "the driver")

    def kill(self):
        self.process.kill()
        self.process.wait()

    def ask(self, path, question, answer, /, **fields):
        import grpc
        with grpc.insecure_channel(f"unix:{self.socket}") as channel:
            call = channel.unary_unary(f"/csi.v1.{path}", request_serializer=lambda m: m.SerializeToString(),
                                       response_deserializer=self.types[answer].FromString)
            return call(self.types[question](**fields), timeout=120, wait_for_ready=True)

    def controller(self, name, /, **fields):
        answer = f"{name}Response" if f"{name}Response" in self.types else "Nothing"
        return self.ask(f"Controller/{name}", f"{name}Request", answer, **fields)

    def node(self, name, /, **fields):
        answer = f"{name}Response" if f"{name}Response" in self.types else "Nothing"
        return self.ask(f"Node/{name}", f"{name}Request", answer, **fields)

    def refused(self, ask, name, /, **fields):
        """The name of the status, and what was said."""
        import grpc
        try:
            ask(name, **fields)
        except grpc.RpcError as why:
            return why.code().name, why.details()
        raise harness.Broken(f"{name} {fields} was not refused")


FILES = {"mount": {"fs_type": "ext4"}, "access_mode": {"mode": 1}}
DISK = {"block": {}, "access_mode": {"mode": 1}}
XFS = {"mount": {"fs_type": "xfs"}, "access_mode": {"mode": 1}}


@contextlib.contextmanager
def driver():
    with attach_test.host_and_daemon() as (host, daemon):
        it = Driver(daemon.directory, daemon, host)
        it.start()
        try:
            yield it
        finally:
            it.kill()
            for line in reversed(open("/proc/mounts", encoding="utf-8").read().splitlines()):
                if line.split()[1].startswith(daemon.directory + "/pods"):
                    subprocess.run(["umount", line.split()[1]], check=False)


class Pod:
    """Uses one volume on this node, in the order that a kubelet keeps to."""

    def __init__(self, it, volume, how, name="pod"):
        place = os.path.join(it.directory, "pods", name)
        self.it, self.how = it, how
        self.stage = {"volume_id": volume.volume_id, "staging_target_path": f"{place}/staged"}
        self.target = {"volume_id": volume.volume_id, "target_path": f"{place}/volume"}
        self.path = self.target["target_path"]

    def begin(self, **more):
        for _ in range(2):  # whoever hears no answer asks again
            self.it.node("NodeStageVolume", **self.stage, volume_capability=self.how)
        for _ in range(2):
            self.it.node("NodePublishVolume", **self.stage, target_path=self.path, volume_capability=self.how, **more)

    def end(self):
        for _ in range(2):
            self.it.node("NodeUnpublishVolume", **self.target)
        for _ in range(2):
            self.it.node("NodeUnstageVolume", **self.stage)
        expect(not os.path.exists(self.path), "what the pod saw is left")

    def write(self, text):
        """A file, and it is on the disk."""
        with open(f"{self.path}/file", "w", encoding="utf-8") as file:
            file.write(text)
            file.flush()
            os.fsync(file.fileno())

    def read(self):
        with open(f"{self.path}/file", encoding="utf-8") as file:
            return file.read()


def create(it, name, size_bytes, how=FILES, **more):
    return it.controller("CreateVolume", name=name, capacity_range={"required_bytes": size_bytes}, volume_capabilities=[how], **more).volume


# ---- what it says of itself ---------------------------------------------------------------------------------------------------------------

def the_driver_says_who_it_is_and_what_it_can_do():
    with driver() as it:
        info = it.ask("Identity/GetPluginInfo", "Nothing", "GetPluginInfoResponse")
        expect(info.name == "csi.oxbow.storage" and info.vendor_version, f"{info}")
        expect(len(it.ask("Identity/GetPluginCapabilities", "Nothing", "GetPluginCapabilitiesResponse").capabilities) == 4, "capabilities")
        can = [c.rpc.type for c in it.ask("Controller/ControllerGetCapabilities", "Nothing", "GetCapabilitiesResponse").capabilities]
        expect(can == list(range(1, 16)), f"the controller can {can}")
        can = [c.rpc.type for c in it.ask("Node/NodeGetCapabilities", "Nothing", "GetCapabilitiesResponse").capabilities]
        expect(can == [1, 2, 3, 4, 5], f"the node can {can}")
        expect(it.ask("Node/NodeGetInfo", "Nothing", "NodeGetInfoResponse").node_id, "a node has a name")
        code, _ = it.refused(lambda name: it.ask(f"Controller/{name}", "Nothing", "Nothing"), "Defragment")
        expect(code == "UNIMPLEMENTED", f"what it does not do: {code}")


# ---- the life of a volume -------------------------------------------------------------------------------------------------------------------

def a_volume_is_made_used_by_a_pod_and_deleted_and_each_step_may_come_twice():
    with driver() as it:
        volume = create(it, "pvc-1", 64 * MIB)
        expect(create(it, "pvc-1", 64 * MIB).volume_id == volume.volume_id and volume.capacity_bytes == 64 * MIB, f"{volume}")
        pod = Pod(it, volume, FILES)
        pod.begin()
        pod.write("what the pod wrote")
        usage = it.node("NodeGetVolumeStats", volume_id=volume.volume_id, volume_path=pod.path).usage
        expect([u.unit for u in usage] == [1, 2] and 0 < usage[0].available < 64 * MIB and usage[1].used, f"{usage}")
        code, said = it.refused(it.controller, "DeleteVolume", volume_id=volume.volume_id)
        expect(code == "FAILED_PRECONDITION", f"deleting what a pod has: {code}: {said}")
        pod.end()
        pod = Pod(it, volume, FILES, name="next")
        pod.begin(readonly=True)
        expect(pod.read() == "what the pod wrote", "the next pod finds it")
        try:
            open(f"{pod.path}/other", "w", encoding="utf-8").close()
            expect(False, "it was asked to be read-only")
        except OSError:
            pass
        pod.end()
        for _ in range(2):
            it.controller("DeleteVolume", volume_id=volume.volume_id)
        expect(not it.daemon.api.volumes(), "it is gone")


def a_killed_driver_and_a_killed_daemon_cost_a_pod_nothing_that_asking_again_does_not_mend():
    with driver() as it:
        volume = create(it, "pvc-1", 64 * MIB)
        pod = Pod(it, volume, FILES)
        it.node("NodeStageVolume", **pod.stage, volume_capability=FILES)
        it.kill()
        it.start()
        pod.begin()
        pod.write("x" * MIB)
        pod.end()
        it.daemon.kill()
        it.daemon.start()
        pod.begin()
        expect(os.path.getsize(f"{pod.path}/file") == MIB, "what was written before the kill")
        pod.end()


def a_pod_whose_disk_has_failed_with_its_daemon_gives_way_to_one_that_has_all_that_was_written():
    with driver() as it:
        volume = create(it, "pvc-1", 64 * MIB)
        pod = Pod(it, volume, FILES)
        pod.begin()
        pod.write("x" * MIB)
        it.daemon.kill()
        it.daemon.start()
        try:
            pod.write("y" * MIB)
            expect(False, "a disk that does not wait for its daemon has failed")
        except OSError:
            pass
        harness.wait_until(lambda: subprocess.run(["pkill", "-0", "-f", f"nbdfuse {it.host.state}"], check=False).returncode, "end of nbdfuse")
        pod.end()
        pod.begin()
        expect(pod.read() == "x" * MIB, "what was written before the kill")
        pod.end()


def a_pod_is_published_on_a_node_that_has_unstaged_its_volume_and_did_not_hear_of_it():
    with driver() as it:
        for name, how in (("files", FILES), ("disk", DISK)):
            pod = Pod(it, create(it, name, 64 * MIB, how=how), how, name=name)
            it.node("NodeStageVolume", **pod.stage, volume_capability=how)
            it.node("NodeUnstageVolume", **pod.stage)
            it.node("NodePublishVolume", **pod.stage, target_path=pod.path, volume_capability=how)
            expect(os.path.ismount(pod.path), f"{name} are there")
            pod.end()


def a_file_system_that_was_half_made_is_made_and_one_that_is_there_is_kept():
    with driver() as it:
        volume = create(it, "pvc-1", 400 * MIB, how=XFS)
        pod = Pod(it, volume, DISK)
        pod.begin()
        subprocess.run(["mkfs.xfs", "-q", "-K", os.path.realpath(pod.path)], check=True)
        with open(pod.path, "r+b") as disk:
            first = bytearray(disk.read(4096))
            first[126] = 1  # what it says until all is written
            disk.seek(0)
            disk.write(first)
        pod.end()
        pod = Pod(it, volume, XFS)
        for there in ([], ["file"]):
            pod.begin()
            expect(os.listdir(pod.path) == there, f"it holds {os.listdir(pod.path)}, not {there}")
            open(f"{pod.path}/file", "w", encoding="utf-8").close()
            pod.end()


def a_clone_is_used_beside_its_origin():
    with driver() as it:
        volume = create(it, "pvc-1", 400 * MIB, how=XFS)
        pod = Pod(it, volume, XFS)
        pod.begin()
        pod.write("both")
        clone = Pod(it, create(it, "pvc-2", 400 * MIB, how=XFS, volume_content_source={"volume": {"id": volume.volume_id}}), XFS, name="clone")
        clone.begin()
        expect(clone.read() == "both", "the clone")
        clone.end()
        pod.end()


def a_pod_that_wants_a_disk_gets_one():
    with driver() as it:
        volume = create(it, "disk", 32 * MIB, how=DISK)
        pod = Pod(it, volume, DISK)
        pod.begin()
        with open(pod.path, "r+b", buffering=0) as disk:
            disk.write(b"raw" + bytes(4093))
            expect(os.lseek(disk.fileno(), 0, os.SEEK_END) == 32 * MIB, "how large it is")
        pod.end()
        pod.begin()
        with open(pod.path, "rb") as disk:
            expect(disk.read(3) == b"raw", "it is the same disk")
        pod.end()


def a_volume_grows_and_its_file_system_with_it():
    with driver() as it:
        volume = create(it, "pvc-1", 64 * MIB)
        pod = Pod(it, volume, FILES)
        pod.begin()
        pod.end()
        grown = it.controller("ControllerExpandVolume", volume_id=volume.volume_id, capacity_range={"required_bytes": 200 * MIB})
        expect(grown.capacity_bytes == 200 * MIB and grown.node_expansion_required, f"{grown}")
        pod.begin()
        expect(it.node("NodeExpandVolume", volume_id=volume.volume_id, volume_path=pod.path).capacity_bytes == 200 * MIB, "the disk")
        room = os.statvfs(pod.path)
        expect(room.f_blocks * room.f_frsize > 150 * MIB, f"the file system has {room.f_blocks * room.f_frsize >> 20} MiB")
        pod.end()


# ---- snapshots and clones ---------------------------------------------------------------------------------------------------------------------

def a_snapshot_becomes_a_volume_and_may_go_before_it():
    with driver() as it:
        volume = create(it, "pvc-1", 64 * MIB)
        pod = Pod(it, volume, FILES)
        pod.begin()
        pod.write("old")
        pod.end()
        snapshot = it.controller("CreateSnapshot", source_volume_id=volume.volume_id, name="snapshot-1").snapshot
        again = it.controller("CreateSnapshot", source_volume_id=volume.volume_id, name="snapshot-1").snapshot
        expect(again.creation_time == snapshot.creation_time and 0 <= time.time() - snapshot.creation_time.seconds < 60,
               f"taken at {snapshot.creation_time}, and when asked again at {again.creation_time}")
        expect(again.snapshot_id == snapshot.snapshot_id and snapshot.ready_to_use and snapshot.size_bytes == 64 * MIB, f"{snapshot} {again}")
        other = create(it, "pvc-2", 64 * MIB)
        code, said = it.refused(it.controller, "CreateSnapshot", source_volume_id=other.volume_id, name="snapshot-1")
        expect(code == "ALREADY_EXISTS", f"the same name, of another volume: {code}: {said}")
        pod.begin()
        pod.write("new")
        pod.end()
        restored = create(it, "pvc-3", 128 * MIB, volume_content_source={"snapshot": {"id": snapshot.snapshot_id}})
        cloned = create(it, "pvc-4", 64 * MIB, volume_content_source={"volume": {"id": volume.volume_id}})
        for _ in range(2):
            it.controller("DeleteSnapshot", snapshot_id=snapshot.snapshot_id)
        it.controller("DeleteVolume", volume_id=volume.volume_id)
        for one, wanted in ((restored, "old"), (cloned, "new")):
            pod = Pod(it, one, FILES, name=wanted)
            pod.begin()
            expect(pod.read() == wanted, f"the volume with what is {wanted}")
            pod.end()
        it.controller("DeleteSnapshot", snapshot_id=snapshot.snapshot_id)  # its volume is gone as well


def what_only_the_node_that_serves_a_volume_can_do_is_done_and_it_serves_it_again():
    with clusters.cluster() as (directory, nodes):
        it = Driver(directory, nodes[0], attach_test.Host(directory, nodes[0].socket))
        it.start()
        try:
            volume = create(it, "pvc-1", 64 * MIB, parameters=[{"key": "replicas", "value": "3"}])

            def home():
                return nodes[0].api.volume(volume.volume_id)["mirror"]["home"]
            nodes[0].api.call("POST", f"/v1/volumes/{volume.volume_id}/move", {"node": "n1"})
            harness.wait_until(lambda: any(v["mirror"]["serves"] for v in nodes[1].api.volumes()), "the volume at its new home")
            snapshot = it.controller("CreateSnapshot", source_volume_id=volume.volume_id, name="s").snapshot
            expect(home() == "n1", f"after a snapshot it is served by {home()}")
            create(it, "pvc-2", 64 * MIB, volume_content_source={"snapshot": {"id": snapshot.snapshot_id}})
            it.controller("ControllerExpandVolume", volume_id=volume.volume_id, capacity_range={"required_bytes": 128 * MIB})
            it.controller("DeleteSnapshot", snapshot_id=snapshot.snapshot_id)
            expect(home() == "n1", f"after all that it is served by {home()}")
            it.controller("DeleteVolume", volume_id=volume.volume_id)
        finally:
            it.kill()


# ---- what is refused --------------------------------------------------------------------------------------------------------------------------

def mistakes_have_the_codes_that_kubernetes_waits_for():
    with driver() as it:
        volume = create(it, "pvc-1", 64 * MIB)
        one, missing = {"required_bytes": 64 * MIB}, harness.new_id()
        for wanted, ask, name, fields in (
                ("INVALID_ARGUMENT", it.controller, "CreateVolume", {"volume_capabilities": [FILES]}),
                ("INVALID_ARGUMENT", it.controller, "CreateVolume", {"name": "x"}),
                ("INVALID_ARGUMENT", it.controller, "CreateVolume",
                 {"name": "x", "volume_capabilities": [{"mount": {}, "access_mode": {"mode": 4}}]}),
                ("INVALID_ARGUMENT", it.controller, "CreateVolume",
                 {"name": "x", "capacity_range": one, "volume_capabilities": [FILES], "parameters": [{"key": "replica", "value": "3"}]}),
                ("RESOURCE_EXHAUSTED", it.controller, "CreateVolume",
                 {"name": "x", "capacity_range": one, "volume_capabilities": [FILES], "parameters": [{"key": "replicas", "value": "3"}]}),
                ("ALREADY_EXISTS", it.controller, "CreateVolume",
                 {"name": "pvc-1", "capacity_range": {"required_bytes": GIB}, "volume_capabilities": [FILES]}),
                ("OUT_OF_RANGE", it.controller, "CreateVolume",
                 {"name": "x", "capacity_range": {"required_bytes": 5000, "limit_bytes": 6000}, "volume_capabilities": [FILES]}),
                ("NOT_FOUND", it.controller, "CreateVolume",
                 {"name": "x", "volume_capabilities": [FILES], "volume_content_source": {"snapshot": {"id": "none"}}}),
                ("NOT_FOUND", it.controller, "ControllerExpandVolume", {"volume_id": missing, "capacity_range": one}),
                ("NOT_FOUND", it.controller, "CreateSnapshot", {"source_volume_id": missing, "name": "s"}),
                ("INVALID_ARGUMENT", it.controller, "DeleteVolume", {}),
                ("INVALID_ARGUMENT", it.controller, "DeleteSnapshot", {}),
                ("INVALID_ARGUMENT", it.node, "NodeStageVolume", {"volume_id": volume.volume_id}),
                ("NOT_FOUND", it.node, "NodeStageVolume",
                 {"volume_id": missing, "staging_target_path": "/nowhere", "volume_capability": FILES}),
                ("NOT_FOUND", it.node, "NodeGetVolumeStats", {"volume_id": volume.volume_id, "volume_path": "/nowhere"})):
            code, said = it.refused(ask, name, **fields)
            expect(code == wanted and said, f"{name} {fields}: {code}, wanted {wanted}: {said}")
        it.controller("DeleteVolume", volume_id="not-one-of-ours")
        fits = it.controller("ValidateVolumeCapabilities", volume_id=volume.volume_id, volume_capabilities=[FILES])
        expect(fits.HasField("confirmed"), f"{fits}")
        fits = it.controller("ValidateVolumeCapabilities", volume_id=volume.volume_id, volume_capabilities=[{"mount": {}, "access_mode": {"mode": 4}}])
        expect(not fits.HasField("confirmed") and fits.message, f"{fits}")


def what_is_in_use_elsewhere_is_not_staged_and_what_holds_something_else_is_not_formatted():
    with driver() as it:
        volume = create(it, "pvc-1", 64 * MIB)
        pod = Pod(it, volume, FILES)
        client = it.daemon.nbd_client("pvc-1")
        code, said = it.refused(it.node, "NodeStageVolume", **pod.stage, volume_capability=FILES)
        expect(code == "FAILED_PRECONDITION" and "in use elsewhere" in said, f"{code}: {said}")
        client.pwrite(b"LUKS\xba\xbe\x00\x01" + bytes(504), 0)
        client.shutdown()
        it.daemon.api.close_wait("volume", "pvc-1")
        code, said = it.refused(it.node, "NodeStageVolume", **pod.stage, volume_capability=FILES)
        expect(code == "FAILED_PRECONDITION" and "left unchanged" in said, f"{code}: {said}")
        it.node("NodeUnstageVolume", **pod.stage)


TESTS = [
    the_driver_says_who_it_is_and_what_it_can_do,
    a_volume_is_made_used_by_a_pod_and_deleted_and_each_step_may_come_twice,
    a_killed_driver_and_a_killed_daemon_cost_a_pod_nothing_that_asking_again_does_not_mend,
    a_pod_whose_disk_has_failed_with_its_daemon_gives_way_to_one_that_has_all_that_was_written,
    a_pod_is_published_on_a_node_that_has_unstaged_its_volume_and_did_not_hear_of_it,
    a_file_system_that_was_half_made_is_made_and_one_that_is_there_is_kept,
    a_clone_is_used_beside_its_origin,
    a_pod_that_wants_a_disk_gets_one,
    a_volume_grows_and_its_file_system_with_it,
    a_snapshot_becomes_a_volume_and_may_go_before_it,
    what_only_the_node_that_serves_a_volume_can_do_is_done_and_it_serves_it_again,
    mistakes_have_the_codes_that_kubernetes_waits_for,
    what_is_in_use_elsewhere_is_not_staged_and_what_holds_something_else_is_not_formatted,
]


def why_not():
    if not os.path.exists(CSI):
        return "oxbow-csi was not built: scripts/deps csi"
    return attach_test.why_not()


if __name__ == "__main__":
    if reason := why_not():
        harness.skip(reason)
    from attach import filesystem_test
    filesystem_test.keep_mounts_to_ourselves()
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
