"""`kubectl oxbow reclaim`: binds volumes that have outlived their PersistentVolumes to the claims of their former names.

A claim that is not bound needs only a label on the volume: the driver and the operator do the rest (src/operator/reclaim.c).
A claim that has got a new volume keeps its object, and its PersistentVolume is created again with the other handle. A ConfigMap holds
that PersistentVolume meanwhile, so that a repeat can finish. No volume is deleted.
"""
from __future__ import annotations

import argparse
import collections
import functools
import json

from .cluster import CLAIMS, VOLUMES, Cluster, Failure, Object, bytes_of, confirm, ignoring, is_deleted, name_of, oxbow_id, say
from .hold import Hold, check_restartable, describe

RESERVED, REPLACED, STARTED_EMPTY = "claim/reserved", "claim/replaced", "oxbow.storage/started-empty"  # as in src/control/csi_names.h
RECORD_LABEL = "oxbow.storage/reclaim"


def title_of(volume: Object) -> str:
    return volume.get("claim") or volume.get("former_claim") or ""


def is_marked(volume: Object, label: str) -> bool:
    return volume["labels"].get(label) == volume["id"]


def handles(cluster: Cluster) -> dict[str, Object]:
    return {oxbow_id(persistent).lower(): persistent for persistent in cluster.items(VOLUMES)}


def volume_choose(title: str, volumes: list[Object], named: dict[str, Object], wanted: str | None) -> Object:
    """Of those that had this claim."""
    if wanted:
        volumes = [v for v in volumes if wanted in (v["id"], v["name"])]
    else:
        volumes = [v for v in volumes if not is_marked(v, REPLACED)]
    free = [v for v in volumes if v["id"] not in named]
    free = [v for v in free if is_marked(v, RESERVED)] or [v for v in free if v["claim"]] or free
    if len(free) > 1:
        raise Failure(f"several volumes had this claim: {', '.join(v['name'] for v in free)}. "
                      f"Run: kubectl oxbow reclaim {title} --volume NAME")
    if free:
        return free[0]
    for persistent in (named[v["id"]] for v in volumes):
        if persistent["status"]["phase"] != "Bound":
            policy = persistent["spec"]["persistentVolumeReclaimPolicy"]
            raise Failure(f"the PersistentVolume {name_of(persistent)} still names its volume" +
                          (". Delete it first, which keeps the volume" if policy == "Retain" else ""))
    if wanted and not volumes:
        raise Failure(f"no volume {wanted} had this claim")
    return {}


def swap_plan(cluster: Cluster, claim: Object, volume: Object) -> Object:
    """Empty if the claim has no volume yet."""
    spec = claim.get("spec", {})
    if claim and is_deleted(claim):
        raise Failure("the claim is being deleted")
    if not spec.get("volumeName"):
        if spec.get("dataSource") or spec.get("dataSourceRef"):
            raise Failure("the claim has a data source. Create it without one, or repeat this once it is bound")
        return {}
    persistent = cluster.find(VOLUMES, spec["volumeName"])
    if claim["status"]["phase"] != "Bound" or not persistent or not oxbow_id(persistent):
        raise Failure(f"the claim names the PersistentVolume {spec['volumeName']}, but is not bound to a volume of Oxbow")
    return {"claim": {"metadata": {key: claim["metadata"].get(key) for key in ("name", "labels")}, "spec": spec}, "volume": volume["id"],
            "persistent": {"metadata": {key: persistent["metadata"].get(key) for key in ("name", "labels", "annotations")},
                           "spec": persistent["spec"]}}


def reserve(cluster: Cluster, volume: Object, volumes: list[Object]) -> None:
    for other in volumes:
        if other["id"] != volume["id"] and title_of(other) == title_of(volume) and is_marked(other, RESERVED):
            cluster.oxbow("volume", "label", other["id"], f"{RESERVED}-")
    cluster.oxbow("volume", "label", volume["id"], f"{RESERVED}={volume['id']}", f"{REPLACED}-")


def why_unnamed(cluster: Cluster, title: str, volume_id: str) -> str:
    namespace, name = title.split("/")
    bound = cluster.find(CLAIMS, name, namespace).get("spec", {}).get("volumeName")
    if bound and oxbow_id(cluster.get(VOLUMES, bound)) != volume_id:
        raise Failure(f"{title} has just got another volume. Repeat the command")
    is_named = cluster.oxbow("volume", "show", volume_id)["claim"] == title
    return "" if is_named else f"Oxbow's operator has not recorded that {volume_id} belongs to {title}"


