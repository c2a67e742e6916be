#!/usr/bin/python3
"""What the storage pod runs, without a kubelet: oxbow-pod and oxbow-setup, the pools and key of the daemon, and the startup probe.

    tests/kubernetes/pod_test.py [NAME ...]

The kernel that the preflight sees is a folder of files.
"""

import contextlib
import functools
import json
import os
import pathlib
import re
import shutil
import signal
import subprocess
import sys
import urllib.request

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
import harness  # noqa: E402
from harness import MIB, expect, wait_until  # noqa: E402
from kubernetes import chart_test  # noqa: E402

POD = os.path.join(harness.ROOT, "deploy/image/oxbow-pod")
KERNEL = {
    "proc/sys/kernel/osrelease": "6.8.0-41-generic",
    "proc/sys/kernel/io_uring_disabled": "1",
    "dev/nvme-fabrics": "",
    "sys/module/nvme_tcp/refcnt": "0",
    "sys/module/nvme_core/parameters/multipath": "Y",
}


def write(path, text):
    os.makedirs(os.path.dirname(path), exist_ok=True)
    with open(path, "w", encoding="ascii") as file:
        file.write(text + "\n")
    return path


def configure(directory, name, text):
    """At once, as the kubelet changes a ConfigMap's files."""
    os.rename(write(f"{directory}/config/new", text), f"{directory}/config/{name}")


def environment(directory, kernel=None, pools="", zones="", **variables):
    """`kernel` changes files of KERNEL; None removes one. Its modprobe loads nothing."""
    configure(directory, "pools", pools)
    configure(directory, "zones", zones)
    for path, text in {**KERNEL, **(kernel or {})}.items():
        if text is not None:
            write(f"{directory}/kernel/{path}", text)
    os.chmod(write(f"{directory}/bin/modprobe", '#!/bin/sh\necho "Module $1 not found" >&2; exit 1'), 0o755)
    return {
        "PATH": f"{directory}/bin:{os.path.dirname(harness.OXBOWD)}:{os.environ['PATH']}:/usr/sbin",
        "OXBOW_ROOT": f"{directory}/kernel",
        "OXBOW_SOCKET": f"{directory}/data/oxbow.sock",
        "OXBOW_CONFIG": f"{directory}/config",
        "OXBOW_FOLDERS": directory,
        "OXBOW_POLL": "0.1",
        "NODE_NAME": "node-a",
        "NODE_IP": "127.0.0.1",
        "OXBOW_PORT": str(harness.free_port()),
        **variables,
    }


def finished(words, kernel=None, **variables):
    with harness.scratch_dir() as directory:
        words = [*words, "--data-dir", directory] if words[0] == "daemon" else words
        return subprocess.run(
            [POD, *words], env=environment(directory, kernel, **variables), capture_output=True, text=True, timeout=60, check=False
        )


def expect_refusal(done, *parts, status=1):
    expect(done.returncode == status and all(part in done.stderr for part in parts), f"status {status} and {parts}: {done}")


class Container(harness.Daemon):
    def __init__(self, directory, **variables):
        super().__init__(directory)
        self.environment = environment(directory, **variables)

    def spawn(self):
        with open(self.log, "ab") as log:
            return subprocess.Popen(
                [POD, "daemon", "--data-dir", self.data_dir], env=self.environment, stdout=log, stderr=log, start_new_session=True
            )

    def kill(self):
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self.process.pid, signal.SIGKILL)
        self.process.wait()

    def daemon_pid(self):
        with open(f"{self.data_dir}/lock", encoding="ascii") as lock:
            return int(lock.read() or 0)


def the_driver_gives_its_host_the_udev_rule_and_the_filters():
    files = {"usr/share/oxbow/55-oxbow-guests.rules": "rules", "run/host/udev-rules/other": "", "run/host/etc/lvm/lvm.conf": ""}
    with harness.scratch_dir() as directory:
        variables = environment(directory, files)
        os.symlink(f"{harness.ROOT}/dist/oxbow-host-filters", f"{directory}/bin/oxbow-host-filters")
        os.symlink("/bin/true", f"{directory}/bin/oxbow-csi")
        subprocess.run([POD, "driver"], env=variables, check=True)
        for path in ("udev-rules/55-oxbow-guests.rules", "etc/lvm/lvmlocal.conf", "etc/multipath/conf.d/oxbow.conf"):
            expect(os.path.exists(f"{directory}/kernel/run/host/{path}"), f"the host has no {path}")


