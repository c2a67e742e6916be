// Moving primaries and replicas, and salvage.
import assert from "node:assert/strict";
import type { Schemas } from "../../src/api";
import { type Daemon, until } from "../cluster";
import { type Tests, act, actByCommand, button, go, inspect, openAction, refused, submit } from "../world";

export const tests: Tests = {
  async "a primary and a replica are moved"({ nodes: [a, b, c], visit }) {
    // The primary must begin with a replica, and be free to lose it.
    await a.shell("oxbow volume create db --size 64M --replicas 2 --locality strict; oxbow volume set db --locality none");
    await a.shell("oxbow volume create manual --size 1M --pools node-a/ssd1,node-b/ssd1");
    await a.io("db", "write -P 1 0 4M");
    const replicas = async (name: string) => (await a.volume(name)).status?.replicas.map(({ node, state }) => `${node} ${state}`).sort().join(", ");
    const { id, node, status } = await a.volume("db");
    const rank = ({ name }: Daemon) => (name === node ? 0 : status?.replicas.some((replica) => replica.node === name) ? 1 : 2);
    const [first, held, free] = [a, b, c].sort((x, y) => rank(x) - rank(y)) as [Daemon, Daemon, Daemon];
    const inSync = (...nodes: Daemon[]) => nodes.map(({ name }) => `${name} in-sync`).sort().join(", ");
    const page = await visit(await c.link("--role", "operate"));
    await go(page, `volumes/${id}`, "Data path");
    await act(page, ["Move primary"]);
    const moved = await a.volume("db");
    assert.deepEqual([moved.node, moved.mirror?.pinned_to], [held.name, held.name]);
    await page.getByText(`pinned to ${held.name}`).waitFor();
    await act(page, ["More for the data path", "Unpin primary"]);
    assert.equal((await a.volume("db")).mirror?.pinned_to, "");

    await openAction(page, ["More for the data path", "Move a replica"], { From: `${first.name}/ssd1`, To: `${free.name}/ssd1` });
    await inspect(page, "move-replica");
    await submit(page);
    await until("the replica to move", async () => (await replicas("db")) === inSync(held, free));
    await held.io("db", "read -P 1 0 4M");
    await page.getByRole("list", { name: "Replicas" }).getByText(first.name).waitFor({ state: "detached" });
    await actByCommand(page, b, ["More for the data path", "Move a replica"], { From: `${free.name}/ssd1` });
    await until("the replica to move back", async () => (await replicas("db")) === inSync(first, held));
    await actByCommand(page, b, ["Move primary"], { "New primary": first.name, "Keep it there, wherever its clients are": "" });
    const back = await a.volume("db");
    assert.deepEqual([back.node, back.mirror?.pinned_to], [first.name, ""]);

    await go(page, `volumes/${(await a.volume("manual")).id}`, "manual");
    await act(page, ["More for the data path", "Add a replica"], { Pool: "node-c/ssd1" });
    await page.getByRole("list", { name: "Replicas" }).getByText(/node-c\/ssd1\s*in sync/).waitFor();
    await (await openAction(page, ["More for the data path", "Remove a replica"], { Replica: "node-b/ssd1" })).getByText("node-b/ssd1 will be deleted, which leaves 2 in sync").waitFor();
    await submit(page, "manual");
    assert.equal(await replicas("manual"), inSync(a, c));
  },

  async "a volume is salvaged, after the console has said what is lost"({ nodes: [a, b, c], visit }) {
    const { id } = await a.oxbow<Schemas["Volume"]>("volume", "create", "db", "--size", "64M", "--pools", "node-a/ssd1,node-b/ssd1");
    await a.io("db", "write -P 1 0 4M");
    const page = await visit(await c.link());
    await go(page, `volumes/${id}`, "Data path");
    assert.equal(await button(page, "Salvage").count(), 0);
    await b.kill();
    await a.io("db", "write -P 2 0 4M");
    await a.kill();
    await b.start();
    await until("node-a's heartbeat to end", async () => (await c.oxbow<Schemas["NodeList"]>("node", "list")).nodes.every(({ name, is_alive }) => is_alive === (name !== a.name)));
    await go(page, "nodes", "unavailable");
    await until("the console to see that", async () => {
      await go(page, `volumes/${id}`, "Data path");
      const text = await (await openAction(page, ["Salvage"])).innerText();
      await page.keyboard.press("Escape");
      return text.includes("first choose Move primary");
    });
    await act(page, ["Move primary"], { "New primary": "node-b" });
    await page.getByRole("list", { name: "Primary" }).getByText("node-b", { exact: true }).waitFor();
    await until("the new primary to know its replica", async () => /would be lost/.test(await b.shell("oxbow volume salvage db --pool node-b/ssd1").then(String, String)));

    const operator = await visit(await c.link("--role", "operate"));
    await go(operator, `volumes/${id}`, "Move primary");
    assert.equal(await button(operator, "Salvage").count(), 0);

    await openAction(page, ["Salvage"], { "Replica to keep": "node-a/ssd1" });
    await refused(page, "the replica in node-a/ssd1 is unreachable");
    await page.keyboard.press("Escape");
    assert.equal(await act(page, ["Salvage"]), "oxbow volume salvage db --pool node-b/ssd1");
    await page.getByRole("dialog").getByText("The replica in node-b/ssd1 is out of sync: everything written to db since").waitFor();
    assert.equal((await b.volume("db")).mirror?.serves, false, "the first step has salvaged it");
    await inspect(page, "salvage");
    assert.match(await submit(page, "db"), /--accept-loss$/);
    await b.io("db", "read -P 1 0 4M");
  },
};
