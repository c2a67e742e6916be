#!/usr/bin/python3
"""Any node answers for the cluster: tokens, sessions, admin calls, jobs and events, on real daemons.

tests/api/any_node_test.py [NAME ...]      tests whose name contains one of these
"""

import concurrent.futures
import json
import os
import pathlib
import re
import subprocess
import sys

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
import harness  # noqa: E402
from harness import MIB, expect, wait_until  # noqa: E402

HOST = "nqn.2014-08.org.nvmexpress:uuid:11111111-2222-3333-4444-555555555555"


def messages(stream):
    """The fields of each server-sent event."""
    fields = {}
    while line := stream.readline().decode():
        key, _, value = line.rstrip("\n").partition(": ")
        if key:
            fields[key] = value
        elif "data" in fields:
            yield {**fields, "data": json.loads(fields["data"])}
            fields = {}


def created(events):
    return [
        (e["reported_by"], e["what"].rpartition(" ")[2])
        for e in events
        if e["event"] == "api.change" and e["what"].startswith("/v1/volumes:")
    ]


def tokens_links_and_sessions_work_on_the_next_node_at_once_and_end_on_all():
    with clusters.api_cluster() as nodes:
        a, b, c = nodes
        token = a.token("ci")
        namesakes = [node.token("prom", "read") for node in nodes]
        expect("created on other nodes stay valid" in a.text("token", "create", "prom", "--role", "read"), "no word of the others")
        expect([c.accepts(one) for one in namesakes] == [False, True, True], "one name on each node, and again on the first")
        expect(a.ask("DELETE", "/v1/tokens/prom", token)[0] == 204 and not any(map(c.accepts, namesakes)), "revoking them all")
        for _ in range(3):
            link = b.ask("POST", "/v1/login-links", token, {"role": "operate"})[1]["code"]
            with concurrent.futures.ThreadPoolExecutor(6) as pool:
                answers = list(pool.map(lambda node, code=link: node.ask("POST", "/v1/session", code), nodes * 2))
            sessions = [body["token"] for status, body in answers if status == 201]
            expect(len(sessions) == 1, f"one link on three nodes at once: {answers}")
            expect([n.ask("GET", "/v1/session", sessions[0])[1].get("role") for n in nodes] == ["operate"] * 3, "the session")
        gone = a.token("gone")
        c.kill()
        expect("node n2 did not confirm the revocation" in b.text("token", "revoke", "gone"), "a node that was not reached")
        expect(not a.accepts(gone), "a token that was revoked on another node")
        a.kill()
        expect(b.accepts(token) and b.accepts(sessions[0]), "they have ended with their node")
        c.start()
        wait_until(lambda: not c.accepts(gone), "the revocation on the node that was down", every_s=0.05)
        expect("gone" not in [t["name"] for t in c.oxbow("token", "list")["tokens"]] and not b.accepts(gone), "it has come back")

        streams = [c.request("GET", "/v1/events/stream" + query, sessions[0]) for query in ("", "?all=true")]
        b.oxbow("token", "revoke", "ci")
        c.api.volume_create("afterwards", MIB)
        expect(all(s.status == 200 and b"afterwards" not in s.read() for s in streams), "a stream goes on")
        expect(not any(n.accepts(t) for n in (b, c) for t in (token, sessions[0])), "the token or its session")


