#!/usr/bin/env python3
"""Usage: tests/check_wall.py [--self-test]

Every function of the store or the mirror that another layer calls must claim or visit its reactor (src/rt/reactors.h), or assert that it
may change it. It does so itself, or is one call of a function that does.
"""
import pathlib
import re
import sys

sys.dont_write_bytecode = True
from check_includes import self_test  # noqa: E402

SOURCE = pathlib.Path(__file__).resolve().parent.parent / "src"
INSIDE, OUTSIDE = ("data/store", "data/replication"), ("control", "daemon", "data/export", "data/frontend")
CONSTANT = {"pool_ident", "pool_reactor", "mirror_reactor", "mirror_volume_id"}
DEFINITION = re.compile(r"^(static )?\w[^\n(;]*\b(\w+)\((?:const )?struct (?:pool|vol|mirror) \*[^;{]*\)\n\{\n(.*?)^\}", re.M | re.S)
GUARD = re.compile(r"\bRT_CLAIM\(|\bRT_VISIT\(|\bassert\(rt_may_change\(")
ONE_CALL = re.compile(r"\s*(?:return )?(\w+)\([^;]*\);\s*")


def text_of(folders: tuple[str, ...]) -> str:
    return "".join(path.read_text() for folder in folders for path in sorted((SOURCE / folder).rglob("*.[ch]"))
                   if not path.stem.endswith(("_test", "_fuzz")))


def check(inside: str, outside: str) -> list[str]:
    called = set(re.findall(r"(?<![>.\w])(\w+)\(", outside)) - set(re.findall(r"^static [^\n(]*\b(\w+)\(", outside, re.M))
    definitions = DEFINITION.findall(inside)
    guarded = {name for _, name, body in definitions if GUARD.search(body)} | CONSTANT
    guarded |= {name for _, name, body in definitions if (call := ONE_CALL.fullmatch(body)) and call[1] in guarded}
    return [f"{name} neither claims nor visits its reactor" for static, name, _ in definitions if not static and name in called - guarded]


SAMPLES = (
    ("int f(struct pool *p)\n{\n\treturn p->x;\n}\n", "f neither claims"),
    ("int f(const struct mirror *m,\n\tint y)\n{\n\treturn g(m);\n}\n", "f neither claims"),
    ("int f(struct pool *p)\n{\n\tRT_CLAIM(p->rt);\n\treturn p->x;\n}\n", None),
    ("int unused(struct vol *v)\n{\n\treturn v->x;\n}\n", None),
)


def main(arguments: list[str]) -> int:
    if arguments == ["--self-test"]:
        return int(self_test(SAMPLES, lambda sample: check(sample, "f(it);")))
    complaints = check(text_of(INSIDE), text_of(OUTSIDE))
    print("\n".join(complaints) or "every entry of the store and the mirror is guarded")
    return 1 if complaints else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