def the_preflight_names_what_a_node_lacks_and_how_to_get_it():
    multipath = "sys/module/nvme_core/parameters/multipath"
    daemon = ["daemon", "--version"]
    done = finished(daemon, {"proc/sys/kernel/osrelease": "5.4.0-200-generic"})
    expect_refusal(done, "WARNING: Node node-a runs Linux 5.4.0", "uses epoll", "5.13 or later", status=0)
    done = finished(daemon, {"proc/sys/kernel/io_uring_disabled": "2"})
    expect_refusal(done, "WARNING: Node node-a forbids io_uring", "uses epoll", "sysctl kernel.io_uring_disabled=1", status=0)
    expect_refusal(finished(["daemon"], OXBOW_NETWORK="192.0.2.128/31"), "node-a has no address in the storage network 192.0.2.128/31")
    driver = ["driver", "--version"]
    expect_refusal(
        finished(driver, {"sys/module/nvme_tcp/refcnt": None}),
        "node-a lacks the kernel module nvme-tcp (Module nvme-tcp not found)",
        "apt install linux-modules-extra-6.8.0-41-generic",
    )
    expect_refusal(finished(driver, {multipath: "N"}), "multipath is off on node node-a", "nvme_core.multipath=Y")
    expect_refusal(finished(driver, {multipath: None}), "CONFIG_NVME_MULTIPATH", "module nbd")
    done = finished(driver, {multipath: None, "sys/module/nvme_core/parameters/iopolicy": "numa"})
    expect(done.returncode == 0 and not done.stderr, f"multipath that is always on was not recognised: {done}")
    nbd = {"sys/module/nbd/refcnt": "0"}
    for lack in ({multipath: None}, {multipath: "N"}, {"dev/nvme-fabrics": None}):
        expect_refusal(finished(driver, {**lack, **nbd}), "node-a attaches volumes through the kernel's NBD driver", status=0)
    expect_refusal(finished(driver, {multipath: None, "proc/sys/kernel/osrelease": "5.10.0", **nbd}), "Linux 5.14")
    done = finished(driver, {"dev/nvme-fabrics": None}, OXBOW_REQUIRE_NVME="false")
    expect_refusal(done, "WARNING: Node node-a lacks the kernel module nvme-tcp", "I/O errors", status=0)
    done = finished(driver)
    expect(done.stdout.startswith("oxbow-csi ") and not done.stderr, f"a node that lacks nothing runs the driver: {done}")
    done = finished(daemon, {"proc/sys/kernel/osrelease": "5.13.0", "proc/sys/kernel/io_uring_disabled": None})
    expect(done.returncode == 0 and done.stdout.startswith("oxbowd ") and "WARNING" not in done.stderr, f"and the daemon: {done}")


def a_node_gets_its_own_pools_its_zone_and_its_address_in_the_storage_network():
    with harness.scratch_dir() as directory:
        pools = f"all {directory}/all.pool 64Mi - -\nshare {directory}/new/share.pool 1% node-b,node-a -\n"
        pools += f"other {directory}/other.pool 64Mi node-aa,node-b -\n"
        container = Container(
            directory,
            pools=pools,
            zones="rack-1 node-b\nrack-2 node-c,node-a\n",
            NODE_IP="127.0.0.9",
            OXBOW_NETWORK="127.0.0.0/8",
            OXBOW_MOUNTED_TARGETS="file:///a file:///b",
        )
        with harness.running(container):
            with open(f"{container.data_dir}/mounted-targets", encoding="utf-8") as file:
                expect(file.read() == "file:///a\nfile:///b\n", "the list for oxbow-backups")
            ids = {pool["name"]: pool["id"] for pool in container.api.pools()}
            expect(sorted(ids) == ["all", "share"] and not os.path.exists(f"{directory}/other.pool"), f"the pools of node-a: {ids}")
            space = os.statvfs(directory)
            expect(
                os.path.getsize(f"{directory}/new/share.pool") == space.f_blocks * space.f_frsize // 100 // MIB * MIB,
                "1% of the file system"
            )
            wanted = [("node-a", "rack-2", f"127.0.0.1:{container.environment['OXBOW_PORT']}")]
            wait_until(
                lambda: (
                    [(n["name"], n["zone"], n["address"].removeprefix("tcp:")) for n in container.api.nodes()]
                    == wanted
                ),
                f"the node {wanted}",
            )
            expect(container.stop() == 0, "SIGTERM is status 0")
            os.remove(f"{container.data_dir}/pools.json")
            container.start()
            expect(
                {pool["name"]: pool["id"] for pool in container.api.pools()} == ids,
                "without their list, the pools are imported and not created again",
            )


