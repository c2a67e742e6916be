// The way from the browser to the daemons: proxies, and nodes that die.
import assert from "node:assert/strict";
import { mkdirSync } from "node:fs";
import { createServer, request } from "node:http";
import { type AddressInfo, connect, createServer as createTcpServer } from "node:net";
import { join } from "node:path";
import { pipeline } from "node:stream";
import type { Page } from "playwright-core";
import type { Schemas } from "../../src/api";
import { balancer } from "../balancer";
import { type Daemon, until } from "../cluster";
import { type Tests, act, button, go, inspect, populate, takeSecret, viewsOf } from "../world";

export const tests: Tests = {
  async "an unavailable volume comes first, and an old page is not shown as current"({ nodes: [a, b, c], folder, visit }) {
    mkdirSync(join(folder, "share"));
    await c.shell(`oxbow volume create zed --size 1M --pool ssd1; oxbow target add nas file://${folder}/share --no-encrypt; oxbow backup create zed first --wait`);
    await a.shell("oxbow volume create bare --size 1M --pool ssd1; oxbow volume create db --size 1M --replicas 3");
    const { id } = await a.volume("db");
    const page = await visit(await b.link());
    await c.kill();
    await go(page, "protection", "bare");
    await page.getByRole("table", { name: "Protection of volumes" }).getByRole("row").nth(1).filter({ hasText: /zed\s*unavailable/ }).waitFor();
    await go(page, "", "free in 2 pools");
    await go(page, "nodes", "node-a");
    await page.getByLabel("More for node-a", { exact: true }).click();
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

  async "behind a load balancer it uses every node, and goes on when the node of its login dies"(world) {
    const [a, b, c] = world.nodes;
    const id = await populate(world);
    const front = await balancer([a]);
    const page = await world.visit(await a.link(front.url));
    await go(page, "volumes", "scratch");
    front.nodes = [a, b, c];
    for (const [view, text] of viewsOf(id).concat([[`volumes/${(await a.volume("scratch")).id}`, "None is listed"]])) {
      await go(page, view, text);
      assert.deepEqual(await page.getByRole("alert").allInnerTexts(), [], view);
    }
    await go(page, "nodes", "node-c");
    for (const name of ["p1", "p2", "p3"]) await act(page, ["More for node-c", "Add a pool"], { "New disk or file": join(c.folder, name), "Name of the new pool": name, Size: "1G" });
    assert.deepEqual((await c.api<Schemas["PoolList"]>("GET", "/v1/pools")).pools.map(({ name }) => name).sort(), ["p1", "p2", "p3", "ssd1"]);
    assert.deepEqual([...front.answered].sort(), ["node-a", "node-b", "node-c"]);

    // Each event appears once, whichever nodes are asked for the news.
    await go(page, "events?search=volume.created+mark-", "No event matches");
    const marked = async (node: Daemon) => {
      await node.oxbow("volume", "create", `mark-${node.name}`, "--size", "1M", "--pool", "ssd1");
      await page.getByRole("row").filter({ hasText: `mark-${node.name}` }).waitFor();
    };
    for (const node of [a, b, c]) await marked(node);
    assert.deepEqual(await page.locator("tbody td:nth-child(3)").allInnerTexts(), ["node-c", "node-b", "node-a"]);
    await inspect(page, "events");

    await a.kill();
    await page.getByText(/The latest events of node-a.* cannot be read now/).waitFor();
    await go(page, "", "Node node-a is unreachable");
    front.nodes = [b, c];
    // The balancer's last mistakes hit the request that finds out who is logged in.
    await page.route("**/v1/session", (route) => route.fulfill({ status: 502, body: "Bad gateway" }), { times: 2 });
    await page.reload();
    await page.getByRole("navigation", { name: "Main" }).waitFor();
    await until("the fail-over", async () => (await b.volume("db")).health === "degraded");
    await go(page, `volumes/${id}`, "first");
    await act(page, ["Snapshot"], { Name: "after" });
    await c.oxbow("snapshot", "show", "db@after");
    await go(page, "settings", "this login");
    await act(page, ["Create token"], { Name: "late" });
    const secret = await takeSecret(page);
    assert.deepEqual([await b.roleOf(secret), await c.roleOf(secret)], ["read", "read"]);

    const session = await page.evaluate(() => localStorage.getItem("oxbow-token:/") ?? "");
    assert.equal(await b.roleOf(session), "admin");
    await button(page, "Log out").click();
    await until("the session to end on every node", async () => !(await b.roleOf(session)) && !(await c.roleOf(session)));
  },
};
