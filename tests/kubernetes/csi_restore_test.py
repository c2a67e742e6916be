#!/usr/bin/python3
"""Claims that restore themselves, at oxbow-csi's socket. Each cluster is one daemon, and they share a target.

    tests/kubernetes/csi_restore_test.py [NAME ...]       only the tests whose names contain NAME

Needs python3-grpcio and python3-protobuf.
"""
import concurrent.futures
import contextlib
import datetime
import os
import pathlib
import shutil
import subprocess
import sys
import time

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
import harness  # noqa: E402
from backup import longhorn_fixture  # noqa: E402
from backup.backup_site import Disk, exported, refused  # noqa: E402
from backup.disaster_test import pool_lose  # noqa: E402
from backup.s3_server import FaultyProxy, s3_running  # noqa: E402
from harness import MIB, expect, new_id, wait_until  # noqa: E402
from kubernetes.csi_backup_test import SIZE, content, filled, lone_driver, pairs, restored  # noqa: E402
from kubernetes.csi_test import DISK, FILES, XFS  # noqa: E402

ON = "--restore-from=t"
EMPTY = bytes(4096)


def request_for(claim, how=DISK, size_bytes=2 * MIB, **parameters):
    namespace, name = claim.split("/")
    parameters |= {"csi.storage.k8s.io/pvc/namespace": namespace, "csi.storage.k8s.io/pvc/name": name}
    return {"name": f"pvc-{new_id()}", "capacity_range": {"required_bytes": size_bytes}, "volume_capabilities": [how],
            "parameters": pairs(**parameters)}


class Cluster:
    def __init__(self, node, driver):
        self.node, self.driver, self.volumes = node, driver, {}

    def driver_restart(self, *options):
        self.driver.kill()
        self.driver.options = options
        self.driver.start()

    def claim(self, claim, source=None, **more):
        """Returns its first block."""
        request = request_for(claim, **more) | ({"volume_content_source": {"snapshot": {"id": source}}} if source else {})
        self.volumes[claim] = request["name"]
        volume = restored(self.driver, request)
        expect(self.driver.controller("CreateVolume", **request).volume == volume, "a repeat differs")
        if source or ON not in self.driver.options:  # as the operator does
            self.node.api.call("PUT", f"/v1/volumes/{volume.volume_id}/claim", {"claim": claim})
        return content(self.node, request["name"])[:len(EMPTY)]

    def id_of(self, claim):
        return self.node.api.call("GET", f"/v1/volumes/{self.volumes[claim]}")["id"]

    def back_up(self, claim, name="b"):
        """With a new first block, which it returns."""
        data, client = os.urandom(len(EMPTY)), self.node.nbd_client(self.volumes[claim])
        client.pwrite(data, 0)
        client.shutdown()
        self.node.oxbow("backup", "create", claim, name, "--wait")
        return data

    def attach(self, claim):
        """For a moment, as a pod that only reads."""
        where = {"volume_id": self.id_of(claim), "node_id": self.node.api.call("GET", "/v1/nodes")["nodes"][0]["name"]}
        self.driver.controller("ControllerPublishVolume", **where, volume_capability=DISK)
        self.driver.controller("ControllerUnpublishVolume", **where)

    def delete(self, claim):
        self.node.api.close_wait("volume", self.volumes[claim])
        self.driver.controller("DeleteVolume", volume_id=self.id_of(claim))

    def expect_pending(self, claim, cause, **more):
        before = {v["id"] for v in self.node.api.volumes()}
        code, said = self.driver.refused(self.driver.controller, "CreateVolume", **request_for(claim, **more))
        expect(code == "FAILED_PRECONDITION" and claim in said and cause in said, f"{code}, without '{cause}': {said}")
        expect({v["id"] for v in self.node.api.volumes()} <= before, "a pending claim has a volume")


@contextlib.contextmanager
def cluster(folder, *options):
    with lone_driver() as (node, driver):
        it = Cluster(node, driver)
        if folder:
            node.oxbow("target", "add", "t", f"file://{folder}", "--no-encrypt", "--read-write")
        if options:
            it.driver_restart(*options)
        yield it


def deletions_wait(folder, count):
    wait_until(lambda: len(list(pathlib.Path(folder).glob("names/*.deleted"))) == count, f"{count} deletions in the target", 120, 0.1)


