#!/usr/bin/python3
"""Cloned machines become nodes of their own, and a machine that restarts, reboots or moves stays the node it was.

    tests/cluster/identity_test.py [NAME ...]
"""
import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
import harness  # noqa: E402
from etcd import etcd_running  # noqa: E402
from harness import MIB, expect, wait_until  # noqa: E402
from machines import cluster_init, site  # noqa: E402
from outputs import Outputs  # noqa: E402


def image_make(s, options, with_pool):
    image = s.machine("debian", options)
    image.start()
    if with_pool:
        image.pool_make("default")
        image.api.volume_create("local", MIB)
        image.qemu_io("local", "write -P 7 0 1M")
    image.wait_registered()
    image.stop()
    return image


def are_separate_nodes(s, machines, pools):
    wait_until(lambda: len({m.node_id() for m in machines}) == len(machines), "a node id for each machine")
    s.wait_known(machines, pools)
    wait_until(lambda: len({n["name"] for n in machines[0].api.nodes()}) == len(machines), "a name for each machine")
    expect(len(machines[0].api.nodes()) == len(machines), f"the nodes are {machines[0].api.nodes()}")


def clone_make(s, original, **more):
    with original.frozen():
        return s.machine(original.name, **more).clone_of(original)


def wait_cloned_pool(machine):
    wait_until(lambda: "PoolCloned" in machine.conditions(), f"the cloned pool of {machine.name} on hold")


def still_owns(machine, node_id, observer):
    def owns():
        record = next(n for n in observer.api.nodes() if n["id"] == node_id)
        pool = observer.pool_records()[machine.pool]
        is_own = record["address"] == machine.nvme[1] and record["name"] == machine.name and record["is_alive"]
        return is_own and pool["node_id"] == node_id and pool["is_open"]
    expect(machine.node_id() == node_id and not machine.conditions(), f"{machine.name} lost its id or its pool")
    wait_until(owns, f"the records of {machine.name} as it wrote them")


# ---- images ----------------------------------------------------------------------------------------------------------


def machines_of_one_image_that_join_a_cluster_are_separate_nodes():
    with etcd_running(1) as etcd, site() as s:
        image = image_make(s, [], with_pool=False)
        machines = [s.machine("debian", []).clone_of(image) for _ in range(3)]
        for machine in machines:
            machine.start()
            machine.pool_make()
        ticket = cluster_init(machines[0], etcd)
        machines[0].wait_registered()
        for machine in machines[1:]:
            machine.oxbow("cluster", "join", ticket)
        are_separate_nodes(s, machines, pools=3)
        machines[1].volume_make("db", ",".join(m.pool for m in machines), 1)
        ids = [m.node_id() for m in machines]
        for machine in machines:
            machine.restart()
        expect([m.node_id() for m in machines] == ids, "a restart changed a node id")
        are_separate_nodes(s, machines, pools=3)
        machines[1].qemu_io("db", "read -P 1 0 1M")


def machines_of_one_image_that_start_at_once_are_separate_nodes_and_one_has_the_pool():
    with etcd_running(1) as etcd:
        in_etcd = ["--metastore", f"etcd:{etcd.endpoints}", *(w for o in ("ca", "cert", "key") for w in (f"--metastore-{o}", etcd.pem))]
        for options, image_options, listens in ((in_etcd, [], True), (None, [], False), (None, None, True)):
            with site() as s:
                image = image_make(s, image_options, with_pool=True)
                machines = [s.machine("debian", options, listens).clone_of(image) for _ in range(3)]
                for machine in machines:
                    machine.process = machine.spawn()
                for machine in machines:
                    machine.wait_ready()
                are_separate_nodes(s, machines, pools=1)
                wait_until(lambda: sum("PoolCloned" in m.conditions() for m in machines) == 2, "two of three pools on hold")
                for machine in machines:
                    machine.qemu_io("local", "read -P 7 0 1M")


def a_machine_of_the_image_does_not_take_the_place_of_one_that_is_down():
    with site() as s:
        image = image_make(s, [], with_pool=True)
        first, second = (s.machine().clone_of(image) for _ in range(2))
        first.start()
        first.wait_registered()
        first.volume_make("db", "default", 1)
        first.kill()
        second.start()
        wait_cloned_pool(second)
        first.start()
        are_separate_nodes(s, [first, second], pools=1)
        expect(first.node_id() == image.node_id(), "the first machine lost its node id")
        first.qemu_io("db", "read -P 1 0 1M")


# ---- clones of a node that runs --------------------------------------------------------------------------------------


def a_clone_of_a_running_node_leaves_it_alone_and_says_what_to_do():
    with site() as s:
        primary, original = s.cluster(2)
        node_id = original.node_id()
        primary.volume_make("db", "p0,p1", 1)
        clone = clone_make(s, original)
        primary.qemu_io("db", "write -P 2 0 1M")
        epoch = primary.api.volume("db")["mirror"]["epoch"]
        clone.start()
        are_separate_nodes(s, [primary, original, clone], pools=2)
        still_owns(original, node_id, primary)
        expect(primary.api.volume("db")["mirror"]["epoch"] == epoch, "the clone disturbed the volume")
        expect("is a clone of node n1" in clone.wait_logged("node.id_renewed"), "the log does not name the original")
        expect("This machine is a clone of node n1" in clone.status(), clone.status())
        original.wait_logged("node.clone_seen")
        expect("is a clone of the pool on node n1" in clone.status() and "oxbow pool export p1" in clone.status(), clone.status())
        expect(clone.oxbow("pool", "import", clone.disk, check=False).returncode != 0, "the clone's pool was imported beside the original")

        primary.oxbow("volume", "move", "db", "--to", clone.node_id())  # it reads the real replicas
        wait_until(lambda: (m := clone.api.volume("db")["mirror"])["is_here"] and m["serves"], "service by the clone")
        clusters.wait_healthy(clone)
        clone.qemu_io("db", "read -P 2 0 1M")

        outputs = Outputs(primary)
        outputs.condition_begins("PoolUnhealthy")
        clone.oxbow("pool", "export", "p1")
        clone.oxbow("pool", "create", clone.disk, "--name", "p2", "--force")
        outputs.condition_ends("PoolUnhealthy")
        are_separate_nodes(s, [primary, original, clone], pools=3)
        still_owns(original, node_id, primary)


