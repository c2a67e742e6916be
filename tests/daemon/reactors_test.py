#!/usr/bin/python3
"""A daemon with several reactors: how many it starts, which of them does the work, and that they sleep when there is none.

Work is counted in turns of each reactor's loop, which do not depend on how busy the machine is.
"""
import contextlib
import json
import os
import pathlib
import re
import sys
import time

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
import harness  # noqa: E402
from frontends import nvme_wire  # noqa: E402
from frontends.nvme_load_test import bench, fine  # noqa: E402
from harness import GIB, MIB, Verifier, expect, scratch_dir, wait_until  # noqa: E402

REQUESTS = 2000
WRITE, READ, SET_FEATURES, KEEP_ALIVE_TIMER = 0x01, 0x02, 0x09, 0x0F


def counted(daemon, what):
    """By reactor; the control reactor is the first."""
    text = daemon.api.call("GET", "/metrics")["text"]
    found = dict(re.findall(rf'^oxbow_reactor_{what}_total\{{reactor="(\d+)"\}} (\S+)$', text, re.M))
    return [float(found[str(index)]) for index in range(len(found))]


def turns(daemon):
    return counted(daemon, "turns")


def turns_during(daemon, work):
    before = turns(daemon)
    work()
    return [now - then for now, then in zip(turns(daemon), before, strict=True)]


def thread_name(task):
    with contextlib.suppress(FileNotFoundError, ProcessLookupError):  # the ring's workers come and go
        return (task / "comm").read_text()
    return ""


def data_reactors_sleep_for_a_second(daemon):
    """As the kernel sees it, because a scrape asks them for the status of their volumes."""
    tasks = pathlib.Path(f"/proc/{daemon.process.pid}/task")
    threads = [task for task in tasks.iterdir() if thread_name(task).startswith("oxbow-data")]
    expect(threads, "no data reactor was found")

    def states():
        return [re.findall(r"^(?:State|\w*_ctxt_switches):\s+(\w+)", (thread / "status").read_text(), re.M) for thread in threads]

    before = states()
    time.sleep(1)
    return states() == before and all(state[0] == "S" for state in before)


def logged_reactor(daemon, event, name):
    lines = [line for line in daemon.log_tail(10000).splitlines() if event in line and re.search(rf"name={name}\b", line)]
    return int(re.search(r"reactor=(\d+)", lines[-1])[1])


def node_of_three(directory, index):
    return clusters.Node(directory, index, options=("--reactors", "3", "--fail-over", "600"))


def data_threads(wrapper, *arguments):
    with scratch_dir() as directory, harness.running_daemon(directory, *arguments, started_by=wrapper) as daemon:
        names = [task.read_text() for task in pathlib.Path(f"/proc/{daemon.process.pid}/task").glob("*/comm")]
        count = sum(name.startswith("oxbow-data-") for name in names)
        expect(len(turns(daemon)) == count + 1, f"the metrics list other reactors than the threads {names}")
        return count


def the_default_follows_the_cpus_that_the_process_may_use():
    cpus = sorted(os.sched_getaffinity(0))
    if len(cpus) < 2 or harness.OPTIONS:
        return "needs two CPUs, and the default options"
    expect(data_threads(["taskset", "-c", str(cpus[0])]) == 1, "one CPU did not give one data reactor")
    expect(data_threads(["taskset", "-c", f"{cpus[0]},{cpus[1]}"]) == 2, "two CPUs did not give two data reactors")
    expect(data_threads(["prlimit", "--nofile=300:300"]) == 1, "300 descriptors should be for one reactor")
    expect(data_threads(["taskset", "-c", str(cpus[0])], "--reactors", "5") == 5, "--reactors did not count")
    return None


def the_default_follows_a_quota_of_the_cgroup_or_its_parent():
    """The daemon gets a mount namespace in which /sys/fs/cgroup is made up, for each version that this machine has."""
    if os.geteuid() != 0 or len(os.sched_getaffinity(0)) < 2 or harness.OPTIONS:
        return "needs root, two CPUs, and the default options"
    groups = pathlib.Path("/proc/self/cgroup").read_text()
    quotas = {r"^0::": ("echo {} 100000 >cpu.max", "max"),
              r"[:,]cpu[,:]": ("mkdir cpu; echo {} >cpu/cpu.cfs_quota_us; echo 100000 >cpu/cpu.cfs_period_us", "-1")}
    tried = [quota for line, quota in quotas.items() if re.search(line, groups, re.M)]
    for files, unlimited in tried:
        for quota, wanted in (("50000", 1), ("100000", 1), ("150000", 2), (unlimited, 2)):
            script = f'mount -t tmpfs none /sys/fs/cgroup && (cd /sys/fs/cgroup; {files.format(quota)}) && exec "$@"'
            two = ",".join(map(str, sorted(os.sched_getaffinity(0))[:2]))
            found = data_threads(["taskset", "-c", two, "unshare", "-m", "sh", "-c", script, "-"])
            expect(found == wanted, f"{found} data reactors after {files.format(quota)}")
    return None if tried else "this machine has no cgroups"


