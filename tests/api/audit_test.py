#!/usr/bin/python3
"""The audit trail, on real daemons.

tests/api/audit_test.py [NAME ...]      tests whose name contains one of these
"""

import concurrent.futures
import contextlib
import os
import pathlib
import pwd
import shutil
import sqlite3
import sys
import tarfile
import urllib.parse
import uuid

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
import harness  # noqa: E402
from api import any_node_test  # noqa: E402
from crc32c import crc32c  # noqa: E402
from harness import MIB, expect, wait_until  # noqa: E402

SECRET = "DHHC-1:00:ICcuNTxDSlFYX2ZtdHuCiZCXnqWss7rByM/W3eTr8vmMpzdS:"
USER = f"user {pwd.getpwuid(os.getuid()).pw_name}"


def trail(node, *words):
    """(the caller's first two words, the call) of each entry."""
    return [(" ".join(e["who"].replace(",", "").split()[:2]), e["what"]) for e in node.oxbow("audit", *words)["entries"]]


def kill_when_written(node):
    """A reply waits only a moment for its entry to be written, but a query waits for all before it."""
    trail(node, "--last", "1")
    node.kill()


def who_did_what_to_a_volume_is_found_after_a_rename_its_deletion_and_the_loss_of_nodes():
    with clusters.api_cluster() as (a, b, c):
        alice, bob = a.token("alice"), a.token("bob", "read")
        volume_id = clusters.placed_volume_make(a, 1, "payroll", locality="strict")
        a.api.volume_create("other", MIB)
        a.qemu_io("payroll", "write -P 1 0 64K")
        snapshot_id = a.oxbow("snapshot", "create", "payroll", "s")["id"]
        clusters.wait_known(b, "payroll")
        b.ask("PUT", f"/v1/volumes/payroll/hosts/{any_node_test.HOST}", alice, {"secret": SECRET})
        for offset in (0, 4096):
            a.request("GET", f"/v1/snapshots/{snapshot_id}/data?offset_bytes={offset}&length_bytes=4096", alice).read()
        b.request("GET", "/v1/snapshots/payroll@s/data?offset_bytes=0&length_bytes=4096", b.token("carol")).read()
        a.oxbow("volume", "export", "payroll", f"{a.directory}/image")
        b.ask("PUT", "/v1/attachments/payroll/n1", alice)
        b.ask("DELETE", "/v1/attachments/payroll/n1", alice)
        for is_new in (True, False):
            a.api.call("PUT", f"/v1/host/attachments/{volume_id}", {"is_attached": True, "is_new": is_new, "name": "payroll"})
        a.api.call("DELETE", f"/v1/host/attachments/{volume_id}")
        c.kill()
        a.oxbow("volume", "rename", "payroll", "wages")
        expect(a.ask("DELETE", f"/v1/volumes/{volume_id}", bob)[0] == 403, "a reader deletes")
        for _ in range(2):
            expect(a.ask("DELETE", f"/v1/volumes/{volume_id}", alice, headers={"Idempotency-Key": "k"})[0] == 204, "the deletion")
        kill_when_written(a)
        a.start()
        c.start()

        wanted = [
            (USER, "POST /v1/volumes name=payroll size_bytes=33554432 replicas=1"),
            (USER, "POST /v1/volumes/payroll/snapshots name=s"),
            ("token alice", f"PUT /v1/volumes/payroll/hosts/{any_node_test.HOST[:-28]}-xxxx-xxxx-xxxx-xxxxxxxxxxxx"),
            ("token alice", "GET /v1/snapshots/payroll@s/data"),
            ("token carol", "GET /v1/snapshots/payroll@s/data"),
            ("token alice", "PUT /v1/attachments/payroll/n1"),
            (USER, "PUT /v1/host/attachments/payroll is_attached=true name=payroll"),
            (USER, "PATCH /v1/volumes/payroll name=wages"),
            ("token bob", "DELETE /v1/volumes/wages"),
            ("token alice", "DELETE /v1/volumes/wages"),
        ]
        found = trail(c, "--about", "payroll")
        expect(all(found.count(entry) == 1 for entry in wanted), f"{[e for e in wanted if found.count(e) != 1]} in {found}")
        expect(any(what.startswith("POST /v1/exports volume=payroll") for _, what in found) and "other" not in str(found), f"{found}")
        expect(found == trail(b, "--about", "wages") == trail(a, "--about", volume_id), "by its later name, and by its id")
        expect(trail(b, "--who", "BOB") == wanted[-2:-1] and trail(b, "--last", "1") == wanted[-1:], "by the caller, and the last")
        expect(
            SECRET not in a.text("audit") and b.ask("POST", "/v1/audit-copies", alice, {"copy": {}})[0] == 403,
            "a secret, or a forged entry",
        )
        pages, before = [], 2**62
        while before:
            page = b.api.call("GET", f"/v1/audit?limit=3&before={before}")
            pages, before = pages + page["entries"], page["before"]
        expect(pages[::-1] == b.oxbow("audit")["entries"], "page by page")

        def has_copy(node, what="DELETE /v1/volumes/wages"):
            return any(f'"{what}","status":204'.encode() in path.read_bytes() for path in pathlib.Path(node.data_dir).glob("audit.db*"))

        wait_until(lambda: has_copy(b) and has_copy(c) and has_copy(c, "DELETE /v1/attachments/payroll/n1"), "the copies", every_s=0.05)
        for lost in (a, b):
            lost.kill()
            shutil.rmtree(lost.data_dir)
        expect(trail(c, "--about", "payroll") == found and "node n0 did not answer" in c.text("audit"), "after the loss of two nodes")


