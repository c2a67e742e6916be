#!/usr/bin/python3
"""Commands that change one record through different nodes at the same moment all succeed, and none undoes another.

    tests/cluster/conflict_test.py [NAME ...]
"""
import concurrent.futures
import os
import sys
import threading

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
import harness  # noqa: E402
from harness import MIB, wait_until  # noqa: E402

ROUNDS = 4
MOVES = 12
SNAPSHOTS = 300


def together(nodes, *calls):
    """One call through each node. A refusal raises."""
    with concurrent.futures.ThreadPoolExecutor(len(calls)) as pool:
        for future in [pool.submit(node.api.call, *call) for node, call in zip(nodes, calls)]:
            future.result()


def settles(node, path, pick, wanted):
    wait_until(lambda: pick(node.api.call("GET", path)) == wanted, f"{wanted} in {path}", every_s=0.05)


def concurrent_changes_of_one_record_all_take_effect():
    with clusters.cluster(pool_bytes=(32 * MIB,) * 3) as (_, nodes):
        nodes[0].oxbow("volume", "create", "db", "--size", "1M", "--replicas", "3")
        for node in nodes:
            clusters.wait_known(node)
        for i in range(1, ROUNDS + 1):
            path = "/v1/pool-records/p0"
            together(nodes, ("PATCH", path, {"tags": f"t{i}"}), ("DELETE", f"{path}/errors"), ("DELETE", f"{path}/errors"))
            settles(nodes[0], "/v1/pool-records", lambda a: [p["tags"] for p in a["pools"] if p["name"] == "p0"], [f"t{i}"])

            path = "/v1/cluster/settings"
            settings = {"scrub_interval_s": 1000 * i, "scrub_bytes_per_s": i * MIB, "rebuilds_max": i}
            together(nodes, *(("PATCH", path, {key: value, "default_replicas": 2}) for key, value in settings.items()))
            settles(nodes[0], path, lambda a, keys=settings: {key: a[key] for key in keys}, settings)

            wish = {"spread": ("node", "pool")[i % 2], "locality": ("none", "best-effort")[i % 2]}
            together(nodes, *(("PATCH", "/v1/volumes/db/wish", {key: value}) for key, value in wish.items()))
            settles(nodes[0], "/v1/volumes/db", lambda a, keys=wish: {key: a["mirror"]["wish"][key] for key in keys}, wish)

            together(nodes, *(("PATCH", "/v1/volumes/db/labels", {"labels": {f"k{i}-{n}": "v"}}) for n in range(3)))
            settles(nodes[0], "/v1/volumes/db", lambda a: len(a["labels"]), 3 * i)

            together(nodes, *[("PATCH", "/v1/nodes/n2", {"duty": ("serves", "cordoned")[i % 2]})] * 3)

            together(nodes, *(("PUT", f"/v1/volumes/db/hosts/nqn.2026-01.example:{i}-{n}", {"name_only": True}) for n in range(3)))
            settles(nodes[0], "/v1/volumes/db/hosts", lambda a: len(a["hosts"]), 3 * i)

            together(nodes, *[("POST", "/v1/volumes", {"name": f"v{i}", "id": harness.new_id(), "size_bytes": MIB, "replicas": 2})] * 3)


def a_forwarded_call_follows_a_primary_that_moves_meanwhile():
    with clusters.cluster(pool_bytes=(32 * MIB,) * 3) as (_, nodes), concurrent.futures.ThreadPoolExecutor(len(nodes)) as pool:
        nodes[0].oxbow("volume", "create", "db", "--size", "1M", "--replicas", "3")
        for node in nodes:
            clusters.wait_known(node)
        clusters.wait_healthy(nodes[0])
        done, calls = threading.Event(), [0] * len(nodes)

        def ask(index):
            while not done.is_set():
                nodes[index].api.call("GET", "/v1/volumes/db/extents?length_bytes=0")
                calls[index] += 1
        askers = [pool.submit(ask, index) for index in range(len(nodes))]
        try:
            for move in range(1, MOVES + 1):
                node = nodes[move % len(nodes)]
                node.api.call("POST", "/v1/volumes/db/move", {"node": node.name})
                before = list(calls)
                wait_until(lambda before=before: all(now > then + 1 for now, then in zip(calls, before)) or any(a.done() for a in askers),
                           "answers from every node")
        finally:
            done.set()
        for asker in askers:
            asker.result()


def beside_snapshots(node, *call):
    """Snapshots of db come and go on a data reactor, so a call that looks at the volume twice may see two states. A refusal raises."""
    done = threading.Event()

    def repeat():
        while not done.is_set():
            node.api.call(*call)

    with concurrent.futures.ThreadPoolExecutor(3) as pool:
        repeaters = [pool.submit(repeat) for _ in range(3)]
        try:
            for _ in range(SNAPSHOTS):
                node.api.snapshot_create("db", "s")
                node.api.call("DELETE", "/v1/snapshots/db@s")
        finally:
            done.set()
        for repeater in repeaters:
            repeater.result()


def a_creation_succeeds_although_the_volume_pauses_for_snapshots():
    with clusters.cluster(pool_bytes=(32 * MIB,) * 3) as (_, nodes):
        creation = ("POST", "/v1/volumes", {"name": "db", "id": harness.new_id(), "size_bytes": MIB, "copies": "p0,p1,p2"})
        nodes[0].api.call(*creation)
        beside_snapshots(nodes[0], *creation)


def a_local_volume_is_scrubbed_while_it_gains_snapshots():
    with clusters.cluster(pool_bytes=(32 * MIB,) * 3) as (_, (node, *_)):
        node.api.volume_create("db", MIB, pool=node.pool)
        beside_snapshots(node, "POST", "/v1/volumes/db/scrub")


TESTS = [concurrent_changes_of_one_record_all_take_effect, a_forwarded_call_follows_a_primary_that_moves_meanwhile,
         a_creation_succeeds_although_the_volume_pauses_for_snapshots, a_local_volume_is_scrubbed_while_it_gains_snapshots]

if __name__ == "__main__":
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
