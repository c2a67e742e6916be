#!/usr/bin/python3
"""The API over its real socket: docs/openapi.json is exactly what the daemon does.

    tests/api/api_test.py [NAME ...]      tests whose name contains one of these
"""
import concurrent.futures
import contextlib
import json
import keyword
import os
import pathlib
import re
import struct
import subprocess
import sys
import urllib.parse

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import harness
from backup import longhorn_fixture
from frontends import nvme_wire as wire
from harness import GIB, MIB, SECRET, Gone, Refused, expect, new_id

OPENAPI = os.path.join(harness.ROOT, "docs", "openapi.json")


def openapi():
    with open(OPENAPI, encoding="utf-8") as file:
        return json.load(file)


def pool_option(directory):
    return ["--init-pool", f"{directory}/pool,{GIB}", "--nvme", "tcp:127.0.0.1:0", "--nvme-insecure"]


def make_pool(daemon, path, name):
    return daemon.api.call("POST", "/v1/pools", {"path": path, "name": name, "size_bytes": 64 * MIB, "id": new_id()})


def condition_of(daemon, pool):
    try:
        conditions = daemon.api.call("GET", f"/v1/pools/{pool}")["conditions"]
    except Refused as no:
        expect(no.status == 503, f"{no}")  # the list of pools has not been read yet
        return None
    return conditions[0]["reason"] if conditions else None


def is_answering(daemon):
    try:
        return daemon.api.call("GET", "/v1/health")
    except Gone:
        return False


# ---- the file against the table of routes ------------------------------------------------------------------------------

METHODS = ("get", "post", "put", "patch", "delete")
TYPE_SCHEMAS = {
    "name": lambda s: s["type"] == "string" and "pattern" in s,
    "reference": lambda s: s["type"] == "string" and s["minLength"] == 1,
    "path": lambda s: s["type"] == "string" and s["maxLength"] == 255,
    "uuid": lambda s: s["type"] == "string" and s["format"] == "uuid",
    "bytes": lambda s: s["type"] == "integer" and s["minimum"] >= 0,  # a narrower range is tried on a daemon
    "block_size": lambda s: s["type"] == "integer" and s["enum"] == [512, 4096],
    "count": lambda s: s["type"] == "integer" and s["minimum"] == 1 and s["maximum"] <= 10000,
    "wait": lambda s: s["type"] == "integer" and (s["minimum"], s["maximum"]) == (0, 300),
    "bool": lambda s: s["type"] == "boolean",
    "text": lambda s: s["type"] == "string" and "minLength" not in s,
    "references": lambda s: s["type"] == "array" and (s["minItems"], s["maxItems"]) in ((1, 100), (1, 1000)),
    "labels": lambda s: s["type"] == "object" and s["additionalProperties"]["type"] == "string",
    "long_text": lambda s: s["type"] == "string" and s["maxLength"] == 32768,
    "uuids": lambda s: s["type"] == "string" and (s["minLength"], s["maxLength"]) == (36, 100 * 37 - 1),
    "object": lambda s: s["type"] == "object",
    "cursor": lambda s: s["type"] == "string" and s["maxLength"] == 4096,
    "ticket": lambda s: s["type"] == "string" and s["maxLength"] == 32768,
}


def server_routes():
    done = subprocess.run([harness.OXBOWD, "--routes"], capture_output=True, text=True, check=True)
    return {(r["method"].lower(), r["path"]): r for r in json.loads(done.stdout)}


def file_operations(document):
    return {(m, path): operation for path, item in document["paths"].items() for m, operation in item.items() if m in METHODS}


def body_schema(operation):
    if "application/json" not in operation.get("requestBody", {}).get("content", {}):
        return {"properties": {}, "required": []}
    return operation["requestBody"]["content"]["application/json"]["schema"]


def fields_differ(where, fields, described):
    """`described` is name -> (schema, required)."""
    expect({f["name"] for f in fields} == set(described), f"{where}: {sorted(described)} in the file")
    for field in fields:
        schema, required = described[field["name"]]
        expect(field["required"] == required, f"{where}: required of {field['name']}")
        expect(TYPE_SCHEMAS[field["type"]](schema), f"{where}: {field['name']} is {field['type']}, not {schema}")


def every_route_is_in_the_file_as_the_server_enforces_it_and_no_other():
    routes, operations = server_routes(), file_operations(openapi())
    expect(set(routes) == set(operations), f"routes differ: {set(routes) ^ set(operations)}")
    for key, route in routes.items():
        operation, where = operations[key], " ".join(key)
        parameters = operation.get("parameters", [])
        in_path = [p["name"] for p in parameters if p["in"] == "path"]
        expect(in_path == re.findall(r"{(\w+)}", key[1]), f"{where}: path parameters {in_path}")
        fields_differ(where, route["query"], {p["name"]: (p["schema"], p["required"]) for p in parameters if p["in"] == "query"})
        body = body_schema(operation)
        required = set(body.get("required", []))
        fields_differ(where, route["body"], {name: (s, name in required) for name, s in body["properties"].items()})
        if route["body"]:
            expect(body["additionalProperties"] is False, f"{where}: unknown fields are refused")
            expect(operation["requestBody"]["required"] == bool(required), f"{where}: requestBody.required")
        expect(operation["x-role"] == route["role"], f"{where}: x-role {operation['x-role']}, and it needs {route['role']}")
        statuses = set(operation["responses"]) - {"default"}
        expect(statuses == set(route["statuses"].split()), f"{where}: statuses {sorted(statuses)}")


def every_reference_in_the_file_resolves_and_every_schema_is_used():
    document = openapi()
    text = json.dumps(document)
    for reference in set(re.findall(r'"\$ref": "#/([^"]+)"', text)):
        at = document
        for part in reference.split("/"):
            expect(part in at, f"#/{reference} is not there")
            at = at[part]
    for name in document["components"]["schemas"]:
        expect(f'#/components/schemas/{name}"' in text, f"nothing uses the schema {name}")
    ids = [o["operationId"] for o in file_operations(document).values()]
    expect(len(ids) == len(set(ids)), "an operationId twice")


def the_file_has_nothing_that_generators_and_validators_refuse():
    def check(thing):
        expect("nullable" not in thing or ("type" in thing and None in thing.get("enum", [None])), f"null does not fit {thing}")
        if thing.get("in") == "path":  # it becomes a variable
            expect(not keyword.iskeyword(thing["name"]) and thing["name"] not in ("export", "default", "new", "delete"), f"{thing}")
        return thing

    json.loads(json.dumps(openapi()), object_hook=check)


def the_daemon_takes_numbers_up_to_the_files_limits_and_no_further():
    schedule = {"cron": "0 0 1 1 *", "action": "backup", "all_volumes": True}
    volume, read = {"name": "n", "size_bytes": MIB, "replicas": 1}, {"offset_bytes": 0, "length_bytes": 4096}
    requests = {
        "putToken": {"role": "read"}, "createVolume": volume, "beginImport": volume, "checkPlacement": {"size_bytes": MIB, "replicas": 1},
        "createSchedule": {"name": "x", **schedule}, "replaceSchedule": schedule, "readSnapshot": read, "readBackup": read,
        "restoreBackup": {"name": "n", "standby": True, "replicas": 1}, "runRestorePlan": {"standby": True},
    }
    names, wrong = {"volume": "v", "snapshot": "v@s", "backup": "v@b"}, []
    with harness.scratch_dir() as directory, harness.running_daemon(directory, *pool_option(directory)) as daemon:
        daemon.oxbow("volume", "create", "v", "--size", "16M", "--replicas", "1")
        daemon.api.snapshot_create("v", "s")
        daemon.oxbow("target", "add", "x", f"{directory}/backups", "--no-encrypt")
        daemon.oxbow("backup", "create", "v", "b", "--wait")
        daemon.api.call("POST", "/v1/schedules", requests["createSchedule"])
        requests["createTarget"] = {"name": "x", "url": f"{directory}/backups"}
        for (method, path), operation in file_operations(openapi()).items():
            name, target = operation["operationId"], re.sub(r"{(\w+)}", lambda m: names.get(m[1], "x"), path)
            fields = {p["name"]: p["schema"] for p in operation.get("parameters", [])} | body_schema(operation)["properties"]
            for field, schema in fields.items():
                if "maximum" not in schema or field == "wait":
                    continue
                least, most = schema["minimum"], schema["maximum"]
                for value in (least - 1, most + schema.get("multipleOf", 1), least, most):
                    if field == "immutable_s" and value == most:  # a folder cannot lock
                        continue
                    request, refusal = {**requests.get(name, {}), field: value}, None
                    if "target" in fields and "{target}" not in path:
                        request["target"] = "x"
                    if "name" in request:
                        request["name"] = f"n{new_id()[:8]}"
                    if field == "min_in_sync" and value == most:
                        request["replicas"] = most
                    try:
                        if method == "get":
                            daemon.api.call("GET", f"{target}?{urllib.parse.urlencode(request)}")
                        else:
                            daemon.api.call(method.upper(), target, request)
                    except json.JSONDecodeError:  # a volume's bytes
                        pass
                    except Refused as no:
                        refusal = no
                    if (refusal is not None and refusal.status == 400) == (least <= value <= most):
                        wrong.append(f"{name} with {field}={value}: {refusal}")
    expect(not wrong, "\n".join(wrong))


# ---- answers against their schemas ---------------------------------------------------------------------------------------

class Checker:
    """Calls the API and holds each answer against the file. Remembers what was seen."""

    def __init__(self, api):
        self.api, self.document, self.seen = api, openapi(), set()
        self.patterns = [(m, path, re.compile("^" + re.sub(r"{\w+}", "[^/]+", path) + "$"))
                         for m, path in file_operations(self.document)]

    def resolve(self, schema):
        while "$ref" in schema:
            at = self.document
            for part in schema["$ref"][2:].split("/"):
                at = at[part]
            schema = at
        return schema

    def operation(self, method, target):
        path = target.partition("?")[0]
        matches = [p for m, p, pattern in self.patterns if m == method.lower() and pattern.match(path)]
        expect(matches, f"{method} {path} is not in the file")
        return min(matches, key=lambda p: p.count("{"))

    def call(self, method, target, body=None, status=200):
        """Returns the answer; the status must be the one given and in the file."""
        path = self.operation(method, target)
        try:
            found, answer = None, self.api.call(method, target, body)
        except Refused as no:
            found, answer = no.status, no.body
        responses = self.document["paths"][path][method.lower()]["responses"]
        expect((found or status) == status, f"{method} {target}: {found}, wanted {status}: {answer}")
        expect(str(status) in responses or status >= 400, f"{method} {path}: {status} is not in the file")
        self.seen.add((method.lower(), path, str(status)))
        response = self.resolve(responses.get(str(status), responses["default"]))
        for kind, content in response.get("content", {}).items():
            if kind == "application/json":
                self.match(answer, content["schema"], f"{method} {target}")
        return answer

    def match(self, value, schema, where):
        schema = self.resolve(schema)
        if "anyOf" in schema:  # a reference, or null
            schema = self.resolve(schema["anyOf"][value is None])
        if value is None:
            expect(schema.get("nullable"), f"{where} is null")
            return
        kinds = {"object": dict, "array": list, "string": str, "integer": int, "boolean": bool}
        expect(type(value) is kinds[schema["type"]], f"{where}: {value!r} is no {schema['type']}")
        if "enum" in schema:
            expect(value in schema["enum"], f"{where}: {value!r} is not one of {schema['enum']}")
        if schema.get("format") == "uuid":
            expect(re.match(r"^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$", value), f"{where}: {value!r} is no uuid")
        if schema.get("format") == "date-time":
            expect(re.match(r"^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z$", value), f"{where}: {value!r} is no time")
        for item in value if isinstance(value, list) else ():
            self.match(item, schema["items"], where + "[]")
        if isinstance(value, dict):
            self.match_object(value, schema, where)

    def match_object(self, value, schema, where):
        missing = set(schema.get("required", ())) - set(value)
        expect(not missing, f"{where}: {missing} missing")
        for key, member in value.items():
            if key in schema.get("properties", ()):
                self.match(member, schema["properties"][key], f"{where}.{key}")
            else:
                expect(schema.get("additionalProperties"), f"{where}: {key} is not in the file")


