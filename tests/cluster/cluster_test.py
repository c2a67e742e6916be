#!/usr/bin/python3
"""Three daemons that share a metastore, each with a pool: volumes mirrored over them, while daemons are killed, frozen, and lost.

    tests/cluster/cluster_test.py [NAME ...]
"""
import concurrent.futures
import contextlib
import os
import random
import re
import socket
import subprocess
import sys
import time

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
import harness  # noqa: E402
from clusters import NODES, VOLUME_BYTES, Node, cluster, copies_are_the_same, patient_node, role_of, volume_make, wait_healthy, wait_known  # noqa: E402
from harness import MIB, SECRET, expect, refusal, sleep_some  # noqa: E402

REPLICA_KILLS = 50
HOME_KILLS = 8


# ---- the tests -------------------------------------------------------------------------------------------------------


def a_replica_process_killed_fifty_times_is_healthy_each_time_and_the_client_sees_no_error():
    rng = random.Random(50)
    times = []
    with cluster() as (directory, nodes):
        home, victim = nodes[0], nodes[1]
        volume_id = volume_make(home)
        verifier = harness.Verifier(home, directory, 4096, VOLUME_BYTES)
        verifier.load_start("db", seed=1, depth=16)
        epoch = clusters.mirror_of(home)["epoch"]
        for _ in range(REPLICA_KILLS):
            victim.restart()
            times.append(wait_healthy(home))
            sleep_some(rng, 0, 0.05)
        verifier.load_stop()
        verifier.check("db")
        changes = clusters.mirror_of(home)["epoch"] - epoch
        copies_are_the_same(nodes, volume_id)
    times.sort()
    print(f"   {REPLICA_KILLS} kills; healthy after it was ready: median {times[len(times) // 2] * 1000:.0f} ms, "
          f"worst {times[-1] * 1000:.0f} ms; {changes} changes of the view")


def a_replica_that_is_away_for_long_is_left_behind_and_brought_up_to_date_when_it_returns():
    with cluster() as (directory, nodes):
        home, victim = nodes[0], nodes[2]
        volume_id = volume_make(home)
        verifier = harness.Verifier(home, directory, 4096, VOLUME_BYTES)
        verifier.load_start("db", seed=1, depth=8)
        victim.kill()
        harness.wait_until(lambda: role_of(home, "p2") == "absent", "a view without p2", 30)
        message = clusters.mirror_of(home)["conditions"][0]["message"]
        expect("p2 on node n2" in message, f"without n2 it says: {message}")
        status = home.cli("status").stdout
        for wanted in (r"^volume db is degraded: 2 of 3 .* n2/p2 offline since", r"^n1 +healthy +allowed +1 +0 ", r"^p2 +n2 +unavailable +1 GiB "):
            expect(re.search(wanted, status, re.M), f"{wanted} is not in the status of the cluster:\n{status}")
        verifier.load_stop()
        verifier.check("db")
        victim.start()
        wait_healthy(home)
        verifier.check("db")
        copies_are_the_same(nodes, volume_id)


def the_home_killed_under_load_loses_nothing():
    rng = random.Random(8)
    with cluster(patient_node) as (directory, nodes):
        home = nodes[0]
        volume_id = volume_make(home)
        verifier = harness.Verifier(home, directory, 4096, VOLUME_BYTES)
        for turn in range(HOME_KILLS):
            verifier.load_start("db", seed=turn, depth=16)
            sleep_some(rng, 0.05, 0.4)
            home.kill()
            verifier.load_end(may_be_lost=True)
            home.start()
            verifier.check("db")
        wait_healthy(home)
        copies_are_the_same(nodes, volume_id)


def all_killed_at_once_come_back_and_nothing_is_lost():
    rng = random.Random(4)
    with cluster(patient_node) as (directory, nodes):
        home = nodes[0]
        volume_id = volume_make(home)
        verifier = harness.Verifier(home, directory, 4096, VOLUME_BYTES)
        for turn in range(4):
            verifier.load_start("db", seed=turn, depth=16)
            sleep_some(rng, 0.05, 0.4)
            for node in rng.sample(nodes, NODES):
                node.kill()
            verifier.load_end(may_be_lost=True)
            for node in nodes:
                node.process = node.spawn()
            for node in nodes:
                node.wait_ready()
            verifier.check("db")
        wait_healthy(home)
        copies_are_the_same(nodes, volume_id)


