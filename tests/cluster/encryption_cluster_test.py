#!/usr/bin/python3
"""Encrypted volumes on three real daemons: nothing but ciphertext leaves the primary, and no metastore mishap loses a key.

    tests/cluster/encryption_cluster_test.py [NAME ...]

"""
import contextlib
import glob
import os
import pathlib
import shutil
import sys
import tarfile

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
import harness  # noqa: E402
from backup.backup_site import file_with, refused  # noqa: E402
from encryption import key_file, keyed_node  # noqa: E402
from encryption import (BLOCK, NEW, OLD, OTHER, data_key_in, encrypt, is_refused, key_id, keys_of, keys_put, keys_reload, marked,  # noqa: E402
                        metrics_of, read, spellings, wait_health, write)
from harness import MIB, expect, wait_until  # noqa: E402

CONTENT = marked(b"top-secret", MIB)


def keys_set(node, *keys):
    keys_put(key_file(node), *keys)
    keys_reload(node)


def pool_content(node):
    return pathlib.Path(node.pool_path).read_bytes()


def cluster(make=keyed_node, **settings):
    return clusters.cluster(make, (16 * MIB,) * 3, alive=True, **settings)


def create(node, name="db", **more):
    volume = node.api.call("POST", "/v1/volumes", {"name": name, "size_bytes": MIB, "encrypted": True, **(more or {"replicas": 3})})
    write(node, name, CONTENT)
    return volume["id"]


def primary(nodes, name="db"):
    return clusters.wait_primary(nodes, name, limit_s=60)


def wait_holders(node, key, names):
    wait_until(lambda: sorted(keys_of(node).get(key_id(key), {"nodes": []})["nodes"]) == names, f"the key on {names} alone", every_s=0.05)


def start_all(nodes):
    for node in nodes:
        node.process = node.spawn()


def metastore_back_up(directory, nodes):
    """Returns what restores it. Both restart the nodes."""
    def copy(source, target):
        clusters.kill_all(nodes)
        for path in glob.glob(f"{directory}/{target}.db*"):
            os.unlink(path)
        for path in glob.glob(f"{directory}/{source}.db*"):
            shutil.copy(path, path.replace(f"/{source}.db", f"/{target}.db"))
        start_all(nodes)
    copy("metastore", "saved")
    for node in nodes:
        node.wait_ready()
    return lambda: copy("saved", "metastore")


# ---- the tests ----


