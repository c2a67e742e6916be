#!/usr/bin/python3
"""The chart's backup targets and schedules: what `helm template` renders is run as its pod would run it, against a daemon and an S3 server.

    tests/kubernetes/chart_backups_test.py [NAME ...]
"""
import os
import pathlib
import shutil
import subprocess
import sys

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import harness  # noqa: E402
from backup.backup_site import PASSPHRASE, Disk, site  # noqa: E402
from backup.s3_server import s3_running  # noqa: E402
from cluster.notify_test import SECRET, Hook, Mail, Server, channels  # noqa: E402
from encryption import NEW, OLD, key_id, keys_put  # noqa: E402
from harness import expect, wait_until  # noqa: E402
from kubernetes import chart_test  # noqa: E402
from kubernetes.chart_test import CHART, IMAGE, containers, helm, rendered  # noqa: E402

NIGHTLY = {"name": "nightly", "action": "backup", "cron": "0 2 * * *"}
TARGET = {"name": "t", "url": "s3://bucket"}


def pod_start(node, values, secrets, *arguments, is_rolled_out=True):
    """Mounts the Secrets as the kubelet does, under node.directory/pod."""
    objects, root = rendered(values=values), pathlib.Path(node.directory, "pod")
    if is_rolled_out:
        variables = {e["name"]: e.get("value") for e in containers(objects["DaemonSet", "oxbow-node"])["daemon"]["env"]}
        pathlib.Path(node.socket).with_name("mounted-targets").write_text(variables["OXBOW_MOUNTED_TARGETS"].replace(" ", "\n"))
    deployment = objects["Deployment", "oxbow-backups"]
    container, volumes = containers(deployment)["apply"], {v["name"]: v for v in deployment["spec"]["template"]["spec"]["volumes"]}
    shutil.rmtree(root, ignore_errors=True)
    for mount in container["volumeMounts"]:
        folder = root / mount["mountPath"].lstrip("/")
        (folder / "..data").mkdir(parents=True)
        for key, value in secrets.get(volumes[mount["name"]].get("secret", {}).get("secretName"), {}).items():
            (folder / "..data" / key).write_text(value)
            (folder / key).symlink_to(f"..data/{key}")
    environment = {"PATH": f"{harness.ROOT}/deploy/image:{os.path.dirname(harness.OXBOW)}:{os.environ['PATH']}", "OXBOW_ROOT": str(root),
                   "OXBOW_SOCKET": node.socket, **{e["name"]: e["value"] for e in container["env"]}}
    return subprocess.Popen([*container["command"], *arguments], env=environment, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                            stderr=subprocess.STDOUT, text=True, start_new_session=True)


def applied(node, values, secrets, status=0, **options):
    pod = pod_start(node, values, secrets, "--once", **options)
    said = pod.communicate(timeout=120)[0]
    expect(pod.returncode == status, f"status {pod.returncode}: {said}")
    return said


def schedules_of(node):
    return {s["name"]: s for s in node.oxbow("schedule", "list")["schedules"]}