def each_volume_is_served_by_its_pools_reactor_alone_and_idle_reactors_sleep():
    options = ("--reactors", "3", "--nvme", f"tcp:127.0.0.1:{harness.free_port()}", "--nvme-insecure")
    with scratch_dir() as directory, harness.running_daemon(directory, *options) as daemon:
        for name in "ab":
            daemon.api.call("POST", "/v1/pools", {"name": name, "path": f"{directory}/{name}", "size_bytes": GIB})
            daemon.api.call("POST", "/v1/volumes", {"name": f"v{name}", "size_bytes": 16 * MIB, "pool": name})
        reactors = {name: logged_reactor(daemon, "pool.opened", name) for name in "ab"}
        expect(sorted(reactors.values()) == [1, 2], f"the pools are on {reactors}")

        for name, reactor in reactors.items():
            verifier = Verifier(daemon, directory, 4096, 16 * MIB)

            def by_nbd(verifier=verifier, name=name):
                verifier.load_start(f"v{name}", 1, 1, REQUESTS)
                verifier.load_end(False, 120)
                verifier.check(f"v{name}")

            def by_nvme(name=name):
                done = 0
                while done < REQUESTS:
                    report = fine(bench(daemon, "--volume", f"v{name}", "--rw", "randread", "--depth", "1", "--time", "1"))
                    done += report["read"]["operations"]

            for load in (by_nbd, by_nvme):
                taken = turns_during(daemon, load)
                others = sum(taken) - taken[reactor]
                expect(taken[reactor] >= REQUESTS / 2 and others < taken[reactor] / 2, f"turns for {load.__name__} of v{name}: {taken}")

        wait_until(lambda: data_reactors_sleep_for_a_second(daemon), "second in which no data reactor woke", 60)


def a_pool_that_is_imported_after_its_primary_has_connected_rejoins():
    """Connections for an unknown pool go to the first data reactor, and this pool then opens on the second."""
    with clusters.cluster(node_of_three) as (_, nodes):
        home, other = nodes[:2]
        clusters.volume_make(home, "p0,p1")
        clusters.wait_healthy(home)
        other.stop()
        listed = pathlib.Path(other.data_dir, "pools.json")
        listed.write_text(json.dumps({**json.loads(listed.read_text()), "pools": []}))
        other.start()
        other.api.call("POST", "/v1/pools", {"name": "extra", "path": other.pool_path + "2", "size_bytes": 64 * MIB})
        wait_until(lambda: "queue=1" in other.log_tail(1000).rpartition("daemon.started")[2], "connection of the primary", 60)
        other.api.call("POST", "/v1/pools/import", {"path": other.pool_path})
        expect(logged_reactor(other, "pool.opened", "p1") == 2, "the pool is not on the second data reactor")
        verifier = Verifier(home, home.directory, 4096, 16 * MIB)
        verifier.load_start("db", 1, 8, 200)
        verifier.load_end(False, 120)
        clusters.wait_healthy(home)
        verifier.check("db")


def volumes_of_one_pool_spread_over_the_reactors_and_keep_their_data_through_a_kill():
    names = [f"v{i}" for i in range(11)]
    with clusters.cluster(node_of_three) as (_, nodes), contextlib.ExitStack() as loads:
        home = nodes[0]
        for index, name in enumerate(names):
            clusters.volume_make(home, "p0" if index == 10 else "p0,p1,p2", name, 8 * MIB)
            clusters.wait_healthy(home, name=name)
        used = [logged_reactor(home, "volume.engine_started", name) for name in names]
        expect(len(set(used[:8])) == 1 and set(used) == {1, 2, 3}, f"the volumes are on the reactors {used}")
        verifiers = {name: Verifier(home, home.directory, 4096, 8 * MIB) for name in names}
        for seed, (name, verifier) in enumerate(verifiers.items()):
            verifier.load_start(name, seed, 4)
            loads.callback(verifier.load_stop, True)
        wait_until(lambda: min(turns(home)[1:]) > REQUESTS / 4, "work for every reactor", 60)
        for name in names:
            home.api.snapshot_create(name, "busy")
        home.kill()
        loads.close()
        home.start()
        for name, verifier in verifiers.items():
            clusters.wait_healthy(home, name=name)
            verifier.check(name)


