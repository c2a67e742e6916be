#!/usr/bin/python3
"""tests/released/interface_test.py [SURFACE]: all that the last release offered is still offered, or the release notes name it.

SURFACE (default: every */surface beside this file) has one fact a line: openapi.txt (operations, parameters, fields, types, roles),
commands.txt (verbs and options of oxbow, options of oxbowd and oxbow-csi), metrics.txt (names, types, labels) and session.txt (exit
statuses, fields and some values of real calls to three daemons). Only what a request must name may not grow.
A broken fact passes if the notes of the releases since then name its command, option, route, `field` or metric.
With --record FOLDER the facts of this build are written there instead.
"""
import glob
import json
import os
import re
import subprocess
import sys

import nbd

sys.dont_write_bytecode = True
from daemons import BIN, HERE, MIB, Wrong, cluster, need, scratch, until  # noqa: E402


def run(program, *words):
    return subprocess.run([f"{BIN}/{program}", *words], capture_output=True, text=True, stdin=subprocess.DEVNULL, timeout=120)


def openapi_facts(document):
    facts = set()

    def resolve(thing):
        while "$ref" in thing:
            target = document
            for step in thing["$ref"].split("/")[1:]:
                target = target[step]
            thing = target
        return thing

    def walk(schema, where, is_asked, depth=0):
        schema = resolve(schema)
        for part in schema.get("allOf", []) + schema.get("oneOf", []) + schema.get("anyOf", []):
            walk(part, where, is_asked, depth + 1)
        if "type" in schema:
            facts.update(f"{where} {kind}" for kind in ([schema["type"]] if isinstance(schema["type"], str) else schema["type"]))
        facts.update(f"{where} may be {value}" for value in schema.get("enum", []))
        facts.update(f"{where}.{name} " + ("MUST be given" if is_asked else "is always there") for name in schema.get("required", []))
        if depth < 8:
            for name, field in schema.get("properties", {}).items():
                walk(field, f"{where}.{name}", is_asked, depth + 1)
            if "items" in schema:
                walk(schema["items"], f"{where}[]", is_asked, depth + 1)

    for path, item in document["paths"].items():
        for method in {"get", "put", "post", "patch", "delete"} & set(item):
            operation, name = item[method], f"{method.upper()} {re.sub(r'{[^}]*}', '{}', path)}"
            facts.update((f"{name} is {operation['operationId']}", f"{name} role {operation.get('x-role')}"))
            for parameter in map(resolve, item.get("parameters", []) + operation.get("parameters", [])):
                if parameter["in"] != "path":
                    walk(parameter["schema"], where := f"{name} {parameter['in']}.{parameter['name']}", True)
                    if parameter.get("required"):
                        facts.add(f"{where} MUST be given")
            for content in resolve(operation.get("requestBody", {})).get("content", {}).values():
                walk(content.get("schema", {}), f"{name} body", True)
            for status, response in operation["responses"].items():
                if status.startswith("2") or (status, path) == ("default", "/v1/version"):
                    facts.add(f"{name} {status}")
                    for content in resolve(response).get("content", {}).values():
                        walk(content.get("schema", {}), f"{name} {status} answer", False)
    return facts


def options_in(text):
    lines = [re.split(r"\s{2,}", line.strip())[0] for line in text.splitlines() if re.match(r" {2,6}-", line)]
    return {option for line in lines for option in re.findall(r"(?:^|, )(--?[a-z][a-z-]*)", line)}


def command_facts():
    facts, text = set(), run("oxbow", "--help").stdout
    if "'oxbow NOUN --help'" in text:  # the releases list every verb at once
        helps = {noun: run("oxbow", noun, "--help").stdout for noun in re.findall(r"^  ([a-z]+) ", text, re.M)}
        text = "".join(f"  {noun} \n" if own.startswith(f"Usage: oxbow {noun}") else own for noun, own in helps.items())
    listed = re.findall(r"^  ([a-z]+(?: [a-z][a-z-]*)?)(?= )(?! *\|)", text, re.M)
    verbs = {tuple(found.split()) for found in listed} - {("generate", "man")}
    verbs |= {tuple(found.split()) for found in re.findall(r"^## (.*)", run("oxbow", "generate", "markdown").stdout, re.M)}  # hidden ones
    for verb in verbs | {("generate",)}:
        if (done := run("oxbow", *verb, "--help")).returncode == 0:
            facts.update(" ".join(("oxbow", *verb, *option)) for option in [()] + [(o,) for o in options_in(done.stdout)])
    for program in ("oxbow", "oxbowd", "oxbow-csi"):
        facts.update(f"{program} {option}" for option in options_in(run(program, "--help").stdout))
    return facts


def is_still_understood(fact):
    """An old spelling need not be in the help any more."""
    program, *words = fact.split()
    tries = (run(program, *words, *value, "--help") for value in ((), ("1",)))
    return any(done.returncode == 0 for done in tries)


