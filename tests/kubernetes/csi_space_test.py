#!/usr/bin/python3
"""In a real Linux 6.12, deleted files give their space back, and a file system that a full pool broke is named and mounted again.

    tests/kubernetes/csi_space_test.py [NAME ...]       only the tests whose names contain NAME

Needs root and the guest kernel (tests/guest.py); without them it is skipped. The daemons and drivers run in the guest.
"""
import contextlib
import os
import subprocess
import sys

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
import guest  # noqa: E402
import harness  # noqa: E402
from attach.attach_kernel_test import GuestHost  # noqa: E402
from cluster.space_test import refused_writes  # noqa: E402
from harness import MIB, expect, new_id, wait_until  # noqa: E402
from kubernetes import csi_test  # noqa: E402
from kubernetes.csi_freeze_test import log_of  # noqa: E402
from kubernetes.csi_test import DISK, FILES, XFS, Driver, Pod, create  # noqa: E402

POOL_MIB = 160
BREAK = "for i in $(seq 500); do test ! -e stop && mkdir $i && sync $i || exit; done"
SHARED = {"mount": {"fs_type": "ext4"}, "access_mode": {"mode": 5}}


@contextlib.contextmanager
def driver(*options):
    """Yields the first node's driver, and another node."""
    with clusters.cluster(pool_bytes=(POOL_MIB * MIB,) * 3, options=("--overcommit", "10000")) as (_, nodes):
        it = Driver(nodes[0].directory, nodes[0], GuestHost(nodes[0].directory, nodes[0].socket), options)
        it.start()
        try:
            yield it, nodes[2]
        finally:
            with open("/proc/mounts", encoding="utf-8") as mounts:  # after a failure; without the daemons they would hang
                left = [line.split()[1] for line in mounts if f" {it.directory}/pods/" in line]
            for path in reversed(left):
                subprocess.run(["umount", "-cil", path], check=False)
            it.kill()


def claim(it, name, how, mib=320):
    return create(it, name, mib * MIB, how=how, parameters=[{"key": "replicas", "value": "1"}, {"key": "locality", "value": "strict"}])


def pod_of(it, volume, how):
    """With the kubelet's paths: the pods of a volume share its staging path."""
    pod = Pod(it, volume, how, name=volume.volume_id)
    pod.id, pod.uid = volume.volume_id, new_id()
    pod.path = pod.target["target_path"] = f"{it.directory}/pods/{pod.uid}/volumes/kubernetes.io~csi/pv/mount"
    return pod


def used_mib(pod):
    return pod.it.daemon.api.volume(pod.id)["own_bytes"] // MIB


def file_comes_and_goes(pod, between=lambda: None):
    """Of 16 MiB. Returns what the volume took with it."""
    pod.write("x" * 16 * MIB)
    used = used_mib(pod)
    between()
    os.truncate(f"{pod.path}/file", 0)  # XFS frees an unlinked file's blocks only later
    return used


def pool_fill(node, mib):
    node.api.volume_create("hog", POOL_MIB * MIB)
    return refused_writes(node, "hog", 1, range(mib))


def any_node_has_a_volume_trimmed_and_hears_what_was_freed():
    with driver("--trim-every=off") as (it, other):
        for name, how in (("ext4", FILES), ("xfs", XFS)):
            pod = pod_of(it, claim(it, name, how, 2500), how)
            pod.begin()
            used = file_comes_and_goes(pod)
            freed = other.oxbow("volume", "trim", name)["freed_bytes"] // MIB
            expect(14 <= freed <= 17 and used_mib(pod) <= used - 14, f"{name}: {freed} MiB freed, from {used} to {used_mib(pod)} MiB")
            file_comes_and_goes(pod, lambda name=name: it.daemon.api.snapshot_create(name, "holds"))
            expect(other.oxbow("volume", "trim", name)["freed_bytes"] == 0, "what a snapshot holds was reported as freed")
            pod.end()
            said = it.daemon.oxbow("volume", "trim", name, check=False)
            expect(said.returncode and "no node has it mounted" in said.stderr, said.stderr)
            it.daemon.api.snapshot_delete(f"{name}@holds")
            it.controller("DeleteVolume", volume_id=pod.id)
        pod = pod_of(it, claim(it, "raw", DISK), DISK)
        pod.begin()
        said = it.daemon.oxbow("volume", "trim", "raw", check=False)
        expect(said.returncode and "has not mounted a file system" in said.stderr, said.stderr)
        pod.end()


