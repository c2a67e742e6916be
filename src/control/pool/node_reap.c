/*
 * node_reap.c: frees the space of copies that are none any more. Which those are is on record (facts.h): written by the transaction that
 * deletes the volume, or before a copy is forgotten; nothing is ever deleted because nobody seems to know it.
 *
 *     on record    a view has the pool      to do
 *     waiting      yes                      nothing: it is a copy still, or again
 *                  no                       record that it has begun
 *     begun        yes                      record that it has not: a copy is only added again while it has not begun (replicated/parts/replica_orders.h)
 *                  no                       delete what is there, and then the record
 *
 * An order that is older than the replica comes from a restored metastore, and is dropped (reap_order.h).
 *
 * Each node does this for the pools it has open; a pool that is away is seen to when it is back.
 */
#include "control/pool/pools.h"

#include "base/base64.h"
#include "base/log.h"
#include "control/context/node_impl.h"
#include "control/record/document.h"
#include "control/record/key_record.h"
#include "data/store/pool_trash.h"

#define RETRY_MIN_NS NS_PER_S
#define RETRY_MAX_NS (30 * NS_PER_S)

static int record(struct node *n, const struct fact_reap *r, char *value)
{
	char key[FACT_KEY_SIZE];
	struct node_why why;
	fact_reap_key(key, &r->pool_id, &r->volume_id);
	return node_meta_put(n, key, value, r->revision, "the replica's deletion order", &why);
}

/* The replica's own copy of the allowed hosts may be behind, so the order has them. 0 also if it cannot be kept: it is deleted next. */
static int copy_trash(struct pool *pool, const struct uuid *volume_id, const struct js *trash)
{
	struct trash_spec spec = {.id = document_uuid(trash, "entry"),
				  .keep_s = (uint32_t)document_u64(trash, "keep_s"),
				  .note = document_text(trash, "note")};
	const char *text = document_text(trash, "hosts");
	uint8_t hosts[POOL_NOTE_BYTES_MAX];
	size_t len_bytes;
	if (!spec.keep_s || key_record_decode(trash, &spec.key) ||
	    BASE64_BYTES_MAX(strlen(text)) > sizeof(hosts) ||
	    base64_decode(text, strlen(text), hosts, &len_bytes))
		return 0;
	int err = pool_note_set(pool, volume_id, POOL_NOTE_ACCESS, hosts, (uint32_t)len_bytes);
	explicit_bzero(hosts, sizeof(hosts));
	if (err == OXE_NOENT || err == OXE_NOSPC || err == OXE_CORRUPT)
		return 0;
	return err ? err : volume_trash(pool, volume_id, &spec);
}

/* A shutdown or a hold closes the door without waiting for the pool's users. */
static int door_delete(struct node_pool *p, const struct uuid *volume_id)
{
	p->door_users++;
	const int err = replica_local_delete(p->door, volume_id);
	p->door_users--;
	waitq_wake_all(&p->changed);
	return err;
}

static int copy_delete(struct node *n, const struct fact_reap *r, const struct js *trash)
{
	struct node_why why;
	struct node_pool *p = pool_by_id(n, &r->pool_id);
	int err = p ? pool_enter(p, &why) : OXE_NOTREADY;
	if (err)
		return err;
	struct volume_info info;
	if (volume_get_any(p->pool, &r->volume_id, &info) == 0 && !info.is_damaged &&
	    !way_name_is_copy(info.name))
		LOG_WARN("replica.is_local_volume",
			 "A replica was to be deleted, but the pool has a local volume with that id instead. "
			 "It was kept.",
			 F_UUID("volume", &r->volume_id), F_STR("volume_name", info.name),
			 F_UUID("pool", &r->pool_id));
	else if (!p->door || (err = copy_trash(p->pool, &r->volume_id, trash)) == 0)
		err = p->door ? door_delete(p, &r->volume_id) : OXE_NOTREADY;
	return pool_leave(p, err);
}

/* The table has only `begun`. OXE_DIFFERS: the record has changed since `r`. */
static int order_read(struct node *n, const struct fact_reap *r, struct reap_order *out, struct js **whole)
{
	char key[FACT_KEY_SIZE];
	struct meta_list found;
	struct meta *m = node_meta_enter(n);
	if (!m)
		return OXE_NOTREADY;
	fact_reap_key(key, &r->pool_id, &r->volume_id);
	int err = meta_get(m, key, &found);
	node_meta_leave(n, err);
	if (err)
		return err;
	const struct meta_entry *e = found.entries;
	err = found.count && e->mod_revision == r->revision
		      ? reap_order_decode(e->value, e->value_len_bytes, out)
		      : OXE_DIFFERS;
	if (!err)
		*whole = js_load(e->value, e->value_len_bytes);
	meta_list_free(&found);
	return err;
}

/* A replica that keeps nothing readable has no evidence against the order. */
static int order_check(struct node *n, const struct fact_reap *r, const struct reap_order *order,
		       bool *is_outdated)
{
	struct node_why why;
	struct node_pool *p = pool_by_id(n, &r->pool_id);
	int err = p ? pool_enter(p, &why) : OXE_NOTREADY;
	if (err)
		return err;
	struct keepsake *kept = mem_alloc(sizeof(*kept));
	struct view *view = mem_zalloc(sizeof(*view));
	uint64_t revision;
	*is_outdated = false;
	err = pool_leave(p, keepsake_read(p->pool, &r->volume_id, kept));
	if (!err) { /* the view second, so that it is not older than what the replica keeps */
		err = n->meta->views.store.get(&n->meta->views.store, &r->volume_id, view, &revision);
		if (!err || err == OXE_NOENT)
			*is_outdated = reap_order_is_outdated(order, err ? 0 : view->epoch, kept);
	} else if (err == OXE_CORRUPT) {
		err = 0;
	}
	free(view);
	free(kept);
	return err == OXE_NOENT ? 0 : err;
}

