#!/usr/bin/python3
"""Repairs on three daemons whose pools are all called "default": replicas are removed, replaced and added, and hints are run as printed.

    tests/cluster/replica_test.py [NAME ...]
"""
import http.server
import json
import os
import re
import shlex
import socketserver
import subprocess
import sys
import threading

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
import harness  # noqa: E402
from cluster.manager_test import first_remark, list_of_volumes_rots, refusal_of  # noqa: E402
from clusters import run_copy_print  # noqa: E402
from harness import GIB, MIB, expect, wait_until  # noqa: E402

POOL_BYTES = 256 * MIB
ALL = ["n0/default", "n1/default", "n2/default"]


def node_make(directory, index, options=()):
    """An offline replica is waited for ten minutes, as by default, so every rebuild here was caused by a command."""
    times = ("--fail-over", "4", "--copy-grace", "0.5", "--copy-timeout", "2")
    return clusters.Node(directory, index, options=(*times, *options), pool="default")


def cluster(**settings):
    return clusters.cluster(node_make, (POOL_BYTES,) * 3, alive=True, **settings)


def command_in(text, verb):
    found = re.search(rf"oxbow ({verb}[^';\n]*)", text)
    expect(found, f"no 'oxbow {verb}' in: {text}")
    return shlex.split(found[1])


def follow(node, text, verb):
    """Runs the command of a hint as it was printed."""
    return node.cli(*command_in(text, verb), *(["--yes"] if verb == "replica remove" else [])).stdout


def volume_make(nodes, *options):
    """Served by the first node, with data, and known to all."""
    volume_id = nodes[0].oxbow("volume", "create", "db", "--size", "16M", *options)["id"]
    nodes[0].qemu_io("db", "write -P 0xab 0 2M", "flush")
    for node in nodes:
        clusters.wait_known(node)
    return volume_id


def mirror(node):
    return node.api.call("GET", "/v1/volumes/db?home=true")["mirror"]


def roles(node):
    return {f"{c['node']}/{c['pool']}": c["role"] for c in mirror(node)["copies"]}


def wait_in_sync(node, pools):
    """These pools have an in-sync replica each, and no other pool has a replica."""
    try:
        wait_until(lambda: roles(node) == dict.fromkeys(pools, "member"), f"replicas in {pools} alone", 60, 0.05)
    except harness.Broken as late:
        raise harness.Broken(f"{late}: {node.cli('volume', 'why', 'db').stdout}") from None


def wait_offline(node, pool):
    wait_until(lambda: roles(node)[pool] == "absent", f"an in-sync set without {pool}", 60, 0.05)


def hint_of(node, reason):
    return wait_until(lambda: [c["hint"] for c in mirror(node)["conditions"] if c["reason"] == reason], reason, 60, 0.05)[0]


def expect_identical(primary, nodes, volume_id, paths=None, has_twin=False):
    if has_twin:
        expect_right_twin(primary)
    else:
        primary.qemu_io("db", "read -P 0xab 0 2M")
    for node in nodes:
        node.kill()
    contents = {run_copy_print(path, volume_id) for path in paths or [node.pool_path for node in nodes]}
    expect(len(contents) == 1 and contents != {"absent\n"}, f"the replicas differ: {contents}")


def disk_lose(node):
    node.kill()
    os.unlink(node.pool_path)
    node.process = node.spawn()
    wait_until(lambda: "PoolAbsent" in node.oxbow("ready", check=False).stdout, "word of the missing disk", every_s=0.05)


# ---- the repairs -----------------------------------------------------------------------------------------------------


