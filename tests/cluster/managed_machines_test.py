#!/usr/bin/python3
"""A cluster whose etcd Oxbow manages, on machines whose addresses change, whose disks hang, and whose etcd has another version. Needs root.

    tests/cluster/managed_machines_test.py [NAME ...]

Each machine is a network namespace with one link. Versions of etcd are imitated around the installed one, from etcd's changelogs.
"""
import contextlib
import ctypes
import os
import pathlib
import re
import shutil
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
import harness  # noqa: E402
import machines as machine_tools  # noqa: E402
from cluster.managed_test import recover, volume_make, wait_offline, writing  # noqa: E402
from harness import expect, wait_until  # noqa: E402
from outputs import Outputs  # noqa: E402

LIBC = ctypes.CDLL(None)

# 3.6 has renamed one flag, and 3.7 knows none that is called experimental.
ETCD = """#!/bin/bash
words=()
for word; do
    case {version}:$word in
    *:--version) echo "etcd Version: {version}.1"; exit ;;
    3.7:--experimental-* | 3.[45]:--peer-skip-*) echo "flag provided but not defined: $word" >&2; exit 2 ;;
    *:--peer-skip-*) words+=("--{prefix}${{word#--}}") ;;
    *) words+=("$word") ;;
    esac
done
exec {real} "${{words[@]}}"
"""
# From 3.6, only etcdutl works on files.
ETCDCTL = """#!/bin/sh
case "$*" in *"snapshot status"* | *"snapshot restore"*) exit 1 ;; esac
exec {real} "$@"
"""


def must(*command, **options):
    done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=60, **options)
    expect(done.returncode == 0, f"{command}: {done.stderr}")
    return done.stdout


def etcd_minor():
    return int(must("etcd", "--version").split(".")[1])


class Machine(clusters.ManagedEtcdNode):
    def __init__(self, directory, name, address, stack):
        super().__init__(directory, name, address)
        holder = stack.enter_context(subprocess.Popen(["unshare", "--net", "sh", "-c", "echo; exec cat"], stdin=subprocess.PIPE,
                                                      stdout=subprocess.PIPE))
        holder.stdout.readline()
        self.network = f"/proc/{holder.pid}/ns/net"
        self.inside = ["nsenter", f"--net={self.network}"]
        self.programs = pathlib.Path(self.directory, "bin")
        self.programs.mkdir()
        self.started_by = [*self.inside, "env", f"PATH={self.programs}:{os.environ['PATH']}"]
        must("ip", "link", "add", f"port-{name}", "up", "master", "switch", "type", "veth", "peer", "name", "eth0",
             "netns", str(holder.pid))
        stack.callback(must, "ip", "link", "delete", f"port-{name}")
        stack.callback(self.power_off)
        self.ip("link", "set", "lo", "up")
        self.ip("link", "set", "eth0", "up")
        self.address_set(address)

    def cli(self, *words, **options):
        """On the machine, because `join` itself connects to another node."""
        def enter():
            with open(self.network, "rb") as file:
                if LIBC.setns(file.fileno(), 0):
                    os._exit(126)
        return super().cli(*words, preexec_fn=enter, **options)

    def ip(self, *words):
        return must(*self.inside, "ip", *words)

    def address_set(self, address):
        self.address = address
        self.ip("address", "flush", "dev", "eth0", "scope", "global")
        self.ip("address", "add", *([f"{address}/64", "nodad"] if ":" in address else [f"{address}/24"]), "dev", "eth0")

    def reboot_at(self, address):
        self.power_off()
        self.address_set(address)
        self.new_boot_id()
        self.boot()
        wait_until(lambda: self.cli("ready", status=None).returncode in (0, 1) and "managed" in self.cluster(), "the API", every_s=0.1)

    def firewall(self, rule=""):
        must(*self.inside, "nft", "-f", "-",
             input=f"flush ruleset\ntable inet test {{ chain in {{ type filter hook input priority 0; {rule}\n}}; }}")

    def program_put(self, name, text):
        new = self.programs / "new"
        new.write_text(text)
        new.chmod(0o755)
        new.rename(self.programs / name)

    def etcd_imitate(self, version):
        self.program_put("etcd", ETCD.format(version=version, real=shutil.which("etcd"), prefix="experimental-" * (etcd_minor() < 6)))
        if version >= "3.6":
            self.program_put("etcdctl", ETCDCTL.format(real=shutil.which("etcdctl")))


