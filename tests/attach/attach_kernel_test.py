#!/usr/bin/python3
"""`oxbow attach` by the NVMe/TCP and ublk of a real Linux 6.12 (user-mode Linux, half a second to boot): oxbowd runs in the guest.

    tests/attach/attach_kernel_test.py [NAME ...]      only the tests whose names contain NAME

Needs root and the guest kernel (tests/guest.py); without them it is skipped. OXBOW_UDEVD names udev's
daemon, where it is not installed; without one the test of udev's rule is skipped.
"""
import contextlib
import glob
import os
import shutil
import signal
import stat
import struct
import subprocess
import sys
import tempfile
import time

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from attach import attach_test  # noqa: E402
import encryption  # noqa: E402
import guest  # noqa: E402
import harness  # noqa: E402
from attach.attach_test import call, mounted  # noqa: E402
from harness import GIB, MIB, expect, wait_until  # noqa: E402

ADDRESS = "127.0.0.1:4420"
OPEN = (f"--nvme=tcp:{ADDRESS}", "--nvme-insecure")  # for a host that does not list itself
PREFIX = "nqn.2026-11.dev.oxbow:volume:"
KILLS = int(os.environ.get("OXBOW_KILLS", "5"))
VOLUME_BYTES = 128 * MIB
GUEST_LIMIT_S = 400
STEPS = tuple(step for step in attach_test.STEPS if step not in ("ioctl", "umount2", "kill", "fcntl"))  # those there are by NVMe
UDEVD = os.environ.get("OXBOW_UDEVD") or shutil.which("systemd-udevd") or next(iter(glob.glob("/lib/systemd/systemd-udevd")), "")


# ---- inside: tools ------------------------------------------------------------------------------------------------------

class GuestHost(attach_test.Host):
    """Whose kernel can connect."""

    def traces(self):
        return super().traces() + [f"{c}: {nqn}" for c, nqn in connections() if nqn.startswith(PREFIX)]


def read(path):
    with open(path, encoding="utf-8") as file:
        return file.read().strip()


def connections():
    """(controller, name of its subsystem)"""
    found = []
    for path in glob.glob("/sys/class/nvme/*/subsysnqn"):
        with contextlib.suppress(OSError):
            found.append((os.path.basename(os.path.dirname(path)), read(path)))
    return found


def nqn_of(daemon, volume):
    return daemon.api.volume(volume)["nqn"]


@contextlib.contextmanager
def host_and_daemon(*volumes, options=(f"--nvme=tcp:{ADDRESS}",)):
    directory = "/tmp/oxbow"
    os.makedirs(directory)
    daemon = harness.Daemon(directory, f"--init-pool={directory}/pool,{GIB}", *options)
    host = GuestHost(directory, daemon.socket)
    try:
        with harness.running(daemon):
            for volume in volumes:
                daemon.api.volume_create(volume, VOLUME_BYTES)
            yield host, daemon
            for attached in host.listed():
                host.detach(attached["id"], "--owner", attached["owners"][0])
            host.expect_nothing("at the end")
            daemon.pool_check()
    except BaseException:
        subprocess.run("dmesg | tail -40; cat /tmp/oxbow/attach/*-*", shell=True, check=False)
        raise


def nvme(*words):
    call("nvme", *words)


def connect_by_hand(nqn, address=ADDRESS):
    host, port = address.split(":")
    nvme("connect", "-t", "tcp", "-a", host, "-s", port, "-n", nqn, "--ctrl-loss-tmo=600", "--reconnect-delay=5")


def attribute(controller, name):
    return read(f"/sys/class/nvme/{controller}/{name}")


def controller_of(nqn):
    return next(c for c, name in connections() if name == nqn)


# ---- inside: by NVMe ----------------------------------------------------------------------------------------------------

def fio_start(mountpoint, *options):
    """Returns when its job has begun: a fault before that would meet no load."""
    began = os.path.join(tempfile.mkdtemp(), "began")
    load = subprocess.Popen(["fio", "--name=load", f"--directory={mountpoint}", "--size=16m", "--rw=randwrite", "--bs=4k",
                             "--ioengine=libaio", "--iodepth=16", "--direct=1", "--verify=crc32c", "--verify_fatal=1",
                             "--verify_backlog=256", "--time_based", "--runtime=100000", "--eta=never", "--output=/tmp/fio.out",
                             f"--exec_prerun=touch {began}", *guest.FIO_RESTS, *options], cwd=os.path.dirname(began))
    wait_until(lambda: os.path.exists(began), "the start of fio's job", 60)
    return load


def fio_end(load):
    load.send_signal(2)
    load.wait(60)
    text = read("/tmp/fio.out")
    expect("verify:" not in text and "err= 0" in text, text)


