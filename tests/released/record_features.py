#!/usr/bin/python3
"""tests/released/record_features.py FIXTURE.tar.xz: record what this build stores, for stored_features_test.py. Run it once for a release.

Three daemons with a managed etcd use each feature that stores something, and are killed. What they answered until then is the manifest.
A fourth daemon, in no cluster, is stored without its metastore.
Add a release's new formats to SESSION and RECORDS first. Needs root, etcd, MinIO and the provider in tests/oidc.
"""
import hashlib
import json
import mmap
import os
import pathlib
import signal
import subprocess
import sys
import uuid
from typing import Any

import nbd

sys.dont_write_bytecode = True
from daemons import FIXED_ROOT, HOOK_PORT, Node, fixed_nodes, home_of, kill, lone_node, namespaces_enter, scratch, start, until  # noqa: E402
from api.sso_test import provider_running  # noqa: E402
from backup import s3_server  # noqa: E402
from backup.immutable_test import locking_bucket  # noqa: E402
from encryption import NEW, OLD  # noqa: E402

ROOT = pathlib.Path(FIXED_ROOT)
CHUNK_BYTES = 64 * 1024
HOST = "nqn.2026-01.com.example:"
HOOK = f"http://127.0.0.1:{HOOK_PORT}"
WRITTEN = ("secret", "plain", "local")
# Requests that are repeated with their ids.
REPEATS = ("snapshot create-group together secret plain --id 00000000-0000-4000-8000-000000000001",
           "volume clone secret@together twin --id 00000000-0000-4000-8000-000000000002")
