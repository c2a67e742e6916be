#!/usr/bin/python3
"""Real daemons on pool files in which bits are flipped: clients get the right bytes or an error.

    tests/daemon/checksum_test.py [NAME ...]      only the tests whose names contain NAME
"""
import contextlib
import json
import lzma
import os
import re
import shutil
import subprocess
import sys

import nbd

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
import harness  # noqa: E402
from harness import MIB, expect  # noqa: E402

BLOCK = 4096
BLOCKS = 64
# A pool of 16 MiB with checksums, closed in order. Its volume "db" holds block(0) to block(63).
FIXTURE = os.path.join(os.path.dirname(os.path.abspath(__file__)), "fixtures", "pool-checksums.xz")
# The same volume in a pool whose daemon was killed just after a flush, so that only the checksum journal has its checksums.
JOURNAL_FIXTURE = os.path.join(os.path.dirname(FIXTURE), "pool-checksum-journal.xz")


def block(number):
    return (b"block %9d\n" % number) * (BLOCK // 16)


def fill(daemon):
    """Twice, so that what is read is no first write."""
    with daemon.connected("db") as handle:
        for first in (1000, 0):
            handle.pwrite(b"".join(block(first + i) for i in range(BLOCKS)), 0)
            handle.flush()


def flip(path, number, at=1600, wrong=b"B"):
    """Wherever the pool has that block: earlier writes of it are left in free space."""
    with open(path, "r+b") as file:
        image, wanted = file.read(), block(number)
        places = [place for place in range(0, len(image), BLOCK) if image.startswith(wanted, place)]
        expect(places, f"{path} lacks block {number}")
        for place in places:
            os.pwrite(file.fileno(), wrong, place + at)
        os.fsync(file.fileno())


def unreadable(daemon, export="db"):
    found = []
    with daemon.connected(export) as handle:
        for number in range(BLOCKS):
            try:
                expect(handle.pread(BLOCK, number * BLOCK) == block(number), f"block {number} is wrong, without an error")
            except nbd.Error:
                found.append(number)
    return found


def checksums(daemon, pool):
    return daemon.api.call("GET", f"/v1/pools/{pool}")["checksums"]


def crash(daemon, path):
    """Loses the checksums that are only in memory, as a power cut does: their log belongs to the old file."""
    daemon.kill()
    shutil.copyfile(path, f"{path}.found")
    os.rename(f"{path}.found", path)


def a_bit_that_flips_after_a_kill_is_an_error_for_its_block():
    with harness.scratch_dir() as directory, harness.running(harness.Daemon(directory)) as daemon:
        daemon.api.call("POST", "/v1/pools", {"name": "p", "path": f"{directory}/pool", "size_bytes": 16 * MIB})
        daemon.api.volume_create("db", MIB)
        fill(daemon)
        daemon.qemu_io("db", "write 512k 4k")  # its record carries the mark of the flush before
        daemon.kill()
        flip(f"{directory}/pool", 7)
        daemon.start()
        expect(unreadable(daemon) == [7], "not exactly the damaged block is an error")
        expect('oxbow_pool_checksum_errors_total{pool="p"} 1\n' in daemon.api.call("GET", "/metrics")["text"], "it is not counted once")
        expect("pool.checksum_error" in daemon.log_tail(), "it is not logged")


def of_two_replicas_the_wrong_one_is_known_and_repaired():
    with clusters.cluster(pool_bytes=(16 * MIB,) * 3) as (_, nodes):
        clusters.volume_make(nodes[0], "p0,p1", size_bytes=MIB)
        clusters.wait_healthy(nodes[0])
        fill(nodes[0])
        flip(nodes[0].pool_path, 7)
        expect(unreadable(nodes[0]) == [], "the other replica was not asked")
        expect(checksums(nodes[0], "p0")["errors"] == 1, "the damage was not noticed")
        with open(nodes[0].pool_path, "rb") as file:
            harness.wait_until(lambda: block(7) in os.pread(file.fileno(), 16 * MIB, 0), "repair", every_s=0.05)


def the_stored_format_opens_and_its_checksums_count():
    with harness.scratch_dir() as directory, harness.running(harness.Daemon(directory)) as daemon:
        with lzma.open(FIXTURE) as stored, open(f"{directory}/pool", "wb") as pool:
            pool.write(stored.read())
        flip(f"{directory}/pool", 7)
        daemon.oxbow("pool", "import", f"{directory}/pool")
        expect(unreadable(daemon) == [7], "not exactly the damaged block is an error")
        daemon.api.pool_check()


def the_stored_checksum_journal_verifies_what_was_flushed():
    with harness.scratch_dir() as directory, harness.running(harness.Daemon(directory)) as daemon:
        with lzma.open(JOURNAL_FIXTURE) as stored, open(f"{directory}/pool", "wb") as pool:
            pool.write(stored.read())
        daemon.oxbow("pool", "import", f"{directory}/pool")
        expect(unreadable(daemon) == [], "a block is an error")
        expect(checksums(daemon, "p")["accepted_blocks"] == 0, "flushed blocks were unverified")


def stored_first_writes_that_no_flush_covers_are_recovered():
    """The daemon was killed just after it wrote the volume, the first half of it twice. Release 0.3.0 made the pool with CRCs."""
    for name in ("pool-unsettled-crcs.xz", "pool-unsettled-hashes.xz"):
        with harness.scratch_dir() as directory, harness.running(harness.Daemon(directory)) as daemon:
            with lzma.open(os.path.join(os.path.dirname(FIXTURE), name)) as stored, open(f"{directory}/pool", "wb") as pool:
                pool.write(stored.read())
            daemon.oxbow("pool", "import", f"{directory}/pool")
            recovery = daemon.api.call("GET", "/v1/pools/p")["recovery"]
            expect(recovery["blocks_verified"] == BLOCKS and unreadable(daemon) == [], f"{name}: {recovery}")


def replicas_decide(is_late):
    with clusters.cluster(clusters.patient_node, pool_bytes=(16 * MIB,) * 3) as (_, nodes):
        pair = nodes[:2]
        clusters.volume_make(nodes[0], "p0,p1", size_bytes=4 * MIB)
        clusters.wait_healthy(nodes[0])
        fill(nodes[0])
        nodes[0].stop()  # which clears the write-intent bitmap
        nodes[0].start()
        nodes[0].oxbow("volume", "move", "db", "--to", "n0")  # it has handed the primary over
        clusters.wait_healthy(nodes[0])
        with nodes[0].connected("db") as handle:
            handle.pwrite(block(500), 3 * MIB)
            handle.flush()
            handle.pwrite(block(501), 3 * MIB)
        for node in pair:
            crash(node, node.pool_path)
        # A block is mended from both disks, unless their damage overlaps.
        for node, own, wrong in zip(pair, (7, 9), (b"B", b"BB"), strict=True):
            flip(node.pool_path, own)
            flip(node.pool_path, 11, wrong=wrong)
            if not is_late:
                flip(node.pool_path, 13, at=1600 * (1 + node.index))
        if is_late:
            nodes[0].start()
            harness.wait_until(lambda: "replica.offline" in nodes[0].log_tail(10000), "the other replica to be marked failed", every_s=0.05)
            expect(unreadable(nodes[0]) == [7, 11], "the remaining replica took damage for an interrupted write")
        nodes[1].start()
        if not is_late:
            nodes[0].start()
        clusters.wait_healthy(nodes[0])
        expect(unreadable(nodes[0]) == [11], "not exactly the blocks that no disk has are errors")
        with nodes[0].connected("db") as handle:
            expect(handle.pread(BLOCK, 3 * MIB) == block(501), "the write that was not flushed is lost")
        expect(is_late or "block.unverified" not in nodes[0].log_tail(10000), "a block was accepted although the replicas could decide")


def after_a_crash_the_replicas_decide_together():
    replicas_decide(is_late=False)


def a_replica_that_is_left_alone_after_a_crash_accepts_only_what_may_have_been_written():
    replicas_decide(is_late=True)


def scrub_of(daemon):
    return daemon.api.call("GET", "/v1/volumes/db")["scrub"]


def next_scrub(daemon, last=None):
    def finished():
        scrub = scrub_of(daemon)
        return scrub if scrub["last_finished"] != (last and last["last_finished"]) and not scrub["is_running"] else None
    return harness.wait_until(finished, "a finished scrub", every_s=0.05)


def events(daemon, message):
    return [event for event in daemon.api.call("GET", "/v1/events")["events"] if event["message"] == message]


@contextlib.contextmanager
def local_volume(size_bytes=MIB):
    with harness.scratch_dir() as directory, harness.running(harness.Daemon(directory)) as daemon:
        daemon.api.call("POST", "/v1/pools", {"name": "p", "path": f"{directory}/pool", "size_bytes": 64 * MIB})
        daemon.api.volume_create("db", size_bytes)
        fill(daemon)
        yield daemon, f"{directory}/pool"


def unflushed_writes_survive_a_backup_and_the_conversion_of_a_clone():
    with local_volume() as (daemon, pool):
        daemon.oxbow("cluster", "set", "--scrub-every", "never")
        daemon.oxbow("target", "add", "x", f"{daemon.directory}/backups", "--no-encrypt")

        def leave_unflushed():
            with daemon.connected("db") as handle:
                handle.pwrite(block(500), 5 * BLOCK)
                handle.flush()
                handle.pwrite(block(5), 5 * BLOCK)
            crash(daemon, pool)
            daemon.start()

        leave_unflushed()
        daemon.oxbow("backup", "create", "db", "one", "--wait")
        daemon.oxbow("backup", "restore", "db@one", "restored", "--pool", "p", "--wait")
        leave_unflushed()
        daemon.api.snapshot_create("db", "old")
        daemon.oxbow("volume", "clone", "db@old", "clone")
        daemon.oxbow("volume", "set", "clone", "--replicas", "1")
        for export in ("db", "db@old", "clone", "restored"):
            expect(unreadable(daemon, export) == [], f"{export} has lost an acknowledged write")


def acknowledged_writes_survive_kills_with_an_empty_full_or_unusable_dev_shm():
    if subprocess.run(["unshare", "--mount", "true"], capture_output=True, check=False).returncode:
        return "mount namespaces cannot be used"
    with local_volume() as (daemon, _):
        for number, options in enumerate(("size=8m", "size=4k", "ro", None)):
            with daemon.connected("db") as handle:
                handle.pwrite(block(500), number * BLOCK)
                handle.flush()
                handle.pwrite(block(number), number * BLOCK)
            daemon.kill()
            mount = f'mount -t tmpfs -o {options} none /dev/shm && exec "$@"'
            daemon.started_by = ["unshare", "--mount", "sh", "-c", mount, "sh"] if options else []  # at last the first log is back
            daemon.start()
            expect(unreadable(daemon) == [], f"a write is lost with {options}")
    return None


def a_write_that_a_crash_tore_reads_as_the_version_before_and_is_reported():
    with local_volume() as (daemon, pool):
        def tear():
            with daemon.connected("db") as handle:
                handle.pwrite(block(5), 5 * BLOCK)
                handle.flush()
            handle = daemon.nbd_client("db")
            handle.pwrite(block(500), 5 * BLOCK)
            crash(daemon, pool)
            flip(pool, 500)
            daemon.start()
            is_reverted = bool(daemon.logged("block.reverted"))  # unless the pool had flushed by itself, which makes it damage
            expect(unreadable(daemon) == ([] if is_reverted else [5]), "the block is neither the old one nor an error")
            return is_reverted

        harness.wait_until(tear, "crash before a flush", 120)
        expect(re.findall(r"block.reverted: .* offset=(\d+) blocks=(\d+)", daemon.log_text()) == [(str(5 * BLOCK), "1")], "the report")


def a_first_write_that_is_damaged_after_an_orderly_stop_is_an_error():
    with harness.scratch_dir() as directory, harness.running(harness.Daemon(directory)) as daemon:
        daemon.api.call("POST", "/v1/pools", {"name": "p", "path": f"{directory}/pool", "size_bytes": 16 * MIB})
        daemon.api.volume_create("db", MIB)
        with daemon.connected("db") as handle:
            handle.pwrite(b"".join(block(i) for i in range(BLOCKS)), 0)
        daemon.stop()
        crash(daemon, f"{directory}/pool")
        flip(f"{directory}/pool", 7)
        daemon.start()
        expect(unreadable(daemon) == [7], "not exactly the damaged block is an error")
        expect(daemon.api.call("GET", "/v1/pools/p")["recovery"]["records"] == 0, "the start replayed the journal")


def a_local_volume_is_scrubbed_by_itself_and_its_damage_is_listed_and_can_be_accepted():
    with local_volume() as (daemon, pool):
        daemon.api.snapshot_create("db", "old")
        flip(pool, 7)
        expect(scrub_of(daemon)["last_result"] is None and scrub_of(daemon)["next_due"], "a new volume is not waiting for its first scrub")
        daemon.oxbow("cluster", "set", "--scrub-every", "1s")
        next_scrub(daemon)
        daemon.oxbow("cluster", "set", "--scrub-every", "Never")
        scrub = next_scrub(daemon)
        ranges = [{"snapshot": name, "offset_bytes": 7 * BLOCK, "length_bytes": BLOCK, "kind": "unreadable"} for name in ("old", None)]
        expect(scrub["last_result"] == "damaged" and scrub["damaged_ranges"] == ranges, f"the scrub found {scrub}")
        why = daemon.cli("volume", "why", "db", status=None).stdout
        expect("db is degraded" in why and f"db@old: 4 KiB at offset {7 * BLOCK}, unreadable" in why, f"why says {why}")
        expect("oxbow volume accept-damage" in why, f"why says {why}")
        expect(re.search(r"Last scrub.*8 KiB unreadable", daemon.cli("volume", "show", "db", status=None).stdout), "show lacks the result")
        expect(re.search(r"oxbow_scrub_unreadable_bytes{.*} 8192", daemon.api.call("GET", "/metrics")["text"]), "no metric has it")

        expect(daemon.oxbow("volume", "accept-damage", "db", check=False).returncode != 0, "damage was accepted without --yes")
        harness.wait_until(lambda: daemon.oxbow("volume", "accept-damage", "db", "--yes", check=False).returncode == 0,
                           "the start of the accepting scrub")
        harness.wait_until(lambda: not scrub_of(daemon)["unreadable_bytes"], "the end of the damage")
        daemon.restart()
        for export in ("db", "db@old"):
            with daemon.connected(export) as handle:
                expect(handle.pread(BLOCK, 7 * BLOCK) == block(7)[:1600] + b"B" + block(7)[1601:], f"{export} is not as the disk has it")
        expect(daemon.api.call("GET", "/v1/volumes/db")["health"] == "healthy", "it stays degraded")


def a_backup_stores_no_damaged_block():
    with local_volume() as (daemon, pool):
        daemon.oxbow("target", "add", "x", f"{daemon.directory}/backups", "--no-encrypt")
        daemon.oxbow("backup", "create", "db", "whole", "--wait")
        with daemon.connected("db") as handle:
            handle.pwrite(block(99), 7 * BLOCK)
        flip(pool, 99)
        failed = daemon.oxbow("backup", "create", "db", "damaged", "--wait", check=False)
        expect(failed.returncode != 0, f"the damaged block was backed up: {failed}")
        expect(checksums(daemon, "p")["errors"] == 1, f"it failed for another reason: {failed}")


def a_scrub_goes_on_after_a_kill_and_stays_cancelled():
    with local_volume(32 * MIB) as (daemon, _):
        with daemon.connected("db") as handle:
            handle.pwrite(b"x" * 31 * MIB, MIB)
        daemon.oxbow("volume", "scrub", "db", "--limit", "512K")
        harness.wait_until(lambda: scrub_of(daemon)["done_bytes"] >= 3.5 * MIB, "the time of a checkpoint", every_s=0.2)
        daemon.api.snapshot_create("db", "s")
        daemon.api.call("DELETE", "/v1/snapshots/db@s")
        daemon.restart()
        resumed = harness.wait_until(lambda: events(daemon, "scrub resumed"), "the scrub to go on", every_s=0.1)[0]
        expect(resumed["offset"] > 0 and resumed["bytes_per_s"] == 512 * 1024, f"it went on as {resumed}")
        daemon.oxbow("volume", "scrub", "db", "--cancel")
        harness.wait_until(lambda: not scrub_of(daemon)["is_running"], "the scrub to stop")
        daemon.restart()
        harness.wait_until(lambda: not scrub_of(daemon)["is_running"], "the stored state")
        expect(scrub_of(daemon)["last_result"] is None, "a cancelled scrub has a result")


def a_scrub_with_wait_ends_with_its_result_and_fails_if_damage_is_left():
    with local_volume() as (daemon, pool):
        expect(daemon.oxbow("volume", "scrub", "db", "--wait", "--limit", "1M")["scrub"]["last_result"] == "clean", "it did not wait")
        flip(pool, 7)
        said = daemon.cli("volume", "scrub", "db", "--wait", status=1).stdout
        expect("scrub finished" in said and f"db: 4 KiB at offset {7 * BLOCK}, unreadable" in said, said)
        expect("has left damage" in daemon.cli("volume", "scrub", "db", "--wait", "-q", status=1).stderr, "it failed without a word")
        daemon.cli("volume", "scrub", "db", status=0)


def a_scrub_with_wait_fails_if_it_is_cancelled_and_outlasts_a_fail_over():
    with clusters.cluster(pool_bytes=(16 * MIB,) * 3, alive=True) as (_, nodes):
        clusters.volume_make(nodes[0], "p0,p1", size_bytes=MIB)
        clusters.wait_healthy(nodes[0])
        clusters.wait_known(nodes[2])
        fill(nodes[0])
        said = nodes[2].cli("volume", "scrub", "db", "--wait").stdout
        expect(re.fullmatch(r"volume db: scrub finished at .*, no errors\n", said), said)
        nodes[0].qemu_io("db", "write 0 1M")
        command = [harness.OXBOW, "-s", nodes[2].socket, "volume", "scrub", "db", "--wait", "--limit", "64K"]
        with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as waiting:
            harness.wait_until(lambda: scrub_of(nodes[0])["is_running"], "the start of the scrub")
            nodes[0].oxbow("volume", "scrub", "db", "--cancel")
            said = waiting.communicate(timeout=60)[1]
        expect(waiting.returncode == 1 and "stopped before it finished" in said, f"status {waiting.returncode}: {said}")

        harness.wait_until(lambda: not nodes[2].api.volume("db")["scrub"]["is_running"], "the record of the cancellation")
        with subprocess.Popen([*command[:-1], "128K"], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as waiting:
            harness.wait_until(lambda: nodes[2].api.volume("db")["scrub"]["is_running"], "the scrub's record")
            nodes[0].kill()
            said = waiting.communicate(timeout=120)[0]
        expect(waiting.returncode == 0 and "scrub finished" in said, f"status {waiting.returncode}: {said}")


def a_failing_pool_is_scrubbed_and_gets_no_replicas_until_its_errors_are_cleared():
    with clusters.cluster(pool_bytes=(16 * MIB,) * 3) as (_, nodes):
        clusters.volume_make(nodes[0], "p0,p1", size_bytes=MIB)
        clusters.wait_healthy(nodes[0])
        clusters.wait_known(nodes[2])
        fill(nodes[0])
        nodes[0].api.snapshot_create("db", "old")
        for number in range(10, 30):
            flip(nodes[1].pool_path, number)
        flip(nodes[0].pool_path, 7)
        expect(unreadable(nodes[0], "db@old") == [], "the snapshot is not read from the other replica")
        expect(next_scrub(nodes[2])["unreadable_bytes"] == 0, "damage is left")  # the one error in p0 has asked for it
        harness.wait_until(lambda: checksums(nodes[1], "p1")["uncleared_errors"] >= 20, "record of all errors", every_s=0.05)
        expect(checksums(nodes[1], "p1")["is_failing"], "the pool does not count as failing")
        with open(nodes[1].pool_path, "rb") as file:
            image = file.read()
        expect(all(block(number) in image for number in range(10, 30)), "the remote replica was not repaired")
        nodes[1].restart()
        pool = harness.wait_until(lambda: (p := nodes[1].api.call("GET", "/v1/pools/p1"))["conditions"] and p, "the condition")
        found = pool["health"], pool["conditions"][0]["reason"], pool["checksums"]["uncleared_errors"]
        expect(found == ("degraded", "ChecksumErrors", 20), f"after a restart the pool is {json.dumps(pool)}")
        create = ("volume", "create", "new", "--size", "1M", "--replicas", "3")
        refused = nodes[1].oxbow(*create, check=False)
        expect(refused.returncode != 0 and "checksum errors" in refused.stdout + refused.stderr, f"p1 got a replica: {refused}")
        nodes[2].oxbow("pool", "clear-errors", "p1")
        nodes[2].oxbow(*create)


def a_scrub_that_a_pool_asks_for_starts_when_all_replicas_are_back():
    with clusters.cluster(pool_bytes=(16 * MIB,) * 3) as (_, nodes):
        clusters.volume_make(nodes[0], size_bytes=MIB)
        clusters.wait_healthy(nodes[0])
        fill(nodes[0])
        nodes[2].kill()
        fill(nodes[0])  # without the third replica
        flip(nodes[0].pool_path, 7)
        expect(unreadable(nodes[0]) == [], "the other replica was not asked")
        harness.wait_until(lambda: checksums(nodes[0], "p0")["uncleared_errors"], "the pool's request", every_s=0.05)
        nodes[2].start()
        clusters.wait_healthy(nodes[0])
        next_scrub(nodes[0])


def is_readable(handle, number):
    with contextlib.suppress(nbd.Error):
        return bool(handle.pread(BLOCK, number * BLOCK))
    return False


def a_flatten_finishes_with_a_damaged_block_that_can_still_be_accepted():
    with local_volume() as (daemon, pool):
        daemon.oxbow("cluster", "set", "--scrub-every", "never")
        daemon.api.snapshot_create("db", "old")
        daemon.oxbow("volume", "clone", "db@old", "clone")
        flip(pool, 7)
        daemon.oxbow("volume", "flatten", "clone", "--wait")
        expect(daemon.api.volume("clone")["origin_id"] is None, "it is still a clone")
        expect(unreadable(daemon, "clone") == [7], "not exactly the damaged block is an error")
        daemon.oxbow("volume", "accept-damage", "clone", "--yes")
        with daemon.connected("clone") as handle:
            harness.wait_until(lambda: is_readable(handle, 7), "the accepted block", every_s=0.05)


def accepted_damage_shows_no_foreign_bytes_on_any_replica():
    with clusters.cluster(pool_bytes=(16 * MIB,) * 3) as (_, nodes):
        nodes[0].oxbow("cluster", "set", "--scrub-every", "never")
        clusters.volume_make(nodes[0], "p0,p1", size_bytes=MIB)
        clusters.wait_healthy(nodes[0])
        fill(nodes[0])
        for node in nodes[:2]:
            with open(node.pool_path, "r+b") as file:
                os.pwrite(file.fileno(), block(9000), file.read().index(block(7)))
                os.fsync(file.fileno())
        nodes[0].oxbow("volume", "accept-damage", "db", "--yes")
        harness.wait_until(lambda: scrub_of(nodes[0])["last_result"], "the end of the scrub", every_s=0.05)
        with nodes[0].connected("db") as handle:
            expect(handle.pread(3 * BLOCK, 6 * BLOCK) == block(6) + bytes(BLOCK) + block(8), "not exactly that block is zeroes")
        scrub = scrub_of(nodes[0])
        expect((scrub["accepted_bytes"], scrub["repaired_bytes"]) == (BLOCK, 0), f"one block was accepted: {scrub}")
        nodes[0].oxbow("volume", "scrub", "db", "--wait")
        expect(scrub_of(nodes[0])["last_result"] == "clean", "the replicas differ")


TESTS = [
    accepted_damage_shows_no_foreign_bytes_on_any_replica,
    a_bit_that_flips_after_a_kill_is_an_error_for_its_block,
    of_two_replicas_the_wrong_one_is_known_and_repaired,
    the_stored_format_opens_and_its_checksums_count,
    the_stored_checksum_journal_verifies_what_was_flushed,
    stored_first_writes_that_no_flush_covers_are_recovered,
    after_a_crash_the_replicas_decide_together,
    a_replica_that_is_left_alone_after_a_crash_accepts_only_what_may_have_been_written,
    unflushed_writes_survive_a_backup_and_the_conversion_of_a_clone,
    acknowledged_writes_survive_kills_with_an_empty_full_or_unusable_dev_shm,
    a_first_write_that_is_damaged_after_an_orderly_stop_is_an_error,
    a_local_volume_is_scrubbed_by_itself_and_its_damage_is_listed_and_can_be_accepted,
    a_backup_stores_no_damaged_block,
    a_scrub_goes_on_after_a_kill_and_stays_cancelled,
    a_scrub_with_wait_ends_with_its_result_and_fails_if_damage_is_left,
    a_scrub_with_wait_fails_if_it_is_cancelled_and_outlasts_a_fail_over,
    a_failing_pool_is_scrubbed_and_gets_no_replicas_until_its_errors_are_cleared,
    a_scrub_that_a_pool_asks_for_starts_when_all_replicas_are_back,
    a_flatten_finishes_with_a_damaged_block_that_can_still_be_accepted,
    a_write_that_a_crash_tore_reads_as_the_version_before_and_is_reported,
]

if __name__ == "__main__":
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
