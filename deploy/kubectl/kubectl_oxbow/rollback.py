"""`kubectl oxbow rollback` and `kubectl oxbow restore`: give claims an earlier content, with their pods stopped meanwhile.

The record is an annotation of the hold's policy, so whoever deletes the hold gives up the command too. It names a phase:

    stopping -> changing -> starting

R1  From "changing" on, the hold stands until every claim has its new content, unless it is certain that none has changed.
R2  "starting" is stored before the hold is lifted. A repeat then changes no content, since pods may have written.
R3  A command stops before its next change once another has written the record.
"""
from __future__ import annotations

import argparse
import contextlib
import dataclasses
import json
import subprocess
import uuid

from .cluster import CLAIMS, Cluster, Failure, Object, confirm, name_of, oxbow_id, say
from .hold import BINDINGS, POLICIES, Hold, check_restartable, describe
from .rollback_plan import Change, Planner, bound_volume, command_of

PREFIX = "oxbow-rollback-"  # of the hold's name, before the uid of its first claim
RECORD = "oxbow.storage/rollback"


@dataclasses.dataclass
class Record:
    command: str
    request: list[object]  # its options, without the claims
    changes: list[Change]
    phase: str = "stopping"
    done: int = 0  # how many of the changes
    writer: str = ""

    @property
    def titles(self) -> list[str]:
        return [change.title for change in self.changes]


def text_of(policy: Object) -> str:
    return policy.get("metadata", {}).get("annotations", {}).get(RECORD, "")


def giving_up(name: str) -> str:
    return f"kubectl delete --ignore-not-found validatingadmissionpolicy,validatingadmissionpolicybinding {name}"


def stored(cluster: Cluster) -> list[tuple[Record, Object]]:
    """With their policies."""
    records = []
    for policy in filter(text_of, cluster.items(POLICIES)):
        try:
            fields = json.loads(text_of(policy))
            fields["changes"] = [Change(**change) for change in fields["changes"]]
            records.append((Record(**fields), policy))
        except (KeyError, TypeError, ValueError) as why:
            raise Failure(f"cannot read the admission policy {name_of(policy)}, which may need a newer plugin: {why}") from None
    return records


class Rollback:
    def __init__(self, cluster: Cluster, record: Record, policy: Object) -> None:
        """`policy` is empty if there is no hold yet."""
        self.cluster, self.record, self.text = cluster, record, text_of(policy)
        found = (cluster.find(CLAIMS, name, namespace) for namespace, name in (title.split("/") for title in record.titles))
        self.claims = list(filter(None, found))
        self.hold = Hold(cluster, name_of(policy) if policy else PREFIX + self.claims[0]["metadata"]["uid"],
                         self.claims[0]["metadata"]["namespace"], self.claims)
        self.has_changed = record.phase == "changing"

    def check_owner(self) -> None:
        if text_of(self.cluster.find(POLICIES, self.hold.name)) != self.text:
            raise Failure(f"another command has taken over {' '.join(self.record.titles)}, or its admission policy was deleted")

    def save(self, phase: str) -> None:
        self.cluster.check_owner = self.check_owner
        self.record.phase, self.record.writer = phase, str(uuid.uuid4())  # always a change, for R3
        text, policy = json.dumps(dataclasses.asdict(self.record)), self.hold.policy(self.record.command, self.hold.pods())
        if self.cluster.find(POLICIES, self.hold.name):
            self.cluster.patch(POLICIES, self.hold.name, metadata={"annotations": {RECORD: text}}, spec=policy["spec"])
        else:
            policy["metadata"]["annotations"][RECORD] = text
            self.cluster.create(POLICIES, policy)
        self.text = text

    def volume_show(self, change: Change) -> Object:
        return self.cluster.oxbow("volume", "show", change.volume_id)

    def wait_idle(self, change: Change) -> None:
        def obstacle() -> str:
            volume = self.volume_show(change)
            if volume["restore"] and volume["restore"]["state"] != "stopped":
                return f"an earlier restore of {change.title} is still running"
            return f"{change.title} still has a client" if volume["open_count"] else ""

        persistent = bound_volume(self.cluster, change.title)
        if oxbow_id(persistent) != change.volume_id:
            raise Failure(f"{change.title} has got another volume meanwhile")
        self.cluster.wait_detached(name_of(persistent))
        self.cluster.wait(obstacle)

    def is_unchanged(self, change: Change, before: Object, job_id: str) -> bool:
        """After a failure, which may be only that of the connection. A job that fails gives the previous content back."""
        with contextlib.suppress(Failure):
            jobs = self.cluster.oxbow("job", "list", "--all")["jobs"]
            volume, states = self.volume_show(change), [job["state"] for job in jobs if job.get("id") == job_id]
            return not volume["restore"] and (states[0] in ("failed", "cancelled") if states else volume["head_id"] == before["head_id"])
        return False

    def apply(self, change: Change) -> None:
        cluster, before, job_id, had_changed = self.cluster, self.volume_show(change), str(uuid.uuid4()), self.has_changed
        command = cluster.oxbow_command([*change.words, f"--id={job_id}", "--yes"])
        self.check_owner()
        self.has_changed = True
        if subprocess.run(command, stdin=subprocess.DEVNULL, check=False).returncode:
            self.has_changed = had_changed or not self.is_unchanged(change, before, job_id)
            raise Failure(f"the {self.record.request[0]} of {change.title} did not complete. "
                          f"See: kubectl oxbow volume why {change.volume_id}")

    def change_all(self) -> None:
        record = self.record
        self.save(record.phase)
        try:
            self.hold.stop_pods(record.command)
            for change in record.changes[record.done:]:
                self.wait_idle(change)
            for change in record.changes[record.done:]:
                self.save("changing")
                self.apply(change)
                record.done += 1
            self.save("starting")
        except (Failure, KeyboardInterrupt) as why:
            self.check_owner()
            if not self.has_changed:
                self.save("stopping")
                self.hold.start_pods(waits_until_ready=False)
                raise
            raise Failure(f"{str(why) or 'interrupted'}\nThe pods stay stopped, so that none starts on unfinished data. "
                          f"Repeat the command, or name another snapshot or backup.\nTo start the pods on the claims as they are: "
                          f"{giving_up(self.hold.name)}") from None

    def complete(self) -> None:
        if self.record.phase == "starting":
            self.save("starting")
        else:
            self.change_all()
        titles = self.record.titles
        self.hold.start_pods(last_words=f"{', '.join(titles)} {'is' if len(titles) == 1 else 'are'} "
                                        f"{'rolled back' if self.record.request[0] == 'rollback' else 'restored'}.")


