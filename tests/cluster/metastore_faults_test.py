#!/usr/bin/python3
"""What goes wrong with a metastore besides dying: restores, quotas, authentication, new certificates, name servers, a frozen writer.

    tests/cluster/metastore_faults_test.py [NAME ...]
"""
import base64
import contextlib
import http.client
import http.server
import json
import os
import re
import signal
import socket
import ssl
import subprocess
import sys
import threading

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
from api import api_test  # noqa: E402
from cluster.etcd_test import reasons  # noqa: E402
from clusters import Pulse, cluster_init, joined  # noqa: E402
from etcd import certificate, etcd_running  # noqa: E402
from harness import BUILD, GIB, MIB, expect, free_port, run_tests, running, scratch_dir, wait_until  # noqa: E402
from outputs import Outputs  # noqa: E402


def fault_of(node):
    return (node.api.call("GET", "/v1/cluster")["fault"] or {}).get("reason")


def expect_named(node, reason, words):
    """On every surface."""
    wait_until(lambda: fault_of(node) == reason, f"fault {reason}", 30, 0.1)
    check = api_test.Checker(node.api)
    expect(check.call("GET", "/v1/stats")["metastore_fault"] == check.call("GET", "/v1/cluster")["fault"], "two routes disagree")
    for command in (("status",), ("cluster", "status")):
        text = node.text(*command, status=None)
        expect(words in text, f"{command} does not say '{words}': {text}")
    metrics = node.cli("metrics").stdout
    expect(f'\noxbow_metastore_fault{{reason="{reason}"}} 1\n' in metrics, "the metrics do not name it")
    expect("\noxbow_metastore_up 0\n" in metrics, "the metastore counts as up")
    wait_until(lambda: any("metastore.unusable" in line and words in line for line in node.log_text().splitlines()), "log line", 30, 0.1)


def expect_recovery(node):
    wait_until(lambda: fault_of(node) is None, "end of the fault", 30, 0.1)
    expect("\noxbow_metastore_fault{" not in node.cli("metrics").stdout, "the metric stays")


def tags(node):
    return {p["name"]: p["tags"] for p in node.api.call("GET", "/v1/pool-records")["pools"]}


def revision_of(etcd):
    return json.loads(etcd.ctl("get", "x", "-w", "json").stdout)["header"]["revision"]


# ---- restores -------------------------------------------------------------------------------------------------------


def after_a_restore_all_nodes_have_the_same_records_and_fail_over():
    """The frozen node comes back when the restored etcd has passed the revision that it saw last."""
    with etcd_running(1) as etcd, joined(etcd) as (first, second, late):
        clusters.volume_make(first)
        clusters.wait_healthy(first)
        snapshot = os.path.join(etcd.folder, "snapshot")
        etcd.ctl("snapshot", "save", snapshot)
        before = tags(first)
        for i in range(20):
            first.cli("pool", "tag", "p0", f"lost{i}")
        wait_until(lambda: tags(late) == tags(first) != before, "the change on every node")
        seen = revision_of(etcd)

        late.freeze()
        etcd.restore(snapshot)
        wait_until(lambda: "metastore.restored" in first.log_text(), "word of the restore", 30, 0.1)
        while revision_of(etcd) <= seen + 5:
            first.text("pool", "tag", "p1", f"kept{revision_of(etcd)}", status=None)
        late.process.send_signal(signal.SIGCONT)
        wait_until(lambda: tags(late) == tags(second) == tags(first), "the same records on every node", 30, 0.1)
        expect(tags(late)["p0"] == before["p0"] and tags(late)["p1"] != before["p1"], f"they are not the restored etcd's: {tags(late)}")

        # A second time, to a revision far below what the manager has seen.
        etcd.restore(snapshot)
        wait_until(lambda: tags(late) == tags(second) == tags(first) == before, "the snapshot's records on every node", 30, 0.1)
        first.kill()
        wait_until(lambda: second.api.volume("db")["mirror"]["home"] != first.name, "fail-over", 60, 0.1)


def is_admitted(nodes, host):
    primary = clusters.wait_primary(nodes)
    command = [os.path.join(BUILD, "cmd", "oxbow-bench"), "--address", f"tcp:{primary.address}", "--host-nqn", host, "--nqn",
               primary.api.volume("db")["nqn"], "--time", "0.1", "--depth", "1", "--connect", "2"]
    return subprocess.run(command, capture_output=True, check=False, timeout=60).returncode == 0


