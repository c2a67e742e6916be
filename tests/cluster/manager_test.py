#!/usr/bin/python3
"""Three daemons that share a metastore: what was asked for once stays so, whoever dies, is drained or is evacuated.

    tests/cluster/manager_test.py [NAME ...]
"""
import subprocess
import os
import select
import sys
import time
import uuid

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
from daemon import catalogue_test  # noqa: E402
import harness  # noqa: E402
from clusters import FAIL_OVER_S, SLACK_S, all_are_alive, home_of, members_of, placed_volume_make, pools_with_equal_replicas, quick_cluster, wait_members  # noqa: E402
from harness import GIB, MIB, expect  # noqa: E402

VOLUME_BYTES = 32 * MIB


def node_of_pool(node, pool):
    return next((p["node"] for p in node.api.call("GET", "/v1/pool-records")["pools"] if p["name"] == pool), None)


# ---- the tests -------------------------------------------------------------------------------------------------------


def a_copy_is_moved_to_the_pool_that_a_person_names_and_to_none_where_it_could_not_stay():
    with quick_cluster() as (_, nodes):
        home = nodes[0]
        placed_volume_make(home, 2)
        before = members_of(home)
        spare = next(n.pool for n in nodes if n.pool not in before)
        moved = next(pool for pool in before if pool != home.pool)
        path = f"/v1/volumes/db/copies/{moved}/move"
        for _ in range(2):  # again, it is done already
            home.api.call("POST", path, {"to": spare})
            wait_members(home, [pool for pool in before if pool != moved] + [spare])
        for to, status in ((home.pool, 400), ("nowhere", 404)):
            no = harness.refusal(home.api.call, "POST", f"/v1/volumes/db/copies/{spare}/move", {"to": to})
            expect(no.status == status, f"{to}: {no}")
        expect(any("on request" in str(deed) for deed in home.api.call("GET", "/v1/volumes/db/why").values()), "why")


def a_copy_follows_a_volume_that_is_moved_once_and_is_not_moved_away_from_it():
    with quick_cluster() as (_, nodes):
        placed_volume_make(nodes[0], 1, locality="strict")
        nodes[0].oxbow("volume", "move", "db", "--to", nodes[1].name)
        wait_members(nodes[0], [nodes[1].pool])
        story = str(nodes[0].oxbow("volume", "why", "db"))
        expect(story.count("on the primary.") == 1, story)
        said = refusal_of(nodes[0], "copy", "move", "db", nodes[1].pool, nodes[2].pool)
        expect("would rebuild one there" in said, said)


def a_dead_disk_is_replaced_by_a_new_one_in_the_same_machine():
    with quick_cluster() as (directory, nodes):
        home, hurt = nodes[0], nodes[1]
        placed_volume_make(home, len(nodes))
        path = hurt.api.call("GET", f"/v1/pools/{hurt.pool}")["path"]
        hurt.kill()
        os.unlink(path)
        hurt.process = hurt.spawn()
        harness.wait_until(lambda: hurt.oxbow("pool", "list", check=False).returncode == 0, "its answer")
        hurt.oxbow("pool", "create", f"{directory}/new", "--name", "new", "--size", "1G")
        wait_members(home, [n.pool for n in nodes if n is not hurt] + ["new"])
        hurt.oxbow("pool", "export", hurt.pool)
        hurt.oxbow("ready")


def a_node_that_is_gone_is_forgotten_once_nothing_needs_it_and_known_again_if_it_returns():
    with quick_cluster() as (_, nodes):
        home, gone = nodes[0], nodes[2]
        volume_id = placed_volume_make(home, len(nodes))
        expect("is online" in refusal_of(home, "node", "forget", gone.name), "a node that lives")
        gone.kill()
        harness.wait_until(lambda: not all_are_alive([home]), "its silence")
        expect(f"oxbow replica remove db {gone.name}/{gone.pool}" in refusal_of(home, "node", "forget", gone.name), "a node that has a copy")
        home.oxbow("volume", "set", "db", "--replicas", "2")
        home.oxbow("node", "drain", gone.name, "--wait")
        home.oxbow("node", "forget", gone.name)
        expect(all_are_alive([home]) and not node_of_pool(home, gone.pool), "it is still on record")
        gone.start()
        harness.wait_until(lambda: gone.api.events("replica.deleted"), "removal of its old copy")
        home.oxbow("volume", "set", "db", "--replicas", "3")
        wait_members(home, [n.pool for n in nodes])
        pools_with_equal_replicas(nodes, volume_id)


