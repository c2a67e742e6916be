#!/usr/bin/python3
"""Two nodes with kernels of their own use volumes by NVMe/TCP: ReadWriteMany, ReadOnlyMany, fencing, and which hosts a volume admits.

    tests/kubernetes/csi_shared_test.py [NAME ...]       only the tests whose names contain NAME

Three daemons run here, in a network namespace. Each of two guests (tests/guest.py) runs a driver. Sockets are relayed over TCP, so that
a guest finds its node's daemon, and the test finds the guest's driver.
Needs what tests/kubernetes/csi_test.py needs, and the guest kernel.
"""

import base64
import concurrent.futures
import contextlib
import json
import os
import socket
import subprocess
import sys
import threading
import types
import zlib

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
from kubernetes import csi_test  # noqa: E402
import guest  # noqa: E402
import harness  # noqa: E402
from harness import expect, wait_until  # noqa: E402
from kubernetes.csi_safety_test import SIZE, expect_code, mode, of_snapshot, pairs  # noqa: E402
from kubernetes.csi_test import DISK, FILES, Driver, Pod, create  # noqa: E402

API_PORT, DRIVER_PORT, SHELL_PORT = 7000, 7001, 7002
READ_ONLY_MANY, READ_WRITE_MANY = mode(FILES, 3), mode(DISK, 5)
STATE = "--state-dir /tmp/node/attach --links /tmp/node/links"


def socket_for(address):
    return socket.socket(socket.AF_UNIX if isinstance(address, str) else socket.AF_INET)


def relay(here, there):
    """Connections to one address lead to the other. An address is a path, or (host, port)."""

    def pump(source, sink):
        with contextlib.suppress(OSError):
            while data := source.recv(65536):
                sink.sendall(data)
        with contextlib.suppress(OSError):
            sink.shutdown(socket.SHUT_RDWR)

    def serve():
        while True:
            one, other = server.accept()[0], socket_for(there)
            other.connect_ex(there)
            for end in (one, other):
                if end.family == socket.AF_INET:
                    end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            for ends in ((one, other), (other, one)):
                threading.Thread(target=pump, args=ends, daemon=True).start()

    server = socket_for(here)
    server.bind(here)
    server.listen(64)
    threading.Thread(target=serve, daemon=True).start()


def in_guest(net):
    """Runs shell commands for the test until it hangs up."""
    os.makedirs("/tmp/node/bin")
    subprocess.run(
        f"ip addr flush dev vec0; ip addr add 10.0.{net}.15/24 dev vec0; ip route add default via 10.0.{net}.2", shell=True, check=True
    )
    relay("/tmp/node/oxbow.sock", (f"10.0.{net}.2", API_PORT))
    relay((f"10.0.{net}.15", DRIVER_PORT), "/tmp/node/csi.sock")
    os.environ.update(OXBOW_SOCKET="/tmp/node/oxbow.sock", PATH=f"/tmp/node/bin:{os.environ['PATH']}")
    with socket.create_server((f"10.0.{net}.15", SHELL_PORT)) as server, server.accept()[0].makefile("rw") as peer:
        for line in peer:
            done = subprocess.run(json.loads(line), shell=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)
            print(json.dumps([done.returncode, done.stdout.strip()]), file=peer, flush=True)


