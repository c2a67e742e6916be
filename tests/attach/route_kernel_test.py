#!/usr/bin/python3
"""How `oxbow attach` encrypts its paths to other nodes, under a real Linux 6.12 (user-mode Linux). The daemons run in the guest too.

    tests/attach/route_kernel_test.py [NAME ...]      only the tests whose names contain NAME

All of 10.0.9.0/24 leads to the guest, but only n0's address is the guest's own. Needs what tests/frontends/nvmf_tls_kernel_test.py needs.
"""
import contextlib
import os
import pathlib
import sys
from collections.abc import Iterator

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
import guest  # noqa: E402
from attach.attach_kernel_test import GuestHost, attribute, connections, nvme  # noqa: E402
from attach.lease_kernel_test import Device  # noqa: E402
from cluster.closed_test import node_with  # noqa: E402
from cluster.field_kernel_test import SIZES  # noqa: E402
from frontends import nvmf_tls_kernel_test as tls_kernel  # noqa: E402
from harness import MIB, expect, wait_until  # noqa: E402

OWN, RELAY, TLS, PLAIN = "own", "relay", "TLS", "plain"


@contextlib.contextmanager
def node_without_a_replica(*options: str) -> Iterator[tuple[GuestHost, list[clusters.Node]]]:
    guest.call("ip", "address", "replace", "10.0.9.1/24", "dev", "lo")
    with clusters.cluster(node_with(lambda _: options), SIZES, alive=True) as (directory, nodes):
        nodes[1].api.call("POST", "/v1/volumes", {"name": "db", "size_bytes": 8 * MIB, "copies": "p1,p2"})
        clusters.wait_healthy(nodes[1])
        clusters.wait_known(nodes[0])
        host = GuestHost(directory, nodes[0].socket)
        yield host, nodes
        host.expect_nothing("at the end")


def routes() -> list[str]:
    """Of the kernel's live paths."""
    def route(controller: str) -> str:
        address = attribute(controller, "address")
        if address.startswith("traddr=10.0.9.1,"):
            return OWN
        return RELAY if address.startswith("traddr=127.") else TLS if has_key(controller) else PLAIN
    return sorted(route(controller) for controller, _ in connections() if attribute(controller, "state") == "live")


def has_key(controller: str) -> bool:
    with contextlib.suppress(OSError):
        return bool(attribute(controller, "tls_key").strip("0"))
    return False


def is_encrypted(node: clusters.Node) -> bool:
    return {one["is_tls"] for one in node.api.call("GET", "/v1/nvme?volume=db")["associations"]} == {True}


def without_tlshd_the_daemon_relays_and_its_death_or_a_fail_over_is_a_pause() -> None:
    with node_without_a_replica() as (host, (own, primary, other)):
        device = Device(host.attach("db")["device"])
        expect(routes() == [OWN, RELAY, RELAY] and is_encrypted(primary) and device.write(b"a"), f"{routes()}")
        expect([one["has_tls_key"] for one in own.api.call("GET", "/v1/volumes/db/hosts")["hosts"]] == [True], "its name alone is listed")
        before = connections()
        host.oxbow("attachment", "reap")
        expect(connections() == before, "a relayed path was not recognised")

        for end in (own.kill, own.stop):
            end()
            own.start()
            expect(device.write(b"b"), "a write failed after the restart of the relaying daemon")
        primary.kill()
        expect(device.write(b"c") and device.first_byte() == b"c" and is_encrypted(other), "a write failed after a fail-over")
        device.close()

        nvme("disconnect-all")  # a reboot
        host.oxbow("attachment", "reap")
        expect(routes() == [OWN, RELAY], f"after a reboot: {routes()}")
        host.detach("db")


def a_snapshot_is_relayed_too() -> None:
    with node_without_a_replica() as (host, (own, _, _)):
        own.api.snapshot_create("db", "s")
        host.attach("db@s")
        expect(RELAY in routes() and PLAIN not in routes(), f"{routes()}")
        host.detach("db@s")


def with_tlshd_the_kernel_encrypts_and_needs_no_daemon_of_its_own() -> None:
    tls_kernel.handshakes_begin("10.0.9.2", "10.0.9.3")
    with node_without_a_replica() as (host, (own, primary, _)):
        device = Device(host.attach("db")["device"])
        expect(routes() == [TLS, TLS, OWN] and is_encrypted(primary), f"{routes()}")
        own.kill()
        expect(device.write(b"a"), "a write failed while this node's daemon was down")
        own.start()
        device.close()
        host.detach("db")


def the_drivers_entry_gets_a_key_and_keeps_its_secret() -> None:
    with node_without_a_replica() as (host, (own, _, _)):
        name = f"nqn.2026-11.dev.oxbow:csi:{own.api.call('GET', '/v1/host/paths')['node_id']}:tag"
        pathlib.Path("/tmp/secret").write_text(own.oxbow("volume", "allow", "db", name, "--generate-secret")["secret"], encoding="ascii")
        host.attach("db", "--exclusive", "--host-nqn", name, "--secret-file", "/tmp/secret")
        (entry,) = own.api.call("GET", "/v1/volumes/db/hosts")["hosts"]
        expect(routes() == [OWN, RELAY, RELAY] and entry["has_secret"] and entry["has_tls_key"], f"{routes()}, {entry}")
        host.detach("db")


def only_a_word_or_the_nodes_option_lets_it_cross_in_clear() -> None:
    with node_without_a_replica("--nvme-insecure") as (host, nodes):
        host.attach("db", "--plaintext")
        expect(routes() == [OWN, PLAIN, PLAIN], f"{routes()}")
        host.detach("db")

        own_socket, host.socket = host.socket, "/tmp/no-daemon"
        refusal = host.refused("attach", "db", "--at", nodes[1].address)
        expect(refusal.get("reason") == "Plaintext" and not connections(), f"{refusal}")
        host.attach("db", "--at", nodes[1].address, "--plaintext")
        nvme("disconnect-all")  # a reboot
        host.oxbow("attachment", "reap")
        expect(PLAIN in routes(), f"after a reboot: {routes()}")
        host.detach("db")

        host.socket = own_socket
        for node in nodes:
            node.stop()
            node.arguments += ["--cluster-tls", "off"]
            node.start()
        wait_until(lambda: "relay" not in str(nodes[0].api.call("GET", "/v1/host/paths")) and clusters.all_are_alive(nodes), "the option")
        host.attach("db")
        expect(routes() == [OWN, PLAIN, PLAIN], f"{routes()}")
        host.detach("db")


TESTS = [
    without_tlshd_the_daemon_relays_and_its_death_or_a_fail_over_is_a_pause,
    a_snapshot_is_relayed_too,
    with_tlshd_the_kernel_encrypts_and_needs_no_daemon_of_its_own,
    the_drivers_entry_gets_a_key_and_keeps_its_secret,
    only_a_word_or_the_nodes_option_lets_it_cross_in_clear,
]


def in_guest(name: str, *_: str) -> None:
    try:
        next(test for test in TESTS if test.__name__ == name)()
    except BaseException:
        guest.call("/bin/sh", "-c", "grep -h 'warn  nvmf' /tmp/oxbow-test.*/n*/oxbowd.log | tail -8; dmesg | tail -20")
        raise


if __name__ == "__main__":
    guest.inside(in_guest)
    tls_kernel.tools_fetch()
    guest.main(guest.booted(__file__, TESTS, "oxroute", 300, "OXBOW_SCRATCH=/tmp"), ("nvme",), in_guest)
