// Group snapshots: of several volumes at one instant.
import { type Schemas, type Volume, change } from "../api";
import { oxbow, stamp } from "../format";
import { action } from "../parts/dialog";
import { nameOf, refOf } from "./volumes";

/** Random. `crypto.randomUUID` needs HTTPS. */
function newId(): string {
  return "xxxxxxxx-xxxx-4xxx-8xxx-xxxxxxxxxxxx".replace(/x/g, () => ((crypto.getRandomValues(new Uint8Array(1))[0] ?? 0) % 16).toString(16));
}

export function takeGroupSnapshot(volumes: Volume[]) {
  // After an answer that leaves the outcome in doubt, the same id finds the group instead of its name being taken.
  const ids = new Map<string, string>();
  return action({
    title: `Take a group snapshot of ${nameOf(volumes)}`,
    verb: "Take group snapshot",
    about: `${volumes.map(({ name }) => name).join(", ")} each get a snapshot of the same instant. Writes pause for 3 s at most.`,
    fields: { name: { label: "Name", initial: `group-${stamp()}` } },
    commands: (v) => [oxbow("snapshot", "create-group", v.name || "NAME", volumes.map(refOf))],
    async run(v) {
      if (!ids.has(v.name)) ids.set(v.name, newId());
      await change("post", "/v1/snapshot-groups", { body: { name: v.name, id: ids.get(v.name), volumes: volumes.map(({ id }) => id) } });
      return `Took group snapshot ${v.name}. The Protection page lists it.`;
    },
  });
}

export function deleteGroupSnapshot({ id, name, snapshots }: Schemas["SnapshotGroup"]) {
  const members = snapshots.flatMap(({ volume }) => (volume ? `${volume}@${name}` : []));
  return action({
    title: `Delete group snapshot ${name}`,
    verb: "Delete",
    loss: () => ({ what: members.length ? `You will no longer be able to revert to or clone ${members.join(", ")}. The volumes do not change.` : "Its volumes are gone, and their snapshots with them.", name }),
    commands: () => [oxbow("snapshot", "delete-group", name)],
    async run() {
      await change("delete", "/v1/snapshot-groups/{group}", { path: { group: id } });
      return `Deleted group snapshot ${name}.`;
    },
  });
}
