/* facts.c: reads the daemon and Kubernetes, and puts what they say in the planner's terms. */
#include "operator/operator_impl.h"

#include "base/text.h"

static const char *const duty_names[PLAN_DUTIES] = {"serves", "cordoned", "draining", "maintenance"};

const char *duty_name(enum plan_duty duty)
{
	return duty_names[duty];
}

static enum plan_duty duty_named(const char *name)
{
	for (enum plan_duty duty = 0; duty < PLAN_DUTIES; duty++)
		if (strcmp(duty_names[duty], name) == 0)
			return duty;
	return PLAN_SERVES;
}

struct js *memory_encode(const struct plan_memory *m)
{
	struct js *o = js_object();
	js_set_bool(o, "wasInKubernetes", m->was_in_kubernetes);
	js_set_bool(o, "replaced", m->is_replaced);
	js_set_bool(o, "drained", m->is_drained);
	if (m->duty_left != PLAN_SERVES)
		js_set_text(o, "dutyLeft", duty_name(m->duty_left));
	if (m->duty_set != PLAN_SERVES || m->duty_left != PLAN_SERVES) {
		js_set_text(o, "dutySet", duty_name(m->duty_set));
		js_set_text(o, "dutyBefore", duty_name(m->duty_before));
	}
	return o;
}

/* This term's, else what an earlier leader stored. So deleting an OxbowNode loses nothing. */
static struct plan_memory memory_of(struct pass *p, const char *node_id, const struct js *objects)
{
	const struct js *o = js_get(js_get(p->op->node_states, node_id), "memory");
	for (size_t i = 0; !o && i < js_length(objects); i++)
		if (field_is(js_at(objects, i), "status.id", node_id))
			o = field(js_at(objects, i), "status.operator");
	return (struct plan_memory){.was_in_kubernetes = js_true(js_get(o, "wasInKubernetes")),
				    .is_replaced = js_true(js_get(o, "replaced")),
				    .is_drained = js_true(js_get(o, "drained")),
				    .duty_set = duty_named(field_text(o, "dutySet")),
				    .duty_left = duty_named(field_text(o, "dutyLeft")),
				    .duty_before = duty_named(field_text(o, "dutyBefore"))};
}

const char *volume_label(const struct pass *p, uint32_t volume)
{
	const struct js *v = js_at(p->volumes, volume);
	return field_text(v, js_text(js_get(v, "claim")) ? "claim" : "name");
}

static uint32_t index_of(const struct js *indexes, const char *key)
{
	uint64_t index;
	return js_u64(js_get(indexes, key), &index) ? (uint32_t)index : PLAN_NONE;
}

static struct plan_node node_facts(struct pass *p, const struct js *node, const struct js *objects)
{
	const char *id = field_text(node, "id"), *name = field_text(node, "name");
	const struct js *kube = js_get(p->kube[KIND_NODE], name);
	const char *allowed = note_of(kube, "annotations", GROUP "/allow-outage");
	uint64_t gone_since_ns = field_u64(js_get(p->op->node_states, id), "gone_since_ns");
	struct plan_node n = {.name = name,
			      .duty = duty_named(field_text(node, "duty")),
			      .has_heartbeat = js_true(js_get(node, "is_alive")),
			      .is_reachable = !field_is(node, "health", "unavailable"),
			      .has_pool = field_u64(node, "pool_count") > 0,
			      .is_lost = js_true(js_get(node, "is_lost")),
			      .is_in_kubernetes = kube != NULL,
			      .is_cordoned = js_true(field(kube, "spec.unschedulable")),
			      .allows_outage = strcasecmp(allowed, "true") == 0,
			      .gone_ns = gone_since_ns ? rt_now_exact_ns(p->op->rt) - gone_since_ns : 0,
			      .memory = memory_of(p, id, objects)};
	const struct js *conditions = field(kube, "status.conditions");
	for (size_t i = 0; i < js_length(conditions); i++)
		n.is_not_ready |= field_is(js_at(conditions, i), "type", "Ready") &&
				  !field_is(js_at(conditions, i), "status", "True");
	if (mark_find(&p->op->options, kube, &n.mark))
		n.is_cordoned = true; /* some tools drain without a cordon */
	/* The eviction of one of its two guards is the only sign that a queued node's turn has come. */
	if (n.mark == PLAN_REPLACE_LATER && (!p->op->options.guard_template || guard_was_evicted(p, id)))
		n.mark = PLAN_REPLACE;
	kubelet_facts(p->op, &n);
	return n;
}