@contextlib.contextmanager
def machines(count, prefix="10.3.0."):
    """Not started. They are called a, b, c ..."""
    with harness.scratch_dir() as directory, contextlib.ExitStack() as stack:
        yield [Machine(directory, chr(ord("a") + i), f"{prefix}{i + 1}", stack) for i in range(count)]


def wait_voters(everyone, count):
    urls = {f"https://[{n.address}]:4423" if ":" in n.address else f"https://{n.address}:4423" for n in everyone}

    def agrees(node):
        cluster = node.cluster()
        members = cluster["members"]
        working = [m for m in members if m["answers"] and m["endpoint"] in urls]
        return cluster["managed"]["is_settled"] and len(members) == len(working) == count
    wait_until(lambda: all(map(agrees, everyone)), f"{count} voters among {urls}", 120, 0.2)


def form(first, *others):
    for node in (first, *others):
        node.start()
    first.cli("cluster", "init")
    for node in others:
        node.cli("cluster", "join", first.token())
    wait_voters((first, *others), 3 if len(others) > 1 else 1)


def wait_healthy(*everyone):
    wait_until(lambda: all(n.cli("status", "--check", status=None).returncode == 0 for n in everyone), "a healthy cluster", 120, 0.5)


def default_replicas(node):
    return node.oxbow("cluster", "settings")["default_replicas"]


def wait_stored(node, revision):
    """In its member's database, which follows etcd's log by a moment."""
    question = {"address": node.address, "peers": [node.address]}
    wait_until(lambda: node.api.call("POST", "/v1/cluster/survey", question)["revision"] >= revision,
               f"revision {revision} on {node.name}", every_s=0.1)


def change_make(node, holders):
    node.cli("cluster", "set", "--default-replicas", "2")
    tool = [*node.inside, "etcdctl", f"--endpoints=https://{node.address}:4423", "--cacert=ca.pem", "--cert=node.pem", "--key=node.pem"]
    revision = int(must(*tool, "get", "none", "-w", "fields", cwd=node.etcd_dir).split('"Revision" :')[1].split()[0])
    for holder in holders:
        wait_stored(holder, revision)


def etcd_3_7_founds_a_cluster_and_recovers_it_with_etcdutl():
    with machines(1) as (a,):
        a.etcd_imitate("3.3")
        a.start()
        a.refuses("has etcd 3.3, and Oxbow needs 3.4", "cluster", "init")
        a.etcd_imitate("3.7")
        a.cli("cluster", "init")
        a.cli("cluster", "set", "--default-replicas", "2")
        wait_until(a.snapshots, "a snapshot", 60, 0.1)
        a.power_off()
        shutil.rmtree(next(a.etcd_dir.glob("data-*")))
        a.reboot_at(a.address)
        if not shutil.which("etcdutl"):
            a.refuses("etcdutl is not installed", "cluster", "recover", "--yes")
            a.program_put("etcdutl", f'#!/bin/sh\nexec {shutil.which("etcdctl")} "$@"\n')
        expect("snapshot of" in recover(a).stdout, "the snapshot was not used")


