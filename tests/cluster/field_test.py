#!/usr/bin/python3
"""Three daemons in the field: all killed with writes in flight, links cut both ways and one way, hosts over NVMe/TCP, a pool that is full.

    tests/cluster/field_test.py [NAME ...]        OXBOW_KILLS says how often all are killed (20), OXBOW_CUTS how often a link is cut (3)

The tests of the network need root, iproute2 and nft; without them they say so and are skipped.
"""
import concurrent.futures
import os
import random
import sys
import time

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
import harness  # noqa: E402
from clusters import cluster, kill_all, network, replicas_are_sound_and_equal, scrub_finds_nothing, start_all, volume_make, wait_healthy, why_no_network  # noqa: E402
from frontends import nvme_load_test as load_test  # noqa: E402
from harness import GIB, MIB, expect, sleep_some  # noqa: E402

VOLUME_BYTES = 16 * MIB
NET_VOLUME_BYTES = 4 * MIB  # a copy that comes back is filled in a quarter of the time, beside the load
KILLS = int(os.environ.get("OXBOW_KILLS", "20"))
CUTS = int(os.environ.get("OXBOW_CUTS", "3"))
POOLS = "p0,p1,p2"


def spread_ms(times):
    times = sorted(times)
    return f"median {times[len(times) // 2]:.0f} ms, worst {times[-1]:.0f} ms"


def hash_of(check):
    return next(word for word in check.split() if word.startswith("hash="))


def reads_one_way(verifier, name, said):
    """Three readers at a time, whose reads go to whichever member is idle: all see what was seen before."""
    with concurrent.futures.ThreadPoolExecutor(3) as readers:
        again = [f.result() for f in [readers.submit(verifier.hash, name) for _ in range(3)]]
    expect({hash_of(said)} == {hash_of(a) for a in again}, f"{name} reads in two ways: {said}, and then {again}")


# ---- all killed ------------------------------------------------------------------------------------------------------


class Rounds:
    """Two volumes: `db` under a client that loses its connection, `vm` under an NVMe host, who connects again by himself."""

    def __init__(self, directory, nodes, db_home, vm_home):
        self.nodes, self.db_home, self.vm_home = nodes, db_home, vm_home
        self.ids = [volume_make(db_home, POOLS, "db", VOLUME_BYTES), volume_make(vm_home, POOLS, "vm", VOLUME_BYTES)]
        self.nqn = vm_home.api.volume("vm")["nqn"]
        self.verifier = harness.Verifier(db_home, directory, 4096, VOLUME_BYTES)
        self.healthy_ms, self.pause_ms, self.replayed = [], [], 0

    def one(self, rng, turn):
        self.verifier.load_start("db", seed=turn, depth=16)
        host = load_test.start(self.vm_home, "--address", "tcp:" + self.vm_home.address, "--nqn", self.nqn, "--rw", "mixed", "--reads", "30",
                               "--depth", "16", "--queues", "2", "--verify", "--time", "1", "--seed", str(turn + 1))
        sleep_some(rng, 0.1, 0.6)
        began = time.monotonic()
        kill_all(self.nodes)
        self.verifier.load_end(may_be_lost=True)
        start_all(self.nodes)
        said = self.verifier.check("db")  # at once, whether or not they were compared by now
        for home, name in ((self.db_home, "db"), (self.vm_home, "vm")):
            wait_healthy(home, name=name)
        self.healthy_ms.append((time.monotonic() - began) * 1000)
        reads_one_way(self.verifier, "db", said)
        report = load_test.fine(load_test.end(host))
        self.pause_ms.append(report["longest_pause_ms"])
        self.replayed += report["replayed"]
        for home, name in ((self.db_home, "db"), (self.vm_home, "vm")):
            scrub_finds_nothing(home, name)

    def end(self, copies):
        print(f"   {len(self.healthy_ms)} kills of all; from the kill until healthy and read: {spread_ms(self.healthy_ms)}; "
              f"a host's pause: {spread_ms(self.pause_ms)}; {self.replayed} commands sent again")
        expect(self.replayed > 0, "nothing was in flight at any kill")
        replicas_are_sound_and_equal(copies, *self.ids)


