#!/usr/bin/python3
"""tests/released/stored_data_test.py FIXTURE.tar.xz: what a released version stored opens whole.

The fixture is what three daemons left when they were killed: data directories, pools, the metastore, and manifest.json. Journals are
not checkpointed, a merge, a flatten and a filling are half done, and one node is behind. It is unpacked anywhere and found by --scan.
Every volume and snapshot must have its sha256, and names, ids, limits, hosts, reservations, tokens and tags must be as they were: at
once, when the background work has ended, through the node that was behind, and after new writes and another kill. Answers may have
more fields than the manifest.
"""
import hashlib
import http.client
import json
import subprocess
import sys

import nbd

sys.dont_write_bytecode = True
from daemons import MIB, Node, Wrong, harness, holds, home_of, kill, need, scratch, settles, start, until  # noqa: E402

BLOCK, WHOLE_MAX = 4096, 64 * MIB


def sum_of_blocks(blocks):
    """Of a volume that is too large to be read whole: each block that is not zeroes, after its offset."""
    total = hashlib.sha256()
    for offset, data in blocks:
        if data != bytes(BLOCK):
            total.update(offset.to_bytes(8, "little") + data)
    return total.hexdigest()


def sum_of(node, export):
    handle, stored, offset = nbd.NBD(), [], 0
    handle.set_export_name(export)
    handle.add_meta_context("base:allocation")
    handle.connect_unix(f"{node.dir}/nbd.sock")
    size = handle.get_size()
    if size <= WHOLE_MAX:
        total = hashlib.sha256()
        for at in range(0, size, MIB):
            total.update(handle.pread(min(MIB, size - at), at))
        handle.shutdown()
        return total.hexdigest()
    while offset < size:
        extents = []
        handle.block_status(min(size - offset, 0xFFF00000), offset, lambda _, __, entries, ___: extents.extend(entries) or 0)
        for length, flags in zip(extents[::2], extents[1::2]):
            if not flags & nbd.STATE_ZERO:
                stored += range(offset // BLOCK * BLOCK, offset + length, BLOCK)
            offset += length
    total = sum_of_blocks((at, handle.pread(BLOCK, at)) for at in sorted(set(stored)))
    handle.shutdown()
    return total


def server_of(volume):
    return home_of(nodes.values(), volume["facts"]["id"]) if volume["copies"] else nodes[volume["node"]]


def check_data(volume, node, when):
    snapshots = [(f"{volume['export']}@{name}", s) for name, s in volume["snapshots"].items()]
    for export, entry in [(volume["export"], volume)] + snapshots:
        need(until(lambda: sum_of(node, export), f"read of {export} {when}") == entry["sha256"], f"{export} has other bytes {when}")


def check_volume(volume, node):
    name, path = volume["export"], f"/v1/volumes/{volume['facts']['id']}"
    said = node.api("GET", path)
    holds(said, volume["facts"], name)
    if volume["copies"]:
        holds(sorted(c["pool"] for c in said["mirror"]["copies"]), volume["copies"], f"{name}: copies")
    holds(node.api("GET", f"{path}/hosts"), volume["hosts"], f"{name}: hosts")
    holds(node.api("GET", f"{path}/reservation"), volume["reservation"], f"{name}: reservation")
    listed = {s["name"]: s for s in node.api("GET", f"{path}/snapshots")["snapshots"]}
    holds(sorted(listed), sorted(volume["snapshots"]), f"{name}: snapshots")
    holds(listed, {key: s["facts"] for key, s in volume["snapshots"].items()}, f"{name}: snapshots")


def check_cluster():
    node = nodes[manifest["token_node"]]
    for path, key in (("/v1/pool-records", "pools"), ("/v1/nodes", "nodes")):
        holds({x["name"]: x for x in node.api("GET", path)[key]}, {x["name"]: x for x in manifest[key]}, key)
    listed = {v["id"] for n in nodes.values() for v in n.api("GET", "/v1/volumes")["volumes"]}
    holds(sorted(listed), sorted(v["facts"]["id"] for v in volumes), "volumes")
    for name, token in manifest["tokens"].items():
        statuses = []
        for method, path, body in (("GET", "/v1/volumes", None), ("DELETE", "/v1/volumes/none-such", None)):
            link = http.client.HTTPConnection("127.0.0.1", api_port, timeout=10)
            link.request(method, path, body, {"Authorization": f"Bearer {token['token']}"})
            statuses.append(link.getresponse().status)
            link.close()
        holds(statuses, {"read": [200, 403], "operate": [200, 404]}[token["role"]] if name != "revoked" else [401, 401], f"token {name}")


def check_all(when):
    for volume in volumes:
        check_data(volume, server_of(volume), when)
        settles(lambda: check_volume(volume, server_of(volume)), f"right facts {when}")
    settles(check_cluster, f"right records {when}")


def wait_whole():
    for volume in mirrored:
        until(lambda: server_of(volume).is_whole(volume["facts"]["id"], len(volume["copies"])), f"health of {volume['export']}")
    for node in nodes.values():
        until(lambda: not node.api("GET", "/v1/jobs")["jobs"], f"end of the jobs of {node.name}")


if len(sys.argv) != 2:
    sys.exit(__doc__)
try:
    root = scratch()
    subprocess.run(["tar", "-C", root, "--no-same-owner", "-xf", sys.argv[1]], check=True)
    with open(f"{root}/manifest.json") as file:
        manifest = json.load(file)
    volumes, api_port = manifest["volumes"], harness.free_port()
    mirrored = [v for v in volumes if v["copies"]]
    nodes = {n["name"]: Node(root, int(n["name"][1:]), "--zone", n["zone"], "--scan", f"{root}/*.img") for n in manifest["nodes"]}
    nodes[manifest["token_node"]].options += ["--api", f"tcp:127.0.0.1:{api_port}"]
    start(*nodes.values())
    check_all("at the start")

    for name, rate in manifest["job_rate"].items():
        holds(nodes[name].api("GET", "/v1/jobs")["rate_bytes_per_s"], rate, f"{name}: the rate of jobs")
        nodes[name].api("PUT", "/v1/jobs/rate", {"bytes_per_s": 0})
    wait_whole()
    for volume in mirrored:
        scrub = server_of(volume).scrub(volume["facts"]["id"])
        need(scrub["differed_bytes"] == 0, f"the copies of {volume['export']} differ in {scrub['differed_bytes']} bytes")
        for pool in [pool for pool, role in volume["roles_then"].items() if role == "absent"]:
            node = nodes[next(p["node"] for p in manifest["pools"] if p["name"] == pool)]
            until(lambda: node.api("POST", f"/v1/volumes/{volume['facts']['id']}/move", {"node": node.name}), "move")
            check_data(volume, home_of([node], volume["facts"]["id"]), f"through {node.name}, which was behind")

    for volume in volumes:  # it takes new writes: what it was is a snapshot from here on
        node, path = server_of(volume), f"/v1/volumes/{volume['facts']['id']}"
        made = node.api("POST", f"{path}/snapshots", {"name": "opened"})
        volume["snapshots"]["opened"] = {"sha256": volume["sha256"], "facts": {"id": made["id"]}}
        volume["facts"]["snapshot_count"] += 1
        if volume["reservation"].get("type") in (None, 0, "none") and volume["facts"]["size_bytes"] <= WHOLE_MAX:
            image, handle = bytearray(node.read(volume["export"])), node.open(volume["export"])
            image[61440:73728] = b"new." * 3072
            handle.pwrite(b"new." * 3072, 61440)
            handle.shutdown()
            volume["sha256"] = hashlib.sha256(image).hexdigest()
    kill(*nodes.values())
    start(*nodes.values())
    wait_whole()
    check_all("after new writes and a kill")
    for pool in manifest["pools"]:
        problems = nodes[pool["node"]].api("POST", f"/v1/pools/{pool['name']}/check")["problem_count"]
        need(problems == 0, f"the check of {pool['name']} finds {problems} problems")
except (Wrong, nbd.Error, OSError) as why:
    print(f"FAILED {why}")
    sys.exit(1)
print(f"{len(volumes)} volumes and {sum(len(v['snapshots']) - 1 for v in volumes)} snapshots in {len(manifest['pools'])} pools open whole")
