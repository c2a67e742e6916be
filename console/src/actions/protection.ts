// Backups, their targets, and schedules.
import { type Schemas, type Volume, change, read, source } from "../api";
import { option, oxbow, stamp, withWarnings } from "../format";
import { type Action, type Field, action } from "../parts/dialog";
import { ANY_NODE, forEach, nameOf, refOf, replicaOptions } from "./volumes";

type Backup = Schemas["Backup"];
type Schedule = Schemas["Schedule"];

async function writableTargets(): Promise<[string, string][]> {
  const { targets } = await read(source("/v1/targets", {}));
  return targets.filter((target) => !target.is_read_only).map(({ name }) => [name, name]);
}

export async function backUp(volumes: Volume[]): Promise<Action> {
  const [each, targets] = [forEach(volumes), await writableTargets()];
  const title = `Back up ${nameOf(volumes)}`;
  if (!targets.length) {
    const about = "There is no backup target yet. An administrator can add one on the Protection page.";
    return action({ title, verb: "", about, commands: () => [oxbow("target", "add", "NAME", "s3://BUCKET/PREFIX")] });
  }
  return action({
    title,
    verb: "Back up",
    about: "Takes a snapshot, and sends what the target lacks in the background.",
    fields: { name: { label: "Name", initial: `backup-${stamp()}` }, target: { label: "Target", options: targets } },
    commands: (v) => volumes.map((volume) => oxbow("backup", "create", refOf(volume), v.name || "NAME", option("target", v.target))),
    async run(v) {
      await each(({ id }) => change("post", "/v1/volumes/{volume}/backups", { path: { volume: id }, query: ANY_NODE, body: v }));
      return `Backing up ${nameOf(volumes)} to ${v.target}.`;
    },
  });
}

/** Volumes of the same name may have been backed up to one target, so requests name the volume by its id. */
const backupRef = (backup: Backup) => `${backup.volume_id}@${backup.name}`;

/** `volume` is the backup's own, if it still exists. */
export function restoreBackup(backup: Backup, volume?: Volume): Action {
  const isNew = (v: Record<string, string>) => !v.into;
  const places: [string, string][] = [["", "A new volume"]];
  if (volume) places.push([volume.id, `${volume.name}, replacing its content`]);
  return action({
    title: `Restore ${backup.reference}`,
    verb: "Restore",
    fields: {
      into: { label: "Restore into", options: places },
      name: { label: "Name of the new volume", initial: `${backup.volume}-restored`, shownIf: isNew },
      replicas: { label: "Replicas", options: [["", "As at the backup"], ...replicaOptions()], shownIf: isNew },
      instant: { label: "Use it at once, while the data is fetched", kind: "checkbox", shownIf: isNew },
    },
    loss: (v) => (volume && v.into ? { what: `The content of ${volume.name} will be replaced, and no host can use it meanwhile. Oxbow takes a snapshot of it first.`, name: volume.name } : undefined),
    commands: (v) => [
      oxbow("backup", "restore", backup.reference, volume && v.into ? option("into", refOf(volume)) : v.name || "NAME", option("target", backup.target), option("replicas", v.replicas), !!v.instant && "--instant"),
    ],
    async run(v) {
      const { target } = backup;
      const job = v.into
        ? await change("post", "/v1/volumes/{volume}/restore", { path: { volume: v.into }, query: ANY_NODE, body: { backup: backupRef(backup), target } })
        : await change("post", "/v1/backups/{backup}/restore", { path: { backup: backupRef(backup) }, body: { name: v.name, target, replicas: Number(v.replicas) || undefined, instant: !!v.instant } });
      if (job.volume_id) location.hash = `#/volumes/${job.volume_id}`;
      return withWarnings(`Restoring ${backup.reference}.`, job.warnings);
    },
  });
}

export const verifyBackup = (backup: Backup) =>
  action({
    title: `Verify ${backup.reference}`,
    verb: "Verify",
    about: "Reads the backup from its target in the background, and checks it against its hashes.",
    commands: () => [oxbow("backup", "verify", backup.reference, option("target", backup.target))],
    async run() {
      await change("post", "/v1/backup-verifications", { body: { backup: backupRef(backup), target: backup.target } });
      return `Verifying ${backup.reference}.`;
    },
  });

/** `listed` are the backups on the screen, in all targets or in this one's. */
export function deleteBackup(backup: Backup, listed: Backup[]) {
  const others = listed.filter((other) => other.volume_id === backup.volume_id && other.target === backup.target && other.id !== backup.id);
  const rest = others.some((other) => other.state === "complete")
    ? "Its other backups are not affected."
    : `This is the last backup of ${backup.volume} there${others.length ? ", apart from damaged or unfinished ones" : ""}.`;
  return action({
    title: `Delete backup ${backup.name}`,
    verb: "Delete",
    loss: () => ({ what: `This state of ${backup.volume} can then no longer be restored from ${backup.target}. ${rest}`, name: backup.name }),
    commands: () => [oxbow("backup", "delete", backup.reference, option("target", backup.target))],
    async run() {
      await change("delete", "/v1/backups/{backup}", { path: { backup: backupRef(backup) }, query: { target: backup.target } });
      return `Deleted backup ${backup.name}.`;
    },
  });
}

