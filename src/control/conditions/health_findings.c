/*
 * health_findings.c: the findings in an answer to GET /v1/health/cluster. See conditions.h.
 *
 * They are added from the cause to its effects: the metastore, nodes, pools, and then volumes. An effect takes the cause of what explains it.
 */
#include "base/size.h"
#include "base/text.h"
#include "control/conditions/conditions.h"
#include "control/conditions/fields.h"

#include <stdio.h>

#define CAUSE_SIZE	   400
#define LOW_PERCENT	   15u /* of a pool that is free, or can still be provisioned */
#define VERY_LOW_PERCENT   5u
#define REBOOT_MAX_NS	   (1800 * NS_PER_S) /* a node in maintenance may be away for so long */
#define MAINTENANCE_MAX_NS (7200 * NS_PER_S) /* the hold of MaintenanceLasts */
#define FORGET_AFTER_NS	   (3600 * NS_PER_S) /* until then, nobody is advised to give a node up */

#define PUT(to, ...) (snprintf(to, sizeof(to), __VA_ARGS__), to)

static uint64_t age_ns(const struct findings *all, const struct js *o, const char *key)
{
	const uint64_t since_ns = field_time(o, key);
	return since_ns && since_ns < all->wall_ns ? all->wall_ns - since_ns : 0;
}

static bool lacks_metastore(const struct js *health)
{
	return js_is_bool(js_get(health, "has_metastore")) && !js_true(js_get(health, "has_metastore"));
}

static bool is_rebooting(const struct findings *all, const struct js *node)
{
	return field_is(node, "duty", "maintenance") &&
	       age_ns(all, node, "unreachable_since") < REBOOT_MAX_NS &&
	       age_ns(all, node, "maintenance_since") < MAINTENANCE_MAX_NS;
}

/* Without the metastore, nodes that are down are the likely reason for that, and all of it is one outage. */
static const char *node_cause(const struct js *health, const char *name, char cause[CAUSE_SIZE])
{
	if (lacks_metastore(health) && health_is_stopped(element_with(js_get(health, "nodes"), "name", name)))
		return "metastore";
	snprintf(cause, CAUSE_SIZE, "node/%s", name);
	return cause;
}

/* An object's own condition has "ADVICE: COMMAND" as its hint. Its commands are for its node. */
static void own_condition_add(struct findings *all, struct finding f, const struct js *condition,
			      const char *on_node)
{
	const char *hint = field(condition, "hint"), *command = field(condition, "command");
	size_t len = strlen(hint);
	if (*command && len >= strlen(command) + strlen(": "))
		len -= strlen(command) + strlen(": ");
	else
		command = "";
	char *advice = mem_printf("%s%s%s%.*s", *on_node ? "on " : "", on_node, *on_node ? ", " : "",
				  (int)len, hint);
	f.detail = field(condition, "message");
	f.since_wall_ns = field_time(condition, "since");
	f.advice = len ? advice : NULL;
	f.command = command;
	finding_add(all, &f);
	free(advice);
}

/* ---- the metastore ---- */

static void metastore_add(struct findings *all, const struct js *health)
{
	const struct js *fault = js_get(health, "metastore_fault"), *nodes = js_get(health, "nodes");
	if (js_is_object(fault) && !field_is(fault, "reason", "MetastoreAway")) {
		own_condition_add(all, (struct finding){"MetastoreUnusable"}, fault, "");
		return;
	}
	if (!lacks_metastore(health) && !js_is_object(fault))
		return;
	struct text start = {0};
	size_t reached = 0;
	for (size_t i = 0; js_at(nodes, i); i++) {
		reached += !health_is_stopped(js_at(nodes, i));
		if (health_is_stopped(js_at(nodes, i)) && start.len_bytes < CAUSE_SIZE)
			text_printf(&start, "%s%s", start.len_bytes ? " or " : "Start ",
				    field(js_at(nodes, i), "name"));
	}
	const char *alone =
		reached > 1 ? ""
			    : "If the others run, only this node is cut off, and they serve their volumes. ";
	char *advice = start.len_bytes ? mem_printf("%s, or repair the network. %s%s", text_get(&start),
						    alone, field(fault, "hint"))
				       : mem_strdup(field(fault, "hint"));
	const char *why =
		field_is(fault, "message", "the metastore is unreachable") ? "" : field(fault, "message");
	char *cause = mem_printf("%s%s", *why ? ". Cause: " : "", why);
	FIND(all, "MetastoreUnreachable", .detail = cause, .advice = advice);
	free(cause);
	free(advice);
	text_free(&start);
}

