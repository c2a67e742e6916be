#!/usr/bin/python3
"""`oxbow attach` where only listed hosts are admitted, under the NVMe/TCP driver of a real Linux 6.12; the daemons run in the guest.

    tests/attach/listing_kernel_test.py [NAME ...]      only the tests whose names contain NAME

Needs root and the guest kernel (tests/guest.py); without them it is skipped.
"""
import json
import os
import pathlib
import shlex
import subprocess
import sys

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
import guest  # noqa: E402
import harness  # noqa: E402
from attach.attach_kernel_test import ADDRESS, GuestHost, connections, host_and_daemon, nvme, read  # noqa: E402
from attach.keep_test import Keeper  # noqa: E402
from attach.lease_kernel_test import Device  # noqa: E402
from cluster.field_kernel_test import SIZES  # noqa: E402
from clusters import cluster, volume_make, wait_known  # noqa: E402
from frontends import nvme_wire  # noqa: E402
from frontends.paths_kernel_test import wait_paths  # noqa: E402
from harness import MIB, expect, new_id, wait_until  # noqa: E402

LISTED = (f"--nvme=tcp:{ADDRESS}",)
OTHER = "nqn.2026-11.test:another-host"
ENTRY = "nqn.2026-11.dev.oxbow:attach:"


def hosts(daemon):
    return [host["nqn"] for host in daemon.api.call("GET", "/v1/volumes/db/hosts")["hosts"]]


def name_of(host):
    return read("/etc/nvme/hostnqn" if os.path.exists("/etc/nvme/hostnqn") else host.state + "/hostnqn")


def admits(daemon, hostnqn, address=ADDRESS):
    host, port = address.split(":")
    with nvme_wire.Queue((host, int(port))) as queue:
        return queue.connect(daemon.api.volume("db")["nqn"], hostnqn=hostnqn).status == 0


def command_in(error):
    """The words of the command that the hint gives."""
    return shlex.split(error["hint"].split("'oxbow ")[1].split("'")[0])


def each_attachment_has_an_entry_until_it_is_detached_also_after_a_reboot():
    with host_and_daemon("db", options=LISTED) as (host, daemon):
        daemon.api.snapshot_create("db", "s")
        expect(host.attach("db")["by"] == "nvme" and host.attach("db@s")["by"] == "nvme", "not by NVMe")
        expect(len(hosts(daemon)) == 2 and not admits(daemon, OTHER), f"{hosts(daemon)}")
        host.detach("db")
        daemon.api.volume_rename("db", "renamed")
        nvme("disconnect-all")
        daemon.restart()
        host.oxbow("attachment", "reap")
        expect([one["state"] for one in host.listed()] == ["attached"], f"{host.listed()}")
        host.detach("db@s")
        daemon.api.volume_rename("renamed", "db")
        expect(hosts(daemon) == [] and not admits(daemon, name_of(host)), f"{hosts(daemon)}")


def what_an_admin_listed_stays_and_disallow_cuts_an_attached_host_off():
    with host_and_daemon("db", options=LISTED) as (host, daemon):
        daemon.oxbow("volume", "set", "db", "--writers", "many")  # so that only the list keeps other hosts out
        host.attach("db")
        daemon.oxbow("volume", "allow", "db", name_of(host), "--name-only")
        host.detach("db")
        host.attach("db")
        expect(hosts(daemon) == [name_of(host)], f"{hosts(daemon)}")
        host.detach("db")
        expect(hosts(daemon) == [name_of(host)], f"{hosts(daemon)}")

        daemon.oxbow("volume", "allow", "db", OTHER, "--name-only")
        daemon.oxbow("volume", "disallow", "db", name_of(host))
        host.attach("db")
        expect(admits(daemon, OTHER), "attach has displaced a listed host")
        daemon.oxbow("volume", "disallow", "db", name_of(host))
        wait_until(lambda: not connections(), "end of the connection")
        for words in (("attachment", "reap"), ("attach", "db", "--owner", "cluster")):  # what the keeper runs
            done = host.run(*words)
            expect(hosts(daemon) == [OTHER], f"{words} has undone it: {done}")
        host.attach("db")
        expect(len(hosts(daemon)) == 2, "a user's attach has not added the host again")
        host.detach("db")
        host.attach("db", "--plaintext")
        warnings = daemon.oxbow("volume", "allow", "db", OTHER, "--generate-secret")["warnings"]
        expect("by its name alone" in warnings[0], f"{warnings}")
        host.detach("db")
        expect(hosts(daemon) == [OTHER], f"{hosts(daemon)}")


