#!/usr/bin/python3
"""Somebody who names nothing gets replicas, a minimum of them in sync, and a trash.

tests/cluster/defaults_test.py [NAME ...]
"""

import contextlib
import os
import pathlib
import re
import sys

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
import harness  # noqa: E402
from etcd import etcd_running  # noqa: E402
from harness import GIB, MIB, expect, wait_until  # noqa: E402
from kubernetes import csi_test, one_fault_test  # noqa: E402


def policy(node, name):
    """The replica count, the minimum, and how many are in sync."""
    mirror = clusters.mirror_of(node, name)
    return mirror["wish"]["replicas"], mirror["min_in_sync"], len(clusters.members_of(node, name))


def wait_policy(node, name, *wanted):
    wait_until(lambda: policy(node, name) == wanted, f"{name} with the count, minimum and replicas {wanted}", 90, 0.1)


def status_says(node, text):
    def says():
        done = node.cli("status", "--check", status=None)
        return done.returncode == 0 and text in done.stdout

    wait_until(says, f"a passing status with '{text}'", 90, 0.2)


def volumes_and_claims_gain_replicas_as_nodes_join_a_charts_cluster():
    with harness.scratch_dir() as directory, contextlib.ExitStack() as stack:
        def join(index, size_bytes=GIB):
            node = stack.enter_context(harness.running(clusters.Node(directory, index)))
            node.pool_make(size_bytes)
            return node

        first = join(0, 4 * GIB)
        wait_until(lambda: clusters.pools_known(first), "the pool")
        driver = stack.enter_context(one_fault_test.driver_beside(first, "driver"))
        claim = csi_test.create(driver, "claim", 16 * MIB)
        for name, *options in (("db",), ("bold", "--min-in-sync", "1"), ("fixed", "--replicas", "1"), ("local", "--pool", "p0")):
            first.cli("volume", "create", name, "--size", "16M", *options)
        first.cli("volume", "create", "large", "--size", "3G")
        first.refuses("--overcommit", "volume", "create", "huge", "--size", "1T")
        expect(not first.api.volume("local")["mirror"], "it is not local")
        first.cli("target", "add", "t", f"{directory}/t", "--no-encrypt")
        for name in ("db", "bold"):
            first.cli("backup", "create", name, "b", "--wait")
            first.cli("backup", "restore", name, f"{name}-restored", "--wait")
        with first.connected("db") as client:
            client.pwrite(b"x" * 4096, 0)
            join(1)
            wait_policy(first, "db", 2, 1, 2)
            third = join(2)
            for name, minimum in (("db", 2), ("claim", 2), ("bold", 1), ("db-restored", 2), ("bold-restored", 1)):
                wait_policy(first, name, 3, minimum, 3)
            expect(client.pread(4096, 0) == b"x" * 4096, "the data")
        expect(policy(first, "fixed") == policy(first, "large") == (1, 1, 1), "a count rose without leave, or without space")
        expect(csi_test.create(driver, "claim", 16 * MIB).volume_id == claim.volume_id, "a repeat after the growth")
        status_says(first, "3 volumes have only one replica")

        first.cli("node", "drain", third.name, "--wait")
        wait_policy(first, "db", 2, 1, 2)
        first.cli("node", "uncordon", third.name)
        wait_policy(first, "db", 3, 2, 3)
        first.cli("volume", "set", "db", "--replicas", "1")
        wait_policy(first, "db", 1, 1, 1)


def a_cluster_from_init_makes_volumes_also_while_a_node_is_down():
    with etcd_running(1) as etcd, clusters.joined(etcd, options=()) as (first, _, third):
        first.cli("volume", "create", "db", "--size", "16M")
        wait_policy(first, "db", 3, 2, 3)
        third.kill()
        wait_until(lambda: sum(node["is_alive"] for node in first.api.nodes()) == 2, "the end of its heartbeat", 90, 0.2)
        first.cli("volume", "create", "late", "--size", "16M")
        expect(policy(first, "late") == (3, 2, 2) and policy(first, "db")[:2] == (3, 2), "with a node down")
        third.start()
        wait_policy(first, "late", 3, 2, 3)
        first.cli("cluster", "set", "--default-replicas", "0")
        clusters.cluster_init(first, etcd)
        expect(not first.oxbow("volume", "create", "local", "--size", "16M")["mirror"], "a repeated init has undone the setting")


