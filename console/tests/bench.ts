// The browser's part of tests/bench/console_rows.py. The argument is a login link. Each line of input gets a line of JSON.
import { createInterface } from "node:readline";
import type { BrowserContext } from "playwright-core";
import { LIMIT_MS, withBrowser } from "./cluster";

const link = process.argv[2] ?? "";
const url = link.split("#")[0];
const ROUNDS = 5;

/** In the page: resolves to its clock once the element is there, and has been drawn. */
const whenShown = (selector: string, text: string) => `new Promise((done) => {
  const look = () => document.querySelector(${JSON.stringify(selector)})?.textContent === ${JSON.stringify(text)} && (watcher.disconnect(), requestAnimationFrame(() => done(performance.now())));
  const watcher = new MutationObserver(look);
  watcher.observe(document, { childList: true, subtree: true, characterData: true });
  look();
})`;

await withBrowser(async (browser) => {
  const first = await browser.newContext();
  const login = await first.newPage();
  await login.goto(link);
  await login.getByRole("navigation", { name: "Main" }).waitFor();
  const storageState = await first.storageState();
  await first.close();

  async function time(count: number) {
    const times = { volumes: [] as number[], overview: [] as number[], search: [] as number[] };
    for (let round = 0; round < ROUNDS; round++) {
      for (const [view, selector, text] of [["overview", ".figure", count.toLocaleString("en")], ["volumes", "tbody a", "v0"]] as const) {
        const context = await browser.newContext({ storageState });
        const page = await context.newPage();
        await page.addInitScript(`window.shown = ${whenShown(selector, text)}`);
        await page.goto(`${url}#/${view === "volumes" ? view : ""}`);
        times[view].push(await page.evaluate<number>("window.shown"));
        if (view === "volumes") {
          const name = `v${count - 1 - round}`;
          const typing = `const field = document.querySelector("input[type=search]"), began = performance.now();
            field.value = "${name}";
            field.dispatchEvent(new Event("input"));
            ${whenShown("tbody a", name)}.then((now) => now - began)`;
          times.search.push(await page.evaluate<number>(typing));
        }
        await context.close();
      }
    }
    return times;
  }

  // Each in a context of its own, as different people's are: they share no connections, and none counts as hidden.
  const consoles: BrowserContext[] = [];
  async function open(volume: string) {
    for (const view of ["", "", "", "volumes", "volumes", `volumes/${volume}`, `volumes/${volume}`, "nodes", "protection", "events"]) {
      const context = await browser.newContext({ storageState });
      consoles.push(context);
      const page = await context.newPage();
      await page.goto(`${url}#/${view}`);
      await page.locator("table, .graph svg").first().waitFor({ timeout: LIMIT_MS });
    }
    return {};
  }

  for await (const line of createInterface({ input: process.stdin })) {
    const [verb, argument = ""] = line.split(" ");
    if (verb === "close") await Promise.all(consoles.splice(0).map((context) => context.close()));
    console.log(JSON.stringify(verb === "time" ? await time(Number(argument)) : verb === "open" ? await open(argument) : {}));
  }
});
