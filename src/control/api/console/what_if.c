/* what_if.c: GET /v1/nodes/{node}/what-if: the manager's prediction for replicated volumes, and the node's local volumes, which nothing moves. */
#include "control/api/console/routes_console.h"
#include "control/backup/backup_protection.h"
#include "control/manager/manager_what_if.h"
#include "control/record/pool_ref.h"
#include "control/record/record.h"
#include "control/api/health/volume_entries.h"

static const char *const outcome_names[OUTCOME_COUNT] = {[OUTCOME_UNAVAILABLE] = "unavailable",
							 [OUTCOME_DEGRADED] = "degraded",
							 [OUTCOME_STAYS] = "stays",
							 [OUTCOME_REBUILT] = "rebuilt",
							 [OUTCOME_MOVED] = "moved"};

struct scenario {
	const struct node *node;
	struct backups *backups;
	uint64_t limit, moved_bytes, unmeasured_count, single_replica_count, counts[OUTCOME_COUNT];
	struct js *volumes[OUTCOME_COUNT];
};

static void loss_describe(struct backups *b, const struct uuid *id, struct js *o)
{
	char source[JOB_SUBJECT_SIZE];
	struct text reason = {0};
	const uint64_t own_ns = backup_protection_of(b, id).wall_ns;
	const uint64_t source_ns = own_ns ? 0 : backup_restored_from(b, id, source);
	text_add(&reason, "if the node never returns, ");
	if (own_ns)
		text_add(&reason, "all that was written since the last backup is lost");
	else if (source_ns)
		text_printf(&reason, "all that was written since it was restored from %s is lost", source);
	else /* another volume's backup may still have some of its data */
		text_add(&reason, "the volume is lost: it has no other in-sync replica and no usable backup "
				  "of its own");
	js_set_time(o, "last_backup", u64_or(own_ns, source_ns));
	js_set_text(o, "reason", text_get(&reason));
	text_free(&reason);
}

static void scenario_add(struct scenario *s, const struct uuid *id, const char *name,
			 const struct what_if *result)
{
	char node[NODE_NAME_SIZE], pool[POOL_REF_SIZE];
	s->moved_bytes += result->moved_bytes;
	s->unmeasured_count += result->is_unmeasured;
	s->single_replica_count += result->sources_left == 1;
	if (s->counts[result->outcome]++ >= s->limit)
		return;
	struct js *o = js_object(), *pools = js_array();
	js_set_uuid(o, "id", id);
	js_set_text(o, "name", name);
	js_set_text(o, "outcome", outcome_names[result->outcome]);
	js_set_text(o, "new_primary",
		    uuid_is_nil(&result->primary_id) ? NULL : node_call(s->node, &result->primary_id, node));
	for (uint32_t i = 0; i < result->pool_count; i++)
		js_push_text(pools, facts_pool_ref(node_facts(s->node), &result->pools[i], pool));
	js_set(o, "new_replicas", pools);
	js_set_u64(o, "moved_bytes", result->moved_bytes);
	js_set_bool(o, "is_unmeasured", result->is_unmeasured);
	js_set_bool(o, "loses_data", result->loses_data);
	js_set_time(o, "last_backup", 0);
	js_set_text(o, "reason", result->reason);
	if (result->lacks_pool)
		js_set_text(o, "cause", "NoPool");
	if (result->loses_data)
		loss_describe(s->backups, id, o);
	js_push(s->volumes[result->outcome], o);
}

static void replicated_add(void *ctx, const struct fact_volume *v, const struct what_if *result)
{
	scenario_add(ctx, &v->id, v->name, result);
}

static struct js *show_scenario(struct call *c, const struct uuid *subject_id, enum what_if_event event)
{
	struct scenario s = {
		.node = c->api->node, .backups = c->api->backups, .limit = arg_number(c, "limit", 1000)};
	const struct what_if local = {.outcome = event == WHAT_IF_LOST ? OUTCOME_UNAVAILABLE : OUTCOME_STAYS,
				      .loses_data = event == WHAT_IF_LOST,
				      .reason = "it is a local volume, without replicas"};
	size_t count;
	for (int i = 0; i < OUTCOME_COUNT; i++)
		s.volumes[i] = js_array();
	struct volume_entry *all = volume_entries(c->api->node, &count);
	for (size_t i = 0; i < count; i++)
		if (!all[i].is_replicated && uuid_equal(&all[i].node_id, subject_id))
			scenario_add(&s, &all[i].id, all[i].name, &local);
	free(all);
	manager_what_if(c->api->manager, subject_id, event, replicated_add, &s);

	struct js *o = js_object(), *counts = js_object(), *volumes = js_array();
	for (int i = 0; i < OUTCOME_COUNT; i++) {
		js_set_u64(counts, outcome_names[i], s.counts[i]);
		js_push_all(volumes, s.volumes[i]);
		js_free(s.volumes[i]);
	}
	c->shown += (unsigned)js_length(volumes);
	js_set(o, "counts", counts);
	js_set_u64(o, "moved_bytes", s.moved_bytes);
	js_set_u64(o, "unmeasured_count", s.unmeasured_count);
	if (event == WHAT_IF_LOST)
		js_set_u64(o, "single_replica_count", s.single_replica_count);
	js_set(o, "volumes", volumes);
	return o;
}

int node_what_if_get(struct call *c)
{
	struct node *n = c->api->node;
	char name[NODE_NAME_SIZE];
	struct uuid id;
	backup_targets_check(c->api->backups);
	node_facts_catch_up(n);
	if (!node_facts(n))
		return node_meta_away(n, &c->why);
	int err = node_resolve(n, param(c, 0), &id, &c->why);
	if (err)
		return err;
	c->result = js_object();
	js_set_text(c->result, "node", node_call(n, &id, name));
	js_set(c->result, "lost", show_scenario(c, &id, WHAT_IF_LOST));
	js_set(c->result, "drained", show_scenario(c, &id, WHAT_IF_DRAINED));
	return 0;
}
