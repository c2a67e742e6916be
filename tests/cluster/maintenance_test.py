#!/usr/bin/python3
"""Shutdown, boot and maintenance: what an administrator does on purpose costs no availability and no rebuild.

    tests/cluster/maintenance_test.py [NAME ...]
"""
import contextlib
import os
import socket
import subprocess
import sys

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
from cluster import manager_test, rollback_test  # noqa: E402
import harness  # noqa: E402
from clusters import role_of, wait_healthy  # noqa: E402
from harness import MIB, expect, wait_until  # noqa: E402


def oxbow(node, *words, status=0):
    return " ".join(node.text(*words, status=status).split())


def status_of(node, name="db"):
    return node.api.call("GET", f"/v1/volumes/{name}/why")["volume"]["status"]


# ---- shutdown --------------------------------------------------------------------------------------------------------


@contextlib.contextmanager
def rebooted_without_n2(end):
    """The write intents of the last write are still set when `end` stops the daemons."""
    with rollback_test.volume("p0,p1,p2") as (_, nodes, volume_id):
        rollback_test.write(nodes[0], rollback_test.NEW)
        end(nodes)
        for node in nodes:
            node.new_boot_id()
        rollback_test.start(nodes[:2])
        nodes[1].wait_ready()
        yield nodes, volume_id


def two_of_three_serve_after(end):
    if os.geteuid() != 0:
        return "another boot id needs root"
    with rebooted_without_n2(end) as (nodes, volume_id):
        nodes[0].wait_ready()
        wait_until(lambda: any(map(clusters.serves, nodes[:2])), "service by one of the two")
        nodes = sorted(nodes[:2], key=clusters.serves, reverse=True) + nodes[2:]
        rollback_test.expect_content(nodes[0], rollback_test.NEW)
        nodes[2].start()
        rollback_test.expect_recovery(nodes, volume_id, "p0,p1,p2")
    return None


def two_of_three_nodes_serve_after_all_were_shut_down_at_once():
    def end(nodes):
        for node in nodes:
            node.process.terminate()
        expect([node.process.wait(30) for node in nodes] == [0, 0, 0], "SIGTERM is status 0")
    return two_of_three_serve_after(end)


def two_of_three_nodes_serve_after_a_shutdown_one_by_one():
    """Each node stops only after the others have reacted to the one before, and the last does not come back."""
    def end(nodes):
        expect(nodes[1].stop() == 0, "SIGTERM is status 0")
        wait_until(lambda: role_of(nodes[0], "p1") == "absent", "removal of the first replica")
        expect(nodes[0].stop() == 0, "SIGTERM is status 0")
        wait_until(lambda: nodes[2].api.volume("db")["status"]["reason"] == "BelowMinInSync", "a volume that waits on the last node")
        expect(nodes[2].stop() == 0, "SIGTERM is status 0")
    return two_of_three_serve_after(end)


def so_they_do_with_a_minimum_of_one_whose_last_node_could_have_served_alone():
    def end(nodes):
        oxbow(nodes[0], "volume", "set", "db", "--min-in-sync", "1")
        expect(nodes[1].stop() == 0, "SIGTERM is status 0")
        wait_until(lambda: role_of(nodes[0], "p1") == "absent", "removal of the first replica")
        expect(nodes[0].stop() == 0, "SIGTERM is status 0")
        wait_until(lambda: "engine.dormant" in nodes[2].log_tail(), "a dormant volume on the last node")
        expect(nodes[2].api.volume("db")["health"] == "degraded", oxbow(nodes[2], "volume", "why", "db"))
        expect(nodes[2].stop() == 0, "SIGTERM is status 0")
    return two_of_three_serve_after(end)


def a_volume_that_kept_a_shut_down_replica_serves_when_it_is_asked_to():
    for use in (lambda node: rollback_test.write(node, rollback_test.NEW), lambda node: oxbow(node, "snapshot", "list", "db")):
        with rollback_test.volume("p0,p1") as (_, nodes, _):
            oxbow(nodes[0], "node", "cordon", "n1")  # so that it takes over only afterwards, and has never served
            nodes[0].stop()
            wait_until(lambda: "engine.dormant" in nodes[1].log_tail(), "a dormant volume")
            use(nodes[1])
            expect(role_of(nodes[1], "p0") == "absent", "it served with an unreachable replica in the set")


