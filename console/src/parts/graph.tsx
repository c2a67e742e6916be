// A graph of some values over time. Its caption has the latest ones, or those under the pointer.
import { useEffect, useRef, useState } from "preact/hooks";
import { DAY, clock } from "../format";

export type Values = (number | null)[];

interface Props {
  title: string;
  /** In seconds, ascending. */
  times: number[];
  /** The looks are in style.css. Each differs in more than its colour. */
  lines: { name: string; look: "solid" | "dashed" | "dotted"; isFuture?: boolean; values: Values }[];
  format: (value: number) => string;
  steps?: number[];
  /** The index of the present, if that is not the last. */
  present?: number;
}

// In pixels.
const [HEIGHT, TOP, BOTTOM, LEFT, RIGHT] = [150, 8, 126, 66, 20];
const [TIME_GAP, VALUE_GAP] = [70, 30];
const DAY_S = 86400;
const TIME_STEPS = [60, 120, 300, 600, 900, 1800, 3600, 10_800, 21_600, 43_200, ...[1, 2, 7, 14, 30, 60, 90, 180, 365].map((days) => days * DAY_S)];
export const BINARY_STEPS = Array.from({ length: 56 }, (_, power) => 2 ** power);
const DECIMAL_STEPS = Array.from({ length: 45 }, (_, i) => ([1, 2, 5][i % 3] ?? 1) * 10 ** Math.floor(i / 3));
const MONTH = new Intl.DateTimeFormat(undefined, { month: "short", year: "numeric" });

function tickText(s: number, stepS: number): string {
  const time = new Date(s * 1000).toTimeString().slice(0, 5);
  return stepS >= 30 * DAY_S ? MONTH.format(s * 1000) : stepS >= DAY_S || (stepS >= 3600 && time === "00:00") ? DAY.format(s * 1000) : time;
}

const multiples = (step: number, first: number, last: number) =>
  Array.from({ length: Math.max(0, Math.floor(last / step) - Math.ceil(first / step) + 1) }, (_, i) => (Math.ceil(first / step) + i) * step);

/** Round times of the local clock. Steps of 30 days and more are whole months. */
function timeTicks(stepS: number, first: number, last: number): number[] {
  const monthOf = (s: number) => new Date(s * 1000).getFullYear() * 12 + new Date(s * 1000).getMonth();
  const offsetS = (s: number) => new Date(s * 1000).getTimezoneOffset() * 60;
  const ticks =
    stepS >= 30 * DAY_S
      ? multiples(Math.round(stepS / (30 * DAY_S)), monthOf(first), monthOf(last)).map((month) => new Date(Math.floor(month / 12), month % 12).getTime() / 1000)
      : multiples(stepS, first - offsetS(first), last - offsetS(last)).map((s) => s + offsetS(s));
  return ticks.filter((s) => s >= first && s <= last);
}

/** The stretches between gaps, as their indexes. */
function stretches(values: Values): number[][] {
  const found: number[][] = [];
  values.forEach((value, i) => value !== null && ((values[i - 1] ?? null) === null ? found.push([i]) : found.at(-1)?.push(i)));
  return found;
}

export function Graph({ title, times, lines, format, steps = DECIMAL_STEPS, present }: Props) {
  const box = useRef<HTMLDivElement>(null);
  const [width, setWidth] = useState(0);
  const [pointerX, setPointerX] = useState<number | null>(null);
  useEffect(() => {
    const sizes = new ResizeObserver(() => setWidth(box.current?.clientWidth ?? 0));
    sizes.observe(box.current as HTMLDivElement);
    return () => sizes.disconnect();
  }, []);

  const [first = 0, last = 0] = [times[0], times.at(-1)];
  const most = Math.max(1, 1.1 * Math.max(...lines.flatMap(({ values }) => values.map((value) => value ?? 0))));
  const [perSecond, perValue] = [(width - LEFT - RIGHT) / Math.max(1, last - first), (BOTTOM - TOP) / most];
  const [x, y] = [(s = 0) => LEFT + (s - first) * perSecond, (value?: number | null) => BOTTOM - (value ?? 0) * perValue];
  const stepS = TIME_STEPS.find((step) => step * perSecond >= TIME_GAP) ?? 730 * DAY_S;
  const valueStep = steps.find((step) => step * perValue >= VALUE_GAP) ?? most;
  const distances = pointerX === null ? [] : times.map((s) => Math.abs(x(s) - pointerX));
  const pointed = distances.length ? distances.indexOf(Math.min(...distances)) : null;
  const drawing = perSecond > 0 && (
    <svg width={width} height={HEIGHT}>
      {multiples(valueStep, 0, most).map((value) => (
        <>
          <path class="grid" d={`M${LEFT} ${Math.round(y(value)) + 0.5}H${width - RIGHT}`} />
          <text x={LEFT - 6} y={y(value) + 4} text-anchor="end">
            {format(value)}
          </text>
        </>
      ))}
      {times.length > 0 &&
        timeTicks(stepS, first, last).map((s) => (
          <text x={x(s)} y={HEIGHT - 6} text-anchor="middle">
            {tickText(s, stepS)}
          </text>
        ))}
      {lines.map(({ look, values }) =>
        stretches(values).map((indexes) => {
          const path = `M${indexes.map((i) => `${x(times[i])} ${y(values[i])}`).join("L")}`;
          return (
            <>
              {look === "solid" && <path class="area" d={`${path}V${BOTTOM}H${x(times[indexes[0] ?? 0])}`} />}
              <path class={`line ${look} ${indexes.length > 1 ? "" : "dot"}`} d={`${path}h0`} />
            </>
          );
        }),
      )}
      {pointed !== null && <path class="line dotted" d={`M${x(times[pointed])} ${TOP}V${BOTTOM}`} />}
    </svg>
  );

  const index = pointed ?? present ?? times.length - 1;
  return (
    <figure class="graph">
      <figcaption>
        <h3>
          {title} {pointed !== null && <span class="muted">at {clock((times[index] ?? 0) * 1000)}</span>}
        </h3>
        {lines.map(({ name, look, isFuture, values }) => (
          <span class={`key ${look}`}>
            {name} {!(isFuture && pointed === null) && <b>{typeof values[index] === "number" ? format(values[index]) : "–"}</b>}
          </span>
        ))}
      </figcaption>
      <div ref={box} aria-hidden="true" onPointerMove={(event) => setPointerX(event.clientX - event.currentTarget.getBoundingClientRect().left)} onPointerLeave={() => setPointerX(null)}>
        {drawing}
      </div>
    </figure>
  );
}
