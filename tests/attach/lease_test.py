#!/usr/bin/python3
"""Leases with real daemons: one writer to a volume, over NBD and through `oxbow attach` (nbdfuse and loop devices).

    tests/attach/lease_test.py [NAME ...]       only the tests whose names contain NAME

tests/attach/lease_kernel_test.py has NVMe/TCP and ublk. Needs root, FUSE and loop devices.
"""
import concurrent.futures
import contextlib
import os
import pathlib
import socket
import sqlite3
import struct
import subprocess
import sys
import time

import nbd

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
import harness  # noqa: E402
from attach.attach_test import Host, host_and_daemon, why_not  # noqa: E402
from clusters import cluster, copies_found, metastore_lose, volume_make, wait_healthy, wait_known  # noqa: E402
from etcd import etcd_running  # noqa: E402
from frontends import nvme_wire  # noqa: E402
from harness import Refused, expect, new_id, wait_until  # noqa: E402
from attach.keep_test import Keeper  # noqa: E402

FAIL_OVER_S = 6
LEASE = "/v1/volumes/db/lease"
REGISTER, ACQUIRE, RELEASE = 0x0D, 0x11, 0x15  # NVMe's reservation commands,
WRITE_EXCLUSIVE, EXCLUSIVE_ACCESS = 1, 2  # and two of their types


@contextlib.contextmanager
def three_nodes(fail_over_s=FAIL_OVER_S, *options):
    """With the volume db, whose primary is the first."""
    with cluster(options=("--fail-over", str(fail_over_s), *options)) as (directory, nodes):
        volume_make(nodes[0])
        wait_healthy(nodes[0])
        for node in nodes:
            wait_known(node)
        yield directory, nodes


def acquire(node, **more):
    """For a host on that node. The refusal, or the answer with the claim in it."""
    body = {"node": node.name, "claim": new_id(), **more}
    try:
        return {**node.api.call("POST", LEASE, body), "claim": body["claim"]}
    except Refused as no:
        return no.body


def acquire_soon(node):
    return wait_until(lambda: (answer := acquire(node)).get("token") and answer, f"lease for {node.name}", 60, 0.1)


def release(node, grant):
    node.api.call("POST", LEASE + "/release", {"claim": grant["claim"]})


def connect(node, grant=None):
    return node.nbd_client(f"db:lease:{grant['token']}" if grant else "db")


def can_write(client):
    client.set_strict_mode(0)  # the server has to refuse it, not the library
    try:
        client.pwrite(b"w" * 4096, 0)
        return True
    except nbd.Error:
        return False


def is_admitted(node, grant=None):
    try:
        client = connect(node, grant)
    except nbd.Error:
        return False
    has_written = can_write(client)
    client.shutdown()
    node.api.close_wait("volume", "db")
    return has_written


def move(nodes, to):
    nodes[0].api.call("POST", "/v1/volumes/db/move", {"node": to.name})
    wait_until(lambda: to.api.volume("db")["mirror"]["is_here"] and to.api.volume("db")["mirror"]["serves"], f"{to.name} serving")


def of_hosts_that_ask_at_once_exactly_one_wins():
    with three_nodes(60) as (_, nodes), concurrent.futures.ThreadPoolExecutor(6) as threads:
        for _ in range(10):
            answers = list(threads.map(acquire, nodes * 2))
            winners = [answer for answer in answers if "token" in answer]
            expect(len(winners) == 1 and [a.get("error") for a in answers].count("BUSY") == 5, f"{answers}")
            release(nodes[2], winners[0])


def only_the_holder_writes_through_restarts_and_changes_of_primary():
    with three_nodes(60) as (_, nodes):
        old = acquire(nodes[1])
        release(nodes[1], old)
        grant = acquire(nodes[2])
        for primary in (nodes[0], nodes[1]):
            move(nodes, primary)
            for _ in range(2):
                expect(is_admitted(primary, grant), "the holder is refused")
                expect(not is_admitted(primary) and not is_admitted(primary, old), "another host wrote")
                expect(connect(primary).pread(4096, 0) == b"w" * 4096, "a client without a lease cannot read")
                expect(acquire(primary)["error"] == "BUSY", "a healthy holder was displaced")
                primary.restart()
                wait_healthy(primary)
        release(nodes[0], grant)
        expect(is_admitted(nodes[1]), "a volume that nobody holds refuses a plain client")
        expect(not is_admitted(nodes[1], old) and not is_admitted(nodes[1], grant), "an ended generation came back")


