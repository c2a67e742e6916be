// Volumes and their snapshots.
import assert from "node:assert/strict";
import type { Schemas } from "../../src/api";
import { until } from "../cluster";
import { type Tests, act, actByCommand, fill, go, inspect, openAction, refused, submit } from "../world";

export const tests: Tests = {
  async "a volume is grown, limited, snapshotted, reverted, cloned, attached and deleted"({ nodes: [a, b], visit }) {
    const page = await visit(await b.link("--role", "operate"));
    // Of another node than the console's: a replicated volume, and a local one.
    for (const [name, placement] of [["db", ["--replicas", "2"]], ["solo", ["--pool", "ssd1"]]] as const) {
      const { id } = await a.oxbow<Schemas["Volume"]>("volume", "create", name, "--size", "64M", ...placement);
      await go(page, "volumes", name);
      await page.getByRole("link", { name, exact: true }).click();
      await act(page, ["Grow"], { "New size": "0.25g" });
      await act(page, ["More actions", "Set limits"], { IOPS: "5000", "Write bandwidth": "200M" });
      await act(page, ["More actions", "Set labels"], { Labels: "tier=db, team=shop" });
      await page.getByText("team=shop").waitFor();
      await act(page, ["More actions", "Set labels"], { Labels: "tier=web" });
      const { size_bytes, limits, labels } = await a.volume(name);
      assert.deepEqual([size_bytes, limits?.iops, limits?.write_bytes_per_s, labels], [256 << 20, 5000, 200 << 20, { tier: "web" }]);

      await a.io(name, "write -P 1 0 4M");
      await act(page, ["Snapshot"], { Name: "good" });
      await a.io(name, "write -P 2 0 4M");
      await until("the client to be gone", async () => !(await a.volume(name)).open_count);
      await act(page, ["More for good", "Revert to this"], {}, name);
      await a.io(name, "read -P 1 0 4M");
      await act(page, ["Clone good"]);
      await page.getByRole("heading", { name: `${name}-clone`, exact: true }).waitFor();
      await a.io(`${name}-clone`, "read -P 1 0 4M");
      await act(page, ["More actions", "Delete volume"], {}, `${name}-clone`);
      await go(page, `volumes/${id}`, "good");
      await act(page, ["More for good", "Delete snapshot"], {}, "good");
      await page.getByText("No snapshots or backups yet").waitFor();

      await act(page, ["More actions", "Set replicas"], { Replicas: "3 replicas" });
      await until("three replicas", async () => (await a.volume(name)).status?.in_sync === 3);
      await act(page, ["More actions", "Attach"], { Node: "node-c" });
      const wanted = async () => (await b.oxbow<Schemas["AttachmentList"]>("attachment", "list", "--all")).attachments.map(({ node, is_exclusive }) => [node, is_exclusive]);
      assert.deepEqual(await wanted(), [["node-c", true]]);
      await act(page, ["Detach"]);
      assert.deepEqual(await wanted(), []);
      await act(page, ["More actions", "Scrub"]);
      await page.locator("dt:text('Last scrub') + dd time").waitFor();
    }
    await go(page, "nodes", "node-a");
    assert.equal(await page.getByText("Replace disk").count(), 0, "an operator sees an administrator's action");

    await go(page, "volumes", "solo");
    await page.getByLabel("Select all on this page").check();
    assert.equal(await act(page, ["Snapshot"], { Name: "both" }), "oxbow snapshot create db both\noxbow snapshot create solo both");
    await act(page, ["Delete"], {}, "2 volumes");
    await page.getByText("There are no volumes yet").waitFor();

    await act(page, ["Create volume"], { Name: "secret", Encryption: "With master key default" });
    await page.getByText("with master key default").waitFor();
    assert((await a.volume("secret")).encrypted);
  },

  async "a volume is protected, deleted, and brought back from the trash"({ nodes: [a, b], visit }) {
    await a.shell("oxbow volume create db --size 1M --replicas 2; oxbow volume create junk --size 1M --pool ssd1");
    const { id } = await a.volume("db");
    const page = await visit(await b.link("--role", "admin"));
    await go(page, "settings", "Rebalancing");
    await act(page, ["Edit settings"], { "Keep deleted volumes for": "2d" });
    await go(page, `volumes/${id}`, "Data path");
    await act(page, ["More actions", "Protect from deletion"], {});
    await a.shell("! oxbow volume delete db --yes && oxbow volume delete junk --yes");
    await act(page, ["More actions", "Allow deletion"], {});
    await act(page, ["More actions", "Delete volume"], {}, "db");
    await page.getByRole("heading", { name: "Trash" }).waitFor();
    await inspect(page, "trash");
    await act(page, ["Undelete db"], {});
    assert.equal((await a.volume("db")).id, id);
    await act(page, ["Purge junk"], {}, "junk");
    assert.deepEqual((await a.api<Schemas["TrashList"]>("GET", "/v1/trash")).entries, []);
    await a.shell("oxbow snapshot create db small && oxbow volume grow db --size 2M && oxbow volume revert db@small --yes");
    await page.reload();
    await act(page, ["Undo the revert of db"], {}, "db");
    assert.equal((await a.volume("db")).size_bytes, 2 << 20);
  },

  async "volumes are renamed, and snapshotted as a group"({ nodes: [a, b], visit }) {
    await a.shell("oxbow volume create db --size 1M --replicas 2; oxbow volume create solo --size 1M --pool ssd1; oxbow volume create other --size 1M --replicas 1");
    const page = await visit(await b.link("--role", "operate"));
    for (const [name, renamed] of [["db", "data"], ["solo", "wal"]] as const) {
      const { id } = await a.volume(name);
      await go(page, `volumes/${id}`, "Data path");
      await openAction(page, ["More actions", "Rename"], { "New name": "other" });
      if (name === "db") await refused(page, /other.*exists|already.*other|other.*already/);
      await fill(page, { "New name": renamed });
      await submit(page);
      await page.getByRole("heading", { name: renamed, exact: true }).waitFor();
      assert.equal((await a.volume(renamed)).id, id);
      assert.deepEqual(await page.getByRole("alert").allInnerTexts(), []);
    }
    await actByCommand(page, a, ["More actions", "Rename"], { "New name": "log" });

    const groups = async () => (await a.api<Schemas["SnapshotGroupList"]>("GET", "/v1/snapshot-groups")).groups.map(({ name, state, snapshots }) => [name, state, ...snapshots.map(({ volume }) => volume).sort()].join(" ")).sort();
    await go(page, "volumes", "other");
    for (const name of ["data", "log"]) await page.getByLabel(`Select ${name}`).check();
    await act(page, ["Group snapshot"], { Name: "monday" });
    await actByCommand(page, b, ["Group snapshot"], { Name: "tuesday" });
    assert.deepEqual(await groups(), ["monday ready data log", "tuesday ready data log"]);
    await go(page, "protection", "tuesday");
    await inspect(page, "groups");
    await (await openAction(page, ["Delete group monday"])).getByText(/revert to or clone (data@monday, log@monday|log@monday, data@monday)/).waitFor();
    await submit(page, "monday");
    assert.deepEqual(await groups(), ["tuesday ready data log"]);
    await go(page, `volumes/${(await a.volume("data")).id}`, "in group tuesday");
    await act(page, ["More for tuesday", "Delete group snapshot"], {}, "tuesday");
    assert.deepEqual(await groups(), []);
  },
};
