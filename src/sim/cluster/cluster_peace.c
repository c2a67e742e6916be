/*
 * cluster_peace.c: what must hold in the end.
 *
 * When the faults have stopped, all has to become even within two minutes while clients still work: the volume is served by the engine
 * that owns the view, every copy is a member, open, and lacks nothing. Then the clients stop, and an inspector takes volume after volume: it reads everything, lets a bit rot
 * perhaps (cluster_rot.c), compares the copies layer by layer, past any engine, and has each pool checked. Should an engine that began before peace
 * take the volume over meanwhile, all is waited for again, within the same two minutes.
 */
#include "base/bytes.h"
#include "data/replica/regions.h"
#include "data/store/held_layer.h"
#include "sim/cluster/cluster_private.h"

/* What is read to be compared, by one inspector at a time. Fresh memory for each was a quarter of all page faults. */
static _Alignas(RT_IO_ALIGN) uint8_t rooms[2][LOST_READ_MAX];

struct cluster_engine *engine_that_serves(const struct cluster_volume *v, struct mirror_status *status)
{
	for (uint32_t i = 0; i < CLUSTER_NODES; i++) {
		struct cluster_engine *e = v->engines[i];
		if (!e || e->is_over || !e->mirror || !uuid_equal(&e->id, &v->view.engine_id))
			continue;
		mirror_status(e->mirror, status);
		if (status->serves)
			return e;
	}
	return NULL;
}

bool all_is_even(const struct run *r, const struct cluster_volume *v)
{
	struct mirror_status status;
	if (!engine_that_serves(v, &status) || status.unsettled_count || v->view.seal_count)
		return false;
	for (uint32_t i = 0; i < status.copy_count; i++)
		if (status.copies[i].role != VIEW_MEMBER || status.copies[i].session != MIRROR_OPEN ||
		    status.copies[i].may_lack)
			return false;
	for (uint32_t i = 0; i < CLUSTER_NODES; i++)
		if (!r->cluster.nodes[i].is_up || !r->cluster.nodes[i].pool ||
		    sim_node_is_paused(r->cluster.nodes[i].machine))
			return false;
	return status.copy_count > 0;
}

/* A layer of a copy; NULL: its head. */
struct layer_of {
	struct cluster_volume *volume;
	struct replica *copy;
	const struct replica_layer *layer;
};

/* The next piece of the zones, from where `range` ends up to size_bytes. False: there is none. */
static bool range_next(const struct cluster_volume *v, struct lost_range *range, uint64_t size_bytes)
{
	uint64_t at = range->offset_bytes + range->len_bytes;
	for (uint32_t i = 0; i < v->shape.zone_count; i++) {
		const struct history_zone *zone = &v->shape.zones[i];
		uint64_t begin = u64_max(at, zone->first * HISTORY_SECTOR_BYTES);
		uint64_t end = u64_min(size_bytes, (zone->first + zone->count) * HISTORY_SECTOR_BYTES);
		if (begin >= end)
			continue;
		range->offset_bytes = begin;
		range->len_bytes = u64_min(LOST_READ_MAX, end - begin);
		return true;
	}
	return false;
}

static int layer_read(void *ctx, void *data, uint64_t offset_bytes, uint64_t len_bytes)
{
	struct layer_of *l = ctx;
	return replica_run(l->copy,
			   call_layer_read(l->layer ? &l->layer->id : NULL, data, offset_bytes, len_bytes));
}

/* What only one of them has lost differs from nothing. */
static void lost_even(struct lost_range *x, struct lost_range *y)
{
	for (uint64_t b = 0; b < x->len_bytes / POOL_BLOCK_BYTES; b++) {
		if (!x->is_lost[b] && !y->is_lost[b])
			continue;
		memset(x->data + b * POOL_BLOCK_BYTES, 0, POOL_BLOCK_BYTES);
		memset(y->data + b * POOL_BLOCK_BYTES, 0, POOL_BLOCK_BYTES);
	}
}

