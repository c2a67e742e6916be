#!/usr/bin/python3
"""A crowd of operators who know nothing of each other ask three daemons for everything at once, while clients work and daemons are killed, stopped and frozen.

    tests/cluster/crowd_test.py [--for 20s] [--seed N] [--no-kills]

Most of what they ask is refused, and may be. But no daemon ends by itself, each request gets an answer that is no internal error, and two
volumes that nobody deletes or reverts keep every acknowledged write. When the crowd has gone every volume becomes whole, and with all of them
deleted every pool is empty and sound. Volumes are thin, up to 64 GiB, and requests as long as NBD allows.

The seed gives each thread its choices; their order is the machine's. It finds most with OXBOW_BUILD=build/asan-gcc.
"""
import argparse
import collections
import concurrent.futures
import contextlib
import functools
import os
import random
import signal
import subprocess
import sys
import threading
import time

import nbd

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
import harness  # noqa: E402
from harness import GIB, KIB, MIB, Gone, Refused, expect  # noqa: E402
from frontends.nvme_load_test import BENCH  # noqa: E402

OPERATORS = 4
KEPT = {"kept": 64 * MIB, "thin": 15 * GIB}
SPARE = ("a", "b", "c")
SIZES = (4 * KIB, 64 * MIB, 64 * MIB, GIB, 17 * GIB, 64 * GIB)
NODES = ("n0", "n1", "n2")
POOLS = ("p0", "p1", "p2", "q0", "q1", "q2")  # those with a q are soon full
HOST = "nqn.2026-12.test:host"
SLOTS, SLOT_BYTES = 64, 5 * KIB
PEACE_S = 120
SLOW_S = 8


def requests(rng):
    """All that an operator may ask for, about things drawn by chance."""
    spare, name, pool, node = rng.choice(SPARE), rng.choice((*KEPT, *SPARE)), rng.choice(POOLS), rng.choice(NODES)
    volume, snapshot, size = f"volumes/{name}", f"snapshots/{name}@{rng.choice('st')}", {"size_bytes": rng.choice(SIZES)}
    return (
        ("POST", "volumes", {"name": spare, **size, "pool": pool}),
        ("POST", "volumes", {"name": spare, **size, "replicas": rng.randint(1, 3)}),
        ("POST", "volumes", {"name": spare, **size, "copies": ",".join(rng.sample(POOLS, 2))}),
        ("DELETE", f"volumes/{spare}", None),
        ("PATCH", f"volumes/{spare}", {"name": rng.choice(SPARE)}),
        ("POST", f"volumes/{spare}/revert", {"snapshot": rng.choice("st")}),
        ("PATCH", volume, size),
        ("POST", f"{volume}/snapshots", {"name": rng.choice("st")}),
        ("PATCH", snapshot, {"name": rng.choice("st")}),
        ("DELETE", snapshot, None),
        ("POST", f"{snapshot}/clone", {"name": spare, "full_copy": rng.random() < 0.5}),
        (rng.choice(("POST", "DELETE")), f"{volume}/{rng.choice(('flatten', 'scrub'))}", None),
        ("PUT", f"{volume}/copies/{pool}", None),
        ("DELETE", f"{volume}/copies/{pool}", None),
        ("POST", f"{volume}/copies/{pool}/move", {"to": rng.choice(POOLS)}),
        ("PATCH", f"{volume}/wish", {"replicas": rng.randint(1, 3), "spread": rng.choice(("node", "zone", "pool")), "locality": rng.choice(("none", "best-effort"))}),
        ("POST", f"{volume}/move", {"node": node}),
        ("PUT", f"{volume}/limits", {"iops": rng.choice((0, 1000))}),
        rng.choice((("PUT", f"{volume}/hosts/{HOST}", {"name_only": True}), ("DELETE", f"{volume}/hosts/{HOST}?if_listed=true", None))),
        ("PATCH", f"nodes/{node}", {"duty": rng.choice(("serves",) * 4 + ("cordoned", "draining"))}),
        ("DELETE", f"nodes/{node}", None),
        ("PATCH", f"pool-records/{pool}", {"is_evacuating": rng.random() < 0.2}),
        ("POST", f"pools/{pool}/check", None),
        ("POST", f"pools/p{pool[1]}/grow", {"size_bytes": rng.randrange(4 * GIB, 5 * GIB, MIB)}),
        ("PUT", "jobs/rate", {"bytes_per_s": rng.choice((0, 0, 4 * MIB))}),
        (rng.choice(("GET", "DELETE")), f"{volume}/reservation", None),
        ("DELETE", f"{volume}/hosts?to_anyone=true", None),
        ("GET", rng.choice((volume, f"{volume}/why", f"{volume}/extents", f"{snapshot}/usage")), None),
        ("GET", rng.choice(("volumes", "snapshots", "jobs", "clients", "stats", "nodes", "attachments", "nvme", "pools", "events")), None),
    )


