#!/usr/bin/python3
"""What a platform team asks of the Helm chart: narrow rights, network policies, GitOps, OpenShift, KubeVirt, and keys that outlive it.

    tests/kubernetes/chart_platform_test.py [NAME ...]

A real kube-apiserver judges the rights. Nothing here runs Argo CD, OpenShift, CDI or a network plugin.
"""

import base64
import contextlib
import copy
import os
import pathlib
import shutil
import subprocess
import sys
import urllib.error
import urllib.request

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import harness  # noqa: E402
from harness import expect, wait_until  # noqa: E402
from kubernetes import apiserver, chart_test, pod_test  # noqa: E402
from kubernetes.chart_test import CHART, EVERYTHING, IMAGE, containers, helm, rendered, server  # noqa: E402

MERGE = "application/merge-patch+json"
PLAIN = (IMAGE, "--set=snapshots.enabled=false")


def pods_of(objects):
    """The pod templates, by component."""
    templates = (
        o.get("spec", o).get("template", o)
        for (kind, _), o in objects.items()
        if kind in ("DaemonSet", "Deployment", "Job", "PodTemplate", "Pod")
    )
    return {t["metadata"]["labels"]["app.kubernetes.io/component"]: t["spec"] for t in templates}


@contextlib.contextmanager
def installed(*words):
    helm("install", "oxbow", CHART, *PLAIN, *words, api=server())
    try:
        yield server()
    finally:
        helm("uninstall", "oxbow", api=server())


def without_a_cluster_the_image_is_checked_before_a_sync():
    def check(*words):
        (job,) = (o for (kind, name), o in rendered(*words, values=EVERYTHING).items() if kind == "Job" and "upgrade-check" in name)
        return job

    job = check("--set=image.tag=next", "--set=image.architecture=arm64")
    expect(job["metadata"]["annotations"]["helm.sh/hook"] == "pre-upgrade" and job["spec"]["completions"] == 1, f"{job}")
    expect(containers(job)["check"]["image"].endswith(":next") and job["metadata"]["name"] != check()["metadata"]["name"], f"{job}")
    cluster, (folder,) = containers(job)["cluster"], job["spec"]["template"]["spec"]["volumes"]
    expect(cluster["command"] == ["oxbow-upgrade-check", "--all"], f"{cluster}")
    expect(folder["hostPath"]["path"] == os.path.normpath(EVERYTHING["dataDir"]), f"{job}")
    expect(cluster["volumeMounts"] == [{"name": folder["name"], "mountPath": "/var/lib/oxbow", "readOnly": True}], f"{cluster}")
    objects = rendered("--set=image.architecture=arm64", values=EVERYTHING)
    for name, pod in pods_of(objects).items():
        expect({"kubernetes.io/arch": "arm64", "storage": "true"}.items() <= pod["nodeSelector"].items(), f"{name}: {pod}")
    expect("argocd.argoproj.io/hook" not in str(objects), "one hook of Argo CD's own makes it ignore all of Helm's")


def the_upgrade_check_refuses_the_options_that_the_daemon_would():
    for values, said in (
        (EVERYTHING, ""),
        ({"console": {"tlsSecret": "web"}, "encryption": {"namespace": "keys"}}, ""),
        ({"daemon": {"extraArgs": ["--advertise=127.0.0.1", "--api=:9000", "--api-insecure"]}}, ""),
        ({"daemon": {"extraArgs": ["--metastore", "sqlite:/var/lib/oxbow/db"]}}, ""),
        ({"daemon": {"extraArgs": ["--reactors=0"]}}, "--reactors"),
        ({"daemon": {"extraArgs": ["--cluster-tls=on"]}}, "--cluster-tls"),
        ({"daemon": {"extraArgs": ["--nbd=tcp:127.0.0.1:10809"]}}, "--nbd-insecure"),
        ({"daemon": {"extraArgs": ["--api=:9000"]}}, "without TLS"),
        ({"encryption": {"namespace": "my.keys"}}, "--master-key-namespace"),
    ):
        check = pods_of(rendered(values=values))["upgrade-check"]["containers"][0]
        environment = {"KUBERNETES_SERVICE_HOST": "127.0.0.1"}
        done = subprocess.run([harness.OXBOWD, *check["args"]], env=environment, capture_output=True, text=True, timeout=60, check=False)
        expect(done.returncode == (2 if said else 0) and said in done.stderr, f"{values}: {done.returncode}: {done.stderr}")


