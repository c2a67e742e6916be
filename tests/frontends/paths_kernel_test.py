#!/usr/bin/python3
"""A mirrored volume that moves between three nodes under a connected Linux 6.12 (user-mode Linux), whose own multipath follows it.

    tests/frontends/paths_kernel_test.py [NAME ...]      only the tests whose names contain NAME

Needs root and the guest kernel (tests/guest.py says where from); without them it is skipped. The daemons run in
the guest, too.
"""
import contextlib
import mmap
import os
import pathlib
import signal
import subprocess
import sys
import threading
import time
import traceback

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
from attach import attach_kernel_test as attach_kernel  # noqa: E402
from cluster import field_kernel_test as field_kernel  # noqa: E402
from cluster import salvage_test  # noqa: E402
import guest  # noqa: E402
import harness  # noqa: E402
from attach.attach_test import call, mounted  # noqa: E402
from clusters import cluster, replicas_are_sound_and_equal, scrub_finds_nothing, volume_make, wait_healthy  # noqa: E402
from harness import MIB, expect, wait_until  # noqa: E402

MOVES = int(os.environ.get("OXBOW_MOVES", "10"))
DEATHS = int(os.environ.get("OXBOW_DEATHS", "1"))
GENTLE = "--rate_iops=100"  # there is one processor, which copies have to be filled with, too
GUEST_LIMIT_S = 280


# ---- inside: what the host sees ------------------------------------------------------------------------------------------


class Pulse(threading.Thread):
    """Writes a block of a file again and again, each time past every cache, and notes how long the longest took."""

    def __init__(self, directory):
        super().__init__(daemon=True)
        self.file = os.open(os.path.join(directory, "pulse"), os.O_CREAT | os.O_RDWR | os.O_DIRECT)
        self.block, self.is_over, self.began, self.longest_s, self.error, self.beats = mmap.mmap(-1, 4096), False, None, 0, None, 0
        self.start()

    def run(self):
        try:
            while not self.is_over:
                self.began = time.monotonic()
                os.pwrite(self.file, self.block, 0)
                self.longest_s = max(self.longest_s, time.monotonic() - self.began)
                self.beats += 1
                time.sleep(0.001)
        except OSError as error:
            self.error = error

    def pause_over(self, act):
        """How long the longest write took while `act` went on, and until the next one after it had ended."""
        self.longest_s = 0
        act()
        beats = self.beats
        wait_until(lambda: self.beats > beats + 5 or self.error, "writes that go on", 120)
        expect(not self.error, f"the file system said {self.error}")
        return self.longest_s

    def end(self):
        self.is_over = True
        self.join(60)
        os.close(self.file)
        expect(not self.error, f"the file system said {self.error}")


def paths(nqn):
    """The state of each way to the volume, by the node's address."""
    found = {}
    for controller, name in attach_kernel.connections():
        if name != nqn:
            continue
        base = f"/sys/class/nvme/{controller}"
        with contextlib.suppress(OSError, StopIteration):
            address = attach_kernel.read(base + "/address").split("traddr=")[1].split(",")[0]
            namespace = next(entry for entry in os.listdir(base) if entry.startswith("nvme"))
            found[address] = (attach_kernel.read(base + "/state"), attach_kernel.read(f"{base}/{namespace}/ana_state"))
    return found


def wait_paths(nqn, home, count=3):
    """Every node is connected, and one of them is the way."""
    def is_so():
        seen = paths(nqn)
        return (len(seen) == count and all(state == "live" for state, _ in seen.values()) and
                all((ana == "optimized") == (address == host_of(home)) for address, (_, ana) in seen.items()))
    try:
        wait_until(is_so, f"ways that lead to {home.name}", 60, every_s=0.02)
    except harness.Broken as late:
        raise harness.Broken(f"{late}: {paths(nqn)}") from None


def state_at(node):
    """What this node has heard of the volume."""
    try:
        return node.api.volume("db")["mirror"]["state"]
    except harness.Refused:
        return None


