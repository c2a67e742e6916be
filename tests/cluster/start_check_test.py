#!/usr/bin/python3
"""The first start after an upgrade, and the packages' check before it, in clusters that 0.5.0 has made.

    tests/cluster/start_check_test.py [NAME ...]

The release is built from git history, or taken from OXBOW_0_5_0_BIN.
"""
import contextlib
import hashlib
import json
import os
import pathlib
import shutil
import struct
import subprocess
import sys

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
import harness  # noqa: E402
from etcd import etcd_running  # noqa: E402
from harness import MIB, expect, released_bin, wait_until  # noqa: E402

POOL_BYTES = 128 * MIB
PATIENT = ("--fail-over", "600")  # a stale heartbeat outlasts every test


def released(node, pool_format):
    """Before its start."""
    node.program, node.started_by = f"{released_bin()}/oxbowd", ("env", f"OXBOW_POOL_FORMAT={pool_format}")
    return node


def released_oxbow(node, *words, stdin=""):
    done = subprocess.run([f"{released_bin()}/oxbow", "-s", node.socket, *words], input=stdin, capture_output=True, text=True,
                          timeout=node.cli_timeout_s, check=False)
    expect(done.returncode == 0, f"oxbow {' '.join(words)}: {done.stdout}{done.stderr}")
    return done.stdout


def fill(nodes):
    clusters.pools_register(nodes, (POOL_BYTES,) * len(nodes))
    wait_until(lambda: clusters.all_are_alive(nodes), "heartbeats of all nodes")
    clusters.volume_make(nodes[0], size_bytes=4 * MIB)
    nodes[0].qemu_io("db", "write -P 7 0 1M", "flush")


@contextlib.contextmanager
def on_etcd(formats, options=PATIENT):
    """Yields an etcd, and nodes of 0.5.0 that have joined it. Their pools have these formats, and a replica of "db"."""
    with harness.scratch_dir() as directory, etcd_running(1) as etcd, contextlib.ExitStack() as stack:
        nodes = [stack.enter_context(harness.running(released(clusters.Node(directory, i, options=options, metastore=None), pool_format)))
                 for i, pool_format in enumerate(formats)]
        token = released_oxbow(nodes[0], "cluster", "init", etcd.endpoints, "--ca", etcd.pem, "--cert", etcd.pem, "--key", etcd.pem)
        for node in nodes[1:]:
            released_oxbow(node, "cluster", "join", stdin=token)
        fill(nodes)
        yield etcd, nodes


def upgrade_begin(node):
    expect(node.stop() in (0, None), f"{node.name} did not stop cleanly")
    node.program, node.started_by = harness.OXBOWD, ()
    node.process = node.spawn()


def upgrade(node):
    upgrade_begin(node)
    node.wait_ready()


def reason_wait(node, reason):
    def find():
        try:
            node.api.call("GET", "/v1/ready")
        except harness.Refused as no:
            return next((found for found in no.body["reasons"] if found["reason"] == reason), None)
        except harness.Gone:
            pass
        return None

    return wait_until(find, f"{reason} on {node.name}", every_s=0.05)


def pool_format_of(path):
    with open(path, "rb") as pool:
        return min(struct.unpack("<I", os.pread(pool.fileno(), 4, slot + 12))[0] for slot in (0, 65536))


def files_of(node):
    """All but the lock, which names the process."""
    paths = [pathlib.Path(node.pool_path), *pathlib.Path(node.data_dir).rglob("*")]
    return {str(path): hashlib.sha256(path.read_bytes()).hexdigest() for path in paths if path.is_file() and path.name != "lock"}


def key_of(etcd, ending):
    return next(key for key in etcd.ctl("get", "--prefix", "", "--keys-only").stdout.split() if key.endswith(ending))


def value_of(etcd, ending):
    return json.loads(etcd.ctl("get", key_of(etcd, ending), "--print-value-only").stdout)


def store_format(etcd):
    return value_of(etcd, "/format")["format"]


def id_of(node):
    return json.loads(pathlib.Path(node.data_dir, "pools.json").read_text(encoding="utf-8"))["node_id"]


