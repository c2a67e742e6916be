#!/usr/bin/python3
"""Small pools: recovery never takes the space that clients need, and a full pool is named and relieved.

    tests/cluster/space_test.py [NAME ...]
"""
import contextlib
import os
import shutil
import subprocess
import sys
from collections.abc import Iterator

import nbd

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
import harness  # noqa: E402
from harness import MIB, expect  # noqa: E402
from outputs import Outputs  # noqa: E402


@contextlib.contextmanager
def cluster(*pool_mib: int) -> Iterator[list]:
    with clusters.cluster(clusters.quick_node, tuple(mib * MIB for mib in pool_mib), alive=True) as (_, nodes):
        yield nodes


def create(node, name, mib, **placement):
    return node.api.call("POST", "/v1/volumes", {"name": name, "size_bytes": mib * MIB, **placement})["id"]


def refused_writes(node, name, value, mibs):
    """Writes those mebibytes, and returns how many got ENOSPC."""
    client, refused = nbd.NBD(), 0
    client.connect_uri(node.uri(name))
    for at in mibs:
        try:
            client.pwrite(bytes([value]) * MIB, at * MIB)
        except nbd.Error as error:
            expect(error.errno == "ENOSPC", f"write to {name}: {error}")
            refused += 1
    client.flush()
    client.shutdown()
    return refused


def write(node, name, value, mibs):
    refused = refused_writes(node, name, value, mibs)
    expect(refused == 0, f"{refused} writes to {name} got ENOSPC")


def data_mib(node):
    return node.api.call("GET", f"/v1/pools/{node.pool}")["space"]["data_bytes"] // MIB


def status_of(node, name):
    return node.api.volume(name)["status"]


def a_volume_that_fits_when_healthy_fits_when_degraded_and_during_the_resync():
    with cluster(64, 64, 64) as nodes:
        home, _, away = nodes
        volume_id = create(home, "db", 44, copies="p0,p1,p2")
        write(home, "db", 1, range(44))
        away.kill()
        write(home, "db", 2, range(44))
        home.oxbow("job", "throttle", "1M")
        away.start()
        harness.wait_until(lambda: clusters.copy_of(home, away.pool)["role"] == "joining", "the resync")
        write(home, "db", 3, range(44))
        home.oxbow("job", "throttle", "0")
        clusters.wait_healthy(home)
        clusters.copies_are_the_same(nodes, volume_id)


def the_layers_kept_for_one_volume_give_way_to_another():
    with cluster(64, 64, 64) as (home, _, away):
        create(home, "db", 24, copies="p0,p1,p2")
        create(home, "other", 24, copies="p0,p1")
        write(home, "db", 1, range(24))
        away.kill()
        write(home, "db", 2, range(20))
        expect(data_mib(home) > 40, f"no layer was kept: {data_mib(home)} MiB")
        write(home, "other", 1, range(24))


def a_rebuild_that_cannot_fit_is_not_placed_and_copies_nothing_when_it_is_forced():
    with cluster(256, 256, 48) as (home, lost, small):
        create(home, "db", 64, replicas=2)
        create(home, "manual", 64, copies="p0")
        for name in ("db", "manual"):
            write(home, name, 1, range(60))
        lost.kill()
        write(home, "db", 1, range(1))
        harness.wait_until(lambda: "1 is too full" in status_of(home, "db")["note"], "the reason for the missing replica")
        home.oxbow("replica", "add", "manual", small.pool)
        harness.wait_until(lambda: clusters.copy_of(home, small.pool, "manual").get("last_error") == "NOSPC", "the refusal")
        expect(clusters.copy_of(home, small.pool, "manual")["filled_bytes"] == 0 == data_mib(small), "the rebuild began")


