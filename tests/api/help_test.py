#!/usr/bin/python3
"""The help of the command line: its overview, its examples, and the aliases that it promises.

    tests/api/help_test.py [NAME ...]      running the examples needs root, for namespaces in which they reach nothing else
"""
import contextlib
import functools
import os
import pathlib
import pty
import re
import shlex
import subprocess
import sys
import termios

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
import harness  # noqa: E402
import namespaces  # noqa: E402
from harness import GIB, MIB, expect, wait_until  # noqa: E402

FOR_PROGRAMS = {"attachment keep", "attachment link", "attachment shutdown", "libvirt hook"}

# The examples that must succeed on three nodes, in this order. Each stands for the first example that has not run and begins with it.
STORY = """pool create /srv; cluster set --trash; cluster settings; cluster status; pool list; pool show
pool usage; pool grow node-a-1 --size; pool tag; pool clear-errors; pool check; node list; node show
node pools; volume create db; volume create wal; volume list; volume list; volume show; volume protect; volume unprotect; volume grow
volume limit; volume limit; volume label; volume label; volume set; volume set; volume clients; volume why; volume allow
volume disallow; volume unreserve; replica list; nvme list; ublk list; lease take; lease show; lease release; lease revoke
lease forget; libvirt disk; snapshot create db monday; snapshot list; snapshot show; snapshot usage; snapshot cap; volume extents
volume clone; volume flatten; volume rename; snapshot create-group; snapshot list-groups; snapshot delete-group; volume scrub
volume accept-damage; volume export; volume import debian; target add offsite file; target list; target show; target check
backup create db monday; backup list; backup show; backup verify; backup restore db@monday db-new; backup restore db@monday --into
backup restore db db-standby; volume promote db-standby; backup export; schedule create; schedule create; schedule list; schedule show
schedule update; schedule pause; schedule resume; schedule run; schedule delete; backup create db; job watch; backup delete
target remove; job list; job throttle; job throttle; token create; token create; token list; token revoke; notify add chat
notify update; notify show; notify list; notify remove; notify add mail; notify add alive; sso show; sso disable; key list
cluster rebalance; volume move; volume unpin; node cordon; node drain node-c --dry-run; node maintenance; node uncordon
events --about; audit; metrics; status; ready; version; support; snapshot create db; snapshot create-group; volume delete; trash list
trash restore; volume revert db@monday; volume revert db --undo; snapshot delete db"""

# These act on the machine itself, and so are only parsed.
ON_THIS_HOST = ("attach ", "detach ", "attachment ", "libvirt ", "snapshot mount ", "backup mount ", "generate ")


def oxbow(*words, **options):
    return subprocess.run([harness.OXBOW, *words], capture_output=True, text=True, stdin=subprocess.DEVNULL, timeout=60, check=False,
                          **options)


@functools.cache
def reference():
    """The text of each command's entry."""
    return dict(entry.split("\n", 1) for entry in oxbow("generate", "markdown").stdout.split("\n## ")[1:])


@functools.cache
def examples_of(command):
    return re.findall(r"^  oxbow (.*)$", oxbow(*command.split(), "--help").stdout, re.M)


def all_examples():
    return [example for command in reference() for example in examples_of(command)]


def acts_here(example):
    return f"{example} ".startswith(ON_THIS_HOST)


def words_of(example):
    """With --yes, if the command would ask."""
    asks = any(f"{example} ".startswith(f"{command} ") and "| do not ask" in text for command, text in reference().items())
    return shlex.split(example.split(" >")[0]) + ["--yes"] * asks


def on_terminal(*words):
    ours, theirs = pty.openpty()
    termios.tcsetwinsize(theirs, (24, 80))
    with subprocess.Popen([harness.OXBOW, *words], stdin=subprocess.DEVNULL, stdout=theirs, stderr=theirs):
        os.close(theirs)
        shown = b""
        with contextlib.suppress(OSError):
            while chunk := os.read(ours, 65536):
                shown += chunk
    os.close(ours)
    return shown.decode().splitlines()


# ---- the help ------------------------------------------------------------------------------------------------------------

