/* status.c: what `kubectl get` shows of pools, volumes and replicas, their events, and the claim in each volume's record. */
#include "operator/operator_impl.h"

#include "base/size.h"
#include "base/text.h"
#include "control/csi_names.h"

#include <ctype.h>

/* "in-sync" becomes "InSync". */
static const char *camel_case(struct pass *p, const char *words)
{
	char out[64];
	size_t used = 0;
	for (size_t i = 0; words[i] && used + 1 < sizeof(out); i++)
		if (words[i] != '-')
			out[used++] = (char)(i == 0 || words[i - 1] == '-' ? toupper((unsigned char)words[i])
									   : words[i]);
	return pass_text(p, "%.*s", (int)used, out);
}

static void text_set(struct js *status, const char *key, const char *text)
{
	if (*text)
		js_set_text(status, key, text);
}

static void size_set(struct js *status, const char *key, uint64_t bytes)
{
	js_set_text(status, key, size_format(bytes, (char[SIZE_TEXT_MAX]){0}));
}

/* Rounded down to its first five bits, so that a busy volume does not cause a write in every pass. */
static void usage_set(struct js *status, const char *key, const struct js *value)
{
	uint64_t bytes;
	unsigned shift = 0;
	if (!js_u64(value, &bytes))
		return;
	while (bytes >> shift >= 32)
		shift++;
	size_set(status, key, bytes >> shift << shift);
}

void health_publish(struct pass *p, enum kind kind, const char *name, struct js *status, const char *noun,
		    const char *health, struct notice notice)
{
	const char *before = field_text(js_get(p->kube[kind], name), "status.health");
	bool is_healthy = strcmp(health, "healthy") == 0;
	const char *otherwise = strcmp(health, "unknown") == 0 ? "Unknown" : "False";
	js_set_text(status, "health", health);
	condition_add(status, "Healthy", is_healthy ? "True" : otherwise,
		      notice.cause && *notice.cause ? notice.cause : camel_case(p, health), notice.message);
	notice.reason = pass_text(p, "%s%s", noun, camel_case(p, health));
	notice.is_warning = !is_healthy;
	notice.is_news = *before && strcmp(before, "healthy") != 0;
	if (notice.about)
		notice_send(p, &notice);
}

/* ---- pools ---- */

static void pool_publish(struct pass *p, const struct js *pool)
{
	const char *node = field_text(pool, "node"), *pool_name = field_text(pool, "name");
	const char *id = pass_text(p, "%s %s", field_text(pool, "id"), field_text(pool, "node_id"));
	const char *name = object_name(p, KIND_OXBOW_POOL, pass_text(p, "%s.%s", node, pool_name), id);
	const char *health = field_text(pool, "health");
	const struct js *condition = js_at(js_get(pool, "conditions"), 0);
	const char *why = condition ? field_text(condition, "message") : field_text(pool, "health_message");
	const char *hint = field_text(condition, "hint");
	struct js *status = js_object();
	text_set(status, "id", field_text(pool, "id"));
	text_set(status, "node", node);
	text_set(status, "pool", pool_name);
	text_set(status, "path", field_text(pool, "path"));
	text_set(status, "tags", field_text(pool, "record.tags"));
	text_set(status, "reason", why);
	size_set(status, "size",
		 field_u64(pool, js_get(pool, "space") ? "space.total_bytes" : "record.size_bytes"));
	usage_set(status, "used", field(pool, "space.data_bytes"));
	usage_set(status, "free", field(pool, "space.free_bytes"));
	js_set_u64(status, "replicas", field_u64(pool, "record.copy_count"));
	js_set_bool(status, "evacuating", js_true(field(pool, "record.is_evacuating")));

	/* The pools of an unreachable node are covered by the node's own event. */
	bool is_reported = !field_is(pool, "state", "unknown") && js_get(p->kube[KIND_NODE], node);
	health_publish(p, KIND_OXBOW_POOL, name, status, "OxbowPool", health,
		       (struct notice){.subject = id,
				       .about = is_reported ? node_reference(p, node) : NULL,
				       .cause = field_text(condition, "reason"),
				       .message = pass_text(p, "Pool %s on %s is %s%s%s%s%s", pool_name, node,
							    health, *why ? ": " : ".", why, *hint ? "; " : "",
							    hint)});
	object_put(p, KIND_OXBOW_POOL, name, status);
}