static const struct js *node_of_endpoint(const struct js *nodes, const char *endpoint)
{
	for (size_t i = 0; js_at(nodes, i); i++) {
		const char *address = field(js_at(nodes, i), "address"); /* tcp:HOST:PORT */
		const char *first = strchr(address, ':'), *last = strrchr(address, ':');
		char host[CAUSE_SIZE];
		if (first != last && health_is_stopped(js_at(nodes, i)) &&
		    strstr(endpoint, PUT(host, "//%.*s", (int)(last - first), first + 1)))
			return js_at(nodes, i);
	}
	return NULL;
}

static void members_add(struct findings *all, const struct js *health)
{
	const struct js *members = js_get(health, "metastore_members");
	char cause[CAUSE_SIZE], amount[80];
	size_t up = 0;
	for (size_t i = 0; js_at(members, i); i++)
		up += js_true(js_get(js_at(members, i), "answers"));
	for (size_t i = 0; !lacks_metastore(health) && js_at(members, i); i++) {
		const struct js *m = js_at(members, i),
				*node = node_of_endpoint(js_get(health, "nodes"), field(m, "endpoint"));
		if (!js_true(js_get(m, "answers")))
			FIND(all, "EtcdMemberDown", .name = field(m, "endpoint"),
			     .detail = field(m, "message"),
			     .amount = PUT(amount, "%zu of %zu members respond, and etcd needs %zu", up,
					   js_length(members), js_length(members) / 2 + 1),
			     .cause = node ? node_cause(health, field(node, "name"), cause) : NULL,
			     .severity = node && is_rebooting(all, node) ? SEVERITY_PLANNED : 0);
	}
}

/* ---- nodes ---- */

static void down_node_add(struct findings *all, const struct js *health, const struct js *node)
{
	const char *name = field(node, "name");
	char cause[CAUSE_SIZE], advice[2 * CAUSE_SIZE], command[CAUSE_SIZE];
	struct finding f = {"NodeUnreachable", field_time(node, "unreachable_since"), .node = name,
			    .cause = node_cause(health, name, cause)};
	const bool has_heartbeat = !lacks_metastore(health) && js_true(js_get(node, "is_alive"));
	const struct js *nodes = js_get(health, "nodes");
	bool has_namesake = false;
	for (size_t i = 0; js_at(nodes, i); i++)
		has_namesake |= field_is(js_at(nodes, i), "name", name) && js_at(nodes, i) != node &&
				js_true(js_get(js_at(nodes, i), "is_alive"));

	if (is_rebooting(all, node)) {
		f.row = "NodeInMaintenance";
	} else if (js_true(js_get(node, "is_cut_off"))) {
		f.row = "NodeCutOff";
		f.detail = field(node, "health_message");
	} else if (has_namesake && !has_heartbeat) {
		f.advice = PUT(
			advice,
			"two nodes are named %s, and one of them is offline. If the other one replaces it",
			name);
		f.command = PUT(command, "oxbow node forget %s --yes", field(node, "id"));
	} else if (has_heartbeat && !*field(node, "limit_reached")) {
		f.advice = PUT(advice,
			       "start it if it is down; its heartbeat has not ended. If this lasts, it is "
			       "running: check that %s "
			       "leads to it "
			       "from here (--nvme, --advertise), and firewalls and the MTU",
			       field(node, "address"));
	} else if (field_is(node, "duty", "maintenance")) {
		f.advice = "Start it, or repair its network. It is still in maintenance, so its replicas are "
			   "not "
			   "rebuilt elsewhere. To allow that";
		f.command = PUT(command, "oxbow node uncordon %s", name);
	} else if (age_ns(all, node, "unreachable_since") >= FORGET_AFTER_NS) {
		f.advice = "Start it, or repair its network. Only if it is gone for good";
		f.command = PUT(command, "oxbow node forget %s --yes", name);
	}
	finding_add(all, &f);
}

