// Background jobs.
import assert from "node:assert/strict";
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import type { Schemas } from "../../src/api";
import { until } from "../cluster";
import { type Tests, act, actByCommand, actionsOn, button, go, inspect, openAction, submit } from "../world";

export const tests: Tests = {
  async "a backup is throttled and cancelled"({ nodes: [a, b], folder, visit }) {
    mkdirSync(join(folder, "share"));
    await a.shell(`oxbow volume create db --size 1G --replicas 2; oxbow target add nas file://${folder}/share --no-encrypt`);
    await a.io("db", "write -P 1 0 256M");
    const { id, subject } = await a.api<Schemas["Job"]>("POST", "/v1/volumes/db/backups", { name: "slow", limit_bytes_per_s: 1 << 20 });
    const job = () => a.api<Schemas["Job"]>("GET", `/v1/jobs/${id}`);
    const viewer = await visit(await b.link("--role", "read"));
    await go(viewer, "jobs", "at most 1 MiB/s");
    assert.deepEqual(await actionsOn(viewer), []);
    const page = await visit(await b.link("--role", "operate"));
    await go(page, "jobs", "at most 1 MiB/s");
    await act(page, [`Throttle the backup of ${subject}`], { Limit: "1.5 MiB/s" });
    assert.equal((await job()).limit_bytes_per_s, 1.5 * 2 ** 20);
    await actByCommand(page, b, [`Throttle the backup of ${subject}`], { Limit: "1M" });
    assert.equal((await job()).limit_bytes_per_s, 1 << 20);
    await page.getByRole("progressbar").waitFor();
    await inspect(page, "jobs");
    await (await openAction(page, [`Cancel the backup of ${subject}`])).getByText("This backup will not exist").waitFor();
    await submit(page, subject);
    await page.getByRole("table", { name: "Ended within a day" }).getByText("cancelled", { exact: true }).waitFor();
    assert.equal((await job()).state, "cancelled");
  },

  async "another node's rebuild is listed, and copying is throttled on all nodes or on one"({ nodes: [a, b, c], visit }) {
    await a.oxbow("volume", "create", "db", "--size", "1G", "--pools", "node-a/ssd1");
    await a.io("db", "write -P 1 0 128M");
    const rates = () => Promise.all([a, b, c].map(async (node) => (await node.api<Schemas["JobList"]>("GET", "/v1/jobs")).rate_bytes_per_s / 2 ** 20));
    const page = await visit(await c.link("--role", "operate"));
    await go(page, "jobs", "Background copying: no limit");
    await act(page, ["Throttle copying"], { Limit: "1M" });
    assert.deepEqual(await rates(), [1, 1, 1]);
    await a.oxbow("replica", "add", "db", "node-b/ssd1");
    const rebuild = page.getByRole("row", { name: /^rebuild db.*node-a/ });
    await rebuild.getByRole("progressbar").waitFor();
    await actByCommand(page, c, ["Throttle copying"], { Limit: "5M", On: "node-c" });
    await page.getByText(/1.MiB\/s on node-a, node-b/).waitFor();
    await inspect(page, "rebuild");
    await go(page, "", "In progress");
    await go(page, "jobs", "rebuild");
    await act(page, ["Throttle copying"], { Limit: "2M", On: "node-b" });
    assert.deepEqual(await rates(), [1, 2, 5]);
    await act(page, ["Throttle copying"], { Limit: "" });
    assert.deepEqual(await rates(), [0, 0, 0]);
    await page.getByText("No job is running").waitFor();

    await b.kill();
    await page.getByText(/The rebuilds and merges of node-b.* cannot be listed now/).waitFor();
    await act(page, ["Throttle copying"], { Limit: "3M" });
    await page.getByRole("status").getByText(/on all nodes, except node-b/).waitFor();
  },

  async "another node's flatten is cancelled"({ nodes: [a, b], visit }) {
    await a.oxbow("volume", "create", "base", "--size", "1G", "--pool", "ssd1");
    await a.io("base", "write -P 1 0 128M");
    await a.shell("oxbow job throttle 1M; oxbow snapshot create base s; oxbow volume clone base@s twin --full");
    const { subject } = await until("the job", async () => (await a.api<Schemas["JobList"]>("GET", "/v1/jobs")).jobs.find(({ kind }) => kind === "flatten"));
    const page = await visit(await b.link("--role", "operate"));
    await go(page, "jobs", "flatten");
    assert.equal(await button(page, `Throttle the flatten of ${subject}`).count(), 0);
    await act(page, [`Cancel the flatten of ${subject}`]);
    const { is_flattening, is_clone } = await a.volume("twin");
    assert.deepEqual([is_flattening, is_clone], [false, true]);
  },
};
