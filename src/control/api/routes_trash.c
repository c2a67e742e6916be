/* routes_trash.c: see routes_trash.h. The node that is asked asks every node, and each answers for its own pools. */
#include "control/api/routes_trash.h"

#include "control/api/placement_warnings.h"
#include "control/api/routes_schedules.h"
#include "control/volume/trash.h"
#include "control/volume/volume_io.h"

#include <stdio.h>

#define POOL_ASK_NS (2 * NS_PER_S)

static int field_compare(const void *a, const void *b, const char *field)
{
	return strcmp(document_text(*(struct js *const *)a, field),
		      document_text(*(struct js *const *)b, field));
}

/* A pool that was offline has a later time than that of the deletion, so the first of an id counts. */
static int by_id(const void *a, const void *b)
{
	return field_compare(a, b, "id") ?: field_compare(a, b, "deleted");
}

static int latest_first(const void *a, const void *b)
{
	return field_compare(b, a, "deleted") ?: field_compare(a, b, "id");
}

/* {"entries", "left_out"}, with one element for all replicas of a volume. */
static struct js *entries_gather(struct call *c, const char *ref)
{
	struct elsewhere *nodes = elsewhere_every(c->api->node, NULL);
	struct text target = {0};
	query_add(&target, *ref ? "/v1/trash?volume=" : "/v1/trash", ref);
	elsewhere_fetch(c->api, c->request->caller, nodes, text_get(&target),
			0); /* an undo may have been passed on */
	text_free(&target);
	struct js *result = js_object(), *found = js_array(), *list = js_array();
	js_set(result, "entries", list);
	js_set(result, "left_out", elsewhere_unknown_add(c->api, elsewhere_left_out(c->api, nodes)));
	for (uint32_t i = 0; i < nodes->count; i++) {
		js_push_all(found, js_get(nodes->of[i].answer, "entries"));
		js_push_all(js_get(result, "left_out"), js_get(nodes->of[i].answer, "left_out"));
	}
	size_t count = 0, distinct = 0;
	struct js **all = mem_alloc((js_length(found) + 1) * sizeof(struct js *));
	for (size_t i = 0; i < js_length(found); i++)
		if (js_is_array(js_get(js_at(found, i), "pools")))
			all[count++] = js_at(found, i);
	qsort(all, count, sizeof(struct js *), by_id);
	for (size_t i = 0; i < count; i++) {
		if (distinct && field_compare(&all[distinct - 1], &all[i], "id") == 0)
			js_push_all(js_get(all[distinct - 1], "pools"), js_get(all[i], "pools"));
		else
			all[distinct++] = all[i];
	}
	qsort(all, distinct, sizeof(struct js *), latest_first);
	for (size_t i = 0; i < distinct; i++)
		js_push_also(list, all[i]);
	free(all);
	js_free(found);
	elsewhere_free(nodes);
	return result;
}

int trash_get(struct call *c)
{
	if (!c->request->is_passed_on) {
		c->result = entries_gather(c, arg_text(c, "volume"));
		return 0;
	}
	result_list(c, "entries", js_array());
	js_set(c->result, "left_out", js_array());
	trash_list(c->api->node, arg_text(c, "volume"), js_get(c->result, "entries"),
		   js_get(c->result, "left_out"));
	return 0;
}

static int entry_param(struct call *c, struct uuid *id)
{
	if (uuid_parse(param(c, 0), id) == 0)
		return 0;
	why_set(&c->why, OXE_NOENT, "\"%.80s\" is not the id of an entry in the trash", param(c, 0));
	why_hint(&c->why, "see 'oxbow trash list'");
	return OXE_NOENT;
}

/* A node with the entry, which becomes the primary: this one if it can, and rather one that is in service. */
static int holder_find(struct call *c, const struct uuid *entry_id, struct uuid *holder_id)
{
	const struct node *n = c->api->node;
	char id[UUID_TEXT_LEN + 1];
	struct js *found = entries_gather(c, uuid_format(entry_id, id));
	const struct js *pools = js_get(document_element(js_get(found, "entries"), "id", id), "pools");
	const char *missing = js_text(js_at(js_get(found, "left_out"), 0));
	int best = 0, err = 0;
	for (size_t i = 0; i < js_length(pools); i++) {
		const struct uuid candidate = document_uuid(js_at(pools, i), "node_id");
		const struct fact_node *f = node_facts(n) ? facts_node(node_facts(n), &candidate) : NULL;
		const int rank = 1 + uuid_equal(&candidate, node_id(n)) + 2 * (f && !f->duty);
		if (rank > best) {
			best = rank;
			*holder_id = candidate;
		}
	}
	if (!best) {
		err = missing ? why_set(&c->why, OXE_NOTREADY,
					"entry %s was not found, but the trash of %s cannot be read", id,
					missing)
			      : why_set(&c->why, OXE_NOENT, "the trash has no entry %s", id);
		why_hint(&c->why, "see 'oxbow trash list'");
	}
	js_free(found);
	return err;
}

