"""Four machines on this one: their network, and the disks of three.

Only for a process in network, mount and PID namespaces of its own. Their end removes the network.
"""
import contextlib
import itertools
import os
import pathlib
import subprocess
import tempfile
import time
from collections.abc import Iterator
from typing import NamedTuple

import harness

SUBNETS = ("192.0.2", "198.51.100", "203.0.113")  # the others are for more clusters on the same ports
MTU = "65520"  # in place of a network card's segmentation offload
QUIET_S, QUIET_KIB = 0.1, 256  # heartbeats write less


def run(*command: str, limit_s: float = 120) -> str:
    done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=limit_s, check=False)
    harness.expect(done.returncode == 0, f"{' '.join(command)}: status {done.returncode}\n{done.stdout[-800:]}{done.stderr[-800:]}")
    return done.stdout


def end(process: subprocess.Popen) -> None:
    process.kill()
    process.wait()


class Machine(NamedTuple):
    name: str
    number: int

    @property
    def address(self) -> str:
        return f"{SUBNETS[0]}.{self.number}"

    @property
    def wrapper(self) -> list[str]:
        """The words before a command that runs on this machine."""
        return ["nsenter", f"--net=/run/netns/{self.name}"]

    def ip(self, *commands: str) -> None:
        subprocess.run(["ip", "-n", self.name, "-batch", "-"], input="\n".join(commands), text=True, check=True)


NODES = [Machine(f"node{number}", number) for number in (1, 2, 3)]
NEAR, FAR = NODES[0], Machine("client", 4)
MACHINES = [*NODES, FAR]


def network_create() -> None:
    """Every two machines have a direct link."""
    run("mount", "-t", "tmpfs", "none", "/run")
    run("ip", "link", "set", "lo", "up")
    for machine in MACHINES:
        run("ip", "netns", "add", machine.name)
        run(*machine.wrapper, "sysctl", "net.ipv4.tcp_congestion_control=reno")  # every kernel allows it, and it does not pace as bbr does
        machine.ip("link set lo up", "link add own type veth", "link set own up",
                   *(f"address add {subnet}.{machine.number}/32 dev own" for subnet in SUBNETS))
    for one, other in itertools.combinations(MACHINES, 2):
        one.ip(f"link add {other.name} mtu {MTU} type veth peer name {one.name} mtu {MTU} netns {other.name}")
    for one, other in itertools.permutations(MACHINES, 2):
        one.ip(f"link set {other.name} up",
               *(f"route add {net}.{other.number} dev {other.name} src {net}.{one.number}" for net in SUBNETS))


class Disks(contextlib.ExitStack):
    """Makes disks of one kind. Their files outlast it, because writing them again for the next kind would take minutes."""

    def __init__(self, directory: str, write_through: bool) -> None:
        super().__init__()
        self.directory, self.write_through = directory, write_through

    def add(self, name: str, size_bytes: int, head_bytes: int = 0) -> str:
        """A file that is written all over, because a disk has no holes; or a write-through loop device on that.

        Of a file that is there already, only `head_bytes` are zeroed."""
        file = os.path.join(self.directory, f"{name}.disk")
        zero_bytes = head_bytes if os.path.exists(file) and os.path.getsize(file) >= size_bytes else size_bytes
        run("dd", "if=/dev/zero", f"of={file}", "bs=4M", f"count={zero_bytes}B", "oflag=direct", "conv=fsync,notrunc", "status=none",
            limit_s=1200)
        if not self.write_through:
            return file
        path = run("losetup", "--find", "--show", "--direct-io=on", "--sector-size=4096", file).strip()
        self.callback(run, "losetup", "--detach", path)
        cache = pathlib.Path("/sys/block", os.path.basename(path), "queue/write_cache")
        self.callback(cache.write_text, "write back")  # or the next user of this loop device would lose its flushes
        cache.write_text("write through")
        return path


@contextlib.contextmanager
def reads_limited(disks: list[str], pids: list[int], rate: int) -> Iterator[None]:
    """These processes get `rate` reads a second from each of these devices, in a cgroup of their own."""
    is_v1 = os.path.isdir("/sys/fs/cgroup/blkio")
    root = pathlib.Path("/sys/fs/cgroup", "blkio" if is_v1 else "")
    memberships = (line.split(":", 2) for line in pathlib.Path("/proc/self/cgroup").read_text(encoding="utf-8").splitlines())
    home = root / next(path for _, controllers, path in memberships if controllers == ("blkio" if is_v1 else "")).lstrip("/")
    with contextlib.ExitStack() as stack:
        group = pathlib.Path(tempfile.mkdtemp(prefix="oxbow-bench.", dir=root))
        stack.callback(group.rmdir)
        for device in (os.stat(disk).st_rdev for disk in disks):
            name, value = ("blkio.throttle.read_iops_device", rate) if is_v1 else ("io.max", f"riops={rate}")
            (group / name).write_text(f"{os.major(device)}:{os.minor(device)} {value}")
        for pid in pids:
            (group / "cgroup.procs").write_text(str(pid))
            stack.callback((home / "cgroup.procs").write_text, str(pid))
        yield


def counters(disks: list[str]) -> dict[str, float]:
    """The kernel's totals so far, for these devices or the one under these files. But for reads, they are those of one replica."""
    found = {"reads": 0.0, "writes": 0.0, "flushes": 0.0, "kib": 0.0}
    for device in {status.st_rdev or status.st_dev for status in map(os.stat, disks)}:
        with contextlib.suppress(FileNotFoundError):
            fields = pathlib.Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/stat").read_text().split()
            found["reads"] += int(fields[0])
            found["writes"] += int(fields[4]) / len(disks)
            found["flushes"] += int(fields[15]) / len(disks)
            found["kib"] += int(fields[6]) / 2 / len(disks)
    return found


def settle(directory: str) -> None:
    """Waits until the disk under `directory` is nearly idle, so that one system's background work does not slow the next."""
    def is_quiet() -> bool:
        before = counters([directory])["kib"]
        time.sleep(QUIET_S)
        return counters([directory])["kib"] - before < QUIET_KIB

    os.sync()  # or the next flush would pay for what is in the disk's cache
    harness.wait_until(is_quiet, "idle disk", 300)
