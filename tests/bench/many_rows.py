"""Many mirrored volumes on three daemons of this machine: making them, what they cost while nobody uses them, and back after a kill of all or one."""
import concurrent.futures
import datetime
import itertools
import os
import re
import resource
import statistics
import subprocess
import sys
import threading
import time

import nbd

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
import etcd  # noqa: E402
import harness  # noqa: E402
import idle_hosts  # noqa: E402
import measure  # noqa: E402
from harness import GIB, MIB  # noqa: E402

COUNTS = (500, 1000, 2500, 5000)
SHORT_COUNTS = (100,)
ATTACHED_PARTS = 5  # one in so many is attached
DESCRIPTORS = 20000
VOLUME_BYTES = 64 * MIB
POOL_BYTES = 8 * GIB
CALLERS = 8  # at once
SETTLED_S = 12  # after the last change, until everything that still had to be done is done
IDLE_S = 10
SIMULATED = ((10, 5000), (100, 5000), (100, 50000))  # nodes, volumes
ETCD_VOLUMES = 30
LIMIT_S = 300
WRITERS = 60
WRITE_EVERY_S = 0.25


def roomy_node(directory, index, **more):
    limit = min(DESCRIPTORS, resource.getrlimit(resource.RLIMIT_NOFILE)[1])
    return clusters.open_node(directory, index, started_by=["prlimit", f"--nofile={limit}"], **more)


def is_well(volume):
    return volume["mirror"]["serves"] and all(c["role"] == "member" and c["session"] == "open" for c in volume["mirror"]["copies"])


def well(node):
    """How many volumes this node serves, all their copies being members that answer."""
    try:
        volumes = node.api.call("GET", "/v1/volumes")["volumes"]
    except (harness.Gone, harness.Refused):
        return 0
    return sum(1 for v in volumes if v["mirror"]["home"] == node.name and is_well(v))


def until_well(nodes, count):
    """To ask costs the daemons time, so they have some between one question and the next."""
    began = time.monotonic()
    while True:
        asked = time.monotonic()
        found = sum(well(node) for node in nodes)
        if found == count:
            return
        if time.monotonic() > began + LIMIT_S:
            raise harness.Broken(f"{found} of {count} volumes are well after {LIMIT_S} s")
        time.sleep(min(0.2, time.monotonic() - asked))


def make(nodes, before, count):
    """From so many volumes to so many; each asks the node that is to be its home. Their ids."""
    def one(number):
        return clusters.volume_make(nodes[number % clusters.NODES], name=f"v{number}", size_bytes=VOLUME_BYTES)
    with concurrent.futures.ThreadPoolExecutor(CALLERS) as pool:
        return list(pool.map(one, range(before, count)))


def kill_and_start(nodes):
    """And start them again, without waiting for any."""
    clusters.kill_all(nodes)
    for node in nodes:
        node.process = node.spawn()


def logged(node, since_bytes, events):
    """(volume, when in seconds) of each of these events, from this place of the log on."""
    line = re.compile(rf"(\S+)Z \w+ +(?:{'|'.join(map(re.escape, events))}): .*?volume=(\S+)")
    with open(node.log, encoding="utf-8", errors="replace") as log:
        log.seek(since_bytes)
        for found in filter(None, map(line.match, log)):
            yield found[2], datetime.datetime.fromisoformat(found[1] + "+00:00").timestamp()


def first_read(node, name):
    """When a client that keeps trying has read from the volume."""
    def has_read():
        try:
            handle = node.nbd_client(name)
            return bool(handle.pread(4096, 0))
        except nbd.Error:
            return False
    harness.wait_until(has_read, f"a read of {name}", LIMIT_S, every_s=0.02)
    return time.time()


