// Moving volumes between sites: promoting standbys, and demoting volumes.
import { ApiError, SLOW_MS, type Schemas, type Volume, asApiError, change, read, source } from "../api";
import { exactTime, oxbow, sentence } from "../format";
import { type Action, action } from "../parts/dialog";
import { hasEnded } from "./jobs";
import { forEach, nameOf, refOf } from "./volumes";

const JOB_WAIT_S = 20;
const TARGET_WAIT_MS = 10_000;

type Job = Schemas["Job"];

interface Outcome {
  backup?: string;
  backup_created?: string;
  point?: string | null;
  nothing_lost?: boolean;
  not_caught_up?: string | null;
  not_announced?: string | null;
  taken_over_by?: string | null;
  has_damaged_blocks?: boolean;
  source_name?: string;
  source_renamed_from?: string | null;
  diverged_snapshot?: string;
}

type Recovery = { volumes: string[]; alone?: boolean; accept_loss?: boolean; accept_loss_after?: string; offline?: boolean; dry_run?: boolean };

const recover = (verb: string, body: Recovery, timeoutMs = SLOW_MS) => change("post", "/v1/recoveries", { body: { verb, ...body } }, undefined, timeoutMs);

/** The daemon's rows. The names on the page may be older than the last backups, and then the person has to choose again. */
async function plansOfAll(volumes: Volume[], alone: boolean) {
  const ask = (offline: boolean) => recover("promote", { volumes: volumes.map(({ id }) => id), alone, accept_loss: true, offline, dry_run: true }, TARGET_WAIT_MS);
  // After a disaster the target may be silent, and that must not keep the dialog from opening.
  let silence: string | undefined;
  const { volumes: rows } = await ask(false).catch((thrown) => {
    silence = asApiError(thrown).message;
    return ask(true);
  });
  return rows.map(({ name, plan, refusal }) => {
    if (!plan || (refusal && !plan.refusal)) throw new ApiError(refusal?.message ?? `${name} cannot be promoted`, refusal?.hint ?? "", 409);
    return silence ? { ...plan, target_error: silence, is_target_unreachable: true } : plan;
  });
}

type Plan = Schemas["PromotionPlan"];

const clusterOf = (plan: Plan) => (plan.cluster ? `cluster ${plan.cluster}` : "the other cluster");

const dataOf = ({ point, backup, backup_created: created }: Pick<Plan, "point" | "backup" | "backup_created">) =>
  point ? `the restore point of ${exactTime(point)}` : `backup ${backup ?? ""}${created ? `, from ${exactTime(created)}` : ""}`;

/** Nothing if the other cluster has handed it over. */
function lossOf(plan: Plan): string[] {
  const { name, backup_created: created } = plan;
  if (plan.nothing_lost) return [];
  if (!plan.is_standby) return [`The data of ${name} here becomes its latest backup, without what was written in ${clusterOf(plan)}. That cluster can then make no more backups of it.`];
  const gets = created ? `${name} ${plan.target_error ? "keeps" : "gets"} ${dataOf(plan)}.` : `${name} has no complete backup yet.`;
  const then = plan.unchanged_until ? exactTime(plan.unchanged_until) : "that";
  if (!plan.takes_over) return [`${gets} It lacks whatever its source wrote after ${then}, and stops following backups for good.`];
  return [`${gets} Whatever was written in ${clusterOf(plan)} after ${then} will be lost. That cluster can then make no more backups of it, but its clients are not stopped.`];
}

/** The daemon begins all jobs or none. */
async function jobsRun(volumes: Volume[], verb: string, body: Omit<Recovery, "volumes">): Promise<Job[]> {
  const { volumes: rows } = await recover(verb, { ...body, volumes: volumes.map(({ id }) => id) });
  const jobs: Job[] = [];
  await forEach(volumes)(async (volume) => {
    let job = rows.find(({ id }) => id === volume.id)?.job as Job;
    while (!hasEnded(job)) job = await read(source("/v1/jobs/{job}", { path: { job: job.id }, query: { wait: JOB_WAIT_S } }), { timeoutMs: SLOW_MS });
    if (job.state !== "done") throw new ApiError(`${volume.name} was not ${verb}d: ${job.message || `its job was ${job.state}`}`, job.hint ?? "", 409);
    jobs[volumes.indexOf(volume)] = job;
  });
  return jobs;
}

function promotionText(name: string, job: Job): string {
  const result = (job.result ?? {}) as Outcome;
  if (job.kind === "backup") return `Took ${name} back. Its data here is the latest backup.`;
  return `Promoted ${name}. ${result.nothing_lost ? "Nothing was lost" : `It has ${dataOf(result)}`}.`;
}

function promotionWarnings(job: Job, plan?: Plan): string[] {
  const result = (job.result ?? {}) as Outcome;
  return [
    plan?.nothing_lost && !result.nothing_lost && "writes may have been lost after all, because the hand-over could not be confirmed",
    result.not_caught_up && `a newer backup may exist, but was not applied: ${result.not_caught_up}`,
    result.has_damaged_blocks && "it has damaged blocks, which return I/O errors",
    result.source_renamed_from && `its source was renamed from ${result.source_renamed_from} to ${result.source_name}. If another volume now has the old name, this is not its data`,
    result.diverged_snapshot && `the other cluster had gone on from older data. What was handed over here is in snapshot ${result.diverged_snapshot}`,
    result.not_announced && `the other cluster learns of the promotion only later: ${result.not_announced}`,
    result.taken_over_by && `cluster ${result.taken_over_by} has taken it over first, so it is not backed up here`,
    ...(job.warnings ?? []),
  ].flatMap((warning) => warning || []);
}

