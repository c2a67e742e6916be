"""Oxbow as `oxbow cluster init` sets it up: an etcd member on each node, the majority rule, checksums and the default times.

TLS between nodes is off, because no peer encrypts. OXBOW_OPTIONS='--cluster-tls required' turns it on.
"""
import os
import subprocess

import clusters
import harness
from harness import MIB
from rivals.loads import Client, Fio, NvmeHost
from rivals.system import System
from rivals.testbed import FAR, NEAR, NODES, SUBNETS, Machine, run, written_file

NVME_PORT, NBD_PORT = 4420, 10809


class TestbedDaemon(harness.Daemon):
    """On a machine of the testbed, with the programs of the build that is measured."""

    def __init__(self, directory: str, machine: Machine, programs: str, subnet: str) -> None:
        self.machine, self.name, self.address = machine, machine.name, f"{subnet}.{machine.number}"
        super().__init__(os.path.join(directory, machine.name), "--node", machine.name, "--no-discard",
                         "--nvme", f"tcp:{self.address}:{NVME_PORT}", "--nvme-insecure", "--nbd-insecure",
                         "--nbd", f"tcp:{self.address}:{NBD_PORT}", program=os.path.join(programs, "oxbowd"), started_by=machine.wrapper)
        self.arguments += ["--nbd", f"unix:{self.nbd}", *([] if "--cluster-tls" in harness.OPTIONS else ["--cluster-tls", "off"])]

    def command(self, *words: str) -> str:
        return run(*self.wrapper(), os.path.join(os.path.dirname(self.program), "oxbow"), "-s", self.socket, "-q", *words).strip()


class Oxbow(System):
    name, is_peer = "Oxbow", False
    durable = "near: after a flush. Far: at once"
    programs, subnet = os.path.dirname(harness.OXBOWD), SUBNETS[0]

    def start(self) -> None:
        self.nodes: list[TestbedDaemon] = []
        for machine, disk in zip(NODES, self.disks):
            pool = written_file(os.path.join(disk, "pool"), self.space_bytes + 192 * MIB)
            self.node_add(machine).command("pool", "create", pool, "--name", machine.name)
        first = self.nodes[0]
        self.wait(lambda: clusters.pools_known(first) == len(NODES), "pools of all nodes")
        self.wait(lambda: len(first.api.call("GET", "/v1/cluster")["members"]) == len(NODES), "three voters in etcd")
        first.command("volume", "create", "db", "--size", str(self.volume_bytes), "--block-size", "4096",
                      "--pools", ",".join(machine.name for machine in NODES))
        clusters.wait_healthy(first)

    def node_add(self, machine: Machine) -> TestbedDaemon:
        node = TestbedDaemon(self.directory, machine, self.programs, self.subnet)
        node.start()
        self.servers[machine.name] = node.process
        words = ["join", self.nodes[0].command("cluster", "join-token")] if self.nodes else ["init"]
        node.command("cluster", *words, "--address", node.address)
        self.nodes.append(node)
        return node

    def version(self) -> str:
        return run(self.nodes[0].program, "--version").split()[-1]

    def fio(self, machine: Machine) -> Fio:
        uri = self.nodes[0].uri("db") if machine == NEAR else f"nbd://{self.nodes[0].address}:{NBD_PORT}/db"
        return Fio(machine, "--ioengine=nbd", f"--uri={uri}")

    def nvme_host(self) -> Client:
        return NvmeHost(os.path.join(self.programs, "oxbow-bench"), "--address", f"tcp:{self.nodes[0].address}:{NVME_PORT}",
                        "--nqn", self.nodes[0].api.volume("db")["nqn"])

    def snapshot(self, name: str) -> None:
        self.nodes[0].api.snapshot_create("db", name)

    def surviving_client(self) -> Fio:
        """A daemon without a pool on the client's machine follows the primary, as the peers' client libraries do."""
        if len(self.nodes) == len(NODES):
            clusters.wait_known(self.node_add(FAR))
        return Fio(FAR, "--ioengine=nbd", f"--uri={self.nodes[-1].uri('db')}")

    def victim(self, primary: bool) -> subprocess.Popen:
        for node in self.nodes:
            if node.process.poll() is not None:
                node.start()
                self.servers[node.name] = node.process
        nodes = self.nodes[:len(NODES)]
        serving = self.wait(lambda: next((node for node in nodes if clusters.serves(node) and clusters.is_healthy(node)), None),
                            "three replicas in sync")
        return next(node.process for node in nodes if (node is serving) == primary)


class Trial(Oxbow):
    """Another build beside this one, to try a change."""
    name, variables = "trial build", ("OXBOW_TRIAL_BIN",)
    programs, subnet = os.path.abspath(os.environ.get("OXBOW_TRIAL_BIN", "")), SUBNETS[1]
