/* routes_mounts.c: see routes_mounts.h. Across a suspension, a trim is known only by its volume. */
#include "control/api/routes_mounts.h"

#include "control/record/document.h"

#include <stdio.h>

#define POLL_GAP_NS (15 * NS_PER_S) /* a driver that has not asked for longer is not running */

struct trim {
	struct list link;
	struct uuid volume_id;
	uint64_t serial, freed_bytes;
	bool has_ended;
	char failure[240]; /* "": none */
};

struct trims {
	struct rt *rt;
	struct list list;
	uint64_t serial; /* the latest */
	uint32_t pollers;
	uint64_t polled_until_ns;
	struct waitq changed;
};

struct trims *trims_new(struct rt *rt)
{
	struct trims *ts = mem_zalloc(sizeof(*ts));
	ts->rt = rt;
	ts->serial = rt_wall_ns(rt) / NS_PER_US; /* so that a report to an earlier daemon matches nothing */
	list_init(&ts->list);
	waitq_init(&ts->changed);
	return ts;
}

void trims_free(struct trims *ts)
{
	struct trim *t, *next;
	list_for_each_safe (t, next, &ts->list, link)
		free(t);
	free(ts);
}

/* A file system is mounted for writing only under a node's exclusive lease. NULL: there is none. */
static const struct lease *mount_lease(const struct node *n, const struct uuid *volume_id)
{
	const struct fact_lease *f = node_facts(n) ? facts_lease(node_facts(n), volume_id) : NULL;
	return f && f->lease.count && lease_is_exclusive(&f->lease) &&
			       !uuid_is_nil(&f->lease.holders[0].node_id)
		       ? &f->lease
		       : NULL;
}

static bool is_leased_here(const struct node *n, const struct uuid *volume_id)
{
	const struct lease *lease = mount_lease(n, volume_id);
	return lease && uuid_equal(&lease->holders[0].node_id, node_id(n));
}

/* Of the pools of a volume's in-sync replicas, by their records. */
struct replicas_space {
	bool is_low, takes_writes;
};

static struct replicas_space replicas_space(const struct facts *facts, const struct uuid *volume_id)
{
	const struct fact_view *view = facts_view(facts, volume_id);
	const struct fact_volume *record = facts_volume(facts, volume_id);
	const struct fact_pool *pool;
	uint32_t count = 0, low = 0, with_space = 0, dispensable = 0;
	list_for_each (pool, &facts->pools, link) {
		bool has_it = !view && facts_local(facts, &pool->id, volume_id);
		for (uint32_t i = 0; view && i < view->count; i++)
			has_it |= view->roles[i] == VIEW_MEMBER && uuid_equal(&view->pools[i], &pool->id);
		count += has_it;
		low += has_it && (pool->is_full || fact_pool_is_low(pool));
		with_space += has_it && !pool->is_full;
		dispensable += has_it && pool->is_file_system_full;
	}
	if (!record || with_space < u64_max(2, record->wish.min_in_sync))
		dispensable = 0;
	return (struct replicas_space){low > 0, with_space + dispensable >= count};
}

/* ---- broken file systems ---- */

static const struct document *broken_mount(const struct node *n, const struct uuid *volume_id)
{
	const struct document *d = document_find_id(node_facts(n), DOCUMENT_BROKEN_MOUNT, volume_id);
	const struct lease *lease = d ? mount_lease(n, volume_id) : NULL;
	return lease && lease->generation == document_u64(d->value, "generation") ? d : NULL;
}

const struct uuid *broken_mount_node(const struct node *n, const struct uuid *volume_id)
{
	return broken_mount(n, volume_id) ? &mount_lease(n, volume_id)->holders[0].node_id : NULL;
}

struct js *show_broken_mount(const struct node *n, const struct uuid *volume_id)
{
	char name[NODE_NAME_SIZE];
	const struct document *d = broken_mount(n, volume_id);
	if (!d)
		return js_null();
	const struct js *stored = js_get(d->value, "pods");
	struct js *o = js_object(), *pods = js_array();
	for (size_t i = 0; i < js_length(stored); i++)
		if (js_text(js_at(stored, i)))
			js_push_text(pods, js_text(js_at(stored, i)));
	js_set_text(o, "node", node_call(n, broken_mount_node(n, volume_id), name));
	js_set(o, "pods", pods);
	js_set_bool(o, "has_space", replicas_space(node_facts(n), volume_id).takes_writes);
	return o;
}

/* Deletes one record whose lease has ended. Each report does, so they cannot pile up. */
static void broken_mount_collect(struct node *n)
{
	document_for_each(d, node_facts(n), DOCUMENT_BROKEN_MOUNT)
	{
		char name[UUID_TEXT_LEN + 1];
		struct node_why why;
		struct uuid id;
		if (uuid_parse(d->name, &id) != 0 || broken_mount(n, &id))
			continue;
		(void)!document_put(n, DOCUMENT_BROKEN_MOUNT, uuid_format(&id, name), NULL, d->revision,
				    &why);
		return;
	}
}

int host_mount_put(struct call *c)
{
	struct node *n = c->api->node;
	char name[UUID_TEXT_LEN + 1];
	struct uuid id;
	if (uuid_parse(param(c, 0), &id) != 0)
		return why_set(&c->why, OXE_INVAL, "the volume must be specified by its UUID");
	broken_mount_collect(n);
	if (!is_leased_here(n, &id))
		return why_set(&c->why, OXE_NOENT, "this node has no exclusive lease on volume %s",
			       param(c, 0));
	const struct document *d = document_find_id(node_facts(n), DOCUMENT_BROKEN_MOUNT, &id);
	struct js *value = arg_bool(c, "is_broken") ? js_object() : NULL;
	if (value) {
		js_set_u64(value, "generation", mount_lease(n, &id)->generation);
		if (c->refs)
			js_set_also(value, "pods", c->refs);
	}
	return result_none(c, d || value ? document_put(n, DOCUMENT_BROKEN_MOUNT, uuid_format(&id, name),
							value, d ? d->revision : 0, &c->why)
					 : 0);
}

