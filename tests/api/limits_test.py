#!/usr/bin/python3
"""How much a volume may be asked for a second, with the real daemon: kept, shared, and changed live.

Only how long something takes at least is asserted: a slow machine makes it longer.
"""
import os
import sys
import threading
import time

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
import harness  # noqa: E402
from harness import MIB, expect  # noqa: E402


def seconds_for(daemon, export, count, clients=1):
    """That so many clients together take for so many reads."""
    def read(client):
        for _ in range(count // clients):
            client.pread(4096, 0)
        client.shutdown()
    threads = [threading.Thread(target=read, args=(daemon.nbd_client(export),)) for _ in range(clients)]
    begin = time.monotonic()
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    return time.monotonic() - begin


def limits_are_kept_over_kills_and_hold_for_all_clients_together():
    with harness.scratch_dir() as directory, harness.running_daemon(directory) as daemon:
        clusters.pools_make(daemon, 64 * MIB, ("one", "two"))
        daemon.oxbow("volume", "create", "plain", "--size", "8M", "--pool", "one", "--iops", "100", "--burst", "0")
        daemon.oxbow("volume", "create", "mirrored", "--size", "8M", "--copies", "one,two")
        daemon.oxbow("volume", "limit", "mirrored", "--read-iops", "100", "--write-bandwidth", "8M", "--burst", "0")
        for _ in range(2):
            for name in ("plain", "mirrored"):
                took_s = seconds_for(daemon, name, 100, clients=4)
                expect(took_s > 0.9, f"{name}: 100 reads at 100 a second took {took_s:.2f} s")
            daemon.restart()
        listed = {v["name"]: v["limits"] for v in daemon.oxbow("volume", "list")["volumes"]}
        expect(listed["plain"]["iops"] == 100 and listed["mirrored"]["write_bytes_per_s"] == 8 * MIB, f"{listed}")


def a_limit_that_is_taken_away_lets_those_who_wait_pass():
    with harness.scratch_dir() as directory, harness.running_daemon(directory) as daemon:
        clusters.pools_make(daemon, 64 * MIB, ("one", "two"))
        daemon.api.call("POST", "/v1/volumes", {"name": "v", "size_bytes": MIB, "pool": "one", "iops": 10, "burst_ms": 0})
        done = []
        reader = threading.Thread(target=lambda: done.append(seconds_for(daemon, "v", 2000)))  # 200 s
        reader.start()
        harness.wait_until(lambda: any(e["held"]["ops"] > 3 for e in daemon.api.call("GET", "/v1/stats")["exports"]), "waiting")
        daemon.oxbow("volume", "limit", "v", "--none")
        reader.join(60)
        expect(done, "requests wait for a limit that is gone")
        metrics = daemon.api.call("GET", "/metrics")
        expect('oxbow_volume_held_total{volume="one/v"}' in metrics["text"], "what was held is not in the metrics")


TESTS = [
    limits_are_kept_over_kills_and_hold_for_all_clients_together,
    a_limit_that_is_taken_away_lets_those_who_wait_pass,
]

if __name__ == "__main__":
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
