// Nodes with their pools, and what would happen without one.
import { drainNode, forgetNode, maintainNode, uncordonNode } from "../actions/nodes";
import { addPool, growPool, keepDisk, removePool, replaceDisk, tagPool } from "../actions/pools";
import { downloadSupport } from "../actions/support";
import { type Node, type Pool, type Schemas, source } from "../api";
import { spaceOf, useCluster } from "../cluster";
import { duration, plural, sentence, size } from "../format";
import { useLive } from "../live";
import { type Place, setQuery } from "../location";
import { Badge, Empty, HealthBadge, PageHead, SpaceMeter, Table } from "../parts/basics";
import { ActionButton, Menu } from "../parts/dialog";
import { Rebalance } from "../parts/rebalance";
import { WhatIf } from "../parts/what_if";

type Growth = Schemas["History"]["pools"][number];

const DUTIES = { cordoned: "cordoned", draining: "draining", maintenance: "in maintenance" };
/** Long enough that one rebuild or restore does not pass for a trend. */
const MEASURE_S = 12 * 3600;
const YEAR_S = 365 * 86400;

function fullIn(pool: Pool, growth?: Growth) {
  if (!growth || !pool.space) return <span class="muted">unknown</span>;
  if (growth.window_s < MEASURE_S) return <span class="muted">still measuring</span>;
  const seconds = (spaceOf(pool).free * growth.window_s) / growth.grown_bytes;
  return (
    <>
      {!growth.grown_bytes ? "not growing" : seconds > YEAR_S ? "over a year" : duration(seconds)}
      <small>by the last {duration(growth.window_s)}</small>
    </>
  );
}

function Disk({ disk }: Pick<Pool, "disk">) {
  const state = [typeof disk?.wear_percent === "number" && `${disk.wear_percent}% worn`, typeof disk?.temperature_celsius === "number" && `${disk.temperature_celsius}\u00a0°C`].filter(Boolean);
  return (
    <>
      {disk?.model ?? <span class="muted">unknown model</span>}
      {disk?.serial && <small>serial {disk.serial}</small>}
      {state.length > 0 && <small>{state.join(" · ")}</small>}
    </>
  );
}

function machineText({ machine }: Node): string {
  if (!machine) return "";
  const { cpu_count, cpu_percent, memory_bytes, memory_available_bytes, network_received_bytes_per_s: received, network_sent_bytes_per_s: sent } = machine;
  const facts = [
    cpu_count && `${plural(cpu_count, "CPU")}${cpu_percent === null ? "" : `, ${cpu_percent}% busy`}`,
    memory_bytes && memory_available_bytes !== null && `memory ${size(memory_bytes - memory_available_bytes)} used of ${size(memory_bytes)}`,
    received !== null && sent !== null && `network ${size(received)}/s in, ${size(sent)}/s out`,
  ];
  return facts.filter(Boolean).join(" · ");
}

function PoolRow({ pool, growth }: { pool: Pool; growth?: Growth }) {
  const space = spaceOf(pool);
  const name = `${pool.node}/${pool.name}`;
  return (
    <tr>
      <td class="lead">
        <strong>{pool.name}</strong> {pool.record?.tags.split(",").map((tag) => tag && <span class="tag">{tag}</span>)}
        <small>{pool.path}</small>
      </td>
      <td data-label="Health">
        <HealthBadge health={pool.health} /> {pool.record?.is_evacuating && <Badge tone="busy">{pool.record.copy_count ? "evacuating" : "evacuated"}</Badge>}
        {pool.health !== "healthy" && <small>{pool.health_message}</small>}
      </td>
      <td class="space" data-label="Space">
        {size(space.used)} of {size(space.total)}
        <SpaceMeter label={`Space used in ${name}`} {...space} />
        {pool.space && <small>{size(pool.space.data_bytes)} of that is data</small>}
        {pool.provisioned_bytes !== undefined && <small>{size(pool.provisioned_bytes)} provisioned</small>}
      </td>
      <td data-label="Full in">{fullIn(pool, growth)}</td>
      <td data-label="Replicas">{pool.record?.copy_count ?? "–"}</td>
      <td class="disk" data-label="Disk">
        <Disk disk={pool.disk} />
      </td>
      <td class="actions">
        <div class="buttons">
          {pool.record?.is_evacuating ? (
            <>
              <ActionButton role="admin" label={`Keep ${name}`} opens={() => keepDisk(pool)}>
                Keep
              </ActionButton>
              {!pool.record.copy_count && (
                <ActionButton role="admin" look="risky" label={`Remove ${name}`} opens={() => removePool(pool)}>
                  Remove
                </ActionButton>
              )}
            </>
          ) : (
            <Menu role="admin" label={`More for ${name}`}>
              {pool.space && <ActionButton opens={() => growPool(pool)}>Grow pool</ActionButton>}
              {pool.record && <ActionButton opens={() => tagPool(pool)}>Set tags</ActionButton>}
              <ActionButton opens={() => replaceDisk(pool)}>Replace disk</ActionButton>
            </Menu>
          )}
        </div>
      </td>
    </tr>
  );
}

