#!/usr/bin/python3
"""Restores, standby volumes and reverts, with real daemons.

    tests/backup/restore_test.py [--long] [NAME ...]
"""
import contextlib
import hashlib
import json
import os
import pathlib
import re
import shutil
import sys
import tarfile

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
import harness  # noqa: E402
from backup import longhorn_fixture, s3_server  # noqa: E402
from backup.backup_site import PASSPHRASE, Disk, file_with, job_end, job_of, job_when, packs, refused, site  # noqa: E402
from frontends import nvme_wire  # noqa: E402
from harness import KIB, MIB, expect, wait_until  # noqa: E402


@contextlib.contextmanager
def client_of(node, export):
    client = node.nbd_client(export)
    try:
        yield client
    finally:
        client.shutdown()
    node.api.close_wait("snapshot" if "@" in export else "volume", export)


def content_of(node, export):
    with client_of(node, export) as client:
        size = client.get_size()
        return b"".join(client.pread(min(4 * MIB, size - at), at) for at in range(0, size, 4 * MIB))


def expect_content(node, export, wanted, size_bytes=None):
    found = content_of(node, export)
    expect(len(found) == (size_bytes or len(wanted)), f"{export} has {len(found)} bytes")
    expect(found == bytes(wanted).ljust(len(found), b"\0"), f"{export} has the wrong content")


def expect_closed(node, name):
    """To NBD and NVMe, and to everything that would carry its content elsewhere."""
    import nbd
    try:
        content_of(node, name)
    except nbd.Error as no:
        expect("policy" in str(no), f"NBD refuses {name} for another reason: {no}")
    else:
        raise harness.Broken(f"{name} is served")
    volume = node.api.volume(name)
    for host, port in re.findall(r"nvme\+tcp://([\d.]+):(\d+)/", " ".join(volume["uris"])):
        with nvme_wire.Queue((host, int(port))) as admin:  # a replicated volume's path is accepted, and inaccessible
            expect(admin.connect(volume["nqn"]).status != 0 or (volume["mirror"] and node.api.volume(name)["open_count"] == 0),
                   f"NVMe serves {name}")
    marker = next(s["name"] for s in node.api.snapshots(name) if s["name"].startswith("oxbow.incomplete."))
    refused(node, "cannot take a snapshot of", "snapshot", "create", name, "early")
    refused(node, "cannot attach", "attach", name, "--state-dir", node.directory + "/attached", "--links", node.directory + "/links")
    refused(node, "cannot attach", "attach", name, "--on", volume["node"])
    refused(node, "cannot grow", "volume", "grow", name, "--size", "1G")
    refused(node, "managed by Oxbow", "volume", "clone", f"{name}@{marker}", "early")
    refused(node, "managed by Oxbow", "snapshot", "delete", f"{name}@{marker}")


def restore_of(node, name):
    with contextlib.suppress(harness.Refused):  # a daemon that has just started
        return node.api.call("GET", f"/v1/volumes/{name}?home=true")["restore"]
    return {"state": "", "standby": {"backup": ""}}


def marked_mib(node, name):
    """How far the marker says that the copy is."""
    with contextlib.suppress(harness.Refused):
        return max((int(s["name"].rsplit(".", 1)[1], 16) for s in node.api.snapshots(name) if s["name"].startswith("oxbow.incomplete.")),
                   default=0)
    return 0


def unthrottle(node, job_id):
    node.api.call("PATCH", f"/v1/jobs/{job_id}", {"limit_bytes_per_s": 0})


def expect_done(node, job_id):
    job = job_end(node, job_id)
    expect(job["state"] == "done", f"{job}")


def written_bytes(node, name, since):
    return sum(e["length_bytes"] for e in node.api.call("GET", f"/v1/volumes/{name}/extents?since={since}&limit=10000")["extents"]
               if e["changed"])


def wait_applied(node, name, backup):
    wait_until(lambda: restore_of(node, name)["standby"]["backup"] == backup, f"backup {backup} in the standby", 90, 0.05)


@contextlib.contextmanager
def site_with_backup(size_bytes=16 * MIB):
    with site("--nvme", "tcp:127.0.0.1:0", "--nvme-insecure") as node:
        node.oxbow("target", "add", "t", node.folder, "--no-encrypt")
        disk = Disk(node, size_bytes=size_bytes).fill()
        disk.back_up("one")
        yield node, disk


@contextlib.contextmanager
def cluster_with_backup(size_bytes=16 * MIB, make=lambda directory, i: clusters.Node(directory, i, options=("--fail-over", "4"))):
    with clusters.cluster(make) as (directory, nodes):
        nodes[0].oxbow("target", "add", "t", os.path.join(directory, "backups"), "--no-encrypt")
        disk = Disk(nodes[0], size_bytes=size_bytes).fill()
        disk.back_up("one")
        yield directory, nodes, disk


# ---- restore -----------------------------------------------------------------------------------------------------------


