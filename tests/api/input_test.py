#!/usr/bin/python3
"""Input as people type and save it, and output that stays text.

    tests/api/input_test.py [NAME ...]      tests whose name contains one of these
"""
import contextlib
import datetime
import http.client
import http.server
import json
import os
import pathlib
import re
import socket
import subprocess
import sys
import threading

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import harness  # noqa: E402
from etcd import etcd_running  # noqa: E402
from frontends import nvme_wire as wire  # noqa: E402
from harness import GIB, MIB, expect  # noqa: E402

NQN = "nqn.2014-08.org.example:host1"
RAW = re.compile("[\x00-\x08\x0b-\x1f\x7f-\x9f]")


def run(*command, status=0, stdin=b""):
    """Standard output and standard error. Both must be UTF-8 without control characters."""
    done = subprocess.run(command, capture_output=True, input=stdin, timeout=60, check=False)
    expect(done.returncode == status, f"{command}: status {done.returncode}, wanted {status}: {done.stderr}")
    out, err = done.stdout.decode(), done.stderr.decode()
    expect(not RAW.search(out + err), f"{command} prints a control character: {out + err!r}")
    return out, err


def oxbow(daemon, *arguments, **options):
    return run(harness.OXBOW, "-s", daemon.socket, *arguments, **options)


def request(daemon, method, target, body):
    with contextlib.closing(http.client.HTTPConnection("localhost", timeout=30)) as link:
        link.sock = socket.socket(socket.AF_UNIX)
        link.sock.connect(daemon.socket)
        link.request(method, target, body, {"Content-Type": "application/json"})
        answer = link.getresponse()
        return answer.status, answer.read().decode()


def as_saved(text):
    """The same text as editors, shells and mail programs leave it."""
    crlf = text.replace("\n", "\r\n")
    return [text.encode(), crlf.encode("utf-8-sig"), (crlf + "\r\n").encode("utf-16"), f"\n  {text}\n\n".encode(),
            f'# for the backup job\nSECRET="{text.strip()}"\n'.encode(), f"Here it is:\n{text}Keep it safe.\n".encode()]


@contextlib.contextmanager
def with_a_volume(*arguments):
    with harness.scratch_dir() as directory, \
            harness.running_daemon(directory, "--init-pool", f"{directory}/pool,1 GiB", *arguments) as daemon:
        daemon.oxbow("volume", "create", "db", "--size", "8M")
        yield daemon


