"""Moving claims that share pods to Oxbow, and back.

An adoption's record is a ConfigMap in Oxbow's namespace. It names a phase, whose work may be repeated from its start:

    copying -> stopping -> switching -> starting -> adopted -> finishing
       |          |            |            |          |
       |          |            |            +----------+-> copying back
       |          |            +-> switching back <-------------+
       +----------+-> cleaning up <------+

A1  Both volumes are set to Retain before any claim is deleted, and stay so until the record is about to go.
A2  The hold stands from before the last copy until all claims are switched, in either direction.
A3  The old volume is written only by "copying back". The new one is deleted only if no application has had it.
A4  A command stops before its next change once another has written the record.
A5  No old volume is written unless each has the digest that the last verified copy left it with, or that the user was shown and gave up.
"""
from __future__ import annotations

import contextlib
import dataclasses
import json
import time

from . import copier
from .cluster import CLAIMS, VOLUMES, Cluster, Failure, Object, bytes_of, ignoring, is_deleted, name_of, oxbow_id, say
from .hold import EXEMPT, Hold, claims_of

LABEL = "oxbow.storage/adoption"  # its value is the version of the record's format
BINDING_ANNOTATIONS = ("pv.kubernetes.io/", "volume.kubernetes.io/", "volume.beta.kubernetes.io/")
UNDOING = ("switching back", "cleaning up")
VERSION = "2"  # 1 has no digests


class OldChanged(Failure):
    """A5 forbids the copy back. A plain repeat does not help."""


@dataclasses.dataclass
class Move:
    claim: Object  # as it was last seen, to create it again
    temporary: str  # the name of the copying pod, and of the claim that it writes to
    size: str
    node: str  # where the old volume is known to work, or empty
    old: str  # the names of the PersistentVolumes
    old_policy: str
    old_class: str
    new: str = ""
    digest: str = ""  # of the old volume, for A5; empty if it is unknown
    shown: str = ""  # its digest when an undo last listed what it would destroy

    @property
    def name(self) -> str:
        return name_of(self.claim)


@dataclasses.dataclass
class Record:
    name: str
    namespace: str
    storage_class: str
    new_policy: str
    moves: list[Move]
    phase: str = "copying"
    selinux_label: Object | None = None
    is_new_used: bool = False
    is_old_changed: bool = False
    is_copy_stale: bool = False
    discards_changes: bool = False


def stored(cluster: Cluster) -> list[Adoption]:
    adoptions = []
    for item in cluster.items("configmaps", cluster.namespace, f"labelSelector={LABEL}"):
        try:
            if item["metadata"]["labels"][LABEL] not in ("1", VERSION):
                raise ValueError("it needs a newer plugin")
            fields = json.loads(item["data"]["record"])
            fields["moves"] = [Move(**move) for move in fields["moves"]]
            adoptions.append(Adoption(cluster, Record(**fields), item))
        except (KeyError, TypeError, ValueError) as why:
            raise Failure(f"cannot read the ConfigMap {cluster.namespace}/{name_of(item)}: {why}") from None
    return adoptions


