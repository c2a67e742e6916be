#!/usr/bin/python3
"""What is watched: a running daemon's /metrics against docs/metrics.md, the alert rules and the dashboard; `oxbow top`, and `oxbow support`.

    tests/api/monitoring_test.py [NAME ...]
    tests/api/monitoring_test.py --table        the rows that docs/metrics.md has to have
"""
import contextlib
import fcntl
import functools
import json
import os
import pty
import re
import select
import signal
import struct
import subprocess
import sys
import tarfile
import termios

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import harness  # noqa: E402
from harness import MIB, ROOT, expect  # noqa: E402

ALERTS = os.path.join(ROOT, "deploy/helm/oxbow/files/oxbow-alerts.yml")
EXAMPLES = os.path.join(ROOT, "tests", "api", "alerts.yml")
DASHBOARD = os.path.join(ROOT, "deploy/helm/oxbow/files/oxbow-grafana.json")
DOCUMENT = os.path.join(ROOT, "docs", "metrics.md")
NAME = re.compile(r"\b(?:oxbow|process)_[a-z_]+\b")
SUFFIX = re.compile(r"_(?:bucket|sum|count)$")
PARTS = re.compile(r"^([a-z_]+)(?:{(.*)})? (\S+)$")


def read(path):
    with open(path, encoding="utf-8") as file:
        return file.read()


def promtool(*arguments, text=None):
    done = subprocess.run(["promtool", *arguments], input=text, capture_output=True, text=True, timeout=600)
    expect(done.returncode == 0 and not done.stderr.strip(), f"promtool {' '.join(arguments)}:\n{done.stdout}{done.stderr}")


@functools.cache
def metrics_of_a_busy_daemon():
    """With a volume, a mirrored one, a snapshot, and a client of each frontend behind it."""
    with harness.scratch_dir() as directory:
        options = ["--init-pool", os.path.join(directory, "pool") + ",1G", "--nvme", "tcp:127.0.0.1:0"]
        with harness.running_daemon(directory, *options) as daemon:
            daemon.api.volume_create("v", MIB)
            daemon.api.snapshot_create("v", "s")
            daemon.api.call("POST", "/v1/volumes", {"name": "m", "size_bytes": MIB, "copies": "default"})
            for export in ("default/v", "m"):
                daemon.qemu_io(export, "write 0 64k", "read 0 64k", "flush")
            return daemon.api.call("GET", "/metrics")["text"]


def rows(text):
    """(name, type, labels, help) of each metric, in its order."""
    kinds, helps, labels = {}, {}, {}
    for line in text.splitlines():
        if line.startswith("# HELP "):
            _, _, name, words = line.split(" ", 3)
            helps[name] = words
        elif line.startswith("# TYPE "):
            _, _, name, kinds_name = line.split(" ", 3)
            kinds[name] = kinds_name
        elif found := PARTS.match(line):
            name = found[1] if found[1] in kinds else SUFFIX.sub("", found[1])
            labels.setdefault(name, re.findall(r'([a-z]+)="', found[2] or ""))
    return [(name, kinds[name], [one for one in labels.get(name, ()) if one != "le"], helps[name]) for name in kinds]


def the_metrics_are_as_prometheus_wants_them():
    text = metrics_of_a_busy_daemon()
    promtool("check", "metrics", text=text)
    series = [line.rsplit(" ", 1)[0] for line in text.splitlines() if not line.startswith("#")]
    expect(len(series) == len(set(series)), "a series is there twice")


def the_document_has_every_metric_and_no_other():
    documented = re.findall(r"^\| `([a-z_]+)` \| (\w+) \| (.*?) \| (.*) \|$", read(DOCUMENT), re.M)
    there = rows(metrics_of_a_busy_daemon())
    expect([row[0] for row in documented] == [row[0] for row in there],
           f"only in one of them: {sorted({row[0] for row in documented} ^ {row[0] for row in there})}; see --table")
    for (name, kind, labels, words), (_, real_kind, real_labels, real_words) in zip(documented, there):
        expect((kind, words) == (real_kind, real_words), f"{name} is documented as: {kind}, {words}")
        expect(not real_labels or labels == ", ".join(real_labels), f"{name} has the labels {real_labels}, documented is: {labels}")