def with_a_certificate_the_console_is_served_behind_a_service():
    expect(("Service", "oxbow-console") not in rendered(), "there is a Service for a console on loopback")
    expect(("Service", "oxbow-console") not in rendered("--set=console.tlsSecret=web,console.port=0"), "there is a Service for no console")
    port = 9500
    objects = rendered(f"--set=console.tlsSecret=web,console.port={port}")
    service, node = objects["Service", "oxbow-console"]["spec"], objects["DaemonSet", "oxbow-node"]
    expect(service["selector"] == node["spec"]["selector"]["matchLabels"] and service["ports"][0]["targetPort"] == port, f"{service}")
    daemon = containers(node)["daemon"]
    (volume,) = (v for v in pods_of(objects)["node"]["volumes"] if v.get("secret", {}).get("secretName") == "web")
    (folder,) = (m["mountPath"] for m in daemon["volumeMounts"] if m["name"] == volume["name"])
    wanted = [f"--api=tcp:0.0.0.0:{port}", f"--api-cert={folder}/tls.crt", f"--api-key={folder}/tls.key", "--api-optional"]
    expect([word for word in daemon["args"] if word.startswith("--api")] == wanted, f"{daemon['args']}")


def the_beta_attributes_class_gets_sidecars_that_know_it():
    beta, stable = (f"--api-versions=storage.k8s.io/{version}/VolumeAttributesClass" for version in ("v1beta1", "v1"))
    for words, wanted in (
        ((), ("v6", "v2", 0)),
        ((beta, stable), ("v6", "v2", 0)),
        ((beta,), ("v5", "v1", 2)),
        ((beta, "--set=sidecars.registry=mirror"), ("v6", "v2", 0)),
        (
            (beta, "--set=sidecars.registry=mirror,sidecars.provisioner=csi-provisioner:v5.2.0,sidecars.resizer=csi-resizer:v1.13.2"),
            ("v5", "v1", 2),
        ),
    ):
        all_ = containers(rendered(*words)["Deployment", "oxbow-controller"])
        pair = [all_["provisioner"], all_["resizer"]]
        got = (*(c["image"].split(":")[-1][:2] for c in pair), sum("--feature-gates=VolumeAttributesClass=true" in c["args"] for c in pair))
        expect(got == wanted, f"{words}: {got}")


