"""`kubectl oxbow console`: forward a port to a storage pod's web console, and log in."""
from __future__ import annotations

import argparse
import re
import threading
import webbrowser

from .cluster import Cluster, Failure, background, name_of, say


def run(cluster: Cluster, options: argparse.Namespace) -> None:
    pod = cluster.storage_pod()
    cluster.node = pod["spec"]["nodeName"]
    arguments = next(c.get("args", []) for c in pod["spec"]["containers"] if c["name"] == "daemon")
    port = next((word.rpartition(":")[2] for word in arguments if word.startswith("--api=tcp:")), None)
    if not port:
        raise Failure("the console is switched off. Set the chart's value console.port")
    scheme = "https" if any(word.startswith("--api-cert=") for word in arguments) else "http"
    with background([*cluster.kubectl, "port-forward", "--address=127.0.0.1", "-n", cluster.namespace, name_of(pod),
                     f"{options.port or ''}:{port}"]) as forward:
        assert forward.stdout
        address = re.search(r"127\.0\.0\.1:\d+", forward.stdout.readline())
        if not address:
            raise Failure(f"cannot forward a port to pod {name_of(pod)}")
        link = cluster.oxbow("ui", f"{scheme}://{address[0]}/", f"--role={options.role}")["link"]
        say(f"This link logs in once, within 10 minutes. Ctrl-C closes the console.\n{link}")
        if not options.no_browser:
            threading.Thread(target=webbrowser.open, args=(link,), daemon=True).start()  # some browsers return only when they are closed
        for _ in forward.stdout:  # a line for each connection
            pass
    raise Failure(f"the connection to pod {name_of(pod)} has ended")
