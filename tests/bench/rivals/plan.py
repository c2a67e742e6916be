"""What is compared: the kinds of disks, the rows on each, and their goals."""
from typing import NamedTuple

from rivals import loads
from rivals.loads import Load

# A near client is on a node with a replica, and a far one on a fourth machine. They reach Oxbow over NBD and NVMe/TCP.
NEAR, FAR = "", "far"
# The volume: written all over, and then in part again; new in each round; a new clone of the first one's snapshot; the first one
# after snapshots and writes.
USED, THIN, CLONE, AGED = "", "thin space", "after a snapshot", "aged"
USED_PERCENT = 20  # of its blocks are overwritten, in random order
AGED_SNAPSHOTS, AGED_WRITES = 3, loads.WRITE_32._replace(requests=2048)
FIRST_WRITES_MAX = 16384  # in a round. Each may take a whole unit of allocation, so this decides the size of the disks


class Row(NamedTuple):
    load: Load
    goal: float = 1  # against the best peer
    client: str = NEAR
    volume: str = USED
    with_raw_disks: bool = False
    cost: str = ""  # a key of report.DETAILS, which gets a line of its own. It should be no more than the best peer's


class Part(NamedTuple):
    write_through: bool
    rows: tuple[Row, ...]  # large writes lay the volume out anew, so they follow the reads. Snapshots leave their traces, and come last

    def title(self, row: Row) -> str:
        kind = "write-through" if self.write_through else "write-back"
        return f"{kind}: {', '.join(filter(None, (row.load.title, row.client, row.volume)))}"


PARTS = {
    "back": Part(False, (
        Row(loads.COMMIT_1, 1.25, with_raw_disks=True), Row(loads.COMMIT_16, 2.4, FAR, with_raw_disks=True), Row(loads.READ_LARGE, 1.5),
        Row(loads.READ_1), Row(loads.READ_32, client=FAR), Row(loads.PGBENCH_1, 1.15), Row(loads.PGBENCH_8, 1.25),
        Row(loads.WRITE_LARGE, cost="p99_us"), Row(loads.COMMIT_1, 1.25, volume=THIN), Row(loads.COMMIT_1, 1.25, volume=CLONE))),
    "through": Part(True, (
        Row(loads.COMMIT_1, 1.15, cost="cpu_us"), Row(loads.WRITE_32, 1.8, FAR), Row(loads.COMMIT_1, 1.1, volume=THIN),
        Row(loads.READ_LARGE, volume=AGED), Row(loads.READ_32, volume=AGED), Row(loads.PGBENCH_8, volume=AGED))),
}
