#!/usr/bin/python3
"""docs/install.md, word for word, with the built packages, on machines with their own kernel and systemd. Then one is lost.

    make debtest

A machine is the guest kernel (tests/guest.py) with a clean Debian and an empty disk, whose id is DISK. It reaches only the others, so
the packages that apt will want are in its cache. Only TOKEN is replaced, by what the page says prints it.
"""
import contextlib
import json
import os
import pathlib
import re
import shlex
import shutil
import socket
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import guest  # noqa: E402
import harness  # noqa: E402
from daemon.deb_test import apt_prepare, clean_root, packages, run  # noqa: E402
from harness import GIB, expect, wait_until  # noqa: E402

SHELL_PORT = 7000
BASE_PACKAGES = ("udev", "e2fsprogs", "iproute2", "ca-certificates", "tzdata")  # as on any installed Debian
FILES = {
    "etc/systemd/system/shell.socket": f"[Socket]\nListenStream={SHELL_PORT}\nAccept=yes\n",
    "etc/systemd/system/shell@.service": "[Service]\nExecStart=-/bin/bash\nStandardInput=socket\nWorkingDirectory=/root\n"
    "KillMode=process\n",
    "etc/systemd/system/network.service": "[Unit]\nBefore=network.target\nWants=network.target\n[Service]\nType=oneshot\n"
    "RemainAfterExit=yes\n"
                                          "ExecStart=ip link set vec0 up\nExecStart=ip address add ${ADDRESS}/24 dev vec0\n",
    "etc/udev/rules.d/70-disk.rules": 'KERNEL=="ubdb", SYMLINK+="disk/by-id/DISK"\n',
    "etc/apt/apt.conf.d/90yes": 'APT::Get::Assume-Yes "true";\nDPkg::Options {"--force-unsafe-io";};\n',
    "etc/fstab": "/dev/ubda / ext4 defaults 0 0\n",
}
# As on an overloaded machine, systemd needs 15 s between its fork and its exec of etcd: it cannot open the unit's input sooner.
SLOW_ETCD_START = r"""
mkfifo /run/slow
mkdir -p /run/systemd/system/oxbow-etcd.service.d
printf '[Service]\nStandardInput=file:/run/slow\n' >/run/systemd/system/oxbow-etcd.service.d/slow.conf
(until [ -e /run/systemd/transient/oxbow-etcd.service ]; do sleep 2; done; sleep 15; exec sleep infinity >/run/slow) &
"""


def image_make(directory):
    root, image = directory / "root", directory / "root.img"
    run("cp", "-a", clean_root(), str(root))
    apt_prepare(str(root))
    apt = ("chroot", str(root), "env", "DEBIAN_FRONTEND=noninteractive", "apt-get", "install", "-y", "-q")
    run(*apt, "--no-install-recommends", *BASE_PACKAGES)
    debs = [shutil.copy(path, root / "root") for path in packages(("oxbow", "oxbow-client"))]
    run(*apt, "--download-only", *(f"/root/{os.path.basename(path)}" for path in debs), "etcd-server", "etcd-client", "smartmontools")
    for name, text in FILES.items():
        (root / name).write_text(text)
    for name in ("etc/hostname", "etc/nvme/hostnqn", "var/lib/dbus/machine-id"):
        (root / name).unlink(missing_ok=True)
    (root / "etc/machine-id").write_text("")
    for unit in ("shell.socket", "network.service"):
        (root / "etc/systemd/system/multi-user.target.wants" / unit).symlink_to(f"../{unit}")
    run("mkfs.ext4", "-q", "-d", str(root), str(image), "2G")
    shutil.rmtree(root)
    return image