def by_nvme_it_is_a_disk_whose_daemon_may_be_killed_under_load():
    with host_and_daemon("disk") as (host, daemon):
        done = host.attach("disk")
        expect(done["by"] == "nvme" and done["link"] == host.links + "/disk", f"{done}")
        expect(any("udev is not running" in note for note in done["notes"]), f"{done['notes']}")
        controller = controller_of(nqn_of(daemon, "disk"))
        expect(attribute(controller, "ctrl_loss_tmo") == "off", attribute(controller, "ctrl_loss_tmo"))
        expect(attribute(controller, "reconnect_delay") == "1", attribute(controller, "reconnect_delay"))
        call("mkfs.ext4", "-q", done["link"])
        with mounted(done["link"], "/tmp") as mountpoint:
            load = fio_start(mountpoint, "--size=32m")
            for _ in range(KILLS):
                time.sleep(0.5)  # the moment is the test
                expect(load.poll() is None, "fio ended")
                daemon.kill()
                expect(host.listed()[0]["state"] == "attached", "it is gone with its daemon")
                expect(host.refused("detach", "disk")["error"] == "BUSY", "detached while mounted")
                daemon.start()
                wait_until(lambda: attribute(controller, "state") == "live", "return of the connection", 30)
                expect(host.attach("disk")["device"] == done["device"], "it is another device")
            fio_end(load)
            shutil.copytree("/usr/include/linux", mountpoint + "/tree", symlinks=True)
            refusal = host.refused("detach", "disk")
            expect(refusal["error"] == "BUSY" and mountpoint in refusal["message"], f"{refusal}")
        host.detach("disk")
        host.expect_nothing("detached")
        expect(host.detach("disk")["state"] == "detached", "nothing to detach")
        again = host.attach("disk")
        expect(again["link"] == done["link"], "the link is another")
        call("fsck.ext4", "-f", "-n", again["link"])
        with mounted(again["link"], "/tmp") as mountpoint:
            call("diff", "-r", "--no-dereference", "/usr/include/linux", mountpoint + "/tree")


def an_attach_killed_at_any_step_is_finished_or_undone():
    with host_and_daemon("disk") as (host, _):
        attach_test.killed_at_every_step(host, lambda: None, ("attach", "disk"), STEPS)


def a_detach_killed_at_any_step_is_finished_or_undone():
    with host_and_daemon("disk") as (host, _):
        attach_test.killed_at_every_step(host, lambda: host.attach("disk"), ("detach", "disk"), STEPS)


def it_is_connected_as_the_host_that_this_is():
    with host_and_daemon("disk") as (host, daemon):
        daemon.api.snapshot_create("disk", "s")  # a volume's device has its lease in both names
        host.attach("disk@s")
        (seen,) = daemon.api.call("GET", "/v1/nvme")["associations"]
        for name, field in (("hostnqn", "host"), ("hostid", "host_id")):
            known = f"/etc/nvme/{name}" if os.path.exists(f"/etc/nvme/{name}") else f"{host.state}/{name}"
            expect(seen[field] == read(known), f"{name} is {seen[field]}")


def where_nobody_listens_it_fails_and_leaves_nothing():
    with host_and_daemon("disk") as (host, daemon):
        refusal = host.refused("attach", "disk", "--at", "127.0.0.1:4499")
        expect(refusal["error"] == "CLOSED" and "4499" in refusal["message"], f"{refusal}")
        host.expect_nothing("refused")
        volume_id = daemon.api.volume("disk")["id"]
        daemon.kill()
        expect(host.refused("attach", volume_id, "--at", ADDRESS)["error"] == "CLOSED", "its daemon is dead")
        host.expect_nothing("refused")
        daemon.start()


def a_volume_of_another_hosts_daemon_is_attached_by_its_uuid():
    with host_and_daemon("disk", options=OPEN) as (host, daemon):
        volume_id, host.socket = daemon.api.volume("disk")["id"], "/nonexistent"
        done = host.attach(volume_id, "--at", ADDRESS)
        expect(done["link"] == f"{host.links}/{volume_id}" and done["by"] == "nvme", f"{done}")
        expect(host.attach(volume_id, "--at", ADDRESS)["device"] == done["device"], "again")
        host.detach(volume_id)
        expect(host.attach(PREFIX + volume_id, "--at", "localhost:4420", "--as", "far")["link"] == host.links + "/far", "by its NQN")
        expect(host.attach("far")["device"] == done["device"], "by what it is called here")
        host.detach("far")


