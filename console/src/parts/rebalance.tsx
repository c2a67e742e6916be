// How evenly the pools are used, and the moves that would improve that.
import { startRebalance, stopRebalance } from "../actions/rebalance";
import { source } from "../api";
import { plural, sentence, size } from "../format";
import { useLive } from "../live";
import { Badge, Card, Loaded, Table } from "./basics";
import { ActionButton } from "./dialog";

const SHOWN = 10;

export function Rebalance() {
  // Each request plans all moves anew.
  const live = useLive(source("/v1/cluster/rebalance", {}), 10_000, { ignoreNews: true });
  const plan = live.data;
  const tools = plan?.is_requested ? (
    <>
      <Badge tone="busy">rebalancing</Badge>
      <ActionButton role="admin" opens={() => stopRebalance(plan)}>
        Stop rebalancing
      </ActionButton>
    </>
  ) : (
    !!plan?.moves.length && (
      <ActionButton role="admin" opens={() => startRebalance(plan)}>
        Rebalance now
      </ActionButton>
    )
  );
  return (
    <Card title="Balance" tools={tools}>
      <Loaded from={live}>
        {({ moves, has_more, spread_percent, planned_spread_percent, moved_bytes, is_automatic, threshold_percent, waits_for }) => (
          <>
            <div>
              <p>
                The fullest and the emptiest pool differ by {plural(spread_percent, "percentage point")}.{" "}
                {moves.length ? `Moving ${plural(moves.length, "replica")} with ${size(moved_bytes)} would leave ${planned_spread_percent}.` : "No further move is planned."}
              </p>
              <small>
                {is_automatic ? `Oxbow rebalances by itself above ${threshold_percent} points.` : "Automatic rebalancing is off."} {waits_for && sentence(`No move can begin now: ${waits_for}`)}
              </small>
            </div>
            {moves.length > 0 && (
              <Table label="Planned moves" head={["Volume", "From", "To", "Data"]}>
                {moves.slice(0, SHOWN).map((move) => (
                  <tr>
                    <td class="lead">
                      <a class="name" href={`#/volumes/${move.volume_id}`}>
                        {move.volume}
                      </a>
                    </td>
                    <td data-label="From">{move.from}</td>
                    <td data-label="To">{move.to}</td>
                    <td data-label="Data">{size(move.bytes)}</td>
                  </tr>
                ))}
              </Table>
            )}
            {moves.length > SHOWN && (
              <p class="muted">
                and {has_more && "over "}
                {(moves.length - SHOWN).toLocaleString("en")} more
              </p>
            )}
          </>
        )}
      </Loaded>
    </Card>
  );
}