def tokens_follow_a_join_an_outage_a_restore_and_a_leave():
    with clusters.lone_nodes_and_etcd() as (store, (a, b)):

        def accepted(token):
            return [a.accepts(token), b.accepts(token)]

        def records():
            return store.ctl("get", "--prefix", "", "--keys-only").stdout.count("token/")

        namesakes = [a.token("ci"), b.token("ci", "read")]
        earlier = b.token("earlier", "operate")
        clusters.join_by_api(store, a, b)
        expect(accepted(b.token("join-0a1b2c3d")) == [True, True], "a token that was made right after joining")
        wait_until(
            lambda: all([t["role"] for t in n.oxbow("token", "list")["tokens"]] == ["admin", "read", "operate", "admin"] for n in (a, b)),
            "the tokens of both nodes",
            every_s=0.05,
        )
        expect([accepted(token) for token in namesakes] == [[True, True]] * 2, "two tokens of one name")
        brief = a.api.call("PUT", "/v1/tokens/brief", {"role": "read", "expires_s": 1})["token"]
        wait_until(lambda: "brief" not in b.text("token", "list"), "the token's expiry", every_s=0.3)
        expect(accepted(brief) == [False, False], "an expired token")
        expect(records() == 5 and "brief" in pathlib.Path(b.data_dir, "tokens").read_text(), "a wrong clock would have deleted it")
        cursor = b.api.call("GET", "/v1/events?all=true")["cursor"]

        snapshot = f"{a.directory}/snapshot"
        store.ctl("snapshot", "save", snapshot)
        later = a.token("later")
        b.oxbow("token", "revoke", "ci")
        store.members[0].kill()
        wait_until(lambda: a.api.call("GET", "/v1/stats")["metastore_is_away"], "the outage", every_s=0.1)
        during = a.token("during")
        session = b.ask("POST", "/v1/session", a.oxbow("ui")["code"])[1]["token"]
        expect([accepted(t) for t in (later, during, session)] == [[True, True]] * 3, "without the metastore")
        b.kill()
        expect(
            "other nodes accept it until" in a.text("token", "revoke", "during", status=1) and not a.accepts(during), "a partial revocation"
        )
        b.process = b.spawn()
        wait_until(lambda: b.accepts(later), "a token after a restart without the metastore", every_s=0.05)
        expect(b.ask("PUT", "/v1/tokens/heir", during, {"role": "admin"})[0] == 503, "a revoked token has made another")
        expect(len(b.api.call("GET", f"/v1/events?all=true&cursor={cursor}")["cursor"]) == len(cursor), "the cursor has lost a node")
        for words, status in ((("events",), 0), (("job", "list"), 1), (("job", "throttle", "none"), 0)):
            expect("has not read the metastore yet" in b.text(*words, status=status), f"{words} looks complete")
        expect(b.accepts(b.token("by-socket")), "the unix socket without the metastore")

        store.restore(snapshot)
        wait_until(
            lambda: store.ctl("get", "--prefix", "").stdout.count('"is_revoked":true') == 4, "the revocations in the restored etcd", 60, 0.3
        )
        wait_until(lambda: not b.accepts(during), "the revocation that it missed", 60, 0.1)
        expect([accepted(t) for t in (*namesakes, later)] == [[False, False], [False, False], [True, True]], "after the restore")

        b.wait_ready()
        b.oxbow("cluster", "leave", "--yes")
        own = b.token("own")
        expect((accepted(later), accepted(own)) == ([True, False], [False, True]), "after leaving")
        expect(b.accepts(earlier) and not b.accepts(namesakes[1]), "the tokens that it had before it joined")


