// What can be done to volumes and their snapshots.
import { ApiError, type Schemas, type Volume, asApiError, change, read, source } from "../api";
import type { Cluster } from "../cluster";
import { clock, option, oxbow, parseSize, plural, size, sizeOption, sizeWord, stamp, withWarnings } from "../format";
import { type Field, action } from "../parts/dialog";

type Snapshot = Schemas["Snapshot"];

/** Reaches a local volume of another node too. */
export const ANY_NODE = { all: true };
const REPLICAS_MAX = 7;
const BANDWIDTH_MIN = 1 << 20;

/** On a command line. A local volume's name means something only on its own node. */
export const refOf = (volume: Volume) => (volume.mirror ? volume.name : volume.id);
export const nameOf = (volumes: Volume[]) => (volumes.length === 1 && volumes[0] ? volumes[0].name : plural(volumes.length, "volume"));

/** Returns a function that tries each volume, whatever happens to the others. Called again after a failure, it tries only those that failed. */
export function forEach(volumes: Volume[]): (run: (volume: Volume) => Promise<unknown>) => Promise<void> {
  let left = volumes;
  return async (run) => {
    const failures: [Volume, ApiError][] = [];
    for (const volume of left) await run(volume).catch((error) => failures.push([volume, asApiError(error)]));
    left = failures.map(([volume]) => volume);
    const [first] = failures;
    if (first && volumes.length === 1) throw first[1];
    if (first) {
      const reasons = failures.map(([volume, error]) => `${volume.name}: ${error.message}`);
      throw new ApiError(`This failed for ${failures.length} of ${volumes.length} volumes.\n${reasons.join("\n")}`, first[1].hint, first[1].status);
    }
  };
}

export function replicaOptions(): [string, string][] {
  return Array.from({ length: REPLICAS_MAX }, (_, i) => [String(i + 1), plural(i + 1, "replica")]);
}

/** How many replicas the cluster has room for, if no two may share one of these. */
function domainCount({ health }: Cluster, spread: string): number {
  const zoneOf = (nodeId?: string | null) => health?.nodes.find(({ id }) => id === nodeId)?.zone || nodeId;
  return new Set(health?.pools.map((pool) => (spread === "pool" ? pool.id : spread === "zone" ? zoneOf(pool.node_id) : pool.node_id))).size;
}

function replicasWarning(cluster: Cluster, replicas: string, consequence: string, spread = "node"): string | undefined {
  const most = domainCount(cluster, spread);
  if (!cluster.health || replicas === "auto" || Number(replicas) <= most) return undefined;
  return `Each replica needs a ${spread} of its own, and the cluster has room for only ${most}. ${consequence}`;
}

const replicasBody = (count: string) => (count === "auto" ? { automatic_replicas: true } : { replicas: Number(count) });

/** As many as the cluster's default, or else as it has nodes for, up to three. */
async function replicasField(cluster: Cluster): Promise<Field> {
  const { automatic_replicas, default_replicas } = await read(source("/v1/cluster/settings", {}));
  const nodes = domainCount(cluster, "node");
  return { label: "Replicas", options: [["auto", "One for each node, up to 3"], ...replicaOptions()], initial: automatic_replicas ? "auto" : String(default_replicas || Math.max(1, Math.min(3, nodes))) };
}

/** "a=1, b=2". A key that `before` has and the text lacks is removed. */
function labelChanges(text: string, before: Volume["labels"] = {}): Record<string, string | null> {
  const pairs = text.split(/[\s,]+/).filter(Boolean).map((pair) => /^([^=]*)=?(.*)$/.exec(pair)?.slice(1) as [string, string]);
  return Object.fromEntries([...Object.keys(before ?? {}).map((key) => [key, null] as const), ...pairs]);
}

function labelsMistake(text: string): string | undefined {
  const wrong = text.split(",").find((part) => /\S\s+[^\s=]+(\s|$)|\s=/.test(part));
  return wrong && `A label cannot contain a space: ${wrong.trim()}. Separate labels with commas.`;
}

const labelWords = (changes: Record<string, string | null>) => Object.entries(changes).map(([key, value]) => (value === null ? `${key}-` : `${key}=${value}`));

/** Offered only where a node has a master key. */
async function encryptionField(): Promise<Field> {
  const { keys } = await read(source("/v1/master-keys", {}));
  const names = new Set(keys.flatMap((key) => (key.state === "current" && key.name) || []));
  return { label: "Encryption", options: [["", "None"], ...[...names].map((name): [string, string] => [name, `With master key ${name}`])], shownIf: () => names.size > 0 };
}

