#!/usr/bin/python3
"""`kubectl oxbow` on a real API server, under writers and GitOps, killed after each of its changes.

    tests/kubernetes/plugin_test.py [NAME ...]       only the tests whose names contain NAME
"""
import concurrent.futures
import contextlib
import datetime
import functools
import itertools
import json
import os
import pathlib
import sys
import time
import unittest.mock
import zoneinfo

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import harness  # noqa: E402
from harness import MIB, expect, wait_until  # noqa: E402
from kubernetes.lab_api import Refused, path_of  # noqa: E402
from kubernetes.plugin_world import CLAIMS, DRIVER, VOLUMES, claim_spec, pod_spec, world_running  # noqa: E402

ADMISSION = "/apis/admissionregistration.k8s.io/v1"
NUMBERS = itertools.count()


class App:
    """A namespace with a StatefulSet, whose pod has the claim data-db-0 from its template, and the block claim `disk` from Git."""

    def __init__(self, world, **more):
        self.world, self.api, self.namespace, self.claims = world, world.api, f"app-{next(NUMBERS)}", ["data-db-0", "disk"]
        world.server.namespace(self.namespace)
        world.git[self.namespace, "disk"] = claim_spec(volumeMode="Block", **more)
        self.workload("statefulsets", "db", "disk", volumeClaimTemplates=[{"metadata": {"name": "data"}, "spec": claim_spec(**more)}])
        self.expect_intact()
        self.old = self.volumes()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        """Keeps the world's steps short."""
        with self.world.lock:
            del self.world.git[self.namespace, "disk"]
        for path in (path_of("statefulsets", None, self.namespace), path_of("deployments", None, self.namespace),
                     f"/apis/apps/v1/namespaces/{self.namespace}/replicasets", path_of("pods", None, self.namespace),
                     path_of(CLAIMS, None, self.namespace)):
            self.api.call("DELETE", path)
        for name in self.all_volumes():
            with contextlib.suppress(Refused):
                self.api.delete(VOLUMES, name)
        for name in self.mentioned_in("/api/v1/namespaces/storage/configmaps"):
            self.api.call("DELETE", f"/api/v1/namespaces/storage/configmaps/{name}")

    def workload(self, plural, name, claim, **spec):
        labels = {"app": name}
        self.api.create(plural, name, self.namespace, spec={
            "selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": pod_spec(claim)}, **spec})

    def adopt(self, *words, **more):
        return self.world.plugin("adopt", "-n", self.namespace, "--yes", *words, **more)

    def volumes(self):
        return {self.world.volume_of(self.namespace, claim)["metadata"]["name"] for claim in self.claims}

    def all_volumes(self):
        return {v["metadata"]["name"]: v["spec"]["persistentVolumeReclaimPolicy"] for v in self.api.items(VOLUMES)
                if v["spec"]["claimRef"]["namespace"] == self.namespace}

    def mentioned_in(self, path):
        return [item["metadata"]["name"] for item in self.api.call("GET", path)["items"]
                if f'"{self.namespace}"' in json.dumps(item).replace("\\", "")]

    def holds(self):
        return self.mentioned_in(f"{ADMISSION}/validatingadmissionpolicies")

    def pod_uid(self):
        return self.api.get("pods", "db-0", self.namespace)["metadata"]["uid"]

    def expect_intact(self):
        """The pods write, and each claim has every line that was ever written to it."""
        for name in self.claims:
            key = (self.namespace, name)
            before = self.world.written[key]
            wait_until(lambda: self.world.written[key] > before, f"write to {key}", 120, 0.05)
            with self.world.lock:
                found = self.world.lines_file(self.api.get(CLAIMS, name, self.namespace)).read_bytes().rstrip(b"\0")
                expect(found == b"".join(b"%7d\n" % i for i in range(self.world.written[key])), f"{key} has lost lines")

    def expect_tidy(self):
        self.expect_intact()
        names = [item["metadata"]["name"] for plural in ("pods", CLAIMS) for item in self.api.items(plural, self.namespace)]
        expect(not any("oxbow" in name for name in names) and not self.holds(), f"left behind: {names} {self.holds()}")
        expect(self.api.get("statefulsets", "db", self.namespace)["metadata"]["generation"] == 1, "the StatefulSet differs from Git")
        expect(self.api.get(CLAIMS, "disk", self.namespace)["metadata"]["labels"] == {"from": "git"}, "the claim lost its labels")

    def expect_adopted(self):
        self.expect_tidy()
        expect(all(self.world.volume_of(self.namespace, c)["spec"]["csi"]["driver"] == DRIVER for c in self.claims), "not on Oxbow")
        expect(self.all_volumes() == dict.fromkeys(self.old | self.volumes(), "Retain"), f"volumes: {self.all_volumes()}")

    def expect_undone(self):
        self.expect_tidy()
        expect(self.volumes() == self.old and all(self.all_volumes()[name] == "Delete" for name in self.old), f"{self.all_volumes()}")
        expect(not self.mentioned_in("/api/v1/namespaces/storage/configmaps"), "the record is left")


