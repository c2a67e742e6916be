"""Machines with a cable between each two of them and one to etcd, so that any link can break alone.

The first machine has the caller's own network, as a client of its kernel needs. So the caller must be in a guest,
or have called namespaces.isolate().
"""
import contextlib
import itertools

import guest
from etcd import etcd_running

ETCD = 9  # in place of a node's index


def address(place):
    return f"10.92.0.{place + 1}"


def namespace(place):
    return f"mesh{place}" if place else None


def ip(place, words):
    guest.ip(*(["-n", namespace(place)] if place else []), *words.split())


@contextlib.contextmanager
def wired(count):
    """For so many nodes. Yields their etcd."""
    places = [*range(count), ETCD]
    with contextlib.ExitStack() as stack:
        for place in places:
            if place:
                stack.enter_context(guest.empty_netns(namespace(place)))
            ip(place, "link set lo up")
            ip(place, f"address replace {address(place)}/32 dev lo")
        for one, other in itertools.combinations(places, 2):
            ip(one, f"link add to{other} type veth peer name to{one} netns {namespace(other)}")
            stack.callback(ip, one, f"link delete to{other}")
            for here, there in ((one, other), (other, one)):
                ip(here, f"link set to{there} up")
                ip(here, f"route add {address(there)} dev to{there} src {address(here)}")
        yield stack.enter_context(etcd_running(1, ("ip", "netns", "exec", namespace(ETCD)), host=address(ETCD)))


def placed(index, etcd):
    """The keywords that put a clusters.Node here."""
    return {"address": f"{address(index)}:4420", "metastore": None, "namespace": namespace(index), "options": etcd.daemon_options}


@contextlib.contextmanager
def broken(*ways):
    """Of what the first place of each pair sends to the second, nothing arrives, and nobody is told."""
    with contextlib.ExitStack() as stack:
        for sender, receiver in ways:
            ip(sender, f"neighbour replace {address(receiver)} lladdr 02:00:00:00:00:01 dev to{receiver} nud permanent")
            stack.callback(ip, sender, f"neighbour delete {address(receiver)} dev to{receiver}")
        yield


def both_ways(one, other):
    return (one, other), (other, one)
