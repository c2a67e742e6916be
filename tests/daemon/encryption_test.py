#!/usr/bin/python3
"""Encrypted volumes on one real daemon: what is stored, where keys come from, rotation, and backups.

    tests/daemon/encryption_test.py [NAME ...]      only the tests whose names contain NAME

"""
import base64
import contextlib
import glob
import gzip
import http.server
import json
import lzma
import os
import pathlib
import random
import re
import select
import signal
import ssl
import subprocess
import sys
import threading

import nbd

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import harness  # noqa: E402
from backup.backup_site import Disk, file_with, refused  # noqa: E402
from encryption import (BLOCK, NEW, OLD, OTHER, SECTOR, data_key_in, encrypt, is_refused, key_id, keys_of, keys_put,  # noqa: E402
                        keys_reload, marked, metrics_of, read, wait_health, write)
from etcd import certificate  # noqa: E402
from harness import KIB, MIB, expect, wait_until  # noqa: E402

# A pool of 16 MiB, closed in order. Its volume "db" is encrypted under OLD, and holds marked(b"fixture", 16 KiB).
FIXTURE = os.path.join(os.path.dirname(os.path.abspath(__file__)), "fixtures", "pool-encrypted.xz")


class KeyedDaemon(harness.Daemon):
    """With the pool "p", and OLD in `key_file` unless other options are given."""

    def __init__(self, directory, *options, pool_bytes=64 * MIB):
        self.key_file, self.pool_file = f"{directory}/master.key", pathlib.Path(directory, "pool")
        keys_put(self.key_file, OLD)
        super().__init__(directory, "--pool", f"p={self.pool_file},{pool_bytes}", *(options or ("--master-key-file", self.key_file)))

    def create(self, name, size="1M", *more):
        return self.oxbow("volume", "create", name, "--size", size, "--encrypt", *more)


@contextlib.contextmanager
def node_running(*options):
    with harness.scratch_dir() as directory, harness.running(KeyedDaemon(directory, *options)) as node:
        yield node


def volumes_under(node):
    return {key: row["volume_count"] for key, row in keys_of(node).items() if row["volume_count"]}


# ---- data ----


def the_pool_holds_what_nettle_computes():
    with node_running() as node:
        volume = node.create("db", "20T")
        expect(volume["encrypted"] and volume["encryption"]["master_key_id"] == key_id(OLD).hex(), f"{volume}")
        plain, client = marked(b"secret", BLOCK), node.nbd_client("db")
        numbers = (0, 1, 255, 256, (1 << 32) + 5)
        for number in numbers:
            client.pwrite(plain, number * BLOCK)
        client.pwrite(plain[3 * SECTOR:5 * SECTOR], 9 * BLOCK + 3 * SECTOR)
        client.flush()
        stored = node.pool_file.read_bytes()
        data_key = data_key_in(stored, OLD)
        for number in numbers:
            expect(encrypt(data_key, number, plain) in stored, f"block {number} is not what Nettle makes of it")
        expect(encrypt(data_key, 2, plain) not in stored, "a block that was not written is found")
        part = bytes(3 * SECTOR) + encrypt(data_key, 9, plain)[3 * SECTOR:5 * SECTOR] + bytes(3 * SECTOR)
        expect(part in stored, "two sectors are not their part of the block's ciphertext")
        expect(b"secret" not in stored and data_key[:32] not in stored and OLD not in stored, "the pool holds plaintext or a key")