def one_busy_volume_spreads_its_work_over_idle_reactors():
    def node(directory, index):
        return clusters.tls_node(directory, index, ("--reactors", "8", "--nvme-insecure", "--copy-timeout", "30", "--fail-over", "600"))

    with clusters.cluster(node) as (_, nodes):
        primary = nodes[0]
        clusters.volume_make(primary, size_bytes=64 * MIB)
        clusters.wait_healthy(primary)
        fine(bench(primary, "--volume", "db", "--rw", "write", "--block", "1M", "--time", "1"))

        def is_spread(*load):
            before = counted(primary, "cpu_seconds")
            fine(bench(primary, "--volume", "db", "--rw", *load, "--queues", "2", "--time", "1"))
            spent = [now - then for now, then in zip(counted(primary, "cpu_seconds"), before, strict=True)]
            return max(spent[1:]) <= sum(spent[1:]) / 2

        def is_verified_with_help():
            helps = sum(counted(primary, "helps"))
            fine(bench(primary, "--volume", "db", "--rw", "mixed", "--block", "256K", "--depth", "16", "--queues", "2", "--time", "1",
                       "--verify"))
            return sum(counted(primary, "helps")) > helps + 100

        # While another program has the disk or the client's processor, the volume's reactor is not busy, and rightly gets no help.
        wait_until(lambda: is_spread("write", "--block", "1M", "--depth", "8"), "no reactor has over half of the writes' CPU time", 120)
        wait_until(lambda: is_spread("randread", "--block", "128K", "--depth", "32"), "no reactor has over half of the reads' CPU time",
                   120)
        wait_until(is_verified_with_help, "helpers have a part in a verified load", 120)
        expect(clusters.is_healthy(primary), "a replica has left")


def a_write_that_waited_in_its_socket_beyond_the_keep_alive_time_is_not_carried_out():
    port, block = harness.free_port(), {"nsid": 1, "cdw": (0, 0, 7)}
    with scratch_dir() as directory, harness.running_daemon(directory, "--reactors", "2", "--nvme", f"tcp:127.0.0.1:{port}",
                                                            "--nvme-insecure",
                                                            "--init-pool", f"mem:{GIB}:pool,{GIB}") as daemon:
        nqn = daemon.api.volume_create("one", MIB)["nqn"]
        for _ in range(10):
            with nvme_wire.Queue(("127.0.0.1", port), 60) as admin, nvme_wire.Queue(("127.0.0.1", port), 60) as queue:
                controller = admin.connect(nqn).result & 0xFFFF
                expect(admin.enable().status == 0 and queue.connect(nqn, 1, controller).status == 0, "cannot connect")
                expect(queue.command(READ, read=4096, **block).data == bytes(4096), "the late write was carried out")
                expect(admin.command(SET_FEATURES, cdw=(KEEP_ALIVE_TIMER, 100)).status == 0, "cannot set the keep-alive time")
                daemon.freeze()
                time.sleep(0.3)  # more than twice that time, after which a host may count on the end of the association
                with contextlib.suppress(nvme_wire.Closed, ConnectionError):
                    try:
                        cid = queue.start(WRITE, write=b"x" * 4096, **block)
                    finally:
                        daemon.thaw()
                    raise harness.Broken(f"the late write was answered: {queue.end(cid)}")


if __name__ == "__main__":
    sys.exit(harness.run_tests((the_default_follows_the_cpus_that_the_process_may_use,
                                the_default_follows_a_quota_of_the_cgroup_or_its_parent,
                                each_volume_is_served_by_its_pools_reactor_alone_and_idle_reactors_sleep,
                                a_pool_that_is_imported_after_its_primary_has_connected_rejoins,
                                volumes_of_one_pool_spread_over_the_reactors_and_keep_their_data_through_a_kill,
                                one_busy_volume_spreads_its_work_over_idle_reactors,
                                a_write_that_waited_in_its_socket_beyond_the_keep_alive_time_is_not_carried_out), sys.argv[1:]))
