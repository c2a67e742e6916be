#!/usr/bin/python3
"""The choice of an I/O back end, under real seccomp filters; and that epoll keeps what io_uring promises."""
import contextlib
import os
import pathlib
import subprocess
import sys

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import harness  # noqa: E402
from harness import MIB, Verifier, expect, running, scratch_dir, wait_until  # noqa: E402

REFUSE_CALLS = os.path.join(harness.BUILD, "tests", "refuse_calls")
CONTAINER = ("io_uring_setup=EPERM", "io_uring_enter=EPERM", "io_uring_register=EPERM", "io_pgetevents=EPERM", "epoll_pwait2=ENOSYS")
NO_AIO = (*CONTAINER, "io_setup=EAGAIN")
FLUSHES = 20


def daemon_under(rules, directory, *arguments, pool=None):
    return harness.Daemon(directory, "--pool", f"default={pool or f'{directory}/pool,128M'}", *arguments,
                          started_by=[REFUSE_CALLS, *rules] if rules else [])


def expect_backend(daemon, name, reason):
    process = daemon.oxbow("status")["stats"]["process"]
    expect(process["io_backend"] == name and reason in process["io_backend_reason"], f"expected {name} and '{reason}': {process}")
    screen = daemon.cli("status").stdout
    expect(f"I/O back end: {name} ({process['io_backend_reason']})\n" in screen, screen)
    logged = [line for line in daemon.log_tail(1000).splitlines() if "daemon.io_backend" in line][-1]
    expect(name in logged and reason in logged, logged)


def io_uring_is_allowed():
    return subprocess.run([harness.OXBOWD, "--io-backend", "io_uring", "--check", "/nonexistent"],
                          capture_output=True, text=True, check=False).stderr.count("io_uring") == 0


def load_survives_a_kill(daemon, directory):
    daemon.api.volume_create("vol", 4 * MIB)
    verifier = Verifier(daemon, directory, 4096, 4 * MIB)
    verifier.load_start("vol", 1, 32, 300)
    verifier.load_end(may_be_lost=False, limit_s=120)
    writes = daemon.api.call("GET", "/v1/stats")["exports"]
    verifier.load_start("vol", 2, 32)
    wait_until(lambda: daemon.api.call("GET", "/v1/stats")["exports"] != writes, "second load")
    daemon.kill()
    verifier.load_end(may_be_lost=True)
    daemon.start()
    verifier.check("vol")
    daemon.pool_check()


def in_a_container_epoll_is_chosen_and_all_but_ublk_works():
    with scratch_dir() as directory, running(daemon_under(CONTAINER, directory)) as daemon:
        expect_backend(daemon, "epoll", "io_uring is forbidden by")
        load_survives_a_kill(daemon, directory)
        expect("disk.no_aio" not in daemon.log_tail(1000), "Linux AIO was not used")
        refusal = daemon.oxbow("ublk", "attach", "vol", check=False)
        expect(refusal.returncode == 1 and "ublk needs io_uring, and oxbowd runs on epoll" in refusal.stderr, refusal.stderr)
        daemon.stop()
        subprocess.run([REFUSE_CALLS, *CONTAINER, harness.OXBOWD, "--check", f"{directory}/pool"], check=True, stdout=subprocess.DEVNULL)


def without_linux_aio_threads_serve_the_disk():
    with scratch_dir() as directory, running(daemon_under(NO_AIO, directory)) as daemon:
        load_survives_a_kill(daemon, directory)
        expect("fs.aio-max-nr is used up" in daemon.log_tail(1000), "the log does not name the sysctl")


