#!/usr/bin/python3
"""The metastore in a real kube-apiserver: its contract, three daemons on it, and what goes wrong with an API server.

    tests/kubernetes/metastore_test.py [NAME ...]

Each test has a namespace of its own, and a service account with only the rights of apiserver.METASTORE_RULES.
With OXBOW_0_5_0_BIN, a folder with the programs of 0.5.0, two tests run those beside this tree's.
"""
import base64
import concurrent.futures
import contextlib
import http.client
import http.server
import itertools
import json
import os
import random
import ssl
import subprocess
import sys
import threading
import time

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
from cluster.metastore_faults_test import fault_of  # noqa: E402
import harness  # noqa: E402
from harness import expect, wait_until  # noqa: E402
from kubernetes import audit  # noqa: E402
from kubernetes.apiserver import METASTORE_RULES  # noqa: E402

CONTRACT = os.path.join(harness.BUILD, "src/control/meta/meta_kube_test")
HOST = "nqn.2014-08.org.nvmexpress:uuid:11111111-2222-4333-8444-555555555555"
OURS = "?labelSelector=oxbow.storage/metastore"
LIMIT_S = 60
SLOW_S = 3
SHORT_FAIL_OVER = ("--fail-over", "8")

server = audit_log = None
numbers = itertools.count()


class Space:
    def __init__(self):
        self.name = f"test-{next(numbers)}"
        self.token_file = server.account(self.name, "oxbowd", METASTORE_RULES)
        self.secrets = f"/api/v1/namespaces/{self.name}/secrets"
        self.leases = f"/apis/coordination.k8s.io/v1/namespaces/{self.name}/leases"

    def items(self, collection):
        return server.call("GET", collection + OURS)["items"]

    def wipe(self):
        for collection in (self.secrets, self.leases):
            server.call("DELETE", collection + OURS)

    def program_run(self, test, url=None):
        done = subprocess.run([CONTRACT, test], capture_output=True, text=True, timeout=900, check=False, env={
            **os.environ, "OXBOW_KUBE_SERVER": url or server.url, "OXBOW_KUBE_CA": server.ca_file, "OXBOW_KUBE_TOKEN_FILE": self.token_file,
            "OXBOW_KUBE_NAMESPACE": self.name})
        expect(done.returncode == 0 and test in done.stdout + done.stderr, f"status {done.returncode}: {done.stdout}{done.stderr[-2000:]}")
        return done.stdout


def node_make(directory, index, space, url=None, options=SHORT_FAIL_OVER, **more):
    flags = (*server.flags(space.name, space.token_file), f"--kube-server={url or server.url}")
    return clusters.Node(directory, index, options=(*flags, *options), metastore="kubernetes", **more)


@contextlib.contextmanager
def cluster(space, url=None, options=SHORT_FAIL_OVER):
    with clusters.cluster(node_make, space=space, url=url, options=options) as (directory, nodes):
        wait_until(lambda: clusters.all_are_alive(nodes), "heartbeats of all nodes", LIMIT_S, 0.1)
        yield directory, nodes


def written(node, directory, name="db", seed=1):
    verifier = harness.Verifier(node, directory, 4096, clusters.VOLUME_BYTES)
    write(verifier, name, seed)
    return verifier


def write(verifier, name, seed):
    verifier.load_start(name, seed=seed, depth=8, commands=300)
    verifier.load_end(may_be_lost=False, limit_s=LIMIT_S)


def primary_of(nodes, name="db"):
    return clusters.wait_primary(nodes, name, limit_s=LIMIT_S)


# ---- a proxy with faults ---------------------------------------------------------------------------------------------------------

