"""`kubectl oxbow adopt`: which claims are meant, what stands in their way, the plan, and what the user must change afterwards."""
from __future__ import annotations

import argparse
import re

from .adoption import UNDOING, Adoption, Move, OldChanged, Record, deletion_command, nodes_of, stored
from .cluster import CLAIMS, DRIVER, VOLUMES, Cluster, Failure, Object, Refused, bytes_of, confirm, is_deleted, name_of, oxbow_id, say
from .hold import POLICIES, application_pods, check_restartable, claims_of, controller_of, describe
from .sharing import sharers

SHARERS_SHOWN = 5


def is_selected(options: argparse.Namespace, namespace: str, name: str, storage_class: str) -> bool:
    return ((not options.claims or (namespace, name) in options.claims) and options.namespace in (None, namespace) and
            options.old_class in (None, storage_class))


def node_of(claim: Object, volume: Object, pods: list[Object], given: str) -> str:
    nodes = nodes_of(pods, name_of(claim))
    if "hostPath" in volume["spec"] and "nodeAffinity" not in volume["spec"] and len(nodes) != 1:
        title = f"{claim['metadata']['namespace']}/{name_of(claim)}"
        if nodes:
            raise Failure(f"{title} is a hostPath that may have different files on {' and '.join(sorted(nodes))}. "
                          "Stop the pods on all nodes but one")
        if not given:
            raise Failure(f"{title} is a hostPath, and no running pod shows which node has its files. Name it with --node")
        return given
    return min(nodes, default="")


def planned(cluster: Cluster, options: argparse.Namespace, begun: list[Adoption]) -> list[Adoption]:
    """The selected claims that have no record yet. Those that share a pod move together, so that it stops once."""
    taken = {(a.namespace, name) for a in begun for move in a.moves for name in (move.name, move.temporary)}
    claims = [cluster.get(CLAIMS, name, namespace) for namespace, name in sorted(set(options.claims) - taken)] if options.claims \
        else cluster.items(CLAIMS, options.namespace or "")
    pods: dict[str, list[Object]] = {}
    groups: dict[str, list[list[Move]]] = {}
    for claim in claims:
        namespace, name, old_class = claim["metadata"]["namespace"], name_of(claim), claim["spec"].get("storageClassName", "")
        if (namespace, name) in taken or not is_selected(options, namespace, name, old_class):
            continue
        if claim["status"]["phase"] != "Bound" or is_deleted(claim) or controller_of(claim).startswith("Pod/"):
            why = f"{namespace}/{name} is not bound, is being deleted, or lives only as long as its pod"
            if options.claims:
                raise Failure(why)
            say(f"Skipped: {why}.")
            continue
        volume = cluster.get(VOLUMES, claim["spec"]["volumeName"])
        if oxbow_id(volume):
            continue
        if is_deleted(volume):
            raise Failure(f"the PersistentVolume of {namespace}/{name} is being deleted, so it could not be kept")
        if namespace not in pods:
            pods[namespace] = application_pods(cluster, namespace)
        size = max(volume["spec"]["capacity"]["storage"], claim["spec"]["resources"]["requests"]["storage"], options.size, key=bytes_of)
        groups.setdefault(namespace, []).append([Move(
            claim, f"oxbow-adopt-{claim['metadata']['uid']}", size, node_of(claim, volume, pods[namespace], options.node),
            name_of(volume), volume["spec"]["persistentVolumeReclaimPolicy"], old_class)])
    if not groups:
        return []

    new_class = cluster.find("storageclasses", options.to)
    if new_class.get("provisioner") != DRIVER:
        raise Failure(f"Oxbow has no StorageClass named {options.to}. Name one with --to")
    adoptions = []
    for namespace, sets in groups.items():
        for used in map(claims_of, pods[namespace]):
            if joined := [moves for moves in sets if any(move.name in used for move in moves)]:
                sets = [moves for moves in sets if moves not in joined] + [sum(joined, [])]
        for moves in sets:
            record = Record(moves[0].temporary, namespace, options.to, new_class["reclaimPolicy"], moves)
            record.selinux_label = next((pod["spec"].get("securityContext", {}).get("seLinuxOptions")
                                         for pod in pods[namespace] if moves[0].name in claims_of(pod)), None)
            adoptions.append(Adoption(cluster, record, {}))
    return sorted(adoptions, key=lambda adoption: adoption.title)


