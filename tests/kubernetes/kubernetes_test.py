#!/usr/bin/python3
"""Oxbow's volumes in a whole Kubernetes: API server, controllers, scheduler, kubelet, containerd and pods, on one node that is only there for this.

    tests/kubernetes/kubernetes_test.py [NAME ...]       only the tests whose names contain NAME

Needs root, build/kubernetes (tests/kubernetes/install) and `scripts/deps kubernetes`; without them it says so and is skipped. What stands in for the images that
Kubernetes gets from its registry is in tests/kubernetes/kubernetes_sidecars.py.
"""
import contextlib
import glob
import json
import os
import re
import shutil
import subprocess
import sys

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from attach import attach_test  # noqa: E402
from kubernetes import csi_test  # noqa: E402
import guest  # noqa: E402
import harness  # noqa: E402
from kubernetes import kubernetes_node  # noqa: E402
from kubernetes import kubernetes_sidecars, lab_sidecar  # noqa: E402
from harness import GIB, MIB, expect  # noqa: E402

PLUGIN = f"{kubernetes_node.KUBELET_DIR}/plugins/csi.oxbow.storage"
MANIFEST = os.path.join(harness.ROOT, "dist/kubernetes.yaml")

# Files that are only spoken of when they are on the disk, with their sums.
WRITER = """
while name=/data/$(cat /proc/sys/kernel/random/uuid); do
  head -c 10000 /dev/urandom >/tmp/new
  dd if=/tmp/new of=$name bs=10000 conv=fsync 2>/dev/null || exit 1
  echo "$(sha256sum </tmp/new | cut -d' ' -f1)  $name"
done
"""


