// Where the cluster reports its problems.
import { KINDS, addChannel, editChannel, endSilence, removeChannel, silenceChannel, testChannel } from "../actions/channels";
import { type Schemas, source } from "../api";
import { byName } from "../cluster";
import { clock, duration } from "../format";
import { useLive } from "../live";
import { Badge, Card, Empty, Loaded, PageHead, Table } from "../parts/basics";
import { ActionButton, Menu } from "../parts/dialog";

const TONES = { ok: "good", warning: "warn", failing: "bad" } as const;

function Row({ channel }: { channel: Schemas["Channel"] }) {
  return (
    <tr>
      <td class="lead">
        <strong>{channel.name}</strong> {channel.owner && <span class="tag">{channel.owner}</span>}
        {channel.to && <small>{channel.to}</small>}
      </td>
      <td data-label="Kind">{KINDS.find(([kind]) => kind === channel.kind)?.[1] ?? channel.kind}</td>
      <td data-label="State">
        <Badge tone={TONES[channel.state]}>{channel.state}</Badge>
        {channel.error && <small>{channel.error}</small>}
      </td>
      <td data-label="Sends">
        {channel.silenced_until ? <Badge tone="warn">silenced</Badge> : channel.kind === "ping" ? "pings" : channel.urgent_only ? "urgent news" : "all news"}
        {channel.silenced_until && <small>until {clock(channel.silenced_until)}</small>}
      </td>
      <td data-label="Delay">{duration(channel.delay_s)}</td>
      <td data-label="Queued">{channel.queued_count}</td>
      <td class="actions">
        <div class="buttons">
          <ActionButton role="admin" label={`Edit ${channel.name}`} opens={() => editChannel(channel)}>
            Edit
          </ActionButton>
          <Menu role="admin" label={`More for ${channel.name}`}>
            <ActionButton opens={() => testChannel(channel)}>Test</ActionButton>
            {channel.kind !== "ping" && <ActionButton opens={() => silenceChannel(channel)}>Silence</ActionButton>}
            {channel.silenced_until && <ActionButton opens={() => endSilence(channel)}>End silence</ActionButton>}
            <ActionButton look="risky" opens={() => removeChannel(channel)}>
              Remove
            </ActionButton>
          </Menu>
        </div>
      </td>
    </tr>
  );
}

export function Notifications() {
  const list = useLive(source("/v1/channels", {}), 10_000);
  const add = (
    <ActionButton role="admin" opens={addChannel}>
      Add channel
    </ActionButton>
  );
  return (
    <>
      <PageHead title="Notifications" about="One message when a problem begins, one a day while it lasts, and one when it ends.">
        <a href="#/history">Messages sent</a>
      </PageHead>
      <Card title="Channels" tools={add}>
        <Loaded from={list}>
          {({ channels }) =>
            channels.length ? (
              <Table label="Channels" head={["Name", "Kind", "State", "Sends", "Delay", "Queued", "Actions"]}>
                {channels.toSorted(byName).map((channel) => (
                  <Row key={channel.name} channel={channel} />
                ))}
              </Table>
            ) : (
              <Empty icon="bell" title="There are no channels">
                Add one to hear of a dead disk or a failed backup.
              </Empty>
            )
          }
        </Loaded>
      </Card>
    </>
  );
}