def an_attachment_changes_nothing_for_other_hosts_where_an_empty_list_admits_all():
    with host_and_daemon("db", options=LISTED) as (host, daemon):
        daemon.oxbow("volume", "set", "db", "--writers", "many")  # so that only the list keeps other hosts out
        host.attach("db")
        daemon.kill()
        daemon.arguments.append("--nvme-insecure")
        daemon.start()
        expect(len(hosts(daemon)) == 1 and admits(daemon, OTHER), "an attachment's entry keeps other hosts out")
        host.detach("db")
        host.attach("db")
        expect(hosts(daemon) == [], f"{hosts(daemon)}")


def a_list_with_secrets_gets_no_bare_name_and_the_error_says_what_to_do():
    with host_and_daemon("db", options=LISTED) as (host, daemon):
        daemon.oxbow("volume", "allow", "db", OTHER, "--generate-secret")
        host.attach("db")  # its entry has a key
        host.detach("db")
        error = host.refused("attach", "db", "--plaintext")
        expect("have secrets" in error["message"] and hosts(daemon) == [OTHER], f"{error}")
        host.expect_nothing("refused")
        allowed = daemon.oxbow(*command_in(error)[:-1], "--generate-secret")
        pathlib.Path("/tmp/secret").write_text(allowed["secret"] + "\n", encoding="ascii")
        host.attach("db", "--secret-file", "/tmp/secret")


def a_full_list_is_named_as_the_cause():
    with host_and_daemon("db", options=LISTED) as (host, daemon):
        for index in range(32):
            daemon.api.call("PUT", f"/v1/volumes/db/hosts/{OTHER}-{index}", {"name_only": True})
        error = host.refused("attach", "db")
        expect("is full" in error["message"] and "detach one" in error["hint"], f"{error}")
        host.expect_nothing("refused")


def a_host_that_is_no_node_cannot_list_itself_and_is_given_the_command():
    with host_and_daemon("db", options=(*LISTED, "--api", "tcp:127.0.0.1:7443")) as (host, daemon):
        token = daemon.oxbow("token", "create", "far", "--role", "operate")["token"]
        pathlib.Path("/tmp/token").touch(0o600)
        pathlib.Path("/tmp/token").write_text(token + "\n", encoding="ascii")
        host.socket = "http://127.0.0.1:7443"
        error = host.refused("attach", "db", "--token-file", "/tmp/token")
        expect(command_in(error) == ["volume", "allow", "default/db", name_of(host), "--generate-tls-key"], f"{error}")
        expect("not on the access list" in error["message"], f"{error}")
        by_hand = subprocess.run([harness.OXBOW, "-s", host.socket, "--token-file", "/tmp/token", "volume", "allow", "db",
                                  f"{ENTRY}{new_id()}:00000000:{name_of(host)}"], capture_output=True, text=True, check=False)
        expect(by_hand.returncode == 1 and "admin" in by_hand.stderr and hosts(daemon) == [], f"{by_hand}")

        host.socket, volume_id = "/tmp/no-daemon", daemon.api.volume("db")["id"]
        daemon.oxbow(*command_in(host.refused("attach", volume_id, "--at", ADDRESS))[:-1], "--name-only")
        host.attach(volume_id, "--at", ADDRESS)


def a_killed_attach_or_detach_leaves_no_entry_behind():
    with host_and_daemon("db", options=LISTED) as (host, daemon):
        for verb, call in (("attach", "rename"), ("attach", "symlink"), ("detach", "unlink")):
            for count in range(1, 20):
                if verb == "detach":
                    host.attach("db")
                was_killed = host.kill_at(call, count, verb, "db")
                host.detach("db")
                expect(hosts(daemon) == [], f"{verb} killed at {call} {count}: {hosts(daemon)}")
                if not was_killed:
                    break
            expect(count > 1, f"{verb} was never killed at {call}")

        daemon.api.snapshot_create("db", "s")  # it has no lease, whose release would fail first
        host.attach("db@s")
        daemon.kill()
        expect("still on its access list" in host.refused("detach", "db@s")["message"] and not connections(), "detach hid the entry")
        daemon.start()
        host.oxbow("attachment", "reap")
        expect(hosts(daemon) == [], f"{hosts(daemon)}")


