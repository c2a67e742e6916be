#!/usr/bin/python3
"""oxbow-csi destroys nothing, ignores nothing, and leaves nothing behind when it fails or is killed.

    tests/kubernetes/csi_safety_test.py [NAME ...]       only the tests whose names contain NAME

Needs what tests/kubernetes/csi_test.py needs. With $OXBOW_0_5_0_BIN, a directory with the programs of 0.5.0, it also takes over
from that driver.
"""
import contextlib
import http.client
import http.server
import os
import shutil
import socket
import socketserver
import subprocess
import sys
import threading
import types

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
from attach import attach_test  # noqa: E402
from kubernetes import csi_test  # noqa: E402
import harness  # noqa: E402
from kubernetes.csi_test import DISK, FILES, XFS, Driver, Pod, create, driver  # noqa: E402
from harness import MIB, expect, wait_until  # noqa: E402

SIZE = 32 * MIB
DATA = b"precious" * 512


def mode(how, number):
    return {**how, "access_mode": {"mode": number}}


def pairs(**parameters):
    return [{"key": key, "value": str(value)} for key, value in parameters.items()]


def of_snapshot(snapshot):
    return {"snapshot": {"id": snapshot.snapshot_id}}


def of_volume(volume):
    return {"volume": {"id": volume.volume_id}}


def snapshot_of(it, volume, name):
    return it.controller("CreateSnapshot", source_volume_id=volume.volume_id, name=name).snapshot


def snapshot_names(it):
    return sorted(s["name"] for s in it.daemon.api.call("GET", "/v1/snapshots")["snapshots"])


def volume_names(it):
    return sorted(v["name"] for v in it.daemon.api.volumes())


def expect_code(it, wanted, ask, name, /, **fields):
    code, said = it.refused(ask, name, **fields)
    expect(code == wanted, f"{name} {fields}: {code}, wanted {wanted}: {said}")
    return said


def expect_no_stage(it, pod, wanted):
    said = expect_code(it, wanted, it.node, "NodeStageVolume", **pod.stage, volume_capability=pod.how)
    expect(not it.host.listed() and not os.path.ismount(pod.stage["staging_target_path"]), f"a failed stage left {it.host.listed()}")
    return said


@contextlib.contextmanager
def raw(daemon, name):
    """The volume by NBD, past the driver."""
    client = daemon.nbd_client(name)
    yield client
    client.shutdown()
    daemon.api.close_wait("volume", name)


@contextlib.contextmanager
def replaced(it, program, script):
    """The driver runs `script` in place of the program, which is $real there; $last is the last argument."""
    path = os.path.join(it.directory, "bin", program)
    with open(path, "w", encoding="utf-8") as file:
        file.write(f'#!/bin/sh\nreal={shutil.which(program)}\nfor last; do :; done\n{script}\n')
    os.chmod(path, 0o755)
    try:
        yield
    finally:
        os.unlink(path)


# ---- formatting ---------------------------------------------------------------------------------------------------------------------

def data_without_a_signature_is_not_formatted_nor_are_its_clones_and_restores():
    with driver() as it:
        volume = create(it, "raw", SIZE)
        with raw(it.daemon, "raw") as client:
            client.pwrite(DATA, SIZE - len(DATA))
        copies = {"raw": volume, "clone": create(it, "clone", SIZE, volume_content_source=of_volume(volume)),
                  "restore": create(it, "restore", 2 * SIZE, volume_content_source=of_snapshot(snapshot_of(it, volume, "s")))}
        for name, one in copies.items():
            expect("left unchanged" in expect_no_stage(it, Pod(it, one, FILES), "FAILED_PRECONDITION"), name)
            with raw(it.daemon, name) as client:
                expect(client.pread(len(DATA), SIZE - len(DATA)) == DATA and client.pread(4096, 0) == bytes(4096), f"{name} changed")
        with raw(it.daemon, "clone") as client:
            client.trim(SIZE, 0)
        pod = Pod(it, copies["clone"], FILES)
        pod.begin()  # nothing is left in it to destroy
        pod.end()
        expect(snapshot_names(it) == ["s"], f"{snapshot_names(it)}")