int trash_undelete_post(struct call *c)
{
	struct node *n = c->api->node;
	const char *name = arg_text_or_null(c, "name");
	struct uuid entry_id, holder_id = *node_id(n);
	char id[UUID_TEXT_LEN + 1];
	struct node_volume v;
	int err = entry_param(c, &entry_id);
	if (err)
		return err;
	node_facts_catch_up(n);
	const struct fact_volume *earlier = trash_undeleted_find(n, &entry_id);
	if (earlier && name && strcmp(name, earlier->name) != 0)
		return why_set(&c->why, OXE_EXISTS, "it has already been undeleted, as \"%s\"",
			       earlier->name);
	if (earlier && earlier->state != FACT_LIVE)
		return why_set(&c->why, OXE_NOTREADY, "it was undeleted as \"%s\", which is still %s",
			       earlier->name, fact_state_name(earlier->state));
	if (!earlier && !c->request->is_passed_on)
		err = holder_find(c, &entry_id, &holder_id);
	if (err)
		return err;
	if (!uuid_equal(&holder_id, node_id(n)))
		return call_forward(c, &holder_id);
	struct js *strays = js_array();
	err = earlier ? node_volume_get(n, uuid_format(&earlier->id, id), &v, &c->why)
		      : trash_undelete(n, &entry_id, name, &v, strays, &c->why);
	if (err) {
		js_free(strays);
		return err;
	}
	if (!node_facts(n) || !facts_volume(node_facts(n), &v.info.id))
		inventory_await(n, &v.pool_id, &v.info.id);
	c->result = show_volume(c->api, &v);
	scheduled_result_warn(c);
	size_warn(c, &v, v.info.size_bytes);
	for (size_t i = 0; i < js_length(strays); i++)
		result_warn(c,
			    "snapshot %s is no longer part of its group, so no schedule or group deletion "
			    "removes it. "
			    "To delete it: oxbow snapshot delete %s%s%s@%s",
			    js_text(js_at(strays, i)), document_text(c->result, "pool"),
			    *document_text(c->result, "pool") ? "/" : "", v.info.name,
			    js_text(js_at(strays, i)));
	js_free(strays);
	return 0;
}

/* The entry `wanted`, or else the latest, of that volume's reverts. A deleted volume may have had its id, and another key. */
static const struct js *revert_entry_choose(const struct js *entries, const struct volume_io *io,
					    const char *wanted, bool is_recorded)
{
	for (size_t i = 0; i < js_length(entries); i++) {
		const struct js *e = js_at(entries, i);
		const struct uuid volume_id = document_uuid(e, "volume_id");
		uint64_t deleted_ns;
		if (document_is(e, "cause", "revert") && uuid_equal(&volume_id, &io->id) &&
		    (!*wanted || document_is(e, "id", wanted)) &&
		    (is_recorded || (js_time(js_get(e, "deleted"), &deleted_ns) &&
				     deleted_ns / NS_PER_S >= io->created_wall_ns / NS_PER_S)))
			return e;
	}
	return NULL;
}

/* The copy reads the entry from a pool of the primary. Nothing is attached, so no client notices the move. */
static int primary_move_to_entry(struct call *c, const struct volume_io *io, const struct uuid *entry_id)
{
	struct node *n = c->api->node;
	char id[UUID_TEXT_LEN + 1], holder[UUID_TEXT_LEN + 1], name[NODE_NAME_SIZE];
	struct uuid holder_id;
	struct node_volume v;
	int err = holder_find(c, entry_id, &holder_id);
	if (err)
		return err;
	const struct fact_volume *f = facts_volume(node_facts(n), &io->id);
	if (!f || !uuid_is_nil(&f->pinned_home_id)) {
		node_call(n, &holder_id, name);
		why_set(&c->why, OXE_BUSY,
			"the previous content of \"%s\" is on node %s, and the volume is pinned to another",
			io->name, name);
		why_hint(&c->why, "move it first: oxbow volume move %s --to %s", io->name, name);
		return OXE_BUSY;
	}
	err = node_volume_move(n, uuid_format(&io->id, id), uuid_format(&holder_id, holder), false, &v,
			       &c->why);
	return err ? err : call_forward(c, &holder_id);
}

