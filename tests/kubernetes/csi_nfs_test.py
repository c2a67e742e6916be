#!/usr/bin/python3
"""ReadWriteMany file systems, with real NFS clients and servers in up to three guest kernels. Pauses are printed.

    tests/kubernetes/csi_nfs_test.py [NAME ...]       only the tests whose names contain NAME

The nodes are those of csi_shared_test.py. The first driver runs as a host's service does, and the others as in a container.
Needs what that needs, and nfs-ganesha.
"""

import concurrent.futures
import contextlib
import itertools
import os
import subprocess
import sys
import time

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
import guest  # noqa: E402
import harness  # noqa: E402
from encryption import OLD, keys_put  # noqa: E402
from harness import MIB, expect, wait_until  # noqa: E402
from kubernetes import csi_shared_test, csi_test  # noqa: E402
from kubernetes.csi_safety_test import expect_code, mode, of_snapshot, of_volume, pairs  # noqa: E402
from kubernetes.csi_test import FILES, XFS, create  # noqa: E402

SHARED = mode(FILES, 5)
SIZE = 64 * MIB
POD = os.path.join(os.path.dirname(os.path.abspath(__file__)), "nfs_pod.py")
PATIENCE_S = 120


def until(condition, what):
    return wait_until(condition, what, PATIENCE_S, 0.2)


class NfsDriver(csi_shared_test.GuestDriver):
    def __init__(self, daemon, stack):
        super().__init__(daemon, stack)
        self.address = f"10.0.{self.net}.15"

    def boot(self):
        wait_until(self.is_up, f"the guest of {self.name}", 200, 0.1)
        self.oxbow_wrap("")
        self.sh("mount --make-shared /tmp")
        self.start()

    def pod(self, volume, how):
        until(lambda: any(v["id"] == volume.volume_id for v in self.daemon.api.volumes()), f"news of the volume on {self.name}")
        return super().pod(volume, how)

    def oxbow_wrap(self, before):
        self.program("oxbow", f'{before}\nexec {harness.OXBOW} "$@" {csi_shared_test.STATE}')

    def start(self, program=csi_test.CSI):
        container = "unshare --mount --propagation unchanged --pid --fork --mount-proc" if self.daemon.index else ""
        super().start(f"{container} {program} --share-listen {self.address}")

    def kill(self):
        self.run("p=$(cat /tmp/node/pid); kill -9 $(ps -o pid= --ppid $p) $p")
        until(lambda: not self.processes("oxbow-csi"), "end of the driver")

    def stop(self):
        """As when its pod is deleted."""
        self.sh("kill $(ps -o pid= --ppid $(cat /tmp/node/pid))")
        until(lambda: not self.processes("oxbow-csi") and not self.processes("ganesha.nfsd"), "end of the driver and its servers")

    def processes(self, name):
        """Those with a thread that has not ended."""
        return set(self.run(f"ps -L -C {name} -o pid=,stat= | awk '$2 !~ /^Z/ {{print $1}}'")[1].split())

    def cut_off(self):
        guest.ip("route", "add", "blackhole", self.address)
        self.daemon.kill()

    def reconnect(self):
        self.daemon.start()
        guest.ip("route", "del", "blackhole", self.address)

    def expect_clean(self):
        left = self.run("grep /tmp/node/pods /proc/mounts; ls /sys/block | grep -e nvme -e dm-")[1]
        expect(not left and not self.processes("ganesha.nfsd"), f"{self.name} has kept {left or 'a server'}")


class Writer:
    """nfs_pod.py"""

    def __init__(self, node, pod):
        self.node, self.pod, self.state = node, pod, f"/tmp/node/{pod.stage['volume_id']}"
        node.sh(f"rm -f {self.state}*")
        self.pid = node.sh(f"/usr/bin/python3 -ISB {POD} {pod.path} {node.name} {self.state} >/dev/null 2>&1 & echo $!")
        self.goes_on()

    def look(self):
        status, said = self.node.run(f"cat {self.state}")
        expect("failed" not in said, f"the pod on {self.node.name} {said}")
        return (0, 0) if status else (int(said.split()[0]), float(said.split()[1]))

    def goes_on(self):
        """Returns its longest pause since the last call."""
        rounds = self.look()[0]
        until(lambda: self.look()[0] > rounds + 2, f"progress on {self.node.name}")
        pause = self.look()[1]
        self.node.sh(f"touch {self.state}.reset")
        until(lambda: self.node.run(f"test -e {self.state}.reset")[0], f"progress on {self.node.name}")
        return pause

    def has_ended(self):
        return self.node.run(f"ps -o stat= -p {self.pid} | grep -v Z")[0]

    def end(self):
        self.node.sh(f"touch {self.state}.stop")
        until(self.has_ended, "end of the pod")
        expect_log(self.node, self.pod, self.node.name, self.look()[0])