def a_killed_daemon_is_restarted_in_its_container_and_a_wrong_option_ends_the_container():
    with harness.scratch_dir() as directory, harness.running(Container(directory)) as container:
        for _ in range(3):
            killed = container.daemon_pid()
            os.kill(killed, signal.SIGKILL)
            wait_until(lambda killed=killed: container.daemon_pid() not in (0, killed), "another daemon")
            container.wait_ready()
        last = container.daemon_pid()
        expect(container.stop() == 0 and not os.path.exists(f"/proc/{last}"), "SIGTERM ends the container, after the daemon")
        expect("stopped on request" in container.log_tail(3), f"the daemon shut down cleanly: {container.log_tail()}")
    expect_refusal(finished(["daemon", "--reactors=99"]), "--reactors", status=2)


def a_container_waits_for_the_daemon_of_the_pod_that_it_replaces():
    with harness.scratch_dir() as directory, harness.running(Container(directory)) as old:
        waiter = re.compile(rf"-> FLOCK .*:{os.stat(f'{old.data_dir}/lock').st_ino} ")
        new = Container(directory)
        new.process = new.spawn()
        try:
            wait_until(lambda: waiter.search(pathlib.Path("/proc/locks").read_text(encoding="ascii")), "a wait for the lock")
            old.stop()
            new.wait_ready()
        finally:
            new.kill()


def a_disk_that_holds_something_is_named_by_the_probe_and_left_alone():
    with harness.scratch_dir() as directory:
        for name in ("ext4", "raw", "blank"):
            with open(f"{directory}/{name}", "wb") as disk:
                disk.write(b"no signature, but somebody's data" if name == "raw" else b"")
                disk.truncate(32 * MIB)
        subprocess.run(["/sbin/mkfs.ext4", "-q", f"{directory}/ext4"], check=True)

        def contents():
            return subprocess.check_output(["cksum", f"{directory}/ext4", f"{directory}/raw"])

        before = contents()
        container = Container(
            directory, pools="".join(f"{name} {directory}/{name} - - -\n" for name in ("ext4", "raw", "blank", "missing"))
        )
        container.process = container.spawn()
        try:

            def probe():
                return container.cli("ready", "--in-sync", status=None)

            said = (f"{directory}/ext4 contains", f"{directory}/raw contains", f"{directory}/missing does not exist", "--name raw --force")
            wait_until(
                lambda: (done := probe()).returncode == 1 and all(part in done.stdout for part in said), f"the probe's {said}", every_s=0.1
            )
            wait_until(lambda: [pool["name"] for pool in container.api.pools()] == ["blank"], "a pool on the blank disk alone")
            expect(contents() == before and not os.path.exists(f"{directory}/missing"), "nothing else was written")
            configure(directory, "pools", f"blank {directory}/blank - - -")
            wait_until(lambda: container.process.poll() == 0, "the container's end, once the list is corrected", every_s=0.1)
        finally:
            container.kill()


def disk_plug(directory, name, size_mib=32, device="pci0/nvme/nvme0", files=None, content=b""):
    """A file under the fake root, which its sysfs describes as a disk."""
    root = f"{directory}/kernel"
    for path, text in {"size": str(size_mib * 2048), "ro": "0", "removable": "0"}.items():
        write(f"{root}/sys/block/{name}/{path}", text)
    if device:
        os.makedirs(f"{root}/sys/devices/{name}/{device}")
        os.symlink(f"{root}/sys/devices/{name}/{device}", f"{root}/sys/block/{name}/device")
    for path, text in (files or {}).items():
        write(f"{root}/sys/block/{name}/{path}", text)
    os.makedirs(f"{root}/dev/disk/by-id", exist_ok=True)
    with open(f"{root}/dev/{name}", "wb") as disk:
        disk.write(content)
        disk.truncate(size_mib * MIB)
    os.symlink(f"../../{name}", f"{root}/dev/disk/by-id/id-{name}")


def pool_files(container):
    return sorted(os.path.basename(pool["path"]) for pool in container.api.pools())