def a_holder_is_displaced_only_when_its_node_is_dead_and_it_has_no_connection():
    with three_nodes() as (_, nodes):
        grant = acquire(nodes[1])
        client = connect(nodes[0], grant)
        nodes[1].kill()
        wait_until(lambda: sum(n["is_alive"] for n in nodes[0].api.nodes()) == 2, "missed heartbeats")
        end = time.monotonic() + FAIL_OVER_S
        while time.monotonic() < end:  # it has to hold for longer than any wait
            expect("connected to it" in acquire(nodes[2])["message"] and can_write(client), "a connected holder was displaced")
        client.shutdown()
        successor = acquire_soon(nodes[2])
        nodes[1].start()
        expect(is_admitted(nodes[0], successor) and not is_admitted(nodes[0], grant), "the wrong host writes")
        release(nodes[2], successor)
        expect(not is_admitted(nodes[0], grant), "the revoked generation came back after its successor left")
        expect(acquire(nodes[1], claim=grant["claim"], token=grant["token"])["error"] == "REVOKED", "it was confirmed")
        expect(is_admitted(nodes[0], acquire(nodes[1])), "the host cannot attach anew")


def a_node_that_stops_on_request_gets_a_longer_grace():
    with three_nodes(20) as (_, nodes):
        acquire(nodes[1])
        expect(nodes[1].stop() == 0, "it did not stop")
        said = wait_until(lambda: "displaced in" in (m := acquire(nodes[2])["message"]) and m, "missed heartbeats", 60, 0.2)
        expect("restarting" in said and int(said.split()[-2]) > 40, said)
        hint = acquire(nodes[2])["hint"]
        expect(hint.startswith("try again in") and "revoke" not in hint, hint)
        nodes[1].start()
        wait_until(lambda: "which is up" in acquire(nodes[2])["message"], "end of the restart")


def revoking_ends_the_connection_before_it_returns_on_any_node():
    with three_nodes(60) as (_, nodes):
        client = connect(nodes[0], acquire(nodes[1]))
        nodes[2].oxbow("lease", "revoke", "db", "--node", "n2", "--yes")
        expect(can_write(client), "revoking another node's lease cut this one off")
        expect(nodes[2].oxbow("lease", "revoke", "db", check=False).returncode == 2, "it was revoked without --yes")
        nodes[2].oxbow("lease", "revoke", "db", "--yes")
        expect(not can_write(client), "a revoked host wrote")


def clients_without_a_lease_come_first_and_a_held_volume_is_not_deleted():
    with three_nodes(60) as (_, nodes):
        plain = connect(nodes[0])
        expect("without a lease" in acquire(nodes[1])["message"] and can_write(plain), "a connected client was cut off")
        shared = [acquire(node, shared=True) for node in nodes[1:]]
        expect(all(can_write(connect(nodes[0], grant)) for grant in shared) and can_write(plain), "shared holders exclude somebody")
        plain.shutdown()
        nodes[0].api.close_wait("volume", "db")
        expect("held shared" in acquire(nodes[0])["message"], "an exclusive lease beside shared ones")
        expect("held shared" in nodes[1].oxbow("volume", "delete", "db", "--yes", check=False).stderr, "a held volume was deleted")
        again = {"name": "db", "id": nodes[0].api.volume("db")["id"], "size_bytes": harness.MIB}

        def made_again():
            with contextlib.suppress(Refused):  # until the old replica's space is freed
                return nodes[0].api.call("POST", "/v1/volumes", again)
        for _ in ("replicated", "local"):
            nodes[0].api.call("DELETE", LEASE)
            nodes[0].api.volume_delete("db")
            expect(wait_until(made_again, "new volume")["lease"]["generation"] == 0, "a new volume has the lease of a deleted one")
            expect("token" in acquire(nodes[0]), "it cannot be held")


def a_client_without_a_lease_never_writes_again_once_another_host_has_had_one():
    with three_nodes(60) as (_, nodes):
        nodes[0].cli("volume", "set", "db", "--writers", "many")
        near, forwarded = connect(nodes[0]), connect(nodes[1])
        release(nodes[0], acquire(nodes[0], shared=True))
        move(nodes, nodes[2])
        expect(can_write(near) and can_write(forwarded), "a shared lease or a move has ended a client")
        nodes[1].freeze()  # so that it misses the whole lease
        try:
            wait_until(lambda: nodes[2].api.volume("db")["open_count"] == 1, "end of its connection")
            release(nodes[0], acquire(nodes[0], force=True))
        finally:
            nodes[1].thaw()
        expect(not can_write(forwarded), "a client that had missed the lease wrote again")
        expect(not can_write(near) and not near.aio_is_dead() and not near.aio_is_closed(), "QEMU would connect again, as a new client")
        expect(can_write(connect(nodes[1])), "a new client cannot write")


