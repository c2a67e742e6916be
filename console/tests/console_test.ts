// The console in Chromium, against three real daemons.
//
//     scripts/console run console_test [--quick] [NAME ...]     tests whose name contains one of these; --quick: those of `make test`
import assert from "node:assert/strict";
import { Skipped, withBrowser } from "./cluster";
import { tests as access } from "./suites/access";
import { tests as audit } from "./suites/audit";
import { tests as backups } from "./suites/backups";
import { tests as history } from "./suites/history";
import { tests as jobs } from "./suites/jobs";
import { tests as network } from "./suites/network";
import { tests as nodes } from "./suites/nodes";
import { tests as placement } from "./suites/placement";
import { tests as quick } from "./suites/quick";
import { tests as schedules } from "./suites/schedules";
import { tests as settings } from "./suites/settings";
import { tests as sites } from "./suites/sites";
import { tests as sso } from "./suites/sso";
import { tests as usability } from "./suites/usability";
import { tests as volumes } from "./suites/volumes";
import { inWorld } from "./world";

const LONG = { ...volumes, ...placement, ...access, ...backups, ...sites, ...schedules, ...jobs, ...nodes, ...settings, ...sso, ...audit, ...history, ...network, ...usability };

const words = process.argv.slice(2).filter((word) => word !== "--quick");
const chosen = Object.entries({ ...quick, ...(!process.argv.includes("--quick") && LONG) }).filter(([name]) => !words.length || words.some((word) => name.includes(word)));
for (const word of words) assert(chosen.some(([name]) => name.includes(word)), `no test has ${word} in its name`);
await withBrowser(async (browser) => {
  for (const [name, test] of chosen) {
    const began = Date.now();
    try {
      await inWorld(browser, test);
      console.log(`ok ${name} (${((Date.now() - began) / 1000).toFixed(1)} s)`);
    } catch (error) {
      if (error instanceof Skipped) {
        console.log(`SKIP ${name}: ${error.message}`);
        continue;
      }
      console.log(`FAILED ${name}`, error);
      process.exitCode = 1;
    }
  }
});
process.exit();
