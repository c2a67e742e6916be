// A volume's lease and its allowed hosts.
import { allowHost, disallowHost, holderName, isWhileAttached, revokeLease } from "../actions/access";
import { ANY_NODE } from "../actions/volumes";
import { type Schemas, type Volume, source } from "../api";
import { sentence } from "../format";
import { useLive } from "../live";
import { Badge, Card, Loaded, Notice, Time } from "./basics";
import { ActionButton } from "./dialog";

export function Lease({ volume }: { volume: Volume }) {
  const lease = useLive(source("/v1/volumes/{volume}/lease", { path: { volume: volume.id }, query: ANY_NODE }), 10_000);
  const held = lease.data?.holders.length ? lease.data : undefined;
  const revoke = held && (
    <ActionButton look="risky" opens={() => revokeLease(volume, held)}>
      Revoke lease
    </ActionButton>
  );
  return (
    <Card title="Lease" tools={revoke}>
      <Loaded from={lease}>
        {({ mode, holders, incoming, shared_with = [], warnings }) => (
          <>
            <p class="muted">{mode === "exclusive" ? "Only the holder may write." : mode === "shared" ? "No host can take the volume exclusively." : "Nobody holds the lease, so any client may write."}</p>
            {holders.length > 0 && (
              <ul class="rows">
                {holders.map((holder) => (
                  <li key={holder.generation}>
                    <strong>{holderName(holder)}</strong> <Badge tone="info">{mode}</Badge>
                    <small>
                      {holder.claim ? "Taken" : "Reserved"} <Time at={holder.since} otherwise="" />
                      {holder.node && holder.host && holder.host !== holder.node && ` · host ${holder.host}`}
                      {holder.is_read_only && " · read-only"}
                    </small>
                  </li>
                ))}
              </ul>
            )}
            {incoming && <p>The lease passes to {holderName(incoming)} at its first write.</p>}
            {shared_with.length > 0 && <p>Shared over NFS with {shared_with.join(", ")}.</p>}
            {holders.length > 0 && warnings.map((warning) => <Notice tone="warn">{sentence(warning)}</Notice>)}
          </>
        )}
      </Loaded>
    </Card>
  );
}

const proofsOf = (host: Schemas["Host"]) => [host.has_secret && "a secret", host.has_tls_key && "a TLS key"].filter(Boolean).join(" and ");

function unlistedText({ is_served, requires_listing }: Schemas["Nvme"]): string {
  if (!is_served) return "NVMe/TCP is turned off.";
  if (!requires_listing) return "Any host may connect over NVMe/TCP.";
  return "Only listed hosts may connect over NVMe/TCP. A host is listed while oxbow attach has it attached.";
}

export function AllowedHosts({ volume }: { volume: Volume }) {
  const list = useLive(source("/v1/volumes/{volume}/hosts", { path: { volume: volume.id }, query: ANY_NODE }), 30_000);
  const listed = list.data?.hosts;
  const nvme = useLive(source("/v1/nvme", {}), 30_000).data;
  const requiresListing = nvme?.requires_listing ?? false;
  const allow = listed && (
    <ActionButton role="admin" opens={() => allowHost(volume, listed, requiresListing)}>
      Allow a host
    </ActionButton>
  );
  return (
    <Card title="Allowed hosts" tools={allow}>
      <Loaded from={list}>
        {({ hosts }) =>
          hosts.length ? (
            <ul class="rows">
              {hosts.map((host) => (
                <li key={host.nqn} class="spread">
                  <span>
                    <code>{host.nqn}</code>
                    <small>{isWhileAttached(host) ? "While attached: added by oxbow attach" : proofsOf(host) ? `Needs ${proofsOf(host)}` : "Needs only its name, which any host can claim"}</small>
                  </span>
                  <ActionButton role="admin" look="risky" label={`Remove ${host.nqn}`} opens={() => disallowHost(volume, host, hosts)}>
                    Remove
                  </ActionButton>
                </li>
              ))}
            </ul>
          ) : (
            <p class="muted">None is listed. {nvme && unlistedText(nvme)}</p>
          )
        }
      </Loaded>
    </Card>
  );
}
