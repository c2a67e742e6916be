#!/usr/bin/python3
"""What images and lists cost on the way between nodes, and the wait for a full clone. It counts, and does not time.

    tests/cluster/long_work_test.py [NAME ...]
"""
import json
import os
import pathlib
import random
import subprocess
import sys

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
import harness  # noqa: E402
from harness import MIB, expect, wait_until  # noqa: E402

IMAGE_MIB = 48
VOLUMES = 24
POOLS = (256 * MIB,) * clusters.NODES


def image_make(directory, mib):
    """Its pieces end in blanks and begin with what could be taken for the end of a line."""
    path, chance = pathlib.Path(directory, "in.raw"), random.Random(mib)
    path.write_bytes(b"".join(b"\n\0" + chance.randbytes(MIB - 6) + b"    " for _ in range(mib)))
    return path


def import_through(asked, primary, image, name):
    """The import begins on the primary, so the other node passes each piece on."""
    volume_id = harness.new_id()
    primary.api.call("POST", "/v1/imports", {"name": name, "id": volume_id, "size_bytes": image.stat().st_size, "copies": primary.pool})
    asked.oxbow("volume", "import", str(image), name, "--id", volume_id, "--pools", primary.pool)
    expect(clusters.mirror_of(asked, name)["home"] == primary.name, "the import has moved its volume")


def pieces_of_an_image_cross_the_network_as_they_are_on_few_connections():
    with clusters.cluster(pool_bytes=POOLS, relayed=True, alive=True) as (directory, (primary, _, asked)):
        image, out = image_make(directory, IMAGE_MIB), pathlib.Path(directory, "out.raw")
        for what, copy in (("import", lambda: import_through(asked, primary, image, "db")),
                           ("export", lambda: asked.oxbow("volume", "export", "db", str(out)))):
            streams = primary.relay.streams
            before, before_bytes = len(streams), sum(map(len, streams))
            copy()
            times = (sum(map(len, streams)) - before_bytes) / (IMAGE_MIB * MIB)
            associations = (len(streams) - before) // 4  # two connections, in two directions
            expect(1 <= times <= 1.05, f"the {what} sent {times:.2f} times the image")
            expect(associations < IMAGE_MIB / 2, f"the {what} made {associations} associations for {IMAGE_MIB} pieces")
        expect(out.read_bytes() == image.read_bytes(), "the image has changed")

        # A kept association is of no use after a restart, and the caller does not notice.
        primary.api.snapshot_create("db", "s")
        target = "/v1/snapshots/db@s/data?offset_bytes=0&length_bytes=4096"
        for restarts in (True, False):
            connection = harness.UnixConnection(asked.socket, 60)
            connection.request("GET", target)
            expect(connection.getresponse().read() == image.read_bytes()[:4096], "another node's piece is wrong")
            connection.close()
            if restarts:
                primary.restart()
                wait_until(lambda: clusters.serves(primary), "the primary's service")


def selected(volume, fields):
    found = {}
    for field in fields:
        outer, _, inner = field.partition(".")
        if inner and isinstance(volume.get(outer), dict):
            found.setdefault(outer, {})[inner] = volume[outer][inner]
        elif outer in volume:
            found[outer] = volume[outer]
    return found


