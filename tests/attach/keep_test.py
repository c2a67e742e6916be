#!/usr/bin/python3
"""`oxbow attach VOLUME --on NODE`: a host has the disks it is to have, whatever is killed, and no others. By nbdfuse and loop devices.

    tests/attach/keep_test.py [NAME ...]       only the tests whose names contain NAME

Needs root, FUSE and loop devices; without them it says so and is skipped.
"""
import contextlib
import os
import random
import subprocess
import sys
import time

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
import harness  # noqa: E402
from attach.attach_test import Host, call, host_and_daemon, mounted, why_not  # noqa: E402
from harness import expect, wait_until  # noqa: E402

NODE = "alpha"


class Keeper:
    """`oxbow attachment keep` on that host."""

    def __init__(self, host):
        self.host, self.log = host, open(host.state + ".log", "a+", encoding="utf-8")
        self.start()

    def start(self):
        self.process = subprocess.Popen(self.host.command("attachment", "keep"), stdin=subprocess.DEVNULL, stdout=self.log, stderr=self.log)

    def kill(self):
        self.process.kill()
        self.process.wait()

    def said(self):
        self.log.seek(0)
        return self.log.read()


@contextlib.contextmanager
def kept(*volumes):
    with host_and_daemon(*volumes, options=("--node", NODE)) as (host, daemon):
        keeper = Keeper(host)
        try:
            yield host, daemon, keeper
        except harness.Broken as why:
            raise harness.Broken(f"{why}\nthe keeper said:\n{keeper.said()}") from why
        finally:
            for one in attachments(daemon):
                daemon.api.call("DELETE", f"/v1/attachments/{one['volume_id']}/{NODE}")
            wait_until(lambda: not any("cluster" in one["owners"] for one in host.listed()), "end of what was wanted")
            keeper.kill()


def attachments(daemon):
    return daemon.api.call("GET", "/v1/attachments")["attachments"]


def attachment(daemon, volume="disk"):
    found = [one for one in attachments(daemon) if one["volume"].endswith(volume)]
    return found[0] if found else None


def reason(daemon, volume="disk"):
    one = attachment(daemon, volume)
    return one["conditions"][0]["reason"] if one and one["conditions"] else ""


def attached_on(daemon, volume="disk"):
    """Its link."""
    return daemon.oxbow("attach", volume, "--on", NODE)["link"]


def a_host_has_the_disks_that_are_wanted_for_it_until_they_are_not():
    with kept("disk", "mine") as (host, daemon, _):
        link = attached_on(daemon)
        expect(attached_on(daemon) == link == host.links + "/disk", f"{link}")
        call("mkfs.ext4", "-q", link)
        host.attach("mine")
        wait_until(lambda: (attachment(daemon, "mine") or {}).get("is_attached"), "word of what was attached by hand")
        expect(not attachment(daemon, "mine")["is_wanted"], "nobody wants it to be kept")
        refused = daemon.oxbow("volume", "delete", "disk", "--yes", check=False)
        expect(f"oxbow detach disk --on {NODE}" in refused.stderr, f"{refused}")
        daemon.oxbow("detach", "disk", "--on", NODE)
        expect([one["volume"] for one in host.listed()] == ["default/mine"], f"{host.listed()}")
        daemon.oxbow("volume", "delete", "disk", "--yes")
        host.detach("mine")


def a_disk_stays_for_another_owner_with_a_similar_name():
    with kept("disk") as (host, daemon, _):
        host.attach("disk", "--owner", "my-cluster")
        attached_on(daemon)
        wait_until(lambda: len(attachment(daemon)["owners"].split(", ")) == 2, "the second owner")
        daemon.oxbow("detach", "disk", "--on", NODE, "--yes")
        expect([one["owners"] for one in host.listed()] == [["my-cluster"]], f"{host.listed()}")
        host.oxbow("detach", "disk", "--owner", "my-cluster")


def what_was_wanted_before_anybody_attaches_is_said_so_and_done_later():
    with host_and_daemon("disk", options=("--node", NODE)) as (host, daemon):
        daemon.api.call("PUT", f"/v1/attachments/disk/{NODE}")
        wait_until(lambda: reason(daemon) == "NobodyAttaches", "word that nobody does it")
        screen = daemon.cli("status", status=None).stdout
        expect(f"attachment of default/disk on {NODE}: the attachment service is not running" in screen, screen)
        keeper = Keeper(host)
        wait_until(lambda: attachment(daemon)["is_attached"] and not attachment(daemon)["conditions"], "the disk")
        daemon.oxbow("detach", "disk", "--on", NODE)
        keeper.kill()


def a_new_daemon_gives_a_revision_to_wait_on():
    """With 0 the service would ask again at once, for ever."""
    with host_and_daemon(options=("--node", NODE)) as (_, daemon):
        expect(daemon.api.call("GET", "/v1/host/attachments")["revision"] > 0, "the revision is 0")


def a_disk_that_is_in_use_stays_when_it_is_not_wanted_any_more():
    with kept("disk") as (host, daemon, _):
        link = attached_on(daemon)
        call("mkfs.ext4", "-q", link)
        with mounted(link, daemon.directory) as mountpoint:
            daemon.api.call("DELETE", f"/v1/attachments/disk/{NODE}")
            wait_until(lambda: reason(daemon) == "NotDetached", "word that it is in use")
            expect(mountpoint in attachment(daemon)["conditions"][0]["message"], f"{attachment(daemon)}")
            expect(os.path.realpath(link).startswith("/dev/loop"), "it was taken away")
        wait_until(lambda: not host.listed(), "its end once it is unmounted")