def expect_log(node, pod, name, rounds):
    """Read past the client's cache."""
    lines = node.sh(f"dd if={pod.path}/{name}.log bs=1M iflag=direct status=none").split()
    expect(lines[:rounds] == [str(i) for i in range(rounds)], f"{name} had synced {rounds} lines, and its file has {lines}")


def is_locked(node, path):
    status, said = node.run(f"flock -n -E 42 {path} true")
    expect(status in (0, 42), said)
    return status == 42


def all_go_on(event, writers):
    """With their locks, as the next one's node sees them."""
    print(f"    {event}: pauses of {', '.join(f'{w.goes_on()} s' for w in writers)}", flush=True)
    for writer, other in zip(writers, writers[1:] + writers[:1]):
        expect(is_locked(other.node, f"{other.pod.path}/{writer.node.name}.log"), f"{writer.node.name} has lost its lock")


def share(node, volume):
    return node.daemon.api.call("GET", f"/v1/volumes/{volume.volume_id}/share")


def server(node, volume):
    seen = share(node, volume)
    return next((c["node"] for c in seen["clients"] if c["node_id"] == seen["server_id"]), None)


def mounted(nodes, name, how=SHARED, size_bytes=SIZE, parameters=None, **more):
    """A new volume, and a pod on each node. The first one serves."""
    volume = create(nodes[0], name, size_bytes, how=how, parameters=pairs(**{"replicas": 3, **(parameters or {})}), **more)
    pods = [node.pod(volume, how) for node in nodes]
    for pod in pods:
        pod.begin()
    return volume, pods


def all_leave(nodes, pods, writers=()):
    for writer in writers:
        writer.end()
    for node, pod in reversed(list(zip(nodes, pods))):
        node.leave(pod)
        node.expect_clean()


def stats(node, pod):
    return node.node("NodeGetVolumeStats", volume_id=pod.stage["volume_id"], volume_path=pod.path)


def server_kill(node):
    first = node.processes("ganesha.nfsd")
    node.sh(f"kill -9 {' '.join(first)}")
    until(lambda: node.processes("ganesha.nfsd") - first, "restart of the server")


def two_nodes_share_files_and_locks_and_the_server_moves_when_its_node_unstages(a, b):
    volume, pods = mounted((a, b), "move")
    published = a.controller("ControllerGetVolume", volume_id=volume.volume_id).status.published_node_ids
    expect(sorted(published) == [a.name, b.name] and server(b, volume) == a.name, f"{published} {share(b, volume)}")
    expect(b.sh(f"ls -A {pods[1].path}") == "", "a new volume is not empty")
    for (one, source), (other, sink) in itertools.permutations(zip((a, b), pods)):
        written = one.sh(f"head -c 5M /dev/urandom | tee {source.path}/file | cksum")
        expect(other.sh(f"cksum <{sink.path}/file") == written, "the other node reads something else")
    shown = a.sh(f"{harness.OXBOW} lease show move")
    expect(f"shared over NFS with {a.name}, {b.name}" in shown, shown)
    writer = Writer(b, pods[1])
    expect(is_locked(a, f"{pods[0].path}/{b.name}.log"), "the other node's lock")
    expect_code(a, "FAILED_PRECONDITION", a.node, "NodeUnstageVolume", **pods[0].stage)

    a.leave(pods[0])
    a.expect_clean()
    print(f"    the server's node unstages: a pause of {writer.goes_on()} s", flush=True)
    expect(server(b, volume) == b.name, f"{share(b, volume)}")
    pods[0] = a.pod(volume, SHARED)
    pods[0].begin(readonly=True)
    expect(is_locked(a, f"-s {pods[0].path}/{b.name}.log"), "the lock was lost")
    expect("Read-only" in a.run(f"touch {pods[0].path}/more")[1], "a read-only pod has written")
    all_leave((b, a), pods[::-1], [writer])
    a.controller("DeleteVolume", volume_id=volume.volume_id)


def restarts_of_the_server_the_drivers_and_the_daemons_cost_no_lock_and_no_handle(b, a):
    """The server is in the container."""
    volume, pods = mounted((a, b), "restarts")
    writers = [Writer(a, pods[0]), Writer(b, pods[1])]
    a.sh(f"kill -9 {a.processes('ganesha.nfsd').pop()}")
    all_go_on("the NFS server is killed", writers)
    for node, role in ((a, "server"), (b, "client")):
        node.kill()
        node.start()
        all_go_on(f"the {role}'s driver is killed", writers)
        node.stop()
        node.daemon.stop()
        node.daemon.start()
        node.start()
        all_go_on(f"the {role}'s storage pod restarts", writers)
    for node in (a, b):
        a.daemon.api.call("DELETE", f"/v1/volumes/{volume.volume_id}/share/{node.name}")
    until(lambda: len(share(a, volume)["clients"]) == 2, "return of the clients")
    all_go_on("the metastore loses its list of clients", writers)
    for pod in pods:
        pod.begin()
    all_leave((a, b), pods, writers)


