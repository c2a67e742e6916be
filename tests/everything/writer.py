"""A client that writes a volume's history, and reads every block back before it overwrites it."""
import contextlib
import errno
import fcntl
import mmap
import os
import struct
import threading
import time

import nbd
from everything import history
from everything.history import BLOCK_BYTES, BLOCKS
from harness import Broken

BLKZEROOUT = 0x127F
FLUSH_EVERY = 8  # steps
SWEEP_BLOCKS = 64  # read at each step besides, in turn
PASS_STEPS = BLOCKS // SWEEP_BLOCKS
RETRY_S = 0.25


class Device:
    """A block device, past the page cache."""

    def __init__(self, path):
        self.fd = os.open(path, os.O_RDWR | os.O_DIRECT)
        self.buffer = memoryview(mmap.mmap(-1, 64 * BLOCK_BYTES))

    def read(self, extent):
        part = self.buffer[: len(extent) * BLOCK_BYTES]
        if os.preadv(self.fd, [part], extent.start * BLOCK_BYTES) != len(part):
            raise OSError(errno.EIO, "a short read")
        return bytes(part)

    def write(self, parts):
        """Each is (extent, its data or None for zeroes)."""
        for extent, data in parts:
            if data is None:
                fcntl.ioctl(self.fd, BLKZEROOUT, struct.pack("QQ", extent.start * BLOCK_BYTES, len(extent) * BLOCK_BYTES))
                continue
            self.buffer[: len(data)] = data
            if os.pwrite(self.fd, self.buffer[: len(data)], extent.start * BLOCK_BYTES) != len(data):
                raise OSError(errno.EIO, "a short write")

    def flush(self):
        os.fsync(self.fd)

    def close(self):
        os.close(self.fd)


class Nbd:
    """An NBD export. After a lost connection, which is ENOTCONN, the next request connects again."""

    def __init__(self, uri):
        self.uri, self.handle = uri, None

    @contextlib.contextmanager
    def connected(self):
        try:
            if not self.handle:
                self.handle = nbd.NBD()
                self.handle.connect_uri(self.uri)
            yield self.handle
        except nbd.Error as why:
            if self.handle.aio_is_ready() or self.handle.aio_is_processing():
                raise OSError(why.errnum, why.string) from None
            self.handle = None
            raise OSError(errno.ENOTCONN, why.string) from None

    def read(self, extent):
        with self.connected() as handle:
            return bytes(handle.pread(len(extent) * BLOCK_BYTES, extent.start * BLOCK_BYTES))

    def read_all(self):
        with self.connected() as handle:
            size, piece = handle.get_size(), 1 << 20
            return b"".join(handle.pread(min(piece, size - at), at) for at in range(0, size, piece))

    def write(self, parts):
        """All are in flight together."""
        with self.connected() as handle:
            cookies = [
                handle.aio_zero(len(extent) * BLOCK_BYTES, extent.start * BLOCK_BYTES)
                if data is None
                else handle.aio_pwrite(data, extent.start * BLOCK_BYTES)
                for extent, data in parts
            ]
            while handle.aio_in_flight():
                handle.poll(-1)
            for cookie in cookies:
                handle.aio_command_completed(cookie)

    def flush(self):
        with self.connected() as handle:
            handle.flush()

    def close(self):
        if self.handle:
            with contextlib.suppress(nbd.Error):
                self.handle.shutdown()
        self.handle = None


class Writer(threading.Thread):
    """Wrong data ends it. An error is noted for the caller to judge, and the step is repeated."""

    def __init__(self, disk, tag, rest_s, first=1, last=0):
        """The volume holds the steps before `first`, and any part of those up to `last`."""
        super().__init__(daemon=True)
        self.disk, self.tag, self.rest_s = disk, tag, rest_s
        self.acknowledged = self.flushed = first - 1
        self.sent = last
        self.steps = history.state(tag, self.acknowledged)
        self.done = 0  # steps, repeated ones too
        self.errors, self.unsure_ranges, self.failure, self.longest_s = [], [], "", 0.0
        self.is_wanted = True  # else it ends after its next flush
        self.is_abandoned = self.may_have_lost_cache = False
        self.disk_renew = None  # after a salvage: called at the next error, for another disk
        self.lock = threading.Lock()

    def report(self):
        """Errors and the longest step are those since the last report."""
        with self.lock:
            errors, self.errors = self.errors, []
            longest_s, self.longest_s = self.longest_s, 0.0
        return {"flushed": self.flushed, "done": self.done, "errors": errors, "longest_s": longest_s,
                "failure": self.failure, "unsure_ranges": list(self.unsure_ranges)}

    def read_back(self, extent):
        data = self.disk.read(extent)
        for at, block in enumerate(extent):
            history.block_check(self.tag, block, data[at * BLOCK_BYTES : (at + 1) * BLOCK_BYTES], self.steps[block],
                                range(self.acknowledged + 1, self.sent + 1))

    def step(self):
        """Returns nothing, or the request that failed and why."""
        if self.may_have_lost_cache:
            self.may_have_lost_cache = False
            self.unsure_ranges.append([self.flushed + 1, self.sent])
            self.acknowledged, self.steps = self.flushed, history.state(self.tag, self.flushed)
        step, request = self.acknowledged + 1, "read"
        extents, swept = history.extents(self.tag, step), self.done % PASS_STEPS * SWEEP_BLOCKS
        try:
            for extent in (*extents, range(swept, swept + SWEEP_BLOCKS)):
                self.read_back(extent)
            request, self.sent = "write", max(self.sent, step)
            self.disk.write(history.writes(self.tag, step))
            for extent in extents:
                self.steps[extent.start : extent.stop] = [step] * len(extent)
            self.acknowledged = step
            self.done += 1
            if step % FLUSH_EVERY == 0 or not self.is_wanted:
                request = "flush"
                self.disk.flush()
                self.flushed = step
        except OSError as why:
            return request, why
        return None

    def run(self):
        try:
            while not self.is_abandoned and (self.is_wanted or self.flushed < self.sent):
                began = time.monotonic()
                failed = self.step()
                with self.lock:
                    self.longest_s = max(self.longest_s, time.monotonic() - began)
                    if failed:
                        request, why = failed
                        self.errors.append([request, errno.errorcode.get(why.errno, "none"), str(why)])
                        if request == "flush" and why.errno != errno.ENOTCONN:
                            self.may_have_lost_cache = True
                if failed and self.disk_renew:
                    self.disk.close()
                    self.disk, self.disk_renew = self.disk_renew(), None
                time.sleep(RETRY_S if failed else self.rest_s)
            self.disk.close()
        except Broken as why:
            self.failure = str(why)
