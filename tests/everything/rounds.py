"""A round of the stability run: an order under two faults, and then the checks that everything is whole."""
import contextlib
import datetime
import os
import pathlib
import random
import shutil
import threading
import time

import guest
import harness
import namespaces
from backup import s3_server
from everything import faults, orders
from everything.growth import Monitor
from everything.world import World
from everything.writer import PASS_STEPS
from harness import Broken, expect

EVIDENT_AFTER_S = 15
DURATIONS_S = (0.3, 2, 5, 12, 25)
SCHEDULED_WITHIN_S = 150  # the schedules run every minute
TOOLS = ("etcd", "etcdctl", "prometheus", "nft", "unshare", "losetup", "mkfs.ext4")


def isolate():
    if not os.environ.get(namespaces.INSIDE):
        guest.needed(TOOLS)
        s3_server.install()  # inside, there is no network
    namespaces.isolate()


def created_s(backup, key="created"):
    return datetime.datetime.fromisoformat(backup[key]).timestamp()


def is_scheduled(backup):
    return backup["name"].startswith("save-")


class Run:
    def __init__(self, world, seed):
        self.world, self.seed, self.number = world, seed, 0
        self.monitor = Monitor(world)
        self.long_lived = world.servers[0] if seed % 2 == 0 else None

    def hold(self, seconds):
        end = time.monotonic() + seconds
        while (left_s := end - time.monotonic()) > 0:
            self.world.watch()
            time.sleep(min(left_s, 1))  # how long a fault lasts is the test

    def candour_check(self, fault, hosts):
        """A daemon that is down or frozen gives no verdict."""
        for host in hosts:
            if self.world.status_passes(host):
                raise Broken(f"status --check passes on {host.name} in spite of: {fault.text}\n{self.world.attempt(['status'], host)[1]}")

    def disturb(self, rng, drawn, victims):
        """Returns what the faults were."""
        world, begun = self.world, []
        with contextlib.ExitStack() as stack:
            for fault in drawn:
                self.hold(rng.uniform(0, 2))
                world.note(f"---- {fault.__name__} begins")
                begun.append((stack.enter_context(fault(world, victims)), time.monotonic()))
                world.calm_since = None
                world.note(f"---- {begun[-1][0].text}")
                stack.callback(lambda fault=begun[-1][0]: world.note(f"---- end of: {fault.text}"))
                stack.callback(self.hold, rng.choice((0, 0, 1, 4)))
            self.hold(rng.choice(DURATIONS_S))
            for fault, since in begun:
                if fault.is_evident and time.monotonic() > since + EVIDENT_AFTER_S:
                    self.candour_check(fault, rng.sample(victims.running, min(2, len(victims.running))))
        world.calm_since = time.monotonic()
        return [fault.text for fault, _ in begun]

    def play(self, order=None, drawn=None):
        """The round's choices follow from the seed and its number. Returns a line about it."""
        world, self.number = self.world, self.number + 1
        rng, servers = random.Random(f"{self.seed}/{self.number}"), list(world.servers)
        order = order or rng.choice(orders.ON_VOLUMES + orders.ON_A_SERVER)
        drawn = drawn or faults.draw(rng)
        arguments, title = [world, random.Random(rng.random())], order.__name__.replace("_", " ")
        if order in orders.ON_A_SERVER:
            server = rng.choice([server for server in servers if server is not self.long_lived])
            servers.remove(server)
            arguments.append(server)
            title += f" ({server.name})"
            if faults.rot in drawn:  # with one replica away on purpose and another by a fault, the rotten one may be the last
                world.excuses |= {("*", "read", "EIO"), ("*", "write", "EIO")}
        world.note(f"==== round {self.number}: {title}")
        if order is orders.replace_a_lost_node:
            orders.server_lose(*arguments)
        delay_s = rng.choice((0, 1, 3))

        def carry_out():
            try:
                self.hold(delay_s)
                order(*arguments)
            except Exception as why:
                world.failure = world.failure or why

        operator = threading.Thread(target=carry_out, daemon=True)
        operator.start()
        texts = self.disturb(rng, drawn, faults.Victims(rng, servers, world.guest, self.long_lived))
        while operator.is_alive():
            self.hold(0.2)
        world.watch()
        self.settle()
        healthy_s = time.monotonic() - world.calm_since
        self.verify(rng)
        world.logs_check(has_rot=faults.rot in drawn)
        self.monitor.sample()
        line = f"round {self.number}: {title}; {' and '.join(texts)}: longest step {world.longest_s:.1f} s, whole after {healthy_s:.0f} s"
        world.longest_s = 0.0
        return line

    def scrub(self, volume):
        """Returns the result of one that began after this call."""
        world = self.world

        def ended(after=None):
            scrub = world.get("volume", "show", volume.name)["scrub"]
            return not scrub["is_running"] and (not after or scrub["last_finished"] != after["last_finished"]) and scrub
        earlier = world.wait(ended, f"end of the scrub of {volume.name}")
        world.oxbow("volume", "scrub", volume.name)
        return world.wait(lambda: ended(earlier), f"scrub of {volume.name}")

    def settle(self):
        world = self.world

        def is_whole():
            listed = {volume["name"]: volume for volume in world.get("volume", "list")["volumes"]}
            expect(listed.keys() >= {volume.name for volume in world.volumes}, f"a volume has vanished: there are {sorted(listed)}")
            return all(volume["health"] == "healthy" and volume["status"]["in_sync"] == 3 for volume in listed.values())
        if world.rotten:
            world.wait(lambda: all(volume["status"]["in_sync"] >= 3 for volume in world.get("volume", "list")["volumes"]),
                       "in-sync replicas")
            for volume in world.volumes:
                scrub = self.scrub(volume)
                expect(scrub["last_result"] in ("clean", "repaired"), f"rot on one disk has damaged {volume.name}: {scrub}")
            world.oxbow("pool", "clear-errors", f"{world.rotten.name}-1", on=world.rotten)
            world.rotten = None
        world.wait(is_whole, "three in-sync replicas of every volume")
        for host in (*world.servers, world.guest, world.far):
            world.wait(lambda host=host: world.status_passes(host), f"passing status on {host.name}")
        world.watch()
        goals = [(volume, volume.latest["done"] + 1) for volume in world.volumes]
        world.wait(lambda: all(volume.latest["done"] > goal for volume, goal in goals), "progress of every writer")
        world.excuses.clear()
        world.earlier_knbd_error = world.knbd_error_latest()
        world.stopped.clear()
        world.lost_power.clear()

    def verify(self, rng):
        """The status says that all is well, and no error has an excuse any more."""
        world, volume = self.world, rng.choice(self.world.volumes)
        goals = [(each, each.latest["done"] + PASS_STEPS) for each in world.volumes]
        scrub = self.scrub(volume)
        expect(scrub["last_result"] == "clean", f"the replicas of {volume.name} were not equal: {scrub}")
        server = rng.choice(world.servers)
        world.oxbow("pool", "check", f"{server.name}-1", on=server)

        def backups():
            listed = world.get("backup", "list", volume.id)["backups"]
            damaged = [backup["reference"] for backup in listed if backup["state"] == "damaged"]
            expect(not damaged, f"damaged backups: {damaged}")
            complete = sorted((backup for backup in listed if backup["state"] == "complete"), key=created_s)
            recent = [backup for backup in complete if created_s(backup) > time.time() - SCHEDULED_WITHIN_S]
            return any(map(is_scheduled, recent)) and complete
        complete = world.wait(backups, f"scheduled backup of {volume.name}")
        scheduled = list(filter(is_scheduled, complete))
        by_hand = [backup for backup in complete if backup not in scheduled]
        chosen = rng.choice(scheduled[-2:] + by_hand[-1:])  # retention spares those for minutes
        self.restore_check(volume, chosen["name"])
        self.point_check(volume)
        for backup in by_hand[:-1]:
            world.oxbow("backup", "delete", f"{volume.id}@{backup['name']}", "--yes")

        if volume.has_standby:
            standby = f"{volume.name}-standby"
            world.wait(lambda: created_s(world.get("volume", "show", standby, on=world.far)["restore"]["standby"], "backup_created")
                       >= created_s(complete[-1]), f"latest backup in {standby}")
            world.wait(lambda: world.attempt(["volume", "clone", f"{standby}@{self.applied(standby)}", "drill"], world.far)[0] == 0,
                       f"clone of {standby}")
            world.image_check(volume, "drill", on=world.far)
            world.volume_delete("drill", on=world.far)
        world.wait(lambda: all(each.latest["done"] > goal for each, goal in goals), "whole pass of every writer")

    def restore_check(self, volume, backup=None, at=None, oldest=0):
        """Of a backup or to a time, in the second cluster, at the first attempt."""
        world = self.world
        source = [f"{volume.id}@{backup}"] if backup else [volume.id, "--at", at]
        status, _, errors = world.attempt(["backup", "restore", *source, "drill", "--content-only", "--wait"], world.far)
        expect(status == 0, f"the backup {volume.name}@{backup or at} does not restore: {errors}")
        world.image_check(volume, "drill", oldest, on=world.far)
        world.volume_delete("drill", on=world.far)

    def point_check(self, volume):
        """A restore point has all that was flushed before it was begun. The second one from now was surely begun later."""
        world = self.world
        oldest, window = orders.flushed(world, volume), {"last": datetime.datetime.now(datetime.UTC).isoformat()}
        for _ in range(2):
            window = world.wait(lambda after=window: next((each for each in world.get("backup", "list", volume.id)["windows"]
                                                           if created_s(each, "last") > created_s(after, "last")), None),
                                f"new restore point of {volume.name}")
        self.restore_check(volume, at=window["last"], oldest=oldest)

    def applied(self, standby):
        listed = self.world.get("snapshot", "list", standby, on=self.world.far)["snapshots"]
        return [snapshot["name"] for snapshot in listed if snapshot["name"].startswith("oxbow.standby.")][-1]


def evidence_save(world):
    """What an operator would look at, beside the logs."""
    with contextlib.suppress(OSError):
        pathlib.Path(world.directory, "guest-kernel.log").write_text(world.guest.kernel_log())
    with pathlib.Path(world.directory, "evidence").open("w", encoding="utf-8") as file:
        for host in (*world.servers, world.far):
            with contextlib.suppress(OSError):
                shutil.copy(f"{host.data_dir}/etcd/log", f"{world.directory}/{host.name}-etcd.log")
            for words in ("status", "volume list", "job list --all", "cluster status", "schedule list"):
                with contextlib.suppress(Broken):
                    print(f"{host.name}$ oxbow {words}", *host.command(words.split())[1:], sep="\n", file=file)


@contextlib.contextmanager
def running(seed, limit_s):
    """Its folder is kept if it fails."""
    with harness.scratch_dir("oxbow-stability.") as directory, contextlib.ExitStack() as stack:
        world = World(stack, directory, limit_s)
        try:
            yield Run(world, seed)
        except Exception as why:
            world.note(f"FAILED: {why}")
            evidence_save(world)
            raise
        world.end()
