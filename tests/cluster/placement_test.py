#!/usr/bin/python3
"""A volume that cannot be filled, or that the default cannot replicate, comes with a warning in every output form.
`status` says what still fits.

    tests/cluster/placement_test.py [NAME ...]
"""
import json
import os
import re
import sys
from concurrent.futures import ThreadPoolExecutor

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
import harness  # noqa: E402
from harness import MIB, expect, wait_until  # noqa: E402

FORMS = {"text": (), "quiet": ("-q",), "json": ("-o", "json")}


def warns(node, command, pattern, reason):
    """Runs the command in each form, with that form's name for FORM."""
    for form, options in FORMS.items():
        done = node.cli(*options, *command.replace("FORM", form).split())
        expect(len(re.findall(pattern, done.stderr)) == 1, f"{command} ({form}) does not warn once of {pattern}: {done}")
        if form == "json":
            expect(any(re.search(pattern, text) for text in json.loads(done.stdout)["warnings"]), f"{done}")
            expect(json.loads(done.stderr)["warnings"], f"{done}")
        if form == "quiet":
            expect(not done.stdout, f"{done}")
    events = node.api.call("GET", "/v1/events")["events"]
    expect(any(e["event"] == "volume.placement_warning" and reason in json.dumps(e) for e in events), f"no event for {reason}")


def is_silent(node, command):
    done = node.cli("-q", *command.split())
    expect(not done.stderr, f"{done}")


def every_way_to_a_volume_larger_than_its_pool_warns():
    with clusters.cluster(pool_bytes=(64 * MIB,) * 3, alive=True, options=("--overcommit", "10000")) as (directory, (node, *_)):
        large = r"is 70 MiB, but pool \S+ can hold only"
        is_silent(node, "volume create small --size 40M --replicas 3")
        warns(node, "volume create new-FORM --size 70M --replicas 3", large, "LargerThanPool")
        warns(node, "volume create local-FORM --size 70M --pool p0", large, "LargerThanPool")
        warns(node, "volume create manual-FORM --size 70M --pools p0,p1", large, "LargerThanPool")
        node.oxbow("snapshot", "create", "new-text", "s")
        warns(node, "volume clone new-text@s clone-FORM", large, "LargerThanPool")
        with open(f"{directory}/image", "wb") as image:
            image.write(b"x" * 4096)
        warns(node, f"volume import {directory}/image image-FORM --size 70M --replicas 3", large, "LargerThanPool")
        os.mkdir(f"{directory}/backups")
        node.oxbow("target", "add", "t", f"{directory}/backups", "--no-encrypt")
        node.oxbow("backup", "create", "new-text", "b", "--wait")
        warns(node, "backup restore new-text@b restored-FORM --wait", large, "LargerThanPool")
        for form in FORMS:
            is_silent(node, f"volume create grown-{form} --size 1M --replicas 3")
            is_silent(node, f"volume create into-{form} --size 1M --replicas 3")
        warns(node, "volume grow grown-FORM --size 70M", large, "LargerThanPool")
        warns(node, "backup restore new-text@b --into into-FORM --yes --wait", large, "LargerThanPool")
        for form in FORMS:
            node.oxbow("volume", "delete", f"image-{form}", "--yes")
        warns(node, "volume undelete image-FORM", large, "LargerThanPool")
        expect("too_small_pool" not in node.api.call("GET", "/v1/volumes/small"), "a volume that fits is marked")
        expect(node.api.call("GET", "/v1/volumes/grown-text")["too_small_pool"], "one that does not fit is not marked")