def plaintext_and_keys_are_in_no_pool_stream_log_or_bundle():
    with cluster(options=("--log-level", "debug"), relayed=True) as (directory, nodes):
        home = nodes[0]
        volume_id = create(home, pool="p0")
        home.api.snapshot_create("db", "s")
        client = harness.Verifier(home, directory, BLOCK, MIB)
        home.api.call("POST", "/v1/volumes", {"name": "busy", "size_bytes": MIB, "encrypted": True, "pool": "p0"})
        client.load_start("busy", seed=1, depth=2)
        for name in ("db", "busy"):  # converted, and rebuilt on the others
            home.oxbow("volume", "set", name, "--replicas", "3")
            clusters.wait_members(home, ["p0", "p1", "p2"], name)
        client.load_stop()
        client.check("busy")
        write(home, "db", CONTENT)
        home.api.clone("db@s", "clone")
        home.api.volume_grow("clone", 2 * MIB)
        home.oxbow("volume", "scrub", "db")
        wait_until(lambda: clusters.mirror_of(home)["scrub"]["runs_done"], "the end of the scrub")
        expect(not clusters.mirror_of(home)["scrub"]["differed_bytes"], "the replicas differ")
        home.oxbow("volume", "move", "db", "--to", "n1")
        expect(read(primary(nodes[1:]), "db") == CONTENT and read(home, "clone") == CONTENT + bytes(MIB), "the data differs")

        def places():
            bundle = f"{directory}/bundle-{harness.new_id()}.tar.gz"
            home.text("support", bundle)
            with tarfile.open(bundle) as archive:
                members = [archive.extractfile(member).read() for member in archive if member.isfile()]
            files = [*glob.glob(f"{directory}/metastore.db*"), *glob.glob(f"{directory}/n?/data/*"), *(node.log for node in nodes)]
            return {**{node.pool: pool_content(node) for node in nodes},
                    "traffic": b"".join(bytes(stream) for node in nodes for stream in node.relay.streams), "bundle": b"".join(members),
                    "logs and records": b"".join(pathlib.Path(path).read_bytes() for path in files if os.path.isfile(path))}

        found = places()
        kept = next(part for part in found["p2"].split(b'{"format":1,"name":"db"')[1:])
        data_key = data_key_in(kept.partition(b"\0")[0], OLD)  # the record of "busy" may follow in the same journal block
        for place in ("p0", "p1", "p2", "traffic"):
            expect(encrypt(data_key, 7, CONTENT[7 * BLOCK:8 * BLOCK]) in found[place], f"{place} lacks the ciphertext")
        secrets = [b"top-secret", *spellings(OLD), *spellings(data_key[:32]), *spellings(data_key[32:])]
        leaks = [(place, secret) for place, content in found.items() for secret in secrets if secret in content]
        expect(not leaks, f"{leaks}")

        # The control: the same search finds an unencrypted volume's data and its name.
        home.api.call("POST", "/v1/volumes", {"name": "top-secret-plain", "size_bytes": MIB, "replicas": 3})
        write(home, "top-secret-plain", CONTENT)
        write(home, "top-secret-plain", OLD * 16)
        for place, content in places().items():
            wanted = (b"top-secret",) if place in ("bundle", "logs and records") else (CONTENT[BLOCK:2 * BLOCK], OLD)
            expect(all(secret in content for secret in wanted), f"the search of {place} finds nothing")
        clusters.copies_are_the_same(nodes, volume_id)


def the_primary_is_a_node_that_has_the_key_and_replicas_need_none():
    with cluster() as (_, nodes):
        first, keyless, third = nodes
        keys_set(keyless, OTHER)
        wait_holders(first, OLD, ["n0", "n2"])
        for name in ("db", "db2", "db3"):  # by load alone, the manager would spread them
            create(first, name)
        create(first, "pair", copies="p0,p1")
        refused(first, "lacks the master key", "volume", "move", "db", "--to", "n1")
        first.kill()
        for name in ("db", "db2", "db3", "pair"):  # the last has no replica there
            expect(primary(nodes, name) is third and read(third, name) == CONTENT, f"{name} is not served by the node with the key")
        detours = [e for e in keyless.api.events("volume.primary_changed") if "master key" in e["message"]]
        expect(len(detours) == 1, f"the node without the key was chosen: {detours}")

        third.kill()
        volume = wait_health(keyless, "db", "unavailable", "MasterKeyMissing")
        expect(key_id(OLD).hex() in volume["status"]["message"] and is_refused(keyless, "db"), f"{volume['status']}")
        keys_put(key_file(third), OTHER)
        third.process = third.spawn()
        wait_until(lambda: os.path.exists(third.socket) and not is_refused_api(third), "n2's API")
        wait_health(third, "db", "unavailable", "MasterKeyMissing")
        # For a moment n2's record still lists the key that it had, so the volume may move there.
        wait_until(lambda: any(f'oxbow_volume_master_key_missing{{volume="db",node="{named.name}"}} 1' in metrics_of(asked)
                               for named, asked in ((keyless, third), (third, keyless))), "the metric on the node that is not the primary")
        locked = wait_health(keyless, "db2", "unavailable", "MasterKeyMissing")
        keyless.api.volume_delete(locked["id"])
        keys_set(keyless, OLD)
        expect(read(primary(nodes), "db") == CONTENT, "it differs")