/** Standbys, or volumes that another cluster has taken over. */
export async function promote(volumes: Volume[]): Promise<Action> {
  const together = await plansOfAll(volumes, false);
  const isMember = (plan?: Plan) => !!(plan?.is_of_group || plan?.refusal);
  const alone = together.some(isMember) ? await plansOfAll(volumes, true) : together;
  const plansOf = (v: { alone: string }) => (v.alone ? alone : together);
  const refusalsOf = (v: { alone: string }) => plansOf(v).flatMap((plan) => plan.refusal ?? []);
  const isWhole = together.every((plan) => plan.nothing_lost);
  const verb = together.some((plan) => plan.is_standby) ? "Promote" : "Take back";
  return action({
    title: `${verb} ${nameOf(volumes)}`,
    verb,
    about: [
      verb === "Promote" && "A promotion applies a backup, and opens the volume to clients.",
      together.some(isMember) && "The standbys of a group are promoted at one instant, also one by one.",
      isWhole && sentence(`${clusterOf(together[0] as Plan)} has handed ${volumes.length > 1 ? "them" : "it"} over, so nothing will be lost`),
    ].filter(Boolean).join(" "),
    fields: { alone: { label: `Promote ${volumes.length > 1 ? "each" : "it"} alone, at another instant than its group`, kind: "checkbox", shownIf: () => together.some(isMember) && !isWhole } },
    warning(v) {
      const unread = new Set(plansOf(v).flatMap((plan) => (plan.target_error && !plan.refusal ? `A newer backup could not be looked for: ${plan.target_error}` : [])));
      const apart = v.alone ? ["Its data may not fit that of the group's other volumes, such as a database and its log."] : [];
      return [...refusalsOf(v).map((refusal) => `It cannot be promoted with its group: ${refusal}`), ...unread, ...apart].map(sentence).join("\n");
    },
    loss(v) {
      const losses = refusalsOf(v).length ? [] : plansOf(v).flatMap(lossOf);
      return losses.length ? { what: losses.join("\n"), name: nameOf(volumes) } : undefined;
    },
    commands: (v) => [oxbow("volume", "promote", ...volumes.map(refOf), !!v.alone && "--alone")],
    async run(v) {
      if (refusalsOf(v).length) throw new ApiError("Nothing was promoted.", "promote it alone, or choose a run with 'oxbow volume promote --at'", 409);
      const plans = plansOf(v);
      const renamed = volumes.find(({ name }, i) => plans[i]?.name !== name);
      if (renamed) {
        const plan = plans[volumes.indexOf(renamed)] as Plan;
        throw new ApiError(`Nothing was promoted. Standby ${renamed.name} is now named ${plan.name}, because names have changed in ${clusterOf(plan)}.`, "choose the standbys again", 409);
      }
      // Only the losses that the dialog has shown are accepted.
      const lossy = plans.filter((plan) => lossOf(plan).length);
      const oldest = lossy.flatMap((plan) => plan.unchanged_until ?? plan.point ?? plan.backup_created ?? []).sort()[0];
      const offline = plans.some((plan) => plan.is_target_unreachable);
      const jobs = await jobsRun(volumes, "promote", { alone: !!v.alone, accept_loss: lossy.length > 0, offline, ...(oldest && { accept_loss_after: oldest }) });
      const done = volumes.map(({ name }, i) => promotionText(name, jobs[i] as Job)).join(" ");
      const warnings = jobs.flatMap((job, i) => promotionWarnings(job, plansOf(v)[i]).map((warning) => `${volumes.length > 1 ? `${volumes[i]?.name}: ` : ""}${sentence(warning)}`));
      // A message that fades is not enough for data that may be old.
      return warnings.length ? action({ title: `Promoted ${nameOf(volumes)}`, verb: "", about: done, warning: () => warnings.join("\n") }) : done;
    },
  });
}

export const demote = (volume: Volume) =>
  action({
    title: `Demote ${volume.name}`,
    verb: "Demote",
    about:
      volume.take_over?.is_this_cluster === false
        ? `Keeps its data here in a snapshot, and makes it a standby that follows cluster ${volume.take_over.cluster}. Detach it first.`
        : "Backs it up and makes it a standby, so that another cluster can promote its own without loss. Detach it first.",
    warning: () => `${volume.name} refuses clients here until it is promoted again.`,
    commands: () => [oxbow("volume", "demote", refOf(volume))],
    async run() {
      const [job] = await jobsRun([volume], "demote", {});
      const snapshot = ((job?.result ?? {}) as Outcome).diverged_snapshot;
      return `${volume.name} is a standby now. ${snapshot ? `What it held here is in snapshot ${snapshot}` : "Promote it in the other cluster"}.`;
    },
  });
