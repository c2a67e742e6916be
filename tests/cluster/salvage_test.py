#!/usr/bin/python3
"""No client goes on with a volume that a salvage or a revert has taken back in time, and its waiting writes do not reach it (V9).

    tests/cluster/salvage_test.py [NAME ...]

tests/frontends/paths_kernel_test.py has ublk and Linux's NVMe host.
"""
import concurrent.futures
import contextlib
import os
import sys

import nbd

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
import harness  # noqa: E402
from attach import lease_test  # noqa: E402
from cluster import closed_test, forward_test, rolling_machine  # noqa: E402
from frontends import nvme_wire  # noqa: E402
from harness import expect, wait_until  # noqa: E402

BLOCK = 4096
OLD, LOST = b"o" * BLOCK, b"l" * BLOCK


def salvage(node, *options, pool="p1"):
    return node.oxbow("volume", "salvage", "db", "--pool", pool, *options, check=False)


def lose_the_newer_replica(nodes, primary, export="db"):
    """Block 0 is then OLD in p1, and was LOST in p0. Returns once `primary` could salvage the volume."""
    newer, older, _ = nodes
    with newer.connected(export) as client:
        client.pwrite(OLD, 0, nbd.CMD_FLAG_FUA)
        older.kill()
        client.pwrite(LOST, 0, nbd.CMD_FLAG_FUA)
    newer.kill()
    older.process = older.spawn()
    wait_until(lambda: primary.oxbow("volume", "move", "db", "--to", primary.name, check=False).returncode == 0, "a primary", 60, 0.2)
    wait_until(lambda: "would be lost" in salvage(primary).stderr, "the offer of a salvage", 60, 0.2)


def expect_salvaged(node, *options):
    said = salvage(node, "--accept-loss", *options)
    expect(said.returncode == 0, said.stderr)


def expect_old(node):
    with node.connected("db") as client:
        expect(client.pread(64 * BLOCK, 0) == OLD + bytes(63 * BLOCK), "the salvaged volume has changed")


def nbd_clients_fail(primary_stays):
    with forward_test.volume() as (directory, nodes), harness.running(clusters.Node(directory, 3)) as far, contextlib.ExitStack() as stack:
        threads = stack.enter_context(concurrent.futures.ThreadPoolExecutor())
        primary = nodes[2 if primary_stays else 1]
        if primary_stays:
            forward_test.move(primary)
        primary.cli("volume", "set", "db", "--writers", "many")
        clusters.wait_known(far)
        guests = [rolling_machine.Qemu(node.nbd, "db") for node in (nodes[2], far)]  # they reconnect if they can
        for guest in guests:
            stack.callback(guest.process.kill)
        idle = far.nbd_client("db")
        lose_the_newer_replica(nodes, primary)
        writes = [threads.submit(guest.ask, f"write {BLOCK} {BLOCK}") for guest in guests]
        if primary_stays:
            wait_until(lambda: forward_test.stats_of(primary)["in_flight"] == len(guests), "writes that wait on the primary")
        expect_salvaged(primary)
        for guest, write in zip(guests, writes, strict=True):
            for said in (write.result(60), guest.ask(f"read 0 {BLOCK}")):
                expect("Input/output error" in said, f"QEMU goes on: {said}")
        expect(not lease_test.can_write(idle), "a client that was idle goes on")
        expect_old(far)

        fresh = far.nbd_client("db")
        expect_salvaged(primary)
        forward_test.move(far)
        expect(lease_test.can_write(fresh), "a repeated salvage has cut off a later client")


def nbd_clients_fail_if_their_writes_wait_on_the_primary():
    nbd_clients_fail(primary_stays=True)


def nbd_clients_fail_if_their_writes_wait_for_a_primary():
    nbd_clients_fail(primary_stays=False)


def a_lease_is_revoked_although_its_holder_is_not_connected():
    with forward_test.volume(clusters.open_node) as (_, nodes):
        grant = lease_test.acquire_soon(nodes[2])
        suffix = f":lease:{grant['token']}"
        expect(closed_test.admits(nodes[0], closed_test.HOST + suffix), "the holder is refused")
        lose_the_newer_replica(nodes, nodes[1], "db" + suffix)
        expect_salvaged(nodes[1])
        expect(not closed_test.admits(nodes[1], closed_test.HOST + suffix), "the holder returns by NVMe/TCP")
        expect(not lease_test.is_admitted(nodes[2], grant), "the holder returns by NBD")
        expect_old(nodes[1])
        expect(lease_test.can_write(lease_test.connect(nodes[2], lease_test.acquire_soon(nodes[2]))), "the host cannot attach again")