def a_secret_is_read_from_a_file_and_without_it_nothing_is_left():
    with host_and_daemon("disk", options=(f"--nvme=tcp:{ADDRESS}", "--nvme-authenticated")) as (host, daemon):
        refusal = host.refused("attach", "disk")
        expect("could not connect" in refusal["message"], f"{refusal}")
        host.expect_nothing("refused")
        identity = read("/etc/nvme/hostnqn") if os.path.exists("/etc/nvme/hostnqn") else read(host.state + "/hostnqn")
        made = daemon.oxbow("volume", "allow", "disk", identity, "--generate-secret")
        with open("/tmp/secret", "w", encoding="ascii") as file:
            file.write(made["secret"] + "\n")
        done = host.attach("disk", "--secret-file", "/tmp/secret")
        expect(made["secret"] not in read(f"{host.state}/{done['id']}"), "the secret is on record")
        nvme("disconnect", "-n", nqn_of(daemon, "disk"))
        expect(host.oxbow("attachment", "reap")["left"] == 0, "it could not be connected again")
        expect(host.attach("disk")["by"] == "nvme", "with the file that is on record")


def a_host_that_has_to_come_through_tls_is_told_what_it_lacks():
    with host_and_daemon("disk", options=(f"--nvme=tcp:{ADDRESS}", "--nvme-tls=allowed")) as (host, daemon):
        host.attach("disk")  # without a list it may, from loopback
        host.detach("disk")
        identity = read("/etc/nvme/hostnqn") if os.path.exists("/etc/nvme/hostnqn") else read(host.state + "/hostnqn")
        made = daemon.oxbow("volume", "allow", "disk", identity, "--generate-tls-key")
        refusal = host.refused("attach", "disk", "--by", "nvme")
        expect("requires TLS for this host" in refusal["message"] and "--tls-key-file" in refusal["hint"], f"{refusal}")
        with open("/tmp/key", "w", encoding="ascii") as file:
            file.write(made["tls_key"] + "\n")
        refusal = host.refused("attach", "disk", "--by", "nvme", "--tls-key-file", "/tmp/key")
        expect("tlshd" in refusal["hint"], f"{refusal}")  # nvmf_tls_kernel_test.py has one
        host.expect_nothing("refused")


def a_missing_master_key_is_named():
    key_file = "/tmp/master.key"
    encryption.keys_put(key_file, encryption.OLD)
    with host_and_daemon(options=(f"--nvme=tcp:{ADDRESS}", f"--master-key-file={key_file}")) as (host, daemon):
        daemon.oxbow("volume", "create", "db", "--size", "1M", "--encrypt")
        os.unlink(key_file)
        daemon.restart()
        error = host.refused("attach", "db", "--by", "nvme")
        expect(f"lacks master key {encryption.key_id(encryption.OLD).hex()}" in error["message"], f"{error}")


def detach_without_the_daemon(host, *words):
    """The device goes. Its lease and its entry on the access list are the daemon's, so the command says that they are left."""
    error = host.refused("detach", *words)
    expect("was removed, but" in error["message"] and not connections(), f"{error}")


def a_detach_removes_the_device_without_the_daemon():
    with host_and_daemon("disk") as (host, daemon):
        host.attach("disk")
        daemon.kill()
        detach_without_the_daemon(host, "disk")
        daemon.start()
        host.oxbow("attachment", "reap")
        host.expect_nothing("detached")


def a_daemon_that_stands_still_does_not_hold_a_detach_up_for_good():
    with host_and_daemon("disk") as (host, daemon):
        device = host.attach("disk")["device"]
        daemon.freeze()
        reader = subprocess.Popen(["dd", f"if={device}", "of=/dev/null", "bs=4k", "count=1", "iflag=direct"], stderr=subprocess.DEVNULL)
        wait_until(lambda: read(f"/sys/block/{os.path.basename(device)}/inflight").split()[0] == "1", "read under way")
        expect(host.refused("detach", device)["error"] == "BUSY", "somebody reads")
        began = time.monotonic()
        detach_without_the_daemon(host, device, "--force")
        print(f"NOTE detached within {time.monotonic() - began:.1f} s")
        reader.wait(60)
        daemon.process.send_signal(signal.SIGCONT)


def a_disk_without_a_node_in_dev_is_not_taken_away():
    with host_and_daemon("disk") as (host, _):
        device = host.attach("disk")["device"]
        number = os.stat(device).st_rdev
        with open(device, "rb"):
            os.unlink(device)
            expect(host.refused("detach", "disk")["error"] == "NOENT", "nobody could look who has it open")
        expect(connections(), "it is gone")
        os.mknod(device, 0o600 | stat.S_IFBLK, number)
        host.detach("disk")
        os.unlink(device)  # the kernel removes only its own nodes, and the next disk with this name may have another number