def every_pod_has_a_network_policy_and_on_openshift_a_constraint_that_admits_it():
    prometheus = [{"namespaceSelector": {"matchLabels": {"team": "monitoring"}}}]
    objects = rendered(
        "--api-versions=security.openshift.io/v1",
        values={**EVERYTHING, "drainProtection": True, "networkPolicy": {"metricsFrom": prometheus}},
    )
    policies = {
        component: o["spec"]
        for (kind, _), o in objects.items()
        if kind == "NetworkPolicy"
        for component in o["spec"]["podSelector"]["matchExpressions"][0]["values"]
    }
    constraints = {
        subject["name"]: objects["SecurityContextConstraints", objects["Role", name]["rules"][0]["resourceNames"][0]]
        for (kind, name), o in objects.items()
        if kind == "RoleBinding" and name.endswith("-scc")
        for subject in o["subjects"]
    }
    expect(policies["metrics"]["ingress"][0]["from"] == prometheus, f"{policies['metrics']}")
    for name, pod in pods_of(objects).items():
        all_ = pod["containers"] + pod.get("initContainers", [])
        if not pod.get("hostNetwork"):
            opened = {port["port"] for rule in policies[name].get("ingress", []) for port in rule["ports"]}
            expect(opened == {port["containerPort"] for c in all_ for port in c.get("ports", [])}, f"{name} is open on {opened}")
            expect(
                ("egress" in policies[name]) == pod.get("automountServiceAccountToken", True), f"{name}: only the API's clients call out"
            )
        kinds = {kind for volume in pod.get("volumes", []) for kind in volume} - {"name"}
        contexts = [c["securityContext"] for c in all_]
        is_confined = all(
            c.get("allowPrivilegeEscalation") is False and c["readOnlyRootFilesystem"] and c["capabilities"] == {"drop": ["ALL"]}
            for c in contexts
        )
        if scc := constraints.get(pod.get("serviceAccountName")):
            expect(kinds <= set(scc["volumes"]) and (is_confined or scc["allowPrivilegedContainer"]), f"{name}: {scc}")
            expect(all(scc[f"allowHost{part}"] or not pod.get(f"host{part}") for part in ("Network", "PID", "IPC")), f"{name}: {scc}")
        else:
            is_restricted = pod["securityContext"] == {"runAsNonRoot": True, "seccompProfile": {"type": "RuntimeDefault"}}
            expect(is_restricted and is_confined and "hostPath" not in kinds, f"restricted-v2 would refuse {name}: {pod}")


# Runs in namespaces of its own, with the pod's resolv.conf. The cluster's server knows the host's names too, until it falls silent.
RESOLVING = """
import socket, subprocess, sys, threading
subprocess.run(f"ip link set lo up && mount --bind {sys.argv[1]} /etc/resolv.conf", shell=True, check=True)
known = {"127.0.0.10": {"minio.minio.svc.cluster.local", "s3.example.test"}, "127.0.0.53": {"s3.example.test"}}
def serve(server, address):
    while True:
        query, peer = server.recvfrom(512)
        end = query.index(0, 12)
        name = "".join(chr(b) if b > 32 else "." for b in query[13:end])
        answer = bytes.fromhex("c00c 0001 0001 00000000 0004 7f000063") if name in known[address] else b""
        if known[address]:
            header = bytes([0x81, 0x80 if answer else 0x83, 0, 1, 0, bool(answer), 0, 0, 0, 0])
            server.sendto(query[:2] + header + query[12:end + 5] + answer, peer)
for address in known:
    server = socket.socket(type=socket.SOCK_DGRAM)
    server.bind((address, 53))
    threading.Thread(target=serve, args=(server, address), daemon=True).start()
print(*map(socket.gethostbyname, ("minio.minio.svc", "minio.minio", "s3.example.test")))
known["127.0.0.10"] = set()
print(socket.gethostbyname("s3.example.test"))
"""


def the_daemon_takes_a_proxy_and_the_hosts_rules_can_be_left_out():
    variables = ("--set=daemon.extraEnv[0].name=HTTPS_PROXY", "--set=daemon.extraEnv[0].value=http://proxy.example.com:3128")
    pod = pods_of(rendered(*variables, "--set=hostRules=false"))["node"]
    expect({"name": "HTTPS_PROXY", "value": "http://proxy.example.com:3128"} in pod["containers"][0]["env"], "the proxy")
    expect(not {"etc", "udev-rules"} & {volume["name"] for volume in pod["volumes"]}, f"{pod['volumes']}")


