#!/usr/bin/python3
"""What real daemons remember of problems, messages and capacity: GET /v1/history/cluster.

tests/cluster/past_test.py [NAME ...]
"""

import datetime
import os
import sys
import time

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
import harness  # noqa: E402
from cluster.notify_test import SECRET, Hook, Server, leader_of  # noqa: E402
from etcd import etcd_running  # noqa: E402
from harness import GIB, MIB, expect, wait_until  # noqa: E402

DAY_S = 86400


def past(node):
    return node.api.call("GET", "/v1/history/cluster")


def problems(node, cause):
    return [problem for problem in past(node)["problems"] if problem["cause"] == cause]


def lasted_s(problem):
    began, ended = (datetime.datetime.fromisoformat(problem[key].replace("Z", "+00:00")) for key in ("began", "ended"))
    return (ended - began).total_seconds()


def a_problem_and_its_messages_outlive_the_leader_and_a_restart():
    with Server(Hook) as web, clusters.cluster(options=("--fail-over", "4"), alive=True) as (_, nodes):
        web.add(nodes[0], "hook")
        dead = leader_of(nodes)
        others = [node for node in nodes if node is not dead]
        wait_until(lambda: past(others[0])["samples"], "the first sample", 60)
        samples = past(others[0])["samples"]
        dead.kill()
        cause = f"node/{dead.name}"
        web.wait(f"problem {cause}")
        wait_until(lambda: all(problems(node, cause) for node in others), "the problem on both nodes")
        expect(problems(others[0], cause)[0]["ended"] is None, past(others[0]))
        dead.start()
        web.wait(f"resolved {cause}")
        wait_until(lambda: all(problem["ended"] for problem in problems(dead, cause)) and len(past(dead)["messages"]) == len(web.got),
                   "the end and every message, on a node that did not note them")
        before = past(dead)
        clusters.kill_all(nodes)
        clusters.start_all(nodes)
        after = past(dead)
        expect(after["samples"] == samples and after["messages"][-len(web.got):] == before["messages"], after)
        expect(problems(dead, cause)[-1]["began"] == next(p for p in before["problems"] if p["cause"] == cause)["began"], after)
        expect(any(dead.name in message["title"] for message in after["messages"]) and SECRET not in str(after), after)


def an_outage_of_the_metastore_is_listed_once_afterwards():
    with Server(Hook) as web, etcd_running(1) as etcd, clusters.joined(etcd) as nodes:
        web.add(nodes[0], "hook", delay="30s")
        wait_until(lambda: all(os.path.exists(f"{node.data_dir}/notifications.json") for node in nodes), "the copies of the channel")
        etcd.members[0].kill()
        killed = time.monotonic()
        web.wait("problem metastore")
        down_s = time.monotonic() - killed
        etcd.members[0].start()
        for node in nodes:
            wait_until(lambda node=node: node.api.call("GET", "/v1/health/cluster")["has_metastore"], "the metastore", 60)
            wait_until(lambda node=node: problems(node, "metastore"), "the outage")
            wait_until(lambda node=node: any("metastore" in m["title"] for m in past(node)["messages"]), "the message about it")
            found = problems(node, "metastore")
            expect(len(found) == 1 and found[0]["times"] == 1 and down_s - 10 < lasted_s(found[0]) < time.monotonic() - killed + 2, found)


def capacity_is_usable_not_raw_and_gives_a_forecast():
    with clusters.cluster(pool_bytes=(GIB,) * 3, alive=True) as (_, nodes):
        nodes[0].oxbow("cluster", "set", "--default-replicas", "3")
        nodes[0].oxbow("volume", "create", "db", "--size", "512M")
        for day in range(1, 4):
            clusters.wait_primary(nodes).qemu_io("db", f"write -P 1 {day * 64 * MIB} {64 * MIB}", "flush")
            clusters.kill_all(nodes)
            for node in nodes:
                node.started_by = ["env", f"LD_PRELOAD={harness.BUILD}/tests/platform/libother_clock.so", f"OXBOW_CLOCK_S={day * DAY_S}"]
            clusters.start_all(nodes)
            wait_until(lambda: (now := past(nodes[0]))["samples"] and now["forecast"]["time_s"] - now["samples"][-1]["time_s"] < 3600,
                       "that day's sample", 60)
        last, forecast = past(nodes[0])["samples"][-1], past(nodes[0])["forecast"]
        expect(last["replicas"] == 3 and 0.8 * GIB < last["total_bytes"] < GIB, last)
        expect(abs(forecast["growth_bytes_per_day"] - 64 * MIB) < 8 * MIB and forecast["window_s"] > DAY_S, forecast)
        expect(abs(forecast["full_in_s"] / DAY_S - last["free_bytes"] / (64 * MIB)) < 2, forecast)


TESTS = [
    a_problem_and_its_messages_outlive_the_leader_and_a_restart,
    an_outage_of_the_metastore_is_listed_once_afterwards,
    capacity_is_usable_not_raw_and_gives_a_forecast,
]

if __name__ == "__main__":
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
