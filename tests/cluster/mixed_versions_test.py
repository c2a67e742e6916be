#!/usr/bin/python3
"""Daemons of 0.5.0 and of this build in one cluster, as during a rolling upgrade: each replicates to the other.

    tests/cluster/mixed_versions_test.py [NAME ...]

The release is built from git history into build/released-0.5.0, unless OXBOW_0_5_0_BIN names a folder that has its programs.
"""
import contextlib
import os
import pathlib
import subprocess
import sys
import uuid

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
import encryption  # noqa: E402
import harness  # noqa: E402
from cluster import forward_test  # noqa: E402
from cluster import long_work_test  # noqa: E402
from cluster import rolling_machine  # noqa: E402
from clusters import VOLUME_BYTES, wait_healthy  # noqa: E402
from etcd import etcd_running  # noqa: E402
from harness import expect, released_bin, wait_until  # noqa: E402

OLD, NEW = "old", "new"


def program_of(version):
    return os.path.join(released_bin(), "oxbowd") if version == OLD else harness.OXBOWD


class Workload:
    """Three daemons and the volume "db", with a client that knows what it must read."""

    def __init__(self, directory, nodes, copies):
        self.nodes, self.primary, self.seed, self.snapshots = nodes, nodes[0], 0, {}
        self.volume_id = clusters.volume_make(self.primary, copies)
        self.client = harness.Verifier(self.primary, directory, 4096, VOLUME_BYTES)

    def write(self):
        self.seed += 1
        self.client.load_start("db", seed=self.seed, depth=8, commands=1000)
        self.client.load_end(may_be_lost=False, limit_s=120)

    def load_start(self):
        """Returns when the load is writing."""
        def writes():
            return sum(e["write"]["bytes"] for e in self.primary.api.call("GET", "/v1/stats")["exports"])

        self.seed += 1
        before = writes()
        self.client.load_start("db", seed=self.seed, depth=16)
        wait_until(lambda: writes() > before + harness.MIB, "writes of the load")

    def snapshot(self, name, asked):
        asked.api.snapshot_create("db", name)
        self.snapshots[name] = self.client.hash(f"db@{name}")

    def served_by(self, node):
        wait_until(lambda: clusters.serves(node) and clusters.mirror_of(node)["is_here"], f"service by {node.name}", 60)
        self.primary = self.client.daemon = node

    def move(self, node):
        self.primary.oxbow("volume", "move", "db", "--to", node.name)
        self.served_by(node)

    def check(self):
        self.client.check("db")
        for name, content in self.snapshots.items():
            expect(self.client.hash(f"db@{name}") == content, f"snapshot {name} reads differently through {self.primary.name}")

    def finish(self):
        wait_healthy(self.primary)
        self.check()
        clusters.copies_are_the_same(self.nodes, self.volume_id)
        for node in self.nodes:
            refused = [line for line in node.log_text().splitlines() if "metastore.record_refused" in line]
            expect(not refused, f"{node.name} did not understand records of the other version: {refused[:3]}")


@contextlib.contextmanager
def mixed(versions, copies="p0,p1,p2", options=()):
    """All begin with the release, which could not join a cluster that this build has founded."""
    with clusters.cluster(alive=True, options=options, program=program_of(OLD)) as (directory, nodes):
        for node, version in zip(nodes, versions, strict=True):
            if version == NEW:
                upgrade(node)
        yield Workload(directory, nodes, copies)


def own_oxbow(node, *words, stdin=""):
    """With the command of the daemon's own release, as on its machine. Returns what it printed."""
    done = subprocess.run([os.path.join(os.path.dirname(node.program), "oxbow"), "-s", node.socket, *words], input=stdin,
                          capture_output=True, text=True, timeout=node.cli_timeout_s, check=False)
    expect(done.returncode == 0, f"oxbow {' '.join(words)} on {node.name}: {done.stdout}{done.stderr}")
    return done.stdout


