#!/usr/bin/python3
"""The metastore over etcd: three members with TLS, killed with kill -9 and frozen in turn.

    tests/cluster/etcd_test.py [NAME ...]    the tests whose names contain one of these; all without
"""
import base64
import concurrent.futures
import contextlib
import os
import random
import re
import sqlite3
import subprocess
import sys
import threading
import time

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
from api import api_test  # noqa: E402
from clusters import Pulse, cluster_init  # noqa: E402
from etcd import etcd_running  # noqa: E402
from harness import BUILD, ROOT, Broken, Gone, Refused, Verifier, expect, running, scratch_dir, tests_named, wait_until  # noqa: E402

META = os.path.join(BUILD, "src", "control", "meta")
CHAOS_S = 10


class Chaos(threading.Thread):
    """Something happens to a member all the time: it is killed and started again, or frozen; now and then to two at once."""

    def __init__(self, etcd, seed, limit_s):
        super().__init__(daemon=True)
        self.etcd, self.rng, self.over = etcd, random.Random(seed), threading.Event()
        self.limit_s = limit_s
        self.done = []

    def hurt(self, members, how, seconds):
        self.done.append(f"{how} {'+'.join(m.name for m in members)}")
        for member in members:
            member.kill() if how == "kill" else member.freeze()
        self.over.wait(seconds)
        for member in members:
            member.start() if how == "kill" else member.thaw()

    def run(self):
        turn = 0
        timer = threading.Timer(self.limit_s, self.over.set)
        timer.start()
        while not self.over.wait(self.rng.uniform(0.1, 0.8)):
            count = 2 if turn % 4 == 3 else 1
            self.hurt(self.rng.sample(self.etcd.members, count), ("kill", "freeze")[turn % 2], self.rng.uniform(0.2, 2.0))
            turn += 1
        timer.cancel()

    def __enter__(self):
        self.start()
        return self

    def __exit__(self, *_):
        self.over.set()
        self.join()


def c_test(etcd, name, program="meta_etcd_test", seconds=CHAOS_S, mutant=None):
    """Its status and what it said."""
    surroundings = {"OXBOW_ETCD": etcd.endpoints, "OXBOW_ETCD_PEM": etcd.pem, "OXBOW_ETCD_SECONDS": str(seconds)}
    if mutant is not None:
        surroundings["OXBOW_META_MUTANT"] = str(mutant)
    limit_s = CHAOS_S + (240 if mutant is None else 50)  # the contract has 700 writes in a row, and a planted bug may hang
    try:
        ran = subprocess.run([os.path.join(META, program), name], env={**os.environ, **surroundings}, text=True, timeout=limit_s,
                             stdout=subprocess.PIPE, stderr=subprocess.STDOUT, check=False)
    except subprocess.TimeoutExpired:
        return None, "  (it waits for ever)"
    return ran.returncode, ran.stdout


def check_passes(etcd, name):
    status, said = c_test(etcd, name)
    print(said, end="")
    expect(status == 0, f"{name}: status {status}")


def the_contract_is_kept(etcd):
    check_passes(etcd, "the_contract_is_kept")


def members_are_killed_and_frozen(etcd):
    """Registers and watches at the same time, in a process each."""
    with Chaos(etcd, 1, CHAOS_S) as chaos, concurrent.futures.ThreadPoolExecutor() as pool:
        list(pool.map(lambda name: check_passes(etcd, name), ("each_key_is_one_register", "a_watch_hears_each_change_once")))
    print("   " + ", ".join(chaos.done))


# ---- three daemons --------------------------------------------------------------------------------------------------


def why_refused(node, name, size_bytes=1 << 20):
    """What is said when a volume cannot be made."""
    try:
        clusters.volume_make(node, name=name, size_bytes=size_bytes)
    except Refused as no:
        return f"{no.error} {no.body.get('message')}"
    return ""


def reasons(node):
    try:
        return node.api.call("GET", "/v1/ready").get("reasons", [])
    except Refused as no:
        return no.body.get("reasons", [])
    except Gone:
        return []


