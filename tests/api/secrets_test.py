#!/usr/bin/python3
"""What each role is shown: every route that the daemon lists, with every role, on a node that has a secret of each kind. And masked names.

    tests/api/secrets_test.py [NAME ...]      tests whose name contains one of these

A new route is called by itself. If its path or a required field is of a new kind, the test fails until Place.values has one.
"""
import contextlib
import json
import os
import re
import subprocess
import sys
import urllib.parse
import uuid

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
import harness  # noqa: E402
from cluster.notify_test import SECRET as HOOK_SECRET, Hook, Server  # noqa: E402
from frontends import nvme_wire  # noqa: E402
from harness import MIB, expect, new_id  # noqa: E402

ROLES = (None, "attach", "read", "operate", "admin")
SEE_HOSTS = ("operate", "admin")
LOGS = ("/v1/events", "/v1/events/stream", "/v1/audit", "/v1/support")
PREFIX = "nqn.2014-08.org.nvmexpress:uuid:"


def new_host(start=""):
    return PREFIX + start + str(uuid.uuid4())[len(start):]


def masked(host):
    return host[:len(PREFIX) + 8] + "-xxxx-xxxx-xxxx-xxxxxxxxxxxx"


@contextlib.contextmanager
def connection(node, host, volume="db"):
    """Yields whether the host is admitted."""
    address, port = node.address.rsplit(":", 1)
    with nvme_wire.Queue((address, int(port)), 60) as admin:
        yield admin.connect(node.api.volume(volume)["nqn"], hostnqn=host, host_id=uuid.uuid4()).status == 0


def admits(node, host, volume="db"):
    with connection(node, host, volume) as is_admitted:
        return is_admitted


class Place:
    """A node with the volume db, its snapshot, a backup target, a channel, a schedule and a token for each role."""

    def __init__(self, node, directory, web):
        self.node, self.directory, self.web = node, directory, web
        self.host, self.keyed_host, self.stranger, self.claim = new_host(), new_host(), new_host(), new_id()
        node.pool_make(256 * MIB)
        self.id = node.oxbow("volume", "create", "db", "--size", "4M", "--replicas", "1")["id"]
        node.cli("snapshot", "create", "db", "s")
        node.api.call("PUT", f"/v1/volumes/db/hosts/{self.host}", {"name_only": True})
        node.api.call("PUT", f"/v1/volumes/db/hosts/{self.keyed_host}", {"secret": harness.SECRET})
        expect(not admits(node, self.stranger), "a host that is not listed")
        self.lease = node.api.call("POST", "/v1/volumes/db/lease", {"claim": new_id(), "shared": True})["token"]
        passphrase = os.urandom(12).hex()
        node.api.call("POST", "/v1/targets", {"name": "t", "url": f"file://{directory}/target", "passphrase": passphrase})
        node.cli("backup", "create", "db", "first", "--target", "t", "--wait")
        self.backup = node.api.call("GET", "/v1/backups")["backups"][0]["id"]
        node.cli("schedule", "create", "nightly", "--cron", "0 2 1 1 *", "--snapshot", "--volume", "db", "--keep-last", "1")
        web.add(node, "hook")
        self.tokens = {role: node.oxbow("token", "create", role, "--role", role, *["--volume", "db"] * (role == "attach"))["token"]
                       for role in ROLES[1:]}
        # The first digits are shown, so each is known by its end.
        self.of_hosts = {"a listed host": self.host[-12:], "a host with a secret": self.keyed_host[-12:],
                         "a refused host": self.stranger[-12:], "another host's lease": self.lease[-12:]}
        self.of_nobody = {"a host's secret": harness.SECRET[10:40], "a passphrase": passphrase, "a channel's address": HOOK_SECRET,
                          **{f"the token {role}": token[-20:] for role, token in self.tokens.items()}}

    def values(self):
        """For the parameters of paths and the fields that are required, by name and then by type."""
        return {"volume": self.id, "snapshot": "db@s", "pool": self.node.pool, "node": self.node.name, "host": self.host, "target": "t",
                "backup": self.backup, "job": self.backup, "channel": "hook", "schedule": "nightly", "token": "other", "group": "g",
                "entry": new_id(), "freeze": new_id(), "reader": new_id(), "import_id": new_id(), "export_id": new_id(),
                "url": self.web.url("hook"), "role": "read", "claim": self.claim,
                "name:": "other", "reference:": "other", "path:": f"{self.directory}/other", "uuid:": new_id(), "bytes:": MIB,
                "count:": 1, "bool:": False, "text:": "other", "long_text:": "other", "ticket:": "other", "references:": ["other"],
                "labels:": {"a": "b"}, "object:": {}, "uuids:": self.id, "object_id": new_id()}

    def reply(self, route, role):
        values = self.values()

        def fields(place):
            return {f["name"]: values.get(f["name"], values.get(f["type"] + ":")) for f in route[place] if f["required"]}

        query, body = fields("query"), fields("body")
        expect(None not in [*query.values(), *body.values()] and set(re.findall(r"{(\w+)}", route["path"])) <= set(values),
               f"no value for a field of {route['method']} {route['path']}")
        if route["path"].endswith("/lease") and route["method"] == "POST":
            body = {"claim": self.claim, "shared": True}
        if any(f["name"] == "all" for f in route["query"]):
            query["all"] = "true"
        target = route["path"].format_map(values) + "?" + urllib.parse.urlencode(query)
        with self.node.request(route["method"], target, self.tokens.get(role), body if route["body"] else None) as response:
            is_stream = response.getheader("Content-Type") == "text/event-stream"
            return response.status, (response.read1(1 << 20) if is_stream else response.read()).decode(errors="replace")