def a_new_cluster_with_only_the_url_and_the_passphrase_lists_and_restores_everything():
    with s3_server.s3_running() as s3, s3_server.FaultyProxy(s3) as proxy:
        url, wanted = s3.bucket(), {}
        with site() as old:
            old.oxbow("target", "add", "t", url, *s3.flags, "--passphrase-file", file_with(old, "passphrase", PASSPHRASE))
            sparse = Disk(old, "sparse", 64 * MIB + 4 * KIB, block_size_bytes=4096).write((3 * MIB, MIB), (64 * MIB, 4 * KIB))
            for disk in (Disk(old, "db", 8 * MIB).fill(), sparse, Disk(old, "empty", MIB)):
                for name in ("one", "two"):
                    disk.back_up(name)
                    wanted[f"{disk.name}@{name}"] = bytes(disk.content)
                    if disk.name != "empty":
                        disk.scatter(5).trim(3 * MIB, 200 * KIB)
        with clusters.cluster() as (_, nodes):
            nodes[1].oxbow("target", "add", "found", url, *proxy.flags, "--passphrase-file", file_with(nodes[1], "passphrase", PASSPHRASE))
            listed = [b["reference"] for b in nodes[2].oxbow("backup", "list")["backups"]]
            expect(sorted(listed) == sorted(wanted), f"{listed}")
            fetches = {}
            for i, reference in enumerate(listed):
                node, name = nodes[i % 3], reference.replace("@", "-")
                node.oxbow("backup", "restore", reference, name, "--replicas", "3", "--wait")
                expect_content(node, name, wanted[reference])
                expect(node.api.snapshots(name) == [] and restore_of(node, name) is None, f"{name} is not an ordinary volume")
            restored = nodes[listed.index("sparse@one") % 3].api.volume("sparse-one")
            expect(restored["block_size_bytes"] == 4096 and restored["own_bytes"] <= MIB + 64 * KIB, f"it is not sparse: {restored}")
            for name, placement in (("local", ()), ("triple", ("--replicas", "3"))):
                del proxy.requests[:]
                volume_id = nodes[0].oxbow("backup", "restore", "db@one", name, *placement, "--wait")["volume_id"]
                fetches[name] = sum("/packs/" in path for _, path in proxy.requests)
            expect(0 < fetches["triple"] == fetches["local"], f"replicas fetch for themselves: {fetches}")
            clusters.copies_are_the_same(nodes, volume_id)


def an_unfinished_restore_is_never_served_says_so_and_resumes_after_kill_and_cancel():
    with site_with_backup() as (node, disk):
        job = node.oxbow("backup", "restore", "db@one", "new", "--limit", "1M")["id"]
        wait_until(lambda: marked_mib(node, "new") >= 2, "a checkpoint", 60, 0.05)
        expect_closed(node, "new")
        refused(node, "restore has not finished", "backup", "create", "new", "early", "--wait")
        refused(node, "restore has not finished", "volume", "set", "new", "--replicas", "1")
        refused(node, "already has a restore job", "backup", "restore", "db@one", "--into", "new", "--yes")
        expect(node.oxbow("backup", "restore", "db@one", "new")["id"] == job, "a repeated command made a second job")
        expect(re.search(r"new .* restoring \(\d+%\)", node.text("volume", "list")), node.text("volume", "list"))
        for verb in ("show", "why"):
            expect(re.search(r"Restore of db@one from target t: .* of 16 MiB", said := node.text("volume", verb, "new")), said)
        health = node.api.call("GET", "/v1/health/cluster")
        expect(health["health"] == "healthy" and not health["needs_attention"], f"{health}")

        before = marked_mib(node, "new")
        node.kill()
        os.rename(node.folder, node.folder + ".away")
        node.start()
        expect_closed(node, "new")
        wait_until(lambda: restore_of(node, "new")["state"] == "waiting", "a restore that waits", 60, 0.05)
        expect("It is waiting: target t" in (said := node.text("volume", "why", "new")), said)
        node.oxbow("job", "cancel", job)
        expect(job_end(node, job)["state"] == "cancelled", "it was not cancelled")
        os.rename(node.folder + ".away", node.folder)
        expect_closed(node, "new")
        refused(node, "volume new is incomplete", "status", "--check")
        expect("To resume: oxbow backup restore db@one --into new --target t" in (said := node.text("volume", "why", "new")), said)

        # Starting over would need the backup's beginning.
        expect(marked_mib(node, "new") >= before, "the position was lost")
        with max(packs(node.folder).items(), key=lambda pack: pack[1])[0].open("r+b") as pack:
            pack.seek(256 * KIB)
            pack.write(bytes(MIB))
        node.oxbow("backup", "restore", "db@one", "new", "--wait")
        expect_content(node, "new", disk.content)
        node.text("status", "--check")
        refused(node, "already exists", "backup", "restore", "db@one", "new")
        refused(node, "is damaged", "backup", "restore", "db@one", "control", "--wait")


def a_restore_follows_its_volume_to_a_new_primary_and_stays_closed_when_the_metastore_is_lost():
    with cluster_with_backup() as (directory, nodes, disk):
        job = nodes[1].oxbow("backup", "restore", "db@one", "new", "--replicas", "3", "--limit", "1M")
        wait_until(lambda: marked_mib(nodes[1], "new") >= 1, "a checkpoint", 60, 0.05)
        expect("restoring" in nodes[2].text("volume", "list"), "another node does not show it")
        before = marked_mib(nodes[1], "new")
        nodes[1].kill()
        job_when(nodes[0], job["id"], lambda j: j["node"] != "n1", "a new primary")
        wait_until(lambda: marked_mib(nodes[0], "new") > before, "progress on the new primary", 60, 0.05)
        nodes[1].start()
        clusters.wait_healthy(next(n for n in nodes if n.name == job_of(nodes[0], job["id"])["node"]), name="new")

        clusters.metastore_lose(directory, nodes)
        for node in nodes:
            node.start()
        wait_until(lambda: clusters.copies_found(nodes[0], "new") == 3, "three replicas found", 30, 0.05)
        nodes[0].oxbow("cluster", "rebuild-meta", "--yes")

        def is_primary(node):
            return clusters.serves(node, "new") and clusters.mirror_of(node, "new")["is_here"]

        primary = wait_until(lambda: next(filter(is_primary, nodes), None), "a primary", 30, 0.05)
        expect_closed(primary, "new")
        expect("has no job" in (said := nodes[0].text("volume", "why", "new")), said)
        nodes[0].oxbow("target", "add", "t", os.path.join(directory, "backups"), "--no-encrypt")
        nodes[0].oxbow("backup", "restore", "db@one", "--into", "new", "--yes", "--wait")
        expect_content(primary, "new", disk.content)
        clusters.wait_healthy(primary, name="new")
        clusters.copies_are_the_same(nodes, job["volume_id"])


