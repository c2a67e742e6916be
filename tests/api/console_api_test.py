#!/usr/bin/python3
"""The daemon's side of the web console, without a browser: files, origins, login links, pages of volumes, history and the what-if.

    tests/api/console_api_test.py [NAME ...]      tests whose name contains one of these
"""
import concurrent.futures
import contextlib
import gzip
import http.client
import json
import os
import pathlib
import re
import shutil
import socket
import subprocess
import sys
import urllib.parse

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
import harness  # noqa: E402
from harness import MIB, Refused, expect, wait_until  # noqa: E402


@contextlib.contextmanager
def served():
    """A daemon, and a function that asks it over TCP and returns the status, the headers and the body."""
    port = harness.free_port()

    def ask(method, target, token=None, headers=()):
        connection = http.client.HTTPConnection("127.0.0.1", port, timeout=60)
        try:
            connection.request(method, target, None, {**dict(headers), **({"Authorization": f"Bearer {token}"} if token else {})})
            response = connection.getresponse()
            return response.status, response.headers, response.read()
        finally:
            connection.close()

    with harness.scratch_dir() as directory:
        with harness.running_daemon(directory, "--init-pool", f"{directory}/pool,{256 * MIB}", "--api", f"tcp:127.0.0.1:{port}") as daemon:
            yield daemon, ask, port


def the_files_need_no_token_and_come_with_a_strict_policy():
    with served() as (_, ask, _):
        status, headers, page = ask("GET", "/?from=somewhere")
        policy = headers["Content-Security-Policy"]
        expect(status == 200 and page.startswith(b"<!doctype html>"), f"{status} {page}")
        expect("default-src 'none'" in policy and "frame-ancestors 'none'" in policy and "unsafe" not in policy, policy)
        _, packed_headers, packed = ask("GET", "/", headers={"Accept-Encoding": "br, gzip"})
        expect(packed_headers["Content-Encoding"] == "gzip" and gzip.decompress(packed) == page, "the compressed page")
        expect(ask("GET", "/", headers={"If-None-Match": headers["ETag"]})[::2] == (304, b""), "a page that the browser has")
        for method, target in (("POST", "/"), ("GET", "/../tokens"), ("GET", "/console.js/../v1/volumes"), ("GET", "/v1/session")):
            expect(ask(method, target)[0] == 401, f"{method} {target} without a token")


def only_requests_of_the_consoles_own_origin_pass():
    with served() as (daemon, ask, port):
        token, own = daemon.oxbow("token", "create", "t", "--role", "read")["token"], f"http://127.0.0.1:{port}"
        for status, headers in ((200, {}), (200, {"Origin": own}),
                                (200, {"Origin": "https://proxy.test", "X-Forwarded-Host": "proxy.test"}),
                                (200, {"Origin": "https://proxy.test", "Sec-Fetch-Site": "same-origin"}),
                                (403, {"Origin": "https://proxy.test"}), (403, {"Origin": "null"}), (403, {"Origin": own + "0"}),
                                (403, {"Origin": "http://127.0.0.1"}), (403, {"Sec-Fetch-Site": "cross-site"}),
                                (403, {"Origin": own, "Sec-Fetch-Site": "same-site"})):
            expect(ask("GET", "/v1/volumes", token, headers)[0] == status, f"{headers} did not get {status}")


def a_link_logs_in_once_and_can_do_nothing_else():
    with served() as (daemon, ask, port):
        url, _, code = daemon.oxbow("ui", "--role", "read")["link"].partition("#login=")
        expect(url == f"http://127.0.0.1:{port}/", url)
        expect(ask("GET", "/v1/volumes", code)[0] == 403, "the code alone reads")
        with concurrent.futures.ThreadPoolExecutor(4) as pool:
            answers = list(pool.map(lambda _: ask("POST", "/v1/session", code), range(4)))
        tokens = [json.loads(body)["token"] for status, _, body in answers if status == 201]
        expect(len(tokens) == 1, f"four at once: {answers}")
        expect(ask("POST", "/v1/session", code)[0] == 401, "the link again")

        daemon.restart()
        expect(json.loads(ask("GET", "/v1/session", tokens[0])[2])["role"] == "read", "the session after a restart")
        for target in ("/v1/session", "/v1/login-links"):
            expect(ask("POST", target, tokens[0])[0] == 403, f"a read-only session renews itself through {target}")
        expect((ask("DELETE", "/v1/session", tokens[0])[0], ask("GET", "/v1/session", tokens[0])[0]) == (204, 401), "logging out")

        admin = daemon.oxbow("token", "create", "console-mine", "--role", "admin")["token"]
        expect((ask("DELETE", "/v1/session", admin)[0], ask("GET", "/v1/session", admin)[0]) == (204, 200), "an ordinary token was revoked")
        expect(daemon.oxbow("ui", "https://proxy.test/oxbow")["link"].startswith("https://proxy.test/oxbow/#login="), "a proxy's URL")
        expect(daemon.oxbow("ui", "proxy.test", check=False).returncode == 2, "a URL without a scheme")


