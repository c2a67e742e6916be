/*
 * change.c: renames, grows and deletes a replicated volume. What may be refused comes before the change of its record: the engine makes the replicas
 * larger, and stops for a volume that is to go, which it does not while a client has that open.
 */
#include "control/volume/replicated/replicated.h"

#include "base/log.h"
#include "base/size.h"
#include "control/context/node_impl.h"
#include "data/export/engine_waits.h"
#include "data/replication/incomplete.h"

#include <stdio.h>

static constexpr uint64_t REAP_WAIT_NS = 5 * NS_PER_S;
static constexpr uint64_t GONE_WAIT_NS =
	15 * NS_PER_S; /* for which a call waits for a deleted volume to be off the record */
static constexpr uint64_t ABANDONED_WAIT_NS =
	NS_PER_S; /* before that, the engine may still stop in good order */
static constexpr uint32_t RENAME_TRIES = 5;

/* At which revision this key is on record; 0: it is not. */
static int key_revision(struct node *n, const char *key, uint64_t *revision, struct node_why *why)
{
	struct meta_list found;
	struct meta *m = node_meta_enter(n);
	if (!m)
		return node_meta_away(n, why);
	int err = meta_get(m, key, &found);
	node_meta_leave(n, err);
	if (err)
		return why_failed(why, err, "cannot read the metastore");
	*revision = found.count ? found.entries[0].mod_revision : 0;
	meta_list_free(&found);
	return 0;
}

/* Its record and both names, in one transaction. */
static int rename_record(struct node *n, const struct fact_volume *f, const char *name, struct node_why *why)
{
	char keys[3][FACT_KEY_SIZE];
	struct fact_volume next = *f; /* the table may change while we wait */
	uint64_t old_name_revision = 0;
	fact_key(keys[0], "volume", &next.id);
	fact_name_key(keys[1], name);
	fact_name_key(keys[2], next.name);
	if (!incomplete_name_is(next.name))
		former_name_add(&next.requests, nullptr, next.name);
	snprintf(next.name, sizeof(next.name), "%s", name);
	int err = key_revision(n, keys[2], &old_name_revision, why);
	if (err)
		return err;
	char *volume = fact_volume_value(&next), *value = fact_name_value(&next.id);
	const struct meta_compare compares[] = {{.key = keys[0], .mod_revision = next.revision},
						{.key = keys[1]},
						{.key = keys[2], .mod_revision = old_name_revision}};
	const struct meta_write writes[] = {
		{.key = keys[0], .value = volume, .value_len_bytes = strlen(volume)},
		{.key = keys[1], .value = value, .value_len_bytes = strlen(value)},
		{.key = keys[2], .is_delete = true}};
	const struct meta_txn txn = {
		.compares = compares, .compare_count = 3, .writes = writes, .write_count = 3};
	err = node_meta_commit(n, &txn, "the volume's name", why);
	free(volume);
	free(value);
	return err;
}

int replicated_rename(struct node *n, const struct uuid *id, const char *name, struct node_why *why)
{
	int err = OXE_DIFFERS;
	bool is_new = false;
	/* The manager and the primary change the same record, as after a move. */
	for (unsigned i = 0; err == OXE_DIFFERS && i < RENAME_TRIES; i++) {
		if (i)
			node_facts_catch_up(n);
		const struct fact_volume *f = facts_volume(&n->meta->facts, id);
		if (!f)
			return why_set(why, OXE_NOENT, "the volume was just deleted");
		if (strcmp(f->name, name) == 0)
			return 0;
		if (!uuid_equal(&f->home_id, &n->id))
			return replicated_elsewhere(n, f, why);
		is_new = incomplete_name_is(f->name);
		err = replicated_name_is_free(n, name, nullptr, why);
		if (!err)
			err = rename_record(n, f, name, why);
	}
	if (!err)
		LOG_INFO("volume.changed", is_new ? "the new volume got its name" : "volume renamed",
			 F_UUID("volume", id), F_STR("volume_name", name));
	return err;
}

int replicated_grow(struct node *n, const struct uuid *id, uint64_t size_bytes, struct node_why *why)
{
	const struct fact_volume *f = facts_volume(&n->meta->facts, id);
	const struct replicated *v;
	if (size_bytes < f->size_bytes)
		return why_set(why, OXE_INVAL, "volumes cannot shrink: \"%s\" is %s", f->name,
			       size_format(f->size_bytes, (char[SIZE_TEXT_MAX]){0}));
	int err = replicated_engine_enter(n, id, &v, why);
	if (err)
		return err;
	err = volume_complete_check(n, &v->id, v->name, "grow", why);
	if (!err)
		err = replicated_resync_check(n, id, REPLICATED_RESYNC_PATIENCE_S, "grow", why);
	if (!err)
		err = replicated_engine_said(why, mirror_grow(v->mirror, size_bytes), v->name, "grow");
	if (!err)
		err = replicated_size_record(v, why);
	if (!err)
		LOG_INFO("volume.changed", "volume grown", F_UUID("volume", id),
			 F_STR("volume_name", v->name), F_U64("size_bytes", size_bytes));
	return replicated_release(v, err);
}

