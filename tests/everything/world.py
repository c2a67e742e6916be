"""The stability run's world: a cluster with its clients, a second one with standbys, an S3 server, and the operator's terminal."""
import collections
import dataclasses
import errno
import itertools
import json
import os
import pathlib
import random
import re
import shutil
import threading
import time

import guest
import harness
from backup.s3_server import s3_running
from everything import history
from everything.hosts import POOL_BYTES, Guest, Server
from everything.writer import Nbd, Writer
from guest import ip
from harness import Broken, expect

PATIENCE_S = 300  # for anything, counted from the end of the last fault
TRASH_S = 2 * PATIENCE_S  # longer than an undelete may take, and short enough that entries expire within a run
POLL_S = 1
GONE = "not found(?! in any open pool)|has no snapshot|does not exist"
# Nothing is cloned or restored from an image in this world.
FALSE_ALARMS = re.compile(rb" (node\.data_dir_copied|node\.id_renewed|pool\.rolled_back|replica\.stale|replica\.ahead): .*")
DAMAGE = re.compile(rb" (scrub\.differs|pool\.checksum_error|block\.undecided): .*")
NBD_REST_S, KERNEL_REST_S = 0.06, 0.2
CRASHES_REPORTED = 5
# After a restore, glibc keeps up to 64 MiB of free memory for each thread. That would hide a leak, or look like one.
RETURNS_FREE_MEMORY = ("env", "GLIBC_TUNABLES=glibc.malloc.trim_threshold=131072")


@dataclasses.dataclass
class Volume:
    name: str
    tag: int
    transport: str
    is_encrypted: bool
    has_standby: bool = False
    id: str = ""
    host: Server | Guest | None = None
    writer: Writer | None = None  # unless the guest has it
    earlier_unsure_ranges: list = dataclasses.field(default_factory=list)
    latest: dict = dataclasses.field(default_factory=dict)  # the writer's report

    def unsure_ranges(self):
        return self.earlier_unsure_ranges + self.latest["unsure_ranges"]