def a_forced_detach_takes_it_away_from_a_mount_whose_daemon_is_gone():
    with host_and_daemon("disk") as (host, daemon):
        done = host.attach("disk")
        call("mkfs.ext4", "-q", done["link"])
        with mounted(done["link"], "/tmp") as mountpoint:
            daemon.kill()
            writer = subprocess.Popen(["dd", "if=/dev/zero", f"of={mountpoint}/x", "bs=1M", "count=1", "oflag=direct"],
                                      stderr=subprocess.DEVNULL)
            expect(host.refused("detach", "disk")["error"] in ("BUSY", "TIMEOUT"), "without force")
            detach_without_the_daemon(host, "disk", "--force")
            expect(writer.wait(30) != 0, "a write to nowhere succeeded")
        daemon.start()
        host.oxbow("attachment", "reap")
        wait_until(lambda: not host.traces(), "everything to go")


# ---- inside: what nobody owns --------------------------------------------------------------------------------------------

@contextlib.contextmanager
def somebody_elses_target(nqn, port):
    """The kernel's own NVMe target, on a file."""
    with open("/tmp/other.img", "wb") as file:
        file.truncate(16 * MIB)
    device = subprocess.run(["losetup", "--find", "--show", "/tmp/other.img"], check=True, capture_output=True, text=True).stdout.strip()
    root = "/sys/kernel/config/nvmet"
    subsystem, listener = f"{root}/subsystems/{nqn}", f"{root}/ports/1"
    for directory in (subsystem, subsystem + "/namespaces/1", listener):
        os.makedirs(directory)
    for name, value in ((subsystem + "/attr_allow_any_host", "1"), (subsystem + "/namespaces/1/device_path", device),
                        (subsystem + "/namespaces/1/enable", "1"), (listener + "/addr_trtype", "tcp"),
                        (listener + "/addr_adrfam", "ipv4"), (listener + "/addr_traddr", "127.0.0.1"), (listener + "/addr_trsvcid", port)):
        with open(name, "w", encoding="ascii") as file:
            file.write(value)
    os.symlink(subsystem, f"{listener}/subsystems/{nqn}")
    yield


def a_connection_that_nobody_owns_is_reaped_and_only_one_of_ours():
    other = f"nqn.2026-11.dev.other:volume:{harness.new_id()}"
    with host_and_daemon("disk", "used", "kept", options=OPEN) as (host, daemon), somebody_elses_target(other, "4421"):
        kept = host.attach("kept")
        for nqn, address in ((nqn_of(daemon, "disk"), ADDRESS), (nqn_of(daemon, "used"), ADDRESS), (other, "127.0.0.1:4421")):
            connect_by_hand(nqn, address)
        wait_until(lambda: len(glob.glob("/dev/nvme*n1")) == 4, "four disks")
        used = next(device for device in glob.glob("/dev/nvme*n1")
                    if read(f"/sys/class/block/{os.path.basename(device)}/device/subsysnqn") == nqn_of(daemon, "used"))
        with open(used, "rb"):
            reaped = host.oxbow("attachment", "reap")
        states = {one["id"]: one["state"] for one in reaped["reaped"]}
        expect(states == {daemon.api.volume("disk")["id"]: "done", daemon.api.volume("used")["id"]: "left"}, f"{reaped}")
        left = {nqn for _, nqn in connections()}
        expect(left == {other, nqn_of(daemon, "used"), nqn_of(daemon, "kept")}, f"{left}")
        expect(os.path.realpath(kept["link"]) == kept["device"], "ours is gone")
        host.oxbow("attachment", "reap")
        expect(nqn_of(daemon, "used") not in {nqn for _, nqn in connections()}, "it is not in use any more")
        nvme("disconnect", "-n", other)


def a_connection_made_by_hand_becomes_ours_when_it_is_attached_and_goes_when_it_is_detached():
    with host_and_daemon("disk", options=OPEN) as (host, daemon):
        nqn = nqn_of(daemon, "disk")
        connect_by_hand(nqn)
        controller = controller_of(nqn)
        with open(f"/sys/class/nvme/{controller}/fast_io_fail_tmo", "w", encoding="ascii") as seconds:
            seconds.write("3")
        host.attach("disk")
        expect([c for c, _ in connections()] == [controller], "it was connected once more")
        for name in ("ctrl_loss_tmo", "fast_io_fail_tmo"):
            expect(attribute(controller, name) == "off", f"it would be given up: {name} is {attribute(controller, name)}")
        expect(host.oxbow("attachment", "reap")["reaped"] == [], "it is owned now")
        host.detach("disk")
        connect_by_hand(nqn)
        expect(host.detach("disk")["state"] == "detached" and not connections(), f"{connections()}")


