#!/usr/bin/python3
"""File systems on NVMe/TCP in a real Linux 6.12 are frozen for a snapshot that another node's driver takes, and are always thawed.

    tests/kubernetes/csi_freeze_test.py [NAME ...]       only the tests whose names contain NAME

Needs root and the guest kernel (tests/guest.py); without them it is skipped. The daemons and drivers run in the guest.
"""
import concurrent.futures
import contextlib
import errno
import fcntl
import glob
import os
import signal
import sys

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
import guest  # noqa: E402
import harness  # noqa: E402
from attach.attach_kernel_test import GuestHost  # noqa: E402
from frontends.paths_kernel_test import wait_paths  # noqa: E402
from harness import MIB, expect, new_id, wait_until  # noqa: E402
from kubernetes import csi_test  # noqa: E402
from kubernetes.csi_snapshots_test import group_call  # noqa: E402
from kubernetes.csi_test import DISK, FILES, XFS, Driver, Pod, create  # noqa: E402

FIFREEZE, FITHAW = 0xC0045877, 0xC0045878
TWO_REPLICAS = [{"key": "replicas", "value": "2"}]


def ioctl(pod, request):
    fd = os.open(pod.path, os.O_RDONLY)
    try:
        fcntl.ioctl(fd, request, 0)
    finally:
        os.close(fd)


def is_frozen(pod):
    try:
        ioctl(pod, FIFREEZE)
    except OSError as why:
        expect(why.errno == errno.EBUSY, f"{why}")
        return True
    ioctl(pod, FITHAW)
    return False


def wait_thawed(pod, what):
    wait_until(lambda: not is_frozen(pod), f"the thaw {what}", 60, 0.1)
    pod.write(what)


def log_of(it):
    with open(f"{it.directory}/csi.log", encoding="utf-8") as log:
        return log.read()


def descendants(pid):
    found = []
    for path in glob.glob("/proc/[0-9]*/stat"):
        with contextlib.suppress(OSError), open(path, encoding="utf-8") as file:
            if int(file.read().rpartition(")")[2].split()[1]) == pid:
                found.append(int(path.split("/")[2]))
    return found


@contextlib.contextmanager
def pods(*kinds):
    """Pods on the first node. Yields them, the nodes, and a controller's driver on the third node."""
    with clusters.cluster() as (_, nodes), contextlib.ExitStack() as stack:
        # The last shares the first node's daemon and mounts nothing, as a controller does that runs on that node.
        drivers = [Driver(directory, node, GuestHost(directory, node.socket))
                   for directory, node in ((nodes[0].directory, nodes[0]), (nodes[2].directory, nodes[2]), (nodes[1].directory, nodes[0]))]
        for it in drivers:
            it.start()
            stack.callback(it.kill)
        begun = []
        for i, how in enumerate(kinds):
            volume = create(drivers[0], f"pvc{i}", (300 if how is XFS else 32) * MIB, how=how, parameters=TWO_REPLICAS)
            begun.append(Pod(drivers[0], volume, how, name=f"pod{i}"))
            begun[-1].id = volume.volume_id
            begun[-1].begin()
        yield begun, nodes, drivers[1]
        for pod in begun:
            pod.end()


def freeze(node, pod):
    """What a controller does before its snapshot. Returns the request, for deleting it."""
    request = f"/v1/freezes/{new_id()}"
    said = node.api.call("PUT", request, {"volumes": [pod.id]})["freezes"]
    expect([(f["node"], f["state"]) for f in said] == [("n0", "frozen")] and is_frozen(pod), f"{said}")
    return request


def write_unsynced(pod):
    text = new_id().encode()
    with open(f"{pod.path}/unsynced", "wb") as file:
        file.write(text)
    return text


def image_of(node, snapshot_id):
    """The parts of the snapshot that hold data, joined; the first is from offset 0."""
    client = node.nbd_client("{volume}@{name}".format(**node.api.snapshot(snapshot_id)))
    extents = node.api.call("GET", f"/v1/volumes/{snapshot_id}/extents")["extents"]
    data = b"".join(client.pread(min(e["length_bytes"], 8 * MIB), e["offset_bytes"]) for e in extents if not e["zero"])
    client.shutdown()
    return data


def needs_recovery(ext4):
    return bool(ext4[1024 + 0x60] & 0x4)