def it_behaves_like_any_volume_through_sector_writes_trims_snapshots_clones_growth_reverts_and_kills():
    rng = random.Random(25)
    with node_running() as node:
        node.create("db", "3M")
        model, kept = bytearray(3 * MIB), {}

        def churn(export, content):
            client = node.nbd_client(export)
            for _ in range(60):
                length = rng.choice((1, 1, 3, 8, 19, 300, 2500)) * SECTOR
                at = rng.randrange((len(content) - length) // SECTOR) * SECTOR
                kind = rng.randrange(6)
                if kind == 0:
                    client.zero(length, at, rng.choice((0, nbd.CMD_FLAG_NO_HOLE)))
                elif kind == 1:
                    at, length = at // BLOCK * BLOCK, max(length // BLOCK, 1) * BLOCK
                    client.trim(length, at)
                data = bytes(length) if kind < 3 else rng.randbytes(length)
                if kind >= 2:
                    client.pwrite(data, at)
                content[at:at + length] = data
                at = max(at - SECTOR, 0)
                expect(client.pread(2 * SECTOR, at) == content[at:at + 2 * SECTOR], f"{export} differs at {at}")
            client.shutdown()
            node.api.close_wait("volume", export)

        for name in ("one", "two"):
            churn("db", model)
            node.api.snapshot_create("db", name)
            kept[f"db@{name}"] = bytes(model)
        for name, full_copy in (("thin", False), ("full", True)):
            expect(node.api.clone("db@one", name, full_copy=full_copy)["encrypted"], "a clone is not encrypted")
            kept[name] = bytearray(kept["db@one"])
            churn(name, kept[name])
        node.api.volume_grow("db", 4 * MIB)
        model += bytes(MIB)
        churn("db", model)
        node.restart()
        for export, content in {"db": model, **kept}.items():
            expect(read(node, export) == content, f"{export} differs after a kill")
        node.api.close_wait("volume", "db")
        node.oxbow("volume", "revert", "db@one", "--yes")
        expect(read(node, "db") == kept["db@one"] + bytes(MIB), "the reverted volume differs")
        node.api.close_wait("volume", "db")
        node.api.volume_delete("db")
        node.api.jobs_wait()
        expect(read(node, "thin") == kept["thin"], "the clone lost its key with its origin")
        node.pool_check()


def it_is_thin_and_trim_gives_space_back():
    with node_running() as node:
        node.create("db", "1G")
        expect(node.api.volume("db")["own_bytes"] == 0, "an empty volume takes space")
        write(node, "db", marked(b"x", MIB), 500 * MIB)
        extents = node.api.call("GET", "/v1/volumes/db/extents")["extents"]
        expect([(e["offset_bytes"], e["length_bytes"]) for e in extents if not e["hole"]] == [(500 * MIB, MIB)], f"{extents}")
        expect(node.api.volume("db")["own_bytes"] == MIB, "it takes more than was written")
        client = node.nbd_client("db")
        client.trim(MIB, 500 * MIB)
        expect(client.pread(MIB, 500 * MIB) == bytes(MIB) and node.api.volume("db")["own_bytes"] == 0, "a trim left something")


def the_stored_fixture_opens():
    with harness.scratch_dir() as directory:
        node = KeyedDaemon(directory, pool_bytes=16 * MIB)
        node.pool_file.write_bytes(lzma.decompress(pathlib.Path(FIXTURE).read_bytes()))
        with harness.running(node):
            expect(read(node, "db") == marked(b"fixture", 16 * KIB), "it differs")
            node.pool_check()


# ---- keys ----


def a_missing_or_wrong_key_is_named_and_nothing_is_served_until_the_right_one_is_back():
    with node_running() as node:
        node.create("db")
        node.api.volume_create("plain", MIB)
        write(node, "db", marked(b"x", MIB))
        node.api.snapshot_create("db", "s")
        client = node.nbd_client("db")
        keys_put(node.key_file, OTHER)
        wait_health(node, "db", "degraded", "MasterKeyMissing")
        expect(f"{key_id(OLD).hex()} is gone from this node, but 1 volume still uses it" in node.log_tail(100), node.log_tail())
        expect(client.pread(BLOCK, 0) == marked(b"x", BLOCK), "a client lost the volume")
        for is_readable in (True, False):
            if not is_readable:
                os.unlink(node.key_file)
            node.restart()
            wait_health(node, "db", "unavailable", "MasterKeyMissing")
            expect(is_refused(node, "db") and is_refused(node, "db@s") and not is_refused(node, "plain"), "the wrong volumes are served")
            refused(node, "master key", "volume", "export", "db@s", f"{node.directory}/image")
            refused(node, "master key", "volume", "set", "db", "--replicas", "1")
            for words in (("status",), ("volume", "why", "db")):
                said = node.cli(*words, status=None).stdout
                expect(f"lacks its master key, {key_id(OLD).hex()}" in said, f"{words}: {said}")
            metrics = metrics_of(node)
            expect('oxbow_volume_master_key_missing{volume="p/db"' in metrics, "no metric")
            expect(f"oxbow_master_key_load_failed {int(not is_readable)}" in metrics, "the source's state is wrong")
            expect(keys_of(node)[key_id(OLD)]["state"] == "missing", f"{keys_of(node)}")
        refused(node, "No such file", "volume", "create", "new", "--size", "1M", "--encrypt")
        keys_put(node.key_file, OLD)
        wait_health(node, "db", "healthy")
        expect(read(node, "db") == marked(b"x", MIB) and "oxbow_volume_master_key_missing{" not in metrics_of(node), "it did not recover")


def a_repeated_creation_keeps_its_key_and_mistakes_are_refused():
    with node_running() as node:
        volume_id = node.create("db")["id"]
        write(node, "db", marked(b"x", MIB))
        node.create("db", "1M", "--id", volume_id)
        node.restart()
        expect(read(node, "db") == marked(b"x", MIB), "the repeat changed the key")
        refused(node, "already", "volume", "create", "db", "--size", "1M", "--id", volume_id)
        said = refused(node, 'no master key named "team"', "volume", "create", "b", "--size", "1M", "--master-key", "team")
        expect('only the key named "default"' in said and "encryption.enabled)" in said, said)
        pathlib.Path(node.key_file).write_text(f"{OLD.hex()}\n{NEW.hex()[:-1]}\n", encoding="ascii")
        refused(node, "master.key: line 2: ", "key", "rotate")
        done = subprocess.run([harness.OXBOWD, "--master-key-file", OLD.hex()], capture_output=True, text=True, timeout=30, check=False)
        expect(done.returncode == 2 and "not the key itself" in done.stderr and OLD.hex() not in done.stderr, done.stderr)


def keys_come_from_a_raw_file_a_systemd_credential_or_a_command():
    with node_running() as node:
        keys_put(node.key_file, NEW)  # OLD is printable, so it is no raw key
        keys_reload(node)
        node.create("db")
        write(node, "db", marked(b"x", MIB))
        pool, raw = node.arguments[:2], file_with(node, "oxbow-master-key", NEW)
        os.chmod(raw, 0o644)
        command = f"echo {OTHER.hex()} >&2; base64 {raw}"
        for before, options in (([], ["--master-key-file", raw]), (["env", f"CREDENTIALS_DIRECTORY={node.directory}"], []),
                                ([], ["--master-key-command", command])):
            node.started_by, node.arguments = before, pool + options
            node.restart()
            wait_health(node, "db", "healthy")
            expect(read(node, "db") == marked(b"x", MIB), f"{before} {options}")
            expect(node.log_tail(10000).count("master_key.exposed") == 1, "the file, and only it, must be warned of once")
        os.unlink(raw)
        refused(node, "--master-key-command: it exited with status 1", "key", "rotate")
        said = node.text("status")
        expect("it exited with status 1" in said and "needs attention" in said, said)
        expect(read(node, "db") == marked(b"x", MIB), "a failing command took the key away")
        expect(OTHER.hex() not in node.log_tail(10000), "what the command said is in the log")
        node.text("support", f"{node.directory}/bundle.tar.gz")
        bundle = gzip.decompress(pathlib.Path(node.directory, "bundle.tar.gz").read_bytes())
        expect(b"--master-key-command [removed]" in bundle and OTHER.hex().encode() not in bundle, "the command is in the support bundle")
        node.restart()
        said = refused(node, "it exited with status 1", "volume", "create", "new", "--size", "1M", "--encrypt")
        expect("--master-key-file" not in said, said)


def a_slow_key_command_is_not_taken_for_a_lost_metastore():
    with harness.scratch_dir() as directory:
        os.mkfifo(gate := f"{directory}/gate")
        node = KeyedDaemon(directory, "--master-key-command", f"cat {gate}")
        node.process = node.spawn()
        try:
            wait_until(lambda: "still reading its master keys" in node.oxbow("key", "list", check=False).stderr, "the cause", 8, 0.05)
            pathlib.Path(gate).write_text(OLD.hex(), encoding="ascii")
            wait_until(lambda: key_id(OLD).hex() in node.oxbow("key", "list", check=False).stdout, "the key", every_s=0.05)
        finally:
            node.kill()


def a_command_that_hangs_ends_with_its_daemon():
    with harness.scratch_dir() as directory:
        os.mkfifo(gate := f"{directory}/gate")
        node = KeyedDaemon(directory, "--master-key-command", f"cat {gate} | cat")
        node.process = node.spawn()

        def writer_open():
            with contextlib.suppress(OSError):  # until it has a reader
                return open(os.open(gate, os.O_WRONLY | os.O_NONBLOCK), "wb")
        try:
            writer = wait_until(writer_open, "the command")
        finally:
            node.kill()
        with writer:
            no_reader = select.poll()
            no_reader.register(writer, select.POLLERR)
            wait_until(lambda: no_reader.poll(0), "the end of the command")


@contextlib.contextmanager
def secrets_server(directory, secrets):
    """Lists `secrets`, {name: {entry: bytes}}, as an API server lists those with the label. Yields oxbowd's options."""
    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):  # noqa: N802
            is_meant = self.path.startswith("/api/v1/namespaces/oxbow/secrets?labelSelector=oxbow.storage%2Fmaster-key")
            items = [{"metadata": {"name": name}, "data": {entry: base64.b64encode(value).decode() for entry, value in data.items()}}
                     for name, data in secrets.items()]
            body = json.dumps({"metadata": {"resourceVersion": "1"}, "items": items}).encode()
            self.send_response(200 if is_meant and self.headers["Authorization"] == "Bearer token" else 403)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        def log_message(self, *_):
            pass

    certificate(directory, "api")
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(f"{directory}/api.crt", f"{directory}/api.key")
    pathlib.Path(directory, "token").write_text("token", encoding="ascii")
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        server.socket = tls.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield ("--master-key-secrets", "--kube-server", f"https://127.0.0.1:{server.server_port}", "--kube-ca", f"{directory}/api.crt",
               "--kube-token-file", f"{directory}/token", "--kube-namespace", "oxbow")
        server.shutdown()