def the_values_become_targets_and_schedules_and_follow_changes():
    with site() as node, s3_running() as s3:
        endpoint = s3.flags[s3.flags.index("--endpoint") + 1]
        keys = pathlib.Path(s3.flags[s3.flags.index("--credentials-file") + 1]).read_text()
        longhorns = {k.strip().upper(): v.strip() + "\n" for k, _, v in (line.partition("=") for line in keys.splitlines()) if v}
        secrets = {"keys": {**longhorns, "AWS_ENDPOINTS": endpoint}, "velero": {"cloud": keys}, "phrase": {"passphrase": PASSPHRASE}}
        values = {"backups": {"targets": [{"name": "a", "url": s3.bucket(), "credentialsSecret": "keys", "passphraseSecret": "phrase"},
                                          {"name": "b", "url": s3.bucket(), "endpoint": endpoint, "credentialsSecret": "velero",
                                           "encrypt": False},
                                          {"name": "nas", "url": f"file://{node.folder}", "encrypt": False}]},
                  "schedules": [{**NIGHTLY, "target": "a", "timeZone": "Europe/Berlin", "selector": "tier=gold, !old",
                                 "bytesPerSecond": 50000000, "group": True, "every": "1m",
                                 "keep": {"daily": 7, "within": "36h", "points": "1w"}},
                                {"name": "check", "action": "scrub", "cron": "@weekly", "allVolumes": True}]}
        node.oxbow("schedule", "create", "mine", "--cron", "@daily", "--snapshot")
        said = applied(node, values, {**secrets, "phrase": {"password": PASSPHRASE}}, status=1)
        expect("needs the key passphrase" in said and set(schedules_of(node)) == {"check", "mine"}, f"only one may fail: {said}")

        pod = pod_start(node, values, secrets)
        try:
            wait_until(pathlib.Path(node.directory, "pod/run/oxbow-backups/applied").exists, "the pod's readiness", 60, 0.1)
        finally:
            os.killpg(pod.pid, 15)
            said = pod.communicate()[0]
        expect(not any(secret.strip() in said for secret in (PASSPHRASE, longhorns["AWS_SECRET_ACCESS_KEY"])), f"a secret in {said}")
        targets = {t["name"]: t["is_encrypted"] for t in node.oxbow("target", "list")["targets"]}
        nightly = schedules_of(node)["nightly"]
        wanted = {"target": "a", "time_zone": "Europe/Berlin", "selector": "tier=gold,!old", "keep_daily": 7, "keep_within_s": 36 * 3600,
                  "limit_bytes_per_s": 50000000, "is_group": True, "every_s": 60, "keep_points_s": 7 * 86400}
        expect(targets == {"a": True, "b": False, "nas": False} and wanted.items() <= nightly.items(), f"{targets}, {nightly}")

        pod, is_ready = pod_start(node, values, secrets), pathlib.Path(node.directory, "pod/run/oxbow-backups/applied").exists
        try:
            wait_until(is_ready, "the pod's readiness", 60, 0.1)
            node.kill()
            wait_until(lambda: not is_ready(), "a round without the daemon", 120, 0.1)
            node.start()
            wait_until(is_ready, "the pod's readiness after the daemon's return", 60, 0.1)
        finally:
            os.killpg(pod.pid, 15)
            pod.communicate()

        node.oxbow("schedule", "pause", "nightly")
        values["schedules"] = [{**NIGHTLY, "target": "nas"}]
        values["backups"]["targets"][1]["readOnly"] = True
        applied(node, values, secrets)
        now = schedules_of(node)
        wanted = {"id": nightly["id"], "target": "nas", "keep_daily": 0, "every_s": 0, "is_paused": True}
        expect(set(now) == {"nightly", "mine"} and wanted.items() <= now["nightly"].items(), f"{now}")
        expect(node.oxbow("target", "show", "b")["is_read_only"], "the target is updated")
        applied(node, values, {**secrets, "keys": {**secrets["keys"], "AWS_SECRET_ACCESS_KEY": "wrong"}}, status=1)
        node.oxbow("target", "check", "a")


def a_target_is_stored_again_when_the_key_that_wraps_its_secrets_is_deleted():
    with harness.scratch_dir() as directory:
        keys_put(key_file := f"{directory}/key", OLD)
        with site("--master-key-file", key_file) as node:
            values = {"backups": {"targets": [{"name": "t", "url": f"file://{node.folder}", "passphraseSecret": "phrase"}]}}
            pod = pod_start(node, values, {"phrase": {"passphrase": PASSPHRASE}})
            try:
                wait_until(pathlib.Path(node.directory, "pod/run/oxbow-backups/applied").exists, "the pod's readiness", 60, 0.1)
                rounds = len(node.api.events("target.updated"))  # its second round sees the new target, and stores it once more
                wait_until(lambda: len(node.api.events("target.updated")) > rounds, "the pod's second round", 60, 0.1)
                keys_put(key_file, NEW)
                wait_until(lambda: node.oxbow("target", "show", "t")["master_key_id"] == key_id(NEW).hex(), "the new key", 60, 0.5)
            finally:
                os.killpg(pod.pid, 15)
                pod.communicate()
            node.oxbow("target", "check", "t")