def nor_does_a_process_that_reconnects_after_a_restart_of_its_daemon():
    with three_nodes(60) as (_, nodes):
        for end in (nodes[1].kill, nodes[1].stop):
            client = connect(nodes[1])
            expect(can_write(client), "a restart alone has ended a process's right to write")
            end()
            nodes[1].start()
        client = connect(nodes[1])
        expect(can_write(client), "a restart alone has ended a process's right to write")
        nodes[1].stop()
        release(nodes[0], acquire_soon(nodes[0]))
        nodes[1].start()
        wait_known(nodes[1])
        expect(not is_admitted(nodes[1]), "a process that had missed the lease wrote again")
        other = subprocess.run(["qemu-io", "-f", "raw", "-c", "write 0 4k", f"nbd+unix:///db?socket={nodes[1].nbd}"], capture_output=True)
        expect(other.returncode == 0, f"another process cannot write: {other}")


def a_process_that_reconnects_does_not_get_the_volume_that_has_taken_its_name_or_id():
    with three_nodes(60) as (_, nodes):
        old_id = nodes[0].api.volume("db")["id"]
        clients = [connect(nodes[1])]
        expect(can_write(clients[0]), "it cannot write")
        nodes[0].oxbow("volume", "create", "other", "--size", "8M", "--replicas", "3")
        nodes[1].kill()
        nodes[0].oxbow("volume", "rename", "db", "old")
        nodes[0].oxbow("volume", "rename", "other", "db")
        nodes[1].start()
        wait_known(nodes[1])
        expect(not is_admitted(nodes[1]), "it goes on in another volume")
        other = subprocess.run(["qemu-io", "-f", "raw", "-c", "write 0 4k", f"nbd+unix:///db?socket={nodes[1].nbd}"], capture_output=True)
        expect(other.returncode == 0, f"another process cannot write: {other}")

        nodes[0].oxbow("volume", "create", "again", "--size", "8M", "--id", (new := new_id()), "--pools", "p0")
        wait_known(nodes[1], "again")
        clients += [nodes[1].nbd_client(old_id), nodes[1].nbd_client(new)]
        expect(all(map(can_write, clients[1:])), "it cannot use volumes by their ids")
        nodes[1].kill()
        wait_until(lambda: not nodes[0].oxbow("volume", "delete", "again", "--yes", check=False).returncode, "the deletion", 60, 0.2)
        wait_until(lambda: not nodes[0].oxbow("volume", "create", "again", "--size", "8M", "--id", new, "--pools", "p0",
                                              check=False).returncode, "a volume with the same id", 60, 0.2)
        nodes[1].start()
        wait_known(nodes[1])
        expect(can_write(nodes[1].nbd_client(old_id)), "it cannot go on in its own volume")
        with contextlib.suppress(nbd.Error):
            expect(not nodes[1].nbd_client(new), "it goes on in a later volume with the same id")


@contextlib.contextmanager
def nvme_host(address, nqn):
    """Yields a function that sends a reservation command with the host's key."""
    host, port = address.rsplit(":", 1)
    with nvme_wire.Queue((host, int(port)), 60) as admin, nvme_wire.Queue((host, int(port)), 60) as queue:
        controller = admin.connect(nqn).result & 0xFFFF
        admin.enable()
        queue.connect(nqn, 1, controller)

        def send(opcode, kind=0):
            keys = struct.pack("<QQ", 0, 1) if opcode == REGISTER else struct.pack("<Q" if opcode == RELEASE else "<Q8x", 1)
            expect(queue.command(opcode, 1, (kind << 8,), keys).status == 0, f"reservation command {opcode:#x} failed")
        yield send


def can_read(client):
    try:
        return bool(client.pread(4096, 0))
    except nbd.Error:
        return False