def a_replica_that_missed_the_end_of_a_restore_is_not_served_when_it_is_salvaged():
    import nbd
    with cluster_with_backup(make=clusters.Node) as (_, nodes, disk):
        job = nodes[1].oxbow("backup", "restore", "db@one", "new", "--pools", "p0,p2", "--limit", "1M")["id"]
        wait_until(lambda: marked_mib(nodes[1], "new") >= 1, "a checkpoint", 60, 0.05)
        nodes[2].kill()
        wait_until(lambda: clusters.role_of(nodes[1], "p2", "new") == "absent", "the replica's removal", 60, 0.05)
        unthrottle(nodes[1], job)
        expect_done(nodes[1], job)
        client = nodes[1].nbd_client("new")
        expect(client.pread(4 * KIB, 15 * MIB) == disk.content[15 * MIB:15 * MIB + 4 * KIB], "it was not restored")
        nodes[0].kill()
        nodes[2].start()
        wait_until(lambda: nodes[1].oxbow("volume", "salvage", "new", "--pool", "p2", "--accept-loss", check=False).returncode == 0,
                   "the salvage", 60, 0.2)
        with contextlib.suppress(nbd.Error):
            client.pread(4 * KIB, 15 * MIB)
            raise harness.Broken("a client that was connected reads the unfinished replica")
        del client
        nodes[1].api.close_wait("volume", "new")
        expect_closed(nodes[1], "new")
        nodes[1].oxbow("backup", "restore", "db@one", "new", "--wait")
        expect_content(nodes[1], "new", disk.content)


def damage_names_its_range_and_can_be_left_as_unreadable_blocks():
    import nbd
    with site_with_backup(4 * MIB) as (node, disk):
        clusters.pools_make(node, names=("a", "b"))
        pack = max(packs(node.folder).items(), key=lambda pack: pack[1])[0]
        sound, at = pack.read_bytes(), 2 * MIB + 30 * KIB

        def damage_unnoticed():
            pack.write_bytes(sound)
            node.text("backup", "verify", "--quick")
            pack.write_bytes(sound[:at] + b"damage" + sound[at + 6:])

        for name, placement in (("local", ("--pool", "p")), ("double", ("--pools", "a,b"))):
            damage_unnoticed()
            said = refused(node, "--skip-damaged", "backup", "restore", "db@one", name, *placement, "--wait")
            first, last = map(int, re.search(r"is damaged in bytes (\d+) to (\d+)", said).groups())
            expect(last + 1 - first == 64 * KIB and said.count("is damaged") == 1, said)
            expect_closed(node, name)
            said = node.text("volume", "why", name)
            expect(f"--into {name} --target t --skip-damaged" in said and "To resume" not in said and ".." not in said, said)
            refused(node, f"volume {name} is incomplete", "status", "--check")
            said = node.text("backup", "restore", "db@one", name, *placement, "--wait", "--skip-damaged")
            expect(f"bytes {first} to {last}" in said, said)
            node.restart()
            wait_until(lambda n=name: node.oxbow("volume", "scrub", n, check=False).returncode == 0, "a scrub")
            wait_until(lambda n=name: node.api.volume(n)["scrub"]["unreadable_bytes"], "the scrub's result")
            said = node.text("volume", "why", name)
            expect("damaged blocks" in said and "accept-damage" not in said, said)
            with client_of(node, name) as client:
                rest = client.pread(first, 0) + client.pread(4 * MIB - last - 1, last + 1)
                expect(rest == disk.content[:first] + disk.content[last + 1:], "the rest is wrong")
                with contextlib.suppress(nbd.Error):
                    client.pread(4 * KIB, first)
                    raise harness.Broken("a damaged range can be read")
                client.pwrite(bytes(disk.content[first:last + 1]), first)
            expect_content(node, name, disk.content)

        used = Disk(node, "used", 4 * MIB, pool="p").fill()
        into = ("backup", "restore", "db@one", "--into", "used", "--yes", "--wait")
        damage_unnoticed()
        expect("used keeps its previous content" in (said := refused(node, "is damaged", *into)), said)
        expect_content(node, "used", used.content)
        refused(node, "db@one", "backup", "verify")
        refused(node, "Nothing was changed", *into)
        refused(node, "Nothing was changed", "backup", "restore", "db@one", "new", "--pool", "p")
        expect_content(node, "used", used.content)
        expect("could not be restored" in (said := node.text(*into, "--skip-damaged")), said)


def into_takes_a_safety_snapshot_and_writes_only_what_differs():
    with site_with_backup() as (node, disk):
        one = bytes(disk.content)
        disk.write((5 * MIB, 4 * KIB)).trim(MIB, 64 * KIB)
        disk.grow(MIB)
        disk.write((16 * MIB + 8 * KIB, 4 * KIB))
        disk.back_up("two")
        into = ("backup", "restore", "db@one", "--into", "db", "--wait")
        said = refused(node, "--yes", *into, status=2)
        expect("kept in a snapshot" in said and "cannot be undone" not in said, said)
        with disk.client():
            refused(node, "while it is in use", *into, "--yes")
        # Everything but the two chunks that differ is damaged, so nothing else can be fetched.
        pack = max(packs(node.folder).items(), key=lambda pack: pack[1])[0]
        whole = pack.read_bytes()
        pack.write_bytes(whole[:6 * MIB] + bytes(9 * MIB) + whole[15 * MIB:])
        safety = node.oxbow(*into, "--yes")["spec"]["safety_snapshot"]
        pack.write_bytes(whole)
        expect_content(node, "db", one, 17 * MIB)
        expect_content(node, f"db@{safety}", disk.content)
        expect(written_bytes(node, "db", safety) == 132 * KIB, f"{written_bytes(node, 'db', safety)} bytes were written")

        small = Disk(node, "small", 2 * MIB, copies="p").fill()
        node.oxbow("backup", "restore", "db@two", "--into", "small", "--yes", "--wait")
        expect_content(node, "small", disk.content)
        Disk(node, "other", MIB, block_size_bytes=4096)
        refused(node, "logical blocks of 4096", "backup", "restore", "db@two", "--into", "other", "--yes")

        for victim in (Disk(node, "local", 16 * MIB).fill(), small.fill()):  # an abandoned restore is undone
            before = content_of(node, victim.name)
            job = node.oxbow("backup", "restore", "db@one", "--into", victim.name, "--yes", "--limit", "256K")
            job_when(node, job["id"], lambda j: j["done_bytes"] > 0, "progress")
            node.oxbow("job", "cancel", job["id"])
            job_end(node, job["id"])
            expect_content(node, victim.name, before)
            node.oxbow("volume", "revert", f"{victim.name}@{job['spec']['safety_snapshot']}", "--yes")
            expect_content(node, victim.name, before)