def a_lost_disk_is_replaced_under_its_old_name_without_a_spare():
    with cluster() as (_, nodes):
        volume_id = volume_make(nodes, "--replicas", "3")
        disk_lose(nodes[1])
        wait_offline(nodes[2], "n1/default")
        follow(nodes[2], refusal_of(nodes[1], "pool", "export", "default"), "replica remove")
        nodes[1].cli("pool", "export", "default")
        expect("--replicas 2" in hint_of(nodes[0], "NoPool"), "the hint does not say how many replicas fit")
        nodes[1].cli("pool", "create", nodes[1].pool_path, "--name", "default", "--size", "256M")
        wait_in_sync(nodes[2], ALL)
        nodes[1].cli("ready")
        expect(len(nodes[1].oxbow("node", "pools")["pools"]) == 3, "the lost pool is still listed")
        expect_identical(nodes[0], nodes, volume_id)


def a_lost_disk_is_replaced_by_adding_a_replica_beside_it():
    with cluster() as (directory, nodes):
        volume_id = volume_make(nodes, "--replicas", "3")
        disk_lose(nodes[1])
        wait_offline(nodes[2], "n1/default")
        nodes[1].cli("pool", "create", f"{directory}/new", "--name", "new", "--size", "256M")
        nodes[2].cli("copy", "add", "db", "new")
        wait_in_sync(nodes[2], ["n0/default", "n1/new", "n2/default"])
        wait_until(lambda: "n1/default" not in roles(nodes[2]), "the removal of the lost replica", every_s=0.1)
        expect(mirror(nodes[2])["wish"]["replicas"] == 3, "the replica count changed")
        nodes[2].cli("pool", "evacuate", "n1/default", "--wait")
        nodes[1].cli("pool", "export", "default")
        expect(len(nodes[1].oxbow("node", "pools")["pools"]) == 3, "the lost pool is still listed")
        expect_identical(nodes[0], nodes, volume_id, [nodes[0].pool_path, f"{directory}/new", nodes[2].pool_path])


def a_pool_with_a_damaged_volume_list_is_reformatted_without_a_spare():
    with cluster() as (_, nodes):
        volume_id = volume_make(nodes, "--replicas", "3")
        list_of_volumes_rots(nodes[1])
        hint_of(nodes[1], "NoPool")
        follow(nodes[1], refusal_of(nodes[1], "pool", "export", "default"), "replica remove")
        nodes[1].cli("pool", "export", "default")
        nodes[1].cli("pool", "create", nodes[1].pool_path, "--name", "default", "--force")
        wait_in_sync(nodes[2], ALL)
        expect_identical(nodes[0], nodes, volume_id)


def a_primary_lost_for_good_is_forgotten_and_a_new_node_takes_its_place():
    with cluster() as (directory, nodes):
        volume_id = volume_make(nodes, "--replicas", "3")
        lost_id = nodes[1].api.volume("db")["mirror"]["home_id"]
        nodes[0].kill()
        wait_until(lambda: nodes[1].api.volume("db")["mirror"]["home"] != "n0" and
                   nodes[1].oxbow("volume", "scrub", "db", "--cancel", check=False).returncode == 0, "a new primary", 60, 0.1)
        wait_offline(nodes[1], "n0/default")
        follow(nodes[1], refusal_of(nodes[1], "node", "forget", "n0"), "replica remove")
        nodes[1].cli("node", "forget", "n0")
        said = nodes[1].text("volume", "why", "db")
        expect("the primary, a node since removed from the cluster, was" in said and lost_id not in said, said)
        with harness.running(node_make(directory, 3)) as new:
            new.pool_make(POOL_BYTES)
            wait_in_sync(nodes[1], ["n1/default", "n2/default", "n3/default"])
            primary = next(n for n in nodes if n.name == mirror(nodes[1])["home"])
            expect_identical(primary, [*nodes[1:], new], volume_id)


def twin_write(primary):
    with primary.connected("db") as handle:
        handle.pwrite(clusters.twin_blocks()[0], 0)
        handle.flush()
    wait_until(lambda: mirror(primary)["intents"] == 0, "empty recent lists", 60, 0.1)  # or a resync would repair it


def expect_right_twin(node):
    with node.connected("db") as handle:
        expect(handle.pread(2 * MIB, 0) == clusters.twin_blocks()[0].ljust(2 * MIB, b"\xab"), "the wrong replica has survived")