def an_nvme_reservation_fences_nbd_clients_on_every_node():
    with three_nodes(60, "--nvme-insecure") as (_, nodes):
        nodes[0].api.volume_create("local", harness.MIB, pool=nodes[0].pool)
        for name, others in (("db", nodes[:2]), ("local", nodes[:1])):
            nodes[0].cli("volume", "set", name, "--writers", "many")
            clients = [node.nbd_client(name) for node in others]
            with nvme_host(nodes[0].address, nodes[0].api.volume(name)["nqn"]) as send:
                send(REGISTER)
                expect(all(map(can_write, clients)), "a registration alone has fenced a client")
                send(ACQUIRE, EXCLUSIVE_ACCESS)
                expect(not any(can_write(c) or can_read(c) for c in clients), f"{name} was used in spite of exclusive access")
                send(RELEASE, EXCLUSIVE_ACCESS)
                expect(all(map(can_write, clients)), "the fence has outlasted the reservation")
                send(ACQUIRE, WRITE_EXCLUSIVE)
            if name == "db":
                move(nodes, nodes[2])
            else:
                nodes[0].restart()
                clients = []
            clients.append(nodes[0].nbd_client(name))
            expect(all(can_read(c) and not can_write(c) for c in clients), f"the stored reservation of {name} does not fence writes alone")
            nodes[0].oxbow("volume", "unreserve", name, "--yes")
            expect(all(map(can_write, clients)), "the fence has outlasted 'volume unreserve'")


def database_copy(source, target):
    with contextlib.closing(sqlite3.connect(source)) as one, contextlib.closing(sqlite3.connect(target)) as other:
        one.backup(other)


def a_restored_metastore_does_not_readmit_a_revoked_host():
    with three_nodes(60) as (directory, nodes):
        old = acquire(nodes[1])
        for node in nodes:
            node.kill()
        database_copy(f"{directory}/metastore.db", f"{directory}/backup.db")
        for node in nodes:
            node.start()
        nodes[0].api.call("DELETE", LEASE)
        grant = acquire_soon(nodes[2])
        for node in nodes:
            node.kill()
        database_copy(f"{directory}/backup.db", f"{directory}/metastore.db")
        for node in nodes:  # after a restore no node is ready before every in-sync replica has confirmed the replica set
            node.process = node.spawn()
        for node in nodes:
            node.wait_ready()
        wait_until(lambda: nodes[1].api.call("GET", LEASE)["holders"][0]["token"] == grant["token"], "the later lease in the metastore")
        wait_healthy(nodes[0])
        expect(is_admitted(nodes[0], grant) and not is_admitted(nodes[0], old), "the wrong host writes")


def a_rebuilt_metastore_gets_the_lease_from_the_replicas():
    with three_nodes(60) as (directory, nodes):
        old = acquire(nodes[1])
        nodes[0].api.call("DELETE", LEASE)
        grant = acquire_soon(nodes[2])
        metastore_lose(directory, nodes)
        for node in nodes:
            node.start()
        wait_until(lambda: copies_found(nodes[0], "db") == 3, "the replicas")
        nodes[0].oxbow("cluster", "rebuild-meta", "--yes")
        wait_healthy(nodes[0])
        expect(is_admitted(nodes[0], grant) and not is_admitted(nodes[0], old), "the wrong host writes")
        release(nodes[2], grant)
        wait_until(lambda: is_admitted(nodes[0]), "admission without a lease", every_s=0.05)


def a_local_volume_is_protected_while_the_metastore_cannot_be_opened():
    with host_and_daemon("db", "free", options=("--node", "n")) as (host, daemon):
        daemon.name = "n"
        grant = wait_until(lambda: (answer := acquire(daemon)).get("token") and answer, "lease")
        daemon.kill()
        with open(f"{daemon.data_dir}/leases.json", "a", encoding="ascii") as file:
            file.write(" " * (4 << 20))  # as large as with ten thousand leases
        daemon.process = daemon.spawn("--metastore", f"sqlite:{daemon.directory}/missing/metastore.db")

        def is_open():
            with contextlib.suppress(harness.Gone, Refused):
                return daemon.api.volume("db") and os.path.exists(daemon.nbd) and connect(daemon, grant)
        wait_until(is_open, "pool").shutdown()
        expect(not daemon.is_ready(), "the metastore was opened")
        expect(is_admitted(daemon, grant) and not is_admitted(daemon), "the wrong host writes")
        free = daemon.nbd_client("free")
        expect(can_write(free), "a volume that nobody holds waits for the metastore")
        free.shutdown()
        for _ in range(2):
            attached = host.attach("free")
            expect(attached["lease"] == "exclusive" and device_writes(attached["device"]), f"{attached}")
            other = Host(os.path.join(daemon.directory, "other"), daemon.socket)
            expect(other.refused("attach", "free")["error"] == "BUSY", "a second host has attached it")
            host.detach("free")


def device_writes(path):
    try:
        with open(path, "r+b", buffering=0) as device:
            device.write(b"d" * 4096)
            os.fsync(device.fileno())
        return True
    except OSError:
        return False