def next_second():
    """A time after all that has happened, and before all that follows."""
    second = int(time.time()) + 1
    wait_until(lambda: time.time() > second, "the next second")
    return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(second))


def a_claim_comes_back_after_two_lost_clusters_unless_it_was_deleted():
    with harness.scratch_dir() as folder:
        with cluster(folder) as it:
            for claim in ("shop/db", "shop/old"):
                it.claim(claim)
                it.back_up(claim)
            data = it.back_up("shop/db", "later")
            it.delete("shop/old")
            it.driver_restart(ON)
            expect(it.claim("shop/old") == EMPTY, "a claim came back that was deleted before the option was set")
            deletions_wait(folder, 1)
        with cluster(folder, ON) as it:
            expect(it.claim("shop/db", iops="5000") == data, "not the latest backup")
            expect(it.node.oxbow("volume", "show", "shop/db")["limits"]["iops"] == 5000, "not under its own class")
            for claim in ("shop/old", "shop/new", "other/db"):
                expect(it.claim(claim) == EMPTY, f"{claim} has data")
            data = it.back_up("shop/db")
        with cluster(folder, ON) as it:
            expect(it.claim("shop/db") == data, "not the second cluster's backup")
            it.delete("shop/db")
            expect(it.claim("shop/db") == data, "deleting a claim that no pod had seen gave up its backups")
            it.attach("shop/db")
            it.delete("shop/db")
            expect(it.claim("shop/db") == EMPTY, "it was restored twice")
            data = it.back_up("shop/db")
        with cluster(folder, ON) as it:
            expect(it.claim("shop/db") == data, "not the backup of the claim that started again")


def a_deletion_counts_only_once_the_restored_claim_was_attached_or_written():
    claims = ("a/instant", "a/snapshot", "a/backed-up", "a/written", "a/attached", "a/hidden")
    with harness.scratch_dir() as folder:
        with cluster(folder) as it:
            data = {claim: it.claim(claim) and it.back_up(claim) for claim in claims}
        with cluster(folder, ON) as it:
            for claim in claims:
                it.claim(claim, instant_restore=str(claim == "a/instant").lower())
            it.node.api.jobs_wait()
            it.node.oxbow("backup", "create", "a/backed-up", "nightly", "--wait")
            for claim in ("a/snapshot", "a/hidden"):  # DeleteVolume only renames these
                it.driver.controller("CreateSnapshot", name=claim[2:], source_volume_id=it.id_of(claim))
            it.delete("a/instant")
            it.back_up("a/written")
            for claim in ("a/attached", "a/hidden"):
                it.attach(claim)
            it.node.wait_clients_forgotten()
            it.node.kill()
            it.node.start()
            for claim in claims[1:]:
                it.delete(claim)
            got = {claim: it.claim(claim) for claim in claims}
            expect([got[c] == data[c] for c in claims[:3]] + [got[c] == EMPTY for c in claims[3:]] == [True] * 6,
                   f"empty: {[claim for claim in claims if got[claim] == EMPTY]}")
            deletions_wait(folder, 1)
        with cluster(folder, ON) as it:
            expect(it.claim("a/backed-up") == data["a/backed-up"], "in a later cluster")


def a_claim_that_came_from_a_deleted_volume_survives_a_lost_cluster_before_its_first_backup():
    with harness.scratch_dir() as folder:
        with cluster(folder) as it:
            data = {claim: it.claim(claim) and it.back_up(claim) for claim in ("a/restored", "a/cloned", "a/in-place", "a/gone")}
            old = it.id_of("a/restored")
            snapshot = it.driver.controller("CreateSnapshot", name="s", source_volume_id=it.id_of("a/cloned")).snapshot.snapshot_id
            it.delete("a/cloned")
            deletions_wait(folder, 1)
            it.claim("a/cloned", source=snapshot)
            deletions_wait(folder, 0)
            emptied = it.id_of("a/in-place")
            it.delete("a/in-place")
            deletions_wait(folder, 1)
            it.claim("a/in-place")
            it.node.api.close_wait("volume", it.volumes["a/in-place"])
            it.node.oxbow("backup", "restore", f"{emptied}@b", "--into=a/in-place", "--wait", "--yes")
            deletions_wait(folder, 0)
            it.claim("a/restored", source=f"backup://t/{old}@b")
            it.driver.controller("DeleteVolume", volume_id=old)  # only after its successor is there
            gone = it.id_of("a/gone")
            it.delete("a/gone")
            wait_until(pathlib.Path(folder, "names", f"{gone}.deleted").exists, "the last deletion in the target", 120, 0.1)
            with cluster(None, ON) as later:
                later.node.oxbow("target", "add", "t", f"file://{folder}", "--read-only")
                expect({claim: later.claim(claim) for claim in data} == data | {"a/gone": EMPTY}, "a claim is empty")
            for claim in ("a/restored", "a/cloned", "a/in-place"):
                it.back_up(claim, "own")
            deletions_wait(folder, 4)


