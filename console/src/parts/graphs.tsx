// IOPS, throughput and latency, from the daemons' own history.
import { useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";
import uPlot from "uplot";
import { type Schemas, read, source } from "../api";
import { clock, count, latency, size } from "../format";
import { useLoad } from "../live";
import { Card, Filter, Loaded } from "./basics";

type History = Schemas["History"];
type Values = (number | null)[];

const SERIES = ["read_ops", "write_ops", "read_bytes", "write_bytes", "read_us", "write_us"] as const;
const OVERLAP = 2; // intervals that are asked for again, in case a node was late with them
const HEIGHT = 150;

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

function Graph({ title, times, reads, writes, format, steps }: { title: string; times: number[]; reads: Values; writes: Values; format: (value: number) => string; steps?: number[] }) {
  const box = useRef<HTMLDivElement>(null);
  const plot = useRef<uPlot>();
  const [pointed, setPointed] = useState<number | null>(null);
  useLayoutEffect(() => {
    const element = box.current as HTMLDivElement;
    const colour = (name: string) => () => getComputedStyle(element).getPropertyValue(name);
    const axis = { stroke: colour("--muted"), font: `11px ${getComputedStyle(element).fontFamily}`, ticks: { show: false } };
    // A value between two gaps has no line.
    const points: uPlot.Series.Points = {
      show: false,
      size: 4,
      filter: ({ data }, series) => Array.from(data[series] ?? []).flatMap((value, i, all) => (value !== null && (all[i - 1] ?? all[i + 1] ?? null) === null ? [i] : [])),
    };
    plot.current = new uPlot(
      {
        width: element.clientWidth,
        height: HEIGHT,
        padding: [8, 14, 0, 0],
        legend: { show: false },
        cursor: { y: false, drag: { x: false, y: false } },
        scales: { y: { range: (_plot, _least, most) => [0, Math.max(1, (most || 0) * 1.1)] } },
        axes: [
          { ...axis, size: 24, space: 70, grid: { show: false }, incrs: [60, 120, 300, 600, 900, 1800], values: (_plot, ticks) => ticks.map((s) => new Date(s * 1000).toTimeString().slice(0, 5)) },
          { ...axis, size: 66, space: 32, incrs: steps, grid: { stroke: colour("--line"), width: 1 }, values: (_plot, ticks) => ticks.map((value) => (Number.isInteger(value) ? format(value) : "")) },
        ],
        series: [{}, { stroke: colour("--reads"), fill: colour("--reads-fill"), width: 1.5, points }, { stroke: colour("--writes"), width: 1.5, dash: [6, 3], points }],
        hooks: { setCursor: [(moved) => setPointed(moved.cursor.idx ?? null)] },
      },
      [[], [], []],
      element,
    );
    const sizes = new ResizeObserver(() => plot.current?.setSize({ width: element.clientWidth, height: HEIGHT }));
    const themes = new MutationObserver(() => plot.current?.redraw(false));
    sizes.observe(element);
    themes.observe(document.documentElement, { attributeFilter: ["data-theme"] });
    return () => {
      sizes.disconnect();
      themes.disconnect();
      plot.current?.destroy();
    };
  }, []);
  useEffect(() => plot.current?.setData([times, reads, writes]), [times, reads, writes]);

  const index = pointed ?? times.length - 1;
  const text = (values: Values) => (typeof values[index] === "number" ? format(values[index]) : "–");
  return (
    <figure class="graph">
      <figcaption>
        <h3>
          {title} {pointed !== null && <span class="muted">at {clock((times[index] ?? 0) * 1000)}</span>}
        </h3>
        <span class="key reads">
          read <b>{text(reads)}</b>
        </span>
        <span class="key writes">
          write <b>{text(writes)}</b>
        </span>
      </figcaption>
      <div ref={box} aria-hidden="true" />
    </figure>
  );
}

const BINARY_STEPS = Array.from({ length: 45 }, (_, power) => 2 ** power);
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
      <Loaded from={history}>
        {(h) => {
          const times = h.read_ops.map((_, i) => h.start_s + (i + 1) * h.interval_s);
          const rates = (sums: number[]) => sums.map((sum) => sum / h.interval_s);
          const means = (sums: number[], ops: number[]) => sums.map((sum, i) => (ops[i] ? sum / ops[i] : null));
          return (
            <div class="graphs">
              <Graph title="IOPS" times={times} reads={rates(h.read_ops)} writes={rates(h.write_ops)} format={count} />
              <Graph title="Throughput" times={times} reads={rates(h.read_bytes)} writes={rates(h.write_bytes)} format={(bytes) => `${size(bytes)}/s`} steps={BINARY_STEPS} />
              <Graph title="Mean latency" times={times} reads={means(h.read_us, h.read_ops)} writes={means(h.write_us, h.write_ops)} format={latency} />
            </div>
          );
        }}
      </Loaded>
    </Card>
  );
}
