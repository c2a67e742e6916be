#!/usr/bin/python3
"""Upgrades from the released charts, rollbacks, and taints, on a real kube-apiserver. The test runs a hook's pod as a kubelet would.

    tests/kubernetes/chart_upgrade_test.py [NAME ...]
"""
import concurrent.futures
import contextlib
import os
import subprocess
import sys

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import harness  # noqa: E402
from harness import expect  # noqa: E402
from kubernetes import apiserver, chart_test  # noqa: E402
from kubernetes.chart_test import CHART, IMAGE, containers, helm, rendered, server  # noqa: E402
from kubernetes.operator_world import CONTAINERS, MERGE, OXBOW_CSI, process, wait  # noqa: E402

RELEASES = {"0.5.0": "21f6e14a207809bee8171417766b703e8b9ca020"}
APPS = "/apis/apps/v1/namespaces/oxbow"
JOBS = "/apis/batch/v1/namespaces/oxbow/jobs"
PODS = "/api/v1/namespaces/oxbow/pods"
CLASS = "/apis/storage.k8s.io/v1/storageclasses/oxbow"
PLAIN = (IMAGE, "--set=snapshots.enabled=false")
MONITORED = (*PLAIN, "--set=monitoring.enabled=true")


@contextlib.contextmanager
def installed(chart, *words):
    notes = helm("install", "oxbow", chart, *words, api=server())
    try:
        yield notes
    finally:
        helm("uninstall", "oxbow", api=server())


def upgrade(*words, values=None):
    return helm("upgrade", "oxbow", CHART, *words, values=values, api=server())


def items(path):
    return {o["metadata"]["name"]: o for o in server().call("GET", path)["items"]}


def token_variables(metrics_pods):
    return {v["name"]: v["value"] for v in containers(metrics_pods)["metrics"]["env"] if v["name"] == "OXBOW_METRICS_TOKEN_FILE"}


def an_upgrade_encrypts_replication_and_closes_the_metrics_unless_the_values_say_otherwise():
    api, charts = server(), {}
    for version, commit in RELEASES.items():
        charts[version] = f"{chart_test.home()}/{version}.tgz"
        archive = ["git", "-C", harness.ROOT, "archive", "--prefix=oxbow/", f"--output={charts[version]}", f"{commit}:deploy/helm/oxbow"]
        if subprocess.run(archive, check=False).returncode:
            return f"{version} is not in this clone: run 'git fetch --unshallow'"
    for definition in chart_test.prometheus_definitions():
        api.call("POST", chart_test.CRDS, definition)
    wait(lambda: len(api.kubectl("api-resources", "--api-group=monitoring.coreos.com", "-oname").split()) == 2, "discovery of the CRDs")

    with harness.scratch_dir() as directory, harness.running_daemon(directory) as daemon:
        def expect_scrape(status):
            """Without a token, of the metrics command with its pod's setting."""
            variables = dict.fromkeys(token_variables(items(f"{APPS}/daemonsets")["oxbow-metrics"]), api.write("scrape", "t" * 48))
            reply = subprocess.run([harness.OXBOW, "-s", daemon.socket, "metrics", "--http"], input="GET /metrics HTTP/1.0\r\n\r\n",
                                   env=variables, capture_output=True, text=True, timeout=60, check=False).stdout
            expect(int(reply.split()[1]) == status, f"not {status}: {reply[:100]}")
            (endpoint,) = items("/apis/monitoring.coreos.com/v1/namespaces/oxbow/servicemonitors")["oxbow"]["spec"]["endpoints"]
            expect(("authorization" in endpoint) == (status == 401), f"the chart's own scraper: {endpoint}")

        def token():
            return items("/api/v1/namespaces/oxbow/secrets")["oxbow-metrics-token"]["data"]

        def expect_closed():
            container = items(f"{APPS}/daemonsets")["oxbow-node"]["spec"]["template"]["spec"]["containers"][0]
            expect("--cluster-tls=required" in container["args"], f"{container['args']}")
            expect_scrape(401)

        # As a cluster that has come from 0.2.0 has them.
        with installed(charts["0.5.0"], *MONITORED, "--set=network.tls=off,monitoring.authentication=false"):
            expect_scrape(200)
            upgrade(*MONITORED)
            expect_closed()
            upgrade(*MONITORED, "--set=monitoring.authentication=false")
            expect_scrape(200)
        with installed(charts["0.5.0"], *MONITORED):
            before = token()
            upgrade("--reset-then-reuse-values")
            expect_closed()
            expect(token() == before, "the token has changed")
        with installed(CHART, *MONITORED):
            expect_closed()
    return None


