"""The machines of the stability run: servers with disks that can lose power, and a guest kernel for the kernel's clients.

Run as a program, it is the guest's agent.
"""
import contextlib
import fcntl
import itertools
import os
import pathlib
import shutil
import signal
import socket
import socketserver
import struct
import subprocess
import sys
import xmlrpc.client
import xmlrpc.server

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import guest  # noqa: E402
import harness  # noqa: E402
from everything.writer import Device, Writer  # noqa: E402
from guest import ip  # noqa: E402
from harness import MIB, expect, run, wait_until  # noqa: E402
from namespaces import Boot  # noqa: E402
from tearing_disk import FILE_SYSTEM_ID, Disk  # noqa: E402

GUEST, AGENT_PORT = "10.0.2.15", 7000
FILE_SYSTEM_BYTES, POOL_BYTES = 1536 * MIB, 512 * MIB
FS_IOC_SHUTDOWN, WITHOUT_LOG_FLUSH = 0x8004587D, 2
COMMAND_LIMIT_S = 240
ETCD_STOP_S = 10  # TimeoutStopSec of its unit, in etcd_host.c


class Host(harness.Daemon):
    """`shared` has the programs and the master key, and gets the log."""

    def __init__(self, shared, directory, name, address):
        super().__init__(directory, "--node", name, "--master-key-file", f"{shared}/master.key", program=f"{shared}/oxbowd")
        self.shared, self.name, self.address, self.log = shared, name, address, f"{shared}/{name}.log"

    def command(self, words, stdin=""):
        """[status, output, errors]"""
        try:
            done = subprocess.run([*self.wrapper(), f"{self.shared}/oxbow", "-s", self.socket, *words], input=stdin, capture_output=True,
                                  text=True, check=False, timeout=COMMAND_LIMIT_S)
        except subprocess.TimeoutExpired:
            raise harness.Broken(f"stuck: oxbow {' '.join(words)} on {self.name} has run for {COMMAND_LIMIT_S} s") from None
        return [done.returncode, done.stdout, done.stderr]

    def daemon_start(self):
        """Does not wait, because another fault may keep it from becoming ready."""
        self.process = self.spawn()

    def daemon_kill(self):
        process, self.process = self.process, None
        process.kill()
        process.wait()

    def daemon_stop(self):
        process, self.process = self.process, None
        process.terminate()
        expect(process.wait(120) == 0, f"oxbowd on {self.name} ended with status {process.returncode} after SIGTERM")

    def daemon_pause(self, is_paused):
        self.process.send_signal(signal.SIGSTOP if is_paused else signal.SIGCONT)

    def crash(self):
        """How the daemon ended, if nobody ended it."""
        process = self.process
        status = process.poll() if process else None
        return f"oxbowd on {self.name} ended with status {status}" if status is not None and process is self.process else ""


class Server(Host):
    """It has a network, a boot id, a /dev/shm and an ext4 of its own. Its pool is a file there, or a loop device over one.

    A power cut shuts that file system down and tears what its drive has cached. So whatever was not synced is lost, wholly or in part.
    """

    numbers = itertools.count(16)

    def __init__(self, shared, name, has_block_device, started_by=()):
        super().__init__(shared, f"{shared}/{name}", name, f"10.0.2.{next(self.numbers)}")
        self.drive, self.disk, self.device = Disk(f"{shared}/{name}.ext4", FILE_SYSTEM_BYTES), f"{self.directory}/disk", None
        self.pool_path = f"{shared}/{name}.device" if has_block_device else self.disk
        self.boot, self.started_by = None, started_by
        ip("netns", "add", name)
        ip("link", "add", f"to-{name}", "master", "bridge0", "type", "veth", "peer", "name", "eth0", "netns", name)
        ip("-n", name, "address", "add", f"{self.address}/24", "dev", "eth0")
        ip("-n", name, "link", "set", "eth0", "up")
        ip("-n", name, "link", "set", "lo", "up")
        run("mkfs.ext4", "-q", "-m", "0", "-b", "4096", "-E", "lazy_itable_init=0", "-N", "4096", "-U", str(FILE_SYSTEM_ID),
            self.drive.image)
        self.power_on()

    def wrapper(self):
        boot = self.boot  # another thread may cut the power
        return ["ip", "netns", "exec", self.name, *boot.wrapper(), *self.started_by] if boot else ["false"]

    def command(self, words, stdin=""):
        return super().command(words, stdin) if self.boot else [3, "", "the machine is off"]

    def power_on(self):
        self.drive.power_on()
        drive = run("losetup", "--find", "--show", "--direct-io=on", self.drive.path)  # which keeps many requests in flight
        run("mount", "-t", "ext4", drive, self.directory)
        run("losetup", "--detach", drive)
        if self.pool_path != self.disk:
            if not os.path.exists(self.disk):
                run("truncate", "--size", str(POOL_BYTES), self.disk)
                run("sync", "--file-system", self.disk)
            path = run("losetup", "--find", "--show", self.disk)
            self.device = os.open(path, os.O_RDONLY)
            run("losetup", "--detach", path)  # takes effect at the last close, however this process ends
            os.symlink(path, self.pool_path)
        self.boot = Boot()
        ip("link", "set", f"to-{self.name}", "up")
        self.daemon_start()

    def pids(self, program=None):
        """Everything in its network namespace was started by this run."""
        found = []
        for pid in run("ip", "netns", "pids", self.name).split():
            with contextlib.suppress(OSError):
                if program in (None, pathlib.Path(f"/proc/{pid}/comm").read_text().strip()):
                    found.append(int(pid))
        return found

    def signal(self, number, program=None):
        pids = self.pids(program)
        for pid in pids:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, number)
        return pids

    def halt(self):
        """The instant of a power cut."""
        ip("link", "set", f"to-{self.name}", "down")
        self.signal(signal.SIGSTOP)

    def power_cut(self, seed=0):
        """Returns how many blocks are torn."""
        self.halt()
        process, self.process, boot, self.boot = self.process, None, self.boot, None
        root = os.open(self.directory, os.O_RDONLY)
        torn = self.drive.power_cut(seed)
        fcntl.ioctl(root, FS_IOC_SHUTDOWN, struct.pack("I", WITHOUT_LOG_FLUSH))
        os.close(root)
        wait_until(lambda: not self.signal(signal.SIGKILL), f"end of all processes of {self.name}", 60, 0.05)
        if process:
            process.wait()
        if self.device is not None:
            os.unlink(self.pool_path)
            os.close(self.device)
            self.device = None
        wait_until(lambda: subprocess.run(["umount", self.directory], capture_output=True, check=False).returncode == 0,
                   f"release of the file system of {self.name}", 60, 0.1)
        run("ip", "netns", "exec", self.name, "ss", "--kill", "--tcp", "--all")  # the dead machine's sockets would say goodbye
        shutil.rmtree(boot.folder)
        return torn

    def shut_down(self):
        self.daemon_stop()
        self.signal(signal.SIGTERM, "etcd")
        # etcd can hang in its shutdown (etcd-io/etcd#11208). systemd then kills it.
        with contextlib.suppress(harness.Broken):
            wait_until(lambda: not self.pids("etcd"), f"end of etcd on {self.name}", ETCD_STOP_S, 0.1)
        wait_until(lambda: not self.signal(signal.SIGKILL, "etcd"), f"end of the killed etcd on {self.name}", 120, 0.1)
        run("sync", "--file-system", self.directory)
        self.power_cut()

    def scrap(self):
        """It is off."""
        ip("link", "del", f"to-{self.name}")
        ip("netns", "del", self.name)
        self.drive.remove()
        os.unlink(self.drive.image)

    def nft(self, rules):
        run("ip", "netns", "exec", self.name, "nft", "-f", "-", input=rules)


