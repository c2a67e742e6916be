#!/usr/bin/python3
"""Three daemons: every volume has one health, the same on every surface of every node, whoever is killed, frozen or damaged.

    tests/cluster/health_test.py [NAME ...]
"""
import contextlib
import datetime
import json
import os
import re
import shlex
import sys
import uuid

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
from api import api_test  # noqa: E402
from daemon import catalogue_test  # noqa: E402
from etcd import etcd_running  # noqa: E402
import harness  # noqa: E402
from harness import MIB, Gone, Refused, expect, wait_until  # noqa: E402

CLOCK = r"(\d{4}-\d\d-\d\d )?\d\d:\d\d:\d\d [-+\w]+"
# Heartbeats outlast a test, so nothing here is true only because one ended; and Oxbow repairs nothing until it is told to.
PATIENT = ("--fail-over", "600", "--copy-grace", "0.5", "--copy-timeout", "2")


@contextlib.contextmanager
def cluster(options=PATIENT, pool_bytes=256 * MIB):
    with clusters.cluster(pool_bytes=(pool_bytes,) * 3, alive=True, options=options) as (_, nodes):
        yield nodes


def run(node, command, status=0):
    return node.cli(*shlex.split(command.removeprefix("oxbow ")), status=status)


def says(text, *patterns):
    for pattern in patterns:
        expect(re.search(pattern, text, re.M), f"{pattern!r} is not in:\n{text}")


def listed(node):
    with contextlib.suppress(Gone, Refused):
        return {v["name"]: v for v in node.api.call("GET", "/v1/volumes?all=true")["volumes"]}
    return {}


def wait_health(nodes, name, health):
    for node in nodes:
        wait_until(lambda n=node: listed(n).get(name, {}).get("health") == health, f"{name} {health} on {node.name}", 60, 0.05)


def expect_everywhere(nodes, name, health):
    """On each surface of each node. Returns what `volume why` prints on the last one."""
    wait_health(nodes, name, health)
    for node in nodes:
        api = api_test.Checker(node.api)
        volume = api.call("GET", f"/v1/volumes/{name}?all=true")
        found = {volume["health"], api.call("GET", f"/v1/volumes/{name}/why?all=true")["volume"]["health"]}
        if volume["mirror"]:
            found |= {api.call("GET", f"/v1/volumes/{name}")["health"]}
            found |= {v["health"] for v in api.call("GET", "/v1/volumes")["volumes"] if v["name"] == name}
        metric = rf'^oxbow_volume_health{{volume="(?:\w+/)?{name}",.*health="(\w+)"}} 1$'
        found |= set(re.findall(metric, run(node, "metrics").stdout, re.M) or ["no metric"])
        expect(found == {health}, f"{node.name}: {name} is {found}, not {health}")
        expect(api.call("GET", "/v1/health/cluster")["volume_counts"][health] > 0, f"{node.name} counts no {health} volume")
        says(run(node, "volume list").stdout, rf"^{name} .* {health} ")
        says(run(node, f"volume show {name}").stdout, rf"^Health +{health}: ")
        says(run(node, "top --count 1 --interval 0.1").stdout, rf"^(\w+/)?{name} .* {health}( \d+%)?$")
        status = run(node, "status", None).stdout
        says(status, rf"^volumes: .*\d {health}" if health == "healthy" else rf"^volume (\w+/)?{name} is {health}: ")
        why = run(node, f"volume why {name}").stdout
        says(why, rf"\A(The health of )?{name} is {health}: ")
    return why


def advised(why):
    return re.search(r": (oxbow .*)$", why, re.M)[1]


def healths(node, what):
    return {one["name"]: one["health"] for one in api_test.Checker(node.api).call("GET", f"/v1/{what}")[what.partition("?")[0]]}


def wait_in_inventory(node, name):
    wait_until(lambda: "local volume" in run(node, f"volume delete {name} --yes", 1).stderr, f"{name} in the metastore")


# ---- the tests -------------------------------------------------------------------------------------------------------