def alerts_and_dashboard_use_only_metrics_that_exist():
    there = {row[0] for row in rows(metrics_of_a_busy_daemon())}
    panels = json.loads(read(DASHBOARD))["panels"]
    used = {"dashboard": " ".join(target["expr"] for panel in panels for target in panel.get("targets", ())),
            "alerts": " ".join(re.findall(r"^\s+expr: (.*)$", read(ALERTS), re.M))}
    for where, text in used.items():
        names = {SUFFIX.sub("", name) if SUFFIX.sub("", name) in there else name for name in NAME.findall(text)}
        expect(len(names) > 10 and not names - there, f"the {where} use {sorted(names - there)}")


def each_alert_fires_when_it_should_and_in_peace_none_does():
    alerts = set(re.findall(r"- alert: (\w+)", read(ALERTS)))
    tried = set(re.findall(r'alertname="(\w+)"', read(EXAMPLES)))
    expect(alerts == tried, f"without an example, or without a rule: {sorted(alerts ^ tried)}")
    promtool("check", "rules", ALERTS)
    promtool("test", "rules", EXAMPLES)


def each_alert_says_what_to_do_and_where_that_is_written():
    rules = re.split(r"- alert: ", read(ALERTS))[1:]
    for rule in rules:
        name = rule.split("\n", 1)[0]
        runbook = re.search(r'runbook: "([a-z]+\.md)#([a-z0-9-]+)"', rule)
        expect(runbook and re.search(r"action: \".{20,}\"", rule), f"{name} does not say what to do")
        expect(runbook.groups() == ("troubleshooting.md", name.lower()), f"{name} has no entry of its own in docs/troubleshooting.md")
        headings = re.findall(r"^#+ +(.*)$", read(os.path.join(ROOT, "docs", runbook[1])), re.M)
        anchors = {re.sub(r"[^\w\- ]", "", heading.lower()).strip().replace(" ", "-") for heading in headings}
        expect(runbook[2] in anchors, f"{name}: docs/{runbook[1]} has no heading #{runbook[2]}")


# ---- oxbow top -----------------------------------------------------------------------------------------------------------

@contextlib.contextmanager
def half_a_daemon():
    """One that serves the volume `busy`, and waits for the disk under `waiting`; with load on the first."""
    with harness.scratch_dir() as directory:
        pools = [os.path.join(directory, name) for name in ("here", "gone")]
        daemon = harness.Daemon(directory)
        with harness.running(daemon):
            for path, volume in zip(pools, ("busy", "waiting")):
                name = os.path.basename(path)
                daemon.api.call("POST", "/v1/pools", {"name": name, "path": path, "size_bytes": 64 * MIB})
                daemon.api.call("POST", "/v1/volumes", {"name": volume, "size_bytes": 4 * MIB, "copies": name})
            daemon.kill()
            os.rename(pools[1], pools[1] + ".away")
            daemon.process = daemon.spawn()
            harness.wait_until(lambda: serves(daemon, "busy") and serves(daemon, "waiting") is False, "one volume that serves")
            verifier = harness.Verifier(daemon, directory, 4096, 4 * MIB)
            verifier.load_start("busy", seed=1, depth=4)
            yield daemon
            verifier.load_stop()


def serves(daemon, volume):
    try:
        return daemon.api.volume(volume)["mirror"]["serves"]
    except (harness.Gone, harness.Refused):
        return None


class Terminal:
    """A command on a terminal of its own, of a size that can change."""

    def __init__(self, command, columns, rows):
        self.side, inside = pty.openpty()
        self.resize(columns, rows)
        self.before = termios.tcgetattr(inside)
        self.process = subprocess.Popen(command, stdin=inside, stdout=inside, stderr=inside, start_new_session=True)
        self.inside, self.shown = inside, b""

    def resize(self, columns, rows):
        fcntl.ioctl(self.side, termios.TIOCSWINSZ, struct.pack("HHHH", rows, columns, 0, 0))
        if hasattr(self, "process"):
            self.process.send_signal(signal.SIGWINCH)

    def screen(self, fits, what):
        """The lines of the first whole screen from now on that fits."""
        self.shown = b""

        def look():
            if select.select([self.side], [], [], 0.05)[0]:
                self.shown += os.read(self.side, 65536)
            for frame in self.shown.split(b"\033[H")[1:-1]:
                lines = re.sub(r"\033\[[0-9;]*[A-Za-z]", "", frame.decode()).replace("\r", "").split("\n")
                if fits(lines):
                    return lines
            return None
        return harness.wait_until(look, f"{what} on the screen")

    def end(self, key=b""):
        os.write(self.side, key)
        status = self.process.wait(10)
        rest = os.read(self.side, 65536)
        expect(rest.endswith(b"\033[?25h\033[?1049l"), f"the terminal is left with {rest[-40:]}")
        expect(termios.tcgetattr(self.inside) == self.before, "the terminal does not echo any more")
        os.close(self.side)
        os.close(self.inside)
        return status


