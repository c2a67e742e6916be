"""PostgreSQL's own benchmark on a volume: ext4 on a loop device over nbdfuse. Needs root, and a network namespace of its own."""
import contextlib
import os
import pathlib
import re
import tempfile
from collections.abc import Iterator

from applications.databases import POSTGRES_BIN, Postgres
from attach.filesystem_test import disk_of, mounted
from harness import run

SCALE = 8  # 120 MiB


class Database(Postgres):
    def __init__(self, folder: str, log: str, port: int) -> None:
        self.ADDRESS = ("--host=127.0.0.1", f"--port={port}", "--username=postgres")
        self.SETTINGS = (*Postgres.SETTINGS, f"--port={port}", "--min_wal_size=64MB", "--max_wal_size=64MB", "--autovacuum=off")
        super().__init__(folder, log)

    def bench(self, clients: int, seconds: int) -> dict[str, float]:
        for file in filter(pathlib.Path.is_file, pathlib.Path(self.data).rglob("*")):
            with contextlib.suppress(FileNotFoundError):
                file.read_bytes()  # a machine may drop cached pages that were not used for a while, and not equally for all systems
        with tempfile.TemporaryDirectory() as logs:
            said = run(f"{POSTGRES_BIN}/pgbench", *self.ADDRESS, "--no-vacuum", f"--client={clients}", f"--time={seconds}", "--log",
                       "postgres", cwd=logs)
            latencies_us = sorted(int(line.split()[2]) for log in pathlib.Path(logs).iterdir() for line in log.read_text().splitlines())
        self.sql("checkpoint;")  # so that the next run does not pay for this one
        return {"iops": float(re.findall(r"tps = ([\d.]+)", said)[0]), "p99_us": latencies_us[len(latencies_us) * 99 // 100]}


@contextlib.contextmanager
def running(uri: str, directory: str, port: int) -> Iterator[Database]:
    os.chmod(directory, 0o711)
    with disk_of(uri, directory, "--connections=1") as device:  # not every server offers more, and a loop device uses one at a time
        run("mkfs.ext4", "-q", "-F", "-N", "8192", "-E", "nodiscard,lazy_itable_init=0", device)
        with mounted(device, directory, "ext4") as folder:
            database = Database(folder, f"{directory}/postgresql.log", port)
            try:
                database.create()
                run(f"{POSTGRES_BIN}/pgbench", *database.ADDRESS, "--initialize", f"--scale={SCALE}", "postgres")
                run("sync", "--file-system", folder)
                yield database
            finally:
                database.kill()