def a_volume_degrades_is_rebuilt_by_the_advised_command_and_heals():
    with cluster() as nodes:
        run(nodes[0], "volume create db --size 32M --pools p0,p2")
        run(nodes[0], "volume set db --replicas 2")
        nodes[0].qemu_io("db", "write 0 32M")
        expect_everywhere(nodes, "db", "healthy")
        expect(not run(nodes[1], "-q status --check").stdout, "-q prints something")
        nodes[2].kill()
        why = expect_everywhere(nodes[:2], "db", "degraded")
        says(why, r"\Adb is degraded: 1 of 2 replicas is in sync\. Reads and writes are being served\.$",
             rf"^  n2/p2  offline since {CLOCK} \(node unreachable\)$", rf"^Oxbow will rebuild on n1/p1 at {CLOCK} unless n2 returns\.$")
        run(nodes[0], "status")
        says(run(nodes[0], "status --check", 1).stdout, rf"^node n2 is unreachable since {CLOCK}$", r"^p2 +n2 +unavailable ")
        expect(healths(nodes[1], "nodes") == {"n0": "healthy", "n1": "healthy", "n2": "unavailable"}, "the health of the nodes")
        expect([p["name"] for p in nodes[1].oxbow("node", "pools")["pools"] if not p["is_open"]] == ["p2"], "a dead node's pool is open")
        run(nodes[0], "job throttle 64K")
        run(nodes[1], advised(why) + " --yes")
        wait_health(nodes[:2], "db", "rebuilding")
        nodes[2].start()
        says(expect_everywhere(nodes, "db", "rebuilding"), r"^  n1/p1  rebuilding \(\d+%\)")
        says(run(nodes[2], "volume list").stdout, r"^db .* rebuilding +1/2 \(\d+%\) +n0 ")
        run(nodes[2], "status --check")
        run(nodes[0], "job throttle none")
        wait_health(nodes, "db", "healthy")
        events = [e for node in nodes for e in node.api.call("GET", "/v1/events?limit=10000")["events"]]
        chatter = [e for e in events if ":node:" in e.get("subsystem", "")]
        expect(not [e for e in chatter if e["level"] == "info"], f"questions about health fill the event log: {chatter[:2]}")


def without_a_spare_pool_the_advice_is_a_lower_replica_count():
    with cluster() as nodes:
        run(nodes[0], "volume create db --size 8M --replicas 3")
        nodes[1].kill()
        wait_health(nodes[::2], "db", "degraded")
        why = run(nodes[2], "volume why db").stdout
        expect("will rebuild" not in why, why)
        run(nodes[2], advised(why))
        wait_health(nodes[::2], "db", "healthy")
        run(nodes[0], "status --check", 1)  # the node is still down


def a_killed_primary_is_seen_at_once_and_the_fail_over_is_announced():
    with cluster() as nodes:
        run(nodes[0], "volume create db --size 8M --replicas 3")
        run(nodes[0], "volume create solo --size 8M --pool p0")
        for node in nodes[1:]:
            wait_in_inventory(node, "solo")
        wait_health(nodes, "db", "healthy")
        nodes[0].kill()
        expect({v["health"] for v in listed(nodes[1]).values()} == {"unavailable"}, "a dead node's volumes, at the first look")
        why = expect_everywhere(nodes[1:], "solo", "unavailable")
        says(why, rf"\Asolo is unavailable: its node, n0, is unreachable \(since {CLOCK}\)\.$")
        says(run(nodes[1], "volume list").stdout, r"^solo +8 MiB +- +unavailable +0/1 \(local\) +n0 +-$")
        says(run(nodes[1], "volume delete p0/solo --yes", 1).stderr, "n0, is unreachable")
        why = expect_everywhere(nodes[1:], "db", "unavailable")
        says(why, rf"\Adb is unavailable: its primary, n0, is unreachable \(since {CLOCK}\)\.$",
             rf"^Oxbow will fail over to n[12] at {CLOCK} unless n0 returns\.$")
        run(nodes[1], advised(why))
        wait_health(nodes[1:], "db", "degraded")
        nodes[0].start()
        for name in ("db", "solo"):
            wait_health(nodes, name, "healthy")


def a_volume_without_a_replica_left_is_named_and_the_advice_leads_out():
    with cluster(options=("--fail-over", "4")) as nodes:
        left = nodes[2]
        run(nodes[0], "volume create solo --size 8M --pool p0")
        wait_in_inventory(left, "solo")
        nodes[0].kill()
        says(left.text("status"), "'oxbow volume why p0/solo' says")
        nodes[0].start()
        run(nodes[1], "volume create db --size 8M --pools p0,p1")
        run(nodes[1], "snapshot create db mon")
        says(run(left, "volume delete db@mon --yes", 1).stderr, "names a snapshot, not a volume")
        wait_health(nodes, "db", "healthy")
        nodes[0].kill()
        nodes[1].kill()
        way_out = "gone for good, move the volume to a running node, delete it"
        wait_until(lambda: not any(n["is_alive"] for n in left.api.call("GET", "/v1/nodes")["nodes"] if n["name"] != left.name),
                   "the end of their heartbeats", 60)
        says(expect_everywhere([left], "db", "unavailable"), way_out)
        says(run(left, "node forget n0 --yes", 1).stderr, "volume db has a replica there, and is unavailable")
        run(left, "volume move db --to n2")
        wait_until(lambda: way_out in run(left, "volume why db").stdout, "that advice from the new primary")
        run(left, "volume delete db --yes")
        wait_until(lambda: "db" not in listed(left), "the deletion")
        for name in ("n0", "n1"):
            run(left, f"node forget {name} --yes")