def three_replicas_need_two_in_sync_however_the_count_came_about():
    with clusters.cluster(alive=True) as (directory, (first, *_)):
        def create(name, *options):
            first.cli("volume", "create", name, "--size", "1M", *options)

        def minimum(name):
            return clusters.mirror_of(first, name)["min_in_sync"]

        create("fixed", "--replicas", "3")
        create("by-hand", "--pools", "p0,p1,p2")
        create("bold", "--replicas", "3", "--min-in-sync", "1")
        first.cli("cluster", "set", "--default-replicas", "3")
        create("by-default")
        pathlib.Path(directory, "image").write_bytes(b"x" * MIB)
        first.cli("volume", "import", f"{directory}/image", "imported")
        first.cli("target", "add", "t", f"{directory}/t", "--no-encrypt")
        for name in ("fixed", "bold"):
            first.cli("backup", "create", name, "b", "--wait")
            first.cli("backup", "restore", name, f"{name}-restored", "--wait")
            first.cli("snapshot", "create", name, "s")
            first.cli("volume", "clone", f"{name}@s", f"{name}-clone")
            first.cli("volume", "delete", name, "--yes")
            wait_until(lambda name=name: first.cli("volume", "undelete", name, status=None).returncode == 0,
                       f"{name} in the trash", 30, 0.1)
        found = {v["name"]: v["mirror"]["min_in_sync"] for v in first.api.volumes()}
        expect(len(found) == 9 and all(least == (1 if "bold" in name else 2) for name, least in found.items()), found)
        first.cli("volume", "set", "bold", "--min-in-sync", "auto")
        expect(minimum("bold") == 2, "it has not returned to the default")

        for count, least in ((2, 1), (3, 2)):
            first.cli("volume", "set", "fixed", "--replicas", str(count))
            expect(minimum("fixed") == least, f"with {count} replicas")
        for name, *options in (("two", "--replicas", "2"), ("two-by-hand", "--pools", "p0,p1")):
            create(name, *options)
            expect(minimum(name) == 1, "two replicas would pause for each reboot")
            first.cli("replica", "add", name, ({"p0", "p1", "p2"} - set(clusters.members_of(first, name))).pop())
            expect(minimum(name) == 2, f"{name} after a third was added")
        for pool in ("p2", "p1"):
            first.cli("replica", "remove", "by-hand", pool, "--yes")
            expect(minimum("by-hand") == 1, f"without {pool}")


def the_minimum_waits_for_a_second_replica_and_pauses_no_write():
    with clusters.cluster(options=("--fail-over", "4"), alive=True) as (_, (first, second, third)):
        first.cli("volume", "create", "db", "--size", "1M", "--pool", "p0")
        clusters.kill_all((second, third))
        wait_until(lambda: sum(node["is_alive"] for node in first.api.nodes()) == 1, "the end of the heartbeats", 90, 0.2)
        for options in ((), ("--allow-degraded",), ("--replicas", "3", "--allow-degraded"),
                        ("--replicas", "2", "--min-in-sync", "2", "--allow-degraded")):
            first.refuses("writes need 2 replicas in sync", "volume", "create", "alone", "--size", "1M", *options)
        first.cli("volume", "create", "bold", "--size", "1M", "--min-in-sync", "1")
        expect(policy(first, "bold") == (3, 1, 1), "a chosen minimum")
        first.cli("volume", "set", "db", "--replicas", "3")
        first.qemu_io("db", "write 0 4k")
        second.start()
        wait_policy(first, "db", 3, 2, 2)


