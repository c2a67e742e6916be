// Schedules of snapshots, backups and scrubs.
import { type Schemas, type Volume, change } from "../api";
import { durationWord, option, oxbow, parseDuration, parseSize, retentionMistake, typedDuration, typedRate, withWarnings } from "../format";
import { type Action, type Field, action, rateField } from "../parts/dialog";
import { writableTargets } from "./targets";
import { nameOf, refOf } from "./volumes";

type Schedule = Schemas["Schedule"];

const CRON_HELP = "MINUTE HOUR DAY MONTH WEEKDAY, or @hourly, @daily, @weekly";

const workOptions = (targets: string[]): [string, string][] => [["snapshot", "Take snapshots"], ...targets.map((name): [string, string] => [`backup ${name}`, `Back up to ${name}`]), ["scrub", "Scrub"]];
const work = (v: { work: string }) => (v.work.startsWith("backup ") ? { action: "backup" as const, target: v.work.slice("backup ".length) } : { action: v.work as "snapshot" | "scrub", target: undefined });

const isBackup: Field["shownIf"] = (v) => !!v.work?.startsWith("backup ");
const pointFields = (schedule?: Schedule): Record<"every" | "points", Field> => ({
  every: { label: "Store a restore point every", kind: "duration", isOptional: true, initial: durationWord(schedule?.every_s ?? 0), help: "Like 10s. A volume can then be restored to any time.", shownIf: isBackup },
  points: { label: "Keep restore points for", kind: "duration", check: retentionMistake, initial: durationWord(schedule?.keep_points_s ?? 0) || "2d", shownIf: (v) => isBackup(v) && !!v.every },
});

/** For these volumes, or for those that a selector chooses. */
export async function createSchedule(volumes?: Volume[]): Promise<Action> {
  const targets = (await writableTargets()).map(([name]) => name);
  return action({
    title: volumes ? `Create a schedule for ${nameOf(volumes)}` : "Create a schedule",
    verb: "Create schedule",
    fields: {
      name: { label: "Name" },
      work: { label: "What to do", options: workOptions(targets) },
      cron: { label: "When", initial: "0 3 * * *", help: CRON_HELP },
      zone: { label: "Time zone", initial: Intl.DateTimeFormat().resolvedOptions().timeZone },
      selector: { label: "Volumes with these labels", isOptional: true, help: "Like tier=db. Empty: all volumes, present and future.", shownIf: () => !volumes },
      keep: { label: "Keep the latest", kind: "number", initial: "7", shownIf: (v) => v.work !== "scrub" },
      ...pointFields(),
    },
    commands(v) {
      const { action, target } = work(v);
      const scope = volumes?.map((volume) => option("volume", refOf(volume))) ?? (option("label", v.selector) || "--all-volumes");
      const points = [option("every", typedDuration(v.every, "")), option("keep-points", typedDuration(v.points, ""))];
      return [oxbow("schedule", "create", v.name || "NAME", option("cron", v.cron), option("time-zone", v.zone), `--${action}`, target, scope, option("keep-last", v.keep), points)];
    },
    async run(v) {
      const scope = volumes ? { volumes: volumes.map(({ id }) => id) } : v.selector ? { selector: v.selector } : { all_volumes: true };
      const points = v.every ? { every_s: parseDuration(v.every), keep_points_s: parseDuration(v.points) } : {};
      const made = await change("post", "/v1/schedules", { body: { name: v.name, cron: v.cron, time_zone: v.zone, keep_last: v.keep ? Number(v.keep) : undefined, ...work(v), ...scope, ...points } });
      return withWarnings(`Created schedule ${v.name}.`, made.warnings);
    },
  });
}

const RULES = ["last", "hourly", "daily", "weekly", "monthly", "yearly"] as const;

/** Whether the new rules may keep less than the old. Without any rule, everything is kept. */
function keepsLess(before: number[], after: number[]): boolean {
  return after.some(Boolean) && (!before.some(Boolean) || after.some((amount, i) => amount < (before[i] ?? 0)));
}

