#!/usr/bin/python3
"""A daemon that starts with many volumes: which go first, and what each costs.

    tests/cluster/start_test.py [NAME ...]
"""
import concurrent.futures
import os
import re
import sys


sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
import harness  # noqa: E402
from frontends import nvme_wire  # noqa: E402
from harness import expect  # noqa: E402

STARTS_MAX = 64  # of replicated/parts/start_line.h


def volumes_make(node, count, copies):
    with concurrent.futures.ThreadPoolExecutor(8) as pool:
        return list(pool.map(lambda number: clusters.volume_make(node, copies, f"v{number}"), range(count)))


def metric(node, name):
    return int(re.search(rf"^{name}(?:{{.*}})? (\d+)$", node.api.call("GET", "/metrics")["text"], re.M)[1])


def nbd_read(node, name):
    handle = node.nbd_client(name)
    handle.pread(4096, 0)


def volumes_that_clients_wait_for_start_before_the_others():
    with (clusters.cluster(clusters.open_node, options=("--fail-over", "600")) as (_, nodes),
          concurrent.futures.ThreadPoolExecutor() as clients):
        primary, replica, other = nodes
        ids = volumes_make(primary, 6 * STARTS_MAX, "p0,p1")
        near, forwarded, over_nvme = awaited = sorted(ids)[-3:]  # the last in line
        clusters.wait_known(other, f"v{ids.index(forwarded)}")
        primary.kill()
        replica.freeze()  # so each start keeps its place for as long as it may
        log_bytes = os.path.getsize(primary.log)
        primary.process = primary.spawn()

        def log():
            with open(primary.log, encoding="utf-8") as file:
                file.seek(log_bytes)
                return file.read()

        def started():
            return re.findall(r"volume\.engine_started: .*?volume=(\S+)", log())

        queues = []

        def host_connects():
            host, port = primary.address.rsplit(":", 1)
            queues.append(nvme_wire.Queue((host, int(port)), 30))
            return queues[-1].connect(f"nqn.2026-11.dev.oxbow:volume:{over_nvme}").status == 0

        try:
            harness.wait_until(lambda: len(started()) >= STARTS_MAX and "nvmf.listening" in log(), "the first engines")
            reads = [clients.submit(nbd_read, node, f"v{ids.index(one)}") for node, one in ((primary, near), (other, forwarded))]
            harness.wait_until(host_connects, "an NVMe controller")
            harness.wait_until(lambda: set(awaited) <= set(started()), "engines for the clients", 60)
        finally:
            replica.thaw()
        for read in reads:
            read.result()
        places = [started().index(one) for one in awaited]
        expect(max(places) < len(ids) - STARTS_MAX, f"of {len(ids)} engines, those of the clients were numbers {places}")
        harness.wait_until(lambda: len(set(started())) == len(ids), "all the other engines", 60)


def a_start_costs_a_volume_one_transaction_and_a_replica_two_journal_records():
    count = 40
    with clusters.cluster(clusters.patient_node) as (_, nodes):
        volumes_make(nodes[0], count, "p0,p1,p2")

        def restart():
            clusters.kill_all(nodes)
            clusters.start_all(nodes)
            for number in range(count):
                clusters.wait_healthy(nodes[0], name=f"v{number}")
            return metric(nodes[0], "oxbow_metastore_revision")

        def records():
            return [metric(node, "oxbow_pool_journal_records_total") for node in nodes]

        # The first start also gives a volume that was never written its progress mark, and stores that in the metastore.
        created = metric(nodes[0], "oxbow_metastore_revision")
        restart()
        harness.wait_until(lambda: min(records()) >= 4 * count, "the marks in the replicas")
        harness.wait_until(lambda: metric(nodes[0], "oxbow_metastore_revision") >= created + 2 * count, "the marks in the metastore")
        before = metric(nodes[0], "oxbow_metastore_revision")
        transactions = restart() - before
        expect(count <= transactions < 2 * count, f"{transactions} transactions for {count} volumes")
        expect(all(2 * count <= each < 3 * count for each in records()), f"{records()} journal records for {count} volumes")


TESTS = [volumes_that_clients_wait_for_start_before_the_others, a_start_costs_a_volume_one_transaction_and_a_replica_two_journal_records]

if __name__ == "__main__":
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