def the_overview_is_short_and_leads_to_every_command_for_people():
    overview = oxbow("--help").stdout
    lines = overview.splitlines()
    expect(len(lines) <= 60 and max(map(len, lines)) < 80, "--help no longer fits a screen and a half")
    listed = set()
    for noun in re.findall(r"^  ([a-z]+) ", overview, re.M):
        listed |= set(re.findall(rf"^  ({noun} [a-z-]+) ", oxbow(noun, "--help").stdout, re.M)) or {noun}
    expect(listed == set(reference()) - FOR_PROGRAMS, f"listed or hidden by mistake: {listed ^ (set(reference()) - FOR_PROGRAMS)}")
    expect("keep" not in oxbow("__complete", "attachment", "").stdout.split(), "the completion offers a hidden command")
    marked = {command for command, text in reference().items() if "you need not run it yourself" in text}
    expect(marked == FOR_PROGRAMS, f"the reference marks {marked}")


def a_terminal_gets_the_same_help_in_lines_that_fit():
    for words in (["volume", "--help"], ["volume", "create", "--help"], ["replica", "remove", "--help"]):
        lines = on_terminal(*words)
        expect(max(map(len, lines)) < 80, f"{words}: {max(lines, key=len)}")
        expect(" ".join(lines).split() == oxbow(*words).stdout.split(), f"{words}: a pipe gets other words")


# ---- examples ------------------------------------------------------------------------------------------------------------

def every_command_for_people_has_examples_in_the_help_the_man_page_and_the_reference():
    man = oxbow("generate", "man").stdout.replace("\\-", "-").replace("\\(aq", "'")
    for command in sorted(set(reference()) - FOR_PROGRAMS):
        expect(examples_of(command), f"'oxbow {command}' has no example: add one to src/cli/examples.c")
        for example in examples_of(command):
            expect(f"\noxbow {example}\n" in reference()[command] and f"\noxbow {example}\n" in man, f"only the help has: {example}")
    written = len(re.findall(r'^\t\{"', pathlib.Path(harness.ROOT, "src/cli/examples.c").read_text(), re.M))
    expect(written == len(all_examples()), f"{written - len(all_examples())} examples begin with no command")


def every_example_passes_the_parser():
    """The token file is read after the options and arguments have been checked, and before the command does anything."""
    first_steps = re.findall(r"^    oxbow ([^#\n]*)", oxbow("--help").stdout, re.M)
    expect(first_steps, "--help has no first steps")
    others_are_run = os.environ.get(namespaces.INSIDE)  # by the next test
    with harness.scratch_dir() as directory:
        for example in first_steps + [example for example in all_examples() if acts_here(example) or not others_are_run]:
            said = oxbow("-s", f"{directory}/none", "--token-file", f"{directory}/parsed", *words_of(example)).stderr
            expect(f"{directory}/parsed" in said, f"oxbow {example}: {said}")


def named_node(directory, index):
    node = clusters.Node(directory, index, options=("--reactors", "1"), pool=f"node-{'abc'[index]}-1")
    node.name = node.arguments[node.arguments.index("--node") + 1] = node.pool[:-2]
    return node


def the_examples_work_on_a_cluster_and_the_others_have_valid_values():
    if not os.environ.get(namespaces.INSIDE):
        return "namespaces need root"
    left = all_examples()
    with harness.scratch_dir() as directory, contextlib.ExitStack() as stack:
        for folder in ("/srv", "/mnt"):
            harness.run("mount", "-t", "tmpfs", "tmpfs", folder)
        os.mkdir("/mnt/backups")
        for name, text in {"hook.txt": "https://example.com/hook", "ping.txt": "https://example.com/ping", "passphrase": "correct horse",
                           "aws.ini": "aws_access_key_id=a\naws_secret_access_key=b", "token.txt": "none"}.items():
            pathlib.Path(directory, name).write_text(text + "\n")
        harness.run("qemu-img", "create", "-q", "-f", "qcow2", f"{directory}/debian.qcow2", "1M")
        nodes = [stack.enter_context(harness.running(named_node(directory, i))) for i in range(3)]
        for node in nodes[1:]:
            node.pool_make(100 * GIB)
        for step in re.split(r"; |\n", STORY):
            example = next((example for example in left if example.startswith(step)), None)
            expect(example, f"no example begins with '{step}'")
            left.remove(example)
            nodes[0].cli(*words_of(example), cwd=directory)
            if step.startswith("pool create"):
                wait_until(lambda: clusters.all_are_alive(nodes) and all(clusters.pools_known(node) == 3 for node in nodes), "all pools")
            if step == "volume create db":
                expect(len(clusters.members_of(nodes[0])) == 3, "the defaults did not give three replicas")
        for example in left:
            if not acts_here(example):
                done = oxbow("-s", f"{directory}/none", *words_of(example), cwd=directory)
                expect(done.returncode in (1, 3), f"oxbow {example}: status {done.returncode}: {done.stderr}")
    return None


