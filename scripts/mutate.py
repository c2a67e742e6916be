#!/usr/bin/python3
"""Mutation testing of the replication engine and the replicas: change one thing, and see whether a test fails (docs/internals/testing.md).

Works on a copy of the tree in build/mutate. An interrupted run goes on where it stopped.
Exit status: 0, or 1 if the tests catch less than --at-least of the mutants that change behaviour.
"""
import argparse
import collections
import contextlib
import dataclasses
import fcntl
import filecmp
import hashlib
import json
import os
import pathlib
import re
import resource
import shlex
import shutil
import signal
import subprocess
import sys
from typing import Any, NamedTuple

sys.dont_write_bytecode = True
from mutate_sites import Mutant, mutants_of  # noqa: E402

ROOT = pathlib.Path(__file__).resolve().parent.parent
WORK = ROOT / "build/mutate"
TREE = WORK / "tree"
BUILD = TREE / "build/release"
LABELS = ROOT / "tests/mutation/equivalent.txt"

TARGETS = ("src/data/replication/*.c", "src/data/replication/*/*.c", "src/data/replica/replica_*.c")
NOT_TARGETS = re.compile(r"_(test|fuzz|double)\.c$")
PROTOCOL = ("replica_remote.c", "replica_server.c")
SIMULATOR = "cmd/oxbow-sim"
UNIT_TESTS = re.compile(r"mirror\w*|replica\w*|view|engine_mirror")  # by their names in meson
FREES = re.compile(r"\b(\w+_)?(free|close|release)\(")

# The simulator's workers end with _exit(), which would lose their counters.
DUMP_AT_EXIT = "void __gcov_dump(void), __real__exit(int); void __wrap__exit(int s) { __gcov_dump(); __real__exit(s); }"

BY_SIMULATOR, BY_UNIT_TEST, SURVIVED, IDENTICAL, INVALID = "simulator", "unit test", "survived", "identical", "does not compile"


class Check(NamedTuple):
    """One seed or one unit test, and what it does with the unchanged code."""
    program: str
    arguments: tuple[str, ...]
    cpu_s: float
    output: str  # with the seed's hash of all events
    lines: dict[str, set[int]]  # that it runs

    def __str__(self) -> str:
        return " ".join((os.path.basename(self.program), *(word for word in self.arguments if word != "--hash")))


class Ran(NamedTuple):
    passed: bool
    cpu_s: float
    output: str
    failure: str


class Journal(dict[str, Any]):
    """A dictionary that outlives the run: a line of JSON for each assignment."""

    def __init__(self, path: pathlib.Path) -> None:
        super().__init__()
        self.file = path.open("a+", encoding="utf-8")
        self.file.seek(0)
        for line in self.file:
            with contextlib.suppress(ValueError):  # cut short by a kill
                self.update(json.loads(line))

    def __setitem__(self, key: str, value: Any) -> None:
        super().__setitem__(key, value)
        print("\n" + json.dumps({key: value}), end="", file=self.file, flush=True)


def digest(*parts: bytes) -> str:
    return hashlib.sha256(b"".join(parts)).hexdigest()[:16]


def output_of(*command: Any, cwd: pathlib.Path = BUILD) -> str:
    return subprocess.run(command, cwd=cwd, check=True, stdout=subprocess.PIPE, text=True).stdout


def run(program: pathlib.Path, arguments: tuple[str, ...], limit_s: int) -> Ran:
    """The limit is of CPU time, so that a busy machine does not make a mutant look caught. All these programs use virtual time."""
    def limit() -> None:
        resource.setrlimit(resource.RLIMIT_CPU, (limit_s, limit_s + 1))
        resource.setrlimit(resource.RLIMIT_CORE, (0, 0))

    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    done = subprocess.run([program, *arguments], cwd=WORK, capture_output=True, text=True, errors="replace", preexec_fn=limit, check=False)
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    reasons = re.findall(r"Assertion .*|^FAILED seed .*|^  \S+:\d+: .*", done.stderr, re.M)
    failure = reasons[0].strip()[:200] if reasons else signal.strsignal(-done.returncode) if done.returncode < 0 else ""
    return Ran(done.returncode == 0, after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime,
               "".join(re.findall(r"^seed \d+ hash .*", done.stdout, re.M)), failure or "")