def the_daemon_resolves_services_and_the_hosts_names_even_while_the_clusters_dns_is_silent():
    if os.geteuid():
        return "it needs root"
    pod = pods_of(rendered())["node"]
    (mount,) = (m for m in pod["containers"][0]["volumeMounts"] if m["name"] == "resolver")
    expect(
        pod["dnsPolicy"] == "ClusterFirstWithHostNet"
        and pods_of(rendered("--set=network.clusterDns=false"))["node"]["dnsPolicy"] == "Default",
        "dnsPolicy",
    )
    options = " ".join(f"{o['name']}:{o['value']}" for o in pod["dnsConfig"]["options"])
    with harness.scratch_dir() as directory:
        own = f"{directory}/kernel/etc/resolv.conf"
        environment = pod_test.environment(
            directory,
            {
                "etc/resolv.conf": f"search oxbow.svc.cluster.local svc.cluster.local cluster.local\n"
                f"nameserver 127.0.0.10\noptions {options}",
                mount["mountPath"]: "# nameserver 127.0.0.54\nnameserver\t127.0.0.53 # the stub",
            },
        )
        for _ in range(2):  # the file outlives a restart of the container
            subprocess.run([pod_test.POD, "daemon", "--version"], env=environment, stdout=subprocess.DEVNULL, check=True)
        expect(pathlib.Path(own).read_text("ascii").count("nameserver") == 2, pathlib.Path(own).read_text("ascii"))
        done = subprocess.run(
            ["unshare", "--mount", "--net", sys.executable, "-c", RESOLVING, own], capture_output=True, text=True, check=False
        )
        expect(done.stdout.split() == ["127.0.0.99"] * 4, f"{done.stdout} {done.stderr}")
    return None


def the_metrics_pod_is_nobody_and_reaches_only_metrics_which_need_the_token():
    objects = rendered("--set=monitoring.enabled=true")
    pod, relay = pods_of(objects)["metrics"], containers(objects["DaemonSet", "oxbow-node"])["metrics"]
    expect([v["hostPath"]["path"] for v in pod["volumes"] if "hostPath" in v] == ["/var/lib/oxbow/metrics-socket"], f"{pod['volumes']}")
    reference = objects["ServiceMonitor", "oxbow"]["spec"]["endpoints"][0]["authorization"]["credentials"]
    token = base64.b64decode(objects["Secret", reference["name"]]["data"][reference["key"]]).decode()
    address = f"127.95.{os.getpid() >> 8 & 255}.{os.getpid() & 255}"
    with harness.scratch_dir() as directory, harness.running_daemon(directory) as daemon, contextlib.ExitStack() as stack:
        os.chmod(directory, 0o755)
        for program in (harness.OXBOW, f"{harness.ROOT}/deploy/image/oxbow-pod"):
            shutil.copy(program, directory)
        pathlib.Path(f"{directory}/token").write_text(token, "ascii")
        path = {"PATH": f"{directory}:{os.environ['PATH']}"}
        variables = {
            v["name"]: f"{directory}/{os.path.basename(v['value'])}" if "value" in v else address for v in pod["containers"][0]["env"]
        }
        for command, environment, user in (
            ([word.replace(":/metrics/", f":{directory}/") for word in relay["command"]], {"OXBOW_SOCKET": daemon.socket}, None),
            (pod["containers"][0]["command"], variables, pod["securityContext"]["runAsUser"] if os.geteuid() == 0 else None),
        ):
            process = stack.enter_context(subprocess.Popen(command, env={**path, **environment}, user=user))
            stack.callback(process.kill)

        def scrape(bearer):
            request = urllib.request.Request(
                f"http://{address}:9467/metrics", headers={"Authorization": f"Bearer {bearer}"} if bearer else {}
            )
            try:
                with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request) as reply:
                    return b"\noxbow_ready 1" in reply.read()
            except urllib.error.HTTPError as refusal:
                return refusal.code
            except OSError:
                return None

        wait_until(lambda: scrape(token) is True, "the daemon's metrics", every_s=0.05)
        expect([scrape(wrong) for wrong in ("", token[:-1], token + "x", token.swapcase())] == [401] * 4, "a wrong token is accepted")
        os.unlink(f"{directory}/token")
        expect(scrape("") == 401, "without its token it lets everybody in")
        done = subprocess.run([harness.OXBOW, "-s", variables["OXBOW_SOCKET"], "volume", "list"], capture_output=True, check=False)
        expect(done.returncode != 0, f"the pod's socket leads to the API: {done}")


