#!/usr/bin/python3
"""Every node of three is upgraded from 0.5.0, restarted, taken through maintenance and replaced, under verified writers (make rolling).

    OXBOW_0_5_0_BIN=FOLDER tests/cluster/rolling_test.py [NAME ...]      only the tests whose names contain NAME

The first node is the guest kernel, with a writer on NVMe/TCP and one on ublk. The others have QEMU on their NBD sockets.
It fails on an I/O error, on wrong data, or if a volume ever has fewer in-sync replicas than the step requires.
Pauses are printed, not asserted. Needs root and the guest kernel (tests/guest.py), and runs in network namespaces of its own.
"""
import contextlib
import dataclasses
import json
import os
import pathlib
import shutil
import socket
import subprocess
import sys
import xmlrpc.client

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import guest  # noqa: E402
import harness  # noqa: E402
from cluster import rolling_machine  # noqa: E402
from cluster.rolling_machine import AGENT_PORT, BLOCKS, VOLUME_BYTES  # noqa: E402
from etcd import etcd_running  # noqa: E402
from guest import ip  # noqa: E402
from harness import Broken, expect, wait_until  # noqa: E402

GUEST = "10.0.2.15"
GUEST_LIMIT_S = 3000
GOAL_S = 0.25
STEP_LIMIT_S = 180
POLL_S = 1  # each question costs the guest time that its daemon needs
IN_NAMESPACE = "--in-namespace"


class Host:
    """Slot 0 is in the guest. A node's successor takes its slot."""

    def __init__(self, site, name, slot):
        self.name, self.slot = name, slot
        number = len(site.logs)
        site.logs[pathlib.Path(site.directory, f"{name}.log")] = 0
        if slot == 0:
            self.shared = "/run/out"
            self.machine = getattr(xmlrpc.client.ServerProxy(f"http://{GUEST}:{AGENT_PORT}", allow_none=True), name)
            self.machine.new(f"10.0.2.{15 + number}")
            return
        self.shared, namespace = site.directory, f"oxbow-rolling-{os.getpid()}-{name}"
        site.stack.enter_context(guest.empty_netns(namespace))
        ip("link", "add", "master", "bridge0", "up", "type", "veth", "peer", "name", "eth0", "netns", namespace)
        ip("-n", namespace, "address", "add", f"10.0.2.{15 + number}/24", "dev", "eth0")
        ip("-n", namespace, "link", "set", "eth0", "up")
        ip("-n", namespace, "link", "set", "lo", "up")
        self.machine = rolling_machine.Machine(name, f"10.0.2.{15 + number}", f"{site.directory}/{name}", f"{site.directory}/{name}.log",
                                               namespace)
        site.stack.callback(self.machine.end)

    def programs(self, release):
        return f"{self.shared}/{release}"

    def oxbow(self, *words, stdin=""):
        return self.machine.oxbow(list(words), stdin)

    def get(self, path):
        return json.loads(self.machine.get(path))


@dataclasses.dataclass
class Client:
    volume: str
    transport: str
    node: Host

    def start(self, versions):
        self.node.machine.writer_start(self.volume, self.transport, versions)

    def rounds(self):
        rounds, failure = self.node.machine.writer_state(self.volume)
        expect(not failure, f"the writer of {self.volume} on {self.node.name}: {failure}")
        return rounds


