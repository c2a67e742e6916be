#!/usr/bin/python3
"""The API over TCP: who gets in, and what each may do; and clients that mean it no good, there and on the unix socket.

Clients come from addresses of their own, 127.0.0.N: what one does wrong is not held against another.
--long adds the flood of requests, which keeps every core busy.
"""
import contextlib
import http.client
import json
import multiprocessing
import os
import re
import select
import socket
import ssl
import subprocess
import sys
import time

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import harness
from harness import expect

MIB = 1 << 20
ROLES = ("read", "operate", "admin")
READ_MAX_S = 20  # http_server.c: for a whole request
CONNECTIONS_MAX = 256
PER_ADDRESS = 64


# ---- certificates and clients ----------------------------------------------------------------------------------------------

def openssl(directory, *arguments):
    subprocess.run(["openssl", *arguments], cwd=directory, check=True, capture_output=True)


def authority(directory, name):
    openssl(directory, "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "2",
            "-subj", f"/CN={name}", "-keyout", f"{name}.key", "-out", f"{name}.pem")


def certificate(directory, by, name, subject):
    with open(os.path.join(directory, "extensions"), "w", encoding="ascii") as f:
        f.write("subjectAltName=DNS:localhost,IP:127.0.0.1\n")
    openssl(directory, "req", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", subject,
            "-keyout", f"{name}.key", "-out", f"{name}.csr")
    openssl(directory, "x509", "-req", "-in", f"{name}.csr", "-CA", f"{by}.pem", "-CAkey", f"{by}.key", "-CAcreateserial",
            "-days", "2", "-extfile", "extensions", "-out", f"{name}.pem")


class Remote:
    """A client of the API over TLS, from an address of its own."""

    def __init__(self, place, token=None, certificate_name=None, host=1):
        self.place, self.token, self.source = place, token, f"127.0.0.{host}"
        self.context = ssl.create_default_context(cafile=os.path.join(place.directory, "ca.pem"))
        if certificate_name:
            self.context.load_cert_chain(*(os.path.join(place.directory, certificate_name + end) for end in (".pem", ".key")))

    def status(self, method, target, body=None, **headers):
        connection = http.client.HTTPSConnection("127.0.0.1", self.place.port, timeout=60, context=self.context,
                                                 source_address=(self.source, 0))
        if self.token:
            headers["Authorization"] = f"Bearer {self.token}"
        try:
            connection.request(method, target, json.dumps(body) if body is not None else None, headers)
            response = connection.getresponse()
            if not target.endswith("/stream"):
                response.read()
            return response.status
        finally:
            connection.close()


class Place:
    """A daemon whose API is served over TLS, and its tokens by role."""

    def __init__(self, directory, *more):
        self.directory, self.port = directory, harness.free_port()
        authority(directory, "ca")
        certificate(directory, "ca", "server", "/CN=localhost")
        files = [f"{directory}/{name}" for name in ("server.pem", "server.key", "ca.pem")]
        self.daemon = harness.Daemon(
            directory, "--init-pool", f"{directory}/pool,{256 * MIB}", "--api", f"tcp:127.0.0.1:{self.port}",
            "--api-cert", files[0], "--api-key", files[1], "--api-ca", files[2], *more)

    def token(self, name, role):
        return self.daemon.api.call("PUT", f"/v1/tokens/{name}", {"role": role})["token"]


@contextlib.contextmanager
def served(*more):
    with harness.scratch_dir() as directory:
        place = Place(directory, *more)
        with harness.running(place.daemon):
            yield place


# ---- who may do what -------------------------------------------------------------------------------------------------------

def each_route_lets_in_its_role_and_those_above_and_nobody_without_one():
    done = subprocess.run([harness.OXBOWD, "--routes"], capture_output=True, text=True, check=True)
    with served() as place:
        clients = {role: Remote(place, place.token(role, role)) for role in ROLES}
        nobody = Remote(place)
        for route in json.loads(done.stdout):
            method, target = route["method"], re.sub(r"{\w+}", "none", route["path"])
            body = {"none": 1} if method != "GET" else None  # which no route takes: what gets past is refused for that
            if target in ("/v1/sso/login", "/v1/sso/session"):
                expect(route["role"] == "nobody" and nobody.status(method, target, body) == (400 if body else 200), f"{method} {target} is public")
                continue
            expect(nobody.status(method, target, body) == 401, f"{method} {target} without a token")
            for role, client in clients.items():
                status = client.status(method, target, body)
                may = ROLES.index(role) >= ROLES.index(route["role"])
                expect((status != 403) == may and status != 401, f"{method} {target} needs {route['role']}: {role} got {status}")