# ---- aliases and hints ---------------------------------------------------------------------------------------------------

def meaning_of(words):
    found = re.match(r"Usage: oxbow ([a-z]+ [a-z-]+)", oxbow(*words.split(), "--help").stdout)
    return found and found[1]


def the_same_verb_means_the_same_for_every_noun():
    for words, command in {"volume update": "volume set", "target set": "target update", "notify edit": "notify update",
                           "target rm": "target remove", "node remove": "node forget", "token delete": "token revoke",
                           "job delete": "job cancel", "sso remove": "sso disable", "ublk rm": "ublk detach",
                           "replica show": "replica list", "lease ls": "lease show", "cluster show": "cluster status",
                           "cluster ticket": "cluster join-token", "get node x": "node show", "get nodes": "node list",
                           "lease delete": "lease revoke",  # as before there was a "lease forget"
                           "pool delete": None, "pool rm": None, "cluster delete": None, "trash remove": None, "job revoke": None,
                           "volume purge": None, "volume cancel": None}.items():
        expect(meaning_of(words) == command, f"'oxbow {words}' means {meaning_of(words)}, not {command}")
    expect("Aliases: ticket." in oxbow("cluster", "join-token", "--help").stdout, "the help does not name the alias")


def a_mistake_gets_one_short_hint():
    with harness.scratch_dir() as directory:
        for words, hint in {"ls": "'oxbow volume ls'", "join": "'oxbow cluster join'", "volume revert db@s --force": "--yes?",
                            "volume rm db -f": "--yes?", "volume set db --iops 5": "'oxbow volume limit'",
                            "volume update db --size 1G": "'oxbow volume grow'", "pool rm p": "'oxbow pool evacuate"}.items():
            done = oxbow("-s", f"{directory}/none", *words.split())
            expect(done.returncode == 2 and hint in done.stderr and len(done.stderr) < 160, f"oxbow {words}: {done.stderr}")
        for words in ("volume list --all-nodes", "volume promote --all-volumes", "volume list --al"):
            expect(oxbow("-s", f"{directory}/none", *words.split()).returncode == 3, f"oxbow {words} is refused")


# ---- looking at things ---------------------------------------------------------------------------------------------------

def a_node_and_a_job_are_shown():
    with harness.scratch_dir() as directory, \
            harness.running_daemon(directory, "--node", "node-a", "--init-pool", f"{directory}/pool,{GIB}") as daemon:
        node = wait_until(lambda: next((node for node in daemon.api.nodes() if node["pool_count"]), None), "the node's pool")
        expect(re.search(r"^Name +node-a\n.*^Pools +1\n", daemon.cli("node", "show", node["id"]).stdout, re.M | re.S), "node show")
        expect(daemon.oxbow("node", "show", "node-a").keys() == node.keys(), "its JSON is not the API's")
        daemon.refuses("oxbow node list", "node", "show", "node-b")

        daemon.api.volume_create("db", MIB)
        daemon.cli("target", "add", "offsite", f"file://{directory}/backups", "--no-encrypt")
        daemon.cli("backup", "create", "db", "monday", "--wait")
        job = next(job for job in daemon.oxbow("job", "list", "--all")["jobs"] if job["kind"] == "backup")
        expect(re.search(r"^Kind +backup\n.*^Target +offsite\n", daemon.cli("job", "show", job["id"]).stdout, re.M | re.S), "job show")
        expect(daemon.oxbow("job", "show", job["id"])["id"] == job["id"], "its JSON")
        daemon.cli("job", "show", harness.new_id(), status=1)


TESTS = [
    the_overview_is_short_and_leads_to_every_command_for_people,
    a_terminal_gets_the_same_help_in_lines_that_fit,
    every_command_for_people_has_examples_in_the_help_the_man_page_and_the_reference,
    every_example_passes_the_parser,
    the_examples_work_on_a_cluster_and_the_others_have_valid_values,
    the_same_verb_means_the_same_for_every_noun,
    a_mistake_gets_one_short_hint,
    a_node_and_a_job_are_shown,
]

if __name__ == "__main__":
    if os.geteuid() == 0:
        namespaces.isolate()
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
