// Makes the pictures in docs/. With a folder as its argument, makes one of every page there: healthy and degraded, light, dark and on a phone.
import assert from "node:assert/strict";
import { mkdirSync } from "node:fs";
import { createServer } from "node:http";
import { join } from "node:path";
import { setTimeout as pause } from "node:timers/promises";
import type { Page } from "playwright-core";
import { LIMIT_MS, background, freePort, run, stop, until, withBrowser, withCluster } from "./cluster";

const folder = process.argv[2];
const LOOKS = {
  light: { viewport: { width: 1200, height: 800 }, colorScheme: "light" },
  dark: { viewport: { width: 1360, height: 860 }, colorScheme: "dark" },
  phone: { viewport: { width: 375, height: 740 }, colorScheme: "light", isMobile: true },
} as const;
const GRAPH_MS = folder ? 30_000 : 305_000; // of load, so that the graphs show nothing else

async function shoot(page: Page, path: string, fullPage = true): Promise<void> {
  await page.locator("h1").waitFor();
  await until("the page to load", async () => !(await page.locator(".loading").count()));
  await pause(700); // for what loads without a placeholder
  await page.screenshot({ path, fullPage });
}

/** With a palette, a picture takes a third of the space. */
async function shootForDocs(page: Page, name: string): Promise<void> {
  await shoot(page, `../docs/${name}.png`, false);
  await run("pngquant", ["--force", "--strip", "--nofs", "--ext=.png", `../docs/${name}.png`]);
}

const hookPort = await freePort();
createServer((_request, answer) => answer.end()).listen(hookPort, "127.0.0.1").unref();

await withCluster(({ nodes: [a, b, c], folder: top }) =>
  withBrowser(async (browser) => {
    mkdirSync(join(top, "backups"));
    await a.shell(`oxbow target add nas file://${top}/backups --no-encrypt
      oxbow notify add on-call http://127.0.0.1:${hookPort}/ --delay 10s
      oxbow volume create orders-db --size 20G --label tier=db,team=shop
      oxbow volume create search-index --size 8G --label team=shop`);
    await b.shell("oxbow volume create media --size 40G; oxbow volume create metrics --size 10G --label team=ops");
    await c.shell("oxbow volume create build-cache --size 16G");
    for (const [name, mib] of Object.entries({ "orders-db": 400, "search-index": 37, media: 112, metrics: 21, "build-cache": 54 })) {
      const { node } = await a.volume(name);
      await [a, b, c].find((daemon) => daemon.name === node)?.io(name, `write -P 1 0 ${mib}M`);
    }
    await a.shell(`oxbow snapshot create orders-db before-upgrade; oxbow volume scrub orders-db
      oxbow schedule create nightly --cron '0 3 * * *' --backup nas --all-volumes --keep-daily 14; oxbow schedule run nightly --wait
      oxbow schedule create hourly --cron @hourly --snapshot --label tier=db --keep-last 24; oxbow backup verify orders-db; oxbow job throttle 6M`);
    const { id, node: primary } = await a.volume("orders-db");
    assert.equal(primary, a.name);
    const fio = ["--name=load", "--ioengine=nbd", `--uri=${a.nbd("orders-db")}`, "--rw=randrw", "--bs=16k", "--size=48M", "--iodepth=4", "--rate_iops=300,120", "--rate_process=poisson", "--time_based", "--runtime=900", "--thread"];
    const load = background("fio", fio);
    const pages: Record<string, Page> = {};
    for (const [look, options] of Object.entries(LOOKS).slice(0, folder ? undefined : 1)) {
      const page = (pages[look] = await (await browser.newContext({ ...options, locale: "en-GB" })).newPage());
      page.setDefaultTimeout(LIMIT_MS);
      await page.goto(a.url);
      if (folder) await shoot(page, join(folder, `login-${look}.png`));
      await page.goto(await a.link());
      await page.getByRole("navigation", { name: "Main" }).waitFor();
    }
    const page = pages.light as Page;
    const tour = async (state: string) => {
      const views = { overview: "", volumes: "volumes", volume: `volumes/${id}`, nodes: "nodes?what-if=node-b", protection: "protection?target=nas", history: "history", jobs: "jobs", notifications: "notifications", events: "events", audit: "events/audit", settings: "settings" };
      for (const [name, view] of Object.entries(folder ? views : {})) {
        await Promise.all(
          Object.entries(pages).map(async ([look, page]) => {
            await page.goto(`${a.url}#/${view}`);
            await shoot(page, join(folder ?? "", `${name}-${state}-${look}.png`), name !== "events");
          }),
        );
      }
    };
    await pause(GRAPH_MS);
    await tour("healthy");
    for (const [name, view] of Object.entries(folder ? {} : { overview: "", volumes: "volumes", protection: "protection" })) {
      await page.goto(`${a.url}#/${view}`);
      await shootForDocs(page, `console-${name}`);
    }
    await c.kill();
    await until("a degraded volume", async () => (await a.volume("orders-db")).status?.replicas.some((replica) => replica.state === "offline"));
    await pause(folder ? 0 : 30_000); // for writes that the replica misses
    await tour("degraded");
    await c.start();
    await page.goto(`${a.url}#/volumes/${id}`);
    await until("a rebuild under way", async () => ((await a.volume("orders-db")).status?.rebuild_percent ?? 0) >= 40);
    await (folder ? shoot(page, join(folder, "volume-rebuilding.png"), false) : shootForDocs(page, "console"));
    await stop(load);
    if (!folder) return;
    for (const [look, page] of Object.entries(pages)) {
      await page.goto(`${a.url}#/volumes/${id}`);
      await page.getByLabel("More actions").click();
      await page.getByRole("button", { name: look === "light" ? "Set limits" : "Delete volume" }).click();
      await shoot(page, join(folder, `dialog-${look}.png`), false);
    }
    await page.keyboard.press("Escape");
    await a.kill();
    await page.getByRole("alert").getByText("Stale").waitFor();
    await shoot(page, join(folder, "stale.png"), false);
  }),
  { poolSize: "64G" },
);
