#!/usr/bin/python3
"""What crosses the network between nodes, and what `oxbow status` says that they leave open.

    tests/cluster/closed_test.py [NAME ...]

Runs in a network namespace of its own, whose packets it captures, so it needs root.
"""
import base64
import contextlib
import os
import pathlib
import re
import subprocess
import sys
import uuid
import zlib

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
import encryption  # noqa: E402
import harness  # noqa: E402
from capture import Capture  # noqa: E402
from clusters import Node, cluster, wait_healthy, wait_known  # noqa: E402
from frontends import nvme_wire  # noqa: E402
from harness import MIB, expect, new_id, wait_until  # noqa: E402

HOST = "nqn.2026-11.test:listed-host"
POOLS = (128 * MIB,) * 3


def node_with(options_of):
    """On 10.0.9.x, which is not loopback to a daemon."""
    def make(directory, index):
        for name, text in (("secret", harness.SECRET), ("master", bytes(range(32)).hex())):
            pathlib.Path(directory, name).touch(0o600)
            pathlib.Path(directory, name).write_text(text + "\n", encoding="ascii")
        host = f"10.0.9.{index + 1}"
        return Node(directory, index, f"{host}:{harness.free_port(host)}",
                    ("--cluster-secret-file", f"{directory}/secret", "--master-key-file", f"{directory}/master", *options_of(index)))
    return make


def as_text(kind, key):
    return f"{kind}:{base64.b64encode(key + zlib.crc32(key).to_bytes(4, 'little')).decode()}:"


def allow(node, volume="db"):
    """Returns the keys."""
    keys = {name: os.urandom(32) for name in ("secret", "controller_secret", "tls_key")}
    node.api.call("PUT", f"/v1/volumes/{volume}/hosts/{HOST}-with-keys",
                  {name: as_text("NVMeTLSkey-1:01" if name == "tls_key" else "DHHC-1:00", key) for name, key in keys.items()})
    return keys


def wait_stored(node, key):
    """As it is, where every release and every later cluster secret can read it."""
    wait_until(lambda: key in pathlib.Path(node.pool_path).read_bytes(), f"the access list in the pool of {node.name}", every_s=0.1)


def admits(node, hostnqn):
    host, port = node.address.split(":")
    with nvme_wire.Queue((host, int(port))) as queue:
        return queue.connect(node.api.volume("db")["nqn"], hostnqn=hostnqn).status == 0


def security_lines(node):
    return [line for line in node.cli("status", "--check").stdout.splitlines() if line.startswith("security: ")]


def exposures(node):
    return {one["name"]: one["exposures"] for one in node.oxbow("status")["health"]["nodes"]}