def numbered(number):
    return f"44444444-0000-4000-8000-{number:012}"


def ids_in_sequence_do_not_collide_with_the_snapshots_of_restores_and_exports():
    with site_with_backup(MIB) as (node, disk):
        for number in (2, 3, 4):
            node.oxbow("backup", "restore", "db@one", "--into", "db", "--id", numbered(number), "--yes", "--wait")
        for number in (6, 8):
            node.api.call("POST", "/v1/exports", {"volume": "db", "id": numbered(number)})
        for number in (5, 7, 9):
            node.oxbow("backup", "restore", "db@one", f"new{number}", "--id", numbered(number), "--wait")
            expect_content(node, f"new{number}", disk.content)
        refused(node, "hint: use a new id", "backup", "restore", "db@one", "other", "--id", numbered(5))


def a_replicated_volume_cannot_have_the_id_of_a_snapshot():
    with site_with_backup(MIB) as (node, _):
        node.oxbow("snapshot", "create", "db", "taken", "--id", numbered(1))
        for command in (("volume", "create", "new", "--size", "1M"), ("backup", "restore", "db@one", "new")):
            refused(node, 'this id belongs to snapshot "taken"', *command, "--replicas", "1", "--id", numbered(1))
        expect([volume["name"] for volume in node.api.volumes()] == ["db"], f"left behind: {node.api.volumes()}")


def mistakes_are_named_and_leave_nothing_behind():
    with site_with_backup(MIB) as (node, _):
        for wanted, status, words in (("either the name of a new volume or --into", 2, "db@one"), ("either", 2, "db@one new --into db"),
                                      ("--replicas applies to a new volume", 2, "db@one --into db --replicas 2"),
                                      ("requires --standby", 2, "db@one new --interval 5"), ("backup list", 1, "db@none new"),
                                      ("not found", 1, "db@one new --target none"), ("already exists", 1, "db@one db"),
                                      ("at least as large", 1, "db@one new --size 64K"), ("cannot place 3", 1, "db@one new --replicas 3"),
                                      ("1 to 63 characters", 1, "db@one a:b"),
                                      ("cannot skip damage", 1, "db new --standby --skip-damaged")):
            refused(node, wanted, "backup", "restore", *words.split(), status=status)
        refused(node, "not a standby", "volume", "promote", "db")
        refused(node, "reserved", "snapshot", "create", "db", "oxbow.incomplete.x")
        job = node.oxbow("backup", "restore", "db", "doomed", "--limit", "4K")["id"]
        node.oxbow("volume", "delete", "doomed", "--yes")
        expect(job_end(node, job)["state"] == "cancelled", "its job went on")
        expect([v["name"] for v in node.api.volumes()] == ["db"], f"{node.api.volumes()}")
        node.oxbow("backup", "restore", "db", "larger", "--size", "2M", "--wait")
        expect(node.api.volume("larger")["size_bytes"] == 2 * MIB, "--size was ignored")


def a_restore_brings_back_the_settings_that_the_cluster_allows_and_names_the_others():
    def restored(node, name, *more):
        said = node.text("backup", "restore", "db@one", name, "--wait", *more)
        volume = node.api.volume(name)
        wish = (volume["mirror"] or {}).get("wish")
        return said, volume, wish and (wish["replicas"], wish["spread"], wish["locality"], wish["tags"] or "")

    with clusters.cluster() as (directory, nodes), site() as small:
        node, folder = nodes[0], os.path.join(directory, "backups")
        node.oxbow("target", "add", "t", folder, "--no-encrypt")
        for pool in ("p0", "p1", "p2"):
            node.oxbow("pool", "tag", pool, "ssd")
        labels = {"tier": "gold", "empty": ""}
        disk = Disk(node, size_bytes=MIB, replicas=3, locality="best-effort", tags="ssd", labels=labels, read_iops=5000, burst_ms=0).fill()
        limits = node.api.volume("db")["limits"]
        disk.back_up("one")
        said, volume, wish = restored(node, "same")
        expect((wish, volume["labels"], volume["limits"]) == ((3, "node", "best-effort", "ssd"), labels, limits), f"{volume}")
        expect("warning" not in said, said)
        said, _, wish = restored(node, "fewer", "--replicas", "2", "--locality", "none")
        expect(wish == (2, "node", "none", "ssd") and "warning" not in said, f"{wish}: {said}")
        for name, more in (("bare", ("--content-only",)), ("csi-creating-1", ())):
            said, volume, wish = restored(node, name, *more)
            expect((wish, volume["labels"], volume["limits"]) == ((3, "node", "none", ""), {}, None) and "warning" not in said,
                   f"{wish} is not the cluster's default: {volume}: {said}")

        small.oxbow("target", "add", "t", folder, "--no-encrypt")
        words = ("backup", "restore", "db@one", "db", "--wait", "--id", harness.new_id())
        for _ in ("first", "repeated"):
            said = small.text(*words)
            expect("db has 1 replica, and its original had 3" in said and "--locality best-effort --tags 'ssd'" in said, said)
        small.text("status", "--check")

        node.oxbow("volume", "allow", "db", "nqn.2014-08.org.example:host", "--name-only")
        node.api.call("PATCH", "/v1/volumes/db/labels", {"labels": {f"{i}" + "k" * 100: "v" * 60 for i in range(20)}})
        disk.back_up("two")
        nodes[2].kill()
        said = node.text("backup", "restore", "db@two", "short", "--wait")
        expect(all(words in said for words in ("has 2 of 3 replicas", "allowed hosts", "some labels")), said)
        expect_content(node, "short", disk.content)


