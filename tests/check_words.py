#!/usr/bin/env python3
"""Fails if text that users read contains a term that Oxbow has replaced with the field's standard one.

    tests/check_words.py               check the tree
    tests/check_words.py --self-test   plant each term in each kind of text and see that it is reported

It reads the C string literals that contain a space, the files in dist/ and deploy/, the Debian package descriptions, the
descriptions in docs/openapi.json and the help lines of the Makefile. Identifiers, comments and single words such
as JSON field names keep the old terms, because programs depend on them.

It also fails if code searches a message for words. Errors have reasons for that, and src/base/wording.c has the exceptions.
"""
import json
import re
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple


class Term(NamedTuple):
    pattern: str
    standard: str
    example: str


# Only terms that have no innocent meaning: "copy" as a verb, for one, is fine.
TERMS = (
    Term(r"mirrored", "replicated", "a mirrored volume"),
    Term(r"(a|its|each|one|that|the last) copy (in|is|was|on|of (a|the) volume)", "replica", "its copy in pool a"),
    Term(r"(its|the|of|two|[0-9]+|%u) copies", "replicas", "2 of the 3 copies"),
    Term(r"volumes? of one pool", "local volume", "a volume of one pool"),
    Term(r"(its|whose|another|volume's) home", "primary", "its home is gone"),
    Term(r"signs? of life", "heartbeat", "no sign of life"),
    Term(r"does not answer", "is unreachable", "the node does not answer"),
    Term(r"(on|off the) record", "stored in the metastore", "it is on record"),
    Term(r"anew", "rebuilt, recreated", "it is made anew"),
    Term(r"being filled", "rebuilding", "it is being filled"),
    Term(r"put out", "marked failed", "it is put out"),
    Term(r"(a|its|the|no|cluster's) ticket", "join token", "print the ticket"),
    Term(r"young(er|est)", "newer, latest", "the youngest snapshot"),
    Term(r"keepsakes?", "the replica's metadata copy", "a replica's keepsake"),
    Term(r"in the clear", "unencrypted", "it came in the clear"),
)

# Literals that programs depend on.
FIXED = {
    "oxbow copies through TLS",  # an input to the key derivation between nodes
    "put out",  # a value of the JSON field mirror.doing
}

# Test code, and the simulator's checkers, which report in the terms of the code they check.
NOT_FOR_USERS = re.compile(r"_(test|fuzz|contract|rig)\.[ch]$|^src/sim/(?!run/)")

LITERAL = r'"(?:\\.|[^"\\\n])*"'
C_TOKEN = re.compile(r"/\*.*?\*/|//[^\n]*|'(?:\\.|[^'\\\n])*'"
                     rf"|static_assert\((?:{LITERAL}|[^;\"])*"
                     rf"|(?P<text>{LITERAL}(?:[\s\\]*{LITERAL})*)", re.S)


# A search in something that is named like a message, for a literal; in the console also by a regular expression.
PROSE = r"\b(?:\w*_)?(?:message|hint|why|words|error|detail|advice)\b"
WORD_SEARCH = re.compile(rf"\b(?:strstr|strcasestr|strncmp|strncasecmp|text_has_prefix\w*)\((?:[^;,()]|\([^;()]*\))*?"
                         rf'(?:{PROSE}[\w.>-]*|\([^;()]*{PROSE}"\)),\s*"'
                         rf"|{PROSE}\??\.(?:includes|startsWith|endsWith|match|search|indexOf)\(|/\w*\.test\([\w.?]*{PROSE}\)")
MAY_SEARCH_WORDS = {"src/base/wording.c", "src/control/migrate/records.c"}


def word_searches(root: Path) -> Iterator[str]:
    for path in sorted(path for pattern in ("src/**/*.[ch]", "cmd/*.c", "console/src/**/*.ts*") for path in root.glob(pattern)):
        name, source = str(path.relative_to(root)), path.read_text(encoding="utf-8")
        if name not in MAY_SEARCH_WORDS and not NOT_FOR_USERS.search(name):
            for found in WORD_SEARCH.finditer(source):
                line = source.count("\n", 0, found.start()) + 1
                yield f"{name}:{line}: this depends on the words of a message: compare a reason (src/base/wording.h)"


