"""The scene of scene.c with real daemons, in the namespaces of namespaces.isolate(). The events follow each other on one cluster.

Disk traffic comes from /proc/PID/io, bytes sent from the loopback device, and memory is the resident size.
A power cut is a kill, a new boot id and an empty /dev/shm: the disk loses nothing.
"""
import array
import concurrent.futures
import contextlib
import math
import os
import pathlib
import random
import signal
import struct
import sys
import threading
import time
import traceback
from collections.abc import Callable, Sequence
from typing import Any

import clusters
import figures
import harness
import namespaces
import nbd
from scale import MIB, PAGE_BYTES, REPLICAS, Report, Run, Scale

VOLUME = "/v1/volumes/db"
COMMIT_PAGES, BATCH_PAGES = 10, 128
POLL_S = 0.05
PATIENCE_FACTOR = 4  # all pools share one disk


class Database:
    """As database.h. One thread at a time sends requests."""

    def __init__(self, nodes: list[clusters.Node], size_bytes: int, seed: int) -> None:
        self.nodes, self.random = nodes, random.Random(seed)
        self.versions = array.array("I", [0]) * (size_bytes // PAGE_BYTES)
        self.pages = self.refusals = self.longest_wait_ns = self.waiting_since_ns = 0
        self.client: Any = None
        self.is_paused = False
        self.stopping = threading.Event()

    def content(self, first: int, count: int) -> bytes:
        return b"".join(struct.pack("<qQ", ~page, self.versions[page]) * (PAGE_BYTES // 16) for page in range(first, first + count))

    def write(self, firsts: Sequence[int], count: int) -> None:
        """Repeats the writes and their flush until they succeed."""
        while self.client or not self.stopping.is_set():
            try:
                self.client = self.client or next(node for node in self.nodes if node.process.poll() is None).nbd_client("db")
                cookies = [self.client.aio_pwrite(self.content(first, count), first * PAGE_BYTES)
                           for first in firsts]
                while self.client.aio_in_flight():
                    self.client.poll(-1)
                harness.expect(all(map(self.client.aio_command_completed, cookies)), "a write got no reply")
                self.client.flush()
                return
            except (nbd.Error, StopIteration) as error:
                code = getattr(error, "errno", None)
                harness.expect(code != "EIO", f"a request of the database failed: {error}")
                self.refusals += code == "ENOSPC"
                self.client = None
                time.sleep(POLL_S)

    def commit(self, count: int) -> None:
        pages = [self.random.randrange(len(self.versions)) for _ in range(count)]
        for page in pages:
            self.versions[page] += 1
        self.write(pages, 1)
        self.pages += count

    def run(self, pages_per_s: int) -> None:
        while not self.stopping.is_set():
            self.waiting_since_ns = time.monotonic_ns()
            if not self.is_paused:
                self.commit(COMMIT_PAGES)
            took_ns, self.waiting_since_ns = time.monotonic_ns() - self.waiting_since_ns, 0
            self.longest_wait_ns = max(self.longest_wait_ns, took_ns)
            time.sleep(max(0, COMMIT_PAGES / pages_per_s - took_ns / 1e9))

    def verify(self) -> None:
        for first in range(0, len(self.versions), BATCH_PAGES):
            found = self.client.pread(BATCH_PAGES * PAGE_BYTES, first * PAGE_BYTES)
            harness.expect(found == self.content(first, BATCH_PAGES), f"the pages from {first} on do not hold what was committed")


class Scene:
    def __init__(self, scale: Scale, nodes: list[clusters.Node], seed: int, threads: concurrent.futures.Executor) -> None:
        self.scale, self.nodes, self.threads = scale, nodes, threads
        self.db = Database(nodes, scale.size_bytes, seed)
        self.workers: list[concurrent.futures.Future[None]] = []
        self.snapshots = self.backups_due = self.backups_done = 0
        self.deadline_s = math.inf  # of the wait between two events
        self.disk_bytes: dict[int, tuple[int, int]] = {}  # by process, also those that have ended

    # ---- looking on ----

    def running(self) -> list[clusters.Node]:
        return [node for node in self.nodes if node.process.poll() is None]

    def primary(self) -> Any:
        return next((node for node in self.running() if clusters.serves(node) and clusters.mirror_of(node)["is_here"]), None)

    def has_in_sync(self, count: int) -> bool:
        for node in self.running():
            with contextlib.suppress(harness.Gone, harness.Refused):
                mirror = clusters.mirror_of(node)
                if mirror["is_here"]:
                    in_sync = [c for c in mirror["copies"] if c["role"] == "member" and c["session"] == "open"]
                    return len(in_sync) == count and not mirror["unsettled"]
        return False

    def counts(self) -> dict[str, int]:
        for pid in (node.process.pid for node in self.running()):
            with contextlib.suppress(OSError):
                io = dict(line.split(": ") for line in pathlib.Path(f"/proc/{pid}/io").read_text().splitlines())
                self.disk_bytes[pid] = (int(io["read_bytes"]), int(io["write_bytes"]))
        read, written = map(sum, zip(*self.disk_bytes.values(), strict=True))
        return {"took_ns": time.monotonic_ns(), "pages": self.db.pages, "refusals": self.db.refusals,
                "read_bytes": read, "written_bytes": written,
                "sent_bytes": int(pathlib.Path("/proc/net/dev").read_text().partition(" lo:")[2].split()[0])}

    def peaks_note(self, report: Report) -> None:
        for node in self.running():
            with contextlib.suppress(OSError, harness.Gone, harness.Refused):
                resident_bytes = int(pathlib.Path(f"/proc/{node.process.pid}/statm").read_text().split()[1]) * os.sysconf("SC_PAGE_SIZE")
                report["memory_bytes"] = max(report["memory_bytes"], resident_bytes)
                for space in filter(None, (pool.get("space") for pool in node.api.pools())):
                    report["space_bytes"] = max(report["space_bytes"], space["total_bytes"] - space["free_bytes"])

    # ---- the operator ----

    def until(self, condition: Callable[[], Any]) -> Any:
        """Raises what a worker has raised, and CancelledError at the end of the scene."""
        while not self.db.stopping.is_set():
            harness.expect(time.monotonic() < self.deadline_s, "a merge, a backup or the database is stuck between two events")
            for worker in self.workers:
                if worker.done():
                    worker.result()
            with contextlib.suppress(harness.Gone):
                if result := condition():
                    return result
            time.sleep(POLL_S)
        raise concurrent.futures.CancelledError

    def call(self, method: str, path: str, body: Any = None) -> Any:
        while True:
            try:
                return self.until(self.primary).api.call(method, path, body)
            except harness.Refused as refusal:
                if method == "DELETE" and refusal.status == 404:  # the first reply was lost
                    return None
                if refusal.status not in (503, 507):
                    raise
            except harness.Gone:
                pass
            time.sleep(POLL_S)

    def pages_await(self, count: int) -> None:
        total = self.db.pages + count
        self.until(lambda: self.db.pages >= total)

    def backups_await(self) -> None:
        self.until(lambda: self.backups_done == self.backups_due)

    def hour_begin(self) -> None:
        hour, day_hours = self.snapshots, self.scale.day_hours
        self.snapshots += 1
        self.call("POST", f"{VOLUME}/snapshots", {"name": f"h{hour}", "id": harness.new_id()})
        self.backups_due += hour % day_hours == day_hours // 2
        if hour >= day_hours:
            self.call("DELETE", f"/v1/snapshots/db@h{hour - day_hours}")

    def hours(self) -> None:
        while True:
            self.hour_begin()
            self.pages_await(self.scale.hour_pages - self.db.pages % self.scale.hour_pages)

    def backups(self) -> None:
        while self.until(lambda: self.backups_done < self.backups_due):
            job_id = harness.new_id()
            self.call("POST", f"{VOLUME}/backups", {"name": f"n{self.backups_done}", "id": job_id})
            while not (job := self.call("GET", f"/v1/jobs/{job_id}"))["ended"]:
                time.sleep(POLL_S)
            harness.expect(job["state"] == "done", f"a backup failed: {job}")
            self.backups_done += 1

    def build(self, target: str) -> None:
        scale, db = self.scale, self.db
        clusters.pools_register(self.nodes, [scale.pool_bytes] * len(self.nodes))
        clusters.volume_make(self.nodes[0], size_bytes=scale.size_bytes)
        os.mkdir(target)
        self.call("POST", "/v1/targets", {"name": "t", "url": f"file://{target}", "encrypt": False})
        self.until(lambda: self.has_in_sync(REPLICAS))
        for first in range(0, len(db.versions), BATCH_PAGES):
            db.write([first], BATCH_PAGES)
        harness.expect(self.counts()["written_bytes"] > scale.size_bytes, "disk traffic is not counted: put OXBOW_SCRATCH on a disk")
        self.workers.append(self.threads.submit(self.backups))
        while self.snapshots < scale.day_hours:
            self.hour_begin()
            self.backups_await()
            for done in range(0, scale.hour_pages, BATCH_PAGES):
                db.commit(min(BATCH_PAGES, scale.hour_pages - done))
        self.workers += [self.threads.submit(self.hours), self.threads.submit(db.run, scale.pages_per_s)]

    def settle(self) -> None:
        """So that an event inherits no work from the one before: a scrub that a power cut started, a backup, or merges."""
        self.deadline_s = time.monotonic() + PATIENCE_FACTOR * self.scale.patience_s
        self.db.is_paused = True
        self.call("DELETE", f"{VOLUME}/scrub")
        self.backups_await()
        layers_max = self.scale.day_hours + 2  # with the backup's snapshot, and the head
        self.until(lambda: all(node.api.pools()[0]["layer_count"] <= layers_max for node in self.running()))
        self.db.is_paused = False
        self.pages_await(self.scale.warm_up_pages)
        self.backups_await()
        self.deadline_s = math.inf

    # ---- the events ----

    def secondary(self) -> clusters.Node:
        primary = self.until(self.primary)
        return next(node for node in reversed(self.nodes) if node is not primary and node.pool in clusters.members_of(primary))

    def day(self) -> None:
        self.pages_await(self.scale.day_hours * self.scale.hour_pages)
        self.backups_await()

    def power_cut(self) -> None:
        nodes = self.running()
        for node in nodes:
            node.process.send_signal(signal.SIGSTOP)
            node.started_by = namespaces.Boot().wrapper()
        clusters.kill_all(nodes)
        clusters.start_all(nodes)
        self.pages_await(1)

    def lost_disk(self) -> None:
        node = self.secondary()
        node.kill()
        os.truncate(node.pool_path, 0)
        self.until(lambda: self.has_in_sync(REPLICAS - 1))
        self.call("DELETE", f"{VOLUME}/copies/{node.pool}?force=true")
        self.call("PUT", f"{VOLUME}/copies/{self.nodes[REPLICAS].pool}")

    def scrub(self) -> None:
        self.call("POST", f"{VOLUME}/scrub", {})
        while (scrub := self.call("GET", VOLUME)["scrub"])["is_running"]:
            time.sleep(POLL_S)
        harness.expect(scrub["last_result"] == "clean", f"the scrub did not end clean: {scrub}")

    def primary_killed(self) -> None:
        node = self.until(self.primary)
        node.kill()
        self.until(self.primary)
        self.pages_await(1)
        node.start()

    def node_away(self) -> None:
        node = self.secondary()
        node.kill()
        self.pages_await(self.scale.away_pages)
        self.until(lambda: self.has_in_sync(REPLICAS - 1))
        node.start()

    def measure(self, event: str) -> Report:
        self.settle()
        self.db.longest_wait_ns = 0
        report: Report = {"has_ended": False, "degraded_ns": 0, "space_bytes": 0, "memory_bytes": 0}
        before = now = self.counts()
        plot = self.threads.submit(getattr(self, event.replace("-", "_")))

        def sample() -> bool:
            nonlocal now
            is_played = plot.done() and plot.result() is None
            is_whole = self.has_in_sync(REPLICAS)
            self.peaks_note(report)
            last, now = now, self.counts()
            report["degraded_ns"] += 0 if is_whole else now["took_ns"] - last["took_ns"]
            report["has_ended"] = is_played and is_whole
            return bool(report["has_ended"]) or now["took_ns"] - before["took_ns"] > PATIENCE_FACTOR * self.scale.patience_s * 1e9

        self.until(sample)
        report["wait_ns"] = max(self.db.longest_wait_ns, now["took_ns"] - (self.db.waiting_since_ns or now["took_ns"]))
        return report | {field: now[field] - before[field] for field in now}


def play(scale: Scale, events: Sequence[str], seed: int) -> Run:
    """Stops at an event that fails or does not end, and keeps the reports so far."""
    reports = {}
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that the pool files are removed
    options = ("--reactors", "1", "--cache-size", f"{scale.cache_bytes // MIB}M")
    with concurrent.futures.ThreadPoolExecutor(4) as threads, harness.bench_dir() as directory, contextlib.ExitStack() as stack:
        nodes = [stack.enter_context(harness.running(clusters.Node(directory, i, options=options, started_by=namespaces.Boot().wrapper())))
                 for i in range(REPLICAS + 1)]
        scene = Scene(scale, nodes, seed, threads)
        stack.callback(scene.db.stopping.set)
        scene.build(os.path.join(directory, "backups"))
        try:
            for event in dict.fromkeys(events):
                reports[event] = scene.measure(event)
                figures.progress_print("real daemons", Run(scale, reports), event)
                if not reports[event]["has_ended"]:
                    print(f"real daemons: {event} did not end, so no further event runs, and the data is not verified", file=sys.stderr)
                    return Run(scale, reports)
            scene.db.stopping.set()
            concurrent.futures.wait(scene.workers)
            scene.db.verify()
        except (harness.Broken, harness.Refused):
            traceback.print_exc()
            print(*(node.log_tail() for node in nodes), sep="\n", file=sys.stderr)
            return Run(scale, reports, has_failed=True)
    return Run(scale, reports)
