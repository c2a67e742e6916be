"""Daemons as machines that can be cloned, backed up and restored, for identity_test.py and restored_test.py."""
import contextlib
import glob
import json
import os
import pathlib
import shutil
import subprocess

import harness
from harness import MIB, wait_until

POOL_BYTES, VOLUME_BYTES = 128 * MIB, 4 * MIB


class Machine(harness.Daemon):
    def __init__(self, directory, index, name, options, listens):
        self.name, self.pool = name, f"p{index}"
        host = f"127.0.0.{index + 2}"
        self.nvme = ["--nvme", f"tcp:{host}:{harness.free_port(host)}"] if listens else []
        self.options = ["--node", name, "--copy-grace", "1", *options]
        super().__init__(os.path.join(directory, f"machine{index}"))
        self.disk = os.path.join(self.directory, "disk")

    def spawn(self, *more):
        return super().spawn(*self.options, *self.nvme, *more)

    def pool_make(self, name=None, path=None):
        self.api.call("POST", "/v1/pools", {"name": name or self.pool, "path": path or self.disk, "size_bytes": POOL_BYTES})

    def node_id(self):
        return json.loads(pathlib.Path(self.data_dir, "pools.json").read_text())["node_id"]

    def pool_records(self):
        return {p["name"]: p for p in self.api.call("GET", "/v1/pool-records")["pools"]}

    def conditions(self):
        """Of its pools."""
        return {c["reason"] for p in self.api.pools() for c in p["conditions"]}

    def wait_registered(self):
        """Its node and its pools are in the metastore."""
        def is_registered():
            own = [n for n in self.api.nodes() if n["id"] == self.node_id()]
            return own and own[0]["pool_count"] >= sum(not p["conditions"] for p in self.api.pools())
        wait_until(is_registered, f"registration of {self.name}")

    def status(self):
        return self.cli("status", status=None).stdout

    def volume_make(self, name, copies, pattern, **more):
        made = self.api.call("POST", "/v1/volumes", {"name": name, "size_bytes": VOLUME_BYTES, "copies": copies, **more})
        self.qemu_io(name, f"write -P {pattern} 0 1M")
        return made["id"]

    def clone_of(self, original):
        """The original's data directory and disk. The disk gets a path of its own, since both machines share a file system."""
        copy(original.data_dir, self.data_dir)
        if os.path.exists(original.disk):
            copy(original.disk, self.disk)
        state = pathlib.Path(self.data_dir, "pools.json")
        state.write_text(state.read_text().replace(original.disk, self.disk))
        return self

    def forget_boot(self):
        """What a reboot means to the daemon: nothing shows that its predecessor held the same lock."""
        lock = pathlib.Path(self.data_dir, "lock")
        pathlib.Path(f"{lock}.new").write_text("1\n")
        os.replace(f"{lock}.new", lock)


def copy(source, target):
    """As a backup tool does it, in place of what is there."""
    if os.path.isdir(target):
        shutil.rmtree(target)
    subprocess.run(["cp", "-a", "--sparse=always", source, target], check=True)


class Site:
    """Machines that share the SQLite file `metastore`, unless they are given other options."""

    def __init__(self, directory):
        self.directory, self.machines = directory, []
        self.metastore = os.path.join(directory, "metastore.db")
        self.shared = ["--metastore", f"sqlite:{self.metastore}"]

    def machine(self, name=None, options=None, listens=True, fail_over_s=600):
        """Not started. By default no heartbeat ends within a test, so a daemon that waits for that fails it."""
        index = len(self.machines)
        options = [*(self.shared if options is None else options), "--fail-over", str(fail_over_s)]
        self.machines.append(Machine(self.directory, index, name or f"n{index}", options, listens))
        return self.machines[-1]

    def cluster(self, count, **more):
        machines = [self.machine(**more) for _ in range(count)]
        for machine in machines:
            machine.start()
            machine.pool_make()
        self.wait_known(machines, pools=count)
        return machines

    @staticmethod
    def wait_known(machines, pools):
        def is_known(machine):
            alive = {n["id"] for n in machine.api.nodes() if n["is_alive"]}
            return alive >= {m.node_id() for m in machines} and len(machine.pool_records()) == pools
        wait_until(lambda: all(map(is_known, machines)), "every machine and pool in the eyes of every machine", every_s=0.02)

    def kill_all(self):
        for machine in self.machines:
            if machine.process and machine.process.poll() is None:
                machine.kill()

    def metastore_copy(self, source, target):
        for path in glob.glob(f"{target}*"):
            os.unlink(path)
        for path in glob.glob(f"{source}*"):
            copy(path, target + path[len(source):])

    def back_up(self):
        self.kill_all()
        self.metastore_copy(self.metastore, os.path.join(self.directory, "backup"))

    def restore(self):
        self.kill_all()
        self.metastore_copy(os.path.join(self.directory, "backup"), self.metastore)


@contextlib.contextmanager
def site():
    with harness.scratch_dir() as directory:
        made = Site(directory)
        try:
            yield made
        finally:
            made.kill_all()


def cluster_init(machine, etcd):
    pem = etcd.pem
    machine.oxbow("cluster", "init", etcd.endpoints, "--ca", pem, "--cert", pem, "--key", pem)
    ticket = pathlib.Path(machine.directory, "..", "ticket")
    ticket.write_text(machine.cli("cluster", "ticket").stdout)
    return str(ticket)