class GuestDriver(Driver):
    """A guest, and the driver in it."""

    def __init__(self, daemon, stack):
        super().__init__(daemon.directory, daemon, types.SimpleNamespace(state="", links=""))
        self.name, self.net, self.shell = daemon.name, daemon.index + 2, None
        guest.ip("tuntap", "add", f"tap{self.net}", "mode", "tap")
        guest.ip("addr", "add", f"10.0.{self.net}.2/24", "dev", f"tap{self.net}")
        guest.ip("link", "set", f"tap{self.net}", "up")
        relay((f"10.0.{self.net}.2", API_PORT), daemon.socket)
        relay(self.socket, (f"10.0.{self.net}.15", DRIVER_PORT))
        words = guest.boot_of(daemon.directory, 1200, ["/usr/bin/env", os.path.abspath(__file__), guest.IN_GUEST, str(self.net)])
        console = stack.enter_context(open(f"{daemon.directory}/console", "w", encoding="utf-8"))
        self.process = subprocess.Popen(
            [word.replace("ifname=tap0", f"ifname=tap{self.net}") for word in words],
            stdin=subprocess.DEVNULL,
            stdout=console,
            stderr=subprocess.STDOUT,
        )
        stack.callback(self.process.wait)
        stack.callback(self.process.terminate)

    def is_up(self):
        with contextlib.suppress(OSError):
            self.shell = socket.create_connection((f"10.0.{self.net}.15", SHELL_PORT), 300).makefile("rw")
        return self.shell

    def run(self, line):
        """(exit status, output)"""
        print(json.dumps(line), file=self.shell, flush=True)
        return json.loads(self.shell.readline())

    def sh(self, line):
        status, said = self.run(line)
        expect(status == 0, f"{self.name}: {line}: status {status}: {said}")
        return said

    def program(self, name, script):
        self.sh(f"printf '#!/bin/sh\\n%s\\n' '{script}' >/tmp/node/bin/{name}; chmod +x /tmp/node/bin/{name}")

    def start(self, program=csi_test.CSI):
        self.sh(
            f"{program} --endpoint unix:///tmp/node/csi.sock --topology --keep-attachments >>$OUT/csi.log 2>&1 & echo $! >/tmp/node/pid"
        )
        wait_until(lambda: self.ask("Identity/Probe", "Nothing", "ProbeResponse").ready.value, "the driver")

    def kill(self):
        """The children end with their parent, so they may be gone before their own signal."""
        self.sh("p=$(cat /tmp/node/pid); children=$(ps -o pid= --ppid $p); kill -9 $p && { kill -9 $children || true; }")

    def pod(self, volume, how):
        """Its volume is published to this node."""
        self.controller("ControllerPublishVolume", volume_id=volume.volume_id, node_id=self.name, volume_capability=how)
        return Pod(types.SimpleNamespace(directory="/tmp/node", node=self.node), volume, how, name=volume.volume_id)

    def leave(self, pod):
        pod.end()
        self.controller("ControllerUnpublishVolume", volume_id=pod.stage["volume_id"], node_id=self.name)


def hosts(node, volume):
    """For each entry of the volume's list: whether it has a secret."""
    return sorted(host["has_secret"] for host in node.daemon.api.call("GET", f"/v1/volumes/{volume.volume_id}/hosts")["hosts"])


def primary(node, volume):
    return node.daemon.api.call("GET", f"/v1/volumes/{volume.volume_id}?home=true")["mirror"]["home"]


def put(pod, text, block):
    return f"echo {text} | timeout 60 dd of={pod.path} bs=4096 seek={block} conv=sync,notrunc oflag=direct status=none"


def get(pod, block):
    return f"dd if={pod.path} bs=4096 skip={block} count=1 iflag=direct status=none | tr -d '\\0'"


def expect_not_admitted(node, volume):
    """Without its daemon, 'oxbow attach' cannot put the host on the list."""
    status, said = node.run(f"OXBOW_SOCKET=/tmp/node/no-daemon oxbow attach {volume.volume_id} --by nvme --at 10.0.9.1:4420,10.0.9.1:4421")
    expect(status and "oxbow volume allow" in said, f"a host that is not on the list was not refused: status {status}: {said}")


def a_volume_admits_only_the_node_that_has_it_staged(a, b):
    volume = create(a, "private", SIZE, how=DISK, parameters=pairs(replicas=3))
    expect_not_admitted(b, volume)
    b.sh(f"oxbow attach {volume.volume_id} --by nvme")  # the same host gets in once its node has listed it
    expect(hosts(a, volume) == [False], f"while attached: {hosts(a, volume)}")
    b.sh(f"oxbow detach {volume.volume_id}")
    for node, has_secret in ((a, True), (b, False)):
        pod = node.pod(volume, DISK)
        pod.begin()
        node.sh(put(pod, node.name, 0))
        connected = node.daemon.api.call("GET", f"/v1/nvme?volume={volume.volume_id}")["associations"]
        expect(
            hosts(a, volume) == [has_secret] and [c["is_authenticated"] for c in connected] == [has_secret],
            f"{hosts(a, volume)} {connected}",
        )
        node.leave(pod)
        expect(hosts(a, volume) == [], f"afterwards: {hosts(a, volume)}")
    expect_not_admitted(b, volume)


def a_restart_of_the_driver_or_the_daemon_is_no_error_for_a_pod(a, _):
    pod = a.pod(create(a, "restarts", SIZE, parameters=pairs(replicas=3)), FILES)
    pod.begin()
    a.kill()
    a.sh(f"echo one >{pod.path}/file && sync {pod.path}/file")
    a.start()
    a.daemon.kill()
    a.daemon.start()
    a.sh(f"echo two >>{pod.path}/file && sync {pod.path}/file")
    pod.begin()
    expect(a.sh(f"cat {pod.path}/file") == "one\ntwo", "the file")
    a.leave(pod)


