"""The web console with many volumes: how soon it shows them, how large it is, and what ten open ones cost."""
import json
import os
import statistics
import subprocess
import sys
import time
import urllib.request

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
import harness  # noqa: E402
import many_rows  # noqa: E402
import measure  # noqa: E402

FILES = ("", "console.js", "console.css", "icon.svg")
LOAD_S = 2


class Browser:
    """console/tests/bench.ts, which answers each line with a line of JSON."""

    def __init__(self, link):
        command = [os.path.join(harness.ROOT, "scripts", "console"), "run", "bench", link]
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, bufsize=1)

    def ask(self, line):
        print(line, file=self.process.stdin)
        answer = self.process.stdout.readline()
        harness.expect(answer.startswith("{"), f"the browser failed at '{line}': {answer}")
        return json.loads(answer)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.process.stdin.close()
        self.process.wait(60)


def compressed_bytes(url):
    direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    return sum(len(direct.open(urllib.request.Request(url + name, headers={"Accept-Encoding": "gzip"})).read()) for name in FILES)


def io_thread_percent(node, seconds):
    """The first thread of the process is the control reactor. I/O pauses while it runs."""
    def used_s():
        with open(f"/proc/{node.process.pid}/task/{node.process.pid}/schedstat", encoding="ascii") as stat:
            return int(stat.read().split()[0]) / 1e9
    before = used_s()
    time.sleep(seconds)
    return 100 * (used_s() - before) / seconds


def text(short, table):
    # The window covers the time for which the cluster's health is shared, so that it includes one census.
    count, window_s, runs = (100, 4, 1) if short else (5000, 50, 4)
    with clusters.cluster(many_rows.roomy_node, (many_rows.POOL_BYTES,) * clusters.NODES, tcp_api=True) as (_, nodes):
        first = nodes[0]
        ids = many_rows.make(nodes, 0, count)
        many_rows.until_well(nodes, count)
        measure.fio(first.uri("v0"), "write", "1M", 4, 0, many_rows.VOLUME_BYTES)
        time.sleep(0 if short else many_rows.SETTLED_S)

        def iops():
            return [measure.fio(first.uri("v0"), "randread", "4k", 32, LOAD_S, many_rows.VOLUME_BYTES)["iops"] for _ in range(runs)]

        link = first.oxbow("ui")["link"]
        size_bytes = compressed_bytes(link.partition("#")[0])
        with Browser(link) as browser:
            times = browser.ask(f"time {count}")
            without, idle = iops(), io_thread_percent(first, window_s / 5)
            browser.ask(f"open {ids[0]}")
            watched = io_thread_percent(first, window_s)
            beside = iops() + iops()
            browser.ask("close")
            without += iops()

    def spread(values, unit):
        return f"{statistics.median(values):,.0f} {unit} ({min(values):,.0f}–{max(values):,.0f})"

    rows = [["the list of volumes, from an empty browser cache", spread(times["volumes"], "ms"), "1 s"],
            ["the overview, likewise; the slowest had to ask every node", spread(times["overview"], "ms"), "1 s"],
            ["a search, from typing to the row", spread(times["search"], "ms"), "200 ms"],
            ["size, compressed", f"{size_bytes / 1000:.0f} KB", "200 KB"],
            ["ten open consoles: their share of the control reactor's time", f"{watched - idle:.1f} %", "2 %"],
            ["4 KiB random reads with them, against without", f"{statistics.median(beside) / statistics.median(without):.2f}x", "0.98x"]]
    return f"""## The web console

Three daemons hold {count:,} volumes of three replicas. Headless Chromium runs on the same machine, and times are medians with their range.
All ten consoles use one daemon, and between them show all six pages. That daemon also serves the reads, over NBD at depth 32.
The browser competes with the reads for processors. Runs of {LOAD_S} s without consoles gave {spread(without, "IOPS")}.

{table(["", "measured", "goal"], rows)}
"""