def a_claim_gets_its_last_restore_point_and_a_group_the_last_that_all_have():
    claims = ("shop/journal", "shop/tables", "shop/solo")
    with harness.scratch_dir() as folder:
        with cluster(folder) as it:
            def points(claim):
                return sorted(pathlib.Path(folder, "volumes", ids[claim]).glob("points/*/[0-9]*"))

            def ends():
                windows = [it.node.oxbow("backup", "list", claim)["windows"] for claim in claims]
                return [datetime.datetime.fromisoformat(w[-1]["last"]).timestamp() if w else 0 for w in windows]

            def write(number):
                for claim in claims:
                    it.node.qemu_io(it.volumes[claim], f"write -P {number} 0 4k")
                written = time.time()
                it.node.qemu_io(it.volumes["shop/solo"], "write -P 9 4k 4k")  # so that a point follows
                wait_until(lambda: min(ends()) > written, "restore points", 90, 0.3)

            for claim in claims:
                it.claim(claim)
            ids = {claim: it.id_of(claim) for claim in claims}
            create = ("schedule", "create", "--cron", "0 2 1 1 *", "--backup", "t")
            it.node.oxbow(*create, "group", "--group", "--every", "30s", *(f"--volume={ids[claim]}" for claim in claims[:2]))
            it.node.oxbow(*create, "solo", "--every", "5s", f"--volume={ids['shop/solo']}")
            wait_until(lambda: all(ends()), "the first backups", 60, 0.3)
            write(1)
            before, kept = next_second(), points("shop/tables")
            it.node.api.volume_grow(ids["shop/solo"], 4 * MIB)
            write(2)
        for point in set(points("shop/tables")) - set(kept):
            point.unlink()
        shutil.rmtree(pathlib.Path(folder, "beats"))  # as if they had never been sent
        with cluster(folder, ON) as it:
            expect([it.claim(claim, instant_restore="true")[0] for claim in claims] == [1, 1, 2], "not the newest data of one instant")
            expect(it.node.api.volume(it.id_of("shop/solo"))["size_bytes"] == 4 * MIB, "not the size at the point")
        with cluster(folder, ON, f"--restore-before={before}") as it:
            expect(it.claim("shop/solo")[0] == 1, "not the last point before that time")


def the_claims_of_a_group_come_from_one_run_or_wait():
    claims = ("shop/journal", "shop/tables", "shop/index")
    with harness.scratch_dir() as folder, cluster(folder) as first:
        def run(number):
            for claim in claims:
                first.node.qemu_io(first.volumes[claim], f"write -P {number} 0 4k")
            first.node.oxbow("schedule", "run", "nightly", "--wait")
            return first.node.oxbow("backup", "list", claims[0])["backups"][-1]["name"]

        for claim in claims:
            first.claim(claim)
        first.node.oxbow("schedule", "create", "nightly", "--cron", "0 2 1 1 *", "--backup", "t", "--keep-last", "9", "--group",
                         *(f"--volume={name}" for name in first.volumes.values()))
        runs = [run(1), run(2)]
        first.node.oxbow("backup", "delete", f"{first.id_of('shop/tables')}@{runs[1]}", "--yes")
        with cluster(None, ON) as it:
            it.node.oxbow("target", "add", "t", f"file://{folder}", "--read-only")
            expect(it.claim("shop/journal")[0] == 1, "it is from a run that lacks a member")
            runs.append(run(3))
            it.node.kill()
            it.node.start()
            expect([it.claim(claim)[0] for claim in claims[1:]] == [1, 1], "a later run has split the group")
        with cluster(folder, ON) as it:
            expect([it.claim(claim)[0] for claim in claims] == [3, 3, 3], "not the latest whole run")
        for name in runs[::2]:
            first.node.oxbow("backup", "delete", f"{first.id_of('shop/index')}@{name}", "--yes")
        with cluster(folder, ON) as it:
            it.expect_pending("shop/journal", "no recent run")