def a_snapshot_of_etcd_undoes_neither_a_salvage_nor_the_removal_of_a_host():
    friend, rogue = "nqn.2026-01.test:friend", "nqn.2026-01.test:rogue"
    with etcd_running(1) as etcd, joined(etcd) as nodes:
        first, second, last = nodes
        clusters.volume_make(first)
        first.cli("volume", "set", "db", "--min-in-sync", "1")  # the salvaged replica takes writes alone
        clusters.wait_healthy(first)
        for host in (friend, rogue):
            first.cli("volume", "allow", "db", host, "--name-only")
        expect(is_admitted(nodes, rogue), "a listed host was refused")
        first.qemu_io("db", "write -P 1 0 1M", "flush")
        last.kill()
        first.qemu_io("db", "write -P 2 0 1M", "flush")

        def has_floor():
            """Until the stored set has a progress floor of its own epoch, a person would have to repeat the salvage."""
            view = base64.b64decode(json.loads(etcd.ctl("get", "--prefix", "oxbow/view/", "-w", "json").stdout)["kvs"][0]["value"])
            return view[48:52] == view[164:168]
        wait_until(has_floor, "the progress floor in etcd", 90, 0.5)
        snapshot = os.path.join(etcd.folder, "snapshot")
        etcd.ctl("snapshot", "save", snapshot)

        clusters.kill_all([first, second])
        last.start()
        wait_until(lambda: last.cli("volume", "move", "db", "--to", last.name, status=None).returncode == 0, "the move", 60, 0.2)
        salvage = ("volume", "salvage", "db", "--pool", last.pool, "--accept-loss")
        wait_until(lambda: last.cli(*salvage, status=None).returncode == 0, "the salvage", 60, 0.2)
        last.qemu_io("db", "read -P 1 0 1M", "write -P 3 0 1M", "flush")
        last.cli("volume", "disallow", "db", rogue)
        last.kill()

        etcd.restore(snapshot)
        last.start()
        clusters.start_all([first, second])
        clusters.wait_primary(nodes).qemu_io("db", "read -P 3 0 1M")
        expect(not is_admitted(nodes, rogue), "the host that was removed is admitted again")
        expect(is_admitted(nodes, friend), "a listed host was refused")
        expect(any("volume.hosts_restored" in node.log_text() for node in nodes), "the correction was not logged")
        clusters.wait_healthy(clusters.wait_primary(nodes))


def a_restart_of_etcd_is_not_taken_for_a_restore():
    with etcd_running(1) as etcd, joined(etcd, 2, ()) as (first, second):
        for turn in range(2):
            etcd.members[0].kill()
            etcd.start()
            first.cli("pool", "tag", "p0", f"t{turn}")
            wait_until(lambda: tags(second) == tags(first), "the change on the other node")

        def revision_in(node):
            return int(re.search(r"\noxbow_metastore_revision (\d+)", node.cli("metrics").stdout)[1])

        # A node learns of a revision from its watch, which may still be reconnecting.
        wait_until(lambda: revision_in(first) == revision_in(second) == revision_of(etcd), "revision on both nodes that equals etcd's")
        expect(all("metastore.restored" not in node.log_text() for node in (first, second)), "a restore was reported")


# ---- refusals -------------------------------------------------------------------------------------------------------


def an_etcd_that_is_out_of_space_is_named_until_it_has_space():
    with etcd_running(1, options=("--quota-backend-bytes", "2000000")) as etcd, joined(etcd) as (first, second, _):
        clusters.volume_make(first)
        clusters.wait_healthy(first)
        wait_until(lambda: etcd.ctl("put", "ballast", stdin="x" * 200000, check=False).returncode, "full etcd")
        expect_named(second, "MetastoreFull", "NOSPACE")
        for change in (("create", "new", "--size", "8M", "--replicas", "2"), ("allow", "db", "nqn.2026-01.test:host", "--name-only")):
            refusal = second.cli("volume", *change, status=1).stderr
            expect("NOSPACE" in refusal and "pool grow" not in refusal, refusal)
        first.kill()
        wait_until(lambda: "NOSPACE" in second.text("volume", "why", "db", status=None), "the cause in 'why'", 30, 0.2)

        etcd.ctl("del", "ballast")
        etcd.ctl("compact", "--physical", str(revision_of(etcd)))
        etcd.ctl("defrag")
        etcd.ctl("alarm", "disarm")
        expect_recovery(second)
        wait_until(lambda: second.api.volume("db")["mirror"]["home"] != first.name, "fail-over", 60, 0.1)


