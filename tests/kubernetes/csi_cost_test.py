#!/usr/bin/python3
"""What one claim costs between its creation and its mount: requests to a real API server, and programs that the driver starts.

    tests/kubernetes/csi_cost_test.py

Needs what tests/kubernetes/csi_test.py and tests/kubernetes/apiserver.py need. Leases are not counted: they are heartbeats.
"""

import collections
import json
import os
import pathlib
import sys

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
import harness  # noqa: E402
from attach import attach_test  # noqa: E402
from harness import MIB, expect  # noqa: E402
from kubernetes import apiserver, csi_test  # noqa: E402
from kubernetes.csi_test import FILES  # noqa: E402

# 0.2.0 takes about 50 and 27.
REQUESTS_MAX = 28
PROGRAMS_MAX = 13


def programs_watch(it):
    """Puts a stand-in for every program in the driver's path. Returns the file in which they note their names."""
    folder, log = pathlib.Path(it.directory, "bin"), pathlib.Path(it.directory, "started")
    real = pathlib.Path(it.directory, "real")
    folder.rename(real)
    folder.mkdir()
    script = (real / "oxbow").read_text("utf-8")  # this machine may have no NVMe/TCP
    (real / "oxbow").write_text(script.replace('"$@"', '$(echo "$@" | sed "s/--by nvme,knbd,ublk/--by nbd/")'), "utf-8")
    stand_in = pathlib.Path(it.directory, "stand-in")
    stand_in.write_text(f'#!/bin/sh\necho "${{0##*/}}" >>{log}\nPATH={real}:{os.environ["PATH"]}\nexec "${{0##*/}}" "$@"\n', "utf-8")
    stand_in.chmod(0o755)
    for name in {name for place in (real, *os.get_exec_path()) if os.path.isdir(place) for name in os.listdir(place)}:
        (folder / name).symlink_to(stand_in)
    log.touch()
    return log


def a_claim_is_mounted_with_few_requests_and_programs():
    with harness.scratch_dir() as directory:
        policy, audit = pathlib.Path(directory, "policy.json"), pathlib.Path(directory, "audit.log")
        policy.write_text(
            json.dumps(
                {
                    "apiVersion": "audit.k8s.io/v1",
                    "kind": "Policy",
                    "omitStages": ["ResponseStarted", "ResponseComplete"],
                    "rules": [{"level": "Metadata", "namespaces": ["oxbow"]}],
                }
            ),
            "ascii",
        )
        with apiserver.apiserver_running([f"--audit-policy-file={policy}", f"--audit-log-path={audit}"]) as api:
            api.namespace("oxbow")
            options = (*api.flags("oxbow"), "--cluster-key-file", api.write("key", "k" * 48), "--nvme-listed-hosts")

            with clusters.cluster(options=options, metastore="kubernetes") as (_, (daemon, *_)):
                it = csi_test.Driver(daemon.directory, daemon, attach_test.Host(daemon.directory, daemon.socket), ["--topology"])
                started = programs_watch(it)
                it.start()
                try:
                    costs = [claim_cost(it, f"pvc-{i}", audit, started) for i in range(4)]
                finally:
                    it.kill()
    # The least, because the daemon also records usage and compacts its log now and then.
    requests, programs = (min(kind, key=collections.Counter.total) for kind in zip(*costs))
    print(f"{requests.total()} requests: {dict(requests)}\n{programs.total()} programs: {dict(programs)}")
    expect(0 < requests.total() <= REQUESTS_MAX and 0 < programs.total() <= PROGRAMS_MAX, "a claim costs too much")


def claim_cost(it, name, audit, started):
    def so_far():
        events = [json.loads(line) for line in audit.read_text("utf-8").splitlines(keepends=True) if line.endswith("\n")]
        return (
            collections.Counter(e["verb"] for e in events if e["objectRef"]["resource"] != "leases"),
            collections.Counter(started.read_text("utf-8").split()),
        )

    before = so_far()
    volume = csi_test.create(it, name, 64 * MIB, parameters=[{"key": "replicas", "value": "3"}])
    pod = csi_test.Pod(it, volume, FILES, name)
    it.controller("ControllerPublishVolume", volume_id=volume.volume_id, node_id="n0", volume_capability=FILES)
    it.node("NodeStageVolume", **pod.stage, volume_capability=FILES)
    it.node("NodePublishVolume", **pod.stage, target_path=pod.path, volume_capability=FILES)
    after = so_far()
    expect(os.path.ismount(pod.path), "it is not mounted")
    pod.end()
    return after[0] - before[0], after[1] - before[1]


if __name__ == "__main__":
    if reason := csi_test.why_not():
        harness.skip(reason)
    from attach import filesystem_test

    filesystem_test.keep_mounts_to_ourselves()
    sys.exit(harness.run_tests([a_claim_is_mounted_with_few_requests_and_programs], sys.argv[1:]))
