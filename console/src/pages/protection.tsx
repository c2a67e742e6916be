// How each volume is protected, the least protected first; and the schedules and targets that do it.
import { useState } from "preact/hooks";
import { backUp } from "../actions/backups";
import { hasEnded } from "../actions/jobs";
import { createSchedule, deleteSchedule, editSchedule, pauseSchedule, runSchedule } from "../actions/schedules";
import { addTarget, checkTarget, editTarget, removeTarget } from "../actions/targets";
import { type Job, type Schemas, type Volume, read, source } from "../api";
import { cronText } from "../cron_text";
import { durationWord, plural, sentence, size } from "../format";
import { type Live, useLive, useLoad } from "../live";
import { type Place, setQuery } from "../location";
import { Badge, Card, Empty, HealthBadge, Loaded, Notice, PAGE_SIZE, PageHead, Pager, Search, Table, Time, type Tone, VolumeLink, isUnprotected, offsetOf, replicasText } from "../parts/basics";
import { ActionButton, Menu } from "../parts/dialog";
import { GroupSnapshots } from "../parts/groups";
import { BackupEntry, useBackups, useJobs } from "../parts/timeline";

const SCHEDULE_TONES: Record<Schemas["Schedule"]["state"], Tone> = { new: "info", ok: "good", running: "busy", failing: "bad", paused: "warn" };
const BACKUPS_STEP = 20;

export function LastScrub({ volume: { scrub } }: { volume: Volume }) {
  if (!scrub) return <span class="muted">unknown</span>;
  if (scrub.is_running) return <Badge tone="busy">running {scrub.total_bytes > 0 && `${Math.floor((100 * scrub.done_bytes) / scrub.total_bytes)}%`}</Badge>;
  return (
    <>
      <Time at={scrub.last_finished} /> {scrub.last_result === "repaired" && scrub.repaired_bytes > 0 && <Badge tone="info">repaired {size(scrub.repaired_bytes)}</Badge>}
      {scrub.accepted_bytes > 0 && <Badge tone="bad">accepted {size(scrub.accepted_bytes)} as zeroes or wrong data</Badge>}
      {scrub.is_partial && <Badge tone="info">a replica was not checked</Badge>}
      {scrub.last_result === "differs" && <Badge tone="bad">replicas differ</Badge>}
      {scrub.last_result === "damaged" && <Badge tone="bad">damaged</Badge>}
    </>
  );
}

/** Only the targets know when a backup was verified. They are asked about one volume at a time, which leaves the browser's other connections free. */
function useVerified(volumes: Volume[], endedJobs: Job[]): Map<string, string | undefined> | undefined {
  const ids = volumes.filter((volume) => volume.last_backup).map(({ id }) => id);
  const load = async () => {
    const times = new Map<string, string | undefined>();
    for (const id of ids) {
      const list = await read(source("/v1/backups", { query: { volume: id } })).catch(() => undefined);
      if (list) times.set(id, list.backups.flatMap((backup) => (backup.state === "complete" && backup.verified) || []).sort().at(-1));
    }
    return times;
  };
  return useLoad(`verified ${ids.join()} ${endedJobs.filter((job) => job.kind === "verify").map((job) => job.id).join()}`, load, 300_000, { ignoreNews: true, keepPrevious: true }).data;
}