def a_restored_volume_takes_its_originals_place_in_schedules_and_a_rehearsal_does_not():
    with site() as node, site() as other:
        def covered(schedule, asked=node):
            return sorted(r["volume"].removeprefix("p/") for r in asked.oxbow("schedule", "show", schedule)["results"])

        def restore(name, *more, asked=node):
            return asked.text("backup", "restore", disk.id, name, "--wait", *more)

        node.oxbow("target", "add", "t", node.folder, "--no-encrypt")
        disk = Disk(node, size_bytes=MIB, labels={"tier": "gold"}).fill()
        node.oxbow("schedule", "create", "named", "--cron", "@yearly", "--backup", "t", "--volume", "db")
        node.oxbow("schedule", "create", "labelled", "--cron", "@yearly", "--snapshot", "--label", "tier=gold")
        node.oxbow("schedule", "run", "named", "--wait")
        said = restore("rehearsal")
        expect("not under these schedules of its original: named" in said and covered("named") == ["db"], said)
        restore("spare", "--standby")
        expect(covered("labelled") == ["db", "rehearsal"], f"{covered('labelled')}")

        node.oxbow("volume", "rename", "db", "broken")
        expect("warning" not in (said := restore("db")) and covered("named") == ["broken", "db"], said)
        node.oxbow("volume", "delete", "broken", "--yes")
        expect("warning" not in (said := node.text("volume", "promote", "spare", "--yes")), said)
        expect(covered("named") == ["db", "spare"] and covered("labelled") == ["db", "rehearsal", "spare"], "the promoted standby")
        node.oxbow("schedule", "run", "named", "--wait")
        expect(len({b["volume_id"] for b in node.oxbow("backup", "list")["backups"]}) == 3, "they were not backed up")

        other.oxbow("target", "add", "t", node.folder, "--no-encrypt")
        said = restore("db", asked=other)
        expect("this cluster lacks these schedules of the original of db: named" in said and "schedule/NAME" not in said, said)
        other.oxbow("volume", "delete", "db", "--yes")
        other.oxbow("schedule", "create", "named", "--cron", "@yearly", "--backup", "t")
        expect("warning" not in (said := restore("db", asked=other)) and covered("named", other) == ["db"], said)


# ---- standby -----------------------------------------------------------------------------------------------------------


def a_standby_in_another_cluster_follows_each_backup_and_is_promoted_with_a_final_catch_up():
    with site_with_backup(8 * MIB) as (source, disk), site() as node:
        node.oxbow("target", "add", "t", source.folder, "--no-encrypt")
        job = node.oxbow("backup", "restore", "db", "spare", "--standby", "--interval", "1", "--replicas", "1", "--wait")["id"]

        def expect_applied(name):
            wait_applied(node, "spare", name)
            wait_until(lambda: len(node.api.snapshots("spare")) == 2, "deletion of the previous snapshot")
            snapshot = node.api.snapshots("spare")[1]["name"]
            expect_content(node, f"spare@{snapshot}", disk.content)
            return snapshot

        refused(node, "last backup that standby", "snapshot", "delete", f"spare@{expect_applied('one')}")
        expect_closed(node, "spare")
        said = node.text("volume", "why", "spare")
        expect("Standby of db" in said and "renamed" not in said and "of spare" not in said, said)
        expect(re.search(r"spare .* standby \(lag \d+ s\)", node.text("volume", "list")), node.text("volume", "list"))
        disk.scatter(10).trim(MIB, MIB)
        disk.grow(MIB)
        disk.write((8 * MIB, 4 * KIB)).back_up("two")
        expect_applied("two")

        source.oxbow("backup", "delete", "db@two", "--yes")  # it must not go back to "one"
        for _ in range(2):
            checked = restore_of(node, "spare")["standby"]["checked"]
            wait_until(lambda was=checked: restore_of(node, "spare")["standby"]["checked"] != was, "another look at the target", 30, 0.05)
        expect_applied("two")
        disk.scatter(10).trim(4 * MIB, 128 * KIB)
        disk.back_up("three")
        expect_applied("three")

        node.oxbow("job", "cancel", job)
        job_end(node, job)
        node.oxbow("backup", "restore", "db", "spare", "--standby", "--interval", "1h", "--wait")
        disk.scatter(3).back_up("last")
        said = node.text("volume", "promote", "spare", "--yes")
        expect("it has backup last" in said and "warning" not in said, said)
        expect_content(node, "spare", disk.content)
        expect(node.api.snapshots("spare") == [] and restore_of(node, "spare") is None, "it is not an ordinary volume")


def without_its_target_a_standby_is_promoted_to_the_last_complete_backup():
    with site_with_backup(8 * MIB) as (source, disk), site() as node:
        one = bytes(disk.content)
        node.oxbow("target", "add", "t", source.folder, "--no-encrypt")
        job = node.oxbow("backup", "restore", "db", "spare", "--standby", "--interval", "1", "--limit", "64K")["id"]
        refused(node, "has not applied its first backup", "volume", "promote", "spare", "--yes")
        unthrottle(node, job)
        wait_applied(node, "spare", "one")
        node.api.call("PATCH", f"/v1/jobs/{job}", {"limit_bytes_per_s": 256 * KIB})
        disk.grow(MIB)
        disk.fill().back_up("two")
        wait_until(lambda: restore_of(node, "spare")["standby"]["applying"] and node.api.volume("spare")["head_bytes"],
                   "part of backup two", 60, 0.05)
        node.kill()
        os.rename(source.folder, source.folder + ".away")
        node.start()
        said = node.text("volume", "promote", "spare", "--yes")
        expect("it has backup one" in said and "a newer backup may exist" in said, said)
        expect_content(node, "spare", one)