def a_primary_whose_key_no_other_node_has_is_named_everywhere():
    with cluster() as (_, nodes):
        first, _, third = nodes
        keys_set(third, OTHER)
        third.kill()  # it has its key on record once it is ready again
        third.start()
        wait_until(lambda: clusters.all_are_alive(nodes), "the heartbeats")
        cause = f"cannot move or fail over, because no other node has master key {key_id(OTHER).hex()}"
        said = third.text("volume", "create", "w", "--size", "1M", "--replicas", "3", "--encrypt")
        expect(f"warning: volume w: its primary {cause}" in said, said)
        clusters.wait_healthy(third, name="w")
        expect(cause in first.text("status"), "the status does not say it")
        refused(first, cause, "node", "maintenance", "n2", "--wait")
        said = first.oxbow("volume", "why", "w", check=False).stdout
        status = first.api.volume("w")["status"]
        expect(cause in said and "n2 is in maintenance" in status["note"] and status["command"] == "oxbow key list", f"{status}")

        # Whatever else holds a primary on a node in maintenance, the note about it has no advice.
        for name in ("n0", "n1"):
            first.oxbow("node", "cordon", name)
        for node in nodes[:2]:
            keys_set(node, OLD, OTHER)
        wait_until(lambda: "move_obstacle" not in first.api.volume("w")["status"], "the key on the others")
        status = first.api.volume("w")["status"]
        expect("n2 is in maintenance" in status["note"] and not status["advice"] and not status["command"], f"{status}")


def is_refused_api(node):
    try:
        node.api.volume("db")
    except (harness.Gone, harness.Refused):
        return True
    return False


def a_rotation_waits_for_live_nodes_names_what_a_dead_one_holds_back_and_reaches_the_replicas():
    with cluster() as (directory, nodes):
        first, second, third = nodes
        create(first)
        create(third, "solo", pool="p2")
        wait_until(lambda: keys_of(first)[key_id(OLD)]["volume_count"] == 2, "both volumes in the list")
        third.kill()
        keys_set(first, NEW, OLD)
        for node in (first, second):
            said = refused(node, 'nodes disagree about the current master key "default"', "key", "rotate", "--timeout", "0")
            expect(f"{key_id(NEW).hex()} on n0" in said and f"{key_id(OLD).hex()} on n1" in said, said)
            expect([key["state"] for key in keys_of(node).values()] == ["conflicting"] * 2, f"{keys_of(node)}")
        refused(first, "nodes disagree", "key", "rotate", "--timeout", "1")
        expect(keys_of(first)[key_id(NEW)]["volume_count"] == 0, "a live node could no longer take the volume over")
        keys_put(key_file(second), NEW, OLD)
        # No rotation is requested while n2's heartbeat outlives it.
        wait_until(lambda: not keys_reload(second)["disagreement"], "agreement of the nodes that run", every_s=0.05)
        wait_until(lambda: keys_of(first)[key_id(NEW)]["volume_count"] == 1, "the rotation without the dead node")
        refused(first, "still used by solo", "key", "rotate", "--timeout", "0")
        keys_put(key_file(third), NEW, OLD)
        third.start()
        said = first.text("key", "rotate")
        expect(f"can be removed: {key_id(OLD).hex()}\n" in said and said.count(" n0,n1,n2 ") == 2, said)
        clusters.wait_healthy(first)
        write(first, "db", CONTENT)

        for node in nodes:
            keys_put(key_file(node), NEW)
        clusters.metastore_lose(directory, nodes)
        for node in nodes:
            node.start()
        wait_until(lambda: clusters.copies_found(first, "db") == 3, "the replicas")
        refused(first, "has orphaned replicas", "key", "rotate")
        first.oxbow("cluster", "rebuild-meta", "--yes")
        home = primary(nodes)
        expect(home.api.volume("db")["encrypted"] and read(home, "db") == CONTENT and read(third, "solo") == CONTENT, "the data differs")


def no_key_is_called_removable_while_a_node_is_down():
    with cluster() as (_, nodes):
        first, _, third = nodes
        create(first)
        third.kill()
        for node in nodes:
            keys_put(key_file(node), NEW, OLD)
        said = primary(nodes).text("key", "rotate")
        expect("no answer from n2" in said and "Keep all keys" in said, said)
        expect("can be removed" not in said and "Every encrypted volume" not in said, said)


def a_new_replica_is_no_orphan_to_a_rotation():
    with cluster() as (_, nodes):
        for i in range(4):
            create(nodes[0], f"db{i}")
            expect(nodes[0].api.call("POST", "/v1/master-keys/rotate")["is_complete"], "the rotation is not complete")