def without_cluster_tls_only_the_data_of_plain_volumes_crosses_in_clear():
    with cluster(node_with(lambda _: ("--cluster-tls", "off")), POOLS) as (directory, (first, second, third)):
        wait_until(lambda: clusters.all_are_alive((first, second, third)), "the heartbeats")
        capture = Capture()
        first.api.call("POST", "/v1/volumes", {"name": "db", "size_bytes": MIB, "copies": "p0,p1"})
        wait_known(second)
        wait_known(third)
        secrets = allow(second)
        wait_stored(second, secrets["secret"])

        token = third.api.call("POST", "/v1/volumes/db/lease", {"claim": new_id()})["token"]
        secrets |= {"a lease token": token.encode(), "a lease token's bytes": uuid.UUID(token).bytes}
        stored = b"".join(file.read_bytes() for file in pathlib.Path(directory).glob("metastore.db*"))
        for index, key in enumerate(set(re.findall(rb'"ask_key": ?"([0-9a-f-]{36})"', stored))):
            secrets |= {f"a node's key {index}": key, f"the bytes of a node's key {index}": uuid.UUID(key.decode()).bytes}
        expect("a node's key 2" in secrets, "the nodes' keys were not found in the metastore")
        plain = os.urandom(32)
        client = third.nbd_client(f"db:lease:{token}")
        client.pwrite(plain * 128, 0)
        client.shutdown()

        secrets["an image for an encrypted volume"] = os.urandom(32)
        image, back = pathlib.Path(directory, "image"), pathlib.Path(directory, "back")
        image.write_bytes(secrets["an image for an encrypted volume"] * (MIB // 32))
        third.oxbow("volume", "import", str(image), "vault", "--encrypt", "--pools", "p0,p1")
        wait_known(second, "vault")
        other = third if clusters.serves(second, "vault") else second
        other.oxbow("volume", "export", "vault", str(back))
        expect(back.read_bytes() == image.read_bytes() == encryption.read(other, "vault"), "the image came back changed")

        first.oxbow("replica", "add", "db", "p2")
        wait_stored(third, secrets["secret"])
        wait_healthy(first)
        third.api.snapshot_create("db", "s")
        third.api.clone("db@s", "clone")
        first.kill()
        wait_until(lambda: clusters.serves(second, "db") or clusters.serves(third, "db"), "a fail-over", 60, every_s=0.05)
        secrets |= {f"the next {name}": key for name, key in allow(third).items()}
        for node in (second, third):
            wait_stored(node, secrets["the next secret"])

        packets = capture.end()
        expect(plain * 2 in packets, "the data of a plain volume is not in clear: it pays for TLS, or the capture is blind")
        seen = [name for name, key in secrets.items() if key in packets or base64.b64encode(key[:30]) in packets]
        expect(not seen, f"in clear between the nodes: {seen}")


def status_names_what_each_node_leaves_open_and_does_not_fail():
    options = (("--cluster-tls", "off", "--nvme-insecure", "--nbd", "tcp:127.0.0.1:10809", "--nbd-insecure", "--api", "tcp:0.0.0.0:7443",
                "--api-insecure"), ("--nvme-insecure", "--api", "tcp:127.0.0.1:7444"), ())
    with cluster(node_with(options.__getitem__), POOLS, alive=True) as (_, nodes):
        wanted = {"n0": ["replication-in-clear", "any-nvme-host", "nbd-without-tls", "api-without-tls"], "n1": ["any-nvme-host"], "n2": []}
        for node in nodes[1:]:
            wait_until(lambda node=node: exposures(node) == wanted, f"{wanted} on {node.name}", every_s=0.1)
        lines = security_lines(nodes[2])
        expect(lines == ["security: replication is not encrypted on n0; remove --cluster-tls off",
                         "security: volumes without an access list admit any host on n0, n1; remove --nvme-insecure",
                         "security: NBD is served without TLS on n0; use --tls-cert, --tls-key and --tls-ca",
                         "security: the API is served without TLS on n0; use --api-cert and --api-key"], f"{lines}")


def a_single_node_is_closed_on_every_address_or_says_that_it_is_not():
    for address, options, wanted in (("127.0.0.1", (), []), ("10.0.9.1", (), []), ("127.0.0.1", ("--nvme-insecure",), ["any-nvme-host"]),
                                     ("10.0.9.1", ("--nvme-insecure",), ["no-cluster-secret", "any-nvme-host"])):
        with harness.scratch_dir() as directory, harness.running(Node(directory, 0, f"{address}:4420", options, metastore=None)) as node:
            node.pool_make(POOLS[0])
            node.api.volume_create("db", MIB)
            found = wait_until(lambda: exposures(node), "the node's record")
            expect(admits(node, HOST) == bool(wanted), f"an unlisted host at {address} with {options}")
            expect(found == {"n0": wanted} and len(security_lines(node)) == len(wanted), f"{address}: {found}")


@contextlib.contextmanager
def as_nobody():
    """A socket belongs to the user who made it."""
    os.seteuid(65534)
    try:
        yield
    finally:
        os.seteuid(0)


def another_user_gets_neither_an_attached_volume_nor_its_replica():
    for listener, address in (("127.0.0.1", "127.0.0.1"), ("[::1]", "::1"), ("[::]", "127.0.0.1")):
        with harness.scratch_dir() as directory, harness.running_daemon(
                directory, "--nvme", f"tcp:{listener}:4420", "--init-pool", f"{directory}/pool,{POOLS[0]}") as daemon:
            daemon.api.volume_create("db", MIB)
            volume, node_id = daemon.api.volume("db"), daemon.api.call("GET", "/v1/host/paths")["node_id"]
            daemon.api.call("PUT", f"/v1/volumes/db/hosts/nqn.2026-11.dev.oxbow:attach:{node_id}:00000000:{HOST}")
            for subsystem in (volume["nqn"], f"nqn.2026-11.dev.oxbow:copy:{volume['pool_id']}:00000000-0000-0000-0000-000000000000"):
                with as_nobody():
                    queue = nvme_wire.Queue((address, 4420))
                with queue:
                    expect(queue.connect(subsystem, hostnqn=HOST).status != 0, f"nobody has {subsystem} at {listener}")
                with nvme_wire.Queue((address, 4420)) as queue:
                    expect(queue.connect(subsystem, hostnqn=HOST).status == 0, f"root is refused {subsystem} at {listener}")


def a_relay_is_for_root_and_ends_the_association_that_its_host_has_given_up():
    with cluster(node_with(lambda _: ()), POOLS, alive=True) as (_, (first, _, third)):
        first.api.call("POST", "/v1/volumes", {"name": "db", "size_bytes": MIB, "copies": "p0,p1"})
        wait_healthy(first)
        wait_known(third)
        nqn, said = first.api.volume("db")["nqn"], third.api.call("GET", "/v1/host/paths")
        third.api.call("PUT", f"/v1/volumes/db/hosts/nqn.2026-11.dev.oxbow:attach:{said['node_id']}:00000000:{HOST}",
                       {"tls_key": as_text("NVMeTLSkey-1:01", os.urandom(32))})
        host, port = next(route["relay"] for route in said["routes"] if route["address"] == first.address).split(":")
        relay = (host, int(port))
        with contextlib.suppress(ConnectionError, nvme_wire.Closed):
            with as_nobody():
                nvme_wire.Queue(relay)
            raise harness.Broken("another user was relayed")
        host, port = first.address.split(":")
        with as_nobody():
            queue = nvme_wire.Queue((host, int(port)), source="10.0.9.99")
        with queue:
            expect(queue.connect(nqn, hostnqn=HOST).status != 0, "the name alone admits another machine")

        def associations():
            return [(one["is_tls"], one["controller"]) for one in first.api.call("GET", "/v1/nvme?volume=db")["associations"]]
        with nvme_wire.Queue(relay) as old, nvme_wire.Queue(relay) as new:
            expect(old.connect(nqn, hostnqn=HOST).status == 0, "root is not relayed")
            (before,) = associations()
            expect(new.connect(nqn, hostnqn=HOST).status == 0, "the host cannot connect again")
            (after,) = associations()
            expect(before != after and after[0], f"{before}, then {after}")


def a_cluster_of_0_5_0_without_tls_has_it_after_one_round_of_restarts():
    old_bin = os.environ.get("OXBOW_0_5_0_BIN")
    if not old_bin:
        return "no $OXBOW_0_5_0_BIN"

    def make(directory, index):
        node = node_with(lambda _: ("--nvme-listed-hosts", "--fail-over", "600"))(directory, index)
        node.program = f"{old_bin}/oxbowd"
        return node

    def writes_in_clear(node):
        capture, text = Capture(), os.urandom(32)
        with node.connected("db") as client:
            client.pwrite(text * 128, 0)
        return text * 2 in capture.end()

    with cluster(make, POOLS, alive=True) as (_, nodes):
        nodes[0].api.call("POST", "/v1/volumes", {"name": "db", "size_bytes": MIB, "copies": "p0,p1,p2"})
        wait_healthy(nodes[0])
        for node in (nodes[1], nodes[0], nodes[2]):
            wait_known(nodes[2])
            expect(writes_in_clear(nodes[2]), "0.5.0 encrypts, or the capture is blind")
            node.kill()
            node.program = harness.OXBOWD
            node.start()
            wait_healthy(nodes[0])
        wait_until(lambda: not security_lines(nodes[0]), "TLS to be required everywhere", every_s=0.1)
        expect(not any(writes_in_clear(node) for node in nodes), "the upgraded cluster sends data in clear")
    return None


def without_a_secret_another_machine_is_at_most_an_operator():
    def make(directory, index):
        host = f"10.0.9.{index + 1}"  # connections come from 10.0.9.1, so only n0 takes its callers for its own machine
        return Node(directory, index, f"{host}:{harness.free_port(host)}", ("--nvme-insecure",))

    with cluster(make, POOLS, alive=True) as (_, nodes):
        near, far, _ = nodes
        far.oxbow("pool", "grow", "n0/p0", "--size", "192M")
        said = near.oxbow("pool", "grow", "n1/p1", "--size", "192M", check=False).stderr
        expect("has no cluster secret" in said and os.path.getsize(far.pool_path) == POOLS[1], said)
        expect(near.oxbow("job", "throttle", "1M")["left_out"] == [], "an operator's call")
        near.oxbow("token", "create", "ci", "--role", "admin")
        expect("ci" in [token["name"] for token in far.oxbow("token", "list")["tokens"]], "the token in the metastore")
        expect("node n1 did not confirm" in str(near.oxbow("token", "revoke", "ci")), "tokens were pushed in clear")


TESTS = [
    without_cluster_tls_only_the_data_of_plain_volumes_crosses_in_clear,
    status_names_what_each_node_leaves_open_and_does_not_fail,
    a_single_node_is_closed_on_every_address_or_says_that_it_is_not,
    another_user_gets_neither_an_attached_volume_nor_its_replica,
    a_relay_is_for_root_and_ends_the_association_that_its_host_has_given_up,
    a_cluster_of_0_5_0_without_tls_has_it_after_one_round_of_restarts,
    without_a_secret_another_machine_is_at_most_an_operator,
]

if __name__ == "__main__":
    if os.geteuid() != 0:
        harness.skip("a network namespace needs root")
    if not os.environ.get("OXBOW_HAS_OWN_NETWORK"):
        os.execvpe("unshare", ["unshare", "--net", sys.executable, *sys.argv], {**os.environ, "OXBOW_HAS_OWN_NETWORK": "1"})
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    subprocess.run(["ip", "address", "add", "10.0.9.1/24", "dev", "lo"], check=True)
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
