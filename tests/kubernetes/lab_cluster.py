"""The lab: a Kubernetes of three nodes on this machine, in namespaces of its own, with no route to anything else.

A node is a guest kernel, which has NVMe/TCP, or a set of namespaces on this machine's kernel, which is much cheaper. There is no kube-proxy
and no DNS. Node and pod addresses are routed, and the only Service that works is the API server's.

A supervisor keeps each part running, except while DIRECTORY/off/PART exists. `Lab` controls it from outside, so a lab can outlive the
program that started it.
"""
import concurrent.futures
import contextlib
import ctypes
import json
import os
import pathlib
import shlex
import shutil
import socket
import subprocess
import sys
import time

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import guest  # noqa: E402
import harness  # noqa: E402
from harness import GIB, MIB, Broken, expect, wait_until  # noqa: E402
from kubernetes import kubernetes_node, lab_images  # noqa: E402
from kubernetes.kubernetes_node import PROGRAMS, call  # noqa: E402
from kubernetes.lab_api import Api, Refused  # noqa: E402

NODES = ("node-1", "node-2", "node-3")
SUCCESSORS = {"node-1": "node-4", "node-2": "node-5", "node-3": "node-6"}  # machines of the same kind, which are off until they are added
MACHINES = (*NODES, *SUCCESSORS.values())
CONTROL = "10.77.0.1"
API_SERVICE = "10.78.0.1"
TOKEN = "administrator"
NODE_INIT = os.path.join(harness.ROOT, "tests/kubernetes/lab_node")
SPARE_DISK = "/dev/ubdb"  # each guest has one, blank
CLONE_NEWNET = 0x40000000


def address_of(node):
    return f"10.77.0.1{node[-1]}"


def why_not(guests):
    """Why this machine cannot run a lab with that many guest kernels, or None."""
    if os.geteuid() != 0:
        return "it needs root"
    if not all(os.path.exists(f"{PROGRAMS}/{name}") for name in ("kubelet", "helm")):
        return f"{PROGRAMS} lacks kubelet or helm: tests/kubernetes/install installs them"
    missing = [tool for tool in ("etcd", "containerd", "runc", "/bin/busybox", "/usr/lib/cni/ptp") if not shutil.which(tool)]
    if missing:
        return f"{', '.join(missing)} not found: run scripts/deps test kubernetes"
    if not os.path.exists(lab_images.OXBOW_ARCHIVE):
        return f"{lab_images.OXBOW_ARCHIVE} does not exist: run make image"
    if guests and not guest.LINUX:
        return "there is no guest kernel: run make guest"
    if guests and "CONFIG_PID_NS=y" not in call(guest.LINUX, "--showconfig"):
        return f"{guest.LINUX} has no PID namespaces: run make guest"
    return None


# ---- the supervisor, inside the namespaces -------------------------------------------------------------------------------------------

def control_plane(d):
    return {
        "etcd": ["etcd", "--data-dir", f"{d}/etcd", "--unsafe-no-fsync"],
        "kube-apiserver": [
            f"{PROGRAMS}/kube-apiserver", "--etcd-servers=http://127.0.0.1:2379", "--service-account-issuer=https://kubernetes.default",
            f"--service-account-key-file={d}/accounts.key", f"--service-account-signing-key-file={d}/accounts.key",
            f"--token-auth-file={d}/tokens", "--authorization-mode=RBAC", f"--advertise-address={CONTROL}", "--secure-port=443",
            "--service-cluster-ip-range=10.78.0.0/24", f"--cert-dir={d}/certificates", "--allow-privileged",
            "--kubelet-preferred-address-types=InternalIP", f"--audit-policy-file={d}/audit.json", f"--audit-log-path={d}/audit.log",
            "--audit-log-maxsize=1000"],
        "kube-controller-manager": [
            f"{PROGRAMS}/kube-controller-manager", f"--kubeconfig={d}/kubeconfig", f"--service-account-private-key-file={d}/accounts.key",
            f"--root-ca-file={d}/certificates/apiserver.crt", "--leader-elect=false", "--secure-port=0",
            f"--flex-volume-plugin-dir={d}/flex"],
        "kube-scheduler": [f"{PROGRAMS}/kube-scheduler", f"--kubeconfig={d}/kubeconfig", "--leader-elect=false", "--secure-port=0"],
    }