def claims_that_other_programs_make_up_wait_for_no_target_and_give_up_no_backup():
    with harness.scratch_dir() as folder:
        with cluster(folder) as it:
            it.claim("vm/disk")
            data = it.back_up("vm/disk")
        with cluster(None, ON) as it:
            prime = f"vm/prime-{new_id()}"
            for claim in (prime, "velero/monday-x7k2p"):
                expect(it.claim(claim) == EMPTY, claim)
            for claim in ("velero/minio-cache", "shop/monday-x7k2p", "vm/prime-numbers"):
                it.expect_pending(claim, "not found")
            it.node.oxbow("target", "add", "t", f"file://{folder}", "--no-encrypt")
            for claim in (prime, "vm/disk"):  # as the operator does, before and after CDI has bound the volume anew
                it.node.api.call("PUT", f"/v1/volumes/{it.id_of(prime)}/claim", {"claim": claim})
            it.attach(prime)
            it.delete(prime)
            expect(it.claim("vm/disk") == data, "deleting a fresh import gave up the backups")


def a_claim_waits_for_a_volume_that_has_survived_the_metastore():
    with harness.scratch_dir() as folder, cluster(folder) as it:
        for claim in ("shop/db", "shop/web"):
            it.claim(claim)
        it.back_up("shop/db")
        old = it.volumes["shop/db"]
        wait_until(lambda: subprocess.run(["grep", "-rqF", "--exclude=metastore.db*", '"claim":"shop/web"', it.node.directory],
                                          check=False).returncode == 0, "the claim in the replica", 60, 0.2)
        it.node.stop()
        for path in pathlib.Path(it.node.directory).rglob("metastore.db*"):
            path.unlink()
        it.node.process = it.node.spawn()
        wait_until(lambda: old in (plan := it.node.oxbow("cluster", "rebuild-meta", check=False)).stdout + plan.stderr,
                   "the replicas", 60, 0.2)
        it.node.oxbow("target", "add", "t", f"file://{folder}", "--no-encrypt")
        for options in ((ON,), ()):
            it.driver_restart(*options)
            it.expect_pending("shop/db", "is not recovered yet")
        wait_until(lambda: it.node.oxbow("cluster", "rebuild-meta", "--yes", check=False) and len(it.node.api.volumes()) == 2,
                   "volumes", 60, 0.2)
        for claim in ("shop/db", "shop/web"):
            it.expect_pending(claim, "waits for its previous volume")

        it.driver_restart("--restore-except=shop/db")
        expect(it.claim("shop/db") == EMPTY and it.node.api.volume(old)["former_claim"] == "shop/db", "the old volume is nameless")
        it.delete("shop/db")
        it.driver_restart(ON)
        it.expect_pending("shop/db", "kubectl oxbow reclaim shop/db")


def a_claim_comes_back_from_the_trash_and_a_protected_one_stays():
    with harness.scratch_dir() as folder, cluster(folder) as it:
        it.node.oxbow("cluster", "set", "--trash-for", "1d")
        it.claim("shop/db")
        data, volume_id = it.back_up("shop/db"), it.id_of("shop/db")
        it.delete("shop/db")
        deletions_wait(folder, 1)
        expect(it.node.oxbow("volume", "undelete", "shop/db")["id"] == volume_id, "another handle")
        expect(content(it.node, it.volumes["shop/db"]).startswith(data), "other data")
        deletions_wait(folder, 0)

        it.claim("shop/web")
        it.driver.controller("CreateSnapshot", name="snapshot-1", source_volume_id=it.id_of("shop/web"))
        it.node.qemu_io(it.volumes["shop/web"], "write -P 7 0 4k")
        for claim in ("shop/db", "shop/web"):
            it.node.oxbow("volume", "protect", claim)
            code, said = it.driver.refused(it.driver.controller, "DeleteVolume", volume_id=it.id_of(claim))
            expect(code == "FAILED_PRECONDITION" and "protected" in said, f"{code}: {said}")
        it.node.oxbow("volume", "unprotect", "shop/web")
        it.delete("shop/web")
        it.node.oxbow("volume", "undelete", "shop/web", "web")
        it.node.qemu_io("web", "read -P 7 0 4k")


