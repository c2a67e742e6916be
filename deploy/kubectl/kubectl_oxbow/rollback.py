"""`kubectl oxbow rollback` and `kubectl oxbow restore`: give a claim an earlier content, with its pods stopped meanwhile."""
from __future__ import annotations

import argparse
import re
import shlex
import subprocess

from .cluster import CLAIMS, DRIVER, VOLUMES, Cluster, Failure, Object, bytes_of, confirm, name_of, oxbow_id, say
from .hold import Hold, check_restartable, describe

Change = tuple[str, list[str]]  # what it does, and the words of the command


def backup_find(cluster: Cluster, volume_id: str, claim: str, wanted: str, target: str | None) -> Object:
    """The volume's own backups come before those of the claim's earlier volumes."""
    where = [f"--target={target}"] if target else []
    if "@" in wanted:
        return cluster.oxbow("backup", "show", wanted, *where)
    for owner in (volume_id, claim):
        listed = cluster.oxbow("backup", "list", owner, *where)
        found = [b for b in listed["backups"] if b["state"] != "unfinished" and wanted in ("", b["name"])]
        if listed["is_partial"] or len({b["volume_id"] for b in found}) > 1:
            why = "some backups cannot be read" if listed["is_partial"] else f"several volumes were backed up as {claim}"
            raise Failure(f"{why}. Name a backup as VOLUME@NAME, from: kubectl oxbow backup list {owner}")
        if found:
            return max(found, key=lambda backup: backup["created"])
    raise Failure(f"{claim} has no backup {wanted}".rstrip())


def from_backup(volume_id: str, backup: Object) -> Change:
    if backup["state"] != "complete":
        raise Failure(f"backup {backup['reference']} is {backup['state']}")
    return (f"gets the content of backup {backup['reference']}, of {backup['created']}. Its present content is kept in a snapshot",
            ["backup", "restore", f"{backup['volume_id']}@{backup['id']}", f"--target={backup['target']}", f"--into={volume_id}", "--wait"])


def handle_of(cluster: Cluster, snapshot: Object) -> str:
    status = snapshot.get("status", {})
    if not status.get("readyToUse"):
        raise Failure(f"VolumeSnapshot {name_of(snapshot)} is not ready")
    content = cluster.get("volumesnapshotcontents", status["boundVolumeSnapshotContentName"])
    if content["spec"]["driver"] != DRIVER or content["spec"]["volumeSnapshotRef"].get("uid") != snapshot["metadata"]["uid"]:
        raise Failure(f"VolumeSnapshot {name_of(snapshot)} is not bound to a snapshot of Oxbow")
    return content["status"]["snapshotHandle"]


def from_snapshot(cluster: Cluster, volume_id: str, namespace: str, claim: str, wanted: str) -> Change:
    snapshots = cluster.oxbow("snapshot", "list", "--all", volume_id)["snapshots"]
    own = [s for s in snapshots if wanted in (s["name"], s["id"])]
    name = wanted.removeprefix("volumesnapshot/")
    if re.fullmatch(r"[a-z0-9][a-z0-9.-]*", name) and (declared := cluster.find("volumesnapshots", name, namespace)):
        if own:
            raise Failure(f"two snapshots are named {name}. Write volumesnapshot/{name}, or {own[0]['id']} for Oxbow's")
        handle = handle_of(cluster, declared)
        if backup := re.fullmatch(r"backup://([^/]+)/(.+@.+)", handle):
            return from_backup(volume_id, backup_find(cluster, volume_id, "", backup[2], backup[1]))
        if longhorn := re.fullmatch(r"(?:bak|bs)://([^/]+)/(.+)", handle):
            raise Failure(f"VolumeSnapshot {name} is a backup of Longhorn. "
                          f"Run: kubectl oxbow restore {namespace}/{claim} {longhorn[1]}@{longhorn[2]}")
        own = [s for s in snapshots if handle == f"{volume_id}@{s['id']}"]
    if not own:
        raise Failure(f"{namespace}/{claim} has no snapshot {wanted}. See: kubectl oxbow snapshot list {volume_id}")
    return (f"goes back to snapshot {name}, of {own[0]['created']}. Everything written since is discarded",
            ["volume", "revert", f"{volume_id}@{own[0]['id']}"])


def run(cluster: Cluster, options: argparse.Namespace) -> None:
    def why_busy() -> str:
        volume = cluster.oxbow("volume", "show", volume_id)
        if volume["restore"] and volume["restore"]["state"] != "stopped":
            return f"an earlier restore of {title} is still running"
        return f"{title} still has a client" if volume["open_count"] else ""

    (namespace, name), = options.claims
    title, claim = f"{namespace}/{name}", cluster.get(CLAIMS, name, namespace)
    persistent = cluster.get(VOLUMES, claim["spec"]["volumeName"]) if claim["status"]["phase"] == "Bound" else {}
    volume_id = oxbow_id(persistent) if persistent else ""
    if not volume_id:
        raise Failure(f"{title} is not bound to a volume of Oxbow")
    if options.verb == "rollback":
        effect, words = from_snapshot(cluster, volume_id, namespace, name, options.source)
    else:
        effect, words = from_backup(volume_id, backup_find(cluster, volume_id, title, options.source, options.target))
    hold = Hold(cluster, f"oxbow-rollback-{claim['metadata']['uid']}", namespace, [claim])
    pods = hold.pods()
    check_restartable(pods)
    say(f"{title} {effect} ({describe(pods)}).")
    if options.dry_run:
        return
    confirm(options.yes)
    try:
        hold.stop_pods(shlex.join(filter(None, ("kubectl", "oxbow", options.verb, title, options.source))))
        cluster.wait_detached(name_of(persistent))
        cluster.wait(why_busy)
        if subprocess.run(cluster.oxbow_command([*words, "--yes"]), stdin=subprocess.DEVNULL, check=False).returncode:
            raise Failure(f"the {options.verb} of {title} did not complete. See: kubectl oxbow volume why {volume_id}")
        # A revert can bring back a smaller size than Kubernetes has recorded.
        size = bytes_of(persistent["spec"]["capacity"]["storage"])
        if cluster.oxbow("volume", "show", volume_id)["size_bytes"] < size:
            cluster.oxbow("volume", "grow", volume_id, f"--size={size}")
    except (Failure, KeyboardInterrupt):
        hold.start_pods(waits_until_ready=False)  # safe, because a volume refuses clients while its content is incomplete
        raise
    hold.start_pods()
    say(f"{title} is {'rolled back' if options.verb == 'rollback' else 'restored'}.")