def a_standby_follows_the_newest_data_through_a_rename_and_says_when_it_does_not():
    with site_with_backup(MIB) as (source, disk), site() as node:
        def is_behind():
            return re.search(r'oxbow_standby_behind{volume="p/spare".*} (\d)', node.text("metrics"))[1] == "1"

        def expect_problem(words):
            wait_until(lambda: words in node.oxbow("status", check=False).stdout, f"'{words}' in the status", 60, 0.1)
            refused(node, words, "status", "--check")
            expect(is_behind(), "the metric does not show it")

        node.oxbow("target", "add", "t", source.folder, "--no-encrypt")
        job = node.oxbow("backup", "restore", "db", "spare", "--standby", "--interval", "1", "--wait")["id"]
        source.oxbow("volume", "rename", "db", "app")
        disk.name = "app"
        source.api.snapshot_create("app", "old")
        node.api.call("PATCH", f"/v1/jobs/{job}", {"limit_bytes_per_s": 4 * KIB})
        disk.fill().back_up("two")
        source.oxbow("backup", "create", "app", "of-old-data", "--snapshot", "old", "--wait")
        expect_problem("standby spare is behind: after")
        unthrottle(node, job)
        wait_applied(node, "spare", "two")
        node.text("status", "--check")
        expect(not is_behind(), "the metric stays")

        os.rename(source.folder, source.folder + ".away")
        expect_problem("standby spare cannot follow")
        node.oxbow("job", "cancel", job)
        expect_problem("standby spare has stopped following")
        os.rename(source.folder + ".away", source.folder)

        # The promotion of a stopped standby passes over a damaged backup, and over no other.
        disk.scatter(3).back_up("three")
        three, before = bytes(disk.content), set(packs(source.folder))
        disk.fill().back_up("four")
        for pack in set(packs(source.folder)) - before:
            pack.unlink()
        said = node.text("volume", "promote", "spare", "--yes")
        expect(re.search(r"it has backup three, made at .*, so its data is \d+ s old", said) and "app@four is damaged" in said, said)
        expect("its source was renamed from db to app" in said, said)
        expect_content(node, "spare", three)
        node.text("status", "--check")


def a_standby_says_that_its_source_was_replaced_and_is_not_misled_by_a_namesake():
    with site_with_backup(MIB) as (source, disk), site() as node:
        def looks_pass(count):
            for _ in range(count):
                checked = restore_of(node, "spare")["standby"]["checked"]
                wait_until(lambda was=checked: restore_of(node, "spare")["standby"]["checked"] != was, "a look at the target", 60, 0.05)

        node.oxbow("target", "add", "t", source.folder, "--no-encrypt", "--read-write")
        namesake = Disk(node, size_bytes=MIB).fill()
        namesake.back_up("early")
        disk.scatter(2).back_up("two")
        node.oxbow("backup", "restore", disk.id, "spare", "--standby", "--interval", "1", "--wait")
        looks_pass(1)
        namesake.back_up("late")
        node.oxbow("backup", "delete", "db@early", "--yes")
        looks_pass(6)
        expect(restore_of(node, "spare")["state"] == "following", f"{restore_of(node, 'spare')}")

        source.oxbow("volume", "delete", "db", "--yes")
        successor = source.oxbow("backup", "restore", disk.id, "db", "--wait")["volume_id"]
        source.oxbow("backup", "create", "db", "three", "--wait")
        wait_until(lambda: "standby spare cannot follow" in node.oxbow("status", check=False).stdout, "the standby in the status", 60, 0.1)
        refused(node, f"oxbow backup restore {successor} NAME --standby", "status", "--check")
        said = node.text("volume", "promote", "spare", "--yes")
        expect("it has backup two" in said and "its source was replaced" in said and "renamed" not in said, said)


def a_standby_says_that_another_volume_has_the_former_name_of_its_source():
    with site_with_backup(MIB) as (node, disk):
        follow = ("backup", "restore", disk.id, "spare", "--standby", "--target", "t")
        job = node.oxbow(*follow, "--interval", "1", "--wait")["id"]
        node.oxbow("volume", "rename", "db", "old")
        disk.name = "old"
        disk.back_up("two")
        successor = Disk(node, size_bytes=MIB).fill()
        successor.back_up("first")
        disk.back_up("three")
        wait_until(lambda: restore_of(node, "spare")["standby"]["backup"] == "three", "the renamed source's backup", 60, 0.05)
        said = refused(node, f"oxbow backup restore {successor.id} NAME --standby", "status", "--check")
        expect("now named old" in said and " ".join(follow) in said, said)

        node.oxbow("job", "cancel", job)
        job_end(node, job)
        disk.back_up("four")
        node.oxbow(*follow)
        wait_applied(node, "spare", "four")
        node.text("status", "--check")


def a_standby_notices_that_its_target_has_a_new_passphrase():
    with site() as source, site() as node:
        old, new = file_with(source, "old", "the old one"), file_with(source, "new", "the new one")
        for cluster in (source, node):
            cluster.oxbow("target", "add", "t", source.folder, "--passphrase-file", old)
        disk = Disk(source, size_bytes=MIB).fill()
        disk.back_up("one")
        node.oxbow("backup", "restore", "db", "spare", "--standby", "--interval", "1", "--wait")
        source.oxbow("target", "update", "t", "--new-passphrase-file", new)
        wait_until(lambda: "standby spare cannot follow" in node.oxbow("status", check=False).stdout, "the standby in the status", 60, 0.1)
        refused(node, "oxbow target update t --passphrase-file", "status", "--check")
        node.oxbow("target", "update", "t", "--passphrase-file", new)
        disk.scatter(3).back_up("two")
        wait_applied(node, "spare", "two")