def what_a_reboot_takes_is_made_again_with_the_same_link():
    with host_and_daemon("disk") as (host, daemon):
        done = host.attach("disk", "--as", "data/one")
        nvme("disconnect", "-n", nqn_of(daemon, "disk"))
        os.unlink(done["link"])
        expect(host.listed()[0]["state"] == "gone", f"{host.listed()}")
        daemon.kill()
        reaped = host.run("attachment", "reap")
        expect(reaped.returncode == 1 and host.listed()[0]["state"] == "gone", "without its daemon it cannot be made, and is wanted")
        daemon.start()
        host.oxbow("attachment", "reap")
        again = host.listed()[0]
        expect(again["state"] == "attached" and again["link"] == done["link"], f"{again}")
        expect(os.path.realpath(again["link"]) == again["device"], "the link leads elsewhere")


# ---- inside: by ublk ----------------------------------------------------------------------------------------------------

def what_this_host_is_to_have_is_the_same_disk_over_a_kill_and_there_again_when_somebody_takes_it():
    from attach import keep_test
    with host_and_daemon("disk", options=(f"--nvme=tcp:{ADDRESS}", "--node=here")) as (host, daemon):
        keeper = keep_test.Keeper(host)
        wanted = daemon.oxbow("attach", "disk", "--on", "here")
        expect(wanted["by"] == "nvme" and os.path.realpath(wanted["link"]) == wanted["device"], f"{wanted}")
        call("mkfs.ext4", "-q", wanted["link"])
        with mounted(wanted["link"], "/tmp") as mountpoint:
            daemon.restart()
            shutil.copytree("/usr/include/linux", mountpoint + "/tree", symlinks=True)
            told = lambda: (keep_test.attachment(daemon) or {}).get("is_attached")  # noqa: E731
            wait_until(told, "the new daemon to be told")
            expect(host.listed()[0]["device"] == wanted["device"], f"{host.listed()}")
        host.detach("disk", "--owner", "cluster")
        wait_until(lambda: [one["state"] for one in host.listed()] == ["attached"], "the disk again")
        daemon.oxbow("detach", "disk", "--on", "here")
        host.expect_nothing("not wanted any more")
        keeper.kill()


def a_snapshot_is_a_read_only_disk():
    with host_and_daemon("disk") as (host, daemon):
        call("mkfs.ext4", "-q", host.attach("disk")["link"])
        daemon.api.snapshot_create("disk", "mon")
        for asked, by in (((), "nvme"), (("--by", "ublk"), "ublk")):
            done = host.attach("disk@mon", *asked)
            expect(done["by"] == by and done["read_only"], f"{done}")
            expect(open(f"/sys/block/{os.path.basename(done['device'])}/ro").read() == "1\n", "the kernel would write to it")
            call("fsck.ext4", "-f", "-n", done["link"])
            with open(done["link"], "rb"):
                expect(host.refused("detach", "disk@mon")["error"] == "BUSY", "it is open")
            host.detach("disk@mon")
        expect(not daemon.api.call("GET", "/v1/ublk")["devices"], "the daemon still has it")


def without_nvme_it_is_ublk_and_an_attach_killed_around_any_request_is_finished_or_undone():
    with host_and_daemon("disk", options=()) as (host, _):
        done = host.attach("disk")
        expect(done["by"] == "ublk" and "cannot use nvme: the daemon does not serve NVMe/TCP" in done["notes"][0], f"{done}")
        host.detach("disk")
        attach_test.killed_at_every_step(host, lambda: None, ("attach", "disk"), ("sendto", "rename", "symlink"))


def on_epoll_ublk_is_passed_over_and_a_device_of_before_waits_for_io_uring():
    reason = "ublk needs io_uring, and oxbowd runs on epoll"
    with host_and_daemon("disk", "before", options=("--io-backend=epoll",)) as (host, daemon):
        def restart_on(backend):
            daemon.stop()
            daemon.arguments.append(f"--io-backend={backend}")
            daemon.process = daemon.spawn()

        def is_passed_over():
            done = host.attach("disk")
            expect(done["by"] == "knbd" and reason in done["notes"][0], f"{done}")
            host.detach("disk")

        is_passed_over()
        expect(reason in host.refused("attach", "disk", "--by", "ublk")["message"], "the refusal has no reason")
        restart_on("io_uring")
        daemon.wait_ready()
        device = host.attach("before", "--by", "ublk")["device"]
        restart_on("epoll")
        wait_until(lambda: reason in daemon.oxbow("status", check=False).stdout, "reason in the status", 60, 0.2)
        is_passed_over()
        restart_on("io_uring")
        daemon.wait_ready()
        expect(host.attach("before")["device"] == device, "the device was not recovered")