def a_frozen_primary_is_unavailable_and_does_not_hold_up_the_answer():
    with cluster() as nodes:
        run(nodes[0], "volume create db --size 8M --replicas 3")
        wait_health(nodes, "db", "healthy")
        with nodes[0].frozen():
            expect(listed(nodes[1])["db"]["health"] == "unavailable", "a frozen primary, at the first look")
            expect_everywhere(nodes[1:2], "db", "unavailable")
        wait_health(nodes, "db", "healthy")


def a_missing_pool_is_named_from_every_node():
    with cluster() as nodes:
        run(nodes[0], "volume create db --size 8M --pools p0,p1")
        run(nodes[1], "volume create solo --size 8M --pool p1")
        wait_in_inventory(nodes[0], "solo")
        nodes[1].kill()
        os.unlink(nodes[1].pool_path)
        nodes[1].process = nodes[1].spawn()
        wait_until(lambda: healths(nodes[2], "nodes")["n1"] == "degraded", "n1 without its pool")
        why = expect_everywhere(nodes, "solo", "unavailable")
        says(why, "its pool, p1 on n1, is not open")
        says(run(nodes[2], advised(why)).stdout, r"^Health +unavailable$", "no disk")
        why = expect_everywhere(nodes[1:], "db", "degraded")
        says(why, rf"^  n1/p1  offline since {CLOCK} \(pool not open\)$")
        expect(healths(nodes[0], "pools?all=true") == {"p0": "healthy", "p1": "unavailable", "p2": "healthy"}, "the health of the pools")
        run(nodes[2], advised(why) + " --yes")
        wait_health(nodes, "db", "healthy")


def volumes_lost_to_damaged_metadata_are_faulted():
    with cluster() as nodes:
        hurt = nodes[1]
        contents = catalogue_test.many_small_volumes(hurt, 20, 16384)
        for name in contents:
            wait_in_inventory(nodes[0], name)
        pool_id = uuid.UUID(hurt.api.pools()[0]["id"])
        hurt.kill()
        pages = [p for p in catalogue_test.newest_pages(hurt.pool_path, pool_id) if p.kind == "CATALOG" and p.level == 0]
        page = max(pages, key=lambda p: sum(name.encode() in p.payload for name in contents))
        with open(hurt.pool_path, "r+b") as file:
            file.seek(page.address * catalogue_test.PAGE_BYTES + catalogue_test.HEADER.size + 100)
            file.write(bytes([page.payload[100] ^ 0x40]))
        lost = catalogue_test.start_damaged(hurt, contents, page)
        expect_everywhere(nodes, min(lost), "faulted")
        for node in nodes:
            expect({name for name, v in listed(node).items() if v["health"] == "faulted"} == lost, f"{node.name}: lost are {lost}")
            expect(healths(node, "pools?all=true")["p1"] == "faulted", "the damaged pool")
            says(run(node, f"volume export {min(lost)} {hurt.pool_path}.raw", 1).stderr,
                 f'volume "{min(lost)}" cannot be opened: it is in the lost part of the volume catalog of pool "p1"')


def a_replica_in_the_lost_part_of_a_catalog_is_not_called_offline():
    with cluster() as nodes:
        hurt = nodes[1]
        run(nodes[0], "volume create db --size 1M --copies p1")
        catalogue_test.many_small_volumes(hurt, 20, 4096)
        pool_id = uuid.UUID(hurt.api.pools()[0]["id"])
        hurt.kill()
        page = next(p for p in catalogue_test.newest_pages(hurt.pool_path, pool_id) if p.kind == "CATALOG" and p.level == 0
                    and uuid.UUID(listed(nodes[0])["db"]["id"]).bytes in p.payload)
        with open(hurt.pool_path, "r+b") as file:
            file.seek(page.address * catalogue_test.PAGE_BYTES + catalogue_test.HEADER.size + 100)
            file.write(bytes([page.payload[100] ^ 0x40]))
        hurt.start()
        wait_health(nodes, "db", "faulted")
        why = expect_everywhere(nodes, "db", "faulted")
        says(why, "n1/p1 cannot be opened: part of that pool's volume catalog is lost")
        expect(advised(why) == "oxbow pool check n1/p1" and "Bring" not in why, why)
        said = run(nodes[0], f"volume export db {hurt.pool_path}.raw", 1).stderr
        expect("volume catalog is lost" in said and "bring" not in said, said)


