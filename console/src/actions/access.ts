// Who may use a volume: its allowed hosts and its lease.
import { type Schemas, type Volume, change } from "../api";
import { option, oxbow } from "../format";
import { newSecret } from "../nvme_secret";
import { action, secretOnce } from "../parts/dialog";
import { ANY_NODE, refOf } from "./volumes";

type Host = Schemas["Host"];

const PROOFS = {
  "generate-secret": "A new secret",
  "generate-tls-key": "A new TLS key",
  "secret-file": "A secret that it has",
  "tls-key-file": "A TLS key that it has",
  "name-only": "Nothing: its name is enough",
};

/** Made by `oxbow attach`, and removed by `oxbow detach`. Such entries do not close a volume to other hosts. */
export const isWhileAttached = (host: Host) => host.nqn.startsWith("nqn.2026-11.dev.oxbow:attach:");

const hasList = (hosts: Host[]) => !hosts.every(isWhileAttached);

export const allowHost = (volume: Volume, listed: Host[], requiresListing: boolean) =>
  action({
    title: `Allow a host to use ${volume.name}`,
    verb: "Allow",
    fields: {
      nqn: { label: "Host NQN", help: "From /etc/nvme/hostnqn on the host." },
      proof: { label: "It proves itself with", options: Object.entries(PROOFS) },
      own: { label: "Secret or key", kind: "secret", help: "DHHC-1:… or NVMeTLSkey-1:…", shownIf: (v) => !!v.proof?.endsWith("-file") },
    },
    warning: (v) => (v.proof === "name-only" ? "Any host can claim this name." : undefined),
    loss(v) {
      const old = listed.find(({ nqn }) => nqn === v.nqn);
      const lose = (what: string) => ({ what, name: volume.name });
      const isNameOnly = v.proof === "name-only";
      if (old?.has_secret || old?.has_tls_key) {
        return lose(`This host is already listed. ${isNameOnly ? "Oxbow forgets its secrets and key." : "From its next connection it needs the new one, and still any secret or key of another kind."}`);
      }
      if (!isNameOnly && (old ?? listed.some((host) => isWhileAttached(host) && host.nqn.endsWith(`:${v.nqn}`)))) return lose("This host is listed by its name alone. It is cut off until it has the secret or key, and may lose what it has not yet written.");
      if (hasList(listed) || requiresListing) return undefined;
      return lose("Once one host is listed, all others are refused over NVMe/TCP. Those that use the volume now may be disconnected, and lose what they have not yet written.");
    },
    commands: (v) => [oxbow("volume", "allow", refOf(volume), v.nqn || "HOSTNQN", `--${v.proof}`, v.proof.endsWith("-file") && "FILE")],
    async run(v) {
      const isKey = v.proof.includes("tls-key");
      const made = v.proof.startsWith("generate") && newSecret(isKey ? "NVMeTLSkey-1" : "DHHC-1");
      const text = made || v.own.trim() || undefined;
      if (v.proof !== "name-only" && !text) throw new Error("The secret or key has only spaces.");
      await change("put", "/v1/volumes/{volume}/hosts/{host}", { path: { volume: volume.id, host: v.nqn }, query: ANY_NODE, body: v.proof === "name-only" ? { name_only: true } : isKey ? { tls_key: text } : { secret: text } });
      if (!made) return `${v.nqn} may use ${volume.name}.`;
      const attach = oxbow("attach", refOf(volume), isKey ? "--tls-key-file" : "--secret-file", "FILE", !isKey && "--plaintext");
      return secretOnce(`The host may use ${volume.name}`, isKey ? "TLS key" : "secret", made, `Save it on the host in a file that only root can read, and run: ${attach}`);
    },
  });

export function disallowHost(volume: Volume, host: Host, listed: Host[]) {
  const isLast = listed.length === 1 || (!isWhileAttached(host) && !hasList(listed.filter(({ nqn }) => nqn !== host.nqn)));
  const secrets = host.has_secret || host.has_tls_key ? " Oxbow forgets its secrets and key." : "";
  const last = isLast ? " It is the last one listed: afterwards any host may connect through a node that runs with --nvme-insecure." : "";
  return action({
    title: `Remove a host from ${volume.name}`,
    verb: "Remove",
    loss: () => ({ what: `${host.nqn} will be disconnected, and loses what it has not yet written.${secrets}${last}`, name: volume.name }),
    commands: () => [oxbow("volume", "disallow", refOf(volume), host.nqn)],
    async run() {
      await change("delete", "/v1/volumes/{volume}/hosts/{host}", { path: { volume: volume.id, host: host.nqn }, query: { ...ANY_NODE, to_anyone: isLast || undefined } });
      return `Removed ${host.nqn} from the allowed hosts of ${volume.name}.`;
    },
  });
}

export const holderName = (holder: Schemas["LeaseHolder"]) => holder.node || holder.host || "an unnamed host";

export function revokeLease(volume: Volume, { holders, shared_with = [] }: Schemas["Lease"]) {
  const nodes = [...new Set(holders.flatMap((holder) => holder.node || []))];
  return action({
    title: `Revoke the lease of ${volume.name}`,
    verb: "Revoke",
    about: "A holder that is dead needs no revoking: the next exclusive attachment displaces it.",
    fields: { node: { label: "From", options: [["", "All holders"], ...nodes.map((node): [string, string] => [node, node])], shownIf: () => holders.length > 1 } },
    loss(v) {
      const nfs = shared_with.length ? ` ${shared_with.join(", ")} can no longer use it over NFS.` : "";
      return { what: `All I/O of ${v.node || holders.map(holderName).join(", ")} on this volume will fail, and what has not been written yet is lost.${nfs}`, name: volume.name };
    },
    commands: (v) => [oxbow("lease", "revoke", refOf(volume), option("node", v.node))],
    async run(v) {
      await change("delete", "/v1/volumes/{volume}/lease", { path: { volume: volume.id }, query: { ...ANY_NODE, node: v.node } });
      return `Revoked the lease of ${volume.name}${v.node && ` from ${v.node}`}.`;
    },
  });
}