def a_full_etcd_and_not_the_dead_replica_is_blamed_for_a_write_that_waits():
    with etcd_running(1, options=("--quota-backend-bytes", "2000000")) as etcd, joined(etcd) as (first, _, third):
        clusters.volume_make(first)
        clusters.wait_healthy(first)
        wait_until(lambda: etcd.ctl("put", "ballast", stdin="x" * 200000, check=False).returncode, "full etcd")
        third.kill()
        with contextlib.suppress(subprocess.TimeoutExpired):  # long enough for the client to count as overdue
            subprocess.run(["qemu-io", "-f", "raw", "-c", "write 0 4k", first.uri("db")], timeout=9, capture_output=True, check=False)
        why = first.text("volume", "why", "db", status=None)
        expect("NOSPACE" in why, why)


def an_idle_volume_that_cannot_serve_without_the_metastore_is_unavailable():
    """It keeps the replica of a node that was shut down, and its first request has to remove that."""
    with etcd_running(1) as etcd, joined(etcd) as (first, second, third):
        clusters.volume_make(first, "p0,p1")
        clusters.wait_healthy(first)
        first.oxbow("node", "cordon", second.name)  # so that it takes over only afterwards, and has never served
        first.stop()
        wait_until(lambda: "engine.dormant" in second.log_text(), "a dormant volume")

        def reason_is(reason):
            return all(node.api.call("GET", "/v1/volumes/db/why")["volume"]["status"]["reason"] == reason for node in (second, third))
        wait_until(lambda: reason_is("TooFewReplicas"), "a degraded volume", every_s=0.1)
        etcd.members[0].kill()
        wait_until(lambda: reason_is("MetastoreUnreachable"), "an unavailable volume", every_s=0.1)
        why = second.text("volume", "why", "db")
        expect("db is unavailable" in why and "being served" not in why, why)
        etcd.start()
        wait_until(lambda: reason_is("TooFewReplicas"), "a degraded volume again", every_s=0.1)
        second.qemu_io("db", "write -P 1 0 4k", "read -P 1 0 4k")


def authentication_in_etcd_is_named():
    with etcd_running(1) as etcd, joined(etcd, 1) as (node,):
        outputs = Outputs(node)
        etcd.ctl("user", "add", "root:secret")
        etcd.ctl("auth", "enable")
        expect_named(node, "MetastoreDenied", "authentication is enabled")
        outputs.condition_begins("MetastoreUnusable")
        with running(clusters.Node(os.path.dirname(node.directory), 1, metastore=None)) as other:
            refusal = other.cli("cluster", "join", stdin=node.cli("cluster", "ticket").stdout, status=1).stderr
            expect("authentication is enabled" in refusal, refusal)
        etcd.ctl("--user", "root:secret", "auth", "disable")
        outputs.condition_ends("MetastoreUnusable")
        expect_recovery(node)


def a_disabled_gateway_is_named():
    with etcd_running(1, options=("--enable-grpc-gateway=false",)) as etcd, scratch_dir() as directory:
        with running(clusters.Node(directory, 0, metastore=None)) as node:
            refusal = node.cli("cluster", "init", etcd.endpoints, "--ca", etcd.pem, "--cert", etcd.pem, "--key", etcd.pem, status=1).stderr
            expect("JSON gateway is disabled" in refusal, refusal)
            node.kill()
            node.process = node.spawn(*etcd.daemon_options)
            wait_until(lambda: any("--enable-grpc-gateway" in r["hint"] for r in reasons(node)), "reason to be not ready", 30, 0.1)
            expect_named(node, "MetastoreNoGateway", "JSON gateway is disabled")


@contextlib.contextmanager
def gateway(etcd):
    """Plain HTTP before the etcd. Changes get `server.refusal`, if set, in the form of etcd 3.6. `server.applies` applies them first.
    It never shows an alarm. `server.meanwhile` is called once, before the first read that follows a refusal."""
    tls = ssl.create_default_context(cafile=etcd.pem)
    tls.load_cert_chain(etcd.pem)

    class Handler(http.server.BaseHTTPRequestHandler):
        def log_message(self, *_):
            pass

        def do_POST(self):
            body = self.rfile.read(int(self.headers["Content-Length"]))
            refusal = server.refusal if b"request_put" in body else None
            if refusal:
                server.due, server.meanwhile = server.due or server.meanwhile, None
            elif self.path.endswith("kv/range") and (due := server.due):
                server.due = None
                due()
            with contextlib.suppress(OSError, http.client.HTTPException):
                if not refusal or server.applies:
                    behind = http.client.HTTPSConnection(etcd.endpoints.removeprefix("https://"), context=tls)
                    behind.request("POST", self.path, body)
                    answer = behind.getresponse()
                self.send_response(429 if refusal else answer.status)
                self.end_headers()
                if refusal:
                    self.wfile.write(json.dumps({"code": 8, "message": refusal}).encode())
                while not refusal and (part := answer.read1()):
                    self.wfile.write(part)

    server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)
    server.refusal, server.applies, server.meanwhile, server.due = None, False, None, None
    threading.Thread(target=server.serve_forever, daemon=True).start()
    try:
        yield server
    finally:
        server.shutdown()


