#!/usr/bin/python3
"""A daemon with 128 MiB of memory and four pools does everything at once, and stays within that. Needs root.

    tests/daemon/memory_limit_test.py [NAME ...]

`announced`: the daemon is only shown a cgroup's limit, and its peak is compared with it.
`enforced`: a guest's kernel (tests/guest.py) would kill it.
"""
import concurrent.futures
import contextlib
import os
import pathlib
import random
import re
import subprocess
import sys

import nbd

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
import guest  # noqa: E402
import harness  # noqa: E402
from cluster import bounds_test  # noqa: E402
from harness import GIB, MIB, expect, wait_until  # noqa: E402

LIMIT_BYTES, POOLS, DATA_MIB, PRIMARIES = 128 * MIB, 4, 96, 16
PATIENT = ("--fail-over", "600", "--copy-timeout", "120", "--copy-grace", "60", "--reactors", "2")
CGROUP = pathlib.Path("/sys/fs/cgroup/oxbow")
ANNOUNCED = ["unshare", "--mount", "sh", "-c",
             f'mount -t tmpfs none /sys/fs/cgroup && echo {LIMIT_BYTES} >/sys/fs/cgroup/memory.max && exec "$@"', "sh"]
ENFORCED = ["sh", "-c", f'echo $$ >{CGROUP}/cgroup.procs && exec "$@"', "sh"]


def peak_bytes(daemon):
    return 1024 * int(re.search(r"VmHWM:\s+(\d+)", pathlib.Path(f"/proc/{daemon.process.pid}/status").read_text())[1])


def secret_file(directory):
    path = pathlib.Path(directory, "secret")
    path.touch(0o600)
    path.write_text(random.randbytes(32).hex())
    return str(path)


def fio(daemon, volume, *options):
    subprocess.run(["fio", "--thread", "--name=load", "--ioengine=nbd", f"--uri={daemon.uri(volume)}", "--output=/dev/null", *options],
                   stdout=subprocess.DEVNULL, check=True)


def backs_up_and_restores(node, directory):
    node.oxbow("target", "add", "t", f"file://{directory}", "--passphrase-file", secret_file(node.directory))
    node.oxbow("backup", "create", "source", "one", "--wait")
    node.oxbow("backup", "restore", "source@one", "instant", "--instant", "--pool", "d1")
    node.oxbow("backup", "restore", "source@one", "whole", "--pool", "d2", "--wait")
    for volume in ("instant", "whole"):
        with node.connected(volume) as client:
            for i in range(0, DATA_MIB, 5):
                expect(client.pread(MIB, i * MIB) == random.Random(i).randbytes(MIB), f"MiB {i} of {volume} is wrong")


def everything_at_once(directory, wrapper, disks, target):
    """`disks` are bodies for POST /v1/pools. Returns the limited daemon's peak resident memory."""
    options = (*PATIENT, "--master-key-file", secret_file(directory))
    node, peer = (clusters.open_node(directory, i, options=options) for i in range(2))
    node.started_by = wrapper
    with harness.running(node), harness.running(peer), concurrent.futures.ThreadPoolExecutor(32) as threads:
        expect(f"memory_bytes={LIMIT_BYTES}" in node.log_tail(100), "the daemon did not see its limit")
        peer.pool_make(GIB)
        for i, disk in enumerate(disks):
            node.api.call("POST", "/v1/pools", {"name": f"d{i}", **disk})
            node.oxbow("volume", "create", f"wide{i}", "--size", "900G", "--pool", f"d{i}")
            node.oxbow("volume", "create", f"out{i}", "--size", "16M", "--pools", f"d{i},p1", "--encrypt")
            wait_until(lambda i=i: clusters.pools_known(peer) == i + 2, "the pool in the eyes of the peer")
            peer.oxbow("volume", "create", f"in{i}", "--size", "16M", "--pools", f"p1,d{i}")
        node.oxbow("volume", "create", "db", "--size", "64M", "--pools", "d0,p1")
        node.oxbow("volume", "create", "source", "--size", f"{DATA_MIB}M", "--pool", "d0")
        with node.connected("source") as client:
            for i in range(DATA_MIB):
                client.pwrite(random.Random(i).randbytes(MIB), i * MIB)

        # A bundle is made, and a target's files are written, at the lowest priority, so both may wait for the end of the load.
        node.cli_timeout_s = 500
        patient = harness.Api(node.socket, timeout_s=node.cli_timeout_s)
        large = ("--rw=write", "--bs=1M", "--iodepth=16", "--loops=4")
        with bounds_test.bench(node, "--queues", "4", "--depth", "32", "--block", "1M") as nvme:
            jobs, work = threads.submit(backs_up_and_restores, node, target), []
            for i in range(POOLS):
                work += [threads.submit(fio, node, f"wide{i}", "--rw=randwrite", "--bs=4k", "--iodepth=16",
                                        "--number_ios=3000", "--norandommap"),
                         threads.submit(fio, node, f"out{i}", *large), threads.submit(fio, peer, f"in{i}", *large),
                         threads.submit(patient.call, "GET", "/v1/support")]
            for one in work:
                one.result()
            expect(nvme.poll() is None, "the NVMe client failed")
        jobs.result()
        peak = peak_bytes(node)
        node.restart()
        peak = max(peak, peak_bytes(node))
        node.stop()
        return peak