@contextlib.contextmanager
def killed(node):
    node.kill()
    yield
    node.start()


@contextlib.contextmanager
def stopped(node):
    expect(node.stop() == 0, f"{node.name} {node.fate()}")
    yield
    node.start()


@contextlib.contextmanager
def frozen(node):
    node.process.send_signal(signal.SIGSTOP)
    yield
    node.process.send_signal(signal.SIGCONT)


@contextlib.contextmanager
def without_a_pool(node):
    with contextlib.suppress(Refused):  # a client has a volume in it
        node.api.call("POST", f"/v1/pools/{node.pool}/export")
    yield
    node.api.call("POST", "/v1/pools/import", {"path": node.pool_path})


class Crowd:
    def __init__(self, nodes):
        self.nodes, self.over, self.counts = nodes, threading.Event(), collections.Counter()
        self.may_be = {name: [{0} for _ in range(SLOTS)] for name in KEPT}  # what each slot may hold

    def all_live(self):
        for node in self.nodes:
            expect(node.process.poll() is None, f"{node.name} {node.fate()}")

    # ---- each of these is done again and again, by a thread of its own ----

    def operate(self, rng):
        method, path, body = rng.choice(requests(rng))
        began, answer = time.monotonic(), "done"
        try:
            rng.choice(self.nodes).api.call(method, "/v1/" + path, body)
            self.counts["done"] += 1
        except Refused as refused:
            expect(refused.status != 500, f"{method} {path} {body}: {refused}")
            self.counts["refused"] += 1
            answer = str(refused)
        except Gone:
            self.counts[answer := "cut off"] += 1
        if (waited_s := time.monotonic() - began) > SLOW_S:
            print(f"slow, {waited_s:.0f} s: {method} {path}: {answer}", flush=True)
        self.over.wait(rng.random() * 0.05)

    def harm(self, rng):
        if self.over.wait(rng.random() * 4):
            return
        self.all_live()
        victim = rng.choice(self.nodes)
        with rng.choice((killed, killed, stopped, frozen, without_a_pool))(victim):
            self.over.wait(rng.choice((0, 0, 1, 4)))
        self.counts["faults"] += 1

    def load(self, rng):
        """An NVMe host, which is gone without a word if it has not finished in time."""
        command = [BENCH, "--socket", rng.choice(self.nodes).socket, "--volume", rng.choice(SPARE), "--rw", "mixed", "--size", "16M",
                   "--block", rng.choice(("512", "4K", "128K")), "--queues", "2", "--depth", "8", "--time", "0.7", "--host-nqn", HOST]
        with contextlib.suppress(subprocess.TimeoutExpired):
            self.counts["loads"] += subprocess.run(command, capture_output=True, timeout=2 * rng.random()).returncode == 0
        self.over.wait(rng.random() * 0.3)

    def trample(self, rng):
        with contextlib.suppress(nbd.Error):
            client = rng.choice(self.nodes).nbd_client(rng.choice(SPARE) + rng.choice(("", "", "@s")))
            size = client.get_size()
            offset = 512 * rng.randrange(min(size, rng.choice((MIB, MIB, size))) // 512)
            length = min(size - offset, rng.choice((512, 64 * KIB, 64 * KIB, 32 * MIB if offset < MIB else MIB)))
            client.pread(length, offset)
            client.pwrite(b"x" * length, offset)
            rng.choice((client.trim, client.zero))(min(size - offset, rng.choice((length, 3 * GIB))), offset)
        self.over.wait(rng.random() * 0.3)

    def keep(self, rng):
        name = rng.choice(tuple(KEPT))
        with contextlib.suppress(nbd.Error):  # it is served elsewhere, or not any more
            client = rng.choice(self.nodes).nbd_client(name)
            for slot in rng.sample(range(SLOTS), 8):
                self.slot_check(client, name, slot)
                self.slot_write(client, name, slot, rng.randrange(1, 1 << 64))
        self.over.wait(0.02)

    # ---- what is kept ----

    def slot_write(self, client, name, slot, value):
        self.may_be[name][slot].add(value)
        client.pwrite(value.to_bytes(8, "little") * (SLOT_BYTES // 8), slot_offset(name, slot))
        self.may_be[name][slot] = {value}
        self.counts["writes kept"] += 1

    def slot_check(self, client, name, slot):
        found = set(memoryview(client.pread(SLOT_BYTES, slot_offset(name, slot))).cast("Q"))
        expect(found <= self.may_be[name][slot], f"slot {slot} of {name} holds {found}, and may hold {self.may_be[name][slot]}")


def slot_offset(name, slot):
    return slot * (KEPT[name] // SLOTS) + 512


def riot(crowd, seconds, seed, kills):
    def repeat(number, deed):
        rng = random.Random(f"{seed}/{number}")
        try:
            while not crowd.over.is_set():
                deed(rng)
        finally:
            crowd.over.set()

    deeds = [*[crowd.operate] * OPERATORS, crowd.trample, crowd.load, crowd.keep, *[crowd.harm] * kills]
    threads = concurrent.futures.ThreadPoolExecutor(len(deeds))
    running = [threads.submit(repeat, *each) for each in enumerate(deeds)]
    crowd.over.wait(seconds)
    crowd.over.set()
    for one in concurrent.futures.as_completed(running, PEACE_S):
        one.result()
    crowd.all_live()


# ---- afterwards ------------------------------------------------------------------------------------------------------


def wait_none(find, what):
    """Until find() has nothing to show."""
    try:
        harness.wait_until(lambda: not find(), what, PEACE_S, every_s=0.1)
    except harness.Broken as late:
        raise harness.Broken(f"{late}: {find()}") from None


def served_by(node):
    return [v for v in node.api.volumes() if not v.get("mirror") or v["mirror"]["home"] == node.name]


def not_whole(nodes):
    mirrors = [(v["name"], v["mirror"]) for node in nodes for v in served_by(node) if v.get("mirror")]
    return [(name, m) for name, m in mirrors if not m["serves"] or m["conditions"] or any(c["role"] != "member" for c in m["copies"])]


def all_become_whole(crowd):
    api = crowd.nodes[0].api
    for node in crowd.nodes:
        node.api.call("PUT", "/v1/jobs/rate", {"bytes_per_s": 0})
        node.api.call("POST", f"/v1/pools/q{node.index}/grow", {"size_bytes": 4 * GIB})
    for node in NODES:
        api.call("PATCH", f"/v1/nodes/{node}", {"duty": "serves"})
    for pool in POOLS:
        api.call("PATCH", f"/v1/pool-records/{pool}", {"is_evacuating": False})
    wait_none(lambda: not_whole(crowd.nodes), "wholeness of every volume")
    for name in KEPT:
        home = crowd.nodes[NODES.index(clusters.home_of(crowd.nodes[0], name))]
        client = home.nbd_client(name)
        for slot in range(SLOTS):
            crowd.slot_check(client, name, slot)
        clusters.scrub_finds_nothing(home, name)


def undeleted(nodes):
    """One that a client had when its daemon was killed is kept for that client, until it has been back."""
    refusals = []
    for node in nodes:
        for volume in served_by(node):
            with contextlib.suppress(nbd.Error):
                node.nbd_client(volume["name"] if volume.get("mirror") else f"{volume['pool']}/{volume['name']}").shutdown()
            try:
                node.api.volume_delete(volume["id"])
            except Refused as refused:
                refusals.append(refused)
    return refusals


def nothing_is_left(nodes):
    wait_none(lambda: undeleted(nodes), "end of every volume")
    wait_none(lambda: [p for node in nodes for p in node.api.pools() if node.api.pool_check(p["id"])["layers"]], "emptiness of every pool")
    for node in nodes:
        expect(node.stop() == 0, f"{node.name} {node.fate()}")


def run(seconds, seed, kills):
    with clusters.cluster(functools.partial(clusters.quick_node, options=("--overcommit", "10000", "--nvme-insecure")), (4 * GIB,) * 3) as (_, nodes):
        for node in nodes:
            node.api.call("POST", "/v1/pools", {"name": f"q{node.index}", "path": node.pool_path + "2", "size_bytes": 32 * MIB})
        nodes[0].api.call("POST", "/v1/volumes", {"name": "kept", "size_bytes": KEPT["kept"], "copies": "p0,p1"})
        nodes[1].api.call("POST", "/v1/volumes", {"name": "thin", "size_bytes": KEPT["thin"], "copies": "p1,p2"})
        crowd = Crowd(nodes)
        riot(crowd, seconds, seed, kills)
        began = time.monotonic()
        all_become_whole(crowd)
        nothing_is_left(nodes)
    print(", ".join(f"{count:,} {what}" for what, count in sorted(crowd.counts.items())) + f"; whole, and then empty, in {time.monotonic() - began:.0f} s")


def main():
    parser = argparse.ArgumentParser(description="Operators who ask three daemons for everything at once.")
    parser.add_argument("--for", dest="seconds", type=harness.seconds_of, default="20s", metavar="TIME", help="90s, 10m, 8h [20s]")
    parser.add_argument("--seed", type=int, default=random.SystemRandom().randrange(1 << 32), metavar="N", help="of the choices [drawn]")
    parser.add_argument("--no-kills", action="store_true", help="daemons and their pools are left alone")
    chosen = parser.parse_args()
    print(f"again: tests/cluster/crowd_test.py --for {chosen.seconds}s --seed {chosen.seed}{' --no-kills' * chosen.no_kills}", flush=True)
    run(chosen.seconds, chosen.seed, not chosen.no_kills)


if __name__ == "__main__":
    main()
