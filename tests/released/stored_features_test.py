#!/usr/bin/python3
"""tests/released/stored_features_test.py FIXTURE.tar.xz: what a released version stored for its features opens whole.

The fixture is what three killed daemons left: encrypted volumes, a clone, labels, a group snapshot, a lease, a schedule, cluster
settings, a standby, and two backup targets in folders, one of them encrypted. Every volume, snapshot and backup must have the sha256
in manifest.json, every record must be as it was, and backups must continue.

From 0.3.0 on, record_features.py makes it, and says what else it holds. Its etcd is managed, and one node is behind.
From 0.4.0 on, it also has a trash, messages that wait, a write that only one replica has, and a fourth daemon that has lost its metastore.
From 0.5.0 on, it also has reverts to undo, a volume that was handed over, and one that was taken back.

Pools, targets and addresses are recorded as they were, so the test runs in mount and network namespaces of its own.
"""
import hashlib
import http.client
import http.server
import json
import pathlib
import ssl
import subprocess
import sys
import threading

import nbd

sys.dont_write_bytecode = True
from daemons import FIXED_ROOT as ROOT  # noqa: E402
from daemons import HOOK_PORT, Refused, Wrong, fixed_nodes, harness, holds, home_of, kill, lone_node, namespaces_enter  # noqa: E402
from daemons import need, scratch, settles, start, until  # noqa: E402

DECADE_S = 10 * 365 * 86400


class Hook(http.server.BaseHTTPRequestHandler):
    """The server of the fixture's channels. `got` has (path, authorization, event)."""
    got = []

    def do_POST(self):
        events = json.loads(self.rfile.read(int(self.headers["Content-Length"])))["events"]
        self.got.extend((self.path, self.headers["Authorization"], event) for event in events)
        self.send_response(200)
        self.end_headers()

    def log_message(self, *_):
        pass


def upgraded(record):
    """What an upgrade changes on purpose. No fixture has a trash that a person turned off."""
    for gone in ("has_automatic_minimum", "refuse_second_writer", "add_checksums", "add_checksums_after_s"):
        record.pop(gone, None)
    if record.get("trash_s") == 0:
        record |= {"trash_s": 86400, "has_trash": True}
    return record


def check_export(export, wanted):
    node = home_of(nodes, export.partition("@")[0])
    need(hashlib.sha256(until(lambda: node.read(export), f"read of {export}")).hexdigest() == wanted, f"{export} has other bytes")


def check_backup(backup, target, wanted):
    """Without a daemon."""
    key = ("--passphrase-file", f"{ROOT}/passphrase") if target == "sealed" else ()
    oxbow("backup", "export", backup, f"{ROOT}/image", "--force", "--from", f"{ROOT}/{target}", *key)
    need(hashlib.sha256(pathlib.Path(ROOT, "image").read_bytes()).hexdigest() == wanted, f"the backup {backup} has other bytes")


def check_damaged_backup(backup, target, wanted):
    """It names its skipped chunks, and gives the rest."""
    image = pathlib.Path(ROOT, "damaged-image")

    def refusal(*options):
        try:
            oxbow("backup", "export", backup, str(image), "--from", f"{ROOT}/{target}", *options)
        except Refused as why:
            return str(why)
        raise Wrong(f"the backup {backup} counts as whole")
    need("could not be read when it was backed up" in (said := refusal()), said)
    refusal("--skip-damaged")
    need(hashlib.sha256(image.read_bytes()).hexdigest() == wanted, f"the backup {backup} has other bytes")


def check_record(question, wanted, node=None):
    settles(lambda: holds((node or nodes[0]).ask(question), wanted, question), f"right answer to {question}")


def check_history(question, wanted):
    """It begins with what was stored."""
    def check():
        answer = nodes[0].ask(question)
        holds((answer["entries"] if isinstance(answer, dict) else answer)[:len(wanted)], wanted, question)
    settles(check, f"right answer to {question}")


def check_token(token, path, status, role=None):
    """On every node, with the cluster's CA."""
    def check(node):
        tls = ssl.create_default_context(cafile=f"{node.dir}/etcd/ca.pem")
        link = http.client.HTTPSConnection(node.host, 4422, timeout=60, context=tls)
        link.request("GET", path, headers={"Authorization": f"Bearer {token}"})
        answer = link.getresponse()
        holds([answer.status, json.load(answer).get("role")], [status, role], f"a token on {node.name}")
        link.close()
    for node in nodes:
        settles(lambda node=node: check(node), f"right answer to a token on {node.name}")


def check_delivery(channel, wanted):
    """The event arrives at the channel's URL, with its password."""
    bearer = "Bearer " + pathlib.Path(ROOT, "passphrase").read_text(encoding="ascii").strip()
    until(lambda: any((path, authorization) == (f"/{channel}", bearer) and wanted.items() <= event.items()
                      for path, authorization, event in Hook.got), f"delivery of {wanted} to {channel}")


def check_refusal(command, wanted):
    try:
        oxbow(*command.split())
    except Refused as why:
        need(wanted in str(why), str(why))
    else:
        raise Wrong(f"'{command}' is not refused")


def check_resynced(volume):
    """The replicas that were behind have got all that they lacked."""
    until(lambda: home_of(nodes, volume).is_whole(volume, 3), f"health of {volume}")
    differed_bytes = home_of(nodes, volume).scrub(volume)["differed_bytes"]
    need(differed_bytes == 0, f"the replicas of {volume} differ in {differed_bytes} bytes")