def clients_do_not_notice_what_happens_to_the_metastore(etcd):
    with clusters.cluster(options=etcd.daemon_options) as (directory, nodes):
        home = nodes[0]
        clusters.volume_make(home)
        clusters.volume_make(home, name="pulse", size_bytes=1 << 20)
        verifier = Verifier(home, directory, 4096, clusters.VOLUME_BYTES)
        verifier.load_start("db", seed=1, depth=8)
        with Pulse(home, "pulse") as pulse:
            for member in etcd.members:  # in turn: what is asked of the others is done
                member.kill()
                began = time.monotonic()
                clusters.volume_make(home, name="without-" + member.name, size_bytes=1 << 20)
                print(f"   without {member.name} a volume is made in {time.monotonic() - began:.1f} s")
                member.start()
                wait_until(member.is_healthy, f"return of {member.name}", 30, 0.1)
            for member in etcd.members[1:]:  # no majority is left
                member.freeze()
            said = why_refused(home, "late")
            print(f"   without a majority: {said}")
            expect(etcd.members[1].client in said and etcd.members[2].client in said, f"it does not say who is silent: {said}")
            wait_until(lambda: "\noxbow_metastore_up 0\n" in home.cli("metrics").stdout, "word of it for the alert", 60, 0.2)
            expect("the metastore is unreachable" in home.cli("status").stdout, "the status does not say so")
            began = time.monotonic()
            nodes[2].kill()
            nodes[2].process = nodes[2].spawn()
            wait_until(lambda: any(etcd.members[1].client in r["message"] for r in reasons(nodes[2])), "reason to be not ready that names the member", 30, 0.1)
            away_s = time.monotonic() - began  # for so long its copy is waited for: nobody can put it on record that it is gone
            for member in etcd.members[1:]:
                member.thaw()
            nodes[2].wait_ready()
            # "late" may be made yet: whether it was done was in doubt
            wait_until(lambda: not why_refused(home, f"after-{time.monotonic_ns()}"), "volume made after the majority returned", 30, 0.5)
            wait_until(lambda: "\noxbow_metastore_up 1\n" in home.cli("metrics").stdout, "end of the alert", 60, 0.2)
        verifier.load_stop()
        verifier.check("db")
        clusters.wait_healthy(home)
        expect(pulse.worst_s < away_s + 8, f"a client waited for {pulse.worst_s:.1f} s")
        print(f"   the longest write of a client took {pulse.worst_s * 1000:.0f} ms")


# ---- clusters that are made, joined, left ------------------------------------------------------------------------------


def names(node):
    return sorted(n["name"] for n in node.api.nodes())


def no_secret_is_told(nodes, ticket):
    """In no log, and in no file that others may read."""
    secret = re.search(r'"secret":"(.*?)"', base64.b64decode(ticket.split(":")[1]).decode())[1]
    for node in nodes:
        text = node.log_text()
        expect(secret not in text and ticket.strip() not in text, f"the log of {node.name} has a secret")
        mode = os.stat(os.path.join(node.data_dir, "metastore.db")).st_mode & 0o777
        expect(mode == 0o600, f"others may read the ticket: {mode:o}")