class LoadedCluster:
    """Made wholly by the release, on etcd. Each node has QEMU writing to a volume of its own, which reconnects after a restart."""
    VOLUMES = ("db", "wal", "logs")

    def __init__(self, stack):
        self.directory = stack.enter_context(harness.scratch_dir())
        options = ("--master-key-file", f"{self.directory}/master.key")
        encryption.keys_put(options[1], encryption.OLD)
        etcd = stack.enter_context(etcd_running(1))
        self.nodes = [clusters.Node(self.directory, i, options=options, metastore=None, program=program_of(OLD))
                      for i in range(clusters.NODES)]
        for node in self.nodes:
            stack.enter_context(harness.running(node))
        first, *others = self.nodes
        own_oxbow(first, "cluster", "init", etcd.endpoints, "--ca", etcd.pem, "--cert", etcd.pem, "--key", etcd.pem)
        for node in others:
            own_oxbow(node, "cluster", "join", stdin=own_oxbow(first, "cluster", "ticket"))
        clusters.pools_register(self.nodes, (256 * harness.MIB,) * clusters.NODES)
        self.writers = []
        for node, name in zip(self.nodes, self.VOLUMES, strict=True):
            own_oxbow(node, "volume", "create", name, "--size", str(rolling_machine.VOLUME_BYTES), "--replicas", "3")
            wait_healthy(node, name=name)
            self.writers.append(rolling_machine.Writer(rolling_machine.Qemu(node.nbd, name), [0] * rolling_machine.BLOCKS))
            stack.callback(self.writers[-1].disk.process.kill)
            self.writers[-1].start()

    def wait_verified(self):
        """Until each writer has read back all of its volume."""
        goals = [writer.rounds + rolling_machine.BLOCKS for writer in self.writers]
        for name, writer, goal in zip(self.VOLUMES, self.writers, goals, strict=True):
            wait_until(lambda writer=writer, goal=goal: writer.failure or writer.rounds > goal, f"writes to {name}", 90, 0.1)
            expect(not writer.failure, f"the writer of {name}: {writer.failure}")

    def settle(self):
        for name in self.VOLUMES:
            wait_until(lambda name=name: any(clusters.serves(n, name) and clusters.is_healthy(n, name) for n in self.nodes),
                       f"health of {name}", 90, 0.1)
        self.wait_verified()

    def upgrade(self, node):
        upgrade(node)
        self.settle()

    def wait_quorum(self, node, rule):
        wait_until(lambda: all(clusters.mirror_of(node, name)["quorum"] == rule for name in self.VOLUMES), f"the quorum {rule}", 60, 0.1)

    def finish(self):
        for writer in self.writers:
            writer.is_wanted = False
            writer.join()
            expect(not writer.failure, writer.failure)
            expect(all(writer.disk.holds(*entry) for entry in enumerate(writer.versions)), "an acknowledged write is missing")
        clusters.replicas_are_sound_and_equal(self.nodes, *[self.nodes[0].api.volume(name)["id"] for name in self.VOLUMES])


def both_ways(test):
    """n0, the first primary, has one version, and n1 and n2 have the other."""
    def variant(first, other):
        def run():
            test((first, other, other))
        run.__name__ = f"{test.__name__}_{first}_primary"
        return run
    return [variant(OLD, NEW), variant(NEW, OLD)]


# ---- the tests -------------------------------------------------------------------------------------------------------


def a_killed_replica_is_resynced(versions):
    with mixed(versions) as c:
        victim = c.nodes[1]
        c.load_start()
        victim.restart()
        wait_healthy(c.primary)
        victim.kill()
        wait_until(lambda: clusters.role_of(c.primary, victim.pool) == "absent", "the replica marked failed", 60)
        c.client.load_stop()
        c.snapshot("while-offline", c.primary)
        c.write()
        victim.start()
        wait_healthy(c.primary)
        c.move(victim)
        c.finish()


