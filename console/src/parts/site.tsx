// Which site has a volume in use, and how far a standby lags behind it.
import { demote, promote } from "../actions/sites";
import type { Volume } from "../api";
import { clock, duration } from "../format";
import { Badge, Notice } from "./basics";
import { ActionButton } from "./dialog";

export const hasSite = (volume: Volume) => !!(volume.restore?.standby ?? volume.take_over);

export function Site({ volume: { restore, take_over } }: { volume: Volume }) {
  const standby = restore?.standby;
  if (!standby && take_over?.is_this_cluster === false) {
    return (
      <>
        <Badge tone="bad">taken over</Badge>
        <small>{take_over.cluster} is active</small>
      </>
    );
  }
  if (!standby) return <>{take_over ? "active here" : "–"}</>;
  const isLate = !!standby.behind || restore.state === "stopped" || restore.state === "waiting";
  return (
    <>
      standby, {standby.lag_s === null ? "no backup yet" : `lag ${duration(standby.lag_s)}`} {isLate && <Badge tone="warn">{standby.behind ? "behind" : restore.state}</Badge>}
      {standby.active_cluster && <small>{standby.is_handed_over ? `handed over by ${standby.active_cluster}` : `${standby.active_cluster} is active`}</small>}
    </>
  );
}

export function TakenOver({ volume }: { volume: Volume }) {
  if (!volume.take_over || volume.take_over.is_this_cluster) return null;
  const { cluster, time } = volume.take_over;
  return (
    <Notice tone="bad">
      <strong>
        Cluster {cluster} took this volume over{time && ` (${clock(time)})`}.
      </strong>
      <p>It admits no new writer here. Connected clients go on, but what they write is not backed up, and {cluster} does not get it. Stop them, and demote the volume. If that promotion was a mistake, take the volume back.</p>
      <div class="buttons">
        <ActionButton opens={() => demote(volume)}>Demote</ActionButton>
        <ActionButton look="risky" opens={() => promote([volume])}>
          Take back
        </ActionButton>
      </div>
    </Notice>
  );
}
