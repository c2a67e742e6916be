#!/usr/bin/python3
"""The daemon's HTTP server: odd requests, clients that leave, streams of events, and metrics.

    tests/api/http_test.py [NAME ...]      tests whose name contains one of these
"""
import concurrent.futures
import contextlib
import hashlib
import json
import os
import pathlib
import re
import socket
import subprocess
import sys
import time

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import harness  # noqa: E402
from api.api_test import Checker, events_in, followed, openapi, pool_option, reserve  # noqa: E402
from frontends import nvme_wire as wire  # noqa: E402
from harness import MIB, Refused, expect, new_id  # noqa: E402


def talk(daemon, data, limit_s=10):
    """Send bytes as they are, and read until the server closes, or for so long."""
    with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as s:
        s.settimeout(limit_s)
        s.connect(daemon.socket)
        answer = b""
        try:
            s.sendall(data)
            s.shutdown(socket.SHUT_WR)
            while chunk := s.recv(65536):
                answer += chunk
        except (BrokenPipeError, ConnectionResetError, TimeoutError):
            pass
        return answer


def refused_status(daemon, method, target, body):
    try:
        daemon.api.call(method, target, body)
    except Refused as no:
        return no.status
    return None


def answer_to(daemon, request, *headers, body=b""):
    """(status, headers, body) of one request, sent as it is: nothing between us and the server corrects it."""
    lines = [request + " HTTP/1.1", "Host: x", "Connection: close", *headers]
    if body:
        lines.append(f"Content-Length: {len(body)}")
    text = talk(daemon, "\r\n".join(lines).encode() + b"\r\n\r\n" + body)
    head, _, rest = text.partition(b"\r\n\r\n")
    status, *fields = head.decode().split("\r\n")
    return int(status.split()[1]), {k.lower(): v for k, v in (f.split(": ", 1) for f in fields)}, rest


def the_path_says_404_the_method_405_with_what_there_is_and_nothing_else_happens():
    with harness.scratch_dir() as directory, harness.running_daemon(directory, *pool_option(directory)) as daemon:
        daemon.api.volume_create("v", MIB)
        for target in ("/", "/v1", "/v1/", "/v2/volumes", "/v1/volumes/", "/v1/volumes/v/", "/v1/volumes/v/none", "//v1/volumes",
                       "/v1/volumes/../pools", "/V1/volumes", "/metrics/", "*"):
            status, fields, body = answer_to(daemon, f"GET {target}")
            expect(status in (400, 404), f"GET {target}: {status}")  # 400: a parameter that is empty
            expect(json.loads(body)["message"] and fields["content-type"] == "application/json", f"GET {target}: {body}")
        patterns = Checker(daemon.api).patterns
        for path in openapi()["paths"]:
            target = path.replace("{volume}", "v").replace("{pool}", "default").replace("{snapshot}", "v@s").replace("{job}", new_id())
            there = [m.upper() for m, _, pattern in patterns if pattern.match(target)]  # "import" may also be a pool's name
            for method in ("GET", "POST", "PUT", "PATCH", "DELETE", "OPTIONS", "TRACE", "BREW"):
                if method not in there:
                    status, fields, _ = answer_to(daemon, f"{method} {target}")
                    expect(status == 405, f"{method} {target}: {status}")
                    expect(set(fields["allow"].split(", ")) == set(there), f"{target} has {there}, Allow: {fields['allow']}")
        expect([v["name"] for v in daemon.api.volumes()] == ["v"], "a wrong method did something")


def head_is_get_without_the_body():
    with harness.scratch_dir() as directory, harness.running_daemon(directory) as daemon:
        for target, wanted in (("/v1/health", 200), ("/metrics", 200), ("/v1/volumes/none", 404)):
            status, fields, body = answer_to(daemon, f"HEAD {target}")
            expect(status == wanted and not body and int(fields["content-length"]) > 0, f"HEAD {target}: {status} {fields} {body}")


def a_body_is_read_as_json_whatever_its_type_says_so_that_curl_needs_no_header():
    with harness.scratch_dir() as directory, harness.running_daemon(directory, *pool_option(directory)) as daemon:
        kinds = ("application/json", "application/json; charset=utf-8", "text/plain", "application/x-www-form-urlencoded", None)
        for number, kind in enumerate(kinds):
            body = json.dumps({"name": f"v{number}", "size_bytes": MIB}).encode()
            status, _, _ = answer_to(daemon, "POST /v1/volumes", *([f"Content-Type: {kind}"] if kind else []), body=body)
            expect(status == 201, f"{kind}: {status}")
        for body in (b"name=v&size_bytes=4096", b"[]", b"null", b'"text"', b"{", b"{} {}", b'{"name": "\xff", "size_bytes": 4096}',
                     b'{"name": "v9", "name": "v8", "size_bytes": 4096}', b'{"name": "a\\u0000b", "size_bytes": 4096}'):
            status, _, answer = answer_to(daemon, "POST /v1/volumes", body=body)
            expect(status == 400 and json.loads(answer)["error"] == "INVAL", f"{body}: {status} {answer}")
        expect(len(daemon.api.volumes()) == len(kinds), "something else was made")