def a_drain_moves_the_server_to_another_device_and_an_idle_pod_keeps_its_lock(a, b):
    """With XFS, whose own file system id is the device number."""
    other = b.pod(create(b, "takes-the-first-device", SIZE, parameters=pairs(replicas=3)), FILES)
    other.begin()
    volume, pods = mounted((a, b), "drain", mode(XFS, 5), 320 * MIB)
    idle = a.sh(f"(flock 9; exec sleep 1000) 9>{pods[0].path}/idle >/dev/null 2>&1 & echo $!")
    until(lambda: is_locked(b, f"{pods[1].path}/idle"), "lock")
    writer = Writer(b, pods[1])
    device = f"stat -c %d {pods[0].stage['staging_target_path']}/disk"
    before = a.sh(device)
    a.daemon.api.call("PATCH", f"/v1/nodes/{a.name}", {"duty": "maintenance"})
    until(lambda: server(b, volume) == b.name, "new server")
    print(f"    the server's node is drained: a pause of {writer.goes_on()} s", flush=True)
    expect(b.sh(device) != before, "the test needs another device number")
    expect(is_locked(b, f"{pods[1].path}/idle"), "the idle pod has lost its lock")
    a.daemon.api.call("PATCH", f"/v1/nodes/{a.name}", {"duty": "serves"})
    a.sh(f"kill {idle}")
    until(lambda: not is_locked(b, f"{pods[1].path}/idle"), "release of the lock")
    b.leave(other)
    all_leave((b, a), pods[::-1], [writer])


def the_server_of_a_node_that_is_being_emptied_moves_after_its_replica(a, b):
    volume, pods = mounted((a, b), "emptied", parameters={"replicas": 2, "locality": "best-effort"})
    writer = Writer(b, pods[1])

    def holders():
        return [replica["node"] for replica in b.daemon.api.volume(volume.volume_id)["status"]["replicas"]]
    until(lambda: a.name in holders() and len(holders()) == 2, "a replica on the server's node")
    b.sh(f"dd if=/dev/urandom of={pods[1].path}/data bs=1M count=8 conv=fsync status=none")
    for node in (a, b):
        node.daemon.api.call("PUT", "/v1/jobs/rate", {"bytes_per_s": MIB})
    a.daemon.api.call("PATCH", f"/v1/nodes/{a.name}", {"duty": "draining"})
    until(lambda: share(a, volume)["replica_is_leaving"], "a new replica")
    until(lambda: server(b, volume) != a.name, "end of the server")
    expect(not share(a, volume)["replica_is_leaving"], f"the server has left during the rebuild: {holders()}")
    until(lambda: server(b, volume) == b.name, "new server")
    print(f"    the server's node is emptied: a pause of {writer.goes_on()} s", flush=True)
    a.daemon.api.call("PATCH", f"/v1/nodes/{a.name}", {"duty": "serves"})
    for node in (a, b):
        node.daemon.api.call("PUT", "/v1/jobs/rate", {"bytes_per_s": 0})
    all_leave((b, a), pods[::-1], [writer])


def planned_restarts_and_moves_carry_out_no_call_twice(b, a):
    """Each of these calls fails if it is repeated. The first server is in the container."""
    calls = 'mkdir("d") && rename("d", "e") && symlink("x", "e/l") && link("e/l", "l") && unlink("l", "e/l") == 2 && rmdir("e")'
    script = f'{calls} or die "$!" until -e "/tmp/node/calls.stop"'
    volume, pods = mounted((a, b), "planned")
    for node, pod in zip((a, b), pods):
        node.sh(f"for i in 1 2 3; do cd $(mktemp -dp {pod.path}); perl -e '{script}' >>/tmp/node/calls.errors 2>&1 & done")

    def none_failed(event):
        for node, pod in zip((a, b), pods):
            errors = node.sh(f"touch {pod.path}/ping; cat /tmp/node/calls.errors")
            expect(not errors and len(node.processes("perl")) == 3, f"{node.name}, after {event}: {errors}")

    for _ in range(2):
        a.stop()
        a.start()
        none_failed("a restart")
    for old, new in ((a, b), (b, a)):
        old.daemon.api.call("PATCH", f"/v1/nodes/{old.name}", {"duty": "maintenance"})
        until(lambda new=new: server(new, volume) == new.name, "new server")
        none_failed("a move")
        old.daemon.api.call("PATCH", f"/v1/nodes/{old.name}", {"duty": "serves"})
    for node in (a, b):
        node.sh("touch /tmp/node/calls.stop")
        until(lambda node=node: not node.processes("perl"), "end of the calls")
        said = node.run(f"cat /tmp/node/calls.errors; grep csi.share_interrupted.*{volume.volume_id} $OUT/csi.log")[1]
        expect(not said, said)
    all_leave((a, b), pods)


