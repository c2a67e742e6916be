// Cancelling and throttling background jobs.
import { type Job, change } from "../api";
import { oxbow, parseSize, rate, typedRate } from "../format";
import { action, rateField } from "../parts/dialog";

export const hasEnded = (job: Job) => ["done", "cancelled", "failed"].includes(job.state);

const KINDS: Partial<Record<Job["kind"], string>> = { fill: "rebuild", drop: "deletion", collect: "cleanup", verify: "verification", "instant-restore": "instant restore" };
export const kindOf = (job: Job) => KINDS[job.kind] ?? job.kind;
export const titleOf = (job: Job) => `${kindOf(job)} of ${job.subject}`;

const INCOMPLETE = "The volume stays incomplete, and cannot be used until you restore the backup again.";
const LOSSES: Partial<Record<Job["kind"], string>> = {
  backup: "This backup will not exist, so what was written since the last one stays without a backup.",
  restore: INCOMPLETE,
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

export const throttleCopying = (now: number) =>
  action({
    title: "Throttle background copying",
    verb: "Set limit",
    about: "The limit applies to each pool, and to each replica that is being rebuilt. A slower rebuild leaves a volume degraded for longer.",
    fields: { limit: rateField("Limit", now) },
    commands: (v) => [oxbow("job", "throttle", typedRate(v.limit, "none"))],
    async run(v) {
      const { bytes_per_s } = await change("put", "/v1/jobs/rate", { body: { bytes_per_s: parseSize(v.limit) ?? 0 } });
      return `Background copying now has ${bytes_per_s ? "a limit of " : ""}${rate(bytes_per_s)}.`;
    },
  });
