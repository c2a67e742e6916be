"""A small client of the Kubernetes API. It keeps its connection, so polling costs far less than running kubectl."""
import http.client
import json
import ssl
import threading
import urllib.parse

CORE, STORAGE = "/api/v1", "/apis/storage.k8s.io/v1"
NAMESPACED = {
    **dict.fromkeys(("pods", "persistentvolumeclaims", "events", "serviceaccounts"), CORE),
    **dict.fromkeys(("daemonsets", "deployments", "statefulsets"), "/apis/apps/v1"),
    "csistoragecapacities": STORAGE,
    "leases": "/apis/coordination.k8s.io/v1",
    "poddisruptionbudgets": "/apis/policy/v1",
}
CLUSTER_WIDE = {
    **dict.fromkeys(("nodes", "persistentvolumes"), CORE),
    **dict.fromkeys(("storageclasses", "csinodes", "volumeattachments", "volumeattributesclasses"), STORAGE),
}


class Refused(Exception):
    def __init__(self, status, text):
        super().__init__(f"{status} {text}")
        self.status = status


def path_of(plural, name=None, namespace="default"):
    """With namespace None: in all namespaces."""
    prefix = CLUSTER_WIDE.get(plural) or NAMESPACED[plural] + (f"/namespaces/{namespace}" if namespace else "")
    return f"{prefix}/{plural}" + (f"/{name}" if name else "")


class Api(threading.local):
    """`token` is a function, because a pod's token is replaced while it runs."""

    def __init__(self, host, port, ca_file, token):
        self.host, self.port, self.ca_file, self.token, self.connection = host, port, ca_file, token, None

    def call(self, method, path, body=None):
        headers = {"Authorization": f"Bearer {self.token()}",
                   "Content-Type": "application/merge-patch+json" if method == "PATCH" else "application/json"}
        was_open = self.connection is not None
        if not was_open:
            context = ssl.create_default_context(cafile=self.ca_file)
            self.connection = http.client.HTTPSConnection(self.host, self.port, timeout=60, context=context)
        try:
            self.connection.request(method, path, None if body is None else json.dumps(body), headers)
            response = self.connection.getresponse()
            text = response.read().decode()
        except (OSError, http.client.HTTPException) as why:
            self.connection.close()
            self.connection = None
            if was_open:  # the server closes idle connections
                return self.call(method, path, body)
            raise OSError(f"{method} {path}: {why!r}") from why
        answer = json.loads(text) if text.startswith("{") else {"message": text}
        if response.status >= 400:
            raise Refused(response.status, f"{method} {path}: {answer.get('message')}")
        return answer

    def get(self, plural, name, namespace="default"):
        return self.call("GET", path_of(plural, name, namespace))

    def find(self, plural, name, namespace="default"):
        """None if there is no such object."""
        return next(iter(self.items(plural, namespace, fieldSelector=f"metadata.name={name}")), None)

    def items(self, plural, namespace="default", **query):
        return self.call("GET", f"{path_of(plural, None, namespace)}?{urllib.parse.urlencode(query)}")["items"]

    def create(self, plural, name, namespace="default", metadata=(), **content):
        return self.call("POST", path_of(plural, None, namespace), {"metadata": {"name": name, **dict(metadata)}, **content})

    def patch(self, plural, name, namespace="default", **content):
        return self.call("PATCH", path_of(plural, name, namespace), content)

    def delete(self, plural, name, namespace="default"):
        return self.call("DELETE", path_of(plural, name, namespace))
