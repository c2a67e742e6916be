"""SPDK as a peer: its NVMe/TCP target, and its client for any target. $SPDK_DIR names a built tree.

Both use only loopback and the files that they are given, and no PCI device. They use huge pages if enough are free.
"""
import contextlib
import json
import os
import re
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator
from typing import Any, NamedTuple

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import harness  # noqa: E402
from frontend_rows import Row  # noqa: E402
from harness import MIB  # noqa: E402

DIRECTORY = os.environ.get("SPDK_DIR", "")
TARGET = os.path.join(DIRECTORY, "build", "bin", "nvmf_tgt")
CLIENT = os.path.join(DIRECTORY, "build", "bin", "spdk_nvme_perf")
TARGET_MIB, CLIENT_MIB = 2048, 128
HOST_NQN = "nqn.2014-08.org.nvmexpress:uuid:6f78626f-7762-4e63-8800-000000000001"


class Address(NamedTuple):
    host: str
    port: int
    nqn: str


def missing() -> str | None:
    """The program that $SPDK_DIR lacks."""
    return next((path for path in (TARGET, CLIENT) if DIRECTORY and not os.access(path, os.X_OK)), None)


def has_huge_pages() -> bool:
    with open("/proc/meminfo", encoding="ascii") as memory, open("/proc/mounts", encoding="utf-8") as mounts:
        counts = {line.split(":")[0]: int(line.split()[1]) for line in memory}
        return " hugetlbfs " in mounts.read() and counts["HugePages_Free"] * counts["Hugepagesize"] >= (TARGET_MIB + CLIENT_MIB) * 1024


class Target:
    """It polls, so it is stopped except inside running(): it would take the core from the server that is being measured."""

    def __init__(self, directory: str, core: int, client_core: int) -> None:
        self.directory, self.client_core = directory, client_core
        self.socket = os.path.join(directory, "spdk.sock")
        self.port = harness.free_port()
        self.uses_huge_pages = has_huge_pages()
        self.memory = ["--iova-mode", "va"] if self.uses_huge_pages else ["--no-huge"]
        self.environment = {**os.environ, "XDG_RUNTIME_DIR": directory, "RUNTIME_DIRECTORY": directory}
        command = [TARGET, "--no-pci", "--disable-cpumask-locks", "--num-trace-entries", "0", "-m", hex(1 << core), "-r", self.socket,
                   "-s", str(TARGET_MIB), *self.memory]
        self.log = os.path.join(directory, "spdk.log")
        with open(self.log, "wb") as log:
            self.process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, env=self.environment)

    def close(self) -> None:
        self.process.kill()
        self.process.wait()

    def is_listening(self) -> bool:
        if self.process.poll() is not None:
            with open(self.log, encoding="utf-8", errors="replace") as log:
                raise harness.Broken(f"{TARGET} ended:\n{log.read()}")
        with socket.socket(socket.AF_UNIX) as probe:
            return probe.connect_ex(self.socket) == 0

    def call(self, method: str, **params: Any) -> Any:
        request = {"jsonrpc": "2.0", "id": 1, "method": method, **({"params": params} if params else {})}
        with socket.socket(socket.AF_UNIX) as connection:
            connection.settimeout(60)
            connection.connect(self.socket)
            connection.sendall(json.dumps(request).encode())
            answer = json.loads(connection.makefile().readline())
        harness.expect("error" not in answer, f"SPDK refused {method}: {answer.get('error')}")
        return answer["result"]

    def prepare(self) -> str:
        """Returns its version."""
        harness.wait_until(self.is_listening, "answer from SPDK", 60, every_s=0.05)
        self.call("framework_wait_init")
        self.call("bdev_nvme_set_options", keep_alive_timeout_ms=0)  # they would expire while it is stopped
        self.call("nvmf_create_transport", trtype="TCP", max_queue_depth=256)
        return str(self.call("spdk_get_version")["version"])

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        self.process.send_signal(signal.SIGCONT)
        try:
            yield
        finally:
            self.process.send_signal(signal.SIGSTOP)

    def export(self, name: str, bdev: str) -> Address:
        nqn = f"nqn.2016-06.io.spdk:{name}"
        self.call("nvmf_create_subsystem", nqn=nqn, allow_any_host=True)
        identity = harness.new_id()  # with the bdev's own, this process could not attach it
        self.call("nvmf_subsystem_add_ns", nqn=nqn, namespace={"bdev_name": bdev, "uuid": identity, "nguid": identity.replace("-", "")})
        self.call("nvmf_subsystem_add_listener", nqn=nqn,
                  listen_address={"trtype": "TCP", "adrfam": "IPv4", "traddr": "127.0.0.1", "trsvcid": str(self.port)})
        return Address("127.0.0.1", self.port, nqn)

    def logical_volume(self, name: str, size_bytes: int, in_memory: bool) -> str:
        """A thin one, in a store of its own."""
        store_bytes = size_bytes + 16 * MIB
        if in_memory:
            self.call("bdev_malloc_create", name=name, block_size=512, num_blocks=store_bytes // 512)
        else:
            with open(os.path.join(self.directory, name), "wb") as file:
                file.truncate(store_bytes)
            self.call("bdev_aio_create", name=name, filename=file.name, block_size=512)
        self.call("bdev_lvol_create_lvstore", bdev_name=name, lvs_name=name, cluster_sz=MIB, clear_method="none")
        return str(self.call("bdev_lvol_create", lvs_name=name, lvol_name="vol", size_in_mib=size_bytes // MIB, thin_provision=True))

    def volume(self, size_bytes: int, in_memory: bool, replicas: int) -> Address:
        """Several replicas are a raid1 of one local volume and others over NVMe/TCP, as on a primary. All are in this process,
        because processes that poll cannot share a core."""
        name = f"{'memory' if in_memory else 'file'}{replicas}"
        bdevs = [self.logical_volume(f"{name}-{index}", size_bytes, in_memory) for index in range(replicas)]
        for index in range(1, replicas):
            remote = self.export(f"{name}-{index}", bdevs[index])
            bdevs[index] = self.call("bdev_nvme_attach_controller", name=f"{name}-remote{index}", trtype="TCP", adrfam="IPv4",
                                     traddr=remote.host, trsvcid=str(remote.port), subnqn=remote.nqn)[0]
        if replicas > 1:
            self.call("bdev_raid_create", name=name, raid_level="raid1", base_bdevs=bdevs)
        address = self.export(name, name if replicas > 1 else bdevs[0])
        self.load(address, Row("fill", "write", 131072, 4), 60, "--number-ios", str(size_bytes // 131072))
        return address

    def load(self, address: Address, row: Row, seconds: int, *more: str) -> float:
        """The IOPS that SPDK's client gets from any target."""
        transport = f"trtype:TCP adrfam:IPv4 traddr:{address.host} trsvcid:{address.port} subnqn:{address.nqn} hostnqn:{HOST_NQN}"
        command = [CLIENT, "-r", transport, "-c", hex(1 << self.client_core), "-s", str(CLIENT_MIB), *self.memory, "-w", row.rw,
                   "-o", str(row.block_bytes), "-q", str(row.depth), "-t", str(seconds), "--io-queue-size", "256", *more]
        done = subprocess.run(command, capture_output=True, text=True, timeout=seconds + 60, env=self.environment, check=False)
        total = re.search(r"^Total\s*:\s*([\d.]+)", done.stdout, re.MULTILINE)
        if done.returncode != 0 or not total:
            raise harness.Broken(f"{' '.join(command)}\n{done.stdout}{done.stderr}")
        return float(total[1])
