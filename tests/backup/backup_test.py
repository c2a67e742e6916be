#!/usr/bin/python3
"""Targets and backups on real daemons, with a folder and a real S3 server. Each backup is read back without a daemon and compared.

    tests/backup/backup_test.py [--long] [NAME ...]

--long adds the tests of `make backups`. tests/simulated/backup_sim_test.c has the faults that need exact timing.
"""
import contextlib
import functools
import json
import os
import pty
import select
import subprocess
import sys
import tarfile
import time

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
import harness  # noqa: E402
from backup import s3_server  # noqa: E402
from backup.backup_site import PASSPHRASE, Disk, expect_backups, file_with, job_end, job_of, job_when, listed, packs, refused, site  # noqa: E402
from etcd import etcd_running  # noqa: E402
from harness import KIB, MIB, expect, new_id, wait_until  # noqa: E402

SERVERS = contextlib.ExitStack()


@functools.cache
def s3():
    return SERVERS.enter_context(s3_server.s3_running())


def an_incremental_backup_reads_only_the_changes_and_misses_none_after_trim_growth_and_revert():
    with site() as node:
        node.oxbow("target", "add", "t", node.folder, "--no-encrypt")
        disk, digests = Disk(node).write((0, 8 * MIB)), {}

        def back_up(name, *more):
            digests[f"db@{name}"] = disk.digest()
            return disk.back_up(name, *more)["read_bytes"]

        expect(back_up("full") == 8 * MIB, "holes were read")
        node.api.snapshot_create("db", "mine")
        at_mine = bytearray(disk.content)
        disk.scatter(5).trim(MIB + 4 * KIB, MIB)
        expect(back_up("changed") < 2 * MIB, "more than the changes was read")
        disk.grow(MIB + 4 * KIB)
        disk.write((len(disk.content) - 4 * KIB, 4 * KIB))
        expect(back_up("grown") <= 64 * KIB, "growth made it read everything")
        expect(back_up("same") == 0, "nothing had changed")
        node.cli("volume", "revert", "db@mine", "--yes")
        disk.content = at_mine.ljust(len(disk.content), b"\0")
        back_up("reverted")
        disk.scatter(3)
        disk.back_up("2026-01-02T03:04", "--snapshot", "mine")
        digests["db@2026-01-02T03-04"] = digests["db@full"]
        # Since that snapshot, the revert has written back what "changed" had changed.
        expect(back_up("last") < 2 * MIB, "a backup of an old snapshot made the next one read everything")
        expect(len(disk.snapshots()) == 2 and "mine" in disk.snapshots(), f"the snapshots: {disk.snapshots()}")
        expect(node.oxbow("backup", "show", "db@last")["kept_snapshot"] in disk.snapshots(), "the kept snapshot is not shown")

        node.api.volume_rename("db", "renamed")
        expect(listed(node, "renamed") == listed(node, "db") == dict.fromkeys(digests, "complete"), f"{listed(node)}")
        node.api.volume_delete("renamed")
        for name in ("full", "grown"):
            node.oxbow("backup", "delete", f"db@{name}", "--yes")
            del digests[f"db@{name}"]
        node.api.jobs_wait()
        expect_backups(node, digests, node.folder)
        expect(len(node.api.events("backup.started")) == len(node.api.events("backup.done")) == 7, "an event for each start and end")
        for reference in digests:
            node.oxbow("backup", "delete", reference, "--yes")
        node.api.jobs_wait()
        expect(not packs(node.folder), "the space was not freed by itself")


