#!/usr/bin/python3
"""The kernel's own NVMe/TCP host through TLS, in a guest, against oxbowd.

    tests/frontends/nvmf_tls_kernel_test.py [NAME ...]       only the tests whose names contain NAME

The kernel leaves the handshake to tlshd, and its keys to nvme-cli. Debian 12 has no such programs, so Debian 13's run in the guest, with
their own libraries: tests/uml/tls fetches them, once. Else it needs what tests/frontends/nvmf_kernel_test.py needs, and is skipped without.
"""
import base64
import binascii
import ctypes
import glob
import os
import re
import subprocess
import sys

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import guest  # noqa: E402
import harness  # noqa: E402
from frontends import nvmf_kernel_test as kernel  # noqa: E402
from frontends import nvmf_tls_test as tls  # noqa: E402
from guest import call  # noqa: E402
from harness import expect, wait_until  # noqa: E402

GUEST = guest.Kept(__file__, guest.netns("oxtls"), 120)
TOOLS = next((path for up in ("..", "../..") if os.path.isdir(path := os.path.join(harness.ROOT, up, "shared/guest/tls"))),
             os.path.join(harness.ROOT, "build/uml/tls"))
FETCH = os.path.join(harness.ROOT, "tests/uml/tls")
OTHER_PORT = "4421"
KILLS = min(kernel.KILLS, 1)


# ---- outside ------------------------------------------------------------------------------------------------------------

def tools_fetch():
    """Ends this part as skipped if they cannot be had."""
    if os.path.isdir(TOOLS):
        return
    fetched = subprocess.run([FETCH], stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)
    if fetched.returncode != 0:
        harness.skip(f"cannot fetch Debian 13's tlshd: {(fetched.stdout.splitlines() or ['?'])[-1]}")


class Outside(kernel.Outside):
    def allow_key(self, nqn, key):
        self.daemon.api.call("PUT", f"/v1/volumes/disk/hosts/{nqn}", {"tls_key": key})


def with_daemon(what, *logged, options=()):
    """Has `what` done in the guest with the key that a volume's list has for it. The log has each of `logged` at the end."""
    with kernel.daemon_beside(GUEST, "--nvme-tls=required", *options) as daemon:
        key = daemon.oxbow("volume", "allow", "disk", kernel.HOST_NQN, "--generate-tls-key")["tls_key"]
        kernel.run_guest(GUEST, Outside(daemon), what, key)
        log = daemon.log_text()
    for pattern in logged:
        expect(re.search(pattern, log), f"{pattern} is not in the log:\n{log}")


def the_kernel_comes_through_tls_with_the_key_that_oxbow_made_and_keeps_a_file_system():
    with_daemon("filesystem", r"nvmf\.connected: .* queue=1 .* tls=1")


def the_kernel_finds_a_key_of_either_version_on_its_keyring():
    with_daemon("keyring")


def a_daemon_killed_under_verified_load_through_tls_is_a_pause():
    with_daemon("kills")


def the_kernel_is_refused_without_a_key_with_a_wrong_one_and_in_the_clear():
    with_daemon("refusals", r'nvmf\.dropped: .*because="the peer offered no known TLS key"',
                r'nvmf\.dropped: .*because="unencrypted connection, but TLS is required')


def volumes_are_found_and_connected_through_tls():
    with_daemon("discovery")


def oxbow_attach_comes_through_tls_by_two_ways_and_a_killed_daemon_is_a_pause():
    with_daemon("attach", options=(f"--nvme=tcp:{guest.HOST}:{OTHER_PORT}",))


# ---- inside -------------------------------------------------------------------------------------------------------------

def tool(name):
    """A program of Debian 13."""
    libraries = f"{TOOLS}/usr/lib/x86_64-linux-gnu"
    return [f"{TOOLS}/usr/lib64/ld-linux-x86-64.so.2", "--library-path", libraries, f"{TOOLS}/usr/sbin/{name}"]


def keyring_clear():
    """It outlives a test, and the kernel might take a key that another has left there."""
    with open("/proc/keys", encoding="utf-8") as keys:
        keyring = next(int(line.split()[0], 16) for line in keys if "keyring   .nvme" in line)
    expect(ctypes.CDLL(None).syscall(250, 7, keyring) == 0, "KEYCTL_CLEAR")


def is_listening():
    """Does a program listen for news of the kernel's by generic netlink (protocol 16)?"""
    with open("/proc/net/netlink", encoding="utf-8") as sockets:
        rows = [line.split() for line in sockets][1:]
    return any(row[1] == "16" and int(row[3], 16) for row in rows)


def handshakes_begin(*targets):
    """tlshd asks for the name of whom it speaks to, and would wait for a DNS that is not there: so it has an /etc/hosts."""
    guest.put("/tmp/hosts", "".join(f"{address} target\n" for address in (guest.HOST, *targets)))
    guest.put("/tmp/tlshd.conf", "[debug]\nloglevel=1\n")
    command = ["unshare", "-m", "/bin/sh", "-c", 'mount --bind /tmp/hosts /etc/hosts && exec "$@"', "sh", *tool("tlshd"), "-s", "-c", "/tmp/tlshd.conf"]
    with open("/tmp/tlshd.log", "w", encoding="utf-8") as log:
        subprocess.Popen(command, stdout=log, stderr=log)
    wait_until(is_listening, "tlshd")