class Faulty(http.server.BaseHTTPRequestHandler):
    """Each request meets the fault that server.choose(method, is_watch) names, or none."""
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def log_message(self, *_):
        pass

    def answer(self, status, body, *headers):
        self.send_response(status)
        for header in (("Content-Length", len(body)), *headers):
            self.send_header(*header)
        self.end_headers()
        self.wfile.write(body)

    def forward(self, body):
        upstream = http.client.HTTPSConnection("127.0.0.1", server.port, context=server.tls)
        upstream.request(self.command, self.path, body or None,
                         {key: self.headers[key] for key in ("Authorization", "Accept", "Content-Type")})
        return upstream, upstream.getresponse()

    def serve(self):
        body, is_watch = self.rfile.read(int(self.headers.get("Content-Length", 0))), "watch=true" in self.path
        fault = self.server.choose(self.command, is_watch)
        self.server.met.add(fault)
        if fault == "throttled":
            return self.answer(429, b"Too many requests, please try again later.\n", ("Retry-After", "1"))
        if fault == "expired":
            status = {"kind": "Status", "status": "Failure", "reason": "Expired", "code": 410, "message": "too old resource version"}
            return self.answer(200, json.dumps({"type": "ERROR", "object": status}).encode() + b"\n")
        if fault == "slow":
            time.sleep(SLOW_S)
        if fault == "sent twice":
            self.forward(body)[0].close()
        upstream, reply = self.forward(body)
        with contextlib.closing(upstream), contextlib.suppress(OSError, http.client.HTTPException):
            self.close_connection = is_watch or fault == "reply lost"
            if is_watch:
                self.send_response(reply.status)
                self.end_headers()
                for line in reply:
                    self.wfile.write(b"" if fault == "silent" else line)
            elif fault == "504 after all":
                self.answer(504, b'{"kind":"Status","reason":"Timeout","code":504}')
            elif fault != "reply lost":
                self.answer(reply.status, reply.read())
        return None

    do_GET = do_PUT = do_POST = do_PATCH = do_DELETE = serve


@contextlib.contextmanager
def proxy_running(choose):
    proxy = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Faulty)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(server.ca_file, server.key_file)
    proxy.socket = tls.wrap_socket(proxy.socket, server_side=True, do_handshake_on_connect=False)
    proxy.socket.listen(128)
    proxy.choose, proxy.met, proxy.url = choose, set(), f"https://127.0.0.1:{proxy.server_port}"
    proxy.handle_error = lambda *_: None  # clients that go away
    threading.Thread(target=proxy.serve_forever, daemon=True).start()
    try:
        yield proxy
    finally:
        proxy.shutdown()
        proxy.server_close()


# ---- the client ------------------------------------------------------------------------------------------------------------------

def the_contract_is_kept():
    Space().program_run("the_contract_is_kept")


def each_key_is_one_register_although_requests_are_throttled_repeated_or_not_answered():
    faults = itertools.cycle(["reply lost", None, "sent twice", None, "504 after all", None, "throttled", None, None])

    def choose(method, is_watch):
        return random.choice(["expired", "silent"]) if is_watch else next(faults) if method == "PUT" else None
    with proxy_running(choose) as proxy:
        Space().program_run("each_key_is_one_register", proxy.url)
        expect(proxy.met >= {"reply lost", "sent twice", "504 after all", "throttled"}, f"faults met: {proxy.met}")


def thousands_of_volumes_take_few_objects():
    space = Space()
    print(next(line for line in space.program_run("a_new_client_reads_thousands").splitlines() if "volumes written" in line))
    count = len(space.items(space.secrets))
    expect(1 < count < 300, f"{count} Secrets")


def a_list_has_all_pages():
    space = Space()
    connection = http.client.HTTPSConnection("127.0.0.1", server.port, context=server.tls)
    with contextlib.closing(connection):
        for number in range(450):
            padding = {"padding": "x" * 250000} if 200 <= number < 240 else {}
            metadata = {"name": f"l{number:03}", "labels": {"paged": "yes"}, "annotations": padding}
            connection.request("POST", space.leases, json.dumps({"metadata": metadata}),
                               {"Authorization": f"Bearer {server.admin_token}", "Content-Type": "application/json"})
            connection.getresponse().read()
    space.program_run("a_list_has_all_pages")


# ---- daemons ---------------------------------------------------------------------------------------------------------------------

def renewals_wait(space, count, nodes=clusters.NODES):
    """Until every Lease has been renewed so often: the cluster's own measure of time."""
    seen = {}

    def is_over():
        names = []
        for lease in space.items(space.leases):
            names.append(lease["metadata"]["name"])
            seen.setdefault(names[-1], set()).add(lease["metadata"]["resourceVersion"])
        return len(names) == nodes and all(len(seen[name]) > count for name in names)
    wait_until(is_over, f"{count} renewals of each node's Lease", LIMIT_S, 0.3)


