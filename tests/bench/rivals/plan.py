"""What is compared: the kinds of disks, the rows on each, and their goals."""
from typing import NamedTuple

from rivals import loads
from rivals.loads import Load

# A near client is on a node with a replica, and a far one on a fourth machine. They reach Oxbow over NBD and NVMe/TCP.
NEAR, FAR = "", "far"
# The volume: written all over; new in each round; a new clone of the full one's snapshot; the full one after snapshots and writes.
FULL, THIN, CLONE, AGED = "", "thin space", "after a snapshot", "aged"
AGED_SNAPSHOTS, AGED_WRITES = 3, loads.WRITE_32._replace(requests=2048)
FIRST_WRITES_MAX = 16384  # in a round. Each may take a whole unit of allocation, so this decides the size of the disks


class Row(NamedTuple):
    load: Load
    goal: float = 1  # against the best peer
    client: str = NEAR
    volume: str = FULL
    with_raw_disks: bool = False


class Part(NamedTuple):
    write_through: bool
    rows: tuple[Row, ...]  # those with snapshots come last, because they leave their traces

    def title(self, row: Row) -> str:
        kind = "write-through" if self.write_through else "write-back"
        return f"{kind}: {', '.join(filter(None, (row.load.title, row.client, row.volume)))}"


PARTS = {
    "back": Part(False, (
        Row(loads.COMMIT_1, 2, with_raw_disks=True), Row(loads.COMMIT_16, 3, FAR, with_raw_disks=True), Row(loads.WRITE_LARGE, 1.3),
        Row(loads.READ_1), Row(loads.READ_32, 1.8, FAR), Row(loads.PGBENCH_1), Row(loads.PGBENCH_8),
        Row(loads.COMMIT_1, 1.5, volume=THIN), Row(loads.COMMIT_1, 1.5, volume=CLONE))),
    "through": Part(True, (
        Row(loads.COMMIT_1, 1.2), Row(loads.WRITE_32, 2, FAR), Row(loads.COMMIT_1, 1.2, volume=THIN),
        Row(loads.READ_32, volume=AGED), Row(loads.PGBENCH_8, volume=AGED))),
}