static int order_drop(struct node *n, const struct fact_reap *r)
{
	int err = record(n, r, NULL);
	if (err)
		return err;
	LOG_WARN("replica.deletion_refused",
		 "The metastore ordered the deletion of a replica that is newer than the order. Was the "
		 "metastore restored from a "
		 "backup? The replica was kept and the order dropped; see 'oxbow status'.",
		 F_UUID("volume", &r->volume_id), F_UUID("pool", &r->pool_id));
	node_register_kick(n); /* it is an orphan now, to be published */
	return 0;
}

/* OXE_BUSY: it is to be looked at again. *whole is the order as it was read, for the caller to free. */
static int reap_one(struct node *n, const struct fact_reap *r, struct js **whole)
{
	struct reap_order order;
	bool yes, is_outdated = false;
	int err = view_store_has_copy(&n->meta->views.store, &r->volume_id, &r->pool_id, &yes);
	if (err || (yes && !r->begun))
		return err;
	err = order_read(n, r, &order, whole);
	if (!err && !yes)
		err = order_check(n, r, &order, &is_outdated);
	if (err)
		return err;
	if (is_outdated)
		return order_drop(n, r);
	if (yes || !r->begun) {
		order.has_begun = !yes;
		return record(n, r, reap_order_encode_with(&order, yes ? NULL : js_get(*whole, "trash")));
	}
	err = copy_delete(n, r, js_get(*whole, "trash"));
	if (!err)
		err = record(n, r, NULL);
	if (!err)
		LOG_INFO("replica.deleted",
			 js_get(*whole, "trash") ? "moved a deleted volume's replica to the trash"
						 : "deleted the data of a removed replica",
			 F_UUID("volume", &r->volume_id), F_UUID("pool", &r->pool_id));
	return err;
}

static bool is_here(const struct node *n, const struct uuid *pool_id)
{
	const struct node_pool *p = pool_by_id(n, pool_id);
	return p && p->door && !p->closing;
}

/* Copied: the table may change while one is seen to. To be free()d. */
static struct fact_reap *collect(const struct node *n, size_t *count)
{
	const struct fact_reap *r;
	struct fact_reap *batch = NULL;
	*count = 0;
	list_for_each (r, &n->meta->facts.reaps, link) {
		if (!is_here(n, &r->pool_id))
			continue;
		batch = mem_realloc(batch, (*count + 1) * sizeof(*batch));
		batch[(*count)++] = *r;
	}
	return batch;
}

static bool reap_all(struct node *n)
{
	size_t count;
	struct fact_reap *batch = collect(n, &count);
	bool all_well = true;
	for (size_t i = 0; i < count && !n->meta->leaving; i++) {
		struct js *order = NULL;
		all_well &= reap_one(n, &batch[i], &order) == 0;
		js_free(order);
	}
	free(batch);
	return all_well;
}

/* Nobody carries out the orders for a pool that has left the cluster, unless its disk returns. The leader drops the oldest of too many.
 * A replica that returns without its order is kept, and reported. */
static bool departed_trim(struct node *n)
{
	const struct facts *facts = node_facts(n);
	while (facts && uuid_equal(&facts->leader_id, &n->id) && !n->meta->leaving) {
		const struct fact_reap *r;
		struct fact_reap oldest = {.revision = UINT64_MAX};
		size_t count = 0;
		list_for_each (r, &facts->reaps, link) {
			if (facts_pool(facts, &r->pool_id))
				continue;
			count++;
			if (r->revision < oldest.revision)
				oldest = *r;
		}
		if (count <= REAP_DEPARTED_MAX)
			break;
		if (record(n, &oldest, NULL))
			return false;
	}
	return true;
}

/* After a pool was opened, or the metastore was: only then may there be copies that nothing names. */
static bool publish(struct node *n)
{
	uint64_t kicks = n->signals->register_kicks;
	if (!n->meta->is_known || (n->pools->published_kicks == kicks && !n->pools->has_suspected_orphans))
		return true;
	n->pools->has_suspected_orphans = false;
	int err = orphans_publish(n);
	n->pools->published_kicks = err ? 0 : kicks;
	waitq_wake_all(&n->signals->reap_changed);
	return !err;
}

/* Until something changes, or what failed so often since then is to be tried again. */
static void rest(struct node *n, uint32_t failures)
{
	struct rt *rt = n->options.rt;
	if (failures)
		waitq_wait_until(&n->signals->reap_changed,
				 rt_now_ns(rt) + rt_backoff_ns(rt, RETRY_MIN_NS, RETRY_MAX_NS, failures - 1));
	else
		waitq_wait(&n->signals->reap_changed);
}

static void reaper_main(void *arg)
{
	struct node *n = arg;
	uint32_t failures = 0; /* since something changed */
	while (!n->meta->leaving) {
		uint64_t kicks = n->signals->reap_kicks;
		bool all_well = reap_all(n);
		all_well &= publish(n);
		all_well &= departed_trim(n);
		n->pools->reap_failures = all_well ? 0 : n->pools->reap_failures + 1;
		failures = all_well ? 0 : failures + 1;
		if (!n->meta->leaving && kicks == n->signals->reap_kicks)
			rest(n, failures);
		if (kicks != n->signals->reap_kicks)
			failures = 0;
	}
	group_done(&n->keepers);
}

void reaper_start(struct node *n)
{
	group_add(&n->keepers, 1);
	fiber_spawn(n->options.rt, "reaper", reaper_main, n);
}