def a_disk_is_of_the_machine_that_it_was_moved_to_and_an_image_of_one_in_use_is_refused():
    with quick_cluster() as (directory, nodes):
        home, old, new = nodes
        home.api.call("POST", "/v1/volumes", {"name": "db", "size_bytes": VOLUME_BYTES, "copies": "p0,p1"})
        subprocess.run(["cp", "--sparse=always", old.pool_path, f"{directory}/moved"], check=True)
        expect("is open on node n1" in refusal_of(new, "pool", "import", f"{directory}/moved"), "an image")
        old.kill()
        os.rename(old.pool_path, f"{directory}/moved")
        harness.wait_until(lambda: not all_are_alive([new]), "its silence")
        new.oxbow("pool", "import", f"{directory}/moved")
        harness.wait_until(lambda: node_of_pool(home, "p1") == new.name, "the pool's new place")
        new.kill()  # so it cannot put the record right again
        old.process = old.spawn()
        harness.wait_until(lambda: "PoolAbsent" in old.oxbow("ready", check=False).stdout, "word of the disk that it misses")
        old.oxbow("pool", "create", f"{directory}/later", "--name", "later", "--size", "64M")
        harness.wait_until(lambda: node_of_pool(home, "later"), "all that it has to put on record")
        old.oxbow("pool", "export", "p1")
        expect(node_of_pool(old, "p1") == new.name, "the machine that had the disk took its record back")


def a_volume_is_not_moved_to_a_node_that_could_not_keep_it():
    with quick_cluster() as (_, nodes):
        home = nodes[0]
        placed_volume_make(home, 1, locality="strict")
        home.oxbow("node", "drain", "n1")
        expect("is being drained" in refusal_of(home, "volume", "move", "db", "--to", "n1"), "to one that is drained")
        nodes[2].kill()
        harness.wait_until(lambda: not all_are_alive([home]), "its silence")
        expect("n2 is offline" in refusal_of(home, "volume", "move", "db", "--to", "n2"), "to one that is dead")


def an_administrator_gets_the_primarys_answer_on_any_node():
    with quick_cluster() as (_, nodes):
        placed_volume_make(nodes[0], 1, locality="strict")
        harness.wait_until(lambda: nodes[1].oxbow("volume", "show", "db", check=False).returncode == 0, "sight of the volume")
        nodes[1].oxbow("volume", "salvage", "db", "--pool", "p0")
        done = nodes[1].oxbow("audit", "--last", "1")["entries"][0]
        expect((done["node"], done["role"], done["status"]) == ("n0", "admin", 200) and "/db/salvage" in done["what"], f"{done}")


def a_home_killed_for_good_under_load_is_replaced_and_so_is_its_copy():
    with quick_cluster() as (directory, nodes):
        home = nodes[0]
        volume_id = placed_volume_make(home, 2, locality="strict")
        other = next(n for n in nodes[1:] if n.pool in members_of(home))
        spare = next(n for n in nodes[1:] if n is not other)
        verifier = harness.Verifier(home, directory, 4096, VOLUME_BYTES)
        verifier.load_start("db", seed=1, depth=8)
        time.sleep(0.3)  # the moment is the test
        home.kill()
        began = time.monotonic()
        verifier.load_end(may_be_lost=True)
        new = clusters.wait_primary(nodes, but=home)
        print(f"   another node serves after {time.monotonic() - began:.1f} s, {FAIL_OVER_S} s being what a node may be silent")
        expect(new is other, f"{new.name} has no copy, and {other.name} has one")
        verifier.daemon = new
        verifier.check("db")
        verifier.load_start("db", seed=2, depth=8)
        wait_members(new, [other.pool, spare.pool])
        print(f"   and has two copies again after {time.monotonic() - began:.1f} s")
        verifier.load_stop()
        verifier.check("db")
        why = new.api.call("GET", "/v1/volumes/db/why")
        texts = [d["text"] for d in why["decisions"]]
        expect(f"Failed over to {new.name}: the primary, n0, was unreachable or missed its heartbeats." in texts, f"why: {texts}")
        home.start()  # what it has is nobody's any more, and goes
        harness.wait_until(lambda: clusters.reaped(home) == 1, "the old copy gone", SLACK_S)
        expect(home_of(home) == new.name, "the old home came back as the home")
        expect(pools_with_equal_replicas(nodes, volume_id) == sorted([other.pool, spare.pool]), "copies are elsewhere than they should be")


