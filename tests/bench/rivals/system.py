"""What the comparison needs of a block store: one thin volume with a replica on each of the three nodes."""
import contextlib
import os
import pathlib
import signal
import subprocess
from collections.abc import Callable, Sequence
from typing import Any

import harness
from rivals import testbed
from rivals.loads import Client, Fio

FAILURES = (harness.Broken, harness.Gone, harness.Refused, OSError, subprocess.SubprocessError)


class System:
    name = ""
    variables: Sequence[str] = ()  # it is left out unless all are set
    is_peer = True
    durable = ""  # when an acknowledged write is durable
    is_durable = True  # at the latest after a flush
    has_one_primary = True  # else each server is the primary of some data, and a replica of the rest

    def __init__(self, directory: str, disks: Sequence[str], volume_bytes: int, space_bytes: int) -> None:
        """`directory` takes logs and monitors' data. `space_bytes` is the most data that the volume and its snapshots will have."""
        key = type(self).__name__.lower()
        self.directory, self.disks = os.path.join(directory, key), [os.path.join(disk, key) for disk in disks]
        self.volume_bytes, self.space_bytes = volume_bytes, space_bytes
        self.servers: dict[str, subprocess.Popen] = {}  # the processes that requests pass through
        self.spawned: dict[str, subprocess.Popen] = {}
        for path in (self.directory, *self.disks):
            os.mkdir(path)

    def start(self) -> None:
        """Returns when the volume has three replicas in sync."""
        raise NotImplementedError

    def version(self) -> str:
        raise NotImplementedError

    def fio(self, machine: testbed.Machine) -> Fio:
        raise NotImplementedError

    def nvme_host(self) -> Client:
        """Only Oxbow has one."""
        raise NotImplementedError

    def snapshot(self, name: str) -> None:
        raise NotImplementedError

    def surviving_client(self) -> Fio:
        """One that is meant to outlive any server."""
        return self.fio(testbed.FAR)

    def victim(self, primary: bool) -> subprocess.Popen:
        """Restarts the server that was killed last, and waits for its replica. Returns the next one to kill."""
        raise NotImplementedError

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
                harness.expect(process.poll() in (None, -signal.SIGKILL), f"{name} ended with status {process.returncode}")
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
        """Its servers and monitors, and what they started: all that run in its directories, or have been told of them."""
        found = []
        for process in pathlib.Path("/proc").glob("[0-9]*"):
            with contextlib.suppress(OSError):
                words = [os.readlink(process / "cwd"), *(process / "cmdline").read_text().split("\0")]
                if any(f"{word}/".startswith(f"{path}/") for word in words for path in (self.directory, *self.disks)):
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
