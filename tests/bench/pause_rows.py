"""A client's latency beside control work and background work, against its latency beside an unrelated busy process."""
import contextlib
import itertools
import multiprocessing
import operator
import os
import random
import shutil
import statistics
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from multiprocessing.connection import Connection
from typing import NamedTuple

import nbd

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
import harness  # noqa: E402
import many_rows  # noqa: E402
import measure  # noqa: E402
from harness import MIB  # noqa: E402

PERIOD_S, BLOCK, CLIENT_BYTES, READ_SHARE = 0.001, 4096, 16 * MIB, 0.7
POLL_S = 0.1


def paced_client(uri: str, parent: Connection) -> None:
    """A request that is late because of an earlier one counts from when it was due, so a long pause is not one sample."""
    client, block, samples = nbd.NBD(), os.urandom(BLOCK), []
    client.connect_uri(uri)
    for _ in range(200):
        client.pwrite(block, random.randrange(0, CLIENT_BYTES, BLOCK))
    parent.send(None)
    due = time.monotonic()
    while True:
        due += PERIOD_S
        began = due
        if (early_s := due - time.monotonic()) > 0:
            time.sleep(early_s)
            began = time.monotonic()
        offset = random.randrange(0, CLIENT_BYTES, BLOCK)
        if random.random() < READ_SHARE:
            client.pread(BLOCK, offset)
        else:
            client.pwrite(block, offset)
        samples.append((due, time.monotonic() - began))
        if len(samples) % 50 == 0 and parent.poll():
            break
    parent.send(samples)


class Site:
    """Each kind of work runs once when it is called. Only the requests that are due within its `timed` part count."""

    def __init__(self, node: clusters.Node, targets: str) -> None:
        self.node, self.targets, self.numbers = node, targets, itertools.count()
        self.spans: list[tuple[float, float]] = []

    @contextlib.contextmanager
    def timed(self) -> Iterator[None]:
        began = time.monotonic()
        yield
        self.spans.append((began, time.monotonic()))

    def run(self, *command: str) -> None:
        with self.timed():
            subprocess.run(command, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, check=True)

    def oxbow(self, *words: str) -> None:
        """At the lowest priority, since it stands for a program on another machine."""
        self.run("chrt", "--idle", "0", harness.OXBOW, "-s", self.node.socket, *words)

    def get(self, path: str) -> None:
        self.run("chrt", "--idle", "0", "curl", "-sSf", "--unix-socket", self.node.socket, f"http://localhost{path}")

    def backup(self) -> None:
        name = f"t{next(self.numbers)}"  # a new target, so that everything is sent
        os.mkdir(f"{self.targets}/{name}")
        self.node.oxbow("target", "add", name, f"file://{self.targets}/{name}", "--no-encrypt")
        with self.timed():
            self.node.oxbow("backup", "create", "other", name, "--target", name, "--no-keep-snapshot", "--wait")
        self.node.oxbow("target", "remove", name, "--yes")
        shutil.rmtree(f"{self.targets}/{name}")

    def scrub(self) -> None:
        def runs_done() -> int:
            return int(self.node.api.call("GET", "/v1/volumes/other")["mirror"]["scrub"]["runs_done"])

        before = runs_done()
        with self.timed():
            self.node.oxbow("volume", "scrub", "other")
            harness.wait_until(lambda: runs_done() > before, "end of the scrub", many_rows.LIMIT_S, POLL_S)
        harness.wait_until(lambda: not self.node.api.call("GET", "/v1/volumes/other")["scrub"]["is_running"], "scrub's record", 60, POLL_S)

    def rebuild(self) -> None:
        self.node.oxbow("replica", "remove", "other", "p2", "--yes", "--force", "--wait")
        harness.wait_until(lambda: self.node.oxbow("replica", "add", "other", "p2", check=False).returncode == 0, "new replica", 60, POLL_S)
        with self.timed():
            harness.wait_until(lambda: clusters.is_healthy(self.node, "other"), "end of the rebuild", many_rows.LIMIT_S, POLL_S)

    def gentle_rebuild(self) -> None:
        self.node.oxbow("cluster", "set", "--background-share", "0")
        self.rebuild()
        self.node.oxbow("cluster", "set", "--background-share", "50")


class Work(NamedTuple):
    title: str
    once: Callable[[Site], None]
    goal: float | None = None  # for the client's p99, at most
    moves_data: bool = False
    speed_goal: float | None = None  # at least


