"""Many mirrored volumes on three daemons of this machine: making them, what they cost while nobody uses them, and back after a kill of all."""
import concurrent.futures
import datetime
import os
import re
import statistics
import subprocess
import sys
import time

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import cluster_test  # noqa: E402
import etcd  # noqa: E402
from cluster import etcd_test  # noqa: E402
from cluster import field_test  # noqa: E402
import harness  # noqa: E402
import measure  # noqa: E402
from harness import GIB, MIB  # noqa: E402

COUNTS = (10, 100, 500, 1000)
VOLUME_BYTES = 64 * MIB
POOL_BYTES = 8 * GIB
CALLERS = 8  # at once
SETTLED_S = 15  # after the last change, until everything that still had to be done is done
IDLE_S = 30
CHANGE_COUNTS = (10, 100, 1000, 10000)
CHANGE_ROUNDS = 3
ETCD_VOLUMES = 30
LIMIT_S = 300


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
    """From so many volumes to so many; each asks the node that is to be its home."""
    def one(number):
        cluster_test.volume_make(nodes[number % cluster_test.NODES], name=f"v{number}", size_bytes=VOLUME_BYTES)
    with concurrent.futures.ThreadPoolExecutor(CALLERS) as pool:
        list(pool.map(one, range(before, count)))


def attach(nodes, count):
    """Each volume at its home, by NBD: from the connection until its first block is read."""
    import nbd  # python3-libnbd

    def one(number):
        client = nbd.NBD()
        client.connect_uri(nodes[number % cluster_test.NODES].uri(f"v{number}"))
        client.pread(4096, 0)
        client.shutdown()
    with concurrent.futures.ThreadPoolExecutor(CALLERS) as pool:
        list(pool.map(one, range(count)))


def kill_and_start(nodes):
    """And start them again, without waiting for any."""
    field_test.kill_all(nodes)
    for node in nodes:
        node.process = node.spawn()


def logged(node, since_bytes, events):
    """(volume, when in seconds) of each of these events, from this place of the log on."""
    line = re.compile(rf"(\S+)Z \w+ +(?:{'|'.join(map(re.escape, events))}): .*?volume=(\S+)")
    with open(node.log, encoding="utf-8", errors="replace") as log:
        log.seek(since_bytes)
        for found in filter(None, map(line.match, log)):
            yield found[2], datetime.datetime.fromisoformat(found[1] + "+00:00").timestamp()


def back_after_kill(nodes, count):
    """Seconds until the first volume was healthy, and until all were. The daemons' logs tell, and nobody who asks keeps them from their work."""
    ends = [os.path.getsize(node.log) for node in nodes]
    began = time.time()
    kill_and_start(nodes)
    for node in nodes:
        harness.wait_until(node.is_ready, "ready daemon", LIMIT_S, every_s=0.05)
    until_well(nodes, count)
    steps = {}
    for node, end in zip(nodes, ends):
        for volume, at in logged(node, end, ("engine.claimed", "copy.open")):
            steps.setdefault(volume, []).append(at - began)
    healthy = [sorted(times)[cluster_test.NODES] for times in steps.values()]  # its engine, and a copy in each node
    harness.expect(len(healthy) == count, f"the logs tell of {len(healthy)} of {count} volumes")
    return min(healthy), max(healthy)


def metric(node, name):
    return float(re.search(rf"^{name} (\S+)$", node.api.call("GET", "/metrics")["text"], re.M)[1])


def done(node):
    """By all, so far: changes of the record, and looks of this node's manager."""
    return metric(node, "oxbow_metastore_revision"), metric(node, "oxbow_manager_looks_total")


def idle(nodes):
    """% of a core that a daemon takes, the mean of all; and how often a minute the record changed, and a manager looked at something."""
    time.sleep(SETTLED_S)
    before = done(nodes[0])
    with concurrent.futures.ThreadPoolExecutor(len(nodes)) as pool:
        percent = statistics.mean(pool.map(lambda node: measure.idle_cpu_percent(node.process.pid, IDLE_S), nodes))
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


def line(nodes, before, count, empty_mib):
    """A row of the table of speeds, and one of the table of sizes."""
    began = time.monotonic()
    make(nodes, before, count)
    made_s = time.monotonic() - began
    until_well(nodes, count)
    began = time.monotonic()
    attach(nodes, count)
    attached_s = time.monotonic() - began
    (idle_percent, written, looks), mib = idle(nodes), resident(nodes)
    descriptors, mappings = held(nodes)
    first_s, all_s = back_after_kill(nodes, count)
    return [f"{count:,}", f"{(count - before) / made_s:,.0f} a second", f"{count / attached_s:,.0f} a second", f"{idle_percent:.2f} %", f"{written:.0f}, {looks:.0f}",
            f"{first_s:.2f} s", f"{all_s:.2f} s"], [f"{count:,}", f"{(mib - empty_mib) * 1024 / count:,.0f} KiB", f"{descriptors:,.0f}", f"{mappings:,.0f}"]


def lines(counts):
    with cluster_test.cluster(pool_bytes=(POOL_BYTES,) * cluster_test.NODES) as (_, nodes):
        before, found, empty_mib = 0, [], resident(nodes)
        for count in counts:
            began = time.monotonic()
            found.append(line(nodes, before, count, empty_mib))
            before = count
            print(f"many: {count} volumes ({time.monotonic() - began:.0f} s)", file=sys.stderr)
        return found


def idle_over_etcd():
    """As `idle`."""
    with etcd.etcd_running() as store, etcd_test.cluster_over(store) as (_, nodes):
        make(nodes, 0, ETCD_VOLUMES)
        until_well(nodes, ETCD_VOLUMES)
        return idle(nodes)


def change_us(count):
    """What a change of one volume, and of a node, costs another node among so many: microseconds of CPU in the simulator."""
    program = os.path.join(harness.ROOT, "build", "release", "tests", "manager_sim_test")
    ran = subprocess.run([program, "a_change_of_one_volume"], env={**os.environ, "OXBOW_VOLUMES": str(count)}, check=True, capture_output=True, text=True)
    return [float(us) for us in re.findall(r"([\d.]+) us", ran.stdout)]


def change_lines():
    runs = [[change_us(count) for count in CHANGE_COUNTS] for _ in range(CHANGE_ROUNDS)]
    for place, count in enumerate(CHANGE_COUNTS):
        one, node = (statistics.median(run[place][which] for run in runs) for which in (0, 1))
        yield [f"{count:,}", f"{one:.0f} µs", f"{node:,.0f} µs"]


def text(short, table):
    etcd_percent, etcd_written, _ = idle_over_etcd()
    speeds, sizes = zip(*lines(COUNTS[:2] if short else COUNTS))
    return f"""## Many volumes

Three daemons share a metastore. {CALLERS} callers create and attach the volumes, which then sit idle. Finally all daemons are killed and restarted.

{table(["volumes of 3 replicas", "created", "attached", "idle CPU per daemon", "idle metastore writes, manager passes per minute", "first healthy after the kill", "all healthy"],
       speeds)}

What each daemon holds while they are idle:

{table(["volumes of 3 replicas", "memory per volume", "descriptors", "mappings"], sizes)}

With etcd and {ETCD_VOLUMES} idle volumes, a daemon uses {etcd_percent:.2f} % of a core, and the cluster writes {etcd_written:.0f} records a minute.

CPU time for a node to handle a change, in the simulator (`OXBOW_VOLUMES=N build/release/tests/manager_sim_test a_change_of_one_volume`):

{table(["volumes", "one volume changes", "a node changes"], change_lines())}
"""
