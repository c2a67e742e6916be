#!/usr/bin/python3
"""The commands of the README, the quick start and the guides for hosts, run as the pages have them.

    tests/manual/manual_test.py [NAME ...]      needs root; MANUAL_SHOW=1 prints what the commands print

A machine is a root shell with its own network, host name, /etc, /var/lib, /srv and /mnt. etcd, openssl, mkfs and Oxbow are real.
Only these are substituted (stand_in.py):

    apt install     installs nothing, and starts the packages' services as Debian does. Oxbow comes from the build
    systemctl       runs the real unit file's command and waits for it to be ready, without the unit's sandboxing
    ssh             enters the other machine's namespaces
    sudo            runs its command, since the shell is root's already
    modprobe        does nothing, so on a kernel without nvme-tcp, `oxbow attach` falls back to nbdfuse

docs/install.md needs the packages and systemd; tests/daemon/deb_cluster_test.py follows it.

Of `make run`, only the last command runs: a machine has no network to install packages from, and the build exists already.
"""
import contextlib
import json
import os
import pathlib
import re
import shlex
import shutil
import signal
import subprocess
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import guest  # noqa: E402
import harness  # noqa: E402
from harness import Broken, expect, wait_until  # noqa: E402

ROOT = pathlib.Path(harness.ROOT)
BUILD = os.path.abspath(harness.BUILD)
NODES = {"node-a": "10.0.0.1", "node-b": "10.0.0.2", "node-c": "10.0.0.3"}
ETCD_UNIT = "/lib/systemd/system/etcd.service"
BLOCK_LIMIT_S = 120
BOOT = """
hostname {name}
mkdir -p upper work /dev/oxbow
mount -t overlay -o lowerdir=/etc,upperdir=upper,workdir=work overlay /etc
rm -f /etc/default/oxbowd
for directory in /var/lib /srv /mnt /dev/oxbow; do mount -t tmpfs -o mode=755 tmpfs $directory; done
install -d -o etcd /var/lib/etcd
mkdir -p /etc/modules-load.d
"""


def section(page, heading):
    """The text under a level-two heading; with None, the whole page."""
    text = (ROOT / page).read_text()
    return text.split(f"\n## {heading}\n")[1].split("\n## ")[0] if heading else text


def blocks(text, language):
    found = re.findall(rf"^```{language}\n(.*?)^```$", text, re.M | re.S)
    expect(found, f"the page has no {language} block")
    return found


class Machine:
    """One shell, which keeps its variables and directory from block to block, and ends at the first command that fails."""

    def __init__(self, site, name, namespace):
        self.name, self.namespace, self.directory, self.count = name, namespace, site / name, 0
        self.directory.mkdir()
        environment = {"PATH": f"{site}/bin:{BUILD}/cmd:/usr/sbin:/usr/bin:/sbin:/bin", "MANUAL_SITE": str(site),
                       "HOME": str(self.directory)}
        self.shell = subprocess.Popen(["ip", "netns", "exec", namespace, "unshare", "--mount", "--uts", "bash", "-e", "-o", "pipefail"],
                                      stdin=subprocess.PIPE, cwd=self.directory, env=environment, text=True)
        (self.directory / "shell.pid").write_text(str(self.shell.pid))

    def start(self, commands):
        self.count += 1
        self.block = self.directory / f"block{self.count}"
        self.block.write_text(commands)
        path = shlex.quote(str(self.block))
        print(f"source {path} </dev/null >{path}.out 2>&1; touch {path}.done", file=self.shell.stdin, flush=True)

    def finish(self):
        done = self.block.with_suffix(".done")
        wait_until(lambda: done.exists() or self.shell.poll() is not None, f"end of {self.block}", BLOCK_LIMIT_S, 0.02)
        output = self.block.with_suffix(".out").read_text()
        expect(done.exists(), f"a command failed on {self.name}:\n{self.block.read_text()}\n--- output:\n{output}")
        return output

    def run(self, commands):
        self.start(commands)
        return self.finish()

    def power_off(self):
        """Every process in the machine's network namespace was started by its shell."""
        def is_empty():
            pids = subprocess.run(["ip", "netns", "pids", self.namespace], capture_output=True, text=True, check=True).stdout.split()
            for pid in pids:
                with contextlib.suppress(ProcessLookupError):
                    os.kill(int(pid), signal.SIGKILL)
            return not pids
        # A loop device belongs to no namespace, and would outlive a failed test.
        with contextlib.suppress(OSError):
            for link in pathlib.Path(f"/proc/{self.shell.pid}/root/dev/oxbow").iterdir():
                if (device := os.readlink(link)).startswith("/dev/loop"):
                    subprocess.run(["losetup", "--detach", device], check=False)
        wait_until(is_empty, f"end of the processes of {self.name}", every_s=0.05)
        self.shell.wait()


