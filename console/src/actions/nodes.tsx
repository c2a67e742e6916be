// What can be done to nodes and pools.
import { type Node, type Pool, change, read, source } from "../api";
import type { Cluster } from "../cluster";
import { option, oxbow, parseSize, sentence, sizeOption } from "../format";
import { Notice } from "../parts/basics";
import { type Action, type Field, action } from "../parts/dialog";
import { Consequences } from "../parts/what_if";

const setDuty = (node: Node, duty: Node["duty"]) => change("patch", "/v1/nodes/{node}", { path: { node: node.id }, body: { duty } });
const whatIf = (node: Node) => read(source("/v1/nodes/{node}/what-if", { path: { node: node.id }, query: { limit: 1 } }));

export const drainNode = async (node: Node) =>
  action({
    title: `Drain ${node.name}`,
    verb: "Drain",
    about: (
      <>
        <p>Moves its primaries and replicas to other nodes, so that it can be removed.</p>
        <Consequences scenario={(await whatIf(node)).drained} />
      </>
    ),
    commands: () => [oxbow("node", "drain", node.name)],
    async run() {
      await setDuty(node, "draining");
      return `Draining ${node.name}.`;
    },
  });

export async function maintainNode(node: Node) {
  const { nodes } = await read(source("/v1/reboot-check", { query: { node: node.id } }));
  const obstacles = (nodes[0]?.obstacles ?? []).filter((obstacle) => obstacle.state !== "unprepared");
  return action({
    title: `Start maintenance of ${node.name}`,
    verb: "Start maintenance",
    about: (
      <>
        <p>For a reboot: its primaries move away, and its replicas stay. They are not rebuilt elsewhere, however long it is down.</p>
        {obstacles.map((obstacle) => (
          <Notice tone={obstacle.state === "blocked" ? "bad" : "warn"}>
            {obstacle.state !== "ready" && <strong>Do not reboot it yet. </strong>}
            {sentence(obstacle.message)} {sentence(obstacle.hint)}
          </Notice>
        ))}
      </>
    ),
    commands: () => [oxbow("node", "maintenance", node.name)],
    async run() {
      await setDuty(node, "maintenance");
      return `${node.name} is in maintenance.`;
    },
  });
}

export const uncordonNode = (node: Node) =>
  action({
    title: `Return ${node.name} to service`,
    verb: "Return to service",
    about: "It can get new primaries and replicas again.",
    commands: () => [oxbow("node", "uncordon", node.name)],
    async run() {
      await setDuty(node, "serves");
      return `${node.name} is in service.`;
    },
  });

export const forgetNode = (node: Node) =>
  action({
    title: `Remove ${node.name}`,
    verb: "Remove",
    about: "For a node that is gone for good. Drain it first.",
    loss: () => ({ what: "The cluster will forget the node, its pools, and the local volumes in them.", name: node.name }),
    commands: () => [oxbow("node", "forget", node.name)],
    async run() {
      await change("delete", "/v1/nodes/{node}", { path: { node: node.id } });
      return `Removed ${node.name}.`;
    },
  });

type Disk = Record<"path" | "name" | "size", string>;

const diskFields = (isOptional: boolean, shownIf?: Field["shownIf"]): Record<keyof Disk, Field> => ({
  path: { label: "New disk or file", isOptional, help: "Like /dev/disk/by-id/…. One that contains data is refused." },
  name: { label: "Name of the new pool", shownIf },
  size: { label: "Size", kind: "size", isOptional: true, help: "Only for a new file.", shownIf },
});
const poolCommand = (v: Disk) => oxbow("pool", "create", v.path || "PATH", option("name", v.name || "NAME"), sizeOption("size", v.size));
const poolCreate = (v: Disk) => change("post", "/v1/pools", { body: { path: v.path, name: v.name, size_bytes: parseSize(v.size) } });

// Nodes never pass an administrator's request on to each other, so only a node's own console can open its disks.
const elsewhere = (node?: string) => `Only ${node} itself can open and close its disks. Use its own console, which 'oxbow ui' links to, or run this there.`;

export function addPool(node: Node): Action {
  const title = `Add a pool to ${node.name}`;
  if (!node.is_this) return action({ title, verb: "", about: elsewhere(node.name), commands: () => [poolCommand({ path: "", name: "", size: "" })] });
  return action({
    title,
    verb: "Add pool",
    fields: diskFields(false),
    commands: (v) => [poolCommand(v)],
    async run(v) {
      await poolCreate(v);
      return `Added pool ${v.name}.`;
    },
  });
}

const evacuate = (pool: Pool, is_evacuating: boolean) => change("patch", "/v1/pool-records/{pool}", { path: { pool: pool.id }, body: { is_evacuating } });

export function replaceDisk(pool: Pool, { session }: Cluster): Action {
  const isHere = pool.node === session.node;
  let madePath = "";
  return action<keyof Disk>({
    title: `Replace the disk of ${pool.node}/${pool.name}`,
    verb: "Move replicas",
    about: (
      <>
        <p>Its replicas are rebuilt in other pools, whether the disk is dead or alive. Once it holds none, choose Remove and take the disk out.</p>
        {pool.record?.has_volumes && <p>Its local volumes do not move. Give them replicas first.</p>}
        {!isHere && <p>If no other pool can take them, add the new disk in the console of {pool.node}.</p>}
      </>
    ),
    fields: isHere ? diskFields(true, (v) => !!v.path) : undefined,
    commands: (v) => [...(v.path ? [poolCommand(v)] : []), oxbow("pool", "evacuate", `${pool.node}/${pool.name}`)],
    async run(v) {
      if (v.path && v.path !== madePath) await poolCreate(v);
      madePath = v.path;
      await evacuate(pool, true);
      return `Moving the replicas out of ${pool.node}/${pool.name}.`;
    },
  });
}

export const keepDisk = (pool: Pool) =>
  action({
    title: `Keep ${pool.node}/${pool.name}`,
    verb: "Stop moving replicas",
    about: "Replicas that have already moved stay where they are.",
    commands: () => [oxbow("pool", "evacuate", `${pool.node}/${pool.name}`, "--cancel")],
    async run() {
      await evacuate(pool, false);
      return `${pool.node}/${pool.name} takes replicas again.`;
    },
  });

export function removePool(pool: Pool, { session }: Cluster): Action {
  const common = { title: `Remove ${pool.node}/${pool.name}`, verb: "Remove", commands: () => [oxbow("pool", "export", pool.name)] };
  if (pool.node !== session.node) return action({ ...common, about: elsewhere(pool.node) });
  return action({
    ...common,
    loss: () => ({ what: `${pool.node} will close the pool. Local volumes in it are unavailable until the disk is imported again. Nothing on the disk is erased.`, name: pool.name }),
    async run() {
      await change("post", "/v1/pools/{pool}/export", { path: { pool: pool.id } });
      return `Removed ${pool.name}. Its disk can be taken out.`;
    },
  });
}