def a_full_volume_becomes_shared_and_keeps_the_locks_of_a_node_that_joins(a, b):
    """The last one is shared already, and runs out of inodes."""
    blocks = "for size in 16M 1M 64K 4K; do while fallocate -l $size $((i += 1)); do :; done; done; perl -e '1 while mkdir \"d\" . $n++'"
    inodes = "perl -e '1 while symlink \"x\", $n++'; [ $(stat -fc %d .) = 0 ]"
    for name, how, mib, fill in (("ext4", FILES, 16, blocks), ("xfs", XFS, 320, blocks), ("inodes", FILES, 8, inodes)):
        volume, (pod,) = mounted((a,), f"full-{name}", SHARED if fill == inodes else how, mib * MIB)
        if fill == inodes:
            a.leave(pod)
            pod = a.pod(volume, how)
            pod.begin()
        a.sh(f"cd {pod.path}; touch lock; {fill}")
        a.leave(pod)
        pods = [node.pod(volume, mode(how, 5)) for node in (a, b)]
        for pod in pods:
            pod.begin()
        lock = f"{pods[0].path}/lock"
        holder = b.sh(f"(flock 9; exec sleep 1000) 9>>{lock} >/dev/null 2>&1 & echo $!")
        until(lambda lock=lock: is_locked(a, lock), "lock")
        for _ in range(2):
            server_kill(a)
            expect(is_locked(a, lock), f"{name}: the lock was lost")
        expect("No space" in b.run(f"mkdir {pods[1].path}/more")[1], f"{name}: a pod has got the file system's reserve")
        b.sh(f"kill {holder}")
        all_leave((a, b), pods)


def mount_options_hold_outside_the_drivers_container(_, node):
    def flagged(how, *flags):
        return {**how, "mount": {**how["mount"], "mount_flags": flags}}

    def expect_options(path, *wanted):
        options = node.sh(f"awk '$2 == \"{path}\" {{print $4}}' /proc/mounts").split(",")
        expect(set(wanted) <= set(options), f"{path} has {options}")

    how = flagged(SHARED, "nosuid,actimeo=7,commit=9", "nodev", "noexec", "nosymfollow", "nfsvers=4.1", "hard")
    volume, (pod,) = mounted((node,), "options", how)
    expect_options(pod.path, "rw", "nosuid", "nodev", "noexec", "nosymfollow", "acregmax=7")
    expect_options(f"{pod.stage['staging_target_path']}/disk", "commit=9", "dirsync", "max_batch_time=0")
    node.leave(pod)
    for how, is_read_only in ((flagged(SHARED, "ro"), False), (FILES, True)):
        pod = node.pod(volume, how)
        pod.begin(readonly=is_read_only)
        expect_options(pod.path, "ro")
        node.leave(pod)
    pod = node.pod(volume, SHARED)
    for flag in ("nfsvers=4.2", "soft", "nolock", "addr=127.0.0.2", "actimeo=soon"):
        said = expect_code(node, "INVALID_ARGUMENT", node.node, "NodeStageVolume", **pod.stage, volume_capability=flagged(SHARED, flag))
        expect(flag in said, said)
    all_leave((node,), [pod])


def every_kind_of_change_is_committed_before_it_is_answered(a):
    """ext4 would not commit by itself for an hour."""
    _, (pod,) = mounted((a,), "commits", {**SHARED, "mount": {"mount_flags": ["commit=3600"]}})

    def is_committed(change):
        count = "awk '$3 ~ /^nvme/ {n += $8} END {print n}' /proc/diskstats"
        before, after = a.sh(f"set -e; cd {pod.path}; sync; {count}; {change}; {count}").split()
        return before != after

    for change in (": >f", "echo more >>f", "truncate -s 2 f", ": >f", "chown 1 f", "chgrp 2 f", "chmod 4775 f", "chgrp 2 f", "touch -c f",
                   "ln f g", "mv g h", "rm h", "mkdir d", "chmod 700 d", "rmdir d", "ln -s f l", "chown -h 1 l", "touch -h l",
                   "mkfifo p", "chmod 600 p", "mknod c c 1 5", "chmod 600 c", "chown 1 c", "touch -h c"):
        expect(is_committed(change), f"`{change}` was answered without a commit")
    until(lambda: not is_committed("chgrp 2 f; chmod 775 f"), "repeated fsGroup without a commit")
    all_leave((a,), [pod])


