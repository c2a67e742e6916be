#!/usr/bin/python3
"""The hand-over of a lease in a live migration, with real daemons.

    tests/attach/hand_over_test.py [NAME ...]       only the tests whose names contain NAME

tests/attach/lease_kernel_test.py has NVMe/TCP and ublk, and tests/simulated/lease_sim_test.c a fault at every step.
Needs root, FUSE, loop devices and qemu-io.
"""
import contextlib
import os
import select
import sqlite3
import subprocess
import sys

import nbd

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import harness  # noqa: E402
from attach.attach_test import Host, host_and_daemon, why_not  # noqa: E402
from attach.lease_test import LEASE, can_write, connect, device_writes, move, three_nodes  # noqa: E402
from clusters import wait_healthy  # noqa: E402
from harness import expect, new_id, wait_until  # noqa: E402

BLOCK = 4096


def guest(node, volume="db"):
    return node.nbd_client(f"{volume}:lease:node")


def take(node, *options):
    return node.oxbow("lease", "take", "db", *options)


def take_refusal(node, *options):
    done = node.oxbow("lease", "take", "db", *options, check=False)
    return done.stderr if done.returncode else ""


def hosts(node):
    """The nodes of the holder and of the incoming host."""
    lease = node.api.call("GET", LEASE)
    return (lease["holders"][0]["node"] if lease["holders"] else None, lease["incoming"] and lease["incoming"]["node"])


def events(node, name):
    return [e["message"] for e in node.api.events(name)]


class Qemu:
    """QEMU's NBD driver in a process of its own, which reconnects as a virtual machine's does."""

    def __init__(self, node, reconnect_s, export="db:lease:node"):
        options = f"driver=nbd,server.type=unix,server.path={node.nbd},export={export},reconnect-delay={reconnect_s}"
        self.process = subprocess.Popen(["qemu-io", "--image-opts", options], stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                                        stderr=subprocess.STDOUT, bufsize=0)
        self.answer()

    def answer(self):
        said = b""
        while not said.endswith(b"qemu-io> "):
            expect(select.select([self.process.stdout], [], [], 120)[0], f"qemu-io hangs after {said!r}")
            piece = self.process.stdout.read(4096)
            expect(piece, f"qemu-io ended with {said!r}")
            said += piece
        return said.decode()

    def writes(self, byte):
        self.process.stdin.write(f"write -P {byte} 0 {BLOCK}\n".encode())
        return f"wrote {BLOCK}/{BLOCK}" in self.answer()

    def close(self):
        self.process.kill()
        self.process.communicate()


def a_guest_migrates_there_and_back_with_the_primary_on_either_side_or_neither():
    with three_nodes(60) as (_, nodes):
        take(nodes[0])
        source, running = nodes[0], guest(nodes[0])
        for number, target in enumerate((nodes[1], nodes[2], nodes[1], nodes[0]), 1):
            expect(f"held exclusively by node {source.name}" in take_refusal(target), "a running guest's lease was taken")
            expect(guest(target).is_read_only(), "a node without the lease has a writable export")
            token = take(target, "--incoming")["token"]
            arriving = guest(target, nodes[0].api.volume("db")["id"])
            running.pwrite(bytes([number]) * BLOCK, BLOCK)
            arriving.flush()
            expect(not arriving.is_read_only() and arriving.pread(BLOCK, BLOCK) == bytes([number]) * BLOCK, "the target cannot read")
            expect(can_write(running) and hosts(target) == (source.name, target.name), "the lease passed without a write")
            expect(take_refusal(target), "the incoming node took the lease by asking for it")
            [lambda c: c.pwrite(b"t" * BLOCK, 0), lambda c: c.trim(BLOCK, 0), lambda c: c.zero(BLOCK, 0)][number % 3](arriving)
            expect(not can_write(running) and hosts(source) == (target.name, None), "the source still writes")
            source.oxbow("lease", "release", "db")
            expect(take(target, "--incoming")["token"] == take(target)["token"] == token and can_write(arriving), "the target lost it")
            running.shutdown()
            source, running = target, arriving
        told = events(nodes[0], "lease.handed_over")
        expect(len(told) == 4 and "from node n0 to node n1, because the incoming host began to write" in told[0], f"{told}")
        wait_until(lambda: "hand-over of the lease on db from node n1 to node n0" in str(nodes[2].api.call("GET", "/v1/audit?about=db")),
                   "the entry in the audit trail")


