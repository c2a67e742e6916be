#!/usr/bin/python3
"""Two clusters' volumes have one id, and so one NVMe name. A real Linux 6.12 must never get paths to both; the daemons run in the guest.

    tests/attach/sites_kernel_test.py [NAME ...]      only the tests whose names contain NAME

Needs root and the guest kernel (tests/guest.py); without them it is skipped.
"""
import contextlib
import os
import pathlib
import subprocess
import sys

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import guest  # noqa: E402
from attach.attach_kernel_test import GuestHost, attribute, connect_by_hand, connections, nvme  # noqa: E402
from attach.attach_test import call  # noqa: E402
from backup.backup_site import site  # noqa: E402
from harness import MIB, expect, wait_until  # noqa: E402
from kubernetes.csi_test import DISK, Driver  # noqa: E402

A, B, NO_DAEMON = "127.0.0.2:4420", "127.0.0.3:4420", "/tmp/no-daemon"


@contextlib.contextmanager
def sites(*placement):
    """Site b has taken db over by force, so both serve it. Its first byte is the site's name."""
    with (site("--node=a", f"--nvme=tcp:{A}", "--nvme-insecure", pool_bytes=128 * MIB) as a,
          site("--node=b", f"--nvme=tcp:{B}", "--nvme-insecure", pool_bytes=128 * MIB) as b):
        for node in (a, b):
            node.oxbow("target", "add", "t", a.folder, "--no-encrypt")
        volume = a.oxbow("volume", "create", "db", "--size", "4M", *placement)
        a.oxbow("backup", "create", "db", "first", "--wait")
        b.oxbow("backup", "restore", "db", "db", "--standby", "--keep-id", "--wait", *placement)
        b.oxbow("volume", "promote", "db", "--yes")
        for node, name in ((a, b"a"), (b, b"b")):
            client = node.nbd_client("db")
            client.pwrite(name * 4096, 0)
            client.shutdown()
            node.api.close_wait("volume", "db")
        host = GuestHost(a.directory, a.socket)
        yield a, b, host, volume
        host.expect_nothing("at the end")


def addresses():
    return {attribute(controller, "address").split(",")[0].removeprefix("traddr=") + ":4420" for controller, _ in connections()}


def site_of(device):
    read = ["dd", f"if={device}", "iflag=direct", "bs=4k", "count=1"]
    return subprocess.run(read, capture_output=True, check=True, timeout=60).stdout[:1]


def ways_to(node, address, volume):
    """(socket, the words of an attach)"""
    return ((node.socket, ("db",)), (node.socket, ("db", "--at", address)), (NO_DAEMON, ("db", "--at", address)),
            (NO_DAEMON, (volume["id"], "--at", address)))


def expect_b_refused(a, b, host, volume, paths=(A,)):
    for host.socket, words in (*ways_to(b, B, volume), *([(a.socket, ("db", "--at", B))] if a.process.poll() is None else [])):
        done = host.run("attach", *words)
        expect(addresses() == set(paths), f"{words} by {host.socket}: the kernel has paths to {addresses()}")
        expect(done.returncode == 1 and "OtherCluster" in done.stderr and f"oxbow detach {volume['id']}" in done.stderr,
               f"{words} by {host.socket}: {done.stdout}{done.stderr}")


def a_host_that_has_the_volume_from_one_cluster_is_refused_the_other_until_it_detaches():
    for placement in (("--replicas", "1"), ("--pool", "p")):
        with sites(*placement) as (a, b, host, volume):
            for socket, words in ways_to(a, A, volume)[::2]:
                host.socket = socket
                device = host.attach(*words)["device"]
                expect_b_refused(a, b, host, volume)
                host.socket = b.socket
                host.oxbow("attachment", "reap")
                expect(addresses() == {A} and site_of(device) == b"a", f"after a reap: {addresses()}")
                for host.socket, again in ways_to(a, A, volume):
                    expect(host.attach(*again)["device"] == device, "its own cluster gives another device")
                host.socket = a.socket  # which has the lease, if the device took one
                host.detach(volume["id"])
            host.socket = b.socket
            expect(site_of(host.attach("db")["device"]) == b"b", "after the detach")
            host.detach("db")