@contextlib.contextmanager
def machines(*names):
    """{name: Machine}, on a bridge that leads nowhere else."""
    with harness.scratch_dir() as directory, contextlib.ExitStack() as stack:
        site = pathlib.Path(directory)
        (site / "bin").mkdir()
        for program in ("apt", "systemctl", "ssh", "modprobe"):
            (site / "bin" / program).symlink_to(ROOT / "tests/manual/stand_in.py")
        (site / "bin/sudo").symlink_to("/usr/bin/env")
        shutil.copy(ETCD_UNIT, site)
        (site / "oxbowd.service").write_text((ROOT / "dist/oxbowd.service").read_text().replace("@bindir@", f"{BUILD}/cmd"))

        bridge, made = guest.netns("oxmanual"), {}
        stack.enter_context(guest.empty_netns(bridge))
        guest.ip("-n", bridge, "link", "add", "br0", "up", "type", "bridge")
        for name in names:
            namespace = f"{bridge}-{name}"
            stack.enter_context(guest.empty_netns(namespace))
            guest.ip("-n", namespace, "link", "add", "eth0", "type", "veth", "peer", "name", name, "netns", bridge)
            guest.ip("-n", bridge, "link", "set", name, "master", "br0", "up")
            guest.ip("-n", namespace, "addr", "add", f"{NODES[name]}/24", "dev", "eth0")
            for link in ("lo", "eth0"):
                guest.ip("-n", namespace, "link", "set", link, "up")
            made[name] = Machine(site, name, namespace)
            stack.callback(made[name].power_off)
            made[name].run(BOOT.format(name=name))
        yield made


def follow_guide(text, nodes):
    """Each block says in its first line where it runs. Returns the output of the last."""
    for block in blocks(text, "sh"):
        where = re.match(r"# on (every node|node-[abc])\n", block)
        expect(where, f"this block does not say where it runs:\n{block}")
        chosen = list(nodes.values()) if where[1] == "every node" else [nodes[where[1]]]
        for node in chosen:
            node.start(block)
        output = "".join(node.finish() for node in chosen)
        if os.environ.get("MANUAL_SHOW"):
            print(block + output)
    return output


def comparable(output):
    """Without what differs between runs: times, ids, durations, pids, the checkout's path and the width of columns.

    Any node of the demo may be the primary, and on a slow machine one has taken over before a command has to wait for it."""
    output = re.sub(r"node-[123]\b", "node-N", output.replace("Waiting for a node to serve the volume...\n", ""))
    output = re.sub(r"[\d.]+ [KM]iB copied", "N copied", output)  # the size of the manual
    output = re.sub(r"(\d{4}-\d\d-\d\d[ T])?\d\d:\d\d(:\d\d(\.\d+)?)?", "TIME", output)
    output = re.sub(r"TIME ([A-Z]{3,4}|[-+]\d+)\b", "TIME ZONE", output)
    output = re.sub(r"(?<=pid )\d+|(?<=kill -9 )\d+|[\d.]+ [uµm]?s\b", "N", output)
    output = re.sub(r"\d{8}[T-]\d{6}|[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}(\.[0-9a-f]+)?", "ID", output)
    output = re.sub(r"(?<!\S)(file://)?[/.]\S+(?=/var/(node-|backups))", "...", output)
    return [" ".join(line.split()) for line in output.splitlines() if line.strip()]


def matches(shown, output):
    """A line "..." on the page stands for any number of lines."""
    pattern = "".join(r"(.*\n)*" if line == "..." else re.escape(line) + r"\n" for line in comparable(shown))
    return re.fullmatch(pattern, "".join(f"{line}\n" for line in comparable(output)))


def follow_transcripts(text, only=None, **prompts):
    """Runs each "$ " line of the console blocks, and expects the output that the page shows. An "a$ " line runs on the machine `a`.

    A reader takes seconds between commands. Here, a command that only looks at the cluster is repeated until it shows that state."""
    for block in blocks(text, "console"):
        for prompt, command, shown in re.findall(r"^(\w?)\$ (.*)\n((?:(?!\w?\$ ).*\n)*)", block, re.M):
            machine = prompts[prompt] if prompt else only
            only_looks = re.search(r"oxbow (\w+ (list|why|show)|status)\b", command)
            script = f"if {command}; then false; fi" if shown.startswith("oxbow: ") else command  # a refusal has to fail
            outputs = []

            def is_shown():
                outputs.append(machine.run(script))  # noqa: B023
                return matches(shown, outputs[-1])  # noqa: B023
            with contextlib.suppress(Broken):
                wait_until(is_shown, command, 60 if only_looks else 0, 0.2)
            output = outputs[-1] if machine.shell.poll() is None else machine.finish()
            if os.environ.get("MANUAL_SHOW"):
                print(f"$ {command}\n{output}", end="")
            expect(matches(shown, output), f"{command} printed:\n{output}\nThe page shows:\n{shown}")