def a_full_replica_is_named_and_moved_to_a_pool_with_space():
    with cluster(256, 48, 256) as nodes:
        home, small, spare = nodes
        home.oxbow("node", "cordon", spare.name)
        volume_id = create(home, "db", 64, replicas=2)
        expect(refused_writes(home, "db", 1, range(64)) > 0, "everything fitted")
        harness.wait_until(lambda: "n1/p1 is full" in status_of(home, "db")["message"], "the name of the full pool")
        expect(clusters.members_of(home) == [home.pool, small.pool], "the full replica was dropped")
        home.oxbow("node", "uncordon", spare.name)
        clusters.wait_members(home, [home.pool, spare.pool])
        write(home, "db", 2, range(64))
        harness.wait_until(lambda: home.api.volume("db")["health"] == "healthy" and data_mib(small) == 0, "the end of the move")
        expect(clusters.pools_with_equal_replicas(nodes, volume_id) == [home.pool, spare.pool], "a replica is left over")


class Filler:
    """A client of db that has 16 writes in flight at a time."""

    STEP, DEPTH = 128 * 1024, 16

    def __init__(self, node, size_mib):
        self.client, self.size, self.end = node.nbd_client("db"), size_mib * MIB, 0
        self.data = nbd.Buffer.from_bytearray(bytearray(b"\1" * self.STEP))

    def refusals(self, offsets):
        cookies, count = [self.client.aio_pwrite(self.data, at) for at in offsets], 0
        for cookie in cookies:
            try:
                while not self.client.aio_command_completed(cookie):
                    expect(self.client.poll(100_000), "a write hangs")
            except nbd.Error as error:
                expect(error.errno == "ENOSPC", f"{error}")
                count += 1
        return count

    def append(self):
        refused = self.refusals(range(self.end, self.end + self.STEP * self.DEPTH, self.STEP))
        self.end += 0 if refused else self.STEP * self.DEPTH
        expect(self.end < self.size, "everything fitted")
        return refused

    def fill(self, rounds=4):
        while rounds:
            rounds -= self.append() > 0

    def overwrite(self):
        return self.refusals(range(0, self.STEP * self.DEPTH, self.STEP))


def pools_that_fill_together_keep_their_replicas_also_through_a_fail_over():
    with cluster(97, 96, 96) as nodes:
        volume_id = create(nodes[0], "db", 150, replicas=3, min_in_sync=2)
        clusters.wait_healthy(nodes[0])
        clusters.wait_known(nodes[1])
        filler = Filler(nodes[1], 150)
        filler.fill()
        expect(filler.overwrite() == 0, "an overwrite got ENOSPC")
        expect(len(clusters.members_of(nodes[0])) == 3, "a replica has left")

        for at in range(filler.end, filler.end + 2 * MIB, Filler.STEP):  # these are in flight when the primary dies
            filler.client.aio_pwrite(filler.data, at)
        nodes[0].kill()
        filler.fill()
        harness.wait_until(lambda: filler.overwrite() == 0, "overwrites without the third replica")
        expect(clusters.members_of(nodes[1]) == ["p1", "p2"], "a replica has left")
        nodes[0].start()
        filler.fill()
        filler.client.trim(32 * MIB, 4 * MIB)
        clusters.wait_members(nodes[1], ["p0", "p1", "p2"])
        harness.wait_until(lambda: filler.append() == 0, "a write after the trim")
        expect(filler.client.pread(2 * MIB, 0) == b"\1" * 2 * MIB, "the data")
        filler.client.shutdown()
        clusters.copies_are_the_same(nodes, volume_id)


