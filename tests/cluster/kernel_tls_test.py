#!/usr/bin/python3
"""--kernel-tls in a guest: the primary's kernel encrypts, and the other nodes decrypt with the library."""
import base64
import os
import pathlib
import sys
import zlib

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
import guest  # noqa: E402
from harness import MIB, expect, wait_until  # noqa: E402


def counter(name):
    return int(dict(line.split() for line in pathlib.Path("/proc/net/tls_stat").read_text().splitlines())[name])


def replicate(options, check):
    """Writes through a node with these options, calls check(node), and reads the data from another node's replica."""
    key = os.urandom(32)

    def node(directory, index):
        secret = pathlib.Path(directory, f"secret{index}")
        secret.touch(0o600)
        secret.write_text(f"DHHC-1:00:{base64.b64encode(key + zlib.crc32(key).to_bytes(4, 'little')).decode()}:\n")
        common = ("--cluster-secret-file", str(secret), "--cluster-tls", "required", "--fail-over", "600", "--copy-timeout", "30")
        return clusters.Node(directory, index, options=common + (options if index == 0 else ()))

    with clusters.cluster(node, (128 * MIB,) * 3, alive=True) as (_, nodes):
        clusters.volume_make(nodes[0])
        clusters.wait_healthy(nodes[0])
        data, client, at = os.urandom(3 * MIB), nodes[0].nbd_client("db"), 0
        for size in (4096, 16384, 45056, MIB - 65536, 2 * MIB):
            client.pwrite(data[at:at + size], at)
            at += size
        client.flush()
        client.shutdown()
        expect("nvme.host_lost" not in pathlib.Path(nodes[0].log).read_text(), f"a connection broke: {nodes[0].log_tail()}")
        check(nodes[0])
        nodes[0].api.call("POST", "/v1/volumes/db/move", {"node": "n1"})
        wait_until(lambda: clusters.serves(nodes[1]), "new primary")
        nodes[0].kill()
        expect(nodes[1].nbd_client("db").pread(len(data), 0) == data, "the replica has other data")


def through_the_kernel(backend):
    def check(_):
        print(f"NOTE TlsCurrTxSw {counter('TlsCurrTxSw')}, TlsRxSw {counter('TlsRxSw')}")
        expect(counter("TlsCurrTxSw") >= 4 and counter("TlsRxSw") == 0, "the kernel does not send on two connections to each replica")

    pathlib.Path("/proc/sys/net/ipv4/tcp_wmem").write_text("4096 16384 131072")  # so that large sends are cut short
    replicate(("--kernel-tls", "--io-backend", backend), check)


def the_kernel_encrypts_under_io_uring():
    through_the_kernel("io_uring")


def the_kernel_encrypts_under_epoll():
    through_the_kernel("epoll")


def the_kernel_is_not_used_by_default():
    before = counter("TlsTxSw")
    replicate((), lambda _: expect(counter("TlsTxSw") == before, "the kernel was given a key"))


def a_kernel_without_tls_leaves_it_to_the_library_and_is_named_once():
    def check(node):
        warnings = pathlib.Path(node.log).read_text().count("daemon.no_kernel_tls")
        expect(warnings == (0 if os.path.exists("/proc/net/tls_stat") else 1), f"{warnings} warnings")

    replicate(("--kernel-tls",), check)


TESTS = (the_kernel_encrypts_under_io_uring, the_kernel_encrypts_under_epoll, the_kernel_is_not_used_by_default)

if __name__ == "__main__":
    in_guest = guest.booted(__file__, TESTS, "oxktls", 300, "OXBOW_SCRATCH=/tmp")
    guest.main([a_kernel_without_tls_leaves_it_to_the_library_and_is_named_once, *in_guest], (), lambda name: globals()[name]())