def a_file_system_that_cannot_be_recognised_is_not_formatted():
    with driver() as it:
        pod = Pod(it, create(it, "xfs", 300 * MIB, how=XFS), XFS)
        pod.begin()
        pod.write("kept")
        pod.end()
        with replaced(it, "blkid", "exit 2"):  # as it does when a read fails
            expect_no_stage(it, pod, "FAILED_PRECONDITION")
        for flag in (1, 0):  # one damaged byte says that mkfs is in progress
            with raw(it.daemon, "xfs") as client:
                first = bytearray(client.pread(512, 0))
                first[126] = flag
                client.pwrite(bytes(first), 0)
            if flag:
                it.refused(it.node, "NodeStageVolume", **pod.stage, volume_capability=XFS)
        pod.begin()
        expect(pod.read() == "kept", "the file")
        pod.end()


HALF_A_FORMAT = '$real "$@" && dd if=/dev/zero of=$last bs=2048 count=1 conv=fsync'


def format_interrupt(it, name):
    """A volume whose driver died while mkfs had written all but the superblock, on a node that has let go of it since."""
    pod = Pod(it, create(it, name, SIZE), FILES, name=name)
    with replaced(it, "mkfs.ext4", f"{HALF_A_FORMAT}; kill -9 $PPID"):
        it.refused(it.node, "NodeStageVolume", **pod.stage, volume_capability=FILES)
    it.process.wait()
    shutil.rmtree(it.socket + ".mounts", ignore_errors=True)  # another node has none of this one's notes
    it.start()
    it.node("NodeUnstageVolume", **pod.stage)
    return pod


def an_interrupted_format_is_repeated_but_never_over_what_was_written_since():
    with driver() as it:
        pod = format_interrupt(it, "again")
        clone = create(it, "clone", SIZE, volume_content_source={"volume": {"id": pod.stage["volume_id"]}})
        expect_no_stage(it, Pod(it, clone, FILES), "FAILED_PRECONDITION")
        pod.begin()
        expect(snapshot_names(it) == [], f"the record outlives the first mount: {snapshot_names(it)}")
        pod.end()

        pod = format_interrupt(it, "block")
        pod.how = DISK
        pod.begin()
        with open(pod.path, "r+b", buffering=0) as disk:
            expect(disk.read(SIZE) == bytes(SIZE), "the user of the block device finds the half-made file system")
            os.pwrite(disk.fileno(), DATA, 8 * MIB)
        pod.end()
        pod.how = FILES
        expect_no_stage(it, pod, "FAILED_PRECONDITION")

        pod = format_interrupt(it, "outside")
        with raw(it.daemon, "outside") as client:
            client.pwrite(DATA, 0)
        expect_no_stage(it, pod, "FAILED_PRECONDITION")
        expect(snapshot_names(it) == [], f"{snapshot_names(it)}")


def a_stage_or_publish_that_fails_leaves_nothing():
    with driver() as it:
        volume = create(it, "pvc", SIZE)
        pod = Pod(it, volume, FILES)
        with replaced(it, "mkfs.ext4", f"{HALF_A_FORMAT}; exit 1"):
            expect_no_stage(it, pod, "INTERNAL")
        extents = it.daemon.api.call("GET", "/v1/volumes/pvc/extents")["extents"]
        expect(all(e["hole"] for e in extents) and not snapshot_names(it), f"after a failed mkfs: {extents} {snapshot_names(it)}")
        expect_no_stage(it, Pod(it, volume, {**FILES, "mount": {"mount_flags": ["no-such-flag"]}}), "INTERNAL")
        for how, script in ((FILES, 'case "$*" in *remount*) exit 1;; esac; exec $real "$@"'), (DISK, "exit 1")):
            with replaced(it, "mount", script):
                expect_code(it, "INTERNAL", it.node, "NodePublishVolume", **pod.stage, target_path=pod.path, volume_capability=how,
                            readonly=True)
            expect(not os.path.exists(pod.path) and not it.host.listed(), f"a failed publish left {it.host.listed()}")


