// Allowed hosts and leases.
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import type { Schemas } from "../../src/api";
import { MARKUP, type Tests, act, actByCommand, actionsOn, button, fill, go, inspect, openAction, refused, submit, takeSecret } from "../world";

const [ONE, TWO] = ["nqn.2014-08.org.nvmexpress:uuid:0b7c52f0-5b1e-4a52-9d0e-3f6f1c1a7e01", "nqn.2024-01.org.example:web/2"];

export const tests: Tests = {
  async "hosts are allowed and removed, and their secrets are shown once"({ nodes: [a, b], visit }) {
    const page = await visit(await b.link());
    const viewer = await visit(await b.link("--role", "read"));
    for (const [name, placement] of [["db", ["--replicas", "2"]], ["solo", ["--pool", "ssd1"]]] as const) {
      const { id } = await a.oxbow<Schemas["Volume"]>("volume", "create", name, "--size", "1M", ...placement);
      const hosts = async () => (await a.api<Schemas["HostList"]>("GET", `/v1/volumes/${id}/hosts`)).hosts.map((host) => [host.nqn, host.has_secret, host.has_tls_key]).sort();
      await go(page, `volumes/${id}`, "None is listed");
      await openAction(page, ["Allow a host"], { "Host NQN": "web-1" });
      await refused(page, /nqn\./);
      await fill(page, { "Host NQN": ` ${ONE} ` });
      await submit(page);
      if (name === "db") await inspect(page, "secret");
      const secret = await takeSecret(page);
      await act(page, ["Allow a host"], { "Host NQN": TWO, "It proves itself with": "A new TLS key" });
      assert.match(await takeSecret(page), /^NVMeTLSkey-1:01:/);
      assert.deepEqual(await hosts(), [[ONE, true, false], [TWO, false, true]]);
      await page.getByText("Needs a TLS key").waitFor();
      if (name === "db") await inspect(page, "hosts");
      await go(viewer, `volumes/${id}`, TWO);
      assert.deepEqual(await actionsOn(viewer), []);

      const command = await act(page, ["Allow a host"], { "Host NQN": TWO, "It proves itself with": "A secret that it has", "Secret or key": `${secret} ` }, name);
      const logged = JSON.stringify([command, await b.api("GET", "/v1/audit"), await b.api("GET", "/v1/events?all=true")]);
      assert(!logged.includes(secret.split(":")[2] ?? ""), "the secret is in the command line, the audit trail or the events");
      assert.deepEqual(await hosts(), [[ONE, true, false], [TWO, true, true]]);
      await act(page, [`Remove ${ONE}`], {}, name);
      await page.getByRole("region", { name: "Allowed hosts" }).getByText(ONE).waitFor({ state: "detached" });
      await (await openAction(page, [`Remove ${TWO}`])).getByText("afterwards any host may connect").waitFor();
      await submit(page, name);
      assert.deepEqual(await hosts(), []);
      await actByCommand(page, a, ["Allow a host"], { "Host NQN": ONE });
      assert.deepEqual(await hosts(), [[ONE, true, false]]);
      await act(page, ["Allow a host"], { "Host NQN": TWO, "It proves itself with": "Nothing: its name is enough" });
      await page.getByText("Needs only its name").waitFor();
      await (await openAction(page, ["Allow a host"], { "Host NQN": TWO })).getByText("It is cut off until it has the secret or key").waitFor();
      await page.keyboard.press("Escape");
    }
  },

  async "a lease is shown, and revoked from one holder or from all"({ nodes: [a, b], visit }) {
    const page = await visit(await b.link("--role", "operate"));
    const viewer = await visit(await b.link("--role", "read"));
    for (const [name, placement] of [["db", ["--replicas", "2"]], ["solo", ["--pool", "ssd1"]]] as const) {
      const { id } = await a.oxbow<Schemas["Volume"]>("volume", "create", name, "--size", "1M", ...placement);
      const path = `/v1/volumes/${id}/lease`;
      const holders = async () => (await a.api<Schemas["Lease"]>("GET", path)).holders.map(({ node }) => node);
      for (const node of ["node-a", "node-c"]) await a.api("POST", path, { node, claim: randomUUID(), host: MARKUP.slice(0, 10), shared: true });
      await go(page, `volumes/${id}`, "No host can take the volume exclusively.");
      await go(viewer, `volumes/${id}`, `host ${MARKUP.slice(0, 10)}`);
      assert.deepEqual(await actionsOn(viewer), []);
      assert.equal(await button(page, "Allow a host").count(), 0);
      if (name === "db") await inspect(page, "lease");
      await (await openAction(page, ["Revoke lease"], { From: "node-c" })).getByText("All I/O of node-c on this volume will fail").waitFor();
      await submit(page, name);
      assert.deepEqual(await holders(), ["node-a"]);
      await act(page, ["Revoke lease"], {}, name);
      assert.deepEqual(await holders(), []);
      await page.getByText("Nobody holds the lease").waitFor();
    }
  },
};