def after(method, suffix):
    return lambda changes: changes[-1].startswith(method) and changes[-1].endswith(suffix)


def expect_in(output, *texts):
    expect(all(text in output for text in texts), f"expected {texts} in: {output}")


def at_every_step(world, scene):
    """`scene` gets an application and the `kills` of a step. It returns whether the command had that many."""
    def work(_):
        for step in steps:
            with App(world) as app:
                try:
                    if not scene(app, lambda changes: len(changes) == step):
                        return step
                except harness.Broken as why:
                    raise harness.Broken(f"killed after change {step}: {why}") from None

    steps = itertools.count(1)
    with concurrent.futures.ThreadPoolExecutor(6) as pool:
        count = min(pool.map(work, range(6))) - 1
    expect(count > 20, f"only {count} steps")
    print(f"  killed after each of {count} changes")


def commands_get_their_input_and_return_their_status(world):
    world.plugin("target", "add", "t", f"file://{world.daemon.folder}-secret", "--passphrase-file", "-", stdin="a long passphrase\n")
    world.daemon.cli("backup", "list", "--from", f"{world.daemon.folder}-secret", "--passphrase-file", "-", stdin="a long passphrase\n")
    expect(json.loads(world.plugin("-o", "json", "target", "list", "--on=node"))["targets"][0]["name"] == "t", "no target")
    world.plugin("target", "remove", "t", "--yes")
    world.plugin("volume", "show", "missing", status=1)
    world.plugin("volume", "frob", status=2)
    expect_in(world.plugin("status", "--on", "elsewhere", status=1), "no daemon is running on elsewhere")
    expect_in(world.plugin("console", status=1), "console.port")
    for words in (["adopt"], ["adopt", "data"], ["adopt", "a/b", "-n", "c"], ["adopt", "a/b", "--discard-changes"], ["rollback", "a/b"],
                  ["adopt", "a/b", "--overwrite"], ["restore", "a/b", "a/c", "v@b"], ["restore", "a/b", "b1", "--at=1h"]):
        world.plugin(*words, status=2)


def a_plan_or_a_refusal_changes_nothing(world):
    with App(world) as app:
        def says(text, *words, status=1):
            expect_in(world.plugin("adopt", *words, status=status, kills=bool) or "it changed something", text)

        claim = f"{app.namespace}/disk"
        says("restarts pod db-0", claim, "--dry-run", status=0)
        says("--yes", claim)
        says("no StorageClass named other", claim, "-y", "--to=other")
        says("not a size", claim, "-y", "--size=big")
        says("not found", f"{claim}s", "-y")
        says("not the name", f"{claim}?x", "-y")
        says("no StorageClass named olde", "--class=olde", "-y")
        says("has no claims", "--namespace=typo", "-y")
        says("No such claim", claim, "-y", "--undo", status=0)
        world.api.create(VOLUMES, "folder", spec={"hostPath": {"path": "/srv"}, "capacity": {"storage": "1Mi"}, "storageClassName": "old",
                                                  "accessModes": ["ReadWriteOnce"],
                                                  "claimRef": {"namespace": app.namespace, "name": "idle"}})
        world.api.create(CLAIMS, "idle", app.namespace, spec=claim_spec(volumeName="folder"))
        wait_until(lambda: world.api.get(CLAIMS, "idle", app.namespace)["status"]["phase"] == "Bound", "bound claim", 60, 0.1)
        says("--node", f"{app.namespace}/idle", "-y")
        world.api.create("pods", "bare", app.namespace, spec=pod_spec("data-db-0"))
        says("bare has no controller", f"{app.namespace}/data-db-0", "-y")
        for level, text, status in (("baseline", "old -> oxbow", 0), ("restricted", "runs as root", 1)):
            world.server.kubectl("label", "--overwrite", "namespace", app.namespace, f"pod-security.kubernetes.io/enforce={level}")
            says(text, claim, "--dry-run", status=status)


def a_class_is_adopted_and_finished(world):
    with App(world, storageClassName="other", accessModes=["ReadWriteMany"]) as shared, App(world) as bystander, \
            App(world, storageClassName="other", accessModes=["ReadWriteOncePod"]) as closed:
        def apply(storage_class, version):
            world.server.kubectl("apply", "--server-side", "--field-manager=git", "-n", shared.namespace, "-f", "-", stdin=json.dumps({
                "apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "disk", "annotations": {"version": version}},
                "spec": claim_spec(storageClassName=storage_class, accessModes=["ReadWriteMany"])}))

        apply("other", "1")
        shared.workload("deployments", "web", "disk", replicas=2)
        uid = bystander.pod_uid()
        expect_in(world.plugin("adopt", "--class=other", "-y"), f"-n {shared.namespace} delete statefulset db --cascade=orphan",
                  f"claim {closed.namespace}/disk: set storageClassName: oxbow\n")
        shared.expect_adopted()
        closed.expect_adopted()
        expect(world.volume_of(shared.namespace, "disk")["spec"]["accessModes"] == ["ReadWriteMany"], "the access mode changed")
        expect(bystander.pod_uid() == uid and bystander.volumes() == bystander.old, "another class was touched")
        apply("oxbow", "2")
        expect(world.plugin("adopt", "--class=other", kills=bool), "a repeat changed something")
        closed.adopt("--undo")
        closed.expect_undone()
        expect(not shared.adopt("--finish", kills=lambda changes: len(changes) == 2), "not killed")
        expect_in(shared.adopt("--undo", status=1), "is being finished")
        expect_in(shared.adopt("--finish"), *shared.old)
        expect(shared.all_volumes() == dict.fromkeys(shared.old, "Retain") | dict.fromkeys(shared.volumes(), "Delete"), "wrong policies")