def a_migration_ends_without_a_write_by_a_release_another_target_or_force():
    with three_nodes(60) as (_, nodes):
        take(nodes[1], "--incoming")
        running = guest(nodes[1])
        expect(hosts(nodes[1]) == ("n1", None), "with no holder, an incoming lease is not an exclusive one")
        take(nodes[2], "--incoming")
        cancelled = guest(nodes[2])
        shown = nodes[0].cli("lease", "show", "db").stdout
        expect("incoming, passes at its first write to node n2" in shown, shown)
        nodes[2].oxbow("lease", "release", "db")
        expect(not can_write(cancelled) and can_write(running), "a cancelled migration took the lease")
        cancelled.shutdown()

        take(nodes[2], "--incoming")
        replaced = guest(nodes[2])
        take(nodes[0], "--incoming")
        arriving = guest(nodes[0])
        expect(not can_write(replaced) and can_write(running), "a replaced target took the lease")
        nodes[1].oxbow("lease", "release", "db")
        expect(hosts(nodes[0]) == ("n0", None) and can_write(arriving) and not can_write(running), "a release did not pass it on")

        take(nodes[2], "--force")
        with contextlib.suppress(nbd.Error):
            guest(nodes[2])
            expect(False, "a process got a second token while it was connected with its first")
        replaced.shutdown()
        expect(can_write(guest(nodes[2])), "a process that had closed the volume cannot open it again")
        expect(not can_write(arriving) and hosts(nodes[0]) == ("n2", None), "force left the holder")


def qemu_keeps_its_export_through_restarts_and_never_gets_a_later_lease():
    with three_nodes(60) as (_, nodes), contextlib.ExitStack() as stack:
        take(nodes[1])
        take(nodes[2], "--incoming")
        source, target = (stack.enter_context(contextlib.closing(Qemu(node, delay))) for node, delay in ((nodes[1], 5), (nodes[2], 100)))
        for node in (nodes[2], nodes[0]):
            node.restart()
        expect(source.writes(1) and target.writes(2) and not source.writes(3), "the wrong side writes")
        nodes[2].restart()
        move(nodes, nodes[2])
        expect(target.writes(4), "QEMU lost its export in a restart")

        take(nodes[1], "--force")
        successor = stack.enter_context(contextlib.closing(Qemu(nodes[1], 100)))
        expect(successor.writes(5) and not source.writes(6) and not target.writes(6), "a former holder wrote on its old connection")
        for end in (nodes[1].stop, nodes[1].kill):
            end()
            nodes[1].start()
            expect(successor.writes(7) and not source.writes(8), "a former holder wrote after it had reconnected")
        expect(connect(nodes[2]).pread(BLOCK, 0) == b"\7" * BLOCK, "a refused write was applied")


def qemu_does_not_go_on_in_a_volume_that_was_reverted_before_it_reconnected():
    def is_written_by_another():
        return subprocess.run(["qemu-io", "-f", "raw", "-c", "write 0 4k", nodes[1].uri("db")], capture_output=True).returncode == 0

    with three_nodes(60) as (_, nodes):
        nodes[0].cli("snapshot", "create", "db", "old")
        nodes[0].cli("snapshot", "create", "db", "latest")
        for snapshot in ("latest", "old"):  # only the first is a revert in one step
            with contextlib.closing(Qemu(nodes[1], 100, "db")) as running:
                expect(running.writes(1), "a new process cannot write")
                nodes[1].restart()
                expect(running.writes(2), "a restart alone has cut it off")
                expect(is_written_by_another(), "another program cannot write")
                nodes[1].kill()
                wait_until(lambda: not nodes[0].api.volume("db")["open_count"], "the end of its connection")
                nodes[1].start()  # an idle QEMU reconnects only with its next request
                wait_healthy(nodes[0])
                idle = [(c["node"], c["from"], c["connections"]) for c in nodes[0].oxbow("volume", "clients", "db")["clients"]]
                expect(idle == [("n1", f"unix:pid={running.process.pid}", 0)], f"the clients are {idle}")
                nodes[0].cli("volume", "revert", f"db@{snapshot}", "--yes")
                expect(not running.writes(3), "it goes on with other data")
                nodes[1].restart()
                expect(not running.writes(4), "it goes on after the next restart")
            other = connect(nodes[1])
            expect(other.pread(BLOCK, 0) == bytes(BLOCK), "a refused write was applied")
            other.shutdown()


