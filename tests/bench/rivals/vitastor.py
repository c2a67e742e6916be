"""Vitastor 3 with checksums and local reads. VITASTOR_DIR is a built tree, with its monitor's modules."""
import json
import os
from typing import Any

from harness import KIB, MIB, expect
from rivals.loads import Fio
from rivals.system import System
from rivals.testbed import MACHINES, NEAR, NODES, Machine, run

GROUPS = 16
MONITOR = NODES[1]
ETCD, ETCD_PEER = f"http://{MONITOR.address}:2379", f"http://{MONITOR.address}:2380"
# What `vitastor-disk prepare` chooses for each kind of disk.
WRITE_BACK = ("--immediate_commit", "none", "--meta_offset", str(128 * MIB), "--min_flusher_count", "32", "--max_flusher_count", "256",
              "--autosync_writes", "512")
WRITE_THROUGH = ("--immediate_commit", "all", "--meta_offset", str(32 * MIB), "--disable_data_fsync", "1")


class Vitastor(System):
    name, variables = "Vitastor", ("VITASTOR_DIR",)
    unit_bytes, overhead_bytes = 128 * KIB, 384 * MIB
    head_bytes = overhead_bytes
    tree = os.path.abspath(os.environ.get("VITASTOR_DIR", ""))

    def start(self) -> None:
        for machine in MACHINES:
            with open(self.config(machine), "w", encoding="utf-8") as file:
                json.dump({"etcd_address": ETCD, "use_rdma": False, "enable_prometheus": False, "hostname": machine.name}, file)
        self.spawn("etcd", MONITOR, "etcd", "--name", "m", "--data-dir", "etcd", "--max-txn-ops=100000", "--listen-client-urls", ETCD,
                   "--advertise-client-urls", ETCD, "--listen-peer-urls", ETCD_PEER, "--initial-advertise-peer-urls", ETCD_PEER,
                   "--initial-cluster", f"m={ETCD_PEER}")
        # nbdkit_vitastor.c answers no pings while it is idle.
        settings = {"immediate_commit": "all" if self.part.write_through else "none", "osd_idle_timeout": 86400, "etcd_report_interval": 30}
        self.wait(lambda: self.put("config/global", settings), "answer of Vitastor's etcd")
        self.put("config/pools", {"1": {"name": "p", "scheme": "replicated", "pg_size": 3, "pg_minsize": 2, "pg_count": GROUPS,
                                        "failure_domain": "host", "local_reads": "nearest"}})
        self.spawn("monitor", MONITOR, "node", os.path.join(self.tree, "mon", "mon-main.js"), "--config_path", self.config(MONITOR))
        for machine, disk in zip(NODES, self.disks):
            self.servers[machine.name] = self.spawn(
                machine.name, machine, "unshare", "--uts", "sh", "-c", 'hostname "$0" && exec "$@"', machine.name,  # for local reads
                os.path.join(self.tree, "build/src/osd/vitastor-osd"), "--config_path", self.config(machine),
                "--osd_num", str(machine.number), "--bind_address", machine.address,
                *(WRITE_THROUGH if self.part.write_through else WRITE_BACK),
                "--data_csum_type", "crc32c", "--csum_block_size", "4096", "--meta_format", "3", "--data_device", disk,
                "--journal_offset", "0", "--data_offset", str(self.overhead_bytes))
        self.wait(self.is_whole, "three replicas of Vitastor in sync")

    def config(self, machine: Machine) -> str:
        return os.path.join(self.directory, f"{machine.name}.conf")

    def put(self, key: str, value: object) -> str:
        return run(*MONITOR.wrapper, "etcdctl", "--endpoints", ETCD, "put", f"/vitastor/{key}", json.dumps(value))

    def get(self, prefix: str) -> list[Any]:
        text = run(*MONITOR.wrapper, "etcdctl", "--endpoints", ETCD, "get", "--prefix", "--print-value-only", f"/vitastor/{prefix}")
        return [json.loads(line) for line in text.splitlines() if line]

    def cli(self, *words: str) -> str:
        return run(*MONITOR.wrapper, os.path.join(self.tree, "build/src/cmd/vitastor-cli"), "--config_path", self.config(MONITOR), *words)

    def is_whole(self) -> bool:
        return [(group["state"], len(group["peers"])) for group in self.get("pg/state/")] == [(["active"], len(NODES))] * GROUPS

    def version(self) -> str:
        with open(os.path.join(self.tree, "mon", "package.json"), encoding="utf-8") as file:
            return str(json.load(file)["version"])

    def create(self, volume: str, size_bytes: int) -> None:
        self.cli("create", volume, "--size", str(size_bytes), "--pool", "p")

    def snapshot(self, volume: str, name: str) -> None:
        self.cli("snap-create", f"{volume}@{name}")

    def clone(self, snapshot: str, volume: str) -> None:
        self.cli("create", volume, "--parent", snapshot, "--pool", "p")

    def delete(self, volume: str) -> None:
        self.cli("rm", volume)

    def check(self, volume: str) -> None:
        expect(self.is_whole(), "Vitastor is degraded")

    def fio(self, machine: Machine, volume: str) -> Fio:
        return Fio(machine, f"--ioengine={self.tree}/build/src/client/libfio_vitastor.so", f"--conf={self.config(machine)}",
                   f"--image={volume}")

    def nbd_uri(self, volume: str) -> str:
        plugin, libraries = os.path.join(self.directory, "plugin.so"), f"{self.tree}/build/src/client"
        run("cc", "-O2", "-shared", "-fPIC", f"-I{self.tree}/src/client", "-o", plugin,
            os.path.join(os.path.dirname(__file__), "nbdkit_vitastor.c"), f"-L{libraries}", f"-Wl,-rpath,{libraries}",
            "-lvitastor_client")
        return self.nbd_serve("nbdkit", "--unix", "--foreground", "--filter=blocksize", plugin,
                              f"config={self.config(NEAR)}", f"image={volume}", "minblock=4096")
