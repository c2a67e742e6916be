#!/usr/bin/python3
"""One allocation of the real daemon fails during a control operation, and each of them has its turn: ours, and those of every library.

    tests/daemon/memory_test.py [NAME ...]       with OXBOW_STRIDE=N every Nth has

The daemon answers, or does without, or says that it is out of memory and stops; it never crashes otherwise, and never blames the request. Asked
again, after a start if need be, it does the operation, once. In the end the data is right, and nothing has leaked.
"""
import collections
import contextlib
import ctypes
import mmap
import os
import signal
import sys

import nbd

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
import harness  # noqa: E402
from harness import KIB, MIB, Gone, Refused, expect, new_id  # noqa: E402

STRIDE = int(os.environ.get("OXBOW_STRIDE", 1))
OLD, NEW = b"o" * 8 * KIB, b"n" * 4 * KIB
SEQ_CST = 5
atomic_exchange = ctypes.CFUNCTYPE(ctypes.c_int64, ctypes.POINTER(ctypes.c_int64), ctypes.c_int64, ctypes.c_int)(
    ("__atomic_exchange_8", ctypes.CDLL("libatomic.so.1")))


class Starved(harness.Daemon):
    """The nth allocation of each operation fails."""

    def __init__(self, directory):
        super().__init__(directory, started_by=["env", f"LD_PRELOAD={harness.BUILD}/tests/libno_memory.so", f"NO_MEMORY={directory}/countdown"])
        with open(f"{directory}/countdown", "w+b") as file:
            file.truncate(16)
            shared = mmap.mmap(file.fileno(), 16)
        self.countdown, self.failed_thread = ctypes.c_int64.from_buffer(shared), ctypes.c_int64.from_buffer(shared, 8)
        self.nth, self.outcomes = 0, collections.Counter()

    def does(self, method, path, body=None):
        self.what = f"{method} {path} with allocation {self.nth} failing"
        self.failed_thread.value = 0
        self.countdown.value = self.nth
        outcome = self.outcome_of(method, "/v1/" + path, body)
        has_failed = atomic_exchange(self.countdown, 0, SEQ_CST) <= 0
        # An earlier one may have failed in the background, for which the metastore is being opened anew.
        expect(has_failed or outcome in ("done", "put off"), f"{self.what}: {outcome}, though it has fewer")
        if has_failed:
            harness.wait_until(self.failure_is_over, f"reaction to {self.what}", every_s=0.001)
            self.outcomes["stopped" if self.restarts() else outcome] += 1
        if outcome != "done":
            harness.wait_until(lambda: self.takes(method, "/v1/" + path, body), f"second try of {self.what}", every_s=0.02)

    def failure_is_over(self):
        """Other threads still answer while the one that got no memory is on its way to abort()."""
        if not self.failed_thread.value:
            return False
        try:
            with open(f"/proc/{self.process.pid}/task/{self.failed_thread.value}/stat", encoding="utf-8") as stat:
                return stat.read().rpartition(")")[2].split()[0] not in "RD"
        except (FileNotFoundError, ProcessLookupError):
            return True

    def takes(self, *request):
        """A metastore that has failed is opened anew, and meanwhile the answer is: ask later."""
        try:
            self.api.call(*request)
        except Refused as refused:
            expect(refused.status == 503, f"after {self.what}: {refused}")
            return False
        return True

    def outcome_of(self, *request):
        try:
            self.api.call(*request)
        except Refused as refused:
            expect(refused.status >= 500, f"{self.what}: {refused}")
            return "put off" if refused.status == 503 and "metastore" in str(refused) else "refused"
        except Gone:
            return "cut off"
        return "done"

    def restarts(self):
        """If it has stopped."""
        try:
            self.api.call("GET", "/v1/ready?wait=30")
            return False
        except Gone:
            pass
        status, words = self.process.wait(30), self.last_words()
        expect(status == -signal.SIGABRT and "out of memory" in words, f"{self.what}: oxbowd {self.fate()}: {words}")
        self.start()
        self.clients_return()
        return True

    def clients_return(self):
        """Or a volume that one had lately is kept for it."""
        for volume in self.api.volumes():
            with contextlib.suppress(nbd.Error):
                self.nbd_client(volume["name"]).shutdown()
                self.api.close_wait("volume", volume["id"])

    def last_words(self):
        """What is no event, and came since the last look."""
        with open(self.log, "r+", encoding="utf-8") as log:
            words = "".join(line for line in log if line.startswith("oxbow"))
            log.truncate(0)
        return words

    def swaps(self, volume, expected, data=b""):
        """It holds this, and then that."""
        client = self.nbd_client(volume)
        expect(client.pread(len(expected), 0) == expected, f"{volume} holds something else, after {self.what}")
        if data:
            client.pwrite(data, 0)
        client.shutdown()
        self.api.close_wait("volume", volume)


def life_of_a_volume(daemon, where):
    volume, clone, snapshot = new_id(), new_id(), new_id()
    daemon.does("POST", "volumes", {"name": "v", "id": volume, "size_bytes": MIB, **where})
    daemon.swaps("v", bytes(len(OLD)), OLD)
    daemon.does("POST", "volumes/v/snapshots", {"name": "s", "id": snapshot})
    daemon.swaps("v", OLD, NEW)
    daemon.does("PATCH", f"snapshots/{snapshot}", {"name": "t"})
    daemon.does("POST", "snapshots/v@t/clone", {"name": "c", "id": clone})
    daemon.does("POST", "volumes/c/flatten")
    daemon.does("PUT", "volumes/v/limits", {"iops": 9999})
    daemon.does("POST", "volumes/v/revert", {"snapshot": "t", "head_id": new_id()})
    daemon.does("PATCH", f"volumes/{volume}", {"name": "w", "size_bytes": 2 * MIB})
    daemon.does("DELETE", f"snapshots/{snapshot}")
    daemon.does("POST", "pools/a/check")
    daemon.swaps("w", OLD)
    daemon.swaps("c", OLD)
    found = {(v["name"], v["id"], v["size_bytes"], v["snapshot_count"]) for v in daemon.api.volumes()}
    expect(found == {("w", volume, 2 * MIB, 0), ("c", clone, MIB, 0)}, f"after allocation {daemon.nth} of each there are {found}")
    daemon.does("DELETE", f"volumes/{volume}")
    daemon.does("DELETE", f"volumes/{clone}")
    harness.wait_until(lambda: not daemon.api.volumes(), "end of both volumes")


def sweep(where):
    with harness.scratch_dir() as directory, harness.running(Starved(directory)) as daemon:
        clusters.pools_make(daemon, 32 * MIB, "ab")
        failed = -1
        while failed < (failed := daemon.outcomes.total()):
            daemon.nth += STRIDE
            life_of_a_volume(daemon, where)
        expect(daemon.outcomes["stopped"], "no allocation has failed")
        harness.wait_until(lambda: not any(daemon.api.pool_check(pool)["layers"] for pool in "ab"), "emptiness of the pools", 90, 0.05)
        print(f"   {failed:,} allocations failed: " + ", ".join(f"{count:,} {what}" for what, count in daemon.outcomes.most_common()))


def whichever_allocation_fails_an_operation_on_a_plain_volume_is_done_once():
    sweep({"pool": "a"})


def whichever_allocation_fails_an_operation_on_a_mirrored_volume_is_done_once():
    sweep({"copies": "a,b"})


TESTS = [
    whichever_allocation_fails_an_operation_on_a_plain_volume_is_done_once,
    whichever_allocation_fails_an_operation_on_a_mirrored_volume_is_done_once,
]

if __name__ == "__main__":
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
