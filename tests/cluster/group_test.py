#!/usr/bin/python3
"""Group snapshots on three real daemons, through `oxbow`, while a client writes to one volume after the other.

    tests/cluster/group_test.py [NAME ...]

tests/simulated/group_sim_test.c has the faults that need exact timing.
"""
import concurrent.futures
import contextlib
import itertools
import os
import subprocess
import sys
import threading

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
import harness  # noqa: E402
from harness import MIB, Gone, Refused, expect, new_id, wait_until  # noqa: E402

GROUPS = "/v1/snapshot-groups"


def number_in(node, export):
    client = node.nbd_client(export)
    number = int.from_bytes(client.pread(4096, 0), "little")
    client.shutdown()
    return number


@contextlib.contextmanager
def chain(volumes):
    """Writes 1, 2, 3 ... to the (node, name) pairs in turn, each after the one before was acknowledged. Yields a list with the latest."""
    clients, stop, latest = [node.nbd_client(name) for node, name in volumes], threading.Event(), [0]

    def run():
        for number in itertools.takewhile(lambda _: not stop.is_set(), itertools.count(1)):
            clients[number % len(clients)].pwrite(number.to_bytes(4096, "little"), 0)
            latest[0] = number
    with concurrent.futures.ThreadPoolExecutor(1) as threads:
        writer = threads.submit(run)
        try:
            wait_until(lambda: latest[0] > len(clients) or writer.done(), "the first writes")
            yield latest
        finally:
            stop.set()
        writer.result()
    for client in clients:
        client.shutdown()


def is_one_instant(volumes, snapshot):
    numbers = [number_in(node, f"{name}@{snapshot}") for node, name in volumes]
    return max(numbers) - min(numbers) == len(volumes) - 1


def refusal(node, *words):
    done = node.oxbow("snapshot", *words, check=False)
    expect(done.returncode != 0, f"{words} succeeded")
    return done.stdout + done.stderr


def names(node, volume):
    return [s["name"] for s in node.api.snapshots(volume)]


def no_dependent_write_is_split_across_primaries_and_local_volumes():
    with clusters.cluster() as (_, nodes):
        for node, name in zip(nodes, ("db", "wal", "index"), strict=True):
            clusters.volume_make(node, name=name)
        nodes[1].api.volume_create("scratch", MIB, pool=nodes[1].pool)
        volumes = [(nodes[0], "db"), (nodes[1], "wal"), (nodes[2], "index"), (nodes[1], "scratch")]
        with chain(volumes), concurrent.futures.ThreadPoolExecutor(2) as threads:
            def take(i):
                return nodes[i % 3].oxbow("snapshot", "create-group", f"g{i}", "db", "wal,index", "p1/scratch")["pause_us"]
            pauses = sorted(threads.map(take, range(12)))
            for i in range(4):
                for node, name in volumes:
                    node.api.snapshot_create(name, f"single{i}")
        split = [i for i in range(12) if not is_one_instant(volumes, f"g{i}")]
        expect(not split, f"groups {split} are not of one instant")
        expect(not all(is_one_instant(volumes, f"single{i}") for i in range(4)), "the check passes snapshots that were taken one by one")
        print(f"   writes paused for at most: median {pauses[len(pauses) // 2] / 1000:.0f} ms, worst {pauses[-1] / 1000:.0f} ms")


def a_group_is_repeated_listed_and_deleted_as_a_whole_and_mistakes_leave_nothing():
    with clusters.cluster() as (_, nodes):
        a, b, c = nodes
        clusters.volume_make(a, name="db")
        clusters.volume_make(b, name="wal")
        c.api.volume_create("scratch", MIB, pool=c.pool)
        group_id, time = new_id(), "2026-01-02T03:04:05"
        first = a.oxbow("snapshot", "create-group", time, "db", "wal", "p2/scratch", "--id", group_id)
        again = c.oxbow("snapshot", "create-group", time, "scratch", "wal", "db", "--id", group_id)
        expect(again["snapshots"] == first["snapshots"] and again["name"] == "2026-01-02T03-04-05", f"{first} {again}")
        expect(b.api.snapshot(f"db@{time}")["group"] == {"id": group_id, "name": again["name"], "state": "ready"}, "the member's group")
        table = subprocess.check_output([harness.OXBOW, "-s", b.socket, "snapshot", "list-groups"], text=True)
        expect("ready" in table and "db,wal,scratch" in table, table)

        b.api.snapshot_create("wal", "taken")
        for words, wanted in (((time, "db", "wal"), "already exists"), (("taken", "db", "wal"), "already has a snapshot named"),
                              (("x", "db", "nowhere"), "not found"), (("x", "db", "db"), "listed twice"),
                              (("x", "db", "scratch"), "call it p2/scratch"), (("x", "db", "wal@taken"), "wal@taken"),
                              (("x", "db", "--id", group_id), "already has this id"), (("x", *["db"] * 101), "1 to 100"),
                              (("a/b", "db"), "must be 1 to 63 characters"), (("x", ","), "1 to 100")):
            said = refusal(a, "create-group", *words)
            expect(wanted in said, f"{words}: {said}")
        expect("snapshot delete-group" in refusal(c, "delete", f"wal@{time}"), "a member was deleted alone")
        expect(names(a, "db") == [again["name"]] and len(a.api.call("GET", GROUPS)["groups"]) == 1, "a mistake left something")

        b.oxbow("volume", "move", "db", "--to", "n1")
        a.api.volume_delete("wal")
        a.oxbow("snapshot", "delete-group", time)
        a.api.call("DELETE", f"{GROUPS}/{group_id}")
        expect(not names(a, "db") and not names(c, "scratch") and not c.api.call("GET", GROUPS)["groups"], "the deletion left something")
        expect("not found" in refusal(a, "delete-group", time), "deleting by name what is not there")