def an_undeleted_claim_is_not_empty_because_its_replacement_was_deleted():
    with harness.scratch_dir() as folder:
        with cluster(folder) as it:
            it.node.oxbow("cluster", "set", "--trash-for", "1d")
            made = []
            for count in (1, 2):
                it.claim("shop/db")
                made.append((it.volumes["shop/db"], it.id_of("shop/db"), it.back_up("shop/db")))
                it.delete("shop/db")
                deletions_wait(folder, count)
            name, volume_id, data = made[0]
            it.node.oxbow("volume", "undelete", name)
            deletions_wait(folder, 1)
        with cluster(folder, ON) as it:
            it.expect_pending("shop/db", name)
            expect(it.claim("shop/db", source=f"backup://t/{volume_id}@b") == data, "by hand")
            data = it.back_up("shop/db")
        with cluster(folder, ON) as it:
            expect(it.claim("shop/db") == data, "the doubt outlasts the choice")


def an_undeleted_volume_leaves_its_claim_to_the_volume_that_has_it_now():
    with harness.scratch_dir() as folder:
        with cluster(folder) as it:
            it.node.oxbow("cluster", "set", "--trash-for", "1d")
            it.claim("shop/db")
            it.back_up("shop/db")
            it.delete("shop/db")
            it.claim("shop/db")
            data = it.back_up("shop/db")
            it.node.oxbow("volume", "undelete", "shop/db", "db-old")
            expect(it.node.oxbow("volume", "show", "shop/db")["id"] == it.id_of("shop/db"), "the claim names another volume")
            it.node.oxbow("backup", "create", "db-old", "later", "--wait")
            deletions_wait(folder, 0)
        with cluster(folder, ON) as it:
            expect(it.claim("shop/db") == data, "not the backup of the volume that had the claim")


def a_claim_that_was_deleted_without_a_reachable_replica_comes_back():
    with harness.scratch_dir() as folder, cluster(folder) as it:
        it.claim("shop/db")
        data, volume_id = it.back_up("shop/db"), it.id_of("shop/db")
        clusters.pools_make(it.node, 64 * MIB, ("q",))
        it.node.wait_clients_forgotten()
        pool_lose(it.node)
        it.driver_restart(ON)
        it.node.oxbow("volume", "delete", volume_id, "--yes")
        it.node.oxbow("pool", "export", "p")
        expect(it.claim("shop/db") == data, "it is empty")


def a_class_that_protects_its_volumes_can_repeat_an_interrupted_creation():
    with cluster(None) as it:
        request = request_for("shop/db", labels="deletion/protected=true")
        volume_id = restored(it.driver, request).volume_id
        it.node.oxbow("volume", "rename", volume_id, f"csi-creating-{volume_id}")  # as before the driver's last step
        volume_id = it.driver.controller("CreateVolume", **request).volume.volume_id
        refused(it.node, "is protected", "volume", "delete", volume_id, "--yes")


def a_claim_waits_while_its_target_is_missing_empty_or_damaged():
    with harness.scratch_dir() as directory:
        folder = pathlib.Path(directory, "backups")
        with cluster(folder) as it:
            for claim in ("shop/web", "shop/db"):
                it.claim(claim)
                data = it.back_up(claim)
            volume = folder / "volumes" / it.id_of("shop/db")
        with cluster(None, ON) as it:
            it.expect_pending("shop/db", "not found")
            it.node.oxbow("target", "add", "t", f"file://{directory}/not-mounted", "--no-encrypt")
            it.expect_pending("shop/db", "no backups at all")
            it.node.oxbow("target", "remove", "t")
            it.node.oxbow("target", "add", "t", f"file://{folder}", "--no-encrypt")
            good = folder.rename(f"{directory}/good")
            folder.mkdir()
            it.expect_pending("shop/db", "mounted")
            shutil.copytree(good, folder, dirs_exist_ok=True)
            for record in sorted(volume.glob("log/[0-9]*")):  # from the newest on
                record.write_bytes(b"damage")
                it.expect_pending("shop/db", "damaged")
            for lost in (volume / "log", volume):
                shutil.rmtree(lost)
                it.expect_pending("shop/db", "missing")
            expect(it.claim("shop/web") != EMPTY and it.claim("shop/new") == EMPTY, "the other claims")
            shutil.copytree(good, folder, dirs_exist_ok=True)
            (forged := folder / "names" / f"{volume.name}.deleted").write_text(f"{time.time_ns()} {'0' * 32}\n")
            it.expect_pending("shop/db", "damaged")
            forged.unlink()
            it.expect_pending("shop/db", "replicas: 1", replicas="0")
            expect(it.claim("shop/db") == data, "after the repair")