function VolumeProtection({ list, query, endedJobs }: { list: Live<Schemas["VolumeList"]>; query: URLSearchParams; endedJobs: Job[] }) {
  const [search, offset] = [query.get("search"), offsetOf(query)];
  const verified = useVerified(list.data?.volumes ?? [], endedJobs);
  const row = (volume: Volume) => {
    const isReplicated = (volume.status?.in_sync ?? 0) > 1;
    const [tone, text]: [Tone, string] = isUnprotected(volume) ? ["bad", "unprotected"] : !isReplicated ? ["info", "backup only"] : volume.last_backup ? ["good", "replicas and backup"] : ["info", "replicas only"];
    return (
      <tr key={volume.id}>
        <td class="lead">
          <VolumeLink volume={volume} />
        </td>
        <td data-label="Protection">
          <div class="badges">
            {(volume.health === "unavailable" || volume.health === "faulted") && <HealthBadge health={volume.health} />}
            <Badge tone={tone}>{text}</Badge>
            {volume.has_damaged_backup && <Badge tone="bad">backup damaged</Badge>}
            {volume.has_unreadable_backup && <Badge tone="bad">backup target failing</Badge>}
          </div>
        </td>
        <td data-label="Replicas">{replicasText(volume)}</td>
        <td data-label="Last scrub">
          <LastScrub volume={volume} />
        </td>
        <td data-label="Last backup">
          <Time at={volume.last_backup} otherwise={volume.has_damaged_backup || volume.has_unreadable_backup ? "none usable" : "none"} />
        </td>
        <td data-label="Last verified">
          <Time at={verified?.get(volume.id)} otherwise={!volume.last_backup ? "–" : verified?.has(volume.id) ? "never" : "unknown"} />
        </td>
        <td class="actions">
          <div class="buttons">
            <ActionButton label={`Back up ${volume.name}`} opens={() => backUp([volume])}>
              Back up
            </ActionButton>
          </div>
        </td>
      </tr>
    );
  };
  return (
    <Card title="Volumes" tools={<Search label="Search volumes" hint="Search" query={query} />}>
      <Loaded from={list}>
        {({ volumes, total = 0 }) => (
          <>
            {volumes.length ? (
              <Table label="Protection of volumes" head={["Volume", "Protection", "Replicas", "Last scrub", "Last backup", "Last verified", "Actions"]}>
                {volumes.map(row)}
              </Table>
            ) : (
              <Empty icon="volume" title={search ? "No volume matches" : "There are no volumes yet"}>
                <a href="#/volumes">Go to the volumes</a>
              </Empty>
            )}
            {!list.isPrevious && <Pager offset={offset} total={total} />}
          </>
        )}
      </Loaded>
    </Card>
  );
}

function Schedules() {
  const list = useLive(source("/v1/schedules", {}), 30_000);
  const row = (schedule: Schemas["Schedule"]) => (
    <tr key={schedule.id}>
      <td class="lead">
        <strong>{schedule.name}</strong>
        <small>{schedule.action === "backup" ? `backup to ${schedule.target}` : schedule.action}</small>
      </td>
      <td data-label="State">
        <Badge tone={SCHEDULE_TONES[schedule.state]}>{schedule.state}</Badge>
        {schedule.problem && <small>{schedule.problem.message}</small>}
      </td>
      <td data-label="When">
        <span title={schedule.cron}>{cronText(schedule.cron) ?? <code>{schedule.cron}</code>}</span>
        <small>
          {schedule.time_zone}
          {!!schedule.every_s && ` · a restore point every ${durationWord(schedule.every_s)}`}
        </small>
      </td>
      <td data-label="Covers">
        {plural(schedule.volume_count, "volume")}
        <small>{schedule.all_volumes ? "all" : schedule.selector}</small>
      </td>
      <td data-label="Last run">
        <Time at={schedule.last_run} />
      </td>
      <td data-label="Next run">
        <Time at={schedule.is_paused ? null : schedule.next_runs[0]?.time} otherwise="–" />
      </td>
      <td class="actions">
        <div class="buttons">
          <Menu label={`More for ${schedule.name}`}>
            <ActionButton opens={() => editSchedule(schedule)}>Edit schedule</ActionButton>
            <ActionButton opens={() => runSchedule(schedule)}>Run now</ActionButton>
            <ActionButton opens={() => pauseSchedule(schedule)}>{schedule.is_paused ? "Resume" : "Pause"}</ActionButton>
            <ActionButton look="risky" opens={() => deleteSchedule(schedule)}>
              Delete schedule
            </ActionButton>
          </Menu>
        </div>
      </td>
    </tr>
  );
  return (
    <Card title="Schedules" tools={<ActionButton opens={() => createSchedule()}>Create schedule</ActionButton>}>
      <Loaded from={list}>
        {({ schedules }) =>
          schedules.length ? (
            <Table label="Schedules" head={["Schedule", "State", "When", "Covers", "Last run", "Next run", "Actions"]}>
              {schedules.map(row)}
            </Table>
          ) : (
            <Empty icon="events" title="There are no schedules">
              Create one to take snapshots, make backups or scrub at set times.
            </Empty>
          )
        }
      </Loaded>
    </Card>
  );
}

