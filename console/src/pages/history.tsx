// The cluster's past: its problems, the messages that it sent, and its capacity and I/O over months.
import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { clock, duration, plural, sentence } from "../format";
import type { Place } from "../location";
import { Badge, Card, Empty, Filter, Loaded, PageHead, Table } from "../parts/basics";
import { CapacityGraph, type Past, forecastText, usePast } from "../parts/capacity";
import { severityTone } from "../parts/conditions";
import { IoGraphs } from "../parts/graphs";

const FIRST_ROWS = 10;
const WINDOW_DAYS: Record<string, number> = { "7d": 7, "30d": 30, "2y": 731 };
const WINDOWS: [string, string][] = [
  ["7d", "Last week"],
  ["30d", "Last 30 days"],
  ["", "Last 6 months"],
  ["2y", "Last 2 years"],
];

function Latest<T>({ label, head, entries, row }: { label: string; head: string[]; entries: T[]; row: (entry: T) => ComponentChildren }) {
  const [showsAll, setShowsAll] = useState(false);
  return (
    <>
      <Table label={label} head={head}>
        {entries.slice(0, showsAll ? undefined : FIRST_ROWS).map(row)}
      </Table>
      {!showsAll && entries.length > FIRST_ROWS && <button onClick={() => setShowsAll(true)}>Show older ({entries.length - FIRST_ROWS})</button>}
    </>
  );
}

const problemRow = ({ name, severity, message, began, ended, times, stopped_count }: Past["problems"][number]) => (
  <tr>
    <td class="lead">
      {sentence(message)}
      <small>{[name, stopped_count && `stopped ${plural(stopped_count, "volume")}`, times > 1 && `happened ${times.toLocaleString("en")} times`].filter(Boolean).join(" · ")}</small>
    </td>
    <td data-label="Began">
      <time dateTime={began}>{clock(began)}</time>
    </td>
    <td data-label="Lasted">
      {ended ? (
        <time dateTime={ended} title={`Until ${clock(ended)}`}>
          {duration((Date.parse(ended) - Date.parse(began)) / 1000)}
        </time>
      ) : (
        <strong>not over</strong>
      )}
    </td>
    <td data-label="Severity">
      <Badge tone={severityTone(severity)}>{severity}</Badge>
    </td>
  </tr>
);

const messageRow = ({ time, channel, title, error }: Past["messages"][number]) => (
  <tr>
    <td class="lead">
      {title}
      {error && <small>{error}</small>}
    </td>
    <td data-label="Time">
      <time dateTime={time}>{clock(time)}</time>
    </td>
    <td data-label="Channel">{channel}</td>
    <td data-label="Result">
      <Badge tone={error ? "bad" : "good"}>{error ? "failed" : "sent"}</Badge>
    </td>
  </tr>
);

function Found({ past, query }: { past: Past; query: URLSearchParams }) {
  const windowS = (WINDOW_DAYS[query.get("window") ?? ""] ?? 183) * 86400;
  const samples = past.samples.filter(({ time_s }) => time_s >= past.forecast.time_s - windowS);
  return (
    <>
      <Card title="Problems">
        {past.problems.length ? <Latest label="Past problems" head={["Problem", "Began", "Lasted", "Severity"]} entries={past.problems} row={problemRow} /> : <Empty icon="good" title="No problem has been recorded" />}
      </Card>
      <Card title="Messages" tools={<a href="#/notifications">Channels</a>}>
        {past.messages.length ? <Latest label="Messages" head={["Message", "Time", "Channel", "Result"]} entries={past.messages} row={messageRow} /> : <Empty icon="bell" title="No message has been sent" />}
      </Card>
      <Card title="Capacity and I/O" tools={<Filter label="Time shown" name="window" options={WINDOWS} query={query} />}>
        <p>{forecastText(past.forecast)}</p>
        <CapacityGraph past={past} windowS={windowS} />
        {samples.length > 1 ? (
          <IoGraphs times={samples.map(({ time_s }) => time_s)} seconds={(i) => samples[i]?.io_s ?? 0} sums={(name) => samples.map((sample) => sample[name])} />
        ) : (
          <p class="muted">I/O is recorded every 3 hours. The overview shows the last hour.</p>
        )}
      </Card>
    </>
  );
}

export function HistoryPage({ place }: { place: Place }) {
  const past = usePast(10_000);
  return (
    <div class="past">
      <PageHead title="History" about="What went wrong, who was told, and how the cluster has filled." />
      <Loaded from={past}>{(found) => <Found past={found} query={place.query} />}</Loaded>
    </div>
  );
}