def only_a_file_system_with_errors_is_checked():
    with driver() as it:
        pod, ran = Pod(it, create(it, "pvc", SIZE), FILES), os.path.join(it.directory, "ran")
        with replaced(it, "e2fsck", f'touch {ran}; exec $real "$@"'):
            for _ in range(2):
                pod.begin()
                pod.end()
            expect(not os.path.exists(ran), "a clean file system was checked")
            attach_test.call("debugfs", "-w", "-R", "ssv state 3", it.host.attach("pvc")["device"])
            it.host.detach("pvc")
            pod.begin()
            pod.end()
            expect(os.path.exists(ran), "one in which the kernel has met an error was not")


# ---- snapshots ----------------------------------------------------------------------------------------------------------------------

def data_bytes(it):
    return it.daemon.api.call("GET", "/v1/pools")["pools"][0]["space"]["data_bytes"]


def snapshots_outlive_their_volume_and_the_last_one_frees_the_space():
    for replicas in (1, 0):
        with driver() as it:
            volume = create(it, "pvc", SIZE, parameters=pairs(replicas=replicas))
            snapshots = []
            for i in range(3):
                with raw(it.daemon, "pvc") as client:
                    client.pwrite(bytes([i + 1]) * 4 * MIB, 0)
                    if i < 2:
                        snapshots.append(snapshot_of(it, volume, f"s{i}"))
                    else:
                        expect_code(it, "FAILED_PRECONDITION", it.controller, "DeleteVolume", volume_id=volume.volume_id)
            for _ in range(2):
                it.controller("DeleteVolume", volume_id=volume.volume_id)
            wait_until(lambda: data_bytes(it) == 8 * MIB, "the space of what no snapshot holds")
            pod, one = Pod(it, volume, FILES), {"volume_id": volume.volume_id}
            for ask, name, fields in (
                    (it.controller, "CreateSnapshot", {"source_volume_id": volume.volume_id, "name": "late"}),
                    (it.controller, "CreateVolume", {"name": "x", "volume_capabilities": [FILES],
                                                     "volume_content_source": of_volume(volume)}),
                    (it.controller, "ValidateVolumeCapabilities", {**one, "volume_capabilities": [FILES]}),
                    (it.controller, "ControllerExpandVolume", {**one, "capacity_range": {"required_bytes": 2 * SIZE}}),
                    (it.node, "NodeStageVolume", {**pod.stage, "volume_capability": FILES}),
                    (it.node, "NodePublishVolume", {**pod.stage, "target_path": pod.path, "volume_capability": FILES})):
                expect_code(it, "NOT_FOUND", ask, name, **fields)

            again = create(it, "pvc", SIZE)
            it.controller("DeleteVolume", volume_id=volume.volume_id)
            with raw(it.daemon, "pvc") as client:
                expect(again.volume_id != volume.volume_id and client.pread(4096, 0) == bytes(4096), "the name makes a new volume")
            for i, snapshot in enumerate(snapshots):
                restored = create(it, "restored", SIZE, volume_content_source=of_snapshot(snapshot))
                for _ in range(2):
                    it.controller("DeleteSnapshot", snapshot_id=snapshot.snapshot_id)
                reused = snapshot_of(it, again, f"s{i}")  # while the restored volume reads the layer that had the name
                it.controller("DeleteSnapshot", snapshot_id=reused.snapshot_id)
                with raw(it.daemon, "restored") as client:
                    expect(client.pread(4096, 0) == bytes([i + 1]) * 4096, f"restored from snapshot {i}")
                it.controller("DeleteVolume", volume_id=restored.volume_id)
            expect(create(it, "pvc", SIZE).volume_id == again.volume_id and volume_names(it) == ["pvc"], f"{volume_names(it)}")
            wait_until(lambda: data_bytes(it) == 0, "all space")


# ---- classes ------------------------------------------------------------------------------------------------------------------------

