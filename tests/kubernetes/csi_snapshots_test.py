#!/usr/bin/python3
"""oxbow-csi's GroupController and SnapshotMetadata services, asked on a node that serves none of the volumes.

    tests/kubernetes/csi_snapshots_test.py [NAME ...]       only the tests whose names contain NAME

Needs python3-grpcio and python3-protobuf.
"""
import contextlib
import os
import random
import sys

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
import harness  # noqa: E402
from attach import attach_test  # noqa: E402
from harness import GIB, MIB, expect, new_id, wait_until  # noqa: E402
from kubernetes import csi_test  # noqa: E402
from kubernetes.csi_test import DISK, Driver, create  # noqa: E402

BLOCK = 4096
SIZE = 8 * MIB
STREAMS_MAX = 8


@contextlib.contextmanager
def cluster_and_driver():
    with clusters.cluster() as (_, nodes):
        it = Driver(nodes[0].directory, nodes[0], attach_test.Host(nodes[0].directory, nodes[0].socket))
        it.start()
        try:
            yield nodes, it
        finally:
            it.kill()


def group_call(it, verb, /, **fields):
    name = f"{verb}VolumeGroupSnapshot"
    return it.ask(f"GroupController/{name}", f"{name}Request", "Nothing" if verb == "Delete" else f"{name}Response", **fields)


def expect_refusal(wanted, ask, /, *arguments, **fields):
    import grpc
    try:
        ask(*arguments, **fields)
    except grpc.RpcError as why:
        expect(why.code().name == wanted, f"{arguments[1:]} {fields}: {why.code().name}, not {wanted}: {why.details()}")
        return
    raise harness.Broken(f"{arguments[1:]} {fields} was not refused")


# ---- groups ----

def a_group_is_taken_restored_and_deleted_after_its_volumes_and_each_call_may_come_twice():
    with cluster_and_driver() as (nodes, it):
        ids = [clusters.volume_make(node, name=f"v{node.index}", size_bytes=SIZE) for node in nodes[1:]]
        for node in nodes[1:]:
            clusters.wait_known(nodes[0], f"v{node.index}")
            client = node.nbd_client(f"v{node.index}")
            client.pwrite(node.name.encode().ljust(BLOCK), 0)
            client.shutdown()
        request = {"name": "groupsnapshot of ünicode", "source_volume_ids": ids}
        group = group_call(it, "Create", **request).group_snapshot
        whole = {"group_snapshot_id": group.group_snapshot_id, "snapshot_ids": [s.snapshot_id for s in group.snapshots]}
        expect(group.ready_to_use and group.creation_time.seconds and [s.source_volume_id for s in group.snapshots] == ids, f"{group}")
        for s in group.snapshots:
            expect(s.group_snapshot_id == group.group_snapshot_id and s.size_bytes == SIZE and s.ready_to_use, f"{group}")
        expect(group_call(it, "Get", **whole).group_snapshot == group, "Get differs from Create")

        for code, verb, fields in (("ALREADY_EXISTS", "Create", {**request, "source_volume_ids": ids[:1]}),
                                   ("INVALID_ARGUMENT", "Create", {"source_volume_ids": ids}),
                                   ("INVALID_ARGUMENT", "Create", {"name": "x"}),
                                   ("INVALID_ARGUMENT", "Create", {"name": "x", "source_volume_ids": ids * 2}),
                                   ("INVALID_ARGUMENT", "Create", {**request, "parameters": [{"key": "speed", "value": "high"}]}),
                                   ("NOT_FOUND", "Create", {"name": "x", "source_volume_ids": [ids[0], new_id()]}),
                                   ("NOT_FOUND", "Create", {"name": "x", "source_volume_ids": ["v1"]}),
                                   ("NOT_FOUND", "Get", {"group_snapshot_id": new_id()}),
                                   ("INVALID_ARGUMENT", "Get", {**whole, "snapshot_ids": whole["snapshot_ids"][:1] * 2}),
                                   ("INVALID_ARGUMENT", "Delete", {**whole, "snapshot_ids": whole["snapshot_ids"][:1]})):
            expect_refusal(code, group_call, it, verb, **fields)
        theirs = nodes[0].api.call("POST", "/v1/snapshot-groups", {"name": "by-hand", "volumes": ids})
        expect_refusal("INVALID_ARGUMENT", it.controller, "DeleteSnapshot", snapshot_id="{volume_id}@{id}".format(**theirs["snapshots"][0]))
        nodes[0].api.call("DELETE", "/v1/snapshot-groups/by-hand")

        for node, volume_id in zip(nodes[1:], ids, strict=True):
            node.api.close_wait("volume", volume_id)
            it.controller("DeleteVolume", volume_id=volume_id)
        expect(group_call(it, "Create", **request).group_snapshot == group, "a repeat differs")
        restored = create(it, "restored", SIZE, how=DISK, volume_content_source={"snapshot": {"id": whole["snapshot_ids"][1]}})
        for _ in range(2):
            group_call(it, "Delete", **whole)
        wait_until(lambda: [v["name"] for v in nodes[0].api.volumes()] == ["restored"], "the end of the deleted volumes")
        primary = nodes[int(nodes[0].api.volume(restored.volume_id)["mirror"]["home"][1])]
        expect(content(primary, "restored")[:2] == b"n2", "the restored volume")


