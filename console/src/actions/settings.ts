// Changing the cluster's settings.
import { type Schemas, change } from "../api";
import { durationWord, option, oxbow, parseDuration, parseSize, plural, retentionMistake, typedDuration, typedRate, withWarnings } from "../format";
import { action, rateField } from "../parts/dialog";
import { replicaOptions } from "./volumes";

export const editSettings = (now: Schemas["Settings"]) =>
  action({
    title: "Edit the cluster's settings",
    verb: "Save",
    fields: {
      replicas: { label: "Default replicas", options: [["auto", "One for each node, up to 3"], ["0", "None: a local volume"], ...replicaOptions()], initial: now.automatic_replicas ? "auto" : String(now.default_replicas) },
      rebalance: { label: "Automatic rebalancing", options: [["on", "On"], ["off", "Off"]], initial: now.rebalance === false ? "off" : "on" },
      trash: { label: "Keep deleted volumes for", kind: "duration", check: retentionMistake, isOptional: true, initial: durationWord(now.trash_s), help: "Like 1d. Empty: no trash." },
      every: { label: "Scrub each volume every", kind: "duration", check: retentionMistake, isOptional: true, initial: durationWord(now.scrub_interval_s), help: "Like 30d. Empty: never." },
      limit: rateField("Limit of those scrubs", now.scrub_bytes_per_s),
    },
    isEdit: true,
    warning(v, changed) {
      const warnings = [
        changed.trash === "" && "Without a trash, a deletion or a revert cannot be undone.",
        changed.every === "" && "Without scrubs, damage is found only when a client reads it.",
        "replicas" in changed && Number(v.replicas) > now.node_count && `The cluster has only ${plural(now.node_count, "node")}, so creating a volume with the default will fail.`,
      ];
      return warnings.filter(Boolean).join("\n");
    },
    commands(v, changed) {
      const words = [
        option("default-replicas", changed.replicas),
        option("rebalance", changed.rebalance),
        "trash" in changed && option("trash-for", typedDuration(v.trash, "0")),
        "every" in changed && option("scrub-every", typedDuration(v.every, "never")),
        "limit" in changed && option("scrub-limit", typedRate(v.limit, "0")),
      ];
      return [oxbow("cluster", "set", words)];
    },
    async run(v, changed) {
      const body = {
        ...("replicas" in changed && (v.replicas === "auto" ? { automatic_replicas: true } : { default_replicas: Number(v.replicas) })),
        ...("rebalance" in changed && { rebalance: v.rebalance === "on" }),
        ...("trash" in changed && { trash_s: parseDuration(v.trash) ?? 0 }),
        ...("every" in changed && { scrub_interval_s: parseDuration(v.every) ?? 0 }),
        ...("limit" in changed && { scrub_bytes_per_s: parseSize(v.limit) ?? 0 }),
      };
      return withWarnings("Saved the settings.", (await change("patch", "/v1/cluster/settings", { body })).warnings);
    },
  });