def without_the_metastore_no_volume_gets_a_name_that_cannot_be_checked():
    with etcd_running(1) as etcd, clusters.joined(etcd, count=1) as (node,):
        node.cli("volume", "create", "local", "--size", "1M", "--pool", "p0")
        node.cli("snapshot", "create", "local", "s")
        etcd.members[0].kill()
        node.cli("snapshot", "delete", "local@s", "--yes", "--wait")  # a merge has no record to wait for
        for _ in ("running", "restarted"):
            node.refuses("metastore", "volume", "create", "db", "--size", "1M")
            node.refuses('whether the name "db" is free', "volume", "create", "db", "--size", "1M", "--pool", "p0")
            node.refuses('whether the name "db" is free', "volume", "rename", "local", "db")
            node.kill()
            node.process = node.spawn()
            wait_until(lambda: node.cli("pool", "show", "p0", status=None).returncode == 0, "the pool", 30, 0.1)
        expect([v["name"] for v in node.api.volumes()] == ["local"], "a refusal has left a volume")


def a_single_machine_has_the_trash_and_its_volumes_are_local():
    with harness.scratch_dir() as directory, harness.running(clusters.lone_node(directory, 0)) as node:
        node.pool_make(GIB)
        expect(not node.oxbow("volume", "create", "db", "--size", "1M")["mirror"], "it could not join a cluster")
        node.qemu_io("db", "write -P 7 0 4k")
        node.cli("volume", "delete", "db", "--yes")
        node.cli("volume", "undelete", "db")
        node.qemu_io("db", "read -P 7 0 4k")


def only_a_minimum_that_was_asked_for_refuses_a_lower_count():
    with clusters.cluster(alive=True) as (_, (first, *_)):
        first.cli("volume", "create", "db", "--size", "16M")
        for count, minimum in ((3, 2), (1, 1)):
            first.cli("volume", "set", "db", "--replicas", str(count))
            wait_policy(first, "db", count, minimum, count)
        status_says(first, "1 volume has only one replica")
        first.cli("volume", "create", "asked", "--size", "16M", "--replicas", "3", "--min-in-sync", "2")
        for count in ("auto", "2"):
            first.cli("volume", "set", "asked", "--replicas", count)
        expect(policy(first, "asked")[1] == 2, "the minimum was dropped")
        first.refuses("more than the replica count", "volume", "set", "asked", "--replicas", "1")
        said = first.text("volume", "create", "stuck", "--size", "16M", "--min-in-sync", "4", status=1)
        expect("only 3 can be placed" in said, said)
        clusters.volume_make(first, name="placed")
        expect(first.oxbow("volume", "set", "placed", "--replicas", "auto")["mirror"]["wish"]["replicas"] == 3, "it would lose replicas")


def a_script_may_still_name_a_default_volume_by_its_pool():
    with clusters.cluster(alive=True) as (_, (first, second, _)):
        expect(first.oxbow("volume", "create", "db", "--size", "16M")["mirror"], "it is local")
        first.qemu_io("p0/db", "write -P 7 0 4k")
        first.cli("snapshot", "create", "p0/db", "s")
        first.cli("volume", "clone", "p0/db@s", "clone")
        first.qemu_io("p0/clone", "read -P 7 0 4k")
        second.cli("volume", "delete", "p1/db", "--yes", status=1)
        second.cli("volume", "delete", "p0/db", "--yes")


def one_command_lets_default_volumes_go_on_after_two_lost_nodes():
    with clusters.cluster(options=("--fail-over", "4"), alive=True) as (_, nodes):
        left, names = nodes[0], ("db0", "db1")
        left.cli("volume", "create", "asked", "--size", "1M", "--min-in-sync", "2")
        for node, name, count in zip(nodes, names, ("auto", "3")):
            node.cli("volume", "create", name, "--size", "1M", "--replicas", count)
            clusters.wait_known(left, name)
            left.qemu_io(name, "write -P 7 0 4k")
        clusters.kill_all(nodes[1:])
        wait_until(lambda: sum(node["is_alive"] for node in left.api.nodes()) == 1, "the end of the heartbeats", 90, 0.2)
        wait_until(lambda: all(v["health"] == "unavailable" for v in left.api.volumes()), "unavailable volumes", 90, 0.2)
        said = left.text("volume", "salvage", "--all", status=1)
        expect("--accept-loss" in said and policy(left, "db0")[1] == 2, said)
        said = left.text("volume", "salvage", "--all", "--accept-loss", status=1)
        expect([policy(left, name)[1] for name in (*names, "asked")] == [1, 1, 2], said)
        for name in names:
            left.qemu_io(name, "read -P 7 0 4k", "write 4k 4k")
        clusters.start_all(nodes[1:])
        for name in names:
            wait_policy(left, name, 3, 2, 3)


