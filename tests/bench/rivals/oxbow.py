"""Oxbow as `oxbow cluster init` sets it up: an etcd member on each node, TLS between nodes, checksums and the default times."""
import os

import clusters
import harness
from harness import MIB
from rivals.loads import Client, Fio, NvmeHost
from rivals.system import System
from rivals.testbed import NEAR, NODES, SUBNETS, Machine, run

NVME_PORT = 4420
SHIPPED = os.path.join(harness.ROOT, "build", "shipped", "cmd")


class TestbedDaemon(harness.Daemon):
    """On a machine of the testbed, with the programs of the build that is measured."""

    def __init__(self, directory: str, machine: Machine, programs: str, subnet: str) -> None:
        self.machine, self.name, self.address = machine, machine.name, f"{subnet}.{machine.number}"
        super().__init__(os.path.join(directory, machine.name), "--node", machine.name,
                         "--no-discard",  # which would make holes in the file that stands for a disk
                         "--nvme", f"tcp:{self.address}:{NVME_PORT}", "--nvme-insecure",
                         program=os.path.join(programs, "oxbowd"), started_by=machine.wrapper)

    def command(self, *words: str) -> str:
        return run(*self.wrapper(), os.path.join(os.path.dirname(self.program), "oxbow"), "-s", self.socket, "-q", *words).strip()


class Oxbow(System):
    name, is_peer = "Oxbow", False
    overhead_bytes = 512 * MIB
    programs, subnet = SHIPPED, SUBNETS[0]

    def start(self) -> None:
        self.nodes: list[TestbedDaemon] = []
        for machine, disk in zip(NODES, self.disks):
            self.node_add(machine).command("pool", "create", disk, "--force", "--name", machine.name)
        first = self.nodes[0]
        self.wait(lambda: clusters.pools_known(first) == len(NODES), "pools of all nodes")
        self.wait(lambda: len(first.api.call("GET", "/v1/cluster")["members"]) == len(NODES), "three voters in etcd")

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

    def create(self, volume: str, size_bytes: int) -> None:
        self.nodes[0].command("volume", "create", volume, "--size", str(size_bytes), "--block-size", "4096",
                              "--pools", ",".join(machine.name for machine in NODES), "--min-in-sync", "2")
        clusters.wait_healthy(self.nodes[0], name=volume)

    def snapshot(self, volume: str, name: str) -> None:
        self.nodes[0].api.snapshot_create(volume, name)

    def clone(self, snapshot: str, volume: str) -> None:
        self.nodes[0].command("volume", "clone", snapshot, volume)
        clusters.wait_healthy(self.nodes[0], name=volume)

    def delete(self, volume: str) -> None:
        self.nodes[0].command("volume", "delete", volume, "--yes", "--purge", "--wait")

    def check(self, volume: str) -> None:
        harness.expect(clusters.serves(self.nodes[0], volume) and clusters.is_healthy(self.nodes[0], volume),
                       f"{volume} is degraded, or its primary has moved")

    def fio(self, machine: Machine, volume: str) -> Fio:
        assert machine == NEAR
        return Fio(machine, "--ioengine=nbd", f"--uri={self.nbd_uri(volume)}")

    def nvme_host(self, volume: str) -> Client:
        return NvmeHost(os.path.join(SHIPPED, "oxbow-bench"), "--address", f"tcp:{self.nodes[0].address}:{NVME_PORT}",
                        "--nqn", self.nodes[0].api.volume(volume)["nqn"])

    def nbd_uri(self, volume: str) -> str:
        return str(self.nodes[0].uri(volume))


class Released(Oxbow):
    """The previous release."""
    name, variables = "0.5.0", ("OXBOW_0_5_0_BIN",)
    programs, subnet = os.path.abspath(os.environ.get("OXBOW_0_5_0_BIN", "")), SUBNETS[1]


class Trial(Oxbow):
    """Another build beside this one, to try a change."""
    name, variables = "trial build", ("OXBOW_TRIAL_BIN",)
    programs, subnet = os.path.abspath(os.environ.get("OXBOW_TRIAL_BIN", "")), SUBNETS[2]
