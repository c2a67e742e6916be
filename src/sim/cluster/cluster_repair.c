/*
 * cluster_repair.c: what people do: machines that are lost for good are replaced, and a volume that waits for one of them goes on with what there is (V9).
 * And what a clone began as: another volume, in each pool for itself, which is deleted at some time.
 *
 *     a machine is lost    only while another one has everything that was acknowledged. Its pool is never seen again; the one in its place has an
 *                          empty disk, and another pool
 *     a pool is worn out   its own pages are damaged, and it has no room or no list of volumes any more: another takes its place in the same way
 *     somebody looks       every few seconds: the volume is given a copy in the new pool, and gives up the one in the old. Does it wait, and one of
 *                          those it waits for is lost, a member that answers is salvaged: it lacks at most what was not flushed
 *     somebody moves       copies that are well, or half filled, or being filled from, amid all faults
 */
#include "base/log.h"
#include "data/replication/record/keepsake.h"
#include "sim/cluster/cluster_private.h"

#define LOOK_NS		   (3 * NS_PER_S)
#define ORIGIN_REACH_BYTES (20 * KiB) /* on either side of an edge */
#define PATIENCE_NS	   (30 * NS_PER_S)

/* ---- machines lost --------------------------------------------------------------------------------------------------------- */

static bool holds_a_replica(struct run *r, const struct cluster_node *n)
{
	volumes_for_each (v, r)
		if (view_find(&v->view, &n->pool_id))
			return true;
	return false;
}

static void machine_replace(struct run *r, struct cluster_node *n)
{
	if (!n->is_up || r->lost_pool_count == LOST_POOLS_MAX || !holds_a_replica(r, n))
		return;
	sim_trace(r->cluster.sim, "lost", n->index, 0, 0);
	LOG_INFO("world.lost", "a machine is gone for good", F_STR("node", n->name));
	node_down(r, n, true);
	r->lost_pools[r->lost_pool_count++] = n->pool_id;
	prng_fill(r->cluster.rng, &n->pool_id, sizeof(n->pool_id));
	n->is_fresh = true;
	n->has_filler = false;
}

void machine_lose(struct run *r, struct cluster_node *n)
{
	if (r->lost_pool_count < MACHINES_LOST && another_has_all(r, n))
		machine_replace(r, n);
}

/* Part of its list of volumes is lost, and nothing can be made there; or what hung under lost pages takes the room (docs/troubleshooting.md). */
static bool is_worn_out(const struct cluster_node *n)
{
	struct pool_stats stats;
	if (!n->is_up || !n->pool)
		return false;
	pool_stats(n->pool, &stats);
	return stats.catalog_damaged || (stats.metadata_pages_lost && stats.free_bytes < 24 * MiB);
}

/* Is there a member elsewhere that has everything, as its engine knows? */
static bool can_be_spared(const struct cluster_volume *v, const struct cluster_node *n)
{
	struct mirror_status s;
	bool any = false;
	for (uint32_t i = 0; engine_that_serves(v, &s) && i < s.copy_count; i++)
		any |= s.copies[i].role == VIEW_MEMBER && s.copies[i].session == MIRROR_OPEN &&
		       !s.copies[i].may_lack && !uuid_equal(&s.copies[i].pool_id, &n->pool_id);
	return any;
}

/* Is it waited for in vain, with members left that lack at most what was not flushed (V9)? */
static bool is_in_the_way(struct run *r, struct cluster_volume *v, const struct cluster_node *n)
{
	const struct view_replica *e = view_find(&v->view, &n->pool_id);
	return r->faults_are_over && now_ns(r) >= r->peace_ns + PATIENCE_NS && e && e->role == VIEW_MEMBER &&
	       view_count(&v->view, VIEW_MEMBER) > 1;
}

static void pools_replace(struct run *r)
{
	struct cluster_volume *v = &r->volumes[0];
	assert(r->volume_count == 1); /* where pages are damaged */
	for (uint32_t i = 0; i < CLUSTER_NODES; i++) {
		struct cluster_node *n = &r->cluster.nodes[i];
		if (!is_worn_out(n))
			continue;
		bool is_spared = can_be_spared(v, n);
		if (!is_spared && !is_in_the_way(r, v, n))
			continue;
		if (!is_spared) { /* a person accepts the loss of what was not flushed, whoever wrote it */
			for (uint32_t j = 0; j < CLUSTER_NODES; j++)
				history_machine_off(v->history, j);
			history_power_loss(v->history);
		}
		machine_replace(r, n);
	}
}

/* ---- repairs --------------------------------------------------------------------------------------------------------------- */

static bool is_lost(const struct run *r, const struct uuid *pool_id)
{
	for (uint32_t i = 0; i < r->lost_pool_count; i++)
		if (uuid_equal(&r->lost_pools[i], pool_id))
			return true;
	return false;
}

