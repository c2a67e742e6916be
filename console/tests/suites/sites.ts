// Volumes at two sites. The second is a daemon of its own, which shares only the target.
import assert from "node:assert/strict";
import { mkdirSync, renameSync } from "node:fs";
import { join } from "node:path";
import type { Page } from "playwright-core";
import { Daemon, freePort, until } from "../cluster";
import { type Tests, type World, act, button, fill, go, inspect, openAction, refused, submit } from "../world";

/** The cluster gets standbys of east's db and wal, which are one group. */
async function withEast({ nodes: [a], folder }: World, use: (east: Daemon, share: string) => Promise<void>): Promise<void> {
  const [east, share] = [new Daemon("east", folder, await freePort(), [`--init-pool=${join(folder, "east.pool")},1G`]), join(folder, "share")];
  mkdirSync(share);
  try {
    await east.start();
    await east.shell(`oxbow target add nas file://${share} --no-encrypt; for v in db wal; do oxbow volume create $v --size 8M --replicas 1; done`);
    await east.shell("oxbow schedule create both --cron '0 0 29 2 *' --backup nas --all-volumes --group --keep-last 3; oxbow schedule run both --wait");
    await a.shell(`oxbow target add nas file://${share} --no-encrypt; for v in db wal; do oxbow backup restore $v $v --standby --keep-id --interval 1s --wait; done`);
    await use(east, share);
  } finally {
    await east.kill();
  }
}

const siteOf = (page: Page, name: string) => page.getByRole("row").filter({ has: page.getByRole("link", { name, exact: true }) }).locator("[data-label=Site]");

async function listShows(page: Page, name: string, text: RegExp): Promise<void> {
  await until(`the site of ${name} to be ${text}`, async () => {
    await go(page, "volumes", name);
    await page.reload();
    return text.test(await siteOf(page, name).innerText());
  });
}

export const tests: Tests = {
  "a planned move to another site says that nothing is lost": (world) =>
    withEast(world, async (east) => {
      const [, b] = world.nodes;
      const [page, other] = [await world.visit(await b.link("--role", "operate")), await world.visit(await east.link("--role", "operate"))];
      await listShows(page, "db", /standby, lag \d+ \w+\s+east is active/);
      await inspect(page, "standbys");
      await go(other, "volumes", "db");
      assert.equal(await siteOf(other, "db").count(), 0);
      await east.io("db", "write -P 7 0 1M");
      await go(other, `volumes/${(await east.volume("db")).id}`, "Data path");
      assert.equal(await act(other, ["More actions", "Demote"]), "oxbow volume demote db");
      await other.getByRole("status").getByText("Promote it in the other cluster").waitFor();
      await east.shell("oxbow volume demote wal");

      await listShows(page, "wal", /handed over by east/);
      await page.getByLabel("Select all on this page").check();
      const dialog = await openAction(page, ["Promote"]);
      await dialog.getByText("Cluster east has handed them over, so nothing will be lost.").waitFor();
      await inspect(page, "promote-planned");
      assert.equal(await submit(page), "oxbow volume promote db wal");
      await page.getByRole("status").getByText("Promoted db. Nothing was lost. Promoted wal. Nothing was lost.").waitFor();
      await b.io("db", "read -P 7 0 1M");
      await listShows(page, "db", /active here/);
    }),

  "a standby whose source was renamed is not promoted under its old name": (world) =>
    withEast(world, async (east) => {
      const [, b] = world.nodes;
      const page = await world.visit(await b.link("--role", "operate"));
      await east.shell("oxbow volume rename db orders; oxbow volume demote orders wal");
      await listShows(page, "db", /handed over by east/);
      await page.getByLabel("Select all on this page").check();
      const dialog = await openAction(page, ["Promote"]);
      await dialog.getByRole("button", { name: "Promote", exact: true }).click();
      await dialog.getByText("Standby db is now named orders").waitFor();
    }),

  "a forced move to another site says what is lost, and the old site shows that it was taken over": (world) =>
    withEast(world, async (east, share) => {
      const [, b] = world.nodes;
      const [page, other] = [await world.visit(await b.link("--role", "operate")), await world.visit(await east.link("--role", "operate"))];
      const [db, wal] = [`volumes/${(await b.volume("db")).id}`, `volumes/${(await b.volume("wal")).id}`];
      await east.io("db", "write -P 7 0 1M");
      await east.shell("oxbow backup create db by-hand --wait");
      await go(page, db, "east is active");
      await inspect(page, "standby-site");
      let dialog = await openAction(page, ["Promote"]);
      await dialog.getByText(/cannot be promoted with its group: .* its backup by-hand is newer/).waitFor();
      await refused(page, "Nothing was promoted.");
      await inspect(page, "promote-refused");
      await fill(page, { "Promote it alone, at another instant than its group": "yes" });
      await dialog.getByText(/db gets backup by-hand, from .* Whatever was written in cluster east after that will be lost/).waitFor();
      await dialog.getByText("Its data may not fit").waitFor();
      await inspect(page, "promote-alone");
      assert.equal(await submit(page, "db"), "oxbow volume promote db --alone");
      await page.getByRole("status").getByText("Promoted db. It has backup by-hand").waitFor();
      await b.io("db", "read -P 7 0 1M");

      renameSync(share, `${share}.away`);
      await go(page, wal, "Clients are refused until it is promoted.");
      dialog = await openAction(page, ["Promote"]);
      await dialog.getByText("A newer backup could not be looked for").waitFor();
      await dialog.getByText(/wal keeps backup both-/).waitFor();
      await submit(page, "wal");
      await page.getByRole("dialog").getByText("The other cluster learns of the promotion only later").waitFor();
      await button(page, "Close").click();
      renameSync(`${share}.away`, share);

      await b.shell("oxbow backup create wal moved --wait");
      await assert.rejects(east.shell("oxbow schedule run both --wait"));
      await listShows(other, "db", /taken over\s+node-. is active/);
      await inspect(other, "taken-over-list");
      await go(other, db, "took this volume over");
      await inspect(other, "taken-over");
      await act(other, ["Demote"]);
      await other.getByRole("status").getByText(/What it held here is in snapshot diverged-/).waitFor();
      await other.locator("main").getByText(/Cluster node-. is active/).waitFor();
      await go(other, wal, "took this volume over");
      await (await openAction(other, ["Take back"])).getByText(/without what was written in cluster node-/).waitFor();
      await submit(other, "wal");
      await other.locator("main").getByText("active here").waitFor();
    }),
};