class Machine:
    def __init__(self, directory, image, number):
        self.name, self.address, self.number = f"node-{'abcd'[number - 1]}", f"10.0.0.{number}", number
        self.directory, self.process = directory / self.name, None
        self.directory.mkdir()
        run("cp", "--sparse=always", str(image), str(self.directory / "root.img"))
        with open(self.directory / "disk.img", "wb") as disk:
            disk.truncate(12 * GIB)
        run("ip", "tuntap", "add", self.name, "mode", "tap")
        run("ip", "link", "set", self.name, "master", "br0", "up")

    def boot(self):
        cores = sorted(os.sched_getaffinity(0))  # a guest's processes take turns, which is much faster on one core
        command = ["unshare", "--pid", "--fork", "--kill-child", "sh", "-c", '"$@"; exit', "sh", "taskset", "-c",
                   str(cores[self.number % len(cores)]), *guest.KERNEL, "mem=1G",
                   f"uml_dir={self.directory}", f"ubd0={self.directory}/root.img", f"ubd1={self.directory}/disk.img",
                   "root=/dev/ubda", "rw", "con=null", "con0=null,fd:1",
                   f"vec0:transport=tap,ifname={self.name},depth=128,gro=1,mac=02:00:00:00:00:0{self.number}",
                   f"systemd.hostname={self.name}", f"systemd.setenv=ADDRESS={self.address}", "systemd.mask=getty.target"]
        with open(self.directory / "console", "ab") as console:
            self.process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=console, stderr=console)
        wait_until(lambda: self.ask("systemctl is-system-running")[1].strip() in ("running", "degraded"), f"boot of {self.name}", 300, 1)

    def power_off(self):
        if self.process:
            self.process.kill()
            self.process.wait()

    def ask(self, commands):
        """The status and output of a root shell, which stops at the first command that fails. Status None: there was no shell."""
        script = f"DEBIAN_FRONTEND=noninteractive bash -e -o pipefail -c {shlex.quote(commands)} </dev/null >/tmp/out.$$ 2>&1"
        with contextlib.suppress(OSError, ValueError), socket.create_connection((self.address, SHELL_PORT), 5) as shell:
            shell.settimeout(900)
            shell.sendall(f"{script}; echo $?; cat /tmp/out.$$; exit\n".encode())
            status, _, output = shell.makefile(errors="replace").read().partition("\n")
            return int(status), output
        return None, ""

    def run(self, commands):
        status, output = self.ask(commands)
        expect(status == 0, f"on {self.name}, status {status}:\n{commands}\n--- output:\n{output[-3000:]}")
        return output

    def voters(self):
        status, output = self.ask("oxbow -o json cluster status")
        cluster = json.loads(output) if status == 0 else {}
        is_steady = cluster.get("managed", {}).get("is_settled") and all(m["answers"] for m in cluster["members"])
        return {m["node"] for m in cluster["managed"]["members"] if m["role"] == "voter"} if is_steady else None


def together(machines, task):
    with ThreadPoolExecutor() as pool:
        return list(pool.map(task, machines))


def follow_page(first, others, token=None):
    """Without a first node, the others join with `token`. Returns what the last block printed."""
    output = ""
    for block in re.findall(r"^```sh\n(.*?)^```$", pathlib.Path(harness.ROOT, "docs/install.md").read_text(), re.M | re.S):
        where = {"# on every node": [*first, *others], "# on node-a": first, "# on the other nodes": others}[block.split("\n")[0]]
        commands = block.replace("join TOKEN", f"join {token}")
        output = "".join(together(where, lambda machine: machine.run(commands)))  # noqa: B023
        print(f"{block}{'' if 'apt install' in block else output}", flush=True)
        if printed := re.search(r"^oxbow cluster join (\S+)$", output, re.M):
            token = printed[1]
    return output