class Tree:
    """The copy of the tree, built as for a release. A changed object is linked in front of the archive that has the original."""

    def __init__(self, targets: list[str]) -> None:
        names = output_of("git", "ls-files", "-z", "--cached", "--others", "--exclude-standard", cwd=ROOT).split("\0")
        for name in names:
            if (ROOT / name).is_file() and not ((TREE / name).exists() and filecmp.cmp(ROOT / name, TREE / name, shallow=False)):
                (TREE / name).parent.mkdir(parents=True, exist_ok=True)
                shutil.copy(ROOT / name, TREE / name)
        output_of("scripts/build", "release", "build.ninja", cwd=TREE)
        tests = json.loads(output_of("meson", "introspect", "--tests"))
        self.unit_tests = sorted(os.path.relpath(test["cmd"][0], BUILD) for test in tests if UNIT_TESTS.fullmatch(test["name"]))
        programs = [SIMULATOR, *self.unit_tests]
        subprocess.run(["scripts/build", "release", "--quiet", *programs], cwd=TREE, check=True)

        self.sources = {path: (TREE / path).read_text(encoding="utf-8") for path in targets}
        self.versions = {program: digest((BUILD / program).read_bytes(), "".join(self.sources.values()).encode()) for program in programs}
        self.linkers = {program: shlex.split(output_of("ninja", "-t", "commands", "-s", program)) for program in programs}
        self.compilers = {os.path.relpath(BUILD / entry["file"], TREE): shlex.split(entry["command"])
                          for entry in json.loads((BUILD / "compile_commands.json").read_text(encoding="utf-8"))
                          if "-DOXBOW_MUTANTS" not in entry["command"]}
        self.originals: dict[str, bytes] = {}

    def compile(self, path: str, source: str, out: pathlib.Path, *options: str) -> bool:
        """Under the file's own name, so that __FILE__ is the same in every version."""
        command = self.compilers[path]
        flags = [word for word in command if word.startswith(("-I", "-D", "-U", "-f", "-std"))]
        copy = WORK / os.path.basename(path)
        copy.write_text(source, encoding="utf-8")
        done = subprocess.run(["gcc", *flags, "-w", *options, "-c", copy, "-o", out], cwd=BUILD, capture_output=True, check=False)
        return done.returncode == 0

    def original_object(self, path: str) -> bytes:
        if path not in self.originals:
            if not self.compile(path, self.sources[path], WORK / "original.o", "-O1"):
                sys.exit(f"{path} does not compile")
            self.originals[path] = (WORK / "original.o").read_bytes()
        return self.originals[path]

    def link(self, program: str, *inputs: Any) -> pathlib.Path:
        command, out = self.linkers[program], WORK / os.path.basename(program)
        at = command.index("-o")
        output_of(*command[:at], "-o", out, "-Wl,--strip-debug", *inputs, *command[at + 2:])
        return out


class Coverage:
    """Which lines each seed and unit test runs. They are deterministic: one that does not reach a line cannot notice a change in it."""

    def __init__(self, tree: Tree) -> None:
        self.tree, self.directory = tree, WORK / "coverage"
        self.known = Journal(WORK / "coverage.json")
        self.programs: dict[str, pathlib.Path] = {}

    def instrumented(self, program: str) -> pathlib.Path:
        archive, at_exit = self.directory / "targets.a", self.directory / "at_exit.o"
        if not self.programs:
            shutil.rmtree(self.directory, ignore_errors=True)
            self.directory.mkdir()
            objects = [self.directory / (pathlib.Path(path).stem + ".o") for path in self.tree.sources]
            for (path, source), out in zip(self.tree.sources.items(), objects):
                if not self.tree.compile(path, source, out, "-O0", "--coverage"):
                    sys.exit(f"{path} does not compile")
            output_of("ar", "rcs", archive, *objects)
            subprocess.run(["gcc", "-fPIE", "-xc", "-c", "-", "-o", at_exit], input=DUMP_AT_EXIT, text=True, check=True)
        if program not in self.programs:
            self.programs[program] = self.tree.link(program, "--coverage", "-Wl,--wrap=_exit", at_exit, archive)
        return self.programs[program]

    def check(self, program: str, *arguments: str) -> Check:
        key = " ".join((self.tree.versions[program], *arguments))
        if key not in self.known:
            ran = run(self.instrumented(program), arguments, 600)
            counters = sorted(self.directory.glob("*.gcda"))
            reports = output_of("gcov", "--json-format", "--stdout", *counters, cwd=self.directory) if counters else ""
            for path in counters:
                path.unlink()
            lines = {os.path.basename(file["file"]): [line["line_number"] for line in file["lines"] if line["count"]]
                     for report in reports.splitlines() if report for file in json.loads(report)["files"] if file["file"].endswith(".c")}
            if not ran.passed:
                print(f"left out, because it fails without a mutation: {program} {' '.join(arguments)}: {ran.failure}", flush=True)
            self.known[key] = (ran.cpu_s, ran.output, lines if ran.passed else {})
        cpu_s, output, lines = self.known[key]
        return Check(program, arguments, cpu_s, output, {name: set(numbers) for name, numbers in lines.items()})

    def unit_tests(self) -> list[Check]:
        """Each TEST by itself, the quickest first."""
        return sorted((self.check(program, name) for program in self.tree.unit_tests
                       for name in re.findall(r" d (\w+)_case$", output_of("nm", program), re.M)), key=lambda check: check.cpu_s)