def attach_exclusive_keeps_other_hosts_out_and_a_refused_attach_leaves_nothing():
    with host_and_daemon("db") as (host, daemon):
        other = Host(os.path.join(daemon.directory, "other"), daemon.socket)
        attached = host.attach("db", "--exclusive")
        expect(attached["lease"] == "exclusive" and device_writes(attached["device"]), f"{attached}")
        expect(host.attach("db", "--exclusive")["device"] == attached["device"], "attaching again made another device")
        for options in (["--exclusive"], ["--shared"], []):
            refusal = other.refused("attach", "db", *options)
            expect(refusal["error"] == "BUSY" and "held exclusively" in refusal["message"], f"{refusal}")
            other.expect_nothing("refused")
        host.detach("db")
        expect(daemon.api.call("GET", LEASE)["mode"] == "none", "detach left the lease")

        os.makedirs(other.links, exist_ok=True)
        with open(f"{other.links}/db", "w", encoding="utf-8"):
            other.refused("attach", "db", "--exclusive")  # fails after the lease was granted
        os.unlink(f"{other.links}/db")
        lease = daemon.api.call("GET", LEASE)
        expect((lease["mode"], lease["generation"]) == ("none", 2), f"a failed attach left {lease}")
        other.expect_nothing("failed")

        host.attach("db", "--shared")
        expect(host.attach("db")["lease"] == "shared", "a repeat without the option changed the lease")
        expect(host.refused("attach", "db", "--exclusive")["error"] == "EXISTS", "a device without the lease was taken for exclusive")


def a_revoked_host_attaches_anew_only_after_it_has_dropped_its_device():
    with host_and_daemon("db") as (host, daemon):
        device = host.attach("db", "--exclusive")["device"]
        with open(device, "rb"):
            daemon.api.call("DELETE", LEASE)
            expect(not device_writes(device), "a revoked device was written to")
            expect(host.listed()[0]["state"] == "revoked", f"{host.listed()}")
            expect(host.refused("attach", "db", "--exclusive")["error"] == "REVOKED", "it was attached anew under its user")
        host.oxbow("attachment", "reap")
        expect(daemon.api.call("GET", LEASE)["mode"] == "none", "the volume was taken back without anybody asking")
        expect(device_writes(host.attach("db", "--exclusive")["device"]), "it cannot attach anew")
        expect(not daemon.api.call("GET", LEASE)["cut_off"], "its old device is gone, and would still keep a migration from beginning")
        daemon.freeze()
        expect(host.listed()[0]["state"] == "attached", "a frozen daemon keeps attachments from being listed")
        daemon.kill()
        expect("not released" in host.refused("detach", "db")["message"], "a lease that stays was not mentioned")
        daemon.start()
        host.oxbow("attachment", "reap")
        expect(daemon.api.call("GET", LEASE)["mode"] == "none", "the lease was left behind")


def an_exclusive_attach_or_detach_that_is_killed_leaves_no_lease_once_it_is_reaped():
    with host_and_daemon("db") as (host, daemon):
        for verb in (("attach", "db", "--exclusive"), ("detach", "db")):
            for syscall in ("rename", "sendto", "recvfrom"):
                count = 0
                while True:
                    count += 1
                    if verb[0] == "detach":
                        host.attach("db", "--exclusive")
                    was_killed = host.kill_at(syscall, count, *verb)
                    host.oxbow("attachment", "reap")
                    if host.listed():
                        host.detach("db")
                    host.expect_nothing(f"{verb[0]} killed at {syscall} {count}")
                    wait_until(lambda: daemon.api.call("GET", LEASE)["mode"] == "none", f"release after {syscall} {count}", 2)
                    daemon.api.close_wait("volume", "db")
                    if not was_killed:
                        break


def attach_on_a_node_takes_the_lease_too():
    with host_and_daemon("db", options=("--node", "n")) as (host, daemon):
        keeper = Keeper(host)
        try:
            link = daemon.oxbow("attach", "db", "--on", "n")["link"]
            expect(device_writes(link) and not can_write(connect(daemon)), "the wrong host writes")
            expect(daemon.api.call("GET", LEASE)["holders"][0]["is_assigned"], "the node does not keep the lease")
            daemon.oxbow("detach", "db", "--on", "n")
            wait_until(lambda: daemon.api.call("GET", LEASE)["mode"] == "none", "release")
        finally:
            keeper.kill()


def conditions_of(node):
    return {c["name"]: c["severity"] for c in node.api.call("GET", "/v1/health/cluster")["conditions"]}