export async function editSchedule(schedule: Schedule): Promise<Action> {
  const targets = new Set([...(await writableTargets()).map(([name]) => name), ...(schedule.target ? [schedule.target] : [])]);
  const isKeeping: Field["shownIf"] = (v) => v.work !== "scrub";
  const keep = (label: string, amount: number): Field => ({ label, kind: "number", isOptional: true, initial: amount ? String(amount) : "", shownIf: isKeeping });
  const listed = schedule.volumes.map(({ id, name }) => ({ id, name: name ?? id }));
  // Another node's local volume is found only by its id.
  const volumesIn = (text: string) => text.split(/[\s,]+/).filter(Boolean).flatMap((word) => (listed.some(({ name }) => name === word) ? listed.filter(({ name }) => name === word).map(({ id }) => id) : word));
  return action({
    title: `Edit schedule ${schedule.name}`,
    verb: "Save",
    about: "What any rule keeps is kept. Without a rule, everything is kept.",
    fields: {
      work: { label: "What to do", options: workOptions([...targets]), initial: schedule.action === "backup" ? `backup ${schedule.target}` : schedule.action },
      cron: { label: "When", initial: schedule.cron, help: CRON_HELP },
      zone: { label: "Time zone", initial: schedule.time_zone },
      scope: { label: "Covers", options: [["", "Some volumes"], ["all", "All volumes, present and future"]], initial: schedule.all_volumes ? "all" : "" },
      selector: { label: "Volumes with these labels", isOptional: true, initial: schedule.selector ?? "", help: "Like tier=db", shownIf: (v) => !v.scope },
      volumes: { label: "And these volumes", isOptional: true, initial: listed.map(({ name }) => name).join(", "), shownIf: (v) => !v.scope },
      last: keep("Keep the latest", schedule.keep_last),
      hourly: keep("Keep hourly ones", schedule.keep_hourly),
      daily: keep("Keep daily ones", schedule.keep_daily),
      weekly: keep("Keep weekly ones", schedule.keep_weekly),
      monthly: keep("Keep monthly ones", schedule.keep_monthly),
      yearly: keep("Keep yearly ones", schedule.keep_yearly),
      within: { label: "Keep all newer than", kind: "duration", check: retentionMistake, isOptional: true, initial: durationWord(schedule.keep_within_s), help: "Like 30d", shownIf: isKeeping },
      ...pointFields(schedule),
      limit: { ...rateField("Limit of each run", schedule.limit_bytes_per_s), shownIf: (v) => v.work !== "snapshot" },
    },
    isEdit: true,
    warning: () => (schedule.owner ? `${schedule.owner} manages this schedule, and may undo your change.` : undefined),
    loss(v) {
      const before = [...RULES.map((rule) => schedule[`keep_${rule}`]), schedule.keep_within_s];
      const after = [...RULES.map((rule) => Number(v[rule])), parseDuration(v.within) ?? 0];
      const what = `After its next run, the ${work(v).action}s that the new rules do not keep will be deleted.`;
      if (keepsLess(before, after)) return { what, name: schedule.name };
      const keepsFewerPoints = !!schedule.every_s && !!v.points && (parseDuration(v.points) ?? Infinity) < (schedule.keep_points_s ?? 0);
      return keepsFewerPoints ? { what: "The restore points that are older than that will be deleted.", name: schedule.name } : undefined;
    },
    commands(v, changed) {
      const volumes = volumesIn(v.volumes);
      const words = [
        "work" in changed && [`--${work(v).action}`, work(v).target],
        option("cron", changed.cron),
        option("time-zone", changed.zone),
        changed.scope === "all" ? "--all-volumes" : ("selector" in changed || "scope" in changed) && ["--label", v.selector],
        "volumes" in changed && !v.scope && (volumes.length ? volumes : [""]).map((volume) => ["--volume", volume]),
        RULES.map((rule) => rule in changed && option(`keep-${rule}`, v[rule] || "0")),
        "within" in changed && option("keep-within", typedDuration(v.within, "0")),
        "every" in changed && option("every", typedDuration(v.every, "0")),
        "points" in changed && option("keep-points", typedDuration(v.points, "")),
        "limit" in changed && option("limit", typedRate(v.limit, "0")),
      ];
      return [oxbow("schedule", "update", schedule.name, words)];
    },
    async run(v, changed) {
      const volumes = [...new Set(volumesIn(v.volumes))];
      const body = {
        ...("work" in changed && work(v)),
        cron: changed.cron,
        time_zone: changed.zone,
        ...(("selector" in changed || "scope" in changed) && { all_volumes: !!v.scope, selector: v.selector }),
        ...("volumes" in changed && !v.scope && (volumes.length ? { volumes } : { clear_volumes: true })),
        ...Object.fromEntries(RULES.filter((rule) => rule in changed).map((rule) => [`keep_${rule}`, Number(v[rule])])),
        ...("within" in changed && { keep_within_s: parseDuration(v.within) ?? 0 }),
        ...("every" in changed && { every_s: parseDuration(v.every) ?? 0 }),
        ...(changed.points && { keep_points_s: parseDuration(v.points) }),
        ...("limit" in changed && { limit_bytes_per_s: parseSize(v.limit) ?? 0 }),
      };
      const saved = await change("patch", "/v1/schedules/{schedule}", { path: { schedule: schedule.name }, body });
      return withWarnings(`Saved schedule ${schedule.name}.`, saved.warnings);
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