def metric_facts(text):
    facts = {f"{name} {kind}" for name, kind in re.findall(r"^# TYPE (\S+) (\S+)", text, re.M)}
    for name, labels in re.findall(r"^(\w+)\{(.*)\} ", text, re.M):
        facts.update(f"{name} label {label}" for label in re.findall(r'(\w+)="(?:[^"\\]|\\.)*"', labels))
    return facts


FIXED = {"error", "name", "size_bytes", "block_size_bytes", "replicas", "spread", "locality", "iops", "write_bytes_per_s",
         "tags", "duty", "ready", "problem_count"}


def shape(value, where, key=None):
    yield where
    if isinstance(value, dict):
        for name, field in value.items():
            yield from shape(field, f"{where}.{name}", name)
    elif isinstance(value, list):
        for element in value:
            yield from shape(element, f"{where}[]")
    elif value is not None:
        yield f"{where} " + {bool: "boolean", str: "string"}.get(type(value), "number")
        if key in FIXED and "[]" not in where:
            yield f"{where} = {value}"


HOST = "nqn.2014-08.org.nvmexpress:uuid:00000000-0000-4000-8000-000000000001"
SESSION = f"""version; ready --wait 10; pool create ROOT/more.img --name more --size 32M; pool grow more --size 48M
pool tag p0 ssd,new; volume create one --size 8M --pool p0 --block-size 4096 --iops 5000 --id 00000000-0000-4000-8000-000000000002
volume create db --size 8M --replicas 3 --spread node --locality best-effort; volume create two --size 4M --pools p0,p1; WRITE
volume create one --size 4M --pool p0; volume show none-such; volume create bad; volume grow one --size 4M; volume grow one --size 16M
volume grow db --size 12M; volume limit one --write-bandwidth 100M --burst 2; volume show one; volume show p0/one
snapshot create one a; snapshot create db a; snapshot rename one@a b; snapshot show one@b; snapshot show db@a; snapshot usage one@b
snapshot list; snapshot list db; volume extents one; volume extents one@b; volume clone one@b twin; volume clone db@a db2
volume flatten twin --wait; volume revert one@b --yes; volume rename twin other; volume allow one {HOST} --generate-secret
GET /v1/volumes/one/hosts; volume disallow one --all --yes; GET /v1/volumes/one/reservation; volume unreserve one --yes
volume limit one --none; volume set db --replicas 3 --locality none; replica add two p2; WHOLE two 3; replica remove two p1 --yes
volume scrub db; SCRUBBED; volume why db; volume show db; volume list; OPEN; volume clients; volume delete one; volume delete one --yes
GET /v1/stats; METRICS; CLOSE; volume move two --to n2; node list; node pools; node cordon n1; node uncordon n1; cluster status
token create ci --role operate --expires 30d; token list; token revoke ci; job throttle 100M; job list; job throttle none; nvme list
ublk list; pool list; pool show p0; pool check p0; pool export more; pool import ROOT/more.img; snapshot delete one@b
volume delete other --yes; status; GET /v1/health; EVENTS; GET /v1/attachments; -q volume list; -q pool list
volume label db tier=gold; replica list db; lease show db; cluster settings; cluster set --scrub-every never; key list; FOLDER
target add shelf file://ROOT/shelf --passphrase-file ROOT/passphrase
target list; target show shelf; target check shelf; backup create db first --wait; backup list
backup show db@first; backup verify db; backup restore db@first back --replicas 2 --wait; backup show db@none-such
snapshot create-group both db back; snapshot list-groups
schedule create nightly --cron @yearly --backup shelf --label tier=gold --keep-daily 7; schedule show nightly; schedule list
schedule pause nightly; schedule delete nightly; snapshot delete-group both; backup delete db@first --yes; target remove shelf --yes"""