def back_after_kill(nodes, ids, attached):
    """Seconds until a client had read the volume that is last in line, until the first volume was healthy, and until all were; CPU seconds of a daemon;
    replicas marked failed; fail-overs.
    The daemons' logs tell, and nobody who asks keeps them from their work. The hosts reconnect meanwhile."""
    ends = [os.path.getsize(node.log) for node in nodes]
    count = len(ids)
    last = max(range(len(attached), count), key=ids.__getitem__)  # a node starts them in the order of their ids
    began = time.time()
    kill_and_start(nodes)
    with idle_hosts.Hosts([node.address for node in nodes], attached) as hosts:
        awaited_s = first_read(nodes[last % len(nodes)], f"v{last}") - began
        for node in nodes:
            harness.wait_until(node.is_ready, "ready daemon", LIMIT_S, every_s=0.2)
        hosts.wait_connected()
        cpu_s = statistics.mean(measure.cpu_seconds(node.process.pid) for node in nodes)
    until_well(nodes, count)

    def times(*events):
        found = {}
        for node, end in zip(nodes, ends):
            for volume, at in logged(node, end, events):
                found.setdefault(volume, []).append(at - began)
        return found

    # Its engine, a copy in each node, and the return of any that was marked failed.
    healthy = [max(steps) for steps in times("engine.claimed", "replica.connected", "replica_set.admitted").values()]
    harness.expect(len(healthy) == count, f"the logs tell of {len(healthy)} of {count} volumes")
    return awaited_s, min(healthy), max(healthy), cpu_s, *(sum(map(len, times(event).values())) for event in ("replica.offline", "volume.primary_changed"))


def longest_pause(nodes, name, stop):
    """Writes until `stop`, through whichever node serves the volume."""
    longest_s, last = 0.0, time.monotonic()
    for node in itertools.cycle(nodes):
        try:
            handle = node.nbd_client(name)
            while True:
                handle.pwrite(bytes([1]) * 4096, 0)
                longest_s = max(longest_s, time.monotonic() - last)
                if stop.wait(WRITE_EVERY_S):
                    return longest_s
                last = time.monotonic()
        except nbd.Error:
            if stop.wait(WRITE_EVERY_S):
                return max(longest_s, time.monotonic() - last)
    return longest_s


def one_node_away(nodes, count):
    """Kills a node, and starts it again once every volume does without it."""
    victim, ends = nodes[1], [os.path.getsize(node.log) for node in nodes]
    stop = threading.Event()

    def events(event):
        return [found for node, end in zip(nodes, ends) for found in logged(node, end, [event])]

    def wait_for_all(event):
        harness.wait_until(lambda: len(dict(events(event))) == count, f"{event} for every volume", LIMIT_S, every_s=3)
        return max(at for _, at in events(event))

    with concurrent.futures.ThreadPoolExecutor(WRITERS) as pool:
        writers = [pool.submit(longest_pause, nodes, f"v{number}", stop) for number in range(WRITERS)]
        try:
            time.sleep(3)
            killed = time.time()
            victim.kill()
            removed = wait_for_all("replica.offline")
            started = time.time()
            victim.process = victim.spawn()
            admitted = wait_for_all("replica_set.admitted")
        finally:
            stop.set()
    pauses = [writer.result() for writer in writers]
    until_well(nodes, count)
    moved = pauses[victim.index::len(nodes)]
    del pauses[victim.index::len(nodes)]
    return [f"{count:,}", f"{max(pauses):.1f} s", f"{max(moved):.1f} s", f"{removed - killed:.1f} s", f"{admitted - started:.1f} s",
            f"{len(events('replica.offline')) - count:,}"]


def metric(node, name):
    return float(re.search(rf"^{name} (\S+)$", node.api.call("GET", "/metrics")["text"], re.M)[1])


def done(node):
    """By all, so far: changes of the record, and looks of this node's manager."""
    return metric(node, "oxbow_metastore_revision"), metric(node, "oxbow_manager_looks_total")


def cpu_percent(nodes):
    with concurrent.futures.ThreadPoolExecutor(len(nodes)) as pool:
        return statistics.mean(pool.map(lambda node: measure.idle_cpu_percent(node.process.pid, IDLE_S), nodes))


def idle(nodes):
    """% of a core that a daemon takes, the mean of all; and how often a minute the record changed, and a manager looked at something."""
    time.sleep(SETTLED_S)
    before = done(nodes[0])
    percent = cpu_percent(nodes)
    return percent, *((now - then) * 60 / IDLE_S for now, then in zip(done(nodes[0]), before))


def resident(nodes):
    return sum(measure.resident_mib(node.process.pid) for node in nodes) / len(nodes)


def held(nodes):
    """Descriptors and mappings of a daemon, the mean of all."""
    def lines_of(path):
        with open(path, encoding="utf-8") as file:
            return sum(1 for _ in file)
    return (statistics.mean(len(os.listdir(f"/proc/{node.process.pid}/fd")) for node in nodes),
            statistics.mean(lines_of(f"/proc/{node.process.pid}/maps") for node in nodes))