class Installation:
    """A node with Oxbow on it, as docs/kubernetes.md has it."""

    def __init__(self, node):
        self.node, directory = node, node.directory
        self.daemon = harness.Daemon(directory, "--init-pool", f"{directory}/pool,{4 * GIB}", "--nvme=tcp:127.0.0.1:4420")
        self.host = attach_test.Host(directory, self.daemon.socket)
        self.driver = csi_test.Driver(directory, self.daemon, self.host)
        self.driver.socket = f"{PLUGIN}/csi.sock"
        self.registrar = self.volumes = None

    def start(self):
        os.makedirs(PLUGIN)
        self.daemon.start()
        self.driver.start()
        self.node.kubectl("apply", "-f", MANIFEST)
        self.storage_class("single")
        self.storage_class("single-xfs", **{"csi.storage.k8s.io/fstype": "xfs"})
        self.registrar = kubernetes_sidecars.Registrar(csi_test.messages(f"{harness.ROOT}/tests/kubernetes/registration.proto"), kubernetes_node.KUBELET_DIR, self.driver.socket)
        self.sidecars_start()
        self.wait(lambda: self.node.get("csinode", kubernetes_node.NAME)["spec"]["drivers"], "driver on the node")

    def sidecars_start(self):
        """Once the API server is ready: until then it refuses everybody."""
        token = self.wait(lambda: self.node.token_of("oxbow", "oxbow-csi"), "account of the driver")
        self.volumes = kubernetes_sidecars.Volumes(f"{self.node.shared}/apiserver.crt", token, self.driver, f"{self.node.directory}/sidecars.log")

    def wait(self, condition, what, limit_s=60):
        return self.node.wait(condition, what, limit_s)

    def apply(self, kind, name, api="v1", **content):
        self.node.kubectl("apply", "-f", "-", text=json.dumps({"apiVersion": api, "kind": kind, "metadata": {"name": name}, **content}))

    def storage_class(self, name, **parameters):
        """The one of the manifest, for a cluster of one node."""
        given = self.node.get("storageclass", "oxbow")
        self.apply("StorageClass", name, given["apiVersion"], parameters={**given["parameters"], "replicas": "1", **parameters},
                   **{key: given[key] for key in ("provisioner", "allowVolumeExpansion", "reclaimPolicy", "volumeBindingMode")})

    @contextlib.contextmanager
    def claim(self, name, size="100Mi", storage="single", mode="Filesystem"):
        """Deleted in the end, and its volume with it; then nothing of any volume is on the host."""
        self.apply("PersistentVolumeClaim", name, spec={"storageClassName": storage, "accessModes": ["ReadWriteOnce"], "volumeMode": mode,
                                                        "resources": {"requests": {"storage": size}}})
        try:
            yield name
        except BaseException:
            with contextlib.suppress(harness.Broken):  # the next test begins with nothing
                self.forget(name)
            raise
        self.forget(name)
        self.expect_nothing()

    def forget(self, *claims):
        self.node.kubectl("delete", "pvc", *claims, "--timeout=60s")
        self.wait(lambda: not self.daemon.oxbow("volume", "list")["volumes"], "end of the volume")
        self.wait(lambda: not self.node.get("pv")["items"], "end of the volume, as Kubernetes has it")

    def expect_nothing(self):
        """Once kubelet has put away what it had for pods that are gone."""
        self.host.expect_nothing("when all is deleted")
        self.wait(self.nothing_left, "end of kubelet's mounts and directories")
        self.expect_rights()

    def expect_rights(self):
        expect(not self.volumes.forbidden, f"{MANIFEST} does not give the rights for {self.volumes.forbidden}")

    def nothing_left(self):
        with open("/proc/mounts", encoding="utf-8") as mounts:
            found = [line for line in mounts if re.search(f"{kubernetes_node.KUBELET_DIR}.*kubernetes.io[~/]csi", line)]
        csi = f"{kubernetes_node.KUBELET_DIR}/plugins/kubernetes.io/csi"
        found += glob.glob(f"{csi}/pv/*") + glob.glob(f"{csi}/{kubernetes_sidecars.DRIVER}/*") + glob.glob(f"{csi}/volumeDevices/*/*")
        expect(not found, f"{found}")
        return True

    def volume_of(self, claim):
        """As Oxbow has it."""
        return self.daemon.api.volume(self.node.get("pvc", claim)["spec"]["volumeName"])

    def grow(self, claim, size):
        self.node.kubectl("patch", "pvc", claim, "-p", json.dumps({"spec": {"resources": {"requests": {"storage": size}}}}))

    def size_of(self, claim):
        """As Kubernetes has it: when the volume has grown, and all that is on it."""
        return lab_sidecar.size_of(self.node.get("pvc", claim)["status"]["capacity"]["storage"])


POD = {"hostNetwork": True, "terminationGracePeriodSeconds": 1}


def container(script, mount=None, device=None):
    return {"name": "main", "image": kubernetes_node.IMAGE, "imagePullPolicy": "Never", "command": ["sh", "-c", script],
            **({"volumeDevices": [{"name": "data", "devicePath": device}]} if device else {"volumeMounts": [{"name": "data", "mountPath": "/data", **(mount or {})}]})}


class Pod:
    """With one claim, at /data or as a disk; ended when the block ends."""

    def __init__(self, cluster, name, claim, script="exec sleep 1000000", mount=None, device=None, read_only=False, **spec):
        self.cluster, self.node, self.name = cluster, cluster.node, name
        cluster.apply("Pod", name, spec={**POD, "restartPolicy": "Never", "containers": [container(script, mount, device)],
                                         "volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": claim, "readOnly": read_only}}], **spec})

    def __enter__(self):
        running(self.cluster, self.name)
        return self

    def __exit__(self, *_):
        self.node.kubectl("delete", "pod", self.name, "--timeout=60s")

    def sh(self, script):
        return self.node.kubectl("exec", self.name, "--", "sh", "-c", script)


def phase(it, pod):
    return it.node.get("pod", pod)["status"]["phase"]


def running(it, pod):
    """And if it does not: what Kubernetes says to that."""
    try:
        it.wait(lambda: phase(it, pod) == "Running", f"pod {pod}")
    except harness.Broken as late:
        events = it.node.kubectl("get", "events", "--field-selector", f"involvedObject.name={pod}", "-o", "jsonpath={range .items[*]}{.message}{'\\n'}{end}")
        raise harness.Broken(f"{late}:\n{events}") from None