def file_systems_are_trimmed_when_a_pool_runs_low_and_at_the_interval():
    with driver() as (it, _):
        pod = pod_of(it, claim(it, "db", FILES), FILES)
        pod.begin()
        used = file_comes_and_goes(pod)
        free_mib = it.daemon.api.call("GET", f"/v1/pools/{it.daemon.pool}")["space"]["free_bytes"] // MIB
        expect(not pool_fill(it.daemon, free_mib - POOL_MIB // 16), "the pool is full, not low")
        wait_until(lambda: used_mib(pod) <= used - 14, "a trim for the low pool", 90, 0.5)
        it.daemon.api.volume_delete("hog")
        used = file_comes_and_goes(pod)
        it.kill()
        it.options = ("--trim-every=1s",)
        os.sync()
        it.start()
        wait_until(lambda: used_mib(pod) <= used - 14, "a regular trim", 90, 0.5)
        pod.end()


def a_shared_file_system_is_trimmed_and_outlives_a_full_pool():
    with driver("--trim-every=off", "--share-listen=127.0.0.1:4421") as (it, other):
        pod = pod_of(it, claim(it, "db", SHARED), SHARED)
        it.controller("ControllerPublishVolume", volume_id=pod.id, node_id="n0", volume_capability=SHARED)
        pod.begin()
        file_comes_and_goes(pod)
        expect(other.oxbow("volume", "trim", "db")["freed_bytes"] >= 14 * MIB, "the file's space was not freed")
        pod.write("kept")
        it.daemon.api.snapshot_create("db", "hourly")
        expect(pool_fill(it.daemon, POOL_MIB), "the pool is not full")
        with subprocess.Popen(BREAK, shell=True, cwd=pod.path, stderr=subprocess.DEVNULL):
            wait_until(lambda: "csi.share_left" in log_of(it), "the end of the broken server", 90, 0.5)
            it.daemon.api.volume_delete("hog")
            os.mkdir(f"{pod.path}/stop")
        expect(pod.read() == "kept", "the data")
        pod.write("more")
        pod.end()


def a_shared_file_system_acknowledges_no_change_that_a_full_pool_loses():
    """Each change is repeated until it fails, on a volume of its own."""
    changes = ("rename $n, $n + 1", "mkdir $n + 1")
    with driver("--trim-every=off", "--share-listen=127.0.0.1:4421") as (it, _):
        pods = [pod_of(it, claim(it, f"v{i}", SHARED, 16), SHARED) for i in range(len(changes))]
        for pod in pods:
            pod.begin()
            os.chmod(pod.path, 0o777)
            os.mkdir(f"{pod.path}/0")
            it.daemon.api.snapshot_create(pod.id, "hourly")
        expect(pool_fill(it.daemon, POOL_MIB), "the pool is not full")
        users = [subprocess.Popen(["perl", "-e", f"$n = 0; $n++ while !-e '/tmp/stop' && ({change}); print $n"], cwd=pod.path, user=1000,
                                  stdout=subprocess.PIPE) for pod, change in zip(pods, changes)]
        wait_until(lambda: all(user.poll() is not None or f"no longer serves the volume over NFS of={pod.id}" in log_of(it)
                               for user, pod in zip(users, pods)), "the end of the changes or of their servers", 120, 0.5)
        os.mkdir("/tmp/stop")
        it.daemon.api.volume_delete("hog")
        for pod, user, change in zip(pods, users, changes):
            count = int(user.communicate()[0])
            pod.end()
            pod.how = FILES
            pod.begin()
            found = max(map(int, os.listdir(pod.path)))
            expect(found >= count, f"`{change}` succeeded {count} times, and the volume has {found}")
            pod.end()


def broken_check(how):
    with driver("--trim-every=off") as (it, other):
        volume = claim(it, "db", how)
        old, new = pod_of(it, volume, how), pod_of(it, volume, how)
        old.begin()
        old.write("kept")
        it.daemon.api.snapshot_create("db", "hourly")
        expect(pool_fill(it.daemon, POOL_MIB), "the pool is not full")
        done = subprocess.run(BREAK, shell=True, cwd=old.path, capture_output=True, check=False)
        expect(done.returncode, "the file system did not break")

        code, said = it.refused(lambda _: new.begin(), "")
        expect(code == "FAILED_PRECONDITION" and "I/O error" in said and not os.path.exists(new.path), f"{code}: {said}")
        report = {"node": "n0", "pods": [old.uid], "has_space": False}
        wait_until(lambda: other.api.volume("db")["broken_mount"] == report, "the report", 60, 0.5)
        it.daemon.api.volume_delete("hog")
        wait_until(lambda: other.api.volume("db")["broken_mount"]["has_space"], "space", 60, 0.5)
        said = other.text("volume", "why", "db")
        expect("db is degraded" in said and "its file system on n0 has stopped" in said, said)
        condition = it.node("NodeGetVolumeStats", volume_id=old.id, volume_path=old.path).volume_condition
        expect(condition.abnormal and "restart the pod" in condition.message, f"{condition}")

        it.node("NodeUnpublishVolume", **old.target)  # the kubelet does not unstage, because the new pod waits
        it.node("NodePublishVolume", **new.stage, target_path=new.path, volume_capability=how)
        expect(new.read() == "kept", "the data")
        new.write("more")
        wait_until(lambda: other.api.volume("db")["broken_mount"] is None, "the end of the report", 60, 0.5)
        new.end()


def a_broken_ext4_is_named_refused_and_mounted_again():
    broken_check(FILES)


def a_broken_xfs_is_named_refused_and_mounted_again():
    broken_check(XFS)


TESTS = [
    any_node_has_a_volume_trimmed_and_hears_what_was_freed,
    file_systems_are_trimmed_when_a_pool_runs_low_and_at_the_interval,
    a_broken_ext4_is_named_refused_and_mounted_again,
    a_broken_xfs_is_named_refused_and_mounted_again,
    a_shared_file_system_is_trimmed_and_outlives_a_full_pool,
    a_shared_file_system_acknowledges_no_change_that_a_full_pool_loses,
]

if __name__ == "__main__":
    guest.inside(lambda name: next(test for test in TESTS if test.__name__ == name)())
    if reason := csi_test.why_not():
        harness.skip(reason)
    guest.needed(("nvme", "mkfs.xfs", "ganesha.nfsd"))
    sys.exit(harness.run_tests(guest.booted(__file__, TESTS, "oxspace", 400, "OXBOW_SCRATCH=/tmp"), sys.argv[1:]))