def a_standby_that_has_lost_its_job_still_catches_up_when_it_is_promoted():
    with site_with_backup(MIB) as (source, disk), site() as node:
        node.oxbow("target", "add", "t", source.folder, "--no-encrypt")
        node.oxbow("backup", "restore", "db", "spare", "--standby", "--interval", "1h", "--wait")
        node.stop()
        for file in pathlib.Path(node.data_dir).glob("metastore.db*"):
            file.unlink()
        node.start()
        node.oxbow("target", "add", "t", source.folder, "--no-encrypt")
        node.oxbow("target", "add", "another", node.folder, "--no-encrypt")
        refused(node, "standby spare has stopped following", "status", "--check")
        disk.scatter(3).back_up("two")
        said = node.text("volume", "promote", "spare", "--yes")
        expect("it has backup two" in said and "warning" not in said, said)
        expect_content(node, "spare", disk.content)


def a_standby_follows_a_longhorn_target():
    with site() as node:
        source = longhorn_fixture.Volume(node.folder, "pvc-1", 8 * MIB)
        source.write(4 * KIB, b"first")
        source.write(4 * MIB, b"gone later")
        source.backup("backup-1")
        node.oxbow("target", "add", "t", node.folder, "--no-encrypt")
        node.oxbow("backup", "restore", "pvc-1", "spare", "--standby", "--interval", "1", "--wait")
        source.trim(4 * MIB)
        source.grow(12 * MIB)
        source.write(11 * MIB, b"second")
        source.backup("backup-2")
        wait_applied(node, "spare", "backup-2")
        source.cfg_path("backup-2").unlink()
        source.write(8 * KIB, b"third")
        wanted = source.backup("backup-3")
        source.write(0, b"never finished")
        source.backup("backup-4", is_finished=False)
        node.oxbow("volume", "promote", "spare", "--yes")
        expect_content(node, "spare", wanted)


def longhorns_own_backups_are_restored_and_followed():
    sample = os.environ.get("OXBOW_LONGHORN_SAMPLE", os.path.join(harness.ROOT, "..", "shared", "longhorn", "sample.tar.gz"))
    if not os.path.exists(sample):
        return "there is no sample: set OXBOW_LONGHORN_SAMPLE"
    with site() as node:
        with tarfile.open(sample) as archive:
            archive.extractall(node.directory)
        folder = pathlib.Path(node.directory, "longhorn-sample")
        expected = json.loads((folder / "expected.json").read_text())
        node.oxbow("target", "add", "t", str(folder), "--no-encrypt")
        for i, backup in enumerate(expected):
            node.oxbow("backup", "restore", f"{backup['volume']}@{backup['backup']}", f"v{i}", "--wait")
            found = hashlib.sha256(content_of(node, f"v{i}")).hexdigest()
            expect(found in (backup["sha256"], backup.get("sha256_when_taken")), f"{backup} was restored wrongly")
        series = sorted((b for b in expected if b["volume"] == "vol-lz4"), key=lambda b: b["snapshot"])
        files = [next(folder.glob(f"backupstore/volumes/*/*/vol-lz4/backups/backup_{b['backup']}.cfg")) for b in series]
        for file in files[1:]:
            shutil.move(file, folder / file.name)
        node.oxbow("backup", "restore", "vol-lz4", "spare", "--standby", "--interval", "1", "--wait")
        shutil.move(folder / files[1].name, files[1])
        wait_applied(node, "spare", series[1]["backup"])
        files[1].unlink()
        shutil.move(folder / files[2].name, files[2])
        node.oxbow("volume", "promote", "spare", "--yes")
        expect(hashlib.sha256(content_of(node, "spare")).hexdigest() == series[2]["sha256"], "the standby is wrong")
    return None


# ---- revert ------------------------------------------------------------------------------------------------------------


def a_replicated_volume_reverts_to_any_snapshot_keeps_the_newer_ones_and_is_closed_meanwhile():
    with clusters.cluster() as (_, nodes):
        node, states = nodes[0], {}
        disk = Disk(node, size_bytes=8 * MIB, replicas=3).write((0, 6 * MIB))
        for name in ("s1", "s2", "s3"):
            node.api.snapshot_create("db", name)
            states[name] = bytes(disk.content)
            disk.grow(MIB)
            disk.write((MIB, 7 * MIB)).scatter(20).trim(300 * KIB, 40 * KIB)
        with disk.client():
            refused(node, "while it is in use", "volume", "revert", "db@s1", "--yes")
        expect("stays 11 MiB" in (said := nodes[1].text("volume", "revert", "db@s2", "--yes")), said)
        expect_content(node, "db", states["s2"], 11 * MIB)

        node.oxbow("job", "throttle", "256K")
        head_id = harness.new_id()
        expect(node.api.volume_revert("db", "s1", head_id)["restore"]["job_id"] == head_id, "it has no job")
        node.restart()
        expect_closed(node, "db")
        expect("reverting" in nodes[2].text("volume", "list"), "it is not shown")
        refused(node, "is being reverted to this snapshot", "snapshot", "delete", "db@s1")
        node.oxbow("job", "throttle", "0")
        expect_done(node, head_id)
        expect_content(node, "db", states["s1"], 11 * MIB)
        with client_of(node, "db") as client:
            client.pwrite(b"x" * 512, 0)
        node.api.volume_revert("db", "s1", head_id)
        expect(content_of(node, "db")[:512] == b"x" * 512, "a repeated request reverted again")

        node.oxbow("volume", "revert", "db@s3", "--yes")
        expect_content(node, "db", states["s3"])
        for name, content in states.items():
            expect_content(node, f"db@{name}", content)
        clusters.wait_healthy(node)
        clusters.copies_are_the_same(nodes, disk.id)


def a_renamed_volume_is_restored_under_its_new_name_before_any_backup_has_that():
    with site_with_backup(MIB) as (node, disk):
        node.oxbow("volume", "rename", "db", "orders")
        for source, name in (("orders@one", "named"), ("orders", "latest")):
            node.oxbow("backup", "restore", source, name, "--wait")
            expect_content(node, name, disk.content)


