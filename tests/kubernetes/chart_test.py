#!/usr/bin/python3
"""The Helm chart: lint, refused values, and its life on a real kube-apiserver. No pod runs here; `make kubernetes` does that.

tests/kubernetes/chart_test.py [NAME ...]
"""

import base64
import contextlib
import functools
import json
import os
import re
import subprocess
import sys
import tempfile

import yaml

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import harness  # noqa: E402
from harness import expect  # noqa: E402
from kubernetes import apiserver  # noqa: E402

CHART = os.path.join(harness.ROOT, "deploy/helm/oxbow")
HELM = os.path.join(apiserver.PROGRAMS, "helm")
IMAGE = "--set=image.repository=registry.example.com:5000/oxbow"
CRDS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
EVERYTHING = {
    "imagePullSecrets": [{"name": "registry"}],
    "dataDir": "/var/mnt/oxbow/",
    "kubeletDir": "/var/lib/k0s/kubelet/",
    "modulesDir": "",
    "pools": [
        {"name": "ssd", "disk": "/dev/disk/by-id/nvme-A:1", "nodes": ["n1"]},
        {"name": "ssd", "disk": "/dev/sdb", "nodes": ["n2"]},
        {"name": "bulk", "folder": "/mnt/bulk/", "size": "1.5 TiB"},
        {"name": "nvme", "blankDisks": "/dev/disk/by-id/nvme-B*", "minSize": "100Gi", "nodeSelector": {"fast": True, "rack": 1}},
    ],
    "nodeSelector": {"storage": True},
    "tolerations": [{"key": "dedicated", "operator": "Exists"}],
    "zones": {"rack-1": ["n1", "n2"]},
    "affinity": {
        "nodeAffinity": {
            "requiredDuringSchedulingIgnoredDuringExecution": {
                "nodeSelectorTerms": [{"matchExpressions": [{"key": "gpu", "operator": "DoesNotExist"}]}]
            }
        }
    },
    "network": {"cidr": "fd00:1::/64", "port": 4421, "tls": False},
    "replacement": {"onCordon": True, "markers": ["example.com/retire=soon"]},
    "podFailOver": False,
    "drainProtection": False,
    "storageClass": {"name": "fast", "isDefault": True, "replicas": 2, "parameters": {"iops": 5000000}},
    "snapshots": {"metadata": True},
    "backups": {
        "targets": [{"name": "s3", "url": "s3://b/p", "credentialsSecret": "keys", "passphraseSecret": "phrase"}, {"name": "nas", "url": "file:///mnt/nas"}],
        "snapshotClass": {"target": "s3"},
    },
    "schedules": [{"name": "nightly", "action": "backup", "target": "s3", "cron": "0 2 * * *", "keep": {"daily": 7}}],
    "monitoring": {"enabled": True, "labels": {"release": "prometheus"}},
    "daemon": {"extraArgs": ["--reactors", 2]},
    "resources": {"daemon": {"limits": {"memory": "1Gi"}}},
}
cleanup = contextlib.ExitStack()


@functools.cache
def home():
    return cleanup.enter_context(harness.scratch_dir())


@functools.cache
def server():
    """One for all tests, because it takes longer to start than they take to run. n3 is tainted."""
    api = cleanup.enter_context(apiserver.apiserver_running())
    api.namespace("oxbow")
    for name, taints in (("n1", []), ("n2", []), ("n3", [{"key": "dedicated", "effect": "NoSchedule"}])):
        api.call("POST", "/api/v1/nodes", {"metadata": {"name": name, "labels": {"storage": "true"}}, "spec": {"taints": taints}})
    return api


def helm(*words, values=None, api=None, refusal=None):
    """Returns its output. With `refusal`, it must fail and say that."""
    command = [HELM, "--namespace=oxbow", *words, *(["--values=-"] if values else [])]
    environment = {"HOME": home(), "KUBECONFIG": api.kubeconfig if api else os.devnull}
    done = subprocess.run(command, input=json.dumps(values), env=environment, capture_output=True, text=True, timeout=300, check=False)
    expect(
        done.returncode != 0 and refusal in done.stderr if refusal else done.returncode == 0, f"{words} {values}: {refusal=}: {done.stderr}"
    )
    return done.stdout


