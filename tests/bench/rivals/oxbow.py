"""Oxbow as `oxbow cluster init` sets it up: an etcd member on each node, TLS between nodes, checksums and the default times."""
import os

import clusters
import harness
from harness import MIB
from rivals import plan
from rivals.loads import NVME_PORT, PROGRAMS, Fio, NvmeHost
from rivals.system import System
from rivals.testbed import NEAR, NODES, SUBNETS, Machine, run

NBD_PORT = 10809


class TestbedDaemon(harness.Daemon):
    """On a machine of the testbed, with the programs of the build that is measured."""

    def __init__(self, directory: str, machine: Machine, programs: str, subnet: str, reactors: int) -> None:
        self.machine, self.name, self.address = machine, machine.name, f"{subnet}.{machine.number}"
        home = os.path.join(directory, machine.name)
        super().__init__(home, "--node", machine.name, *(("--reactors", str(reactors)) if reactors else ()),
                         "--no-discard",  # which would make holes in the file that stands for a disk
                         "--nvme", f"tcp:{self.address}:{NVME_PORT}", "--nvme-insecure",
                         "--nbd", f"unix:{home}/data/nbd.sock", "--nbd", f"tcp:{self.address}:{NBD_PORT}", "--nbd-insecure",
                         program=os.path.join(programs, "oxbowd"), started_by=[*machine.wrapper, *harness.local_host_wrapper(home)])

    def command(self, *words: str) -> str:
        return run(*self.machine.wrapper, os.path.join(os.path.dirname(self.program), "oxbow"), "-s", self.socket, "-q", *words).strip()


class Oxbow(System):
    name = "Oxbow"
    tables = tuple(plan.TABLES)
    overhead_bytes = 512 * MIB
    programs, subnet = PROGRAMS, SUBNETS[0]

    def start(self) -> None:
        self.nodes: list[TestbedDaemon] = []
        for machine, disk in zip(NODES, self.disks):
            self.node_add(machine).command("pool", "create", disk, "--force", "--name", machine.name)
        first = self.nodes[0]
        self.wait(lambda: clusters.pools_known(first) == len(NODES), "pools of all nodes")
        self.wait(lambda: len(first.api.call("GET", "/v1/cluster")["members"]) == len(NODES), "three voters in etcd")

    def node_add(self, machine: Machine) -> TestbedDaemon:
        node = TestbedDaemon(self.directory, machine, self.programs, self.subnet, self.part.reactors)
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
        if "--writers" in self.nodes[0].command("volume", "set", "--help"):  # 0.5.0 admits any number
            self.nodes[0].command("volume", "set", volume, "--writers", "many")  # a far fio never says that it leaves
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
        uri = self.nbd_uri(volume) if machine == NEAR else f"nbd://{self.nodes[0].address}:{NBD_PORT}/{volume}"
        return Fio(machine, "--ioengine=nbd", f"--uri={uri}")

    def nvme_host(self, machine: Machine, volume: str) -> NvmeHost:
        return NvmeHost(machine, f"{self.nodes[0].address}:{NVME_PORT}", self.nodes[0].api.volume(volume)["nqn"])

    def nbd_uri(self, volume: str) -> str:
        return str(self.nodes[0].uri(volume))


class Released(Oxbow):
    """The previous release."""
    name, variables = plan.RELEASED, ("OXBOW_0_5_0_BIN",)
    programs, subnet = os.path.abspath(os.environ.get("OXBOW_0_5_0_BIN", "")), SUBNETS[1]


class Trial(Oxbow):
    """Another build beside this one, to try a change."""
    name, variables = "trial build", ("OXBOW_TRIAL_BIN",)
    programs, subnet = os.path.abspath(os.environ.get("OXBOW_TRIAL_BIN", "")), SUBNETS[2]