def a_home_that_is_away_for_less_than_the_time_keeps_its_volumes():
    with quick_cluster() as (_, nodes):
        placed_volume_make(nodes[0], 3)
        for _ in range(5):
            nodes[0].restart()
            clusters.wait_healthy(nodes[0], SLACK_S)
        expect(home_of(nodes[1]) == "n0", "the home has moved")
        expect(not any(n.api.events("volume.primary_changed") for n in nodes), "a home was moved and came back")


def replicas_go_up_and_down_as_they_are_asked_for():
    with quick_cluster() as (directory, nodes):
        volume_id = placed_volume_make(nodes[0], 1)
        verifier = harness.Verifier(nodes[0], directory, 4096, VOLUME_BYTES)
        verifier.load_start("db", seed=1, depth=8)
        nodes[0].oxbow("volume", "set", "db", "--replicas", "3")
        wait_members(nodes[0], ["p0", "p1", "p2"])
        nodes[0].oxbow("volume", "set", "db", "--replicas", "4")
        harness.wait_until(lambda: "NoPool" in [c["reason"] for c in clusters.mirror_of(nodes[0])["conditions"]], "a condition", SLACK_S)
        nodes[0].oxbow("volume", "set", "db", "--replicas", "2")
        harness.wait_until(lambda: len(members_of(nodes[0])) == 2, "two copies", SLACK_S)
        verifier.load_stop()
        verifier.check("db")
        harness.wait_until(lambda: sum(clusters.reaped(n) for n in nodes) == 1, "the third copy gone", SLACK_S)
        expect(len(pools_with_equal_replicas(nodes, volume_id)) == 2, "there are not two copies")


def volume_beside_a_spare(nodes):
    """Served by the first of three, with a copy there and one elsewhere: its id, the node that has that one, the node that has none."""
    volume_id = placed_volume_make(nodes[0], 2, locality="best-effort")
    other = next(n for n in nodes[1:] if n.pool in members_of(nodes[0]))
    return volume_id, other, next(n for n in nodes[1:] if n is not other)


def a_node_is_drained_and_a_pool_evacuated_under_load():
    with quick_cluster() as (directory, nodes):
        volume_id, other, spare = volume_beside_a_spare(nodes)
        verifier = harness.Verifier(nodes[0], directory, 4096, VOLUME_BYTES)
        verifier.load_start("db", seed=1, depth=8, commands=1000)
        verifier.load_end(may_be_lost=False)
        nodes[2].oxbow("node", "drain", "n0")
        verifier.daemon = clusters.wait_primary(nodes, but=nodes[0])
        verifier.check("db")
        verifier.load_start("db", seed=2, depth=8)
        wait_members(verifier.daemon, [other.pool, spare.pool])
        verifier.load_stop()
        nodes[0].oxbow("node", "uncordon", "n0")
        nodes[1].oxbow("pool", "evacuate", other.pool)
        wait_members(verifier.daemon, ["p0", spare.pool])
        verifier.check("db")
        harness.wait_until(lambda: clusters.reaped(other) == 1, "the evacuated copy gone", SLACK_S)
        expect(pools_with_equal_replicas(nodes, volume_id) == sorted(["p0", spare.pool]), "copies are elsewhere than they should be")