# Its last word is left out, for a repeat that asks for something else.
TORN = "volume create torn --size 2M --id 00000000-0000-4000-8000-000000000003 --replicas"
RENAMED = "volume create called --size 1M --replicas 3 --id 00000000-0000-4000-8000-000000000004"
# WRITE writes to the volumes that it names, or else to WRITTEN.
SESSION = f"""volume create automatic --size 2M
cluster set --rebalance off --scrub-every never --default-replicas 2 --background-share 30 --max-rebuilds 5
volume create secret --size 2M --replicas 3 --encrypt --min-in-sync 2 --quorum majority --label tier=gold --iops 5000
volume create plain --size 2M --replicas 3 --quorum metastore
volume create leased --size 2M --replicas 3
volume create local --size 2M --pool p0 --encrypt
target add sealed file://{ROOT}/sealed --passphrase-file {ROOT}/first-passphrase
target add open file://{ROOT}/open --single-writer
WRITE
{REPEATS[0]}
{REPEATS[1]}
backup create secret one --target sealed --wait
backup create local one --target sealed --wait
target update sealed --new-passphrase-file {ROOT}/passphrase
WRITE
backup create secret three --target sealed --wait
backup create plain three --target open --wait
backup restore plain follower --target open --standby --wait
schedule create nightly --cron @yearly --backup sealed --label tier=gold --keep-daily 7 --verify 5%
schedule pause nightly
volume allow plain {HOST}web --generate-secret
volume allow plain {HOST}db --generate-tls-key
volume move plain --to n1
{TORN} 3
volume create mounted --size 2M --replicas 3
volume create binned --size 2M --replicas 3 --encrypt --label tier=tin
volume create reaped --size 2M --replicas 3
volume create reverted --size 2M --replicas 3
volume create undeleted --size 2M --replicas 3
volume create left --size 1M --pool p0
volume create right --size 1M --pool p0
volume create gone --size 1M --pool p0
volume create lost --size 1M --pool p0
volume create reborn --size 1M --pool p0
pool create {ROOT}/old.img --name old --size 16M
volume create aged --size 1M --pool old
WRITE automatic binned reaped reverted aged left right
snapshot create binned kept
snapshot create reverted kept
WRITE binned reverted
volume protect automatic
snapshot cap automatic --count 9
schedule create pair --cron @yearly --backup sealed --group --volume left --volume right
schedule run pair --wait
backup create automatic one --target sealed --wait
backup create gone one --target sealed --wait
backup create lost one --target sealed --wait
backup create reborn one --target sealed --wait
backup restore lost heir --target sealed --pool p0 --wait
volume delete gone lost reborn --purge --yes
backup restore reborn reborn --target sealed --pool p0 --wait
backup create reborn two --target sealed --wait
schedule run pair --wait
schedule pause pair
target add sites file://{ROOT}/sites
volume create taken --size 1M --replicas 3
volume create handed --size 1M --replicas 3
{RENAMED}
volume rename called undone
volume create undone-local --size 1M --pool p0
WRITE taken handed undone undone-local
snapshot create-group before undone taken
snapshot create undone-local before
WRITE undone undone-local
schedule create often --cron @yearly --backup sites --label tier=none --every 1h --keep-points 3d
notify add urgent {HOOK}/urgent --urgent-only --console-url https://oxbow.example.com
notify update urgent --silence 30d
volume scrub taken --wait
volume import {ROOT}/passphrase imported --replicas 3"""
LONE_SESSION = f"""cluster set --default-replicas auto --trash-for 2d
target add forgotten file://{ROOT}/forgotten
schedule create forgotten --cron @yearly --snapshot --all-volumes
notify add lone {HOOK}/lone --delay 1d --password-file {ROOT}/passphrase"""
# For each question, the members of the answer that must stay as they are.
RECORDS = {
    "cluster settings": "rebalance scrub_interval_s default_replicas node_count background_share_percent rebuilds_max pool_format trash_s "
                        "refuse_second_writer",
    "/v1/cluster": "id name metastore",
    "volume show secret": "id size_bytes labels limits encryption mirror.min_in_sync mirror.quorum",
    "volume show plain": "id size_bytes mirror.pinned_to mirror.quorum_setting",
    "volume show leased": "id mirror.quorum",
    "/v1/volumes/plain/hosts": "hosts",
    "/v1/volumes/secret/hosts": "hosts",
    "/v1/volumes/twin/share": "file_system_bytes clients",
    "lease show leased": "holders incoming",
    "schedule show nightly": "id cron keep_daily verify_percent is_paused",
    "/v1/snapshot-groups/together": "id name state created snapshots",
    "target show sealed": "id url is_encrypted master_key_id",
    "target show open": "id url is_single_writer",
    "target show locked": "id url has_credentials master_key_id immutable_s locked_until",
    "backup show secret@three --target sealed": "id labels created",
    "sso show": "issuer client_id has_client_secret roles scopes",
    "volume show automatic": "id labels mirror.wish mirror.min_in_sync",
    "volume show mounted": "id broken_mount",
    "lease show mounted": "holders exclusive_generation cut_off cut_off_hosts",
    "schedule show pair": "id is_group",
    "schedule show often": "id every_s keep_points_s",
    "notify show urgent": "name urgent_only console_url",
}
HISTORIES = ("audit --about secret", "events --about secret")


def run(*command: str) -> str:
    return subprocess.run(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True, check=True).stdout


def put(name: str, text: str) -> None:
    (ROOT / name).touch(0o600)
    (ROOT / name).write_text(text + "\n", encoding="ascii")


def etcdctl(node: Node, *words: str) -> str:
    etcd = f"{node.dir}/etcd"
    pem = f"{etcd}/node.pem"
    return run("etcdctl", f"--endpoints=https://{node.host}:4423", f"--cacert={etcd}/ca.pem", f"--cert={pem}", f"--key={pem}", *words)


def record_get(node: Node, name: str) -> tuple[str, dict[str, Any]]:
    """Its key in etcd, and its value."""
    key = next(key for key in etcdctl(node, "get", "--prefix", "", "--keys-only").split() if key.endswith(name))
    return key, json.loads(etcdctl(node, "get", key, "--print-value-only"))


def trash_prolong(nodes: list[Node]) -> None:
    """The API allows a year at most, and a fixture has to last longer."""
    century_s = 100 * 365 * 86400
    key, record = record_get(nodes[0], "/settings")
    etcdctl(nodes[0], "put", key, json.dumps(record | {"trash_s": century_s}))
    until(lambda: all(node.ask("cluster settings")["trash_s"] == century_s for node in nodes), "longer time in the trash")