def without_the_metastore_health_comes_from_the_nodes_and_is_unknown_when_none_responds():
    with etcd_running(1) as etcd:
        with cluster((*etcd.daemon_options, "--fail-over", "4")) as nodes:
            run(nodes[0], "volume create db --size 8M --replicas 3")
            wait_health(nodes, "db", "healthy")
            etcd.members[0].kill()
            wait_until(lambda: set(healths(nodes[1], "nodes").values()) == {"degraded"}, "loss of the metastore on all nodes", 60, 0.1)
            expect_everywhere(nodes[1:2], "db", "healthy")
            says(run(nodes[1], "status --check", 1).stdout, "the metastore is unreachable")
            nodes[0].kill()
            why = expect_everywhere(nodes[1:2], "db", "unavailable")
            expect(advised(why) == "oxbow cluster status" and "will fail over" not in why, why)
            nodes[2].kill()
            expect_everywhere(nodes[1:2], "db", "unknown")


def scripts_reach_no_further_than_before():
    with cluster() as nodes:
        here, there = nodes[:2]
        for name in ("one", "two"):
            run(there, f"volume create {name} --size 8M --pool p1")
        two = listed(here)["two"]["id"]
        wait_in_inventory(here, "two")
        expect(not here.api.volumes() and not here.oxbow("volume", "list")["volumes"], "JSON")
        expect(not here.oxbow("status")["volumes"]["volumes"], "status as JSON")
        expect(run(here, "-q volume list").stdout == "" and run(here, "-q pool list").stdout == "p0\n", "-q")
        expect(not json.loads(run(here, "-o json top --count 1 --interval 0.1").stdout)["volumes"], "top")
        expect(sorted(run(here, "-q volume list --all").stdout.split()) == ["one", "two"], "-q --all")
        expect(len(here.oxbow("pool", "list", "--all")["pools"]) == 3 and len(here.oxbow("pool", "list")["pools"]) == 1, "pools")
        says(run(here, "volume list --pool p1").stdout, "^one ")
        expect("one" not in run(here, "volume list --pool p2").stdout, "another pool's volume")
        run(here, "-q volume show one", 1)
        for method, target in (("GET", "one"), ("GET", "one/why"), ("DELETE", "p1%2Fone"), ("DELETE", "one?all=true")):
            expect(harness.refusal(here.api.call, method, f"/v1/volumes/{target}").error == "NOENT", f"{method} {target}")
        here.api.call("DELETE", f"/v1/volumes/{two}")  # not on this node, so deleted already
        run(here, "snapshot create p1/one s")
        for command in ("volume delete one --yes", "volume revert one@s --yes", "snapshot delete one@s", "volume rename one other"):
            run(here, command, 1)
        says(run(here, "volume delete one --yes", 1).stderr, "call it p1/one")
        expect(sorted(v["name"] for v in there.api.volumes()) == ["one", "two"], "a bare name or an old route reached another node")

        run(here, "volume revert p1/one@s --yes")
        run(here, "snapshot delete p1/one@s")
        expect(not there.oxbow("snapshot", "list")["snapshots"], "the snapshot is still there")
        run(here, f"volume delete {two} --yes")
        # A pool of the same name on this node: POOL/NAME keeps meaning that one.
        run(nodes[2], f"pool create {nodes[2].directory}/second --name p1 --size 64M")
        run(nodes[2], "volume delete p1/one --yes", 1)
        run(here, "volume delete p1/one --yes")
        expect(not there.api.volumes(), "id and POOL/NAME did not reach the other node")
        wait_until(lambda: "local volume" not in run(here, "volume delete one --yes", 1).stderr, "removal from the metastore")


