// The console in Chromium, against three real daemons.
//
//     scripts/console run console_test [--quick] [NAME ...]     tests whose name contains one of these; --quick: those of `make test`
import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdirSync, readFileSync, readdirSync, renameSync, statSync, writeFileSync } from "node:fs";
import { createServer, request } from "node:http";
import { type AddressInfo, connect, createServer as createTcpServer } from "node:net";
import { join } from "node:path";
import { pipeline } from "node:stream";
import { text } from "node:stream/consumers";
import type { AxeResults } from "axe-core";
import type { Browser, BrowserContextOptions, Locator, Page, Route } from "playwright-core";
import type { Schemas } from "../src/api";
import { type Cluster, LIMIT_MS, run, until, withBrowser, withCluster } from "./cluster";

const AXE = readFileSync("node_modules/axe-core/axe.min.js", "utf8");
const MARKUP = `<img src=x onerror="window.ran=1"><b>&amp;`;
const PHONE = { viewport: { width: 375, height: 740 }, isMobile: true };

interface World extends Cluster {
  /** A new browser profile at this URL. An error in the page, or a request that its policy refuses, fails the test. */
  visit(url: string, options?: BrowserContextOptions): Promise<Page>;
}

async function inWorld(browser: Browser, test: (world: World) => Promise<void>): Promise<void> {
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

async function go(page: Page, view: string, shows: string): Promise<void> {
  await page.evaluate((hash) => (location.hash = hash), `#/${view}`);
  await page.locator("main").getByText(shows).filter({ visible: true }).first().waitFor();
  await until(`${view} to load`, async () => !(await page.locator(".loading").count()));
}

async function violations(page: Page): Promise<string[]> {
  const results = await page.evaluate<AxeResults>(`if (!window.axe) { ${AXE} }; axe.run({ resultTypes: ["violations"], preload: false })`);
  return results.violations.flatMap(({ id, nodes }) => nodes.map((node) => `${id}: ${node.html}`));
}

const button = (within: Page | Locator, name: string) => within.getByRole("button", { name, exact: true });

/** Opens an action, from its menu if it has one, fills it in and carries it out. Returns the command line that it showed. */
async function act(page: Page, [first, second]: string[], fields: Record<string, string> = {}, confirmation?: string): Promise<string> {
  if (second) await page.getByLabel(first as string, { exact: true }).click();
  await button(page, second ?? (first as string)).click();
  const dialog = page.getByRole("dialog");
  for (const [label, value] of Object.entries(fields)) {
    const field = dialog.getByLabel(new RegExp(`^${label}( \\(optional\\))?$`));
    await ((await field.evaluate((element) => element.tagName)) === "SELECT" ? field.selectOption({ label: value }) : field.fill(value));
  }
  const submit = dialog.locator("[type=submit]");
  if (confirmation) {
    await dialog.getByLabel(`Type ${confirmation} to confirm`).fill(confirmation.slice(1));
    assert(await submit.isDisabled(), "a wrong name confirms");
    await dialog.getByLabel(`Type ${confirmation} to confirm`).fill(confirmation);
  }
  const command = await dialog.locator("code").innerText();
  await submit.click();
  await until("the action to end", async () => !(await dialog.count()) || (await dialog.getByRole("alert").count()));
  assert.deepEqual(await dialog.getByRole("alert").allInnerTexts(), []);
  return command;
}

/** Every view, with a text that shows when it has loaded. */
const viewsOf = (id: string) => [["", "Capacity"], ["volumes", "db"], [`volumes/${id}`, "deleting frees"], ["nodes?what-if=node-a", "If node-a is drained"], ["protection", "unprotected"], ["events", "snapshot created"]] as const;

async function populate({ nodes: [a] }: World): Promise<string> {
  await a.shell("oxbow volume create db --size 1G --replicas 3 --label tier=db; oxbow snapshot create db first; oxbow volume create scratch --size 1G");
  return (await a.volume("db")).id;
}

const QUICK: Record<string, (world: World) => Promise<void>> = {
  async "every page is accessible, keeps markup as text, and shows a read-only token no action"(world) {
    const [a, b] = world.nodes;
    const id = await populate(world);
    const share = join(world.folder, "<b>share");
    mkdirSync(share);
    await a.oxbow("target", "add", "nas", `file://${share}`);
    // Names and labels cannot hold markup, but the event of such an attempt does.
    const refused = request({ socketPath: a.socket, method: "DELETE", path: "/v1/volumes/<b>bold" }).end();
    await once(refused, "response");
    const { token = "" } = await b.oxbow<Schemas["Token"]>("token", "create", "viewer", "--role", "read");

    const page = await world.visit(b.url);
    await page.getByLabel("Or paste an API token").fill(`viewer.${"0".repeat(64)}`);
    await page.keyboard.press("Enter");
    await page.getByText("This node does not know that token.").waitFor();
    await page.getByLabel("Or paste an API token").fill(` Bearer ${token} `);
    await page.keyboard.press("Enter");
    await page.getByText("read-only on node-b").waitFor();
    for (const [view, text] of viewsOf(id)) {
      await go(page, view, text);
      assert.deepEqual(await violations(page), [], view);
      const controls = await page.locator("main :is(button:not(.plain), summary, [type=checkbox])").allInnerTexts();
      assert.deepEqual(controls.filter((name) => !/^(What if it is lost\?|Backups|Pause|Show older.*)$/.test(name)), [], view);
      assert.equal(await page.locator("main :is(img, b:not(.key b))").count(), 0, view);
    }
    await page.getByText("DELETE /v1/volumes/<b>bold").waitFor();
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
    assert.equal(await act(page, ["Create volume"], { Name: "logs", Size: "1 GiB" }), "oxbow volume create logs --size 1G --replicas 3");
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
    await page.getByRole("alert").waitFor({ state: "detached" });
    await until("a healthy volume", async () => (await c.volume("logs")).health === "healthy");
    await c.oxbow("volume", "grow", "logs", "--size", "2G");
    await page.getByText("2 GiB").first().waitFor();
  },
};

const LONG: typeof QUICK = {
  async "a volume is grown, limited, snapshotted, reverted, cloned, attached and deleted"({ nodes: [a, b], visit }) {
    const page = await visit(await b.link("--role", "operate"));
    // Of another node than the console's: a replicated volume, and a local one.
    for (const [name, placement] of [["db", ["--replicas", "2"]], ["solo", []]] as const) {
      const { id } = await a.oxbow<Schemas["Volume"]>("volume", "create", name, "--size", "64M", ...placement);
      await go(page, "volumes", name);
      await page.getByRole("link", { name, exact: true }).click();
      await act(page, ["Grow"], { "New size": "0.25g" });
      await act(page, ["More actions", "Set limits"], { IOPS: "5000", "Write bandwidth": "200M" });
      await act(page, ["More actions", "Set labels"], { Labels: "tier=db, team=shop" });
      await page.getByText("team=shop").waitFor();
      await act(page, ["More actions", "Set labels"], { Labels: "tier=web" });
      const { size_bytes, limits, labels } = await a.volume(name);
      assert.deepEqual([size_bytes, limits?.iops, limits?.write_bytes_per_s, labels], [256 << 20, 5000, 200 << 20, { tier: "web" }]);

      await a.io(name, "write -P 1 0 4M");
      await act(page, ["Snapshot"], { Name: "good" });
      await a.io(name, "write -P 2 0 4M");
      await until("the client to be gone", async () => !(await a.volume(name)).open_count);
      await act(page, ["More for good", "Revert to this"], {}, name);
      await a.io(name, "read -P 1 0 4M");
      await act(page, ["Clone good"]);
      await page.getByRole("heading", { name: `${name}-clone`, exact: true }).waitFor();
      await a.io(`${name}-clone`, "read -P 1 0 4M");
      await act(page, ["More actions", "Delete volume"], {}, `${name}-clone`);
      await go(page, `volumes/${id}`, "good");
      await act(page, ["More for good", "Delete snapshot"], {}, "good");
      await page.getByText("No snapshots or backups yet").waitFor();

      await act(page, ["More actions", "Set replicas"], { Replicas: "3 replicas" });
      await until("three replicas", async () => (await a.volume(name)).status?.in_sync === 3);
      await act(page, ["More actions", "Attach"], { Node: "node-c" });
      const wanted = async () => (await b.oxbow<Schemas["AttachmentList"]>("attachment", "list", "--all")).attachments.map(({ node, is_exclusive }) => [node, is_exclusive]);
      assert.deepEqual(await wanted(), [["node-c", true]]);
      await act(page, ["Detach"]);
      assert.deepEqual(await wanted(), []);
      await act(page, ["More actions", "Scrub"]);
      await page.locator("dt:text('Last scrub') + dd time").waitFor();
    }
    await go(page, "nodes", "node-a");
    assert.equal(await page.getByText("Replace disk").count(), 0, "an operator sees an administrator's action");

    await go(page, "volumes", "solo");
    await page.getByLabel("Select all on this page").check();
    assert.equal(await act(page, ["Snapshot"], { Name: "both" }), "oxbow snapshot create db both\noxbow snapshot create solo both");
    await act(page, ["Delete"], {}, "2 volumes");
    await page.getByText("There are no volumes yet").waitFor();

    await act(page, ["Create volume"], { Name: "secret", Encryption: "With master key default" });
    await page.getByText("with master key default").waitFor();
    assert((await a.volume("secret")).encrypted);
  },

  async "backups are made, verified, restored and scheduled"({ nodes: [a, b], folder, visit }) {
    const { id } = await a.oxbow<Schemas["Volume"]>("volume", "create", "db", "--size", "64M", "--replicas", "2", "--label", "tier=db");
    await a.io("db", "write -P 1 0 4M");
    mkdirSync(join(folder, "share"));
    const page = await visit(await b.link());
    await go(page, "protection", "replicas only");
    const settings = { Name: "nas", URL: `file://${folder}/share`, Passphrase: "correct horse battery" };
    await button(page, "Add target").click();
    const dialog = page.getByRole("dialog");
    for (const [label, value] of Object.entries({ ...settings, Repeat: "correct hrose battery" })) await dialog.getByLabel(new RegExp(`^${label}`)).fill(value);
    await dialog.locator("[type=submit]").click();
    await dialog.getByText("The two passphrases differ.").waitFor();
    await button(page, "Cancel").click();
    const command = await act(page, ["Add target"], { ...settings, "Repeat the passphrase": settings.Passphrase });
    await page.getByText("keep these outside it: URL, passphrase.").waitFor();
    assert(command.includes("--passphrase-file") && !command.includes("horse"), command);
    await act(page, ["Back up db"], { Name: "first" });
    await page.getByText("replicas and backup").waitFor();

    await go(page, `volumes/${id}`, "not verified");
    await act(page, ["More for first", "Verify"]);
    await page.getByText(/· verified/).waitFor();
    await a.io("db", "write -P 2 0 4M");
    await until("the client to be gone", async () => !(await a.volume("db")).open_count);
    await act(page, ["Restore first"], { "Restore into": "db, replacing its content" }, "db");
    await until("the restored content", () => a.io("db", "read -P 1 0 4M").catch(() => false));

    await go(page, "protection?target=nas", "db@first");
    await page.getByRole("row", { name: /^db / }).locator("[data-label='Last verified'] time").waitFor();
    await act(page, ["Create schedule"], { Name: "nightly", "What to do": "Back up to nas", "Volumes with these labels": "tier=db" });
    await act(page, ["More for nightly", "Run now"]);
    await until("a scheduled backup", async () => (await a.oxbow<Schemas["Schedule"]>("schedule", "show", "nightly")).state === "ok");
    await act(page, ["More for nightly", "Pause"]);
    await page.getByText("paused", { exact: true }).waitFor();
    await act(page, ["More for nightly", "Delete schedule"], {}, "nightly");
    await act(page, ["Restore db@first"]);
    await until("the new volume's content", () => b.io("db-restored", "read -P 1 0 4M").catch(() => false));
    await go(page, "protection?target=nas", "db@first");
    await act(page, ["More for db@first", "Delete backup"], {}, "first");
    await page.getByText("db@first").waitFor({ state: "detached" });
  },

  async "only a backup that can be restored counts as protection"({ nodes: [a, b], folder, visit }) {
    const share = join(folder, "share");
    mkdirSync(share);
    await a.shell(`oxbow volume create solo --size 64M --replicas 1; oxbow target add nas file://${share}`);
    await a.io("solo", "write -P 1 0 4M");
    const page = await visit(await b.link());
    const row = page.getByRole("row", { name: /^solo / });
    const isSafe = () => go(page, "", "Your data is safe");
    const isUnprotected = async (mark: string) => {
      await go(page, "", "without a usable backup: solo");
      assert.match(await page.locator("h1").innerText(), /not all are protected/);
      await go(page, "protection?target=nas", "unprotected");
      await row.getByText(mark, { exact: true }).waitFor();
    };
    const { id, status } = await a.volume("solo");
    const node = status?.replicas[0]?.node;
    const losing = async () => (await a.shell(`oxbow node drain ${node} --dry-run`)).stdout;
    const lastSuccess = async () => {
      const [answer] = (await once(request({ socketPath: a.socket, path: "/metrics" }).end(), "response")) as [NodeJS.ReadableStream];
      return Number(/^oxbow_backup_last_success_timestamp_seconds\S* (\S+)/m.exec(await text(answer))?.[1]);
    };

    await a.shell("oxbow backup create solo first --wait; oxbow backup create solo second --wait; oxbow backup delete solo@second --yes");
    await isSafe();
    assert((await lastSuccess()) > 0);
    assert.match(await losing(), /solo +if the node never returns, all that was written since the last backup is lost/);
    await go(page, `volumes/${id}`, "first");
    await page.getByLabel("More for first").click();
    await button(page, "Delete backup").click();
    await page.getByText("This is the last backup of solo").waitFor();
    await page.keyboard.press("Escape");
    await a.shell("oxbow backup delete solo@first --yes");
    await isUnprotected("none");
    assert.equal(await lastSuccess(), 0);
    assert.match(await losing(), /solo +if the node never returns, all its data is lost/);
    await go(page, `nodes?what-if=${node}`, "data lost");

    await a.shell("oxbow backup create solo third --wait");
    await isSafe();
    await until("the collections to end", async () => !(await a.oxbow<Schemas["JobList"]>("job", "list")).jobs.some((job) => job.state !== "done"));
    renameSync(share, `${share}.away`);
    mkdirSync(share);
    await isUnprotected("backup target failing");
    await page.getByRole("row", { name: /^nas / }).getByText("failing", { exact: true }).waitFor();
    renameSync(`${share}.away`, share);
    await isSafe();

    const filesIn = (path: string): string[] => (statSync(path).isDirectory() ? readdirSync(path).flatMap((name) => filesIn(join(path, name))) : [path]);
    for (const pack of filesIn(share).filter((path) => path.slice(share.length).includes("pack"))) writeFileSync(pack, Buffer.alloc(statSync(pack).size));
    await assert.rejects(a.shell("oxbow backup verify solo"));
    await isUnprotected("backup damaged");
    assert.equal(await row.locator("time").count(), 0);
  },

  async "an unavailable volume comes first, and an old page is not shown as current"({ nodes: [a, b, c], folder, visit }) {
    mkdirSync(join(folder, "share"));
    await c.shell(`oxbow volume create zed --size 1M; oxbow target add nas file://${folder}/share; oxbow backup create zed first --wait`);
    await a.shell("oxbow volume create bare --size 1M; oxbow volume create db --size 1M --replicas 3");
    const { id } = await a.volume("db");
    const page = await visit(await b.link());
    await c.kill();
    await go(page, "protection", "bare");
    await page.getByRole("table", { name: "Protection of volumes" }).getByRole("row").nth(1).filter({ hasText: /zed\s*unavailable/ }).waitFor();
    await go(page, "", "not counting 1 unavailable");
    await go(page, "nodes", "node-a");
    await page.getByLabel("More for node-a").click();
    await button(page, "Start maintenance").click();
    await page.getByText("run on only one replica while it is down: db (node-c is offline)").waitFor();
    await page.keyboard.press("Escape");

    await go(page, `volumes/${id}`, "Data path");
    await go(page, "volumes", "bare");
    await b.kill();
    await page.getByText("Stale: this is how things were at").waitFor();
    await page.clock.setFixedTime(Date.now() + 300_000);
    await go(page, `volumes/${id}`, "This page has no current data");
    assert.equal(await page.getByText("Data path").count(), 0);
  },

  async "mistakes in a dialog are named, and an attachment that waits says so"({ nodes: [a], visit }) {
    const page = await visit(await a.link());
    const dialog = page.getByRole("dialog");
    const refuses = async (label: RegExp, value: string, message: string) => {
      await dialog.getByLabel(label).fill(value);
      await dialog.locator("[type=submit]").click();
      await dialog.getByText(message).waitFor();
    };
    await go(page, "volumes", "There are no volumes yet");
    await button(page, "Create volume").click();
    await refuses(/^Size/, "10", "Add a unit");
    assert.match(await dialog.locator("code").innerText(), /--size SIZE/);
    await refuses(/^Labels/, "owner=Jane Doe", "A label cannot contain a space");
    await dialog.getByLabel(/^Replicas/).selectOption("5");
    await dialog.getByText("room for only 3. Choose fewer replicas.").waitFor();
    await page.keyboard.press("Escape");
    await act(page, ["Create volume"], { Name: "db", Size: "1M", Labels: "a=1 b=2, c=3", "No two replicas in one": "Pool" });
    await page.getByText("one replica per pool").waitFor();
    await act(page, ["More actions", "Attach"]);
    await page.getByText(/requested on node-., waiting/).waitFor();
    await page.getByText("systemctl enable --now oxbow-attachments").waitFor();
    const [card, detach] = await Promise.all([page.getByRole("region", { name: "Details" }).boundingBox(), button(page, "Detach").boundingBox()]);
    assert(card && detach && detach.x + detach.width < card.x + card.width, "Detach sticks out of its card");
    await page.getByLabel("More actions").click();
    await button(page, "Set limits").click();
    await refuses(/^Bandwidth/, "200", "at least 1 MiB/s");
    await page.keyboard.press("Escape");
    assert.match(await act(page, ["More actions", "Set limits"], { IOPS: "12,345" }), /--iops 12345$/);
    await page.getByText("12,345 IOPS").waitFor();

    // The answer comes after the user has left the dialog.
    const held = new Promise<Route>((done) => void page.route("**/v1/volumes/*/snapshots?*", (route) => (route.request().method() === "POST" ? done(route) : route.continue())));
    await button(page, "Snapshot").click();
    await dialog.getByLabel("Name").fill("not a name");
    await dialog.locator("[type=submit]").click();
    const route = await held;
    await until("Escape to close the dialog", async () => (await page.keyboard.press("Escape"), !(await dialog.count())));
    await route.continue();
    await page.getByRole("status").getByText("not a name").waitFor();
  },

  async "nodes are drained and maintained, a disk is replaced, and a support bundle is saved"(world) {
    const [a, b] = world.nodes;
    await populate(world);
    const page = await world.visit(await b.link());
    const duties = async () => (await a.oxbow<Schemas["NodeList"]>("node", "list")).nodes.map(({ name, duty }) => `${name} ${duty}`);
    await a.oxbow("volume", "create", "db2", "--size", "1M", "--replicas", "3");
    await go(page, "nodes?what-if=node-a", "1 volume unavailable");
    for (const [action, duty, overview] of [["Start maintenance", "maintenance", "1 in maintenance"], ["Drain", "draining", "2 volumes need attention"]] as const) {
      await act(page, ["More for node-c", action]);
      await until(`node-c ${duty}`, async () => (await duties()).includes(`node-c ${duty}`));
      await go(page, "", overview);
      await go(page, "nodes", "node-c");
      await act(page, ["Return to service"]);
      await button(page, "Return to service").waitFor({ state: "detached" });
    }

    await act(page, ["Replace disk of node-b/ssd1"], { "New disk or file": join(b.folder, "ssd2"), "Name of the new pool": "ssd2", Size: "4G" });
    await act(page, ["Remove node-b/ssd1"], {}, "ssd1");
    const { status } = await a.volume("db");
    assert.deepEqual(status?.replicas.map(({ node, pool, state }) => `${node}/${pool} ${state}`).sort(), ["node-a/ssd1 in-sync", "node-b/ssd2 in-sync", "node-c/ssd1 in-sync"]);

    const [download] = await Promise.all([page.waitForEvent("download"), act(page, ["Support bundle"])]);
    const { stdout } = await run("tar", ["xzOf", await download.path(), "--wildcards", "*/daemon/volumes.json"]);
    assert.equal((JSON.parse(stdout) as Schemas["VolumeList"]).volumes.filter(({ name }) => name === "db").length, 1);

    writeFileSync(join(world.folder, "master.key"), "no key");
    await go(page, "", "Node node-a cannot load its master keys");
  },

  async "the command lines that actions show do the same"(world) {
    const [a] = world.nodes;
    const id = await populate(world);
    mkdirSync(join(world.folder, "it's a share"));
    const page = await world.visit(await a.link());
    const byCommand = async ([first, second]: string[], fields: Record<string, string> = {}) => {
      if (second) await page.getByLabel(first as string, { exact: true }).click();
      await button(page, second ?? (first as string)).click();
      for (const [label, value] of Object.entries(fields)) await page.getByRole("dialog").getByLabel(label).first().fill(value);
      await a.shell(await page.getByRole("dialog").locator("code").innerText());
      await page.keyboard.press("Escape");
      await page.reload();
    };
    await go(page, "protection", "There is no backup target");
    await byCommand(["Add target"], { Name: "nas", URL: `file://${world.folder}/it's a share` });
    await byCommand(["Create schedule"], { Name: "all" });
    await byCommand(["More for all", "Pause"]);
    await go(page, `volumes/${id}`, "first");
    await byCommand(["Grow"]);
    await byCommand(["More actions", "Set limits"], { Bandwidth: "1.5G" });
    await byCommand(["More actions", "Set labels"], { Labels: "team=shop" });
    await byCommand(["More actions", "Schedule"], { Name: "mine" });
    await byCommand(["Clone first"]);
    await byCommand(["Back up"], { Name: "saved" });
    await byCommand(["More for saved", "Verify"]);
    await byCommand(["Restore saved"]);
    await go(page, "nodes", "node-c");
    await byCommand(["More for node-c", "Start maintenance"]);
    await byCommand(["Return to service"]);
    await byCommand(["Replace disk of node-a/ssd1"], { "New disk": join(a.folder, "ssd2"), "Name of": "ssd2", Size: "16G" });
    const { size_bytes, limits, labels } = await a.volume("db");
    assert.deepEqual([size_bytes, limits?.bytes_per_s, labels], [2 ** 31, 1.5 * 2 ** 30, { team: "shop" }]);
    await Promise.all(["db-clone", "db-restored"].map(a.volume));
  },

  async "it works under a path prefix and through a forwarded port, and other origins are refused"(world) {
    const [a] = world.nodes;
    await populate(world);
    // As nginx does by default, it sends the daemon's own address as Host.
    const proxy = createServer((from, to) => {
      if (!from.url?.startsWith("/storage/oxbow/")) return void to.writeHead(200, { "Content-Type": "text/html" }).end("<h1>Another site</h1>");
      const headers = { ...from.headers, host: `127.0.0.1:${a.apiPort}`, "x-forwarded-host": from.headers.host };
      const onward = request(a.url + from.url.slice("/storage/oxbow/".length), { method: from.method, headers }, (answer) => answer.pipe(to.writeHead(answer.statusCode ?? 502, answer.headers)));
      from.pipe(onward.on("error", () => to.writeHead(502).end("<h1>Bad gateway</h1>")));
    });
    const forward = createTcpServer((socket) => pipeline(socket, connect(a.apiPort, "127.0.0.1"), socket, () => {}));
    const [proxyPort, forwardPort] = await Promise.all([proxy, forward].map((server) => new Promise<number>((done) => server.listen(0, "127.0.0.1", () => done((server.address() as AddressInfo).port)).unref())));

    // A browser sends Sec-Fetch-Site to 127.0.0.1, and not to console.test.
    let page: Page | undefined;
    for (const [i, base] of [`http://127.0.0.1:${forwardPort}/`, `http://console.test:${forwardPort}/`, `http://127.0.0.1:${proxyPort}/storage/oxbow/`, `http://console.test:${proxyPort}/storage/oxbow/`].entries()) {
      const link = await a.link(base);
      page = await world.visit(link);
      page.on("request", (asked) => assert(asked.url().startsWith(base), asked.url()));
      assert(!page.url().includes("login="), "the code stays in the address bar");
      await go(page, "volumes", "db");
      await act(page, ["Create volume"], { Name: `made-${i}`, Size: "1M" });
      await page.reload();
      await page.getByRole("heading", { name: `made-${i}` }).waitFor();
      if (i === 0) await (await world.visit(link)).getByText("This link has been used, or has expired.").waitFor();
    }

    const { token } = await a.oxbow<Schemas["Token"]>("token", "create", "t", "--role", "admin");
    const other = await world.visit(`http://127.0.0.1:${proxyPort}/`);
    const deletion = ([url, bearer]: string[]) => fetch(`${url}v1/volumes/db`, { method: "DELETE", headers: { Authorization: `Bearer ${bearer}` } }).then(() => "passed", () => "refused");
    assert.equal(await other.evaluate(deletion, [a.url, token ?? ""]), "refused");
    await a.volume("db");

    await a.kill();
    await page?.getByRole("alert").getByText("Stale").waitFor();
  },

  async "dark, degraded and on a phone, every page is accessible and fits"(world) {
    const [a, b, c] = world.nodes;
    const id = await populate(world);
    await a.oxbow("volume", "create", `pvc-${"0123456789".repeat(5)}`, "--size", "1M", "--replicas", "2");
    await c.kill();
    await until("a degraded volume", async () => (await a.volume("db")).health === "degraded");
    for (const options of [{ colorScheme: "dark" } as const, PHONE]) {
      const page = await world.visit(b.url, options);
      assert.deepEqual(await violations(page), []);
      await page.goto(await b.link());
      await page.getByRole("navigation", { name: "Main" }).waitFor();
      for (const [view, text] of viewsOf(id)) {
        await go(page, view, text);
        assert.deepEqual(await violations(page), [], view);
        assert.equal(await page.evaluate("document.documentElement.scrollWidth"), page.viewportSize()?.width, view);
      }
      await go(page, `volumes/${id}`, "first");
      await page.getByLabel("More actions").click();
      await button(page, "Delete volume").click();
      await page.getByText("will be lost").waitFor();
      assert.deepEqual(await violations(page), []);
      await page.evaluate("document.querySelector('dialog').append(document.createElement('button'))");
      assert.match((await violations(page)).join(), /button-name/, "axe misses a planted fault");
    }
  },

  async "the keyboard is enough, and a search has a URL"({ nodes: [a], visit }) {
    await a.shell("for i in $(seq 10 39); do oxbow volume create v$i --size 1M; done");
    const page = await visit(await a.link());
    const tabTo = async (target: Locator) => {
      await target.waitFor();
      for (let presses = 0; !(await target.evaluate((element) => element === document.activeElement)); presses++) {
        assert(presses < 100, "Tab never gets there");
        await page.keyboard.press("Tab");
      }
    };
    const press = async (target: Locator) => (await tabTo(target), page.keyboard.press("Enter"));
    await press(page.getByRole("navigation").getByRole("link", { name: "Volumes" }));
    await press(button(page, "Next"));
    await page.getByText("26–30 of 30").waitFor();
    await tabTo(page.getByLabel("Search volumes"));
    await page.keyboard.type("V27");
    await page.getByText("1 volume found").waitFor();
    assert.equal(new URL(page.url()).hash, "#/volumes?search=V27");
    await page.reload();
    await page.getByText("1 volume found").waitFor();
    await press(page.getByRole("link", { name: "v27" }));
    await press(page.getByLabel("More actions"));
    await press(button(page, "Set labels"));
    await page.getByRole("dialog").waitFor();
    await page.keyboard.type(`${MARKUP.replaceAll(" ", "")}\n`);
    await page.getByRole("dialog").getByRole("alert").getByText("<img").waitFor();
    await page.keyboard.press("Escape");
    await until("the focus to return", () => page.getByLabel("More actions").evaluate((element) => element === document.activeElement));
  },
};

const words = process.argv.slice(2).filter((word) => word !== "--quick");
const chosen = Object.entries({ ...QUICK, ...(!process.argv.includes("--quick") && LONG) }).filter(([name]) => !words.length || words.some((word) => name.includes(word)));
assert(chosen.length, "no test has such a name");
await withBrowser(async (browser) => {
  for (const [name, test] of chosen) {
    const began = Date.now();
    try {
      await inWorld(browser, test);
      console.log(`ok ${name} (${((Date.now() - began) / 1000).toFixed(1)} s)`);
    } catch (error) {
      console.log(`FAILED ${name}`, error);
      process.exitCode = 1;
    }
  }
});
process.exit();
