#!/usr/bin/env python3
"""Usage: tests/check_writers.py [--self-test]

Each field of `struct mirror` and `struct copy` is written by one file of src/data/mirror. Any other file asks that one to do it.
A write is an assignment to the field or to a struct around it, or a call that changes a set of regions. An initialiser is none.
"""
import collections
import pathlib
import re
import sys

sys.dont_write_bytecode = True
from check_includes import self_test  # noqa: E402

FOLDER = pathlib.Path(__file__).resolve().parent.parent / "src/data/mirror"
# The structs that hold the engine's state, and where each is in `struct mirror` or `struct copy`.
STATE = {"mirror": "mirror", "copy": "copy", "copy_stall": "copy.stall", "mirror_progress": "mirror.progress",
         "mirror_majority": "mirror.majority", "mirror_rewrites": "mirror.rewrites", "mirror_lists": "mirror.lists",
         "mirror_recent": "mirror.recent"}
INDEX = r"(?:\[(?:[^][]|\[[^]]*\])*\])"
PLACE = rf"(?<![\w.>])(?P<variable>\w+)(?P<path>(?:->\w+{INDEX}?)+(?:\.\w+{INDEX}?)*)"
WRITES = [re.compile(pattern) for pattern in (
    rf"{PLACE}\s*(?:=(?!=)|[-+*/|&^]=|<<=|>>=|\+\+|--)", rf"(?:\+\+|--){PLACE}",
    rf"\b(?:regions_(?:add|remove|or|subtract)\w*|extent_list_add|memset|memcpy|atomic_store\w*)\(&?{PLACE}")]
POINTER = re.compile(r"struct (\w+) \*(?:const )?(\w+)")
ALIAS = re.compile(rf"\*(?P<alias>\w+) = &{PLACE}")
FUNCTION = re.compile(r"^\S[^\n;]*\([^;{]*\n\{\n.*?^\}", re.M | re.S)


def field_of(write: re.Match[str], variables: dict[str, str | None], members: dict[str, str]) -> str | None:
    """None: the path ends outside the engine's state."""
    *hops, last = re.sub(INDEX, "", write["path"]).split("->")[1:]
    base = members.get(hops[-1].split(".")[-1]) if hops else variables.get(write["variable"])
    return f"{base}.{last}" if base else None


def writers_of(files: dict[str, str]) -> dict[str, set[str]]:
    writers = collections.defaultdict(set)
    members = {name: kind for text in files.values() for kind, name in POINTER.findall(text) if kind in ("mirror", "copy")}
    for name, text in files.items():
        for function in FUNCTION.findall(re.sub(r"/\*.*?\*/", "", text, flags=re.S)):
            variables = {variable: STATE.get(kind) for kind, variable in POINTER.findall(function)}
            variables |= {alias["alias"]: field_of(alias, variables, members) for alias in ALIAS.finditer(function)}
            for write in (found for pattern in WRITES for found in pattern.finditer(function)):
                if field := field_of(write, variables, members):
                    writers[field].add(name)
    return {field: names.union(*(others for outer, others in writers.items() if field.startswith(outer + ".")))
            for field, names in writers.items()}


def check(files: dict[str, str]) -> list[str]:
    return [f"{field} is written by {' and '.join(sorted(names))}" for field, names in sorted(writers_of(files).items()) if len(names) > 1]


OWNER = "struct copy *copies[2];\nvoid f(struct mirror *m, struct copy *c)\n{\n\tm->a = 1;\n\tc->b.x++;\n\tm->progress.floor |= 2;\n}\n"
SAMPLES = tuple((f"void g(struct mirror *m, struct job *j)\n{{\n\t{line}\n}}\n", complaint) for line, complaint in (
    ("m->a += 2;", "mirror.a is written by"),
    ("--j->m->a;", "mirror.a is written by"),
    ("m->copies[i[0]]->b = (struct b){0};", "copy.b.x is written by"),
    ("struct any *p = &m->progress;\n\tp->floor = 0;", "mirror.progress.floor is written by"),
    ("regions_add(&m->a, 1);", "mirror.a is written by"),
    ("j->a = m->a == 1;", None),
))


def main(arguments: list[str]) -> int:
    if arguments == ["--self-test"]:
        return int(self_test(SAMPLES, lambda sample: check({"owner.c": OWNER, "other.c": sample})))
    files = {path.name: path.read_text() for path in sorted(FOLDER.glob("*.[ch]")) if not re.search("_test|_fuzz", path.stem)}
    complaints = check(files)
    print("\n".join(complaints) or f"each of {len(writers_of(files))} written fields of the engine has one writing file")
    return 1 if complaints else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
