#!/usr/bin/env python3
"""Usage: tests/check_writers.py [--self-test]

Each field of `struct mirrored` is written by one file of src/control. Any other file asks that one to do it.
A write is an assignment to the field or to a struct around it, memset or memcpy. An initialiser is none.
"""
import collections
import pathlib
import re
import sys

sys.dont_write_bytecode = True
from check_includes import self_test  # noqa: E402

FOLDER = pathlib.Path(__file__).resolve().parent.parent / "src/control"
INDEX = r"(?:\[(?:[^][]|\[[^]]*\])*\])"
PLACE = rf"(?<![\w.>])(?:\(\*)?(?P<variable>\w+)\)?->(?P<path>\w+{INDEX}?(?:\.\w+{INDEX}?)*)"
WRITES = [re.compile(pattern) for pattern in (
    rf"{PLACE}\s*(?:=(?!=)|[-+*/|&^]=|<<=|>>=|\+\+|--)", rf"(?:\+\+|--){PLACE}",
    rf"\b(?:memset|memcpy|atomic_(?:store|exchange))\(&?{PLACE}")]
POINTER = re.compile(r"struct mirrored \*+(?:const )?(\w+)")
ALIAS = re.compile(rf"\*(?P<alias>\w+) = &{PLACE}")
FUNCTION = re.compile(r"^\S[^\n;]*\([^;{]*\n\{\n.*?^\}", re.M | re.S)


def writers_of(files: dict[str, str]) -> dict[str, set[str]]:
    writers = collections.defaultdict(set)
    for name, text in files.items():
        for function in FUNCTION.findall(re.sub(r"/\*.*?\*/", "", text, flags=re.S)):
            prefixes = dict.fromkeys(POINTER.findall(function), "")
            prefixes |= {found["alias"]: found["path"] + "." for found in ALIAS.finditer(function) if found["variable"] in prefixes}
            for write in (found for pattern in WRITES for found in pattern.finditer(function) if found["variable"] in prefixes):
                writers[re.sub(INDEX, "", prefixes[write["variable"]] + write["path"])].add(name)
    return {field: names.union(*(others for outer, others in writers.items() if field.startswith(outer + ".")))
            for field, names in writers.items()}


def check(files: dict[str, str]) -> list[str]:
    return [f"{field} is written by {' and '.join(sorted(names))}" for field, names in sorted(writers_of(files).items()) if len(names) > 1]


OWNER = "void f(struct mirrored *v)\n{\n\tv->a = 1;\n\tv->b.x++;\n}\n"
SAMPLES = tuple((f"void g(struct mirrored *v, struct mirrored **out, struct job *j)\n{{\n\t{line}\n}}\n", complaint)
                for line, complaint in (
    ("v->a += 2;", "a is written by"),
    ("(*out)->a++;", "a is written by"),
    ("v->b = (struct b){0};", "b.x is written by"),
    ("struct b *p = &v->b;\n\tp->x = 0;", "b.x is written by"),
    ("memset(&v->a, 0, 1);", "a is written by"),
    ("j->a = v->a == 1;", None),
))


def main(arguments: list[str]) -> int:
    if arguments == ["--self-test"]:
        return int(self_test(SAMPLES, lambda sample: check({"owner.c": OWNER, "other.c": sample})))
    texts = {str(path.relative_to(FOLDER)): path.read_text() for path in FOLDER.rglob("*.[ch]") if not re.search("_test|_fuzz", path.stem)}
    files = {name: text for name, text in texts.items() if POINTER.search(text)}
    complaints = check(files)
    print("\n".join(complaints) or f"each of {len(writers_of(files))} written fields of struct mirrored has one writing file")
    return 1 if complaints else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
