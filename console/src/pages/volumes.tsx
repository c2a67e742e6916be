// All volumes, a page at a time. The daemon searches and sorts.
import { useEffect, useState } from "preact/hooks";
import { holderName } from "../actions/access";
import { backUp } from "../actions/backups";
import { takeGroupSnapshot } from "../actions/groups";
import { createSchedule } from "../actions/schedules";
import { promote } from "../actions/sites";
import { createVolume, deleteVolumes, setReplicas, takeSnapshots } from "../actions/volumes";
import { type Volume, source } from "../api";
import { useCluster, useMay } from "../cluster";
import { plural, size } from "../format";
import { useLive } from "../live";
import { type Place, setQuery } from "../location";
import { Empty, Filter, HEALTH_TONES, HealthBadge, Loaded, Notice, PAGE_SIZE, PageHead, Pager, Search, Table, VolumeLink, offsetOf, replicasText } from "../parts/basics";
import { ActionButton } from "../parts/dialog";
import { Icon } from "../parts/icon";
import { Site, hasSite } from "../parts/site";
import { Trash } from "../parts/trash";

const HEALTHS = Object.keys(HEALTH_TONES).map((name): [string, string] => [name, name]);
const ORDERS: [string, string][] = [
  ["", "By name"],
  ["health", "Worst health first"],
  ["-size", "Largest first"],
  ["node", "By primary"],
];

/** As `oxbow volume list`: a client without a lease need not say who it is. */
const attachedText = ({ lease, open_count }: Volume) => lease?.holders.map(holderName).join(", ") || (open_count ? plural(open_count, "client") : "–");

function SortHead({ label, by, sort }: { label: string; by: string; sort: string }) {
  const order = sort === by ? "ascending" : sort === `-${by}` ? "descending" : undefined;
  return (
    <th aria-sort={order}>
      <button class="plain" onClick={() => setQuery({ sort: sort === by ? `-${by}` : by, page: "" })}>
        {label}
        {order && <Icon name={order === "ascending" ? "up" : "down"} />}
      </button>
    </th>
  );
}

export function Volumes({ place: { query } }: { place: Place }) {
  const cluster = useCluster();
  const mayChange = useMay("operate");
  const [search, health, sort, offset] = [query.get("search") ?? "", query.get("health") ?? "", query.get("sort") ?? "name", offsetOf(query)];
  const list = useLive(source("/v1/volumes", { query: { search, health, sort, offset, limit: PAGE_SIZE } }), 30_000, { keepPrevious: true });
  // Only what is on the screen can be selected, so that no action reaches a volume that the user does not see.
  const [ids, setIds] = useState<string[]>([]);
  useEffect(() => setIds([]), [search, health, sort, offset]);
  const shown = list.data?.volumes ?? [];
  const selected = shown.filter((volume) => ids.includes(volume.id));
  const hasSites = shown.some(hasSite);

  const row = (volume: Volume) => (
    <tr key={volume.id}>
      {mayChange && (
        <td class="select">
          <input type="checkbox" aria-label={`Select ${volume.name}`} checked={ids.includes(volume.id)} onChange={(event) => setIds(event.currentTarget.checked ? [...ids, volume.id] : ids.filter((id) => id !== volume.id))} />
        </td>
      )}
      <td class="lead">
        <VolumeLink volume={volume} />
      </td>
      <td data-label="Health">
        <HealthBadge health={volume.health} percent={volume.status?.rebuild_percent} />
      </td>
      {hasSites && (
        <td data-label="Site">
          <Site volume={volume} />
        </td>
      )}
      <td data-label="Replicas">{replicasText(volume)}</td>
      <td data-label="Size">{size(volume.size_bytes)}</td>
      <td data-label="Used">{size(volume.own_bytes)}</td>
      <td data-label="Primary">{volume.node}</td>
      <td data-label="Attached to">{attachedText(volume)}</td>
      <td class="optional">
        {volume.encrypted && <span class="tag">encrypted</span>}
        {Object.entries(volume.labels ?? {}).map(([key, value]) => (
          <span class="tag">
            {key}={String(value)}
          </span>
        ))}
      </td>
    </tr>
  );
  const selectAll = (
    <th class="select">
      <input
        type="checkbox"
        aria-label="Select all on this page"
        checked={selected.length === shown.length}
        indeterminate={selected.length > 0 && selected.length < shown.length}
        onChange={(event) => setIds(event.currentTarget.checked ? shown.map(({ id }) => id) : [])}
      />
    </th>
  );
  const sorted = (label: string, by: string) => <SortHead label={label} by={by} sort={sort} />;

  return (
    <>
      <PageHead title="Volumes" about={list.data && `${plural(list.data.total ?? 0, "volume")}${search || health ? " found" : ""}`}>
        <ActionButton look="primary" opens={() => createVolume(cluster)}>
          Create volume
        </ActionButton>
      </PageHead>
      <div class="card" aria-busy={list.isPrevious}>
        <div class="toolbar">
          <Search label="Search volumes" hint="Search by name, claim, namespace, node, label or health" query={query} />
          <Filter label="Health" name="health" options={[["", "Any health"], ...HEALTHS]} query={query} />
          <span class="narrow-only">
            <Filter label="Order" name="sort" options={ORDERS} query={query} />
          </span>
        </div>
        {selected.length > 0 && (
          <div class="selection buttons" role="group" aria-label="Actions on the selected volumes">
            <strong>{selected.length} selected</strong>
            {selected.every((volume) => volume.restore?.standby) && <ActionButton opens={() => promote(selected)}>Promote</ActionButton>}
            <ActionButton opens={() => takeSnapshots(selected)}>Snapshot</ActionButton>
            {selected.length > 1 && <ActionButton opens={() => takeGroupSnapshot(selected)}>Group snapshot</ActionButton>}
            <ActionButton opens={() => backUp(selected)}>Back up</ActionButton>
            <ActionButton opens={() => createSchedule(selected)}>Schedule</ActionButton>
            <ActionButton opens={() => setReplicas(selected, cluster)}>Set replicas</ActionButton>
            <ActionButton look="risky" opens={() => deleteVolumes(selected)}>
              Delete
            </ActionButton>
          </div>
        )}
        <Loaded from={list}>
          {({ volumes, total = 0, left_out = [], lacks_records }) => (
            <>
              {lacks_records && <Notice tone="unknown">This node has not read the metastore yet, so the list lacks the replicated volumes.</Notice>}
              {left_out.length > 0 && <Notice tone="unknown">The local volumes in {left_out.join(", ")} cannot be listed from here.</Notice>}
              {volumes.length > 0 ? (
                <Table label="Volumes" head={[mayChange && selectAll, sorted("Name", "name"), sorted("Health", "health"), hasSites && "Site", "Replicas", sorted("Size", "size"), "Used", sorted("Primary", "node"), "Attached to", "Labels"]}>
                  {volumes.map(row)}
                </Table>
              ) : lacks_records ? null : search || health ? (
                <Empty icon="volume" title="No volume matches">
                  <a href="#/volumes">Show all volumes</a>
                </Empty>
              ) : (
                <Empty icon="volume" title="There are no volumes yet">
                  {mayChange ? "Choose Create volume, or create a claim in Kubernetes." : "Somebody with the role operate can create one."}
                </Empty>
              )}
              {!list.isPrevious && <Pager offset={offset} total={total} />}
            </>
          )}
        </Loaded>
      </div>
      <Trash />
    </>
  );
}
