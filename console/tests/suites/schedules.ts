// Editing schedules and backup targets.
import assert from "node:assert/strict";
import { mkdirSync, renameSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { Schemas } from "../../src/api";
import { withServer } from "../cluster";
import { type Tests, act, actByCommand, button, fill, go, inspect, openAction, refused, submit } from "../world";

const S3_SERVER = `
import sys
sys.path.insert(0, "../tests/backup")
from s3_server import ACCESS_KEY, SECRET_KEY, s3_running
with s3_running() as s3:
    print(s3.bucket(), s3.endpoint, ACCESS_KEY, SECRET_KEY, flush=True)
    sys.stdin.read()`;

export const tests: Tests = {
  async "a schedule is edited, and what somebody else changed meanwhile stays"({ nodes: [a, b], folder, visit }) {
    mkdirSync(join(folder, "share"));
    await a.shell(`oxbow target add nas file://${folder}/share --no-encrypt; oxbow volume create solo --size 1M --pool ssd1; oxbow volume create db --size 1M --replicas 2
      for name in one two; do oxbow schedule create $name --cron @yearly --snapshot --volume solo --keep-last 7 --keep-weekly 4; done`);
    const schedule = (name: string) => a.api<Schemas["Schedule"]>("GET", `/v1/schedules/${name}`);
    const settings = async (name: string) => {
      const s = await schedule(name);
      return [s.action, s.target, s.cron, s.time_zone, s.all_volumes, s.selector ?? "", s.volumes.map(({ name }) => name).sort(), s.keep_last, s.keep_daily, s.keep_weekly, s.keep_within_s, s.limit_bytes_per_s];
    };
    const page = await visit(await b.link("--role", "operate"));
    await go(page, "protection", "@yearly");
    const dialog = await openAction(page, ["More for one", "Edit schedule"]);
    assert(await button(dialog, "Save").isDisabled());
    await fill(page, { When: "61 * * * *" });
    await refused(page, /minute/);
    await fill(page, { When: "@yearly", "Keep all newer than": "30" });
    await refused(page, "Write a duration with its unit");
    await fill(page, { "Keep all newer than": "", "Keep the latest": "9" });
    await inspect(page, "edit-schedule");
    await a.shell("oxbow schedule update one --keep-daily 3; oxbow schedule update two --keep-daily 3 --keep-last 9");
    assert.equal(await submit(page), "oxbow schedule update one --keep-last 9");
    assert.deepEqual(await settings("one"), ["snapshot", null, "@yearly", "UTC", false, "", ["ssd1/solo"], 9, 3, 4, 0, 0]);

    const edits: [Record<string, string>, unknown[], string?][] = [
      [
        { "What to do": "Back up to nas", When: "0 4 1 1 *", "Time zone": "Europe/Berlin", "Volumes with these labels": "tier=db", "And these volumes": "ssd1/solo, db", "Keep weekly ones": "", "Keep all newer than": "2 weeks", "Limit of each run": "50 MB/s" },
        ["backup", "nas", "0 4 1 1 *", "Europe/Berlin", false, "tier=db", ["db", "ssd1/solo"], 9, 3, 0, 14 * 86400, 50 << 20],
        "one",
      ],
      [{ "And these volumes": "", "Limit of each run": "" }, ["backup", "nas", "0 4 1 1 *", "Europe/Berlin", false, "tier=db", [], 9, 3, 0, 14 * 86400, 0]],
      [{ Covers: "All volumes, present and future" }, ["backup", "nas", "0 4 1 1 *", "Europe/Berlin", true, "", [], 9, 3, 0, 14 * 86400, 0]],
      [{ Covers: "Some volumes", "And these volumes": "db", "What to do": "Scrub" }, ["scrub", null, "0 4 1 1 *", "Europe/Berlin", false, "", ["db"], 0, 0, 0, 0, 0]],
    ];
    for (const [fields, expected, confirmation] of edits) {
      await page.reload();
      await act(page, ["More for one", "Edit schedule"], fields, confirmation);
      assert.deepEqual(await settings("one"), expected);
      await actByCommand(page, b, ["More for two", "Edit schedule"], fields);
      assert.deepEqual(await settings("two"), expected);
    }
  },

  async "a target is tested and edited"({ nodes: [a, b], folder, visit }) {
    const [share, moved] = [join(folder, "share"), join(folder, "moved share")];
    mkdirSync(share);
    writeFileSync(join(folder, "old"), "correct horse battery");
    writeFileSync(join(folder, "new"), "another long passphrase");
    await a.shell(`oxbow target add nas file://${share} --passphrase-file ${folder}/old`);
    const target = () => a.api<Schemas["Target"]>("GET", "/v1/targets/nas");
    const page = await visit(await b.link());
    await go(page, "protection", "read and write");
    await act(page, ["More for target nas", "Test target"]);
    await page.getByText("Target nas works from 3 nodes.").waitFor();
    renameSync(share, moved);
    await openAction(page, ["More for target nas", "Test target"]);
    await refused(page, /node-a: /);
    await page.keyboard.press("Escape");

    await openAction(page, ["More for target nas", "Edit target"], { URL: `file://${folder}/nowhere` });
    await page.getByRole("dialog").locator("[type=submit]").click();
    await page.getByRole("dialog").getByRole("alert").waitFor();
    assert.equal((await target()).url, `file://${share}`);
    await fill(page, { URL: `file://${moved}`, "New passphrase": "another long passphrase", "Repeat the passphrase": "another long passphrase" });
    await inspect(page, "edit-target");
    assert.equal(await submit(page, "nas"), `oxbow target update nas --url 'file://${moved}' --new-passphrase-file FILE`);
    assert.equal((await target()).url, `file://${moved}`);
    await page.getByText("moved share").waitFor();
    await actByCommand(page, b, ["More for target nas", "Edit target"], { Access: "Only list and restore" });
    assert.equal((await target()).is_read_only, true);
    await act(page, ["More for target nas", "Edit target"], { Access: "Read and write" });
    assert.equal((await target()).is_read_only, false);

    await act(page, ["More for target nas", "Remove target"], {}, "nas");
    await assert.rejects(a.oxbow("target", "add", "nas", `file://${moved}`, "--passphrase-file", `${folder}/old`), /passphrase/);
    await a.oxbow("target", "add", "nas", `file://${moved}`, "--passphrase-file", `${folder}/new`);
  },

  "the keys of an S3 target are replaced only by ones that work": ({ nodes: [a, b], visit }) =>
    withServer("python3", ["-c", S3_SERVER], async (line) => {
      const [url = "", endpoint = "", key = "", secret = ""] = line.split(" ");
      const page = await visit(await b.link());
      await go(page, "protection", "There is no backup target");
      await act(page, ["Add target"], { Name: "cloud", URL: url, Endpoint: endpoint, "Access key": key, "Secret key": secret, "Do not encrypt": "yes" });
      await openAction(page, ["More for target cloud", "Edit target"], { "New access key": key });
      await refused(page, "Give the secret key too.");
      await fill(page, { "New secret key": "not the secret" });
      await refused(page, /SignatureDoesNotMatch|signature|secret key is/i);
      await inspect(page, "edit-s3");
      await fill(page, { "New secret key": secret, Timeout: "45 s" });
      assert.equal(await submit(page), "oxbow target update cloud --timeout 45s --credentials-file FILE");
      assert.equal((await b.api<Schemas["Target"]>("GET", "/v1/targets/cloud")).timeout_s, 45);
      await page.getByRole("status").getByText("Saved target cloud.").waitFor();
      await page.reload();
      await act(page, ["More for target cloud", "Edit target"], { Timeout: "" });
      assert.equal((await b.api<Schemas["Target"]>("GET", "/v1/targets/cloud")).timeout_s, null);
      await a.oxbow("target", "check", "cloud");
    }),
};