def a_second_attach_is_refused_unless_the_volume_is_declared_shared():
    with three_nodes(60) as (directory, nodes):
        first, second = (Host(os.path.join(directory, f"host-{node.name}"), node.socket) for node in nodes[1:])
        try:
            expect(device_writes(first.attach("db")["device"]), "the device is not writable")
            refusal = second.refused("attach", "db")
            expect(refusal["error"] == "BUSY" and "held exclusively by node n1" in refusal["message"], f"{refusal}")
            second.expect_nothing("refused")
            expect(not is_admitted(nodes[2]), "an NBD client can write beside it")
            first.detach("db")
            expect(device_writes(second.attach("db")["device"]), "the volume is not free after a detach")
            second.detach("db")

            client = connect(nodes[1])
            expect(can_write(client), "an NBD client cannot write")
            wait_until(lambda: "writes without a lease: node n1" in nodes[0].text("lease", "show", "db"), "its record")
            expect(connect(nodes[2]).is_read_only() and second.refused("attach", "db")["error"] == "BUSY", "a second host can write")
            nodes[0].cli("volume", "set", "db", "--writers", "many")
            for host in (first, second):
                wait_until(lambda host=host: "writers/shared" in harness.Api(host.socket).volume("db")["labels"], "the label")
                attached = host.attach("db")
                expect(attached["lease"] == "shared" and device_writes(attached["device"]), f"{attached}")
            expect(can_write(client), "the first writer was cut off")
            expect("SeveralWriters" not in conditions_of(nodes[0]), "a shared volume has the condition")
        finally:
            for host in (first, second):
                host.run("detach", "db", "--force")


def a_device_from_before_the_rule_gets_a_lease_when_it_is_made_again():
    with host_and_daemon("db") as (host, daemon):
        volume_id = host.attach("db")["id"]
        record, = (path for path in pathlib.Path(host.state).glob(f"{volume_id}*") if path.read_text().startswith("oxbow-attachment"))
        unleased = "".join(line for line in record.read_text().splitlines(True) if not line.startswith("lease"))
        host.detach("db")
        record.write_text(unleased)  # as a reboot leaves it
        host.oxbow("attachment", "reap")
        attached, = host.listed()
        expect(attached["lease"] == "exclusive" and device_writes(attached["device"]), f"{attached}")
        expect(daemon.api.call("GET", LEASE)["mode"] == "exclusive", "the daemon knows of no lease")


def the_last_writer_attaches_again_while_the_metastore_is_down():
    with etcd_running(1) as etcd, cluster(metastore=None, options=etcd.daemon_options, alive=True) as (directory, nodes):
        volume_make(nodes[0])
        wait_healthy(nodes[0])
        for node in nodes:
            wait_known(node)
        last, other = (Host(os.path.join(directory, f"host-{node.name}"), node.socket) for node in nodes[1:])
        try:
            last.attach("db")
            etcd.members[0].kill()
            for _ in range(2):
                last.detach("db")
                expect(device_writes(last.attach("db")["device"]), "the device is not writable")
            expect(other.refused("attach", "db")["error"] == "BUSY", "a second host has attached it")
            etcd.start()
            wait_until(lambda: nodes[2].api.call("GET", LEASE)["generation"] == 3, "the lease in the metastore")
            expect(device_writes(last.attach("db")["device"]), "the device has lost its lease")
        finally:
            last.run("detach", "db", "--force")


WRITER = "import nbd, sys; h = nbd.NBD(); h.connect_uri(sys.argv[1]); h.pwrite(bytes(4096), 0); print(flush=True); input()"


def a_program_that_ends_has_left_and_a_tunnel_that_closes_has_not():
    @contextlib.contextmanager
    def tunnel():
        path = f"{directory}/tunnel"
        with subprocess.Popen(["socat", f"UNIX-LISTEN:{path}", f"UNIX-CONNECT:{nodes[1].nbd}"], stderr=subprocess.DEVNULL) as socat:
            try:
                wait_until(lambda: f" {path}\n" in pathlib.Path("/proc/net/unix").read_text(encoding="utf-8"), "the tunnel")
                yield f"nbd+unix:///db?socket={path}"
            finally:
                socat.terminate()

    def writes_and_dies(uri):
        with subprocess.Popen([sys.executable, "-c", WRITER, uri], stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                              stderr=subprocess.DEVNULL) as writer:
            has_written = bool(writer.stdout.readline())
            writer.kill()
        return has_written

    with three_nodes(60) as (directory, nodes):
        nodes[0].cli("snapshot", "create", "db", "s")
        expect(writes_and_dies(nodes[1].uri("db")) and is_admitted(nodes[2]), "a program that was killed keeps the volume")
        with tunnel() as uri:
            expect(writes_and_dies(uri), "nothing can be written through the tunnel")
        expect(not is_admitted(nodes[2]), "another host got in before the tunnel's client could return")
        with tunnel() as uri:
            expect(writes_and_dies(uri), "it cannot return")
        nodes[0].cli("volume", "revert", "db@s", "--yes")
        with tunnel() as uri:
            expect(not writes_and_dies(uri), "it is back as a new client")
        expect(is_admitted(nodes[1]), "the node's own programs are cut off with it")