def mistakes_are_named_and_a_repeated_request_changes_nothing():
    with site() as node:
        disk = Disk(node, size_bytes=MIB).fill()
        refused(node, "oxbow target add", "backup", "create", "db", "one")
        secret = file_with(node, "secret", PASSPHRASE + "\n")
        for wanted, *words in (("mount", "nfs://server/export"), ("is a folder", node.folder, "--endpoint", "http://127.0.0.1:1"),
                               ("empty", node.folder, "--passphrase-file", file_with(node, "empty", "\r\n")),
                               ("more than one line", node.folder, "--passphrase-file", file_with(node, "two", "a\nb\n")),
                               ("needs a passphrase", node.folder), ("needs a passphrase", node.directory, "--read-write"),
                               ("not both", node.folder, "--no-encrypt", "--passphrase-file", secret),
                               ("the folder above", node.folder + "/typo/t", "--no-encrypt"),
                               ("not a folder", secret + "/below", "--no-encrypt"), ("does not exist", node.folder, "--read-only")):
            refused(node, wanted, "target", "add", "t", *words)
        expect(not node.oxbow("target", "list")["targets"], "a mistake left a target")
        expect(not os.path.exists(node.folder), "a mistake left a folder")
        target_id = new_id()
        for _ in range(2):
            said = node.text("target", "add", "t", f"file://{node.folder}/", "--passphrase-file", secret, "--id", target_id)
            expect("it is new and empty" in said, said)
            expect(all(item in said.partition("keep these")[2] for item in (f"file://{node.folder}", "mount", "passphrase")), said)
        refused(node, "already exists", "target", "add", "t", node.folder + "2", "--no-encrypt")
        refused(node, "passphrase", "target", "add", "u", node.folder, "--no-encrypt")
        refused(node, "passphrase", "target", "update", "t", "--passphrase-file", file_with(node, "wrong", "wrong"))
        refused(node, "mounted", "target", "update", "t", "--url", node.folder + "2")
        as_windows_saves_it = file_with(node, "windows", (PASSPHRASE + "\r\n").encode("utf-16"))
        said = node.text("target", "add", "u", node.folder, "--passphrase-file", as_windows_saves_it, "--read-only")
        expect("it holds no backups" in said, said)

        backup_id = new_id()
        first, again = (node.oxbow("backup", "create", "db", "one", "--target", "t", "--id", backup_id, "--wait") for _ in range(2))
        expect(first == again and listed(node, "--target", "u") == {"db@one": "complete"}, f"{first} {again}")
        for wanted, *words in (("choose one with --target", "create", "db", "two"),
                               ("targets are: ", "create", "db", "two", "--target", "v"),
                               ("read-only", "create", "db", "two", "--target", "u"),
                               ("read-only", "delete", "db@one", "--target", "u", "--yes"),
                               ("already exists", "create", "db", "one", "--target", "t"),
                               ("not found", "create", "no", "two", "--target", "t"),
                               ("another job", "create", "db", "two", "--target", "t", "--id", backup_id),
                               ("1 to 63", "create", "db", "a/b", "--target", "t"), ("VOLUME@NAME", "delete", "db", "--target", "t"),
                               ("snapshot", "create", "db", "two", "--target", "t", "--snapshot", "no"),
                               ("backup list", "show", "db@two", "--target", "t"), ("no backup", "verify", "other", "--target", "t"),
                               ("in progress", "cancel", "db@one")):
            refused(node, wanted, "backup", *words)
        refused(node, "--yes", "backup", "delete", "db@one", "--target", "t", status=2)
        refused(node, "already completed", "job", "cancel", backup_id)
        expect(len(disk.snapshots()) == 1, f"a mistake left a snapshot: {disk.snapshots()}")

        refused(node, "--yes", "target", "remove", "t", status=2)
        node.oxbow("target", "remove", "t", "--yes")
        wait_until(lambda: not disk.snapshots(), "deletion of the kept snapshot")
        expect(listed(node) == {"db@one": "complete"}, "removing the target touched its backups")
        expect("found backups of 1 volume" in (said := node.text("target", "add", "t", node.folder, "--passphrase-file", secret)), said)


def a_repeated_target_or_schedule_warns_of_what_differs():
    with site() as node:
        Disk(node, size_bytes=MIB)
        add = ("target", "add", "t", node.folder, "--id", new_id())
        secret = ("--passphrase-file", file_with(node, "secret", PASSPHRASE))
        for more, wanted in ((secret, "added"), (secret, "added"), ((*secret, "--timeout", "50"), "already exists"),
                             (("--passphrase-file", file_with(node, "other", "another one")), "already exists")):
            said = node.text(*add, *more)
            expect(f"target t {wanted}" in said and ("other settings" in said) == (wanted != "added"), said)

        create = ("schedule", "create", "s", "--cron", "@yearly", "--backup", "t", "--volume", "db", "--id", new_id())
        node.oxbow(*create)
        node.oxbow("schedule", "update", "s", "--snapshot")
        node.oxbow("target", "remove", "t", "--yes")
        said = node.text(*create)
        expect("already exists" in said and node.oxbow("schedule", "show", "s")["action"] == "snapshot", said)