def a_refused_join_keeps_the_tokens_and_forgotten_revocations_bring_none_back():
    with clusters.lone_nodes_and_etcd() as (store, (a, b)):
        own = b.token("own")
        a.oxbow("cluster", "init", store.endpoints, "--ca", store.pem, "--cert", store.pem, "--key", store.pem)
        ticket = a.api.call("GET", "/v1/cluster/ticket")
        b.oxbow("target", "add", "t", f"{b.directory}/backups", "--no-encrypt")
        expect(
            b.ask("PUT", "/v1/cluster", own, ticket)[0] == 409 and b.oxbow("token", "list")["tokens"] and b.accepts(own), "a refused join"
        )
        b.oxbow("target", "remove", "t", "--yes")
        b.api.call("PUT", "/v1/cluster", ticket)
        old = a.token("old")
        wait_until(
            lambda: (
                all(t.get("is_shared") for t in json.loads(pathlib.Path(b.data_dir, "tokens").read_text())["tokens"]) and b.accepts(old)
            ),
            "both tokens in the metastore",
            every_s=0.05,
        )
        b.kill()
        a.oxbow("token", "revoke", "old")
        a.kill()
        path = pathlib.Path(a.data_dir, "tokens")
        table = json.loads(path.read_text())
        [revoked] = [token for token in table["tokens"] if token.get("is_revoked")]
        table["tokens"] += [
            {**revoked, "digest": f"{i:064x}", "created_wall_ns": revoked["created_wall_ns"] + 1 + i, "is_shared": False}
            for i in range(2040)
        ]
        path.write_text(json.dumps(table))
        a.start()
        wait_until(
            lambda: (
                (keys := store.ctl("get", "--prefix", "", "--keys-only").stdout).count("token/") == 2002 and revoked["digest"] not in keys
            ),
            "2,000 revocations, one token and the note",
            60,
            0.5,
        )
        b.start()
        wait_until(lambda: [t["name"] for t in b.oxbow("token", "list")["tokens"]] == ["own"], "the end of the old token", every_s=0.1)
        expect([node.accepts(token) for token in (old, own) for node in (a, b)] == [False, False, True, True], "afterwards")


def admin_calls_and_pool_calls_work_on_any_node_with_the_callers_role():
    with clusters.api_cluster() as (a, b, c):
        admin, operator = a.token("root"), a.token("ops", "operate")
        clusters.placed_volume_make(b, 1, locality="strict")
        b.api.volume_create("solo", MIB, pool=b.pool)
        clusters.wait_known(a)
        statuses = [a.ask("PUT", f"/v1/volumes/db/hosts/{HOST}", token, {"name_only": True})[0] for token in (operator, admin)]
        expect(statuses == [403, 201], "allowing a host")
        a.oxbow("volume", "allow", "p1/solo", HOST, "--name-only")
        expect(b.oxbow("audit", "--about", "solo")["entries"][-1]["who"].endswith(" on n0, via another node"), "the caller's machine")
        expect([len(b.api.call("GET", f"/v1/volumes/{name}/hosts")["hosts"]) for name in ("db", "solo")] == [1, 1], "the allowed hosts")
        a.oxbow("volume", "disallow", "p1/solo", HOST, "--yes")
        a.oxbow("lease", "show", "p1/solo")
        a.oxbow("replica", "add", "p1/solo", "p0", "--wait")
        expect(clusters.members_of(b, "solo") == ["p0", "p1"], "the replicas of another node's local volume")

        path = f"{c.directory}/second"
        a.oxbow("pool", "create", path, "--name", "extra", "--size", "128M", "--node", "n2")
        expect(
            "name it with its node, as in n2/extra"
            in wait_until(
                lambda: "n2" in (said := a.text("pool", "grow", "extra", "--size", "192M", status=1)) and said,
                "the pool's record",
                every_s=0.05,
            ),
            "a bare name",
        )
        a.oxbow("pool", "grow", "n2/extra", "--size", "192M")
        expect(os.path.getsize(path) == 192 * MIB and a.oxbow("pool", "show", "extra")["path"] == path, "the grown pool")
        expect(a.oxbow("pool", "check", "extra")["problem_count"] == 0, "its check")
        a.oxbow("pool", "export", "n2/extra")
        expect(len(c.api.pools()) == 1, "the exported pool")
        a.oxbow("pool", "import", path, "--node", "n2")
        expect(len(c.api.pools()) == 2 and "absolute" in a.text("pool", "import", "second", "--node", "n2", status=2), "the imported pool")

        once = [node.ask("POST", "/v1/volumes/db/snapshots", admin, {"name": "s"}, {"Idempotency-Key": "k"}) for node in (a, b, c)]
        expect(once[0][0] == 201 and once == [once[0]] * 3, f"one key on three nodes: {once}")
        for old, new in (("db", "d1"), ("d1", "d2"), ("d2", "d3")):
            b.api.volume_rename(old, new)
            expect(a.ask("GET", f"/v1/snapshots/{new}@s", operator)[0] == 200, "a name that another node has just given")
        expect(a.ask("POST", "/v1/token-changes", admin, {"changes": {}})[0] == 403, "a client passes on tokens")
        a.oxbow("volume", "move", "solo", "--to", "n0")
        a.oxbow("volume", "rename", "solo", "moved")
        clusters.wait_known(b, "moved")
        expect("volume.created" in a.text("events", "--about", "moved"), "the events from before a move and a rename")
        c.kill()
        said = a.text("pool", "grow", "n2/p2", status=1)
        expect("node n2 is unreachable" in said, said)