static void range_equal(struct run *r, struct layer_of *a, struct layer_of *b, struct lost_range *x,
			struct lost_range *y)
{
	const char *name = a->layer ? a->layer->name : "their heads";
	uint64_t i = 0;
	int err = lost_read(a->volume, layer_read, a, x);
	if (!err)
		err = lost_read(b->volume, layer_read, b, y);
	if (err) {
		cluster_fail(&r->cluster, "%s cannot be read in the end: %s", name, err_name(err));
		return;
	}
	lost_even(x, y);
	if (memcmp(x->data, y->data, x->len_bytes) == 0)
		return;
	while (x->data[i] == y->data[i])
		i++;
	cluster_fail(&r->cluster, "members differ in %s at byte %llu (sector %llu)", name,
		     (unsigned long long)(x->offset_bytes + i),
		     (unsigned long long)((x->offset_bytes + i) / HISTORY_SECTOR_BYTES));
}

/* Compare two copies' layers, or their heads. */
static void layer_equal(struct run *r, struct layer_of a, struct layer_of b, uint64_t size_bytes)
{
	struct lost_range x = {.data = rooms[0]}, y = {.data = rooms[1]};
	while (!r->cluster.failed && range_next(a.volume, &x, size_bytes) &&
	       range_next(a.volume, &y, size_bytes))
		range_equal(r, &a, &b, &x, &y);
}

/* Between the zones nobody has put data: what a replica stores there must be zeroes. */
static int gap_check(struct run *r, struct layer_of *l, uint64_t at, uint64_t end)
{
	while (at < end && !r->cluster.failed) {
		struct vol_extent extent;
		size_t count = 0;
		int err = replica_run(l->copy, call_layer_extents(l->layer ? &l->layer->id : NULL, NULL, at,
								  end - at, &extent, 1, &count));
		if (err || count == 0)
			return err ? err : OXE_PROTO;
		if (!(extent.flags & VOL_EXTENT_ZERO)) {
			extent.len_bytes = u64_min(extent.len_bytes, LOST_READ_MAX);
			err = layer_read(l, rooms[0], at, extent.len_bytes);
			if (err)
				return err;
			if (!bytes_are_zero(rooms[0], extent.len_bytes))
				cluster_fail(&r->cluster,
					     "a replica has data from byte %llu on, where nobody has written",
					     (unsigned long long)at);
		}
		at += extent.len_bytes;
	}
	return 0;
}

static void gaps_check(struct run *r, struct layer_of l, uint64_t size_bytes)
{
	const struct shape *shape = &l.volume->shape;
	for (uint32_t i = 0; i + 1 < shape->zone_count; i++) {
		uint64_t begin = (shape->zones[i].first + shape->zones[i].count) * HISTORY_SECTOR_BYTES;
		uint64_t end = u64_min(shape->zones[i + 1].first * HISTORY_SECTOR_BYTES, size_bytes);
		int err = gap_check(r, &l, begin, end);
		bool is_damage = (err == OXE_IO || err == OXE_CORRUPT) && r->damage_count;
		if (err && !is_over_error(err) && !is_damage)
			cluster_fail(&r->cluster, "what nobody has written cannot be read in the end: %s",
				     err_name(err));
	}
}

static void image_check(struct run *r, struct snapshot *s, struct layer_of *l, uint64_t offset_bytes,
			uint64_t len_bytes)
{
	char why[400] = "";
	struct lost_range range = {.data = rooms[0], .offset_bytes = offset_bytes, .len_bytes = len_bytes};
	int err = lost_read(l->volume, layer_read, l, &range);
	bool fits = !err;
	for (uint64_t at = 0, run = 0; fits && lost_next_run(&range, &at, &run); at += run)
		fits = history_image_check(s->image, (offset_bytes + at) / HISTORY_SECTOR_BYTES,
					   run / HISTORY_SECTOR_BYTES, range.data + at, why, sizeof(why));
	if (!fits)
		cluster_fail(&r->cluster, "snapshot %s: %s", s->name, err ? err_name(err) : why);
}

/* Compare a snapshot with what it may hold. */
static void snapshot_check(struct run *r, struct layer_of l)
{
	for (uint32_t i = 0; i < l.volume->snapshot_count; i++) {
		struct snapshot *s = &l.volume->snapshots[i];
		struct lost_range range = {0};
		while (uuid_equal(&s->id, &l.layer->id) && s->image &&
		       range_next(l.volume, &range, l.layer->size_bytes))
			image_check(r, s, &l, range.offset_bytes, range.len_bytes);
	}
}

