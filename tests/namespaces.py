"""Namespaces for a whole test, and for each machine in it. Needs root."""
import os
import pathlib
import subprocess
import sys
import tempfile
import uuid

import harness

INSIDE = "OXBOW_ISOLATED"
SHM_LOSSES = ("empty", "full", "missing")
SHM_SETUPS = {
    "kept": 'mount --bind "$0/shm" /dev/shm',
    "empty": 'mount --bind "$0/shm" /dev/shm',
    "full": "mount -t tmpfs -o size=4k full /dev/shm && echo >/dev/shm/ballast",
    "missing": 'mount -t tmpfs dev "$0/dev" && cp -a /dev/null /dev/urandom /dev/loop* "$0/dev" && mount --bind "$0/dev" /dev',
}


def isolate():
    """Runs this program again in network, mount, IPC and PID namespaces of its own, so that nothing outlives it."""
    if os.environ.get(INSIDE):
        return
    unshare = ["unshare", "--net", "--mount", "--ipc", "--pid", "--fork", "--kill-child", "--mount-proc"]
    if (probe := subprocess.run([*unshare, "true"], capture_output=True, text=True, check=False)).returncode:
        harness.skip(f"no namespaces: {probe.stderr.strip()}")
    os.makedirs("/run/netns", exist_ok=True)
    # The shell reaps detached processes. Shared mounts let an unmount reach every machine's namespace.
    init = 'mount --make-rshared / && mount -t tmpfs netns /run/netns && mount -t tmpfs shm /dev/shm && ip link set lo up && "$@"; exit $?'
    os.execvpe("unshare", [*unshare, "sh", "-c", init, "init", sys.executable, *sys.argv], {**os.environ, INSIDE: "1"})


class Boot:
    """What a machine has until it loses power: a boot id and a /dev/shm."""

    def __init__(self):
        assert os.environ.get(INSIDE)
        self.folder, self.shm = pathlib.Path(tempfile.mkdtemp(dir="/dev/shm")), "kept"
        for name in ("shm", "dev"):
            (self.folder / name).mkdir()
        (self.folder / "boot_id").write_text(f"{uuid.uuid4()}\n")

    def shm_set(self, state):
        """How programs find it from now on. "full" and "missing" only hide its files, so "kept" later brings back outdated ones."""
        self.shm = state
        if state == "empty":
            for file in (self.folder / "shm").iterdir():
                file.unlink()

    def wrapper(self):
        """The words before a command that runs on this machine."""
        script = f'mount --bind "$0/boot_id" /proc/sys/kernel/random/boot_id && {SHM_SETUPS[self.shm]} && exec "$@"'
        return ["unshare", "--mount", "--propagation", "slave", "sh", "-c", script, str(self.folder)]