function NodeCard({ node, pools, growths, isAsked }: { node: Node; pools: Pool[]; growths?: Growth[]; isAsked: boolean }) {
  const facts = [`primary of ${plural(node.volume_count, "volume")}`, node.address.replace(/^tcp:/, ""), node.zone && `zone ${node.zone}`, node.leads && "runs the manager"];
  return (
    <section class="card node" aria-label={`Node ${node.name}`}>
      <div class="card-head">
        <div>
          <div class="title">
            <h2>{node.name}</h2>
            <HealthBadge health={node.health} />
            {node.duty !== "serves" && <Badge tone="info">{DUTIES[node.duty]}</Badge>}
          </div>
          <small>{facts.filter(Boolean).join(" · ")}</small>
          <small>{machineText(node)}</small>
          {node.health !== "healthy" && <p>{sentence(node.health_message ?? "")}</p>}
        </div>
        <div class="buttons">
          <button aria-expanded={isAsked} onClick={() => setQuery({ "what-if": isAsked ? "" : node.name })}>
            What if it is lost?
          </button>
          {node.duty !== "serves" && (
            <ActionButton role="admin" look="primary" opens={() => uncordonNode(node)}>
              Return to service
            </ActionButton>
          )}
          <Menu role="admin" label={`More for ${node.name}`}>
            {node.duty !== "maintenance" && <ActionButton opens={() => maintainNode(node)}>Start maintenance</ActionButton>}
            {node.duty !== "draining" && <ActionButton opens={() => drainNode(node)}>Drain</ActionButton>}
            <ActionButton opens={() => addPool(node)}>Add a pool</ActionButton>
            {!node.is_alive && (
              <ActionButton look="risky" opens={() => forgetNode(node)}>
                Remove node
              </ActionButton>
            )}
          </Menu>
        </div>
      </div>
      {isAsked && <WhatIf node={node} />}
      {pools.length ? (
        <Table label={`Pools of ${node.name}`} head={["Pool", "Health", "Space", "Full in", "Replicas", "Disk", "Actions"]}>
          {pools.map((pool) => (
            <PoolRow key={pool.id} pool={pool} growth={growths?.find(({ id }) => id === pool.id)} />
          ))}
        </Table>
      ) : (
        <Empty icon="volume" title="This node has no pool">
          It can hold replicas once an administrator adds a disk.
          <ActionButton role="admin" look="primary" opens={() => addPool(node)}>
            Add a pool
          </ActionButton>
        </Empty>
      )}
    </section>
  );
}

export function Nodes({ place }: { place: Place }) {
  const { health } = useCluster();
  // A start in the future asks for no I/O history.
  const growths = useLive(source("/v1/history", { query: { since_s: Number.MAX_SAFE_INTEGER } }), 30_000).data?.pools;
  return (
    <>
      <PageHead title="Nodes, pools and disks" about={health && `${plural(health.nodes.length, "node")}, ${plural(health.pools.length, "pool")}`}>
        <ActionButton opens={downloadSupport}>Support bundle</ActionButton>
      </PageHead>
      {!health && <p class="loading">Loading…</p>}
      {health?.nodes.map((node) => <NodeCard key={node.id} node={node} pools={health.pools.filter((pool) => pool.node_id === node.id)} growths={growths} isAsked={place.query.get("what-if") === node.name} />)}
      {!!health && health.pools.length > 1 && <Rebalance />}
    </>
  );
}
