/*
 * nodes_links.c: partial partitions, and the rule of progress that holds in them.
 *
 * An episode breaks any set of links between machines, and from machines to the metastore. A link drops all packets, those of one direction, or
 * the connections that one end opens. Meanwhile a client that stays on a node does not leave it.
 *
 * A node *can serve* a volume if it can connect to enough in-sync replicas, and either has the metastore, or is the primary and can do without.
 * While there is one that all of the volume's clients reach, directly or through one other node, no request may wait for DETOUR_PROGRESS_NS.
 * Nor may the volume be passed to and fro. Both hold while nothing else is wrong; among other faults, the other checkers still apply.
 */
#include "control/volume/replicated/replicated.h"
#include "sim/nodes/nodes_private.h"

static constexpr uint64_t EPISODE_NS = 22 * NS_PER_S; /* at least */
static constexpr uint32_t MOVES_MAX = 4; /* of a volume in one episode; one, if a single link is broken */

static uint32_t broken_count;

static bool can_connect(const struct machine *from, const struct machine *to)
{
	const struct broken_links *out = &fault_of(from)->links, *back = &fault_of(to)->links;
	/* Without the metastore, it does not know a node that has joined since. */
	if (!node_facts(from->node) || !facts_node(node_facts(from->node), node_id(to->node)))
		return false;
	return !((out->dropped | out->filtered) >> (to - w.machines) & 1) &&
	       !(back->dropped >> (from - w.machines) & 1);
}

bool links_are_broken()
{
	machines_for_each (m)
		if (fault_of(m)->kind == FAULT_LINKS)
			return true;
	return false;
}

bool links_are_only_fault()
{
	machines_for_each (m) {
		const struct fault *f = fault_of(m);
		const bool has_metastore_again =
			f->links.lacks_metastore || now_ns() >= f->metastore_since_ns;
		if ((f->kind && f->kind != FAULT_LINKS) || now_ns() < f->sound_since_ns + TICK_NS ||
		    !has_metastore_again || !m->is_ready)
			return false;
	}
	return links_are_broken() && now_ns() >= run.metastore_since_ns;
}

/* ---- the checker ---- */

static bool can_serve(const struct volume *v, const struct machine *server)
{
	const struct fact_volume *record = facts_volume(records(), &v->id);
	const struct fact_view *view = facts_view(records(), &v->id);
	const struct machine *primary = primary_of(v);
	struct mirror_status s = {};
	uint32_t recorded = 0, reached = 0;
	if (!record || !view || record->state != FACT_LIVE || !primary)
		return false;
	(void)engine_status(primary, &v->id, &s);
	if (progress_is_excused(&s))
		return false;
	for (uint32_t i = 0; i < view->count; i++) {
		const struct machine *m = machine_of_pool(&view->pools[i]);
		const struct mirror_copy_status *c = replica_status_in(&s, &view->pools[i]);
		if (c && c->is_reserved) /* V23: requests wait for a whole rebuild */
			return false;
		if (view->roles[i] != VIEW_MEMBER)
			continue;
		recorded++;
		/* V22: the metastore need not know yet that a majority has gone on without it. */
		reached += m && can_connect(server, m) && (!c || c->role == VIEW_MEMBER) &&
			   replica_is_usable(v, view, &s, i);
	}
	if (reached < u64_max(record->wish.min_in_sync, 1))
		return false;
	const bool knows_set = server == primary && s.has_served && !s.was_fenced && s.epoch == view->epoch;
	if (!server->is_cut_from_metastore)
		return !view->has_majority_rule || knows_set || 2 * reached >= recorded;
	return knows_set && !s.swap_in_doubt &&
	       (reached == recorded || (view->has_majority_rule && 2 * reached > recorded));
}

static bool has_replica(const struct volume *v, const struct machine *m)
{
	const struct fact_view *view = facts_view(records(), &v->id);
	for (uint32_t i = 0; view && i < view->count; i++)
		if (view->roles[i] == VIEW_MEMBER && machine_of_pool(&view->pools[i]) == m)
			return true;
	return false;
}

/* A client that does not stay on a node is outside the cluster, where no link is broken. But a node without a replica takes over only if it is asked. */
static bool client_reaches(const struct client *c, const struct machine *server)
{
	if (c->path.nvme &&
	    can_serve(c->v, primary_of(c->v))) /* it has no other path, so it must keep this one */
		return server == primary_of(c->v);
	const struct machine *from = c->path.m && c->path.stays ? c->path.m : primary_of(c->v);
	if (!from ||
	    (!(c->path.m && c->path.stays) && (!from->is_cut_from_metastore || has_replica(c->v, server))))
		return true;
	machines_for_each (via)
		if (can_connect(from, via) && can_connect(via, server))
			return true;
	return false;
}

