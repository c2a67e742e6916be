/*
 * node_orphan.c: copies of mirrored volumes that are in a pool here, and that nothing on record names: the metastore was lost, or the pool comes from
 * nodes with another one. They stay as they are, and are served to nobody; a person is told that they are there, and may have their volumes' records
 * made anew (node_rebuild.c).
 *
 *     on record                                          a copy in the pool
 *     a view that has the pool                           is a copy
 *     the volume, and no view that is known here         may be one, and nothing is said
 *     that it is to be reaped                            is seen to
 *     nothing of these                                   is an orphan
 */
#include "control/pool/pools.h"

#include "base/log.h"
#include "base/size.h"
#include "control/context/node_impl.h"
#include "data/store/pool_changes.h"

#include <stdio.h>

struct orphans {
	const struct node_pool *pool;
	struct id_list volumes;
	uint64_t own_bytes;
};

static bool is_named(const struct node *n, const struct uuid *pool_id, const struct uuid *volume_id)
{
	const struct fact_view *view = facts_view(&n->meta->facts, volume_id);
	if (facts_reap(&n->meta->facts, pool_id, volume_id))
		return true;
	return view ? mirrored_has_copy(n, volume_id, pool_id)
		    : facts_volume(&n->meta->facts, volume_id) != NULL;
}

static bool look(void *ctx, const struct volume_info *v)
{
	struct orphans *o = ctx;
	if (!way_name_is_copy(v->name) || is_named(o->pool->node, &o->pool->id, &v->id))
		return true;
	id_push(&o->volumes, &v->id);
	o->own_bytes += v->own_bytes;
	return true;
}

/* The volumes they are of, to be free()d; NULL: none. The pool is entered. Suspends. */
static struct uuid *orphans_collect(const struct node_pool *p, size_t *count)
{
	struct orphans found = {.pool = p};
	if (p->node->meta->is_known && p->identity.hold != POOL_HOLD_DUPLICATE)
		volume_walk_any(p->pool, look, &found);
	/* A pool gets a new replica a moment before this node hears of its volume. */
	if (found.volumes.count > p->identity.orphans_logged)
		node_facts_catch_up(p->node);
	*count = 0;
	for (size_t i = 0; i < found.volumes.count; i++) {
		const struct uuid id = found.volumes.ids[i];
		struct volume_info v;
		if (!is_named(p->node, &p->id, &id) && volume_get_any(p->pool, &id, &v) != OXE_NOENT)
			found.volumes.ids[(*count)++] = id;
	}
	return found.volumes.ids;
}

bool orphans_condition(struct node_pool *p, struct node_condition *out)
{
	struct orphans o = {.pool = p};
	char id[UUID_TEXT_LEN + 1], size[SIZE_TEXT_MAX];
	if (!p->node->meta->is_known)
		return false;
	/* Every look at a pool comes here, and the walk stops its reactor for a time that grows with its volumes. */
	const struct orphan_stamp stamp = {p->opens, pool_volume_changes(p->pool), p->node->meta->revision,
					   p->node->meta->facts.changes};
	if (memcmp(&stamp, &p->no_orphans, sizeof(stamp)) == 0)
		return false;
	volume_walk_any(p->pool, look, &o);
	const uint32_t count = (uint32_t)o.volumes.count;
	if (!count) {
		p->no_orphans = stamp;
		return false;
	}
	/* Only orphans_collect can wait for the records of a new replica. What a pool had when it was opened is not new. */
	if (!p->identity.orphans_logged && p->orphans_counted_opens == p->opens) {
		p->node->pools->has_suspected_orphans = true;
		reaper_kick(p->node);
		free(o.volumes.ids);
		return false;
	}
	*out = (struct node_condition){.reason = "CopiesUnknown"};
	snprintf(out->message, sizeof(out->message),
		 "%u orphaned %s (%s) in this pool %s in the metastore and cannot be served: volume %s%s",
		 count, count == 1 ? "replica" : "replicas", size_format(o.own_bytes, size),
		 count == 1 ? "is not" : "are not", uuid_format(&o.volumes.ids[0], id),
		 count == 1 ? "" : " and others");
	free(o.volumes.ids);
	snprintf(out->hint, sizeof(out->hint),
		 "the metastore may be lost, restored from a backup, or the wrong one (oxbowd --metastore, "
		 "oxbow cluster join). Nothing in the pool is deleted. 'oxbow cluster rebuild-meta' shows "
		 "what can be recovered");
	return true;
}

