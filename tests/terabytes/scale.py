"""The scene of `make terabytes` at one size, for the simulator and for real daemons.

The disks and the database keep their speed at every size, because the product's timeouts and pacing are in real seconds.
The hour shrinks with the volume instead: it ends when the database has written the same share of the volume as in an hour at 2 TiB.
"""
import math
from typing import Any, NamedTuple

KIB, MIB, GIB, TIB = 1 << 10, 1 << 20, 1 << 30, 1 << 40
FULL_BYTES = 2 * TIB
FULL_CACHE_BYTES = GIB  # of maps, and as much of checksums: what a node with 32 GiB has
CACHE_BYTES_MIN = 4 * MIB  # the store's
PAGE_BYTES = 8 * KIB
PAGES_PER_S = 1000
REPLICAS, DAY_HOURS = 3, 24
POOL_FULLNESS = 0.7
PATIENCE_HOURS = 72

Report = dict[str, Any]  # of one event; report_print() in scene.c has the fields


class Scale(NamedTuple):
    size_bytes: int
    stored_bytes: int  # the blocks of one replica, with its snapshots
    pool_bytes: int
    cache_bytes: int
    pages_per_s: int
    hour_pages: int
    day_hours: int  # snapshots that are kept, and hours between two backups
    away_pages: int
    warm_up_pages: int
    patience_s: int  # an event that takes longer is cut short
    disk_bytes_per_s: int = 500 * MIB


class Run(NamedTuple):
    scale: Scale
    reports: dict[str, Report]  # an event that failed may have none
    has_failed: bool = False


def scale_of(size_bytes: int, pages_per_s: int, day_hours: int) -> Scale:
    share = size_bytes / FULL_BYTES
    hour_pages = round(3600 * PAGES_PER_S * share)
    # Each hour takes one more of each page that it writes to. Events begin in the middle of an hour.
    stored_bytes = size_bytes * (1 - (day_hours - 0.5) * math.expm1(-hour_pages * PAGE_BYTES / size_bytes))

    return Scale(size_bytes=size_bytes,
                 stored_bytes=round(stored_bytes),
                 pool_bytes=math.ceil(stored_bytes / POOL_FULLNESS / MIB) * MIB,
                 cache_bytes=max(CACHE_BYTES_MIN, round(FULL_CACHE_BYTES * share)),
                 pages_per_s=pages_per_s,
                 hour_pages=hour_pages,
                 day_hours=day_hours,
                 away_pages=hour_pages // 6,
                 warm_up_pages=hour_pages * 5 // 2,
                 patience_s=30 + PATIENCE_HOURS * hour_pages // pages_per_s)
