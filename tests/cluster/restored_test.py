#!/usr/bin/python3
"""A data directory or a metastore is put back from a backup: nothing is deleted, and nothing goes missing without a word.

    tests/cluster/restored_test.py [NAME ...]
"""
import base64
import concurrent.futures
import contextlib
import glob
import json
import os
import pathlib
import subprocess
import sys

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
import harness  # noqa: E402
from etcd import etcd_running  # noqa: E402
from harness import MIB, expect, wait_until  # noqa: E402
from machines import cluster_init, copy, site  # noqa: E402


def back_up(machine, name=""):
    """Of the data directory, or of one file in it. Returns what restores it."""
    path, backup = os.path.join(machine.data_dir, name).rstrip("/"), os.path.join(machine.directory, "backup")
    machine.kill()
    copy(path, backup)
    machine.start()

    def restore():
        machine.kill()
        copy(backup, path)
        machine.process = machine.spawn()
    return restore


def etcd_back_up(etcd):
    """Of an etcd with one member. Returns what restores it."""
    (member,) = etcd.members
    data, backup = os.path.join(etcd.folder, member.name), os.path.join(etcd.folder, "backup")

    def copy_while_stopped(source, target):
        member.kill()
        copy(source, target)
        etcd.start()
    copy_while_stopped(data, backup)
    return lambda: copy_while_stopped(backup, data)


def etcd_call(etcd, verb, request):
    command = ["curl", "-s", "--fail", "--cacert", etcd.pem, "--cert", etcd.pem, f"{etcd.endpoints}/v3/kv/{verb}"]
    return json.loads(subprocess.run([*command, "-d", json.dumps(request)], capture_output=True, check=True, timeout=60).stdout)


def rebuild_meta(machine, volume):
    def is_back():
        machine.oxbow("cluster", "rebuild-meta", "--yes", check=False)
        return clusters.serves(machine, volume)
    wait_until(is_back, f"{volume} from its replicas", every_s=0.1)


def start_all(machines):
    for machine in machines:
        machine.process = machine.spawn()
    for machine in machines:
        machine.wait_ready()


# ---- data directories ------------------------------------------------------------------------------------------------


def pools_that_a_restored_list_lacks_are_added_again_and_exported_ones_are_not():
    for options, restored in ((None, ""), ([], "pools.json")):  # a shared metastore, and the default one
        with site() as s:
            (machine,) = s.cluster(1, options=options)
            node_id, restore = machine.node_id(), back_up(machine, restored)
            machine.pool_make("gone", machine.disk + ".gone")
            machine.oxbow("pool", "export", "gone")
            machine.pool_make("later", os.path.join(s.directory, "later"))
            machine.api.call("POST", "/v1/volumes", {"name": "local", "size_bytes": MIB, "pool": "later"})
            machine.qemu_io("local", "write -P 1 0 1M")
            machine.wait_registered()
            machine.volume_make("db", "later", 2)
            restore()
            machine.wait_ready()
            expect({p["name"] for p in machine.api.pools()} == {"p0", "later"} and machine.node_id() == node_id, f"{machine.api.pools()}")
            machine.qemu_io("local", "read -P 1 0 1M")
            machine.qemu_io("db", "read -P 2 0 1M")
            expect("pool_name=later" in machine.wait_logged("pool.relisted"), "the log does not name the pool")


def with_its_default_metastore_restored_too_newer_pools_and_volumes_are_named_and_can_be_brought_back():
    with site() as s:
        (machine,) = s.cluster(1, options=[])
        restore, later = back_up(machine), machine.disk + ".later"
        expect(not machine.logged("node.data_dir_copied"), "a restart was taken for a restore")
        machine.pool_make("later", later)
        machine.wait_registered()
        machine.volume_make("db", "p0,later", 2)
        restore()
        machine.wait_ready()
        machine.wait_logged("node.data_dir_copied")
        expect(f"oxbow pool import {later}" in machine.wait_logged("pool.unlisted"), "the log does not name the pool")
        expect("CopiesUnknown" in machine.wait_logged("pool.condition") and "rebuild-meta" in machine.status(), machine.status())
        expect(f"oxbow pool import {later}" in machine.status(), machine.status())
        expect("rebuild-meta" in machine.oxbow("volume", "why", "db", check=False).stderr, "'why' does not mention the orphan")
        machine.oxbow("pool", "import", later)
        rebuild_meta(machine, "db")
        machine.qemu_io("db", "read -P 2 0 1M")
        machine.restart()
        expect("restored" not in machine.status(), machine.status())