/* ---- what is found, put on record ------------------------------------------------------------------------------------------ */

void found_key(char key[FACT_KEY_SIZE], const struct uuid *pool_id, const struct uuid *volume_id,
	       unsigned kind)
{
	char pool[UUID_TEXT_LEN + 1], volume[UUID_TEXT_LEN + 1];
	snprintf(key, FACT_KEY_SIZE, FOUND_PREFIX "%s/%s/%u", uuid_format(pool_id, pool),
		 uuid_format(volume_id, volume), kind);
}

static int found_put(struct node *n, const char *key, const uint8_t *data, uint32_t len_bytes)
{
	uint64_t revision;
	struct meta *m = node_meta_enter(n);
	if (!m)
		return OXE_NOTREADY;
	/* A write may make the pools be reviewed and published again, so an unchanged record must be left alone. */
	struct meta_list stored = {0};
	int err = meta_get(m, key, &stored);
	bool is_same = !err && stored.count && stored.entries[0].value_len_bytes == len_bytes &&
		       memcmp(stored.entries[0].value, data, len_bytes) == 0;
	meta_list_free(&stored);
	if (!err && !is_same)
		err = meta_put(m, key, data, len_bytes, META_ANY, 0, &revision);
	node_meta_leave(n, err);
	return err;
}

static int copy_publish(struct node_pool *p, const struct uuid *volume_id)
{
	uint8_t data[POOL_NOTE_BYTES_MAX];
	uint32_t len_bytes;
	char key[FACT_KEY_SIZE];
	struct node_why why;
	int err = 0;
	for (unsigned kind = 0; !err && kind < POOL_NOTE_REPLICA; kind++) {
		if (pool_enter(p, &why) != 0)
			return OXE_NOTREADY;
		err = pool_note_get(p->pool, volume_id, kind, data, &len_bytes);
		pool_leave(p, err);
		if (err == OXE_NOENT || err == OXE_CORRUPT) {
			err = 0;
			if (kind != KEEPSAKE_NOTE)
				continue;
			len_bytes = 0; /* that there is a copy is said in any case */
		}
		found_key(key, &p->id, volume_id, kind);
		if (!err)
			err = found_put(p->node, key, data, len_bytes);
	}
	return err;
}

int orphans_publish(struct node *n)
{
	struct node_pool *p;
	struct node_why why;
	int err = 0;
	list_for_each (p, &n->pools->list, link) {
		size_t count;
		if (pool_enter(p, &why) != 0)
			continue;
		struct uuid *ids = orphans_collect(p, &count);
		struct node_condition c;
		const bool has_more = count > p->identity.orphans_logged;
		p->identity.orphans_logged = count;
		p->orphans_counted_opens = p->opens;
		if (has_more && orphans_condition(p, &c))
			LOG_WARN("pool.condition", c.message, F_STR("pool_name", p->name),
				 F_UUID("pool", &p->id), F_STR("reason", c.reason), F_STR("hint", c.hint));
		for (size_t i = 0; !err && i < count; i++)
			err = copy_publish(p, &ids[i]);
		free(ids);
		pool_leave(p, 0); /* and only now it may be exported, and freed */
		if (err)
			break;
	}
	return err;
}

bool orphans_published_wait(struct node *n, uint64_t deadline_ns)
{
	const uint64_t kicks = n->signals->register_kicks;
	struct orphans found = {0};
	list_for_each (found.pool, &n->pools->list, link)
		if (pool_is_open(found.pool))
			volume_walk_any(found.pool->pool, look, &found);
	free(found.volumes.ids);
	if (found.volumes.count && n->pools->published_kicks < kicks)
		reaper_kick(n);
	while (found.volumes.count && n->pools->published_kicks < kicks)
		if (n->meta->leaving || !waitq_wait_until(&n->signals->reap_changed, deadline_ns))
			return false;
	return true;
}
