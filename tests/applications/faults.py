"""The faults under the databases. Each begins while they commit, and ends with all daemons running. It returns what it did."""
import time

import clusters
import harness
import mesh
from applications import rig
from harness import wait_until
from namespaces import SHM_LOSSES


def others(nodes, node):
    return [other for other in nodes if other is not node]


def database_draw(rng, client):
    """Its name. PostgreSQL comes as often as the two SQLite databases together."""
    return rng.choices(client.databases, weights=(2, 1, 1))[0].name


def stall_in_a_commit(rng, victims, name):
    """Of the database with that name."""
    for node in victims:
        node.disk.stall_at(sectors=3, mark=name)
    wait_until(lambda: any(node.disk.has_stalled() for node in victims), f"write of {name} on a disk", rig.PATIENCE_S)
    harness.sleep_some(rng, 0, 0.1)


def come_back(rng, victim, client):
    """At once, or after it has missed commits."""
    if victim is not client.node and rng.random() < 0.7:
        client.wait_commits(5)
    victim.start()


def kill(rng, nodes, client):
    victim, shm = rng.choice(nodes), rng.choice(("kept", *SHM_LOSSES))
    victim.kill()
    victim.boot.shm_set(shm)
    come_back(rng, victim, client)
    return f"kill of {victim.name}, /dev/shm {shm}"


def kill_all(rng, nodes, client):
    shm = rng.choice(("kept", *SHM_LOSSES))
    with client.device.paused_before_flush(database_draw(rng, client)):
        clusters.kill_all(nodes)
    for node in nodes:
        node.boot.shm_set(shm)
    clusters.start_all(nodes)
    return f"kill of all, /dev/shm {shm}"


def restart(rng, nodes, client):
    victim = rng.choice(nodes)
    rig.stop([victim])
    come_back(rng, victim, client)
    return f"restart of {victim.name}"


def restart_over_a_new_label(rng, nodes, client):
    """The node misses only a write of the superblock, which on ext4 has the same CRC32C in every version."""
    victim = rng.choice(others(nodes, client.node))
    client.databases_stop()
    client.unmount()
    rig.stop([victim])
    client.label_set(f"{rng.getrandbits(32):x}")
    client.detach()
    victim.start()
    return f"restart of {victim.name} while the label changes"


def power_cut(rng, nodes, client):
    """If the databases were on that node, they go on from another before it returns."""
    victim = rng.choice(nodes)
    stall_in_a_commit(rng, [victim], name := database_draw(rng, client))
    torn = rig.power_cut([victim], rng.getrandbits(32))
    if victim is client.node:
        client.crash()
        client.start_and_check(rng.choice(others(nodes, victim)))
        client.load_start()
    come_back(rng, victim, client)
    return f"power cut of {victim.name} under {name}, torn blocks {torn}"


def blackout(rng, nodes, client):
    stall_in_a_commit(rng, nodes, name := database_draw(rng, client))
    torn = rig.power_cut(nodes, rng.getrandbits(32))
    client.crash()
    clusters.start_all(nodes)
    if rng.random() < 0.5:  # else the replicas are compared before recovery overwrites what was torn
        client.start_and_check(rng.choice(nodes))
        client.load_start()
    return f"power cut of all under {name}, torn blocks {torn}"


def kill_amid_power_cuts(rng, nodes, client):
    """The client's machine stays up, so it does not repeat the writes that only its own disk still has."""
    victims, shm = others(nodes, client.node), rng.choice(SHM_LOSSES)
    with client.device.paused_before_flush(name := database_draw(rng, client)):
        client.node.kill()
    torn = rig.power_cut(victims, rng.getrandbits(32))
    client.node.boot.shm_set(shm)
    clusters.start_all(nodes)
    return f"kill of {client.node.name}, /dev/shm {shm}, and power cut of the others under {name}, torn blocks {torn}"


def partial_partition(rng, nodes, client):
    """One link that the databases use, and among three nodes maybe also one node's way to etcd. That always leaves them a way."""
    primary = clusters.wait_primary(nodes, rig.VOLUME)
    far = primary if primary is not client.node else rng.choice(others(nodes, primary))
    link = rng.sample(mesh.both_ways(client.node.index, far.index), rng.choice((1, 2)))
    etcd = mesh.both_ways(rng.choice((client.node, primary, rng.choice(nodes))).index, mesh.ETCD)
    ways = rng.choice((link, etcd, *[(*link, *etcd)] * (len(nodes) > 2)))
    longest_s = 0
    with mesh.broken(*ways):
        until = time.monotonic() + rng.uniform(5, 15)
        while (began := time.monotonic()) < until:
            client.wait_commits(2)
            longest_s = max(longest_s, time.monotonic() - began)
    names = {mesh.ETCD: "etcd", **{node.index: node.name for node in nodes}}
    lost = ", ".join(f"{names[sender]} to {names[receiver]}" for sender, receiver in ways)
    return f"no packets from {lost}, primary {primary.name}, pause {longest_s:.0f} s"


FAULTS = (kill, kill_all, restart, restart_over_a_new_label, power_cut, blackout, blackout, kill_amid_power_cuts,
          partial_partition, partial_partition)