def check(cluster: Cluster, options: argparse.Namespace, adoption: Adoption) -> None:
    """Finds what would make it fail, before anything changes."""
    record, title = adoption.record, adoption.title
    if record.phase in UNDOING and not options.undo:
        raise Failure(f"{title} is being moved back. Complete that first: kubectl oxbow adopt --undo {title}")
    if options.finish:
        if record.phase not in ("adopted", "finishing"):
            raise Failure(f"{title} is not adopted yet. Run: kubectl oxbow adopt {title}")
    elif record.phase == "finishing":
        raise Failure(f"{title} is being finished. Complete that: kubectl oxbow adopt --finish {title}")
    elif options.undo:
        if options.discard_changes and record.is_old_changed and record.phase not in UNDOING:
            raise Failure(f"an earlier --undo has begun to overwrite the old volumes of {title}. Leave out --discard-changes")
        if record.discards_changes and not options.discard_changes:
            raise Failure(f"the undo of {title} was begun with --discard-changes. Add that option")
        if record.phase not in ("copying", "stopping", "cleaning up"):
            check_restartable(adoption.hold.pods())
            for move in adoption.moves:
                old = cluster.find(VOLUMES, move.old)
                holder = old.get("spec", {}).get("claimRef", {})
                if not old or is_deleted(old) or (holder and (holder["namespace"] != adoption.namespace or
                                                              holder["name"] not in (move.name, move.temporary))):
                    raise Failure(f"the old volume of {adoption.namespace}/{move.name}, {move.old}, was deleted or given to another claim")
    elif record.phase == "adopted":
        for move in adoption.moves:
            if adoption.volume_of(move.name) != move.new:
                raise Failure(f"{adoption.namespace}/{move.name} was deleted after its adoption. Its data is in the PersistentVolume "
                              f"{move.new}. To keep that and forget the adoption: kubectl oxbow adopt --finish {title}")
    elif not adoption.config_map:
        check_restartable(adoption.hold.pods())
        try:
            cluster.create(POLICIES, adoption.hold.policy("", []), is_trial=True)
            for move in adoption.moves:
                cluster.create(CLAIMS, adoption.temporary_claim(move), adoption.namespace, is_trial=True)
                cluster.create("pods", adoption.copier_pod(move, "live"), adoption.namespace, is_trial=True)
        except Refused as why:
            raise Failure(f"cannot adopt {title}, which takes an admission policy, a second claim, and a pod that runs as root: "
                          f"{why}") from None


def plan_show(cluster: Cluster, options: argparse.Namespace, adoptions: list[Adoption]) -> None:
    shared = sharers(cluster, {move.old: move.node for adoption in adoptions for move in adoption.moves})
    danger = "Deleting the old volume may delete their files" if options.finish else "" if options.discard_changes else \
        "Stop their writes first, or the copy back may destroy them" if options.undo else \
        "After the move, they and this claim no longer see each other's writes"
    for number, adoption in enumerate(adoptions, 1):
        record = adoption.record
        is_quiet = options.finish or record.phase == ("copying" if options.undo else "adopted")
        notes = [f"now {record.phase}"] * bool(adoption.config_map) + ([] if is_quiet else [describe(adoption.hold.pods())])
        say(f"{number}. {'; '.join(notes)}")
        for move in adoption.moves:
            classes, spec = [move.old_class or "no class", record.storage_class], move.claim["spec"]
            warning = "  (ReadWriteOncePod: all of it is copied during the stop)" if "ReadWriteOncePod" in spec["accessModes"] else \
                "  (block: all of it is read during the stop)" if spec["volumeMode"] == "Block" else ""
            say(f"   {adoption.namespace}/{move.name}  {move.size}  {' -> '.join(classes[::-1] if options.undo else classes)}"
                f"{'' if is_quiet else warning}")
            if danger and (others := shared[move.old]):
                more = f" and {len(others) - SHARERS_SHOWN} more" * (len(others) > SHARERS_SHOWN)
                say(f"   Warning: {move.old} shares its files with {', '.join(others[:SHARERS_SHOWN])}{more}. {danger}.")
    if options.finish:
        say("After this, --undo no longer works, and the new volumes get their class's reclaim policy.")
    elif options.undo:
        say(f"What the pods have written to Oxbow is {'NOT ' if options.discard_changes else ''}copied back.")
        if options.overwrite and (shown := [move.old for adoption in adoptions for move in adoption.moves if move.shown]):
            say(f"What the last undo listed in {', '.join(shown)} is deleted or overwritten, and there is no trash for it.")


