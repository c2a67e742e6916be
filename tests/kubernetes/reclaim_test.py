#!/usr/bin/python3
"""Volumes that have outlived their PersistentVolumes return to the claims of their names: by themselves, or by `kubectl oxbow reclaim`.

    tests/kubernetes/reclaim_test.py [NAME ...]       only the tests whose names contain NAME

The API server, the volume binder, the operator, the driver and the plugin are real. The provisioner is the lab's stand-in.
"""
import contextlib
import os
import pathlib
import subprocess
import sys

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import clusters  # noqa: E402
import harness  # noqa: E402
from attach import attach_test  # noqa: E402
from harness import MIB, expect  # noqa: E402
from kubernetes import apiserver, plugin_world  # noqa: E402
from kubernetes.csi_backup_test import content  # noqa: E402
from kubernetes.csi_test import DISK, Driver  # noqa: E402
from kubernetes.lab_api import Refused  # noqa: E402
from kubernetes.lost_cluster_test import Provisioner  # noqa: E402
from kubernetes.operator_world import DRIVER, OXBOW_CSI, control_plane, process, wait  # noqa: E402
from kubernetes.plugin_test import App  # noqa: E402
from kubernetes.plugin_world import CLAIMS, VOLUMES  # noqa: E402

ON = "--restore-from=t"


class Site:
    def __init__(self, server, nodes, driver):
        self.server, self.nodes, self.node, self.driver = server, nodes, nodes[0], driver
        self.provisioner = Provisioner(server, driver)
        self.api, self.folder = self.provisioner.api, pathlib.Path(self.node.directory, "laptop")
        self.folder.mkdir()
        script = plugin_world.KUBECTL.format(programs=apiserver.PROGRAMS, oxbow=harness.OXBOW, socket=self.node.socket)
        (self.folder / "kubectl").write_text(script)
        (self.folder / "kubectl").chmod(0o755)
        subprocess.run([f"{harness.ROOT}/deploy/kubectl/pack", self.folder / "kubectl-oxbow"], check=True)
        self.api.create("storageclasses", "oxbow", provisioner=DRIVER, parameters={"replicas": "2"})
        server.call("POST", "/api/v1/namespaces/oxbow/serviceaccounts", {"metadata": {"name": "plain"}})
        self.api.create("pods", "oxbow-node", "oxbow",
                        spec={"serviceAccountName": "plain", "containers": [{"name": "daemon", "image": "oxbow"}]},
                        metadata={"labels": {"app.kubernetes.io/name": "oxbow", "app.kubernetes.io/component": "node"}})
        self.api.patch("pods", "oxbow-node/status", "oxbow", status={"containerStatuses": [{"name": "daemon", "state": {"running": {}}}]})
        for namespace in ("shop", "bank"):
            server.namespace(namespace)

    def driver_restart(self, *options):
        self.driver.kill()
        self.driver.options = options
        self.driver.start()

    def plugin(self, *words, status=0):
        done = subprocess.run([self.folder / "kubectl-oxbow", "reclaim", "--yes", *words], capture_output=True, text=True, check=False,
                              env={"PATH": f"{self.folder}:{os.environ['PATH']}", "KUBECONFIG": self.server.kubeconfig,
                                   "HOME": self.folder})
        expect(done.returncode == status, f"status {done.returncode}: {done.stdout}{done.stderr}")
        return done.stdout

    def until(self, condition, what):
        return wait(lambda: self.provisioner.provision() or condition(), what)

    def create(self, claim, size="2Mi"):
        namespace, name = claim.split("/")
        self.api.create(CLAIMS, name, namespace, spec={"storageClassName": "oxbow", "accessModes": ["ReadWriteOnce"], "volumeMode": "Block",
                                                       "resources": {"requests": {"storage": size}}})

    def claim(self, claim):
        return self.api.get(CLAIMS, *reversed(claim.split("/")))

    def bound(self, claim):
        """Its volume's id, once the operator knows it."""
        self.until(lambda: self.claim(claim)["status"]["phase"] == "Bound", f"{claim} to be bound")
        volume_id = self.api.get(VOLUMES, self.claim(claim)["spec"]["volumeName"])["spec"]["csi"]["volumeHandle"]
        wait(lambda: self.node.api.volume(volume_id)["claim"] == claim, f"the name of {claim}")
        return volume_id

    def filled(self, claim):
        self.create(claim)
        volume_id = self.bound(claim)
        self.node.qemu_io(volume_id, "write -P 7 0 4k")
        return volume_id

    def delete(self, claim, policy):
        """Returns the name of its PersistentVolume."""
        name = self.claim(claim)["spec"]["volumeName"]
        self.api.patch(VOLUMES, name, spec={"persistentVolumeReclaimPolicy": policy})
        self.api.delete(CLAIMS, *reversed(claim.split("/")))
        wait(lambda: self.api.get(VOLUMES, name)["status"]["phase"] == "Released", "a released volume")
        if policy == "Delete":
            self.until(lambda: name not in self.provisioner.volumes(), "the end of the PersistentVolume")
        return name

    def forget(self, claim):
        name = self.delete(claim, "Retain")
        self.api.delete(VOLUMES, name)
        wait(lambda: name not in self.provisioner.volumes(), "the end of the PersistentVolume")

    def events(self, claim):
        uid = self.claim(claim)["metadata"]["uid"]
        return " ".join(e["message"] for e in self.api.items("events", claim.split("/")[0]) if e["involvedObject"].get("uid") == uid)

    def event_wait(self, claim, text):
        self.until(lambda: text in self.events(claim), f"an event of {claim} with '{text}'")

    def publish(self, volume_id, node):
        self.driver.controller("ControllerPublishVolume", volume_id=volume_id, node_id=node.name, volume_capability=DISK)