def a_failed_copy_gives_the_pods_back(world):
    with App(world) as app:
        for copy_pass in ("live", "final"):
            world.failing, uid = {(app.namespace, copy_pass)}, app.pod_uid()
            expect_in(app.adopt(status=1), "No such file or directory")
            app.expect_intact()
            expect(app.volumes() == app.old and (app.pod_uid() == uid) == (copy_pass == "live"), f"wrong state after {copy_pass}")
        world.failing = {(app.namespace, "back")}
        app.adopt()
        app.adopt("--undo", status=1)
        app.expect_intact()
        expect_in(app.adopt("--undo", "--discard-changes", status=1), "begun to overwrite")
        app.adopt()
        app.expect_adopted()


def a_pending_copy_shows_no_warning_of_its_claim_once_that_is_bound(world):
    def warn(kind, meta, second, message):
        about = {"kind": kind, **{key: meta[key] for key in ("namespace", "name", "uid")}}
        with contextlib.suppress(Refused):  # it exists after the first step
            world.api.create("events", meta["uid"], meta["namespace"], involvedObject=about, type="Warning", message=message,
                             lastTimestamp=f"2027-01-01T00:00:0{second}Z")

    def stay_pending(pod, claims, usual_step=world.pod_step):
        if pod["status"]["phase"] == "Pending" and "deletionTimestamp" not in pod["metadata"]:
            warn("Pod", pod["metadata"], 1, "cannot mount")
        else:
            usual_step(pod, claims)

    with App(world) as app:
        with unittest.mock.patch.object(world, "provision", lambda meta, _: warn("PersistentVolumeClaim", meta, 2, "no free space")):
            expect_in(app.adopt("--timeout=5", status=1), "has not started: no free space")
        with unittest.mock.patch.object(world, "pod_step", stay_pending):
            wait_until(lambda: all(c["status"]["phase"] == "Bound" for c in world.api.items(CLAIMS, app.namespace)), "binding", 60, 0.1)
            expect_in(app.adopt("--timeout=5", status=1), "has not started: cannot mount")


def discarding_changes_leaves_the_old_volumes_as_they_were(world):
    with App(world) as app:
        app.adopt()
        new = app.volumes()
        app.expect_adopted()
        app.adopt("--undo", "--discard-changes")
        expect(app.volumes() == app.old and all(app.all_volumes()[name] == "Retain" for name in new), f"{app.all_volumes()}")
        with harness.failing("has lost lines"):
            app.expect_intact()


def a_running_job_is_not_stopped(world):
    with App(world) as app:
        owner = {"apiVersion": "batch/v1", "kind": "Job", "name": "dump", "uid": "1", "controller": True}
        world.api.create("pods", "dump", app.namespace, metadata={"ownerReferences": [owner]}, spec=pod_spec("disk"))
        uid = app.pod_uid()
        expect_in(app.adopt("--timeout=20", status=1), "Job/dump has not finished")
        expect(app.pod_uid() == uid and not app.holds(), "the application was stopped")
        world.api.patch("pods", "dump/status", app.namespace, status={"phase": "Succeeded"})
        app.adopt()
        app.expect_adopted()


def a_second_command_takes_over(world):
    with App(world) as app:
        def undoes(changes):
            if after("DELETE", "/data-db-0")(changes):
                app.adopt("--undo")
        expect_in(app.adopt(kills=undoes, status=1), "another command has taken over")
        app.expect_undone()


def writes_after_a_hold_was_removed_by_hand_are_kept(world):
    for words, check in (([], App.expect_adopted), (["--undo"], App.expect_undone)):
        with App(world) as app:
            expect(not app.adopt(kills=after("PATCH", "/data-db-0")), "not killed")  # one claim is switched, and one is not
            world.api.call("DELETE", f"{ADMISSION}/validatingadmissionpolicies/{app.holds()[0]}")
            app.expect_intact()
            app.adopt(*words)
            check(app)