static void certificate_add(struct findings *all, const char *node, const struct js *c)
{
	const char *use = field(c, "use");
	const bool has_expired = field_is(c, "state", "expired");
	char when[48];
	if (!field_is(c, "state", "valid"))
		FIND(all, "CertificateExpires", .node = node, .name = use,
		     .amount = PUT(when, "%s on %.10s", has_expired ? "expired" : "expires",
				   field(c, "expires")),
		     .severity = has_expired ? SEVERITY_ERROR : 0,
		     .advice = strcmp(use, "etcd-server") == 0 ? "replace it on each etcd member"
			       : strncmp(use, "etcd", 4) == 0  ? "repeat 'oxbow cluster init' and 'oxbow "
								 "cluster join' with a new one, or "
								 "replace the --metastore files"
							       : NULL);
	if (js_true(js_get(c, "reload_failed")))
		FIND(all, "CertificateNotReloaded", .node = node, .name = use);
}

static void node_add(struct findings *all, const struct js *health, const struct js *node)
{
	const char *name = field(node, "name");
	const struct js *list;
	char age[AGE_TEXT_SIZE];
	/* These three may be why it is unreachable, so they come first. */
	if (*field(node, "limit_reached"))
		FIND(all, "NodeRefusesConnections", .node = name, .name = field(node, "limit_reached"));
	if (js_true(js_get(node, "lacks_address")))
		FIND(all, "NodeLacksAddress", .node = name, .name = field(node, "address"));
	if (js_true(js_get(node, "keeps_restarting")))
		FIND(all, "NodeRestarting", .node = name);
	if (health_is_stopped(node))
		down_node_add(all, health, node);
	if (field_is(node, "duty", "maintenance"))
		FIND(all, "MaintenanceLasts", field_time(node, "maintenance_since"), .node = name,
		     .amount = age_format(age_ns(all, node, "maintenance_since"), age));
	if (*field(node, "master_key_error"))
		FIND(all, "MasterKeyUnreadable", .node = name, .detail = field(node, "master_key_error"));

	list = js_get(node, "delays");
	for (size_t i = 0; js_at(list, i); i++)
		FIND(all, "RequestsDelayed", field_time(js_at(list, i), "since"), .node = name,
		     .name = field(js_at(list, i), "limit"));
	list = js_get(node, "warnings");
	for (size_t i = 0; js_at(list, i); i++)
		own_condition_add(all,
				  (struct finding){field_is(js_at(list, i), "reason", "ClockSkew")
							   ? "ClockSkew"
							   : "SystemDiskNearlyFull",
						   .node = name},
				  js_at(list, i), "");
	list = js_get(node, "certificates");
	for (size_t i = 0; js_at(list, i); i++)
		certificate_add(all, name, js_at(list, i));
}

