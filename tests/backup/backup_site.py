"""What the tests of backups share: a daemon with a target, disks whose content is known, and reading a backup back without a daemon."""
import contextlib
import datetime
import hashlib
import os
import pathlib
import random
import subprocess
import time

import harness
from harness import GIB, KIB, MIB, expect, wait_until

PASSPHRASE = "correct horse \u00e4 battery"


@contextlib.contextmanager
def site(*options, pool_bytes=GIB, program=harness.OXBOWD):
    """One daemon with a pool. `node.folder` is a place for a target."""
    with harness.scratch_dir() as directory, harness.running_daemon(os.path.join(directory, "node"), *options, program=program) as node:
        node.api.call("POST", "/v1/pools", {"name": "p", "path": os.path.join(directory, "pool"), "size_bytes": pool_bytes})
        node.folder = os.path.join(directory, "backups")
        yield node


def file_with(node, name, content):
    path = pathlib.Path(node.directory, name)
    path.write_bytes(content.encode() if isinstance(content, str) else content)
    return str(path)


def refused(node, wanted, *words, status=1):
    said = node.text(*words, status=status)
    expect(wanted in said, f"oxbow {' '.join(words)} does not say '{wanted}': {said}")
    return said


class Disk:
    """A volume, and what it must contain."""

    def __init__(self, node, name="db", size_bytes=16 * MIB, **more):
        self.node, self.name, self.content, self.rng = node, name, bytearray(size_bytes), random.Random(name)
        self.id = node.api.call("POST", "/v1/volumes", {"name": name, "size_bytes": size_bytes, **more})["id"]

    @contextlib.contextmanager
    def client(self):
        client = self.node.nbd_client(self.name)
        yield client
        client.flush()
        client.shutdown()
        self.node.api.close_wait("volume", self.name)

    def write(self, *ranges):
        """Bytes that do not compress, at each (offset, length)."""
        with self.client() as client:
            for offset, length in ranges:
                for at in range(offset, offset + length, 4 * MIB):
                    data = self.rng.randbytes(min(4 * MIB, offset + length - at))
                    client.pwrite(data, at)
                    self.content[at:at + len(data)] = data
        return self

    def fill(self):
        return self.write((0, len(self.content)))

    def scatter(self, count):
        return self.write(*((self.rng.randrange(len(self.content) // (4 * KIB)) * 4 * KIB, 4 * KIB) for _ in range(count)))

    def trim(self, offset, length):
        with self.client() as client:
            client.trim(length, offset)
        self.content[offset:offset + length] = bytes(length)

    def grow(self, more_bytes):
        self.content += bytes(more_bytes)
        self.node.api.volume_grow(self.name, len(self.content))

    def digest(self):
        return hashlib.sha256(self.content).hexdigest()

    def back_up(self, name, *more, asked=None):
        """The job's result."""
        return (asked or self.node).oxbow("backup", "create", self.name, name, "--wait", *more)["result"]

    def snapshots(self):
        return [s["name"] for s in self.node.api.snapshots(self.name)]


def point_followed(disk, node, standby="db"):
    """Changes the disk, and returns the time of a point with that change once the standby has it."""
    disk.scatter(3)
    written = time.time()
    with disk.client() as client:  # so that a point follows, even if one was taken just now
        client.pwrite(bytes(disk.content[:4 * KIB]), 0)

    def look():
        point = node.api.volume(standby)["restore"]["standby"]["point"]
        return point and datetime.datetime.fromisoformat(point).timestamp() > written and point
    return wait_until(look, "the standby's next point", 90)


def exported(node, reference, url, *flags):
    """The digest of a backup, read without a daemon."""
    path = os.path.join(node.directory, "exported")
    done = subprocess.run([harness.OXBOW, "-s", "/nonexistent", "backup", "export", reference, path, "--from", url, *flags],
                          capture_output=True, text=True, stdin=subprocess.DEVNULL, timeout=300, check=False)
    expect(done.returncode == 0, f"export of {reference}: {done.stderr}")
    with open(path, "rb") as image:
        digest = hashlib.file_digest(image, "sha256").hexdigest()
    os.unlink(path)
    return digest


def expect_backups(node, digests, url, *flags):
    for reference, digest in digests.items():
        expect(exported(node, reference, url, *flags) == digest, f"backup {reference} differs from the volume as it was")


def listed(node, *more):
    return {b["reference"]: b["state"] for b in node.oxbow("backup", "list", *more)["backups"]}


def job_of(node, job_id):
    return node.api.call("GET", f"/v1/jobs/{job_id}")


def job_when(node, job_id, condition, what, limit_s=90):
    def look():
        with contextlib.suppress(harness.Refused):  # a daemon that has just started
            job = job_of(node, job_id)
            expect(condition(job) or not job["ended"], f"the job ended before {what}: {job}")
            return job if condition(job) else None
        return None
    return wait_until(look, what, limit_s, 0.02)


def job_end(node, job_id):
    return job_when(node, job_id, lambda job: job["ended"], "its end")


def packs(folder):
    """{path: size}"""
    found = {}
    for path in pathlib.Path(folder).glob("volumes/*/packs/[!.]*"):
        with contextlib.suppress(FileNotFoundError):
            found[path] = path.stat().st_size
    return found