def a_target_that_is_too_long_or_badly_written_is_refused_by_name():
    with harness.scratch_dir() as directory, harness.running_daemon(directory) as daemon:
        expect(answer_to(daemon, "GET /v1/volumes/" + "a" * 5000)[0] == 414, "5,000 bytes of target")
        for target in ("/v1/volumes/" + "a" * 400, "/v1/volumes/%", "/v1/volumes/%zz", "/v1/volumes/%00", "/v1/volumes/%ff",
                       "/v1/events?after=", "/v1/events?after=-1", "/v1/events?after=1&after=2", "/v1/events?after=1e3",
                       "/v1/events?after=9223372036854775808", "/v1/events?limit=0", "/v1/events?limit=10001", "/v1/events?wait=301",
                       "/v1/events?before=1", "/v1/events?%66oo=1", "/v1/health?x"):
            status, _, body = answer_to(daemon, f"GET {target}")
            expect(status == 400 and json.loads(body)["error"] == "INVAL", f"GET {target[:40]}: {status} {body}")
        expect(answer_to(daemon, "GET /v1/events?after=9223372036854775807&%6cimit=1&")[0] == 200, "the largest, and escapes")


def a_body_larger_than_the_limit_is_refused_with_413_and_the_daemon_goes_on():
    with harness.scratch_dir() as directory, harness.running_daemon(directory) as daemon:
        big = {"name": "x" * (2 * MIB)}
        expect(refused_status(daemon, "POST", "/v1/volumes", big) == 413, "announced by its length")
        pieces = b"".join(b"%x\r\n%s\r\n" % (65536, b"x" * 65536) for _ in range(32)) + b"0\r\n\r\n"
        head = b"POST /v1/volumes HTTP/1.1\r\nHost: x\r\nConnection: close\r\nTransfer-Encoding: chunked\r\n\r\n"
        expect(b" 413 " in talk(daemon, head + pieces).partition(b"\r\n")[0], "in chunks")
        deep = b"[" * 100000
        head = b"POST /v1/volumes HTTP/1.1\r\nHost: x\r\nConnection: close\r\nContent-Length: %d\r\n\r\n" % len(deep)
        expect(b" 400 " in talk(daemon, head + deep).partition(b"\r\n")[0], "deeply nested")
        daemon.api.call("GET", "/v1/health")


def what_is_not_http_harms_nothing():
    with harness.scratch_dir() as directory, harness.running_daemon(directory) as daemon:
        for data in (b"", b"\r\n\r\n", b"GET\r\n\r\n", b"\0" * 100, b"GET / HTTP/9.9\r\n\r\n", b"x" * 200000,
                     b"GET /v1/health HTTP/1.1\r\nContent-Length: -1\r\n\r\n",
                     b"GET /" + b"a" * 10000 + b" HTTP/1.1\r\nHost: x\r\n\r\n",
                     b"POST /v1/volumes HTTP/1.1\r\nHost: x\r\nContent-Length: 100\r\n\r\n{"):
            talk(daemon, data, limit_s=0.5)  # half a request is waited for: half a minute
        daemon.api.call("GET", "/v1/health")


def clients_that_leave_while_they_wait_are_forgotten():
    with harness.scratch_dir() as directory, harness.running_daemon(directory) as daemon:
        before = open_sockets(daemon)
        for _ in range(20):
            with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as s:
                s.connect(daemon.socket)
                s.sendall(b"GET /v1/events?after=9000000000000000&wait=1 HTTP/1.1\r\nHost: x\r\n\r\n")
        harness.wait_until(lambda: open_sockets(daemon) <= before + 1, "release of the connections", limit_s=10, every_s=0.1)


def many_clients_at_once_are_all_answered():
    with harness.scratch_dir() as directory, harness.running_daemon(directory, *pool_option(directory)) as daemon:
        def make(i):
            daemon.api.volume_create(f"v{i}", MIB)
            daemon.api.snapshot_create(f"v{i}", "s")
            daemon.api.volume_delete(f"v{i}")
        with concurrent.futures.ThreadPoolExecutor(40) as threads:
            list(threads.map(make, range(200)))
        expect(not daemon.api.volumes(), "volumes are left")
        daemon.pool_check()


