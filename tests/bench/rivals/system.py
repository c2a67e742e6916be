"""What the comparison needs of a block store: thin volumes with a replica on each of the three nodes."""
import contextlib
import os
import pathlib
import signal
import subprocess
from collections.abc import Callable, Sequence
from typing import Any

import harness
from rivals import loads, plan, testbed
from rivals.loads import Fio, NvmeHost

FAILURES = (harness.Broken, harness.Gone, harness.Refused, OSError, subprocess.SubprocessError)


class System:
    name = ""
    variables: Sequence[str] = ()  # it is left out unless all are set
    tables: Sequence[str] = (plan.FIO,)  # in which it has a column
    unit_bytes = 64 * harness.KIB  # what a small first write may allocate
    overhead_bytes = 0  # of each disk, for journals and metadata
    head_bytes = 4 * harness.MIB  # at the start of a disk, must be zero

    def __init__(self, directory: str, part: plan.Part) -> None:
        """`directory` takes logs and monitors' data."""
        self.directory, self.part = os.path.join(directory, type(self).__name__.lower()), part
        self.disks: list[str] = []  # one for each node, before the start
        self.servers: dict[str, subprocess.Popen] = {}  # the processes that requests pass through, with the primary first
        self.spawned: dict[str, subprocess.Popen] = {}
        os.mkdir(self.directory)

    def start(self) -> None:
        """Returns when a volume can have three replicas."""
        raise NotImplementedError

    def version(self) -> str:
        raise NotImplementedError

    def create(self, volume: str, size_bytes: int) -> None:
        raise NotImplementedError

    def fill(self, volume: str, size_bytes: int) -> None:
        """Makes it a used volume."""
        client = self.fio(testbed.NEAR, volume)
        client.fill(size_bytes)
        overwrites = loads.WRITE_32._replace(requests=size_bytes // loads.WRITE_32.block_bytes * plan.USED_PERCENT // 100)
        client.measure(overwrites, size_bytes, 600)

    def running(self) -> contextlib.AbstractContextManager[object]:
        """Around every use, for a system that takes CPU time even when it is idle."""
        return contextlib.nullcontext()

    def snapshot(self, volume: str, name: str) -> None:
        raise NotImplementedError

    def clone(self, snapshot: str, volume: str) -> None:
        """Of VOLUME@NAME."""
        raise NotImplementedError

    def delete(self, volume: str) -> None:
        raise NotImplementedError

    def check(self, volume: str) -> None:
        """Raises unless three replicas are in sync: two would be faster."""
        raise NotImplementedError

    def fio(self, machine: testbed.Machine, volume: str) -> Fio:
        raise NotImplementedError

    def nvme_host(self, machine: testbed.Machine, volume: str) -> NvmeHost:
        raise NotImplementedError

    def nbd_uri(self, volume: str) -> str:
        """Serves it on a Unix socket of the near node."""
        raise NotImplementedError

    def nbd_serve(self, program: str, socket_option: str, *words: str) -> str:
        path = os.path.join(self.directory, "nbd.sock")
        self.servers[program] = self.spawn(program, testbed.NEAR, program, socket_option, path, *words)
        self.wait(lambda: os.path.exists(path), f"socket of {program}")
        return f"nbd+unix:///?socket={path}"

    def spawn(self, name: str, machine: testbed.Machine, *command: str) -> subprocess.Popen:
        with open(os.path.join(self.directory, f"{name}.log"), "ab") as log:
            process = subprocess.Popen([*machine.wrapper, *command], stdin=subprocess.DEVNULL, stdout=log, stderr=log, cwd=self.directory)
        self.spawned[name] = process
        return process

    def wait(self, attempt: Callable[[], Any], what: str) -> Any:
        """The first true result. A server that is starting may refuse, so failures count only at the end, or if it has given up."""
        failure: object = ""

        def tried() -> Any:
            nonlocal failure
            for name, process in self.spawned.items():
                harness.expect(process.poll() is None, f"{name} ended with status {process.returncode}")
            try:
                return attempt()
            except FAILURES as why:
                failure = why
                return None

        try:
            return harness.wait_until(tried, what, 120, every_s=0.2)
        except harness.Broken as late:
            raise harness.Broken(f"{late}. {failure}") from None

    def pids(self) -> list[int]:
        """Its servers and monitors, and what they started: all that run in its directory, or have been told of it."""
        found = []
        for process in pathlib.Path("/proc").glob("[0-9]*"):
            with contextlib.suppress(OSError):
                words = [os.readlink(process / "cwd"), *(process / "cmdline").read_text().split("\0")]
                if any(f"{word}/".startswith(f"{self.directory}/") for word in words):
                    found.append(int(process.name))
        return found

    def memory_mib(self) -> tuple[float, float]:
        """Of the servers, and of all else. Proportional, so that what processes share counts once."""
        sizes = {}
        for pid in self.pids():
            with contextlib.suppress(OSError), open(f"/proc/{pid}/smaps_rollup", encoding="ascii") as file:
                sizes[pid] = sum(int(line.split()[1]) for line in file if line.startswith("Pss:")) / 1024
        servers = sum(sizes.pop(server.pid, 0) for server in self.servers.values())
        return servers, sum(sizes.values())

    def stop(self) -> None:
        for process in (*self.servers.values(), *self.spawned.values()):
            testbed.end(process)
        for pid in self.pids():
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        harness.wait_until(lambda: not self.pids(), f"end of {self.name}'s processes")


class OneFile(System):
    """What a database gets through the same attachment with no replicas, checksums or thin space."""
    name = "one file"

    def check(self, volume: str) -> None:
        pass

    def nbd_uri(self, volume: str) -> str:
        return self.nbd_serve("nbdkit", "--unix", "--foreground", "file", *self.disks)
