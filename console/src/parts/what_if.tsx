// What losing or draining a node would do, as the manager's planner predicts it.
import { type Node, type Schemas, source } from "../api";
import { clock, oxbow, plural, sentence, size } from "../format";
import { useLive } from "../live";
import { Badge, Command, Loaded, type Tone, VolumeLink } from "./basics";

type Scenario = Schemas["Scenario"];

const OUTCOMES: Record<Schemas["Prediction"]["outcome"], [Tone, string]> = {
  unavailable: ["bad", "unavailable"],
  degraded: ["warn", "degraded, not rebuilt"],
  stays: ["warn", "cannot leave"],
  rebuilt: ["busy", "degraded until rebuilt"],
  moved: ["good", "moved safely"],
};
const SHOWN = 10;

export function Consequences({ scenario }: { scenario: Scenario }) {
  const outcomes = (Object.keys(OUTCOMES) as (keyof typeof OUTCOMES)[]).filter((outcome) => scenario.counts[outcome]);
  if (!outcomes.length) return <Badge tone="good">No volume is affected</Badge>;
  const amounts = [scenario.moved_bytes && `About ${size(scenario.moved_bytes)}`, scenario.unmeasured_count && `${plural(scenario.unmeasured_count, "volume")} of unknown usage`];
  return (
    <div class="badges">
      {outcomes.map((outcome) => (
        <Badge tone={OUTCOMES[outcome][0]}>
          {plural(scenario.counts[outcome], "volume")} {OUTCOMES[outcome][1]}
        </Badge>
      ))}
      {amounts.some(Boolean) && <span>{amounts.filter(Boolean).join(" and ")} would be copied.</span>}
    </div>
  );
}

function Prediction({ title, scenario }: { title: string; scenario: Scenario }) {
  const unlisted = Object.values(scenario.counts).reduce((sum, amount) => sum + amount, 0) - scenario.volumes.length;
  return (
    <section aria-label={title}>
      <h3>{title}</h3>
      <Consequences scenario={scenario} />
      <ul class="rows">
        {scenario.volumes.map((volume) => (
          <li key={volume.id}>
            <div class="title">
              <VolumeLink volume={volume} />
              <Badge tone={OUTCOMES[volume.outcome][0]}>{OUTCOMES[volume.outcome][1]}</Badge>
              {volume.loses_data && <Badge tone="bad">{volume.last_backup ? `lost back to ${clock(volume.last_backup)}` : "data lost"}</Badge>}
            </div>
            <small>
              {volume.new_primary && `${volume.new_primary} becomes the primary. `}
              {volume.new_replicas.length > 0 && `New replica in ${volume.new_replicas.join(", ")}${volume.is_unmeasured ? ", of unknown usage" : volume.moved_bytes ? `, about ${size(volume.moved_bytes)}` : ""}. `}
              {sentence(volume.reason)}
            </small>
          </li>
        ))}
        {unlisted > 0 && <li class="muted">and {unlisted.toLocaleString("en")} more</li>}
      </ul>
    </section>
  );
}

export function WhatIf({ node }: { node: Node }) {
  const answer = useLive(source("/v1/nodes/{node}/what-if", { path: { node: node.id }, query: { limit: SHOWN } }), 30_000);
  return (
    <div class="what-if">
      <Loaded from={answer}>
        {({ lost, drained }) => (
          <div class="columns">
            <Prediction title={`If ${node.name} is lost`} scenario={lost} />
            <Prediction title={`If ${node.name} is drained`} scenario={drained} />
          </div>
        )}
      </Loaded>
      <Command text={oxbow("node", "drain", node.name, "--dry-run")} />
    </div>
  );
}
