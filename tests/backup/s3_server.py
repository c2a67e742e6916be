"""A real S3 server on loopback, and a proxy that makes it fail.

    with s3_running() as s3:
        url = s3.bucket()                            # s3://NAME, new and empty
        oxbow("target", "add", "t", url, "--no-encrypt", *s3.flags)  # --endpoint, --credentials-file, and --endpoint-ca with tls=True
        s3.keys(url); s3.get(url, key); s3.put(url, key, data); s3.delete(url, key)
        with FaultyProxy(s3) as proxy:               # use proxy.flags instead
            proxy.fault = lambda method, path: SLOW_DOWN if method == "PUT" else None

The server is MinIO: $OXBOW_MINIO, the one on the PATH, or conda-forge's, which micromamba installs into build/tools. Without
micromamba, or with OXBOW_S3=radosgw, it is Debian's Ceph RADOS Gateway.
"""

import contextlib
import fcntl
import hashlib
import hmac
import http.client
import http.server
import os
import pathlib
import select
import shutil
import socket
import ssl
import subprocess
import sys
import tempfile
import threading
import time
import urllib.parse
import uuid
from xml.etree import ElementTree

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from etcd import certificate
from harness import ROOT, SCRATCH, Broken, expect, free_port, skip, wait_until

ACCESS_KEY, SECRET_KEY = "OXBOWTESTACCESSKEY01", "oxbow/test+secret/key/0123456789abcdefgh"
MINIO_VERSION = "2025.01.20"


def minio_find():
    """Its path, or None if there is no way to get it."""
    if found := os.environ.get("OXBOW_MINIO") or shutil.which("minio"):
        return found
    prefix = os.path.join(ROOT, "build", "tools", "minio")
    os.makedirs(os.path.dirname(prefix), exist_ok=True)
    with open(prefix + ".lock", "w", encoding="ascii") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not os.path.exists(prefix + "/installed") and shutil.which("micromamba"):
            shutil.rmtree(prefix, ignore_errors=True)
            made = subprocess.run(
                [
                    "micromamba",
                    "create",
                    "--yes",
                    "--quiet",
                    "--prefix",
                    prefix,
                    "--override-channels",
                    "--channel",
                    "conda-forge",
                    f"minio-server>={MINIO_VERSION}",
                ],
                stdin=subprocess.DEVNULL,
                check=False,
            )
            if made.returncode == 0:
                pathlib.Path(prefix, "installed").touch()
    return prefix + "/bin/minio" if os.path.exists(prefix + "/installed") else None


def install():
    """Returns MinIO's path, or None if the server is radosgw."""
    minio = None if os.environ.get("OXBOW_S3") == "radosgw" else minio_find()
    if not minio and subprocess.run([os.path.join(ROOT, "scripts", "deps"), "s3"], check=False).returncode != 0:
        skip("there is no S3 server: install micromamba or Debian's radosgw, or set OXBOW_MINIO")
    return minio


