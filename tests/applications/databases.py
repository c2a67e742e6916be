"""PostgreSQL and SQLite, each with a client that commits numbered rows and remembers the last one that was acknowledged."""
import contextlib
import glob
import os
import pathlib
import shutil
import signal
import subprocess
import threading

from applications.rig import PATIENCE_S
from harness import expect, run, wait_until

POSTGRES_BIN = max(glob.glob("/usr/lib/postgresql/*/bin"), default="/usr/lib/postgresql/15/bin")
SCHEMA = """create table paid(n integer primary key, account integer, note text); create index by_account on paid(account);
            create table total(amount bigint); insert into total values (0);"""


class Database:
    """A subclass has `shell`, a command that reads SQL. The `name` is in every row, so that a disk can tell a commit."""

    def __init__(self, name):
        self.name, self.acknowledged, self.sent = name, 0, 0
        self.client, self.is_wanted, self.error = None, False, ""

    def sql(self, text):
        return run(*self.shell, input=text, timeout=PATIENCE_S)

    def note(self, n):
        """From part of a sector to several, and short enough that PostgreSQL does not compress it."""
        return (f"{self.name} {n}." * 200)[: 40 + n * 7919 % 1800] + "."

    def load(self):
        with subprocess.Popen(self.shell, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, bufsize=0) as shell:
            while self.is_wanted:
                n = self.sent = self.sent + 1
                with contextlib.suppress(BrokenPipeError):
                    shell.stdin.write(f"begin; insert into paid values ({n}, {n * 31 % 97}, '{self.note(n)}'); "
                                      f"update total set amount = amount + {n}; commit; select {n};\n".encode())
                if (answer := shell.stdout.readline().decode()) != f"{n}\n":
                    self.error = answer or "its client has ended"
                    return
                self.acknowledged = n

    def load_start(self):
        self.is_wanted, self.error, self.client = True, "", threading.Thread(target=self.load, daemon=True)
        self.client.start()

    def load_stop(self):
        self.is_wanted = False
        if self.client:
            self.client.join(PATIENCE_S)
            expect(not self.client.is_alive(), f"a commit of {self.name} has not ended within {PATIENCE_S} s")

    def load_check(self):
        expect(not self.error, f"a commit of {self.name} failed: {self.error}")

    def rows_check(self):
        total, *rows = self.sql("select amount from total; select n, note from paid order by n;").splitlines()
        count = len(rows)
        expect(count >= self.acknowledged, f"lost commits: {self.name} has {count} of {self.acknowledged} acknowledged rows")
        expect(count <= self.sent and rows == [f"{n}|{self.note(n)}" for n in range(1, count + 1)], f"wrong rows in {self.name}")
        expect(int(total) == count * (count + 1) // 2, f"part of a transaction in {self.name}: {count} rows, and a total of {total}")
        self.sent, self.error = count, ""

    def start(self):
        pass

    def stop(self):
        pass

    def kill(self):
        pass


class Sqlite(Database):
    def __init__(self, folder, journal_mode):
        super().__init__(f"sqlite-{journal_mode}")
        self.journal_mode = journal_mode
        self.shell = ["sqlite3", "-batch", "-bail", "-init", "/dev/null", "-cmd", "pragma synchronous = extra", f"{folder}/{self.name}"]

    def create(self):
        self.sql(f"pragma journal_mode = {self.journal_mode}; {SCHEMA}")

    def structure_check(self):
        verdict = self.sql("pragma integrity_check;")
        expect(verdict == "ok", f"integrity_check of {self.name}: {verdict}")


class Postgres(Database):
    """With data checksums, and a small log, so that checkpoints and reused log files come within seconds."""

    ADDRESS = ("--host=127.0.0.1", "--port=5432", "--username=postgres")  # in the test's own network namespace
    SETTINGS = ("--listen_addresses=127.0.0.1", "--unix_socket_directories=", "--shared_buffers=16MB", "--min_wal_size=2MB",
                "--max_wal_size=4MB", "--restart_after_crash=off", "--recovery_init_sync_method=syncfs")
    AS_ITS_USER = {"user": "postgres", "group": "postgres", "cwd": "/", "env": {}}

    def __init__(self, folder, log):
        super().__init__("postgresql")
        self.data, self.log, self.server = f"{folder}/postgresql", log, None
        self.shell = [f"{POSTGRES_BIN}/psql", *self.ADDRESS, "-XAtq", "--set=ON_ERROR_STOP=1", "postgres"]

    def create(self, *options):
        os.mkdir(self.data)
        shutil.chown(self.data, "postgres")
        run(f"{POSTGRES_BIN}/initdb", "--data-checksums", "--no-sync", "--auth=trust", "--wal-segsize=1", *options, self.data,
            **self.AS_ITS_USER)
        self.start()
        self.sql(f"create extension amcheck; {SCHEMA}")

    def start(self):
        def is_ready():
            expect(self.server.poll() is None, f"PostgreSQL does not start: {pathlib.Path(self.log).read_text()[-600:]}")
            return pid_file.exists() and pid_file.read_text().split()[-1:] == ["ready"]
        pid_file = pathlib.Path(self.data, "postmaster.pid")
        pid_file.unlink(missing_ok=True)
        with open(self.log, "ab") as log:
            self.server = subprocess.Popen([f"{POSTGRES_BIN}/postgres", "-D", self.data, *self.SETTINGS], stdout=log, stderr=log,
                                           **self.AS_ITS_USER)
        wait_until(is_ready, "start of PostgreSQL", PATIENCE_S, every_s=0.02)

    def stop(self):
        self.server.send_signal(signal.SIGINT)
        expect(self.server.wait(PATIENCE_S) == 0, f"PostgreSQL ended with status {self.server.returncode}: see {self.log}")

    def kill(self):
        if self.server:
            self.server.send_signal(signal.SIGQUIT)
            self.server.wait(PATIENCE_S)

    def structure_check(self):
        run(f"{POSTGRES_BIN}/pg_amcheck", *self.ADDRESS, "--heapallindexed", "--parent-check", "postgres", timeout=PATIENCE_S)