def the_controller_can_do_its_work_and_cannot_reach_secrets_or_other_pods():
    with installed() as api:
        controller = copy.copy(api)
        controller.admin_token = pathlib.Path(api.token("oxbow", "oxbow-controller")).read_text("ascii")

        def may(method, path, body=None):
            try:
                controller.call(method, f"{path}?dryRun=All", body, MERGE if method == "PATCH" else "application/json")
            except apiserver.Refused as refusal:
                expect("Oxbow's controller may" in str(refusal), f"{method} {path} {body} was refused for another reason: {refusal}")
                return False
            return True

        guard = api.call("GET", "/api/v1/namespaces/oxbow/podtemplates/oxbow-guard")["template"]

        def may_create(pod=None, container=None, labels=None):
            spec = {**guard["spec"], "containers": [{**guard["spec"]["containers"][0], **(container or {})}], **(pod or {})}
            return may(
                "POST",
                "/api/v1/namespaces/oxbow/pods",
                {"metadata": {"name": "p", "labels": labels or guard["metadata"]["labels"]}, "spec": spec},
            )

        def may_delete(name, namespace, owner=None, has_claim=False, **metadata):
            owners = [{"apiVersion": "apps/v1", "kind": owner, "name": "o", "uid": "1", "controller": True}] if owner else []
            volumes = [{"name": "v", "persistentVolumeClaim": {"claimName": "c"}}] if has_claim else []
            pods = f"/api/v1/namespaces/{namespace}/pods"
            api.call(
                "POST",
                pods,
                {
                    "metadata": {"name": name, "ownerReferences": owners, **metadata},
                    "spec": {"containers": [{"name": "c", "image": "none"}], "volumes": volumes},
                },
            )
            return may("DELETE", f"{pods}/{name}")

        def may_provision(**source):
            spec = {"accessModes": ["ReadWriteOnce"], "capacity": {"storage": "1Gi"}, **source}
            return may("POST", "/api/v1/persistentvolumes", {"metadata": {"name": "pv"}, "spec": spec})

        def may_elect(name):
            return may("POST", "/apis/coordination.k8s.io/v1/namespaces/oxbow/leases", {"metadata": {"name": name}})

        ours, theirs, node = "kubernetes.io/csi/csi.oxbow.storage^1", "kubernetes.io/csi/other^1", "/api/v1/nodes/n3"
        api.call("PATCH", f"{node}/status", {"status": {"volumesInUse": [ours, theirs]}}, MERGE)
        taints = api.call("GET", node)["spec"]["taints"]

        def may_taint(key, effect):
            return may("PATCH", node, {"spec": {"taints": [*taints, {"key": key, "effect": effect}]}})

        wait_until(lambda: chart_test.allowed(api, "oxbow-controller", "create", "pods", "oxbow"), "the controller's role")
        wait_until(
            lambda: (
                not (
                    may_create({"hostPID": True})
                    or may_taint("a", "NoExecute")
                    or may_provision(hostPath={"path": "/"})
                    or may_elect("oxbow-meta-1")
                )
            ),
            "the policies in force",
            60,
            0.2,
        )
        for what, is_allowed in {
            "create a guard": may_create({"nodeName": "n1"}),
            "delete a guard": may_delete("guard", "oxbow", labels=guard["metadata"]["labels"]),
            "fail a pod over": may_delete("db", "default", "StatefulSet", True),
            "taint a dead node": may_taint("oxbow.storage/unreachable", "NoSchedule"),
            "let go of its volume": may("PATCH", f"{node}/status", {"status": {"volumesInUse": [theirs]}}),
            "provision": may_provision(csi={"driver": "csi.oxbow.storage", "volumeHandle": "1"}),
            "stand for election": may_elect("oxbow-operator"),
        }.items():
            expect(is_allowed, f"it cannot {what}")
        secret = "oxbow-cluster-secret"
        for what, is_allowed in {
            "mount a Secret": may_create({"volumes": [{"name": "v", "secret": {"secretName": secret}}]}),
            "put one in a variable": may_create(
                container={"env": [{"name": "S", "valueFrom": {"secretKeyRef": {"name": secret, "key": "secret"}}}]}
            ),
            "put one in the environment": may_create(container={"envFrom": [{"secretRef": {"name": secret}}]}),
            "add an init container": may_create({"initContainers": [{"name": "i", "image": "none"}]}),
            "borrow the nodes' account": may_create({"serviceAccountName": "oxbow-node"}),
            "mount a token": may_create({"automountServiceAccountToken": True}),
            "run privileged": may_create(container={"securityContext": {"privileged": True}}),
            "run as root": may_create({"securityContext": {"seccompProfile": {"type": "RuntimeDefault"}}}),
            "pass for the metrics pod": may_create(labels={"app.kubernetes.io/component": "metrics"}),
            "delete CoreDNS": may_delete("coredns", "kube-system", "ReplicaSet"),
            "delete a storage pod": may_delete("node", "oxbow", "DaemonSet"),
            "delete a guard's double": may_delete("guard", "kube-system", labels=guard["metadata"]["labels"]),
            "delete a DaemonSet's pod": may_delete("agent", "default", "DaemonSet", True),
            "delete a bare pod": may_delete("bare", "default", None, True),
            "delete a pod that opted out": may_delete(
                "single", "default", "StatefulSet", True, annotations={"oxbow.storage/fail-over": "false"}
            ),
            "evict by its own taint": may_taint("oxbow.storage/unreachable", "NoExecute"),
            "remove a taint": may("PATCH", node, {"spec": {"taints": None}}),
            "cordon": may("PATCH", node, {"spec": {"unschedulable": True}}),
            "relabel a node": may("PATCH", node, {"metadata": {"labels": {"storage": None}}}),
            "have a node collected": may(
                "PATCH", node, {"metadata": {"ownerReferences": [{"apiVersion": "v1", "kind": "Node", "name": "o", "uid": "1"}]}}
            ),
            "call a node not ready": may("PATCH", f"{node}/status", {"status": {"conditions": [{"type": "Ready", "status": "False"}]}}),
            "detach another driver's volume": may("PATCH", f"{node}/status", {"status": {"volumesInUse": [ours]}}),
            "provision for another driver": may_provision(csi={"driver": "other", "volumeHandle": "1"}),
        }.items():
            expect(not is_allowed, f"it can {what}")
        api.call("DELETE", "/api/v1/namespaces/kube-system/pods/coredns")  # others are not affected