def a_single_snapshot_is_renamed_and_deleted_through_a_node_that_is_not_its_primary():
    with clusters.cluster() as (_, (primary, other, _c)):
        clusters.volume_make(primary)
        primary.api.snapshot_create("db", "one")
        by_id = primary.api.snapshot_create("db", "two")["id"]
        clusters.wait_known(other)
        other.oxbow("snapshot", "rename", "db@one", "first")
        other.oxbow("snapshot", "delete", "db@first", "--wait")
        for _ in range(2):
            other.api.snapshot_delete(by_id)
        expect(not names(primary, "db"), f"{names(primary, 'db')} are left")


def a_snapshot_does_not_count_as_deleted_while_its_primary_is_away():
    with clusters.cluster() as (_, (primary, other, _c)):
        clusters.volume_make(primary, "p0")
        by_id = primary.api.snapshot_create("db", "one")["id"]
        clusters.wait_known(other)
        primary.kill()
        why = harness.refusal(other.api.snapshot_delete, by_id)
        expect("is unreachable" in str(why), f"{why}")


def a_group_with_a_dead_node_is_refused_and_its_deletion_ends_when_the_node_returns():
    with clusters.cluster() as (_, (a, _b, c)):
        a.api.volume_create("here", MIB, pool=a.pool)
        c.api.volume_create("there", MIB, pool=c.pool)
        a.oxbow("snapshot", "create-group", "old", "here", "p2/there")
        c.kill()
        expect("n2" in refusal(a, "create-group", "new", "here", "p2/there"), "the refusal names the node")
        expect("only partly deleted" in refusal(a, "delete-group", "old"), "the deletion cannot be complete")
        expect([(g["name"], g["state"]) for g in a.api.call("GET", GROUPS)["groups"]] == [("old", "deleting")], "the records")
        c.start()
        wait_until(lambda: not a.api.call("GET", GROUPS)["groups"], "the cleanup", 60, 0.1)
        expect(not names(a, "here") and not names(c, "there"), "a snapshot is left")


def a_coordinator_that_is_killed_leaves_whole_groups_or_nothing_and_writes_go_on():
    with clusters.cluster() as (_, (a, b, coordinator)):
        clusters.volume_make(a, copies="p0,p1", name="db")
        clusters.volume_make(b, copies="p0,p1", name="wal")
        volumes, numbers = [(a, "db"), (b, "wal")], itertools.count()

        def take_until_killed():
            with contextlib.suppress(Gone):
                while True:
                    with contextlib.suppress(Refused):
                        coordinator.api.call("POST", GROUPS, {"name": f"g{next(numbers)}", "volumes": ["db", "wal"]})

        def states():
            return {g["name"]: g["state"] for g in a.api.call("GET", GROUPS)["groups"]}

        with chain(volumes) as latest, concurrent.futures.ThreadPoolExecutor(1) as threads:
            for _ in range(3):
                count, taker = len(names(a, "db")), threads.submit(take_until_killed)
                wait_until(lambda count=count: len(names(a, "db")) > count + 1, "two snapshots", every_s=0.001)
                coordinator.kill()
                taker.result()
                before = latest[0]
                wait_until(lambda before=before: latest[0] > before + 4, "writes while the coordinator is dead")
                coordinator.start()
                wait_until(lambda: set(states().values()) == {"ready"}, "the cleanup", 60, 0.05)
        expect(sorted(states()) == sorted(names(a, "db")) == sorted(names(b, "wal")), f"{states()}, {names(a, 'db')}, {names(b, 'wal')}")
        expect(all(is_one_instant(volumes, name) for name in states()), "a group is not of one instant")


def a_group_takes_a_hundred_volumes():
    with clusters.cluster() as (_, nodes):
        ids = [nodes[i % 3].api.call("POST", "/v1/volumes", {"name": f"v{i}", "size_bytes": MIB, "replicas": 0})["id"] for i in range(100)]
        expect(len(nodes[0].oxbow("snapshot", "create-group", "all", *ids)["snapshots"]) == 100, "the members")
        expect(sum(len(node.api.call("GET", "/v1/snapshots")["snapshots"]) for node in nodes) == 100, "the snapshots")
        nodes[1].oxbow("snapshot", "delete-group", "all")
        expect(not any(node.api.call("GET", "/v1/snapshots")["snapshots"] for node in nodes), "a snapshot is left")


TESTS = [
    no_dependent_write_is_split_across_primaries_and_local_volumes,
    a_group_is_repeated_listed_and_deleted_as_a_whole_and_mistakes_leave_nothing,
    a_single_snapshot_is_renamed_and_deleted_through_a_node_that_is_not_its_primary,
    a_snapshot_does_not_count_as_deleted_while_its_primary_is_away,
    a_group_with_a_dead_node_is_refused_and_its_deletion_ends_when_the_node_returns,
    a_coordinator_that_is_killed_leaves_whole_groups_or_nothing_and_writes_go_on,
    a_group_takes_a_hundred_volumes,
]

if __name__ == "__main__":
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