def restores_and_clones_have_their_own_class_and_not_their_sources():
    with clusters.cluster() as (directory, nodes), contextlib.ExitStack() as stack:
        it = Driver(directory, nodes[0], attach_test.Host(directory, nodes[0].socket))
        it.start()
        stack.callback(it.kill)
        nodes[0].api.call("PATCH", "/v1/pool-records/p2", {"tags": "ssd"})

        def pools_in_sync(volume):
            copies = nodes[0].api.call("GET", f"/v1/volumes/{volume.volume_id}?home=true")["mirror"]["copies"]
            return sorted(copy["pool"] if copy["role"] == "member" else "?" for copy in copies)
        everywhere = ["p0", "p1", "p2"]
        for i, (before, after, pools) in enumerate((({"replicas": 0}, {"replicas": 3, "iops": 100}, everywhere),
                                                    ({"replicas": 1}, {"replicas": 3, "spread": "pool"}, everywhere),
                                                    ({"replicas": 3, "iops": 5000, "spread": "pool"},
                                                     {"replicas": 1, "tags": "ssd"}, ["p2"]))):
            source = create(it, f"source{i}", SIZE, parameters=pairs(**before))
            with raw(nodes[0], f"source{i}") as client:
                client.pwrite(DATA, 0)
            for name, content in ((f"restore{i}", of_snapshot(snapshot_of(it, source, f"s{i}"))), (f"clone{i}", of_volume(source))):
                made = create(it, name, SIZE, parameters=pairs(**after), volume_content_source=content)
                shown = nodes[0].api.volume(made.volume_id)
                policy = {"replicas": 1, "spread": "node", "locality": "none", "tags": ""}
                expect(shown["mirror"]["wish"] == {key: after.get(key, value) for key, value in policy.items()}, f"{name}: {shown}")
                expect(shown["mirror"]["min_in_sync"] < 2 or after["replicas"] == 3, f"{name} has its source's minimum")
                expect((shown["limits"] or {}).get("iops") == after.get("iops"), f"{name}: {shown['limits']}")
                wait_until(lambda m=made, p=pools: pools_in_sync(m) == p, f"the replicas of {name}")
                with raw(nodes[0], name) as client:
                    expect(client.pread(len(DATA), 0) == DATA, f"the data of {name}")
        other = create(it, "other", SIZE, parameters=pairs(tags="ssd"))  # shares no pool with the local volume
        expect_code(it, "ALREADY_EXISTS", it.controller, "CreateSnapshot", source_volume_id=other.volume_id, name="s0")


def a_class_that_allows_it_gets_a_degraded_volume():
    with driver() as it:
        expect_code(it, "RESOURCE_EXHAUSTED", it.controller, "CreateVolume", name="pvc", capacity_range={"required_bytes": SIZE},
                    volume_capabilities=[FILES], parameters=pairs(replicas=3, allow_degraded="true"))  # below its minimum
        volume = create(it, "pvc", SIZE, parameters=pairs(replicas=3, min_in_sync=1, allow_degraded="true"))
        mirror = it.daemon.api.volume(volume.volume_id)["mirror"]
        expect((len(mirror["copies"]), mirror["wish"]["replicas"]) == (1, 3), f"{mirror}")


def class_parameters_take_units_and_a_repeat_in_other_words_is_the_same():
    with driver() as it:
        volume = create(it, "pvc", SIZE, parameters=pairs(iops="5k", bytes_per_s="100Mi", burst_ms="2s", spread="Pool "))
        limits = it.daemon.api.volume(volume.volume_id)["limits"]
        expect((limits["iops"], limits["bytes_per_s"], limits["burst_ms"]) == (5000, 100 * MIB, 2000), f"{limits}")
        again = create(it, "pvc", SIZE, parameters=pairs(iops=5000, bytes_per_s="100 MB/s", burst_ms=2000, spread="POOL"))
        expect(again.volume_id == volume.volume_id, "the same volume")