def package_check(node, *words, programs=None):
    """What it refuses with; "" if it passes."""
    environment = {**os.environ, "OXBOW_SOCKET": node.socket, "PATH": f"{programs or released_bin()}:{os.environ['PATH']}"}
    done = subprocess.run([f"{harness.ROOT}/dist/oxbow-upgrade-check", *words], env=environment, capture_output=True, text=True,
                          timeout=120, check=False)
    expect(done.returncode == bool(done.stderr), f"{done}")
    return done.stderr


def refusal_changes_nothing(etcd, node):
    """Stops the node, and starts this build there twice. Returns why that is not ready."""
    def records():
        return {ending: value_of(etcd, ending) for ending in ("/format", f"node/{id_of(node)}", f"identity/{id_of(node)}")}

    expect(node.stop() == 0, f"{node.name} did not stop cleanly")
    before = files_of(node) | records()
    upgrade_begin(node)
    refusal = reason_wait(node, "OlderNodeRunning")
    node.refuses(refusal["message"], "pool", "create", f"{node.directory}/second", "--size", "32M")
    expect(node.stop() == 0, "a daemon that waits does not stop cleanly")
    after = files_of(node) | records()
    changed = {name: (before.get(name), after.get(name)) for name in before | after if before.get(name) != after.get(name)}
    expect(not changed, f"{changed}")
    upgrade_begin(node)
    reason_wait(node, "OlderNodeRunning")
    return refusal


def all_serve(nodes):
    for node in nodes:
        node.wait_ready()
    wait_until(lambda: any(map(clusters.is_healthy, nodes)), "a healthy volume", 60, 0.1)
    nodes[0].qemu_io("db", "read -P 7 0 1M", "write -P 8 1M 1M")


# ---- one node at a time ----------------------------------------------------------------------------------------------

def beside_a_pool_of_format_3_nothing_changes_until_that_is_converted():
    with on_etcd((3, 3, 4)) as (etcd, nodes):
        for programs in (None, os.path.dirname(harness.OXBOW)):
            said = package_check(nodes[0], programs=programs)
            expect("format 3: n1/p1\n" in said and "oxbow pool convert" in said, said)
        said = package_check(nodes[0], "--all")
        expect("n0/p0" in said and "n1/p1" in said and "p2" not in said, said)

        refusal = refusal_changes_nothing(etcd, nodes[0])
        expect("node n1" in refusal["message"] and "p1" in refusal["message"] and "pool convert" in refusal["hint"], f"{refusal}")
        released_oxbow(nodes[1], "pool", "convert", "p1", "--yes")
        all_serve(nodes)
        expect(pool_format_of(nodes[0].pool_path) == 4, "the upgraded node's pool was not imported")
        for node in nodes[1:]:
            expect(store_format(etcd) == 1, f"{node.name} is locked out while it runs")
            expect(not package_check(node, "--all"), f"{node.name} may not be upgraded")
            upgrade(node)
        expect(store_format(etcd) == 2, "the last upgrade did not raise the format")
        all_serve(nodes)


def beside_a_node_before_0_5_0_nothing_changes_until_that_stops():
    with on_etcd((4, 4, 4)) as (etcd, (first, second, third)):
        third.kill()
        heartbeat = f"alive/{id_of(second)}"
        wait_until(lambda: "starts" not in value_of(etcd, heartbeat), "the daemon's last change of its heartbeat", every_s=0.1)
        etcd.ctl("put", "--ignore-lease", key_of(etcd, heartbeat), json.dumps(value_of(etcd, heartbeat) | {"release": 3}))
        refusal = refusal_changes_nothing(etcd, first)
        expect("node n1 runs a release before 0.5.0" in refusal["message"] and "stop all nodes" in refusal["hint"], f"{refusal}")
        second.kill()
        wait_until(lambda: store_format(etcd) == 2, "the raised format", every_s=0.1)
        for node in (second, third):
            upgrade_begin(node)
        all_serve((first, second, third))