def a_change_that_etcd_applies_and_then_refuses_for_space_counts_as_done():
    with etcd_running(1) as etcd, gateway(etcd) as server, scratch_dir() as directory:
        with running(clusters.Node(directory, 0, metastore=f"etcd:http://127.0.0.1:{server.server_port}")) as node:
            node.pool_make(GIB)
            wait_until(lambda: clusters.pools_known(node) == 1, "the pool's record")
            before = tags(node)
            # This route asks etcd, so the alarm is gone before the refusal is worded.
            server.meanwhile = lambda: node.api.call("GET", "/v1/reboot-check")
            server.refusal = "etcdserver: mvcc: database space exceeded"
            refusal = node.cli("pool", "tag", "p0", "refused", status=1).stderr
            expect("out of space" in refusal and "pool is full" not in refusal and "may have been" not in refusal, refusal)
            expect(tags(node) == before, "it was applied")
            server.applies = True
            node.cli("pool", "tag", "p0", "applied")
            expect(tags(node) != before, "it was not applied")


# ---- certificates ---------------------------------------------------------------------------------------------------


def new_certificates_for_etcd_are_taken_while_volumes_serve():
    with etcd_running(1) as etcd, joined(etcd, options=()) as nodes:
        first, second, third = nodes
        clusters.volume_make(first, size_bytes=MIB)
        clusters.wait_healthy(first)
        cluster_id, old_token = first.api.call("GET", "/v1/cluster")["id"], first.cli("cluster", "ticket").stdout
        expect({c["use"]: c["state"] for c in first.api.call("GET", "/v1/stats")["certificates"]} ==
               {"etcd-client": "valid", "etcd-ca": "valid", "etcd-server": "valid"}, "the certificates are not listed")
        with Pulse(first, "db"):
            etcd.members[0].kill()
            certificate(etcd.folder, "etcd", days=5)
            etcd.start()
            expect_named(second, "MetastoreTlsFailed", "TLS with etcd fails")
            token = cluster_init(first, etcd)
            second.cli("cluster", "join", stdin=token)
            expect("TLS with etcd fails" in second.cli("cluster", "join", stdin=old_token, status=1).stderr, "the old token was taken")
        third.kill()  # so it has never reached etcd when it gets the token
        third.process = third.spawn()
        wait_until(lambda: any("TLS" in r["message"] for r in reasons(third)), "reason to be not ready", 30, 0.1)
        third.cli("cluster", "join", stdin=token)
        second.kill()
        second.start()
        for node in nodes:
            expect(node.api.call("GET", "/v1/cluster")["id"] == cluster_id, "the cluster has another id")
            expect(node.cli("cluster", "ticket").stdout == token, "the nodes have different tokens")
        wait_until(lambda: any(clusters.is_healthy(node) for node in nodes), "healthy volume", 60, 0.1)
        status = first.text("status", status=None)
        expect("the etcd-client certificate expires on" in status and "the etcd-server certificate expires on" in status, status)


def init_with_another_etcd_changes_nothing():
    with etcd_running(1) as etcd, etcd_running(1) as other, joined(etcd, 1) as (node,):
        token = node.cli("cluster", "ticket").stdout
        init = ("cluster", "init", other.endpoints, "--ca", other.pem, "--cert", other.pem, "--key", other.pem)
        expect("in another cluster" in node.cli(*init, status=1).stderr, "an empty etcd was taken")
        snapshot = os.path.join(other.folder, "snapshot")
        etcd.ctl("snapshot", "save", snapshot)
        other.restore(snapshot)
        expect("may be a copy" in node.cli(*init, status=1).stderr, "a copy was taken while the original runs")
        expect(node.cli("cluster", "ticket").stdout == token, "the token has changed")
        etcd.members[0].kill()
        wait_until(lambda: fault_of(node), "word that etcd is gone", 30, 0.1)
        node.cli(*init)
        node.cli("pool", "tag", "p0", "moved")