class GuestHost(Host):
    """A node without a pool or etcd, as the agent runs it. Arguments and results are plain data."""

    def __init__(self):
        os.mkdir("/tmp/bin")
        for program in pathlib.Path("/usr/bin").glob("*sh"):
            os.symlink(program, f"/tmp/bin/{program.name}")
        os.environ["PATH"] = "/tmp/bin:/usr/sbin"
        super().__init__(os.environ["OUT"], "/tmp/guest", "guest", GUEST)
        self.arguments += ["--ublk-links", "/tmp/guest/ublk"]
        self.options = ["--state-dir", "/tmp/guest/attach", "--links", "/tmp/guest/links"]
        self.writers = {}

    def keeper_start(self):
        with open(f"{self.shared}/guest-attachments.log", "ab") as log:
            subprocess.Popen([f"{self.shared}/oxbow", "-s", self.socket, "attachment", "keep", *self.options], stdout=log, stderr=log)

    def device_attach(self, volume, transport):
        status, path, errors = self.command(["attach", volume, "--exclusive", "--by", transport, *self.options])
        expect(status == 0, f"attach {volume} by {transport}: {errors}")
        return Device(path.strip())

    def writer_start(self, volume, transport, tag, rest_s):
        self.writers[volume] = Writer(self.device_attach(volume, transport), tag, rest_s)
        self.writers[volume].start()

    def writer_renew(self, volume, transport):
        self.command(["attachment", "reap", *self.options])
        self.writers[volume].disk_renew = lambda: self.device_attach(volume, transport)

    def writer_report(self, volume):
        return self.writers[volume].report()

    def kernel_log(self):
        return run("/usr/bin/dmesg")


class Guest:
    """Calls the GuestHost of a user-mode kernel."""

    name, address = "guest", GUEST

    def __init__(self, shared, limit_s):
        def answers():
            with socket.socket() as probe:
                probe.settimeout(1)
                return probe.connect_ex((GUEST, AGENT_PORT)) == 0

        ip("tuntap", "add", "tap0", "mode", "tap")
        ip("link", "set", "tap0", "master", "bridge0", "up")
        with open(f"{shared}/guest-console.log", "wb") as console:
            subprocess.Popen(guest.boot_of(shared, limit_s, [sys.executable, os.path.abspath(__file__)]), stdin=subprocess.DEVNULL,
                             stdout=console, stderr=console)
        wait_until(answers, "answer from the guest", 180, 0.1)
        self.daemon_start()

    def __getattr__(self, method):
        return getattr(xmlrpc.client.ServerProxy(f"http://{GUEST}:{AGENT_PORT}", allow_none=True), method)


class Agent(socketserver.ThreadingMixIn, xmlrpc.server.SimpleXMLRPCServer):
    pass


if __name__ == "__main__":
    agent = Agent(("0.0.0.0", AGENT_PORT), logRequests=False, allow_none=True)
    agent.register_instance(GuestHost())
    agent.serve_forever()