class S3:
    def __init__(self, folder, tls, region, host):
        self.folder, self.region, self.host, self.port = folder, region, host, free_port(host)
        self.endpoint = f"{'https' if tls else 'http'}://{host}:{self.port}"
        self.ca_file = certificate(folder, "s3", host=host).removesuffix(".pem") + ".crt" if tls else None
        self.credentials_file = os.path.join(folder, "credentials")
        pathlib.Path(self.credentials_file).write_text(
            f"[default]\naws_access_key_id = {ACCESS_KEY}\naws_secret_access_key = {SECRET_KEY}\n"
        )
        self.flags = [
            "--endpoint",
            self.endpoint,
            "--credentials-file",
            self.credentials_file,
            *(["--endpoint-ca", self.ca_file] if tls else []),
        ]
        self.log = os.path.join(folder, "server.log")
        self.kind = None
        self.processes = []

    def spawn(self, *command, **variables):
        with open(self.log, "ab") as log:
            self.processes.append(
                subprocess.Popen(
                    command,
                    stdin=subprocess.DEVNULL,
                    stdout=log,
                    stderr=log,
                    env={"PATH": os.environ["PATH"], "HOME": self.folder, **variables},
                )
            )

    def minio_start(self, program):
        certs = os.path.join(self.folder, "certs")
        os.mkdir(certs)
        if self.ca_file:
            shutil.copy(self.ca_file, certs + "/public.crt")
            shutil.copy(self.folder + "/s3.key", certs + "/private.key")
        self.spawn(
            program,
            "server",
            "--quiet",
            "--address",
            f"{self.host}:{self.port}",
            "--certs-dir",
            certs,
            self.folder + "/data",
            MINIO_ROOT_USER=ACCESS_KEY,
            MINIO_ROOT_PASSWORD=SECRET_KEY,
            MINIO_UPDATE="off",
            MINIO_BROWSER="off",
            MINIO_CALLHOME_ENABLE="off",
            MINIO_DOMAIN="localhost",
            MINIO_SITE_REGION=self.region or "",
            MINIO_API_REQUESTS_MAX="256",
        )

    def radosgw_start(self):
        """One monitor, one OSD that keeps its data in memory, and the gateway."""
        folder, conf = self.folder, self.folder + "/ceph.conf"
        frontend = (
            f"ssl_endpoint={self.host}:{self.port} ssl_certificate={folder}/s3.pem" if self.ca_file else f"endpoint={self.host}:{self.port}"
        )
        settings = {
            "fsid": uuid.uuid4(),
            "mon host": f"[v2:127.0.0.1:{free_port()}]",
            "public addr": "127.0.0.1",
            "cluster addr": "127.0.0.1",
            "auth cluster required": "none",
            "auth service required": "none",
            "auth client required": "none",
            "ms mon client mode": "crc",
            "run dir": folder,
            "admin socket": "",
            "log file": "",
            "mon cluster log file": "/dev/null",
            "crash dir": folder,
            "mon data": folder + "/mon",
            "mon data avail crit": 0,
            "paxos propose interval": 0.01,
            "paxos min wait": 0.01,
            "osd data": folder + "/osd",
            "osd objectstore": "memstore",
            "memstore device bytes": 8 << 30,
            "osd crush chooseleaf type": 0,
            "osd pool default size": 1,
            "osd pool default pg num": 1,
            "osd pool default pgp num": 1,
            "osd pool default pg autoscale mode": "off",
            "rgw data": folder,
            "rgw frontends": "beast " + frontend,
            "rgw dns name": "localhost",
            "rgw thread pool size": 32,
            "rgw enable gc threads": "false",
            "rgw enable lc threads": "false",
            "rgw enable apis": "s3",
        }
        pathlib.Path(conf).write_text("[global]\n" + "".join(f"{name} = {value}\n" for name, value in settings.items()))
        os.mkdir(folder + "/osd")

        def run(program, *words):
            with open(self.log, "ab") as log:
                subprocess.run([program, "-c", conf, *words], stdin=subprocess.DEVNULL, stdout=log, stderr=log, check=True, timeout=120)

        run("monmaptool", "--create", "--fsid", str(settings["fsid"]), "--addv", "a", settings["mon host"], folder + "/monmap")
        run("ceph-mon", "-i", "a", "--mkfs", "--monmap", folder + "/monmap")
        self.spawn("ceph-mon", "-c", conf, "-i", "a", "-f")
        run("ceph", "osd", "create")
        run("ceph-osd", "-i", "0", "--mkfs")
        self.spawn("ceph-osd", "-c", conf, "-i", "0", "-f")
        run(
            "radosgw-admin",
            "user",
            "create",
            "--uid",
            "test",
            "--display-name",
            "test",
            "--access-key",
            ACCESS_KEY,
            "--secret-key",
            SECRET_KEY,
        )
        self.spawn("radosgw", "-c", conf, "-f")

    def start(self):
        minio = install()
        self.kind = "minio" if minio else "radosgw"
        if minio:
            self.minio_start(minio)
        else:
            self.radosgw_start()
        wait_until(self.is_ready, "answer of the S3 server", 120, 0.05)

    def is_ready(self):
        if any(process.poll() is not None for process in self.processes):
            raise Broken("the S3 server ended:\n" + pathlib.Path(self.log).read_text(errors="replace")[-2000:])
        with contextlib.suppress(OSError, http.client.HTTPException):
            return self.request("GET", "/")[0] == 200
        return False

    def request(self, method, path, query=(), body=b"", service="s3", headers=(), signed_headers=()):
        """(status, body). Signed here, independently of the product."""
        now = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime())
        path = urllib.parse.quote(path)
        query = urllib.parse.urlencode(sorted(dict(query).items()), quote_via=urllib.parse.quote)
        signed = {"host": f"{self.host}:{self.port}", "x-amz-content-sha256": hashlib.sha256(body).hexdigest(), "x-amz-date": now}
        signed = dict(sorted((signed | dict(signed_headers)).items()))
        canonical = "\n".join(
            [method, path, query, *(f"{k}:{v}" for k, v in signed.items()), "", ";".join(signed), signed["x-amz-content-sha256"]]
        )
        scope = [now[:8], self.region or "us-east-1", service, "aws4_request"]
        key = ("AWS4" + SECRET_KEY).encode()
        for part in (*scope, "\n".join(["AWS4-HMAC-SHA256", now, "/".join(scope), hashlib.sha256(canonical.encode()).hexdigest()])):
            key = hmac.digest(key, part.encode(), "sha256")
        authorization = (
            f"AWS4-HMAC-SHA256 Credential={ACCESS_KEY}/{'/'.join(scope)}, SignedHeaders={';'.join(signed)}, Signature={key.hex()}"
        )
        if self.ca_file:
            connection = http.client.HTTPSConnection(
                self.host, self.port, timeout=120, context=ssl.create_default_context(cafile=self.ca_file)
            )
        else:
            connection = http.client.HTTPConnection(self.host, self.port, timeout=120)
        with contextlib.closing(connection):
            connection.request(
                method, path + ("?" + query if query else ""), body, {**signed, **dict(headers), "authorization": authorization}
            )
            reply = connection.getresponse()
            return reply.status, reply.read()

    def call(self, method, url, key="", query=(), body=b""):
        status, answer = self.request(method, "/" + url.removeprefix("s3://").rstrip("/") + (key and "/" + key), query, body)
        expect(status < 300, f"{method} {url}/{key}: {status} {answer[:300]!r}")
        return answer

    def temporary_keys(self):
        """AccessKeyId, SecretAccessKey and SessionToken, new each time. Only MinIO has them."""
        form = {"content-type": "application/x-www-form-urlencoded"}
        status, answer = self.request("POST", "/", body=b"Action=AssumeRole&Version=2011-06-15", service="sts", headers=form)
        expect(status == 200, f"{answer}")
        document = ElementTree.fromstring(answer)
        return {name: document.findtext(".//{*}" + name) for name in ("AccessKeyId", "SecretAccessKey", "SessionToken")}

    def bucket(self):
        url = f"s3://b{uuid.uuid4().hex[:12]}"
        self.call("PUT", url)
        return url

    def get(self, url, key):
        return self.call("GET", url, key)

    def put(self, url, key, data):
        self.call("PUT", url, key, body=data)

    def delete(self, url, key):
        self.call("DELETE", url, key)

    def keys(self, url):
        """{key: size} of everything under s3://BUCKET/PREFIX, without the prefix."""
        bucket, _, prefix = url.removeprefix("s3://").rstrip("/").partition("/")
        prefix += prefix and "/"
        found, query = {}, {"list-type": "2", "prefix": prefix}
        while True:
            page = ElementTree.fromstring(self.call("GET", bucket, query=query))
            found |= {item.findtext("{*}Key").removeprefix(prefix): int(item.findtext("{*}Size")) for item in page.iterfind("{*}Contents")}
            if page.findtext("{*}IsTruncated") != "true":
                return found
            query["continuation-token"] = page.findtext("{*}NextContinuationToken")

    def upload(self, folder, url):
        for path in pathlib.Path(folder).rglob("*"):
            if path.is_file():
                self.put(url, str(path.relative_to(folder)), path.read_bytes())