class Adoption:
    def __init__(self, cluster: Cluster, record: Record, config_map: Object) -> None:
        """`config_map` is empty if the adoption is only planned."""
        self.cluster, self.record, self.config_map = cluster, record, config_map
        self.namespace, self.moves = record.namespace, record.moves
        self.hold = Hold(cluster, record.name, record.namespace, [move.claim for move in self.moves])
        self.title = " ".join(f"{self.namespace}/{move.name}" for move in self.moves)

    def adopt(self, verifies_all: bool) -> None:
        record = self.record
        assert record.phase not in UNDOING
        self.recover()
        self.save(record.phase)
        if record.phase == "copying":
            self.hold.start_pods(waits_until_ready=False)
            self.copy_live()
            self.save("stopping")
        began = time.monotonic() if record.phase == "stopping" and self.hold.pods() else None
        if record.phase == "stopping":
            try:
                self.copy_stopped("full" if verifies_all else "final", self.moves)
            except (Failure, KeyboardInterrupt):
                self.copy_abandon("copying")
                raise
            self.save("switching")
        if record.phase == "switching":
            self.switch(to_new=True)
            record.is_new_used = True
            self.save("starting")
        if record.phase == "copying back":
            self.copy_abandon("starting")
        if record.phase == "starting":
            self.hold.start_pods()
            stop = f"; the pods were stopped for {time.monotonic() - began:.0f} s" if began else ""
            self.temporaries_remove()
            self.cluster.wait(self.why_unnamed)
            self.save("adopted")
            say(f"  adopted{stop}")

    def undo(self, discards_changes: bool, overwrites: bool) -> None:
        record = self.record
        first = {"copying": "cleaning up", "stopping": "cleaning up", "switching": "switching back"}
        first |= dict.fromkeys(("starting", "adopted", "copying back"), "switching back" if discards_changes else "copying back")
        self.recover()
        if discards_changes:
            record.discards_changes = True
            for move in self.moves:
                if record.phase == "adopted" and self.volume_of(move.name) == move.new:
                    self.claim_refresh(move, move.new)
        for move in self.moves:
            if overwrites and move.shown:
                move.digest, move.shown = move.shown, ""
        self.save(first.get(record.phase, record.phase))
        if record.phase == "copying back":
            try:
                self.copy_stopped("back", self.moves)
            except OldChanged:
                self.copy_abandon("starting")
                self.temporaries_remove()
                self.save("adopted")
                raise
            except (Failure, KeyboardInterrupt):
                self.copy_abandon("starting")
                raise
            self.save("switching back")
        if record.phase == "switching back":
            self.switch(to_new=False)
            self.save("cleaning up")
        assert record.phase == "cleaning up"
        self.copiers_remove()
        self.hold.start_pods()
        for move in self.moves:
            move.new = move.new or self.volume_of(move.temporary)
            self.policy_set(move.old, move.old_policy)
            if record.is_new_used:
                say(f"  Oxbow's volume of {move.name} is kept. To delete it: {deletion_command([move.new])}")
            elif move.new:  # A3. Kubernetes deletes only a volume whose claim had a uid
                with ignoring(404):
                    self.cluster.patch(VOLUMES, move.new, spec={"persistentVolumeReclaimPolicy": "Delete",
                                                                "claimRef": {"name": move.temporary, "uid": "undone"}})
        self.temporaries_remove()
        self.forget()
        say("  undone")

    def finish(self) -> None:
        self.save("finishing")
        for move in self.moves:
            if self.cluster.find(VOLUMES, move.new).get("status", {}).get("phase") == "Bound":
                self.policy_set(move.new, self.record.new_policy)
            else:
                say(f"  the claim {move.name} no longer has the volume {move.new}, which stays at Retain")
        self.forget()
        say("  finished")

    # ---- the record ----

    def save(self, phase: str) -> None:
        self.record.phase = phase
        data = {"record": json.dumps(dataclasses.asdict(self.record)), "written": str(time.time())}  # always a change, for A4
        name, cluster = self.record.name, self.cluster
        if self.config_map:
            cluster.check_owner = self.check_owner
            self.config_map = cluster.patch("configmaps", name, cluster.namespace, data=data,
                                            metadata={"resourceVersion": self.config_map["metadata"]["resourceVersion"],
                                                      "labels": {LABEL: VERSION}})
        else:
            cluster.check_owner = lambda: None
            self.config_map = cluster.create("configmaps", {"metadata": {"name": name, "labels": {LABEL: VERSION}}, "data": data},
                                             cluster.namespace)
            cluster.check_owner = self.check_owner
            for other in stored(cluster):  # planned at the same time, from another selection of claims
                if other.record.name != name and {move.old for move in other.moves} & {move.old for move in self.moves}:
                    self.forget()
                    raise Failure(f"another command is adopting {other.title}")

    def check_owner(self) -> None:
        if self.cluster.find("configmaps", self.record.name, self.cluster.namespace).get("data") != self.config_map["data"]:
            raise Failure(f"another command has taken over {self.title}")

    def recover(self) -> None:
        """A2 is broken if somebody has removed an interrupted command's hold, to get the pods back. They may then have written to whichever
        volume each claim has, so the claims that are not switched are copied again."""
        if self.record.phase in ("switching", "switching back") and not self.hold.is_enforced():
            self.record.is_new_used = self.record.is_copy_stale = True

    def forget(self) -> None:
        self.cluster.delete("configmaps", self.config_map)

    # ---- copying ----

    def temporary_claim(self, move: Move) -> Object:
        """Never ReadWriteMany, so that the copy does not go through NFS. Without the claim's labels, by which GitOps would prune it."""
        return {"metadata": {"name": move.temporary},
                "spec": {"storageClassName": self.record.storage_class, "accessModes": ["ReadWriteOnce"],
                         "volumeMode": move.claim["spec"]["volumeMode"], "resources": {"requests": {"storage": move.size}}}}

    def copier_pod(self, move: Move, copy_pass: str) -> Object:
        spec = move.claim["spec"]
        is_closed = copy_pass == "live" and "ReadWriteOncePod" in spec["accessModes"]
        # By the time of an undo, the node may be gone. The scheduler knows where else a CSI volume works.
        node = "" if copy_pass in ("check", "back") and "csi" in self.cluster.get(VOLUMES, move.old)["spec"] else move.node
        shared = copier.template(self.cluster.storage_pod(), self.hold.name, node, self.record.selinux_label)
        return copier.pod(shared, move.temporary, copy_pass, "" if is_closed else move.name, move.temporary, spec["volumeMode"] == "Block",
                          move.digest)

    def copiers_start(self, copy_pass: str, moves: list[Move]) -> None:
        for move in moves:
            if not self.cluster.find("pods", move.temporary, self.namespace):
                self.cluster.create("pods", self.copier_pod(move, copy_pass), self.namespace)

    def copy(self, copy_pass: str, moves: list[Move]) -> None:
        self.copiers_start(copy_pass, moves)
        for move in moves:
            copier.wait(self.cluster, self.namespace, move.temporary, move.name)
        self.digests_collect()

    def digests_collect(self) -> None:
        """From the pods that have succeeded, also after the command that started them was killed."""
        for move in self.moves:
            pod = self.cluster.find("pods", move.temporary, self.namespace)
            if pod and pod["status"]["phase"] == "Succeeded" and copier.pass_of(pod) in ("final", "full", "check", "back"):
                digest = copier.digest_in(copier.report_of(self.cluster, pod))
                if digest not in ("", move.digest):
                    move.digest, move.shown = digest, ""
                    self.save(self.record.phase)

    def old_check(self, moves: list[Move]) -> None:
        """A5. All are checked before any is written, so that --discard-changes remains possible after a refusal."""
        say("  checking that the old volumes have not changed")
        self.copiers_start("check", moves)
        refusals = []
        for move in moves:
            try:
                copier.wait(self.cluster, self.namespace, move.temporary, move.name)
            except Failure:
                report = copier.report_of(self.cluster, self.cluster.get("pods", move.temporary, self.namespace))
                if not copier.digest_in(report):
                    raise
                say(f"  The copy back would destroy this in {move.old}:\n    " + "\n    ".join(report.splitlines()))
                move.shown = copier.digest_in(report)
                refusals.append(f"{move.old}, the old volume of {self.namespace}/{move.name}, " + (
                    "may have changed since the switch, of which no digest was kept" if not move.digest else
                    "was changed by an unfinished undo, or by others" if self.record.is_old_changed else "has changed since the switch"))
        if refusals:
            self.save(self.record.phase)
            other_way = "" if self.record.is_old_changed else "\nOr add --discard-changes, to use the old volumes as they are now."
            raise OldChanged("\n".join(refusals) + "\nNothing was copied back. Stop whatever writes there, save the listed files that you "
                             f"need, and repeat the command with --overwrite.{other_way}")
        self.copiers_remove()

    def copy_live(self) -> None:
        say("  copying, while the pods run")
        pods = self.hold.pods()
        for move in self.moves:
            move.node = min(nodes_of(pods, move.name), default=move.node)  # its pods may have moved since the plan
            self.policy_set(move.old, "Retain")
            if not self.cluster.find(CLAIMS, move.temporary, self.namespace):
                self.cluster.create(CLAIMS, self.temporary_claim(move), self.namespace)
            earlier = self.cluster.find("pods", move.temporary, self.namespace)
            if earlier and (is_deleted(earlier) or earlier["status"]["phase"] not in ("Running", "Succeeded")):
                self.cluster.remove("pods", move.temporary, self.namespace)
        self.copy("live", self.moves)
        for move in self.moves:
            move.new = self.cluster.get(CLAIMS, move.temporary, self.namespace)["spec"]["volumeName"]
            self.policy_set(move.new, "Retain")

    def copy_stopped(self, copy_pass: str, moves: list[Move]) -> None:
        is_back = copy_pass == "back"
        for move in moves:  # a copy back that is cut short leaves no digest
            if is_back and copier.pass_of(self.cluster.find("pods", move.temporary, self.namespace)) == "back":
                with contextlib.suppress(Failure):
                    copier.wait(self.cluster, self.namespace, move.temporary, move.name)
        self.copiers_remove()  # only a pod that starts under the hold proves anything
        for move in moves:
            source, destination = (move.new, move.old) if is_back else (move.old, move.new)
            self.claim_refresh(move, source)
            modes = self.cluster.get(VOLUMES, destination)["spec"]["accessModes"]
            self.bind({"metadata": {"name": move.temporary}, "spec": {**self.temporary_claim(move)["spec"], "accessModes": modes}},
                      destination)
        self.hold.stop_pods(f"kubectl oxbow adopt {'--undo ' if is_back else ''}{self.title}")
        if is_back:
            self.old_check(moves)
            self.record.is_old_changed = True
            self.save(self.record.phase)
        say("  copying the difference, and verifying")
        self.copy(copy_pass, moves)

    def copy_abandon(self, phase: str) -> None:
        """A failed copy must not leave the application down."""
        self.copiers_remove()
        self.save(phase)
        self.hold.start_pods(waits_until_ready=False)
        say("  the pods may run again, on the volumes that they had")

    def copiers_remove(self) -> None:
        self.digests_collect()
        for move in self.moves:
            self.cluster.remove("pods", move.temporary, self.namespace)

    def temporaries_remove(self) -> None:
        self.copiers_remove()
        for move in self.moves:
            self.cluster.remove(CLAIMS, move.temporary, self.namespace)

    # ---- switching ----

    def volume_of(self, claim: str) -> str:
        return self.cluster.find(CLAIMS, claim, self.namespace).get("spec", {}).get("volumeName", "")

    def policy_set(self, volume: str, policy: str) -> None:
        found = self.cluster.find(VOLUMES, volume)
        if not found or found["spec"]["persistentVolumeReclaimPolicy"] == policy:
            return
        if policy == "Retain" or found["status"]["phase"] == "Bound":  # any other would be deleted at once
            self.cluster.patch(VOLUMES, volume, spec={"persistentVolumeReclaimPolicy": policy})

    def claim_refresh(self, move: Move, source: str) -> None:
        claim = self.cluster.get(CLAIMS, move.name, self.namespace)
        if claim["spec"].get("volumeName") != source or is_deleted(claim):
            raise Failure(f"the claim {self.namespace}/{move.name} was deleted meanwhile. Its data is in the PersistentVolume {source}")
        move.claim = {"metadata": claim["metadata"], "spec": claim["spec"]}

    def switch(self, to_new: bool) -> None:
        if self.record.is_copy_stale and not self.record.discards_changes:
            self.temporaries_remove()
            left = [move for move in self.moves if self.volume_of(move.name) == (move.old if to_new else move.new)]
            self.copy_stopped("full" if to_new else "back", left)
            self.record.is_copy_stale = False
            self.save(self.record.phase)
        self.hold.stop_pods(f"kubectl oxbow adopt {'' if to_new else '--undo '}{self.title}")
        say("  switching the claims")
        for move in self.moves:  # A1. GitOps may have set them back
            self.policy_set(move.old, "Retain")
            self.policy_set(move.new, "Retain")
        self.temporaries_remove()
        for move in self.moves:
            modes = move.claim["spec"]["accessModes"]
            volume = self.volume_of(move.name)
            if volume not in ("", move.old, move.new):
                raise Failure(f"the claim {self.namespace}/{move.name} now has a third volume, {volume}. Delete the claim to go on")
            if to_new and modes != ["ReadWriteOnce"]:
                self.cluster.wait_detached(move.new)  # an attachment keeps the mode that it was made with
                self.cluster.patch(VOLUMES, move.new, spec={"accessModes": modes})
            self.bind(move.claim, move.new if to_new else move.old)

    def bind(self, claim: Object, volume: str) -> None:
        """Replaces any claim of that name by this one, with the volume's class, and at most its size."""
        def phase_wait(plural: str, name: str, namespace: str, wanted: str) -> None:
            cluster.wait(lambda: "" if (phase := cluster.get(plural, name, namespace)["status"]["phase"]) == wanted
                         else f"{plural[:-1]} {name} is {phase}, not {wanted}")

        cluster, name, meta = self.cluster, name_of(claim), claim["metadata"]
        present = cluster.find(CLAIMS, name, self.namespace)
        if not present or is_deleted(present) or present["spec"].get("volumeName") != volume:
            has = cluster.get(VOLUMES, volume)["spec"]
            size = min(claim["spec"]["resources"]["requests"]["storage"], has["capacity"]["storage"], key=bytes_of)
            cluster.remove(CLAIMS, name, self.namespace)
            cluster.patch(VOLUMES, volume, spec={"claimRef": {"namespace": self.namespace, "name": name,
                                                              "uid": None, "resourceVersion": None}})
            phase_wait(VOLUMES, volume, "", "Available")
            spec = {**claim["spec"], "volumeName": volume, "storageClassName": has.get("storageClassName", ""),
                    "volumeAttributesClassName": has.get("volumeAttributesClassName"),
                    "resources": {**claim["spec"]["resources"], "requests": {"storage": size}}}
            annotations = {key: value for key, value in meta.get("annotations", {}).items() if not key.startswith(BINDING_ANNOTATIONS)}
            cluster.create(CLAIMS, {"spec": spec, "metadata": {**{key: meta.get(key) for key in ("name", "labels", "ownerReferences")},
                                                               "annotations": {**annotations, EXEMPT: self.hold.name}}}, self.namespace)
        phase_wait(VOLUMES, volume, "", "Bound")
        # The fields get their managers back, whose next server-side apply would otherwise conflict. This change also wakes Kubernetes'
        # binder, which may otherwise leave the claim pending for 15 s.
        cluster.patch(CLAIMS, name, self.namespace, metadata={"annotations": {EXEMPT: None}, "managedFields": meta.get("managedFields")})
        phase_wait(CLAIMS, name, self.namespace, "Bound")

    def why_unnamed(self) -> str:
        """Backups are found by the claim's name, which the operator records for replicated volumes."""
        for move in self.moves:
            volume = self.cluster.oxbow("volume", "show", oxbow_id(self.cluster.get(VOLUMES, move.new)))
            if volume["mirror"] and volume["claim"] != f"{self.namespace}/{move.name}":
                return f"Oxbow's operator has not recorded that {move.new} belongs to {self.namespace}/{move.name}"
        return ""


def nodes_of(pods: list[Object], claim: str) -> set[str]:
    """Where the claim is mounted. A pending pod may be waiting for it on another node."""
    return {pod["spec"]["nodeName"] for pod in pods if claim in claims_of(pod) and pod["status"]["phase"] == "Running"}


def deletion_command(volumes: list[str]) -> str:
    return f"""kubectl patch pv {' '.join(volumes)} -p '{{"spec":{{"persistentVolumeReclaimPolicy":"Delete"}}}}'"""