/* One that was acknowledged, and that nobody ever asked to delete. */
static void snapshots_are_there(struct run *r, struct cluster_volume *v, const struct replica_layer *layers,
				size_t count)
{
	for (uint32_t i = 0; i < v->snapshot_count; i++) {
		const struct snapshot *s = &v->snapshots[i];
		bool found = !s->image || s->is_deleted;
		for (size_t j = 0; !found && j < count; j++)
			found = uuid_equal(&layers[j].id, &s->id);
		if (!found)
			cluster_fail(&r->cluster, "snapshot %s was acknowledged, and is not there", s->name);
	}
}

/* What hung under a page that was damaged stays as it is, for good (S9). */
static void problem_judge(void *ctx, const struct pool_problem *p)
{
	struct cluster_node *n = ctx;
	bool may = false;
	for (uint32_t i = 0; n->index == 0 && i < the_run->damage_count; i++)
		may |= damage_excuses_problem(&the_run->damages[i], p);
	if (!may)
		cluster_fail(n->cluster, "the pool of node %u in the end: %s", n->index, p->text);
}

static void pools_check(struct run *r)
{
	for (uint32_t i = 0; i < CLUSTER_NODES; i++) {
		struct pool_check_result result;
		int err = pool_check(r->cluster.nodes[i].pool, problem_judge, &r->cluster.nodes[i], &result);
		if (err)
			cluster_fail(&r->cluster, "the pool of node %u cannot be checked in the end: %s", i,
				     err_name(err));
	}
}

/* Is each snapshot called the same in all, and what its clients were told? */
static void names_check(struct run *r, struct cluster_volume *v, const struct replica_layer *layers,
			size_t count)
{
	for (uint32_t i = 0; i < v->snapshot_count; i++) {
		struct snapshot *s = &v->snapshots[i];
		for (size_t j = 0; j < count; j++) {
			if (!uuid_equal(&s->id, &layers[j].id) || strcmp(s->name, layers[j].name) == 0)
				continue;
			/* The janitor merges it some time after the last rebuild. */
			if (s->is_deleted && layer_name_is_held(layers[j].name))
				continue;
			if (!s->is_renamed)
				cluster_fail(&r->cluster, "snapshot %s is called %s in a member", s->name,
					     layers[j].name);
			s->is_renamed = false; /* settled now, for the members to come */
			memcpy(s->name, layers[j].name, sizeof(s->name));
		}
	}
}

static bool layer_missing(const struct replica_layer *wanted, const struct replica_layer *layers,
			  size_t count)
{
	for (size_t i = 0; i < count; i++)
		if (uuid_equal(&layers[i].id, &wanted->id))
			return false;
	return wanted->name[0] != '~';
}

/* What an in-sync replica would tell the next engine. */
static void state_check(struct run *r, const struct cluster_volume *v, const struct cluster_node *n,
			const struct replica_state *s)
{
	if (!uuid_equal(&s->boot_id, &n->boot_id) || s->is_joining || s->fill_begun ||
	    !regions_empty(&s->may_lack) || (v->is_at_rest && !regions_empty(&s->intents)))
		cluster_fail(&r->cluster,
			     "the replica on node %u is in sync, and stores otherwise: joining %d, being "
			     "filled %d, "
			     "may lack %u regions, %u write intents",
			     n->index, s->is_joining, s->fill_begun, regions_count(&s->may_lack),
			     regions_count(&s->intents));
}

/* Two replicas have the same snapshots in the same order. */
static void lists_compare(struct run *r, struct replica_layer *const layers[2], const size_t counts[2])
{
	for (size_t i = 0, j = 0;; i++, j++) {
		while (i < counts[0] && pool_name_is_system(layers[0][i].name))
			i++;
		while (j < counts[1] && pool_name_is_system(layers[1][j].name))
			j++;
		if (i == counts[0] && j == counts[1])
			return;
		const struct replica_layer *a = &layers[0][i], *b = &layers[1][j];
		if (i == counts[0] || j == counts[1] || !uuid_equal(&a->id, &b->id) ||
		    a->size_bytes != b->size_bytes || a->created_wall_ns != b->created_wall_ns) {
			cluster_fail(&r->cluster,
				     "members differ in the list, size or time of their snapshots, at %s",
				     i < counts[0] ? a->name : b->name);
			return;
		}
	}
}

