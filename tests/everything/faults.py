"""The faults of the stability run. Each is a context manager that yields a Fault, and repairs what it did when it is left."""
import contextlib
import dataclasses
import errno
import itertools
import os
import signal
import zlib

import harness
from everything import history
from everything.history import BLOCK_BYTES
from everything.hosts import POOL_BYTES
from everything.writer import Nbd
from harness import MIB, expect, run
from namespaces import SHM_LOSSES

TABLES = itertools.count()
ETCD_PACKETS = ["tcp sport { 4423, 4424 }", "tcp dport { 4423, 4424 }"]
STORAGE_PACKETS = ["tcp sport 4420", "tcp dport 4420"]
ROTTEN_BLOCKS = 12


@dataclasses.dataclass
class Fault:
    text: str
    is_evident: bool = False  # `status --check` must fail once it has lasted


class Victims:
    """What a round's faults may touch. Only one of them stops each machine."""

    def __init__(self, rng, servers, guest, long_lived):
        self.rng, self.servers, self.guest = rng, servers, guest
        self.running = [*servers, guest]
        self.long_lived = long_lived  # its daemon is never ended, so that a leak has time to show

    def take(self, *spared):
        """None: all are taken."""
        choices = [host for host in self.running if host not in spared]
        victim = self.rng.choice(choices) if choices else None
        if victim:
            self.running.remove(victim)
        return victim


def data_blocks(disk):
    """Offsets of blocks that hold a writer's data, plain or encrypted."""
    at = 0
    with contextlib.suppress(OSError):  # ENXIO ends the search
        while True:
            start = os.lseek(disk, at, os.SEEK_DATA)
            at = os.lseek(disk, start, os.SEEK_HOLE)
            for offset in range(start, at, 17 * BLOCK_BYTES):
                block = os.pread(disk, BLOCK_BYTES, offset)
                if block.startswith(history.MAGIC) or len(zlib.compress(block, 1)) > BLOCK_BYTES:
                    yield offset


@contextlib.contextmanager
def rot(world, victims):
    server = victims.rng.choice(victims.servers)
    disk = os.open(server.disk, os.O_RDWR)
    offsets = list(data_blocks(disk))
    offsets = victims.rng.sample(offsets, min(ROTTEN_BLOCKS, len(offsets)))
    for offset in offsets:
        os.pwrite(disk, victims.rng.randbytes(8), offset + 1000)
    os.fsync(disk)
    os.close(disk)
    world.note(f"rot at {offsets}")
    world.rotten = server
    yield Fault(f"rot on {server.name}")


