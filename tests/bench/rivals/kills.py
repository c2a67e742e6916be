"""How long a client's commit waits when a server's process is killed. The machine stays up, and refuses connections."""
import concurrent.futures
import os
import statistics
import sys
import tempfile
from collections.abc import Sequence

import harness
from rivals import testbed
from rivals.loads import Extent
from rivals.system import System

TITLES = {False: "longest commit when a replica's process is killed", True: "longest commit when the primary's process is killed"}
COMMITS = 500
WRITER = ["--name=writer", "--rw=randwrite", "--bs=4k", "--norandommap", "--fsync=1", f"--io_size={COMMITS * 4}k", "--rate_iops=500"]


def pause_s(system: System, primary: bool, extent: Extent) -> float | None:
    """None: the client got an error.

    A kill before the client has connected would hide the pause in its start. So the kill waits for fio's log of requests, which
    is written in pieces of about 100 commits."""
    client = system.surviving_client()
    victim = system.victim(primary)
    with tempfile.NamedTemporaryFile(prefix="fio.") as log, concurrent.futures.ThreadPoolExecutor() as pool:
        writer = pool.submit(client.run, extent, *WRITER, f"--write_iolog={log.name}")
        harness.wait_until(lambda: writer.done() or os.path.getsize(log.name), "commits", 60)
        harness.expect(not writer.done(), f"the writer ended before the kill: {writer.done() and writer.exception()}")
        testbed.end(victim)
        logged_bytes = os.path.getsize(log.name)
        try:
            job = writer.result()["writer"]
        except harness.Broken as why:
            print(f"{system.name}: {why}", file=sys.stderr)
            return None
        harness.expect(logged_bytes < os.path.getsize(log.name) / 2, "the kill came too late")
    return float(max(job["write"]["lat_ns"]["max"], job["sync"]["lat_ns"]["max"])) / 1e9


def cell(pauses: Sequence[float | None]) -> str:
    known = [pause for pause in pauses if pause is not None]
    if len(known) < len(pauses):
        return "the client gets an I/O error"
    return f"{statistics.median(known):.2f} s" + (f" ({min(known):.2f}–{max(known):.2f})" if len(known) > 1 else "")