def announced_everything_at_once_stays_within_the_limit():
    with harness.scratch_dir() as directory, harness.bench_dir("/dev/shm") as memory:  # ext4 takes a minute to delete such scattered files
        os.mkdir(f"{directory}/target")
        disks = [{"path": f"{memory}/d{i}", "size_bytes": 1024 * GIB} for i in range(POOLS)]
        peak = everything_at_once(directory, ANNOUNCED, disks, f"{directory}/target")
        print(f"    peak: {peak // MIB} MiB")
        expect(peak < LIMIT_BYTES, f"the daemon's peak was {peak // MIB} MiB")


def announced_the_largest_nbd_requests_are_served_in_pieces():
    with harness.scratch_dir() as directory:
        daemon = harness.Daemon(directory, started_by=ANNOUNCED)
        with harness.running(daemon):
            daemon.api.call("POST", "/v1/pools", {"name": "p", "path": f"{directory}/pool", "size_bytes": GIB})
            daemon.api.call("POST", "/v1/volumes", {"name": "v", "size_bytes": 64 * MIB})
            before = peak_bytes(daemon)
            for structured, length in ((False, 32 * MIB), (True, 9 * MIB + 4096)):
                data = random.randbytes(length)
                with daemon.connected("v", structured=structured) as client:
                    client.pwrite(data, 4096)
                    tail = nbd.Buffer(MIB)
                    client.aio_pread(tail, 4096 + length - MIB)
                    expect(client.pread(length, 4096) == data, "the long read is wrong")
                    expect(tail.to_bytearray() == data[-MIB:], "the read before it is wrong")
            expect(peak_bytes(daemon) - before < 32 * MIB, "a payload was held whole")


def many_primaries(directory, wrapper, disks):
    """Each reactor of a peer is a primary with its own windows. Their writes pile up while the node is stopped."""
    node = clusters.Node(directory, 0, options=PATIENT)
    peer = clusters.Node(directory, 1, options=(*PATIENT[:-1], str(PRIMARIES)))
    node.started_by = wrapper
    with harness.running(node), harness.running(peer), contextlib.ExitStack() as stack:
        clients, data = [], bytearray(random.randbytes(MIB))
        for i, disk in enumerate(disks):
            node.api.call("POST", "/v1/pools", {"name": f"d{i}", **disk})
            wait_until(lambda i=i: clusters.pools_known(peer) == i + 1, "the pool in the eyes of the peer")
            for name in (f"v{i}-{k}" for k in range(3 * PRIMARIES)):
                peer.api.call("POST", "/v1/volumes", {"name": name, "size_bytes": 2 * MIB, "copies": f"d{i}", "node": peer.name})
                clients.append(stack.enter_context(peer.connected(name)))
        for client in clients:
            client.pwrite(data[:4096], 0)
        buffer = nbd.Buffer.from_bytearray(data)
        node.freeze()
        cookies = [client.aio_pwrite(buffer, 0) for client in clients]
        for client in clients:
            while client.aio_get_direction() & nbd.AIO_DIRECTION_WRITE:
                client.poll(-1)
        node.thaw()
        for client, cookie in zip(clients, cookies):
            while not client.aio_command_completed(cookie):
                expect(client.poll(60_000), "a write does not end")
            expect(client.pread(MIB, 0) == data, "a volume has the wrong data")
        expect("replica.disconnected" not in peer.log_tail(10_000), "waiting cost a replica its session")
        return peak_bytes(node)


def announced_many_primaries_stay_within_the_limit():
    with harness.scratch_dir() as directory:
        peak = many_primaries(directory, ANNOUNCED, [{"path": f"{directory}/d{i}", "size_bytes": GIB} for i in range(POOLS)])
        print(f"    peak: {peak // MIB} MiB")
        expect(peak < LIMIT_BYTES, f"the daemon's peak was {peak // MIB} MiB")


