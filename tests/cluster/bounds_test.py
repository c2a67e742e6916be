#!/usr/bin/python3
"""Real daemons at their limits: they refuse or delay, say which limit it is, and keep replicating.

    tests/cluster/bounds_test.py [NAME ...]      only the tests whose names contain NAME
"""
import concurrent.futures
import contextlib
import os
import re
import subprocess
import sys
from typing import Iterator

import nbd

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
import harness  # noqa: E402
from clusters import cluster, volume_make, wait_healthy  # noqa: E402
from harness import MIB, expect, wait_until  # noqa: E402
from outputs import Outputs  # noqa: E402

BENCH = os.path.join(harness.BUILD, "cmd", "oxbow-bench")


def small_node(directory, index):
    """The first node has 160 descriptors: 96 connections, of which NVMe hosts may have 48 and NBD clients 12."""
    return clusters.open_node(directory, index, started_by=["prlimit", "--nofile=160"] if index == 0 else [])


def resource(node, metric, name):
    text = node.api.call("GET", "/metrics")["text"]
    return float(re.search(rf'^oxbow_resource_{metric}{{resource="{name}"}} (\S+)$', text, re.M)[1])


def status_of(node):
    return node.cli("status", status=None).stdout


def expect_named(nodes, limit):
    for node in nodes[:2]:
        line = f"node {nodes[0].name} refuses new connections: it has reached its limit on {limit}\n"
        wait_until(lambda node=node, line=line: line in status_of(node), f"the limit in the status of {node.name}", every_s=0.1)