def events_arrive_while_somebody_waits_for_them():
    with harness.scratch_dir() as directory, harness.running_daemon(directory, *pool_option(directory)) as daemon:
        last = daemon.api.call("GET", "/v1/events")["next"]
        with concurrent.futures.ThreadPoolExecutor(1) as threads:
            waiting = threads.submit(daemon.api.call, "GET", f"/v1/events?after={last}&wait=30")
            began = time.monotonic()
            daemon.api.volume_create("v", MIB)
            events = waiting.result()["events"]
        expect(time.monotonic() - began < 5, "the waiting call was not woken")
        expect(events[0]["event"] == "volume.created" and events[0]["id"] > last, f"{events[0]}")
        daemon.restart()
        expect(daemon.api.call("GET", f"/v1/events?after={last}")["events"], "after a restart ids go on growing")


def what_happened_before_a_kill_is_known_after_it_and_a_damaged_line_costs_itself():
    with harness.scratch_dir() as directory, harness.running_daemon(directory, *pool_option(directory)) as daemon:
        def names():
            return [(e["event"], e.get("volume_name")) for e in daemon.api.call("GET", "/v1/events?about=v")["events"]]
        file = pathlib.Path(daemon.data_dir, "events")
        daemon.api.volume_create("v", MIB)
        before = daemon.api.call("GET", "/v1/events")["events"]
        harness.wait_until(lambda: b"volume.created" in file.read_bytes(), "the event in its file")
        daemon.kill()
        with open(file, "ab") as end:
            end.write(bytes(100) + b"a line that is none\n0123abcd 99999999999999999 1 \"half")
        daemon.start()
        harness.wait_until(lambda: names() == [("volume.created", "v")], "the event of before")
        events = daemon.api.call("GET", "/v1/events")["events"]
        expect(events[:len(before)] == before, f"{events[:len(before)]}, and before the kill: {before}")
        expect([e["id"] for e in events] == sorted({e["id"] for e in events}), "ids grow")
        daemon.api.volume_grow("v", 2 * MIB)
        daemon.stop()
        daemon.start()
        harness.wait_until(lambda: any(e["event"] == "daemon.stopped" for e in daemon.api.call("GET", "/v1/events")["events"]),
                           "the last word of the process before")
        expect(names() == [("volume.created", "v"), ("volume.changed", "v"), ("api.change", "v")], f"{names()}")


def events_are_streamed_from_where_a_client_was_and_only_those_it_asked_for():
    with harness.scratch_dir() as directory, harness.running_daemon(directory, *pool_option(directory)) as daemon:
        last = daemon.api.call("GET", "/v1/events")["next"]
        with followed(daemon.socket, f"?after={last}") as lines:
            daemon.api.volume_create("one", MIB)
            created, = events_in(lines, 1)
            expect((created["event"], created["volume_name"]) == ("volume.created", "one"), f"{created}")
        two = daemon.api.volume_create("two", MIB)["id"]
        daemon.api.volume_grow("one", 2 * MIB)
        daemon.api.snapshot_create("two", "s")
        daemon.api.volume_rename("two", "three")
        with followed(daemon.socket, "?after=0", last_id=created["id"]) as lines:  # the header has the last word
            names = [e["event"] for e in events_in(lines, 4)]
            expect(names == ["volume.created", "volume.changed", "snapshot.created", "volume.changed"], f"{names}")
        for about in ("three", "default%2Fthree", two):
            with followed(daemon.socket, f"?about={about}") as lines:
                names = [e["event"] for e in events_in(lines, 3)]
                expect(names == ["volume.created", "snapshot.created", "volume.changed"], f"about {about}: {names}")
        told = daemon.api.call("GET", "/v1/events?about=one&limit=2")
        expect([e["event"] for e in told["events"]] == ["volume.created", "volume.changed"], f"{told}")
        expect(not daemon.api.call("GET", "/v1/events?about=nobody")["events"], "about nobody")
        expect(answer_to(daemon, "GET /v1/events/stream", "Last-Event-ID: x")[0] == 400, "an id that is none")


def no_more_than_64_follow_events_and_their_places_are_free_when_they_leave():
    with harness.scratch_dir() as directory, harness.running_daemon(directory) as daemon:
        last = daemon.api.call("GET", "/v1/events")["next"]
        with contextlib.ExitStack() as stack:
            for _ in range(64):
                next(stack.enter_context(followed(daemon.socket, f"?after={last}")))
            expect(refused_status(daemon, "GET", "/v1/events/stream", None) == 503, "one more")
            expect(daemon.api.call("GET", "/v1/health"), "others are served")

        def streams():
            return re.search(r"^oxbow_event_streams (\d+)$", daemon.api.call("GET", "/metrics")["text"], re.M)[1]
        expect(streams() == "64", "a stream that is silent is looked at when something happens")
        daemon.api.call("POST", "/v1/pools", {"name": "p", "path": os.path.join(directory, "p"), "size_bytes": 64 * MIB})
        harness.wait_until(lambda: streams() == "0", "the places of those who left")


