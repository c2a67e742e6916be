"""A forwarded NBD client against an NVMe/TCP client on another machine. Both cross the network once, and their writes are durable (V11)."""
import contextlib
import os
import subprocess
import sys
from collections.abc import Callable, Iterator

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
import frontend_rows  # noqa: E402
import harness  # noqa: E402
import mirror_rows  # noqa: E402

NAMESPACE = f"oxbow-forward-{os.getpid()}"
INSIDE = ["ip", "netns", "exec", NAMESPACE]
TARGET, FAR_HOST = "10.77.0.1", "10.77.0.2"
GOAL = 0.8
ROWS = [row for row in mirror_rows.ROWS if row.depth == 32]


@contextlib.contextmanager
def namespace() -> Iterator[None]:
    """In it, connections to TARGET come from another address, so the daemon takes their client for one on another machine."""
    subprocess.run(["ip", "netns", "add", NAMESPACE], check=True)
    try:
        for words in ("link set lo up", f"address add {TARGET} dev lo", f"address add {FAR_HOST} dev lo",
                      f"route replace local {TARGET} dev lo table local src {FAR_HOST}"):
            subprocess.run(["ip", "-n", NAMESPACE, *words.split()], check=True)
        yield
    finally:
        subprocess.run(["ip", "netns", "delete", NAMESPACE], check=True)


class FarNvme:
    name = "NVMe/TCP from another machine"

    def __init__(self, nqn: str) -> None:
        self.nqn = nqn

    def run(self, row: frontend_rows.Row, seconds: float) -> dict[str, float]:
        load = subprocess.Popen([*INSIDE, frontend_rows.BENCH, "--address", f"tcp:{TARGET}:4420", "--nqn", self.nqn, "--rw", row.rw,
                                 "--block", str(row.block_bytes), "--depth", str(row.depth), "--time", str(seconds), "--json"],
                                stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True)
        side = mirror_rows.bench_end(load)
        return {"iops": side["iops"], "p50_us": side["p50_ns"] / 1000}


def text(short: bool, rounds: int, table: Callable[[list[str], list[list[str]]], str]) -> str:
    if os.geteuid() != 0:
        return ""
    size = mirror_rows.Size(short, rounds)
    with namespace(), harness.bench_dir(mirror_rows.MEMORY) as directory, contextlib.ExitStack() as stack:
        nodes = [stack.enter_context(harness.running(clusters.Node(directory, i, options=options, namespace=NAMESPACE)))
                 for i, options in enumerate((("--nvme", f"tcp:{TARGET}:4420", "--nvme-insecure"), (), ()))]
        for node in nodes[:2]:  # the client's node has no replica, so the primary does not follow it
            node.pool_make(harness.GIB)
        harness.wait_until(lambda: clusters.pools_known(nodes[0]) == 2, "the pools on record")
        mirror_rows.volume_make(nodes[0], "db", size.volume_bytes, copies="p0,p1")
        clusters.wait_known(nodes[2])
        subjects = [FarNvme(nodes[0].api.volume("db")["nqn"]),
                    mirror_rows.OverNbd("forwarded NBD", nodes[2].uri("db"), {}, size.volume_bytes),
                    mirror_rows.OverNbd("NBD on the primary", nodes[0].uri("db"), {}, size.volume_bytes)]
        found = mirror_rows.measured(subjects, ROWS, size, "forwarding")
    return f"""## Forwarding

Two replicas on tmpfs, and an NBD client on a third node. All daemons and the client share {os.cpu_count()} cores.
The goal for the forwarded client's share is {GOAL}. The NBD client is fio, which takes more CPU time than `oxbow-bench`;
the last column shows what that alone costs.

{mirror_rows.speed_table(table, subjects, ROWS, found)}
"""
