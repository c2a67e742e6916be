"""Which content each claim gets from `kubectl oxbow rollback` or `restore`. A snapshot or backup of a group brings in the other members."""
from __future__ import annotations

import argparse
import dataclasses
import datetime
import re
import shlex

from .cluster import CLAIMS, DRIVER, VOLUMES, Cluster, Failure, Object, ignoring, name_of, oxbow_id, say


@dataclasses.dataclass
class Change:
    title: str  # NAMESPACE/CLAIM
    volume_id: str
    effect: str
    words: list[str]  # of the command that does it
    group: str = ""  # the group snapshot or the run, as the plan names it


def command_of(options: argparse.Namespace, titles: list[str], source: str, is_only: bool) -> str:
    target, at = getattr(options, "target", None), getattr(options, "at", None)
    words = ("kubectl", "oxbow", options.verb, *titles, f"--at={at}" if at else source, target and f"--target={target}", "--only" * is_only)
    return shlex.join(filter(None, words))


def localized(text: str) -> str:
    """With its times in this machine's zone."""
    def local(match: re.Match[str]) -> str:
        moment = datetime.datetime.fromisoformat(match[1] + "+00:00").astimezone()
        return moment.strftime(f"%Y-%m-%d %H:%M:%S{match[2].replace('.000', '')} %Z")
    return re.sub(r"(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d)(\.\d{3})Z", local, text)


def bound_volume(cluster: Cluster, title: str) -> Object:
    """The PersistentVolume."""
    namespace, name = title.split("/")
    claim = cluster.get(CLAIMS, name, namespace)
    persistent = cluster.get(VOLUMES, claim["spec"]["volumeName"]) if claim["status"]["phase"] == "Bound" else {}
    if not persistent or not oxbow_id(persistent):
        raise Failure(f"{title} is not bound to a volume of Oxbow")
    return persistent


def handle_of(cluster: Cluster, snapshot: Object) -> str:
    status = snapshot.get("status", {})
    if not status.get("readyToUse"):
        raise Failure(f"VolumeSnapshot {name_of(snapshot)} is not ready")
    content = cluster.get("volumesnapshotcontents", status["boundVolumeSnapshotContentName"])
    if content["spec"]["driver"] != DRIVER or content["spec"]["volumeSnapshotRef"].get("uid") != snapshot["metadata"]["uid"]:
        raise Failure(f"VolumeSnapshot {name_of(snapshot)} is not bound to a snapshot of Oxbow")
    return content["status"]["snapshotHandle"]


def is_grouped(backup: Object) -> bool:
    return (backup.get("group_size") or 0) > 1


def is_own(backup: Object, title: str, volume_id: str) -> bool:
    return backup["volume_id"] == volume_id or backup["claim"] == title


def backup_change(title: str, volume_id: str, backup: Object) -> Change:
    if backup["state"] != "complete":
        raise Failure(f"backup {backup['reference']} is {backup['state']}")
    whose = "" if is_own(backup, title, volume_id) else f" of ANOTHER {'claim, ' + backup['claim'] if backup['claim'] else 'volume'}"
    return Change(title, volume_id,
                  f"gets the content of backup {backup['reference']}{whose}, of {localized(backup['created'])}. "
                  "Its present content is kept in a snapshot",
                  ["backup", "restore", f"{backup['volume_id']}@{backup['id']}", f"--target={backup['target']}",
                   f"--into={volume_id}", "--wait"],
                  f"the group's run {backup['name']}" if is_grouped(backup) else "")


def origin_of(change: Change) -> list[str]:
    """The words for the volume and the target of its backup."""
    return [change.words[2].partition("@")[0], change.words[3]]


def point_change(change: Change, point: Object) -> Change:
    """`change` is to a backup of the same volume."""
    if not point["point"]:  # a backup is later than all points
        return backup_change(change.title, change.volume_id, point)
    return Change(change.title, change.volume_id,
                  f"gets the content of {localized(point['point'])}: backup {point['reference']} and {point['point_count']} points. "
                  "Its present content is kept in a snapshot",
                  ["backup", "restore", point["volume_id"], f"--at={point['point']}", *change.words[3:]],
                  change.group and "the group's restore point")


