#!/usr/bin/python3
"""Notifications from real daemons to HTTP and SMTP servers on loopback.

tests/cluster/notify_test.py [NAME ...]
"""

import base64
import contextlib
import email
import email.policy
import http.server
import json
import os
import pathlib
import socketserver
import ssl
import sys
import tarfile
import threading
import time

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
import encryption  # noqa: E402
import harness  # noqa: E402
from etcd import certificate, etcd_running  # noqa: E402
from harness import expect, wait_until  # noqa: E402

SECRET = "zq7hush"
os.environ["no_proxy"] = "*"


class Hook(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        name, body = self.path.split("/")[-1], self.rfile.read(int(self.headers.get("Content-Length", 0)))
        is_broken = name in self.server.broken
        if not is_broken:
            self.server.got.append((name, self.headers, body))
        status, answer = self.server.refusals.get(name, (500 if is_broken else 200, self.path))
        self.send_response(status)
        self.end_headers()
        self.wfile.write(answer.encode())

    def do_GET(self):
        self.do_POST()

    def log_message(self, *_):
        pass


class Mail(socketserver.BaseRequestHandler):
    def handle(self):
        with contextlib.suppress(OSError):
            self.request.sendall(b"220 test\r\n")
            self.converse(self.request, self.server.tls)

    def converse(self, peer, tls):
        lines, envelope = peer.makefile("rb"), []
        for line in lines:
            reply = b"250 ok"
            if self.server.is_strict and line.startswith((b"EHLO", b"HELO")) and b"." not in line:
                reply = b"504 5.5.2 need fully-qualified hostname"
            elif line.startswith(b"EHLO"):
                reply = b"250-test\r\n" + (b"250-STARTTLS\r\n" if tls else b"") + b"250 AUTH PLAIN"
            elif line.startswith(b"STARTTLS"):
                peer.sendall(b"220 go\r\n")
                self.converse(tls.wrap_socket(peer, server_side=True), None)
                return
            elif line.startswith(b"AUTH"):
                peer.sendall(b"334 \r\n")
                envelope.append(base64.b64decode(lines.readline()))
                reply = b"235 ok"
            elif line.strip() in self.server.refusals:
                reply = self.server.refusals[line.strip()]
            elif line.startswith(b"DATA"):
                peer.sendall(b"354 go\r\n")
                text = b"".join(iter(lines.__next__, b".\r\n"))
                self.server.got.append((envelope, email.message_from_bytes(text, policy=email.policy.strict)))
            elif not line.startswith(b"QUIT"):
                envelope.append(line.strip())
            peer.sendall(reply + b"\r\n")


class Server(socketserver.ThreadingTCPServer):
    daemon_threads = True

    def __init__(self, handler):
        super().__init__(("127.0.0.1", 0), handler)
        self.got, self.broken, self.tls, self.address = [], set(), None, f"127.0.0.1:{self.server_address[1]}"
        self.refusals, self.is_strict = {}, False
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()

    def url(self, name):
        return f"http://{self.address}/{SECRET}/{name}"

    def add(self, node, name, *options, delay="1s"):
        return node.oxbow("notify", "add", name, self.url(name), "--delay", delay, *options)

    def of(self, name):
        return [request[1:] for request in self.got if request[0] == name]

    def events(self, name="hook", tests=False):
        return [event for _, body in self.of(name) for event in json.loads(body)["events"] if (event["state"] == "test") == tests]

    def test_count(self, name="hook"):
        return len(self.events(name, tests=True))

    def story(self, name="hook"):
        return [f"{event['state']} {event['cause']}" for event in self.events(name)]

    def wait(self, line, name="hook"):
        wait_until(lambda: line in self.story(name), f"'{line}' at {name}", 90, 0.05)


def channels(node):
    return {channel["name"]: channel for channel in node.api.call("GET", "/v1/channels")["channels"]}


def copy_of(node):
    path = pathlib.Path(node.data_dir, "notifications.json")
    return path.read_text() if path.exists() else ""


def leader_of(nodes):
    def leaders():
        return [node for node in nodes if any(n["leads"] and n["is_this"] for n in node.api.nodes())]

    return wait_until(leaders, "a leader", 60, 0.1)[0]


def each_format_arrives_and_a_password_is_mailed_only_through_tls():
    name = "<!here>&ü"
    with (harness.scratch_dir() as directory, Server(Hook) as web, Server(Mail) as mail,
          harness.running_daemon(directory, "--node", name) as node):
        password = pathlib.Path(directory, "password")
        password.write_text(SECRET + "\n")
        console = "https://example.test/oxbow/"
        for kind in ("webhook", "slack", "ntfy", "discord", "teams", "gotify", "telegram"):
            chat = ("--to=-100123",) if kind == "telegram" else ()
            web.add(node, kind, "--kind", kind, "--password-file", password, "--console-url", console, *chat, delay="1h")
            expect(len(web.of(kind)) == 1 and console.encode() in web.of(kind)[0][1], web.of(kind))
        expect(web.test_count("webhook") == 1, web.got)
        discord, teams, gotify, telegram = (json.loads(web.of(kind)[0][1]) for kind in ("discord", "teams", "gotify", "telegram"))
        expect(discord["content"].startswith(r"\[Oxbow \<!here\>&ü\] test") and discord["allowed_mentions"] == {"parse": []}, discord)
        card, = teams["attachments"]
        expect(teams["type"] == "message" and card["contentType"] == "application/vnd.microsoft.card.adaptive", teams)
        expect(card["content"]["body"][0]["inlines"] == [{"type": "TextRun", "text": f"[Oxbow {name}] test: this channel works"}], teams)
        expect(gotify["title"].endswith("works") and gotify["message"].startswith("test: ") and gotify["priority"] == 5, gotify)
        expect(telegram["chat_id"] == "-100123" and "works" in telegram["text"] and "parse_mode" not in telegram, telegram)
        expect(json.loads(web.of("slack")[0][1])["text"].startswith("[Oxbow &lt;!here&gt;&amp;ü] test"), web.got)
        headers = web.of("ntfy")[0][0]
        title = email.policy.strict.header_factory("Title", headers["Title"])
        expect(title == f"[Oxbow {name}] test: this channel works" and headers["Authorization"] == f"Bearer {SECRET}", headers)

        add = ("notify", "add", "mail", f"smtp://{mail.address}", "--from", "o@a.test", "--to=b@a.test", "--to=c@a.test", "--delay", "1h")
        login = ("--user", "u", "--password-file", password, "--replace")
        node.cli(*add)
        node.cli(*add)
        (envelope, message), mail.got = *mail.got, []
        expect(envelope == [b"MAIL FROM:<o@a.test>", b"RCPT TO:<b@a.test>", b"RCPT TO:<c@a.test>"], envelope)
        expect(message["Subject"] == title and message["Date"].datetime and "this channel works" in message.get_content(), message)
        node.refuses("--replace", *add, "--to", "d@a.test")
        node.cli(*add, *login)
        node.refuses("no STARTTLS", "notify", "test", "mail")
        mail.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        mail.tls.load_cert_chain(certificate(directory, "mail"))
        node.refuses("--server-ca", "notify", "test", "mail")
        node.cli(*add, *login, "--server-ca", f"{directory}/mail.crt")
        expect([envelope[0] for envelope, _ in mail.got] == [f"\0u\0{SECRET}".encode()], mail.got)

        good = {"url": f"smtp://{mail.address}", "from": "o@a.test", "to": "b@a.test"}
        for body in ({"url": f"file://{directory}/{SECRET}"}, {"url": web.url("x\r\nA:b")}, {"url": "http://"}, {**good, "delay_s": 0},
                     {"url": web.url("x"), "password": f"{SECRET}\r\nA: b"}, {**good, "to": "b@a.test>\r\nDATA"}, {**good, "kind": "ntfy"},
                     {**good, "from": "A\r\nBcc: x\x01 <o@a.test>"}, {"url": web.url("x"), "kind": "telegram"},
                     {**good, "console_url": f"https://u:{SECRET}@a.test/"}, {**good, "console_url": "javascript:x"}):
            said = str(harness.refusal(node.api.call, "PUT", "/v1/channels/bad", body))
            expect(said.startswith("400") and SECRET not in said, said)


def a_new_or_changed_channel_is_tested_and_a_failure_gives_the_reason():
    with harness.scratch_dir() as directory, Server(Hook) as web, Server(Mail) as mail, harness.running_daemon(directory) as node:
        def warning(*words):
            said = node.cli("notify", *words).stderr
            shown = node.oxbow("notify", "show", words[1])
            expect(shown["state"] == "warning" and SECRET not in said + str(shown), (said, shown))
            return said

        add = ("add", "hook", web.url("hook"), "--delay", "1h")
        web.refusals = {"hook": (403, f"invalid_token for %2F{SECRET.upper()}%2Fhook")}
        expect("status 403: invalid_token for [removed]" in warning(*add), "the reason is lost")
        expect("not known to work" in node.text("notify", *add) and web.test_count() == 1, "an unchanged channel was tested")
        warning("update", "hook", "--delay", "2h", "--urgent-only", "--silence", "1h")
        shown = channels(node)["hook"]
        expect(shown["delay_s"] == 7200 and shown["urgent_only"] and shown["silenced_until"] and web.test_count() == 1, shown)
        expect("nothing until" in node.text("notify", "show", "hook") and "nothing until" in node.text("notify", "list"), "no silence")
        web.refusals = {"hook": (308, "")}
        expect("a redirect" in warning(*add, "--replace") and channels(node)["hook"]["silenced_until"], channels(node))
        expect("use http://" in warning("update", "hook", f"https://{web.address}/{SECRET}"), "no advice")
        web.refusals = {}
        expect("accepted a test" in node.text("notify", "update", "hook", web.url("hook"), "--silence", "0"), "no test")
        shown = channels(node)["hook"]
        expect(shown["state"] == "ok" and shown["last_sent"] and not shown["silenced_until"] and web.test_count() == 3, shown)

        password = pathlib.Path(directory, "password")
        password.write_text(SECRET)
        node.cli("notify", "update", "hook", "--password-file", password)
        node.cli("notify", "update", "hook", "--kind", "gotify")
        node.cli("notify", "update", "hook", "--password-file", "")
        expect([headers["Authorization"] for headers, _ in web.of("hook")[-3:]] == [f"Bearer {SECRET}"] * 2 + [None], web.got)
        node.refuses("notify update", "notify", "add", "hook", "--delay", "5m", "--replace")
        node.refuses("a setting", "notify", "update", "hook")
        node.refuses("not found", "notify", "update", "other", "--delay", "5m")
        node.refuses("cannot be silenced", "notify", "update", "hook", "--kind", "ping", "--silence", "1h")

        mail.is_strict = True
        said = warning("add", "bare", f"smtp://{mail.address}/bare", "--from", "o@a.test", "--to", "root")
        expect("status 504: 5.5.2 need fully-qualified" in said, said)
        mail.refusals = {b"RCPT TO:<root>": b"554-5.7.1 Relay access\r\n554 denied"}
        said = warning("add", "mail", f"smtps://{mail.address}", "--from", "Öxbow Inc. <o@a.test>", "--to", "root")
        expect("use smtp://" in said, said)
        expect("status 554: 5.7.1 Relay access denied" in (said := warning("update", "mail", f"smtp://{mail.address}")), said)
        node.cli("notify", "update", "mail", "--to", '"Doe, J" <j@a.test>', "--to", "admin@a.test")
        (envelope, message), = mail.got
        expect(envelope == [b"MAIL FROM:<o@a.test>", b"RCPT TO:<j@a.test>", b"RCPT TO:<admin@a.test>"], envelope)
        expect(message["From"].addresses[0].display_name == "Öxbow Inc.", message["From"])


def a_problem_waits_out_a_silence_and_only_urgent_news_reaches_an_urgent_channel():
    with harness.scratch_dir() as directory, Server(Hook) as web, harness.running(clusters.Node(directory, 0)) as node:
        node.pool_make(harness.GIB)
        node.api.volume_create("db", harness.MIB)
        for name, *options in (("hook",), ("quiet",), ("urgent", "--urgent-only")):
            web.add(node, name, *options)
        node.cli("notify", "update", "quiet", "--silence", "1h")
        web.broken = {"ping"}
        web.add(node, "ping", "--kind", "ping")
        web.wait("problem channel/ping")
        node.kill()
        os.rename(node.pool_path, f"{directory}/unplugged")
        node.process = node.spawn()
        web.wait("problem pool/n0/p0", "urgent")
        web.wait("problem pool/n0/p0")
        message = json.loads(web.of("urgent")[-1][1])
        expect(message["text"].startswith("1 volume has stopped (db).") and message["events"][0]["stopped"]["names"] == ["db"], message)
        expect(web.story("urgent") == ["problem pool/n0/p0"] and not web.story("quiet"), web.got)
        node.cli("notify", "remove", "ping")
        web.wait("resolved channel/ping")
        node.cli("notify", "update", "quiet", "--silence", "0")
        web.wait("problem pool/n0/p0", "quiet")
        expect(web.story("quiet") == ["problem pool/n0/p0"], web.events("quiet"))


def a_closed_mailbox_does_not_keep_a_mail_from_the_others():
    with harness.scratch_dir() as directory, Server(Hook) as web, Server(Mail) as mail, harness.running_daemon(directory) as node:
        first, gone, stays = (b"RCPT TO:<%s@a.test>" % name for name in (b"first", b"gone", b"ops"))
        node.cli("notify", "add", "mail", f"smtp://{mail.address}", "--from", "o@a.test", "--delay", "1s",
                 "--to=first@a.test,gone@a.test,ops@a.test")
        mail.got.clear()
        for replies in ((b"450 later", b"250 ok"), (b"550 no such user", b"450 later")):
            mail.refusals = dict(zip((gone, stays), replies))
            node.refuses("status 450", "notify", "test", "mail")
        for commands in ((first, gone, stays), (b"MAIL FROM:<o@a.test>",), (b"DATA",)):
            mail.refusals = dict.fromkeys(commands, b"550 no")
            node.refuses("status 550", "notify", "test", "mail")
        expect(not mail.got, mail.got)
        mail.refusals = {gone: b"550 no such user"}
        node.refuses("rejects gone@a.test;", "notify", "test", "mail")
        expect([envelope[1:] for envelope, _ in mail.got] == [[first, stays]], mail.got)
        shown = channels(node)["mail"]
        expect(shown["state"] == "warning" and "the last test failed" in shown["error"], shown)
        mail.refusals = {}
        node.cli("notify", "test", "mail")
        expect(channels(node)["mail"]["state"] == "ok", channels(node))

        mail.got.clear()
        mail.refusals = {gone: b"550 no such user"}
        web.broken = {"ping"}
        web.add(node, "ping", "--kind", "ping")
        wait_until(lambda: "notify.recipient_refused" in node.log_text(), "the warning", 60, 0.1)
        expect([envelope[1:] for envelope, _ in mail.got] == [[first, stays]], mail.got)
        expect("channel ping is failing" in mail.got[0][1].get_content(), mail.got[0][1])
        wait_until(lambda: "rejects gone@a.test;" in channels(node)["mail"]["error"], "the recipient in the list")
        severities = {c["cause"]: c["severity"] for c in node.api.call("GET", "/v1/health/cluster")["conditions"]}
        expect(severities["channel/mail"] == "advice", "a mail that was delivered fails the check")
        node.cli("notify", "add", "mail", f"smtp://{mail.address}", "--from", "o@a.test", "--to=ops@a.test", "--replace")
        expect(channels(node)["mail"]["state"] == "ok", channels(node))


def a_failing_channel_shows_and_is_retried_and_no_secret_is_readable():
    with (harness.scratch_dir() as directory, Server(Hook) as web,
          harness.running(encryption.keyed_node(directory, 0, tcp_api=True)) as node):
        web.broken = {"ping", "hook"}
        web.add(node, "hook")
        web.add(node, "ping", "--kind", "ping")
        wait_until(lambda: channels(node)["hook"]["state"] == "failing", "a failure", 60, 0.1)
        said = node.text("status", "--check", status=1) + node.text("notify", "test", "hook", status=1)
        expect("channel hook is failing" in said and "status 500" in said, said)
        node.cli("support", f"{directory}/bundle.tar.gz")
        with tarfile.open(f"{directory}/bundle.tar.gz") as bundle:
            said += str([bundle.extractfile(member).read() for member in bundle if member.isfile()])
        said += str([path.read_bytes() for path in pathlib.Path(directory).glob("metastore.db*")])
        expect(SECRET not in said + node.text("audit") + node.log_text() + str(channels(node)) + copy_of(node), "the URL is readable")
        expect(not os.stat(f"{node.data_dir}/notifications.json").st_mode & 0o077, "others can read the copy")
        expect(node.ask("POST", "/v1/channels/hook/test", node.token("t", "operate"))[0] == 403, "an operator can send")

        encryption.keys_put(encryption.key_file(node), encryption.NEW, encryption.OLD)
        node.cli("key", "rotate")
        encryption.keys_put(encryption.key_file(node), encryption.OLD)
        node.restart()
        node.refuses("add that key", "notify", "update", "hook", "--delay", "2s")
        encryption.keys_put(encryption.key_file(node), encryption.NEW)
        node.restart()
        web.broken = set()
        web.wait("resolved channel/ping")
        expect([line for line in web.story() if "channel/" in line] == ["problem channel/ping", "resolved channel/ping"], web.story())
        wait_until(lambda: node.cli("status", "--check", status=None).returncode == 0, "a passing status", 60, 0.2)


def a_lost_metastore_gets_its_channels_back_but_not_a_removed_one():
    with harness.scratch_dir() as directory, Server(Hook) as web, harness.running(clusters.Node(directory, 0)) as node:
        web.add(node, "gone", delay="1h")
        wait_until(lambda: '"gone"' in copy_of(node), "the copy")
        stale = copy_of(node)
        node.cli("notify", "remove", "gone")
        node.kill()
        pathlib.Path(node.data_dir, "notifications.json").write_text(stale)
        node.start()
        web.add(node, "hook", delay="1h")
        wait_until(lambda: '"hook"' in copy_of(node), "the copy")
        clusters.metastore_lose(directory, [node])
        node.start()
        wait_until(lambda: node.logged("notify.restored"), "the channel's return")
        node.cli("notify", "test", "hook")
        expect(list(channels(node)) == ["hook"] and web.test_count() == 2, channels(node))


def a_restored_metastore_does_not_undo_a_change_and_a_pool_is_one_cause():
    with harness.scratch_dir() as directory, Server(Hook) as web, harness.running(clusters.Node(directory, 0)) as node:
        node.pool_make(harness.GIB)
        for name in "ab":
            node.api.volume_create(name, harness.MIB)
        node.cli("notify", "add", "hook", web.url("old"), "--delay", "1h")
        node.kill()
        backup = {path: path.read_bytes() for path in pathlib.Path(directory).glob("metastore.db*")}
        node.start()
        web.add(node, "hook", "--replace", delay="4s")
        wait_until(lambda: web.url("hook") in copy_of(node), "the copy")
        clusters.metastore_lose(directory, [node])
        for path, content in backup.items():
            path.write_bytes(content)
        os.rename(node.pool_path, f"{directory}/unplugged")
        node.process = node.spawn()
        web.wait("problem pool/n0/p0")
        os.rename(f"{directory}/unplugged", node.pool_path)
        web.wait("resolved pool/n0/p0")
        expect(len(web.story()) == 2, web.events())


def the_death_of_the_leader_is_one_message_and_stops_the_pings():
    with Server(Hook) as web, clusters.cluster(options=("--fail-over", "4"), alive=True) as (_, nodes):
        for name in "abc":
            nodes[0].oxbow("volume", "create", name, "--size", "8M", "--replicas", "3")
        web.add(nodes[1], "hook", delay="8s")
        web.add(nodes[1], "ping", "--kind", "ping")
        wait_until(lambda: len(web.of("ping")) > 1, "pings")
        dead = leader_of(nodes)
        others = [node for node in nodes if node is not dead]
        dead.kill()
        web.wait(f"problem node/{dead.name}")
        wait_until(lambda: not channels(others[0])["hook"]["queued_count"], "the record of the delivery")
        told, message = web.events()[0], json.loads(web.of("hook")[-1][1])
        expect(told["condition"] == "NodeUnreachable" and told["volume_count"] == 3 and "forget" not in message["text"], message)
        expect(message["text"].startswith("No volume has stopped.") and told["since"] < told["time"], message)
        pings = len(web.of("ping"))
        leader_of(others).restart()
        web.add(others[0], "later", delay="40s")  # it is told after 10 s, and by then a repetition would have come
        web.wait(f"problem node/{dead.name}", "later")
        expect(len(web.of("ping")) == pings, "pings during a problem")
        others[0].cli("notify", "update", "later", "--delay", "10s")
        dead.start()
        web.wait(f"resolved node/{dead.name}", "later")
        expect(web.story() == [f"problem node/{dead.name}", f"resolved node/{dead.name}"], web.events())
        ended = web.events()[1]
        expect(ended["message"].startswith("NodeUnreachable ended after ") and ended["duration_s"] > told["duration_s"], ended)
        wait_until(lambda: len(web.of("ping")) > pings, "pings")


def the_default_delay_tells_of_a_dead_leader_within_a_minute():
    with Server(Hook) as web, clusters.cluster(alive=True) as (_, nodes):
        nodes[0].oxbow("volume", "create", "db", "--size", "8M", "--replicas", "3")
        nodes[0].oxbow("notify", "add", "hook", web.url("hook"))
        dead = leader_of(nodes)
        died = time.monotonic()
        dead.kill()
        web.wait(f"problem node/{dead.name}")
        expect(time.monotonic() - died < 60, f"it took {time.monotonic() - died:.0f} s")


def a_reminder_follows_the_wall_clock_and_outlasts_a_restart():
    with harness.scratch_dir() as directory, Server(Hook) as web, harness.running(clusters.Node(directory, 0, tcp_api=True)) as node:
        web.broken = {"ping"}
        web.add(node, "hook")
        web.add(node, "ping", "--kind", "ping")
        web.wait("problem channel/ping")
        wait_until(lambda: not channels(node)["hook"]["queued_count"], "the record of the delivery")
        node.started_by = ["env", f"LD_PRELOAD={harness.BUILD}/tests/platform/libother_clock.so", f"OXBOW_CLOCK_S={25 * 3600}"]
        node.restart()
        reminder, = wait_until(lambda: [event for event in web.events() if event.get("is_reminder")], "a reminder")
        expect(reminder["cause"] == "channel/ping" and reminder["duration_s"] >= 25 * 3600, reminder)
        message = json.loads(web.of("hook")[-1][1])
        expect("(1 day 1 hour)" in message["text"] and message["console_url"].startswith("http://127.0.0.1:"), message)
        past = node.api.call("GET", "/v1/history/cluster")
        expect(message["title"] in [sent["title"] for sent in past["messages"]], past["messages"])


def an_outage_names_the_volumes_that_it_has_stopped_and_stops_the_pings():
    with Server(Hook) as web, etcd_running(1) as etcd, clusters.joined(etcd) as nodes:
        nodes[0].oxbow("volume", "create", "db", "--size", "8M", "--replicas", "3", "--min-in-sync", "2")
        web.add(nodes[0], "hook")
        web.add(nodes[0], "ping", "--kind", "ping", "--urgent-only")  # etcd's certificate is a warning
        wait_until(lambda: len(web.of("ping")) > 1 and '"ping"' in copy_of(nodes[0]), "pings")
        etcd.members[0].kill()
        clusters.kill_all(nodes[1:])
        told = wait_until(lambda: [event for event in web.events() if "(db)" in event["message"]], "news of db", 90)[0]
        expect(told["cause"] == "metastore" and told["condition"] == "MetastoreUnreachable" and told["stopped"]["count"] == 1, told)
        pings = len(web.of("ping"))
        etcd.start()
        web.wait("resolved metastore")
        expect(len(web.of("ping")) == pings, "pings while a volume was stopped")


def an_outage_of_etcd_is_one_message_also_across_restarts():
    with Server(Hook) as web, etcd_running(1) as etcd, clusters.joined(etcd) as nodes:
        def restart_all():
            clusters.kill_all(nodes)
            for node in nodes:
                node.process = node.spawn()

        def story(name):
            return [line for line in web.story(name) if "certificate/" not in line]  # etcd's has 30 days left

        for restarts_first in (False, True):
            early, late = f"early-{restarts_first}", f"late-{restarts_first}"
            web.add(nodes[0], early, delay="6s")
            web.add(nodes[0], late, delay="12s")
            wait_until(lambda late=late: all(late in copy_of(node) for node in nodes), "the copies")
            etcd.members[0].kill()
            if restarts_first:
                restart_all()
            web.wait("problem metastore", early)
            if not restarts_first:
                wait_until(lambda: any('"critical"' in copy_of(node) for node in nodes), "the record of the delivery")
                restart_all()
            web.wait("problem metastore", late)
            nodes[1].cli("notify", "test", early)
            etcd.start()
            web.wait("resolved metastore", late)
            expect(story(early) == ["problem metastore", "resolved metastore"] and web.test_count(early) == 2, web.events(early))
            expect(story(late) == ["problem metastore", "resolved metastore"], web.events(late))


def a_test_without_the_metastore_shows_in_the_list():
    with Server(Hook) as web, etcd_running(1) as etcd, clusters.joined(etcd) as nodes:
        web.add(nodes[0], "hook", delay="1h")
        wait_until(lambda: '"hook"' in copy_of(nodes[1]) and channels(nodes[1])["hook"]["state"] == "ok", "the copy")
        etcd.members[0].kill()
        wait_until(lambda: "metastore is unreachable" in nodes[1].text("status", status=None), "the loss of the metastore", 60, 0.2)
        web.broken = {"hook"}
        nodes[1].cli("notify", "test", "hook", status=1)
        expect("the last test failed" in channels(nodes[1])["hook"]["error"], channels(nodes[1]))
        etcd.start()
        wait_until(lambda: "the last test failed" in channels(nodes[2])["hook"]["error"], "the outcome on another node", 60, 0.2)


TESTS = (
    a_test_without_the_metastore_shows_in_the_list,
    each_format_arrives_and_a_password_is_mailed_only_through_tls,
    a_new_or_changed_channel_is_tested_and_a_failure_gives_the_reason,
    a_problem_waits_out_a_silence_and_only_urgent_news_reaches_an_urgent_channel,
    a_closed_mailbox_does_not_keep_a_mail_from_the_others,
    a_failing_channel_shows_and_is_retried_and_no_secret_is_readable,
    a_lost_metastore_gets_its_channels_back_but_not_a_removed_one,
    a_restored_metastore_does_not_undo_a_change_and_a_pool_is_one_cause,
    the_death_of_the_leader_is_one_message_and_stops_the_pings,
    the_default_delay_tells_of_a_dead_leader_within_a_minute,
    a_reminder_follows_the_wall_clock_and_outlasts_a_restart,
    an_outage_names_the_volumes_that_it_has_stopped_and_stops_the_pings,
    an_outage_of_etcd_is_one_message_also_across_restarts,
)

if __name__ == "__main__":
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