@contextlib.contextmanager
def followed(socket_path, query="", last_id=None):
    """The lines of a stream of events, as they come."""
    connection = harness.UnixConnection(socket_path, 30)
    try:
        connection.request("GET", "/v1/events/stream" + query, headers={"Last-Event-ID": str(last_id)} if last_id else {})
        response = connection.getresponse()
        expect((response.status, response.headers["content-type"]) == (200, "text/event-stream"), f"{response.status} {response.headers}")
        yield (line.decode().rstrip("\n") for line in iter(response.readline, b""))
    finally:
        connection.close()


def events_in(lines, count):
    found = []
    while len(found) < count:
        line = next(lines)
        if line.startswith("data: "):
            found.append(json.loads(line.removeprefix("data: ")))
        if found and found[-1]["event"] == "api.change":
            found.pop()
    return found


def walk_master_keys(check, directory):
    secret = {"name": "secret", "size_bytes": MIB, "encrypted": True}
    check.call("POST", "/v1/master-keys/rotate", status=409)
    check.call("POST", "/v1/volumes", secret, status=409)
    pathlib.Path(directory, "master.key").write_text(bytes(range(32)).hex(), encoding="ascii")
    check.call("POST", "/v1/master-keys/rotate?wait=1")
    check.call("POST", "/v1/volumes", secret, status=201)
    check.call("GET", "/v1/master-keys")
    check.call("DELETE", "/v1/volumes/secret", status=204)


def walk_daemon(check):
    for target in ("/v1/version", "/v1/health", "/v1/ready?wait=5", "/v1/stats", "/v1/events?limit=5", "/v1/pools",
                   "/v1/volumes", "/v1/snapshots", "/v1/jobs", "/v1/health/cluster", "/v1/health/report", "/v1/cluster/settings"):
        check.call("GET", target)
    check.call("GET", "/v1/health/report?volumes=some", status=400)
    check.call("PATCH", "/v1/cluster/settings", {"default_replicas": 8}, status=400)
    check.call("PATCH", "/v1/cluster/settings", {"default_replicas": 0})
    for method in ("POST", "GET", "DELETE"):
        check.call(method, "/v1/cluster/rebalance")
    with followed(check.api.socket_path) as lines:
        expect(next(lines).startswith("retry: "), "what a stream begins with")
        check.seen.add(("get", "/v1/events/stream", "200"))
    expect("oxbow_ready 1" in check.call("GET", "/metrics")["text"], "no oxbow_ready in /metrics")


def walk_console(check):
    session = check.call("GET", "/v1/session")
    volumes = check.call("GET", "/v1/volumes?sort=protection&limit=100")["volumes"]
    for target in ("/v1/health/cluster?cached=true", "/v1/history", "/v1/history/cluster", "/v1/support", "/v1/reboot-check", f"/v1/nodes/{session['node']}/what-if",
                   f"/v1/events?last=3&node={session['node']}", f"/v1/health/report?ids={volumes[0]['id']},{new_id()}"):
        check.call("GET", target)
    for target in ("/v1/nodes/none/what-if", "/v1/reboot-check?node=none", "/v1/events?node=none"):
        check.call("GET", target, status=404)
    for target in ("/v1/health/report?ids=", f"/v1/health/report?ids={new_id()},", "/v1/volumes?sort=colour", "/v1/volumes?limit=101"):
        check.call("GET", target, status=400)
    check.call("POST", "/v1/login-links", {"role": "read"}, status=201)
    check.call("DELETE", "/v1/tokens/" + check.call("POST", "/v1/session", status=201)["name"], status=204)
    check.call("DELETE", "/v1/session", status=204)


def walk_pools(check, directory):
    path, disk = os.path.join(directory, "second"), {"path": os.path.join(directory, "second")}
    body = {"name": "second", "path": path, "size_bytes": 64 * MIB, "id": new_id()}
    check.call("POST", "/v1/pools", {"name": "second", "path": path}, status=404)
    check.call("POST", "/v1/pools", body, status=201)
    check.call("POST", "/v1/pools", body)
    check.call("POST", "/v1/pools", {**body, "id": new_id()}, status=409)
    check.call("GET", "/v1/pools/second")
    check.call("GET", "/v1/pools/third", status=404)
    check.call("POST", "/v1/pools/second/grow", {"size_bytes": 128 * MIB})
    check.call("POST", "/v1/pools/third/grow", status=404)
    check.call("POST", "/v1/pools/second/check")
    check.call("POST", "/v1/pools/third/check", status=404)
    check.call("POST", "/v1/pools/second/measure")
    check.call("POST", "/v1/pools/third/measure", status=404)
    check.call("POST", "/v1/volumes", {"name": "nowhere", "size_bytes": MIB}, status=400)  # which pool?
    check.call("POST", "/v1/pools/second/export", status=204)
    check.call("POST", "/v1/pools/second/export", status=404)
    check.call("POST", "/v1/pools/import", {"path": path + ".not"}, status=404)
    check.call("POST", "/v1/pools/import", disk, status=201)
    check.call("POST", "/v1/pools/import", disk)
    check.call("POST", "/v1/pools/second/export", status=204)


def walk_volumes(check):
    volume = {"name": "v", "size_bytes": 16 * MIB, "id": new_id(), "block_size_bytes": 4096, "pool": "default"}
    check.call("POST", "/v1/volumes", volume, status=201)
    check.call("POST", "/v1/volumes", volume)
    check.call("POST", "/v1/volumes", {**volume, "id": new_id()}, status=409)
    check.call("POST", "/v1/volumes", {**volume, "size_bytes": 4097}, status=400)
    check.call("POST", "/v1/volumes", {**volume, "pool": "third"}, status=404)
    check.call("GET", "/v1/volumes?pool=default")
    check.call("GET", "/v1/volumes?pool=third", status=404)
    check.call("GET", "/v1/volumes/default%2Fv")
    check.call("GET", "/v1/volumes/w", status=404)
    check.call("PATCH", "/v1/volumes/v", {"size_bytes": 32 * MIB})
    check.call("PATCH", "/v1/volumes/w", {"name": "x"}, status=404)
    check.call("POST", "/v1/volumes", {**volume, "name": "u", "id": new_id()}, status=201)
    check.call("PATCH", "/v1/volumes/u", {"name": "v"}, status=409)
    check.call("DELETE", "/v1/volumes/u", status=204)
    check.call("DELETE", "/v1/volumes/u", status=404)
    limits = {"iops": 5000, "write_bytes_per_s": 10 * MIB, "burst_ms": 0}
    expect(check.call("PUT", "/v1/volumes/v/limits", limits)["limits"]["write_bytes_per_s"] == 10 * MIB, "limits are not said")
    check.call("PUT", "/v1/volumes/v/limits", {"iops": 9}, status=400)
    check.call("PUT", "/v1/volumes/w/limits", limits, status=404)
    expect(check.call("PUT", "/v1/volumes/v/limits", {})["limits"] is None, "no limits are said")
    limited = check.call("POST", "/v1/volumes", {"name": "limited", "size_bytes": MIB, "iops": 5000}, status=201)
    expect(limited["limits"]["iops"] == 5000 and limited["limits"]["burst_ms"] == 1000, f"{limited}")
    check.call("DELETE", "/v1/volumes/limited", status=204)
    check.call("GET", "/v1/volumes/v/extents")
    expect(check.call("GET", "/v1/openapi.json") == openapi(), "what is served is not docs/openapi.json")
    check.call("PUT", "/v1/tokens/t", {"role": "read"}, status=201)
    check.call("PUT", "/v1/tokens/t", {"role": "admin", "expires_s": 60})
    check.call("PUT", "/v1/tokens/t", {"role": "attach", "volumes": ["none"]}, status=404)
    check.call("GET", "/v1/tokens")
    check.call("DELETE", "/v1/tokens/t", status=204)
    check.call("DELETE", "/v1/tokens/t", status=404)
    check.call("GET", "/v1/volumes/w/extents", status=404)


TLS_KEY = "NVMeTLSkey-1:01:tc254mmiOSdpohCoyDb3KHAV2c49F/F1Z/dVI9KvFED7tTag:"
HOST = "nqn.2014-08.org.nvmexpress:uuid:00000000-0000-4000-8000-000000000001"


