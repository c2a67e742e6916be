"""An etcd of three members with TLS on loopback, whose members can be killed, frozen and brought back."""
import contextlib
import os
import shutil
import signal
import subprocess
import tempfile

from harness import Broken, free_port, skip, wait_until

HEARTBEAT_MS, ELECTION_MS = 50, 500  # elections that a test need not wait for


def certificate(folder, name, days=30, host="127.0.0.1"):
    """NAME.crt and NAME.key for that address, and both in NAME.pem, which is returned. It is its own authority."""
    path = os.path.join(folder, name)
    subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-days", str(days), "-nodes",
                    "-subj", f"/CN={name}", "-addext", f"subjectAltName=IP:{host},DNS:localhost",
                    "-keyout", path + ".key", "-out", path + ".crt"], check=True, capture_output=True)
    with open(path + ".pem", "w", encoding="ascii") as whole:
        for part in (".crt", ".key"):
            with open(path + part, encoding="ascii") as text:
                whole.write(text.read())
    return path + ".pem"


class Member:
    def __init__(self, cluster, number):
        self.cluster, self.name = cluster, f"m{number}"
        self.client = f"https://{cluster.host}:{free_port()}"
        self.peer = f"https://{cluster.host}:{free_port()}"
        self.process = None

    def start(self):
        pem, folder = self.cluster.pem, self.cluster.folder
        ca = os.path.join(folder, "etcd.crt")
        everyone = ",".join(f"{m.name}={m.peer}" for m in self.cluster.members)
        with open(os.path.join(folder, self.name + ".log"), "ab") as log:
            self.process = subprocess.Popen(
                [*self.cluster.wrapper, "etcd", "--name", self.name, "--data-dir", os.path.join(folder, self.name),
                 "--listen-client-urls", self.client, "--advertise-client-urls", self.client,
                 "--listen-peer-urls", self.peer, "--initial-advertise-peer-urls", self.peer,
                 "--initial-cluster", everyone, "--initial-cluster-state", "new",
                 "--heartbeat-interval", str(HEARTBEAT_MS), "--election-timeout", str(ELECTION_MS),
                 "--client-cert-auth", "--trusted-ca-file", ca, "--cert-file", pem, "--key-file", pem,
                 "--peer-client-cert-auth", "--peer-trusted-ca-file", ca, "--peer-cert-file", pem, "--peer-key-file", pem,
                 *self.cluster.options],
                stdout=log, stderr=subprocess.STDOUT, env={"PATH": os.environ["PATH"], "ETCD_UNSUPPORTED_ARCH": "arm64"})

    def kill(self):
        self.process.kill()
        self.process.wait()

    def freeze(self):
        """Until the thread that gets the signal has run, the others still answer."""
        self.process.send_signal(signal.SIGSTOP)
        os.waitid(os.P_PID, self.process.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)

    def thaw(self):
        self.process.send_signal(signal.SIGCONT)

    def is_healthy(self):
        """It answers, and a majority stands behind it."""
        asked = subprocess.run([*self.cluster.wrapper, "curl", "-s", "-m", "2", "--cacert", self.cluster.pem, "--cert", self.cluster.pem, self.client + "/health"],
                               capture_output=True, text=True, check=False)
        return '"true"' in asked.stdout


class Etcd:
    def __init__(self, folder, count, wrapper, options, host="127.0.0.1"):
        self.folder, self.wrapper, self.options, self.host = folder, wrapper, options, host
        self.pem = certificate(folder, "etcd", host=host)
        self.members = []
        for number in range(count):
            self.members.append(Member(self, number))

    @property
    def endpoints(self):
        return ",".join(m.client for m in self.members)

    @property
    def daemon_options(self):
        """They make it an oxbowd's metastore."""
        return ("--metastore", "etcd:" + self.endpoints, "--metastore-ca", self.pem, "--metastore-cert", self.pem, "--metastore-key", self.pem)

    def ctl(self, *words, stdin=None, check=True):
        crt, key = (os.path.join(self.folder, name) for name in ("etcd.crt", "etcd.key"))
        return subprocess.run([*self.wrapper, "etcdctl", "--endpoints", self.members[0].client, "--cacert", crt, "--cert", crt, "--key", key, *words],
                              input=stdin, capture_output=True, text=True, check=check, env={**os.environ, "ETCDCTL_API": "3"})

    def restore(self, snapshot):
        """With the same names and addresses, so that the cluster's id stays the same."""
        everyone = ",".join(f"{m.name}={m.peer}" for m in self.members)
        for member in self.members:
            member.kill()
            data = os.path.join(self.folder, member.name)
            shutil.rmtree(data)
            self.ctl("snapshot", "restore", snapshot, "--data-dir", data, "--name", member.name, "--initial-cluster", everyone,
                     "--initial-advertise-peer-urls", member.peer)
        self.start()

    def post(self, route, body):
        subprocess.run(["curl", "-s", "-m", "5", "--fail", "--cacert", self.pem, "--cert", self.pem, self.members[0].client + route, "-d", body],
                       check=True, capture_output=True)

    def empty(self):
        """As if nobody had ever used it."""
        self.post("/v3/kv/deleterange", '{"key":"AA==","range_end":"AA=="}')

    def refuse_changes(self):
        """Until `etcdctl alarm disarm`."""
        self.post("/v3/maintenance/alarm", '{"action":"ACTIVATE","alarm":"NOSPACE","memberID":"1"}')

    def start(self):
        for member in self.members:
            member.start()
        for member in self.members:
            wait_until(member.is_healthy, f"answer of etcd's member {member.name}, see {self.folder}", 60, 0.1)


@contextlib.contextmanager
def etcd_running(count=3, wrapper=(), options=(), host="127.0.0.1"):
    """In memory, where a flush costs nothing; gone afterwards, whatever happened. `wrapper`: what it is started by, as words before its own."""
    for tool in ("etcd", "openssl", "curl"):
        if not shutil.which(tool):
            skip(f"{tool} is not installed (make deps)")
    folder = tempfile.mkdtemp(prefix="oxbow-etcd.", dir="/dev/shm" if os.access("/dev/shm", os.W_OK) else None)
    etcd = Etcd(folder, count, wrapper, options, host)
    try:
        etcd.start()
        yield etcd
    except Broken:
        for member in etcd.members:
            with open(os.path.join(folder, member.name + ".log"), errors="replace") as log:
                print(f"---- {member.name}\n" + "".join(log.readlines()[-5:]))
        raise
    finally:
        for member in etcd.members:
            if member.process:
                member.process.kill()
                member.process.wait()
        shutil.rmtree(folder)