def reaches(check: Check, mutant: Mutant, source: str) -> bool:
    """gcov may count a statement of several lines on any of them. A jump may have no count: then the line before it stands for it."""
    first = max(source.rfind(end, 0, mutant.start) for end in (";\n", "{\n", "}\n"))
    last = source.index(";", mutant.end - 1)
    numbers = range(source.count("\n", 0, first) + 2, source.count("\n", 0, last) + 2)
    if mutant.before not in ("return;", "continue;", "break;") and source.count("\n", mutant.start, last) == 0 and mutant.kind == "drop":
        numbers = range(mutant.line, mutant.line + 1)
    return not check.lines.get(os.path.basename(mutant.path), set()).isdisjoint(numbers)


@dataclasses.dataclass
class Trial:
    tree: Tree
    seeds: list[Check]
    wire_seeds: list[Check]
    unit_tests: list[Check]
    tries: int
    runs: Journal

    def checks_for(self, mutant: Mutant) -> list[Check]:
        seeds, wire_seeds, unit_tests = ([check for check in checks if reaches(check, mutant, self.tree.sources[mutant.path])]
                                         for checks in (self.seeds, self.wire_seeds, self.unit_tests))
        wire_tries = self.tries if mutant.path.endswith(PROTOCOL) else self.tries // 8
        return seeds[:self.tries] + wire_seeds[:wire_tries] + unit_tests

    def outcome(self, mutant: Mutant) -> tuple[str, str]:
        """And the check that failed, or what is known of a survivor."""
        mutated = WORK / "mutant.o"
        if not self.tree.compile(mutant.path, mutant.applied_to(self.tree.sources[mutant.path]), mutated, "-O1"):
            return INVALID, ""
        if mutated.read_bytes() == self.tree.original_object(mutant.path):
            return IDENTICAL, ""
        programs: dict[str, pathlib.Path] = {}
        checks, changed = self.checks_for(mutant), 0
        for i, check in enumerate(checks):
            key = " ".join((mutant.id, self.tree.versions[check.program], *check.arguments))
            if key not in self.runs:
                if check.program not in programs:
                    programs[check.program] = self.tree.link(check.program, mutated)
                self.runs[key] = run(programs[check.program], check.arguments, int(3 + 10 * check.cpu_s))
            ran = Ran(*self.runs[key])
            if not ran.passed and check.program == SIMULATOR:
                return BY_SIMULATOR, f"{check}: {ran.failure}"
            if not ran.passed:
                return BY_UNIT_TEST, f"{check}; {self.seen(checks[:i], changed)}"
            changed += ran.output != check.output
        if leaking := self.leak_of(mutant, checks):
            return BY_UNIT_TEST, f"{leaking}, with the leak checker; {self.seen(checks, changed)}"
        return SURVIVED, f"{self.seen(checks, changed)}, {sum(check.program != SIMULATOR for check in checks)} unit tests"

    def leak_of(self, mutant: Mutant, checks: list[Check]) -> Check | None:
        """The unit test in which a dropped free() leaks memory, as `make asan` would report it."""
        if mutant.kind != "drop" or not FREES.search(mutant.before):
            return None
        tests = [check for check in checks if check.program != SIMULATOR]
        for name in dict.fromkeys(check.program for check in tests):
            program = self.tree.link(name, "-fsanitize=leak", WORK / "mutant.o")
            leaking = next((check for check in tests if check.program == name and not run(program, check.arguments, 60).passed), None)
            if leaking and run(self.tree.link(name, "-fsanitize=leak"), leaking.arguments, 60).passed:
                return leaking
        return None

    @staticmethod
    def seen(checks: list[Check], changed: int) -> str:
        seeds = sum(check.program == SIMULATOR for check in checks)
        return f"{seeds} seeds passed ({changed} ran differently)" if seeds else "no seed reaches it"


def labels_read() -> dict[str, str]:
    """The id of each survivor that needs no test, and its label."""
    rows = (line.split() for line in LABELS.read_text(encoding="utf-8").splitlines())
    return {row[0]: row[1] for row in rows if row and re.fullmatch(r"[0-9a-f]{8}", row[0])}


def describe(mutant: Mutant, outcome: str, detail: str) -> str:
    return (f"{mutant.id} {os.path.basename(mutant.path)}:{mutant.line} {mutant.function}, {mutant.kind}: {outcome}: {detail}\n"
            f"    - {mutant.before}\n    + {mutant.after}")