@contextlib.contextmanager
def full_pool(world, victims):
    """Of one server, or of all together."""
    servers = victims.rng.choice(([victims.rng.choice(victims.servers)], victims.servers))
    world.excuses |= {("*", "write", "ENOSPC"), ("*", "flush", "ENOSPC")}
    for server in servers:
        name = f"ballast-{server.name}"
        world.oxbow("volume", "create", name, "--size", str(POOL_BYTES), "--pool", f"{server.name}-1", "--id", harness.new_id(), on=server)
        disk, blocks = Nbd(server.uri(name)), MIB // BLOCK_BYTES
        try:
            for first in range(0, POOL_BYTES // BLOCK_BYTES, blocks):
                disk.write([(range(first, first + blocks), b"b" * MIB)])
            raise harness.Broken(f"the pool of {server.name} took more than its size")
        except OSError as why:
            expect(why.errno == errno.ENOSPC, f"unexplained I/O error while the pool of {server.name} was filled: {why}")
        disk.close()
    yield Fault(f"full pool on {'+'.join(server.name for server in servers)}")
    for server in servers:
        world.volume_delete(f"ballast-{server.name}", on=server)


@contextlib.contextmanager
def full_file_system(world, victims):
    """It holds the data directory, etcd, and the pool's sparse file."""
    server = victims.rng.choice(victims.servers)
    world.excuses |= {("*", "write", "ENOSPC"), ("*", "flush", "ENOSPC")}
    with contextlib.suppress(OSError):  # somebody else took the last blocks
        harness.fill(server.directory)
    yield Fault(f"full file system on {server.name}")
    os.unlink(f"{server.directory}/ballast")


@contextlib.contextmanager
def kill(world, victims):
    host = victims.take(victims.long_lived)
    world.disconnects(host)
    host.daemon_kill()
    world.crashes[host.name] += 1
    victim = host.name
    if host is not world.guest:  # which has no pool
        host.boot.shm_set(victims.rng.choice(("kept", "kept", *SHM_LOSSES)))
        victim += f" (/dev/shm {host.boot.shm})"
    if victims.rng.random() < 0.4:
        host.daemon_start()
        yield Fault(f"kill and restart of {victim}")
        return
    yield Fault(f"kill of {victim}", is_evident=True)
    host.daemon_start()


@contextlib.contextmanager
def etcd_kill(_, victims):
    """Its daemon starts it again."""
    server = victims.rng.choice(victims.servers)
    server.signal(signal.SIGKILL, "etcd")
    yield Fault(f"kill of etcd on {server.name}")


@contextlib.contextmanager
def freeze(world, victims):
    host = victims.take()
    program = "oxbowd" if host is world.guest else victims.rng.choice(("oxbowd", "etcd", None))
    if program == "oxbowd":
        host.daemon_pause(True)
        yield Fault(f"frozen daemon on {host.name}", is_evident=True)
        host.daemon_pause(False)
        return
    pids = host.signal(signal.SIGSTOP, program)
    yield Fault(f"frozen {program or 'machine'} on {host.name}", is_evident=bool(pids))
    host.signal(signal.SIGCONT, program)


@contextlib.contextmanager
def power_off(world, rng, servers):
    volume = rng.choice(world.volumes)
    mark = "" if volume.is_encrypted else history.MAGIC.decode() + chr(volume.tag)  # so that all drives stall in the same write
    for server in servers:
        world.disconnects(server)
        server.drive.stall_at(sectors=8, mark=mark)
    with contextlib.suppress(harness.Broken):  # the other fault may have stopped those writes
        harness.wait_until(lambda: all(server.drive.has_stalled() for server in servers), "write on every drive", 2, 0.02)
    for server in servers:
        server.halt()
        world.crashes[server.name] += 1
    for server in servers:
        torn = server.power_cut(rng.getrandbits(32))
        world.note(f"{torn} blocks torn on {server.name}")
        world.disconnects(server, loses_power=True)
    yield Fault(f"power cut of {'+'.join(server.name for server in servers) or 'no further machine'}", is_evident=bool(servers))
    for server in servers:
        server.power_on()


def power_cut(world, victims):
    server = victims.take(victims.guest, victims.long_lived)
    return power_off(world, victims.rng, [server] if server else [])


def blackout(world, victims):
    return power_off(world, victims.rng, list(iter(lambda: victims.take(victims.guest, victims.long_lived), None)))


@contextlib.contextmanager
def dropping(server, incoming, outgoing):
    """Each is a list of nft matches."""
    table = f"inet fault{next(TABLES)}"
    rules = [f"add table {table}"]
    for hook, side, matches in (("input", "iifname", incoming), ("output", "oifname", outgoing)):
        rules.append(f"add chain {table} {hook} {{ type filter hook {hook} priority 0; }}")
        rules += [f"add rule {table} {hook} meta {side} eth0 {match} drop" for match in matches]
    server.nft("\n".join(rules))
    yield
    server.nft(f"delete table {table}")


@contextlib.contextmanager
def partition(world, victims):
    server = victims.rng.choice(victims.servers)
    peer = victims.rng.choice([host for host in (*world.servers, world.guest) if host is not server])
    text, incoming, outgoing, is_evident = victims.rng.choice((
        ("cut off", [""], [""], True),
        ("deaf", [""], [], True),
        ("mute", [], [""], True),
        (f"cut from {peer.name}", [f"ip saddr {peer.address}"], [f"ip daddr {peer.address}"], False),
        ("without etcd's network", ETCD_PACKETS, ETCD_PACKETS, False),
        ("without the storage network", STORAGE_PACKETS, STORAGE_PACKETS, True),
        ("losing a fifth of its packets", ["numgen random mod 5 0"], [], False),
    ))
    with dropping(server, incoming, outgoing):
        yield Fault(f"{server.name} {text}", is_evident)


@contextlib.contextmanager
def target_away(world, victims):
    if victims.rng.random() < 0.5:
        for process in world.s3.processes:
            process.send_signal(signal.SIGSTOP)
        yield Fault("frozen S3 server")
        for process in world.s3.processes:
            process.send_signal(signal.SIGCONT)
        return
    run("nft", "add table inet s3; add chain inet s3 input { type filter hook input priority 0; };",
        f"add rule inet s3 input tcp dport {world.s3.port} reject with tcp reset")
    yield Fault("S3 server refusing connections")
    run("nft", "delete table inet s3")


# In the order in which they begin: disks are filled and damaged while their machines still run. A repeat doubles a fault's chance.
FAULTS = (rot, full_pool, full_file_system, etcd_kill, kill, kill, freeze, freeze, power_cut, power_cut, blackout, partition, partition,
          partition, target_away)


def draw(rng):
    """Two faults, in that order."""
    return [FAULTS[index] for index in sorted(rng.sample(range(len(FAULTS)), 2))]
