"""Clusters of real daemons for tests and benchmarks: their nodes, metastore and network, and the questions asked of them.

A variant of a node is a function (directory, index) -> Node, which cluster() calls for each node.
"""
import contextlib
import ctypes
import fcntl
import functools
import http.client
import itertools
import json
import os
import pathlib
import shutil
import signal
import socket
import subprocess
import threading
import time

import guest
import harness
from etcd import etcd_running
from harness import GIB, MIB, Broken, Gone, Refused, expect, wait_until

NODES = 3
VOLUME_BYTES = 32 * MIB
COPY_PRINT = os.path.join(harness.BUILD, "tests", "copy_print")
SHARED_FILE = object()  # as a node's metastore: DIRECTORY/metastore.db
FAIL_OVER_S = REPLACE_S = 2  # of a quick_node
SLACK_S = 20  # a busy machine is late, and late is not wrong
DROPS = {"both": ("in", "out"), "to": ("in",), "from": ("out",), "none": ()}  # as seen by the node that is cut


# ---- nodes -----------------------------------------------------------------------------------------------------------

class Node(harness.Daemon):
    """Node n0 in DIRECTORY/n0, whose pool will be p0, and so on.

    metastore  the value of --metastore. None: it has its own, until it joins a cluster
    pool_path  a file to create, a block device, or mem:SIZE:NAME
    tcp_api    it serves the API on `port` of 127.0.0.1 too
    relayed    other nodes reach it through `relay`
    The other keywords are those of harness.Daemon.
    """

    def __init__(self, directory, index, address=None, options=(), *, metastore=SHARED_FILE, pool=None, pool_path=None, tcp_api=False,
                 relayed=False, **more):
        self.index, self.name, self.pool = index, f"n{index}", pool or f"p{index}"
        host = f"127.0.0.{index + 2}"
        self.address = address or f"{host}:{harness.free_port(host)}"
        self.port = harness.free_port() if tcp_api else None
        self.relay = Relay(self.address) if relayed else None
        if metastore is SHARED_FILE:
            metastore = f"sqlite:{directory}/metastore.db"
        arguments = ["--metastore", metastore] if metastore else []
        arguments += ["--node", self.name, "--nvme", f"tcp:{self.address}"]
        arguments += ["--api", f"tcp:127.0.0.1:{self.port}"] if tcp_api else []
        arguments += ["--advertise", self.relay.address] if self.relay else []
        super().__init__(os.path.join(directory, self.name), *arguments, *options, **more)
        self.pool_path = pool_path or os.path.join(self.directory, "pool")

    def pool_make(self, size_bytes):
        has_a_size = self.pool_path.startswith("mem:") or pathlib.Path(self.pool_path).is_block_device()
        size = {} if has_a_size else {"size_bytes": size_bytes}
        self.api.call("POST", "/v1/pools", {"name": self.pool, "path": self.pool_path, **size})

    def cut(self, how):
        """Of what this net_node receives, or sends, nothing arrives, and nobody is told."""
        expect(self.namespace, f"{self.name} has no network namespace of its own")
        rules = ["add table inet cut", "flush table inet cut"]
        for hook in DROPS[how]:
            rules.append(f"add chain inet cut {hook} {{ type filter hook {hook}put priority 0; }}")
            rules.append(f"add rule inet cut {hook} meta {'iifname' if hook == 'in' else 'oifname'} eth0 drop")
        subprocess.run(["ip", "netns", "exec", self.namespace, "nft", "-f", "-"], input="\n".join(rules), text=True, check=True)

    def request(self, method, target, token=None, body=None, headers=()):
        """Over TCP. Returns the response unread."""
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=60)
        headers = {**dict(headers), **({"Authorization": f"Bearer {token}"} if token else {})}
        connection.request(method, target, body if body is None else json.dumps(body), headers)
        return connection.getresponse()

    def ask(self, *request, **more):
        with self.request(*request, **more) as response:
            return response.status, json.loads(response.read() or "{}")

    def accepts(self, token):
        with contextlib.suppress(ConnectionError):
            return self.ask("GET", "/v1/session", token)[0] == 200
        return None

    def token(self, name, role="admin"):
        return self.oxbow("token", "create", name, "--role", role)["token"]


def patient_node(directory, index):
    """With the default fail-over time, a primary that a test kills again and again loses its volumes as one in a crash loop."""
    return Node(directory, index, options=("--fail-over", "600"))


