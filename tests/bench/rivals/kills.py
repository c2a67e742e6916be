"""How long a client's commit waits when a server's process is killed. The machine stays up, and refuses connections."""
import concurrent.futures
import statistics
from collections.abc import Sequence

import harness
from rivals import testbed
from rivals.loads import Extent
from rivals.system import System

TITLES = {False: "longest commit when a replica's process is killed", True: "longest commit when the primary's process is killed"}
WRITER = ["--name=writer", "--rw=randwrite", "--bs=4k", "--norandommap", "--fsync=1", "--time_based", "--runtime=3"]
WRITES_BEFORE = 100


def written_bytes(pid: int) -> int:
    with open(f"/proc/{pid}/io", encoding="ascii") as counts:
        return next(int(line.split()[1]) for line in counts if line.startswith("write_bytes"))


def pause_s(system: System, primary: bool, extent: Extent) -> float | None:
    """None: the client got an error."""
    client = system.surviving_client()
    victim = system.victim(primary)
    packets = testbed.counters(())["packets"]
    witness = system.servers[testbed.NODES[1].name].pid
    before = written_bytes(witness)
    with concurrent.futures.ThreadPoolExecutor() as pool:
        writer = pool.submit(client.run, extent, *WRITER)
        # A server also writes and sends by itself, but not that much of both.
        harness.wait_until(lambda: writer.done() or (written_bytes(witness) > before + WRITES_BEFORE * 4096
                                                     and testbed.counters(())["packets"] > packets + WRITES_BEFORE * 10), "writes",
                           every_s=0.05)
        harness.expect(not writer.done(), f"the writer ended before the kill: {writer.done() and writer.exception()}")
        testbed.end(victim)
        try:
            job = writer.result()["writer"]
        except harness.Broken:
            return None
    return float(max(job["write"]["lat_ns"]["max"], job["sync"]["lat_ns"]["max"])) / 1e9


def cell(pauses: Sequence[float | None]) -> str:
    known = [pause for pause in pauses if pause is not None]
    if len(known) < len(pauses):
        return "the client gets an I/O error"
    return f"{statistics.median(known):.2f} s" + (f" ({min(known):.2f}–{max(known):.2f})" if len(known) > 1 else "")
