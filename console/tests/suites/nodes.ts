// Nodes and pools.
import assert from "node:assert/strict";
import { truncateSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { Schemas } from "../../src/api";
import { run, until, withCluster } from "../cluster";
import { type Tests, act, actByCommand, actionsOn, button, fill, go, inspect, openAction, populate, refused, submit } from "../world";

export const tests: Tests = {
  async "nodes are drained and maintained, a disk is replaced, and a support bundle is saved"(world) {
    const [a, b, c] = world.nodes;
    await populate(world);
    const page = await world.visit(await c.link());
    const duties = async () => (await a.oxbow<Schemas["NodeList"]>("node", "list")).nodes.map(({ name, duty }) => `${name} ${duty}`);
    await a.oxbow("volume", "create", "db2", "--size", "1M", "--replicas", "3");
    await go(page, "nodes?what-if=node-a", "1 volume unavailable");
    for (const [action, duty, overview] of [["Start maintenance", "maintenance", "1 in maintenance"], ["Drain", "draining", "no pool is eligible for its replica on node-c"]] as const) {
      await act(page, ["More for node-c", action]);
      await until(`node-c ${duty}`, async () => (await duties()).includes(`node-c ${duty}`));
      await go(page, "", overview);
      await go(page, "nodes", "node-c");
      await act(page, ["Return to service"]);
      await button(page, "Return to service").waitFor({ state: "detached" });
    }

    await act(page, ["More for node-b/ssd1", "Replace disk"], { "New disk or file": join(b.folder, "ssd2"), "Name of the new pool": "ssd2", Size: "4G" });
    await act(page, ["Remove node-b/ssd1"], {}, "ssd1");
    const { status } = await a.volume("db");
    assert.deepEqual(status?.replicas.map(({ node, pool, state }) => `${node}/${pool} ${state}`).sort(), ["node-a/ssd1 in-sync", "node-b/ssd2 in-sync", "node-c/ssd1 in-sync"]);

    const [download] = await Promise.all([page.waitForEvent("download"), act(page, ["Support bundle"])]);
    const { stdout } = await run("tar", ["xzOf", await download.path(), "--wildcards", "*/daemon/volumes.json"]);
    assert.equal((JSON.parse(stdout) as Schemas["VolumeList"]).volumes.filter(({ name }) => name === "db").length, 1);

    writeFileSync(join(world.folder, "master.key"), "no key");
    await go(page, "", "MasterKeyUnreadable");
  },

  async "a healthy pool with orphaned replicas is among the problems"({ nodes: [a, b], visit }) {
    await withCluster(async ({ nodes: [stranger] }) => {
      const disk = join(a.folder, "foreign");
      await stranger.oxbow("pool", "create", disk, "--name", "foreign", "--size", "1G");
      await until("a volume in that pool", () => stranger.api("POST", "/v1/volumes", { name: "db", size_bytes: 2 ** 20, copies: "foreign" }).catch(() => false));
      await stranger.kill();
      await a.oxbow("pool", "import", disk);
    });
    const page = await visit(await b.link());
    await go(page, "", "Pool node-a/foreign: ");
    await page.getByText("1 orphaned replica").first().waitFor();
  },

  async "another node's pool is added, grown and tagged"({ nodes: [a, b], visit }) {
    const page = await visit(await b.link());
    await go(page, "nodes", "node-a");
    const pool = () => a.api<Schemas["Pool"]>("GET", "/v1/pools/small");
    await act(page, ["More for node-a", "Add a pool"], { "New disk or file": join(a.folder, "small"), "Name of the new pool": "small", Size: "1G" });
    await openAction(page, ["More for node-a/small", "Grow pool"], { "New size": "512M" });
    await refused(page, "cannot be shrunk");
    await fill(page, { "New size": "2 GiB" });
    await submit(page);
    assert.equal((await pool()).space?.total_bytes, 2 * 2 ** 30);
    truncateSync(join(a.folder, "small"), 3 * 2 ** 30);
    await act(page, ["More for node-a/small", "Grow pool"]);
    assert.equal((await pool()).space?.total_bytes, 3 * 2 ** 30);
    await actByCommand(page, b, ["More for node-a/small", "Grow pool"], { "New size": "4G" });
    assert.equal((await pool()).space?.total_bytes, 4 * 2 ** 30);

    const tags = async () => (await b.api<Schemas["PoolRecordList"]>("GET", "/v1/pool-records")).pools.find(({ name }) => name === "small")?.tags;
    await act(page, ["More for node-a/small", "Set tags"], { Tags: "fast, nvme" });
    await until("the tags", async () => (await tags()) === "fast,nvme");
    await page.getByText("nvme", { exact: true }).waitFor();
    await actByCommand(page, b, ["More for node-a/small", "Set tags"], { Tags: "" });
    await until("no tags", async () => (await tags()) === "");
    await actByCommand(page, b, ["More for node-a", "Add a pool"], { "New disk or file": join(a.folder, "third"), "Name of the new pool": "third", Size: "1G" });
    await a.api("GET", "/v1/pools/third");
  },

  async "a rebalance is shown, started and stopped"({ nodes: [a, b], visit }) {
    await a.shell(`oxbow cluster set --rebalance off; oxbow pool create ${a.folder}/small --name small --size 512M; oxbow pool tag small near`);
    for (const name of ["one", "two", "three"]) {
      await a.oxbow("volume", "create", name, "--size", "64M", "--replicas", "1", "--tags", "near");
      await a.io(name, "write -P 1 0 48M");
      await a.oxbow("volume", "set", name, "--tags", "");
    }
    await a.oxbow("job", "throttle", "1M");
    const plan = () => b.api<Schemas["Rebalance"]>("GET", "/v1/cluster/rebalance");
    const before = await until("planned moves", async () => ((await plan()).moves.length > 1 ? plan() : undefined));
    const viewer = await visit(await b.link("--role", "read"));
    await go(viewer, "nodes", "Automatic rebalancing is off.");
    assert.deepEqual(await actionsOn(viewer), []);
    const page = await visit(await b.link());
    await go(page, "nodes", "Automatic rebalancing is off.");
    await page.getByRole("table", { name: "Planned moves" }).getByText("node-a/small").first().waitFor();
    await inspect(page, "rebalance");
    await act(page, ["Rebalance now"]);
    assert.equal((await plan()).is_requested, true);
    await act(page, ["Stop rebalancing"]);
    assert.equal((await plan()).is_requested, false);
    await actByCommand(page, b, ["Rebalance now"]);
    await a.oxbow("job", "throttle", "none");
    await until("a smaller spread", async () => (await plan()).spread_percent < before.spread_percent);
  },
};