def jobs_and_waits_cover_scrubs_and_every_replica_s_merge():
    with clusters.api_cluster() as (a, b, c):
        def jobs():
            return c.oxbow("job", "list", "--all-nodes")["jobs"]

        a.oxbow("volume", "create", "db", "--size", "4M", "--pools", "p0,p1")
        clusters.wait_healthy(a)
        a.qemu_io("db", "write -P 1 0 4M")
        a.oxbow("volume", "scrub", "db", "--limit", "4K")
        scrub, = jobs()
        expect((scrub["kind"], scrub["subject"]) == ("scrub", "db"), f"{scrub}")
        c.oxbow("job", "cancel", scrub["id"])
        wait_until(lambda: not jobs(), "the end of the scrub", every_s=0.1)

        a.oxbow("volume", "create", "other", "--size", "4M", "--pools", "p0,p1")
        clusters.wait_healthy(a, name="other")
        a.qemu_io("other", "write -P 1 0 4M")
        a.oxbow("cluster", "set", "--scrub-every", "1s", "--scrub-limit", "4K")
        scrub, = wait_until(lambda: c.oxbow("job", "list", "--all-nodes")["automatic_scrubs"], "an automatic scrub", 60, 0.2)
        expect(not jobs() and not a.api.jobs() and not c.text("-q", "job", "list"), "a script would wait for an automatic scrub")
        expect("automatic scrub of other" in c.text("job", "list"), "a person is not told of it")
        a.oxbow("cluster", "set", "--scrub-every", "never")
        c.oxbow("job", "cancel", scrub["id"])
        wait_until(lambda: not c.oxbow("job", "list", "--all-nodes")["automatic_scrubs"], "the end of the automatic scrub", every_s=0.1)
        a.oxbow("volume", "delete", "other", "--yes", "--purge")

        a.oxbow("snapshot", "create", "db", "s")
        a.qemu_io("db", "write -P 2 0 32K")
        b.oxbow("job", "throttle", "16K", "--node", "n1")
        a.oxbow("snapshot", "delete", "db@s", "--wait")
        expect(b.api.pools()[0]["layer_count"] == 1 and not jobs(), "--wait has ended before the slowest merge")


