#!/usr/bin/python3
"""`oxbow attach` on a host that is no node, under the NVMe/TCP driver of a real Linux 6.12; the daemons run in the guest.

    tests/attach/outside_kernel_test.py [NAME ...]      only the tests whose names contain NAME

Needs root and the guest kernel (tests/guest.py); without them it is skipped.
"""
import os
import pathlib
import subprocess
import sys

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
import guest  # noqa: E402
import harness  # noqa: E402
from attach.attach_kernel_test import ADDRESS, GuestHost, connections, host_and_daemon, nvme  # noqa: E402
from attach.lease_kernel_test import LEASE, Device  # noqa: E402
from attach.listing_kernel_test import LISTED, command_in  # noqa: E402
from cluster.field_kernel_test import SIZES  # noqa: E402
from clusters import cluster, volume_make, wait_known  # noqa: E402
from frontends.paths_kernel_test import paths, wait_paths  # noqa: E402
from harness import MIB, expect, new_id, wait_until  # noqa: E402

NO_DAEMON = "/tmp/no-daemon"
OWN_ADDRESS = "10.0.2.15"  # the guest's


def a_host_attaches_by_name_and_one_address_and_follows_a_replaced_node():
    with cluster(clusters.open_node, SIZES) as (directory, (first, second, old)):
        volume_make(first, size_bytes=8 * MIB)
        wait_known(old)
        host, nqn = GuestHost(directory, NO_DAEMON), first.api.volume("db")["nqn"]
        device = Device(host.attach("db", "--at", old.address)["device"])
        wait_paths(nqn, first)
        expect(len(connections()) == 3, f"the discovery controller is left: {connections()}")

        old.kill()
        wait_until(lambda: paths(nqn).get("127.0.0.4", ("",))[0] != "live", "loss of the path")
        host.oxbow("attachment", "reap")
        expect(len(connections()) == 3, "the path to a node that may return was removed")
        host.attach("db", "--at", old.address)  # again, although that node is down

        keeper = subprocess.Popen(host.command("attachment", "keep", "--paths-only"))
        try:
            with harness.running(clusters.open_node(directory, 3)) as new:
                new.pool_make(SIZES[0])
                wait_until(lambda: len(connections()) == 4, "path to the new node", 60)
                wait_until(lambda: not any(n["is_alive"] for n in first.api.nodes() if n["name"] == old.name), "end of the heartbeat", 60)
                first.oxbow("replica", "replace", "db", old.pool, new.pool, "--wait")
                wait_until(lambda: first.cli("node", "forget", old.name, "--yes", status=None).returncode == 0,
                           "removal of the node", 60, every_s=1)
                first.oxbow("volume", "move", "db", "--to", new.name)
                wait_paths(nqn, new)
                wait_until(lambda: len(connections()) == 3, "removal of the path", 60)
                expect(device.write(b"a"), "no write on the new primary")
                device.close()
                keeper.kill()
                keeper.wait()

                nvme("disconnect-all")  # a reboot
                second.kill()
                host.oxbow("attachment", "reap")
                wait_paths(nqn, new, 2)
                host.detach("db")
        finally:
            keeper.kill()
        host.expect_nothing("detached")


def a_snapshot_follows_its_replicas_to_another_node():
    with cluster(clusters.open_node, SIZES) as (directory, (first, second, new)):
        first.oxbow("volume", "create", "db", "--size", "8M", "--pools", f"{first.pool},{second.pool}")
        snapshot = first.api.snapshot_create("db", "s")
        host = GuestHost(directory, first.socket)
        device = host.attach("db@s", "--by", "nvme")["device"]
        host.socket = NO_DAEMON
        expect(len(connections()) == 2, f"it is not connected to just the nodes with replicas: {connections()}")
        first.oxbow("replica", "replace", "db", second.pool, new.pool, "--wait")
        host.oxbow("attachment", "reap")
        first.oxbow("volume", "move", "db", "--to", new.name)
        wait_until(lambda: host.oxbow("attachment", "reap") and len(connections()) == 2, "removal of the former path", 60, 0.5)
        wait_paths(snapshot["nqn"], new, 2)
        first.kill()
        subprocess.run(["dd", f"if={device}", "iflag=direct", "bs=4k", "count=1"], capture_output=True, check=True, timeout=60)
        host.detach("db@s")