def a_disk_is_there_again_after_its_daemon_or_its_server_was_killed():
    with kept("disk") as (host, daemon, _):
        link = attached_on(daemon)
        call("mkfs.ext4", "-q", link)
        with mounted(link, daemon.directory):
            daemon.restart()
            wait_until(lambda: reason(daemon) == "NotAttached", "word that it has failed")
            expect("no longer works" in attachment(daemon)["conditions"][0]["message"], f"{attachment(daemon)}")
        wait_until(lambda: attachment(daemon)["is_attached"], "the disk after a kill of the daemon")
        call("fsck.ext4", "-f", "-n", link)
        call("pkill", "-KILL", "-f", f"^nbdfuse.*{host.state}")
        wait_until(lambda: not os.path.exists(link) or subprocess.run(["fsck.ext4", "-n", link], check=False, capture_output=True).returncode,
                   "failure of the disk")
        wait_until(lambda: subprocess.run(["fsck.ext4", "-n", link], check=False, capture_output=True).returncode == 0,
                   "the disk after a kill of its server")


def a_daemon_that_is_away_takes_nothing_and_is_told_again():
    with kept("disk") as (host, daemon, keeper):
        link = attached_on(daemon)
        daemon.kill()
        wait_until(lambda: "nothing is changed" in keeper.said(), "word that the daemon is away")
        expect(len(host.listed()) == 1 and os.path.exists(link), "it was taken away")
        daemon.start()
        wait_until(lambda: (attachment(daemon) or {}).get("is_attached"), "the disk, told again")


def a_keeper_killed_at_any_moment_is_followed_by_one_that_goes_on():
    seed = int(os.environ.get("OXBOW_SEED", random.randrange(10**6)))
    rng, wanted = random.Random(seed), {}
    print(f"NOTE OXBOW_SEED={seed}")
    with kept("disk", "other", "third") as (host, daemon, keeper):
        for _ in range(20):
            volume = rng.choice(("disk", "other", "third"))
            wanted[volume] = not wanted.get(volume)
            daemon.api.call("PUT" if wanted[volume] else "DELETE", f"/v1/attachments/{volume}/{NODE}")
            time.sleep(rng.random() * 0.4)  # the moment of the kill
            keeper.kill()
            keeper.start()
        expected = {f"default/{volume}" for volume, is_wanted in wanted.items() if is_wanted}
        wait_until(lambda: {(one["volume"], one["state"]) for one in host.listed()} == {(name, "attached") for name in expected},
                   f"the disks that are wanted, {expected} (OXBOW_SEED={seed})")


def any_node_is_told_what_a_host_is_to_have_and_what_it_has():
    """n0 is the primary, and n1 forwards to it."""
    with clusters.cluster() as (directory, nodes), contextlib.ExitStack() as stack:
        hosts = [Host(os.path.join(directory, f"host{i}"), node.socket) for i, node in enumerate(nodes)]
        for host in hosts:
            os.makedirs(os.path.dirname(host.state))
            stack.callback(Keeper(host).kill)
        nodes[0].oxbow("volume", "create", "disk", "--size", "64M", "--replicas", "2")
        wait_until(nodes[2].api.volumes, "the volume in the eyes of another node")
        nodes[2].cli("volume", "set", "disk", "--writers", "many")
        link = nodes[2].oxbow("attach", "disk", "--on", "n0")["link"]
        expect(link == hosts[0].links + "/disk" and len(hosts[0].listed()) == 1, f"{link}")
        nodes[2].api.call("PUT", "/v1/attachments/disk/n1")
        wait_until(lambda: [one["is_attached"] for one in attachments(nodes[2])] == [True, True], "the disk on both hosts", 60)
        nodes[2].oxbow("detach", "disk", "--on", "n0")
        nodes[1].kill()
        wait_until(lambda: condition_on(nodes[0], "n1")["reason"] == "NodeAway", "word that nobody knows", 60)
        nodes[1].start()
        nodes[0].api.volume_rename("disk", "old")
        nodes[0].oxbow("volume", "create", "disk", "--size", "64M", "--replicas", "2")
        nodes[0].api.call("DELETE", "/v1/attachments/disk/n1")
        expect(any(one["is_wanted"] for one in attachments(nodes[0])), "the volume that once had the name was detached")
        nodes[0].api.call("DELETE", "/v1/attachments/old/n1")
        wait_until(lambda: not hosts[1].listed(), "its end")


def condition_on(daemon, node):
    """A node hears of what another has put on record a tenth of a second later."""
    conditions = [condition for one in attachments(daemon) if one["node"] == node for condition in one["conditions"]]
    return conditions[0] if conditions else {"reason": "", "message": "", "hint": ""}


TESTS = [
    a_host_has_the_disks_that_are_wanted_for_it_until_they_are_not,
    a_disk_stays_for_another_owner_with_a_similar_name,
    what_was_wanted_before_anybody_attaches_is_said_so_and_done_later,
    a_new_daemon_gives_a_revision_to_wait_on,
    a_disk_that_is_in_use_stays_when_it_is_not_wanted_any_more,
    a_disk_is_there_again_after_its_daemon_or_its_server_was_killed,
    a_daemon_that_is_away_takes_nothing_and_is_told_again,
    a_keeper_killed_at_any_moment_is_followed_by_one_that_goes_on,
    any_node_is_told_what_a_host_is_to_have_and_what_it_has,
]


if __name__ == "__main__":
    if REASON := why_not():
        harness.skip(REASON)
    from attach import filesystem_test
    filesystem_test.keep_mounts_to_ourselves()
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
