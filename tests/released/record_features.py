#!/usr/bin/python3
"""tests/released/record_features.py FIXTURE.tar.xz: record what this build stores, for stored_features_test.py. Run it once for a release.

Three daemons with a managed etcd use each feature that stores something, and are killed. What they answered until then is the manifest.
Add a release's new formats to SESSION and RECORDS first. Needs root, etcd, MinIO and the provider in tests/oidc.
"""
import hashlib
import json
import mmap
import os
import pathlib
import subprocess
import sys
import uuid
from typing import Any

sys.dont_write_bytecode = True
from daemons import FIXED_ROOT, Node, fixed_nodes, home_of, kill, namespaces_enter, scratch, start, until  # noqa: E402
from api.sso_test import provider_running  # noqa: E402
from backup.immutable_test import locking_bucket  # noqa: E402
from backup.s3_server import s3_running  # noqa: E402
from encryption import NEW, OLD  # noqa: E402

ROOT = pathlib.Path(FIXED_ROOT)
CHUNK_BYTES = 64 * 1024
HOST = "nqn.2026-01.com.example:"
SESSION = f"""cluster set --rebalance off --scrub-every never --default-replicas 2
volume create secret --size 2M --replicas 3 --encrypt --min-in-sync 2 --quorum majority --label tier=gold --iops 5000
volume create plain --size 2M --replicas 3 --quorum metastore
volume create leased --size 2M --replicas 3
volume create local --size 2M --pool p0 --encrypt
target add sealed file://{ROOT}/sealed --passphrase-file {ROOT}/first-passphrase
target add open file://{ROOT}/open --single-writer
WRITE
snapshot create-group together secret plain
volume clone secret@together twin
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
volume move plain --to n1"""
# For each question, the members of the answer that must stay as they are.
RECORDS = {
    "cluster settings": "rebalance scrub_interval_s default_replicas node_count",
    "/v1/cluster": "id name metastore",
    "volume show secret": "id size_bytes labels limits encryption mirror.min_in_sync mirror.quorum",
    "volume show plain": "id size_bytes mirror.pinned_to mirror.quorum_setting",
    "volume show leased": "id mirror.quorum",
    "/v1/volumes/plain/hosts": "hosts",
    "/v1/volumes/secret/hosts": "hosts",
    "/v1/volumes/twin/share": "file_system_bytes clients",
    "lease show leased": "holders incoming cut_off",
    "schedule show nightly": "id cron keep_daily verify_percent is_paused",
    "snapshot list-groups": "groups",
    "target show sealed": "id url is_encrypted master_key_id",
    "target show open": "id url is_single_writer",
    "target show locked": "id url has_credentials master_key_id immutable_s locked_until",
    "backup show secret@three --target sealed": "id labels created",
    "sso show": "issuer client_id has_client_secret roles",
}
HISTORIES = ("audit --about secret", "events --about secret")


def run(*command: str, stdin: str = "") -> str:
    return subprocess.run(command, input=stdin, stdout=subprocess.PIPE, text=True, check=True).stdout


def put(name: str, text: str) -> None:
    (ROOT / name).touch(0o600)
    (ROOT / name).write_text(text + "\n", encoding="ascii")


def ca_prolong(node: Node) -> None:
    """A CA lasts 20 years, and a fixture has to last longer. The daemon takes this one from its record.
    The nodes' certificates may expire, because a daemon renews its own when it starts."""
    etcd = f"{node.dir}/etcd"
    pem = f"{etcd}/node.pem"
    etcdctl = ("etcdctl", f"--endpoints=https://{node.host}:4423", f"--cacert={etcd}/ca.pem", f"--cert={pem}", f"--key={pem}")
    until(lambda: node.ask("/v1/cluster")["managed"]["is_settled"], "settled etcd")
    key = next(key for key in run(*etcdctl, "get", "--prefix", "", "--keys-only").split() if key.endswith("etcd/cluster"))
    record = json.loads(run(*etcdctl, "get", key, "--print-value-only"))
    put("ca.key", record["ca"]["key"])
    certificate = run("openssl", "x509", "-signkey", f"{ROOT}/ca.key", "-days", "365000", stdin=record["ca"]["certificate"])
    (ROOT / "ca.key").unlink()
    record["ca"]["certificate"] = certificate
    record["serial"] = str(int(record["serial"]) + 1)
    run(*etcdctl, "put", key, json.dumps(record))
    until(lambda: pathlib.Path(etcd, "member-ca.pem").read_text(encoding="ascii") == certificate, "restart of etcd")
    until(lambda: node.ask("/v1/cluster")["members"][0]["answers"], "answer of etcd")


