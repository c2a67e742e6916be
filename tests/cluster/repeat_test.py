#!/usr/bin/python3
"""A script with --id runs again: after renames, a rebuild of the metastore, and an upgrade from 0.5.0.

tests/cluster/repeat_test.py [NAME ...]
"""

import concurrent.futures
import os
import pathlib
import sys

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import harness  # noqa: E402
from backup.backup_site import file_with, site  # noqa: E402
import clusters  # noqa: E402
from harness import MIB, expect, new_id, wait_until  # noqa: E402

VOLUMES = {"local": ("--pool", "p"), "db": ("--replicas", "1")}


def volume_script(node):
    image = file_with(node, "image", b"x" * MIB)
    script = []
    for name, placement in VOLUMES.items():
        script += [("volume", "create", name, "--size", "1M", *placement), ("snapshot", "create", name, "s"),
                   ("volume", "clone", f"{name}@s", f"{name}-clone"), ("volume", "import", image, f"{name}-import", *placement)]
    return [(*command, "--id", new_id()) for command in script]


def run(node, script):
    return "".join(node.text(*command) for command in script)


def names(node):
    return sorted(node.cli("-q", "volume", "list").stdout.split())


def wait_healthy(node, count):
    wait_until(lambda: [volume["health"] for volume in node.api.volumes()] == ["healthy"] * count, "the volumes")


def a_script_runs_again_after_renames_and_a_rebuild_of_the_metastore():
    with site() as node:
        script = volume_script(node)
        run(node, script)
        for name in VOLUMES:
            node.cli("snapshot", "rename", f"{name}@s", "t")
            for volume in (name, f"{name}-clone", f"{name}-import"):
                node.cli("volume", "grow", volume, "--size", "2M")
                node.cli("volume", "rename", volume, f"new-{volume}")
        before = names(node)
        said = run(node, script)
        expect("name is new-db, not db" in said and "snapshot new-db@t already exists" in said, said)

        node.restart()  # a replica's copy of the record follows a rename with a delay, but is stored before the volume is served
        wait_healthy(node, len(before))
        node.stop()
        for path in pathlib.Path(node.data_dir).glob("metastore.db*"):
            path.unlink()
        node.start()
        node.cli("cluster", "rebuild-meta", "--yes")
        wait_healthy(node, len(before))
        run(node, script)
        expect(names(node) == before, f"{names(node)}")
        for command in script:
            if command[:2] == ("volume", "create"):
                node.refuses("another request made", *(word.replace("1M", "4M") for word in command))


def a_repeat_says_what_is_true_and_undoes_nothing():
    with site() as node:
        script = volume_script(node) + [("snapshot", "create-group", "g", "db", "local", "--id", new_id())]
        run(node, script)
        for command in script:
            said = node.text(*command)
            expect(("earlier request" in said or "nothing was copied" in said) and "paused" not in said, said)
        node.cli("volume", "rename", "db", "db2")
        said = node.text(*script[4])
        expect("name is db2, not db" in said and "volume set" not in said, said)

        other = file_with(node, "other", b"x" * (MIB - 1) + b"y")
        for command in (script[3], script[7]):
            node.cli("volume", "rename", command[3], f"new-{command[3]}")
            expect(f"volume new-{command[3]} already exists" in node.text(*command), "it has the old name")
            node.refuses("imported from another image", *command[:2], other, *command[3:])

        node.cli("schedule", "create", "nightly", "--cron", "@yearly", "--snapshot", "--volume", "db2", "--volume", "local")
        node.cli("target", "add", "t", os.path.join(node.directory, "target"), "--no-encrypt")
        node.cli("backup", "create", "db2", "one", "--wait")
        node.cli("volume", "rename", "db2", "db3")
        restore = ("backup", "restore", "db2@one", "db2", "--wait", "--id", new_id())
        node.cli(*restore)
        expect(len(node.oxbow("schedule", "show", "nightly")["volumes"]) == 3, "the restored volume is under no schedule")
        node.cli("schedule", "update", "nightly", "--volume", "db3", "--volume", "local")
        node.cli(*restore)
        expect(len(node.oxbow("schedule", "show", "nightly")["volumes"]) == 2, "the repeat has changed the schedule")


def one_snapshot_gets_an_id_that_two_volumes_ask_for_at_once():
    with clusters.cluster() as (_, nodes), concurrent.futures.ThreadPoolExecutor() as threads:
        asked = {"a": nodes[0], "b": nodes[2]}
        nodes[0].cli("volume", "create", "a", "--size", "8M", "--pools", "p0,p1")
        nodes[2].cli("volume", "create", "b", "--size", "8M", "--pools", "p2,p1")

        def is_taken(volume, body):
            try:
                return bool(asked[volume].api.call("POST", f"/v1/volumes/{volume}/snapshots", body))
            except harness.Refused as refusal:
                expect("this id belongs to" in str(refusal), str(refusal))
                return False

        for round_ in range(20):
            body = {"name": f"s{round_}", "id": new_id()}
            expect(sum(threads.map(is_taken, asked, [body] * 2)) <= 1, "both have the id")
        same = new_id()
        nodes[0].cli("snapshot", "create", "a", "last", "--id", same)
        for node in nodes:
            node.refuses("this id belongs to", "snapshot", "create", "b", "last", "--id", same)
        node.cli("volume", "create", "l", "--size", "8M", "--pool", "p2", "--id", local := new_id())
        node.cli("volume", "rename", "l", "l2")
        said = node.text("volume", "create", "l", "--size", "8M", "--pool", "p2", "--id", local)
        expect("volume set p2/l2 " in said, said)
        wait_healthy(nodes[1], 2)


def what_the_last_release_has_made_is_asked_for_again():
    old = os.path.join(harness.released_bin(), "oxbowd")
    with harness.scratch_dir() as directory, harness.running(harness.Daemon(f"{directory}/node", program=old)) as node:
        node.api.call("POST", "/v1/pools", {"name": "p", "path": f"{directory}/pool", "size_bytes": 256 * MIB})
        script = volume_script(node) + [(*command, "--id", new_id()) for command in (
            ("volume", "revert", "db@s", "--yes"),
            ("snapshot", "create-group", "g", "db", "local"),
            ("target", "add", "t", f"{directory}/t", "--passphrase-file", file_with(node, "passphrase", "long enough to be one")),
            ("backup", "create", "db", "one", "--wait"), ("backup", "restore", "db@one", "restored", "--wait"),
            ("schedule", "create", "nightly", "--cron", "@yearly", "--snapshot", "--volume", "db"))]
        run(node, script)
        node.cli("volume", "limit", "local", "--iops", "100")
        node.cli("schedule", "update", "nightly", "--keep-last", "3")
        before = names(node)
        node.program = harness.OXBOWD
        node.restart()
        run(node, script)
        expect(names(node) == before and node.api.volume("local")["limits"]["iops"] == 100, f"{names(node)}")
        for command in script:
            if command[:2] == ("volume", "create"):
                node.refuses("", *(word.replace("1M", "4M") for word in command))


TESTS = [a_script_runs_again_after_renames_and_a_rebuild_of_the_metastore, a_repeat_says_what_is_true_and_undoes_nothing,
         one_snapshot_gets_an_id_that_two_volumes_ask_for_at_once, what_the_last_release_has_made_is_asked_for_again]

if __name__ == "__main__":
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