def the_streams_links_and_sessions_of_a_token_end_with_it():
    with served() as (daemon, ask, port):
        def made(target, token, field):
            status, _, body = ask("POST", target, token)
            expect(status == 201, f"{target}: {body}")
            return json.loads(body)[field]

        def offspring(token):
            """A session from its link, a session from that one's link, and a link that is unused."""
            session = made("/v1/session", made("/v1/login-links", token, "code"), "token")
            return session, made("/v1/session", made("/v1/login-links", session, "code"), "token"), made("/v1/login-links", token, "code")
        other = offspring(daemon.oxbow("token", "create", "other", "--role", "admin")["token"])
        for ending in (("revoke", "ci"), ("create", "ci", "--role", "read")):
            token = daemon.oxbow("token", "create", "ci", "--role", "admin")["token"]
            earlier = offspring(token)[0]
            daemon.restart()
            *sessions, link = offspring(token)
            connection = http.client.HTTPConnection("127.0.0.1", port, timeout=60)
            connection.request("GET", "/v1/events/stream", None, {"Authorization": f"Bearer {token}"})
            stream = connection.getresponse()
            daemon.oxbow("token", *ending)
            daemon.api.volume_create(f"after-{ending[0]}", MIB)
            while line := stream.readline():
                expect(f"after-{ending[0]}".encode() not in line, f"the stream goes on after '{ending[0]}'")
            connection.close()
            statuses = [ask("GET", "/v1/session", session)[0] for session in (earlier, *sessions)] + [ask("POST", "/v1/session", link)[0]]
            expect(statuses == [401] * 4, f"after '{ending[0]}': {statuses}")
            expect([ask("GET", "/v1/session", session)[0] for session in other[:2]] == [200, 200], "another token's sessions have ended")

        brief = daemon.api.call("PUT", "/v1/tokens/brief", {"role": "admin", "expires_s": 300})
        expect(made("/v1/session", brief["token"], "expires") == brief["expires"], "a session outlives its token")


def the_history_adds_up_to_what_was_written():
    with served() as (daemon, _, _):
        busy, quiet = (daemon.api.volume_create(name, 64 * MIB)["id"] for name in ("busy", "quiet"))

        def written(query=""):
            return sum(daemon.api.call("GET", "/v1/history" + query)["write_bytes"])
        daemon.qemu_io("busy", f"write -P 1 0 {3 * MIB}")
        daemon.qemu_io("quiet", f"write -P 1 0 {MIB}")
        wait_until(lambda: written() == 4 * MIB, "history of both writes", every_s=0.2)
        daemon.qemu_io("busy", f"write -P 1 0 {2 * MIB}")
        wait_until(lambda: written() == 6 * MIB, "history of the third write", every_s=0.2)
        expect((written(f"?volume={busy}"), written(f"?volume={quiet}")) == (5 * MIB, MIB), "each volume's own")
        history = daemon.api.call("GET", "/v1/history")
        expect(len(history["read_ops"]) * history["interval_s"] == 3600 and len(history["pools"]) == 1, "an hour, and one pool")