def each_choice_has_its_reason():
    if not io_uring_is_allowed():
        return "io_uring is refused here"
    for rules, options, name, reason in (
        ((), ("--io-backend", "auto"), "io_uring", "the default"),
        ((), ("--io-backend", "EPOLL"), "epoll", "set by --io-backend"),
        (("io_uring_setup=ENOSYS",), ("--io-backend", "auto"), "epoll", "missing from this kernel"),
        (("io_uring_setup=EINVAL",), ("--io-backend", "auto"), "epoll", "before Linux 5.13"),
        (("io_uring_enter=EPERM", "io_getevents=EPERM"), ("--io-backend", "auto"), "epoll", "io_uring is forbidden by"),
        (("io_uring_register=EPERM", "io_submit=EPERM"), ("--io-backend", "auto"), "epoll", "io_uring is forbidden by"),
    ):
        with scratch_dir() as directory, running(daemon_under(rules, directory, *options)) as daemon:
            expect_backend(daemon, name, reason)
    return None


def a_back_end_that_is_forced_and_refused_stops_the_start():
    for rules, variable, options, status, said in (
        (CONTAINER, "", ("--io-backend", "io_uring"), 1, "set --io-backend to auto or epoll"),
        (CONTAINER, "io_uring", (), 1, "set OXBOW_IO_BACKEND to auto or epoll"),
        (("timerfd_create=EPERM",), "io_uring", ("--io-backend", "epoll"), 1, "the kernel refused epoll: Operation not permitted"),
        (CONTAINER, "aio", (), 1, 'OXBOW_IO_BACKEND does not accept "aio"'),
        (CONTAINER, "", ("--io-backend", "aio"), 2, '--io-backend does not accept "aio"'),
    ):
        with scratch_dir() as directory:
            done = subprocess.run([REFUSE_CALLS, *rules, harness.OXBOWD, "--data-dir", directory, *options], capture_output=True, text=True,
                                  env=dict(os.environ, OXBOW_IO_BACKEND=variable), timeout=60, check=False)
            expect(done.returncode == status and said in done.stderr, f"{options}, {variable}: {done}")


def flushes_of(device):
    return int(pathlib.Path(f"/sys/block/{os.path.basename(device)}/stat").read_text(encoding="ascii").split()[15])


@contextlib.contextmanager
def pool_on(device, directory, in_file):
    if not in_file:
        yield device
        return
    mounted = f"{directory}/mounted"
    os.mkdir(mounted)
    subprocess.run(["mkfs.ext4", "-q", device], check=True)
    subprocess.run(["mount", device, mounted], check=True)
    try:
        yield f"{mounted}/pool,128M"
    finally:
        subprocess.run(["umount", "--lazy", mounted], check=True)


def every_flush_reaches_the_device():
    """A loop device has a write cache and no FUA, so the kernel counts a flush for a durable write, too."""
    if os.geteuid() != 0 or not os.path.exists("/dev/loop-control"):
        return "needs root and loop devices"
    import nbd  # python3-libnbd

    for rules, in_file in ((CONTAINER, True), (CONTAINER, False), (NO_AIO, False)):
        with scratch_dir() as directory, harness.loop_device(f"{directory}/image", 200 * MIB) as device, \
                pool_on(device, directory, in_file) as pool, running(daemon_under(rules, directory, pool=pool)) as daemon:
            daemon.api.volume_create("vol", MIB)
            client = daemon.nbd_client("vol")
            for number in range(FLUSHES):
                is_fua = number % 2
                before = flushes_of(device)
                client.pwrite(bytes([number + 1]) * 4096, 0, nbd.CMD_FLAG_FUA if is_fua else 0)
                if not is_fua:
                    client.flush()
                expect(flushes_of(device) > before, f"{pool}: {'a FUA write' if is_fua else 'a flush'} did not flush the device")
            client.shutdown()
    return None


TESTS = (
    in_a_container_epoll_is_chosen_and_all_but_ublk_works,
    without_linux_aio_threads_serve_the_disk,
    each_choice_has_its_reason,
    a_back_end_that_is_forced_and_refused_stops_the_start,
    every_flush_reaches_the_device,
)

if __name__ == "__main__":
    os.environ.pop("OXBOW_IO_BACKEND", None)
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