def walk_mirrored(check, daemon, directory):
    pools = [os.path.join(directory, name) for name in ("mirror-a", "mirror-b")]
    for path in pools:
        check.call("POST", "/v1/pools", {"name": os.path.basename(path), "path": path, "size_bytes": 64 * MIB}, status=201)
    spec = {"name": "mirrored", "size_bytes": 4 * MIB, "id": new_id(), "copies": "mirror-a"}
    check.call("POST", "/v1/volumes", dict(spec, pool="default"), status=400)
    check.call("POST", "/v1/volumes", dict(spec, copies="mirror-a,nothing"), status=404)
    check.call("POST", "/v1/volumes", dict(spec, copies="mirror-a,,"), status=400)
    check.call("POST", "/v1/volumes", spec, status=201)
    check.call("POST", "/v1/volumes", spec)
    check.call("POST", "/v1/volumes", dict(spec, id=new_id()), status=409)
    check.call("POST", "/v1/volumes", {"name": "mirrored", "size_bytes": 4 * MIB, "pool": "mirror-b"}, status=409)
    check.call("DELETE", "/v1/volumes/mirrored/copies/mirror-a", status=409)
    check.call("PUT", "/v1/volumes/mirrored/copies/mirror-b")
    check.call("PUT", "/v1/volumes/mirrored/copies/nothing", status=404)
    check.call("PUT", "/v1/volumes/nothing/copies/mirror-b", status=404)
    harness.wait_until(lambda: all(c["role"] == "member" for c in check.call("GET", "/v1/volumes/mirrored")["mirror"]["copies"]),
                       "a second member")
    check.call("POST", "/v1/volumes/mirrored/salvage", {"pool": "mirror-a", "accept_loss": True}, status=409)
    check.call("POST", "/v1/volumes/mirrored/scrub", {"bytes_per_s": 0})
    check.call("POST", "/v1/volumes/nothing/scrub", status=404)
    harness.wait_until(lambda: check.call("GET", "/v1/volumes/mirrored")["mirror"]["scrub"]["runs_done"] == 1, "the end of a scrub")
    check.call("DELETE", "/v1/volumes/mirrored/scrub")
    check.call("DELETE", "/v1/volumes/nothing/scrub", status=404)
    harness.wait_until(lambda: check.call("GET", "/v1/volumes/mirrored")["scrub"]["last_result"] == "clean", "the result of the scrub")
    check.call("POST", "/v1/volumes/mirrored/accept-damage")
    check.call("POST", "/v1/volumes/nothing/accept-damage", status=404)
    harness.wait_until(lambda: not check.call("GET", "/v1/volumes/mirrored")["scrub"]["is_running"], "the end of that scrub")
    write(daemon, "mirrored", MIB)
    check.call("POST", "/v1/volumes/mirrored/scrub", {"bytes_per_s": 1})
    check.call("POST", "/v1/volumes/mirrored/accept-damage", status=409)
    check.call("DELETE", "/v1/volumes/mirrored/scrub")
    check.call("DELETE", "/v1/pool-records/mirror-a/errors", status=204)
    check.call("DELETE", "/v1/pool-records/nothing/errors", status=404)
    check.call("PATCH", "/v1/cluster/settings", {"scrub_interval_s": 2 ** 40}, status=400)
    check.call("POST", "/v1/pools/mirror-a/export", status=409)
    check.call("DELETE", "/v1/volumes/mirrored/copies/mirror-a")
    check.call("DELETE", "/v1/volumes/nothing/copies/mirror-a", status=404)
    check.call("POST", "/v1/metastore/rebuild", {"accept": False})  # nothing was lost
    node, = check.call("GET", "/v1/nodes")["nodes"]
    expect(check.call("GET", "/v1/cluster")["metastore"] == "file", "it is in a cluster")
    check.call("GET", "/v1/audit")
    check.call("GET", "/v1/events?all=true")
    check.call("GET", "/v1/jobs?all=true")
    check.call("POST", "/v1/audit-copies", {"copy": {}}, status=403)
    check.call("POST", "/v1/token-changes", {"changes": {}}, status=403)
    channel = {"url": f"http://127.0.0.1:{harness.free_port()}", "delay_s": 3600}
    for body, status in ((channel, 201), (channel, 200), ({**channel, "kind": "ntfy"}, 409)):
        check.call("PUT", "/v1/channels/c", body, status=status)
    check.call("GET", "/v1/channels")
    for shown, tested, deleted in ((200, 409, 204), (404, 404, 404)):
        check.call("GET", "/v1/channels/c", status=shown)
        check.call("PATCH", "/v1/channels/c", {"urgent_only": True, "silence_s": 60}, status=shown)
        check.call("POST", "/v1/channels/c/test", status=tested)
        check.call("DELETE", "/v1/channels/c", status=deleted)
    check.call("GET", "/v1/sso")
    check.call("DELETE", "/v1/sso", status=204)
    check.call("GET", "/v1/sso/login")
    check.call("POST", "/v1/sso/login", {"redirect_uri": "https://console.test/"}, status=404)
    check.call("POST", "/v1/sso/session", dict.fromkeys(("code", "state", "verifier", "redirect_uri"), "x"), status=404)
    check.call("GET", "/v1/cluster/ticket", status=404)
    check.call("DELETE", "/v1/cluster", status=404)
    check.call("PUT", "/v1/cluster", {"ticket": "none"}, status=400)
    check.call("POST", "/v1/cluster/recover", status=409)
    check.call("POST", "/v1/cluster/readdress", {"addresses": ["127.0.0.1"]}, status=409)
    check.call("POST", "/v1/cluster/survey", {"address": "127.0.0.1"}, status=409)
    check.call("POST", "/v1/cluster/rotate-secret", status=409)
    pinned = check.call("POST", "/v1/volumes/mirrored/move", {"node": node["name"]})["mirror"]["pinned_to"]
    expect(pinned == node["name"], f"a move has pinned the primary to {pinned!r}")
    expect(not check.call("POST", "/v1/volumes/mirrored/move", {"node": pinned, "pin": False})["mirror"]["pinned_to"], "the pin stays")
    check.call("POST", "/v1/volumes/mirrored/move", {"node": pinned})
    expect(not check.call("DELETE", "/v1/volumes/mirrored/pin")["mirror"]["pinned_to"], "the pin cannot be removed")
    check.call("DELETE", "/v1/volumes/nothing/pin", status=404)
    check.call("POST", "/v1/volumes/mirrored/move", {"node": "nothing"}, status=404)
    check.call("POST", "/v1/volumes/mirrored/salvage", {"pool": "mirror-b"})  # the only copy is all there is already
    check.call("POST", "/v1/volumes/mirrored/salvage", {"pool": "mirror-a"}, status=404)
    check.call("POST", "/v1/volumes/nothing/salvage", {"pool": "mirror-a"}, status=404)
    check.call("POST", "/v1/volumes/mirrored/snapshots", {"name": "s1"}, status=201)
    check.call("GET", "/v1/snapshots/mirrored@s1")
    check.call("GET", "/v1/volumes/mirrored/snapshots")
    check.call("GET", "/v1/snapshots/mirrored@s1/usage")
    check.call("POST", "/v1/snapshots/mirrored@s1/clone", {"name": "from"}, status=201)
    check.call("DELETE", "/v1/volumes/from", status=204)
    check.call("PATCH", "/v1/snapshots/mirrored@s1", {"name": "s2"})
    check.call("GET", "/v1/volumes/mirrored/extents")
    reverted, client = {"snapshot": "s2", "head_id": new_id()}, write(daemon, "mirrored", 0)
    check.call("POST", "/v1/volumes/mirrored/revert", reverted, status=409)
    leave(daemon, client, "mirrored")
    check.call("POST", "/v1/volumes/mirrored/revert", reverted)
    client = write(daemon, "mirrored", 0)
    check.call("POST", "/v1/volumes/mirrored/revert", reverted)  # it is so already
    leave(daemon, client, "mirrored")
    check.call("DELETE", "/v1/snapshots/mirrored@s2", status=204)
    check.call("PATCH", "/v1/volumes/mirrored", {"name": "other", "size_bytes": 8 * MIB})
    check.call("PUT", "/v1/volumes/other/hosts/nqn.2014-08.org.example:h", {"name_only": True}, status=201)
    check.call("GET", "/v1/volumes/other/hosts")
    check.call("GET", "/v1/volumes/other/reservation")
    check.call("GET", "/v1/volumes")
    check.call("DELETE", "/v1/volumes/other", status=204)
    check.call("DELETE", "/v1/volumes/other", status=404)
    check.call("DELETE", f"/v1/volumes/{spec['id']}", status=204)
    walk_wishes(check)
    for path in pools:
        check.call("POST", f"/v1/pools/{os.path.basename(path)}/export", status=204)


def walk_wishes(check):
    """With the pools of walk_mirrored, all of one node."""
    spec = {"name": "wished", "size_bytes": 4 * MIB, "id": new_id(), "replicas": 2, "spread": "pool"}
    for wrong in ({"spread": "room"}, {"locality": "near"}, {"tags": "a,,b"}, {"tags": "x" * 64}, {"replicas": 8}, {"copies": "mirror-a"}):
        check.call("POST", "/v1/volumes", dict(spec, **wrong), status=400)
    check.call("POST", "/v1/volumes", {"name": "wished", "size_bytes": 4 * MIB, "tags": "ssd"}, status=400)
    check.call("POST", "/v1/volumes", dict(spec, spread="node"), status=507)
    check.call("POST", "/v1/volumes", spec, status=201)
    check.call("POST", "/v1/volumes", spec)
    placed = check.call("GET", "/v1/volumes/wished")["mirror"]["copies"][0]["pool"]
    expect(check.call("PUT", f"/v1/volumes/wished/copies/{placed}")["mirror"]["wish"]["replicas"] == 2, "it has that replica already")
    check.call("PATCH", "/v1/volumes/wished", {"size_bytes": 1 << 40}, status=507)
    check.call("PATCH", "/v1/volumes/wished", {"size_bytes": 5 * MIB})
    expect(check.call("PATCH", "/v1/volumes/wished/wish", {"replicas": 1, "tags": ""})["mirror"]["wish"]["replicas"] == 1, "one is wanted")
    harness.wait_until(lambda: len(check.call("GET", "/v1/volumes/wished/why")["volume"]["mirror"]["copies"]) == 1, "one copy")
    copies = lambda: [c["pool"] for c in check.call("GET", "/v1/volumes/wished")["mirror"]["copies"]]  # noqa: E731
    pool, = copies()
    other = next(name for name in ("mirror-a", "mirror-b") if name != pool)
    check.call("POST", f"/v1/volumes/wished/copies/{pool}/move", {"to": other})
    check.call("POST", f"/v1/volumes/wished/copies/{pool}/move", {"to": "nowhere"}, status=404)
    harness.wait_until(lambda: copies() == [other], "the copy where it was moved to")
    check.call("GET", "/v1/volumes/nothing/why", status=404)
    expect(check.call("PUT", "/v1/volumes/wished/claim", {"claim": "shop/data"})["claim"] == "shop/data", "the claim is not recorded")
    expect(check.call("PUT", "/v1/volumes/shop%2Fdata/claim", {"claim": ""})["claim"] is None, "the claim is not removed")
    check.call("PUT", "/v1/volumes/shop%2Fdata/claim", {"claim": "shop/data"}, status=404)
    check.call("PUT", "/v1/volumes/wished/claim", {"claim": "data"}, status=400)
    check.call("PATCH", "/v1/volumes/nothing/wish", {"replicas": 1}, status=404)
    check.call("PATCH", "/v1/volumes/wished/wish", {"replicas": 8}, status=400)
    expect(check.call("PATCH", "/v1/volumes/wished/wish", {"replicas": 0})["mirror"]["wish"] is None, "by hand")
    node, = check.call("GET", "/v1/nodes")["nodes"]
    check.call("PATCH", f"/v1/nodes/{node['id']}", {"duty": "cordoned"})
    check.call("POST", "/v1/volumes", dict(spec, id=new_id(), name="more"), status=507)
    check.call("PATCH", f"/v1/nodes/{node['id']}", {"duty": "maintenance"})
    check.call("PATCH", f"/v1/nodes/{node['id']}", {"duty": "asleep"}, status=400)
    check.call("PATCH", f"/v1/nodes/{node['id']}", {"duty": "serves"})
    marked = check.call("PATCH", f"/v1/nodes/{node['id']}", {"zone": "a", "is_outdated": True})
    expect((marked["zone"], marked["is_outdated"], marked["duty"]) == ("a", True, "serves"), f"{marked}")
    check.call("PATCH", f"/v1/nodes/{node['id']}", {"zone": "", "is_outdated": False})
    check.call("PATCH", f"/v1/nodes/{node['id']}", {"zone": "z" * 128}, status=400)
    check.call("PATCH", f"/v1/nodes/{node['id']}", {}, status=400)
    check.call("PATCH", f"/v1/nodes/{node['id']}", {"is_lost": True}, status=409)
    check.call("PATCH", "/v1/nodes/nothing", {"duty": "serves"}, status=404)
    check.call("DELETE", f"/v1/nodes/{node['id']}", status=409)
    check.call("DELETE", "/v1/nodes/nothing", status=404)
    check.call("DELETE", "/v1/nodes/00000000-0000-4000-8000-000000000001", status=204)
    check.call("PATCH", "/v1/pool-records/mirror-a", {"tags": "ssd,new", "is_evacuating": True})
    check.call("PATCH", "/v1/pool-records/mirror-a", {"tags": "ssd/new"}, status=400)
    check.call("PATCH", "/v1/pool-records/nothing", {"tags": ""}, status=404)
    check.call("GET", "/v1/placement?replicas=1&size_bytes=4096", status=204)
    check.call("GET", "/v1/placement?replicas=1&tags=absent", status=507)
    check.call("GET", "/v1/placement?replicas=1&node=absent", status=404)
    check.call("GET", "/v1/capacity?replicas=1")
    check.call("GET", "/v1/capacity?replicas=1&node=absent", status=404)
    record = next(p for p in check.call("GET", "/v1/pool-records")["pools"] if p["name"] == "mirror-a")
    expect(record["tags"] == "ssd,new" and record["is_evacuating"], f"{record}")
    check.call("PATCH", "/v1/pool-records/mirror-a", {"tags": "", "is_evacuating": False})
    check.call("DELETE", "/v1/volumes/wished", status=204)


