#!/usr/bin/python3
"""The trash and the protection of volumes, with real daemons.

    tests/cluster/trash_test.py [NAME ...]
"""
import os
import pty
import shutil
import subprocess
import sys

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
import encryption  # noqa: E402
import harness  # noqa: E402
from backup.backup_site import file_with  # noqa: E402
from harness import MIB, expect, wait_until  # noqa: E402

HOST = "nqn.2014-08.org.nvmexpress:uuid:11111111-2222-4333-8444-555555555555"
PLACES = {"db": ("--replicas", "3"), "solo": ("--pool", "p0")}


def trash(node, *name):
    return node.oxbow("trash", "list", *name)["entries"]


def write(node, name, pattern, size="1M"):
    node.qemu_io(name, f"write -P {pattern} 0 {size}")
    node.api.close_wait("volume", name)


def holds(node, name, pattern):
    node.qemu_io(name, f"read -P {pattern} 0 1M")
    node.api.close_wait("volume", name)


def make(node, name, *options):
    """Its snapshot s holds 1, and it holds 2. Returns the ids of both."""
    volume_id = node.oxbow("volume", "create", name, "--size", "8M", *PLACES[name], *options)["id"]
    write(node, name, 1)
    snapshot_id = node.api.snapshot_create(name, "s")["id"]
    write(node, name, 2)
    return volume_id, snapshot_id


def settings_of(node, name):
    volume = node.api.volume(name)
    return ([volume[key] for key in ("id", "labels", "limits", "size_bytes")], node.api.call("GET", f"/v1/volumes/{name}/hosts")["hosts"])


def a_volume_comes_back_whole_and_replaces_nothing():
    with clusters.cluster(alive=True) as (_, nodes):
        first = nodes[0]
        expect(first.oxbow("cluster", "settings")["trash_s"] == 86400, "the default is not a day")
        first.cli("cluster", "set", "--trash-for", "0")
        make(first, "solo")
        first.api.volume_delete("solo")
        first.refuses("is not in the trash", "volume", "undelete", "solo")
        first.cli("cluster", "set", "--trash-for", "1d")
        for name, place in PLACES.items():
            volume_id, snapshot_id = make(first, name, "--label", "tier=gold", "--iops", "9000")
            nodes[1].cli("volume", "protect", volume_id)
            for node in nodes:
                node.refuses("is protected", "volume", "delete", volume_id, "--yes", "--purge")
            nodes[1].cli("volume", "unprotect", volume_id)
            first.cli("volume", "allow", name, HOST, "--name-only")
            before = settings_of(first, name)
            expect(f"oxbow volume undelete {name}" in first.text("volume", "delete", name, "--yes"), "no word of the trash")
            expect(volume_id not in first.text("volume", "list", "-o", "json") + first.text("metrics"), "it is still listed")
            nodes[2].cli("volume", "undelete", name)
            wait_until(lambda n=name: n in [v["name"] for v in first.api.volumes()], "the volume")
            expect(settings_of(first, name) == before, f"{settings_of(first, name)} was {before}")
            expect(first.api.snapshot(f"{name}@s")["id"] == snapshot_id and not trash(first), "its snapshot, or its entry")

            first.cli("volume", "delete", name, "--yes")
            first.cli("volume", "create", name, "--size", "8M", "--id", volume_id, *place)
            write(first, name, 3)
            first.api.snapshot_create(name, "s", snapshot_id)
            first.refuses("is not replaced", "volume", "undelete", name)
            first.api.volume_rename(name, f"{name}-new")
            first.refuses("is in use again", "volume", "undelete", name)
            expect(first.oxbow("volume", "undelete", name, f"{name}-old")["id"] != volume_id, "one id for two volumes")
            first.cli("volume", "disallow", f"{name}-old", "--all", "--yes")
            first.api.clone(f"{name}-old@s", f"{name}-s")
            for suffix, pattern in (("s", 1), ("old", 2), ("new", 3)):
                holds(first, f"{name}-{suffix}", pattern)
            first.cli("volume", "delete", f"{name}-new", "--yes", "--purge")
            first.cli("volume", "delete", f"{name}-s", "--yes")
            nodes[1].cli("trash", "purge", f"{name}-s", "--yes")
            expect(not trash(first), f"{trash(first)}")
        clusters.wait_healthy(first, name="db-old")
        clusters.replicas_are_sound_and_equal(nodes, first.api.volume("db-old")["id"])