def machines_join_with_one_command_each(etcd):
    with contextlib.ExitStack() as stack:
        directory = stack.enter_context(scratch_dir())
        nodes = [stack.enter_context(running(clusters.Node(directory, i, metastore=None))) for i in range(3)]
        for node in nodes:
            node.pool_make(1 << 30)
        first, second, third = nodes
        ticket = cluster_init(first, etcd)
        check = api_test.Checker(first.api)  # answers are as docs/openapi.json has them
        expect(check.call("GET", "/v1/cluster/ticket")["ticket"] == ticket.strip(), "the ticket is another one when it is asked for")
        expect(len(check.call("GET", "/v1/cluster")["members"]) == 3, "its etcd has three members")
        second.cli("cluster", "join", stdin=ticket)
        expect("join token is invalid or incomplete" in third.cli("cluster", "join", stdin=ticket[:-9], status=1).stderr, "a ticket that was cut was taken")
        third.cli("cluster", "join", stdin=ticket)
        third.cli("cluster", "join", stdin=ticket)  # twice is once
        wait_until(lambda: all(clusters.pools_known(n) == 3 for n in nodes), "pools of all, in the eyes of every node")
        clusters.volume_make(second)
        clusters.wait_healthy(second)
        expect("db" in third.cli("cluster", "leave", "-y", status=1).stderr, "it may leave though it has a copy")
        for node in nodes:
            node.kill()
        for node in nodes:
            node.start()
        expect(names(first) == ["n0", "n1", "n2"], "after a restart it is in another cluster")
        clusters.wait_healthy(second)
        second.cli("replica", "remove", "db", "p2", "-y")
        third.cli("cluster", "leave", "-y")
        expect(names(third) == ["n2"], f"it left, and knows of {names(third)}")
        clusters.volume_make(third, copies="p2", name="own", size_bytes=1 << 20)
        expect("its own replicated volumes" in third.cli("cluster", "join", stdin=ticket, status=1).stderr, "it joined, and left a volume behind")
        expect(third.cli("volume", "list", "-q").stdout.strip() == "own", "a refusal cost it its records")
        third.cli("volume", "delete", "own", "-y")
        third.cli("target", "add", "own", f"{third.directory}/backups", "--no-encrypt")
        wait_until(lambda: "its own backup targets" in third.cli("cluster", "join", stdin=ticket, status=1).stderr, "a refusal that names the targets")
        wait_until(lambda: "house" not in third.cli("cluster", "status").stdout, "the node out of the cluster")
        no_secret_is_told(nodes, ticket)


def a_running_cluster_moves_to_etcd_and_its_clients_do_not_notice(etcd):
    with clusters.cluster() as (directory, nodes):
        home = nodes[0]
        clusters.volume_make(home)
        clusters.volume_make(home, name="pulse", size_bytes=1 << 20)
        verifier = Verifier(home, directory, 4096, clusters.VOLUME_BYTES)
        verifier.load_start("db", seed=1, depth=8)
        clusters.wait_healthy(home, name="pulse")

        def changes():
            """Not the epoch, which also grows when the majority rule comes into force with etcd."""
            return [home.log_tail(10000).count(f" {event}:") for event in ("engine.claimed", "replica_set.reduced", "replica_set.rebuilding")]
        before = changes()
        expect(before[0] == 2, f"the log shows {before[0]} engines")
        with Pulse(home, "pulse") as pulse, concurrent.futures.ThreadPoolExecutor() as pool:
            # An etcd that takes no changes holds the move half way, when neither store can be written.
            etcd.refuse_changes()
            init = pool.submit(cluster_init, nodes[1], etcd)
            wait_until(lambda: is_move_ordered(directory), "start of the move")
            count = pulse.count
            wait_until(lambda: pulse.count > count + 200, "writes during the move")
            expect(not any(is_moved(n) for n in nodes), "the move was not held")
            began = time.monotonic()
            etcd.ctl("alarm", "disarm")
            init.result()
            wait_until(lambda: all(is_moved(n) for n in nodes), "node in the etcd, all of them")
            took_s, worst_s = time.monotonic() - began, pulse.worst_s
            expect(changes() == before, "the move restarted the volume or changed its in-sync replicas")
            nodes[2].kill()  # the view changes, in the new store
            wait_until(lambda: clusters.role_of(home, "p2") == "absent", "view without p2", 30)
            nodes[2].start()
            clusters.wait_healthy(home)
            clusters.volume_make(nodes[2], name="late", size_bytes=1 << 20)
        verifier.load_stop()
        verifier.check("db")
        print(f"   moved in {took_s:.2f} s; the longest write of a client took {worst_s * 1000:.0f} ms meanwhile")