def each_kubernetes_secret_is_a_named_key_that_is_rotated_alone():
    secrets = {"shop": {"key": OLD.hex().encode() + b"\n"}}
    with harness.scratch_dir() as directory, secrets_server(directory, secrets) as options, \
            harness.running(KeyedDaemon(directory, *options)) as node:
        secrets["bank"] = {"key": OTHER}
        for name in secrets:
            expect(node.create(name, "1M", "--master-key", name)["encryption"]["master_key"] == name, "another key was used")
            write(node, name, marked(name.encode(), MIB))
        secrets["shop"] = {"key": b"oops"}
        refused(node, "Secret shop", "key", "rotate")
        expect(not is_refused(node, "shop"), "a malformed Secret took the key away")
        secrets["shop"] = {"key": NEW, "previous-key": OLD.hex().encode()}
        node.oxbow("key", "rotate")
        expect(volumes_under(node) == {key_id(NEW): 1, key_id(OTHER): 1}, f"{keys_of(node)}")
        del secrets["shop"]["previous-key"], secrets["bank"]
        node.restart()
        wait_health(node, "shop", "healthy")
        wait_health(node, "bank", "unavailable", "MasterKeyMissing")
        expect(read(node, "shop") == marked(b"shop", MIB), "it differs")


def a_rotation_under_load_survives_a_kill_half_way():
    count = 40
    with node_running() as node:
        for i in range(count):
            node.api.call("POST", "/v1/volumes", {"name": f"v{i}", "size_bytes": MIB, "encrypted": True})
            write(node, f"v{i}", marked(b"v%d" % i, BLOCK))
        node.create("db", "4M")
        verifier = harness.Verifier(node, node.directory, BLOCK, 4 * MIB)
        verifier.load_start("db", seed=1, depth=4)
        keys_put(node.key_file, NEW, OLD)
        rotation = threading.Thread(target=lambda: node.oxbow("key", "rotate", check=False))
        rotation.start()
        wait_until(lambda: "volume.key_stored" in node.log_tail(100), "the first rewrapped key", every_s=0.001)
        node.kill()
        rotation.join()
        verifier.load_stop(may_be_lost=True)
        keys_put(node.key_file, OLD)
        node.start()
        print(f"    killed after {volumes_under(node)[key_id(NEW)]} of {count + 1} volumes")
        keys_put(node.key_file, NEW, OLD)
        keys_reload(node)
        verifier.check("db")
        verifier.load_start("db", seed=2, depth=4)
        keys_put(node.key_file, OTHER, NEW, OLD)
        node.oxbow("key", "rotate")
        keys_put(node.key_file, OTHER)
        keys_reload(node)
        verifier.load_stop()
        node.restart()
        expect(volumes_under(node) == {key_id(OTHER): count + 1}, f"{keys_of(node)}")
        verifier.check("db")
        for i in range(count):
            expect(read(node, f"v{i}")[:BLOCK] == marked(b"v%d" % i, BLOCK), f"v{i} differs")


