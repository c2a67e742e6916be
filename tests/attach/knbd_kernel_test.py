#!/usr/bin/python3
"""`oxbow attach` by the kernel's NBD driver, in a real Linux 6.12: the daemons run in the guest.

    tests/attach/knbd_kernel_test.py [NAME ...]      only the tests whose names contain NAME

Needs root and the guest kernel (tests/guest.py); without them it is skipped. `tests/kill50 --by knbd` has many more kills.
"""
import concurrent.futures
import contextlib
import errno
import glob
import mmap
import os
import pathlib
import subprocess
import sys

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
import guest  # noqa: E402
import harness  # noqa: E402
from attach.attach_kernel_test import VOLUME_BYTES, host_and_daemon, read  # noqa: E402
from attach.attach_test import Host  # noqa: E402
from frontends.ublk_kernel_test import Watcher, fio, fio_end  # noqa: E402
from guest import call  # noqa: E402
from harness import MIB, expect, wait_until  # noqa: E402
from kubernetes import csi_test  # noqa: E402

KNBD = ("--by", "knbd")
BLOCK = 4096
PF_MEMALLOC_NOIO = 0x80000


def attribute(device, name):
    return read(f"/sys/block/{os.path.basename(device)}/{name}")


def size_of(device):
    return int(attribute(device, "size")) * 512


def connected():
    return glob.glob("/sys/block/nbd*/backend")


@contextlib.contextmanager
def opened(device):
    fd = os.open(device, os.O_RDWR | os.O_DIRECT)
    try:
        yield fd
    finally:
        os.close(fd)


def put(fd, data):
    with mmap.mmap(-1, len(data)) as pages:
        pages.write(data)
        expect(os.pwritev(fd, [pages], 0) == len(data), "a short write")


def get(fd, count=BLOCK):
    with mmap.mmap(-1, count) as pages:
        os.preadv(fd, [pages], 0)
        return pages.read()


def expect_write_fails(fd):
    with mmap.mmap(-1, BLOCK) as page:
        try:
            os.pwritev(fd, [page], 0)
        except OSError as error:
            expect(error.errno in (errno.EIO, errno.ENOSPC), f"{error}")  # ENOSPC: the device has no size any more
            return
    raise harness.Broken("the write did not fail")


def stuck_reports():
    return subprocess.run(["dmesg"], capture_output=True, text=True, check=True).stdout.count("Possible stuck request")


def file_systems_trims_and_snapshots_work_on_both_block_sizes():
    with host_and_daemon() as (host, daemon):
        for kind, block in (("ext4", 512), ("xfs", 4096)):
            daemon.api.volume_create(kind, 320 * MIB, block_size_bytes=block)
            done = host.attach(kind, *KNBD)
            device = done["device"]
            expect(done["by"] == "knbd" and attribute(device, "queue/logical_block_size") == str(block), f"{done}")
            expect(attribute(device, "queue/write_cache") == "write back" and attribute(device, "queue/fua") == "1", "no flushes (V11)")
            expect(attribute(device, "queue/io_timeout") == "1000", "a restart would pause it for 30 s")
            expect(os.path.realpath(f"/dev/oxbow/{done['volume']}") == device, "the daemon made no link")
            guest.fill_trim_and_check(kind, done["link"], f"/tmp/{kind}")
            daemon.oxbow("snapshot", "create", kind, "then")
            call("blkdiscard", "-f", device)
            with opened(device) as fd:
                expect(get(fd) == bytes(BLOCK), "a trim left data")
            snapshot = host.attach(f"{kind}@then", *KNBD)["device"]
            expect(attribute(snapshot, "ro") == "1", "a snapshot is writable")
            guest.check(kind, snapshot, f"/tmp/{kind}")
    wait_until(lambda: not connected() and not os.path.exists(device), "end of the devices")


def the_largest_requests_are_carried_out_in_pieces():
    with host_and_daemon("disk") as (host, daemon):
        device = host.attach("disk", *KNBD)["device"]
        pathlib.Path(f"/sys/block/{os.path.basename(device)}/queue/max_sectors_kb").write_text("32768", encoding="ascii")
        data = os.urandom(24 * MIB + BLOCK)
        with opened(device) as fd:
            put(fd, data)
            expect(get(fd, len(data)) == data, "other data was read")
            with daemon.connected("disk") as client:
                expect(client.pread(BLOCK, 24 * MIB) == data[-BLOCK:], "the volume has other data")
            call("blkdiscard", "-f", "-z", "-l", str(MIB), device)
            expect(get(fd, 2 * MIB) == bytes(MIB) + data[MIB : 2 * MIB], "zeroing went wrong")