def a_revert_is_undone_and_its_repeat_keeps_nothing_more():
    with clusters.cluster(alive=True) as (_, nodes):
        first = nodes[0]
        first.cli("cluster", "set", "--trash-for", "1d")
        for name in PLACES:
            volume_id, head_id = make(first, name)[0], harness.new_id()
            for _ in range(2):
                first.api.volume_revert(name, "s", head_id)
            expect([s["name"] for s in first.api.snapshots(name)] == ["s"], f"{first.api.snapshots(name)}")
            first.cli("volume", "undelete", name, f"{name}-before")
            holds(first, f"{name}-before", 2)
            holds(first, name, 1)
            said = first.text("volume", "revert", f"{name}@s", "--yes", "--id", head_id)
            expect("cannot be undone" in said and "undelete" not in said, f"an undo is promised that the trash lacks: {said}")

            first.cli("volume", "revert", f"{name}@s", "--yes", "--purge")
            first.api.snapshot_create(name, "later")
            write(first, name, 3)
            expect(f"undelete {name} NEW" in (said := first.text("volume", "revert", f"{name}@s", "--yes")), said)
            (entry,) = trash(first, name)
            first.cli("volume", "delete", name, "--yes")
            first.refuses("2 times", "volume", "undelete", name, "other")
            first.cli("volume", "undelete", name)
            holds(first, name, 1)
            first.cli("volume", "rename", name, "renamed")
            expect(entry["id"] in first.text("trash", "list", "renamed"), "the trash does not follow a rename")
            said = first.text("volume", "delete", "renamed", "--yes", "--purge")
            expect(f"oxbow trash purge {entry['id']}" in said, f"--purge leaves data without a word: {said}")
            expect(first.oxbow("volume", "undelete", entry["id"])["id"] == volume_id, "another id")
            holds(first, name, 3)
        first.cli("replica", "remove", "db-before", "p2", "--yes", "--wait")
        first.cli("replica", "add", "db-before", "p2", "--wait")
        clusters.scrub_finds_nothing(first, "db-before")


def a_revert_is_undone_in_place():
    with clusters.cluster(encryption.keyed_node, alive=True) as (directory, nodes):
        first = nodes[0]
        first.cli("cluster", "set", "--trash-for", "1d")
        phrase = file_with(first, "phrase", b"long enough to pass")
        first.cli("target", "add", "t", os.path.join(directory, "target"), "--passphrase-file", phrase)
        for name in PLACES:
            volume_id, new = make(first, name, "--encrypt", "--label", "deletion/protected=true")[0], f"{name}2"
            first.refuses("has nothing from a revert", "volume", "revert", name, "--undo", "--yes")
            first.cli("volume", "grow", name, "--size", "256M")
            first.qemu_io(name, "write -P 7 200M 4K")
            first.api.close_wait("volume", name)
            expect(f"oxbow volume revert {name} --undo" in (said := first.text("volume", "revert", f"{name}@s", "--yes")), said)
            wait_until(lambda n=name: trash(first, n)[0]["used_bytes"] >= MIB, "the space that the entry holds")
            first.cli("volume", "rename", name, new)
            first.qemu_io(new, "write -P 8 4M 4K")
            first.cli("backup", "create", new, "reverted", "--wait")
            client = first.nbd_client(new)
            first.refuses("in use", "volume", "revert", new, "--undo", "--yes")
            client.shutdown()
            before, head_id = (settings_of(first, new)[0][:3], first.api.snapshots(new)), harness.new_id()
            for node in nodes:
                node.cli("volume", "revert", volume_id, "--undo", "--yes", "--id", head_id)
            first.refuses("already belongs", "volume", "revert", f"{new}@s", "--yes", "--id", head_id)
            first.qemu_io(new, "read -P 2 0 1M", "read -P 0 4M 4K", "read -P 7 200M 4K")
            expect(settings_of(first, new)[0][:3] == before[0], "its id, labels or limits")
            expect([s["id"] for s in first.api.snapshots(new)] == [s["id"] for s in before[1]], "its snapshots")
            first.cli("backup", "create", new, "undone", "--wait")
            first.cli("backup", "restore", f"{new}@undone", f"{name}-back", "--wait", *PLACES[name])
            first.qemu_io(f"{name}-back", "read -P 2 0 1M", "read -P 0 4M 4K", "read -P 7 200M 4K")

            first.cli("volume", "grow", new, "--size", "257M")
            expect("keeps its size" in (said := first.text("volume", "revert", new, "--undo", "--yes")), said)
            first.qemu_io(new, "read -P 1 0 1M", "read -P 8 4M 4K", "read -P 0 200M 4K")
            first.api.close_wait("volume", new)
            first.refuses("no snapshot", "volume", "revert", f"{new}@typo", "--yes")
            first.cli("volume", "revert", new, "--undo", "--yes", "--purge")
            holds(first, new, 2)
            first.refuses("cannot undo the latest revert", "volume", "revert", new, "--undo", "--yes")  # and takes no older entry
        first.cli("snapshot", "create-group", "both", "db2", "solo2")
        first.cli("volume", "revert", "db2@both", "--yes")
        expect("only db2 was changed" in (said := first.text("volume", "revert", "db2", "--undo", "--yes")), said)
        first.cli("volume", "revert", "db2@s", "--yes")
        first.cli("volume", "revert", "db2", "--undo", "--yes")
        holds(first, "db2", 2)
        clusters.replicas_are_sound_and_equal(nodes, first.api.volume("db2")["id"])


