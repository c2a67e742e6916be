#!/usr/bin/python3
"""A cluster whose etcd Oxbow manages, with real daemons and Debian's etcd, in a network namespace of its own. Needs root.

    tests/cluster/managed_test.py [NAME ...]

There is no systemd here, so each member is a detached process. tests/daemon/deb_cluster_test.py has the unit.
"""
import base64
import contextlib
import hashlib
import itertools
import json
import os
import pathlib
import pty
import re
import shutil
import signal
import socket
import sqlite3
import struct
import subprocess
import sys

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
import harness  # noqa: E402
from cluster.rolling_machine import BLOCKS, VOLUME_BYTES, Qemu, Writer  # noqa: E402
from daemon.catalogue_test import crc32c  # noqa: E402
from frontends import nvme_wire  # noqa: E402
from harness import MIB, expect, wait_until  # noqa: E402

SUBNETS = itertools.count(1)
HOST_NQN = "nqn.2014-08.org.nvmexpress:uuid:0d41ef3c-8a0e-4b13-9a4e-5f6bb2a4c0de"
SO_RCVBUFFORCE = 33


def run(*command, **options):
    return subprocess.run(command, capture_output=True, text=True, check=False, timeout=240, **options)


def unwrap(token):
    return json.loads(base64.b64decode(token.split(":", 1)[1]))


def wrap(prefix, fields):
    return prefix + base64.b64encode(json.dumps(fields, separators=(",", ":")).encode()).decode()


@contextlib.contextmanager
def nodes(*options_of_each):
    """Started, and in no cluster. They are called a, b, c ..."""
    subnet = next(SUBNETS)
    with harness.scratch_dir() as directory, contextlib.ExitStack() as stack:
        made = [clusters.ManagedEtcdNode(directory, chr(ord("a") + i), f"10.0.{subnet}.{i + 1}", *options)
                for i, options in enumerate(options_of_each)]
        for node in made:
            run("ip", "address", "add", f"{node.address}/32", "dev", "lo")
            stack.callback(node.power_off)
            node.start()
        yield made


def form(first, *others):
    first.cli("cluster", "init", "--address", first.address)
    for node in others:
        node.join(first)


def wait_members(everyone, voters, learners=(), limit_s=90):
    """As each node says, and as etcd itself lists them."""
    wanted = {**{n.address: False for n in voters}, **{n.address: True for n in learners}}

    def agrees(node):
        with contextlib.suppress(harness.Gone):
            cluster = node.cluster()
            return (cluster.get("managed", {}).get("is_settled") and all(m["answers"] for m in cluster["members"]) and
                    {m["endpoint"] for m in cluster["members"]} == {f"https://{n.address}:4423" for n in voters} and
                    {m["node"] for m in cluster["managed"]["members"]} == {n.name for n in (*voters, *learners)})
        return False
    wait_until(lambda: all(map(agrees, everyone)), f"members {wanted}", limit_s, 0.2)
    listed = json.loads(voters[0].etcdctl("member", "list", "-w", "json").stdout)["members"]
    expect({m["name"]: m.get("isLearner", False) for m in listed} == wanted, f"etcd lists {listed}")
    wait_until(lambda: all(bool(n.etcd_pid()) == (n.address in wanted) for n in everyone), "etcd on just these nodes", every_s=0.1)


def wait_roles(everyone, voter_count, learner_count):
    """Whichever nodes they are. Returns the voters."""
    def chosen():
        members = everyone[0].cluster()["managed"]["members"]
        roles = [[n for n in everyone for m in members if (m["node"], m["role"]) == (n.name, role)] for role in ("voter", "learner")]
        return roles if (len(roles[0]), len(roles[1]), len(members)) == (voter_count, learner_count, voter_count + learner_count) else None
    voters, learners = wait_until(chosen, f"{voter_count} voters and {learner_count} learners", 90, 0.2)
    wait_members(everyone, voters, learners)
    return voters


@contextlib.contextmanager
def writing(node, volume, versions):
    """Verified writes through `node` meanwhile. Afterwards every block is read once more."""
    writer = Writer(Qemu(node.nbd, volume), versions)
    writer.start()
    try:
        yield
        rounds = writer.rounds
        wait_until(lambda: writer.failure or writer.rounds > rounds + BLOCKS, "another pass over the volume", 120, 0.1)
        expect(not writer.failure, writer.failure)
    finally:
        writer.is_wanted = False
        writer.join(5)
        writer.disk.process.kill()
        writer.disk.process.wait()


def volume_make(node, holders):
    for holder in holders:
        holder.pool_make()
    wait_until(lambda: len(node.api.call("GET", "/v1/pool-records")["pools"]) == len(holders), "all pools", every_s=0.05)
    node.oxbow("volume", "create", "db", "--size", str(VOLUME_BYTES), "--replicas", str(len(holders)))
    return [0] * BLOCKS


