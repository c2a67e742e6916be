// The events of all nodes, as they happen.
import { useState } from "preact/hooks";
import { read, source } from "../api";
import { useCluster } from "../cluster";
import { type LoggedEvent, detailsOf, isInternal, learnVolumeNames, messageOf, useNames } from "../event_text";
import { clock } from "../format";
import { useLoad } from "../live";
import type { Place } from "../location";
import { Badge, Empty, Filter, Loaded, Notice, PageHead, Search, Table } from "../parts/basics";

const KEPT = 3000;
const STEP = 100;
const TONES = { info: "info", warn: "warn", error: "bad" } as const;
const LEVELS: [string, string][] = [
  ["", "All but internal steps"],
  ["warn", "Warnings and errors"],
  ["error", "Errors"],
  ["all", "Everything"],
];

interface Log {
  events: LoggedEvent[];
  /** Any node can go on from it. */
  cursor?: string;
  unreachable: string[];
}

async function follow(node: string, last?: Log): Promise<Log> {
  const news = await read(source("/v1/events", { query: { all: true, node, cursor: last?.cursor, last: KEPT, limit: KEPT } }));
  const events = [...(last?.events ?? []), ...(news.events as LoggedEvent[])].slice(-KEPT);
  await learnVolumeNames(events);
  return { events, cursor: news.cursor, unreachable: news.left_out?.toSorted() ?? [] };
}

export function Events({ place: { query } }: { place: Place }) {
  const { health } = useCluster();
  const named = useNames();
  const [shown, setShown] = useState(STEP);
  const [frozen, setFrozen] = useState<Log>();
  const nodes = health?.nodes ?? [];
  const [level, node, words] = [query.get("level"), query.get("node") ?? "", (query.get("search") ?? "").toLowerCase().split(/\s+/).filter(Boolean)];
  const log = useLoad<Log>(`events ${node}`, (last) => follow(node, last), 2000, { ignoreNews: true });

  const isWanted = (event: LoggedEvent) => {
    const hasLevel = level === "all" || (level === "error" ? event.level === "error" : !isInternal(event) && (level !== "warn" || event.level !== "info"));
    const text = words.length ? named([messageOf(event), ...Object.values(event)].join(" ")).toLowerCase() : "";
    return hasLevel && (!node || event.reported_by === node) && words.every((word) => text.includes(word));
  };
  const row = (event: LoggedEvent) => (
    <tr key={`${event.reported_by} ${event.id}`}>
      <td class="nowrap">{event.time && <time dateTime={event.time}>{clock(event.time)}</time>}</td>
      <td>
        <Badge tone={TONES[event.level]}>{event.level === "warn" ? "warning" : event.level}</Badge>
      </td>
      <td class="nowrap">{event.reported_by}</td>
      <td class="long">
        {named(messageOf(event))}
        <small>{[event.event, ...detailsOf(event, named).map(([key, value]) => `${key}=${value}`)].join("  ·  ")}</small>
      </td>
    </tr>
  );
  return (
    <>
      <PageHead title="Events" about={`The latest ${KEPT.toLocaleString("en")} of the cluster, as they happen.`}>
        <a href="#/events/audit">Audit trail</a>
        <button onClick={() => setFrozen(frozen ? undefined : log.data)}>{frozen ? "Resume" : "Pause"}</button>
      </PageHead>
      <div class="card events">
        <div class="toolbar">
          <Search label="Search events" hint="Search by volume, pool, message or event name" query={query} />
          <Filter label="Level" name="level" options={LEVELS} query={query} />
          <Filter label="Node" name="node" options={[["", "All nodes"], ...nodes.map(({ name }): [string, string] => [name, name])]} query={query} />
        </div>
        <Loaded from={log}>
          {(live) => {
            const { unreachable } = live;
            const events = (frozen ?? live).events.filter(isWanted).sort((a, b) => (b.time ?? "").localeCompare(a.time ?? "") || b.id - a.id);
            return (
              <>
                {unreachable.length > 0 && <Notice tone="unknown">The latest events of {unreachable.join(", ")} cannot be read now.</Notice>}
                {events.length ? (
                  <Table label="Events" head={["Time", "Level", "Node", "Event"]}>
                    {events.slice(0, shown).map(row)}
                  </Table>
                ) : (
                  <Empty icon="events" title="No event matches">
                    <a href="#/events">Clear the filters</a>
                  </Empty>
                )}
                {events.length > shown && <button onClick={() => setShown(shown + STEP)}>Show older ({events.length - shown})</button>}
              </>
            );
          }}
        </Loaded>
      </div>
    </>
  );
}