def deletions_and_settings_say_what_they_affect():
    with clusters.cluster(alive=True) as (directory, (first, _, last)):
        for wanted, period in (("needs a unit", "7"), ("ambiguous", "1m")):
            first.refuses(wanted, "cluster", "set", "--trash-for", period)
        expect("warning" not in (said := first.text("cluster", "set", "--trash-for", "7d")), said)
        first.cli("target", "add", "t", os.path.join(directory, "target"), "--no-encrypt")
        for name in PLACES:
            make(first, name)
            expect("unprotect" in (said := first.text("volume", "label", name, "deletion/protected=no")), said)
            expect("warning" not in (said := first.text("volume", "label", name, "deletion/protected=false")), said)
            first.cli("volume", "revert", f"{name}@s", "--yes")
            first.api.clone(f"{name}@s", f"{name}-clone")
            first.cli("backup", "create", f"{name}@s", "b", "--wait")
            wait_until(lambda n=name: first.api.snapshot(f"{n}@s")["backup_base_for"], "the backup's record")
            said = first.text("snapshot", "delete", f"{name}@s")
            expect(all(part in said for part in (f"next backup of {name} to t", f"them: {name}-clone", "Undoing a revert")), said)
            first.cli("volume", "revert", name, "--undo", "--yes")
            holds(first, name, 2)
        for words, wanted in ((("volume", "restore", "db"), "oxbow trash restore"), (("trash", "empty"), "oxbow trash purge")):
            expect(wanted in (said := first.text(*words, status=2)), said)

        first.cli("node", "maintenance", last.name, "--wait")
        last.stop()
        first.cli("volume", "delete", "db", "--yes")
        said = first.text("trash", "restore", "db", status=1)
        expect("is from a deletion" in said and "--undo" not in said, f"a deleted volume has no revert to undo: {said}")
        first.cli("trash", "restore", next(e["id"] for e in trash(first, "db") if e["cause"] == "delete"))
        wait_until(lambda: f"oxbow node uncordon {last.name}" in first.text("volume", "why", "db"), "the advice")


def the_trash_outlasts_a_key_the_metastore_and_a_node():
    with clusters.cluster(encryption.keyed_node, alive=True, options=("--fail-over", "20", "--copy-grace", "5")) as (directory, nodes):
        first = nodes[0]
        first.cli("cluster", "set", "--trash-for", "1d")
        for name in PLACES:
            make(first, name, "--encrypt")
            first.api.volume_delete(name)
        for node in nodes:
            encryption.keys_put(encryption.key_file(node), encryption.NEW, encryption.OLD)
        first.cli("key", "rotate")
        for node, count in zip(nodes, (2, 1, 1)):
            wait_until(lambda n=node, c=count: sum("~trash" in str(line) for line in n.logged("volume.key_stored")) == c, "the new key")
            encryption.keys_put(encryption.key_file(node), encryption.NEW)
        clusters.metastore_lose(directory, nodes)
        clusters.start_all(nodes)
        wait_until(lambda: sum(len(entry["pools"]) for entry in trash(first)) == 4, "the trash of all nodes")
        wait_until(lambda: len(first.oxbow("node", "pools")["pools"]) == 3, "all pools")
        expect(clusters.rebuilt(first) == {}, "a deleted volume is to be rebuilt")
        nodes[2].kill()
        for name in PLACES:
            first.cli("volume", "undelete", name)
            holds(first, name, 2)
        write(first, "db", 3)
        nodes[2].start()
        clusters.wait_healthy(first)
        expect(not trash(first), f"{trash(first)}")
        clusters.replicas_are_sound_and_equal(nodes, first.api.volume("db")["id"])


