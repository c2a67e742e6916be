#!/usr/bin/python3
"""Pools whose disks move, are doubled, are swapped or fail, as the API shows them.

    tests/api/pools_test.py [NAME ...]      tests whose name contains one of these
"""
import os
import subprocess
import sys
import time

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import harness  # noqa: E402
from api.api_test import condition_of, is_answering, make_pool  # noqa: E402
from api.http_test import refused_status  # noqa: E402
from harness import GIB, MIB, Refused, expect, new_id  # noqa: E402


# ---- pools that move ---------------------------------------------------------------------------------------------------------

def a_moved_disk_is_found_where_scan_allows_and_its_new_place_is_remembered():
    with harness.scratch_dir() as directory:
        os.mkdir(f"{directory}/disks")
        with harness.running_daemon(directory, "--scan", f"{directory}/disks") as daemon:
            make_pool(daemon, f"{directory}/old", "p")
            daemon.kill()
            os.rename(f"{directory}/old", f"{directory}/disks/new")
            daemon.start()
            expect(daemon.api.call("GET", "/v1/pools/p")["path"] == f"{directory}/disks/new", "not found")
            daemon.kill()
            daemon.arguments = []
            daemon.start()


def two_disks_of_one_uuid_are_refused_and_one_may_be_chosen():
    with harness.scratch_dir() as directory:
        os.mkdir(f"{directory}/disks")
        with harness.running_daemon(directory, "--scan", f"{directory}/disks") as daemon:
            make_pool(daemon, f"{directory}/old", "p")
            subprocess.run(["cp", "--sparse=always", f"{directory}/old", f"{directory}/disks/a"], check=True)
            error = refusal_error(daemon, f"{directory}/disks/a")
            expect(error == "EXISTS", f"the copy of an open pool: {error}")
            daemon.kill()
            os.rename(f"{directory}/old", f"{directory}/disks/b")
            daemon.process = daemon.spawn()
            harness.wait_until(lambda: is_answering(daemon) and condition_of(daemon, "p") == "DuplicateUuid", "the condition")
            daemon.api.call("POST", "/v1/pools/import", {"path": f"{directory}/disks/b"})
            daemon.wait_ready()


def refusal_error(daemon, path):
    try:
        daemon.api.call("POST", "/v1/pools/import", {"path": path})
    except Refused as no:
        return no.error
    return None


def a_disk_that_holds_another_pool_now_is_not_opened_for_the_first():
    with harness.scratch_dir() as directory, harness.running_daemon(directory) as daemon:
        make_pool(daemon, f"{directory}/one", "one")
        make_pool(daemon, f"{directory}/two", "two")
        daemon.api.call("POST", "/v1/pools/two/export")
        daemon.kill()
        os.rename(f"{directory}/two", f"{directory}/one")
        daemon.process = daemon.spawn()
        harness.wait_until(lambda: is_answering(daemon) and condition_of(daemon, "one") == "WrongDisk", "the condition")
        expect(refused_status(daemon, "GET", "/v1/volumes/v", None) == 503, "its volumes are not ready, rather than unknown")
        daemon.api.call("POST", "/v1/pools/one/export")
        daemon.api.call("POST", "/v1/pools/import", {"path": f"{directory}/one"})
        expect([p["name"] for p in daemon.api.pools()] == ["two"], "the disk is pool two")


def a_list_of_pools_that_cannot_be_read_is_kept_and_said():
    with harness.scratch_dir() as directory, harness.running_daemon(directory) as daemon:
        make_pool(daemon, f"{directory}/one", "one")
        daemon.kill()
        listing = f"{daemon.data_dir}/pools.json"
        with open(listing, "w", encoding="utf-8") as file:
            file.write("{ nonsense")
        daemon.process = daemon.spawn()
        harness.wait_until(lambda: is_answering(daemon), "answers")
        reasons = not_ready(daemon)
        harness.wait_until(lambda: "KnownPoolsUnreadable" in not_ready(daemon), f"the reason, instead of {reasons}")
        expect(refused_status(daemon, "POST", "/v1/pools/import", {"path": f"{directory}/one"}) == 503, "import")
        with open(listing, encoding="utf-8") as file:
            expect(file.read() == "{ nonsense", "it was written over")
        daemon.kill()
        os.unlink(listing)
        daemon.start()
        daemon.api.call("POST", "/v1/pools/import", {"path": f"{directory}/one"})


def not_ready(daemon):
    try:
        daemon.api.call("GET", "/v1/ready")
    except Refused as no:
        return [reason["reason"] for reason in no.body["reasons"]]
    return []


# ---- a disk that fails -------------------------------------------------------------------------------------------------------

def failing_call(daemon):
    """A change on a pool whose disk fails: true once the pool has, too."""
    try:
        daemon.api.volume_create(new_id(), MIB)
    except Refused as no:
        return no.status == 503
    return False


def a_pool_that_failed_is_closed_and_comes_back_by_itself_though_a_client_was_connected():
    if os.geteuid() != 0:
        return "needs root, to mount a small file system"
    with harness.scratch_dir() as directory, harness.small_file_system(directory, "96M") as small, \
            harness.loop_device(f"{small}/disk", GIB) as disk, \
            harness.running_daemon(directory, "--init-pool", f"{disk},{GIB}") as daemon:
        daemon.api.volume_create("v", 64 * MIB)
        client = daemon.nbd_client("v")
        client.pwrite(b"x" * 4096, 0)
        harness.fill(small)
        harness.wait_until(lambda: failing_call(daemon), "failure of the pool")
        harness.wait_until(lambda: condition_of(daemon, "default") == "DeviceFailed", "the condition")
        first = daemon.api.call("GET", "/v1/pools/default")["attempts"]
        time.sleep(2.5)  # what is looked at is how little happens in a while
        attempts = daemon.api.call("GET", "/v1/pools/default")["attempts"] - first
        expect(attempts <= 3, f"{attempts} attempts in 2.5 s: a hot loop")
        os.unlink(f"{small}/ballast")
        daemon.wait_ready(limit_s=20)
        again = daemon.nbd_client("v")
        expect(again.pread(4096, 0) == b"x" * 4096, "what was acknowledged before is there")
        again.shutdown()
        daemon.pool_check()
    return None


TESTS = [
    a_moved_disk_is_found_where_scan_allows_and_its_new_place_is_remembered,
    two_disks_of_one_uuid_are_refused_and_one_may_be_chosen,
    a_disk_that_holds_another_pool_now_is_not_opened_for_the_first,
    a_list_of_pools_that_cannot_be_read_is_kept_and_said,
    a_pool_that_failed_is_closed_and_comes_back_by_itself_though_a_client_was_connected,
]

if __name__ == "__main__":
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
