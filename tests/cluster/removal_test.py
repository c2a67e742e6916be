#!/usr/bin/python3
"""An in-sync replica leaves only once the others can read every block that it can.

    tests/cluster/removal_test.py [NAME ...]
"""
import contextlib
import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
import harness  # noqa: E402
from daemon.checksum_test import BLOCK, BLOCKS, block, fill, flip, is_readable, unreadable  # noqa: E402
from harness import MIB, expect, wait_until  # noqa: E402


@contextlib.contextmanager
def volume(*placement):
    """Yields the nodes, and those with a replica of "db". No scrub starts by itself."""
    with clusters.cluster(clusters.patient_node, (32 * MIB,) * 3) as (_, nodes):
        nodes[0].oxbow("cluster", "set", "--scrub-every", "never")
        nodes[0].oxbow("volume", "create", "db", "--size", "1M", *placement)
        clusters.wait_healthy(nodes[0])
        fill(nodes[0])
        yield nodes, [node for node in nodes if node.pool in pools(nodes[0])]


def pools(primary):
    return [replica["pool"] for replica in clusters.mirror_of(primary)["copies"]]


def scrubs(primary):
    return clusters.mirror_of(primary)["scrub"]["runs_done"]


def fewer_replicas_keep_every_block_of_a_snapshot_and_wait_for_none_that_all_have_lost():
    with volume("--replicas", "3") as (nodes, holders):
        nodes[0].oxbow("snapshot", "create", "db", "old")
        with nodes[0].connected("db") as handle:
            handle.pwrite(b"".join(block(500 + i) for i in range(BLOCKS)), 0)
            handle.flush()
        for node in holders:  # each has the only good copy of block 10 + its index
            for number in {10, 11, 12, 20} - {10 + node.index}:
                flip(node.pool_path, number)
            flip(node.pool_path, 530 + node.index)
        nodes[0].oxbow("volume", "set", "db", "--replicas", "1")
        wait_until(lambda: len(pools(nodes[0])) == 1, "removal of two replicas", every_s=0.05)
        expect(unreadable(nodes[0], "db@old") == [20], f"the snapshot lost {unreadable(nodes[0], 'db@old')}")
        with nodes[0].connected("db") as handle:
            expect(handle.pread(BLOCKS * BLOCK, 0) == b"".join(block(500 + i) for i in range(BLOCKS)), "the volume has other bytes")
        expect(scrubs(nodes[0]) == 1, "one scrub serves both removals")


def a_removal_by_hand_repairs_the_other_replica_first_unless_it_is_forced():
    for options, lost in (((), []), (("--force",), [7])):
        with volume("--pools", "p0,p1") as (nodes, _):
            flip(nodes[0].pool_path, 7)
            nodes[2].oxbow("replica", "remove", "db", "p1", "--yes", *options)
            expect(pools(nodes[0]) == ["p0"] and unreadable(nodes[0]) == lost, f"with {options}, it lost {unreadable(nodes[0])}")


def an_evacuation_reads_the_volume_once():
    with volume("--replicas", "2") as (nodes, (first, second)):
        flip(first.pool_path, 7)
        flip(second.pool_path, 9)
        nodes[0].oxbow("pool", "evacuate", second.pool, "--wait")
        expect(second.pool not in pools(nodes[0]) and unreadable(nodes[0]) == [], f"it lost {unreadable(nodes[0])}")
        expect(scrubs(nodes[0]) == 0, "the replica that was just rebuilt was scrubbed")


def the_wait_is_named_and_outlasts_its_primary():
    """A frozen replica holds the scrub up until it has been given a limit, as a user may give any scrub."""
    def note(node):
        return node.oxbow("volume", "why", "db")["volume"]["status"]["note"]

    patient = ("--fail-over", "600", "--copy-timeout", "60", "--copy-grace", "60")
    with clusters.cluster(pool_bytes=(32 * MIB,) * 3, options=patient) as (_, nodes):
        nodes[0].oxbow("volume", "create", "db", "--size", "8M", "--replicas", "2")
        clusters.wait_healthy(nodes[0])
        fill(nodes[0])
        with nodes[0].connected("db") as handle:
            handle.pwrite(b"x" * 7 * MIB, MIB)
            handle.flush()
        first, other = (node for node in nodes if node.pool in pools(nodes[0]))
        flip(first.pool_path, 7)
        flip(other.pool_path, 9)
        other.freeze()
        nodes[0].oxbow("volume", "set", "db", "--replicas", "1")
        wait_until(lambda: "VerifyingReplicas" in [c["reason"] for c in clusters.mirror_of(nodes[0])["conditions"]], "the condition")
        nodes[0].api.call("POST", "/v1/volumes/db/scrub", {"bytes_per_s": 1})
        other.thaw()
        for node in nodes:
            wait_until(lambda node=node: "until a scrub has verified the others" in note(node), f"a note on {node.name}", every_s=0.05)
        expect([v["name"] for v in nodes[2].api.call("GET", "/v1/health/cluster")["problems"]] == ["db"], "the status does not list it")
        nodes[0].restart()
        wait_until(lambda: len(pools(nodes[0])) == 1, "the removal", every_s=0.05)
        expect(unreadable(nodes[0]) == [], f"it lost {unreadable(nodes[0])}")