def each_way_is_taken_when_it_is_asked_for():
    with host_and_daemon("disk") as (host, _):
        for way, name in (("nvme", "nvme"), ("ublk", "ublkb"), ("nbd", "loop")):
            done = host.attach("disk", "--by", way)
            expect(done["by"] == way and os.path.basename(done["device"]).startswith(name), f"{done}")
            expect(host.attach("disk")["device"] == done["device"], "not said, it is the one there is")
            other = {"nvme": "nbd", "ublk": "nvme", "nbd": "ublk"}[way]
            expect(host.refused("attach", "disk", "--by", other)["error"] == "EXISTS", "by another way as well")
            host.detach("disk")
            host.expect_nothing(f"detached from {way}")


# ---- inside: links that the daemon makes too ----------------------------------------------------------------------------

def replicated_create(daemon, name):
    """Its link has no pool in it, whoever makes that."""
    return daemon.api.call("POST", "/v1/volumes", {"name": name, "size_bytes": 8 * MIB, "replicas": 1})


def expect_link(link, device, when):
    expect(os.path.realpath(link) == device, f"{when}, {link} leads to {os.path.realpath(link)} and not to {device}")


def the_daemon_leaves_the_link_of_a_renamed_volume_to_its_attachment():
    with host_and_daemon() as (host, daemon):
        host.links = "/dev/oxbow"
        replicated_create(daemon, "db")
        old = host.attach("db", "--by", "ublk")
        daemon.api.volume_rename("db", "old")
        replicated_create(daemon, "db")
        expect("belongs to another device" in daemon.text("ublk", "attach", "db", status=1), "no word of the link")
        expect_link(old["link"], old["device"], "with a namesake")
        daemon.restart()
        expect_link(old["link"], old["device"], "after a restart")
        daemon.oxbow("ublk", "detach", "db")
        expect_link(old["link"], old["device"], "without the namesake")

        host.detach(old["id"])
        old = host.attach("old", "--by", "nvme", "--as", "db")  # of which the daemon has no record
        new = daemon.api.call("POST", "/v1/ublk", {"volume": "db"})
        expect(new["is_link_taken"], f"{new}")
        os.unlink(old["link"])  # as a reboot does
        daemon.restart()
        expect_link(old["link"], new["device"], "before the attachment is made again")
        expect("led to another device" in host.attach(old["id"])["notes"][0], "nobody was told")
        daemon.oxbow("ublk", "detach", "db")


def an_attachment_does_not_take_a_link_that_the_daemon_made():
    with host_and_daemon() as (host, daemon):
        host.links = "/dev/oxbow"
        replicated_create(daemon, "db")
        old = daemon.oxbow("ublk", "attach", "db")
        daemon.api.volume_rename("db", "old")
        replicated_create(daemon, "db")
        for way in ("nvme", "ublk"):
            expect(host.refused("attach", "db", "--by", way)["error"] == "EXISTS", f"by {way}")
        host.detach(host.attach("db", "--by", "nvme", "--as", "new")["link"])
        expect_link("/dev/oxbow/db", old["device"], "after a namesake")
        expect(host.attach("old", "--by", "ublk", "--as", "db")["device"] == old["device"], "its own link is refused")
        host.detach("old")


def the_daemons_link_leads_to_the_volume_that_was_attached_by_that_name():
    with host_and_daemon() as (_, daemon):
        replicated_create(daemon, "db")
        first = daemon.oxbow("ublk", "attach", "db")["device"]
        daemon.api.volume_rename("db", "old")
        replicated_create(daemon, "db")
        second = daemon.oxbow("ublk", "attach", "db")["device"]
        expect_link("/dev/oxbow/db", second, "after the name's new volume was attached")
        daemon.api.volume_rename("db", "new")
        daemon.api.volume_rename("old", "db")
        daemon.oxbow("ublk", "attach", "db")
        expect_link("/dev/oxbow/db", first, "after an attached volume got the name")
        daemon.restart()
        expect_link("/dev/oxbow/db", first, "after a restart")
        expect_link("/dev/oxbow/new", second, "after a restart")
        snapshots = []
        for _ in range(2):
            daemon.api.snapshot_create("new", "now")
            snapshots.append(daemon.oxbow("ublk", "attach", "new@now")["device"])
            daemon.api.call("PATCH", "/v1/snapshots/new@now", {"name": f"s{len(snapshots)}"})
        daemon.oxbow("ublk", "attach", "new@s1")
        expect_link("/dev/oxbow/new@s1", snapshots[0], "after a snapshot was renamed")
        expect_link("/dev/oxbow/new@now", snapshots[1], "after another snapshot was attached again")
        for name in ("new@s1", "new@s2", "new"):
            daemon.oxbow("ublk", "detach", name)
        expect(os.listdir("/dev/oxbow") == ["db"], f"left: {os.listdir('/dev/oxbow')}")
        daemon.oxbow("ublk", "detach", "db")