def walk_hosts(check):
    hosts = "/v1/volumes/v/hosts"
    expect(check.call("GET", hosts)["hosts"] == [], "the list is empty at first")
    expect(check.call("PUT", f"{hosts}/{HOST}", status=400)["reason"] == "SecretNeeded", "a new host without a secret")
    host = check.call("PUT", f"{hosts}/{HOST}", {"name_only": True}, status=201)
    expect(host == {"nqn": HOST, "has_secret": False, "has_controller_secret": False, "has_tls_key": False}, f"{host}")
    host = check.call("PUT", f"{hosts}/{HOST}", {"secret": SECRET, "controller_secret": SECRET})
    expect(host["has_secret"] and host["has_controller_secret"], f"{host}")
    listed = check.call("GET", hosts)
    expect(listed["hosts"] == [host] and SECRET not in json.dumps(listed), f"{listed}")
    host = check.call("PUT", f"{hosts}/{HOST}", {"tls_key": TLS_KEY})
    expect(host == {"nqn": HOST, "has_secret": True, "has_controller_secret": True, "has_tls_key": True}, f"{host}")
    for body in (None, {}, {"controller_secret": SECRET}):
        expect(check.call("PUT", f"{hosts}/{HOST}", body) == host, f"{body} has removed a secret")
    check.call("PUT", f"{hosts}/{HOST}", {"name_only": True, "secret": SECRET}, status=400)
    host = check.call("PUT", f"{hosts}/{HOST}", {"name_only": True})
    expect(host == {"nqn": HOST, "has_secret": False, "has_controller_secret": False, "has_tls_key": False}, f"{host}")
    for bad, body in ((HOST, {"secret": SECRET[:-2] + ":"}), (HOST, {"tls_key": SECRET}), (HOST, {"controller_secret": SECRET}), ("iqn.x", {})):
        check.call("PUT", f"{hosts}/{bad}", body, status=400)
    check.call("PUT", f"/v1/volumes/w/hosts/{HOST}", status=404)
    check.call("GET", "/v1/volumes/w/hosts", status=404)
    expect(check.call("DELETE", f"{hosts}/nqn.x:other", status=404)["reason"] == "HostNotListed", "a host that is not listed")
    check.call("DELETE", f"{hosts}/nqn.x:other?if_listed=true", status=204)
    check.call("DELETE", "/v1/volumes/w/hosts/nqn.x:other?if_listed=true", status=404)
    check.call("DELETE", f"{hosts}/{HOST}", status=409)
    check.call("DELETE", hosts, status=409)
    check.call("DELETE", "/v1/volumes/w/hosts?to_anyone=true", status=404)
    for i in range(31):
        check.call("PUT", f"{hosts}/{HOST[:-2]}{i + 10}", {"name_only": True}, status=201)
    check.call("PUT", f"{hosts}/{HOST[:-2]}99", {"name_only": True}, status=400)
    for i in range(31):
        check.call("DELETE", f"{hosts}/{HOST[:-2]}{i + 10}", status=204)
    for _ in range(2):
        check.call("DELETE", f"{hosts}/{HOST}?to_anyone=true&if_listed=true", status=204)
        check.call("DELETE", f"{hosts}?to_anyone=true", status=204)
    check.call("DELETE", f"{hosts}/{HOST}?to_anyone=yes", status=400)


def reserve(daemon, volume):
    """A host that is connected, registered with key a1, and the only one that may write: (its admin queue, its I/O queue)."""
    nqn, where = daemon.api.volume(volume)["nqn"], nvme_address(daemon)
    admin, queue = wire.Queue(where), wire.Queue(where)
    cntlid = admin.connect(nqn).result & 0xFFFF
    admin.enable()
    queue.connect(nqn, qid=1, cntlid=cntlid)
    for opcode, cdw10, keys in ((0x0D, 3 << 30, (0, 0xA1)), (0x11, 1 << 8, (0xA1, 0))):
        expect(queue.command(opcode, nsid=1, cdw=(cdw10,), write=struct.pack("<QQ", *keys)).status == 0, "reservation")
    return admin, queue


def nvme_address(daemon):
    uris = " ".join(daemon.api.volumes()[0]["uris"])
    return "127.0.0.1", int(re.search(r"nvme\+tcp://127.0.0.1:(\d+)/", uris)[1])


def check_clients(check, daemon):
    """The NVMe host that is connected, and one more by NBD."""
    import nbd  # python3-libnbd
    check.call("GET", "/v1/clients?volume=nobody", status=404)
    client, second = nbd.NBD(), nbd.NBD()
    client.connect_uri(daemon.uri("v"))
    second.connect_uri(daemon.uri("v"))
    by_nbd, by_nvme = sorted(check.call("GET", "/v1/clients?volume=v")["clients"], key=lambda c: c["by"])
    expect((by_nbd["by"], by_nbd["from"]) == ("nbd", f"unix:pid={os.getpid()},uid=0"), f"{by_nbd}")
    expect((by_nvme["by"], by_nvme["host"]) == ("nvme", wire.host_nqn(wire.HOST_ID)), f"{by_nvme}")
    expect(by_nbd["connections"] == 2, f"{by_nbd}")
    client.shutdown()
    second.shutdown()
    harness.wait_until(lambda: check.call("GET", "/v1/clients")["clients"] == [by_nvme], "the other alone")


def walk_nvme(check, daemon):
    expect(check.call("GET", "/v1/nvme")["associations"] == [], "nobody is connected")
    check.call("GET", "/v1/nvme?volume=nobody", status=404)
    check.call("GET", "/v1/volumes/nobody/reservation", status=404)
    check.call("DELETE", "/v1/volumes/nobody/reservation", status=404)
    expect(check.call("GET", "/v1/volumes/v/reservation")["type"] == "none", "nobody has reserved")
    admin, queue = reserve(daemon, "v")
    with wire.Queue(nvme_address(daemon)) as seeker:
        seeker.connect(wire.DISCOVERY)
        harness.wait_until(lambda: len(check.call("GET", "/v1/nvme")["associations"]) == 2, "host and seeker")
        (host,) = check.call("GET", "/v1/nvme?volume=v")["associations"]
    expect((host["host"], host["host_id"], host["volume"]) == (wire.host_nqn(wire.HOST_ID), str(wire.HOST_ID), "default/v"), host)
    expect(host["is_holder"] and host["is_registrant"] and host["io_queues"] == 1, host)
    expect(not host["is_authenticated"] and not host["is_tls"], host)
    check_clients(check, daemon)
    held = check.call("GET", "/v1/volumes/v/reservation")
    expect(held["type"] == "write exclusive" and held["persists"], f"{held}")
    expect(held["registrants"] == [{"host_id": str(wire.HOST_ID), "key": "0xa1", "is_holder": True}], f"{held}")
    for _ in range(2):
        check.call("DELETE", "/v1/volumes/v/reservation", status=204)
        expect(check.call("GET", "/v1/volumes/v/reservation")["registrants"] == [], "nobody is registered")
    queue.socket.close()
    admin.socket.close()
    daemon.api.close_wait("volume", "v")
    stats = check.call("GET", "/v1/nvme")["stats"]
    expect(stats["connections_accepted"] >= 3 and stats["commands"] > 5, f"{stats}")


def walk_snapshots(check):
    snapshot = {"name": "s", "id": new_id()}
    clone = {"name": "c", "id": new_id(), "size_bytes": 64 * MIB}
    check.call("POST", "/v1/volumes/v/snapshots", snapshot, status=201)
    check.call("POST", "/v1/volumes/v/snapshots", snapshot)
    check.call("POST", "/v1/volumes/v/snapshots", {"name": "s"}, status=409)
    check.call("POST", "/v1/volumes/w/snapshots", {"name": "s"}, status=404)
    check.call("GET", "/v1/volumes/v/snapshots")
    check.call("GET", "/v1/volumes/w/snapshots", status=404)
    check.call("GET", "/v1/snapshots")
    check.call("GET", "/v1/snapshots/v@s")
    check.call("GET", "/v1/snapshots/v@t", status=404)
    check.call("GET", "/v1/snapshots/v@s/usage")
    check.call("GET", "/v1/snapshots/v@t/usage", status=404)
    capped = check.call("PATCH", "/v1/volumes/v/snapshot-cap", {"max_count": 1, "max_bytes": MIB})
    expect(check.call("GET", "/v1/health/cluster")["at_snapshot_cap_count"] == 1, "the cap is not reported")
    check.call("PATCH", "/v1/volumes/v/snapshot-cap", {"max_count": 0, "max_bytes": 0})
    check.call("PATCH", "/v1/volumes/w/snapshot-cap", {"max_count": 1}, status=404)
    check.call("GET", f"/v1/snapshot-space?volumes={capped['id']}")
    check.call("GET", "/v1/volumes/v/snapshot-space?first=s&last=s")
    check.call("GET", "/v1/volumes/v/snapshot-space?first=s&last=t", status=404)
    check.call("GET", f"/v1/pools/{capped['pool']}/usage")
    check.call("GET", "/v1/pools/none/usage", status=404)
    check.call("GET", "/v1/volumes/v/extents?since=s&limit=1")
    check.call("POST", "/v1/snapshots/v@s/clone", clone, status=201)
    check.call("POST", "/v1/snapshots/v@s/clone", clone)
    check.call("POST", "/v1/snapshots/v@s/clone", {"name": "v"}, status=409)
    check.call("POST", "/v1/snapshots/v@t/clone", {"name": "d"}, status=404)
    check.call("POST", "/v1/volumes/c/flatten")
    check.call("DELETE", "/v1/volumes/c/flatten")
    check.call("POST", "/v1/volumes/w/flatten", status=404)
    check.call("DELETE", "/v1/volumes/w/flatten", status=404)
    check.call("POST", "/v1/volumes/v/revert", {"snapshot": "s", "head_id": new_id()})
    check.call("POST", "/v1/volumes/v/revert", {"snapshot": "t"}, status=404)
    check.call("PATCH", "/v1/snapshots/v@s", {"name": "r"})
    check.call("PATCH", "/v1/snapshots/v@s", {"name": "r"}, status=404)
    check.call("DELETE", "/v1/snapshots/v@r", status=204)
    check.call("DELETE", "/v1/snapshots/v@r", status=404)


def walk_schedules(check, daemon):
    volume = daemon.api.volume_create("scheduled", MIB)["id"]
    schedule = {"action": "snapshot", "cron": "@yearly", "volumes": ["scheduled"]}
    first = {**schedule, "name": "s", "id": new_id()}
    check.call("POST", "/v1/schedules", first, status=201)
    check.call("POST", "/v1/schedules", first)
    check.call("POST", "/v1/schedules", {**first, "id": new_id()}, status=409)
    check.call("POST", "/v1/schedules", {**schedule, "name": "t", "volumes": ["nowhere"]}, status=404)
    check.call("PUT", "/v1/schedules/t", schedule, status=201)
    check.call("PUT", "/v1/schedules/t", {**schedule, "time_zone": "Asia/Kathmandu", "owner": "test"})
    check.call("PUT", "/v1/schedules/t", {**schedule, "volumes": ["nowhere"]}, status=404)
    check.call("PATCH", "/v1/schedules/t", {"clear_volumes": True, "is_paused": True})
    check.call("POST", "/v1/schedules/s/run")
    harness.wait_until(lambda: check.call("GET", "/v1/schedules/s")["state"] == "ok", "a run", every_s=0.05)
    check.call("GET", "/v1/schedules")
    check.call("GET", "/v1/volumes/scheduled/snapshots")
    for name in "st":
        check.call("DELETE", f"/v1/schedules/{name}", status=204)
    for method, target in (("GET", "s"), ("PATCH", "s"), ("DELETE", "s"), ("POST", "s/run")):
        check.call(method, f"/v1/schedules/{target}", status=404)
    daemon.api.volume_delete(volume)