def cluster_init_or_not(node, etcd):
    with contextlib.suppress(Broken):  # its daemon is killed meanwhile
        cluster_init(node, etcd)


def is_move_ordered(directory):
    with contextlib.closing(sqlite3.connect(f"file:{directory}/metastore.db?mode=ro", uri=True)) as db:
        return db.execute("SELECT count(*) FROM version WHERE key = 'moved'").fetchone()[0]


def is_moved(node):
    return node.api.call("GET", "/v1/cluster")["metastore"] == "etcd"


def killed_at_any_moment_of_the_move_every_node_ends_in_the_same_store(etcd):
    """All three at once, each time a little later."""
    moved = 0
    for after_ms in range(20, 260, 30):
        etcd.empty()
        with clusters.cluster() as (directory, nodes):
            clusters.volume_make(nodes[0])
            verifier = Verifier(nodes[0], directory, 4096, clusters.VOLUME_BYTES)
            verifier.load_start("db", seed=after_ms, depth=8, commands=500)
            verifier.load_end(False)
            command = threading.Thread(target=cluster_init_or_not, args=(nodes[1], etcd))
            command.start()
            time.sleep(after_ms / 1000)  # the moment is the test
            for node in nodes:
                node.process.kill()
            for node in nodes:
                node.process.wait()
                node.start()
            command.join()
            wait_until(lambda: len({is_moved(n) for n in nodes}) == 1, "same store for all")
            moved += is_moved(nodes[0])
            wait_until(lambda: clusters.is_healthy(nodes[0]), "healthy volume", 30)
            verifier.check("db")
            clusters.volume_make(nodes[2], name="late", size_bytes=1 << 20)
            wait_until(lambda: len(nodes[1].api.volumes()) == 2, "volume that every node knows")
    print(f"   {moved} of 8 had gone, or went on by themselves")


# ---- bugs -------------------------------------------------------------------------------------------------------------


def mutant_numbers():
    """name -> number of each bug that can be planted (sim/mutant.h)."""
    with open(os.path.join(ROOT, "src", "sim", "mutant.h"), encoding="utf-8") as header:
        names = re.findall(r"^\t(?:META_NO_MUTANT|META_MUTANT_(\w+)),", header.read(), re.MULTILINE)
    return {name: number for number, name in enumerate(names)}


def planted_bugs_are_noticed(etcd):
    numbers = mutant_numbers()
    for mutant, name in (("DOUBT_IS_YES", "each_key_is_one_register"), ("WATCH_SKIPS", "a_watch_hears_each_change_once"), ("WATCH_REPEATS", "a_watch_hears_each_change_once"),
                         ("WATCH_GAP", "the_contract_is_kept")):
        for seed in range(3, 9):  # a bug shows only if a fault meets a request at the right moment, so this is a search
            with Chaos(etcd, seed, 0 if name == "the_contract_is_kept" else CHAOS_S):
                status, said = c_test(etcd, name, "meta_etcd_mutants_test", mutant=numbers[mutant])
            if status != 0:
                break
        expect(status in (None, -6), f"nobody noticed {mutant}: status {status}")
        print(f"   {mutant}: {next((line.strip() for line in said.splitlines() if re.match('  .*([.]c:|for ever)', line)), '')}", flush=True)


TESTS = (the_contract_is_kept, members_are_killed_and_frozen, clients_do_not_notice_what_happens_to_the_metastore,
         machines_join_with_one_command_each, a_running_cluster_moves_to_etcd_and_its_clients_do_not_notice,
         killed_at_any_moment_of_the_move_every_node_ends_in_the_same_store, planted_bugs_are_noticed)


def main(wanted):
    for test in tests_named(TESTS, wanted):
        with etcd_running() as etcd:
            test(etcd)
        print(f"ok {test.__name__}", flush=True)


if __name__ == "__main__":
    try:
        main(sys.argv[1:])
    except Broken as why:
        print(f"BROKEN: {why}")
        sys.exit(1)