def top_shows_who_is_busy_and_who_waits_and_leaves_the_terminal_as_it_was():
    with half_a_daemon() as daemon:
        command = [harness.OXBOW, "-s", daemon.socket, "top", "--interval", "0.2"]
        terminal = Terminal(command, 132, 20)
        lines = terminal.screen(lambda ls: re.search(r"^busy +\S*\d", "\n".join(ls), re.M), "load on busy")
        text = "\n".join(lines)
        expect("NOT READY" in lines[0] and "gone UNAVAILABLE" in lines[1] and "no disk found at" in text, text)
        expect(re.search(r"^waiting .* 0/1 +\S+ +unavailable$", text, re.M), text)
        expect(text.index("\nwaiting") < text.index("\nbusy"), f"who waits comes first:\n{text}")
        os.write(terminal.side, b"n")
        terminal.screen(lambda ls: "by name" in ls[0] and [l.split()[0] for l in ls[-3:-1]] == ["busy", "waiting"], "order by name")
        for columns, rows in ((60, 10), (20, 6), (200, 50)):
            terminal.resize(columns, rows)
            lines = terminal.screen(lambda ls, c=columns: len(ls[0]) <= c and (c < 100 or "WRITE MS" in "\n".join(ls)), f"{columns} columns")
            expect(all(len(line) <= columns for line in lines) and len(lines) <= rows, f"{columns} x {rows}: {lines}")
        expect(terminal.end(b"q") == 0, "q is a good end")
        terminal = Terminal(command, 80, 24)
        terminal.screen(lambda ls: True, "anything")
        terminal.process.send_signal(signal.SIGINT)
        expect(terminal.end() == 0, "Ctrl-C is one, too")


def top_tells_a_program_what_passed_in_each_interval():
    with half_a_daemon() as daemon:
        command = [harness.OXBOW, "-s", daemon.socket, "-o", "json", "top", "--interval", "0.3", "--count", "3"]
        intervals_with_writes = []

        def three_intervals_had_writes():
            """A busy machine's disk can complete nothing for a whole interval."""
            done = subprocess.run(command, capture_output=True, text=True, check=True, timeout=60)
            looks = [json.loads(line) for line in done.stdout.splitlines()]
            expect(len(looks) == 3 and not looks[0]["ready"], f"{looks}")
            for look in looks:
                waiting, busy = look["volumes"]
                expect(waiting["volume"] == "waiting" and waiting["waits"] and not busy["waits"], f"{look}")
                expect(busy["written_bytes_per_s"] >= busy["writes_per_s"] * 512, f"{busy}")
                expect((busy["writes_per_s"] > 0) == (busy["write_latency_us"] > 0), f"{busy}")
                if busy["writes_per_s"]:
                    intervals_with_writes.append(busy)
            return len(intervals_with_writes) >= 3
        harness.wait_until(three_intervals_had_writes, "three intervals with writes", 60)
        expect(min(busy["write_latency_us"] for busy in intervals_with_writes) < 10**6, f"{intervals_with_writes}")


# ---- oxbow support -------------------------------------------------------------------------------------------------------

HOST = "nqn.2014-08.org.nvmexpress:uuid:00000000-0000-4000-8000-000000000001"


def key_of(program, *options):
    return subprocess.run([program, *options], capture_output=True, text=True, check=True).stdout.strip()