class Switch:
    """The bound claims of one namespace, under one hold, so that no pod starts with only some of its data."""

    def __init__(self, cluster: Cluster, namespace: str, swaps: list[Object]) -> None:
        self.cluster, self.namespace, self.swaps, self.name = cluster, namespace, swaps, f"oxbow-reclaim-{namespace}"
        self.hold = Hold(cluster, self.name, namespace, [swap["claim"] for swap in swaps])

    def handle_of(self, swap: Object) -> str:
        persistent = self.cluster.find(VOLUMES, name_of(swap["persistent"]))
        return oxbow_id(persistent) if persistent else ""

    def store(self) -> None:
        self.cluster.create("configmaps", {"metadata": {"name": self.name, "labels": {RECORD_LABEL: self.namespace}},
                                           "data": {"swaps": json.dumps(self.swaps)}}, self.cluster.namespace)

    def end(self, waits_until_ready: bool) -> None:
        self.hold.start_pods(waits_until_ready)
        self.cluster.delete("configmaps", self.cluster.find("configmaps", self.name, self.cluster.namespace))

    def check_free(self, swap: Object) -> None:
        other = handles(self.cluster).get(swap["volume"])
        if other and name_of(other) != name_of(swap["persistent"]):
            raise Failure(f"the PersistentVolume {name_of(other)} now names volume {swap['volume']}")

    def swap(self, swap: Object) -> None:
        def obstacle() -> str:
            found = cluster.find(VOLUMES, name)
            if not found or oxbow_id(found) == volume_id:
                return ""
            same = {"uid": found["metadata"]["uid"]}
            with ignoring(404, 409):
                cluster.patch(VOLUMES, name, metadata=same, spec={"persistentVolumeReclaimPolicy": "Retain"})
                cluster.delete(VOLUMES, found)
                cluster.patch(VOLUMES, name, metadata={**same, "finalizers": None})
            return f"the PersistentVolume {name} is being deleted"

        def why_not_renamed() -> str:
            """Its primary may not have heard yet that the name is free."""
            try:
                cluster.oxbow("volume", "rename", volume_id, name)
            except Failure as why:
                return str(why)
            return ""

        cluster, volume_id, persistent = self.cluster, swap["volume"], swap["persistent"]
        name, spec = name_of(persistent), persistent["spec"]
        self.check_free(swap)
        volumes = cluster.oxbow("volume", "list")["volumes"]
        volume = cluster.oxbow("volume", "show", volume_id)
        size = max(volume["size_bytes"], bytes_of(spec["capacity"]["storage"]))
        if volume["size_bytes"] < size:
            cluster.oxbow("volume", "grow", volume_id, f"--size={size}")
        reserve(cluster, volume, volumes)
        cluster.wait(obstacle)
        for replaced in (v for v in volumes if v["id"] == oxbow_id(persistent)):
            cluster.oxbow("volume", "label", replaced["id"], f"{REPLACED}={replaced['id']}")
            cluster.oxbow("volume", "rename", replaced["id"], f"replaced-{replaced['id']}")
        if all(v["name"] != name or v["id"] == oxbow_id(persistent) for v in volumes):
            cluster.wait(why_not_renamed)
        attributes = {key: value for key, value in spec["csi"].get("volumeAttributes", {}).items() if key != STARTED_EMPTY}
        self.check_free(swap)
        with ignoring(409):
            csi = {**spec["csi"], "volumeHandle": volume_id, "volumeAttributes": attributes}
            cluster.create(VOLUMES, {**persistent, "spec": {**spec, "capacity": {"storage": str(size)}, "csi": csi}})

    def why_lost(self, swap: Object) -> str:
        name = name_of(swap["claim"])
        if self.cluster.find(CLAIMS, name, self.namespace).get("status", {}).get("phase") != "Lost":
            return ""
        return f"the claim {name} is not bound again yet"

    def run(self) -> None:
        # Once all are switched, pods may be running again, and a repeat must not stop them.
        left = [swap for swap in self.swaps if self.handle_of(swap) != swap["volume"]]
        try:
            if left:
                self.hold.stop_pods("kubectl oxbow reclaim --all")
            for swap in left:
                self.cluster.wait_detached(name_of(swap["persistent"]))
            for swap in left:
                self.check_free(swap)
        except (Failure, KeyboardInterrupt):
            if all(self.handle_of(swap) == oxbow_id(swap["persistent"]) and
                   self.cluster.get(VOLUMES, name_of(swap["persistent"]))["spec"] == swap["persistent"]["spec"] for swap in self.swaps):
                self.end(waits_until_ready=False)
            raise
        for swap in left:
            self.swap(swap)
        for swap in self.swaps:
            self.cluster.wait(functools.partial(self.why_lost, swap))
        self.end(waits_until_ready=True)
        for swap in self.swaps:
            say(f"{self.namespace}/{name_of(swap['claim'])} has its earlier volume. Once you no longer need the other, run: "
                f"kubectl oxbow volume delete replaced-{oxbow_id(swap['persistent'])}")


