"""The flushes that an occasional commit costs a replica's disk, as the kernel counts them on a loop device. Needs root."""
import contextlib
import os
import pathlib
import subprocess
import sys
import time

import nbd

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
import harness  # noqa: E402
import mirror_rows  # noqa: E402
from harness import KIB, MIB  # noqa: E402

HEADER = ["one commit every 1.2 s", "flushes on each replica", "goal"]
INTERVAL_S, BLOCK_BYTES, WARM_UP, COMMITS = 1.2, 8 * KIB, 10, 20


def flushes(device: str) -> int:
    return int(pathlib.Path("/sys/block", os.path.basename(device), "stat").read_text().split()[15])


def rows() -> list[list[str]]:
    with harness.bench_dir() as directory, contextlib.ExitStack() as stack:
        devices = []
        for index in range(3):
            with open(os.path.join(directory, f"disk{index}"), "wb") as image:
                image.truncate(256 * MIB)
            devices.append(subprocess.check_output(["losetup", "--find", "--show", image.name], text=True).strip())
            stack.callback(subprocess.run, ["losetup", "--detach", devices[-1]])
        nodes = [stack.enter_context(harness.running(clusters.Node(directory, index))) for index in range(3)]
        for node, device in zip(nodes, devices):
            node.api.call("POST", "/v1/pools", {"name": node.pool, "path": device})
        harness.wait_until(lambda: clusters.pools_known(nodes[0]) == 3, "the pools on record")
        mirror_rows.volume_make(nodes[0], "db", 4 * MIB, copies=mirror_rows.ALL_COPIES)
        client = nodes[0].nbd_client("db")
        found = []
        for title, is_one_request in (("a write and a flush", False), ("a durable write", True)):
            for number in range(WARM_UP + COMMITS):
                if number == WARM_UP:
                    before = sum(map(flushes, devices))
                client.pwrite(os.urandom(BLOCK_BYTES), number * BLOCK_BYTES, nbd.CMD_FLAG_FUA if is_one_request else 0)
                if not is_one_request:
                    client.flush()
                time.sleep(INTERVAL_S)
            found.append([title, f"{(sum(map(flushes, devices)) - before) / len(devices) / COMMITS:.2f}", "1.2"])
        return found
