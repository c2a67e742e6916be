#!/usr/bin/python3
"""A volume is named by its Kubernetes claim, NAMESPACE/NAME, wherever it can be named at all.

    tests/cluster/claim_test.py [NAME ...]
"""
import os
import subprocess
import sys

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
import harness  # noqa: E402
from harness import MIB, expect  # noqa: E402

LONGEST = "n" * 63 + "/" + "c" * 253
HOST = "nqn.2014-08.org.nvmexpress:uuid:11111111-2222-3333-4444-555555555555"


def id_of(node, ref):
    done = node.oxbow("volume", "show", ref, check=False)
    return None if done.returncode else node.oxbow("volume", "show", ref)["id"]


def claim_set(nodes, volume_id, claim):
    nodes[0].api.call("PUT", f"/v1/volumes/{volume_id}/claim", {"claim": claim})
    harness.wait_until(lambda: all(any(v["id"] == volume_id and v["claim"] == claim for v in n.api.volumes()) for n in nodes),
                       "the claim on every node")


def every_verb_takes_a_claim_on_a_node_that_is_not_the_primary():
    with clusters.quick_cluster() as (_, nodes):
        volume_id = clusters.placed_volume_make(nodes[0], 3)
        clusters.wait_members(nodes[0], ["p0", "p1", "p2"])
        expect("CLAIM" not in nodes[0].cli("volume", "list").stdout, "a column of claims without any")
        claim_set(nodes, volume_id, "shop/data")
        node = next(n for n in nodes if n.name != clusters.home_of(nodes[0]))
        for words in ("volume list", "replica list", "volume show db"):
            expect("shop/data" in node.cli(*words.split()).stdout, f"{words} does not show the claim")

        node.api.call("PUT", f"/v1/attachments/shop%2Fdata/{node.name}")
        expect(len(node.api.call("GET", "/v1/attachments?volume=shop%2Fdata")["attachments"]) == 1, "the request is not found by the claim")
        for words in (f"detach V --on {node.name}", "volume show V", "volume why V", "volume grow V --size 64M",
                      "volume limit V --iops 500", "volume extents V", "volume clients V", f"volume allow V {HOST} --name-only",
                      f"volume disallow V {HOST} --yes", "volume scrub V", "nvme list V", "lease show V", "lease revoke V --yes",
                      "volume unreserve V --yes",
                      "snapshot create V one", "snapshot list V", "snapshot show V@one", "snapshot usage V@one",
                      "snapshot rename V@one two", "volume revert V@two --yes", "volume clone V@two twin", "volume delete twin --yes",
                      "snapshot delete V@two", "replica list V", f"replica remove V {node.pool} --yes", f"replica add V {node.pool} --wait",
                      "volume set V --replicas 3", f"volume move V --to {node.name}", "volume rename V other"):
            node.oxbow(*words.replace("V", "shop/data").split())
        expect(id_of(node, "shop/data") == volume_id, "renaming lost the claim")
        node.oxbow("volume", "delete", "shop/data", "--yes")
        expect("NAMESPACE/CLAIM" in node.oxbow("volume", "show", "shop/data", check=False).stderr, "the error does not mention claims")


def a_claim_names_one_volume_and_never_hides_a_local_one():
    with clusters.quick_cluster() as (_, nodes):
        old, new = clusters.placed_volume_make(nodes[0], 1, "old"), clusters.placed_volume_make(nodes[0], 1, "new")
        claim_set(nodes, old, "p1/data")
        claim_set(nodes, new, "p1/data")
        expect(nodes[0].api.volume(old)["claim"] is None and id_of(nodes[2], "p1/data") == new, "the claim still names its former volume")
        expect([nodes[0].api.volume(v)["former_claim"] for v in (old, new)] == ["p1/data", None], "the former claim")
        expect("FORMER CLAIM" in nodes[0].cli("volume", "list").stdout and "p1/data" in nodes[0].cli("volume", "show", "old").stdout,
               "the former claim is not shown")
        local = nodes[1].api.call("POST", "/v1/volumes", {"name": "data", "pool": "p1", "size_bytes": MIB})["id"]
        expect(id_of(nodes[1], "p1/data") == local, "the claim hides a local volume")
        harness.wait_until(lambda: id_of(nodes[2], "p1/data") == local, "the local volume, from another node")


def the_longest_claim_and_the_labels_that_fit_survive_the_loss_of_the_metastore():
    with clusters.quick_cluster() as (directory, nodes):
        volume_id = clusters.placed_volume_make(nodes[0], 3)
        claim_set(nodes, volume_id, LONGEST)
        nodes[0].api.snapshot_create(volume_id, "later")
        many = {f"{i:02}" + "k" * 125: "v" * 63 for i in range(30)} | {"schedule/last-of-many": ""}
        few_id = clusters.placed_volume_make(nodes[0], 3, "few", labels={"tier": "gold", "old": ""})
        nodes[1].api.call("PATCH", f"/v1/volumes/{volume_id}/labels", {"labels": many})
        nodes[0].api.call("PATCH", "/v1/volumes/few/labels", {"labels": {"old": None, "schedule/last-of-few": ""}})

        def is_kept(node):
            return all(subprocess.run(["grep", "-qF", text, node.pool_path], check=False).returncode == 0
                       for text in (LONGEST, "last-of-many", "last-of-few"))
        harness.wait_until(lambda: all(is_kept(node) for node in nodes), "the claim and the labels in every replica", every_s=0.2)
        for node in nodes:
            node.kill()
        for name in os.listdir(directory):
            if name.startswith("metastore.db"):
                os.remove(os.path.join(directory, name))
        for node in nodes:
            node.process = node.spawn()

        def is_rebuilt():
            nodes[0].oxbow("cluster", "rebuild-meta", "--yes", check=False)
            return id_of(nodes[0], LONGEST) == volume_id and id_of(nodes[0], "few") == few_id
        harness.wait_until(is_rebuilt, "the volume by its claim", every_s=0.2)
        few, kept = nodes[0].api.volume(few_id)["labels"], nodes[0].api.volume(volume_id)["labels"]
        expect(few == {"tier": "gold", "schedule/last-of-few": ""}, f"{few}")
        expect("schedule/last-of-many" in kept and len(kept) > 4 and kept.items() < many.items(), f"{kept}")
        lost = nodes[0].api.events("volume.labels_lost")
        expect(len(lost) == 1 and volume_id in str(lost), f"the events about lost labels: {lost}")


TESTS = [every_verb_takes_a_claim_on_a_node_that_is_not_the_primary, a_claim_names_one_volume_and_never_hides_a_local_one,
         the_longest_claim_and_the_labels_that_fit_survive_the_loss_of_the_metastore]

if __name__ == "__main__":
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