/* All copies directly, as if through an engine newer than all: nothing writes meanwhile. */
static int copies_compare(struct run *r, struct cluster_volume *v)
{
	struct replica *copies[CLUSTER_NODES];
	struct replica_state *state = mem_zalloc(sizeof(*state));
	struct replica_layer *layers[2] = {mem_zalloc(REPLICA_LAYERS_MAX * sizeof(**layers)),
					   mem_zalloc(REPLICA_LAYERS_MAX * sizeof(**layers))};
	size_t counts[2] = {0, 0};
	struct uuid me = {{0xff}};
	uint32_t copy_count = 0;
	int err = 0;
	for (uint32_t i = 0; !err && i < CLUSTER_NODES; i++) {
		struct cluster_node *n = &r->cluster.nodes[i];
		struct view_replica *e = view_find(&v->view, &n->pool_id);
		if (!e)
			continue;
		struct replica *c = copies[copy_count++] = replica_local_new(n->door, &v->id);
		err = replica_run(c, call_open(v->view.epoch + 1, &me, state));
		if (!err)
			state_check(r, v, n, state);
	}
	for (uint32_t i = 0; !err && i < copy_count && !r->cluster.failed; i++) {
		err = replica_run(copies[i],
				  call_layers(layers[i > 0], REPLICA_LAYERS_MAX, &counts[i > 0], NULL));
		if (!err)
			names_check(r, v, layers[i > 0], counts[i > 0]);
		if (!err)
			gaps_check(r, (struct layer_of){v, copies[i]}, state->size_bytes);
		for (size_t j = 0; !err && j < counts[i > 0]; j++)
			if (!pool_name_is_system(layers[i > 0][j].name))
				gaps_check(r, (struct layer_of){v, copies[i], &layers[i > 0][j]},
					   layers[i > 0][j].size_bytes);
		if (err || i == 0)
			continue;
		lists_compare(r, layers, counts);
		layer_equal(r, (struct layer_of){v, copies[0]}, (struct layer_of){v, copies[i]},
			    state->size_bytes);
		for (size_t j = 0; j < counts[0] && !r->cluster.failed; j++) {
			if (!layer_missing(&layers[0][j], layers[1], counts[1]) &&
			    layers[0][j].name[0] != '~')
				layer_equal(r, (struct layer_of){v, copies[0], &layers[0][j]},
					    (struct layer_of){v, copies[i], &layers[0][j]},
					    layers[0][j].size_bytes);
			else if (layers[0][j].name[0] != '~')
				cluster_fail(&r->cluster, "snapshot %s is missing in a member",
					     layers[0][j].name);
		}
	}
	for (size_t j = 0; j < counts[0] && !r->cluster.failed && !err; j++)
		snapshot_check(r, (struct layer_of){v, copies[0], &layers[0][j]});
	if (!err)
		snapshots_are_there(r, v, layers[0], counts[0]);
	if (err && !is_over_error(err))
		cluster_fail(&r->cluster, "a copy cannot be looked at in the end: %s", err_name(err));
	for (uint32_t i = 0; i < copy_count; i++)
		copies[i]->ops->close(copies[i]);
	free(state);
	free(layers[0]);
	free(layers[1]);
	return err;
}

static int volume_read(void *ctx, void *data, uint64_t offset_bytes, uint64_t len_bytes)
{
	return mirror_read(ctx, data, offset_bytes, len_bytes);
}

