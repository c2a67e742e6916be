#!/usr/bin/python3
"""The command line on a terminal: completion in bash, zsh and fish, and tables that fit.

    tests/api/terminal_test.py [NAME ...]      tests whose name contains one of these
"""
import contextlib
import fcntl
import functools
import http.server
import json
import os
import pathlib
import pty
import re
import select
import signal
import socket
import socketserver
import struct
import subprocess
import sys
import termios
import threading
import time

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
import harness  # noqa: E402
from harness import MIB, expect  # noqa: E402

DIST = os.path.join(harness.ROOT, "dist")
LONG = "pvc-0b9c6a52-8f3e-4d17-9a41-5c2e7d8f1b36"
HOST = "nqn.2014-08.org.example:host-a"
STACK = contextlib.ExitStack()


@functools.cache
def world():
    """A folder, and the first of three nodes that have one object of every kind. The tests share it."""
    directory, (node, other, _) = STACK.enter_context(clusters.cluster(pool_bytes=(512 * MIB,) * 3, alive=True))
    for line in ("cluster set --trash-for 1d", "volume create db --size 1M --replicas 2", f"volume create {LONG} --size 1M --replicas 2",
                 "volume create gone --size 1M --replicas 2", "volume protect db", "snapshot create db monday",
                 "snapshot create-group both db", f"target add offsite {directory}/backups --no-encrypt", "backup create gone last --wait",
                 f"backup create {LONG} --wait", "volume delete gone --yes",
                 "schedule create nightly --cron @yearly --snapshot --volume db",
                 f"notify add pager http://127.0.0.1:{harness.free_port()}/", "token create robot --role read",
                 f"volume allow db {HOST} --name-only"):
        node.cli(*line.split())
    other.cli("volume", "create", "scratch", "--size", "1M", "--pool", "p1")
    os.makedirs(f"{directory}/work/mount-here")
    pathlib.Path(directory, "work", "my image.raw").touch()
    return directory, node


def offered(where, line, **options):
    done = subprocess.run([harness.OXBOW, "__complete", "-s", where, *line.split(" ")], capture_output=True, text=True, timeout=30,
                          check=False, **options)
    return sorted(row.split("\t")[0] for row in done.stdout.splitlines())


class Terminal:
    """A program on a pty of that width."""

    def __init__(self, command, columns, **options):
        self.fd, theirs = pty.openpty()
        fcntl.ioctl(theirs, termios.TIOCSWINSZ, struct.pack("4H", 50, columns, 0, 0))
        self.process = subprocess.Popen(["setsid", "--ctty", *command], stdin=theirs, stdout=theirs, stderr=theirs, **options)
        os.close(theirs)

    def read(self, until=None):
        """Up to a match of that pattern, or to the end."""
        output, deadline = "", time.monotonic() + 60
        while not (until and re.search(until, output)):
            expect(select.select([self.fd], [], [], max(0, deadline - time.monotonic()))[0], f"no {until} after {output!r}")
            try:
                output += os.read(self.fd, 65536).decode(errors="replace")
            except OSError:
                break
        return output.replace("\r", "")

    def close(self):
        self.process.send_signal(signal.SIGKILL)
        self.process.wait()
        os.close(self.fd)


def on_terminal(node, columns, *words):
    with contextlib.closing(Terminal([harness.OXBOW, "-s", node.socket, *words], columns)) as terminal:
        return terminal.read()


# ---- completion ----------------------------------------------------------------------------------------------------------