def the_connection_of_a_dead_nbd_client_ends_after_the_fail_over_time():
    if why := clusters.why_no_network():
        harness.skip(why)
    options = ("--fail-over", "2", "--nbd", "tcp:10.91.0.2:10809", "--nbd-insecure")
    with (harness.scratch_dir() as directory, clusters.network(),
          harness.running(clusters.net_node(directory, 0, options)) as node):
        node.pool_make(64 * harness.MIB)
        node.oxbow("volume", "create", "db", "--size", "4M", "--pool", node.pool)
        machine = clusters.net_node(directory, 1)
        with subprocess.Popen([*machine.wrapper(), sys.executable, "-c", WRITER, "nbd://10.91.0.2/db"], stdin=subprocess.PIPE,
                              stdout=subprocess.PIPE) as writer:
            try:
                expect(writer.stdout.readline(), "it cannot write")
                machine.cut("both")
                wait_until(lambda: not node.api.call("GET", "/v1/volumes/db/writers")["writers"], "a free volume", every_s=0.1)
            finally:
                writer.kill()


def tcp_client(port, address, export="db"):
    client, link = nbd.NBD(), socket.create_connection(("127.0.0.2", port), source_address=(address, 0))
    client.set_export_name(export)
    client.connect_socket(link.detach())
    return client


def a_volume_that_two_hosts_write_through_an_upgrade_becomes_shared():
    port = harness.free_port("127.0.0.2")
    options = ("--fail-over", "2", "--nbd", f"tcp:127.0.0.2:{port}", "--nbd-insecure")
    with (harness.scratch_dir() as directory,
          harness.running(clusters.Node(directory, 0, options=options, program=os.path.join(harness.released_bin(), "oxbowd"))) as node):
        node.pool_make(64 * harness.MIB)
        for name in ("db", "single"):
            node.oxbow("volume", "create", name, "--size", "4M", "--pool", node.pool)
        node.program = harness.OXBOWD
        for _ in range(2):  # the second is a crash before the clients have returned
            node.restart()
        clients = [tcp_client(port, "127.0.0.8"), tcp_client(port, "127.0.0.9"), tcp_client(port, "127.0.0.8", "single")]
        expect(all(map(can_write, clients)), "a client cannot return")
        wait_until(lambda: node.api.call("GET", "/v1/volumes/db/writers")["refuses_second_writer"], "the rule", every_s=0.1)
        expect(all(map(can_write, clients)), "a client was cut off")
        expect(tcp_client(port, "127.0.0.9", "single").is_read_only(), "a second host can write to another volume")
        node.restart()
        expect(all(can_write(tcp_client(port, address)) for address in ("127.0.0.8", "127.0.0.9")), "a client cannot return")
        expect(conditions_of(node).get("SeveralWriters") == "warning", "nobody is asked to confirm it")
        node.cli("volume", "set", "db", "--writers", "many")
        expect("SeveralWriters" not in conditions_of(node), "the condition stays")


def an_nbd_client_over_tcp_that_was_cut_off_stays_out_until_it_is_forgotten():
    port = harness.free_port("127.0.0.2")

    def make(directory, index):
        options = ["--nbd", f"unix:{directory}/nbd", "--nbd", f"tcp:127.0.0.2:{port}", "--nbd-insecure"]
        return clusters.Node(directory, index, options=options * (index == 0))

    with cluster(make, alive=True) as (_, nodes):
        volume_make(nodes[1], "p1,p2,p0")
        wait_healthy(nodes[1])
        wait_known(nodes[0])
        nodes[1].cli("snapshot", "create", "db", "s")
        client = tcp_client(port, "127.0.0.8")
        expect(can_write(client) and tcp_client(port, "127.0.0.9").is_read_only(), "two addresses are one host")
        client.shutdown()
        client = tcp_client(port, "127.0.0.9")
        expect(can_write(client), "the volume is not free after a disconnection")
        del client  # it only hangs up
        nodes[1].cli("volume", "revert", "db@s", "--yes")
        for _ in range(2):
            try:
                tcp_client(port, "127.0.0.9")
                expect(False, "it is back as a new client")
            except nbd.Error:
                nodes[0].restart()
                wait_known(nodes[0])
        expect("cut off without a lease" in nodes[2].text("lease", "show", "db"), "nothing tells of it")
        nodes[2].cli("lease", "forget", "db", "--yes")
        expect(can_write(tcp_client(port, "127.0.0.9")), "it stays out")


