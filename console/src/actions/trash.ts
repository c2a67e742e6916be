// The trash, and the protection of volumes from deletion.
import { type Schemas, type Volume, change } from "../api";
import { clock, oxbow, withWarnings } from "../format";
import { action } from "../parts/dialog";
import { ANY_NODE, refOf } from "./volumes";

const PROTECTED = "deletion/protected";

export const isProtected = (volume: Volume) => (volume.labels?.[PROTECTED] ?? "false") !== "false";

export const setProtection = (volume: Volume, isOn: boolean) =>
  action({
    title: isOn ? `Protect ${volume.name} from deletion` : `Allow ${volume.name} to be deleted`,
    verb: isOn ? "Protect" : "Allow deletion",
    about: "Nobody can delete a protected volume, not even Kubernetes. It can still be written and reverted.",
    commands: () => [oxbow("volume", isOn ? "protect" : "unprotect", refOf(volume))],
    async run() {
      const after = await change("patch", "/v1/volumes/{volume}/labels", { path: { volume: volume.id }, query: ANY_NODE, body: { labels: { [PROTECTED]: isOn ? "true" : null } } });
      return withWarnings(`${volume.name} is ${isOn ? "" : "no longer "}protected.`, after.warnings);
    },
  });

export const undeleteVolume = ({ id, name, cause }: Schemas["TrashEntry"]) =>
  action({
    title: `Undelete ${name}`,
    verb: "Undelete",
    about: cause === "revert" ? `What ${name} held before its revert becomes a volume of its own.` : "The volume comes back with its snapshots. If its name is in use, choose another.",
    fields: { name: { label: "Name", initial: cause === "revert" ? `${name.slice(0, 56)}-before` : name } },
    commands: (v) => [oxbow("volume", "undelete", id, v.name !== name && v.name)],
    async run(v) {
      const made = await change("post", "/v1/trash/{entry}/undelete", { path: { entry: id }, body: v.name === name ? {} : { name: v.name } });
      return withWarnings(`Undeleted ${made.name}.`, made.warnings);
    },
  });

export const undoRevert = ({ id, name, volume_id, deleted }: Schemas["TrashEntry"]) =>
  action({
    title: `Undo the revert of ${name}`,
    verb: "Undo revert",
    about: "No host may be using the volume. It keeps its name, snapshots and settings. The command undoes the latest revert.",
    loss: () => ({ what: `${name} gets the content from before its revert${deleted ? ` of ${clock(deleted)}` : ""}. Its present content goes to the trash.`, name }),
    commands: () => [oxbow("volume", "revert", volume_id, "--undo")],
    async run() {
      const after = await change("post", "/v1/volumes/{volume}/undo-revert", { path: { volume: volume_id }, query: ANY_NODE, body: { entry_id: id } });
      return withWarnings(`${after.restore ? "Undoing" : "Undid"} the revert of ${after.name}.`, after.warnings);
    },
  });

export const purgeEntry = ({ id, name }: Schemas["TrashEntry"]) =>
  action({
    title: `Purge ${name} from the trash`,
    verb: "Purge",
    loss: () => ({ what: "Its data will be lost. Its space already counts as free.", name }),
    commands: () => [oxbow("trash", "purge", id)],
    async run() {
      await change("delete", "/v1/trash/{entry}", { path: { entry: id } });
      return `Purged ${name}.`;
    },
  });