/* `nodes` has the index of each node by its id, and by the ids of its pools. */
static struct plan_volume volume_facts(const struct js *volume, const struct js *nodes)
{
	const struct js *replicas = field(volume, "status.replicas");
	struct plan_volume v = {.primary = index_of(nodes, field_text(volume, "node_id")),
				.is_served = field_is(volume, "health", "healthy") ||
					     field_is(volume, "health", "degraded") ||
					     field_is(volume, "health", "rebuilding"),
				.enforces_lease = js_is_object(js_get(volume, "lease")) &&
						  !js_length(field(volume, "lease.warnings")),
				.min_in_sync = (uint32_t)field_u64(volume, "mirror.min_in_sync"),
				.was_leased = field_u64(volume, "lease.generation") > 0,
				.replica_count = (uint32_t)u64_min(js_length(replicas), PLAN_REPLICAS_MAX)};
	for (uint32_t i = 0; i < v.replica_count; i++)
		v.replicas[i] = (struct plan_replica){
			.node = index_of(nodes, field_text(js_at(replicas, i), "pool_id")),
			.is_in_sync = field_is(js_at(replicas, i), "state", "in-sync")};
	return v;
}

static void claims_index(struct pass *p)
{
	struct js *volumes = pass_keep(p, js_object());
	const struct js *pvs = pass_keep(p, values_of(p->kube[KIND_PV]));
	p->bound_pvs = pass_keep(p, js_object());
	p->orphaned_pvs = pass_keep(p, js_array());
	p->volume_of_claim = pass_keep(p, js_object());
	for (size_t i = 0; i < js_length(p->volumes); i++)
		js_set_u64(volumes, field_text(js_at(p->volumes, i), "id"), i);
	for (size_t i = 0; i < js_length(pvs); i++) {
		struct js *pv = js_at(pvs, i);
		const char *id = field_text(pv, "spec.csi.volumeHandle");
		if (!field_is(pv, "spec.csi.driver", DRIVER) || !field_is(pv, "status.phase", "Bound"))
			continue;
		if (!js_get(volumes, id)) {
			js_push_also(p->orphaned_pvs, pv);
			continue;
		}
		js_set_also(p->bound_pvs, id, pv);
		js_set_also(p->volume_of_claim,
			    pass_text(p, "%s/%s", field_text(pv, "spec.claimRef.namespace"),
				      field_text(pv, "spec.claimRef.name")),
			    js_get(volumes, id));
	}
}

/* The holder of a ReadWriteMany file system's lease serves it, and gives way when it leaves service. That needs another client. */
static void nfs_server_find(struct pass *p, const struct js *volume, const struct js *nodes,
			    struct plan_volume *v)
{
	const struct js *spec = js_get(js_get(p->bound_pvs, field_text(volume, "id")), "spec");
	const struct js *modes = js_get(spec, "accessModes");
	const char *holder = field_text(js_at(field(volume, "lease.holders"), 0), "node_id");
	v->nfs_server = index_of(nodes, holder);
	if (v->nfs_server == PLAN_NONE || field_is(spec, "volumeMode", "Block"))
		return;
	v->has_nfs_server |= js_has_text(modes, "ReadWriteMany");
	if (!v->has_nfs_server || !p->facts.nodes[v->nfs_server].is_cordoned)
		return;
	const struct js *clients = js_get(
		pass_keep(p,
			  daemon_read(p->op, pass_text(p, "/v1/volumes/%s/share", field_text(volume, "id")))),
		"clients");
	v->has_nfs_server = false;
	for (size_t i = 0; i < js_length(clients); i++) {
		const struct js *client = js_at(clients, i);
		v->has_nfs_server |=
			!field_is(client, "node_id", holder) && field_is(client, "state", "online") &&
			js_true(js_get(client, "is_in_service")) && !js_true(js_get(client, "is_revoked"));
	}
}

static struct plan_verdict verdict_read(void *ctx, uint32_t node, const bool *may_go_down)
{
	struct pass *p = ctx;
	struct text target = {0};
	text_printf(&target, "/v1/reboot-check?node=%s", field_text(js_at(p->nodes, node), "id"));
	for (uint32_t i = 0, listed = 0; i < p->facts.node_count; i++)
		if (may_go_down[i])
			text_printf(&target, "%s%s",
				    listed++ ? "," : "&down=", field_text(js_at(p->nodes, i), "id"));
	const struct js *answer =
		js_at(js_get(pass_keep(p, daemon_read(p->op, text_get(&target))), "nodes"), 0);
	text_free(&target);
	if (!answer)
		return (struct plan_verdict){0};