class Site:
    def __init__(self, stack, release):
        self.stack, self.worst_s = stack, 0.0
        self.logs = {}  # how far each has been read
        self.carried_s = {}  # by volume: the longest pause of a writer that has moved during this step
        self.directory = stack.enter_context(harness.scratch_dir())
        self.programs_copy("tree", os.path.dirname(harness.OXBOW))
        if release != "tree":
            self.programs_copy(release, os.environ["OXBOW_0_5_0_BIN"])
        self.etcd = stack.enter_context(etcd_running(host=guest.HOST, options=("--pre-vote",)))
        self.guest_boot()
        self.nodes = [Host(self, name, slot) for slot, name in enumerate(("a1", "b1", "c1"))]
        for node in self.nodes:
            node.machine.start(node.programs(release))
        pem = self.etcd.pem
        self.nodes[1].oxbow("cluster", "init", self.etcd.endpoints, "--ca", pem, "--cert", pem, "--key", pem)
        self.token = self.nodes[1].oxbow("cluster", "ticket")
        self.join(self.nodes[0])
        self.join(self.nodes[2])
        a, b, c = self.nodes
        self.clients = [Client("nvme", "nvme", a), Client("ublk", "ublk", a), Client("qemu-b", "nbd", b), Client("qemu-c", "nbd", c)]
        for volume, node in [*((client.volume, client.node) for client in self.clients), ("idle", b)]:
            wait_until(lambda: len(node.get("/v1/pool-records")["pools"]) == 3, "three pools", every_s=0.1)
            node.oxbow("volume", "create", volume, "--size", str(VOLUME_BYTES), "--replicas", "3")
        for client in self.clients:
            client.start([0] * BLOCKS)
        names = "".join(f"{client.volume:>9}" for client in self.clients)
        print(f"\n{'longest pause in ms; * on the node that is stopped':52}{names}   other nodes")
        with self.step("no change", None, in_sync=3, is_exempt=True):
            pass

    def programs_copy(self, release, folder):
        """To where the guest sees them too."""
        os.mkdir(f"{self.directory}/{release}")
        for program in ("oxbow", "oxbowd"):
            shutil.copy(f"{folder}/{program}", f"{self.directory}/{release}")

    def guest_boot(self):
        def answers():
            with socket.socket() as probe:
                probe.settimeout(1)
                return probe.connect_ex((GUEST, AGENT_PORT)) == 0
        ip("tuntap", "add", "tap0", "mode", "tap")
        self.stack.callback(ip, "link", "del", "tap0")
        ip("link", "set", "tap0", "master", "bridge0", "up")
        console = self.stack.enter_context(pathlib.Path(self.directory, "console").open("w", encoding="utf-8"))
        process = subprocess.Popen(guest.boot_of(self.directory, GUEST_LIMIT_S, [rolling_machine.__file__]), stdin=subprocess.DEVNULL,
                                   stdout=console, stderr=subprocess.STDOUT)
        self.stack.callback(process.wait)
        self.stack.callback(process.terminate)
        wait_until(answers, "answer from the guest", 60, 0.1)

    def join(self, node):
        node.oxbow("cluster", "join", stdin=self.token)

    def volumes(self):
        return self.nodes[1].get("/v1/volumes")["volumes"]

    def wait_until(self, condition, what):
        """A writer's failure ends the wait."""
        wait_until(lambda: [client.rounds() for client in self.clients] and condition(), what, STEP_LIMIT_S, POLL_S)

    def wait_whole(self):
        pools = sorted(f"{node.name}-1" for node in self.nodes)

        def is_whole(volume):
            copies = volume["mirror"]["copies"]
            return sorted(copy["pool"] for copy in copies) == pools and all(copy["role"] == "member" for copy in copies)
        self.wait_until(lambda: all(map(is_whole, self.volumes())), f"in-sync replicas of every volume in {pools}")

    def in_sync_check(self, required):
        """Primaries log every change of an in-sync set, so this misses none, however short."""
        changes = 0
        for log, offset in self.logs.items():
            text = log.read_bytes()[offset:].rpartition(b"\n")[0]
            self.logs[log] += len(text)
            for event in (json.loads(line) for line in text.splitlines() if b'"members":' in line):
                if "epoch" in event and event.get("error", "OK") == "OK":
                    changes += 1
                    expect(event["members"] >= required, f"too few in-sync replicas, {required} are required: {log.name}: {event}")
        return changes

    @contextlib.contextmanager
    def step(self, title, stopped, in_sync, is_exempt=False):
        """It ends when every replica is in sync again, and every writer has then read its whole volume."""
        local = [client.node is stopped for client in self.clients]
        self.carried_s = {}
        yield
        self.wait_whole()
        goals = [client.rounds() + BLOCKS + 1 for client in self.clients]
        self.wait_until(lambda: all(client.rounds() >= goal for client, goal in zip(self.clients, goals)), "progress of every writer")
        changes = self.in_sync_check(in_sync)
        expect(changes or not stopped, f"{title}: no change of an in-sync set was found in the logs")
        pauses = [max(client.node.machine.writer_pause(client.volume), self.carried_s.get(client.volume, 0)) for client in self.clients]
        others_s = max(pause for pause, is_local in zip(pauses, local) if not is_local)
        self.worst_s = max(self.worst_s, 0 if is_exempt else others_s)
        cells = "".join(f"{pause * 1000:8.0f}{'*' if is_local else ' '}" for pause, is_local in zip(pauses, local))
        verdict = "  exempt" if is_exempt else "  over the goal" if others_s > GOAL_S else ""
        print(f"{title:53}{cells}{others_s * 1000:13.0f}{verdict}", flush=True)

    def upgrade(self, node):
        with self.step(f"upgrade {node.name} from 0.5.0", node, in_sync=2):
            node.machine.restart(node.programs("tree"))

    def restart(self, node, in_sync=2):
        with self.step(f"restart {node.name} by SIGTERM", node, in_sync):
            node.machine.restart(node.programs("tree"))

    def maintain(self, node):
        """As in a reboot, a member of etcd stops too."""
        member = self.etcd.members[node.slot]
        with self.step(f"restart {node.name} and its etcd in maintenance", node, in_sync=2):
            node.oxbow("node", "maintenance", node.name, "--wait")
            node.machine.stop()
            member.process.terminate()
            member.process.wait()
            goals = [(client, client.rounds() + BLOCKS) for client in self.clients if client.node is not node]
            self.wait_until(lambda: all(client.rounds() >= goal for client, goal in goals), f"progress while {node.name} is down")
            member.start()
            wait_until(member.is_healthy, "return of etcd's member", 60, 0.1)
            node.machine.start(node.programs("tree"))
            node.oxbow("node", "uncordon", node.name)

    def replace(self, old):
        """The old node's clients go on while it is drained. Then they move to the new node, as their workload would."""
        with self.step(f"replace {old.name}", old, in_sync=3):
            new = Host(self, f"{old.name[0]}2", old.slot)
            new.machine.start(new.programs("tree"))
            self.join(new)
            self.wait_until(lambda: f"{new.name}-1" in [pool["name"] for pool in old.get("/v1/pool-records")["pools"]], "the new pool")
            old.oxbow("node", "drain", old.name, "--wait")
            self.nodes[old.slot] = new
            moving = [client for client in self.clients if client.node is old]
            self.carried_s = {client.volume: old.machine.writer_pause(client.volume) for client in moving}
            versions = [old.machine.writer_stop(client.volume) for client in moving]
            old.machine.keeper_stop()
            for client, known in zip(moving, versions):
                client.node = new
                client.start(known)
            old.oxbow("cluster", "leave", "--yes")
            old.machine.stop()

    def settle(self):
        wanted = {client.volume: client.node.name for client in self.clients}.items()
        with self.step("primaries follow their clients", None, in_sync=3):
            self.wait_until(lambda: wanted <= {volume["name"]: volume["mirror"]["home"] for volume in self.volumes()}.items(),
                            "primary on each client's node")


