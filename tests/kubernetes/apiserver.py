"""A real kube-apiserver on loopback, with RBAC and an etcd of its own, and no other part of Kubernetes.

    with apiserver_running() as server:
        token_file = server.account("oxbow", "oxbowd", METASTORE_RULES)
        daemon = harness.Daemon(directory, "--metastore=kubernetes", *server.flags("oxbow", token_file))
        server.call("GET", "/api/v1/namespaces/oxbow/secrets")

No controller runs, so deleting a namespace or an owner deletes nothing else.
"""
import contextlib
import json
import os
import secrets
import shutil
import signal
import ssl
import subprocess
import tempfile
import urllib.error
import urllib.request

from etcd import certificate
from harness import ROOT, Broken, free_port, skip, wait_until

PROGRAMS = os.environ.get("OXBOW_KUBERNETES") or os.path.join(ROOT, "build/kubernetes/bin")

# All that the metastore needs in its namespace.
METASTORE_RULES = [
    {"apiGroups": [""], "resources": ["secrets"], "verbs": ["get", "list", "watch", "create", "update", "delete"]},
    {"apiGroups": ["coordination.k8s.io"], "resources": ["leases"], "verbs": ["list", "watch", "create", "patch", "delete"]},
]


class Refused(Broken):
    def __init__(self, status, text):
        super().__init__(f"the API server answered {status}: {text}")
        self.status = status