def wait_offline(node, lost):
    wait_until(lambda: not any(n["is_alive"] for n in node.api.nodes() if n["name"] == lost.name),
               f"end of the heartbeat of {lost.name}", every_s=0.1)


def recover(node, *options, status=0):
    """Once every node has noticed that the majority is gone."""
    words = ("cluster", "recover", "--yes", *options)
    done = wait_until(lambda: "still has a leader" not in (r := node.cli(*words, status=None)).stderr and r,
                      "a leader that steps down", every_s=0.5)
    expect(done.returncode == status, f"{done}")
    return done


def the_voters_follow_the_nodes_as_they_join_die_and_are_forgotten():
    with nodes((), (), (), ()) as (a, b, c, d):
        printed = a.cli("cluster", "init", "--address", a.address).stdout
        expect(re.fullmatch(r"oxbow cluster join oxbow-cluster-2:\S+\n", printed), f"init printed: {printed}")
        said = b.cli(*printed.split()[1:], "--address", b.address).stdout
        expect("does not survive the loss of a" in said and "join a third node" in said, f"the second node said: {said}")
        wait_members((a, b), voters=(a,), learners=(b,))
        expect("does not survive the loss of a" in b.cli("cluster", "status").stdout, b.cli("cluster", "status").stdout)
        said = c.join(b)
        expect("3 voters" in said, f"the third node said: {said}")
        wait_members((a, b, c), voters=(a, b, c))

        before = a.etcd_pid()
        a.kill()
        a.start()
        a.stop()
        a.start()
        expect(a.etcd_pid() == before, "a restart of oxbowd touched etcd")

        volume_make(a, (a, b, c))
        a.oxbow("volume", "create", "solo", "--size", "4M", "--pools", "a-1")
        b.cli("volume", "move", "db", "--to", "b")
        b.refuses("is online", "node", "forget", "a", "--yes")
        a.power_off()
        wait_offline(b, a)
        b.refuses('"solo"', "node", "forget", "a", "--yes")
        expect(len(b.api.volume("db")["mirror"]["copies"]) == 3, "a refused command removed a replica")
        a.start()
        b.cli("volume", "delete", "solo", "--yes")
        a.oxbow("volume", "create", "cache", "--size", "4M", "--pool", "a-1")
        wait_until(lambda: "cache" in b.cli("volume", "list").stdout, "the local volume in the list")
        a.power_off()
        wait_offline(b, a)
        b.refuses("With --yes", "node", "forget", "a")
        expect("go with node a: cache" in b.cli("node", "forget", "a", "--yes").stderr, "a local volume is dropped in silence")
        members = b.cluster()["members"]
        expect(all(m["answers"] for m in members), f"after the command, etcd's members are {members}")
        wait_roles((b, c), 1, 1)
        d.join(c)
        wait_members((b, c, d), voters=(b, c, d))
        wait_until(lambda: all(n.snapshots() for n in (b, c, d)), "a snapshot on every node", 90, 0.2)


def a_further_node_is_a_client_unless_it_brings_another_zone():
    with nodes(("--zone", "x"), ("--zone", "x"), ("--zone", "y"), ("--zone", "y"), ("--zone", "z")) as (a, b, c, d, e):
        form(a, b, c, d)
        wait_members((a, b, c, d), voters=(a, b, c))
        versions = volume_make(d, (a, b, d))
        with writing(d, "db", versions):
            e.join(d)
            voters = wait_roles((a, b, c, d, e), 3, 0)
        expect(c in voters and e in voters, f"the voters are {[n.name for n in voters]}")


def the_only_voter_hands_etcd_over_when_it_leaves_and_the_last_node_ends_it():
    with nodes((), ()) as (a, b):
        form(a, b)
        a.cli("cluster", "set", "--default-replicas", "2")
        b.power_off()
        wait_offline(a, b)
        a.cli("node", "cordon", "a")
        a.refuses("etcd needs this node while b is offline", "cluster", "leave", "--yes")
        duties = {n["name"]: n["duty"] for n in a.api.nodes()}
        expect(duties["a"] == "cordoned", "the refusal ended the cordon")
        b.start()
        wait_until(lambda: all(n["is_alive"] for n in a.api.nodes()), "the heartbeat of b", every_s=0.1)
        wait_members((a, b), voters=(a,), learners=(b,))
        a.cli("cluster", "leave", "--yes")
        expect(not a.etcd_dir.exists() and a.cluster()["metastore"] == "file", "the node that left kept the cluster's files")
        wait_members((b,), voters=(b,))
        expect(b.oxbow("cluster", "settings")["default_replicas"] == 2, "the records did not survive")
        a.join(b)
        wait_members((a, b), voters=(b,), learners=(a,))
        a.cli("cluster", "leave", "--yes")
        b.cli("cluster", "leave", "--yes")
        expect(not b.etcd_dir.exists() and run("pgrep", "-f", f"name={b.address} ").returncode == 1, "etcd outlived its cluster")
        expect(list(pathlib.Path(b.data_dir).glob("etcd.old-*/data-*/member/snap/db")), "the last records were deleted")
        form(b)