def expect_refused(daemon, words, *call):
    refusal = harness.refusal(daemon.api.call, *call)
    expect("memory limit" in str(refusal) and words in str(refusal), str(refusal))


def announced_at_the_limit_new_things_are_refused_by_name_and_clients_are_served():
    """A pool in the daemon's own memory stands for whatever the daemon cannot give back."""
    with harness.scratch_dir() as directory:
        daemon = harness.Daemon(directory, started_by=ANNOUNCED)
        with harness.running(daemon):
            daemon.api.call("POST", "/v1/pools", {"name": "p", "path": f"mem:{256 * MIB}:p"})
            for name in ("ballast", *(f"v{i}" for i in range(40))):
                daemon.api.call("POST", "/v1/volumes", {"name": name, "size_bytes": 104 * MIB})
            fio(daemon, "ballast", "--rw=write", "--bs=1M")
            wait_until(lambda: bounds_test.resource(daemon, "used", "memory_bytes") > 112 * MIB, "measurement", every_s=0.05)
            wait_until(lambda: "daemon.memory_short" in daemon.log_tail(), "event")
            expect_refused(daemon, "creates nothing", "POST", "/v1/volumes", {"name": "more", "size_bytes": MIB})
            expect_refused(daemon, "creates nothing", "POST", "/v1/volumes/v0/snapshots", {"name": "s"})
            expect_refused(daemon, "reply", "GET", "/v1/volumes")
            expect(len(daemon.api.call("GET", "/v1/volumes?limit=10")["volumes"]) == 10, "a page is refused too")

            fio(daemon, "v0", "--rw=write", "--bs=64k", "--iodepth=16", "--size=2M", "--verify=crc32c", "--verify_state_save=0")
            expect(bounds_test.resource(daemon, "limit_hits_total", "nbd_payload_bytes"), "no request waited")
            with daemon.connected("v0") as client:
                expect(client.get_block_size(nbd.SIZE_MAXIMUM) == len(client.pread(32 * MIB, 0)) == 32 * MIB, "the largest request")

            daemon.api.volume_delete("ballast")
            wait_until(lambda: bounds_test.resource(daemon, "used", "memory_bytes") < 64 * MIB, "free memory", 60, every_s=0.1)
            daemon.api.call("POST", "/v1/volumes", {"name": "more", "size_bytes": MIB})


def null_disk(name, size_bytes):
    """Sparse, in memory that is charged to no cgroup."""
    folder = pathlib.Path("/sys/kernel/config/nullb", name)
    folder.mkdir()
    for key, value in (("size", size_bytes // MIB), ("memory_backed", 1), ("discard", 1), ("power", 1)):
        (folder / key).write_text(str(value))
    return f"/dev/{name}"


def enforced_everything_at_once_is_not_killed():
    guest.call("mount", "-t", "cgroup2", "none", CGROUP.parent)
    (CGROUP.parent / "cgroup.subtree_control").write_text("+memory")
    CGROUP.mkdir()
    (CGROUP / "memory.max").write_text(str(LIMIT_BYTES))
    guest.call("mkfs.ext4", "-q", null_disk("files", 2 * GIB))
    guest.call("mount", "/dev/files", "/mnt")
    os.mkdir("/mnt/target")
    disks = [{"path": path, "force": path} for path in (null_disk(f"disk{i}", 1024 * GIB) for i in range(POOLS))]
    peak = everything_at_once("/mnt", ENFORCED, disks, "/mnt/target")
    os.mkdir("/mnt/many")
    disks = [{"path": path, "force": path} for path in (null_disk(f"small{i}", GIB) for i in range(POOLS))]
    peak = max(peak, many_primaries("/mnt/many", ENFORCED, disks))
    events = (CGROUP / "memory.events").read_text()
    expect("\noom 0\n" in events, events)
    print(f"NOTE peak: {peak // MIB} MiB resident")


if __name__ == "__main__":
    guest.inside(lambda name: globals()[name]())
    if os.geteuid() != 0:
        harness.skip("showing the daemon a cgroup needs root")
    if "enforced" in sys.argv[1:] or not sys.argv[1:]:
        guest.needed(("fio", "mkfs.ext4"))
    sys.exit(harness.run_tests([announced_everything_at_once_stays_within_the_limit, announced_many_primaries_stay_within_the_limit,
                                announced_the_largest_nbd_requests_are_served_in_pieces,
                                announced_at_the_limit_new_things_are_refused_by_name_and_clients_are_served,
                                *guest.booted(__file__, [enforced_everything_at_once_is_not_killed], "oxmemory", 600)], sys.argv[1:]))
