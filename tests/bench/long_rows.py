"""Long work: scrubs and full clones beside the release 0.5.0, images beside nbdcopy, and lists of many volumes."""
import contextlib
import functools
import itertools
import os
import pathlib
import random
import shlex
import statistics
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Sequence

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
import harness  # noqa: E402
import headline  # noqa: E402
import many_rows  # noqa: E402
import measure  # noqa: E402
from harness import GIB, MIB  # noqa: E402

VOLUME_MIB = 256
LAYERS, PAGES, PAGE_BYTES = 8, 2000, 8192
RELEASE = "0.5.0"
ROUNDS_MAX = 3
REST_S = 0.3  # between two copies, so that the pacer does not take the last one for a client
LISTS = ("volume list", "snapshot list", "events")
LIST_GOAL_S = 1
Rows = list[list[str]]
names = (f"copy{number}" for number in itertools.count())


def seconds(*command: str | os.PathLike[str]) -> float:
    began = time.perf_counter()
    subprocess.run(command, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, check=True, timeout=300)
    return time.perf_counter() - began


def oxbow_seconds(node: clusters.Node, *words: str) -> float:
    """With the command of the daemon's own release."""
    return seconds(os.path.join(os.path.dirname(node.program), "oxbow"), "-s", node.socket, *words)


def terminal_seconds(node: clusters.Node, words: str) -> float:
    return seconds("script", "-qec", f"stty cols 200; {shlex.join([harness.OXBOW, '-s', node.socket])} {words}", os.devnull)


def jobs_wait(nodes: Sequence[clusters.Node]) -> None:
    harness.wait_until(lambda: not any(node.api.jobs() for node in nodes), "the end of all jobs", 120, 0.01)


def volume_remove(nodes: Sequence[clusters.Node], name: str) -> None:
    nodes[0].api.call("DELETE", f"/v1/volumes/{name}?purge=true")
    jobs_wait(nodes)
    time.sleep(REST_S)


@contextlib.contextmanager
def database(program: str) -> Iterator[list[clusters.Node]]:
    """The volume db is full, and has scattered pages above each of its snapshots, of which s0 is the first."""
    with clusters.cluster(clusters.tls_node, (4 * GIB,) * clusters.NODES, alive=True, program=program) as (_, nodes):
        clusters.volume_make(nodes[0], size_bytes=VOLUME_MIB * MIB)
        uri = nodes[0].uri("db")
        measure.fio(uri, "write", "1M", 4, 0, VOLUME_MIB * MIB)
        for layer in range(LAYERS):
            nodes[0].api.snapshot_create("db", f"s{layer}")
            measure.fio(uri, "randwrite", PAGE_BYTES, 32, 0, VOLUME_MIB * MIB, [f"--number_ios={PAGES}"])
        measure.flush(uri)
        yield nodes


def scrub_rate(nodes: Sequence[clusters.Node]) -> float:
    return (VOLUME_MIB + LAYERS * PAGES * PAGE_BYTES / MIB) / oxbow_seconds(nodes[0], "volume", "scrub", "db", "--wait")


def clone_rate(nodes: Sequence[clusters.Node]) -> float:
    """Until the last replica has its copy, for which the release's command does not wait."""
    name, began = next(names), time.perf_counter()
    oxbow_seconds(nodes[0], "volume", "clone", "db@s0", name, "--full", "--wait")
    jobs_wait(nodes)
    rate = VOLUME_MIB / (time.perf_counter() - began)
    volume_remove(nodes, name)
    return rate


def release_rows(nodes: Sequence[clusters.Node], rounds: int) -> Rows:
    rows = []
    with database(os.path.join(harness.released_bin(), "oxbowd")) as released:
        for title, rate, goal in (("a scrub of scattered layers", scrub_rate, 4), ("a full clone", clone_rate, 2.5)):
            runs = headline.interleaved({"oxbow": functools.partial(rate, nodes), RELEASE: functools.partial(rate, released)}, rounds)
            rows.append(headline.row(title, runs["oxbow"], RELEASE, runs[RELEASE], " MiB/s", headline.Goal(goal)))
    return rows


def image_rows(nodes: Sequence[clusters.Node], rounds: int) -> Rows:
    """Both sides end with their data on stable storage."""
    primary = nodes[0]
    image, out = pathlib.Path(primary.directory, "in.raw"), pathlib.Path(primary.directory, "out.raw")
    with image.open("wb") as file:
        for _ in range(VOLUME_MIB):
            file.write(random.randbytes(MIB))
        os.fsync(file.fileno())

    def imported(by_nbdcopy: bool) -> float:
        name = next(names)
        if by_nbdcopy:
            took = oxbow_seconds(primary, "volume", "create", name, "--size", f"{VOLUME_MIB}M", "--replicas", "3")
            took += seconds("nbdcopy", "--flush", image, primary.uri(name))
        else:
            took = oxbow_seconds(primary, "volume", "import", str(image), name, "--replicas", "3")
        volume_remove(nodes, name)
        return VOLUME_MIB / took

    def exported(node: clusters.Node, by_nbdcopy: bool) -> float:
        took = (seconds("nbdcopy", "--flush", node.uri("image"), out) if by_nbdcopy else
                oxbow_seconds(node, "volume", "export", "image", str(out)))
        out.unlink()
        time.sleep(REST_S)
        return VOLUME_MIB / took

    oxbow_seconds(primary, "volume", "import", str(image), "image", "--pools", "p0,p1")
    copies: Sequence[tuple[str, Callable[[bool], float], float]] = (
        ("an import", imported, 0.7), ("an export", functools.partial(exported, primary), 0.75),
        ("an export on another node", functools.partial(exported, nodes[2]), 0.35))
    rows = []
    for title, copy, goal in copies:
        runs = headline.interleaved({"oxbow": functools.partial(copy, False), "nbdcopy": functools.partial(copy, True)}, rounds)
        rows.append(headline.row(title, runs["oxbow"], "nbdcopy", runs["nbdcopy"], " MiB/s", headline.Goal(goal)))
    return rows


def list_rows(count: int, rounds: int) -> Rows:
    with clusters.cluster(many_rows.roomy_node, (many_rows.POOL_BYTES,) * clusters.NODES) as (_, nodes):
        many_rows.make(nodes, 0, count)
        time.sleep(many_rows.SETTLED_S * count / max(many_rows.COUNTS))
        subjects: dict[str, Callable[[], float]] = {f"`{words}`": functools.partial(terminal_seconds, nodes[0], words) for words in LISTS}
        subjects["all `events` into a pipe"] = functools.partial(oxbow_seconds, nodes[0], "events")
        runs = headline.interleaved(subjects, rounds)
    return [[f"{title} at {count:,} volumes", f"{statistics.median(took):.2f} s", "", "", f"{min(took):.2f}–{max(took):.2f} s",
             f"at most {LIST_GOAL_S} s"] for title, took in runs.items()]


def rows(short: bool, rounds: int) -> Rows:
    rounds = min(rounds, ROUNDS_MAX)
    with database(harness.OXBOWD) as nodes:
        found = release_rows(nodes, rounds) + image_rows(nodes, rounds)
    return found + list_rows(max(many_rows.SHORT_COUNTS if short else many_rows.COUNTS), rounds)
