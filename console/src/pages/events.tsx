// The events of all nodes, as they happen. Each node keeps its own.
import { useState } from "preact/hooks";
import { read, source } from "../api";
import { byName, useCluster } from "../cluster";
import { type LoggedEvent, detailsOf, isInternal, learnVolumeNames, useNames } from "../event_text";
import { clock } from "../format";
import { useLoad } from "../live";
import type { Place } from "../location";
import { Badge, Empty, Filter, Loaded, Notice, PageHead, Search, Table } from "../parts/basics";

const KEPT = 1000; // of each node
const STEP = 100;
const TONES = { info: "info", warn: "warn", error: "bad" } as const;
const LEVELS: [string, string][] = [
  ["", "All but internal steps"],
  ["warn", "Warnings and errors"],
  ["error", "Errors"],
  ["all", "Everything"],
];

/** By node. */
type Logs = Record<string, { events: LoggedEvent[]; next?: number; isUnreachable: boolean }>;

async function follow(nodes: { name: string; is_this: boolean; is_alive: boolean }[], last: Logs = {}): Promise<Logs> {
  const one = async ({ name, is_this, is_alive }: (typeof nodes)[number]): Promise<[string, Logs[string]]> => {
    const { events = [], next } = last[name] ?? {};
    try {
      if (is_alive || is_this) {
        const news = await read(source("/v1/events", { query: { node: is_this ? undefined : name, after: next, last: KEPT } }));
        const added = news.events.map((event) => ({ ...event, on_node: name }));
        return [name, { events: [...events, ...added].slice(-KEPT), next: news.next, isUnreachable: false }];
      }
    } catch (error) {
      if (is_this) throw error;
    }
    return [name, { events, next, isUnreachable: true }];
  };
  const logs = await Promise.all(nodes.map(one));
  await learnVolumeNames(logs.flatMap(([, log]) => log.events));
  return Object.fromEntries(logs);
}

export function Events({ place: { query } }: { place: Place }) {
  const { health } = useCluster();
  const named = useNames();
  const [shown, setShown] = useState(STEP);
  const [frozen, setFrozen] = useState<Logs>();
  const nodes = health?.nodes.toSorted(byName) ?? [];
  const logs = useLoad<Logs>(health ? "events" : null, (last) => follow(nodes, last), 2000, { ignoreNews: true });
  const [level, node, words] = [query.get("level"), query.get("node"), (query.get("search") ?? "").toLowerCase().split(/\s+/).filter(Boolean)];

  const isWanted = (event: LoggedEvent) => {
    const hasLevel = level === "all" || (level === "error" ? event.level === "error" : !isInternal(event) && (level !== "warn" || event.level !== "info"));
    const text = words.length ? named(Object.values(event).join(" ")).toLowerCase() : "";
    return hasLevel && (!node || event.on_node === node) && words.every((word) => text.includes(word));
  };
  const row = (event: LoggedEvent) => (
    <tr key={`${String(event.on_node)} ${event.id}`}>
      <td class="nowrap">{event.time && <time dateTime={event.time}>{clock(event.time)}</time>}</td>
      <td>
        <Badge tone={TONES[event.level]}>{event.level === "warn" ? "warning" : event.level}</Badge>
      </td>
      <td class="nowrap">{String(event.on_node)}</td>
      <td class="long">
        {named(event.message)}
        <small>{[event.event, ...detailsOf(event, named).map(([key, value]) => `${key}=${value}`)].join("  ·  ")}</small>
      </td>
    </tr>
  );
  return (
    <>
      <PageHead title="Events" about={`The latest ${KEPT.toLocaleString("en")} of each node, as they happen.`}>
        <button onClick={() => setFrozen(frozen ? undefined : logs.data)}>{frozen ? "Resume" : "Pause"}</button>
      </PageHead>
      <div class="card events">
        <div class="toolbar">
          <Search label="Search events" hint="Search by volume, pool, message or event name" query={query} />
          <Filter label="Level" name="level" options={LEVELS} query={query} />
          <Filter label="Node" name="node" options={[["", "All nodes"], ...nodes.map(({ name }): [string, string] => [name, name])]} query={query} />
        </div>
        <Loaded from={logs}>
          {(live) => {
            const unreachable = Object.keys(live).filter((name) => live[name]?.isUnreachable);
            const events = Object.values(frozen ?? live)
              .flatMap((log) => log.events)
              .filter(isWanted)
              .sort((a, b) => (b.time ?? "").localeCompare(a.time ?? "") || b.id - a.id);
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