def large_requests_use_the_same_memory_again():
    def page_faults():
        return int(read(f"/proc/{daemon.process.pid}/stat").rpartition(")")[2].split()[7])

    with host_and_daemon("disk") as (host, daemon):
        device = host.attach("disk", *KNBD)["device"]
        for kind in ("write", "read"):
            before = page_faults()
            call("fio", "--name=large", f"--filename={device}", f"--rw={kind}", "--bs=1M", "--iodepth=4", "--ioengine=libaio", "--direct=1")
            share = (page_faults() - before) * mmap.PAGESIZE / VOLUME_BYTES
            expect(share < 0.15, f"{kind}: the daemon had {share:.2f} page faults for each page")


def kills_stops_and_growth_under_load_are_pauses():
    for backend in ("io_uring", "epoll"):
        with harness.scratch_dir() as directory, harness.running(
            harness.Daemon(directory, f"--init-pool={directory}/pool,{harness.GIB}", "--io-backend", backend)
        ) as daemon:
            host = Host(directory, daemon.socket)
            daemon.api.volume_create("disk", 16 * MIB)
            device = host.attach("disk", *KNBD)["device"]
            load = fio(device, "--rw=randwrite", "--bsrange=4k-256k", "--iodepth=32", "--size=16M", "--loops=12", *guest.FIO_RESTS)
            watcher = Watcher(device)
            watcher.start()
            for turn, end in enumerate((daemon.kill, daemon.stop, daemon.kill)):
                reads = watcher.reads
                wait_until(lambda: watcher.error or watcher.reads > reads + 20, "reads")  # noqa: B023
                end()
                expect(host.listed()[0]["state"] == "attached", "without its daemon, the device counts as gone")
                daemon.start()
                daemon.api.volume_grow("disk", (17 + turn) * MIB)
                wait_until(lambda: size_of(device) == (17 + turn) * MIB, "growth of the device", 30)  # noqa: B023
            watcher.end()
            fio_end(load, 120)
            host.detach("disk")
            daemon.pool_check()


def a_request_outlasts_its_timer_and_is_repeated_after_a_kill():
    with host_and_daemon("disk") as (host, daemon), concurrent.futures.ThreadPoolExecutor() as pool:
        data = os.urandom(BLOCK)
        with opened(host.attach("disk", *KNBD)["device"]) as fd:
            before = stuck_reports()
            daemon.freeze()
            write = pool.submit(put, fd, data)
            wait_until(lambda: stuck_reports() >= before + 2, "two ends of the request's timer", 30, 0.2)
            daemon.kill()
            wait_until(lambda: stuck_reports() >= before + 4, "two more without a daemon", 30, 0.2)
            expect(not write.done(), "the write did not wait")
            daemon.start()
            write.result(30)
            expect(get(fd) == data, "the write was lost")


def a_device_that_lost_its_lease_or_was_forced_away_never_writes_again():
    with host_and_daemon("disk") as (host, daemon):
        first = host.attach("disk", *KNBD, "--exclusive")["device"]
        with opened(first) as old:
            put(old, b"a" * BLOCK)
            expect(host.refused("detach", "disk")["error"] == "BUSY", "it was detached while open")
            daemon.cli("lease", "revoke", "disk", "--yes")
            expect_write_fails(old)
            daemon.restart()
            expect_write_fails(old)
            expect(host.listed()[0]["state"] == "revoked", f"{host.listed()}")
            host.detach("disk", "--force")
            second = host.attach("disk", *KNBD, "--exclusive")["device"]
            daemon.restart()
            expect(second != first and host.listed()[0]["device"] == second, f"{host.listed()}")
            expect_write_fails(old)
        with opened(second) as fd:
            expect(get(fd) == b"a" * BLOCK, "the old device wrote")