def a_node_without_the_metastore_does_not_vouch_for_the_end_of_a_job():
    with etcd_running(1) as etcd, clusters.joined(etcd, 1) as (node,):
        node.api.call("POST", "/v1/volumes", {"name": "db", "size_bytes": MIB})
        node.oxbow("target", "add", "t", f"{node.directory}/t", "--passphrase-file", file_with(node, "secret", PASSPHRASE))
        job = new_id()
        node.oxbow("backup", "create", "db", "one", "--id", job, "--wait")
        expect("warnings" not in job_end(node, job), "a warning although etcd runs")
        etcd.members[0].kill()
        shown = job_of(node, job)
        expect(shown["state"] == "done" and "cannot confirm" in str(shown.get("warnings")), f"{shown}")
        expect("may have begun, ended or run again" in (said := node.text("job", "list", "--all")), said)
        node.kill()
        node.process = node.spawn()
        wait_until(lambda: node.cli("volume", "list", status=None).returncode != 3, "the daemon's socket")
        with subprocess.Popen([harness.OXBOW, "-s", node.socket, "job", "watch", job], stderr=subprocess.STDOUT, stdout=subprocess.PIPE,
                              text=True) as watching:
            has_spoken = select.select([watching.stdout], [], [], 30)[0]
            watching.kill()
            said = watching.stdout.read()
        expect(has_spoken and "Waiting to look up job" in said and "metastore" in said, f"'job watch' said: {said}")


def a_backup_is_throttled_guarded_and_cancelled_and_shows_a_bar():
    with site() as node:
        node.oxbow("target", "add", "t", node.folder, "--no-encrypt")
        disk = Disk(node).fill()
        node.api.snapshot_create("db", "before")
        before, digests = bytearray(disk.content), {"db@one": disk.scatter(4).digest()}
        job = node.oxbow("backup", "create", "db", "one", "--limit", "1K")
        expect(len(disk.snapshots()) == 2, "the request returned before the snapshot was taken")
        job_when(node, job["id"], lambda j: j["total_bytes"], "the beginning of the transfer")
        expect(listed(node) == {"db@one": "unfinished"} and "not complete" in node.text("backup", "list"), f"{listed(node)}")
        refused(node, "backup cancel db@one", "volume", "delete", "db", "--yes")
        refused(node, "needs this snapshot", "snapshot", "delete", f"db@{disk.snapshots()[-1]}")
        refused(node, "in progress", "backup", "delete", "db@one", "--yes")
        refused(node, "in progress", "backup", "create", "db", "one")
        refused(node, "in use", "target", "remove", "t")
        node.api.volume_revert("db", "before")
        disk.content = before

        master, terminal = pty.openpty()
        with subprocess.Popen([harness.OXBOW, "-s", node.socket, "job", "watch", job["id"]], stdout=subprocess.DEVNULL,
                              stderr=terminal) as watch:
            os.close(terminal)
            shown = b""
            while b"of 16" not in shown:
                shown += os.read(master, 4096)
            node.oxbow("backup", "throttle", "db@one", "none")
            expect(watch.wait(60) == 0 and b"backup db@one [" in shown, f"{shown}")
        os.close(master)
        expect_backups(node, digests, node.folder)

        kept, stored = disk.snapshots(), packs(node.folder)
        job = node.oxbow("backup", "create", "db", "two", "--limit", "1K")
        job_when(node, job["id"], lambda j: j["total_bytes"], "the beginning of the transfer")
        node.oxbow("backup", "cancel", "db")
        refused(node, "was cancelled", "job", "watch", job["id"])
        node.api.jobs_wait()
        expect(listed(node) == {"db@one": "complete"} and disk.snapshots() == kept and packs(node.folder) == stored,
               "the cancelled one left something")


def two_backups_run_at_once_and_a_restore_does_not_wait_for_them():
    with site() as node:
        node.oxbow("target", "add", "t", node.folder, "--no-encrypt")
        disks = [Disk(node, f"v{i}", 4 * MIB).fill() for i in range(3)]
        disks[0].back_up("old")
        jobs = [node.oxbow("backup", "create", disk.fill().name, "new", "--limit", "1K")["id"] for disk in disks]
        node.oxbow("backup", "restore", "v0@old", "restored", "--wait")
        expect([job_of(node, job)["state"] for job in jobs] == ["running", "running", "queued"], f"{node.api.jobs()}")
        node.oxbow("job", "throttle", jobs[0], "none")
        job_when(node, jobs[2], lambda job: job["state"] == "running", "the third one's turn")