def kills_of_the_primary_and_of_all_nodes_lose_nothing(versions):
    with mixed(versions) as c:
        for victims in (c.nodes[:1], c.nodes, c.nodes[:2]):
            c.load_start()
            for node in victims:
                node.kill()
            c.client.load_end(may_be_lost=True)
            for node in victims:
                node.process = node.spawn()
            for node in victims:
                node.wait_ready()
            c.check()
            wait_healthy(c.primary)
        c.finish()


def a_new_replica_is_rebuilt_with_its_snapshots_under_load(versions):
    with mixed(versions, copies="p0,p1") as c:
        clusters.wait_known(c.nodes[2])
        for name, asked in (("one", c.nodes[0]), ("two", c.nodes[2]), ("three", c.nodes[1])):
            c.write()
            c.snapshot(name, asked)
        c.nodes[2].api.snapshot_delete("db@two")
        del c.snapshots["two"]
        c.load_start()
        c.primary.oxbow("copy", "add", "db", "p2")
        wait_until(lambda: len(clusters.mirror_of(c.primary)["copies"]) == 3, "a third replica")
        wait_healthy(c.primary)
        c.client.load_stop()
        c.move(c.nodes[2])
        c.finish()


def the_primary_moves_between_versions(versions):
    with mixed(versions) as c:
        for turn, index in enumerate((1, 0, 2, 0)):
            c.write()
            c.snapshot(f"s{turn}", c.primary)
            c.move(c.nodes[index])
            c.check()
            wait_healthy(c.primary)
        c.finish()


def a_forwarded_client_follows_the_primary_between_versions(versions):
    with mixed(versions, copies="p0,p1") as c:
        c.client.daemon = c.nodes[2]
        clusters.wait_known(c.nodes[2])
        c.load_start()
        for node in (c.nodes[1], c.nodes[0]):
            forward_test.move(node)
            forward_test.wait_written(node)
        c.client.load_stop()
        c.check()


def the_other_version_takes_over_from_a_dead_primary(versions):
    with mixed(versions, options=("--fail-over", "4")) as c:
        dead = c.primary
        c.load_start()
        dead.kill()
        c.client.load_end(may_be_lost=True)
        c.served_by(wait_until(lambda: next((n for n in c.nodes[1:] if clusters.serves(n) and clusters.mirror_of(n)["is_here"]),
                                            None), "a new primary", 60))
        c.check()
        c.write()
        dead.start()
        wait_healthy(c.primary)
        c.move(dead)
        c.finish()


def a_deleted_volume_is_freed_on_every_node(versions):
    with mixed(versions) as c:
        c.write()
        c.primary.api.close_wait("volume", "db")
        c.primary.api.volume_delete("db")
        wait_until(lambda: all(clusters.reaped(node) + len(node.api.events("copy.reaped")) == 1 for node in c.nodes),  # as 0.5.0 calls it
                   "deletion of the replicas", 60, every_s=0.05)


def a_rolling_upgrade_keeps_the_data():
    with mixed((OLD, OLD, OLD)) as c:
        for node in reversed(c.nodes):
            c.load_start()
            expect(node.stop() == 0, f"{node.name} did not stop cleanly")
            node.program = program_of(NEW)
            node.start()
            was_primary = node is c.primary
            # A daemon that stops hands its volumes over.
            c.served_by(wait_until(lambda: next(filter(clusters.is_healthy, c.nodes), None), "healthy volume", 60))
            c.client.load_stop(may_be_lost=was_primary)
            c.check()
            c.snapshot(node.name, node)
        c.finish()


def minimums(node):
    return {volume["name"]: volume["mirror"]["min_in_sync"] for volume in node.api.volumes() if volume["mirror"]}


def upgrade(node):
    expect(node.stop() == 0, f"{node.name} did not stop cleanly")
    node.program = program_of(NEW)
    node.start()


