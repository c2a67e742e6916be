// Notification channels.
import { type Schemas, change } from "../api";
import { durationWord, option, oxbow, parseDuration, typedDuration, withWarnings } from "../format";
import { type Field, action } from "../parts/dialog";

type Channel = Schemas["Channel"];

export const KINDS: [string, string][] = [
  ["webhook", "Web hook (JSON)"],
  ["slack", "Slack"],
  ["discord", "Discord"],
  ["teams", "Teams"],
  ["telegram", "Telegram"],
  ["gotify", "Gotify"],
  ["ntfy", "ntfy"],
  ["smtp", "Mail"],
  ["ping", "Ping while all is well"],
];

const isMail = (values: Record<string, string>) => values.kind === "smtp";

/** Of a new channel, or of `old`. */
function settingFields(old?: Channel) {
  const kept = old && "Empty: it stays as it is.";
  return {
    kind: { label: "Kind", options: KINDS, initial: old?.kind },
    url: { label: "URL", kind: "secret", isOptional: !!old, help: kept ?? "https://… or, for mail, smtp://HOST:587. It is never shown again." },
    from: { label: "Sender", shownIf: isMail, initial: old?.from_name ? `${old.from_name} <${old.from}>` : old?.from },
    to: { label: "Recipients", shownIf: (v) => isMail(v) || v.kind === "telegram", initial: old?.to, help: "Addresses separated by commas, or a Telegram chat's id." },
    user: { label: "User", isOptional: true, help: kept },
    password: { label: "Password or token", kind: "secret", isOptional: true, help: kept },
    delay: { label: "Delay", kind: "duration", isOptional: !old, initial: durationWord(old?.delay_s), help: `A problem that lasts is told within this time. It is also the time between pings.${old ? "" : " Empty: a minute."}` },
    console_url: { label: "Link to the console", isOptional: true, initial: old?.console_url, help: "Empty: the address of the node that sends." },
    urgent: { label: "Send only critical problems, such as stopped volumes", kind: "checkbox", shownIf: (v) => v.kind !== "ping", initial: old?.urgent_only ? "yes" : "" },
  } satisfies Record<string, Field>;
}

type Settings = Partial<Record<keyof ReturnType<typeof settingFields>, string>>;

function settingWords(v: Settings) {
  const texts = (["kind", "from", "to", "user", "console_url"] as const).map((name) => v[name] !== undefined && [`--${name.replace("_", "-")}`, v[name]]);
  return [option("url-file", v.url && "FILE"), texts, option("password-file", v.password && "FILE"), option("delay", typedDuration(v.delay ?? "", "")), v.urgent !== undefined && (v.urgent ? "--urgent-only" : "--no-urgent-only")];
}

const settingBody = ({ delay, urgent, url, ...texts }: Settings) => ({ ...texts, url: url?.trim(), delay_s: parseDuration(delay ?? ""), urgent_only: urgent === undefined ? undefined : !!urgent });
const filled = (values: Settings): Settings => Object.fromEntries(Object.entries(values).filter(([, value]) => value));
const outcomeOf = (done: string, channel: Channel) => withWarnings(channel.test === "passed" ? `${done} Its server accepted a test message.` : done, channel.warnings);

export const addChannel = () =>
  action({
    title: "Add a notification channel",
    verb: "Add channel",
    fields: { name: { label: "Name", check: (name) => (/[:/]/.test(name) ? "Give it a name here, and the URL below." : undefined) }, ...settingFields() },
    commands: ({ name, ...v }) => [oxbow("notify", "add", name || "NAME", settingWords({ ...filled(v), url: "FILE" }))],
    async run({ name, ...v }) {
      return outcomeOf(`Added channel ${name}.`, await change("put", "/v1/channels/{channel}", { path: { channel: name }, body: { ...settingBody(filled(v)), url: v.url.trim() } }));
    },
  });

export const editChannel = (old: Channel) =>
  action({
    title: `Edit channel ${old.name}`,
    verb: "Save",
    fields: settingFields(old),
    isEdit: true,
    commands: (_, changed) => [oxbow("notify", "update", old.name, settingWords(changed))],
    async run(_, changed) {
      return outcomeOf(`Saved channel ${old.name}.`, await change("patch", "/v1/channels/{channel}", { path: { channel: old.name }, body: settingBody(changed) }));
    },
  });

const silenceFor = (name: string, silence_s?: number) => change("patch", "/v1/channels/{channel}", { path: { channel: name }, body: { silence_s } });

export const silenceChannel = ({ name }: Channel) =>
  action({
    title: `Silence channel ${name}`,
    verb: "Silence",
    about: "It sends nothing, however urgent. Afterwards it is told of the problems that still last.",
    fields: { time: { label: "For", kind: "duration", initial: "2h", help: "At most 30 days." } },
    commands: (v) => [oxbow("notify", "update", name, option("silence", typedDuration(v.time, "DURATION")))],
    run: async (v) => withWarnings(`Silenced channel ${name}.`, (await silenceFor(name, parseDuration(v.time))).warnings),
  });

export const endSilence = ({ name }: Channel) =>
  action({
    title: `End the silence of channel ${name}`,
    verb: "End silence",
    about: "It is told of the problems that still last.",
    commands: () => [oxbow("notify", "update", name, "--silence", "0")],
    run: async () => withWarnings(`Channel ${name} sends again.`, (await silenceFor(name, 0)).warnings),
  });

export const testChannel = ({ name }: Channel) =>
  action({
    title: `Test channel ${name}`,
    verb: "Send",
    about: "This node sends a test message.",
    commands: () => [oxbow("notify", "test", name)],
    async run() {
      await change("post", "/v1/channels/{channel}/test", { path: { channel: name } });
      return `The server of ${name} accepted the message.`;
    },
  });

export const removeChannel = ({ name }: Channel) =>
  action({
    title: `Remove channel ${name}`,
    verb: "Remove",
    loss: () => ({ what: "It gets no more messages, and Oxbow forgets its URL.", name }),
    commands: () => [oxbow("notify", "remove", name)],
    async run() {
      await change("delete", "/v1/channels/{channel}", { path: { channel: name } });
      return `Removed channel ${name}.`;
    },
  });
