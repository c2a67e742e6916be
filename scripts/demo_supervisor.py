"""The process behind `make run`. It starts the three daemons, reports what happens to the volume, and stops them.

Every daemon is a child of this process, also after a restart: `scripts/demo kill` and `start` send their request to a socket here. A
child's pid cannot be reused until its parent has waited for it, so there is no pid file that could go stale.
"""
import contextlib
import ctypes
import fcntl
import http.server
import itertools
import json
import os
import select
import shlex
import signal
import socket
import socketserver
import subprocess
import textwrap
import time
import uuid
from typing import Callable, NoReturn

from demo_nodes import (CONTROL_SOCKET, FAIL_OVER_S, NODES, OXBOWD, POOL_SIZE, REPLACE_AFTER_S, ROOT, VAR, VOLUME_ID_FILE, VOLUME_SIZE,
                        Json, Node, Problem, console_link, oxbow, printable, served_volume, short, socket_path, volume_state)

START_LIMIT_S = 60
STOP_LIMIT_S = 5
LOG_MAX_BYTES = 8 << 20
POOL_PATH_MAX = 255  # NODE_PATH_MAX
PR_SET_PDEATHSIG = 1
CONSOLE_PORT_OFFSET = 100
HOOK_PORT_OFFSET = 200
OVERCOMMIT_PERCENT = 10000  # the pools are small, and the volumes of the manual's examples must still get their replicas
MESSAGE_MAX_BYTES = 1 << 20
STOP_SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)


class Stop(BaseException):
    """Ctrl-C, or another signal that ends the demo."""


def on_stop_signal(*_: object) -> NoReturn:
    ignore_stop_signals()
    raise Stop


def ignore_stop_signals() -> None:
    for number in STOP_SIGNALS:
        signal.signal(number, signal.SIG_IGN)


def signal_when_parent_dies(parent: int, number: int) -> None:
    ctypes.CDLL(None).prctl(PR_SET_PDEATHSIG, int(number), 0, 0, 0)
    if os.getppid() != parent:
        os.kill(os.getpid(), number)


def say(text: str) -> None:
    with contextlib.suppress(OSError):  # the terminal may be gone, and the daemons must still be stopped
        os.write(1, os.fsencode(text + "\n"))


def report(text: str) -> None:
    say(f"{time.strftime('%H:%M:%S')}  {text}")


def take_lock() -> None:
    """Held until this process ends. A demo that is just stopping gets a moment to finish."""
    lock = os.open(os.path.join(VAR, "demo.lock"), os.O_RDWR | os.O_CREAT, 0o640)
    deadline = time.monotonic() + STOP_LIMIT_S + 1
    while True:
        with contextlib.suppress(BlockingIOError):
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            break
        with socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as probe:
            is_running = probe.connect_ex(socket_path(CONTROL_SOCKET)) == 0
        if is_running or time.monotonic() > deadline:
            pid = os.pread(lock, 20, 0).decode(errors="replace").strip()
            raise Problem(f"The demo is already running in {short(VAR)} (pid {pid}). Use that one, or stop it with Ctrl-C in its terminal.")
        time.sleep(0.05)
    os.ftruncate(lock, 0)
    os.write(lock, b"%d\n" % os.getpid())


def choose_port(node: Node, offset: int = 0, listener: str = "") -> int:
    """NVMe's usual port for the first node and the next two for the others. The nodes learn each other's from the metastore."""
    first = os.environ.get("OXBOW_DEMO_PORT") or "4420"
    if not (first.isascii() and first.isdigit() and 1 <= int(first) <= 65000):
        raise Problem(f"OXBOW_DEMO_PORT must be a number from 1 to 65000, not {first!r}.")
    usual = int(first) + offset + node.number - 1
    for port in range(usual, usual + 100 * len(NODES), len(NODES)):
        with socket.socket() as probe:
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            try:
                probe.bind(("127.0.0.1", port))
            except OSError as error:
                reason = error.strerror
                continue
        if port != usual:
            report(f"Port {usual} is in use, so {listener or node.name} listens on port {port}.")
        return port
    raise Problem(f"{listener or node.name} cannot listen on 127.0.0.1, port {usual} or above: {reason}.\n"
                  "Set OXBOW_DEMO_PORT to another port.")


class Hook(http.server.BaseHTTPRequestHandler):
    """A web hook that prints what it gets, so that notifications can be tried without an account anywhere."""
    timeout = 2

    def do_POST(self) -> None:
        try:
            text = str(json.loads(self.rfile.read(max(0, min(int(self.headers.get("Content-Length", "")), MESSAGE_MAX_BYTES))))["text"])
        except (ValueError, LookupError, TypeError):
            self.send_error(400, "expected JSON with a text")
            return
        self.send_response(204)
        self.end_headers()
        report("Notification:\n" + textwrap.indent(printable(text.strip()), "    "))

    def log_message(self, *_: object) -> None:
        pass