def with_pod_fail_over_turned_off_the_controller_can_still_remove_its_taint_and_change_no_other_node():
    node = "/api/v1/nodes/n2"
    taints = server().call("GET", node)["spec"].get("taints", [])
    server().call("PATCH", node, {"spec": {"taints": [*taints, {"key": "oxbow.storage/unreachable", "effect": "NoSchedule"}]}}, MERGE)
    with installed("--set=podFailOver=off") as api:
        controller = copy.copy(api)
        controller.admin_token = pathlib.Path(api.token("oxbow", "oxbow-controller")).read_text("ascii")

        def removes_it():
            with contextlib.suppress(apiserver.Refused):
                return controller.call("PATCH", node, {"spec": {"taints": taints}}, MERGE)
            return None

        wait_until(removes_it, "right to remove the taint", every_s=0.2)
        wait_until(lambda: not chart_test.allowed(api, "oxbow-controller", "patch", "nodes", ""), "role for that node alone", every_s=0.2)


def master_keys_are_read_from_their_own_namespace_and_none_is_left_behind():
    api = server()
    key = {"metadata": {"name": "shop", "labels": {"oxbow.storage/master-key": "true"}}, "stringData": {"key": bytes(range(32)).hex()}}
    api.call("POST", "/api/v1/namespaces/oxbow/secrets", key)
    install = ("install", "oxbow", CHART, *PLAIN, "--set=encryption.namespace=vault")
    helm(*install, api=api, refusal="kubectl create namespace vault")
    api.namespace("vault")
    helm(*install, api=api, refusal="the master key oxbow/shop would no longer be read")
    api.call("POST", "/api/v1/namespaces/vault/secrets", key)
    with installed(install[-1]), harness.scratch_dir() as directory:
        api.call("DELETE", "/api/v1/namespaces/oxbow/secrets/shop")
        api.namespace("safe")
        for value in ("--set=encryption.namespace=safe", "--set=encryption.enabled=true", "--set=encryption.enabled=false"):
            helm("upgrade", "oxbow", CHART, *PLAIN, value, api=api, refusal="master key vault/shop would no longer be read")
        words = containers(api.call("GET", "/apis/apps/v1/namespaces/oxbow/daemonsets/oxbow-node"))["daemon"]["args"]
        wait_until(lambda: chart_test.allowed(api, "oxbow-node", "list", "secrets", "vault"), "the nodes' role")
        expect(
            not any(
                chart_test.allowed(api, account, verb, "secrets", "vault")
                for account, verb in (("oxbow-node", "delete"), ("oxbow-node", "update"), ("oxbow-controller", "list"))
            ),
            "more than the nodes' reading",
        )
        options = [word for word in words if word.startswith("--master-key")] + api.flags("oxbow", api.token("oxbow", "oxbow-node"))
        with harness.running_daemon(directory, "--init-pool", f"{directory}/pool,16M", *options) as daemon:
            expect(daemon.oxbow("volume", "create", "db", "--size", "1M", "--master-key", "shop")["encrypted"], "it is not encrypted")