def a_group_of_other_nodes_volumes_is_backed_up_and_another_expires_one_by_one():
    import grpc
    with cluster_and_driver() as (nodes, it):
        ids = [clusters.volume_make(node, name=f"v{node.index}", size_bytes=SIZE) for node in nodes[1:]]
        nodes[0].oxbow("target", "add", "t", f"file://{nodes[0].directory}/backups", "--no-encrypt")
        for node in nodes[1:]:
            clusters.wait_known(nodes[0], f"v{node.index}")

        def attempt():
            try:
                return group_call(it, "Create", name="monday", source_volume_ids=ids, parameters=[{"key": "target", "value": "t"}])
            except grpc.RpcError as why:
                expect(why.code().name == "ABORTED", f"{why.code().name}: {why.details()}")
                return None
        backups = wait_until(attempt, "the backups").group_snapshot.snapshots
        expect(len(backups) == 2 and all(s.ready_to_use and s.snapshot_id.startswith("backup://t/") for s in backups), f"{backups}")
        expect([b["group_size"] for b in nodes[0].oxbow("backup", "list")["backups"]] == [2, 2], "the backups are no run of a group")
        for s in (*backups, *group_call(it, "Create", name="tuesday", source_volume_ids=ids).group_snapshot.snapshots):
            it.controller("DeleteSnapshot", snapshot_id=s.snapshot_id)
        expect(not it.controller("ListSnapshots").entries and not nodes[0].api.call("GET", "/v1/snapshot-groups")["groups"], "leftovers")


# ---- metadata ----

def stream(it, channel, **fields):
    name = "GetMetadataDelta" if "target_snapshot_id" in fields else "GetMetadataAllocated"
    call = channel.unary_stream(f"/csi.v1.SnapshotMetadata/{name}", request_serializer=lambda m: m.SerializeToString(),
                                response_deserializer=it.types["GetMetadataResponse"].FromString)
    return call(it.types[f"{name}Request"](**fields), timeout=120, wait_for_ready=True)


def ranges(it, size_bytes=None, **fields):
    """(begin, end) pairs, after checking what the specification demands of the stream."""
    import grpc
    with grpc.insecure_channel(f"unix:{it.socket}") as channel:
        messages = list(stream(it, channel, **fields))
    expect(messages and all(m.block_metadata_type == 2 and m.volume_capacity_bytes == size_bytes for m in messages), "type or capacity")
    expect(all(len(m.block_metadata) <= min(fields.get("max_results") or 4096, 4096) for m in messages), "too many in one message")
    found = [(b.byte_offset, b.byte_offset + b.size_bytes) for m in messages for b in m.block_metadata]
    expect(all(begin < end <= size_bytes and end > fields.get("starting_offset", 0) for begin, end in found), "a range is out of bounds")
    expect(all(a[1] <= b[0] for a, b in zip(found, found[1:], strict=False)), "the ranges are not in order")
    return found