def cluster_form(nodes: list[Node]) -> None:
    start(*nodes)
    nodes[0].oxbow("cluster", "init", "--address", nodes[0].host)
    token = json.loads(until(lambda: nodes[0].oxbow("cluster", "join-token"), "join token"))["ticket"]
    for node in nodes[1:]:
        node.oxbow("cluster", "join", token, "--address", node.host)
    for node in nodes:
        node.oxbow("pool", "create", node.image, "--name", node.pool, "--size", "48M")
    until(lambda: [m["role"] for m in nodes[0].ask("/v1/cluster")["managed"]["members"]] == ["voter"] * 3, "three voters")
    until(lambda: len(nodes[0].ask("/v1/pool-records")["pools"]) == 3, "three pools")


def write(nodes: list[Node], turn: int, *names: str) -> None:
    """Little, because ciphertext does not compress."""
    for name in names or WRITTEN:
        handle = home_of(nodes, name).open(name)
        for offset in (0, turn % 15 * 65536 + 512):
            handle.pwrite(f"{name} {turn} at {offset}".ljust(1024).encode(), offset)
        handle.flush()
        handle.shutdown()


def digest(node: Node, export: str) -> str:
    return hashlib.sha256(node.read(export)).hexdigest()


def backup_with_skipped_chunk(node: Node) -> dict[str, list[str]]:
    """The second chunk of a volume rots before it is backed up. An export has zeroes there."""
    good, rotten = b"a chunk that is saved".ljust(CHUNK_BYTES), b"a chunk that rots"
    node.oxbow("volume", "create", "holed", "--size", "1M", "--pool", node.pool)
    handle = node.open("holed")
    handle.pwrite(good + rotten.ljust(CHUNK_BYTES) + good, 0)
    handle.flush()
    handle.shutdown()
    with open(node.image, "r+b") as pool, mmap.mmap(pool.fileno(), 0) as view:
        view[view.find(rotten)] ^= 1
        view.flush()
    node.oxbow("target", "add", "holed", f"file://{ROOT}/holed")
    node.oxbow("backup", "create", "holed", "one", "--target", "holed", "--skip-damaged", "--wait")
    return {"holed@one": ["holed", hashlib.sha256((good + bytes(CHUNK_BYTES) + good).ljust(1 << 20, b"\0")).hexdigest()]}


def trash_fill(nodes: list[Node]) -> dict[str, Any]:
    """Has the digest of "reaped" too, which is deleted later, while a node is down."""
    first = nodes[0]
    exports = {name: digest(first, name) for name in ("binned", "binned@kept", "reaped", "reverted", "aged")}
    first.oxbow("volume", "revert", "reverted@kept", "--yes")
    first.oxbow("volume", "delete", "binned", "aged", "undeleted", "--yes")
    entry = until(lambda: [e for e in first.ask("/v1/trash?volume=undeleted")["entries"] if len(e["pools"]) == 3], "entry")[0]
    first.oxbow("volume", "undelete", "undeleted")
    until(lambda: first.is_whole("undeleted", 3), "undeleted replicas")
    return {"exports": exports, "undeleted": {entry["id"]: entry["volume_id"]}}


def commands_prepare(node: Node) -> dict[str, list[str]]:
    """Commands that need what is stored here, each with a volume and the digest that it must have afterwards."""
    commands = {"volume revert undone --undo --yes": "undone", "volume revert undone-local --undo --yes": "undone-local",
                "volume promote handed --yes": "handed", "backup create taken --target sites --wait": "taken"}
    wanted = {command: [name, digest(node, name)] for command, name in commands.items()}
    for name in ("undone", "undone-local"):
        node.oxbow("volume", "revert", f"{name}@before", "--yes")
    node.oxbow("volume", "demote", "taken", "handed", "--target", "sites", "--yes")
    node.oxbow("volume", "promote", "taken", "--yes")
    node.oxbow("cluster", "set", "--second-writer", "refuse")
    return wanted


