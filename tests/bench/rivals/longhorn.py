"""Longhorn's V1 engine without the revision counter, as in its default StorageClass. LONGHORN_BIN has the program `longhorn`.

fio talks to the controller's socket through fio_longhorn.c, which is compiled against FIO_DIR, the source of the installed fio.
That leaves out iSCSI and tgt, which flatters Longhorn. Its controller is always on the client's machine, so it has no far client.
"""
import json
import os
import shutil
import socket
import subprocess

from rivals.loads import Fio
from rivals.system import System
from rivals.testbed import NEAR, NODES, Machine, run

CONTROLLER, REPLICA_PORT = f"{NEAR.address}:9501", 9502
SOCKET = "/run/longhorn-db.sock"


class Longhorn(System):
    name, variables = "Longhorn", ("LONGHORN_BIN", "FIO_DIR")
    durable = "never for certain: its protocol has no flush"
    is_durable = False
    program = os.path.abspath(os.path.join(os.environ.get("LONGHORN_BIN", ""), "longhorn"))

    def start(self) -> None:
        self.engine = os.path.join(self.directory, "fio_longhorn.so")
        run("cc", "-O2", "-shared", "-fPIC", "-I", os.environ["FIO_DIR"], "-o", self.engine,
            os.path.join(os.path.dirname(__file__), "fio_longhorn.c"))
        self.sizes = ["--size", str(self.volume_bytes), "--current-size", str(self.volume_bytes)]
        replicas = [word for machine in NODES for word in ("--replica", self.replica_start(machine))]
        self.servers["controller"] = self.spawn("controller", NEAR, self.program, "controller", "db", "--listen", CONTROLLER,
                                                "--frontend", "socket", *self.sizes, "--disableRevCounter", *replicas)
        self.wait_whole()

    def cli(self, *words: str) -> str:
        return run(*NEAR.wrapper, self.program, "--url", CONTROLLER, "--volume-name", "db", *words, limit_s=300)

    def replica_start(self, machine: Machine) -> str:
        """An empty one. Returns its URL."""
        folder = os.path.join(self.disks[NODES.index(machine)], "replica")
        shutil.rmtree(folder, ignore_errors=True)
        os.mkdir(folder)
        self.servers[machine.name] = self.spawn(machine.name, machine, self.program, "--volume-name", "db", "replica", folder, "--listen",
                                                f"{machine.address}:{REPLICA_PORT}", "--size", str(self.volume_bytes),
                                                "--disableRevCounter")
        with machine.entered():
            for port in (REPLICA_PORT, REPLICA_PORT + 2):  # the second is its agent for rebuilds
                self.wait(lambda: socket.create_connection((machine.address, port)), "answer of a replica of Longhorn").close()
        return f"tcp://{machine.address}:{REPLICA_PORT}"

    def wait_whole(self) -> None:
        self.wait(lambda: os.path.exists(SOCKET) and self.cli("ls").count(" RW ") == len(NODES), "three replicas of Longhorn in sync")

    def version(self) -> str:
        return str(json.loads(run(self.program, "version", "--client-only"))["clientVersion"]["version"]).removeprefix("v")

    def fio(self, machine: Machine) -> Fio:
        return Fio(NEAR, f"--ioengine={self.engine}", f"--filename={SOCKET}")

    def snapshot(self, name: str) -> None:
        self.cli("snapshot", "create", name)

    def victim(self, primary: bool) -> subprocess.Popen:
        if primary:  # no replica can take the controller's place, so there is no need to rebuild one first
            return self.servers["controller"]
        machine = NODES[2]
        if self.servers[machine.name].poll() is not None:
            self.cli("rm-replica", f"tcp://{machine.address}:{REPLICA_PORT}")
            self.cli("add-replica", *self.sizes, self.replica_start(machine))
        self.wait_whole()
        return self.servers[machine.name]