static int read_all(struct run *r, struct cluster_engine *e)
{
	char why[700];
	int err = 0;
	struct cluster_volume *v = e->volume;
	struct lost_range range = {.data = rooms[0]};
	if (mirror_size_bytes(e->mirror) < v->size_bytes && !was_fenced(e))
		cluster_fail(&r->cluster, "the volume is smaller in the end than it was said to be");
	while (!err && !r->cluster.failed && range_next(v, &range, mirror_size_bytes(e->mirror))) {
		uint64_t at = range.offset_bytes, asked = history_now(v->history);
		err = lost_read(v, volume_read, e->mirror, &range);
		if (is_over_error(err))
			break;
		if (err)
			cluster_fail(&r->cluster, "reading everything in the end: %s", err_name(err));
		for (uint64_t in = 0, run = 0; !err && lost_next_run(&range, &in, &run); in += run)
			if (!history_read_end(v->history, asked, (at + in) / HISTORY_SECTOR_BYTES,
					      run / HISTORY_SECTOR_BYTES, range.data + in, why, sizeof(why)))
				cluster_fail(&r->cluster, "in the end: %s", why);
	}
	return err;
}

/* An engine that began before peace may be on its way to take the volume over: OXE_FENCED is its word, and then nothing is judged yet. */
static int inspect(struct run *r, struct cluster_engine *e)
{
	struct cluster_volume *v = e->volume;
	int err = read_all(r, e);
	if (!err && !r->cluster.failed)
		catalog_list_check(r, e);
	const bool is_first = !v->commit.value;
	if (!is_first)
		commit_heal(r, v);
	if (!err && !r->cluster.failed && is_first)
		err = rest_check(r, e);
	if (!err && !r->cluster.failed && (r->damage_count || r->decayed_count))
		err = damage_seek(r, e);
	if (!err && !r->cluster.failed && is_first && chance(r, 2)) {
		v->is_at_rest = false;
		err = rot_one(r, e);
	}
	if (!err && !r->cluster.failed && commit_rot(r, e))
		return 0;
	if (!err && !r->cluster.failed)
		err = copies_compare(r, v);
	bool is_replaced = !uuid_equal(&v->view.engine_id, &e->id); /* copies have not heard of that view */
	if (!err && !r->cluster.failed && !r->cluster.wire && !is_replaced)
		keepsakes_check(r, v);
	return err;
}

static void inspector(void *arg)
{
	struct run *r = the_run;
	struct cluster_engine *e = arg;
	struct cluster_volume *v = e->volume;
	struct mirror_status status;
	const uint64_t commit = v->commit.value;
	/* An idle engine notices that a replica has crashed only when it asks it. */
	if (commit && !mirror_is_deposed(e->mirror, rt_now_ns(rt_current()) + NS_PER_S) &&
	    !all_is_even(r, v)) {
		sim_at(r->cluster.sim, now_ns(r), judge_peace, r);
		return;
	}
	mirror_status(e->mirror, &status);
	const int err = inspect(r, e);
	if (v->commit.value != commit)
		return; /* commit_rot has the next word */
	if (is_over_error(err) && !r->cluster.failed) {
		sim_trace(r->cluster.sim, "replaced", e->number, e->node->index, 0);
		engine_over(e);
		sim_at(r->cluster.sim, now_ns(r), judge_peace, r);
		return;
	}
	for (uint32_t i = 0; i < status.copy_count; i++)
		r->report->filled_bytes += status.copies[i].filled_bytes;
	v->is_inspected = true;
	r->peace_ns = now_ns(r); /* the time that this took is not the next volume's */
	if (v->index + 1 < r->volume_count) {
		sim_at(r->cluster.sim, now_ns(r), judge_peace, r);
		return;
	}
	if (!r->cluster.failed)
		pools_check(r);
	r->is_done = true;
}

/* A resync zeroes whole regions in a replica that is being rebuilt, and a later rebuild from that one goes through those zeroes window by window.
 * Clients touch some 30 regions, each a 16,384th of the volume or more, and a rebuild beside clients is promised 8 MiB a second. */
uint64_t well_within_ns(const struct run *r)
{
	uint64_t ns =
		WELL_WITHIN_NS + (r->has_ailed ? 200 * NS_PER_S : 0); /* its rejoin may be put off so long */
	for (uint32_t i = 0; i < r->volume_count; i++)
		ns += shape_size_max(&r->volumes[i].shape) / GiB * 300 * NS_PER_MS;
	return r->damage_count ? 5 * ns : ns;
}