def jobs_and_throttles_cover_the_cluster():
    with clusters.api_cluster() as (a, b, c):
        clusters.placed_volume_make(a, 1, locality="strict")
        a.api.volume_create("solo", 8 * MIB, pool=a.pool)
        for name in ("db", "solo"):
            a.qemu_io(name, "write -P 1 0 8M")
        expect([r["bytes_per_s"] for r in b.oxbow("job", "throttle", "64K")["rates"]] == [65536] * 3, "the throttle of all nodes")
        b.oxbow("job", "throttle", "none", "--node", "n2")
        a.oxbow("volume", "set", "db", "--replicas", "2")
        a.api.snapshot_create("solo", "s")
        a.api.clone("solo@s", "twin", full_copy=True)

        def jobs():
            return {job["subject"]: job for job in c.oxbow("job", "list", "--all-nodes")["jobs"]}

        found = wait_until(lambda: len(now := jobs()) == 2 and now, "both jobs on another node", every_s=0.1)
        expect({name: job["node"] for name, job in found.items()} == {"db": "n0", "twin": "n0"}, f"{found}")
        expect(found["db"]["volume_id"] == a.api.volume("db")["id"] and found["db"]["replica"] in ("n1/p1", "n2/p2"), f"{found}")
        a.freeze()
        expect("may still be running on n0" in c.text("job", "watch", status=1), "watching all jobs of a frozen node")
        expect("cannot tell whether" in c.text("job", "watch", found["twin"]["id"], status=1), "watching one")
        a.thaw()
        wait_until(lambda: "twin" in jobs() and "db" in jobs() and clusters.all_are_alive((a, b, c)), "its return", every_s=0.1)
        table = c.text("job", "list")
        expect(table.count("64 KiB/s") == 4 and "on n2 is throttled" not in table and c.api.jobs() == [], table)
        expect(c.api.call("GET", f"/v1/jobs/{found['db']['id']}?all=true")["kind"] == "fill", "another node's job")
        expect("a rebuild cannot be cancelled" in c.text("job", "cancel", found["db"]["id"], status=1), "cancelling a rebuild")
        c.oxbow("job", "cancel", found["twin"]["id"])
        wait_until(lambda: "twin" not in jobs(), "the cancellation", every_s=0.1)
        c.oxbow("job", "throttle", "none")
        c.text("job", "watch")
        expect("db" not in jobs(), "'job watch' has ended before the rebuild")
        b.freeze()
        expect(
            "node n1 did not answer" in c.text("job", "list") and "node n1 is unreachable" in c.text("job", "throttle", "1M"),
            "a frozen node",
        )
        b.thaw()


def a_replicas_job_is_named_after_its_volume_only_with_all():
    with clusters.api_cluster() as (a, _, _):
        clusters.placed_volume_make(a, 1, locality="strict")
        a.oxbow("job", "throttle", "1")
        a.qemu_io("db", "write -P 1 0 8M")
        a.api.snapshot_create("db", "s")
        a.api.clone("db@s", "twin", full_copy=True)
        job = wait_until(a.api.jobs, "the flattening", every_s=0.05)[0]
        named = a.api.call("GET", f"/v1/jobs/{job['id']}?all=true")
        expect(a.api.volume("twin")["id"] in job["subject"] and named["subject"] == "twin", f"{job}, {named}")


def an_event_cursor_is_valid_on_every_node_and_misses_nothing():
    with clusters.api_cluster() as nodes:
        a, b, c = nodes
        token = a.token("reader", "read")
        wanted = [(nodes[i % 3].name, nodes[i % 3].api.volume_create(f"v{i}", MIB)["name"]) for i in range(6)]
        events, cursor = [], ""
        for turn in range(1000):
            page = nodes[turn % 3].ask("GET", f"/v1/events?all=true&limit=7&cursor={cursor}", token)[1]
            events, cursor = events + page["events"], page["cursor"]
            if not page["events"]:
                break
        expect(created(events) == wanted and len({(e["reported_by"], e["id"]) for e in events}) == len(events), f"{created(events)}")
        expect(len(a.api.call("GET", "/v1/events?all=true&last=5")["events"]) == 5, "the last five")
        expect(a.ask("GET", "/v1/events?all=true&cursor=17", token)[0] == 400, "a cursor that is none")
        expect(all("reported_by" not in e for e in a.api.call("GET", "/v1/events")["events"]), "the events of one node")
        about = a.text("events", "--about", "v1")
        expect(" n1 info " in about and "v2" not in about and " n2 " not in a.text("events", "--node", "n1"), about)

        def next_created(stream):
            return next((m["id"], created([m["data"]])[0]) for m in messages(stream) if "event" not in m and created([m["data"]]))

        with a.request("GET", f"/v1/events/stream?all=true&cursor={cursor}", token) as stream:
            b.api.volume_create("first", MIB)
            cursor, seen = next_created(stream)
            expect(seen == ("n1", "first"), f"{seen}")
        a.api.volume_create("second", MIB)
        a.stop()
        expect("node n0 did not answer" in b.text("events"), "a node that is down")
        with c.request("GET", "/v1/events/stream?all=true", token, headers={"Last-Event-ID": cursor}) as stream:
            expect(next(m["data"] for m in messages(stream) if "event" in m) == {"left_out": ["n0"]}, "the stream names that node")
            a.start()
            expect(next_created(stream)[1] == ("n0", "second"), "what it logged before it stopped")
        with subprocess.Popen(
            [harness.OXBOW, "-s", c.socket, "events", "--follow", "--about", "third"], stdout=subprocess.PIPE, text=True
        ) as follower:
            b.api.volume_create("third", MIB)
            line = follower.stdout.readline()
            follower.kill()
        expect(" n1 info " in line and "third" in line, line)


