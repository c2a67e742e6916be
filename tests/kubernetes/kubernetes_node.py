"""A whole Kubernetes on this machine that leaves nothing on it: one node, with its own processes, mounts, network and cgroups.

What it is made of: build/kubernetes/bin (tests/kubernetes/install) or the programs in $OXBOW_KUBERNETES, and Debian's etcd, containerd and runc. `alone` runs a test's file again inside namespaces, and
clears away what is outside of them when that has ended, however it did. Inside, `KubernetesNode` has the processes, each of which can be killed and started again.
"""
import contextlib
import glob
import hashlib
import io
import json
import os
import shutil
import signal
import subprocess
import sys
import tarfile
import tempfile

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import guest
import harness
from harness import Broken, expect, wait_until

PROGRAMS = os.path.abspath(os.environ.get("OXBOW_KUBERNETES") or os.path.join(harness.ROOT, "build/kubernetes/bin"))
KUBELET_DIR = "/var/lib/kubelet"
PLACES = (KUBELET_DIR, "/var/lib/cni", "/var/log")  # what Kubernetes keeps where it likes, and has of its own here
CONTROL = guest.HOST  # the address of the API server, in a network that has nobody else
NAME = "node-1"
IMAGE = "oxbow.test/busybox:1"
TOKEN = "administrator"
INSIDE = "--inside"
GUEST_LIMIT_S = 1800
TUNABLES = ("vm/overcommit_memory", "vm/panic_on_oom", "kernel/panic", "kernel/panic_on_oops", "kernel/keys/root_maxkeys", "kernel/keys/root_maxbytes")


# ---- outside ----------------------------------------------------------------------------------------------------------------------------

# Lets go of loop devices over files in $directory, by whose names nobody outside knows them. Those that are in use go when that ends.
LOOPS = """
losetup --noheadings --output NAME,BACK-FILE | while read -r loop file; do
  case $file in "$directory"/*) losetup --detach "$loop" ;; esac
done
"""

# Process 1 of a node. It buries orphans; when it ends the kernel ends all others, and their mounts go with them.
FIRST = f"""
directory=$1
shift
"$@"
status=$?
{LOOPS}
exit $status
"""


def alone(where, arguments):
    """Runs this program again, as `FILE --inside WHERE DIRECTORY ARGUMENTS`, where it has all to itself. Returns its exit status."""
    directory = tempfile.mkdtemp(prefix="oxbow-kube.", dir=harness.SCRATCH)
    made = [place for place in PLACES if not os.path.isdir(place)]
    for place in made:
        os.mkdir(place)
    command = ["unshare", "--mount", "--pid", "--net", "--ipc", "--uts", "--fork", "--kill-child", "--mount-proc", "sh", "-c", FIRST, "sh", directory,
               sys.executable, sys.argv[0], INSIDE, where, directory, *arguments]
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    process = subprocess.Popen(command, stdin=subprocess.DEVNULL)
    try:
        return process.wait()
    finally:
        end(process, directory)
        clear(directory, f"{harness.ROOT}/build/test-logs/kubernetes" if process.returncode else None)
        for place in made:
            os.rmdir(place)


def end(process, directory):
    """Of unshare, which is told to take everybody along."""
    if process.poll() is None:
        with open(f"/proc/{process.pid}/task/{process.pid}/children", encoding="ascii") as children:
            subprocess.run(["nsenter", "--mount", "--target", children.read().split()[0], "sh", "-c", f"directory={directory}\n{LOOPS}"], check=False)
        process.kill()
        process.wait()


def clear(directory, logs=None):
    """What no namespace takes along: cgroups and files, of which the logs are kept if `logs` says where."""
    for top in cgroups(directory):
        for place, _, _ in os.walk(top, topdown=False):
            wait_until(lambda place=place: is_removed(place), f"end of what runs in {place}")
    if logs:
        shutil.rmtree(logs, ignore_errors=True)
        os.makedirs(logs)
        for log in glob.glob(f"{directory}/*.log") + glob.glob(f"{directory}/shared/*.log"):
            shutil.copy(log, logs)
        print(f"every log is in {logs}", file=sys.stderr)
    harness.remove_tree(directory)


def is_removed(directory):
    with contextlib.suppress(OSError):
        os.rmdir(directory)
    return not os.path.exists(directory)


def cgroups(directory):
    """Of this node, one in each hierarchy."""
    with open("/proc/mounts", encoding="utf-8") as mounts:
        return [os.path.join(place, os.path.basename(directory)) for _, place, kind, *_ in map(str.split, mounts) if kind.startswith("cgroup")]


# ---- inside -----------------------------------------------------------------------------------------------------------------------------