def a_member_whose_data_is_lost_never_starts_empty_and_is_replaced():
    with nodes((), (), ()) as (a, b, c):
        form(a, b, c)
        wait_members((a, b, c), voters=(a, b, c))
        c.power_off()
        shutil.rmtree(c.etcd_dir)
        c.start()
        wait_until(lambda: c.logged("etcd.data_lost"), "the loss in the log", every_s=0.1)
        expect(not c.etcd_pid(), "a voter was started without its data")
        wait_until(lambda: any("does not work" in line for n in (a, b, c) for line in n.logged("etcd.member_removed")), "removal", 90, 0.2)
        wait_members((a, b, c), voters=(a, b, c))


def a_repeated_init_spares_etcd_while_the_metastores_file_cannot_be_opened():
    with nodes(()) as (a,):
        form(a)
        before, pid = a.cluster()["id"], a.etcd_pid()
        a.kill()
        file = pathlib.Path(a.data_dir, "metastore.db")
        aside = file.rename(file.with_name("aside"))
        file.mkdir()
        a.boot()
        wait_until(lambda: a.cli("version", status=None).returncode == 0 and a.cli("ready", status=None).returncode == 1, "the API")
        a.refuses("the metastore is", "cluster", "init", "--address", a.address)
        expect(a.etcd_pid() == pid and not list(file.parent.glob("etcd.old*")), "etcd was set aside")
        a.kill()
        file.rmdir()
        aside.rename(file)
        a.start()
        expect(a.cluster()["id"] == before, f"{a.cluster()}")


def a_node_that_was_off_while_etcd_moved_finds_it():
    with nodes(*[()] * 6) as (a, b, c, d, e, f):
        form(a, b, c, d, e, f)
        wait_members((a, b, c, d, e, f), voters=(a, b, c))
        d.power_off()
        for node in (a, b, c):
            node.cli("cluster", "leave", "--yes")
        d.start()
        wait_members((d, e, f), voters=(d, e, f))


def one_command_recovers_a_lost_majority_and_the_old_voters_follow_when_they_return():
    with nodes((), (), ()) as (a, b, c):
        form(a, b, c)
        wait_members((a, b, c), voters=(a, b, c))
        versions = volume_make(c, (a, b, c))
        with writing(c, "db", versions):
            c.refuses("has a majority", "cluster", "recover", "--yes")
        a.oxbow("volume", "create", "far", "--size", "1M", "--copies", "a-1")
        c.oxbow("volume", "label", "db", "last=change")
        a.power_off()
        wait_until(lambda: "is going on without a." in c.cli("cluster", "status", status=None).stdout,
                   "the lost voter in the status", every_s=0.5)
        b.power_off()
        wait_until(lambda: "oxbow cluster recover" in c.cli("status", status=None).stdout, "the advice to recover", every_s=0.5)
        wait_until(lambda: "reaches no majority" in c.cli("cluster", "status", status=None).stdout, "the outage in the status", every_s=0.5)
        c.refuses("metastore", "node", "forget", "b", "--yes")
        wait_until(lambda: "'oxbow cluster status' shows what is wrong" in c.text("node", "maintenance", "c", status=1),
                   "a refusal that is not in doubt", 60, 0.5)
        c.refuses("run 'oxbow cluster recover' first", "volume", "salvage", "--all")
        said = c.text("volume", "why", "far")
        expect("its primary, a, or the metastore" in said and "oxbow cluster status" in said, said)
        c.refuses("--yes", "cluster", "recover")
        done = recover(c)
        expect("from this node's member" in done.stdout, f"{done}")
        expect(c.api.volume("db")["labels"] == {"last": "change"}, "the last change was lost")
        c.cli("cluster", "set", "--default-replicas", "2")
        for lost in (a, b):  # until its old heartbeat ends, one may be made a learner, which never starts
            wait_offline(c, lost)
        wait_until(lambda: c.cluster()["managed"]["is_settled"], "settled etcd, which 'node forget' waits for", every_s=0.2)
        a.boot()
        b.boot()
        wait_members((a, b, c), voters=(a, b, c))
        expect(all(n.oxbow("cluster", "settings")["default_replicas"] == 2 for n in (a, b)), "the old majority formed again")
        expect((a.etcd_dir / "removed/member/snap/db").exists(), "the old member's data was not kept")
        with writing(a, "db", versions):
            wait_until(lambda: a.cli("status", "--check", status=None).returncode == 0, "a healthy cluster", 90, 0.5)