def a_replica_that_is_frozen_is_done_without_and_comes_back():
    with cluster() as (directory, nodes):
        home, victim = nodes[0], nodes[1]
        volume_id = volume_make(home)
        verifier = harness.Verifier(home, directory, 4096, VOLUME_BYTES)
        verifier.load_start("db", seed=1, depth=8)
        began = time.monotonic()
        with victim.frozen():
            harness.wait_until(lambda: role_of(home, "p1") == "absent", "a view without p1", 30)
            print(f"   out of the view after {time.monotonic() - began:.1f} s")
        wait_healthy(home)
        verifier.load_stop()
        verifier.check("db")
        copies_are_the_same(nodes, volume_id)


def moved_from_a_home_that_is_dead_it_is_served_elsewhere_and_the_old_home_serves_no_more():
    with cluster() as (directory, nodes):
        volume_id = volume_make(nodes[0])
        verifier = harness.Verifier(nodes[0], directory, 4096, VOLUME_BYTES)
        verifier.load_start("db", seed=1, depth=8, commands=2000)
        verifier.load_end(may_be_lost=False)
        nodes[0].kill()
        nodes[1].oxbow("volume", "move", "db", "--to", "n1")
        harness.wait_until(lambda: clusters.serves(nodes[1]), "service by n1", 30)
        verifier.daemon = nodes[1]
        verifier.check("db")
        nodes[0].start()
        wait_healthy(nodes[1])
        expect(not clusters.mirror_of(nodes[0])["is_here"], "n0 believes to be its home")
        nodes[1].oxbow("volume", "move", "db", "--to", "n2")  # from one that lives, this time
        harness.wait_until(lambda: clusters.serves(nodes[2]), "service by n2", 30)
        verifier.daemon = nodes[2]
        verifier.check("db")
        wait_healthy(nodes[2])
        copies_are_the_same(nodes, volume_id)


def what_only_the_home_can_do_is_done_whichever_node_is_asked():
    with cluster() as (_, nodes):
        volume_make(nodes[0], copies="p0,p1")
        other = nodes[2].api
        wait_known(nodes[2])
        with concurrent.futures.ThreadPoolExecutor() as pool:  # at once
            made = list(pool.map(lambda n: other.snapshot_create("db", f"s{n}")["name"], range(8)))
        expect(sorted(s["name"] for s in other.snapshots("db")) == sorted(made), f"{other.snapshots('db')}")
        counts = [[v["snapshot_count"] for v in other.call("GET", path)["volumes"]] for path in ("/v1/volumes", "/v1/volumes?home=true")]
        expect(counts == [[None], [8]], f"as we know it, and as the home does: {counts}")
        size_bytes = 2 * other.volume("db")["size_bytes"]
        expect(other.call("PATCH", "/v1/volumes/db", {"size_bytes": size_bytes})["size_bytes"] == size_bytes, "it does not grow")
        other.call("POST", "/v1/snapshots/db@s1/clone", {"name": "copy"})
        other.call("DELETE", "/v1/snapshots/db@s1")
        twice = [node.api.call("POST", "/v1/snapshots/db@s2/clone", {"name": "once"}, headers={"Idempotency-Key": "k"})["id"] for node in nodes[1:]]
        expect(twice[0] == twice[1], f"asked twice, by two nodes, under one key, it was made twice: {twice}")
        refused = refusal(other.call, "DELETE", "/v1/snapshots/db@none")
        expect(refused.status == 404 and refused.error == "NOENT", f"what it says is what we hear: {refused.body}")
        expect(other.call("GET", "/v1/volumes/db?home=true")["mirror"]["serves"], "the home's own view")
        nodes[0].kill()
        refused = refusal(other.call, "GET", "/v1/volumes/db/snapshots")
        expect(refused.error == "NOTREADY" and "the volume's primary, n0, is unreachable" in refused.body["message"], f"{refused.body}")


def any_node_tells_who_has_a_volume_open_wherever_that_is_served():
    def clients(node):
        said = node.api.call("GET", "/v1/clients?volume=db")
        return [(c["by"], c["node"]) for c in said["clients"]], said["left_out"]

    with cluster() as (_, nodes):
        volume_make(nodes[0])
        harness.wait_until(lambda: all(len(node.api.volumes()) == 1 for node in nodes), "the volume in the eyes of every node")
        client = nodes[0].nbd_client("db")
        for node in nodes:  # which hear of each other by and by
            harness.wait_until(lambda: clients(node) == ([("nbd", "n0")], []), "the client, told by every node")  # pylint: disable=cell-var-from-loop
        with nodes[0].frozen():
            expect(clients(nodes[2]) == ([], ["n0"]), "who does not answer is not named")
        client.shutdown()