def a_damaged_replica_of_two_is_removed_and_rebuilt_in_its_own_pool():
    """Both pass their checksums, so the scrub cannot know which is wrong."""
    with cluster() as (_, nodes):
        nodes[0].cli("node", "cordon", "n2")
        volume_id = volume_make(nodes, "--replicas", "2")
        twin_write(nodes[0])
        nodes[1].kill()
        clusters.twin_swap(nodes[1].pool_path)
        nodes[1].start()
        clusters.wait_healthy(nodes[0])
        nodes[2].cli("volume", "scrub", "db")
        scrub = wait_until(lambda: (s := mirror(nodes[0])["scrub"])["runs_done"] and s, "the end of the scrub", 60, 0.05)
        expect(scrub["differed_bytes"] > scrub["repaired_bytes"], f"two replicas have no majority: {scrub}")
        nodes[2].cli("replica", "remove", "db", "n1", "--yes", "--wait")
        expect(roles(nodes[0]) == dict.fromkeys(ALL[:2], "member"), f"--wait ended early: {roles(nodes[0])}")
        expect_identical(nodes[0], nodes[:2], volume_id, has_twin=True)


def differing_volume_make(nodes):
    """On the first two nodes, of which the second is wrong."""
    nodes[0].cli("node", "cordon", "n2")
    volume_make(nodes, "--replicas", "2")
    twin_write(nodes[0])
    clusters.twin_swap(nodes[1].pool_path)
    nodes[0].cli("node", "uncordon", "n2")


def wait_kept(node):
    return wait_until(lambda: "may be the right one" in (said := node.text("volume", "why", "db")) and said, "a removal that waits", 60,
                      0.1)


def a_drain_keeps_replicas_that_differ_until_a_user_names_the_wrong_one():
    with cluster() as (_, nodes):
        differing_volume_make(nodes)
        expect(nodes[0].oxbow("volume", "scrub", "db", "--wait", check=False).returncode == 1, "the scrub found nothing")
        expect("replicas differ" in nodes[0].cli("node", "drain", "n0").stderr, "the drain gave no warning")
        wait_kept(nodes[2])
        expect("does not choose between them" in nodes[0].text("volume", "accept-damage", "db", status=None), "no warning")
        follow(nodes[2], refusal_of(nodes[2], "node", "drain", "n0", "--wait"), "volume why")
        wait_in_sync(nodes[2], ALL)
        nodes[2].cli("replica", "remove", "db", "n1", "--yes")
        wait_until(lambda: nodes[2].oxbow("volume", "scrub", "db", "--wait", check=False).returncode == 0,
                   "a scrub that finds no difference")
        wait_in_sync(nodes[2], ALL[1:])
        expect_right_twin(nodes[2])


def a_surplus_replica_that_turns_out_to_differ_stays_until_the_block_is_rewritten():
    with cluster() as (_, nodes):
        differing_volume_make(nodes)
        nodes[0].cli("volume", "set", "db", "--replicas", "1")
        follow(nodes[0], wait_kept(nodes[0]), "volume scrub")
        wait_until(lambda: nodes[0].api.volume("db")["scrub"]["last_result"] == "differs", "the end of the scrub")
        said = wait_kept(nodes[0])
        nodes[0].qemu_io("db", "write -P 0xcd 0 2M", "flush")
        follow(nodes[0], said, "volume scrub")
        wait_in_sync(nodes[0], ALL[:1])


def a_drain_ends_its_wait_for_a_removal_that_only_the_primary_knows_to_be_held():
    with cluster() as (_, nodes):
        differing_volume_make(nodes)
        nodes[0].cli("volume", "set", "db", "--replicas", "1")
        wait_kept(nodes[0])
        expect(nodes[0].api.volume("db")["scrub"]["last_result"] is None, "the difference is stored")
        held, = (c for c in mirror(nodes[0])["conditions"] if c["reason"] == "ReplicaNeeded")
        expect(held["command"] == "oxbow volume scrub db", f"{held}")
        said = refusal_of(nodes[2], "node", "drain", "n1", "--wait")
        expect("may be the right one" in said and held["command"] in said, said)


