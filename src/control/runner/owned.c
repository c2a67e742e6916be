/* owned.c: see owned.h. */
#include "control/runner/owned.h"

#define REST_NS (60 * NS_PER_S)

struct incarnation job_volume_find(struct node *n, const struct uuid *volume_id)
{
	char text[UUID_TEXT_LEN + 1];
	const struct fact_pool *pool;
	struct volume_ref v;
	struct node_why why;
	if (!node_facts(n) || uuid_is_nil(volume_id))
		return (struct incarnation){0};
	const struct fact_volume *f = facts_volume(node_facts(n), volume_id);
	if (f)
		return f->state != FACT_DELETING ? INCARNATION_OF(f) : (struct incarnation){0};
	if (volume_resolve(n, uuid_format(volume_id, text), &v, &why) == 0)
		return INCARNATION_OF(&v.local.volume);
	list_for_each (pool, &node_facts(n)->pools, link) {
		const struct fact_local *local = facts_local(node_facts(n), &pool->id, volume_id);
		if (local && !(uuid_equal(&pool->node_id, node_id(n)) && pool->is_open))
			return incarnation_of(*volume_id, local->created_wall_ns);
	}
	return (struct incarnation){0};
}

bool job_volume_exists(struct node *n, const struct uuid *volume_id)
{
	const struct incarnation found = job_volume_find(n, volume_id);
	return !uuid_is_nil(&found.id);
}

bool job_volume_is_gone(struct node *n, struct incarnation volume)
{
	const struct incarnation found = job_volume_find(n, &volume.id);
	return uuid_is_nil(&found.id) || incarnation_differs(found, volume);
}

bool job_volume_was_replaced(struct node *n, struct incarnation volume)
{
	const struct incarnation found = job_volume_find(n, &volume.id);
	return !uuid_is_nil(&found.id) && incarnation_differs(found, volume);
}

uint64_t owned_expiry(const struct node *n, uint64_t dated_wall_ns, uint64_t keep_ns)
{
	return node_wall_distance_ns(n, dated_wall_ns) > keep_ns ? 0 : dated_wall_ns + keep_ns;
}

static void expired_find(struct duty *duty)
{
	const struct owned_records *o = duty->ctx;
	uint64_t first_ns = OWNED_KEEP;
	document_for_each(d, node_facts(duty->node), o->kind) first_ns =
		u64_min(first_ns, o->expiry(duty->node, d));
	if (first_ns <= rt_wall_ns(node_rt(duty->node)))
		duty_offer(duty, NULL, 0);
	else
		duty_due_at(duty, first_ns);
}

static void expired_delete(struct duty *duty, const struct uuid *unused)
{
	const struct owned_records *o = duty->ctx;
	struct node *n = duty->node;
	struct js *names = js_array();
	(void)unused;
	document_for_each(d, node_facts(n), o->kind) js_push_text(names, d->name);
	for (size_t i = 0; i < js_length(names) && !node_is_stopping(n) && node_meta_is_usable(n); i++) {
		const char *name = js_text(js_at(names, i));
		const struct document *d = document_find(node_facts(n), o->kind, name);
		struct node_why why;
		if (!d || o->expiry(n, d) > rt_wall_ns(node_rt(n)))
			continue;
		const uint64_t revision = d->revision;
		if (!o->release || o->release(o->ctx, d) == 0)
			(void)!document_put(n, o->kind, name, NULL, revision, &why);
	}
	js_free(names);
}

void owned_records_start(struct node *n, struct owned_records *o, uint32_t news)
{
	o->duty = (struct duty){"sweep",
				o,
				expired_find,
				expired_delete,
				.news = NEWS_PLACEMENT | NEWS_VOLUMES | NEWS_OF(o->kind),
				.urgent_news = news,
				.rest_ns = REST_NS};
	duty_start(n, &o->duty);
}