def host_of(node):
    return node.address.split(":")[0]


def disk_of(nqn):
    for name in os.listdir("/sys/block"):
        with contextlib.suppress(OSError):
            base = f"/sys/block/{name}"
            if attach_kernel.read(base + "/device/subsysnqn") == nqn and attach_kernel.read(base + "/hidden") != "1":
                return "/dev/" + name
    return None


def summary(what, times):
    times = sorted(times)
    print(f"NOTE {what}: {len(times)} times; longest write median {times[len(times) // 2] * 1000:.0f} ms, worst {times[-1] * 1000:.0f} ms",
          flush=True)


# ---- inside: the tests ------------------------------------------------------------------------------------------------------


@contextlib.contextmanager
def explained(nodes, nqn):
    """A file system whose disk has no way left cannot be unmounted: so whatever fails ends the guest, with all there is to say."""
    try:
        yield
    except BaseException:
        logs = "; ".join(f"echo; grep -h volume. {node.log} | tail -n 12 | cut -c1-200" for node in nodes)
        subprocess.run(logs + "; dmesg | tail -20", shell=True, check=False)
        print(f"paths: {paths(nqn)}\n{traceback.format_exc()}", flush=True)
        os._exit(1)


@contextlib.contextmanager
def connected_by_hand(_, nodes, nqn):
    host, port = nodes[1].address.split(":")
    call("nvme", "connect-all", "-t", "tcp", "-a", host, "-s", port, "--ctrl-loss-tmo=-1", "--reconnect-delay=1", "--keep-alive-tmo=2")
    wait_until(lambda: disk_of(nqn), "the disk")
    yield disk_of(nqn)
    call("nvme", "disconnect", "-n", nqn)


@contextlib.contextmanager
def attached(directory, nodes, _):
    """By the daemon of a node that does not serve it."""
    host = attach_kernel.GuestHost(directory, nodes[1].socket)
    yield host.attach("db")["link"]
    host.detach("db")
    host.expect_nothing("detached")


@contextlib.contextmanager
def load_on_a_volume_of_three_nodes(connect, *fio_options):
    """ext4 on it, verified fio, and a pulse; in the end the copies are the same."""
    with contextlib.ExitStack() as stack:
        directory, nodes = stack.enter_context(cluster(clusters.open_node, field_kernel.SIZES))
        volume_id = volume_make(nodes[0], size_bytes=24 * MIB)
        nqn = nodes[0].api.volume("db")["nqn"]
        wait_until(lambda: state_at(nodes[1]) == "live", "the volume, in the eyes of another node")
        connection = contextlib.ExitStack()
        disk = connection.enter_context(connect(directory, nodes, nqn))
        wait_paths(nqn, nodes[0])
        call("mkfs.ext4", "-q", disk)
        with mounted(disk, "/tmp") as mountpoint:
            load, pulse = attach_kernel.fio_start(mountpoint, "--size=4m", *fio_options), Pulse(mountpoint)
            with explained(nodes, nqn):
                yield nodes, nqn, pulse
            expect(load.poll() is None, "fio ended")
            pulse.end()
            attach_kernel.fio_end(load)
            options = next(line.split()[3] for line in open("/proc/mounts", encoding="utf-8") if line.split()[1] == mountpoint)
            expect("rw" in options.split(","), f"mounted {options}")
        call("fsck.ext4", "-f", "-n", disk)
        connection.close()
        home = next(node for node in nodes if node.api.volume("db")["mirror"]["home"] == node.name)
        wait_healthy(home)
        scrub_finds_nothing(home, "db")
        replicas_are_sound_and_equal(nodes, volume_id)


def move(to):
    to.oxbow("volume", "move", "db", "--to", to.name)