def written(pod):
    """What WRITER has said in a pod of this name, in all its containers: a sum and a file a line."""
    lines = []
    for log in glob.glob(f"/var/log/pods/default_{pod}_*/main/*.log"):
        with open(log, encoding="utf-8") as file:
            lines += [line.split(" ", 3)[3] for line in file if line.endswith("\n")]
    return lines


def goes_on(it, pod):
    """It writes, now."""
    before = len(written(pod))
    it.wait(lambda: len(written(pod)) >= before + 20, f"more from {pod}")


def room_in(pod):
    """Of its file system, in MiB."""
    return int(pod.sh("df -m /data | tail -n 1 | awk '{ print $2 }'"))


def expect_all(it, pod, lines):
    """These files are there, as they were written."""
    expect(lines, f"{pod} wrote nothing")
    it.node.kubectl("exec", "-i", pod, "--", "sh", "-c", "sha256sum -c - >/tmp/sums || { grep -v OK /tmp/sums; exit 1; }", text="".join(lines))


# ---- tests --------------------------------------------------------------------------------------------------------------------------------------

def the_manifest_is_accepted_and_its_pods_lack_nothing_but_their_images(it):
    def waiting():
        pods = it.node.get("pods", "-n", "oxbow")["items"]
        return [c["state"].get("waiting", {}).get("reason") for pod in pods for c in pod["status"].get("containerStatuses", [])]
    it.wait(lambda: len(waiting()) == 4 and set(waiting()) <= {"ErrImagePull", "ImagePullBackOff"}, "four containers that wait for images")


def a_second_pod_finds_what_the_first_wrote(it):
    with it.claim("files") as claim:
        with Pod(it, "first", claim) as pod:
            pod.sh("echo 'what the first wrote' >/data/file")
            expect(" ext4 " in pod.sh("grep ' /data ' /proc/mounts"), "it is ext4")
        with Pod(it, "second", claim) as pod:
            expect(pod.sh("cat /data/file") == "what the first wrote\n", "the file")


def a_class_may_ask_for_xfs(it):
    with it.claim("xfs", "400Mi", "single-xfs") as claim, Pod(it, "xfs", claim) as pod:
        expect(" xfs " in pod.sh("grep ' /data ' /proc/mounts"), "it is xfs")


def a_pod_that_wants_a_disk_gets_one(it):
    with it.claim("disk", mode="Block") as claim:
        with Pod(it, "first", claim, device="/dev/data") as pod:
            pod.sh("echo raw | dd of=/dev/data conv=fsync,notrunc")
            expect(int(pod.sh("blockdev --getsize64 /dev/data")) == 100 * MIB, "its size")
        with Pod(it, "second", claim, device="/dev/data") as pod:
            expect(pod.sh("head -c 4 /dev/data") == "raw\n", "what was written to it")


def a_claim_grows_and_the_next_pod_has_the_room(it):
    with it.claim("growing") as claim:
        with Pod(it, "small", claim):
            it.grow(claim, "200Mi")
            it.wait(lambda: it.volume_of(claim)["size_bytes"] == 200 * MIB, "larger volume")
        with Pod(it, "large", claim) as pod:
            it.wait(lambda: it.size_of(claim) == 200 * MIB, "larger claim")
            expect(room_in(pod) > 150, "room in the file system")


def who_is_no_root_writes_by_the_group_of_its_pod(it):
    user = {"runAsUser": 1000, "runAsGroup": 1000, "fsGroup": 2000}
    with it.claim("group") as claim, Pod(it, "group", claim, securityContext=user) as pod:
        pod.sh("echo mine >/data/file")
        expect(pod.sh("stat -c %u:%g /data/file") == "1000:2000\n", "whose the file is")