@contextlib.contextmanager
def bench(node, *options) -> Iterator[subprocess.Popen]:
    with subprocess.Popen([BENCH, "--socket", node.socket, "--volume", "db", "--time", "600", *options],
                          stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as process:
        try:
            yield process
        finally:
            process.kill()


def hosts_that_take_all_their_connections_leave_replication_and_the_api_working():
    with cluster(small_node) as (_, nodes), contextlib.ExitStack() as hosts:
        volume_make(nodes[0])
        wait_healthy(nodes[0])
        nodes[0].oxbow("volume", "limit", "db", "--iops", "100")
        nodes[0].oxbow("volume", "set", "db", "--writers", "many")
        expect(resource(nodes[0], "limit", "nvme_connections") == 48, "the limit was not fitted to the descriptors")
        for used in (17, 22, 27, 32, 37, 42, 47):  # after the first, each gets four I/O queues
            hosts.enter_context(bench(nodes[0], "--queues", "16", "--depth", "1"))
            wait_until(lambda used=used: resource(nodes[0], "used", "nvme_connections") == used, f"{used} connections", every_s=0.05)
        hosts.enter_context(bench(nodes[0], "--queues", "16", "--depth", "1"))
        wait_until(lambda: resource(nodes[0], "limit_hits_total", "nvme_connections"), "refusal", every_s=0.05)
        expect_named(nodes, "nvme_connections")
        volume_make(nodes[1], name="other")
        wait_healthy(nodes[1], name="other")
        hosts.close()
        wait_until(lambda: "refuses" not in status_of(nodes[0]), "status without the limit", every_s=0.1)


def add_pools(nodes, count):
    """So many more on each node but the first: p1-0, p1-1 ..."""
    for node in nodes[1:]:
        for i in range(count):
            name = f"{node.pool}-{i}"
            node.api.call("POST", "/v1/pools", {"name": name, "path": os.path.join(node.directory, name), "size_bytes": 64 * MIB})
    total = len(nodes) + count * len(nodes[1:])
    wait_until(lambda: all(clusters.pools_known(node) == total for node in nodes), "the pools on every node")


def a_node_with_more_replicas_than_connections_starts_and_names_the_limit():
    with cluster() as (_, nodes):
        add_pools(nodes, 12)
        for i in range(12):  # four connections each, because no two share a remote pool
            volume_make(nodes[0], f"p0,p1-{i},p2-{i}", name=f"v{i}", size_bytes=4 * MIB)
        nodes[0].kill()
        usual, nodes[0].started_by = nodes[0].started_by, ["prlimit", "--nofile=106"]
        nodes[0].process = nodes[0].spawn()
        line = "it has reached its limit on connections\n"
        for node in nodes:
            wait_until(lambda node=node: line in status_of(node), f"the limit in the status of {node.name}", 60, every_s=0.1)
        expect(resource(nodes[0], "used", "connections") <= 42, "more connections than the limit")
        nodes[0].kill()
        nodes[0].started_by = usual
        nodes[0].start()
        for name in (f"v{i}" for i in range(12)):  # one that has lacked its connections for 5 s has gone to another node
            wait_until(lambda name=name: any(clusters.is_healthy(node, name) for node in nodes), f"a healthy {name}", 60, 0.05)


def expect_refusal(node, words, *arguments):
    done = node.oxbow(*arguments, check=False)
    expect(done.returncode != 0 and words in done.stdout + done.stderr, f"oxbow {' '.join(arguments)}: {done.stdout}{done.stderr}")


def replicas_in_few_pools_need_few_connections():
    with cluster(small_node) as (_, nodes):
        for i in range(60):
            volume_make(nodes[0], name=f"v{i}", size_bytes=MIB)
        for i in range(60):
            wait_healthy(nodes[0], name=f"v{i}")
        wait_until(lambda: resource(nodes[0], "used", "connections") == 4, "two connections to each other node", every_s=0.05)


def a_node_at_its_limit_on_replicas_gets_no_more_and_the_refusal_names_the_limit():
    with cluster(small_node) as (_, nodes):
        add_pools(nodes, 17)  # connections to all of them would be more than three quarters of 96
        expect(resource(nodes[0], "limit", "replicas") == 36, "the limit was not fitted to the descriptors")
        for i in range(18):
            volume_make(nodes[0], name=f"v{i}", size_bytes=4 * MIB)
        wait_until(lambda: all(len(node.api.volumes()) == 18 for node in nodes), "the volumes on every node")
        expect(resource(nodes[0], "used", "replicas") == 36, "the replicas are miscounted")
        limit = "node n0 has reached its limit on replicas"
        expect_refusal(nodes[0], limit, "volume", "create", "more", "--size", "4M", "--pools", "p0,p1")
        expect_refusal(nodes[1], limit, "volume", "create", "more", "--size", "4M", "--pools", "p0,p1")
        expect_refusal(nodes[1], "1 is on a node that has reached its limit on replicas",
                       "volume", "create", "more", "--size", "4M", "--replicas", "3")
        nodes[1].oxbow("volume", "create", "two", "--size", "4M", "--replicas", "2")
        expect_refusal(nodes[1], limit, "replica", "add", "two", "p0")
        expect_refusal(nodes[1], limit, "volume", "move", "two", "--to", "n0")
        nodes[1].oxbow("volume", "set", "two", "--replicas", "3")
        wait_until(lambda: "limit on replicas" in nodes[1].api.volume("two")["status"]["note"], "the limit in its status", every_s=0.05)
        nodes[0].api.volume_delete("v0")
        wait_until(lambda: nodes[1].api.volume("two")["status"]["in_sync"] == 3, "the third replica", every_s=0.05)

        volume_make(nodes[1], "p1,p1-0", "stranded", 4 * MIB)
        expect_refusal(nodes[1], limit, "volume", "move", "stranded", "--to", "n0")
        nodes[1].kill()
        wait_until(lambda: not clusters.all_are_alive(nodes[:1]), "end of the heartbeat of n1", every_s=0.1)
        nodes[0].api.call("POST", "/v1/volumes/stranded/move", {"node": "n0"})  # a fail-over by hand ignores the limit


def a_node_with_more_volumes_than_its_limit_serves_as_many_and_names_the_limit():
    def waiting():
        return [v for v in daemon.api.volumes() if v["health"] != "healthy"]

    limit = "has reached its limit on volumes: it can be the primary of 256"
    with harness.scratch_dir() as directory, harness.running(harness.Daemon(directory)) as daemon:
        daemon.api.call("POST", "/v1/pools", {"name": "p", "path": f"{directory}/pool", "size_bytes": 256 * MIB})
        with concurrent.futures.ThreadPoolExecutor(16) as pool:
            list(pool.map(lambda i: volume_make(daemon, "p", f"v{i}", MIB), range(258)))
        daemon.kill()
        daemon.started_by = ["prlimit", f"--as={1024 * MIB}"]
        daemon.process = daemon.spawn()
        wait_until(lambda: limit in status_of(daemon) and [limit in v["status"]["message"] for v in waiting()] == [True, True],
                   "two volumes that wait at the limit", 60, every_s=0.2)
        expect_refusal(daemon, limit, "volume", "create", "more", "--size", "1M", "--pools", "p")
        first = waiting()[0]["name"]
        daemon.api.volume_delete(first)
        daemon.api.volume_delete(next(v["name"] for v in daemon.api.volumes() if v["health"] == "healthy"))
        daemon.wait_ready()
        expect(len(daemon.api.volumes()) == 256, "volumes are missing")


def expect_delay_named(nodes, limit):
    line = re.compile(rf"^node \S+ delays requests since .*: it has reached its limit on {limit}$", re.M)
    condition = re.compile(rf"^node \S+ delays requests: it has reached its limit on {limit} \(since .*\)$", re.M)
    for node in nodes:
        wait_until(lambda node=node: condition.search(status_of(node)), f"{limit} in the status", every_s=0.2)
        wait_until(lambda node=node: line.search(why_of(node, "db")), f"{limit} in 'volume why'", every_s=0.2)
    metric = f'oxbow_resource_delay_seconds{{resource="{limit}"}}'
    wait_until(lambda: metric in nodes[0].api.call("GET", "/metrics")["text"], "the metric", every_s=0.2)


def why_of(node, volume):
    return node.cli("volume", "why", volume).stdout


def little_memory_node(directory, index):
    """The first node has 512 requests and 16 MiB of payload for NVMe."""
    return clusters.open_node(directory, index, started_by=["prlimit", f"--as={2048 * MIB}"] if index == 0 else [])


def nvme_requests_that_wait_at_a_limit_are_named_on_every_node():
    with cluster(little_memory_node) as (_, nodes):
        volume_make(nodes[0])
        volume_make(nodes[0], name="other")
        nodes[0].oxbow("volume", "limit", "db", "--iops", "20")
        nodes[0].oxbow("volume", "set", "db", "--writers", "many")  # the first host is killed, and the next comes at once
        with bench(nodes[0], "--queues", "8", "--depth", "1000"):
            expect_delay_named(nodes[:2], "nvme_requests")
            expect("delays" not in why_of(nodes[1], "other"), "an idle volume is said to be delayed")
        with bench(nodes[0], "--queues", "1", "--depth", "64", "--block", "512K"):
            expect_delay_named(nodes[:2], "nvme_payload_bytes")
            outputs = Outputs(nodes[1])
            outputs.condition_begins("RequestsDelayed")
        nodes[0].oxbow("volume", "limit", "db", "--none")
        wait_until(lambda: "delays" not in status_of(nodes[1]), "status without a delay", every_s=0.1)
        outputs.condition_ends("RequestsDelayed")


def nbd_requests_beyond_the_limit_wait_and_are_all_answered():
    with harness.scratch_dir() as directory:
        daemon = harness.Daemon(directory)
        daemon.started_by = ["prlimit", f"--as={2048 * MIB}"]
        with harness.running(daemon):
            daemon.api.call("POST", "/v1/pools", {"name": "p", "path": f"{directory}/pool", "size_bytes": 64 * MIB})
            daemon.api.call("POST", "/v1/volumes", {"name": "db", "size_bytes": 4 * MIB})
            daemon.oxbow("volume", "limit", "db", "--iops", "10")
            expect(resource(daemon, "limit", "nbd_requests") == 512, "the limit was not fitted to the address space")
            for name, limit_mib in (("ublk_payload_bytes", 32), ("restore_read_bytes", 16), ("restore_cache_bytes", 32)):
                expect(0 < resource(daemon, "limit", name) <= limit_mib * MIB, f"the limit on {name} was not fitted")
            clients, requests = [nbd.NBD() for _ in range(4)], []
            for client in clients:
                client.connect_uri(daemon.uri("db"))
                requests += [(client, client.aio_trim(4096, 4096 * i)) for i in range(200)]
            wait_until(lambda: resource(daemon, "limit_hits_total", "nbd_requests"), "delayed request", every_s=0.05)
            expect(resource(daemon, "used", "nbd_requests") <= 512 + len(clients), "more requests run than the limit")
            expect_delay_named([daemon], "nbd_requests")
            daemon.oxbow("volume", "limit", "db", "--none")
            for client, cookie in requests:
                while not client.aio_command_completed(cookie):
                    client.poll(-1)


TESTS = [
    hosts_that_take_all_their_connections_leave_replication_and_the_api_working,
    a_node_with_more_replicas_than_connections_starts_and_names_the_limit,
    replicas_in_few_pools_need_few_connections,
    a_node_at_its_limit_on_replicas_gets_no_more_and_the_refusal_names_the_limit,
    a_node_with_more_volumes_than_its_limit_serves_as_many_and_names_the_limit,
    nvme_requests_that_wait_at_a_limit_are_named_on_every_node,
    nbd_requests_beyond_the_limit_wait_and_are_all_answered,
]

if __name__ == "__main__":
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
