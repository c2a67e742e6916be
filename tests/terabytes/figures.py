"""Turns two runs of the scene into Markdown tables: an extrapolation, a check of slopes, or a comparison with real daemons."""
import sys
from collections.abc import Sequence

from scale import FULL_BYTES, GIB, KIB, MIB, PAGE_BYTES, REPLICAS, TIB, Report, Run, scale_of

EVENTS = ("day", "scrub", "node-away", "power-cut", "lost-disk", "primary-killed", "points")
COLUMNS = {"took": "took_ns", "longest wait": "wait_ns", "degraded": "degraded_ns", "read": "read_bytes", "written": "written_bytes",
           "sent": "sent_bytes", "peak space": "space_bytes", "peak memory": "memory_bytes"}
S = 10**9
NOISE_NS = S // 4  # the phases of the product's timers move a time by this much
MERGE_FIBER = "jobs"
START_FIBERS = ("keeper", "verify")
START_READ_BYTES_MAX = (3 * 64 + 32) * MIB  # three passes over the journal, and the pages that may be dirty
SPARE_LAYERS = 7  # the head, two of backups, those of a rebuild, and one that is being merged
SCRUB_READS_MAX = 1.2
FIRST_COMMIT_PASSES_MAX = 0.25
RETURN_READS_MAX = 0.03
REBUILD_READS_MAX = 1.1
REBUILD_PASSES_MAX = 2.6  # 4 hours at 2 TiB
LINEAR_MAX = 3  # a quadratic count would give 10
DAEMONS_FACTOR_MAX = 1.5

GOALS = (("power-cut", "first_commit_ns", "all nodes lose power: the first commit", 10 * S),
         ("lost-disk", "degraded_ns", "a lost disk is rebuilt", 4 * 3600 * S),
         ("scrub", "read_ratio", "a scrub reads, against what is stored", SCRUB_READS_MAX),
         ("primary-killed", "degraded_ns", "the primary is killed and returns: time degraded", 60 * S),
         ("node-away", "read_ratio", "a node is offline for 10 minutes: bytes read, against those it missed", 3))
RESTORES = {"base_restore_ns": "a restore of the backup alone", "restore_ns": "a restore of the backup and a day of points"}