def sizes_rates_and_durations_are_read_as_they_were_meant():
    with with_a_volume() as daemon:
        out, err = oxbow(daemon, "volume", "create", "a", "--size=10GB", "--block-size", "4k")
        expect("10 GiB" in out and '"10GB" is read as 10 GiB' in err, f"the choice is shown: {out} {err}")
        expect(daemon.oxbow("volume", "grow", "a", "--size", "+1.5Gi")["size_bytes"] == 23 * GIB // 2, "relative size")
        limits = daemon.oxbow("volume", "limit", "a", "--iops", "10k IOPS", "--bandwidth", "100MB/s",
                              "--read-bandwidth", "1Gbit", "--burst", "1m30s")["limits"]
        got = [limits[key] for key in ("iops", "bytes_per_s", "read_bytes_per_s", "burst_ms")]
        expect(got == [10000, 100 * MIB, 125000000, 90000], f"limits {got}")
        for text, seconds in (("2", 2 * 86400), ("36h", 36 * 3600), ("1ms", 1)):
            token = daemon.oxbow("token", "create", "t", "--role", "READ", "--expires", text)
            life = datetime.datetime.fromisoformat(token["expires"]) - datetime.datetime.fromisoformat(token["created"])
            expect(life.total_seconds() == seconds, f"--expires {text} lasts {life}")
        expect(daemon.oxbow("pool", "tag", "default", "ssd, nvme")["tags"] == "ssd,nvme", "a list with spaces")
        expect(daemon.oxbow("cluster", "set", "--rebalance", "OFF")["rebalance"] is False, "a word in capitals")
        _, err = oxbow(daemon, "volume", "create", "b", "--size", "10 gigs", status=2)
        expect(re.match(r'oxbow: --size: "10 gigs" .*unknown unit "gigs".*10GiB', err), err)


def background_settings_are_checked_and_outlast_a_restart():
    with with_a_volume() as daemon:
        expect("share: 50%\nrebuilds at once: 8" in oxbow(daemon, "cluster", "settings")[0], "the defaults")
        oxbow(daemon, "cluster", "set", "--max-rebuilds", "2")
        said = oxbow(daemon, "cluster", "set", "--background-share", "30%")
        expect(said == ("background share: 30%\nrebuilds at once: 2\n", ""), f"{said}")
        before = daemon.oxbow("cluster", "settings")
        for text in ("101", "%", "half", "0.5"):
            oxbow(daemon, "cluster", "set", "--background-share", text, status=2)
        for field, value in (("rebuilds_max", 0), ("rebuilds_max", 2**32 + 1), ("background_share_percent", 101)):
            try:
                daemon.api.call("PATCH", "/v1/cluster/settings", {field: value, "scrub_interval_s": 5})
                expect(False, f"{field} {value} was accepted")
            except harness.Refused as refused:
                expect(f"not {value}" in str(refused), str(refused))
        daemon.restart()
        expect(daemon.oxbow("cluster", "settings") == before, "the settings have changed")


def events_are_chosen_by_id_age_or_time():
    with with_a_volume() as daemon:
        def since(text):
            return [json.loads(line) for line in oxbow(daemon, "-o", "json", "events", "--since", text)[0].splitlines()]
        events = since("0")
        last = events[-1]
        expect(since("1h")[:len(events)] == events, "an hour covers all of them")
        expect(since(str(events[0]["id"]))[0] == events[1], "a bare number is an id")
        expect(since(last["time"])[0] == next(e for e in events if e["time"] == last["time"]), "a time as it is printed")
        expect(since("2200-01-01 00:00 +01:00") == [], "nothing has happened since then")
        expect('"2026-02-30"' in oxbow(daemon, "events", "--since", "2026-02-30", status=2)[1], "no such day")


def commands_are_understood_in_the_words_of_other_tools():
    with with_a_volume() as daemon:
        listed = oxbow(daemon, "-q", "volume", "list")[0]
        for words in ("volume ls -q", "volumes -q", "volume -q list", "get volumes -o=name", "vol get --quiet=true"):
            expect(oxbow(daemon, *words.split())[0] == listed, words)
        for words in ("volume describe db --json", "-ojson get volume db", "volumes inspect -o JSON db"):
            expect(json.loads(oxbow(daemon, *words.split())[0])["name"] == "db", words)
        for verb in ("rm", "del", "destroy"):
            oxbow(daemon, "--size", "8M", "volume", "create", "help", "--pool", "default", "--block-s", "4096")  # an abbreviation
            oxbow(daemon, "volume", "-y", verb, "help")
            expect(oxbow(daemon, "-q", "volume", "list")[0] == listed, verb)
        usage = oxbow(daemon, "help", "volume", "create")[0]
        for words in ("-h volume create", "volume help create", "volume create help", "volume create x --bad -h"):
            expect(oxbow(daemon, *words.split())[0] == usage, words)
        for words, hint in (("lease revok", "'oxbow lease revoke'"), ("volmue list", "'oxbow volume'"),
                            ("volume create x --szie 1G", "--size?"), ("volume create x --size", "--size SIZE")):
            _, err = oxbow(daemon, *words.split(), status=2)
            expect(err.startswith("oxbow: ") and hint in err, err)
    for program in ("oxbowd", "oxbow-bench", "oxbow-sim", "oxbow-csi"):
        expect("sage:" in run(os.path.join(harness.BUILD, "cmd", program), "-h")[0], f"{program} -h")


def several_names_go_in_one_call_and_whatever_deletes_takes_yes():
    with with_a_volume() as daemon:
        def listed(noun):
            return sorted(name.rpartition("/")[2] for name in oxbow(daemon, "-q", noun, "list")[0].split())

        for name in "abc":
            oxbow(daemon, "snapshot", "create", "db", name)
            oxbow(daemon, "volume", "create", name, "--size", "1M")
        expect('"db" is not of the form VOLUME@SNAPSHOT' in oxbow(daemon, "snapshot", "delete", "db", "a", status=2)[1], "a forgotten @")
        expect("nothing" in oxbow(daemon, "snapshot", "delete", "db@a", "db@nothing", "db@b", "-y", status=1)[1], "the failure has no name")
        expect(listed("snapshot") == ["c"], f"after a name that fails: {listed('snapshot')}")
        oxbow(daemon, "volume", "delete", "db", "monday", "--yes", status=1)
        oxbow(daemon, "volume", "delete", "a", "b", status=2)
        expect("Usage:" in oxbow(daemon, "volume", "delete", "db", "help", "--yes")[0], "help was taken for a name")
        expect(listed("volume") == ["a", "b", "c", "db"], "a call that was refused has deleted something")
        oxbow(daemon, "volume", "delete", "a", "c", "--yes")
        expect(listed("volume") == ["b", "db"], f"{listed('volume')}")
        expect("fast,new,ssd" in oxbow(daemon, "pool", "tag", "default", "fast,", "new", "ssd")[0], "several tags")

        usage = oxbow(daemon, "--help")[0]
        for noun in re.findall(r"^  ([a-z]+) ", usage, re.M):
            verbs = oxbow(daemon, noun, "--help")[0]
            for verb in re.findall(rf"^  {noun} (delete\S*|remove|revoke|forget|leave|cancel|disable) ", verbs, re.M):
                expect("--yes" in oxbow(daemon, noun, verb, "--help")[0], f"{noun} {verb} takes no --yes")


def a_snapshot_named_after_a_time_answers_to_that_name():
    with with_a_volume() as daemon:
        name = "2026-01-31T02:00:00+01:00"
        made = daemon.oxbow("snapshot", "create", "db", name)
        expect(made["name"] == "2026-01-31T02-00-00_01-00" and made["name"] in made["warnings"][0], f"{made}")
        expect(daemon.oxbow("snapshot", "show", f"db@{name}")["id"] == made["id"], "it is found")
        oxbow(daemon, "volume", "revert", f"db@{name}", "--yes")
        oxbow(daemon, "volume", "clone", f"db@{name}", "clone")
        oxbow(daemon, "snapshot", "delete", f"db@{name}")


def standard_output_has_the_result_and_nothing_else():
    with with_a_volume() as daemon:
        for words, form in ((["token", "create", "t", "--role", "read"], r"t\.[0-9a-f]{64}\n"),
                            (["volume", "allow", "db", NQN, "--generate-secret"], r"DHHC-1:\S+:\n")):
            out, err = oxbow(daemon, *words)
            expect(re.fullmatch(form, out) and "only once" in err, f"{out!r} {err!r}")
            out, err = oxbow(daemon, "-q", *words)
            expect(re.fullmatch(form, out) and not err, f"{out!r} {err!r}")
        out, err = oxbow(daemon, "snapshot", "create", "db", "01:00")
        expect(err.startswith("warning: ") and "warning" not in out, f"{out!r} {err!r}")
        out, err = oxbow(daemon, "-q", "snapshot", "create", "db", "02:00")
        expect(not out and err.startswith("warning: "), f"-q prints more than the warning, or hides it: {out!r} {err!r}")
        out, err = oxbow(daemon, "-o", "json", "snapshot", "create", "db", "03:00")
        expect(len(json.loads(out)["warnings"]) == 1 and not err, f"{out!r} {err!r}")


def addresses_and_secret_files_are_read_by_every_program():
    api, nvme = harness.free_port(), harness.free_port()
    with with_a_volume("--api", str(api), "--nvme", f"tcp://127.0.0.1:{nvme}/", "--fail-over", "1m",
                       "--replace-after", "2h", "--overcommit", "150%", "--log-level", "INFO") as daemon:
        file = pathlib.Path(daemon.directory, "secret")
        token = oxbow(daemon, "token", "create", "t", "--role", "read")[0]
        places = [f"127.0.0.1:{api}", f"http://127.0.0.1:{api}//", f"tcp:127.0.0.1:{api}"] * 2
        for place, saved in zip(places, as_saved(token), strict=True):
            file.write_bytes(saved)
            expect(run(harness.OXBOW, "-s", place, "--token-file", file, "-q", "pool", "ls")[0] == "default\n", place)
        for place in (f"unix://{daemon.socket}", daemon.data_dir):
            run(harness.OXBOW, "-s", place, "ready")
        nqn = daemon.oxbow("volume", "show", "db")["nqn"]
        saved = as_saved(harness.SECRET + "\n")
        for for_the_volume, for_the_host in zip(saved[:3], saved[3:], strict=True):
            oxbow(daemon, "volume", "allow", "db", NQN, "--secret-file", "-", stdin=for_the_volume)
            file.write_bytes(for_the_host)
            run(os.path.join(harness.BUILD, "cmd", "oxbow-bench"), "--address", str(nvme), "--nqn", nqn, "--host-nqn", NQN,
                "--secret-file", file, "--time", "20ms", "--block", "4Ki")
        _, err = oxbow(daemon, "volume", "allow", "db", NQN, "--tls-key-file", file, status=1)
        expect(str(file) in err and "it holds an NVMe secret" in err and "NVMeTLSkey-1:" in err, err)
        _, err = oxbow(daemon, "volume", "allow", "db", NQN, "--secret-file", harness.SECRET, status=2)
        expect("not a file's name" in err and harness.SECRET not in err, err)
        for option, value, cause in (("--nbd", ":10809", "whoever connects"), ("--api", "node1", "port is missing"),
                                     ("--fail-over", "1s", "2s to 1h"), ("--log-level", "loud", "warn or error")):
            _, err = run(harness.OXBOWD, "--routes", option, value, status=2)
            expect(value in err and cause in err, err)


def a_join_token_is_read_however_it_was_saved():
    with etcd_running(1) as etcd, with_a_volume("--nvme", str(harness.free_port())) as daemon:
        endpoint = etcd.endpoints.removeprefix("https://") + "/, "
        token = oxbow(daemon, "cluster", "init", endpoint, "--ca", etcd.pem, "--cert", etcd.pem, "--key", etcd.pem)[0]
        wrapped = "\n".join(token[at:at + 76] for at in range(0, len(token), 76))
        for saved in as_saved(token) + as_saved(wrapped):
            oxbow(daemon, "cluster", "join", stdin=saved)
        oxbow(daemon, "cluster", "join", stdin=token[:-40].encode(), status=1)


def a_passphrase_file_opens_the_target_that_it_made():
    with with_a_volume() as daemon:
        file, folder = pathlib.Path(daemon.directory, "passphrase"), f"{daemon.directory}/backups"
        offline = (harness.OXBOW, "backup", "list", "--from", folder, "--passphrase-file", file)
        change = ("target", "update", "t", "--new-passphrase-file", file)
        file.write_bytes("Paßwort\r\n".encode("cp1252"))
        _, err = oxbow(daemon, "target", "add", "t", f"file://{folder}", "--passphrase-file", file)
        expect("not UTF-8" in err and "not UTF-8" in run(*offline)[1], f"no warning: {err}")
        expect("not UTF-8" in oxbow(daemon, *change, status=1)[1], "a new passphrase must keep its letters")
        file.write_bytes("Paßwort\r\n".encode("utf-16"))
        oxbow(daemon, *change)
        file.write_bytes("Paßwort".encode())
        run(*offline)


def the_metrics_token_is_read_however_it_was_saved():
    with harness.scratch_dir() as directory:
        file = pathlib.Path(directory, "token")

        def scrape(token):
            done = subprocess.run([harness.OXBOW, "-s", f"{directory}/none", "metrics", "--http"], env={"OXBOW_METRICS_TOKEN_FILE": file},
                                  input=f"GET /metrics HTTP/1.0\r\nAuthorization: Bearer {token}\r\n\r\n".encode(),
                                  capture_output=True, timeout=60, check=False)
            return int(done.stdout.split()[1]), str(file) in done.stderr.decode()
        admitted, refused, unreadable = (503, False), (401, False), (401, True)  # there is no daemon behind it
        for saved in as_saved("Abc!123\n")[:4]:
            file.write_bytes(saved)
            got = [scrape(token) for token in ("Abc!123", "\ufeffAbc!123", "abc!123")]
            expect(got == [admitted, admitted, refused], f"{saved}: {got}")
        for text, token in (("# for Prometheus\nAbc!123\n", "#"), ("\n", "")):
            file.write_text(text)
            expect(scrape(token) == unreadable, f"{text!r} admits {token!r}")


class Refuser(http.server.BaseHTTPRequestHandler):
    """Stands for S3 and STS, and keeps the credentials that it was shown."""

    def do_GET(self):  # noqa: N802
        self.server.shown = self.headers.get("Authorization", "") + self.rfile.read(int(self.headers.get("Content-Length", 0))).decode()
        self.send_error(403)

    do_POST = do_GET  # noqa: N815

    def log_message(self, *_):
        pass


def aws_files_are_read_however_they_were_saved():
    with harness.scratch_dir() as directory, http.server.HTTPServer(("127.0.0.1", 0), Refuser) as server:
        threading.Thread(target=server.serve_forever, args=(0.02,), daemon=True).start()
        url = f"http://127.0.0.1:{server.server_port}"
        config, keys, token = (pathlib.Path(directory, name) for name in ("config", "keys", "token"))
        texts = {config: f"[default]\ncredential_process = /bin/cat {keys}\n[profile web]\nROLE_ARN=r\nweb_identity_token_file={token}\n",
                 keys: '{"Version": 1, "AccessKeyId": "AKIAX", "SecretAccessKey": "s"}\n', token: "e30.e30.x\n"}

        def list_as(profile, status=1):
            server.shown = ""
            return run("env", "-i", f"AWS_CONFIG_FILE={config}", f"AWS_PROFILE={profile}", f"AWS_ENDPOINT_URL={url}",
                       harness.OXBOW, "backup", "list", "--from", "s3://bucket", status=status)[1]
        try:
            for form in range(4):
                for file, text in texts.items():
                    file.write_bytes(as_saved(text)[form])
                err = list_as("default")
                expect("Credential=AKIAX/" in server.shown, f"form {form}: {server.shown} {err}")
                err = list_as("web")
                expect(server.shown.endswith("&WebIdentityToken=e30.e30.x"), f"form {form}: {server.shown} {err}")
            expect(f"({config}) has no credential_process" in list_as("Web", status=2), "a profile that the file lacks")
        finally:
            server.shutdown()


def request_bodies_may_come_from_windows_and_from_floating_point():
    with with_a_volume() as daemon:
        for i, encoding in enumerate(("utf-8-sig", "utf-16", "utf-16-be")):
            body = f'{{"name": "v{i}",\r\n"size_bytes": 8.388608e6}}\r\n'.encode(encoding)
            status, answer = request(daemon, "POST", "/v1/volumes", body)
            expect(status == 201 and json.loads(answer)["size_bytes"] == 8 * MIB, f"{encoding}: {answer}")
        for size in ("4096.5", "9007199254740993.0", '"10G"'):
            status, answer = request(daemon, "POST", "/v1/volumes", f'{{"name": "x", "size_bytes": {size}}}')
            expect(status == 400 and "whole number" in answer, f"{size}: {answer}")


def a_mistyped_field_is_answered_with_all_that_exist():
    with open(os.path.join(harness.ROOT, "docs/openapi.json"), encoding="utf-8") as file:
        fields = json.load(file)["paths"]["/v1/volumes"]["post"]["requestBody"]["content"]["application/json"]["schema"]["properties"]
    with with_a_volume() as daemon:
        _, answer = request(daemon, "POST", "/v1/volumes", b'{"x": 1}')
        expect(set(fields) <= set(re.findall(r"\w+", str(json.loads(answer)))), f"{answer}")


def an_empty_put_clears_nothing():
    with with_a_volume() as daemon:
        limits, host = "/v1/volumes/db/limits", f"/v1/volumes/db/hosts/{NQN}"
        oxbow(daemon, "volume", "limit", "db", "--iops", "100")
        expect(request(daemon, "PUT", host, b"")[0] == 400, "a new host needs a secret")
        oxbow(daemon, "volume", "allow", "db", NQN, "--generate-secret")

        def state():
            return [(daemon.oxbow("volume", "show", "db")["limits"] or {}).get("iops") or 0,
                    daemon.api.call("GET", "/v1/volumes/db/hosts")["hosts"][0]["has_secret"]]
        for body, statuses, after in ((b"", [400, 200], [100, True]), (b"\r\n", [400, 400], [100, True]), (b"{}", [200, 200], [0, True])):
            answers = [request(daemon, "PUT", target, body) for target in (limits, host)]
            expect([answer[0] for answer in answers] == statuses, f"with {body}: {answers}")
            expect(state() == after, f"after {body}: {state()}")


def control_characters_in_names_are_shown_escaped():
    for log_format in ("text", "json"):
        with with_a_volume("--node", "a\x1b[2J\nb\x9b\r", "--zone", b"caf\xe9\x07", "--log-format", log_format) as daemon:
            table = harness.wait_until(lambda: "[2J" in (out := oxbow(daemon, "node", "list")[0]) and out, "the node")
            expect(len(table.splitlines()) == 2 and r"a\u001b[2J\nb\u009b " in table, table)
            expect(json.loads(oxbow(daemon, "-o", "json", "node", "list")[0])["nodes"][0]["name"] == "a\x1b[2J\nb\x9b",
                   "JSON has the name itself, without the line end")
            for words in ("status", "events", "node pools", "metrics", "top --count 1 --interval 100ms"):
                expect("\nb" not in oxbow(daemon, *words.split())[0], words)
            oxbow(daemon, "volume", "show", "\x1b[2J", status=1)
            oxbow(daemon, "pool", "create", f"{daemon.directory}/x\x1b\ny", "--name", "odd", "--size", "1G")
            expect(r"x\u001b\ny" in oxbow(daemon, "pool", "show", "odd")[0], "the path")
            metrics = request(daemon, "GET", "/metrics", None)[1]
            expect(r"a\\u001b[2J\nb" in metrics and not RAW.search(metrics), "labels are escaped")
            log = pathlib.Path(daemon.log).read_bytes().decode()
            expect(not RAW.search(log) and r"\u001b" in log, "the log is escaped")
            if log_format == "json":
                expect(all(json.loads(line)["event"] for line in log.splitlines()), "each line is an event")


def a_latin1_path_is_refused_or_kept_but_never_changed():
    with with_a_volume() as daemon:
        before = os.listdir(daemon.directory)
        path = os.fsencode(daemon.directory) + b"/donn\xe9es"
        for command in ([harness.OXBOW, "-s", daemon.socket, "pool", "create", path, "--name", "x", "--size", "1G"],
                        [harness.OXBOWD, "--routes", "--init-pool", path + b",1G"]):
            _, err = run(*command, status=2)
            expect(r"donn\xe9es" in err and "UTF-8" in err, err)
        expect(os.listdir(daemon.directory) == before, "no file is made")
    with harness.scratch_dir() as directory, \
            with_a_volume("--nbd", b"unix:" + os.fsencode(directory) + b"/donn\xe9es") as daemon:
        uri = daemon.oxbow("volume", "show", "db")["uris"][0]
        expect(uri.endswith(f"?socket={directory}/donn%E9es"), uri)


def a_refused_connect_is_logged_with_its_field():
    port = harness.free_port()
    with with_a_volume("--nvme", str(port), "--log-format", "json") as daemon:
        nqn = daemon.oxbow("volume", "show", "db")["nqn"]
        cases = [({"entries": 1}, "sqsize", "0"), ({"hostnqn": "host\x1b1"}, "hostnqn", "host\x1b1"),
                 ({"subnqn": "db"}, "subnqn", "db"), ({"cntlid": 7}, "cntlid", "7"), ({"qid": 1, "cntlid": 9}, "cntlid", "9")]
        for fields, _, _ in [cases[0], *cases]:  # a retry is not logged again
            with wire.Queue(("127.0.0.1", port)) as queue:
                expect(queue.connect(**{"subnqn": nqn, **fields}).status != 0, f"{fields} is refused")

        def logged():
            events = [json.loads(line) for line in pathlib.Path(daemon.log).read_text("utf-8").split("\n")[:-1]]
            found = [(e["field"], e["value"]) for e in events if e["event"] == "nvmf.connect_refused"]
            return found if cases[-1][1:] in found else None
        found = harness.wait_until(logged, "the last refusal in the log")
        expect(found == [case[1:] for case in cases], f"{found}")


TESTS = [
    sizes_rates_and_durations_are_read_as_they_were_meant,
    background_settings_are_checked_and_outlast_a_restart,
    events_are_chosen_by_id_age_or_time,
    commands_are_understood_in_the_words_of_other_tools,
    several_names_go_in_one_call_and_whatever_deletes_takes_yes,
    a_snapshot_named_after_a_time_answers_to_that_name,
    standard_output_has_the_result_and_nothing_else,
    addresses_and_secret_files_are_read_by_every_program,
    a_passphrase_file_opens_the_target_that_it_made,
    the_metrics_token_is_read_however_it_was_saved,
    aws_files_are_read_however_they_were_saved,
    request_bodies_may_come_from_windows_and_from_floating_point,
    a_mistyped_field_is_answered_with_all_that_exist,
    an_empty_put_clears_nothing,
    control_characters_in_names_are_shown_escaped,
    a_latin1_path_is_refused_or_kept_but_never_changed,
    a_refused_connect_is_logged_with_its_field,
    a_join_token_is_read_however_it_was_saved,
]

if __name__ == "__main__":
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
