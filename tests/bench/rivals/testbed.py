"""Four machines on this one: their network, which can be delayed, and the disks of three, whose flushes can be slow.

Only for a process in network, mount and PID namespaces of its own. Their end removes whatever is made here.
"""
import contextlib
import ctypes
import fcntl
import itertools
import os
import socket
import statistics
import struct
import subprocess
import time
from collections.abc import Iterator, Sequence
from typing import NamedTuple

import harness

PROGRAMS = os.path.join(harness.BUILD, "tests")
SUBNETS = ("192.0.2", "198.51.100")  # the second is for a second cluster on the same ports
MTU = "65520"  # in place of a network card's segmentation offload
TUNSETIFF, IFF_TUN, IFF_NO_PI, CLONE_NEWNET = 0x400454CA, 0x1, 0x1000, 0x40000000
# Disks and wires do not wait for a core, so their stand-ins should not either.
REAL_TIME = ["chrt", "--fifo", "1"]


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

    @contextlib.contextmanager
    def entered(self) -> Iterator[None]:
        """What this thread opens meanwhile belongs to the machine's network."""
        setns = ctypes.CDLL(None).setns
        with open("/proc/thread-self/ns/net", "rb") as own, open(f"/run/netns/{self.name}", "rb") as other:
            harness.expect(setns(other.fileno(), CLONE_NEWNET) == 0, f"cannot enter the network namespace {self.name}")
            try:
                yield
            finally:
                setns(own.fileno(), CLONE_NEWNET)


NODES = [Machine(f"node{number}", number) for number in (1, 2, 3)]
NEAR, FAR = NODES[0], Machine("client", 4)
MACHINES = [*NODES, FAR]


class Network:
    """Every two machines have a direct link, and a second route through delay_relay.c. Connections outlast a change of route."""

    def __init__(self) -> None:
        run("mount", "-t", "tmpfs", "none", "/run")
        self.tunnels = []
        for machine in MACHINES:
            run("ip", "netns", "add", machine.name)
            with machine.entered():
                self.tunnels.append(os.open("/dev/net/tun", os.O_RDWR))
                fcntl.ioctl(self.tunnels[-1], TUNSETIFF, struct.pack("16sH22x", b"relay", IFF_TUN | IFF_NO_PI))
                with open("/proc/sys/net/ipv4/tcp_congestion_control", "w", encoding="ascii") as setting:
                    setting.write("reno")  # every kernel allows it, and it does not pace as bbr does
            machine.ip("link set lo up", f"link set relay mtu {MTU} up",
                       *(f"address add {subnet}.{machine.number}/32 dev relay" for subnet in SUBNETS))
        for one, other in itertools.combinations(MACHINES, 2):
            one.ip(f"link add {other.name} mtu {MTU} type veth peer name {one.name} mtu {MTU} netns {other.name}")
        for one, other in itertools.permutations(MACHINES, 2):
            one.ip(f"link set {other.name} up")
        self.route(through_relay=False)

    def route(self, through_relay: bool) -> None:
        for one in MACHINES:
            one.ip(*(f"route replace {net}.{other.number} dev {'relay' if through_relay else other.name} src {net}.{one.number}"
                     for other in MACHINES if other != one for net in SUBNETS))

    @contextlib.contextmanager
    def relayed(self, one_way_us: float) -> Iterator[None]:
        command = [*REAL_TIME, os.path.join(PROGRAMS, "delay_relay"), f"{max(one_way_us, 1):.0f}", *map(str, self.tunnels)]
        with contextlib.ExitStack() as stack:
            stack.callback(end, subprocess.Popen(command, pass_fds=self.tunnels))
            stack.callback(time.sleep, 0.02)  # a packet that is lost in the relay would stall its connection for 200 ms
            stack.callback(self.route, through_relay=False)
            self.route(through_relay=True)
            yield

    def delayed(self, round_trip_us: int) -> contextlib.AbstractContextManager[None]:
        """The relay's own work and its timer add about 0.1 ms, which a trial measures so that it can be taken off."""
        if not round_trip_us:
            return contextlib.nullcontext()
        with self.relayed(round_trip_us / 2):
            excess_us = min(self.round_trips_us()) - round_trip_us  # the least, so that the delay is never too short
        harness.expect(excess_us >= 0, "packets bypass the relay")
        return self.relayed((round_trip_us - excess_us) / 2)

    def round_trips_us(self) -> list[float]:
        """Samples, of one byte over TCP between two nodes."""
        with NODES[1].entered():
            listener = socket.create_server((NODES[1].address, 0))
        with NEAR.entered():
            caller = socket.create_connection(listener.getsockname(), timeout=10)
        samples = []
        with listener, caller, listener.accept()[0] as callee:
            callee.settimeout(10)
            for _ in range(101):
                began = time.perf_counter()
                caller.send(b"?")
                callee.send(callee.recv(1))
                caller.recv(1)
                samples.append((time.perf_counter() - began) * 1e6)
        return samples


