#!/usr/bin/python3
"""tests/released/stored_features_test.py FIXTURE.tar.xz: what a released version stored for its features opens whole.

The fixture is what three killed daemons left: encrypted volumes, a clone, labels, a group snapshot, a lease, a schedule, cluster
settings, a standby, and two backup targets in folders, one of them encrypted. Every volume, snapshot and backup must have the sha256
in manifest.json, every record must be as it was, and backups must continue.

Pools, targets and addresses are recorded as they were, so the test runs in mount and network namespaces of its own.
"""
import hashlib
import json
import os
import pathlib
import subprocess
import sys

import nbd

sys.dont_write_bytecode = True
from daemons import BIN, Node, Refused, Wrong, harness, holds, home_of, need, scratch, settles, start, until  # noqa: E402

ROOT = "/run/oxbow-fixture"


def oxbow(*words):
    done = subprocess.run([f"{BIN}/oxbow", "-s", nodes[0].socket, "-o", "json", *words], capture_output=True, text=True,
                          stdin=subprocess.DEVNULL, timeout=120, check=False)
    if done.returncode != 0:
        raise Refused(f"oxbow {' '.join(words)}: status {done.returncode}: {done.stderr.strip()}")
    return done.stdout


def check_export(export, wanted):
    volume = export.partition("@")[0]
    node = nodes[0] if volume == "local" else home_of(nodes, volume)
    need(hashlib.sha256(until(lambda: node.read(export), f"read of {export}")).hexdigest() == wanted, f"{export} has other bytes")


def check_backup(backup, target, wanted):
    """Without a daemon."""
    key = ("--passphrase-file", f"{ROOT}/passphrase") if target == "sealed" else ()
    oxbow("backup", "export", backup, f"{ROOT}/image", "--force", "--from", f"{ROOT}/{target}", *key)
    need(hashlib.sha256(pathlib.Path(ROOT, "image").read_bytes()).hexdigest() == wanted, f"the backup {backup} has other bytes")


def check_record(command, wanted):
    settles(lambda: holds(json.loads(oxbow(*command.split())), wanted, command), f"right answer to oxbow {command}")


if len(sys.argv) < 2:
    sys.exit(__doc__)
if sys.argv[1] != "--in-namespace":
    unshare = ["unshare", "--mount", "--net", *(["--map-root-user"] if os.geteuid() else [])]
    if subprocess.run([*unshare, "true"], check=False).returncode != 0:
        harness.skip("it needs mount and network namespaces")
    os.execvp("unshare", [*unshare, sys.executable, os.path.abspath(__file__), "--in-namespace", sys.argv[1]])
try:
    folder = scratch()
    subprocess.run(["tar", "-C", folder, "--no-same-owner", "-xf", sys.argv[2]], check=True)
    mounts = 'mount -t tmpfs none /run; mkdir "$1"; mount --bind "$0" "$1"; ip link set lo up'
    subprocess.run(["sh", "-ec", mounts, folder, ROOT], check=True)
    manifest = json.loads(pathlib.Path(ROOT, "manifest.json").read_text(encoding="utf-8"))
    nodes = [Node(ROOT, i, "--master-key-file", f"{ROOT}/master.key", "--fail-over", "600", folder=f"d{i}") for i in range(3)]
    for i, each in enumerate(nodes):
        each.host, each.port = f"127.0.13.{i + 1}", 4420

    for name, (place, digest) in manifest["backups"].items():
        check_backup(name, place, digest)
    start(*nodes)
    for name, digest in manifest["exports"].items():
        check_export(name, digest)
    for name, answer in manifest["records"].items():
        check_record(name, answer)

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
