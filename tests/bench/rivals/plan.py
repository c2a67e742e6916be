"""What is compared: the conditions, the loads under each, the clients of each load, and the goals."""
from typing import NamedTuple

from rivals import loads
from rivals.loads import Load

SLOW_FLUSH_US = 2000
# A near client is on a node with a replica, and a far one on a fourth machine.
NEAR, FAR_NBD, FAR_NVME = "near", "far NBD", "far NVMe/TCP"
EVERY = (NEAR, FAR_NBD, FAR_NVME)


class Row(NamedTuple):
    """Each of its clients makes a line of the table."""
    load: Load
    clients: tuple[str, ...]
    near_goal: float = 1  # against the best durable peer; for a far client it is 1


class Part(NamedTuple):
    condition: str
    rows: tuple[Row, ...] = ()
    slow_disks: bool = False
    round_trip_us: int = 0

    def title(self, load: Load, client: str) -> str:
        return f"{self.condition}{', ' if self.condition else ''}{client}: {load.title}"


OVER_NETWORK = (Row(loads.COMMIT_1, EVERY), Row(loads.COMMIT_16, (NEAR, FAR_NVME)), Row(loads.READ_1, (NEAR, FAR_NVME)))
FIRST_WRITES = (Row(loads.FIRST_COMMITS, (NEAR,)), Row(loads.FIRST_LARGE, (NEAR,)))
# In this order, because snapshots and kills leave their traces.
PARTS = {
    "plain": Part("", (Row(loads.WRITE_1, EVERY, 2), Row(loads.WRITE_32, EVERY, 2), Row(loads.COMMIT_1, (NEAR, FAR_NBD), 2),
                       Row(loads.COMMIT_16, (NEAR, FAR_NVME), 2), Row(loads.DATABASE, (NEAR, FAR_NBD)),
                       *(Row(load, (NEAR, FAR_NVME)) for load in (loads.WRITE_LARGE, loads.READ_1, loads.READ_32, loads.READ_LARGE)))),
    "flush": Part("2 ms flush", (Row(loads.WRITE_32, (NEAR, FAR_NVME)), Row(loads.COMMIT_1, EVERY), Row(loads.COMMIT_16, (NEAR, FAR_NVME)),
                                 Row(loads.DATABASE, (NEAR, FAR_NBD))), slow_disks=True),
    "net250": Part("0.25 ms network", OVER_NETWORK, round_trip_us=250),
    "net1000": Part("1 ms network", OVER_NETWORK, round_trip_us=1000),
    "thin": Part("thin space", FIRST_WRITES),
    "snapshot": Part("after a snapshot", FIRST_WRITES),
    "kill": Part(""),
}