def every_node_is_upgraded_restarted_and_replaced_under_load():
    expect(os.environ.get("OXBOW_0_5_0_BIN"), "OXBOW_0_5_0_BIN must name the programs of 0.5.0, which 'tests/released/build' makes")
    with contextlib.ExitStack() as stack:
        site = Site(stack, "0.5.0")
        for work in (site.upgrade, site.restart, site.maintain, site.replace):
            for node in list(site.nodes):
                work(node)
            site.settle()
        for client in site.clients:
            client.node.machine.writer_stop(client.volume)
        listed = sorted(node["name"] for node in site.nodes[1].get("/v1/nodes")["nodes"])
        expect(listed == ["a2", "b2", "c2"], f"the cluster lists {listed}")
        print(f"longest pause on other nodes: {site.worst_s * 1000:.0f} ms (goal: {GOAL_S * 1000:.0f} ms)")


def a_missing_replica_wrong_data_and_an_io_error_each_fail_a_step():
    def fails(words, work):
        try:
            work()
        except Broken as why:
            expect(words in str(why), f"it failed, but not for {words}: {why}")
            return
        raise Broken(f"a step passed in spite of {words}")

    def step_with(plant):
        with site.step("a planted fault", None, in_sync=2):
            plant()

    with contextlib.ExitStack() as stack:
        site = Site(stack, "tree")
        fails("too few in-sync replicas", lambda: site.restart(site.nodes[2], in_sync=3))
        nvme, ublk, qemu, _ = site.clients
        for client in (ublk, qemu):
            fails("wrong data", lambda: step_with(lambda: client.node.machine.overwrite(client.volume)))
            site.clients.remove(client)
        fails("I/O error", lambda: step_with(lambda: site.nodes[1].oxbow("lease", "revoke", nvme.volume, "--yes")))
        site.clients.remove(nvme)
        fails("I/O error", lambda: step_with(site.nodes[2].machine.writers["qemu-c"].disk.process.kill))


def main():
    if sys.argv[1:2] != [IN_NAMESPACE]:
        guest.needed(("qemu-io", "etcd", "unshare"))
        os.execvp("unshare", ["unshare", "--net", sys.executable, os.path.abspath(__file__), IN_NAMESPACE, *sys.argv[1:]])
    ip("link", "set", "lo", "up")
    ip("link", "add", "bridge0", "address", "02:00:00:00:00:01", "up", "type", "bridge")  # else its address changes with its ports
    ip("address", "add", f"{guest.HOST}/24", "dev", "bridge0")
    tests = [every_node_is_upgraded_restarted_and_replaced_under_load, a_missing_replica_wrong_data_and_an_io_error_each_fail_a_step]
    sys.exit(harness.run_tests(tests, sys.argv[2:]))


if __name__ == "__main__":
    main()