def other_nodes_see_the_attributes_of_every_kind_of_file(a, b):
    _, pods = mounted((a, b), "attributes")
    here, kinds = f"set -e; cd {pods[0].path}/d", "file folder pipe device socket"
    bind = 'perl -MSocket -e \'socket(S, AF_UNIX, SOCK_STREAM, 0); bind(S, pack_sockaddr_un("socket")) or die\''
    b.sh(f"mkdir {pods[1].path}/d; {here}; touch file; mkdir folder; mkfifo pipe; mknod device c 1 5; {bind}; ln -s file link; ls -l")
    server_kill(a)  # the next one gets their handles without their names
    b.sh(f"{here}; chmod 751 {kinds}; chown -h 5:6 {kinds} link; touch -hd @1000 {kinds}; touch -hd @2000 link; touch -hmd @3000 link")
    seen = a.sh(f"{here}; stat --cached=never -c %a,%u,%g,%Y {kinds} link").split()
    expect(seen == ["751,5,6,1000"] * 5 + ["777,5,6,3000"], f"{seen}")
    b.sh(f"{here}; chmod 6775 file folder; setpriv --reuid 5 --regid 6 --groups 7 chgrp 7 file folder")
    seen = a.sh(f"{here}; stat --cached=never -c %a file folder").split()
    expect(seen == ["775", "6775"], f"after a user's chgrp: {seen}")
    for text in ("one", "two"):
        a.sh(f"{here}; echo {text} >file; touch -d 2037-01-01 file")
        expect(b.sh(f"{here}; cat file") == text, "a file that is dated in the future has stayed in the other node's cache")
    all_leave((a, b), pods)


def only_the_nodes_that_mount_it_reach_it(a, b):
    volume, pods = mounted((a, b), "private")
    listening = {line.split()[3] for line in a.sh("ss -Hltun | cut -c6-").splitlines()}
    expect({port.split(":")[-1] for port in listening} == {"4421", "7001", "7002"}, f"the node's network has {listening}")

    def admits(node_id, key):
        words = ["openssl", "s_client", "-connect", f"{a.address}:4421", "-psk_identity", f"{volume.volume_id} {node_id}", "-psk", key]
        return subprocess.run(words, stdin=subprocess.DEVNULL, capture_output=True, timeout=60, check=False).returncode == 0

    client = next(c for c in share(a, volume)["clients"] if c["node"] == b.name)
    expect(admits(client["node_id"], client["key"]), "a client was refused")
    expect(not admits(client["node_id"], "00" * 32) and not admits(harness.new_id(), client["key"]), "a stranger was admitted")

    writer = Writer(b, pods[1])
    first = a.processes("ganesha.nfsd")
    a.controller("ControllerUnpublishVolume", volume_id=volume.volume_id, node_id=b.name)
    until(lambda: a.processes("ganesha.nfsd") - first, "restart of the server")
    expect(not is_locked(a, f"{pods[0].path}/{b.name}.log"), "a node that was cut off has kept its lock")
    until(writer.has_ended, "error for the pod of a node that was cut off")
    until(lambda: not admits(client["node_id"], client["key"]), "refusal of its key")
    expect("revoked" in stats(b, pods[1]).volume_condition.message, f"{stats(b, pods[1])}")
    b.leave(pods[1])
    pods[1] = b.pod(volume, SHARED)
    pods[1].begin()
    b.sh(f"touch {pods[1].path}/back")
    all_leave((a, b), pods)


def no_node_hangs_when_the_volume_never_returns(a, b):
    """Its only replica is on a daemon that is down. a's driver must end, or its next pod would never start."""
    volume, pods = mounted((a, b), "lost", parameters={"replicas": 1, "locality": "strict"})
    writer = Writer(b, pods[1])
    a.daemon.kill()
    until(lambda: "unreachable" in stats(b, pods[1]).volume_condition.message, "report of the outage")
    a.stop()
    a.daemon.start()
    a.start()
    writer.goes_on()
    writer.end()

    a.kill()
    a.daemon.kill()
    began = time.monotonic()
    pods[1].end()
    print(f"    unstaging without a server: {time.monotonic() - began:.1f} s", flush=True)
    b.expect_clean()
    a.daemon.start()
    a.start()

    pods[1].begin()
    writer = Writer(b, pods[1])
    a.kill()
    a.daemon.kill()
    b.sh(f"{harness.OXBOW} lease revoke lost --yes || true")  # it cannot tell the primary
    until(writer.has_ended, "error for a pod that waits to write")
    pods[1].end()
    b.expect_clean()
    a.daemon.start()
    a.start()
    all_leave((a, b), pods)
    expect(share(a, volume)["clients"] == [], f"{share(a, volume)}")


