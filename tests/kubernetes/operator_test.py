#!/usr/bin/python3
"""The operator against a real API server: status objects, events, drains, zones, and nodes that die, or are replaced or deleted.

    tests/kubernetes/operator_test.py [NAME ...]
"""
import os
import subprocess
import sys
import time

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import harness  # noqa: E402
from harness import GIB, MIB, expect, new_id  # noqa: E402
from kubernetes import operator_world  # noqa: E402
from kubernetes.operator_world import CONTAINERS, DRIVER, FAIL_OVER_S, GROUP, LIMIT_S, wait, world  # noqa: E402

SERVER = None


def renewals_pass(w, count):
    """The leader renews its Lease every 2 s. Returns its other writes meanwhile."""
    start = len(w.writes())
    wait(lambda: w.writes()[start:].count("leases") >= count, f"{count} renewals")
    return [resource for resource in w.writes()[start:] if resource != "leases"]


def duties(node):
    return [n["duty"] for n in sorted(node.api.nodes(), key=lambda n: n["name"])]


def pod_make(w, name, node, claims, is_controlled=True, volumes=()):
    """As its kubelet and the driver leave it: running, with its volumes leased, attached and in use."""
    owner = w.server.call("POST", f"/api/v1/namespaces/{w.namespace}/configmaps", {"metadata": {"name": name}})["metadata"]
    owners = [{"apiVersion": "v1", "kind": "ConfigMap", "name": name, "uid": owner["uid"], "controller": is_controlled}]
    mounts = [{"name": claim, "persistentVolumeClaim": {"claimName": claim}} for claim in claims] + list(volumes)
    container = {**CONTAINERS[0], "volumeMounts": [{"name": m["name"], "mountPath": "/" + m["name"]} for m in mounts]}
    w.server.call("POST", f"/api/v1/namespaces/{w.namespace}/pods", {
        "metadata": {"name": name, "ownerReferences": owners},
        "spec": {"nodeName": node.name, "containers": [container], "volumes": mounts}})
    tokens = []
    for claim in claims:
        volume_id = w.volume(claim)["id"]
        tokens.append(node.api.call("POST", f"/v1/volumes/{volume_id}/lease", {"node": node.name, "claim": new_id()})["token"])
        status = {"volumesInUse": [*in_use(w, node), f"kubernetes.io/csi/{DRIVER}^{volume_id}"]}
        w.patch(f"/api/v1/nodes/{node.name}/status", {"status": status})
    wait(lambda: pods(w).get(name) == "Running", f"pod {name} running")
    return tokens


def pods(w):
    return {p["metadata"]["name"]: p["status"]["phase"] for p in w.items(f"/api/v1/namespaces/{w.namespace}/pods")}


def in_use(w, node):
    return w.server.call("GET", f"/api/v1/nodes/{node.name}")["status"].get("volumesInUse", [])


def taints(w, node):
    return [t["key"] for t in w.server.call("GET", f"/api/v1/nodes/{node.name}")["spec"].get("taints", []) if "oxbow" in t["key"]]


def attached(w):
    return sorted(a["spec"]["source"]["persistentVolumeName"].split("-")[-1] for a in w.items("/apis/storage.k8s.io/v1/volumeattachments"))


def qemu_io(node, export, command):
    return node.qemu_io(export, command, check=False).returncode == 0


