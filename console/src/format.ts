// Numbers, times and command lines as text, and sizes as people type them.

const UNITS = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];
const BLOCK_BYTES = 4096;

function rounded(value: number): string {
  return String(Number(value.toFixed(value < 10 ? 1 : 0)));
}

export function size(bytes: number | null | undefined): string {
  if (bytes === null || bytes === undefined) return "–";
  const power = Math.min(UNITS.length - 1, Math.floor(Math.log2(Math.max(1, bytes)) / 10));
  return `${rounded(bytes / 1024 ** power)}\u00a0${UNITS[power]}`;
}

export function count(value: number): string {
  return value >= 1e6 ? `${rounded(value / 1e6)}M` : value >= 1e3 ? `${rounded(value / 1e3)}k` : rounded(value);
}

export function latency(us: number): string {
  return us >= 1e6 ? `${rounded(us / 1e6)} s` : us >= 1e3 ? `${rounded(us / 1e3)} ms` : `${rounded(us)} µs`;
}

export function plural(amount: number, noun: string): string {
  return `${amount.toLocaleString("en")} ${noun}${amount === 1 ? "" : "s"}`;
}

export function duration(seconds: number): string {
  if (seconds < 90) return `${Math.round(seconds)} s`;
  if (seconds < 90 * 60) return `${Math.round(seconds / 60)} min`;
  return seconds < 48 * 3600 ? `${Math.round(seconds / 3600)} h` : plural(Math.round(seconds / 86400), "day");
}

export function relative(time: string): string {
  const seconds = (Date.now() - Date.parse(time)) / 1000;
  return Math.abs(seconds) < 2 ? "now" : seconds > 0 ? `${duration(seconds)} ago` : `in ${duration(-seconds)}`;
}

const TIME = new Intl.DateTimeFormat(undefined, { timeStyle: "medium", hourCycle: "h23" });
export const DAY = new Intl.DateTimeFormat(undefined, { month: "short", day: "numeric" });
const DATE = new Intl.DateTimeFormat(undefined, { dateStyle: "medium" });

/** With the year unless that is this one. */
export const day = (time: number | Date) => (new Date(time).getFullYear() === new Date().getFullYear() ? DAY : DATE).format(time);

/** As an offset, since an abbreviation may have several meanings: UTC+5:30. */
function zoneOf(date: Date): string {
  const east = -date.getTimezoneOffset();
  const [hours, minutes] = [Math.floor(Math.abs(east) / 60), Math.abs(east) % 60];
  return east ? `UTC${east < 0 ? "-" : "+"}${hours}${minutes ? `:${minutes}` : ""}` : "UTC";
}

/** As a field of the kind "time" holds it. */
export const localTime = (ms: number) => new Date(ms - new Date(ms).getTimezoneOffset() * 60_000).toISOString().slice(0, -1);

/** When the clocks showed that time: twice if they were put back, and never if they were put forward. */
export function meaningsOf(time: string): number[] {
  const shown = Date.parse(`${time}Z`);
  const tried = [-1, 1].map((days) => shown + new Date(shown + days * 86_400_000).getTimezoneOffset() * 60_000);
  return [...new Set(tried)].filter((ms) => ms - new Date(ms).getTimezoneOffset() * 60_000 === shown);
}

/** For a backup or a restore point: `--at` takes this, and finds that very one. */
export function exactTime(time: string | number): string {
  const date = new Date(time);
  return `${localTime(date.getTime()).replace("T", " ").replace(".000", "")} ${zoneOf(date)}`;
}

/** With the day unless that is today. */
export function clock(time: string | number): string {
  const date = new Date(time);
  return `${date.toDateString() === new Date().toDateString() ? "" : `${day(date)}, `}${TIME.format(date)} ${zoneOf(date)}`;
}

/** A first word that may be a name, such as node-a, keeps its case. */
export function sentence(text: string): string {
  return text && `${text.replace(/^[a-z](?=[a-z]*(?:[ ,:]|$))/, (letter) => letter.toUpperCase())}${/[.!?]$/.test(text) ? "" : "."}`;
}

/** The result of an action, followed by the daemon's warnings. */
export const withWarnings = (result: string, warnings: string[] = []) => [result, ...warnings.map(sentence)].join(" ");

