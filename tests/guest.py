#!/usr/bin/python3
"""A real Linux 6.12 for a test: user-mode Linux, half a second to boot, with this machine's file system as its root.

A test that needs it is one file that runs twice: outside, where it starts a daemon and the guest, and inside, as `FILE --in-guest`,
where it does what it is asked for. Needs root, iproute2 and the guest's kernel: $OXBOW_GUEST_KERNEL, or what `make guest` has built, or
shared/guest/linux.uml above the project. $OXBOW_GUEST_OPTIONS is added to its command line.

    tests/guest.py      is there a kernel? Status 1: 'make guest' builds one
"""
import atexit
import contextlib
import fcntl
import functools
import glob
import os
import shutil
import signal
import subprocess
import sys
import traceback

import harness
from harness import expect

HOST = "10.0.2.2"  # where the guest finds what listens in its network namespace
TREE = "/usr/include/x86_64-linux-gnu/bits"  # 200 files
FIO_RESTS = ("--thinktime=40ms", "--thinktime_blocks=128")  # a load that a guest does not spend all its time on
CHECKS = {"ext4": ("fsck.ext4", "-f", "-n"), "xfs": ("xfs_repair", "-n")}
LINUX = next((path for path in (os.environ.get("OXBOW_GUEST_KERNEL", ""), os.path.join(harness.ROOT, "build/uml/linux"),
                               *(os.path.join(harness.ROOT, up, "shared/guest/linux.uml") for up in ("..", "../..")))
              if os.path.exists(path)), None)
INIT = os.path.join(harness.ROOT, "tests/uml/init")
XSTATE = os.path.join(harness.BUILD, "tests/libxstate.so")  # tests/uml/xstate.c
IN_GUEST = "--in-guest"
# The kernel keeps its memory in a file, by default in /dev/shm, and refuses a file system that is noexec, as Docker's is.
IS_SHM_NOEXEC = os.path.isdir("/dev/shm") and os.statvfs("/dev/shm").f_flag & os.ST_NOEXEC
KERNEL = ("env", f"LD_PRELOAD={XSTATE}", *(["TMPDIR=/var/tmp"] if IS_SHM_NOEXEC else []), LINUX)


# ---- outside ------------------------------------------------------------------------------------------------------------

def netns(usual):
    """The name of a test's network namespace. Two runs on one machine need two, and what the guest's script makes stays behind: so
    $OXBOW_NETNS goes before the name, and does not replace it."""
    return os.environ.get("OXBOW_NETNS", "") + usual


def ip(*arguments):
    done = subprocess.run(["ip", *arguments], stderr=subprocess.PIPE, text=True, check=False)
    expect(done.returncode == 0, f"ip {' '.join(arguments)}: {done.stderr.strip()}")


@contextlib.contextmanager
def empty_netns(name):
    """A network namespace for as long as it is used. What a run that was killed has left under this name is taken away first."""
    with open(f"/run/lock/oxbow-netns-{name}", "w", encoding="utf-8") as lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError as why:
            raise harness.Broken(f"another run on this machine has the network namespace {name}: give this one a prefix, $OXBOW_NETNS") from why
        if os.path.exists(f"/run/netns/{name}"):
            ip("netns", "del", name)
        ip("netns", "add", name)
        try:
            yield
        finally:
            ip("netns", "del", name)


@contextlib.contextmanager
def network(namespace):
    """Where a guest has its network, and a daemon beside it may listen."""
    with empty_netns(namespace):
        ip("-n", namespace, "link", "set", "lo", "up")
        ip("netns", "exec", namespace, "ip", "tuntap", "add", "tap0", "mode", "tap")
        ip("-n", namespace, "addr", "add", f"{HOST}/24", "dev", "tap0")
        ip("-n", namespace, "link", "set", "tap0", "up")
        yield


@functools.cache
def cores():
    """A guest is processes that only ever wait for each other: on a busy machine they take a quarter less on one core. So a test that runs
    guests has a core for them while it lives, as long as there are any."""
    usable = sorted(os.sched_getaffinity(0))
    for core in usable:
        lock = os.open(f"/run/lock/oxbow-guest-core-{core}", os.O_CREAT | os.O_RDWR | os.O_CLOEXEC, 0o600)
        with contextlib.suppress(BlockingIOError):
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            return str(core)
        os.close(lock)
    return ",".join(map(str, usable))