def walk_labels(check):
    made = check.call("POST", "/v1/volumes", {"name": "labelled", "size_bytes": MIB, "labels": {"a": "1", "b": ""}}, status=201)
    changed = check.call("PATCH", "/v1/volumes/labelled/labels", {"labels": {"a": None, "c/d": "2"}})
    expect((made["labels"], changed["labels"]) == ({"a": "1", "b": ""}, {"b": "", "c/d": "2"}), f"{made}, {changed}")
    for labels in ("a=b", ["a"], {"a": 1}, {"a b": ""}, {"a": "b,c"}, {f"k{i}": "" for i in range(31)}):
        check.call("PATCH", "/v1/volumes/labelled/labels", {"labels": labels}, status=400)
    check.call("PATCH", "/v1/volumes/nowhere/labels", {"labels": {}}, status=404)
    for selector, names in (("b,c/d=2,!a", ["labelled"]), ("b,c/d!=2", []), ("a", [])):
        found = check.call("GET", f"/v1/volumes?selector={selector}")["volumes"]
        expect([v["name"] for v in found] == names, f"{selector} selects {found}")
    check.call("GET", "/v1/volumes?selector=,", status=400)
    check.call("DELETE", "/v1/volumes/labelled", status=204)


def walk_transfers(check):
    block = "x" * 4094  # with JSON's quotes, one block
    new, export = {"name": "imported", "size_bytes": MIB, "id": new_id()}, {"volume": "imported", "id": new_id()}
    path, unknown = f"/v1/imports/{new['id']}", new_id()
    check.call("POST", "/v1/imports", {**new, "pool": "none"}, status=404)
    check.call("POST", "/v1/imports", {**new, "replicas": 7}, status=507)
    new["pool"] = check.call("GET", "/v1/pools")["pools"][0]["id"]
    check.call("POST", "/v1/imports", new, status=201)
    check.call("DELETE", path, status=204)
    new["id"] = new_id()
    path = f"/v1/imports/{new['id']}"
    check.call("POST", "/v1/imports", new, status=201)
    check.call("POST", "/v1/imports", new)
    check.call("PUT", f"{path}/data?offset_bytes=4096", block, status=204)
    for offset in (1, MIB, 2**63 - 4096):
        check.call("PUT", f"{path}/data?offset_bytes={offset}", block, status=400)
    marker = check.call("GET", "/v1/volumes/imported/snapshots")["snapshots"][0]["id"]
    check.call("GET", f"/v1/snapshots/{marker}/data?offset_bytes=0&length_bytes=4096", status=409)
    check.call("POST", "/v1/exports", export, status=409)
    expect(check.call("GET", f"/v1/ids/{marker}")["kind"] == "snapshot", "the marker's id is not a snapshot's")
    check.call("GET", f"/v1/ids/{unknown}", status=404)
    check.call("POST", f"{path}/commit", {"image_hash": 1})
    check.call("POST", f"{path}/commit")
    check.call("POST", f"{path}/commit", {"image_hash": 2}, status=409)
    expect(check.call("POST", "/v1/imports", new, status=409)["reason"] == "AlreadyImported", "a finished import is not named")
    check.call("POST", "/v1/imports", {**new, "id": new_id()}, status=409)
    for target, status in ((path, 409), (f"/v1/imports/{unknown}", 404)):
        check.call("PUT", f"{target}/data?offset_bytes=0", block, status=status)
        check.call("DELETE", target, status=status)
    check.call("POST", f"/v1/imports/{unknown}/commit", status=404)

    data = f"/v1/snapshots/{check.call('POST', '/v1/exports', export)['id']}/data?offset_bytes=4096&length_bytes="
    expect(check.call("GET", f"{data}4096") == block, "the block that was imported")
    check.call("GET", f"{data}{2 * MIB}", status=400)
    check.call("PATCH", f"/v1/exports/{export['id']}", {"done_bytes": 1, "total_bytes": 2}, status=204)
    check.call("DELETE", f"/v1/exports/{export['id']}", status=204)
    check.call("PATCH", f"/v1/exports/{export['id']}", {}, status=409)
    check.call("GET", f"{data}4096", status=404)
    check.call("POST", "/v1/exports", {"volume": "none"}, status=404)
    check.call("PATCH", f"/v1/exports/{unknown}", {}, status=404)
    check.call("DELETE", f"/v1/exports/{unknown}", status=404)
    check.call("DELETE", "/v1/volumes/imported", status=204)


def walk_restores(check):
    def job_wait(job_id):
        expect(check.call("GET", f"/v1/jobs/{job_id}?wait=60")["state"] == "done", f"job {job_id}")

    restore = "/v1/backups/saved@b/restore"
    new, into = {"name": "restored", "replicas": 1, "job_id": new_id()}, {"backup": "saved@b", "job_id": new_id()}
    check.call("POST", "/v1/backups/saved@none/restore", new, status=404)
    check.call("POST", restore, {"name": "restored", "replicas": 7}, status=507)
    check.call("POST", restore, {"name": "saved"}, status=409)
    for path, body in ((restore, new), ("/v1/volumes/restored/restore", into)):
        check.call("POST", path, body, status=201)
        check.call("POST", path, body)
        job_wait(body["job_id"])
    check.call("POST", "/v1/volumes/none/restore", {"backup": "saved@b"}, status=404)
    check.call("POST", "/v1/volumes/none/promote", status=404)

    # A revert copies in pieces, so with this limit the second one waits.
    check.call("PATCH", "/v1/volumes/restored", {"size_bytes": 64 * MIB})
    uri, revert = check.call("GET", "/v1/volumes/restored")["uris"][0], {"snapshot": "old", "head_id": new_id()}
    for name in ("old", "new"):
        subprocess.run(["qemu-io", "-f", "raw", "-c", "write 0 1M", uri], check=True, stdout=subprocess.DEVNULL)
        check.call("POST", "/v1/volumes/restored/snapshots", {"name": name}, status=201)
    harness.wait_until(lambda: not check.call("GET", "/v1/volumes/restored")["open_count"], "the client's end")
    check.call("PUT", "/v1/jobs/rate", {"bytes_per_s": 1})
    check.call("POST", "/v1/volumes/restored/revert", revert, status=202)
    check.call("POST", "/v1/volumes/restored/restore", {"backup": "saved@b"}, status=409)
    check.call("POST", "/v1/volumes/restored/demote", {}, status=409)
    standby = check.call("POST", restore, {"name": "spare", "standby": True, "replicas": 1}, status=201)
    check.call("POST", "/v1/volumes/spare/promote", status=409)
    check.call("PUT", "/v1/jobs/rate", {"bytes_per_s": 0})
    job_wait(revert["head_id"])
    harness.wait_until(lambda: check.call("GET", "/v1/volumes/spare")["restore"]["state"] == "following", "the standby's first backup")
    check.call("GET", "/v1/volumes/spare/promotion")
    check.call("GET", "/v1/volumes/none/promotion", status=404)
    check.call("POST", "/v1/volumes/spare/promote", status=409)
    promotion = {"verb": "promote", "volumes": ["spare", "none"]}
    rows = check.call("POST", "/v1/recoveries", {**promotion, "dry_run": True})["volumes"]
    expect([row["refusal"]["status"] for row in rows] == [409, 404], f"{rows}")
    check.call("POST", "/v1/recoveries", {**promotion, "accept_loss": True}, status=409)
    expect(check.call("GET", "/v1/volumes/spare")["restore"]["state"] == "following", "a part of the request was carried out")
    check.call("POST", "/v1/recoveries", {**promotion, "accept_loss": True, "allow_partial": True})
    check.call("POST", "/v1/volumes/spare/promote", {"accept_loss": True})
    job_wait(standby["id"])
    check.call("POST", "/v1/volumes/none/demote", {}, status=404)
    check.call("POST", "/v1/volumes/spare/demote", {"dry_run": True}, status=204)
    job_wait(check.call("POST", "/v1/volumes/spare/demote", {})["id"])
    for name in ("restored", "spare"):
        check.call("DELETE", f"/v1/volumes/{name}", status=204)


def walk_trash(check):
    check.call("PATCH", "/v1/cluster/settings", {"trash_s": 366 * 86400}, status=400)
    check.call("PATCH", "/v1/cluster/settings", {"trash_s": 3600})
    pool = check.call("GET", "/v1/pools")["pools"][0]["id"]
    for _ in range(2):
        check.call("POST", "/v1/volumes", {"name": "binned", "size_bytes": MIB, "pool": pool}, status=201)
        check.call("DELETE", "/v1/volumes/binned", status=204)
    one, other = (f"/v1/trash/{entry['id']}" for entry in check.call("GET", "/v1/trash?volume=binned")["entries"])
    check.call("POST", f"{one}/undelete", {})
    check.call("POST", f"{other}/undelete", {}, status=409)
    check.call("DELETE", other, status=204)
    check.call("DELETE", "/v1/trash/binned", status=404)
    check.call("POST", f"{other}/undelete", {"name": "late"}, status=404)
    check.call("DELETE", "/v1/volumes/binned?purge=true", status=204)
    uri, undo = check.call("POST", "/v1/volumes", {"name": "undone", "size_bytes": 4 * MIB}, status=201)["uris"][0], {"head_id": new_id()}
    check.call("POST", "/v1/volumes/undone/undo-revert", {}, status=404)
    check.call("POST", "/v1/volumes/undone/snapshots", {"name": "s"}, status=201)
    subprocess.run(["qemu-io", "-f", "raw", "-c", "write 0 1M", uri], check=True, stdout=subprocess.DEVNULL)
    entry_id = check.call("POST", "/v1/volumes/undone/revert", {"snapshot": "s"})["undo_entry_id"]
    check.call("POST", "/v1/volumes/undone/undo-revert", {"entry_id": new_id()}, status=404)
    check.call("PUT", "/v1/jobs/rate", {"bytes_per_s": 1})
    check.call("POST", "/v1/volumes/undone/undo-revert", {**undo, "entry_id": entry_id}, status=202)
    check.call("POST", "/v1/volumes/undone/undo-revert", {}, status=409)
    check.call("PUT", "/v1/jobs/rate", {"bytes_per_s": 0})
    harness.wait_until(lambda: check.call("GET", f"/v1/jobs/{undo['head_id']}")["state"] == "done", "the undo")
    check.call("POST", "/v1/volumes/undone/undo-revert", {**undo, "entry_id": entry_id})
    check.call("DELETE", "/v1/volumes/undone?purge=true", status=204)
    check.call("PATCH", "/v1/cluster/settings", {"trash_s": 0})


