#!/usr/bin/python3
"""`make run` and scripts/demo, used as a person would: the commands that they print are run as printed.

    tests/cluster/demo_test.py [NAME ...]

"""
import contextlib
import json
import os
import pathlib
import re
import select
import shutil
import signal
import socket
import subprocess
import sys

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import harness  # noqa: E402
from harness import expect, wait_until  # noqa: E402

NOBODY = 65534
UP = ("scripts/demo", "up")


class Demo:
    def __init__(self, directory, root=harness.ROOT, user=None):
        self.var, self.root, self.user = f"{directory}/var", root, user
        self.output = pathlib.Path(directory, "terminal")
        self.port = harness.free_port()
        self.environment = {**os.environ, "OXBOW_VAR": self.var, "OXBOW_DEMO_PORT": str(self.port), "PYTHONDONTWRITEBYTECODE": "1"}
        self.process = None

    def options(self):
        return {"cwd": self.root, "env": self.environment, "user": self.user, "group": self.user, "stdin": subprocess.DEVNULL}

    @contextlib.contextmanager
    def running(self, command=UP):
        with self.output.open("w") as terminal:
            self.process = subprocess.Popen(command, stdout=terminal, stderr=terminal, start_new_session=True, **self.options())
        try:
            self.wait_said("Ctrl-C stops", limit_s=600)  # make may wait for another part's build
            yield
        except BaseException:
            print(self.output.read_text(), file=sys.stderr)
            raise
        finally:
            if self.process.poll() is None:
                self.interrupt()

    def wait_said(self, text, limit_s=60):
        def is_said():
            has_ended = self.process.poll() is not None
            found = text in self.output.read_text()
            expect(found or not has_ended, f"the demo ended before it said {text!r}")
            return found
        wait_until(is_said, repr(text), limit_s, every_s=0.05)

    def interrupt(self):
        """As a terminal does on Ctrl-C."""
        os.killpg(self.process.pid, signal.SIGINT)
        return self.process.wait(60)

    def shell(self, line, status=0):
        done = subprocess.run(line, shell=True, capture_output=True, text=True, timeout=120, check=False, **self.options())
        expect(done.returncode == status, f"{line}: status {done.returncode}: {done.stdout}{done.stderr}")
        return done.stderr if status else done.stdout

    def run(self, words, status=0):
        return self.shell(f"scripts/demo {words}", status)

    def wait_on_terminal(self, words, text):
        wait_until(lambda: text in self.shell(f"script -qc 'scripts/demo {words}' /dev/null"), f"{text!r} from {words}", 60, every_s=0.5)

    def pids(self):
        return {row[0]: int(row[1]) for row in map(str.split, self.run("nodes").splitlines()[1:]) if row[1] != "-"}

    def wait_in_sync(self, nodes, volume="hello"):
        def is_so():
            listed = json.loads(self.run("oxbow -o json volume list"))["volumes"]
            replicas = next(v for v in listed if v["name"] == volume)["mirror"]["copies"]
            return sorted(r["node"] for r in replicas if r["role"] == "member") == [f"node-{number}" for number in nodes]
        wait_until(is_so, f"replicas in sync on exactly the nodes {nodes}", 60, every_s=0.5)

    def wait_listed(self, command, health):
        wait_until(lambda: re.search(rf"(?m)^hello .* {health} ", self.shell(command)), f"{health} in the volume list", 60, every_s=0.5)

    @contextlib.contextmanager
    def ending_all_daemons(self):
        """A pidfd is readable when its process has ended, and never names another process."""
        handles = [os.pidfd_open(pid) for pid in self.pids().values()]
        expect(len(handles) == 3, "not all nodes are running")
        yield
        wait_until(lambda: len(select.select(handles, [], [], 0)[0]) == len(handles), "end of every daemon")
        for handle in handles:
            os.close(handle)


def suggested(text):
    return re.findall(r"(?m)^  (scripts/demo .*)$", text)


