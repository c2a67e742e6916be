/*
 * routes_usage.c: see routes_usage.h.
 *
 * Counting a large volume takes minutes, so a request counts for COUNT_NS, and the next one goes on. Nothing is read while nobody asks.
 */
#include "control/api/routes_usage.h"

#include "base/array.h"
#include "control/record/document.h"
#include "control/volume/snapshot_cap.h"
#include "control/volume/volume_space.h"

#include <stdio.h>

#define COUNT_NS      NS_PER_S
#define REPLY_NS      (3 * NS_PER_S)  /* of another node, for a list */
#define PAGE_REPLY_NS (60 * NS_PER_S) /* and for a part of a range */
#define ENTRY_BYTES   KiB	      /* of memory, for each element of a reply */

static bool other_node_has(const struct node *n, const struct uuid *volume_id, struct uuid *node)
{
	*node = volume_space_node(n, volume_id);
	return !uuid_is_nil(node) && !uuid_equal(node, node_id(n));
}

/* ---- each snapshot of some volumes ---- */

struct entry {
	struct uuid id, volume_id, pool_id;
	struct snapshot_frees frees;
	int err;
};

/* False: it needs no further step. */
static bool entry_step(struct node *n, struct entry *e)
{
	struct node_why why;
	if (e->err || e->frees.state == FREES_EXACT)
		return false;
	struct node_pool *p = pool_by_id(n, &e->pool_id);
	e->err =
		p ? pool_enter_to_change(p, &why) : OXE_NOTREADY; /* which does not wait for a stalled disk */
	if (!e->err)
		e->err = pool_leave(p, node_pool_frees_step(p, &e->id, &e->frees));
	return true;
}

static int own_entries_add(struct call *c, struct js *list)
{
	struct node *n = c->api->node;
	struct entry *all = NULL;
	size_t count = 0, capacity = 0;
	for (size_t i = 0; i < c->ids.count; i++) {
		const struct node_pool *p = volume_pool_here(n, &c->ids.ids[i]);
		size_t found = 0;
		struct uuid *ids = p ? node_pool_snapshot_ids(p, &c->ids.ids[i], &found) : NULL;
		for (size_t k = 0; k < found; k++) {
			ARRAY_MAKE_SPACE(all, count, capacity);
			all[count++] = (struct entry){ids[k], c->ids.ids[i], p->id};
		}
		free(ids);
	}
	int err = call_memory_take(c, count * ENTRY_BYTES) ? OXE_NOMEM : 0;
	/* In turns, so that all get an estimate early, and neighbours find the pages that they share in the cache. Each request
	 * begins at another place, because it may not get through one round. */
	const uint64_t until_ns = rt_now_ns(node_rt(n)) + COUNT_NS;
	for (size_t at = until_ns / NS_PER_US, idle = 0;
	     !err && idle < count && rt_now_ns(node_rt(n)) < until_ns; at++)
		idle = entry_step(n, &all[at % count]) ? 0 : idle + 1;
	for (size_t i = 0; !err && i < count; i++) {
		const struct entry *e = &all[i];
		if (e->err)
			continue;
		struct js *o = js_object();
		js_set_uuid(o, "id", &e->id);
		js_set_uuid(o, "volume_id", &e->volume_id);
		js_set(o, "frees_bytes", js_null());
		if (e->frees.state != FREES_UNKNOWN)
			js_set_u64(o, "frees_bytes", e->frees.bytes);
		js_set_bool(o, "frees_is_exact", e->frees.state == FREES_EXACT);
		js_push(list, o);
		turn_take(&c->shown, 1);
	}
	free(all);
	return err;
}

int snapshot_space_list(struct call *c)
{
	struct node *n = c->api->node;
	struct js *list = js_array();
	result_list(c, "snapshots", list);
	if (c->request->is_passed_on)
		return own_entries_add(c, list);

	/* This node asks itself too, so that all count at the same time. */
	struct elsewhere *nodes = mem_zalloc(sizeof(*nodes));
	for (size_t i = 0; i < c->ids.count; i++) {
		char id[UUID_TEXT_LEN + 1];
		struct uuid source = *node_id(n);
		if (!volume_pool_here(n, &c->ids.ids[i]) && !other_node_has(n, &c->ids.ids[i], &source))
			continue;
		elsewhere_put(nodes, &source);
		char **target = &nodes->of[elsewhere_find(nodes, &source) - nodes->of].target, *was = *target;
		uuid_format(&c->ids.ids[i], id);
		*target =
			was ? mem_printf("%s,%s", was, id) : mem_printf("/v1/snapshot-space?volumes=%s", id);
		free(was);
	}
	nodes->deadline_ns = rt_now_ns(node_rt(n)) + REPLY_NS;
	elsewhere_get(c, nodes, NULL);
	for (uint32_t i = 0; i < nodes->count; i++)
		js_push_all(list, js_get(nodes->of[i].answer, "snapshots"));
	elsewhere_free(nodes);
	return 0;
}