@contextlib.contextmanager
def s3_running(tls=False, region=None, place=None, host="127.0.0.1"):
    """Its data is under `place`: by default in memory, where a flush costs nothing. Gone afterwards, whatever happened."""
    roomy = os.access("/dev/shm", os.W_OK) and shutil.disk_usage("/dev/shm").free > 2 << 30
    folder = tempfile.mkdtemp(prefix="oxbow-s3.", dir=place or ("/dev/shm" if roomy else SCRATCH))
    s3 = S3(folder, tls, region, host)
    try:
        s3.start()
        yield s3
    finally:
        for process in s3.processes:
            process.kill()
            process.wait()
        shutil.rmtree(folder)


# ---- faults -----------------------------------------------------------------------------------------------------------


def s3_error(status, code, message="injected"):
    return status, f"<?xml version='1.0'?><Error><Code>{code}</Code><Message>{message}</Message></Error>".encode()


# What FaultyProxy.fault may return, besides None and any (status, body).
SLOW_DOWN = s3_error(503, "SlowDown", "Please reduce your request rate.")
UNAVAILABLE = (503, b"<html>Service Unavailable</html>")
CUT_REQUEST = "the connection is closed halfway through the request, which the server never sees"
LOSE_REPLY = "the server gets the request; the connection is closed instead of the reply"
CUT_REPLY = "the connection is closed halfway through the reply's body"
STALL = "nothing happens until the client hangs up"
STALL_REPLY = "the same, halfway through the reply's body"