static const struct machine *server_find(const struct volume *v)
{
	machines_for_each (m) {
		bool is_reached = true;
		for (const struct client *c = v->clients; c < v->clients + CLIENTS; c++)
			is_reached &= client_reaches(c, m);
		if (is_reached && can_serve(v, m))
			return m;
	}
	return nullptr;
}

void links_check(struct volume *v)
{
	const struct machine *server =
		links_are_only_fault() && records() && !v->awaits_lease ? server_find(v) : nullptr;
	if (!server) {
		v->way_since_ns = now_ns();
		return;
	}
	for (const struct client *c = v->clients; c < v->clients + CLIENTS; c++) {
		if (!c->began_ns ||
		    now_ns() <= u64_max(u64_max(c->waiting_ns, c->unadmitted_ns), v->way_since_ns) +
					DETOUR_PROGRESS_NS)
			continue;
		nodes_fail("Progress: a request to %s on node %s has waited for 15 s, although node %s can "
			   "serve it; the primary is %s",
			   v->name, c->path.m ? c->path.m->name : "(none)", server->name,
			   primary_of(v)->name);
	}
	if (v->link_moves > (broken_count == 1 ? 1 : MOVES_MAX))
		nodes_fail("Progress: %s has had %u new primaries, with the same %u links broken", v->name,
			   v->link_moves, broken_count);
}

static void logged(const struct log_event *event)
{
	if (strcmp(event->event, "volume.primary_changed") != 0 || !strstr(event->message, "failover:"))
		return;
	volumes_for_each (v)
		if (uuid_equal(&v->id, event_field(event, "volume")->uuid))
			v->link_moves = links_are_only_fault() && now_ns() > v->way_since_ns + TICK_NS
						? v->link_moves + 1
						: 0;
}

/* ---- episodes ---- */

static void link_break(struct broken_links *all, size_t from, size_t to)
{
	static const char *const kinds[] = {"all packets are dropped", "packets of one direction are dropped",
					    "connections of one direction are dropped"};
	const uint64_t kind = world_chance(ARRAY_COUNT(kinds));
	if (from == to)
		return;
	*(kind == 2 ? &all[from].filtered : &all[from].dropped) |= UINT64_C(1) << to;
	if (kind == 0)
		all[to].dropped |= UINT64_C(1) << from;
	broken_count++;
	LOG_INFO("world.link", kinds[kind], F_STR("from", w.machines[from].name),
		 F_STR("to", w.machines[to].name));
}

static void episode(struct volume *v)
{
	struct broken_links all[64] = {};
	if (run.is_calm || run.has_episode || w.machine_count > ARRAY_COUNT(all))
		return;
	run.has_episode = true;
	volumes_for_each (each)
		clients_hurry(each, 0); /* they settle on nodes */
	fiber_sleep(NS_PER_S);
	broken_count = 0;
	/* Half of them begin with the link that a client uses. */
	const struct path *path = &v->clients[world_chance(CLIENTS)].path;
	if (world_chance(2) && path->m && primary_of(v))
		link_break(all, (size_t)(path->m - w.machines), (size_t)(primary_of(v) - w.machines));
	const uint64_t percent = (uint64_t[]){0, 10, 25, 40}[world_chance(4)],
		       metastore_percent = (uint64_t[]){0, 0, 25, 50}[world_chance(4)];
	for (size_t a = 0; a < w.machine_count; a++) {
		for (size_t b = 0; b < w.machine_count; b++)
			if (world_chance(100) < percent)
				link_break(all, a, b);
		all[a].lacks_metastore = world_chance(100) < metastore_percent;
		broken_count += all[a].lacks_metastore;
	}
	while (!broken_count)
		link_break(all, world_chance(w.machine_count), world_chance(w.machine_count));
	volumes_for_each (other)
		other->link_moves = 0;
	const uint64_t for_ns = EPISODE_NS + world_chance(EPISODE_NS);
	machines_for_each (m)
		fault_links_begin(m, &all[m - w.machines], for_ns);
	fiber_sleep(for_ns + TICK_NS);
	run.has_episode = false;
}

/* The first has a healthy cluster, so that the rule is checked in every such seed. */
static void first_order()
{
	episode(&run.volumes[world_chance(run.volume_count)]);
}

const struct feature feature_links = {
	.name = "partial partitions", .first_order = first_order, .order = episode, .logged = logged};
