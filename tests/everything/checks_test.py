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
from everything import faults, growth, history, rounds  # noqa: E402
from everything.history import BLOCK_BYTES, BLOCKS  # noqa: E402
from everything.writer import Nbd, Writer  # noqa: E402
from harness import MIB, Broken, expect  # noqa: E402

TAG = 7


@contextlib.contextmanager
def failing(words):
    try:
        yield
    except Broken as why:
        expect(words in str(why), f"it failed, but not for {words}: {why}")
        print(f"    caught: {str(why).splitlines()[0][:150]}", flush=True)
        return
    raise Broken(f"the check passed in spite of {words}")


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


def steady_growth_is_told_from_noise_and_from_warming_up():
    rng = random.Random(1)
    noise = [rng.randrange(40) for _ in range(100)]
    expect(growth.keeps_growing([i + n for i, n in enumerate(noise)], 2), "a leak under noise was missed")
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
        nbd, secret = world.volumes[3:]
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
                                steady_growth_is_told_from_noise_and_from_warming_up], sys.argv[1:]))
