// Backup targets.
import { ApiError, type Schemas, change, read, source } from "../api";
import { durationWord, option, oxbow, parseDuration, plural, typedDuration, withWarnings } from "../format";
import { type Field, action } from "../parts/dialog";

type Target = Schemas["Target"];

export async function writableTargets(): Promise<[string, string][]> {
  const { targets } = await read(source("/v1/targets", {}));
  return targets.filter((target) => !target.is_read_only).map(({ name }) => [name, name]);
}

const s3 = (label: string, more: Partial<Field> = {}): Field => ({ label, isOptional: true, shownIf: (v) => /^\s*s3:/i.test(v.url ?? ""), ...more });
const credentialsOf = (v: { key: string; secret: string }) => (v.key || v.secret ? `AWS_ACCESS_KEY_ID=${v.key}\nAWS_SECRET_ACCESS_KEY=${v.secret}\n` : undefined);
const REPEATED: Field = { label: "Repeat the passphrase", kind: "secret", shownIf: (v) => !!v.passphrase, check: (value, v) => (value === v.passphrase ? undefined : "The two passphrases differ.") };

export function addTarget() {
  return action({
    title: "Add a backup target",
    verb: "Add target",
    about: "The target is tested from every node. A folder must be the same share on all of them.",
    fields: {
      name: { label: "Name" },
      url: { label: "URL", help: "s3://BUCKET/PREFIX or file:///DIR" },
      endpoint: s3("Endpoint", { help: "Unless it is AWS: https://HOST:PORT" }),
      region: s3("Region"),
      key: s3("Access key"),
      secret: s3("Secret key", { kind: "secret" }),
      passphrase: { label: "Passphrase", kind: "secret", help: "Encrypts the backups. Without it they cannot be restored, so keep it elsewhere too.", shownIf: (v) => !v.plain },
      repeated: REPEATED,
      plain: { label: "Do not encrypt", kind: "checkbox", help: "Whoever can read the target can then read the volumes." },
    },
    commands: (v) => [
      oxbow("target", "add", v.name || "NAME", v.url || "URL", option("endpoint", v.endpoint), option("region", v.region), option("credentials-file", v.key && "FILE"), v.plain ? "--no-encrypt" : option("passphrase-file", "FILE")),
    ],
    async run(v) {
      const body = { name: v.name, url: v.url, endpoint: v.endpoint || undefined, region: v.region || undefined, credentials: credentialsOf(v), passphrase: v.passphrase || undefined, encrypt: !v.plain };
      const target = await change("post", "/v1/targets", { body });
      const kept = [v.endpoint ? "URL and endpoint" : "URL", target.url.startsWith("s3:") && "S3 keys", target.is_encrypted && "passphrase"].filter(Boolean);
      return withWarnings(`Added target ${v.name}. To restore after this cluster is lost, keep these outside it: ${kept.join(", ")}.`, target.warnings);
    },
  });
}

export const editTarget = (target: Target) =>
  action({
    title: `Edit target ${target.name}`,
    verb: "Save",
    about: "The changes are stored only if they reach the same backups.",
    fields: {
      url: { label: "URL", initial: target.url },
      access: { label: "Access", options: [["read-write", "Read and write"], ["read-only", "Only list and restore"]], initial: target.is_read_only ? "read-only" : "read-write" },
      endpoint: s3("Endpoint", { initial: target.endpoint ?? "", help: "Unless it is AWS: https://HOST:PORT" }),
      region: s3("Region", { initial: target.region ?? "" }),
      key: s3("New access key", { help: "Empty: the keys stay.", check: (_, v) => (v.secret ? undefined : "Give the secret key too.") }),
      secret: s3("New secret key", { kind: "secret", check: (_, v) => (v.key ? undefined : "Give the access key too.") }),
      timeout: s3("Timeout", { kind: "duration", initial: durationWord(target.timeout_s ?? 0), help: "How long it may be silent, like 30s." }),
      passphrase: { label: "New passphrase", kind: "secret", isOptional: true, help: "Empty: the passphrase stays.", shownIf: () => target.is_encrypted },
      repeated: REPEATED,
    },
    isEdit: true,
    warning: (_, changed) => (changed.access === "read-only" ? "Backups to this target will fail, scheduled ones too." : undefined),
    loss: (v) => (v.passphrase ? { what: "The old passphrase will no longer open any of its backups, also in other clusters. If this fails, keep both and try again.", name: target.name } : undefined),
    commands(v, changed) {
      const texts = (["url", "endpoint", "region"] as const).map((name) => name in changed && [`--${name}`, v[name]]);
      const secrets = [option("credentials-file", v.key && "FILE"), option("new-passphrase-file", v.passphrase && "FILE")];
      return [oxbow("target", "update", target.name, texts, "access" in changed && `--${v.access}`, "timeout" in changed && option("timeout", typedDuration(v.timeout, "0")), secrets)];
    },
    async run(v, changed) {
      const body = {
        url: changed.url,
        endpoint: changed.endpoint,
        region: changed.region,
        is_read_only: "access" in changed ? v.access === "read-only" : undefined,
        timeout_s: "timeout" in changed ? (parseDuration(v.timeout) ?? 0) : undefined,
        credentials: credentialsOf(v),
        new_passphrase: v.passphrase || undefined,
      };
      const saved = await change("patch", "/v1/targets/{target}", { path: { target: target.name }, body });
      return withWarnings(`Saved target ${target.name}.${v.passphrase && " Keep the new passphrase outside this cluster too."}`, saved.warnings);
    },
  });

export const checkTarget = ({ name }: Target) =>
  action({
    title: `Test target ${name}`,
    verb: "Test",
    about: "Every node tries to use it.",
    commands: () => [oxbow("target", "check", name)],
    async run() {
      const { nodes } = await change("post", "/v1/targets/{target}/check", { path: { target: name } });
      const bad = nodes.filter((node) => node.state !== "ok");
      if (bad.length) throw new ApiError(bad.map((node) => `${node.node}: ${node.message}`).join("\n"), bad[0]?.hint ?? "", 409);
      return `Target ${name} works from ${plural(nodes.length, "node")}.`;
    },
  });

export const removeTarget = ({ name }: Target) =>
  action({
    title: `Remove target ${name}`,
    verb: "Remove",
    loss: () => ({ what: "Oxbow will forget the target's credentials and passphrase, and delete the snapshots that it kept for it. The backups stay in the target.", name }),
    commands: () => [oxbow("target", "remove", name)],
    async run() {
      await change("delete", "/v1/targets/{target}", { path: { target: name } });
      return `Removed target ${name}.`;
    },
  });