/* One for each that was lost, wherever there is none. */
static const struct uuid *pool_without(const struct mirror_status *s, struct run *r)
{
	for (uint32_t i = 0; i < CLUSTER_NODES; i++) {
		bool has = false;
		for (uint32_t j = 0; j < s->copy_count; j++)
			has |= uuid_equal(&s->copies[j].pool_id, &r->cluster.nodes[i].pool_id);
		if (!has)
			return &r->cluster.nodes[i].pool_id;
	}
	return NULL;
}

static int copies_replace(struct run *r, struct mirror *m, const struct mirror_status *s)
{
	int err = 0;
	for (uint32_t i = 0; !err && i < s->copy_count; i++) {
		if (!is_lost(r, &s->copies[i].pool_id))
			continue;
		struct uuid lost = s->copies[i].pool_id;
		const struct uuid *other = pool_without(s, r);
		struct uuid fresh = other ? *other : lost;
		if (other)
			err = mirror_copy_add(m, &fresh);
		if (!err)
			err = mirror_copy_forget(m, &lost, 0);
		break; /* the next one when somebody looks again */
	}
	return err;
}

/* It waits, and for nobody but such as never return. */
static const struct uuid *to_salvage(const struct run *r, const struct mirror_status *s)
{
	const struct uuid *found = NULL;
	bool in_vain = false;
	for (uint32_t i = 0; i < s->copy_count; i++) {
		const struct mirror_copy_status *c = &s->copies[i];
		if (c->role != VIEW_MEMBER)
			continue;
		if (c->session == MIRROR_OPEN)
			found = &c->pool_id;
		else if (is_lost(r, &c->pool_id))
			in_vain = true;
		else if (c->session != MIRROR_STALE) /* it has answered, and is not waited for */
			return NULL;
	}
	return in_vain && (s->waits || (r->damage_count && s->awaited)) ? found : NULL;
}

static void repairer(void *arg)
{
	struct cluster_engine *e = arg;
	struct run *r = the_run;
	struct mirror_status s;
	mirror_status(e->mirror, &s);
	const struct uuid *pool_id = to_salvage(r, &s);
	struct uuid id = pool_id ? *pool_id : (struct uuid){{0}};
	int err = pool_id ? mirror_salvage(e->mirror, &id) : copies_replace(r, e->mirror, &s);
	if (err == OXE_EXISTS && s.lacks_minimum) /* V23: it lacks no data, only a replica */
		err = copies_replace(r, e->mirror, &s);
	if (err && !is_over_error(err) && err != OXE_BUSY && err != OXE_EXISTS && err != OXE_NOTREADY &&
	    err != OXE_NOENT)
		cluster_fail(&r->cluster, "a repair got %s", err_name(err));
	group_done(&e->users);
}

static bool has_work(const struct run *r, const struct cluster_volume *v)
{
	for (uint32_t i = 0; i < v->view.replica_count; i++)
		if (is_lost(r, &v->view.replicas[i].pool_id))
			return true;
	return false;
}

/* One node's copy is given up, or it is given one. What was given up stays in its pool, and is stale when it is added again. */
static void mover(void *arg)
{
	struct cluster_engine *e = arg;
	struct cluster *cl = &the_run->cluster;
	struct uuid id = cl->nodes[chance(the_run, CLUSTER_NODES)].pool_id;
	bool was_there = view_find(&e->volume->view, &id) != NULL;
	/* Nobody here would add it again, and writes would wait for ever. */
	const bool is_needed =
		was_there && e->volume->view.replica_count <= e->volume->options.policy.min_in_sync;
	int err = is_needed   ? OXE_BUSY
		  : was_there ? mirror_copy_forget(e->mirror, &id, 0)
			      : mirror_copy_add(e->mirror, &id);
	if (!err && is_owner(e) && !the_run->rolls_back &&
	    was_there == (view_find(&e->volume->view, &id) != NULL))
		cluster_fail(cl, "a replica was added or removed, and the view does not say so");
	if (err && !is_over_error(err) && err != OXE_BUSY)
		cluster_fail(cl, "moving a copy got %s", err_name(err));
	e->is_moving = false;
	group_done(&e->users);
}

/* The engine that the view names, if it can be asked for something. */
static struct cluster_engine *owner_find(const struct cluster_volume *v)
{
	for (uint32_t i = 0; i < CLUSTER_NODES; i++) {
		struct cluster_engine *e = v->engines[i];
		if (e && !e->is_over && e->mirror && uuid_equal(&e->id, &v->view.engine_id) &&
		    !sim_node_is_paused(e->node->machine))
			return e;
	}
	return NULL;
}

static void move_look(struct run *r, struct cluster_volume *v)
{
	struct cluster_engine *e = owner_find(v);
	if (!e || e->is_moving || now_ns(r) < v->move_ns)
		return;
	v->move_ns = now_ns(r) + chance(r, LOOK_NS);
	e->is_moving = true;
	engine_spawn(e, "mover", mover);
}

