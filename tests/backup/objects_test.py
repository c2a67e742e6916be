#!/usr/bin/python3
"""The S3 store against a real server: the contract of objects.h, every setting, each refusal's message, and a network that fails.

tests/backup/objects_test.py [NAME ...]
"""

import collections
import contextlib
import email.utils
import http.server
import json
import os
import pathlib
import socket
import subprocess
import sys
import threading
import time
import urllib.parse

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import s3_server
from harness import BUILD, MIB, expect, run_tests, wait_until
from s3_server import ACCESS_KEY, SECRET_KEY, FaultyProxy, s3_error, s3_running

PROGRAMS = os.path.join(BUILD, "src", "host", "objects")
KEYS = f"AWS_ACCESS_KEY_ID={ACCESS_KEY}\nAWS_SECRET_ACCESS_KEY={SECRET_KEY}\n"
VARIABLES = {"AWS_ACCESS_KEY_ID": ACCESS_KEY, "AWS_SECRET_ACCESS_KEY": SECRET_KEY + "\n"}
Result = collections.namedtuple("Result", "error value retries why")
plain = secure = None


def command(url, calls, endpoint, **settings):
    settings = {"credentials": KEYS, "endpoint": endpoint, **settings}
    return [PROGRAMS + "/objects_client", url, *(f"{k}={v}" for k, v in settings.items()), "--", *calls.split()]


def run(url, calls, endpoint, env=(), **settings):
    """A Result for each call. The client sees none of this machine's variables."""
    done = subprocess.run(
        command(url, calls, endpoint, **settings), capture_output=True, text=True, env=dict(env), timeout=120, check=False
    )
    expect(done.returncode == 0, f"the client ended with {done.returncode}: {done.stderr}")
    for secret in (ACCESS_KEY, SECRET_KEY, "hunter2"):
        expect(secret not in done.stdout + done.stderr, f"a secret was shown: {done.stdout}")
    return [
        Result(error, int(value), int(retries), why)
        for error, value, retries, why in (line.split(" ", 3) for line in done.stdout.splitlines())
    ]


def works(url, endpoint, **settings):
    results = run(url, "put d/a 2000000 get d/a 2000000 list d/ 9 delete d/a 0", endpoint, **settings)
    expect([result[:2] for result in results] == [("OK", 0), ("OK", 2000000), ("OK", 1), ("OK", 0)], f"{results}")


def fails(error, words, url, endpoint, calls="get a 9 stat a 0 put a 2000000 list d/ 9", **settings):
    results = run(url, calls, endpoint, **settings)
    expect(results and all(result.error == error and words in result.why for result in results), f"wanted {error}, '{words}': {results}")


def the_contract_holds():
    env = {**VARIABLES, "OXBOW_S3_URL": plain.bucket(), "OXBOW_S3_ENDPOINT": plain.endpoint}
    done = subprocess.run([PROGRAMS + "/objects_contract_test"], env=env, capture_output=True, text=True, check=False)
    expect(done.returncode == 0, done.stderr)
    expect(plain.get(env["OXBOW_S3_URL"], "a prefix+2/log/1") == b"again", "another client does not find the object under its key")


def both_addressing_styles_work_on_one_kept_connection():
    url = plain.bucket()
    with FaultyProxy(plain) as proxy:
        works(url, proxy.endpoint)
        works(url, proxy.endpoint.replace("127.0.0.1", "localhost"), addressing="virtual")
        paths = [path for method, path in proxy.requests if method == "PUT"]
        expect(paths == [url.removeprefix("s3:/") + "/d/a", "/d/a"], f"{paths}")
        expect(len(proxy.connections) == 2, f"{len(proxy.connections)} connections for two clients")


def a_private_ca_is_trusted_only_when_given():
    url, ca = secure.bucket(), pathlib.Path(secure.ca_file).read_text()
    fails("PERM", "--endpoint-ca", url, secure.endpoint, calls="get a 9")
    works(url, secure.endpoint, ca=ca)
    works(url, secure.endpoint, env={"AWS_CA_BUNDLE": secure.ca_file})
    works(url, secure.endpoint, credentials=KEYS + "AWS_CERT=" + ca)
    fails("INVAL", "http://", url, plain.endpoint.replace("http", "https"), calls="get a 9", ca=ca)


