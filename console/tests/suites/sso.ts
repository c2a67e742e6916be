// Single sign-on, with a real OpenID Connect provider.
import assert from "node:assert/strict";
import { existsSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { Page } from "playwright-core";
import { balancer } from "../balancer";
import { Skipped, run, withServer } from "../cluster";
import { type Tests, act, actionsOn, button, go, inspect } from "../world";

const PROVIDER = "../tests/oidc";
const BUTTON = "Log in with single sign-on";

export const tests: Tests = {
  async "users log in with single sign-on through a load balancer, and get their groups' roles"({ nodes: [a, b, c], folder, visit }) {
    if (!existsSync(join(PROVIDER, "node_modules", "oidc-provider")))
      await run("npm", ["ci", "--ignore-scripts", "--no-audit", "--no-fund", "--prefer-offline"], { cwd: PROVIDER }).catch(() => Promise.reject(new Skipped("npm could not install the provider")));
    const front = await balancer([a, b, c]);
    await withServer("node", [join(PROVIDER, "provider.js"), front.url], async (issuer) => {
      const page = await visit(`${front.url}#/settings`);
      const offered = page.waitForResponse("**/v1/sso/login");
      await page.reload();
      assert.deepEqual(await (await offered).json(), { is_enabled: false });
      assert.equal(await button(page, BUTTON).count(), 0);
      writeFileSync(join(folder, "secret"), "a secret: 100% +odd");
      await a.oxbow("sso", "set", "--issuer", issuer, "--client-id", "oxbow", "--client-secret-file", join(folder, "secret"), "storage-admins=admin", "staff=read");
      for (const node of [b, c]) await node.oxbow("sso", "show");
      const logIn = async (page: Page, user: string) => {
        await button(page, BUTTON).click();
        await page.locator("[name=login]").fill(user);
        await button(page, "Sign in").click();
      };

      await page.reload();
      await button(page, BUTTON).waitFor();
      await inspect(page, "login");
      const returned = page.waitForRequest((request) => request.url().startsWith(`${front.url}?code=`));
      await logIn(page, "alice");
      await page.getByRole("banner").getByText(/^alice\s*admin$/).waitFor();
      assert.equal(page.url(), `${front.url}#/settings`);
      assert.equal(await page.evaluate("sessionStorage.length"), 0);
      await page.getByRole("table", { name: "Console sessions" }).getByRole("row", { name: /^alice this login/ }).waitFor();
      await inspect(page, "alice");
      await act(page, ["Edit settings"], { "Default replicas": "2 replicas" });

      const bob = await visit((await returned).url());
      await bob.getByText("This login was not started in this browser tab.").waitFor();
      await logIn(bob, "bob");
      await bob.getByRole("banner").getByText(/^bob\s*read-only$/).waitFor();
      await go(bob, "settings", "Logged in as bob");
      assert.deepEqual(await actionsOn(bob), []);

      const guest = await visit(front.url);
      await button(guest, BUTTON).click();
      await guest.locator("[name=login]").waitFor();
      await guest.goto(`${front.url}?state=other&error=x&error_description=Call+this+number`);
      await guest.getByText("This login was not started in this browser tab.").waitFor();
      const asked = guest.waitForRequest((request) => request.url().startsWith(`${issuer}/auth?`));
      await button(guest, BUTTON).click();
      await guest.locator("[name=login]").waitFor();
      await guest.goto(`${front.url}?state=${new URL((await asked).url()).searchParams.get("state")}&error=access_denied`);
      await guest.getByText("The identity provider refused the login: access_denied").waitFor();
      await logIn(guest, "mallory");
      await guest.getByRole("alert").getByText("mallory").waitFor();
      assert.equal(await guest.evaluate("localStorage.length + sessionStorage.length"), 0);

      await a.kill();
      front.nodes = [b, c];
      await page.reload();
      await page.getByText("Logged in as alice").waitFor();
      await b.oxbow("sso", "disable");
      await page.getByText("Your login has expired, or was revoked.").waitFor();
    });
  },
};