def a_cloned_pool_replaces_a_lost_original_only_when_a_person_says_so():
    with site() as s:
        observer, original = s.cluster(2, fail_over_s=4)
        clone = clone_make(s, original, fail_over_s=4)
        clone.start()
        wait_cloned_pool(clone)
        original.kill()
        clone.kill()
        clone.start()
        wait_until(lambda: not next(n for n in clone.api.nodes() if n["id"] == original.node_id())["is_alive"], "the end of the heartbeat")
        expect("PoolCloned" in clone.conditions() and clone.pool_records()["p1"]["node_id"] == original.node_id(), "the clone took over")
        clone.oxbow("pool", "import", clone.disk)
        wait_until(lambda: observer.pool_records()["p1"]["node_id"] == clone.node_id(), "the pool on the clone")
        expect(not clone.conditions(), f"{clone.conditions()}")


def a_held_pool_whose_file_was_deleted_reports_both():
    with site() as s:
        _, original = s.cluster(2, fail_over_s=4)
        clone = clone_make(s, original, fail_over_s=4)
        clone.start()
        wait_cloned_pool(clone)
        os.unlink(clone.disk)
        wait_until(lambda: clone.conditions() == {"PoolCloned", "PoolFileDeleted"}, "both conditions")
        for said in (clone.status(), clone.text("pool", "show", "p1")):
            expect("its data is lost when" in said and "is a clone of the pool" in said, said)
        metrics = clone.text("metrics")
        expect('reason="PoolCloned"' in metrics and 'reason="PoolFileDeleted"' in metrics, "a condition has no metric")


def a_clone_waits_for_a_frozen_node():
    with site() as s:
        observer, original = s.cluster(2)
        node_id, clone = original.node_id(), clone_make(s, original)
        with original.frozen():
            clone.process = clone.spawn()
            clone.wait_logged("node.id_contested")
            expect("still has a heartbeat" in clone.status() and not clone.is_ready(), clone.status())
        are_separate_nodes(s, [observer, original, clone], pools=2)
        still_owns(original, node_id, observer)


def a_node_that_was_taken_for_dead_takes_its_id_back():
    """Without an address to try, a clone cannot tell a frozen daemon from a dead one."""
    with site() as s:
        observer, original = s.cluster(2, listens=False)
        node_id, clone = original.node_id(), clone_make(s, original, listens=False)
        with original.frozen():
            clone.start()
            expect(clone.node_id() == node_id, "the clone knew better than it can")
        are_separate_nodes(s, [observer, original, clone], pools=2)
        wait_cloned_pool(clone)
        expect(original.node_id() == node_id and not original.conditions(), "the original gave way")


def a_node_that_was_replaced_while_it_was_frozen_gives_way():
    with site() as s:
        observer, original = s.cluster(2, fail_over_s=4)
        node_id, clone = original.node_id(), clone_make(s, original, fail_over_s=4)
        clone.pool = original.pool
        with original.frozen():
            wait_until(lambda: not next(n for n in observer.api.nodes() if n["id"] == node_id)["is_alive"], "the end of the heartbeat")
            clone.start()
            still_owns(clone, node_id, observer)
        are_separate_nodes(s, [observer, original, clone], pools=2)
        wait_cloned_pool(original)
        still_owns(clone, node_id, observer)


# ---- the same machine ------------------------------------------------------------------------------------------------


def a_restart_a_reboot_a_new_address_and_a_moved_disk_keep_the_node_and_wait_for_nothing():
    with site() as s:
        machine, observer = s.cluster(2)
        node_id = machine.node_id()
        machine.volume_make("db", "p0,p1", 1)
        for change in ("restart", "reboot", "address", "machine"):
            machine.kill()
            if change != "restart":
                machine.forget_boot()
            if change == "address":
                machine.nvme = s.machine().nvme
            if change == "machine":
                machine = s.machine().clone_of(machine)
                machine.pool = "p0"
            machine.start()
            machine.qemu_io("db", "read -P 1 0 1M")
            still_owns(machine, node_id, observer)
            for event in ("node.id_contested", "node.data_dir_outdated"):
                expect(not machine.logged(event), f"after a {change}: {machine.logged(event)}")


TESTS = [
    machines_of_one_image_that_join_a_cluster_are_separate_nodes,
    machines_of_one_image_that_start_at_once_are_separate_nodes_and_one_has_the_pool,
    a_machine_of_the_image_does_not_take_the_place_of_one_that_is_down,
    a_clone_of_a_running_node_leaves_it_alone_and_says_what_to_do,
    a_cloned_pool_replaces_a_lost_original_only_when_a_person_says_so,
    a_held_pool_whose_file_was_deleted_reports_both,
    a_clone_waits_for_a_frozen_node,
    a_node_that_was_taken_for_dead_takes_its_id_back,
    a_node_that_was_replaced_while_it_was_frozen_gives_way,
    a_restart_a_reboot_a_new_address_and_a_moved_disk_keep_the_node_and_wait_for_nothing,
]

if __name__ == "__main__":
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
