#!/usr/bin/python3 -IS
"""Plants the bugs of tests/planted/*.patch in a copy of a source file.

    plant.py SOURCE COPY DEPFILE    as meson runs it
    plant.py --check                every patch applies, and the product has no switch of its own

A patch looks like a diff, but finds its place by name and text, not by line number:

    --- src/data/store/flush.c
    @@ flush_next
    -	return f->begun + 1;
    +	return f->begun + (MUTANT(27) && f->running ? 0 : 1);

`@@` names a function or a struct. The hunk's context (' ') and removed lines ('-') must stand in it exactly once.
Empty lines, and lines that begin with '#', are comments.
"""
# This runs once for each file of a build, so it imports only what loads at once.
import os
import sys

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
PATCHES = "tests/planted"


class Misfit(Exception):
    pass


class Hunk:
    def __init__(self, where: str, scope: str) -> None:
        self.where, self.scope = where, scope
        self.old: list[str] = []
        self.new: list[str] = []


def lines_of(path: str) -> list[str]:
    with open(os.path.join(ROOT, path), encoding="utf-8") as file:
        return file.read().removesuffix("\n").split("\n")


def patch_files() -> list[str]:
    return [f"{PATCHES}/{name}" for name in sorted(os.listdir(os.path.join(ROOT, PATCHES))) if name.endswith(".patch")]


def hunks_by_source() -> dict[str, list[Hunk]]:
    found: dict[str, list[Hunk]] = {}
    for patch in patch_files():
        hunks, hunk = None, None
        for number, line in enumerate(lines_of(patch), 1):
            if line.startswith("--- "):
                if not os.path.isfile(os.path.join(ROOT, line[4:])) or not line.endswith(".c"):
                    raise Misfit(f"{patch}:{number}: {line[4:]} is not a .c file of this tree. Name the file that has this code now.")
                hunks, hunk = found.setdefault(line[4:], []), None
            elif line.startswith("@@ ") and hunks is not None:
                hunks.append(hunk := Hunk(f"{patch}:{number}", line[3:]))
            elif line.startswith((" ", "-", "+")) and hunk:
                hunk.old += [line[1:]] if line[0] != "+" else []
                hunk.new += [line[1:]] if line[0] != "-" else []
            elif line and not line.startswith("#"):
                raise Misfit(f"{patch}:{number}: this line belongs to no hunk. `{PATCHES}/plant.py --help` shows the format.")
    return found


def definition(lines: list[str], name: str) -> range:
    """The lines of a function or a struct, as clang-format lays them out. Empty if there is none."""
    for first, line in enumerate(lines):
        if line[:1].isalpha() and (line == name + " {" or line.partition("(")[0].replace("*", " ").split()[-1] == name):
            head_end = next((i for i in range(first, len(lines)) if lines[i].endswith((";", "{"))), first)
            if lines[head_end].endswith("{"):
                return range(first, next(i for i in range(head_end, len(lines)) if lines[i].startswith("}")) + 1)
    return range(0)


def planted(source: str, hunks: list[Hunk], shown: str) -> list[str]:
    """The lines of the copy. Compiler errors and failed asserts still name the source's own lines, as `shown`."""
    lines = lines_of(source)
    placed = []
    for hunk in hunks:
        scope = definition(lines, hunk.scope)
        places = [i for i in scope if i + len(hunk.old) <= scope.stop and lines[i:i + len(hunk.old)] == hunk.old]
        if len(places) != 1:
            fault = f"has these lines {len(places)} times, not once" if scope else "does not exist"
            advice = "Edit the hunk so that it plants the same bug in today's code. Delete it only if the bug can no longer be made."
            raise Misfit("\n".join([f"{hunk.where}: cannot plant this bug: {hunk.scope} in {source} {fault}.", *hunk.old, advice]))
        placed.append((places[0], hunk))
    copy, done = ['#include "sim/mutant.h"', f'#line 1 "{shown}"'], 0
    for first, hunk in sorted(placed, key=lambda pair: pair[0]):
        if first < done:
            raise Misfit(f"{hunk.where}: this hunk overlaps another one in {hunk.scope}. Join the two.")
        copy += lines[done:first] + hunk.new
        done = first + len(hunk.old)
        if len(hunk.new) != len(hunk.old):
            kept = int(hunk.new[-1:] == hunk.old[-1:])  # it may begin a function, and gcovr needs that on one line in all copies
            copy.insert(len(copy) - kept, f"#line {done + 1 - kept}")
    return copy + lines[done:]


def switches_in_product() -> list[str]:
    paths = [os.path.relpath(os.path.join(folder, name), ROOT)
             for top in ("src", "cmd") for folder, _, names in os.walk(os.path.join(ROOT, top))
             for name in names if name.endswith((".c", ".h")) and not name.endswith("_test.c")]
    return [f"{path}:{number}: a planted bug does not belong in the product. Make it a hunk of a patch in {PATCHES}."
            for path in sorted(paths) if not path.startswith("src/sim/")
            for number, line in enumerate(lines_of(path), 1)
            if "MUTANT" in (line.replace("OXBOW_MUTANTS", "") if path == "src/base/narrow.h" else line) or "mutant_active" in line]


def check() -> list[str]:
    complaints = switches_in_product()
    for source, hunks in hunks_by_source().items():
        try:
            planted(source, hunks, source)
        except Misfit as misfit:
            complaints.append(str(misfit))
    return complaints


def main(arguments: list[str]) -> int:
    if arguments == ["--check"]:
        if complaints := check():
            raise Misfit("\n".join(complaints))
        return 0
    if len(arguments) != 3:
        print(__doc__)
        return 2
    shown, copy, depfile = arguments
    source = os.path.relpath(os.path.realpath(shown), os.path.realpath(ROOT))
    lines = planted(source, hunks_by_source().get(source, []), shown)
    with open(copy, "w", encoding="utf-8") as file:
        file.write("\n".join(lines) + "\n")
    inputs = [os.path.join(ROOT, path) for path in (PATCHES, *patch_files())]  # the folder changes when a patch is added
    with open(depfile, "w", encoding="utf-8") as file:
        file.write(" ".join(path.replace(" ", "\\ ") for path in (copy + ":", *inputs)) + "\n")
    return 0


if __name__ == "__main__":
    try:
        sys.exit(main(sys.argv[1:]))
    except Misfit as error:
        sys.exit(str(error))