def one_clean_shutdown_is_enough_even_if_the_primary_crashed():
    def end(nodes):
        nodes[0].kill()
        nodes[2].kill()
        expect(nodes[1].stop() == 0, "SIGTERM is status 0")
    return two_of_three_serve_after(end)


def without_a_clean_shutdown_the_volume_waits_for_the_third_replica():
    if os.geteuid() != 0:
        return "another boot id needs root"
    with rebooted_without_n2(clusters.kill_all) as (nodes, _):
        def waits():
            with contextlib.suppress(harness.Gone, harness.Refused):
                return clusters.mirror_of(nodes[0]).get("waits_for") == "later-writes"
            return False
        wait_until(waits, "a wait for the replica that may have later writes", every_s=0.05)
    return None


# ---- boot ------------------------------------------------------------------------------------------------------------


def the_boot_continues_without_a_disk_or_a_metastore_and_systemd_is_told_why():
    with harness.scratch_dir() as directory, contextlib.ExitStack() as stack:
        no_disk = clusters.Node(directory, 0)
        no_disk.start()
        stack.callback(no_disk.kill)
        no_disk.pool_make(64 * MIB)
        no_disk.stop()
        os.rename(no_disk.pool_path, f"{directory}/pulled")
        hung = stack.enter_context(socket.create_server(("127.0.0.1", 0)))  # accepts, and never answers
        secret = f"{directory}/secret"
        with open(os.open(secret, os.O_WRONLY | os.O_CREAT, 0o600), "w", encoding="ascii") as file:
            file.write(harness.SECRET)
        etcd = f"etcd:http://127.0.0.1:{hung.getsockname()[1]}"
        no_etcd = harness.Daemon(f"{directory}/e", "--metastore", etcd, "--cluster-secret-file", secret)
        listeners = []
        for i, daemon in enumerate((no_disk, no_etcd)):
            listeners.append(stack.enter_context(socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)))
            listeners[i].bind(f"{directory}/notify{i}")
            listeners[i].settimeout(60)
            daemon.started_by = ["env", f"NOTIFY_SOCKET={directory}/notify{i}"]
            daemon.process = daemon.spawn()
            stack.callback(daemon.kill)
        for daemon, listener, cause in zip((no_disk, no_etcd), listeners, (no_disk.pool_path, "metastore")):
            said = listener.recv(4096).decode()
            expect(said.startswith("READY=1\nSTATUS=not ready") and cause in said, said)
            expect(not daemon.is_ready(), "'oxbow ready' still tells the truth")
        os.rename(f"{directory}/pulled", no_disk.pool_path)
        expect(b"STATUS=all pools are open" in listeners[0].recv(4096), "the status follows the repair")


# ---- maintenance -----------------------------------------------------------------------------------------------------


def a_node_in_maintenance_is_rebooted_with_three_replicas_on_three_nodes():
    with clusters.quick_cluster() as (_, nodes):
        volume_id = clusters.placed_volume_make(nodes[0], 3, min_in_sync=1)  # two nodes will be in maintenance at once
        rollback_test.write(nodes[0], rollback_test.OLD + 1)
        expect("can be rebooted" in oxbow(nodes[0], "node", "maintenance", "n0", "--wait"), "ready for the reboot")
        primary = clusters.wait_primary(nodes[1:])
        listed = oxbow(primary, "node", "list")
        expect("n0 healthy maintenance" in listed.replace(" - ", " ").replace(" no ", " "), listed)
        why = oxbow(primary, "volume", "why", "db")
        expect("n0 is in maintenance" in why and "which entered maintenance" in why, why)
        expect("is in maintenance" in oxbow(primary, "volume", "move", "db", "--to", "n0", status=1), "no primary moves there")

        nodes[0].stop()
        rollback_test.write(primary, rollback_test.NEW)
        why = oxbow(primary, "volume", "why", "db")
        expect("(node in maintenance)" in why and "oxbow node uncordon n0" in why, why)
        other = next(node for node in nodes[1:] if node is not primary)
        oxbow(primary, "node", "maintenance", other.name, "--wait")
        said = oxbow(primary, "node", "maintenance", primary.name, "--wait", status=1)
        expect("unavailable while it is down: db" in said, said)
        expect(f"stays in maintenance until you run 'oxbow node uncordon {primary.name}'" in said, said)
        for node in (primary, other):  # in the other order the volume may move to `other`
            said = oxbow(primary, "node", "maintenance", node.name, "--cancel", "--wait")
            expect("is uncordoned" in said and "is empty" not in said, said)

        nodes[0].start()
        wait_healthy(primary)
        expect("n0 is in maintenance" in oxbow(nodes[0], "volume", "why", "db"), "maintenance outlasts the restart")
        oxbow(nodes[0], "node", "uncordon", "n0")
        oxbow(nodes[0], "volume", "move", "db", "--to", "n0")
        rollback_test.expect_content(nodes[0], rollback_test.NEW)
        expect(clusters.pools_with_equal_replicas(nodes, volume_id) == ["p0", "p1", "p2"], "every replica stayed")