def cluster_form(nodes: list[Node]) -> None:
    start(*nodes)
    nodes[0].oxbow("cluster", "init", "--address", nodes[0].host)
    ca_prolong(nodes[0])
    token = json.loads(until(lambda: nodes[0].oxbow("cluster", "join-token"), "join token"))["ticket"]
    for node in nodes[1:]:
        node.oxbow("cluster", "join", token, "--address", node.host)
    for node in nodes:
        node.oxbow("pool", "create", node.image, "--name", node.pool, "--size", "48M")
    until(lambda: [m["role"] for m in nodes[0].ask("/v1/cluster")["managed"]["members"]] == ["voter"] * 3, "three voters")
    until(lambda: len(nodes[0].ask("/v1/pool-records")["pools"]) == 3, "three pools")


def write(nodes: list[Node], turn: int) -> None:
    """Little, because ciphertext does not compress."""
    for name in ("secret", "plain", "local"):
        handle = (nodes[0] if name == "local" else home_of(nodes, name)).open(name)
        for offset in (0, turn * 65536 + 512):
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
    for turn, step in enumerate(SESSION.splitlines()):
        words = step.split()
        if step == "WRITE":
            write(nodes, turn)
            continue
        first.oxbow(*words)
        if step.startswith("backup create"):
            backups[f"{words[2]}@{words[3]}"] = [words[5], digest(first, words[2])]
    damaged_backups = backup_with_skipped_chunk(first)
    for node, options in ((behind, ()), (first, ("--force",)), (second, ("--incoming",))):
        node.oxbow("lease", "take", "leased", *options)
    node_id = first.ask("/v1/host/paths")["node_id"]
    first.oxbow("volume", "allow", "secret", f"nqn.2026-11.dev.oxbow:attach:{node_id}:00000000:{HOST}attached")
    first.api("PUT", "/v1/volumes/twin/share/n1", {"file_system_bytes": 1 << 20})
    passphrase = f"{ROOT}/passphrase"
    with s3_running() as s3:
        first.oxbow("target", "add", "locked", locking_bucket(s3), *s3.flags, "--passphrase-file", passphrase, "--immutable", "1d")
    with provider_running() as provider:
        first.oxbow("sso", "set", "--issuer", provider.issuer, "--client-id", "oxbow", "--client-secret-file", passphrase, "staff=read")
    tokens = {second.ask(f"token create {role} --role {role}")["token"]: role for role in ("read", "admin")}
    revoked = first.ask("token create revoked --role admin")["token"]
    second.oxbow("token", "revoke", "revoked")
    put("master.key", f"{NEW.hex()}\n{OLD.hex()}")
    until(lambda: len(first.ask("key list")["keys"]) == 2 and first.oxbow("key", "rotate"), "rotation")
    put("master.key", NEW.hex())
    histories = {question: answer["entries"] if isinstance(answer := first.ask(question), dict) else answer for question in HISTORIES}

    kill(behind)
    write(nodes, 30)
    exports = {name: digest(first, name) for name in ("secret", "secret@together", "plain", "plain@together", "local", "twin")}
    records = {question: chosen(first.ask(question), paths) for question, paths in RECORDS.items()}
    restores = {"secret@three": chosen(first.ask("volume show secret"), "labels limits mirror.min_in_sync mirror.quorum_setting")}
    return {"exports": exports, "backups": backups, "records": records, "histories": histories, "restores": restores,
            "tokens": {**tokens, revoked: None}, "damaged_backups": damaged_backups}


def main(fixture: str) -> None:
    namespaces_enter()
    folder = scratch()
    for name in ("sealed", "open", "holed"):
        os.mkdir(f"{folder}/{name}")
    pathlib.Path(folder, "boot_id").write_text(f"{uuid.uuid4()}\n", encoding="ascii")
    nodes = fixed_nodes(folder)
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
