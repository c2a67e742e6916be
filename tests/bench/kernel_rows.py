#!/usr/bin/python3
"""Volumes as block devices of a real Linux, in a guest (tests/guest.py): by ublk, NVMe over TCP, knbd and nbdfuse, and a loop device beside them.

One file that runs twice, as the tests do that need a guest: outside it boots one and makes the table, inside it measures.
"""
import json
import os
import statistics
import subprocess
import sys

sys.dont_write_bytecode = True
HERE = os.path.dirname(os.path.abspath(__file__))
sys.path[:0] = [HERE, os.path.dirname(HERE)]
from attach import attach_kernel_test  # noqa: E402
import guest  # noqa: E402
import harness  # noqa: E402
import measure  # noqa: E402
from attach.attach_kernel_test import VOLUME_BYTES  # noqa: E402

ROWS = (("4 KiB random read, depth 1", "randread", "4k", 1), ("4 KiB random read, depth 32", "randread", "4k", 32),
        ("4 KiB random write, depth 1", "randwrite", "4k", 1), ("4 KiB random write, depth 32", "randwrite", "4k", 32),
        ("128 KiB sequential read, depth 8", "read", "128k", 8), ("128 KiB sequential write, depth 8", "write", "128k", 8))
WAYS = {"ublk": "ublk", "nvme": "NVMe over TCP", "knbd": "the kernel's NBD driver", "nbd": "nbdfuse and a loop device"}
LOOP = "a loop device over a file"
LIMIT_S = 600


# ---- inside -------------------------------------------------------------------------------------------------------------

def measured(devices, rounds, seconds):
    """{row: {name: median IOPS}}, each device in turn."""
    for device in devices.values():
        measure.fio(device, "write", "1M", 4, 0, VOLUME_BYTES)
    runs = {title: {name: [] for name in devices} for title, *_ in ROWS}
    for _ in range(rounds):
        for title, rw, block, depth in ROWS:
            for name, device in devices.items():
                runs[title][name].append(measure.fio(device, rw, block, depth, seconds, VOLUME_BYTES)["iops"])
    return {title: {name: statistics.median(found) for name, found in row.items()} for title, row in runs.items()}


def in_guest(rounds, seconds):
    with attach_kernel_test.host_and_daemon(*WAYS) as (host, _), harness.loop_device("/tmp/loop.img", VOLUME_BYTES) as loop:
        devices = {name: host.attach(way, "--by", way)["device"] for way, name in WAYS.items()}
        print("FIGURES", json.dumps(measured({**devices, LOOP: loop}, int(rounds), int(seconds))))


# ---- outside ------------------------------------------------------------------------------------------------------------

def cell(iops, loop):
    return f"{iops:,.0f}/s ({iops / loop:.2f})"


def text(short, rounds, table):
    title = "## Kernel block devices\n\n"
    if missing := guest.why_none(("nvme", "losetup", "nbdfuse", "fio")):
        return f"{title}Not measured: {missing}.\n"
    seconds = 1 if short else 2
    said = guest.Kept(__file__, guest.netns("oxbench"), LIMIT_S).run(str(rounds), str(seconds))
    found = json.loads(next(line for line in said.splitlines() if line.startswith("FIGURES ")).removeprefix("FIGURES "))
    lines = [[row, *(cell(found[row][name], found[row][LOOP]) for name in WAYS.values()), f"{found[row][LOOP]:,.0f}/s"] for row, *_ in ROWS]
    return f"""{title}{table(["", *WAYS.values(), LOOP], lines)}

`oxbow attach` by each transport, all inside one user-mode Linux {guest_release()} with one core. Its system calls are slow, so only the ratios mean anything.
In parentheses: the share of a plain loop device. With nbdfuse, the page cache answers the reads.
"""


def guest_release():
    """Linux 6.12.48, say, from the kernel itself."""
    return subprocess.run([guest.LINUX, "--version"], check=True, capture_output=True, text=True).stdout.strip()


if __name__ == "__main__":
    guest.inside(in_guest)
