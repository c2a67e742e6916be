"""What a writer writes, as a function of the volume's tag and the step's number.

So any image of the volume, such as a snapshot or a restored backup, can be checked without a ledger and without knowing when it was taken.
"""
import functools
import hashlib
import random
import struct

from harness import Broken, expect

BLOCK_BYTES, BLOCKS = 4096, 2048
VOLUME_BYTES = BLOCKS * BLOCK_BYTES
LANES = 4  # a step writes at most one extent in each quarter of the volume, so that its writes can be in flight together
ZEROES_EVERY = 13  # steps
MAGIC = b"oxstable"
HEADER = struct.Struct("<8sIIQ")  # magic, tag, block, step
NOISE = random.Random(0).randbytes(1 << 16)
ZEROES = bytes(BLOCK_BYTES)


def writes_zeroes(step):
    return step % ZEROES_EVERY == 0


@functools.lru_cache(maxsize=1 << 16)
def extents(tag, step):
    """Ranges of blocks. Steps count from 1."""
    lane_blocks = BLOCKS // LANES
    draws = struct.unpack("<8H", hashlib.blake2b(struct.pack("<IQ", tag, step), digest_size=16).digest())
    found = []
    for lane in range(1 + draws[0] // lane_blocks % LANES):
        first, base = draws[2 * lane] % lane_blocks, (lane + step) % LANES * lane_blocks
        count = (1, 1, 2, 4, 16, 40)[draws[2 * lane + 1] % 6]
        found.append(range(base + first, base + min(first + count, lane_blocks)))
    return found


def content(tag, block, step):
    """Step 0 stands for a block that was never written."""
    if writes_zeroes(step):
        return ZEROES
    start = (block * 31 + step * 17) % (len(NOISE) - BLOCK_BYTES)
    return HEADER.pack(MAGIC, tag, block, step) + NOISE[start : start + BLOCK_BYTES - HEADER.size]


def describe(data):
    magic, tag, block, step = HEADER.unpack_from(data)
    if magic != MAGIC:
        return "zeroes" if data == ZEROES else f"foreign bytes ({data[:16].hex()})"
    return f"{'' if data == content(tag, block, step) else 'a damaged '}step {step} of tag {tag}, block {block}"


def state(tag, last):
    """For each block, the step that wrote it last."""
    steps, unknown = [0] * BLOCKS, BLOCKS
    for step in range(last, 0, -1):
        for extent in extents(tag, step):
            for block in extent:
                if not steps[block]:
                    steps[block] = step
                    unknown -= 1
        if not unknown:
            break
    return steps


def block_check(tag, block, data, sure_step, unsure_steps):
    """It is as `sure_step` left it, or as one of `unsure_steps` that wrote it."""
    if data == content(tag, block, sure_step):
        return
    later = [step for step in unsure_steps if any(block in extent for extent in extents(tag, step))]
    if not any(data == content(tag, block, step) for step in later):
        raise Broken(f"wrong data: block {block} of tag {tag} holds {describe(data)}, and not one of the steps {[sure_step, *later]}")


def image_check(tag, image, unsure_ranges, oldest=0):
    """It is a state that the volume had after the step `oldest`. Returns the first and last step that it may hold only in part.

    `unsure_ranges` are the (first, last) steps that a power cut may have undone, until the writer repeated them.
    """
    expect(len(image) >= VOLUME_BYTES, f"wrong data: an image of tag {tag} has only {len(image)} bytes")
    expect(not image[VOLUME_BYTES:].strip(b"\0"), f"wrong data: an image of tag {tag} has data where it was grown")
    blocks = [image[at : at + BLOCK_BYTES] for at in range(0, VOLUME_BYTES, BLOCK_BYTES)]
    newest = max((step for magic, its_tag, _, step in map(HEADER.unpack_from, blocks) if (magic, its_tag) == (MAGIC, tag)), default=0)
    first, last = newest, newest + writes_zeroes(newest + 1)  # zeroes do not name their step
    for low, high in unsure_ranges:
        if low <= newest + 1 and newest <= high:
            first, last = min(first, low), max(last, high)
    first = max(first, oldest + 1)
    for block, (data, step) in enumerate(zip(blocks, state(tag, first - 1))):
        block_check(tag, block, data, step, range(first, last + 1))
    return first, last
