#!/usr/bin/python3
"""`kubectl oxbow` on a real API server, under writers and GitOps, killed after each of its changes.

    tests/kubernetes/plugin_test.py [NAME ...]       only the tests whose names contain NAME
"""
import concurrent.futures
import contextlib
import functools
import itertools
import json
import os
import sys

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
    for words in (["adopt"], ["adopt", "data"], ["adopt", "a/b", "-n", "c"], ["adopt", "a/b", "--discard-changes"], ["rollback", "a/b"]):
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

        def declare(title, handle):
            group, common = "/apis/snapshot.storage.k8s.io/v1", {"apiVersion": "snapshot.storage.k8s.io/v1", "metadata": {"name": title}}
            snapshots, contents = f"{group}/namespaces/{app.namespace}/volumesnapshots", f"{group}/volumesnapshotcontents"
            made = world.api.call("POST", snapshots, {**common, "kind": "VolumeSnapshot",
                                                      "spec": {"source": {"volumeSnapshotContentName": title}}})
            world.api.call("POST", contents, {**common, "kind": "VolumeSnapshotContent", "spec": {
                "driver": DRIVER, "deletionPolicy": "Retain", "source": {"snapshotHandle": handle},
                "volumeSnapshotRef": {key: made["metadata"][key] for key in ("namespace", "name", "uid")}}})
            world.api.call("PATCH", f"{contents}/{title}/status", {"status": {"snapshotHandle": handle}})
            world.api.call("PATCH", f"{snapshots}/{title}/status",
                           {"status": {"readyToUse": True, "boundVolumeSnapshotContentName": title}})

        daemon.cli("target", "add", "t", f"file://{daemon.folder}")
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
        declare("s1", f"{volume_id}@{snapshot['id']}")
        declare("offsite", f"backup://t/{name}@b1")
        gives(2, "rollback", claim, "volumesnapshot/s1")
        gives(1, "rollback", claim, "offsite")
        for text, *words in (("two snapshots", "rollback", claim, "s1"), ("no snapshot", "rollback", claim, "Missing"),
                             ("no snapshot", "rollback", f"{app.namespace}/data-db-0", "s1"), ("no backup b3", "restore", claim, "b3"),
                             ("error: ", "restore", claim, "other@b3")):
            expect_in(world.plugin(*words, "-y", status=1, kills=bool) or "it changed something", text)

        for step in itertools.count(1):
            if world.plugin("rollback", claim, "s2", "-y", kills=lambda changes: len(changes) == step):
                break
            daemon.qemu_io(name, "write -P 9 0 1M")
            world.plugin("rollback", claim, "s2", "-y")
            daemon.qemu_io(name, "read -P 2 0 1M")
            app.expect_tidy()
        expect(step > 5, f"only {step} steps")


def snapshot_api_install(world):
    for kind, scope in (("VolumeSnapshot", "Namespaced"), ("VolumeSnapshotContent", "Cluster")):
        schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
        world.api.call("POST", "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", {
            "metadata": {"name": f"{kind.lower()}s.snapshot.storage.k8s.io", "annotations": {"api-approved.kubernetes.io": "unapproved"}},
            "spec": {"group": "snapshot.storage.k8s.io", "scope": scope, "names": {"kind": kind, "plural": f"{kind.lower()}s"},
                     "versions": [{"name": "v1", "served": True, "storage": True, "schema": schema, "subresources": {"status": {}}}]}})
    world.server.kubectl("wait", "--for=condition=Established", "crd", "--all")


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
    discarding_changes_leaves_the_old_volumes_as_they_were,
    a_running_job_is_not_stopped,
    a_second_command_takes_over,
    writes_after_a_hold_was_removed_by_hand_are_kept,
    a_claim_is_rolled_back_and_restored,
    an_adoption_killed_at_every_step_is_resumed,
    an_adoption_killed_at_every_step_is_undone,
    an_undo_killed_at_every_step_is_resumed,
]

if __name__ == "__main__":
    with world_running() as running:
        status = harness.run_tests([functools.update_wrapper(functools.partial(test, running), test) for test in TESTS], sys.argv[1:])
    sys.exit(status)