def the_trash_counts_as_free_gives_way_to_writes_and_expires():
    with clusters.cluster(pool_bytes=(128 * MIB,) * 3, alive=True) as (_, (node, _, last)):
        node.cli("cluster", "set", "--trash-for", "1d")
        large = node.api.space()["free_bytes"] * 6 // 10 // MIB * MIB
        make(node, "db", "--min-in-sync", "2")
        node.api.volume_delete("db")
        for name, size in (("oldest", large), ("small", MIB), ("next", large)):
            node.cli("volume", "create", name, "--size", f"{size // MIB}M", "--pools", "p0,p1")
            write(node, name, 1, size)
            node.api.volume_delete(name)
            wait_until(lambda: node.api.space()["data_bytes"] == 0, "free space")
        expect([entry["name"] for entry in trash(node)] == ["next", "small", "db"], f"{trash(node)}")
        expect([place["pool"] for place in trash(node, "db")[0]["pools"]] == ["p2"], f"{trash(node)}")
        node.cli("volume", "undelete", "db")
        holds(last, "db", 2)
        wait_until(lambda: clusters.is_healthy(last), "its other replicas")
        last.api.close_wait("volume", "db")
        node.cli("volume", "delete", "db", "--yes", "--purge")

        make(node, "solo")
        for clone in "ab":
            node.api.clone("solo@s", clone)
        node.api.volume_delete("solo")
        node.restart()
        rows = {row["kind"]: row for row in node.oxbow("pool", "usage", "p0")["volumes"]}
        expect(rows["deleted"]["for_clones_bytes"] == MIB == trash(node, "solo")[0]["used_bytes"], f"a deleted template: {rows}")
        node.cli("cluster", "set", "--trash-for", "1s")
        node.api.volume_delete("a")
        wait_until(lambda: not trash(node, "a"), "its expiry")
        expect(len(trash(node)) == 3 and node.logged("trash.expired"), f"{trash(node)}")
        holds(node, "b", 1)
        node.pool_check()
        node.cli("pool", "export", "p0")


def the_trash_gives_way_when_the_file_system_under_its_pool_fills_up():
    if os.geteuid() != 0:
        return "needs root, to mount a small file system"
    with harness.scratch_dir() as directory, harness.small_file_system(directory, "200M") as small, \
            harness.running_daemon(directory) as node:
        node.cli("pool", "create", f"{small}/pool", "--size", "2G")
        node.cli("cluster", "set", "--trash-for", "1d")
        size = node.api.space()["free_bytes"] * 55 // 100 // MIB * MIB
        for name in "abc":
            node.api.volume_create(name, size)
            write(node, name, 1, size)
            node.api.volume_delete(name)
            expect([entry["name"] for entry in trash(node)] == [name], f"{trash(node)}")
        node.api.volume_create("d", 8 * MIB)
        write(node, "d", 1)
        with open(f"{small}/log", "wb") as log:
            os.posix_fallocate(log.fileno(), 0, shutil.disk_usage(small).free - 35 * MIB)
            wait_until(lambda: not trash(node) and shutil.disk_usage(small).free >= 35 * MIB + size - MIB,
                       "the trash's space in the file system")
            os.posix_fallocate(log.fileno(), log.seek(0, os.SEEK_END), shutil.disk_usage(small).free - 30 * MIB)
            wait_until(lambda: "trash_limit_bytes" in node.api.space(), "the pool's limit")
            node.refuses("could not be undone", "volume", "delete", "d", "--yes")
        node.pool_check()
    return None