def a_pattern_takes_only_unused_local_disks_and_changes_need_no_restart():
    with harness.scratch_dir() as directory, harness.running(Container(directory, zones="rack-1 node-a")) as container:
        pid = container.daemon_pid()
        refused = {"small": {"size_mib": 24}, "virtual": {"device": None}, "iscsi": {"device": "host2/session1/target2"},
                   "fabric": {"files": {"device/nvme1/transport": "tcp"}}, "own": {"files": {"device/model": "Oxbow volume"}},
                   "held": {"files": {"holders/dm-0": ""}}, "parted": {"files": {"parted1/partition": "1"}},
                   "stick": {"files": {"removable": "1"}}, "data": {"content": b"somebody's"}}
        for name, how in refused.items():
            disk_plug(directory, name, **how)
        disk_plug(directory, "zero", files={"device/transport": "pcie"})
        disks = ["cksum", *(f"{directory}/kernel/dev/{name}" for name in refused)]
        before = subprocess.check_output(disks)
        with harness.scratch_dir() as unmounted:
            configure(directory, "pools", f"early {unmounted}/early.pool 32Mi - -\nssd /dev/disk/by-id/id-* +32Mi - -")
            wait_until(lambda: "id-zero" in pool_files(container), "a pool on the last disk", every_s=0.1)
            expect(pool_files(container) == ["id-zero"] and subprocess.check_output(disks) == before, f"{pool_files(container)}")

        # Neither a disk that was refused nor one that was exported is taken later.
        os.truncate(f"{directory}/kernel/dev/data", 0)
        os.truncate(f"{directory}/kernel/dev/data", 32 * MIB)
        container.oxbow("pool", "export", container.api.pools()[0]["name"])
        disk_plug(directory, "zulu")
        configure(directory, "zones", "rack-2 node-a")
        wait_until(lambda: "id-zulu" in pool_files(container), "a pool on the disk that was plugged in", every_s=0.1)
        wait_until(lambda: container.api.nodes()[0]["zone"] == "rack-2", "the new zone", every_s=0.1)
        expect(pool_files(container) == ["id-zulu"] and container.daemon_pid() == pid, f"{pool_files(container)}")


def a_pattern_takes_no_disk_that_may_be_another_drivers():
    def product(vendor, model):
        return {"files": {"device/model": f"{model:16}", **({"device/vendor": f"{vendor:8}"} if vendor else {})}}

    on_metal = {"ebs": product("", "Amazon Elastic Block Store"), "gce": product("", "nvme_card-pd"),
                "azure": product("Msft", "Virtual Disk"), "vsphere": product("VMware", "Virtual disk"),
                "proxmox": product("QEMU", "QEMU HARDDISK"), "cinder": {"device": "pci0/virtio3"}, "xen": {"device": "vbd-51792"},
                "san": {"device": "pci0/host1/rport-1:0-0/target1"}, "array": {"files": {"device/dh_state": "alua"}},
                "local-raid": {"files": {"device/model": "PERC H730", "device/dh_state": "detached"}}}
    in_a_guest = {"unknown": product("ACME", "Volume"), "local-ec2": product("", "Amazon EC2 NVMe Instance Storage"),
                  "local-gce": product("", "nvme_card"), "local-sata": product("ATA", "Samsung SSD 870")}
    for flags, disks in (("fpu", on_metal), ("fpu hypervisor", in_a_guest)):
        with harness.scratch_dir() as directory:
            for name, how in disks.items():
                disk_plug(directory, name, **how)
            container = Container(directory, kernel={"proc/cpuinfo": f"flags : {flags}"}, pools="ssd /dev/disk/by-id/id-* +32Mi - -")
            with harness.running(container):
                log = pathlib.Path(container.log)
                for name in disks:
                    said = f"id-{name}.\n" if name.startswith("local") else f"id-{name} alone, because it may be another driver's"
                    wait_until(lambda said=said, log=log: said in log.read_text("utf-8"), f"'{said}' in the log", every_s=0.1)
                expect(pool_files(container) == [f"id-{name}" for name in disks if name.startswith("local")], f"{pool_files(container)}")


@functools.cache
def server():
    """With the chart's rights."""
    api = chart_test.server()
    api.kubectl("apply", "-f-", stdin=chart_test.helm("template", chart_test.CHART, chart_test.IMAGE, "--show-only=templates/rbac.yaml"))
    return api


def account_mount(directory, pod_name):
    """Returns the pod's variables."""
    account = f"{directory}/kernel/var/run/secrets/kubernetes.io/serviceaccount"
    os.makedirs(account)
    shutil.copy(server().ca_file, f"{account}/ca.crt")
    shutil.copy(server().token("oxbow", "oxbow-node"), f"{account}/token")
    return {"KUBERNETES_SERVICE_HOST": "127.0.0.1", "KUBERNETES_SERVICE_PORT": str(server().port),
            "NAMESPACE": "oxbow", "POD_NAME": pod_name}


