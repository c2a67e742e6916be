#!/usr/bin/python3
"""The reboot check against a real etcd of three members, and disks and nodes that come and go.

    tests/cluster/reboot_test.py [NAME ...]
"""
import contextlib
import json
import os
import subprocess
import sys
import threading

import nbd

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
from api import api_test  # noqa: E402
import harness  # noqa: E402
from cluster.maintenance_test import oxbow  # noqa: E402
from cluster.restored_test import start_all  # noqa: E402
from clusters import joined, role_of, wait_healthy  # noqa: E402
from etcd import etcd_running  # noqa: E402
from harness import MIB, expect, wait_until  # noqa: E402
from machines import site  # noqa: E402
from outputs import Outputs  # noqa: E402


def verdicts(node, query=""):
    """For each node, its state and the reasons that are more than a warning."""
    nodes = api_test.Checker(node.api).call("GET", f"/v1/reboot-check{query}")["nodes"]
    return {n["name"]: (n["state"], [o["reason"] for o in n["obstacles"] if o["state"] != "ready"]) for n in nodes}


def metrics(node):
    return oxbow(node, "metrics")


def may_go(node):
    return sorted(name for name, (state, _) in verdicts(node).items() if state in ("ready", "unprepared"))


# ---- reboots ---------------------------------------------------------------------------------------------------------


def no_reboot_is_approved_that_ends_the_majority_of_etcd():
    with etcd_running() as etcd, joined(etcd) as (n0, n1, n2):
        version = n0.api.call("GET", "/v1/version")["version"]
        said = oxbow(n1, "cluster", "status")
        expect(all(f"n{i} {version} in service yes" in said for i in range(3)), said)
        expect(len(json.loads(oxbow(n1, "cluster", "status", "-o", "json"))["nodes"]) == 3, "no nodes in the JSON")

        oxbow(n0, "node", "maintenance", "n2", "--wait")
        said = oxbow(n0, "node", "maintenance", "n1", "--wait", status=1)
        expect("etcd would lose its majority" in said and "oxbow node uncordon n2" in said, said)
        # A caller that orders the reboots itself says which nodes go down.
        n1_id = next(n["id"] for n in n0.api.nodes() if n["name"] == "n1")
        expect(verdicts(n0, f"?node=n1&down={n1_id}") == {"n1": ("ready", [])}, "n2 was vouched for")
        for name in ("n1", "n2"):
            oxbow(n0, "node", "uncordon", name)

        dead = etcd.members[2]
        dead.kill()
        expect(not may_go(n0), "a node may go just after a member has died")
        wait_until(lambda: verdicts(n0) == dict.fromkeys(("n0", "n1", "n2"), ("blocked", ["EtcdMajority"])), "no node may go", every_s=0.2)
        said = oxbow(n0, "status", "--check", status=1)
        expect(f"etcd member {dead.client} is unreachable" in said and "2 of 3 members respond" in said, said)
        expect(f'oxbow_metastore_member_up{{endpoint="{dead.client}"}} 0' in metrics(n0), "the metric")
        outputs = Outputs(n0)
        outputs.condition_begins("EtcdMemberDown")
        said = oxbow(n0, "cluster", "status")
        expect(f"n2 {version} in service no" in said and f"({dead.client} is unreachable)" in said, said)
        dead.start()
        wait_until(lambda: may_go(n2) == may_go(n0) == ["n0", "n1", "n2"], "every node may go again", every_s=0.2)
        outputs.condition_ends("EtcdMemberDown")
        oxbow(n0, "status", "--check")