def metrics_show_no_name_that_a_volume_admits():
    with harness.scratch_dir() as directory, harness.running_daemon(directory, *pool_option(directory)) as daemon:
        name, queues = wire.host_nqn(wire.HOST_ID), []
        for volume in ("listed", "open"):
            daemon.api.volume_create(volume, MIB)
        daemon.api.call("PUT", f"/v1/volumes/listed/hosts/{name}", {"name_only": True})
        queues += [*reserve(daemon, "listed"), *reserve(daemon, "open")]
        text = daemon.api.call("GET", "/metrics")["text"]
        for queue in queues:
            queue.socket.close()
        label = f"sha256:{hashlib.sha256(name.encode()).hexdigest()[:12]}"
        expect(name not in text and all(f'io_queues{{host="{label}",volume="default/{v}"}} 1' in text for v in ("listed", "open")), text)


def metrics_tell_of_volumes_copies_and_hosts():
    with harness.scratch_dir() as directory, harness.running_daemon(directory, *pool_option(directory)) as daemon:
        daemon.api.volume_create("v", MIB)
        daemon.qemu_io("v", "write 0 64k", "flush")
        queues = reserve(daemon, "v")
        daemon.api.call("POST", "/v1/volumes", {"name": "m", "size_bytes": MIB, "copies": "default"})
        text = daemon.api.call("GET", "/metrics")["text"]
        host = f'host="sha256:{hashlib.sha256(wire.host_nqn(wire.HOST_ID).encode()).hexdigest()[:12]}",volume="default/v"'
        for queue in queues:
            queue.socket.close()
        for series, value in (('oxbow_mirror_serves{volume="m"}', 1), (f"oxbow_nvme_host_is_holder{{{host}}}", 1),
                              (f"oxbow_nvme_host_is_registrant{{{host}}}", 1), (f"oxbow_nvme_host_io_queues{{{host}}}", 1),
                              ('oxbow_volume_bytes_total{volume="default/v",op="write"}', 65536)):
            expect(f"\n{series} {value}\n" in text, f"{series} {value} is not in {text}")
        counts = [int(n) for n in re.findall(r'_bucket{volume="default/v",op="write",le="[^"]+"} (\d+)', text)]
        expect(counts and counts == sorted(counts) and counts[-1] >= 1, f"write latency buckets: {counts}")


def the_sockets_come_back_within_seconds_when_somebody_removes_them():
    with harness.scratch_dir() as directory, harness.running_daemon(directory, *pool_option(directory)) as daemon:
        daemon.api.volume_create("v", MIB)
        before = open_sockets(daemon)
        for _ in range(2):
            os.unlink(daemon.socket)
            os.unlink(daemon.nbd)
            harness.wait_until(lambda: is_answered(daemon.socket) and is_answered(daemon.nbd), "new sockets")
            daemon.api.volume("v")
            subprocess.run(["nbdinfo", "--size", daemon.uri("v")], check=True, capture_output=True)
        harness.wait_until(lambda: open_sockets(daemon) <= before, "release of the sockets whose files are gone", limit_s=10, every_s=0.1)


def is_answered(path):
    """A socket's file is there a moment before anybody listens."""
    with socket.socket(socket.AF_UNIX) as client:
        return client.connect_ex(path) == 0


def open_sockets(daemon):
    """Not its files, some of which it opens only after it is ready. The call waits until earlier connections are accepted."""
    daemon.api.call("GET", "/v1/ready")
    count = 0
    for entry in pathlib.Path(f"/proc/{daemon.process.pid}/fd").iterdir():
        with contextlib.suppress(FileNotFoundError):
            count += os.readlink(entry).startswith("socket:")
    return count


TESTS = [
    the_path_says_404_the_method_405_with_what_there_is_and_nothing_else_happens,
    head_is_get_without_the_body,
    a_body_is_read_as_json_whatever_its_type_says_so_that_curl_needs_no_header,
    a_target_that_is_too_long_or_badly_written_is_refused_by_name,
    a_body_larger_than_the_limit_is_refused_with_413_and_the_daemon_goes_on,
    what_is_not_http_harms_nothing,
    clients_that_leave_while_they_wait_are_forgotten,
    many_clients_at_once_are_all_answered,
    events_arrive_while_somebody_waits_for_them,
    what_happened_before_a_kill_is_known_after_it_and_a_damaged_line_costs_itself,
    events_are_streamed_from_where_a_client_was_and_only_those_it_asked_for,
    no_more_than_64_follow_events_and_their_places_are_free_when_they_leave,
    metrics_show_no_name_that_a_volume_admits,
    metrics_tell_of_volumes_copies_and_hosts,
    the_sockets_come_back_within_seconds_when_somebody_removes_them,
]

if __name__ == "__main__":
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
