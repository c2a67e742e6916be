#!/usr/bin/python3
"""PostgreSQL moves between two clusters of three nodes that share only an S3 bucket. Needs root.

Its data and its log are on two volumes of one group schedule. It moves there and back as planned, and then there and back by force.
"""
import base64
import contextlib
import json
import os
import pathlib
import random
import shutil
import sys
import time

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
import harness  # noqa: E402
from applications import rig  # noqa: E402
from applications.client import FSCK, MKFS  # noqa: E402
from applications.databases import POSTGRES_BIN, Postgres  # noqa: E402
from applications.device import Device  # noqa: E402
from applications.rig import PATIENCE_S  # noqa: E402
from backup import s3_server  # noqa: E402
from backup.backup_site import refused  # noqa: E402
from harness import KIB, MIB, expect, run, wait_until  # noqa: E402

VOLUMES = {"db": 192 * MIB, "wal": 64 * MIB}
BALLAST_BYTES = 48 * MIB
CHUNK_BYTES = 64 * KIB
SCHEDULE = ("schedule", "create", "s", "--cron", "0 0 29 2 *", "--backup", "t", "--volume", "db", "--volume", "wal", "--group",
            "--keep-last", "3")


class Database(Postgres):
    """With a file system on each volume, wherever that is. The first has its data, and the last its log."""

    def __init__(self, directory, volumes=VOLUMES):
        super().__init__(f"{directory}/db", f"{directory}/postgresql.log")
        self.volumes, self.folders, self.devices = volumes, [f"{directory}/{name}" for name in volumes], []
        os.chmod(directory, 0o711)
        for folder in self.folders:
            os.mkdir(folder)

    def note(self, n):
        """It hardly compresses, so that bytes in the bucket can be compared with bytes in the volumes."""
        return base64.b64encode(random.Random(n).randbytes(30 + n * 7919 % 1300)).decode()

    def install(self, node):
        self.devices = [Device(node, name) for name in self.volumes]
        for device, folder in zip(self.devices, self.folders):
            run(*MKFS["ext4"], device.path)
            run("mount", device.path, folder)
            shutil.chown(folder, "postgres")
        pathlib.Path(self.folders[0], "ballast").write_bytes(random.randbytes(BALLAST_BYTES))
        self.create(f"--waldir={self.folders[-1]}/log")
        run("sync", "--file-system", *self.folders)

    def open(self, node, names):
        self.devices = [Device(node, name) for name in names]
        for device, folder in zip(self.devices, self.folders):
            run("mount", device.path, folder)  # replays the journal
            run("umount", folder)
            run(*FSCK["ext4"], device.path)
            run("mount", device.path, folder)
        self.start()

    def open_and_check(self, node, names=None):
        """Returns the number of rows."""
        self.open(node, names or self.volumes)
        self.rows_check()
        self.structure_check()
        self.acknowledged = self.sent
        return self.sent

    def commit(self, count):
        """Returns how many are acknowledged. The load goes on."""
        goal = self.acknowledged + count
        if not self.is_wanted:
            self.load_start()
        wait_until(lambda: self.error or self.acknowledged >= goal, "commits", PATIENCE_S)
        self.load_check()
        return self.acknowledged

    def release(self):
        for device, folder in zip(self.devices, self.folders):
            run("umount", folder)
            device.remove()

    def close(self):
        self.load_stop()
        self.load_check()
        self.stop()
        self.release()

    def crash(self):
        for device in self.devices:
            device.disconnect()
        self.kill()
        self.load_stop()
        self.release()

    @contextlib.contextmanager
    def holding(self, least, most):
        """Inside, another copy is checked, which must have that many rows."""
        before = self.acknowledged, self.sent
        self.acknowledged, self.sent = least, most
        yield
        self.acknowledged, self.sent = before


class Site:
    def __init__(self, stack, name, s3, url):
        self.name, self.proxy = name, stack.enter_context(s3_server.FaultyProxy(s3))
        _, self.nodes = stack.enter_context(clusters.cluster(clusters.patient_node, alive=True))
        self.node = self.nodes[0]
        self.node.oxbow("target", "add", "t", url, "--no-encrypt", *self.proxy.flags)

    def says(self, wanted, *words):
        refused(self.node, wanted, *words, status=0)

    def standby(self, name):
        restore = self.node.api.volume(name)["restore"]
        return restore["standby"] if restore and restore["state"] == "following" else {}

    def latest(self, name):
        return [b["name"] for b in self.node.oxbow("backup", "list", name)["backups"] if b["state"] == "complete"][-1]

    def wait_following(self):
        for name in VOLUMES:
            latest = self.latest(name)
            wait_until(lambda n=name, b=latest: self.standby(n).get("backup") == b, f"backup {latest} in standby {name}", PATIENCE_S, 0.1)

    def wait_well(self):
        try:
            wait_until(lambda: self.node.cli("status", "--check", status=None).returncode == 0, "good status", PATIENCE_S, 0.2)
        except harness.Broken as late:
            raise harness.Broken(f"{late}: {self.node.text('status', status=None)}") from None

    def back_up(self):
        self.node.oxbow("schedule", "run", "s", "--wait")

    def demoted(self):
        """None while the daemons still expect the clients from before their crash."""
        done = self.node.oxbow("volume", "demote", *VOLUMES, check=False)
        expect(done.returncode == 0 or "its client may reconnect" in done.stderr, done.stderr)
        return None if done.returncode else json.loads(done.stdout)["volumes"]

    def chunks(self, export):
        with self.node.connected(export) as client:
            return [client.pread(CHUNK_BYTES, at) for at in range(0, client.get_size(), CHUNK_BYTES)]