def secrets_reach_every_node_and_appear_nowhere():
    url = s3().bucket() + "/prefix"
    with clusters.cluster() as (directory, (a, b, c)), s3_server.FaultyProxy(s3()) as proxy:
        flags = (*s3().flags, "--passphrase-file", file_with(a, "secret", PASSPHRASE))
        wrong_key = "wrong/secret+key/0123456789"
        wrong = file_with(a, "wrong", f"AWS_ACCESS_KEY_ID={s3_server.ACCESS_KEY}\r\nAWS_SECRET_ACCESS_KEY={wrong_key}\r\n")
        said = refused(a, "secret", "target", "add", "t", url, "--no-encrypt", "--endpoint", s3().endpoint, "--credentials-file", wrong)
        said += refused(a, "bucket", "target", "add", "t", "s3://no-such-bucket", *flags)
        said += refused(a, "password", "target", "add", "t", url, "--no-encrypt", "--endpoint", f"http://user:{wrong_key}@127.0.0.1:1")
        said += a.text("target", "add", "t", url, "--endpoint", s3().endpoint, *flags[-2:],
                       "--proxy", proxy.endpoint.replace("//", "//user:proxy-password@"),
                       env={**os.environ, "AWS_ACCESS_KEY_ID": s3_server.ACCESS_KEY, "AWS_SECRET_ACCESS_KEY": s3_server.SECRET_KEY})
        expect(all(item in said.partition("keep these")[2] for item in (url, s3().endpoint, "S3 keys", "passphrase")), said)
        said += refused(c, "secret", "target", "update", "t", "--credentials-file", wrong)
        said += c.text("target", "update", "t", "--credentials-file", s3().credentials_file)

        replicated, local = Disk(b, "db", 2 * MIB, copies="p0,p1,p2").fill(), Disk(c, "scratch", MIB).fill()
        clusters.wait_known(a)
        replicated.back_up("one", asked=a)
        a.oxbow("backup", "create", "p2/scratch", "one", "--wait")
        expect(proxy.requests, "the proxy was not used")
        expect_backups(a, {"db@one": replicated.digest(), "scratch@one": local.digest()}, url, *flags)

        for node in (a, b, c):
            for words in (("target", "list"), ("target", "show", "t"), ("target", "check", "t"), ("backup", "list"),
                          ("job", "list", "--all"),
                          ("events", "--all"), ("metrics",), ("status",)):
                said += node.text(*words) + node.text("-o", "json", *words)
            node.text("support", f"{directory}/bundle-{node.name}.tar.gz")
            with tarfile.open(f"{directory}/bundle-{node.name}.tar.gz") as bundle:
                said += "".join(m.name + bundle.extractfile(m).read().decode(errors="replace") for m in bundle if m.isfile())
            said += node.log_text()
        expect("target.added" in said and "daemon/targets.json" in said, "the search missed the sources")
        for secret in ("horse", s3_server.SECRET_KEY, wrong_key, "proxy-password"):
            expect(secret not in said, f"{secret} appears: {said[max(0, said.find(secret) - 200):][:400]}")

        with site() as elsewhere:
            refused(elsewhere, "passphrase", "target", "add", "old", url, "--no-encrypt", *s3().flags)
            elsewhere.oxbow("target", "add", "old", url, *flags)
            expect(listed(elsewhere) == {"db@one": "complete", "scratch@one": "complete"}, f"a new cluster lists {listed(elsewhere)}")


def time_limits_can_be_set_and_grow_until_a_slow_target_responds():
    url = s3().bucket()
    with site() as node, s3_server.FaultyProxy(s3()) as proxy:
        node.oxbow("target", "add", "t", url, "--no-encrypt", *proxy.flags)
        expect(node.oxbow("target", "update", "t", "--timeout", "1s")["timeout_s"] == 1, "the timeout is not shown")
        disk = Disk(node, size_bytes=MIB).fill()
        proxy.fault = lambda method, path: time.sleep(3) if method == "PUT" and "/packs/" in path else None
        disk.back_up("one")
        uploads = [path for method, path in proxy.requests if method == "PUT" and "/packs/" in path]
        expect(len(uploads) == 2, f"the data and the index were not sent once each: {uploads}")

        # The job's first run allows 1 s and 2 s, and its second 2 s and 4 s.
        proxy.fault = lambda _method, path: time.sleep(3) if "packs%2F" in path else None
        job = node.api.call("POST", "/v1/backup-verifications", {"backup": "db@one"})["id"]
        expect(job_end(node, job)["state"] == "done" and node.api.events("verify.waiting"), "the limit did not grow")
        expect_backups(node, {"db@one": disk.digest()}, url, *s3().flags)
        expect(node.oxbow("target", "update", "t", "--timeout", "0")["timeout_s"] is None, "the default is not back")


