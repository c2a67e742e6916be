// A volume's snapshots, backups and restore points, the latest first.
import { useState } from "preact/hooks";
import { boundsOf, deleteBackup, restoreBackup, restoreToTime, verifyBackup } from "../actions/backups";
import { deleteGroupSnapshot } from "../actions/groups";
import { hasEnded } from "../actions/jobs";
import { ANY_NODE, cloneSnapshot, deleteSnapshot, revertVolume, snapshotPath } from "../actions/volumes";
import { SLOW_MS, type Schemas, type Volume, read, source } from "../api";
import { clock, exactTime, relative, size } from "../format";
import { useLive, useLoad } from "../live";
import { Badge, Empty, Failure, Loaded, Notice } from "./basics";
import { ActionButton, Menu } from "./dialog";
import { Icon } from "./icon";
import { Jobs } from "./jobs";

const STEP = 8;
/** An idle time counts as 5 minutes at most. */
const LONG_STEP_MS = 600_000;

function SnapshotEntry({ volume, snapshot, neighbours }: { volume: Volume; snapshot: Schemas["Snapshot"]; neighbours: number }) {
  // The daemon walks the snapshot's maps for this, so it is asked again only when the chain has changed.
  const url = source("/v1/snapshots/{snapshot}/usage", { path: snapshotPath(snapshot), query: ANY_NODE });
  const usage = useLoad(`${url} ${neighbours}`, () => read(url, { timeoutMs: SLOW_MS }), 300_000, { ignoreNews: true, keepPrevious: true });
  const { group } = snapshot;
  const isForBackups = snapshot.name.startsWith("backup-") && snapshot.name.endsWith(`-${snapshot.id.slice(0, 8)}`);
  return (
    <li>
      <Icon name="snapshot" />
      <div>
        <strong>{snapshot.name}</strong>
        <small>
          Snapshot{snapshot.schedule && ` by ${snapshot.schedule}`}
          {group && ` in group ${group.name}`}
          {isForBackups && " that Oxbow keeps, so that the next backup reads only what changed"} · {snapshot.created && clock(snapshot.created)}
          {usage.data && ` · deleting frees ${size(usage.data.exclusive_bytes)}`}
        </small>
      </div>
      <div class="buttons">
        <ActionButton label={`Clone ${snapshot.name}`} opens={() => cloneSnapshot(volume, snapshot)}>
          Clone
        </ActionButton>
        <Menu label={`More for ${snapshot.name}`}>
          <ActionButton opens={() => revertVolume(volume, snapshot)}>Revert to this</ActionButton>
          {group ? (
            <ActionButton look="risky" opens={async () => deleteGroupSnapshot(await read(source("/v1/snapshot-groups/{group}", { path: { group: group.id } })))}>
              Delete group snapshot
            </ActionButton>
          ) : (
            <ActionButton look="risky" opens={() => deleteSnapshot(volume, snapshot)}>
              Delete snapshot
            </ActionButton>
          )}
        </Menu>
      </div>
    </li>
  );
}

export function BackupEntry({ backup, listed, volume }: { backup: Schemas["Backup"]; listed: Schemas["Backup"][]; volume?: Volume }) {
  const name = volume ? backup.name : backup.reference;
  return (
    <li>
      <Icon name="backup" />
      <div>
        <strong>{name}</strong> {backup.state !== "complete" && <Badge tone={backup.state === "damaged" ? "bad" : "warn"}>{backup.state}</Badge>}
        <small>
          Backup in {backup.target} · {backup.created && exactTime(backup.created)} · {backup.verified ? `verified ${relative(backup.verified)}` : "not verified"} · added {size(backup.sent_bytes)} to the target
        </small>
      </div>
      <div class="buttons">
        <ActionButton label={`Restore ${name}`} opens={() => restoreBackup(backup, volume)}>
          Restore
        </ActionButton>
        <Menu label={`More for ${name}`}>
          <ActionButton opens={() => verifyBackup(backup)}>Verify</ActionButton>
          <ActionButton look="risky" opens={() => deleteBackup(backup, listed)}>
            Delete backup
          </ActionButton>
        </Menu>
      </div>
    </li>
  );
}