def every_kind_of_object_is_offered_and_nothing_is_changed():
    _, node = world()
    changes = len(node.oxbow("audit")["entries"])
    for line, wanted in {
            "vol": "volume", "-o json vol": "volume", "help snap": "snapshot", "vol cre": "create", "-o ": "json table wide",
            "volume create x --si": "--size", "volume create ": "", "volume create x --spread ": "node pool zone",
            "volume create x --spread=z": "--spread=zone", "volume create x --pools p0,": "p0,p0 p0,p1 p0,p2", "volume show ": f"db {LONG}",
            "volume show p1/": "p1/scratch", "volume rename db ": "", "volume delete db p": LONG, "volume undelete ": "gone",
            "trash purge g": "gone", "volume revert d": "db@", "volume revert db@": "db@both db@monday", "attach db@m": "db@monday",
            "snapshot usage db@monday b": "both", "backup create db --snapshot m": "monday", "backup create d": "db",
            "backup restore ": f"gone {LONG}", "backup restore gone@": "gone@last", "backup delete g": "gone@",
            "backup restore --target nowhere ": "", "backup restore gone --into d": "db", "backup list --target ": "offsite",
            "backup list --from /x ": "", "target check ": "offsite", "target add ": "", "schedule run ": "nightly",
            "schedule create x --backup ": "offsite", "schedule create x --volume d": "db", "notify test ": "pager",
            "notify update pager --user ": "", "token revoke ": "robot", "token create x --role a": "admin attach",
            "snapshot delete-group ": "both", "snapshot create-group db,p": f"db,{LONG}", "node maintenance ": "n0 n1 n2",
            "volume move db --to ": "n0 n1 n2", "pool show ": "p0 p1 p2", "pool export n1/": "n1/p1", "replica remove db p1": "p1",
            "volume disallow db ": HOST, "volume import ./": ":files", "backup mount gone ": ":folders", "--token-file ": ":files",
            "cluster set --rebalance ": "off on", "generate ": "bash fish man markdown zsh", "detach --on n1 d": "db",
            "volume show db --al": "--all", "nonsense ": ""}.items():
        expect(offered(node.socket, line) == wanted.split(), f"'{line}': {offered(node.socket, line)}, not {wanted}")
    entry = node.oxbow("trash", "list")["entries"][0]["id"]
    expect(offered(node.socket, f"volume undelete {entry[:4]}") == [entry], "an id in the trash")
    expect(len(node.oxbow("audit")["entries"]) == changes, "completion is in the audit trail")


def a_daemon_that_is_away_or_hangs_holds_no_shell_up():
    with harness.scratch_dir() as directory, socket.socket(socket.AF_UNIX) as silent:
        silent.bind(f"{directory}/silent")
        silent.listen()
        for where in ("absent", "silent"):
            began = time.monotonic()
            expect(offered(f"{directory}/{where}", "volume show ") == [] and time.monotonic() - began < 10, where)
            expect(offered(f"{directory}/{where}", "volume cre") == ["create"], f"verbs need no daemon: {where}")


ODD_NAME = "odd $(touch ran) `touch ran`;*'x"


class OddDaemon(http.server.BaseHTTPRequestHandler):
    """Has names that no release would accept, and a job."""

    def do_GET(self):
        body = json.dumps({"volumes": [{"name": ODD_NAME}, {"name": "odd\n:files"}, {"name": "odd\x1b[2J"}],
                           "jobs": [{"id": "1234", "subject": "db@a\nb"}]}).encode()
        self.wfile.write(b"HTTP/1.0 200 OK\r\n\r\n" + body)


def shell_completes(shell, setup):
    """Types each line with its tab, and compares the words that the shell then passes to a command."""
    directory, node = world()
    odd = socketserver.UnixStreamServer(f"{directory}/odd-{shell[0]}", OddDaemon)
    threading.Thread(target=odd.serve_forever, args=(0.05,), daemon=True).start()
    env = {"PATH": f"{os.path.dirname(harness.OXBOW)}:{os.environ['PATH']}", "HOME": directory, "TERM": "dumb", "OXBOW_SOCKET": node.socket}
    with contextlib.closing(Terminal(shell, 500, env=env, cwd=f"{directory}/work")) as terminal, odd:
        os.write(terminal.fd, f"{setup}; printf '<%s>' ready\n".encode())
        terminal.read("<ready>")
        for typed, wanted in (("-o json vol\tcre\t", ["-o", "json", "volume", "create"]), ("volume revert d\tm\t", ["db@monday"]),
                              ("volume revert db@mo\tx", ["db@monday", "x"]), ("volume disallow db nqn.2014-08.org.example:h\t", [HOST]),
                              ("volume create x --spread=z\t", ["--spread=zone"]), ("volume import ./my\t", ["./my image.raw"]),
                              ("--ca-file=./my\t", ["--ca-file=./my image.raw"]), ("backup mount gone m\t", ["mount-here"]),
                              ("schedule create x --cron '0 2 * * *' --backup o\t", ["--backup", "offsite"]),
                              ("volume show m\t", ["m"]), (f"-s ~/odd-{shell[0]} volume show o\t", [ODD_NAME]),
                              (f"--socket={odd.server_address} job cancel \t", ["1234"])):
            os.write(terminal.fd, f"oxbow {typed}\x01printf '<%s>' \x05 end\n".encode())
            words = [word.rstrip("/") for word in re.findall(r"<([^<>]*)>", terminal.read("<end>").rsplit("<oxbow>")[-1])]
            expect(words[-len(wanted) - 1:-1] == wanted, f"{typed!r}: {words}")
        odd.shutdown()
    expect(not os.path.exists(f"{directory}/work/ran"), "a name was run as a command")


