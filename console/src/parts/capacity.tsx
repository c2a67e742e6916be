// How much the cluster can store with its default replica count: until now, and when it will be full.
import { type Schemas, source } from "../api";
import { day, duration, plural, size } from "../format";
import { useLive } from "../live";
import { BINARY_STEPS, Graph } from "./graph";

export type Past = Schemas["ClusterHistory"];

const DAY_S = 86400;
const YEAR_S = 365 * DAY_S;
const FORECAST_POINTS = 30;

export const usePast = (everyMs: number) => useLive(source("/v1/history/cluster", {}), everyMs);

export function forecastText({ time_s, total_bytes, window_s, growth_bytes_per_day, full_in_s }: Past["forecast"]): string {
  if (!total_bytes) return "There is no forecast while new volumes cannot be placed.";
  if (!window_s) return "The forecast needs a day of history.";
  if (full_in_s === null) return `Usage has not grown in the last ${duration(window_s)}.`;
  const when = full_in_s > 2 * YEAR_S ? "in over two years" : `in ${duration(full_in_s)}, around ${day((time_s + full_in_s) * 1000)}`;
  return `Full ${when}. Usage grew by ${size(growth_bytes_per_day)} a day over the last ${duration(window_s)}.`;
}

export function CapacityGraph({ past: { samples, forecast }, windowS }: { past: Past; windowS: number }) {
  const known = [...samples.filter(({ time_s }) => time_s < forecast.time_s && time_s >= forecast.time_s - windowS), forecast];
  if (known.length < 3) return <p class="muted">The graph appears within 6 hours, since capacity is recorded every 3.</p>;
  const used = known.map(({ total_bytes, free_bytes }) => (total_bytes ? total_bytes - free_bytes : null));
  // It looks at most as far ahead as back.
  const aheadS = Math.min(forecast.full_in_s ?? 0, forecast.time_s - (known[0] ?? forecast).time_s);
  const ahead = aheadS ? Array.from({ length: FORECAST_POINTS }, (_, i) => (aheadS * (i + 1)) / FORECAST_POINTS) : [];
  const expected = [0, ...ahead].map((s) => (aheadS ? forecast.total_bytes - forecast.free_bytes + (forecast.growth_bytes_per_day * s) / DAY_S : null));
  return (
    <Graph
      title={`With ${plural(forecast.replicas, "replica")}`}
      times={[...known.map(({ time_s }) => time_s), ...ahead.map((s) => forecast.time_s + s)]}
      lines={[
        { name: "used", look: "solid", values: [...used, ...ahead.map(() => null)] },
        { name: "usable", look: "dotted", values: [...known.map(({ total_bytes }) => total_bytes), ...ahead.map(() => forecast.total_bytes)] },
        { name: "forecast", look: "dashed", isFuture: true, values: [...used.slice(1).map(() => null), ...expected] },
      ]}
      format={size}
      steps={BINARY_STEPS}
      present={known.length - 1}
    />
  );
}
