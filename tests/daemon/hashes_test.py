#!/usr/bin/python3
"""Pools that store hashes as checksums: a lost write is noticed also in a block that ends with its own CRC32C.

    tests/daemon/hashes_test.py [NAME ...]      only the tests whose names contain NAME
"""
import contextlib
import functools
import lzma
import os
import sys

import nbd

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
import harness  # noqa: E402
from crc32c import with_own_crc  # noqa: E402
from daemon.checksum_test import BLOCK, block, checksums, fill, flip, unreadable  # noqa: E402
from harness import MIB, expect  # noqa: E402

# Release 0.4.0 made it, and wrote version(n, 1) to the first 16 blocks of "db". Once it stored hashes, the odd ones got version 2.
# Its daemon was then killed with those records in the journal.
FIXTURE = os.path.join(os.path.dirname(os.path.abspath(__file__)), "fixtures", "pool-hashes.xz")


@functools.cache
def version(number, count):
    return with_own_crc((b"block %4d, version %4d\n" % (number, count)).ljust(BLOCK - 4))


def write(daemon, number, count):
    with daemon.connected("db") as handle:
        handle.pwrite(version(number, count), number * BLOCK)
        handle.flush()


def read(daemon, number):
    """None: an I/O error."""
    with daemon.connected("db") as handle, contextlib.suppress(nbd.Error):
        return handle.pread(BLOCK, number * BLOCK)
    return None


def write_lose(path, number, count):
    """The disk holds the version before, wherever it should have that one."""
    with open(path, "r+b") as file:
        image = file.read()
        places = [place for place in range(0, len(image), BLOCK) if image.startswith(version(number, count), place)]
        expect(places, f"{path} lacks version {count} of block {number}")
        for place in places:
            os.pwrite(file.fileno(), version(number, count - 1), place)
        os.fsync(file.fileno())


def a_lost_write_is_an_error_alone_and_is_repaired_from_another_replica():
    with clusters.cluster(pool_bytes=(16 * MIB,) * 3) as (_, nodes):
        clusters.volume_make(nodes[0], "p0,p1", size_bytes=MIB)
        clusters.wait_healthy(nodes[0])
        for number in (3, 4):
            write(nodes[0], number, 1)
            write(nodes[0], number, 2)
            write_lose(nodes[0].pool_path, number, 2)
        write_lose(nodes[1].pool_path, 4, 2)
        expect(read(nodes[0], 3) == version(3, 2), "the version before was served")
        expect(checksums(nodes[0], "p0")["errors"] >= 1, "the lost write was not counted")
        expect(read(nodes[0], 4) is None, "a write that both disks have lost is no error")


def a_block_that_is_damaged_together_with_the_page_of_its_hash_comes_from_another_replica():
    with clusters.cluster(pool_bytes=(16 * MIB,) * 3) as (_, nodes):
        first = nodes[0]
        clusters.volume_make(first, "p0,p1", size_bytes=MIB)
        clusters.wait_healthy(first)
        fill(first)
        journal_end = 128 * 1024 + first.api.space()["journal_bytes"]  # it follows the superblocks
        expect(first.stop() == 0, "no clean stop, so no checkpoint")
        with open(first.pool_path, "r+b") as file:
            os.pwrite(file.fileno(), b"rot!", file.read().index(clusters.stored_hash(block(7)), journal_end))
        flip(first.pool_path, 7)
        first.start()
        first.oxbow("volume", "move", "db", "--to", first.name)
        expect(unreadable(first) == [], "a block is lost, although another replica has it")
        first.wait_logged("pool.page_corrupt")


def the_stored_pool_with_both_kinds_opens_whole_and_its_hashes_count():
    with harness.scratch_dir() as directory, harness.running(harness.Daemon(directory)) as daemon:
        with lzma.open(FIXTURE) as stored, open(f"{directory}/pool", "wb") as pool:
            pool.write(stored.read())
        daemon.oxbow("pool", "import", f"{directory}/pool")
        expect(checksums(daemon, "p")["stores_hashes"], "it stores no hashes")
        expect([read(daemon, n) for n in range(16)] == [version(n, 1 + n % 2) for n in range(16)], "a block has changed")
        daemon.oxbow("pool", "check", "p")
        daemon.restart()
        write_lose(f"{directory}/pool", 5, 2)
        expect(read(daemon, 5) is None, "the version before was served")


TESTS = [
    a_lost_write_is_an_error_alone_and_is_repaired_from_another_replica,
    a_block_that_is_damaged_together_with_the_page_of_its_hash_comes_from_another_replica,
    the_stored_pool_with_both_kinds_opens_whole_and_its_hashes_count,
]

if __name__ == "__main__":
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