def a_metastore_from_before_a_rotation_gets_the_key_from_the_replicas():
    with cluster() as (directory, nodes):
        create(nodes[0])
        restore = metastore_back_up(directory, nodes)
        for node in nodes:
            keys_set(node, NEW, OLD)
        nodes[0].oxbow("key", "rotate")
        write(primary(nodes), "db", CONTENT)
        for node in nodes:
            keys_put(key_file(node), NEW)
        restore()
        expect(read(primary(nodes), "db") == CONTENT, "it differs")
        expect(any(node.api.events("volume.key_recovered") for node in nodes), "the metastore had the key")


def a_metastore_that_knows_an_earlier_volume_of_that_id_does_not_decide_whether_it_is_encrypted():
    for before, after in ((False, True), (True, False)):
        with cluster() as (directory, nodes):
            first = {"name": "db", "size_bytes": MIB, "replicas": 3, "encrypted": before}
            volume_id = nodes[0].api.call("POST", "/v1/volumes", first)["id"]
            restore = metastore_back_up(directory, nodes)
            primary(nodes).api.volume_delete("db")

            def is_created():
                with contextlib.suppress(harness.Refused):  # until the old replicas are gone
                    return create(nodes[0], replicas=3, id=volume_id, encrypted=after)
                return None
            wait_until(is_created, "the second volume", every_s=0.1)
            restore()
            home = primary(nodes)
            expect(read(home, "db") == CONTENT and home.api.volume("db")["encrypted"] == after, f"encrypted is not {after}")


def a_replicated_volume_is_backed_up_restored_and_reverted():
    with cluster() as (directory, nodes):
        home = nodes[0]
        create(home)
        home.oxbow("target", "add", "safe", f"file://{directory}/safe",
                   "--passphrase-file", file_with(home, "passphrase", "a passphrase"))
        for name in ("one", "two"):
            home.api.snapshot_create("db", name)
            write(home, "db", marked(name.encode(), 3 * 512), 512)
        changed = read(home, "db")
        home.oxbow("backup", "create", "db", "b", "--wait")
        for name, *more in (("full",), ("instant", "--instant")):
            home.oxbow("backup", "restore", "db@b", name, "--replicas", "2", "--wait", *more)
            expect(home.api.volume(name)["encrypted"] and read(home, name) == changed, f"{name} is wrong")
        home.api.close_wait("volume", "db")
        home.oxbow("volume", "revert", "db@one", "--yes")
        wait_until(lambda: not home.api.volume("db")["restore"], "the end of the revert")
        expect(read(home, "db") == CONTENT, "the reverted volume differs")
        expect(not any(b"top-secret" in pool_content(node) for node in nodes), "plaintext was stored")


def no_node_takes_a_plaintext_restore_for_a_repeat_that_asks_for_encryption():
    with cluster() as (directory, nodes):
        home = nodes[0]
        create(home)
        home.oxbow("target", "add", "safe", f"file://{directory}/safe",
                   "--passphrase-file", file_with(home, "passphrase", "a passphrase"))
        home.oxbow("backup", "create", "db", "b", "--wait")
        for name, place in (("local", {"pool": "p0"}), ("replicated", {"replicas": 2})):
            body = {"name": name, "id": harness.new_id(), "job_id": harness.new_id(), "encrypted": False, **place}
            home.api.call("POST", "/v1/backups/db@b/restore", body)
            for node in nodes:
                why = harness.refusal(node.api.call, "POST", "/v1/backups/db@b/restore", {**body, "encrypted": True})
                expect("is not encrypted" in str(why), f"{name}: {why}")