def nvme_queue(node):
    host, port = node.address.split(":")
    return nvme_wire.Queue((host, int(port)), timeout_s=60)


def expect_held_up(primary):
    said = salvage(primary, "--accept-loss")
    expect(said.returncode == 1 and "uses it without a lease" in said.stderr, f"{said}")


def an_nvme_host_without_a_lease_holds_a_salvage_up_on_any_node():
    with forward_test.volume(clusters.open_node) as (_, nodes):
        primary, nqn = nodes[2], nodes[0].api.volume("db")["nqn"]
        forward_test.move(primary)
        primary.cli("volume", "set", "db", "--writers", "many")
        with nvme_queue(primary) as queue:
            expect(queue.connect(nqn).status == 0, "the host is refused")
            lose_the_newer_replica(nodes, primary)
            expect_held_up(primary)
        wait_until(lambda: not primary.api.call("GET", "/v1/clients")["clients"], "the end of the association")
        wait_until(lambda: closed_test.admits(nodes[1], closed_test.HOST), "a path through the other node", every_s=0.1)
        with nvme_queue(nodes[1]) as queue:
            expect(queue.connect(nqn).status == 0, "the host is refused")
            expect_held_up(primary)
        wait_until(lambda: salvage(primary, "--accept-loss").returncode == 0, "a salvage once the host has gone", every_s=0.2)
        expect_old(primary)


def so_does_one_that_is_about_to_try_again_unless_the_salvage_is_forced():
    with forward_test.volume(clusters.open_node) as (_, nodes):
        nqn = nodes[0].api.volume("db")["nqn"]
        lose_the_newer_replica(nodes, nodes[1])
        with nvme_queue(nodes[1]) as queue:
            expect(queue.connect(nqn).status != 0, "an unavailable volume admits a host")
        expect_held_up(nodes[1])
        expect_salvaged(nodes[1], "--force")
        expect_old(nodes[1])


def a_salvage_that_is_refused_cuts_nobody_off():
    with forward_test.volume() as (_, nodes):
        grant = lease_test.acquire_soon(nodes[2])
        client = lease_test.connect(nodes[2], grant)
        expect("needs no salvage" in salvage(nodes[0], "--accept-loss").stderr, "a healthy volume was salvaged")
        lose_the_newer_replica(nodes, nodes[1], f"db:lease:{grant['token']}")
        expect("is unreachable" in salvage(nodes[1], "--accept-loss", pool="p0").stderr, "an offline replica was salvaged")
        nodes[0].start()
        expect(client.pread(BLOCK, 0) == LOST and lease_test.can_write(client), "the client does not go on")


def a_revert_and_a_restore_revoke_the_lease_of_a_host_that_is_cut_off():
    with lease_test.three_nodes(fail_over_s=2) as (directory, (primary, other, _)):
        primary.oxbow("target", "add", "t", f"file://{directory}/target", "--no-encrypt")
        primary.oxbow("backup", "create", "db", "b", "--wait")
        primary.oxbow("snapshot", "create", "db", "s")
        for words in (("volume", "revert", "db@s"), ("backup", "restore", "db@b", "--into", "db", "--wait")):
            grant = primary.api.call("POST", lease_test.LEASE, {"host": "far", "claim": harness.new_id()})
            expect(other.oxbow("volume", "revert", "db@typo", "--yes", check=False).returncode != 0, "a revert to no snapshot")
            expect(lease_test.is_admitted(primary, grant), "a mistyped revert revoked the lease")
            # A restore is refused until the holder could be displaced.
            wait_until(lambda words=words: other.oxbow(*words, "--yes", check=False).returncode == 0, f"the {words[1]}", every_s=0.2)
            expect(not lease_test.is_admitted(primary, grant), f"the host is admitted after the {words[1]}")


TESTS = [
    a_revert_and_a_restore_revoke_the_lease_of_a_host_that_is_cut_off,
    nbd_clients_fail_if_their_writes_wait_on_the_primary,
    nbd_clients_fail_if_their_writes_wait_for_a_primary,
    a_lease_is_revoked_although_its_holder_is_not_connected,
    an_nvme_host_without_a_lease_holds_a_salvage_up_on_any_node,
    so_does_one_that_is_about_to_try_again_unless_the_salvage_is_forced,
    a_salvage_that_is_refused_cuts_nobody_off,
]

if __name__ == "__main__":
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