BUSY = Work("an unrelated busy process", lambda site: site.run(sys.executable, "-c", "import time\nwhile time.process_time() < 1: pass"))
WORKS = (
    Work("nothing", lambda site: site.run("sleep", "1")),
    Work("a scrape", lambda site: site.get("/metrics"), 1.5),
    Work("`oxbow status`", lambda site: site.oxbow("status"), 1.5),
    Work("`oxbow volume list`", lambda site: site.oxbow("volume", "list"), 1.5),
    Work("a support bundle", lambda site: site.get("/v1/support"), 1.5),
    BUSY,
    Work("a backup", Site.backup, 2, moves_data=True),
    Work("a scrub", Site.scrub, 2, moves_data=True),
    Work("a rebuild", Site.rebuild, moves_data=True, speed_goal=0.4),
    Work("a rebuild, with `--background-share 0`", Site.gentle_rebuild, 2, moves_data=True),
)


def beside(site: Site, work: Work, seconds: float) -> dict[str, float]:
    ours, theirs = multiprocessing.Pipe()
    client = multiprocessing.Process(target=paced_client, args=(site.node.uri("client"), theirs), daemon=True)
    client.start()
    theirs.close()  # so that its death ends a recv()
    ours.recv()
    site.spans, end = [], time.monotonic() + seconds
    while time.monotonic() < end:
        work.once(site)
    ours.send(None)
    waits_ms = sorted(1000 * took for due, took in ours.recv() if any(began <= due <= ended for began, ended in site.spans))
    client.join()
    return {"p50": statistics.median(waits_ms), "p99": waits_ms[len(waits_ms) * 99 // 100], "longest": waits_ms[-1],
            "took": statistics.median(ended - began for began, ended in site.spans)}


def alone_s(site: Site, work: Work) -> float:
    time.sleep(1)  # the pacer's rest outlasts the last client
    work.once(site)
    began, ended = site.spans[-1]
    return ended - began


def ratio_cells(ratios: list[float], goal: float | None, misses: Callable[[float, float], bool]) -> list[str]:
    middle = statistics.median(ratios)
    mark = "**" if goal and misses(middle, goal) else ""
    return [f"{mark}{middle:.2f}x{mark} ({min(ratios):.2f}–{max(ratios):.2f})", f"{goal}x" if goal else ""]


def text(short: bool, rounds: int, table: Callable[[list[str], list[list[str]]], str]) -> str:
    count, data_bytes, seconds = (60, 16 * MIB, 1) if short else (1500, 256 * MIB, 3)
    runs: dict[Work, list[dict[str, float]]] = {work: [] for work in WORKS}
    pool_bytes = (many_rows.POOL_BYTES,) * clusters.NODES
    with clusters.cluster(many_rows.roomy_node, pool_bytes) as (_, nodes), harness.bench_dir("/dev/shm") as targets:
        for name, size_bytes in (("client", CLIENT_BYTES), ("other", data_bytes)):
            clusters.volume_make(nodes[0], name=name, size_bytes=size_bytes)
            measure.fio(nodes[0].uri(name), "write", "1M", 4, 0, size_bytes,
                        ("--refill_buffers", "--buffer_compress_percentage=35", "--end_fsync=1"))
        many_rows.make(nodes, 2, count)
        many_rows.until_well(nodes, count)
        time.sleep(0 if short else many_rows.SETTLED_S)
        site = Site(nodes[0], targets)
        for number in range(rounds):
            for work in WORKS:
                runs[work].append(beside(site, work, seconds))
                if work.moves_data:
                    runs[work][-1]["alone"] = alone_s(site, work)
            print(f"pauses: round {number + 1} of {rounds}", file=sys.stderr)

    heads = ["beside", "p50, ms", "p99, ms", "longest, ms", "p99 against the busy process", "goal", "the work took, s",
             "its speed against no client", "goal"]
    rows = []
    for work in sorted(WORKS, key=lambda work: work.goal is not None or work.moves_data):
        middle = measure.medians(runs[work])
        row = [work.title, *(f"{middle[key]:.2f}" for key in ("p50", "p99", "longest"))]
        if work.goal or work.moves_data:
            ratios = [run["p99"] / busy["p99"] for run, busy in zip(runs[work], runs[BUSY], strict=True)]
            row += [*ratio_cells(ratios, work.goal, operator.gt), f"{middle['took']:.2f}"]
        if work.moves_data:
            row += ratio_cells([run["alone"] / run["took"] for run in runs[work]], work.speed_goal, operator.lt)
        rows.append(row + [""] * (len(heads) - len(row)))
    return f"""## Latency beside other work

Three daemons hold {count:,} volumes of three replicas, in files.
A client sends 1,000 requests of 4 KiB a second to one of them over NBD, 70 % of them reads.
Its node repeats each kind of work without a break for {seconds} s, and only requests that are due during the work count.
The backup, the scrub and the rebuild are of another volume, with {data_bytes // MIB} MiB. Each round also times them without the client.
Figures are medians of {rounds} interleaved rounds, and a missed goal is bold (`tests/bench/run --only pauses`).

{table(heads, rows)}
"""
