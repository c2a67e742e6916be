#!/usr/bin/python3
"""tests/released/restored_records_test.py FIXTURE.tar.xz: an old release's metastore is migrated, also when it comes back.

The fixture is a features-sqlite.tar.xz of 0.3.0 or 0.4.0. Its records are put into an etcd, of which a snapshot is taken. Its nodes then
start with the new programs, and later that snapshot is restored under them, with the old heartbeats. Both times the records must be stored
in the current form, and the volumes must read whole.
"""
import base64
import contextlib
import hashlib
import json
import pathlib
import sqlite3
import subprocess
import sys

import nbd

sys.dont_write_bytecode = True
from daemons import FIXED_ROOT as ROOT  # noqa: E402
from daemons import Wrong, fixed_nodes, holds, home_of, kill, namespaces_enter, need, scratch, settles, start, until  # noqa: E402
from etcd import etcd_running  # noqa: E402

PREFIX = "oxbow/"
OLD_MEMBERS = {"first_placement", "origin_stamp", "volumes_stamp", "is_as_created"}
HEARTBEAT_S = 5


def encoded(data):
    return base64.b64encode(data).decode()


def old_records_put():
    with contextlib.closing(sqlite3.connect(f"{ROOT}/metastore.db")) as database:
        latest = {key: (value, lease) for key, value, lease in database.execute("SELECT key, value, lease FROM version ORDER BY revision")}
    for key, (value, lease) in sorted(latest.items(), key=lambda item: item[1][1]):
        if value is None:
            continue
        if lease:
            with contextlib.suppress(subprocess.CalledProcessError):  # the leader's key has the lease of its heartbeat
                etcd.post("/v3/lease/grant", json.dumps({"ID": str(lease), "TTL": HEARTBEAT_S}))
        etcd.post("/v3/kv/put", json.dumps({"key": encoded((PREFIX + key).encode()), "value": encoded(value), "lease": str(lease)}))


def stored(*kinds):
    listed = json.loads(etcd.ctl("get", "--prefix", PREFIX, "-w", "json").stdout)["kvs"]
    values = {base64.b64decode(entry["key"]).decode().removeprefix(PREFIX): entry.get("value") for entry in listed}
    return {key: json.loads(base64.b64decode(value)) for key, value in values.items() if key.startswith(kinds)}


def check_stored():
    for key, record in stored("volume/", "group/", "schedule/", "target/").items():
        need(not OLD_MEMBERS & set(record), f"{key} has an old form: {record}")
    holds(stored("schedule/")["schedule/nightly"], {"verify_percent": 3, "verifies_daily": True}, "the schedule")
    need(all(node["release"] > old_release for node in stored("node/").values()), "a node's record names the old release")


def check_all(when):
    settles(check_stored, f"migration {when}")
    for export, wanted in manifest["exports"].items():
        data = until(lambda export=export: home_of(nodes, export.partition("@")[0]).read(export), f"read of {export} {when}")
        need(hashlib.sha256(data).hexdigest() == wanted, f"{export} has other bytes {when}")
    if has_compared_crcs:
        requested_ms = min(pool.get("scrub_request_ms", 0) for pool in stored("pool/").values())
        need(requested_ms, f"a pool has not asked for a scrub {when}")
        for name in ("plain", "secret"):
            key = "scrub/" + nodes[0].api("GET", f"/v1/volumes/{name}")["id"]
            until(lambda key=key: stored("scrub/").get(key, {}).get("request_ms", 0) >= requested_ms, f"scrub of {name} {when}", 120)


if len(sys.argv) != 2:
    sys.exit(__doc__)
namespaces_enter()
try:
    folder = scratch()
    subprocess.run(["tar", "-C", folder, "--no-same-owner", "-xf", sys.argv[1]], check=True)
    nodes = fixed_nodes(folder)
    manifest = json.loads(pathlib.Path(ROOT, "manifest.json").read_text(encoding="utf-8"))
    with etcd_running(1) as etcd:
        old_records_put()
        etcd.ctl("snapshot", "save", f"{etcd.folder}/snapshot")
        old_release = max(node["release"] for node in stored("node/").values())
        has_compared_crcs = old_release == 2  # 0.3.0
        need("verifies_daily" not in stored("schedule/")["schedule/nightly"], "the fixture has no old form")
        for member in nodes:
            member.metastore = "etcd:" + etcd.endpoints
            member.options += etcd.daemon_options[2:]
        start(*nodes)
        check_all("at the first start")

        nodes[0].oxbow("pool", "tag", "p0", "later")
        etcd.restore(f"{etcd.folder}/snapshot")
        need(not any("later" in pool["tags"] for pool in stored("pool/").values()), "the snapshot was not restored")
        check_all("after the restore")
        need(all(member.runs() for member in nodes), "a daemon has ended")
        kill(*nodes)
except (Wrong, nbd.Error, OSError) as why:
    print(f"FAILED {why}")
    sys.exit(1)
print(f"the records were migrated twice, and {len(manifest['exports'])} volumes and snapshots read whole")