def a_proxy_is_used_from_the_target_or_the_environment():
    with FaultyProxy(secure) as proxy:
        url, ca = secure.bucket() + "@eu-north-1", pathlib.Path(secure.ca_file).read_text()
        works(url, secure.endpoint, ca=ca, proxy=proxy.endpoint)
        works(url, secure.endpoint, ca=ca, env={"HTTPS_PROXY": proxy.endpoint})
        works(url, secure.endpoint, ca=ca, env={"HTTPS_PROXY": proxy.endpoint, "NO_PROXY": "127.0.0.1"})
        expect([method for method, _ in proxy.requests] == ["CONNECT"] * 2, f"{proxy.requests}")
    with FaultyProxy(plain) as proxy:
        works(plain.bucket(), plain.endpoint, env={"HTTP_PROXY": proxy.endpoint})
        expect(len(proxy.requests) == 4, f"{proxy.requests}")
    fails("INVAL", "proxy", url, plain.endpoint, proxy="http://me:hunter2@127.0.0.1:port")
    fails("NOTREADY", "proxy", url, plain.endpoint, calls="get a 9", proxy="gopher://me:hunter2@127.0.0.1:1", patience_ms=1000)


def the_region_is_found_unless_a_wrong_one_is_given():
    if secure.kind != "minio":
        return "radosgw accepts any region"
    url, ca = secure.bucket(), pathlib.Path(secure.ca_file).read_text()
    works(url + "@eu-north-1/", secure.endpoint, ca=ca)
    expect(run(url, "stat a 0", secure.endpoint, ca=ca)[0][:3] == ("NOENT", 0, 1), "the region was not followed")
    fails("INVAL", "--region eu-north-1", url, secure.endpoint, calls="get a 9", ca=ca, region="us-west-2")
    return None


def credentials_come_from_the_usual_variables():
    url = plain.bucket()
    works(url, plain.endpoint, credentials="", env=VARIABLES)
    works(url, plain.endpoint, credentials="", env={"AWS_SHARED_CREDENTIALS_FILE": plain.credentials_file})
    works(url, plain.endpoint, env={"AWS_ACCESS_KEY_ID": "other", "AWS_SECRET_ACCESS_KEY": "other", "AWS_SESSION_TOKEN": "other"})
    fails("PERM", "--credentials-file", url, plain.endpoint, credentials="")
    fails("PERM", "AWS_SECRET_ACCESS_KEY is not set", url, plain.endpoint, credentials="", env={"AWS_ACCESS_KEY_ID": ACCESS_KEY})


def a_session_token_works():
    if plain.kind != "minio":
        return "this radosgw has no STS"
    found = plain.temporary_keys()
    url = plain.bucket()
    works(url, plain.endpoint, credentials="".join(f"{k}={v}\n" for k, v in found.items()))
    found["SessionToken"] = "hunter2"
    fails("PERM", "session token", url, plain.endpoint, credentials="".join(f"{k}={v}\n" for k, v in found.items()))
    return None


class Issuer(http.server.BaseHTTPRequestHandler):
    """STS for a POST, and a container's endpoint for a GET. Each request takes the next of server.replies: keys, or a status."""

    def log_message(self, *_):
        pass

    def do_GET(self):  # noqa: N802
        form = self.rfile.read(int(self.headers.get("Content-Length", 0))).decode()
        self.server.asked.append(dict(urllib.parse.parse_qsl(form)) or self.headers["Authorization"])
        status, keys = 200, self.server.replies.pop(0)
        if isinstance(keys, int):
            status, body = keys, "<ErrorResponse><Error><Code>AccessDenied</Code><Message>hunter2</Message></Error></ErrorResponse>"
        elif form:
            body = "".join(f"<{name}>{value}</{name}>" for name, value in keys.items())
            for name in ("Credentials", "AssumeRoleWithWebIdentityResult", "AssumeRoleWithWebIdentityResponse"):
                body = f"<{name}>{body}</{name}>"
        else:
            body = json.dumps({name.removeprefix("Session"): value for name, value in keys.items()})
        self.send_response(status)
        self.end_headers()
        self.wfile.write(body.encode())

    do_POST = do_GET  # noqa: N815