def the_daemons_link_follows_the_name_also_to_an_attachment_with_another_link():
    with host_and_daemon() as (host, daemon):
        host.links = "/dev/oxbow"
        replicated_create(daemon, "db")
        daemon.oxbow("ublk", "attach", "db")
        daemon.api.volume_rename("db", "old")
        replicated_create(daemon, "db")
        new = host.attach("db", "--by", "ublk", "--as", "new")
        for link in ("/dev/oxbow/db", "/dev/oxbow/new"):
            expect_link(link, new["device"], "after the name's new volume was attached")
        daemon.oxbow("ublk", "detach", "old")


def no_link_outlasts_a_device_that_the_daemon_removes():
    with host_and_daemon("raw", "other") as (host, daemon):
        host.links = "/dev/oxbow"
        other = daemon.oxbow("ublk", "attach", "other")
        for more in ((), ("--as", "some/where")):
            link = host.attach("raw", "--by", "ublk", *more)["link"]
            daemon.oxbow("ublk", "detach", "raw")
            expect(not os.path.lexists(link), f"{link} will lead to the next device with that number")
            expect_link("/dev/oxbow/default/other", other["device"], "after another's detach")
            host.detach("raw")
        daemon.oxbow("ublk", "detach", "other")
        replicated_create(daemon, "default")
        expect_link("/dev/oxbow/default", daemon.oxbow("ublk", "attach", "default")["device"], "where a pool's folder was")
        daemon.oxbow("ublk", "detach", "default")


def a_ublk_device_is_shown_by_the_name_that_its_volume_has_now():
    with host_and_daemon("disk") as (host, daemon):
        host.attach("disk", "--by", "ublk")
        daemon.api.volume_rename("disk", "old")
        shown = [daemon.oxbow("ublk", "attach", "old"), *daemon.oxbow("ublk", "list")["devices"]]
        daemon.oxbow("ublk", "detach", "old")
        shown += host.oxbow("attachment", "reap")["reaped"]
        expect([one["volume"] for one in shown] == ["default/old"] * 3, f"{shown}")


def a_detach_says_what_it_left_and_what_it_cannot_know():
    with host_and_daemon("disk") as (host, daemon):
        device = daemon.oxbow("ublk", "attach", "disk")["device"]
        for ref in ("disk", device, "/dev/oxbow/default/disk"):
            done = host.detach(ref)
            expect(done["state"] == "attached" and "oxbow ublk detach" in done["notes"][0], f"{ref}: {done}")
        for outcome in ("detached", "is not attached"):
            said = subprocess.check_output([harness.OXBOW, "-s", daemon.socket, "ublk", "detach", "disk"], text=True)
            expect(said == f"disk {outcome}\n", said)
        host.attach("disk")
        daemon.api.volume_rename("disk", "old")
        unserved = GuestHost("/tmp/oxbow", "/tmp/oxbow/no-socket")
        expect("cannot reach oxbowd" in unserved.detach("old")["notes"][0], "the new name without a daemon")
        expect("is called default/old" in host.detach("disk")["notes"][0], "the old name")


# ---- inside: udev -------------------------------------------------------------------------------------------------------