void repair_look(struct run *r)
{
	if (r->damage_count && !r->clients_stop && now_ns(r) >= r->replace_ns) {
		r->replace_ns = now_ns(r) + LOOK_NS;
		pools_replace(r);
	}
	volumes_for_each (v, r) {
		if (r->moves_copies && !r->faults_are_over && !r->rollback.is_under_way)
			move_look(r, v);
		if (!has_work(r, v) || now_ns(r) < v->repair_ns)
			continue;
		v->repair_ns = now_ns(r) + LOOK_NS;
		struct cluster_engine *e = owner_find(v);
		if (e)
			engine_spawn(e, "repairer", repairer);
	}
}

/* ---- what it is a clone of ------------------------------------------------------------------------------------------------- */

struct place origin_place(const struct cluster_volume *v, uint32_t edge)
{
	uint64_t at = v->shape.edges[edge], size_bytes = v->shape.sizes[0];
	uint64_t end = u64_min(at + ORIGIN_REACH_BYTES, size_bytes);
	uint64_t begin = u64_min(at - u64_min(at, ORIGIN_REACH_BYTES), end);
	return (struct place){begin / HISTORY_SECTOR_BYTES, (end - begin) / HISTORY_SECTOR_BYTES};
}

int origin_make(struct cluster_volume *v, struct pool *pool, bool must)
{
	struct volume_spec spec = {
		.id = v->origin_id, .size_bytes = v->shape.sizes[0], .lba_bytes = v->shape.lba_bytes};
	struct vol *vol;
	if (uuid_is_nil(&v->origin_id) || (!must && chance(the_run, 2)))
		return 0;
	snprintf(spec.name, sizeof(spec.name), "origin%u", v->index);
	int err = volume_create(pool, &spec);
	if (!err)
		err = vol_open(pool, &spec.id, &vol);
	if (err)
		return err;
	uint8_t *data = cluster_buffer(2 * ORIGIN_REACH_BYTES);
	for (uint32_t edge = 0; !err && edge < v->shape.edge_count; edge++) {
		struct place at = origin_place(v, edge);
		for (uint64_t i = 0; i < at.count; i++)
			history_fill(data + i * HISTORY_SECTOR_BYTES, value_of_origin(v), at.first + i);
		err = vol_write(vol, data, at.first * HISTORY_SECTOR_BYTES, at.count * HISTORY_SECTOR_BYTES,
				0);
	}
	free(data);
	vol_close(vol);
	return err ? err : snapshot_create(pool, &spec.id, &v->origin_layer_id, "base", NULL);
}

static void origin_delete_main(void *arg)
{
	struct cluster_node *n = arg;
	struct cluster_volume *v = &the_run->volumes[chance(the_run, the_run->volume_count)];
	if (uuid_is_nil(&v->origin_id))
		return;
	int err = chance(the_run, 2) ? volume_delete(n->pool, &v->origin_id)
				     : snapshot_delete(n->pool, &v->origin_layer_id);
	(void)err; /* it may be read just now, or its disk fail */
}

void origin_delete(struct cluster_node *n)
{
	if (n->is_up && n->pool && !sim_node_is_paused(n->machine))
		fiber_spawn(sim_node_rt(n->machine), "origin-delete", origin_delete_main, n);
}

/* ---- keepsakes ------------------------------------------------------------------------------------------------------------- */

static bool view_is_same(const struct view *a, const struct view *b)
{
	bool same = a->epoch == b->epoch && a->replica_count == b->replica_count;
	for (uint32_t i = 0; same && i < a->replica_count; i++)
		same = uuid_equal(&a->replicas[i].pool_id, &b->replicas[i].pool_id) &&
		       a->replicas[i].role == b->replicas[i].role;
	return same;
}

/* All are members by now. */
void keepsakes_check(struct run *r, struct cluster_volume *v)
{
	struct keepsake *k = mem_zalloc(sizeof(*k));
	uint8_t bytes[POOL_NOTE_BYTES_MAX];
	uint32_t len_bytes;
	for (uint32_t i = 0; i < CLUSTER_NODES; i++) {
		struct cluster_node *n = &r->cluster.nodes[i];
		if (!view_find(&v->view, &n->pool_id))
			continue;
		int err = pool_note_get(n->pool, &v->id, KEEPSAKE_NOTE, bytes, &len_bytes);
		if ((err == OXE_NOENT && space_may_be_short(r)) || (err == OXE_CORRUPT && r->damage_count))
			continue;
		if (!err)
			err = keepsake_decode(bytes, len_bytes, k);
		if (!err && strcmp((const char *)k->record, KEPT_RECORD) != 0)
			cluster_fail(&r->cluster,
				     "the replica on node %u does not keep the record that it was given",
				     n->index);
		if (err || !view_is_same(&k->view, &v->view))
			cluster_fail(&r->cluster,
				     "the copy of node %u keeps another view than there is: %s, epoch %llu, "
				     "not %llu",
				     n->index, err_name(err), (unsigned long long)k->view.epoch,
				     (unsigned long long)v->view.epoch);
	}
	free(k);
}