/* A degraded node that nothing else explains. Volumes that have stopped keep it from being ready, so it comes after them. */
static void degraded_node_add(struct findings *all, const struct js *health, const struct js *node)
{
	const struct js *pools = js_get(health, "pools");
	const char *cause = NULL;
	bool is_explained = field_is(node, "health", "healthy") || health_is_stopped(node) ||
			    lacks_metastore(health) || *field(node, "limit_reached") ||
			    js_true(js_get(node, "lacks_address")) ||
			    js_true(js_get(node, "keeps_restarting"));
	for (size_t i = 0; js_at(pools, i); i++)
		is_explained |= field_is(js_at(pools, i), "node_id", field(node, "id")) &&
				!field_is(js_at(pools, i), "health", "healthy");
	if (field_is(node, "health_message", "it is not ready") &&
	    element_with(all->list, "severity", "critical"))
		cause = field(element_with(all->list, "severity", "critical"), "cause");
	if (!is_explained)
		FIND(all, "NodeNotReady", .node = field(node, "name"),
		     .detail = field(node, "health_message"), .cause = cause,
		     .severity = is_rebooting(all, node) ? SEVERITY_PLANNED : 0);
}

/* ---- pools ---- */

/* Why its health is not "healthy". */
static const char *pool_row(const struct js *pool)
{
	const struct js *damage = js_get(pool, "damage");
	if (!field_is(pool, "state", "open"))
		return "PoolOffline";
	if (field_is(pool, "health", "unavailable"))
		return "DiskStalled";
	if (js_true(js_get(pool, "disk_is_failing")))
		return "DiskFailing";
	if (js_true(js_get(damage, "is_list_damaged")) || field_u64(damage, "metadata_pages_lost"))
		return "MetadataDamaged";
	if (js_true(js_get(js_get(pool, "space"), "is_file_system_full")))
		return "PoolFileSystemFull";
	if (element_with(js_get(pool, "conditions"), "reason", "PoolFileDeleted"))
		return "PoolFileDeleted";
	if (js_true(js_get(js_get(pool, "checksums"), "is_failing")))
		return "ChecksumErrors";
	return js_get(pool, "space") ? "PoolFull" : "PoolUnhealthy";
}

static const char *pool_condition_row(const struct js *pool, const struct js *condition)
{
	static const char *const rows[][2] = {{"PoolFileDeleted", "PoolFileDeleted"},
					      {"ChecksumErrors", "ChecksumErrors"},
					      {"CopiesUnknown", "OrphanedReplicas"},
					      {"DiskPredictsFailure", "DiskUnhealthy"},
					      {"DiskWorn", "DiskUnhealthy"},
					      {"DiskReportsErrors", "DiskUnhealthy"},
					      {"DiskHot", "DiskHot"}};
	for (size_t i = 0; i < ARRAY_COUNT(rows); i++)
		if (field_is(condition, "reason", rows[i][0]))
			return rows[i][1];
	return field_is(pool, "health", "healthy") ? "PoolUnhealthy" : pool_row(pool);
}

static void pool_add(struct findings *all, const struct js *health, const struct js *pool)
{
	const struct js *conditions = js_get(pool, "conditions"), *space = js_get(pool, "space"),
			*node = element_with(js_get(health, "nodes"), "id", field(pool, "node_id"));
	const bool is_healthy = field_is(pool, "health", "healthy");
	struct finding f = {.node = field(pool, "node"), .pool = field(pool, "name")};
	char amount[3 * SIZE_TEXT_MAX], size[SIZE_TEXT_MAX];
	if (health_is_stopped(node))
		return;
	/* A node that comes back from a reboot opens its pools one by one. */
	if (is_rebooting(all, node) && field_is(pool, "state", "recovering"))
		f.severity = SEVERITY_PLANNED;
	bool is_explained = is_healthy;
	for (size_t i = 0; js_at(conditions, i); i++)
		is_explained |= strcmp(pool_condition_row(pool, js_at(conditions, i)), pool_row(pool)) == 0;
	if (!is_explained) {
		f.row = pool_row(pool);
		f.detail = field(pool, "health_message");
		finding_add(all, &f);
	}
	for (size_t i = 0; js_at(conditions, i); i++) {
		f.row = pool_condition_row(pool, js_at(conditions, i));
		own_condition_add(all, f, js_at(conditions, i),
				  js_true(js_get(node, "is_this")) ? "" : f.node);
	}

	/* What the file system under a pool's file has no space for is neither used nor free. */
	const uint64_t total_bytes =
		field_u64(space, "total_bytes") -
		u64_min(field_u64(space, "unbacked_bytes"), field_u64(space, "total_bytes"));
	const uint64_t free_bytes = field_u64(space, "free_bytes");
	const uint64_t left_bytes = free_bytes - u64_min(field_u64(space, "reserve_bytes"), free_bytes);
	const uint64_t percent = left_bytes / u64_max(total_bytes / 100, 1);
	if (is_healthy && total_bytes && percent < LOW_PERCENT)
		FIND(all, "PoolNearlyFull", .node = f.node, .pool = f.pool,
		     .amount = PUT(amount, "%llu%% (%s)", (unsigned long long)percent,
				   size_format(left_bytes, size)),
		     .severity = percent < VERY_LOW_PERCENT ? SEVERITY_ERROR : 0);
	if (field_u64(pool, "provisionable_bytes") <
	    field_u64(pool, "provision_limit_bytes") / 100 * LOW_PERCENT)
		FIND(all, "PoolNearProvisionLimit", .node = f.node, .pool = f.pool,
		     .amount = size_format(field_u64(pool, "provisionable_bytes"), size));
}