@contextlib.contextmanager
def block_lost_while_a_replica_is_offline():
    """Block 7 is damaged on one replica, and only the rebuild of the offline replica's replacement has read it."""
    with clusters.cluster(pool_bytes=(32 * MIB,) * 3, options=("--fail-over", "600", "--replace-after", "1")) as (_, nodes):
        nodes[0].oxbow("cluster", "set", "--scrub-every", "never")
        nodes[0].oxbow("volume", "create", "db", "--size", "1M", "--replicas", "2")
        clusters.wait_healthy(nodes[0])
        fill(nodes[0])
        primary = nodes[0]
        damaged, offline = (node for node in nodes if node.pool in pools(primary))
        flip(damaged.pool_path, 7)
        offline.kill()
        wait_until_kept(primary, offline)
        expect(len(pools(primary)) == 3, f"the replicas are in {pools(primary)}")
        yield primary, damaged, offline


def wait_until_kept(primary, offline):
    def is_decided():
        note = primary.oxbow("volume", "why", "db")["volume"]["status"]["note"] or ""
        return f"{offline.pool} is back in sync" in note or 0 < len(pools(primary)) and offline.pool not in pools(primary)

    wait_until(is_decided, "a note on the offline replica", every_s=0.05)
    expect(offline.pool in pools(primary), "the offline replica was removed")


def an_offline_replica_and_the_damaged_one_stay_until_the_lost_block_is_back():
    with block_lost_while_a_replica_is_offline() as (primary, damaged, offline):
        primary.restart()
        wait_until_kept(primary, offline)
        primary.oxbow("pool", "evacuate", damaged.pool)
        primary.oxbow("volume", "set", "db", "--replicas", "1")
        wait_until(lambda: damaged.pool in str(primary.oxbow("volume", "why", "db")["decisions"][-1]), "the decision", every_s=0.05)
        wait_until_kept(primary, offline)
        expect(len(pools(primary)) == 3, f"the replicas are in {pools(primary)}")
        wait_until(lambda: "decided to remove a surplus" in str(primary.oxbow("volume", "why", "db")["events"]), "the event", every_s=0.05)
        offline.start()
        wait_until(lambda: len(pools(primary)) == 1, "removal of two replicas", every_s=0.05)
        expect(unreadable(primary) == [], f"it lost {unreadable(primary)}")


def an_offline_replica_goes_once_the_lost_block_is_overwritten_or_a_user_removes_it():
    for is_overwritten in (True, False):
        with block_lost_while_a_replica_is_offline() as (primary, _, offline):
            if is_overwritten:
                fill(primary)
                primary.oxbow("volume", "scrub", "db")
            else:
                refused = primary.oxbow("replica", "remove", "db", offline.pool, "--yes", check=False)
                expect(refused.returncode == 1 and "--force" in refused.stderr, f"{refused}")
                primary.oxbow("replica", "remove", "db", offline.pool, "--yes", "--force")
            wait_until(lambda: offline.pool not in pools(primary), "the removal", every_s=0.05)


def an_offline_replica_outlasts_a_lower_count_and_a_clone_if_it_has_the_only_good_copy():
    """Nothing has read the damaged block before the count is lowered."""
    with volume("--replicas", "2") as (nodes, (damaged, offline)):
        primary = nodes[0]
        primary.oxbow("snapshot", "create", "db", "old")
        offline.kill()
        wait_until(lambda: clusters.role_of(primary, offline.pool) != "member", "the replica's failure", every_s=0.05)
        flip(damaged.pool_path, 7)
        primary.oxbow("volume", "set", "db", "--replicas", "1")
        wait_until_kept(primary, offline)
        primary.oxbow("volume", "clone", "db@old", "clone")

        def is_refused_for_its_origin():
            refused = primary.oxbow("volume", "accept-damage", "clone", "--yes", check=False)
            expect(refused.returncode == 1 and "is not in sync, and may hold the right data" in refused.stderr, f"{refused}")
            return "which may share the damaged blocks" in refused.stderr

        wait_until(is_refused_for_its_origin, "refusal that names the origin", every_s=0.05)
        primary.oxbow("volume", "scrub", "db")
        wait_until(lambda: primary.api.call("GET", "/v1/volumes/db")["scrub"]["last_result"] == "damaged", "the result", every_s=0.05)
        primary.oxbow("cluster", "set", "--scrub-every", "30d")
        offline.start()
        wait_until(lambda: len(pools(primary)) == 1, "the removal", every_s=0.05)
        expect(unreadable(primary) == [], f"it lost {unreadable(primary)}")
        wait_until(lambda: primary.api.call("GET", "/v1/volumes/db")["health"] == "healthy", "its health", every_s=0.05)