def a_claim_is_rolled_back_and_restored(world):
    with App(world, storageClassName="oxbow") as app:
        daemon, claim, persistent = world.daemon, f"{app.namespace}/disk", world.volume_of(app.namespace, "disk")
        name, volume_id = persistent["metadata"]["name"], persistent["spec"]["csi"]["volumeHandle"]

        def gives(pattern, *words):
            daemon.qemu_io(name, "write -P 9 0 1M")
            uid = app.pod_uid()
            world.plugin(*words, "-y")
            daemon.qemu_io(name, f"read -P {pattern} 0 1M")
            expect(app.pod_uid() != uid, "the pod was not restarted")
            app.expect_tidy()

        daemon.cli("target", "add", "t", f"file://{daemon.folder}", "--no-encrypt")
        for pattern in (1, 2):
            daemon.qemu_io(name, f"write -P {pattern} 0 1M")
            snapshot = daemon.api.snapshot_create(name, f"s{pattern}")
            daemon.cli("backup", "create", name, f"b{pattern}", "--wait")
        daemon.api.volume_grow(name, 2 * MIB)
        world.api.patch(VOLUMES, name, spec={"capacity": {"storage": "2Mi"}})
        gives(1, "-n", app.namespace, "rollback", "disk", "s1")
        expect(daemon.api.volume(name)["size_bytes"] == 2 * MIB, "the volume is smaller than its claim")
        gives(2, "restore", claim)
        gives(1, "restore", claim, "b1")

        snapshot_api_install(world)
        snapshot_declare(world, app.namespace, "s1", f"{volume_id}@{snapshot['id']}")
        snapshot_declare(world, app.namespace, "offsite", f"backup://t/{name}@b1")
        gives(2, "rollback", claim, "volumesnapshot/s1")
        gives(1, "rollback", claim, "offsite")
        for text, *words in (("two snapshots", "rollback", claim, "s1"), ("no snapshot", "rollback", claim, "Missing"),
                             ("no snapshot", "rollback", f"{app.namespace}/data-db-0", "s1"), ("no backup b3", "restore", claim, "b3"),
                             ("To use it anyway", "rollback", f"{app.namespace}/data-db-0", "offsite"),
                             ("error: ", "restore", claim, "other@b3")):
            expect_in(world.plugin(*words, "-y", status=1, kills=bool) or "it changed something", text)


def snapshot_declare(world, namespace, title, handle, **meta):
    group, common = "/apis/snapshot.storage.k8s.io/v1", {"apiVersion": "snapshot.storage.k8s.io/v1", "metadata": {"name": title}}
    snapshots, contents = f"{group}/namespaces/{namespace}/volumesnapshots", f"{group}/volumesnapshotcontents"
    made = world.api.call("POST", snapshots, {**common, "kind": "VolumeSnapshot", "metadata": {"name": title, **meta},
                                              "spec": {"source": {"volumeSnapshotContentName": title}}})
    world.api.call("POST", contents, {**common, "kind": "VolumeSnapshotContent", "spec": {
        "driver": DRIVER, "deletionPolicy": "Retain", "source": {"snapshotHandle": handle},
        "volumeSnapshotRef": {key: made["metadata"][key] for key in ("namespace", "name", "uid")}}})
    world.api.call("PATCH", f"{contents}/{title}/status", {"status": {"snapshotHandle": handle}})
    world.api.call("PATCH", f"{snapshots}/{title}/status", {"status": {"readyToUse": True, "boundVolumeSnapshotContentName": title}})


class Group:
    """The claims of some applications on Oxbow, whose volumes begin with one byte each. It notes what each starting pod would find."""

    def __init__(self, *apps):
        self.apps, self.world, self.daemon, self.name = apps, apps[0].world, apps[0].world.daemon, f"g-{apps[0].namespace}"
        self.titles = [f"{app.namespace}/{claim}" for app in apps for claim in app.claims]
        self.volumes = [self.world.volume_of(*title.split("/"))["metadata"]["name"] for title in self.titles]
        self.starts = []
        self.world.starting = lambda pod: self.starts.append(self.read())
        self.write(1)
        self.daemon.cli("snapshot", "create-group", self.name, *self.volumes)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.world.starting = lambda pod: None
        self.world.fault.unlink(missing_ok=True)

    def write(self, byte):
        for volume in self.volumes:
            self.daemon.qemu_io(volume, f"write -P {byte} 0 4k")

    def read(self):
        found = []
        for volume in self.volumes:
            client = self.daemon.nbd_client(volume)
            found.append(client.pread(4096, 0)[0])
            client.shutdown()
        return found

    def expect(self, *wanted):
        """Also of every pod that has started since the last call."""
        for app in self.apps:
            app.expect_tidy()
        with self.world.lock:
            found, self.starts = [self.read(), *self.starts], []
        expect(all(one == list(wanted) for one in found), f"expected {wanted}. The claims have, and pods started on: {found}")

    def gives(self, wanted, *words):
        self.write(9)
        output = self.world.plugin(*words, "-y")
        self.expect(*wanted)
        return output

    def refuses(self, text, *words):
        expect_in(self.world.plugin(*words, "-y", status=1, kills=bool) or "it changed something", text)

    def schedule(self):
        self.daemon.cli("target", "add", self.name, f"file://{self.daemon.folder}-{self.name}", "--no-encrypt")
        self.daemon.cli("schedule", "create", self.name, "--cron=@yearly", f"--backup={self.name}", "--group", "--keep-last=9",
                        *(f"--volume={volume}" for volume in self.volumes))

    def back_up(self, byte):
        """The run's name."""
        def runs():
            return {b["name"] for b in self.daemon.api.call("GET", f"/v1/backups?target={self.name}")["backups"]}

        self.write(byte)
        before = runs()
        self.daemon.cli("schedule", "run", self.name, "--wait")
        return min(runs() - before)


