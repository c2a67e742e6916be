// Conditions, the cluster's past, and what the console puts into words.
import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdirSync, readFileSync } from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import type { Schemas } from "../../src/api";
import { callText } from "../../src/call_text";
import { cronText } from "../../src/cron_text";
import { exactTime, meaningsOf } from "../../src/format";
import { until } from "../cluster";
import { MARKUP, PHONE, type Tests, button, go, inspect, populate } from "../world";

const [DAY_S, GIB] = [86400, 2 ** 30];

/** 300 days in which usage grows by 2 GiB a day, with a pool added on the way. */
function longPast(): Schemas["ClusterHistory"] {
  const at = (daysAgo: number) => {
    const total_bytes = (daysAgo > 100 ? 600 : 900) * GIB;
    return { time_s: Math.floor(Date.now() / 1000) - daysAgo * DAY_S, replicas: 3, total_bytes, free_bytes: total_bytes - (700 - 2 * daysAgo) * GIB };
  };
  const samples = Array.from({ length: 150 }, (_, i) => {
    const ops = DAY_S * (200 + ((i * 37) % 90));
    return { ...at(300 - 2 * i), io_s: DAY_S, read_ops: ops, write_ops: ops / 2, read_bytes: ops * 16384, write_bytes: ops * 4096, read_us: ops * 300, write_us: ops * 450 };
  });
  const time = (daysAgo: number) => new Date(at(daysAgo).time_s * 1000).toISOString();
  const problems = Array.from({ length: 12 }, (_, i) => ({ name: "PoolLow", cause: `pool/${i}`, severity: "warning", message: MARKUP, began: time(40 * i + 3), ended: time(40 * i), times: 2, stopped_count: 0 }));
  return { problems, messages: [{ time: time(3), channel: "ops", title: MARKUP, error: MARKUP }], samples, forecast: { ...at(0), window_s: 30 * DAY_S, growth_bytes_per_day: 2 * GIB, full_in_s: 100 * DAY_S } };
}