export const createVolume = async (cluster: Cluster) =>
  action({
    title: "Create a volume",
    verb: "Create",
    fields: {
      name: { label: "Name" },
      size: { label: "Size", kind: "size", initial: "10G", help: "It takes space only as it is written." },
      replicas: await replicasField(cluster),
      spread: { label: "No two replicas in one", options: [["", "Node"], ["zone", "Zone"], ["pool", "Pool"]], shownIf: (v) => v.replicas !== "1" },
      labels: { label: "Labels", isOptional: true, check: labelsMistake, help: "Like tier=db, team=shop" },
      key: await encryptionField(),
    },
    warning: (v) => replicasWarning(cluster, v.replicas, "Choose fewer replicas.", v.spread || undefined),
    commands(v) {
      const labels = labelWords(labelChanges(v.labels)).map((label) => option("label", label));
      return [oxbow("volume", "create", v.name || "NAME", sizeOption("size", v.size), option("replicas", v.replicas), option("spread", v.spread), labels, option("master-key", v.key))];
    },
    async run(v) {
      const body = { name: v.name, size_bytes: parseSize(v.size) ?? 0, ...replicasBody(v.replicas), spread: v.spread || undefined, labels: v.labels ? labelChanges(v.labels) : undefined, master_key: v.key || undefined };
      const made = await change("post", "/v1/volumes", { query: ANY_NODE, body });
      location.hash = `#/volumes/${made.id}`;
      return withWarnings(`Created ${made.name}.`, made.warnings);
    },
  });

export const growVolume = (volume: Volume) =>
  action({
    title: `Grow ${volume.name}`,
    verb: "Grow",
    about: `It has ${size(volume.size_bytes)} now. A volume cannot shrink. Afterwards, grow the file system on it.`,
    fields: { size: { label: "New size", kind: "size", initial: sizeWord(2 * volume.size_bytes) } },
    commands: (v) => [oxbow("volume", "grow", refOf(volume), sizeOption("size", v.size))],
    async run(v) {
      const grown = await change("patch", "/v1/volumes/{volume}", { path: { volume: volume.id }, query: ANY_NODE, body: { size_bytes: parseSize(v.size) } });
      return withWarnings(`${volume.name} now has ${size(grown.size_bytes)}.`, grown.warnings);
    },
  });

export const renameVolume = (volume: Volume) =>
  action({
    title: `Rename ${volume.name}`,
    verb: "Rename",
    about: "Connected hosts, schedules and backups are not affected, and links in /dev/oxbow keep their names. Scripts and NBD clients that use the old name need the new one.",
    fields: { name: { label: "New name", initial: volume.name } },
    isEdit: true,
    commands: (v) => [oxbow("volume", "rename", refOf(volume), v.name || "NAME")],
    async run(v) {
      const renamed = await change("patch", "/v1/volumes/{volume}", { path: { volume: volume.id }, query: ANY_NODE, body: { name: v.name } });
      return withWarnings(`Renamed ${volume.name} to ${renamed.name}.`, renamed.warnings);
    },
  });

export function setReplicas(volumes: Volume[], cluster: Cluster) {
  const each = forEach(volumes);
  const most = Math.max(...volumes.map((volume) => volume.status?.wanted ?? 1));
  return action({
    title: `Set the replicas of ${nameOf(volumes)}`,
    verb: "Set replicas",
    about: "Oxbow builds new replicas while the volume is in use. It removes one only when enough others are in sync.",
    fields: { replicas: { label: "Replicas", options: replicaOptions(), initial: String(most) } },
    warning: (v) => volumes.map((volume) => replicasWarning(cluster, v.replicas, "The others cannot be built until you add more.", volume.mirror?.wish?.spread)).find(Boolean),
    loss: (v) => (v.replicas === "1" && most > 1 ? { what: "All other replicas will be deleted. One failed disk can then lose the data.", name: nameOf(volumes) } : undefined),
    commands: (v) => volumes.map((volume) => oxbow("volume", "set", refOf(volume), option("replicas", v.replicas))),
    async run(v) {
      await each(({ id }) => change("patch", "/v1/volumes/{volume}/wish", { path: { volume: id }, query: ANY_NODE, body: { replicas: Number(v.replicas) } }));
      return `Replica count of ${nameOf(volumes)} set to ${v.replicas}.`;
    },
  });
}