def a_node_that_is_reached_at_another_address_gets_no_second_path():
    with cluster(clusters.open_node, SIZES) as (directory, nodes):
        volume_make(nodes[0], size_bytes=8 * MIB)
        wait_known(nodes[1])
        host, tunnel = GuestHost(directory, NO_DAEMON), clusters.Relay(nodes[1].address)
        host.attach("db", "--at", tunnel.address)
        host.oxbow("attachment", "reap")
        expect(len(connections()) == 3, f"{connections()}")
        host.detach("db")


def a_name_is_told_only_to_a_host_that_may_use_the_volume():
    with host_and_daemon("db", "other", options=LISTED) as (host, daemon):
        host.socket = NO_DAEMON
        error = host.refused("attach", "db", "--at", ADDRESS)
        expect(error["error"] == "NOENT" and not connections(), f"{error}")
        expect(host.refused("attach", "db", "--at", "127.0.0.1:4499")["error"] == "CLOSED", "where nobody listens")
        secret = daemon.oxbow(*command_in({"hint": error["hint"].partition("and run")[2]})[:-1], "--generate-secret")["secret"]
        pathlib.Path("/tmp/secret").write_text(secret + "\n", encoding="ascii")
        done = host.attach("db", "--at", f"127.0.0.1:4499,{ADDRESS}", "--secret-file", "/tmp/secret")
        expect(done["id"] == daemon.api.volume("db")["id"] and done["link"] == f"{host.links}/db", f"{done}")
        expect(host.refused("attach", "other", "--at", ADDRESS)["error"] == "NOENT", "another volume")
        host.detach("db")


def outdated_and_attached_anew(host, daemon, volume, at, reconnect):
    """`reconnect` breaks the host's connections. The second round starts from a later generation."""
    for ref in ("db", volume["id"]):
        done = host.attach(ref, "--at", at)
        expect(not any("lease" in note for note in done["notes"]), f"{done}")
        old = Device(done["device"])
        expect(old.first_byte() != b"x", f"{ref}: a refused write came back")
        reconnect()
        expect(old.write(b"a"), f"{ref}: it cannot write after a reconnect")
        claim = {"claim": new_id()}
        daemon.api.call("POST", LEASE, {**claim, "force": True})
        daemon.api.call("POST", LEASE + "/release", claim)
        reconnect()
        expect(not old.write(b"x"), f"{ref}: it has written after another host's lease")
        old.close()
        host.detach(ref)


def a_device_never_writes_again_once_another_host_has_had_a_lease():
    with host_and_daemon("db", options=(*LISTED, "--nvme-insecure")) as (host, daemon):
        host.socket = NO_DAEMON
        outdated_and_attached_anew(host, daemon, daemon.api.volume("db"), f"127.0.0.1:4499,{ADDRESS}", daemon.restart)


def every_path_of_a_device_ends_with_another_hosts_lease():
    with cluster(clusters.open_node, SIZES) as (directory, nodes):
        volume_make(nodes[0], size_bytes=8 * MIB)
        wait_known(nodes[1])
        host, volume = GuestHost(directory, NO_DAEMON), nodes[0].api.volume("db")
        outdated_and_attached_anew(host, nodes[0], volume, nodes[1].address, lambda: None)