def report(mutants: list[Mutant], results: Journal, show: list[str]) -> float:
    """Prints the table. Returns the percentage caught of the mutants that change behaviour."""
    labels = labels_read()
    rows: dict[str, collections.Counter[str]] = collections.defaultdict(collections.Counter)
    for mutant in mutants:
        outcome, detail, _ = results.get(mutant.id, ("not run", "", ""))
        if outcome == SURVIVED:
            outcome = labels.get(mutant.id, SURVIVED)
        elif mutant.id in labels and outcome in (BY_SIMULATOR, BY_UNIT_TEST):
            print(f"{mutant.id} is labelled {labels[mutant.id]}, but was caught: {detail}")
        if outcome in show:
            print(describe(mutant, outcome, detail))
        rows[outcome].update((mutant.kind, "all"))
    kinds = sorted({mutant.kind for mutant in mutants}) + ["all"]
    print(f"{'':18}" + "".join(f"{kind:>12}" for kind in kinds))
    for outcome in dict.fromkeys((BY_SIMULATOR, BY_UNIT_TEST, SURVIVED, *sorted(rows))):
        print(f"{outcome:18}" + "".join(f"{rows[outcome][kind]:12}" for kind in kinds))
    simulator, unit, survived = (rows[outcome]["all"] for outcome in (BY_SIMULATOR, BY_UNIT_TEST, SURVIVED))
    total = max(simulator + unit + survived, 1)
    print(f"caught {simulator + unit} of the {simulator + unit + survived} that change behaviour: "
          f"{100 * (simulator + unit) / total:.1f} %; "
          f"the simulator alone {100 * simulator / total:.1f} %")
    return 100 * (simulator + unit) / total


def options_parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("ids", nargs="*", metavar="ID", help="only these mutants")
    parser.add_argument("--count", type=int, default=200, help="size of the sample (%(default)s)")
    parser.add_argument("--skip", type=int, default=0, help="begin the sample after this many mutants, to get a new one")
    parser.add_argument("--seeds", type=int, default=100, help="seeds whose coverage is measured (%(default)s); a fifth with --wire")
    parser.add_argument("--tries", type=int, default=24, help="of those that reach a mutant, how many are run (%(default)s)")
    parser.add_argument("--survivors", action="store_true", help="run only those that survived before and have no label")
    parser.add_argument("--report", action="store_true", help="run nothing; print the results so far")
    parser.add_argument("--show", action="append", metavar="OUTCOME", help="list the mutants of this row of the table (survived)")
    parser.add_argument("--at-least", type=float, default=0, metavar="PERCENT", help="fail if fewer are caught")
    return parser.parse_args()


def main() -> int:
    options = options_parse()
    targets = sorted(str(path.relative_to(ROOT)) for pattern in TARGETS for path in ROOT.glob(pattern) if not NOT_TARGETS.search(path.name))
    everything = sorted(mutant for path in targets for mutant in mutants_of(path, (ROOT / path).read_text(encoding="utf-8")))
    mutants = [m for m in everything if m.id in options.ids] if options.ids else everything[options.skip:options.skip + options.count]
    if unknown := set(options.ids) - {mutant.id for mutant in mutants}:
        sys.exit(f"no such mutant in today's code: {' '.join(sorted(unknown))}")
    print(f"{len(mutants)} of {len(everything)} possible mutants in {len(targets)} files", flush=True)
    WORK.mkdir(parents=True, exist_ok=True)
    results = Journal(WORK / "results.json")

    if not options.report:
        try:
            fcntl.flock(results.file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            sys.exit(f"another run is using {WORK}")
        tree = Tree(targets)
        coverage = Coverage(tree)
        print("measuring what each seed and each unit test reaches", flush=True)
        seeds, wire_seeds = ([coverage.check(SIMULATOR, *mode, "--hash", "--seed", str(seed)) for seed in range(1, count + 1)]
                             for mode, count in ((["--cluster"], options.seeds), (["--cluster", "--wire"], options.seeds // 5)))
        trial = Trial(tree, seeds, wire_seeds, coverage.unit_tests(), options.tries, Journal(WORK / "runs.json"))
        version, labels = digest(repr((tree.versions, options.seeds, options.tries)).encode()), labels_read()
        for i, mutant in enumerate(mutants, 1):
            outcome, _, tried_version = results.get(mutant.id, ("", "", ""))
            if tried_version == version or options.survivors and (outcome != SURVIVED or mutant.id in labels):
                continue
            outcome, detail = trial.outcome(mutant)
            results[mutant.id] = (outcome, detail, version)
            print(f"[{i}/{len(mutants)}] {describe(mutant, outcome, detail).splitlines()[0]}", flush=True)
    return 1 if report(mutants, results, options.show or [SURVIVED]) < options.at_least else 0


if __name__ == "__main__":
    sys.exit(main())