def it_is_refused_also_when_the_first_cluster_is_gone():
    with sites("--replicas", "1") as (a, b, host, volume):
        host.socket = NO_DAEMON
        host.attach("db", "--at", A)
        a.kill()
        expect_b_refused(a, b, host, volume)
        nvme("disconnect-all")  # a reboot
        expect_b_refused(a, b, host, volume, ())
        host.detach(volume["id"])
        expect(site_of(host.attach("db", "--at", B)["device"]) == b"b", "after the detach")
        host.detach(volume["id"])
        a.start()


def a_connection_made_by_hand_and_a_device_of_another_transport_count_too():
    with sites("--replicas", "1") as (a, b, host, volume):
        host.attach("db", "--by", "ublk")
        host.socket = b.socket
        expect(host.refused("attach", "db")["reason"] == "OtherCluster", "beside a ublk device")
        host.socket = a.socket
        host.detach("db")
        connect_by_hand(volume["nqn"], A)
        expect_b_refused(a, b, host, volume)
        a.kill()
        wait_until(lambda: attribute(connections()[0][0], "state") != "live", "loss of the path")
        expect_b_refused(a, b, host, volume)
        host.detach(volume["id"])
        a.start()


def one_command_cannot_name_both_and_a_host_name_cannot_move_to_the_other():
    with sites("--replicas", "1") as (a, _, host, volume):
        host.socket = NO_DAEMON
        for ref in ("db", volume["id"]):
            done = host.run("attach", ref, "--at", f"{A},{B}")
            expect("two clusters" in done.stderr and not connections(), f"{done.stderr} {addresses()}")
        hosts = pathlib.Path("/tmp/hosts")
        hosts.write_text("127.0.0.2 storage.test\n", encoding="ascii")
        call("mount", "--bind", str(hosts), "/etc/hosts")
        host.attach("db", "--at", "storage.test")
        hosts.write_text("127.0.0.3 storage.test\n", encoding="ascii")
        a.kill()
        wait_until(lambda: attribute(connections()[0][0], "state") != "live", "loss of the path")
        reap = [word for word in host.command("attachment", "reap") if word not in ("-o", "json")]
        said = subprocess.run(reap, capture_output=True, text=True, timeout=120, check=False).stderr
        expect(addresses() == {A} and "from another cluster" in said, f"{addresses()}: {said}")
        host.detach("db", "--force")
        call("umount", "/etc/hosts")
        a.start()


def the_csi_node_does_not_stage_the_other_clusters_device():
    with sites("--replicas", "1") as (a, b, host, volume), contextlib.ExitStack() as stack:
        drivers, stages = [Driver(node.directory, node, host) for node in (a, b)], [f"{node.directory}/stage" for node in (a, b)]
        for driver, stage in zip(drivers, stages, strict=True):
            os.mkdir(stage)
            driver.start()
            stack.callback(driver.kill)
        what = {"volume_id": volume["id"], "volume_capability": DISK}

        def expect_refusal():
            code, said = drivers[1].refused(drivers[1].node, "NodeStageVolume", staging_target_path=stages[1], **what)
            expect(code == "FAILED_PRECONDITION" and "from another cluster" in said and addresses() == {A}, f"{code}: {said}")

        host.attach("db")
        expect_refusal()
        host.detach("db")
        drivers[0].node("NodeStageVolume", staging_target_path=stages[0], **what)
        expect_refusal()
        drivers[0].node("NodeUnstageVolume", volume_id=volume["id"], staging_target_path=stages[0])
        drivers[1].node("NodeStageVolume", staging_target_path=stages[1], **what)
        expect(site_of(host.listed()[0]["device"]) == b"b", "after the unstage")
        drivers[1].node("NodeUnstageVolume", volume_id=volume["id"], staging_target_path=stages[1])


TESTS = [
    a_host_that_has_the_volume_from_one_cluster_is_refused_the_other_until_it_detaches,
    it_is_refused_also_when_the_first_cluster_is_gone,
    a_connection_made_by_hand_and_a_device_of_another_transport_count_too,
    one_command_cannot_name_both_and_a_host_name_cannot_move_to_the_other,
    the_csi_node_does_not_stage_the_other_clusters_device,
]


def in_guest(name, *_):
    next(test for test in TESTS if test.__name__ == name)()


if __name__ == "__main__":
    guest.main(guest.booted(__file__, TESTS, "oxsites", 300, "OXBOW_SCRATCH=/tmp"), ("nvme",), in_guest)