def the_defaults_start_once_the_last_node_is_upgraded():
    with mixed((OLD, OLD, OLD)) as c:
        first, second, last = c.nodes
        for name, *options in (("fixed", "--replicas", "3"), ("two", "--replicas", "2"), ("gone", "--replicas", "3"), ("local",),
                               ("bold", "--replicas", "auto", "--min-in-sync", "1"), ("all", "--replicas", "3", "--min-in-sync", "3")):
            own_oxbow(first, "volume", "create", name, "--size", "1M", *options)
        own_oxbow(first, "target", "add", "t", f"{first.directory}/t")
        own_oxbow(first, "backup", "create", "gone", "b", "--wait")
        own_oxbow(first, "volume", "delete", "gone", "--yes")
        for node in (first, second):
            upgrade(node)
            wait_until(lambda: all(v["health"] == "healthy" for v in first.api.volumes()), "healthy volumes", 60, 0.1)
        first.cli("volume", "create", "chosen", "--size", "1M", "--replicas", "3", "--min-in-sync", "1")
        before = {"db": 1, "fixed": 1, "two": 1, "bold": 1, "all": 3, "chosen": 1}
        wait_until(lambda: minimums(last) == before, "the same volumes on the old node")
        settings = first.oxbow("cluster", "settings")
        expect(not settings["has_trash"] and not settings["automatic_replicas"], f"beside an old node: {settings}")
        first.cli("volume", "delete", "chosen", "--yes")  # the old node may drop its choice

        upgrade(last)
        del before["chosen"]
        wait_until(lambda: minimums(first) == before | {"db": 2, "fixed": 2}, "the new minimums", 60, 0.1)
        settings = first.oxbow("cluster", "settings")
        expect(settings["has_trash"] and settings["automatic_replicas"], settings)
        expect(first.api.events("cluster.safe_defaults") and any("min_in_sync=2" in n.log_text() for n in c.nodes), "no events")
        first.cli("backup", "restore", "gone", "gone", "--wait")
        expect(minimums(first)["gone"] == 2 and not first.api.volume("local")["mirror"], minimums(first))
        c.served_by(clusters.wait_primary(c.nodes))
        c.finish()


def settings_that_a_person_set_to_0_stay_after_the_upgrade():
    with mixed((OLD, OLD, OLD)) as c:
        own_oxbow(c.primary, "cluster", "set", "--trash-for", "0", "--default-replicas", "0")
        for node in c.nodes:
            upgrade(node)
        wait_until(lambda: c.primary.api.events("cluster.safe_defaults"), "the end of the upgrade")
        c.primary.cli("cluster", "set", "--rebalance", "off")
        settings = c.primary.oxbow("cluster", "settings")
        expect(not settings["trash_s"] and not settings["automatic_replicas"], settings)


def a_loaded_cluster_is_upgraded_with_all_its_settings():
    with contextlib.ExitStack() as stack:
        c = LoadedCluster(stack)
        first, _, last = c.nodes
        c.wait_quorum(first, "majority")
        own_oxbow(first, "volume", "set", "db", "--min-in-sync", "2")
        own_oxbow(first, "target", "add", "t", f"{c.directory}/t")
        own_oxbow(first, "backup", "create", "db", "first", "--wait")
        for node in c.nodes:
            c.upgrade(node)
            c.wait_quorum(node, "majority")
        wait_until(lambda: set(minimums(first).values()) == {2}, "a minimum of 2 for every volume", 60, 0.1)
        c.wait_verified()
        own_oxbow(first, "backup", "create", "db", "second", "--wait")
        own_oxbow(last, "backup", "verify", "db")
        c.finish()


def a_volume_comes_back_from_the_trash_by_the_other_version(versions):
    with mixed(versions) as c:
        first, other, _ = c.nodes
        own_oxbow(first, "cluster", "set", "--trash-for", "1d")
        c.write()
        c.snapshot("kept", first)
        first.api.close_wait("volume", "db")
        own_oxbow(first, "volume", "delete", "db", "--yes")
        wait_until(lambda: [len(e["pools"]) for e in other.api.call("GET", "/v1/trash")["entries"]] == [3], "the entry in the trash", 60)
        own_oxbow(other, "volume", "undelete", "db")
        c.served_by(clusters.wait_primary(c.nodes))
        c.finish()


