#!/usr/bin/python3
"""What one commit costs each of three replicas under TLS, as the kernel counts it. Needs root, for loop devices.

    tests/cluster/commit_cost_test.py [NAME ...]

Timers and a busy machine add to every count, so each is the least of several batches.
"""

import contextlib
import os
import pathlib
import re
import signal
import subprocess
import sys

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
import harness  # noqa: E402
from harness import GIB, MIB, expect, wait_until  # noqa: E402

BLOCK = 4096
BATCHES, COMMITS = 12, 20
FUA = 1  # NBD's flag


def attribute(device, name):
    return pathlib.Path(f"/sys/block/{os.path.basename(device)}/{name}")


@contextlib.contextmanager
def disk(path, cache):
    with harness.loop_device(path, GIB) as device:
        attribute(device, "queue/write_cache").write_text(cache)
        try:
            yield device
        finally:
            attribute(device, "queue/write_cache").write_text("write back")  # the setting outlives the device's file


@contextlib.contextmanager
def replicated(cache):
    """Yields the nodes. The first serves the volume db."""
    with harness.scratch_dir() as directory, contextlib.ExitStack() as stack:
        key = pathlib.Path(f"{directory}/key")
        key.write_text(os.urandom(32).hex(), "ascii")
        key.chmod(0o600)
        options = ("--cluster-key-file", str(key), "--cluster-tls", "required", "--copy-timeout", "60", "--fail-over", "600")
        devices = [stack.enter_context(disk(f"{directory}/disk{i}", cache)) for i in range(clusters.NODES)]
        _, nodes = stack.enter_context(clusters.cluster(lambda at, i: clusters.Node(at, i, options=options, pool_path=devices[i])))
        clusters.volume_make(nodes[0], size_bytes=256 * MIB)
        clusters.wait_healthy(nodes[0])
        yield nodes


def sleeps(node):
    """So far, by the id of each thread that requests pass through: the data reactors, and the kernel's helpers of their rings."""
    found = {}
    for task in pathlib.Path(f"/proc/{node.process.pid}/task").iterdir():
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            if match := re.match(r"Name:\t(oxbow-data|iou-wrk).*\nvoluntary_ctxt_switches:\t(\d+)", (task / "status").read_text(), re.S):
                found[task.name, match[1]] = int(match[2])
    return found


def counters(nodes):
    """Totals, by (what, whose)."""
    found = {}
    for node in nodes:
        fields = attribute(node.pool_path, "stat").read_text().split()
        # The kernel counts a flush as an empty write too.
        found |= {("flushes", node): int(fields[15]), ("writes", node): int(fields[4]) + int(fields[5]) - int(fields[15])}
        found |= {("helper switches" if name == "iou-wrk" else "switches", task): n for (task, name), n in sleeps(node).items()}
    return found


def cost(nodes, commit, count=COMMITS):
    least = {}
    for batch in range(BATCHES):
        before = counters(nodes)
        for number in range(count):
            commit(batch * count + number)
        after = counters(nodes)
        for what in ("writes", "flushes", "switches", "helper switches"):
            each = sum(total - before.get(key, 0) for key, total in after.items() if key[0] == what) / count / len(nodes)
            least[what] = min(least.get(what, each), each)
    return least


def system_calls(nodes, commit):
    """Of the data reactors."""
    tasks = [task for node in nodes for task, name in sleeps(node) if name == "oxbow-data"]
    log, counts = pathlib.Path(f"{nodes[0].directory}/calls"), []
    with subprocess.Popen(["strace", "-qq", "-o", log, "-p", ",".join(tasks)]) as tracer:
        try:
            wait_until(lambda: all(f"TracerPid:\t{tracer.pid}\n" in pathlib.Path(f"/proc/{task}/status").read_text() for task in tasks),
                       "strace")
            for batch in range(BATCHES):
                start = log.stat().st_size
                for number in range(COMMITS):
                    commit(batch * COMMITS + number)
                counts.append(len(re.findall(rb"^\d+ +\w+\(", log.read_bytes()[start:], re.M)))
        finally:
            tracer.send_signal(signal.SIGINT)
    expect(min(counts) >= COMMITS, "strace saw too little")
    return min(counts) / COMMITS / len(nodes)


def expect_at_most(title, found, limits):
    print(f"    {title}: " + ", ".join(f"{value:.2f} {what}" for what, value in found.items()))
    expect(found["writes"] >= 1 and all(found[what] <= limit for what, limit in limits.items()), f"{title} may cost {limits}")


def commits_cost_at_most(cache, limits, calls):
    with replicated(cache) as nodes, nodes[0].connected("db") as client:
        def commit(number):
            client.pwrite(os.urandom(BLOCK), number * BLOCK, FUA)

        # First, because small commits that a busy machine delays signal congestion, which cuts large writes into pieces.
        large = os.urandom(MIB)
        found = cost(nodes, lambda number: client.pwrite(large, (8 + number) * MIB, FUA), 1)
        expect_at_most("a first write of 1 MiB", found, {"writes": 5})
        expect_at_most("a first write", cost(nodes, commit), limits)
        nodes[0].api.snapshot_create("db", "s")
        expect_at_most("after a snapshot", cost(nodes, commit), limits)
        found = cost(nodes, commit) | {"system calls": system_calls(nodes, commit)}
        expect_at_most("an overwrite", found, limits | {"system calls": calls})


def a_commit_is_two_writes_and_one_flush():
    commits_cost_at_most("write back", {"writes": 2.5, "flushes": 1.3, "switches": 5, "helper switches": 3}, 8)


def on_a_write_through_disk_a_commit_needs_no_other_thread():
    commits_cost_at_most("write through", {"writes": 2.5, "switches": 4, "helper switches": 0.5}, 7)


def a_commit_stays_durable_when_the_disk_gets_a_cache():
    """Until the daemon notices, it writes with FUA, which the kernel turns into flushes for a loop device."""
    with replicated("write through") as nodes, nodes[0].connected("db") as client:
        def commit(_):
            before = counters(nodes)
            client.pwrite(os.urandom(BLOCK), 0)
            client.flush()
            after = counters(nodes)
            expect(all(after["flushes", node] > before["flushes", node] for node in nodes), "a commit was left in a disk's cache")

        client.pwrite(os.urandom(BLOCK), 0, FUA)
        for node in nodes:
            attribute(node.pool_path, "queue/write_cache").write_text("write back")
        cost(nodes, commit, 2)
        wait_until(lambda: cost(nodes, lambda _: client.pwrite(os.urandom(BLOCK), 0), 2)["flushes"] == 0, "use of the cache", 60, 0.5)
        cost(nodes, commit, 2)


TESTS = (
    a_commit_is_two_writes_and_one_flush,
    on_a_write_through_disk_a_commit_needs_no_other_thread,
    a_commit_stays_durable_when_the_disk_gets_a_cache,
)

if __name__ == "__main__":
    if os.geteuid() != 0 or not os.path.exists("/dev/loop-control"):
        harness.skip("loop devices need root")
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