def a_create_that_is_refused_leaves_nothing_and_a_repeat_must_be_the_same():
    with driver() as it:
        volume = create(it, "pvc", SIZE, parameters=pairs(iops=100))
        snapshot = snapshot_of(it, volume, "s")
        request = {"capacity_range": {"required_bytes": SIZE}, "volume_capabilities": [FILES]}
        for source in ({}, {"volume_content_source": of_volume(volume)}, {"volume_content_source": of_snapshot(snapshot)}):
            for wanted, fields in (("INVALID_ARGUMENT", {"parameters": pairs(iops=1)}),
                                   ("INVALID_ARGUMENT", {"parameters": pairs(iops=-100)}),
                                   ("INVALID_ARGUMENT", {"parameters": pairs(spread="wide")}),
                                   ("INVALID_ARGUMENT", {"parameters": pairs(replica=1)}),
                                   ("INVALID_ARGUMENT", {"volume_capabilities": [{**FILES, "mount": {"fs_type": "vfat"}}]}),
                                   ("RESOURCE_EXHAUSTED", {"parameters": pairs(replicas=3)}),
                                   ("RESOURCE_EXHAUSTED", {"parameters": pairs(tags="absent")}),
                                   ("OUT_OF_RANGE", {"capacity_range": {"required_bytes": 1 << 60}}),
                                   ("OUT_OF_RANGE", {"capacity_range": {"limit_bytes": 100}})):
                expect_code(it, wanted, it.controller, "CreateVolume", name="new", **{**request, **source, **fields})
                expect(volume_names(it) == ["pvc"] and snapshot_names(it) == ["s"], f"{fields}: {volume_names(it)} {snapshot_names(it)}")
        create(it, "restored", SIZE, volume_content_source=of_snapshot(snapshot))
        for name, fields in (("pvc", {}), ("pvc", {"parameters": pairs(iops=100, replicas=2)}),
                             ("pvc", {"parameters": pairs(iops=100), "volume_content_source": of_snapshot(snapshot)}),
                             ("restored", {}), ("restored", {"volume_content_source": of_volume(volume)})):
            expect_code(it, "ALREADY_EXISTS", it.controller, "CreateVolume", name=name, **request, **fields)
        fits = it.controller("ValidateVolumeCapabilities", volume_id=volume.volume_id, volume_capabilities=[FILES],
                             parameters=pairs(iops=200))
        expect(not fits.HasField("confirmed") and "iops" in fits.message, f"{fits}")
        expect(create(it, "small", SIZE, how=XFS).capacity_bytes == 300 * MIB, "XFS gets the size that it needs")
        odd = create(it, f"csi-deleted-{volume.volume_id}", SIZE)
        snapshot_of(it, odd, f"csi-formatting-{odd.volume_id}")
        it.controller("DeleteVolume", volume_id=odd.volume_id)
        expect(len(snapshot_names(it)) == 2, "a user's name was taken for one of the driver's")


def a_half_made_volume_is_never_handed_out_and_gives_way_to_a_new_one():
    with clusters.cluster() as (directory, nodes), contextlib.ExitStack() as stack:
        it = Driver(directory, nodes[0], attach_test.Host(directory, nodes[0].socket))
        it.start()
        stack.callback(it.kill)
        request = {"capacity_range": {"required_bytes": SIZE}, "volume_capabilities": [FILES], "parameters": pairs(replicas=2)}
        nodes[0].api.call("PATCH", "/v1/pool-records/p0", {"tags": "near"})
        ids = {name: create(it, name, SIZE, parameters=pairs(tags="near")).volume_id for name in ("old", "stuck")}
        nodes[0].api.call("PATCH", "/v1/volumes/old", {"name": f"csi-creating-{ids['old']}"})  # as a killed driver of 0.2.0 leaves it
        it.controller("CreateVolume", name="old", **request)
        expect(volume_names(it) == ["old", "stuck"], f"{volume_names(it)}")

        def is_stuck():  # as if the driver and a node had died during the request
            with contextlib.suppress(harness.Refused):
                nodes[0].api.call("POST", "/v1/volumes", {"name": "stuck", "id": ids["stuck"], "size_bytes": SIZE, "copies": "p0,p2"})
            return "stuck" in volume_names(it)
        it.controller("DeleteVolume", volume_id=ids["stuck"])
        nodes[2].kill()
        wait_until(is_stuck, "a volume that is being created")
        expect_code(it, "UNAVAILABLE", it.controller, "CreateVolume", name="stuck", **request)
        wait_until(lambda: "stuck" not in volume_names(it), "its cancellation")
        made = nodes[0].api.volume(it.controller("CreateVolume", name="stuck", **request).volume.volume_id)["mirror"]
        expect(made["state"] == "live" and sorted(c["pool"] for c in made["copies"]) == ["p0", "p1"], f"{made}")


