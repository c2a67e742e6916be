#!/usr/bin/python3
"""Each check of the stability run fails when its fault is planted.

    tests/everything/checks_test.py [NAME ...]      those without a cluster
    tests/everything/checks_test.py --cluster       the others; needs root and the guest kernel
"""
import contextlib
import os
import random
import sys

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import harness  # noqa: E402
from crc32c import crc32c  # noqa: E402
from everything import faults, growth, history, rounds  # noqa: E402
from everything.history import BLOCK_BYTES, BLOCKS, SECTOR_BYTES  # noqa: E402
from everything.writer import Nbd, Writer  # noqa: E402
from harness import MIB, expect, failing  # noqa: E402

TAG = 7


class Memory:
    """A disk."""

    def __init__(self):
        self.image = bytearray(history.VOLUME_BYTES)

    def read(self, extent):
        return bytes(self.image[extent.start * BLOCK_BYTES : extent.stop * BLOCK_BYTES])

    def write(self, parts):
        for extent, data in parts:
            self.image[extent.start * BLOCK_BYTES : extent.stop * BLOCK_BYTES] = data or bytes(len(extent) * BLOCK_BYTES)

    def flush(self):
        pass


def written(steps, writer=None):
    writer = writer or Writer(Memory(), TAG, 0)
    for _ in range(steps):
        writer.step()
    return writer


def an_image_must_be_one_state_of_its_volume():
    writer = written(98)
    early = bytes(writer.disk.image)
    late = bytes(written(2, writer).disk.image)
    expect(history.image_check(TAG, late, []) == (100, 100), "the image's step was not found")
    expect(history.image_check(TAG, late + bytes(MIB), [], oldest=100) == (101, 100), "a grown image was not accepted")
    extent = history.extents(TAG, 99)[0]
    start, stop = extent.start * BLOCK_BYTES, extent.stop * BLOCK_BYTES
    lost = late[:start] + early[start:stop] + late[stop:]
    flipped = late[:-1] + bytes([late[-1] ^ 1])
    for image, oldest in ((lost, 0), (flipped, 0), (late + b"x", 0), (late[:-1], 0), (early, 99), (bytes(len(late)), 1)):
        with failing("wrong data"):
            history.image_check(TAG, image, [], oldest)
    with failing("wrong data"):
        history.image_check(TAG + 1, late, [])
    expect(history.image_check(TAG, lost, [[97, 100]]) == (97, 100), "a write that a power cut may have undone was required")


