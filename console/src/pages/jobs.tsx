// The cluster's background jobs: those under way, and those that ended within a day.
import { useState } from "preact/hooks";
import { byTitle, cancelJob, hasEnded, kindOf, ratesText, throttleCopying, throttleJob, titleOf } from "../actions/jobs";
import { type Job, source } from "../api";
import { useNames } from "../event_text";
import { rate, sentence, size } from "../format";
import { useLive } from "../live";
import type { Place } from "../location";
import { Badge, Card, Empty, Loaded, Meter, Notice, PageHead, Search, Table, Time, type Tone } from "../parts/basics";
import { ActionButton } from "../parts/dialog";

const STEP = 25;
const TONES: Record<Job["state"], Tone> = { running: "busy", ending: "busy", queued: "info", waiting: "warn", done: "good", cancelled: "info", failed: "bad" };

function JobRow({ job }: { job: Job }) {
  const named = useNames();
  return (
    <tr>
      <td class="lead">
        <strong>{kindOf(job)}</strong> {job.volume_id ? <a href={`#/volumes/${job.volume_id}`}>{job.subject}</a> : job.subject}
        <small>{[job.target && `target ${job.target}`, job.pool && `pool ${named(job.pool)}`].filter(Boolean).join(" · ")}</small>
        {job.message && (
          <small>
            {sentence(job.message)} {sentence(job.hint ?? "")}
          </small>
        )}
      </td>
      <td data-label="State">
        <Badge tone={TONES[job.state]}>{job.state}</Badge>
      </td>
      <td data-label="Node">{job.node ?? "–"}</td>
      {hasEnded(job) ? (
        <td data-label="Ended">
          <Time at={job.ended} otherwise="–" />
        </td>
      ) : (
        <>
          <td data-label="Progress" class="long">
            {job.total_bytes ? `${size(job.done_bytes)} of ${size(job.total_bytes)}` : "–"}
            {job.total_bytes > 0 && <Meter label={titleOf(job)} percent={(100 * job.done_bytes) / job.total_bytes} tone="busy" />}
            {!!job.limit_bytes_per_s && <small>at most {rate(job.limit_bytes_per_s)}</small>}
          </td>
          <td class="actions">
            <div class="buttons">
              {job.limit_bytes_per_s !== undefined && (
                <ActionButton label={`Throttle the ${titleOf(job)}`} opens={() => throttleJob(job)}>
                  Throttle
                </ActionButton>
              )}
              {job.is_cancellable && (
                <ActionButton look="risky" label={`Cancel the ${titleOf(job)}`} opens={() => cancelJob(job)}>
                  Cancel
                </ActionButton>
              )}
            </div>
          </td>
        </>
      )}
    </tr>
  );
}

function JobTable({ title, head, jobs, none }: { title: string; head: string[]; jobs: Job[]; none: string }) {
  const [shown, setShown] = useState(STEP);
  return (
    <Card title={title}>
      {jobs.length ? (
        <Table label={title} head={["Job", "State", "Node", ...head]}>
          {jobs.slice(0, shown).map((job) => (
            <JobRow key={`${job.id} ${job.node} ${job.pool}`} job={job} />
          ))}
        </Table>
      ) : (
        <Empty icon="busy" title={none} />
      )}
      {jobs.length > shown && <button onClick={() => setShown(shown + STEP)}>Show more ({jobs.length - shown})</button>}
    </Card>
  );
}

export function JobsPage({ place: { query } }: { place: Place }) {
  const list = useLive(source("/v1/jobs", { query: { all: true } }), 2000, { ignoreNews: true });
  // A day of jobs can be long, so it is read seldom. They are in the metastore, so news tells when one ends.
  const ended = useLive(source("/v1/jobs", { query: { ended: true } }), 30_000).data?.jobs.filter(hasEnded) ?? [];
  const words = (query.get("search") ?? "").toLowerCase().split(/\s+/).filter(Boolean);
  const matching = (jobs: Job[]) => jobs.filter((job) => words.every((word) => [titleOf(job), job.state, job.node, job.target].join(" ").toLowerCase().includes(word)));
  const rates = list.data?.rates;
  return (
    <>
      <PageHead title="Jobs" about={rates && `Background copying: ${ratesText(rates)}`}>
        <Search label="Search jobs" hint="Search" query={query} />
        {rates && <ActionButton opens={() => throttleCopying(rates)}>Throttle copying</ActionButton>}
      </PageHead>
      <Loaded from={list}>
        {({ jobs, automatic_scrubs = [], left_out = [] }) => (
          <>
            {left_out.length > 0 && <Notice tone="unknown">The rebuilds and merges of {left_out.toSorted().join(", ")} cannot be listed now.</Notice>}
            <JobTable title="In progress" head={["Progress", "Actions"]} jobs={matching([...jobs, ...automatic_scrubs].filter((job) => !hasEnded(job))).sort(byTitle)} none={words.length ? "No job matches" : "No job is running"} />
            <JobTable title="Ended within a day" head={["Ended"]} jobs={matching(ended).sort((a, b) => (b.ended ?? "").localeCompare(a.ended ?? ""))} none={words.length ? "No job matches" : "No backup, restore or verification has ended"} />
          </>
        )}
      </Loaded>
    </>
  );
}