def a_replica_is_not_rebuilt_on_a_spare_node_until_the_maintenance_ends():
    with clusters.quick_cluster() as (_, nodes):
        clusters.volume_make(nodes[0], "p0,p1")
        nodes[0].api.call("PATCH", "/v1/volumes/db/wish", {"replicas": 2})
        oxbow(nodes[0], "node", "maintenance", "n1", "--wait")
        nodes[1].stop()
        wait_until(lambda: role_of(nodes[0], "p1") == "absent", "the replica offline", every_s=0.05)
        # The manager replaces a replica that goes offline later: so the time for the first one has passed, too.
        spare = os.path.join(nodes[2].directory, "spare")
        nodes[2].api.call("POST", "/v1/pools", {"name": "spare", "path": spare, "size_bytes": 64 * MIB})
        wait_until(lambda: manager_test.node_of_pool(nodes[0], "spare"), "the new pool in the metastore")
        nodes[0].api.call("POST", "/v1/volumes", {"name": "clock", "size_bytes": 4 * MIB, "copies": "p0,spare"})
        nodes[0].api.call("PATCH", "/v1/volumes/clock/wish", {"replicas": 2})
        nodes[2].stop()
        os.remove(spare)
        nodes[2].process = nodes[2].spawn()
        clusters.wait_members(nodes[0], ["p0", "p2"], "clock")
        expect(sorted(c["pool"] for c in clusters.mirror_of(nodes[0])["copies"]) == ["p0", "p1"], "a rebuild during maintenance")
        expect(status_of(nodes[0])["next"] is None, f"a rebuild is announced: {status_of(nodes[0])}")
        oxbow(nodes[0], "node", "uncordon", "n1")
        clusters.wait_members(nodes[0], ["p0", "p2"])


# ---- creation with a node down ---------------------------------------------------------------------------------------


def create_with_a_node_down(make):
    with clusters.cluster(make, alive=True) as (_, nodes):
        nodes[2].kill()
        if make is clusters.quick_node:
            wait_until(lambda: not clusters.all_are_alive(nodes[:1]), "the end of the heartbeat", every_s=0.05)
        create = ("volume", "create", "db", "--size", "4M", "--replicas", "3")
        said = oxbow(nodes[0], *create, status=1)
        expect("1 is offline" in said and "--allow-degraded" in said, said)
        expect(nodes[0].api.volumes() == [], f"left behind: {nodes[0].api.volumes()}")
        expect("has 2 of 3 replicas" in oxbow(nodes[0], *create, "--allow-degraded") or role_of(nodes[0], "p2") == "absent", "degraded")
        rollback_test.write(nodes[0], rollback_test.NEW)
        expect((status_of(nodes[0])["in_sync"], status_of(nodes[0])["wanted"]) == (2, 3), f"{status_of(nodes[0])}")
        nodes[2].start()
        clusters.wait_members(nodes[0], ["p0", "p1", "p2"])
        expect(len(clusters.pools_with_equal_replicas(nodes, nodes[0].api.volumes()[0]["id"])) == 3, "three equal replicas")


def creation_leaves_nothing_or_a_degraded_volume_while_a_dead_node_still_has_a_heartbeat():
    create_with_a_node_down(lambda directory, index: clusters.Node(directory, index, options=("--fail-over", "120")))


def creation_leaves_nothing_or_a_degraded_volume_once_the_node_is_known_to_be_down():
    create_with_a_node_down(clusters.quick_node)