def without_a_cluster_an_upgrade_has_closed_metrics_too():
    for words, is_closed in (((), True), (("--is-upgrade",), True), (("--is-upgrade", "--set=monitoring.authentication=false"), False)):
        objects = rendered(*MONITORED, *words)
        expect(bool(token_variables(objects["DaemonSet", "oxbow-metrics"])) == is_closed, f"{words}")
        expect(("Job", "oxbow-rollback") not in objects, "`kubectl apply` would run the rollback's hook")


def rollback(revision):
    api = server()
    with concurrent.futures.ThreadPoolExecutor() as threads:
        done = threads.submit(helm, "rollback", "oxbow", str(revision), "--timeout=2m", api=api)
        wait(lambda: done.done() or "oxbow-rollback" in items(JOBS), "the hook")
        if job := items(JOBS).get("oxbow-rollback"):
            chart_test.run_the_job(api, job)
            now = job["metadata"]["creationTimestamp"]
            conditions = [{"type": kind, "status": "True"} for kind in ("SuccessCriteriaMet", "Complete")]
            api.call("PATCH", f"{JOBS}/oxbow-rollback/status",
                     {"status": {"startTime": now, "completionTime": now, "succeeded": 1, "conditions": conditions}}, MERGE)
        done.result()


def a_rollback_across_growth_restores_the_class_and_leaves_no_schedule_or_deployment():
    api = server()
    api.kubectl("taint", "node", "n2", "dedicated:NoSchedule")
    grown = {"storageClass": {"replicas": 3}, "tolerations": [{"key": "dedicated", "operator": "Exists"}],
             "schedules": [{"name": "hourly", "action": "snapshot", "cron": "@hourly", "allVolumes": True}]}
    one = "--set=storageClass.replicas=1"
    with installed(CHART, IMAGE, one), harness.scratch_dir() as directory, harness.running_daemon(directory) as daemon:
        def schedules():
            return sorted(s["name"] for s in daemon.oxbow("schedule", "list")["schedules"])

        def operator_passes():
            """A pass writes this object before its other steps, so the second of three is whole."""
            for _ in range(3):
                api.call("DELETE", "/apis/oxbow.storage/v1alpha1/oxbownodes")
                wait(lambda: items("/apis/oxbow.storage/v1alpha1/oxbownodes"), "a pass of the operator")

        chart_test.run_the_job(api)
        expect(chart_test.replicas_of(api) == "1", "not one node")
        api.call("DELETE", CLASS)
        upgrade(IMAGE, values=grown)
        expect(chart_test.replicas_of(api) == "3", "not three nodes")
        variables = {v["name"]: v.get("value", "") for v in containers(items(f"{APPS}/deployments")["oxbow-backups"])["apply"]["env"]}
        subprocess.run([f"{harness.ROOT}/deploy/image/oxbow-backups", "--once"], stdout=subprocess.DEVNULL, check=True, env={
            "PATH": f"{os.path.dirname(harness.OXBOW)}:{os.environ['PATH']}", "OXBOW_SOCKET": daemon.socket, **variables})
        daemon.oxbow("schedule", "create", "mine", "--cron", "@daily", "--snapshot")
        for owner in ("chart", "me"):
            daemon.oxbow("notify", "add", owner, f"http://127.0.0.1:{harness.free_port()}", "--owner", owner, "--delay", "1h")
        with process(f"{directory}/operator.log", OXBOW_CSI, "--operator", f"--socket={daemon.socket}",
                     *api.flags("oxbow", api.token("oxbow", "oxbow-controller"))):
            operator_passes()
            api.call("DELETE", "/api/v1/namespaces/oxbow/configmaps/oxbow-schedules")  # as an uninstall may, before the operator ends
            operator_passes()
            expect(schedules() == ["hourly", "mine"], f"{schedules()}")
            rollback(1)
            wait(lambda: schedules() == ["mine"], "the end of the newer revision's schedule")
            wait(lambda: daemon.cli("-q", "notify", "list").stdout == "me\n", "the end of the channel that the values lack")
        expect(chart_test.replicas_of(api) == "1" and list(items(f"{APPS}/deployments")) == ["oxbow-controller"], "not revision 1")
        chart_test.run_the_job(api)

        rollback(2)
        expect(chart_test.replicas_of(api) == "3" and "oxbow-backups" in items(f"{APPS}/deployments"), "not revision 2")
        api.kubectl("annotate", "storageclass", "oxbow", "storageclass.kubernetes.io/is-default-class=true")
        upgrade(IMAGE, values={**grown, "schedules": []})
        expect("oxbow-backups" not in items(f"{APPS}/deployments"), "a pod with nothing to do")
        rollback(2)
        expect("is-default-class" in str(api.call("GET", CLASS)["metadata"]["annotations"]), "a class that fits was replaced")
        expect("oxbow-rollback" not in items("/apis/rbac.authorization.k8s.io/v1/clusterrolebindings"), "the hook's rights stay")
    api.kubectl("taint", "node", "n2", "dedicated-")