	const struct js *obstacles = js_get(answer, "obstacles"), *worst = js_at(obstacles, 0);
	struct plan_verdict v = {.is_known = true,
				 .is_held = field_is(answer, "state", "blocked") ||
					    field_is(answer, "state", "waiting"),
				 .volume = PLAN_NONE,
				 .reason = field_text(worst, "reason"),
				 .message = field_text(worst, "message"),
				 .hint = field_text(worst, "hint")};
	for (size_t i = 0; i < js_length(obstacles); i++) {
		v.is_unprepared |= field_is(js_at(obstacles, i), "state", "unprepared");
		v.has_device |= field_is(js_at(obstacles, i), "reason", "DeviceAttached");
		v.loses_pool |= field_is(js_at(obstacles, i), "reason", "PoolFileDeleted");
	}
	for (uint32_t i = 0; i < p->facts.volume_count && !field_is(worst, "state", "ready"); i++)
		if (field_is(js_at(p->volumes, i), "id", field_text(worst, "volume_id")))
			v.volume = i;
	return v;
}

static bool daemon_gather(struct pass *p)
{
	const struct js *cluster = pass_keep(p, daemon_read(p->op, "/v1/health/cluster"));
	if (!js_true(js_get(cluster, "has_metastore")))
		return false;
	p->nodes = js_get(cluster, "nodes");
	p->pools = js_get(cluster, "pools");

	/* Asking costs every node a request, and matters only for one that is being removed. */
	bool any_leaves = false;
	for (size_t i = 0; i < js_length(p->nodes); i++) {
		const struct js *node = js_at(p->nodes, i);
		any_leaves |= field_is(node, "duty", "draining");
	}
	if (any_leaves)
		p->attachments = js_get(pass_keep(p, daemon_read(p->op, "/v1/attachments")), "attachments");
	p->volumes = js_get(pass_keep(p, daemon_read(p->op, "/v1/volumes?all=true")), "volumes");
	return js_length(p->nodes) && p->volumes && (p->attachments || !any_leaves);
}

bool facts_gather(struct pass *p)
{
	for (enum kind kind = 0; kind < KINDS; kind++) {
		p->kube[kind] = pass_keep(p, cache_snapshot(&p->op->caches[kind]));
		if (!p->kube[kind])
			return false;
	}
	if (!daemon_gather(p))
		return false;

	uint32_t node_count = (uint32_t)js_length(p->nodes), volume_count = (uint32_t)js_length(p->volumes);
	struct plan_node *nodes = mem_zalloc(node_count * sizeof(*nodes));
	struct plan_volume *volumes = mem_zalloc((volume_count + 1) * sizeof(*volumes));
	struct js *indexes = pass_keep(p, js_object());
	const struct js *objects = pass_keep(p, values_of(p->kube[KIND_OXBOW_NODE]));
	for (uint32_t i = 0; i < node_count; i++) {
		nodes[i] = node_facts(p, js_at(p->nodes, i), objects);
		js_set_u64(indexes, field_text(js_at(p->nodes, i), "id"), i);
	}
	for (size_t i = 0; i < js_length(p->pools); i++) {
		const struct js *pool = js_at(p->pools, i);
		uint32_t node = index_of(indexes, field_text(pool, "node_id"));
		if (node == PLAN_NONE)
			continue;
		nodes[node].has_local_volumes |= js_true(field(pool, "record.has_volumes"));
		if (js_get(pool, "record")) /* a disk that was moved is still listed by its old node */
			js_set_u64(indexes, field_text(pool, "id"), node);
	}
	for (uint32_t i = 0; i < volume_count; i++)
		volumes[i] = volume_facts(js_at(p->volumes, i), indexes);
	p->facts = (struct plan_facts){.check = verdict_read,
				       .ctx = p,
				       .fail_over_ns = p->op->options.fail_over_ns,
				       .remove_after_ns = p->op->options.remove_after_ns,
				       .node_count = node_count,
				       .volume_count = volume_count,
				       .nodes = nodes,
				       .volumes = volumes};
	claims_index(p);
	for (uint32_t i = 0; i < volume_count; i++)
		nfs_server_find(p, js_at(p->volumes, i), indexes, &volumes[i]);
	return true;
}

void facts_free(struct pass *p)
{
	free((void *)(uintptr_t)p->facts.nodes);
	free((void *)(uintptr_t)p->facts.volumes);
}