def a_driver_that_is_killed_at_any_step_finishes_the_call_next_time(a):
    volume = create(a, "killed", SIZE, how=SHARED, parameters=pairs(replicas=3))
    pod = a.pod(volume, SHARED)
    for step in range(1, 100):
        kills = 0
        for call, fields in (("NodeStageVolume", {"volume_capability": SHARED}), ("NodeUnstageVolume", {})):
            a.sh("rm -f /tmp/node/calls")
            count = f"echo >>/tmp/node/calls; [ $(wc -l </tmp/node/calls) != {step} ] || kill -9 $PPID"
            a.oxbow_wrap(f'case "$*" in *keep*) ;; *) {count} ;; esac')
            with contextlib.suppress(Exception):
                a.node(call, **pod.stage, **fields)
            a.oxbow_wrap("")
            if int(a.run("cat /tmp/node/calls 2>/dev/null | wc -l")[1]) >= step:
                kills += 1
                until(lambda: not a.processes("oxbow-csi"), "end of the driver")
                a.start()
            a.node(call, **pod.stage, **fields)
            if fields:
                pod.begin()
                expect(a.sh(f"echo >>{pod.path}/file; wc -l <{pod.path}/file") == str(step), "the file")
                a.node("NodeUnpublishVolume", **pod.target)
        a.expect_clean()
        expect(server(a, volume) is None and share(a, volume)["server_id"] is None, f"{share(a, volume)}")
        if not kills:
            break
    expect(step > 3, "the driver was hardly killed")
    a.leave(pod)


def a_stage_that_cannot_work_says_why_and_leaves_nothing(a):
    pod = a.pod(create(a, "refused", SIZE, how=SHARED, parameters=pairs(replicas=3)), SHARED)
    for program, code, words in (("ganesha.nfsd", "FAILED_PRECONDITION", "install nfs-ganesha"), ("mkfs.ext4", "INTERNAL", "mkfs.ext4")):
        a.program(program, "exit 1")
        said = expect_code(a, code, a.node, "NodeStageVolume", **pod.stage, volume_capability=SHARED)
        a.sh(f"rm /tmp/node/bin/{program}")
        expect(words in said, said)
        a.expect_clean()
    a.stop()
    csi_shared_test.GuestDriver.start(a)  # by default it listens at its daemon's address, which is outside this guest
    said = expect_code(a, "FAILED_PRECONDITION", a.node, "NodeStageVolume", **pod.stage, volume_capability=SHARED)
    expect("10.0.9.1:4421" in said and "--share-listen" in said, said)
    a.stop()
    a.start()
    pod.begin()
    expect_code(a, "ALREADY_EXISTS", a.node, "NodeStageVolume", **pod.stage, volume_capability=FILES)
    expect_code(a, "ALREADY_EXISTS", a.node, "NodeStageVolume", **pod.stage, volume_capability=mode(XFS, 5))
    all_leave((a,), [pod])


def it_grows_and_its_snapshots_and_clones_have_the_same_files_in_every_access_mode(a, b):
    first, (pod,) = mounted((a,), "once", FILES)
    a.sh(f"echo old >{pod.path}/old; chmod 751 {pod.path}")
    a.leave(pod)
    volume, pods = mounted((a, b), "many", volume_content_source=of_volume(first))
    expect(b.sh(f"stat -c %a {pods[1].path}; ls -A {pods[1].path}") == "751\nold", "the clone of a ReadWriteOnce volume")

    # What the kubelet does for fsGroup, and then a pod.
    b.sh(f"chgrp -R 2000 {pods[1].path}; chmod -R g+rwX {pods[1].path}; chmod g+s {pods[1].path}")
    b.sh(f"setpriv --reuid 1000 --regid 1000 --groups 2000 sh -c 'echo new >{pods[1].path}/new'")
    expect(a.sh(f"stat -c %u:%g {pods[0].path}/new") == "1000:2000", "the owner")
    expect(b.run(f"setpriv --reuid 1001 --regid 1001 --clear-groups touch {pods[1].path}/no")[0], "a stranger has written")

    files = f"cd {pods[0].path}; stat --cached=never -c '%n %g %a %z' . old"
    before = a.sh(files)
    a.sh(f"chgrp -R 2000 {pods[0].path}; chmod -R g+rwX {pods[0].path}")
    expect(a.sh(files) == before, f"a second pod's fsGroup has changed {before} to {a.sh(files)}")
    expect(a.sh(f"stat -c %A {pods[0].path}/new").startswith("-rw-rw-"), "a second pod cannot write the first one's file")

    size = {"volume_id": volume.volume_id, "capacity_range": {"required_bytes": 2 * SIZE}}
    b.controller("ControllerExpandVolume", **size)
    b.node("NodeExpandVolume", **size, volume_path=pods[1].path)
    expect(stats(b, pods[1]).usage[0].total > 1.5 * SIZE, f"{stats(b, pods[1])}")

    snapshot = b.controller("CreateSnapshot", name="s", source_volume_id=volume.volume_id).snapshot
    until(lambda: not a.run(f"grep csi.frozen $OUT/csi.log | grep {volume.volume_id}")[0], "freeze on the server's node")
    b.daemon.oxbow("target", "add", "t", f"file://{b.directory}/target", "--no-encrypt")
    request = {"name": "backup", "source_volume_id": volume.volume_id, "parameters": pairs(target="t")}
    backup = until(lambda: (s := b.controller("CreateSnapshot", **request).snapshot).ready_to_use and s, "backup")
    all_leave((a, b), pods)
    for name, how, source in (("a", FILES, snapshot), ("b", mode(FILES, 3), snapshot), ("c", SHARED, snapshot), ("d", SHARED, backup)):
        _, (pod,) = mounted((b,), f"copy-{name}", how, 2 * SIZE, volume_content_source=of_snapshot(source))
        expect(b.sh(f"cd {pod.path}; ls -A; cat old new").split() == ["new", "old", "old", "new"], f"the copy as {how}")
        all_leave((b,), [pod])