def attach_on_a_node_has_every_path_and_goes_on_through_a_fail_over():
    with cluster(pool_bytes=SIZES) as (directory, nodes):
        volume_make(nodes[0], size_bytes=24 * MIB)
        for node in nodes:
            wait_known(node)
        nodes[0].api.call("PUT", f"/v1/volumes/db/hosts/{ENTRY}{new_id()}:00000000:{OTHER}")  # of a node that was removed
        host, nqn = GuestHost(directory, nodes[1].socket), nodes[0].api.volume("db")["nqn"]
        keeper = Keeper(host)
        try:
            device = Device(nodes[2].oxbow("attach", "db", "--on", "n1", "--exclusive")["device"])
            wait_paths(nqn, nodes[0])
            expect(len(hosts(nodes[2])) == 1 and not admits(nodes[2], OTHER, nodes[2].address), f"{hosts(nodes[2])}")
            nodes[0].kill()
            expect(device.write(b"a") and any(clusters.serves(node, "db") for node in nodes[1:]), "no write after a fail-over")
            device.close()
            nodes[2].oxbow("detach", "db", "--on", "n1")
            wait_until(lambda: not host.listed(), "end of the attachment")
            expect(hosts(nodes[2]) == [], f"{hosts(nodes[2])}: {json.dumps(keeper.said())}")
        finally:
            keeper.kill()
        host.expect_nothing("detached")


def hosts_that_0_5_0_served_on_loopback_keep_their_devices_and_are_listed_once():
    old_bin = os.environ.get("OXBOW_0_5_0_BIN")
    if not old_bin:
        return "no $OXBOW_0_5_0_BIN"
    with host_and_daemon(options=LISTED) as (host, daemon):
        done_file = pathlib.Path(daemon.data_dir, "loopback-hosts-listed")
        wait_until(done_file.exists, "the first start")
        daemon.stop()
        done_file.unlink()
        daemon.program = f"{old_bin}/oxbowd"
        daemon.start()
        daemon.api.volume_create("db", 8 * MIB)
        daemon.api.snapshot_create("db", "s")
        device, snapshot = Device(host.attach("db", "--exclusive")["device"]), host.attach("db@s")["device"]
        expect(hosts(daemon) == [], "0.5.0 is closed on loopback")

        daemon.stop()
        daemon.program = harness.OXBOWD
        daemon.start()
        expect(device.write(b"a"), "the device is lost")
        subprocess.run(["dd", f"if={snapshot}", "of=/dev/null", "bs=4k", "count=1", "iflag=direct"], check=True, timeout=60)
        wait_until(lambda: len(hosts(daemon)) == 2 and done_file.exists(), "the entries")
        daemon.restart()
        expect(device.write(b"b"), "the device is lost at the next restart")
        device.close()
        host.oxbow("attachment", "reap")
        host.detach("db")
        host.detach("db@s")
        expect(hosts(daemon) == [] and not admits(daemon, OTHER), f"{hosts(daemon)}")
    return None


TESTS = [
    hosts_that_0_5_0_served_on_loopback_keep_their_devices_and_are_listed_once,
    each_attachment_has_an_entry_until_it_is_detached_also_after_a_reboot,
    what_an_admin_listed_stays_and_disallow_cuts_an_attached_host_off,
    an_attachment_changes_nothing_for_other_hosts_where_an_empty_list_admits_all,
    a_list_with_secrets_gets_no_bare_name_and_the_error_says_what_to_do,
    a_full_list_is_named_as_the_cause,
    a_host_that_is_no_node_cannot_list_itself_and_is_given_the_command,
    a_killed_attach_or_detach_leaves_no_entry_behind,
    attach_on_a_node_has_every_path_and_goes_on_through_a_fail_over,
]


def in_guest(name, *_):
    next(test for test in TESTS if test.__name__ == name)()


if __name__ == "__main__":
    guest.main(guest.booted(__file__, TESTS, "oxlisting", 300, "OXBOW_SCRATCH=/tmp"), ("nvme", "strace"), in_guest)