def without_a_tcp_address_or_esbuild_that_is_said():
    with harness.scratch_dir() as directory:
        with harness.running_daemon(directory) as daemon:
            done = daemon.oxbow("ui", check=False)
            expect(done.returncode == 1 and "--api tcp:" in done.stderr, f"{done}")
        tree = pathlib.Path(directory, "tree")
        shutil.copytree(os.path.join(harness.ROOT, "console"), tree / "console", ignore=shutil.ignore_patterns("node_modules"))
        (tree / "scripts").mkdir()
        shutil.copy(os.path.join(harness.ROOT, "scripts", "console"), tree / "scripts")

        def embed(**environment):
            return subprocess.run([sys.executable, "scripts/console", "embed", "out.c", "out.d"], cwd=tree, env=environment,
                                  capture_output=True, text=True, check=False)
        done = embed(PATH="/nowhere")
        expect(done.returncode == 0 and "without the web console: esbuild" in done.stderr, f"{done}")
        subprocess.run(["gcc", "-fsyntax-only", "-I", os.path.join(harness.ROOT, "src"), tree / "out.c"], check=True)
        expect(embed(PATH="/nowhere", OXBOW_CONSOLE="required").returncode == 1, "a package was built without it")
        os.symlink(shutil.which("esbuild"), tree / "esbuild")
        (tree / "registry/preact/-").mkdir(parents=True)
        version = json.loads((tree / "console/package.json").read_text())["dependencies"]["preact"]
        for expected in ("could not be fetched", "does not have the checksum"):
            done = embed(PATH=str(tree), npm_config_registry=f"file://{tree}/registry")
            expect(done.returncode == 0 and expected in done.stderr, f"{done}")
            (tree / f"registry/preact/-/preact-{version}.tgz").write_bytes(b"another")
        shutil.copytree(f"{harness.ROOT}/console/node_modules/preact", tree / "console/node_modules/preact")
        done = embed(PATH=str(tree), OXBOW_CONSOLE="required")
        expect(done.returncode == 0 and '"/console.js"' in (tree / "out.c").read_text(), f"it does not build without Node.js: {done}")


def a_taken_port_does_not_keep_a_node_from_storing():
    with harness.scratch_dir() as directory, socket.create_server(("127.0.0.1", harness.free_port())) as other:
        with harness.running_daemon(directory, "--api", f"tcp:127.0.0.1:{other.getsockname()[1]}", "--api-optional") as daemon:
            def warnings():
                events = daemon.api.call("GET", "/v1/events")["events"]
                return [e for e in events if e["event"] == "api.listen_failed" and e["level"] == "warn"]
            expect(daemon.is_ready() and daemon.oxbow("ui", check=False).returncode == 1, "ready, without a console")
            wait_until(warnings, "the warning", every_s=0.2)
            other.close()
            wait_until(lambda: daemon.oxbow("ui", check=False).returncode == 0, "the console", every_s=0.2)


def pages_are_searched_and_sorted_over_all_nodes():
    with clusters.quick_cluster() as (_, nodes):
        first, _, last = nodes
        for i in range(7):
            nodes[i % 3].api.call("POST", "/v1/volumes", {"name": f"v{i}", "size_bytes": (8 - i) * MIB, "replicas": 2,
                                                          "labels": {"tier": "db" if i < 2 else "web"}})
        solo = last.api.volume_create("Solo", 64 * MIB, pool=last.pool)["id"]
        first.api.call("PUT", "/v1/volumes/v3/claim", {"claim": "shop/orders"})

        def page(**query):
            return first.api.call("GET", "/v1/volumes?" + urllib.parse.urlencode(query, quote_via=urllib.parse.quote))

        def names(**query):
            return " ".join(volume["name"] for volume in page(**query)["volumes"])
        wait_until(lambda: page(health="healthy")["total"] == 8, "eight healthy volumes", every_s=0.1)
        for wanted, query in (("Solo v0 v1", {"limit": 3}), ("v5 v6", {"offset": 6}), ("", {"offset": 2 ** 62}),
                              ("v6 v5", {"sort": "-name", "limit": 2}), ("Solo v0", {"sort": "-size", "limit": 2}),
                              ("v0 v3 v6 v1", {"sort": "node", "limit": 4}), ("Solo", {"search": "sOLO"}), ("v3", {"search": "shop/"}),
                              ("v1 v4", {"search": "n1"}), ("v1", {"search": " tier=db  n1\r\n"}), ("", {"search": "<b>%"}),
                              ("Solo", {"search": solo.upper()}), ("Solo", {"ids": f"{solo},{harness.new_id()}"}),
                              ("v0", {"selector": "tier=db", "limit": 1}), ("Solo", {"sort": "protection", "limit": 1})):
            expect(names(**query) == wanted, f"{query}: {names(**query)}")
        expect((page(limit=3)["total"], page(sort="protection")["unprotected"]) == (8, 1), "the counts")
        expect(all(v["mirror"]["serves"] for v in page(search="v")["volumes"]), "a volume was not described by its primary")
        plain = first.api.call("GET", "/v1/volumes")
        expect(list(plain) == ["volumes"] and len(plain["volumes"]) == 7, f"without parameters: {plain}")

        last.kill()
        wait_until(lambda: names(search="unavailable") == "Solo" == names(sort="health", limit=1), "the dead node's volume", every_s=0.1)
        expect(page(search="Solo")["volumes"][0]["health"] == "unavailable", "its health on the page")


