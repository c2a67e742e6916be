"""Counts the requests that a real kube-apiserver got, from its audit log."""
import collections
import contextlib
import json
import os
from collections.abc import Iterator

import harness
from kubernetes.apiserver import ApiServer, apiserver_running

POLICY = {"apiVersion": "audit.k8s.io/v1", "kind": "Policy", "omitStages": ["RequestReceived"],
          "rules": [{"level": "Metadata", "userGroups": ["system:serviceaccounts"]}]}


class Requests:
    """Those of one namespace's service accounts, from now on."""

    def __init__(self, log: str, namespace: str) -> None:
        self.log, self.prefix, self.offset = log, f"system:serviceaccount:{namespace}:", os.path.getsize(log)

    def take(self) -> collections.Counter[str]:
        """Since the last call, by kind, like "update secrets". A conflict is counted as "conflict", and a watch when it begins."""
        counts: collections.Counter[str] = collections.Counter()
        with open(self.log, "rb") as file:
            file.seek(self.offset)
            for line in file:
                if not line.endswith(b"\n"):
                    break
                self.offset += len(line)
                event = json.loads(line)
                is_counted = (event["verb"] == "watch") == (event["stage"] == "ResponseStarted")
                if is_counted and event["user"]["username"].startswith(self.prefix):
                    is_conflict = event.get("responseStatus", {}).get("code") == 409
                    counts["conflict" if is_conflict else f"{event['verb']} {event['objectRef']['resource']}"] += 1
        return counts


def besides_renewals(counts: collections.Counter[str]) -> int:
    return counts.total() - counts["patch leases"]


@contextlib.contextmanager
def audited_apiserver() -> Iterator[tuple[ApiServer, str]]:
    """The server and its audit log."""
    with harness.bench_dir() as directory:
        policy, log = f"{directory}/policy.json", f"{directory}/audit.log"
        with open(policy, "w", encoding="ascii") as file:
            json.dump(POLICY, file)
        with apiserver_running([f"--audit-policy-file={policy}", f"--audit-log-path={log}", "--audit-log-maxsize=10000"]) as server:
            yield server, log