def a_join_is_refused_for_the_version_of_etcd_or_a_closed_port():
    with machines(2) as (a, b):
        form(a)
        too_new = f"3.{etcd_minor() + 2}"
        b.etcd_imitate(too_new)
        b.start()
        b.refuses(f"this node has etcd {too_new}, which cannot join the cluster's etcd 3.", "cluster", "join", a.token())
        b.etcd_imitate("3.3")
        b.refuses("this node has etcd 3.3, which cannot join", "cluster", "join", a.token())
        for program in b.programs.iterdir():
            program.unlink()
        for port in (4420, 4424):
            b.firewall(f"tcp dport {port} reject with tcp reset")
            b.refuses(f"node a cannot connect to this node at {b.address}, TCP port {port}", "cluster", "join", a.token())
        expect(b.cluster()["metastore"] == "file" and len(a.api.nodes()) == 1, "a refused join left something")
        b.firewall()
        b.cli("cluster", "join", a.token())

        url = f"https://{a.address}:4422/v1/cluster/survey"
        for header in ("Authorization: Bearer", f"Authorization: Bearer {'A' * 43}=", "Accept: */*"):
            status = must(*b.inside, "curl", "-sk", "--noproxy", "*", "-o", "/dev/null", "-w", "%{http_code}", "-H", header,
                          "-d", "{}", url)
            expect(status == "401", f"a stranger with '{header}' got {status}")


def a_temporary_address_is_never_chosen():
    with machines(2, "fd03::") as (a, b):
        for node in (a, b):
            must(*node.inside, "sh", "-c", "cd /proc/sys/net/ipv6/conf/eth0 && echo 2 >use_tempaddr && echo 0 >accept_dad")
            node.ip("address", "change", f"{node.address}/64", "dev", "eth0", "mngtmpaddr", "nodad")
            node.ip("address", "add", f"{node.address}00/64", "dev", "eth0", "nodad", "preferred_lft", "0")
        listed = wait_until(lambda: b.ip("-6", "-brief", "address", "show", "temporary", "-tentative").split(), "a temporary address")
        b.start()
        b.refuses("temporary or deprecated", "cluster", "init", "--address", listed[-1])
        b.stop()
        form(a, b)
        expect([n.cluster()["managed"]["address"] for n in (a, b)] == [a.address, b.address], f"{a.cluster()} {b.cluster()}")


def a_member_whose_disk_hangs_does_not_count_and_two_voters_need_attention():
    with machines(3) as (a, b, c), contextlib.ExitStack() as stack:
        image = f"{c.directory}/system"
        must("truncate", "-s", "1G", image)
        must("mkfs.ext4", "-q", image)
        must("mount", "-o", "loop", image, c.data_dir)
        stack.callback(must, "umount", "--lazy", c.data_dir)
        stack.callback(c.power_off)  # while the file with etcd's pid can be seen
        form(a, b, c)
        must("fsfreeze", "--freeze", c.data_dir)
        try:
            wait_until(lambda: "cannot commit" in a.cli("cluster", "status", status=None).stdout, "the hung member in the status", 60, 0.5)
            a.cli("status", "--check", status=1)
            a.refuses("members would be left", "node", "maintenance", "b", "--wait")
            wait_until(lambda: a.cluster()["managed"]["voter_count"] == 2, "its removal", 120, 0.5)
            a.cli("status", "--check", status=1)
            a.refuses("the third voter", "node", "maintenance", "b", "--wait")
        finally:
            must("fsfreeze", "--unfreeze", c.data_dir)
        a.cli("node", "uncordon", "b")
        wait_voters((a, b, c), 3)
        wait_healthy(a)


def two_voters_fail_the_check_although_all_nodes_are_well():
    with machines(3) as (a, b, c):
        form(a, b)
        c.program_put("etcd", f'#!/bin/sh\n[ "$1" = --version ] && exec {shutil.which("etcd")} --version\n')
        c.start()
        c.api.call("PUT", "/v1/cluster", {"ticket": a.api.call("GET", "/v1/cluster/ticket")["ticket"]})
        wait_until(lambda: a.cluster()["managed"]["voter_count"] == 2, "a second voter", 60, 0.2)
        wait_until(lambda: a.api.call("GET", "/v1/health/cluster")["health"] == "healthy", "healthy nodes", every_s=0.2)
        expect("does not survive the loss of" in a.cli("status", "--check", status=1).stdout, "the status does not say why")
        must("ip", "address", "replace", "10.3.0.254/24", "dev", "switch")
        outputs = Outputs(a, "10.3.0.254")
        outputs.condition_begins("EtcdLacksVoter")
        c.program_put("etcd", '#!/bin/sh\n[ "$1" = --version ] && echo "etcd Version: 3.3.0"\n')  # as the real one, it cannot join
        wait_voters((a, b, c), 1)
        expect("c has etcd 3.3" in a.cluster()["managed"]["hint"], a.cluster()["managed"]["hint"])
        outputs.condition_ends("EtcdLacksVoter")