def what_deleted_clones_pin_is_listed_and_does_not_keep_a_replica_from_moving():
    with clusters.cluster(pool_bytes=(256 * MIB, 256 * MIB, 64 * MIB), alive=True) as (_, (first, _, _)):
        first.cli("cluster", "set", "--trash-for", "1d", "--rebalance", "off")
        first.cli("volume", "create", "db", "--size", "16M", "--replicas", "2")
        write(first, "db", 1, "12M")
        for run in range(7):
            first.api.snapshot_create("db", f"s{run}")
            first.api.clone(f"db@s{run}", f"export-{run}")
            first.api.volume_delete(f"export-{run}")
            first.cli("snapshot", "delete", f"db@s{run}", "--yes")
            write(first, "db", 2 + run, "12M")
        wait_until(lambda: [entry["used_bytes"] for entry in trash(first)] == [12 * MIB] * 7, "what purging frees")
        expect(first.api.space()["data_bytes"] == 12 * MIB == first.api.volume("db")["own_bytes"], f"{first.api.space()}")
        first.cli("pool", "evacuate", "p1", "--wait")
        moved = {("p0", "member"), ("p2", "member")}
        wait_until(lambda: {(c["pool"], c["role"]) for c in first.api.volume("db")["mirror"]["copies"]} == moved,
                   "a replica in the small pool")
        first.cli("volume", "undelete", "export-3")
        holds(first, "export-3", 4)
        holds(first, "db", 8)