/** As the oxbow command reads it: powers of 1024, rounded up to a block. Undefined if it is no size. */
export function parseSize(text: string): number | undefined {
  const [, digits, unit] = /^(\d+(?:\.\d+)?|\.\d+)\s*(?:([kmgtp])i?)?b?(?:\/s)?$/i.exec(text.trim()) ?? [];
  const bytes = Math.ceil((Number(digits) * 1024 ** (unit ? "kmgtp".indexOf(unit.toLowerCase()) + 1 : 0)) / BLOCK_BYTES) * BLOCK_BYTES;
  return bytes > 0 && Number.isSafeInteger(bytes) ? bytes : undefined;
}

/** For a command line. What is no size, or lacks its unit, becomes a placeholder. */
export function sizeOption(name: string, text: string): Word {
  const bytes = hasUnit(text) ? parseSize(text) : undefined;
  return option(name, text && (bytes ? sizeWord(bytes) : "SIZE"));
}

export const hasUnit = (text: string) => /[kmgtpb]/i.test(text);

/** Exact, for a command line: 10G. */
export function sizeWord(bytes: number): string {
  let power = 0;
  while (power < 5 && bytes > 0 && bytes % 1024 ** (power + 1) === 0) power++;
  return `${bytes / 1024 ** power}${["", "K", "M", "G", "T", "P"][power]}`;
}

const SECONDS: Record<string, number> = { w: 604_800, d: 86_400, h: 3600, m: 60, s: 1 };
const DURATION_PART = /(\d+(?:\.\d+)?)\s*(w(?:eeks?)?|d(?:ays?)?|h(?:(?:ou)?rs?)?|m(?:in(?:ute)?s?)?|s(?:ec(?:ond)?s?)?)(?![a-z])\s*/gi;

/** In seconds, from 30d, 1h30m or "2 weeks". Undefined if it is no duration, or under a second. */
export function parseDuration(text: string): number | undefined {
  const seconds = Math.round([...text.matchAll(DURATION_PART)].reduce((sum, [, amount, unit = ""]) => sum + Number(amount) * (SECONDS[unit.charAt(0).toLowerCase()] ?? 0), 0));
  return seconds > 0 && Number.isSafeInteger(seconds) && !text.replace(DURATION_PART, "").trim() ? seconds : undefined;
}

/** The check of a duration that is usually days or months. Other backup programs mean months by m. */
export const retentionMistake = (text: string) => (/m(?![a-z])/i.test(text) ? "Write minutes as min, and months in days." : undefined);

/** Exact, for a field or a command line: 36h. Empty for 0. */
export function durationWord(seconds = 0): string {
  const [unit, length] = Object.entries(SECONDS).find(([unit, length]) => unit !== "w" && seconds % length === 0) ?? ["s", 1];
  return seconds ? `${seconds / length}${unit === "m" ? "min" : unit}` : "";
}

/** For a command line: what was typed into a field of that kind, or `none` if it is empty. */
export const typedDuration = (text: string, none: string) => (text ? durationWord(parseDuration(text)) || "DURATION" : none);
export function typedRate(text: string, none: string): string {
  const bytes = hasUnit(text) && parseSize(text);
  return !text ? none : bytes ? sizeWord(bytes) : "RATE";
}

export const rate = (bytesPerS?: number | null) => (bytesPerS ? `${size(bytesPerS)}/s` : "no limit");

type Word = string | false | undefined | Word[];

/** A command line that is safe to paste into a shell. */
export function oxbow(...words: Word[]): string {
  const flat = (word: Word): string[] => (Array.isArray(word) ? word.flatMap(flat) : typeof word === "string" ? [word] : []);
  return ["oxbow", ...flat(words).map((word) => (/^[\w@%+=:,./-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`))].join(" ");
}

/** Nothing if the value is empty. */
export function option(name: string, value: string | undefined): Word {
  return !!value && [`--${name}`, value];
}

/** For the name of a snapshot or a backup: 20260314-092653. */
export function stamp(): string {
  return new Date().toISOString().replace(/[-:]/g, "").replace("T", "-").slice(0, 15);
}