def rendered(*words, values=None):
    objects = yaml.load_all(helm("template", "oxbow", CHART, IMAGE, *words, values=values), getattr(yaml, "CSafeLoader", yaml.SafeLoader))
    return {(o["kind"], o["metadata"]["name"]): o for o in objects if o}


def containers(workload):
    return {c["name"]: c for c in workload.get("spec", workload)["template"]["spec"]["containers"]}


def the_chart_passes_lint_and_has_the_projects_version():
    helm("lint", "--strict", CHART, IMAGE)
    helm("lint", "--strict", CHART, IMAGE, values=EVERYTHING)
    version = subprocess.check_output([harness.OXBOWD, "--version"], text=True).split()[1]
    chart = yaml.safe_load(helm("show", "chart", CHART))
    expect(chart["version"] == chart["appVersion"] == version, f"Chart.yaml has version {version}")


def wrong_values_are_refused_by_name():
    helm("template", CHART, refusal="--set image.repository=")
    for values, said in (
        ({"kubeletdir": "/x"}, "kubeletdir"),
        ({"dataDir": "oxbow"}, "dataDir"),
        ({"daemon": {"keepFormat3": ["hdd*"]}}, "keepFormat3"),
        ({"podFailOver": "5s"}, "podFailOver"),
        ({"storageClass": {"parameters": {"numberOfReplicas": 2}}}, "numberOfReplicas"),
        ({"network": {"cidr": "10.1.0.0"}}, "cidr"),
        ({"storageClass": {"replicas": 0}}, "replicas"),
        ({"pools": [{"name": "a", "disk": "sdb"}]}, "disk"),
        ({"pools": [{"name": "a", "size": 100}]}, "size"),
        ({"pools": [{"name": "a", "size": "150%"}]}, "size"),
        ({"pools": [{"name": "a", "disk": "/dev/sdb", "size": "1Ti"}]}, "a disk is used whole"),
        ({"pools": [{"name": "a", "folder": "/dev/sdb"}]}, "write `disk:`"),
        ({"pools": [{"name": "a"}, {"name": "a", "nodes": ["n1"]}]}, "Two pools named a"),
        ({"network": {"sharePort": 4420}}, "network.sharePort is 4420"),
        ({"pools": [{"name": "a", "disk": "/dev/sdb"}, {"name": "b", "disk": "/dev/sdb"}]}, "the same disk"),
        ({"pools": [{"name": "a", "blankDisks": "/dev/sd*"}]}, "blankDisks"),
        ({"pools": [{"name": "a", "minSize": "1Ti"}]}, "minSize needs blankDisks"),
        ({"pools": [{"name": "a", "size": "0.01 GiB"}]}, "at least 16Mi"),
        ({"pools": [{"name": "a", "nodes": ["n1"]}, *({"name": f"p{i}"} for i in range(16))]}, "more than 16 are on n1"),
        ({"zones": {"a": ["n1"], "b": ["n1"]}}, "n1 is listed twice"),
    ):
        helm("template", CHART, IMAGE, values=values, refusal=said)


def a_node_with_the_charts_rights_reads_master_keys_from_labelled_secrets_alone():
    def has_option(objects):
        return "--master-key-secrets" in containers(objects["DaemonSet", "oxbow-node"])["daemon"]["args"]

    encrypted = {"storageClass": {"parameters": {"master_key_secret": "shop"}}}
    objects, api = rendered(values={**encrypted, "encryption": {"namespace": "oxbow"}}), server()
    expect(has_option(objects), "the option is missing")
    for values in (encrypted, {"encryption": {"enabled": True}}):
        helm("template", "oxbow", CHART, values=values, refusal="needs encryption.namespace")
    expect(not has_option(rendered()), "the option is on by default")
    api.namespace("keys")
    for name, labels in (("shop", {"oxbow.storage/master-key": "true"}), ("other", {})):
        api.call("POST", "/api/v1/namespaces/keys/secrets",
                 {"metadata": {"name": name, "labels": labels}, "stringData": {"key": bytes(range(32)).hex()}})
    flags = api.flags("keys", api.account("keys", "node", objects["Role", "oxbow-node"]["rules"]))
    secret = objects["StorageClass", "oxbow"]["parameters"]["master_key_secret"]
    with harness.scratch_dir() as directory, \
            harness.running_daemon(directory, "--init-pool", f"{directory}/pool,16M", "--master-key-secrets", *flags) as daemon:
        expect(daemon.oxbow("volume", "create", "db", "--size", "1M", "--master-key", secret)["encrypted"], "it is not encrypted")
        expect([key["name"] for key in daemon.oxbow("key", "list")["keys"]] == ["shop"], "the wrong Secrets were read")


