"""Backups and restores of one daemon, beside restic on the same image and S3 server."""
import concurrent.futures
import contextlib
import functools
import hashlib
import os
import pathlib
import random
import re
import shutil
import statistics
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from typing import Any

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import harness
import measure
from backup import s3_server
from harness import GIB, KIB, MIB, expect

PLACE = "/dev/shm"
PASSPHRASE = "benchmark"
BLOCK = 4 * KIB
CHANGED_ONE_IN = 1000
LISTED_VOLUMES = 20
CLIENT_SECONDS = 2

Figures = dict[str, float]
Table = Callable[[list[str], list[list[str]]], str]


def image_write(path: str, size_bytes: int) -> None:
    """Alternate MiBs of random bytes and of text. Each MiB of text has an alphabet of its own, so nothing can be deduplicated."""
    rng = random.Random(size_bytes)
    words = ["".join(rng.choices("etaoinshrdlucmfwypvbgkqjxz", range(26, 0, -1), k=rng.randint(2, 10))) for _ in range(2000)]
    prose = " ".join(rng.choices(words, [1 / rank for rank in range(1, len(words) + 1)], k=MIB // 3)).encode()[:MIB]
    with open(path, "wb") as image:
        for number in range(size_bytes // MIB):
            image.write(prose.translate(bytes(rng.sample(range(128), 128)) * 2) if number % 2 else rng.randbytes(MIB))


def digest_of(source: str) -> str:
    """Of a file or an NBD URI."""
    with subprocess.Popen(["nbdcopy", source, "-"] if source.startswith("nbd") else ["cat", source], stdout=subprocess.PIPE) as reader:
        assert reader.stdout
        digest = hashlib.blake2b()
        while data := reader.stdout.read(MIB):
            digest.update(data)
    expect(reader.returncode == 0, f"{source} cannot be read")
    return digest.hexdigest()


class Site:
    """A daemon and restic, with one S3 server."""

    def __init__(self, directory: str, node: Any, s3: Any) -> None:
        self.directory, self.node, self.s3 = directory, node, s3
        self.passphrase_file = os.path.join(directory, "passphrase")
        pathlib.Path(self.passphrase_file).write_text(PASSPHRASE, encoding="ascii")

    def volume_make(self, name: str, size_bytes: int) -> str:
        """Returns the path of an image with the same content."""
        path = os.path.join(self.directory, name + ".raw")
        image_write(path, size_bytes)
        self.node.oxbow("volume", "create", name, "--size", str(size_bytes))
        subprocess.run(["nbdcopy", "--flush", path, self.node.uri(name)], check=True)
        return path

    @contextlib.contextmanager
    def bucket(self) -> Iterator[str]:
        url = self.s3.bucket()
        yield url
        for key in self.s3.keys(url):
            self.s3.delete(url, key)

    @contextlib.contextmanager
    def target(self, flags: list[str] | None = None) -> Iterator[str]:
        """A new, encrypted target, which is the only one."""
        with self.bucket() as url:
            self.node.oxbow("target", "add", "t", url, *(flags or self.s3.flags), "--passphrase-file", self.passphrase_file)
            yield url
            self.jobs_wait()
            self.node.oxbow("target", "remove", "t", "--yes")

    def jobs_wait(self) -> None:
        harness.wait_until(lambda: all(job.get("ended") for job in self.node.api.call("GET", "/v1/jobs")["jobs"]),
                           "the end of all jobs", 120, 0.02)

    def stored_bytes(self, url: str) -> int:
        return int(sum(self.s3.keys(url).values()))

    def oxbow(self, *words: str) -> tuple[float, float]:
        """Seconds, and the daemon's peak resident MiB."""
        process = pathlib.Path(f"/proc/{self.node.process.pid}")
        (process / "clear_refs").write_text("5")
        began = time.monotonic()
        self.node.oxbow(*words)
        seconds = time.monotonic() - began
        return seconds, int(re.findall(r"VmHWM:\s*(\d+)", (process / "status").read_text())[0]) / 1024

    def restic(self, url: str, *words: str) -> tuple[float, float]:
        variables = {"PATH": os.environ["PATH"], "HOME": self.directory, "TMPDIR": self.directory, "RESTIC_PASSWORD": PASSPHRASE,
                     "AWS_ACCESS_KEY_ID": s3_server.ACCESS_KEY, "AWS_SECRET_ACCESS_KEY": s3_server.SECRET_KEY}
        began = time.monotonic()
        with subprocess.Popen(["restic", "--quiet", "--repo", f"s3:{self.s3.endpoint}/{url.removeprefix('s3://')}", *words], env=variables,
                              stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL) as process:
            _, status, usage = os.wait4(process.pid, 0)
        expect(status == 0, f"restic {' '.join(words)} failed")
        return time.monotonic() - began, usage.ru_maxrss / 1024

    def scatter(self, volume: str, image: str, count: int) -> None:
        """The same random blocks, to the volume and to its image."""
        client = self.node.nbd_client(volume)
        with open(image, "r+b") as file:
            for block in random.sample(range(client.get_size() // BLOCK), count):
                data = random.randbytes(BLOCK)
                client.pwrite(data, block * BLOCK)
                os.pwrite(file.fileno(), data, block * BLOCK)
        client.flush()
        client.shutdown()

    def volume_delete(self, name: str) -> None:
        self.node.api.close_wait("volume", name)
        self.node.oxbow("volume", "delete", name, "--yes")
        self.jobs_wait()

    def first_read_seconds(self, reference: str, image: str) -> float:
        """From the command of an instant restore to a block of the volume's end, which the background fetch reaches last."""
        offset = os.path.getsize(image) - BLOCK
        began = time.monotonic()
        self.node.oxbow("backup", "restore", reference, "instant", "--instant")
        client = self.node.nbd_client("instant")
        data = client.pread(BLOCK, offset)
        seconds = time.monotonic() - began
        client.shutdown()
        with open(image, "rb") as file:
            expect(data == os.pread(file.fileno(), BLOCK, offset), "the instant restore has other bytes than the image")
        self.jobs_wait()
        self.volume_delete("instant")
        return seconds


def transfer_round(site: Site, images: dict[str, str], is_checked: bool) -> Figures:
    """Full backup, restore and incremental backup of the large volume, by each program in turn."""
    large, size_bytes = images["large"], os.path.getsize(images["large"])
    folder = os.path.join(site.directory, "restored")
    found: Figures = {}
    with site.target() as url, site.bucket() as peer_url:
        site.restic(peer_url, "init")
        found["backup_s"], found["backup_mib"] = site.oxbow("backup", "create", "large", "full", "--wait")
        found["restic_backup_s"], found["restic_backup_mib"] = site.restic(peer_url, "backup", large)
        found["stored"], found["restic_stored"] = site.stored_bytes(url), site.stored_bytes(peer_url)

        wanted = is_checked and digest_of(large)
        found["restore_s"], found["restore_mib"] = site.oxbow("backup", "restore", "large@full", "restored", "--wait")
        expect(not wanted or digest_of(site.node.uri("restored")) == wanted, "the restored volume differs from the image")
        site.volume_delete("restored")
        found["restic_restore_s"], found["restic_restore_mib"] = site.restic(peer_url, "restore", "latest", "--target", folder)
        expect(os.path.getsize(folder + large) == size_bytes, "restic restored another size")
        shutil.rmtree(folder)

        site.scatter("large", large, size_bytes // BLOCK // CHANGED_ONE_IN)
        found["changed_s"], _ = site.oxbow("backup", "create", "large", "changed", "--wait")
        found["restic_changed_s"], _ = site.restic(peer_url, "backup", large)
        found["sent"] = site.stored_bytes(url) - found["stored"]
        found["restic_sent"] = site.stored_bytes(peer_url) - found["restic_stored"]

        site.node.oxbow("backup", "create", "small", "full", "--wait")
        for volume, image in images.items():
            site.scatter(volume, image, os.path.getsize(images["small"]) // BLOCK // CHANGED_ONE_IN)
            site.jobs_wait()
            found[volume + "_s"], _ = site.oxbow("backup", "create", volume, "same", "--wait")
        for volume, image in images.items():
            found[volume + "_instant_s"] = site.first_read_seconds(volume + "@same", image)
    return found


def requests_per_gib(site: Site) -> float:
    """Of a backup of 1 GiB that does not compress. Some of them are fixed costs, so a larger backup takes fewer."""
    site.node.oxbow("volume", "create", "dense", "--size", "1G")
    measure.fio(site.node.uri("dense"), "write", "1M", 4, 0, GIB)
    with s3_server.FaultyProxy(site.s3) as proxy, site.target(proxy.flags) as url:
        before = len(proxy.requests)
        site.node.oxbow("backup", "create", "dense", "full", "--wait")
        return (len(proxy.requests) - before) * GIB / site.stored_bytes(url)


def listing_seconds(site: Site, count: int) -> float:
    """By a daemon that has just started, so that it has nothing cached and must derive the key."""
    def backups_make(number: int) -> None:
        site.node.oxbow("volume", "create", f"v{number}", "--size", "1M")
        for backup in range(count // LISTED_VOLUMES):
            site.node.oxbow("backup", "create", f"v{number}", f"b{backup}", "--wait")

    with site.target():
        with concurrent.futures.ThreadPoolExecutor(LISTED_VOLUMES) as callers:
            list(callers.map(backups_make, range(LISTED_VOLUMES)))
        site.jobs_wait()
        site.node.stop()
        site.node.start()
        began = time.monotonic()
        listed = site.node.oxbow("backup", "list", "--target", "t")["backups"]
        seconds = time.monotonic() - began
    expect(len(listed) == count, f"{len(listed)} backups are listed, not {count}")
    return seconds


def latency_round(site: Site, size_bytes: int, seconds: float) -> Figures:
    client = functools.partial(measure.fio, site.node.uri("large"), "randrw", "4k", 8, f"{seconds * 1000:.0f}ms", size_bytes,
                               ("--rwmixread=70",))
    with site.target():
        alone = client()["p99_us"]
        job = site.node.oxbow("backup", "create", "large", "full")
        beside = client()["p99_us"]
        expect(not site.node.api.call("GET", f"/v1/jobs/{job['id']}")["ended"], "the backup ended before the client did")
    return {"alone_us": alone, "beside_us": beside}


def server_demote(s3: Any) -> None:
    """A real S3 server takes none of the node's processor time. New threads inherit the priority."""
    for process in s3.processes:
        for thread in os.listdir(f"/proc/{process.pid}/task"):
            with contextlib.suppress(ProcessLookupError):
                os.setpriority(os.PRIO_PROCESS, int(thread), 19)


def text(short: bool, rounds: int, table: Table) -> str:
    expect(shutil.which("restic"), "restic is missing: scripts/deps bench")
    small_mib, listed = (20, 100) if short else (80, 1000)
    large_mib = 10 * small_mib
    with (harness.bench_dir(PLACE) as directory, s3_server.s3_running(place=PLACE) as s3,
          harness.running_daemon(os.path.join(directory, "node")) as node):
        node.oxbow("pool", "create", os.path.join(directory, "pool"), "--name", "p", "--size", str(4 * large_mib * MIB + GIB))
        site = Site(directory, node, s3)
        images = {"small": site.volume_make("small", small_mib * MIB), "large": site.volume_make("large", large_mib * MIB)}
        m = measure.medians([transfer_round(site, images, number == 0) for number in range(rounds)])
        requests = requests_per_gib(site)
        listing_s = listing_seconds(site, listed)
        server_demote(s3)
        runs = [latency_round(site, large_mib * MIB, min(CLIENT_SECONDS, m["backup_s"] / 2)) for _ in range(rounds)]
        alone_us, beside_us = (statistics.median(run[key] for run in runs) for key in ("alone_us", "beside_us"))
        server = "MinIO" if s3.kind == "minio" else "Ceph's RADOS Gateway"

    def speed(key: str) -> list[str]:
        ours, theirs = m[key], m["restic_" + key]
        return [f"{large_mib / ours:.0f}", f"{large_mib / theirs:.0f} ({theirs / ours:.2f}x)", "2x"]

    def both(key: str, scale: float, digits: int) -> list[str]:
        return [f"{m[prefix + key] * scale:.{digits}f}" for prefix in ("", "restic_")]

    percent, sizes = 100 / (large_mib * MIB), f"{small_mib:,} and {large_mib:,} MiB"
    lines = [
        ["full backup, MiB/s", *speed("backup_s")],
        ["full restore, MiB/s", *speed("restore_s")],
        ["peak memory of the backup, MiB", *both("backup_mib", 1, 0), "256"],
        ["peak memory of the restore, MiB", *both("restore_mib", 1, 0), "256"],
        ["stored by the full backup, % of the volume", *both("stored", percent, 1), ""],
        ["sent after random 4 KiB writes to 0.1 %, % of the volume", *both("sent", percent, 2), "2"],
        ["that backup, s", *both("changed_s", 1, 2), ""],
        [f"backup of {small_mib * MIB // BLOCK // CHANGED_ONE_IN} changed blocks, of {sizes}, s",
         f"{m['small_s']:.2f}, {m['large_s']:.2f}", "", "equal"],
        ["requests for each GiB sent, in a backup of 1 GiB", f"{requests:.0f}", "", "40"],
        [f"listing {listed:,} backups of {LISTED_VOLUMES} volumes, s", f"{listing_s:.2f}", "", "1"],
        [f"instant restore to the first read, of {sizes}, s", f"{m['small_instant_s']:.2f}, {m['large_instant_s']:.2f}", "", "2"],
        ["a client's p99 without and during a backup, µs", f"{alone_us:.0f}, {beside_us:.0f} ({beside_us / alone_us:.2f}x)", "", "2x"],
    ]
    version = subprocess.run(["restic", "version"], capture_output=True, text=True, check=True).stdout.split()[1]
    return f"""## Backups

A local volume of {large_mib:,} MiB, half random bytes and half text, and restic {version} with its defaults
on a file with the same content. Both compress and encrypt. The pool, the file and the data of {server} are on tmpfs,
and the server shares the processors and speaks plain HTTP.

{table(["", "Oxbow", "restic", "goal"], lines)}

Times are those of the commands. Oxbow's memory is the whole daemon's. The listing is the first of a restarted daemon;
it and the requests are measured once. The client is fio over NBD, 4 KiB mixed 70/30 at depth 8;
for that row the S3 server runs at the lowest priority.
"""
