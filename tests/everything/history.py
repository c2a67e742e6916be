"""What a writer writes, as a function of the volume's tag and the step's number.

So any image of the volume, such as a snapshot or a restored backup, can be checked without a ledger and without knowing when it was taken.
"""
import functools
import hashlib
import random
import struct

from crc32c import with_own_crc
from harness import Broken, expect
from tearing_disk import BLOCK_BYTES, SECTOR_BYTES, SECTORS

BLOCKS, LOG_BLOCKS = 2048, 16
LOG_START = BLOCKS - LOG_BLOCKS  # each step appends a sector to this ring, and writes that whole block, as a database does
VOLUME_BYTES = BLOCKS * BLOCK_BYTES
LANES = 4  # a step writes at most one extent in each quarter of the volume, so that its writes can be in flight together
ZEROES_EVERY, REPEAT_EVERY = 13, 7  # steps
MAGIC = b"oxstable"
HEADER = struct.Struct("<8sIIQ")  # of each sector: magic, tag, block, step
NOISE = random.Random(0).randbytes(1 << 16)
ZEROES = bytes(BLOCK_BYTES)


def writes_zeroes(step):
    return step % ZEROES_EVERY == 0


def origin(step):
    """Outside the log, some steps write the bytes of the step before again. After zeroes, those are zeroes as plain data."""
    return step - 1 if step % REPEAT_EVERY == 0 and not writes_zeroes(step) else step


@functools.lru_cache(maxsize=1 << 16)
def extents(tag, step):
    """Ranges of blocks, the last of them in the log. Steps count from 1."""
    lane_blocks = LOG_START // LANES
    draws = struct.unpack("<8H", hashlib.blake2b(struct.pack("<IQ", tag, origin(step)), digest_size=16).digest())
    found = []
    for lane in range(1 + draws[0] // lane_blocks % LANES):
        first, base = draws[2 * lane] % lane_blocks, (lane + origin(step)) % LANES * lane_blocks
        count = (1, 1, 2, 4, 16, 40)[draws[2 * lane + 1] % 6]
        found.append(range(base + first, base + min(first + count, lane_blocks)))
    log = LOG_START + step // len(SECTORS) % LOG_BLOCKS
    return [*found, range(log, log + 1)]


def sectors(tag, block, step, count):
    """In odd blocks only the header changes. It ends in its own CRC32C, so all versions of such a block have the same CRC32C."""
    header = with_own_crc(HEADER.pack(MAGIC, tag, block, step))
    start = (block * 31 + (0 if block % 2 else step * 17)) % (len(NOISE) - BLOCK_BYTES)
    return b"".join(header + NOISE[start + len(header) + sector.start : start + sector.stop] for sector in SECTORS[:count])


@functools.lru_cache(maxsize=4 * BLOCKS)
def content(tag, block, step):
    """Step 0 stands for a block that was never written."""
    if block >= LOG_START and step:
        records = range(step - step % len(SECTORS), step + 1)
        return b"".join(sectors(tag, block, record, 1) for record in records).ljust(BLOCK_BYTES, b"\0")
    return ZEROES if writes_zeroes(origin(step)) else sectors(tag, block, origin(step), len(SECTORS))


def writes(tag, step):
    """Each is (extent, its data or None for a request to write zeroes)."""
    return [(extent, None if writes_zeroes(step) and extent.start < LOG_START else b"".join(content(tag, block, step) for block in extent))
            for extent in extents(tag, step)]


def describe(sector):
    magic, tag, block, step = HEADER.unpack_from(sector)
    if magic != MAGIC:
        return f"foreign bytes ({sector[:16].hex()})" if any(sector) else "zeroes"
    return f"{'' if sector in content(tag, block, step) else 'a damaged '}step {step} of tag {tag}, block {block}"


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
    """Each sector is as `sure_step` left it, or as one of `unsure_steps` that wrote it."""
    if data == content(tag, block, sure_step):
        return
    later = [step for step in unsure_steps if any(block in extent for extent in extents(tag, step))]
    for number, sector in enumerate(SECTORS):
        if not any(data[sector] == content(tag, block, step)[sector] for step in (sure_step, *later)):
            raise Broken(f"wrong data: sector {number} of block {block} of tag {tag} holds {describe(data[sector])}, "
                         f"and not one of the steps {[sure_step, *later]}")


def image_check(tag, image, unsure_ranges, oldest=0):
    """It is a state that the volume had after the step `oldest`. Returns the first and last step that it may hold only in part.

    `unsure_ranges` are the (first, last) steps that a power cut may have undone, until the writer repeated them.
    """
    expect(len(image) >= VOLUME_BYTES, f"wrong data: an image of tag {tag} has only {len(image)} bytes")
    expect(not image[VOLUME_BYTES:].strip(b"\0"), f"wrong data: an image of tag {tag} has data where it was grown")
    blocks = [image[at : at + BLOCK_BYTES] for at in range(0, VOLUME_BYTES, BLOCK_BYTES)]
    headers = (HEADER.unpack_from(image, at) for at in range(0, VOLUME_BYTES, SECTOR_BYTES))
    newest = max((step for magic, its_tag, _, step in headers if (magic, its_tag) == (MAGIC, tag)), default=0)
    # Zeroes do not name their step. A new block of the log has them too.
    first, last = newest, newest + (writes_zeroes(newest + 1) or (newest + 1) % len(SECTORS) == 0)
    for low, high in unsure_ranges:
        if low <= newest + 1 and newest <= high:
            first, last = min(first, low), max(last, high)
    first = max(first, oldest + 1)
    for block, (data, step) in enumerate(zip(blocks, state(tag, first - 1))):
        block_check(tag, block, data, step, range(first, last + 1))
    return first, last