def a_volume_that_is_moved_ten_times_under_load_is_a_pause_each_time_and_no_error():
    times = []
    with load_on_a_volume_of_three_nodes(connected_by_hand) as (nodes, nqn, pulse):
        for turn in range(MOVES):
            to = nodes[(turn + 1) % 3]
            time.sleep(0.3)  # load
            times.append(pulse.pause_over(lambda to=to: move(to)))
            wait_paths(nqn, to)
    summary("moved", times)


def a_home_that_is_killed_and_given_up_for_another_is_a_pause():
    times = []
    with load_on_a_volume_of_three_nodes(attached, GENTLE) as (nodes, nqn, pulse):
        for turn in range(DEATHS):
            home, to = nodes[turn % 3], nodes[(turn + 1) % 3]

            def die_and_move(home=home, to=to):
                home.kill()
                move(to)
            times.append(pulse.pause_over(die_and_move))
            home.start()
            wait_paths(nqn, to)
            if turn + 1 < DEATHS:
                wait_healthy(to, 200)
    summary("home killed and moved", times)


def a_home_that_stands_still_as_a_dead_machine_does_and_is_given_up_for_another_is_a_pause():
    times = []
    with load_on_a_volume_of_three_nodes(attached, GENTLE) as (nodes, nqn, pulse):
        for turn in range(DEATHS):
            home, to = nodes[turn % 3], nodes[(turn + 1) % 3]

            def freeze_and_move(home=home, to=to):
                home.freeze()
                move(to)
            times.append(pulse.pause_over(freeze_and_move))
            home.thaw()
            wait_paths(nqn, to)
            if turn + 1 < DEATHS:
                wait_healthy(to, 200)
    summary("home frozen and moved", times)


def a_way_to_a_node_that_comes_later_is_had_with_the_next_reaping():
    with cluster(clusters.open_node, field_kernel.SIZES) as (directory, nodes):
        volume_make(nodes[0], size_bytes=24 * MIB)
        nqn = nodes[0].api.volume("db")["nqn"]
        wait_until(lambda: state_at(nodes[1]) == "live", "the volume, in the eyes of another node")
        nodes[2].kill()
        host = attach_kernel.GuestHost(directory, nodes[1].socket)
        done = host.attach("db")
        wait_paths(nqn, nodes[0], count=2)
        nodes[2].start()
        wait_until(lambda: state_at(nodes[2]) == "live" and len(nodes[1].api.volume("db")["mirror"]["paths"]) == 3, "the node's return")
        expect(host.oxbow("attachment", "reap")["left"] == 0, "something could not be reaped")
        wait_paths(nqn, nodes[0])
        move(nodes[2])
        wait_paths(nqn, nodes[2])
        expect(host.attach("db")["device"] == done["device"], "it is another disk")
        host.detach("db")
        host.expect_nothing("detached")


def a_volume_of_one_pool_is_given_replicas_and_leaves_its_node_under_a_file_system():
    with cluster(clusters.open_node, field_kernel.SIZES) as (directory, nodes):
        nqn = nodes[0].api.call("POST", "/v1/volumes", {"name": "db", "size_bytes": 24 * MIB, "pool": nodes[0].pool})["nqn"]
        host = attach_kernel.GuestHost(directory, nodes[0].socket)
        disk = host.attach("db")["link"]
        call("mkfs.ext4", "-q", disk)
        with mounted(disk, "/tmp") as mountpoint, explained(nodes, nqn):
            load = attach_kernel.fio_start(mountpoint, "--size=4m", GENTLE)
            wait_until(lambda: set(os.listdir(mountpoint)) - {"lost+found"}, "file of the load")
            pulse = Pulse(mountpoint)
            summary("mirrored", [pulse.pause_over(lambda: nodes[0].oxbow("volume", "set", "db", "--replicas", "2"))])
            expect(host.oxbow("attachment", "reap")["left"] == 0, "something could not be reaped")
            wait_paths(nqn, nodes[0])
            summary("drained", [pulse.pause_over(lambda: nodes[0].oxbow("node", "drain", nodes[0].name, "--wait"))])
            pulse.end()
            attach_kernel.fio_end(load)
        call("fsck.ext4", "-f", "-n", disk)
        host.detach("db")
        host.expect_nothing("detached")