def command_of(namespace, shared, limit_s, words):
    """Boots a guest that runs these words and ends."""
    return ["ip", "netns", "exec", namespace, *boot_of(shared, limit_s, words)]


def boot_of(shared, limit_s, words):
    """The same, where a tap0 is in the caller's own network."""
    with open(os.path.join(shared, "arguments"), "w", encoding="utf-8") as file:
        file.writelines(word + "\n" for word in words[1:])
    return ["taskset", "-c", cores(), "timeout", "-k", "5", str(limit_s),
            *KERNEL, "mem=2G",
            "root=/dev/root", "rootfstype=hostfs", "rootflags=/", "ro", f"init={INIT}", f"guest_out={shared}", f"guest_root={harness.ROOT}",
            f"guest_script={words[0]}", "con=null", "con0=fd:0,fd:1", "quiet", "vec0:transport=tap,ifname=tap0,depth=128,gro=1",
            *os.environ.get("OXBOW_GUEST_OPTIONS", "").split()]


def why_none(tools):
    """Why there can be no guest here that has these programs; None: there can."""
    if os.geteuid() != 0:
        return "a guest needs root"
    if not LINUX:
        return "no kernel for a guest (make guest)"
    missing = [tool for tool in ("ip", *tools) if not shutil.which(tool)]
    return f"not installed: {', '.join(missing)}" if missing else None


def needed(tools):
    """Ends this part as skipped if there can be no guest here that has these programs."""
    why = why_none(tools)
    if why:
        harness.skip(why)


class Kept:
    """A guest that runs one test of `file` after the other: in it a Python takes seconds to start. It is asked by files in a directory that both
    see: run-N has a test's words, said-N what that says, ended-N how it ended. After a test that fails, or leaves something behind, it makes room
    for a new one."""

    def __init__(self, file, namespace, limit_s, *settings):
        self.file, self.namespace, self.limit_s, self.settings = os.path.abspath(file), namespace, limit_s, settings
        self.process, self.stack, self.directory, self.count = None, None, None, 0
        atexit.register(self.end)

    def begin(self):
        """With its network, unless it is there."""
        if self.process:
            return
        self.stack, self.count = contextlib.ExitStack(), 0
        self.directory = self.stack.enter_context(harness.scratch_dir())
        self.stack.enter_context(network(self.namespace))
        console = self.stack.enter_context(open(os.path.join(self.directory, "console"), "w", encoding="utf-8"))
        words = ["/usr/bin/env", f"OXBOW_BUILD={harness.BUILD}", *self.settings, self.file, IN_GUEST]
        self.process = subprocess.Popen(command_of(self.namespace, self.directory, 3600 + self.limit_s, words), stdin=subprocess.DEVNULL,
                                        stdout=console, stderr=subprocess.STDOUT)

    def path(self, kind):
        return os.path.join(self.directory, f"{kind}-{self.count}")

    def read(self, kind):
        with open(self.path(kind), encoding="utf-8", errors="replace") as file:
            return file.read()

    def end(self):
        if not self.process:
            return
        put(self.path("run"), "")
        with contextlib.suppress(subprocess.TimeoutExpired):
            self.process.wait(10)
        self.process.terminate()  # it is timeout(1), which passes this on; a SIGKILL would leave the guest running
        self.process.wait()
        self.process = None
        self.stack.close()

    def has_ended(self):
        return os.path.exists(self.path("ended")) or self.process.poll() is not None

    def run(self, *words):
        """What it said, of which the notes are printed."""
        self.begin()
        put(self.path("run"), " ".join(words))
        try:
            harness.wait_until(self.has_ended, f"end of {words[0]}", self.limit_s, 0.02)
            ended, said = self.read("ended").split(), self.read("said")
        except (OSError, harness.Broken) as why:
            with open(os.path.join(self.directory, "console"), encoding="utf-8", errors="replace") as console:
                last_words = console.read()[-4000:]
            self.end()
            raise harness.Broken(f"the guest died, or stands still: {why}\n{last_words}") from why
        self.count += 1
        if ended != ["0", "clean"]:
            self.end()
        expect(ended[0] == "0", f"in the guest: status {ended[0]}\n{said[-8000:]}")
        for line in said.splitlines():
            if line.startswith("NOTE "):
                print("   ", line.removeprefix("NOTE "))
        return said


def put(path, text):
    """Whole, or not there."""
    with open(path + ".new", "w", encoding="utf-8") as file:
        file.write(text)
    os.rename(path + ".new", path)