def a_new_name_is_known_at_once_on_the_socket_of_every_node():
    with clusters.api_cluster() as (a, b, c):
        volume_id = a.api.call("POST", "/v1/volumes", {"name": "v0", "size_bytes": MIB, "replicas": 2})["id"]
        for number in range(10):
            a.api.volume_rename(volume_id, f"v{number}")
            expect((b, c)[number % 2].api.volume(f"v{number}")["id"] == volume_id, "another volume")


def a_token_for_attaching_reaches_only_its_volumes_on_every_node():
    with clusters.api_cluster() as (a, b, c):
        own, other = (clusters.placed_volume_make(a, 2, name, size_bytes=MIB) for name in ("own", "other"))
        for name in ("own", "other"):
            clusters.wait_healthy(clusters.wait_primary((a, b, c), name), name=name)
        snapshot, others_snapshot = (a.api.snapshot_create(name, "s")["id"] for name in ("own", "other"))
        for wrong in ({"role": "attach"}, {"role": "operate", "volumes": ["own"]}, {"role": "attach", "volumes": ["own"] * 33}):
            expect(c.ask("PUT", "/v1/tokens/web", a.token("root"), wrong)[0] == 400, f"{wrong} was taken")
        expect("not found" in c.text("token", "create", "web", "--role", "attach", "--volume", "none", status=1), "no such volume")
        token = c.oxbow("token", "create", "web", "--role", "attach", "--volume", "own")["token"]
        expect(own in b.text("token", "list"), "the list lacks its volumes")
        c.cli("token", "create", "pair", "--role", "attach", "--volume", "own,other")
        expect(any(line.startswith("pair ") and own in line and other in line for line in b.text("token", "list").splitlines()),
               "a token's volumes are not in its row")

        claim = {"claim": harness.new_id()}
        for node in (a, b, c):
            for status, method, target, body in (
                (200, "GET", "/v1/volumes/own", None), (200, "GET", "/v1/snapshots/own@s", None),
                (200, "GET", f"/v1/host/paths?volume={own}", None), (404, "GET", f"/v1/snapshots/own@{others_snapshot}", None),
                (403, "GET", "/v1/volumes/own@s%2Fother", None),
                (200, "POST", f"/v1/volumes/{own}/lease", claim), (204, "POST", f"/v1/volumes/{own}/lease/release", claim),
                (403, "POST", "/v1/volumes/own/lease", claim), (403, "POST", f"/v1/volumes/{own}/lease", {**claim, "node": "n0"}),
                (403, "POST", f"/v1/volumes/{own}/lease/release", {"node": "n0"}), (403, "GET", f"/v1/host/paths?volume={other}", None),
                (403, "GET", "/v1/volumes/none", None), (403, "GET", f"/v1/snapshots/{others_snapshot}", None),
            ):
                expect(node.ask(method, target, token, body)[0] == status, f"{node.name}: {method} {target} {body} is not {status}")
        expect(clusters.wait_primary((a, b, c), "own").ask("GET", f"/v1/snapshots/{snapshot}", token)[0] == 200, "its snapshot by id")

        def let_in(volume):
            """Every route is tried, with a body that none takes."""
            return {f"{method} {path}" for method, path in routes
                    if b.ask(method, re.sub(r"{\w+}", volume, path), token, None if method == "GET" else {"none": 1})[0] != 403}
        routes = json.loads(subprocess.run([harness.OXBOWD, "--routes"], capture_output=True, check=True).stdout)
        routes = [(route["method"], route["path"]) for route in routes if route["role"] != "nobody"]
        expect(let_in(other) == {"GET /v1/host/paths"}, f"for another volume: {let_in(other)}")
        changes = {route.rpartition("}")[2] for route in let_in(own) if not route.startswith("GET")}
        expect(changes == {"/lease", "/lease/release", "/attached", "/detached"} and len(let_in(own)) == 10, f"{let_in(own)}")

        a.api.volume_rename("own", "renamed")
        a.api.volume_rename("other", "own")
        b.restart()
        wait_until(lambda: b.ask("GET", "/v1/volumes/renamed", token)[0] == 200, "the token after a restart")
        expect(b.ask("GET", "/v1/volumes/own", token)[0] == 403, "it has followed the name")
        a.oxbow("token", "revoke", "web")
        expect([node.ask("GET", "/v1/volumes/renamed", token)[0] for node in (a, b, c)] == [401] * 3, "after its revocation")