def a_host_that_follows_connects_only_to_nodes_that_can_serve_and_a_move_to_another_is_a_pause():
    with cluster(clusters.open_node, field_kernel.SIZES) as (directory, nodes):
        volume_make(nodes[0], copies="p0", size_bytes=24 * MIB)
        nqn = nodes[0].api.volume("db")["nqn"]
        wait_until(lambda: state_at(nodes[1]) == "live", "the volume, in the eyes of another node")
        host = attach_kernel.GuestHost(directory, nodes[1].socket)
        disk = host.attach("db")["link"]
        wait_paths(nqn, nodes[0])  # nobody follows yet, so any node may be needed
        call("mkfs.ext4", "-q", disk)
        keeper = subprocess.Popen(host.command("attachment", "keep"))
        try:
            with mounted(disk, "/tmp") as mountpoint, explained(nodes, nqn):
                pulse = Pulse(mountpoint)
                wait_paths(nqn, nodes[0], count=2)
                expect(host_of(nodes[2]) not in paths(nqn), "the wrong path was ended")
                for to, count in ((nodes[2], 3), (nodes[0], 2)):
                    summary("followed", [pulse.pause_over(lambda to=to: nodes[1].oxbow("volume", "move", "db", "--to", to.name))])
                    wait_paths(nqn, to, count)
                pulse.end()
        finally:
            keeper.kill()
            keeper.wait()
        host.detach("db")
        host.expect_nothing("detached")


def commits_cost(disk, pool_disk, size_bytes, count=20):
    """For each commit: the flushes that the kernel sends to the volume, and those that the pool's disk gets."""
    def flushes():
        head = os.path.basename(os.path.realpath(disk))
        ways = pathlib.Path("/sys/block").glob(head.replace("n1", "c*n1"))
        return [sum(int((device / "stat").read_text().split()[15]) for device in devices)
                for devices in (ways, [pathlib.Path("/sys/block", os.path.basename(pool_disk))])]
    before, block, back = flushes(), mmap.mmap(-1, size_bytes), mmap.mmap(-1, size_bytes)
    with open(os.open(disk, os.O_RDWR | os.O_DIRECT), "r+b", buffering=0) as file:
        for i in range(count):
            block[:] = os.urandom(size_bytes)
            os.pwrite(file.fileno(), block, i * size_bytes)
            os.fdatasync(file.fileno())
            expect(os.preadv(file.fileno(), [back], i * size_bytes) == size_bytes and back[:] == block[:], "a commit reads otherwise")
    return [(after - was) / count for after, was in zip(flushes(), before)]


def a_commit_needs_no_flush_on_disks_without_a_cache_and_stays_durable_when_one_with_a_cache_joins():
    with harness.scratch_dir() as directory, contextlib.ExitStack() as stack:
        disks = [stack.enter_context(harness.loop_device(f"{directory}/disk{i}", field_kernel.POOL_BYTES)) for i in range(3)]
        for disk in disks[:2]:
            pathlib.Path(f"/sys/block/{os.path.basename(disk)}/queue/write_cache").write_text("write through")
        directory, nodes = stack.enter_context(cluster(lambda at, i: clusters.open_node(at, i, pool_path=disks[i]), field_kernel.SIZES))
        volume_make(nodes[0], copies="p0,p1", size_bytes=8 * MIB)
        nqn = nodes[0].api.volume("db")["nqn"]
        wait_until(lambda: state_at(nodes[1]) == "live", "the volume, in the eyes of another node")
        host = attach_kernel.GuestHost(directory, nodes[0].socket)
        link = host.attach("db", "--by", "nvme")["link"]
        wait_paths(nqn, nodes[0])
        with explained(nodes, nqn):
            for size_bytes in (4096, 16384, 65536):
                expect(commits_cost(link, disks[0], size_bytes)[0] == 0, f"a commit of {size_bytes} bytes takes a flush")
            nodes[0].api.call("PUT", "/v1/volumes/db/copies/p2")
            wait_until(lambda: len(clusters.members_of(nodes[0])) == 3, "the third replica")
            for primary in (nodes[0], nodes[2], nodes[0]):
                move(primary)
                wait_paths(nqn, primary)
                expect(commits_cost(link, disks[2], 16384)[1] >= 1, f"a commit at {primary.name} was left in a disk's cache")
        host.detach("db")
        host.expect_nothing("detached")