def through_a_loss(a, b, c, d, directory):
    together((a, b, c), Machine.boot)
    a.run(SLOW_ETCD_START)
    output = follow_page([a], [b, c])
    expect(a.run("systemctl show -P StandardInput oxbow-etcd").strip() == "file", "the start of etcd was not delayed")
    expect("https://10.0.0.1:4422/#login=" in output, f"there is no link to the console:\n{output}")
    expect(a.run("findmnt -n -o SOURCE /mnt").startswith("/dev/nvme"), "the volume is not mounted over NVMe/TCP")
    wait_until(lambda: b.voters() == {"node-a", "node-b", "node-c"}, "three voters", 120, 1)
    shipped = a.run("dpkg-query -W -f '${Conffiles}' oxbow")
    expect(a.run("md5sum /etc/default/oxbowd").split()[0] in shipped, "/etc/default/oxbowd was edited")

    etcd_pid = "systemctl show -p MainPID -p ActiveState oxbow-etcd"
    before = c.run(etcd_pid)
    c.run("systemctl restart oxbowd; oxbow ready --in-sync --wait 120")
    expect("=active" in before and c.run(etcd_pid) == before, f"a restart of oxbowd touched etcd: {before}")

    checksum = a.run("head -c 4M /dev/urandom >/mnt/file; sync; sha256sum /mnt/file")
    (directory / "ca.pem").write_text(a.run("cat /var/lib/oxbow/etcd/ca.pem"))
    (directory / "token").write_text(a.run("oxbow -q token create operator --role admin"))

    def remotely(machine, *words):
        return subprocess.run([harness.OXBOW, "-s", f"https://{machine.address}:4422", "--ca-file", directory / "ca.pem", "--token-file",
                               directory / "token", *words], capture_output=True, text=True, check=False)
    expect(remotely(a, "volume", "list").returncode == 0, "the token does not work where it was made")
    a.power_off()
    wait_until(lambda: re.search(r"^db .* degraded +2/3 +node-[bc]", remotely(b, "volume", "list").stdout, re.M), "a fail-over", 180, 1)
    print(remotely(b, "status").stdout, flush=True)
    done = remotely(b, "node", "forget", "node-a", "--yes")
    expect(done.returncode == 0, f"node-a cannot be forgotten: {done.stderr}")

    d.boot()
    follow_page([], [d], remotely(c, "-q", "cluster", "join-token").stdout.strip())
    wait_until(lambda: all(m.voters() == {"node-b", "node-c", "node-d"} for m in (b, c, d)), "three voters again", 180, 1)
    wait_until(lambda: "3/3" in remotely(d, "volume", "list").stdout, "three replicas", 300, 2)
    wait_until(lambda: remotely(d, "status", "--check").returncode == 0, "a healthy cluster", 60, 2)
    print(d.run("oxbow cluster status; oxbow volume list"), flush=True)
    d.run("oxbow attach db --exclusive; mount /dev/oxbow/db /mnt")
    expect(d.run("sha256sum /mnt/file") == checksum, "the file differs")

    # A voter's power cut: nothing but oxbowd is enabled, and it starts etcd.
    c.power_off()
    c.boot()
    wait_until(lambda: all(m.voters() == {"node-b", "node-c", "node-d"} for m in (b, c, d)), "three voters after a reboot", 180, 1)


def the_install_page_makes_a_cluster_that_outlives_its_first_node():
    run("ip", "link", "add", "br0", "up", "type", "bridge")
    run("ip", "address", "add", "10.0.0.254/24", "dev", "br0")
    with harness.scratch_dir() as scratch, contextlib.ExitStack() as stack:
        directory = pathlib.Path(scratch)
        machines = [Machine(directory, pathlib.Path(os.environ["OXBOW_ROOT_IMAGE"]), number) for number in range(1, 5)]
        for machine in machines:
            stack.callback(machine.power_off)
        try:
            through_a_loss(*machines, directory)
        except harness.Broken:
            for machine in machines:
                (machine.directory / "journal").write_text(machine.ask("journalctl --no-pager -u 'oxbow*'")[1])
            raise


if __name__ == "__main__":
    guest.needed(("debootstrap", "mkfs.ext4"))
    if "OXBOW_ROOT_IMAGE" in os.environ:
        sys.exit(harness.run_tests([the_install_page_makes_a_cluster_that_outlives_its_first_node], sys.argv[1:]))
    # The image needs this machine's network, and the test a network of its own.
    with harness.scratch_dir() as place:
        environment = {**os.environ, "OXBOW_ROOT_IMAGE": str(image_make(pathlib.Path(place)))}
        result = subprocess.run(["unshare", "--net", sys.executable, *sys.argv], env=environment, check=False)
    sys.exit(result.returncode)
