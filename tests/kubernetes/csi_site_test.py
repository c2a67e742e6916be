#!/usr/bin/python3
"""Claims at two sites, at oxbow-csi's socket. The test takes the operator's turn; sidecars_test.py has the real one.

    tests/kubernetes/csi_site_test.py [NAME ...]       only the tests whose names contain NAME

Needs python3-grpcio and python3-protobuf.
"""
import concurrent.futures
import contextlib
import os
import pathlib
import sys

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import harness  # noqa: E402
from backup.backup_site import listed, packs  # noqa: E402
from backup.site_test import following  # noqa: E402
from harness import MIB, expect, wait_until  # noqa: E402
from kubernetes.csi_backup_test import content  # noqa: E402
from kubernetes.csi_restore_test import EMPTY, ON, cluster, request_for  # noqa: E402
from kubernetes.csi_test import DISK  # noqa: E402

DB, WAL = "shop/db", "shop/wal"


@contextlib.contextmanager
def sites(*claims, options=(ON,)):
    """Site a has the claims, each with a backup. Yields their first blocks too."""
    with harness.scratch_dir() as folder, cluster(folder) as a, cluster(folder, *options) as b:
        a.folder = folder
        yield a, b, {claim: a.claim(claim) and a.back_up(claim) for claim in claims}


def pair(a, b, *claims):
    for claim in claims:
        b.node.oxbow("backup", "restore", a.id_of(claim), a.volumes[claim], "--standby", "--keep-id", "--interval", "1s", "--wait")


def adopt(site, claim, **more):
    """Returns the request that has got the volume."""
    request = request_for(claim, **more)
    code, said = site.driver.refused(site.driver.controller, "CreateVolume", **request)
    expect(code == "FAILED_PRECONDITION" and "previous volume" in said, f"{code}: {said}")
    site.driver.refused(site.driver.controller, "CreateVolume", **request)
    volume = site.node.oxbow("volume", "show", claim)
    expect(volume["labels"]["claim/wanted-by"] == request["name"], f"{volume['labels']}")
    site.node.api.call("PATCH", f"/v1/volumes/{volume['id']}", {"name": request["name"]})
    site.volumes[claim] = request["name"]
    given = site.driver.controller("CreateVolume", **request).volume
    expect(given.volume_id == volume["id"] and not given.volume_context, f"{given}")
    return request


def first_block(site, claim):
    data = content(site.node, site.id_of(claim))[:len(EMPTY)]
    site.node.api.close_wait("volume", site.volumes[claim])
    return data


def expect_unpublishable(site, claim, cause):
    node = site.node.api.nodes()[0]["name"]
    for ask, name, more in ((site.driver.controller, "ControllerPublishVolume", {"node_id": node}),
                            (site.driver.node, "NodeStageVolume", {"staging_target_path": f"{site.node.directory}/stage"})):
        code, said = site.driver.refused(ask, name, volume_id=site.id_of(claim), volume_capability=DISK, **more)
        expect(code == "FAILED_PRECONDITION" and cause in said and f"'oxbow volume promote {claim}'" in said, f"{name}: {code}: {said}")
    expect(not site.node.oxbow("volume", "show", claim)["lease"]["holders"], "a standby has a lease")


def expect_no_deletion(a):
    """The leader tells a target of deletions in rounds, so one that it must tell shows that the others have had theirs."""
    a.driver_restart()
    a.claim("late/gone")
    a.back_up("late/gone")
    mark = pathlib.Path(a.folder, "names", f"{a.id_of('late/gone')}.deleted")
    a.delete("late/gone")
    wait_until(mark.exists, "a deletion in the target", 120, 0.1)
    expect(list(mark.parent.glob("*.deleted")) == [mark], "a volume that has moved is marked as deleted")


