// Background work that is under way.
import { byTitle, kindOf, titleOf } from "../actions/jobs";
import type { Job } from "../api";
import { size } from "../format";
import { Meter } from "./basics";

const SHOWN = 10;

export function Jobs({ jobs }: { jobs: Job[] }) {
  return (
    <ul class="rows">
      {jobs.toSorted(byTitle).slice(0, SHOWN).map((job) => (
        <li key={`${job.id} ${job.node} ${job.pool}`}>
          <div class="spread">
            <span>
              <strong>{kindOf(job)}</strong> {job.subject}
            </span>
            <span class="muted">{job.state === "running" && job.total_bytes ? `${size(job.done_bytes)} of ${size(job.total_bytes)}` : job.state}</span>
          </div>
          <Meter label={titleOf(job)} percent={job.total_bytes ? (100 * job.done_bytes) / job.total_bytes : 0} tone="busy" />
          {job.message && <small>{job.message}</small>}
        </li>
      ))}
      {jobs.length > SHOWN && <li class="muted">and {jobs.length - SHOWN} more</li>}
    </ul>
  );
}
