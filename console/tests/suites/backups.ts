// Backups, standbys, and what counts as protection.
import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdirSync, readdirSync, renameSync, statSync, writeFileSync } from "node:fs";
import { request } from "node:http";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import type { Schemas } from "../../src/api";
import { until } from "../cluster";
import { type Tests, act, button, go, inspect, refused } from "../world";

export const tests: Tests = {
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

  async "a volume is restored to a time in its window"({ nodes: [a, b], folder, visit }) {
    mkdirSync(join(folder, "share"));
    const { id } = await a.oxbow<Schemas["Volume"]>("volume", "create", "db", "--size", "16M", "--replicas", "2");
    await a.shell(`oxbow target add nas file://${folder}/share --no-encrypt`);
    const page = await visit(await b.link());
    await go(page, "protection", "replicas only");
    const created = await act(page, ["Create schedule"], { Name: "s", "What to do": "Back up to nas", "Store a restore point every": "5s" });
    assert.match(created, /--every 5s --keep-points 2d/);
    const lastMs = async () => Date.parse((await a.oxbow<Schemas["BackupList"]>("backup", "list", "db")).windows?.at(-1)?.last ?? "");
    const written = async (pattern: number) => {
      await a.io("db", `write -P ${pattern} 0 1M`);
      const after = Date.now() + 1000;
      await until("a restore point", async () => (await a.io("db", "write -P 9 2M 4k")) && (await lastMs()) > after);
      return lastMs();
    };
    await until("the first backup", lastMs);
    const wanted = Math.ceil((await written(1)) / 1000) * 1000;
    await until("that second to pass", () => Promise.resolve(Date.now() > wanted));
    await written(2);
    // The field leaves out seconds that are zero.
    const local = (time: number) => page.evaluate((ms) => new Date(ms - new Date(ms).getTimezoneOffset() * 60_000).toISOString().slice(0, 19).replace(/:00$/, ""), time);

    await go(page, `volumes/${id}`, "Any time from");
    await button(page, "Restore to a time").click();
    const dialog = page.getByRole("dialog");
    await dialog.getByLabel("Time", { exact: true }).fill(await local(wanted - 3_600_000));
    await refused(page, "Choose a time from");
    await inspect(page, "restore-to-a-time");
    await button(page, "Cancel").click();
    await inspect(page, "restore-window");
    const command = await act(page, ["Restore to a time"], { Time: await local(wanted) });
    assert(command.includes(`--at ${new Date(wanted).toISOString()}`), command);
    await page.getByText("Restoring db to the point of").waitFor();
    await until("the earlier content", () => b.io("db-restored", "read -P 1 0 1M").catch(() => false));

    await go(page, "protection", "point every 5s");
    assert.match(await act(page, ["More for s", "Edit schedule"], { "Store a restore point every": "" }), /update s --every 0$/);
    assert.equal((await a.oxbow<Schemas["Schedule"]>("schedule", "show", "s")).every_s, 0);
  },

  async "only a backup that can be restored counts as protection"({ nodes: [a, b], folder, visit }) {
    const share = join(folder, "share");
    mkdirSync(share);
    await a.shell(`oxbow volume create solo --size 64M --replicas 1; oxbow target add nas file://${share} --no-encrypt`);
    await a.io("solo", "write -P 1 0 4M");
    const page = await visit(await b.link());
    const row = page.getByRole("row", { name: /^solo / });
    const isSafe = () => go(page, "", "Your data is safe");
    const isUnprotected = async (mark: string) => {
      await go(page, "", "Capacity");
      await page.getByRole("heading", { level: 1, name: mark === "backup damaged" ? "Something needs your attention" : "not all are backed up" }).waitFor();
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
    assert.match(await losing(), /solo +if the node never returns, the volume is lost/);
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

  async "a standby is made and promoted, and a promotion without its target warns"({ nodes: [a, b], folder, visit }) {
    const share = join(folder, "share");
    mkdirSync(share);
    await a.shell(`oxbow volume create db --size 64M --replicas 2; oxbow target add nas file://${share} --no-encrypt`);
    await a.io("db", "write -P 1 0 4M");
    await a.shell("oxbow backup create db first --wait; oxbow backup restore db late --standby --wait");
    const page = await visit(await b.link("--role", "operate"));
    await go(page, "protection?target=nas", "db@first");
    assert.match(await act(page, ["Restore db@first"], { "Restore into": "A standby, which follows new backups", "Name of the new volume": "spare" }), /spare --target nas --standby$/);
    await page.getByText(/It has backup \S*first/).waitFor();
    await inspect(page, "standby");
    await a.io("db", "write -P 2 0 4M");
    await a.shell("oxbow backup create db second --wait");
    await act(page, ["Promote"], {}, "spare");
    await page.getByRole("status").getByText(/Promoted spare. It has backup \S*second/).waitFor();
    assert.equal((await b.volume("spare")).restore, null);
    await b.io("spare", "read -P 2 0 4M");

    renameSync(share, `${share}.away`);
    await go(page, `volumes/${(await a.volume("late")).id}`, "Clients are refused until it is promoted.");
    await act(page, ["Promote"], {}, "late");
    await page.getByRole("dialog").getByText("A newer backup may exist, but was not applied").waitFor();
    assert.equal((await a.volume("late")).restore, null);
  },
};
