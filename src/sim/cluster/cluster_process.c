/*
 * cluster_process.c: the processes of the nodes, the engines in them, and the minder who starts both.
 *
 * A process opens its pool and its door, answers the others over the wire if there is one, and may run one engine of each volume, with clients. It ends by
 * kill or power cut alone, and its engine with it. The minder looks every few milliseconds: what is down is started again when its time has come, a
 * process whose pool has failed is killed, and where no engine is left one is started somewhere.
 */
#include "base/log.h"
#include "sim/cluster/cluster_private.h"

#define SHORT_OF_SPACE_BYTES (8 * MiB) /* beyond the reserve: what is freed is not usable at once */
#define CLOSE_WITHIN_NS	     (60 * NS_PER_S)

static int pool_make_fresh(struct cluster_node *n, struct rt_disk *disk)
{
	struct pool_format_spec spec = {.id = n->pool_id, .name = "fresh"};
	int err = pool_format(disk, &spec, true);
	n->is_fresh = err != 0;
	return err;
}

static void process_main(void *arg)
{
	struct cluster_node *n = arg;
	struct rt_disk *disk;
	struct pool *pool;
	const struct pool_options options = {.may_import = true,
					     .stores_crcs = n->incarnation < n->hashes_from};
	int err = rt_disk_open(rt_current(), "/dev/sda", 0, 0, &disk);
	if (!err && n->is_fresh)
		err = pool_make_fresh(n, disk);
	if (!err)
		err = pool_open(disk, &options, &pool);
	if (err && the_run->climate == FAIR) {
		cluster_fail(n->cluster, "node %u does not open its pool: %s", n->index, err_name(err));
		return;
	}
	n->is_dead = err != 0;
	if (err)
		return;
	n->pool = pool;
	n->door = replica_door_new(pool, &n->boot_id);
	if (n->cluster->wire)
		n->cluster->wire->serve(n);
}

void process_start(struct cluster_node *n)
{
	if (uuid_is_nil(&n->boot_id))
		prng_fill(n->cluster->rng, &n->boot_id, sizeof(n->boot_id));
	struct rt *rt = sim_node_start(n->machine);
	channel_peers_init(&n->channels);
	n->incarnation++;
	n->is_up = true;
	n->is_dead = false;
	n->restart_ns = 0;
	n->pool = NULL;
	n->door = NULL;
	LOG_INFO("world.start", "a process starts", F_STR("node", n->name));
	fiber_spawn(rt, "process", process_main, n);
}

static void process_gone(struct cluster_node *n, bool power_too)
{
	struct run *r = the_run;
	link_node_gone(n, power_too);
	for (uint32_t i = 0; i < r->engine_count; i++) {
		struct cluster_engine *e = r->engines[i];
		if (e->node != n)
			continue;
		waitq_init(&e->grant_due); /* its waiter never runs again */
		e->closing_ns = 0;
		engine_over(e);
	}
	volumes_for_each (v, r)
		v->engines[n->index] = NULL;
	n->pool = NULL;
	n->door = NULL;
	n->is_up = false;
	if (power_too) {
		sim_node_power_cut(n->machine);
		memset(&n->boot_id, 0, sizeof(n->boot_id));
		r->report->power_cuts++;
	} else {
		sim_node_kill(n->machine);
		r->report->kills++;
	}
	n->restart_ns = now_ns(r) + 50 * NS_PER_MS + chance(r, 6 * NS_PER_S);
}

/* ---- engines ------------------------------------------------------------------------------------------------------------------------------- */

/* Its clients are answered, one by one, unless its process is gone. */
void engine_over(struct cluster_engine *e)
{
	if (e->is_over)
		return;
	e->is_over = true;
	waitq_wake_all(&e->grant_due);
	e->volume->engine_wanted_ns = now_ns(the_run) + chance(the_run, 2 * NS_PER_S);
}