def a_rotation_is_not_called_complete_while_a_pool_is_missing():
    with node_running() as node:
        node.create("db")
        node.kill()
        away = node.pool_file.rename(f"{node.directory}/away")
        keys_put(node.key_file, NEW, OLD)
        node.arguments = node.arguments[2:]
        node.process = node.spawn()
        wait_until(lambda: "is not open" in node.oxbow("key", "rotate", check=False).stderr, "the refusal", every_s=0.05)
        away.rename(node.pool_file)
        node.wait_ready()
        node.oxbow("key", "rotate")
        expect(volumes_under(node) == {key_id(NEW): 1}, f"{keys_of(node)}")


def a_daemon_with_keys_dumps_no_core():
    if pathlib.Path("/proc/sys/kernel/core_pattern").read_text(encoding="ascii")[0] in "|/@":
        return "this machine keeps core dumps elsewhere"
    for options, dumps in ((("--no-discard",), True), ((), False)):
        with harness.scratch_dir() as directory:
            node = KeyedDaemon(directory, *options)
            # A shell starts background jobs with SIGQUIT ignored.
            node.started_by = ["prlimit", f"--core={MIB}", "env", "--default-signal=QUIT", "-C", directory]
            with harness.running(node):
                before = set(glob.glob(f"{directory}/*"))
                node.process.send_signal(signal.SIGQUIT)
                node.process.wait(timeout=60)
                made = set(glob.glob(f"{directory}/*")) - before
                expect(bool(made) == dumps, f"with {options or 'keys'} it left {made}")
    return None