static int edit_deleting(struct fact_volume *f, const void *arg, struct node_why *)
{
	if (f->state == FACT_LIVE || (f->state == FACT_CREATING && !uuid_is_nil(&f->undeleted_from)))
		f->disposal = *(const struct disposal *)arg;
	f->state = FACT_DELETING;
	return 0;
}

/* A request keeps its volume open after its client has gone, and may wait for replicas that never return. */
static bool is_held_only_by_requests(const struct replicated *v)
{
	const struct engines *engines = v->node->options.engines;
	return v->mirror && engines_are_abandoned(engines, &v->id) &&
	       engines_waited_ns(engines, &v->id) >= ABANDONED_WAIT_NS;
}

/* The engine goes first: who still holds the volume is in the way. If the record then cannot be changed the keeper starts another. */
static int engine_give_up(struct node *n, const struct uuid *id, const struct disposal *how,
			  struct node_why *why)
{
	const struct replicated *v = replicated_find(n, id);
	if (!v)
		return 0;
	replicated_hold(v);
	replicated_lock(v);
	const bool by_force = is_held_only_by_requests(v);
	/* One that is being adopted may have clients, and no engine yet. */
	int err = !by_force && engines_is_open(n->options.engines, id) ? OXE_BUSY
								       : replicated_engine_stop(v, by_force);
	if (err)
		why_failed(why, err, "cannot delete volume \"%s\"", v->name);
	else
		err = replicated_record_edit(n, id, edit_deleting, how, why);
	if (err == OXE_NOENT) /* it was asked for before, and the keeper has just finished that */
		err = 0;
	replicated_unlock(v);
	replicated_poke(v);
	return replicated_release(v, err);
}

int replicated_delete_check(struct node *n, const struct uuid *id, bool *has_begun, struct node_why *why)
{
	const struct fact_volume *f = facts_volume(&n->meta->facts, id);
	*has_begun = f->state == FACT_DELETING;
	int err = replicated_clones_check(n, id, nullptr, f->name, why);
	if (!err && !uuid_equal(&f->home_id, &n->id))
		err = replicated_elsewhere(n, f, why);
	/* Its pool may still have it as a local volume, which the reaper would keep. */
	const struct fact_view *view = facts_view(&n->meta->facts, id);
	const struct node_pool *pool = view ? pool_by_id(n, &view->pools[0]) : nullptr;
	if (!err && f->state == FACT_ADOPTING && pool && pool_is_open(pool)) {
		err = why_set(why, OXE_BUSY, "volume \"%s\" is being converted to a replicated one", f->name);
		why_hint(why, "try again in a few seconds");
	}
	return err;
}

static bool is_being_reaped(const struct node *n, const struct uuid *id)
{
	const struct fact_pool *pool;
	list_for_each (pool, &n->meta->facts.pools, link)
		if (facts_reap(&n->meta->facts, &pool->id, id) && pool_is_served(n, pool) &&
		    !pool->is_stalled)
			return true;
	return false;
}

void replicated_reaps_wait(struct node *n, const struct uuid *id)
{
	const uint64_t deadline_ns = rt_now_ns(n->options.rt) + REAP_WAIT_NS;
	while (!facts_volume(&n->meta->facts, id) && is_being_reaped(n, id) &&
	       rt_now_ns(n->options.rt) < node_meta_deadline_ns(n, deadline_ns))
		(void)waitq_wait_until(&n->meta->facts_changed, node_meta_deadline_ns(n, deadline_ns));
}

int replicated_delete(struct node *n, const struct uuid *id, const struct disposal *how, struct node_why *why)
{
	struct uuid volume_id = *id;
	int err = engine_give_up(n, &volume_id, how, why);
	uint64_t deadline_ns = rt_now_ns(n->options.rt) + GONE_WAIT_NS;
	while (!err && facts_volume(&n->meta->facts, &volume_id)) {
		if (!waitq_wait_until(&n->meta->facts_changed, node_meta_deadline_ns(n, deadline_ns)) &&
		    node_meta_deadline_ns(n, deadline_ns) <= rt_now_ns(n->options.rt)) {
			err = why_set(why, OXE_NOTREADY,
				      "the volume is marked for deletion, but is not deleted yet");
			why_hint(why, "deletion continues in the background; see 'oxbow volume list'");
		}
	}
	node_volumes_changed(n);
	return err;
}
