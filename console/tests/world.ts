// What the console's tests share: a cluster with a browser, and the steps that a user takes in it.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import type { AxeResults } from "axe-core";
import type { Browser, BrowserContextOptions, Locator, Page } from "playwright-core";
import { type Cluster, type Daemon, LIMIT_MS, until, withCluster } from "./cluster";

const AXE = readFileSync("node_modules/axe-core/axe.min.js", "utf8");
export const MARKUP = `<img src=x onerror="window.ran=1"><b>&amp;`;
export const PHONE = { viewport: { width: 375, height: 740 }, isMobile: true };

export interface World extends Cluster {
  /** A new browser profile at this URL. An error in the page, or a request that its policy refuses, fails the test. */
  visit(url: string, options?: BrowserContextOptions): Promise<Page>;
}

/** By name. */
export type Tests = Record<string, (world: World) => Promise<void>>;

export async function inWorld(browser: Browser, test: (world: World) => Promise<void>): Promise<void> {
  await withCluster(
    async (cluster) => {
      const faults: string[] = [];
      const pages: Page[] = [];
      const visit: World["visit"] = async (url, options) => {
        const page = await (await browser.newContext(options)).newPage();
        pages.push(page);
        page.setDefaultTimeout(LIMIT_MS);
        page.on("pageerror", (error) => faults.push(String(error)));
        page.on("console", (message) => /Content Security Policy|Trusted/.test(message.text()) && faults.push(message.text()));
        await page.goto(url);
        await page.locator("h1").waitFor();
        return page;
      };
      try {
        await test({ ...cluster, visit });
        assert.deepEqual(faults, []);
      } catch (error) {
        for (const [i, page] of pages.entries()) await page.screenshot({ path: join(cluster.folder, `page-${i}.png`) }).catch(() => {});
        throw error;
      } finally {
        await Promise.all(pages.map((page) => page.context().close()));
      }
    },
    { zone: MARKUP },
  );
}

export async function go(page: Page, view: string, shows: string): Promise<void> {
  await page.evaluate((hash) => (location.hash = hash), `#/${view}`);
  await page.locator("main").getByText(shows).filter({ visible: true }).first().waitFor();
  await until(`${view} to load`, async () => !(await page.locator(".loading").count()));
}

export async function violations(page: Page): Promise<string[]> {
  const results = await page.evaluate<AxeResults>(`if (!window.axe) { ${AXE} }; axe.run({ resultTypes: ["violations"], preload: false })`);
  return results.violations.flatMap(({ id, nodes }) => nodes.map((node) => `${id}: ${node.html}`));
}

export const button = (within: Page | Locator, name: string) => within.getByRole("button", { name, exact: true });

/** A value for a checkbox is "yes" or "". */
type Fields = Record<string, string>;

export async function fill(page: Page, fields: Fields): Promise<void> {
  for (const [label, value] of Object.entries(fields)) {
    const field = page.getByRole("dialog").getByLabel(new RegExp(`^${label}( \\(optional\\))?$`));
    const type = await field.evaluate((element: HTMLInputElement) => element.type);
    if (type === "checkbox") await field.setChecked(!!value);
    else if (type !== "select-one") await field.fill(value);
    // An option may end with its state, in parentheses.
    else await field.selectOption({ label: (await field.locator("option").allInnerTexts()).find((text) => text.startsWith(`${value} (`)) ?? value });
  }
}

/** Opens an action, from its menu if it has one, and fills it in. */
export async function openAction(page: Page, [first, second]: string[], fields: Fields = {}): Promise<Locator> {
  if (second) await page.getByLabel(first as string, { exact: true }).click();
  await button(page, second ?? (first as string)).click();
  await page.getByRole("dialog").waitFor();
  await fill(page, fields);
  return page.getByRole("dialog");
}