# ---- backups and images ----


def backups_need_an_encrypted_target_and_every_kind_of_restore_encrypts_again():
    with node_running() as node:
        disk = Disk(node, size_bytes=2 * MIB, encrypted=True)
        content = bytearray(marked(b"secret", MIB) + bytes(MIB))
        write(node, "db", content[:MIB])
        node.oxbow("target", "add", "open", f"file://{node.directory}/open", "--no-encrypt")
        refused(node, "target open is not", "backup", "create", "db", "one")
        nightly = ("schedule", "create", "nightly", "--cron", "0 2 * * *", "--backup", "open")
        refused(node, "target open is not", *nightly, "--volume", "db")
        expect("target open has no passphrase" in node.text(*nightly, "--all-volumes"), "no warning")
        node.oxbow("schedule", "delete", "nightly")
        node.oxbow("target", "remove", "open")
        node.oxbow("target", "add", "safe", f"file://{node.directory}/safe",
                   "--passphrase-file", file_with(node, "passphrase", "a passphrase"))
        disk.back_up("one")
        first, content[SECTOR:2 * SECTOR] = bytes(content), marked(b"later", SECTOR)
        write(node, "db", content[SECTOR:2 * SECTOR], SECTOR)
        disk.back_up("two")

        node.oxbow("backup", "restore", "db@two", "full", "--wait")
        job = node.oxbow("backup", "restore", "db@two", "instant", "--instant", "--limit", "64K")
        client, changed = node.nbd_client("instant"), bytearray(content)
        client.zero(BLOCK + SECTOR, 900 * KIB)
        client.pwrite(marked(b"secret", SECTOR), 800 * KIB + SECTOR)
        changed[900 * KIB:900 * KIB + BLOCK + SECTOR] = bytes(BLOCK + SECTOR)
        changed[800 * KIB + SECTOR:801 * KIB] = marked(b"secret", SECTOR)
        node.api.volume_create("other", MIB)
        node.oxbow("volume", "set", "other", "--replicas", "1")  # which leads its own clients over, and no others
        expect(node.api.volume("instant")["restore"], "the instant restore has ended too early for this test")
        expect(client.pread(2 * MIB, 0) == changed, "an instant restore reads wrongly")
        node.oxbow("job", "throttle", "none", job["id"])
        wait_until(lambda: not node.api.volume("instant")["restore"], "the end of the instant restore", 60, 0.05)
        node.api.close_wait("volume", "db")
        into = ("backup", "restore", "db@one", "--wait", "--yes", "--into")
        expect("encrypted" not in node.text(*into, "db"), "a warning, though the volume is encrypted")
        node.oxbow("volume", "import", file_with(node, "in.raw", first), "imported", "--encrypt")
        for name, wanted in (("full", content), ("instant", changed), ("db", first), ("imported", first)):
            expect(node.api.volume(name)["encrypted"] and read(node, name) == wanted, f"{name} is wrong")
        node.text("volume", "export", "imported", f"{node.directory}/out.raw")
        expect(pathlib.Path(node.directory, "out.raw").read_bytes() == first, "the exported image differs")
        expect(b"secret" not in node.pool_file.read_bytes(), "a restore stored plaintext")
        expect("the original was encrypted, and other is not" in node.text(*into, "other"), "no warning")
        job = node.oxbow("backup", "restore", "db@two", "hasty", "--no-encrypt", "--limit", "4K")
        node.oxbow("job", "cancel", job["id"])
        refused(node, "is not encrypted", "backup", "restore", "db@two", "hasty", "--encrypt", "--wait")
        node.api.jobs_wait()
        for more in ((), ("--content-only",)):
            refused(node, "add --no-encrypt", "backup", "restore", "db@two", "hasty", "--wait", *more)

        keys_put(node.key_file)
        node.restart()
        refused(node, "oxbow target update safe --passphrase-file", "backup", "restore", "db@two", "clear")
        said = node.text("target", "update", "safe", "--passphrase-file", f"{node.directory}/passphrase")
        expect("stored unencrypted" in said, said)
        refused(node, "--no-encrypt", "backup", "restore", "db@two", "clear")
        clear = ("backup", "restore", "db@two", "clear", "--id", harness.new_id(), "--wait")
        node.oxbow(*clear, "--no-encrypt")
        refused(node, "add --no-encrypt", *clear)
        node.oxbow(*clear, "--no-encrypt")
        expect(read(node, "clear") == content and b"secret" in node.pool_file.read_bytes(), "the backup needs the master key")