def node_connect(d, node, is_guest):
    """Plugs a node into the bridge. Returns the command that boots it; killing that command is a power cut."""
    number = node[-1]
    settings = [f"LAB={d}", f"NUMBER={number}", f"KIND={'guest' if is_guest else 'host'}", f"PROGRAMS={PROGRAMS}"]
    contained = ["unshare", "--mount", "--pid", "--uts", "--ipc", "--fork", "--kill-child", "--mount-proc"]
    if is_guest:
        call("ip", "tuntap", "add", node, "mode", "tap")
        cores = sorted(os.sched_getaffinity(0))  # a guest's processes take turns, which is much faster on one core
        command = [*contained, "sh", "-c", '"$@"; exit', "sh", "taskset", "-c", str(cores[(os.stat(d).st_ino + int(number)) % len(cores)]),
                   *guest.KERNEL, "mem=2G",
                   f"uml_dir={d}/{node}", "root=/dev/root", "rootfstype=hostfs", "rootflags=/", "ro", f"init={NODE_INIT}",
                   f"ubd0={d}/{node}/disk.img", f"ubd1={d}/{node}/spare.img", "con=null", "con0=null,fd:1",
                   f"vec0:transport=tap,ifname={node},depth=128,gro=1", *settings]
    else:
        call("ip", "netns", "add", node)
        call("ip", "link", "add", node, "type", "veth", "peer", "name", "eth0", "netns", node)
        command = ["nsenter", f"--net=/run/netns/{node}", *contained, "env", *settings, NODE_INIT]
    call("ip", "link", "set", node, "master", "bridge0", "up")
    call("ip", "route", "add", f"10.79.{number}.0/24", "via", address_of(node))
    return command


def supervise(d):
    call("mount", "-t", "tmpfs", "run", "/run")
    call("ip", "-batch", "-", text=f"""link set lo up
        link add bridge0 address 02:00:00:00:00:01 type bridge
        link set bridge0 up
        address add {CONTROL}/24 dev bridge0
        address add {API_SERVICE}/32 dev lo
        """.rstrip(" "))
    pathlib.Path("/proc/sys/net/ipv4/ip_forward").write_text("1")
    parts = control_plane(d) | {node: node_connect(d, node, Lab(d).is_guest(node)) for node in MACHINES}
    running, not_before = {}, {}
    while True:
        for name, command in parts.items():
            is_wanted = not os.path.exists(f"{d}/off/{name}")
            if name in running and (not is_wanted or running[name].poll() is not None):
                running[name].kill()
                running.pop(name).wait()
                os.unlink(f"{d}/on/{name}")
                not_before[name] = time.monotonic() + 2
            elif name not in running and is_wanted and time.monotonic() > not_before.get(name, 0):
                with open(f"{d}/{name}.log", "ab") as log:
                    running[name] = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True)
                pathlib.Path(f"{d}/on/{name}").touch()
        time.sleep(0.2)


# ---- from outside --------------------------------------------------------------------------------------------------------------------

