/*
 * cluster_rest.c: what must hold of a volume once its faults are over and its clients have stopped.
 *
 * Amid faults nearly any delay and any amount of copying has an excuse, and at peace every replica returns by itself. So these are checked in calm:
 *
 *     a drill    one replica's process is killed. A write must succeed without it, and when it returns only that write may be copied
 *     cleanup    write intents, internal layers and half-made heads go; marks, notes and flattening arrive everywhere
 *     silence    after that, the engine asks nothing of its replicas but whether they are there
 */
#include "base/log.h"
#include "data/replica/regions.h"
#include "sim/cluster/cluster_private.h"

#define FAIL_OVER_NS  (10 * NS_PER_S)
#define CLEANUP_NS    (90 * NS_PER_S) /* the floor may take a minute to reach the store of views */
#define SILENCE_NS    (3 * NS_PER_S)
#define LOOK_AGAIN_NS (250 * NS_PER_MS)

static bool is_still_ours(const struct cluster_engine *e)
{
	return !the_run->cluster.failed && is_owner(e) && !was_fenced(e);
}

/* ---- cleanup ---------------------------------------------------------------------------------------------------------------- */

static bool layer_is_named(void *ctx, const struct layer_info *layer)
{
	*(bool *)ctx &= layer->is_origins || !pool_name_is_system(layer->name);
	return true;
}

static const char *replica_leftover(const struct cluster_engine *e, const struct cluster_node *n)
{
	const struct cluster_volume *v = e->volume;
	struct volume_info info;
	uint8_t note[POOL_NOTE_BYTES_MAX];
	uint32_t len_bytes = 0;
	bool all_named = true;
	if (!n->pool || volume_get_any(n->pool, &v->id, &info) ||
	    volume_chain(n->pool, &v->id, layer_is_named, &all_named))
		return "a replica is not in its pool";
	if (!all_named)
		return "a replica keeps an internal layer";
	if (info.size_bytes != mirror_size_bytes(e->mirror) || info.lba_bytes != v->shape.lba_bytes)
		return "a replica has another size or block size than the volume";
	if (v->options.flatten && info.is_clone)
		return "a replica of a clone was not flattened";
	if (pool_note_get(n->pool, &v->id, POOL_NOTE_ACCESS, note, &len_bytes) ||
	    len_bytes != sizeof(e->id) || memcmp(note, &e->id, len_bytes) != 0)
		return "a replica lacks the note that it was to keep";
	return NULL;
}

static const char *leftover(struct run *r, const struct cluster_engine *e)
{
	struct cluster_volume *v = e->volume;
	struct mirror_status s;
	const char *what = NULL;
	mirror_status(e->mirror, &s);
	if (!all_is_even(r, v) || s.doing != MIRROR_WAIT || s.awaited || s.waits)
		return "the engine is still at work";
	if (s.intent_count)
		return "write intents are kept";
	if (!s.is_marked || v->view.progress.floor != s.progress)
		return "the last changes have no progress mark, or the store of views lacks it";
	if (v->view.must_wait || v->view.progress.restored_epoch || view_is_reverting(&v->view))
		return "the view names unfinished work";
	for (uint32_t i = 0; !what && i < CLUSTER_NODES; i++)
		if (is_member(v, &r->cluster.nodes[i]))
			what = replica_leftover(e, &r->cluster.nodes[i]);
	return what;
}

static void cleanup_wait(struct run *r, struct cluster_engine *e)
{
	uint64_t until_ns = now_ns(r) + CLEANUP_NS;
	const char *what;
	while ((what = leftover(r, e)) && is_still_ours(e) && now_ns(r) < until_ns)
		fiber_sleep(LOOK_AGAIN_NS);
	if (what && is_still_ours(e))
		cluster_fail(&r->cluster, "volume %u has been idle for %llu s, and %s", e->volume->index,
			     (unsigned long long)(CLEANUP_NS / NS_PER_S), what);
}

/* A round that was under way may end first. */
static void silence_check(struct run *r, struct cluster_engine *e)
{
	fiber_sleep(LOOK_AGAIN_NS);
	uint64_t changes = e->replica_changes, swaps = e->volume->swaps;
	fiber_sleep(SILENCE_NS);
	if (is_still_ours(e) && (e->replica_changes != changes || e->volume->swaps != swaps))
		cluster_fail(&r->cluster, "volume %u is idle, and its engine still writes", e->volume->index);
}

/* V9: a salvage would drop replicas that are in sync. */
static void salvage_check(struct run *r, struct cluster_engine *e)
{
	struct cluster_volume *v = e->volume;
	struct uuid id = r->cluster.nodes[chance(r, CLUSTER_NODES)].pool_id;
	struct mirror_loss loss;
	int expected = !view_find(&v->view, &id) ? OXE_NOENT : v->view.replica_count > 1 ? OXE_EXISTS : 0;
	int foretold = mirror_salvage_look(e->mirror, &id, &loss), err = mirror_salvage(e->mirror, &id);
	if (is_still_ours(e) &&
	    (foretold != expected || err != expected || loss.is_stale || loss.is_alone != !expected ||
	     (loss.role == VIEW_ABSENT) != (err == OXE_NOENT)))
		cluster_fail(&r->cluster, "the salvage of a healthy volume was foretold %s, and got %s",
			     err_name(foretold), err_name(err));
}

