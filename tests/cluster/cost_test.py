#!/usr/bin/python3
"""What real daemons copy for a large write, and what they ask of a disk to read a used volume, and what small requests cost the store.

    tests/cluster/cost_test.py [NAME ...]

It counts, and does not time. With OXBOW_DAEMON, it prints the counts of another build.
"""
import contextlib
import os
import pathlib
import random
import shutil
import struct
import sys

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
import harness  # noqa: E402
from clusters import VOLUME_BYTES  # noqa: E402
from harness import KIB, MIB, expect  # noqa: E402

PAGE_BYTES = 8 * KIB


def a_large_write_is_copied_less_than_once_on_each_node():
    def counted_node(directory, index):
        counter = pathlib.Path(directory, f"copied{index}")
        counter.write_bytes(bytes(8))
        preload = os.path.join(harness.BUILD, "tests", "libcopy_counter.so")
        return clusters.tls_node(directory, index, started_by=["env", f"LD_PRELOAD={preload}", f"COPY_COUNTER={counter}"])

    with clusters.cluster(counted_node) as (directory, nodes):
        def copied():
            return [struct.unpack("Q", pathlib.Path(directory, f"copied{node.index}").read_bytes())[0] for node in nodes]

        clusters.volume_make(nodes[0])
        clusters.wait_healthy(nodes[0])
        data, before = os.urandom(MIB), copied()
        with nodes[0].connected("db") as client:
            for offset in range(0, VOLUME_BYTES, MIB):
                client.pwrite(data, offset)
            copies = [round((after - earlier) / VOLUME_BYTES, 2) for after, earlier in zip(copied(), before, strict=True)]
            expect(client.pread(MIB, MIB) == data and clusters.is_healthy(nodes[0]), "the data is not on three replicas")
        print(f"copies on the primary and the other nodes: {copies}")
        expect(all(before) and max(copies) < 1, f"a write is copied {copies} times")


def reads_of_a_used_volume_take_few_requests():
    """Half of its overwrites come after a snapshot. A scrub reads that snapshot too, and a rebuild each layer by itself."""
    if os.geteuid() != 0 or not os.path.exists("/dev/loop-control"):
        return "needs root and loop devices"
    with contextlib.ExitStack() as stack:
        disks = stack.enter_context(harness.scratch_dir())
        devices = [stack.enter_context(harness.loop_device(f"{disks}/{index}", 512 * MIB)) for index in range(clusters.NODES)]
        directory, (primary, *_) = stack.enter_context(
            clusters.cluster(lambda directory, index: clusters.Node(directory, index, pool_path=devices[index])))
        clusters.volume_make(primary, "p0")
        client = stack.enter_context(primary.connected("db"))
        for offset in range(0, VOLUME_BYTES, MIB):
            client.pwrite(os.urandom(MIB), offset)
        pages = range(0, VOLUME_BYTES, PAGE_BYTES)
        for number, offset in enumerate(random.Random(1).choices(pages, k=2 * len(pages))):
            client.pwrite(os.urandom(PAGE_BYTES), offset)
            if number % 64 == 0:
                client.flush()
            if number == len(pages):
                primary.api.snapshot_create("db", "noon")
        primary.cli("target", "add", "folder", f"file://{directory}/backups", "--no-encrypt")

        def requests():
            """With those that the kernel has merged."""
            return sum(map(int, pathlib.Path("/sys/block", os.path.basename(devices[0]), "stat").read_text().split()[:2]))

        found = {}
        for name, work in (("a client", lambda: [client.pread(MIB, offset) for offset in range(0, VOLUME_BYTES, MIB)]),
                           ("a scrub", lambda: primary.cli("volume", "scrub", "db", "--wait")),
                           ("a backup", lambda: primary.cli("backup", "create", "db", "first", "--wait")),
                           ("a rebuild", lambda: primary.cli("replica", "add", "db", "p1", "--wait"))):
            before = requests()
            work()
            found[name] = (requests() - before) * MIB // VOLUME_BYTES
        print(f"requests for a MiB: {found}")
        limits = {"a client": 32, "a scrub": 140, "a backup": 32, "a rebuild": 140}
        expect(all(0 < found[name] <= limit for name, limit in limits.items()), f"a MiB takes these requests: {found}")
    return None


def instructions_of(profile, part):
    """That a profile of callgrind has in the source files with this part in their path."""
    total, counts, is_call = 0, False, False
    for line in profile.splitlines():
        if line.startswith(("fl=", "fi=", "fe=")):
            counts = part in line
        elif line[:1].isdigit() and counts and not is_call:
            total += int(line.split()[1])
        is_call = line.startswith("calls=")
    return total


def small_requests_take_few_instructions_in_the_store():
    """Overwrites of a replica, and reads that pass a snapshot with many leaves."""
    if not shutil.which("valgrind") or os.path.basename(harness.BUILD) != "release":
        return "needs valgrind and the release build"
    block, cluster = b"x" * 4 * KIB, 64 * KIB
    with harness.scratch_dir() as directory, harness.running_daemon(directory, "--io-backend", "epoll") as node:
        clusters.pools_make(node, names=["p"])
        clusters.volume_make(node, "p", size_bytes=8 * MIB)
        clusters.volume_make(node, "p", "layered", 256 * MIB)
        node.api.snapshot_create("layered", "empty")
        with node.connected("layered") as client:
            for offset in range(0, 256 * MIB, cluster):
                client.pwrite(block * 15, offset + len(block))
        node.api.snapshot_create("layered", "scattered")
        blocks = random.Random(1).sample(range(0, 8 * MIB, len(block)), 2048)
        with node.connected("db") as client:
            for offset in blocks:
                client.pwrite(block, offset)
        node.stop()
        node.started_by = ["valgrind", "--tool=callgrind", "--instr-atstart=no", "--compress-strings=no", "--compress-pos=no",
                           f"--callgrind-out-file={directory}/profile"]
        node.process = node.spawn()
        node.wait_ready(180)  # valgrind on a busy machine
        with node.connected("db") as writer, node.connected("layered") as reader:
            def profile(number, request, offsets):
                for offset in offsets:  # loads the maps
                    request(offset)
                harness.run("callgrind_control", "--instr=on", str(node.process.pid))
                for offset in offsets:
                    request(offset)
                harness.run("callgrind_control", "--dump", str(node.process.pid))
                harness.run("callgrind_control", "--instr=off", str(node.process.pid))
                return pathlib.Path(directory, f"profile.{number}").read_text(encoding="utf-8")

            writes = profile(1, lambda offset: writer.pwrite(block, offset), blocks[:256])
            reads = profile(2, lambda offset: reader.pread(len(block), offset), range(0, 256 * MIB, MIB))
    found = {"a write": instructions_of(writes, "src/data/store/") // 256, "its leaf": instructions_of(writes, "/cow_leaf.") // 256,
             "a read's filter": instructions_of(reads, "/cow_filter.c") // 256}
    print(f"instructions: {found}")
    limits = {"a write": 12500, "its leaf": 2800, "a read's filter": 350}
    expect(all(0 < found[name] <= limit for name, limit in limits.items()), f"the store takes these instructions: {found}")
    return None


if __name__ == "__main__":
    sys.exit(harness.run_tests([a_large_write_is_copied_less_than_once_on_each_node, reads_of_a_used_volume_take_few_requests,
                                small_requests_take_few_instructions_in_the_store], sys.argv[1:]))