def open_node(directory, index, options=(), **more):
    """It admits NVMe hosts that no list has."""
    return Node(directory, index, options=("--nvme-insecure", *options), **more)


def quick_node(directory, index, options=()):
    """With short times, in a zone of its own."""
    return Node(directory, index, options=("--fail-over", str(FAIL_OVER_S), "--replace-after", str(REPLACE_S), "--copy-grace", "0.5",
                                           "--copy-timeout", "1", "--zone", f"z{index}", *options))


def tls_node(directory, index, options=(), **more):
    """With TLS to the other nodes, and no haste to give one up."""
    key = pathlib.Path(directory, "cluster-key")
    if not key.exists():
        key.touch(0o600)
        key.write_text(os.urandom(24).hex(), encoding="ascii")
    return Node(directory, index, options=["--cluster-key-file", str(key), "--copy-timeout", "30",
                                           "--fail-over", "120", *options], **more)


def lone_node(directory, index, **more):
    """With a metastore of its own, and the API over TCP."""
    return Node(directory, index, f"127.0.0.1:{harness.free_port()}", metastore=None, tcp_api=True, **more)


# ---- clusters --------------------------------------------------------------------------------------------------------

@contextlib.contextmanager
def cluster(make=Node, pool_bytes=(GIB,) * NODES, alive=False, **settings):
    """Yields a directory, and nodes from make(directory, index, **settings) that have a pool each and know all pools.
    With `alive`, each has seen the others' heartbeats too."""
    with harness.scratch_dir() as directory, contextlib.ExitStack() as stack:
        nodes = [stack.enter_context(harness.running(make(directory, i, **settings))) for i in range(NODES)]
        pools_register(nodes, pool_bytes)
        if alive:
            wait_until(lambda: all_are_alive(nodes), "heartbeats of all nodes on every node")
        yield directory, nodes


def quick_cluster():
    return cluster(quick_node, alive=True)


@contextlib.contextmanager
def api_cluster():
    """Yields nodes that serve the API over TCP."""
    with cluster(pool_bytes=(256 * MIB,) * NODES, alive=True, tcp_api=True) as (_, nodes):
        yield nodes


def pools_register(nodes, pool_bytes):
    for node in nodes:
        node.pool_make(pool_bytes[node.index])
    wait_until(lambda: all(pools_known(node) == len(nodes) for node in nodes), "pools of all nodes on every node")


def pools_known(node):
    """A node hears of what another has stored in the metastore a tenth of a second later."""
    return sum(n["pool_count"] for n in node.api.nodes())


def all_are_alive(nodes):
    return all(n["is_alive"] for node in nodes for n in node.api.nodes())


def kill_all(nodes):
    for node in nodes:
        node.process.kill()
    for node in nodes:
        node.process.wait()


def start_all(nodes):
    for node in nodes:
        node.process = node.spawn()
    for node in nodes:
        node.wait_ready()


def metastore_lose(directory, nodes):
    kill_all(nodes)
    lost = [name for name in os.listdir(directory) if name.startswith("metastore.db")]
    expect(lost, "no metastore")
    for name in lost:
        os.unlink(os.path.join(directory, name))


def rebuilt(node, accept=False):
    """The volumes that a rebuild of the metastore finds, by name."""
    answer = node.api.call("POST", "/v1/metastore/rebuild", {"accept": accept})
    return {volume["name"]: volume for volume in answer["volumes"]}


def copies_found(node, name):
    return rebuilt(node).get(name, {"copy_count": 0})["copy_count"]


# ---- etcd ------------------------------------------------------------------------------------------------------------

def cluster_init(node, etcd):
    """Returns the join token."""
    certificate, key = etcd.pem.replace(".pem", ".crt"), etcd.pem.replace(".pem", ".key")
    return node.cli("cluster", "init", etcd.endpoints, "--ca", certificate, "--cert", certificate, "--key", key).stdout


@contextlib.contextmanager
def joined(etcd, count=NODES, options=("--fail-over", "4")):
    """Yields nodes that have formed a cluster on this etcd with `cluster init` and `cluster join`."""
    with harness.scratch_dir() as directory, contextlib.ExitStack() as stack:
        nodes = [stack.enter_context(harness.running(Node(directory, i, options=options, metastore=None))) for i in range(count)]
        token = cluster_init(nodes[0], etcd)
        for node in nodes[1:]:
            node.cli("cluster", "join", stdin=token)
        pools_register(nodes, (GIB,) * count)
        yield nodes