def advice_show(cluster: Cluster, adoptions: list[Adoption]) -> None:
    lines = []
    stateful_sets = {namespace: cluster.items("statefulsets", namespace) for namespace in {a.namespace for a in adoptions}}
    for adoption in adoptions:
        namespace, wanted = adoption.namespace, adoption.record.storage_class
        for move in adoption.moves:
            templates = [(name_of(item), template) for item in stateful_sets[namespace]
                         for template in item["spec"].get("volumeClaimTemplates", [])
                         if re.fullmatch(re.escape(f"{name_of(template)}-{name_of(item)}-") + r"\d+", move.name)]
            lines += [f"  StatefulSet {namespace}/{name}: set storageClassName: {wanted} in the claim template {name_of(template)}. "
                      f"Before you apply that, run:\n    kubectl -n {namespace} delete statefulset {name} --cascade=orphan"
                      for name, template in templates if template["spec"].get("storageClassName") != wanted]
            if not templates:
                names_volume = "pv.kubernetes.io/bound-by-controller" not in move.claim["metadata"].get("annotations", {})
                lines.append(f"  claim {namespace}/{move.name}: set storageClassName: {wanted}" +
                             (f", and any volumeName to {move.new}" if names_volume else ""))
    if lines:
        say("\n".join(["Change this in Git, or wherever your manifests are:", *dict.fromkeys(lines)]))
    say("The old volumes are kept. Repeat this command with --finish once you are satisfied, or with --undo.")


def run(cluster: Cluster, options: argparse.Namespace) -> None:
    begun = stored(cluster)
    # Those that were interrupted come first, since their pods may be stopped.
    adoptions = sorted((a for a in begun if any(is_selected(options, a.namespace, move.name, move.old_class) for move in a.moves)),
                       key=lambda adoption: (adoption.record.phase == "adopted", adoption.title))
    if not options.undo and not options.finish:
        adoptions += planned(cluster, options, begun)
    if not adoptions:
        if options.namespace and not cluster.items(CLAIMS, options.namespace):
            raise Failure(f"the namespace {options.namespace} has no claims")
        if options.old_class and not cluster.find("storageclasses", options.old_class):
            raise Failure(f"there is no StorageClass named {options.old_class}, and no claim of it to adopt")
        say("No such claim has an open adoption." if options.undo or options.finish else "No such claim is on another driver.")
        return
    problems = []
    for adoption in adoptions:
        try:
            check(cluster, options, adoption)
        except Failure as why:
            problems.append(str(why))
    if problems:
        raise Failure("\n".join(problems))
    plan_show(cluster, options, adoptions)
    if options.dry_run:
        return
    due = [a for a in adoptions if options.undo or options.finish or a.record.phase != "adopted"]
    confirm(options.yes or not due)
    for number, adoption in enumerate(due, 1):
        say(f"{adoption.title} ({number} of {len(due)})")
        try:
            if options.finish:
                adoption.finish()
            elif options.undo:
                adoption.undo(options.discard_changes, options.overwrite)
            else:
                adoption.adopt(options.verify_all)
        except OldChanged:
            raise
        except (Failure, KeyboardInterrupt) as why:
            raise Failure(f"{str(why) or 'interrupted'}\nRepeat the command to resume"
                          f"{'' if options.undo or options.finish else ', or add --undo'}.") from None
    if options.finish:
        say(f"To have the old volumes' driver delete them:\n  {deletion_command([move.old for a in adoptions for move in a.moves])}")
    elif not options.undo:
        advice_show(cluster, adoptions)
