"""SPDK as Longhorn's V2 engine uses it: a raid1 of thin logical volumes, one local and two over NVMe/TCP, without checksums or TLS.

SPDK_DIR is a built tree of Longhorn's fork. It uses no PCI device, and huge pages if enough are free.
"""
import contextlib
import json
import os
import pathlib
import signal
import socket
from collections.abc import Iterator
from typing import Any

import harness
from harness import MIB
from rivals import plan
from rivals.loads import NvmeHost
from rivals.system import System
from rivals.testbed import NEAR, NODES, Machine, run

MEMORY_MIB = 512  # of a process
PROCESSES = len(NODES) + 1  # of both forms
HUGE_PAGES = "/run/huge-pages"


def has_huge_pages() -> bool:
    counts = {line.split(":")[0]: int(line.split()[1]) for line in pathlib.Path("/proc/meminfo").read_text(encoding="ascii").splitlines()}
    return counts["HugePages_Total"] * counts["Hugepagesize"] >= PROCESSES * MEMORY_MIB * 1024


def nqn_of(name: str) -> str:
    return f"nqn.2016-06.io.spdk:{name}"


class Spdk(System):
    """A process on each node, with interrupts."""
    name, variables, tables = "SPDK", ("SPDK_DIR",), (plan.NVME,)
    unit_bytes, overhead_bytes = MIB, 64 * MIB
    program = os.path.join(os.path.abspath(os.environ.get("SPDK_DIR", "")), "build", "bin", "nvmf_tgt")
    machines = tuple(NODES)  # of each replica
    options: tuple[str, ...] = ("--interrupt-mode",)
    port = 14420

    def start(self) -> None:
        memory = ["--no-huge"]
        if has_huge_pages():
            pages = f"{HUGE_PAGES}/{type(self).__name__}"
            run("mount", "--mkdir", "-t", "hugetlbfs", "none", pages)
            memory = ["--iova-mode", "va", "--huge-dir", pages, "--huge-unlink"]
        for machine in dict.fromkeys(self.machines):
            server = self.servers[machine.name] = self.spawn(
                machine.name, machine, self.program, "--no-pci", "--disable-cpumask-locks", "--num-trace-entries", "0",
                "-m", hex(1 << min(os.sched_getaffinity(0))), "-r", self.socket(machine), "-s", str(MEMORY_MIB), *memory, *self.options)
            self.wait(lambda machine=machine: self.call(machine, "framework_wait_init"), "answer from SPDK")  # type: ignore[misc]
            os.sched_setaffinity(server.pid, os.sched_getaffinity(0))  # its reactor has pinned itself, and no other server is pinned
            # Keep-alives would expire while it is stopped.
            self.call(machine, "bdev_nvme_set_options", keep_alive_timeout_ms=0, enable_flush=not self.part.write_through)
            self.call(machine, "nvmf_create_transport", trtype="TCP")
        for index, (machine, disk) in enumerate(zip(self.machines, self.disks)):
            self.call(machine, "bdev_aio_create", name=f"disk{index}", filename=disk, block_size=4096)
            self.call(machine, "bdev_lvol_create_lvstore", bdev_name=f"disk{index}", lvs_name=f"store{index}", cluster_sz=self.unit_bytes,
                      clear_method="none")

    def socket(self, machine: Machine) -> str:
        return os.path.join(self.directory, f"{machine.name}.sock")

    def call(self, machine: Machine, method: str, **params: Any) -> Any:
        request = {"jsonrpc": "2.0", "id": 1, "method": method, **({"params": params} if params else {})}
        with socket.socket(socket.AF_UNIX) as connection:
            connection.settimeout(60)
            connection.connect(self.socket(machine))
            connection.sendall(json.dumps(request).encode())
            answer = json.loads(connection.makefile().readline())
        harness.expect("error" not in answer, f"SPDK refused {method}: {answer.get('error')}")
        return answer["result"]

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        for server in self.servers.values():
            server.send_signal(signal.SIGCONT)
        try:
            yield
        finally:
            for server in self.servers.values():
                server.send_signal(signal.SIGSTOP)

    def version(self) -> str:
        fields = self.call(NEAR, "spdk_get_version")["fields"]
        return f"{fields['major']}.{fields['minor']:02}, {'with' if has_huge_pages() else 'without'} huge pages"

    def address(self, machine: Machine) -> dict[str, str]:
        return {"trtype": "TCP", "adrfam": "IPv4", "traddr": machine.address, "trsvcid": str(self.port)}

    def export(self, machine: Machine, name: str, bdev: str) -> None:
        identity = harness.new_id()  # with the bdev's own, the same process could not attach it
        self.call(machine, "nvmf_create_subsystem", nqn=nqn_of(name), allow_any_host=True)
        self.call(machine, "nvmf_subsystem_add_ns", nqn=nqn_of(name),
                  namespace={"bdev_name": bdev, "uuid": identity, "nguid": identity.replace("-", "")})
        self.call(machine, "nvmf_subsystem_add_listener", nqn=nqn_of(name), listen_address=self.address(machine))

    def mirror(self, volume: str) -> None:
        """Serves the logical volumes of that name as one."""
        bdevs = [f"store0/{volume}"]
        for index, machine in list(enumerate(self.machines))[1:]:
            replica = f"{volume}-{index}"
            self.export(machine, replica, f"store{index}/{volume}")
            bdevs += self.call(NEAR, "bdev_nvme_attach_controller", name=replica, subnqn=nqn_of(replica), **self.address(machine))
        self.call(NEAR, "bdev_raid_create", name=volume, raid_level="raid1", base_bdevs=bdevs)
        self.export(NEAR, volume, volume)

    def create(self, volume: str, size_bytes: int) -> None:
        for index, machine in enumerate(self.machines):
            self.call(machine, "bdev_lvol_create", lvs_name=f"store{index}", lvol_name=volume, size_in_mib=size_bytes // MIB,
                      thin_provision=True, clear_method="none")  # which would make holes in the file that stands for a disk
        self.mirror(volume)

    def fill(self, volume: str, size_bytes: int) -> None:
        """It overwrites in place, so use leaves no trace."""
        self.nvme_host(NEAR, volume).fill(size_bytes)

    def snapshot(self, volume: str, name: str) -> None:
        for index, machine in enumerate(self.machines):
            self.call(machine, "bdev_lvol_snapshot", lvol_name=f"store{index}/{volume}", snapshot_name=f"{volume}@{name}")

    def clone(self, snapshot: str, volume: str) -> None:
        for index, machine in enumerate(self.machines):
            self.call(machine, "bdev_lvol_clone", snapshot_name=f"store{index}/{snapshot}", clone_name=volume)
        self.mirror(volume)

    def delete(self, volume: str) -> None:
        self.call(NEAR, "nvmf_delete_subsystem", nqn=nqn_of(volume))
        self.call(NEAR, "bdev_raid_delete", name=volume)
        for index, machine in enumerate(self.machines):
            if index:
                self.call(NEAR, "bdev_nvme_detach_controller", name=f"{volume}-{index}")
                self.call(machine, "nvmf_delete_subsystem", nqn=nqn_of(f"{volume}-{index}"))
            self.call(machine, "bdev_lvol_delete", name=f"store{index}/{volume}")

    def check(self, volume: str) -> None:
        raid = next(raid for raid in self.call(NEAR, "bdev_raid_get_bdevs", category="all") if raid["name"] == volume)
        harness.expect(raid["num_base_bdevs_discovered"] == len(NODES), f"{self.name} is degraded")

    def nvme_host(self, machine: Machine, volume: str) -> NvmeHost:
        return NvmeHost(machine, f"{NEAR.address}:{self.port}", nqn_of(volume))


class PollingSpdk(Spdk):
    """One process has all replicas, and reaches two of them over TCP, because three that poll cannot share two cores."""
    name = "SPDK, polling"
    machines, options, port = (NEAR,) * len(NODES), (), 14421
