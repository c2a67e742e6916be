// The small parts that all pages are made of.
import type { ComponentChildren } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import type { ApiError, Health, Schemas, Volume } from "../api";
import { clock, relative, sentence } from "../format";
import type { Live } from "../live";
import { setQuery } from "../location";
import { Icon, type IconName } from "./icon";

export type Tone = "good" | "busy" | "warn" | "bad" | "unknown" | "info";

export const HEALTH_TONES: Record<Health, Tone> = {
  healthy: "good",
  rebuilding: "busy",
  degraded: "warn",
  unavailable: "bad",
  faulted: "bad",
  unknown: "unknown",
};

export function Badge({ tone, children }: { tone: Tone; children: ComponentChildren }) {
  return (
    <span class={`badge ${tone}`}>
      <Icon name={tone} />
      {children}
    </span>
  );
}

export function HealthBadge({ health = "unknown", percent }: { health?: Health; percent?: number | null }) {
  return (
    <Badge tone={HEALTH_TONES[health]}>
      {health}
      {health === "rebuilding" && typeof percent === "number" && ` ${percent}%`}
    </Badge>
  );
}

export function PageHead({ title, about, badge, children }: { title: string; about?: ComponentChildren; badge?: ComponentChildren; children?: ComponentChildren }) {
  return (
    <div class="page-head">
      <div>
        <div class="title">
          <h1>{title}</h1>
          {badge}
        </div>
        {about && <p class="muted">{about}</p>}
      </div>
      <div class="buttons">{children}</div>
    </div>
  );
}

export function Card({ title, tools, children }: { title: string; tools?: ComponentChildren; children: ComponentChildren }) {
  return (
    <section class="card" aria-label={title}>
      <div class="card-head">
        <h2>{title}</h2>
        <div class="buttons">{tools}</div>
      </div>
      {children}
    </section>
  );
}

export function Command({ text, what = "command" }: { text: string; what?: string }) {
  const code = useRef<HTMLElement>(null);
  const [copied, setCopied] = useState("");
  const copy = () => {
    // Without HTTPS there is no clipboard API, and the selection is left for the user to copy.
    if (code.current) getSelection()?.selectAllChildren(code.current);
    navigator.clipboard?.writeText(text).then(() => setCopied(text), () => {});
  };
  return (
    <div class="command">
      <code ref={code}>{text.split(/(--[\w-]+)/).map((part, i) => (i % 2 ? <span class="nowrap">{part}</span> : part))}</code>
      <button type="button" class="plain" onClick={copy} aria-label={copied === text ? "Copied" : `Copy the ${what}`}>
        <Icon name={copied === text ? "good" : "copy"} />
      </button>
    </div>
  );
}

export function Meter({ label, percent, tone = "info" }: { label: string; percent: number; tone?: Tone }) {
  return (
    <div class={`meter ${tone}`} role={tone === "busy" ? "progressbar" : "meter"} aria-label={label} aria-valuenow={Math.round(percent)} aria-valuemin={0} aria-valuemax={100}>
      <div style={{ width: `${Math.min(100, percent)}%` }} />
    </div>
  );
}

export function SpaceMeter({ label, used, total }: { label: string; used: number; total: number }) {
  const percent = total ? (100 * used) / total : 0;
  return <Meter label={label} percent={percent} tone={percent >= 95 ? "bad" : percent >= 85 ? "warn" : "info"} />;
}

export function Time({ at, otherwise = "never" }: { at?: string | null; otherwise?: string }) {
  if (!at) return <span class="muted">{otherwise}</span>;
  return (
    <time dateTime={at} title={clock(at)}>
      {relative(at)}
    </time>
  );
}

export function Empty({ icon, title, children }: { icon: IconName; title: string; children?: ComponentChildren }) {
  return (
    <div class="empty">
      <Icon name={icon} />
      <strong>{title}</strong>
      {children}
    </div>
  );
}

export function Notice({ tone, children }: { tone: Tone; children: ComponentChildren }) {
  return (
    <div class={`notice ${tone}`} role={tone === "bad" ? "alert" : undefined}>
      <Icon name={tone} />
      <div>{children}</div>
    </div>
  );
}

/** Messages are shown as they are, because they may begin with a name. */
export function Failure({ error }: { error: ApiError }) {
  return (
    <Notice tone="bad">
      <strong>{error.message}</strong>
      {error.hint && <p>{sentence(error.hint)}</p>}
    </Notice>
  );
}

