// Moving volumes between sites: promoting standbys, and demoting volumes.
import { ApiError, SLOW_MS, type Schemas, type Volume, asApiError, change, read, source } from "../api";
import { exactTime, oxbow, sentence } from "../format";
import { type Action, action } from "../parts/dialog";
import { hasEnded } from "./jobs";
import { ANY_NODE, forEach, nameOf, refOf } from "./volumes";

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

async function planOf({ id }: Volume, alone: boolean) {
  const ask = (offline: boolean) => read(source("/v1/volumes/{volume}/promotion", { path: { volume: id }, query: { ...ANY_NODE, alone, offline } }), { timeoutMs: TARGET_WAIT_MS });
  // After a disaster the target may be silent, and that must not keep the dialog from opening.
  return ask(false).catch(async (thrown) => ({ ...(await ask(true)), target_error: asApiError(thrown).message }));
}

type Plan = Awaited<ReturnType<typeof planOf>>;

const clusterOf = (plan: Plan) => (plan.cluster ? `cluster ${plan.cluster}` : "the other cluster");

const dataOf = ({ point, backup, backup_created: created }: Pick<Plan, "point" | "backup" | "backup_created">) =>
  point ? `the restore point of ${exactTime(point)}` : `backup ${backup ?? ""}${created ? `, from ${exactTime(created)}` : ""}`;

/** Nothing if the other cluster has handed it over. */
function lossOf(plan: Plan): string[] {
  const { name, backup_created: created } = plan;
  if (plan.nothing_lost) return [];
  if (!plan.is_standby) return [`The data of ${name} here becomes its latest backup, without what was written in ${clusterOf(plan)}. That cluster can then make no more backups of it.`];
  const gets = created ? `${name} ${plan.target_error ? "keeps" : "gets"} ${dataOf(plan)}.` : `${name} has no complete backup yet.`;
  if (!plan.takes_over) return [`${gets} It lacks whatever its source wrote after that, and stops following backups for good.`];
  return [`${gets} Whatever was written in ${clusterOf(plan)} after that will be lost. That cluster can then make no more backups of it, but its clients are not stopped.`];
}

/** Starts all jobs before it waits for one, and waits for those that began even if another did not. */
async function jobsRun(volumes: Volume[], done: string, start: (volume: Volume) => Promise<Job>): Promise<Job[]> {
  const started = new Map(volumes.map((volume) => [volume.id, start(volume)]));
  await Promise.allSettled(started.values());
  const jobs: Job[] = [];
  await forEach(volumes)(async (volume) => {
    let job = await (started.get(volume.id) as Promise<Job>);
    while (!hasEnded(job)) job = await read(source("/v1/jobs/{job}", { path: { job: job.id }, query: { wait: JOB_WAIT_S } }), { timeoutMs: SLOW_MS });
    if (job.state !== "done") throw new ApiError(`${volume.name} was not ${done}: ${job.message || `its job was ${job.state}`}`, job.hint ?? "", 409);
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

/** The names on the page may be older than the last backups. */
async function namesRefresh(plans: Plan[]): Promise<void> {
  for (const target of new Set(plans.flatMap((plan) => (plan.is_standby && plan.takes_over && !plan.target_error && plan.target) || []))) {
    const { standbys } = await change("post", "/v1/targets/{target}/standby/refresh", { path: { target } });
    for (const { id, name } of standbys) {
      const plan = plans.find((one) => one.id === id && one.name !== name);
      if (plan) throw new ApiError(`Nothing was promoted. Standby ${plan.name} is now named ${name}, because names have changed in ${clusterOf(plan)}.`, "choose the standbys again", 409);
    }
  }
}

/** Standbys, or volumes that another cluster has taken over. */
export async function promote(volumes: Volume[]): Promise<Action> {
  const together = await Promise.all(volumes.map((volume) => planOf(volume, false)));
  const isMember = (plan?: Plan) => !!(plan?.is_of_group || plan?.refusal);
  const alone = await Promise.all(volumes.map(async (volume, i) => (isMember(together[i]) ? planOf(volume, true) : (together[i] as Plan))));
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
      await namesRefresh(together);
      // Only the losses that the dialog has shown are accepted.
      const isLoss = (id: string) => plansOf(v).some((plan) => plan.id === id && lossOf(plan).length);
      const jobs = await jobsRun(volumes, "promoted", ({ id }) => change("post", "/v1/volumes/{volume}/promote", { path: { volume: id }, query: ANY_NODE, body: { alone: !!v.alone, accept_loss: isLoss(id) } }));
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
      // Only a dry run returns no job.
      const [job] = await jobsRun([volume], "demoted", ({ id }) => change("post", "/v1/volumes/{volume}/demote", { path: { volume: id }, query: ANY_NODE, body: {} }) as Promise<Job>);
      const snapshot = ((job?.result ?? {}) as Outcome).diverged_snapshot;
      return `${volume.name} is a standby now. ${snapshot ? `What it held here is in snapshot ${snapshot}` : "Promote it in the other cluster"}.`;
    },
  });