# ---- names ----------------------------------------------------------------------------------------------------------


def a_silent_name_server_holds_up_no_other_member_and_known_addresses_are_kept():
    if not os.environ.get("OXBOW_OWN_NAMESPACES"):
        if subprocess.run(["unshare", "-nm", "true"], capture_output=True, check=False).returncode:
            return "it needs network and mount namespaces"
        ran = subprocess.run(["unshare", "-nm", __file__, "silent_name_server"], env={**os.environ, "OXBOW_OWN_NAMESPACES": "1"},
                             check=False)
        expect(ran.returncode == 0, "it failed in its namespaces")
        return None
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    with scratch_dir() as directory, etcd_running(1) as etcd, gateway(etcd) as server, socket.socket(type=socket.SOCK_DGRAM) as silent:
        silent.bind(("127.0.0.1", 53))
        for name, text in (("resolv.conf", "nameserver 127.0.0.1\n"), ("hosts", "127.0.0.1 localhost\n")):
            with open(os.path.join(directory, name), "w", encoding="ascii") as file:
                file.write(text)
            subprocess.run(["mount", "--bind", file.name, "/etc/" + name], check=True)
        endpoints = f"etcd:http://localhost:{server.server_port},https://second.test:2379"
        with running(clusters.Node(directory, 0, metastore=endpoints)) as node:
            os.truncate(os.path.join(directory, "hosts"), 0)
            node.pool_make(GIB)
            wait_until(lambda: "the name server does not respond" in node.text("cluster", "status", status=None),
                       "word of the name server", 30, 0.1)
            silent.settimeout(60)
            while b"localhost" not in silent.recv(512):  # until the known name is being looked up again
                pass
            node.cli("pool", "tag", "p0", "changed")
            expect(not re.search("member_away.*localhost", node.log_text()), "the member that responds was given up")
    return None


def a_wildcard_address_is_named_and_an_advertised_one_is_used():
    """The second node takes the first one's port while that is down, so both are registered under one address, as on two machines."""
    with scratch_dir() as directory:
        port = free_port()
        first, second = (clusters.Node(directory, i, f"0.0.0.0:{port}", ("--nvme-insecure",)) for i in range(2))
        with running(first):
            first.pool_make(GIB)
            wait_until(lambda: clusters.pools_known(first) == 1, "the pool's record")
        with running(second):
            second.pool_make(GIB)
            wait_until(lambda: f"node n0 has the address tcp:0.0.0.0:{port}" in second.text("status", status=None),
                       "word of the address", 30, 0.1)
            expect('name="n0",reason="NodeLacksAddress"' in second.cli("metrics").stdout, "no metric names it")
            expect(second.api.call("GET", "/v1/health/cluster")["needs_attention"], "the cluster counts as healthy")
            other_port = free_port()
            first = clusters.Node(directory, 0, f"0.0.0.0:{other_port}", ("--nvme-insecure", "--advertise", "127.0.0.9"))
            with running(first):
                wait_until(lambda: [n["address"] for n in second.api.nodes() if n["name"] == "n0"] ==
                           [f"tcp:127.0.0.9:{other_port}"], "the advertised address")
                clusters.volume_make(second, copies="p1,p0")
                clusters.wait_healthy(second)
                expect("--advertise" not in second.text("status", status=None), "the warning stays")
        for wrong, words in (("0.0.0.0", "can connect to"), ("4420", "can connect to"), ("node-a", "not an IP address")):
            ran = subprocess.run([first.program, "--data-dir", first.data_dir, "--nvme", "127.0.0.1:4420", "--advertise", wrong],
                                 capture_output=True, text=True, timeout=30, check=False)
            expect(ran.returncode == 2 and words in ran.stderr, f"--advertise {wrong}: {ran.stderr}")


def an_address_that_leads_to_another_node_is_named():
    """As when machines keep a loopback --nvme, or share a copied --advertise."""
    with scratch_dir() as directory:
        address = f"127.0.0.1:{free_port()}"
        first = clusters.Node(directory, 0, address)
        second = clusters.Node(directory, 1, f"127.0.0.1:{free_port()}", ("--advertise", address))
        with running(first), running(second):
            wait_until(lambda: f"check that tcp:{address} leads to it" in first.text("status", status=None), "word of the address", 30, 0.1)
            expect(first.api.call("GET", "/v1/health/cluster")["needs_attention"], "the cluster counts as healthy")


