#!/usr/bin/python3
"""Clients' requests do not wait for the control reactor.

Nothing is timed. The handlers spin until the test lets them go, so a request that needs a control reactor never ends.
"""
import concurrent.futures
import contextlib
import os
import re
import sys
import time


sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
import harness  # noqa: E402
from frontends import nvme_wire  # noqa: E402
from harness import MIB, expect, wait_until  # noqa: E402

SPIN_S, PATIENCE_S, KEEP_ALIVE_MS = 5, 30, 4000
FLUSH, WRITE, READ, KEEP_ALIVE = 0x00, 0x01, 0x02, 0x18
BLOCK, VOLUME_BYTES, VOLUMES = 4096, 64 * MIB, 100


def spinning_node(directory, index):
    """n0 has one data reactor, and the others more."""
    preload = ["env", f"LD_PRELOAD={harness.BUILD}/tests/libspinning_handler.so", f"SPINNING={directory}/n{index}/spinning"]
    return clusters.open_node(directory, index, options=("--reactors", str(index + 1)), started_by=preload)


def nbd_client(node, name):
    handle = node.nbd_client(name)

    def use(block, data):
        handle.pwrite(data, block * BLOCK)
        handle.flush()
        handle.trim(BLOCK, (block ^ 1) * BLOCK)
        return handle.pread(BLOCK, block * BLOCK)
    return use


def nvme_client(stack, node, name):
    nqn = node.api.call("GET", f"/v1/volumes/{name}")["nqn"]
    host, port = node.address.split(":")
    admin, queue = (stack.enter_context(nvme_wire.Queue((host, int(port)), PATIENCE_S)) for _ in range(2))
    controller = admin.connect(nqn, kato_ms=KEEP_ALIVE_MS).result & 0xFFFF
    expect(admin.enable().status == 0 and queue.connect(nqn, 1, controller).status == 0, "cannot connect")

    def use(block, data):
        where = {"nsid": 1, "cdw": (block * 8, 0, 7)}
        answers = admin.command(KEEP_ALIVE), queue.command(WRITE, write=data, **where), queue.command(FLUSH, nsid=1)
        expect(not any(answer.status for answer in answers), f"{name}: {answers}")
        return queue.command(READ, read=BLOCK, **where).data
    return use


def no_request_waits_while_a_handler_spins_on_every_node():
    with (concurrent.futures.ThreadPoolExecutor(4) as threads, clusters.cluster(spinning_node) as (_, nodes),
          contextlib.ExitStack() as stack):
        names = []
        for node in nodes[:2]:
            for transport in ("nbd", "nvme"):
                local, replicated = f"{transport}-local-{node.name}", f"{transport}-{node.name}"
                node.api.call("POST", "/v1/volumes", {"name": local, "size_bytes": VOLUME_BYTES, "pool": node.pool})
                clusters.volume_make(node, name=replicated, size_bytes=VOLUME_BYTES)
                clusters.wait_healthy(node, name=replicated)
                names += [(node, local), (node, replicated)]
        clients = {name: nbd_client(node, name) if name.startswith("nbd") else nvme_client(stack, node, name) for node, name in names}
        for use in clients.values():  # a host is recorded before its first write
            use(0, bytes(BLOCK))
        calls = [threads.submit(harness.Api(node.socket).call, "POST", "/v1/volumes",
                                {"name": "spin", "size_bytes": MIB, "pool": node.pool})
                 for node in nodes]
        wait_until(lambda: all(os.path.exists(f"{node.directory}/spinning") for node in nodes), "a spinning handler on every node")

        def load():
            rounds, longest_s, end = 0, 0.0, time.monotonic() + SPIN_S
            while time.monotonic() < end:
                for name, use in clients.items():
                    data, began = os.urandom(BLOCK), time.monotonic()
                    expect(use(rounds * 2731 % (VOLUME_BYTES // BLOCK), data) == data, f"{name} read other data")
                    longest_s = max(longest_s, time.monotonic() - began)
                rounds += 1
            return rounds, longest_s

        done, _ = concurrent.futures.wait([threads.submit(load)], SPIN_S + PATIENCE_S)
        expect(done, "a request waits for a control reactor")
        rounds, longest_s = done.pop().result()
        print(f"{rounds} rounds on {len(clients)} volumes; the slowest write, flush and read took {longest_s * 1000:.0f} ms together")
        expect(not any(call.done() for call in calls), "a handler did not spin")
        for node in nodes:
            os.unlink(f"{node.directory}/spinning")
        for call in calls:
            call.result()
        for node in nodes[:2]:
            clusters.wait_healthy(node, name=f"nbd-{node.name}")
            expect(clients[f"nbd-{node.name}"](0, bytes(BLOCK)) == bytes(BLOCK), "the client did not go on")


def claims(node):
    text = node.api.call("GET", "/metrics")["text"]
    return sum(map(float, re.findall(r"^oxbow_reactor_claims_total\S* (\S+)$", text, re.M)))


def lists_health_and_metrics_claim_no_reactor_for_each_volume():
    with clusters.cluster() as (_, nodes):
        node = nodes[0]
        commands = ("volume", "list"), ("status",), ("metrics",)

        def volumes_make(numbers):
            for number in numbers:
                clusters.volume_make(node, name=f"v{number}", size_bytes=MIB)
                node.api.call("POST", "/v1/volumes", {"name": f"local{number}", "size_bytes": MIB, "pool": node.pool})
                for name in f"v{number}", f"local{number}":
                    node.api.snapshot_create(name, "s")

        def cost(command):
            before = claims(node)
            expect(node.oxbow(*command, check=False).returncode == 0, f"{command} failed")
            made = claims(node) - before
            print(f"{' '.join(command)} and a scrape: {made:.0f} claims")
            return made

        # Background work and volumes that have just been created cause claims too, so only the least of several tries says something.
        volumes_make([0])
        fixed = {command: min(cost(command) for _ in range(5)) for command in commands}
        volumes_make(range(1, VOLUMES + 1))
        for command in commands:
            wait_until(lambda command=command: 0 < cost(command) < fixed[command] + VOLUMES * 3 / 4,
                       f"{command} with fewer new claims than new volumes", 60, every_s=1)


if __name__ == "__main__":
    sys.exit(harness.run_tests((no_request_waits_while_a_handler_spins_on_every_node,
                                lists_health_and_metrics_claim_no_reactor_for_each_volume), sys.argv[1:]))