@contextlib.contextmanager
def lone_nodes_and_etcd():
    with harness.scratch_dir() as directory, etcd_running(1) as etcd, contextlib.ExitStack() as stack:
        yield etcd, [stack.enter_context(harness.running(lone_node(directory, i))) for i in range(2)]


def join_by_api(etcd, first, second):
    first.oxbow("cluster", "init", etcd.endpoints, "--ca", etcd.pem, "--cert", etcd.pem, "--key", etcd.pem)
    second.api.call("PUT", "/v1/cluster", first.api.call("GET", "/v1/cluster/ticket"))
    wait_until(lambda: all(len(n.api.nodes()) == 2 for n in (first, second)), "two nodes", every_s=0.05)


class ManagedEtcdNode(harness.Daemon):
    """May run a member of etcd, which outlives the daemon. Its ports are fixed, so it needs an address of its own."""
    cli_timeout_s = 240

    def __init__(self, directory, name, address, *options):
        super().__init__(os.path.join(directory, f"{name}'s disk"), "--node", name, "--reactors", "1", *options)
        self.name, self.address = name, address
        self.etcd_dir = pathlib.Path(self.data_dir, "etcd")

    def token(self, *options):
        return self.cli("-q", "cluster", "join-token", *options).stdout.strip()

    def join(self, other):
        return self.cli("cluster", "join", other.token(), "--address", self.address).stdout

    def pool_make(self):
        self.oxbow("pool", "create", f"{self.directory}/pool", "--size", "128M")

    def cluster(self):
        return self.api.call("GET", "/v1/cluster")

    def etcd_pid(self):
        """None: no member runs."""
        with contextlib.suppress(FileNotFoundError), open(self.etcd_dir / "pid", encoding="ascii") as file:
            try:
                fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
            except BlockingIOError:
                return int(file.read() or 0) or None
        return None

    def etcdctl(self, *words, at=None, **options):
        pem = self.etcd_dir / "node.pem"
        command = ["etcdctl", f"--endpoints=https://{(at or self).address}:4423", f"--cacert={self.etcd_dir}/ca.pem", f"--cert={pem}",
                   f"--key={pem}", "--dial-timeout=2s", *words]
        return subprocess.run(command, capture_output=True, text=True, check=False, timeout=self.cli_timeout_s, **options)

    def power_off(self):
        if self.process:
            self.kill()
        if pid := self.etcd_pid():
            os.kill(pid, signal.SIGKILL)
            wait_until(lambda: not self.etcd_pid(), f"end of etcd on {self.name}")

    def boot(self):
        """Without waiting for a metastore."""
        self.process = self.spawn()

    def is_listening(self, port):
        with socket.socket() as probe:
            return probe.connect_ex((self.address, port)) == 0

    def snapshots(self):
        return sorted(self.etcd_dir.glob("snapshots/*.db"))


# ---- the network -----------------------------------------------------------------------------------------------------

def why_no_network():
    if os.geteuid() != 0:
        return "network namespaces need root"
    return next((f"{tool} is not installed" for tool in ("ip", "nft") if not shutil.which(tool)), None)


@contextlib.contextmanager
def network():
    """A network namespace for each net_node, with one link to a bridge."""
    with contextlib.ExitStack() as made:
        bridge = guest.netns("oxfieldb")
        made.enter_context(guest.empty_netns(bridge))
        guest.ip("-n", bridge, "link", "add", "br0", "type", "bridge")
        guest.ip("-n", bridge, "link", "set", "br0", "up")
        for i in range(NODES):
            name = guest.netns(f"oxfield{i}")
            made.enter_context(guest.empty_netns(name))
            guest.ip("-n", name, "link", "set", "lo", "up")
            guest.ip("-n", name, "link", "add", "eth0", "type", "veth", "peer", "name", f"port{i}", "netns", bridge)
            guest.ip("-n", bridge, "link", "set", f"port{i}", "master", "br0", "up")
            guest.ip("-n", name, "addr", "add", f"10.91.0.{i + 2}/24", "dev", "eth0")
            guest.ip("-n", name, "link", "set", "eth0", "up")
        yield


def net_node(directory, index, options=()):
    return Node(directory, index, f"10.91.0.{index + 2}:4420", ("--nvme-insecure", *options), namespace=guest.netns(f"oxfield{index}"))