def daemons_form_a_cluster_write_only_leases_when_idle_and_fail_over():
    space = Space()
    with cluster(space) as (directory, nodes):
        clusters.volume_make(nodes[0])
        verifier = written(nodes[0], directory)
        expect(nodes[1].oxbow("cluster", "status")["metastore"] == "kubernetes", "the kind of metastore")
        expect("needs no init or join" in nodes[1].text("cluster", "init", "http://127.0.0.1:1", status=None), "cluster init")

        def is_idle():
            before = space.items(space.secrets)
            renewals_wait(space, 5)
            return space.items(space.secrets) == before
        wait_until(is_idle, "five renewals without another write", LIMIT_S)
        expect(sorted(lease["spec"]["holderIdentity"] for lease in space.items(space.leases)) == ["n0", "n1", "n2"], "holders")
        nodes[0].kill()
        verifier.daemon = primary_of(nodes)
        verifier.check("db")
        expect(sorted(lease["spec"]["holderIdentity"] for lease in space.items(space.leases)) == ["n1", "n2"], "a dead node's Lease")


def at_once(work, nodes):
    with concurrent.futures.ThreadPoolExecutor(len(nodes)) as pool:
        list(pool.map(work, nodes))


def leases_of(space):
    return sorted(lease["metadata"]["name"] for lease in space.items(space.leases))


def sixteen_nodes_make_few_requests_for_a_change_each_and_when_idle():
    space = Space()
    with harness.scratch_dir() as directory, contextlib.ExitStack() as stack:
        nodes = [stack.enter_context(harness.running(node_make(directory, index, space, options=()))) for index in range(16)]
        renewals_wait(space, 2, len(nodes))
        requests, began = audit.Requests(audit_log, space.name), time.monotonic()
        renewals_wait(space, 5, len(nodes))
        counts, took_s = requests.take(), time.monotonic() - began
        print(f"   idle for {took_s:.1f} s: {dict(counts)}")
        expect(counts.total() <= len(nodes) * (took_s / 2 + 1), f"idle for {took_s:.1f} s: {counts}")
        at_once(lambda node: node.api.call("PATCH", f"/v1/nodes/{node.name}", {"duty": "cordoned"}), nodes)
        counts = requests.take()
        print(f"   one change each: {dict(counts)}")
        expect(counts["update secrets"] >= len(nodes) - 1 and audit.besides_renewals(counts) <= 5 * len(nodes), counts)


def a_slow_api_server_that_also_throttles_fails_no_change_and_ends_no_heartbeat():
    space, faults = Space(), [itertools.repeat(None)]
    with proxy_running(lambda *_: next(faults[0])) as proxy, cluster(space, proxy.url, ()) as (directory, nodes):
        clusters.volume_make(nodes[0])
        verifier = written(nodes[0], directory)
        leases, before = leases_of(space), clusters.mirror_of(nodes[0])
        faults[0] = itertools.cycle(["slow", "slow", "throttled", "slow", "throttled"])
        at_once(lambda node: node.oxbow("volume", "label", "db", f"{node.name}=yes"), nodes)
        nodes[1].oxbow("volume", "create", "more", "--size", "16M", "--replicas", "3")
        nodes[2].oxbow("snapshot", "create", "more", "s")
        write(verifier, "db", 2)
        nodes[1].oxbow("volume", "delete", "more", "--yes")
        faults[0] = itertools.repeat(None)
        expect(proxy.met >= {"slow", "throttled"} and leases_of(space) == leases, f"{leases} became {leases_of(space)}")
        expect(len(nodes[0].api.volume("db")["labels"]) == len(nodes), "a label was lost")
        after = clusters.mirror_of(nodes[0])
        expect((after["home"], after["epoch"]) == (before["home"], before["epoch"]), f"{before} became {after}")


def nodes_of_0_5_0_are_upgraded_one_at_a_time_and_nobody_is_taken_for_dead():
    if not os.environ.get("OXBOW_0_5_0_BIN"):
        return "OXBOW_0_5_0_BIN is not set (make compat)"
    space, released = Space(), os.path.join(os.environ["OXBOW_0_5_0_BIN"], "oxbowd")

    def restart(node, program):
        node.stop()
        node.program = program
        node.start()
        clusters.wait_healthy(primary_of(nodes))

    def all_work(round_name):
        renewals_wait(space, 2)
        leases = leases_of(space)
        at_once(lambda node: [clusters.volume_make(node, name=f"{round_name}-{node.name}-{k}") for k in range(8)], nodes)
        renewals_wait(space, 6)
        expect(leases_of(space) == leases and clusters.all_are_alive(nodes), f"{leases} became {leases_of(space)}")
        lists = [sorted(volume["name"] for volume in node.api.volumes()) for node in nodes]
        expect(all(names == lists[0] for names in lists) and sum(name.startswith(round_name) for name in lists[0]) == 24, lists)

    def fail_over(victim):
        """The others must end its heartbeat, whichever release they run."""
        if primary_of(nodes) is not victim:
            victim.oxbow("volume", "move", "db", "--to", victim.name)
        wait_until(lambda: clusters.serves(victim, "db"), "the move", LIMIT_S, 0.1)
        victim.kill()
        verifier.daemon = primary_of(nodes)
        verifier.check("db")
        victim.start()
        clusters.wait_healthy(verifier.daemon)

    with clusters.cluster(node_make, space=space, options=(), program=released) as (directory, nodes):
        clusters.volume_make(nodes[0])
        verifier = written(nodes[0], directory)
        for node in nodes:
            restart(node, harness.OXBOWD)
            all_work(f"new{node.index}")
            fail_over(nodes[2 * node.index % 3])
    return None