def claims_wait_for_the_promotion_then_get_their_standbys_and_go_back():
    for options in ((ON,), ()):
        with sites(DB, WAL, options=options) as (a, b, data):
            pair(a, b, DB, WAL)
            stored = sum(packs(a.folder).values())
            b.expect_pending(DB, f"is active: to use it at this site, run 'oxbow volume promote {DB}'")
            a.attach(DB)
            a.node.oxbow("volume", "demote", DB, WAL)
            expect_unpublishable(a, DB, "is a standby here")
            wait_until(lambda: following(b.node, a.id_of(DB))["standby"]["is_handed_over"], "news of the demotion")
            b.expect_pending(DB, "has handed over")

            b.node.oxbow("volume", "promote", DB, WAL)
            os.rename(a.folder, f"{a.folder}.away")
            with concurrent.futures.ThreadPoolExecutor() as pool:
                requests = dict(zip(data, pool.map(lambda claim: adopt(b, claim, size_bytes=4 * MIB), data), strict=True))
            os.rename(f"{a.folder}.away", a.folder)
            b.driver_restart(*options)
            for claim, request in requests.items():
                volume = b.driver.controller("CreateVolume", **request).volume
                expect((volume.volume_id, volume.capacity_bytes) == (a.id_of(claim), 4 * MIB), f"{volume}")
                expect(first_block(b, claim) == data[claim], f"{claim} has other data")
            b.delete(DB)  # as Helm does after its timeout
            adopt(b, DB)
            expect(len(b.node.api.volumes()) == 2, "there is a second copy")

            b.attach(DB)
            later = b.back_up(DB, "at-b")
            expect(sum(packs(a.folder).values()) - stored < MIB, "data was sent again")
            b.node.oxbow("volume", "demote", DB, WAL)
            expect_unpublishable(b, DB, "is a standby here")
            said = a.node.text("volume", "promote", DB, WAL)
            expect("nothing was lost" in said and "renamed" not in said, said)
            a.attach(DB)
            expect(first_block(a, DB) == later, "the first site lacks the second's writes")
            a.delete(DB)
            expect(len(a.node.api.volumes()) == 1, "a claim that was deleted at the active site has kept its volume")


def a_new_claim_at_the_passive_site_is_neither_empty_nor_downloaded():
    with sites(DB, options=("--standby-from=t",)) as (a, b, _):
        for claim in (DB, "bank/new"):
            b.expect_pending(claim, "has none for this claim yet")
        b.driver_restart("--standby-from=t", "--restore-except=own/*")
        pair(a, b, DB)
        b.claim("own/metrics")  # which does not count
        b.expect_pending("bank/new", "keeps standbys for the cluster's claims")
        b.expect_pending("shop/new", "keeps standbys for its namespace")
        data = a.claim("shop/new") and a.back_up("shop/new")
        b.expect_pending("shop/new", "'oxbow volume promote --all'")
        pair(a, b, "shop/new")
        b.node.oxbow("volume", "promote", "--all", "--yes")
        adopt(b, "shop/new")
        expect(first_block(b, "shop/new") == data and b.claim("shop/newer") == EMPTY, "after the promotion")


def the_standbys_of_a_followed_target_get_their_claims_and_keep_their_names():
    with sites(DB) as (a, b, data):
        for site in (b, a):
            site.node.oxbow("backup", "restore", "--all", "--standby", "--interval", "1s", "--yes", "--wait")
        b.expect_pending(WAL, "standbys")
        data[WAL] = a.claim(WAL) and a.back_up(WAL)
        wait_until(lambda: WAL in [v["claim"] for v in b.node.api.volumes()], "the standby of a new claim", 120, 0.2)
        following(b.node, a.id_of(WAL))
        for here, there in ((a, b), (b, a)):
            here.node.oxbow("volume", "demote", DB, WAL)
            there.node.oxbow("volume", "promote", "--all", "--yes")
            for claim in data:
                if there is b:
                    adopt(b, claim)
                there.attach(claim)
                expect(first_block(there, claim) == data[claim], f"{claim} has other data")
                data[claim] = there.back_up(claim, "at-a" if there is a else "at-b")
        for claim in data:
            wait_until(lambda c=claim: following(b.node, b.id_of(c))["standby"]["backup"] == "at-a", "the next backup", 120, 0.2)


def deleting_a_claim_at_the_passive_site_keeps_the_standby_and_the_backups():
    with sites(DB) as (a, b, _):
        pair(a, b, DB)
        a.attach(DB)
        a.driver.controller("CreateSnapshot", name="s", source_volume_id=a.id_of(DB))
        a.node.oxbow("volume", "demote", DB)
        a.delete(DB)  # while no site has taken it over, so that no term protects it
        b.node.oxbow("volume", "promote", DB)
        adopt(b, DB)
        data, backups = b.back_up(DB, "at-b"), set(listed(b.node))
        a.delete(DB)
        a.expect_pending(DB, "is a standby here")
        expect_no_deletion(a)
        expect(backups <= set(listed(b.node)), "a backup is gone")
        b.node.oxbow("volume", "demote", DB)
        a.node.oxbow("volume", "promote", DB)
        adopt(a, DB)
        expect(first_block(a, DB) == data, "the new claim lacks the data")