def a_forced_detach_ends_the_wait_of_writers_without_the_daemon():
    with host_and_daemon("disk") as (host, daemon), concurrent.futures.ThreadPoolExecutor() as pool:
        for leave, come_back in ((daemon.kill, daemon.start), (daemon.freeze, daemon.thaw)):
            device = host.attach("disk", *KNBD, "--exclusive")["device"]
            with opened(device) as fd:
                leave()
                write = pool.submit(expect_write_fails, fd)
                try:
                    refusal = host.refused("detach", "disk", "--force")
                    write.result(30)
                finally:
                    come_back()
                expect("is disconnected" in refusal["message"], f"{refusal}")
                host.detach("disk", "--force")
                expect_write_fails(fd)
            host.expect_nothing("after the second detach")
            expect(not daemon.api.call("GET", "/v1/ublk")["devices"], "the daemon has kept its device")


def a_stop_waits_for_a_resize_that_waits_for_requests():
    def driver_is_resizing():
        return any("blk_mq_freeze_queue_wait" in read(path) for path in glob.glob(f"/proc/{daemon.process.pid}/task/*/stack"))

    with host_and_daemon("disk") as (host, daemon), concurrent.futures.ThreadPoolExecutor(41) as pool:
        device = host.attach("disk", *KNBD)["device"]
        daemon.api.call("PUT", "/v1/volumes/disk/limits", {"iops": 10})
        with opened(device) as fd:
            writes = [pool.submit(put, fd, b"a" * BLOCK) for _ in range(40)]
            wait_until(lambda: int(attribute(device, "inflight").split()[1]) > 20, "a queue of writes")
            pool.submit(daemon.api.volume_grow, "disk", 2 * VOLUME_BYTES)
            wait_until(driver_is_resizing, "the resize")
            daemon.stop()
            daemon.start()
            for write in writes:
                write.result(30)
            expect(size_of(device) == 2 * VOLUME_BYTES and get(fd) == b"a" * BLOCK, "the device has not grown, or lost a write")


def every_thread_of_the_daemon_is_an_io_flusher():
    with host_and_daemon("disk") as (host, daemon), opened(host.attach("disk", *KNBD)["device"]) as fd:
        put(fd, bytes(BLOCK))
        threads = [read(path) for path in glob.glob(f"/proc/{daemon.process.pid}/task/*/stat")]
        others = [stat for stat in threads if not int(stat.rpartition(")")[2].split()[6]) & PF_MEMALLOC_NOIO]
        expect(threads and not others, f"{others}")


def a_device_that_is_gone_is_made_again_and_leaves_its_number_to_another_program():
    with host_and_daemon("disk") as (host, daemon), harness.running_daemon("/tmp/other", "--init-pool=/tmp/other/pool,256M") as other:
        first = host.attach("disk", *KNBD)["device"]
        daemon.kill()
        call("nbd-client", "-d", first)  # as a reboot does
        wait_until(lambda: not os.path.exists(first), "end of the device")
        other.api.volume_create("theirs", MIB)
        theirs = other.api.call("POST", "/v1/ublk", {"volume": "theirs", "is_nbd": True})
        expect(theirs["device"] == first and theirs["is_nbd"], f"{theirs}")
        expect(host.listed()[0]["state"] == "gone", "another's device was taken for ours")
        daemon.start()
        host.oxbow("attachment", "reap")
        second = os.path.realpath(f"{host.links}/disk")
        expect(second != first and size_of(second) == VOLUME_BYTES and size_of(first) == MIB, f"{host.listed()}")
        other.cli("ublk", "detach", first)


def many_volumes_are_attached_at_once():
    names = [f"disk{i}" for i in range(6)]
    with host_and_daemon(*names) as (host, _), concurrent.futures.ThreadPoolExecutor(len(names)) as pool:
        devices = set(pool.map(lambda name: host.attach(name, *KNBD)["device"], names))
        expect(len(devices) == len(names), f"{devices}")


@contextlib.contextmanager
def without_multipath_and_ublk():
    shown, real = pathlib.Path("/tmp/parameters"), "/sys/module/nvme_core/parameters"
    shown.mkdir()
    call("mount", "--bind", str(shown), real)
    os.rename("/dev/ublk-control", "/dev/ublk-hidden")
    try:
        yield
    finally:
        os.rename("/dev/ublk-hidden", "/dev/ublk-control")
        call("umount", real)


