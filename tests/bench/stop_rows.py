"""How long a client on another node waits when a daemon is stopped or killed, or a primary is moved, at the default settings."""
import os
import statistics
import sys
import threading
import time
from collections.abc import Callable

import nbd

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
from clusters import joined  # noqa: E402
from etcd import etcd_running  # noqa: E402
from harness import wait_until  # noqa: E402

HEADER = ["pause of a writer", "median", "worst", "goal"]
GOALS = {"a replica's node is stopped": "100 ms", "that replica rejoins": "", "a replica's daemon is killed": "100 ms",
         "that replica is resynced": "", "the primary's node is stopped": "250 ms", "`volume move`": "100 ms",
         "the writer's own daemon restarts": ""}
KILLED = "the primary's daemon is killed"


class Writer(threading.Thread):
    """One 4 KiB write after the other over NBD. It reconnects at once, and counts that as part of the write."""

    def __init__(self, uri: str) -> None:
        super().__init__(daemon=True)
        self.uri, self.count, self.worst_s, self.over = uri, 0, 0.0, threading.Event()

    def run(self) -> None:
        client, began = None, time.monotonic()
        while not self.over.is_set():
            try:
                if client is None:
                    client = nbd.NBD()
                    client.connect_uri(self.uri)
                client.pwrite(b"w" * 4096, self.count % 256 * 4096)
            except nbd.Error:
                client = None
                time.sleep(0.002)
                continue
            now = time.monotonic()
            self.worst_s, self.count, began = max(self.worst_s, now - began), self.count + 1, now

    def goes_on(self) -> None:
        count = self.count
        wait_until(lambda: self.count > count + 200, "more writes")

    def pause_s(self, step: Callable[[], object]) -> float:
        self.goes_on()
        self.worst_s = 0.0
        step()
        self.goes_on()
        return self.worst_s


def killed_primary_pause_s(servers: list[clusters.Node], own: clusters.Node, name: str) -> float:
    """On a new volume, because one that keeps losing its primary fails over later."""
    primary = servers[0]
    clusters.volume_make(primary, name=name)
    primary.oxbow("volume", "set", name, "--quorum", "majority")
    clusters.wait_known(own, name)
    writer = Writer(own.uri(name))
    writer.start()
    try:
        time.sleep(3)  # a primary begins with the longest read lease
        pause_s = writer.pause_s(primary.kill)
    finally:
        writer.over.set()
        writer.join()
    primary.start()
    clusters.wait_healthy(clusters.wait_primary(servers, name, but=primary), name=name)
    return pause_s


def rows(rounds: int) -> list[list[str]]:
    pauses: dict[str, list[float]] = {title: [] for title in GOALS}
    # The writer's node has no replica, so the primary does not follow it.
    with etcd_running(3) as etcd, joined(etcd, 4, options=()) as (*servers, own):
        clusters.volume_make(servers[0])
        servers[0].oxbow("volume", "set", "db", "--quorum", "majority")  # as where etcd runs on the nodes
        writer = Writer(own.uri("db"))
        writer.start()

        def roles() -> list[clusters.Node]:
            """The primary comes first."""
            home = clusters.mirror_of(own)["home"]
            return sorted(servers, key=lambda node: node.name != home)

        def rejoin(node: clusters.Node) -> None:
            node.start()
            clusters.wait_healthy(roles()[0])

        def move(node: clusters.Node) -> None:
            own.oxbow("volume", "move", "db", "--to", node.name)
            wait_until(lambda: clusters.serves(node), "the new primary")

        try:
            for _ in range(2 * rounds):
                primary, other, _ = roles()
                steps = (other.stop, lambda node=other: rejoin(node), other.kill, lambda node=other: rejoin(node),
                         primary.stop, lambda node=primary: move(node), lambda: (own.stop(), own.start()))
                for title, step in zip(GOALS, steps, strict=True):
                    pauses[title].append(writer.pause_s(step))
                    if step == primary.stop:
                        rejoin(primary)
        finally:
            writer.over.set()
            writer.join()
        pauses[KILLED] = [killed_primary_pause_s(servers, own, f"killed{turn}") for turn in range(2 * rounds)]
    goals = {**GOALS, KILLED: "2000 ms"}
    return [[title, f"{statistics.median(found) * 1000:.0f} ms", f"{max(found) * 1000:.0f} ms", goals[title]]
            for title, found in pauses.items()]