# ---- a shared file --------------------------------------------------------------------------------------------------

WRITER = """import os, signal, sqlite3, sys
db = sqlite3.connect(sys.argv[1], 30)
db.execute("BEGIN IMMEDIATE")
os.kill(os.getpid(), signal.SIGSTOP)
"""


def a_writer_that_is_frozen_in_the_shared_file_is_named():
    with clusters.cluster(options=("--fail-over", "4")) as (directory, nodes):
        first, second, _ = nodes
        clusters.volume_make(first)
        clusters.wait_healthy(first)
        with subprocess.Popen([sys.executable, "-c", WRITER, f"{directory}/metastore.db"]) as writer:
            try:
                os.waitid(os.P_PID, writer.pid, os.WSTOPPED)
                first.kill()
                expect_named(second, "MetastoreLocked", f"pid {writer.pid}, ")
                why = second.text("volume", "why", "db", status=None)
                expect(f"pid {writer.pid}, " in why and "which is stopped" in why, why)
            finally:
                writer.kill()
        expect_recovery(second)
        wait_until(lambda: second.api.volume("db")["mirror"]["home"] != first.name, "fail-over", 60, 0.1)


def a_node_that_has_not_read_the_metastore_says_so_in_lists_and_to_other_nodes():
    lists = ("volume list", "-q volume list", "-o json volume list", "snapshot list", "replica list", "node list", "node pools",
             "pool list", "job list", "token list", "attachment list --all", "volume clients", "job watch")
    with scratch_dir() as directory:
        link, patient = f"{directory}/link", ("--fail-over", "600")
        os.symlink(directory, link)
        with (running(clusters.Node(directory, 0, options=patient, metastore=f"sqlite:{link}/metastore.db")) as node,
              running(clusters.Node(directory, 1, options=patient)) as other):
            clusters.pools_register([node, other], [64 * MIB] * 2)
            node.api.volume_create("local", MIB, pool=node.pool)
            clusters.volume_make(node, "p0")
            clusters.wait_known(other)
            node.kill()
            os.unlink(link)
            os.mkfifo(link)
            node.process = node.spawn()
            wait_until(lambda: "local" in node.cli("-q", "volume", "list", status=None).stdout, "local volume in the list", every_s=0.05)
            for words in lists:
                node.refuses("the list is incomplete", *words.split())
            expect(node.api.call("GET", "/v1/volumes")["lacks_records"], "the API's list does not say so")
            expect(node.cli("-q", "pool", "list").stdout == "p0\n", "this node's own pools need no metastore")
            expect("metastore is unreachable" in node.cli("status", status=1).stdout, "the status does not name the cause")
            wait_until(lambda: node.logged("nvmf.listening")[1:], "listener for other nodes")
            other.refuses("node n0 has not read the metastore", "snapshot", "create", "db", "now")

            os.unlink(link)
            os.symlink(directory, link)
            node.wait_ready(90)
            for words in lists:
                node.cli(*words.split())
            expect("db" in node.cli("-q", "volume", "list").stdout.split(), "the replicated volume is not listed")


TESTS = [
    a_node_that_has_not_read_the_metastore_says_so_in_lists_and_to_other_nodes,
    after_a_restore_all_nodes_have_the_same_records_and_fail_over,
    a_snapshot_of_etcd_undoes_neither_a_salvage_nor_the_removal_of_a_host,
    a_restart_of_etcd_is_not_taken_for_a_restore,
    an_etcd_that_is_out_of_space_is_named_until_it_has_space,
    a_full_etcd_and_not_the_dead_replica_is_blamed_for_a_write_that_waits,
    an_idle_volume_that_cannot_serve_without_the_metastore_is_unavailable,
    authentication_in_etcd_is_named,
    a_disabled_gateway_is_named,
    a_change_that_etcd_applies_and_then_refuses_for_space_counts_as_done,
    new_certificates_for_etcd_are_taken_while_volumes_serve,
    init_with_another_etcd_changes_nothing,
    a_silent_name_server_holds_up_no_other_member_and_known_addresses_are_kept,
    a_wildcard_address_is_named_and_an_advertised_one_is_used,
    an_address_that_leads_to_another_node_is_named,
    a_writer_that_is_frozen_in_the_shared_file_is_named,
]

if __name__ == "__main__":
    sys.exit(run_tests(TESTS, sys.argv[1:]))
