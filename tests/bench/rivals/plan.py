"""What is compared: the kinds of disks, the rows on each, and their goals."""
from typing import NamedTuple

from rivals import loads
from rivals.loads import Load, commit

# All systems of a table have the same client: oxbow-bench, fio, and oxbow-bench again. Each has the column that its goals refer to.
NVME, FIO, THREADS = "through NVMe/TCP", "under fio and PostgreSQL", "with 8 I/O threads"
RELEASED = "0.5.0"
TABLES = {NVME: "SPDK", FIO: "Vitastor", THREADS: RELEASED}
# A near client is on a node with a replica, and a far one on a fourth machine.
NEAR, FAR = "", "far"
# The volume: written all over, and then in part again; new in each round; a new clone of the first one's snapshot; the first one
# after snapshots and writes.
USED, THIN, CLONE, AGED = "", "thin space", "after a snapshot", "aged"
USED_PERCENT = 20  # of its blocks are overwritten, in random order
AGED_SNAPSHOTS, AGED_WRITES = 3, loads.WRITE_32._replace(requests=2048)
FIRST_WRITES_MAX = 4096  # of fio, in a round. Each may take a whole unit of allocation


class Row(NamedTuple):
    table: str
    load: Load
    goal: float = 1
    client: str = NEAR
    volume: str = USED
    with_raw_disks: bool = False
    cost: str = ""  # a key of report.DETAILS, which gets a line of its own
    cost_goal: float = 1
    disk_reads: int = 0  # each disk's limit, a second


class Part(NamedTuple):
    write_through: bool
    rows: tuple[Row, ...]  # large writes lay the volume out anew, so they follow the reads. Snapshots leave their traces, and come last
    reactors: int = 0  # of each Oxbow daemon, if not its default

    def title(self, row: Row) -> str:
        kind = "write-through" if self.write_through else "write-back"
        limit = f"disks limited to {row.disk_reads:,} a second" if row.disk_reads else ""
        return f"{kind}: {', '.join(filter(None, (row.load.title, row.client, row.volume, limit)))}"


PARTS = {
    "through": Part(True, (
        Row(NVME, commit(4), 1.25, cost="cpu_us"), Row(NVME, commit(16), 1.4), Row(NVME, commit(64)), Row(NVME, commit(8, 16)),
        Row(NVME, loads.WRITE_32, 1.1), Row(NVME, loads.READ_1), Row(NVME, loads.READ_32), Row(NVME, loads.READ_128K),
        Row(NVME, loads.MIXED), Row(NVME, loads.READ_32, 0.95, disk_reads=1000),
        Row(FIO, commit(4), 1.15, cost="cpu_us"), Row(FIO, commit(16)), Row(FIO, commit(64)), Row(FIO, loads.WRITE_32, 1.8, FAR),
        Row(FIO, loads.MIXED), Row(NVME, loads.WRITE_128K, 1.1),
        Row(NVME, commit(8), volume=CLONE),
        Row(FIO, loads.READ_LARGE, volume=AGED), Row(FIO, loads.PGBENCH_8, volume=AGED))),
    "back": Part(False, (
        Row(NVME, commit(4)), Row(NVME, commit(8, 16)), Row(NVME, loads.WRITE_32, client=FAR),
        Row(FIO, commit(4), 1.25, with_raw_disks=True), Row(FIO, commit(4, 16), 2.4, FAR), Row(FIO, loads.READ_LARGE, 1.5),
        Row(FIO, loads.READ_32, client=FAR), Row(FIO, loads.MIXED, client=FAR), Row(FIO, loads.PGBENCH_1, 1.15),
        Row(FIO, loads.PGBENCH_8, 1.25), Row(FIO, loads.WRITE_LARGE, cost="p99_us"), Row(FIO, commit(4), 1.25, volume=THIN))),
    "threads": Part(True, tuple(Row(THREADS, load, cost="thread_us", cost_goal=goal) for load, goal in (
        (loads.READ_32, 0.55), (loads.BUSY_READ, 0.4), (loads.WRITE_32, 0.55), (loads.BUSY_WRITE, 0.4))), reactors=8),
}
