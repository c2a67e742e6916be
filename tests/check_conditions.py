#!/usr/bin/env python3
"""Fails if the table of conditions disagrees with the Prometheus rules, the manual, the code or the tests.

    tests/check_conditions.py               check the tree
    tests/check_conditions.py --write       write each section's conditions into docs/troubleshooting.md
    tests/check_conditions.py --self-test   take each part away in turn, and see that it is reported
"""

import pathlib
import re
import sys
from collections.abc import Iterator

ROOT = pathlib.Path(__file__).resolve().parent.parent
TABLE = ROOT / "src/control/conditions/table.c"
PAGE = ROOT / "docs/troubleshooting.md"
ROW = re.compile(r'^\t\{"(\w+)", SEVERITY_(\w+), ([^,]+), "([\w ]+)",', re.M)
SECTION = re.compile(r"^(#+ (\w+)\n\n)(?:> .*\n\n)?", re.M)


def hold_text(hold: str) -> str:
    count, _, unit = hold.lower().partition(" * ")
    return "" if count == "0" else f"{count} {(unit or 'seconds')[:-1 if count == '1' else None]}"


def with_conditions(manual: str, rows: list[tuple[str, ...]]) -> str:
    """Each section begins with the conditions that lead to it, so that a search for a name in a message finds it."""
    def begun(section: re.Match[str]) -> str:
        names = [f"`{name}` ({severity.lower()}{' after ' + hold_text(hold) if hold_text(hold) else ''})"
                 for name, severity, hold, sections in rows if sections.split()[0] == section[2]]
        return section[1] + (f"> {', '.join(names)}\n\n" if names else "")
    return SECTION.sub(begun, manual)


def texts(folder: str, *patterns: str) -> str:
    return "\n".join(path.read_text(errors="replace") for pattern in patterns for path in sorted((ROOT / folder).rglob(pattern))
                     if path not in (TABLE, pathlib.Path(__file__).resolve()))


def tree() -> dict[str, str]:
    return {"table": TABLE.read_text(), "manual": PAGE.read_text(),
            "alerts": (ROOT / "deploy/helm/oxbow/files/oxbow-alerts.yml").read_text(),
            "code": texts("src/control", "*.c"), "tests": texts("tests", "*.c", "*.py")}


def faults(table: str, alerts: str, manual: str, code: str, tests: str) -> Iterator[str]:
    rows = ROW.findall(table)
    names = [row[0] for row in rows]
    headings = set(re.findall(r"^#+ (\w+)$", manual, re.M))
    covered = {section for row in rows for section in row[3].split()}
    tested = {name for call in re.findall(r"\bcondition_\w+\([^;\n]*(?:,\n[^;\n]*)*", tests) for name in re.findall(r'"(\w+)"', call)}
    if len(rows) != len(re.findall(r'^\t\{"', table, re.M)) or len(set(names)) != len(names):
        yield "a row of the table cannot be read, or has the name of another"
    yield from (f"the alert {name} has no row" for name in re.findall(r"- alert: (\w+)", alerts) if name not in covered)
    yield from (f"docs/troubleshooting.md has no section {name}" for name in sorted(covered - headings))
    yield from (f"the code finds {name}, which is no row" for name in re.findall(r'FIND\([^,]+, "(\w+)"', code) if name not in names)
    yield from (f"nothing finds {name}" for name in names if f'"{name}"' not in code)
    yield from (f"no test sees {name} begin and end" for name in names if name not in tested)
    if with_conditions(manual, rows) != manual:
        yield "docs/troubleshooting.md is out of date: run 'make docs'"


def self_test() -> None:
    whole = tree()
    for part, old, new, expected in (("alerts", "- alert: OxbowPoolFull", "- alert: OxbowNew", "OxbowNew has no row"),
                                     ("manual", "### OxbowPoolFull", "", "no section OxbowPoolFull"),
                                     ("code", '"PoolNearlyFull"', '"Misspelt"', "finds Misspelt"),
                                     ("code", '"PoolNearlyFull"', '"Misspelt"', "nothing finds PoolNearlyFull"),
                                     ("tests", '"PoolNearlyFull"', "", "no test sees PoolNearlyFull"),
                                     ("manual", "`PoolNearlyFull`", "", "out of date")):
        found = faults(**{**whole, part: whole[part].replace(old, new)})
        assert any(expected in fault for fault in found), f"not reported: {expected}"


if __name__ == "__main__":
    if sys.argv[1:] == ["--write"]:
        PAGE.write_text(with_conditions(PAGE.read_text(), ROW.findall(TABLE.read_text())))
    elif sys.argv[1:] == ["--self-test"]:
        self_test()
    else:
        sys.exit("\n".join(faults(**tree())) or None)
