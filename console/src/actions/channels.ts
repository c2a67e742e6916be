// Notification channels.
import { type Schemas, change } from "../api";
import { option, oxbow, parseDuration, typedDuration, withWarnings } from "../format";
import { action } from "../parts/dialog";

type Channel = Schemas["Channel"];

export const KINDS: [string, string][] = [
  ["webhook", "Web hook (JSON)"],
  ["slack", "Slack"],
  ["ntfy", "ntfy"],
  ["smtp", "Mail"],
  ["ping", "Ping while all is well"],
];

const isMail = (values: Record<string, string>) => values.kind === "smtp";

export const addChannel = () =>
  action({
    title: "Add a notification channel",
    verb: "Add channel",
    fields: {
      name: { label: "Name", check: (name) => (/[:/]/.test(name) ? "Give it a name here, and the URL below." : undefined) },
      kind: { label: "Kind", options: KINDS },
      url: { label: "URL", kind: "secret", help: "https://… or, for mail, smtp://HOST:587. It is never shown again." },
      from: { label: "Sender", shownIf: isMail },
      to: { label: "Recipients", shownIf: isMail, help: "Separated by commas." },
      user: { label: "User", isOptional: true },
      password: { label: "Password or token", kind: "secret", isOptional: true },
      delay: { label: "Delay", kind: "duration", isOptional: true, help: "How long a problem must last, and the time between pings. Empty: a minute." },
    },
    commands(v) {
      const texts = (["kind", "from", "to", "user"] as const).map((name) => option(name, v[name]));
      return [oxbow("notify", "add", v.name || "NAME", option("url-file", "FILE"), texts, option("password-file", v.password && "FILE"), option("delay", typedDuration(v.delay, "")))];
    },
    async run({ name, delay, ...texts }) {
      const channel = await change("put", "/v1/channels/{channel}", { path: { channel: name }, body: { ...texts, url: texts.url.trim(), delay_s: parseDuration(delay) } });
      return withWarnings(`Added channel ${name}. Test it now.`, channel.warnings);
    },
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