def creating_says_what_is_not_replicated_and_warns_of_a_name_in_use():
    with cluster() as nodes:
        run(nodes[0], "cluster set --default-replicas 0")
        wait_until(lambda: not any(node.oxbow("cluster", "settings")["automatic_replicas"] for node in nodes), "the setting on every node")
        done = run(nodes[0], "volume create data --size 8M")
        expect("not replicated" in done.stderr and "replicated" not in done.stdout and "warning" not in done.stderr, f"{done}")
        done = run(nodes[1], "-o json volume create data --size 8M")
        expect(not done.stderr and "n0" in json.loads(done.stdout)["warnings"][0], f"{done}")
        says(run(nodes[2], "volume show data", 1).stderr, "ambiguous")
        says(run(nodes[2], "volume list").stdout, "^p0/data .* n0 ", "^p1/data .* n1 ")
        says(run(nodes[2], "volume create data --size 8M").stderr, "^warning: node n0 ", "^warning: node n1 ")
        done = run(nodes[2], "-q volume create quiet --size 8M")
        expect(not done.stdout + done.stderr, f"{done}")
        run(nodes[1], advised(run(nodes[0], "volume create later --size 8M").stderr))
        wait_until(lambda: listed(nodes[2])["later"]["status"]["in_sync"] == 3, "a replica on each node")

        run(nodes[0], "cluster set --default-replicas 8", 1)
        says(run(nodes[0], "cluster set --default-replicas 4").stderr, "^warning: ")
        run(nodes[0], "cluster set --default-replicas 3")
        wait_until(lambda: nodes[1].oxbow("cluster", "settings")["default_replicas"] == 3, "the setting on another node")
        expect("not replicated" not in run(nodes[1], "volume create db --size 8M").stderr, "a remark on a replicated volume")
        run(nodes[1], "volume create a --size 8M --replicas 0")
        run(nodes[1], "volume create b --size 8M --pool p1")
        wanted = {name: v["status"]["wanted"] for name, v in listed(nodes[1]).items()}
        expect((wanted["db"], wanted["a"], wanted["b"]) == (3, 1, 1), f"{wanted}")


def what_another_node_has_is_located_and_listed():
    with cluster() as nodes:
        here = nodes[0]
        run(here, "volume create db --size 8M --replicas 3")
        run(nodes[1], "volume create solo --size 8M --pool p1")
        run(nodes[1], "snapshot create solo s")
        wait_in_inventory(here, "solo")
        says(run(here, "volume clone db new", 1).stderr, "is a volume, not a snapshot", "VOLUME@SNAPSHOT")
        for pool in ("p1", "n1/p1"):
            says(run(here, f"volume create new --size 8M --pool {pool}", 1).stderr, "is on node n1", "run this command on n1")
        run(here, "volume create new --size 8M --pool n0/p0")
        for command in ("volume grow solo --size 16M", "volume set solo --replicas 2", "snapshot create solo t", "snapshot delete solo@s"):
            says(run(here, command, 1).stderr, "solo is a local volume of node n1", "call it p1/solo")
        says(run(here, "volume grow p1/solo --size 4M", 1).stderr, '"solo" is 8 MiB')
        says(run(here, "snapshot list").stdout, "^s +p1/solo ")
        expect(not here.oxbow("snapshot", "list")["snapshots"] and not run(here, "-q snapshot list").stdout, "scripts see further")
        expect([s["name"] for s in here.oxbow("snapshot", "list", "--all")["snapshots"]] == ["s"], "--all")
        says(run(here, "status").stdout, "^n1 +healthy +allowed ")
        says(run(nodes[2], "top --count 1 --interval 0.1").stdout, "^db .* 3/3 ")
        says(run(here, "cluster status").stdout, "^3 nodes ")
        run(here, advised(run(here, "replica list solo", 1).stderr))

        run(here, "volume limit db --iops 500")
        done = run(here, "volume limit db --bandwidth 10M")
        says(done.stdout + done.stderr, "limited to 10 MiB/s$", "^warning: .* 500 IOPS")
        expect(not run(here, "volume limit db --bandwidth 20M").stderr, "a warning though no limit was dropped")
        says(run(here, "snapshot rollback db@s", 2).stderr, "oxbow volume revert")
        says(run(here, "pool rm p0", 2).stderr, "oxbow pool export")
        run(here, "volume scale db --replicas 2")
        wait_until(lambda: len(listed(here)["db"]["status"]["replicas"]) == 2, "two replicas")
        says(run(here, "replica list db").stdout, r"\bp0\b")
        events = run(here, "events").stdout
        says(events, " volume=db", " pool=n./p")
        expect(not re.search(rf"error=OK|replica_set\.sealed|{listed(here)['db']['id']}", events), events)
        says(run(here, "events --all").stdout, "error=OK")