@contextlib.contextmanager
def plain_disks(directory: str) -> Iterator[list[str]]:
    """A directory for each node, all on the disk of `directory`."""
    disks = [os.path.join(directory, f"{node.name}-disk") for node in NODES]
    for disk in disks:
        os.mkdir(disk)
    yield disks


@contextlib.contextmanager
def slow_disks(directory: str, size_bytes: int, flush_us: int) -> Iterator[list[str]]:
    """A directory for each node: ext4, on a loop device, on slow_disk.c."""
    with plain_disks(directory) as disks, contextlib.ExitStack() as stack:
        for disk in disks:  # all start before the first file system is mounted: slow_disk.c says why
            open(f"{disk}.fuse", "wb").close()
            command = [*REAL_TIME, os.path.join(PROGRAMS, "slow_disk"), f"{disk}.fuse", str(size_bytes // harness.MIB), str(flush_us)]
            server = subprocess.Popen(command, stdout=subprocess.PIPE)
            stack.callback(end, server)
            harness.expect(server.stdout and server.stdout.readline(), "slow_disk did not start. It needs libfuse3-dev to be built")
            stack.callback(run, "umount", "--lazy", f"{disk}.fuse")
        for disk in disks:
            device = run("losetup", "--find", "--show", "--direct-io=on", f"{disk}.fuse").strip()
            try:
                run("mkfs.ext4", "-q", "-m", "0", "-T", "largefile", "-E", "nodiscard,assume_storage_prezeroed=1", device)
                run("mount", device, disk)
            finally:
                run("losetup", "--detach", device)  # takes effect when it is unmounted, however this process ends
            stack.callback(run, "umount", "--lazy", disk)
        yield disks


def written_file(path: str, size_bytes: int) -> str:
    """Written all over, because a disk has no holes."""
    run("dd", "if=/dev/zero", f"of={path}", "bs=4M", f"count={size_bytes}B", "oflag=direct", "conv=fsync", "status=none", limit_s=600)
    return path


def durable_write_us(disk: str) -> float:
    """The median, of a 4 KiB write with O_DSYNC. The first one also flushes what others left in the disk's cache."""
    samples = []
    with open(os.open(os.path.join(disk, "probe"), os.O_CREAT | os.O_WRONLY | os.O_DSYNC), "wb", buffering=0) as probe:
        for _ in range(6):
            began = time.perf_counter()
            os.pwrite(probe.fileno(), bytes(4096), 0)
            samples.append((time.perf_counter() - began) * 1e6)
    return statistics.median(samples[1:])


def counters(disks: Sequence[str]) -> dict[str, float]:
    """Totals so far: flushes that the devices under `disks` have done, KiB written to them, and packets between machines."""
    found = {"flushes": 0.0, "kib": 0.0, "packets": 0.0}
    for device in {os.stat(disk).st_dev for disk in disks}:
        with contextlib.suppress(FileNotFoundError), \
                open(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/stat", encoding="ascii") as file:
            fields = file.read().split()
            found["flushes"] += int(fields[15])
            found["kib"] += int(fields[6]) / 2
    for machine in MACHINES:
        with machine.entered(), open("/proc/thread-self/net/dev", encoding="ascii") as file:
            found["packets"] += sum(int(line.split()[10]) for line in file.readlines()[2:] if line.split()[0] != "lo:")
    return found
