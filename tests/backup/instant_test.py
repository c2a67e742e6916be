#!/usr/bin/python3
"""Instant restores, with real daemons. instant_kernel_test.py has the kernel's clients.

    tests/backup/instant_test.py [NAME ...]
"""
import contextlib
import os
import random
import struct
import subprocess
import sys
import time

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
import encryption  # noqa: E402
import harness  # noqa: E402
from backup import longhorn_fixture, s3_server  # noqa: E402
from backup.backup_site import PASSPHRASE, Disk, file_with, job_end, job_of, job_when, packs, refused, site  # noqa: E402
from backup.restore_test import client_of, expect_content, expect_done, marked_mib, unthrottle  # noqa: E402
from daemon import encryption_test  # noqa: E402
from frontends import nvme_wire  # noqa: E402
from harness import GIB, KIB, MIB, expect, wait_until  # noqa: E402

CRAWL = ("--limit", "64K")  # so that the test is over long before the fetch


def instant(node, backup, name, *more):
    """The job's id."""
    return node.oxbow("backup", "restore", backup, name, "--instant", *more)["id"]


def expect_unfinished(node, name):
    expect(node.api.volume(name)["restore"], f"the restore of {name} has ended too early for this test")


def change(client, content, rng, count):
    """Small and large writes, zeroes and trims, as an application would see them."""
    for _ in range(count):
        length = rng.choice((512, 512, 1536, 4 * KIB, 68 * KIB, 512 * KIB))
        kind = rng.choice(("write", "write zeroes", "zero", "trim"))
        if kind == "trim":
            length = max(length, 4 * KIB)
        at = rng.randrange(0, len(content) - length, 4 * KIB if kind == "trim" else 512)
        data = rng.randbytes(length) if kind == "write" else bytes(length)
        if kind.startswith("write"):
            client.pwrite(data, at)
        else:
            getattr(client, kind)(length, at)
        content[at:at + length] = data


