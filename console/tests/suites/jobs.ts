// Background jobs.
import assert from "node:assert/strict";
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import type { Schemas } from "../../src/api";
import { type Tests, act, actByCommand, actionsOn, go, inspect, openAction, submit } from "../world";

export const tests: Tests = {
  async "a backup is throttled and cancelled"({ nodes: [a, b], folder, visit }) {
    mkdirSync(join(folder, "share"));
    await a.shell(`oxbow volume create db --size 1G --replicas 2; oxbow target add nas file://${folder}/share`);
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
};