/* ---- volumes and replicas ---- */

static const char *claim_of(struct pass *p, const struct js *pv)
{
	return pass_text(p, "%s/%s", field_text(pv, "spec.claimRef.namespace"),
			 field_text(pv, "spec.claimRef.name"));
}

/* A volume keeps its last claim when Kubernetes forgets it: that is how its data is found again. */
void claims_record(struct pass *p)
{
	for (size_t i = 0; i < js_length(p->volumes); i++) {
		struct js *volume = js_at(p->volumes, i);
		const char *id = field_text(volume, "id");
		const struct js *pv = js_get(p->bound_pvs, id);
		bool is_deleted = text_has_prefix_any_case(field_text(volume, "name"), CSI_DELETED);
		const char *claim = pv && !is_deleted ? claim_of(p, pv) : "";
		if ((!pv && !is_deleted) || field_is(volume, "claim", claim))
			continue;
		js_set_text(volume, "claim", *claim ? claim : NULL);
		if (js_is_object(js_get(volume, "mirror")) && pass_has_time(p)) {
			struct js *body = js_object();
			js_set_text(body, "claim", claim);
			daemon_write(p->op, "PUT", pass_text(p, "/v1/volumes/%s/claim", id), body);
		}
	}
}

static void replica_publish(struct pass *p, const struct js *volume, const char *volume_name,
			    const struct js *replica)
{
	const char *node = field_text(replica, "node"), *state = field_text(replica, "state");
	const char *name =
		object_name(p, KIND_OXBOW_REPLICA,
			    pass_text(p, "%s.%s.%s", volume_name, node, field_text(replica, "pool")),
			    pass_text(p, "%s %s", field_text(volume, "id"), field_text(replica, "pool_id")));
	struct js *status = js_object();
	text_set(status, "volume", volume_name);
	text_set(status, "claim", field_text(volume, "claim"));
	text_set(status, "node", node);
	text_set(status, "pool", field_text(replica, "pool"));
	text_set(status, "state", state);
	text_set(status, "reason", field_text(replica, "reason"));
	if (!js_is_null(js_get(replica, "rebuild_percent")))
		js_set_u64(status, "rebuildPercent", field_u64(replica, "rebuild_percent"));
	const char *otherwise = strcmp(state, "unknown") == 0 ? "Unknown" : "False";
	condition_add(status, "InSync", strcmp(state, "in-sync") == 0 ? "True" : otherwise,
		      camel_case(p, state), field_text(replica, "reason"));
	object_put(p, KIND_OXBOW_REPLICA, name, status);
}

static const char *volume_message(struct pass *p, uint32_t index)
{
	const struct js *volume = js_at(p->volumes, index);
	const char *why = field_text(volume, "status.message"), *advice = field_text(volume, "status.advice");
	const char *command = field_text(volume, "status.command"), *note = field_text(volume, "status.note");
	bool has_stop = *why && why[strlen(why) - 1] == '.';
	const char *message =
		pass_text(p, "%s is %s%s%s%s", volume_label(p, index), field_text(volume, "health"),
			  *why ? ": " : "", why, has_stop ? "" : ".");
	if (*note)
		message = pass_text(p, "%s %c%s.", message, toupper((unsigned char)*note), note + 1);
	if (*advice)
		message = pass_text(p, "%s %s%s%s", message, advice, *command ? ": " : ".", command);
	return message;
}

