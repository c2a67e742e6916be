"""One file that a process of its own serves through /dev/fuse. Needs root."""
import contextlib
import ctypes
import errno
import os
import pathlib
import struct
import subprocess
import sys
from typing import NamedTuple

from harness import MIB, expect

# From linux/fuse.h, protocol 7.31.
FORGET, GETATTR, SETATTR, OPEN, READ, WRITE, STATFS, RELEASE, FSYNC = 2, 3, 4, 14, 15, 16, 17, 18, 20
INIT, INTERRUPT, BATCH_FORGET = 26, 36, 42
BIG_WRITES, ASYNC_DIO, MAX_PAGES, FOPEN_DIRECT_IO = 1 << 5, 1 << 15, 1 << 22, 1
WRITE_DATA_OFFSET = 80
CLONE_NEWNS, MS_REC, MS_PRIVATE, MNT_DETACH = 0x20000, 1 << 14, 1 << 18, 2
LIBC = ctypes.CDLL(None, use_errno=True)


def system_call(name, *arguments):
    if getattr(LIBC, name)(*arguments) != 0:
        raise OSError(ctypes.get_errno(), f"{name}: {os.strerror(ctypes.get_errno())}")


class Request(NamedTuple):
    id: int
    kind: int  # READ, WRITE or FSYNC
    offset: int = 0
    length: int = 0
    data: bytes = b""
    is_fua: bool = False


class Mount:
    """The server's side. Open all other files first: afterwards the process has no mounts."""

    def __init__(self, path, size_bytes):
        self.fd, self.buffer = os.open("/dev/fuse", os.O_RDWR | os.O_NONBLOCK), memoryview(bytearray(2 * MIB))
        attributes = struct.pack("<Q8x3Q36x2I12xI4x", 3600, 1, size_bytes, size_bytes // 512, 0o100600, 1, 4096)
        self.fixed_answers = {
            INIT: struct.pack("<4I2H2IH34x", 7, 31, 0, BIG_WRITES | ASYNC_DIO | MAX_PAGES, 256, 200, MIB, 1, 256),
            GETATTR: attributes, SETATTR: attributes, OPEN: struct.pack("<QI4x", 0, FOPEN_DIRECT_IO), RELEASE: b"",
            STATFS: struct.pack("<5Q3I28x", 1 << 26, 1 << 25, 1 << 25, 0, 0, 4096, 255, 4096),
        }
        system_call("mount", b"test", path.encode(), b"fuse", 0, f"fd={self.fd},rootmode=100000,user_id=0,group_id=0".encode())
        # The last process of a mount namespace unmounts it. If that were this one, a file system on its file would wait for it for ever.
        system_call("unshare", CLONE_NEWNS)
        system_call("mount", None, b"/", None, MS_REC | MS_PRIVATE, None)
        system_call("umount2", b"/", MNT_DETACH)
        print("ready", flush=True)

    def requests(self):
        """Those that are waiting now. The process ends when the file has been unmounted."""
        found = []
        while True:
            try:
                os.readv(self.fd, [self.buffer])
            except BlockingIOError:
                return found
            except OSError as why:
                sys.exit(0 if why.errno == errno.ENODEV else why)
            kind, number, offset, length, flags = struct.unpack_from("<4xIQ32xQI12xI", self.buffer)
            if kind == WRITE:
                data = bytes(self.buffer[WRITE_DATA_OFFSET : WRITE_DATA_OFFSET + length])
                found.append(Request(number, kind, offset, length, data, bool(flags & os.O_DSYNC)))
            elif kind == READ:
                found.append(Request(number, kind, offset, length))
            elif kind == FSYNC:
                found.append(Request(number, kind))
            elif kind in self.fixed_answers:
                self.send(number, 0, self.fixed_answers[kind])
            elif kind not in (FORGET, BATCH_FORGET, INTERRUPT):
                self.send(number, errno.ENOSYS, b"")

    def send(self, number, error, body):
        with contextlib.suppress(FileNotFoundError):  # the kernel has given the request up
            os.writev(self.fd, [struct.pack("<IiQ", 16 + len(body), -error, number), body])

    def complete(self, request, data=b""):
        self.send(request.id, 0, struct.pack("<I4x", request.length) if request.kind == WRITE else data)

    def fail(self, request):
        self.send(request.id, errno.EIO, b"")


class Server:
    """The test's side. Runs `module` as a program, which makes a Mount of its first argument."""

    def __init__(self, module, path, *arguments):
        self.path = path
        pathlib.Path(path).touch()
        self.process = subprocess.Popen([sys.executable, "-B", "-m", module, path, *arguments], stdin=subprocess.PIPE,
                                        stdout=subprocess.PIPE, text=True, cwd=os.path.dirname(os.path.abspath(__file__)))
        expect(self.process.stdout.readline() == "ready\n", f"{module} does not serve {path}")

    def remove(self):
        """Requests fail from now on. Returns what else the process has printed."""
        self.process.kill()
        printed = self.process.communicate()[0]
        system_call("umount2", self.path.encode(), MNT_DETACH)
        os.unlink(self.path)
        return printed
