"""What encryption costs: an encrypted and a plain volume, each in a daemon and a pool on disk of its own, in turn."""
import contextlib
import statistics

import frontend_rows
import harness
import measure
from frontend_rows import Row

GOAL = 0.85
ROUNDS = 7
ROWS = (Row("4 KiB random read, depth 32", "randread", 4096, 32), Row("4 KiB random write, depth 32", "randwrite", 4096, 32),
        Row("128 KiB sequential read, depth 8", "read", 131072, 8), Row("128 KiB sequential write, depth 8", "write", 131072, 8))


def text(quick, table):
    size, rounds, runs = frontend_rows.Size(quick, ROUNDS), 1 if quick else ROUNDS, {row: [] for row in ROWS}
    with harness.bench_dir() as directory, contextlib.ExitStack() as stack:
        with open(f"{directory}/key", "w", encoding="ascii") as key:
            key.write(bytes(range(32)).hex())
        options = ("--master-key-file", key.name)
        servers = [frontend_rows.Served(name, directory, None, size, options=options) for name in ("plain", "encrypted")]
        for server in servers:
            daemon = stack.enter_context(harness.running(server.daemon))
            daemon.api.call("POST", "/v1/volumes", {"name": "vol", "size_bytes": size.volume_bytes,
                                                    "encrypted": server.name == "encrypted"})
            measure.fio(daemon.uri("vol"), "write", "1M", 4, 0, size.volume_bytes)
        for number in range(rounds):
            for row in ROWS:  # each goes first in every other round
                runs[row].append({})
                for server in servers[::1 if number % 2 else -1]:
                    runs[row][-1][server.name] = server.run(row, 1)
                    measure.flush(server.daemon.uri("vol"))  # or the next run pays for these writes

    lines = []
    for row, pairs in runs.items():
        key, unit = ("mib_s", "MiB/s") if row.is_sequential else ("iops", "IOPS")
        ratios = [pair["encrypted"][key] / pair["plain"][key] for pair in pairs]
        rates = [f"{statistics.median(pair[server.name][key] for pair in pairs):,.0f}" for server in servers]
        cpu_us = [f"{statistics.median(pair[server.name]['server_us'] for pair in pairs):.1f}" for server in servers]
        lines.append([f"{row.title}, {unit}", *rates,
                      f"{statistics.median(ratios):.2f}x", f"{min(ratios):.2f} to {max(ratios):.2f}", " to ".join(cpu_us)])
    return f"""## Encryption

A local volume of {size.volume_bytes // harness.MIB} MiB in a pool file on disk, under `oxbow-bench` over NVMe/TCP.
Each ratio is the median of {rounds} pairs of 1 s runs. The goal is {GOAL}x.

{table(["", "plain", "encrypted", "ratio", "range", "daemon's CPU µs a request"], lines)}

Most of the added CPU time is OpenSSL's AES-XTS. It runs on the thread that serves the volume,
so large requests lose most, and the CPU's AES instructions set the limit.
"""