class Relay:
    """Passes connections from `address` on to a node, and keeps all that passes in `streams`. The first data that holds
    `delayed_mark` is kept back in `delayed`, as a slow network does."""

    def __init__(self, target):
        host, port = target.split(":")
        self.target, self.listener = (host, int(port)), socket.create_server((host, 0))
        self.address = f"{host}:{self.listener.getsockname()[1]}"
        self.streams, self.delayed_mark, self.delayed = [], None, []
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        while True:
            client, _ = self.listener.accept()
            with contextlib.suppress(OSError):
                server = socket.create_connection(self.target)
                for ends in ((client, server), (server, client)):
                    threading.Thread(target=self.pass_on, args=(*ends, client, server), daemon=True).start()

    def pass_on(self, source, sink, client, server):
        self.streams.append(seen := bytearray())
        with contextlib.suppress(OSError):
            while data := source.recv(MIB):
                seen += data
                if self.delayed_mark and self.delayed_mark in data:
                    self.delayed_mark = None
                    self.delayed.append((client, server, data))
                    return
                sink.sendall(data)
            if not self.delayed:  # else the node is not to hear that its peer has gone
                sink.shutdown(socket.SHUT_WR)


# ---- replicated volumes ----------------------------------------------------------------------------------------------

def pools_make(daemon, size_bytes=GIB, names=("a", "b", "c")):
    """For replicas on one daemon."""
    for name in names:
        daemon.api.call("POST", "/v1/pools", {"name": name, "path": os.path.join(daemon.directory, name), "size_bytes": size_bytes})


def volume_make(node, copies="p0,p1,p2", name="db", size_bytes=VOLUME_BYTES):
    """In these pools. Returns its id."""
    return node.api.call("POST", "/v1/volumes", {"name": name, "size_bytes": size_bytes, "copies": copies})["id"]


def placed_volume_make(node, replicas, name="db", **more):
    """In pools that the cluster chooses. Returns its id."""
    return node.api.call("POST", "/v1/volumes", {"name": name, "size_bytes": VOLUME_BYTES, "replicas": replicas, **more})["id"]


def mirror_of(node, name="db"):
    return node.api.volume(name)["mirror"]


def copy_of(node, pool, name="db"):
    return next(c for c in mirror_of(node, name)["copies"] if c["pool"] == pool)


def role_of(node, pool, name="db"):
    return copy_of(node, pool, name)["role"]


def home_of(node, name="db"):
    return mirror_of(node, name)["home"]


def members_of(node, name="db"):
    return sorted(c["pool"] for c in mirror_of(node, name)["copies"] if c["role"] == "member")


def reaped(node):
    return len(node.api.events("replica.deleted"))


def serves(node, name="db"):
    try:
        return mirror_of(node, name)["serves"]
    except (Gone, Refused):
        return False


def is_whole(node, name="db"):
    return all(c["role"] == "member" and c["session"] == "open" for c in mirror_of(node, name)["copies"])


def is_healthy(node, name="db"):
    try:
        return is_whole(node, name)
    except (Gone, Refused):
        return False


def wait_healthy(primary, limit_s=60, name="db"):
    """Returns the seconds that it took."""
    began = time.monotonic()
    try:
        wait_until(lambda: is_healthy(primary, name), "healthy volume", limit_s, every_s=0.01)
    except Broken as late:
        raise Broken(f"{late}: {mirror_of(primary, name)}") from None
    return time.monotonic() - began


def wait_known(node, name="db"):
    wait_until(lambda: any(v["name"] == name for v in node.api.volumes()), f"volume {name} on {node.name}")


def wait_members(node, pools, name="db"):
    """These pools have an in-sync replica each, and no other pool has a replica."""
    def are_so():
        return sorted(c["pool"] for c in mirror_of(node, name)["copies"]) == sorted(pools) == members_of(node, name)
    try:
        wait_until(are_so, f"replicas in {pools} alone", SLACK_S, every_s=0.02)
    except Broken as late:
        raise Broken(f"{late}: {node.api.call('GET', f'/v1/volumes/{name}/why')}") from None


def wait_primary(nodes, name="db", but=None, limit_s=SLACK_S):
    """The running node, other than `but`, that serves the volume."""
    def find():
        return next((n for n in nodes if n is not but and n.process.poll() is None and serves(n, name)), None)
    return wait_until(find, f"primary of {name}" + (f" other than {but.name}" if but else ""), limit_s, every_s=0.02)