def chosen_settings_outlast_the_metastore():
    with clusters.cluster(alive=True) as (directory, nodes):
        first = nodes[0]
        first.cli("cluster", "set", "--default-replicas", "2", "--trash-for", "72h")
        first.cli("volume", "create", "db", "--size", "1M")
        copies = [pathlib.Path(node.data_dir, "backup-roster.json") for node in nodes]
        wait_until(lambda: all(copy.exists() and "259200" in copy.read_text() for copy in copies), "the nodes' copies", 60, 0.1)
        clusters.metastore_lose(directory, nodes)
        clusters.start_all(nodes)
        wait_until(lambda: clusters.copies_found(first, "db") == 2, "the replicas' reports", 60, 0.2)
        first.cli("cluster", "rebuild-meta", "--yes")
        clusters.wait_healthy(first)
        settings = first.oxbow("cluster", "settings")
        expect(settings["default_replicas"] == 2 and settings["trash_s"] == 259200, settings)

        nodes[2].kill()
        first.cli("cluster", "set", "--trash-for", "0")
        nodes[2].start()
        wait_until(lambda: "259200" not in copies[2].read_text(), "a new copy", 60, 0.1)
        expect(not first.oxbow("cluster", "settings")["trash_s"], "an old copy has undone a change")

        wait_until(lambda: all("is_trash_off" in copy.read_text() for copy in copies), "the nodes' copies", 60, 0.1)
        clusters.metastore_lose(directory, nodes)
        clusters.start_all(nodes)
        wait_until(lambda: not first.oxbow("cluster", "settings")["trash_s"], "a trash that stays off", 60, 0.1)


def commands_say_what_is_surprising_and_leave_out_what_is_not():
    with clusters.cluster(alive=True) as (_, (first, *_)):
        def create(name, *options, size="16M"):
            return first.cli("volume", "create", name, "--size", size, *options).stderr

        expect("min-in-sync" not in create("db") + create("three", "--replicas", "3"), "a needless word")
        expect("10 has no unit, so it means bytes, and is rounded up to 4 KiB" in create("tiny", size="10"), "no word of the unit")
        expect("unit" not in create("exact", size="8192") + create("odd", size="10K"), "a needless word")
        expect("oxbow volume set p0/loc --replicas auto" in create("loc", "--pool", "p0"), "other advice than that of status")
        first.cli("volume", "set", "p0/loc", "--replicas", "auto")

        shown = first.cli("volume", "show", "db").stdout
        expect(re.search(r"^Replica count +3 \(auto\)$", shown, re.M) and not re.search("Epoch|flattened|reservation", shown), shown)
        expect(re.search(r"^Replica count +3$", first.cli("volume", "show", "three").stdout, re.M), "a fixed count")

        def used(noun):
            header, *rows = (re.split(r"  +", line) for line in first.cli(noun, "list").stdout.splitlines())
            return sorted(row[header.index("USED") - len(header)] for row in rows)
        wait_until(lambda: used("pool") == used("node"), "the same USED for a node and its only pool", 20, 0.2)


TESTS = (
    commands_say_what_is_surprising_and_leave_out_what_is_not,
    volumes_and_claims_gain_replicas_as_nodes_join_a_charts_cluster,
    a_cluster_from_init_makes_volumes_also_while_a_node_is_down,
    three_replicas_need_two_in_sync_however_the_count_came_about,
    the_minimum_waits_for_a_second_replica_and_pauses_no_write,
    without_the_metastore_no_volume_gets_a_name_that_cannot_be_checked,
    a_single_machine_has_the_trash_and_its_volumes_are_local,
    only_a_minimum_that_was_asked_for_refuses_a_lower_count,
    a_script_may_still_name_a_default_volume_by_its_pool,
    one_command_lets_default_volumes_go_on_after_two_lost_nodes,
    chosen_settings_outlast_the_metastore,
)

if __name__ == "__main__":
    if reason := csi_test.why_not():
        harness.skip(reason)
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
