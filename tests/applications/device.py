"""A volume as a loop device that outlasts its daemon. Like the kernel's NVMe host, it reconnects and repeats only unanswered requests."""
import contextlib
import os
import select
import signal
import sys

import fuse_file
import nbd
from fuse_file import FSYNC, READ, WRITE
from harness import expect, run, wait_until

PATIENCE_S = 120


def connect(socket_path, export, is_new=False):
    """A new client waits while the volume is kept for a host that has died. One that reconnects must be let in at once."""
    def attempt():
        with contextlib.suppress(nbd.Error):
            handle = nbd.NBD()
            handle.set_export_name(export)
            handle.connect_unix(socket_path)
            if not (is_new and handle.is_read_only()):
                return handle
            handle.shutdown()
        return None
    return wait_until(attempt, f"connection to {export}", PATIENCE_S, every_s=0.05)


def carry_out(handle, requests):
    """All are in flight together. Returns what each has read."""
    cookies, buffers = [], [bytearray(request.length if request.kind == READ else 0) for request in requests]
    for request, buffer in zip(requests, buffers):
        if request.kind == READ:
            cookies.append(handle.aio_pread(buffer, request.offset))
        elif request.kind == WRITE:
            cookies.append(handle.aio_pwrite(request.data, request.offset, flags=nbd.CMD_FLAG_FUA * request.is_fua))
        else:
            cookies.append(handle.aio_flush())
    while handle.aio_in_flight():
        handle.poll(-1)
    for cookie in cookies:
        handle.aio_command_completed(cookie)
    return buffers


def serve(path, socket_path, export):
    """Ends at the first I/O error, and prints it."""
    folder, name = os.path.split(socket_path)
    os.chdir(folder)
    handle = connect(name, export, is_new=True)
    mount = fuse_file.Mount(path, handle.get_size())
    mark, is_mark_written = None, False
    while True:
        if sys.stdin in select.select([mount.fd, sys.stdin], [], [])[0] and not (mark := sys.stdin.readline().strip().encode()):
            return
        requests = mount.requests()
        if is_mark_written and any(request.kind == FSYNC for request in requests):
            mark, is_mark_written = None, False
            signal.raise_signal(signal.SIGSTOP)
        is_mark_written |= any(mark and mark in request.data for request in requests)
        while True:
            try:
                results = carry_out(handle, requests)
                break
            except nbd.Error as why:
                if (handle.aio_is_ready() or handle.aio_is_processing()) and why.errno != "ESHUTDOWN":
                    print(f"{why}, in one of {[(request.offset, request.length) for request in requests]}", flush=True)
                    return
                handle = connect(name, export)
        for request, data in zip(requests, results):
            mount.complete(request, data)


class Device:
    def __init__(self, node, export):
        self.server = fuse_file.Server(__name__, f"{node.directory}/volume-{export}", node.nbd, export)
        self.path = run("losetup", "--find", "--show", "--direct-io=on", "--sector-size=512", self.server.path)
        self.fd = os.open(self.path, os.O_RDONLY)
        run("losetup", "--detach", self.path)  # takes effect at the last close, however this process ends

    @contextlib.contextmanager
    def paused_before_flush(self, mark):
        """Inside, a write with `mark` in its data has been acknowledged, and the flush for it has not been sent."""
        process = self.server.process
        print(mark, file=process.stdin, flush=True)
        wait_until(lambda: os.waitid(os.P_PID, process.pid, os.WSTOPPED | os.WNOHANG), f"flush of {mark}", PATIENCE_S)
        yield
        process.send_signal(signal.SIGCONT)

    def disconnect(self):
        """Nothing more reaches the volume."""
        self.server.process.kill()
        self.server.process.wait()

    def remove(self):
        """Fails if the volume has returned an error, even one that the software above has swallowed."""
        error = self.server.remove()
        os.close(self.fd)
        expect(not error, f"I/O error: {error.strip()}")


if __name__ == "__main__":
    serve(*sys.argv[1:])