def call(*command, text=None, limit_s=120):
    """Its output."""
    done = subprocess.run(command, input=text, capture_output=True, text=True, timeout=limit_s, check=False)
    if done.returncode != 0:
        raise Broken(f"{' '.join(command)}: status {done.returncode}: {done.stderr.strip()[-2000:]}")
    return done.stdout


def controllers_pass(hierarchy):
    """With cgroups of version 2, those below have the controllers that they are given."""
    with contextlib.suppress(FileNotFoundError), open(f"{hierarchy}/cgroup.controllers", encoding="ascii") as file:
        for controller in file.read().split():
            with open(f"{hierarchy}/cgroup.subtree_control", "w", encoding="ascii") as below:
                below.write(f"+{controller}")


def places_take(directory):
    """Mounts are shared among all that is in here, as systemd does on a real node, and with nobody else."""
    call("mount", "--make-rprivate", "/")
    call("mount", "--make-rshared", "/")
    for place in PLACES:
        own = os.path.join(directory, "places", os.path.basename(place))
        os.makedirs(own)
        call("mount", "--bind", own, place)
        call("mount", "--make-private", place)  # or what is mounted there is seen in `own` too
        call("mount", "--make-shared", place)
    for place in cgroups(directory):
        controllers_pass(os.path.dirname(place))
        os.mkdir(place)
    call("hostname", NAME)


def settle_in(directory, device):
    """`device` is what has the address."""
    places_take(directory)
    call("mount", "-t", "tmpfs", "tmpfs", "/run")
    os.mkdir("/run/lock")
    for name in TUNABLES:  # kubelet sets them for the whole machine
        copy = os.path.join(directory, name.replace("/", "."))
        shutil.copyfile(f"/proc/sys/{name}", copy)
        call("mount", "--bind", copy, f"/proc/sys/{name}")
    if device != "lo":
        call("ip", "tuntap", "add", device, "mode", "tap")
    for name in {"lo", device}:
        call("ip", "link", "set", name, "up")
    call("ip", "address", "add", f"{CONTROL}/24", "dev", device)


def add(archive, name, data=None, mode=0o755, link=None):
    """A file, a link or, without either, a directory."""
    entry = tarfile.TarInfo(name)
    entry.mode, entry.linkname, entry.size = mode, link or "", len(data or b"")
    entry.type = tarfile.SYMTYPE if link else tarfile.REGTYPE if data else tarfile.DIRTYPE
    archive.addfile(entry, io.BytesIO(data or b""))


def image_make(path):
    """busybox, for the pods and for what holds their namespaces."""
    layer = io.BytesIO()
    with tarfile.open(fileobj=layer, mode="w") as files, open("/bin/busybox", "rb") as busybox:
        for directory in ("bin", "dev", "etc", "proc", "sys", "tmp"):
            add(files, directory)
        add(files, "bin/busybox", busybox.read())
        for name in call("/bin/busybox", "--list").split():
            if name != "busybox":
                add(files, f"bin/{name}", link="busybox")
    config = json.dumps({"architecture": "amd64", "os": "linux", "config": {"Env": ["PATH=/bin"], "Cmd": ["sleep", "1000000"]},
                         "rootfs": {"type": "layers", "diff_ids": ["sha256:" + hashlib.sha256(layer.getvalue()).hexdigest()]}}).encode()
    with tarfile.open(path, "w") as image:
        add(image, "config.json", config)
        add(image, "layer.tar", layer.getvalue())
        add(image, "manifest.json", json.dumps([{"Config": "config.json", "RepoTags": [IMAGE], "Layers": ["layer.tar"]}]).encode())