def walk_backups(check, daemon, directory):
    daemon.api.volume_create("saved", 4 * MIB)
    daemon.qemu_io("saved", "write -P 55 0 4M")
    daemon.api.close_wait("volume", "saved")
    backups, target = "/v1/volumes/saved/backups", {"name": "t", "url": f"{directory}/backups", "id": new_id(), "encrypt": False}
    check.call("GET", "/v1/backups", status=404)
    check.call("POST", backups, {"name": "b"}, status=404)
    check.call("POST", "/v1/backup-verifications", {}, status=404)
    for method, path in (("GET", ""), ("PATCH", ""), ("DELETE", ""), ("POST", "/check"), ("DELETE", "/standby"),
                         ("POST", "/standby/refresh")):
        check.call(method, f"/v1/targets/t{path}", status=404)
    check.call("GET", "/v1/claim-recovery?claim=shop%2Fdb", status=204)
    source = "/v1/targets/t/claim-source?claim=shop%2Fdb"
    check.call("GET", source, status=404)
    latest = "/v1/targets/t/claim-backup?claim=shop%2Fdb"
    check.call("GET", latest, status=404)
    check.call("GET", "/v1/restore-plan?target=t", status=404)
    check.call("PUT", "/v1/targets/t/standby", {}, status=404)
    check.call("POST", "/v1/targets", {"name": "t", "url": target["url"]}, status=400)
    check.call("POST", "/v1/targets", target, status=201)
    check.call("GET", source, status=409)
    expect(check.call("GET", f"{latest}&except_volume={new_id()}") == {}, "a backup in an empty target")
    check.call("GET", "/v1/targets/t/claim-backup?claim=saved", status=400)
    check.call("POST", "/v1/targets", target)
    check.call("POST", "/v1/targets", {**target, "id": new_id()}, status=409)
    check.call("POST", "/v1/targets", {**target, "passphrase": "x" * 32769}, status=400)
    for method, path in (("GET", "s"), ("GET", "s/t"), ("PATCH", "s/t"), ("POST", "s/t/check")):
        check.call(method, f"/v1/target{path}")

    backup = {"name": "b", "id": new_id(), "limit_bytes_per_s": 1}
    job = f"/v1/jobs/{backup['id']}"
    check.call("POST", backups, backup, status=201)
    check.call("POST", backups, backup)
    check.call("POST", backups, {"name": "b"}, status=409)
    harness.wait_until(lambda: check.call("GET", "/v1/backups")["backups"], "the unfinished backup")
    check.call("DELETE", "/v1/backups/saved@b", status=409)
    reads = ("/v1/backups/saved@b/extents?limit=1", "/v1/backups/saved@b/data?offset_bytes=0&length_bytes=1")
    for read in reads:
        check.call("GET", read, status=409)
    check.call("DELETE", "/v1/targets/t", status=409)
    check.call("PATCH", job, {"limit_bytes_per_s": 0})
    expect(check.call("GET", f"{job}?wait=60")["state"] == "done", "the backup")
    check.call("PATCH", job, {"limit_bytes_per_s": 0}, status=409)
    check.call("PATCH", f"/v1/jobs/{new_id()}", {"limit_bytes_per_s": 0}, status=404)
    created = check.call("GET", "/v1/backups/saved@b")["created"]
    for read in reads:
        check.call("GET", f"{read}&created={created}")
        check.call("GET", f"{read}&created=2020-01-01T00:00:00.000Z", status=404)
    check.call("GET", f"/v1/backups/saved@b/data?offset_bytes={4 * MIB}&length_bytes=1", status=400)
    check.call("GET", "/v1/restore-plan")
    check.call("GET", "/v1/restore-plan?standby=true")
    expect([v["action"] for v in check.call("POST", "/v1/restore-plan", {})["volumes"]] == ["exists"], "a volume came twice")
    check.call("POST", "/v1/restore-plan", {"interval_s": 60}, status=400)
    check.call("POST", "/v1/restore-plan", {"target": "none"}, status=404)
    check.call("PUT", "/v1/targets/t/standby", {"interval_s": 0}, status=400)
    check.call("PUT", "/v1/targets/t/standby", {"interval_s": 3600})
    expect(check.call("GET", "/v1/targets/t")["standby"]["interval_s"] == 3600, "the target is not followed")
    check.call("DELETE", "/v1/targets/t/standby", status=204)
    check.call("POST", "/v1/targets/t/standby/refresh")
    longhorn_fixture.Volume(f"{directory}/longhorn", "pvc-1", 4 * MIB).backup("backup-1")
    check.call("POST", "/v1/targets", {"name": "longhorn", "url": f"{directory}/longhorn"}, status=201)
    check.call("GET", "/v1/restore-plan?standby=true&target=longhorn", status=409)
    check.call("POST", "/v1/restore-plan", {"standby": True, "target": "longhorn"}, status=409)
    check.call("PUT", "/v1/targets/longhorn/standby", {}, status=409)
    check.call("DELETE", "/v1/targets/longhorn", status=204)
    expect(check.call("GET", source)["starts_empty"], "a backup of another volume")
    check.call("GET", "/v1/targets/t/claim-source?claim=saved", status=400)
    walk_restores(check)
    walk_transfers(check)
    verification = {"id": new_id()}
    check.call("POST", "/v1/backup-verifications", verification, status=201)
    check.call("POST", "/v1/backup-verifications", verification)
    check.call("POST", "/v1/backup-verifications", {"id": backup["id"]}, status=409)
    daemon.api.jobs_wait()
    check.call("DELETE", "/v1/backups/saved@b", status=204)
    check.call("DELETE", "/v1/backups/saved@b", status=404)
    check.call("GET", "/v1/backups/saved@b", status=404)
    check.call("GET", "/v1/jobs?ended=true")
    daemon.api.volume_delete("saved")

    for i in range(1, 65):
        check.call("POST", "/v1/targets", {"name": f"t{i}", "url": target["url"], "is_read_only": True}, status=201 if i < 64 else 507)
    for one in check.call("GET", "/v1/targets")["targets"]:
        check.call("DELETE", f"/v1/targets/{one['name']}", status=204)
    daemon.api.jobs_wait()


def walk_groups(check, daemon):
    groups, volume_id = "/v1/snapshot-groups", daemon.api.volume_create("member", MIB)["id"]
    group = {"name": "g", "volumes": ["member"], "id": new_id()}
    check.call("POST", groups, group, status=201)
    check.call("POST", groups, group)
    check.call("POST", groups, {**group, "id": new_id()}, status=409)
    check.call("POST", groups, {"name": "h", "volumes": ["nowhere"]}, status=404)
    for volumes in ([], "member", [1], [""], {"member": 1}):
        check.call("POST", groups, {"name": "h", "volumes": volumes}, status=400)
    check.call("GET", groups)
    check.call("GET", f"{groups}/g")
    check.call("GET", f"{groups}/h", status=404)
    check.call("GET", "/v1/snapshots/member@g")
    check.call("POST", "/v1/snapshot-group-orders", {"step": "discard", "name": "g", "attempt": new_id()}, status=403)
    reader = write(daemon, "member@g", 0)
    check.call("DELETE", f"{groups}/g", status=409)
    reader.shutdown()
    # The refused deletion has begun, and may finish in the background at any moment.
    harness.wait_until(lambda: not any(snapshot["open_count"] for snapshot in daemon.api.snapshots("member")), "the reader's end")
    check.call("DELETE", f"{groups}/{group['id']}", status=204)
    check.call("DELETE", f"{groups}/g", status=404)

    readers = [f"/v1/readers/{new_id()}" for _ in range(257)]
    for number, reader in enumerate(readers):
        report = {"volume_id": volume_id, "image_id": new_id(), "reference": "member@g", "host": "h", "place": str(number)}
        check.call("PUT", reader, report, status=204)
    check.call("PUT", "/v1/readers/r", report, status=400)
    check.call("DELETE", readers[1], status=204)
    places = sorted(int(reader["place"]) for reader in check.call("GET", "/v1/readers")["readers"])
    expect(places == list(range(2, 257)), "the oldest report does not make room, or a deleted one stays")

    freeze, serial = f"/v1/freezes/{new_id()}", check.call("GET", "/v1/host/freezes")["serial"]
    with concurrent.futures.ThreadPoolExecutor(2) as threads:
        waiting = threads.submit(check.call, "GET", f"/v1/host/freezes?after={serial}&wait=30")
        caller = threads.submit(check.call, "PUT", freeze, {"volumes": [volume_id]})
        (wanted,) = waiting.result()["freezes"]
        host = threads.submit(check.call, "POST", "/v1/host/freezes", {"serial": wanted["serial"], "state": "frozen"}, status=204)
        expect(caller.result()["freezes"][0]["state"] == "frozen" and not host.done(), "the host was told to thaw too early")
        check.call("DELETE", freeze, status=204)
    check.call("PUT", freeze, {"volumes": ["member"]}, status=400)
    host.result()
    daemon.api.volume_delete("member")


def walk_jobs(check):
    check.call("PUT", "/v1/jobs/rate", {"bytes_per_s": 0})
    check.call("GET", f"/v1/jobs/{new_id()}", status=404)
    check.call("GET", "/v1/jobs/none", status=400)
    check.call("DELETE", f"/v1/jobs/{new_id()}", status=404)


def walk_ublk(check):
    """As far as it goes without making a device: the rest is tests/frontends/ublk_kernel_test.py's."""
    check.call("POST", "/v1/volumes", {"name": "u", "size_bytes": 4 * MIB}, status=201)
    expect(check.call("GET", "/v1/ublk")["devices"] == [], "something is attached")
    check.call("GET", "/v1/ublk/u", status=404)
    check.call("POST", "/v1/ublk", {"volume": "nobody"}, status=404)
    if not os.path.exists("/dev/ublk-control"):
        no = check.call("POST", "/v1/ublk", {"volume": "u"}, status=409)
        expect(no["error"] == "UNSUPPORTED" and "ublk driver is not loaded" in no["message"] and no["hint"], f"it says {no}")
    check.call("POST", "/v1/ublk/u/detach", status=204)
    check.call("POST", "/v1/ublk/nobody/detach", {"force": True}, status=404)
    check.call("DELETE", "/v1/volumes/u", status=204)


def walk_attachments(check):
    """What tests/attach/keep_test.py has done by a host, told here by hand."""
    node = check.call("GET", "/v1/nodes")["nodes"][0]["name"]
    volume = check.call("POST", "/v1/volumes", {"name": "a", "size_bytes": 4 * MIB}, status=201)
    check.call("PUT", f"/v1/attachments/nobody/{node}", status=404)
    check.call("PUT", "/v1/attachments/a/nobody", status=404)
    check.call("PUT", f"/v1/attachments/a@snapshot/{node}", status=404)
    expect(check.call("GET", f"/v1/host/paths?volume={volume['id']}")["paths"] == [], "a local volume has paths")
    before = check.call("GET", "/v1/host/attachments")
    wanted = check.call("PUT", f"/v1/attachments/a/{node}", status=201)
    expect(wanted["is_wanted"] and not wanted["is_attached"] and not wanted["is_told"], f"{wanted}")
    check.call("PUT", f"/v1/attachments/a/{node}", status=200)
    now = check.call("GET", f"/v1/host/attachments?after={before['revision']}&wait=30")
    expect([one["volume_id"] for one in now["attachments"]] == [volume["id"]], f"{now}")
    tale = {"is_attached": True, "is_new": True, "name": "a", "by": "nbd", "device": "/dev/loop7", "link": "/dev/oxbow/a", "owners": "cluster"}
    check.call("PUT", f"/v1/host/attachments/{volume['id']}", tale, status=204)
    check.call("PUT", "/v1/host/attachments/a", tale, status=400)
    for what in ("attached", "detached"):
        check.call("POST", f"/v1/volumes/a/{what}", {"by": "nbd", "owner": "admin"}, status=204)
    told = check.call("GET", "/v1/attachments?volume=a")["attachments"][0]
    expect(told["is_attached"] and told["device"] == "/dev/loop7" and not told["conditions"], f"{told}")
    expect("oxbow detach a --on" in check.call("DELETE", "/v1/volumes/a", status=409)["hint"], "it is to be attached")
    check.call("DELETE", f"/v1/attachments/nobody/{node}", status=404)
    for _ in range(2):
        check.call("DELETE", f"/v1/attachments/a/{node}", status=204)
        check.call("DELETE", f"/v1/host/attachments/{volume['id']}?is_new=true", status=204)
    expect(check.call("GET", "/v1/attachments")["attachments"] == [], "something is left")
    check.call("DELETE", "/v1/volumes/a", status=204)


def check_mounts(check):
    """The test is the driver. This node has the lease of volume l."""
    for method in ("POST", "GET"):
        check.call(method, "/v1/volumes/nobody/trim", status=404)
        check.call(method, "/v1/volumes/l/trim", status=409)
    check.call("GET", "/v1/host/mounts")
    volume_id = check.call("POST", "/v1/volumes/l/trim")["volume_id"]
    (mount,) = (m for m in check.call("GET", "/v1/host/mounts")["mounts"] if m["volume_id"] == volume_id)
    for serial, state in ((mount["trim_serial"] - 1, "running"), (mount["trim_serial"], "failed")):
        check.call("POST", "/v1/host/trims", {"serial": serial, "failure": "no"}, status=204)
        expect(check.call("GET", "/v1/volumes/l/trim")["state"] == state, f"the trim is not {state}")
    check.call("PUT", "/v1/host/mounts/l", {"is_broken": True}, status=400)
    check.call("PUT", f"/v1/host/mounts/{new_id()}", {"is_broken": True}, status=404)
    for is_broken in (True, False):
        check.call("PUT", f"/v1/host/mounts/{volume_id}", {"is_broken": is_broken, "pods": [new_id()]}, status=204)
        expect(bool(check.call("GET", "/v1/volumes/l")["broken_mount"]) == is_broken, "the report is not shown")