def dd(*words):
    return subprocess.Popen(["dd", "bs=64k", "count=4", "status=none", *words], stdout=subprocess.PIPE)


def an_attached_snapshot_follows_the_primary_and_keeps_the_access_list():
    with cluster(clusters.open_node, field_kernel.SIZES) as (directory, nodes):
        volume_make(nodes[0], size_bytes=8 * MIB)
        host = attach_kernel.GuestHost(directory, nodes[0].socket)
        link = host.attach("db", "--by", "nvme", "--exclusive")["link"]
        expect(dd("if=/dev/urandom", f"of={link}", "oflag=direct").wait(60) == 0, "the write")
        written = dd(f"if={link}", "iflag=direct").communicate(timeout=60)[0]
        snapshot = nodes[0].api.call("POST", "/v1/volumes/db/snapshots", {"name": "s"})
        nqn = f"nqn.2026-11.dev.oxbow:snapshot:{snapshot['id']}"
        link = host.attach("db@s", "--by", "nvme")["link"]
        for primary in (nodes[1], nodes[2], nodes[0]):
            nodes[0].oxbow("volume", "move", "db", "--to", primary.name)
            wait_paths(nqn, primary)
            expect(dd(f"if={link}", "iflag=direct").communicate(timeout=60)[0] == written, f"the snapshot at {primary.name}")
        host.detach("db@s")
        host.detach("db")

        def connects():
            address, port = nodes[1].address.split(":")
            done = subprocess.run(["nvme", "connect", "-t", "tcp", "-a", address, "-s", port, "-n", nqn], capture_output=True, check=False)
            call("nvme", "disconnect", "-n", nqn)
            return done.returncode == 0
        expect(connects(), "without an access list, a node that is not the primary admits any host")
        nodes[0].oxbow("volume", "allow", "db", "nqn.2026-11.dev.example:another", "--name-only")
        wait_until(lambda: not connects(), "the refusal of a host that is not on the volume's list", 30, every_s=0.2)