int undo_entry_find(void *call, const struct volume_io *io, const struct uuid *latest_id,
		    struct uuid *entry_id, uint64_t *size_bytes)
{
	struct call *c = call;
	char id[UUID_TEXT_LEN + 1], wanted[UUID_TEXT_LEN + 1] = "";
	const bool is_named = *arg_text(c, "entry_id");
	const struct uuid wanted_id = is_named ? arg_uuid_or_new(c, "entry_id") : *latest_id;
	const bool is_recorded = !uuid_is_nil(latest_id) && uuid_equal(&wanted_id, latest_id);
	if (is_named || is_recorded)
		uuid_format(&wanted_id, wanted);
	struct js *found = entries_gather(c, uuid_format(&io->id, id));
	const struct js *entry = revert_entry_choose(js_get(found, "entries"), io, wanted, is_recorded);
	const char *missing = js_text(js_at(js_get(found, "left_out"), 0));
	int err = 0;
	*entry_id = document_uuid(entry, "id");
	*size_bytes = document_u64(entry, "size_bytes");
	if (!entry) {
		err = why_set(&c->why, OXE_NOENT,
			      is_recorded
				      ? "cannot undo the latest revert of \"%s\": its previous content has "
					"expired, gave way in a full pool, was purged or never kept, or is a "
					"volume of its own by now%s%s"
			      : is_named ? "the trash has no such entry from a revert of \"%s\"%s%s"
					 : "the trash has nothing from a revert of \"%s\"%s%s",
			      io->name, missing ? ", unless it is in the unreadable trash of " : "",
			      missing ? missing : "");
		why_hint(&c->why,
			 "see 'oxbow trash list %s', 'oxbow snapshot list %s' and 'oxbow backup list %s'",
			 io->name, io->name, io->name);
	}
	js_free(found);
	return err || trash_pool_with(c->api->node, entry_id) ? err : primary_move_to_entry(c, io, entry_id);
}

/* As pool_stats has it. False: the pool does not say. */
static bool trash_limit_get(struct call *c, const struct uuid *pool_id, uint64_t *limit_bytes)
{
	struct node *n = c->api->node;
	char id[UUID_TEXT_LEN + 1], target[64];
	struct node_pool_info own;
	struct node_why ignored;
	if (node_pool_get(n, uuid_format(pool_id, id), &own, &ignored) == 0) {
		*limit_bytes = own.stats.trash_limit_bytes;
		return own.has_stats;
	}
	const struct fact_pool *pool = facts_pool(node_facts(n), pool_id);
	if (!pool || !node_is_alive(n, &pool->node_id))
		return false;
	const struct uuid holder_id = pool->node_id;
	struct js *answer;
	snprintf(target, sizeof(target), "/v1/pools/%s", id);
	(void)elsewhere_send(c->api, &holder_id, "GET", target, NULL, POOL_ASK_NS, &answer, &ignored);
	const bool has_space = js_is_object(js_get(answer, "space"));
	if (!js_u64(js_get(js_get(answer, "space"), "trash_limit_bytes"), limit_bytes))
		*limit_bytes = UINT64_MAX;
	js_free(answer);
	return has_space;
}

int trash_space_check(struct call *c, const struct node_volume *v, bool is_revert)
{
	const uint64_t data_bytes = !node_volume_has_usage(v) ? v->info.size_bytes
				    : is_revert		      ? v->info.head_bytes
							      : v->info.own_bytes;
	if (arg_bool(c, "purge") || !node_facts(c->api->node) || !trash_keep_s(node_facts(c->api->node)) ||
	    (!data_bytes && (is_revert || !v->info.is_clone)))
		return 0;
	/* One in-sync replica in the trash is enough. This node's costs no request, so it is asked first. */
	struct uuid pools[VIEW_REPLICAS_MAX] = {v->pool_id};
	uint32_t count = !v->is_mirrored;
	for (uint32_t i = 0; v->is_mirrored && i < v->mirror.copy_count; i++) {
		const struct node_copy_info *r = &v->mirror.copies[i];
		if (strcmp(r->role, "member") != 0)
			continue;
		const uint32_t at = strcmp(r->node_name, v->mirror.home_name) == 0 ? 0 : count;
		pools[count++] = pools[at];
		pools[at] = r->pool_id;
	}
	bool is_full = false;
	for (uint32_t i = 0; i < count; i++) {
		uint64_t limit_bytes;
		if (!trash_limit_get(c, &pools[i], &limit_bytes))
			continue;
		if (limit_bytes && data_bytes <= limit_bytes)
			return 0;
		is_full = true;
	}
	if (!is_full)
		return 0;
	why_set(&c->why, OXE_NOSPC,
		"%s \"%s\" could not be undone: its pools, or the file systems that hold them, have too "
		"little free space for the trash",
		is_revert ? "reverting" : "deleting", v->info.name);
	why_hint(&c->why, "add --purge to do it for good, or free some space; see 'oxbow pool list'");
	c->why.reason = TRASH_FULL;
	return OXE_NOSPC;
}

int trash_delete(struct call *c)
{
	struct uuid entry_id;
	int err = entry_param(c, &entry_id);
	if (err || c->request->is_passed_on)
		return result_none(c, err ? err : trash_purge(c->api->node, &entry_id, &c->why));
	struct elsewhere *nodes = elsewhere_every(c->api->node, NULL);
	char name[NODE_NAME_SIZE];
	nodes->method = "DELETE";
	elsewhere_get(c, nodes, c->request->target);
	for (uint32_t i = 0; i < nodes->count; i++) {
		if (nodes->of[i].status == 204)
			continue;
		err = why_set(&c->why, OXE_NOTREADY,
			      "node %s has not confirmed the purge, and may keep the data until it expires",
			      node_call(c->api->node, &nodes->of[i].id, name));
		why_hint(&c->why, "repeat the command when that node is back");
	}
	elsewhere_free(nodes);
	return result_none(c, err);
}
