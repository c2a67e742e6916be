// One volume: its health and data path, its performance, its snapshots and backups, and its history.
import { useEffect, useRef } from "preact/hooks";
import { backUp } from "../actions/backups";
import { addReplica, movePrimary, moveReplica, removeReplica, salvageVolume, unpinPrimary } from "../actions/placement";
import { createSchedule } from "../actions/schedules";
import { demote, promote } from "../actions/sites";
import { isProtected, setProtection } from "../actions/trash";
import { ANY_NODE, attachVolume, deleteVolumes, detachVolume, growVolume, renameVolume, scrubVolume, setLabels, setLimits, setReplicas, takeSnapshots } from "../actions/volumes";
import { type Volume, read, source } from "../api";
import { useCluster } from "../cluster";
import { type LoggedEvent, isInternal, messageOf, useNames } from "../event_text";
import { clock, plural, sentence, size } from "../format";
import { useLive, useLoad } from "../live";
import type { Place } from "../location";
import { AllowedHosts, Lease } from "../parts/access";
import { Advice, Badge, Card, Empty, HEALTH_TONES, HealthBadge, Loaded, Meter, Notice, PageHead, Time } from "../parts/basics";
import { ActionButton, Menu } from "../parts/dialog";
import { Drawing } from "../parts/drawing";
import { Graphs } from "../parts/graphs";
import { Icon } from "../parts/icon";
import { Site, TakenOver, hasSite } from "../parts/site";
import { Timeline } from "../parts/timeline";
import { LastScrub } from "./protection";

const HISTORY_SHOWN = 15;
const DIAGNOSIS_MS = 15_000;

function History({ id }: { id: string }) {
  const why = useLive(source("/v1/volumes/{volume}/why", { path: { volume: id }, query: ANY_NODE }), 30_000);
  const named = useNames();
  return (
    <Loaded from={why}>
      {({ decisions, events }) => {
        const entries = [
          ...decisions.map(({ time, text }) => ({ time, text, where: "manager", level: "info" })),
          ...(events as LoggedEvent[])
            // A request that was passed on is logged by both nodes.
            .filter((event) => !isInternal(event) && !(event.event === "api.change" && event.via === "node"))
            .map((event) => ({ time: event.time ?? "", text: named(`${messageOf(event)}${typeof event.pool === "string" ? ` (${event.pool})` : ""}`), where: String(event.on_node), level: event.level })),
        ].sort((a, b) => b.time.localeCompare(a.time));
        if (!entries.length) return <Empty icon="events" title="Nothing has happened lately" />;
        return (
          <ol class="history">
            {entries.slice(0, HISTORY_SHOWN).map(({ time, text, where, level }) => (
              <li>
                <time dateTime={time}>{clock(time)}</time>
                <span class="muted">{where}</span>
                <span>
                  {level !== "info" && <Badge tone={level === "warn" ? "warn" : "bad"}>{level === "warn" ? "warning" : level}</Badge>} {text}
                </span>
              </li>
            ))}
          </ol>
        );
      }}
    </Loaded>
  );
}

function limitsText({ limits }: Volume): string {
  const iops = (value: number | undefined, kind: string) => value && `${value.toLocaleString("en")} ${kind}IOPS`;
  const bytes = (value: number | undefined, kind: string) => value && `${size(value)}/s${kind}`;
  const all = [iops(limits?.iops, ""), iops(limits?.read_iops, "read "), iops(limits?.write_iops, "write "), bytes(limits?.bytes_per_s, ""), bytes(limits?.read_bytes_per_s, " read"), bytes(limits?.write_bytes_per_s, " write")];
  return all.filter(Boolean).join(", ") || "none";
}