/** Also those of volumes that are gone, or that belong to another cluster. */
function TargetBackups({ target, endedJobs }: { target: string; endedJobs: Job[] }) {
  const [shown, setShown] = useState(BACKUPS_STEP);
  const [filter, setFilter] = useState("");
  return (
    <Card title={`Backups in ${target}`} tools={<input type="search" aria-label="Search backups" placeholder="Search" value={filter} onInput={(event) => setFilter(event.currentTarget.value)} />}>
      <Loaded from={useBackups({ target }, endedJobs)}>
        {({ backups, warnings }) => {
          const found = backups.filter((backup) => `${backup.reference} ${backup.claim ?? ""}`.toLowerCase().includes(filter.trim().toLowerCase())).sort((a, b) => (b.created ?? "").localeCompare(a.created ?? ""));
          return (
            <>
              {warnings.map((warning) => (
                <Notice tone="warn">{warning}</Notice>
              ))}
              {!found.length && <Empty icon="backup" title={backups.length ? "No backup matches" : "This target has no backups yet"} />}
              <ol class="timeline">
                {found.slice(0, shown).map((backup) => (
                  <BackupEntry key={backup.id} backup={backup} listed={backups} />
                ))}
              </ol>
              {found.length > shown && <button onClick={() => setShown(shown + BACKUPS_STEP)}>Show older ({found.length - shown})</button>}
            </>
          );
        }}
      </Loaded>
    </Card>
  );
}

function Targets({ opened, failing }: { opened: string | null; failing: Schemas["VolumeList"]["failing_targets"] }) {
  const list = useLive(source("/v1/targets", {}), 30_000);
  const access = (target: Schemas["Target"]) => {
    const failure = failing?.find(({ name }) => name === target.name);
    if (!failure) return [target.is_read_only ? "read-only" : "read and write", target.is_encrypted ? "encrypted" : "not encrypted"].join(", ");
    return (
      <>
        <Badge tone="bad">failing</Badge>
        <small>
          {sentence(failure.message)} {sentence(failure.hint)}
        </small>
      </>
    );
  };
  const row = (target: Schemas["Target"]) => (
    <tr key={target.id}>
      <td class="lead">
        <strong>{target.name}</strong>
      </td>
      <td data-label="URL" class="long">
        <code>{target.url}</code>
      </td>
      <td data-label="Access" class="long">
        {access(target)}
      </td>
      <td class="actions">
        <div class="buttons">
          <button aria-expanded={opened === target.name} aria-label={`Backups in ${target.name}`} onClick={() => setQuery({ target: opened === target.name ? "" : target.name })}>
            Backups
          </button>
          <Menu label={`More for target ${target.name}`}>
            <ActionButton opens={() => checkTarget(target)}>Test target</ActionButton>
            <ActionButton role="admin" opens={() => editTarget(target)}>
              Edit target
            </ActionButton>
            <ActionButton role="admin" look="risky" opens={() => removeTarget(target)}>
              Remove target
            </ActionButton>
          </Menu>
        </div>
      </td>
    </tr>
  );
  const add = (
    <ActionButton role="admin" opens={addTarget}>
      Add target
    </ActionButton>
  );
  return (
    <Card title="Backup targets" tools={add}>
      <Loaded from={list}>
        {({ targets }) =>
          targets.length ? (
            <Table label="Backup targets" head={["Target", "URL", "Access", "Actions"]}>
              {targets.map(row)}
            </Table>
          ) : (
            <Empty icon="backup" title="There is no backup target">
              Replicas do not survive the loss of the cluster. Add an S3 bucket or a shared folder.
            </Empty>
          )
        }
      </Loaded>
    </Card>
  );
}

export function Protection({ place: { query } }: { place: Place }) {
  const endedJobs = useJobs().filter(hasEnded);
  const target = query.get("target");
  const list = useLive(source("/v1/volumes", { query: { sort: "protection", search: query.get("search") ?? "", offset: offsetOf(query), limit: PAGE_SIZE } }), 30_000, { keepPrevious: true });
  return (
    <>
      <PageHead title="Protection" about="Backup targets, schedules, and the volumes, with the least protected first." />
      <Targets opened={target} failing={list.data?.failing_targets} />
      {target && <TargetBackups key={target} target={target} endedJobs={endedJobs} />}
      <Schedules />
      <VolumeProtection list={list} query={query} endedJobs={endedJobs} />
      <GroupSnapshots />
    </>
  );
}
