"""What runs on the volume: a file system with the databases, on one of the nodes."""
import contextlib
import os

from applications import rig
from applications.databases import POSTGRES_BIN, Postgres, Sqlite
from applications.device import Device
from harness import MIB, run, wait_until
from tearing_disk import FILE_SYSTEM_ID

TOOLS = ("losetup", "mkfs.ext4", "mkfs.xfs", "sqlite3", f"{POSTGRES_BIN}/postgres")
VOLUME_BYTES = 304 * MIB  # mkfs.xfs wants 300
MKFS = {"ext4": ("mkfs.ext4", "-q", "-b", "4096", "-N", "4096", "-E", "nodiscard,lazy_itable_init=0", "-U", str(FILE_SYSTEM_ID)),
        "xfs": ("mkfs.xfs", "-q", "-K", "-m", f"uuid={FILE_SYSTEM_ID}")}
MOUNT = {"ext4": ("mount", "-t", "ext4"), "xfs": ("mount", "-t", "xfs", "-o", "nouuid")}
LABEL = {"ext4": ("tune2fs", "-L"), "xfs": ("xfs_admin", "-L")}
FSCK = {"ext4": ("e2fsck", "-f", "-n"), "xfs": ("xfs_repair", "-n")}


class Client:
    def __init__(self, directory, file_system):
        self.file_system, self.folder = file_system, f"{directory}/mounted"
        self.node = self.device = None  # while it runs
        self.is_mounted = False
        self.databases = [Postgres(self.folder, f"{directory}/postgresql.log"), Sqlite(self.folder, "wal"), Sqlite(self.folder, "delete")]
        os.chmod(directory, 0o711)
        os.mkdir(self.folder)

    def attach(self, node):
        self.node, self.device = node, Device(node, rig.VOLUME)

    def detach(self):
        device, self.device, self.node = self.device, None, None
        device.remove()

    def mount(self):
        run(*MOUNT[self.file_system], self.device.path, self.folder)
        self.is_mounted = True

    def unmount(self):
        run("umount", self.folder)
        self.is_mounted = False

    def label_set(self, label):
        run(*LABEL[self.file_system], label, self.device.path)
        os.fsync(self.device.fd)

    def install(self, node):
        self.attach(node)
        run(*MKFS[self.file_system], self.device.path)
        self.mount()
        for database in self.databases:
            database.create()
        run("sync", "--file-system", self.folder)

    def start_and_check(self, node):
        """With empty caches, so all that is checked comes from the volume."""
        self.attach(node)
        self.mount()  # replays the journal
        self.unmount()
        run(*FSCK[self.file_system], self.device.path)
        self.mount()
        for database in self.databases:
            database.start()
            database.rows_check()
            database.structure_check()

    def load_start(self):
        for database in self.databases:
            database.load_start()

    def wait_commits(self, count):
        for database, goal in [(database, database.acknowledged + count) for database in self.databases]:
            wait_until(lambda: database.error or database.acknowledged >= goal, f"commits of {database.name}", rig.PATIENCE_S)
            database.load_check()

    def databases_stop(self):
        for database in self.databases:
            database.load_stop()
            database.load_check()
            database.stop()

    def stop(self):
        self.databases_stop()
        self.unmount()
        self.detach()

    def crash(self):
        """Its machine has lost power."""
        self.device.disconnect()
        for database in self.databases:
            database.kill()
            database.load_stop()
        if self.is_mounted:
            self.unmount()
        self.detach()


@contextlib.contextmanager
def installed(file_system, replicas, **more):
    """Yields the nodes, and a client that runs on the first. The keywords are those of rig.cluster."""
    with rig.cluster(replicas, VOLUME_BYTES, fail_over_s=3, **more) as (directory, nodes):
        client = Client(directory, file_system)
        try:
            client.install(nodes[0])
            yield nodes, client
        finally:
            if client.device:
                client.crash()
