#!/usr/bin/python3
"""The program of a host in libvirt_test.py. It runs in the guest kernel, which has NVMe/TCP and ublk, and serves a Machine over XML-RPC.

    hypervisor.py NAME ADDRESS

Oxbow and libvirt use their default paths, on a disk that outlasts a power loss. QEMU runs as libvirt-qemu, as on Debian.
"""
import os
import pathlib
import shutil
import socket
import subprocess
import sys
import uuid

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import harness  # noqa: E402
from cluster import rolling_machine  # noqa: E402

SETUP = """
ip address flush dev vec0
ip address add "$1/24" dev vec0
mkdir -p /dev/pts /dev/shm /run/lock
mount -t devpts pts /dev/pts
mount -t tmpfs shm /dev/shm
ln -s /proc/self/fd/0 /dev/stdin
mount -t ext4 /dev/ubda /var/lib
mkdir -p /var/lib/node/data /var/lib/cache /run/out/log
ln -sfn node/data /var/lib/oxbow
mount --bind /var/lib/cache /var/cache
mount --bind /run/out/log /var/log
mount --bind /run/out/etc /etc
mount --make-rshared /
chmod 666 /dev/null /dev/zero /dev/random /dev/urandom /dev/ptmx
"""


def etc_make(folder: str, name: str) -> None:
    """The few files that the host needs, since it cannot write to this machine's /etc."""
    etc = pathlib.Path(folder)
    (etc / "libvirt/hooks/qemu.d").mkdir(parents=True)
    shutil.copy("/etc/ld.so.cache", etc)
    (etc / "passwd").write_text("root:x:0:0::/tmp:/bin/sh\nlibvirt-qemu:x:64055:64055::/var/lib/libvirt:/bin/false\n")
    (etc / "group").write_text("root:x:0:\nlibvirt-qemu:x:64055:\n")
    (etc / "hosts").write_text(f"127.0.0.1 localhost {name}\n")
    (etc / "machine-id").write_text(f"{uuid.uuid4().hex}\n")
    (etc / "libvirt/libvirtd.conf").write_text('listen_tls = 0\nlisten_tcp = 1\nauth_tcp = "none"\nauth_unix_rw = "none"\n'
                                               f'auth_unix_ro = "none"\nhost_uuid = "{uuid.uuid4()}"\nkeepalive_interval = -1\n')
    (etc / "libvirt/qemu.conf").write_text('stdio_handler = "file"\nkeepalive_interval = -1\n')
    hook = etc / "libvirt/hooks/qemu.d/oxbow"
    hook.write_text(pathlib.Path(harness.ROOT, "dist/libvirt-hook").read_text().replace("@bindir@", "/run/out/tree"))
    hook.chmod(0o755)


class Hypervisor(rolling_machine.Machine):
    def __init__(self, name: str, address: str) -> None:
        super().__init__(name, address, "/var/lib/node", "/run/out/oxbowd.log", "")
        self.host_options.clear()
        self.libvirtd = self.libvirtd_start()

    @staticmethod
    def libvirtd_start() -> subprocess.Popen[bytes]:
        with open("/run/out/libvirtd.log", "ab") as log:
            return subprocess.Popen(["libvirtd", "--listen"], stdout=log, stderr=log)

    def libvirtd_restart(self) -> None:
        self.libvirtd.terminate()
        self.libvirtd.wait()
        self.libvirtd = self.libvirtd_start()

    @staticmethod
    def shell(script: str, *arguments: str) -> tuple[int, str]:
        done = subprocess.run(["sh", "-c", script, "sh", *arguments], stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                              stderr=subprocess.STDOUT, text=True, errors="replace", timeout=300, check=False)
        return done.returncode, done.stdout

    def kill(self) -> None:
        self.daemon.kill()


def main(name: str, address: str) -> None:
    socket.sethostname(name)
    subprocess.run(["sh", "-ec", SETUP, "sh", address], check=True)
    os.environ["PATH"] = f"/run/out/tree:{os.environ['PATH']}"
    agent = rolling_machine.Agent()
    agent.machines[name] = Hypervisor(name, address)
    agent.serve_forever()


if __name__ == "__main__":
    main(*sys.argv[1:])