def backups_are_not_called_lost_while_a_node_has_the_key_to_their_target():
    with cluster() as (directory, nodes):
        first = nodes[0]
        create(first)
        first.oxbow("target", "add", "t", f"{directory}/t", "--passphrase-file", file_with(first, "t", "horse"))
        wait_until(lambda: first.oxbow("target", "show", "t")["master_key_id"], "the wrapping of the passphrase")
        first.oxbow("backup", "create", "db", "one", "--wait")
        # The leader's own check would clear the failure.
        leader = wait_until(lambda: next((node for node in nodes for shown in node.oxbow("node", "list")["nodes"]
                                          if shown["leads"] and shown["name"] == node.name), None), "a leader")
        keys_set(leader, OTHER)
        cause = f"target t: node {leader.name} lacks master key {key_id(OLD).hex()}"
        refused(leader, cause, "backup", "verify", "--quick")
        said = refused(leader, cause, "status", "--check")
        expect("cannot be restored" not in said, said)
        for node in nodes:
            keys_set(node, OTHER)
        wait_until(lambda: "db cannot be restored" in first.oxbow("status", check=False).stdout, "the loss of the key", 60, 0.1)


def a_targets_secrets_are_wrapped_once_every_node_can_unwrap_them_and_follow_a_rotation():
    with cluster() as (directory, nodes):
        first, _, last = nodes

        def add(name):
            return first.oxbow("target", "add", name, f"{directory}/{name}", "--passphrase-file", file_with(first, name, f"{name}-horse"))

        def wrapping_keys():
            return {target["master_key_id"] for target in first.oxbow("target", "list")["targets"]}

        def is_stored(secret):
            return any(secret in path.read_bytes() for path in pathlib.Path(directory).glob("metastore.db*"))

        keys_set(last, OTHER)
        wait_holders(first, OLD, ["n0", "n1"])
        expect("n2 lacks master key" in str(add("early")["warnings"]) and is_stored(b"early-horse"), "n2 was locked out, or no warning")
        keys_set(last, OLD)
        wait_until(lambda: wrapping_keys() == {key_id(OLD).hex()}, "the wrapping of what was stored in clear text")
        expect("warnings" not in add("late") and not is_stored(b"late-horse"), "the passphrase is in the metastore")
        expect(sorted(keys_of(first)[key_id(OLD)]["targets"]) == ["early", "late"], f"{keys_of(first)}")

        restore = metastore_back_up(directory, nodes)
        for node in nodes:
            keys_set(node, NEW, OLD)
        expect("older metastore snapshots" in first.text("key", "rotate"), "no word of what still needs the old key")
        expect(wrapping_keys() == {key_id(NEW).hex()}, "the rotation was called complete too early")
        for node in nodes:
            keys_set(node, NEW)
        first.oxbow("target", "check", "late")

        restore()
        for node in nodes:
            node.wait_ready()
        refused(first, f"lacks master key {key_id(OLD).hex()}", "backup", "list", "--target", "late")
        refused(first, "--passphrase-file", "target", "update", "late", "--read-write")
        first.oxbow("target", "update", "late", "--passphrase-file", file_with(first, "late", "late-horse"))
        last.oxbow("backup", "list", "--target", "late")
        expect(not is_stored(b"late-horse"), "the passphrase is in the metastore")
        refused(first, "still used by backup target early", "key", "rotate", "--timeout", "1")


TESTS = [
    plaintext_and_keys_are_in_no_pool_stream_log_or_bundle,
    the_primary_is_a_node_that_has_the_key_and_replicas_need_none,
    a_primary_whose_key_no_other_node_has_is_named_everywhere,
    a_rotation_waits_for_live_nodes_names_what_a_dead_one_holds_back_and_reaches_the_replicas,
    no_key_is_called_removable_while_a_node_is_down,
    a_new_replica_is_no_orphan_to_a_rotation,
    a_metastore_from_before_a_rotation_gets_the_key_from_the_replicas,
    a_metastore_that_knows_an_earlier_volume_of_that_id_does_not_decide_whether_it_is_encrypted,
    a_replicated_volume_is_backed_up_restored_and_reverted,
    no_node_takes_a_plaintext_restore_for_a_repeat_that_asks_for_encryption,
    backups_are_not_called_lost_while_a_node_has_the_key_to_their_target,
    a_targets_secrets_are_wrapped_once_every_node_can_unwrap_them_and_follow_a_rotation,
]

if __name__ == "__main__":
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