export function setLimits(volume: Volume) {
  const now = volume.limits;
  const iops = (label: string, value?: number): Field => ({ label, kind: "number", isOptional: true, initial: value ? String(value) : "" });
  const check = (text: string) => ((parseSize(text) ?? 0) < BANDWIDTH_MIN ? "Write at least 1 MiB/s, with its unit, like 200M." : undefined);
  const bytes = (label: string, value?: number): Field => ({ label, kind: "size", isOptional: true, check, initial: value ? sizeWord(value).replace(/\d$/, "$&B") : "" });
  return action({
    title: `Limit ${volume.name}`,
    verb: "Set limits",
    about: "Requests over a limit are delayed, never failed. An empty field is no limit. Bandwidths are per second, like 200M.",
    fields: {
      iops: iops("IOPS", now?.iops),
      bandwidth: bytes("Bandwidth", now?.bytes_per_s),
      "read-iops": iops("Read IOPS", now?.read_iops),
      "read-bandwidth": bytes("Read bandwidth", now?.read_bytes_per_s),
      "write-iops": iops("Write IOPS", now?.write_iops),
      "write-bandwidth": bytes("Write bandwidth", now?.write_bytes_per_s),
    },
    commands(v) {
      const options = Object.entries(v).map(([name, text]) => (name.endsWith("iops") ? option(name, text) : sizeOption(name, text)));
      const burst = now && now.burst_ms !== 1000 && option("burst", String(now.burst_ms / 1000));
      return [oxbow("volume", "limit", refOf(volume), options.some(Boolean) ? [options, burst ?? false] : "--none")];
    },
    async run(v) {
      const body = {
        iops: Number(v.iops),
        read_iops: Number(v["read-iops"]),
        write_iops: Number(v["write-iops"]),
        bytes_per_s: parseSize(v.bandwidth),
        read_bytes_per_s: parseSize(v["read-bandwidth"]),
        write_bytes_per_s: parseSize(v["write-bandwidth"]),
        burst_ms: now?.burst_ms,
      };
      await change("put", "/v1/volumes/{volume}/limits", { path: { volume: volume.id }, query: ANY_NODE, body });
      return `Limits of ${volume.name} set.`;
    },
  });
}

export const setLabels = (volume: Volume) =>
  action({
    title: `Label ${volume.name}`,
    verb: "Set labels",
    about: "Schedules select volumes by their labels.",
    fields: { labels: { label: "Labels", isOptional: true, check: labelsMistake, initial: labelWords((volume.labels ?? {}) as Record<string, string>).join(", "), help: "Like tier=db, team=shop" } },
    commands: (v) => [oxbow("volume", "label", refOf(volume), labelWords(labelChanges(v.labels, volume.labels)))],
    async run(v) {
      await change("patch", "/v1/volumes/{volume}/labels", { path: { volume: volume.id }, query: ANY_NODE, body: { labels: labelChanges(v.labels, volume.labels) } });
      return `Labels of ${volume.name} set.`;
    },
  });

const TRASH = "Unless you skip the trash, you can bring the data back from the Volumes page for a while.";
export const PURGE: Field = { label: "Skip the trash", kind: "checkbox", help: "Then this cannot be undone. It is needed while the pools are nearly full." };

export function deleteVolumes(volumes: Volume[]) {
  const each = forEach(volumes);
  const snapshots = volumes.reduce((sum, volume) => sum + (volume.snapshot_count ?? 0), 0);
  const claims = volumes.flatMap((volume) => volume.claim ?? []);
  const what = `All data in ${volumes.map((volume) => volume.name).join(", ")} will be lost, with every replica and ${snapshots ? plural(snapshots, "snapshot") : "any snapshot"}. Backups and clones stay. ${TRASH}`;
  return action({
    title: `Delete ${nameOf(volumes)}`,
    verb: "Delete",
    loss: () => ({ what: what + (claims.length ? ` Kubernetes still has the claim ${claims.join(", ")}.` : ""), name: nameOf(volumes) }),
    fields: { purge: PURGE },
    commands: (v) => volumes.map((volume) => oxbow("volume", "delete", refOf(volume), !!v.purge && "--purge")),
    async run(v) {
      await each(({ id }) => change("delete", "/v1/volumes/{volume}", { path: { volume: id }, query: { ...ANY_NODE, purge: !!v.purge } }));
      if (location.hash.startsWith("#/volumes/")) location.hash = "#/volumes";
      return `Deleted ${nameOf(volumes)}.`;
    },
  });
}

export const scrubVolume = (volume: Volume) =>
  action({
    title: `Scrub ${volume.name}`,
    verb: "Scrub",
    about: "Verifies the volume and its snapshots in the background, and repairs damage from other replicas.",
    commands: () => [oxbow("volume", "scrub", refOf(volume))],
    async run() {
      await change("post", "/v1/volumes/{volume}/scrub", { path: { volume: volume.id }, query: ANY_NODE });
      return `Scrubbing ${volume.name}.`;
    },
  });