def a_group_is_rolled_back_whole_or_not_at_all(world):
    with App(world, storageClassName="oxbow") as app, App(world, storageClassName="oxbow") as other, Group(app, other) as group:
        first, second, third, _ = group.titles
        group.refuses(f"rollback {first} {third} {other.namespace}/disk {group.name}", "rollback", first, group.name)
        expect_in(group.gives([1, 1, 1, 1], "rollback", second, third, group.name), *group.titles)
        expect_in(group.gives([9, 1, 9, 9], "rollback", second, group.name, "--only"), "Warning: of the group snapshot")

        group.write(2)
        for volume in group.volumes:
            world.daemon.api.snapshot_create(volume, "single")
        group.gives([2, 2, 9, 9], "rollback", "-n", app.namespace, *app.claims, "single")

        group.write(3)
        snapshot_api_install(world)
        owner = {"apiVersion": "groupsnapshot.storage.k8s.io/v1", "kind": "VolumeGroupSnapshot", "name": "monday", "uid": "1"}
        made = world.daemon.api.call("POST", "/v1/snapshot-groups", {"name": "declared", "volumes": group.volumes[:2]})
        for number, member in enumerate(made["snapshots"]):
            snapshot_declare(world, app.namespace, f"member-{number}", f"{member['volume_id']}@{member['id']}", ownerReferences=[owner])
        group.gives([3, 3, 9, 9], "rollback", second, "monday")
        group.gives([3, 3, 9, 9], "rollback", first, "member-0")
        world.daemon.api.call("DELETE", f"/v1/snapshot-groups/{made['id']}?keep_snapshots=true")  # as a lost metastore leaves them
        group.gives([3, 3, 9, 9], "rollback", first, "declared")

        world.daemon.api.volume_create("outside", MIB)
        world.daemon.cli("snapshot", "create-group", "wider", "outside", *group.volumes[:2])
        group.refuses("volume outside has no claim", "rollback", first, "wider")


def a_group_is_restored_from_one_run(world):
    with App(world, storageClassName="oxbow") as app, App(world, storageClassName="oxbow") as other, Group(app) as group:
        first, second = group.titles
        group.schedule()
        runs = [group.back_up(byte) for byte in (2, 3, 4)]
        target = f"--target={group.name}"
        group.gives([4, 4], "restore", first)
        group.gives([2, 2], "restore", first, second, runs[0])
        group.gives([2, 2], "restore", second, f"{group.volumes[1]}@{runs[0]}", target)
        world.daemon.cli("backup", "delete", f"{group.volumes[1]}@{runs[2]}", target, "--yes")
        group.refuses("1 complete backups of 2", "restore", first, runs[2])
        group.gives([4, 3], "restore", first, second, "--only")
        world.daemon.cli("backup", "create", group.volumes[0], "alone", target, "--wait")
        expect_in(group.gives([3, 3], "restore", first), "alone, is not part of a whole run")

        snapshot_api_install(world)
        owner = {"apiVersion": "groupsnapshot.storage.k8s.io/v1", "kind": "VolumeGroupSnapshot", "name": "offsite", "uid": "1"}
        group.write(5)
        world.daemon.cli("snapshot", "create-group", "groupsnapshot-1", *group.volumes)
        for volume in group.volumes:  # as the driver backs up a VolumeGroupSnapshot
            snapshot_id = world.daemon.api.call("GET", f"/v1/snapshots/{volume}@groupsnapshot-1")["id"]
            job = world.daemon.api.call("POST", f"/v1/volumes/{volume}/backups",
                                        {"name": "groupsnapshot-1", "origin": "csi", "target": group.name, "snapshot": snapshot_id})
            wait_until(lambda: world.daemon.api.call("GET", f"/v1/jobs/{job['id']}")["state"] == "done", "backup", 60, 0.1)
            snapshot_declare(world, app.namespace, volume, f"backup://{group.name}/{volume}@groupsnapshot-1", ownerReferences=[owner])
        world.daemon.cli("snapshot", "delete-group", "groupsnapshot-1", "--yes")
        group.gives([5, 5], "rollback", second, "offsite")
        group.gives([5, 5], "restore", first, "groupsnapshot-1")
        world.daemon.cli("backup", "delete", f"{group.volumes[1]}@groupsnapshot-1", target, "--yes")
        expect_in(world.plugin("rollback", first, "offsite", "-y", status=1, kills=bool) or "it changed something", "error: ")

        stranger, reference = f"{other.namespace}/disk", f"{group.volumes[0]}@{runs[0]}"
        group.refuses("is of another claim", "restore", stranger, reference, target)
        expect_in(world.plugin("restore", stranger, reference, target, "--only", "--dry-run"), "of ANOTHER")