def a_local_volume_is_not_reverted_under_a_qemu_that_has_yet_to_reconnect():
    with harness.scratch_dir() as directory, harness.running_daemon(directory) as node:
        node.cli("pool", "create", f"{directory}/pool", "--name", "p", "--size", "64M")
        node.cli("volume", "create", "db", "--size", "4M")
        node.cli("snapshot", "create", "db", "old")
        with contextlib.closing(Qemu(node, 100, "db")) as running:
            expect(running.writes(1), "a new process cannot write")
            node.restart()  # an idle QEMU reconnects only with its next request
            node.refuses(f"in use by process {running.process.pid}", "volume", "revert", "db@old", "--yes")
            expect(running.writes(2), "the refused revert has cut it off")
            node.restart()
        node.cli("volume", "revert", "db@old", "--yes")


def a_guest_that_has_arrived_and_not_written_is_not_cut_off_by_its_next_migration():
    with three_nodes(60) as (_, nodes):
        take(nodes[0])
        take(nodes[1], "--incoming")
        running = guest(nodes[1])
        said = take_refusal(nodes[2], "--incoming")
        expect("the last migration of db has not ended" in said, f"the next migration: {said!r}")
        nodes[0].oxbow("lease", "release", "db")
        take(nodes[2], "--incoming")
        expect(can_write(running), "the running guest was cut off")


def the_first_write_waits_for_the_metastore_while_the_holder_goes_on():
    with three_nodes(60) as (directory, nodes):
        take(nodes[1])
        take(nodes[2], "--incoming")
        running, arriving = guest(nodes[1]), guest(nodes[2])
        with contextlib.closing(sqlite3.connect(f"{directory}/metastore.db", timeout=60, isolation_level=None)) as lock:
            lock.execute("BEGIN IMMEDIATE")
            cookie = arriving.aio_pwrite(nbd.Buffer.from_bytearray(bytearray(b"t" * BLOCK)), BLOCK)
            wait_until(lambda: events(nodes[0], "lease.hand_over_waiting"), "the event", 60, 0.2)
            expect(can_write(running) and arriving.pread(BLOCK, BLOCK) == bytes(BLOCK), "the lease passed without the metastore")
            expect(not arriving.aio_command_completed(cookie), "the first write did not wait")
        while not arriving.aio_command_completed(cookie):
            arriving.poll(-1)
        expect(not can_write(running) and arriving.pread(BLOCK, BLOCK) == b"t" * BLOCK, "the wrong side writes")


def a_dead_source_leaves_the_volume_to_its_target_and_a_dead_target_to_anybody():
    with three_nodes(3) as (_, nodes):
        take(nodes[0])
        take(nodes[1], "--incoming")
        running, arriving = guest(nodes[0]), guest(nodes[1])
        nodes[0].freeze()  # it is the primary too
        wait_until(lambda: "being handed over to node n1" in take_refusal(nodes[2]), "the end of the source's protection", 90, 0.5)
        expect(can_write(arriving), "the target cannot write")
        nodes[0].thaw()
        expect(not can_write(running), "the source wrote after it woke up")
        wait_until(lambda: any(n.api.volume("db")["health"] == "healthy" for n in nodes), "the resync", 90, 0.2)
        nodes[1].kill()
        wait_until(lambda: not take_refusal(nodes[2]), "the displacement of a dead node", 90, 0.5)
        expect(can_write(guest(nodes[2])), "the new guest cannot write")


def no_migration_begins_while_a_guest_that_was_cut_off_may_run():
    with three_nodes(3) as (_, nodes):
        take(nodes[1])
        nodes[1].kill()  # its guest runs on
        take(nodes[2], "--force")
        for _ in ("revocation", "retry"):
            nodes[2].oxbow("lease", "revoke", "db", "--node", "n2", "--yes")
        wait_until(lambda: any(n["name"] == "n1" and not n["is_alive"] for n in nodes[0].api.call("GET", "/v1/nodes")["nodes"]),
                   "end of its heartbeat")
        expect("node n2 was cut off" in take_refusal(nodes[0], "--incoming"), "a revoked guest migrated")
        nodes[2].oxbow("lease", "release", "db")
        take(nodes[2])
        expect("node n1 was cut off" in take_refusal(nodes[0], "--incoming"), "a guest migrated from a node whose daemon is down")
        nodes[0].oxbow("lease", "forget", "db", "--yes")
        take(nodes[0], "--incoming")
        expect(can_write(guest(nodes[0])), "the real guest cannot migrate")
        expect("cut off, but not yet detached from node n2" in nodes[0].cli("lease", "show", "db").stdout, "its source is not listed")


