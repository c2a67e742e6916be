"""The daemons that the checks of released versions run: laid out as in the stored fixtures, with SQLite or a managed etcd.

OXBOW_BIN names the folder of the programs under test. OXBOW_KEEP=1 keeps the scratch folder.
"""
import atexit
import contextlib
import fcntl
import http.client
import json
import os
import signal
import socket
import subprocess
import sys
import tempfile
import time

import nbd

HERE = os.path.dirname(os.path.abspath(__file__))
sys.path.insert(1, os.path.dirname(HERE))
import harness  # noqa: E402

BIN = os.path.abspath(os.environ.get("OXBOW_BIN", os.path.join(harness.BUILD, "cmd")))
MIB = harness.MIB
FIXED_ROOT = "/run/oxbow-fixture"
HOOK_PORT = 8080  # of a fixture's channels, in its own network namespace


class Wrong(Exception):
    """The product did not do what it should."""


class Refused(Wrong):
    """The API answered with an error, or not at all."""


def need(condition, sentence):
    if not condition:
        raise Wrong(sentence)


def until(condition, what, limit=60):
    end, last = time.monotonic() + limit, ""
    while True:
        try:
            if value := condition():
                return value
        except (Refused, nbd.Error) as why:
            last = f" ({why})"
        need(time.monotonic() < end, f"no {what} within {limit} s{last}")
        time.sleep(0.01)


def holds(got, wanted, what):
    """All that is wanted is in what was got; there may be more fields."""
    if isinstance(wanted, dict) and isinstance(got, dict):
        for key, value in wanted.items():
            need(key in got, f"{what}: no {key}")
            holds(got[key], value, f"{what}.{key}")
    elif isinstance(wanted, list) and isinstance(got, list) and len(got) == len(wanted):
        for i, (one, other) in enumerate(zip(got, wanted)):
            holds(one, other, f"{what}[{i}]")
    else:
        need(got == wanted, f"{what} is {got!r}, was {wanted!r}")


def settles(check, what):
    """Records reach other nodes a moment later."""
    def passes():
        try:
            check()
        except Wrong as why:
            raise Refused(str(why)) from None
        return True
    until(passes, what, 30)


class Node:
    """One daemon: its data in ROOT/nI, its pool in ROOT/pI.img, the metastore shared in ROOT."""
    every = []

    def __init__(self, root, index, *options, folder=None):
        self.root, self.name, self.pool = root, f"n{index}", f"p{index}"
        self.dir, self.image = f"{root}/{folder or self.name}", f"{root}/{self.pool}.img"
        self.socket, self.port, self.options, self.process = f"{self.dir}/oxbow.sock", harness.free_port(), list(options), None
        self.host, self.metastore = "127.0.0.1", f"sqlite:{root}/metastore.db"
        self.environment = {}
        os.makedirs(self.dir, exist_ok=True)
        Node.every.append(self)

    def spawn(self):
        shared = ["--metastore", self.metastore, "--nvme", f"tcp:{self.host}:{self.port}"] if self.metastore else []
        with open(f"{self.root}/{self.name}.log", "ab") as log:
            self.process = subprocess.Popen([f"{BIN}/oxbowd", "--data-dir", self.dir, "--node", self.name, *shared, *self.options],
                                            stdin=subprocess.DEVNULL, stdout=log, stderr=log, env=os.environ | self.environment)

    def etcd_kill(self):
        """A member of a managed etcd outlives its daemon. It holds a lock on its pid file, which tells it from a stale one."""
        with contextlib.suppress(FileNotFoundError), open(f"{self.dir}/etcd/pid", encoding="ascii") as file:
            try:
                fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
            except BlockingIOError:
                os.kill(int(until(file.read, "process id of etcd")), signal.SIGKILL)
                fcntl.flock(file, fcntl.LOCK_SH)

    def runs(self):
        return self.process is not None and self.process.poll() is None

    def is_ready(self):
        need(self.runs(), f"{self.name} ended by itself with status {self.process.returncode}")
        return self.api("GET", "/v1/ready")["ready"]

    def api(self, method, path, body=None):
        link = http.client.HTTPConnection("localhost")
        try:
            link.sock = socket.socket(socket.AF_UNIX)
            link.sock.settimeout(60)
            link.sock.connect(self.socket)
            headers = {} if body is None else {"Content-Type": "application/json"}
            link.request(method, path, None if body is None else json.dumps(body), headers)
            answer = link.getresponse()
            text = answer.read().decode()
        except (OSError, http.client.HTTPException) as why:
            raise Refused(f"{method} {path}: {why}") from None
        finally:
            link.close()
        if answer.status >= 400:
            raise Refused(f"{method} {path}: {answer.status} {text[:300]}")
        return json.loads(text) if text[:1] in ("{", "[") else text

    def oxbow(self, *words):
        done = subprocess.run([f"{BIN}/oxbow", "-s", self.socket, "-o", "json", *words], capture_output=True, text=True,
                              stdin=subprocess.DEVNULL, timeout=120, check=False)
        if done.returncode != 0:
            raise Refused(f"oxbow {' '.join(words)}: status {done.returncode}: {done.stderr.strip()}")
        return done.stdout

    def ask(self, question):
        """A path of the API, or a command. An answer of one JSON value a line becomes a list."""
        if question.startswith("/"):
            return self.api("GET", question)
        text = self.oxbow(*question.split())
        return [json.loads(line) for line in text.splitlines()] if question.startswith("events") else json.loads(text)

    def open(self, export):
        handle = nbd.NBD()
        handle.set_export_name(export)
        handle.connect_unix(f"{self.dir}/nbd.sock")
        return handle

    def read(self, export):
        handle = self.open(export)
        size = handle.get_size()
        data = b"".join(handle.pread(min(2 * MIB, size - at), at) for at in range(0, size, 2 * MIB))
        handle.shutdown()
        return data

    def mirror(self, volume):
        return self.api("GET", f"/v1/volumes/{volume}")["mirror"]

    def is_whole(self, volume, count):
        mirror = self.mirror(volume)
        return mirror["serves"] and [(c["role"], c["session"]) for c in mirror["copies"]] == [("member", "open")] * count

    def scrub(self, volume):
        before = self.mirror(volume)["scrub"]["runs_done"]
        self.api("POST", f"/v1/volumes/{volume}/scrub", {})
        return until(lambda: (s := self.mirror(volume)["scrub"])["runs_done"] > before and not s["is_running"] and s,
                     f"end of the scrub of {volume}")