def recovery_asks_a_node_whose_member_serves_no_client():
    with machines(2) as (a, b):
        form(a, b)
        wait_until(a.snapshots, "a snapshot", 60, 0.1)
        change_make(a, (b,))
        for node in (a, b):
            node.power_off()
        database = next(a.etcd_dir.glob("data-*/member/snap/db"))
        database.write_bytes(database.read_bytes()[:8192].ljust(database.stat().st_size, b"\0"))
        for node in (a, b):
            node.reboot_at(node.address)
        wait_until(lambda: must(*b.inside, "ss", "-Hltn", "sport = 4424"), "etcd on b", every_s=0.1)
        a.refuses("member on b has later records", "cluster", "recover", "--yes")
        b.kill()
        a.refuses("may have later records, and does not say", "cluster", "recover", "--yes")
        b.reboot_at(b.address)
        recover(b)
        wait_voters((a, b), 1)
        expect(default_replicas(a) == 2, "the last change was lost")


def two_storage_nodes_and_a_third_without_a_pool_survive_the_loss_of_any_one():
    with machines(3) as (a, b, c):
        form(a, b, c)
        versions = volume_make(a, (a, b))
        for lost, client in ((a, b), (b, a), (c, a)):
            wait_healthy(a, b, c)
            a.cli("volume", "move", "db", "--to", "a" if lost is c else lost.name)
            with writing(client, "db", versions):
                lost.power_off()
                wait_offline(client, lost)
            client.cli("cluster", "set", "--default-replicas", "2")
            lost.reboot_at(lost.address)


def without_a_majority_the_status_names_no_leader_and_each_lost_node_once():
    with machines(3) as (a, b, c):
        form(a, b, c)
        volume_make(a, (a, b, c))
        a.oxbow("volume", "create", "logs", "--size", "4M", "--replicas", "3")
        for volume in ("db", "logs"):
            a.cli("volume", "move", volume, "--to", "a")
        wait_healthy(a, c)
        expect(next(n["name"] for n in c.api.nodes() if n["leads"]) == "a", "the first node does not lead")
        a.power_off()
        b.power_off()

        def has_given_up():
            said = c.cli("status", status=None).stdout
            expect(said.count("\nnode a is un") <= 1, said)
            is_known = "1 of 3 members respond" in said or "metastore is unreachable" in said
            expect(not is_known or not re.search(r"^a +un.* yes$", said, re.MULTILINE), said)
            return "\nnode a is un" in said and re.search(r"^a +unknown ", said, re.MULTILINE)
        wait_until(has_given_up, "the outage in the status", 60, 0.2)


def a_node_that_boots_with_another_address_comes_back_and_its_clone_does_not():
    with machines(4) as (a, b, c, clone):
        form(a, b, c)
        versions = volume_make(a, (a, b, c))
        c.power_off()
        machine_tools.copy(c.data_dir, clone.data_dir)
        c.address_set("10.3.0.77")
        c.ip("address", "add", "10.3.0.78/24", "dev", "eth0")
        c.new_boot_id()
        c.boot()
        wait_until(lambda: any("several others" in line for line in c.logged("cluster.address_lost")), "the unclear choice", every_s=0.1)
        c.ip("address", "delete", "10.3.0.78/24", "dev", "eth0")
        wait_voters((a, b, c), 3)
        with writing(c, "db", versions):
            wait_healthy(a, c)

        clone.new_boot_id()
        clone.boot()
        wait_until(lambda: any("is a clone" in line for line in clone.logged("cluster.address_lost")), "the clone's refusal", 60, 0.2)
        expect(not clone.logged("cluster.address_changed") and not clone.etcd_pid(), "the clone took an address")