def both_kinds_of_encryption_move_with_the_server(a, b):
    luks = create(a, "luks", SIZE, parameters=pairs(replicas=3))
    disk = a.pod(luks, csi_test.DISK)
    disk.begin()
    crypt = "echo -n phrase | DM_DISABLE_UDEV=1 cryptsetup -q -d -"
    a.sh(f"{crypt} luksFormat --pbkdf pbkdf2 --pbkdf-force-iterations 1000 --luks2-keyslots-size 256k {disk.path}")
    a.sh(f"{crypt} open {disk.path} x && mkfs.ext4 -q /dev/mapper/x && DM_DISABLE_UDEV=1 cryptsetup close x")
    a.leave(disk)
    own = create(a, "encrypted", SIZE, how=SHARED, parameters=pairs(replicas=3, encrypted="true"))
    for volume, secrets in ((luks, pairs(CRYPTO_KEY_VALUE="phrase")), (own, [])):
        pods = [node.pod(volume, SHARED) for node in (a, b)]
        for pod in pods:
            pod.it.node("NodeStageVolume", **pod.stage, volume_capability=SHARED, secrets=secrets)
            pod.begin()
        a.sh(f"echo not-in-the-pool >{pods[0].path}/file")
        b.kill()  # the next driver needs the passphrase too
        b.start()
        a.leave(pods[0])
        expect(b.sh(f"cat {pods[1].path}/file") == "not-in-the-pool", "the file")
        all_leave((b,), pods[1:])
        a.expect_clean()
    expect(subprocess.run(["grep", "-qaF", "not-in-the-pool", a.daemon.pool_path], check=False).returncode == 1, "the pool has plaintext")


def another_node_serves_if_the_servers_driver_stays_away(a, b):
    volume, pods = mounted((a, b), "away")
    writers = [Writer(a, pods[0]), Writer(b, pods[1])]
    a.stop()
    until(lambda: server(b, volume) == b.name and b.processes("ganesha.nfsd"), "new server")
    a.start()
    all_go_on("the server's driver stays away until it is replaced", writers)
    all_leave((b, a), pods[::-1], writers)


def a_server_that_was_cut_off_is_fenced_and_returns_as_a_client(a, b):
    volume, pods = mounted((a, b), "cut-off")
    writer = Writer(b, pods[1])
    a.sh(f"(sh -c 'while [ ! -e /tmp/node/enough ]; do echo old; sleep 0.1; done' | dd of={pods[0].path}/unlocked bs=4 oflag=sync;"
         "echo $? >/tmp/node/status) >/dev/null 2>&1 &")
    until(lambda: b.run(f"cat {pods[1].path}/unlocked")[1].startswith("old"), "write")
    a.cut_off()
    until(lambda: server(b, volume) == b.name, "new server")
    print(f"    the server's node is cut off: a pause of {writer.goes_on()} s", flush=True)
    b.sh(f"echo new >{pods[1].path}/file")
    a.reconnect()
    a.sh("touch /tmp/node/enough")
    expect(until(lambda: a.run("cat /tmp/node/status 2>/dev/null")[1], "end of the write") == "0", "a write got the old server's error")
    expect(a.sh(f"cat {pods[0].path}/file") == "new" and is_locked(a, f"{pods[0].path}/{b.name}.log"), "it sees its own server")
    until(lambda: not a.processes("ganesha.nfsd") and not a.run("ls /sys/block | grep nvme")[1], "end of the former server")
    all_leave((b, a), pods[::-1], [writer])