def check_held(cluster: Cluster, name: str) -> None:
    if not cluster.find(BINDINGS, name):
        raise Failure(f"an earlier command was interrupted and holds no pods back, so they may have written since. "
                      f"To discard those writes too, repeat this command after: {giving_up(name)}")


def prepared(cluster: Cluster, options: argparse.Namespace) -> tuple[Rollback, list[Rollback]]:
    """What is to be done, and the interrupted commands whose holds are to be lifted first."""
    request: list[object] = [options.verb, options.source, getattr(options, "target", None), options.only]
    request += filter(None, [getattr(options, "at", None)])
    named, begun = list(dict.fromkeys(map("/".join, options.claims))), stored(cluster)
    # A repeat keeps its sources, although there may be a later backup by now.
    repeated = [record.changes for record, _ in begun if record.phase != "stopping" and record.request == request and
                set(named) <= set(record.titles) and (len(named) == len(record.titles) or not options.only) and
                all(oxbow_id(bound_volume(cluster, c.title)) == c.volume_id for c in record.changes if c.title in named)]
    record = Record(command_of(options, named, options.source, options.only), request,
                    repeated[0] if repeated else Planner(cluster, options).changes())
    own: Object = {}
    obsolete = []
    for earlier, policy in begun:
        if not set(earlier.titles) & set(record.titles):
            continue
        is_same = [change.words for change in earlier.changes] == [change.words for change in record.changes]
        if earlier.phase == "changing":
            check_held(cluster, name_of(policy))
            if earlier.titles != record.titles:
                raise Failure(f"an interrupted command has begun to change {' '.join(earlier.titles)}.\n"
                              f"Complete it with: {earlier.command}\n"
                              f"Or start the pods on the claims as they are: {giving_up(name_of(policy))}")
        if earlier.titles == record.titles and (is_same or earlier.phase != "starting"):
            own, record.phase, record.done = policy, earlier.phase, earlier.done if is_same else 0
        else:
            obsolete.append(Rollback(cluster, earlier, policy))
    return Rollback(cluster, record, own), obsolete


def plan_show(rollback: Rollback, is_only: bool) -> None:
    record = rollback.record
    if record.phase == "starting":
        say(f"An interrupted command has already changed {', '.join(record.titles)}. Only its pods are started, and what they have written "
            "since is kept. To discard that too, run the command once more.")
        return
    pods = rollback.hold.pods()
    check_restartable(pods)
    for group in dict.fromkeys(change.group for change in record.changes if change.group):
        members = ", ".join(change.title for change in record.changes if change.group == group)
        say(f"Warning: of {group}, only {members} will change." if is_only else f"All claims of {group} change together: {members}.")
    for number, change in enumerate(record.changes):
        say(f"{change.title} is done already." if number < record.done else f"{change.title} {change.effect}.")
    say(f"Pods: {describe(pods)}.")


def run(cluster: Cluster, options: argparse.Namespace) -> None:
    rollback, obsolete = prepared(cluster, options)
    plan_show(rollback, options.only)
    if options.dry_run:
        return
    confirm(options.yes)
    for earlier in obsolete:
        cluster.check_owner = earlier.check_owner
        earlier.hold.start_pods(waits_until_ready=False)
    rollback.complete()
