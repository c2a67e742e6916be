// The audit trail.
import assert from "node:assert/strict";
import type { Schemas } from "../../src/api";
import { until } from "../cluster";
import { type Tests, button, go, inspect } from "../world";

export const tests: Tests = {
  async "the audit trail says who deleted a volume, also after that node has died"({ nodes: [a, b, c], visit }) {
    const { id } = await a.oxbow<Schemas["Volume"]>("volume", "create", "db", "--size", "1M", "--pools", "node-a/ssd1");
    const { token } = await a.oxbow<Schemas["Token"]>("token", "create", "cleaner", "--role", "operate");
    assert.equal((await fetch(`${a.url}v1/volumes/db`, { method: "DELETE", headers: { Authorization: `Bearer ${token}` } })).status, 204);
    await assert.rejects(b.api("DELETE", "/v1/volumes/<b>bold"));
    await b.oxbow("volume", "create", "other", "--size", "1M");
    for (let i = 0; i < 60; i++) await b.api("PATCH", "/v1/volumes/other/labels", { labels: { round: String(i) } });

    const page = await visit(await c.link("--role", "read"));
    const rows = page.getByRole("table", { name: "Audit trail" }).locator("tbody tr");
    const deletion = rows.filter({ hasText: /token cleaner.*delete volume db.*DELETE \/v1\/volumes\/db/ });
    await go(page, `volumes/${id}`, "No such volume");
    await page.getByRole("link", { name: "audit trail" }).click();
    await deletion.waitFor();
    await page.getByLabel("Volume", { exact: true }).fill("");
    await until("the latest page", async () => (await rows.count()) === 50);
    assert.equal(await deletion.count(), 0);
    await button(page, "Older").click();
    await deletion.waitFor();
    await rows.getByText("DELETE /v1/volumes/<b>bold").waitFor();
    assert(await button(page, "Older").isDisabled());
    await inspect(page, "audit");

    await page.getByLabel("Caller").fill("CLEAN");
    await until("one caller's entries", async () => (await rows.count()) === 1 && (await deletion.count()) === 1);
    await page.getByLabel("Volume", { exact: true }).fill("other");
    await page.getByText("No entry matches").waitFor();
    await a.kill();
    await page.getByLabel("Volume", { exact: true }).fill(" db ");
    await page.getByText("No answer from node-a").waitFor();
    await deletion.waitFor();
  },
};
