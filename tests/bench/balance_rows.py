"""The spread of used space after a fourth node joins, with the default settings and no command but `pool create`."""
import os
import random
import sys

import nbd

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
import harness  # noqa: E402
from harness import MIB  # noqa: E402

HEADER = ["", "before", "after", "goal"]
POOL_BYTES, VOLUMES, LIMIT_S = 512 * MIB, 12, 600


def spread_points(nodes: list[clusters.Node]) -> float:
    """As the pools themselves count, not as the metastore has it."""
    spaces = [node.api.call("GET", f"/v1/pools/{node.pool}")["space"] for node in nodes]
    used = [100 - 100 * space["free_bytes"] / space["total_bytes"] for space in spaces]
    return float(max(used) - min(used))


def is_at_rest(node: clusters.Node) -> bool:
    plan = node.api.call("GET", "/v1/cluster/rebalance")
    return not plan["waits_for"] and (plan["spread_percent"] < plan["threshold_percent"] or not plan["moves"])


def rows() -> list[list[str]]:
    sizes = random.Random(1)
    with clusters.cluster(pool_bytes=(POOL_BYTES,) * 3) as (directory, nodes):
        for index in range(VOLUMES):
            node, name, client = nodes[index % 3], f"v{index}", nbd.NBD()
            node.api.call("POST", "/v1/volumes", {"name": name, "size_bytes": 64 * MIB, "replicas": 3})
            client.connect_uri(node.uri(name))
            for at in range(sizes.randrange(12, 48)):
                client.pwrite(b"\1" * MIB, at * MIB)
            client.shutdown()
        with harness.running(clusters.Node(directory, 3)) as new:
            new.pool_make(POOL_BYTES)
            before = spread_points([*nodes, new])
            harness.wait_until(lambda: spread_points([*nodes, new]) < before - 1, "the first move", LIMIT_S, every_s=1)
            harness.wait_until(lambda: is_at_rest(new), "the end of rebalancing", LIMIT_S, every_s=1)
            return [[f"spread of used space after a fourth node joins, {VOLUMES} volumes",
                     f"{before:.0f} points", f"{spread_points([*nodes, new]):.1f} points", "10 points"]]