function Details({ volume }: { volume: Volume }) {
  const attachments = useLive(source("/v1/attachments", { query: { volume: volume.id } }), 10_000).data?.attachments ?? [];
  const wish = volume.mirror?.wish;
  const labels = Object.entries(volume.labels ?? {});
  return (
    <dl>
      <dt>Size</dt>
      <dd>
        {size(volume.size_bytes)}
        {volume.own_bytes !== null && `, ${size(volume.own_bytes)} used`}
      </dd>
      {hasSite(volume) && (
        <>
          <dt>Site</dt>
          <dd>
            <Site volume={volume} />
          </dd>
        </>
      )}
      <dt>Placement</dt>
      <dd>{wish ? `one replica per ${wish.spread}${wish.tags && `, in pools tagged ${wish.tags}`}` : volume.mirror ? "manual" : "local, not replicated"}</dd>
      <dt>Attached to</dt>
      <dd>
        {!attachments.some((attachment) => attachment.is_attached) && (attachments.length ? "no node yet" : volume.open_count ? plural(volume.open_count, "client") : "no node")}
        {attachments.map((attachment) => (
          <div class="spread attachment">
            <span>
              {attachment.is_wanted && !attachment.is_attached ? <Badge tone="warn">requested on {attachment.node}, waiting</Badge> : attachment.node}
              <small>{attachment.conditions[0] ? sentence(attachment.conditions[0].message) : attachment.is_attached && (attachment.link || attachment.device)}</small>
              {attachment.conditions[0]?.hint && <small>{sentence(attachment.conditions[0].hint)}</small>}
            </span>
            {attachment.is_wanted && <ActionButton opens={() => detachVolume(volume, attachment)}>Detach</ActionButton>}
          </div>
        ))}
      </dd>
      <dt>Encryption</dt>
      <dd>{!volume.encrypted ? "none" : volume.encryption?.is_key_missing ? <Badge tone="bad">master key missing</Badge> : `with master key ${volume.encryption?.master_key ?? ""}`}</dd>
      <dt>Limits</dt>
      <dd>{limitsText(volume)}</dd>
      <dt>Labels</dt>
      <dd>
        {!labels.length && "none"}
        {labels.map(([key, value]) => (
          <span class="tag">
            {key}={String(value)}
          </span>
        ))}
      </dd>
      <dt>Last scrub</dt>
      <dd>
        <LastScrub volume={volume} />
      </dd>
      <dt>Created</dt>
      <dd>
        <Time at={volume.created} otherwise="unknown" />
      </dd>
      <dt>UUID</dt>
      <dd>
        <code>{volume.id}</code>
      </dd>
    </dl>
  );
}

function PlacementActions({ volume }: { volume: Volume }) {
  const cluster = useCluster();
  return (
    <>
      {(volume.health === "faulted" || volume.health === "unavailable") && (
        <ActionButton role="admin" look="risky" opens={() => salvageVolume(volume, cluster)}>
          Salvage
        </ActionButton>
      )}
      <ActionButton opens={() => movePrimary(volume, cluster)}>Move primary</ActionButton>
      <Menu label="More for the data path">
        {volume.mirror?.pinned_to && <ActionButton opens={() => unpinPrimary(volume)}>Unpin primary</ActionButton>}
        {volume.mirror?.wish ? <ActionButton opens={() => moveReplica(volume, cluster)}>Move a replica</ActionButton> : <ActionButton opens={() => addReplica(volume, cluster)}>Add a replica</ActionButton>}
        <ActionButton look="risky" opens={() => removeReplica(volume, cluster)}>
          Remove a replica
        </ActionButton>
      </Menu>
    </>
  );
}

