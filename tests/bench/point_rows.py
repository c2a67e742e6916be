"""Restore points, every 10 s: what they upload, how far a standby is behind, and what they cost commits and idle volumes."""
import concurrent.futures
import contextlib
import datetime
import json
import os
import statistics
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from typing import Any

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters
import harness
import many_rows
import measure
import mirror_rows
from backup import s3_server
from harness import GIB, KIB, MIB, wait_until

EVERY_S, DISTANCE_S, PAGES_PER_S, PAGE_BYTES = 10, 0.03, 1000, 8 * KIB
VOLUME_BYTES, IDLE_VOLUMES, EMPTY_POINT_S, LIMIT_S = GIB, 500, 300, 600
HEADER = ["a point every 10 s", "measured", "goal"]

Row = list[str]


def commits(node: Any, name: str, seconds: int, *more: str) -> dict[str, Any]:
    """Scattered pages that do not compress. Returns fio's figures."""
    out = subprocess.check_output(["fio", "--name=commits", "--ioengine=nbd", f"--uri={node.uri(name)}", "--rw=randwrite",
                                   f"--bs={PAGE_BYTES}", f"--size={VOLUME_BYTES}", "--randrepeat=0", "--refill_buffers", "--time_based",
                                   f"--runtime={seconds}", "--group_reporting", "--output-format=json", *more], text=True)
    job: dict[str, Any] = json.loads(out[out.index("{"):])["jobs"][0]
    return job


@contextlib.contextmanager
def target_added(node: Any, s3: Any, url: str) -> Iterator[Any]:
    with s3_server.FaultyProxy(s3) as proxy:
        proxy.fault = lambda _method, _path: time.sleep(DISTANCE_S)
        node.oxbow("target", "add", "t", url, "--no-encrypt", *proxy.flags)
        yield proxy


def windows(node: Any) -> list[dict[str, Any]]:
    return list(node.api.call("GET", "/v1/backups?volume=db")["windows"])


def schedule_make(node: Any, *volumes: str) -> None:
    node.oxbow("schedule", "create", "s", "--cron", "0 0 29 2 *", "--backup", "t", "--every", f"{EVERY_S}s", *volumes)


def lag_s(standby: Any) -> float:
    point = standby.api.volume("db")["restore"]["standby"].get("point")
    return time.time() - datetime.datetime.fromisoformat(point.replace("Z", "+00:00")).timestamp() if point else float("inf")


def standby_rows(node: Any, s3: Any, url: str, near: Any, seconds: int) -> list[Row]:
    def stored_bytes() -> int:
        return int(sum(s3.keys(url).values()))

    def pages_write(seconds: int) -> dict[str, Any]:
        return commits(node, "db", seconds, "--fsync=10", f"--rate_iops={PAGES_PER_S}")

    def settle() -> None:
        """Until the standby has all that was written."""
        ended = time.time()
        commits(node, "db", 1, "--rate_iops=1")
        wait_until(lambda: time.time() - lag_s(standby) > ended, "the last point in the standby", LIMIT_S, 0.5)

    with harness.bench_dir() as directory, harness.running_daemon(directory) as standby, target_added(standby, s3, url) as far:
        standby.api.call("POST", "/v1/pools", {"name": "p", "path": f"{directory}/pool", "size_bytes": 3 * VOLUME_BYTES})
        standby.oxbow("backup", "restore", "db", "db", "--standby", "--wait")
        settle()
        before = stored_bytes(), windows(node)[-1]["point_count"]
        lags = []
        with concurrent.futures.ThreadPoolExecutor(1) as threads:
            near.requests.clear()
            far.requests.clear()
            load = threads.submit(pages_write, seconds)
            while concurrent.futures.wait([load], 0.2).not_done:
                lags.append(lag_s(standby))
        requests = len(near.requests), len(far.requests)
        settle()
    written = load.result()["write"]
    harness.expect(len(windows(node)) == 1 and windows(node)[0]["point_count"] > before[1], "the chain of points broke")
    harness.expect(written["iops"] > 0.95 * PAGES_PER_S, f"the client wrote only {written['iops']:.0f} pages a second")
    return [["uploaded, against what changed", f"{(stored_bytes() - before[0]) / written['io_bytes']:.2f}x", "1.1x"],
            ["requests for such a point: source, standby", ", ".join(f"{count * EVERY_S / seconds:.1f}" for count in requests), ""],
            ["the standby's lag, 99th percentile", f"{statistics.quantiles(lags, n=100, method='inclusive')[-1]:.1f} s", "25 s"]]