def a_replica_that_was_away_while_the_pools_filled_fits_into_one_of_the_same_size():
    with cluster(128, 128, 128) as nodes:
        volume_id = create(nodes[0], "db", 200, replicas=3, min_in_sync=2)
        clusters.wait_healthy(nodes[0])
        write(nodes[0], "db", 1, range(60))
        nodes[0].oxbow("snapshot", "create", "db", "s")
        write(nodes[0], "db", 2, range(40))
        expect(refused_writes(nodes[0], "db", 2, range(60, 100)) > 0, "everything fitted")
        nodes[2].stop()
        nodes[0].oxbow("snapshot", "delete", "db@s", "--yes")
        harness.wait_until(lambda: refused_writes(nodes[0], "db", 3, range(80, 100)) == 0, "the snapshot's space")
        client, end = nodes[0].nbd_client("db"), 100 * MIB
        with contextlib.suppress(nbd.Error):
            while True:  # to the last cluster
                client.pwrite(b"\3" * 65536, end)
                end += 65536
        expect(end < 130 * MIB, "everything fitted")
        client.shutdown()
        nodes[2].start()
        clusters.wait_members(nodes[0], ["p0", "p1", "p2"])
        clusters.copies_are_the_same(nodes, volume_id)


def one_new_node_relieves_three_full_pools_and_overwrites_go_on_meanwhile():
    with cluster(64, 64, 64) as nodes:
        home, names = nodes[0], ("a", "b", "c")
        for name in names:
            create(home, name, 40, replicas=3)
            write(home, name, 1, range(14))
        expect(refused_writes(home, "a", 1, range(14, 40)) > 0, "everything fitted")
        home.oxbow("job", "throttle", "1M")
        with harness.running(clusters.quick_node(os.path.dirname(home.directory), 3)) as new:
            new.pool_make(256 * MIB)
            for name in names:
                harness.wait_until(lambda: any(c["role"] == "joining" for c in clusters.mirror_of(home, name)["copies"]),
                                   f"a move of {name}")
            for name in names:
                write(home, name, 2, range(14))
            home.oxbow("job", "throttle", "0")
            harness.wait_until(lambda: all(data_mib(node) < 48 for node in nodes), "a replica less in each full pool")
            for name in names:
                write(home, name, 3, range(38, 40))


def a_requested_rebalance_does_what_its_dry_run_showed():
    with cluster(64, 64, 64) as nodes:
        home = nodes[0]
        expect(home.oxbow("cluster", "set", "--rebalance", "off")["rebalance"] is False, "the setting stayed on")
        for node in nodes[1:]:
            home.oxbow("node", "cordon", node.name)
        for name in ("a", "b"):
            create(home, name, 16, replicas=1)
        create(home, "manual", 16, copies="p0")
        for name in ("a", "b", "manual"):
            write(home, name, 1, range(10))
        home.oxbow("node", "uncordon", nodes[1].name)

        def plan_that_moves(volume):
            plan = home.oxbow("cluster", "rebalance", "--dry-run")
            return plan["spread_percent"] >= 46 and [move["volume"] for move in plan["moves"]] == [volume] and plan

        plan = harness.wait_until(lambda: plan_that_moves("a") or plan_that_moves("b"), "a plan", 40)
        client = None
        for _ in range(2):  # by the second time, no record changes any more: only the client's move can change the plan
            used = plan["moves"][0]["volume"]
            if client:
                client.shutdown()
            client = home.nbd_client(used)
            other = "b" if used == "a" else "a"
            plan = harness.wait_until(lambda other=other: plan_that_moves(other), "a plan that spares the client's volume", 40)
        (move,) = plan["moves"]
        expect((move["from"], move["to"], plan["is_requested"]) == ("n0/p0", "n1/p1", False), f"{plan}")
        expect(home.oxbow("cluster", "rebalance")["is_requested"], "nothing was requested")
        harness.wait_until(lambda: clusters.members_of(home, move["volume"]) == ["p1"], "the move", 60)
        expect("to even out used space" in str(home.api.call("GET", f"/v1/volumes/{move['volume']}/why")), "the move is not explained")
        expect(not home.oxbow("cluster", "rebalance", "--cancel")["is_requested"], "the request stayed")