def a_repeated_restore_that_adds_or_drops_encryption_is_refused():
    with node_running() as node:
        node.oxbow("target", "add", "open", f"file://{node.directory}/open", "--no-encrypt")
        Disk(node, size_bytes=MIB).back_up("one")
        volume_id = harness.new_id()
        restore = ("backup", "restore", "db@one", "copy", "--id", volume_id, "--wait")
        node.oxbow(*restore)
        for option in (("--encrypt",), ("--master-key", "default")):
            refused(node, "is not encrypted", *restore, *option)
        node.oxbow(*restore)

        # What an attempt leaves that is interrupted before the volume gets its name.
        reserved = re.search(r"oxbow\.incomplete\.copy\.[0-9a-f]{8}", node.log_text())[0]
        node.api.close_wait("volume", "copy")
        node.api.volume_delete("copy")
        node.api.volume_create(reserved, MIB, volume_id)
        refused(node, f"oxbow volume delete {reserved}", *restore, "--encrypt")
        node.api.volume_delete(reserved)
        for _ in range(2):
            node.oxbow(*restore, "--encrypt")
            expect(node.api.volume("copy")["encrypted"], "it is not encrypted")
        refused(node, "and is encrypted", *restore, "--no-encrypt")
        node.oxbow(*restore)


TESTS = [
    the_pool_holds_what_nettle_computes,
    it_behaves_like_any_volume_through_sector_writes_trims_snapshots_clones_growth_reverts_and_kills,
    it_is_thin_and_trim_gives_space_back,
    the_stored_fixture_opens,
    a_missing_or_wrong_key_is_named_and_nothing_is_served_until_the_right_one_is_back,
    a_repeated_creation_keeps_its_key_and_mistakes_are_refused,
    keys_come_from_a_raw_file_a_systemd_credential_or_a_command,
    a_slow_key_command_is_not_taken_for_a_lost_metastore,
    a_command_that_hangs_ends_with_its_daemon,
    each_kubernetes_secret_is_a_named_key_that_is_rotated_alone,
    a_rotation_under_load_survives_a_kill_half_way,
    a_rotation_is_not_called_complete_while_a_pool_is_missing,
    a_daemon_with_keys_dumps_no_core,
    backups_need_an_encrypted_target_and_every_kind_of_restore_encrypts_again,
    a_repeated_restore_that_adds_or_drops_encryption_is_refused,
]

if __name__ == "__main__":
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