def the_printed_steps_work_for_a_user_who_is_not_root_in_a_long_path():
    with harness.scratch_dir() as directory:
        root = pathlib.Path(directory, "a checkout whose path is too long for a socket " + "x" * 70)
        for folder, files in (("scripts", pathlib.Path(harness.ROOT, "scripts").glob("demo*")),
                              ("build/release/cmd", (harness.OXBOW, harness.OXBOWD))):
            (root / folder).mkdir(parents=True)
            for file in files:
                shutil.copy(file, root / folder)
        demo = Demo(directory, root, NOBODY if os.geteuid() == 0 else None)
        demo.environment = {"PATH": "/usr/bin:/bin", "OXBOW_DEMO_PORT": str(demo.port)}
        if demo.user:
            os.chmod(directory, 0o755)
            os.chown(root, NOBODY, NOBODY)
        with demo.running():
            write, kill, read, show_degraded, start, wait = suggested(demo.output.read_text())
            expect("through node-1" in demo.shell(write), "the node that is killed next is not the primary")
            demo.shell(kill)
            expect(demo.shell(read) == "some text\n", "the text after fail-over")
            demo.wait_in_sync((2, 3))
            demo.wait_listed(show_degraded, "degraded")
            demo.wait_said("hello is degraded (2 of 3 replicas in sync")
            demo.wait_on_terminal("oxbow status", "too few pools are available for a new volume's 3 replicas")
            demo.run("write written while node-1 is down")
            expect("scripts/demo start" in demo.shell(wait, 1), "it waits for a node that is not running")
            expect(demo.run("ui").startswith("http://127.0.0.1:"), "no link to the console while a node is down")
            demo.shell(start)
            expect(demo.shell(wait).startswith("hello is healthy (3 of 3"), "the wait ends too early")
            expect(re.search(r"healthy +3/3", demo.run("oxbow volume list")), "the list is behind the wait")

            expect("has 3 replicas, the cluster's default" in demo.run("oxbow volume create mine --size 10G 2>&1"), "a volume's default")
            demo.run("oxbow volume delete mine --yes")
            demo.run("oxbow volume undelete mine")

            repair = suggested(demo.run("replace-disk node-2"))
            expect(repair and not (root / "var/node-2/pool").exists(), "the disk is still there, or no repair is suggested")
            demo.wait_in_sync((1, 3))
            for command in repair:
                demo.shell(command)
            demo.wait_in_sync((1, 2, 3))
            demo.shell(wait)
            wait_until(lambda: demo.shell("scripts/demo oxbow status --check >/dev/null 2>&1; echo $?") == "0\n",
                       "clean `status --check` after the repair", 60, every_s=0.5)
            demo.run('oxbow target add nas "$PWD/var/nas" --no-encrypt')
            demo.run("oxbow schedule create daily --cron '0 0 29 2 *' --backup nas --all-volumes")
            demo.wait_on_terminal("oxbow status", "To make it now: oxbow schedule run daily")
            shutil.rmtree(root / "var/nas")
            demo.run("oxbow schedule run daily")
            demo.wait_on_terminal("oxbow status", "health: needs attention")
            demo.run("oxbow volume set hello --min-in-sync 1")
            demo.run("kill 1")
            demo.run("kill 3")
            expect(demo.run("read") == "written while node-1 is down\n", "the text in the rebuilt replica")
            expect("--force" in demo.run("replace-disk node-2", 1), "the last replica is not protected")
            expect("daemon.started" not in demo.output.read_text(), "a daemon logs to the terminal")


def the_nodes_end_with_make_however_it_ends_and_come_back_with_their_data():
    with harness.scratch_dir() as directory, socket.socket() as other_server:
        demo = Demo(directory)
        other_server.bind(("127.0.0.1", demo.port))
        other_server.listen()
        expect("make run" in demo.run("kill node-1", 1), "no hint when nothing is running")
        with demo.running(("make", "run")):
            demo.wait_said(f"Port {demo.port} is in use")
            demo.run("write kept")
            before = demo.pids()
            expect("already running" in demo.run("up", 1), "a second demo")
            expect("node-4" in demo.run("kill node-4", 2), "an unknown node")
            expect("513 bytes" in demo.run("write " + "x" * 513, 2), "too much text")
            expect(demo.pids() == before, "a refused command disturbed the nodes")
            os.kill(before["node-3"], signal.SIGKILL)
            demo.wait_said("node-3 was killed by signal 9")
            expect("not running" in demo.run("kill node-3"), "the pid of a dead node is used")
            demo.run("start node-3")
            demo.run("restart primary")
            with demo.ending_all_daemons():
                demo.interrupt()
        for command in (("make", "run"), UP):
            with demo.running(command):
                expect(demo.run("read") == "kept\n", "the text after a restart")
                with demo.ending_all_daemons():
                    demo.process.kill()
                    demo.process.wait()


def the_directory_of_the_single_node_demo_opens_with_its_data():
    with harness.scratch_dir() as directory:
        old = harness.Daemon(directory, "--init-pool", f"{directory}/data/pool,16G")
        demo = Demo(directory)
        demo.environment["OXBOW_VAR"] = old.data_dir
        with harness.running(old):
            old.api.volume_create("hello", harness.MIB)
            demo.shell(f"yes earlier | head -c 4096 | nbdcopy - '{old.uri('hello')}'")
            expect(f"{old.process.pid}" in demo.run("up", 1), "the daemon that still has the directory is not named")
        with demo.running():
            demo.wait_in_sync((1, 2, 3), "demo")
            demo.run("write new")
            demo.run("kill node-1")
            expect("data of: hello" in demo.run("replace-disk node-1", 1), "the local volume is not protected")
            expect(demo.run("read") == "new\n", "the replicated volume")
            expect(demo.shell(f"nbdcopy '{old.uri('hello')}' -") == ("earlier\n" * 512).ljust(harness.MIB, "\0"), "the earlier volume")


def what_keeps_the_demo_from_starting_is_named():
    with harness.scratch_dir() as directory:
        demo = Demo(directory)
        without_io_uring = f"strace -f -o {directory}/trace -e trace=io_uring_setup -e inject=io_uring_setup:error=ENOSYS"
        said = demo.shell(f"OXBOW_IO_BACKEND=io_uring {without_io_uring} scripts/demo up", 1)
        expect("node-1 could not start" in said and "io_uring" in said, said)
        for setting, cause in ((f"OXBOW_VAR={directory}/{'x' * 120}", "too long"), (f"OXBOW_VAR={directory}/{'x' * 250}", "too long"),
                               (f"OXBOW_VAR={directory}/trace/var", "Not a directory"), ("OXBOW_DEMO_PORT=http", "must be a number"),
                               (f"OXBOW_BUILD={directory}", "`make run` builds it")):
            said = demo.shell(f"{setting} scripts/demo up", 1)
            expect(cause in said and "Traceback" not in said, f"{setting}: {said}")


TESTS = [
    the_printed_steps_work_for_a_user_who_is_not_root_in_a_long_path,
    the_nodes_end_with_make_however_it_ends_and_come_back_with_their_data,
    the_directory_of_the_single_node_demo_opens_with_its_data,
    what_keeps_the_demo_from_starting_is_named,
]

if __name__ == "__main__":
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