static struct replica *copy_find(void *ctx, const struct uuid *pool_id, const struct uuid *volume_id)
{
	struct cluster_engine *e = ctx;
	struct cluster_node *from = e->node;
	struct cluster *cl = from->cluster;
	for (uint32_t i = 0; i < CLUSTER_NODES; i++) {
		struct cluster_node *to = &cl->nodes[i];
		if (!uuid_equal(&to->pool_id, pool_id))
			continue;
		if (to != from && cl->wire)
			return probe_attach(e, to, cl->wire->replica_new(from, to, volume_id));
		if (to != from)
			return probe_attach(e, to, link_new(from, to, volume_id));
		return probe_attach(e, to, from->door ? replica_local_new(from->door, volume_id) : NULL);
	}
	return NULL;
}

static size_t pools_list(void *ctx, struct uuid **out)
{
	const struct cluster_engine *e = ctx;
	*out = mem_alloc(CLUSTER_NODES * sizeof(**out));
	for (uint32_t i = 0; i < CLUSTER_NODES; i++)
		(*out)[i] = e->node->cluster->nodes[i].pool_id;
	return CLUSTER_NODES;
}

/* No volume's id is used twice here. */
static bool is_own_keepsake(void *ctx, const struct keepsake *kept)
{
	(void)ctx, (void)kept;
	return true;
}

void engine_spawn(struct cluster_engine *e, const char *name, void (*fn)(void *arg))
{
	group_add(&e->users, 1);
	fiber_spawn(sim_node_rt(e->node->machine), name, fn, e);
}

/* As the daemon does with an engine that is over. Whatever it was in the middle of has to end. */
static void engine_close_down(struct cluster_engine *e)
{
	e->closing_ns = now_ns(the_run);
	mirror_stop(e->mirror);
	group_wait(&e->users);
	hosts_evict(e);
	mirror_close(e->mirror);
	e->mirror = NULL;
	e->closing_ns = 0;
}

/* Rebuilds beside such a pool copy from the heads (replication/layers/layers.h). */
static void pool_is_low(void *ctx, const struct uuid *pool_id, struct mirror_pool_space *out)
{
	(void)ctx;
	(void)pool_id;
	out->is_low = !the_run->faults_are_over;
}

static void engine_main(void *arg)
{
	struct cluster_engine *e = arg;
	struct mirror_options options = e->volume->options;
	options.engine_id = e->id;
	options.views = views_new(e->node);
	options.replica_new = copy_find;
	options.pools_list = pools_list;
	options.is_own_keepsake = is_own_keepsake;
	options.changed = status_changed;
	options.ctx = e;
	if (uuid_hash(&e->volume->id) % 8 == 0)
		options.pool_space = pool_is_low;
	if (the_run->faults_are_over)
		options.fill_bytes_per_s = 0;
	int err = mirror_new(rt_current(), &options, &e->mirror);
	if (err)
		cluster_fail(e->node->cluster, "mirror_new: %s", err_name(err));
	struct mirror_testimony dead = {0};
	for (uint32_t i = 0; i < CLUSTER_NODES; i++) {
		if (now_ns(the_run) >= the_run->cluster.nodes[i].rejects_until_ns)
			continue;
		dead.pool_ids[dead.count] = the_run->cluster.nodes[i].pool_id;
		dead.of[dead.count++].is_dead = true;
	}
	mirror_testify(e->mirror, &dead);
	mirror_keep(e->mirror, KEEPSAKE_NOTE, KEPT_RECORD, sizeof(KEPT_RECORD) - 1);
	hosts_serve(the_run, e);
	if (!the_run->faults_are_over) /* else an inspector may be at it */
		engine_close_down(e);
}

bool is_member(struct cluster_volume *v, const struct cluster_node *n)
{
	struct view_replica *e = view_find(&v->view, &n->pool_id);
	return e && (e->role == VIEW_MEMBER || e->is_reserved) && !v->is_left_behind[n->index];
}

static struct cluster_node *engine_place(struct run *r, struct cluster_volume *v)
{
	uint32_t first = (uint32_t)chance(r, CLUSTER_NODES);
	bool avoids_members = r->serves_remotely && chance(r, 4) > 0;
	struct cluster_node *found = NULL;
	for (uint32_t i = 0; i < CLUSTER_NODES; i++) {
		struct cluster_node *n = &r->cluster.nodes[(first + i) % CLUSTER_NODES];
		if (n->is_up && !engine_on(v, n) && (!found || (avoids_members && is_member(v, found))))
			found = n;
	}
	return found;
}