def a_running_job_takes_new_keys_and_waits_for_them_once_its_own_have_expired():
    if s3().kind != "minio":
        return "this radosgw has no STS"
    url = s3().bucket()
    with site() as node, s3_server.FaultyProxy(s3()) as proxy:
        def keys_replace():
            keys = s3().temporary_keys()
            node.oxbow("target", "update", "t", "--credentials-file", file_with(node, "keys", json.dumps(keys)))
            return keys["AccessKeyId"]

        def begin(*words):
            job = node.oxbow("backup", *words, "--limit", "1K")["id"]
            job_when(node, job, lambda j: j["total_bytes"], "the beginning of the transfer")
            return job

        node.oxbow("target", "add", "t", url, "--no-encrypt", *proxy.flags)
        disk, key = Disk(node, size_bytes=4 * MIB).fill(), s3_server.ACCESS_KEY
        for kind, *words in (("backup", "create", "db", "one"), ("restore", "restore", "db@one", "copy")):
            job, old, key = begin(*words), key, keys_replace()
            proxy.expired.add(old)
            node.oxbow("job", "throttle", "none", job)
            expect(job_end(node, job)["state"] == "done" and not node.api.events(f"{kind}.waiting"), f"the {kind} was interrupted")

        digests = {"db@one": disk.digest(), "db@two": disk.fill().digest()}
        job = begin("create", "db", "two")
        proxy.expired.add(key)
        node.oxbow("job", "throttle", "none", job)
        expect("expired" in job_when(node, job, lambda j: j["state"] == "waiting", "a reason")["message"], "the cause is not named")
        keys_replace()
        expect(job_end(node, job)["state"] == "done", "it did not go on")
        expect_backups(node, digests, url, *s3().flags)
    return None


def a_change_of_passphrase_that_is_cut_off_locks_nobody_out_and_can_be_repeated():
    url = s3().bucket()
    with site() as node, s3_server.FaultyProxy(s3()) as proxy:
        old, new, other = (file_with(node, name, f"{name} horse") for name in ("old", "new", "other"))
        node.oxbow("target", "add", "t", url, *proxy.flags, "--passphrase-file", old)
        node.oxbow("target", "add", "plain", node.folder, "--no-encrypt")
        refused(node, "not encrypted", "target", "update", "plain", "--new-passphrase-file", new)
        disk = Disk(node, size_bytes=MIB).fill()
        disk.back_up("one", "--target", "t")
        change = ("target", "update", "t", "--new-passphrase-file")

        denied = s3_server.s3_error(403, "AccessDenied")
        proxy.fault = lambda method, path: denied if method == "PUT" and "/keys/" in path else None
        refused(node, "keep both", *change, new)
        expect("unfinished" in node.text("target", "show", "t") and listed(node, "--target", "t"), "the old passphrase was dropped")
        refused(node, "another passphrase", *change, other)

        # The daemon dies as the target gets the new passphrase.
        proxy.fault = lambda method, path: node.kill() if proxy.requests[-2][1].count("/keys/") and method == "PUT" else None
        before = s3().get(url, "repo.json")
        node.oxbow(*change, new, check=False)
        wait_until(lambda: s3().get(url, "repo.json") != before, "the new repo.json")
        proxy.fault = lambda _method, _path: None
        node.start()
        expect(disk.back_up("two", "--target", "t")["read_bytes"] == 0, "the data was read again")
        expect("warnings" not in node.oxbow(*change, other), "the change is still unfinished")
        expect_backups(node, {"db@one": disk.digest(), "db@two": disk.digest()}, url, *s3().flags, "--passphrase-file", other)
        for former in (old, new):
            refused(node, "wrong", "backup", "list", "--from", url, *s3().flags, "--passphrase-file", former)


def a_bucket_that_keeps_deleted_objects_is_named():
    plain, versioned = s3().bucket(), s3().bucket()
    enabled = b"<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"
    s3().request("PUT", "/" + versioned.split("/")[2], [("versioning", "")], enabled)
    with site() as node:
        for name, url in (("plain", plain), ("versioned", versioned)):
            for words in (("add", name, url, "--no-encrypt", *s3().flags), ("update", name, "--timeout", "90")):
                said = node.text("target", *words)
                expect(("lifecycle rule" in said) == (url == versioned), f"{words}: {said}")


