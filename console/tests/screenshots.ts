// Makes the README's screenshot. With a folder as its argument, makes one of every page there: healthy and degraded, light, dark and on a phone.
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as pause } from "node:timers/promises";
import type { Page } from "playwright-core";
import { LIMIT_MS, background, stop, until, withBrowser, withCluster } from "./cluster";

const folder = process.argv[2];
const LOOKS = {
  light: { viewport: { width: 1360, height: 840 }, colorScheme: "light" },
  dark: { viewport: { width: 1360, height: 860 }, colorScheme: "dark" },
  phone: { viewport: { width: 390, height: 844 }, colorScheme: "light", isMobile: true },
} as const;
const GRAPH_MS = folder ? 30_000 : 270_000; // of load, so that the graphs have something to show

async function shoot(page: Page, path: string, fullPage = true): Promise<void> {
  await page.locator("h1").waitFor();
  await until("the page to load", async () => !(await page.locator(".loading").count()));
  await pause(700); // for what loads without a placeholder
  await page.screenshot({ path, fullPage });
}

await withCluster(({ nodes: [a, b, c], folder: top }) =>
  withBrowser(async (browser) => {
    mkdirSync(join(top, "backups"));
    await a.shell(`oxbow target add nas file://${top}/backups
      oxbow volume create orders-db --size 20G --replicas 3 --label tier=db,team=shop
      oxbow volume create search-index --size 8G --replicas 2 --label team=shop`);
    await b.shell("oxbow volume create media --size 40G --replicas 2; oxbow volume create metrics --size 10G --replicas 3 --label team=ops");
    await c.shell("oxbow volume create build-cache --size 16G");
    await a.io("orders-db", "write -P 1 0 400M");
    await a.shell(`oxbow snapshot create orders-db before-upgrade; oxbow backup create orders-db first --wait; oxbow backup verify orders-db; oxbow volume scrub orders-db
      oxbow schedule create nightly --cron '0 3 * * *' --backup nas --label tier=db --keep-last 14; oxbow job throttle 6M`);
    const { id } = await a.volume("orders-db");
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
      const views = { overview: "", volumes: "volumes", volume: `volumes/${id}`, nodes: "nodes?what-if=node-b", protection: "protection?target=nas", history: "history", jobs: "jobs", notifications: "notifications", events: "events", settings: "settings" };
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
    await c.kill();
    await until("a degraded volume", async () => (await a.volume("orders-db")).status?.replicas.some((replica) => replica.state === "offline"));
    await pause(folder ? 0 : 30_000); // for writes that the replica misses
    await tour("degraded");
    await c.start();
    await page.goto(`${a.url}#/volumes/${id}`);
    await until("a rebuild under way", async () => ((await a.volume("orders-db")).status?.rebuild_percent ?? 0) >= 40);
    await shoot(page, folder ? join(folder, "volume-rebuilding.png") : "../docs/console.png", false);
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
