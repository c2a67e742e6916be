// "Is my data safe?": the answer, what needs a person, and then capacity and performance.
import { type Health, type Schemas, source } from "../api";
import { spaceOf, useCluster } from "../cluster";
import { plural, sentence, size } from "../format";
import { useLive } from "../live";
import type { Place } from "../location";
import { Badge, Card, HEALTH_TONES, SpaceMeter, type Tone } from "../parts/basics";
import { CapacityGraph, forecastText, usePast } from "../parts/capacity";
import { Conditions, severityTone } from "../parts/conditions";
import { Graphs } from "../parts/graphs";
import { Icon } from "../parts/icon";
import { Jobs } from "../parts/jobs";

type ClusterHealth = Schemas["ClusterHealth"];

const NAMES_SHOWN = 5;
const CAPACITY_WINDOW_S = 183 * 86400;
const are = (amount: number) => `${plural(amount, "volume")} ${amount === 1 ? "is" : "are"}`;

function verdictOf(health: ClusterHealth, total: number, failingTargets?: Schemas["VolumeList"]["failing_targets"]): [Tone, string, string] {
  const { conditions = [], stopped, volume_counts: counts } = health;
  const [worst] = conditions;
  if (stopped?.count) {
    const names = stopped.names.toSorted().slice(0, NAMES_SHOWN);
    const which = `${names.join(", ")}${stopped.count > names.length ? ` and ${(stopped.count - names.length).toLocaleString("en")} more` : ""}`;
    const verb = stopped.unknown_count ? "may have" : stopped.count === 1 ? "has" : "have";
    return ["bad", `${stopped.count.toLocaleString("en")} of ${plural(total, "volume")} ${verb} stopped`, `No writes are served for ${which}.`];
  }
  if (health.needs_person ?? health.needs_attention) return [severityTone(worst?.severity ?? ""), "Something needs your attention", `${total ? "No volume has stopped. " : ""}${worst ? "The list below says what to do." : "See oxbow status."}`];
  if (health.needs_attention) return ["info", "Planned work is under way", sentence(worst?.message ?? "")];
  if (total > counts.healthy) return ["busy", "Your data is available, and being rebuilt", `${are(total - counts.healthy)} short of a replica. Reads and writes are being served.`];
  if (!health.pools.length) return ["info", "Welcome to Oxbow", "Add a pool on the Nodes page, and then create a volume."];
  if (!total) return ["info", "There are no volumes yet", "Create one on the Volumes page."];
  const [failing] = failingTargets ?? [];
  if (failing) return ["warn", "Every volume is healthy, but not all are backed up", `Backup target ${failing.name} is failing: ${failing.message}. Its backups do not count.`];
  const noBackup = conditions.find(({ name }) => name === "NoBackup");
  if (noBackup) return ["info", "Every volume is healthy, but not all are backed up", sentence(noBackup.message)];
  if (!failingTargets) return ["good", "Every volume is healthy", `${are(total)} being served.`];
  return ["good", "Your data is safe", `${are(total)} healthy and backed up.`];
}

function Capacity({ health: { pools, capacity } }: { health: ClusterHealth }) {
  const rawFree = pools.reduce((sum, pool) => sum + (pool.space ? spaceOf(pool).free : 0), 0);
  const [total, free] = [capacity?.usable_bytes ?? 0, capacity?.storable_bytes ?? 0];
  const replicas = plural(capacity?.default_replicas || 1, "replica");
  return (
    <Card title="Capacity">
      <p class="figure">
        {capacity ? size(total ? free : rawFree) : "–"} {capacity && <span class="muted">{total ? `free of ${size(total)}` : "free, raw"}</span>}
      </p>
      {total > 0 && <SpaceMeter label="Usable space that is taken" used={total - free} total={total} />}
      <small>
        {capacity && (total || !pools.length ? `Usable with ${replicas}. ` : `Too few pools are available for a new volume with ${replicas}. `)}
        {total > 0 && `Raw: ${size(rawFree)} free in ${plural(pools.filter((pool) => pool.space).length, "pool")}.`}
      </small>
    </Card>
  );
}

export function Overview({ place }: { place: Place }) {
  const { health } = useCluster();
  // An idle daemon does not try its targets, so no condition tells of one that has just failed. This request makes it try them.
  const failingTargets = useLive(source("/v1/volumes", { query: { sort: "protection", limit: 1 } }), 30_000).data?.failing_targets;
  const past = usePast(60_000).data;
  const jobs = useLive(source("/v1/jobs", { query: { all: true } }), 5000).data?.jobs ?? [];
  if (!health) return <p class="loading">Checking every volume…</p>;

  const counts = Object.entries(health.volume_counts).filter(([, amount]) => amount) as [Health, number][];
  const total = counts.reduce((sum, [, amount]) => sum + amount, 0);
  const [tone, verdict, reason] = verdictOf(health, total, failingTargets);
  const problems = health.conditions?.filter(({ severity }) => severity !== "advice") ?? [];
  const advice = health.conditions?.filter(({ severity }) => severity === "advice") ?? [];
  const down = health.nodes.filter((node) => node.health === "unavailable").length;
  const unknown = health.nodes.filter((node) => node.health === "unknown").length;
  const inMaintenance = health.nodes.filter((node) => node.duty === "maintenance").length;
  return (
    <>
      <div class={`verdict ${tone}`} aria-live="polite">
        <Icon name={tone} />
        <div>
          <h1>{verdict}</h1>
          <p>{reason}</p>
        </div>
      </div>
      {problems.length > 0 && (
        <Card title={health.needs_person ? "Needs attention" : "Planned"} tools={<a href="#/history">Past problems</a>}>
          <Conditions conditions={problems} />
        </Card>
      )}
      <div class="tiles">
        <Card title="Volumes">
          <a class="figure" href="#/volumes">
            {total.toLocaleString("en")}
          </a>
          <div class="badges">
            {counts.map(([name, amount]) => (
              <a href={`#/volumes?health=${name}`}>
                <Badge tone={HEALTH_TONES[name]}>
                  {amount.toLocaleString("en")} {name}
                </Badge>
              </a>
            ))}
          </div>
        </Card>
        <Card title="Nodes">
          <a class="figure" href="#/nodes">
            {health.nodes.length}
          </a>
          <div class="badges">
            <Badge tone="good">{health.nodes.length - down - unknown} reachable</Badge>
            {down > 0 && <Badge tone="bad">{down} unreachable</Badge>}
            {unknown > 0 && <Badge tone="unknown">{unknown} unknown</Badge>}
            {inMaintenance > 0 && <Badge tone="info">{inMaintenance} in maintenance</Badge>}
          </div>
        </Card>
        <Capacity health={health} />
      </div>
      {jobs.length > 0 && (
        <Card title="In progress" tools={<a href="#/jobs">All jobs</a>}>
          <Jobs jobs={jobs} />
        </Card>
      )}
      <Graphs query={place.query} />
      {past && health.pools.length > 0 && (
        <Card title="Growth" tools={<a href="#/history">History</a>}>
          <p>{forecastText(past.forecast)}</p>
          <CapacityGraph past={past} windowS={CAPACITY_WINDOW_S} />
        </Card>
      )}
      {advice.length > 0 && (
        <Card title="Advice">
          <Conditions conditions={advice} />
        </Card>
      )}
    </>
  );
}