def a_gap_in_the_index_of_names_hides_no_backup():
    with harness.scratch_dir() as folder:
        with cluster(folder) as it:
            it.claim("shop/db")
            data = it.back_up("shop/db")
        first, second = (path for path in pathlib.Path(folder).glob("names/[!.]*") if path.suffix != ".schedules")
        for entry in (first, second):
            entry.unlink()
            with cluster(folder, ON) as it:
                expect(it.claim("shop/db") == data, "it is empty")
            entry.touch()


def unrelated_volumes_are_ambiguous_until_a_time_or_a_deletion_decides():
    with harness.scratch_dir() as folder:
        with cluster(folder) as it:
            it.claim("shop/db")
            data = it.back_up("shop/db")
        before = next_second()
        with cluster(folder) as forgetful:
            for claim in ("shop/db", "shop/late"):
                forgetful.claim(claim)
                forgetful.back_up(claim)
            with cluster(folder, ON) as it:
                it.expect_pending("shop/db", "several volumes")
                it.driver_restart(ON, f"--restore-before={before}")
                expect(it.claim("shop/db") == data, "not the earlier volume")
                it.expect_pending("shop/late", "none from before")
                it.driver_restart(ON, "--restore-except=a/b,shop/l*")
                expect(it.claim("shop/late") == EMPTY, "an exception has data")
            forgetful.driver_restart(ON)
            forgetful.expect_pending("shop/db", "previous volume")
            forgetful.delete("shop/db")
            expect(forgetful.claim("shop/db") == data, "deleting the claim that came up empty gave up the real one")


def a_rehearsal_costs_the_real_cluster_nothing():
    with harness.scratch_dir() as folder, cluster(folder) as real, cluster(folder, ON) as spare:
        real.claim("shop/db")
        data = real.back_up("shop/db")
        expect(spare.claim("shop/db") == data, "the rehearsal")
        spare.back_up("shop/db")
        real.back_up("shop/db", "meanwhile")
        with cluster(folder, ON) as it:
            it.expect_pending("shop/db", "several volumes")
        spare.delete("shop/db")
        deletions_wait(folder, 1)
        data = real.back_up("shop/db", "last")
        expect(spare.claim("shop/db") == data, "the disaster after the rehearsal")


def a_deletion_reaches_a_target_that_was_away_and_is_undone_by_a_time_or_a_restore():
    with harness.scratch_dir() as directory, cluster(folder := f"{directory}/backups") as first:
        first.claim("shop/db")
        data, volume_id = first.back_up("shop/db"), first.id_of("shop/db")
        first.driver.controller("CreateSnapshot", name="keeps-the-volume", source_volume_id=volume_id)
        before = next_second()
        os.rename(folder, f"{directory}/away")
        first.delete("shop/db")
        first.node.kill()
        first.node.start()
        os.rename(f"{directory}/away", folder)
        deletions_wait(folder, 1)
        with cluster(None, ON, f"--restore-before={before}") as it:
            it.node.oxbow("target", "add", "t", f"file://{folder}", "--read-only")
            expect(it.claim("shop/db") == data, "as it was before the deletion")
        expect(first.claim("shop/db", source=f"backup://t/{volume_id}@b") == data, "by hand")
        deletions_wait(folder, 0)


