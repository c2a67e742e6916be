#!/usr/bin/python3
"""One claim, then 100 at once, from CreateVolume to mounted: three replicas each, all for pods on one node. Prints the times.

    tests/kubernetes/csi_many_test.py

Needs what tests/kubernetes/csi_test.py needs. Volumes are attached by NBD, which every kernel can do.
"""

import concurrent.futures
import os
import statistics
import sys
import time

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
from attach import attach_test  # noqa: E402
from kubernetes import csi_test  # noqa: E402
import harness  # noqa: E402
from harness import MIB, expect  # noqa: E402
from kubernetes.csi_controller_test import on  # noqa: E402
from kubernetes.csi_lease_test import by_nbd, driver_end  # noqa: E402
from kubernetes.csi_safety_test import pairs  # noqa: E402
from kubernetes.csi_test import FILES, Driver, Pod, create  # noqa: E402

TRIES = 8


def a_hundred_claims_at_once_are_mounted():
    import grpc

    repeats = []

    def patiently(step, *args, **fields):
        """As the kubelet and the sidecars do, a call is repeated if the driver says that it may pass later."""
        for _ in range(TRIES - 1):
            try:
                return step(*args, **fields)
            except grpc.RpcError as why:
                if why.code().name not in ("DEADLINE_EXCEEDED", "ABORTED", "UNAVAILABLE", "RESOURCE_EXHAUSTED"):
                    raise
                repeats.append(why.code().name)
                time.sleep(1)  # their back-off
        return step(*args, **fields)

    def mount(name):
        began = time.monotonic()
        volume = patiently(create, it, name, 8 * MIB, parameters=pairs(replicas=3), **on("n0"))
        pod = Pod(it, volume, FILES, name=name)
        patiently(it.controller, "ControllerPublishVolume", volume_id=volume.volume_id, node_id="n0", volume_capability=FILES)
        patiently(it.node, "NodeStageVolume", **pod.stage, volume_capability=FILES)
        patiently(it.node, "NodePublishVolume", **pod.stage, target_path=pod.path, volume_capability=FILES)
        pods[name] = pod
        return time.monotonic() - began

    def unmount(pod):
        patiently(it.node, "NodeUnpublishVolume", **pod.target)
        patiently(it.node, "NodeUnstageVolume", **pod.stage)

    with clusters.cluster() as (_, nodes), concurrent.futures.ThreadPoolExecutor(100) as threads:
        it, pods = Driver(nodes[0].directory, nodes[0], attach_test.Host(nodes[0].directory, nodes[0].socket), ("--topology",)), {}
        by_nbd(it)
        it.start()
        try:
            alone_s = statistics.median(mount(f"one-{i}") for i in range(3))
            all_s = max(threads.map(mount, (f"many-{i}" for i in range(100))))
            print(f"    one claim: {alone_s:.1f} s; 100 at once: {all_s:.0f} s; calls repeated: {repeats}; load {os.getloadavg()[0]:.0f}")
            list(threads.map(lambda name: pods[name].write(name), pods))
            expect(len(pods) == 103 and all(os.path.ismount(p.path) and p.read() == name for name, p in pods.items()), "the volumes")
            list(threads.map(unmount, pods.values()))
            expect(not it.host.listed(), "attachments are left")
        finally:
            driver_end(it)


if __name__ == "__main__":
    if reason := csi_test.why_not():
        harness.skip(reason)
    from attach import filesystem_test

    filesystem_test.keep_mounts_to_ourselves()
    sys.exit(harness.run_tests([a_hundred_claims_at_once_are_mounted], sys.argv[1:]))
