/*
 * in_sync.c: see in_sync.h.
 *
 * A volume lags if this node is its primary and does not serve it, if its replica here is not in sync, or if another one is catching up.
 * One broken volume must not stop an upgrade, but a fault that came with the restart must. The first row that applies decides:
 *
 *     a volume that lags                                                      the node
 *     is being rebuilt, or waits for the metastore or a fail-over             waits
 *     lacks a master key that another node has                                waits
 *     lacks a key that no node has, or its primary is dead for good           goes on
 *     has an unreachable primary or replica on a node that lives              waits
 *     is unavailable until a replica on a dead node or disk returns           goes on
 *     is faulted, and not served                                              goes on, if it is an exception
 *     has any other fault, such as a replica that fails again and again       the same, after RETRIES_MS and once nothing is being rebuilt
 *
 * They are no exception if they are several, and most of the node's volumes.
 */
#include "in_sync.h"

#define SHOWN_MAX 5u
#define RETRIES_MS                                                                                           \
	(5 * 60 * 1000u) /* of the daemon's uptime; the longest back-off of a rebuild is 3 minutes */

enum outlook { OUTLOOK_MAY_RECOVER, OUTLOOK_OUT_OF_REACH, OUTLOOK_FAULTED, OUTLOOK_UNCLEAR };

struct cluster {
	const struct js *nodes, *pools, *keys;
	const char *node; /* this one's name */
};

/* By its heartbeat, which also shows a node that this one cannot reach. */
static bool node_lives(const struct cluster *c, const struct js *of)
{
	return js_true(js_get(js_find(c->nodes, "id", js_path_text(of, "node_id")), "is_alive"));
}

static bool concerns_node(const struct cluster *c, const struct js *volume)
{
	return js_path_is(volume, "node", c->node) ||
	       js_find(js_path(volume, "status.replicas"), "node", c->node);
}

/* In words, to be free()d. NULL: it does not lag. */
static char *volume_lag(const struct cluster *c, const struct js *volume)
{
	const char *name = js_path_text(volume, "name");
	const struct js *replicas = js_path(volume, "status.replicas");
	const bool is_down =
		js_path_is(volume, "health", "unavailable") || js_path_is(volume, "health", "unknown") ||
		(js_path_is(volume, "health", "faulted") && !js_true(js_path(volume, "mirror.serves")));
	if (is_down && js_path_is(volume, "node", c->node))
		return mem_printf("volume %s is %s: %s", name, js_path_text(volume, "health"),
				  js_path_text(volume, "status.message"));
	for (size_t i = 0; i < js_length(replicas); i++) {
		const struct js *r = js_at(replicas, i);
		/* This node's restart may have cost another replica its place. One that is offline is its own node's concern. */
		if (js_path_is(r, "state", "rebuilding") || js_path_is(r, "state", "waiting") ||
		    (js_path_is(r, "node", c->node) && !js_path_is(r, "state", "in-sync")))
			return mem_printf("replica %s/%s of volume %s is not in sync (%s)",
					  js_path_text(r, "node"), js_path_text(r, "pool"), name,
					  js_path_text(r, "state"));
	}
	return NULL;
}

static enum outlook outlook_of(const struct cluster *c, const struct js *volume)
{
	const struct js *status = js_get(volume, "status"), *replicas = js_get(status, "replicas");
	if (js_find(replicas, "state", "rebuilding") ||
	    js_path_is(status, "reason", "MetastoreUnreachable") ||
	    js_path_is(status, "reason", "PrimaryRestarting") || js_path_is(status, "reason", "NotKnown") ||
	    js_path_is(status, "next.action", "fail-over"))
		return OUTLOOK_MAY_RECOVER;
	if (js_path_is(status, "reason", "MasterKeyMissing") && js_path_is(volume, "health", "unavailable")) {
		const struct js *key =
			js_find(c->keys, "id", js_path_text(volume, "encryption.master_key_id"));
		return key && !js_length(js_get(key, "nodes")) ? OUTLOOK_OUT_OF_REACH : OUTLOOK_MAY_RECOVER;
	}
	if (js_path_is(status, "reason", "PrimaryUnreachable"))
		return node_lives(c, volume) ? OUTLOOK_MAY_RECOVER : OUTLOOK_OUT_OF_REACH;