def a_list_fetches_only_what_it_shows():
    with clusters.cluster(pool_bytes=POOLS, relayed=True, alive=True, tcp_api=True) as (directory, nodes):
        asked = nodes[0]
        for number in range(VOLUMES):
            clusters.volume_make(nodes[number % 3], name=f"v{number}", size_bytes=MIB)
        nodes[1].api.volume_create("solo", MIB, pool="p1")
        nodes[1].api.snapshot_create("solo", "s")
        nodes[2].qemu_io("v2", "write 0 64k")
        client = nodes[2].nbd_client("v2")

        def agrees(query, fields):
            whole = asked.api.call("GET", f"/v1/volumes?{query}")["volumes"]
            part = asked.api.call("GET", f"/v1/volumes?{query}&fields={','.join(fields)}")["volumes"]
            return len(whole) >= VOLUMES and part == [selected(volume, fields) for volume in whole]
        members = [name for name in asked.api.volume("v0") if name != "mirror"]
        for query in ("all=true", "home=true", "all=false", "limit=100"):
            for fields in (members[::2], members[1::2], ["name", "mirror.home", "status.in_sync", "status.replicas", "newer"]):
                wait_until(lambda query=query, fields=fields: agrees(query, fields), f"the whole list's {fields} with {query}")

        relay, token = clusters.Relay(f"127.0.0.1:{asked.port}"), pathlib.Path(directory, "token")
        token.touch(0o600)
        token.write_text(asked.token("lists"), encoding="ascii")
        lists = {"-q volume list": "v23\n", "volume list": "1 client", "snapshot list": "p1/solo", "replica list": "v23"}
        for words, shown in lists.items():
            before = sum(map(len, relay.streams))
            done = subprocess.run([harness.OXBOW, "-s", f"http://{relay.address}", "--token-file", token, *words.split()],
                                  capture_output=True, text=True, timeout=60, check=False)
            expect(done.returncode == 0 and shown in done.stdout, f"{words}: {done.stdout}{done.stderr}")
            each = (sum(map(len, relay.streams)) - before) // VOLUMES
            expect(each <= (900 if words == "replica list" else 600), f"{words} fetched {each} bytes a volume")
        reports = [json.dumps(nodes[1].api.call("GET", f"/v1/health/report?volumes=full{more}")["volumes"])
                   for more in ("", "&fields=name")]
        expect(len(reports[1]) < len(reports[0]) / 5, f"a node's report has {len(reports[1])} of {len(reports[0])} bytes")
        expect(any(b"volumes=full&fields=" in stream for stream in nodes[1].relay.streams), "the other nodes were asked for everything")
        client.shutdown()


def the_wait_for_a_full_clone_ends_with_its_last_replica():
    with clusters.cluster(pool_bytes=POOLS, alive=True) as (_, nodes):
        primary, slow = nodes[0], nodes[2]
        clusters.volume_make(primary)
        primary.qemu_io("db", "write -P 7 0 8M")
        primary.api.snapshot_create("db", "s")
        slow.api.call("PUT", "/v1/jobs/rate", {"bytes_per_s": 65536})
        with subprocess.Popen([harness.OXBOW, "-s", primary.socket, "volume", "clone", "db@s", "copy", "--full", "--wait"],
                              stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL) as command:
            try:
                wait_until(lambda: any(job["done_bytes"] >= 2 * 65536 for job in slow.api.jobs()) and not primary.api.jobs(),
                           "the end of the primary's copy, and some of the slow one")
                expect(command.poll() is None, "the command has ended before the slow replica")
                for node in nodes:
                    volume = node.api.call("GET", "/v1/volumes/copy?all=true")
                    expect(volume["is_clone"] and volume["is_flattening"], f"{node.name} says that the copy has ended")
                slow.api.call("PUT", "/v1/jobs/rate", {"bytes_per_s": 0})
                expect(command.wait(60) == 0, "the command has failed")
            finally:
                command.kill()
        expect(not any(node.api.jobs() for node in nodes), "a job is left")

        slow.kill()
        wait_until(lambda: clusters.role_of(primary, "p2") == "absent", "the replica's removal from the set")
        said = primary.text("volume", "clone", "db@s", "second", "--full", "--wait")
        expect("n2/p2 is offline, and may share data" in said, said)


TESTS = [
    pieces_of_an_image_cross_the_network_as_they_are_on_few_connections,
    a_list_fetches_only_what_it_shows,
    the_wait_for_a_full_clone_ends_with_its_last_replica,
]

if __name__ == "__main__":
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