def a_token_counts_over_a_kill_until_it_is_revoked_or_replaced():
    with served() as place:
        first = Remote(place, place.token("ci", "operate"), host=2)
        expect(first.status("GET", "/v1/volumes") == 200, "a new token")
        place.daemon.restart()
        expect(first.status("GET", "/v1/volumes") == 200, "after a restart")
        second = Remote(place, place.token("ci", "operate"), host=2)
        expect((first.status("GET", "/v1/volumes"), second.status("GET", "/v1/volumes")) == (401, 200), "a replaced one")
        place.daemon.oxbow("token", "revoke", "ci")
        expect(second.status("GET", "/v1/volumes") == 401, "a revoked one")
        with open(os.path.join(place.daemon.data_dir, "tokens"), encoding="utf-8") as file:
            expect(second.token.split(".")[1] not in file.read(), "the secret is in the file")


def who_read_and_who_deleted_a_volume_is_found_by_its_name_afterwards():
    with served() as place:
        reader, remover = (Remote(place, place.token(name, "operate")) for name in ("reader", "remover"))
        for name, more in (("local", {}), ("replicated", {"replicas": 1})):
            volume_id = place.daemon.api.call("POST", "/v1/volumes", {"name": name, "size_bytes": MIB, **more})["id"]
            snapshot_id = place.daemon.api.call("POST", f"/v1/volumes/{name}/snapshots", {"name": "s"})["id"]
            for snapshot in (f"{name}@s", snapshot_id):
                for offset in range(0, MIB, MIB // 4):
                    expect(reader.status("GET", f"/v1/snapshots/{snapshot}/data?offset_bytes={offset}&length_bytes=4096") == 200, snapshot)
            expect(remover.status("DELETE", f"/v1/snapshots/{snapshot_id}") == 204, "the snapshot's deletion")
            expect(remover.status("DELETE", f"/v1/volumes/{volume_id}") == 204, "the deletion")
            place.daemon.stop()
            place.daemon.start()
            events = place.daemon.api.call("GET", f"/v1/events?about={name}")["events"]
            found = [(e["event"], e["method"], e["who"].split()[1]) for e in events if e.get("who", "").startswith("token")]
            expect(found == [("api.read", "GET", "reader")] * 2 + [("api.change", "DELETE", "remover")] * 2, f"{name}: {found}")


def who_tries_tokens_is_not_heard_for_a_while_and_others_are():
    with served() as place:
        right = place.token("t", "read")
        statuses = [Remote(place, f"t.{i:064x}", host=3).status("GET", "/v1/version") for i in range(12)]
        expect(statuses == [401] * 10 + [429] * 2, f"{statuses}")
        expect(Remote(place, right, host=3).status("GET", "/v1/version") == 429, "the right one, from there")
        expect(Remote(place, right, host=4).status("GET", "/v1/version") == 200, "the right one, from elsewhere")


def a_certificate_counts_if_our_authority_signed_it_and_it_says_a_role():
    with served() as place:
        authority(place.directory, "stranger")
        certificate(place.directory, "ca", "ops", "/OU=oxbow-operate/CN=ops")
        certificate(place.directory, "ca", "plain", "/OU=sales/CN=plain")
        certificate(place.directory, "stranger", "forged", "/OU=oxbow-admin/CN=ops")
        ops = Remote(place, certificate_name="ops")
        expect(ops.status("POST", "/v1/volumes", {"name": "v", "size_bytes": MIB}) == 201, "one that may operate")
        expect(ops.status("GET", "/v1/tokens") == 403, "and is no administrator")
        expect(Remote(place, certificate_name="plain").status("GET", "/v1/volumes") == 401, "one without a role")
        with contextlib.suppress(ssl.SSLError, ConnectionError):  # it may be told so in the handshake already
            expect(Remote(place, certificate_name="forged").status("GET", "/v1/volumes") == 401, "a stranger's")
        changes = [e for e in place.daemon.api.call("GET", "/v1/events")["events"] if e["event"] == "api.change"]
        expect([e["who"] for e in changes] == ["certificate OU=oxbow-operate,CN=ops from 127.0.0.1"], f"{changes}")


def a_page_in_a_browser_that_has_a_certificate_may_not_ask():
    with served() as place:
        certificate(place.directory, "ca", "admin", "/OU=oxbow-admin/CN=admin")
        browser = Remote(place, certificate_name="admin")
        expect(browser.status("POST", "/v1/volumes", {"name": "v", "size_bytes": MIB}, Origin="https://elsewhere") == 403, "Origin")
        expect(not place.daemon.api.volumes(), "the page has made a volume")


def the_command_line_asks_a_daemon_elsewhere_and_believes_its_certificate_alone():
    with served() as place:
        token_file = os.path.join(place.directory, "token")
        with open(token_file, "w", encoding="ascii") as file:
            file.write(place.token("t", "operate") + "\n")

        def oxbow(*arguments, where=f"https://localhost:{place.port}", ca="ca.pem"):
            return subprocess.run([harness.OXBOW, "-s", where, "--token-file", token_file, "--ca-file",
                                   os.path.join(place.directory, ca), *arguments], capture_output=True, text=True, check=False)
        made = oxbow("volume", "create", "v", "--size", "1M")
        expect(made.returncode == 0 and place.daemon.api.volume("v"), f"{made}")
        refused = oxbow("token", "list")
        expect(refused.returncode == 1 and '"admin"' in refused.stderr, f"{refused}")
        authority(place.directory, "stranger")
        unverified = oxbow("volume", "list", ca="stranger.pem")
        expect(unverified.returncode == 3 and "--ca-file" in unverified.stderr, f"a certificate that nobody vouches for: {unverified}")
        with open(os.path.join(place.directory, "empty.pem"), "w", encoding="ascii"):
            empty = oxbow("volume", "list", ca="empty.pem")
        expect(empty.returncode == 3 and "the CA file is missing, empty" in empty.stderr, f"an empty CA file: {empty}")


def the_api_in_the_clear_is_for_this_host_unless_that_is_waived_out_loud():
    with harness.scratch_dir() as directory:
        def said(*arguments):
            return subprocess.run([harness.OXBOWD, "--data-dir", directory, *arguments, "--check", "/nowhere"],
                                  capture_output=True, text=True, check=False)
        no = said("--api", "tcp:0.0.0.0:7443")
        expect(no.returncode == 2 and "--api-cert" in no.stderr and "--api-insecure" in no.stderr, f"{no}")
        expect("--api-cert" in said("--api", "tcp:127.example.com:7443").stderr, "a name passed for a loopback address")
        for arguments in (("--api", "tcp:127.0.0.1:7443"), ("--api", "tcp:0.0.0.0:7443", "--api-insecure")):
            expect(said(*arguments).returncode != 2, f"{arguments}")


# ---- clients that mean it no good --------------------------------------------------------------------------------------------

def knock(place, kind, host=1):
    """A connection as bytes: to the unix socket, or through TLS."""
    if kind == "unix":
        s = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
        s.connect(place.daemon.socket)  # waits while the backlog is full; with a time-out it would not
        s.settimeout(30)
        return s
    context = ssl.create_default_context(cafile=os.path.join(place.directory, "ca.pem"))
    plain = socket.create_connection(("127.0.0.1", place.port), timeout=30, source_address=(f"127.0.0.{host}", 0))
    return context.wrap_socket(plain, server_hostname="localhost")


def answer_to(connection, data):
    """Everything that comes back until the server ends it."""
    answer = b""
    with contextlib.suppress(ConnectionError, ssl.SSLError, TimeoutError):
        if data:
            connection.sendall(data)
        while chunk := connection.recv(65536):
            answer += chunk
    connection.close()
    return answer


def has_ended(connection):
    with contextlib.suppress(ConnectionError, ssl.SSLError):
        return connection.recv(1) == b""
    return True


def who_sends_a_byte_now_and_then_is_gone_in_half_a_minute_and_others_are_served():
    with served() as place:
        head = b"GET /v1/version HTTP/1.1\r\nHost: x\r\nX: "
        slow = [knock(place, "unix") for _ in range(100)] + [knock(place, "tls", host=5) for _ in range(30)]
        begin = time.monotonic()
        for connection in slow:
            connection.sendall(head)
        while time.monotonic() - begin < READ_MAX_S + 4 and slow:
            place.daemon.api.call("GET", "/v1/version")
            time.sleep(1)  # which is what makes it slow
            for connection in list(slow):
                try:
                    connection.sendall(b"x")
                except OSError:
                    slow.remove(connection)
        expect(not slow, f"{len(slow)} are still there after {time.monotonic() - begin:.0f} s")


def a_flood_of_connections_is_refused_at_the_limit_and_the_other_door_stays_open():
    with served() as place:
        client = Remote(place, place.token("t", "read"), host=7)
        first = [knock(place, "unix") for _ in range(CONNECTIONS_MAX)]
        more = knock(place, "unix")
        harness.wait_until(lambda: select.select([*first, more], [], [], 0)[0], "the end of one, since there is no room for all")
        expect(client.status("GET", "/v1/version") == 200, "over TCP, meanwhile")
        for connection in first:
            connection.close()
        harness.wait_until(lambda: place.daemon.is_ready(), "room again")
        many = [socket.create_connection(("127.0.0.1", place.port), source_address=("127.0.0.6", 0)) for _ in range(PER_ADDRESS + 40)]
        harness.wait_until(lambda: len(select.select(many, [], [], 0)[0]) >= 40, "the end of those that are too many from one address")
        expect(client.status("GET", "/v1/version") == 200, "from another address, meanwhile")
        for connection in many:
            connection.close()


def unfinished_requests_give_way_to_a_whole_one():
    with served() as place:
        token = place.token("t", "admin")
        begun = f"POST /v1/volumes HTTP/1.1\r\nHost: x\r\nAuthorization: Bearer {token}\r\nContent-Length: 9\r\n\r\n{{".encode()
        ask = f"GET /v1/version HTTP/1.1\r\nHost: x\r\nAuthorization: Bearer {token}\r\nConnection: close\r\n\r\n".encode()
        for door, count in (("unix", CONNECTIONS_MAX), ("tls", PER_ADDRESS)):
            unfinished = [knock(place, door, host=6) for _ in range(count)]
            for connection in unfinished:
                connection.sendall(begun)

            def is_answered(door=door):
                with contextlib.suppress(OSError):
                    return b" 200 " in answer_to(knock(place, door, host=6), ask)
                return False

            harness.wait_until(is_answered, f"an answer at the door {door}")
            # Their time limit would have ended them all.
            expect(sum(map(is_open, unfinished)) > count // 2, f"{door}: it has waited for the others to end")
            for connection in unfinished:
                connection.close()


def is_open(connection):
    connection.setblocking(False)
    try:
        return bool(connection.recv(1))
    except (BlockingIOError, ssl.SSLWantReadError):
        return True
    except OSError:
        return False


def connections_without_credentials_give_way_to_a_valid_caller_and_its_own_stay():
    with served() as place:
        token = place.token("t", "read")
        ask = f"GET /v1/version HTTP/1.1\r\nHost: x\r\nAuthorization: Bearer {token}\r\n\r\n".encode()
        kept = knock(place, "tls", host=6)
        kept.sendall(ask)
        expect(b" 200 " in kept.recv(65536), "the first request")
        idle = []
        for hosts in ([6] * 3, range(10, 15)):  # the limit of one address, then that of all
            idle += [socket.create_connection(("127.0.0.1", place.port), source_address=(f"127.0.0.{host}", 0))
                     for host in hosts for _ in range(PER_ADDRESS)]
            for host in (6, 7):
                expect(Remote(place, token, host=host).status("GET", "/v1/version") == 200, f"from host {host}, beside {len(idle)}")
        last = answer_to(kept, ask.replace(b"/v1/version", b"/v1/pools").replace(b"Host: x", b"Host: x\r\nConnection: close"))
        expect(b'"pools"' in last, f"the connection with a token was closed: {last}")
        harness.wait_until(lambda: place.daemon.log_tail(50).count("api.connections_dropped") == 1, "one event")
        for connection in idle:
            connection.close()


SMUGGLED = b"DELETE /v1/volumes/v HTTP/1.1\r\nHost: x\r\n\r\n"


def a_request_whose_length_is_in_doubt_is_refused_and_nothing_hides_in_it():
    doubts = {
        "two lengths": b"Content-Length: 0\r\nContent-Length: %d\r\n" % len(SMUGGLED),
        "the same length twice": b"Content-Length: %d\r\nContent-Length: %d\r\n" % (len(SMUGGLED), len(SMUGGLED)),
        "a length and chunks": b"Content-Length: %d\r\nTransfer-Encoding: chunked\r\n" % len(SMUGGLED),
        "chunks and a length": b"Transfer-Encoding: chunked\r\nContent-Length: 4\r\n",
        "two encodings": b"Transfer-Encoding: chunked\r\nTransfer-Encoding: identity\r\n",
        "an encoding nobody knows": b"Transfer-Encoding: xchunked\r\n",
        "a length with a sign": b"Content-Length: +%d\r\n" % len(SMUGGLED),
        "a length that is none": b"Content-Length: 0x10\r\n",
        "a list of lengths": b"Content-Length: 0, %d\r\n" % len(SMUGGLED),
    }
    with served() as place:
        place.daemon.api.volume_create("v", MIB)
        for what, headers in doubts.items():
            connection = knock(place, "unix")
            answer = answer_to(connection, b"POST /v1/volumes HTTP/1.1\r\nHost: x\r\n" + headers + b"\r\n" + SMUGGLED)
            statuses = set(re.findall(rb"HTTP/1.1 (\d+)", answer))
            expect(statuses <= {b"400"}, f"{what}: {answer[:300]}")
            expect([v["name"] for v in place.daemon.api.volumes()] == ["v"], f"{what}: something got through")


def headers_beyond_measure_and_half_requests_end_with_a_word_or_the_connection():
    with served() as place:
        for kind in ("unix", "tls"):
            for what, data in {"a header of 1 MiB": b"GET /v1/version HTTP/1.1\r\nX: " + b"a" * MIB + b"\r\n\r\n",
                               "100,000 headers": b"GET /v1/version HTTP/1.1\r\n" + b"X: y\r\n" * 100000 + b"\r\n",
                               "a target of 1 MiB": b"GET /" + b"a" * MIB + b" HTTP/1.1\r\n\r\n",
                               "a chunk of 2^60": b"POST /v1/volumes HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n1000000000000000\r\n"
                                                  + b"x" * (17 * MIB)}.items():
                answer = answer_to(knock(place, kind), data)
                expect(answer[:12] in (b"", b"HTTP/1.1 400", b"HTTP/1.1 401", b"HTTP/1.1 413", b"HTTP/1.1 414", b"HTTP/1.1 431"),
                       f"{what}, {kind}: {answer[:100]}")
        place.daemon.api.call("GET", "/v1/version")


def requests_sent_in_one_go_are_answered_in_order_and_who_has_stopped_sending_is_answered_too():
    last = b"GET /v1/health HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n"
    with served() as place:
        answer = answer_to(knock(place, "unix"), b"GET /v1/version HTTP/1.1\r\nHost: x\r\n\r\n" * 50 + last)
        expect(answer.count(b"HTTP/1.1 200") == 51 and answer.rstrip().endswith(b'{"status":"ok"}'), f"{answer[-300:]}")
        half = knock(place, "unix")
        half.sendall(last)
        half.shutdown(socket.SHUT_WR)
        expect(answer_to(half, b"").startswith(b"HTTP/1.1 200"), "who has only stopped sending")


def bodies_that_never_end_take_no_more_memory_than_there_is_for_them():
    with served() as place:
        def resident():
            return place.daemon.api.call("GET", "/v1/stats")["process"]["resident_bytes"]
        before = resident()
        head = b"POST /v1/volumes HTTP/1.1\r\nHost: x\r\nContent-Length: %d\r\n\r\n" % MIB
        connections = [knock(place, "unix") for _ in range(200)]
        for connection in connections:
            with contextlib.suppress(OSError):
                connection.sendall(head + b" " * (MIB - 1))
        grown = resident() - before
        expect(grown < 150 * MIB, f"{grown >> 20} MiB for 200 bodies of 1 MiB")
        for connection in connections:
            connection.close()


# ---- and those who read and write ------------------------------------------------------------------------------------------------

def flood(place, kind, target, stop):
    """As many requests as 32 connections carry, none of which is waited for."""
    request = b"GET %s HTTP/1.1\r\nHost: x\r\n\r\n" % target * 50
    connections = [knock(place, kind, host=8) for _ in range(32)]
    for connection in connections:
        connection.setblocking(False)
    while not stop.is_set():
        for connection in select.select(connections, connections, [], 0.1)[1]:
            for act in (lambda c=connection: c.send(request), lambda c=connection: c.recv(1 << 20)):
                with contextlib.suppress(OSError):
                    act()
    for connection in connections:
        connection.close()


def reads_in(client, seconds):
    count, end = 0, time.monotonic() + seconds
    while time.monotonic() < end:
        client.pread(4096, 0)
        count += 1
    return count


def reads_beside_a_flood(client, place, kind, target):
    stop = multiprocessing.Event()
    flooding = multiprocessing.Process(target=flood, args=(place, kind, target, stop))
    flooding.start()
    time.sleep(0.2)  # so that it is one
    count = reads_in(client, 0.3)
    stop.set()
    flooding.join()
    return count


def a_flood_of_requests_leaves_the_data_path_to_those_who_read_and_write():
    """What is read while the API is flooded, beside what is read while another daemon's is: who floods takes time of the machine in any case.
    A broken pace gives less than a hundredth."""
    with served() as place, served() as other:
        for i in range(500):
            place.daemon.api.volume_create(f"v{i}", MIB)
            other.daemon.api.volume_create(f"v{i}", MIB)
        client = place.daemon.nbd_client("v0")
        client.pwrite(b"x" * 4096, 0)
        for kind, target in (("unix", b"/v1/version"), ("unix", b"/v1/volumes"), ("unix", b"/metrics"), ("tls", b"/v1/volumes")):
            here = there = 0
            for _ in range(3):
                here += reads_beside_a_flood(client, place, kind, target)
                there += reads_beside_a_flood(client, other, kind, target)
            print(f"     {kind} {target.decode()}: {here} reads beside a flood, {there} beside one of another daemon: {here / there:.2f}")
            expect(here > there / 50, f"{kind} {target}: {here} reads beside a flood, {there} beside one of another daemon")


TESTS = [
    each_route_lets_in_its_role_and_those_above_and_nobody_without_one,
    a_token_counts_over_a_kill_until_it_is_revoked_or_replaced,
    who_read_and_who_deleted_a_volume_is_found_by_its_name_afterwards,
    who_tries_tokens_is_not_heard_for_a_while_and_others_are,
    a_certificate_counts_if_our_authority_signed_it_and_it_says_a_role,
    a_page_in_a_browser_that_has_a_certificate_may_not_ask,
    the_command_line_asks_a_daemon_elsewhere_and_believes_its_certificate_alone,
    the_api_in_the_clear_is_for_this_host_unless_that_is_waived_out_loud,
    who_sends_a_byte_now_and_then_is_gone_in_half_a_minute_and_others_are_served,
    a_flood_of_connections_is_refused_at_the_limit_and_the_other_door_stays_open,
    unfinished_requests_give_way_to_a_whole_one,
    connections_without_credentials_give_way_to_a_valid_caller_and_its_own_stay,
    a_request_whose_length_is_in_doubt_is_refused_and_nothing_hides_in_it,
    headers_beyond_measure_and_half_requests_end_with_a_word_or_the_connection,
    requests_sent_in_one_go_are_answered_in_order_and_who_has_stopped_sending_is_answered_too,
    bodies_that_never_end_take_no_more_memory_than_there_is_for_them,
]
LONG_TESTS = [a_flood_of_requests_leaves_the_data_path_to_those_who_read_and_write]

if __name__ == "__main__":
    sys.exit(harness.run_tests(TESTS + LONG_TESTS * ("--long" in sys.argv), [a for a in sys.argv[1:] if a != "--long"]))