def a_disk_from_a_backup_is_served_and_named():
    with site() as s:
        (machine,) = s.cluster(1, options=[])
        machine.api.volume_create("local", MIB, replicas=0)
        machine.qemu_io("local", "write -P 1 0 1M")
        machine.kill()
        copy(machine.disk, machine.disk + ".backup")
        machine.start()
        expect(not machine.logged("pool.rolled_back"), "a restart was taken for a restore")
        machine.qemu_io("local", "write -P 2 0 1M")
        machine.oxbow("pool", "export", "p0")  # ends with a checkpoint
        machine.oxbow("pool", "import", machine.disk)
        machine.kill()
        copy(machine.disk + ".backup", machine.disk)
        machine.start()
        expect(machine.logged("pool.rolled_back") and "Pool p0 is older than" in machine.status(), machine.status())
        machine.qemu_io("local", "read -P 1 0 1M")


def a_metastore_file_from_before_the_cluster_is_not_served_from():
    with etcd_running(1) as etcd, site() as s:
        (machine,) = s.cluster(1, options=[])
        machine.volume_make("db", "p0", 1)
        node_id, restore = machine.node_id(), back_up(machine)
        ticket = cluster_init(machine, etcd)
        machine.qemu_io("db", "write -P 2 0 1M")
        wait_until(lambda: b'"cluster":' in pathlib.Path(machine.disk).read_bytes(), "the cluster's id in the replica", every_s=0.1)
        restore()
        expect("MetastoreOutdated" in machine.wait_logged("pool.condition"), machine.log_tail())
        expect("oxbow cluster join" in machine.status() and not clusters.serves(machine), machine.status())

        machine.kill()  # as the hint says
        for path in glob.glob(f"{machine.data_dir}/metastore.db*"):
            os.unlink(path)
        machine.start()
        machine.oxbow("cluster", "join", ticket)
        wait_until(lambda: clusters.serves(machine), "service")
        machine.qemu_io("db", "read -P 2 0 1M")
        expect(machine.node_id() == node_id and not machine.conditions(), f"another node, or {machine.conditions()}")


# ---- metastores ------------------------------------------------------------------------------------------------------


def an_old_order_to_delete_a_replica_spares_the_replica_that_was_added_since():
    with site() as s:
        primary, other = machines = s.cluster(2)
        volume_id = primary.volume_make("db", "p0,p1", 1)
        other.kill()
        primary.oxbow("replica", "remove", "db", "p1", "--yes")
        s.back_up()
        start_all(machines)
        other.wait_logged("replica.deleted")
        wait_until(lambda: primary.oxbow("copy", "add", "db", "p1", check=False).returncode == 0, "a new replica", every_s=0.1)
        clusters.wait_healthy(primary)
        primary.qemu_io("db", "write -P 2 0 1M")
        s.restore()
        before = clusters.run_copy_print(other.disk, volume_id)
        other.start()
        other.wait_logged("replica.deletion_refused")
        other.kill()
        expect(clusters.run_copy_print(other.disk, volume_id) == before != "absent\n", "the replica was touched")


def an_old_deletion_spares_a_new_volume_with_the_same_id():
    with site() as s:
        primary, other = machines = s.cluster(2)
        volume_id = primary.volume_make("db", "p0,p1", 1)
        other.kill()
        primary.api.close_wait("volume", "db")
        primary.api.volume_delete("db")
        primary.wait_logged("replica.deleted")
        s.back_up()
        start_all(machines)
        other.wait_logged("replica.deleted")
        other.volume_make("db", "p1", 2, id=volume_id)
        s.restore()
        start_all(machines)
        other.wait_logged("replica.deletion_refused")
        expect("CopiesUnknown" in other.conditions(), "nothing says that the volume is there")
        rebuild_meta(other, "db")
        other.qemu_io("db", "read -P 2 0 1M")