def the_only_voter_comes_back_with_another_address_but_not_beside_its_original():
    with machines(3) as (a, b, clone):
        form(a, b)
        change_make(a, (a, b))
        a.power_off()
        machine_tools.copy(a.data_dir, clone.data_dir)
        a.start()
        clone.new_boot_id()
        clone.boot()
        wait_until(lambda: any("is a clone" in line for line in clone.logged("cluster.address_lost")), "the clone's refusal", 60, 0.2)
        expect(not clone.etcd_pid() and not b.logged("cluster.recovered"), "the clone recovered etcd")
        clone.power_off()
        a.reboot_at("10.3.0.77")
        wait_voters((a, b), 1)
        expect(default_replicas(b) == 2, "the last change was lost")


def one_command_on_each_node_follows_a_change_of_all_addresses():
    with machines(3) as everyone:
        a, b, c = everyone
        form(a, b, c)
        versions = volume_make(a, everyone)
        a.power_off()
        wait_offline(b, a)
        change_make(b, (b, c))
        for node in everyone:
            node.power_off()
        addresses = ["10.4.0.1", "10.4.0.2", "10.4.0.3"]
        for node, address in zip(everyone, addresses, strict=True):
            node.reboot_at(address)
        a.refuses("oxbow cluster readdress", "cluster", "recover", "--yes")
        for verb in (("status",), ("cluster", "status")):
            wait_until(lambda v=verb: "oxbow cluster readdress" in a.cli(*v, status=None).stdout, f"the way out in {verb}", every_s=0.2)
        a.refuses("none of these addresses", "cluster", "readdress", *addresses[1:])
        a.refuses("the data of only 1 of etcd's 3 voters", "cluster", "readdress", a.address)
        for node in (c, b):
            said = node.cli("cluster", "readdress", *addresses).stdout
            expect((b.address in said) if node is c else ("reaches etcd" in said), said)
        wait_voters(everyone, 3)
        expect(default_replicas(a) == 2, "the change that a had missed was lost")
        wait_healthy(*everyone)

        # Each node gets another's address, and all run the command at once.
        for node in everyone:
            node.power_off()
            node.ip("address", "flush", "dev", "eth0", "scope", "global")
        for node, address in zip((b, c, a), addresses, strict=True):
            node.reboot_at(address)
        with ThreadPoolExecutor() as pool:
            list(pool.map(lambda node: node.cli("cluster", "readdress", *addresses), everyone))
        wait_voters(everyone, 3)
        with writing(c, "db", versions):
            wait_healthy(*everyone)


TESTS = (
    etcd_3_7_founds_a_cluster_and_recovers_it_with_etcdutl,
    a_join_is_refused_for_the_version_of_etcd_or_a_closed_port,
    a_temporary_address_is_never_chosen,
    a_member_whose_disk_hangs_does_not_count_and_two_voters_need_attention,
    two_voters_fail_the_check_although_all_nodes_are_well,
    recovery_asks_a_node_whose_member_serves_no_client,
    two_storage_nodes_and_a_third_without_a_pool_survive_the_loss_of_any_one,
    without_a_majority_the_status_names_no_leader_and_each_lost_node_once,
    a_node_that_boots_with_another_address_comes_back_and_its_clone_does_not,
    the_only_voter_comes_back_with_another_address_but_not_beside_its_original,
    one_command_on_each_node_follows_a_change_of_all_addresses,
)

if __name__ == "__main__":
    if os.geteuid() != 0 or not all(map(shutil.which, ("etcd", "etcdctl", "qemu-io", "nft", "curl"))):
        harness.skip("needs root, etcd, etcdctl, qemu-io, nft and curl (make deps)")
    if not os.environ.get("OXBOW_HAS_OWN_NETWORK"):
        os.execvpe("unshare", ["unshare", "--net", "--mount", sys.executable, *sys.argv], {**os.environ, "OXBOW_HAS_OWN_NETWORK": "1"})
    must("ip", "link", "add", "switch", "up", "type", "bridge", "mcast_snooping", "0")
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
