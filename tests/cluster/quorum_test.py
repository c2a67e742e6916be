#!/usr/bin/python3
"""The majority rule and --min-in-sync, with three daemons and their commands.

    tests/cluster/quorum_test.py [NAME ...]
"""
import os
import re
import socket
import subprocess
import sys

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
from api import api_test  # noqa: E402
from cluster.manager_test import first_remark  # noqa: E402
from clusters import Pulse, joined  # noqa: E402
from etcd import etcd_running  # noqa: E402
from harness import OXBOW, expect, run_tests, wait_until  # noqa: E402


def says(node, pattern, *words):
    wait_until(lambda: re.search(pattern, node.text(*words, status=None), re.M), f"'{pattern}' from {words}", 60, 0.2)


def kill_and_await_offline(lost, primary, *names):
    """While its heartbeat lasts, it looks like a node behind a one-way link, and may be handed a volume that lacks its minimum."""
    lost.kill()
    wait_until(lambda: not any(node["is_alive"] for node in primary.api.nodes() if node["name"] == lost.name),
               f"the end of {lost.name}'s heartbeat", 60)
    wait_until(lambda: all(clusters.mirror_of(primary, name)["home"] == primary.name for name in names), f"{names} on {primary.name}", 60)


def writes_go_on(pulse):
    count = pulse.count
    wait_until(lambda: pulse.count > count + 3, "further writes", 60)


def writes_go_on_without_the_only_etcd_and_a_replica():
    with etcd_running(1) as etcd, joined(etcd) as (primary, other, server):
        primary.oxbow("volume", "create", "db", "--size", "8M", "--replicas", "3")
        says(other, r"^Quorum:? +majority$", "volume", "show", "db")
        with Pulse(primary, "db") as pulse:
            writes_go_on(pulse)
            etcd.members[0].freeze()
            server.kill()
            writes_go_on(pulse)
            etcd.members[0].thaw()
            server.start()
            clusters.wait_healthy(primary)
        clusters.copies_are_the_same((primary, other, server), primary.api.call("GET", "/v1/volumes/db")["id"])


def writes_wait_for_the_minimum_and_say_so():
    with clusters.cluster() as (_, (primary, *others)):
        for words, refusal in ((("--replicas", "2", "--min-in-sync", "3"), "more than the replica count, 2"),
                               (("--pools", "p0,p1", "--min-in-sync", "3"), "more than the replica count, 2"),
                               (("--replicas", "2", "--min-in-sync", "0"), "between 1 and"),
                               (("--pool", "p0", "--min-in-sync", "2"), "require a replicated volume"),
                               (("--replicas", "2", "--quorum", "majority"), "at least 3 replicas"),
                               (("--replicas", "3", "--quorum", "most"), "auto, majority, metastore")):
            text = primary.text("volume", "create", "db", "--size", "8M", *words, status=None)
            expect(refusal in text, f"{words}: {text}")
        primary.oxbow("volume", "create", "old", "--size", "8M", "--replicas", "3", "--min-in-sync", "2")
        primary.oxbow("volume", "rename", "old", "db")
        expect("more than the replica count, 1" in primary.text("volume", "set", "db", "--replicas", "1", status=None),
               "it was not refused")

        primary.oxbow("target", "add", "t", os.path.join(primary.directory, "backups"), "--no-encrypt")
        primary.oxbow("backup", "create", "db", "first", "--wait")
        primary.oxbow("backup", "restore", "db", "again", "--wait")
        expect(clusters.mirror_of(primary, "again")["min_in_sync"] == 2, "a restore drops the minimum")
        primary.oxbow("volume", "set", "db", "--quorum", "majority")
        primary.oxbow("backup", "create", "db", "second", "--wait")
        for name, words, kept in (("named", ("--pools", "p0,p1,p2"), (2, "majority")), ("two", ("--replicas", "2"), (2, "auto")),
                                  ("rule", ("--quorum", "metastore"), (2, "metastore")), ("one", ("--replicas", "1"), (1, "auto"))):
            text = primary.text("backup", "restore", "db@second", name, "--wait", *words, status=None)
            mirror = clusters.mirror_of(primary, name)
            expect((mirror["min_in_sync"], mirror["quorum_setting"]) == kept, f"{words}: {mirror}")
            if kept[1] == "auto":
                primary.oxbow(*re.search(r"oxbow (volume set .*--quorum.*)", text)[1].split())
        expect("does not apply" in primary.text("volume", "set", "named", "--replicas", "2", status=None), "no warning about the rule")
        primary.oxbow("volume", "set", "db", "--quorum", "auto")

        with Pulse(primary, "db") as pulse:
            others[0].kill()
            writes_go_on(pulse)
            expect("unavailable while it is down" in primary.text("node", "maintenance", "n2", "--wait", status=None), "no warning")
            kill_and_await_offline(others[1], primary, "db")
            says(primary, r"^db is unavailable: writes wait until 2 replicas are in sync", "volume", "why", "db")
            says(primary, r"^Bring n2/p2 back", "volume", "why", "db")
            expect("warning: writes wait" in primary.text("volume", "set", "db", "--min-in-sync", "3", status=None),
                   "no warning about the minimum")
            copies = api_test.Checker(primary.api).call("GET", "/v1/volumes/db")["mirror"]["copies"]
            expect(sum(copy["role"] == "member" for copy in copies) == 2, f"the set has shrunk: {copies}")
            changes = [subprocess.Popen([OXBOW, "-s", primary.socket, *words], stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True)
                       for words in (("snapshot", "create", "db", "s"), ("volume", "grow", "db", "--size", "16M"))]
            said = [first_remark(change) for change in changes]
            primary.oxbow("volume", "set", "db", "--min-in-sync", "1")
            for change in changes:
                change.communicate(timeout=60)
            expect(all("Waiting, because db is unavailable: writes wait until 3" in line for line in said), f"{said}")
            writes_go_on(pulse)
            # It stands under either of its two lost nodes, and only one of those has other volumes.
            alone = "writes are stored on one replica only"
            says(primary, rf"^volume db is degraded: .*{alone}|^  {alone}: db$", "status")