def a_part_of_a_volume_may_be_mounted_and_only_to_be_read(it):
    with it.claim("parts") as claim:
        with Pod(it, "part", claim, mount={"subPath": "a/b"}) as pod:
            pod.sh("echo part >/data/file")
        for name, how in (("mount", {"mount": {"readOnly": True}}), ("claim", {"read_only": True})):
            with Pod(it, f"read-only-{name}", claim, **how) as pod:
                expect(pod.sh("cat /data/a/b/file; touch /data/file 2>/dev/null || echo no") == "part\nno\n", f"it is read, and not written: {name}")


def two_pods_of_a_node_share_a_volume(it):
    with it.claim("shared") as claim, Pod(it, "one", claim) as one:
        with Pod(it, "other", claim) as other:
            other.sh("echo shared >/data/file")
        expect(one.sh("cat /data/file") == "shared\n", "what the other wrote, who is gone")


def killed_drivers_and_kubelets_are_nothing_to_a_pod_that_writes(it):
    with it.claim("killed", "1Gi") as claim, Pod(it, "writer", claim, WRITER):
        for _ in range(3):
            it.driver.kill()
            it.node.kill("kubelet")
            goes_on(it, "writer")
            it.driver.start()
            it.node.kubelet_start()
            it.wait(lambda: it.node.kubectl("exec", "writer", "--", "echo", "here"), "pod, as the new kubelet knows it")
            goes_on(it, "writer")
        expect(phase(it, "writer") == "Running", "it never saw an error")
        expect_all(it, "writer", written("writer"))


def a_claim_grows_while_its_pod_runs(it):
    with it.claim("growing") as claim, Pod(it, "growing", claim) as pod:
        it.grow(claim, "200Mi")
        it.wait(lambda: it.size_of(claim) == 200 * MIB, "larger claim")
        expect(room_in(pod) > 150, "room in the file system")


def a_disk_grows_while_its_pod_runs(it):
    with it.claim("growing-disk", mode="Block") as claim, Pod(it, "growing", claim, device="/dev/data") as pod:
        it.grow(claim, "200Mi")
        it.wait(lambda: it.size_of(claim) == 200 * MIB, "larger claim")
        expect(int(pod.sh("blockdev --getsize64 /dev/data")) == 200 * MIB, "its size")


def a_killed_daemon_is_nothing_to_a_pod_that_writes(it):
    with it.claim("killed", "1Gi") as claim, Pod(it, "writer", claim, WRITER):
        for _ in range(3):
            goes_on(it, "writer")
            it.daemon.kill()
            it.daemon.start()
        goes_on(it, "writer")
        expect(phase(it, "writer") == "Running", "it never saw an error")
        expect_all(it, "writer", written("writer"))


def after_a_kill_of_the_daemon_the_next_pod_finds_all_that_was_written(it):
    """Without nvme-tcp the disk of this one fails."""
    with it.claim("failed", "1Gi") as claim:
        with Pod(it, "writer", claim, WRITER):
            goes_on(it, "writer")
            it.daemon.kill()
            it.daemon.start()
            it.wait(lambda: phase(it, "writer") == "Failed", "end of the writer")
            lines = written("writer")
        with Pod(it, "next", claim):
            expect_all(it, "next", lines)


def all_of_a_stateful_set_comes_back_when_the_power_does(it):
    pods = [f"set-{i}" for i in range(3)]
    it.apply("StatefulSet", "set", "apps/v1", spec={
        "serviceName": "set", "replicas": 3, "podManagementPolicy": "Parallel", "selector": {"matchLabels": {"app": "set"}},
        "template": {"metadata": {"labels": {"app": "set"}}, "spec": {**POD, "containers": [container(WRITER)]}},
        "volumeClaimTemplates": [{"metadata": {"name": "data"}, "spec": {"storageClassName": "single", "accessModes": ["ReadWriteOnce"],
                                                                         "resources": {"requests": {"storage": "1Gi"}}}}]})
    for pod in pods:
        running(it, pod)
        goes_on(it, pod)
    it.volumes.stop()
    it.expect_rights()
    kubernetes_node.power_off(it.node)
    lines = {pod: written(pod) for pod in pods}
    it.node.control_start()
    it.node.worker_start()
    it.daemon.start()
    it.driver.start()
    it.sidecars_start()
    for pod in pods:
        goes_on(it, pod)
        expect_all(it, pod, lines[pod])
    it.node.kubectl("delete", "statefulset", "set", "--timeout=60s")
    it.wait(lambda: not it.node.get("pods")["items"], "end of the pods")
    it.forget(*(f"data-{pod}" for pod in pods))
    it.expect_nothing()


