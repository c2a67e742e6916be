// The cluster's group snapshots, the latest first.
import { useState } from "preact/hooks";
import { deleteGroupSnapshot } from "../actions/groups";
import { type Schemas, source } from "../api";
import { useLive } from "../live";
import { Badge, Card, Empty, Loaded, Table, Time } from "./basics";
import { ActionButton } from "./dialog";

const STEP = 10;

function GroupRow({ group }: { group: Schemas["SnapshotGroup"] }) {
  return (
    <tr>
      <td class="lead">
        <strong>{group.name}</strong> {group.state !== "ready" && <Badge tone="busy">{group.state}</Badge>}
      </td>
      <td data-label="Volumes" class="long">
        {group.snapshots.map(({ volume, volume_id }, i) => (
          <>
            {i > 0 && ", "}
            {volume ? <a href={`#/volumes/${volume_id}`}>{volume}</a> : <span class="muted">a deleted volume</span>}
          </>
        ))}
      </td>
      <td data-label="Taken">
        <Time at={group.created} otherwise="unknown" />
      </td>
      <td class="actions">
        <div class="buttons">
          <ActionButton look="risky" label={`Delete group ${group.name}`} opens={() => deleteGroupSnapshot(group)}>
            Delete
          </ActionButton>
        </div>
      </td>
    </tr>
  );
}

export function GroupSnapshots() {
  const [shown, setShown] = useState(STEP);
  return (
    <Card title="Group snapshots">
      <Loaded from={useLive(source("/v1/snapshot-groups", {}), 30_000)}>
        {({ groups }) =>
          groups.length ? (
            <>
              <Table label="Group snapshots" head={["Group", "Volumes", "Taken", "Actions"]}>
                {groups
                  .toSorted((a, b) => (b.created ?? "").localeCompare(a.created ?? ""))
                  .slice(0, shown)
                  .map((group) => (
                    <GroupRow key={group.id} group={group} />
                  ))}
              </Table>
              {groups.length > shown && <button onClick={() => setShown(shown + STEP)}>Show older ({groups.length - shown})</button>}
            </>
          ) : (
            <Empty icon="snapshot" title="There are no group snapshots">
              To take snapshots of several volumes at one instant, select them on the Volumes page.
            </Empty>
          )
        }
      </Loaded>
    </Card>
  );
}