class KubernetesNode:
    """Each of its processes logs to DIRECTORY/NAME.log. In `shared` is the API server's certificate; `patience` times as long as elsewhere is waited for all."""

    def __init__(self, directory, shared, address=CONTROL, patience=1):
        self.directory, self.shared, self.address, self.patience, self.processes = directory, shared, address, patience, {}
        self.kubeconfig = f"{directory}/kubeconfig"

    def write(self, name, content):
        path = os.path.join(self.directory, name)
        with open(path, "w", encoding="utf-8") as file:
            file.write(content if isinstance(content, str) else json.dumps(content))
        return path

    def run(self, name, *arguments):
        program = os.path.join(PROGRAMS, name)
        with open(f"{self.directory}/{name}.log", "ab") as log:
            self.processes[name] = subprocess.Popen([program if os.path.exists(program) else name, *arguments], stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def kill(self, name):
        process = self.processes.pop(name)
        process.kill()
        process.wait()

    def wait(self, condition, what, limit_s=60):
        """Until it is true. What is asked may not be there yet."""
        last = ""

        def is_so():
            nonlocal last
            for name, process in self.processes.items():
                expect(process.poll() is None, f"{name} has ended while {what} was waited for:\n{self.log_tail(name)}")
            try:
                return condition()
            except Broken as why:
                last = why
                return None
        try:
            return wait_until(is_so, what, limit_s * self.patience, every_s=0.1)
        except Broken as late:
            raise Broken(f"{late}: {last}") from None

    def log_tail(self, name, lines=10):
        with open(f"{self.directory}/{name}.log", errors="replace", encoding="utf-8") as log:
            return "".join(log.readlines()[-lines:])

    def kubectl(self, *words, text=None):
        return call(f"{PROGRAMS}/kubectl", "--kubeconfig", self.kubeconfig, *words, text=text)

    def get(self, *words):
        return json.loads(self.kubectl("get", *words, "-o", "json"))

    # What it is told, once.

    def configure(self):
        d = self.directory
        call("openssl", "genrsa", "-out", f"{d}/accounts.key", "2048")
        self.write("tokens", f"{TOKEN},administrator,1,system:masters\n")
        self.write("kubeconfig", {
            "apiVersion": "v1", "kind": "Config", "current-context": "here", "users": [{"name": "me", "user": {"token": TOKEN}}],
            "clusters": [{"name": "here", "cluster": {"server": f"https://{CONTROL}:6443", "certificate-authority": f"{self.shared}/apiserver.crt"}}],
            "contexts": [{"name": "here", "context": {"cluster": "here", "user": "me"}}]})
        self.write("kubelet.json", {
            "apiVersion": "kubelet.config.k8s.io/v1beta1", "kind": "KubeletConfiguration", "cgroupRoot": "/" + os.path.basename(d), "cgroupDriver": "cgroupfs",
            "authentication": {"anonymous": {"enabled": True}, "webhook": {"enabled": False}}, "authorization": {"mode": "AlwaysAllow"},
            "makeIPTablesUtilChains": False, "failSwapOn": False, "syncFrequency": "5s",  # a minute else, until a pod sees that its volume has grown
            "evictionHard": {"memory.available": "10Mi"}})
        os.mkdir(f"{d}/cni")
        self.write("cni/pods.conf", {"cniVersion": "0.4.0", "name": "pods", "type": "ptp", "ipam": {"type": "host-local", "subnet": "10.79.0.0/24", "dataDir": f"{d}/cni"}})
        self.write("containerd.toml", f"""version = 2
root = "{d}/containerd"
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "{IMAGE}"
restrict_oom_score_adj = true
[plugins."io.containerd.grpc.v1.cri".cni]
bin_dir = "/usr/lib/cni"
conf_dir = "{d}/cni"
""")

    # Who runs. Each start is also the one after a kill.

    def etcd_start(self):
        self.run("etcd", "--data-dir", f"{self.directory}/etcd", "--unsafe-no-fsync")

    def apiserver_start(self):
        d = self.directory
        self.run("kube-apiserver", "--etcd-servers=http://127.0.0.1:2379", "--service-account-issuer=https://kubernetes.default", f"--service-account-key-file={d}/accounts.key",
                 f"--service-account-signing-key-file={d}/accounts.key", f"--token-auth-file={d}/tokens", "--authorization-mode=RBAC", f"--advertise-address={CONTROL}",
                 "--service-cluster-ip-range=10.78.0.0/24", f"--cert-dir={self.shared}", "--allow-privileged=true", "--kubelet-preferred-address-types=InternalIP")

    def controllers_start(self):
        self.run("kube-controller-manager", f"--kubeconfig={self.kubeconfig}", f"--service-account-private-key-file={self.directory}/accounts.key",
                 "--use-service-account-credentials", "--leader-elect=false", f"--cert-dir={self.directory}/controllers", "--pvclaimbinder-sync-period=1s")
        self.run("kube-scheduler", f"--kubeconfig={self.kubeconfig}", "--leader-elect=false", f"--cert-dir={self.directory}/scheduler")

    def containerd_start(self):
        self.run("containerd", "--config", f"{self.directory}/containerd.toml")
        self.wait(lambda: call("ctr", "version"), "answer of containerd")

    def kubelet_start(self):
        not_docker = ["--container-runtime=remote"] if "--container-runtime " in call(f"{PROGRAMS}/kubelet", "--help") else []
        self.run("kubelet", f"--kubeconfig={self.kubeconfig}", f"--config={self.directory}/kubelet.json", f"--cert-dir={self.directory}/kubelet-certificates",
                 *not_docker, "--container-runtime-endpoint=unix:///run/containerd/containerd.sock", f"--node-ip={self.address}", f"--hostname-override={NAME}",
                 f"--volume-plugin-dir={self.directory}/flex", "--v=3")
        self.wait(lambda: call("curl", "-sk", f"https://{self.address}:10250/healthz"), "answer of kubelet")

    def control_start(self):
        self.etcd_start()
        self.apiserver_start()
        self.wait(lambda: self.kubectl("get", "--raw", "/readyz"), "answer of the API server")
        self.controllers_start()

    def worker_start(self):
        self.containerd_start()
        self.kubelet_start()
        self.wait(self.is_ready, "readiness of the node")

    def image_import(self):
        image_make(f"{self.directory}/image.tar")
        call("ctr", "-n", "k8s.io", "images", "import", f"{self.directory}/image.tar")

    def is_ready(self):
        conditions = self.get("node", NAME)["status"]["conditions"]
        return any(c["type"] == "Ready" and c["status"] == "True" for c in conditions)

    def token_of(self, namespace, account):
        """With which somebody has the rights of a service account."""
        request = json.dumps({"apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest", "spec": {"expirationSeconds": 86400}})
        answer = self.kubectl("create", "--raw", f"/api/v1/namespaces/{namespace}/serviceaccounts/{account}/token", "-f", "-", text=request)
        return json.loads(answer)["status"]["token"]


def node(directory):
    """All of it, started and ready for pods."""
    settle_in(directory, "lo")
    it = KubernetesNode(directory, f"{directory}/shared")
    it.configure()
    it.control_start()
    it.worker_start()
    it.image_import()
    return it


# ---- the node is a guest ------------------------------------------------------------------------------------------------------------------

def guest_run(directory, arguments):
    """The API server and those beside it here, the node in a guest, whose kernel has the disks that stay when a daemon is killed: there `FILE --in-guest ARGUMENTS` runs.
    Returns its exit status."""
    settle_in(directory, "tap0")
    shared = f"{directory}/shared"
    it = KubernetesNode(directory, shared)
    it.configure()
    it.control_start()
    words = ["/usr/bin/env", f"OXBOW_BUILD={harness.BUILD}", f"OXBOW_KUBERNETES={PROGRAMS}", "OXBOW_SCRATCH=/tmp", sys.executable, os.path.abspath(sys.argv[0]), guest.IN_GUEST, *arguments]
    subprocess.run(guest.boot_of(shared, GUEST_LIMIT_S, words), stdin=subprocess.DEVNULL, check=False)
    with contextlib.suppress(OSError), open(f"{shared}/status", encoding="ascii") as status:
        return int(status.read())
    print("the guest died")
    return 1


@contextlib.contextmanager
def guest_node():
    """What `node` is there. Its files are in memory; its logs, and its `status`, are for those outside."""
    directory = "/tmp/node"
    os.mkdir(directory)
    call("mount", "-t", "cgroup2", "cgroup2", "/sys/fs/cgroup")
    places_take(directory)
    with open("/proc/cpuinfo", encoding="ascii") as file:  # kubelet wants to know how fast it is
        told = "cpu MHz\t\t: 1000.000\n" + file.read()
    guest.put(f"{directory}/cpuinfo", told)
    call("mount", "--bind", f"{directory}/cpuinfo", "/proc/cpuinfo")
    it = KubernetesNode(directory, os.environ["OUT"], "10.0.2.15", patience=5)
    it.status = 1
    try:
        it.configure()
        it.worker_start()
        it.image_import()
        yield it
    finally:
        for log in glob.glob(f"{it.directory}/*.log"):
            shutil.copy(log, f"{it.shared}/guest-{os.path.basename(log)}")
        guest.put(f"{it.shared}/status", str(it.status))


# ---- the power goes -----------------------------------------------------------------------------------------------------------------------

def others():
    """Every process but this one and its shell, and but those that have ended."""
    found = []
    for file in glob.glob("/proc/[0-9]*/exe"):
        with contextlib.suppress(OSError):
            os.readlink(file)
            found.append(int(file.split("/")[2]))
    return [pid for pid in found if pid not in (1, os.getpid())]


def power_off(node):
    """For all that is in here: no process is left, no mount of theirs, nothing in /run, and the machine says that it has booted since."""
    node.processes.clear()
    for pid in others():
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, signal.SIGKILL)
    wait_until(lambda: not others(), "end of every process")
    for loop in call("losetup", "--noheadings", "--output", "NAME,BACK-FILE").splitlines():
        if "/attach/" in loop:
            call("losetup", "--detach", loop.split()[0])
    with open("/proc/self/mounts", encoding="utf-8") as mounts:
        places = [line.split()[1] for line in mounts]
    for place in reversed(places):
        if place.startswith((f"{KUBELET_DIR}/", "/run/")) or "/attach/" in place:
            subprocess.run(["umount", "--lazy", place], stderr=subprocess.DEVNULL, check=False)  # some go with another
    for path in glob.glob("/run/*"):
        shutil.rmtree(path) if os.path.isdir(path) else os.unlink(path)
    with open("/run/boot_id", "w", encoding="ascii") as file:
        file.write(harness.new_id() + "\n")
    call("mount", "--bind", "/run/boot_id", "/proc/sys/kernel/random/boot_id")