@contextlib.contextmanager
def issuer_running():
    with http.server.HTTPServer(("127.0.0.1", 0), Issuer) as server:
        server.url, server.asked, server.replies = f"http://127.0.0.1:{server.server_port}/", [], []
        threading.Thread(target=server.serve_forever, args=(0.02,), daemon=True).start()
        try:
            yield server
        finally:
            server.shutdown()


def keys_lasting(seconds):
    return plain.temporary_keys() | {"Expiration": time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(time.time() + seconds))}


def a_web_identity_and_a_container_endpoint_give_keys_that_are_kept_and_renewed():
    if plain.kind != "minio":
        return "this radosgw has no STS"
    url, token = plain.bucket(), pathlib.Path(plain.folder, "token")
    token.write_text("hunter2+/=\n")
    form = {"Action": "AssumeRoleWithWebIdentity", "Version": "2011-06-15", "RoleArn": "arn:aws:iam::1:role/r", "RoleSessionName": "oxbow"}
    with issuer_running() as issuer, FaultyProxy(plain) as proxy:
        web = {"AWS_WEB_IDENTITY_TOKEN_FILE": str(token), "AWS_ROLE_ARN": form["RoleArn"], "AWS_ENDPOINT_URL_STS": issuer.url}
        container = {"AWS_CONTAINER_CREDENTIALS_FULL_URI": issuer.url, "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE": str(token),
                     "AWS_CONTAINER_AUTHORIZATION_TOKEN": "the file takes precedence"}
        for env, request in ((web, form | {"WebIdentityToken": "hunter2+/="}), (container, "hunter2+/=")):
            # Keys that are due by the clock, an outage, keys that the server calls expired, and keys that last.
            issuer.asked, issuer.replies = [], [keys_lasting(0), 503, keys_lasting(3600), keys_lasting(3600)]
            proxy.expired.add(issuer.replies[2]["AccessKeyId"])
            works(url, proxy.endpoint, credentials="", env=env)
            expect(issuer.asked == [request] * 4, f"{issuer.asked}")
            issuer.replies = [403]
            fails("PERM", "HTTP 403 AccessDenied", url, proxy.endpoint, calls="create a 9", credentials="", env=env)
        fails("INVAL", "AWS_ROLE_ARN", url, proxy.endpoint, credentials="", env=web | {"AWS_ROLE_ARN": ""})
        token.unlink()
        fails("PERM", "cannot read the token file", url, proxy.endpoint, credentials="", env=web)
    return None


def the_targets_proxy_carries_the_request_to_sts_unless_it_cannot():
    if plain.kind != "minio":
        return "this radosgw has no STS"
    url, token = plain.bucket(), pathlib.Path(plain.folder, "token")
    token.write_text("hunter2\n")
    keys = "".join(f"<{name}>{value}</{name}>" for name, value in keys_lasting(3600).items())
    for name in ("Credentials", "AssumeRoleWithWebIdentityResult", "AssumeRoleWithWebIdentityResponse"):
        keys = f"<{name}>{keys}</{name}>"
    with issuer_running() as issuer, FaultyProxy(plain) as proxy:
        env = {"AWS_WEB_IDENTITY_TOKEN_FILE": str(token), "AWS_ROLE_ARN": "arn:aws:iam::1:role/r", "AWS_ENDPOINT_URL_STS": issuer.url}
        issuer.replies = [keys_lasting(3600)]
        for fault, direct_count in (((200, keys.encode()), 0), (s3_server.CUT_REQUEST, 1)):
            proxy.fault = lambda method, _path, fault=fault: fault if method == "POST" else None
            works(url, plain.endpoint, credentials="", env=env, proxy=proxy.endpoint)
            expect(len(issuer.asked) == direct_count, f"STS was asked directly {len(issuer.asked)} times")
    return None