@contextlib.contextmanager
def site():
    with (control_plane() as server, clusters.quick_cluster() as (directory, nodes),
          process(f"{directory}/binder.log", f"{apiserver.PROGRAMS}/kube-controller-manager", f"--kubeconfig={server.kubeconfig}",
                  "--leader-elect=false", "--secure-port=0", "--controllers=persistentvolume-binder", "--pvclaimbinder-sync-period=2s"),
          process(f"{directory}/operator.log", OXBOW_CSI, "--operator", f"--socket={nodes[0].socket}", "--remove-nodes-after=off",
                  *server.flags("oxbow", server.token_file), env={**os.environ, "POD_NAME": "operator"})):
        driver = Driver(nodes[0].directory, nodes[0], attach_test.Host(nodes[0].directory, nodes[0].socket))
        driver.start()
        try:
            yield Site(server, nodes, driver)
        finally:
            driver.kill()


def a_claim_gets_its_own_volume_unless_a_persistent_volume_names_it():
    with site() as it:
        db, kept = it.filled("shop/db"), it.filled("shop/kept")
        it.publish(db, it.nodes[1])
        it.forget("shop/db")
        retained = it.delete("shop/kept", "Retain")
        it.create("bank/db")
        expect(it.bound("bank/db") not in (db, kept), "data has crossed namespaces")

        it.create("shop/kept")
        it.event_wait("shop/kept", "waits for its previous volume")
        it.create("shop/db", "4Mi")
        expect(it.bound("shop/db") == db and it.node.api.volume(db)["size_bytes"] == 4 * MIB, "not its own volume, at its new size")
        it.delete("shop/db", "Delete")  # as Helm does after its timeout
        it.driver_restart(ON)  # there is no such target, and none is needed
        it.create("bank/kept")
        it.create("shop/db", "1Mi")
        expect(it.bound("shop/db") == db, "the volume was lost with a claim that no pod had used")
        expect([it.claim(claim)["status"]["phase"] for claim in ("shop/kept", "bank/kept")] == ["Pending"] * 2, "a volume that is not free")
        expect(retained in it.plugin("shop/kept", status=1), "the plugin takes a volume that is not free")
        it.api.delete(VOLUMES, retained)
        expect(it.bound("shop/kept") == kept and content(it.node, kept)[0] == 7, "not its own volume")

        it.publish(db, it.nodes[2])
        volume = it.node.api.volume(db)
        expect([holder["node"] for holder in volume["lease"]["holders"]] == [it.nodes[2].name], f"{volume['lease']}")
        wait(lambda: not it.node.api.volume(db)["labels"], "the end of the labels")
        it.driver.controller("ControllerUnpublishVolume", volume_id=db, node_id=it.nodes[2].name)
        it.delete("shop/db", "Delete")
        wait(lambda: db not in [v["id"] for v in it.node.api.volumes()], "the deletion of a volume that was attached")
        expect("started empty" not in it.events("shop/kept"), it.events("shop/kept"))


