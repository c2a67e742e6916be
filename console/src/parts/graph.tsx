// A graph of some values over time. Its caption has the latest ones, or those under the pointer.
import { useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";
import uPlot from "uplot";
import { DAY, clock } from "../format";

export type Values = (number | null)[];

/** Each differs in more than its colour. `.key` in style.css draws the same lines. */
const LOOKS = {
  solid: { stroke: "--reads", fill: "--reads-fill", dash: undefined },
  dashed: { stroke: "--writes", fill: undefined, dash: [6, 3] },
  dotted: { stroke: "--muted", fill: undefined, dash: [2, 3] },
};

interface Props {
  title: string;
  /** In seconds, ascending. */
  times: number[];
  /** Their number and looks never change. */
  lines: { name: string; look: keyof typeof LOOKS; isFuture?: boolean; values: Values }[];
  format: (value: number) => string;
  steps?: number[];
  /** The index of the present, if that is not the last. */
  present?: number;
}

const HEIGHT = 150;
const DAY_S = 86400;
const TIME_STEPS = [60, 120, 300, 600, 900, 1800, 3600, 10_800, 21_600, 43_200, ...[1, 2, 7, 14, 30, 60, 90, 180, 365].map((days) => days * DAY_S)];
export const BINARY_STEPS = Array.from({ length: 56 }, (_, power) => 2 ** power);
const MONTH = new Intl.DateTimeFormat(undefined, { month: "short", year: "numeric" });

function tickText(s: number, stepS: number): string {
  const time = new Date(s * 1000).toTimeString().slice(0, 5);
  return stepS >= 30 * DAY_S ? MONTH.format(s * 1000) : stepS >= DAY_S || (stepS >= 3600 && time === "00:00") ? DAY.format(s * 1000) : time;
}

export function Graph({ title, times, lines, format, steps, present }: Props) {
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
        padding: [8, 24, 0, 0],
        legend: { show: false },
        cursor: { y: false, drag: { x: false, y: false } },
        scales: { y: { range: (_plot, _least, most) => [0, Math.max(1, (most || 0) * 1.1)] } },
        axes: [
          { ...axis, size: 24, space: 70, grid: { show: false }, incrs: TIME_STEPS, values: (_plot, ticks, _axis, _space, stepS) => ticks.map((s) => tickText(s, stepS)) },
          { ...axis, size: 66, space: 32, incrs: steps, grid: { stroke: colour("--line"), width: 1 }, values: (_plot, ticks) => ticks.map((value) => (Number.isInteger(value) ? format(value) : "")) },
        ],
        series: [{}, ...lines.map(({ look }) => LOOKS[look]).map(({ stroke, fill, dash }) => ({ stroke: colour(stroke), fill: fill && colour(fill), width: 1.5, dash, points }))],
        hooks: { setCursor: [(moved) => setPointed(moved.cursor.idx ?? null)] },
      },
      [[], ...lines.map(() => [])],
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
  useEffect(() => plot.current?.setData([times, ...lines.map(({ values }) => values)]), [times, lines]);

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
      <div ref={box} aria-hidden="true" />
    </figure>
  );
}
