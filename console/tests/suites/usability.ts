// Dialogs, their command lines, themes, phones and the keyboard.
import assert from "node:assert/strict";
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import type { Locator, Route } from "playwright-core";
import { until } from "../cluster";
import { MARKUP, PHONE, type Tests, act, actByCommand, button, go, populate, viewsOf, violations } from "../world";

export const tests: Tests = {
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

  async "the command lines that actions show do the same"(world) {
    const [a] = world.nodes;
    const id = await populate(world);
    mkdirSync(join(world.folder, "it's a share"));
    const page = await world.visit(await a.link());
    const byCommand = (buttons: string[], fields?: Record<string, string>) => actByCommand(page, a, buttons, fields);
    await go(page, "protection", "There is no backup target");
    await byCommand(["Add target"], { Name: "nas", URL: `file://${world.folder}/it's a share`, "Do not encrypt": "yes" });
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
    await byCommand(["More for node-a/ssd1", "Replace disk"], { "New disk or file": join(a.folder, "ssd2"), "Name of the new pool": "ssd2", Size: "16G" });
    const { size_bytes, limits, labels } = await a.volume("db");
    assert.deepEqual([size_bytes, limits?.bytes_per_s, labels], [2 ** 31, 1.5 * 2 ** 30, { team: "shop" }]);
    await Promise.all(["db-clone", "db-restored"].map(a.volume));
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
      for (const [view, text] of viewsOf(id, "There is no forecast")) {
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
    await a.shell("for i in $(seq 10 39); do oxbow volume create v$i --size 1M --pool ssd1; done");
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