export const attachVolume = (volume: Volume, { health }: Cluster) =>
  action({
    title: `Attach ${volume.name}`,
    verb: "Attach",
    about: "The node's host gets the volume as a block device in /dev/oxbow, and keeps it across reboots. It must run oxbow-attachments.service.",
    fields: {
      node: { label: "Node", options: health?.nodes.map(({ name }) => [name, name]) ?? [], initial: volume.node },
    },
    commands: (v) => [oxbow("attach", refOf(volume), option("on", v.node))],
    async run(v) {
      await change("put", "/v1/attachments/{volume}/{node}", { path: { volume: volume.id, node: v.node }, body: {} });
      return `Asked ${v.node} to attach ${volume.name}.`;
    },
  });

export const detachVolume = (volume: Volume, { node, node_id }: Schemas["Attachment"]) =>
  action({
    title: `Detach ${volume.name} from ${node}`,
    verb: "Detach",
    about: "The host removes the block device once nothing uses it. The data stays.",
    commands: () => [oxbow("detach", refOf(volume), option("on", node))],
    async run() {
      await change("delete", "/v1/attachments/{volume}/{node}", { path: { volume: volume.id, node: node_id } });
      return `Asked ${node} to detach ${volume.name}.`;
    },
  });

export function takeSnapshots(volumes: Volume[]) {
  const each = forEach(volumes);
  return action({
    title: `Take a snapshot of ${nameOf(volumes)}`,
    verb: "Take snapshot",
    fields: { name: { label: "Name", initial: `snap-${stamp()}` } },
    commands: (v) => volumes.map((volume) => oxbow("snapshot", "create", refOf(volume), v.name || "NAME")),
    async run(v) {
      await each(({ id }) => change("post", "/v1/volumes/{volume}/snapshots", { path: { volume: id }, query: ANY_NODE, body: { name: v.name } }));
      return `Took snapshot ${v.name} of ${nameOf(volumes)}.`;
    },
  });
}

/** With the volume's id, by which any node finds the snapshot's node. */
export const snapshotPath = (snapshot: Snapshot) => ({ snapshot: `${snapshot.volume_id}@${snapshot.name}` });

export const revertVolume = (volume: Volume, snapshot: Snapshot) =>
  action({
    title: `Revert ${volume.name} to ${snapshot.name}`,
    verb: "Revert",
    about: "No host may be using the volume.",
    loss: () => ({
      what: `Everything written to ${volume.name} since ${snapshot.created ? clock(snapshot.created) : "that snapshot"} will be lost, unless a newer snapshot holds it. Snapshots are kept. ${TRASH}`,
      name: volume.name,
    }),
    fields: { purge: PURGE },
    commands: (v) => [oxbow("volume", "revert", `${refOf(volume)}@${snapshot.name}`, !!v.purge && "--purge")],
    async run(v) {
      const after = await change("post", "/v1/volumes/{volume}/revert", { path: { volume: volume.id }, query: { ...ANY_NODE, purge: !!v.purge }, body: { snapshot: snapshot.name } });
      return `${after.restore ? "Reverting" : "Reverted"} ${volume.name} to ${snapshot.name}.`;
    },
  });

export const cloneSnapshot = (volume: Volume, snapshot: Snapshot) =>
  action({
    title: `Clone ${volume.name}@${snapshot.name}`,
    verb: "Clone",
    about: "The new volume is ready at once, and shares its data with the snapshot.",
    fields: { name: { label: "Name of the new volume", initial: `${volume.name}-clone` }, full: { label: "Copy the data in the background", kind: "checkbox" } },
    commands: (v) => [oxbow("volume", "clone", `${refOf(volume)}@${snapshot.name}`, v.name || "NAME", !!v.full && "--full")],
    async run(v) {
      const made = await change("post", "/v1/snapshots/{snapshot}/clone", { path: snapshotPath(snapshot), query: ANY_NODE, body: { name: v.name, full_copy: !!v.full } });
      location.hash = `#/volumes/${made.id}`;
      return withWarnings(`Created ${made.name}.`, made.warnings);
    },
  });

export const deleteSnapshot = (volume: Volume, snapshot: Snapshot) =>
  action({
    title: `Delete snapshot ${snapshot.name}`,
    verb: "Delete",
    loss: () => ({ what: `You will no longer be able to revert to or clone this state of ${volume.name}. The volume and its other snapshots do not change.`, name: snapshot.name }),
    commands: () => [oxbow("snapshot", "delete", `${refOf(volume)}@${snapshot.name}`)],
    async run() {
      await change("delete", "/v1/snapshots/{snapshot}", { path: snapshotPath(snapshot), query: ANY_NODE });
      return `Deleted snapshot ${snapshot.name}.`;
    },
  });