/* ---- volumes ---- */

static void shared_cause_add(struct findings *all, const struct js *health, const struct js *shared)
{
	static const char *const rows[][3] = {
		{"MetastoreUnreachable", "PrimariesLackMetastore", ""},
		{"NodeUnreachable", "NodeUnreachable", ""},
		{"NodeCutOff", "NodeCutOff", "it runs, but is cut off from the storage network"},
		{"NodeRestarting", "NodeRestarting", ""},
		{"NodeInMaintenance", "NodeInMaintenance", ""},
		{"MasterKeyMissing", "MasterKeyMissing", ""},
		{"PoolNotOpen", "PoolOffline", "it is not open"},
		{"PoolFull", "PoolFull", "it is full"},
		{"DiskFailing", "DiskFailing", "its disk returns I/O errors"},
		{"DiskStalled", "DiskStalled", "it holds requests up"}};
	char cause[CAUSE_SIZE];
	size_t i = 0;
	while (i + 1 < ARRAY_COUNT(rows) && !field_is(shared, "reason", rows[i][0]))
		i++;
	struct finding f = {rows[i][1], .node = field(shared, "node"), .pool = field(shared, "pool"),
			    .detail = rows[i][2], .volumes = shared};
	const struct js *node = element_with(js_get(health, "nodes"), "name", f.node);
	const struct js *counts = js_get(shared, "volume_counts");
	const bool has_stopped = field_u64(counts, "degraded") + field_u64(counts, "rebuilding") +
					 field_u64(counts, "healthy") <
				 field_u64(shared, "volume_count");
	if (health_is_stopped(node) || strncmp(f.row, "Node", 4) == 0)
		f.cause = node_cause(health, f.node, cause);
	else if (*f.pool)
		f.cause = PUT(cause, "pool/%s/%s", f.node, f.pool);
	else if (!*f.node && lacks_metastore(health))
		f.cause = "metastore";
	if (!has_stopped && (field_is(shared, "reason", "NodeInMaintenance") || is_rebooting(all, node)))
		f.severity = js_true(js_get(shared, "needs_attention")) ? SEVERITY_PLANNED : SEVERITY_ADVICE;
	else if (field_is(shared, "reason", "PoolFull")) /* their writes fail, which is as urgent as a stop */
		f.severity = SEVERITY_CRITICAL;

	const struct js *first = f.cause ? finding_of_cause(all, f.cause) : NULL;
	const size_t before = js_length(all->list);
	finding_add(all, &f);
	if (first && js_length(all->list) > before)
		js_set_text(js_at(all->list, before), "message", field(first, "message"));

	const struct js *problems = js_get(health, "problems");
	for (size_t k = 0; !f.severity && f.cause && js_at(problems, k); k++) {
		const struct js *v = js_at(problems, k);
		if (field_is(v, "cause", field(shared, "id")) &&
		    js_true(js_get(js_get(v, "status"), "writes_to_one_replica")))
			FIND(all, "LastReplica", .volume = field(v, "name"), .volume_id = field(v, "id"),
			     .cause = f.cause,
			     .detail = "down to one in-sync replica. Do not restart the node that has it");
	}
}

