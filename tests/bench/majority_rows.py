"""How long a write waits when the machine with the only metastore and a replica loses power, at the default settings."""
import os
import signal
import statistics
import sys

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
from cluster.quorum_test import writes_go_on  # noqa: E402
from clusters import Pulse, joined  # noqa: E402
from etcd import etcd_running  # noqa: E402
from harness import MIB  # noqa: E402

HEADER = ["", "median", "worst", "goal"]


def pause_s(volumes: int) -> float:
    """Stopped processes stand in for the machine: like it, they neither answer nor close their connections."""
    with etcd_running(1) as etcd, joined(etcd, options=()) as (primary, other, server):
        for index in range(1, volumes):
            clusters.volume_make((primary, other, server)[index % 3], name=f"idle{index}", size_bytes=MIB)
        clusters.volume_make(primary)
        clusters.wait_healthy(primary)
        with Pulse(primary, "db") as pulse:
            writes_go_on(pulse)
            etcd.members[0].freeze()
            server.process.send_signal(signal.SIGSTOP)
            try:
                writes_go_on(pulse)
            finally:
                etcd.members[0].thaw()
                server.process.send_signal(signal.SIGCONT)
        return float(pulse.worst_s)


def rows(short: bool, rounds: int) -> list[list[str]]:
    volumes = 100 if short else 1500
    pauses = [pause_s(volumes) for _ in range(min(rounds, 3))]
    return [[f"pause when the node with the only metastore and a replica loses power, {volumes:,} volumes",
             f"{statistics.median(pauses):.1f} s", f"{max(pauses):.1f} s", "5 s"]]