def an_idle_volume_below_its_minimum_grants_no_lease_and_a_scrub_says_why_it_waits():
    with clusters.cluster() as (_, (primary, _, lost)):
        for name in ("db", "logs", "claim"):
            primary.oxbow("volume", "create", name, "--size", "8M", "--replicas", "3", "--min-in-sync", "3")
        lost.kill()
        scrub = subprocess.Popen([OXBOW, "-s", primary.socket, "volume", "scrub", "logs", "--wait"], stderr=subprocess.PIPE, text=True)
        expect("unavailable" in primary.text("lease", "take", "db", status=1), "the refusal has another cause")
        lease = primary.api.call("GET", "/v1/volumes/db/lease")
        expect(not lease["holders"], f"the refused node holds the lease: {lease}")
        primary.text("attach", "claim", "--on", primary.name, "--exclusive", status=1)
        lease = primary.api.call("GET", "/v1/volumes/claim/lease")
        expect(not lease["holders"], f"the refused attachment holds the lease: {lease}")
        said = first_remark(scrub)
        scrub.kill()
        scrub.communicate()
        expect("Waiting, because logs is unavailable" in said, said)


def a_node_that_is_declared_lost_is_replaced_at_once_under_a_minimum():
    with clusters.cluster(alive=True) as (_, (primary, lost, _spare)):
        for name in ("db", "logs"):
            primary.oxbow("volume", "create", name, "--size", "8M", "--pools", "p0,p1")
            primary.oxbow("volume", "set", name, "--replicas", "2", "--min-in-sync", "2")
        with Pulse(primary, "db") as pulse:
            writes_go_on(pulse)
            lost.kill()
            says(primary, r"^node n1 is .*, which affects 2 volumes$", "status")
            wait_until(lambda: not clusters.all_are_alive([primary]), "the end of n1's heartbeat", 60)
            primary.oxbow("node", "forget", "n1", "--yes")
            writes_go_on(pulse)
            says(primary, r"n2/p2 +in-sync", "replica", "list", "db")


def forgetting_a_node_in_maintenance_declares_it_lost():
    with clusters.cluster(alive=True) as (_, (primary, _, lost)):
        primary.oxbow("volume", "create", "db", "--size", "8M", "--pools", "p0,p2")
        primary.oxbow("volume", "set", "db", "--min-in-sync", "2")
        primary.api.call("PATCH", "/v1/nodes/n2", {"duty": "maintenance"})
        lost.kill()
        wait_until(lambda: not clusters.all_are_alive([primary]), "the end of n2's heartbeat", 60)
        expect("placed manually" in primary.text("node", "forget", "n2", "--yes", status=1), "the needed replica was removed")
        lost_names = [node["name"] for node in primary.api.call("GET", "/v1/nodes")["nodes"] if node["is_lost"]]
        expect(lost_names == ["n2"], f"{lost_names}")


def a_volume_whose_writes_wait_can_be_deleted_once_its_client_has_gone():
    with clusters.cluster(alive=True) as (_, (primary, other, lost)):
        clients = {}
        for name, node in (("near", primary), ("far", other)):
            primary.oxbow("volume", "create", name, "--size", "8M", "--pools", "p0,p2", "--min-in-sync", "2")
            wait_until(lambda name=name: name in other.text("volume", "list"), f"{name} on the other node")
            clients[name] = node.nbd_client(name)
        # This one has all its replicas, but too few of them.
        primary.oxbow("volume", "create", "short", "--size", "8M", "--pools", "p0,p1")
        clients["short"] = primary.nbd_client("short")
        kill_and_await_offline(lost, primary, *clients)
        primary.oxbow("volume", "set", "short", "--replicas", "3", "--min-in-sync", "3")
        for name, client in clients.items():
            client.aio_pwrite(bytes([1]) * 4096, 0)
            says(primary, rf"^{name} is unavailable", "volume", "why", name)
            expect("in use" in primary.text("volume", "delete", name, "--yes", status=1), "it was deleted under a client")
            with socket.socket(fileno=os.dup(client.aio_get_fd())) as connection:
                connection.shutdown(socket.SHUT_RDWR)
            says(primary, f"volume {name} deleted", "volume", "delete", name, "--yes")


if __name__ == "__main__":
    sys.exit(run_tests([writes_go_on_without_the_only_etcd_and_a_replica, writes_wait_for_the_minimum_and_say_so,
                        an_idle_volume_below_its_minimum_grants_no_lease_and_a_scrub_says_why_it_waits,
                        a_node_that_is_declared_lost_is_replaced_at_once_under_a_minimum,
                        forgetting_a_node_in_maintenance_declares_it_lost,
                        a_volume_whose_writes_wait_can_be_deleted_once_its_client_has_gone], sys.argv[1:]))
