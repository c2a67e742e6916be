// What can be done to nodes.
import { type Node, change, read, source } from "../api";
import { oxbow, sentence } from "../format";
import { Notice } from "../parts/basics";
import { action } from "../parts/dialog";
import { Consequences } from "../parts/what_if";

const setDuty = (node: Node, duty: Node["duty"]) => change("patch", "/v1/nodes/{node}", { path: { node: node.id }, body: { duty } });
const whatIf = (node: Node) => read(source("/v1/nodes/{node}/what-if", { path: { node: node.id }, query: { limit: 1 } }));

export const drainNode = async (node: Node) =>
  action({
    title: `Drain ${node.name}`,
    verb: "Drain",
    about: (
      <>
        <p>Moves its primaries and replicas to other nodes, so that it can be removed.</p>
        <Consequences scenario={(await whatIf(node)).drained} />
      </>
    ),
    commands: () => [oxbow("node", "drain", node.name)],
    async run() {
      await setDuty(node, "draining");
      return `Draining ${node.name}.`;
    },
  });

export async function maintainNode(node: Node) {
  const { nodes } = await read(source("/v1/reboot-check", { query: { node: node.id } }));
  const obstacles = (nodes[0]?.obstacles ?? []).filter((obstacle) => obstacle.state !== "unprepared");
  return action({
    title: `Start maintenance of ${node.name}`,
    verb: "Start maintenance",
    about: (
      <>
        <p>For a reboot: its primaries move away, and its replicas stay. They are not rebuilt elsewhere, however long it is down.</p>
        {obstacles.map((obstacle) => (
          <Notice tone={obstacle.state === "blocked" ? "bad" : "warn"}>
            {obstacle.state !== "ready" && <strong>Do not reboot it yet. </strong>}
            {sentence(obstacle.message)} {sentence(obstacle.hint)}
          </Notice>
        ))}
      </>
    ),
    commands: () => [oxbow("node", "maintenance", node.name)],
    async run() {
      await setDuty(node, "maintenance");
      return `${node.name} is in maintenance.`;
    },
  });
}

export const uncordonNode = (node: Node) =>
  action({
    title: `Return ${node.name} to service`,
    verb: "Return to service",
    about: "It can get new primaries and replicas again.",
    commands: () => [oxbow("node", "uncordon", node.name)],
    async run() {
      await setDuty(node, "serves");
      return `${node.name} is in service.`;
    },
  });

export const forgetNode = (node: Node) =>
  action({
    title: `Remove ${node.name}`,
    verb: "Remove",
    about: `For a node that is gone for good. If it still has replicas, run ${oxbow("node", "forget", node.name, "--yes")} instead, which removes them too.`,
    loss: () => ({ what: "The cluster will forget the node, its pools, and the local volumes in them.", name: node.name }),
    commands: () => [oxbow("node", "forget", node.name)],
    async run() {
      await change("delete", "/v1/nodes/{node}", { path: { node: node.id } });
      return `Removed ${node.name}.`;
    },
  });
