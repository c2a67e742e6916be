// What can be done to pools.
import { type Node, type Pool, change } from "../api";
import { spaceOf } from "../cluster";
import { option, oxbow, parseSize, size, sizeOption } from "../format";
import { type Action, type Field, action } from "../parts/dialog";

type Disk = Record<"path" | "name" | "size", string>;

const diskFields = (isOptional: boolean, shownIf?: Field["shownIf"]): Record<keyof Disk, Field> => ({
  path: { label: "New disk or file", isOptional, help: "Like /dev/disk/by-id/…. One that contains data is refused." },
  name: { label: "Name of the new pool", shownIf },
  size: { label: "Size", kind: "size", isOptional: true, help: "Only for a new file.", shownIf },
});
const poolCommand = (v: Disk, node?: string) => oxbow("pool", "create", v.path || "PATH", option("name", v.name || "NAME"), sizeOption("size", v.size), option("node", node));
const poolCreate = (v: Disk, node: string) => change("post", "/v1/pools", { body: { path: v.path, name: v.name, size_bytes: parseSize(v.size), node } });

export const addPool = (node: Node) =>
  action({
    title: `Add a pool to ${node.name}`,
    verb: "Add pool",
    fields: diskFields(false),
    commands: (v) => [poolCommand(v, node.name)],
    async run(v) {
      await poolCreate(v, node.id);
      return `Added pool ${node.name}/${v.name}.`;
    },
  });

export const growPool = (pool: Pool) =>
  action({
    title: `Grow ${pool.node}/${pool.name}`,
    verb: "Grow",
    about: `It has ${size(spaceOf(pool).total)} now, and cannot shrink. If it is on a disk, enlarge that first.`,
    fields: { size: { label: "New size", kind: "size", isOptional: true, help: "Only for a file. Empty: all of the disk or file." } },
    commands: (v) => [oxbow("pool", "grow", `${pool.node}/${pool.name}`, sizeOption("size", v.size))],
    async run(v) {
      const { total } = spaceOf(await change("post", "/v1/pools/{pool}/grow", { path: { pool: pool.id }, body: { size_bytes: parseSize(v.size) } }));
      return `${pool.node}/${pool.name} ${total > spaceOf(pool).total ? "now" : "found no new space, and still"} has ${size(total)}.`;
    },
  });

const tagsIn = (text: string) => text.split(/[\s,]+/).filter(Boolean);

export const tagPool = (pool: Pool) =>
  action({
    title: `Tag ${pool.node}/${pool.name}`,
    verb: "Set tags",
    about: "A volume that asks for tags gets replicas only in pools that have all of them.",
    fields: { tags: { label: "Tags", isOptional: true, initial: tagsIn(pool.record?.tags ?? "").join(", "), help: "Like ssd, fast" } },
    isEdit: true,
    warning(v) {
      const removed = tagsIn(pool.record?.tags ?? "").filter((tag) => !tagsIn(v.tags).includes(tag));
      return removed.length ? `The replicas of volumes that ask for ${removed.join(" or ")} will move to other pools.` : undefined;
    },
    commands: (v) => [oxbow("pool", "tag", `${pool.node}/${pool.name}`, tagsIn(v.tags).join() || false)],
    async run(v) {
      await change("patch", "/v1/pool-records/{pool}", { path: { pool: pool.id }, body: { tags: tagsIn(v.tags).join() } });
      return `Tags of ${pool.node}/${pool.name} set.`;
    },
  });

const evacuate = (pool: Pool, is_evacuating: boolean) => change("patch", "/v1/pool-records/{pool}", { path: { pool: pool.id }, body: { is_evacuating } });

export function replaceDisk(pool: Pool): Action {
  // Never left out: the node that happens to answer would open its own disk of that path.
  const node = pool.node_id ?? pool.record?.node_id ?? "unknown";
  let madePath = "";
  return action<keyof Disk>({
    title: `Replace the disk of ${pool.node}/${pool.name}`,
    verb: "Move replicas",
    about: (
      <>
        <p>Its replicas are rebuilt in other pools, whether the disk is dead or alive. Once it holds none, choose Remove and take the disk out.</p>
        {pool.record?.has_volumes && <p>Its local volumes do not move. Give them replicas first.</p>}
      </>
    ),
    fields: diskFields(true, (v) => !!v.path),
    commands: (v) => [...(v.path ? [poolCommand(v, pool.node)] : []), oxbow("pool", "evacuate", `${pool.node}/${pool.name}`)],
    async run(v) {
      if (v.path && v.path !== madePath) await poolCreate(v, node);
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

export const removePool = (pool: Pool) =>
  action({
    title: `Remove ${pool.node}/${pool.name}`,
    verb: "Remove",
    loss: () => ({ what: `${pool.node} will close the pool. Local volumes in it are unavailable until the disk is imported again. Nothing on the disk is erased.`, name: pool.name }),
    commands: () => [oxbow("pool", "export", `${pool.node}/${pool.name}`)],
    async run() {
      await change("post", "/v1/pools/{pool}/export", { path: { pool: pool.id } });
      return `Removed ${pool.name}. Its disk can be taken out.`;
    },
  });