def planned_move(db, here, there):
    db.commit(200)
    here.back_up()
    db.commit(200)
    db.close()
    committed, began = db.acknowledged, time.monotonic()
    here.says("2 volumes handed over", "volume", "demote", *VOLUMES)
    there.says("nothing was lost", "volume", "promote", *VOLUMES)
    took_s = time.monotonic() - began
    expect(db.open_and_check(there.node) == committed, "it has other rows than before the move")
    here.wait_following()
    for site in (here, there):
        site.wait_well()
    print(f"  planned, {here.name} to {there.name}: {took_s:.1f} s, all {committed} rows", flush=True)


def site_lose(db, site, behind):
    """Under load, in a run that only one volume has completed. Returns the least and the most rows of the run before."""
    least = db.commit(200)
    site.back_up()
    most, whole = db.sent, site.latest(behind)
    db.commit(400)
    db.sql("checkpoint;")  # now neither volume fits the other's earlier backup
    packs = f"{site.node.api.volume(behind)['id']}/packs/"
    site.proxy.fault = lambda method, path: s3_server.STALL if method == "PUT" and packs in path else None
    site.node.oxbow("schedule", "run", "s")
    (ahead,) = set(VOLUMES) - {behind}
    wait_until(lambda: site.latest(ahead) != whole, f"backup of {ahead}", PATIENCE_S, 0.1)
    db.commit(100)
    clusters.kill_all(site.nodes)
    db.crash()
    site.proxy.fault = lambda _method, _path: None
    return least, most


def site_return(db, old, new, written):
    began = time.monotonic()
    clusters.start_all(old.nodes)
    wait_until(lambda: all(f"volume {name} was taken over" in old.node.text("status", status=None) for name in VOLUMES),
               "news of the promotion", 60, 0.2)
    told_s = time.monotonic() - began
    refused(old.node, "oxbow volume demote db", "status", "--check")
    for name in VOLUMES:
        clusters.wait_primary(old.nodes, name, limit_s=PATIENCE_S)
    old.proxy.answered.clear()
    demoted = wait_until(old.demoted, "demotion", PATIENCE_S, 1)
    old.wait_following()
    fetched = sum(size for *_, size in old.proxy.answered)
    kept = [f"{v['name']}@{v['job']['result']['diverged_snapshot']}" for v in demoted]

    differing = 0
    for name, snapshot in zip(VOLUMES, kept):
        applied = [s["name"] for s in old.node.api.snapshots(name) if s["name"].startswith("oxbow.standby.")][-1]
        pairs = zip(old.chunks(snapshot), old.chunks(f"{name}@{applied}"))
        differing += sum(CHUNK_BYTES for before, now in pairs if before != now and any(now))
    expect(0 < fetched <= 1.1 * differing < BALLAST_BYTES / 2, f"it downloaded {fetched} bytes, and {differing} differ")

    clones = [f"{name}-kept" for name in VOLUMES]
    for snapshot, clone in zip(kept, clones):
        old.node.oxbow("volume", "clone", snapshot, clone)
    with db.holding(*written):
        rows = db.open_and_check(old.node, clones)
        db.close()
    for clone in clones:
        old.node.oxbow("volume", "delete", clone, "--yes")
    for site in (old, new):
        site.wait_well()
    print(f"  {old.name} is back: told after {told_s:.1f} s, keeps {rows} rows, downloads {fetched / MIB:.1f} MiB "
          f"for {differing / MIB:.1f} MiB that differ", flush=True)


def forced_move(db, here, there, behind):
    least, most = site_lose(db, here, behind)
    written = db.acknowledged, db.sent
    refused(there.node, "has not handed over 2 volumes", "volume", "promote", "--all", status=2)
    there.says("2 volumes promoted", "volume", "promote", "--all", "--yes")
    db.acknowledged, db.sent = least, most
    rows = db.open_and_check(there.node)
    db.commit(200)
    there.back_up()
    sent = sum(j["result"]["sent_bytes"] for j in there.node.oxbow("job", "list", "--all")["jobs"]
               if j["kind"] == "backup" and j["subject"].endswith(there.latest("db")))
    expect(0 < sent < BALLAST_BYTES / 4, f"the first backup after the promotion sent {sent} bytes")
    print(f"  forced, {here.name} to {there.name}: {rows} of {written[0]} rows; the next backup sends {sent / MIB:.1f} MiB", flush=True)
    db.close()
    site_return(db, here, there, written)
    db.open_and_check(there.node)


def postgresql_moves_there_and_back_planned_and_by_force():
    with harness.scratch_dir() as directory, s3_server.s3_running() as s3, contextlib.ExitStack() as stack:
        url, db = s3.bucket(), Database(directory)
        a, b = Site(stack, "a", s3, url), Site(stack, "b", s3, url)
        for name, size_bytes in VOLUMES.items():
            a.node.oxbow("volume", "create", name, "--size", str(size_bytes), "--replicas", "3")
        a.node.oxbow("volume", "move", "wal", "--to", a.nodes[1].name)
        db.install(a.node)
        a.node.oxbow(*SCHEDULE)
        a.back_up()
        for name in VOLUMES:
            b.node.oxbow("backup", "restore", name, name, "--standby", "--keep-id", "--interval", "1s", "--wait")
        b.node.oxbow(*SCHEDULE)

        planned_move(db, a, b)
        planned_move(db, b, a)
        forced_move(db, a, b, behind="db")
        forced_move(db, b, a, behind="wal")
        db.commit(100)
        db.close()


if __name__ == "__main__":
    s3_server.install()  # it may need the network
    rig.isolate("losetup", "mkfs.ext4", f"{POSTGRES_BIN}/postgres")
    sys.exit(harness.run_tests((postgresql_moves_there_and_back_planned_and_by_force,), sys.argv[1:]))