def claims_are_restored_to_a_time(world):
    with App(world, storageClassName="oxbow") as app, Group(app) as group:
        def lasts():
            listed = (world.daemon.api.call("GET", f"/v1/backups?volume={volume}")["windows"] for volume in group.volumes)
            return [windows[-1]["last"] if windows else "" for windows in listed]

        def point_with(byte):
            """A time at which both claims have it."""
            def reached(moment):
                group.write(byte)
                return min(lasts()) > moment
            group.write(byte)  # before the first moment, or the point after that may lack it
            for _ in range(2):
                moment = max(*lasts(), datetime.datetime.now(datetime.UTC).isoformat(timespec="milliseconds"))
                wait_until(lambda moment=moment: reached(moment), "a restore point", 120, 0.5)
            return moment

        world.daemon.cli("target", "add", group.name, f"file://{world.daemon.folder}-{group.name}", "--no-encrypt")
        world.daemon.cli("schedule", "create", group.name, "--cron=@yearly", f"--backup={group.name}", "--every=5s",
                         *(f"--volume={volume}" for volume in group.volumes))
        wait_until(lambda: all(lasts()), "the first backups", 60, 0.1)
        second = datetime.datetime.fromisoformat(point_with(2)).astimezone(zoneinfo.ZoneInfo("Asia/Kolkata"))
        point_with(3)
        world.daemon.cli("schedule", "delete", group.name, "--yes")
        world.zone = "Asia/Kolkata"
        group.refuses(" IST, only to a time from", "restore", *group.titles, "--at", "yesterday 0:30")
        expect_in(world.plugin("restore", *group.titles, "--dry-run"), " IST: backup ")
        expect_in(group.gives([2, 2], "restore", *group.titles, "--at", second.strftime("%Y-%m-%d %H:%M:%S.%f")), " IST: backup ")
        expect_in(world.plugin("backup", "show", group.volumes[0], f"--target={group.name}",
                               "--at", second.strftime("%Y-%m-%d %H:%M:%S.%f")), " IST: backup ")
        world.zone = "UTC"


def a_group_is_restored_to_the_last_point_that_all_claims_have(world):
    with App(world, storageClassName="oxbow") as app, Group(app) as group:
        def parts(volume):
            folder = pathlib.Path(f"{world.daemon.folder}-{group.name}", "volumes", world.daemon.api.volume(volume)["id"])
            return sorted(folder.glob("points/*/[0-9]*"))

        group.schedule()
        world.daemon.cli("schedule", "update", group.name, "--every=30s")
        wait_until(lambda: all(world.daemon.oxbow("backup", "list", volume)["windows"] for volume in group.volumes), "a run", 90, 0.5)
        for byte in (2, 3):
            group.write(byte)
            written_ms = time.time() * 1000
            wait_until(lambda after=written_ms: all(any(int(p.name[:14]) > after for p in parts(v)) for v in group.volumes),
                       "a point of the group", 120, 0.5)
        world.daemon.cli("backup", "create", group.volumes[0], "alone", f"--target={group.name}", "--wait")
        world.daemon.cli("schedule", "update", group.name, "--every=0")
        group.gives([3, 3], "restore", group.titles[0], "--at=latest")
        wait_until(lambda: any("-0000000000000000-0000000000000000-" in part.name for part in parts(group.volumes[1])), "the chain's end")
        wait_until(lambda: not any(pathlib.Path(f"{world.daemon.folder}-{group.name}").glob("beats/*")), "no heartbeat")
        for part in parts(group.volumes[1]):
            if int(part.name[:14]) > written_ms:  # as if it had never been sent
                part.unlink()
        group.gives([2, 2], "restore", group.titles[0], "--at=latest")
        world.daemon.cli("schedule", "delete", group.name, "--yes")


def pods_stay_stopped_while_half_of_a_group_is_changed(world):
    with App(world, storageClassName="oxbow") as app, Group(app) as group:
        def fails(member, script):
            group.write(9)
            volume_id = world.daemon.api.volume(group.volumes[member])["id"]
            world.fault.write_text(f'case "$*" in "volume revert {volume_id}"*) {script}; exit 1 ;; esac')
            output = world.plugin(*words, status=1)
            world.fault.unlink()
            return output

        words = ("rollback", group.titles[0], group.name, "-y")
        fails(0, "true")
        group.expect(9, 9)
        for member, script in ((1, "true"), (0, f'{harness.OXBOW} -s {world.daemon.socket} "$@"')):  # only the answer is lost
            expect_in(fails(member, script), "The pods stay stopped")
            expect(app.holds() and group.read() == [1, 9], f"holds {app.holds()}, content {group.read()}")
            group.refuses("has begun to change", *words, "--only")
            world.plugin(*words)
            group.expect(1, 1)

        group.write(2)
        world.daemon.cli("snapshot", "create-group", "another", *group.volumes)
        fails(1, "true")
        world.plugin("rollback", group.titles[1], "another", "-y")
        group.expect(2, 2)

        fails(1, "true")
        hold, = app.holds()
        world.api.call("DELETE", f"{ADMISSION}/validatingadmissionpolicybindings/{hold}")
        group.refuses("may have written since", *words)
        world.api.call("DELETE", f"{ADMISSION}/validatingadmissionpolicies/{hold}")


