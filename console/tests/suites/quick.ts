// The tests of `make test`.
import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdirSync } from "node:fs";
import { request } from "node:http";
import { join } from "node:path";
import type { Schemas } from "../../src/api";
import { until } from "../cluster";
import { MARKUP, type Tests, act, actionsOn, go, populate, takeSecret, viewsOf, violations } from "../world";

export const tests: Tests = {
  async "every page is accessible, keeps markup as text, and shows a read-only token no action"(world) {
    const [a, b] = world.nodes;
    const id = await populate(world);
    const share = join(world.folder, "<b>share");
    mkdirSync(share);
    await a.oxbow("target", "add", "nas", `file://${share}`, "--no-encrypt");
    // Names and labels cannot hold markup, but the event of such an attempt does.
    const refused = request({ socketPath: a.socket, method: "DELETE", path: "/v1/volumes/<b>bold" }).end();
    await once(refused, "response");
    const { token = "" } = await a.oxbow<Schemas["Token"]>("token", "create", "viewer", "--role", "read");

    const page = await world.visit(b.url);
    await page.getByLabel("Or paste an API token").fill(`viewer.${"0".repeat(64)}`);
    await page.keyboard.press("Enter");
    await page.getByText("The cluster does not know that token.").waitFor();
    await page.getByLabel("Or paste an API token").fill(` Bearer ${token} `);
    await page.keyboard.press("Enter");
    await page.getByText(/^token viewer\s*read-only$/).waitFor();
    for (const [view, text] of viewsOf(id)) {
      await go(page, view, text);
      assert.deepEqual(await violations(page), [], view);
      assert.deepEqual(await actionsOn(page), [], view);
      assert.equal(await page.locator("main :is(img, b:not(.key b))").count(), 0, view);
    }
    await page.getByText("failed to delete volume <b>bold").waitFor();
    await go(page, "nodes", `zone ${MARKUP}a`);
    await go(page, "protection", "<b>share");
    await go(page, `protection?target=${encodeURIComponent(MARKUP)}`, `Backups in ${MARKUP}`);
    await page.getByRole("alert").getByText("<img src=x").waitFor();
    assert.equal(await page.evaluate("window.ran"), undefined);
    const deletion = (bearer: string) => fetch("v1/volumes/db", { method: "DELETE", headers: { Authorization: `Bearer ${bearer}` } }).then(({ status }) => status);
    assert.equal(await page.evaluate(deletion, token), 403);

    await b.oxbow("token", "revoke", "viewer");
    await page.getByText("Your login has expired, or was revoked.").waitFor();
  },

  async "the drawing shows a killed primary, the fail-over and the rebuild, and a page outlives its daemon"({ nodes: [a, b, c], visit }) {
    const page = await visit(await b.link());
    await go(page, "volumes", "There are no volumes yet");
    assert.equal(await act(page, ["Create volume"], { Name: "logs", Size: "1 GiB" }), "oxbow volume create logs --size 1G --replicas auto");
    await until("three replicas", async () => (await b.volume("logs")).health === "healthy");
    await b.oxbow("volume", "move", "logs", "--to", "node-a");
    const [primary, replicas] = [page.getByRole("list", { name: "Primary" }), page.getByRole("list", { name: "Replicas" })];
    await primary.getByText(/node-a\s*serving/).waitFor();

    await a.kill();
    const killed = Date.now();
    await primary.getByText(/node-a\s*unreachable/).waitFor({ timeout: 20_000 });
    console.log(`  the drawing showed the kill after ${Date.now() - killed} ms`);
    await primary.getByText(/node-[bc]\s*serving/).waitFor();
    await replicas.getByText(/node-a\/ssd1\s*offline/).waitFor();

    const next = (await b.volume("logs")).node === b.name ? b : c;
    await next.io("logs", "write -P 1 0 32M");
    await next.oxbow("job", "throttle", "1M");
    await a.start();
    await replicas.getByRole("progressbar", { name: "Rebuild on node-a" }).waitFor();
    await next.oxbow("job", "throttle", "none");
    await replicas.getByText(/node-a\/ssd1\s*in sync/).waitFor();

    await b.kill();
    await page.getByRole("alert").getByText("Stale").waitFor();
    assert.equal(await replicas.getByRole("listitem").count(), 3);
    await b.start();
    await until("all alerts to go", async () => !(await page.getByRole("alert").count()));
    await until("a healthy volume", async () => (await c.volume("logs")).health === "healthy");
    await c.oxbow("volume", "grow", "logs", "--size", "2G");
    await page.getByText("2 GiB").first().waitFor();
  },

  async "a token is created, shown once and revoked"({ nodes: [a], visit }) {
    const page = await visit(await a.link());
    await go(page, "settings", "There are no tokens");
    assert.equal(await act(page, ["Create token"], { Name: "grafana" }), "oxbow token create grafana --role read --expires 90d");
    const secret = await takeSecret(page);
    assert.equal(await a.roleOf(secret), "read");
    await act(page, ["Revoke grafana"], {}, "grafana");
    assert.equal(await a.roleOf(secret), undefined);
  },
};
