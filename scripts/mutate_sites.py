"""Finds the places in a C file where scripts/mutate.py can change one thing. It reads tokens, not types: the compiler rejects the rest."""
import collections
import hashlib
import re
from typing import Iterator, NamedTuple

TOKEN = re.compile(r"""
    (?P<skip>\s+ | /\*.*?\*/ | //[^\n]* | \#(?:\\\n|[^\n])*)
  | "(?:\\.|[^"\\])*" | '(?:\\.|[^'\\])*' | \w+
  | <<= | >>= | -> | \+\+ | -- | << | >> | && | \|\| | [-+*/%&|^<>=!]= | .
""", re.S | re.X)

FLIPPED = {"==": "!=", "!=": "==", "<": ">=", ">=": "<", ">": "<=", "<=": ">"}
OFF_BY_ONE = {"<": "<=", "<=": "<", ">": ">=", ">=": ">"}
LOGIC = {"&&": "||", "||": "&&"}
# Positions in a volume, by the project's naming. Lengths are left out: nearly all have a bound far below 4 GiB.
POSITION = re.compile(r"(\w+_)?(offset|end|size|from|to|at|next|start)_bytes")
NOT_MUTATED = re.compile(r"\w*assert\w*|LOG_[A-Z]+|\w*invariant\w*")  # calls, and functions of such a name
DECLARATION = re.compile(r"struct|enum|union|const|static|unsigned|int|bool|char|void|double|alignas|_Alignas|\w+_t")
CLOSER = {"(": ")", "[": "]", "{": "}"}


class Token(NamedTuple):
    text: str
    start: int
    end: int


class Edit(NamedTuple):
    kind: str
    first: int  # tokens, both included
    last: int
    replacement: str


class Mutant(NamedTuple):
    id: str  # from the file, the function, the text of the line and the change: it stays when lines shift
    path: str
    line: int
    function: str
    kind: str
    before: str  # the lines that change, without their layout
    after: str
    start: int
    end: int
    replacement: str

    def applied_to(self, source: str) -> str:
        """Line numbers stay as they are, so that equivalent code compiles to the same object."""
        return source[:self.start] + self.replacement + "\n" * source.count("\n", self.start, self.end) + source[self.end:]


def closing(words: list[str], i: int) -> int:
    """The bracket that closes the one at i."""
    depth = 0
    for j in range(i, len(words)):
        depth += (words[j] == words[i]) - (words[j] == CLOSER[words[i]])
        if depth == 0:
            return j
    raise ValueError(f"an unclosed {words[i]}")


def until(words: list[str], i: int, *ends: str) -> int:
    """The next of `ends` outside brackets, or the bracket that closes what i is in."""
    while words[i] not in (*ends, *CLOSER.values()):
        i = (closing(words, i) if words[i] in CLOSER else i) + 1
    return i


def functions(words: list[str]) -> Iterator[tuple[str, int, int]]:
    """The name of each function, and the braces of its body."""
    i, name = 0, ""
    while i < len(words):
        if words[i] == "(":
            name = words[i - 1]
        if words[i] == "{" and words[i - 1] == ")":
            yield name, i, closing(words, i)
        i = (closing(words, i) if words[i] in CLOSER else i) + 1


def excluded(words: list[str], first: int, last: int) -> set[int]:
    """Tokens of asserts and log lines."""
    found: set[int] = set()
    for i in range(first, last):
        if words[i + 1] != "(":
            continue
        end = closing(words, i + 1)
        if NOT_MUTATED.fullmatch(words[i]):
            found.update(range(i, end + 1))
    return found


def statements(words: list[str], first: int, last: int) -> Iterator[tuple[int, int]]:
    """Those that can be dropped: calls, assignments, and jumps without a value."""
    i = first
    while i < last:
        word = words[i]
        if word in ("{", "}", "else", "do", ";"):
            i += 1
        elif word in ("case", "default") or words[i + 1] == ":":
            i = until(words, i, ":") + 1
        elif word in ("if", "for", "while", "switch") or "_for_each" in word:
            i = closing(words, i + 1) + 1
        else:
            end = until(words, i, ";")
            is_declaration = DECLARATION.fullmatch(word) or word.isidentifier() and words[i + 1].isidentifier()
            if not is_declaration and (word != "return" or end == i + 1) and words[i:i + 3] != ["(", "void", ")"]:
                yield i, end
            i = end + 1


def edits(words: list[str], first: int, last: int) -> Iterator[Edit]:
    for start, end in statements(words, first, last):
        yield Edit("drop", start, end, ";")
    for i in range(first, last):
        word = words[i]
        for kind, table in (("flip", FLIPPED), ("off-by-one", OFF_BY_ONE), ("logic", LOGIC)):
            if word in table:
                yield Edit(kind, i, i, table[word])
        if word == "1" and words[i - 1] in ("+", "-"):
            yield Edit("off-by-one", i, i, "0")
        if POSITION.fullmatch(word) and words[i + 1] in (",", ")", ";", "+", "-", "/", "%", ">>", "}", *FLIPPED):
            start = i
            while words[start - 1] in ("->", ".") and words[start - 2].isidentifier():
                start -= 2
            if words[start - 1] in ("(", ",", "=", "+", "-", "return", "?", ":", *LOGIC, *FLIPPED):
                yield Edit("narrow", start, start, "(uint32_t)" + words[start])


def mutants_of(path: str, source: str) -> Iterator[Mutant]:
    tokens = [Token(m[0], m.start(), m.end()) for m in TOKEN.finditer(source) if not m["skip"]]
    words = [token.text for token in tokens]
    seen: collections.Counter[str] = collections.Counter()
    for function, first, last in functions(words):
        if NOT_MUTATED.fullmatch(function):
            continue
        skipped = excluded(words, first, last)
        for edit in edits(words, first, last):
            if edit.first in skipped:
                continue
            start, end = tokens[edit.first].start, tokens[edit.last].end
            head, tail = source[source.rfind("\n", 0, start) + 1:start], source[end:source.index("\n", end)]
            before, after = (" ".join(re.sub(r"/\*.*", "", head + middle + tail).split())
                             for middle in (source[start:end], edit.replacement))
            key = f"{path.rsplit('/', 1)[-1]} {function} {before} {after}"
            seen[key] += 1
            digest = hashlib.sha256(f"{key} {seen[key]}".encode()).hexdigest()[:8]
            yield Mutant(digest, path, source.count("\n", 0, start) + 1, function, edit.kind, before, after, start, end, edit.replacement)