def the_values_become_notification_channels_and_follow_their_secrets():
    with site() as node, Server(Hook) as web, Server(Mail) as mail:
        values = {"notifications": [{"name": "hook", "secret": "h", "delay": "1h"},
                                    {"name": "mail", "secret": "m", "from": "o@a.test", "to": ["b@a.test", "c@a.test"], "delay": "1h"}]}
        web.add(node, "mine", delay="1h")
        expect("needs the key url" in applied(node, values, {}, status=1), "it does not say why")
        said = applied(node, values, {"h": {"url": web.url("old")}, "m": {"url": f"smtp://{mail.address}\n"}})
        expect(SECRET not in said and channels(node)["mail"]["to"] == "b@a.test,c@a.test", said)
        values["notifications"].pop()
        applied(node, values, {"h": {"url": web.url("new")}})
        node.cli("notify", "test", "hook")
        expect(set(channels(node)) == {"hook", "mine"} and web.of("new"), channels(node))


def a_folder_becomes_a_target_only_when_the_storage_pod_has_mounted_it():
    with site() as node:
        values = {"backups": {"targets": [{"name": "nas", "url": f"file://{node.folder}", "encrypt": False}]}}
        expect("waiting for this node's storage pod" in applied(node, values, {}, status=1, is_rolled_out=False), "it does not say why")
        expect(not node.oxbow("target", "list")["targets"], "it was added")
        applied(node, values, {})
        node.oxbow("target", "check", "nas")


def one_value_keeps_standbys_of_another_clusters_claims():
    with site("--node", "a") as there, site("--node", "b") as node:
        values = {"backups": {"targets": [{"name": "offsite", "url": f"file://{there.folder}", "encrypt": False}]},
                  "schedules": [{**NIGHTLY, "allVolumes": True}]}
        applied(there, values, {})
        there.oxbow("cluster", "set", "--max-rebuilds", "3")
        there.oxbow("schedule", "create", "by-hand", "--cron", "0 0 29 2 *", "--snapshot", "--all-volumes")
        db = Disk(there, "pvc-1", harness.MIB, replicas=1).fill()
        there.api.call("PUT", "/v1/volumes/pvc-1/claim", {"claim": "shop/db"})
        db.back_up("first")
        for _ in range(2):
            applied(node, {**values, "standby": {"fromTarget": "offsite"}}, {})
            wait_until(lambda: any(v["id"] == db.id and (v["restore"] or {}).get("state") == "following" for v in node.api.volumes()),
                       "the standby", 60, 0.1)
        wait_until(lambda: node.oxbow("cluster", "settings")["rebuilds_max"] == 3, "the settings", 90, 0.1)
        expect(set(schedules_of(node)) == {"nightly", "by-hand"}, "the schedules")
        node.text("status", "--check")
        applied(node, values, {})
        expect(node.oxbow("target", "show", "offsite")["standby"] is None and node.api.volume("pvc-1"), "only the following must end")
        node.oxbow("backup", "restore", "--all", "--standby")
        applied(node, values, {})
        expect(node.oxbow("target", "show", "offsite")["standby"], "the chart has ended what a person began")


