// Where a replicated volume's primary and replicas are, and its salvage.
import { ApiError, type Schemas, type Volume, asApiError, change } from "../api";
import { type Cluster, spaceOf } from "../cluster";
import { clock, option, oxbow, sentence, size, withWarnings } from "../format";
import { type Action, action } from "../parts/dialog";

type Replica = Schemas["ReplicaStatus"];

const replicasOf = (volume: Volume) => volume.status?.replicas.toSorted((a, b) => a.node.localeCompare(b.node, "en", { numeric: true })) ?? [];
const stateOf = ({ state, since }: Replica) => `${state.replace("-", " ")}${state !== "in-sync" && since ? ` since ${clock(since)}` : ""}`;
const replicaOptions = (replicas: Replica[]) => replicas.map((replica): [string, string] => [replica.pool_id, `${replica.node}/${replica.pool} (${stateOf(replica)})`]);

/** NODE/POOL. Requests use the id, because a pool that is lost may have no name any more. */
function poolName({ health }: Cluster, id: string): string {
  const pool = health?.pools.find((pool) => pool.id === id);
  return pool ? `${pool.node}/${pool.name}` : id;
}

/** Those that could take a replica, as far as the console can tell. The daemon checks the placement policy. */
function otherPools(volume: Volume, cluster: Cluster): [string, string][] {
  const pools = cluster.health?.pools.filter((pool) => pool.space && !pool.record?.is_evacuating && !replicasOf(volume).some(({ pool_id }) => pool_id === pool.id)) ?? [];
  return pools.map((pool): [string, string] => [pool.id, `${poolName(cluster, pool.id)} (${size(spaceOf(pool).free)} free)`]).sort((a, b) => a[1].localeCompare(b[1], "en", { numeric: true }));
}

const noPool = (title: string) => action({ title, verb: "", about: "Every available pool already has a replica of this volume. An administrator can add a pool on the Nodes page." });

export function movePrimary(volume: Volume, { health }: Cluster): Action {
  const title = `Move the primary of ${volume.name}`;
  const isInSync = (node: string) => replicasOf(volume).some((replica) => replica.node === node && replica.state === "in-sync");
  const nodes = health?.nodes.filter((node) => node.is_alive && node.id !== volume.node_id).map(({ name }) => name) ?? [];
  if (!nodes.length) return action({ title, verb: "", about: "No other node is running." });
  return action({
    title,
    verb: "Move primary",
    about: `${volume.node} stops serving the volume, and clients switch to the new primary. No data moves.`,
    fields: {
      node: { label: "New primary", options: nodes.map((name) => [name, name]), initial: nodes.find(isInSync) },
      pin: { label: "Keep it there, wherever its clients are", kind: "checkbox", initial: "yes" },
    },
    warning: (v) => (isInSync(v.node) ? undefined : `${v.node} has no in-sync replica, so it has to read from other nodes.`),
    commands: (v) => [oxbow("volume", "move", volume.name, option("to", v.node)), ...(v.pin ? [] : [oxbow("volume", "unpin", volume.name)])],
    async run(v) {
      const moved = await change("post", "/v1/volumes/{volume}/move", { path: { volume: volume.id }, body: { node: v.node, pin: !!v.pin } });
      return withWarnings(`${v.node} is now the primary of ${volume.name}.`, moved.warnings);
    },
  });
}

export const unpinPrimary = (volume: Volume) =>
  action({
    title: `Unpin the primary of ${volume.name}`,
    verb: "Unpin",
    about: "The primary can then follow its client, or move to spread the load.",
    commands: () => [oxbow("volume", "unpin", volume.name)],
    async run() {
      await change("delete", "/v1/volumes/{volume}/pin", { path: { volume: volume.id } });
      return `Unpinned the primary of ${volume.name}.`;
    },
  });

/** For a volume with a placement policy. Replicas that were placed by hand are added and removed instead. */
export function moveReplica(volume: Volume, cluster: Cluster): Action {
  const [title, pools] = [`Move a replica of ${volume.name}`, otherPools(volume, cluster)];
  if (!pools.length) return noPool(title);
  return action({
    title,
    verb: "Move replica",
    about: "The old replica is removed once the new one is in sync. The volume stays in use.",
    fields: { from: { label: "From", options: replicaOptions(replicasOf(volume)) }, to: { label: "To", options: [["", "The best eligible pool"], ...pools] } },
    commands: (v) => [oxbow("replica", "replace", volume.name, poolName(cluster, v.from), !!v.to && poolName(cluster, v.to))],
    async run(v) {
      const moving = await change("post", "/v1/volumes/{volume}/copies/{pool}/move", { path: { volume: volume.id, pool: v.from }, body: { to: v.to || undefined } });
      return withWarnings(`Moving the replica of ${volume.name} out of ${poolName(cluster, v.from)}.`, moving.warnings);
    },
  });
}