/* ---- the drill -------------------------------------------------------------------------------------------------------------- */

static void drill_kill(void *arg)
{
	struct cluster_node *n = arg;
	if (the_run->is_done)
		return;
	node_down(the_run, n, false);
	n->restart_ns = now_ns(the_run) + 2 * FAIL_OVER_NS;
}

static void drill(struct run *r, struct cluster_engine *e, struct cluster_node *n)
{
	struct cluster_volume *v = e->volume;
	struct mirror_status s;
	struct place at = shape_place(&v->shape, r->cluster.rng, SHAPE_WRITE, v->size_bytes);
	at.count = u64_min(at.count, SHAPE_SMALL_BYTES / HISTORY_SECTOR_BYTES);
	uint64_t begin_ns = now_ns(r);
	LOG_INFO("world.drill", "one replica goes away from an idle volume", F_STR("node", n->name));
	sim_at(r->cluster.sim, begin_ns, drill_kill, n);
	fiber_sleep(NS_PER_MS);
	int err = client_write_at(r, e, at, true);
	if (is_still_ours(e) && (err || is_member(v, n) || now_ns(r) - begin_ns > FAIL_OVER_NS))
		cluster_fail(&r->cluster, "V12: with one replica away, a write got %s after %llu ms",
			     err_name(err), (unsigned long long)((now_ns(r) - begin_ns) / NS_PER_MS));
	/* V22: the store hears of it in the background. */
	while (v->is_left_behind[n->index] && is_still_ours(e) && now_ns(r) - begin_ns < FAIL_OVER_NS)
		fiber_sleep(NS_PER_MS);
	const struct view_replica *entry = view_find(&v->view, &n->pool_id);
	if (is_still_ours(e) && (uuid_is_nil(&entry->seal_id) || regions_count(&entry->missed) > 2))
		cluster_fail(&r->cluster, "a replica missed one write, and the view does not say where");
	n->restart_ns = now_ns(r);
	even_wait(r, v);
	mirror_status(e->mirror, &s);
	/* Besides the write's regions, blocks are compared that one replica stores as zeroes and the other not at all. */
	uint64_t copied_max = at.count * HISTORY_SECTOR_BYTES + 2 * POOL_BLOCK_BYTES;
	uint64_t compared_max = ((uint64_t)2 << replica_region_shift(s.size_bytes)) +
				shape_zone_bytes(&v->shape) + v->shape.zone_count * 512 * KiB;
	for (uint32_t i = 0; is_still_ours(e) && i < s.copy_count; i++) {
		const struct mirror_copy_status *c = &s.copies[i];
		if (uuid_equal(&c->pool_id, &n->pool_id) &&
		    (c->filled_bytes > copied_max || c->compared_bytes > compared_max ||
		     c->fill_done_bytes != c->fill_todo_bytes))
			cluster_fail(
				&r->cluster,
				"a replica that missed %llu bytes had %llu copied and %llu compared, with a "
				"progress of %llu of %llu",
				(unsigned long long)at.count * HISTORY_SECTOR_BYTES,
				(unsigned long long)c->filled_bytes, (unsigned long long)c->compared_bytes,
				(unsigned long long)c->fill_done_bytes,
				(unsigned long long)c->fill_todo_bytes);
	}
}

int rest_check(struct run *r, struct cluster_engine *e)
{
	struct cluster_volume *v = e->volume;
	struct cluster_node *n = &r->cluster.nodes[chance(r, CLUSTER_NODES)];
	if (r->damage_count || r->was_short_of_space)
		return 0; /* a damaged or full pool may be unable to delete, to merge or to store a note */
	while (v->snapshot_under_way == e) /* a client pauses before it repeats a revert */
		fiber_sleep(LOOK_AGAIN_NS);
	scrub_end(e);
	mirror_keep(e->mirror, POOL_NOTE_ACCESS, &e->id, sizeof(e->id));
	cleanup_wait(r, e);
	/* The kill would take the engines of volumes that are yet to be inspected. */
	if (is_still_ours(e) && v->index + 1 == r->volume_count && n != e->node && is_member(v, n) &&
	    v->view.replica_count > u64_max(v->options.policy.min_in_sync, 1) && !v->lost_block_count &&
	    v->size_bytes < TiB) {
		drill(r, e, n);
		cleanup_wait(r, e);
	}
	if (is_still_ours(e))
		silence_check(r, e);
	if (is_still_ours(e))
		salvage_check(r, e);
	v->is_at_rest = is_still_ours(e);
	return v->is_at_rest || r->cluster.failed ? 0 : OXE_FENCED;
}
