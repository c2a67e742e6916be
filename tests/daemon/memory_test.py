#!/usr/bin/python3
"""One allocation of the real daemon fails during a control operation, and each of them has its turn: ours, and those of every library.

    tests/daemon/memory_test.py [NAME ...]       with OXBOW_STRIDE=N every Nth has

The daemon answers, or does without, or says that it is out of memory and stops; it never crashes otherwise, and never blames the request. Asked
again, after a start if need be, it does the operation, once. In the end the data is right, and nothing has leaked.
"""
import collections
import contextlib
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


class Starved(harness.Daemon):
    """The nth allocation of each operation fails."""

    def __init__(self, directory):
        super().__init__(directory, started_by=["env", f"LD_PRELOAD={harness.BUILD}/tests/libno_memory.so", f"NO_MEMORY={directory}/countdown"])
        with open(f"{directory}/countdown", "w+b") as file:
            file.truncate(8)
            self.countdown = memoryview(mmap.mmap(file.fileno(), 8)).cast("q")
        self.nth, self.outcomes = 0, collections.Counter()

    def does(self, method, path, body=None):
        self.what = f"{method} {path} with allocation {self.nth} failing"
        self.countdown[0] = self.nth
        outcome = self.outcome_of(method, "/v1/" + path, body)
        has_failed, self.countdown[0] = self.countdown[0] <= 0, 0
        # An earlier one may have failed in the background, for which the metastore is being opened anew.
        expect(has_failed or outcome in ("done", "put off"), f"{self.what}: {outcome}, though it has fewer")
        if has_failed:
            self.outcomes["stopped" if self.restarts() else outcome] += 1
        if outcome != "done":
            harness.wait_until(lambda: self.takes(method, "/v1/" + path, body), f"second try of {self.what}", every_s=0.02)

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