export function addReplica(volume: Volume, cluster: Cluster): Action {
  const [title, pools] = [`Add a replica of ${volume.name}`, otherPools(volume, cluster)];
  if (!pools.length) return noPool(title);
  return action({
    title,
    verb: "Add replica",
    about: "This volume's replicas are placed by hand. To move one, add the new one, and remove the old one once that is in sync.",
    fields: { pool: { label: "Pool", options: pools } },
    commands: (v) => [oxbow("replica", "add", volume.name, poolName(cluster, v.pool))],
    async run(v) {
      const added = await change("put", "/v1/volumes/{volume}/copies/{pool}", { path: { volume: volume.id, pool: v.pool } });
      return withWarnings(`Building a replica of ${volume.name} in ${poolName(cluster, v.pool)}.`, added.warnings);
    },
  });
}

export const removeReplica = (volume: Volume, cluster: Cluster) =>
  action({
    title: `Remove a replica of ${volume.name}`,
    verb: "Remove replica",
    about: "A reachable replica is removed only after a scrub has verified the others, so this can take long.",
    fields: { pool: { label: "Replica", options: replicaOptions(replicasOf(volume)) } },
    loss(v) {
      const left = replicasOf(volume).filter((replica) => replica.pool_id !== v.pool && replica.state === "in-sync").length;
      const after = volume.mirror?.wish ? "Oxbow then builds another." : "Oxbow builds no other.";
      return { what: `The data in ${poolName(cluster, v.pool)} will be deleted, which leaves ${left} in sync. ${after}`, name: volume.name };
    },
    commands: (v) => [oxbow("replica", "remove", volume.name, poolName(cluster, v.pool))],
    async run(v) {
      // Each call waits 20 s for the scrub, whose result expires unless a call is waiting for it.
      for (;;) {
        try {
          await change("delete", "/v1/volumes/{volume}/copies/{pool}", { path: { volume: volume.id, pool: v.pool } });
          return `Removed the replica of ${volume.name} in ${poolName(cluster, v.pool)}.`;
        } catch (thrown) {
          if (asApiError(thrown).reason !== "VerifyingReplicas") throw thrown;
        }
      }
    },
  });

/** In two steps, because only the primary knows what a replica lacks. It says so when it refuses a salvage that does not accept the loss. */
export function salvageVolume(volume: Volume, cluster: Cluster): Action {
  const title = `Salvage ${volume.name}`;
  const replicas = replicasOf(volume);
  const isUp = (name?: string) => cluster.health?.nodes.some((node) => node.name === name && node.is_alive);
  if (!isUp(volume.node)) return action({ title, verb: "", about: `Its primary, ${volume.node}, is down. If that is gone for good, first choose Move primary, and pick the node of the replica that you want to keep.` });
  const salvage = (pool: string, accept_loss: boolean) => change("post", "/v1/volumes/{volume}/salvage", { path: { volume: volume.id }, body: { pool, accept_loss } });
  const command = (pool: string, isAccepted: boolean) => [oxbow("volume", "salvage", volume.name, option("pool", poolName(cluster, pool)), isAccepted && "--accept-loss")];
  const confirm = (pool: string, loss: string) =>
    action({
      title: `${title} from ${poolName(cluster, pool)}`,
      verb: "Salvage",
      about: "Make sure that the missing nodes are off and stay off: Oxbow cannot fence them. A replica that returns is overwritten.",
      loss: () => ({ what: loss, name: volume.name }),
      commands: () => command(pool, true),
      async run() {
        const least = (await salvage(pool, true)).mirror?.min_in_sync ?? 1;
        return `Salvaged ${volume.name}. Check its data with fsck or the application's tools.${least > 1 ? ` Writes wait until ${least} replicas are in sync.` : ""}`;
      },
    });
  const latest = replicas.filter((replica) => isUp(replica.node)).sort((a, b) => (b.since ?? "z").localeCompare(a.since ?? "z"))[0];
  return action({
    title,
    verb: "Show what would be lost",
    about: "Continues from one replica, and discards what only the others have. Wait for them instead if they can return. This step changes nothing.",
    fields: { pool: { label: "Replica to keep", options: replicaOptions(replicas), initial: latest?.pool_id } },
    commands: (v) => command(v.pool, false),
    async run(v) {
      try {
        await salvage(v.pool, false);
        return `${volume.name} needs no salvage: ${poolName(cluster, v.pool)} is its only in-sync replica.`;
      } catch (thrown) {
        const { message, hint, status, reason } = asApiError(thrown);
        const named = message.replaceAll(v.pool, poolName(cluster, v.pool));
        if (reason !== "SalvageLosesWrites") throw new ApiError(named, hint, status);
        return confirm(v.pool, sentence(named.replace(/ Nothing was done\.?$/, "")));
      }
    },
  });
}