/* On a node that runs none; an older one elsewhere may live on without knowing. */
void engine_start(struct run *r, struct cluster_volume *v)
{
	struct cluster_node *n = engine_place(r, v);
	if (!n || r->engine_count == ENGINES_MAX)
		return;
	struct cluster_engine *e = mem_zalloc(sizeof(*e));
	e->volume = v;
	e->node = n;
	e->begin_ns = now_ns(r);
	e->generation = v->generation;
	group_init(&e->users);
	waitq_init(&e->grant_due);
	e->number = ++r->report->engines;
	prng_fill(r->cluster.rng, &e->id, sizeof(e->id));
	v->engines[n->index] = r->engines[r->engine_count++] = e;
	sim_trace(r->cluster.sim, "engine", e->number, n->index, v->index);
	LOG_INFO("world.engine", "an engine begins", F_UUID("volume", &v->id), F_STR("node", n->name),
		 F_U64("engine", e->number));
	fiber_spawn(sim_node_rt(n->machine), "engine", engine_main, e);
}

bool runs_an_engine(struct run *r, const struct cluster_node *n)
{
	volumes_for_each (v, r)
		if (engine_on(v, n))
			return true;
	return false;
}

/* Where the owner does not live, the one that does was there before: it may serve for as long as nobody opens its copies, and change no view. */
static void engines_mind(struct run *r, struct cluster_volume *v)
{
	bool any_lives = false, owner_lives = false;
	for (uint32_t i = 0; i < CLUSTER_NODES; i++) {
		const struct cluster_engine *e = engine_on(v, &r->cluster.nodes[i]);
		any_lives |= e != NULL;
		owner_lives |= e && uuid_equal(&e->id, &v->view.engine_id);
	}
	if (!any_lives && now_ns(r) >= v->engine_wanted_ns) {
		v->engine_wanted_ns = now_ns(r);
		engine_start(r, v);
	} else if (r->faults_are_over && !owner_lives && now_ns(r) >= v->engine_wanted_ns + 10 * NS_PER_S) {
		v->engine_wanted_ns = now_ns(r);
		engine_start(r, v);
	}
}

/* ---- who has everything -------------------------------------------------------------------------------------------------------------------- */

/* Has the engine that serves opened each member since its machine was off? */
bool each_was_opened_since(const struct run *r, const struct cluster_volume *v)
{
	struct mirror_status s;
	bool all = engine_that_serves(v, &s) != NULL;
	for (uint32_t i = 0; all && i < s.copy_count; i++)
		for (uint32_t j = 0; j < CLUSTER_NODES; j++)
			all &= !uuid_equal(&s.copies[i].pool_id, &r->cluster.nodes[j].pool_id) ||
			       uuid_equal(&s.copies[i].boot_id, &r->cluster.nodes[j].boot_id);
	return all;
}

/* A reserved replica is no source of a rebuild, so the one that takes its place has only what the others have. */
void history_follow_view(struct run *r, struct cluster_volume *v)
{
	bool any = false;
	for (uint32_t i = 0; i < CLUSTER_NODES; i++) {
		const struct cluster_node *n = &r->cluster.nodes[i];
		any |= v->has_all[i] && is_member(v, n) && !view_find(&v->view, &n->pool_id)->is_reserved;
	}
	if (v->one_had_all && !any)
		history_power_loss(v->history);
	v->one_had_all = any;
}

/* Whoever is no member has everything when it becomes one. */
static void who_has_all(struct run *r, struct cluster_volume *v)
{
	bool all = true;
	for (uint32_t i = 0; i < CLUSTER_NODES; i++) {
		v->has_all[i] |= !is_member(v, &r->cluster.nodes[i]);
		all &= v->has_all[i];
	}
	history_follow_view(r, v);
	history_awaits_resync(v->history, !all);
	if (!all && all_is_even(r, v) && each_was_opened_since(r, v))
		memset(v->has_all, true, sizeof(v->has_all));
}