def rebalancing_does_not_wait_for_such_a_removal():
    with cluster() as (_, nodes):
        differing_volume_make(nodes)
        nodes[0].cli("volume", "set", "db", "--replicas", "1")
        wait_kept(nodes[0])
        wait_until(lambda: not nodes[0].api.call("GET", "/v1/cluster/rebalance")["waits_for"], "rebalancing without an obstacle")
        expect(roles(nodes[0]) == dict.fromkeys(ALL[:2], "member"), f"a replica has left: {roles(nodes[0])}")


def a_backup_warns_of_replicas_that_differ():
    with cluster() as (directory, nodes):
        differing_volume_make(nodes)
        nodes[0].cli("target", "add", "t", f"{directory}/t", "--no-encrypt")
        expect("differ" not in nodes[0].text("backup", "create", "db", "before", "--wait"), "a warning before any scrub")
        expect(nodes[0].oxbow("volume", "scrub", "db", "--wait", check=False).returncode == 1, "the scrub found nothing")
        said = nodes[0].text("backup", "create", "db", "after", "--wait")
        expect("the replicas of db differ" in said and "is complete" in said, said)


def a_drain_names_the_offline_replica_that_it_waits_for():
    with cluster() as (_, nodes):
        nodes[0].cli("node", "cordon", "n2")
        volume_make(nodes, "--replicas", "2")
        nodes[0].cli("node", "uncordon", "n2")
        nodes[0].cli("job", "throttle", "1")
        with subprocess.Popen([harness.OXBOW, "-s", nodes[0].socket, "node", "drain", "n1", "--wait"], stdout=subprocess.DEVNULL,
                              stderr=subprocess.PIPE, text=True) as drain:
            try:
                wait_until(nodes[0].api.jobs, "the rebuild", every_s=0.05)
                nodes[2].kill()
                hint_of(nodes[0], "ReplicaAwaited")
                words = "its replica in n1/default cannot leave while the one in n2/default is offline"
                expect(words in first_remark(drain) and words in nodes[0].text("status"), "the wait is not explained")
                status = nodes[0].oxbow("volume", "why", "db")["volume"]["status"]
                expect((status["advice"], status["command"]) == ("Bring it back. To replace it now", "oxbow replica remove db n2/default"),
                       f"{status}")
                nodes[2].start()
                nodes[0].cli("job", "throttle", "none")
                expect(drain.wait(60) == 0, "the drain failed")
            finally:
                drain.kill()


def waits_say_what_they_have_left_out_and_what_holds_them_up():
    with cluster() as (_, nodes):
        volume_make(nodes, "--replicas", "1")
        for count in (2, 3):
            nodes[0].cli("volume", "set", "db", "--replicas", str(count))
            expect(nodes[2].api.call("GET", "/v1/jobs?due=true")["rebuild_due"] or list(roles(nodes[0]).values()) == ["member"] * count,
                   "no rebuild is due")
            nodes[2].cli("job", "watch")
            expect(list(roles(nodes[0]).values()) == ["member"] * count, "'job watch' has ended before the rebuild")
        nodes[0].cli("volume", "set", "db", "--replicas", "4")
        nodes[2].cli("job", "watch")  # no pool can take that one
        nodes[0].cli("volume", "set", "db", "--replicas", "3")
        expect("no scrub is running" in nodes[0].text("volume", "scrub", "db", "--cancel"), "a scrub was said to be stopped")
        expect(nodes[0].text("volume", "scrub", "db", "--wait").endswith(", no errors\n"), "the scrub was partial")

        nodes[0].cli("job", "throttle", "1")
        nodes[0].cli("volume", "create", "logs", "--size", "8M", "--replicas", "1")
        nodes[0].qemu_io("logs", "write 0 2M", "flush")
        nodes[0].cli("volume", "set", "logs", "--replicas", "2")
        with subprocess.Popen([harness.OXBOW, "-s", nodes[1].socket, "volume", "scrub", "db", "--wait", "--limit", "4K"],
                              stderr=subprocess.PIPE, text=True) as scrub:
            try:
                expect("slower until the rebuild of logs ends" in first_remark(scrub), "the rebuild is not named")
            finally:
                scrub.kill()
        nodes[0].cli("job", "throttle", "none")
        nodes[0].cli("volume", "scrub", "db", "--wait")  # without the limit

        nodes[0].cli("snapshot", "create", "db", "old")
        nodes[2].kill()
        wait_offline(nodes[0], "n2/default")
        expect("out of sync was not checked" in nodes[1].text("volume", "scrub", "db", "--wait"), "the offline replica is not named")
        expect("n2/default is offline" in nodes[1].text("snapshot", "delete", "db@old", "--wait", "--yes"), "its merge is not named")