def the_what_if_changes_nothing_and_comes_true():
    for event in ("drained", "lost"):
        with clusters.quick_cluster() as (_, nodes):
            first, _, last = nodes
            for name, replicas in (("one", 1), ("two", 2), ("three", 3)):
                clusters.placed_volume_make(last, replicas, name, locality="best-effort")
            last.api.volume_create("local", MIB, pool=last.pool)
            last.qemu_io("two", f"write -P 1 0 {16 * MIB}")

            def what_if(node=first):
                return node.oxbow("node", "drain", "n2", "--dry-run")

            def replicas_of(name, node=first):
                with contextlib.suppress(Refused):
                    volume = node.api.call("GET", f"/v1/volumes/{name}?all=true")
                    return volume["node"], {r["pool"] for r in volume["status"]["replicas"] if r["state"] == "in-sync"}
                return None, set()
            # Usage is recorded in steps of at least 8 MiB, and one may fall in the middle of the write.
            wait_until(lambda: 8 * MIB <= what_if()["lost"]["moved_bytes"] <= 16 * MIB and len(what_if()["lost"]["volumes"]) == 4,
                       "usage and the local volume in the records", every_s=0.2)
            predicted = {volume["name"]: volume for volume in what_if()[event]["volumes"]}
            outcomes = {"drained": ["stays", "moved", "moved", "stays"], "lost": ["unavailable", "unavailable", "rebuilt", "degraded"]}
            expect([predicted[name]["outcome"] for name in ("local", "one", "two", "three")] == outcomes[event], f"{predicted}")
            text = first.cli("node", "drain", "n2", "--dry-run").stdout
            said = re.search(r"If n2 is lost, about ([\d.]+) MiB would be copied\.", text)
            expect(said and 8 <= float(said[1]) <= 16 and "cannot leave (2):" in text, text)
            expect(all(node["duty"] == "serves" for node in first.api.nodes()), "the dry run drained it")
            new_pools = {pool.rpartition("/")[2] for pool in predicted["two"]["new_replicas"]}
            expect(new_pools == {"p0", "p1"} - replicas_of("two")[1], f"the new replica of {predicted['two']}")

            if event == "drained":
                first.oxbow("node", "drain", "n2")
            else:
                last.kill()
            wait_until(lambda: replicas_of("two")[1] == {"p0", "p1"}, "the predicted replicas", 60, every_s=0.1)
            expect(replicas_of("two")[0] == predicted["two"]["new_primary"], f"the primary of {predicted['two']}")
            expect(("p2" in replicas_of("three")[1]) == (event == "drained"), f"three has {replicas_of('three')}")
            if event == "drained":
                wait_until(lambda: replicas_of("one")[1] in ({"p0"}, {"p1"}), "the only replica's move", 60, every_s=0.1)


def the_what_if_counts_no_unfinished_replica_as_redundancy():
    with clusters.cluster(alive=True) as (_, (first, _, last)):
        clusters.volume_make(first, "p0,p1")
        first.oxbow("volume", "set", "db", "--replicas", "2")
        first.qemu_io("db", f"write -P 1 0 {16 * MIB}")
        first.oxbow("job", "throttle", "64K")
        first.oxbow("node", "drain", "n1")

        def predicted(event):
            return first.oxbow("node", "drain", "n1", "--dry-run")[event]["volumes"][0]

        def wait_role(role):
            wait_until(lambda: ("p2", role) in ((c["pool"], c["role"]) for c in clusters.mirror_of(first)["copies"]), f"p2 as {role}",
                       every_s=0.1)
        wait_role("joining")
        outcomes = [predicted(event)["outcome"] for event in ("lost", "drained")]
        expect(outcomes == ["rebuilt", "moved"], f"while it rebuilds: {outcomes}")

        last.kill()
        wait_role("absent")
        wait_until(lambda: predicted("lost")["outcome"] == "degraded", "the prediction that nothing replaces the replica", every_s=0.1)
        drained = predicted("drained")
        expect(drained["outcome"] == "stays" and "an offline one returns" in drained["reason"], f"{drained}")