/* A volume that lacks a replica because of its node or pool, although the volume's own health cannot tell. */
static const char *replica_cause(const struct findings *all, const struct js *health, const struct js *status,
				 char cause[CAUSE_SIZE])
{
	const struct js *replicas = js_get(status, "replicas");
	const bool is_of_pool =
		field_is(status, "reason", "PoolFull") || field_is(status, "reason", "PoolFileDeleted");
	const bool is_of_node = field_is(status, "reason", "NotKnown");
	if (is_of_node && lacks_metastore(health))
		return "metastore";
	for (size_t i = 0; js_at(replicas, i) && (is_of_pool || field_is(status, "reason", "TooFewReplicas"));
	     i++) {
		const struct js *r = js_at(replicas, i);
		snprintf(cause, CAUSE_SIZE, "pool/%s/%s", field(r, "node"), field(r, "pool"));
		const struct js *first = finding_of_cause(all, cause);
		if ((is_of_pool || !field_is(r, "state", "in-sync")) && first &&
		    (!field_is(first, "severity", "warning") || field_is(first, "name", "ReplicaHangs")))
			return cause;
	}
	return NULL;
}

/* A replica that is in sync has a reason only if it is in trouble. */
static const struct js *slow_replica(const struct js *status)
{
	const struct js *replicas = js_get(status, "replicas");
	for (size_t i = 0; js_at(replicas, i); i++)
		if (field_is(js_at(replicas, i), "state", "in-sync") && *field(js_at(replicas, i), "reason"))
			return js_at(replicas, i);
	return NULL;
}

static void volume_add(struct findings *all, const struct js *health, const struct js *v)
{
	const struct js *status = js_get(v, "status");
	const char *note = field(status, "note"), *pool = field(v, "pool");
	const bool needs_attention = js_true(js_get(status, "needs_attention"));
	char cause[CAUSE_SIZE], name[CAUSE_SIZE];
	const char *row = !needs_attention				      ? "VolumeRecovering"
			  : field_is(status, "reason", "BlocksDamaged")	      ? "BlocksDamaged"
			  : field_is(status, "reason", "ReplicasDiffer")      ? "ReplicasDiffer"
			  : field_is(status, "reason", "AccessListUndecided") ? "AccessListUndecided"
			  : field_is(v, "health", "faulted")		      ? "VolumeFaulted"
			  : health_is_stopped(v)			      ? "VolumeUnavailable"
			  : field_is(v, "health", "healthy")		      ? "PlacementUnmet"
			  : js_true(js_get(status, "writes_to_one_replica"))  ? "LastReplica"
									      : "VolumeDegraded";
	struct js *one = js_object(), *counts = js_object(), *volumes = js_array(), *entry = js_object();
	js_set_text(entry, "id", field(v, "id"));
	js_set_text(entry, "name", field(v, "name"));
	js_set_text(entry, "health", field(v, "health"));
	js_push(volumes, entry);
	js_set_u64(counts, field(v, "health"), 1);
	js_set(one, "volume_counts", counts);
	js_set(one, "volumes", volumes);
	char *detail = strcmp(row, "PlacementUnmet") == 0
			       ? mem_strdup(*note ? note : field(status, "message"))
			       : mem_printf("%s: %s%s%s", field(v, "health"), field(status, "message"),
					    *note ? "; " : "", note);
	struct finding f = {row,
			    field_time(status, "since"),
			    .node = field(v, "node"),
			    .volume = PUT(name, "%s%s%s", pool, *pool ? "/" : "", field(v, "name")),
			    .volume_id = field(v, "id"),
			    .name = field(status, "reason"),
			    .detail = detail,
			    .volumes = one,
			    .severity = needs_attention ? 0 : SEVERITY_ADVICE,
			    .cause = needs_attention ? replica_cause(all, health, status, cause) : NULL,
			    .advice = *field(status, "command") ? field(status, "advice") : NULL,
			    .command = field(status, "command")};
	const struct js *slow =
		needs_attention && field_is(v, "health", "healthy") ? slow_replica(status) : NULL;
	if (slow)
		f = (struct finding){
			"ReplicaSlow",	.node = field(slow, "node"), .pool = field(slow, "pool"),
			.volume = name, .volume_id = f.volume_id,    .detail = field(slow, "reason"),
			.volumes = one};
	finding_add(all, &f);
	free(detail);
	js_free(one);
}

