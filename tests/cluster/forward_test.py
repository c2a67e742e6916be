#!/usr/bin/python3
"""Any node serves a replicated volume over NBD, by forwarding to its primary.

    tests/cluster/forward_test.py [NAME ...]

Durability is in write_cache_test.py, primaries of the last release are in mixed_versions_test.py,
and ublk is in tests/frontends/paths_kernel_test.py.
"""
import contextlib
import os
import pathlib
import signal
import socket
import subprocess
import sys

import nbd

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
import harness  # noqa: E402
from attach import lease_test  # noqa: E402
from clusters import VOLUME_BYTES, Node, wait_healthy, wait_known  # noqa: E402
from encryption import marked  # noqa: E402
from encryption import keyed_node  # noqa: E402
from harness import MIB, Refused, expect, wait_until  # noqa: E402

BLOCK = 4096
CHANGED = "oxbow:changed-since:s"


@contextlib.contextmanager
def volume(make=Node, **more):
    """db is on n0, its primary, and n1. n2 has no replica, so the primary has no reason to move there."""
    with clusters.cluster(make, (128 * MIB,) * 3, alive=True) as (directory, nodes):
        nodes[0].api.call("POST", "/v1/volumes", {"name": "db", "size_bytes": VOLUME_BYTES, "copies": "p0,p1", **more})
        wait_healthy(nodes[0])
        for node in nodes:
            wait_until(lambda node=node: "db" in exports_of(node), f"the volume in the eyes of {node.name}")
        yield directory, nodes


def exports_of(node):
    client, names = nbd.NBD(), []
    client.set_opt_mode(True)
    client.connect_unix(node.nbd)
    client.opt_list(lambda name, _: names.append(name))
    client.opt_abort()
    return names


def refusal_of(node, export="db"):
    """As QEMU shows it; None if there is none."""
    done = subprocess.run(["qemu-io", "-r", "-f", "raw", "-c", "read 0 4k", node.uri(export)],
                          capture_output=True, text=True, timeout=90, check=False)
    return done.stderr if done.returncode else None


def move(to, name="db"):
    wait_known(to, name)
    to.oxbow("volume", "move", name, "--to", to.name)
    wait_until(lambda: clusters.serves(to, name), f"service by {to.name}", 60)


def stats_of(node, export="db"):
    return next((e for e in node.api.call("GET", "/v1/stats")["exports"] if e["export"] == export), None)