def start(*nodes):
    for node in nodes:
        node.spawn()
    for node in nodes:
        until(node.is_ready, f"readiness of {node.name}")


def kill(*nodes):
    running = [node for node in nodes if node.runs()]
    for node in running:
        node.process.kill()
    for node in running:
        node.process.wait()
    for node in nodes:
        node.etcd_kill()


def cluster(root, count, pool_bytes, *options):
    nodes = [Node(root, i, *options) for i in range(count)]
    start(*nodes)
    for node in nodes:
        node.api("POST", "/v1/pools", {"name": node.pool, "path": node.image, "size_bytes": pool_bytes})
    for node in nodes:
        until(lambda: sum(n["pool_count"] for n in node.api("GET", "/v1/nodes")["nodes"] if n["is_alive"]) == count,
              "record of all pools")
    return nodes


def home_of(nodes, volume):
    """A local volume must be on the first of the nodes."""
    def find():
        for node in filter(Node.runs, nodes):
            mirror = node.api("GET", f"/v1/volumes/{volume}").get("mirror")
            if not mirror or (mirror["is_here"] and mirror["serves"]):
                return node
    return until(find, f"node that serves {volume}")


def namespaces_enter():
    """Runs this program again, in mount, network and host name namespaces of its own."""
    if os.environ.get("OXBOW_HAS_OWN_NAMESPACES"):
        return
    unshare = ["unshare", "--mount", "--net", "--uts", *(["--map-root-user"] if os.geteuid() else [])]
    if subprocess.run([*unshare, "true"], check=False).returncode != 0:
        harness.skip("it needs mount and network namespaces")
    os.execvpe("unshare", [*unshare, sys.executable, *sys.argv], {**os.environ, "OXBOW_HAS_OWN_NAMESPACES": "1"})


def fixed_nodes(folder):
    """After namespaces_enter: three nodes in `folder`, with the same paths and addresses on every machine.
    From 0.3.0 on, a fixture has a managed etcd, and the file boot_id, because a lease ends with its boot."""
    is_managed = os.path.exists(f"{folder}/boot_id")
    script = 'mount -t tmpfs none /run; mkdir "$1"; mount --bind "$0" "$1"; ip link set lo up'
    if is_managed:
        script += '; mount --bind "$1/boot_id" /proc/sys/kernel/random/boot_id'
        script += "; for i in 1 2 3; do ip address add 10.0.13.$i/32 dev lo; done"
    subprocess.run(["sh", "-ec", script, folder, FIXED_ROOT], check=True)
    socket.sethostname("fixture")
    nodes = [Node(FIXED_ROOT, i, "--master-key-file", f"{FIXED_ROOT}/master.key", "--fail-over", "600", folder=f"d{i}") for i in range(3)]
    for i, node in enumerate(nodes):
        node.host, node.port = f"127.0.13.{i + 1}", 4420
        if is_managed:
            node.host, node.metastore = f"10.0.13.{i + 1}", None
    return nodes


def lone_node():
    """After fixed_nodes: a fourth daemon, which is in no cluster."""
    node = Node(FIXED_ROOT, 3, "--master-key-file", f"{FIXED_ROOT}/master.key", folder="d3")
    node.metastore = None
    return node


def scratch(limit=600):
    """A folder that goes with the daemons when this process ends, which it does after so many seconds at the latest."""
    root = tempfile.mkdtemp(prefix="oxbow-released.", dir=harness.SCRATCH)

    def clean():
        kill(*Node.every)
        if not os.environ.get("OXBOW_KEEP"):
            harness.remove_tree(root)

    def late(*_):
        raise Wrong(f"stopped, or not done within {limit} s")

    atexit.register(clean)
    signal.signal(signal.SIGALRM, late)
    signal.signal(signal.SIGTERM, late)
    signal.alarm(limit)
    return root