def values_reach_the_containers_as_people_write_them():
    objects = rendered("--set=image.tag=20260101", values=EVERYTHING)
    node = objects["DaemonSet", "oxbow-node"]
    daemon = containers(node)["daemon"]
    variables = {v["name"]: v.get("value") for v in daemon["env"]}
    config = objects["ConfigMap", "oxbow-node"]["data"]
    expect(
        config["pools"].splitlines() == ["ssd /dev/disk/by-id/nvme-A:1 - n1 -", "ssd /dev/sdb - n2 -",
                                         "bulk /mnt/bulk/bulk.pool 1.5TiB - -", "nvme /dev/disk/by-id/nvme-B* +100Gi - fast=true,rack=1"],
        f"pools: {config}",
    )
    expect(
        (config["zones"], config["zone-label"], variables["OXBOW_NETWORK"], variables["OXBOW_FOLDERS"])
        == ("rack-1 n1,n2\n", "", "fd00:1::/64", "/var/lib/oxbow /mnt/bulk"),
        f"zones, network and folders: {config}, {variables}",
    )
    expect(
        daemon["image"] == "registry.example.com:5000/oxbow:20260101" and "--cluster-tls=off" in daemon["args"],
        f"a numeric tag, and a bare on: {daemon}",
    )
    folders = {v["hostPath"]["path"] for v in node["spec"]["template"]["spec"]["volumes"] if "hostPath" in v}
    expect(
        folders
        == {
            "/var/mnt/oxbow",
            "/var/mnt/oxbow/metrics-socket",
            "/etc/resolv.conf",
            "/etc",
            "/run/udev/rules.d",
            "/dev",
            "/mnt/bulk",
            "/var/lib/k0s/kubelet",
            "/mnt/nas",
            "/var/lib/k0s/kubelet/plugins_registry",
            "/var/lib/k0s/kubelet/plugins/csi.oxbow.storage",
        },
        f"host folders: {folders}",
    )
    expect(
        objects["StorageClass", "fast"]["parameters"] == {"replicas": "2", "iops": "5000000", "allow_degraded": "true"},
        "parameters are text",
    )
    with (
        open(f"{CHART}/files/oxbow-alerts.yml", encoding="utf-8") as alerts,
        open(f"{CHART}/files/oxbow-grafana.json", encoding="utf-8") as dashboard,
    ):
        expect(objects["PrometheusRule", "oxbow"]["spec"] == yaml.safe_load(alerts), "the alerts arrive whole")
        expect(objects["ConfigMap", "oxbow-dashboard"]["data"]["oxbow.json"] == dashboard.read(), "and the dashboard")


def disks_and_zones_change_no_pod_and_no_pod_is_in_an_autoscalers_way():
    def pods(values):
        objects = rendered(values=values)
        kinds = ("DaemonSet", "Deployment", "PodTemplate")
        return {name: o.get("spec", o)["template"] for (kind, name), o in objects.items() if kind in kinds}

    def tolerates(name, key):
        return any(t.get("key", key) == key and t.get("effect") != "NoExecute" for t in before[name]["spec"]["tolerations"])

    disks = [{"name": "ssd", "disk": "/dev/sdb", "nodeSelector": {"type": kind}} for kind in ("a", "b")]
    before = pods({"zones": {"a": ["n1"]}})
    expect(before == pods({"zones": {"a": ["n1"], "b": ["n2"]}, "pools": disks}), "a pod would be replaced")
    expect(not tolerates("oxbow-controller", "node.kubernetes.io/unschedulable"), "a controller may return to a cordoned node")
    expect(before["oxbow-controller"]["metadata"]["annotations"]["cluster-autoscaler.kubernetes.io/safe-to-evict"] == "true", "it stays")
    expect(all(tolerates("oxbow-node", key) for key in ("karpenter.sh/disrupted", "ToBeDeletedByClusterAutoscaler")), "it is evicted")
    expect({"operator": "Exists", "effect": "NoExecute"} in before["oxbow-node"]["spec"]["tolerations"], "a taint evicts the storage pod")
    before = pods({"tolerations": [{"operator": "Exists"}]})
    expect(not tolerates("oxbow-guard", "karpenter.sh/disrupted"), "Karpenter would not wait for the guard")
    expect("--zone-label=topology.kubernetes.io/zone" in str(pods({"zoneLabel": None, "replacement": None})), "the label is not read")