def recovery_takes_the_latest_records_and_a_snapshot_when_there_are_no_others():
    with nodes((), (), (), ()) as (a, b, c, d):
        form(a, b, c, d)
        wait_members((a, b, c, d), voters=(a, b, c))
        a.cli("cluster", "set", "--default-replicas", "2")
        wait_until(d.snapshots, "a first snapshot", 60, 0.2)
        shutil.rmtree(d.etcd_dir / "snapshots")
        wait_until(d.snapshots, "another snapshot", 90, 0.2)
        a.cli("cluster", "set", "--default-replicas", "3")
        a.power_off()
        b.power_off()
        wait_until(lambda: not any(m["is_leader"] for m in c.cluster()["members"]), "the loss of the leader", every_s=0.2)
        expect("member on c has later records" in recover(d, status=1).stderr, "d does not name c")
        c.power_off()
        c.boot()
        wait_until(lambda: c.is_listening(4424), "etcd on c", every_s=0.1)
        d.refuses("member on c has later records", "cluster", "recover", "--yes")

        c.power_off()
        for lost in (*c.etcd_dir.glob("data-*"), c.etcd_dir / "snapshots"):
            shutil.rmtree(lost, ignore_errors=True)
        c.boot()
        wait_until(lambda: c.logged("etcd.data_lost"), "the loss in the log", every_s=0.1)
        c.refuses("neither a copy of etcd's database nor a snapshot", "cluster", "recover", "--yes")
        expect("snapshot of" in d.cli("cluster", "recover", "--yes").stdout, "another source was used")
        wait_members((c, d), voters=(d,), learners=(c,))
        expect(c.oxbow("cluster", "settings")["default_replicas"] == 2, "the records are not those of the snapshot")


def join_and_recover_take_a_new_address_without_a_restart():
    def readdress(node):
        node.kill()
        if pid := node.etcd_pid():  # in order, or its database may be behind the learner's
            os.kill(pid, signal.SIGTERM)
            wait_until(lambda: not node.etcd_pid(), f"end of etcd on {node.name}")
        run("ip", "address", "delete", f"{node.address}/32", "dev", "lo")
        node.address += "0"
        run("ip", "address", "add", f"{node.address}/32", "dev", "lo")
        node.boot()
        wait_until(lambda: node.logged("cluster.address_lost"), "the complaint", every_s=0.1)

    with nodes((), ()) as (a, b):
        form(a, b)
        versions = volume_make(a, (a, b))
        with writing(a, "db", versions):
            pass
        readdress(b)
        b.join(a)
        wait_members((a, b), voters=(a,), learners=(b,))
        readdress(a)
        done = recover(a, "--address", a.address)
        expect("oxbow cluster join" in done.stderr, f"no word about the other nodes: {done}")
        wait_members((a, b), voters=(a,), learners=(b,))
        with writing(b, "db", versions):
            wait_until(lambda: a.cli("status", "--check", status=None).returncode == 0, "a healthy cluster", 90, 0.5)


def a_new_secret_shuts_out_the_old_credentials_while_a_volume_is_written():
    with nodes((), (), (), ()) as (a, b, c, d):
        form(a, b, c, d)
        versions = volume_make(a, (a, b, c))
        d.power_off()
        wait_offline(a, d)
        a.refuses("offline: d", "cluster", "rotate-secret")
        a.cli("node", "forget", "d")
        token, old = b.token(), unwrap(a.api.call("GET", "/v1/cluster/ticket")["ticket"])
        shutil.copy(a.etcd_dir / "node.pem", d.etcd_dir)
        shutil.copy(a.etcd_dir / "ca.pem", d.etcd_dir)
        wait_until(lambda: d.etcdctl("get", "oxbow/format", at=a).returncode == 0, "a read with a copy of a's certificate", every_s=0.2)
        a.cli("ready", "--in-sync", "--wait", "60")
        a.cli("volume", "move", "db", "--to", "a")  # which pins it
        wait_until(lambda: a.api.volume("db")["mirror"]["is_here"], "the primary", every_s=0.1)
        with writing(b, "db", versions):  # which forwards to the primary
            ended = {n.name: n.log_text().count("the TLS setting changed") for n in (a, b, c)}
            b.cli("cluster", "rotate-secret")
            wait_until(lambda: all(n.log_text().count("the TLS setting changed") > ended[n.name] for n in (a, b, c)),
                       "end of the connections that proved the old secret", every_s=0.2)
        expect(not a.logged("replica_set.reduced"), "a replica has left the in-sync set")
        wait_members((a, b, c), voters=(a, b, c))
        new = [unwrap(n.api.call("GET", "/v1/cluster/ticket")["ticket"]) for n in (a, b, c)]
        expect(len({t["secret"] for t in new}) == 1 and new[0]["secret"] != old["secret"], "the secret is not new on every node")
        shutil.copy(a.etcd_dir / "ca.pem", d.etcd_dir)
        for voter in (a, b, c):
            expect(d.etcdctl("get", "oxbow/format", at=voter).returncode != 0, f"etcd on {voter.name} still admits the old certificate")
        expect(not [t for t in a.oxbow("token", "list")["tokens"] if t["name"].startswith("join-")], "join tokens are left")

        # New connections between the nodes use the new secret, and a node that missed it comes back with a new token.
        with writing(a, "db", versions):
            c.kill()
            c.start()
            c.cli("ready", "--in-sync", "--wait", "60")
        d.boot()
        wait_until(lambda: d.cli("cluster", "status", status=None).returncode == 0, "the API of the forgotten node", every_s=0.1)
        wait_until(lambda: "run 'oxbow cluster join' here" in d.cli("status", status=None).stdout,
                   "the hint for a node with the old CA", every_s=0.2)
        d.refuses("does not share this node's CA", "cluster", "recover", "--yes")
        d.refuses("another key", "cluster", "join", token)
        d.cli("cluster", "join", b.token())
        wait_members((a, b, c, d), voters=(a, b, c))