def commit_rows(node: Any, rounds: int) -> list[Row]:
    """The volume `plain` has no schedule. The last point of each run is sent before the other volume's run."""
    def pause_ms(job: dict[str, Any]) -> float:
        return float(max(job[kind]["lat_ns"]["max"] for kind in ("write", "sync")) / 1e6)

    rows = []
    for title, options in (("a steady client", ("--fsync=10", f"--rate_iops={PAGES_PER_S}")), ("one client at full speed", ("--fsync=1",)),
                           ("8 clients at full speed", ("--fsync=1", "--numjobs=8"))):
        pairs = []
        for _ in range(rounds):
            plain = commits(node, "plain", 2 * EVERY_S, *options)
            commits(node, "db", EVERY_S, *options)  # so that the measured time has two points to send
            pairs.append((commits(node, "db", 2 * EVERY_S, *options), plain))
            time.sleep(1.5 * EVERY_S)
        ratios = sorted(points["write"]["iops"] / plain["write"]["iops"] for points, plain in pairs)
        rate = statistics.median(points["write"]["iops"] for points, _ in pairs)
        rows += [[f"{title}: commits, against none",
                  f"{statistics.median(ratios):.2f}x ({ratios[0]:.2f} to {ratios[-1]:.2f}), at {rate:,.0f} pages a second", "0.9x"],
                 [f"{title}: longest pause, with and without",
                  ", ".join(f"{max(map(pause_ms, jobs)):.0f} ms" for jobs in zip(*pairs)), "50 ms"]]
    return rows


def idle_rows(s3: Any, count: int) -> list[Row]:
    """One node is the primary of all, and all three daemons count. It measures between two of a volume's hourly empty points."""
    def percent(settle_s: int, seconds: int = 100) -> float:
        time.sleep(settle_s)
        before = sum(measure.cpu_seconds(node.process.pid) for node in nodes)
        time.sleep(seconds)
        return float(100 * (sum(measure.cpu_seconds(node.process.pid) for node in nodes) - before) / seconds)

    url = s3.bucket()
    with clusters.cluster(many_rows.roomy_node, (many_rows.POOL_BYTES,) * 3) as (_, nodes), target_added(nodes[0], s3, url):
        for number in range(count):
            clusters.volume_make(nodes[0], name=f"v{number}", size_bytes=64 * MIB)
        schedule_make(nodes[0], "--all-volumes")
        wait_until(lambda: len({key.split("/points/")[0] for key in s3.keys(url) if "/points/" in key}) == count,
                   "a point of each volume", 3 * LIMIT_S, 5)
        wait_until(lambda: all(job.get("ended") for job in nodes[0].api.call("GET", "/v1/jobs")["jobs"]), "the first backups", LIMIT_S, 5)
        busy = percent(EMPTY_POINT_S + 4 * EVERY_S)
        nodes[0].oxbow("schedule", "update", "s", "--every", "0")
        wait_until(lambda: "oxbow_points_lag_seconds{" not in nodes[0].api.call("GET", "/metrics")["text"], "no more senders", LIMIT_S, 2)
        return [[f"{count} idle volumes: share of a core, with and without", f"{busy:.2f} %, {percent(90):.2f} %", "1 % more"]]


def text(is_short: bool, rounds: int, table: Callable[[Row, list[Row]], str]) -> str:
    s3_server.install()
    with s3_server.s3_running() as s3:
        url = s3.bucket()
        with clusters.cluster(pool_bytes=(6 * VOLUME_BYTES,) * 3) as (_, (node, *_)), target_added(node, s3, url) as proxy:
            for name in ("db", "plain"):
                mirror_rows.volume_make(node, name, VOLUME_BYTES, copies=mirror_rows.ALL_COPIES)
            schedule_make(node, "--volume", "db")
            wait_until(lambda: windows(node), "the first backup", LIMIT_S, 1)
            rows = standby_rows(node, s3, url, proxy, 40 if is_short else 200) + commit_rows(node, rounds)
        return table(HEADER, rows + idle_rows(s3, IDLE_VOLUMES // 10 if is_short else IDLE_VOLUMES)) + "\n"