def events_of(pod_name):
    events = server().call("GET", f"/api/v1/namespaces/oxbow/events?fieldSelector=involvedObject.name%3D{pod_name}")["items"]
    return [event["message"] for event in events]


def a_new_node_gets_no_pools_under_a_taint_that_evicts_and_an_old_one_keeps_them():
    api = server()
    tolerations = [{"key": "team", "value": "db"}, {"key": "any", "operator": "Exists"}, {"operator": "Exists", "effect": "NoSchedule"}]
    config = chart_test.rendered(values={"tolerations": tolerations})["ConfigMap", "oxbow-node"]["data"]
    with harness.scratch_dir() as directory:
        container = Container(directory, pools=f"a {directory}/a 32Mi - -", NODE_NAME="gpu", **account_mount(directory, "tainted"))
        configure(directory, "tolerations", config["tolerations"])
        with harness.running(container):  # its Node cannot be read yet
            taints = [{"key": key, "value": value, "effect": "NoExecute"} for key, value in (("any", "x"), ("team", "web"), ("bare", ""))]
            api.call("POST", "/api/v1/nodes", {"metadata": {"name": "gpu"}, "spec": {"taints": taints}})
            wait_until(lambda: "taint team=web:NoExecute" in str(events_of("tainted")), "an event that names the taint", every_s=0.1)
            container.stop()
            container.start()
            api.kubectl("taint", "--overwrite", "node", "gpu", "team=db:NoExecute")
            wait_until(lambda: "taint bare:NoExecute" in str(events_of("tainted")), "an event of the next taint", every_s=0.1)
            expect(not os.path.exists(f"{directory}/a"), "a pool on a tainted node")
            api.kubectl("taint", "node", "gpu", "bare-")
            wait_until(lambda: pool_files(container) == ["a"], "its pool, once all taints are tolerated", every_s=0.1)
            api.kubectl("taint", "node", "gpu", "bare:NoExecute")
            container.stop()
            configure(directory, "pools", f"a {directory}/a 32Mi - -\nb {directory}/b 32Mi - -")
            container.start()
            wait_until(lambda: pool_files(container) == ["a", "b"], "the pools of a node that was tainted later", every_s=0.1)


def a_nodes_labels_and_annotation_choose_its_zone_and_disks_and_a_refusal_is_an_event():
    api = server()
    with harness.scratch_dir() as directory:
        api.call("POST", "/api/v1/nodes", {"metadata": {"name": "node-a", "labels": {"example.com/zone": "z1", "size": "large"},
                                                        "annotations": {"size": "small"}}})
        container = Container(directory, pools="".join(f"{size} {directory}/{size} 32Mi - size={size}\n" for size in ("small", "large")),
                              **account_mount(directory, "pod"))
        configure(directory, "zone-label", "example.com/zone")
        with harness.running(container):
            wait_until(lambda: pool_files(container) == ["large"], "the pool that its label chooses", every_s=0.1)
            expect(container.api.nodes()[0]["zone"] == "z1", "it started without its zone")
            disk_plug(directory, "a")
            disk_plug(directory, "b")
            disk_plug(directory, "c", content=b"somebody's")
            api.kubectl("annotate", "node", "node-a", 'oxbow.storage/disks=/dev/disk/by-id/id-a, /dev/c,"sdb",fast=/dev/b')
            wait_until(lambda: pool_files(container) == ["b", "id-a", "large"], "pools on the annotated disks", every_s=0.1)
            said = events_of("pod")
            expect(len(said) == 2 and "/dev/c contains" in str(said) and "sdb" in str(said), f"{said}")
            expect("fast" in [pool["name"] for pool in container.api.pools()], "the annotation's name was not used")


def wrong_pools_and_keys_are_refused_with_their_cause():
    with harness.scratch_dir() as directory:
        short, long = write(f"{directory}/short", "x" * 31 + "  "), write(f"{directory}/long", "x" * 5000)
        for options, said in (
            (["--pool=/dev/sdb"], "NAME=/PATH"),
            (["--pool=a=sdb"], "NAME=/PATH"),
            (["--pool=a b=/x"], "not a valid name"),
            (["--pool=a=/x,much"], "much"),
            (["--pool=a=/x,1M"], "16 MiB"),
            (["--pool=a=/" + "x" * 300], "at most 255 bytes"),
            (["--pool=a=/x", "--pool=a=/y"], "repeats"),
            (["--pool=a=/x", "--pool=b=/x"], "repeats"),
            ([f"--pool=p{i}=/{i}" for i in range(17)], "at most 16"),
            ([f"--cluster-key-file={short}"], "has 31 characters"),
            ([f"--cluster-key-file={long}"], "more than 4096"),
            ([f"--cluster-key-file={directory}"], "Is a directory"),
            ([f"--cluster-key-file={directory}/none"], "No such file"),
        ):
            expect_refusal(
                subprocess.run([harness.OXBOWD, *options, "--version"], capture_output=True, text=True, check=False), said, status=2
            )