def a_forgotten_node_loses_its_access_and_the_apis_clients_keep_theirs():
    with nodes((), (), (), ()) as (a, b, c, d):
        def remotely(node, token, *words):
            ca.with_suffix(".token").write_text(token)
            return subprocess.run([harness.OXBOW, "-q", "-s", f"https://{node.address}:4422", "--ca-file", ca, "--token-file",
                                   ca.with_suffix(".token"), *words], capture_output=True, text=True, check=False)

        def admits(token):
            return subprocess.run(["curl", "-sf", "--noproxy", "*", "--cacert", ca, "-H", f"Authorization: Bearer {token}",
                                   f"https://{a.address}:4422/v1/version"], capture_output=True, check=False).returncode == 0

        form(a, b, c)
        wait_members((a, b, c), voters=(a, b, c))
        versions = volume_make(a, (a, b))
        ca = shutil.copy(a.etcd_dir / "ca.pem", a.etcd_dir.parent / "client.pem")
        old = unwrap(c.api.call("GET", "/v1/cluster/ticket")["ticket"])
        node_token = base64.b64encode(hashlib.sha256(f"Oxbow node token\n{json.loads(old['state'])['ca']['key']}".encode()).digest())
        known = [node_token.decode(), unwrap(a.token())["token"]]
        for name in ("child", "grandchild"):
            known.append(remotely(a, known[-1], "token", "create", name, "--role", "admin").stdout.strip())
        admin = c.oxbow("token", "create", "admin", "--role", "admin")["token"]
        c.power_off()
        wait_offline(a, c)
        expect(all(map(admits, known)) and c.etcdctl("get", "oxbow/format", at=a).returncode == 0, "it is refused even before")
        with writing(b, "db", versions):
            done = remotely(b, admin, "node", "forget", "c")
        expect(done.returncode == 0 and not done.stderr, f"{done}")
        expect(admits(admin) and not any(map(admits, known)), f"admitted: {list(map(admits, known))}")
        expect(unwrap(a.api.call("GET", "/v1/cluster/ticket")["ticket"])["secret"] != old["secret"], "the secret is the same")
        d.join(a)
        wait_members((a, b, d), voters=(a, b, d))
        shutil.copy(a.etcd_dir / "ca.pem", c.etcd_dir)
        expect(c.etcdctl("get", "oxbow/format", at=d).returncode != 0, "etcd still admits its certificate")
        expect(remotely(d, admin, "volume", "list").returncode == 0, "a client with the old CA cannot use the new node")
        d.cli("cluster", "rotate-secret")
        expect("cannot verify" in remotely(a, admin, "volume", "list").stderr, "the old CA still signs for the API")


def a_node_that_recovered_apart_from_a_cluster_with_a_new_secret_is_not_said_to_have_joined():
    with nodes((), ()) as (a, b):
        form(a, b)
        wait_members((a, b), voters=(a,), learners=(b,))
        b.power_off()
        wait_offline(a, b)
        a.cli("node", "forget", "b")
        a.cli("cluster", "rotate-secret")
        a.power_off()
        b.boot()
        wait_until(lambda: "reaches no majority" in b.cli("cluster", "status", status=None).stdout, "the outage in the status", every_s=0.2)
        b.cli("cluster", "recover", "--yes")
        a.start()
        b.refuses("no longer share a CA", "cluster", "join", a.token())