def bash_completes():
    shell_completes(["bash", "--norc", "-i"], f". {DIST}/oxbow.bash")


def zsh_completes():
    directory, _ = world()
    os.symlink(f"{DIST}/oxbow.zsh", f"{directory}/_oxbow")
    shell_completes(["zsh", "-f", "-i"], f"bindkey -e; fpath=({directory} $fpath); autoload compinit; compinit -u -D")


def fish_completes():
    shell_completes(["fish", "--no-config", "-i"], f"source {DIST}/oxbow.fish")


# ---- tables --------------------------------------------------------------------------------------------------------------

def tables_fit_the_terminal_and_cut_no_name():
    _, node = world()
    for command in ("node list", "node pools", "pool list", "volume list", "replica list", "snapshot list", "trash list", "job list --all",
                    "backup list", "target list", "schedule list", "notify list", "audit"):
        names = node.cli("-q", *command.split()).stdout.split() if command != "audit" else ["/v1/snapshot-groups"]
        piped = node.cli(*command.split())
        titles = re.split(r"  +", piped.stdout.splitlines()[0].strip())
        expect("-o wide" not in piped.stderr and names, f"{command}: {piped}")
        wide = on_terminal(node, 80, *command.split(), "-o", "wide")
        expect(wide.splitlines()[0].split() == " ".join(titles).split(), f"{command} -o wide:\n{wide}")
        for columns in (80, 120):
            shown = on_terminal(node, columns, *command.split())
            expect(max(map(len, shown.splitlines())) <= columns, f"{command} at {columns}:\n{shown}")
            expect(set(names) <= set(shown.split()), f"{command} at {columns} lacks one of {names}:\n{shown}")
            if max(map(len, piped.stdout.splitlines())) <= columns:
                expect("-o wide" not in shown and all(title in shown for title in titles), f"{command} would have fitted:\n{shown}")
    expect(re.search(r"^hint: -o wide also shows .*UUID$", on_terminal(node, 120, "node", "list"), re.MULTILINE), "what is left out")
    expect(f"{LONG}@manual-" in on_terminal(node, 80, "job", "list", "--all"), "a job's subject")
    expect(LONG in on_terminal(node, 10, "volume", "list"), "a name that is wider than the terminal")


def a_terminal_gets_the_backups_of_namesakes_by_time_and_a_pipe_by_id():
    _, node = world()
    for first_digit, backup in (("f", "older"), ("0", "newer")):
        node.cli("volume", "create", "wal", "--size", "1M", "--pool", "p0", "--id", first_digit + harness.new_id()[1:])
        node.cli("backup", "create", "wal", backup, "--wait")
        node.cli("volume", "delete", "wal", "--yes")
    expect(re.findall(r"wal@(\w+)", on_terminal(node, 120, "backup", "list", "wal")) == ["older", "newer"], "on a terminal")
    expect(re.findall(r"wal@(\w+)", node.cli("backup", "list", "wal").stdout) == ["newer", "older"], "in a pipe")


def a_terminal_gets_the_latest_events_and_a_pipe_all():
    _, node = world()
    for number in range(40):
        node.api.snapshot_create("db", f"s{number}")
    shown, piped = on_terminal(node, 80, "events"), node.cli("events").stdout
    expect(len(re.findall(r"^\d{4}-", shown, re.MULTILINE)) == 40 and "s39" in shown and "the last 40 of" in shown, shown)
    expect(max(map(len, shown.splitlines())) <= 80, shown)
    expect("nightly" in piped and "nightly" not in shown and "nightly" in on_terminal(node, 80, "events", "--since", "1h"), piped)


TESTS = [
    every_kind_of_object_is_offered_and_nothing_is_changed,
    a_daemon_that_is_away_or_hangs_holds_no_shell_up,
    bash_completes,
    zsh_completes,
    fish_completes,
    tables_fit_the_terminal_and_cut_no_name,
    a_terminal_gets_the_backups_of_namesakes_by_time_and_a_pipe_by_id,
    a_terminal_gets_the_latest_events_and_a_pipe_all,
]

if __name__ == "__main__":
    with STACK:
        if status := harness.run_tests(TESTS, sys.argv[1:]):
            sys.exit(status)  # which keeps the cluster's logs