def a_volume_that_was_being_deleted_spares_a_new_volume_with_the_same_id():
    with etcd_running(1) as etcd, site() as s:
        (machine,) = s.cluster(1, options=[])
        cluster_init(machine, etcd)
        volume_id = machine.volume_make("db", "p0", 1)
        machine.kill()
        key = base64.b64encode(f"oxbow/volume/{volume_id}".encode()).decode()
        record = json.loads(base64.b64decode(etcd_call(etcd, "range", {"key": key})["kvs"][0]["value"]))
        record["state"] = "deleting"  # as a crash in the middle of a deletion leaves it
        etcd_call(etcd, "put", {"key": key, "value": base64.b64encode(json.dumps(record).encode()).decode()})
        restore = etcd_back_up(etcd)
        machine.start()
        machine.wait_logged("replica.deleted")
        machine.volume_make("db", "p0", 2, id=volume_id)
        machine.kill()
        restore()
        machine.start()
        machine.wait_logged("replica.deletion_refused")
        rebuild_meta(machine, "db")
        machine.qemu_io("db", "read -P 2 0 1M")


def a_volume_that_was_being_created_keeps_what_was_written_since():
    with site() as s:
        primary, other = machines = s.cluster(2)
        other.kill()
        with contextlib.suppress(harness.Refused):  # it cannot be finished without the other node
            primary.api.call("POST", "/v1/volumes", {"name": "db", "size_bytes": MIB, "copies": "p0,p1"})
        expect(primary.api.volume("db")["mirror"]["state"] == "creating", f"{primary.api.volume('db')}")
        s.back_up()
        start_all(machines)
        wait_until(lambda: clusters.serves(primary), "service")
        primary.qemu_io("db", "write -P 2 0 1M")
        s.restore()
        start_all(machines)
        wait_until(lambda: clusters.serves(primary), "service")
        primary.qemu_io("db", "read -P 2 0 1M")


def a_volume_that_is_newer_than_the_metastore_is_named_on_each_node_and_can_be_brought_back():
    with site() as s:
        primary, _ = machines = s.cluster(2)
        ids = [m.node_id() for m in machines]
        s.back_up()
        start_all(machines)
        primary.volume_make("db", "p0,p1", 2)
        s.restore()
        start_all(machines)
        for machine in machines:
            expect("CopiesUnknown" in machine.wait_logged("pool.condition") and "rebuild-meta" in machine.status(), machine.status())
        wait_until(lambda: all("health: healthy (needs attention)" in m.status() for m in machines), "a status that asks for attention")
        primary.cli("status", "--check", status=1)
        rebuild_meta(primary, "db")
        primary.qemu_io("db", "read -P 2 0 1M")
        wait_until(lambda: primary.cli("status", "--check", status=None).returncode == 0, "a status that passes", every_s=0.1)
        expect([m.node_id() for m in machines] == ids, "the restore changed a node id")


def the_removal_of_a_host_fails_until_the_replicas_have_it():
    host, other = "nqn.2026-01.com.example:web", "nqn.2026-01.com.example:other"
    with clusters.quick_cluster() as (_, (*holders, spare)):
        holders[0].cli("volume", "create", "db", "--size", "4M", "--pools", "p0,p1")
        for name in (host, other):
            holders[0].cli("volume", "allow", "db", name, "--name-only")
        clusters.kill_all(holders)
        wait_until(lambda: sum(node["is_alive"] for node in spare.api.nodes()) == 1, "the end of their heartbeats")
        for words in ((host,), (host, "--if-listed")):
            spare.refuses("replicas have not stored", "volume", "disallow", "db", *words)
        clusters.start_all(holders)
        clusters.wait_primary([*holders, spare])
        spare.cli("volume", "disallow", "db", host, "--if-listed")
        expect([entry["nqn"] for entry in spare.api.call("GET", "/v1/volumes/db/hosts")["hosts"]] == [other], "the list is another")


