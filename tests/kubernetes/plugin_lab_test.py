#!/usr/bin/python3
"""`kubectl oxbow` in the lab, as it comes out of the image: real pods, mounts and devices, under verifying writers.

    tests/kubernetes/plugin_lab_test.py [NAME ...]       only the steps whose names contain NAME; each needs those before it
"""
import contextlib
import functools
import http.client
import os
import subprocess
import sys
import urllib.parse

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import harness  # noqa: E402
from harness import expect  # noqa: E402
from kubernetes import lab_cluster, lab_oxbow  # noqa: E402

NODE = "node-1"
PODS = ("db-0", "db-1", "mixed-0")
CLAIMS = ("data-db-0", "data-db-1", "disk", "shared")


@contextlib.contextmanager
def started(it, *words):
    with subprocess.Popen([it.lab.path("bin/kubectl"), "oxbow", *words], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True,
                          env={**os.environ, "PATH": f"{it.lab.path('bin')}:{os.environ['PATH']}"}) as process:
        try:
            yield process
        finally:
            process.kill()


def plugin(it, *words, killed_at=None, status=0, stdin=""):
    print(f"$ kubectl oxbow {' '.join(words)}", flush=True)
    with started(it, *words) as process:
        process.stdin.write(stdin)
        process.stdin.close()
        for line in process.stdout:
            print(line, end="", flush=True)
            if killed_at and killed_at in line:
                return
        expect(process.wait() == status and not killed_at, f"kubectl oxbow {' '.join(words)} ended with {process.returncode}")


@contextlib.contextmanager
def restarted_without_loss(it, *names):
    before = [it.scheduled(name).writes() for name in names]
    yield
    for old in before:
        new = it.scheduled(old.name, but=old).writes()
        expect(not old.failure() and min(new.found) >= old.acknowledged, f"{old.name} wrote {old.acknowledged}, and finds {new.found}")
        print(f"{old.name} had written {old.acknowledged} records, and finds {new.found}")


def the_plugin_comes_from_the_image_and_runs_commands(it):
    it.install()
    with it.lab.path("bin/kubectl-oxbow").open("wb") as file:
        subprocess.run([it.lab.path("bin/kubectl"), "-n", "oxbow", "exec", "daemonset/oxbow-node", "--",
                        "cat", "/usr/share/oxbow/kubectl-oxbow"], stdout=file, check=True)
        os.fchmod(file.fileno(), 0o755)
    plugin(it, "node", "list")
    plugin(it, "volume", "frob", status=2)
    plugin(it, "--on", NODE, "target", "add", "t", "file:///var/lib/oxbow/backups", "--force", "--passphrase-file", "-",
           stdin="a long passphrase\n")


def the_console_is_forwarded(it):
    with started(it, "console", "--no-browser") as process:
        link = urllib.parse.urlsplit(next(line for line in process.stdout if line.startswith("http")).strip())
        connection = http.client.HTTPConnection(link.netloc, timeout=60)
        connection.request("GET", "/")
        expect(b"<html" in connection.getresponse().read(), "the link leads to no page")
        connection.request("POST", "/v1/session", headers={"Authorization": f"Bearer {link.fragment.removeprefix('login=')}"})
        answer = connection.getresponse()
        expect(answer.status < 300, f"the link does not log in: {answer.read()}")