def no_migration_arrives_beside_the_process_that_was_cut_off():
    with three_nodes(3) as (_, nodes):
        take(nodes[2])
        with contextlib.closing(Qemu(nodes[2], 60)) as outdated:
            take(nodes[1], "--force")
            wait_until(lambda: "cut off" in nodes[2].cli("lease", "show", "db").stdout, "the cut-off host in its own records")
            expect(f"process {outdated.process.pid} " in take_refusal(nodes[2], "--incoming"), "a guest arrived beside its old copy")
            expect("node n2 was cut off" in take_refusal(nodes[0], "--incoming"), "the refusal ended the guard")
        wait_until(lambda: not take_refusal(nodes[2], "--incoming"), "a migration once that process has ended")


def a_device_is_handed_over_and_taken_by_force():
    with host_and_daemon("db") as (host, daemon), contextlib.ExitStack() as stack:
        other = Host(os.path.join(daemon.directory, "other"), daemon.socket)
        stack.callback(other.run, "detach", "db", "--force")
        source = host.attach("db", "--exclusive")["device"]
        target = other.attach("db", "--incoming")["device"]
        expect(other.attach("db", "--incoming")["device"] == target and other.listed()[0]["state"] == "attached", f"{other.listed()}")
        other.oxbow("attachment", "reap")
        expect(device_writes(source), "attaching took the lease")
        read = subprocess.run(["dd", f"if={target}", "iflag=direct", f"bs={BLOCK}", "count=1"], capture_output=True, check=True).stdout
        expect(read == b"d" * BLOCK, "the target reads what the volume held when it was attached")
        expect(device_writes(target) and not device_writes(source) and host.listed()[0]["state"] == "revoked", "the wrong host writes")
        source = host.attach("db", "--incoming")["device"]
        expect(device_writes(target) and host.attach("db", "--exclusive", "--force")["device"] == source, "it cannot come back")
        expect(not device_writes(target) and device_writes(source), "force left the holder")
        target = other.attach("db", "--exclusive", "--force")["device"]
        host.detach("db")
        expect(device_writes(target), "the former holder's detach released the lease")


def requests_that_make_no_sense_are_refused():
    port = harness.free_port("127.0.0.1")
    with host_and_daemon("db", options=("--node", "n", "--nbd", f"tcp:127.0.0.1:{port}", "--nbd-insecure")) as (_, daemon):
        wait_until(lambda: not take_refusal(daemon), "the lease")
        for words in ("lease take db --incoming --force", "attach db --force --shared", "attach db --incoming --shared",
                      "attach db --incoming --exclusive --force", "attach db --incoming --on n"):
            expect(daemon.oxbow(*words.split(), check=False).returncode == 2, f"{words} is no usage error")
        for body in ({"claim": new_id(), "incoming": True, "force": True}, {"claim": new_id(), "shared": True, "force": True},
                     {"node": "n", "incoming": True}):
            no = harness.refusal(daemon.api.call, "POST", LEASE, body)
            expect(no.body["error"] == "INVAL", f"{no.body}")
        remote = subprocess.run(["qemu-io", "-r", "-f", "raw", "-c", "length", f"nbd://127.0.0.1:{port}/db:lease:node"],
                                capture_output=True, text=True, check=False)
        expect("only on its unix socket" in remote.stderr, remote.stderr)


TESTS = [
    a_guest_migrates_there_and_back_with_the_primary_on_either_side_or_neither,
    a_migration_ends_without_a_write_by_a_release_another_target_or_force,
    qemu_keeps_its_export_through_restarts_and_never_gets_a_later_lease,
    qemu_does_not_go_on_in_a_volume_that_was_reverted_before_it_reconnected,
    a_local_volume_is_not_reverted_under_a_qemu_that_has_yet_to_reconnect,
    a_guest_that_has_arrived_and_not_written_is_not_cut_off_by_its_next_migration,
    the_first_write_waits_for_the_metastore_while_the_holder_goes_on,
    a_dead_source_leaves_the_volume_to_its_target_and_a_dead_target_to_anybody,
    no_migration_begins_while_a_guest_that_was_cut_off_may_run,
    no_migration_arrives_beside_the_process_that_was_cut_off,
    a_device_is_handed_over_and_taken_by_force,
    requests_that_make_no_sense_are_refused,
]

if __name__ == "__main__":
    if why := why_not():
        harness.skip(why)
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