def one_cluster_writes_to_a_server_without_conditional_put_and_another_reads_until_it_takes_over():
    url = s3().bucket()
    with site() as first, site() as second, s3_server.FaultyProxy(s3()) as proxy:
        added = first.oxbow("target", "add", "t", first.folder, "--no-encrypt", "--single-writer")
        expect(not added["is_single_writer"], "a folder needs no owner")
        first.oxbow("target", "remove", "t")
        proxy.refuses_conditions = True
        add = ("target", "add", "t", url, "--no-encrypt", *proxy.flags)
        refused(first, "--single-writer", *add)
        expect(first.oxbow(*add, "--single-writer")["is_single_writer"], "it has no owner")
        ours, theirs = Disk(first, size_bytes=MIB).fill(), Disk(second, "logs", MIB).fill()
        ours.back_up("one")
        first.oxbow("target", "remove", "t")
        expect(not first.oxbow(*add)["is_read_only"], "the owner does not know its own target")
        digests = {"db@one": ours.digest(), "db@two": ours.scatter(2).digest(), "logs@one": theirs.digest()}
        ours.back_up("two")

        before = s3().keys(url)
        refused(second, "--take-over", *add, "--single-writer")
        expect("read-only here" in second.text(*add), "no remark")
        refused(second, "--take-over", "backup", "create", "logs", "one")
        refused(second, "--take-over", "target", "update", "t", "--read-write")
        second.oxbow("backup", "verify")
        # The owner stores its inventory a while after a change. Those are named after their clusters.
        changed, after = set(s3().keys(url)) ^ set(before), s3().keys(url)
        expect(all("/sites/" in f"/{key}" for key in changed) and len({key.split(".")[0] for key in after if "/sites/" in f"/{key}"}) <= 1,
               f"the reader wrote: {changed}")
        expect(not any("/staged/" in key for key in before), "a staged record was left")

        second.oxbow("target", "update", "t", "--take-over")
        theirs.back_up("one")
        refused(first, "another cluster owns", "backup", "create", "db", "three", "--wait")
        refused(first, "another cluster owns", "backup", "delete", "db@one", "--yes")
        refused(first, "another cluster owns", "target", "check", "t")
        expect(listed(first) == dict.fromkeys(digests, "complete"), f"{listed(first)}")
        expect_backups(second, digests, url, *s3().flags)


def a_private_ca_reaches_every_node():
    with s3_server.s3_running(tls=True) as server, clusters.cluster() as (_, (a, b, _c)):
        url = server.bucket()
        refused(a, "certificate", "target", "add", "t", url, "--no-encrypt", "--endpoint", server.endpoint,
                "--credentials-file", server.credentials_file)
        a.oxbow("target", "add", "t", url, "--no-encrypt", *server.flags)
        disk = Disk(b, size_bytes=MIB).fill()
        disk.back_up("one")
        expect_backups(a, {"db@one": disk.digest()}, url, *server.flags)


def a_backup_goes_on_from_where_it_was_after_a_kill_and_on_another_primary():
    size = 320 * MIB
    with clusters.cluster() as (directory, (a, b, c)):
        folder = os.path.join(directory, "backups")
        a.oxbow("target", "add", "t", folder, "--no-encrypt")
        disk = Disk(a, size_bytes=size, copies="p0,p1").fill()
        job = c.oxbow("backup", "create", "db", "one", "--limit", "40M")
        seen = {}

        def hold_after(count):
            wait_until(lambda: len(packs(folder)) >= count, f"{count} packs", 90)
            c.oxbow("backup", "throttle", "db", "1K")
            seen.update(packs(folder))

        hold_after(2)
        a.kill()
        a.start()
        c.oxbow("backup", "throttle", "db", "40M")
        hold_after(len(seen) + 1)
        a.kill()
        expect(listed(c) == {"db@one": "unfinished"}, f"{listed(c)}")
        c.oxbow("backup", "throttle", "db", "none")
        ended = job_end(c, job["id"])
        seen.update(packs(folder))
        result, sent = ended["result"], sum(seen.values())
        print(f"   {size // MIB} MiB, interrupted twice: {sent // MIB} MiB sent in all, "
              f"{result['read_bytes'] // MIB} MiB read by the last primary")
        expect(ended["state"] == "done" and ended["node"] == b.name, f"{ended}")
        expect(result["resumed_bytes"] >= 96 * MIB and result["read_bytes"] <= size - 96 * MIB and sent < size + 100 * MIB,
               f"it started over: {result}")

        # The changes since the kept snapshot are then asked of a replica that was rebuilt from nothing.
        digests = {"db@one": disk.digest()}
        disk.node = b
        disk.scatter(8).trim(5 * MIB, MIB)
        b.oxbow("replica", "add", "db", "p2")
        wait_until(lambda: clusters.role_of(b, "p2") == "member", "the rebuild", 120, 0.05)
        disk.scatter(8)
        b.oxbow("volume", "move", "db", "--to", c.name)
        wait_until(lambda: clusters.serves(c), "service by the new primary")
        disk.node = c
        expect(disk.back_up("two")["read_bytes"] < 4 * MIB, "the next backup was not incremental")
        expect_backups(c, digests | {"db@two": disk.digest()}, folder)