def the_programs_know_every_option_that_the_chart_gives_them():
    key = f"{home()}/key"
    objects = rendered()
    with open(key, "wb") as file:
        file.write(base64.b64decode(objects["Secret", "oxbow-cluster-secret"]["data"]["secret"]))
    programs = {"oxbow-pod daemon": "oxbowd", "oxbow-pod driver": "oxbow-csi", "oxbow-csi": "oxbow-csi"}
    checked = 0
    for workload in (objects["DaemonSet", "oxbow-node"], objects["Deployment", "oxbow-controller"], objects["PodTemplate", "oxbow-guard"]):
        for container in containers(workload).values():
            if "command" not in container:
                expect(
                    re.fullmatch(r"registry\.k8s\.io/sig-storage/[a-z-]+:v\d+\.\d+\.\d+", container["image"]),
                    f"a pinned sidecar: {container['image']}",
                )
                continue
            if container["name"] == "metrics":  # chart_platform_test.py runs it
                continue
            line = " ".join(container["command"] + container.get("args", [])).replace("/etc/oxbow/secret", key)
            start = next(start for start in programs if line.startswith(start))
            command = [os.path.join(os.path.dirname(harness.OXBOWD), programs[start]), *line.removeprefix(start).split(), "--help"]
            done = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
            expect(done.returncode == 0, f"{line}: {done.stderr}")
            checked += 1
    expect(checked == 5, f"five of Oxbow's containers, not {checked}")


def allowed(api, account, verb, resource, namespace, group=""):
    review = {
        "user": f"system:serviceaccount:oxbow:{account}",
        "resourceAttributes": {"verb": verb, "group": group, "resource": resource, "namespace": namespace},
    }
    return api.call("POST", "/apis/authorization.k8s.io/v1/subjectaccessreviews", {"spec": review})["status"]["allowed"]


def secret_of(api):
    return api.call("GET", "/api/v1/namespaces/oxbow/secrets/oxbow-cluster-secret")["data"]["secret"]


def replicas_of(api):
    return api.call("GET", "/apis/storage.k8s.io/v1/storageclasses/oxbow")["parameters"].get("replicas")


def controller_of(api):
    return containers(api.call("GET", "/apis/apps/v1/namespaces/oxbow/deployments/oxbow-controller"))


def run_the_job(api, job=None):
    """As its pod would, with its service account."""
    (job,) = [job] if job else api.call("GET", "/apis/batch/v1/namespaces/oxbow/jobs")["items"]
    root = tempfile.mkdtemp(dir=home())
    account = f"{root}/var/run/secrets/kubernetes.io/serviceaccount"
    os.makedirs(account)
    os.symlink(api.ca_file, f"{account}/ca.crt")
    os.symlink(api.token("oxbow", job["spec"]["template"]["spec"]["serviceAccountName"]), f"{account}/token")
    (container,) = containers(job).values()
    environment = {
        "PATH": f"{harness.ROOT}/deploy/image:{os.environ['PATH']}",
        "OXBOW_ROOT": root,
        "KUBERNETES_SERVICE_HOST": "127.0.0.1",
        "KUBERNETES_SERVICE_PORT": str(api.port),
    }
    subprocess.run(container["command"] + container["args"], env=environment, stdout=subprocess.DEVNULL, timeout=300, check=True)