def kubectl_shows_health_and_events_and_an_idle_operator_writes_only_its_lease():
    with world(SERVER, "shop") as w:
        n0, _, n2 = w.nodes
        volume_id = w.claim_make("data", "p0,p1,p2")
        wait(lambda: n2.oxbow("volume", "show", "shop/data", check=False).returncode == 0, "the volume by its claim")
        for name in ("Odd_Name.", "odd-namex"):
            n0.api.call("POST", "/v1/volumes", {"name": name, "pool": "p0", "size_bytes": MIB})
        wait(lambda: len(w.items(f"{GROUP}/oxbowreplicas")) == 5, "an object for each replica")
        SERVER.kubectl("api-resources")  # kubectl looks categories up in its cache only
        rows = [line.split() for line in SERVER.kubectl("get", "oxbow").splitlines()]
        for row in ("oxbowvolume.oxbow.storage/pvc-shop-data shop/data 32 MiB 0 B healthy 3/3 n0",
                    "oxbowreplica.oxbow.storage/pvc-shop-data.n1.p1 shop/data n1 p1 in-sync",
                    "oxbownode.oxbow.storage/n0 healthy InService 1 1", "oxbowpool.oxbow.storage/n2.p2 n2 healthy"):
            expect(row.split() in (r[:len(row.split())] for r in rows), f"no row {row!r} in {rows}")
        renewals_pass(w, 3)
        idle = renewals_pass(w, 6)
        expect(not idle and not w.events("data"), f"writes while idle: {idle}; events: {w.events('data')}")

        n2.stop()
        wait(lambda: "VolumeDegraded" in w.events("data") and "OxbowNodeUnavailable" in w.events("n2"), "events of the outage")
        expect("shop/data is degraded" in SERVER.kubectl("describe", "pvc", "-n", "shop", "data"), "the claim does not show its event")
        SERVER.kubectl("wait", "--for=condition=Healthy=false", "oxbowvolume/pvc-shop-data", f"--timeout={LIMIT_S}s")
        os.rename(n2.pool_path, n2.pool_path + ".away")
        n2.process = n2.spawn()
        wait(lambda: "OxbowPoolUnavailable" in w.events("n2"), "an event of the missing disk")
        expect("Pool p2 on n2 is unavailable" in SERVER.kubectl("describe", "node", "n2"), "the node does not show its event")
        os.rename(n2.pool_path + ".away", n2.pool_path)
        wait(lambda: "VolumeHealthy" in w.events("data") and "OxbowPoolHealthy" in w.events("n2"), "events of the recovery")

        pool_bytes = n0.api.call("GET", "/v1/pool-records")["pools"][0]["size_bytes"]
        n0.api.call("PATCH", f"/v1/volumes/{volume_id}", {"size_bytes": pool_bytes})
        wait(lambda: "VolumeLargerThanPool" in w.events("data"), "an event on the claim that cannot be filled")

        SERVER.kubectl("delete", "oxbowvolumes", "--all", "--wait=false")
        wait(lambda: w.volume("data").get("id") == volume_id, "the deleted object, written again")
        n0.api.volume_delete(volume_id)
        wait(lambda: not w.volume("data") and len(w.items(f"{GROUP}/oxbowreplicas")) == 2, "no object of the deleted volume")
        wait(lambda: "VolumeMissing" in w.events("data"), "an event on the claim that lost its volume")

        quota = "/api/v1/namespaces/oxbow/resourcequotas"
        SERVER.call("POST", quota, {"metadata": {"name": "none"}, "spec": {"hard": {"pods": "0"}}})
        w.patch(f"{quota}/none/status", {"status": {"hard": {"pods": "0"}, "used": {"pods": "3"}}})
        SERVER.kubectl("delete", "pod", "-n", "oxbow", "oxbow-guard-n0", "--wait=false")
        wait(lambda: "OxbowGuardFailed" in w.events("n0"), "an event of the refused guard")
        SERVER.call("DELETE", f"{quota}/none")
        wait(lambda: w.guards() == ["n0"], "the guard, created again, on the only node with data")
        SERVER.kubectl("delete", "podtemplate", "-n", "oxbow", "oxbow-guard")
        wait(lambda: not w.items("/api/v1/namespaces/oxbow/pods") and not w.items("/apis/policy/v1/namespaces/oxbow/poddisruptionbudgets"),
             "no guard after uninstalling")


def a_drain_moves_primaries_and_waits_for_a_second_replica_and_the_next_leader_undoes_it():
    with world(SERVER, "drain") as w:
        n0, n1, n2 = w.nodes
        w.claim_make("three", "p2,p0,p1")
        w.claim_make("one", "p2")
        drain = w.drain("n2")
        w.wait_node("n2", state="DrainBlocked", duty="maintenance", primaries=1)
        wait(lambda: "disruption budget" in w.log("drain-n2"), "a refused eviction")
        expect(drain.poll() is None and "drain/one has no in-sync replica" in SERVER.kubectl("describe", "node", "n2"), "not held")
        n0.oxbow("volume", "set", "drain/one", "--replicas", "2")
        expect(drain.wait(LIMIT_S) == 0, w.log("drain-n2"))
        n2.kill()
        for volume in n0.api.volumes():
            expect(volume["node"] != "n2" and volume["health"] != "unavailable", f"it needed the drained node: {volume}")

        w.operators["n0"].terminate()
        expect(w.operators["n0"].wait(LIMIT_S) == 0 and w.leader() != "n0", "the leader kept its Lease when it was stopped")
        n2.start()
        SERVER.kubectl("uncordon", "n2")
        wait(lambda: duties(n1) == ["serves"] * 3 and len(w.guards()) == 3, "n2 back in service")


