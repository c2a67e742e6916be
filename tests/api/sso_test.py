#!/usr/bin/python3
"""Single sign-on against a real provider on loopback (tests/oidc/provider.js).

tests/api/sso_test.py [NAME ...]      tests whose name contains one of these
"""

import concurrent.futures
import contextlib
import json
import os
import pathlib
import shutil
import ssl
import subprocess
import sys
import time
import types
import urllib.error
import urllib.parse
import urllib.request
from unittest import mock

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
import etcd  # noqa: E402
import harness  # noqa: E402
from backup.s3_server import FaultyProxy  # noqa: E402
from harness import MIB, expect, wait_until  # noqa: E402

FOLDER = os.path.join(harness.ROOT, "tests", "oidc")
CONSOLE = "http://127.0.0.1:1/console/"
SECRET = "a secret: 100% +odd"
ROLES = ("storage-admins=admin", "staff=read", "cn=ops,dc=example=operate")


class StopAtConsole(urllib.request.HTTPRedirectHandler):
    def redirect_request(self, req, fp, code, msg, headers, newurl):
        return None if newurl.startswith(CONSOLE) else super().redirect_request(req, fp, code, msg, headers, newurl)


class Provider:
    def __init__(self, process, pem):
        self.process, self.issuer = process, process.stdout.readline().strip()
        self.tls = ssl.create_default_context(cafile=pem) if pem else None
        expect(self.issuer, "the provider did not start")

    def browser(self):
        return urllib.request.build_opener(
            urllib.request.ProxyHandler({}),
            urllib.request.HTTPCookieProcessor(),
            StopAtConsole(),
            urllib.request.HTTPSHandler(context=self.tls),
        )

    def control(self, route, body=None):
        with self.browser().open(f"{self.issuer}/test/{route}", json.dumps(body).encode(), 30) as response:
            return response.read().decode()

    def jwt(self, header=None, **claims):
        now = int(time.time())
        claims = {
            "iss": self.issuer,
            "aud": "oxbow",
            "sub": "1",
            "preferred_username": "alice",
            "groups": ["storage-admins"],
            "iat": now,
            "exp": now + 600,
            **claims,
        }
        return self.control("sign", {"header": header, "claims": {key: value for key, value in claims.items() if value is not None}})

    def log_in(self, node, user, change_url=lambda url: url):
        """As the console does. Returns the body for POST /v1/sso/session."""
        status, login = node.ask("POST", "/v1/sso/login", body={"redirect_uri": CONSOLE})
        expect(status == 200, f"{login}")
        browser = self.browser()
        with browser.open(change_url(login["url"]), timeout=30) as form:
            try:
                browser.open(form.url, f"login={user}".encode(), 30)
            except urllib.error.HTTPError as redirect:
                query = dict(urllib.parse.parse_qsl(urllib.parse.urlsplit(redirect.headers["Location"]).query))
        return {**query, "verifier": login["verifier"], "redirect_uri": CONSOLE}