def try_the_demo(*texts):
    with machines("node-a") as nodes:
        machine = nodes["node-a"]
        log = machine.directory / "make-run.log"
        recipe = subprocess.check_output(["make", "--dry-run", "--no-print-directory", "-C", ROOT, "run"], text=True)
        for folder in ("scripts", "docs"):  # a checkout of its own, so that ./var is new
            shutil.copytree(ROOT / folder, machine.directory / folder)
        (machine.directory / "build").mkdir()
        (machine.directory / "build/release").symlink_to(BUILD)
        machine.run(f"shopt -s expand_aliases\nsh -c {shlex.quote(recipe.splitlines()[-1])} >{log.name} 2>&1 &")
        wait_until(lambda: log.exists() and "scripts/demo write" in log.read_text(), f"welcome in {log}", BLOCK_LIMIT_S, 0.05)
        for text in texts:
            follow_transcripts(text, machine)
        wait_until(lambda: "hint:" not in machine.run("scripts/demo oxbow status"), "a status without a complaint", 60, 0.2)
        expect("test: this channel works" in log.read_text(), "the demo's terminal shows no notification")


def quick_start_sections():
    """Those with commands. The first is what precedes the headings."""
    sections = [text for text in section("docs/quick-start.md", None).split("\n## ") if "```console" in text]
    can_mount = all(map(os.path.exists, ("/dev/fuse", "/dev/loop-control")))
    return [text for text in sections if can_mount or "snapshot mount" not in text]


def the_readme_and_then_the_quick_start_show_what_their_commands_print():
    for page in ("README.md", "docs/quick-start.md"):
        expect(re.search(r"^make run\b", blocks(section(page, None), "sh")[0], re.M), f"{page} does not begin with make run")
    try_the_demo(section("README.md", None), *quick_start_sections())


def the_quick_start_is_true_in_the_opposite_order_too():
    beginning, *others = quick_start_sections()
    try_the_demo(beginning, *reversed(others))


def the_guide_for_one_node_works():
    with machines("node-a") as nodes:
        follow_guide(section("docs/hosts.md", "One node"), nodes)
        expect(nodes["node-a"].run("oxbow -q volume list").split() in (["data"], ["main/data"]), "the volume is missing")


def the_guide_for_your_own_etcd_makes_a_cluster_that_replicates():
    if not all(map(os.path.exists, ("/dev/fuse", "/dev/loop-control"))):
        return "its last step needs FUSE and loop devices"
    with machines(*NODES) as nodes:
        output = follow_guide(section("docs/own-etcd.md", "A cluster of three nodes"), nodes)
        expect(re.search(r"^db .* healthy +3/3", output, re.M), f"db is not healthy:\n{output}")
        # The file that the guide wrote through node-a must be in node-c's replica. The safe defaults would make that wait.
        expect(re.search(r"^Quorum:? +majority", nodes["node-c"].run("oxbow volume show db"), re.M), "db lacks the majority rule")
        nodes["node-a"].run("oxbow volume set db --quorum metastore --min-in-sync 1")
        wait_until(lambda: re.search(r"^Quorum:? +metastore", nodes["node-c"].run("oxbow volume show db"), re.M), "the other rule", 60, 0.1)
        for name in ("node-a", "node-b"):
            nodes[name].run("kill -9 $(cat $HOME/oxbowd.pid)")
        nodes["node-c"].run("oxbow volume move db --to node-c")
        uri = "'nbd+unix:///db?socket=/var/lib/oxbow/nbd.sock'"
        wait_until(lambda: nodes["node-c"].run(f"nbdinfo --size {uri} 2>/dev/null || true"), "export of db on node-c", 60, 0.1)
        nodes["node-c"].run(f"nbdcopy {uri} /srv/db.img")
        read = nodes["node-c"].run("debugfs -R 'cat file' /srv/db.img")
        expect(read.endswith("\nhello\n"), f"node-c does not have the file: {read}")
    return None