def a_second_rollback_takes_over(world):
    with App(world, storageClassName="oxbow") as app, Group(app) as group:
        def overtakes(changes):
            if after("DELETE", "/db-0")(changes):
                world.plugin(*words)
                group.expect(1, 1)
                group.write(7)

        words = ("rollback", group.titles[0], group.name, "-y")
        group.write(9)
        expect_in(world.plugin(*words, kills=overtakes, status=1), "another command has taken over")
        group.expect(7, 7)


def a_repeat_after_a_kill_at_every_step_keeps_the_writes_of_started_pods(world):
    def scene(words, step):
        """Whether the command had so many steps."""
        def kills(changes):
            seen[:] = changes
            return len(changes) == step

        seen = []
        group.write(9)
        world.plugin(*words, "-y", kills=kills)
        if seen[-1].startswith("DELETE") and "policies/" in seen[-1]:  # it had said that it is done
            group.expect(1, 1)
            return False
        is_lifted = any(change.startswith("DELETE") and "bindings/" in change for change in seen)
        if is_lifted:
            world.api.patch("statefulsets", "db", app.namespace, metadata={"annotations": {"step": str(seen)}})  # ends its back-off
            app.expect_intact()
            group.write(7)
        if words[0] == "restore" and is_lifted:
            group.back_up(7)  # the repeat must not take it for a new request
        world.plugin(*words, "-y")
        expect(group.starts and all(found == [1, 1] for found in group.starts), f"after {seen}, pods started on {group.starts}")
        group.starts.clear()
        group.expect(*[7 if is_lifted else 1] * 2)
        if words[0] == "restore" and is_lifted:
            group.back_up(1)
        return True

    with App(world, storageClassName="oxbow") as app, Group(app) as group:
        group.schedule()
        group.back_up(1)
        for command in (("rollback", group.titles[0], group.name), ("restore", group.titles[1])):
            count = next(step for step in itertools.count(1) if not scene(command, step))
            expect(count > 8, f"only {count} steps")
            print(f"  {command[0]}: killed after each of {count} changes")


@functools.cache
def snapshot_api_install(world):
    for kind, scope in (("VolumeSnapshot", "Namespaced"), ("VolumeSnapshotContent", "Cluster")):
        schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
        world.api.call("POST", "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", {
            "metadata": {"name": f"{kind.lower()}s.snapshot.storage.k8s.io", "annotations": {"api-approved.kubernetes.io": "unapproved"}},
            "spec": {"group": "snapshot.storage.k8s.io", "scope": scope, "names": {"kind": kind, "plural": f"{kind.lower()}s"},
                     "versions": [{"name": "v1", "served": True, "storage": True, "schema": schema, "subresources": {"status": {}}}]}})
    world.server.kubectl("wait", "--for=condition=Established", "crd", "--all")


def an_undo_destroys_only_what_it_has_listed(world):
    with App(world) as app:
        folder, device = (world.folder / world.volume_of(app.namespace, claim)["metadata"]["name"] for claim in app.claims)
        app.adopt()
        app.expect_intact()
        (folder / "theirs").write_text("new")
        before = device.read_bytes()
        expect_in(app.adopt("--undo", "--overwrite", status=1), "delete theirs", "has changed since the switch", "--discard-changes")
        app.expect_adopted()
        expect(device.read_bytes() == before, "one claim was copied back, although the other was refused")
        (folder / "later").write_text("new")
        expect_in(app.adopt("--undo", "--overwrite", status=1), "delete later")
        device.write_bytes(before[:-1] + b"x")
        expect_in(app.adopt("--undo", status=1), "delete later", "overwrite the whole device")
        expect((folder / "theirs").exists() and device.read_bytes().endswith(b"x"), "a refused undo has written")
        expect_in(app.adopt("--undo", "--overwrite"), "there is no trash")
        app.expect_undone()


def an_undo_without_a_digest_or_after_a_kill_lists_its_losses_too(world):
    with App(world) as app:
        folder = world.folder / world.volume_of(app.namespace, "data-db-0")["metadata"]["name"]
        app.adopt()
        name, = app.mentioned_in("/api/v1/namespaces/storage/configmaps")
        path = f"/api/v1/namespaces/storage/configmaps/{name}"
        record = json.loads(world.api.call("GET", path)["data"]["record"])
        for move in record["moves"]:  # as release 0.4.0 stores it
            del move["digest"], move["shown"]
        world.api.call("PATCH", path, {"metadata": {"labels": {"oxbow.storage/adoption": "1"}}, "data": {"record": json.dumps(record)}})
        (folder / "theirs").write_text("new")
        expect_in(app.adopt("--undo", status=1), "delete theirs", "kept no digest")
        expect(not app.adopt("--undo", "--overwrite", kills=lambda changes: sum(c.endswith("/pods") for c in changes) == 4), "not killed")
        wait_until(lambda: all(pod["status"]["phase"] == "Succeeded" for pod in world.api.items("pods", app.namespace)), "copy", 60, 0.1)
        (folder / "meanwhile").write_text("new")
        expect_in(app.adopt("--undo", "--overwrite", status=1), "delete meanwhile")
        app.adopt("--undo", "--overwrite")
        app.expect_undone()