def the_id_of_another_nodes_local_volume_is_refused_and_that_volume_survives():
    with clusters.quick_cluster() as (_, nodes):
        local = nodes[2].api.call("POST", "/v1/volumes", {"name": "db2", "size_bytes": 8 * MIB, "pool": "p2"})
        for placement in (("--replicas", "3"), ("--pools", "p0,p2")):
            said = oxbow(nodes[0], "volume", "create", "db", "--size", "4M", *placement, "--id", local["id"], status=1)
            expect("this id belongs to a volume in pool p2" in said, said)
        expect(nodes[0].api.volumes() == [], f"left behind: {nodes[0].api.volumes()}")
        expect(nodes[2].api.volume("db2")["id"] == local["id"], "the local volume")


def a_local_volume_whose_id_was_reused_while_its_node_was_down_survives():
    with clusters.quick_cluster() as (_, nodes):
        local = nodes[2].api.call("POST", "/v1/volumes", {"name": "db", "size_bytes": 8 * MIB, "pool": "p2"})
        nodes[2].qemu_io("db", "write -P 7 0 1M", "flush")
        nodes[2].kill()
        with contextlib.suppress(harness.Refused):  # it is on record all the same
            nodes[0].api.call("POST", "/v1/volumes", {"name": "twin", "size_bytes": 8 * MIB, "copies": "p0,p2", "id": local["id"]})
        nodes[0].api.call("DELETE", "/v1/volumes/twin")
        nodes[2].start()
        wait_until(lambda: nodes[2].api.events("replica.deleted"), "the end of the deletion order", 60, 0.05)
        nodes[2].qemu_io("db", "read -P 7 0 1M")


def a_volume_whose_replica_cannot_be_created_is_deleted_again():
    """A locked metastore holds the creation up after the pools were asked, and n2 dies. If it had not answered yet, try again."""
    def connections(node):
        return sum(nodes[2].address in line for line in node.logged("nvme.host_live"))

    options = ("--fail-over", "120", "--log-level", "debug")
    with clusters.cluster(options=options, alive=True) as (directory, nodes):
        for _ in range(10):
            # n0 keeps the placement lock from this. Taking it would meet the locked metastore before the pools are asked.
            nodes[0].cli("volume", "create", "first", "--size", "4M", "--replicas", "1")
            nodes[0].cli("volume", "delete", "first", "--yes")
            before = connections(nodes[0])
            with rollback_test.metastore(directory) as db:
                db.execute("BEGIN IMMEDIATE")
                words = ("volume", "create", "db", "--size", "4M", "--replicas", "3")
                create = subprocess.Popen([harness.OXBOW, "-s", nodes[0].socket, *words], stderr=subprocess.PIPE, text=True)
                wait_until(lambda before=before: connections(nodes[0]) > before, "the question to n2", every_s=0.05)
                nodes[2].kill()
            said = create.communicate(timeout=60)[1]
            expect(create.returncode == 1 and nodes[0].api.volumes() == [], f"{said}; left behind: {nodes[0].api.volumes()}")
            nodes[2].start()
            if "the volume was not created" in said:
                break
        expect("the volume was not created" in said and "p2 on node n2" in said, said)
        clusters.placed_volume_make(nodes[0], 3)


TESTS = [
    the_id_of_another_nodes_local_volume_is_refused_and_that_volume_survives,
    a_local_volume_whose_id_was_reused_while_its_node_was_down_survives,
    a_volume_whose_replica_cannot_be_created_is_deleted_again,
    two_of_three_nodes_serve_after_all_were_shut_down_at_once,
    two_of_three_nodes_serve_after_a_shutdown_one_by_one,
    so_they_do_with_a_minimum_of_one_whose_last_node_could_have_served_alone,
    a_volume_that_kept_a_shut_down_replica_serves_when_it_is_asked_to,
    one_clean_shutdown_is_enough_even_if_the_primary_crashed,
    without_a_clean_shutdown_the_volume_waits_for_the_third_replica,
    the_boot_continues_without_a_disk_or_a_metastore_and_systemd_is_told_why,
    a_node_in_maintenance_is_rebooted_with_three_replicas_on_three_nodes,
    a_replica_is_not_rebuilt_on_a_spare_node_until_the_maintenance_ends,
    creation_leaves_nothing_or_a_degraded_volume_while_a_dead_node_still_has_a_heartbeat,
    creation_leaves_nothing_or_a_degraded_volume_once_the_node_is_known_to_be_down,
]

if __name__ == "__main__":
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