def the_pages_for_a_new_cluster_show_what_their_commands_print():
    """One cluster goes through the pages in turn. A folder stands in for the S3 bucket, and the clock starts no run."""
    with machines(*NODES) as nodes:
        a = nodes["node-a"]
        for node in nodes.values():
            node.run("mount -o remount,size=200G /srv\napt install './oxbow_*.deb'")
        join = re.search(r"^oxbow cluster join \S+$", a.run("oxbow cluster init"), re.M)[0]
        for name, node in nodes.items():
            node.run(f"{join if node is not a else ''}\noxbow pool create /srv/pool --name ssd-{name[-1]} --size 100G")
        a.run("oxbow volume create db --size 10G\nqemu-io -f raw -c 'write -P 1 0 64M' 'nbd+unix:///db?socket=/var/lib/oxbow/nbd.sock'")
        bucket = f"file://{a.directory.parent}/backups"
        a.run("mkdir $MANUAL_SITE/backups")
        for page in ("concepts", "cluster", "space", "protocols", "after-installing", "backups", "schedules", "restore", "snapshots",
                     "volumes", "trash", "integrity", "security", "api", "maintenance"):
            text = section(f"docs/{page}.md", None)
            for shown, here in ((" --region eu-central-1 --credentials-file aws.ini", ""), ("s3://acme-backups/oxbow", bucket),
                                ("0 2 * * *", "0 2 29 2 *"), ("@hourly", "@yearly"),
                                ("replica list db", "replica list db | LC_ALL=C sort")):
                text = text.replace(shown, here)
            follow_transcripts(text, a)


def the_guide_for_a_second_site_shows_what_its_commands_print():
    def follow(heading):
        """Without the runs that the clock would start, which would change what the page shows."""
        follow_transcripts(section("docs/second-site.md", heading).replace("*/5 * * * *", "0 0 29 2 *"), a=a, b=b)

    def is_closed(name):
        """Also in the list that a daemon reads after a crash, which follows with a delay."""
        is_open = json.loads(a.run(f"oxbow -o json volume show {name}"))["open_count"]
        return not is_open and not a.run("cat /var/lib/oxbow/attached 2>&- || true")

    def write(name, mib, pattern):
        a.run(f"qemu-io -f raw -c 'write -P {pattern} 0 {mib}M' 'nbd+unix:///{name}?socket=/var/lib/oxbow/nbd.sock'")
        wait_until(lambda: is_closed(name), f"closing of {name}", 60, 0.1)

    with machines("node-a", "node-b") as nodes:
        a, b = nodes.values()
        for node in (a, b):
            node.run(blocks(section("docs/hosts.md", "One node"), "sh")[0].partition("oxbow volume create")[0])
            node.run("oxbow target add offsite $MANUAL_SITE/backups --no-encrypt")
        for name, mib in (("db", 64), ("wal", 16)):
            a.run(f"oxbow volume create {name} --size 10G --replicas 1")
            write(name, mib, 1)
        follow("Keep a cluster ready")
        follow("Rehearse")
        follow("Move, and move back")
        a.run("oxbow schedule run often --wait")
        write("db", 3, 2)
        a.run("kill -9 $(cat $HOME/oxbowd.pid)")
        follow("After a disaster")
        a.run("systemctl restart oxbowd")
        follow("When the old site returns")


def a_failing_command_and_other_output_are_noticed():
    expect(matches("a  10:00:00\n...\nc\n", "a 11:22:33\nb\nb\nc\n") and not matches("a\nc\n", "a\nb\nc\n"), "outputs are not compared")
    for follow, page in ((follow_guide, "```sh\n# on node-a\nfalse | cat\ntrue\n```"),
                         (follow_transcripts, "```console\n$ echo a\nb\n```")):
        with machines("node-a") as nodes:
            try:
                follow(page, nodes if follow is follow_guide else nodes["node-a"])
            except Broken:
                continue
            raise Broken(f"this passed: {page}")


TESTS = (
    a_failing_command_and_other_output_are_noticed,
    the_readme_and_then_the_quick_start_show_what_their_commands_print,
    the_quick_start_is_true_in_the_opposite_order_too,
    the_guide_for_one_node_works,
    the_guide_for_your_own_etcd_makes_a_cluster_that_replicates,
    the_pages_for_a_new_cluster_show_what_their_commands_print,
    the_guide_for_a_second_site_shows_what_its_commands_print,
)

if __name__ == "__main__":
    if os.geteuid() != 0:
        harness.skip("network and mount namespaces need root")
    if "overlay" not in pathlib.Path("/proc/filesystems").read_text() or not os.path.exists(ETCD_UNIT):
        harness.skip("needs overlayfs, and Debian's etcd-server (make deps)")
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