def a_deletion_or_revert_that_cannot_be_undone_needs_purge():
    with clusters.cluster(pool_bytes=(64 * MIB, 64 * MIB, 128 * MIB), alive=True) as (_, (first, second, last)):
        first.cli("cluster", "set", "--trash-for", "1d", "--rebalance", "off")
        for name, place in (("final", ("--pools", "p0,p1")), ("kept", ("--pools", "p0,p1,p2")), ("solo", ("--pool", "p0"))):
            first.cli("volume", "create", name, "--size", "8M", *place)
            write(first, name, 1, "64K")
        first.api.snapshot_create("final", "s")
        write(first, "final", 2, "64K")
        for node, pool in ((first, "p0"), (second, "p1")):
            node.cli("volume", "create", "filler", "--size", "64M", "--pool", pool)
            space = node.api.space()
            write(node, "filler", 1, (space["free_bytes"] - space["reserve_bytes"]) // MIB * MIB - MIB)
        clusters.wait_known(last, "final")
        for node, words, subject in ((last, ("delete", "final"), 'deleting "final"'), (first, ("revert", "final@s"), 'reverting "final"'),
                                     (first, ("delete", "solo"), 'deleting "solo"')):
            node.refuses(f"{subject} could not be undone", "volume", *words, "--yes")
        expect(harness.refusal(last.api.volume_delete, "final").body["reason"] == "TrashFull", "the API deletes it")
        with first.connected("final") as handle:
            expect(handle.pread(4096, 0) == bytes([2]) * 4096, "a refusal has changed the volume")
        for words in (("revert", "final@s"), ("delete", "final"), ("delete", "solo")):
            expect("undelete" not in (said := first.text("volume", *words, "--yes", "--purge")), said)
        expect("undelete" in (said := first.text("volume", "delete", "kept", "--yes")), said)
        wait_until(lambda: [(e["name"], len(e["pools"])) for e in trash(first)] == [("kept", 1)], "the one replica that had space")


def a_revert_keeps_the_size():
    with clusters.cluster(alive=True) as (_, (node, *_)):
        for name in PLACES:
            make(node, name)
            node.cli("volume", "grow", name, "--size", "16M")
            with node.connected(name) as handle:
                handle.pwrite(b"x" * 4096, 12 * MIB)
            head_id = harness.new_id()
            for _ in range(2):
                expect(f"{name} stays 16 MiB" in (said := node.text("volume", "revert", f"{name}@s", "--yes", "--id", head_id)), said)
            holds(node, name, 1)
            with node.connected(name) as handle:
                expect(handle.get_size() == 16 * MIB and handle.pread(4096, 12 * MIB) == bytes(4096), f"the end of {name}")
            node.cli("volume", "revert", name, "--undo", "--yes")
            with node.connected(name) as handle:
                expect(handle.pread(4096, 12 * MIB) == b"x" * 4096, f"the end of {name} after the undo")


def a_grown_volume_is_reverted_to_a_snapshot_that_an_earlier_revert_has_left():
    with harness.scratch_dir() as directory, harness.running_daemon(directory) as node:
        node.cli("pool", "create", f"{directory}/pool", "--name", "p0", "--size", "64M")
        node.cli("volume", "create", "solo", "--size", "1M")
        for snapshot, at in (("early", 0), ("late", 8)):
            node.qemu_io("solo", f"write -P {1 + at} {at}k 4k")
            node.cli("snapshot", "create", "solo", snapshot)
        node.cli("volume", "revert", "solo@early", "--yes")
        node.cli("volume", "grow", "solo", "--size", "2M")
        node.qemu_io("solo", "write -P 5 0 8k", "write -P 5 1M 4k")
        node.cli("volume", "revert", "solo@late", "--yes")
        node.qemu_io("solo", "read -P 1 0 4k", "read -P 0 4k 4k", "read -P 9 8k 4k", "read -P 0 12k 2036k")


def only_a_word_that_means_delete_deletes():
    with harness.scratch_dir() as directory, harness.running_daemon(directory) as node:
        node.cli("pool", "create", f"{directory}/pool", "--name", "p0", "--size", "64M")
        make(node, "solo")
        for verb in ("forget", "revoke"):
            for words in (("volume", verb, "solo"), ("snapshot", verb, "solo@s"), ("replica", verb, "solo", "p0")):
                expect("has no verb" in (said := node.text(*words, "--yes", status=2)), said)
        for words in (("snapshot", "delete", "solo@s"), ("pool", "export", "p0")):
            ours, theirs = pty.openpty()
            os.write(ours, b"n\n")
            done = subprocess.run([harness.OXBOW, "-s", node.socket, *words], stdin=theirs, capture_output=True, text=True, check=False)
            os.close(ours)
            os.close(theirs)
            expect(done.returncode == 1 and "[y/N]" in done.stderr and node.api.snapshots("solo"), f"{words}: {done}")

        node.cli("volume", "protect", "solo")
        for change in ("deletion/protected-", "deletion/protected=false"):
            node.refuses("would also end the protection", "volume", "label", "solo", "tier=gold", change)
        expect(node.api.volume("solo")["labels"] == {"deletion/protected": "true"}, "a part of the labels was set")
        expect("warning:" in node.text("-q", "volume", "label", "solo", "deletion/protected=no"), "-q hides a warning")

        with node.connected("solo"):
            node.refuses("is in use", "pool", "export", "p0")


def an_undeleted_volume_names_the_snapshots_that_have_lost_their_group():
    def strays_of(*words):
        warnings = node.oxbow("volume", "undelete", *words).get("warnings", [])
        return sorted(text.split()[-1] for text in warnings if "no longer part of its group" in text)

    with clusters.cluster(alive=True) as (_, (node, *_)):
        node.oxbow("cluster", "set", "--trash-for", "1d")
        ids = {name: make(node, name)[0] for name in PLACES}
        for group in ("gone", "kept"):
            node.oxbow("snapshot", "create-group", group, *PLACES)
        node.cli("volume", "delete", *PLACES, "--yes")
        node.cli("snapshot", "delete-group", "gone")
        for name, prefix in (("db", ""), ("solo", "p0/")):
            expect((strays := strays_of(name)) == [f"{prefix}{name}@gone"], f"{name}: {strays}")
            node.cli("snapshot", "delete", *strays)
            expect(node.api.snapshot(f"{name}@kept")["group"]["name"] == "kept", "it has left a group that exists")
            node.cli("volume", "delete", name, "--yes")
            node.cli("volume", "create", name, "--size", "8M", "--id", ids[name], *PLACES[name])
            expect((strays := strays_of(name, f"{name}2")) == [f"{prefix}{name}2@kept"], f"{name} under another id: {strays}")


TESTS = [
    an_undeleted_volume_names_the_snapshots_that_have_lost_their_group,
    a_volume_comes_back_whole_and_replaces_nothing,
    a_revert_is_undone_and_its_repeat_keeps_nothing_more,
    a_revert_is_undone_in_place,
    deletions_and_settings_say_what_they_affect,
    the_trash_outlasts_a_key_the_metastore_and_a_node,
    the_trash_counts_as_free_gives_way_to_writes_and_expires,
    the_trash_gives_way_when_the_file_system_under_its_pool_fills_up,
    what_deleted_clones_pin_is_listed_and_does_not_keep_a_replica_from_moving,
    a_deletion_or_revert_that_cannot_be_undone_needs_purge,
    a_revert_keeps_the_size,
    a_grown_volume_is_reverted_to_a_snapshot_that_an_earlier_revert_has_left,
    only_a_word_that_means_delete_deletes,
]

if __name__ == "__main__":
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