def deleting_the_old_sites_copy_does_not_give_the_claim_up():
    with sites(DB, WAL) as (a, b, data):
        pair(a, b, DB, WAL)
        a.attach(DB)
        a.attach(WAL)
        b.node.oxbow("volume", "promote", DB, "--yes")
        a.delete(DB)
        a.node.oxbow("volume", "demote", WAL)
        a.node.oxbow("volume", "delete", WAL, "--yes")
        expect_no_deletion(a)
        a.driver_restart(ON)
        for claim in data:
            expect(a.claim(claim) == data[claim], f"{claim} is empty")


def a_claim_that_was_made_again_belongs_to_its_newer_standby():
    for is_paired_late in (False, True):
        with sites(DB) as (a, b, _):
            old = (a.id_of(DB), "old", "--standby", "--keep-id", "--interval", "1s", "--wait")
            if not is_paired_late:
                b.node.oxbow("backup", "restore", *old)
            a.delete(DB)
            data = a.claim(DB) and a.back_up(DB)
            pair(a, b, DB)
            if is_paired_late:
                b.node.oxbow("backup", "restore", *old)
            b.node.oxbow("volume", "promote", "--all", "--yes")
            adopt(b, DB)
            expect(first_block(b, DB) == data, "it has the deleted claim's data")
            volume = b.node.oxbow("volume", "show", "old")
            expect(not volume["claim"] and not volume["former_claim"], f"{volume}")


def the_old_sites_claim_gets_the_present_volume_once_it_is_made_again_there_too():
    with sites(DB) as (a, b, _):
        pair(a, b, DB)
        a.attach(DB)
        a.node.oxbow("volume", "demote", DB)
        b.node.oxbow("volume", "promote", DB)
        adopt(b, DB)
        b.attach(DB)
        b.delete(DB)
        data = b.claim(DB) and b.back_up(DB, "again")
        a.node.oxbow("backup", "restore", "--all", "--standby", "--interval", "1s", "--yes", "--wait")
        wait_until(lambda: a.node.oxbow("volume", "show", DB)["restore"]["standby"]["is_source_gone"], "news of the deletion", 120, 0.2)
        a.node.oxbow("volume", "promote", "--all", "--yes")
        a.expect_pending(DB, "delete the claim and create it again")
        a.delete(DB)
        a.driver_restart(ON)
        adopt(a, DB)
        expect(first_block(a, DB) == data and len(a.node.api.volumes()) == 2, "it has the deleted claim's data, or that is gone")


def a_standby_takes_no_claim_from_a_volume_in_use_and_is_found_once_that_is_gone():
    with sites(DB, options=()) as (a, b, data):
        b.claim(DB)
        empty = b.id_of(DB)
        pair(a, b, DB)
        b.node.oxbow("volume", "promote", "--all", "--yes")
        expect(b.node.oxbow("volume", "show", DB)["id"] == empty, "a bound claim names another volume")
        b.delete(DB)
        b.driver_restart(ON)
        adopt(b, DB)
        expect(first_block(b, DB) == data[DB] and len(b.node.api.volumes()) == 1, "it is not the standby")


def a_claim_waits_for_a_restore_that_keeps_the_id():
    with sites() as (a, b, data):
        # A restore's first piece waits for no limit, so the data is far apart, in several.
        a.claim(DB, size_bytes=256 * MIB)
        a.node.qemu_io(a.id_of(DB), *(f"write -P 7 {at}M 4M" for at in (1, 100, 200)))
        data[DB] = a.back_up(DB)
        b.node.api.call("PUT", "/v1/jobs/rate", {"bytes_per_s": 65536})
        b.node.oxbow("backup", "restore", a.id_of(DB), "db", "--keep-id")
        b.expect_pending(DB, "is being restored")
        b.node.api.call("PUT", "/v1/jobs/rate", {"bytes_per_s": 0})
        b.node.api.jobs_wait()
        adopt(b, DB)
        expect(first_block(b, DB) == data[DB], "it has other data")


TESTS = (
    claims_wait_for_the_promotion_then_get_their_standbys_and_go_back,
    a_new_claim_at_the_passive_site_is_neither_empty_nor_downloaded,
    the_standbys_of_a_followed_target_get_their_claims_and_keep_their_names,
    deleting_a_claim_at_the_passive_site_keeps_the_standby_and_the_backups,
    deleting_the_old_sites_copy_does_not_give_the_claim_up,
    a_claim_that_was_made_again_belongs_to_its_newer_standby,
    the_old_sites_claim_gets_the_present_volume_once_it_is_made_again_there_too,
    a_standby_takes_no_claim_from_a_volume_in_use_and_is_found_once_that_is_gone,
    a_claim_waits_for_a_restore_that_keeps_the_id,
)

if __name__ == "__main__":
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