def a_volume_of_one_pool_is_given_a_copy_and_leaves_its_pool_under_a_client_that_stays_connected():
    with quick_cluster() as (directory, nodes):
        volume_id = nodes[0].api.call("POST", "/v1/volumes", {"name": "db", "size_bytes": VOLUME_BYTES, "pool": "p0"})["id"]
        expect('pool "nowhere" not found' in refusal_of(nodes[0], "copy", "add", "db", "nowhere") and not nodes[0].api.volume("db")["mirror"], "mirrored for nothing")
        verifier = harness.Verifier(nodes[0], directory, 4096, VOLUME_BYTES)
        verifier.load_start("db", seed=1, depth=8)
        harness.wait_until(lambda: nodes[0].api.volume("db")["own_bytes"], "a write")
        nodes[0].oxbow("snapshot", "create", "db", "before")
        nodes[0].oxbow("copy", "add", "p0/db", "p1")
        nodes[0].oxbow("volume", "set", "p0/db", "--replicas", "2")
        nodes[0].oxbow("pool", "evacuate", "p0", "--wait")
        verifier.load_stop()
        verifier.check("db")
        nodes[0].oxbow("snapshot", "show", "p0/db@before")
        wait_members(nodes[0], ["p1", "p2"])
        expect(pools_with_equal_replicas(nodes[1:], volume_id) == ["p1", "p2"], "a copy is missing")


def list_of_volumes_rots(node):
    """Of its pool, on the disk, as every checkpoint has it."""
    for _ in range(3):
        node.pool_check()  # begins with one
    pool_id = uuid.UUID(next(p["id"] for p in node.api.pools() if p["name"] == node.pool))
    node.kill()
    for page in catalogue_test.metadata_pages(node.pool_path, pool_id):
        if page.kind == "CATALOG" and page.level == 0:
            with open(node.pool_path, "r+b") as file:
                file.seek(page.address * catalogue_test.PAGE_BYTES + 200)
                file.write(b"rotten")
    node.start()


def a_pool_whose_list_of_volumes_is_damaged_takes_no_copies_and_those_in_it_go_elsewhere():
    with quick_cluster() as (directory, nodes):
        volume_id, other, spare = volume_beside_a_spare(nodes)
        verifier = harness.Verifier(nodes[0], directory, 4096, VOLUME_BYTES)
        verifier.load_start("db", seed=1, depth=8)
        list_of_volumes_rots(other)
        wait_members(nodes[0], ["p0", spare.pool])
        verifier.load_stop()
        verifier.check("db")
        damaged = [p["name"] for p in nodes[0].api.call("GET", "/v1/pool-records")["pools"] if p["is_damaged"]]
        expect(damaged == [other.pool], f"damaged, says the record: {damaged}")
        placed_volume_make(nodes[0], 2, name="more")
        expect(other.pool not in members_of(nodes[0], "more"), "a new copy in a pool that can make none")
        other.kill()
        expect(pools_with_equal_replicas([nodes[0], spare], volume_id) == sorted(["p0", spare.pool]), "copies are elsewhere than they should be")


def first_remark(process):
    """The first line on the standard error of a command that is still waiting."""
    return process.stderr.readline() if select.select([process.stderr], [], [], 60)[0] else ""


def refusal_of(node, *command):
    """What the command says on standard error as it ends with status 1."""
    done = node.cli(*command, status=1)
    expect("is empty" not in done.stdout, f"{command}: {done.stdout}{done.stderr}")
    return done.stderr


def a_node_and_a_pool_with_a_volume_that_does_not_move_are_not_called_empty():
    with quick_cluster() as (_, nodes):
        nodes[0].api.call("POST", "/v1/volumes", {"name": "web", "size_bytes": VOLUME_BYTES, "pool": "p0"})
        placed_volume_make(nodes[0], 1)
        harness.wait_until(lambda: any(p["has_volumes"] for p in nodes[1].api.call("GET", "/v1/pool-records")["pools"]), "web on record")
        for command in (("pool", "evacuate", "p0", "--wait"), ("node", "drain", "n0", "--wait")):
            expect("volume web in pool p0 is a local volume" in refusal_of(nodes[0], *command), "the volume is not named")
            said = refusal_of(nodes[1], *command)
            expect("pool p0 has local volumes" in said, f"another node does not know of it: {said}")
        nodes[0].api.volume_delete("web")
        clusters.volume_make(nodes[0], copies="p0", name="hand")
        expect("the replica of hand in pool p0 was placed manually" in refusal_of(nodes[0], "node", "drain", "n0", "--wait"), "a copy by hand")
        nodes[0].api.volume_delete("hand")
        for node in nodes[:2]:
            harness.wait_until(lambda n=node: not any(p["has_volumes"] or p["copy_count"] for p in n.api.call("GET", "/v1/pool-records")["pools"]
                                                      if p["name"] == "p0"), "an empty pool on record", SLACK_S)
            node.oxbow("node", "drain", "n0", "--wait")


