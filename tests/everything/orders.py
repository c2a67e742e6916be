"""What the operator does during the faults of the stability run. A command that fails is repeated, and must succeed in the end."""
import errno
import itertools

import harness
from everything import history
from everything.world import GONE
from everything.writer import Nbd
from harness import MIB, expect, new_id

NUMBERS = itertools.count(1)


def name_new(world, prefix):
    return f"{prefix}{next(NUMBERS)}"


def flushed(world, volume):
    world.watch()
    return volume.latest["flushed"]


def overwrite(world, rng, export):
    def writes():
        disk = Nbd(rng.choice(world.servers).uri(export))
        try:
            disk.write([(range(first, first + 24), b"x" * 24 * history.BLOCK_BYTES) for first in range(3, history.BLOCKS - 24, 200)])
            disk.flush()
            return True
        except OSError as why:
            if why.errno != errno.ENOTCONN:
                world.error_judge(export, "write", errno.errorcode[why.errno], str(why))
            return False
        finally:
            disk.close()
    world.wait(writes, f"write to {export}")


def backup_create(world, volume):
    """Returns it as VOLUME@NAME. A job that has failed stays failed, so each attempt is a new backup."""
    def creates():
        name = name_new(world, "manual")
        return world.attempt(["backup", "create", volume.name, name, "--wait"])[0] == 0 and f"{volume.name}@{name}"
    return world.wait(creates, f"backup of {volume.name}")


def clone_grow_and_revert(world, rng):
    volume, name = rng.choice(world.volumes), name_new(world, "clone")
    oldest, origin = flushed(world, volume), f"{volume.name}@{name}"
    world.oxbow("snapshot", "create", volume.name, name, "--id", new_id())
    world.oxbow("volume", "clone", origin, name, "--id", new_id(), *rng.choice(([], ["--full", "--wait"])))
    steps = world.image_check(volume, name, oldest)
    world.oxbow("volume", "grow", name, "--size", str(history.VOLUME_BYTES + MIB))
    world.oxbow("snapshot", "create", name, "grown", "--id", new_id())
    overwrite(world, rng, name)
    world.oxbow("snapshot", "delete", origin, done_if=GONE)
    world.oxbow("volume", "revert", f"{name}@grown", "--yes", "--id", new_id())
    expect(world.image_check(volume, name, oldest) == steps, f"wrong data: {name} is not as before its revert")
    world.volume_delete(name)


def back_up_and_restore(world, rng):
    volume, name = rng.choice(world.volumes), name_new(world, "restored")
    oldest = flushed(world, volume)
    backup = backup_create(world, volume)
    how = rng.choice(("--wait", "--instant"))
    world.oxbow("backup", "restore", backup, name, how, "--content-only", "--replicas", "3", "--allow-degraded")
    world.image_check(volume, name, oldest)
    world.wait(lambda: not world.get("volume", "show", name)["restore"], f"end of the restore of {name}")
    world.image_check(volume, name, oldest)
    world.volume_delete(name)


def go_back(world, rng):
    """A volume that is in use is stopped, reverted or restored, and used again."""
    volume, name = rng.choice([volume for volume in world.volumes if volume.writer]), name_new(world, "back")
    oldest, is_restore = flushed(world, volume), rng.random() < 0.5
    if is_restore:
        source = backup_create(world, volume)
    else:
        world.oxbow("snapshot", "create", volume.name, name, "--id", new_id())
    later = flushed(world, volume) + 50
    world.wait(lambda: flushed(world, volume) > later, f"more writes to {volume.name}")
    world.writer_stop(volume)
    if is_restore:
        world.oxbow("backup", "restore", source, "--into", volume.name, "--yes", "--wait")
    else:
        world.oxbow("volume", "revert", f"{volume.name}@{name}", "--yes", "--id", new_id())
    first, last = world.image_check(volume, volume.name, oldest)
    expect(first < later, f"wrong data: {volume.name} has not gone back")
    world.writer_start(volume, volume.host, first, last)
    for snapshot in world.get("snapshot", "list", volume.name)["snapshots"]:
        if snapshot["name"] == name or snapshot["name"].startswith("before-restore-"):
            world.oxbow("snapshot", "delete", f"{volume.name}@{snapshot['name']}", done_if=GONE)


def delete_and_undelete(world, rng):
    """A volume that is in use is stopped and deleted, comes back from the trash, and is used again."""
    volume = rng.choice([volume for volume in world.volumes if volume.writer])
    world.writer_stop(volume)
    latest = flushed(world, volume)
    world.volume_delete(volume.name)

    def entry():
        return next((each for each in world.get("trash", "list", volume.name)["entries"] if each["cause"] == "delete"), None)
    world.oxbow("volume", "undelete", world.wait(entry, f"{volume.name} in the trash")["id"], done_if="is not in the trash")
    world.writer_start(volume, volume.host, *world.image_check(volume, volume.name, latest))