def a_volume_that_moved_to_another_namespace_gives_the_first_nothing():
    with harness.scratch_dir() as folder:
        with cluster(folder) as it:
            it.claim("shop/db")
            it.back_up("shop/db")
            it.volumes["bank/db"] = it.volumes["shop/db"]
            it.node.api.call("PUT", f"/v1/volumes/{it.id_of('shop/db')}/claim", {"claim": "bank/db"})
            data = it.back_up("bank/db", "secret")
        with cluster(folder, ON) as it:
            expect(it.claim("shop/db") == EMPTY and it.claim("bank/db", instant_restore="true") == data, "the wrong claim has the data")


def a_restore_keeps_its_backup_through_kills_and_a_later_backup():
    with harness.scratch_dir() as folder, cluster(folder) as first, cluster(folder, ON) as it:
        first.claim("shop/db", size_bytes=SIZE)
        data = filled(first.node, first.volumes["shop/db"])
        first.node.oxbow("backup", "create", "shop/db", "chosen", "--wait")
        limited = request_for("shop/db") | {"capacity_range": {"required_bytes": 2 * MIB, "limit_bytes": 4 * MIB}}
        code, said = it.driver.refused(it.driver.controller, "CreateVolume", **limited)
        expect(code == "FAILED_PRECONDITION" and "the limit is" in said, f"{code}: {said}")
        it.node.oxbow("job", "throttle", "64K")
        request = request_for("shop/db")  # as a StatefulSet's template, from before an expansion
        for name in ("second", "third"):
            code, said = it.driver.refused(it.driver.controller, "CreateVolume", **request)
            expect(code == "ABORTED" and "@chosen" in said, f"{code}: {said}")
            first.back_up("shop/db", name)
            it.driver_restart(ON)
        it.node.kill()
        it.node.start()
        it.node.oxbow("job", "throttle", "0")
        it.node.api.jobs_wait()
        volume = restored(it.driver, request)
        expect(content(it.node, request["name"]) == data and len(it.node.api.volumes()) == 1, "the content differs, or something is left")
        expect(volume.capacity_bytes == SIZE, f"{volume}")
        it.driver_restart()
        expect(it.driver.controller("CreateVolume", **request).volume == volume, "a repeat without the option differs")


def longhorns(folder, claim, head, size_bytes=2 * MIB):
    volume = longhorn_fixture.Volume(folder, f"pvc-{new_id()}", size_bytes, claim=claim)
    volume.write(0, head)
    volume.backup("backup-1")
    return volume


def longhorns_backups_fill_the_claims_that_they_fit():
    ext4, xfs, luks, raw = (head.ljust(len(EMPTY), b"x") for head in (bytes(1080) + b"\x53\xef", b"XFSB", b"LUKS\xba\xbe", b""))
    with harness.scratch_dir() as folder:
        longhorns(folder, "a/ext4", ext4).backup("backup-2", is_finished=False)
        longhorns(folder, "a/luks", luks, 28 * MIB)
        for claim, head in (("a/xfs", xfs), ("a/raw", raw), ("a/twice", raw), ("a/twice", raw), ("a/copied", raw)):
            longhorns(folder, claim, head)
        with cluster(folder, ON) as it:
            it.expect_pending("a/xfs", "fstype: xfs", how=FILES)
            it.expect_pending("a/raw", "volumeMode: Block", how=FILES)
            it.expect_pending("a/twice", "several volumes")
            for how in (FILES, DISK):
                it.expect_pending("a/luks", "restore_luks", how=how, size_bytes=12 * MIB)
            expect(it.claim("a/luks", how=FILES, size_bytes=12 * MIB, restore_luks="true") == luks, "a container is larger than its claim")
            expect([it.claim("a/ext4", how=FILES), it.claim("a/xfs", how=XFS), it.claim("b/raw")] == [ext4, xfs, EMPTY], "wrong data")
            it.attach("a/ext4")
            it.delete("a/ext4")
            expect(it.claim("a/ext4") == EMPTY, "it came back from a read-only target")
            it.claim("a/temporary")
            it.node.api.call("PUT", f"/v1/volumes/{it.id_of('a/temporary')}/claim", {"claim": "a/copied"})
            it.delete("a/temporary")
            expect(it.claim("a/copied") == EMPTY, "a claim came back that was copied and then deleted")
            longhorns(folder, "a/just-now", raw)
            expect(it.claim("a/just-now") == raw, "an earlier reading of the target hid a backup")
            longhorns(folder, "a/damaged", raw).cfg_path("backup-1").write_text("{")
            it.expect_pending("a/damaged", "cannot be read")
            expect(it.claim("a/raw") == raw, "another volume's damage")