def check_trash(trash):
    def check_entries():
        listed = {entry["id"]: entry | {"pool_count": len(entry["pools"])} for entry in nodes[0].ask("/v1/trash")["entries"]}
        holds(listed, {entry["id"]: entry for entry in trash["entries"]}, "the trash")
    settles(check_entries, "right entries in the trash")
    for entry in trash["entries"]:
        oxbow("volume", "undelete", entry["id"], f"back-{entry['name']}")
    for export, wanted in trash["exports"].items():
        check_export(f"back-{export}", wanted)
    for entry_id, volume_id in trash["undeleted"].items():
        holds(nodes[0].api("POST", f"/v1/trash/{entry_id}/undelete", {})["id"], volume_id, "the volume of a repeated undelete")


def check_plan(node, wanted):
    """`wanted` has all steps for each name. Returns the plan."""
    plan = node.ask("/v1/restore-plan?target=sealed")
    holds({name: [step for step in plan["volumes"] if step["name"] == name] for name in wanted}, wanted, f"the plan of {node.name}")
    return plan


def check_lone(lone, plans):
    """A daemon that has lost its metastore has the copies in its data directory, and knows the cluster only from its target."""
    node = lone_node()
    # However new the fixture is, the next backup of its schedule is overdue by this clock.
    node.environment = {"LD_PRELOAD": f"{harness.BUILD}/tests/platform/libother_clock.so", "OXBOW_CLOCK_S": str(DECADE_S)}
    start(node)
    for question, wanted in lone["records"].items():
        check_record(question, wanted, node)
    node.oxbow("notify", "test", lone["channel"])
    check_delivery(lone["channel"], {"state": "test"})
    for lost in lone["missing"]:
        until(lambda lost=lost: any(problem["kind"] == "missing" and lost in problem["message"]
                                    for problem in node.ask("/v1/health/cluster")["backup_problems"]), f"report of the lost {lost}")

    node.oxbow("target", "add", "sealed", f"file://{ROOT}/sealed", "--read-only", "--passphrase-file", f"{ROOT}/passphrase")
    holds(check_plan(node, plans["elsewhere"])["schedules"], plans["schedules"], "the target's schedules")
    node.oxbow("pool", "create", node.image, "--name", node.pool, "--size", "16M")
    node.oxbow("backup", "restore", lone["overdue"], "waiting", "--target", "sealed", "--pool", node.pool, "--standby", "--wait")
    until(lambda: "backups have stopped" in (node.ask("volume show waiting")["restore"]["standby"]["behind"] or ""),
          "report of the overdue backup")
    kill(node)


if len(sys.argv) < 2:
    sys.exit(__doc__)
namespaces_enter()
try:
    folder = scratch()
    subprocess.run(["tar", "-C", folder, "--no-same-owner", "-xf", sys.argv[1]], check=True)
    nodes = fixed_nodes(folder)
    oxbow = nodes[0].oxbow
    manifest = json.loads(pathlib.Path(ROOT, "manifest.json").read_text(encoding="utf-8"), object_hook=upgraded)

    for name, (place, digest) in manifest["backups"].items():
        check_backup(name, place, digest)
    for name, (place, digest) in manifest.get("damaged_backups", {}).items():
        check_damaged_backup(name, place, digest)
    threading.Thread(target=http.server.ThreadingHTTPServer(("127.0.0.1", HOOK_PORT), Hook).serve_forever, daemon=True).start()
    if "lone" in manifest:
        check_lone(manifest["lone"], manifest["plans"])
    start(*nodes)
    for name, digest in manifest["exports"].items():
        check_export(name, digest)
    for name, answer in manifest["records"].items():
        check_record(name, answer)
    for name, entries in manifest.get("histories", {}).items():
        check_history(name, entries)
    for secret, its_role in manifest.get("tokens", {}).items():
        check_token(secret, "/v1/session", 200 if its_role else 401, its_role)  # without a role, it was revoked
    for secret, statuses in manifest.get("attach_tokens", {}).items():
        for name, its_status in statuses.items():
            check_token(secret, f"/v1/volumes/{name}", its_status)
    for name, queue in manifest.get("outboxes", {}).items():
        for queued in queue:
            check_delivery(name, queued)
    for name in manifest.get("resynced", ()):
        check_resynced(name)
    for request in manifest.get("repeats", ()):
        oxbow(*request.split())
    for request, reason in manifest.get("refusals", {}).items():
        check_refusal(request, reason)
    for request, (name, digest) in manifest.get("commands", {}).items():
        oxbow(*request.split())
        check_export(name, digest)
    if "plans" in manifest:
        check_plan(nodes[0], manifest["plans"]["here"])
    if "trash" in manifest:
        check_trash(manifest["trash"])
    for name in manifest.get("unconverted", ()):  # it was stored in format 3
        check_record(f"/v1/pools/{name}", {"format": {"version": 4}})
    for name, settings in manifest.get("restores", {}).items():
        oxbow("backup", "restore", name, name.replace("@", "-"), "--target", manifest["backups"][name][0], "--wait")
        check_record(f"volume show {name.replace('@', '-')}", settings)

    oxbow("volume", "promote", "follower", "--yes")
    check_export("follower", manifest["backups"]["plain@three"][1])
    oxbow("backup", "create", "secret", "four", "--target", "sealed", "--wait")
    for place in ("sealed", "open"):
        oxbow("backup", "verify", "--target", place)
    oxbow("backup", "restore", "secret@four", "again", "--target", "sealed", "--wait")
    check_export("again", manifest["exports"]["secret"])
except (Wrong, nbd.Error, OSError) as why:
    print(f"FAILED {why}")
    sys.exit(1)
print(f"{len(manifest['exports'])} volumes and snapshots, {len(manifest['backups'])} backups and all records open whole")
