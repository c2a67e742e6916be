"""Vitastor 3 with checksums, set up for disks that have a volatile cache. VITASTOR_DIR is a built tree, with its monitor's modules."""
import json
import os
import subprocess
from typing import Any

from harness import MIB
from rivals.loads import Fio
from rivals.system import System
from rivals.testbed import NODES, Machine, run, written_file

GROUPS = 16
MONITOR = NODES[1]
ETCD, ETCD_PEER = f"http://{MONITOR.address}:2379", f"http://{MONITOR.address}:2380"


class Vitastor(System):
    name, variables = "Vitastor", ("VITASTOR_DIR",)
    durable = "after a flush"
    has_one_primary = False
    tree = os.path.abspath(os.environ.get("VITASTOR_DIR", ""))

    def start(self) -> None:
        self.config = os.path.join(self.directory, "vitastor.conf")
        with open(self.config, "w", encoding="utf-8") as file:
            json.dump({"etcd_address": ETCD, "use_rdma": False, "enable_prometheus": False}, file)
        self.spawn("etcd", MONITOR, "etcd", "--name", "m", "--data-dir", "etcd", "--max-txn-ops=100000", "--listen-client-urls", ETCD,
                   "--advertise-client-urls", ETCD, "--listen-peer-urls", ETCD_PEER, "--initial-advertise-peer-urls", ETCD_PEER,
                   "--initial-cluster", f"m={ETCD_PEER}")
        self.wait(lambda: self.put("config/global", {"immediate_commit": "none"}), "answer of Vitastor's etcd")
        self.put("config/pools", {"1": {"name": "p", "scheme": "replicated", "pg_size": 3, "pg_minsize": 2, "pg_count": GROUPS,
                                        "failure_domain": "osd"}})
        self.spawn("monitor", MONITOR, "node", os.path.join(self.tree, "mon", "mon-main.js"), "--config_path", self.config)
        for disk in self.disks:
            written_file(os.path.join(disk, "osd"), self.space_bytes + 128 * MIB)
        self.make_whole()
        self.cli("create", "db", "--size", str(self.volume_bytes), "--pool", "p")

    def put(self, key: str, value: object) -> str:
        return run(*MONITOR.wrapper, "etcdctl", "--endpoints", ETCD, "put", f"/vitastor/{key}", json.dumps(value))

    def get(self, prefix: str) -> list[Any]:
        text = run(*MONITOR.wrapper, "etcdctl", "--endpoints", ETCD, "get", "--prefix", "--print-value-only", f"/vitastor/{prefix}")
        return [json.loads(line) for line in text.splitlines() if line]

    def cli(self, *words: str) -> str:
        return run(*MONITOR.wrapper, os.path.join(self.tree, "build/src/cmd/vitastor-cli"), "--config_path", self.config, *words)

    def make_whole(self) -> None:
        running = {name for name, server in self.servers.items() if server.poll() is None}
        self.wait(lambda: len(self.get("osd/state/")) == len(running), "end of the killed OSD's lease")
        for machine, disk in zip(NODES, self.disks):
            if machine.name not in running:
                self.servers[machine.name] = self.spawn(
                    machine.name, machine, os.path.join(self.tree, "build/src/osd/vitastor-osd"), "--config_path", self.config,
                    "--osd_num", str(machine.number), "--bind_address", machine.address, "--immediate_commit", "none",
                    "--data_csum_type", "crc32c", "--csum_block_size", "4096", "--meta_format", "3", "--data_device", f"{disk}/osd",
                    "--journal_offset", "0", "--meta_offset", str(32 * MIB), "--data_offset", str(64 * MIB))
        self.wait(lambda: len(self.get("osd/state/")) == len(NODES)
                  and [group["state"] for group in self.get("pg/state/")] == [["active"]] * GROUPS, "three replicas of Vitastor in sync")

    def version(self) -> str:
        with open(os.path.join(self.tree, "mon", "package.json"), encoding="utf-8") as file:
            return str(json.load(file)["version"])

    def fio(self, machine: Machine) -> Fio:
        return Fio(machine, f"--ioengine={self.tree}/build/src/client/libfio_vitastor.so", f"--conf={self.config}", "--image=db")

    def snapshot(self, name: str) -> None:
        self.cli("snap-create", f"db@{name}")

    def victim(self, primary: bool) -> subprocess.Popen:
        self.make_whole()
        return self.servers[NODES[2].name]