def a_node_that_misses_the_upgrade_stays_out_until_it_is_upgraded():
    with on_etcd((4, 4, 4), options=()) as (etcd, nodes):
        nodes[2].kill()
        for node in nodes[:2]:
            upgrade(node)
        expect(store_format(etcd) == 2, "a node that is down keeps the format from being raised")
        nodes[2].process = nodes[2].spawn()
        expect("upgrade oxbowd" in reason_wait(nodes[2], "MetastoreTooNew")["hint"], "it does not say what to do")
        expect(not package_check(nodes[2]), "it may not be upgraded")
        upgrade(nodes[2])
        all_serve(nodes)


def after_a_power_cut_in_the_middle_both_releases_come_back():
    with on_etcd((4, 4, 4)) as (etcd, nodes):
        upgrade(nodes[2])
        wait_until(lambda: value_of(etcd, f"node/{id_of(nodes[2])}")["release"] > 4, "the new release in the node's record")
        clusters.kill_all(nodes)
        nodes[2].start()
        clusters.start_all(nodes[:2])
        expect(store_format(etcd) == 1, "the nodes of 0.5.0 were locked out")
        all_serve(nodes)


def the_heartbeat_from_before_an_upgrade_is_not_taken_for_a_downgrade():
    """A node of 0.5.0 would take it so if the record named the new release first, however briefly."""
    with on_etcd((4, 4, 4)) as (etcd, (*watchers, node)):
        record, heartbeat = f"node/{id_of(node)}", f"alive/{id_of(node)}"

        def downgrades():
            return [event for watcher in watchers for event in watcher.api.events("node.downgraded")]

        def make_older(ending):
            etcd.ctl("put", "--ignore-lease", key_of(etcd, ending), json.dumps(value_of(etcd, ending) | {"release": 4}))

        for _ in range(3):
            node.kill()
            make_older(record)
            make_older(heartbeat)
            upgrade(node)
            wait_until(lambda: value_of(etcd, record)["release"] > 4, "the new release in the node's record")
        expect(not downgrades(), "the upgraded node is reported as downgraded")

        node.kill()
        make_older(heartbeat)
        wait_until(downgrades, "a warning of a real downgrade")


# ---- all nodes stopped -----------------------------------------------------------------------------------------------

def stopped_cluster_starts(nodes):
    for node in nodes:
        upgrade_begin(node)
    all_serve(nodes)
    expect(all(pool_format_of(node.pool_path) == 4 for node in nodes), "a pool was not imported")
    expect(not any("has a pool of format 3" in node.log_text() for node in nodes), "one upgraded node was held up by another")


def a_stopped_cluster_starts_on_etcd_in_spite_of_stale_heartbeats():
    with on_etcd((3, 3, 3)) as (etcd, nodes):
        clusters.kill_all(nodes)
        stopped_cluster_starts(nodes)
        expect(store_format(etcd) == 2, "the format was not raised")


def a_stopped_cluster_starts_on_sqlite_once_a_frozen_nodes_heartbeat_has_ended():
    with harness.scratch_dir() as directory, contextlib.ExitStack() as stack:
        nodes = [stack.enter_context(harness.running(released(clusters.Node(directory, i), 3))) for i in range(clusters.NODES)]
        fill(nodes)
        nodes[2].freeze()
        clusters.kill_all(nodes[:2])
        upgrade_begin(nodes[0])
        nodes[0].wait_logged("metastore.format_raised")
        nodes[2].kill()
        stopped_cluster_starts(nodes)


def a_stopped_cluster_starts_its_managed_etcd_first():
    if not os.environ.get("OXBOW_HAS_OWN_NETWORK"):
        return "needs root"
    with harness.scratch_dir() as directory, contextlib.ExitStack() as stack:
        nodes = [released(clusters.ManagedEtcdNode(directory, f"n{i}", f"10.0.1.{i + 1}", *PATIENT), 3) for i in range(clusters.NODES)]
        for i, node in enumerate(nodes):
            harness.run("ip", "address", "add", f"{node.address}/32", "dev", "lo")
            stack.callback(node.power_off)
            node.start()
            if i:
                token = released_oxbow(nodes[0], "-q", "cluster", "join-token").strip()
            released_oxbow(node, "cluster", *(("join", token) if i else ("init",)), "--address", node.address)
            node.pool_path = f"{node.directory}/pool"
            released_oxbow(node, "pool", "create", node.pool_path, "--name", f"p{i}", "--size", str(POOL_BYTES))
        wait_until(lambda: all([m["role"] for m in node.cluster()["managed"]["members"]] == ["voter"] * len(nodes) for node in nodes),
                   "three voters", 90, 0.2)
        clusters.volume_make(nodes[0], size_bytes=4 * MIB)
        nodes[0].qemu_io("db", "write -P 7 0 1M", "flush")
        for node in nodes:
            node.power_off()
        stopped_cluster_starts(nodes)
    return None


