// Backups, and the volumes that are restored from them.
import { SLOW_MS, type Schemas, type Volume, change, read, source } from "../api";
import { exactTime, localTime, meaningsOf, option, oxbow, stamp, withWarnings } from "../format";
import { type Action, action } from "../parts/dialog";
import { writableTargets } from "./targets";
import { ANY_NODE, forEach, nameOf, refOf, replicaOptions } from "./volumes";

type Backup = Schemas["Backup"];

export async function backUp(volumes: Volume[]): Promise<Action> {
  const [each, targets] = [forEach(volumes), await writableTargets()];
  const title = `Back up ${nameOf(volumes)}`;
  if (!targets.length) {
    const about = "There is no backup target yet. An administrator can add one on the Protection page.";
    return action({ title, verb: "", about, commands: () => [oxbow("target", "add", "NAME", "s3://BUCKET/PREFIX", "--passphrase-file", "FILE")] });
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

const STANDBY = "standby";

const replacing = ({ name }: Volume) => ({ what: `The content of ${name} will be replaced, and no host can use it meanwhile. Oxbow takes a snapshot of it first.`, name });

/** `volume` is the backup's own, if it still exists. */
export function restoreBackup(backup: Backup, volume?: Volume): Action {
  const isNew = (v: Record<string, string>) => !v.into || v.into === STANDBY;
  const places: [string, string][] = [["", "A new volume"], [STANDBY, "A standby, which follows new backups"]];
  if (volume) places.push([volume.id, `${volume.name}, replacing its content`]);
  return action({
    title: `Restore ${backup.reference}`,
    verb: "Restore",
    fields: {
      into: { label: "Restore into", options: places },
      name: { label: "Name of the new volume", initial: `${backup.volume}-restored`, shownIf: isNew },
      replicas: { label: "Replicas", options: [["", "As at the backup"], ...replicaOptions()], shownIf: isNew },
      instant: { label: "Use it at once, while the data is fetched", kind: "checkbox", shownIf: (v) => !v.into },
    },
    loss: (v) => (volume && !isNew(v) ? replacing(volume) : undefined),
    commands: (v) => [
      oxbow("backup", "restore", backup.reference, volume && !isNew(v) ? option("into", refOf(volume)) : v.name || "NAME", option("target", backup.target), option("replicas", v.replicas), !!v.instant && "--instant", v.into === STANDBY && "--standby"),
    ],
    async run(v) {
      const { target } = backup;
      const job = !isNew(v)
        ? await change("post", "/v1/volumes/{volume}/restore", { path: { volume: v.into }, query: ANY_NODE, body: { backup: backupRef(backup), target } })
        : await change("post", "/v1/backups/{backup}/restore", { path: { backup: backupRef(backup) }, body: { name: v.name, target, replicas: Number(v.replicas) || undefined, instant: !!v.instant, standby: v.into === STANDBY } });
      if (job.volume_id) location.hash = `#/volumes/${job.volume_id}`;
      return withWarnings(`Restoring ${backup.reference}.`, job.warnings);
    },
  });
}

type Window = Schemas["RestoreWindow"];

export const boundsOf = (window: Window): [number, number] => [Date.parse(window.first), Date.parse(window.last)];

/** `shown` may be minutes old, so the windows are listed again. */
export async function restoreToTime(volume: Volume, shown: Window): Promise<Action> {
  const { target, volume_id: backup } = shown;
  const listed = await read(source("/v1/backups", { query: { volume: backup, target } }), { timeoutMs: SLOW_MS });
  const windows = (listed.windows ?? []).filter((window) => !window.is_in_doubt).map(boundsOf);
  const [, last] = windows.findLast(([first]) => first <= boundsOf(shown)[1]) ?? windows[0] ?? boundsOf(shown);
  const spans = windows.map((bounds) => `from ${bounds.map(exactTime).join(" until ")}`).join(", or ");
  const offered = (time = "") => meaningsOf(time).filter((ms) => windows.some(([first, last]) => first <= ms && ms <= last));
  const at = (v: Record<string, string>) => v.to || (offered(v.time).map((ms) => new Date(ms).toISOString())[0] ?? "TIME");
  return action({
    title: `Restore ${volume.name} to a time`,
    verb: "Restore",
    about: spans
      ? `It can be restored to any time ${spans}. You get the last restore point up to then, which is what a power cut would have left.`
      : "The times of its restore points are in doubt, so only the latest point is offered here.",
    fields: {
      to: { label: "Restore to", options: spans ? [["", "A time"], ["latest", "The latest point"]] : [["latest", "The latest point"]] },
      time: {
        label: "Time",
        kind: "time",
        initial: localTime(last),
        help: `In ${Intl.DateTimeFormat().resolvedOptions().timeZone}.`,
        check(time) {
          const meanings = offered(time).map(exactTime);
          if (meanings.length > 1) return `The clocks showed this time twice. Run the command with --at '${meanings.join("' or '")}'.`;
          return meanings.length ? undefined : `Choose a time ${spans}.`;
        },
        shownIf: (v) => !v.to,
      },
      into: { label: "Restore into", options: [["", "A new volume"], [volume.id, `${volume.name}, replacing its content`]] },
      name: { label: "Name of the new volume", initial: `${volume.name}-restored`, shownIf: (v) => !v.into },
    },
    loss: (v) => (v.into ? replacing(volume) : undefined),
    commands: (v) => [oxbow("backup", "restore", shown.volume, v.into ? option("into", refOf(volume)) : v.name || "NAME", option("target", target), option("at", at(v)))],
    async run(v) {
      const job = v.into
        ? await change("post", "/v1/volumes/{volume}/restore", { path: { volume: v.into }, query: ANY_NODE, body: { backup, target, at: at(v) } })
        : await change("post", "/v1/backups/{backup}/restore", { path: { backup }, body: { name: v.name, target, at: at(v) } });
      const point = job.spec?.point;
      if (job.volume_id) location.hash = `#/volumes/${job.volume_id}`;
      return withWarnings(`Restoring ${volume.name} to ${typeof point === "string" ? `the point of ${exactTime(point)}` : "its latest backup"}.`, job.warnings);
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