def any_node_tells_what_happened_to_a_volume_on_all_of_them():
    def story(node):
        why = node.api.call("GET", "/v1/volumes/db/why")
        expect([e["time"] for e in why["events"]] == sorted(e["time"] for e in why["events"]), "not in the order of time")
        return why["volume"]["mirror"], [(e["on_node"], e["event"]) for e in why["events"]]

    with cluster() as (_, nodes):
        volume_make(nodes[0])
        nodes[1].restart()
        wait_healthy(nodes[0])
        wait_known(nodes[2])
        harness.wait_until(lambda: story(nodes[2])[1] == story(nodes[0])[1], "the same story, whoever tells it")
        mirror, events = story(nodes[2])
        expect(mirror["serves"] and ("n0", "replica.disconnected") in events and ("n0", "replica.connected") in events, f"{mirror} {events}")
        nodes[0].kill()
        harness.wait_until(lambda: not story(nodes[2])[0]["serves"], "the story without its home")


def snapshots_are_listed_by_the_home_and_elsewhere_not_known_rather_than_none():
    with cluster() as (_, nodes):
        volume_make(nodes[0], copies="p0,p1")
        nodes[0].api.snapshot_create("db", "s1")
        wait_known(nodes[1])
        expect([s["name"] for s in nodes[0].api.snapshots("db")] == ["s1"], "the home does not list them")
        expect(nodes[0].api.volume("db")["snapshot_count"] == 1, "nor count them")
        expect(nodes[0].api.call("GET", "/v1/snapshots")["left_out"] == [], "the home leaves something out")
        expect([s["name"] for s in nodes[1].api.snapshots("db")] == ["s1"], "another node does not ask the home")
        expect([v["snapshot_count"] for v in nodes[1].api.volumes()] == [None], "another node counts them")
        everything = nodes[1].api.call("GET", "/v1/snapshots")
        expect([s["name"] for s in everything["snapshots"]] == ["s1"] and everything["left_out"] == [], f"{everything}")
        nodes[0].api.snapshot_create("db", "s10")
        for node in nodes[:2]:
            named = node.api.call("GET", "/v1/snapshots?name=s1")
            expect([s["name"] for s in named["snapshots"]] == ["s1"] and named["left_out"] == [], f"{node.name}: {named}")
        nodes[0].kill()
        everything = nodes[1].api.call("GET", "/v1/snapshots")
        expect(everything == {"snapshots": [], "left_out": ["db"]}, f"{everything}")


def what_a_mirrored_volume_and_its_snapshots_use_is_said_where_a_copy_is_and_else_not_known():
    with cluster() as (_, nodes):
        volume_make(nodes[0], copies="p0,p1")
        before = nodes[0].api.volume("db")["own_bytes"]
        nodes[0].qemu_io("db", "write 0 3M")
        taken = nodes[0].api.snapshot_create("db", "s1")
        nodes[0].qemu_io("db", "write 0 1M")
        volume = nodes[0].api.volume("db")
        expect((volume["own_bytes"] - before, volume["head_bytes"]) == (4 * MIB, MIB), f"{volume}")
        first, second = nodes[0].api.snapshots("db") + [nodes[0].api.snapshot_create("db", "s2")]
        expect((first["own_bytes"], first["parent_id"], first["created"]) == (3 * MIB, None, taken["created"]), f"{first}")
        expect((second["own_bytes"], second["parent_id"]) == (MIB, first["id"]) and second["created"] > first["created"], f"{second}")
        wait_known(nodes[2])
        seen = [(v["own_bytes"], v["head_bytes"]) for v in nodes[2].api.volumes()]
        expect(seen == [(None, None)], f"a node without a copy says {seen}")


def every_node_lists_the_usage_of_a_volume_whose_primary_has_no_replica():
    with cluster(alive=True) as (_, nodes):
        volume_make(nodes[0], copies="p1,p2")
        nodes[0].qemu_io("db", "write 0 3M")
        for node in nodes:
            wait_known(node)
            row = node.cli("volume", "list").stdout.splitlines()[1]
            expect(" 3 MiB " in row, f"the list has {row}")
            for volume in (node.oxbow("volume", "show", "db"), node.api.call("GET", "/v1/volumes?limit=1")["volumes"][0]):
                expect((volume["node"], volume["own_bytes"], volume["head_bytes"]) == ("n0", 3 * MIB, 3 * MIB), f"{volume}")
        nodes[1].kill()
        harness.wait_until(lambda: " 3 MiB " in nodes[0].cli("volume", "list").stdout, "the usage of the other replica", every_s=0.1)


