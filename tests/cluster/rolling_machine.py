#!/usr/bin/python3
"""A machine of rolling_test.py: a daemon and its verified writers. As a program, it serves the guest's machines over XML-RPC."""
import json
import mmap
import os
import random
import socketserver
import struct
import subprocess
import sys
import threading
import time
import xmlrpc.server
from collections.abc import Callable
from typing import Any

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import harness  # noqa: E402
from harness import MIB, expect, wait_until  # noqa: E402

AGENT_PORT = 7000
BLOCK_BYTES, BLOCKS = 4096, 256
STRIDE_BYTES = 64 * 1024
VOLUME_BYTES = BLOCKS * STRIDE_BYTES
REST_S = 0.01  # between rounds; it is the resolution of a pause


class Device:
    """A block device, past the page cache. Each block names itself and its version."""

    def __init__(self, path: str) -> None:
        self.fd = os.open(path, os.O_RDWR | os.O_DIRECT)
        self.buffer = mmap.mmap(-1, BLOCK_BYTES)

    @staticmethod
    def content(block: int, version: int) -> bytes:
        return struct.pack("<QQ", block if version else 0, version) * (BLOCK_BYTES // 16)

    def write(self, block: int, version: int) -> None:
        self.buffer[:] = self.content(block, version)
        expect(os.pwrite(self.fd, self.buffer, block * STRIDE_BYTES) == BLOCK_BYTES, "I/O error: a short write")

    def holds(self, block: int, version: int) -> bool:
        expect(os.preadv(self.fd, [self.buffer], block * STRIDE_BYTES) == BLOCK_BYTES, "I/O error: a short read")
        return self.buffer[:] == self.content(block, version)

    def flush(self) -> None:
        os.fsync(self.fd)

    def close(self) -> None:
        os.close(self.fd)


class Qemu:
    """QEMU on an NBD socket, reconnecting as the manual says. Its patterns are one byte, which follows from block and version."""
    PROMPT = b"qemu-io> "

    def __init__(self, socket: str, volume: str) -> None:
        options = f"driver=nbd,server.type=unix,server.path={socket},export={volume},reconnect-delay=60"
        self.process = subprocess.Popen(["qemu-io", "--cache", "writeback", "--image-opts", options], bufsize=0,
                                        stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        assert self.process.stdin and self.process.stdout
        self.commands, self.replies = self.process.stdin, self.process.stdout
        self.quietly("")

    def ask(self, command: str) -> str:
        if command:
            self.commands.write(f"{command}\n".encode())
        said = b""
        while not said.endswith(self.PROMPT):
            more = self.replies.read(4096)
            expect(more, f"I/O error: qemu-io has ended: {said.decode()}")
            said += more
        return said.removesuffix(self.PROMPT).decode().strip()

    def quietly(self, command: str) -> None:
        said = self.ask(command)
        expect(not said, f"I/O error: {said}")

    @staticmethod
    def words(block: int, version: int) -> str:
        return f"-q -P {1 + (block + version) % 255 if version else 0} {block * STRIDE_BYTES} {BLOCK_BYTES}"

    def write(self, block: int, version: int) -> None:
        self.quietly(f"write {self.words(block, version)}")

    def holds(self, block: int, version: int) -> bool:
        said = self.ask(f"read {self.words(block, version)}")
        expect(not said or "Pattern verification failed" in said, f"I/O error: {said}")
        return not said

    def flush(self) -> None:
        self.quietly("flush")

    def close(self) -> None:
        self.commands.close()
        self.process.wait()


class Writer(threading.Thread):
    """Each round writes a random block, and reads the next in turn. So BLOCKS rounds check the whole volume."""

    def __init__(self, disk: Device | Qemu, versions: list[int]) -> None:
        super().__init__(daemon=True)
        self.disk, self.versions = disk, versions
        self.rounds, self.longest_s, self.failure, self.is_wanted = 0, 0.0, "", True

    def timed(self, request: Callable[..., Any], *arguments: int) -> Any:
        began = time.monotonic()
        result = request(*arguments)
        took_s = time.monotonic() - began
        self.longest_s = max(self.longest_s, took_s)
        return result

    def run(self) -> None:
        try:
            while self.is_wanted:
                block = random.randrange(BLOCKS)
                self.versions[block] += 1
                self.timed(self.disk.write, block, self.versions[block])
                block = self.rounds % BLOCKS
                version = self.versions[block]
                expect(self.timed(self.disk.holds, block, version), f"wrong data: block {block} is not at version {version}")
                if self.rounds % 16 == 0:
                    self.timed(self.disk.flush)
                self.rounds += 1
                time.sleep(REST_S)
        except OSError as why:
            self.failure = f"I/O error: {why}"
        except harness.Broken as why:
            self.failure = str(why)


class Machine:
    """Arguments and results are plain data, so that it can be called through XML-RPC."""

    def __init__(self, name: str, address: str, directory: str, log: str, namespace: str) -> None:
        options = ["--node", name, "--nvme", f"tcp:{address}:4420", "--nvme-insecure", "--cluster-tls", "required", "--log-format", "json",
                   "--pool", f"{name}-1={directory}/pool,{512 * MIB}", "--ublk-links", f"{directory}/ublk"]
        self.daemon = harness.Daemon(directory, *options, namespace=namespace)
        self.daemon.log = log
        self.host_options = ["--state-dir", f"{directory}/attach", "--links", f"{directory}/links"]
        self.programs = ""
        self.keeper: subprocess.Popen[bytes] | None = None
        self.writers: dict[str, Writer] = {}

    def start(self, programs: str) -> None:
        """With the programs in that folder. The attachments service is restarted only by an upgrade."""
        is_upgrade, self.programs = programs != self.programs, programs
        self.daemon.program = f"{programs}/oxbowd"
        self.daemon.process = self.daemon.spawn()
        wait_until(self.daemon.is_ready, "readiness of oxbowd", 60, 0.05)
        if is_upgrade and self.keeper:
            self.keeper_start()

    def stop(self) -> None:
        status = self.daemon.stop()
        expect(status == 0, f"oxbowd ended with status {status} after SIGTERM")

    def restart(self, programs: str) -> None:
        self.stop()
        self.start(programs)

    def command(self, *words: str) -> list[str]:
        return [f"{self.programs}/oxbow", "-s", self.daemon.socket, *words]

    def oxbow(self, words: list[str], stdin: str = "") -> str:
        done = subprocess.run(self.command(*words), input=stdin, capture_output=True, text=True, timeout=180, check=False)
        expect(done.returncode == 0, f"oxbow {' '.join(words)}: status {done.returncode}: {done.stdout}{done.stderr}")
        return done.stdout

    def get(self, path: str) -> str:
        return json.dumps(self.daemon.api.call("GET", path))  # XML-RPC has no 64-bit integers

    def keeper_stop(self) -> None:
        if self.keeper:
            self.keeper.terminate()
            self.keeper.wait()
        self.keeper = None

    def keeper_start(self) -> None:
        self.keeper_stop()
        with open(f"{self.daemon.log}.attachments", "ab") as log:
            self.keeper = subprocess.Popen(self.command("attachment", "keep", *self.host_options), stdout=log, stderr=log)

    def writer_start(self, volume: str, transport: str, versions: list[int]) -> None:
        disk: Device | Qemu
        if transport == "nbd":
            disk = Qemu(self.daemon.nbd, volume)
        else:
            if transport == "nvme":
                self.keeper_start()
            disk = Device(self.oxbow(["attach", volume, "--exclusive", "--by", transport, *self.host_options]).strip())
        self.writers[volume] = Writer(disk, versions)
        self.writers[volume].start()

    def writer_state(self, volume: str) -> tuple[int, str]:
        return self.writers[volume].rounds, self.writers[volume].failure

    def writer_pause(self, volume: str) -> float:
        """Its longest request since the last call, in seconds."""
        writer = self.writers[volume]
        longest_s, writer.longest_s = writer.longest_s, 0.0
        return longest_s

    def writer_stop(self, volume: str) -> list[int]:
        """Returns the version of each block."""
        writer = self.writers.pop(volume)
        writer.is_wanted = False
        writer.join(60)
        expect(not writer.is_alive() and not writer.failure, f"the writer of {volume}: {writer.failure or 'a request hangs'}")
        writer.disk.close()
        if isinstance(writer.disk, Device):
            self.oxbow(["detach", volume, *self.host_options])
        return writer.versions

    def overwrite(self, volume: str) -> None:
        """A planted fault: every block changes behind the writer's back."""
        disk = self.writers[volume].disk
        if isinstance(disk, Qemu):
            subprocess.run(["qemu-io", "-f", "raw", "-c", f"write -q -z 0 {VOLUME_BYTES}", self.daemon.uri(volume)], check=True)
        else:
            os.pwrite(disk.fd, mmap.mmap(-1, VOLUME_BYTES), 0)

    def end(self) -> None:
        self.keeper_stop()
        for writer in self.writers.values():
            writer.is_wanted = False
            if isinstance(writer.disk, Qemu):
                writer.disk.process.kill()
        if self.daemon.process and self.daemon.process.poll() is None:
            self.daemon.kill()


class Agent(socketserver.ThreadingMixIn, xmlrpc.server.SimpleXMLRPCServer):
    """The method NAME.VERB is that verb of the machine NAME, and NAME.new makes it."""

    def __init__(self) -> None:
        super().__init__(("0.0.0.0", AGENT_PORT), logRequests=False, allow_none=True)
        self.machines: dict[str, Machine] = {}

    def _dispatch(self, method: str, params: Any) -> Any:
        name, verb = method.split(".")
        if verb != "new":
            return getattr(self.machines[name], verb)(*params)
        subprocess.run(["ip", "address", "replace", f"{params[0]}/24", "dev", "vec0"], check=True)
        self.machines[name] = Machine(name, params[0], f"/tmp/{name}", f"{os.environ['OUT']}/{name}.log", "")
        return None


if __name__ == "__main__":
    Agent().serve_forever()