def a_stuck_drain_and_a_dead_disk_come_with_their_commands():
    with cluster() as nodes:
        run(nodes[0], "volume create db --size 8M --replicas 3")
        run(nodes[0], "node drain n1")
        why = wait_until(lambda: "drained" in (said := run(nodes[0], "volume why db").stdout) and said, "word of the drain")
        says(why, "its replica on n1, which is being drained: .* 1 is on a draining node", "^Add a node")
        run(nodes[0], advised(why))
        wait_until(lambda: run(nodes[0], "status --check", None).returncode == 0, "the end of the drain")

        nodes[1].kill()
        os.unlink(nodes[1].pool_path)
        nodes[1].process = nodes[1].spawn()
        why = wait_until(lambda: "new disk" in (said := run(nodes[0], "volume why db").stdout) and said, "word of the disk")
        wait_until(lambda: "'oxbow pool replace p1 PATH'" in run(nodes[1], "status", None).stdout, "the command in the status")
        said = run(nodes[1], advised(why).replace("PATH", f"{nodes[1].directory}/new --size 256M")).stdout
        says(said, "p1 is replaced by p1-r2")
        wait_health(nodes, "db", "healthy")


def a_second_outage_has_its_own_time():
    def n2():
        return next(n for n in nodes[0].api.nodes() if n["name"] == "n2")

    def has_heartbeat():  # asks no other node, so n0 does not hear from n2 itself
        return nodes[0].api.call("PATCH", "/v1/nodes/n2", {"duty": "serves"})["is_alive"]

    with cluster(("--fail-over", "4")) as nodes:
        nodes[2].kill()
        wait_until(lambda: not has_heartbeat(), "the end of the heartbeat", every_s=0.1)
        first = n2()["unreachable_since"]
        restarted = datetime.datetime.now(datetime.timezone.utc)
        nodes[2].start()
        wait_until(has_heartbeat, "a new heartbeat", every_s=0.1)
        nodes[2].kill()
        second = n2()["unreachable_since"]
        expect(datetime.datetime.fromisoformat(first) < restarted < datetime.datetime.fromisoformat(second), f"{first}, then {second}")


def a_scrape_asks_other_nodes_only_about_their_volumes_with_a_problem():
    with cluster() as (asker, primary, third):
        def described():
            return int(re.search(r"^oxbow_health_reported_volumes_total (\d+)", run(primary, "metrics").stdout, re.M)[1])

        def scrape():
            before = described()
            found = re.findall(r'^oxbow_volume_health{volume="([^"]+)".*health="(\w+)"', run(asker, "metrics").stdout, re.M)
            return dict(found), described() - before

        run(primary, "volume create db --size 8M --pools p1,p2")
        run(primary, "volume create logs --size 8M --pools p1,p0")
        run(primary, "volume create solo --size 8M --pool p1")
        well = {"db": "healthy", "logs": "healthy", "p1/solo": "healthy"}
        wait_until(lambda: scrape() == (well, 0), "scrape for which no volume is described")
        third.kill()
        primary.qemu_io("db", "write 0 4k")
        wait_until(lambda: scrape() == ({**well, "db": "degraded"}, 1), "scrape for which only the degraded volume is described")


TESTS = [
    a_scrape_asks_other_nodes_only_about_their_volumes_with_a_problem,
    what_another_node_has_is_located_and_listed,
    a_stuck_drain_and_a_dead_disk_come_with_their_commands,
    a_second_outage_has_its_own_time,
    a_volume_degrades_is_rebuilt_by_the_advised_command_and_heals,
    without_a_spare_pool_the_advice_is_a_lower_replica_count,
    a_killed_primary_is_seen_at_once_and_the_fail_over_is_announced,
    a_volume_without_a_replica_left_is_named_and_the_advice_leads_out,
    a_frozen_primary_is_unavailable_and_does_not_hold_up_the_answer,
    a_missing_pool_is_named_from_every_node,
    volumes_lost_to_damaged_metadata_are_faulted,
    a_replica_in_the_lost_part_of_a_catalog_is_not_called_offline,
    without_the_metastore_health_comes_from_the_nodes_and_is_unknown_when_none_responds,
    scripts_reach_no_further_than_before,
    creating_says_what_is_not_replicated_and_warns_of_a_name_in_use,
]

if __name__ == "__main__":
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