def a_replica_that_differs_is_replaced_on_request():
    with cluster() as (_, nodes):
        differing_volume_make(nodes)
        expect(nodes[0].oxbow("volume", "scrub", "db", "--wait", check=False).returncode == 1, "the scrub found nothing")
        nodes[0].cli("replica", "replace", "db", "n1")
        wait_in_sync(nodes[0], [ALL[0], ALL[2]])
        nodes[0].cli("volume", "scrub", "db", "--wait")
        expect_right_twin(nodes[0])


def a_volume_with_only_a_stale_replica_left_is_salvaged_by_following_the_hints():
    with cluster() as (_, nodes):
        volume_id = volume_make(nodes, "--replicas", "3", "--min-in-sync", "1")
        for node in nodes[1:]:
            node.kill()
            nodes[0].qemu_io("db", "flush")
            wait_offline(nodes[0], f"{node.name}/default")
        nodes[0].kill()
        nodes[1].start()
        hint, = wait_until(lambda: [c["hint"] for c in nodes[1].api.volume("db")["mirror"]["conditions"]
                                    if c["reason"] == "HomeLost" and "salvage" in c["hint"]], "word of the lost primary", 60, 0.1)
        follow(nodes[1], hint, "volume move")
        salvage = command_in(hint, "volume salvage")
        loss = wait_until(lambda: "would be lost" in (said := refusal_of(nodes[1], *salvage)) and said, "word of the loss", every_s=0.1)
        follow(nodes[1], loss, "volume salvage")
        nodes[2].start()
        follow(nodes[2], refusal_of(nodes[1], "node", "forget", "n0"), "replica remove")
        wait_in_sync(nodes[1], ALL[1:])
        expect_identical(nodes[1], nodes[1:], volume_id)


def the_last_in_sync_replica_is_never_removed_and_an_ambiguous_name_removes_nothing():
    with cluster() as (_, nodes):
        volume_make(nodes, "--replicas", "3")
        for node in nodes[:2]:
            said = refusal_of(node, "replica", "remove", "db", "default", "--yes")
            expect(all(pool in said for pool in ALL), said)
        expect("has no replica" in refusal_of(nodes[1], "replica", "remove", "db", "n7/default", "--yes"), "an unknown pool")
        expect(not nodes[0].api.events("replica.removed"), "a replica was removed")
        for node in nodes[1:]:
            node.kill()
        expect("lacks its minimum" in refusal_of(nodes[0], "replica", "remove", "db", "n0/default", "--yes"), "the others are dead")
        nodes[0].cli("volume", "set", "db", "--min-in-sync", "1")
        expect("last in-sync replica" in refusal_of(nodes[0], "replica", "remove", "db", "n0/default", "--yes"), "the others are dead")
        nodes[0].cli("replica", "remove", "db", "n1/default", "--yes")
        nodes[0].cli("replica", "remove", "db", "n2/default", "--yes")
        expect("last in-sync replica" in refusal_of(nodes[0], "replica", "remove", "db", "n0/default", "--yes"), "the only one")
        nodes[0].qemu_io("db", "read -P 0xab 0 2M")