def ublk_devices_on_a_node_without_a_replica_follow_the_primary_and_outlive_their_daemon():
    def is_read(link):
        read = dd(f"if={link}", "iflag=direct")
        return read.communicate(timeout=60)[0] == content and read.returncode == 0

    with cluster(clusters.open_node, field_kernel.SIZES) as (directory, nodes):
        node, content = nodes[2], os.urandom(256 * 1024)
        volume_make(nodes[0], "p0,p1", size_bytes=8 * MIB)
        wait_until(lambda: state_at(node) == "live", "the volume in the eyes of the host's node")
        host = attach_kernel.GuestHost(directory, node.socket)
        link = host.attach("db", "--by", "ublk", "--exclusive")["link"]
        with open(link, "wb") as device:
            device.write(content)
        node.api.snapshot_create("db", "s")
        snapshot = host.attach("db@s", "--by", "ublk")["link"]
        for primary in (nodes[1], node, nodes[0]):
            move(primary)
            expect(is_read(link) and is_read(snapshot), f"other data after the move to {primary.name}")
        node.kill()
        write = dd("if=/dev/zero", f"of={link}", "seek=8", "oflag=direct")
        nodes[0].api.volume_rename("db", "renamed")
        nodes[1].oxbow("volume", "move", "renamed", "--to", "n1")
        node.start()
        expect(write.wait(60) == 0 and is_read(link) and is_read(snapshot), "the devices after a restart, a rename and a move")
        nodes[0].kill()
        nodes[1].kill()
        wait_until(lambda: all(d["state"] == "waiting" and "its primary, n1, is unreachable" in d["message"]
                               for d in node.api.call("GET", "/v1/ublk")["devices"]), "devices that say why they wait", every_s=0.1)
        wait_until(lambda: not node.is_ready(), "a node that says that it is not ready", 30, every_s=0.1)
        why = node.cli("volume", "why", "renamed", status=None).stdout
        expect("on n2 waits: I/O to the device is paused: its primary, n1, is unreachable" in why, why)
        read, device = dd(f"if={snapshot}", "iflag=direct"), os.path.basename(os.path.realpath(snapshot))
        # A read that begins while the device is being removed finds it empty, which is no error.
        wait_until(lambda: pathlib.Path(f"/sys/block/{device}/inflight").read_text().split()[0] != "0", "a read that waits")
        node.api.call("POST", f"/v1/ublk/{device}/detach", {"force": True})
        expect(read.wait(60) != 0, "a read without a primary")
        for other in nodes[:2]:
            other.process = other.spawn()
        expect(is_read(link), "the device after its primary has returned")
        node.wait_ready()
        host.detach(link)


def a_ublk_device_fails_if_its_volume_was_reverted_while_its_daemon_was_frozen_or_dead():
    with cluster(clusters.open_node, field_kernel.SIZES) as (directory, (primary, _, node)):
        volume_make(primary, "p0,p1", size_bytes=8 * MIB)
        primary.api.snapshot_create("db", "s")
        wait_until(lambda: state_at(node) == "live", "the volume in the eyes of the host's node")
        host = attach_kernel.GuestHost(directory, node.socket)

        def can_write(link):
            return dd("if=/dev/zero", f"of={link}", "oflag=direct").wait(60) == 0

        def revert():
            wait_until(lambda: primary.oxbow("volume", "revert", "db@s", "--yes", check=False).returncode == 0, "a revert", 90, 0.5)

        for leave, come_back in ((node.freeze, lambda: node.process.send_signal(signal.SIGCONT)), (node.kill, node.start)):
            revert()  # what happened before the attach does not concern the device
            link = host.attach("db", "--by", "ublk")["link"]
            node.kill()
            node.start()
            expect(can_write(link), "the device fails after a mere restart")
            leave()
            try:
                revert()
            finally:
                come_back()
            expect(not can_write(link), f"the device writes to the reverted volume after {leave.__name__}")
            devices = node.api.call("GET", "/v1/ublk")["devices"]
            expect("reverted or restored" in devices[0]["message"], f"{devices}")
            host.detach(link)


