"""A disk with a volatile write cache and 512-byte sectors, whose power can be cut. Needs root and FUSE.

It keeps the promises of a disk and no others: what a completed flush or FUA write covers is never lost, and a sector is never torn.
"""
import json
import os
import random
import select
import sys
import uuid

import fuse_file
from fuse_file import FSYNC, READ, WRITE

SECTOR_BYTES, BLOCK_BYTES = 512, 4096
SECTORS = [slice(at, at + SECTOR_BYTES) for at in range(0, BLOCK_BYTES, SECTOR_BYTES)]
# Give it to mkfs. A block that holds it is stored whole or not at all, because the file systems need that of any disk: ext4's superblock
# has one checksum over two sectors, and XFS takes a metadata block for up to date if its first sector is.
FILE_SYSTEM_ID = uuid.UUID("6f78626f-772d-4e6f-b42d-746f726e2121")


def changed_sectors(old, new):
    return [sector for sector in SECTORS if old[sector] != new[sector]]


def after_power_cut(versions, share, rng):
    """What is left of a block whose first version is durable."""
    block = bytearray(versions[0])
    if share is not None:
        changed = changed_sectors(versions[0], versions[-1])
        for sector in changed[: int(len(changed) * share)]:
            block[sector] = versions[-1][sector]
    elif rng.random() < 0.1 or FILE_SYSTEM_ID.bytes in versions[-1]:
        block = rng.choice(versions)
    else:
        for sector in SECTORS:
            block[sector] = rng.choice(versions)[sector]
    return block


class Medium:
    """The server. The image has the latest data, and `earlier` what a power cut may bring back."""

    def __init__(self, path, image):
        self.image = os.open(image, os.O_RDWR)
        self.mount = fuse_file.Mount(path, os.fstat(self.image).st_size)
        self.power_on()

    def power_on(self):
        self.earlier = {}  # by a block's offset: its durable version, then those that were overwritten in the cache
        self.is_on, self.trigger, self.is_stalled, self.held = True, None, False, []

    def stall_at(self, sectors, mark):
        self.trigger = sectors, mark.encode()

    def has_stalled(self):
        return self.is_stalled

    def power_cut(self, seed, share):
        rng, torn = random.Random(seed), 0
        for offset, earlier in self.earlier.items():
            versions = [*earlier, os.pread(self.image, BLOCK_BYTES, offset)]
            block = after_power_cut(versions, share, rng)
            os.pwrite(self.image, block, offset)
            torn += block not in versions
        for request in self.held:
            self.mount.fail(request)
        self.is_on, self.earlier, self.held = False, {}, []
        return torn

    def write(self, request):
        start, end = request.offset, request.offset + request.length
        old = {at: bytearray(os.pread(self.image, BLOCK_BYTES, at)) for at in range(start - start % BLOCK_BYTES, end, BLOCK_BYTES)}
        os.pwrite(self.image, request.data, start)
        if self.trigger and not self.is_stalled:
            sectors, mark = self.trigger
            new = {at: os.pread(self.image, BLOCK_BYTES, at) for at in old}
            self.is_stalled = any(mark in new[at] and len(changed_sectors(old[at], new[at])) >= sectors for at in old)
        for at, block in old.items():
            if request.is_fua and not self.is_stalled:
                low, high = max(start, at), min(end, at + BLOCK_BYTES)
                for version in self.earlier.get(at, ()):
                    version[low - at : high - at] = request.data[low - start : high - start]
            else:
                self.earlier.setdefault(at, []).append(block)

    def handle(self, request):
        if not self.is_on:
            return self.mount.fail(request)
        if request.kind == READ:
            return self.mount.complete(request, os.pread(self.image, request.length, request.offset))
        if request.kind == WRITE:
            self.write(request)
        if self.is_stalled and (request.kind == FSYNC or request.is_fua):
            return self.held.append(request)
        if request.kind == FSYNC:
            self.earlier.clear()
        return self.mount.complete(request)

    def serve(self):
        while True:
            if sys.stdin in select.select([self.mount.fd, sys.stdin], [], [])[0]:
                if not (line := sys.stdin.readline()):
                    return
                method, *arguments = json.loads(line)
                print(json.dumps(getattr(self, method)(*arguments)), flush=True)
            for request in self.mount.requests():
                self.handle(request)


class Disk(fuse_file.Server):
    """The file `path`. Its data is in the file `image`, which outlasts it."""

    def __init__(self, path, size_bytes):
        self.image = f"{path}.image"
        with open(self.image, "wb") as file:
            file.truncate(size_bytes)
        super().__init__(__name__, path, self.image)

    def call(self, *words):
        print(json.dumps(words), file=self.process.stdin, flush=True)
        return json.loads(self.process.stdout.readline())

    def stall_at(self, sectors, mark=""):
        """Aims a power cut. Once a write changes so many sectors of a block that has `mark`, no flush or FUA write completes."""
        self.call("stall_at", sectors, mark)

    def has_stalled(self):
        return self.call("has_stalled")

    def power_cut(self, seed=0, share=None):
        """Each cached block keeps that first share of its changed sectors, or else any. Returns how many blocks are torn."""
        return self.call("power_cut", seed, share)

    def power_on(self):
        self.call("power_on")


if __name__ == "__main__":
    Medium(*sys.argv[1:]).serve()
