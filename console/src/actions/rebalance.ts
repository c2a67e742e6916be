// Asking for a rebalance, and taking that back.
import { type Schemas, change } from "../api";
import { oxbow, plural, size } from "../format";
import { action } from "../parts/dialog";

export const startRebalance = (plan: Schemas["Rebalance"]) =>
  action({
    title: "Rebalance now",
    verb: "Rebalance",
    about: `Moves ${plan.has_more ? "more than " : ""}${plural(plan.moves.length, "replica")} with about ${size(plan.moved_bytes)}, one at a time. Each is rebuilt before the old one is removed.`,
    commands: () => [oxbow("cluster", "rebalance")],
    async run() {
      const { is_requested } = await change("post", "/v1/cluster/rebalance", {});
      return is_requested ? "Rebalancing." : "No replica needs to move.";
    },
  });

export const stopRebalance = (plan: Schemas["Rebalance"]) =>
  action({
    title: "Stop rebalancing",
    verb: "Stop",
    about: `A move that has begun will finish.${plan.is_automatic ? ` Oxbow still rebalances by itself above ${plan.threshold_percent} points, unless you turn that off in the settings.` : ""}`,
    commands: () => [oxbow("cluster", "rebalance", "--cancel")],
    async run() {
      await change("delete", "/v1/cluster/rebalance", {});
      return "Stopped rebalancing.";
    },
  });
