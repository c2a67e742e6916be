#!/usr/bin/python3
"""Every `oxbow ...` command that a message, an alert or a page quotes names a verb and options that exist.

    tests/check_commands.py BUILD_DIR

The verbs and their options are read from the built program's --help. A command is what follows `oxbow` in quotes or backticks, after a
colon in a message, or at the start of a line of code in a page.
"""
import functools
import os
import re
import subprocess
import sys
from collections.abc import Iterator

ROOT = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
SEARCHED = ("src", "cmd", "dist", "deploy", "docs", "scripts", "README.md", "CONTRIBUTING.md")
GENERATED = ("dist/oxbow.1", "docs/cli.md")  # from the same tables as --help
C_STRINGS = re.compile(r'"(?:[^"\\\n]|\\.)*"(?:\s*"(?:[^"\\\n]|\\.)*")*')
QUOTED = re.compile(r"'oxbow ([^'\n]+)'|`oxbow ([^`\n]+)`")
IN_MESSAGE = re.compile(r"(?:^|: |\()oxbow ([^;:'`()\n]+)")
IN_CODE = re.compile(r"(?:^\s*(?:[ab]?[$#] |sudo )?|[;|&] |\$\()oxbow ([^;|&#>)\n]+)")
WORD = re.compile(r"[a-z][a-z-]*")
OPTION = re.compile(r"(?<![\w-])(--[a-z][a-z-]*|-[a-z])(?![\w-])")
GLOBALS_WITH_VALUE = ("-s", "--socket", "-o", "--output", "--token-file", "--ca-file", "--cert-file", "--key-file")
GLOBALS = {*GLOBALS_WITH_VALUE, "-q", "--quiet", "-h", "--help", "--version"}
# These tell a person what to run under 0.5.0, before the upgrade.
BEFORE_UPGRADE = {(path, "pool convert") for path in ("src/control/cluster/upgrade_check.c", "dist/oxbow-upgrade-check",
                                                      "docs/release-notes.md", "docs/upgrading.md")}
NOT_COMMANDS = ("asks the daemon", "copies through TLS")  # prose in the man page, and a key derivation label


def commands_in(path: str, text: str) -> Iterator[str]:
    """The words after `oxbow`."""
    pieces = [text]
    if path.endswith((".c", ".h")):
        literals = [re.sub(r'"\s*"', "", m.group())[1:-1].replace("\\n", "\n") for m in C_STRINGS.finditer(text)]
        pieces = [C_STRINGS.sub('""', text), *literals]
        yield from (m.group(1) for literal in literals for m in IN_MESSAGE.finditer(literal))
    elif path.endswith(".md"):
        is_fenced = False
        for line in text.splitlines():
            is_fenced ^= line.startswith("```")
            if is_fenced or line.startswith("    "):
                yield from (m.group(1) for m in IN_CODE.finditer(line))
    yield from (m.group(1) or m.group(2) for piece in pieces for m in QUOTED.finditer(piece))


@functools.cache
def help_of(oxbow: str, words: tuple[str, ...]) -> str | None:
    done = subprocess.run([oxbow, *words, "--help"], capture_output=True, text=True, stdin=subprocess.DEVNULL, timeout=30, check=False)
    return done.stdout if done.returncode == 0 else None


def complaint(oxbow: str, command: str) -> str | None:
    words = command.split()
    while words and words[0] in GLOBALS:
        words = words[2 if words[0] in GLOBALS_WITH_VALUE else 1:]
    if words[:1] == ["help"]:
        words = words[1:]
    words = [word.rstrip(".,") for word in words]
    if not words or not WORD.fullmatch(words[0]) or command.startswith(NOT_COMMANDS):
        return None  # a placeholder stands for the verb
    usage = help_of(oxbow, (words[0],))
    if usage is None:
        return f"there is no command \"{words[0]}\""
    if not usage.startswith(f"Usage: oxbow {words[0]}") and len(words) > 1:  # a noun that has verbs
        for verb in filter(WORD.fullmatch, words[1].replace("\\", "").split("|")):
            usage = help_of(oxbow, (words[0], verb))
            if usage is None:
                return f"\"{words[0]}\" has no verb \"{verb}\""
    listed = (line.strip().split("  ")[0] if line.lstrip().startswith("-") else line if line.startswith("Options") else ""
              for line in usage.splitlines())
    aliases = re.findall(r"\(also (--[a-z-]+)\)$", usage, re.M)
    unknown = set(OPTION.findall(command)) - GLOBALS - {*OPTION.findall(" ".join(listed)), *aliases}
    return f"it has no option {', '.join(sorted(unknown))}" if unknown else None


def self_test(oxbow: str) -> None:
    """A check that finds no command, or accepts every one, would pass for ever."""
    samples = {"a.c": 'hint("try \'oxbow volume "\n\t"mend db\'"); hint("run: oxbow pool list --deep"); /* `oxbow mend` */',
               "a.md": "    oxbow -s x.sock volume list --replicas 2  # text\n\nRun `oxbow volume create db --size 1G`.",
               "a.yml": "action: \"'oxbow replica mend {{ $labels.volume }}'\""}
    found = sorted(str(complaint(oxbow, command)) for path, text in samples.items() for command in commands_in(path, text))
    expected = ['"replica" has no verb "mend"', '"volume" has no verb "mend"', "None", "it has no option --deep",
                "it has no option --replicas", 'there is no command "mend"']
    if found != expected:
        sys.exit(f"the check is broken: of its own samples it says {found}")


def files() -> Iterator[str]:
    for top in SEARCHED:
        walked = [os.path.join(d, name) for d, _, names in os.walk(os.path.join(ROOT, top)) for name in names]
        yield from (os.path.relpath(path, ROOT) for path in sorted(walked or [os.path.join(ROOT, top)]))


def main(build_dir: str) -> int:
    oxbow = os.path.join(build_dir, "cmd", "oxbow")
    self_test(oxbow)
    count, complaints = 0, []
    for path in files():
        if path in GENERATED or path.endswith("_test.c"):
            continue
        with open(os.path.join(ROOT, path), encoding="utf-8", errors="replace") as file:
            commands = [c for c in commands_in(path, file.read()) if (path, c.strip()) not in BEFORE_UPGRADE]
        count += len(commands)
        complaints += [f"{path}: 'oxbow {c.strip()}': {said}" for c in commands if (said := complaint(oxbow, c))]
    print("\n".join(complaints) or f"{count} quoted commands exist")
    return 1 if complaints else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1]) if len(sys.argv) == 2 else __doc__)
