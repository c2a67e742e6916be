#!/usr/bin/python3
"""One broken volume, or one daemon that is down, holds up no claim and no upgrade.

tests/kubernetes/one_fault_test.py [NAME ...]
"""

import concurrent.futures
import contextlib
import fcntl
import http.server
import json
import os
import pathlib
import socketserver
import subprocess
import sys
import threading

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
import harness  # noqa: E402
from attach import attach_test, filesystem_test  # noqa: E402
from harness import MIB, expect, wait_until  # noqa: E402
from kubernetes import csi_test  # noqa: E402


@contextlib.contextmanager
def driver_beside(daemon, name, *options):
    it = csi_test.Driver(f"{daemon.directory}/{name}", daemon, attach_test.Host(daemon.directory, daemon.socket), options)
    it.start()  # which waits for Probe
    try:
        yield it
    finally:
        it.kill()


def a_controllers_driver_gives_way_to_a_hung_daemon_and_a_nodes_driver_stays():
    with harness.scratch_dir() as directory, harness.running_daemon(directory) as daemon, contextlib.ExitStack() as stack:
        node, unused, host, controller = (
            stack.enter_context(driver_beside(daemon, *words)) for words in (["node"], ["unused"], ["host", "--give-way"], ["controller"])
        )
        for it in (node, host):
            it.ask("Node/NodeGetCapabilities", "Nothing", "GetCapabilitiesResponse")
        for it in (node, host, controller):
            it.ask("Controller/ControllerGetCapabilities", "Nothing", "GetCapabilitiesResponse")
        daemon.freeze()
        expect([it.process.wait(120) for it in (controller, host)] == [1, 1], "their exit statuses")
        expect("csi.giving_way" in pathlib.Path(f"{controller.directory}/csi.log").read_text("utf-8"), "its log does not say why")
        daemon.kill()
        expect(node.process.poll() is None, "the kubelet's driver has ended")
        expect(not unused.ask("Identity/Probe", "Nothing", "ProbeResponse").ready.value, "restarted sidecars would stand for election")
        daemon.start()


def calls_that_wait_for_their_volumes_hold_up_no_other_and_do_not_pile_up():
    """A program that waits for a lock stands for one that waits for a device."""
    with csi_test.driver() as it, concurrent.futures.ThreadPoolExecutor(64) as threads:
        lost = [f"00000000-dead-4000-8000-{n:012}" for n in range(40)]
        watched = csi_test.create(it, "watched", 16 * MIB).volume_id
        script, waiting = pathlib.Path(f"{it.directory}/bin/oxbow"), pathlib.Path(f"{it.directory}/waiting")
        wait = f'case "$*" in *00000000-dead-*|*{watched}*) echo >>{waiting}; flock --shared {waiting} true;; esac\n'
        script.write_text(script.read_text("ascii").replace("exec ", f"{wait}exec "), "ascii")
        staging = {"staging_target_path": f"{it.directory}/none"}

        def stats():
            return it.refused(it.node, "NodeGetVolumeStats", volume_id=watched, volume_path=it.directory)[0]

        def repeat():
            return it.refused(it.node, "NodeUnstageVolume", volume_id=lost[0], **staging)

        with waiting.open("w") as gate:
            fcntl.flock(gate, fcntl.LOCK_EX)
            first_stats = threads.submit(stats)
            wait_until(lambda: waiting.stat().st_size, "a call that waits")
            unstagings = [threads.submit(it.node, "NodeUnstageVolume", volume_id=one, **staging) for one in lost]
            wait_until(lambda: waiting.stat().st_size == 1 + len(lost), "all calls at their volumes", 90, 0.2)
            pod = csi_test.Pod(it, csi_test.create(it, "healthy", 16 * MIB), csi_test.FILES)
            pod.begin()
            pod.end()
            wait_until(lambda: "oxbow status" in repeat()[1], "a refusal that says where to look", 90, 0.5)
            expect(repeat()[0] == stats() == "ABORTED", "a repeat is not refused")
        for call in unstagings:
            call.result()
        expect(first_stats.result() == stats() == "NOT_FOUND", "the volume is not looked at again")


def probe(socket, *words):
    """The volumes that it waits for and those that it skips, or else the daemon's own reasons."""
    done = subprocess.run(
        [harness.OXBOW, "-s", socket, "-o", "json", "ready", "--in-sync", *words], capture_output=True, text=True, check=False
    )
    answer = json.loads(done.stdout)
    expect(answer["ready"] == (done.returncode == 0) == (not answer["reasons"]), f"{done}")
    return tuple(
        sorted(r["hint"].split()[-1].strip("'") if r["reason"] == "NotInSync" else r["reason"] for r in answer.get(key, []))
        for key in ("reasons", "skipped")
    )