def nodes_of_0_5_0_that_were_all_stopped_start_in_spite_of_their_leases():
    if not os.environ.get("OXBOW_0_5_0_BIN"):
        return "OXBOW_0_5_0_BIN is not set (make compat)"
    released = os.path.join(os.environ["OXBOW_0_5_0_BIN"], "oxbowd")
    with clusters.cluster(node_make, alive=True, space=Space(), options=(), program=released,
                          started_by=("env", "OXBOW_POOL_FORMAT=3")) as (directory, nodes):
        clusters.volume_make(nodes[0])
        verifier = written(nodes[0], directory)
        nodes[2].freeze()  # like a machine that is off, it refuses no connection. So the only daemon that runs has to end its lease
        clusters.kill_all(nodes[:2])
        for node in nodes:
            node.program = harness.OXBOWD
        nodes[0].process = nodes[0].spawn()
        wait_until(lambda: nodes[0].logged("metastore.format_raised"), "the end of the start check", LIMIT_S, 0.1)
        nodes[2].kill()
        clusters.start_all(nodes[1:])
        verifier.daemon = primary_of(nodes)
        clusters.wait_healthy(verifier.daemon)
        verifier.check("db")
    return None


def a_token_is_replaced_and_a_refusal_is_named():
    space = Space()
    with harness.scratch_dir() as directory, harness.running(node_make(directory, 0, space)) as node:
        accounts = f"/api/v1/namespaces/{space.name}/serviceaccounts"
        server.call("DELETE", f"{accounts}/oxbowd")
        server.call("POST", accounts, {"metadata": {"name": "oxbowd"}})  # the old token names the old account's uid
        wait_until(lambda: fault_of(node) == "MetastoreDenied", "refusal of the old token", LIMIT_S, 0.2)
        expect("HTTP 401" in node.text("status", status=None), node.text("status", status=None))
        server.token(space.name, "oxbowd")
        wait_until(lambda: fault_of(node) is None, "use of the new token", LIMIT_S, 0.2)
        node.pool_make(harness.GIB)
        wait_until(lambda: clusters.pools_known(node) == 1, "the pool's record", LIMIT_S, 0.1)


def outage_check(space, nodes, verifier, words, end):
    """Writes go on and every node names the cause, for longer than a fail-over takes. Afterwards nothing has moved."""
    before = clusters.mirror_of(nodes[0])
    try:
        for node in nodes:
            wait_until(lambda node=node: fault_of(node) == "MetastoreAway" and words in node.text("status", status=None),
                       f"'{words}' on {node.name}", LIMIT_S, 0.3)
        refusal = nodes[1].text("volume", "create", "more", "--size", "16M", "--replicas", "2", status=None)  # it tries for 10 s
        expect("Kubernetes API server" in refusal, refusal)
        write(verifier, "db", 2)
    finally:
        end()
    wait_until(lambda: not any(map(fault_of, nodes)) and clusters.all_are_alive(nodes), "end of the outage", LIMIT_S, 0.2)
    renewals_wait(space, 10)
    after = clusters.mirror_of(nodes[0])
    expect((after["home"], after["epoch"]) == (before["home"], before["epoch"]), f"{before} became {after}")
    verifier.check("db")


def volumes_serve_while_the_api_server_is_frozen_and_nothing_fails_over_afterwards():
    space = Space()
    with cluster(space) as (directory, nodes):
        clusters.volume_make(nodes[0])
        verifier = written(nodes[0], directory)
        server.freeze()
        outage_check(space, nodes, verifier, "the Kubernetes API server is unreachable", server.thaw)