def a_target_that_hangs_stalls_nothing_and_the_job_says_what_it_waits_for():
    url = s3().bucket()
    with site() as node, s3_server.FaultyProxy(s3()) as proxy:
        node.oxbow("target", "add", "t", url, "--no-encrypt", *proxy.flags)
        node.oxbow("target", "add", "near", node.folder, "--no-encrypt")
        disks = [Disk(node, f"v{i}", MIB).fill() for i in range(4)]
        digests = {f"{disk.name}@one": disk.digest() for disk in disks}
        proxy.fault = lambda _method, _path: s3_server.STALL
        jobs = [node.oxbow("backup", "create", disk.name, "one", "--target", "t")["id"] for disk in disks]
        disks[0].scatter(4)
        expect(sorted(job_of(node, job)["state"] for job in jobs).count("queued") >= 2, "more than two jobs run at once")
        said = job_when(node, jobs[0], lambda job: job["state"] == "waiting", "a reason")["message"]
        expect("target t" in said and said in node.text("job", "list") and node.api.events("backup.waiting"), said)
        refused(node, "backup v0@one is waiting: target t", "status", "--check")
        disks[0].back_up("near", "--target", "near")
        expect("v0@near" in refused(node, "target t", "backup", "list"), "one target hides the other's backups")
        node.oxbow("job", "cancel", jobs[3])
        expect(job_end(node, jobs[3])["state"] == "cancelled", "a job cannot be cancelled while its target hangs")
        del digests["v3@one"]
        expect(node.stop() == 0, "the daemon did not stop cleanly")
        proxy.fault = lambda _method, _path: None
        node.start()
        expect([job_end(node, job)["state"] for job in jobs[:3]] == ["done"] * 3, "the jobs did not go on")
        expect_backups(node, digests, url, *s3().flags)
        node.text("status", "--check")

        proxy.fault = lambda method, path: s3_server.UNAVAILABLE if method == "PUT" and "/packs/" in path else None
        job = node.oxbow("backup", "create", disks[2].fill().name, "two", "--target", "t")["id"]
        waiting = job_when(node, job, lambda job: job["state"] == "waiting", "a reason")
        expect((waiting["done_bytes"], waiting["total_bytes"]) == (0, MIB), f"what is not stored counts as done: {waiting}")
        expect(f"/volumes/{disks[2].id}/packs/" in (said := node.text("volume", "why", "v2")), said)
        node.oxbow("job", "cancel", job)

        denied = s3_server.s3_error(403, "AccessDenied")
        proxy.fault = lambda method, _path: denied if method == "PUT" else None
        kept = disks[1].scatter(1).snapshots()
        refused(node, "AccessDenied", "backup", "create", "v1", "two", "--target", "t", "--wait")
        expect(node.api.events("backup.failed") and disks[1].snapshots() == kept, "the failure has no event, or left its snapshot")


def can_mount():
    return subprocess.run(["unshare", "--mount", "true"], capture_output=True, check=False).returncode == 0


def own_folder_node(directory, index):
    """The last node has another file system at DIRECTORY/mnt."""
    mount = os.path.join(directory, "mnt")
    os.makedirs(mount, exist_ok=True)
    unshared = ["unshare", "--mount", "sh", "-c", 'mount -t tmpfs tmpfs "$0" && exec "$@"', mount]
    return clusters.Node(directory, index, started_by=unshared if index == 2 else ())