	bool has_lost_replica = false;
	for (size_t i = 0; i < js_length(replicas); i++) {
		const struct js *r = js_at(replicas, i),
				*pool = js_find(c->pools, "id", js_path_text(r, "pool_id"));
		if (!js_path_is(r, "state", "offline") && !js_path_is(r, "state", "unknown"))
			continue;
		if (js_true(js_get(pool, "is_open")) && node_lives(c, pool))
			return OUTLOOK_MAY_RECOVER;
		has_lost_replica |=
			!js_path_is(r, "node", c->node); /* the record of a pool here may be behind */
	}
	if (js_path_is(volume, "health", "faulted") && !js_true(js_path(volume, "mirror.serves")))
		return OUTLOOK_FAULTED;
	const bool needs_replica = js_path_is(status, "reason", "ReplicasOffline") ||
				   js_path_is(status, "reason", "NoMajority") ||
				   js_path_is(status, "reason", "ReplicasStale") ||
				   js_path_is(status, "reason", "MetastoreRestored");
	return needs_replica && has_lost_replica ? OUTLOOK_OUT_OF_REACH : OUTLOOK_UNCLEAR;
}

static void reason_add(struct js *list, const struct js *volume, const char *message)
{
	if (js_length(list) == SHOWN_MAX)
		return;
	char *hint = mem_printf("see 'oxbow volume why %s'", js_path_text(volume, "name"));
	struct js *reason = js_object();
	js_set_text(reason, "reason", "NotInSync");
	js_set_text(reason, "message", message);
	js_set_text(reason, "hint", hint);
	js_push(list, reason);
	free(hint);
}

static void volumes_judge(const struct cluster *c, const struct js *volumes, uint64_t uptime_ms,
			  struct js *reasons, struct js *skipped)
{
	size_t count = 0, broken = 0;
	bool has_settled = uptime_ms >= RETRIES_MS;
	for (size_t i = 0; i < js_length(volumes); i++) {
		const struct js *volume = js_at(volumes, i);
		has_settled &= !js_find(js_path(volume, "status.replicas"), "state", "rebuilding");
		char *lag = concerns_node(c, volume) ? volume_lag(c, volume) : NULL;
		count += concerns_node(c, volume);
		broken += lag && outlook_of(c, volume) >= OUTLOOK_FAULTED;
		free(lag);
	}
	const bool are_exceptions = broken <= 1 || 2 * broken <= count;
	for (size_t i = 0; i < js_length(volumes); i++) {
		const struct js *volume = js_at(volumes, i);
		char *lag = concerns_node(c, volume) ? volume_lag(c, volume) : NULL;
		if (!lag)
			continue;
		const enum outlook outlook = outlook_of(c, volume);
		const bool goes_on = outlook == OUTLOOK_OUT_OF_REACH ||
				     (outlook == OUTLOOK_FAULTED && are_exceptions) ||
				     (outlook == OUTLOOK_UNCLEAR && are_exceptions && has_settled);
		reason_add(goes_on ? skipped : reasons, volume, lag);
		free(lag);
	}
}

void in_sync_check(struct cli *cli, struct answer *ready)
{
	const struct js *given = js_get(ready->body, "reasons");
	const bool volume_waits =
		ready->status == 503 && js_length(given) == 1 && js_path_is(given, "0.reason", "VolumeWaits");
	if (ready->status != 200 && !volume_waits)
		return;
	struct answer volumes = daemon_get(cli, "/v1/volumes?home=true", "", "");
	struct answer nodes = daemon_get(cli, "/v1/nodes", "", ""),
		      pools = daemon_get(cli, "/v1/pool-records", "", "");
	struct answer stats = daemon_get(cli, "/v1/stats", "", ""), keys = {0};
	const struct js *list = js_get(volumes.body, "volumes");
	if (js_find(list, "status.reason", "MasterKeyMissing")) /* it asks every node */
		keys = daemon_get(cli, "/v1/master-keys", "", "");
	struct cluster c = {js_get(nodes.body, "nodes"), js_get(pools.body, "pools"),
			    js_get(keys.body, "keys")};
	c.node = js_path_text(own_node(c.nodes), "name");

	struct js *body = js_object(), *reasons = js_array(), *skipped = js_array();
	volumes_judge(&c, list, js_path_u64(stats.body, "uptime_ms"), reasons, skipped);
	if (volume_waits && !js_length(reasons) && !js_length(skipped)) /* the list does not show it yet */
		js_push_all(reasons, given);
	ready->status = js_length(reasons) ? 503 : 200;
	js_set_bool(body, "ready", ready->status == 200);
	js_set(body, "reasons", reasons);
	js_set(body, "skipped", skipped);
	js_free(ready->body);
	ready->body = body;
	char *json = js_print(body, false);
	text_free(&ready->raw);
	text_printf(&ready->raw, "%s\n", json);
	free(json);
	answer_free(&volumes);
	answer_free(&nodes);
	answer_free(&pools);
	answer_free(&stats);
	answer_free(&keys);
}