def the_trail_is_bounded_and_only_changes_push_out_changes():
    with harness.scratch_dir() as directory, harness.running(clusters.lone_node(directory, 0)) as node:
        reader, path = node.token("reader", "read"), pathlib.Path(node.data_dir, "audit.db")

        def stopped(*statement):
            kill_when_written(node)
            with contextlib.closing(sqlite3.connect(path)) as db, db:
                rows = db.execute(*statement).fetchall()
            node.start()
            return rows

        for kind, count in ((0, 99_999), (3, 20_000)):
            stopped(
                "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < ?2) "
                "INSERT INTO entries (node, id, kind, who, json) SELECT ?1, i, ?1, '', '{}' FROM n",
                (kind, count),
            )
        counts = "SELECT kind, count(*), min(id) FROM entries GROUP BY kind"
        for _ in range(5):
            expect(
                [node.ask("DELETE", "/v1/volumes/v", token)[0] for token in (None, "wrong.token", reader)] == [401, 401, 403],
                "the refusals",
            )
        expect(stopped(counts) == [(0, 100_000, 1), (3, 20_000, 6)], "after strangers and a reader")
        node.token("another")
        expect(stopped(counts) == [(0, 100_000, 2), (3, 20_000, 6)] and path.stat().st_mode & 0o077 == 0, "after a change")

        node.kill()
        path.write_bytes(b"rot" * 5000)
        path.with_name("audit.db-wal").unlink(missing_ok=True)
        node.start()
        node.token("third")
        expect(trail(node) == [(USER, "PUT /v1/tokens/third role=admin")] and "audit.damaged" in node.text("events"), "after damage")