def without_its_metastore_only_a_pool_of_format_3_waits():
    with harness.scratch_dir() as directory, etcd_running(1) as etcd:
        node = released(harness.Daemon(directory, *etcd.daemon_options), 4)
        node.name = "the node"
        node.arguments += ["--keep-format-3", "old"]
        with harness.running(node):
            for name in ("old", "new"):
                released_oxbow(node, "pool", "create", f"{directory}/{name}", "--name", name, "--size", "64M")
                released_oxbow(node, "volume", "create", f"in-{name}", "--size", "4M", "--pool", name)
                node.qemu_io(f"in-{name}", "write -P 7 0 1M", "flush")
            node.stop()
            etcd.members[0].kill()
            before = pathlib.Path(directory, "old").read_bytes()
            del node.arguments[-2:]
            upgrade_begin(node)
            reason_wait(node, "ImportWaits")
            wait_until(lambda: [v["name"] for v in node.api.volumes()] == ["in-new"], "the volume of the other pool")
            node.qemu_io("new/in-new", "read -P 7 0 1M")
            expect(pathlib.Path(directory, "old").read_bytes() == before, "the pool was written to before the check")
            etcd.start()
            node.wait_ready()
            node.qemu_io("in-old", "read -P 7 0 1M")


def the_packages_name_a_full_pool_of_format_3():
    for pool_format in (3, 4):
        with harness.scratch_dir() as directory, harness.running(released(harness.Daemon(directory), pool_format)) as node:
            released_oxbow(node, "pool", "create", f"{directory}/pool", "--name", "small", "--size", "32M")
            released_oxbow(node, "volume", "create", "filler", "--size", "64M", "--pool", "small")
            expect(not package_check(node, "--all"), "a single node with free space may not be upgraded")
            node.qemu_io("filler", *(f"write -P 7 {at}M 1M" for at in range(64)), check=False)
            said = package_check(node)
            expect("overwrites after the upgrade: small\n" in said if pool_format == 3 else not said, f"format {pool_format}: {said}")
            node.stop()
            expect(not package_check(node), "a stopped daemon may not be upgraded")


TESTS = [
    beside_a_pool_of_format_3_nothing_changes_until_that_is_converted,
    beside_a_node_before_0_5_0_nothing_changes_until_that_stops,
    a_node_that_misses_the_upgrade_stays_out_until_it_is_upgraded,
    after_a_power_cut_in_the_middle_both_releases_come_back,
    the_heartbeat_from_before_an_upgrade_is_not_taken_for_a_downgrade,
    a_stopped_cluster_starts_on_etcd_in_spite_of_stale_heartbeats,
    a_stopped_cluster_starts_on_sqlite_once_a_frozen_nodes_heartbeat_has_ended,
    a_stopped_cluster_starts_its_managed_etcd_first,
    without_its_metastore_only_a_pool_of_format_3_waits,
    the_packages_name_a_full_pool_of_format_3,
]

if __name__ == "__main__":
    if not all(map(shutil.which, ("etcd", "etcdctl", "qemu-io"))):
        harness.skip("needs etcd, etcdctl and qemu-io (make deps)")
    if os.geteuid() == 0 and not os.environ.get("OXBOW_HAS_OWN_NETWORK"):  # a managed etcd has fixed ports
        os.execvpe("unshare", ["unshare", "--net", sys.executable, *sys.argv],
                   {**os.environ, "OXBOW_HAS_OWN_NETWORK": "1", "OXBOW_0_5_0_BIN": released_bin()})
    if os.environ.get("OXBOW_HAS_OWN_NETWORK"):
        harness.run("ip", "link", "set", "lo", "up")
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