def a_folder_that_one_node_does_not_share_is_named():
    if not can_mount():
        return "needs mount namespaces"
    with clusters.cluster(own_folder_node) as (directory, (a, b, c)):
        folder = os.path.join(directory, "mnt", "backups")
        expect("mounted" in refused(a, "node n2 cannot use", "target", "add", "t", folder, "--no-encrypt"), "the cause is not named")
        expect(not b.oxbow("target", "list")["targets"], "it was added")
        expect("n2" in json.dumps(a.oxbow("target", "add", "t", folder, "--no-encrypt", "--force")["warnings"]), "no warning")
        stored = a.oxbow("target", "show", "t")
        repeated = a.api.call("POST", "/v1/targets", {key: stored[key] for key in ("id", "name", "url")})
        expect("n2" in json.dumps(repeated["warnings"]), f"a repeated request must keep the target, and warn: {repeated}")
        states = {n["node"]: n["state"] for n in json.loads(b.oxbow("target", "check", "t", check=False).stdout)["nodes"]}
        expect(states == {"n0": "ok", "n1": "ok", "n2": "failed"}, f"{states}")
        disk = Disk(c, size_bytes=MIB, copies="p0,p2").fill()
        job = c.oxbow("backup", "create", "db", "one")["id"]
        expect("mounted" in job_when(a, job, lambda j: j["state"] == "waiting", "a reason")["message"], "the job does not name the cause")
        c.oxbow("volume", "move", "db", "--to", a.name)
        expect(job_end(b, job)["state"] == "done", "it did not go on with the new primary")
        expect_backups(a, {"db@one": disk.digest()}, folder)
    return None


def a_folder_that_systemd_hides_is_explained():
    if not can_mount() or any(path.startswith("/home/") for path in (harness.BUILD, harness.SCRATCH)):
        return "needs mount namespaces, and a tree outside /home"
    protect_home = ["unshare", "--mount", "sh", "-c", 'mount -t tmpfs -o ro,mode=000 tmpfs /home && exec "$@"', "sh"]
    with harness.scratch_dir() as directory, harness.running_daemon(directory, started_by=protect_home) as node:
        refused(node, "under systemd", "target", "add", "t", "/home/somebody/backups", "--no-encrypt")
    return None


def only_an_administrator_changes_targets():
    port = harness.free_port()
    with site("--api", f"tcp:127.0.0.1:{port}") as node:
        Disk(node, size_bytes=MIB)
        tokens = {role: file_with(node, role, node.text("-q", "token", "create", role, "--role", role))
                  for role in ("read", "operate", "admin")}

        def may(role, *words):
            done = subprocess.run([harness.OXBOW, "-s", f"http://127.0.0.1:{port}", "--token-file", tokens[role], *words],
                                  capture_output=True, text=True, check=False)
            expect(done.returncode == 0 or "requires the role" in done.stderr, f"{words}: {done.stderr}")
            return done.returncode == 0

        for least, *words in (("admin", "target", "add", "t", node.folder, "--no-encrypt"),
                              ("admin", "target", "update", "t", "--read-write"),
                              ("operate", "backup", "create", "db", "one", "--wait"), ("read", "backup", "list"),
                              ("read", "target", "show", "t"),
                              ("operate", "backup", "verify"), ("operate", "backup", "delete", "db@one", "--yes"),
                              ("admin", "target", "remove", "t")):
            expect(next(role for role in tokens if may(role, *words)) == least, f"{words} does not need exactly the role {least}")


TESTS = (
    an_incremental_backup_reads_only_the_changes_and_misses_none_after_trim_growth_and_revert,
    mistakes_are_named_and_a_repeated_request_changes_nothing,
    a_repeated_target_or_schedule_warns_of_what_differs,
    a_node_without_the_metastore_does_not_vouch_for_the_end_of_a_job,
    a_backup_is_throttled_guarded_and_cancelled_and_shows_a_bar,
    two_backups_run_at_once_and_a_restore_does_not_wait_for_them,
    secrets_reach_every_node_and_appear_nowhere,
    one_cluster_writes_to_a_server_without_conditional_put_and_another_reads_until_it_takes_over,
    a_change_of_passphrase_that_is_cut_off_locks_nobody_out_and_can_be_repeated,
    a_running_job_takes_new_keys_and_waits_for_them_once_its_own_have_expired,
    time_limits_can_be_set_and_grow_until_a_slow_target_responds,
    a_folder_that_one_node_does_not_share_is_named,
    a_folder_that_systemd_hides_is_explained,
    only_an_administrator_changes_targets,
    a_bucket_that_keeps_deleted_objects_is_named,
)
LONG_TESTS = (
    a_private_ca_reaches_every_node,
    a_backup_goes_on_from_where_it_was_after_a_kill_and_on_another_primary,
    a_target_that_hangs_stalls_nothing_and_the_job_says_what_it_waits_for,
)

if __name__ == "__main__":
    with SERVERS:
        sys.exit(harness.run_tests(TESTS + LONG_TESTS * ("--long" in sys.argv), [a for a in sys.argv[1:] if a != "--long"]))