class Lab:
    def __init__(self, directory):
        self.directory = os.path.realpath(directory)
        self.api = Api(CONTROL, 443, f"{self.directory}/certificates/apiserver.crt", lambda: TOKEN)

    def path(self, *names):
        return pathlib.Path(self.directory, *names)

    def guests(self):
        return self.path("guests").read_text().split()

    def is_guest(self, node):
        return any(node in (first, SUCCESSORS[first]) for first in self.guests())

    def pid(self):
        """Of the process that holds the namespaces, or None."""
        with contextlib.suppress(OSError, ValueError):  # an interrupted start can leave the file empty
            pid = int(self.path("pid").read_text())
            if self.directory in pathlib.Path(f"/proc/{pid}/cmdline").read_text().split("\0"):
                return pid
        return None

    def enter(self):
        """Moves this thread, and what it starts from now on, into the lab's network."""
        expect(self.pid(), f"no lab is running in {self.directory}: start one with tests/kubernetes/lab up")
        with open(f"/proc/{self.pid()}/ns/net", "rb") as namespace:
            expect(ctypes.CDLL(None).setns(namespace.fileno(), CLONE_NEWNET) == 0, "cannot enter the lab's network: it needs root")
        return self

    def up(self, guest_count, is_kept):
        """Returns when the nodes are ready and have the images. Unless it is kept, the lab's processes end with this one."""
        self.configure(guest_count)
        for cgroup in kubernetes_node.cgroups(self.directory):
            kubernetes_node.controllers_pass(os.path.dirname(cgroup))
            for node in MACHINES:
                os.makedirs(f"{cgroup}/{node}")
            kubernetes_node.controllers_pass(cgroup)
        later = [part for part in control_plane(self.directory) if part not in ("etcd", "kube-apiserver")] + list(NODES)
        for part in (*later, *SUCCESSORS.values()):
            self.path("off", part).touch()
        with self.path("supervisor.log").open("ab") as log:
            holder = subprocess.Popen(
                [*([] if is_kept else ["setpriv", "--pdeathsig", "KILL"]), "unshare", "--mount", "--pid", "--net", "--fork", "--kill-child",
                 "--mount-proc", "sh", "-c", '"$@"; exit', "sh", sys.executable, os.path.abspath(__file__), self.directory],
                stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True)
        self.path("pid").write_text(str(holder.pid))
        lab_images.write_all(self.path("images"))
        self.path("template/lib").mkdir(parents=True)
        call("unshare", "--mount", "--pid", "--net", "--fork", "--kill-child", "--mount-proc", "env", f"LAB={self.directory}", "NUMBER=0",
             f"PROGRAMS={PROGRAMS}", NODE_INIT, "fill-template", limit_s=900)
        for node in NODES:
            self.node_configure(node)
        self.wait(lambda: self.path("on", "kube-apiserver").exists(), "start of the API server")
        self.enter()
        self.wait_for_api()
        for part in later:
            self.start(part)
        for node in NODES:
            self.wait_for_node(node)
        self.wait(lambda: self.api.get("serviceaccounts", "default"), "default service account")
        return self

    def configure(self, guest_count):
        d = self.directory
        for folder in ("on", "off", "bin", "images"):
            self.path(folder).mkdir(parents=True)
        self.path("guests").write_text(" ".join(NODES[:guest_count]))
        call("openssl", "genrsa", "-out", f"{d}/accounts.key", "2048")
        self.path("tokens").write_text(f"{TOKEN},administrator,1,system:masters\n")
        self.path("kubeconfig").write_text(json.dumps({
            "apiVersion": "v1", "kind": "Config", "current-context": "lab", "users": [{"name": "lab", "user": {"token": TOKEN}}],
            "clusters": [{"name": "lab",
                          "cluster": {"server": f"https://{CONTROL}", "certificate-authority": f"{d}/certificates/apiserver.crt"}}],
            "contexts": [{"name": "lab", "context": {"cluster": "lab", "user": "lab"}}]}))
        self.path("kubeconfig").chmod(0o600)
        self.path("audit.json").write_text(json.dumps({
            "apiVersion": "audit.k8s.io/v1", "kind": "Policy", "omitStages": ["RequestReceived", "ResponseStarted"],
            "rules": [{"level": "Metadata", "userGroups": ["system:serviceaccounts"]}]}))
        for program in ("kubectl", "helm"):
            self.path("bin", program).write_text(
                f'#!/bin/sh\nexport KUBECONFIG={shlex.quote(d)}/kubeconfig KUBECACHEDIR={shlex.quote(d)}/cache NO_PROXY="*"\n'
                f'exec nsenter --net --target "$(cat {shlex.quote(d)}/pid)" {shlex.quote(PROGRAMS)}/{program} "$@"\n')
            self.path("bin", program).chmod(0o755)

    def node_configure(self, node):
        """Its disk has the images and nothing else."""
        home, is_guest = self.path(node), self.is_guest(node)
        for folder in ("disk", "log", "cni"):
            (home / folder).mkdir(parents=True)
        if is_guest:
            call("truncate", "--size", str(40 * GIB), f"{home}/disk.img")
            call("truncate", "--size", str(512 * MIB), f"{home}/spare.img")
            call("mkfs.ext4", "-q", "-N", "100000", "-E", "lazy_itable_init=0,lazy_journal_init=1", "-d", str(self.path("template")),
                 f"{home}/disk.img", limit_s=900)
        else:
            call("cp", "--archive", str(self.path("template/lib")), f"{home}/disk", limit_s=900)
        (home / "cni/pods.conf").write_text(json.dumps({
            "cniVersion": "0.4.0", "name": "pods", "type": "ptp",
            "ipam": {"type": "host-local", "subnet": f"10.79.{node[-1]}.0/24", "routes": [{"dst": "0.0.0.0/0"}]}}))
        (home / "containerd.toml").write_text(
            f'version = 2\ndisabled_plugins = ["io.containerd.internal.v1.opt"]\n'
            f'[plugins."io.containerd.grpc.v1.cri"]\nsandbox_image = "{lab_images.PAUSE}"\nrestrict_oom_score_adj = true\n'
            f'[plugins."io.containerd.grpc.v1.cri".cni]\nbin_dir = "/usr/lib/cni"\nconf_dir = "{home}/cni"\n')
        (home / "kubelet.json").write_text(json.dumps({
            "apiVersion": "kubelet.config.k8s.io/v1beta1", "kind": "KubeletConfiguration", "cgroupDriver": "cgroupfs",
            **({"cgroupsPerQOS": False, "enforceNodeAllocatable": []} if is_guest  # which has no cpuset controller
               else {"cgroupRoot": f"/{os.path.basename(self.directory)}/{node}"}),
            "authentication": {"anonymous": {"enabled": True}, "webhook": {"enabled": False}}, "authorization": {"mode": "AlwaysAllow"},
            "makeIPTablesUtilChains": False, "failSwapOn": False, "imageGCHighThresholdPercent": 100,
            "evictionHard": {"memory.available": "10Mi"},
            "syncFrequency": "20s"}))  # how soon a pod's file system follows a volume that grew; a minute by default

    def down(self, logs=None):
        """Ends every process and deletes the folder. The logs are copied to `logs` first, if that is given."""
        if pid := self.pid():
            first = pathlib.Path(f"/proc/{pid}/task/{pid}/children").read_text().split()
            os.kill(pid, 9)
            wait_until(lambda: not any(os.path.exists(f"/proc/{child}/ns/pid") for child in first), "end of the lab's processes", 120, 0.1)
        if logs:
            shutil.rmtree(logs, ignore_errors=True)
            os.makedirs(logs)
            for node in MACHINES:
                with contextlib.suppress(FileNotFoundError):
                    shutil.copytree(self.path(node, "log"), f"{logs}/{node}", symlinks=True)
            for log in self.path().glob("*.log"):
                shutil.copy(log, logs)
            print(f"The logs are in {logs}", file=sys.stderr)
        kubernetes_node.clear(self.directory)

    def stop(self, part):
        """Kills a program of the control plane, or cuts a node's power."""
        self.path("off", part).touch()
        wait_until(lambda: not self.path("on", part).exists(), f"end of {part}", 60, 0.05)

    def start(self, part):
        self.path("off", part).unlink(missing_ok=True)
        wait_until(self.path("on", part).exists, f"start of {part}", 60, 0.05)

    def add(self, node):
        """A new machine joins, as one of the successors or under the name and address of a stopped node."""
        shutil.rmtree(self.path(node), ignore_errors=True)
        self.node_configure(node)
        self.start(node)

    def cable(self, node, is_plugged):
        call("ip", "link", "set", node, *(["master", "bridge0"] if is_plugged else ["nomaster"]))

    def load_images(self):
        """After `make image`. Pods use the new image from their next start."""
        lab_images.write_all(self.path("images"))
        running = [node for node in MACHINES if self.path("on", node).exists()]
        with concurrent.futures.ThreadPoolExecutor() as pool:
            list(pool.map(lambda node: self.shell(node, f"{NODE_INIT} import-images", 900), running))

    def shell(self, node, script, limit_s=120):
        """Runs a script on a node. Returns what it printed."""
        with socket.create_connection((address_of(node), 23), limit_s) as connection, connection.makefile(errors="replace") as output:
            connection.sendall(f"sh -c {shlex.quote(script)} </dev/null 2>&1; printf '\\n%s' $?; exit\n".encode())
            text, _, status = output.read().rpartition("\n")
        expect(status == "0", f"on {node}, `{script}` ended with status {status}: {text[-2000:]}")
        return text

    def kubectl(self, *words, text=None, limit_s=300):
        return call(str(self.path("bin/kubectl")), *words, text=text, limit_s=limit_s)

    def helm(self, *words, limit_s=1200):
        return call(str(self.path("bin/helm")), *words, limit_s=limit_s)

    def wait(self, condition, what, limit_s=300, every_s=0.25):
        """Returns the first true value. An object that does not exist yet, or a server that is down, counts as false."""
        last = None

        def attempt():
            nonlocal last
            expect(self.pid(), f"the lab has ended: see {self.path('supervisor.log')}")
            try:
                return condition()
            except (Broken, Refused, OSError) as why:
                last = why
                return None
        try:
            return wait_until(attempt, what, limit_s, every_s)
        except Broken as late:
            raise Broken(f"{late}: {last}" if last else str(late)) from None

    def wait_for_api(self):
        self.wait(lambda: self.api.call("GET", "/readyz"), "answer from the API server", every_s=1)

    def wait_for_node(self, node):
        def is_ready():
            conditions = self.api.get("nodes", node)["status"]["conditions"]
            return any(c["type"] == "Ready" and c["status"] == "True" for c in conditions) and self.shell(node, "echo up")
        self.wait(is_ready, f"readiness of {node}", 900, 1)


if __name__ == "__main__":
    supervise(sys.argv[1])