def all_killed_with_writes_in_flight_no_copies_differ_and_no_block_reads_two_ways():
    rng = random.Random(20)
    with cluster(clusters.open_node) as (directory, nodes):
        rounds = Rounds(directory, nodes, nodes[0], nodes[1])
        for turn in range(KILLS - KILLS // 2):
            rounds.one(rng, turn)
        rounds.end(nodes)


def all_killed_with_a_home_that_has_no_copy_it_is_the_same_whichever_is_read():
    rng = random.Random(21)
    with cluster(clusters.open_node) as (directory, nodes), harness.running(clusters.open_node(directory, len(nodes))) as home:
        rounds = Rounds(directory, [*nodes, home], home, home)
        for turn in range(max(KILLS // 2, 1)):
            rounds.one(rng, turn)
        home.kill()
        rounds.end(nodes)


# ---- the network -----------------------------------------------------------------------------------------------------


def net_cluster(grace_s):
    """grace_s: how long a copy that is lost is waited for."""
    return cluster(clusters.net_node, options=("--copy-timeout", "1", "--copy-grace", str(grace_s)))


def no_refusals(said):
    expect("refused=0" in said, f"the client was refused something: {said}")
    return said


def links_cut(rng, home, victims, ways):
    """CUTS times, for moments shorter and longer than it takes to do without a copy; healed for long enough or not."""
    longest = 0.0
    for turn in range(CUTS):
        victim, how = rng.choice(victims), ways[turn % len(ways)]
        victim.cut(how)
        sleep_some(rng, 0.1, 3.5)
        victim.cut("none")
        if rng.random() < 0.5:
            longest = max(longest, wait_healthy(home))
        else:
            sleep_some(rng, 0, 0.5)
    return max(longest, wait_healthy(home))


def cut_under_load(ways, pick, seed):
    if reason := why_no_network():
        return reason
    rng = random.Random(seed)
    with network(), net_cluster(grace_s=1) as (directory, nodes):
        home = nodes[0]
        volume_id = volume_make(home, size_bytes=NET_VOLUME_BYTES)
        epoch = clusters.mirror_of(home)["epoch"]
        verifier = harness.Verifier(home, directory, 4096, NET_VOLUME_BYTES)
        verifier.load_start("db", seed=seed, depth=8)
        longest = links_cut(rng, home, pick(nodes), ways)
        no_refusals(verifier.load_stop())
        changes = clusters.mirror_of(home)["epoch"] - epoch
        print(f"   {CUTS} cuts; healthy after the last was healed: {longest:.1f} s at worst; {changes} changes of the view")
        verifier.check("db")
        scrub_finds_nothing(home, "db")
        replicas_are_sound_and_equal(nodes, volume_id)
    return None


def a_link_cut_both_ways_again_and_again_is_a_pause():
    return cut_under_load(("both",), lambda nodes: nodes[1:], 31)


def a_link_cut_in_one_direction_again_and_again_is_a_pause():
    return cut_under_load(("to", "from"), lambda nodes: nodes[1:], 32)


def a_home_cut_off_from_all_other_copies_serves_from_its_own():
    return cut_under_load(("both", "to", "from"), lambda nodes: nodes[:1], 33)


def has_lost_the_others(home):
    return sum(c["session"] == "lost" for c in clusters.mirror_of(home)["copies"]) == clusters.NODES - 1


def a_home_cut_off_and_given_up_for_another_serves_no_more_and_its_writes_are_there():
    if reason := why_no_network():
        return reason
    with network(), net_cluster(grace_s=5) as (directory, nodes):
        volume_id = volume_make(nodes[0], size_bytes=NET_VOLUME_BYTES)
        verifier = harness.Verifier(nodes[0], directory, 4096, NET_VOLUME_BYTES)
        for turn, (old, new) in enumerate(((nodes[0], nodes[1]), (nodes[1], nodes[2]))):
            verifier.daemon = old
            verifier.load_start("db", seed=turn, depth=8)
            harness.wait_until(lambda home=old: clusters.mirror_of(home)["intents"], "writes", every_s=0.02)
            old.cut("both")
            harness.wait_until(lambda home=old: has_lost_the_others(home), "loss of the others", every_s=0.02)
            time.sleep(0.3)  # load that must not be answered: nobody else has it
            new.oxbow("volume", "move", "db", "--to", new.name)
            harness.wait_until(lambda home=new: clusters.serves(home), f"service by {new.name}", 60)
            expect(not clusters.serves(old), f"{old.name} serves what is {new.name}'s")
            old.cut("none")  # its client has waited, and is forwarded now
            no_refusals(verifier.load_stop())
            verifier.daemon = new
            verifier.check("db")
            wait_healthy(new)
            verifier.check("db")
        replicas_are_sound_and_equal(nodes, volume_id)
    return None


# ---- hosts over NVMe/TCP ---------------------------------------------------------------------------------------------


def a_host_over_nvme_sees_pauses_while_replicas_and_its_home_are_killed():
    rng = random.Random(40)
    with cluster(clusters.open_node) as (_, nodes):
        home = nodes[0]
        volume_id = volume_make(home, size_bytes=VOLUME_BYTES)
        host = load_test.start(home, "--volume", "db", "--rw", "mixed", "--depth", "32", "--queues", "2", "--verify", "--time", "12")
        for turn in range(9):
            sleep_some(rng, 0.1, 0.7)
            victim = nodes[(turn + 1) % len(nodes)]
            victim.kill()
            if turn % 3 == 1:
                sleep_some(rng, 0, 3)
            victim.start()
        report = load_test.fine(load_test.end(host))
        print(f"   9 kills: {report['associations']} associations, {report['replayed']} commands replayed, "
              f"{report['checked_units']} units checked, longest pause {report['longest_pause_ms']} ms")
        expect(report["associations"] > 1 and report["replayed"] > 0, f"nobody noticed: {report}")
        wait_healthy(home)
        scrub_finds_nothing(home, "db")
        replicas_are_sound_and_equal(nodes, volume_id)


# ---- a pool that is full ---------------------------------------------------------------------------------------------


def qemu_io(home, *commands):
    done = home.qemu_io("db", *commands, check=False)
    return done.stdout + done.stderr


def a_full_pool_of_one_node_is_an_error_to_the_client_and_no_copy_is_lost():
    with cluster(pool_bytes=(GIB, GIB, 64 * MIB)) as (_, nodes):
        home = nodes[0]
        volume_id = volume_make(home, size_bytes=256 * MIB)
        said = qemu_io(home, "write -P 7 0 128M")
        expect("No space" in said, f"writing more than fits: {said}")
        expect(clusters.is_healthy(home), f"a full pool cost a copy: {clusters.mirror_of(home)}")
        nodes[2].kill()  # full, and killed
        nodes[2].start()
        wait_healthy(home)
        said = qemu_io(home, "discard 0 256M", "write -P 9 0 1M", "read -P 9 0 1M")
        expect("failed" not in said and "No space" not in said, f"after making room: {said}")
        expect(clusters.is_healthy(home), f"a full pool cost a copy: {clusters.mirror_of(home)}")
        replicas_are_sound_and_equal(nodes, volume_id)


# ---- that the checks can fail ----------------------------------------------------------------------------------------


def fails(sentence, check, *arguments):
    try:
        check(*arguments)
    except harness.Broken as why:
        expect(sentence in str(why), f"another complaint than '{sentence}': {why}")
    else:
        raise harness.Broken(f"nobody complained that {sentence}")


def rot_is_found(complaint, rot):
    with cluster(pool_bytes=(64 * MIB,) * clusters.NODES) as (_, nodes):
        home = nodes[0]
        home.oxbow("cluster", "set", "--scrub-every", "never")  # another scrub could repair the block first
        volume_id = volume_make(home, size_bytes=VOLUME_BYTES)
        with home.connected("db") as handle:
            handle.pwrite(clusters.twin_blocks()[0], MIB)
        qemu_io(home, "write -P 0xab 0 1M", "flush")
        harness.wait_until(lambda: clusters.mirror_of(home)["intents"] == 0, "regions at rest", 30, every_s=0.05)
        replicas_are_sound_and_equal(nodes, volume_id)
        rot(nodes[1].pool_path)
        fails(complaint, replicas_are_sound_and_equal, nodes, volume_id)
        start_all(nodes)
        wait_healthy(home)
        fails("replicas of db differ", scrub_finds_nothing, home, "db")
        wait_healthy(home)
        scrub_finds_nothing(home, "db")  # only now: a scrub that ended just before the kill may be resumed after it
        replicas_are_sound_and_equal(nodes, volume_id)


def what_is_written_into_one_copy_behind_a_daemons_back_is_found_by_scrub_and_by_comparing():
    # The block fails its checksum, so the comparison cannot read it.
    rot_is_found("n1/pool: device I/O error", lambda path: clusters.rot_one_block(path, 0xab))
    rot_is_found("the replicas differ", clusters.twin_swap)


TESTS = [
    what_is_written_into_one_copy_behind_a_daemons_back_is_found_by_scrub_and_by_comparing,
    all_killed_with_writes_in_flight_no_copies_differ_and_no_block_reads_two_ways,
    all_killed_with_a_home_that_has_no_copy_it_is_the_same_whichever_is_read,
    a_link_cut_both_ways_again_and_again_is_a_pause,
    a_link_cut_in_one_direction_again_and_again_is_a_pause,
    a_home_cut_off_from_all_other_copies_serves_from_its_own,
    a_home_cut_off_and_given_up_for_another_serves_no_more_and_its_writes_are_there,
    a_host_over_nvme_sees_pauses_while_replicas_and_its_home_are_killed,
    a_full_pool_of_one_node_is_an_error_to_the_client_and_no_copy_is_lost,
]

if __name__ == "__main__":
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
