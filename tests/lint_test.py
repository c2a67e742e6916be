#!/usr/bin/python3
"""tests/lint fails on a planted fault of each kind, in a tree without git history, and only in files that are not exempt.

    tests/lint_test.py [NAME ...]
"""
import contextlib
import json
import os
import pathlib
import runpy
import shutil
import subprocess
import sys

sys.dont_write_bytecode = True
import harness  # noqa: E402
from harness import expect  # noqa: E402

RELEASE = "6875d2a"
FAULTS = {  # path: (content, what the tool says)
    "src/null.c": ("int f(void)\n{\n\tint *p = 0;\n\treturn *p;\n}\n", "core.NullDereference"),
    "src/varargs.c": ("#include <stdarg.h>\nvoid f(int n, ...)\n{\n\tva_list a;\n\tva_start(a, n);\n}\n", "security.VAList"),
    "src/macro.h": ("#define TWICE(x) x * 2\n", "bugprone-macro-parentheses"),
    "tests/unused_test.py": ("import os\n", "F401"),
    "scripts/untyped": ("#!/usr/bin/python3\ndef f(x):\n    return x\n", "no-untyped-def"),
    "scripts/mistyped.py": ('def f() -> int:\n    return "one"\n', "return-value"),
    "scripts/unquoted": ("#!/bin/sh\nrm $1\n", "SC2086"),
    "deploy/Open.pm": ("package Open;\nuse strict;\nuse warnings;\nopen my $file, $ARGV[0];\n1;\n", "ProhibitTwoArgOpen"),
    "scripts/lax": ("#!/usr/bin/perl\nprint 1;\n", "RequireUseStrict"),
}
CLEAN = {"src/clean.c": "int f(void)\n{\n\treturn 0;\n}\n", "tests/untyped_test.py": "def f(x):\n    return x\n"}


def lint(files, exempt, edits=None):
    """With edits: the files are committed first, and the run is for changed files only."""
    with harness.scratch_dir() as directory:
        root = pathlib.Path(directory)
        commands = [{"directory": f"{root}/build/release", "file": "../../src/clean.c", "command": "cc -std=gnu23 -c ../../src/clean.c"}]
        files = {**files, "build/release/compile_commands.json": json.dumps(commands),
                 "tests/lint-exempt": "\n".join(["tests/lint", "scripts/ruff", *exempt])}
        for path, content in files.items():
            (root / path).parent.mkdir(parents=True, exist_ok=True)
            (root / path).write_text(content)
        for path in ("tests/lint", ".clang-tidy", "ruff.toml", ".perlcriticrc"):
            shutil.copy(os.path.join(harness.ROOT, path), root / path)
        (root / "scripts").mkdir(exist_ok=True)
        (root / "scripts/ruff").symlink_to(os.path.join(harness.ROOT, "scripts/ruff"))
        if edits:
            git(root, "init")
            git(root, "add", ".")
            git(root, "-c", "user.name=test", "-c", "user.email=test@example.invalid", "commit", "--no-gpg-sign", "--message=test")
            for path, content in edits.items():
                (root / path).write_text(content)
        environment = {**os.environ, "OXBOW_BUILD": f"{root}/build/release"}
        command = [root / "tests/lint", *(["--changed"] if edits else [])]
        done = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
    return done.returncode, done.stdout + done.stderr


def each_planted_fault_is_named_and_fails_the_run():
    status, output = lint({**CLEAN, **{path: content for path, (content, _) in FAULTS.items()}}, [])
    expect(status == 1, f"status {status}: {output}")
    for path, (_, finding) in FAULTS.items():
        expect(path in output and finding in output, f"{finding} in {path} is not reported: {output}")
    for tool in ("clang-tidy-22", "ruff", "mypy", "shellcheck", "perlcritic"):
        expect(f"FAILED {tool}" in output, f"{tool} did not fail: {output}")


def clean_files_and_exempt_files_pass():
    status, output = lint({**CLEAN, **{path: content for path, (content, _) in FAULTS.items()}}, FAULTS)
    expect(status == 0 and "checking 1 C, 1 Python, 0 shell and 0 Perl files" in output, f"status {status}: {output}")


def an_exempt_file_that_does_not_exist_fails_the_run():
    status, output = lint(CLEAN, ["src/moved.c"])
    expect(status == 1 and "tests/lint-exempt lists src/moved.c" in output, f"status {status}: {output}")


def only_uncommitted_files_are_checked_on_request():
    faults = {path: content for path, (content, _) in FAULTS.items()}
    edits = {"tests/untyped_test.py": "import sys\n", "scripts/new": faults["scripts/unquoted"]}
    status, output = lint({**CLEAN, **faults}, [], edits)
    expect(status == 1 and "checking 0 C, 1 Python, 1 shell and 0 Perl files" in output, f"status {status}: {output}")
    expect(all(path in output for path in edits), output)


def git(directory, *arguments):
    return subprocess.run(["git", "-C", directory, *arguments], capture_output=True, text=True, check=True).stdout.splitlines()


def exactly_the_sources_of_the_first_release_are_exempt_wherever_they_moved():
    try:
        released = set(git(harness.ROOT, "ls-tree", "-r", "--name-only", RELEASE))
    except subprocess.CalledProcessError:
        return f"commit {RELEASE} is not in this clone"
    # Commit by commit, because many small edits add up to more than git recognises as one file.
    moves = ("--name-status", "--find-renames=30%", "-l0", "--diff-filter=RD")
    history = git(harness.ROOT, "log", "--reverse", "--topo-order", "--format=", *moves, f"{RELEASE}..HEAD")
    for line in filter(None, history + git(harness.ROOT, "diff", *moves, "HEAD")):
        _, old, *new = line.split("\t")
        if old in released:
            released.remove(old)
            released.update(new)
    script = runpy.run_path(os.path.join(harness.ROOT, "tests/lint"))
    with contextlib.chdir(harness.ROOT):
        exempt = set(script["exempt_files"]())
        sources = {path for path in released if script["language_of"](path)}
    expect(exempt <= released, f"newer files are listed as exempt: {sorted(exempt - released)}")
    expect(sources <= exempt, f"files of 0.1.0 are not listed: {sorted(sources - exempt)}")
    return None


TESTS = [
    each_planted_fault_is_named_and_fails_the_run,
    clean_files_and_exempt_files_pass,
    an_exempt_file_that_does_not_exist_fails_the_run,
    only_uncommitted_files_are_checked_on_request,
    exactly_the_sources_of_the_first_release_are_exempt_wherever_they_moved,
]

if __name__ == "__main__":
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