def a_name_that_another_volume_was_backed_up_under_restores_nothing_unnoticed():
    with site_with_backup(MIB) as (node, first):
        first.back_up("only")
        second = Disk(node, "logs", MIB).fill()
        node.oxbow("backup", "create", "logs", "one", "--wait")
        node.oxbow("volume", "rename", "db", "old")
        node.oxbow("volume", "rename", "logs", "db")
        into = ("--into", "db", "--yes", "--wait")
        refused(node, f"{second.id} for the volume that has that name now, or {first.id}", "backup", "restore", "db", *into)
        for verb in (("delete", "db@one", "--yes"), ("restore", "db@one", *into)):
            refused(node, f"{second.id}@one for the volume that has that name now, or {first.id}@one", "backup", *verb)
        said = node.text("backup", "restore", "db@only", *into)
        expect("db@only is a backup of another volume, which is called" in said, said)
        expect_content(node, "db", first.content)
        expect("another volume" not in node.text("backup", "restore", second.id, *into), "its own backup is called another's")
        expect_content(node, "db", second.content)
        node.oxbow("backup", "create", "db", "two", "--wait")
        expect(second.id in refused(node, first.id, "backup", "restore", "db", *into), "the name is offered in place of the id")
        for words in (("db",), (), ("db", "--from", node.folder)):
            ids = {row.split()[0]: row.split()[-1] for row in node.text("backup", "list", *words).splitlines()}
            expect((ids["db@one"], ids["db@two"]) == (first.id, second.id), f"{ids}")
        expect("VOLUME ID" not in node.text("backup", "list", second.id), "one volume needs no id")


def a_repeated_deletion_does_not_take_the_backup_of_a_volume_that_once_had_the_name():
    with site() as node:
        node.oxbow("target", "add", "t", node.folder, "--no-encrypt")
        node.api.volume_create("db", MIB)
        node.api.snapshot_create("db", "early")
        node.oxbow("backup", "create", "db", "one", "--wait")
        node.oxbow("volume", "rename", "db", "old")
        node.api.volume_create("db", MIB)
        for name, data in (("mon", ("--snapshot", "early")), ("tue", ())):
            node.oxbow("backup", "create", "old", name, *data, "--wait")
            node.oxbow("backup", "create", "db", name, "--wait")
            if name == "tue":
                node.api.volume_delete("db")
            node.oxbow("backup", "delete", f"db@{name}", "--yes")
            refused(node, f"no backup named {name}", "backup", "delete", f"db@{name}", "--yes")
        node.api.volume_delete("old")
        refused(node, "There is db@one", "backup", "delete", "old@one", "--yes")  # another volume's old@one may just have been deleted
        for reference in ("db@one", "old@mon", "old@tue"):
            node.oxbow("backup", "show", reference)


def damage_to_the_backups_of_a_volume_does_not_give_its_name_to_those_of_another():
    with site_with_backup(MIB) as (node, first):
        node.oxbow("volume", "rename", "db", "old")
        second = Disk(node, "db", MIB).fill()
        for name in ("one", "two", "three", "four", "five"):  # more log records than a reader falls back over
            second.back_up(name)
        for entry in pathlib.Path(node.folder).glob(f"**/{second.id}/log/*"):
            entry.write_bytes(bytes(entry.stat().st_size))
        refused(node, "damaged", "backup", "show", f"{second.id}@one")
        for verb in (("delete", "db@one", "--yes"), ("restore", "db@one", "new", "--wait")):
            refused(node, f"{first.id}@one for the other", "backup", *verb)
        node.oxbow("backup", "restore", f"{first.id}@one", "new", "--wait")
        expect_content(node, "new", first.content)


TESTS = [
    a_renamed_volume_is_restored_under_its_new_name_before_any_backup_has_that,
    a_name_that_another_volume_was_backed_up_under_restores_nothing_unnoticed,
    a_repeated_deletion_does_not_take_the_backup_of_a_volume_that_once_had_the_name,
    damage_to_the_backups_of_a_volume_does_not_give_its_name_to_those_of_another,
    a_new_cluster_with_only_the_url_and_the_passphrase_lists_and_restores_everything,
    an_unfinished_restore_is_never_served_says_so_and_resumes_after_kill_and_cancel,
    damage_names_its_range_and_can_be_left_as_unreadable_blocks,
    into_takes_a_safety_snapshot_and_writes_only_what_differs,
    ids_in_sequence_do_not_collide_with_the_snapshots_of_restores_and_exports,
    a_replicated_volume_cannot_have_the_id_of_a_snapshot,
    mistakes_are_named_and_leave_nothing_behind,
    a_restore_brings_back_the_settings_that_the_cluster_allows_and_names_the_others,
    a_restored_volume_takes_its_originals_place_in_schedules_and_a_rehearsal_does_not,
    without_its_target_a_standby_is_promoted_to_the_last_complete_backup,
    a_standby_follows_the_newest_data_through_a_rename_and_says_when_it_does_not,
    a_standby_says_that_its_source_was_replaced_and_is_not_misled_by_a_namesake,
    a_standby_says_that_another_volume_has_the_former_name_of_its_source,
    a_standby_notices_that_its_target_has_a_new_passphrase,
    a_standby_that_has_lost_its_job_still_catches_up_when_it_is_promoted,
    a_standby_follows_a_longhorn_target,
]
LONG_TESTS = [
    a_standby_in_another_cluster_follows_each_backup_and_is_promoted_with_a_final_catch_up,
    longhorns_own_backups_are_restored_and_followed,
    a_replicated_volume_reverts_to_any_snapshot_keeps_the_newer_ones_and_is_closed_meanwhile,
    a_restore_follows_its_volume_to_a_new_primary_and_stays_closed_when_the_metastore_is_lost,
    a_replica_that_missed_the_end_of_a_restore_is_not_served_when_it_is_salvaged,
]

if __name__ == "__main__":
    sys.exit(harness.run_tests(TESTS + (LONG_TESTS if sys.argv[1:] else []), [word for word in sys.argv[1:] if word != "--long"]))
