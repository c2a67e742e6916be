#!/usr/bin/python3
"""Volumes as block devices of a real Linux, in a guest (tests/guest.py): by ublk, NVMe over TCP, knbd and nbdfuse, and a loop device beside them.

One file that runs twice, as the tests do that need a guest: outside it boots one and makes the table, inside it measures.
"""
import json
import os
import pathlib
import statistics
import subprocess
import sys
import time

sys.dont_write_bytecode = True
HERE = os.path.dirname(os.path.abspath(__file__))
sys.path[:0] = [HERE, os.path.dirname(HERE)]
from attach import attach_kernel_test  # noqa: E402
import guest  # noqa: E402
import harness  # noqa: E402
import measure  # noqa: E402
from attach.attach_kernel_test import VOLUME_BYTES  # noqa: E402

ROWS = (("4 KiB random read, depth 1", "randread", "4k", 1, ()), ("4 KiB random read, depth 32", "randread", "4k", 32, ()),
        ("4 KiB random write, depth 1", "randwrite", "4k", 1, ()), ("4 KiB random write, depth 32", "randwrite", "4k", 32, ()),
        ("4 KiB commit", "randwrite", "4k", 1, ("--fdatasync=1",)),
        ("128 KiB sequential read, depth 8", "read", "128k", 8, ()), ("128 KiB sequential write, depth 8", "write", "128k", 8, ()),
        ("1 MiB sequential read, depth 4", "read", "1m", 4, ()), ("1 MiB sequential write, depth 4", "write", "1m", 4, ()))
WAYS = {"ublk": "ublk", "nvme": "NVMe over TCP", "knbd": "the kernel's NBD driver", "nbd": "nbdfuse and a loop device"}
LOOP = "a loop device over a file"
OTHERS = 16  # devices that a busy host has already
LIMIT_S = 1200


# ---- inside -------------------------------------------------------------------------------------------------------------

def kernel_requests(device):
    """Reads, writes and flushes. Those of an NVMe device are counted on its path."""
    name = os.path.basename(device)
    total = 0
    for stat in [*pathlib.Path("/sys/block").glob(f"{name.replace('n1', 'c*n1')}/stat")] or [pathlib.Path(f"/sys/block/{name}/stat")]:
        fields = stat.read_text().split()
        total += int(fields[0]) + int(fields[4])
    return total


def measured(devices, rounds, seconds):
    """{row: {name: {iops, requests}}}, each device in turn."""
    for device in devices.values():
        measure.fio(device, "write", "1M", 4, 0, VOLUME_BYTES)
    runs = {title: {name: [] for name in devices} for title, *_ in ROWS}
    for _ in range(rounds):
        for title, rw, block, depth, more in ROWS:
            for name, device in devices.items():
                before = kernel_requests(device)
                found = measure.fio(device, rw, block, depth, seconds, VOLUME_BYTES, more)
                runs[title][name].append({"iops": found["iops"], "requests": (kernel_requests(device) - before) / found["ios"]})
    return {title: {name: measure.medians(found) for name, found in row.items()} for title, row in runs.items()}


def attach_cost(host, volume, way, rounds):
    """Of attaching and of detaching: milliseconds, and the command's system calls."""
    commands = (("attach", volume, "--by", way), ("detach", volume))
    times_ms, calls = ([], []), []
    for _ in range(rounds):
        for words, found in zip(commands, times_ms):
            began = time.monotonic()
            host.oxbow(*words)
            found.append((time.monotonic() - began) * 1000)
    for words in commands:
        subprocess.run(["strace", "-o", "/tmp/calls", *host.command(*words)], check=True, capture_output=True)
        calls.append(len(pathlib.Path("/tmp/calls").read_text(errors="replace").splitlines()))
    return [*map(statistics.median, times_ms), *calls]


def attach_costs(host, daemon, rounds):
    """{row: {name: attach_cost()}}"""
    daemon.api.volume_create("large", 64 * harness.GIB)
    others = [f"other{number}" for number in range(OTHERS)]
    for other in others:
        daemon.api.volume_create(other, VOLUME_BYTES)
    found = {"128 MiB": {}, "64 GiB": {}, f"beside {OTHERS} devices": {}}
    small, large, crowded = found.values()
    for way, name in WAYS.items():
        small[name], large[name] = attach_cost(host, way, way, rounds), attach_cost(host, "large", way, rounds)
        for other in others:
            host.oxbow("attach", other, "--by", way)
        crowded[name] = attach_cost(host, way, way, rounds)
        for other in others:
            host.detach(other)
    return found


def in_guest(rounds, seconds):
    options = (f"--nvme=tcp:{attach_kernel_test.ADDRESS}", "--overcommit=10000")
    with attach_kernel_test.host_and_daemon(*WAYS, options=options) as (host, daemon), \
            harness.loop_device("/tmp/loop.img", VOLUME_BYTES) as loop:
        attaching = attach_costs(host, daemon, int(rounds))
        devices = {name: host.attach(way, "--by", way)["device"] for way, name in WAYS.items()}
        print("FIGURES", json.dumps([measured({**devices, LOOP: loop}, int(rounds), int(seconds)), attaching]))


# ---- outside ------------------------------------------------------------------------------------------------------------

def cell(found, loop):
    return f"{found['iops']:,.0f}/s ({found['iops'] / loop['iops']:.2f}), {found['requests']:.1f}"


def text(short, rounds, table):
    title = "## Kernel block devices\n\n"
    if missing := guest.why_none(("nvme", "losetup", "nbdfuse", "fio", "strace")):
        return f"{title}Not measured: {missing}.\n"
    seconds = 1 if short else 2
    said = guest.Kept(__file__, guest.netns("oxbench"), LIMIT_S).run(str(rounds), str(seconds))
    found, attaching = json.loads(next(line for line in said.splitlines() if line.startswith("FIGURES ")).removeprefix("FIGURES "))
    lines = [[row, *(cell(found[row][name], found[row][LOOP]) for name in WAYS.values()), f"{found[row][LOOP]['iops']:,.0f}/s"]
             for row, *_ in ROWS]
    attach_lines = [[row, *("{:,.0f}; {:,.0f} ms ({:,}; {:,})".format(*costs[name]) for name in WAYS.values())]
                    for row, costs in attaching.items()]
    return f"""{title}{table(["", *WAYS.values(), LOOP], lines)}

`oxbow attach` by each transport, all inside one user-mode Linux {guest_release()} with one core. Its system calls are slow, so only the ratios mean anything.
In parentheses: the share of a plain loop device. Then the requests that the kernel makes of each one. With nbdfuse, the page cache answers the reads.

{table(["attaching; detaching (system calls)", *WAYS.values()], attach_lines)}
"""


def guest_release():
    """Linux 6.12.48, say, from the kernel itself."""
    return subprocess.run([guest.LINUX, "--version"], check=True, capture_output=True, text=True).stdout.strip()


if __name__ == "__main__":
    guest.inside(in_guest)