void explain_stuck(struct run *r, const struct cluster_volume *v)
{
	char text[600];
	size_t used = 0;
	struct mirror_status s;
	for (uint32_t i = 0; i < r->engine_count; i++) {
		struct cluster_engine *e = r->engines[i];
		if (e->volume != v || e->is_over || !e->mirror || used >= sizeof(text))
			continue;
		mirror_status(e->mirror, &s);
		used += (size_t)snprintf(text + used, sizeof(text) - used,
					 " engine %llu: %s, awaits %x, epoch %llu, unsettled %u, %s;",
					 (unsigned long long)e->number, mirror_todo_name(s.doing), s.awaited,
					 (unsigned long long)s.epoch, s.unsettled_count,
					 s.serves ? "serves" : "holds");
		for (uint32_t j = 0; j < s.copy_count && used < sizeof(text); j++)
			used += (size_t)snprintf(text + used, sizeof(text) - used,
						 " %u %s session %u %s joins failed %u;", j,
						 view_role_name(s.copies[j].role), s.copies[j].session,
						 err_name(s.copies[j].last_err), s.copies[j].joins_failed);
	}
	text[sizeof(text) - 1] = 0;
	cluster_fail(&r->cluster, "peace came %llu s ago and not all is well with volume %u:%s",
		     (unsigned long long)(well_within_ns(r) / NS_PER_S), v->index,
		     used ? text : " no engine");
}

/* The only member is damaged in several places, and has room for nothing. A person has to say which data is given up, and nobody does here.
 * The engine must name that replica's error. */
static bool is_beyond_help(const struct run *r, const struct cluster_volume *v)
{
	struct mirror_status status;
	bool any = false;
	for (uint32_t i = 0; i < v->view.replica_count; i++)
		any |= v->view.replicas[i].role == VIEW_MEMBER &&
		       !uuid_equal(&v->view.replicas[i].pool_id, &r->cluster.nodes[0].pool_id);
	if (r->damage_count < 2 || any || engine_that_serves(v, &status))
		return false;
	for (uint32_t i = 0; i < CLUSTER_NODES; i++) {
		const struct cluster_engine *e = engine_on(v, &r->cluster.nodes[i]);
		if (!e || !e->mirror || !is_owner(e))
			continue;
		mirror_status(e->mirror, &status);
		for (uint32_t j = 0; j < status.copy_count; j++)
			if (status.copies[j].role == VIEW_MEMBER && status.copies[j].last_err)
				return true;
	}
	return false;
}

/* That nothing is done again and again. When clients make the volume go back that is two changes, and two for each other copy, which is filled
 * anew. */
static uint64_t changes_allowed(const struct cluster_volume *v)
{
	return 60 + 8 * (v->reverts - v->reverts_at_peace);
}

/* Peace: all must become even while clients still work, and then they stop. */
void judge_peace(void *arg)
{
	struct run *r = arg;
	struct cluster_volume *next = NULL, *uneven = NULL;
	struct mirror_status status;
	if (r->is_done)
		return;
	if (!r->faults_are_over) {
		r->peace_ns = now_ns(r);
		sim_at(r->cluster.sim, now_ns(r) + 200 * NS_PER_MS, judge_peace, r);
		return;
	}
	volumes_for_each (v, r) {
		next = next || v->is_inspected ? next : v;
		uneven = uneven || v->is_inspected || all_is_even(r, v) ? uneven : v;
	}
	assert(next);
	if (now_ns(r) > r->peace_ns + well_within_ns(r)) {
		if (!is_beyond_help(r, next))
			explain_stuck(r, uneven ? uneven : next);
		r->is_done = true;
		return;
	}
	r->clients_stop |= !uneven;
	if (uneven || !list_empty(&r->doing)) {
		sim_at(r->cluster.sim, now_ns(r) + 200 * NS_PER_MS, judge_peace, r);
		return;
	}
	if (next->swaps - next->swaps_at_peace > changes_allowed(next))
		cluster_fail(&r->cluster, "the view changed %llu times after peace",
			     (unsigned long long)(next->swaps - next->swaps_at_peace));
	struct cluster_engine *e = engine_that_serves(next, &status);
	fiber_spawn(sim_node_rt(e->node->machine), "inspector", inspector, e);
}