export const tests: Tests = {
  async "the banner follows the daemon's conditions, and a problem with its message stays in the history"({ nodes: [a, b, c], folder, visit }) {
    const server = createServer((_request, response) => response.end());
    await once(server.listen(0, "127.0.0.1").unref(), "listening");
    mkdirSync(join(folder, "nas"));
    await a.shell(`oxbow volume create db --size 64M --replicas 3; oxbow target add nas file://${folder}/nas --no-encrypt; oxbow backup create db first --wait`);
    const page = await visit(await b.link());
    await go(page, "", "Your data is safe");
    await page.getByRole("region", { name: "Advice" }).getByText("oxbow notify add").waitFor();
    await inspect(page, "overview-safe");
    await a.oxbow("notify", "add", "ops", `http://127.0.0.1:${(server.address() as AddressInfo).port}/`, "--delay", "1s");
    await c.shell("oxbow volume create solo --size 8M --replicas 1");

    await c.kill();
    await page.getByRole("heading", { name: /^1 of 2 volumes (has|may have) stopped$/ }).waitFor();
    const entries = page.getByRole("region", { name: "Needs attention" }).locator(".problem");
    await entries.getByRole("link", { name: "solo" }).waitFor();
    await until("one entry for one cause", async () => (await entries.count()) === 1);
    assert.doesNotMatch(await entries.innerText(), /node forget/);
    await inspect(page, "overview-stopped");
    await go(page, "history", "not over");
    await page.getByRole("table", { name: "Messages" }).getByText("node-c").first().waitFor();

    await c.start();
    await until("the problem's end", async () => !(await page.getByText("not over").count()));
    await page.getByRole("table", { name: "Past problems" }).getByRole("row").filter({ hasText: "node-c" }).getByText("stopped 1 volume").first().waitFor();
    await inspect(page, "history");
    server.close();
  },

  async "months of capacity are drawn with their forecast, and disks with their wear"({ nodes: [a], visit }) {
    const page = await visit(await a.link());
    await go(page, "history", "The forecast needs a day of history.");
    await go(page, "nodes", "CPU");
    await page.getByText(/\d+% busy · memory .* used of .* · network .*\/s in, .*\/s out/).first().waitFor();
    await page.route("**/v1/history/cluster", (route) => route.fulfill({ json: longPast() }));
    await page.route("**/v1/health/cluster*", async (route) => {
      const health = await a.api<Schemas["ClusterHealth"]>("GET", "/v1/health/cluster");
      const disk = { model: "Samsung SSD 870 EVO 1TB", serial: "S6PUNX0R123456", wear_percent: 0, temperature_celsius: 41 };
      await route.fulfill({ json: { ...health, pools: health.pools.map((pool) => (pool.node === "node-a" ? { ...pool, disk } : pool)) } });
    });
    await page.getByRole("table", { name: "Pools of node-a" }).getByText(/870 EVO 1TB\s*serial S6PUNX0R123456\s*0% worn · 41\s°C/).waitFor();
    await inspect(page, "disks");
    for (const view of ["", "history"]) {
      await go(page, view, "Full in 100 days");
      await page.getByText(/used 700\sGiB\s*usable 900\sGiB/).waitFor();
      await inspect(page, `months-${view || "overview"}`);
    }
    const graph = page.locator(".graph").first();
    assert((await graph.locator("svg text").count()) >= 4, "the axes have no labels");
    for (const look of ["solid", "dotted", "dashed"]) assert.match((await graph.locator(`.line.${look}`).first().getAttribute("d")) ?? "", /^M[\d. L]+h0$/);
    await graph.locator("svg").hover({ position: { x: 70, y: 60 } });
    await graph.locator("h3").getByText(/^at /).waitFor();
    assert.doesNotMatch(await graph.locator("figcaption").innerText(), /used 700\sGiB/);
    await button(page, "Show older (2)").click();
    assert.equal(await page.getByRole("table", { name: "Past problems" }).getByText(MARKUP).count(), 12);
    assert.equal(await page.evaluate("window.ran"), undefined);
    await page.unrouteAll({ behavior: "ignoreErrors" });
  },

  async "on a phone, every page is in the navigation, and nothing touches the edge"({ nodes: [a, , c], visit }) {
    await c.kill();
    const page = await visit(await a.link(), PHONE);
    await page.locator("header").getByText("needs attention").waitFor();
    const box = await button(page, "Log out").boundingBox();
    assert(box && box.x + box.width <= PHONE.viewport.width - 8, "Log out touches the edge");
    const navigation = page.getByRole("navigation", { name: "Main" });
    assert.equal(await navigation.getByRole("link").count(), 4);
    await button(page, "More pages").click();
    assert.equal(await navigation.getByRole("link").count(), 9);
    if (process.env.OXBOW_SCREENSHOTS) await page.screenshot({ path: join(process.env.OXBOW_SCREENSHOTS, "navigation-phone.png") });
    await navigation.getByRole("link", { name: "Notifications" }).click();
    await page.getByText("There are no channels").waitFor();
    assert.equal(await navigation.getByRole("link").count(), 4);
  },

  "a time that the clocks showed twice has two meanings, each with its zone"() {
    const zone = process.env.TZ;
    process.env.TZ = "America/St_Johns";
    try {
      assert.deepEqual(meaningsOf("2026-11-01T01:30:00.25").map(exactTime), ["2026-11-01 01:30:00.250 UTC-2:30", "2026-11-01 01:30:00.250 UTC-3:30"]);
      assert.deepEqual(meaningsOf("2026-11-01T02:30"), [Date.parse("2026-11-01T06:00Z")]);
      assert.deepEqual([...meaningsOf("2026-03-08T02:30"), ...meaningsOf("")], []);
    } finally {
      if (zone === undefined) delete process.env.TZ;
      else process.env.TZ = zone;
    }
    return Promise.resolve();
  },

  async "API calls, schedules and attachments are put into words"(world) {
    const [a] = world.nodes;
    const id = await populate(world);
    await a.oxbow("schedule", "create", "nightly", "--cron", "0 2 * * *", "--snapshot", "--all");
    await a.api("POST", `/v1/volumes/${id}/lease`, { node: "node-b" });
    const page = await world.visit(await a.link());
    await go(page, "protection", "daily at 02:00");
    await go(page, "volumes", "scratch");
    await page.getByRole("row", { name: /\bdb\b/ }).locator('[data-label="Attached to"]').getByText("node-b").waitFor();
    await inspect(page, "volumes");
    for (const view of [`volumes/${id}`, "events"]) {
      await go(page, view, "asked to take snapshot first of db");
      assert.doesNotMatch(await page.locator("main").innerText(), /\/v1\/|process \d/);
    }
    await go(page, `volumes/${id}`, "None is listed. Any host may connect over NVMe/TCP.");

    const crons = {
      "@hourly": "every hour",
      "*/15 * * * *": "every 15 minutes",
      "30 */6 * * *": "every 6 hours at :30",
      "5 2,14 * * MON-FRI": "Monday to Friday at 02:05 and 14:05",
      "0 3 * * 6,7": "Saturday and Sunday at 03:00",
      "0 0 1 * *": "monthly on day 1 at 00:00",
    };
    for (const [cron, text] of Object.entries(crons)) assert.equal(cronText(cron), text);
    for (const cron of ["*/7 * * * *", "0 */5 * * *", "0 0 1 * 1", "0 4 1 1 *", "0 3 * * 1-5/2", "0 9-17 * * *", "*/5 3 * * *", "constructor"]) assert.equal(cronText(cron), undefined, cron);

    assert.equal(callText("GET /v1/backups/wal%40first/data"), "read backup wal@first");
    const { paths } = JSON.parse(readFileSync("../docs/openapi.json", "utf8")) as { paths: Record<string, object> };
    const calls = Object.entries(paths).flatMap(([path, methods]) => Object.keys(methods).map((method) => `${method.toUpperCase()} ${path}`));
    const ofPrograms = /^(GET|PARAMETERS) |\/v1\/(host\/|cluster\/survey|snapshot-group-orders|token-changes|audit-copies)|^PATCH \/v1\/exports/;
    assert.deepEqual(calls.filter((call) => !ofPrograms.test(call) && !callText(call)), []);
  },
};