/* ---- a range of snapshots ---- */

static int range_end_find(struct call *c, const struct node_pool *pool, const struct volume_ref *v,
			  const char *field, const struct uuid *ids, size_t count, size_t *at)
{
	char name[REF_TEXT_MAX];
	struct snapshot_info s;
	snprintf(name, sizeof(name), "%s", arg_text(c, field));
	snapshot_name_tidy(name);
	if (node_pool_snapshot_find(pool, &v->id, name, &s) == 0 || uuid_parse(name, &s.id) == 0)
		for (*at = 0; *at < count; ++*at)
			if (uuid_equal(&ids[*at], &s.id))
				return 0;
	why_set(&c->why, OXE_NOENT, "volume \"%s\" has no snapshot \"%.80s\"", v->name, name);
	why_hint(&c->why, "see 'oxbow snapshot list %s'", v->full_name);
	return OXE_NOENT;
}

static int range_count(struct call *c, struct node_pool *pool, const struct volume_ref *v)
{
	struct rt *rt = node_rt(c->api->node);
	const uint64_t until_ns = rt_now_ns(rt) + COUNT_NS;
	uint64_t offset_bytes = arg_number(c, "offset_bytes", 0), bytes = 0;
	size_t count, first = 0, last = 0;
	struct uuid *ids = node_pool_snapshot_ids(pool, &v->id, &count);
	int err = range_end_find(c, pool, v, "first", ids, count, &first);
	if (!err)
		err = range_end_find(c, pool, v, "last", ids, count, &last);
	if (!err && first > last) {
		err = why_set(&c->why, OXE_INVAL,
			      "snapshot \"%.80s\" of volume \"%s\" is newer than \"%.80s\"",
			      arg_text(c, "first"), v->name, arg_text(c, "last"));
		why_hint(&c->why, "name the older snapshot first");
	}
	while (!err && offset_bytes != FREES_END) {
		err = node_pool_range_frees_step(pool, ids + first, last - first + 1, &offset_bytes, &bytes);
		why_failed(&c->why, err, "cannot count the snapshots of volume \"%s\"", v->name);
		if (rt_now_ns(rt) >= until_ns)
			break;
	}
	free(ids);
	if (err)
		return err;
	c->result = js_object();
	js_set_text(c->result, "volume", v->name);
	js_set_u64(c->result, "snapshot_count", last - first + 1);
	js_set_u64(c->result, "frees_bytes", bytes);
	js_set(c->result, "next_offset_bytes", js_null());
	if (offset_bytes != FREES_END)
		js_set_u64(c->result, "next_offset_bytes", offset_bytes);
	return 0;
}

int snapshot_range_get(struct call *c)
{
	struct node *n = c->api->node;
	struct volume_ref v;
	struct uuid source;
	int err = volume_resolve(n, param(c, 0), &v, &c->why);
	if (err)
		return err;
	struct node_pool *p = volume_pool_here(n, &v.id);
	if (p) {
		err = pool_enter(p, &c->why);
		return err ? err : pool_leave(p, range_count(c, p, &v));
	}
	if (other_node_has(n, &v.id, &source))
		return call_forward(c, &source);
	why_set(&c->why, OXE_NOTREADY, "volume \"%s\" has no in-sync replica on a running node", v.name);
	why_hint(&c->why, "see 'oxbow volume why %s' and 'oxbow node list'", v.name);
	return OXE_NOTREADY;
}

