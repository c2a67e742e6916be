// The deleted volumes that can be brought back, the latest first. An empty trash is not shown.
import { useState } from "preact/hooks";
import { purgeEntry, undeleteVolume, undoRevert } from "../actions/trash";
import { type Schemas, source } from "../api";
import { clock, size } from "../format";
import { useLive } from "../live";
import { Card, Notice, Table, Time } from "./basics";
import { ActionButton } from "./dialog";

const STEP = 10;

function EntryRow({ entry }: { entry: Schemas["TrashEntry"] }) {
  return (
    <tr>
      <td class="lead">
        <strong>{entry.name}</strong> <span class="muted">{[entry.claim, entry.cause === "revert" && "before a revert"].filter(Boolean).join(", ")}</span>
      </td>
      <td data-label="Size">{size(entry.size_bytes)}</td>
      <td data-label="Deleted">
        <Time at={entry.deleted} otherwise="unknown" />
      </td>
      <td data-label="Expires">{clock(entry.expires)}</td>
      <td class="actions">
        <div class="buttons">
          {entry.cause === "revert" && (
            <ActionButton label={`Undo the revert of ${entry.name}`} opens={() => undoRevert(entry)}>
              Undo revert
            </ActionButton>
          )}
          <ActionButton label={`Undelete ${entry.name}`} opens={() => undeleteVolume(entry)}>
            Undelete
          </ActionButton>
          <ActionButton look="risky" label={`Purge ${entry.name}`} opens={() => purgeEntry(entry)}>
            Purge
          </ActionButton>
        </div>
      </td>
    </tr>
  );
}

export function Trash() {
  const [shown, setShown] = useState(STEP);
  const { entries = [], left_out = [] } = useLive(source("/v1/trash", {}), 30_000).data ?? {};
  if (!entries.length) return null;
  return (
    <Card title="Trash">
      {left_out.length > 0 && <Notice tone="unknown">The trash of {left_out.join(", ")} cannot be read.</Notice>}
      <Table label="Trash" head={["Volume", "Size", "Deleted", "Expires", "Actions"]}>
        {entries.slice(0, shown).map((entry) => (
          <EntryRow key={entry.id} entry={entry} />
        ))}
      </Table>
      {entries.length > shown && <button onClick={() => setShown(shown + STEP)}>Show older ({entries.length - shown})</button>}
    </Card>
  );
}
