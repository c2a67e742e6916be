#!/usr/bin/python3
"""The certificates of the API and of NBD are replaced under a running daemon.

    tests/daemon/certificates_test.py [NAME ...]
"""
import http.client
import os
import re
import shutil
import socket
import ssl
import struct
import subprocess
import sys

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from harness import expect, free_port, run_tests, running_daemon, scratch_dir, wait_until  # noqa: E402
from outputs import Outputs  # noqa: E402

NBD_OPTION, NBD_OPT_LIST, NBD_OPT_STARTTLS, NBD_REP_ACK = b"IHAVEOPT", 3, 5, 1


def identity(directory, name, days):
    """NAME.crt and NAME.key: its own CA, good for the server and for a client."""
    path = os.path.join(directory, name)
    subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-days", str(days), "-nodes",
                    "-subj", f"/CN={name}/OU=oxbow-read", "-addext", "subjectAltName=IP:127.0.0.1",
                    "-keyout", path + ".key", "-out", path + ".crt"], check=True, capture_output=True)
    return path


def context(trusted, own):
    tls = ssl.create_default_context(cafile=trusted + ".crt")
    tls.load_cert_chain(own + ".crt", own + ".key")
    return tls


class ApiClient:
    def __init__(self, port, tls):
        self.connection = http.client.HTTPSConnection("127.0.0.1", port, context=tls, timeout=30)

    def is_served(self):
        self.connection.request("GET", "/v1/stats")
        response = self.connection.getresponse()
        response.read()
        return response.status == 200


class NbdClient:
    def __init__(self, port, tls):
        self.socket = socket.create_connection(("127.0.0.1", port), 30)
        self.socket.recv(18, socket.MSG_WAITALL)
        self.socket.sendall(struct.pack(">I", 3) + NBD_OPTION + struct.pack(">II", NBD_OPT_STARTTLS, 0))
        self.socket.recv(20, socket.MSG_WAITALL)
        self.socket = tls.wrap_socket(self.socket, server_hostname="127.0.0.1")

    def is_served(self):
        self.socket.sendall(NBD_OPTION + struct.pack(">II", NBD_OPT_LIST, 0))
        return self.socket.recv(20)[12:16] == struct.pack(">I", NBD_REP_ACK)


def replace_under(use, client_class, options):
    """`options` are the daemon's for the address, the certificate, the key and the CA."""
    with scratch_dir() as directory:
        old, new = identity(directory, "old", 3), identity(directory, "new", 300)
        served, port = os.path.join(directory, "served"), free_port()
        for end in (".crt", ".key"):
            shutil.copy(old + end, served + end)
        values = (f"tcp:127.0.0.1:{port}", served + ".crt", served + ".key", served + ".crt")

        def works(trusted, own):
            try:
                return client_class(port, context(trusted, own)).is_served()
            except (OSError, http.client.HTTPException):
                return False

        with running_daemon(directory, *(word for pair in zip(options, values, strict=True) for word in pair)) as daemon:
            def run(*words):
                return daemon.cli(*words, status=None)

            def metric(name):
                found = re.search(rf'\noxbow_certificate_{name}{{use="{use}"}} (\S+)', run("metrics").stdout)
                return found and float(found[1])

            def expiry_of(path):
                text = subprocess.check_output(["openssl", "x509", "-noout", "-enddate", "-in", path + ".crt"], text=True)
                return ssl.cert_time_to_seconds(text.strip().split("=")[1])

            wait_until(lambda: metric("expiry_time_seconds") == expiry_of(old), "the expiry in the metrics", 30, 0.1)
            outputs = Outputs(daemon)
            outputs.condition_begins("CertificateExpires")
            status = run("status", "--check")
            expect(status.returncode == 1 and f"the {use} certificate expires on" in status.stdout, status.stdout)
            early = client_class(port, context(old, old))
            expect(early.is_served() and not works(new, new), "the first certificate is not the one in use")

            shutil.copy(new + ".crt", served + ".crt")  # without its key
            wait_until(lambda: metric("reload_failed"), "word of the unusable files", 30, 0.1)
            expect(works(old, old) and metric("expiry_time_seconds") == expiry_of(old), "unusable files displaced the old certificate")
            expect("are unusable" in run("status").stdout, "the status does not say so")

            shutil.copy(new + ".key", served + ".key")
            wait_until(lambda: metric("expiry_time_seconds") == expiry_of(new), "the new expiry in the metrics", 30, 0.1)
            expect(works(new, new), "the new certificate is not in use")
            expect(not works(new, old), "a client of the old CA is still admitted")
            expect(early.is_served(), "a connection from before was ended")
            expect(run("status", "--check").returncode == 0, "the status still complains")
            outputs.condition_ends("CertificateExpires")
            if use == "api":  # once is enough
                shutil.copy(old + ".crt", served + ".crt")
                outputs.condition_begins("CertificateNotReloaded")
                shutil.copy(new + ".crt", served + ".crt")
                outputs.condition_ends("CertificateNotReloaded")


def the_certificate_of_the_api_is_replaced():
    replace_under("api", ApiClient, ("--api", "--api-cert", "--api-key", "--api-ca"))


def the_certificate_of_nbd_is_replaced():
    replace_under("nbd", NbdClient, ("--nbd", "--tls-cert", "--tls-key", "--tls-ca"))


if __name__ == "__main__":
    sys.exit(run_tests([the_certificate_of_the_api_is_replaced, the_certificate_of_nbd_is_replaced], sys.argv[1:]))