class Supervisor:
    def __init__(self) -> None:
        self.daemons: dict[str, subprocess.Popen[bytes]] = {}
        self.log_offsets: dict[str, int] = {}
        socketserver.TCPServer.allow_reuse_address = True
        self.hook = socketserver.TCPServer(("127.0.0.1", choose_port(NODES["node-1"], HOOK_PORT_OFFSET, "the web hook")), Hook)

    def log_tail(self, node: Node) -> str:
        with open(node.log, "rb") as log:
            log.seek(self.log_offsets[node.name])
            return "\n".join("  " + line for line in log.read().decode(errors="replace").splitlines()[-5:])

    def wait_for(self, node: Node, condition: Callable[[], object], what: str) -> None:
        deadline = time.monotonic() + START_LIMIT_S
        while not condition():
            if self.daemons[node.name].poll() is not None:
                del self.daemons[node.name]
                raise Problem(f"{node.name} could not start:\n{self.log_tail(node)}")
            if time.monotonic() > deadline:
                raise Problem(f"Waited {START_LIMIT_S} s for {what}. {short(node.log)} ends with:\n{self.log_tail(node)}")
            time.sleep(0.05)

    def start(self, node: Node) -> None:
        os.makedirs(node.directory, 0o750, exist_ok=True)
        # --nbd wants an absolute path. In a deep checkout, the one through /proc is short enough.
        nbd_socket = os.path.join(f"/proc/{os.getpid()}/cwd", socket_path(node.nbd_socket))
        command = [OXBOWD, "--data-dir", node.directory, "--node", node.name, "--metastore", f"sqlite:{VAR}/metastore.db",
                   "--socket", socket_path(node.api_socket), "--nbd", f"unix:{nbd_socket}",
                   "--nvme", f"tcp:127.0.0.1:{choose_port(node)}", "--scan", node.directory, "--copy-timeout", "2", "--copy-grace", "1",
                   "--api", f"tcp:127.0.0.1:{choose_port(node, CONSOLE_PORT_OFFSET)}",
                   "--fail-over", str(FAIL_OVER_S), "--replace-after", str(REPLACE_AFTER_S),
                   "--overcommit", str(OVERCOMMIT_PERCENT)]
        if os.path.exists(node.first_disk):
            command += ["--init-pool", f"{node.first_disk},{POOL_SIZE}"]
        if os.path.exists(node.log) and os.path.getsize(node.log) > LOG_MAX_BYTES:
            os.replace(node.log, node.log + ".old")
        supervisor = os.getpid()
        with open(node.log, "ab") as log:
            self.log_offsets[node.name] = log.tell()
            self.daemons[node.name] = daemon = subprocess.Popen(
                command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True,
                preexec_fn=lambda: signal_when_parent_dies(supervisor, signal.SIGKILL))

        def answers() -> bool:
            """Another daemon that already has this directory answers too, until ours has given up."""
            with socket.socket(socket.AF_UNIX) as probe:
                if probe.connect_ex(socket_path(node.api_socket)) != 0:
                    return False
                if probe.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED) != daemon.pid:  # the pid is the first field
                    return False
            return node.get("/v1/nodes") is not None
        self.wait_for(node, answers, f"{node.name} to answer")

    def kill(self, node: Node) -> None:
        daemon = self.daemons.pop(node.name)
        daemon.kill()
        daemon.wait()

    def stop_all(self) -> None:
        for daemon in self.daemons.values():
            daemon.terminate()
        deadline = time.monotonic() + STOP_LIMIT_S
        for daemon in self.daemons.values():
            with contextlib.suppress(subprocess.TimeoutExpired):
                daemon.wait(max(0, deadline - time.monotonic()))
            daemon.kill()
            daemon.wait()

    def start_cluster(self) -> str:
        """Returns the name of the replicated volume. Every step can be repeated, so an interrupted first start is completed."""
        first, *others = NODES.values()
        self.start(first)
        if (first.get("/v1/cluster") or {}).get("members") and not os.path.exists(others[0].directory):
            raise Problem(f"{short(VAR)} belongs to a cluster with an etcd, and the demo would add two nodes to it.\n"
                          "Set OXBOW_VAR to another directory.")
        for node in others:
            self.start(node)
        if volume := first.demo_volume():
            return volume["name"]

        for node in NODES.values():
            if not os.path.exists(node.first_disk) and not (node.get("/v1/pools") or {}).get("pools"):
                oxbow(node, "pool", "create", node.first_disk, "--name", node.first_pool, "--size", POOL_SIZE)

        def nodes_with_pools() -> set[str]:
            alive = {node["name"] for node in (first.get("/v1/nodes") or {}).get("nodes", []) if node["is_alive"]}
            return alive & {pool["node"] for pool in (first.get("/v1/pool-records") or {}).get("pools", []) if pool["is_open"]}
        self.wait_for(first, lambda: first.get("/v1/ready") and nodes_with_pools() >= set(NODES), "an open pool on each node")
        if volume := first.demo_volume():
            return volume["name"]
        taken = {volume["name"] for node in NODES.values() for volume in node.volumes()}
        # The demo of 0.1.0 left a local volume called hello, which stays as it is.
        names = itertools.chain(("hello", "demo"), (f"demo-{number}" for number in itertools.count(2)))
        name = next(name for name in names if name not in taken)
        volume_id = str(uuid.uuid4())
        with open(VOLUME_ID_FILE, "w", encoding="ascii") as file:
            print(volume_id, file=file, flush=True)
            os.fsync(file)
        oxbow(first, "volume", "create", name, "--id", volume_id, "--size", VOLUME_SIZE, "--replicas", "auto")
        self.wait_for(first, served_volume, f"volume {name} to be served")
        return name

    def handle(self, request: Json) -> Json:
        self.reap()
        pids = {name: daemon.pid for name, daemon in self.daemons.items()}
        if request["verb"] == "nodes":
            return {"pids": pids, "hook": f"http://127.0.0.1:{self.hook.server_address[1]}/"}
        node = NODES[request["node"]]
        if request["verb"] == "kill":
            if node.name not in pids:
                return {"message": f"{node.name} is not running."}
            self.kill(node)
            message = f"Killed {node.name} (kill -9 {pids[node.name]})."
        else:
            if node.name in pids:
                return {"message": f"{node.name} is already running (pid {pids[node.name]})."}
            self.start(node)
            message = f"Started {node.name} (pid {self.daemons[node.name].pid})."
        report(message)
        return {"message": message}

    def serve(self, client: socket.socket) -> None:
        with client, contextlib.suppress(OSError, ValueError, LookupError, TypeError):  # a bad client must not end the demo
            client.settimeout(2)
            request = json.loads(client.recv(1024))
            try:
                answer = self.handle(request)
            except (Problem, OSError) as problem:
                answer = {"problem": str(problem)}
            client.sendall(json.dumps(answer).encode())

    def reap(self) -> None:
        for name, daemon in list(self.daemons.items()):
            if (status := daemon.poll()) is not None:
                del self.daemons[name]
                how = f"was killed by signal {-status}" if status < 0 else f"exited with status {status}"
                report(f"{name} {how}; see {short(NODES[name].log)}. To start it again: scripts/demo start {name}")