def a_daemon_stops_although_its_request_to_a_frozen_api_server_is_under_way():
    with harness.scratch_dir() as directory, harness.running(node_make(directory, 0, Space())) as node:
        server.freeze()
        try:
            wait_until(lambda: "the Kubernetes API server is unreachable" in node.text("status", status=None),
                       "word of the outage", LIMIT_S, 0.3)
            expect(node.stop() == 0, node.fate())
        finally:
            server.thaw()


def volumes_serve_while_the_api_server_is_dead_and_nothing_fails_over_afterwards():
    space = Space()
    with cluster(space) as (directory, nodes):
        clusters.volume_make(nodes[0])
        verifier = written(nodes[0], directory)
        server.kill()
        outage_check(space, nodes, verifier, "the Kubernetes API server is unreachable", server.start)


def changes_arrive_although_watches_expire_and_throttling_is_named():
    space, throttling = Space(), threading.Event()

    def choose(_, is_watch):
        return "throttled" if throttling.is_set() else "expired" if is_watch else None
    with proxy_running(choose) as proxy, cluster(space, proxy.url) as (directory, nodes):
        clusters.volume_make(nodes[0])
        clusters.wait_known(nodes[2])
        verifier = written(nodes[0], directory)
        throttling.set()
        outage_check(space, nodes, verifier, "throttles this node", throttling.clear)


def volumes_are_recovered_when_the_objects_are_deleted_under_running_daemons():
    space = Space()
    with cluster(space) as (directory, nodes):
        volume_id = clusters.volume_make(nodes[0])
        clusters.volume_make(nodes[1], "p1", "solo")
        verifier = written(nodes[0], directory)
        nodes[0].api.snapshot_create("db", "s")
        nodes[1].oxbow("volume", "allow", "solo", HOST, "--name-only")
        renewals_wait(space, 1)
        verifier.load_start("db", seed=2, depth=8)
        space.wipe()
        verifier.load_end(may_be_lost=True, limit_s=LIMIT_S)  # NBD does not reconnect

        def is_recovered():
            volumes = []
            for node in nodes:
                with contextlib.suppress(harness.Refused):
                    volumes.append(node.api.volume("db"))
            expect(all("salvage" not in v["status"]["command"] for v in volumes), f"a salvage is advised: {volumes}")
            return (sum(node.log_text().count("volume.rebuilt") for node in nodes) == 2
                    and [v["health"] for v in volumes] == ["healthy"] * len(nodes))

        wait_until(is_recovered, "recovery of both volumes", LIMIT_S, 0.1)
        verifier.daemon = primary_of(nodes)
        verifier.check("db")
        clusters.wait_healthy(verifier.daemon)
        expect([s["name"] for s in verifier.daemon.api.snapshots("db")] == ["s"], "the snapshot")
        solo = primary_of(nodes, "solo")
        expect([host["nqn"] for host in solo.api.call("GET", "/v1/volumes/solo/hosts")["hosts"]] == [HOST], "the allowed hosts")
        solo.api.volume_delete("solo")
        renewals_wait(space, 5)
        expect([v["name"] for v in nodes[2].api.volumes()] == ["db"], "a deleted volume came back")
        clusters.copies_are_the_same(nodes, volume_id)


def after_a_reinstall_a_volume_waits_for_all_replicas_that_were_in_sync():
    space = Space()
    with cluster(space) as (directory, nodes):
        volume_id = clusters.volume_make(nodes[0])
        verifier = written(nodes[0], directory)
        nodes[2].kill()  # it misses what follows, and its own copy of the metadata calls it in sync
        write(verifier, "db", 2)
        wait_until(lambda: clusters.role_of(nodes[0], "p2") == "absent", "a set without p2", LIMIT_S)
        for node in nodes[:2]:
            node.stop()
        space.wipe()
        for node in (nodes[2], nodes[0]):
            node.start()
        p1 = wait_until(lambda: next((e for node in (nodes[2], nodes[0]) for e in node.api.events("volume.recovery_waits")
                                      if "2 replicas" in e["message"]), None), "word that the volume waits", LIMIT_S, 0.2)
        expect("db" in p1["message"] and "may have newer data" in p1["message"], p1)
        expect(nodes[0].api.volumes() == [] and "rebuild-meta" in nodes[0].text("status", status=None),
               nodes[0].text("status", status=None))
        nodes[1].start()
        verifier.daemon = primary_of(nodes)
        verifier.check("db")
        clusters.wait_healthy(verifier.daemon)
        clusters.copies_are_the_same(nodes, volume_id)