def a_join_token_expires_and_wrong_ones_change_nothing():
    with nodes((), (), ()) as (a, b, other):
        a.refuses("not an IP address", "cluster", "init", "--address", "0.0.0.0")
        a.refuses("does not have the address", "cluster", "init", "--address", "10.99.0.1")
        a.refuses("no network address", "cluster", "init")
        a.refuses("not in a cluster whose etcd Oxbow manages", "cluster", "recover", "--yes")
        form(a)
        form(other)
        first = a.cluster()["id"]
        a.cli("cluster", "init")
        expect(a.cluster()["id"] == first, "a second init made another cluster")
        good, brief = a.token(), a.token("--expires", "1s")
        other.refuses("in another cluster", "cluster", "join", good)
        wait_until(lambda: "has expired" in other.cli("cluster", "join", brief, status=None).stderr, "the end of the token", every_s=0.3)
        revoked = a.oxbow("cluster", "join-token")
        a.cli("token", "revoke", revoked["name"])
        elsewhere = wrap("oxbow-cluster-2:", {**unwrap(good), "url": f"https://{other.address}:4422"})
        nobody = wrap("oxbow-cluster-2:", {**unwrap(good), "url": f"https://{b.address}:4422"})
        for token, sentence in ((brief, "has expired"), (revoked["ticket"], "was revoked"), (good[:-12], "invalid or incomplete"),
                                (elsewhere, "another key"), (nobody, "cannot reach")):
            b.refuses(sentence, "cluster", "join", token, "--address", b.address)
        expect(b.cluster()["metastore"] == "file" and not b.etcd_dir.exists(), "a refused token left something")

        # As it arrives in a mail that is saved on Windows.
        mail = pathlib.Path(b.directory, "mail.txt")
        wrapped = "\r\n".join(re.findall(".{1,72}", good))
        mail.write_text(f"Run this:\r\n  oxbow cluster join {wrapped}\r\nThanks\r\n", encoding="utf-16")
        b.cli("cluster", "join", str(mail), "--address", f" {b.address}/24")
        wait_members((a, b), voters=(a,), learners=(b,))


def init_finds_the_only_address_and_asks_among_several():
    with nodes((), ()) as (a, b), contextlib.ExitStack() as stack:
        run("ip", "link", "add", "one", "up", "type", "veth", "peer", "name", "two")
        stack.callback(run, "ip", "link", "delete", "one")
        run("ip", "link", "set", "two", "up")
        run("ip", "address", "add", "10.1.0.1/24", "dev", "one")
        wait_until(lambda: a.cluster()["addresses"] == ["10.1.0.1"], "a carrier", every_s=0.05)
        a.cli("cluster", "init")
        expect(a.cluster()["managed"]["address"] == "10.1.0.1", a.cluster())
        run("ip", "address", "add", "10.2.0.1/24", "dev", "two")
        b.refuses("several addresses", "cluster", "init")
        ours, theirs = pty.openpty()
        os.write(ours, f"{b.cluster()['addresses'].index('10.2.0.1') + 1}\n".encode())
        done = run(harness.OXBOW, "-s", b.socket, "cluster", "init", stdin=theirs)
        expect("Which address" in done.stderr and b.cluster()["managed"]["address"] == "10.2.0.1", done.stderr)


@contextlib.contextmanager
def stored_ticket(node):
    """To be edited while the daemon is down. Its CA is in ca.pem in the node's folder."""
    with contextlib.closing(sqlite3.connect(f"{node.data_dir}/metastore.db")) as file, file:
        seq, revision, value = file.execute("SELECT seq, revision, value FROM version WHERE key = 'moved' ORDER BY seq DESC").fetchone()
        text = re.search(rb"oxbow-cluster-1:[A-Za-z0-9+/=]+", value)[0].decode()
        ticket = unwrap(text)
        ca = json.loads(ticket["state"])["ca"]
        pathlib.Path(node.directory, "ca.pem").write_text(ca["certificate"] + ca["key"])
        yield ticket
        value = value.replace(text.encode(), wrap("oxbow-cluster-1:", ticket).encode())
        crc = crc32c(struct.pack("<QQ", revision, 0) + b"moved\0" + value)
        file.execute("UPDATE version SET value = ?, crc = ? WHERE seq = ?", (value, crc, seq))


def date_the_ca(node, days):
    """Leaves the node as 0.3.0 would have: its CA ends in so many days, and its member of etcd runs with that."""
    node.kill()
    with stored_ticket(node) as ticket:
        state = json.loads(ticket["state"])
        ticket["ca"] = state["ca"]["certificate"] = run("openssl", "x509", "-in", "ca.pem", "-key", "ca.pem", "-days", str(days),
                                                        cwd=node.directory).stdout
        expect("BEGIN CERTIFICATE" in ticket["ca"], "openssl made no certificate")
        ticket["state"] = json.dumps(state)
    pid = node.etcd_pid()
    command = pathlib.Path(f"/proc/{pid}/cmdline").read_text().split("\0")[:-1]
    os.kill(pid, signal.SIGKILL)
    for name in ("ca.pem", "member-ca.pem"):
        (node.etcd_dir / name).write_text(ticket["ca"])
    run("sh", "-c", "exec 9<pid; flock 9; setsid sh -c 'echo $$ >pid; exec \"$@\"' sh \"$@\" </dev/null >>log 2>&1 &", "sh", *command,
        cwd=node.etcd_dir)
    wait_until(lambda: node.etcd_pid() not in (None, pid) and "BEGIN CERTIFICATE" in
               run("openssl", "s_client", "-connect", f"{node.address}:4423", input="").stdout, "etcd with the dated CA", every_s=0.1)