def a_volume_whose_replica_or_key_is_gone_stops_no_upgrade_and_no_controller():
    def node(directory, index):
        key = pathlib.Path(f"{directory}/key-{index}")
        key.write_text(bytes(range(32)).hex(), "ascii")
        key.chmod(0o600)
        return clusters.Node(directory, index, options=("--fail-over", "3", "--master-key-file", str(key)))

    with clusters.cluster(node) as (directory, nodes):
        here = nodes[0]
        clusters.volume_make(here, "p2", "lost")
        clusters.volume_make(here, "p0,p1", "fine")
        here.api.call("POST", "/v1/volumes", {"name": "secret", "size_bytes": MIB, "copies": "p0", "encrypted": True})
        for one in nodes:
            pathlib.Path(f"{directory}/key-{one.index}").write_text(bytes(range(1, 33)).hex(), "ascii")
            one.kill()
        for one in nodes:
            one.process = one.spawn()
        wait_until(lambda: all(one.oxbow("version", check=False).returncode == 0 for one in nodes), "the daemons", every_s=0.1)
        wait_until(lambda: ([], ["secret"]) in [probe(one.socket) for one in nodes], "a primary that goes on without the key", 60, 0.2)

        nodes[2].kill()
        here.kill()
        here.process = here.spawn()
        wait_until(lambda: here.oxbow("version", check=False).returncode == 0, "the daemon", every_s=0.1)
        awaited, skipped = probe(here.socket, "--wait", "60")
        expect(not awaited and "lost" in skipped, f"with a replica on a dead node: {awaited} {skipped}")
        with driver_beside(here, "controller") as it:
            expect(here.oxbow("ready", check=False).returncode == 1, "the daemon calls itself ready")
            csi_test.create(it, "new", 16 * MIB)


class FakeApi(socketserver.ThreadingUnixStreamServer):
    """Answers from a table, for states that take minutes or a failing disk to reach."""

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            answer = self.server.answers[self.path.split("?")[0]]
            body = json.dumps(answer).encode()
            self.send_response_only(200 if answer.get("ready", True) and "error" not in answer else 503)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        def do_PATCH(self):
            self.rfile.read(int(self.headers.get("Content-Length", 0)))  # closing with unread input would reset the connection
            self.do_GET()

        do_POST = do_DELETE = do_PATCH


def a_drain_does_not_call_a_node_empty_when_its_daemon_has_restarted_and_lists_nothing_yet():
    with harness.scratch_dir() as directory, FakeApi(f"{directory}/socket", FakeApi.Handler) as daemon:
        threading.Thread(target=daemon.serve_forever, daemon=True).start()
        for more, status, wanted in (({}, 0, "is empty"), ({"lacks_records": True}, 1, "cannot tell what is left")):
            daemon.answers = {"/v1/nodes/a": {"id": "1"}, "/v1/pool-records": {"pools": [], **more}, "/v1/volumes": {"volumes": [], **more}}
            done = subprocess.run([harness.OXBOW, "-s", daemon.server_address, "node", "drain", "a", "--wait"],
                                  capture_output=True, text=True, check=False)
            expect(done.returncode == status and wanted in done.stdout + done.stderr, f"{done}")


def a_command_fails_and_says_why_when_one_of_its_requests_is_refused():
    with harness.scratch_dir() as directory, FakeApi(f"{directory}/socket", FakeApi.Handler) as daemon:
        threading.Thread(target=daemon.serve_forever, daemon=True).start()
        refusal = {"error": "refused", "message": "not now"}
        daemon.answers = {"/v1/cluster/rotate-secret": refusal, "/metrics": refusal}
        for command, wanted in (("-q cluster rotate-secret", "not now"), ("top --count 1", "not now")):
            done = subprocess.run([harness.OXBOW, "-s", daemon.server_address, *command.split()],
                                  capture_output=True, text=True, check=False)
            expect(done.returncode == 1 and wanted in done.stderr, f"{done}")