def replicas_are_replaced_and_added_on_any_node():
    with cluster() as (_, nodes):
        volume_id = volume_make(nodes, "--pools", "n0/default,n1/default")
        expect("name the new pool" in refusal_of(nodes[1], "replica", "replace", "db", "n1"), "placed manually, and no pool is named")
        nodes[1].cli("replica", "replace", "db", "n1", "default")  # the only "default" without a replica
        expect(roles(nodes[1]) == dict.fromkeys(["n0/default", "n2/default"], "member"), f"placed manually: {roles(nodes[1])}")
        nodes[1].cli("volume", "set", "db", "--replicas", "2")
        nodes[1].cli("replica", "replace", "db", "n2/default", "--wait")
        expect(roles(nodes[1]) == dict.fromkeys(ALL[:2], "member"), f"placed by the manager: {roles(nodes[1])}")
        expect("count is now 3" in nodes[1].cli("replica", "add", "db", "n2", "--wait").stdout, "a healthy volume gets one more")
        expect(roles(nodes[1]) == dict.fromkeys(ALL, "member"), f"added: {roles(nodes[1])}")
        expect("oxbow replica remove db n1/default" in refusal_of(nodes[2], "replica", "replace", "db", "n1"), "there is no spare")
        wait_until(lambda: nodes[2].cli("replica", "list").stdout.count("in-sync") == 3, "three replicas in the list", every_s=0.1)
        expect(nodes[2].cli("-q", "replica", "list", "--pool", "n1/default").stdout == "db n1/default\n",
               "-q prints what the other verbs take")
        expect_identical(nodes[0], nodes, volume_id)


