"""The three nodes of `make run`: where each keeps its files, and how to ask them about the demo volume."""
import http.client
import json
import os
import socket
import subprocess
from typing import Any, Optional

ROOT = os.path.dirname(os.path.dirname(os.path.realpath(__file__)))
PROGRAMS = os.path.join(os.path.abspath(os.environ.get("OXBOW_BUILD") or os.path.join(ROOT, "build/release")), "cmd")
OXBOW, OXBOWD = os.path.join(PROGRAMS, "oxbow"), os.path.join(PROGRAMS, "oxbowd")
VAR = os.path.join(ROOT, os.environ.get("OXBOW_VAR") or "var")
POOL_SIZE = "2G"  # a pool reserves about a fiftieth of its file at once
VOLUME_SIZE = "1G"
FAIL_OVER_S = 3
REPLACE_AFTER_S = 5
SOCKET_PATH_MAX = 107  # sockaddr_un
VOLUME_ID_FILE = os.path.join(VAR, "demo-volume")
CONTROL_SOCKET = os.path.join(VAR, "demo.sock")

Json = dict[str, Any]


class Problem(Exception):
    """A message for the user. The command fails."""


def short(path: str) -> str:
    return min(path, os.path.relpath(path), key=len)


def socket_path(path: str) -> str:
    """Absolute if that fits, because the daemon shows it in URIs."""
    for form in (path, os.path.relpath(path)):
        if len(os.fsencode(form)) <= SOCKET_PATH_MAX:
            return form
    raise Problem(f"{path} is too long for a socket (the limit is {SOCKET_PATH_MAX} bytes).\n"
                  "Run this command from a directory closer to it, or set OXBOW_VAR to a shorter path.")


class Node:
    def __init__(self, number: int) -> None:
        self.number = number
        self.name = f"node-{number}"
        self.directory = VAR if number == 1 else os.path.join(VAR, self.name)
        self.first_pool = "default" if number == 1 else f"pool-{number}"
        self.first_disk = os.path.join(self.directory, "pool")
        self.log = os.path.join(self.directory, "oxbowd.log")
        self.api_socket = os.path.join(self.directory, "oxbow.sock")
        self.nbd_socket = os.path.join(self.directory, "nbd.sock")

    def get(self, path: str) -> Optional[Json]:
        """The API's answer, or None if the node is down or frozen, or answers with an error."""
        connection = http.client.HTTPConnection("localhost")
        connection.sock = socket.socket(socket.AF_UNIX)
        try:
            connection.sock.settimeout(2)
            connection.sock.connect(socket_path(self.api_socket))
            connection.request("GET", path)
            response = connection.getresponse()
            return json.load(response) if response.status == 200 else None
        except (OSError, ValueError, http.client.HTTPException):
            return None
        finally:
            connection.close()

    def volumes(self) -> list[Json]:
        return (self.get("/v1/volumes") or {}).get("volumes", [])

    def demo_volume(self) -> Optional[Json]:
        """Found by its id, so that the demo never writes to a volume of the user's that has the same name."""
        try:
            with open(VOLUME_ID_FILE, encoding="ascii", errors="replace") as file:
                volume_id = file.read().strip()
        except FileNotFoundError:
            return None
        return next((volume for volume in self.volumes() if volume["id"] == volume_id and volume.get("mirror")), None)


NODES = {node.name: node for node in map(Node, (1, 2, 3))}


def known_volume() -> Optional[Json]:
    """The demo volume as the first node that answers sees it."""
    for node in NODES.values():
        if volume := node.demo_volume():
            return volume
    return None


def served_volume() -> Optional[tuple[Node, Json]]:
    """The demo volume's primary, with the volume as that node sees it. None while no node serves it."""
    for node in NODES.values():
        volume = node.demo_volume()
        if volume and volume["mirror"]["is_here"] and volume["mirror"]["serves"]:
            return node, volume
    return None


def oxbow(node: Node, *words: str) -> str:
    done = subprocess.run([OXBOW, "-q", "-s", socket_path(node.api_socket), *words], stdin=subprocess.DEVNULL, capture_output=True,
                          errors="replace", check=False)
    if done.returncode != 0:
        raise Problem(f"`oxbow {' '.join(words[:2])}` failed on {node.name}:\n{done.stderr.strip()}")
    return done.stdout


def volume_state(name: str) -> str:
    """The health that Oxbow itself reports, asked on the primary if there is one."""
    served = served_volume()
    volume = served[1] if served else known_volume()
    if not volume:
        return f"No running node reports volume {name}."
    counts = f"{volume['status']['in_sync']} of {volume['status']['wanted']} replicas in sync"
    return f"{volume['name']} is {volume['health']} ({counts}, primary {volume['mirror']['home']})."


def console_link(running: list[Node]) -> str:
    """On a node that `kill primary` spares, if there is one."""
    served = served_volume()
    link = oxbow(max(running, key=lambda node: (not served or node is not served[0], node.number)), "ui").strip()
    with open(OXBOWD, "rb") as program:
        has_console = b"This oxbowd was built without the web console" not in program.read()
    return link if has_console else f"{link}\n  But this build lacks the console. That page says why. Correct it, and repeat `make run`."


def printable(text: str) -> str:
    return "".join(c if c.isprintable() or c in "\n\t" else c.encode("unicode_escape").decode() for c in text)