def the_default_gives_no_fewer_replicas_for_lack_of_space_unasked():
    with clusters.cluster(pool_bytes=(64 * MIB, 128 * MIB, 256 * MIB), alive=True) as (directory, (_, _, node)):
        is_silent(node, "volume create a --size 50M")
        is_silent(node, "volume create b --size 50M")
        node.refuses("only 2 can be placed", "volume", "create", "few", "--size", "30M")
        warns(node, "volume create few-FORM --size 30M --allow-degraded",
              "has 2 replicas instead of 3: .*1 would exceed .*--overcommit", "FewerReplicas")
        node.refuses("only 1 can be placed", "volume", "create", "one", "--size", "200M", "--allow-degraded")
        node.oxbow("volume", "create", "c", "--size", "200M", "--replicas", "1")
        with open(f"{directory}/image", "wb") as image:
            image.write(b"x" * 4096)
        is_silent(node, "volume create asked --size 150M --pool p2")
        node.oxbow("target", "add", "t", f"{directory}/backups", "--no-encrypt")
        node.oxbow("backup", "create", "asked", "b", "--wait")
        for command in ("volume create local --size 150M", f"volume import {directory}/image local --size 150M",
                        "backup restore asked@b local"):
            node.refuses("3 would exceed", *command.split())
        node.oxbow("snapshot", "create", "a", "s")
        warns(node, "volume clone a@s clone-FORM", "above the overcommit limit", "Overcommitted")


def status_says_how_much_can_be_stored_and_that_much_can():
    with clusters.cluster(pool_bytes=(64 * MIB, 128 * MIB, 128 * MIB), alive=True) as (_, nodes):
        node = nodes[0]

        def capacity():
            return json.loads(node.cli("-o", "json", "status").stdout)["health"]["capacity"]
        node.cli("cluster", "set", "--default-replicas", "0")
        local = capacity()
        expect(local["default_replicas"] == 0 and 256 * MIB < local["storable_bytes"] < local["free_bytes"], f"{local}")
        node.cli("cluster", "set", "--default-replicas", "auto")
        before = capacity()
        expect(before["default_replicas"] == 3, f"{before}")
        expect(32 * MIB < before["storable_bytes"] < 64 * MIB, f"the smallest node does not decide: {before}")
        text = node.cli("status").stdout
        expect(re.search(r"^space: [\d.]+ MiB free; [\d.]+ MiB more can be stored with 3 replicas \(the default\)$", text, re.M), text)
        size = before["storable_bytes"] // MIB * MIB
        is_silent(node, f"volume create full --size {size}")
        is_silent(node, f"volume create thin --size {size}")
        expect("new volumes may add up to only" in node.cli("status").stdout, "the overcommit limit is not mentioned")
        disk = node.nbd_client("full")
        for at in range(0, size, MIB):
            disk.pwrite(b"x" * MIB, at)
        disk.flush()
        disk.shutdown()
        expect(capacity()["storable_bytes"] < 4 * MIB, f"{capacity()}")


def clones_and_restores_at_once_are_placed_as_in_turn():
    with clusters.cluster(pool_bytes=(64 * MIB,) * 3, alive=True) as (directory, nodes), ThreadPoolExecutor(20) as threads:
        node = nodes[0]
        for i, other in enumerate(nodes):
            other.oxbow("pool", "create", f"{other.pool_path}2", "--name", f"q{i}", "--size", "64M")
        wait_until(lambda: all(len(n.api.call("GET", "/v1/pool-records")["pools"]) == 6 for n in nodes), "six pools on every node")
        node.oxbow("volume", "create", "db", "--size", "1M", "--replicas", "3")
        node.oxbow("snapshot", "create", "db", "s")
        os.mkdir(f"{directory}/backups")
        node.oxbow("target", "add", "t", f"{directory}/backups", "--no-encrypt")
        node.oxbow("backup", "create", "db", "b", "--wait")

        def counts_become(wanted):
            wait_until(lambda: sorted(p["copy_count"] for p in node.api.call("GET", "/v1/pool-records")["pools"]) == wanted,
                       f"{wanted} replicas")
        list(threads.map(lambda i: nodes[i % 3].oxbow("volume", "clone", "db@s", f"c{i}"), range(9)))
        counts_become([0, 0, 0, 10, 10, 10])
        list(threads.map(lambda i: nodes[i % 3].oxbow("backup", "restore", "db@b", f"r{i}"), range(20)))
        counts_become([15] * 6)


TESTS = [every_way_to_a_volume_larger_than_its_pool_warns, the_default_gives_no_fewer_replicas_for_lack_of_space_unasked,
         status_says_how_much_can_be_stored_and_that_much_can, clones_and_restores_at_once_are_placed_as_in_turn]

if __name__ == "__main__":
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