def wait_written(primary):
    def written():
        return (stats_of(primary) or {"write": {"bytes": 0}})["write"]["bytes"]
    before = written()
    wait_until(lambda: written() > before + MIB // 4, f"writes that reach {primary.name}", 60)


def extents_of(client, context, length):
    found = []
    client.block_status(length, 0, lambda name, _offset, entries, _error: found.extend(entries if name == context else ()))
    return found


def is_in_use(node, name="db"):
    try:
        node.api.volume_delete(name)
    except Refused as no:
        expect(no.error == "BUSY", f"the deletion: {no}")
        return True
    return False


# ---- the tests ----


def a_client_on_each_node_goes_on_through_moves_a_stop_and_a_fail_over():
    with volume(lambda directory, i: Node(directory, i, options=("--fail-over", "2", "--copy-grace", "0.5"))) as (directory, nodes):
        for node in nodes:
            client = harness.Verifier(node, directory, BLOCK, VOLUME_BYTES)
            client.adopt("db")
            client.load_start("db", seed=node.index + 1, depth=16)
            for primary in (nodes[1], nodes[2], nodes[0]):
                move(primary)
                wait_written(primary)
            if node is nodes[2]:
                expect(nodes[0].stop() == 0, "SIGTERM is status 0")
                wait_written(nodes[1])
                nodes[0].start()
                wait_healthy(nodes[1])
                move(nodes[1])
                nodes[1].kill()
                wait_written(nodes[0])
            client.load_stop()
            client.check("db")


def a_forwarded_client_has_snapshots_block_status_growth_and_renames():
    with volume() as (_, (primary, other, node)):
        expect(node.api.volume("db")["uris"] == [f"nbd+unix:///db?socket={node.nbd}"], f"{node.api.volume('db')['uris']}")
        client, data = node.nbd_client("db"), os.urandom(3 * MIB)
        client.pwrite(data, 0)
        client.zero(MIB // 2, MIB, nbd.CMD_FLAG_NO_HOLE)
        client.trim(MIB // 2, MIB + MIB // 2)
        data = data[:MIB] + bytes(MIB) + data[2 * MIB:]
        node.api.snapshot_create("db", "s")
        client.pwrite(b"n" * BLOCK, 4 * MIB)
        for context in ("base:allocation", CHANGED):
            here, there = (extents_of(n.nbd_client("db", contexts=[context]), context, 8 * MIB) for n in (node, primary))
            expect(here == there and len(here) > 2, f"{context} is {here} when forwarded, and {there} on the primary")
        listed = subprocess.run(["nbdinfo", "--json", "--no-content", node.uri("db")], capture_output=True, text=True, check=True).stdout
        expect(CHANGED in listed, f"the contexts: {listed}")
        snapshot = node.nbd_client("db@s")
        expect(snapshot.is_read_only() and not lease_test.can_write(snapshot), "a snapshot can be written")
        expect(refusal_of(node, "db@none") and refusal_of(node, "none"), "what does not exist is served")

        node.api.volume_grow("db", 2 * VOLUME_BYTES)
        expect(node.nbd_client("db").get_size() == 2 * VOLUME_BYTES, "a new client has the old size")
        node.api.volume_rename("db", "renamed")
        node.api.call("PATCH", "/v1/snapshots/renamed@s", {"name": "t"})
        wait_known(other, "renamed")
        move(other, "renamed")
        expect(client.pread(3 * MIB, 0) == data and snapshot.pread(3 * MIB, 0) == data, "other data after a rename and a move")
        expect(refusal_of(node, "db") and not refusal_of(node, "renamed@t"), "the old name is served, or the new one is not")


def a_forwarded_client_is_listed_once_and_limited_and_keeps_its_volume_in_use():
    with volume() as (_, (primary, other, node)):
        client = node.nbd_client("db")
        listed = primary.api.call("GET", "/v1/clients?volume=db")["clients"]
        expect([(c["node"], c["by"]) for c in listed] == [("n2", "nbd")], f"the clients: {listed}")
        hosts = primary.api.call("GET", "/v1/nvme?volume=db")["associations"]
        expect(not [host for host in hosts if ":forward:" in host["subsystem"]], f"it is listed as an NVMe host: {hosts}")
        primary.oxbow("volume", "limit", "db", "--iops", "200")

        def is_held():
            for _ in range(100):  # at once, because a busy machine stays below the limit with one at a time
                client.aio_pread(nbd.Buffer(BLOCK), 0)
            while client.aio_in_flight():
                client.poll(-1)
            return stats_of(primary)["held"]["ops"]

        wait_until(is_held, "a request that the limit holds", every_s=0)
        expect(is_in_use(node), "a volume with a forwarded client was deleted")
        move(other)
        wait_until(lambda: (stats_of(other) or {}).get("open_count"), "the idle client on the new primary")
        expect(is_in_use(node), "a volume was deleted after its forwarded client had followed it")
        client.shutdown()
        wait_until(lambda: not is_in_use(node), "the deletion")


def clients_whose_node_was_frozen_during_a_revert_or_a_restore_get_errors():
    with volume() as (directory, (primary, _, node)):
        clients = {}
        primary.oxbow("target", "add", "t", f"file://{directory}/target", "--no-encrypt")
        for name in ("reverted", "restored", "db"):
            if name != "db":
                primary.api.call("POST", "/v1/volumes", {"name": name, "size_bytes": MIB, "copies": "p0,p1"})
                wait_healthy(primary, name=name)
                wait_until(lambda name=name: name in exports_of(node), f"{name} on the client's node")
            primary.oxbow("backup", "create", name, "b", "--wait")
            primary.oxbow("snapshot", "create", name, "s")
            if name == "db":  # what happened before it connected does not concern a client
                primary.oxbow("volume", "revert", "db@s", "--yes")
                primary.oxbow("backup", "restore", "db@b", "--into", "db", "--wait", "--yes")
            clients[name] = node.nbd_client(name)
            clients[name].pwrite(b"x" * BLOCK, 0)
        node.freeze()
        try:
            wait_until(lambda: not any(stats_of(primary, name)["open_count"] for name in clients), "the end of the forwarded connections")
            primary.oxbow("volume", "revert", "reverted@s", "--yes")
            primary.oxbow("backup", "restore", "restored@b", "--into", "restored", "--wait", "--yes")
        finally:
            node.process.send_signal(signal.SIGCONT)
        expect(clients.pop("db").pread(BLOCK, 0) == b"x" * BLOCK, "the client of the unchanged volume")
        for name, client in clients.items():
            with contextlib.suppress(nbd.Error):
                client.pread(BLOCK, 0)
                raise harness.Broken(f"the client of {name} goes on with other content")
            expect(node.nbd_client(name).pread(BLOCK, 0) == bytes(BLOCK), f"a new client of {name}")


def a_lease_holds_across_the_hop_and_its_revocation_reaches_an_idle_client():
    with volume() as (_, (_, other, node)):
        grant = lease_test.acquire_soon(node)
        holder, reader = lease_test.connect(node, grant), lease_test.connect(node)
        for _ in range(2):
            expect(lease_test.can_write(holder), "the holder cannot write")
            expect(reader.is_read_only() and not lease_test.can_write(reader) and reader.pread(BLOCK, 0) == b"w" * BLOCK,
                   "a client without the lease writes, or cannot read")
            move(other)
        node.api.call("DELETE", lease_test.LEASE)
        wait_until(lambda: len(node.api.call("GET", "/v1/clients?volume=db")["clients"]) == 1 and
                   "write access to the volume was revoked" in node.log_text(), "the end of the holder's connection")
        expect(not lease_test.can_write(holder) and not lease_test.is_admitted(node, grant), "a revoked token writes")
        expect(not lease_test.can_write(reader) and reader.pread(BLOCK, 0),
               "the reader has gained the right to write, or lost its connection")


def without_cluster_tls_only_a_plain_volume_crosses_the_network_in_the_clear():
    def tapped_node(directory, index):
        secret = pathlib.Path(directory, f"n{index}.secret")
        secret.touch(0o600)
        secret.write_text(harness.SECRET)
        return keyed_node(directory, index, ("--log-level", "debug", "--cluster-secret-file", str(secret), "--cluster-tls", "off"),
                          relayed=True)

    with volume(tapped_node, encrypted=True) as (_, nodes):
        nodes[0].api.call("POST", "/v1/volumes", {"name": "plain", "size_bytes": MIB, "copies": "p0"})
        wait_until(lambda: "plain" in exports_of(nodes[2]), "the second volume")
        clients = {mark: nodes[2].nbd_client(name) for mark, name in ((b"top-secret", "db"), (b"in-the-open", "plain"))}
        for primary in nodes[:2]:
            move(primary)
            for mark, client in clients.items():
                client.pwrite(marked(mark, MIB), 0)
                expect(client.pread(MIB, 0) == marked(mark, MIB), "other data")
        seen = {mark for mark in clients for node in nodes for stream in node.relay.streams if mark in stream}
        expect(seen == {b"in-the-open"}, f"the network carried {seen}")


def late_write_is_dropped(interrupt):
    """`interrupt` has the write repeated, and returns a client. The first copy arrives after a newer write was acknowledged."""
    with volume(lambda directory, i: Node(directory, i, options=("--fail-over", "600"), relayed=True)) as (_, (primary, _, node)):
        client, old, new = node.nbd_client("db"), marked(b"first-copy", BLOCK), marked(b"newer", BLOCK)
        primary.relay.delayed_mark = b"first-copy"
        cookie = client.aio_pwrite(nbd.Buffer.from_bytearray(bytearray(old)), 0)
        (from_node, to_primary, late), = wait_until(lambda: primary.relay.delayed, "the write in the relay")
        client = interrupt(node, from_node, client, cookie, old)
        client.pwrite(new, 0)
        with contextlib.suppress(OSError):
            to_primary.sendall(late)
        wait_until(lambda: stats_of(primary)["open_count"] == 1, "the end of the old connection")
        expect(client.pread(BLOCK, 0) == new, "the first copy of a repeated write overwrote a newer one")


def a_write_that_the_node_repeats_is_not_overtaken_by_its_first_copy():
    def reset(_node, connection, client, cookie, _data):
        connection.shutdown(socket.SHUT_RDWR)
        while not client.aio_command_completed(cookie):
            client.poll(-1)
        return client
    late_write_is_dropped(reset)


def repeat_on_new_connection(node, data):
    client = node.nbd_client("db")
    client.pwrite(data, 0)
    return client


def a_write_that_the_client_repeats_after_its_daemon_was_killed_is_not_overtaken():
    def restart(node, _connection, _client, _cookie, data):
        node.restart()
        return repeat_on_new_connection(node, data)
    late_write_is_dropped(restart)


def a_write_that_the_client_repeats_on_a_new_connection_is_not_overtaken():
    def reconnect(node, from_node, client, _cookie, data):
        with socket.socket(fileno=os.dup(client.aio_get_fd())) as connection:
            connection.shutdown(socket.SHUT_RDWR)
        from_node.settimeout(30)
        expect(from_node.recv(1), "the node did not tell the primary that its client has gone")
        return repeat_on_new_connection(node, data)
    late_write_is_dropped(reconnect)


TESTS = [
    a_client_on_each_node_goes_on_through_moves_a_stop_and_a_fail_over,
    a_forwarded_client_has_snapshots_block_status_growth_and_renames,
    a_forwarded_client_is_listed_once_and_limited_and_keeps_its_volume_in_use,
    clients_whose_node_was_frozen_during_a_revert_or_a_restore_get_errors,
    a_lease_holds_across_the_hop_and_its_revocation_reaches_an_idle_client,
    without_cluster_tls_only_a_plain_volume_crosses_the_network_in_the_clear,
    a_write_that_the_node_repeats_is_not_overtaken_by_its_first_copy,
    a_write_that_the_client_repeats_after_its_daemon_was_killed_is_not_overtaken,
    a_write_that_the_client_repeats_on_a_new_connection_is_not_overtaken,
]

if __name__ == "__main__":
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