def errors_that_programs_decide_by_have_a_reason():
    with clusters.api_cluster() as (a, b, c):
        token, occupied = a.token("root"), pathlib.Path(a.directory, "occupied")
        occupied.write_bytes(b"LUKS\xba\xbe\0\1".ljust(64 * MIB, b"\0"))
        b.api.volume_create("solo", MIB, pool=b.pool)
        for reason, method, target, body in (
            ("NoSuchRoute", "GET", "/v1/none", None), ("UnknownField", "GET", "/v1/nodes?none=1", None),
            ("PoolNotFound", "GET", "/v1/pools/none", None), ("LocalVolumeElsewhere", "GET", "/v1/volumes/solo", None),
            ("PoolFileNeedsSize", "POST", "/v1/pools", {"name": "x", "path": f"{a.directory}/new"}),
            ("DiskOccupied", "POST", "/v1/pools", {"name": "x", "path": str(occupied)}),
        ):
            error = a.ask(method, target, token, body)[1]
            expect(error.get("reason") == reason, f"{method} {target}: {error}")
        target = {"url": f"file://{a.directory}/target"}
        expect(a.ask("POST", "/v1/targets", token, {**target, "name": "one", "passphrase": "horse"})[0] == 201, "no target")
        error = a.ask("POST", "/v1/targets", token, {**target, "name": "two", "passphrase": "zebra", "is_read_only": True})[1]
        expect(error.get("reason") == "PassphraseWrong" and not error["hint"], f"{error}")
        c.kill()
        error = a.ask("GET", f"/v1/jobs/{harness.new_id()}?all=true", token)[1]
        expect(error.get("left_out") == ["n2"], f"{error}")


TESTS = [
    a_token_for_attaching_reaches_only_its_volumes_on_every_node,
    errors_that_programs_decide_by_have_a_reason,
    a_new_name_is_known_at_once_on_the_socket_of_every_node,
    tokens_links_and_sessions_work_on_the_next_node_at_once_and_end_on_all,
    tokens_follow_a_join_an_outage_a_restore_and_a_leave,
    a_refused_join_keeps_the_tokens_and_forgotten_revocations_bring_none_back,
    admin_calls_and_pool_calls_work_on_any_node_with_the_callers_role,
    jobs_and_throttles_cover_the_cluster,
    jobs_and_waits_cover_scrubs_and_every_replica_s_merge,
    a_replicas_job_is_named_after_its_volume_only_with_all,
    an_event_cursor_is_valid_on_every_node_and_misses_nothing,
]

if __name__ == "__main__":
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
