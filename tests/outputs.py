"""Sees a condition of a real cluster begin and end in all outputs: its health, 'status --check', the metric, a web hook and a ping.

    outputs = Outputs(node)
    ...
    outputs.condition_begins("PoolFileDeleted")
    ...
    outputs.condition_ends("PoolFileDeleted")

tests/doubles/watched.h does the same in the simulator. tests/check_conditions.py looks for these calls.
"""

import contextlib
import http.server
import json
import os
import threading
import time

from harness import Gone, Refused, expect, wait_until

os.environ["no_proxy"] = "*"
DELAY_S = 1  # of both channels, and so the ping's period


class Receiver(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        if self.path == "/ping":
            self.server.ping_s = time.monotonic()
        else:
            self.server.events += json.loads(body)["events"]
        self.send_response(200)
        self.end_headers()

    def do_GET(self):
        self.do_POST()

    def log_message(self, *_):
        pass


class Outputs:
    """Its server runs until the test program ends. `node` is the one that is asked."""

    def __init__(self, node, host="127.0.0.1"):
        self.node, self.begun = node, {}
        self.server = http.server.ThreadingHTTPServer((host, 0), Receiver)
        self.server.events, self.server.ping_s = [], time.monotonic()
        threading.Thread(target=self.server.serve_forever, daemon=True).start()
        for kind in ("webhook", "ping"):
            url = f"http://{host}:{self.server.server_port}/{kind}"
            node.api.call("PUT", f"/v1/channels/{kind}", {"url": url, "kind": kind, "delay_s": DELAY_S})

    def find(self, row):
        return next((c for c in self.node.api.call("GET", "/v1/health/cluster")["conditions"] if c["name"] == row), None)

    def has_metric(self, row):
        return f'\noxbow_cluster_condition{{condition="{row}",' in self.node.api.call("GET", "/metrics")["text"]

    def hook_knows(self, cause):
        return [e["state"] for e in self.server.events if e["cause"] == cause][-1:] in (["problem"], ["worse"])

    def wait(self, check, what):
        def attempt():
            with contextlib.suppress(Gone, Refused):  # its daemon may be starting
                return check()
            return None

        return wait_until(attempt, what, 90, 0.1)

    def condition_begins(self, row):
        """Of a row that needs a person."""
        condition = self.begun[row] = self.wait(lambda: self.find(row), f"{row} in the health")
        self.wait(lambda: self.has_metric(row), f"{row} in the metrics")
        said = self.node.cli("status", "--check", status=1).stdout
        expect(condition["advice"][1:] in said, f"the status lacks the advice of {condition}: {said}")
        self.wait(lambda: self.hook_knows(condition["cause"]), f"a message about {row}")
        self.wait(lambda: time.monotonic() > self.server.ping_s + 1.8 * DELAY_S, f"an end of the pings because of {row}")
        return condition

    def condition_ends(self, row):
        """Nothing else may need a person then."""
        self.wait(lambda: not self.find(row) and not self.has_metric(row), f"the end of {row}")
        self.wait(lambda: not self.hook_knows(self.begun[row]["cause"]), f"a message about the end of {row}")
        self.wait(lambda: time.monotonic() < self.server.ping_s + DELAY_S, f"a ping after {row}")