class Relay(socketserver.ThreadingUnixStreamServer):
    """Stands between driver and daemon, and kills the driver when `changes_left` changes have been made."""
    daemon_threads, changes_left, victim = True, None, None

    class Handler(http.server.BaseHTTPRequestHandler):
        def relay(self):
            daemon = http.client.HTTPConnection("oxbow")
            daemon.sock = socket.socket(socket.AF_UNIX)
            daemon.sock.connect(self.server.daemon_socket)
            daemon.request(self.command, self.path, self.rfile.read(int(self.headers.get("Content-Length", 0))), dict(self.headers))
            answer = daemon.getresponse()
            body = answer.read()
            daemon.close()
            if self.command != "GET" and answer.status < 300 and self.server.changes_left:
                self.server.changes_left -= 1
                if not self.server.changes_left:
                    self.server.victim.kill()
                    return
            self.send_response_only(answer.status)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            if body:
                self.wfile.write(body)
        do_GET = do_POST = do_PUT = do_PATCH = do_DELETE = relay

    def __init__(self, path, daemon_socket):
        super().__init__(path, self.Handler)
        self.daemon_socket = daemon_socket
        threading.Thread(target=self.serve_forever, daemon=True).start()


def a_controller_killed_after_any_change_finishes_when_it_is_asked_again():
    import grpc
    with attach_test.host_and_daemon() as (host, daemon), contextlib.ExitStack() as stack:
        relay = Relay(f"{daemon.directory}/relay.sock", daemon.socket)
        it = Driver(daemon.directory, types.SimpleNamespace(socket=relay.server_address, api=daemon.api), host)
        it.start()
        stack.callback(it.kill)
        relay.victim, kills = it, 0

        def with_a_kill(changes, call):
            nonlocal kills
            relay.changes_left = changes
            try:
                call()
            except grpc.RpcError:
                expect(relay.changes_left == 0, "it failed without being killed")
                kills += 1
                it.process.wait()
                it.start()
            relay.changes_left = None
            return call()
        source = create(it, "source", SIZE)
        for changes in range(1, 7):
            clone = with_a_kill(changes, lambda: create(it, "clone", SIZE, parameters=pairs(iops=100, spread="pool"),
                                                        volume_content_source=of_volume(source)))
            shown = daemon.api.volume(clone.volume_id)
            expect(shown["limits"]["iops"] == 100 and shown["mirror"]["wish"]["spread"] == "pool", f"{shown}")
            snapshot = with_a_kill(changes, lambda c=clone: snapshot_of(it, c, "s"))
            with_a_kill(changes, lambda c=clone: it.controller("DeleteVolume", volume_id=c.volume_id))
            expect(snapshot_names(it) == ["s"] and len(volume_names(it)) == 2, f"{snapshot_names(it)} {volume_names(it)}")
            with_a_kill(changes, lambda s=snapshot: it.controller("DeleteSnapshot", snapshot_id=s.snapshot_id))
            expect(snapshot_names(it) == [] and volume_names(it) == ["source"], f"{snapshot_names(it)} {volume_names(it)}")
        expect(kills >= 6 + 1 + 2 + 2, f"only {kills} kills")


# ---- publishing ---------------------------------------------------------------------------------------------------------------------