def who_waits_for_a_pool_to_be_empty_is_told_of_a_volume_that_finds_no_other():
    with harness.scratch_dir() as directory, harness.running(clusters.quick_node(directory, 0)) as node:
        node.pool_make(GIB)
        harness.wait_until(lambda: clusters.pools_known(node) == 1 and all_are_alive([node]), "the pool on record")
        placed_volume_make(node, 1)
        said = refusal_of(node, "pool", "evacuate", "p0", "--wait")
        expect("pool p0 is not empty" in said and "volume db: no pool is eligible" in said, said)


def what_cannot_be_is_refused_and_says_why():
    with quick_cluster() as (_, nodes):
        nodes[0].oxbow("pool", "tag", "p1", "ssd")
        for more, words in (({"replicas": 4}, "3 already have a replica or share a failure domain"), ({"replicas": 2, "tags": "ssd"}, "2 lack a required tag (ssd)"),
                            ({"replicas": 2, "size_bytes": 100 * GIB}, "3 would exceed their limit on provisioned size (oxbowd --overcommit)")):
            no = harness.refusal(nodes[0].api.call, "POST", "/v1/volumes", {"name": "db", "size_bytes": VOLUME_BYTES, **more})
            expect(words in no.body["message"], f"{more}: {no}")
        placed_volume_make(nodes[0], 1, tags="ssd")
        expect(members_of(nodes[0]) == ["p1"], "the copy is not where the tag is")


def a_copy_of_a_plain_volume_is_asked_to_move_before_the_records_are_known():
    with harness.scratch_dir() as directory, harness.running(harness.Daemon(directory, "--init-pool", f"{directory}/pool,64M")) as daemon:
        pool = daemon.api.volume_create("plain", VOLUME_BYTES)["pool"]
        daemon.kill()
        daemon.process = daemon.spawn("--metastore", f"sqlite:{directory}/no/such/file")
        harness.wait_until(lambda: daemon.oxbow("volume", "show", "plain", check=False).returncode == 0, "sight of the volume")
        said = refusal_of(daemon, "copy", "move", "plain", pool, pool)
        expect("has no replicas" in said, said)


TESTS = [
    a_copy_is_moved_to_the_pool_that_a_person_names_and_to_none_where_it_could_not_stay,
    a_copy_follows_a_volume_that_is_moved_once_and_is_not_moved_away_from_it,
    a_dead_disk_is_replaced_by_a_new_one_in_the_same_machine,
    a_node_that_is_gone_is_forgotten_once_nothing_needs_it_and_known_again_if_it_returns,
    a_disk_is_of_the_machine_that_it_was_moved_to_and_an_image_of_one_in_use_is_refused,
    a_volume_is_not_moved_to_a_node_that_could_not_keep_it,
    an_administrator_gets_the_primarys_answer_on_any_node,
    a_home_killed_for_good_under_load_is_replaced_and_so_is_its_copy,
    a_home_that_is_away_for_less_than_the_time_keeps_its_volumes,
    replicas_go_up_and_down_as_they_are_asked_for,
    a_node_is_drained_and_a_pool_evacuated_under_load,
    a_volume_of_one_pool_is_given_a_copy_and_leaves_its_pool_under_a_client_that_stays_connected,
    a_pool_whose_list_of_volumes_is_damaged_takes_no_copies_and_those_in_it_go_elsewhere,
    a_node_and_a_pool_with_a_volume_that_does_not_move_are_not_called_empty,
    who_waits_for_a_pool_to_be_empty_is_told_of_a_volume_that_finds_no_other,
    what_cannot_be_is_refused_and_says_why,
    a_copy_of_a_plain_volume_is_asked_to_move_before_the_records_are_known,
]

if __name__ == "__main__":
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