def the_snapshots_of_an_old_primary_are_listed_by_name():
    with mixed((OLD, NEW, NEW)) as c:
        for name in ("s1", "s2"):
            c.snapshot(name, c.nodes[0])
        named = c.nodes[1].api.call("GET", "/v1/snapshots?name=s2")
        expect([s["name"] for s in named["snapshots"]] == ["s2"] and named["left_out"] == [], f"{named}")


def an_export_that_moves_to_an_old_primary_leaves_no_snapshot():
    with mixed((NEW, OLD, NEW)) as c:
        new, old, _ = c.nodes
        export = str(uuid.uuid4())
        new.api.call("POST", "/v1/exports", {"volume": "db", "id": export})
        c.move(old)
        old.api.call("DELETE", f"/v1/exports/{export}")
        wait_until(lambda: not old.oxbow("snapshot", "list", "db")["snapshots"], "deletion of the export's snapshot")


def what_needs_every_node_works_beside_the_release():
    with mixed((OLD, NEW, NEW)) as c:
        old, new, _ = c.nodes
        clusters.volume_make(new, name="wal")
        clusters.wait_known(new)
        c.write()
        new.oxbow("snapshot", "create-group", "g", "db", "wal")
        expect([s["name"] for s in old.api.snapshots("db")] == ["g"], "the old primary took no snapshot")
        warnings = new.api.call("POST", "/v1/volumes/wal/lease", {"node": old.name, "assign": True})["warnings"]
        expect(not warnings, f"{warnings}")
        c.finish()


def images_lists_and_full_clones_pass_between_the_versions():
    with mixed((OLD, NEW, NEW)) as w:
        old, new, _ = w.nodes
        image, out = long_work_test.image_make(old.directory, 6), pathlib.Path(old.directory, "out.raw")
        for asked, primary in ((old, new), (new, old)):
            name = f"on-{primary.name}"
            long_work_test.import_through(asked, primary, image, name)
            asked.oxbow("volume", "export", name, str(out), "--force")
            expect(out.read_bytes() == image.read_bytes(), f"the image has changed on its way through {asked.name}")
        for node in (old, new):
            listed = [line.split() for line in node.cli("volume", "list").stdout.splitlines()[1:]]
            expect([(row[0], row[5]) for row in listed] == [("db", "healthy"), ("on-n0", "healthy"), ("on-n1", "healthy")], f"{listed}")
        w.write()
        w.snapshot("s", old)
        new.oxbow("volume", "clone", "db@s", "copy", "--full", "--wait")
        expect(not any(node.api.jobs() for node in w.nodes), "a replica is still copying")


TESTS = [
    *both_ways(a_killed_replica_is_resynced),
    *both_ways(kills_of_the_primary_and_of_all_nodes_lose_nothing),
    *both_ways(a_new_replica_is_rebuilt_with_its_snapshots_under_load),
    *both_ways(the_primary_moves_between_versions),
    *both_ways(the_other_version_takes_over_from_a_dead_primary),
    *both_ways(a_deleted_volume_is_freed_on_every_node),
    the_snapshots_of_an_old_primary_are_listed_by_name,
    *both_ways(a_forwarded_client_follows_the_primary_between_versions),
    *both_ways(a_volume_comes_back_from_the_trash_by_the_other_version),
    what_needs_every_node_works_beside_the_release,
    images_lists_and_full_clones_pass_between_the_versions,
    an_export_that_moves_to_an_old_primary_leaves_no_snapshot,
    a_rolling_upgrade_keeps_the_data,
    the_defaults_start_once_the_last_node_is_upgraded,
    settings_that_a_person_set_to_0_stay_after_the_upgrade,
    a_loaded_cluster_is_upgraded_with_all_its_settings,
]

if __name__ == "__main__":
    released_bin()
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
