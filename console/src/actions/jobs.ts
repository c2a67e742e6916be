// Cancelling and throttling background jobs.
import { type Job, type Schemas, change } from "../api";
import { option, oxbow, parseSize, rate, typedRate } from "../format";
import { action, rateField } from "../parts/dialog";

export const hasEnded = (job: Job) => ["done", "cancelled", "failed"].includes(job.state);

const KINDS: Partial<Record<Job["kind"], string>> = { fill: "rebuild", drop: "deletion", collect: "cleanup", verify: "verification", demote: "demotion", "instant-restore": "instant restore" };
export const kindOf = (job: Job) => KINDS[job.kind] ?? job.kind;
export const titleOf = (job: Job) => `${kindOf(job)} of ${job.subject}`;

/** The same order, whichever node has answered. */
export const byTitle = (a: Job, b: Job) => `${titleOf(a)} ${a.id} ${a.node}`.localeCompare(`${titleOf(b)} ${b.id} ${b.node}`, "en", { numeric: true });

const LOSSES: Partial<Record<Job["kind"], string>> = {
  backup: "This backup will not exist, so what was written since the last one stays without a backup.",
  restore: "The volume stays incomplete, and cannot be used until you restore the backup again.",
  "instant-restore": "The data that has not been fetched yet cannot be read until you restore the backup again.",
  revert: "The volume stays incomplete, and cannot be used until you revert it again.",
  standby: "The standby stops following new backups, and falls behind.",
  export: "The export fails, and leaves an incomplete image.",
};

export function cancelJob(job: Job) {
  const what = LOSSES[job.kind];
  return action({
    title: `Cancel the ${titleOf(job)}`,
    verb: "Cancel the job",
    about: job.kind === "flatten" ? "The data that it has copied is kept." : undefined,
    loss: () => (what ? { what, name: job.subject } : undefined),
    commands: () => [oxbow("job", "cancel", job.id)],
    async run() {
      await change("delete", "/v1/jobs/{job}", { path: { job: job.id } });
      return `Cancelling the ${titleOf(job)}.`;
    },
  });
}

export const throttleJob = (job: Job) =>
  action({
    title: `Throttle the ${titleOf(job)}`,
    verb: "Set limit",
    fields: { limit: rateField("Limit", job.limit_bytes_per_s) },
    commands: (v) => [oxbow("job", "throttle", typedRate(v.limit, "none"), job.id)],
    async run(v) {
      const { limit_bytes_per_s } = await change("patch", "/v1/jobs/{job}", { path: { job: job.id }, body: { limit_bytes_per_s: parseSize(v.limit) ?? 0 } });
      return `The ${titleOf(job)} now has ${limit_bytes_per_s ? "a limit of " : ""}${rate(limit_bytes_per_s)}.`;
    },
  });

type Rates = NonNullable<Schemas["JobList"]["rates"]>;

/** "50 MiB/s", or for each limit its nodes. */
export function ratesText(rates: Rates): string {
  const limits = [...new Set(rates.map(({ bytes_per_s }) => bytes_per_s))].sort((a, b) => a - b);
  const nodesWith = (limit: number) => rates.flatMap(({ node, bytes_per_s }) => (bytes_per_s === limit ? node : [])).sort().join(", ");
  return limits.length === 1 ? rate(limits[0]) : limits.map((limit) => `${rate(limit)} on ${nodesWith(limit)}`).join("; ");
}

export const throttleCopying = (rates: Rates) =>
  action({
    title: "Throttle background copying",
    verb: "Set limit",
    about: "The limit applies to each pool of a node, and to each replica that it rebuilds as the primary. A slower rebuild leaves a volume degraded for longer.",
    fields: {
      limit: rateField("Limit", Math.max(0, ...rates.map(({ bytes_per_s }) => bytes_per_s))),
      node: { label: "On", options: [["", "All nodes"], ...rates.map(({ node }): [string, string] => [node, node]).sort()] },
    },
    commands: (v) => [oxbow("job", "throttle", typedRate(v.limit, "none"), option("node", v.node))],
    async run(v) {
      const set = await change("put", "/v1/jobs/rate", { query: { all: !v.node || undefined }, body: { bytes_per_s: parseSize(v.limit) ?? 0, node: v.node || undefined } });
      const missed = set.left_out?.length ? `, except ${set.left_out.join(", ")}, which did not answer` : "";
      return `Background copying has ${set.bytes_per_s ? "a limit of " : ""}${rate(set.bytes_per_s)} on ${v.node || "all nodes"}${missed}.`;
    },
  });