void attachment_findings(struct findings *all, const struct js *attachment)
{
	const struct js *condition = js_at(js_get(attachment, "conditions"), 0);
	if (condition)
		FIND(all, "NotAttached", field_time(condition, "since"), .node = field(attachment, "node"),
		     .volume = field(attachment, "volume"), .detail = field(condition, "message"));
}

/* ---- what the nodes' watches have found ---- */

/* `name` may begin with its pool. */
static const struct js *fault_of_volume(const struct findings *all, const char *name)
{
	const char *bare = strchr(name, '/') ? strchr(name, '/') + 1 : name;
	for (size_t i = 0; js_at(all->list, i); i++) {
		const struct js *f = js_at(all->list, i);
		if (!field_is(f, "severity", "advice") && !field_is(f, "severity", "planned") &&
		    element_with(js_get(f, "volumes"), "name", bare))
			return f;
	}
	return NULL;
}

/*
 * Those about a pool may explain volumes, and the others may be explained by them. A node that is down explains all about itself. What clients
 * suffer goes under the volume's fault if it has one.
 */
static void watched_add(struct findings *all, const struct js *health, const struct js *watched,
			bool of_pools)
{
	for (size_t i = 0; js_at(watched, i); i++) {
		const struct js *f = js_at(watched, i),
				*node = element_with(js_get(health, "nodes"), "name", field(f, "node"));
		if (of_pools != (*field(f, "pool") != '\0') ||
		    (health_is_stopped(node) && !field_is(f, "name", "CrashesRepeat")))
			continue;
		const bool is_effect =
			field_is(f, "name", "ClientsGetErrors") || field_is(f, "name", "VolumeSlow");
		const struct js *fault = is_effect ? fault_of_volume(all, field(f, "volume")) : NULL;
		struct js *copy = js_copy(f);
		if (fault)
			js_set_text(copy, "cause", field(fault, "cause"));
		js_push(all->list, copy);
	}
}

/* ---- backups, and the rest ---- */

static void listed_add(struct findings *all, const struct js *list, const char *row)
{
	for (size_t i = 0; js_at(list, i); i++)
		own_condition_add(all, (struct finding){row, .name = field(js_at(list, i), "name")},
				  js_at(list, i), "");
}

static void backup_problem_add(struct findings *all, const struct js *problem)
{
	static const char *const rows[][2] = {
		{"damaged", "BackupDamaged"},	    {"missing", "BackupMissing"},
		{"foreign", "BackupForeign"},	    {"unchecked", "BackupUnchecked"},
		{"unreadable", "BackupUnreadable"}, {"unlocked", "BackupUnlocked"},
		{"standby", "StandbyBehind"},	    {"incomplete", "RestoreStopped"},
		{"no_standby", "StandbyMissing"},   {"source_deleted", "StandbySourceDeleted"},
		{"taken_over", "VolumeTakenOver"},  {"diverged", "HandOverPassedOver"},
		{"waiting", "BackupWaiting"}};
	size_t i = 0;
	while (i + 1 < ARRAY_COUNT(rows) && !field_is(problem, "kind", rows[i][0]))
		i++;
	own_condition_add(all, (struct finding){rows[i][1], .name = field(problem, "target")}, problem, "");
}