int snapshot_frees_count(struct call *c, const struct snapshot_info *s, uint64_t *bytes)
{
	struct node *n = c->api->node;
	const struct node_pool *p = volume_pool_here(n, &s->volume_id);
	struct entry e = {.id = s->id};
	struct uuid source;
	if (p) {
		e.pool_id = p->id;
		while (entry_step(n, &e))
			continue;
	} else if (other_node_has(n, &s->volume_id, &source)) {
		char volume[UUID_TEXT_LEN + 1], id[UUID_TEXT_LEN + 1];
		uint64_t offset_bytes = 0;
		uuid_format(&s->id, id);
		do {
			struct js *part;
			char *target = mem_printf(
				"/v1/volumes/%s/snapshot-space?first=%s&last=%s&offset_bytes=%llu",
				uuid_format(&s->volume_id, volume), id, id, (unsigned long long)offset_bytes);
			if (elsewhere_send(c->api, &source, "GET", target, NULL, PAGE_REPLY_NS, &part,
					   &c->why) != 200)
				e.err = OXE_NOTREADY;
			e.frees.bytes += document_u64(part, "frees_bytes");
			offset_bytes = document_u64(part, "next_offset_bytes");
			js_free(part);
			free(target);
		} while (!e.err && offset_bytes);
	} else {
		return 0;
	}
	*bytes = e.frees.bytes;
	return why_failed(&c->why, e.err, "cannot count what deleting snapshot \"%s\" would free", s->name);
}

/* ---- a pool ---- */

static struct js *show_account(const struct node *n, const struct space_account *a)
{
	static const char *const fields[SPACE_USES] = {[SPACE_HEAD] = "head_bytes",
						       [SPACE_SNAPSHOTS] = "snapshot_bytes",
						       [SPACE_RECOVERY] = "recovery_bytes",
						       [SPACE_CLONES] = "for_clones_bytes",
						       [SPACE_DELETING] = "deleting_bytes"};
	struct js *o = js_object();
	struct uuid id = a->volume_id;
	const char *kind = uuid_is_nil(&id) ? "deleted" : "local", *name = *a->name ? a->name : NULL;
	if (pool_name_is_system(a->name)) {
		/* A rebuilding replica takes new writes in a second volume, whose name ends with the id of the first. */
		const char *dash = strchr(a->name, '-');
		if (!dash || uuid_parse(dash + 1, &id) != 0)
			id = a->volume_id;
		const struct fact_volume *record = node_facts(n) ? facts_volume(node_facts(n), &id) : NULL;
		name = record ? record->name : NULL;
		kind = !record ? "unknown" : uuid_equal(&id, &a->volume_id) ? "replica" : "rebuild";
	}
	js_set_text(o, "name", name);
	js_set_uuid(o, "id", &id);
	js_set_text(o, "kind", kind);
	uint64_t bytes = 0;
	for (enum space_use use = 0; use < SPACE_USES; use++) {
		js_set_u64(o, fields[use], a->bytes[use]);
		bytes += a->bytes[use];
	}
	js_set_u64(o, "used_bytes", bytes);
	return o;
}

static int largest_first(const void *a, const void *b)
{
	const struct space_account *x = a, *y = b;
	int64_t more = 0;
	for (enum space_use use = 0; use < SPACE_USES; use++)
		more += (int64_t)x->bytes[use] - (int64_t)y->bytes[use];
	return more > 0 ? -1 : more < 0 ? 1 : strcmp(x->name, y->name);
}

int pool_usage_show(struct call *c)
{
	struct pool_stats stats;
	size_t count;
	int err;
	struct node_pool *p = pool_by_ref(c->api->node, param(c, 0), &err, &c->why);
	if (p)
		err = pool_enter(p, &c->why);
	if (!p || err)
		return err;
	struct space_account *all = node_pool_accounts(p, &count, &stats);
	(void)pool_leave(p, 0);
	err = call_memory_take(c, 2 * count * ENTRY_BYTES) ? OXE_NOMEM : 0;
	qsort(all, count, sizeof(*all), largest_first);
	struct js *list = js_array();
	uint64_t listed_bytes = 0;
	for (size_t i = 0; !err && i < count; i++) {
		struct js *o = show_account(c->api->node, &all[i]);
		listed_bytes += document_u64(o, "used_bytes");
		if (document_u64(o, "used_bytes") || !uuid_is_nil(&all[i].volume_id))
			js_push(list, o);
		else
			js_free(o);
		turn_take(&c->shown, 1);
	}
	free(all);
	result_list(c, "volumes", list);
	js_set_u64(c->result, "volume_bytes", listed_bytes);
	js_set_u64(c->result, "pending_bytes", stats.data_bytes - u64_min(stats.data_bytes, listed_bytes));
	js_set_u64(c->result, "metadata_bytes", stats.metadata_bytes);
	js_set_u64(c->result, "journal_bytes", stats.journal_bytes);
	js_set_u64(c->result, "free_bytes", stats.free_bytes);
	js_set_u64(c->result, "unbacked_bytes", stats.unbacked_bytes);
	js_set_u64(c->result, "total_bytes", stats.total_bytes);
	return err;
}