def session_facts(root):
    nodes = cluster(root, 3, 128 * MIB)
    node, facts, metrics = nodes[0], set(), set()
    for step in re.split(r"; |\n", SESSION):
        words = step.replace("ROOT", root).split()
        if step == "WRITE":
            for export in ("one", "p0/one", "db"):
                handle = until(lambda: node.open(export), f"NBD export {export}")
                handle.pwrite(b"x" * 8192, 0)
                need(handle.pread(8192, 0) == b"x" * 8192, f"{export} does not read what was written")
                handle.shutdown()
        elif step == "OPEN":
            handle = node.open("one")
        elif step == "CLOSE":
            handle.shutdown()
        elif step == "FOLDER":
            os.mkdir(f"{root}/shelf")
            with open(f"{root}/passphrase", "w", encoding="ascii") as file:
                file.write("a passphrase for the shelf")
        elif step == "SCRUBBED":
            until(lambda: node.api("GET", "/v1/volumes/db")["scrub"]["last_finished"], "result of the scrub")
        elif step == "METRICS":
            metrics = metric_facts(node.api("GET", "/metrics"))
        elif words[0] == "WHOLE":
            until(lambda: node.is_whole(words[1], int(words[2])), f"health of {words[1]}")
        elif step == "EVENTS":  # what every event has
            events = node.api("GET", "/v1/events?limit=1000")["events"]
            facts.update(shape({key: value for key, value in events[0].items() if all(key in event for event in events)}, "an event"))
        elif words[0] == "GET":
            facts.update(shape(node.api(*words), f"{step}: answer"))
        elif words[0] == "-q":
            facts.update(f"{step}: prints {line}" for line in run("oxbow", "-s", node.socket, *words).stdout.split())
        else:
            done = run("oxbow", "-s", node.socket, "-o", "json", *words)
            facts.add(f"{step}: status {done.returncode}")
            for stream, text in (("answer", done.stdout), ("stderr", done.stderr)):
                if text[:1] in ("{", "["):
                    answer = json.JSONDecoder().raw_decode(text)[0]
                    # A short flatten may end before its answer is made. The answer to `volume clone` shows the origin's type too.
                    if words[:2] == ["volume", "flatten"] and not answer["is_clone"] and answer["origin_id"] is None:
                        answer["origin_id"] = "ended"
                    facts.update(shape(answer, f"{step}: {stream}"))
    facts.add(f"no daemon: status {run('oxbow', '-s', f'{root}/none.sock', 'volume', 'list').returncode}")
    return facts, metrics, node.api("GET", "/v1/openapi.json")


def facts_now():
    session, metrics, document = session_facts(scratch())
    return {"openapi": openapi_facts(document), "commands": command_facts(), "metrics": metrics, "session": session}


def record(folder, now):
    """Leaves out the time since which a new replica is not in sync, which an answer has only if it comes before the rebuild."""
    os.makedirs(folder, exist_ok=True)
    for part, facts in now.items():
        with open(f"{folder}/{part}.txt", "w") as file:
            file.writelines(fact + "\n" for fact in sorted(facts) if not fact.endswith(".status.replicas[].since string"))


def is_of_passing_condition(fact, facts):
    """Just after its replicas change, a volume holds requests for a moment, and an answer may or may not catch that as a condition.
    If it does, the condition's fields are compared."""
    answer, found, _ = fact.partition(".mirror.conditions[]")
    return bool(found) and answer.startswith(("replica add ", "replica remove ")) and answer + found not in facts


def is_announced(part, fact, notes, facts):
    words = fact.split()
    if part == "metrics":
        names = words[:1]
    elif part == "commands":
        command = [word for word in words if not word.startswith("-")]
        names = [words[-1] if words[-1].startswith("-") else " ".join(words[1:])]
        if " ".join(command) not in facts and command[1:]:  # its options go with a command
            names = [" ".join(command[1:])]
        if words[-1].endswith("-"):  # the recording cuts a name at a digit
            names = re.findall(rf"{words[-1]}\d+", notes)
    else:
        where = words[2:4] if part == "openapi" else fact.partition(": ")[2].split()[:1]
        names = [f"`{field}`" for field in re.findall(r"\.(\w+)", " ".join(where))]
        route = " ".join(words[:2])
        if not names or (part == "openapi" and not any(now.startswith(f"{route} ") for now in facts)):
            names = [route]
    return any(re.search(rf"(?<![\w-]){re.escape(name)}(?![\w-])", notes) for name in names)


def compare(surface, now):
    release = os.path.basename(os.path.dirname(os.path.abspath(surface)))
    with open(f"{HERE}/../../docs/release-notes.md", encoding="utf-8") as file:
        notes = re.sub(r"\{\w+\}", "{}", file.read()).partition(f"\n## {release}")[0]
    broken, count = [], 0
    for part, facts in now.items():
        with open(f"{surface}/{part}.txt") as file:
            then = set(file.read().splitlines())
        count += len(then)
        broken += [f"gone ({part}): {fact}" for fact in sorted(then - facts)
                   if not fact.endswith("MUST be given") and not (part == "commands" and is_still_understood(fact))
                   and not is_of_passing_condition(fact, facts) and not is_announced(part, fact, notes, facts)]
        for fact in sorted(facts - then):
            if fact.endswith("MUST be given") and not is_announced(part, fact, notes, facts):
                method, path, field = fact.split()[:3]
                parent = field.rpartition(".")[0]  # of a new operation, or inside a new field, anything may be demanded
                if any(old.startswith(f"{method} {path} " + ("is " if "." not in parent else f"{parent} ")) for old in then):
                    broken.append(f"new ({part}): {fact}")
    for line in broken[:40]:
        print(line)
    print(f"{len(broken)} of {count} facts of the interface of {release} are broken without a release note")
    return 1 if broken else 0


def main(arguments):
    try:
        now = facts_now()
    except (Wrong, nbd.Error, ValueError) as why:
        print(f"FAILED {why}")
        return 1
    if arguments[:1] == ["--record"]:
        record(arguments[1], now)
        return 0
    return max(compare(surface, now) for surface in arguments or sorted(glob.glob(f"{HERE}/*/surface")))


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