def is_writable(path):
    try:
        with open(path, "r+b", buffering=0) as disk:
            disk.write(bytes(4096))
            os.fsync(disk.fileno())
        return True
    except OSError:
        return False


def a_read_only_block_device_refuses_writes_beside_one_that_takes_them():
    with driver() as it:
        volume, how = create(it, "disk", SIZE, how=DISK), mode(DISK, 7)
        writer = Pod(it, volume, how)
        writer.begin()
        reader = {"volume_id": volume.volume_id, "target_path": writer.path + "-reader"}
        for _ in range(2):
            it.node("NodePublishVolume", **{**writer.stage, **reader}, volume_capability=how, readonly=True)
        expect(is_writable(writer.path) and not is_writable(reader["target_path"]), "which of the two can write")
        with open(writer.path, "r+b", buffering=0) as disk:
            disk.write(DATA)
            os.fsync(disk.fileno())
        with open(reader["target_path"], "rb") as disk:
            expect(disk.read(len(DATA)) == DATA, "what the reader sees")
        for path in (writer.path, reader["target_path"], writer.stage["staging_target_path"]):
            usage = it.node("NodeGetVolumeStats", volume_id=volume.volume_id, volume_path=path).usage
            expect([(u.unit, u.total) for u in usage] == [(1, SIZE)], f"{path}: {usage}")
        expect_code(it, "FAILED_PRECONDITION", it.node, "NodeUnstageVolume", **writer.stage)
        it.node("NodeUnpublishVolume", **reader)
        loops = subprocess.run(["losetup", "-j", it.host.listed()[0]["device"]], capture_output=True, text=True, check=True).stdout
        expect(not loops, f"left: {loops}")
        writer.end()
        writer.how = mode(DISK, 2)
        writer.begin()
        expect(not is_writable(writer.path), "SINGLE_NODE_READER_ONLY can write")
        writer.end()


def a_repeat_with_other_arguments_and_a_second_single_writer_are_refused():
    with driver() as it:
        single = mode(FILES, 6)
        pod, other = Pod(it, create(it, "one", SIZE), single, name="a b"), Pod(it, create(it, "two", SIZE), DISK, name="two")
        pod.begin()
        other.begin()
        it.kill()
        it.start()
        publish = {**pod.stage, "target_path": pod.path, "volume_capability": single}
        second = {**publish, "target_path": pod.path + "2"}
        flags = {**single, "mount": {"fs_type": "ext4", "mount_flags": ["noexec"]}}
        elsewhere = {"volume_id": other.stage["volume_id"], "volume_path": pod.path}
        for wanted, name, fields in (
                *(("ALREADY_EXISTS", "NodeStageVolume", {**pod.stage, "volume_capability": how})
                  for how in (mode(DISK, 6), mode(XFS, 6), flags, FILES)),
                ("ALREADY_EXISTS", "NodeStageVolume", {**other.stage, "volume_capability": FILES}),
                ("ALREADY_EXISTS", "NodeStageVolume", {**pod.stage, "volume_id": other.stage["volume_id"], "volume_capability": FILES}),
                ("ALREADY_EXISTS", "NodePublishVolume", {**publish, "readonly": True}),
                ("ALREADY_EXISTS", "NodePublishVolume", {**publish, "volume_capability": flags}),
                ("ALREADY_EXISTS", "NodePublishVolume", {**publish, **other.stage, "volume_capability": DISK}),
                ("FAILED_PRECONDITION", "NodePublishVolume", second),
                ("FAILED_PRECONDITION", "NodePublishVolume", {**second, "volume_capability": mode(FILES, 7)}),
                ("FAILED_PRECONDITION", "NodePublishVolume", {**second, **other.stage, "volume_capability": FILES}),
                ("FAILED_PRECONDITION", "NodePublishVolume", {**second, "staging_target_path": ""}),
                ("FAILED_PRECONDITION", "NodeStageVolume", {**pod.stage, "volume_capability": mode(FILES, 4)}),
                ("INVALID_ARGUMENT", "NodeStageVolume", {**pod.stage, "volume_capability": {"mount": {}}}),
                ("NOT_FOUND", "NodeExpandVolume", {"volume_id": "unknown", "volume_path": "some/path"}),
                ("NOT_FOUND", "NodeExpandVolume", elsewhere),
                ("NOT_FOUND", "NodeGetVolumeStats", elsewhere)):
            expect_code(it, wanted, it.node, name, **fields)
        it.node("NodeUnpublishVolume", volume_id=other.stage["volume_id"], target_path=pod.path)
        it.node("NodeUnstageVolume", **{**other.stage, "staging_target_path": pod.stage["staging_target_path"]})
        it.node("NodeUnstageVolume", **{**other.stage, "volume_id": "two"})
        expect(os.path.ismount(pod.path) and len(it.host.listed()) == 2, "a call for one volume has hit another")
        it.node("NodeUnpublishVolume", **pod.target)
        it.node("NodePublishVolume", **{**publish, "volume_capability": flags})
        expect(os.statvfs(pod.path).f_flag & os.ST_NOEXEC, "the flags of a publish")
        pod.end()
        other.end()
        expect(not os.listdir(it.socket + ".mounts"), "notes are left")