def a_person_can_salvage_a_volume_whose_in_sync_replica_is_gone_for_good():
    space = Space()
    with cluster(space) as (directory, nodes):
        clusters.volume_make(nodes[0], "p0,p1")
        verifier = written(nodes[0], directory)
        for node in nodes:
            node.kill()
        space.wipe()
        nodes[0].start()
        wait_until(lambda: nodes[0].api.events("volume.recovery_waits"), "word that the volume waits", LIMIT_S, 0.2)
        expect(nodes[0].oxbow("cluster", "rebuild-meta", "--yes", check=False).returncode == 1, "recorded without --incomplete")
        nodes[0].oxbow("cluster", "rebuild-meta", "--yes", "--incomplete")
        wait_until(lambda: "salvage" in nodes[0].text("volume", "why", "db", status=None), "advice to salvage", LIMIT_S, 0.2)
        expect(not clusters.serves(nodes[0], "db"), "it serves without p1")
        nodes[0].oxbow("volume", "salvage", "db", "--pool", "p0", "--accept-loss")
        primary_of(nodes)
        verifier.check("db")


def a_damaged_head_is_named_and_not_overwritten():
    space = Space()
    data = {"log": base64.b64encode(b"something else").decode()}
    server.call("POST", space.secrets, {"metadata": {"name": "oxbow-meta"}, "data": data})
    with harness.scratch_dir() as directory:
        node = node_make(directory, 0, space)
        node.process = node.spawn()
        try:
            wait_until(lambda: "the head cannot be decoded" in node.text("ready", status=None), "word of the damage", LIMIT_S, 0.2)
            expect(server.call("GET", f"{space.secrets}/oxbow-meta")["data"] == data, "it was overwritten")
            server.call("DELETE", f"{space.secrets}/oxbow-meta")
            node.wait_ready(LIMIT_S)
        finally:
            node.kill()


def wrong_options_are_named():
    good = ["--metastore=kubernetes", *server.flags("default")]
    environment = {key: value for key, value in os.environ.items() if not key.startswith("KUBERNETES_")}
    for options, words in ((good[:1], "needs --kube-server"), (good[1:], "require --metastore kubernetes"),
                           ([*good, "--kube-server=http://127.0.0.1:1"], "requires https://"),
                           ([*good, "--kube-namespace=a/b"], "lower-case letters"),
                           ([*good, "--kube-token-file=/nonexistent"], "cannot read the token"),
                           ([*good, "--kube-ca=/nonexistent"], "--kube-ca: cannot read")):
        done = subprocess.run([harness.OXBOWD, *options], capture_output=True, text=True, timeout=LIMIT_S, env=environment, check=False)
        expect(done.returncode == 2 and words in done.stderr, f"{options}: {done.stderr}")


TESTS = [wrong_options_are_named, the_contract_is_kept, each_key_is_one_register_although_requests_are_throttled_repeated_or_not_answered,
         thousands_of_volumes_take_few_objects, a_list_has_all_pages, daemons_form_a_cluster_write_only_leases_when_idle_and_fail_over,
         sixteen_nodes_make_few_requests_for_a_change_each_and_when_idle,
         a_slow_api_server_that_also_throttles_fails_no_change_and_ends_no_heartbeat,
         nodes_of_0_5_0_are_upgraded_one_at_a_time_and_nobody_is_taken_for_dead,
         nodes_of_0_5_0_that_were_all_stopped_start_in_spite_of_their_leases,
         a_token_is_replaced_and_a_refusal_is_named, volumes_serve_while_the_api_server_is_frozen_and_nothing_fails_over_afterwards,
         a_daemon_stops_although_its_request_to_a_frozen_api_server_is_under_way,
         changes_arrive_although_watches_expire_and_throttling_is_named,
         volumes_are_recovered_when_the_objects_are_deleted_under_running_daemons,
         after_a_reinstall_a_volume_waits_for_all_replicas_that_were_in_sync,
         a_person_can_salvage_a_volume_whose_in_sync_replica_is_gone_for_good, a_damaged_head_is_named_and_not_overwritten,
         volumes_serve_while_the_api_server_is_dead_and_nothing_fails_over_afterwards]

if __name__ == "__main__":
    with audit.audited_apiserver() as (server, audit_log):
        sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