def a_bare_cluster_of_two_nodes_gets_working_classes_and_keeps_its_secret_over_upgrade_and_reinstall():
    api = server()
    helm("install", "oxbow", CHART, IMAGE, "--set=nodeSelector.storage=false", api=api, refusal="None of the 3 nodes")
    helm("install", "oxbow", CHART, IMAGE, values={"pools": [{"name": "a", "nodes": ["n4"]}]}, api=api, refusal="there is no node n4")
    helm("install", "oxbow", CHART, IMAGE, "--set=network.existingSecret=mine", api=api, refusal="no Secret mine")
    notes = helm("install", "oxbow", CHART, IMAGE, "--set=storageClass.replicas=3", "--dry-run=server", api=api)
    expect("Oxbow runs on 2 nodes" in notes, "the tainted node does not count")
    expect(
        "on each node" in helm("install", "oxbow", CHART, IMAGE, "--set=backups.snapshotClass.target=s3", api=api)
        and replicas_of(api) is None,
        "the class follows the nodes",
    )
    secret, definitions = secret_of(api), api.call("GET", CRDS)["items"]
    expect("snapshot-controller" in controller_of(api), "the chart runs the snapshot controller")
    run_the_job(api)
    harness.wait_until(lambda: "groupsnapshot.storage.k8s.io/v1\n" in api.kubectl("api-versions"), "discovery of the CRDs", 120, 0.5)
    for classes in ("snapshot.storage.k8s.io/v1/volumesnapshotclasses", "groupsnapshot.storage.k8s.io/v1/volumegroupsnapshotclasses"):
        expect(api.call("GET", f"/apis/{classes}/oxbow")["driver"] == "csi.oxbow.storage", classes)
    backups = api.call("GET", "/apis/snapshot.storage.k8s.io/v1/volumesnapshotclasses/oxbow-backup")
    expect(backups["parameters"] == {"target": "s3"}, "the class of backups")

    expect(
        allowed(api, "oxbow-node", "update", "secrets", "oxbow") and allowed(api, "oxbow-controller", "create", "persistentvolumes", ""),
        "the roles are bound",
    )
    for denied in (
        ("oxbow-node", "get", "secrets", "default"),
        ("oxbow-node", "patch", "nodes", ""),
        ("oxbow-node", "create", "pods", "oxbow"),
        ("oxbow-controller", "get", "secrets", "oxbow"),
        ("oxbow-controller", "create", "pods", "default"),
    ):
        expect(not allowed(api, *denied), f"no right to {denied}")

    helm("upgrade", "oxbow", CHART, IMAGE, "--set=dataDir=/srv/oxbow", api=api, refusal="dataDir cannot change from /var/lib/oxbow")
    helm("upgrade", "oxbow", CHART, IMAGE, "--set=storageClass.replicas=3", api=api, refusal="kubectl delete storageclass oxbow")
    tolerant = {"tolerations": [{"key": "dedicated", "operator": "Exists"}]}
    helm("upgrade", "oxbow", CHART, IMAGE, "--set=snapshots.deletionPolicy=Retain", values=tolerant, api=api)
    snapshot_class = api.call("GET", "/apis/snapshot.storage.k8s.io/v1/volumesnapshotclasses/oxbow")
    expect(snapshot_class["deletionPolicy"] == "Retain", "an upgrade takes over the class that the Job created")
    expect(
        secret_of(api) == secret and replicas_of(api) is None and "snapshot-controller" in controller_of(api),
        "an upgrade changes none of them",
    )
    helm("uninstall", "oxbow", api=api)
    expect(
        [d["metadata"]["uid"] for d in api.call("GET", CRDS)["items"] if "deletionTimestamp" not in d["metadata"]]
        == [d["metadata"]["uid"] for d in definitions],
        "uninstalling keeps every CRD",
    )
    helm("install", "oxbow", CHART, IMAGE, values=tolerant, api=api)
    expect(
        secret_of(api) == secret and replicas_of(api) is None and "snapshot-controller" in controller_of(api),
        "a new install finds them",
    )
    helm("uninstall", "oxbow", api=api)


def prometheus_definitions():
    return [
        {
            "apiVersion": "apiextensions.k8s.io/v1",
            "kind": "CustomResourceDefinition",
            "metadata": {"name": f"{kind.lower()}s.monitoring.coreos.com"},
            "spec": {
                "group": "monitoring.coreos.com",
                "scope": "Namespaced",
                "names": {"kind": kind, "plural": f"{kind.lower()}s"},
                "versions": [
                    {
                        "name": "v1",
                        "served": True,
                        "storage": True,
                        "schema": {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}},
                    }
                ],
            },
        }
        for kind in ("ServiceMonitor", "PrometheusRule")
    ]