@contextlib.contextmanager
def cluster_with_a_key():
    def node(directory, i):
        key = write(f"{directory}/key-{i}", "0123456789abcdef" * 2 + "\r" * i)
        return clusters.Node(directory, i, options=("--cluster-key-file", key, "--copy-grace", "0.1"))

    with clusters.cluster(node) as (directory, nodes):
        clusters.volume_make(nodes[0])
        clusters.wait_healthy(nodes[0])
        yield directory, nodes


def the_probe_passes_only_once_the_nodes_replicas_are_in_sync_and_another_key_never_does():
    def probe(node, *more):
        done = node.oxbow("ready", "--in-sync", *more, check=False)
        answer = json.loads(done.stdout)
        expect(answer["ready"] == (done.returncode == 0), f"the status agrees with the answer: {done}")
        return [reason["message"] for reason in answer["reasons"]]

    with cluster_with_a_key() as (directory, nodes):
        expect([probe(node, "--wait", "30") for node in nodes] == [[], [], []], "every node of a healthy cluster passes")
        nodes[2].stop()
        with open(f"{directory}/key-2", encoding="ascii") as file:
            key = file.read()
        write(f"{directory}/key-2", "another key, of 32 characters and more than that")
        wait_until(lambda: clusters.role_of(nodes[0], "p2") != "member", "the replica marked failed")
        expect(probe(nodes[1], "--wait", "30") == [], "another node's offline replica does not hold this one")
        nodes[2].start()
        wait_until(lambda: "auth" in nodes[2].log_tail(), "a failed authentication in the log")
        said = probe(nodes[2], "--wait", "1")
        expect(len(said) == 1 and "replica n2/p2 of volume db is not in sync" in said[0], f"ready, but not in sync: {said}")
        nodes[2].stop()
        write(f"{directory}/key-2", key)
        nodes[2].start()
        expect(
            probe(nodes[2], "--wait", "60") == [] and clusters.is_whole(nodes[0], "db"),
            "when the probe passes, the primary has all three in sync",
        )


def metrics_are_served_on_the_pods_address():
    with harness.scratch_dir() as directory, harness.running_daemon(directory):
        address = f"127.94.{os.getpid() >> 8 & 255}.{os.getpid() & 255}"
        server = subprocess.Popen([POD, "metrics"], env=environment(directory, POD_IP=address))

        def scrape():
            with (
                contextlib.suppress(OSError),
                urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"http://{address}:9467/metrics") as reply,
            ):
                return b"\noxbow_ready 1" in reply.read()
            return False

        try:
            wait_until(scrape, "the daemon's metrics", every_s=0.05)
            expect(scrape(), "and again")
        finally:
            server.kill()
            server.wait()


TESTS = (
    the_preflight_names_what_a_node_lacks_and_how_to_get_it,
    a_node_gets_its_own_pools_its_zone_and_its_address_in_the_storage_network,
    a_killed_daemon_is_restarted_in_its_container_and_a_wrong_option_ends_the_container,
    a_container_waits_for_the_daemon_of_the_pod_that_it_replaces,
    a_disk_that_holds_something_is_named_by_the_probe_and_left_alone,
    a_pattern_takes_only_unused_local_disks_and_changes_need_no_restart,
    a_pattern_takes_no_disk_that_may_be_another_drivers,
    a_nodes_labels_and_annotation_choose_its_zone_and_disks_and_a_refusal_is_an_event,
    a_new_node_gets_no_pools_under_a_taint_that_evicts_and_an_old_one_keeps_them,
    wrong_pools_and_keys_are_refused_with_their_cause,
    the_probe_passes_only_once_the_nodes_replicas_are_in_sync_and_another_key_never_does,
    metrics_are_served_on_the_pods_address,
    the_driver_gives_its_host_the_udev_rule_and_the_filters,
)

if __name__ == "__main__":
    with chart_test.cleanup:
        result = harness.run_tests(TESTS, sys.argv[1:])
    sys.exit(result)