def the_probe_waits_for_what_waiting_can_help_and_for_faults_of_the_whole_node():
    def volume(name, health, reason, states, primary="here"):
        replicas = [{"node": node, "pool": node, "pool_id": node, "state": state} for node, state in states.items()]
        return {
            "name": name,
            "node": primary,
            "node_id": primary,
            "health": health,
            "mirror": {"serves": reason == "TooFewReplicas"},
            "encryption": {"master_key_id": "1"},
            "status": {"reason": reason, "replicas": replicas},
        }

    def degraded(name, state):
        return volume(name, "degraded", "TooFewReplicas", {"here": state, "live": "in-sync"}, "live")

    def faulted(name):
        return volume(name, "faulted", "ReplicasMissing", {"here": "failed"})

    fine = [volume(f"fine{i}", "healthy", "", {"here": "in-sync"}) for i in range(2)]
    elsewhere = volume("other", "rebuilding", "TooFewReplicas", {"live": "rebuilding"}, "live")
    with harness.scratch_dir() as directory, FakeApi(f"{directory}/socket", FakeApi.Handler) as daemon:
        threading.Thread(target=daemon.serve_forever, daemon=True).start()
        for minutes, own_reason, volumes, wanted in (
            (0, "VolumeWaits", [faulted("a")], ([], ["a"])),
            (0, "VolumeWaits", [faulted("a"), faulted("b"), *fine], ([], ["a", "b"])),
            (60, "VolumeWaits", [faulted("a"), faulted("b"), fine[0]], (["a", "b"], [])),
            (60, "VolumeWaits", fine, (["VolumeWaits"], [])),
            (60, "InitPoolFailed", [faulted("a")], (["InitPoolFailed"], [])),
            (4, None, [degraded("a", "failed"), *fine], (["a"], [])),
            (6, None, [degraded("a", "failed"), *fine], ([], ["a"])),
            (6, None, [degraded("a", "waiting"), elsewhere], (["a"], [])),
            (60, None, [degraded("a", "failed"), degraded("b", "failed")], (["a", "b"], [])),
            (60, None, [degraded("a", "rebuilding"), *fine], (["a"], [])),
            (60, None, [degraded("a", "offline"), *fine], (["a"], [])),
            (60, None, [volume("a", "unavailable", "ReplicasOffline", {"live": "offline", "dead": "offline"}), *fine], (["a"], [])),
            (0, None, [volume("a", "unavailable", "ReplicasOffline", {"here": "waiting", "dead": "offline"})], ([], ["a"])),
            (60, None, [volume("a", "unavailable", "PrimaryUnreachable", {"here": "waiting"}, "live"), *fine], (["a"], [])),
            (0, None, [volume("a", "unavailable", "PrimaryUnreachable", {"here": "waiting"}, "dead")], ([], ["a"])),
            (60, None, [volume("a", "unavailable", "MetastoreUnreachable", {"here": "in-sync"}), *fine], (["a"], [])),
            (60, "VolumeWaits", [volume("a", "unavailable", "MasterKeyMissing", {"here": "in-sync"}), *fine], (["a"], [])),
        ):
            names = ("here", "live", "dead")
            daemon.answers = {
                "/v1/ready": {"ready": not own_reason, "reasons": [{"reason": own_reason}] if own_reason else []},
                "/v1/volumes": {"volumes": volumes},
                "/v1/nodes": {"nodes": [{"id": n, "name": n, "is_this": n == "here", "is_alive": n != "dead"} for n in names]},
                "/v1/pool-records": {"pools": [{"id": n, "node_id": n, "is_open": True} for n in names]},
                "/v1/master-keys": {"keys": [{"id": "1", "nodes": ["live"]}]},
                "/v1/stats": {"uptime_ms": minutes * 60_000},
            }
            expect((got := probe(daemon.server_address)) == wanted, f"after {minutes} minutes: {got}, not {wanted}: {volumes}")
        daemon.shutdown()


TESTS = (
    calls_that_wait_for_their_volumes_hold_up_no_other_and_do_not_pile_up,
    a_controllers_driver_gives_way_to_a_hung_daemon_and_a_nodes_driver_stays,
    a_volume_whose_replica_or_key_is_gone_stops_no_upgrade_and_no_controller,
    a_drain_does_not_call_a_node_empty_when_its_daemon_has_restarted_and_lists_nothing_yet,
    a_command_fails_and_says_why_when_one_of_its_requests_is_refused,
    the_probe_waits_for_what_waiting_can_help_and_for_faults_of_the_whole_node,
)

if __name__ == "__main__":
    if reason := csi_test.why_not():
        harness.skip(reason)
    filesystem_test.keep_mounts_to_ourselves()
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