@contextlib.contextmanager
def provider_running(pem=None):
    if not os.path.isdir(f"{FOLDER}/node_modules"):
        if subprocess.run(["npm", "ci", "--ignore-scripts", "--no-audit", "--no-fund", "--silent"], cwd=FOLDER, check=False).returncode:
            harness.skip("npm could not install the provider")
    command = ["node", "provider.js", *(("--tls", f"{pem},{pem}") if pem else ()), CONSOLE]
    with subprocess.Popen(command, cwd=FOLDER, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        yield Provider(process, pem)


@contextlib.contextmanager
def one_node():
    with provider_running() as provider, harness.scratch_dir() as directory, harness.running(clusters.lone_node(directory, 0)) as node:
        node.oxbow("sso", "set", "--issuer", provider.issuer, "--client-id", "oxbow-public", "--audience", "oxbow", *ROLES)
        yield provider, node


def verdict(node, jwt):
    status, body = node.ask("GET", "/v1/session", jwt)
    return status, body.get("message") or body["role"]


def a_login_begins_on_one_node_and_ends_on_another_in_a_session_with_the_users_name():
    with clusters.api_cluster() as (a, b, c), provider_running(etcd.certificate(a.directory, "provider")) as provider:
        expect(a.ask("GET", "/v1/sso/login") == (200, {"is_enabled": False}), "before it is set up")
        secret = pathlib.Path(a.directory, "secret")
        settings = ("sso", "set", "--client-id", "oxbow", "--client-secret-file", str(secret), *ROLES, "--issuer")
        for saved, said in ((f"# from the provider\n{SECRET}\n".encode(), "one line"), (b"caf\xe9\n", "not UTF-8")):
            secret.write_bytes(saved)
            expect(said in a.text(*settings, provider.issuer, status=1), f"{saved} without '{said}'")
        secret.write_bytes((SECRET + "\r\n").encode("utf-16"))
        ca = ("--issuer-ca", f"{a.directory}/provider.crt")
        for words, said in (
            ((provider.issuer,), "--issuer-ca"),
            ((provider.issuer + "/", *ca), "match exactly"),
            (("http://127.0.0.1.invalid",), "https://"),
            ((provider.issuer, "--issuer-ca", str(secret)), "PEM"),
            ((provider.issuer, *ca, "staff=root"), "read, operate or admin"),
        ):
            expect(said in a.text(*settings, *words, status=1), f"{words} without '{said}'")
        shown = a.text(*settings, provider.issuer + "/.well-known/openid-configuration", *ca)
        shown += json.dumps(c.oxbow("sso", "show")) + a.text("events", "--all")
        expect("cn=ops,dc=example" in shown and SECRET not in shown and b.oxbow("sso", "show")["has_client_secret"], shown)

        roles = a.api.call("PATCH", "/v1/sso", {"roles": {"Guests": "Read"}})["roles"]
        expect(roles["Guests"] == "read" and "Guests" not in a.oxbow("sso", "set", "Guests = None")["roles"], f"{roles}")

        sessions = {}
        for user, role in (("alice", "admin"), ("bob", "read"), ("carol", "operate")):
            callback = provider.log_in(a, user)
            status, session = b.ask("POST", "/v1/sso/session", body=callback)
            expect(status == 201, f"{session}")
            sessions[user] = session["token"]
            seen = c.ask("GET", "/v1/session", session["token"])[1]
            expect((seen["user"], seen["role"], seen["is_session"]) == (user, role, True), f"{seen}")
        c.ask("POST", "/v1/volumes", sessions["carol"], {"name": "hers", "size_bytes": MIB})
        expect(
            "user carol from 127.0.0.1" in a.text("audit", "--about", "hers") and "login" in a.text("audit", "--who", "bob"),
            "the audit trail",
        )

        other = provider.log_in(a, "bob")
        for body, said in (
            (callback, "invalid_grant"),
            (provider.log_in(a, "mallory"), "user mallory is in no group"),
            ({**provider.log_in(a, "alice"), "verifier": other["verifier"]}, "state differs"),
            ({**other, "code": provider.log_in(a, "alice")["code"]}, "invalid_grant"),
            ({**other, "iss": "https://other.invalid"}, "another issuer"),
            (provider.log_in(a, "alice", lambda url: url.replace("&nonce=", "&nonce=x")), "another login"),
        ):
            status, refusal = b.ask("POST", "/v1/sso/session", body=body)
            expect(status == 403 and said in refusal["message"], f"{status} {refusal} without '{said}'")

        a.kill()
        b.oxbow("sso", "set", "guests=read")
        expect(c.accepts(sessions["alice"]), "a further group has ended the sessions")
        b.oxbow("sso", "set", "storage-admins=none")
        expect(not c.accepts(sessions["alice"]), "a session has kept a role that was taken away")
        session = b.ask("POST", "/v1/sso/session", body=provider.log_in(c, "alice"))[1]
        expect(session["role"] == "read", f"{session}")
        by_link = b.ask("POST", "/v1/session", b.oxbow("ui")["code"])[1]["token"]
        b.oxbow("sso", "disable")
        expect(b.accepts(by_link), "a session that owes nothing to single sign-on has ended")
        expect(not c.accepts(session["token"]) and not b.accepts(provider.jwt(groups=["staff"])), "after it was turned off")


def only_valid_tokens_of_the_provider_pass():
    with one_node() as (provider, node):
        now, good = int(time.time()), provider.jwt()
        header, _, signature = provider.jwt(groups=["staff"]).split(".")
        for jwt, status, said in (
            (good, 200, "admin"),
            (provider.jwt(groups="staff"), 200, "read"),
            (provider.jwt(aud="oxbow-public"), 200, "admin"),
            (provider.jwt({"kid": None}), 401, "signature"),
            (provider.jwt(exp=now - 1), 401, "expired"),
            (provider.jwt(exp=None), 401, "lacks"),
            (provider.jwt(nbf=now + 3600), 401, "not valid yet"),
            (provider.jwt(aud="another"), 401, "audience"),
            (provider.jwt(aud=["oxbow-public", "another"], azp="another"), 401, "another client"),
            (provider.jwt(iss=provider.issuer + "/"), 401, "issuer"),
            (provider.jwt({"alg": "none"}), 401, "algorithm"),
            (provider.jwt({"alg": "HS256"}), 401, "algorithm"),
            (provider.jwt({"alg": "PS256"}), 401, "signature"),
            (provider.jwt({"crit": ["x"]}), 401, "extension"),
            (f"{header}.{good.split('.')[1]}.{signature}", 401, "signature"),
            (provider.jwt(groups=["guests"]), 403, "no group"),
            (provider.jwt(groups=None), 403, 'no claim "groups"'),
        ):
            found = verdict(node, jwt)
            expect(found[0] == status and said in found[1], f"{found}, wanted {status} and '{said}'")
        expect(node.ask("PUT", "/v1/tokens/made", good, {"role": "read"})[0] == 201, "a request with a body")
        token_file = pathlib.Path(node.directory, "jwt")
        token_file.write_text(good + "\n")
        subprocess.run(
            [harness.OXBOW, "-s", f"http://127.0.0.1:{node.port}", "--token-file", token_file, "token", "list"],
            check=True,
            capture_output=True,
        )
        node.oxbow("sso", "set", "--groups-claim", "realm.roles")
        expect(verdict(node, provider.jwt(realm={"roles": ["staff"]})) == (200, "read"), "a claim inside another")

        brief = provider.jwt(realm={"roles": ["staff"]}, exp=int(time.time()) + 3)
        with node.request("GET", "/v1/events/stream?all=true", brief) as stream:
            stream.read()
            expect(stream.status == 200 and not node.accepts(brief), "a stream has ended before its token")
        expect(node.ask("POST", "/v1/sso/login", body={"redirect_uri": "x" * 20000})[0] == 413, "a large body from a stranger")


def a_refusal_says_what_the_provider_sent_and_an_unverified_address_admits_nobody():
    with one_node() as (provider, node):
        address = "boss@example.org"
        for claim, claims, status, said in (
            ("groups", {"groups": ["/storage-admins"]}, 403, 'sent ["/storage-admins"]'),
            ("groups", {"groups": ["\u00e9" * 30] * 200}, 403, "..."),
            ("groups", {"groups": None, "_claim_names": {"groups": "src1"}}, 403, "too many groups"),
            ("groups", {"email": address, "email_verified": False}, 200, "admin"),
            ("email", {"email": address, "email_verified": True}, 200, "admin"),
            ("email", {"email": address, "email_verified": "true"}, 200, "admin"),
            ("email", {"email": address, "xms_edov": True}, 200, "admin"),
            ("email", {"email": address, "email_verified": False}, 403, "not verified"),
            ("email", {"email": address, "email_verified": "false"}, 403, "not verified"),
            ("email", {"email": address}, 403, "not verified"),
            ("upn", {"upn": address, "email": address, "email_verified": False}, 403, "not verified"),
        ):
            node.oxbow("sso", "set", "--groups-claim", claim, f"{address}=admin")
            found = verdict(node, provider.jwt(**claims))
            expect(found[0] == status and said in found[1], f"{claims}: {found}")
        node.oxbow("sso", "set", "--groups-claim", "email")
        statuses = [node.ask("POST", "/v1/sso/session", body=provider.log_in(node, user))[0] for user in ("alice", "mallory")]
        expect(statuses == [201, 403], f"logins with a verified and an unverified address: {statuses}")
        refused = [e for e in node.oxbow("audit")["entries"] if e["status"] == 403 and e["role"] == "nobody"]
        expect(len(refused) == 8 and "mallory" in refused[-1]["who"], f"the audit trail has {refused}")


def scopes_can_be_chosen_and_a_discovery_url_finds_an_issuer_with_a_slash():
    with one_node() as (provider, node):
        for scopes, asked in (("openid, profile x&y", "openid profile x&y"), ("openid", "openid"), ("", "openid profile email groups")):
            expect(node.oxbow("sso", "set", "--scopes", scopes)["scopes"] == (scopes or None), "the setting")
            url = node.ask("POST", "/v1/sso/login", body={"redirect_uri": CONSOLE})[1]["url"]
            expect(dict(urllib.parse.parse_qsl(urllib.parse.urlsplit(url).query))["scope"] == asked, url)
        node.oxbow("sso", "disable")
        provider.control("slash")
        pasted = {"issuer": provider.issuer + "/.well-known/openid-configuration", "client_id": "oxbow"}
        for body in ({**pasted, "client_secret": SECRET}, pasted):
            shown = node.api.call("PATCH", "/v1/sso", body)
            expect(shown["issuer"] == provider.issuer + "/" and shown["has_client_secret"], f"{shown}")


def the_provider_is_reached_through_the_daemons_proxy():
    with harness.scratch_dir() as directory, provider_running(etcd.certificate(directory, "provider")) as provider:
        place = urllib.parse.urlsplit(provider.issuer)
        with (
            FaultyProxy(types.SimpleNamespace(port=place.port, credentials_file=None)) as proxy,
            mock.patch.dict(os.environ, HTTPS_PROXY=proxy.endpoint, https_proxy="", NO_PROXY="", no_proxy=""),
            harness.running(clusters.lone_node(directory, 0)) as node,
        ):
            ca = f"{directory}/provider.crt"
            node.oxbow("sso", "set", "--issuer", provider.issuer, "--client-id", "oxbow", "--issuer-ca", ca, *ROLES)
            expect(node.accepts(provider.jwt()) and set(proxy.requests) == {("CONNECT", place.netloc)}, f"{proxy.requests}")


def keys_are_rotated_and_a_provider_that_is_down_holds_nobody_up():
    with one_node() as (provider, node):
        token, first = node.token("t"), provider.jwt()
        expect(node.accepts(first), "the first key")
        provider.control("rotate?alg=ES256&keep=1")
        second = provider.jwt()
        expect(node.accepts(second) and node.accepts(first), "both keys")
        provider.control("rotate?alg=PS256")
        third = provider.jwt()
        expect(
            node.ask("POST", "/v1/sso/session", body=provider.log_in(node, "bob"))[0] == 201, "a login with a new key and no client secret"
        )
        expect(node.accepts(third) and not node.accepts(first), "a key that was withdrawn")

        with concurrent.futures.ThreadPoolExecutor(24) as pool:
            unknown, before = provider.jwt({"kid": "unknown"}), int(provider.control("count"))
            provider.control("hang?on=1")
            waiting = [pool.submit(verdict, node, unknown) for _ in range(24)]
            expect("too many" in next(concurrent.futures.as_completed(waiting)).result()[1], "the bound on waiting requests")
            expect(node.accepts(third) and node.accepts(token) and node.oxbow("token", "list"), "other callers")
            expect(not all(call.done() for call in waiting), "they have waited for the provider")
            expect({call.result()[0] for call in waiting} == {503}, "while the provider hangs")
            provider.control("hang")
            statuses = [status for status, _ in pool.map(lambda _: verdict(node, unknown), range(12))]
            fetches = int(provider.control("count")) - before
            expect(set(statuses) <= {401, 429} and 1 <= fetches <= 2, f"{fetches} fetches for {statuses}")
        expect(verdict(node, unknown)[0] == 429 and node.accepts(token), "after many forged tokens")

        provider.process.kill()
        node.restart()
        status, said = verdict(node, third)
        expect(status == 503 and "identity provider is unreachable" in said and node.accepts(token), said)


def strangers_are_counted_and_a_login_needs_the_metastore():
    with provider_running() as provider, clusters.lone_nodes_and_etcd() as (store, (a, b)):
        clusters.join_by_api(store, a, b)
        a.oxbow("sso", "set", "--issuer", provider.issuer, "--client-id", "oxbow-public", "--audience", "oxbow", *ROLES)
        b.oxbow("sso", "show")
        expired = provider.jwt(exp=1)
        expect(b.accepts(provider.jwt()) and {verdict(b, expired)[0] for _ in range(15)} == {401}, "a token that has merely expired")
        forged = f"{expired.rpartition('.')[0]}.{provider.jwt().rpartition('.')[2]}"
        expect(429 in [verdict(b, forged)[0] for _ in range(15)], "forged tokens with wrong claims")

        callback = provider.log_in(a, "alice")
        store.members[0].kill()
        wait_until(lambda: a.api.call("GET", "/v1/stats")["metastore_is_away"], "the outage", every_s=0.1)
        statuses = [a.ask("POST", "/v1/sso/session", body=callback)[0] for _ in range(15)]
        expect(statuses[0] == 503 and 429 in statuses, f"logins without the metastore: {statuses}")


TESTS = [
    strangers_are_counted_and_a_login_needs_the_metastore,
    a_login_begins_on_one_node_and_ends_on_another_in_a_session_with_the_users_name,
    only_valid_tokens_of_the_provider_pass,
    a_refusal_says_what_the_provider_sent_and_an_unverified_address_admits_nobody,
    scopes_can_be_chosen_and_a_discovery_url_finds_an_issuer_with_a_slash,
    the_provider_is_reached_through_the_daemons_proxy,
    keys_are_rotated_and_a_provider_that_is_down_holds_nobody_up,
]

if __name__ == "__main__":
    if not shutil.which("npm"):
        harness.skip("needs Node.js and npm")
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