def a_plan_names_those_who_share_the_old_volume(world):
    def on(node):
        return {"required": {"nodeSelectorTerms": [{"matchExpressions": [{"key": "host", "operator": "In", "values": [node]}]}]}}

    with App(world) as app:
        sources = {
            "export": {"nfs": {"server": "nas.example.com", "path": "/photos/"}},
            "below": {"csi": {"driver": "nfs.csi.k8s.io", "volumeHandle": "1",
                              "volumeAttributes": {"server": "NAS.example.com", "share": "/photos", "subDir": "raw"}}},
            "beside": {"nfs": {"server": "nas.example.com", "path": "/photos2"}},
            "away": {"nfs": {"server": "other.example.com", "path": "/photos"}},
            "here": {"local": {"path": "/mnt/disk"}, "nodeAffinity": on("a")},
            "there": {"local": {"path": "/mnt/disk"}, "nodeAffinity": on("b")},
            "anywhere": {"hostPath": {"path": "/mnt"}}}
        for name, source in sources.items():
            world.api.create(VOLUMES, name, spec={**source, "capacity": {"storage": "1Mi"}, "storageClassName": "old",
                                                  "accessModes": ["ReadWriteOnce"], "claimRef": {"namespace": app.namespace, "name": name}})
        for name, path in (("filler", "/mnt/disk/in"), ("agent", "/")):
            world.api.create("pods", name, app.namespace, spec={
                **pod_spec("missing"), "volumes": [*pod_spec("missing")["volumes"], {"name": "host", "hostPath": {"path": path}}]})
        for name, others in (("export", f"below (claim {app.namespace}/below)"),
                             ("here", f"anywhere (claim {app.namespace}/anywhere), pod {app.namespace}/filler")):
            world.api.create(CLAIMS, name, app.namespace, spec=claim_spec(volumeName=name))
            wait_until(lambda: world.api.get(CLAIMS, name, app.namespace)["status"]["phase"] == "Bound", "bound claim", 60, 0.1)
            expect_in(app.adopt(name, "--dry-run"), f"{name} shares its files with PersistentVolume {others}. ")
        expect("Warning" not in app.adopt("disk", "--dry-run"), "a volume of its own counts as shared")


def an_adoption_killed_at_every_step_is_resumed(world):
    def scene(app, kills):
        output = app.adopt(kills=kills)
        app.adopt()
        app.expect_adopted()
        return not output
    at_every_step(world, scene)


def an_adoption_killed_at_every_step_is_undone(world):
    def scene(app, kills):
        output = app.adopt(kills=kills)
        if "is kept" not in app.adopt("--undo"):
            wait_until(lambda: set(app.all_volumes()) == app.old, "deletion of the unused volumes", 120, 0.2)
        app.expect_undone()
        return not output
    at_every_step(world, scene)


def an_undo_killed_at_every_step_is_resumed(world):
    def scene(app, kills):
        app.adopt()
        app.expect_intact()
        output = app.adopt("--undo", kills=kills)
        app.adopt("--undo")
        app.expect_undone()
        return not output
    at_every_step(world, scene)


TESTS = [
    commands_get_their_input_and_return_their_status,
    a_plan_or_a_refusal_changes_nothing,
    a_class_is_adopted_and_finished,
    a_failed_copy_gives_the_pods_back,
    a_pending_copy_shows_no_warning_of_its_claim_once_that_is_bound,
    discarding_changes_leaves_the_old_volumes_as_they_were,
    a_running_job_is_not_stopped,
    a_second_command_takes_over,
    writes_after_a_hold_was_removed_by_hand_are_kept,
    an_undo_destroys_only_what_it_has_listed,
    an_undo_without_a_digest_or_after_a_kill_lists_its_losses_too,
    a_plan_names_those_who_share_the_old_volume,
    a_claim_is_rolled_back_and_restored,
    a_group_is_rolled_back_whole_or_not_at_all,
    a_group_is_restored_from_one_run,
    claims_are_restored_to_a_time,
    a_group_is_restored_to_the_last_point_that_all_claims_have,
    pods_stay_stopped_while_half_of_a_group_is_changed,
    a_second_rollback_takes_over,
    a_repeat_after_a_kill_at_every_step_keeps_the_writes_of_started_pods,
    an_adoption_killed_at_every_step_is_resumed,
    an_adoption_killed_at_every_step_is_undone,
    an_undo_killed_at_every_step_is_resumed,
]

if __name__ == "__main__":
    with world_running() as running:
        status = harness.run_tests([functools.update_wrapper(functools.partial(test, running), test) for test in TESTS], sys.argv[1:])
    sys.exit(status)
