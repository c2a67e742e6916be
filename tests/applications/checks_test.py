#!/usr/bin/python3
"""Each check of `make applications` fails when its fault is planted, and its disks and machines do what they claim.

    tests/applications/checks_test.py [NAME ...]
"""
import os
import sys

sys.dont_write_bytecode = True
sys.path[0] = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
import clusters  # noqa: E402
import harness  # noqa: E402
import namespaces  # noqa: E402
from applications import rig  # noqa: E402
from applications.client import MKFS, TOOLS, VOLUME_BYTES, Client  # noqa: E402
from applications.device import Device  # noqa: E402
from harness import MIB, expect, failing, run  # noqa: E402
from tearing_disk import BLOCK_BYTES, SECTORS, Disk  # noqa: E402


def a_power_cut_tears_only_what_is_not_durable():
    with harness.scratch_dir() as directory:
        disk = Disk(f"{directory}/disk", MIB)
        with open(disk.path, "r+b", buffering=0) as file:
            file.write(b"f" * 3 * BLOCK_BYTES)
            os.fsync(file.fileno())
            os.pwrite(file.fileno(), b"c" * 2 * BLOCK_BYTES, BLOCK_BYTES)
            os.pwritev(file.fileno(), [b"u" * BLOCK_BYTES], BLOCK_BYTES, os.RWF_DSYNC)
            expect(disk.power_cut() == 1, "not one block was torn")
            disk.power_on()
            flushed, forced, cached = (os.pread(file.fileno(), BLOCK_BYTES, n * BLOCK_BYTES) for n in range(3))
        disk.remove()
        expect((flushed, forced) == (b"f" * BLOCK_BYTES, b"u" * BLOCK_BYTES), "a durable write was lost")
        expect({cached[sector] for sector in SECTORS} == {b"f" * 512, b"c" * 512}, "the cached block is no mix of whole sectors")


def a_machine_finds_its_dev_shm_full_missing_or_empty():
    boot = namespaces.Boot()
    for state, script in (("kept", "echo >/dev/shm/a"), ("full", "test -d /dev/shm && ! echo >/dev/shm/a"),
                          ("missing", "! test -e /dev/shm"), ("kept", "test -e /dev/shm/a"), ("empty", "! test -e /dev/shm/a")):
        boot.shm_set(state)
        run(*boot.wrapper(), "sh", "-c", script)


def replace_block(node, old, new):
    with open(node.disk.image, "r+b") as file:
        os.pwrite(file.fileno(), new, file.read().index(old))


def replicas_with_equal_checksums_differ_and_a_swallowed_error_counts():
    right, wrong = clusters.twin_blocks()
    with rig.cluster(2, 4 * MIB) as (_, nodes):
        volume_id = nodes[0].api.volume(rig.VOLUME)["id"]
        with nodes[0].connected(rig.VOLUME) as handle:
            handle.pwrite(right, MIB)
        rig.replicas_check(nodes)
        replace_block(nodes[1], right, wrong)
        with failing("the replicas differ"):
            rig.stored_check(nodes, volume_id)

        for node, block in zip(nodes, (right, wrong)):
            replace_block(node, block, b"rot")
        clusters.start_all(nodes)
        device = Device(nodes[0], rig.VOLUME)
        run("sh", "-c", f"! cat {device.path} >/dev/null")
        with failing("I/O error"):
            device.remove()


def a_damaged_file_system_is_caught():
    for file_system, checker, damage in (("ext4", "e2fsck", ("debugfs", "-w", "-R", "set_inode_field <2> links_count 9")),
                                         ("xfs", "xfs_repair", ("xfs_db", "-x", "-c", "path /", "-c", "write core.nlinkv2 9"))):
        with rig.cluster(1, VOLUME_BYTES) as (directory, nodes):
            client = Client(directory, file_system)
            client.attach(nodes[0])
            run(*MKFS[file_system], client.device.path)
            run(*damage, client.device.path)
            os.fsync(client.device.fd)
            client.detach()
            with failing(checker):
                client.start_and_check(nodes[0])
            client.crash()


def lost_commits_wrong_rows_and_wrong_indexes_are_caught():
    with harness.scratch_dir() as directory:
        client = Client(directory, None)
        run("mount", "-t", "tmpfs", "databases", client.folder)
        postgres, sqlite, _ = client.databases
        for database in client.databases:
            database.create()
        client.load_start()
        client.wait_commits(5)
        for database in client.databases:
            database.load_stop()
        for database in (postgres, sqlite):
            database.rows_check()
            for words, damage in (("part of a transaction", "update total set amount = 1;"),
                                  ("wrong rows", "update paid set note = 'x' where n = 2;"),
                                  ("lost commits", f"delete from paid where n = {database.acknowledged};")):
                database.sql(damage)
                with failing(words):
                    database.rows_check()

        sqlite.sql("pragma writable_schema = on; update sqlite_schema set sql = replace(sql, '(account)', '(note)');")
        with failing("missing from index"):
            sqlite.structure_check()
        postgres.sql("update pg_index set indkey = '1' where indexrelid = 'by_account'::regclass;")
        with failing("lacks matching index tuple"):
            postgres.structure_check()

        postgres.stop()
        client.databases = [postgres]
        client.load_start()
        with failing("a commit of postgresql failed"):
            client.wait_commits(1)
        client.unmount()


if __name__ == "__main__":
    rig.isolate(*TOOLS)
    sys.exit(harness.run_tests([a_power_cut_tears_only_what_is_not_durable, a_machine_finds_its_dev_shm_full_missing_or_empty,
                                replicas_with_equal_checksums_differ_and_a_swallowed_error_counts, a_damaged_file_system_is_caught,
                                lost_commits_wrong_rows_and_wrong_indexes_are_caught], sys.argv[1:]))