function Found({ volume, place }: { volume: Volume; place: Place }) {
  const cluster = useCluster();
  const clients = useLive(source("/v1/clients", { query: { volume: volume.id } }), 10_000);
  const { status, restore, health = "unknown" } = volume;
  useEffect(() => void (document.title = `${volume.name} · ${document.title.split(" · ").slice(-2).join(" · ")}`), [volume.name]);
  return (
    <>
      <PageHead title={volume.name} badge={<HealthBadge health={health} percent={status?.rebuild_percent} />} about={[size(volume.size_bytes), volume.claim && `claim ${volume.claim}`].filter(Boolean).join(" · ")}>
        {restore?.kind === "standby" ? (
          <ActionButton look="primary" opens={() => promote([volume])}>
            Promote
          </ActionButton>
        ) : (
          <>
            <ActionButton look="primary" opens={() => takeSnapshots([volume])}>
              Snapshot
            </ActionButton>
            <ActionButton opens={() => backUp([volume])}>Back up</ActionButton>
            <ActionButton opens={() => growVolume(volume)}>Grow</ActionButton>
          </>
        )}
        <Menu label="More actions">
          <ActionButton opens={() => attachVolume(volume, cluster)}>Attach</ActionButton>
          <ActionButton opens={() => renameVolume(volume)}>Rename</ActionButton>
          <ActionButton opens={() => setReplicas([volume], cluster)}>Set replicas</ActionButton>
          <ActionButton opens={() => setLimits(volume)}>Set limits</ActionButton>
          <ActionButton opens={() => setLabels(volume)}>Set labels</ActionButton>
          <ActionButton opens={() => createSchedule([volume])}>Schedule</ActionButton>
          <ActionButton opens={() => scrubVolume(volume)}>Scrub</ActionButton>
          {!restore && volume.take_over?.is_this_cluster !== false && <ActionButton opens={() => demote(volume)}>Demote</ActionButton>}
          <ActionButton opens={() => setProtection(volume, !isProtected(volume))}>{isProtected(volume) ? "Allow deletion" : "Protect from deletion"}</ActionButton>
          <ActionButton look="risky" opens={() => deleteVolumes([volume])}>
            Delete volume
          </ActionButton>
        </Menu>
      </PageHead>
      <TakenOver volume={volume} />
      {status && status.reason !== "TakenOver" && (health !== "healthy" || status.needs_attention) && (
        <Notice tone={health === "healthy" ? "warn" : HEALTH_TONES[health]}>
          <strong>{sentence(status.message)}</strong>
          <Advice status={status} />
        </Notice>
      )}
      {restore && (
        <Notice tone="busy">
          <strong>{sentence(`${restore.kind}${restore.source ? ` from ${restore.source}` : ""}: ${restore.state}`)}</strong>
          {restore.standby?.backup_created && (
            <p>
              It has {restore.standby.point ? "a restore point" : `backup ${restore.standby.backup}`}, made <Time at={restore.standby.point ?? restore.standby.backup_created} />. Clients are refused until it is promoted.
            </p>
          )}
          {restore.standby?.active_cluster && <p>Cluster {restore.standby.active_cluster} {restore.standby.is_handed_over ? "has handed it over, so no site is active until one promotes it" : "is active"}.</p>}
          {restore.standby?.behind && <p>{sentence(restore.standby.behind)}</p>}
          {restore.message && <p>{restore.message}</p>}
          {restore.hint && <p>{sentence(restore.hint)}</p>}
          {restore.total_bytes > 0 && restore.state !== "following" && <Meter label="Restore" percent={(100 * restore.done_bytes) / restore.total_bytes} tone="busy" />}
        </Notice>
      )}
      <Card title="Data path" tools={volume.mirror && <PlacementActions volume={volume} />}>
        <Drawing volume={volume} clients={clients.data?.clients} />
      </Card>
      <Graphs volume={volume.id} query={place.query} />
      <div class="columns wide-left">
        <Card title="Snapshots and backups">
          <Timeline volume={volume} />
        </Card>
        <Card title="Details">
          <Details volume={volume} />
        </Card>
      </div>
      <div class="columns">
        <Lease volume={volume} />
        <AllowedHosts volume={volume} />
      </div>
      <Card title="History" tools={<a href={`#/events/audit?search=${volume.id}`}>Audit trail</a>}>
        <History id={volume.id} />
      </Card>
    </>
  );
}

/** Every second. While all is well it asks only the primary, which costs the daemon a fraction of a diagnosis by all nodes. */
function useVolume(id: string) {
  const diagnosed = useRef(0);
  const load = async (last?: Volume) => {
    const path = { volume: id };
    if (last?.mirror && last.health === "healthy" && performance.now() < diagnosed.current + DIAGNOSIS_MS) {
      const told = await read(source("/v1/volumes/{volume}", { path, query: { home: true } }), { timeoutMs: 1000 }).catch(() => undefined);
      if (told?.health === "healthy") return told;
    }
    diagnosed.current = performance.now();
    return read(source("/v1/volumes/{volume}", { path, query: ANY_NODE }));
  };
  return useLoad(`volume ${id}`, load, 1000, { ignoreNews: true });
}

export function VolumePage({ place, id }: { place: Place; id: string }) {
  const volume = useVolume(id);
  return (
    <>
      <a class="back" href="#/volumes">
        <Icon name="down" />
        Volumes
      </a>
      {volume.error?.status === 404 ? (
        <>
          <PageHead title="No such volume" />
          <p>
            It may have been deleted: the <a href={`#/events/audit?search=${id}`}>audit trail</a> says by whom. If it had backups, they are listed under their target on the Protection page.
          </p>
        </>
      ) : (
        <Loaded from={volume}>{(found) => <Found volume={found} place={place} />}</Loaded>
      )}
    </>
  );
}