def two_clients_go_on_when_the_servers_node_loses_power(a, b, c):
    """Last, since a stays off."""
    volume, pods = mounted((a, b, c), "power")
    _, (_, quiet) = mounted((a, b), "quiet")  # where no other write commits the journal
    lost, *writers = [Writer(node, pod) for node, pod in zip((a, b, c), pods)]
    rounds = lost.look()[0]
    b.sh(f"cd {quiet.path}; touch file; truncate -s 12345 file; chmod 604 file; sync file")
    a.cut_off()
    a.process.terminate()
    until(lambda: server(b, volume) in (b.name, c.name), "new server")
    all_go_on("the server's node loses power", writers)
    expect_log(c, pods[2], a.name, rounds)
    expect(b.sh(f"stat --cached=never -c '%s %a' {quiet.path}/file") == "12345 604", "a size or a mode was lost")
    expect(not is_locked(b, f"{pods[1].path}/{a.name}.log"), "the dead node has kept its lock")
    b.leave(quiet)
    all_leave((b, c), pods[1:], writers)


TESTS = [
    two_nodes_share_files_and_locks_and_the_server_moves_when_its_node_unstages,
    restarts_of_the_server_the_drivers_and_the_daemons_cost_no_lock_and_no_handle,
    a_drain_moves_the_server_to_another_device_and_an_idle_pod_keeps_its_lock,
    the_server_of_a_node_that_is_being_emptied_moves_after_its_replica,
    planned_restarts_and_moves_carry_out_no_call_twice,
    a_full_volume_becomes_shared_and_keeps_the_locks_of_a_node_that_joins,
    mount_options_hold_outside_the_drivers_container,
    every_kind_of_change_is_committed_before_it_is_answered,
    other_nodes_see_the_attributes_of_every_kind_of_file,
    only_the_nodes_that_mount_it_reach_it,
    no_node_hangs_when_the_volume_never_returns,
    a_driver_that_is_killed_at_any_step_finishes_the_call_next_time,
    a_stage_that_cannot_work_says_why_and_leaves_nothing,
    it_grows_and_its_snapshots_and_clones_have_the_same_files_in_every_access_mode,
    both_kinds_of_encryption_move_with_the_server,
    another_node_serves_if_the_servers_driver_stays_away,
    a_server_that_was_cut_off_is_fenced_and_returns_as_a_client,
    two_clients_go_on_when_the_servers_node_loses_power,
]


@contextlib.contextmanager
def booted(count):
    """So many nodes of three. Only in a network namespace of its own."""

    def daemon(directory, index):
        keys_put(f"{directory}/key", OLD)
        with open(os.open(f"{directory}/secret", os.O_WRONLY | os.O_CREAT, 0o600), "w", encoding="utf-8") as file:
            file.write("the secret of this test's cluster, and of no other")
        options = ("--nvme-listed-hosts", "--overcommit=10000", f"--cluster-key-file={directory}/secret",
                   f"--master-key-file={directory}/key",
                   "--cluster-tls=off")  # a guest has no tlshd, and its daemon's relay listens outside it
        return clusters.Node(directory, index, f"10.0.9.1:{4420 + index}", options)

    guest.ip("link", "set", "lo", "up")
    guest.ip("addr", "add", "10.0.9.1/32", "dev", "lo")
    with open("/proc/sys/net/ipv4/ip_forward", "w", encoding="utf-8") as setting:
        setting.write("1")
    with clusters.cluster(daemon) as (_, daemons), contextlib.ExitStack() as stack:
        nodes = [NfsDriver(d, stack) for d in daemons[:count]]
        with concurrent.futures.ThreadPoolExecutor(3) as threads:
            list(threads.map(NfsDriver.boot, nodes))
        if nodes and nodes[0].run("grep -qw nfs4 /proc/filesystems")[0]:
            harness.skip("the guest kernel has no NFS client: remove build/uml, and run make guest")
        yield nodes


def main(names):
    def bound(test):
        def run():
            test(*nodes[: test.__code__.co_argcount])

        run.__name__ = test.__name__
        return run

    tests = harness.tests_named(TESTS, names)
    with booted(max((test.__code__.co_argcount for test in tests), default=0)) as nodes:
        expect(harness.run_tests([bound(test) for test in tests], []) == 0, "a test has failed")


if __name__ == "__main__":
    if reason := csi_test.why_not() or guest.why_none(("unshare", "ganesha.nfsd", "cryptsetup", "openssl")):
        harness.skip(reason)
    elif sys.argv[1:2] != ["--in-namespace"]:
        os.execvp("unshare", ["unshare", "--net", os.path.abspath(__file__), "--in-namespace", *sys.argv[1:]])
    else:
        main(sys.argv[2:])