def a_credential_process_runs_only_from_the_clients_own_configuration():
    url, folder = plain.bucket(), pathlib.Path(plain.folder)
    (folder / "the keys").write_text(json.dumps({"Version": 1, "AccessKeyId": ACCESS_KEY, "SecretAccessKey": SECRET_KEY}))
    profile = f'credential_process = "/bin/cat" "{folder}/the keys"; echo >>{folder}/runs\n'
    fails("INVAL", "AWS_CONFIG_FILE", url, plain.endpoint, credentials="[default]\n" + profile)
    expect(not (folder / "runs").exists(), "a target's settings ran a command")
    (folder / "config").write_text(f"[default]\ncredential_process = echo hunter2 >&2; exit 3\n[profile backup]\n{profile}")
    env = {"AWS_CONFIG_FILE": str(folder / "config")}
    works(url, plain.endpoint, credentials="", env=env | {"AWS_PROFILE": "backup"})
    expect((folder / "runs").read_text() == "\n", "it ran for each request")
    with FaultyProxy(plain) as proxy:
        proxy.fail_next(s3_error(403, "InvalidAccessKeyId"))
        works(url, proxy.endpoint, credentials="", env=env | {"AWS_PROFILE": "backup"})
    expect((folder / "runs").read_text() == "\n" * 3, "keys without an expiry were kept after they were revoked")
    fails("PERM", "exited with status 3", url, plain.endpoint, credentials="", env=env)


def each_refusal_names_its_cause():
    url = plain.bucket()
    fails("PERM", "does not know the access key", url, plain.endpoint, credentials=KEYS.replace(ACCESS_KEY, "nobody"))
    fails("PERM", "secret key is wrong", url, plain.endpoint, credentials=KEYS.replace(SECRET_KEY, "hunter2"))
    fails("INVAL", "has no bucket missing", "s3://missing", plain.endpoint)
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        fails("NOTREADY", "cannot connect", url, f"http://127.0.0.1:{closed.getsockname()[1]}", calls="create a 9", patience_ms=300)
    with FaultyProxy(plain) as proxy:
        later = [("Date", email.utils.formatdate(time.time() + 7200, usegmt=True))]
        for fault, error, words in (
            ((*s3_error(403, "RequestTimeTooSkewed"), later), "PERM", "s behind"),
            (s3_error(403, "AccessDenied", f"Not for {ACCESS_KEY}"), "PERM", "s3:ListBucket"),
            ((404, b"<html>Not Found</html>"), "INVAL", "did not answer as an S3 server"),
            (s3_error(507, "XMinioStorageFull"), "NOSPC", "is full"),
        ):
            proxy.fault = lambda *_, fault=fault: fault
            fails(error, words, url, proxy.endpoint)
        proxy.fail_next((200, b"<html>Console</html>"), (200, b""))
        fails("IO", "listing", url, proxy.endpoint, calls="list d/ 9 list d/ 9")
        proxy.fail_next(s3_error(501, "NotImplemented"))
        fails("UNSUPPORTED", "conditional PUT", url, proxy.endpoint, calls="create a 9")


def passing_faults_are_retried():
    url = plain.bucket()
    faults = (s3_server.SLOW_DOWN, s3_server.UNAVAILABLE, s3_server.CUT_REQUEST, s3_server.LOSE_REPLY)
    with FaultyProxy(plain) as proxy:
        for call, value in (
            (f"put d/a {3 * MIB}", 0),
            (f"get d/a {3 * MIB}", 3 * MIB),
            (f"range d/a {MIB}", 0),
            ("list d/ 9", 1),
            ("delete d/a 0", 0),
        ):
            for fault in faults + ((s3_server.CUT_REPLY,) if call[0] in "grl" else ()):
                proxy.fail_next(fault)
                results = run(url, call, proxy.endpoint)
                expect(results[0][:3] == ("OK", value, 1), f"{call}, after {fault}: {results}")
        proxy.fault = lambda *_: s3_server.SLOW_DOWN
        (result,) = run(url, "put a 9", proxy.endpoint, patience_ms=1000)
        expect(
            result.error == "NOTREADY" and result.retries <= 4 and ("SlowDown" in result.why or "nothing for" in result.why),
            f"no back-off: {result}",
        )