def no_route_shows_a_role_a_secret_that_is_not_for_it():
    routes = json.loads(subprocess.check_output([harness.OXBOWD, "--routes"]))
    # Changes come after looks, and deletions last, so that the secrets are there for as long as can be.
    routes.sort(key=lambda r: (r["method"] == "DELETE", r["method"] != "GET", r["role"] == "admin", -r["path"].count("/")))
    with harness.scratch_dir() as directory, Server(Hook) as web, harness.running(clusters.Node(directory, 0, tcp_api=True)) as node:
        place = Place(node, directory, web)
        leaks, seen, answered = [], set(), set()
        with connection(node, f"{place.host}:lease:{place.lease}") as is_admitted:
            expect(is_admitted, "the listed host is refused")
            for role in ROLES:
                for route in routes:
                    if not role and route["role"] in ("read", "operate", "admin") and route is not routes[0]:
                        continue  # all are refused alike, and ten refusals block the address
                    status, text = place.reply(route, role)
                    expect(role is None or status != 401, f"the token {role} has ended before {route['method']} {route['path']}")
                    may_see = role in SEE_HOSTS and route["path"] not in LOGS
                    hidden = {**place.of_nobody, **({} if may_see else place.of_hosts)}
                    leaks += [f"{role}: {route['method']} {route['path']} shows {what}" for what in hidden if hidden[what] in text]
                    seen |= {what for what, secret in place.of_hosts.items() if secret in text}
                    answered |= {(role, route["method"], route["path"])} if status < 300 else set()
        expect(not leaks, "\n".join(leaks))
        expect(seen == set(place.of_hosts), f"no role has seen {set(place.of_hosts) - seen}, so hiding it proves nothing")
        counts = {role: sum(one[0] == role for one in answered) for role in ROLES[1:]}
        expect(counts["attach"] >= 9 and counts["read"] >= 50 and counts["admin"] >= 50, f"too few calls have succeeded: {counts}")


def a_token_for_attaching_is_shown_its_own_lease_and_no_other():
    with clusters.api_cluster() as (a, b, _):
        volume = clusters.volume_make(a)
        clusters.wait_known(b)
        other = a.api.call("POST", "/v1/volumes/db/lease", {"claim": new_id(), "shared": True})["token"]
        token = b.oxbow("token", "create", "web", "--role", "attach", "--volume", "db")["token"]
        status, grant = b.ask("POST", f"/v1/volumes/{volume}/lease", token, {"claim": new_id(), "shared": True})
        whole = [holder["token"] for holder in a.api.call("GET", "/v1/volumes/db/lease")["holders"]]
        expect(status == 200 and whole == [other, grant["token"]] and other not in json.dumps(grant), f"{grant}, of {whole}")
        shown = grant["holders"][0]["claim"]
        status, grant = b.ask("POST", f"/v1/volumes/{volume}/lease", token, {"claim": shown, "shared": True})
        expect(other not in json.dumps(grant), f"the claim that it was shown gave it another's lease: {grant}")
        node_id = a.oxbow("node", "list")["nodes"][0]["id"]
        status, _ = b.ask("POST", f"/v1/volumes/{volume}/lease", token, {"claim": node_id, "shared": True})
        expect(status == 403, f"a node's claim gets {status}")


def a_masked_name_means_the_one_host_that_has_it_or_is_refused():
    with clusters.cluster(pool_bytes=(256 * MIB,) * 3, alive=True, options=["--nvme-listed-hosts"]) as (_, (a, b, c)):
        for name in ("db", "web"):
            clusters.volume_make(a, name=name)
            clusters.wait_known(b, name)
            clusters.wait_known(c, name)
        refused, of_web, stays = new_host(), new_host(), new_host()
        a.cli("volume", "allow", "db", stays, "--name-only")
        a.cli("volume", "allow", "web", of_web, "--name-only")
        a.refuses("no known host", "volume", "allow", "db", masked(refused))
        expect(not admits(b, refused), "a host that is not listed")
        for host in (refused, of_web):
            c.cli("volume", "allow", "db", masked(host) + ":lease:ffffffff-xxxx-xxxx-xxxx-xxxxxxxxxxxx" * (host == of_web), "--name-only")
            expect(admits(a, host) and not admits(a, masked(host)), "the masked name itself was listed")
            c.cli("volume", "disallow", "db", masked(host))
            harness.wait_until(lambda host=host: not admits(a, host), "the refusal")
            c.refuses("no host on the volume's access list", "volume", "disallow", "db", masked(host))

        twin = new_host(refused[len(PREFIX):][:8])
        expect(not admits(c, twin), "a host that is not listed")
        a.refuses("several hosts", "volume", "allow", "db", masked(refused))
        for host in (refused, twin):
            a.cli("volume", "allow", "db", host, "--name-only")
        a.refuses("several hosts", "volume", "disallow", "db", masked(refused))
        expect(admits(a, refused) and admits(a, twin), "a refused command has changed the list")

        # The first has left the node's memory, and the second only looks like it.
        early = new_host()
        for host in (early, *(new_host() for _ in range(64)), new_host(early[len(PREFIX):][:8])):
            expect(not admits(b, host), "a host that is not listed")
        a.refuses("several hosts", "volume", "allow", "db", masked(early))


TESTS = [
    no_route_shows_a_role_a_secret_that_is_not_for_it,
    a_token_for_attaching_is_shown_its_own_lease_and_no_other,
    a_masked_name_means_the_one_host_that_has_it_or_is_refused,
]

if __name__ == "__main__":
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
