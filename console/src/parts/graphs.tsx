// IOPS, throughput and latency, from the daemons' own history.
import { type Schemas, read, source } from "../api";
import { count, latency, size } from "../format";
import { useLoad } from "../live";
import { Card, Filter, Loaded } from "./basics";
import { BINARY_STEPS, Graph, type Values } from "./graph";

type History = Schemas["History"];

const SERIES = ["read_ops", "write_ops", "read_bytes", "write_bytes", "read_us", "write_us"] as const;
const OVERLAP = 2; // intervals that are asked for again, in case a node was late with them

/** After the first request, only the latest intervals are fetched. */
async function extend(last: History | undefined, volume: string | undefined, windowS: number): Promise<History> {
  // The browser's clock may be wrong, so the first request is for the whole hour.
  const since_s = last && last.start_s + (last.read_ops.length - OVERLAP) * last.interval_s;
  const next = await read(source("/v1/history", { query: { volume, since_s } }));
  const kept = last ? (next.start_s - last.start_s) / next.interval_s : 0;
  if (last && kept >= 0 && kept <= last.read_ops.length) {
    for (const name of SERIES) next[name] = [...last[name].slice(0, kept), ...next[name]];
    next.start_s = last.start_s;
  }
  const surplus = Math.max(0, next.read_ops.length - windowS / next.interval_s);
  for (const name of SERIES) next[name] = next[name].slice(surplus);
  next.start_s += surplus * next.interval_s;
  return next;
}

/** `sums` are over as many `seconds` as each point covers. */
export function IoGraphs({ times, seconds, sums }: { times: number[]; seconds: (index: number) => number; sums: (name: (typeof SERIES)[number]) => number[] }) {
  const lines = (of: (kind: "read" | "write") => Values) => [
    { name: "read", look: "solid" as const, values: of("read") },
    { name: "write", look: "dashed" as const, values: of("write") },
  ];
  const rates = (amounts: number[]) => amounts.map((sum, i) => (seconds(i) ? sum / seconds(i) : null));
  const means = (amounts: number[], ops: number[]) => amounts.map((sum, i) => (ops[i] ? sum / ops[i] : null));
  return (
    <div class="graphs">
      <Graph title="IOPS" times={times} lines={lines((kind) => rates(sums(`${kind}_ops`)))} format={count} />
      <Graph title="Throughput" times={times} lines={lines((kind) => rates(sums(`${kind}_bytes`)))} format={(bytes) => `${size(bytes)}/s`} steps={BINARY_STEPS} />
      <Graph title="Mean latency" times={times} lines={lines((kind) => means(sums(`${kind}_us`), sums(`${kind}_ops`)))} format={latency} />
    </div>
  );
}

const WINDOWS: Record<string, number> = { "15m": 900, "1h": 3600 };

export function Graphs({ volume, query }: { volume?: string; query: URLSearchParams }) {
  const windowS = WINDOWS[query.get("window") ?? ""] ?? 300;
  const history = useLoad<History>(`history ${volume} ${windowS}`, (last) => extend(last, volume, windowS), 5000, { ignoreNews: true, keepPrevious: true });
  const windows: [string, string][] = [
    ["", "Last 5 minutes"],
    ["15m", "Last 15 minutes"],
    ["1h", "Last hour"],
  ];
  return (
    <Card title="Performance" tools={<Filter label="Time shown" name="window" options={windows} query={query} />}>
      <Loaded from={history}>{(h) => <IoGraphs times={h.read_ops.map((_, i) => h.start_s + (i + 1) * h.interval_s)} seconds={() => h.interval_s} sums={(name) => h[name]} />}</Loaded>
    </Card>
  );
}