def entries_name_the_maker_of_a_session_and_the_volume_and_hold_no_secret():
    with harness.scratch_dir() as directory, harness.running(clusters.lone_node(directory, 0)) as node:
        node.api.call("POST", "/v1/pools", {"name": "p", "path": f"{directory}/pool", "size_bytes": 256 * MIB})
        alice = node.token("alice")
        for first, maker in ((node.oxbow("ui")["code"], USER), (alice, "token alice")):
            session = node.ask("POST", "/v1/session", first)[1]["token"]
            node.ask("DELETE", "/v1/volumes/none", node.ask("POST", "/v1/session", session)[1]["token"])
            who = node.oxbow("audit", "--last", "1")["entries"][0]["who"]
            expect(who.startswith("token console-") and f", made by {maker}" in who, who)

        for target in (f"/v1/tokens/{alice}", f"/v1/volumes/{alice}", f"/v1/volumes/v/hosts/{urllib.parse.quote(SECRET, safe='')}"):
            node.ask("DELETE", target, alice)
        node.ask("PATCH", "/v1/sso", alice, {"issuer": "https://u:p/hunter2@id.invalid", "audience": "a", "roles": {"mine": "admin"}})
        said = node.text("audit") + node.text("-o", "json", "audit") + node.text("-o", "json", "events")
        expect(not [secret for secret in (alice[6:30], SECRET[10:30], "hunter2") if secret in said], said)
        expect("audience=a roles: mine=admin" in said, said)

        noisy, quiet = node.token("noisy", "read"), node.token("quiet", "read")
        for token in [noisy] * 40 + [quiet] * 3:
            node.ask("DELETE", "/v1/volumes/v", token)
        expect(len(trail(node, "--who", "quiet")) == 3, "one reader has hidden another's refusals")

        volume_id = node.api.volume_create("db", MIB)["id"]
        node.oxbow("snapshot", "create", "db", "empty")
        node.oxbow("volume", "export", "db@empty", f"{directory}/image")
        expect((USER, "GET /v1/snapshots/db@empty/data node=n0") in trail(node, "--about", "db"), "the export of an empty snapshot")
        node.oxbow("snapshot", "delete", "db@empty")
        node.api.call("POST", "/v1/snapshot-groups", {"name": "g", "volumes": ["db"]})
        node.api.call("DELETE", "/v1/snapshot-groups/g")
        node.oxbow("target", "add", "t", f"{directory}/target", "--no-encrypt")
        job_id = node.oxbow("backup", "create", "db", "b", "--wait")["id"]
        node.ask("DELETE", f"/v1/jobs/{job_id}", alice)
        node.api.volume_delete("db")
        node.api.call("DELETE", f"/v1/backups/{volume_id}@b")
        found = {what for _, what in trail(node, "--about", "db")}
        expect({"DELETE /v1/snapshot-groups/g", f"DELETE /v1/jobs/{job_id}", f"DELETE /v1/backups/{volume_id}@b"} <= found, f"{found}")


def pages_of_large_entries_are_shorter_and_miss_none():
    with harness.scratch_dir() as directory, harness.running(clusters.lone_node(directory, 0)) as node:
        token = node.token("t")
        for i in range(80):
            node.ask("PUT", f"/v1/freezes/f{i}", token, {"volumes": [f"{k:063}" for k in range(100)]})
        with concurrent.futures.ThreadPoolExecutor(8) as pool:
            pages = list(pool.map(lambda _: node.ask("GET", "/v1/audit?limit=1000", token)[1], range(8)))
        expect(all(0 < len(page["entries"]) < 80 and page["before"] for page in pages), "the bound on a page")
        expect(len(trail(node, "--who", "token t")) == 80, "page by page")


def the_cluster_learns_who_joined_and_left_and_its_entries_stay_behind():
    with clusters.lone_nodes_and_etcd() as (store, (a, b)):
        clusters.join_by_api(store, a, b)
        a.token("stays")

        def has_copy():
            return any(b"/v1/tokens/stays" in path.read_bytes() for path in pathlib.Path(b.data_dir).glob("audit.db*"))

        wait_until(has_copy, "the copy", every_s=0.05)
        b.oxbow("cluster", "leave", "--yes")
        found = [(e["node"], e["kind"], e["what"]) for e in a.oxbow("audit")["entries"]]
        expect({("n0", "change", "GET /v1/cluster/ticket"), ("n1", "change", "DELETE /v1/cluster")} <= set(found), f"{found}")
        expect({e["node"] for e in b.oxbow("audit")["entries"]} == {"n1"}, "the node that left has others' entries")


