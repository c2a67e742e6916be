// Creating and revoking API tokens.
import { ApiError, type Schemas, change, token } from "../api";
import { option, oxbow, parseDuration, typedDuration, withWarnings } from "../format";
import { action, secretOnce } from "../parts/dialog";

type Token = Schemas["Token"];

const ROLES: [Token["role"], string][] = [
  ["read", "read: only look"],
  ["operate", "operate: also change volumes"],
  ["admin", "admin: everything"],
];

/** A token's text begins with its name. */
export const isOwn = (name: string) => token.get()?.replace(/\.[^.]*$/, "") === name;

const ending = (name: string) => `Whoever uses ${name} is refused at once, on every node. The links and sessions that it made end too.${isOwn(name) ? " You are logged in with it, and will be logged out." : ""}`;

const isAmong = (tokens: Token[], name: string) => tokens.some((other) => other.name === name);

export const createToken = (existing: Token[]) =>
  action({
    title: "Create a token",
    verb: "Create",
    fields: {
      // Replacing one's own token would end the login before the new secret could be copied.
      name: { label: "Name", help: "Of the person or program that will use it.", check: (name) => (isOwn(name) ? "You are logged in with this token. Choose another name." : undefined) },
      role: { label: "Role", options: ROLES },
      expires: { label: "Expires after", kind: "duration", isOptional: true, initial: "90d", help: "Empty: it is valid until it is revoked." },
    },
    loss: (v) => (isAmong(existing, v.name) ? { what: `This replaces a token of that name. ${ending(v.name)}`, name: v.name } : undefined),
    commands: (v) => [...(isAmong(existing, v.name) ? [oxbow("token", "revoke", v.name)] : []), oxbow("token", "create", v.name || "NAME", option("role", v.role), option("expires", typedDuration(v.expires, "")))],
    async run(v) {
      const body = { role: v.role, expires_s: parseDuration(v.expires) };
      // Creating one does not replace a token that another node made.
      if (isAmong(existing, v.name))
        await change("delete", "/v1/tokens/{token}", { path: { token: v.name } }).catch((error: unknown) => {
          if (!(error instanceof ApiError && error.status === 404)) throw error;
        });
      const made = await change("put", "/v1/tokens/{token}", { path: { token: v.name }, body });
      return secretOnce(`Created token ${made.name}`, "token", made.token ?? "", withWarnings("Paste it into the console's login page, or send it to any node's API as a bearer token.", made.warnings));
    },
  });

export const revokeToken = ({ name }: Token) =>
  action({
    title: `Revoke ${name}`,
    verb: "Revoke",
    loss: () => ({ what: ending(name), name }),
    commands: () => [oxbow("token", "revoke", name)],
    async run() {
      await change("delete", "/v1/tokens/{token}", { path: { token: name } });
      return `Revoked ${name}.`;
    },
  });