def writers_start_on_local_volumes(it):
    here = {"required": {"nodeSelectorTerms": [{"matchExpressions": [{"key": lab_oxbow.HOSTNAME, "operator": "In", "values": [NODE]}]}]}}
    for claim in CLAIMS:
        folder, access = f"/var/lib/old/{claim}", "ReadWriteMany" if claim == "shared" else "ReadWriteOnce"
        it.lab.shell(NODE, f"mkdir -p {folder}/tree && cd {folder}/tree && for i in $(seq 200); do echo $i >$i; done && "
                           "head -c 16000000 /dev/urandom >large && ln 1 link && chown -R 999:998 .. && chmod 2750 ..")
        source = {"hostPath": {"path": folder}} if claim == "data-db-0" else \
            {"local": {"path": lab_cluster.SPARE_DISK if claim == "disk" else folder}, "nodeAffinity": here}
        mode = "Block" if claim == "disk" else "Filesystem"
        it.api.create("persistentvolumes", f"old-{claim}", spec={
            **source, "storageClassName": "local", "accessModes": [access], "volumeMode": mode, "capacity": {"storage": "512Mi"},
            "claimRef": {"namespace": "default", "name": claim}})
        if not claim.startswith("data-"):
            it.claim(claim, "512Mi", "local", access, volumeMode=mode)
    db = it.pod_spec(["writer", "300", "/data/records"], [], [NODE])
    db["containers"][0]["volumeMounts"] = [{"name": "data", "mountPath": "/data"}]
    template = {"metadata": {"name": "data"},
                "spec": {"storageClassName": "local", "accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "512Mi"}}}}
    for name, pod, more in (("db", db, {"replicas": 2, "volumeClaimTemplates": [template]}),
                            ("mixed", it.pod_spec(["writer", "300", "/disk", "/shared/records"], ["disk", "shared"], [NODE]), {})):
        labels = {lab_oxbow.TEST_LABEL: "yes", "app": name}
        it.api.create("statefulsets", name, metadata={"labels": labels},
                      spec={"selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": pod}, **more})
    for name in PODS:
        it.scheduled(name).writes()


def a_class_is_adopted_by_a_command_that_is_killed_three_times(it):
    def trees():
        return [it.scheduled(pod).shell(f"cd /{folder}; stat -c '%u %g %a' . && stat -c '%n %u %g %a %h %Y' tree/* && cat tree/* | md5sum")
                for pod, folder in zip(PODS, ("data", "data", "shared"))]

    before = trees()
    with restarted_without_loss(it, *PODS):
        for killed_at in ("copied and verified", "copying the difference", "switching the claims", None):
            plugin(it, "adopt", "--class", "local", "--yes", killed_at=killed_at)
    expect(trees() == before, "the files differ")
    for claim in CLAIMS:
        expect(it.wait_healthy(claim, 3)["claim"] == f"default/{claim}", f"Oxbow does not know {claim} by its name")
        expect(it.api.get("persistentvolumes", f"old-{claim}")["status"]["phase"] == "Released", f"the old volume of {claim} is not kept")


def a_claim_is_rolled_back_and_restored(it):
    claim = "default/data-db-1"
    for saves, returns in ((["snapshot", "create", claim, "good"], ["rollback", claim, "good"]),
                           (["backup", "create", claim, "nightly", "--wait"], ["restore", claim])):
        pod = it.scheduled("db-1").writes()
        written = pod.acknowledged
        plugin(it, "--on", NODE, *saves)
        pod.shell("rm /data/tree/7 && sync")
        plugin(it, "--on", NODE, *returns, "--yes")
        pod = it.scheduled("db-1", but=pod).writes()
        expect(pod.found[0] >= written and pod.shell("cat /data/tree/7").strip() == "7", f"the {returns[0]} gave another content")


def an_undo_keeps_what_was_written_to_oxbow(it):
    with restarted_without_loss(it, "db-0", "mixed-0"):
        plugin(it, "adopt", "--undo", "--yes", "default/data-db-0", "default/disk")
    for claim in ("data-db-0", "disk", "shared"):
        expect(it.api.get("persistentvolumeclaims", claim)["spec"]["volumeName"] == f"old-{claim}", f"{claim} is not on its old volume")
    plugin(it, "adopt", "--finish", "--yes", "--class", "local")


STEPS = [
    the_plugin_comes_from_the_image_and_runs_commands,
    the_console_is_forwarded,
    writers_start_on_local_volumes,
    a_class_is_adopted_by_a_command_that_is_killed_three_times,
    a_claim_is_rolled_back_and_restored,
    an_undo_keeps_what_was_written_to_oxbow,
]

if __name__ == "__main__":
    with lab_oxbow.running_lab(guests=1) as running:
        oxbow = lab_oxbow.Oxbow(running)
        sys.exit(harness.run_tests([functools.update_wrapper(functools.partial(step, oxbow), step) for step in STEPS], sys.argv[1:]))
