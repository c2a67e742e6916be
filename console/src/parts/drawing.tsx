// A volume's data path: its hosts, its primary and its replicas.
import type { Schemas, Volume } from "../api";
import { useCluster } from "../cluster";
import { clock } from "../format";
import { Badge, Meter, type Tone } from "./basics";
import { Icon } from "./icon";

const REPLICA_TONES: Record<Schemas["ReplicaStatus"]["state"], Tone> = {
  "in-sync": "good",
  rebuilding: "busy",
  waiting: "info",
  offline: "bad",
  stale: "warn",
  failed: "bad",
  unknown: "unknown",
};
const TRANSPORTS = { nvme: "NVMe/TCP", nbd: "NBD", ublk: "ublk" };
const HOSTS_SHOWN = 4;

export function Drawing({ volume, clients }: { volume: Volume; clients?: Schemas["Client"][] }) {
  const { status, health } = volume;
  const isServed = health === "healthy" || health === "rebuilding" || health === "degraded";
  const isUnreachable = status?.replicas.some((replica) => replica.node === volume.node && replica.state === "offline") && !isServed;
  const primary = useCluster().health?.nodes.find((node) => node.id === volume.node_id);
  const replicas = status?.replicas.toSorted((a, b) => a.node.localeCompare(b.node, "en", { numeric: true })) ?? [];
  const tone = isServed ? "good" : health === "unknown" ? "unknown" : "bad";
  return (
    <div class="drawing">
      <div class="stage hosts">
        <h3>Hosts</h3>
        <ul aria-label="Hosts">
          {clients?.slice(0, HOSTS_SHOWN).map((client) => (
            <li class={`box ${tone}`}>
              <strong>
                <Icon name="host" />
                {client.by === "nvme" ? client.from.replace(/:\d+$/, "") : client.from && !client.from.startsWith("unix") ? client.from : client.node}
              </strong>
              <small title={client.host}>over {TRANSPORTS[client.by]}</small>
            </li>
          ))}
          {clients && clients.length > HOSTS_SHOWN && <li class="box unknown">and {clients.length - HOSTS_SHOWN} more</li>}
          {!clients?.length && <li class="box unknown vacant">{clients ? "No host is connected" : "…"}</li>}
        </ul>
      </div>
      <div class="stage primary">
        <h3>{volume.mirror ? "Primary" : "Node"}</h3>
        <ul aria-label="Primary">
          <li class={`box ${tone}`}>
            <strong>
              <Icon name="node" />
              {volume.node}
            </strong>
            <Badge tone={tone}>{isServed ? "serving" : isUnreachable || primary?.is_alive === false ? "unreachable" : "not serving"}</Badge>
            {volume.mirror?.pinned_to && <small>pinned to {volume.mirror.pinned_to}</small>}
            {status?.next?.action === "fail-over" && <small>failing over to {status.next.target}</small>}
          </li>
        </ul>
      </div>
      <div class="stage replicas">
        <h3>{volume.mirror ? "Replicas" : "Pool"}</h3>
        <ul aria-label="Replicas">
          {replicas.map((replica) => (
            <li key={replica.pool_id} class={`box ${REPLICA_TONES[replica.state]}`}>
              <strong>
                <Icon name="volume" />
                {replica.node}/{replica.pool}
              </strong>
              <Badge tone={REPLICA_TONES[replica.state]}>
                {replica.state.replace("-", " ")}
                {replica.rebuild_percent !== null && ` ${replica.rebuild_percent}%`}
              </Badge>
              {replica.rebuild_percent !== null && <Meter label={`Rebuild on ${replica.node}`} percent={replica.rebuild_percent} tone="busy" />}
              {replica.state !== "in-sync" && replica.reason && (
                <small>
                  {replica.reason}
                  {replica.since && `, since ${clock(replica.since)}`}
                </small>
              )}
            </li>
          ))}
          {status && status.replicas.length < status.wanted && <li class="box unknown vacant">{status.wanted - status.replicas.length} more wanted</li>}
        </ul>
      </div>
    </div>
  );
}