def certificates_and_snapshots_do_not_depend_on_the_clock():
    with nodes(()) as (a,):
        form(a)
        volume_make(a, [a])
        for wall_s in (1, 2 ** 32):
            checked = run("openssl", "verify", "-attime", str(wall_s), "-CAfile", "ca.pem", "node.pem", cwd=a.etcd_dir)
            expect(checked.returncode == 0, checked.stdout + checked.stderr)

        def serves():
            return run("qemu-io", "-f", "raw", "-c", "write 0 4k", a.uri("db").replace("'", "%27").replace(" ", "%20")).returncode == 0
        date_the_ca(a, 30)
        pid = a.etcd_pid()
        a.start()
        wait_until(serves, "the volume under a CA with dates", every_s=0.2)
        expect(a.etcd_pid() == pid, "a working member was restarted")

        snapshots = a.etcd_dir / "snapshots"
        generation = wait_until(lambda: list(snapshots.glob("*.db")), "a snapshot", 30, 0.2)[0].name.split("-")[0]
        date_the_ca(a, -1)
        for second in range(6):
            ahead = snapshots / f"{generation}-21000101T00000{second}Z.db"
            ahead.touch()
            os.utime(ahead, (2 ** 32, 2 ** 32))
            (snapshots / f"95-19700101T00000{second}Z.db").touch()  # of a generation that began under a clock at 1970
        a.start()
        wait_until(serves, "the volume under a CA that has ended", 60, 0.2)
        wait_until((snapshots / f"{generation}-21000101T000006Z.db").exists, "a snapshot after those from the future", 90, 0.2)
        wait_until(lambda: not list(snapshots.glob("95-*")), "the deletion of the oldest snapshots", 30, 0.2)


def certificates_are_renewed_and_the_database_is_defragmented():
    with nodes((), ()) as (a, b):
        form(a)
        token, pid = a.token(), a.etcd_pid()
        a.kill()
        with stored_ticket(a) as ticket:
            pathlib.Path(a.directory, "key.pem").write_text(ticket["key"])
            ticket["cert"] = run("openssl", "req", "-x509", "-key", "key.pem", "-CA", "ca.pem", "-days", "2", "-subj", "/CN=old", "-addext",
                                 f"subjectAltName=IP:{a.address}", "-addext", "basicConstraints=CA:FALSE", cwd=a.directory).stdout
            expect("BEGIN CERTIFICATE" in ticket["cert"], "openssl made no certificate")
        (a.etcd_dir / "node.pem").write_text(ticket["cert"] + ticket["key"])

        def serves_for_months(port):
            shown = run("openssl", "s_client", "-connect", f"{a.address}:{port}", input="").stdout
            return run("openssl", "x509", "-checkend", str(100 * 86400), input=shown).returncode == 0
        expect(not serves_for_months(4423), "the old certificate is not in use")
        a.start()
        wait_until(lambda: serves_for_months(4423) and serves_for_months(4422), "the new certificate at etcd and the API", every_s=0.2)
        expect(a.etcd_pid() == pid and a.logged("certificate.renewed"), "etcd was restarted, or nothing was logged")
        b.cli("cluster", "join", token, "--address", b.address)

        def status():
            return json.loads(a.etcdctl("endpoint", "status", "-w", "json").stdout)[0]["Status"]
        for _ in range(24):
            a.etcdctl("put", "ballast", input="x" * MIB)
        expect(status()["dbSize"] > 20 * MIB, "the database did not grow")
        a.etcdctl("del", "ballast")
        a.etcdctl("put", "ballast", "gone")
        a.etcdctl("compact", "--physical", str(status()["header"]["revision"]))
        wait_until(lambda: a.etcdctl("put", "ballast", "x") and status()["dbSize"] < 4 * MIB, "a small database", 60, 0.5)


