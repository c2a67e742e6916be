// The way from the browser to the daemons: proxies, and nodes that die.
import assert from "node:assert/strict";
import { mkdirSync } from "node:fs";
import { createServer, request } from "node:http";
import { type AddressInfo, connect, createServer as createTcpServer } from "node:net";
import { join } from "node:path";
import { pipeline } from "node:stream";
import type { Page } from "playwright-core";
import type { Schemas } from "../../src/api";
import { type Tests, act, button, go, populate } from "../world";

export const tests: Tests = {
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
};