class ApiServer:
    def __init__(self, folder, options):
        self.folder, self.options = folder, options
        self.port, self.etcd_url = free_port(), f"http://127.0.0.1:{free_port()}"
        self.url = f"https://127.0.0.1:{self.port}"
        self.process = self.etcd = None
        certificate(folder, "apiserver")
        self.ca_file, self.key_file = f"{folder}/apiserver.crt", f"{folder}/apiserver.key"
        self.tls = ssl.create_default_context(cafile=self.ca_file)
        self.admin_token = secrets.token_hex(16)
        self.admin_token_file = self.write("admin.token", self.admin_token)
        self.write("tokens", f"{self.admin_token},admin,admin,system:masters\n")
        self.kubeconfig = self.write("kubeconfig", json.dumps({
            "apiVersion": "v1", "kind": "Config", "current-context": "test",
            "clusters": [{"name": "test", "cluster": {"server": self.url, "certificate-authority": self.ca_file}}],
            "users": [{"name": "admin", "user": {"token": self.admin_token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "admin"}}]}))

    def write(self, name, text):
        """Replaced whole, as the kubelet replaces a token."""
        path = os.path.join(self.folder, name)
        with open(path + ".new", "w", encoding="ascii") as file:
            file.write(text)
        os.rename(path + ".new", path)
        return path

    def spawn(self, *command):
        """GOGC: fewer garbage collections, for more memory."""
        with open(f"{self.folder}/{os.path.basename(command[0])}.log", "ab") as log:
            return subprocess.Popen(command, stdout=log, stderr=subprocess.STDOUT,
                                    env={"PATH": os.environ["PATH"], "ETCD_UNSUPPORTED_ARCH": "arm64", "GOGC": "400"})

    def start(self):
        """Also after kill(): the objects are still there."""
        if not self.etcd:
            self.etcd = self.spawn("etcd", f"--data-dir={self.folder}/etcd", f"--listen-client-urls={self.etcd_url}",
                                   f"--advertise-client-urls={self.etcd_url}", f"--listen-peer-urls=http://127.0.0.1:{free_port()}")
        self.process = self.spawn(
            f"{PROGRAMS}/kube-apiserver", f"--etcd-servers={self.etcd_url}", "--bind-address=127.0.0.1", "--advertise-address=127.0.0.1",
            f"--secure-port={self.port}", "--endpoint-reconciler-type=none", f"--tls-cert-file={self.ca_file}",
            f"--tls-private-key-file={self.key_file}", "--service-account-issuer=https://kubernetes.default",
            f"--service-account-key-file={self.ca_file}", f"--service-account-signing-key-file={self.key_file}",
            f"--token-auth-file={self.folder}/tokens", "--authorization-mode=RBAC", "--service-cluster-ip-range=10.78.0.0/24",
            "--allow-privileged=true", "--disable-admission-plugins=ServiceAccount", "--profiling=false", *self.options)
        wait_until(self.is_ready, f"ready kube-apiserver, see {self.folder}", 240, 0.25)

    def is_ready(self):
        if self.process.poll() is not None:
            raise Broken(f"kube-apiserver exited with {self.process.returncode}")
        try:
            return self.send("GET", "/readyz") == b"ok"
        except (OSError, Refused):
            return False

    def kill(self):
        self.process.kill()
        self.process.wait()

    def freeze(self):
        self.process.send_signal(signal.SIGSTOP)
        os.waitid(os.P_PID, self.process.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)

    def thaw(self):
        self.process.send_signal(signal.SIGCONT)

    def send(self, method, path, body=None, content_type="application/json"):
        request = urllib.request.Request(self.url + path, None if body is None else json.dumps(body).encode(), method=method,
                                         headers={"Authorization": f"Bearer {self.admin_token}", "Content-Type": content_type})
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=self.tls))
        try:
            with opener.open(request, timeout=60) as reply:
                return reply.read()
        except urllib.error.HTTPError as error:
            raise Refused(error.code, error.read().decode(errors="replace")) from None

    def call(self, method, path, body=None, content_type="application/json"):
        """As the administrator. Raises Refused."""
        return json.loads(self.send(method, path, body, content_type))

    def kubectl(self, *words, stdin=None):
        done = subprocess.run([f"{PROGRAMS}/kubectl", f"--kubeconfig={self.kubeconfig}", f"--cache-dir={self.folder}/cache", *words],
                              input=stdin, capture_output=True, text=True, check=False)
        if done.returncode:
            raise Broken(f"kubectl {' '.join(words)}: {done.stderr}")
        return done.stdout

    def namespace(self, name):
        try:
            self.call("POST", "/api/v1/namespaces", {"metadata": {"name": name}})
        except Refused as error:
            if error.status != 409:
                raise

    def token(self, namespace, name, bound_to=None):
        """A new token of a service account, in the file that is returned. `bound_to`: a Secret whose deletion ends it."""
        spec = {"boundObjectRef": {"apiVersion": "v1", "kind": "Secret", "name": bound_to}} if bound_to else {}
        reply = self.call("POST", f"/api/v1/namespaces/{namespace}/serviceaccounts/{name}/token",
                          {"spec": {"expirationSeconds": 86400, **spec}})
        return self.write(f"{namespace}.{name}.token", reply["status"]["token"])

    def account(self, namespace, name, rules):
        """A service account with these rights in its namespace, which is created if need be. Returns the file with its token."""
        rbac, metadata = f"/apis/rbac.authorization.k8s.io/v1/namespaces/{namespace}", {"metadata": {"name": name}}
        self.namespace(namespace)
        self.call("POST", f"/api/v1/namespaces/{namespace}/serviceaccounts", metadata)
        self.call("POST", f"{rbac}/roles", {**metadata, "rules": rules})
        self.call("POST", f"{rbac}/rolebindings", {**metadata, "roleRef": {"kind": "Role", "name": name},
                                                   "subjects": [{"kind": "ServiceAccount", "name": name, "namespace": namespace}]})
        first = rules[0]
        review = {"spec": {"user": f"system:serviceaccount:{namespace}:{name}", "resourceAttributes": {
            "namespace": namespace, "group": first["apiGroups"][0], "resource": first["resources"][0], "verb": first["verbs"][0]}}}
        wait_until(lambda: self.call("POST", "/apis/authorization.k8s.io/v1/subjectaccessreviews", review)["status"]["allowed"],
                   "rights of the account", 60, 0.05)
        return self.token(namespace, name)

    def flags(self, namespace, token_file=None):
        """For oxbowd, in place of a pod's service account. Without a token file it is the administrator."""
        return [f"--kube-server={self.url}", f"--kube-ca={self.ca_file}",
                f"--kube-token-file={token_file or self.admin_token_file}", f"--kube-namespace={namespace}"]


@contextlib.contextmanager
def apiserver_running(options=()):
    """Skips the test if the programs are missing. Gone afterwards, whatever happened."""
    for tool in ("etcd", "openssl"):
        if not shutil.which(tool):
            skip(f"{tool} is not installed (make deps)")
    if not os.access(f"{PROGRAMS}/kube-apiserver", os.X_OK):
        skip(f"there is no kube-apiserver in {PROGRAMS}: run tests/kubernetes/install (it needs micromamba), "
             "or name its folder in OXBOW_KUBERNETES")
    folder = tempfile.mkdtemp(prefix="oxbow-apiserver.", dir="/dev/shm" if os.access("/dev/shm", os.W_OK) else None)
    server = ApiServer(folder, options)
    try:
        server.start()
        yield server
    except Broken:
        with open(f"{folder}/kube-apiserver.log", errors="replace") as log:
            print("---- kube-apiserver\n" + "".join(log.readlines()[-5:]))
        raise
    finally:
        for process in (server.process, server.etcd):
            if process:
                process.kill()
                process.wait()
        shutil.rmtree(folder)