def forty_claims_and_their_retries_share_the_reading_of_a_longhorn_target():
    claims = [f"shop/c{i}" for i in range(40)]
    with harness.scratch_dir() as folder, s3_running() as s3, FaultyProxy(s3) as proxy, cluster(None, ON) as it:
        url = s3.bucket()
        for claim in claims:
            longhorns(folder, claim, b"XFSB")
        for path in pathlib.Path(folder).rglob("*.*"):
            s3.put(url, str(path.relative_to(folder)), path.read_bytes())
        it.node.oxbow("target", "add", "t", url, "--no-encrypt", *proxy.flags)
        proxy.requests.clear()
        began = time.monotonic()
        with concurrent.futures.ThreadPoolExecutor(8) as pool:
            list(pool.map(lambda claim: it.expect_pending(claim, "holds xfs", how=FILES), claims * 3))
        readings = sum("prefix=backupstore%2Fvolumes%2F&" in path + "&" for _, path in proxy.requests)
        print(f"    120 calls: {readings} readings of the target, {len(proxy.requests)} requests")
        expect(1 <= readings <= 1 + (time.monotonic() - began) // 60, f"{readings} readings, though each lasts a minute")


def a_volume_that_is_restored_under_its_name_continues_that_names_history():
    with harness.scratch_dir() as folder:
        with cluster(folder) as it:
            disk = Disk(it.node, size_bytes=MIB).fill()
            disk.back_up("first")
        for name in ("second", "third"):
            with cluster(folder) as it:
                it.node.oxbow("backup", "restore", "db", "db", "--wait")
                expect(content(it.node, "db") == disk.content, f"before the {name} backup")
                disk.node = it.node
                disk.fill().back_up(name)
        with cluster(folder) as it:
            it.node.oxbow("backup", "delete", "db@second", "--yes")
            expect(exported(it.node, "db", f"file://{folder}") == disk.digest(), "without the volume in the middle")
            expect(exported(it.node, "db@first", f"file://{folder}") != disk.digest(), "an earlier volume's backup")
            Disk(it.node, size_bytes=MIB).back_up("unrelated")
            refused(it.node, "Several volumes", "backup", "restore", "db", "other")


TESTS = (
    a_claim_comes_back_after_two_lost_clusters_unless_it_was_deleted,
    a_deletion_counts_only_once_the_restored_claim_was_attached_or_written,
    a_claim_that_came_from_a_deleted_volume_survives_a_lost_cluster_before_its_first_backup,
    a_claim_gets_its_last_restore_point_and_a_group_the_last_that_all_have,
    the_claims_of_a_group_come_from_one_run_or_wait,
    claims_that_other_programs_make_up_wait_for_no_target_and_give_up_no_backup,
    a_claim_waits_for_a_volume_that_has_survived_the_metastore,
    a_claim_comes_back_from_the_trash_and_a_protected_one_stays,
    an_undeleted_claim_is_not_empty_because_its_replacement_was_deleted,
    an_undeleted_volume_leaves_its_claim_to_the_volume_that_has_it_now,
    a_claim_that_was_deleted_without_a_reachable_replica_comes_back,
    a_class_that_protects_its_volumes_can_repeat_an_interrupted_creation,
    a_claim_waits_while_its_target_is_missing_empty_or_damaged,
    a_gap_in_the_index_of_names_hides_no_backup,
    unrelated_volumes_are_ambiguous_until_a_time_or_a_deletion_decides,
    a_rehearsal_costs_the_real_cluster_nothing,
    a_deletion_reaches_a_target_that_was_away_and_is_undone_by_a_time_or_a_restore,
    a_volume_that_moved_to_another_namespace_gives_the_first_nothing,
    a_restore_keeps_its_backup_through_kills_and_a_later_backup,
    longhorns_backups_fill_the_claims_that_they_fit,
    forty_claims_and_their_retries_share_the_reading_of_a_longhorn_target,
    a_volume_that_is_restored_under_its_name_continues_that_names_history,
)

if __name__ == "__main__":
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