function WindowEntry({ volume, window }: { volume: Volume; window: Schemas["RestoreWindow"] }) {
  const [first, last] = boundsOf(window);
  const { longest_step_from: from, longest_step_to: to, point_count: count } = window;
  const stepMs = from && to ? Date.parse(to) - Date.parse(from) : 0;
  const hasJump = from && to && stepMs > LONG_STEP_MS && stepMs > (2 * (last - first)) / count;
  return (
    <li>
      <Icon name="history" />
      <div>
        <strong>
          {window.is_in_doubt ? "Points" : "Any time"} from {exactTime(first)} until {exactTime(last)}
        </strong>
        <small>
          {count.toLocaleString()} restore {count === 1 ? "point" : "points"} in {window.target} · {size(window.stored_bytes)}
          {window.is_in_doubt && " · times in doubt: their clock differs from the present one"}
          {hasJump && ` · none between ${exactTime(from)} and ${exactTime(to)}`}
        </small>
      </div>
      <div class="buttons">
        <ActionButton opens={() => restoreToTime(volume, window)}>Restore to a time</ActionButton>
      </div>
    </li>
  );
}

const NO_BACKUPS: Schemas["BackupList"] = { backups: [], jobs: [], is_partial: false, warnings: [] };

/** Of one volume or one target. Each request lists objects in the targets, so it is repeated when a job starts or ends, and otherwise seldom. */
export function useBackups(query: { volume?: string; target?: string }, jobs: Schemas["Job"][]) {
  const url = source("/v1/backups", { query });
  const load = async () => ((await read(source("/v1/targets", {}))).targets.length ? read(url, { timeoutMs: SLOW_MS }) : NO_BACKUPS);
  return useLoad(`${url} ${jobs.map((job) => job.id).join()}`, load, 120_000, { ignoreNews: true, keepPrevious: true });
}

/** Those that ended are included, so that a job too short to be seen running is noticed too. Jobs are in the metastore, so news tells when to ask. */
export function useJobs(): Schemas["Job"][] {
  return useLive(source("/v1/jobs", { query: { ended: true } }), 120_000).data?.jobs ?? [];
}

export function Timeline({ volume }: { volume: Volume }) {
  const [shown, setShown] = useState(STEP);
  const jobs = useJobs().filter((job) => job.volume_id === volume.id || job.kind === "verify");
  const own = jobs.filter((job) => job.volume_id === volume.id);
  const snapshots = useLive(source("/v1/volumes/{volume}/snapshots", { path: { volume: volume.id }, query: ANY_NODE }), 15_000);
  const backups = useBackups({ volume: volume.id }, jobs.filter(hasEnded));
  const latest = own.toSorted((a, b) => (b.created ?? "").localeCompare(a.created ?? ""))[0];
  const entries = [
    ...(snapshots.data?.snapshots ?? []).map((snapshot, _, all) => ({ time: snapshot.created, view: <SnapshotEntry key={snapshot.id} volume={volume} snapshot={snapshot} neighbours={all.length} /> })),
    ...(backups.data?.backups ?? []).map((backup, _, all) => ({ time: backup.created, view: <BackupEntry key={backup.id} volume={volume} backup={backup} listed={all} /> })),
    ...(backups.data?.windows ?? []).map((window) => ({ time: window.last, view: <WindowEntry key={`${window.target} ${window.first}`} volume={volume} window={window} /> })),
  ].sort((a, b) => (b.time ?? "").localeCompare(a.time ?? ""));
  return (
    <>
      {own.some((job) => !hasEnded(job)) && <Jobs jobs={own.filter((job) => !hasEnded(job))} />}
      {latest?.state === "failed" && (
        <Notice tone="warn">
          The last {latest.kind} failed: {latest.message}
        </Notice>
      )}
      {!!backups.error?.status && backups.error.status !== 404 && <Failure error={backups.error} />}
      {backups.data?.warnings.map((warning) => <Notice tone="warn">{warning}</Notice>)}
      <Loaded from={snapshots}>
        {() =>
          !entries.length && (
            <Empty icon="snapshot" title="No snapshots or backups yet">
              A snapshot undoes a mistake. A backup survives the loss of the cluster.
            </Empty>
          )
        }
      </Loaded>
      {entries.length > 0 && <ol class="timeline">{entries.slice(0, shown).map((entry) => entry.view)}</ol>}
      {entries.length > shown && <button onClick={() => setShown(shown + STEP)}>Show older ({entries.length - shown})</button>}
    </>
  );
}