def booted(file, tests, usual, limit_s, *settings):
    """Each of `tests`, functions of `file`, as one that runs in a guest with these VARIABLE=VALUE."""
    kept = Kept(file, netns(usual), limit_s, *settings)

    def test_of(name):
        def test():
            said = kept.run(name).splitlines()
            return next((line.removeprefix("SKIP ") for line in said if line.startswith("SKIP ")), None)
        test.__name__ = name
        return test
    return [test_of(test.__name__) for test in tests]


def inside(in_guest):
    """Where this runs in the guest: calls `in_guest` with the words of each test, and ends with the guest."""
    if sys.argv[1:] == [IN_GUEST]:
        serve(in_guest)
        sys.exit(0)


def main(tests, tools, in_guest):
    """The end of such a file: run the tests, or be the guest's part."""
    inside(in_guest)
    needed(tools)
    sys.exit(harness.run_tests(tests, sys.argv[1:]))


# ---- inside -------------------------------------------------------------------------------------------------------------

def processes():
    """Programs that run, and not the kernel's threads."""
    found = set()
    for path in glob.glob("/proc/[0-9]*/exe"):
        with contextlib.suppress(OSError):
            os.readlink(path)
            found.add(int(path.split("/")[2]))
    return found


def traces():
    """Where a test may leave something that another would notice."""
    with open("/proc/mounts", encoding="utf-8") as file:
        mounts = set(file)
    return mounts | set(glob.glob("/sys/class/nvme/*") + glob.glob("/sys/block/*") + glob.glob("/dev/ublkc*") + glob.glob("/run/lock/*"))


def files():
    return set(glob.glob("/tmp/*") + glob.glob("/tmp/.*") + glob.glob("/run/*"))


def clean_up(programs, kept_files):
    for pid in processes() - programs:
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, signal.SIGKILL)
    for path in files() - kept_files:
        call("rm", "-rf", "--one-file-system", path)


def run_one(in_guest, words, said):
    """In a process of its own. Its status."""
    pid = os.fork()
    if pid:
        return os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
    with open(said, "w", buffering=1, encoding="utf-8") as sys.stdout:
        sys.stderr = sys.stdout
        os.dup2(sys.stdout.fileno(), 1)
        os.dup2(sys.stdout.fileno(), 2)
        status = 1
        try:
            in_guest(*words)
            status = 0
        except BaseException:  # whatever it was, it is told  # pylint: disable=broad-except
            traceback.print_exc()
        sys.stdout.flush()
        os._exit(status)


def serve(in_guest):
    """Kept's other half."""
    out, count = os.environ["OUT"], 0
    while True:
        harness.wait_until(lambda: os.path.exists(f"{out}/run-{count}"), "test", 3600, 0.02)
        with open(f"{out}/run-{count}", encoding="utf-8") as file:
            words = file.read().split()
        if not words:
            return
        programs, kept_files, before = processes(), files(), traces()
        status = run_one(in_guest, words, f"{out}/said-{count}")
        clean_up(programs, kept_files)
        put(f"{out}/ended-{count}", f"{status} {'clean' if traces() == before else 'left something'}")
        count += 1


def call(*command, timeout=120):
    print("+", *command, flush=True)
    subprocess.run(command, check=True, stdout=sys.stdout, stderr=sys.stdout, timeout=timeout)


def fill(kind, device, mountpoint):
    """Make a file system, mount it, and put a tree into it twice."""
    call(f"mkfs.{kind}", "-q", device)
    call("mount", device, mountpoint)
    call("cp", "-a", TREE, mountpoint)
    call("cp", "-a", TREE, mountpoint + "/gone")
    call("sync", "-f", mountpoint)


def check(kind, device, mountpoint):
    """It is in order, and the tree is what it was."""
    call(*CHECKS[kind], device)
    call("mount", "-o", "ro", device, mountpoint)
    call("diff", "-r", TREE, os.path.join(mountpoint, os.path.basename(TREE)))
    call("umount", mountpoint)


def fill_trim_and_check(kind, device, mountpoint="/tmp/mnt"):
    os.makedirs(mountpoint)
    fill(kind, device, mountpoint)
    shutil.rmtree(mountpoint + "/gone")
    call("fstrim", "-v", mountpoint)
    call("umount", mountpoint)
    check(kind, device, mountpoint)


if __name__ == "__main__":
    sys.exit(0 if LINUX else 1)