class Relay(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def log_message(self, *_):
        pass

    def handle(self):
        self.server.proxy.connections.append(self.client_address)
        with contextlib.suppress(OSError):
            super().handle()

    def do_CONNECT(self):  # noqa: N802
        self.server.proxy.requests.append((self.command, self.path))
        self.close_connection = True
        with socket.create_connection(("127.0.0.1", self.server.proxy.s3.port)) as upstream:
            self.wfile.write(b"HTTP/1.1 200 OK\r\n\r\n")
            other = {upstream: self.connection, self.connection: upstream}
            while data := (source := select.select(list(other), [], [])[0][0]).recv(1 << 16):
                other[source].sendall(data)

    def do_GET(self):  # noqa: N802
        proxy, length = self.server.proxy, int(self.headers.get("Content-Length", 0))
        proxy.requests.append((self.command, self.path))
        if length:  # a fault may kill the client, which sends its body after its headers
            self.rfile.peek(1)
        fault = proxy.fault(self.command, self.path)
        if self.headers.get("Authorization", "").partition("Credential=")[2].partition("/")[0] in proxy.expired:
            fault = s3_error(400, "ExpiredToken")
        if proxy.refuses_conditions and self.headers.get("If-None-Match"):
            fault = s3_error(501, "NotImplemented")
        self.close_connection = isinstance(fault, str)
        body = self.rfile.read(length // 2 if fault == CUT_REQUEST else length)
        if fault == STALL:
            self.rfile.read()
        if fault in (CUT_REQUEST, STALL) or len(body) < length:
            return
        if isinstance(fault, tuple):
            status, answer, headers = (*fault, ())[:3]
        else:
            path = "/" + self.path.split("/", 3)[3] if self.path.startswith("http://") else self.path
            with contextlib.closing(http.client.HTTPConnection("127.0.0.1", proxy.s3.port)) as upstream:
                # A server may answer, and hang up, before it has read the body.
                with contextlib.suppress(BrokenPipeError, ConnectionResetError):
                    upstream.request(self.command, path, body or None, {k: v for k, v in self.headers.items() if k.lower() != "expect"})
                reply = http.client.HTTPResponse(upstream.sock, method=self.command)
                reply.begin()
                status, answer, headers = reply.status, reply.read(), reply.getheaders()
        if fault == LOSE_REPLY:
            return
        proxy.answered.append((self.command, self.path, len(answer)))
        self.send_response_only(status)
        for name, value in headers:
            if name.lower() not in ("content-length", "transfer-encoding", "connection"):
                self.send_header(name, value)
        self.send_header("Content-Length", str(len(answer)))
        self.end_headers()
        self.wfile.write(answer[: len(answer) // 2] if fault in (CUT_REPLY, STALL_REPLY) else answer)
        if fault == STALL_REPLY:
            self.rfile.read()

    do_PUT = do_DELETE = do_HEAD = do_POST = do_GET  # noqa: N815


class FaultyProxy:
    """Passes everything to that one server, as its endpoint or as an HTTP proxy. `fault(method, path)` is called on a thread for each
    request, and may block. `requests` has the (method, path) of each, and `answered` the size of its reply too.
    The access keys in `expired` are refused. Faults need a server without TLS."""

    def __init__(self, s3):
        self.s3, self.requests, self.connections, self.expired = s3, [], [], set()
        self.answered, self.refuses_conditions = [], False
        self.fault = lambda _method, _path: None
        self.server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Relay)
        self.server.socket.listen(128)
        self.server.proxy = self
        self.endpoint = f"http://127.0.0.1:{self.server.server_port}"
        self.flags = ["--endpoint", self.endpoint, "--credentials-file", s3.credentials_file]

    def fail_next(self, *faults):
        """One for each of the next requests."""
        left = iter(faults)
        self.fault = lambda _method, _path: next(left, None)

    def __enter__(self):
        threading.Thread(target=self.server.serve_forever, args=(0.02,), daemon=True).start()
        return self

    def __exit__(self, *_):
        self.server.shutdown()
        self.server.server_close()