def the_class_and_the_folder_are_rendered_and_wrong_values_are_refused():
    expect(("Deployment", "oxbow-backups") not in rendered(), "a pod with nothing to do")
    values = {"backups": {"targets": [{"name": "nas", "url": "file:///mnt/nas/"}], "snapshotClass": {"target": "nas"}}}
    objects = rendered("--api-versions=snapshot.storage.k8s.io/v1", values=values)
    made = objects["VolumeSnapshotClass", "oxbow-backup"]
    expect((made["parameters"], made["deletionPolicy"], made["metadata"]["labels"])
           == ({"target": "nas"}, "Retain", {"velero.io/csi-volumesnapshot-class": "true"}), f"{made}")
    for velero, labelled in ((True, "oxbow-backup"), (False, "oxbow")):
        chosen = rendered("--api-versions=groupsnapshot.storage.k8s.io/v1",
                          f"--set=backups.snapshotClass.velero={str(velero).lower()}", values=values)
        classes = {name: made for (kind, name), made in chosen.items() if kind == "VolumeGroupSnapshotClass"}
        expect([name for name, made in classes.items() if "velero.io/csi-volumegroupsnapshot-class" in made["metadata"].get("labels", {})]
               == [labelled] and classes["oxbow-backup"]["parameters"] == {"target": "nas"}, f"{classes}")
    expect("/mnt/nas" in [m["mountPath"] for m in containers(objects["DaemonSet", "oxbow-node"])["daemon"]["volumeMounts"]], "the folder")
    restore = {"fromTarget": "nas", "before": "2026-01-31T08:00:00+01:00", "except": ["ci/*", "shop/db"]}
    flags = containers(rendered(values={"restore": restore})["Deployment", "oxbow-controller"])["driver"]["args"]
    expect(flags == ["--restore-from=nas", "--restore-before=2026-01-31T08:00:00+01:00", "--restore-except=ci/*,shop/db"], f"{flags}")
    passive = {**values, "standby": {"fromTarget": "nas"}, "restore": {"except": ["ci/*"]}}
    flags = containers(rendered(values=passive)["Deployment", "oxbow-controller"])["driver"]["args"]
    expect(flags == ["--standby-from=nas", "--restore-except=ci/*"], f"{flags}")
    expect("args" not in containers(rendered("--set=restore=null")["Deployment", "oxbow-controller"])["driver"], "values without restore")
    expect(("Deployment", "oxbow-backups") in rendered("--set=standby=null", values=values), "values without standby")
    for values, said in (({"schedules": [NIGHTLY]}, "name its target"),
                         ({"schedules": [{**NIGHTLY, "cron": "0 2 * *"}]}, "cron"),
                         ({"schedules": [{**NIGHTLY, "keep": {"within": 30}}]}, "within"),
                         *(({"backups": {"targets": [TARGET]}, "schedules": [{**NIGHTLY, **more}]}, said) for more, said in (
                             ({"every": "4s"}, "between 5s and 1h"), ({"every": "10s", "group": True}, "between 30s and 1h"),
                             ({"every": "10s", "action": "snapshot"}, "takes no every"), ({"keep": {"points": "2d"}}, "needs every"))),
                         ({"backups": {"targets": [TARGET, TARGET]}}, "two targets"),
                         ({"backups": {"targets": [TARGET]}, "standby": {"fromTarget": "other"}}, "not among backups.targets"),
                         ({"standby": {"from": "t"}}, "standby"),
                         ({"restore": {"before": "2026-01-31T08:00:00Z"}}, "needs restore.fromTarget"),
                         ({"restore": {"fromTarget": "t", "before": "2026-02-31T08:00:00Z"}}, "day out of range"),
                         ({"restore": {"fromTarget": "t", "except": ["db"]}}, "except"),
                         ({"backups": {"targets": [{**TARGET, "encrypt": False, "passphraseSecret": "p"}]}}, "either"),
                         ({"backups": {"targets": [{**TARGET, "url": "nfs://server:/x"}]}}, "url"),
                         ({"backups": {"targets": [{**TARGET, "url": "file:///var/lib/oxbow/x"}]}}, "belongs to"),
                         ({"backups": {"targets": [TARGET]}, "schedules": [NIGHTLY],
                           "storageClass": {"parameters": {"schedules": "nigthly"}}}, "names nigthly")):
        helm("template", CHART, IMAGE, values=values, refusal=said)


TESTS = (
    the_values_become_targets_and_schedules_and_follow_changes,
    a_target_is_stored_again_when_the_key_that_wraps_its_secrets_is_deleted,
    the_values_become_notification_channels_and_follow_their_secrets,
    a_folder_becomes_a_target_only_when_the_storage_pod_has_mounted_it,
    one_value_keeps_standbys_of_another_clusters_claims,
    the_class_and_the_folder_are_rendered_and_wrong_values_are_refused,
)

if __name__ == "__main__":
    if not os.access(chart_test.HELM, os.X_OK):
        harness.skip("there is no helm: run tests/kubernetes/install (it needs micromamba), or name its folder in OXBOW_KUBERNETES")
    with chart_test.cleanup:
        result = harness.run_tests(TESTS, sys.argv[1:])
    sys.exit(result)
