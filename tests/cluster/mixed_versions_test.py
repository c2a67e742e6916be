#!/usr/bin/python3
"""Daemons of a release and of this build in one cluster, as during a rolling upgrade: each replicates to the other.

    tests/cluster/mixed_versions_test.py [0.1.0|0.2.0|0.3.0|0.4.0] [NAME ...]

The release (default: 0.1.0) is built from git history into build/released-VERSION. OXBOW_OLD_BIN names a folder that has the programs
of 0.1.0 already, and OXBOW_0_2_0_BIN, OXBOW_0_3_0_BIN and OXBOW_0_4_0_BIN do so for the others.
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
from attach.hand_over_test import guest, take, take_refusal  # noqa: E402
from attach.lease_test import can_write, is_admitted  # noqa: E402
from cluster import closed_test  # noqa: E402
from cluster import health_test  # noqa: E402
import harness  # noqa: E402
from cluster import quorum_test  # noqa: E402
from cluster import forward_test  # noqa: E402
from cluster import rolling_machine  # noqa: E402
from clusters import VOLUME_BYTES, wait_healthy  # noqa: E402
from crc32c import with_own_crc  # noqa: E402
from daemon import checksum_test, conversion_test  # noqa: E402
from etcd import etcd_running  # noqa: E402
from harness import expect, released_bin, wait_until  # noqa: E402

OLD, NEW = "old", "new"
RELEASE = next((word for word in sys.argv[1:] if word in harness.RELEASE_VARIABLES), "0.1.0")


def program_of(version):
    return os.path.join(released_bin(RELEASE), "oxbowd") if version == OLD else harness.OXBOWD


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
    def make(directory, index):
        return clusters.Node(directory, index, options=options, program=program_of(versions[index]))

    with clusters.cluster(make) as (directory, nodes):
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
        self.key_option = ["--master-key-file", f"{self.directory}/master.key"]  # which 0.1.0 does not know
        encryption.keys_put(self.key_option[1], encryption.OLD)
        etcd = stack.enter_context(etcd_running(1))
        self.nodes = [clusters.Node(self.directory, i, metastore=None, program=program_of(OLD)) for i in range(clusters.NODES)]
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

    def install(self, node, version):
        expect(node.stop() == 0, f"{node.name} did not stop cleanly")
        node.program = program_of(version)
        node.arguments = [word for word in node.arguments if word not in self.key_option]
        node.arguments += self.key_option if version == NEW or RELEASE != "0.1.0" else []
        node.start()

    def settle(self):
        for name in self.VOLUMES:
            wait_until(lambda name=name: any(clusters.serves(n, name) and clusters.is_healthy(n, name) for n in self.nodes),
                       f"health of {name}", 90, 0.1)
        self.wait_verified()

    def upgrade(self):
        for node in self.nodes:
            self.install(node, NEW)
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


def an_old_primary_makes_a_forwarded_client_wait_and_a_new_one_is_refused():
    with mixed((NEW, OLD, NEW), copies="p0,p1") as c:
        node = c.client.daemon = c.nodes[2]
        clusters.wait_known(node)
        c.load_start()
        c.primary.oxbow("volume", "move", "db", "--to", "n1")
        wait_until(lambda: "volume.client_waiting" in node.log_text(), "a client that waits")
        refusal = forward_test.refusal_of(node)
        expect("its primary, n1, runs a release that takes no forwarded clients" in str(refusal), f"a new client: {refusal}")
        wait_until(lambda: not node.is_ready(), "a node that says that it is not ready", every_s=0.1)
        status = node.cli("status", status=None).stdout
        expect("a client of volume db waits" in " ".join(status.split()), f"the status: {status}")
        forward_test.move(c.primary)
        node.wait_ready()
        forward_test.wait_written(c.primary)
        c.client.load_stop()
        c.check()


def a_node_takes_the_primary_from_an_old_one_for_which_its_client_waits():
    with mixed((NEW, OLD, NEW), copies="p0,p1") as c:
        node = c.client.daemon = c.nodes[2]
        clusters.wait_known(node)
        c.load_start()
        c.primary.oxbow("node", "maintenance", "n0", "--wait")
        wait_until(lambda: clusters.mirror_of(node)["is_here"], "the primary on the client's node")
        forward_test.wait_written(node)
        c.client.load_stop()
        c.primary.oxbow("node", "uncordon", "n0")
        c.served_by(node)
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
        wait_until(lambda: all(clusters.reaped(node) == 1 for node in c.nodes), "deletion of the replicas", 60, every_s=0.05)


def a_rolling_upgrade_and_its_rollback_keep_the_data():
    with mixed((OLD, OLD, OLD)) as c:
        for version in (NEW, OLD):
            for node in reversed(c.nodes):
                c.load_start()
                expect(node.stop() == 0, f"{node.name} did not stop cleanly")
                node.program = program_of(version)
                node.start()
                was_primary = node is c.primary
                # From 0.3.0 on, a daemon that stops hands its volumes over.
                c.served_by(wait_until(lambda: next(filter(clusters.is_healthy, c.nodes), None), "healthy volume", 60))
                c.client.load_stop(may_be_lost=was_primary)
                c.check()
                c.snapshot(f"{node.name}-{version}", node)
        c.finish()


def a_loaded_cluster_is_upgraded_goes_back_as_the_manual_says_and_is_upgraded_again():
    """The numbers are those of "Going back to 0.2.0 or 0.1.0" in docs/older-releases.md."""
    with contextlib.ExitStack() as stack:
        c = LoadedCluster(stack)
        first, _, last = c.nodes
        passphrase = pathlib.Path(c.directory, "passphrase")
        passphrase.write_text("a passphrase\n", encoding="ascii")
        c.wait_verified()
        c.upgrade()

        first.oxbow("cluster", "set", "--add-checksums-after", "never")
        c.wait_quorum(first, "majority")
        for name in c.VOLUMES:
            first.oxbow("volume", "set", name, "--min-in-sync", "2")
        node_id = first.api.call("GET", "/v1/host/paths")["node_id"]
        entry = f"nqn.2026-11.dev.oxbow:attach:{node_id}:00000000:{closed_test.HOST}"  # as 'oxbow attach' lists its host
        first.oxbow("volume", "allow", "db", entry)
        expect(closed_test.admits(first, closed_test.HOST), "the attached host is refused")
        first.oxbow("target", "add", "t", f"{c.directory}/t", "--passphrase-file", str(passphrase))
        expect(first.oxbow("target", "show", "t")["master_key_id"], "the target's secrets are not wrapped")
        first.oxbow("backup", "create", "db", "before", "--wait")

        for name in c.VOLUMES:  # 1
            first.oxbow("volume", "set", name, "--min-in-sync", "1", "--quorum", "metastore")
        c.wait_quorum(first, "metastore")
        first.oxbow("volume", "allow", "db", closed_test.HOST)  # 2
        for node, name in zip(c.nodes, c.VOLUMES, strict=True):  # 3 to 5
            c.install(node, OLD)
            own_oxbow(node, "volume", "move", name, "--to", node.name)
            c.settle()
        expect(closed_test.admits(first, closed_test.HOST), "the attached host is refused after the downgrade")
        expect(not closed_test.admits(first, closed_test.HOST + "-not"), "any host is admitted after the downgrade")
        if RELEASE == "0.2.0":  # 6
            own_oxbow(first, "target", "update", "t", "--passphrase-file", str(passphrase))
            own_oxbow(first, "backup", "create", "db", "back", "--wait")
            own_oxbow(last, "backup", "verify", "db")
        for node in c.nodes:
            own_oxbow(node, "ready", "--wait", "60")

        c.upgrade()
        for name in c.VOLUMES:
            first.oxbow("volume", "set", name, "--min-in-sync", "2", "--quorum", "auto")
            first.oxbow("volume", "unpin", name)
        c.wait_quorum(first, "majority")
        wait_until(lambda: first.oxbow("target", "show", "t")["master_key_id"], "wrapped secrets", every_s=0.1)
        first.oxbow("backup", "create", "db", "after", "--wait")
        first.oxbow("backup", "verify", "db")
        c.finish()


def a_loaded_cluster_is_upgraded_goes_back_with_all_its_settings_and_is_upgraded_again():
    with contextlib.ExitStack() as stack:
        c = LoadedCluster(stack)
        first, _, last = c.nodes
        c.wait_quorum(first, "majority")
        for name in c.VOLUMES:
            own_oxbow(first, "volume", "set", name, "--min-in-sync", "2")
        own_oxbow(first, "target", "add", "t", f"{c.directory}/t")
        own_oxbow(first, "backup", "create", "db", "first", "--wait")
        for turn, version in enumerate((NEW, OLD, NEW)):
            for node in c.nodes:
                c.install(node, version)
                c.settle()
                c.wait_quorum(node, "majority")
            own_oxbow(first, "backup", "create", "db", f"turn{turn}", "--wait")
            own_oxbow(last, "backup", "verify", "db")
        c.finish()


def replicas_that_the_release_left_different_are_found_after_the_upgrade():
    def write(version, *names):
        for name in names:
            with nodes[0].connected(name) as handle:
                handle.pwrite(with_own_crc(bytes([version]) * 4092), 0)
                handle.flush()

    def scrub_of(name):
        return nodes[0].api.call("GET", f"/v1/volumes/{name}")["scrub"]

    def restart(node, version):
        node.program = program_of(version)
        node.start()
        for name in results:
            wait_healthy(nodes[0], name=name)

    results = {"equal": "clean", "stale": "differs", "layered": "repaired"}
    with clusters.cluster(program=program_of(OLD)) as (_, nodes):
        for name in results:
            nodes[0].oxbow("volume", "create", name, "--size", "1M", "--pools", "p0,p1")
        write(1, *results)
        nodes[0].oxbow("snapshot", "create", "layered@before")
        for name in ("stale", "layered"):
            nodes[1].kill()
            write(2, name)  # in flight as the replica leaves, so the two versions are compared when it returns
            restart(nodes[1], OLD)
        wait_until(lambda: not any(clusters.mirror_of(nodes[0], name)["intents"] for name in results), "clear write intents", 60)
        for node in nodes:
            expect(not any(scrub_of(name)["last_result"] for name in results), "a scrub ran before the upgrade had ended")
            node.kill()  # a stop would move the primaries
            restart(node, NEW)
        for name, wanted in results.items():
            found = wait_until(lambda name=name: scrub_of(name)["last_result"], f"the scrub of {name}")
            expect(found == wanted, f"the scrub of {name} says {found}")


def old_pools_gain_checksums_once_every_node_is_upgraded_and_the_replicas_are_compared():
    def upgrade(node):
        expect(node.stop() == 0, f"{node.name} did not stop cleanly")
        node.program = program_of(NEW)
        node.start()
        wait_healthy(nodes[0])

    def wait_note(node, words):
        wait_until(lambda: words in checksum_test.checksums(node, node.pool)["note"], f'"{words}" of {node.pool}', every_s=0.1)
        expect(not checksum_test.checksums(node, node.pool)["is_enabled"], f"{node.pool} has checksums too early")

    def wait_summed(node):
        wait_until(lambda: (s := checksum_test.checksums(node, node.pool))["is_enabled"] and not s["unverified_bytes"],
                   f"checksums in {node.pool}", every_s=0.1)

    with clusters.cluster(pool_bytes=(32 * harness.MIB,) * 3, program=program_of(OLD)) as (_, nodes):
        clusters.volume_make(nodes[0], size_bytes=harness.MIB)
        wait_healthy(nodes[0])
        checksum_test.fill(nodes[0])
        nodes[2].api.volume_create("filler", harness.GIB)
        upgrade(nodes[0])
        upgrade(nodes[1])
        nodes[0].oxbow("cluster", "set", "--add-checksums-after", "0")
        wait_note(nodes[0], "n2 still runs Oxbow 0.1.0")
        nodes[0].oxbow("cluster", "set", "--add-checksums-after", "never")
        wait_note(nodes[1], "turned off")
        upgrade(nodes[2])
        wait_note(nodes[2], "turned off")

        with nodes[2].connected("filler") as handle, contextlib.suppress(checksum_test.nbd.Error):
            for offset in range(0, harness.GIB, 65536):
                handle.pwrite(b"x" * 4096, offset)
        checksum_test.flip(nodes[0].pool_path, 7)
        nodes[0].oxbow("cluster", "set", "--add-checksums-after", "0")
        wait_summed(nodes[0])
        wait_summed(nodes[1])
        expect(checksum_test.unreadable(nodes[0]) == [], "the flipped bit was not repaired first")
        wait_note(nodes[2], "too full")
        checksum_test.fill(nodes[0])
        nodes[2].api.call("DELETE", "/v1/volumes/filler")
        wait_summed(nodes[2])


def a_lease_names_the_nodes_that_cannot_enforce_it():
    with mixed((OLD, NEW, NEW)) as c:
        old, new = c.nodes[0], c.nodes[1]
        path = "/v1/volumes/db/lease"
        clusters.wait_known(new)
        wait_until(lambda: clusters.mirror_of(new)["state"] == "live", "the volume, as a new node sees it")
        warnings = new.api.call("POST", path, {"node": new.name, "assign": True})["warnings"]
        expect(len(warnings) == 1 and "not enforced now" in warnings[0] and "Upgrade: n0." in warnings[0], f"{warnings}")
        expect("BUSY" in c.nodes[2].oxbow("attach", "db", "--exclusive", "--on", "n2", check=False).stderr, "two nodes hold it")
        c.move(new)
        expect("if its primary moves" in new.api.call("GET", path)["warnings"][0], "a node that could become the primary is not named")
        old.stop()
        old.program = program_of(NEW)
        old.start()
        wait_until(lambda: not new.api.call("GET", path)["warnings"], "end of the warning")
        c.finish()


def a_hand_over_needs_every_node_and_an_old_primary_admits_only_the_holder():
    def replace(node, version):
        expect(node.stop() == 0, f"{node.name} did not stop cleanly")
        node.program = program_of(version)
        node.start()

    with mixed((OLD, NEW, NEW), options=("--fail-over", "600")) as c:
        back, source, target = c.nodes
        for node in (source, target):
            clusters.wait_known(node)
        held = wait_until(lambda: not take_refusal(source) and take(source), "the lease")
        for option in ("--incoming", "--force"):
            expect("its primary, n0, runs 0.2.0 or older" in take_refusal(target, option), take_refusal(target, option))
        said = back.cli("lease", "take", "db", "--incoming", status=None)
        expect("the daemon is too old" in said.stderr, said.stderr)
        wait_healthy(back)
        c.move(source)
        wait_until(lambda: "node n0 runs 0.2.0 or older" in take_refusal(target, "--incoming"), "the refusal")
        running = guest(source)
        replace(back, NEW)
        incoming = wait_until(lambda: not take_refusal(target, "--incoming") and take(target, "--incoming"), "the incoming lease")
        expect(can_write(running), "the holder lost its lease in an upgrade")
        running.shutdown()
        replace(back, OLD)
        wait_healthy(source)
        c.move(back)
        expect(is_admitted(back, held) and not is_admitted(back, incoming) and not is_admitted(back), "the wrong host writes")
        wait_healthy(back)
        c.move(source)
        expect(can_write(guest(target)), "the incoming host lost its lease")
        wait_healthy(source)
        c.move(back)
        expect(is_admitted(back, incoming) and not is_admitted(back, held), "an old primary undid the hand-over")


def pools_keep_format_3_beside_the_release_and_until_they_are_converted():
    with mixed((OLD, NEW, NEW)) as c:
        old, new, _ = c.nodes
        c.write()
        expect(conversion_test.format_of(new)["version"] == 3, "a fresh node made format 4 beside the release")
        expect("pool convert" not in new.text("status"), "status suggests converting too early")
        new.refuses("upgrade it first", "pool", "convert", "--yes")
        old.program = program_of(NEW)
        old.restart()
        wait_until(lambda: "pool convert" in new.text("status"), "the suggestion", every_s=0.1)
        expect(conversion_test.new_pool_format(new, "second") == 3, "format 4 before the order")
        new.oxbow("pool", "convert", "--yes")
        wait_until(lambda: all(map(conversion_test.is_converted, c.nodes)), "the conversion", 120, 0.1)
        c.served_by(clusters.wait_primary(c.nodes))
        c.finish()


@harness.pool_format(3)
def pools_are_converted_beside_the_release():
    with mixed((OLD, NEW, NEW)) as c:
        c.write()
        c.snapshot("before", c.primary)
        expect([conversion_test.format_of(node)["version"] for node in c.nodes] == [3, 3, 3], "the formats at first")
        c.nodes[1].oxbow("pool", "convert", "--yes")
        wait_until(lambda: all(map(conversion_test.is_converted, c.nodes)), "the conversion", 120, 0.1)
        c.served_by(clusters.wait_primary(c.nodes))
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


def health_covers_the_volumes_of_an_old_node():
    with mixed((OLD, NEW, NEW), options=health_test.PATIENT) as c:
        old, new, other = c.nodes
        old.api.volume_create("solo", VOLUME_BYTES)
        old.api.snapshot_create("solo", "s")
        for name in ("db", "solo"):
            health_test.expect_everywhere([new], name, "healthy")
        health_test.run(new, "snapshot delete p0/solo@s")
        health_test.says(health_test.run(old, "volume list").stdout, "^db .* unknown ")  # a new command, an old daemon
        health_test.run(old, "volume create more --size 4M")
        other.kill()
        health_test.expect_everywhere([new], "db", "degraded")
        old.kill()
        health_test.expect_everywhere([new], "db", "unavailable")
        health_test.says(health_test.run(new, "volume list").stderr, "n0/p0 is unavailable, and its local volumes cannot be listed")


def a_group_snapshot_refuses_an_old_primary_and_takes_old_replicas():
    with mixed((OLD, NEW, NEW)) as c:
        old, new, _ = c.nodes
        clusters.volume_make(new, name="wal")
        said = new.oxbow("snapshot", "create-group", "g", "db", "wal", check=False)
        expect(said.returncode == 1 and "node n0, which runs Oxbow 0.1.0" in said.stdout + said.stderr, f"{said}")
        expect(not new.api.snapshots("db") and not new.api.snapshots("wal"), "the refusal left a snapshot")
        c.move(new)
        new.oxbow("snapshot", "create-group", "g", "db", "wal")
        expect([s["name"] for s in old.api.snapshots("db")] == ["g"], "the old node does not show the snapshot")
        c.move(old)
        extents = new.api.call("GET", "/v1/volumes/db@g/extents?limit=1&all=true")["extents"]
        expect(len(extents) == 1, f"the extents of an old primary: {extents}")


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


def a_node_that_was_put_back_to_0_1_0_counts_as_that_until_it_is_upgraded():
    """It has no pool, and is killed, so nothing makes 0.1.0 rewrite its record."""
    def warnings():
        return "".join(new.api.call("GET", "/v1/volumes/db/lease")["warnings"])

    with mixed((NEW, NEW, NEW)) as c, harness.running(clusters.Node(os.path.dirname(c.primary.directory), 3)) as back:
        new = c.primary
        new.api.call("POST", "/v1/volumes/db/lease", {"node": new.name, "assign": True})
        for program, is_old in ((released_bin("0.1.0"), True), (released_bin("0.2.0"), False), (released_bin("0.1.0"), True),
                                (os.path.dirname(harness.OXBOWD), False)):
            back.kill()
            back.program = os.path.join(program, "oxbowd")
            back.start()
            wait_until(lambda is_old=is_old: ("Upgrade: n3." in warnings()) == is_old, f"n3 counted as {back.program}")


def the_release_refuses_volumes_with_a_majority_rule_or_a_minimum():
    def refused():
        with open(back.log, encoding="utf-8") as log:
            return "".join(line for line in log if "metastore.record_refused" in line)

    def restart(node, version):
        expect(node.stop() == 0, f"{node.name} did not stop cleanly")
        node.program = program_of(version)
        node.process = node.spawn()  # it is not ready while it refuses a volume of its own

    with mixed((OLD, OLD, OLD), options=("--fail-over", "30")) as c:
        back, new, third = c.nodes
        restart(new, NEW)
        restart(third, NEW)
        for setting in (("--quorum", "majority"), ("--min-in-sync", "2")):
            quorum_test.says(new, "node n0 runs an older release", "volume", "set", "db", *setting)
        restart(back, NEW)
        quorum_test.says(new, "quorum majority", "volume", "set", "db", "--quorum", "majority")
        wait_until(lambda: clusters.mirror_of(new)["quorum"] == "majority", "the majority rule", 60)
        wait_healthy(back)
        strict = new.api.call("POST", "/v1/volumes", {"name": "strict", "size_bytes": VOLUME_BYTES, "replicas": 3, "min_in_sync": 2})["id"]
        more = [f"more{index}" for index in range(4)]  # so that the other nodes have to share them out
        for name in more:
            back.oxbow("volume", "create", name, "--size", "4M", "--replicas", "3", "--quorum", "majority")
        c.write()
        restart(back, OLD)
        wait_until(lambda: f"view/{c.volume_id}" in refused() and f"volume/{strict}" in refused(), "refusal of both records", 60)
        wait_until(lambda: clusters.mirror_of(new)["home"] != back.name, "another primary", 60)
        wait_until(lambda: clusters.mirror_of(new)["quorum"] == "metastore", "the end of the majority rule", 60)
        wait_healthy(new, name="strict")
        wait_until(lambda: all(clusters.mirror_of(new, name)["home"] != back.name for name in more), "other primaries for all", 60)
        quorum_test.says(new, 'node n0 runs an older release, which cannot serve volume "strict"',
                         "volume", "move", "strict", "--to", back.name)
        new.oxbow("volume", "move", "db", "--to", back.name)
        c.served_by(back)
        c.check()


TESTS = [
    *both_ways(a_killed_replica_is_resynced),
    *both_ways(kills_of_the_primary_and_of_all_nodes_lose_nothing),
    *both_ways(a_new_replica_is_rebuilt_with_its_snapshots_under_load),
    *both_ways(the_primary_moves_between_versions),
    *both_ways(the_other_version_takes_over_from_a_dead_primary),
    *both_ways(a_deleted_volume_is_freed_on_every_node),
    the_snapshots_of_an_old_primary_are_listed_by_name,
    a_rolling_upgrade_and_its_rollback_keep_the_data,
]
TESTS_BEFORE_0_4_0 = [
    pools_keep_format_3_beside_the_release_and_until_they_are_converted,
    # As when a node of the release joins a new cluster.
    *(harness.in_format(4, variant) for test in (a_killed_replica_is_resynced, kills_of_the_primary_and_of_all_nodes_lose_nothing,
                                                 a_new_replica_is_rebuilt_with_its_snapshots_under_load,
                                                 the_other_version_takes_over_from_a_dead_primary) for variant in both_ways(test)),
]
TESTS_BEFORE_0_3_0 = [
    an_old_primary_makes_a_forwarded_client_wait_and_a_new_one_is_refused,
    a_node_takes_the_primary_from_an_old_one_for_which_its_client_waits,
    a_loaded_cluster_is_upgraded_goes_back_as_the_manual_says_and_is_upgraded_again,
    the_release_refuses_volumes_with_a_majority_rule_or_a_minimum,
    *TESTS_BEFORE_0_4_0,
]
TESTS_OF = {
    "0.1.0": [
        a_group_snapshot_refuses_an_old_primary_and_takes_old_replicas,
        health_covers_the_volumes_of_an_old_node,
        a_lease_names_the_nodes_that_cannot_enforce_it,
        old_pools_gain_checksums_once_every_node_is_upgraded_and_the_replicas_are_compared,
        *TESTS_BEFORE_0_3_0,
    ],
    "0.2.0": [
        what_needs_every_node_works_beside_the_release,
        an_export_that_moves_to_an_old_primary_leaves_no_snapshot,
        a_hand_over_needs_every_node_and_an_old_primary_admits_only_the_holder,
        a_node_that_was_put_back_to_0_1_0_counts_as_that_until_it_is_upgraded,
        *TESTS_BEFORE_0_3_0,
    ],
    "0.3.0": [
        replicas_that_the_release_left_different_are_found_after_the_upgrade,
        what_needs_every_node_works_beside_the_release,
        an_export_that_moves_to_an_old_primary_leaves_no_snapshot,
        *both_ways(a_forwarded_client_follows_the_primary_between_versions),
        a_loaded_cluster_is_upgraded_goes_back_with_all_its_settings_and_is_upgraded_again,
        *TESTS_BEFORE_0_4_0,
    ],
    "0.4.0": [
        what_needs_every_node_works_beside_the_release,
        an_export_that_moves_to_an_old_primary_leaves_no_snapshot,
        *both_ways(a_forwarded_client_follows_the_primary_between_versions),
        a_loaded_cluster_is_upgraded_goes_back_with_all_its_settings_and_is_upgraded_again,
        *both_ways(a_volume_comes_back_from_the_trash_by_the_other_version),
        pools_are_converted_beside_the_release,
        # As in a cluster that was never converted.
        *(harness.in_format(3, variant) for test in (a_killed_replica_is_resynced, kills_of_the_primary_and_of_all_nodes_lose_nothing,
                                                     a_new_replica_is_rebuilt_with_its_snapshots_under_load)
          for variant in both_ways(test)),
    ],
}

if __name__ == "__main__":
    released_bin(RELEASE)
    sys.exit(harness.run_tests(TESTS_OF[RELEASE] + TESTS, [word for word in sys.argv[1:] if word != RELEASE]))
