"""Ceph RBD on BlueStore with its settings for flash, without authentication, debug logs or a client cache. CEPH_BIN has its programs.

The image has no exclusive lock, because 16 jobs share it.
"""
import json
import os
import subprocess
import uuid

from harness import MIB
from rivals.loads import Fio
from rivals.system import System
from rivals.testbed import NODES, Machine, run, written_file

GROUPS = 32
MONITOR = NODES[1]
ADDRESS = f"[v2:{MONITOR.address}:3300]"
SETTINGS = {
    "mon_host": ADDRESS, "ms_bind_msgr1": "false", "admin_socket": "", "mon_data_avail_crit": 1,
    "auth_cluster_required": "none", "auth_service_required": "none", "auth_client_required": "none",
    "mgr_initial_modules": "status", "mgr_stats_period": 1, "mgr_tick_period": 1,
    "osd_crush_chooseleaf_type": 0, "osd_pool_default_pg_autoscale_mode": "off", "osd_class_update_on_start": "false",
    "osd_objectstore": "bluestore", "bluestore_debug_enforce_settings": "ssd",
    "bluestore_rocksdb_options_annex": "write_buffer_size=33554432",  # so that its log fits on a small disk
    "osd_recovery_sleep_hdd": 0, "osd_recovery_sleep_hybrid": 0, "osd_recovery_max_active_hdd": 10,
    "rbd_cache": "false", "rbd_default_features": 1,
    **{f"debug_{part}": "0/0" for part in ("ms", "osd", "bluestore", "bluefs", "rocksdb", "bdev", "auth", "optracker", "rbd", "objecter")}}


class Ceph(System):
    name, variables = "Ceph", ("CEPH_BIN",)
    durable = "at once"
    has_one_primary = False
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
            os.symlink(written_file(f"{disk}/block", self.space_bytes + 512 * MIB), f"{home}/osd{number}/block")
            self.call("ceph-osd", "-i", str(number), "--mkfs", "--osd-uuid", osd_id, "--no-mon-config")
        self.call("ceph", "osd", "pool", "create", "rbd", str(GROUPS))
        self.make_whole()
        self.call("rbd", "create", "db", "--size", str(self.volume_bytes // MIB))

    def call(self, program: str, *words: str) -> str:
        return run(*MONITOR.wrapper, "env", f"CEPH_CONF={self.config}", os.path.join(self.programs, program), *words)

    def daemon(self, kind: str, name: str, machine: Machine) -> subprocess.Popen:
        return self.spawn(f"{kind}{name}", machine, os.path.join(self.programs, f"ceph-{kind}"), "-c", self.config, "-f", "-i", name,
                          "--public-addr", machine.address)

    def make_whole(self) -> None:
        for number, machine in enumerate(NODES):
            if machine.name not in self.servers or self.servers[machine.name].poll() is not None:
                self.servers[machine.name] = self.daemon("osd", str(number), machine)
        self.wait(self.is_whole, "three replicas of Ceph in sync")

    def is_whole(self) -> bool:
        status = json.loads(self.call("ceph", "status", "-f", "json"))
        states = status["pgmap"].get("pgs_by_state", [])
        return bool(status["osdmap"]["num_up_osds"] == len(NODES) and [state["state_name"] for state in states] == ["active+clean"]
                    and states[0]["count"] >= GROUPS)

    def version(self) -> str:
        return self.call("ceph-osd", "--version").split()[2]

    def fio(self, machine: Machine) -> Fio:
        return Fio(machine, "--ioengine=rbd", "--clientname=admin", "--pool=rbd", "--rbdname=db", variables=[f"CEPH_CONF={self.config}"])

    def snapshot(self, name: str) -> None:
        self.call("rbd", "snap", "create", f"db@{name}")

    def victim(self, primary: bool) -> subprocess.Popen:
        self.make_whole()
        return self.servers[NODES[2].name]