def blocks(found):
    return {block for begin, end in found for block in range(begin // BLOCK, -(-end // BLOCK))}


def content(node, export):
    client = node.nbd_client(export)
    data = b"".join(client.pread(MIB, at) for at in range(0, client.get_size(), MIB))
    client.shutdown()
    return data


def patched(base, target, found):
    """What a backup program would restore."""
    image = bytearray(base.ljust(len(target), b"\0"))
    for begin, end in found:
        image[begin:end] = target[begin:end]
    return image


class History:
    """A volume that is written, zeroed and trimmed at random, with its snapshots and the blocks touched before each."""

    def __init__(self, node, name, rng, inherited=frozenset()):
        self.node, self.name, self.rng, self.inherited = node, name, rng, inherited
        self.id, self.snapshots = node.api.volume(name)["id"], []

    def step(self, count=40):
        client, touched = self.node.nbd_client(self.name), set()
        for _ in range(count):
            length = self.rng.choice((512, 1536, BLOCK, 3 * BLOCK, 65536, 200 * 1024))
            offset = self.rng.randrange(0, client.get_size() - length + 1, self.rng.choice((512, BLOCK, 65536)))
            self.rng.choice((lambda n, at: client.pwrite(self.rng.randbytes(n), at),) * 2 + (client.trim, client.zero))(length, offset)
            touched |= blocks([(offset, offset + length)])
        client.shutdown()
        name = f"s{len(self.snapshots)}"
        snapshot_id = f"{self.id}@{self.node.api.snapshot_create(self.name, name)['id']}"
        self.snapshots.append({"id": snapshot_id, "data": content(self.node, f"{self.name}@{name}"), "touched": touched})

    def delete(self, index):
        self.node.api.close_wait("snapshot", f"{self.name}@s{index}")
        self.node.api.snapshot_delete(f"{self.name}@s{index}")
        self.snapshots[index]["id"] = None

    def touched(self, first=0, last=None):
        return set().union(*(s["touched"] for s in self.snapshots[first:last]))

    def check(self, it):
        """Nothing that differs is left out, byte for byte, and nothing is reported that was never touched."""
        for t, target in enumerate(self.snapshots):
            if not target["id"]:
                continue
            size = len(target["data"])
            found = ranges(it, size, snapshot_id=target["id"], max_results=7)
            expect(patched(b"", target["data"], found) == target["data"], f"{self.name}@s{t}: data outside the allocated ranges")
            expect(blocks(found) <= self.touched(0, t + 1) | self.inherited, f"{self.name}@s{t}: untouched blocks are allocated")
            for b, base in enumerate(self.snapshots[:t + 1]):
                if not base["id"]:
                    continue
                found = ranges(it, size, base_snapshot_id=base["id"], target_snapshot_id=target["id"], max_results=5)
                expect(patched(base["data"], target["data"], found) == target["data"], f"{self.name}: s{b} to s{t} lacks a change")
                expect(blocks(found) <= self.touched(b + 1, t + 1), f"{self.name}: untouched blocks are reported from s{b} to s{t}")


def the_ranges_restore_every_snapshot_byte_for_byte_after_trims_growth_merges_and_in_clones():
    with cluster_and_driver() as (nodes, it):
        nodes[1].api.volume_create("local", SIZE, pool=nodes[1].pool)
        clusters.volume_make(nodes[1], "p1,p2", "replicated", SIZE)
        for name in ("local", "replicated"):
            volume = History(nodes[1], name, random.Random(name))
            volume.step()
            volume.step()
            nodes[1].api.volume_grow(name, SIZE + MIB)
            volume.step()
            volume.step(count=0)
            volume.check(it)
            nodes[1].api.clone(f"{name}@s2", f"{name}-clone")
            clone = History(nodes[1], f"{name}-clone", volume.rng, volume.touched())
            clone.step()
            clone.step()
            clone.check(it)
            volume.delete(1)
            nodes[1].api.call("POST", f"/v1/volumes/{name}-clone/flatten")
            nodes[1].api.jobs_wait()
            volume.check(it)
            clone.check(it)

        nodes[1].oxbow("replica", "add", "replicated", "p0")
        clusters.wait_healthy(nodes[1], name="replicated")
        nodes[0].oxbow("volume", "move", "replicated", "--to", "n0")
        volume.check(it)  # from a replica that was rebuilt


def a_stream_resumes_anywhere_and_mistakes_have_the_specified_codes():
    with cluster_and_driver() as (nodes, it):
        histories = []
        for name in ("one", "other"):
            clusters.volume_make(nodes[2], name=name, size_bytes=SIZE)
            histories.append(History(nodes[2], name, random.Random(name)))
            histories[-1].step()
            histories[-1].step()
        old, new = (s["id"] for s in histories[0].snapshots)
        for fields in ({"snapshot_id": new}, {"base_snapshot_id": old, "target_snapshot_id": new}):
            whole = ranges(it, SIZE, **fields)
            for start in (1, whole[3][0], whole[3][0] + 700, whole[3][1] - 1, whole[3][1], whole[-1][1], SIZE - 1, SIZE):
                rest = ranges(it, SIZE, starting_offset=start, max_results=1, **fields)
                expect(blocks(rest) == {b for b in blocks(whole) if b >= start // BLOCK}, f"resumed at {start}")
            for code, more in (("OUT_OF_RANGE", {"starting_offset": -1}), ("OUT_OF_RANGE", {"starting_offset": SIZE + 1}),
                               ("INVALID_ARGUMENT", {"max_results": -1})):
                expect_refusal(code, ranges, it, **fields, **more)
        gone = f"{histories[0].id}@{new_id()}"
        for code, fields in (("INVALID_ARGUMENT", {}), ("NOT_FOUND", {"snapshot_id": gone}), ("NOT_FOUND", {"snapshot_id": "one@s0"}),
                             ("NOT_FOUND", {"snapshot_id": f"{new_id()}@{new_id()}"}),
                             ("INVALID_ARGUMENT", {"target_snapshot_id": new}),
                             ("INVALID_ARGUMENT", {"base_snapshot_id": old, "target_snapshot_id": ""}),
                             ("NOT_FOUND", {"base_snapshot_id": gone, "target_snapshot_id": new}),
                             ("INVALID_ARGUMENT", {"base_snapshot_id": new, "target_snapshot_id": old}),
                             ("INVALID_ARGUMENT", {"base_snapshot_id": histories[1].snapshots[0]["id"], "target_snapshot_id": new})):
            expect_refusal(code, ranges, it, **fields)


def a_large_fragmented_volume_is_streamed_and_stalled_readers_block_no_other_call():
    import grpc
    count, size_bytes = 12000, 64 * 1024 * GIB
    with cluster_and_driver() as (nodes, it):
        nodes[0].api.volume_create("large", size_bytes, pool=nodes[0].pool)
        wanted = [(2 * i * BLOCK, (2 * i + 1) * BLOCK) for i in range(count)] + [(size_bytes - BLOCK, size_bytes)]
        client = nodes[0].nbd_client("large")
        for begin, _ in wanted:
            client.pwrite(b"x" * BLOCK, begin)
        client.shutdown()
        snapshot = nodes[0].api.snapshot_create("large", "s")
        fields = {"snapshot_id": f"{snapshot['volume_id']}@{snapshot['id']}"}
        expect(ranges(it, size_bytes, max_results=2**31 - 1, **fields) == wanted, "the ranges")

        small_window = [("grpc.http2.bdp_probe", 0), ("grpc.http2.lookahead_bytes", 1024)]
        with grpc.insecure_channel(f"unix:{it.socket}", small_window) as channel:
            stalled = [stream(it, channel, max_results=1, **fields) for _ in range(STREAMS_MAX)]
            for one in stalled:
                next(one)
            expect_refusal("RESOURCE_EXHAUSTED", ranges, it, **fields)
            expect(it.ask("Identity/Probe", "Nothing", "ProbeResponse").ready.value, "another call")
            for one in stalled:
                one.cancel()

        def is_served():
            with contextlib.suppress(grpc.RpcError):
                return ranges(it, size_bytes, starting_offset=GIB, **fields) == wanted[-1:]
            return False
        wait_until(is_served, "a stream after the others were cancelled")


TESTS = [
    a_group_is_taken_restored_and_deleted_after_its_volumes_and_each_call_may_come_twice,
    a_group_of_other_nodes_volumes_is_backed_up_and_another_expires_one_by_one,
    the_ranges_restore_every_snapshot_byte_for_byte_after_trims_growth_merges_and_in_clones,
    a_stream_resumes_anywhere_and_mistakes_have_the_specified_codes,
    a_large_fragmented_volume_is_streamed_and_stalled_readers_block_no_other_call,
]

if __name__ == "__main__":
    if reason := csi_test.why_not():
        harness.skip(reason)
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
