"""What must not keep growing in the stability run, and the Prometheus that reports most of it."""
import collections
import json
import os
import pathlib
import statistics
import subprocess
import time
import urllib.parse
import urllib.request

import harness
from everything.hosts import run
from harness import MIB, expect

SAMPLES_MIN = 16
RECORDS_MAX = {"job": 500, "reap": 4096}  # these may grow up to their bounds: JOBS_ENDED_MAX and REAP_DEPARTED_MAX
BLANK_BYTES = 8  # a target's old log records stay as blanks (B1)
PROCESS_METRICS = {"memory": "process_resident_memory_bytes", "descriptors": "process_open_fds", "threads": "process_threads"}
# By how much the lowest value must rise from each quarter of a series to the next.
SLACK = {"memory": 2 * MIB, "descriptors": 2, "threads": 0, "pool space": 16 * MIB, "layers": 4, "records": 8, "target space": 32 * MIB,
         "target objects": 24, "data directory": 4 * MIB}
# The run's own faults raise these, and they last for minutes.
LASTING_ALERTS = {"OxbowRestartsOften", "OxbowViewChangesOften", "OxbowVolumeErrors", "OxbowVolumeSlow"}


def keeps_growing(values, slack):
    """The first quarter is left out, because caches and retention fill up in it.
    A fault can make one sample low, so the last quarter must also stay above what was usual in the second."""
    if len(values) < SAMPLES_MIN:
        return False
    second, third, fourth = (min(values[len(values) * i // 4 : len(values) * (i + 1) // 4]) for i in (1, 2, 3))
    usual = statistics.median(values[len(values) // 4 : len(values) // 2])
    return second + slack < third and third + slack < fourth and usual < fourth


def memory_keeps_growing(values):
    """Bounded caches take an hour to fill: sessions with the target, SQLite's pages, events and the volumes' graphs.
    So memory must still be rising at the end, at half the least rate that keeps_growing notices."""
    if not keeps_growing(values, SLACK["memory"]):
        return False
    seventh, eighth = (min(values[len(values) * i // 8 : len(values) * (i + 1) // 8]) for i in (6, 7))
    return seventh + SLACK["memory"] / 4 < eighth


class Monitor:
    """Prometheus scrapes every node's API over TLS, and evaluates the chart's alerts."""

    def __init__(self, world):
        self.world, self.folder, self.port = world, pathlib.Path(world.directory, "prometheus"), harness.free_port()
        self.series = collections.defaultdict(list)  # by (kind, whose)
        self.sampled_s = time.monotonic()
        self.folder.mkdir()
        (self.folder / "token").write_text(world.oxbow("-q", "token", "create", "prometheus", "--role", "read"))
        (self.folder / "ca.pem").write_bytes(pathlib.Path(world.servers[0].data_dir, "etcd/ca.pem").read_bytes())
        scrape = {"job_name": "oxbow", "scheme": "https", "authorization": {"credentials_file": "token"},
                  "tls_config": {"ca_file": "ca.pem"}, "file_sd_configs": [{"files": ["targets.json"]}]}
        (self.folder / "config.yml").write_text(json.dumps({
            "global": {"scrape_interval": "15s", "evaluation_interval": "15s"}, "scrape_configs": [scrape],
            "rule_files": [f"{harness.ROOT}/deploy/helm/oxbow/files/oxbow-alerts.yml"]}))
        self.targets_write()
        with pathlib.Path(world.directory, "prometheus.log").open("wb") as log:
            subprocess.Popen(["prometheus", f"--config.file={self.folder}/config.yml", f"--storage.tsdb.path={self.folder}/data",
                              f"--web.listen-address=127.0.0.1:{self.port}"], stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def hosts(self):
        return {f"{host.address}:4422": host.name for host in (*self.world.servers, self.world.guest)}

    def targets_write(self):
        (self.folder / "targets.new").write_text(json.dumps([{"targets": list(self.hosts())}]))
        os.replace(self.folder / "targets.new", self.folder / "targets.json")

    def query(self, expression):
        """[(labels, value)], or nothing while Prometheus starts."""
        address = f"http://127.0.0.1:{self.port}/api/v1/query?{urllib.parse.urlencode({'query': expression})}"
        try:
            with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(address, timeout=60) as reply:
                return [(item["metric"], float(item["value"][1])) for item in json.load(reply)["data"]["result"]]
        except OSError:
            return []

    def by_host(self, expression):
        hosts = self.hosts()
        return {hosts[labels["instance"]]: value for labels, value in self.query(expression) if labels["instance"] in hosts}

    def alarms(self):
        alerts = {labels["alertname"] for labels, _ in self.query('ALERTS{alertstate="firing"}')} - LASTING_ALERTS
        if alerts:
            self.world.note(f"alerts: {sorted(alerts)}")
        return alerts

    def sample(self):
        """The cluster is healthy."""
        world, found = self.world, {}
        self.targets_write()
        world.wait(lambda: len(self.by_host("up == 1")) == len(self.hosts()), "scrape of every node")
        world.wait(lambda: not self.alarms(), "end of all alerts")
        started = self.by_host("process_start_time_seconds")
        round_s, self.sampled_s = time.monotonic() - self.sampled_s, time.monotonic()
        for kind, metric in PROCESS_METRICS.items():
            # A round ends just after a scheduled backup, while others still hold dozens of descriptors and threads.
            lowest = self.by_host(f"min_over_time({metric}[{round_s + 1:.0f}s]) or {metric}")
            expect(len(lowest) == len(self.hosts()), f"Prometheus has {metric} only of {sorted(lowest)}")
            found |= {(kind, f"{name} since {started.get(name, 0):.0f}"): value for name, value in lowest.items()}
        status = pathlib.Path(f"/proc/{world.far.process.pid}/statm").read_text()
        found["memory", "far"] = int(status.split()[1]) * os.sysconf("SC_PAGE_SIZE")
        found["descriptors", "far"] = len(os.listdir(f"/proc/{world.far.process.pid}/fd"))
        found["pool space", "fullest"] = max(self.by_host("oxbow_pool_data_bytes + oxbow_pool_metadata_bytes").values())
        found["layers", "most"] = max(self.by_host("oxbow_pool_layers").values())
        space = world.far.api.space()
        found["pool space", "far"] = space["data_bytes"] + space["metadata_bytes"]
        objects = world.s3.keys(world.bucket)
        found["target space", "all"] = sum(objects.values())
        found["target objects", "all"] = sum(size != BLANK_BYTES for size in objects.values())
        for server in (*world.servers, world.far):
            found["data directory", server.name] = sum(file.stat().st_blocks * 512 for file in pathlib.Path(server.data_dir).glob("*"))
        for kind, count in world.wait(self.records, "list of etcd's keys").items():
            found["records", kind] = max(count, RECORDS_MAX.get(kind, 0))
        world.note(f"sample: {', '.join(f'{kind} {whose}: {value:.0f}' for (kind, whose), value in found.items())}")
        for (kind, whose), value in found.items():
            self.series[kind, whose].append(value)

    def records(self):
        """How many keys etcd has of each kind."""
        etcd, endpoints = f"{self.world.servers[0].data_dir}/etcd", ",".join(f"https://{s.address}:4423" for s in self.world.servers)
        try:
            keys = run("etcdctl", f"--endpoints={endpoints}", f"--cacert={etcd}/ca.pem", f"--cert={etcd}/node.pem",
                       f"--key={etcd}/node.pem", "get", "", "--from-key", "--keys-only").split()
        except harness.Broken as why:
            self.world.note(str(why))
            return None
        return collections.Counter(key.split("/")[1] for key in keys)

    def growth_check(self):
        growing = [f"{kind} ({whose}) from {values[len(values) // 4]:.0f} to {values[-1]:.0f}"
                   for (kind, whose), values in self.series.items()
                   if (memory_keeps_growing(values) if kind == "memory" else keeps_growing(values, SLACK[kind]))]
        expect(not growing, f"keeps growing: {'; '.join(growing)}")
