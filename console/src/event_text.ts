// An event as a person reads it: with names in place of UUIDs.
import { type Schemas, read, source } from "./api";
import { callText } from "./call_text";
import { useCluster } from "./cluster";

export type LoggedEvent = Schemas["Event"] & Record<string, unknown>;

const UUID = /[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}/g;
const NOT_DETAILS = /^(id|time|level|event|message|on_node|reported_by|engine|epoch|epoch_before|joining|members|request_id|who|method|what)$/;

/** Connections and the replication engine's own steps, which `oxbow events` hides too. */
export function isInternal({ event, level }: LoggedEvent): boolean {
  return (
    /^(nbd\.(at|de)tached|nvme\.host_(live|lost|waits)|nvmf\.(arrived|authenticated|connected|left)|replica\.(connected|reached|remote_lost))$/.test(event) ||
    (level === "info" && /^(engine\.(claimed|resynced)|replica_set\.(replica_added|replica_removed|sealed))$/.test(event))
  );
}

/** The daemon's message about an API call has the names of that time, which `what` lacks. */
export function messageOf({ event, message, who, status }: LoggedEvent): string {
  const end = message.lastIndexOf(` by ${String(who)}`);
  const action = /^api\.(change|read)$/.test(event) && end > 0 && callText(message.slice(0, end));
  return action ? `${String(who).replace(/, uid \d+, process \d+/, "")} ${Number(status) >= 400 ? "failed" : "asked"} to ${action}` : message;
}

const IDS_AT_ONCE = 100;
const VOLUME_NAMES_MAX = 20_000;
/** By UUID. A volume that is gone, and that no event names, keeps its UUID. */
const volumeNames = new Map<string, string>();

/** Many events know their volume only by its UUID. Each call looks up some more of those, from the end. */
export async function learnVolumeNames(events: LoggedEvent[]): Promise<void> {
  if (volumeNames.size > VOLUME_NAMES_MAX) volumeNames.clear();
  const unknown = new Set<string>();
  for (const { volume, volume_name } of [...events].reverse()) {
    if (typeof volume !== "string" || volume.match(UUID)?.[0] !== volume || volumeNames.has(volume)) continue;
    if (typeof volume_name === "string") volumeNames.set(volume, volume_name);
    else unknown.add(volume);
  }
  const ids = [...unknown].filter((id) => !volumeNames.has(id)).slice(0, IDS_AT_ONCE);
  if (!ids.length) return;
  const { volumes } = await read(source("/v1/volumes", { query: { ids: ids.join(), limit: IDS_AT_ONCE } }));
  for (const id of ids) volumeNames.set(id, volumes.find((volume) => volume.id === id)?.name ?? id);
}

export function useNames(): (text: string) => string {
  const { nodes = [], pools = [] } = useCluster().health ?? {};
  const names = new Map([...nodes.map((node) => [node.id, node.name] as const), ...pools.map((pool) => [pool.id, `${pool.node}/${pool.name}`] as const)]);
  return (text) => text.replace(UUID, (id) => names.get(id) ?? volumeNames.get(id) ?? id);
}

/** A field KEY with a UUID often has KEY_name beside it. */
export function detailsOf(event: LoggedEvent, named: (text: string) => string): [string, string][] {
  return Object.entries(event)
    .filter(([key, value]) => !NOT_DETAILS.test(key) && value !== "" && value !== "OK" && !(key.endsWith("_name") && key.slice(0, -5) in event))
    .map(([key, value]) => {
      const known = named(String(value));
      return [key, known === String(value) ? String(event[`${key}_name`] ?? value) : known];
    });
}