def a_clusters_own_snapshot_api_is_left_alone_and_every_object_passes_strict_validation():
    api = server()
    definitions = [o for (kind, _), o in rendered("--set=snapshots.metadata=true").items() if kind == "CustomResourceDefinition"]
    definitions += prometheus_definitions()
    definitions = [d for d in definitions if d["spec"]["group"] != "oxbow.storage"]
    api.kubectl(
        "apply",
        "--server-side",
        "--force-conflicts",
        "--filename=-",
        stdin=json.dumps({"apiVersion": "v1", "kind": "List", "items": definitions}),
    )
    names = [d["metadata"]["name"] for d in definitions]
    api.kubectl("annotate", "--overwrite", "crd", *names, "api-approved.kubernetes.io=https://example.com/the-original")
    api.kubectl("wait", "crd", "--all", "--for=condition=Established", "--timeout=120s")

    release = json.loads(helm("install", "oxbow", CHART, IMAGE, "--output=json", values=EVERYTHING, api=api))
    expect(
        "volumesnapshots.snapshot.storage.k8s.io" not in release["manifest"] and "snapshot-controller" not in controller_of(api),
        "neither CRDs nor a controller",
    )
    expect("snapshotter" in controller_of(api), "but the sidecar")

    # A ready storage pod, as the kubelet would report it.
    template = api.call("GET", "/apis/apps/v1/namespaces/oxbow/daemonsets/oxbow-node")["spec"]["template"]
    pods = "/api/v1/namespaces/oxbow/pods"
    api.call("POST", pods, {"metadata": {**template["metadata"], "name": "ready"}, "spec": {**template["spec"], "nodeName": "n2"}})
    api.call(
        "PATCH", f"{pods}/ready/status", {"status": {"conditions": [{"type": "Ready", "status": "True"}]}}, "application/merge-patch+json"
    )

    def upgrade_plan(*words):
        return json.loads(helm("upgrade", "oxbow", CHART, IMAGE, "--dry-run=server", "--output=json", *words, values=EVERYTHING, api=api))

    expect(
        not any("pre-upgrade" in hook["events"] for hook in upgrade_plan()["hooks"]),
        "an upgrade that keeps the image and the options checks nothing first",
    )
    for network, has_address in (("127.0.0.0/8", True), ("10.1.0.0/24", False)):
        hooks = upgrade_plan(f"--set=network.cidr={network}")["hooks"]
        (job,) = (yaml.safe_load(hook["manifest"]) for hook in hooks if "pre-upgrade" in hook["events"])
        check = containers(job)["network"]
        host = ["unshare", "--map-root-user", "--net", "sh", "-c", 'ip link set lo up && exec "$@"', "-"]
        done = subprocess.run(host + check["command"] + check["args"], capture_output=True, text=True, timeout=60, check=False)
        expect(job["spec"]["template"]["spec"]["hostNetwork"] and (done.returncode == 0) == has_address, f"{network}: {done}")
        api.kubectl("create", "--dry-run=server", "--validate=strict", "--filename=-", stdin=json.dumps(job))
    plan = upgrade_plan("--set=image.tag=next", "--set=drainProtection=true")
    (job,) = (yaml.safe_load(hook["manifest"]) for hook in plan["hooks"] if "pre-upgrade" in hook["events"])
    expect(
        containers(job)["check"]["image"].endswith(":next") and '"n2"' in json.dumps(job),
        f"a new image is pulled first, on the ready node: {job}",
    )
    api.kubectl(
        "apply",
        "--server-side",
        "--force-conflicts",
        "--dry-run=server",
        "--validate=strict",
        "--filename=-",
        stdin="\n---\n".join([plan["manifest"], *(hook["manifest"] for hook in plan["hooks"])]),
    )


TESTS = (
    the_chart_passes_lint_and_has_the_projects_version,
    wrong_values_are_refused_by_name,
    values_reach_the_containers_as_people_write_them,
    disks_and_zones_change_no_pod_and_no_pod_is_in_an_autoscalers_way,
    a_node_with_the_charts_rights_reads_master_keys_from_labelled_secrets_alone,
    the_programs_know_every_option_that_the_chart_gives_them,
    a_bare_cluster_of_two_nodes_gets_working_classes_and_keeps_its_secret_over_upgrade_and_reinstall,
    a_clusters_own_snapshot_api_is_left_alone_and_every_object_passes_strict_validation,
)

if __name__ == "__main__":
    if not os.access(HELM, os.X_OK):
        harness.skip(
            f"there is no helm in {apiserver.PROGRAMS}: run tests/kubernetes/install (it needs micromamba), "
            "or name its folder in OXBOW_KUBERNETES"
        )
    with cleanup:
        result = harness.run_tests(TESTS, sys.argv[1:])
    sys.exit(result)