export function addTarget() {
  const s3 = (label: string, more: Partial<Field> = {}): Field => ({ label, isOptional: true, shownIf: (v) => /^\s*s3:/i.test(v.url ?? ""), ...more });
  return action({
    title: "Add a backup target",
    verb: "Add target",
    about: "The target is tested from every node. A folder must be the same share on all of them.",
    fields: {
      name: { label: "Name" },
      url: { label: "URL", help: "s3://BUCKET/PREFIX or file:///DIR" },
      endpoint: s3("Endpoint", { help: "Unless it is AWS: https://HOST:PORT" }),
      region: s3("Region"),
      key: s3("Access key"),
      secret: s3("Secret key", { kind: "secret" }),
      passphrase: { label: "Passphrase", kind: "secret", isOptional: true, help: "Encrypts the backups. Without it they cannot be restored, so keep it elsewhere too." },
      repeated: { label: "Repeat the passphrase", kind: "secret", shownIf: (v) => !!v.passphrase, check: (value, v) => (value === v.passphrase ? undefined : "The two passphrases differ.") },
    },
    commands: (v) => [
      oxbow("target", "add", v.name || "NAME", v.url || "URL", option("endpoint", v.endpoint), option("region", v.region), option("credentials-file", v.key && "FILE"), option("passphrase-file", v.passphrase && "FILE")),
    ],
    async run(v) {
      const credentials = v.key || v.secret ? `AWS_ACCESS_KEY_ID=${v.key}\nAWS_SECRET_ACCESS_KEY=${v.secret}\n` : undefined;
      const body = { name: v.name, url: v.url, endpoint: v.endpoint || undefined, region: v.region || undefined, credentials, passphrase: v.passphrase || undefined };
      const target = await change("post", "/v1/targets", { body });
      const kept = [v.endpoint ? "URL and endpoint" : "URL", target.url.startsWith("s3:") && "S3 keys", target.is_encrypted && "passphrase"].filter(Boolean);
      return withWarnings(`Added target ${v.name}. To restore after this cluster is lost, keep these outside it: ${kept.join(", ")}.`, target.warnings);
    },
  });
}

export const removeTarget = ({ name }: Schemas["Target"]) =>
  action({
    title: `Remove target ${name}`,
    verb: "Remove",
    loss: () => ({ what: "Oxbow will forget the target's credentials and passphrase, and delete the snapshots that it kept for it. The backups stay in the target.", name }),
    commands: () => [oxbow("target", "remove", name)],
    async run() {
      await change("delete", "/v1/targets/{target}", { path: { target: name } });
      return `Removed target ${name}.`;
    },
  });

/** For these volumes, or for those that a selector chooses. */
export async function createSchedule(volumes?: Volume[]): Promise<Action> {
  const targets = await writableTargets();
  const work = (v: { work: string }) => (v.work.startsWith("backup ") ? { action: "backup" as const, target: v.work.slice("backup ".length) } : { action: v.work as "snapshot" | "scrub", target: undefined });
  return action({
    title: volumes ? `Create a schedule for ${nameOf(volumes)}` : "Create a schedule",
    verb: "Create schedule",
    fields: {
      name: { label: "Name" },
      work: { label: "What to do", options: [["snapshot", "Take snapshots"], ...targets.map(([name]): [string, string] => [`backup ${name}`, `Back up to ${name}`]), ["scrub", "Scrub"]] },
      cron: { label: "When", initial: "0 3 * * *", help: "MINUTE HOUR DAY MONTH WEEKDAY, or @hourly, @daily, @weekly" },
      zone: { label: "Time zone", initial: Intl.DateTimeFormat().resolvedOptions().timeZone },
      selector: { label: "Volumes with these labels", isOptional: true, help: "Like tier=db. Empty: all volumes, present and future.", shownIf: () => !volumes },
      keep: { label: "Keep the latest", kind: "number", initial: "7", shownIf: (v) => v.work !== "scrub" },
    },
    commands(v) {
      const { action, target } = work(v);
      const scope = volumes?.map((volume) => option("volume", refOf(volume))) ?? (option("label", v.selector) || "--all-volumes");
      return [oxbow("schedule", "create", v.name || "NAME", option("cron", v.cron), option("time-zone", v.zone), `--${action}`, target, scope, option("keep-last", v.keep))];
    },
    async run(v) {
      const scope = volumes ? { volumes: volumes.map(({ id }) => id) } : v.selector ? { selector: v.selector } : { all_volumes: true };
      const made = await change("post", "/v1/schedules", { body: { name: v.name, cron: v.cron, time_zone: v.zone, keep_last: v.keep ? Number(v.keep) : undefined, ...work(v), ...scope } });
      return withWarnings(`Created schedule ${v.name}.`, made.warnings);
    },
  });
}

export const runSchedule = ({ name }: Schedule) =>
  action({
    title: `Run ${name} now`,
    verb: "Run",
    about: "As after every run, the snapshots or backups beyond those that it keeps are deleted.",
    commands: () => [oxbow("schedule", "run", name)],
    async run() {
      await change("post", "/v1/schedules/{schedule}/run", { path: { schedule: name } });
      return `Running ${name}.`;
    },
  });

export const pauseSchedule = ({ name, is_paused }: Schedule) =>
  action({
    title: `${is_paused ? "Resume" : "Pause"} ${name}`,
    verb: is_paused ? "Resume" : "Pause",
    about: "Runs that a pause skips are not made up for.",
    commands: () => [oxbow("schedule", is_paused ? "resume" : "pause", name)],
    async run() {
      await change("patch", "/v1/schedules/{schedule}", { path: { schedule: name }, body: { is_paused: !is_paused } });
      return `${is_paused ? "Resumed" : "Paused"} ${name}.`;
    },
  });

export const deleteSchedule = ({ name }: Schedule) =>
  action({
    title: `Delete schedule ${name}`,
    verb: "Delete",
    loss: () => ({ what: "Its volumes will lose this protection from now on. The snapshots and backups that it has made stay.", name }),
    commands: () => [oxbow("schedule", "delete", name)],
    async run() {
      await change("delete", "/v1/schedules/{schedule}", { path: { schedule: name } });
      return `Deleted schedule ${name}.`;
    },
  });