def a_taint_that_evicts_pods_leaves_the_storage_pod():
    api, node = server(), {"metadata": {"name": "gpu", "labels": {"kubernetes.io/os": "linux"}}}
    api.call("POST", "/api/v1/nodes", node)
    api.call("PATCH", "/api/v1/nodes/gpu", {"spec": {"taints": None}}, MERGE)
    with installed(CHART, *PLAIN) as notes, process(
            f"{chart_test.home()}/controllers.log", f"{apiserver.PROGRAMS}/kube-controller-manager", f"--kubeconfig={api.kubeconfig}",
            "--leader-elect=false", "--secure-port=0", "--controllers=daemonset-controller,taint-eviction-controller"):
        (storage,) = wait(lambda: items(PODS), "the storage pod")
        api.call("POST", f"{PODS}/{storage}/binding", {"metadata": {"name": storage}, "target": {"name": "gpu"}})
        api.call("POST", PODS, {"metadata": {"name": "app"}, "spec": {"nodeName": "gpu", "containers": CONTAINERS}})
        api.kubectl("taint", "node", "gpu", "only=gpu:NoExecute")
        wait(lambda: "deletionTimestamp" in items(PODS)["app"]["metadata"], "the eviction")
        expect("NoExecute" not in notes and "NoExecute taints: gpu." in upgrade(*PLAIN), "the notes do not name the node")
        expect("deletionTimestamp" not in items(PODS)[storage]["metadata"], "the storage pod was evicted")


TESTS = (
    an_upgrade_encrypts_replication_and_closes_the_metrics_unless_the_values_say_otherwise,
    without_a_cluster_an_upgrade_has_closed_metrics_too,
    a_rollback_across_growth_restores_the_class_and_leaves_no_schedule_or_deployment,
    a_taint_that_evicts_pods_leaves_the_storage_pod,
)

if __name__ == "__main__":
    if not os.access(chart_test.HELM, os.X_OK):
        harness.skip(f"there is no helm in {apiserver.PROGRAMS}: run tests/kubernetes/install, or name its folder in OXBOW_KUBERNETES")
    with chart_test.cleanup:
        result = harness.run_tests(TESTS, sys.argv[1:])
    sys.exit(result)