def what_the_released_driver_made_and_mounted_goes_on_working():
    with driver() as it:
        it.kill()
        it.start(os.path.join(os.environ["OXBOW_0_5_0_BIN"], "oxbow-csi"))
        volume = create(it, "pvc", SIZE)
        pod, disk = Pod(it, volume, FILES), Pod(it, create(it, "disk", SIZE), DISK, name="disk")
        pod.begin()
        disk.begin(readonly=True)
        pod.write("old")
        snapshot = snapshot_of(it, volume, "s")
        clone = create(it, "clone", SIZE, volume_content_source=of_volume(volume))
        it.kill()
        it.start()
        expect(create(it, "pvc", SIZE) == volume and snapshot_of(it, volume, "s") == snapshot, "repeats")
        expect(create(it, "clone", SIZE, volume_content_source=of_volume(volume)) == clone, "the repeat of a clone")
        pod.begin()
        disk.begin(readonly=True)
        expect(pod.read() == "old" and not is_writable(disk.path), "what the pods have")
        expect_code(it, "ALREADY_EXISTS", it.node, "NodeStageVolume", **pod.stage, volume_capability=XFS)
        pod.end()
        disk.end()
        it.controller("DeleteVolume", volume_id=volume.volume_id)
        pod = Pod(it, create(it, "restored", SIZE, volume_content_source=of_snapshot(snapshot)), FILES)
        pod.begin()
        expect(pod.read() == "old", "restored")
        pod.end()


TESTS = [
    data_without_a_signature_is_not_formatted_nor_are_its_clones_and_restores,
    a_file_system_that_cannot_be_recognised_is_not_formatted,
    an_interrupted_format_is_repeated_but_never_over_what_was_written_since,
    a_stage_or_publish_that_fails_leaves_nothing,
    only_a_file_system_with_errors_is_checked,
    snapshots_outlive_their_volume_and_the_last_one_frees_the_space,
    restores_and_clones_have_their_own_class_and_not_their_sources,
    a_class_that_allows_it_gets_a_degraded_volume,
    class_parameters_take_units_and_a_repeat_in_other_words_is_the_same,
    a_create_that_is_refused_leaves_nothing_and_a_repeat_must_be_the_same,
    a_half_made_volume_is_never_handed_out_and_gives_way_to_a_new_one,
    a_controller_killed_after_any_change_finishes_when_it_is_asked_again,
    a_read_only_block_device_refuses_writes_beside_one_that_takes_them,
    a_repeat_with_other_arguments_and_a_second_single_writer_are_refused,
    *([what_the_released_driver_made_and_mounted_goes_on_working] if os.environ.get("OXBOW_0_5_0_BIN") else []),
]

if __name__ == "__main__":
    if reason := csi_test.why_not():
        harness.skip(reason)
    from attach import filesystem_test
    filesystem_test.keep_mounts_to_ourselves()
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