def it_is_chosen_without_multipath_and_ublk_and_follows_a_fail_over():
    with without_multipath_and_ublk(), clusters.cluster(options=("--fail-over", "3"), alive=True) as (directory, nodes):
        clusters.volume_make(nodes[0], "p0,p1,p2")
        host = Host(directory, nodes[2].socket)
        expect(host.refused("attach", "db", "--by", "nvme")["error"] == "UNSUPPORTED", "NVMe without multipath")
        done = host.attach("db", "--exclusive")
        expect(done["by"] == "knbd" and "multipath is off" in done["notes"][0] and "NBD driver" in done["notes"][1], f"{done}")
        with opened(done["device"]) as fd:
            for node in nodes[0], nodes[1]:
                nodes[2].oxbow("volume", "move", "db", "--to", node.name)
                wait_until(lambda: clusters.serves(node), "its primary")  # noqa: B023
                before, after = os.urandom(2 * BLOCK), os.urandom(BLOCK)
                put(fd, before)
                node.kill()
                put(fd, after)
                expect(get(fd, 2 * BLOCK) == after + before[BLOCK:], "a write was lost")
                node.start()
                clusters.wait_healthy(wait_until(lambda: next((n for n in nodes if clusters.serves(n)), None), "a primary"))
        nodes[0].api.volume_grow("db", 2 * clusters.VOLUME_BYTES)
        wait_until(lambda: size_of(done["device"]) == 2 * clusters.VOLUME_BYTES, "growth of the device", 30)
        host.detach("db")


def the_csi_driver_chooses_it_and_a_pod_outlasts_a_restart_and_grows():
    with without_multipath_and_ublk(), clusters.cluster(clusters.patient_node, alive=True) as (directory, nodes):
        it = csi_test.Driver(directory, nodes[0], Host(directory, nodes[0].socket))
        it.start()
        pod = csi_test.Pod(it, csi_test.create(it, "pvc", 32 * MIB), csi_test.FILES)
        pod.begin()
        (attached,) = it.host.listed()
        expect(attached["by"] == "knbd" and "csi.transport" in read(f"{directory}/csi.log"), f"{attached}")
        pod.write("before")
        it.kill()
        nodes[0].restart()
        it.start()
        pod.write("after")
        volume_id, size = pod.stage["volume_id"], {"required_bytes": 64 * MIB}
        it.controller("ControllerExpandVolume", volume_id=volume_id, capacity_range=size)
        wait_until(lambda: size_of(attached["device"]) == 64 * MIB, "growth of the device", 30)
        it.node("NodeExpandVolume", volume_id=volume_id, volume_path=pod.path, capacity_range=size)
        space = os.statvfs(pod.path)
        expect(space.f_blocks * space.f_frsize > 40 * MIB and pod.read() == "after", f"{space}")
        pod.end()
        it.kill()
        it.host.expect_nothing("in the end")


TESTS = [
    file_systems_trims_and_snapshots_work_on_both_block_sizes,
    the_largest_requests_are_carried_out_in_pieces,
    large_requests_use_the_same_memory_again,
    kills_stops_and_growth_under_load_are_pauses,
    a_request_outlasts_its_timer_and_is_repeated_after_a_kill,
    a_device_that_lost_its_lease_or_was_forced_away_never_writes_again,
    a_device_that_is_gone_is_made_again_and_leaves_its_number_to_another_program,
    a_forced_detach_ends_the_wait_of_writers_without_the_daemon,
    a_stop_waits_for_a_resize_that_waits_for_requests,
    every_thread_of_the_daemon_is_an_io_flusher,
    many_volumes_are_attached_at_once,
    it_is_chosen_without_multipath_and_ublk_and_follows_a_fail_over,
    the_csi_driver_chooses_it_and_a_pod_outlasts_a_restart_and_grows,
]


def in_guest(name):
    next(test for test in TESTS if test.__name__ == name)()


if __name__ == "__main__":
    guest.inside(in_guest)
    if reason := csi_test.why_not():
        harness.skip(reason)
    guest.needed(("fio", "mkfs.ext4", "mkfs.xfs", "blkdiscard", "nbd-client"))
    sys.exit(harness.run_tests(guest.booted(__file__, TESTS, "oxknbd", 240, "OXBOW_SCRATCH=/tmp"), sys.argv[1:]))