def damage_that_one_volume_accepts_is_not_read_by_an_origin_or_a_clone():
    for alone, other in (("clone", "db"), ("db", "clone")):
        with volume("--pools", "p0,p1") as (nodes, holders):
            nodes[0].oxbow("snapshot", "create", "db", "old")
            nodes[0].oxbow("volume", "clone", "db@old", "clone")
            clusters.wait_healthy(nodes[0], name="clone")
            nodes[0].oxbow("replica", "remove", alone, holders[1].pool, "--yes")
            flip(holders[0].pool_path, 7)
            expect((lost := unreadable(nodes[0], alone)) == [7], f"{alone} has lost {lost}")
            nodes[0].oxbow("volume", "accept-damage", alone, "--yes")
            with nodes[0].connected(alone) as handle:
                wait_until(lambda h=handle: is_readable(h, 7), "the accepted block", every_s=0.05)
                expect(handle.pread(BLOCK, 7 * BLOCK) == block(7)[:1600] + b"B" + block(7)[1601:], "it is not as the disk has it")
            expect(unreadable(nodes[0], other) == unreadable(nodes[0], "db@old") == [], f"{other} has lost the block")


def damage_that_is_accepted_in_another_pool_does_not_replace_a_shared_block():
    """A scrub rebuilds one replica that cannot read a snapshot, so a read meets the other."""
    with volume("--pools", "p0,p1,p2") as (nodes, _):
        nodes[0].oxbow("snapshot", "create", "db", "old")
        nodes[0].oxbow("volume", "clone", "db@old", "clone")
        clusters.wait_healthy(nodes[0], name="clone")
        for pool in ("p0", "p1"):
            nodes[0].oxbow("replica", "remove", "clone", pool, "--yes")
        for node in nodes:
            flip(node.pool_path, 7)
        nodes[0].oxbow("volume", "accept-damage", "db", "--yes")
        wait_until(lambda: scrubs(nodes[0]), "the end of the scrub", every_s=0.05)
        nodes[0].oxbow("volume", "move", "db", "--to", nodes[2].name)
        with nodes[2].connected("db@old") as handle:
            expect(is_readable(handle, 7), "the snapshot's block was not accepted")
        expect(unreadable(nodes[0], "clone") == [7], "the clone has the block")


def the_scrub_that_lists_lost_blocks_follows_the_settings():
    """The pool has recorded its errors before scrubs are allowed, so it asks for none."""
    def scrub(node):
        return node.api.call("GET", "/v1/volumes/db")["scrub"]

    with volume("--pools", "p0") as (nodes, _):
        flip(nodes[0].pool_path, 7)
        expect(unreadable(nodes[0]) == [7], "the block can be read")
        wait_until(lambda: "damaged blocks" in str(nodes[0].oxbow("volume", "why", "db")["volume"]["status"]), "the report", every_s=0.05)
        expect(scrubs(nodes[0]) == 0 and not clusters.mirror_of(nodes[0])["scrub"]["is_running"], "a scrub started by itself")
        wait_until(lambda: nodes[0].oxbow("pool", "show", "p0")["checksums"]["uncleared_errors"], "the pool's errors", every_s=0.05)
        nodes[0].oxbow("cluster", "set", "--scrub-every", "30d", "--scrub-limit", "7M")
        wait_until(lambda: scrub(nodes[0])["last_result"] == "damaged", "the scrub's result", every_s=0.05)
        events = nodes[0].api.call("GET", "/v1/events?limit=1000")["events"]
        expect([e["bytes_per_s"] for e in events if e["event"] == "volume.scrub"] == [7 * MIB], "the scrub ignored the rate limit")


TESTS = [
    fewer_replicas_keep_every_block_of_a_snapshot_and_wait_for_none_that_all_have_lost,
    a_removal_by_hand_repairs_the_other_replica_first_unless_it_is_forced,
    an_evacuation_reads_the_volume_once,
    the_wait_is_named_and_outlasts_its_primary,
    an_offline_replica_and_the_damaged_one_stay_until_the_lost_block_is_back,
    an_offline_replica_goes_once_the_lost_block_is_overwritten_or_a_user_removes_it,
    an_offline_replica_outlasts_a_lower_count_and_a_clone_if_it_has_the_only_good_copy,
    damage_that_one_volume_accepts_is_not_read_by_an_origin_or_a_clone,
    damage_that_is_accepted_in_another_pool_does_not_replace_a_shared_block,
    the_scrub_that_lists_lost_blocks_follows_the_settings,
]

if __name__ == "__main__":
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