def a_token_for_one_volume_takes_and_releases_its_lease_from_another_machine():
    subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", "/CN=node",
                    "-addext", f"subjectAltName=IP:{OWN_ADDRESS}", "-keyout", "/tmp/key", "-out", "/tmp/cert"],
                   capture_output=True, check=True)
    options = ("--nvme=tcp:0.0.0.0:4420", "--nvme-insecure",
               "--api", f"tcp:{OWN_ADDRESS}:7443", "--api-cert", "/tmp/cert", "--api-key", "/tmp/key")
    with host_and_daemon("db", "other", options=options) as (host, daemon):
        pathlib.Path("/tmp/token").touch(0o600)
        token = daemon.oxbow("token", "create", "web", "--role", "attach", "--volume", "db")["token"]
        pathlib.Path("/tmp/token").write_text(token, encoding="ascii")
        os.environ.update(OXBOW_TOKEN_FILE="/tmp/token", OXBOW_CA_FILE="/tmp/cert")
        host.socket = f"https://{OWN_ADDRESS}:7443"
        host.attach("db", "--exclusive")
        host.oxbow("attachment", "reap")
        expect(list(paths(daemon.api.volume("db")["nqn"])) == [OWN_ADDRESS], "it is not connected at the node's address")
        expect(daemon.oxbow("lease", "show", "db")["mode"] == "exclusive", "no lease")
        expect(host.refused("attach", "other")["error"] == "PERM", "another volume")
        daemon.api.snapshot_create("db", "s")
        host.attach("db@s")
        host.detach("db@s")
        host.detach("db")
        expect(daemon.oxbow("lease", "show", "db")["mode"] == "none", "the lease stays")
        expect("/detached" in daemon.oxbow("audit", "--about", "db")["entries"][-1]["what"], "the audit trail lacks the detach")


def a_host_without_the_api_is_refused_beside_another_writer_and_keeps_others_out():
    with cluster(clusters.open_node, SIZES) as (directory, (first, second, _)):
        volume_make(first, size_bytes=8 * MIB)
        wait_known(second)
        host, local = GuestHost(directory, NO_DAEMON), GuestHost(os.path.join(directory, "local"), second.socket)
        attach = ("attach", "db", "--at", second.address)
        host.oxbow(*attach)  # its own paths are no other hosts
        host.detach("db")
        with second.connected("db") as client:
            client.pwrite(bytes(4096), 0)
            done = host.run(*attach)
            expect(done.returncode == 1 and "second writer" in done.stderr, f"{done}")
        ublk = local.attach("db", "--by", "ublk")["device"]
        for device, writer, other, attempts in ((ublk, local, host, [attach, ("attach", "db", "--at", first.address)]),
                                                (None, host, local, [("attach", "db", "--by", by) for by in ("ublk", "knbd")])):
            opened = Device(device or host.oxbow(*attach)["device"])
            expect(opened.write(b"a"), "the only writer is refused")
            for done in (other.run(*words) for words in attempts):
                expect(done.returncode == 1 and "is in use" in done.stderr, f"{done}")
            opened.close()
            writer.detach("db")
            other.expect_nothing("refused")
        wait_until(lambda: not first.api.call("GET", LEASE)["unleased_writers"], "the end of its record")


TESTS = [
    a_host_without_the_api_is_refused_beside_another_writer_and_keeps_others_out,
    a_host_attaches_by_name_and_one_address_and_follows_a_replaced_node,
    a_snapshot_follows_its_replicas_to_another_node,
    a_node_that_is_reached_at_another_address_gets_no_second_path,
    a_name_is_told_only_to_a_host_that_may_use_the_volume,
    a_device_never_writes_again_once_another_host_has_had_a_lease,
    every_path_of_a_device_ends_with_another_hosts_lease,
    a_token_for_one_volume_takes_and_releases_its_lease_from_another_machine,
]


def in_guest(name, *_):
    next(test for test in TESTS if test.__name__ == name)()


if __name__ == "__main__":
    guest.main(guest.booted(__file__, TESTS, "oxoutside", 300, "OXBOW_SCRATCH=/tmp"), ("nvme", "openssl"), in_guest)