TESTS = [
    the_manifest_is_accepted_and_its_pods_lack_nothing_but_their_images,
    a_second_pod_finds_what_the_first_wrote,
    a_class_may_ask_for_xfs,
    a_pod_that_wants_a_disk_gets_one,
    a_claim_grows_and_the_next_pod_has_the_room,
    who_is_no_root_writes_by_the_group_of_its_pod,
    a_part_of_a_volume_may_be_mounted_and_only_to_be_read,
    two_pods_of_a_node_share_a_volume,
    killed_drivers_and_kubelets_are_nothing_to_a_pod_that_writes,
    after_a_kill_of_the_daemon_the_next_pod_finds_all_that_was_written,
    all_of_a_stateful_set_comes_back_when_the_power_does,
]

# With the disks that a guest's kernel has, which wait for their daemon and grow.
IN_GUEST_TESTS = [
    a_claim_grows_while_its_pod_runs,
    a_disk_grows_while_its_pod_runs,
    a_killed_daemon_is_nothing_to_a_pod_that_writes,
]


def run(tests, node, names):
    """On a node with Oxbow."""
    it = Installation(node)
    it.start()

    def bound(test):
        def run_it():
            return test(it)
        run_it.__name__ = test.__name__
        return run_it
    return harness.run_tests([bound(test) for test in tests], names)


def main_in_guest(names):
    with kubernetes_node.guest_node() as node:
        node.status = run(IN_GUEST_TESTS, node, names)


def main_inside(where, directory, *names):
    if where == "guest":
        return kubernetes_node.guest_run(directory, names)
    return run(TESTS, kubernetes_node.node(directory), names)


def why_not():
    if os.geteuid() != 0:
        return "it needs root"
    if not os.path.exists(f"{kubernetes_node.PROGRAMS}/kubectl"):
        return "there is no Kubernetes: tests/kubernetes/install installs one"
    missing = [tool for tool in ("etcd", "containerd", "runc", "/bin/busybox", "/usr/lib/cni/loopback") if not shutil.which(tool)]
    return f"no {', '.join(missing)}: scripts/deps kubernetes" if missing else csi_test.why_not()


def why_no_guest():
    if why := guest.why_none(()):
        return why
    config = subprocess.run([guest.LINUX, "--showconfig"], capture_output=True, text=True, check=True).stdout
    return None if "CONFIG_PID_NS=y" in config else f"{guest.LINUX} has no namespaces for pods: remove it, and `make guest` builds one that has"


def main(names):
    chosen = harness.tests_named(TESTS + IN_GUEST_TESTS, names)
    here, in_guest = ([test.__name__ for test in tests if test in chosen] for tests in (TESTS, IN_GUEST_TESTS))
    status = kubernetes_node.alone("here", here) if here else 0
    if in_guest:
        if reason := why_no_guest():
            print(f"SKIP what a guest's kernel is needed for: {reason}")
        else:
            status |= kubernetes_node.alone("guest", in_guest)
    return status


if __name__ == "__main__":
    if sys.argv[1:2] == [kubernetes_node.INSIDE]:
        sys.exit(main_inside(*sys.argv[2:]))
    if sys.argv[1:2] == [guest.IN_GUEST]:
        sys.exit(main_in_guest(sys.argv[2:]))
    if reason := why_not():
        harness.skip(reason)
    sys.exit(main(sys.argv[1:]))