def udev_makes_the_link_and_follows_the_device():
    if not UDEVD:
        return print("SKIP udev is not installed (OXBOW_UDEVD)")
    call("mount", "-t", "tmpfs", "none", "/var/lib")  # the rule asks with the usual directories
    os.makedirs("/run/udev/rules.d")
    with open(os.path.join(harness.ROOT, "dist/60-oxbow.rules"), encoding="utf-8") as rules, \
            open("/run/udev/rules.d/60-oxbow.rules", "w", encoding="utf-8") as out:
        out.write(rules.read().replace("@bindir@", os.path.dirname(harness.OXBOW)))
    subprocess.run([UDEVD, "--daemon"], check=True)
    wait_until(lambda: os.path.exists("/run/udev/control"), "udev's socket")
    with host_and_daemon("disk", "disk-part1", options=OPEN) as (host, daemon):
        host.state, host.links = "/var/lib/oxbow/attach", "/dev/oxbow"
        done = host.attach("disk")
        expect(done["link"] == "/dev/oxbow/disk" and not done["notes"], f"not by udev: {done}")
        by_id = f"/dev/disk/by-id/oxbow-{done['id']}"
        expect(os.path.realpath(by_id) == done["device"], "no link by id")
        expect(not os.readlink(done["link"]).startswith("/"), f"{os.readlink(done['link'])} is the command's own")
        with open(done["link"], "wb") as disk:  # one partition, of Linux, from sector 2048 on
            disk.write(bytes(446) + struct.pack("<B3sB3sII", 0, bytes(3), 0x83, bytes(3), 2048, 32768) + bytes(48) + b"\x55\xaa")
        call("blockdev", "--rereadpt", done["link"])
        wait_until(lambda: os.path.exists("/dev/oxbow/disk-part1") and os.path.exists(by_id + "-part1"), "link to the partition")
        host.detach("disk")  # after a write udev reads the partition table again, and the link comes and goes
        wait_until(lambda: not os.path.lexists("/dev/oxbow/disk-part1"), "end of the partition's link")
        done = host.attach("disk")
        wait_until(lambda: os.path.exists("/dev/oxbow/disk-part1") and os.path.exists(by_id + "-part1"), "link to the partition")
        expect(host.attach("disk-part1")["link"] == "/dev/oxbow/default/disk-part1", "a volume took the partition's link")
        host.detach("default/disk-part1")
        call("delpart", done["device"], "1")
        wait_until(lambda: not os.path.lexists("/dev/oxbow/disk-part1") and not os.path.lexists(by_id + "-part1"), "end of the partition")
        volume = host.attach("disk-part1", "--by", "ublk")
        call("blockdev", "--rereadpt", done["link"])
        wait_until(lambda: os.path.exists(by_id + "-part1") and not os.path.exists("/run/udev/queue"), "the partition again")
        expect_link("/dev/oxbow/disk-part1", volume["device"], "with a partition of that name")
        host.detach("disk-part1")
        host.detach("disk")
        wait_until(lambda: not os.path.lexists("/dev/oxbow/disk") and not os.path.lexists(by_id), "end of the links")
        connect_by_hand(nqn_of(daemon, "disk"))
        wait_until(lambda: os.path.exists(by_id), "link by id of what is on no record")
        expect(not os.path.lexists("/dev/oxbow/disk"), "a name that nobody gave")
        host.detach("disk")
    return None


TESTS = [
    by_nvme_it_is_a_disk_whose_daemon_may_be_killed_under_load,
    it_is_connected_as_the_host_that_this_is,
    where_nobody_listens_it_fails_and_leaves_nothing,
    a_volume_of_another_hosts_daemon_is_attached_by_its_uuid,
    a_secret_is_read_from_a_file_and_without_it_nothing_is_left,
    a_host_that_has_to_come_through_tls_is_told_what_it_lacks,
    a_missing_master_key_is_named,
    a_detach_removes_the_device_without_the_daemon,
    a_daemon_that_stands_still_does_not_hold_a_detach_up_for_good,
    a_disk_without_a_node_in_dev_is_not_taken_away,
    a_forced_detach_takes_it_away_from_a_mount_whose_daemon_is_gone,
    a_connection_that_nobody_owns_is_reaped_and_only_one_of_ours,
    a_connection_made_by_hand_becomes_ours_when_it_is_attached_and_goes_when_it_is_detached,
    what_a_reboot_takes_is_made_again_with_the_same_link,
    what_this_host_is_to_have_is_the_same_disk_over_a_kill_and_there_again_when_somebody_takes_it,
    a_snapshot_is_a_read_only_disk,
    each_way_is_taken_when_it_is_asked_for,
    on_epoll_ublk_is_passed_over_and_a_device_of_before_waits_for_io_uring,
    the_daemon_leaves_the_link_of_a_renamed_volume_to_its_attachment,
    an_attachment_does_not_take_a_link_that_the_daemon_made,
    the_daemons_link_leads_to_the_volume_that_was_attached_by_that_name,
    the_daemons_link_follows_the_name_also_to_an_attachment_with_another_link,
    no_link_outlasts_a_device_that_the_daemon_removes,
    a_ublk_device_is_shown_by_the_name_that_its_volume_has_now,
    a_detach_says_what_it_left_and_what_it_cannot_know,
    udev_makes_the_link_and_follows_the_device,
    an_attach_killed_at_any_step_is_finished_or_undone,
    a_detach_killed_at_any_step_is_finished_or_undone,
    without_nvme_it_is_ublk_and_an_attach_killed_around_any_request_is_finished_or_undone,
]


def in_guest(name, *_):
    next(test for test in TESTS if test.__name__ == name)()


if __name__ == "__main__":
    guest.main(guest.booted(__file__, TESTS, "oxattach", GUEST_LIMIT_S, f"OXBOW_KILLS={KILLS}", f"OXBOW_STRIDE={attach_test.STRIDE}", f"OXBOW_UDEVD={UDEVD}"),
               ("nvme", "fio", "strace", "mkfs.ext4", "losetup", "nbdfuse", "blockdev", "delpart"),
               in_guest)