def every_refusal_has_an_entry_or_is_counted_also_over_a_restart():
    with harness.scratch_dir() as directory, harness.running(clusters.lone_node(directory, 0)) as node:
        def refusals(who):
            return [e.get("count", 1) for e in node.oxbow("audit", "--who", who)["entries"]]

        bob, eve = node.token("bob", "read"), node.token("eve", "read")
        for token, times in ((eve, 182), (bob, 1), (None, 5), ("wrong", 15)):
            for _ in range(times):
                expect(node.ask("DELETE", "/v1/volumes/db", token)[0] in (401, 403, 429), "it was not refused")
        node.stop()
        node.start()
        expect(sum(refusals("token eve")) == 182 and len(refusals("token eve")) < 30, f"{refusals('token eve')}")
        expect(refusals("token bob") == [1] and sum(refusals("without valid credentials")) == 20, f"{trail(node)}")
        warnings = node.text("events", "--level", "warn")
        expect("api.forbidden" in warnings and "api.change" not in warnings, warnings)


def only_those_who_may_reach_the_data_see_what_admits_a_host_and_a_forgotten_node_is_unlisted():
    with clusters.api_cluster() as (a, b, c):
        clusters.placed_volume_make(a, 1, "db", locality="strict")
        clusters.wait_known(b, "db")
        tag, host_id, node_id = uuid.uuid4().hex, str(uuid.uuid4()), c.api.call("GET", "/v1/host/paths")["node_id"]
        hosts = ["nqn.2026-01.com.example:web", f"nqn.2026-11.dev.oxbow:csi:{node_id}:{tag}",
                 f"nqn.2026-11.dev.oxbow:attach:{node_id}:00000000:nqn.2014-08.org.nvmexpress:uuid:{host_id}"]
        for host in hosts:
            a.oxbow("volume", "allow", "db", host, "--name-only")
        lease = a.api.call("POST", "/v1/volumes/db/lease", {"claim": str(uuid.uuid4())})["token"]

        def told(text):
            return [secret for secret in (tag, host_id[9:], lease[9:]) if secret in text]

        def seen(token, *paths):
            answers = [node.ask("GET", f"/v1/{path}", token) for node in (a, b) for path in paths]
            expect(all(status == 200 for status, _ in answers), f"{answers}")
            return told(str(answers))

        reader, operator = a.token("bob", "read"), a.token("alice", "operate")
        state = ("volumes?all=true", "volumes/db", "volumes/db/hosts", "volumes/db/lease")
        expect(len(seen(operator, *state)) == 3 and not seen(reader, *state), f"a reader sees {seen(reader, *state)}")
        kill_when_written(a)
        line = f'1 1 "level":"info","event":"old.line","message":"{hosts[1]}:lease:{lease}"'
        pathlib.Path(a.data_dir, "events.1").write_text(f"{crc32c(line.encode()):08x} {line}\n", encoding="ascii")
        a.start()
        wait_until(lambda: "old.line" in str(a.api.call("GET", "/v1/events")), "the event of an earlier release")
        expect(not seen(operator, "events", "events?all=true", "audit", "support") and not told(a.log_text()), "a record tells")
        a.cli("support", f"{a.directory}/bundle.tar.gz")
        with tarfile.open(f"{a.directory}/bundle.tar.gz") as bundle:
            expect(not [m.name for m in bundle if m.isfile() and told(str(bundle.extractfile(m).read()))], "the bundle tells")

        c.stop()
        wait_until(lambda: b.cli("node", "forget", c.name, status=None).returncode == 0, "the node's removal", every_s=0.3)
        wait_until(lambda: [h["nqn"] for h in a.api.call("GET", "/v1/volumes/db/hosts")["hosts"]] == hosts[:1], "a list without it")


TESTS = [
    every_refusal_has_an_entry_or_is_counted_also_over_a_restart,
    only_those_who_may_reach_the_data_see_what_admits_a_host_and_a_forgotten_node_is_unlisted,
    entries_name_the_maker_of_a_session_and_the_volume_and_hold_no_secret,
    pages_of_large_entries_are_shorter_and_miss_none,
    the_cluster_learns_who_joined_and_left_and_its_entries_stay_behind,
    who_did_what_to_a_volume_is_found_after_a_rename_its_deletion_and_the_loss_of_nodes,
    the_trail_is_bounded_and_only_changes_push_out_changes,
]

if __name__ == "__main__":
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