def a_new_replica_is_not_logged_as_an_orphan():
    with clusters.cluster(alive=True) as (_, nodes):
        for i in range(10):
            clusters.volume_make(nodes[0], name=f"db{i}", size_bytes=MIB)
            # This makes n2 look for orphans, often before it has heard of the volume above.
            nodes[2].api.call("POST", "/v1/volumes", {"name": f"local{i}", "size_bytes": MIB, "pool": "p2"})
        expect("CopiesUnknown" not in nodes[2].log_text(), nodes[2].log_tail())


def a_new_replica_is_not_shown_as_an_orphan():
    with clusters.cluster(alive=True) as (_, nodes), concurrent.futures.ThreadPoolExecutor() as pool:
        making = pool.submit(lambda: [clusters.volume_make(nodes[0], name=f"db{i}", size_bytes=MIB) for i in range(10)])
        while not making.done():
            for node in nodes[1:]:
                conditions = node.api.call("GET", f"/v1/pools/{node.pool}")["conditions"]
                expect(not conditions, f"{conditions}")
        making.result()


def orphaned_replicas_fail_the_check_on_a_node_that_has_none():
    with site() as s:
        primary, other = machines = s.cluster(2)
        s.back_up()
        start_all(machines)
        primary.volume_make("db", "p0", 2)
        s.restore()
        start_all(machines)
        wait_until(lambda: "health: healthy (needs attention)" in other.status(), "a status that asks for attention")
        expect("orphaned replica" in other.text("status", "--check", status=1) and not other.conditions(), other.status())


def a_pool_that_moved_since_the_backup_stays_with_its_new_node():
    with site() as s:
        before, after = machines = s.cluster(2)
        s.back_up()
        start_all(machines)
        before.oxbow("pool", "export", "p0")
        after.oxbow("pool", "import", before.disk)
        s.restore()
        start_all(machines)
        wait_until(lambda: before.pool_records()["p0"]["node_id"] == after.node_id(), "the pool on its new node")
        expect(not after.conditions() and [p["name"] for p in before.api.pools()] == [], f"{after.conditions()} {before.api.pools()}")


def running_nodes_keep_their_ids_when_etcd_gets_its_old_records_back():
    with etcd_running(1) as etcd, site() as s:
        first, second = machines = [s.machine(options=[]) for _ in range(2)]
        start_all(machines)
        second.oxbow("cluster", "join", cluster_init(first, etcd))
        s.wait_known(machines, pools=0)
        ids, restore = [m.node_id() for m in machines], etcd_back_up(etcd)
        for machine in machines:
            machine.restart()
            machine.pool_make()
        s.wait_known(machines, pools=2)
        first.volume_make("db", "p0,p1", 2)
        restore()
        for machine in machines:
            expect("CopiesUnknown" in machine.wait_logged("pool.condition"), machine.log_tail())
        rebuild_meta(first, "db")
        first.qemu_io("db", "read -P 2 0 1M")
        expect([m.node_id() for m in machines] == ids, "the restore changed a node id")


TESTS = [
    pools_that_a_restored_list_lacks_are_added_again_and_exported_ones_are_not,
    with_its_default_metastore_restored_too_newer_pools_and_volumes_are_named_and_can_be_brought_back,
    a_disk_from_a_backup_is_served_and_named,
    a_metastore_file_from_before_the_cluster_is_not_served_from,
    an_old_order_to_delete_a_replica_spares_the_replica_that_was_added_since,
    an_old_deletion_spares_a_new_volume_with_the_same_id,
    a_volume_that_was_being_deleted_spares_a_new_volume_with_the_same_id,
    a_volume_that_was_being_created_keeps_what_was_written_since,
    a_volume_that_is_newer_than_the_metastore_is_named_on_each_node_and_can_be_brought_back,
    the_removal_of_a_host_fails_until_the_replicas_have_it,
    a_new_replica_is_not_logged_as_an_orphan,
    a_new_replica_is_not_shown_as_an_orphan,
    orphaned_replicas_fail_the_check_on_a_node_that_has_none,
    a_pool_that_moved_since_the_backup_stays_with_its_new_node,
    running_nodes_keep_their_ids_when_etcd_gets_its_old_records_back,
]

if __name__ == "__main__":
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
