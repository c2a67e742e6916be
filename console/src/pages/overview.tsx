// "Is my data safe?": the answer, what needs a person, and then capacity and performance.
import type { ComponentChildren } from "preact";
import { type Health, type Schemas, source } from "../api";
import { byName, spaceOf, useCluster } from "../cluster";
import { oxbow, plural, sentence, size } from "../format";
import { useLive } from "../live";
import type { Place } from "../location";
import { Advice, Badge, Card, Command, HEALTH_TONES, SpaceMeter, type Tone, isUnprotected } from "../parts/basics";
import { Graphs } from "../parts/graphs";
import { Icon } from "../parts/icon";
import { Jobs } from "../parts/jobs";

type ClusterHealth = Schemas["ClusterHealth"];
type Protection = Schemas["VolumeList"];

const VOLUMES_SHOWN = 5;
const are = (amount: number) => `${plural(amount, "volume")} ${amount === 1 ? "is" : "are"}`;

function verdictOf(health: ClusterHealth, total: number, protection?: Protection): [Tone, string, string] {
  const unprotected = protection?.unprotected;
  const { faulted, unavailable, unknown, degraded, rebuilding } = health.volume_counts;
  if (faulted) return ["bad", "Data may be lost", `${are(faulted)} faulted.`];
  if (unavailable) return ["bad", "Some data is unavailable", `${are(unavailable)} not being served.`];
  if (unknown || health.left_out.length) return ["unknown", "Some volumes cannot be checked", "Their nodes or pools do not answer."];
  if (degraded) return ["warn", "Your data is available, with less redundancy", `${are(degraded)} degraded. Reads and writes are being served.`];
  if (rebuilding) return ["busy", "Your data is available, and being rebuilt", `${are(rebuilding)} rebuilding. Reads and writes are being served.`];
  if (!health.pools.length) return ["info", "Welcome to Oxbow", "Add a pool on the Nodes page, and then create a volume."];
  if (!unprotected && (health.needs_attention || protection?.failing_targets?.length)) return ["warn", "Your volumes are healthy, but something needs attention", "The list below says what to do."];
  if (!total) return ["info", "There are no volumes yet", "Create one on the Volumes page."];
  if (unprotected === undefined) return ["good", "Every volume is healthy", `${are(total)} being served.`];
  if (unprotected) return ["warn", "Every volume is healthy, but not all are protected", `${are(unprotected)} on one disk only, without a usable backup.`];
  const withoutBackup = health.protection?.without_backup;
  if (withoutBackup) return ["warn", "Every volume is healthy, but not all are backed up", `${are(withoutBackup)} replicated, but without a usable backup.`];
  return ["good", "Your data is safe", `${are(total)} healthy and backed up.`];
}

function Problem({ tone, title, href, children }: { tone: Tone; title: string; href?: string; children: ComponentChildren }) {
  return (
    <li class={`problem ${tone}`}>
      <Icon name={tone} />
      <div>
        <h3>{href ? <a href={href}>{title}</a> : title}</h3>
        {children}
      </div>
    </li>
  );
}

type Troubled = ClusterHealth["problems"][number];

/** Volumes with the same problem and the same fix, such as those that hold up a drain. */
function alike(volumes: Troubled[]): [Troubled, ...Troubled[]][] {
  const groups = new Map<string, [Troubled, ...Troubled[]]>();
  for (const volume of volumes) {
    const { message, note, advice, command, next } = volume.status;
    const key = JSON.stringify([volume.health, message, note, advice, command, next]);
    groups.set(key, [...(groups.get(key) ?? []), volume] as [Troubled, ...Troubled[]]);
  }
  return [...groups.values()];
}

function VolumeProblem({ volumes }: { volumes: [Troubled, ...Troubled[]] }) {
  const [{ id, name, health, status }] = volumes;
  const isOne = volumes.length === 1;
  const state = health === "healthy" ? `${isOne ? "needs" : "need"} attention` : `${isOne ? "is" : "are"} ${health}${status.message && `: ${status.message}`}`;
  return (
    <Problem tone={health === "healthy" ? "warn" : HEALTH_TONES[health]} title={`${isOne ? name : plural(volumes.length, "volume")} ${state}`} href={isOne ? `#/volumes/${id}` : undefined}>
      {!isOne && (
        <p>
          {volumes.toSorted(byName).map((volume, i) => (
            <>
              {i > 0 && ", "}
              <a href={`#/volumes/${volume.id}`}>{volume.name}</a>
            </>
          ))}
        </p>
      )}
      {health === "healthy" && !status.note && <p>{sentence(status.message)}</p>}
      <Advice status={status} />
    </Problem>
  );
}