def an_empty_claim_hears_where_its_data_is_and_the_plugin_brings_it_back():
    with site() as it, harness.scratch_dir() as folder:
        old = {claim: it.filled(claim) for claim in ("shop/bound", "shop/later", "shop/former", "shop/backup", "shop/trash")}
        it.node.oxbow("target", "add", "t", f"file://{folder}", "--no-encrypt")
        it.node.oxbow("backup", "create", "shop/backup", "monday", "--wait")
        it.node.oxbow("cluster", "set", "--trash-for", "0")  # so that only its backup is left
        it.delete("shop/backup", "Delete")
        it.node.oxbow("target", "remove", "t")
        it.node.oxbow("cluster", "set", "--trash-for", "1d")
        it.delete("shop/trash", "Delete")
        for claim in ("shop/bound", "shop/later", "shop/former"):
            it.forget(claim)
        it.driver_restart("--restore-except=shop/bound,shop/former")
        for claim in ("shop/new", "shop/backup", "shop/trash", "shop/bound", "shop/former"):
            it.create(claim)
        empty = it.bound("shop/bound")
        it.event_wait("shop/bound", "kubectl oxbow reclaim shop/bound")
        wait(lambda: "shop/bound" in it.server.kubectl("get", "oxbowvolumes", "-ojsonpath={..formerClaim}"), "the former claim in kubectl")
        it.event_wait("shop/trash", "kubectl oxbow volume undelete")
        it.node.oxbow("target", "add", "t", f"file://{folder}", "--no-encrypt")
        it.event_wait("shop/backup", f"kubectl oxbow restore shop/backup {old['shop/backup']}@monday --target t")
        expect("started empty" not in it.events("shop/new"), it.events("shop/new"))
        it.bound("shop/former")
        it.delete("shop/former", "Delete")
        it.driver_restart()

        expect("nothing to reclaim" in it.plugin("-n", "bank"), "it works in another namespace")
        expect("no volume" in it.plugin("bank/later", "--volume", old["shop/later"], status=1), "data can cross namespaces")
        it.node.oxbow("volume", "undelete", old["shop/trash"])
        it.plugin("--all")
        for claim in ("shop/later", "shop/former"):
            it.create(claim)
        del old["shop/backup"]
        expect({claim: it.bound(claim) for claim in old} == old, "not their own volumes")
        expect("nothing to reclaim" in it.plugin("--all"), "a repeat changes them back")
        it.plugin("shop/bound", "--volume", f"replaced-{empty}")
        expect(it.bound("shop/bound") == empty, "there is no way back")


def the_advice_leads_to_the_latest_data_also_if_snapshots_kept_the_deleted_volume():
    with site() as it:
        it.node.oxbow("cluster", "set", "--trash-for", "1d")
        it.filled("shop/db")
        it.delete("shop/db", "Delete")
        latest = it.filled("shop/db")
        it.node.oxbow("snapshot", "create", latest, "keep")
        it.node.qemu_io(latest, "write -P 8 0 4k")
        it.delete("shop/db", "Delete")
        (entry,) = (e["id"] for e in it.node.oxbow("trash", "list")["entries"] if e["volume_id"] == latest)
        it.create("shop/db")
        it.event_wait("shop/db", f"volume undelete {entry} earlier-{entry[:8]}, and then")
        it.node.oxbow("volume", "undelete", entry, f"earlier-{entry[:8]}")
        it.plugin("shop/db")
        it.node.qemu_io(it.bound("shop/db"), "read -P 8 0 4k")


def the_plugin_can_be_killed_after_each_change_and_starts_no_pod_on_half_of_the_data():
    with plugin_world.world_running() as world:
        def handles():
            with contextlib.suppress(Refused):
                return [world.volume_of(app.namespace, claim)["spec"]["csi"]["volumeHandle"] for claim in app.claims]
            return []

        app = App(world, storageClassName="oxbow")
        old = [clusters.placed_volume_make(world.daemon, 1, f"old-{claim}") for claim in app.claims]
        new = handles()
        for volume_id, claim in zip(old, app.claims):
            world.daemon.api.call("PUT", f"/v1/volumes/{volume_id}/claim", {"claim": f"{app.namespace}/{claim}"})
        seen = set()

        def is_new(changes):
            is_first = changes[-1] not in seen
            seen.add(changes[-1])
            return is_first

        while world.plugin("reclaim", "-n", app.namespace, "--yes", kills=is_new) is None:
            with world.lock:
                expect(handles() in (old, new) or not world.api.items("pods", app.namespace), f"a pod has {handles()}")
        app.expect_intact()
        expect(len(seen) > 8 and handles() == old, f"after {len(seen)} kills: {handles()}")
        expect({v["id"] for v in world.daemon.api.volumes()} == {*old, *new}, "a volume was deleted")
        policies = [world.volume_of(app.namespace, claim)["spec"]["persistentVolumeReclaimPolicy"] for claim in app.claims]
        expect(policies == ["Delete"] * 2, f"{policies}")
        expect(not world.api.call("GET", "/api/v1/namespaces/storage/configmaps")["items"], "its record is left")


TESTS = (a_claim_gets_its_own_volume_unless_a_persistent_volume_names_it,
         an_empty_claim_hears_where_its_data_is_and_the_plugin_brings_it_back,
         the_advice_leads_to_the_latest_data_also_if_snapshots_kept_the_deleted_volume,
         the_plugin_can_be_killed_after_each_change_and_starts_no_pod_on_half_of_the_data)

if __name__ == "__main__":
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