def secret_planted_everywhere(directory):
    """A daemon that has every kind of secret there is; and what must not be found of each."""
    path = os.path.join(directory, "cluster.secret")
    secrets = {"cluster": key_of("nvme", "gen-dhchap-key"), "host": key_of("nvme", "gen-dhchap-key"),
               "volume": key_of("nvme", "gen-dhchap-key"), "tls": key_of("nvme", "gen-tls-key").splitlines()[0].split(" ")[-1]}
    key, certificate = os.path.join(directory, "key.pem"), os.path.join(directory, "cert.pem")
    key_of("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=x", "-days", "1", "-keyout", key, "-out", certificate)
    with open(path, "w", encoding="utf-8") as file:
        file.write(secrets["cluster"] + "\n")
    daemon = harness.Daemon(directory, "--init-pool", os.path.join(directory, "pool") + ",1G", "--nvme", "tcp:127.0.0.1:0", "--cluster-secret-file", path,
                            "--nbd", "tcp:127.0.0.1:0", "--nbd-insecure", "--tls-cert", certificate, "--tls-key", key, "--node", "n-token=in-a-name")
    parts = [secret.split(":")[2] for secret in secrets.values()] + read(key).splitlines()[1:-1] + ["in-a-name", "in-a-file"]
    return daemon, secrets, parts


def files_in(archive):
    with tarfile.open(archive) as tar:
        return {member.name.partition("/")[2]: tar.extractfile(member).read().decode(errors="replace") for member in tar}


def support(daemon, directory, name):
    archive = os.path.join(directory, name)
    done = daemon.cli("support", archive)
    expect(os.stat(archive).st_mode & 0o777 == 0o600, "others may read it")
    return done, files_in(archive)


def a_support_archive_has_what_is_asked_for_and_no_secret_that_was_planted():
    with harness.scratch_dir() as directory:
        daemon, secrets, parts = secret_planted_everywhere(directory)
        with harness.running(daemon):
            daemon.api.volume_create("database", MIB)
            daemon.api.call("POST", "/v1/volumes", {"name": "mirrored", "size_bytes": MIB, "copies": "default"})
            body = {"secret": secrets["host"], "controller_secret": secrets["volume"], "tls_key": secrets["tls"]}
            for volume in ("database", "mirrored"):
                daemon.api.call("PUT", f"/v1/volumes/{volume}/hosts/{HOST}", body)
            with open(os.path.join(daemon.data_dir, "pools.json"), "a", encoding="utf-8") as file:
                file.write('\n{"join_token": "in-a-file"}\n')
                token = daemon.oxbow("token", "create", "ops", "--role", "read")["token"]
                parts.append(token.partition(".")[2])
                file.write(f"said in passing: {token}\n")
            _, files = support(daemon, directory, "a.tar.gz")
            for name, wanted in (("daemon/volumes.json", "database"), ("daemon/events.json", "volume.created"), ("host/uname", "Linux"),
                                 ("daemon/metrics.txt", "oxbow_ready"), ("config/pools.json", "default"), ("config/command-line", daemon.data_dir)):
                expect(wanted in files[name], f"{name} without {wanted}: {files[name][:500]}")
            found = [(name, part) for part in parts for name, text in files.items() if part in text]
            expect(len(parts) > 20 and not found, f"secrets are in it: {found}")
            expect("[removed]" in files["config/pools.json"], "the planted token was never looked at")
            again = subprocess.run([harness.OXBOW, "-s", daemon.socket, "support", os.path.join(directory, "a.tar.gz")], capture_output=True, check=False)
            expect(again.returncode == 1 and files_in(os.path.join(directory, "a.tar.gz")) == files, "an archive was written over")
            daemon.kill()
            done, files = support(daemon, directory, "b.tar.gz")
            expect("is unreachable" in done.stderr and "is unreachable" in files["daemon/pools.json"] and "default" in files["config/pools.json"],
                   f"without a daemon: {done}")


TESTS = [
    the_metrics_are_as_prometheus_wants_them,
    the_document_has_every_metric_and_no_other,
    alerts_and_dashboard_use_only_metrics_that_exist,
    each_alert_fires_when_it_should_and_in_peace_none_does,
    each_alert_says_what_to_do_and_where_that_is_written,
    top_shows_who_is_busy_and_who_waits_and_leaves_the_terminal_as_it_was,
    top_tells_a_program_what_passed_in_each_interval,
    a_support_archive_has_what_is_asked_for_and_no_secret_that_was_planted,
]

if __name__ == "__main__":
    if sys.argv[1:] == ["--table"]:
        for row_name, row_kind, row_labels, row_words in rows(metrics_of_a_busy_daemon()):
            print(f"| `{row_name}` | {row_kind} | {', '.join(row_labels)} | {row_words} |")
        sys.exit(0)
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