def a_host_without_a_path_to_the_primary_is_named():
    """Such a node learns only after its start that it is in a cluster."""
    with nodes((), ()) as (a, b):
        form(a, b)
        volume_make(a, [a, b])
        a.oxbow("volume", "move", "db", "--to", a.name)
        a.oxbow("volume", "allow", "db", HOST_NQN, "--name-only")
        run("ip", "address", "add", "10.9.9.9/32", "dev", "lo")
        nqn = a.api.volume("db")["nqn"]
        wait_until(lambda: "has_secret" in str(b.api.call("GET", "/v1/volumes/db/hosts")), "the access list on the other node")
        with nvme_wire.Queue((b.address, 4420), source="10.9.9.9") as admin, nvme_wire.Queue((b.address, 4420), source="10.9.9.9") as queue:
            controller = admin.connect(nqn, hostnqn=HOST_NQN).result & 0xFFFF
            admin.enable()
            admin.command(0x02, 0, (0x0C | 63 << 16,), read=256)  # a host that reads the ANA log may connect to any node
            queue.connect(nqn, 1, controller, hostnqn=HOST_NQN)
            wait_until(lambda: "host 10.9.9.9 has no path to its primary" in a.cli("volume", "why", "db").stdout, "its name", 60, 0.5)


def is_written_in_clear(node):
    """Does a block that is written to db through `node` pass the network as it is?"""
    with socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(3)) as tap:
        tap.setsockopt(socket.SOL_SOCKET, SO_RCVBUFFORCE, 64 * MIB)
        tap.setblocking(False)
        uri = node.uri("db").replace("'", "%27").replace(" ", "%20")
        done = run("qemu-io", "-f", "raw", "-c", "write -P 0x5a 0 4k", "-c", "flush", uri)
        expect(done.returncode == 0, done.stdout + done.stderr)
        with contextlib.suppress(BlockingIOError):
            while b"Z" * 1024 not in tap.recv(1 << 17):
                pass
            return True
    return False


def is_admitted(node):
    return run(os.path.join(harness.BUILD, "cmd", "oxbow-bench"), "--address", f"tcp:{node.address}:4420", "--host-nqn", HOST_NQN, "--nqn",
               node.api.volume("db")["nqn"], "--time", "0.1", "--depth", "1", "--connect", "2").returncode == 0


def a_new_cluster_encrypts_replication_and_admits_listed_hosts_unless_options_relax_that():
    with nodes((), ()) as (a, b):
        form(a, b)
        volume_make(a, (a, b))
        a.cli("volume", "move", "db", "--to", "a")
        expect(not is_written_in_clear(a), "replication is in clear")
        expect(not is_admitted(a), "a host that is on no list was admitted")
        a.cli("volume", "allow", "db", HOST_NQN, "--name-only")
        expect(is_admitted(a), "a listed host was refused")
        a.cli("volume", "disallow", "db", HOST_NQN, "--yes")
        expect(not is_admitted(a), "an empty list admits a host")

        for node in (a, b):
            node.kill()
            node.arguments += ["--nvme-insecure", "--cluster-tls", "off"]
        for node in (a, b):
            node.start()
        wait_until(lambda: a.cli("status", "--check", status=None).returncode == 0, "a healthy cluster", 90, 0.3)
        a.cli("volume", "move", "db", "--to", "a")
        expect(is_written_in_clear(a) and is_admitted(a), "the options relax nothing")


TESTS = (
    the_voters_follow_the_nodes_as_they_join_die_and_are_forgotten,
    a_forgotten_node_loses_its_access_and_the_apis_clients_keep_theirs,
    a_node_that_recovered_apart_from_a_cluster_with_a_new_secret_is_not_said_to_have_joined,
    a_join_token_expires_and_wrong_ones_change_nothing,
    init_finds_the_only_address_and_asks_among_several,
    a_further_node_is_a_client_unless_it_brings_another_zone,
    the_only_voter_hands_etcd_over_when_it_leaves_and_the_last_node_ends_it,
    a_member_whose_data_is_lost_never_starts_empty_and_is_replaced,
    a_repeated_init_spares_etcd_while_the_metastores_file_cannot_be_opened,
    a_node_that_was_off_while_etcd_moved_finds_it,
    one_command_recovers_a_lost_majority_and_the_old_voters_follow_when_they_return,
    recovery_takes_the_latest_records_and_a_snapshot_when_there_are_no_others,
    join_and_recover_take_a_new_address_without_a_restart,
    a_new_secret_shuts_out_the_old_credentials_while_a_volume_is_written,
    certificates_are_renewed_and_the_database_is_defragmented,
    certificates_and_snapshots_do_not_depend_on_the_clock,
    a_host_without_a_path_to_the_primary_is_named,
    a_new_cluster_encrypts_replication_and_admits_listed_hosts_unless_options_relax_that,
)

if __name__ == "__main__":
    if os.geteuid() != 0 or not all(map(shutil.which, ("etcd", "etcdctl", "qemu-io"))):
        harness.skip("needs root, etcd, etcdctl and qemu-io (make deps)")
    if not os.environ.get("OXBOW_HAS_OWN_NETWORK"):
        os.execvpe("unshare", ["unshare", "--net", sys.executable, *sys.argv], {**os.environ, "OXBOW_HAS_OWN_NETWORK": "1"})
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
