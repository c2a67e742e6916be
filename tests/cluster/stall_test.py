#!/usr/bin/python3
"""Three daemons, and one pool on a file system that is frozen: a hung disk is done without, or named if it has the last replica.

    tests/cluster/stall_test.py [NAME ...]

Needs root and loop devices; without them it is skipped. The simulator has the other half-dead faults, and checks the time limit.
"""
import contextlib
import os
import signal
import subprocess
import sys

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
from cluster.health_test import PATIENT, expect_everywhere, run, says  # noqa: E402
import harness  # noqa: E402
from harness import MIB, expect, wait_until  # noqa: E402


def succeeds(*command):
    return subprocess.run(command, capture_output=True, check=False).returncode == 0


@contextlib.contextmanager
def cluster(hung_index):
    """Yields the nodes, and a context in which the disk of one of them hangs."""
    with harness.scratch_dir() as directory:
        image, mounted = f"{directory}/image", f"{directory}/mounted"
        os.mkdir(mounted)
        subprocess.run(["mkfs.ext4", "-q", image, "300M"], check=True, capture_output=True)
        if not succeeds("mount", "-o", "loop", image, mounted):
            harness.skip("cannot mount a loop device")

        def make(place, index):
            return clusters.Node(place, index, options=PATIENT, pool_path=f"{mounted}/pool" if index == hung_index else None)

        @contextlib.contextmanager
        def hung():
            subprocess.run(["fsfreeze", "--freeze", mounted], check=True)
            try:
                yield
            finally:
                subprocess.run(["fsfreeze", "--unfreeze", mounted], check=True)

        try:
            with clusters.cluster(make, (200 * MIB,) * 3, alive=True) as (_, nodes):
                yield nodes, hung
        finally:
            wait_until(lambda: succeeds("umount", mounted), "unmounting", 60, 0.1)


def is_done_without(hung_index):
    with cluster(hung_index) as (nodes, hung):
        volume_id = clusters.volume_make(nodes[0])
        nodes[0].qemu_io("db", "write -P 1 0 1M", "flush")
        with hung():
            # The first write stays with the hung disk, and lands after the second was acknowledged.
            nodes[0].qemu_io("db", "write -P 2 0 64k", "write -P 3 0 64k", "write -P 4 2M 64k", "flush", "read -P 3 0 64k")
            why = expect_everywhere(nodes[:1], "db", "degraded")
            says(why, rf"^  n{hung_index}/p{hung_index} +failed .*it completes no requests")
            says(run(nodes[0], "metrics").stdout, rf'^oxbow_replica_trouble{{volume="db",pool="p{hung_index}",.*trouble="hung"}} 1$')
        clusters.wait_healthy(nodes[0])
        nodes[0].qemu_io("db", "read -P 3 0 64k", "read -P 1 64k 960k", "read -P 4 2M 64k", "flush")
        expect("oxbow_replica_trouble{" not in run(nodes[0], "metrics").stdout, "a replica that is in sync again has a trouble")
        clusters.copies_are_the_same(nodes, volume_id)


def a_hung_disk_under_the_primary_is_done_without():
    is_done_without(0)


def a_hung_disk_on_another_node_is_done_without():
    is_done_without(2)


def the_last_replica_is_waited_for_and_named():
    with cluster(0) as (nodes, hung):
        clusters.volume_make(nodes[0], "p0,p2")
        nodes[0].qemu_io("db", "write -P 1 0 1M", "flush")
        nodes[2].kill()
        nodes[0].qemu_io("db", "write -P 1 0 1M", "flush")
        with hung():
            writer = subprocess.Popen(["qemu-io", "-f", "raw", "-c", "write -P 2 0 64k", nodes[0].uri("db")], stdout=subprocess.DEVNULL)
            why = expect_everywhere(nodes[:2], "db", "unavailable")
            says(why, r"requests wait for n0/p0 \(it completes no requests", r"oxbow pool show \S*p0$")
            expect(clusters.role_of(nodes[0], "p0") == "member" and writer.poll() is None, "the last replica was given up")
        expect(writer.wait(60) == 0, "the write that waited has failed")
        expect_everywhere(nodes[:2], "db", "degraded")
        nodes[0].qemu_io("db", "read -P 2 0 64k")


def a_hung_disk_under_a_local_volume_is_named():
    with cluster(0) as (nodes, hung):
        nodes[0].api.call("POST", "/v1/volumes", {"name": "db", "size_bytes": 8 * MIB, "pool": "p0"})
        expect_everywhere(nodes[:2], "db", "healthy")
        with hung():
            writer = subprocess.Popen(["qemu-io", "-f", "raw", "-c", "write -P 2 0 64k", nodes[0].uri("db")], stdout=subprocess.DEVNULL)
            says(expect_everywhere(nodes[:2], "db", "unavailable"), r"requests wait for n0/p0 \(its disk completes no requests")
            says(run(nodes[1], "status").stdout, "its disk completes no requests")
            says(run(nodes[0], "metrics").stdout, r'^oxbow_pool_disk_stalled_seconds{pool="p0"} ([89]|\d\d)')
        expect(writer.wait(60) == 0, "the write that waited has failed")
        expect_everywhere(nodes[:2], "db", "healthy")


def a_daemon_that_cannot_finish_exiting_closes_its_connections():
    for how in (signal.SIGTERM, signal.SIGKILL):
        with cluster(0) as (nodes, hung):
            clusters.volume_make(nodes[0])
            with hung():
                reader = subprocess.Popen(["qemu-io", "-f", "raw", nodes[0].uri("db")],
                                          stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
                reader.stdin.write("write 0 64k\n")
                reader.stdin.flush()
                expect("wrote" in reader.stdout.readline(), "the write was not acknowledged without the hung disk")
                nodes[0].process.send_signal(how)
                wait_until(lambda how=how: how == signal.SIGKILL or "daemon.stopped" in nodes[0].log_tail(), "the daemon's end", 60, 0.1)
                expect("failed" in reader.communicate("write 0 64k\n", timeout=60)[0], "a stopped daemon took a write")
                expect(nodes[0].process.poll() is None, "the frozen file system did not hold the process")
            nodes[0].process.wait()


TESTS = [
    a_daemon_that_cannot_finish_exiting_closes_its_connections,
    a_hung_disk_under_a_local_volume_is_named,
    a_hung_disk_under_the_primary_is_done_without,
    a_hung_disk_on_another_node_is_done_without,
    the_last_replica_is_waited_for_and_named,
]

if __name__ == "__main__":
    if os.geteuid() != 0:
        harness.skip("not root")
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