/* ---- trims ---- */

static struct trim *trim_find(const struct trims *ts, const struct uuid *volume_id)
{
	struct trim *t;
	list_for_each (t, &ts->list, link)
		if (uuid_equal(&t->volume_id, volume_id))
			return t;
	return NULL;
}

/* 0: the volume is leased to this node, and a driver runs here. */
static int trim_route(struct call *c, struct uuid *volume_id)
{
	const struct trims *ts = c->api->trims;
	struct node *n = c->api->node;
	struct node_volume v;
	int err = node_volume_get(n, param(c, 0), &v, &c->why);
	if (err || !node_facts(n))
		return err ? err : node_meta_away(n, &c->why);
	*volume_id = v.info.id;
	const struct lease *lease = mount_lease(n, volume_id);
	if (lease && !is_leased_here(n, volume_id))
		return call_forward(c, &lease->holders[0].node_id);
	if (lease && (ts->pollers || rt_now_ns(ts->rt) < ts->polled_until_ns))
		return 0;
	why_set(&c->why, OXE_BUSY, "cannot trim %s: %s", v.info.name,
		lease ? "no CSI driver runs on the node where it is attached"
		      : "no node has it mounted for writing through the CSI driver");
	why_hint(&c->why, "outside Kubernetes, run 'fstrim' where its file system is mounted");
	return OXE_BUSY;
}

static struct js *show_trim(const struct trim *t)
{
	struct js *o = js_object();
	js_set_uuid(o, "volume_id", &t->volume_id);
	js_set_text(o, "state", !t->has_ended ? "running" : *t->failure ? "failed" : "done");
	js_set_text(o, "message", t->failure);
	js_set_u64(o, "freed_bytes", t->freed_bytes);
	return o;
}

int volume_trim_post(struct call *c)
{
	struct trims *ts = c->api->trims;
	struct trim *t, *next;
	struct uuid id;
	int err = trim_route(c, &id);
	if (err)
		return err;
	/* One that is running may have passed the files that were deleted since, so another follows it. */
	list_for_each_safe (t, next, &ts->list, link) {
		if (!uuid_equal(&t->volume_id, &id) && is_leased_here(c->api->node, &t->volume_id))
			continue;
		list_del(&t->link);
		free(t);
	}
	t = mem_alloc(sizeof(*t));
	*t = (struct trim){.volume_id = id, .serial = ++ts->serial};
	list_add_tail(&ts->list, &t->link);
	waitq_wake_all(&ts->changed);
	c->result = show_trim(t);
	return 0;
}

int volume_trim_get(struct call *c)
{
	struct trims *ts = c->api->trims;
	const uint64_t deadline_ns = arg_deadline_ns(c);
	const struct trim *t;
	struct uuid id;
	int err = trim_route(c, &id);
	if (err)
		return err;
	while ((t = trim_find(ts, &id)) && !t->has_ended && rt_now_ns(ts->rt) < deadline_ns)
		waitq_wait_until(&ts->changed, deadline_ns);
	if (!t) {
		why_set(&c->why, OXE_NOENT,
			"no trim of %s was requested since it was attached, or its node restarted",
			param(c, 0));
		why_hint(&c->why, "'oxbow volume trim' starts one");
		return OXE_NOENT;
	}
	c->result = show_trim(t);
	return 0;
}

int host_trim_post(struct call *c)
{
	struct trims *ts = c->api->trims;
	struct trim *t;
	list_for_each (t, &ts->list, link) {
		if (t->serial != arg_number(c, "serial", 0) || t->has_ended)
			continue;
		t->has_ended = true;
		t->freed_bytes = arg_number(c, "freed_bytes", 0);
		snprintf(t->failure, sizeof(t->failure), "%.*s", (int)sizeof(t->failure) - 1,
			 arg_text(c, "failure"));
	}
	waitq_wake_all(&ts->changed);
	return result_none(c, 0);
}

int host_mounts_get(struct call *c)
{
	struct trims *ts = c->api->trims;
	struct node *n = c->api->node;
	const uint64_t after = arg_number(c, "after", 0), deadline_ns = arg_deadline_ns(c);
	const struct fact_lease *f;
	ts->pollers++;
	while (ts->serial == after && waitq_wait_until(&ts->changed, deadline_ns))
		continue;
	ts->pollers--;
	ts->polled_until_ns = rt_now_ns(ts->rt) + POLL_GAP_NS;
	if (!node_facts(n))
		return node_meta_away(n, &c->why);
	struct js *list = js_array();
	list_for_each (f, &node_facts(n)->leases, link) {
		if (!is_leased_here(n, &f->volume_id))
			continue;
		const struct trim *t = trim_find(ts, &f->volume_id);
		struct js *o = js_object();
		js_set_uuid(o, "volume_id", &f->volume_id);
		js_set_bool(o, "pool_is_low", replicas_space(node_facts(n), &f->volume_id).is_low);
		js_set_u64(o, "trim_serial", t && !t->has_ended ? t->serial : 0);
		js_set(o, "broken_mount", show_broken_mount(n, &f->volume_id));
		js_push(list, o);
	}
	result_list(c, "mounts", list);
	js_set_u64(c->result, "serial", ts->serial);
	return 0;
}