def scrub_finds_nothing(primary, name):
    runs = mirror_of(primary, name)["scrub"]["runs_done"]
    primary.oxbow("volume", "scrub", name)
    wait_until(lambda: mirror_of(primary, name)["scrub"]["runs_done"] > runs, f"end of the scrub of {name}", 60, every_s=0.02)
    scrub = mirror_of(primary, name)["scrub"]
    expect(scrub["differed_bytes"] == 0, f"replicas of {name} differ: {scrub}")


class Pulse(threading.Thread):
    """One small write after the other; how long the longest took."""

    def __init__(self, node, name):
        super().__init__(daemon=True)
        self.client, self.over, self.worst_s, self.error = node.nbd_client(name), threading.Event(), 0.0, None
        self.count = 0

    def run(self):
        while not self.over.wait(0.01):
            began = time.monotonic()
            try:
                self.client.pwrite(bytes([self.count % 256]) * 4096, self.count % 64 * 4096)
            except Exception as why:  # noqa: BLE001
                self.error = why
                return
            self.worst_s = max(self.worst_s, time.monotonic() - began)
            self.count += 1

    def __enter__(self):
        self.start()
        return self

    def __exit__(self, *_):
        self.over.set()
        self.join()
        expect(self.error is None, f"a client's write failed: {self.error}")


# ---- pools, read without a daemon ------------------------------------------------------------------------------------

def run_copy_print(path, volume_id):
    done = subprocess.run([COPY_PRINT, path, volume_id], capture_output=True, text=True, timeout=120)
    expect(done.returncode == 0, f"copy_print of {path}: {done.stderr}")
    return done.stdout


def replicas_stored(nodes, volume_id):
    """Kills the daemons. What each pool holds of the volume, by the pool's path."""
    kill_all(nodes)
    return {node.pool_path: run_copy_print(node.pool_path, volume_id) for node in nodes}


def copies_are_the_same(nodes, volume_id):
    stored = replicas_stored(nodes, volume_id)
    expect(len(set(stored.values())) == 1, f"the replicas differ: {stored}")


def pools_with_equal_replicas(nodes, volume_id):
    """As copies_are_the_same, but only of the pools that have a replica. Returns their names."""
    stored = {path: text for path, text in replicas_stored(nodes, volume_id).items() if text != "absent\n"}
    expect(len(set(stored.values())) == 1, f"the replicas differ: {stored}")
    return sorted(node.pool for node in nodes if node.pool_path in stored)


def replicas_are_sound_and_equal(nodes, *volume_ids):
    """As copies_are_the_same, after a check of each pool."""
    kill_all(nodes)
    for node in nodes:
        check = subprocess.run([harness.OXBOWD, "--check", node.pool_path], capture_output=True, text=True, timeout=120)
        expect(check.returncode == 0, f"the check of pool {node.pool}: {check.stdout}{check.stderr}")
    for volume_id in volume_ids:
        copies_are_the_same(nodes, volume_id)


def stored_hash(block):
    """What a pool keeps of it: the low 32 bits of its XXH3-128, which come first in the library's result."""
    function = xxhash().XXH3_128bits
    function.restype = ctypes.c_uint32
    return function(block, ctypes.c_size_t(len(block))).to_bytes(4, "little")


@functools.cache
def xxhash():
    return ctypes.CDLL("libxxhash.so.0")


@functools.cache
def twin_blocks():
    """Two blocks with the same checksum, so that one passes for the other on a disk. The search takes some 80,000 tries."""
    def block(number):
        return b"twin %10d\n" % number * 256

    seen = {}
    for number in itertools.count():
        if (first := seen.setdefault(stored_hash(block(number)), number)) != number:
            return block(first), block(number)
    raise AssertionError


def twin_swap(path):
    """Puts the second twin where the pool has the first."""
    right, wrong = twin_blocks()
    with open(path, "r+b") as pool:
        block = next(at for at in range(0, os.path.getsize(path), 4096) if os.pread(pool.fileno(), 4096, at) == right)
        os.pwrite(pool.fileno(), wrong, block)


def rot_one_block(path, byte):
    """The first block in which there is nothing but `byte`."""
    with open(path, "r+b") as pool:
        size_bytes = os.path.getsize(path)
        block = next(at for at in range(0, size_bytes, 4096) if os.pread(pool.fileno(), 4096, at) == bytes([byte]) * 4096)
        os.pwrite(pool.fileno(), b"rot!" * 1024, block)