def line(nodes, ids, count, empty_mib):
    """A row of the table of costs, and one of the table of restarts. `ids` grows to `count` volumes."""
    began, before = time.monotonic(), len(ids)
    ids += make(nodes, before, count)
    made_s = time.monotonic() - began
    (idle_percent, written, _), idle_mib = idle(nodes), resident(nodes)
    attached = ids[:count // ATTACHED_PARTS]
    with idle_hosts.Hosts([node.address for node in nodes], attached) as hosts:
        hosts.wait_connected()
        attached_percent, attached_mib, (descriptors, mappings) = cpu_percent(nodes), resident(nodes), held(nodes)
        hosts.check_connected()
        awaited_s, first_s, all_s, cpu_s, failed, moved = back_after_kill(nodes, ids, attached)
    return ([f"{count:,}", f"{(count - before) / made_s:,.0f} a second", f"{(idle_mib - empty_mib) * 1024 / count:,.0f} KiB", f"{idle_percent:.2f} %", f"{written:.0f}",
             f"{attached_mib:,.0f} MiB", f"{attached_percent:.1f} %", f"{descriptors:,.0f}", f"{mappings:,.0f}"],
            [f"{count:,}", f"{awaited_s:.2f} s", f"{first_s:.2f} s", f"{all_s:.1f} s", f"{cpu_s:.1f} s", f"{failed:,}", f"{moved:,}"])


def lines(counts):
    with clusters.cluster(roomy_node, pool_bytes=(POOL_BYTES,) * clusters.NODES) as (_, nodes):
        ids, found, empty_mib = [], [], resident(nodes)
        for count in counts:
            began = time.monotonic()
            found.append(line(nodes, ids, count, empty_mib))
            print(f"many: {found[-1]} ({time.monotonic() - began:.0f} s)", file=sys.stderr)
        return found, one_node_away(nodes, counts[-1])


def idle_over_etcd():
    """As `idle`."""
    with etcd.etcd_running() as store, clusters.cluster(options=store.daemon_options) as (_, nodes):
        make(nodes, 0, ETCD_VOLUMES)
        until_well(nodes, ETCD_VOLUMES)
        return idle(nodes)


def simulated_line(node_count, volume_count):
    program = os.path.join(harness.ROOT, "build", "release", "tests", "manager_sim_test")
    ran = subprocess.run([program, "in_a_large_cluster"], env={**os.environ, "OXBOW_NODES": str(node_count), "OXBOW_VOLUMES": str(volume_count)},
                         check=True, capture_output=True, text=True)
    return [f"{node_count:,}", f"{volume_count:,}", *re.findall(r"= ([\d.]+ \w+)", ran.stdout.replace(" us", " µs"))]


def text(short, table):
    found, outage = lines(SHORT_COUNTS if short else COUNTS)
    costs, restarts = zip(*found)
    etcd_percent, etcd_written, _ = idle_over_etcd()
    return f"""## Many volumes

Three daemons with at most {DESCRIPTORS:,} descriptors each share a metastore file. {CALLERS} callers create volumes of 3 replicas, which then sit idle.
Then one in {ATTACHED_PARTS} is attached as Linux would: a host with {idle_hosts.HOST_CPUS} CPUs connects to every node, takes the queues it is granted, and sends keep-alives. Figures are per daemon.

{table(["volumes", "created", "memory per idle volume", "idle CPU", "idle metastore writes per minute", "memory when attached", "CPU when attached", "descriptors", "mappings"], costs)}

All daemons are then killed and started again, while the hosts reconnect. One more client waits for the volume that would otherwise start last:

{table(["volumes", "a waiting client is served", "first healthy", "all healthy", "CPU time per daemon", "replicas marked failed", "fail-overs"], restarts)}

Then {WRITERS} volumes are written to, and one daemon is killed. It is started again once its replicas have all been marked failed:

{table(["volumes", "longest pause of a write", "if its primary was killed", "all marked failed", "all rebuilt", "other replicas marked failed"], [outage])}

With etcd and {ETCD_VOLUMES} idle volumes, a daemon uses {etcd_percent:.2f} % of a core, and the cluster writes {etcd_written:.0f} records a minute.

Larger clusters are simulated: one whole node leads, and the others are only records. These are its memory and CPU time, the simulated metastore's CPU time included
(`OXBOW_NODES=100 OXBOW_VOLUMES=50000 build/release/tests/manager_sim_test in_a_large_cluster`):

{table(["nodes", "volumes", "memory for the records", "reading them", "one volume changes", "a node changes", "which concerns", "failing over a node's volumes"],
       [simulated_line(*size) for size in SIMULATED[:1 if short else None]])}
"""