/** Carries out the open action. Returns the command line that it showed. */
export async function submit(page: Page, confirmation?: string): Promise<string> {
  const dialog = page.getByRole("dialog");
  const submit = dialog.locator("[type=submit]");
  if (confirmation) {
    await dialog.getByLabel(`Type ${confirmation} to confirm`).fill(confirmation.slice(1));
    assert(await submit.isDisabled(), "a wrong name confirms");
    await dialog.getByLabel(`Type ${confirmation} to confirm`).fill(confirmation);
  }
  const [command, opened] = [await dialog.locator("code").innerText(), await dialog.elementHandle()];
  await submit.click();
  await until("the action to end", async () => !(await opened?.isVisible()) || (await dialog.getByRole("alert").count()));
  assert.deepEqual(await dialog.getByRole("alert").allInnerTexts(), []);
  return command;
}

export async function act(page: Page, buttons: string[], fields: Fields = {}, confirmation?: string): Promise<string> {
  await openAction(page, buttons, fields);
  return submit(page, confirmation);
}

/** Tries the open action, which has to say this instead. */
export async function refused(page: Page, message: string | RegExp): Promise<void> {
  await page.getByRole("dialog").locator("[type=submit]").click();
  await page.getByRole("dialog").locator("[role=alert], .mistake").filter({ hasText: message }).waitFor();
}

/** Runs the command line that an action shows on this node, in place of the action. */
export async function actByCommand(page: Page, node: Daemon, buttons: string[], fields: Fields = {}): Promise<void> {
  const dialog = await openAction(page, buttons, fields);
  await node.shell(await dialog.locator("code").innerText());
  await page.keyboard.press("Escape");
  await page.reload();
}

/**
 * The page, with its dialog if one is open, has to be accessible in both themes and on a phone, and to fit there.
 * With OXBOW_SCREENSHOTS, that folder gets a picture of each.
 */
export async function inspect(page: Page, name: string): Promise<void> {
  const viewport = page.viewportSize() ?? PHONE.viewport;
  for (const [look, theme, size] of [["dark", "dark", viewport], ["phone", "light", PHONE.viewport], ["light", "light", viewport]] as const) {
    await page.setViewportSize(size);
    await page.evaluate((theme) => (document.documentElement.dataset.theme = theme), theme);
    await until(`${name} to fit (${look})`, async () => (await page.evaluate<number>("document.documentElement.scrollWidth")) <= size.width);
    if (process.env.OXBOW_SCREENSHOTS) await page.screenshot({ path: join(process.env.OXBOW_SCREENSHOTS, `${name}-${look}.png`), fullPage: !(await page.getByRole("dialog").count()) });
    assert.deepEqual(await violations(page), [], `${name} (${look})`);
  }
}

/** What a page offers beyond looking. */
export async function actionsOn(page: Page): Promise<string[]> {
  const controls = await page.locator("main :is(button:not(.plain), summary, [type=checkbox])").allTextContents();
  return controls.map((name) => name.trim()).filter((name) => !/^(What if it is lost\?|Backups|Pause|Show (older|more).*)$/.test(name));
}

/** Closes the dialog that shows a secret, which a stray Enter does not, and returns that. Afterwards the browser must not have it anywhere. */
export async function takeSecret(page: Page): Promise<string> {
  await page.getByRole("dialog").getByText("It cannot be shown again.").waitFor();
  await page.keyboard.press("Enter");
  const secret = await page.getByRole("dialog").locator("code").innerText();
  await button(page, "Close").click();
  await page.locator("dialog").waitFor({ state: "detached" });
  const kept = (await page.content()) + (await page.evaluate(() => JSON.stringify([location.href, document.cookie, { ...localStorage }, { ...sessionStorage }])));
  assert(!kept.includes(secret), "the secret is still in the browser");
  return secret;
}

/** Every view, with a text that shows when it has loaded. */
export const viewsOf = (id: string, forecast = "The forecast needs"): [string, string][] => [["", "Capacity"], ["volumes", "db"], [`volumes/${id}`, "deleting frees"], ["nodes?what-if=node-a", "If node-a is drained"], ["protection", "unprotected"], ["jobs", "No job is running"], ["history", forecast], ["notifications", "There are no channels"], ["settings", "New volumes"], ["events", "snapshot created"]];

export async function populate({ nodes: [a] }: World): Promise<string> {
  await a.shell("oxbow volume create db --size 1G --replicas 3 --label tier=db; oxbow snapshot create db first; oxbow volume create scratch --size 1G --pool ssd1");
  return (await a.volume("db")).id;
}
