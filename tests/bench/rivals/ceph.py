"""Ceph RBD on BlueStore with its settings for flash, without authentication, debug logs or a client cache. CEPH_BIN has its programs.

Reads go to the nearest replica. Images have no exclusive lock, because 16 jobs share one.
"""
import json
import os
import subprocess
import uuid

from harness import MIB, expect
from rivals.loads import Fio
from rivals.system import System
from rivals.testbed import NODES, Machine, run

GROUPS = 32
MONITOR = NODES[1]
ADDRESS = f"[v2:{MONITOR.address}:3300]"
SETTINGS = {
    "mon_host": ADDRESS, "ms_bind_msgr1": "false", "admin_socket": "", "mon_data_avail_crit": 1,
    "auth_cluster_required": "none", "auth_service_required": "none", "auth_client_required": "none",
    "mgr_initial_modules": "status", "mgr_stats_period": 1, "mgr_tick_period": 1,
    "osd_crush_chooseleaf_type": 0, "osd_pool_default_pg_autoscale_mode": "off", "osd_class_update_on_start": "false",
    "osd_objectstore": "bluestore", "bluestore_debug_enforce_settings": "ssd",
    "rbd_cache": "false", "rbd_default_features": 1, "rbd_read_from_replica_policy": "localize",
    **{f"debug_{part}": "0/0" for part in ("ms", "osd", "bluestore", "bluefs", "rocksdb", "bdev", "auth", "optracker", "rbd", "objecter")}}


class Ceph(System):
    name, variables = "Ceph", ("CEPH_BIN",)
    overhead_bytes, head_bytes = 2048 * MIB, 384 * MIB
    programs = os.path.abspath(os.environ.get("CEPH_BIN", ""))

    def start(self) -> None:
        home, fsid = self.directory, str(uuid.uuid4())
        self.config = f"{home}/ceph.conf"
        settings = SETTINGS | {"fsid": fsid, "run_dir": home, "crash_dir": home, "log_file": f"{home}/$name.log",
                               "mon_cluster_log_file": f"{home}/cluster.log", "keyring": f"{home}/keyring", "mon_data": f"{home}/mon",
                               "mgr_data": f"{home}/mgr", "osd_data": f"{home}/osd$id"}
        with open(self.config, "w", encoding="utf-8") as file:
            file.write("[global]\n" + "".join(f"{key} = {value}\n" for key, value in settings.items()))
        os.mkdir(f"{home}/mgr")
        self.call("ceph-authtool", "--create-keyring", f"{home}/keyring", "--gen-key", "-n", "mon.")
        self.call("monmaptool", "--create", "--fsid", fsid, "--addv", "a", ADDRESS, f"{home}/monmap")
        self.call("ceph-mon", "--mkfs", "-i", "a", "--monmap", f"{home}/monmap")
        self.daemon("mon", "a", MONITOR)
        self.daemon("mgr", "a", MONITOR)
        for number, disk in enumerate(self.disks):
            osd_id = str(uuid.uuid4())
            self.call("ceph", "osd", "new", osd_id, str(number))
            os.mkdir(f"{home}/osd{number}")
            os.symlink(disk, f"{home}/osd{number}/block")
            self.call("ceph-osd", "-i", str(number), "--mkfs", "--osd-uuid", osd_id, "--no-mon-config")
        self.call("ceph", "osd", "pool", "create", "rbd", str(GROUPS))
        for number, machine in enumerate(NODES):
            self.servers[machine.name] = self.daemon("osd", str(number), machine)
        self.wait(self.is_whole, "three replicas of Ceph in sync")

    def call(self, program: str, *words: str) -> str:
        return run(*MONITOR.wrapper, "env", f"CEPH_CONF={self.config}", os.path.join(self.programs, program), *words)

    def daemon(self, kind: str, name: str, machine: Machine) -> subprocess.Popen:
        return self.spawn(f"{kind}{name}", machine, os.path.join(self.programs, f"ceph-{kind}"), "-c", self.config, "-f", "-i", name,
                          "--public-addr", machine.address, "--crush-location", f"root=default host={machine.name}")

    def is_whole(self) -> bool:
        status = json.loads(self.call("ceph", "status", "-f", "json"))
        states = status["pgmap"].get("pgs_by_state", [])
        return bool(status["osdmap"]["num_up_osds"] == len(NODES) and [state["state_name"] for state in states] == ["active+clean"]
                    and states[0]["count"] >= GROUPS)

    def version(self) -> str:
        return self.call("ceph-osd", "--version").split()[2]

    def create(self, volume: str, size_bytes: int) -> None:
        self.call("rbd", "create", volume, "--size", str(size_bytes // MIB))

    def snapshot(self, volume: str, name: str) -> None:
        self.call("rbd", "snap", "create", f"{volume}@{name}")

    def clone(self, snapshot: str, volume: str) -> None:
        self.call("rbd", "clone", "--rbd-default-clone-format=2", snapshot, volume)

    def delete(self, volume: str) -> None:
        self.call("rbd", "rm", volume)

    def check(self, volume: str) -> None:
        expect(self.is_whole(), "Ceph is degraded")

    def fio(self, machine: Machine, volume: str) -> Fio:
        return Fio(machine, "--ioengine=rbd", "--clientname=admin", "--pool=rbd", f"--rbdname={volume}",
                   variables=[f"CEPH_CONF={self.config}", f"CEPH_ARGS=--crush-location host={machine.name}"])

    def nbd_uri(self, volume: str) -> str:
        return self.nbd_serve("qemu-nbd", "--socket", "--persistent", "--format=raw", "--cache=none",
                              f"rbd:rbd/{volume}:conf={self.config}")
