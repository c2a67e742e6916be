// The audit trail: who changed, attached or read what. The daemon searches.
import { type Schemas, source } from "../api";
import { callText } from "../call_text";
import { clock } from "../format";
import { useLive } from "../live";
import { type Place, setQuery } from "../location";
import { Badge, Empty, Loaded, Notice, PageHead, Search, Table, type Tone } from "../parts/basics";
import { Icon } from "../parts/icon";

type Entry = Schemas["AuditEntry"];

const STEP = 50;
const TONES: Record<Entry["kind"], Tone> = { change: "good", read: "info", login: "info", failed: "warn" };

function EntryRow({ entry }: { entry: Entry }) {
  const volumes = entry.volumes.map(({ id, name }) => name || id);
  const words = callText(entry.what);
  return (
    <tr>
      <td class="nowrap">{entry.time && <time dateTime={entry.time}>{clock(entry.time)}</time>}</td>
      <td>
        <Badge tone={TONES[entry.kind]}>{entry.kind}</Badge>
      </td>
      <td class="long">
        {entry.who}
        <small>
          {entry.role} · on {entry.node}
        </small>
      </td>
      <td class="long">
        {words ?? entry.what}
        <small>{[words && entry.what, volumes.join(", "), `status ${entry.status}`].filter(Boolean).join(" · ")}</small>
      </td>
    </tr>
  );
}

function turnTo(page: string): void {
  setQuery({ page });
  scrollTo(0, 0);
}

export function Audit({ place: { query } }: { place: Place }) {
  // A page is named by the id below which it starts.
  const [about, who, before] = [query.get("search")?.trim(), query.get("who")?.trim(), Number(query.get("page")) || undefined];
  const trail = useLive(source("/v1/audit", { query: { about, who, before, limit: STEP } }), 10_000, { keepPrevious: true, ignoreNews: true });
  return (
    <>
      <a class="back" href="#/events">
        <Icon name="down" />
        Events
      </a>
      <PageHead title="Audit trail" about="Who changed, attached or read what through the API, the latest first." />
      <div class="card events audit" aria-busy={trail.isPrevious}>
        <div class="toolbar">
          <Search label="Volume" hint="A volume's whole name, also a deleted one's" query={query} />
          <Search label="Caller" name="who" hint="Part of a user, token or address" query={query} />
        </div>
        <Loaded from={trail}>
          {({ entries, before: older, left_out }) => (
            <>
              {left_out.length > 0 && <Notice tone="unknown">No answer from {left_out.toSorted().join(", ")}. Other nodes have copies, but the latest entries may be missing.</Notice>}
              {entries.length ? (
                <Table label="Audit trail" head={["Time", "Kind", "Who", "What"]}>
                  {entries.map((entry) => (
                    <EntryRow key={`${entry.node_id} ${entry.id}`} entry={entry} />
                  ))}
                </Table>
              ) : (
                <Empty icon="events" title="No entry matches" />
              )}
              {!!(before || older) && (
                <nav class="pager" aria-label="Pages">
                  <button disabled={!before} onClick={() => turnTo("")}>
                    Latest
                  </button>
                  <button disabled={!older} onClick={() => turnTo(String(older))}>
                    Older
                  </button>
                </nav>
              )}
            </>
          )}
        </Loaded>
      </div>
    </>
  );
}