def welcome(volume: str) -> None:
    steps = (
        ("write 'some text'", "write to the volume's first sector over NBD"),
        ("kill primary", f"kill -9 the node that serves it; another takes over in {FAIL_OVER_S} s"),
        ("read", "the data is still there"),
        ("oxbow volume list", f"{volume} is degraded"),
        ("start", "the node returns, and its replica catches up"),
        ("wait", f"until {volume} is healthy again"))
    say(f'\nThree Oxbow nodes are running. Volume "{volume}" has a replica on each.')
    if volume != "hello" and any(other["name"] == "hello" for other in NODES["node-1"].volumes()):
        say('Your earlier volume "hello" is unchanged, on node-1.')
    say(f"\nWatch it in the web console:\n\n  {console_link(list(NODES.values()))}\n\n"
        "That link logs in once. For another: scripts/demo ui\n")
    say(f"In another terminal, in {ROOT}:\n")
    if os.environ.get("OXBOW_VAR"):
        say(f"  export OXBOW_VAR={shlex.quote(VAR)}")
    for command, remark in steps:
        say(f"  scripts/demo {command:20} # {remark}")
    say("\ndocs/quick-start.md goes on from there, and `scripts/demo help` lists the other commands.\n"
        "Ctrl-C stops all three nodes. `make run` starts them again with their data.\n")


def run() -> None:
    os.chdir(ROOT)
    longest = NODES["node-3"].first_disk + "-99"
    if len(os.fsencode(longest)) > POOL_PATH_MAX:
        raise Problem(f"{VAR} is too long: the path of a pool may have {POOL_PATH_MAX} bytes.\n"
                      "Keep the data elsewhere: OXBOW_VAR=/var/tmp/oxbow-demo make run")
    for node in NODES.values():
        socket_path(node.api_socket)
    os.makedirs(VAR, exist_ok=True)
    take_lock()
    supervisor = Supervisor()
    control = socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    try:
        for number in STOP_SIGNALS:
            if number != signal.SIGHUP or signal.getsignal(number) != signal.SIG_IGN:  # nohup
                signal.signal(number, on_stop_signal)
        if make := os.environ.get("OXBOW_MAKE_PID"):  # a killed make cannot pass the signal on
            signal_when_parent_dies(int(make), signal.SIGTERM)
        with contextlib.suppress(FileNotFoundError):
            os.unlink(CONTROL_SOCKET)
        control.bind(socket_path(CONTROL_SOCKET))
        os.chmod(CONTROL_SOCKET, 0o600)
        control.listen()
        volume = supervisor.start_cluster()
        welcome(volume)
        shown = ""
        while True:
            supervisor.reap()
            if (state := volume_state(volume)) != shown:
                report(shown := state)
            ready = select.select([control, supervisor.hook], [], [], 0.25)[0]
            if supervisor.hook in ready:
                supervisor.hook.handle_request()
            if control in ready:
                supervisor.serve(control.accept()[0])
    except Stop:
        say("\nStopping the nodes.")
    finally:
        ignore_stop_signals()
        control.close()
        supervisor.stop_all()