def a_local_volume_keeps_an_nvme_host_out_that_a_revert_has_cut_off():
    with harness.scratch_dir() as directory, harness.running(clusters.lone_node(directory, 0, options=("--nvme-insecure",))) as node:
        def bench(host, seconds):
            return subprocess.Popen([os.path.join(os.path.dirname(harness.OXBOW), "oxbow-bench"), "--address", f"tcp:{node.address}",
                                     "--nqn", nqn, "--host-nqn", f"nqn.2026-01.com.example:{host}", "--depth", "1", "--connect", "1",
                                     "--rw", "randwrite", "--time", str(seconds)], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)

        node.pool_make(64 * harness.MIB)
        nqn = node.oxbow("volume", "create", "db", "--size", "4M", "--pool", node.pool)["nqn"]
        node.cli("snapshot", "create", "db", "s")
        with bench("first", 600) as first:
            try:
                wait_until(lambda: node.api.call("GET", LEASE)["unleased_writers"], "its record")
                expect(bench("second", 1).wait() != 0, "a second host has written")
            finally:
                first.kill()
        node.cli("volume", "revert", "db@s", "--yes")
        node.restart()
        expect(bench("first", 1).wait() != 0, "it is back as a new host")
        expect(bench("second", 1).wait() == 0, "the host that was cut off keeps others out")
        wait_until(lambda: len(node.api.call("GET", LEASE)["unleased_writers"]) == 1, "the end of the second one's record")


def a_deletion_waits_for_a_client_that_is_leaving():
    with three_nodes(60) as (_, nodes), concurrent.futures.ThreadPoolExecutor(1) as threads:
        client = connect(nodes[1])
        expect(can_write(client), "it cannot write")
        expect(harness.refusal(nodes[0].api.volume_delete, "db").body["error"] == "BUSY", "a volume in use was deleted")
        nodes[1].freeze()  # so that the primary hears late of the client's end
        del client
        deletion = threads.submit(nodes[0].api.volume_delete, "db")
        concurrent.futures.wait([deletion], 0.05)
        nodes[1].thaw()
        deletion.result()


TESTS = [
    of_hosts_that_ask_at_once_exactly_one_wins,
    only_the_holder_writes_through_restarts_and_changes_of_primary,
    a_holder_is_displaced_only_when_its_node_is_dead_and_it_has_no_connection,
    a_node_that_stops_on_request_gets_a_longer_grace,
    revoking_ends_the_connection_before_it_returns_on_any_node,
    clients_without_a_lease_come_first_and_a_held_volume_is_not_deleted,
    a_client_without_a_lease_never_writes_again_once_another_host_has_had_one,
    nor_does_a_process_that_reconnects_after_a_restart_of_its_daemon,
    a_process_that_reconnects_does_not_get_the_volume_that_has_taken_its_name_or_id,
    an_nvme_reservation_fences_nbd_clients_on_every_node,
    a_restored_metastore_does_not_readmit_a_revoked_host,
    a_rebuilt_metastore_gets_the_lease_from_the_replicas,
    a_local_volume_is_protected_while_the_metastore_cannot_be_opened,
    attach_exclusive_keeps_other_hosts_out_and_a_refused_attach_leaves_nothing,
    a_revoked_host_attaches_anew_only_after_it_has_dropped_its_device,
    an_exclusive_attach_or_detach_that_is_killed_leaves_no_lease_once_it_is_reaped,
    attach_on_a_node_takes_the_lease_too,
    a_second_attach_is_refused_unless_the_volume_is_declared_shared,
    a_device_from_before_the_rule_gets_a_lease_when_it_is_made_again,
    the_last_writer_attaches_again_while_the_metastore_is_down,
    a_program_that_ends_has_left_and_a_tunnel_that_closes_has_not,
    the_connection_of_a_dead_nbd_client_ends_after_the_fail_over_time,
    a_volume_that_two_hosts_write_through_an_upgrade_becomes_shared,
    an_nbd_client_over_tcp_that_was_cut_off_stays_out_until_it_is_forgotten,
    a_local_volume_keeps_an_nvme_host_out_that_a_revert_has_cut_off,
    a_deletion_waits_for_a_client_that_is_leaving,
]

if __name__ == "__main__":
    if why := why_not():
        harness.skip(why)
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