def a_writer_excuses_only_unflushed_writes_and_only_after_a_power_cut():
    def after_losing(kept_steps, may_have_lost_cache):
        writer = written(kept_steps)
        kept = bytearray(writer.disk.image)
        written(100 - kept_steps, writer)
        writer.disk.image, writer.may_have_lost_cache = kept, may_have_lost_cache
        written(BLOCKS // 16, writer)

    after_losing(96, may_have_lost_cache=True)
    with failing("wrong data"):
        after_losing(99, may_have_lost_cache=False)
    with failing("wrong data"):
        after_losing(95, may_have_lost_cache=True)


def the_history_has_what_real_software_writes():
    old, new = (history.content(TAG, 1, step) for step in (1, 2))
    expect(old != new and crc32c(old) == crc32c(new), "no block has the same CRC32C in every version")
    writer, log_offset = written(history.REPEAT_EVERY - 1), history.LOG_START * BLOCK_BYTES
    before, after = bytes(writer.disk.image), written(1, writer).disk.image
    changed = [at for at in range(0, len(after), SECTOR_BYTES) if not before.startswith(after[at : at + SECTOR_BYTES], at)]
    expect(changed == [log_offset + history.REPEAT_EVERY * SECTOR_BYTES], f"a repeat did not change just a sector of the log: {changed}")


def only_a_block_that_was_being_written_may_be_torn_and_only_between_sectors():
    block = history.extents(TAG, 100)[0].start
    old, new = (history.content(TAG, block, step) for step in (1, 100))
    torn = old[:SECTOR_BYTES] + new[SECTOR_BYTES:]
    history.block_check(TAG, block, torn, 1, [100])
    for data, sure_step, unsure_steps in ((torn, 100, []), (torn, 2, [100]), (old[:20] + new[20:], 1, [100])):
        with failing("wrong data"):
            history.block_check(TAG, block, data, sure_step, unsure_steps)
    log = history.extents(TAG, 100)[-1].start
    with failing("wrong data"):
        history.block_check(TAG, log, bytes(SECTOR_BYTES) + history.content(TAG, log, 100)[SECTOR_BYTES:], 99, [100])


def steady_growth_is_told_from_noise_and_from_warming_up():
    rng = random.Random(1)
    noise = [rng.randrange(40) for _ in range(100)]
    expect(growth.keeps_growing([i + n for i, n in enumerate(noise)], 2), "a leak under noise was missed")
    expect(not growth.keeps_growing([{30: 46, 60: 59, 90: 68}.get(i, 78) for i in range(100)], 2), "three dips were taken for a leak")
    expect(not growth.keeps_growing([min(i, 30) * 10 + n for i, n in enumerate(noise)], 8), "a cache that fills was taken for a leak")
    leak = [i * MIB // 10 + rng.choice((0, 0, 2, 4)) * MIB for i in range(100)]
    expect(growth.memory_keeps_growing(leak), "a leak of memory was missed")
    expect(not growth.memory_keeps_growing([min(i, 76) * MIB // 4 for i in range(100)]), "memory that levelled off was taken for a leak")


def each_planted_fault_fails_a_real_cluster():
    with rounds.running(seed=0, limit_s=3600) as run, contextlib.ExitStack() as stack:
        world, rng = run.world, random.Random(0)
        run.settle()

        with failing("status --check passes"):
            world.wait(lambda: run.candour_check(faults.Fault("a fault that did nothing"), world.servers), "verdict")

        world.oxbow("volume", "create", "leak", "--size", "1M", on=world.far)
        with failing("keeps growing: descriptors (far)"):
            for _ in range(growth.SAMPLES_MIN):
                for _ in range(2):
                    stack.enter_context(Nbd(world.far.uri("leak")).connected())
                run.monitor.sample()
            run.monitor.growth_check()

        for name in ("snap", "save", "scrub"):
            world.oxbow("schedule", "pause", name)
        nbd, secret = world.volumes[-2:]
        for key in world.s3.keys(world.bucket):
            if nbd.id in key and "pack" in key:
                data = world.s3.get(world.bucket, key)
                world.s3.put(world.bucket, key, bytes(byte ^ 1 for byte in data))
        with failing("does not restore"):
            run.restore_check(nbd, "first")

        with failing("unexplained I/O error on nvme:"):
            world.oxbow("lease", "revoke", "nvme", "--yes")
            world.wait(lambda: False, "error")
        world.volumes.remove(world.volumes[1])

        with failing("wrong data"):
            block = rng.randrange(BLOCKS)
            Nbd(secret.host.uri(secret.id)).write([(range(block, block + 1), b"x" * BLOCK_BYTES)])
            world.wait(lambda: False, "wrong data")
        world.volumes.remove(secret)

        with failing("ended with status"):
            world.servers[0].process.kill()
            world.wait(lambda: False, "crash")
        world.servers[0].daemon_start()


if __name__ == "__main__":
    if sys.argv[1:] == ["--cluster"]:
        rounds.isolate()
        sys.exit(harness.run_tests([each_planted_fault_fails_a_real_cluster], []))
    sys.exit(harness.run_tests([an_image_must_be_one_state_of_its_volume, a_writer_excuses_only_unflushed_writes_and_only_after_a_power_cut,
                                the_history_has_what_real_software_writes,
                                only_a_block_that_was_being_written_may_be_torn_and_only_between_sectors,
                                steady_growth_is_told_from_noise_and_from_warming_up], sys.argv[1:]))