def the_what_if_knows_of_missing_keys_and_unknown_usage():
    with harness.scratch_dir() as keys:
        key = pathlib.Path(keys, "master.key")
        key.touch(0o600)
        key.write_text(os.urandom(32).hex())

        def only_n2_has_the_key(directory, index):
            return clusters.quick_node(directory, index, ("--master-key-file", str(key)) if index == 2 else ())
        with clusters.cluster(only_n2_has_the_key, alive=True) as (_, nodes):
            first, _, last = nodes
            clusters.placed_volume_make(last, 2, "secret", master_key="default", locality="best-effort")
            clusters.placed_volume_make(first, 1, "far", locality="best-effort")
            first.api.call("PATCH", "/v1/volumes/far/wish", {"locality": "none"})
            first.oxbow("volume", "move", "far", "--to", "n1")

            def predicted(node, event, name):
                volumes = first.api.call("GET", f"/v1/nodes/{node}/what-if")[event]["volumes"]
                return next((volume for volume in volumes if volume["name"] == name), {})
            wait_until(lambda: clusters.members_of(last, "secret") in (["p0", "p2"], ["p1", "p2"]), "two replicas", every_s=0.1)
            for event, outcome in (("lost", "unavailable"), ("drained", "stays")):
                wait_until(lambda: "master key" in predicted("n2", event, "secret").get("reason", ""), f"the key's mention if {event}",
                           every_s=0.1)
                expect(predicted("n2", event, "secret")["outcome"] == outcome, f"{predicted('n2', event, 'secret')}")
            expect(predicted("n0", "drained", "far")["is_unmeasured"] and not predicted("n2", "drained", "secret")["is_unmeasured"],
                   "the usage")
            text = first.cli("node", "drain", "n0", "--dry-run").stdout
            expect("If n0 is drained, 1 volume of unknown usage would be copied." in text, text)

            last.kill()
            wait_until(lambda: (volume := first.api.call("GET", "/v1/volumes/secret?all=true"))["node"] != "n2" and
                       volume["health"] == "unavailable", "a new primary that cannot serve", every_s=0.1)


def the_what_if_names_the_backup_of_a_restored_volume_only_while_it_is_usable():
    with harness.scratch_dir() as directory, harness.running(harness.Daemon(directory)) as node:
        node.api.call("POST", "/v1/pools", {"name": "p", "path": f"{directory}/pool", "size_bytes": 64 * MIB})
        node.api.volume_create("db", MIB)
        node.qemu_io("db", "write 0 64k")
        node.oxbow("target", "add", "t", f"{directory}/backups", "--no-encrypt")
        node.oxbow("backup", "create", "db", "monday", "--wait")
        node.oxbow("backup", "restore", "db@monday", "full", "--wait")
        node.oxbow("backup", "restore", "db@monday", "instant", "--instant", "--wait")

        def lost():
            volumes = node.oxbow("node", "drain", node.api.nodes()[0]["id"], "--dry-run")["lost"]["volumes"]
            return {volume["name"]: volume for volume in volumes}
        before = wait_until(lambda: len(volumes := lost()) == 3 and volumes, "the volumes in the records")
        for name in ("full", "instant"):
            expect(before[name]["reason"].endswith("all that was written since it was restored from db@monday is lost") and
                   before[name]["last_backup"] == before["db"]["last_backup"], f"{before}")

        node.oxbow("backup", "create", "db", "tuesday", "--wait")
        node.oxbow("backup", "delete", "db@monday", "--yes")
        after = lost()["full"]
        expect(after["reason"].endswith("no usable backup of its own") and not after["last_backup"], f"{after}")


TESTS = [
    the_files_need_no_token_and_come_with_a_strict_policy,
    only_requests_of_the_consoles_own_origin_pass,
    a_link_logs_in_once_and_can_do_nothing_else,
    the_streams_links_and_sessions_of_a_token_end_with_it,
    the_history_adds_up_to_what_was_written,
    without_a_tcp_address_or_esbuild_that_is_said,
    a_taken_port_does_not_keep_a_node_from_storing,
    pages_are_searched_and_sorted_over_all_nodes,
    the_what_if_changes_nothing_and_comes_true,
    the_what_if_counts_no_unfinished_replica_as_redundancy,
    the_what_if_knows_of_missing_keys_and_unknown_usage,
    the_what_if_names_the_backup_of_a_restored_volume_only_while_it_is_usable,
]

if __name__ == "__main__":
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
