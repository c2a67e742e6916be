// The daemon's conditions. The console adds no judgement of its own.
import type { Schemas } from "../api";
import { byName } from "../cluster";
import { clock, sentence } from "../format";
import { Command, type Tone } from "./basics";
import { Icon } from "./icon";

type Condition = Schemas["ClusterCondition"];

const TONES: Record<string, Tone> = { advice: "info", planned: "info", error: "bad", critical: "bad" };

export const severityTone = (severity: string) => TONES[severity] ?? "warn";

/** By cause, or by its first part. */
const PAGES: Record<string, string> = { node: "nodes", pool: "nodes", schedule: "protection", target: "protection", backups: "protection", channel: "notifications", "unprotected/channel": "notifications", "unprotected/backup": "protection" };

function linkOf({ cause, volume_id, node }: Condition): string | undefined {
  const page = PAGES[cause] ?? PAGES[cause.split("/")[0] ?? ""] ?? (volume_id ? `volumes/${volume_id}` : node && "nodes");
  return page ? `#/${page}` : undefined;
}

function Volumes({ condition: { volumes, volume_counts } }: { condition: Condition }) {
  return (["faulted", "unavailable", "unknown", "degraded", "rebuilding"] as const)
    .filter((state) => volume_counts[state])
    .map((state) => {
      const named = volumes.filter((volume) => volume.health === state).toSorted(byName);
      const more = (volume_counts[state] ?? 0) - named.length;
      return (
        <p>
          {sentence(state).slice(0, -1)}:{" "}
          {named.map((volume, i) => (
            <>
              {i > 0 && ", "}
              <a href={`#/volumes/${volume.id}`}>{volume.name}</a>
            </>
          ))}
          {more > 0 && `${named.length ? " and " : ""}${more.toLocaleString("en")} more`}
        </p>
      );
    });
}

function Row({ condition }: { condition: Condition }) {
  const { name, severity, since, message, impact, advice, command, details, detail_count } = condition;
  const [tone, href, title] = [severityTone(severity), linkOf(condition), sentence(message).replace(/\.$/, "")];
  return (
    <li class={`problem ${tone}`}>
      <Icon name={tone} />
      <div>
        <h3>{href ? <a href={href}>{title}</a> : title}</h3>
        {severity !== "advice" && <small>{[severity, since && `since ${clock(since)}`, name].filter(Boolean).join(" · ")}</small>}
        <Volumes condition={condition} />
        <p>{sentence(impact)}</p>
        <p>
          {advice && severity !== "advice" && <strong>What to do: </strong>}
          {command ? sentence(advice).replace(/\.$/, ":") : sentence(advice)}
        </p>
        {command && <Command text={command} />}
        {details.length > 0 && (
          <ul class="findings" aria-label="With the same cause">
            {details.map((detail) => (
              <li>
                {detail.volume_id ? <a href={`#/volumes/${detail.volume_id}`}>{sentence(detail.message)}</a> : sentence(detail.message)} {detail.name !== name && sentence(detail.hint)}
              </li>
            ))}
            {detail_count > details.length && <li>And {(detail_count - details.length).toLocaleString("en")} more.</li>}
          </ul>
        )}
      </div>
    </li>
  );
}

export const Conditions = ({ conditions }: { conditions: Condition[] }) => (
  <ul class="rows">
    {conditions.map((condition) => (
      <Row key={condition.cause} condition={condition} />
    ))}
  </ul>
);