def nvme_read(address, nqn, offset, length):
    with nvme_wire.Queue(address) as admin, nvme_wire.Queue(address) as queue:
        controller = admin.connect(nqn).result & 0xFFFF
        admin.enable()
        queue.connect(nqn, qid=1, cntlid=controller)
        queue.command(0x01, nsid=1, cdw=(offset // 512 + 1, 0, 0), write=b"n" * 512)
        return queue.command(0x02, nsid=1, cdw=(offset // 512, 0, length // 512 - 1), read=length).data


def it_serves_at_once_keeps_every_change_and_ends_as_an_ordinary_volume():
    address = ("127.0.0.1", harness.free_port())
    with site("--nvme", f"tcp:{address[0]}:{address[1]}", "--nvme-insecure") as node:
        node.oxbow("target", "add", "t", node.folder, "--no-encrypt")
        disk = Disk(node, size_bytes=32 * MIB).write((0, 12 * MIB), (24 * MIB, 8 * MIB))
        disk.back_up("one")
        job = instant(node, "db@one", "new", *CRAWL, "--size", "33M")
        node.oxbow("volume", "set", "new", "--writers", "many")  # by NBD, and by NVMe/TCP
        content = disk.content + bytes(MIB)
        with client_of(node, "new") as client:
            expect(client.pread(4 * KIB, 31 * MIB) == content[31 * MIB:31 * MIB + 4 * KIB], "the first read")
            change(client, content, random.Random(1), 60)
        content[30 * MIB + 512:30 * MIB + 1024] = b"n" * 512
        expect(nvme_read(address, node.api.volume("new")["nqn"], 30 * MIB, 8 * KIB) == content[30 * MIB:30 * MIB + 8 * KIB], "NVMe/TCP")

        for words in (("snapshot", "create", "new", "s"), ("volume", "grow", "new", "--size", "1G"), ("backup", "create", "new", "b"),
                      ("volume", "export", "new", os.path.join(node.directory, "new.raw")), ("volume", "extents", "new"),
                      ("volume", "set", "new", "--replicas", "1")):
            refused(node, "its restore has not finished", *words)
        refused(node, "is still being restored from this backup", "backup", "delete", "db@one", "--yes")
        wait_until(lambda: node.api.volume("new")["open_count"] == 0, "no client")

        node.restart()
        copy = os.path.join(node.directory, "copy")  # qemu-img skips what block status calls zero
        subprocess.run(["qemu-img", "convert", "-f", "raw", "-O", "raw", node.uri("new"), copy], check=True, timeout=120)
        with open(copy, "rb") as file:
            expect(file.read() == content, "a sparse copy differs")
        expect_unfinished(node, "new")

        with client_of(node, "new") as client:
            unthrottle(node, job)
            change(client, content, random.Random(2), 60)
            expect_done(node, job)
            change(client, content, random.Random(3), 10)
        expect(node.api.volume("new")["restore"] is None and not node.api.snapshots("new"), "something is left of the restore")
        node.oxbow("backup", "delete", "db@one", "--yes")
        node.api.snapshot_create("new", "s")
        expect_content(node, "new@s", content)
        node.pool_check()


def the_first_read_of_the_largest_volume_needs_few_requests():
    size = 128 * 1024 * GIB
    with s3_server.s3_running() as s3, s3_server.FaultyProxy(s3) as proxy, site() as node:
        node.oxbow("target", "add", "t", s3.bucket(), *proxy.flags, "--passphrase-file", file_with(node, "passphrase", PASSPHRASE))
        node.api.volume_create("db", size)
        places = [size // 256 * (i + 1) - 4 * KIB for i in range(256)]
        with client_of(node, "db") as client:
            for at in places:
                client.pwrite(at.to_bytes(8, "little") * 512, at)
        node.oxbow("backup", "create", "db", "one", "--wait")
        proxy.requests.clear()
        began = time.monotonic()
        job = instant(node, "db@one", "new", *CRAWL)
        with client_of(node, "new") as client:
            expect(client.pread(4 * KIB, places[-1]) == places[-1].to_bytes(8, "little") * 512, "the last block")
            print(f"   from the command to the first read: {time.monotonic() - began:.2f} s, {len(proxy.requests)} requests")
            expect(len(proxy.requests) < 60, f"{len(proxy.requests)} requests")
            client.trim(2 * GIB, places[100] - GIB)
            unthrottle(node, job)
            expect_done(node, job)
            for at in places:
                expect(client.pread(4 * KIB, at) == (bytes(8) if at == places[100] else at.to_bytes(8, "little")) * 512, f"at {at}")
        expect(node.api.volume("new")["own_bytes"] <= 256 * 64 * KIB, "it is not sparse")


def is_done(client, cookie):
    client.poll(0)
    return client.aio_command_completed(cookie)


def without_its_target_writes_go_on_reads_wait_and_the_target_is_named():
    import nbd
    with s3_server.s3_running() as s3, s3_server.FaultyProxy(s3) as proxy, site() as node:
        node.oxbow("target", "add", "vault", s3.bucket(), "--no-encrypt", *proxy.flags)
        disk = Disk(node).fill()
        disk.back_up("one")
        job = instant(node, "db@one", "new", *CRAWL)
        instant(node, "db@one", "unwanted", *CRAWL)
        proxy.fault = lambda _method, _path: s3_server.UNAVAILABLE
        node.restart()
        with client_of(node, "new") as client:
            client.pwrite(b"w" * 512, 15 * MIB)
            expect(client.pread(512, 15 * MIB) == b"w" * 512, "a read of what was written")
            disk.content[15 * MIB:15 * MIB + 512] = b"w" * 512
            buffer = nbd.Buffer(4 * KIB)
            cookie = client.aio_pread(buffer, 15 * MIB)
            wait_until(lambda: node.api.volume("new")["health"] == "unavailable", "an unavailable volume", 60, 0.2)
            expect("vault" in node.api.volume("new")["status"]["message"], f"{node.api.volume('new')['status']}")
            said = node.text("volume", "why", "new")
            expect("backup target vault" in said.splitlines()[0] and "disk" not in said, said)
            expect(said.splitlines()[0].replace('"', "").count("target vault") == 1 and ".." not in said, said)
            said = node.oxbow("status", check=False).stdout
            expect("backup target vault" in said, said)
            expect('health="unavailable"} 1' in node.text("metrics"), "no alert would fire")

            gone = nbd.NBD()  # a client that gives up does not keep its volume from being deleted
            gone.connect_uri(node.uri("unwanted"))
            gone.aio_pread(nbd.Buffer(4 * KIB), 15 * MIB)
            del gone
            node.api.close_wait("volume", "unwanted")
            node.api.volume_delete("unwanted")

            expect(not is_done(client, cookie), "the read did not wait")
            proxy.fault = lambda _method, _path: None
            wait_until(lambda: is_done(client, cookie), "the read's answer", 90, 0.05)
            expect(buffer.to_bytearray() == disk.content[15 * MIB:15 * MIB + 4 * KIB], "the read's data")
        unthrottle(node, job)
        expect_done(node, job)
        expect_content(node, "new", disk.content)
        expect(node.api.volume("new")["health"] == "healthy", "it is not healthy again")


def a_cancelled_one_keeps_its_writes_is_not_overwritten_and_resumes():
    with site() as node:
        node.oxbow("target", "add", "t", node.folder, "--no-encrypt")
        disk = Disk(node).fill()
        disk.back_up("one")
        job = instant(node, "db@one", "new", *CRAWL)
        with client_of(node, "new") as client:
            change(client, disk.content, random.Random(4), 30)
        node.oxbow("job", "cancel", job)
        job_end(node, job)
        said = node.text("volume", "why", "new")
        expect("oxbow backup restore db@one new --instant --target t" in said and "is degraded" in said, said)
        refused(node, "cannot be snapshotted", "backup", "restore", "db@one", "--into", "new", "--yes")
        refused(node, "--instant", "backup", "restore", "db@one", "new")
        refused(node, "cannot be used with --into", "backup", "restore", "db@one", "--into", "db", "--instant", status=2)
        refused(node, "standby", "backup", "restore", "db@one", "other", "--standby", "--instant")
        node.oxbow("backup", "restore", "db@one", "new", "--instant", "--wait")
        expect_content(node, "new", disk.content)
        instant(node, "db@one", "unwanted", *CRAWL)
        node.oxbow("volume", "delete", "unwanted", "--yes")
        expect(node.stop() == 0, "the daemon did not stop in order")


def expect_io_error(client, offset):
    import nbd
    try:
        client.pread(512, offset)
    except nbd.Error as error:
        expect(error.errno == "EIO", str(error))
    else:
        raise harness.Broken(f"damaged data at {offset} can be read")


def a_damaged_chunk_is_an_error_for_its_range_only():
    with site() as node:
        node.oxbow("target", "add", "t", node.folder, "--no-encrypt")
        disk = Disk(node, size_bytes=8 * MIB).fill()
        disk.back_up("one")
        clusters.pools_make(node, names=("a", "b"))
        with max(packs(node.folder).items(), key=lambda pack: pack[1])[0].open("r+b") as pack:
            pack.seek(6 * MIB + 30 * KIB)
            pack.write(b"damage")
        first, end = 6 * MIB, 6 * MIB + 64 * KIB
        for name, placement in (("local", ("--pool", "p")), ("double", ("--pools", "a,b"))):
            job = instant(node, "db@one", name, *placement, *CRAWL)
            with client_of(node, name) as client:
                client.pwrite(b"w" * 4608, first)
                unthrottle(node, job)
                job_when(node, job, lambda j, block=first + 4 * KIB: f"bytes {block} to" in (j["message"] or ""), "the stuck block")
                client.zero(8 * KIB - 4608, first + 4608)
                for _when in ("during the restore", "after it"):
                    expect(client.pread(first + 8 * KIB, 0) == disk.content[:first] + b"w" * 4608 + bytes(8 * KIB - 4608), "before it")
                    expect(client.pread(8 * MIB - end, end) == disk.content[end:], "after it")
                    expect_io_error(client, first + 8 * KIB)
                    expect_io_error(client, end - 512)
                    result = job_end(node, job)["result"]
            expect(result["damaged"] == [{"offset_bytes": first + 8 * KIB, "length_bytes": 56 * KIB}], f"{result}")
        expect(node.api.events("restore.damaged"), "no event")


def damage_in_the_new_volume_is_repaired_from_the_backup_or_else_named():
    with encryption_test.node_running() as node:
        def rot(offset):
            stored = node.pool_file.read_bytes()
            key = encryption.data_key_in(stored, encryption.OLD)
            at = stored.index(encryption.encrypt(key, offset // (4 * KIB), disk.content[offset:offset + 4 * KIB])[:512])
            with node.pool_file.open("r+b") as pool:
                os.pwrite(pool.fileno(), bytes([stored[at] ^ 1]), at)

        node.oxbow("target", "add", "t", os.path.join(node.directory, "backups"), "--no-encrypt")
        disk = Disk(node).write((8 * MIB, 8 * MIB))
        disk.back_up("one")
        job = instant(node, "db@one", "new", "--encrypt", *CRAWL)
        with client_of(node, "new") as client:
            disk.content[:512] = b"w" * 512
            client.pwrite(disk.content[:4 * KIB], 0)
            client.flush()
        rot(0)
        unthrottle(node, job)
        hint = job_when(node, job, lambda j: "cannot read its bytes 0 to 4095" in (j["message"] or ""), "the stuck block")["hint"]
        expect("oxbow volume accept-damage new" in hint, hint)

        node.stop()  # the next run begins in the second pass, without the backup
        rot(12 * MIB)
        node.start()
        job_when(node, job, lambda _: node.api.events("block.repaired"), "the repair")
        wait_until(lambda: node.oxbow("volume", "accept-damage", "new", "--yes", check=False).returncode == 0, "the accepting scrub")
        expect_done(node, job)
        with client_of(node, "new") as client:
            expect(client.pread(16 * MIB - 512, 512) == disk.content[512:], "more is wrong than the sector that rotted")


def absent_data_is_waited_for_and_reported_until_it_returns_or_is_declared_lost():
    import nbd
    with site() as node:
        node.oxbow("target", "add", "t", node.folder, "--no-encrypt")
        disk = Disk(node, size_bytes=12 * MIB).write((0, MIB))
        disk.back_up("one")
        first = packs(node.folder)
        data_pack = max(first, key=first.get)
        disk.write((10 * MIB, MIB)).back_up("two")
        index_pack = min(set(packs(node.folder)) - set(first), key=os.path.getsize)
        source = longhorn_fixture.Volume(node.folder + "-longhorn", "pvc-1", 4 * MIB)
        source.write(0, b"longhorn")
        disk_of_longhorn = source.backup("b1")
        node.oxbow("target", "add", "old", node.folder + "-longhorn")

        def stalled(backup, name, target, words):
            job = instant(node, backup, name, "--target", target)
            hint = job_when(node, job, lambda j: words in (j["message"] or ""), "a wait for the absent data")["hint"]
            expect(f"oxbow backup restore {backup} {name} --instant --skip-damaged --target {target}" in hint, hint)
            refused(node, "its instant restore is waiting: ", "status", "--check")
            return job

        for name, backup, target, path, kept_bytes, words, content in (
                ("short", "db@two", "t", data_pack, 512 * KIB, "is truncated", bytearray(disk.content)),
                ("index", "db@two", "t", index_pack, None, "is missing", bytearray(disk.content)),
                ("block", "pvc-1@b1", "old", next(source.folder.glob("blocks/*/*/*.blk")), None, "is missing",
                 bytearray(disk_of_longhorn))):
            whole = path.read_bytes()
            path.unlink()
            if kept_bytes:
                path.write_bytes(whole[:kept_bytes])
            job = stalled(backup, name, target, words)
            with client_of(node, name) as client:
                client.pwrite(b"w" * 512, 768 * KIB)
                content[768 * KIB:768 * KIB + 512] = b"w" * 512
                cookie = client.aio_pread(buffer := nbd.Buffer(4 * KIB), 768 * KIB)
                wait_until(lambda n=name: node.api.volume(n)["restore"]["waiting_requests"], "a read that waits", 60, 0.05)
                path.write_bytes(whole)
                node.api.call("PATCH", f"/v1/jobs/{job}", {"limit_bytes_per_s": GIB})  # a change ends its pause
                wait_until(lambda c=client, k=cookie: is_done(c, k), "the read's answer", 90, 0.05)
                expect(buffer.to_bytearray() == content[768 * KIB:772 * KIB], "the read's data")
            expect(job_end(node, job)["result"]["damaged_bytes"] == 0, "something was lost")
            expect_content(node, name, content)
            node.text("status", "--check")

        data_pack.unlink()
        job = stalled("db@two", "lost", "t", "is missing")
        wait_until(lambda: node.api.volume("lost")["own_bytes"] >= MIB, "the data beyond the absent pack", 60, 0.05)
        expect(instant(node, "db@two", "lost", "--target", "t") == job and not job_of(node, job)["ended"], "a mere repeat ended the wait")
        done = node.oxbow("backup", "restore", "db@two", "lost", "--target", "t", "--instant", "--skip-damaged", "--wait")
        expect(done["id"] == job and done["result"]["damaged"] == [{"offset_bytes": 0, "length_bytes": MIB}], f"{done}")
        with client_of(node, "lost") as client:
            expect_io_error(client, 0)
            expect(client.pread(11 * MIB, MIB) == disk.content[MIB:], "the rest is wrong")


def it_works_from_longhorns_format():
    with site() as node:
        source = longhorn_fixture.Volume(node.folder, "pvc-1", 16 * MIB)
        source.write(MIB, random.Random(5).randbytes(2 * MIB))
        source.write(13 * MIB, b"longhorn" * 1000)
        content = bytearray(source.backup("backup-1"))
        node.oxbow("target", "add", "old", node.folder, "--no-encrypt")
        job = instant(node, "pvc-1@backup-1", "new", *CRAWL)
        with client_of(node, "new") as client:
            change(client, content, random.Random(6), 30)
        expect_content(node, "new", content)
        expect_unfinished(node, "new")
        unthrottle(node, job)
        expect_done(node, job)
        expect_content(node, "new", content)
        expect(node.api.volume("new")["own_bytes"] < 6 * MIB, "the zeroes of Longhorn's blocks take space")


def many_at_once_stay_within_a_share_of_the_daemons_memory():
    import nbd
    volumes, blocks = 8, 16

    def peak_mib():
        with open(f"/proc/{node.process.pid}/status") as status:
            return next(int(line.split()[1]) for line in status if line.startswith("VmHWM:")) // 1024

    with site() as node, contextlib.ExitStack() as stack:
        source = longhorn_fixture.Volume(node.folder, "pvc-1", blocks * 2 * MIB)
        for block in range(blocks):
            source.write(block * 2 * MIB + MIB, bytes([block + 1]) * 512)
        source.backup("b1")
        node.oxbow("target", "add", "old", node.folder, "--no-encrypt")
        node.stop()
        node.started_by = ["prlimit", f"--as={8 * 256 * MIB}"]  # which it takes for 256 MiB of memory
        node.start()
        before = peak_mib()
        for i in range(volumes):
            instant(node, "pvc-1@b1", f"v{i}", *CRAWL)
        clients = [stack.enter_context(client_of(node, f"v{i}")) for i in range(volumes)]
        reads = [(client, block, buffer := nbd.Buffer(512), client.aio_pread(buffer, block * 2 * MIB + MIB))
                 for client in clients for block in range(blocks)]
        for client, block, buffer, cookie in reads:
            wait_until(lambda c=client, k=cookie: is_done(c, k), "a read's answer", 90, 0.01)
            expect(buffer.to_bytearray() == bytes([block + 1]) * 512, f"block {block} is wrong")
        grown = peak_mib() - before
        expect(grown < 128, f"reading {volumes * blocks} blocks of 2 MiB took {grown} MiB")


def primary_of(nodes, name):
    def find():
        for node in nodes:
            with contextlib.suppress(harness.Gone, harness.Refused):
                if node.process.poll() is None and clusters.serves(node, name) and clusters.mirror_of(node, name)["is_here"]:
                    return node
        return None
    return wait_until(find, "a primary", 60, 0.05)


def unanswered_zero(verifier, node, name):
    """A load needs one right answer for each unit, which a write without a reply leaves open. `check` would settle that, but it would
    fetch the whole volume. So those few units are zeroed, and marked as never written in the ledger (tests/verify/ledger.h)."""
    header_bytes, unit = 64, struct.Struct("<5I")
    with open(verifier.ledger, "r+b") as ledger, client_of(node, name) as client:
        ledger.seek(header_bytes)
        for i, (acked, _, issued, _, _) in enumerate(unit.iter_unpack(ledger.read(client.get_size() // 512 * unit.size))):
            if issued != acked:
                client.zero(512, i * 512)
                ledger.seek(header_bytes + i * unit.size)
                ledger.write(bytes(unit.size))


def verified_load_loses_nothing_through_kills_fail_overs_a_rebuild_and_the_loss_of_the_metastore():
    size = 32 * MIB
    with clusters.cluster(options=("--fail-over", "4")) as (directory, nodes):
        folder = os.path.join(directory, "backups")
        nodes[0].oxbow("target", "add", "t", folder, "--no-encrypt")
        nodes[0].api.volume_create("db", size, pool="p0")
        verifier = harness.Verifier(nodes[0], directory, 512, size)
        verifier.load_start("db", 1, 16, 15000)
        verifier.load_end(False, 120)
        nodes[0].oxbow("backup", "create", "db", "one", "--wait")
        instant(nodes[0], "db@one", "new", "--pools", "p0,p1", "--limit", "512K")
        volume_id = nodes[0].api.volume("new")["id"]

        def under_load(seed, fault):
            verifier.daemon = primary = primary_of(nodes, "new")
            unanswered_zero(verifier, primary, "new")
            before = marked_mib(primary, "new")
            verifier.load_start("new", seed, 2)
            wait_until(lambda: marked_mib(primary, "new") > before, "a checkpoint under load", 90, 0.05)
            fault(primary)
            verifier.load_stop(may_be_lost=True)

        def restart(node):
            node.restart()

        def fail_over(node):
            node.kill()
            primary_of(nodes, "new")
            node.start()

        def rebuild_and_move(node):
            clusters.wait_healthy(node, name="new")
            node.oxbow("replica", "add", "new", "p2", "--wait")
            node.oxbow("volume", "move", "new", "--to", "n2")
            wait_until(lambda: primary_of(nodes, "new") is nodes[2], "the move", 60, 0.05)

        def lose_the_metastore(node):
            clusters.wait_healthy(node, name="new")
            clusters.metastore_lose(directory, nodes)
            for each in nodes:
                each.start()
            wait_until(lambda: clusters.copies_found(nodes[0], "new") == 3, "three replicas found", 30, 0.05)
            nodes[0].oxbow("cluster", "rebuild-meta", "--yes")
            primary_of(nodes, "new")
            expect("--instant" in (said := nodes[0].text("volume", "why", "new")), said)
            nodes[0].oxbow("target", "add", "t", folder, "--no-encrypt")
            instant(nodes[0], "db@one", "new", "--limit", "512K")

        for seed, fault in enumerate((restart, fail_over, rebuild_and_move, lose_the_metastore), 2):
            under_load(seed, fault)
        verifier.daemon = primary = primary_of(nodes, "new")
        expect_unfinished(primary, "new")
        verifier.check("new")
        verifier.load_start("new", 9, 8)
        job = primary.api.volume("new")["restore"]["job_id"]
        unthrottle(primary, job)
        expect_done(primary, job)
        verifier.load_stop()
        verifier.check("new")
        clusters.wait_healthy(primary, name="new")
        clusters.copies_are_the_same(nodes, volume_id)


def every_node_names_the_target_that_a_volume_waits_for():
    import nbd
    with clusters.cluster() as (directory, nodes):
        folder = os.path.join(directory, "backups")
        nodes[0].oxbow("target", "add", "vault", folder, "--no-encrypt")
        disk = Disk(nodes[0]).fill()
        disk.back_up("one")
        for name, placement in (("local", ("--pool", "p0")), ("double", ("--pools", "p0,p1"))):
            instant(nodes[0], "db@one", name, *placement, *CRAWL)
        os.rename(folder, folder + ".unmounted")
        with client_of(nodes[0], "local") as local, client_of(nodes[0], "double") as double:
            reads = [(client, buffer := nbd.Buffer(4 * KIB), client.aio_pread(buffer, 15 * MIB)) for client in (local, double)]

            def reasons(node):
                return {v["name"]: v["status"]["reason"] for v in node.oxbow("volume", "list", "--all")["volumes"] if v["name"] != "db"}

            for node in nodes:
                wait_until(lambda n=node: list(reasons(n).values()) == ["WaitingForBackupTarget"] * 2, f"the cause on {node.name}", 60, 0.2)
                for said in (node.text("volume", "why", "double"), node.text("volume", "why", "p0/local")):
                    expect("target vault" in said.splitlines()[0], said)
                expect(node.oxbow("status", check=False).stdout.count("target vault") >= 2, f"status on {node.name}")
            os.rename(folder + ".unmounted", folder)
            for client, buffer, cookie in reads:
                wait_until(lambda c=client, k=cookie: is_done(c, k), "the read's answer", 90, 0.05)
                expect(buffer.to_bytearray() == disk.content[15 * MIB:15 * MIB + 4 * KIB], "the read's data")
        for name in ("local", "double"):
            job = nodes[0].api.volume(name)["restore"]["job_id"]
            unthrottle(nodes[0], job)
            expect_done(nodes[0], job)
            expect_content(nodes[0], name, disk.content)


TESTS = [
    it_serves_at_once_keeps_every_change_and_ends_as_an_ordinary_volume,
    a_cancelled_one_keeps_its_writes_is_not_overwritten_and_resumes,
    it_works_from_longhorns_format,
    many_at_once_stay_within_a_share_of_the_daemons_memory,
    a_damaged_chunk_is_an_error_for_its_range_only,
    damage_in_the_new_volume_is_repaired_from_the_backup_or_else_named,
    absent_data_is_waited_for_and_reported_until_it_returns_or_is_declared_lost,
    the_first_read_of_the_largest_volume_needs_few_requests,
    without_its_target_writes_go_on_reads_wait_and_the_target_is_named,
    every_node_names_the_target_that_a_volume_waits_for,
    verified_load_loses_nothing_through_kills_fail_overs_a_rebuild_and_the_loss_of_the_metastore,
]

if __name__ == "__main__":
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