/** One fault of a node, a pool or the metastore, with the volumes that it affects. */
function SharedProblem({ cause }: { cause: Schemas["SharedCause"] }) {
  const { message, advice, command, volume_count, volume_counts, volumes } = cause;
  const states = (["faulted", "unavailable", "unknown", "degraded", "rebuilding"] as const).filter((state) => volume_counts[state]);
  return (
    <Problem tone={HEALTH_TONES[states[0] ?? "degraded"]} title={`${sentence(message).slice(0, -1)}, which affects ${plural(volume_count, "volume")}`} href="#/nodes">
      {states.map((state) => {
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
            {more > 0 && ` and ${more.toLocaleString("en")} more`}
          </p>
        );
      })}
      <p>{advice}:</p>
      <Command text={command} />
    </Problem>
  );
}

/** Causes come before their effects: the metastore, nodes and pools, and then volumes. */
function problemsOf(health: ClusterHealth, protection?: Protection): ComponentChildren[] {
  const unprotected = protection?.unprotected ?? 0;
  const names = protection?.volumes.filter(isUnprotected).slice(0, unprotected).map(({ name }) => name) ?? [];
  const which = names.length ? `: ${names.join(", ")}${unprotected > names.length ? ` and ${(unprotected - names.length).toLocaleString("en")} more` : ""}` : "";
  const unreachable = new Set(health.nodes.filter((node) => node.health === "unavailable").map((node) => node.id));
  const shared = (health.causes ?? []).filter((cause) => cause.volume_count > 1);
  const isShared = (node?: string, pool = "") => shared.some((cause) => cause.node === node && cause.pool === pool && cause.reason !== "MasterKeyMissing");
  const groups = alike(health.problems.filter((volume) => !shared.some((cause) => cause.id === volume.cause))).slice(0, VOLUMES_SHOWN);
  const unlisted = health.problem_count - groups.flat().length - shared.reduce((sum, cause) => sum + cause.volume_count, 0);
  return [
    ...shared.map((cause) => <SharedProblem cause={cause} />),
    !health.has_metastore && !isShared("") && (
      <Problem tone="bad" title="The metastore is unreachable">
        <p>Nothing can fail over or be changed, and a volume that has lost most of its replicas stops. To see which members are down:</p>
        <Command text={oxbow("cluster", "status")} />
        <p>Start them. If most are lost for good, and Oxbow manages etcd:</p>
        <Command text={oxbow("cluster", "recover")} />
      </Problem>
    ),
    ...health.nodes.map(
      (node) =>
        (node.health !== "healthy" || !!node.delays?.length) &&
        !(node.health === "unavailable" && isShared(node.name)) && (
          <Problem tone={node.health === "healthy" ? "warn" : HEALTH_TONES[node.health ?? "unknown"]} title={`Node ${node.name} is ${node.health === "healthy" ? "at a limit" : node.health}`} href="#/nodes">
            <p>
              {sentence(node.health_message || node.delays?.map((delay) => delay.limit).join(", ") || "")}
              {unreachable.has(node.id) && " Check that it is running, and that the other nodes can reach it. If it is gone for good, remove it with its replicas:"}
            </p>
            {unreachable.has(node.id) && <Command text={oxbow("node", "forget", node.name, "--yes")} />}
          </Problem>
        ),
    ),
    ...health.nodes.map(
      (node) =>
        node.master_key_error && (
          <Problem tone="warn" title={`Node ${node.name} cannot load its master keys`}>
            <p>{sentence(node.master_key_error)} Repair that now: the keys that it read before last only until it restarts.</p>
          </Problem>
        ),
    ),
    ...health.nodes.flatMap((node) =>
      (node.warnings ?? []).map((warning) => (
        <Problem tone="warn" title={`Node ${node.name} needs attention`}>
          <p>
            {sentence(warning.message)} {sentence(warning.hint)}
          </p>
        </Problem>
      )),
    ),
    ...(health.metastore_members ?? []).map(
      (member) =>
        health.has_metastore &&
        !member.answers && (
          <Problem tone="warn" title={`The etcd member ${member.endpoint} is unreachable`}>
            <p>{sentence(member.message)} Start or replace it before you reboot another node.</p>
            <Command text={oxbow("cluster", "status")} />
          </Problem>
        ),
    ),
    ...health.pools.map(
      (pool) =>
        pool.health !== "healthy" &&
        !isShared(pool.node, pool.name) &&
        !unreachable.has(pool.node_id ?? "") && (
          <Problem tone={HEALTH_TONES[pool.health ?? "unknown"]} title={`Pool ${pool.node}/${pool.name} is ${pool.health}`} href="#/nodes">
            <p>
              {sentence(pool.health_message ?? "")} {sentence(pool.conditions[0]?.hint ?? "Free some space or add a pool if it is full. Replace its disk if that is failing")}
            </p>
          </Problem>
        ),
    ),
    ...health.pools.map(
      ({ node, name, health: state, conditions: [condition] }) =>
        state === "healthy" &&
        condition && (
          <Problem tone="warn" title={`Pool ${node}/${name} needs attention`} href="#/nodes">
            <p>
              {sentence(condition.message)} {sentence(condition.hint)}
            </p>
          </Problem>
        ),
    ),
    ...groups.map((volumes) => <VolumeProblem volumes={volumes} />),
    unlisted > 0 && (
      <Problem tone="info" title={`${plural(unlisted, "more volume")} with problems`} href="#/volumes?sort=health">
        <p>The list of volumes shows the worst first.</p>
      </Problem>
    ),
    health.nodes.length > 1 && health.protection?.has_safe_defaults === false && (
      <Problem tone="info" title="This cluster lacks the safe defaults of a new one">
        <p>With them, a volume gets up to three replicas unless you name a count. To adopt them:</p>
        <Command text={oxbow("cluster", "set", "--safe-defaults")} />
      </Problem>
    ),
    ...(health.failing_schedules ?? []).map((schedule) => (
      <Problem tone="warn" title={`Schedule ${schedule.name} is failing`} href="#/protection">
        <p>
          {schedule.problem?.volume}: {schedule.problem?.message}
        </p>
        <Command text={oxbow("schedule", "show", schedule.name)} />
      </Problem>
    )),
    ...(health.backup_problems ?? []).map((problem) => (
      <Problem tone={problem.kind === "damaged" ? "bad" : "warn"} title={problem.message} href="#/protection">
        <p>{sentence(problem.hint)}</p>
      </Problem>
    )),
    ...(health.failing_channels ?? []).map((channel) => (
      <Problem tone="warn" title={channel.message} href="#/settings/notifications">
        <p>{sentence(channel.hint)}</p>
      </Problem>
    )),
    ...(health.at_snapshot_cap ?? []).map((volume) => (
      <Problem tone="warn" title={volume.message} href={`#/volumes/${volume.id}`}>
        <p>{sentence(volume.hint)}</p>
      </Problem>
    )),
    ...(protection?.failing_targets ?? []).map((target) => (
      <Problem tone="bad" title={`Backup target ${target.name} is failing`} href="#/protection">
        <p>
          {sentence(target.message)} Its backups do not count as protection. {sentence(target.hint)}
        </p>
      </Problem>
    )),
    unprotected > 0 && (
      <Problem tone="warn" title={`${are(unprotected)} on one disk, without a usable backup${which}`} href="#/protection">
        <p>If that disk fails, the data is lost. Add a replica or make a backup.</p>
      </Problem>
    ),
  ].filter(Boolean);
}

