// The cluster's settings, and for an administrator its tokens.
import { editSettings } from "../actions/settings";
import { source } from "../api";
import { callerOf, useCluster, useMay } from "../cluster";
import { duration, plural, rate } from "../format";
import { useLive } from "../live";
import { Card, Loaded, PageHead } from "../parts/basics";
import { ActionButton } from "../parts/dialog";
import { Tokens } from "../parts/tokens";

export function Settings() {
  const settings = useLive(source("/v1/cluster/settings", {}), 30_000);
  const { session } = useCluster();
  const now = settings.data;
  const edit = now && (
    <ActionButton role="admin" opens={() => editSettings(now)}>
      Edit settings
    </ActionButton>
  );
  return (
    <>
      <PageHead title="Settings" about={`Logged in ${session.user ? "as" : "with"} ${callerOf(session) || "a link"}, in the role ${session.role}.`} />
      <Card title="Cluster" tools={edit}>
        <Loaded from={settings}>
          {({ automatic_replicas, default_replicas, rebalance, scrub_interval_s, scrub_bytes_per_s }) => (
            <dl>
              <dt>New volumes</dt>
              <dd>{automatic_replicas ? "a replica on each node, up to 3" : default_replicas ? plural(default_replicas, "replica") : "local, not replicated"}, unless a replica count is given</dd>
              <dt>Rebalancing</dt>
              <dd>{rebalance === false ? "only on request" : "automatic"}</dd>
              <dt>Trash</dt>
              <dd>{now?.has_trash ? `keeps deleted volumes for ${duration(now.trash_s ?? 0)}` : "off"}</dd>
              <dt>Scrubs</dt>
              <dd>{scrub_interval_s ? `every ${duration(scrub_interval_s)}, ${scrub_bytes_per_s ? "at most " : "with "}${rate(scrub_bytes_per_s)}` : "never by themselves"}</dd>
            </dl>
          )}
        </Loaded>
      </Card>
      {useMay("admin") && <Tokens />}
    </>
  );
}