def plans_prepare(node: Node) -> dict[str, Any]:
    """What `backup restore --all` would do with the target "sealed": in this cluster, and in one that has only the target."""
    names = sorted(backup["name"] for backup in node.ask("backup list right --target sealed")["backups"])
    node.oxbow("backup", "delete", f"right@{names[1]}", "--target", "sealed", "--yes")
    gone_id = node.ask("backup show gone@one --target sealed")["volume_id"]
    until((ROOT / f"sealed/names/{gone_id}.deleted").exists, "mark of the deletion")
    whole_group = {"action": "restore", "backup": names[0]}
    return {"here": {"heir": [{"action": "exists"}], "lost": []},
            "elsewhere": {"gone": [{"action": "skip"}], "lost": [{"action": "restore"}], "reborn": [{"action": "restore", "backup": "two"}],
                          "left": [whole_group], "right": [whole_group]},
            "schedules": [{"request": chosen(node.ask(f"schedule show {name}"), f"id name cron {member}")}
                          for name, member in (("nightly", "keep_daily"), ("pair", "is_group"))]}


def lone_use() -> dict[str, Any]:
    """It loses its metastore, so that only the copies in its data directory are left."""
    node = lone_node()
    start(node)
    for step in LONE_SESSION.splitlines():
        node.oxbow(*step.split())
    for file, text in (("notifications.json", '"lone"'), ("backup-roster.json", "schedule/forgotten")):
        path = pathlib.Path(node.dir, file)
        until(lambda path=path, text=text: path.exists() and text in path.read_text(encoding="utf-8"), file)
    records = {"cluster settings": chosen(node.ask("cluster settings"), "automatic_replicas trash_s"),
               "notify show lone": chosen(node.ask("notify show lone"), "name kind delay_s has_password")}
    kill(node)
    for path in pathlib.Path(node.dir).glob("metastore.db*"):
        path.unlink()
    return {"records": records, "missing": ["backup target forgotten", "schedule forgotten"], "channel": "lone", "overdue": "right"}


def write_tear(first: Node, second: Node) -> None:
    """Leaves a write in one of two replicas, which only its recent list names. Kills both nodes."""
    block = b"a write that one replica has".ljust(4096)
    home_of([first], "torn")
    until(lambda: [copy["role"] for copy in first.mirror("torn")["copies"]].count("member") == 2, "two replicas in sync")
    torn, local = first.open("torn"), first.open("local")
    torn.pwrite(b"a write that both have".ljust(4096), 0, nbd.CMD_FLAG_FUA)
    second.process.send_signal(signal.SIGSTOP)
    torn.aio_pwrite(nbd.Buffer.from_bytearray(bytearray(block)), 1 << 20)
    with open(first.image, "rb") as pool, mmap.mmap(pool.fileno(), 0, prot=mmap.PROT_READ) as view:
        until(lambda: view.find(block) >= 0, "write in the first replica")
    local.pwrite(local.pread(4096, 0), 0, nbd.CMD_FLAG_FUA)  # takes the pool's journal to the disk
    kill(first, second)


def chosen(answer: dict[str, Any], paths: str) -> dict[str, Any]:
    kept: dict[str, Any] = {}
    for path in paths.split():
        outer, _, inner = path.partition(".")
        kept[outer] = {**kept.get(outer, {}), inner: answer[outer][inner]} if inner else answer[outer]
    return kept