def snapshot_change(title: str, volume_id: str, snapshot: Object, name: str) -> Change:
    return Change(title, volume_id,
                  f"goes back to snapshot {name}, of {localized(snapshot['created'] or 'an unknown time')}. "
                  "Everything written since is discarded",
                  ["volume", "revert", f"{volume_id}@{snapshot['id']}"],
                  f"the group snapshot {snapshot['group']['name']}" if snapshot.get("group") else "")


class Planner:
    def __init__(self, cluster: Cluster, options: argparse.Namespace) -> None:
        self.cluster, self.options = cluster, options
        self.named = {title: oxbow_id(bound_volume(cluster, title)) for title in map("/".join, options.claims)}
        self.bound = {oxbow_id(v): "{namespace}/{name}".format(**v["spec"]["claimRef"])  # titles by volume
                      for v in cluster.items(VOLUMES) if oxbow_id(v) and v["status"]["phase"] == "Bound"}
        self.listings: dict[str, Object] = {}  # by target
        self.at = re.sub(r"(?i)^(latest|now)$", "latest", getattr(options, "at", None) or "")

    def changes(self) -> list[Change]:
        """Sorted by claim."""
        chosen: dict[str, Change] = {}
        for title, volume_id in self.named.items():
            if title in chosen:
                continue
            find = self.from_snapshot if self.options.verb == "rollback" else self.from_backup
            for change in find(title, volume_id):
                other = chosen.get(change.title, change)
                if other.group and other.words != change.words:
                    raise Failure(f"{change.title} is in both {other.group} and {change.group}. Name the one that you want")
                chosen[change.title] = change
        return [chosen[title] for title in sorted(chosen)]

    def check_whole(self, group: str, source: str, titles: list[str], lacks: list[str]) -> None:
        """A schedule's group may span applications, so a namespace is touched only if the user has named it."""
        if lacks:
            raise Failure(f"{group} cannot be used as a whole: {'; '.join(lacks)}. To change only a part of it, run:\n"
                          f"  {command_of(self.options, sorted(titles), source, True)}")
        namespaces = {namespace for namespace, _ in self.options.claims}
        if others := sorted(title for title in titles if title.partition("/")[0] not in namespaces):
            raise Failure(f"{group} also has claims of other namespaces. Add --only to leave them out, or run:\n"
                          f"  {command_of(self.options, [*self.named, *others], source, False)}")

    # ---- snapshots ----

    def snapshots_of(self, volume_id: str) -> list[Object]:
        return self.cluster.oxbow("snapshot", "list", "--all", volume_id)["snapshots"]

    def declared(self, namespace: str, wanted: str) -> dict[str, list[Object]]:
        """The VolumeSnapshots that the name may stand for, by its unambiguous form."""
        kind, _, name = wanted.rpartition("/")
        found: dict[str, list[Object]] = {}
        with ignoring(404):  # the cluster has no snapshot API
            for item in self.cluster.items("volumesnapshots", namespace):
                owners = [(owner["kind"], owner["name"]) for owner in item["metadata"].get("ownerReferences", [])]
                if kind in ("", "volumesnapshot") and name_of(item) == name:
                    found[f"volumesnapshot/{name}"] = [item]
                if kind in ("", "volumegroupsnapshot") and ("VolumeGroupSnapshot", name) in owners:
                    found.setdefault(f"volumegroupsnapshot/{name}", []).append(item)
        return found

    def from_snapshot(self, title: str, volume_id: str) -> list[Change]:
        wanted, (namespace, claim) = self.options.source, title.split("/")
        name, snapshots, declared = wanted.rpartition("/")[2], self.snapshots_of(volume_id), self.declared(namespace, wanted)
        own = [s for s in snapshots if wanted in (s["name"], s["id"])]
        if len(forms := [*declared, *(f"{s['id']} for Oxbow's" for s in own)]) > 1:
            raise Failure(f"two snapshots are named {name}. Write {', or '.join(forms)}")
        why = f"{title} has no snapshot {wanted}. See: kubectl oxbow snapshot list {volume_id}"
        items: list[Object] = sum(declared.values(), [])
        for item in items:
            handle = handle_of(self.cluster, item)
            if longhorn := re.fullmatch(r"(?:bak|bs)://([^/]+)/(.+)", handle):
                raise Failure(f"VolumeSnapshot {name} is a backup of Longhorn. "
                              f"Run: kubectl oxbow restore {title} {longhorn[1]}@{longhorn[2]}")
            if match := re.fullmatch(r"backup://([^/]+)/(.+@.+)", handle):
                backup = self.cluster.oxbow("backup", "show", match[2], f"--target={match[1]}")
                if is_own(backup, title, volume_id) or item["spec"]["source"].get("persistentVolumeClaimName") == claim:
                    return self.with_run(title, volume_id, backup)
                why = (f"VolumeSnapshot {name_of(item)} is a backup of {backup['claim'] or 'volume ' + backup['volume']}, not of {title}. "
                       f"To use it anyway: kubectl oxbow restore {title} {backup['reference']} --target={match[1]}")
            own += [s for s in snapshots if handle == f"{volume_id}@{s['id']}"]
        if not own:
            raise Failure(why)
        changes = [snapshot_change(title, volume_id, own[0], name)]
        if self.options.only:
            return changes

        if own[0].get("group"):
            groups = self.cluster.oxbow("snapshot", "list-groups")["groups"]
            group: Object = next((g for g in groups if g["id"] == own[0]["group"]["id"]), {})
        else:  # a lost metastore forgets the groups, but the ids of a group's snapshots differ only in their last byte
            members = [s for s in self.cluster.oxbow("snapshot", "list", "--all")["snapshots"]
                       if (s["id"][:-2], s["name"]) == (own[0]["id"][:-2], own[0]["name"])]
            if len(members) < 2:
                return changes
            group, changes[0].group = {"state": "ready", "snapshots": members}, f"the group snapshot {own[0]['name']}"
        lacks = [] if group.get("state") == "ready" else [f"its state is {group.get('state', 'deleted')}"]
        for member in group.get("snapshots", []):
            other = self.bound.get(member["volume_id"])
            if not other:
                lacks.append(f"volume {member['volume'] or member['volume_id']} has no claim")
            elif other != title:
                found = [snapshot_change(other, member["volume_id"], s, name) for s in self.snapshots_of(member["volume_id"])
                         if s["id"] == member["id"]]
                changes += [dataclasses.replace(change, group=changes[0].group) for change in found]
                lacks += [] if found else [f"the snapshot of {other} was deleted"]
        self.check_whole(changes[0].group, own[0]["name"], [change.title for change in changes], lacks)
        return changes

    # ---- backups ----

    def backups_of(self, title: str, volume_id: str) -> list[Object]:
        """Latest first. The volume's own backups come before those of the claim's earlier volumes."""
        wanted, where = self.options.source, [f"--target={self.options.target}"] if self.options.target else []
        if "@" in wanted:
            return [self.cluster.oxbow("backup", "show", wanted, *where)]
        for owner in (volume_id, title):
            listed = self.cluster.oxbow("backup", "list", owner, *where)
            found = [b for b in listed["backups"] if b["state"] != "unfinished" and wanted in ("", b["name"])]
            if listed["is_partial"] or len({b["volume_id"] for b in found}) > 1:
                why = "some backups cannot be read" if listed["is_partial"] else f"several volumes were backed up as {title}"
                raise Failure(f"{why}. Name a backup as VOLUME@NAME, from: kubectl oxbow backup list {owner}")
            if found:
                return sorted(found, key=lambda backup: backup["created"], reverse=True)
        raise Failure(f"{title} has no backup {wanted}".rstrip())

    def siblings_of(self, backup: Object) -> list[Object]:
        """Those of its name and origin, with itself. A backup does not name them, so the whole target is listed."""
        target = backup["target"]
        if target not in self.listings:
            self.listings[target] = self.cluster.oxbow("backup", "list", f"--target={target}")
        return [b for b in self.listings[target]["backups"] if (b["origin"], b["name"]) == (backup["origin"], backup["name"])]

    def run_of(self, backup: Object) -> list[Object]:
        return [{**b, "group_size": backup["group_size"]} for b in self.siblings_of(backup) if b["state"] == "complete"]

    def from_backup(self, title: str, volume_id: str) -> list[Change]:
        """Unless a backup is named, the daemon chooses what each claim gets."""
        backups = self.backups_of(title, volume_id)
        if self.options.source:
            return self.with_run(title, volume_id, backups[0])
        # Its latest backup may be in another target than its restore points.
        backup = next((b for b in backups if b.get("takes_points") and (self.at or not is_grouped(backups[0]))), backups[0])
        if not is_own(backup, title, volume_id) and is_grouped(backup):
            return self.with_run(title, volume_id, backup)
        words = ["backup", "restore", backup["volume_id"], f"--target={backup['target']}", f"--into={volume_id}", "--wait"]
        own = Change(title, volume_id, "", words, "")
        chosen = self.point_of(own, self.at or "latest", *(() if self.options.only else ("--with-group",)))
        members = [member for member in chosen.get("group_volume_ids", []) if member != chosen["volume_id"]]
        own.group = "the group" if members else ""
        changes, lacks = [point_change(own, chosen)], []
        if members and not chosen["point"] and chosen["id"] != backup["id"]:
            say(f"The latest backup of {title}, {backup['name']}, is not part of a whole run of its group, and is skipped.")
        volumes = {claim: volume for volume, claim in self.bound.items()}
        for member in members:
            theirs = (self.cluster.oxbow("backup", "show", member, own.words[3], f"--at={chosen['point']}") if chosen["point"]
                      else {**self.cluster.oxbow("backup", "show", f"{member}@{chosen['name']}", own.words[3]), "point": None})
            other = self.bound.get(member, theirs["claim"])
            if other in volumes and all(change.title != other for change in changes):
                changes.append(point_change(dataclasses.replace(own, title=other, volume_id=volumes[other],
                                                                words=[*own.words[:4], f"--into={volumes[other]}", "--wait"]), theirs))
            else:
                lacks.append(f"backup {theirs['reference']} has no claim to go to")
        self.check_whole(changes[0].group, chosen["name"], [change.title for change in changes], lacks)
        return changes

    def point_of(self, change: Change, at: str, *options: str) -> Object:
        try:
            point = self.cluster.oxbow("backup", "show", *origin_of(change), f"--at={at}", *options)
        except Failure as why:
            raise Failure(f"{change.title}: {localized(str(why))}") from None
        if at == self.at:
            self.at = point["at"]  # "10 minutes ago" is to be the same time for all claims
        return point

    def with_run(self, title: str, volume_id: str, backup: Object) -> list[Change]:
        changes = [backup_change(title, volume_id, backup)]
        if backup["origin"] not in (None, "csi") and "group_size" not in backup:
            say(f"Warning: this node's release cannot tell whether {backup['reference']} is part of a group. If it is, name all claims.")
        if not is_grouped(backup) or self.options.only:
            return changes
        if not is_own(backup, title, volume_id):  # its siblings would overwrite the claims that they were taken from
            raise Failure(f"backup {backup['reference']} is of another claim, and part of a group. "
                          f"To restore it alone into {title}, add --only")

        run, volumes = self.run_of(backup), {claim: volume for volume, claim in self.bound.items()}
        lacks = [] if len(run) == backup["group_size"] else [f"it has {len(run)} complete backups of {backup['group_size']} volumes"]
        for member in (b for b in run if b["id"] != backup["id"]):
            other = self.bound.get(member["volume_id"], member["claim"])
            if other in volumes and all(change.title != other for change in changes):
                changes.append(backup_change(other, volumes[other], member))
            else:
                lacks.append(f"backup {member['reference']} has no claim to go to")
        self.check_whole(changes[0].group, backup["name"], [change.title for change in changes], lacks)
        return changes
