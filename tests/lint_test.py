#!/usr/bin/python3
"""tests/lint fails on a planted fault of each kind, in a tree without git history, and only in files that are not exempt.

    tests/lint_test.py [NAME ...]
"""
import json
import os
import pathlib
import shutil
import subprocess
import sys

sys.dont_write_bytecode = True
import harness  # noqa: E402
from harness import expect  # noqa: E402

FAULTS = {  # path: (content, what the tool says)
    "src/null.c": ("int f(void)\n{\n\tint *p = 0;\n\treturn *p;\n}\n", "core.NullDereference"),
    "src/macro.h": ("#define TWICE(x) x * 2\n", "bugprone-macro-parentheses"),
    "tests/unused_test.py": ("import os\n", "F401"),
    "scripts/untyped": ("#!/usr/bin/python3\ndef f(x):\n    return x\n", "no-untyped-def"),
    "scripts/mistyped.py": ('def f() -> int:\n    return "one"\n', "return-value"),
    "scripts/unquoted": ("#!/bin/sh\nrm $1\n", "SC2086"),
}
CLEAN = {"src/clean.c": "int f(void)\n{\n\treturn 0;\n}\n", "tests/untyped_test.py": "def f(x):\n    return x\n"}


def lint(files, exempt):
    with harness.scratch_dir() as directory:
        root = pathlib.Path(directory)
        commands = [{"directory": f"{root}/build/release", "file": "../../src/clean.c", "command": "cc -std=gnu17 -c ../../src/clean.c"}]
        files = {**files, "build/release/compile_commands.json": json.dumps(commands),
                 "tests/lint-exempt": "\n".join(["tests/lint", *exempt])}
        for path, content in files.items():
            (root / path).parent.mkdir(parents=True, exist_ok=True)
            (root / path).write_text(content)
        for path in ("tests/lint", ".clang-tidy", ".flake8"):
            shutil.copy(os.path.join(harness.ROOT, path), root / path)
        environment = {**os.environ, "OXBOW_BUILD": f"{root}/build/release"}
        done = subprocess.run([root / "tests/lint"], env=environment, capture_output=True, text=True, check=False)
    return done.returncode, done.stdout + done.stderr


def each_planted_fault_is_named_and_fails_the_run():
    status, output = lint({**CLEAN, **{path: content for path, (content, _) in FAULTS.items()}}, [])
    expect(status == 1, f"status {status}: {output}")
    for path, (_, finding) in FAULTS.items():
        expect(path in output and finding in output, f"{finding} in {path} is not reported: {output}")
    for tool in ("clang-tidy-14", "flake8", "mypy", "shellcheck"):
        expect(f"FAILED {tool}" in output, f"{tool} did not fail: {output}")


def clean_files_and_exempt_files_pass():
    status, output = lint({**CLEAN, **{path: content for path, (content, _) in FAULTS.items()}}, FAULTS)
    expect(status == 0 and "checking 1 C, 1 Python and 0 shell files" in output, f"status {status}: {output}")


def only_files_of_the_first_release_are_exempt():
    done = subprocess.run(["git", "-C", harness.ROOT, "ls-tree", "-r", "--name-only", "6875d2a"], capture_output=True, text=True)
    if done.returncode != 0:
        return "commit 6875d2a is not in this clone"
    exempt = {line for line in pathlib.Path(harness.ROOT, "tests/lint-exempt").read_text().splitlines() if not line.startswith("#")}
    added = exempt - set(done.stdout.splitlines())
    expect(not added, f"newer files are listed as exempt: {sorted(added)}")
    return None


TESTS = [
    each_planted_fault_is_named_and_fails_the_run,
    clean_files_and_exempt_files_pass,
    only_files_of_the_first_release_are_exempt,
]

if __name__ == "__main__":
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
