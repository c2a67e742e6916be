#!/usr/bin/python3
"""tests/released/stored_features_test.py FIXTURE.tar.xz: what a released version stored for its features opens whole.

The fixture is what three killed daemons left: encrypted volumes, a clone, labels, a group snapshot, a lease, a schedule, cluster
settings, a standby, and two backup targets in folders, one of them encrypted. Every volume, snapshot and backup must have the sha256
in manifest.json, every record must be as it was, and backups must continue.

From 0.3.0 on, record_features.py makes it, and says what else it holds. Its etcd is managed, and one node is behind.

Pools, targets and addresses are recorded as they were, so the test runs in mount and network namespaces of its own.
"""
import hashlib
import http.client
import json
import pathlib
import ssl
import subprocess
import sys

import nbd

sys.dont_write_bytecode = True
from daemons import FIXED_ROOT as ROOT  # noqa: E402
from daemons import Refused, Wrong, fixed_nodes, holds, home_of, namespaces_enter, need, scratch, settles, start, until  # noqa: E402


def check_export(export, wanted):
    volume = export.partition("@")[0]
    node = nodes[0] if volume == "local" else home_of(nodes, volume)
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


def check_record(question, wanted):
    settles(lambda: holds(nodes[0].ask(question), wanted, question), f"right answer to {question}")


def check_history(question, wanted):
    """It begins with what was stored."""
    def check():
        answer = nodes[0].ask(question)
        holds((answer["entries"] if isinstance(answer, dict) else answer)[:len(wanted)], wanted, question)
    settles(check, f"right answer to {question}")


def check_token(token, role):
    """On every node, with the cluster's CA. Without a role, it was revoked."""
    def check(node):
        tls = ssl.create_default_context(cafile=f"{node.dir}/etcd/ca.pem")
        link = http.client.HTTPSConnection(node.host, 4422, timeout=60, context=tls)
        link.request("GET", "/v1/session", headers={"Authorization": f"Bearer {token}"})
        answer = link.getresponse()
        holds([answer.status, json.load(answer).get("role")], [200 if role else 401, role], f"a token on {node.name}")
        link.close()
    for node in nodes:
        settles(lambda node=node: check(node), f"right answer to a token on {node.name}")


if len(sys.argv) < 2:
    sys.exit(__doc__)
namespaces_enter()
try:
    folder = scratch()
    subprocess.run(["tar", "-C", folder, "--no-same-owner", "-xf", sys.argv[1]], check=True)
    nodes = fixed_nodes(folder)
    oxbow = nodes[0].oxbow
    manifest = json.loads(pathlib.Path(ROOT, "manifest.json").read_text(encoding="utf-8"))

    for name, (place, digest) in manifest["backups"].items():
        check_backup(name, place, digest)
    for name, (place, digest) in manifest.get("damaged_backups", {}).items():
        check_damaged_backup(name, place, digest)
    start(*nodes)
    for name, digest in manifest["exports"].items():
        check_export(name, digest)
    for name, answer in manifest["records"].items():
        check_record(name, answer)
    for name, entries in manifest.get("histories", {}).items():
        check_history(name, entries)
    for secret, its_role in manifest.get("tokens", {}).items():
        check_token(secret, its_role)
    for name, settings in manifest.get("restores", {}).items():
        oxbow("backup", "restore", name, name.replace("@", "-"), "--target", manifest["backups"][name][0], "--wait")
        check_record(f"volume show {name.replace('@', '-')}", settings)

    oxbow("volume", "promote", "follower")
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