def connect_words(*more):
    return [*tool("nvme"), "connect", "-n", kernel.NQN, *kernel.where("--reconnect-delay=1", "--ctrl-loss-tmo=-1", "--tls", *more)]


def connect(*more):
    call(*connect_words(*more))
    wait_until(lambda: os.path.exists(kernel.DEVICE), kernel.DEVICE)


def filesystem(key):
    connect(f"--tls-key={key}")
    guest.fill_trim_and_check("ext4", kernel.DEVICE)
    kernel.disconnect()


def keyring(key):
    """Keys as the specification has them, which that nvme-cli does not make by itself. The kernel prefers version 1."""
    for version in (0, 1):
        identity, session = tls.session_key(key, version)
        text = base64.b64encode(session + binascii.crc32(session).to_bytes(4, "little")).decode()
        guest.put("/tmp/keys", f"{identity} NVMeTLSkey-1:01:{text}:\n")
        call(*tool("nvme"), "tls-key", "--import", "--keyfile=/tmp/keys")
        connect()
        kernel.disconnect()


def survive_kills(count):
    for _ in range(count):
        served = kernel.served_now()
        kernel.outside("restart")
        wait_until(lambda: kernel.served_now() > served + 100, "I/O after a kill", 60)  # pylint: disable=cell-var-from-loop


def kills(key):
    connect(f"--tls-key={key}")
    load = kernel.fio_start()
    survive_kills(KILLS)
    kernel.fio_result(load)
    kernel.disconnect()


def refusals(_):
    wrong = kernel.ask(*tool("nvme"), "gen-tls-key").strip()
    for more in ([], [f"--tls-key={wrong}"]):
        done = subprocess.run(connect_words(*more), check=False, capture_output=True, text=True, timeout=60)
        expect(done.returncode != 0 and not os.path.exists(kernel.DEVICE), f"connected with {more}: {done}")
    kernel.connect_is_refused()


def discovery(key):
    """For that there is no --tls-key: keys lie on the keyring, for each subsystem one."""
    for nqn in ("nqn.2014-08.org.nvmexpress.discovery", kernel.NQN):
        call(*tool("nvme"), "check-tls-key", "--insert", "--identity=1", "-n", kernel.HOST_NQN, "-c", nqn, "-d", key)
    call(*tool("nvme"), "connect-all", *kernel.where("--tls"))
    wait_until(lambda: os.path.exists("/dev/nvme1n1"), "the volume's device")
    kernel.disconnect()


def ways_live():
    count = 0
    for path in glob.glob("/sys/class/nvme/nvme*/state"):
        with open(path, encoding="utf-8") as state:
            count += state.read().strip() == "live"
    return count


def attach(key):
    guest.put("/tmp/key", key + "\n")
    places = ["--state-dir=/tmp/attach", "--links=/tmp/links"]
    command = [harness.OXBOW, "attach", kernel.VOLUME_ID, "--at", f"{guest.HOST}:{kernel.PORT},{guest.HOST}:{OTHER_PORT}", "--as=disk",
               "--tls-key-file=/tmp/key", *places]
    refused = subprocess.run(command, check=False, capture_output=True, text=True)
    expect(refused.returncode == 1 and "access list has a different key for this host" in refused.stderr, f"{refused}")
    file = next(path for path in ("/etc/nvme/hostnqn", "/tmp/attach/hostnqn") if os.path.exists(path))
    with open(file, encoding="utf-8") as name:
        kernel.outside("allow_key", name.read().strip(), key)
    call(*command)
    expect(ways_live() == 2, "both are connected")
    kernel.outside("restart")
    call("dd", "if=/dev/urandom", "of=/tmp/links/disk", "bs=64k", "count=16", "oflag=direct")
    wait_until(lambda: ways_live() == 2, "both ways again")
    call(harness.OXBOW, "detach", "disk", *places)
    call(*command[:2], "disk", *command[3:])  # by its name, which is looked up through TLS too
    expect(ways_live() == 2, "both are connected by name")
    call(harness.OXBOW, "detach", "disk", *places)


TESTS = [
    the_kernel_comes_through_tls_with_the_key_that_oxbow_made_and_keeps_a_file_system,
    the_kernel_finds_a_key_of_either_version_on_its_keyring,
    a_daemon_killed_under_verified_load_through_tls_is_a_pause,
    the_kernel_is_refused_without_a_key_with_a_wrong_one_and_in_the_clear,
    volumes_are_found_and_connected_through_tls,
    oxbow_attach_comes_through_tls_by_two_ways_and_a_killed_daemon_is_a_pause,
]


def in_guest(what, *arguments):
    keyring_clear()
    handshakes_begin()
    try:
        globals()[what](*arguments)
    except BaseException:
        call("/bin/sh", "-c", "dmesg | tail -20; cat /tmp/tlshd.log")
        raise


if __name__ == "__main__":
    guest.inside(in_guest)
    guest.needed(("nvme", "fio", "mkfs.ext4", "fstrim"))
    tools_fetch()
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