def walk_leases(check):
    """The forms of the answers; tests/attach/lease_test.py has what they do."""
    node, claim = check.call("GET", "/v1/nodes")["nodes"][0]["name"], new_id()
    check.call("POST", "/v1/volumes", {"name": "l", "size_bytes": 4 * MIB}, status=201)
    for method, rest, body in (("GET", "", None), ("POST", "", {"node": node}), ("POST", "/release", {"node": node}), ("DELETE", "", None)):
        check.call(method, f"/v1/volumes/nobody/lease{rest}", body, status=404)
    for rest, body in (("", {}), ("", {"node": node, "token": claim}), ("", {"claim": claim, "host": "h" * 72}), ("/release", {})):
        check.call("POST", f"/v1/volumes/l/lease{rest}", body, status=400)
    token = check.call("POST", "/v1/volumes/l/lease", {"claim": claim, "host": "h"})["token"]
    expect(check.call("GET", "/v1/volumes/l/lease")["holders"][0]["token"] == token, "another holds it")
    expect(check.call("GET", "/v1/volumes/l/writers")["writers"] == [], "a holder counts as a host without a lease")
    check.call("GET", "/v1/volumes/nobody/writers", status=404)
    check.call("POST", "/v1/volumes/l/lease", {"node": node}, status=409)
    check.call("PUT", f"/v1/attachments/l/{node}", {"exclusive": True}, status=409)
    check.call("POST", "/v1/volumes/l/lease/release", {"claim": claim}, status=204)
    check.call("POST", "/v1/volumes/l/lease", {"node": node, "assign": True})
    check_mounts(check)
    for method, path in (("GET", "nobody/share"), ("PUT", "l/share/nobody"), ("DELETE", f"nobody/share/{node}")):
        check.call(method, f"/v1/volumes/{path}", {} if method == "PUT" else None, status=404)
    check.call("PUT", f"/v1/volumes/l/share/{node}", {"address": "no port"}, status=400)
    check.call("PUT", f"/v1/volumes/l/share/{node}", {"address": "tcp:127.0.0.1:4421"}, status=204)
    (client,) = check.call("GET", "/v1/volumes/l/share")["clients"]
    check.call("DELETE", f"/v1/volumes/l/lease?node={node}&keep_share=true", status=204)
    expect(check.call("GET", "/v1/volumes/l/lease")["shared_with"] == [node], "a client that was to be kept is gone")
    check.call("DELETE", f"/v1/volumes/l/lease?node={node}", status=204)
    for readmits in (False, True):
        check.call("PUT", f"/v1/volumes/l/share/{node}", {"readmit": readmits}, status=204)
        (now,) = check.call("GET", "/v1/volumes/l/share")["clients"]
        expect(now["is_revoked"] != readmits and (now["key"] != client["key"]) == readmits, f"{now}")
    check.call("DELETE", f"/v1/volumes/l/share/{node}", status=204)
    expect(check.call("GET", "/v1/volumes/l/share")["clients"] == [], "a client that has left is listed")
    check.call("DELETE", "/v1/volumes/l", status=204)


def write(daemon, export, size_bytes, byte=b"x"):
    """Connects, writes from the beginning, and returns the client: still connected."""
    client = daemon.nbd_client(export)
    for offset in range(0, size_bytes, MIB):
        client.pwrite(byte * min(MIB, size_bytes - offset), offset)
    return client


def leave(daemon, client, *volumes):
    client.shutdown()
    for volume in volumes:
        daemon.api.close_wait("volume", volume)


def flattening(daemon):
    """A clone "copy" of a volume "of" that is being flattened so slowly (a byte a second) that it stays so. Returns the job."""
    daemon.api.volume_create("of", 4 * MIB)
    leave(daemon, write(daemon, "of", MIB), "of")
    daemon.api.snapshot_create("of", "s")
    daemon.api.call("PUT", "/v1/jobs/rate", {"bytes_per_s": 1})
    daemon.api.clone("of@s", "copy", full_copy=True)
    jobs = harness.wait_until(lambda: [j for j in daemon.api.jobs() if j["kind"] == "flatten"], "the job")
    harness.wait_until(lambda: daemon.api.volume("copy")["own_bytes"], "the first cluster of the copy")
    return jobs[0]


def walk_running_jobs(check, daemon):
    job = flattening(daemon)
    merged = daemon.api.snapshot_create("of", "t")["id"]
    check.call("DELETE", f"/v1/snapshots/{merged}", status=204)
    check.call("GET", "/v1/jobs")
    shown = check.call("GET", f"/v1/jobs/{job['id']}")
    expect(shown["state"] == "running" and shown["is_cancellable"], f"{shown}")
    refused = check.call("DELETE", f"/v1/jobs/{merged}", status=409)
    expect(refused["error"] == "UNSUPPORTED" and "throttle" in refused["hint"], f"{refused}")
    check.call("DELETE", f"/v1/jobs/{job['id']}", status=204)
    check.call("GET", f"/v1/jobs/{job['id']}", status=404)
    check.call("DELETE", f"/v1/jobs/{job['id']}", status=404)
    expect(not check.call("GET", "/v1/volumes/copy")["is_flattening"], "it says it is being flattened")
    check.call("PUT", "/v1/jobs/rate", {"bytes_per_s": 0})
    daemon.api.jobs_wait()
    for volume in ("of", "copy"):
        check.call("DELETE", f"/v1/volumes/{volume}", status=204)


def walk_connected(check, daemon):
    """What is refused while a client is connected."""
    daemon.api.volume_create("busy", MIB)
    for name in ("old", "new"):
        daemon.api.snapshot_create("busy", name)
    writer, reader = write(daemon, "busy", 4096), write(daemon, "busy@old", 0)
    check.call("DELETE", "/v1/volumes/busy", status=409)
    check.call("POST", "/v1/volumes/busy/revert", {"snapshot": "new"}, status=409)
    check.call("DELETE", "/v1/snapshots/busy@old", status=409)
    check.call("PATCH", "/v1/snapshots/busy@old", {"name": "new"}, status=409)
    check.call("POST", "/v1/pools/default/export", status=409)
    reader.shutdown()
    leave(daemon, writer, "busy")
    harness.wait_until(lambda: daemon.api.snapshot("busy@old")["open_count"] == 0, "closing of the snapshot")
    check.call("DELETE", "/v1/volumes/busy", status=204)


def walk_strange_disks(check, directory):
    text = os.path.join(directory, "text")
    with open(text, "wb") as file:
        file.write(b"no pool" * 4096)
    check.call("POST", "/v1/pools/import", {"path": text}, status=409)
    check.call("POST", "/v1/pools", {"name": "text", "path": text}, status=409)
    os.chmod(text, 0)  # the daemon runs without the right to read it all the same
    check.call("POST", "/v1/pools/import", {"path": text}, status=403)
    check.call("POST", "/v1/pools", {"name": "text", "path": text}, status=403)


def walk_not_ready(check, daemon, directory):
    daemon.kill()
    os.rename(f"{directory}/pool", f"{directory}/away")
    daemon.process = daemon.spawn()
    harness.wait_until(lambda: is_answering(daemon) and condition_of(daemon, "default") == "PoolAbsent", "the condition")
    check.call("GET", "/v1/ready", status=503)
    check.call("GET", "/v1/pools/default")
    os.rename(f"{directory}/away", f"{directory}/pool")
    check.call("POST", "/v1/pools/import", {"path": f"{directory}/pool"})
    daemon.wait_ready()


def make_until_refused(check, target, bodies):
    """With several calls at a time. The last one that is refused is held against the file."""
    def make(body):
        try:
            check.api.call("POST", target, body)
            return True
        except Refused as no:
            expect(no.status == 507, f"{target}: {no}")
            return False
    with concurrent.futures.ThreadPoolExecutor(8) as threads:
        while all(threads.map(make, [next(bodies) for _ in range(100)])):
            pass
    check.call("POST", target, next(bodies), status=507)


def walk_full_pool(check):
    """A pool whose reserve is used up too, by thousands of volumes: what makes more is refused, all else goes on (S8)."""
    with harness.scratch_dir() as directory, \
            harness.running_daemon(directory, "--init-pool", f"{directory}/pool,{16 * MIB}") as daemon:
        import nbd  # python3-libnbd
        check.api = daemon.api
        daemon.api.volume_create("v", 64 * MIB)
        for name in ("s", "t"):
            daemon.api.snapshot_create("v", name)
        daemon.api.clone("v@s", "clone")
        try:
            write(daemon, "v", 64 * MIB)
            expect(False, "64 MiB fit into a pool of 16")
        except nbd.Error as no:
            expect(no.errnum == 28, f"a full pool: {no}")
        make_until_refused(check, "/v1/volumes", ({"name": f"n{i}", "size_bytes": MIB} for i in range(10**6)))
        check.call("POST", "/v1/snapshots/v@s/clone", {"name": "one-more"}, status=507)
        check.call("POST", "/v1/volumes/n0/snapshots", {"name": "s"}, status=507)
        check.call("POST", "/v1/snapshot-groups", {"name": "g", "volumes": ["n0", "n1"]}, status=507)
        check.call("PUT", f"/v1/volumes/n0/hosts/{HOST}", {"name_only": True}, status=507)
        check.call("PUT", "/v1/volumes/n0/limits", {"iops": 100}, status=507)
        daemon.api.close_wait("volume", "v")
        check.call("DELETE", "/v1/volumes/v", status=507)
        check.call("POST", "/v1/volumes/v/revert", {"snapshot": "s"}, status=507)
        check.call("POST", "/v1/volumes/v/revert?purge=true", {"snapshot": "s"})
        check.call("PATCH", "/v1/volumes/v", {"name": "w", "size_bytes": 128 * MIB})
        check.call("PATCH", "/v1/snapshots/w@t", {"name": "u"})
        check.call("POST", "/v1/volumes/clone/flatten")
        check.call("DELETE", "/v1/snapshots/w@u", status=204)
        check.call("DELETE", "/v1/volumes/w?purge=true", status=204)
        daemon.api.jobs_wait()
        check.call("POST", "/v1/volumes", {"name": "again", "size_bytes": MIB}, status=201)
        daemon.restart()
        daemon.pool_check()


def walk_full_file_system(check, directory):
    """The list of known pools, and a pool file that is made, on a file system without space."""
    with harness.scratch_dir() as other, harness.small_file_system(directory, "8M") as small:
        daemon = harness.Daemon(small)
        three = {"name": "three", "path": f"{small}/three", "size_bytes": 64 * MIB, "id": new_id()}
        try:
            daemon.start()
            check.api = daemon.api
            for name in ("one", "two"):
                make_pool(daemon, f"{other}/{name}", name)
            check.call("POST", "/v1/pools/two/export", status=204)
            check.call("PUT", "/v1/tokens/before", {"role": "read"}, status=201)
            harness.fill(small)
            check.call("PUT", "/v1/jobs/rate", {"bytes_per_s": 1000}, status=507)
            check.call("PUT", "/v1/tokens/t", {"role": "read"}, status=507)
            check.call("DELETE", "/v1/tokens/before", status=507)
            check.call("POST", "/v1/pools/import", {"path": f"{other}/two"}, status=507)
            check.call("POST", "/v1/pools", three, status=507)
            no = check.call("POST", "/v1/pools/one/export", status=507)
            expect("file system" in no["message"] and "oxbow" not in no["hint"], f"it is no pool that is full: {no}")
            daemon.wait_ready()
            expect([p["name"] for p in daemon.api.pools()] == ["one"], "what was not exported is gone")
            os.unlink(f"{small}/ballast")
            check.call("PUT", "/v1/jobs/rate", {"bytes_per_s": 0})
            check.call("POST", "/v1/pools", three, status=201)
            check.call("POST", "/v1/pools/one/export", status=204)
        finally:
            if daemon.process:
                daemon.kill()