static void schedule_add(struct findings *all, const struct js *s)
{
	const struct js *problem = js_get(s, "problem");
	char cause[CAUSE_SIZE];
	char *detail =
		field_u64(s, "volume_count")
			? mem_printf(" on %llu of %llu volumes: %s: %s",
				     (unsigned long long)field_u64(js_get(s, "volume_counts"), "failing"),
				     (unsigned long long)field_u64(s, "volume_count"),
				     field(problem, "volume"), field(problem, "message"))
			: mem_strdup(": all its volumes are gone. Give it others, pause it or delete it");
	FIND(all, "ScheduleFailing", .name = field(s, "name"), .detail = detail,
	     .cause = *field(s, "target") && field_u64(s, "volume_count")
			      ? PUT(cause, "target/%s", field(s, "target"))
			      : NULL);
	free(detail);
}

static void protection_add(struct findings *all, const struct js *protection, size_t node_count)
{
	static const struct {
		const char *key, *row;
		size_t nodes_min;
	} gaps[] = {{"with_one_replica", "OneReplica", 2}, {"without_backup", "NoBackup", 1}};
	for (size_t i = 0; i < ARRAY_COUNT(gaps); i++) {
		const uint64_t count = field_u64(protection, gaps[i].key);
		const struct js *names = js_get(js_get(protection, "examples"), gaps[i].key);
		struct text list = {0};
		char amount[48];
		for (size_t k = 0; js_text(js_at(names, k)); k++)
			text_printf(&list, "%s%s", k ? ", " : " (", js_text(js_at(names, k)));
		text_add(&list, !list.len_bytes ? "" : count > js_length(names) ? " and others)" : ")");
		if (count && node_count >= gaps[i].nodes_min)
			FIND(all, gaps[i].row, .detail = text_get(&list),
			     .name = js_text(js_at(names, 0)) ?: "VOLUME",
			     .amount = PUT(amount, "%llu %s", (unsigned long long)count,
					   count == 1 ? "volume has" : "volumes have"));
		text_free(&list);
	}
}

void health_findings(struct findings *all, const struct js *health, const struct js *watched)
{
	const struct js *nodes = js_get(health, "nodes"), *list;
	metastore_add(all, health);
	for (size_t i = 0; js_at(nodes, i); i++)
		node_add(all, health, js_at(nodes, i));
	members_add(all, health);
	list = js_get(health, "pools");
	for (size_t i = 0; js_at(list, i); i++)
		pool_add(all, health, js_at(list, i));
	watched_add(all, health, watched, true);
	list = js_get(health, "causes");
	for (size_t i = 0; js_at(list, i); i++)
		shared_cause_add(all, health, js_at(list, i));
	list = js_get(health, "problems");
	for (size_t i = 0; js_at(list, i); i++)
		if (!js_get(js_at(list, i), "cause"))
			volume_add(all, health, js_at(list, i));
	for (size_t i = 0; js_at(nodes, i); i++)
		degraded_node_add(all, health, js_at(nodes, i));
	watched_add(all, health, watched, false);
	list = js_get(health, "backup_problems");
	for (size_t i = 0; js_at(list, i); i++)
		backup_problem_add(all, js_at(list, i));
	list = js_get(health, "failing_schedules");
	for (size_t i = 0; js_at(list, i); i++)
		schedule_add(all, js_at(list, i));
	listed_add(all, js_get(health, "at_snapshot_cap"), "SnapshotCapReached");
	listed_add(all, js_get(health, "failing_channels"), "ChannelFailing");
	listed_add(all, js_get(health, "imports"), "ImportUnfinished");
	listed_add(all, js_get(health, "leftovers"), "VolumeLeftOver");
	protection_add(all, js_get(health, "protection"), js_length(nodes));
}
