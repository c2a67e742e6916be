/* placement_lock.c: see placement_lock.h. */
#include "control/manager/placement_lock.h"

#include "control/record/document.h"

#define LOCK_NAME     "cluster"
#define LOCK_KEY      "placement-lock/" LOCK_NAME
#define HOLD_MIN_MS   20u /* doubles with each attempt, so a slow node gets the time that it needs */
#define DOUBLINGS_MAX 8u
#define PATIENCE_NS   (60 * NS_PER_S)

void placement_lock_init(struct placement_lock *l, struct node *n)
{
	*l = (struct placement_lock){.node = n};
	fmutex_init(&l->taking);
	list_init(&l->reservations);
}

static const struct document *record_of(const struct placement_lock *l)
{
	return document_find(node_facts(l->node), DOCUMENT_PLACEMENT_LOCK, LOCK_NAME);
}

static uint64_t revision_of(const struct placement_lock *l)
{
	const struct document *d = record_of(l);
	return d ? d->revision : 0;
}

static bool is_held(const struct placement_lock *l)
{
	const struct document *d = record_of(l);
	const struct uuid id = document_uuid(d ? d->value : NULL, "id");
	return !uuid_is_nil(&id) && uuid_equal(&id, &l->id);
}

/* Until the present holder has had its time, and a random part of that again, so that the waiting nodes do not all try at once. */
static void holder_await(const struct placement_lock *l)
{
	struct rt *rt = node_rt(l->node);
	const struct document *d = record_of(l);
	if (!d)
		return;
	const uint64_t revision = d->revision;
	const uint64_t hold_ns =
		u64_min(document_u64(d->value, "hold_ms"), HOLD_MIN_MS << DOUBLINGS_MAX) * NS_PER_MS;
	const uint64_t until_ns = d->since_ns + hold_ns + rt_random_u64(rt) % (hold_ns + 1);
	while (revision_of(l) == revision && rt_now_ns(rt) < until_ns && !node_is_stopping(l->node))
		node_facts_wait(l->node, node_facts_revision(l->node), until_ns);
}

static int try_again(struct node_why *why, const char *cause)
{
	why_set(why, OXE_NOTREADY, "cannot reserve space for the volume: %s", cause);
	why_hint(why, "try again; 'oxbow ready' shows the state of this node");
	return OXE_NOTREADY;
}

static int take(struct placement_lock *l, const struct reservation *r, struct node_why *why)
{
	struct node *n = l->node;
	struct rt *rt = node_rt(n);
	while (!is_held(l)) {
		const uint64_t revision = revision_of(l);
		holder_await(l);
		if (node_is_stopping(n))
			return try_again(why, "this node is stopping");
		if (rt_now_ns(rt) >= r->deadline_ns)
			return try_again(why, "other nodes are creating too many volumes");
		if (revision_of(l) != revision)
			continue;
		const le64 random[2] = {le64_of(rt_random_u64(rt)), le64_of(rt_random_u64(rt))};
		l->id = uuid_from_random((const uint8_t *)random);
		struct js *value = js_object();
		js_set_uuid(value, "id", &l->id);
		js_set_uuid(value, "node", node_id(n));
		js_set_u64(value, "hold_ms", HOLD_MIN_MS << u64_min(r->attempts, DOUBLINGS_MAX));
		const int err = node_meta_put(n, LOCK_KEY, document_encode(value), revision,
					      "the placement of volumes", why);
		if (err && err != OXE_DIFFERS) /* only the lock can be in doubt, not the request */
			return err == OXE_INDOUBT ? try_again(why, "the metastore did not answer") : err;
		if (revision_of(l) == revision)
			node_facts_catch_up(n);
		if (revision_of(l) == revision)
			return try_again(why, "this node's records lag behind the metastore");
	}
	return 0;
}

int reservation_begin(struct placement_lock *l, struct reservation *r, struct node_why *why)
{
	const uint64_t failures = l->failures;
	if (!r->attempts)
		r->deadline_ns = rt_now_ns(node_rt(l->node)) + PATIENCE_NS;
	fmutex_lock(&l->taking);
	if (l->failures == failures) {
		l->why = (struct node_why){0};
		l->err = take(l, r, &l->why);
		l->failures += l->err != 0;
	}
	const int err = is_held(l) ? 0 : l->err;
	fmutex_unlock(&l->taking);
	if (err) {
		*why = l->why;
		return err;
	}
	r->attempts++;
	r->pool_count = 0;
	r->fence = (struct meta_compare){.key = LOCK_KEY, .mod_revision = revision_of(l)};
	list_add_tail(&l->reservations, &r->link);
	return 0;
}

bool reservation_is_fenced(const struct placement_lock *l, const struct reservation *r)
{
	return r->fence.mod_revision != revision_of(l);
}

/* What it would add to each of its pools. 0: it is in the table of facts, or can never be stored. */
static uint64_t pending_bytes(const struct placement_lock *l, const struct reservation *r)
{
	const struct fact_volume *v = facts_volume(node_facts(l->node), &r->volume_id);
	const uint64_t stored_bytes = v ? fact_volume_provisioned_bytes(v) : 0;
	return reservation_is_fenced(l, r) ? 0 : r->size_bytes - u64_min(r->size_bytes, stored_bytes);
}

void reservation_end(struct placement_lock *l, struct reservation *r, int err)
{
	list_del(&r->link);
	/* Its transaction may yet arrive, or be missing from the table. Taking the lock anew settles both. */
	if ((!err || err == OXE_INDOUBT || err == OXE_NOTREADY) && r->pool_count && pending_bytes(l, r))
		l->id = (struct uuid){0};
}

void reservations_count(const struct placement_lock *l, struct picture *p, const struct uuid *except_id)
{
	const struct reservation *r;
	list_for_each (r, &l->reservations, link) {
		const uint64_t bytes =
			except_id && uuid_equal(&r->volume_id, except_id) ? 0 : pending_bytes(l, r);
		for (uint32_t i = 0; bytes && i < r->pool_count; i++)
			picture_promise(p, &r->pools[i], bytes);
	}
}
