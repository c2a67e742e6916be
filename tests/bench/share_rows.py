#!/usr/bin/python3
"""ReadWriteMany beside ReadWriteOnce, with the real NFS client and server in two guests (tests/kubernetes/csi_nfs_test.py).

A guest's times mean little, so it also counts what each operation asks of the network and of the volume.
"""
import os
import subprocess
import sys
import time
from typing import Any

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import guest  # noqa: E402
from harness import MIB  # noqa: E402
from kubernetes import csi_nfs_test, csi_test  # noqa: E402

TITLE = "## ReadWriteMany\n\n"
VOLUME_BYTES, LARGE_MIB, COUNT = 512 * MIB, 64, 200
# The title, a command in the pod's folder, and how many operations that is.
LOADS = (("1 MiB of a large write", f"dd if=/dev/zero of=large bs=1M count={LARGE_MIB} conv=fsync", LARGE_MIB),
         ("1 MiB of a large read", "dd if=large of=/dev/null bs=1M", LARGE_MIB),
         ("a 4 KiB commit", f"dd if=/dev/zero of=large bs=4k count={COUNT} conv=notrunc oflag=dsync", COUNT),
         ("a new file of 4 KiB", f"mkdir small && head -c {4096 * COUNT} /dev/zero | split -b 4k - small/ && sync -f .", COUNT),
         ("reading such a file", "cat small/* >/dev/null", COUNT),
         ("deleting it", "rm -r small && sync -f .", COUNT))


def counts(client: Any, server: Any) -> tuple[float, int, int]:
    """The time, the client's NFS calls, and the requests to the server's volumes."""
    calls = client.sh("awk '$1 == \"xprt:\" {sends = $8} END {print sends + 0}' /proc/self/mountstats")
    requests = server.sh("cat /sys/block/nvme*c*/stat | awk '{sum += $1 + $5} END {print sum}'")
    return time.monotonic(), int(calls), int(requests)


def column(client: Any, server: Any, pod: Any) -> list[str]:
    began = time.monotonic()
    pod.begin()
    cells = [f"{time.monotonic() - began:.1f} s"]
    for _, command, count in LOADS:
        for node in (client, server):
            node.sh("sync; echo 3 >/proc/sys/vm/drop_caches")
        before = counts(client, server)
        client.sh(f"cd {pod.path} && {command}")
        seconds, calls, requests = ((after - earlier) / count for after, earlier in zip(counts(client, server), before))
        cells.append(f"{seconds * 1000:.1f} ms ({calls:.1f}; {requests:.1f})")
    client.sh(f"rm {pod.path}/large")
    return cells


def table() -> str:
    with csi_nfs_test.booted(2) as (first, second):
        alone, shared = (csi_test.create(first, name, VOLUME_BYTES, how=how, parameters=csi_nfs_test.pairs(replicas=3))
                         for name, how in (("alone", csi_test.FILES), ("shared", csi_nfs_test.SHARED)))
        columns = {"ReadWriteOnce": column(first, first, first.pod(alone, csi_test.FILES)),
                   "on the server's node": column(first, first, first.pod(shared, csi_nfs_test.SHARED)),
                   "on another node": column(second, first, second.pod(shared, csi_nfs_test.SHARED))}
    lines = [["", *columns], ["---", *["---:"] * len(columns)], *zip(["mounting", *(load[0] for load in LOADS)], *columns.values())]
    return "".join(f"| {' | '.join(line)} |\n" for line in lines)


def text() -> str:
    if missing := csi_test.why_not() or guest.why_none(("unshare", "ganesha.nfsd", "openssl")):
        return f"{TITLE}Not measured: {missing}.\n"
    measured = subprocess.run(["unshare", "--net", os.path.abspath(__file__)], check=True, stdout=subprocess.PIPE, text=True).stdout
    return f"""{TITLE}{measured}
Three replicas, and nodes in user-mode Linux, whose system calls are slow. In parentheses: NFS calls; requests to the volume.
"""


if __name__ == "__main__":
    if os.readlink("/proc/self/ns/net") == os.readlink(f"/proc/{os.getppid()}/ns/net"):
        sys.exit("It needs a network namespace of its own. Run: tests/bench/run --only shares")
    print(table(), end="")