# (method, path, status) in the file that no test can bring about here, and why not.
NEVER_HERE = {
    ("get", "/v1/claim-recovery", "409"): "needs a lost metastore, as in tests/kubernetes/csi_restore_test.py",
    ("post", "/v1/trash/{entry}/undelete", "507"): "needs a node at its limit on volumes",
    ("delete", "/v1/tokens/{token}", "200"): "needs a node that is down, as in tests/api/any_node_test.py",
    ("post", "/v1/pools/{pool}/grow", "507"): "needs a file system that allocates when a file is made longer",
    **{key: "makes a block device, which tests/frontends/ublk_kernel_test.py does in a guest" for key in (
        ("post", "/v1/ublk", "200"), ("post", "/v1/ublk", "201"), ("post", "/v1/ublk", "507"), ("get", "/v1/ublk/{volume}", "200"),
        ("post", "/v1/ublk/{volume}/detach", "409"), ("post", "/v1/ublk/{volume}/detach", "507"))},
    ("put", "/v1/volumes/{volume}/share/{node}", "409"): "needs 129 nodes",
    ("post", "/v1/volumes/{volume}/move", "409"): "needs a creation or deletion to be under way",
    ("put", "/v1/volumes/{volume}/copies/{pool}", "409"): "needs a copy that was given up to be just being removed",
    ("put", "/v1/volumes/{volume}/copies/{pool}", "507"): "needs a pool that is smaller than those that have the volume",
    ("post", "/v1/volumes/{volume}/copies/{pool}/move", "507"): "needs a pool that is smaller than those that have the volume",
    ("put", "/v1/tokens/{token}", "409"): "needs a thousand tokens, each made durable",
    ("post", "/v1/snapshot-group-orders", "204"): "needs another node, which tests/cluster/group_test.py has",
    **{("post", path, "200"): "is for other nodes, which tests/api/any_node_test.py and audit_test.py have"
       for path in ("/v1/token-changes", "/v1/audit-copies")},
    **{key: "needs an identity provider, which tests/api/sso_test.py has" for key in (
        ("patch", "/v1/sso", "200"), ("post", "/v1/sso/login", "200"), ("post", "/v1/sso/session", "201"), ("post", "/v1/sso/session", "403"))},
    ("patch", "/v1/channels/{channel}", "409"): "needs a lost master key, which tests/cluster/notify_test.py has",
    ("post", "/v1/channels/{channel}/test", "204"): "needs a server, which tests/cluster/notify_test.py has",
    ("post", "/v1/ublk", "403"): "needs a driver, and no right to use it",
    ("patch", "/v1/targets/{target}", "409"): "needs another change at the same moment",
    ("put", "/v1/imports/{import_id}/data", "507"): "tests/backup/image_test.py fills a pool with an import",
    **{("post", path, "507"): "needs 10,000 unfinished jobs" for path in ("/v1/volumes/{volume}/backups", "/v1/backup-verifications",
                                                                           "/v1/volumes/{volume}/restore")},
    **{key: "needs an etcd, which tests/cluster/etcd_test.py has" for key in (
        ("put", "/v1/cluster", "200"), ("put", "/v1/cluster", "404"), ("put", "/v1/cluster", "409"), ("get", "/v1/cluster/ticket", "200"),
        ("delete", "/v1/cluster", "204"), ("delete", "/v1/cluster", "409"))},
    **{key: "starts an etcd, as tests/cluster/managed_test.py does" for key in (
        ("post", "/v1/cluster", "200"), ("post", "/v1/cluster", "409"), ("post", "/v1/cluster/recover", "200"),
        ("post", "/v1/cluster/readdress", "200"), ("post", "/v1/cluster/survey", "200"),
        ("post", "/v1/cluster/recover", "404"), ("post", "/v1/cluster/rotate-secret", "204"))},
}
NEEDS_NO_UBLK = {("post", "/v1/ublk", "409")}
NEEDS_ROOT = {key for key in (
    ("put", "/v1/tokens/{token}", "507"), ("delete", "/v1/tokens/{token}", "507"),
    ("put", "/v1/jobs/rate", "507"), ("post", "/v1/pools/import", "507"), ("post", "/v1/pools", "507"),
    ("post", "/v1/pools/{pool}/export", "507"))}


def without_root(directory):
    """A program that runs the daemon without root's right to read what it may not."""
    if os.geteuid() != 0:
        return harness.OXBOWD
    path = os.path.join(directory, "oxbowd")
    with open(path, "w", encoding="utf-8") as script:
        script.write("#!/bin/sh\nexec setpriv --bounding-set=-dac_override,-dac_read_search "
                     f"--inh-caps=-dac_override,-dac_read_search {harness.OXBOWD} \"$@\"\n")
    os.chmod(path, 0o755)
    return path


def every_answer_has_the_form_the_file_gives_it_and_every_status_of_every_route_is_seen():
    with harness.scratch_dir() as directory:
        daemon = harness.Daemon(directory, *pool_option(directory), "--master-key-file", f"{directory}/master.key",
                                program=without_root(directory))
        with harness.running(daemon):
            check = Checker(daemon.api)
            walk_daemon(check)
            walk_master_keys(check, directory)
            walk_pools(check, directory)
            walk_strange_disks(check, directory)
            walk_volumes(check)
            walk_mirrored(check, daemon, directory)
            walk_hosts(check)
            walk_nvme(check, daemon)
            walk_snapshots(check)
            walk_jobs(check)
            walk_running_jobs(check, daemon)
            walk_connected(check, daemon)
            walk_labels(check)
            walk_console(check)
            walk_schedules(check, daemon)
            walk_groups(check, daemon)
            walk_trash(check)
            walk_backups(check, daemon, directory)
            walk_ublk(check)
            walk_attachments(check)
            walk_leases(check)
            walk_not_ready(check, daemon, directory)
            walk_daemon(check)
        walk_full_pool(check)
        if os.geteuid() == 0:
            walk_full_file_system(check, directory)
        missing = never_seen(check.document, check.seen) - (set() if os.geteuid() == 0 else NEEDS_ROOT)
        if os.path.exists("/dev/ublk-control"):
            missing -= NEEDS_NO_UBLK
        expect(not missing, f"never seen: {sorted(missing)}")
        expect(not check.seen & set(NEVER_HERE), f"seen, and said to be impossible: {check.seen & set(NEVER_HERE)}")


def never_seen(document, seen):
    wanted = {(m, path, status) for (m, path), o in file_operations(document).items()
              for status in o["responses"] if status != "default"}
    return wanted - seen - set(NEVER_HERE)


def without_nullable(schema):
    """OpenAPI 3.0 says "nullable" where JSON Schema has a type "null"; all else that the file uses is the same in both."""
    if isinstance(schema, list):
        return [without_nullable(one) for one in schema]
    if not isinstance(schema, dict):
        return schema
    plain = {key: without_nullable(value) for key, value in schema.items() if key != "nullable"}
    return {"anyOf": [plain, {"type": "null"}]} if schema.get("nullable") is True else plain


def an_independent_validator_finds_the_files_schemas_right_and_kept_by_the_daemon():
    try:
        import jsonschema  # python3-jsonschema
    except ImportError:
        return "needs python3-jsonschema"
    with harness.scratch_dir() as directory, harness.running_daemon(directory, *pool_option(directory)) as daemon:
        daemon.api.volume_create("v", MIB)
        daemon.api.snapshot_create("v", "s")
        daemon.oxbow("target", "add", "x", f"{directory}/backups", "--no-encrypt")
        daemon.oxbow("backup", "create", "v", "b", "--wait")
        daemon.oxbow("notify", "add", "x", f"http://127.0.0.1:{harness.free_port()}")
        document = without_nullable(daemon.api.call("GET", "/v1/openapi.json"))
        for name, schema in document["components"]["schemas"].items():
            jsonschema.Draft4Validator.check_schema(schema)
            expect("anyOf" in schema or schema["type"] == "object", f"{name} is no object")
        queries = {"/v1/snapshot-space": f"?volumes={daemon.api.call('GET', '/v1/volumes/v')['id']}",
                   "/v1/targets/{target}/claim-source": "?claim=shop%2Fdb",
                   "/v1/targets/{target}/claim-backup": "?claim=shop%2Fdb",
                   "/v1/volumes/{volume}/snapshot-space": "?first=s&last=s"}
        resolver = jsonschema.RefResolver("", document)
        for path, item in document["paths"].items():
            answers = item.get("get", {}).get("responses", {}).get("200", {}).get("content", {})
            if "application/json" in answers and not any(word in path for word in ("{job}", "{group}", "{schedule}", "ublk/", "/ticket", "/trim")):
                names = {"volume": "v", "pool": "default", "snapshot": "v@s", "backup": "v@b",
                         "node": daemon.api.nodes()[0]["id"], "object_id": daemon.api.volume("v")["id"]}
                target = re.sub(r"{(\w+)}", lambda m, names=names: names.get(m[1], "x"), path) + queries.get(path, "")
                validator = jsonschema.Draft4Validator(answers["application/json"]["schema"], resolver=resolver)
                wrong = [f"{'.'.join(map(str, e.path))}: {e.message}" for e in validator.iter_errors(daemon.api.call("GET", target))]
                expect(not wrong, f"GET {target}: {wrong[:3]}")
    return None


def a_status_that_no_test_sees_is_named():
    document = openapi()
    document["paths"]["/v1/health"]["get"]["responses"]["418"] = {"description": "planted"}
    all_of_it = {(m, path, s) for (m, path), o in file_operations(openapi()).items() for s in o["responses"]}
    expect(never_seen(document, all_of_it) == {("get", "/v1/health", "418")}, "the planted one is not named")


def a_job_survives_the_daemon_and_goes_on_under_its_id_and_its_rate():
    with harness.scratch_dir() as directory, harness.running_daemon(directory, *pool_option(directory)) as daemon:
        job = flattening(daemon)
        for _ in range(3):
            daemon.restart()
            answer = daemon.api.call("GET", "/v1/jobs")
            expect(answer["rate_bytes_per_s"] == 1, f"the limit is {answer['rate_bytes_per_s']}")
            expect([(j["id"], j["kind"]) for j in answer["jobs"]] == [(job["id"], "flatten")], f"{answer['jobs']}")
            expect(daemon.api.volume("copy")["is_flattening"], "the volume knows nothing of it")
        daemon.api.call("PUT", "/v1/jobs/rate", {"bytes_per_s": 100 * MIB})
        daemon.api.jobs_wait()
        copy = daemon.api.volume("copy")
        expect(not copy["is_flattening"] and copy["origin_id"] is None, f"{copy}")
        expect(copy["own_bytes"] == MIB, f"{copy['own_bytes']} bytes are its own")
        daemon.pool_check()


TESTS = [
    every_route_is_in_the_file_as_the_server_enforces_it_and_no_other,
    every_reference_in_the_file_resolves_and_every_schema_is_used,
    the_file_has_nothing_that_generators_and_validators_refuse,
    the_daemon_takes_numbers_up_to_the_files_limits_and_no_further,
    every_answer_has_the_form_the_file_gives_it_and_every_status_of_every_route_is_seen,
    an_independent_validator_finds_the_files_schemas_right_and_kept_by_the_daemon,
    a_status_that_no_test_sees_is_named,
    a_job_survives_the_daemon_and_goes_on_under_its_id_and_its_rate,
]

if __name__ == "__main__":
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