def features_use(nodes: list[Node]) -> dict[str, Any]:
    """Returns the manifest."""
    first, second, behind = nodes
    backups = {}
    first.oxbow("notify", "add", "hook", f"{HOOK}/hook", "--delay", "1s", "--password-file", f"{ROOT}/passphrase")
    for turn, step in enumerate(SESSION.splitlines()):
        words = step.split()
        if words[0] == "WRITE":
            write(nodes, turn, *words[1:])
            continue
        first.oxbow(*words)
        if step.startswith("backup create") and words[2] in (*WRITTEN, "automatic"):
            backups[f"{words[2]}@{words[3]}"] = [words[5], digest(first, words[2])]
    plans = plans_prepare(first)
    trash_prolong(nodes)
    trash = trash_fill(nodes)
    commands = commands_prepare(first)
    damaged_backups = backup_with_skipped_chunk(first)
    first.oxbow("lease", "take", "leased")
    second.oxbow("lease", "take", "leased", "--incoming")
    for node in reversed(nodes):
        node.oxbow("lease", "take", "mounted", "--force")
    first.api("PUT", f"/v1/host/mounts/{first.ask('volume show mounted')['id']}", {"is_broken": True, "pods": ["shop/db-0"]})
    node_id = first.ask("/v1/host/paths")["node_id"]
    first.oxbow("volume", "allow", "secret", f"nqn.2026-11.dev.oxbow:attach:{node_id}:00000000:{HOST}attached")
    first.api("PUT", "/v1/volumes/twin/share/n1", {"file_system_bytes": 1 << 20})
    passphrase = f"{ROOT}/passphrase"
    with s3_server.s3_running() as s3:
        first.oxbow("target", "add", "locked", locking_bucket(s3), *s3.flags, "--passphrase-file", passphrase, "--immutable", "1d")
    with provider_running() as provider:
        first.oxbow("sso", "set", "--issuer", provider.issuer, "--client-id", "oxbow", "--client-secret-file", passphrase,
                    "--scopes", "email", "staff=read")
    tokens = {second.ask(f"token create {role} --role {role}")["token"]: role for role in ("read", "admin")}
    attach_token = second.ask("token create attach --role attach --volume plain")["token"]
    revoked = first.ask("token create revoked --role admin")["token"]
    second.oxbow("token", "revoke", "revoked")
    put("master.key", f"{NEW.hex()}\n{OLD.hex()}")
    until(lambda: len(first.ask("key list")["keys"]) == 2 and first.oxbow("key", "rotate"), "rotation")
    put("master.key", NEW.hex())
    histories = {question: answer["entries"] if isinstance(answer := first.ask(question), dict) else answer for question in HISTORIES}
    lone = lone_use()
    until(lambda: first.ask("notify list")["channels"][0]["state"] == "failing", "message that waits")

    kill(behind)
    first.oxbow("volume", "delete", "reaped", "--yes")
    write(nodes, 29)
    exports = {name: digest(first, name) for name in ("secret", "secret@together", "plain", "plain@together", "local", "twin")}
    records = {question: chosen(first.ask(question), paths) for question, paths in RECORDS.items()}
    restores = {"secret@three": chosen(first.ask("volume show secret"), "labels limits mirror.min_in_sync mirror.quorum_setting"),
                "automatic@one": chosen(first.ask("volume show automatic"), "labels mirror.wish")}
    until(lambda: first.ask("/v1/trash?volume=reaped")["entries"], "entry of reaped")
    trash["entries"] = [chosen(entry, "id name volume_id cause size_bytes snapshot_count")
                        | {"pool_count": 3 if entry["is_replicated"] else 1} for entry in first.ask("/v1/trash")["entries"]
                        if not entry["name"].startswith("undone")]
    outboxes = {"hook": record_get(first, "outbox/hook")[1]["queue"]}
    write_tear(first, second)
    return {"exports": exports, "backups": backups, "records": records, "histories": histories, "restores": restores,
            "tokens": {**tokens, revoked: None}, "damaged_backups": damaged_backups, "trash": trash, "plans": plans, "lone": lone,
            "outboxes": outboxes, "commands": commands, "repeats": (*REPEATS, RENAMED),
            "refusals": {f"{TORN} 2": "replicas is 3, not 2"}, "unconverted": ["old"],
            "resynced": ["torn", "secret", "plain"], "attach_tokens": {attach_token: {"plain": 200, "secret": 403}}}


def main(fixture: str) -> None:
    s3_server.install()  # inside, there is no network
    namespaces_enter()
    folder = scratch()
    for name in ("sealed", "open", "holed", "forgotten", "sites"):
        os.mkdir(f"{folder}/{name}")
    pathlib.Path(folder, "boot_id").write_text(f"{uuid.uuid4()}\n", encoding="ascii")
    nodes = fixed_nodes(folder)
    nodes[0].options += ["--keep-format-3", "old"]
    put("master.key", OLD.hex())
    put("first-passphrase", "the passphrase that was replaced")
    put("passphrase", "the passphrase of the fixture")
    cluster_form(nodes)
    manifest = features_use(nodes)
    kill(*nodes)
    put("manifest.json", json.dumps(manifest, indent=1))
    left_out = [f"--exclude={name}" for name in ("./n?.log", "./d?/etcd/log", "*/wal/*.tmp", "*.sock", "./first-passphrase")]
    run("tar", "-C", folder, "--numeric-owner", "--sparse", "--hole-detection=raw", *left_out, "-cJf", fixture, ".")


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    main(sys.argv[1])