def a_create_whose_reply_was_lost_is_never_reported_as_a_conflict():
    url = plain.bucket()
    with FaultyProxy(plain) as proxy:
        # On a kept connection, libcurl repeats the request by itself.
        proxy.fail_next(s3_server.LOSE_REPLY, None, s3_server.LOSE_REPLY, None, None, s3_server.CUT_REQUEST)
        results = run(url, "create a 9 create b 9 create b 9 create c 9", proxy.endpoint)
        expect([result.error for result in results] == ["INDOUBT", "INDOUBT", "EXISTS", "OK"], f"{results}")


def a_server_that_ignores_ranges_gives_the_right_bytes():
    with FaultyProxy(plain) as proxy:
        proxy.fault = lambda *_: (200, bytes(i % 251 for i in range(500000)))
        results = run("s3://any", "range a 300000 range a 499001 stat a 0", proxy.endpoint)
        expect([result[:2] for result in results] == [("OK", 0), ("RANGE", 0), ("OK", 500000)], f"{results}")


def a_stalled_transfer_is_repeated_and_can_be_cancelled():
    url = plain.bucket()
    run(url, f"put a {MIB}", plain.endpoint)
    with FaultyProxy(plain) as proxy:
        proxy.fail_next(s3_server.STALL_REPLY)
        (result,) = run(url, "range a 500000", proxy.endpoint, patience_ms=4000)
        expect(result.error == "OK" and result.retries >= 1, f"{result}")
        proxy.fault = lambda *_: s3_server.STALL
        fails("INDOUBT", "nothing for", url, proxy.endpoint, calls="create b 9", patience_ms=1000)

        seen = len(proxy.requests)
        with subprocess.Popen(
            command(url, "put c 9", proxy.endpoint, cancel=1, patience_ms=3600000),
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
            env={},
        ) as client:
            wait_until(lambda: len(proxy.requests) > seen, "request")
            said = client.communicate("", timeout=60)[0]
        expect(said.startswith("CANCELLED") and client.returncode == 0, said)


def a_slow_server_gets_longer_on_the_second_attempt_and_for_uploads():
    url = plain.bucket()
    with FaultyProxy(plain) as proxy:
        proxy.fault = lambda *_: time.sleep(2.2)
        results = run(url, "put a 9 get a 9 get a 9", proxy.endpoint, patience_ms=3400, upload_ms=60000)
        expect([result[:3] for result in results] == [("OK", 0, 0), ("OK", 9, 1), ("OK", 9, 0)], f"{results}")


def a_process_can_end_while_an_abandoned_transfer_still_runs():
    url, ca = secure.bucket(), pathlib.Path(secure.ca_file).read_text()
    for patience_ms in range(1, 40, 4):
        expect(run(url, "put a 9", secure.endpoint, ca=ca, patience_ms=patience_ms), "the client printed nothing")


TESTS = (
    the_contract_holds,
    both_addressing_styles_work_on_one_kept_connection,
    a_private_ca_is_trusted_only_when_given,
    a_proxy_is_used_from_the_target_or_the_environment,
    the_region_is_found_unless_a_wrong_one_is_given,
    credentials_come_from_the_usual_variables,
    a_session_token_works,
    a_web_identity_and_a_container_endpoint_give_keys_that_are_kept_and_renewed,
    the_targets_proxy_carries_the_request_to_sts_unless_it_cannot,
    a_credential_process_runs_only_from_the_clients_own_configuration,
    each_refusal_names_its_cause,
    passing_faults_are_retried,
    a_create_whose_reply_was_lost_is_never_reported_as_a_conflict,
    a_server_that_ignores_ranges_gives_the_right_bytes,
    a_stalled_transfer_is_repeated_and_can_be_cancelled,
    a_slow_server_gets_longer_on_the_second_attempt_and_for_uploads,
    a_process_can_end_while_an_abandoned_transfer_still_runs,
)

if __name__ == "__main__":
    with s3_running() as plain, s3_running(tls=True, region="eu-north-1") as secure:
        sys.exit(run_tests(TESTS, sys.argv[1:]))