class World:
    def __init__(self, stack, directory, limit_s):
        self.directory = directory
        self.lock = threading.RLock()
        self.journal = stack.enter_context(pathlib.Path(directory, "journal").open("w", buffering=1, encoding="utf-8"))
        self.calm_since = time.monotonic()  # None during a fault
        self.excuses = set()  # (volume or "*", request or "*", errno) that this round's faults explain
        self.stopped, self.lost_power = set(), set()  # the hosts whose daemons, or whole machines, have ended in this round
        self.crashes = collections.Counter()  # by name: the kills and power cuts of the whole run
        self.longest_s, self.failure = 0.0, None
        self.rotten = None  # the server whose disk this round has damaged
        self.earlier_knbd_error = None  # the last one before this round
        self.log_offsets = {}
        self.names = itertools.count(1)
        self.volumes = [
            Volume("nvme-secret", 1, "nvme", is_encrypted=True, has_standby=True),
            Volume("nvme", 2, "nvme", is_encrypted=False),
            Volume("ublk", 3, "ublk", is_encrypted=False),
            Volume("knbd", 6, "knbd", is_encrypted=False),
            Volume("nbd", 4, "nbd", is_encrypted=False, has_standby=True),
            Volume("nbd-secret", 5, "nbd", is_encrypted=True),
        ]
        for program in (harness.OXBOW, harness.OXBOWD):  # where the guest sees them, and a build does not change them
            shutil.copy(program, directory)
        for name in ("master.key", "passphrase"):
            pathlib.Path(directory, name).touch(0o600)
            pathlib.Path(directory, name).write_text(os.urandom(32).hex() + "\n")
        ip("link", "add", "bridge0", "address", "02:00:00:00:00:01", "up", "type", "bridge")  # else its address changes with its ports
        ip("address", "add", f"{guest.HOST}/24", "dev", "bridge0")
        self.s3 = stack.enter_context(s3_running(tls=True, place=directory, host=guest.HOST))
        self.bucket = self.s3.bucket()
        self.servers, self.guest = [], Guest(directory, limit_s)
        self.far = Server(directory, "far", has_block_device=False, started_by=RETURNS_FREE_MEMORY)
        self.install()

    def install(self):
        """As the manual says."""
        first = self.server_new()
        self.oxbow("cluster", "init", "--address", first.address, on=first)
        self.servers.append(first)
        self.oxbow("cluster", "set", "--trash-for", f"{TRASH_S}s")
        for server in (first, self.far):
            self.pool_create(server)
        for _ in range(2):
            self.join(self.server_new())
        self.oxbow("cluster", "join", "--address", self.guest.address, on=self.guest, stdin=self.oxbow("-q", "cluster", "join-token"))
        target = ["target", "add", "offsite", f"{self.bucket}/oxbow", *self.s3.flags, "--passphrase-file", f"{self.directory}/passphrase"]
        self.oxbow(*target)
        self.oxbow(*target, "--read-only", on=self.far)
        self.guest.keeper_start()
        for volume in self.volumes:
            volume.id = harness.new_id()
            self.oxbow("volume", "create", volume.name, "--size", str(history.VOLUME_BYTES), "--replicas", "3", "--id", volume.id,
                       "--label", "protect=yes", *["--encrypt"] * volume.is_encrypted)
            if volume.transport == "nbd":
                self.writer_start(volume, self.servers[volume.tag % 3])
            else:
                self.guest.writer_start(volume.name, volume.transport, volume.tag, KERNEL_REST_S)
                volume.host = self.guest
            self.oxbow("backup", "create", volume.name, "first", "--wait")
            if volume.has_standby:
                self.standby_create(volume)
        for name, cron, *action in (("snap", "*", "--snapshot", "--keep-last", "3"),
                                    ("save", "*", "--backup", "offsite", "--keep-last", "4", "--verify", "25%",
                                     "--every", "5s", "--keep-points", "5min"),
                                    ("scrub", "*/3", "--scrub")):
            self.oxbow("schedule", "create", name, "--cron", f"{cron} * * * *", "--label", "protect=yes", *action)

    def server_new(self):
        number = next(self.names)
        return Server(self.directory, f"n{number}", has_block_device=number % 3 != 1)

    def pool_create(self, server):
        size = ["--size", str(POOL_BYTES)] if server.pool_path == server.disk else []
        self.oxbow("pool", "create", server.pool_path, "--name", f"{server.name}-1", *size, "--id", harness.new_id(), on=server)

    def join(self, server):
        """A token is good only while its issuer is up, so each attempt takes a new one."""
        def joins():
            token = self.oxbow("-q", "cluster", "join-token", "--expires", "1h")
            return self.attempt(["cluster", "join", "--address", server.address], server, token)[0] == 0
        self.wait(joins, f"joining of {server.name}")
        self.pool_create(server)
        self.servers.append(server)

    def standby_create(self, volume):
        self.oxbow("backup", "restore", volume.id, f"{volume.name}-standby", "--standby", "--interval", "10s", "--wait",
                   "--id", harness.new_id(), on=self.far)

    def end(self):
        """So that its folder can be removed."""
        for volume in self.volumes:
            if volume.writer:
                self.writer_stop(volume)
        for server in (*self.servers, self.far):
            server.power_cut()
            server.scrap()

    # ---- clients ----

    def writer_start(self, volume, server, first=1, last=0):
        with self.lock:
            if volume.writer:
                volume.earlier_unsure_ranges += volume.writer.unsure_ranges
            volume.host, volume.writer = server, Writer(Nbd(server.uri(volume.id)), volume.tag, NBD_REST_S, first, last)
            if server in self.stopped:
                self.excuses.add((volume.name, "*", "ENOTCONN"))
            volume.writer.start()

    def writer_stop(self, volume):
        volume.writer.is_wanted = False
        self.wait(lambda: not volume.writer.is_alive(), f"last flush of {volume.name}")

    def disconnects(self, server, loses_power=False):
        """Call it before a daemon ends, and again with `loses_power` once its machine is off."""
        with self.lock:
            self.stopped.add(server)
            if loses_power:
                self.lost_power.add(server)
            for volume in self.volumes:
                if volume.host is server and volume.writer:
                    self.excuses.add((volume.name, "*", "ENOTCONN"))
                    if loses_power:
                        volume.writer.may_have_lost_cache = True

    def knbd_error_latest(self):
        """Its time and number in the guest's log, or None."""
        return (re.findall(r"(\[.*\]) .*Other side returned error \((\d+)\)", self.guest.kernel_log()) or [None])[-1]

    def error_judge(self, volume, request, name, text):
        self.note(f"{volume}: {request}: {name}: {text}")
        if (volume, name) == ("knbd", "EIO"):  # the kernel's driver makes that of every error, and logs the real one
            latest = self.knbd_error_latest()
            name = name if latest in (None, self.earlier_knbd_error) else errno.errorcode[int(latest[1])]
        expect(any((v, r, name) in self.excuses for v in (volume, "*") for r in (request, "*")),
               f"unexplained I/O error on {volume}: {request}: {text}")

    def watch(self):
        """Raises the first thing that has gone wrong anywhere, in whichever thread calls it."""
        with self.lock:
            if self.failure:
                raise self.failure
            for volume in self.volumes:
                if not volume.host:
                    continue
                volume.latest = volume.writer.report() if volume.writer else self.guest.writer_report(volume.name)
                expect(not volume.latest["failure"], f"{volume.name}: {volume.latest['failure']}")
                self.longest_s = max(self.longest_s, volume.latest["longest_s"])
                for request, name, text in dict.fromkeys(map(tuple, volume.latest["errors"])):
                    self.error_judge(volume.name, request, name, text)
            for host in (*self.servers, self.far, self.guest):
                expect(not (crash := host.crash()), crash)

    def logs_check(self, has_rot):
        """A scheduled scrub repairs what it finds, so only its event shows that replicas had differed."""
        for log in pathlib.Path(self.directory).glob("*.log"):
            with log.open("rb") as file:
                file.seek(self.log_offsets.get(log, 0))
                text = file.read().rpartition(b"\n")[0]
            self.log_offsets[log] = self.log_offsets.get(log, 0) + len(text)
            found = FALSE_ALARMS.search(text) or (not has_rot and DAMAGE.search(text))
            expect(not found, f"an event without a cause in {log.name}: {found and found[0].decode(errors='replace')}")

    def image_read(self, export, on=None):
        def read():
            disk = Nbd((on or random.choice(self.servers)).uri(export))
            try:
                return disk.read_all()
            except OSError as why:
                if why.errno == errno.ENOTCONN:
                    self.note(f"{export}: {why}")
                else:
                    self.error_judge(export, "read", errno.errorcode.get(why.errno, "none"), str(why))
                return None
            finally:
                disk.close()
        return self.wait(read, f"image of {export}")

    def image_check(self, volume, export, oldest=0, on=None):
        image = self.image_read(export, on)
        self.watch()
        try:
            return history.image_check(volume.tag, image, volume.unsure_ranges(), oldest)
        except Broken as why:
            pathlib.Path(self.directory, "wrong-image").write_bytes(image)
            raise Broken(f"{export}, an image of {volume.name}: {why}") from None

    # ---- the operator's terminal ----

    def note(self, text):
        self.journal.write(f"{time.strftime('%H:%M:%S', time.gmtime())} {text}\n")

    def wait(self, condition, what):
        """Returns the first true value of condition()."""
        began = time.monotonic()
        while not (value := condition()):
            self.watch()
            calm_since = self.calm_since
            expect(calm_since is None or time.monotonic() < max(began, calm_since) + PATIENCE_S,
                   f"stuck: no {what} within {PATIENCE_S} s without a fault")
            time.sleep(POLL_S)
        return value

    def attempt(self, words, on=None, stdin=""):
        host = on or random.choice(self.servers)
        status, output, errors = host.command(list(words), stdin)
        if status or "-o" not in words:
            said = " | ".join((errors + output).strip().splitlines())[:1500]
            self.note(f"{host.name}$ oxbow {' '.join(words)}" + (f": status {status}: {said}" if status else ""))
        return status, output, errors

    def oxbow(self, *words, on=None, stdin="", done_if=None):
        """Repeats the command, on any node, until it succeeds. A repeat may instead fail as `done_if` matches. Returns its output."""
        attempts = itertools.count()

        def succeeds():
            status, output, errors = self.attempt(words, on, stdin)
            expect(status != 2, f"oxbow {' '.join(words)}: {errors}")
            is_repeat = next(attempts) > 0
            return [output] if status == 0 or (is_repeat and done_if and re.search(done_if, errors)) else None
        return self.wait(succeeds, f"success of 'oxbow {' '.join(words)}'")[0]

    def status_passes(self, host):
        """But for the true report that the run keeps killing a daemon, which lasts as long as those kills took."""
        if self.attempt(["status", "--check"], host)[0] == 0:
            return True
        status, output, _ = self.attempt(["-o", "json", "status"], host)
        faults = [] if status else [each for each in json.loads(output)["health"]["conditions"] if each["severity"] != "advice"]
        return bool(faults) and all({part["name"] for part in (each, *each["details"])} == {"CrashesRepeat"} and
                                    self.crashes[each["node"]] >= CRASHES_REPORTED for each in faults)

    def get(self, *words, on=None):
        return json.loads(self.oxbow("-o", "json", *words, on=on))

    def volume_delete(self, name, on=None):
        self.oxbow("volume", "delete", name, "--yes", on=on, done_if=GONE)