static bool another_has_all_of(struct run *r, struct cluster_volume *v, const struct cluster_node *cut)
{
	bool any = false;
	who_has_all(r, v);
	for (uint32_t i = 0; i < CLUSTER_NODES; i++) {
		const struct cluster_node *n = &r->cluster.nodes[i];
		any |= n != cut && v->has_all[i] && !n->has_damaged_pages && is_member(v, n);
	}
	return any || !is_member(v, cut);
}

/* V3, V11: is there a machine that stays on, and has everything that was acknowledged? */
bool another_has_all(struct run *r, const struct cluster_node *cut)
{
	volumes_for_each (v, r)
		if (!another_has_all_of(r, v, cut))
			return false;
	return true;
}

void node_down(struct run *r, struct cluster_node *n, bool power_too)
{
	if (!n->is_up && !(power_too && sim_node_has_power(n->machine)))
		return;
	sim_trace(r->cluster.sim, power_too ? "power-cut" : "kill", n->index, 0, 0);
	LOG_INFO(power_too ? "world.power" : "world.kill",
		 power_too ? "a machine loses its power" : "a process is killed", F_STR("node", n->name));
	clients_cut_off(r, n); /* first: what they had asked lies on their stacks */
	for (uint32_t i = 0; power_too && i < r->volume_count; i++) {
		struct cluster_volume *v = &r->volumes[i];
		history_machine_off(v->history, n->index);
		if (!another_has_all_of(r, v, n))
			history_power_loss(v->history);
		v->has_all[n->index] = false;
		history_awaits_resync(v->history, true);
	}
	process_gone(n, power_too);
}

/* ---- the minder ---------------------------------------------------------------------------------------------------------------------------- */

static bool pool_failed(const struct cluster_node *n)
{
	struct pool_stats stats;
	if (!n->pool)
		return false;
	pool_stats(n->pool, &stats);
	return stats.failed;
}

bool space_may_be_short(struct run *r)
{
	for (uint32_t i = 0; i < CLUSTER_NODES; i++) {
		struct pool_stats stats;
		if (!r->cluster.nodes[i].pool)
			continue;
		pool_stats(r->cluster.nodes[i].pool, &stats);
		r->was_short_of_space |= stats.free_bytes < stats.reserve_bytes + SHORT_OF_SPACE_BYTES;
	}
	return r->was_short_of_space || r->climate == NO_SPACE_BELOW || r->damage_count;
}

static void engines_look(struct run *r)
{
	(void)space_may_be_short(r);
	for (uint32_t i = 0; i < r->engine_count; i++) {
		struct cluster_engine *e = r->engines[i];
		if (!e->is_over && e->mirror && !e->volume->is_inspected)
			status_look(r, e);
		if (e->closing_ns && r->faults_are_over && now_ns(r) > e->closing_ns + CLOSE_WITHIN_NS)
			cluster_fail(&r->cluster, "engine %llu on node %u does not close",
				     (unsigned long long)e->number, e->node->index);
	}
}

void minder(void *arg)
{
	struct run *r = arg;
	if (r->is_done)
		return;
	for (uint32_t i = 0; i < CLUSTER_NODES; i++) {
		struct cluster_node *n = &r->cluster.nodes[i];
		if (pool_failed(n) || n->is_dead)
			node_down(r, n, false);
		if (!n->is_up && n->restart_ns && now_ns(r) >= n->restart_ns)
			process_start(n);
	}
	volumes_for_each (v, r) {
		if (!v->is_inspected)
			engines_mind(r, v);
		who_has_all(r, v);
		lost_look(r, v);
		v->any_may_be_lost |= r->damage_count && !another_has_all_of(r, v, &r->cluster.nodes[0]);
	}
	if (r->minder_rounds++ % 4 == 0)
		engines_look(r);
	progress_look(r);
	repair_look(r);
	rollback_look(r);
	if (r->faults_are_over)
		fillers_delete(r);
	sim_at(r->cluster.sim, now_ns(r) + (r->clients_stop ? 100 : 20) * NS_PER_MS, minder, r);
}
