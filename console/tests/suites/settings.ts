// The cluster's settings and tokens.
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { isDeepStrictEqual } from "node:util";
import type { Schemas } from "../../src/api";
import { until } from "../cluster";
import { type Tests, act, actByCommand, actionsOn, go, inspect, openAction, submit, takeSecret } from "../world";

export const tests: Tests = {
  async "the cluster's settings are edited"({ nodes: [a, b], visit }) {
    const settings = async () => {
      const s = await a.api<Schemas["Settings"]>("GET", "/v1/cluster/settings");
      return [s.default_replicas, s.rebalance, s.scrub_interval_s, s.scrub_bytes_per_s];
    };
    const becomes = (expected: unknown[]) => until(`the settings ${expected.join()}`, async () => isDeepStrictEqual(await settings(), expected));
    const page = await visit(await b.link());
    await go(page, "settings", "every 30 days");
    await page.locator("header").getByText("healthy").waitFor();
    const some = { "Default replicas": "2 replicas", "Automatic rebalancing": "Off", "Scrub each volume every": "1 week", "Limit of those scrubs": "20M" };
    const none = { "Default replicas": "None: a local volume", "Automatic rebalancing": "On", "Scrub each volume every": "", "Limit of those scrubs": "" };
    for (const carryOut of [(fields: typeof some) => act(page, ["Edit settings"], fields), (fields: typeof some) => actByCommand(page, b, ["Edit settings"], fields)]) {
      await carryOut(some);
      await becomes([2, false, 7 * 86400, 20 << 20]);
      await page.getByText("every 7 days, at most 20 MiB/s").waitFor();
      await carryOut(none);
      await becomes([0, true, 0, 0]);
      await page.getByText("never by themselves").waitFor();
    }
    await openAction(page, ["Edit settings"], { "Default replicas": "5 replicas" });
    await page.getByText("The cluster has only 3 nodes").waitFor();
    await inspect(page, "edit-settings");
    await page.keyboard.press("Escape");

    const operator = await visit(await b.link("--role", "operate"));
    await go(operator, "settings", "New volumes");
    assert.deepEqual(await actionsOn(operator), []);
    assert.equal(await operator.getByText("API tokens").count(), 0);
  },

  async "a notification channel is added, edited, silenced, tested and removed"({ nodes: [a], visit }) {
    const paths: (string | undefined)[] = [];
    const server = createServer((request, response) => response.end(String(paths.push(request.url))));
    await once(server.listen(0, "127.0.0.1").unref(), "listening");
    const channel = () => a.api<Schemas["Channel"]>("GET", "/v1/channels/ops");
    const page = await visit(await a.link());
    await page.getByRole("navigation").getByRole("link", { name: "Notifications" }).click();
    await act(page, ["Add channel"], { Name: "ops", URL: `http://127.0.0.1:${(server.address() as AddressInfo).port}/hush`, Delay: "1h" });
    await page.getByText("Its server accepted a test message.").waitFor();

    const urgent = "Send only critical problems, such as stopped volumes";
    await openAction(page, ["Edit ops"], { Delay: "2h", [urgent]: "yes" });
    await inspect(page, "edit-channel");
    assert.equal(await submit(page), "oxbow notify update ops --delay 2h --urgent-only");
    await page.getByText("urgent news").waitFor();
    await actByCommand(page, a, ["Edit ops"], { [urgent]: "" });
    assert.deepEqual([(await channel()).delay_s, (await channel()).urgent_only], [7200, false]);
    for (const carryOut of [(buttons: string[]) => act(page, buttons), (buttons: string[]) => actByCommand(page, a, buttons)]) {
      await carryOut(["More for ops", "Silence"]);
      await page.getByText("silenced", { exact: true }).waitFor();
      await carryOut(["More for ops", "End silence"]);
      await page.getByText("all news").waitFor();
    }
    await act(page, ["More for ops", "Test"]);
    assert.deepEqual(paths, ["/hush", "/hush"], "an edit keeps the URL");
    await inspect(page, "notifications");
    await openAction(page, ["More for ops", "Remove"]);
    await submit(page, "ops");
    await page.getByText("There are no channels").waitFor();
    server.close();
  },

  async "a token is replaced, and a session is revoked"({ nodes: [a], visit }) {
    const { token: old = "" } = await a.oxbow<Schemas["Token"]>("token", "create", "ci", "--role", "read");
    const other = await visit(await a.link("--role", "read"));
    const page = await visit(await a.link());
    await go(page, "settings", "this login");
    await inspect(page, "settings");
    await (await openAction(page, ["Create token"], { Name: "ci", Role: "operate: also change volumes", "Expires after": "" })).getByText("This replaces a token of that name.").waitFor();
    assert.equal(await submit(page, "ci"), "oxbow token revoke ci\noxbow token create ci --role operate");
    assert.deepEqual([await a.roleOf(await takeSecret(page)), await a.roleOf(old)], ["operate", undefined]);
    await actByCommand(page, a, ["Create token"], { Name: "short", "Expires after": "12 hours" });
    await page.getByRole("row", { name: /^short / }).getByText("in 12 h").waitFor();

    const sessions = page.getByRole("table", { name: "Console sessions" }).getByRole("row");
    for (const [row, loser] of [[sessions.filter({ hasText: "read" }), other], [sessions.filter({ hasText: "this login" }), page]] as const) {
      const name = (await row.getByRole("button").getAttribute("aria-label"))?.replace("Revoke ", "") ?? "";
      const dialog = await openAction(page, [`Revoke ${name}`]);
      assert.equal(await dialog.getByText("will be logged out").count(), Number(loser === page));
      await dialog.getByLabel(`Type ${name} to confirm`).fill(name);
      await page.keyboard.press("Enter");
      await loser.getByText("Your login has expired, or was revoked.").waitFor();
    }
  },
};