def of_two_nodes_drained_at_once_that_share_a_volume_one_waits():
    with world(SERVER, "two") as w:
        w.claim_make("a", "p1,p2")
        w.claim_make("b", "p2,p1")
        drains = {name: w.drain(name) for name in ("n1", "n2")}
        first = wait(lambda: next((name for name, drain in drains.items() if drain.poll() == 0), None), "one finished drain")
        second = "n1" if first == "n2" else "n2"
        w.wait_node(second, state="DrainBlocked", primaries=2)
        renewals_pass(w, 4)
        expect(drains[second].poll() is None, "both were drained")
        SERVER.kubectl("uncordon", first)
        expect(drains[second].wait(LIMIT_S) == 0, w.log(f"drain-{second}"))

        wait(lambda: first in w.guards(), "its guard")
        drain = w.drain(first)
        w.wait_node(first, state="DrainBlocked")
        SERVER.kubectl("annotate", "node", first, "oxbow.storage/allow-outage=true")
        expect(drain.wait(LIMIT_S) == 0, w.log(f"drain-{first}"))


def the_pods_of_a_dead_node_are_fenced_and_deleted_although_the_leader_died_with_it():
    with world(SERVER, "dead") as w:
        n0, n1, _ = w.nodes
        ids = {claim: w.claim_make(claim, "p0" if claim == "solo" else "p0,p1,p2") for claim in ("db", "solo", "bare", "mixed")}
        token, = pod_make(w, "db-0", n0, ["db"])
        pod_make(w, "solo-0", n0, ["solo"])
        pod_make(w, "bare-0", n0, ["bare"], is_controlled=False)
        deep = {"spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}}
        pod_make(w, "mixed-0", n0, ["mixed"], volumes=[{"name": "other", "ephemeral": {"volumeClaimTemplate": deep}}])
        wait(lambda: "db" in attached(w), "a VolumeAttachment")
        expect(qemu_io(n0, f"pvc-dead-db:lease:{token}", "write -P 7 0 1M"), "the holder cannot write")

        began = time.monotonic()
        w.kubelets.remove("n0")
        w.operators["n0"].kill()
        n0.kill()
        wait(lambda: "db-0" not in pods(w) and "db" not in attached(w), "the pod deleted and its volume detached")
        print(f"   detached {time.monotonic() - began:.0f} s after the node died")
        expect(taints(w, n0) == ["oxbow.storage/unreachable"], "the scheduler may choose the dead node")
        expect(sorted(pods(w)) == ["bare-0", "mixed-0", "solo-0"] and len(in_use(w, n0)) == 3, f"{pods(w)}, {in_use(w, n0)}")
        wait(lambda: all(w.events(pod).count("OxbowNoFailOver") == 1 for pod in pods(w)), "an event on each pod that stays")
        holders = {claim: len(n1.api.volume(volume_id)["lease"]["holders"]) for claim, volume_id in ids.items()}
        expect(holders == {"db": 0, "solo": 1, "bare": 1, "mixed": 1}, f"{holders}")
        primary = next(n for n in w.nodes if n.name == n1.api.volume(ids["db"])["node"])
        expect(not qemu_io(primary, f"pvc-dead-db:lease:{token}", "write -P 9 0 1M"), "the old host can still write")
        expect(qemu_io(primary, "pvc-dead-db", "read -P 7 0 1M"), "acknowledged data is missing")

        n0.start()
        w.kubelets.add("n0")
        wait(lambda: not taints(w, n0), "no taint on the node that is back")


def neither_a_stopped_storage_pod_nor_an_outage_of_the_api_server_moves_a_pod():
    with world(SERVER, "calm") as w:
        n2 = w.nodes[2]
        w.claim_make("db", "p2,p0,p1")
        pod_make(w, "db-0", n2, ["db"])
        n2.kill()
        wait(lambda: w.volume("db")["primary"] != "n2", "another primary")
        renewals_pass(w, FAIL_OVER_S // 2 + 2)
        expect(pods(w) == {"db-0": "Running"}, "a pod was moved while its kubelet ran")

        # Its kubelet is the last to notice that the outage is over.
        w.kubelets.remove("n2")
        SERVER.freeze()
        time.sleep(FAIL_OVER_S + 2)  # the outage
        SERVER.thaw()
        renewals_pass(w, 4)
        w.kubelets.add("n2")
        renewals_pass(w, 2)
        expect(pods(w) == {"db-0": "Running"} and not taints(w, n2), "the outage counted as the kubelet's silence")

        w.kubelets.remove("n2")
        wait(lambda: not pods(w), "the fail-over, once the node is really dead")


def a_deleted_node_is_removed_only_when_no_volume_needs_it():
    with world(SERVER, "gone") as w:
        n0, _, n2 = w.nodes
        w.claim_make("three", "p2,p0,p1")
        w.claim_make("one", "p2")
        n0.oxbow("volume", "set", "gone/one", "--replicas", "1")
        expect(qemu_io(n2, "pvc-gone-one", "write -P 5 0 1M"), "cannot write")
        n2.kill()
        w.kubelets.remove("n2")
        SERVER.kubectl("delete", "node", "n2")
        wait(lambda: w.volume("three")["replicas"] == "2/2", "its replica of the other volume removed")
        w.wait_node("n2", state="Removing")
        renewals_pass(w, 3)
        wait(lambda: [n["name"] for n in n0.api.nodes() if n["is_lost"]] == ["n2"], "n2 marked as lost")
        expect("gone/one" in w.oxbow_nodes()["n2"]["reason"] and w.guards() == ["n0", "n1"], f"{w.oxbow_nodes()}, {w.guards()}")

        n2.start()
        wait(lambda: w.volume("one")["primary"] != "n2" and
             all(r["status"]["node"] != "n2" for r in w.items(f"{GROUP}/oxbowreplicas")), "the last replica moved away")
        n2.kill()
        wait(lambda: sorted(w.oxbow_nodes()) == ["n0", "n1"] and len(w.items(f"{GROUP}/oxbowpools")) == 2, "the node removed")
        primary = next(n for n in w.nodes if n.name == w.volume("one")["primary"])
        expect(qemu_io(primary, "pvc-gone-one", "read -P 5 0 1M"), "its data is lost")


def the_volumes_of_a_node_that_was_deleted_in_use_are_detached_once_it_is_offline():
    with world(SERVER, "used") as w:
        _, n1, n2 = w.nodes
        for claim, node in (("stays", n1), ("leaves", n2)):
            w.claim_make(claim, "p0,p1,p2")
            pod_make(w, claim, node, [claim])
        w.claim_make("only", "p2")  # keeps the node listed
        wait(lambda: attached(w) == ["leaves", "stays"], "two VolumeAttachments")
        SERVER.call("POST", "/apis/storage.k8s.io/v1/volumeattachments", {
            "metadata": {"name": "foreign"},
            "spec": {"attacher": "example.com", "nodeName": "n2", "source": {"persistentVolumeName": "foreign"}}})
        w.kubelets.remove("n2")
        SERVER.kubectl("delete", "node", "n2")
        renewals_pass(w, 3)
        expect("leaves" in attached(w), "a node that still runs was cut off")
        n2.kill()
        wait(lambda: "leaves" not in attached(w), "the detachment")
        expect(attached(w) == ["foreign", "stays"], f"{attached(w)}")
        SERVER.call("POST", "/apis/storage.k8s.io/v1/volumeattachments", {
            "metadata": {"name": "late"}, "spec": {"attacher": DRIVER, "nodeName": "n2", "source": {"persistentVolumeName": "late"}}})
        wait(lambda: "late" not in attached(w), "the end of an attachment that Kubernetes made afterwards")


def a_machine_that_replaces_a_node_under_its_name_takes_over_its_replicas():
    with world(SERVER, "swap") as w:
        n0, _, n2 = w.nodes
        volume_id = w.claim_make("db", "p0,p1,p2")
        n0.oxbow("volume", "set", "swap/db", "--replicas", "3")
        old_id = w.oxbow_nodes()["n2"]["id"]
        n0.api.call("POST", f"/v1/volumes/{volume_id}/lease", {"node": "n2", "assign": True})
        for operator in w.operators.values():  # so that both machines stay listed for now
            operator.kill()
        n2.kill()
        harness.remove_tree(n2.directory)
        wait(lambda: not any(n["is_alive"] for n in n0.api.nodes() if n["id"] == old_id), "no heartbeat of n2")
        with harness.running(operator_world.node_make(SERVER, w.namespace, w.directory, 2)) as new:
            new.pool_make(GIB)
            wait(lambda: sum(n["is_alive"] for n in n0.api.nodes()) == 3, "the new machine")
            n0.api.call("DELETE", f"/v1/volumes/{volume_id}/lease?node=n2")
            expect(not n0.api.volume(volume_id)["lease"]["holders"], "the old machine's lease was not revoked by its name")
            lease = n0.api.call("POST", f"/v1/volumes/{volume_id}/lease", {"node": "n2", "assign": True})
            expect(lease["holders"][0]["node_id"] != old_id, "the name meant the old machine")
            w.operator_start(n0)
            wait(lambda: len(n0.api.nodes()) == 3 and
                 old_id not in [n["id"] for n in n0.api.nodes()], "the old node removed")
            wait(lambda: n0.api.volume(volume_id)["status"]["in_sync"] == 3, "a replica on the new machine")
            wait(lambda: sorted(w.oxbow_nodes()) == w.guards() == ["n0", "n1", "n2"], "an object and a guard for each node")
            expect(duties(n0) == ["serves"] * 3, f"{duties(n0)}")


def each_tools_mark_begins_a_replacement_that_can_be_called_off_and_a_reboot_is_none():
    outdated, eks = "node.cluster.x-k8s.io/outdated-revision", "eks.amazonaws.com/nodegroup"
    with world(SERVER, "marks") as w:
        w.claim_make("db", "p0,p1,p2")
        w.nodes[0].oxbow("volume", "set", "marks/db", "--replicas", "3")
        for state, how in (
                ("ReplacementBlocked", {"taints": ["ToBeDeletedByClusterAutoscaler=1700000000"]}),
                ("Drained", {"taints": [outdated], "is_cordoned": True, "annotations": {"weave.works/kured-reboot-in-progress": "now"}}),
                ("ReplacementBlocked", {"taints": [outdated], "is_cordoned": True}),
                ("InService", {"taints": [outdated], "labels": {"example.com/retire": "later"}}),
                ("ReplacementBlocked", {"labels": {"example.com/retire": "now"}}),
                ("Drained", {"is_cordoned": True, "labels": {eks: "workers"}}),
                ("ReplacementBlocked", {"annotations": {"oxbow.storage/replace": "True"}}),
                ("Drained", {"taints": ["karpenter.sh/disrupted"], "annotations": {"oxbow.storage/replace": "false"}}),
                ("InService", {})):
            old = w.server.call("GET", "/api/v1/nodes/n2")["metadata"]
            changes = {kind: {**dict.fromkeys(old.get(kind, {})), **how.get(kind, {})} for kind in ("labels", "annotations")}
            w.node_set("n2", **{**how, **changes})
            w.wait_node("n2", state=state, duty={"ReplacementBlocked": "draining", "Drained": "maintenance", "InService": "serves"}[state])
            wait(lambda state=state: ("n2" in w.guards()) == (state != "Drained"), f"the guard of a node that is {state}")
        expect(w.replica_nodes("db") == ["n0", "n1", "n2"], f"{w.replica_nodes('db')}")


def karpenter_may_choose_a_node_with_data_and_its_drain_waits_for_a_new_node_to_have_the_replicas():
    with world(SERVER, "karpenter") as w:
        n0, _, n2 = w.nodes
        w.node_set("n2", labels={"karpenter.sh/nodepool": "default"})
        w.claim_make("db", "p2,p0,p1")
        n0.oxbow("volume", "set", "karpenter/db", "--replicas", "3")
        expect(qemu_io(n2, "pvc-karpenter-db", "write -P 5 0 1M"), "cannot write")
        wait(lambda: (w.evictions_allowed("n0"), w.evictions_allowed("n2")) == (0, 1), "a budget that passes Karpenter's check")
        expect("podAntiAffinity" in w.oxbow_pods()["oxbow-guard-n2"]["spec"]["affinity"], "Karpenter would start no new node")

        w.node_set("n2", taints=["karpenter.sh/disrupted"])
        w.wait_node("n2", state="ReplacementBlocked")
        reason = w.oxbow_nodes()["n2"]["reason"]
        expect("karpenter/db cannot leave it: no pool can take" in reason and "Add a node" in reason, reason)
        wait(lambda: not w.evict_all("n2") and "oxbow-spare-n2" in w.oxbow_pods(), "a pod that asks for a node")
        renewals_pass(w, 2)
        expect(not w.evict_all("n2") and not w.evict_all("n2") and "OxbowReplacementBlocked" in w.events("n2"), "the drain is not held")

        n3 = w.node_add()
        wait(lambda: w.evict_all("n2"), "the end of the drain")
        replicas = [(r["node"], r["state"]) for r in n0.api.call("GET", "/v1/volumes/pvc-karpenter-db")["status"]["replicas"]]
        expect(sorted(replicas) == [(name, "in-sync") for name in ("n0", "n1", "n3")], f"{replicas}")
        n2.kill()
        w.kubelets.remove("n2")
        SERVER.kubectl("delete", "node", "n2")
        wait(lambda: sorted(w.oxbow_nodes()) == w.guards() == ["n0", "n1", "n3"] and "oxbow-spare-n2" not in w.oxbow_pods(), "n2 removed")
        expect(qemu_io(n3, "pvc-karpenter-db", "read -P 5 0 1M"), "its data is lost")


def eks_marks_all_old_nodes_and_the_only_new_one_goes_to_the_node_that_it_drains():
    with world(SERVER, "eks") as w:
        for name in ("n1", "n2"):
            w.node_set(name, labels={"eks.amazonaws.com/nodegroup": "workers"})
        w.claim_make("db", "p1,p2")
        w.nodes[0].oxbow("volume", "set", "eks/db", "--replicas", "2")
        wait(lambda: w.evictions_allowed("n1") == w.evictions_allowed("n2") == 1 and
             all("cluster-autoscaler.kubernetes.io/safe-to-evict" in p["metadata"]["annotations"] for p in w.oxbow_pods().values()) and
             [p["status"]["phase"] for p in w.oxbow_pods().values()] == ["Running"] * 4, "two guards on each, safe to evict")
        w.node_set("n0", is_cordoned=True)  # it joins after both are marked
        w.wait_node("n0", duty="maintenance")
        w.node_set("n1", taints=["eks.amazonaws.com/nodegroup=unschedulable"])
        w.node_set("n2", labels={"node.kubernetes.io/exclude-from-external-load-balancers": "true"}, is_cordoned=True)
        w.node_set("n0")
        for name in ("n1", "n2"):
            w.wait_node(name, state="ReplacementQueued", duty="cordoned")
        expect(w.drain("n2").wait(LIMIT_S) == 0, w.log("drain-n2"))
        wait(lambda: w.replica_nodes("db") == ["n0", "n1"], "the replica of n2 on the new node")
        w.wait_node("n1", state="ReplacementQueued")


def zones_follow_the_label_and_a_guard_comes_with_the_data_and_is_replaced_without_a_gap():
    with world(SERVER, "zones") as w:
        n0, _, n2 = w.nodes
        for name, zone in (("n0", "a"), ("n1", "a"), ("n2", "b")):
            w.node_set(name, labels={"topology.kubernetes.io/zone": zone},
                       taints=["node.cluster.x-k8s.io/outdated-revision"] * (name == "n0"))
        w.wait_node("n2", zone="b")
        n2.stop()
        n2.start()
        nodes = n2.api.nodes()
        expect(sorted((n["zone"], n["is_outdated"]) for n in nodes) == [("a", False), ("a", True), ("b", False)], f"{nodes}")
        expect(not w.oxbow_pods(), "a node without data has a guard")
        wait(lambda: all(n["health"] == "healthy" for n in n0.api.call("GET", "/v1/health/cluster")["nodes"]), "n2 back")
        for i in range(3):
            n0.api.call("POST", "/v1/volumes", {"name": f"v{i}", "size_bytes": MIB, "replicas": 2, "locality": "none"})
        places = {tuple(sorted(c["node"] for c in v["mirror"]["copies"])) for v in n0.api.volumes()}
        expect(places == {("n1", "n2")}, f"replicas on {places}")
        wait(lambda: {"n1", "n2"} <= set(w.guards()), "guards on the nodes with replicas")

        def are_new():
            pods = [p for p in w.oxbow_pods().values() if p["spec"]["nodeName"] == "n1"]
            expect(any(p["status"]["phase"] == "Running" for p in pods), "n1 has no running guard")
            return [(p["metadata"]["name"], p["spec"]["terminationGracePeriodSeconds"]) for p in pods] == [("oxbow-guard-n1", 2)]
        w.patch("/api/v1/namespaces/oxbow/podtemplates/oxbow-guard", {"template": {"spec": {"terminationGracePeriodSeconds": 2}}})
        wait(are_new, "a guard from the new template")
        w.node_set("n2", labels={"topology.kubernetes.io/zone": None})
        w.wait_node("n2", zone="")


def an_nfs_server_holds_a_drain_only_while_another_node_could_take_it_over():
    with world(SERVER, "nfs") as w:
        n0 = w.nodes[0]
        volume = f"/v1/volumes/{w.claim_make('files', 'p0,p1', 'ReadWriteMany')}"
        for name in ("n1", "n2"):
            n0.api.call("PUT", f"{volume}/share/{name}", {})
        n0.api.call("POST", f"{volume}/lease", {"node": "n2", "assign": True})
        wait(lambda: "n2" in w.guards(), "a guard on the server's node")
        drain = w.drain("n2")
        w.wait_node("n2", state="MovingPrimaries", duty="maintenance", reason="Waiting for other nodes to take over nfs/files.")
        renewals_pass(w, 2)
        expect(drain.poll() is None, "the drain has ended")
        n0.api.call("DELETE", f"{volume}/share/n1")
        expect(drain.wait(LIMIT_S) == 0, w.log("drain-n2"))


def the_pods_of_a_broken_file_system_are_restarted_once_there_is_space():
    with world(SERVER, "broken") as w:
        n0 = w.nodes[0]
        n0.api.call("POST", "/v1/pools", {"name": "p0small", "path": f"{w.directory}/small", "size_bytes": 64 * MIB})
        volume_id = w.claim_make("db", "p0small")
        pod_make(w, "db-0", n0, ["db"])
        same = [{"name": "db", "persistentVolumeClaim": {"claimName": "db"}}]
        pod_make(w, "bare", n0, [], is_controlled=False, volumes=same)
        uids = [pod["metadata"]["uid"] for pod in w.items("/api/v1/namespaces/broken/pods")]
        pod_make(w, "newer", n0, [], volumes=same)
        n0.api.call("POST", "/v1/volumes", {"name": "hog", "pool": "p0small", "size_bytes": 64 * MIB})
        expect(not qemu_io(n0, "hog", "write 0 64M"), "the pool is not full")
        n0.api.call("PUT", f"/v1/host/mounts/{volume_id}", {"is_broken": True})
        wait(lambda: not n0.api.volume(volume_id)["broken_mount"]["has_space"], "the record of the full pool")
        n0.api.call("PUT", f"/v1/host/mounts/{volume_id}", {"is_broken": True, "pods": uids})
        wait(lambda: all("OxbowFileSystemBroken" in w.events(pod) for pod in ("db-0", "bare")), "an event on each pod")
        expect(len(pods(w)) == 3 and "OxbowRestart" not in w.events("db-0"), "a pod was restarted into a full pool")
        n0.api.volume_delete("hog")
        wait(lambda: "db-0" not in pods(w) and "OxbowRestart" in w.events("db-0"), "the restart")
        renewals_pass(w, 2)
        expect(sorted(pods(w)) == ["bare", "newer"], f"{pods(w)}")


def a_claims_label_puts_it_under_a_schedule_and_leaves_other_labels_alone():
    with world(SERVER, "labels") as w:
        n0 = w.nodes[0]
        volume_id = w.claim_make("db", "p1,p2")
        for name in ("hourly", "daily"):
            n0.oxbow("schedule", "create", name, "--cron", "@yearly", "--snapshot")
        n0.oxbow("volume", "label", volume_id, "schedule/daily", "kind=claim")
        others = {"schedule/daily": "", "kind": "claim"}
        SERVER.call("POST", "/api/v1/namespaces/default/persistentvolumeclaims", {
            "metadata": {"name": "db", "labels": {"schedule.oxbow.storage/namesake": "true"}},
            "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}}})

        def label(*changes):
            SERVER.kubectl("label", "--overwrite", "-n", "labels", "pvc/db", *(f"schedule.oxbow.storage/{change}" for change in changes))

        def wait_for(*names):
            wanted = {**others, **{f"schedule/{name}": "claim" for name in names}}
            wait(lambda: n0.api.volume(volume_id)["labels"] == wanted, f"the labels {wanted}")

        label("hourly=true", "daily=true")
        wait_for("hourly")
        n0.oxbow("schedule", "run", "hourly", "--wait")
        (snapshot,) = n0.oxbow("snapshot", "list", volume_id)["snapshots"]
        expect(snapshot["name"].startswith("hourly-") and "ScheduleNotFound" not in w.events("db"), f"{snapshot}, {w.events('db')}")

        w.operators["n0"].terminate()
        label("hourly-", "daily-", "huorly=enabled")
        wait_for("huorly")
        wait(lambda: "ScheduleNotFound" in w.events("db"), "a warning of the misspelt name")
        label("huorly=False")
        wait_for()
        label(*(f"s{i}=true" for i in range(31)))
        wait(lambda: "ScheduleNotApplied" in w.events("db"), "a warning of too many labels")
        expect("can have 32 labels" in SERVER.kubectl("describe", "pvc", "-n", "labels", "db"), "it does not say why")


def wrong_options_are_named():
    for option, words in (("--pod-fail-over=5s", "--pod-fail-over"), ("--remove-nodes-after=soon", "soon"),
                          ("--replace-marker==x", "--replace-marker"), ("--zone-label=a=b", "--zone-label"),
                          ("--guard-template=a/b", "--guard-template"), ("--kube-server=http://127.0.0.1:1", "https://")):
        done = subprocess.run([operator_world.OXBOW_CSI, "--operator", option], capture_output=True, text=True, check=False, env={})
        expect(done.returncode == 2 and words in done.stderr, f"{option}: {done.returncode}, {done.stderr}")


TESTS = [wrong_options_are_named, kubectl_shows_health_and_events_and_an_idle_operator_writes_only_its_lease,
         a_drain_moves_primaries_and_waits_for_a_second_replica_and_the_next_leader_undoes_it,
         of_two_nodes_drained_at_once_that_share_a_volume_one_waits,
         the_pods_of_a_dead_node_are_fenced_and_deleted_although_the_leader_died_with_it,
         neither_a_stopped_storage_pod_nor_an_outage_of_the_api_server_moves_a_pod,
         a_deleted_node_is_removed_only_when_no_volume_needs_it, a_machine_that_replaces_a_node_under_its_name_takes_over_its_replicas,
         the_volumes_of_a_node_that_was_deleted_in_use_are_detached_once_it_is_offline,
         each_tools_mark_begins_a_replacement_that_can_be_called_off_and_a_reboot_is_none,
         karpenter_may_choose_a_node_with_data_and_its_drain_waits_for_a_new_node_to_have_the_replicas,
         eks_marks_all_old_nodes_and_the_only_new_one_goes_to_the_node_that_it_drains,
         zones_follow_the_label_and_a_guard_comes_with_the_data_and_is_replaced_without_a_gap,
         the_pods_of_a_broken_file_system_are_restarted_once_there_is_space,
         a_claims_label_puts_it_under_a_schedule_and_leaves_other_labels_alone,
         an_nfs_server_holds_a_drain_only_while_another_node_could_take_it_over]

if __name__ == "__main__":
    with operator_world.control_plane() as SERVER:
        status = harness.run_tests(TESTS, sys.argv[1:])
    sys.exit(status)