def c_texts(source: str) -> Iterator[tuple[int, str]]:
    """Adjacent literals are joined, because clang-format breaks a sentence anywhere."""
    for token in C_TOKEN.finditer(source):
        text = "".join(part[1:-1] for part in re.findall(LITERAL, token["text"] or ""))
        if " " in text and text not in FIXED:
            yield source.count("\n", 0, token.start()) + 1, text.replace("\\n", " ")


def texts_of(name: str, source: str) -> Iterator[tuple[int, str]]:
    if name.endswith((".c", ".h")):
        yield from c_texts(source)
    elif name.endswith(".json"):
        for found in re.finditer(rf'"(?:description|summary|title|legendFormat)":\s*({LITERAL})', source):
            yield source.count("\n", 0, found.start()) + 1, json.loads(found[1])
    else:
        for number, line in enumerate(source.splitlines(), 1):
            yield number, line.partition("## ")[2] if name == "Makefile" else line


def check(root: Path) -> list[str]:
    globs = ("src/**/*.[ch]", "cmd/*.c", "dist/*", "deploy/**/*", "debian/control", "docs/openapi.json", "Makefile")
    complaints = list(word_searches(root))
    for path in sorted(path for pattern in globs for path in root.glob(pattern)):
        name = str(path.relative_to(root))
        if NOT_FOR_USERS.search(name) or not path.is_file():
            continue
        for number, text in texts_of(name, path.read_text(encoding="utf-8")):
            for term in TERMS:
                if found := re.search(rf"(?<![\w-])(?:{term.pattern})\b", text, re.I):
                    complaints.append(f'{name}:{number}: "{found[0]}": say {term.standard}')
    return complaints


def complaints_about(name: str, source: str) -> list[str]:
    with tempfile.TemporaryDirectory() as directory:
        path = Path(directory, name)
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(source, encoding="utf-8")
        return check(Path(directory))


def self_test() -> list[str]:
    failures = []
    for term in TERMS:
        text, middle = term.example, len(term.example) // 2
        read_by_users = (
            ("src/cli/a.c", f'/* a " */ char c = \'"\';\nputs("{text}");'),
            ("cmd/a.c", f'\nputs("{text[:middle]}"\n     "{text[middle:]}");'),
            ("dist/a.8", f".TP\n{text.capitalize()}"),
            ("debian/control", f"Description: a\n {text}"),
            ("docs/openapi.json", f'{{\n"summary": "{text}"}}'),
            ("Makefile", f"\na: ## {text}"),
        )
        not_read = (
            ("src/cli/a.c", f'/* "{text}" */ // "{text}"\nstatic_assert(1, "{text}");'),
            ("src/cli/a_test.c", f'puts("{text}");'),
            ("docs/openapi.json", f'{{"enum": ["{text}"]}}'),
            ("Makefile", f"# {text}"),
        )
        for name, source in read_by_users:
            if not any(c.startswith(f"{name}:2: ") and c.endswith(term.standard) for c in complaints_about(name, source)):
                failures.append(f'"{text}" in {name} was not reported')
        for name, source in not_read:
            failures += [f"wrongly reported: {c}" for c in complaints_about(name, source)]
    for name, source, is_search in (
        ("src/a.c", 'if (strstr(why->message, "is full"))', True),
        ("src/a.c", 'strstr(js_path_text(a.body, "hint"),\n"erase")', True),
        ("src/a.c", '!strstr(last->check_error, " lacks ")', True),
        ("console/src/a.ts", 'if (!hint.includes("--force"))', True),
        ("console/src/a.tsx", "/full/.test(error.message)", True),
        ("src/a.c", 'strstr(route->path, "/{job}") && why_set(why, "no")', False),
        ("src/a.c", 'strcmp(js_path_text(a.body, "reason"), "PoolNotFound")', False),
    ):
        if bool(complaints_about(name, source)) != is_search:
            failures.append(f"{'not' if is_search else 'wrongly'} reported: {source}")
    plain = 'get("mirrored"); puts("copy the volume; a replica is offline; --copies is an alias");'
    return failures + [f"wrongly reported: {c}" for c in complaints_about("src/a.c", plain)]


def main() -> int:
    if sys.argv[1:] not in ([], ["--self-test"]):
        print(__doc__, file=sys.stderr)
        return 2
    problems = self_test() if sys.argv[1:] else check(Path(__file__).resolve().parent.parent)
    for problem in problems:
        print(problem)
    return 1 if problems else 0


if __name__ == "__main__":
    sys.exit(main())