def devices_fail_after_a_salvage_and_their_waiting_writes_do_not_reach_it():
    for options, daemon_is_dead in ((("--by", "ublk"), False), (("--by", "ublk"), True), (("--by", "nvme", "--shared"), False),
                                    (("--by", "nvme"), False)):
        with cluster(clusters.open_node, field_kernel.SIZES) as (directory, nodes):
            _, older, node = nodes
            volume_make(nodes[0], "p0,p1", size_bytes=8 * MIB)
            nodes[0].cli("volume", "set", "db", "--writers", "many")  # an NBD client makes the writes that are lost
            wait_until(lambda node=node: state_at(node) == "live" and node.api.volume("db")["labels"], "the volume on the host's node")
            has_no_lease = options[-1] == "nvme"
            host = attach_kernel.GuestHost(directory, "/tmp/no-daemon" if has_no_lease else node.socket)
            where = ("--at", ",".join(one.address for one in nodes)) * has_no_lease
            link = host.attach("db", *options, *where)["link"]
            device = os.open(link, os.O_WRONLY | os.O_DIRECT)
            salvage_test.lose_the_newer_replica(nodes, older)
            write = subprocess.Popen(["dd", "if=/dev/urandom", "bs=4096", "count=1", "status=none"], stdout=device, stderr=subprocess.PIPE)
            os.close(device)
            if daemon_is_dead:
                node.kill()
            if has_no_lease:
                salvage_test.expect_held_up(older)
                host.detach(link, "--force")
            wait_until(lambda older=older: salvage_test.salvage(older, "--accept-loss").returncode == 0, "a salvage", 60, 1)
            if daemon_is_dead:
                node.start()
            if "--shared" in options:
                wait_until(lambda older=older: "lease on the volume was revoked" in older.log_text(), "refusal of the host", 60, 0.2)
                host.oxbow("attachment", "reap")  # else the write waits for the path to the dead node
            expect(b"Input/output error" in write.communicate(timeout=60)[1], f"the write got no EIO with {options}")
            salvage_test.expect_old(older)
            host.detach("db", "--force")
            link = host.attach("db", *options, *where)["link"]
            expect(dd("if=/dev/zero", f"of={link}", "oflag=direct").wait(60) == 0, f"a new device fails with {options}")
            host.detach(link)


def a_primary_that_is_killed_or_frozen_fails_over_at_the_defaults_and_that_is_a_pause():
    """The host and its daemon are on node 1, which is never the one that fails."""
    with load_on_a_volume_of_three_nodes(attached, GENTLE) as (nodes, nqn, pulse):
        for how in (signal.SIGKILL, signal.SIGSTOP):
            times = []
            for _ in range(DEATHS):
                def fail(how=how):
                    nodes[0].freeze() if how == signal.SIGSTOP else nodes[0].process.send_signal(how)
                    clusters.wait_primary(nodes, but=nodes[0], limit_s=120)
                times.append(pulse.pause_over(fail))
                nodes[0].restart()
                wait_healthy(clusters.wait_primary(nodes, but=nodes[0]), 200)
                move(nodes[0])
                wait_paths(nqn, nodes[0])
                wait_healthy(nodes[0], 200)
            summary(f"fail-over after {how.name}", times)


TESTS = [
    a_primary_that_is_killed_or_frozen_fails_over_at_the_defaults_and_that_is_a_pause,
    a_commit_needs_no_flush_on_disks_without_a_cache_and_stays_durable_when_one_with_a_cache_joins,
    an_attached_snapshot_follows_the_primary_and_keeps_the_access_list,
    ublk_devices_on_a_node_without_a_replica_follow_the_primary_and_outlive_their_daemon,
    a_ublk_device_fails_if_its_volume_was_reverted_while_its_daemon_was_frozen_or_dead,
    devices_fail_after_a_salvage_and_their_waiting_writes_do_not_reach_it,
    a_host_that_follows_connects_only_to_nodes_that_can_serve_and_a_move_to_another_is_a_pause,
    a_volume_of_one_pool_is_given_replicas_and_leaves_its_node_under_a_file_system,
    a_way_to_a_node_that_comes_later_is_had_with_the_next_reaping,
    a_home_that_is_killed_and_given_up_for_another_is_a_pause,
    a_home_that_stands_still_as_a_dead_machine_does_and_is_given_up_for_another_is_a_pause,
    a_volume_that_is_moved_ten_times_under_load_is_a_pause_each_time_and_no_error,
]


def in_guest(name, *_):
    next(test for test in TESTS if test.__name__ == name)()


if __name__ == "__main__":
    guest.main(guest.booted(__file__, TESTS, "oxpaths", GUEST_LIMIT_S, f"OXBOW_MOVES={MOVES}", f"OXBOW_DEATHS={DEATHS}",
                             "OXBOW_SCRATCH=/tmp"),
               ("nvme", "fio", "mkfs.ext4"), in_guest)