def what_is_provisioned_is_shown_up_to_the_limit():
    with cluster(64, 64, 64) as nodes:
        home = nodes[0]
        create(home, "thin", 100, replicas=3)
        create(home, "local", 50, pool="p0")
        harness.wait_until(lambda: [n["provisioned_bytes"] // MIB
                                    for n in sorted(nodes[1].oxbow("node", "list")["nodes"], key=lambda n: n["name"])]
                           == [150, 100, 100], "every node's sum")
        pool = home.oxbow("pool", "show", "p0")
        expect(pool["provisioned_bytes"] == 150 * MIB and pool["provision_limit_bytes"] - pool["provisionable_bytes"] == 100 * MIB,
               f"{pool}")
        create(home, "rest", pool["provisionable_bytes"] // MIB, replicas=3)
        with contextlib.suppress(harness.Refused):
            create(home, "beyond", 1, replicas=3)
            raise harness.Broken("a volume beyond the limit that was shown was created")


def clones_warn_of_overcommit_and_still_share_their_origin_after_a_drain():
    with cluster(64, 64, 64) as nodes:
        home = nodes[0]
        create(home, "image", 24, replicas=2, locality="strict")
        write(home, "image", 1, range(24))
        home.api.snapshot_create("image", "gold")
        for i in range(6):
            warnings = home.api.clone("image@gold", f"vm{i}").get("warnings", [])
            expect(any("overcommit limit of 200%" in w for w in warnings) == ((i + 2) * 24 > 128), f"clone {i}: {warnings}")
            write(home, f"vm{i}", 2, range(1))
        old, new = sorted(nodes[1:], key=data_mib, reverse=True)
        before = data_mib(old)
        home.oxbow("node", "drain", old.name, "--wait")
        harness.wait_until(lambda: data_mib(new) == before, f"{before} MiB in the new pool")


def full_file_system_check(directory, mounted):
    with harness.running_daemon(directory, "--init-pool", f"{mounted}/pool,{1024 * MIB}") as daemon:
        daemon.api.volume_create("v", 512 * MIB)
        write(daemon, "v", 1, range(8))
        expect(refused_writes(daemon, "v", 2, range(8, 256)) > 0, "everything fitted")
        pool = daemon.api.call("GET", "/v1/pools/default")
        expect((pool["health"], pool["health_message"]) == ("degraded", "the file system that holds it is full"), f"{pool}")
        harness.wait_until(lambda: status_of(daemon, "v")["reason"] == "PoolFull", "the cause in the volume's status")
        client = daemon.nbd_client("v")
        expect(client.pread(MIB, 4 * MIB) == b"\1" * MIB, "old data")
        client.shutdown()
        expect(daemon.api.call("GET", "/v1/pools/default")["opens"] == 1, "the pool stopped")


def a_full_file_system_under_a_pool_is_named():
    if os.geteuid() != 0:
        return "needs root, to mount a small file system"
    with harness.scratch_dir() as directory, harness.small_file_system(directory, "96M") as small:
        full_file_system_check(directory, small)
    return None


def a_pool_file_offers_what_its_file_system_has_and_leaves_a_margin():
    if os.geteuid() != 0:
        return "needs root, to mount a small file system"
    with harness.scratch_dir() as directory, harness.small_file_system(directory, "160M") as small, \
            harness.running_daemon(directory, "--init-pool", f"{small}/pool,{4096 * MIB}") as daemon:
        create(daemon, "v", 256, replicas=1)
        space = daemon.api.call("GET", "/v1/pools/default")["space"]
        parts = ("data", "metadata", "journal", "free", "unbacked")
        expect(sum(space[f"{part}_bytes"] for part in parts) == space["total_bytes"], f"{space}")
        offered, written = (space["free_bytes"] - space["reserve_bytes"]) // MIB, 160 - refused_writes(daemon, "v", 1, range(160))
        expect(abs(offered - written) <= 2, f"{offered} MiB were offered, and {written} MiB fitted")
        left = shutil.disk_usage(small).free / MIB
        expect(6 <= left <= 9, f"{left} MiB are left of a margin of 8 MiB")
        write(daemon, "v", 2, range(8))
    return None


def a_volume_goes_on_without_the_replica_on_a_full_file_system_which_gets_no_new_ones():
    if os.geteuid() != 0:
        return "needs root, to mount a small file system"

    def node_make(directory, index):
        node = clusters.quick_node(directory, index)
        if index == 2:
            node.pool_path = f"{small}/pool"
        return node

    with harness.scratch_dir() as other, harness.small_file_system(other, "128M") as small, \
            clusters.cluster(node_make, (96 * MIB,) * 3, alive=True) as (_, (first, _, full)):
        for node, name in ((first, "far"), (full, "near")):
            create(node, name, 16, replicas=3)
            write(node, name, 1, range(1))
        harness.fill(small)
        for node, name in ((first, "far"), (full, "near")):
            write(node, name, 2, range(16))
        harness.wait_until(lambda: [r["reason"] for r in status_of(first, "far")["replicas"] if r["state"] != "in-sync"] ==
                           ["the file system that holds its pool is full"], "the cause")
        said = first.oxbow("volume", "create", "new", "--size", "4M", "--replicas", "3", check=False).stderr
        expect("only 2 can be placed" in said, said)
        os.unlink(f"{small}/ballast")
        harness.wait_until(lambda: all(status_of(first, name)["in_sync"] == 3 for name in ("far", "near")), "the rebuilds", 30)
        expect(full.nbd_client("near").pread(16 * MIB, 0) == b"\2" * 16 * MIB, "the data")
    return None


def a_full_btrfs_under_a_pool_stops_no_reads():
    if os.geteuid() != 0 or not shutil.which("mkfs.btrfs"):
        return "needs root and mkfs.btrfs"
    with harness.scratch_dir() as directory:
        image, mounted = f"{directory}/image", f"{directory}/mounted"
        os.mkdir(mounted)
        with open(image, "wb") as file:
            file.truncate(256 * MIB)
        subprocess.run(["mkfs.btrfs", "-q", image], check=True, capture_output=True)
        if subprocess.run(["mount", "-o", "loop", image, mounted], check=False, capture_output=True).returncode:
            return "this kernel cannot mount btrfs"
        try:
            full_file_system_check(directory, mounted)
        finally:
            subprocess.run(["umount", "-l", mounted], check=True)
    return None


def a_pool_whose_file_was_deleted_is_named_and_can_be_replaced_without_loss():
    with harness.scratch_dir() as directory:
        path = f"{directory}/pool"
        with harness.running_daemon(directory, "--init-pool", f"{path},{256 * MIB}") as daemon:
            daemon.api.volume_create("v", 8 * MIB)
            write(daemon, "v", 1, range(8))
            daemon.oxbow("status", "--check")
            os.unlink(path)
            harness.wait_until(lambda: daemon.oxbow("status", "--check", check=False).returncode, "failing check")
            said = daemon.text("status")
            expect("was deleted" in said and "oxbow pool replace default NEW_PATH" in said, said)
            expect('reason="PoolFileDeleted"' in daemon.text("metrics"), "no metric for the alert")
            outputs = Outputs(daemon)
            outputs.condition_begins("PoolFileDeleted")
            said = daemon.text("volume", "why", "v")
            expect("v is degraded" in said and "--replicas 1" in said and "oxbow pool replace default NEW_PATH" in said, said)
            replace = ("pool", "replace", "default", "--size", "256M")
            said = daemon.oxbow(*replace, path, check=False).stderr
            expect("choose another path" in said, said)
            said = daemon.oxbow(*replace, path + "2", check=False).stderr
            expect("oxbow volume set VOLUME --replicas N" in said, said)
            daemon.oxbow("volume", "set", "v", "--replicas", "1")
            daemon.oxbow(*replace, path + "2")
            outputs.condition_ends("PoolFileDeleted")
            daemon.kill()
            daemon.start()
            expect(daemon.nbd_client("v").pread(8 * MIB, 0) == b"\1" * 8 * MIB, "the data")
            daemon.oxbow("status", "--check")


def every_node_calls_the_volumes_of_a_deleted_pool_file_degraded_until_the_pool_is_replaced():
    def expect_everywhere(health, reason):
        for node in nodes:
            listed = {v["name"]: v for v in node.oxbow("volume", "list", "--all")["volumes"]}
            for name in ("db", "solo"):
                for v in (listed[name], node.oxbow("volume", "why", name)["volume"], node.oxbow("volume", "show", name)):
                    expect((v["health"], v["status"]["reason"]) == (health, reason), f"{name} on {node.name}: {v['status']}")

    with cluster(256, 256, 256) as nodes:
        primary, other, hurt = nodes
        create(primary, "db", 8, replicas=3)
        hurt.api.volume_create("solo", 8 * MIB, pool=hurt.pool)
        clusters.wait_healthy(primary)
        write(primary, "db", 1, range(8))
        write(hurt, "solo", 2, range(8))
        os.unlink(hurt.pool_path)
        harness.wait_until(lambda: "was deleted" in hurt.text("pool", "show", hurt.pool), "the pool's condition")
        expect_everywhere("degraded", "PoolFileDeleted")
        # This request, which the CSI driver makes, reaches only the primary.
        harness.wait_until(lambda: all(status_of(n, "db")["reason"] == "PoolFileDeleted" for n in nodes), "the pool's record")
        said = other.text("volume", "why", "db")
        expect("n2/p2 was deleted" in said and "on n2: oxbow pool replace p2 NEW_PATH" in said, said)
        said = other.cli("node", "maintenance", hurt.name, "--wait", status=1).stderr
        expect("a stop destroys its data of these volumes" in said and "db" in said and "solo" in said, said)
        other.cli("node", "uncordon", hurt.name)
        clusters.wait_healthy(primary)

        primary.oxbow("volume", "move", "db", "--to", other.name)
        hurt.oxbow("volume", "set", "solo", "--replicas", "1")
        hurt.oxbow("pool", "replace", hurt.pool, hurt.pool_path + "2", "--size", "256M")
        harness.wait_until(lambda: all(n.oxbow("status", "--check", check=False).returncode == 0 for n in nodes), "a passing check")
        expect_everywhere("healthy", "")
        expect(hurt.nbd_client("solo").pread(8 * MIB, 0) == b"\2" * 8 * MIB, "the data")
        listing = ["ls", "-l", f"/proc/{hurt.process.pid}/fd"]
        harness.wait_until(lambda: f"{hurt.pool_path} (deleted)" not in subprocess.run(listing, capture_output=True, text=True).stdout,
                           "the release of the deleted file")


TESTS = [
    a_volume_that_fits_when_healthy_fits_when_degraded_and_during_the_resync,
    the_layers_kept_for_one_volume_give_way_to_another,
    a_rebuild_that_cannot_fit_is_not_placed_and_copies_nothing_when_it_is_forced,
    a_full_replica_is_named_and_moved_to_a_pool_with_space,
    pools_that_fill_together_keep_their_replicas_also_through_a_fail_over,
    a_replica_that_was_away_while_the_pools_filled_fits_into_one_of_the_same_size,
    one_new_node_relieves_three_full_pools_and_overwrites_go_on_meanwhile,
    a_requested_rebalance_does_what_its_dry_run_showed,
    what_is_provisioned_is_shown_up_to_the_limit,
    clones_warn_of_overcommit_and_still_share_their_origin_after_a_drain,
    a_full_file_system_under_a_pool_is_named,
    a_pool_file_offers_what_its_file_system_has_and_leaves_a_margin,
    a_volume_goes_on_without_the_replica_on_a_full_file_system_which_gets_no_new_ones,
    a_full_btrfs_under_a_pool_stops_no_reads,
    a_pool_whose_file_was_deleted_is_named_and_can_be_replaced_without_loss,
    every_node_calls_the_volumes_of_a_deleted_pool_file_degraded_until_the_pool_is_replaced,
]

if __name__ == "__main__":
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