def grow_rename_and_move(world, rng):
    volume = rng.choice(world.volumes)
    size_bytes = world.get("volume", "show", volume.id)["size_bytes"]
    world.oxbow("volume", "grow", volume.id, "--size", str(size_bytes + 64 * harness.KIB))
    world.oxbow("volume", "rename", volume.id, "renamed")
    world.oxbow("volume", "move", volume.id, "--to", rng.choice(world.servers).name)
    world.oxbow("volume", "rename", volume.id, volume.name)
    world.oxbow("volume", "unpin", volume.id)


def snapshot_a_group(world, rng):
    volumes, name = rng.sample(world.volumes, 3), name_new(world, "group")
    oldest = [flushed(world, volume) for volume in volumes]
    world.oxbow("snapshot", "create-group", name, *(volume.name for volume in volumes), "--id", new_id())
    for volume, step in zip(volumes, oldest):
        world.image_check(volume, f"{volume.name}@{name}", step)
    world.oxbow("snapshot", "delete-group", name, "--yes", done_if=GONE)


def promote_a_standby(world, rng):
    volume = rng.choice([volume for volume in world.volumes if volume.has_standby])
    standby = f"{volume.name}-standby"
    world.oxbow("volume", "promote", standby, "--yes", on=world.far)
    world.image_check(volume, standby, on=world.far)
    world.volume_delete(standby, on=world.far)
    world.standby_create(volume)


def reboot(world, _, server):
    world.oxbow("node", "maintenance", server.name, "--wait")
    world.disconnects(server)
    server.shut_down()
    server.power_on()
    world.oxbow("node", "uncordon", server.name)


def add_or_retire_a_node(world, rng, server):
    if len(world.servers) == 3:
        world.join(world.server_new())
        return
    world.oxbow("node", "drain", server.name, "--wait")
    others = [other for other in world.servers if other is not server]
    for volume in world.volumes:
        if volume.host is server:
            world.writer_stop(volume)
            world.writer_start(volume, rng.choice(others), volume.writer.flushed + 1, volume.writer.sent)
    world.servers = others
    world.oxbow("cluster", "leave", "--yes", on=server, done_if="not in a cluster")
    server.power_cut()
    server.scrap()


def server_lose(world, rng, server):
    """For good. It comes before the round's faults, while every volume has its other replicas."""
    world.servers = [other for other in world.servers if other is not server]
    world.disconnects(server)
    server.power_cut()
    server.scrap()
    for volume in world.volumes:
        if volume.host is server:
            writer = volume.writer
            writer.is_abandoned = True
            writer.join()
            world.watch()
            volume.earlier_unsure_ranges.append([writer.flushed + 1, writer.sent])
            world.writer_start(volume, rng.choice(world.servers), writer.flushed + 1, writer.sent)


def is_only_one_offline(volume, server):
    return [replica["node"] for replica in volume["status"]["replicas"] if replica["state"] != "in-sync"] == [server.name]


def salvage(world, volume_id, command):
    """It cuts the volume's writer off, which then attaches it again."""
    volume = next((volume for volume in world.volumes if volume.id == volume_id), None)
    if volume:  # also if it fails, which it can after it has cut the clients off
        world.excuses.add((volume.name, "*", "EIO"))
    if world.attempt(command)[0] != 0 or not volume:
        return
    if volume.writer:
        volume.writer.disk_renew = lambda: Nbd(volume.host.uri(volume.id))
    else:
        world.guest.writer_renew(volume.name, volume.transport)


def replace_a_lost_node(world, _, server):
    """If the other two replicas lost power too, only the lost one could have shown that they lack nothing. Then it takes a salvage."""
    def is_forgotten():
        status, _, errors = world.attempt(["node", "forget", server.name, "--yes"])
        if status and world.calm_since and len(world.lost_power) >= 2:
            for volume in world.get("volume", "list")["volumes"]:
                advised = volume["status"]["command"].split()[1:]
                if advised[:2] == ["volume", "salvage"] and is_only_one_offline(volume, server):
                    salvage(world, volume["id"], advised)
        return status == 0 or f'node "{server.name}" does not exist' in errors
    world.wait(is_forgotten, f"removal of {server.name}")
    if len(world.servers) < 3:
        world.join(world.server_new())


ON_VOLUMES = (clone_grow_and_revert, clone_grow_and_revert, back_up_and_restore, back_up_and_restore, go_back, go_back,
              delete_and_undelete, delete_and_undelete, grow_rename_and_move, snapshot_a_group, promote_a_standby)
ON_A_SERVER = (reboot, reboot, add_or_retire_a_node, replace_a_lost_node)  # the round's faults leave that server alone