def show(field: str, value: float) -> str:
    units = {"ns": ((3600 * S, " h"), (60 * S, " min"), (S, " s"), (S // 1000, " ms")),
             "bytes": ((TIB, " TiB"), (GIB, " GiB"), (MIB, " MiB"), (KIB, " KiB")), "ratio": ((1, "x"),)}[field.rpartition("_")[2]]
    unit, name = next((each for each in units if value >= each[0]), units[-1])
    return f"{float(f'{value / unit:.3g}'):g}{name}"


def table_print(head: Sequence[str], rows: Sequence[Sequence[str]]) -> None:
    widths = [max(map(len, column)) for column in zip(head, *rows, strict=True)]
    for row in (head, ["-" * widths[0], *("-" * (width - 1) + ":" for width in widths[1:])], *rows):
        print("|", " | ".join([row[0].ljust(widths[0]), *map(str.rjust, row[1:], widths[1:])]), "|")
    print()


def size_of(run: Run) -> str:
    return show("bytes", run.scale.size_bytes)


def events_of(*runs: Run) -> list[str]:
    return [event for event in EVENTS if all(event in run.reports for run in runs)]


def missed_bytes(run: Run) -> int:
    return int(run.reports.get("node-away", {}).get("missed_bytes", run.scale.away_pages * PAGE_BYTES))


def figure(run: Run, event: str, field: str) -> float:
    report = run.reports[event]
    if field in report:
        return float(report[field])
    if field == "own_read_bytes":  # merges and backups go on, whatever the event
        return float(report["read_bytes"] - report["fibers"]["read"].get(MERGE_FIBER, 0) - report["backed_up_bytes"])
    if field == "recovery_read_bytes":  # what a start replays depends on the time since the last checkpoint
        return figure(run, event, "own_read_bytes") - float(sum(report["fibers"]["read"].get(name, 0) for name in START_FIBERS))
    if field == "recovery_ns":  # the rest is spent on timers: for a fail-over, and between attempts to connect
        return float(report["degraded_ns"] - report["offline_ns"])
    if field == "first_commit_ns":  # none came
        return float(report["took_ns"])
    assert field == "read_ratio"
    needed_bytes = REPLICAS * run.scale.stored_bytes if event == "scrub" else missed_bytes(run)
    return figure(run, event, "own_read_bytes") / needed_bytes


def cell(run: Run, event: str, field: str) -> str:
    report = run.reports[event]
    if field == "memory_bytes" and field not in report:
        return "-"
    return ("" if report["has_ended"] else ">") + ("~" if report.get("is_extrapolated") else "") + show(field, figure(run, event, field))


def progress_print(name: str, run: Run, event: str) -> None:
    cells = ", ".join(f"{column} {cell(run, event, field)}" for column, field in COLUMNS.items())
    sys.stderr.write(f"{name}, {size_of(run)}, {event}: {cells}, {run.reports[event]['pages']} pages\n")


def events_print(runs: dict[str, Run]) -> None:
    rows = [(event, name, run) for event in EVENTS for name, run in runs.items() if event in run.reports]
    table_print(("event", "run", *COLUMNS),
                [(event, name, *(cell(run, event, field) for field in COLUMNS.values())) for event, name, run in rows])
    for name, run in runs.items():
        scale = run.scale
        print(f"- {name}: pools of {show('bytes', scale.pool_bytes)}, caches of {show('bytes', scale.cache_bytes)}, "
              f"an hour of {show('ns', S * scale.hour_pages / scale.pages_per_s)}.")
    for event, name, run in rows:
        report = run.reports[event]
        if not report["has_ended"] and not report.get("is_extrapolated"):
            print(f"- {event}, {name}: it did not end, so its figures (>) are lower bounds.")
        if report.get("layers", 0) > run.scale.day_hours + SPARE_LAYERS:
            print(f"- {event}, {name}: merges fell behind, and a pool had {report['layers']} layers.")
        if report.get("refusals"):
            print(f"- {event}, {name}: a full pool refused {report['refusals']} attempts to commit.")
    print()


def fibers_print(runs: Sequence[Run]) -> None:
    for run in runs:
        for event, report in run.reports.items():
            for way, fibers in report.get("fibers", {}).items():
                print(f"{event}, {size_of(run)}, {way} by:", ", ".join(f"{name} {show('bytes', count)}" for name, count in fibers.items()))


def extrapolate(small: Run, large: Run, event: str) -> Report:
    """Along the line through both sizes, but never downwards. Memory is left out: at these sizes, bounded buffers are still filling."""
    steps = (FULL_BYTES - large.scale.size_bytes) / (large.scale.size_bytes - small.scale.size_bytes)
    full: Report = {"is_extrapolated": True, "has_ended": large.reports[event]["has_ended"]}
    for field in {*COLUMNS.values(), "own_read_bytes", "first_commit_ns", *(RESTORES.keys() & large.reports[event])} - {"memory_bytes"}:
        growing = "recovery_ns" if event in ("primary-killed", "lost-disk") and field in ("took_ns", "degraded_ns") else field
        growth = figure(large, event, growing) - figure(small, event, growing)
        full[field] = figure(large, event, field) + (growth * steps if growth > (NOISE_NS if field.endswith("_ns") else 0) else 0)
    full["wait_ns"] = min(full["wait_ns"], full["took_ns"])
    if event == "scrub":  # the small run's short hours make it read blocks again, which would bend the line to less than is stored
        full["own_read_bytes"] = max(full["own_read_bytes"], figure(large, event, "own_read_bytes") * FULL_BYTES / large.scale.size_bytes)
    if event == "node-away":  # constant costs are as large as what is missed here, so a line would follow their noise
        full["own_read_bytes"] = (figure(large, event, "recovery_read_bytes") * FULL_BYTES / large.scale.size_bytes
                                  * large.scale.away_pages * PAGE_BYTES / missed_bytes(large) + START_READ_BYTES_MAX)
    return full


def extrapolation_print(small: Run, large: Run) -> None:
    """If the smaller run of an event did not end, there is no line to draw."""
    events = events_of(small, large)
    full = Run(scale_of(FULL_BYTES, large.scale.pages_per_s, large.scale.day_hours),
               {event: extrapolate(small, large, event) for event in events if small.reports[event]["has_ended"]})
    runs = {size_of(small): small, size_of(large): large, "2 TiB, extrapolated": full}
    events_print(runs)
    rows = []
    for event, field, text, goal in (each for each in GOALS if each[0] in events):
        is_met = event in full.reports and full.reports[event]["has_ended"] and figure(full, event, field) <= goal
        rows.append((text, *(cell(run, event, field) if event in run.reports else "-" for run in runs.values()), show(field, goal),
                     "met" if is_met else "missed"))
    if "points" in full.reports and large.reports["points"]["has_ended"]:
        rows += [(text, *(cell(run, "points", field) for run in runs.values()), "", "") for field, text in RESTORES.items()]
    table_print(("event", *runs, "goal", "result"), rows)
    for run in (small, large) if "day" in events else ():
        own_bytes = REPLICAS * run.reports["day"]["pages"] * PAGE_BYTES
        parts = sorted(run.reports["day"]["fibers"]["written"].items(), key=lambda part: -part[1])
        print(f"Wear at {size_of(run)}: the disks write {show('ratio', figure(run, 'day', 'written_bytes') / own_bytes)} of the database's "
              f"pages. By fiber: {', '.join(f'{name} {count / own_bytes:.2f}' for name, count in parts if count >= own_bytes / 200)}.")
    hidden_ns = NOISE_NS * FULL_BYTES / (large.scale.size_bytes - small.scale.size_bytes)
    print(f"A time that grew by less than {show('ns', NOISE_NS)} is taken as constant. That can hide {show('ns', hidden_ns)} at 2 TiB.")


def checks_print(checks: Sequence[tuple[str, float, float]]) -> bool:
    table_print(("check", "found", "limit", "result"),
                [(text, f"{found:.2f}", f"{limit:g}", "ok" if found <= limit else "FAILED") for text, found, limit in checks])
    return all(found <= limit for _, found, limit in checks)


def slopes_print(small: Run, large: Run) -> bool:
    def growth(event: str, field: str) -> float:
        """For each byte more that a replica stores."""
        return (figure(large, event, field) - figure(small, event, field)) / (large.scale.stored_bytes - small.scale.stored_bytes)

    events_print({size_of(small): small, size_of(large): large})
    checks = []
    for event in events_of(small, large):
        if event == "power-cut":
            passes = growth(event, "first_commit_ns") / S * large.scale.disk_bytes_per_s
            checks.append(("power-cut: passes over the data that the first commit waits for", passes, FIRST_COMMIT_PASSES_MAX))
        if event == "scrub":
            checks.append(("scrub: reads of each stored byte", growth(event, "own_read_bytes") / REPLICAS, SCRUB_READS_MAX))
        if event in ("node-away", "power-cut", "primary-killed", "lost-disk"):
            checks.append((f"{event}: reads of each stored byte", growth(event, "recovery_read_bytes"),
                           REBUILD_READS_MAX if event == "lost-disk" else RETURN_READS_MAX))
        if event == "lost-disk":
            passes = growth(event, "recovery_ns") / S * large.scale.disk_bytes_per_s
            checks.append(("lost-disk: passes over the data that the rebuild lasts", passes, REBUILD_PASSES_MAX))
        for name in ("read", "written", "sent"):
            # Below half of the volume, a count depends more on timing than on the size.
            shares = [max(figure(run, event, COLUMNS[name]) / run.scale.size_bytes, 0.5) for run in (small, large)]
            checks.append((f"{event}: bytes {name}, against linear growth", shares[1] / shares[0], LINEAR_MAX))
    reports = [*small.reports.values(), *large.reports.values()]
    checks.append(("events that did not end, or filled a pool", sum(not r["has_ended"] or r["refusals"] > 0 for r in reports), 0))
    return checks_print(checks)


def comparison_print(simulated: Run, real: Run) -> bool:
    """Only the day is judged. The other events last as long as the real disk makes them, and the database writes all that time."""
    events_print({"simulated": simulated, "real daemons": real})
    if "day" not in events_of(simulated, real):
        return True
    checks = []
    for name in ("read", "written", "sent", "peak space"):
        counts = [figure(run, "day", COLUMNS[name]) / (1 if name == "peak space" else run.reports["day"]["pages"])
                  for run in (simulated, real)]
        checks.append((f"day: {name}, the larger against the smaller", max(counts) / max(min(counts), 1), DAEMONS_FACTOR_MAX))
    return checks_print(checks)