export function Overview({ place }: { place: Place }) {
  const { health } = useCluster();
  const protection = useLive(source("/v1/volumes", { query: { sort: "protection", limit: VOLUMES_SHOWN } }), 30_000).data;
  const jobs = useLive(source("/v1/jobs", { query: { all: true } }), 5000).data?.jobs ?? [];
  if (!health) return <p class="loading">Checking every volume…</p>;

  const counts = Object.entries(health.volume_counts).filter(([, amount]) => amount) as [Health, number][];
  const total = counts.reduce((sum, [, amount]) => sum + amount, 0);
  const [tone, verdict, reason] = verdictOf(health, total, protection);
  const problems = problemsOf(health, protection);
  const usable = health.pools.filter((pool) => pool.space && pool.health !== "unavailable" && pool.health !== "faulted");
  const space = usable.map(spaceOf).reduce((a, b) => ({ total: a.total + b.total, used: a.used + b.used, free: a.free + b.free }), { total: 0, used: 0, free: 0 });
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
        <Card title="Needs attention">
          <ul class="rows">{problems}</ul>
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
        <Card title="Capacity">
          <p class="figure">
            {size(space.used)} <span class="muted">used of {size(space.total)}</span>
          </p>
          <SpaceMeter label="Space used in all pools" {...space} />
          <small>
            {size(space.free)} free in {plural(usable.length, "pool")}
            {usable.length < health.pools.length && `, not counting ${health.pools.length - usable.length} unavailable`}
            {health.capacity && health.capacity.default_replicas > 0 && `; ${size(health.capacity.storable_bytes)} more can be stored with ${plural(health.capacity.default_replicas, "replica")}`}
          </small>
        </Card>
      </div>
      {jobs.length > 0 && (
        <Card title="In progress" tools={<a href="#/jobs">All jobs</a>}>
          <Jobs jobs={jobs} />
        </Card>
      )}
      <Graphs query={place.query} />
    </>
  );
}