def the_usage_of_a_volume_is_known_as_soon_as_it_is_created():
    """The replicas' nodes hear of it up to a tenth of a second later."""
    with cluster(alive=True) as (_, nodes):
        for name in (f"v{i}" for i in range(10)):
            volume_id = volume_make(nodes[0], copies="p1,p2", name=name)
            volume, = nodes[0].api.call("GET", f"/v1/volumes?ids={volume_id}")["volumes"]
            expect(volume["own_bytes"] == 0, f"{name} uses {volume['own_bytes']}")


def a_volume_deleted_leaves_no_copy_on_any_node():
    with cluster() as (_, nodes):
        volume_id = volume_make(nodes[0])
        nodes[2].kill()
        nodes[0].api.volume_delete("db")
        nodes[2].start()
        harness.wait_until(lambda: all(clusters.reaped(n) == 1 for n in nodes), "the copies gone", 30, every_s=0.05)
        for node in nodes:
            node.kill()
            expect(clusters.run_copy_print(node.pool_path, volume_id) == "absent\n", f"{node.name} still has a copy")


def node_with_secret(directory, index):
    path = os.path.join(directory, "secret")
    with open(path, "w", encoding="utf-8") as file:
        print(SECRET, file=file)
    return Node(directory, index, options=("--cluster-secret-file", path))


def on_the_way(node, name):
    """How often what is written to the volume is seen on the loopback interface: copies here are behind unix sockets, others behind TCP."""
    data, seen = os.urandom(4096), 0
    with socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.ntohs(3)) as wire:
        wire.bind(("lo", 0))
        wire.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 32 * MIB)
        client = node.nbd_client(name)
        client.pwrite(data, 0)
        client.shutdown()
        wire.setblocking(False)
        with contextlib.suppress(BlockingIOError):
            while True:
                packet, (_, _, kind, *_) = wire.recvfrom(1 << 17)
                seen += kind == socket.PACKET_OUTGOING and data[:256] in packet
    return seen


def nodes_change_to_tls_one_by_one_and_then_nothing_can_be_read_between_them():
    def without_tls(directory, index):
        node = node_with_secret(directory, index)
        node.arguments += ["--cluster-tls", "off"]
        return node

    with cluster(without_tls) as (_, nodes):
        home, other = nodes[0], nodes[2]
        volume_id = volume_make(home)
        expect(on_the_way(home, "db") == 2, "in the clear it is not seen on its way to two copies")
        for node in reversed(nodes):
            node.kill()
            node.arguments += ["--cluster-tls", "required"]
            node.start()
            wait_healthy(home)
        expect(on_the_way(home, "db") == 0, "it can be read on the way")
        expect(other.api.snapshots("db") == [], "nodes do not ask each other through TLS")
        other.kill()
        other.arguments += ["--cluster-tls", "off"]
        other.start()
        wait_healthy(home)
        expect(on_the_way(other, "db") == 0, "one node's option has turned TLS off for the others")
        copies_are_the_same(nodes, volume_id)


TESTS = [
    a_replica_process_killed_fifty_times_is_healthy_each_time_and_the_client_sees_no_error,
    a_replica_that_is_away_for_long_is_left_behind_and_brought_up_to_date_when_it_returns,
    the_home_killed_under_load_loses_nothing,
    all_killed_at_once_come_back_and_nothing_is_lost,
    a_replica_that_is_frozen_is_done_without_and_comes_back,
    moved_from_a_home_that_is_dead_it_is_served_elsewhere_and_the_old_home_serves_no_more,
    what_only_the_home_can_do_is_done_whichever_node_is_asked,
    any_node_tells_who_has_a_volume_open_wherever_that_is_served,
    any_node_tells_what_happened_to_a_volume_on_all_of_them,
    snapshots_are_listed_by_the_home_and_elsewhere_not_known_rather_than_none,
    what_a_mirrored_volume_and_its_snapshots_use_is_said_where_a_copy_is_and_else_not_known,
    every_node_lists_the_usage_of_a_volume_whose_primary_has_no_replica,
    the_usage_of_a_volume_is_known_as_soon_as_it_is_created,
    a_volume_deleted_leaves_no_copy_on_any_node,
    nodes_change_to_tls_one_by_one_and_then_nothing_can_be_read_between_them,
]

if __name__ == "__main__":
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