def a_virtual_machines_disk_migrates_and_each_node_can_be_cut_off(a, b):
    volume = create(a, "vm", SIZE, how=READ_WRITE_MANY, parameters=pairs(replicas=3))
    source = a.pod(volume, READ_WRITE_MANY)
    source.begin()
    a.sh(put(source, "before", 0))
    target = b.pod(volume, READ_WRITE_MANY)
    target.begin()
    b.sh(put(target, "during", 1))
    expect((b.sh(get(target, 0)), a.sh(get(source, 1))) == ("before", "during"), "each must see the other's writes")
    expect(primary(a, volume) == a.name, "the primary left a node that uses the volume")
    a.leave(source)
    expect(primary(b, volume) == b.name, "the primary did not follow")
    b.sh(put(target, "after", 0))

    source = a.pod(volume, READ_WRITE_MANY)
    source.begin()
    b.controller("ControllerUnpublishVolume", volume_id=volume.volume_id, node_id=a.name)
    expect(a.run(put(source, "fenced", 0))[0], "a node that was cut off has written")
    b.sh(put(target, "alone", 1))
    expect(b.sh(get(target, 0)) == "after" and hosts(b, volume) == [False], f"{hosts(b, volume)}")
    a.leave(source)
    b.leave(target)


def two_nodes_read_a_file_system_whose_journal_one_of_them_replays(a, b):
    source = create(a, "source", SIZE, parameters=pairs(replicas=3))
    writer = a.pod(source, FILES)
    writer.begin()
    a.sh(f"echo journalled >{writer.path}/file && sync {writer.path}/file")
    taken = a.daemon.api.call("POST", f"/v1/volumes/{source.volume_id}/snapshots", {"name": "s"})  # without freezing
    a.leave(writer)
    snapshot = a.controller("GetSnapshot", snapshot_id=f"{source.volume_id}@{taken['id']}").snapshot
    volume = create(a, "readers", SIZE, how=READ_ONLY_MANY, volume_content_source=of_snapshot(snapshot), parameters=pairs(replicas=3))
    pods = {node: node.pod(volume, READ_ONLY_MANY) for node in (a, b)}
    said = expect_code(b, "UNAVAILABLE", b.node, "NodeStageVolume", **pods[b].stage, volume_capability=READ_ONLY_MANY)
    expect(f"waits for node {a.name}" in said, said)
    for node, pod in pods.items():
        pod.begin()
        expect(node.sh(f"cat {pod.path}/file") == "journalled" and node.run(f"touch {pod.path}/more")[0], node.name)
    for node, pod in pods.items():
        node.leave(pod)
        expect(not node.sh("losetup --list"), "a loop device is left")


TESTS = [
    a_volume_admits_only_the_node_that_has_it_staged,
    a_restart_of_the_driver_or_the_daemon_is_no_error_for_a_pod,
    a_virtual_machines_disk_migrates_and_each_node_can_be_cut_off,
    two_nodes_read_a_file_system_whose_journal_one_of_them_replays,
]


def main():
    key = os.urandom(32)
    secret = f"DHHC-1:00:{base64.b64encode(key + zlib.crc32(key).to_bytes(4, 'little')).decode()}:"

    def daemon(directory, index):
        with open(os.open(f"{directory}/secret", os.O_WRONLY | os.O_CREAT, 0o600), "w", encoding="utf-8") as file:
            file.write(secret)
        return clusters.Node(
            directory, index, f"10.0.9.1:{4420 + index}", ("--nvme-listed-hosts", f"--cluster-secret-file={directory}/secret")
        )

    def bound(test):
        def run():
            test(*nodes)

        run.__name__ = test.__name__
        return run

    def begin(node):
        wait_until(node.is_up, f"the guest of {node.name}", 200)
        node.program("oxbow", f'exec {harness.OXBOW} "$@" {STATE}')
        node.start()

    guest.ip("link", "set", "lo", "up")
    guest.ip("addr", "add", "10.0.9.1/32", "dev", "lo")
    with clusters.cluster(daemon) as (_, daemons), contextlib.ExitStack() as stack:
        nodes = [GuestDriver(d, stack) for d in daemons[:2]]
        with concurrent.futures.ThreadPoolExecutor(2) as threads:
            list(threads.map(begin, nodes))
        nodes[1].program("grep", "exit 1")  # its driver finds no authentication among the kernel's symbols
        return harness.run_tests([bound(test) for test in TESTS], sys.argv[2:])


if __name__ == "__main__":
    if sys.argv[1:2] == [guest.IN_GUEST]:
        in_guest(int(sys.argv[2]))
    elif reason := csi_test.why_not() or guest.why_none(("unshare",)):
        harness.skip(reason)
    elif sys.argv[1:2] != ["--in-namespace"]:
        os.execvp("unshare", ["unshare", "--net", os.path.abspath(__file__), "--in-namespace", *sys.argv[1:]])
    else:
        sys.exit(main())