static void volume_publish(struct pass *p, uint32_t index)
{
	const struct js *volume = js_at(p->volumes, index), *holders = field(volume, "lease.holders");
	const char *id = field_text(volume, "id"), *cause = field_text(volume, "status.reason");
	const char *name = object_name(p, KIND_OXBOW_VOLUME, field_text(volume, "name"), id);
	const struct js *pv = js_get(p->bound_pvs, id), *claim = field(pv, "spec.claimRef");
	struct js *status = js_object();
	text_set(status, "id", id);
	text_set(status, "claim", field_text(volume, "claim"));
	text_set(status, "formerClaim", field_text(volume, "former_claim"));
	text_set(status, "persistentVolume", kube_metadata(pv, "name"));
	text_set(status, "primary", field_text(volume, "node"));
	text_set(status, "reason", field_text(volume, "status.message"));
	size_set(status, "size", field_u64(volume, "size_bytes"));
	usage_set(status, "used", js_get(volume, "own_bytes"));
	js_set_text(status, "replicas",
		    pass_text(p, "%u/%u", (unsigned)field_u64(volume, "status.in_sync"),
			      (unsigned)field_u64(volume, "status.wanted")));
	const char *attached = "";
	for (size_t i = 0; i < js_length(holders); i++) {
		const struct js *holder = js_at(holders, i);
		attached = pass_text(p, "%s%s%s", attached, i ? "," : "",
				     field_text(holder, js_text(js_get(holder, "node")) ? "node" : "host"));
	}
	text_set(status, "attachedTo", attached);

	if (p->facts.volumes[index].is_served)
		condition_add(status, "Available", "True", "Serving", "");
	else
		condition_add(status, "Available",
			      field_is(volume, "health", "unknown") ? "Unknown" : "False",
			      *cause ? cause : "NotKnown", field_text(volume, "status.message"));
	health_publish(p, KIND_OXBOW_VOLUME, name, status, "Volume", field_text(volume, "health"),
		       (struct notice){.subject = pass_text(p, "%s %s", id, field_text(claim, "uid")),
				       .about = claim,
				       .cause = cause,
				       .message = volume_message(p, index)});
	/* CSI has no way to warn of a volume that it has created. */
	if (claim && *field_text(volume, "too_small_pool"))
		notice_send(p,
			    &(struct notice){
				    .subject = pass_text(p, "%s %s size", id, field_text(claim, "uid")),
				    .about = claim,
				    .is_warning = true,
				    .reason = "VolumeLargerThanPool",
				    .message = pass_text(
					    p,
					    "%s is larger than pool %s can hold, and a replica cannot span "
					    "pools. Writes fail once that pool is full.",
					    volume_label(p, index), field_text(volume, "too_small_pool"))});
	object_put(p, KIND_OXBOW_VOLUME, name, status);

	const struct js *replicas = field(volume, "status.replicas");
	for (size_t i = 0; i < js_length(replicas); i++)
		replica_publish(p, volume, name, js_at(replicas, i));
}

static void orphan_publish(struct pass *p, const struct js *pv)
{
	const char *id = field_text(pv, "spec.csi.volumeHandle");
	const struct js *claim = field(pv, "spec.claimRef");
	notice_send(p, &(struct notice){
			       .subject = pass_text(p, "%s %s", id, field_text(claim, "uid")),
			       .about = claim,
			       .is_warning = true,
			       .reason = "VolumeMissing",
			       .message = pass_text(
				       p,
				       "Oxbow has no record of volume %s. If the metastore was lost, start "
				       "every node that has a replica of it. See: oxbow cluster rebuild-meta",
				       id)});
}

void statuses_publish(struct pass *p)
{
	for (size_t i = 0; i < js_length(p->pools); i++)
		pool_publish(p, js_at(p->pools, i));
	for (uint32_t i = 0; i < p->facts.volume_count; i++)
		volume_publish(p, i);
	for (size_t i = 0; i < js_length(p->orphaned_pvs); i++)
		orphan_publish(p, js_at(p->orphaned_pvs, i));
	objects_prune(p, KIND_OXBOW_POOL);
	objects_prune(p, KIND_OXBOW_VOLUME);
	objects_prune(p, KIND_OXBOW_REPLICA);
}