def interrupted(cluster: Cluster, namespaces: set[str]) -> list[Switch]:
    """In these namespaces, or without any in all."""
    records = cluster.items("configmaps", cluster.namespace, f"labelSelector={RECORD_LABEL}")
    switches = [Switch(cluster, r["metadata"]["labels"][RECORD_LABEL], json.loads(r["data"]["swaps"])) for r in records]
    return [switch for switch in switches if not namespaces or switch.namespace in namespaces]


def run(cluster: Cluster, options: argparse.Namespace) -> None:
    if bool(options.claims or options.namespace) == options.all or (options.volume and len(options.claims) != 1):
        raise Failure("name claims, a namespace with -n, or all with --all. --volume needs exactly one claim")
    switches = interrupted(cluster, {namespace for namespace, _ in options.claims} or set(filter(None, [options.namespace])))
    for switch in switches:
        say(f"An interrupted command's work on {', '.join(switch.hold.claims)} in the namespace {switch.namespace} will be finished.")
    busy = {switch.namespace for switch in switches}

    volumes, named, owners = cluster.oxbow("volume", "list")["volumes"], handles(cluster), collections.defaultdict(list)
    for volume in volumes:
        is_hidden = volume["name"].startswith(("csi-deleted-", "csi-creating-"))
        if title_of(volume) and not is_hidden and volume["mirror"]["state"] != "deleting":
            owners[title_of(volume)].append(volume)
    titles = ["/".join(claim) for claim in options.claims] or sorted(t for t in owners if options.namespace in (None, t.split("/")[0]))
    reservations, swaps, skipped = [], collections.defaultdict(list), 0
    for title in dict.fromkeys(titles):
        namespace, name = title.split("/")
        if any(switch.namespace == namespace and name in switch.hold.claims for switch in switches):
            continue
        try:
            if not owners[title]:
                raise Failure("no volume had this claim. See: kubectl oxbow volume list")
            volume = volume_choose(title, owners[title], named, options.volume)
            if not volume:
                continue
            claim = cluster.find(CLAIMS, name, namespace)
            swap = swap_plan(cluster, claim, volume)
            if swap and namespace in busy:
                raise Failure("repeat the command once the interrupted one is finished")
            pods = Hold(cluster, "", namespace, [claim]).pods() if swap else []
            check_restartable(pods)
        except Failure as why:
            say(f"{title} is skipped: {why}")
            skipped += 1
            continue
        if swap:
            swaps[namespace].append(swap)
            say(f"{title} gets volume {volume['name']}, of {volume['created']}. What was written to the claim since "
                f"{claim['metadata']['creationTimestamp']} stays in its present volume, which is kept ({describe(pods)}).")
        else:
            reservations.append(volume)
            say(f"{title} gets volume {volume['name']}, of {volume['created']}, when it is {'provisioned' if claim else 'created'}.")

    if not switches and not reservations and not swaps:
        say("There is nothing to reclaim.")
    elif not options.dry_run:
        confirm(options.yes)
        for volume in reservations:
            reserve(cluster, volume, volumes)
        for switch in switches:
            switch.run()
        for namespace, some in swaps.items():
            switch = Switch(cluster, namespace, some)
            switch.store()
            switch.run()
        for volume in reservations:
            cluster.wait(functools.partial(why_unnamed, cluster, title_of(volume), volume["id"]))
            say(f"Volume {volume['name']} is reserved for {title_of(volume)}.")
    if skipped:
        raise Failure(f"{skipped} of the claims {'was' if skipped == 1 else 'were'} skipped")