def an_add_that_a_removal_overtakes_says_what_it_did():
    class RemovesFirst(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            body = json.dumps(nodes[0].api.call(self.command, self.path)).encode()
            self.wfile.write(b"HTTP/1.0 200 OK\r\nContent-Length: %d\r\n\r\n%s" % (len(body), body))

        def do_PUT(self):
            nodes[0].cli(*meanwhile)
            self.do_GET()

    with cluster() as (directory, nodes), socketserver.UnixStreamServer(f"{directory}/relay.sock", RemovesFirst) as relay:
        volume_make(nodes, "--pools", "n0/default,n1/default")
        threading.Thread(target=relay.serve_forever, daemon=True).start()
        add = ("-s", relay.server_address, "replica", "add", "db", "n1/default")
        wait_in_sync(nodes[0], ALL[:2])
        nodes[0].cli("job", "throttle", "1")
        meanwhile = ("replica", "remove", "db", "n1/default", "--yes", "--force")
        said = nodes[0].text(*add)
        expect("Building a replica" in said, f"placed manually: {said}")
        nodes[0].cli("job", "throttle", "none")
        wait_in_sync(nodes[0], ALL[:2])

        nodes[0].cli("volume", "set", "db", "--replicas", "2")
        expect("already has a replica" in nodes[0].text("replica", "add", "db", "n1/default"), "without a removal")
        meanwhile = ("replica", "replace", "db", "n1/default", "--wait")
        said = nodes[0].text(*add)
        relay.shutdown()
        expect("count is now 3" in said, said)


def a_move_that_another_one_overtakes_fails_and_names_the_primary():
    class MovesOn(http.server.BaseHTTPRequestHandler):
        def reply(self, answer):
            body = json.dumps(answer).encode()
            self.wfile.write(b"HTTP/1.0 200 OK\r\nContent-Length: %d\r\n\r\n%s" % (len(body), body))

        def do_GET(self):
            self.reply(nodes[0].api.call("GET", self.path))

        def do_POST(self):
            answer = nodes[0].api.call("POST", self.path, json.loads(self.rfile.read(int(self.headers["Content-Length"]))))
            nodes[0].cli(*meanwhile)
            wait_until(lambda: nodes[0].api.volume("db")["mirror"]["home"] != "n1", "another primary")
            self.reply(answer)

        def do_DELETE(self):
            self.reply(nodes[0].api.call("DELETE", self.path))

    with cluster() as (directory, nodes), socketserver.UnixStreamServer(f"{directory}/relay.sock", MovesOn) as relay:
        volume_make(nodes, "--pools", ",".join(ALL))
        threading.Thread(target=relay.serve_forever, daemon=True).start()
        move = ("-s", relay.server_address, "volume", "move", "db", "--to", "n1")
        meanwhile = ("volume", "move", "db", "--to", "n2")
        said = refusal_of(nodes[0], *move)
        expect("did not stay on n1: its primary is now n2" in said, said)
        expect(nodes[0].api.volume("db")["mirror"]["pinned_to"] == "n2", "the later move has lost its pin")
        meanwhile = ("node", "drain", "n1")
        said = refusal_of(nodes[0], *move)
        relay.shutdown()
        expect("did not stay on n1" in said and not nodes[0].api.volume("db")["mirror"]["pinned_to"], f"the pin stays: {said}")


def the_hints_of_a_drain_and_a_failed_job_cancel_work_as_printed():
    with cluster() as (_, nodes):
        volume_make(nodes, "--pools", "n0/default,n1/default")
        nodes[0].cli("node", "drain", "n1")
        follow(nodes[2], hint_of(nodes[0], "CopyToBeMoved"), "volume set")
        wait_in_sync(nodes[0], ["n0/default", "n2/default"])
        nodes[0].cli("volume", "set", "db", "--replicas", "3")
        follow(nodes[2], hint_of(nodes[0], "NoPool"), "volume set")
        wait_until(lambda: not mirror(nodes[0])["conditions"], "the end of the condition", every_s=0.05)
        nodes[0].cli("job", "throttle", "1")
        nodes[0].cli("node", "uncordon", "n1")
        wait_until(lambda: nodes[1].api.events("replica.deleted"), "deletion of the old replica", every_s=0.05)
        nodes[0].cli("replica", "replace", "db", "n2", "n1")
        job, = wait_until(nodes[0].api.jobs, "the rebuild", every_s=0.05)
        wait_until(lambda: len(nodes[1].api.volume("db")["mirror"]["copies"]) == 3, "the new replica, as n1 sees it", every_s=0.05)
        follow(nodes[1], refusal_of(nodes[0], "job", "cancel", job["id"]), "replica remove")
        wait_in_sync(nodes[0], ["n0/default", "n2/default"])  # the replica that was to be replaced stays


# ---- what is shown ---------------------------------------------------------------------------------------------------


def progress_counts_the_data_of_a_thin_volume_its_snapshots_and_a_resync():
    def rebuild_of(node):
        return next(c for c in mirror(nodes[0])["copies"] if c["node"] == node)

    def total_then_finish(node):
        wait_until(lambda: (c := rebuild_of(node))["role"] == "joining" and c["fill_done_bytes"], "progress")
        total = rebuild_of(node)["fill_total_bytes"]
        expect([job["total_bytes"] for job in nodes[0].api.jobs()] == [total], f"the job: {nodes[0].api.jobs()}")
        listed, = nodes[2].oxbow("replica", "list", "db", "--pool", f"{node}/default")["replicas"]
        percent = 100 * rebuild_of(node)["fill_done_bytes"] // total
        expect((listed["state"], listed["rebuild_percent"]) == ("rebuilding", percent), f"{percent} %, and on another node: {listed}")
        nodes[0].cli("job", "throttle", "none")
        clusters.wait_healthy(nodes[0])
        end = rebuild_of(node)
        expect(end["fill_done_bytes"] == end["fill_total_bytes"] == end["filled_bytes"] == total, f"{total} were announced: {end}")
        return total

    with cluster() as (_, nodes):
        nodes[0].cli("volume", "create", "db", "--size", "1T", "--pools", "n0/default")
        clusters.wait_known(nodes[2])
        nodes[0].qemu_io("db", "write -P 1 0 6M", f"write -P 1 {700 * GIB} 2M")
        nodes[0].cli("snapshot", "create", "db", "s")
        nodes[0].qemu_io("db", "write -P 2 1M 1M", f"write -P 2 {900 * GIB} 4k")
        nodes[0].cli("job", "throttle", "1")
        nodes[0].cli("replica", "add", "db", "n1")
        expect(total_then_finish("n1") == 9 * MIB + 4096, "a rebuild")
        nodes[1].kill()
        nodes[0].qemu_io("db", "flush")
        wait_offline(nodes[0], "n1/default")
        nodes[0].qemu_io("db", "write -P 3 2M 3M")
        nodes[0].cli("job", "throttle", "1")
        nodes[1].start()
        expect(total_then_finish("n1") == 3 * MIB, "a resync")


def the_events_table_leaves_out_connections_and_a_request_says_what_it_was():
    with cluster() as (_, nodes):
        volume_make(nodes, "--replicas", "3")
        nodes[0].cli("replica", "remove", "db", "n2", "--yes", "--wait")
        for node, event in ((nodes[0], "nbd.attached"), (nodes[1], "nvmf.connected")):
            expect(event not in node.cli("events").stdout, f"{event} is in the table")
            expect(event in node.cli("events", "--all").stdout and event in node.cli("-o", "json", "events").stdout,
                   f"{event} cannot be seen")
        expect("replica.removed" in nodes[0].cli("events").stdout, "the table lacks a change")
        history = nodes[1].cli("volume", "why", "db").stdout
        expect(re.search(r"DELETE /v1/volumes/db/copies/n2/default by \S", history), history)
        expect("Removed the replica in n2/default" in history, history)


def a_pool_created_a_moment_ago_on_another_node_is_found():
    with cluster() as (directory, nodes):
        for i in range(4):
            nodes[1].api.call("POST", "/v1/pools", {"name": f"new{i}", "path": f"{directory}/new{i}", "size_bytes": 64 * MIB})
            where = {"copies": f"new{i}"} if i % 2 else {"replicas": 4 + i, "spread": "pool"}
            nodes[0].api.call("POST", "/v1/volumes", {"name": f"v{i}", "size_bytes": MIB, **where})


TESTS = [
    a_lost_disk_is_replaced_under_its_old_name_without_a_spare,
    a_lost_disk_is_replaced_by_adding_a_replica_beside_it,
    a_pool_with_a_damaged_volume_list_is_reformatted_without_a_spare,
    a_primary_lost_for_good_is_forgotten_and_a_new_node_takes_its_place,
    a_damaged_replica_of_two_is_removed_and_rebuilt_in_its_own_pool,
    a_drain_keeps_replicas_that_differ_until_a_user_names_the_wrong_one,
    a_surplus_replica_that_turns_out_to_differ_stays_until_the_block_is_rewritten,
    a_drain_ends_its_wait_for_a_removal_that_only_the_primary_knows_to_be_held,
    rebalancing_does_not_wait_for_such_a_removal,
    a_backup_warns_of_replicas_that_differ,
    a_drain_names_the_offline_replica_that_it_waits_for,
    waits_say_what_they_have_left_out_and_what_holds_them_up,
    a_replica_that_differs_is_replaced_on_request,
    a_volume_with_only_a_stale_replica_left_is_salvaged_by_following_the_hints,
    the_last_in_sync_replica_is_never_removed_and_an_ambiguous_name_removes_nothing,
    replicas_are_replaced_and_added_on_any_node,
    an_add_that_a_removal_overtakes_says_what_it_did,
    a_move_that_another_one_overtakes_fails_and_names_the_primary,
    the_hints_of_a_drain_and_a_failed_job_cancel_work_as_printed,
    progress_counts_the_data_of_a_thin_volume_its_snapshots_and_a_resync,
    the_events_table_leaves_out_connections_and_a_request_says_what_it_was,
    a_pool_created_a_moment_ago_on_another_node_is_found,
]

if __name__ == "__main__":
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