def a_snapshot_and_a_group_have_what_was_never_synced_and_need_no_recovery():
    with pods(FILES, XFS, DISK) as ((ext4, xfs, disk), nodes, controller):
        text = write_unsynced(ext4)
        plain = image_of(nodes[0], f"{ext4.id}@{nodes[0].api.snapshot_create(ext4.id, 'plain')['id']}")
        expect(needs_recovery(plain), "the check passes a snapshot that was taken without a freeze")
        image = image_of(nodes[0], controller.controller("CreateSnapshot", source_volume_id=ext4.id, name="one").snapshot.snapshot_id)
        expect(text in image and not needs_recovery(image), f"the single snapshot was not frozen: {log_of(controller)}")
        wait_thawed(ext4, "after a snapshot")

        texts = [write_unsynced(ext4), write_unsynced(xfs)]
        with concurrent.futures.ThreadPoolExecutor(2) as threads:
            orders = {"forth": [ext4.id, xfs.id, disk.id], "back": [disk.id, xfs.id, ext4.id]}
            groups = list(threads.map(lambda name: group_call(controller, "Create", name=name, source_volume_ids=orders[name]), orders))
        for group in groups:
            images = {s.source_volume_id: image_of(nodes[0], s.snapshot_id) for s in group.group_snapshot.snapshots}
            expect(texts[0] in images[ext4.id] and not needs_recovery(images[ext4.id]), "a group's ext4 was not frozen")
            expect(texts[1] in images[xfs.id], "a group's XFS was not frozen")
        expect("not_frozen" not in log_of(controller), log_of(controller))
        for pod in (ext4, xfs):
            wait_thawed(pod, "after two groups")

        nodes[0].api.snapshot_create(xfs.id, "taken")
        code, _ = controller.refused(lambda _: group_call(controller, "Create", name="taken", source_volume_ids=[ext4.id, xfs.id]), "")
        expect(code == "ALREADY_EXISTS", code)
        wait_thawed(ext4, "after a group that failed")
        expect("time limit" not in log_of(ext4.it), log_of(ext4.it))

        ioctl(ext4, FIFREEZE)
        controller.controller("CreateSnapshot", source_volume_id=ext4.id, name="by-a-hook")
        wait_until(lambda: not descendants(ext4.it.process.pid), "the end of the freeze")
        expect(is_frozen(ext4), "the driver thawed what another program had frozen")
        ioctl(ext4, FITHAW)


def a_killed_driver_leaves_nothing_frozen():
    with pods(FILES) as ((pod,), nodes, controller):
        it = pod.it

        def restart():
            it.start()
            wait_until(is_answered, "a driver that takes requests")
            wait_thawed(pod, "after a probe")

        def is_answered():
            request = f"/v1/freezes/{new_id()}"
            state = nodes[0].api.call("PUT", request, {"volumes": [pod.id]})["freezes"][0]["state"]
            nodes[0].api.call("DELETE", request)
            return state == "frozen"

        request = freeze(nodes[2], pod)
        it.kill()
        wait_thawed(pod, "after kill -9")
        nodes[2].api.call("DELETE", request)
        controller.controller("CreateSnapshot", source_volume_id=pod.id, name="without-a-driver")
        expect("not_frozen" in log_of(controller), "a snapshot without a freeze was not logged")
        restart()

        # As a container runtime does it: SIGTERM, and all other processes die with the first.
        request = freeze(nodes[2], pod)
        children = descendants(it.process.pid)
        it.process.terminate()
        it.process.wait()
        for pid in children:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        expect(not is_frozen(pod), "the driver exited before the thaw")
        nodes[2].api.call("DELETE", request)
        restart()

        request = freeze(nodes[2], pod)
        os.kill(*descendants(it.process.pid), signal.SIGKILL)
        nodes[2].api.call("DELETE", request)
        wait_thawed(pod, "after its child was killed")

        request = freeze(nodes[2], pod)
        it.process.send_signal(signal.SIGSTOP)
        os.kill(*descendants(it.process.pid), signal.SIGKILL)
        it.kill()
        nodes[2].api.call("DELETE", request)
        expect(is_frozen(pod), "nobody is left to thaw, so the next step would show nothing")
        it.start()
        wait_thawed(pod, "at the next start")


def a_hung_daemon_and_driver_leave_nothing_frozen():
    with pods(FILES) as ((pod,), nodes, _):
        volume = nodes[0].api.volume(pod.id)
        other = next(node for node in nodes[1:] if node.name in [c["node"] for c in volume["mirror"]["copies"]])
        other.oxbow("volume", "move", pod.id, "--to", other.name)
        wait_paths(volume["nqn"], other)
        freeze(other, pod)
        nodes[0].freeze()
        pod.it.process.send_signal(signal.SIGSTOP)
        try:
            wait_thawed(pod, "while the daemon and the driver hang")
        finally:
            pod.it.process.send_signal(signal.SIGCONT)
            nodes[0].process.send_signal(signal.SIGCONT)
        nodes[0].wait_ready()


TESTS = [
    a_snapshot_and_a_group_have_what_was_never_synced_and_need_no_recovery,
    a_killed_driver_leaves_nothing_frozen,
    a_hung_daemon_and_driver_leave_nothing_frozen,
]

if __name__ == "__main__":
    guest.inside(lambda name: next(test for test in TESTS if test.__name__ == name)())
    if reason := csi_test.why_not():
        harness.skip(reason)
    guest.needed(("nvme", "mkfs.xfs"))
    sys.exit(harness.run_tests(guest.booted(__file__, TESTS, "oxfreeze", 400, "OXBOW_SCRATCH=/tmp"), sys.argv[1:]))