def an_upgrade_can_move_the_cluster_secret_and_cannot_change_it():
    def upgrade(name, refusal=None):
        helm("upgrade", "oxbow", CHART, *PLAIN, f"--set=network.existingSecret={name}", api=server(), refusal=refusal)

    secrets = "/api/v1/namespaces/oxbow/secrets"
    with installed() as api:
        secret = base64.b64decode(chart_test.secret_of(api)).decode()
        for name, text in (("same", secret + "\n"), ("different", secret[::-1])):
            api.call("POST", secrets, {"metadata": {"name": name}, "stringData": {"secret": text}})
        upgrade("different", "cannot change the cluster secret")
        upgrade("same")
        api.call("DELETE", f"{secrets}/oxbow-cluster-secret")
        upgrade("", "Keep the Secret same")
    with installed() as api:
        api.call("DELETE", f"{secrets}/oxbow-cluster-secret")
        upgrade("", "oxbow-cluster-secret with the cluster secret is gone")
        api.call("POST", secrets, {"metadata": {"name": "oxbow-cluster-secret"}, "stringData": {"secret": secret}})
        upgrade("")
        expect(base64.b64decode(chart_test.secret_of(api)).decode() == secret, "the restored secret was replaced")


TESTS = (
    without_a_cluster_the_image_is_checked_before_a_sync,
    the_upgrade_check_refuses_the_options_that_the_daemon_would,
    with_a_certificate_the_console_is_served_behind_a_service,
    the_beta_attributes_class_gets_sidecars_that_know_it,
    every_pod_has_a_network_policy_and_on_openshift_a_constraint_that_admits_it,
    the_daemon_takes_a_proxy_and_the_hosts_rules_can_be_left_out,
    the_daemon_resolves_services_and_the_hosts_names_even_while_the_clusters_dns_is_silent,
    the_metrics_pod_is_nobody_and_reaches_only_metrics_which_need_the_token,
    the_controller_can_do_its_work_and_cannot_reach_secrets_or_other_pods,
    with_pod_fail_over_turned_off_the_controller_can_still_remove_its_taint_and_change_no_other_node,
    master_keys_are_read_from_their_own_namespace_and_none_is_left_behind,
    an_upgrade_can_move_the_cluster_secret_and_cannot_change_it,
)

if __name__ == "__main__":
    if not os.access(chart_test.HELM, os.X_OK):
        harness.skip(f"there is no helm in {apiserver.PROGRAMS}: run tests/kubernetes/install, or name its folder in OXBOW_KUBERNETES")
    with chart_test.cleanup:
        result = harness.run_tests(TESTS, sys.argv[1:])
    sys.exit(result)
