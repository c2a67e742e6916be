"""Who else uses the export, folder or disk of a PersistentVolume, as far as Kubernetes' objects tell."""
from __future__ import annotations

import posixpath

from .cluster import VOLUMES, Cluster, Object, name_of
from .hold import has_ended

HOST = "host"
Place = tuple[str, str]  # a server, a driver or HOST, and a path there that ends in a slash


def places_of(source: Object) -> list[Place]:
    """Of a PersistentVolume's spec, or of a pod's volume."""
    found = [(HOST, source[kind]["path"]) for kind in ("hostPath", "local") if kind in source]
    if nfs := source.get("nfs"):
        found.append((nfs["server"], nfs["path"]))
    if iscsi := source.get("iscsi"):
        found.append((iscsi["iqn"], str(iscsi["lun"])))
    if csi := source.get("csi"):
        given = {key.lower(): value for key, value in csi.get("volumeAttributes", {}).items()}
        if "volumeHandle" in csi:
            found.append((f"{csi['driver']} {csi['volumeHandle']}", ""))
        if "server" in given and "share" in given:  # the drivers for NFS and SMB
            found.append((given["server"], f"{given['share']}/{given.get('subdir', '')}"))
        if given.get("source", "").startswith("//"):
            found.append(("smb", f"{given['source']}/{given.get('subdir', '')}"))
    return [(where.lower(), posixpath.normpath("/" + path.lstrip("/")).rstrip("/") + "/") for where, path in found]


def hosts_of(volume: Object) -> set[str]:
    """Empty if it is not tied to any."""
    terms = volume["spec"].get("nodeAffinity", {}).get("required", {}).get("nodeSelectorTerms", [])
    return {value for term in terms for rule in term.get("matchExpressions", []) + term.get("matchFields", [])
            if rule["operator"] == "In" for value in rule["values"]}


def is_within(inner: list[Place], outer: list[Place], may_share_host: bool) -> bool:
    return any(where == there and (where != HOST or may_share_host) and path.startswith(root)
               for where, path in inner for there, root in outer)


def sharers(cluster: Cluster, nodes: dict[str, str]) -> dict[str, list[str]]:
    """`nodes` has the PersistentVolumes to look at, each with a node where it is used, or an empty name."""
    volumes = [(volume, places_of(volume["spec"]), hosts_of(volume)) for volume in cluster.items(VOLUMES)]
    pods = [(pod, places) for pod in cluster.items("pods")
            if not has_ended(pod) and (places := [place for source in pod["spec"].get("volumes", []) for place in places_of(source)])]
    found: dict[str, list[str]] = {name: [] for name in nodes}
    for own, places, hosts in volumes:
        if (name := name_of(own)) not in nodes:
            continue
        for other, other_places, other_hosts in volumes:
            is_near = not hosts or not other_hosts or bool(hosts & other_hosts)
            if other is not own and (is_within(other_places, places, is_near) or is_within(places, other_places, is_near)):
                claim = other["spec"].get("claimRef")
                user = f" (claim {claim['namespace']}/{claim['name']})" if claim else ""
                found[name].append(f"PersistentVolume {name_of(other)}{user}")
        # Not those that mount a folder above it, as many agents do with the host's root.
        found[name] += [f"pod {pod['metadata']['namespace']}/{name_of(pod)}" for pod, mounted in pods
                        if is_within(mounted, places, nodes[name] in ("", pod["spec"].get("nodeName")))]
    return found