def maintenance_is_no_fault_and_the_next_node_waits_until_the_previous_has_caught_up():
    with clusters.quick_cluster() as (_, (n0, n1, n2)):
        clusters.placed_volume_make(n0, 3, min_in_sync=1)  # with 2, the next node is refused outright
        wait_healthy(n0)
        oxbow(n1, "node", "maintenance", "n2", "--wait")
        expect(role_of(n0, "p2") == "absent", "the reboot was approved before the replica had left the set")
        said = oxbow(n1, "volume", "why", "db")
        expect("because n2 is in maintenance" in said and "(node in maintenance)" in said, said)
        expect('oxbow_volume_in_maintenance{volume="db"} 1' in metrics(n1), "the metric")
        expect("n0: warning: these volumes run on only one replica" in oxbow(n1, "cluster", "status"), "no warning for the next node")
        oxbow(n1, "status", "--check")

        n2.stop()
        n0.qemu_io("db", "write -P 1 0 4M", "flush")
        oxbow(n0, "job", "throttle", "64K")
        n2.start()
        oxbow(n0, "node", "uncordon", "n2")
        wait_until(lambda: verdicts(n0)["n1"] == ("waiting", ["ReplicaRebuilding"]), "n1 waits for n2", every_s=0.1)
        expect("in service not yet" in oxbow(n0, "cluster", "status"), "the status offers every node")
        words = [harness.OXBOW, "-s", n0.socket, "node", "maintenance", "n1", "--wait"]
        with subprocess.Popen(words, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as waiting:
            said = waiting.stderr.readline()
            oxbow(n0, "job", "throttle", "0")
            expect("Waiting" in said and "db (on n2)" in said, said)
            expect(waiting.wait(60) == 0 and role_of(n0, "p2") == "member", f"approved too early: {waiting.communicate()}")


def clients_and_local_volumes_of_another_node_are_named():
    with clusters.quick_cluster() as (_, (n0, n1, _)):
        clusters.placed_volume_make(n0, 3)
        client = nbd.NBD()
        client.set_export_name("db")
        client.connect_unix(os.path.join(n0.data_dir, "nbd.sock"))
        obstacles = n1.api.call("GET", "/v1/reboot-check?node=n0")["nodes"][0]["obstacles"]
        said = {o["reason"]: o["message"] for o in obstacles}
        expect(said["ClientConnected"].endswith(": db (nbd)") and "MetastoreFile" in said, f"{said}")
        said = oxbow(n1, "node", "maintenance", "n0", "--wait")
        expect("cuts off its clients: db (nbd)" in said and "once its own clients are stopped" in said, said)
        expect("ClientConnected" not in json.dumps(n1.api.call("GET", "/v1/reboot-check?node=n1")), "the client is not n1's")
        client.shutdown()
        oxbow(n1, "node", "uncordon", "n0")
        n0.api.call("POST", "/v1/volumes", {"name": "solo", "size_bytes": MIB, "pool": "p0"})
        expect("unavailable while it is down: solo" in oxbow(n1, "node", "maintenance", "n0", "--wait", status=1), "a local volume")


# ---- disks -----------------------------------------------------------------------------------------------------------


def disk_swap(node, content=b""):
    """The daemon finds another disk at its pool's path."""
    node.kill()
    os.rename(node.pool_path, node.pool_path + ".pulled")
    with open(node.pool_path, "wb") as disk:
        disk.write(content)
        disk.truncate(256 * MIB)
    node.process = node.spawn()

    def has_noticed():
        with contextlib.suppress(harness.Gone, harness.Refused):
            return any(p["conditions"] for p in node.api.call("GET", "/v1/pools")["pools"]) and node.api.nodes()
        return False
    wait_until(has_noticed, "a condition of the pool", every_s=0.05)


def pools_of(node):
    return {p["name"]: p["tags"] for p in node.api.call("GET", "/v1/pool-records")["pools"]}


def a_dead_disk_is_replaced_in_its_slot_by_one_command_that_can_be_interrupted():
    with clusters.quick_cluster() as (_, (n0, _, n2)):
        for pool in ("p0", "p1", "p2"):
            oxbow(n0, "pool", "tag", pool, "ssd")
        clusters.placed_volume_make(n0, 3, tags="ssd")
        n0.qemu_io("db", "write -P 7 0 4M", "flush")
        expect("already pool" in oxbow(n2, "pool", "replace", "p2", n2.pool_path, "--force", status=1), "a working disk")
        expect("run this command on n2" in oxbow(n0, "pool", "replace", "p2", n0.pool_path, status=1), "another node's pool")
        disk_swap(n2)
        oxbow(n0, "job", "throttle", "64K")
        words = ("pool", "replace", "p2", n2.pool_path)
        with subprocess.Popen([harness.OXBOW, "-s", n2.socket, *words], stderr=subprocess.PIPE, text=True) as first:
            said = first.stderr.readline()
            first.kill()
        expect("Pool p2-r2 is on" in said, said)
        n2.kill()  # two listed pools have one path now
        n2.process = n2.spawn()
        # The other nodes can still show the pool as it was before the kill, so n2 itself must have read the metastore.
        wait_until(lambda: n2.cli("node", "list", status=None).returncode == 0, "the records on n2", every_s=0.1)
        wait_until(lambda: "p2-r2 n2 healthy" in oxbow(n0, "pool", "list"), "the new pool after a restart", every_s=0.1)
        oxbow(n0, "job", "throttle", "0")
        expect("replaced by p2-r2" in oxbow(n2, *words), "the repeat")
        expect("nothing to do" in oxbow(n2, *words), "a repeat after the end")
        expect('"typo" not found' in oxbow(n2, "pool", "replace", "typo", n2.pool_path, status=1), "a name that never was")
        clusters.wait_members(n0, ["p0", "p1", "p2-r2"])
        expect(pools_of(n2) == {"p0": "ssd", "p1": "ssd", "p2-r2": "ssd"}, f"{pools_of(n2)}")
        n2.wait_ready()
        oxbow(n0, "volume", "move", "db", "--to", "n2")
        n2.qemu_io("db", "read -P 7 0 4M")


def what_may_be_the_last_copy_is_neither_erased_nor_forgotten():
    with clusters.quick_cluster() as (_, (n0, _, n2)):
        n2.api.call("POST", "/v1/volumes", {"name": "db", "size_bytes": MIB, "copies": "p2"})
        n2.qemu_io("db", "write -P 7 0 1M", "flush")
        disk_swap(n2)
        words = ("pool", "replace", "p2", n2.pool_path)
        expect("last in-sync replica" in oxbow(n2, *words, status=1), "a disk that only looks blank")
        said = oxbow(n2, *words, "--force", status=1)
        expect("do not remove it" in said and "oxbow volume delete db" in said and "--replicas" not in said, said)
        expect("p2" in pools_of(n0), "the old pool was forgotten")
        oxbow(n2, "pool", "import", n2.pool_path + ".pulled")
        wait_healthy(n2)
        n2.qemu_io("db", "read -P 7 0 1M")


def a_replacement_that_cannot_finish_names_the_command_that_helps():
    with clusters.quick_cluster() as (directory, (n0, _, n2)):
        clusters.placed_volume_make(n0, 3)
        n2.api.call("POST", "/v1/volumes", {"name": "solo", "size_bytes": MIB, "pool": "p2"})
        disk_swap(n2)
        first, second = os.path.join(directory, "first"), os.path.join(directory, "second")
        expect("repeat the command with --size" in oxbow(n2, "pool", "replace", "p2", first, status=1), "no file")
        with open(first, "wb") as disk:
            disk.write(b"x" * MIB)
            disk.truncate(256 * MIB)
        expect("repeat the command with --force" in oxbow(n2, "pool", "replace", "p2", first, status=1), "a file with data")
        oxbow(n0, "node", "cordon", "n2")
        said = oxbow(n2, "pool", "replace", "p2", first, "--force", status=1)
        expect("oxbow node uncordon n2" in said and "oxbow pool export p2" in said and "--replicas" not in said, said)
        oxbow(n0, "node", "uncordon", "n2")
        wait_until(lambda: clusters.members_of(n0) == ["p0", "p1", "p2-r2"], "the rebuild", every_s=0.05)
        said = oxbow(n2, "pool", "replace", "p2", second, "--size", "256M", status=1)
        expect("Pool p2-r3 is on" in said and "oxbow pool export p2" in said and "uncordon" not in said, said)
        expect("oxbow pool export p2" in oxbow(n2, "status", status=1), "the status")
        oxbow(n2, "pool", "export", "p2")
        n2.wait_ready()


def a_replaced_pool_that_a_restored_metastore_lists_gets_no_replica_and_can_be_exported():
    with site() as s:
        n0, n1 = machines = s.cluster(2)
        clusters.placed_volume_make(n0, 2)
        old_id = n0.pool_records()["p1"]["id"]
        s.back_up()
        start_all(machines)
        oxbow(n1, "pool", "replace", "p1", n1.disk + ".new", "--size", "256M")
        n0.qemu_io("db", "write -P 7 0 1M")
        s.restore()
        n1.start()
        wait_until(lambda: not n1.pool_records()["p1"]["is_open"] and "p1-r2" in n1.pool_records(), "n1's pools on record")
        expect("holds a replica" in oxbow(n1, "pool", "export", "p1", status=1), "the records still need the pool")
        n0.start()
        clusters.wait_members(n0, ["p0", "p1-r2"])
        n0.qemu_io("db", "read -P 7 0 1M")
        for machine in machines:
            expect(f"oxbow pool export {old_id}" in oxbow(machine, "status", "--check", status=1), "no way out")
        expect(f"oxbow pool export {old_id}" in oxbow(n1, "pool", "replace", "p1", n1.disk + ".new", status=1), "a repeat")
        clusters.wait_members(n0, ["p0", "p1-r2"])
        oxbow(n1, "pool", "export", old_id)
        wait_until(lambda: sorted(n0.pool_records()) == ["p0", "p1-r2"], "the record to go")
        oxbow(n0, "status", "--check")


# ---- nodes -----------------------------------------------------------------------------------------------------------


def a_node_that_leaves_while_it_registers_leaves_no_record():
    """Each save of its pool list, as by `job throttle`, makes the node look at its records again."""
    with etcd_running(1) as etcd, joined(etcd, 2) as (first, second):
        token = first.cli("cluster", "ticket").stdout
        for _ in range(2):
            has_left = threading.Event()

            def stir(has_left=has_left):
                while not has_left.is_set():
                    oxbow(second, "job", "throttle", "0")
            thread = threading.Thread(target=stir)
            thread.start()
            try:
                oxbow(second, "cluster", "leave", "--yes")
            finally:
                has_left.set()
                thread.join()
            keys = [key.split("/")[1] for key in etcd.ctl("get", "--prefix", "--keys-only", "oxbow/").stdout.split()]
            expect([keys.count(kind) for kind in ("node", "pool", "identity")] == [1, 1, 1], f"{keys}")
            second.cli("cluster", "join", stdin=token)
            wait_until(lambda: len(pools_of(second)) == 2, "its pool on record again", every_s=0.05)


def a_node_does_not_leave_while_it_forwards_a_client():
    with etcd_running(1) as etcd, joined(etcd, 2) as (first, second):
        first.api.call("POST", "/v1/volumes", {"name": "db", "size_bytes": MIB, "copies": "p0"})
        oxbow(first, "snapshot", "create", "db", "s")
        wait_until(lambda: "db" in oxbow(second, "volume", "list"), "the volume on the other node", every_s=0.05)
        for export in ("db@s", "db"):
            client = nbd.NBD()
            client.set_export_name(export)
            client.connect_unix(os.path.join(second.data_dir, "nbd.sock"))
            said = oxbow(second, "cluster", "leave", "--yes", status=1)
            expect("replicated volumes: db (nbd)" in said and "oxbow volume clients" in said, said)
            expect(client.pread(4096, 0) == bytes(4096), "the client goes on")
            client.shutdown()
            wait_until(lambda: not second.api.call("GET", "/v1/clients")["clients"], "the client to go", every_s=0.05)
        oxbow(second, "cluster", "leave", "--yes")


def the_status_tells_a_lost_node_from_its_replacement_of_the_same_name():
    with clusters.quick_cluster() as (directory, nodes):
        lost_id = next(node["id"] for node in nodes[0].api.call("GET", "/v1/nodes")["nodes"] if node["name"] == "n2")
        nodes[2].kill()
        wait_until(lambda: not clusters.all_are_alive(nodes[:2]), "the end of its heartbeat", every_s=0.1)
        expect("two nodes are named" not in nodes[0].text("status", status=None), "there is only one")
        os.rename(nodes[2].directory, f"{directory}/lost")
        with harness.running(clusters.quick_node(directory, 2)):
            hint = f"oxbow node forget {lost_id} --yes"
            wait_until(lambda: hint in nodes[0].text("status", status=None), "the lost node's UUID in the status", every_s=0.1)
            nodes[0].cli(*hint.split()[1:])
            expect("two nodes are named" not in nodes[0].text("status", status=None), "it is still named")


TESTS = [
    no_reboot_is_approved_that_ends_the_majority_of_etcd,
    maintenance_is_no_fault_and_the_next_node_waits_until_the_previous_has_caught_up,
    clients_and_local_volumes_of_another_node_are_named,
    a_dead_disk_is_replaced_in_its_slot_by_one_command_that_can_be_interrupted,
    what_may_be_the_last_copy_is_neither_erased_nor_forgotten,
    a_replacement_that_cannot_finish_names_the_command_that_helps,
    a_replaced_pool_that_a_restored_metastore_lists_gets_no_replica_and_can_be_exported,
    a_node_that_leaves_while_it_registers_leaves_no_record,
    a_node_does_not_leave_while_it_forwards_a_client,
    the_status_tells_a_lost_node_from_its_replacement_of_the_same_name,
]

if __name__ == "__main__":
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
