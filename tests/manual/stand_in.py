#!/usr/bin/python3
"""Stand-ins for apt, systemctl, ssh and modprobe on the machines of manual_test.py, which links this file under those names.

$MANUAL_SITE is a directory with the unit files, and with one directory for each machine, named after it.
"""
import contextlib
import os
import pathlib
import re
import select
import shlex
import signal
import socket
import subprocess
import sys

SITE = pathlib.Path(os.environ["MANUAL_SITE"])
MACHINE = SITE / socket.gethostname()
START_LIMIT_S = 90

# Debian starts a package's service when it installs the package.
PACKAGES = {"./oxbow_*.deb": "oxbowd", "./oxbow-client_*.deb": None, "etcd-server": "etcd"}


def stop(service: str) -> None:
    with contextlib.suppress(FileNotFoundError, ProcessLookupError):
        process = os.pidfd_open(int((MACHINE / f"{service}.pid").read_text()))
        signal.pidfd_send_signal(process, signal.SIGTERM)
        select.select([process], [], [])


def start(service: str) -> None:
    """Runs the real unit's command with its environment and user, and waits for READY=1 as Type=notify does. No sandboxing is applied."""
    text = (SITE / f"{service}.service").read_text().replace("%p", service).replace("%H", MACHINE.name)
    settings = re.findall(r"^(\w+)=(.*)$", text, re.M)
    unit = dict(settings)
    assignments = [value for key, value in settings if key == "Environment"]
    with contextlib.suppress(FileNotFoundError):
        assignments += shlex.split(pathlib.Path(unit["EnvironmentFile"].lstrip("-")).read_text(), comments=True)
    environment = dict(assignment.split("=", 1) for assignment in assignments)
    command = re.sub(r"\$(\w+)", lambda name: environment.get(name[1], ""), unit["ExecStart"]).split()
    if "StateDirectory" in unit:
        os.makedirs(f"/var/lib/{unit['StateDirectory']}", exist_ok=True)

    log = MACHINE / f"{service}.log"
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as notify, log.open("ab") as output:
        address = f"/var/lib/{service}.notify"
        pathlib.Path(address).unlink(missing_ok=True)
        notify.bind(address)
        os.chmod(address, 0o666)
        process = subprocess.Popen(command, env={**environment, "NOTIFY_SOCKET": address}, user=unit.get("User"), cwd="/",
                                   stdin=subprocess.DEVNULL, stdout=output, stderr=output, start_new_session=True)
        (MACHINE / f"{service}.pid").write_text(str(process.pid))
        ended = os.pidfd_open(process.pid)
        while notify in select.select([notify, ended], [], [], START_LIMIT_S)[0]:
            if b"READY=1" in notify.recv(4096):
                return
    sys.exit(f"{service} did not become ready:\n" + "\n".join(log.read_text().splitlines()[-5:]))


def main() -> None:
    match [os.path.basename(sys.argv[0]), *sys.argv[1:]]:
        case ["apt", "install", *packages]:
            for service in filter(None, [PACKAGES[package] for package in packages]):
                start(service)
        case ["systemctl", "restart", service]:
            stop(service)
            start(service)
        case ["ssh", host, *command]:
            os.execvp("nsenter", ["nsenter", "--target", (SITE / host / "shell.pid").read_text(), "--net", "--mount", "--uts",
                                  "sh", "-c", " ".join(command)])
        case ["modprobe", "nvme-tcp"]:
            pass
        case other:
            sys.exit(f"no stand-in for: {shlex.join(other)}")


if __name__ == "__main__":
    main()