/** The data; with it an error of the daemon's, but not a lost connection, which the whole page reports once. */
export function Loaded<T>({ from, children }: { from: Live<T>; children: (data: T) => ComponentChildren }) {
  const { data, error, updated } = from;
  return (
    <>
      {error && (error.status > 0 || data === undefined) && <Failure error={error} />}
      {!!error?.status && updated && <p class="muted">This is how things were at {clock(updated)}.</p>}
      {data !== undefined ? children(data) : !error && <p class="loading">Loading…</p>}
    </>
  );
}

/** On a phone each row becomes a block, and each cell is labelled with its `data-label`. */
export function Table({ label, head, children }: { label: string; head: ComponentChildren[]; children: ComponentChildren }) {
  return (
    <table aria-label={label}>
      <thead>
        <tr>{head.map((cell) => (typeof cell === "string" ? <th>{cell === "Actions" ? <span class="unseen">{cell}</span> : cell}</th> : cell))}</tr>
      </thead>
      <tbody>{children}</tbody>
    </table>
  );
}

export const PAGE_SIZE = 25;

export function offsetOf(query: URLSearchParams): number {
  const page = Number(query.get("page"));
  return Number.isInteger(page) && page > 1 && page < 1e6 ? (page - 1) * PAGE_SIZE : 0;
}

export function Pager({ offset, total }: { offset: number; total: number }) {
  const [page, pages] = [offset / PAGE_SIZE + 1, Math.max(1, Math.ceil(total / PAGE_SIZE))];
  const go = (to: number) => setQuery({ page: to > 1 ? String(to) : "" });
  useEffect(() => {
    if (page > pages) go(pages);
  }, [page, pages]);
  if (pages === 1) return null;
  return (
    <nav class="pager" aria-label="Pages">
      <span class="muted">
        {offset + 1}–{Math.min(total, offset + PAGE_SIZE)} of {total.toLocaleString("en")}
      </span>
      <button disabled={page <= 1} onClick={() => go(page - 1)}>
        Previous
      </button>
      <button disabled={page >= pages} onClick={() => go(page + 1)}>
        Next
      </button>
    </nav>
  );
}

export function Search({ label, name = "search", hint, query }: { label: string; name?: string; hint: string; query: URLSearchParams }) {
  return (
    <input type="search" aria-label={label} placeholder={hint} maxLength={100} value={query.get(name) ?? ""} onInput={(event) => setQuery({ [name]: event.currentTarget.value, page: "" })} />
  );
}

/** `options` are values and their labels. */
export function Filter({ label, name, options, query }: { label: string; name: string; options: [string, string][]; query: URLSearchParams }) {
  return (
    <select aria-label={label} value={query.get(name) ?? ""} onChange={(event) => setQuery({ [name]: event.currentTarget.value, page: "" })}>
      {options.map(([value, text]) => (
        <option value={value}>{text}</option>
      ))}
    </select>
  );
}

export function VolumeLink({ volume }: { volume: Pick<Volume, "id" | "name" | "claim"> }) {
  return (
    <>
      <a class="name" href={`#/volumes/${volume.id}`}>
        {volume.name}
      </a>
      {volume.claim && <small>{volume.claim}</small>}
    </>
  );
}

export function replicasText(volume: Volume): string {
  return !volume.mirror ? "local" : volume.status ? `${volume.status.in_sync} of ${volume.status.wanted}` : "–";
}

/** Of a volume on a page that is sorted by protection. */
export const isUnprotected = (volume: Volume) => !volume.last_backup && (volume.status?.in_sync ?? 0) < 2;

/** What Oxbow will do by itself, and what a person can do. */
export function Advice({ status }: { status: Schemas["VolumeStatus"] }) {
  const { next, note, advice, command } = status;
  const when = next?.at && Date.parse(next.at) > Date.now() ? ` at ${clock(next.at)}` : "";
  const plan = next && `Oxbow will ${next.action === "fail-over" ? "fail over to" : "rebuild on"} ${next.target}${when}${next.unless && ` unless ${next.unless} returns`}.`;
  return (
    <>
      <p>{[plan, sentence(note), advice && command ? `${advice}:` : sentence(advice)].filter(Boolean).join(" ")}</p>
      {command && <Command text={command} />}
    </>
  );
}
