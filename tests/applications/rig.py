"""Nodes with a disk, a boot id and a /dev/shm of their own, which can lose power, and one volume with a replica on each."""
import contextlib
import os
import pathlib
import shutil

import clusters
import encryption
import harness
import mesh
import namespaces
from harness import MIB, expect, wait_until
from tearing_disk import Disk

VOLUME = "db"
PATIENCE_S = 120


def isolate(*tools):
    if os.geteuid() != 0:
        harness.skip("disks that lose power need root")
    for device in ("/dev/fuse", "/dev/loop-control"):
        try:
            os.close(os.open(device, os.O_RDWR))
        except OSError as why:
            harness.skip(f"{device}: {why.strerror}")
    for tool in ("unshare", "ip", *tools):
        if not shutil.which(tool):
            harness.skip(f"{tool} is not installed")
    namespaces.isolate()


class Node(clusters.Node):
    """Only its pool loses data in a power cut: the data directory and the metastore do not."""

    def __init__(self, directory, index, disk_bytes, options, etcd=None):
        place = mesh.placed(index, etcd) if etcd else {"options": ()}
        super().__init__(directory, index, **{**place, "options": ("--reactors", "1", "--copy-grace", "0.5", *options, *place["options"])})
        encryption.keys_put(encryption.key_file(self), encryption.OLD)
        self.arguments += ["--master-key-file", encryption.key_file(self)]
        self.disk, self.boot = Disk(self.pool_path, disk_bytes), namespaces.Boot()

    def wrapper(self):
        return [*super().wrapper(), *self.boot.wrapper()]


def power_cut(nodes, seed=0, shares=(None, None, None)):
    """At one instant. Returns how many blocks are torn on each disk. The machines are then on again, without their daemons."""
    for node in nodes:
        node.process.kill()
    torn = [node.disk.power_cut(seed + node.index, share) for node, share in zip(nodes, shares)]
    for node in nodes:
        node.process.wait()
        wait_released(node)
        node.disk.power_on()
        node.boot = namespaces.Boot()
    return torn


def wait_released(node):
    """A dead daemon's ring holds the lock for as long as it can still write."""
    harness.run("flock", "--timeout", str(PATIENCE_S), node.pool_path, "true")


def stop(nodes):
    for node in nodes:
        expect(node.process.poll() is None, f"oxbowd on {node.name} has ended with status {node.process.returncode}")
        node.process.terminate()
    for node in nodes:
        expect(node.process.wait(PATIENCE_S) == 0, f"oxbowd on {node.name} ended with status {node.process.returncode} after SIGTERM")


def wait_in_sync(nodes):
    """Returns the primary."""
    def primary():
        node = clusters.wait_primary(nodes, VOLUME, limit_s=PATIENCE_S)
        volume = node.api.volume(VOLUME)
        return volume["health"] == "healthy" and not volume["mirror"]["unsettled"] and clusters.is_healthy(node, VOLUME) and node
    try:
        return wait_until(primary, "healthy volume", PATIENCE_S, every_s=0.05)
    except harness.Broken as late:
        raise harness.Broken(f"{late}: {nodes[0].text('volume', 'why', VOLUME, status=None)}") from None


def replicas_check(nodes):
    """Stops the daemons, so that nothing can repair a replica while it is read."""
    volume_id = wait_in_sync(nodes).api.volume(VOLUME)["id"]
    stop(nodes)
    stored_check(nodes, volume_id)


def stored_check(nodes, volume_id):
    hashes = {}
    for node in nodes:
        wait_released(node)
        harness.run(node.program, "--check", node.pool_path)
        hashes[node.name] = clusters.run_copy_print(node.pool_path, volume_id)
    expect(len(set(hashes.values())) == 1 and "absent\n" not in hashes.values(), f"the replicas differ: {hashes}")


@contextlib.contextmanager
def cluster(replicas, volume_bytes, *volume_options, fail_over_s=600, disk_bytes=0, program=harness.OXBOWD, has_secret=False,
            has_mesh=False):
    """Yields a directory and the nodes. The first is the primary. With `has_mesh`, their links can break, also those to etcd."""
    with harness.scratch_dir("oxbow-applications.") as directory, contextlib.ExitStack() as stack:
        nodes, options = [], ["--fail-over", str(fail_over_s)]
        etcd = stack.enter_context(mesh.wired(replicas)) if has_mesh else None
        if etcd:
            etcd.pem = shutil.copy(etcd.pem, directory)  # a node has a /dev/shm of its own
        if has_secret or has_mesh:
            (secret := pathlib.Path(directory, "secret")).touch(0o600)
            secret.write_text(harness.SECRET, encoding="ascii")
            options += ["--cluster-secret-file", str(secret)]
        for index in range(replicas):
            nodes.append(node := Node(directory, index, disk_bytes or 3 * volume_bytes + 128 * MIB, options, etcd))
            node.program = program
            stack.callback(lambda node=node: node.process and node.kill())
            stack.callback(node.disk.remove)  # first, because a daemon cannot end while its disk is stalled
            node.start()
            node.oxbow("pool", "create", node.pool_path, "--name", node.pool)
        wait_until(lambda: all(clusters.pools_known(node) == replicas for node in nodes) and clusters.all_are_alive(nodes), "whole cluster")
        nodes[0].oxbow("volume", "create", VOLUME, "--size", str(volume_bytes), "--replicas", str(replicas), *volume_options)
        yield directory, nodes
