/*
 * cluster_director.c: what goes wrong.
 *
 * Every few hundred milliseconds the director does one thing to the world, or undoes one: kills, power cuts, cuts between nodes, engines that replace
 * others, a store of views that is away, calls that get lost, slow disks. After a number of them comes peace, and all is healed.
 *
 * Besides, a seed has a climate (cluster_plan.c), which says what its disks do: nothing, fail requests, lose sectors under data, damage pages of a
 * pool's own, be small and nearly full, or lie upon a file system that is. And the clocks of its machines run at the same rate, or do not; and
 * processes are paused, or are not.
 */
#include "base/log.h"
#include "sim/cluster/cluster_private.h"

/* ---- climates ------------------------------------------------------------------------------------------------------------------------------ */

/* On one disk at a time: what two lose together may be lost. */
static void disk_errors(struct run *r, struct sim_disk *disk)
{
	struct sim_disk_faults *f = sim_disk_faults(disk);
	f->read_error_one_in = chance(r, 2) ? 30 + (uint32_t)chance(r, 300) : 0;
	f->write_error_one_in = chance(r, 2) ? 30 + (uint32_t)chance(r, 600) : 0;
	f->flush_error_one_in = chance(r, 3) ? 0 : 30;
}

static void page_lose(struct run *r, struct sim_disk *disk, uint64_t offset_bytes)
{
	sim_disk_make_unreadable(disk, offset_bytes, POOL_BLOCK_BYTES);
	r->lost[r->lost_count++] = (struct lost_page){disk, offset_bytes};
}

/* Wherever another node stores the same block. */
static void twins_lose(struct run *r, const uint8_t *page)
{
	uint8_t sector[HISTORY_SECTOR_BYTES];
	for (uint32_t i = 1; i < CLUSTER_NODES; i++) {
		struct sim_disk *disk = disk_of_node(&r->cluster.nodes[i]);
		for (uint64_t at = 0; at < r->disk_bytes && r->lost_count < LOST_MAX;
		     at += POOL_BLOCK_BYTES) {
			if (!sim_disk_was_written(disk, at))
				continue;
			sim_disk_peek(disk, sector, sizeof(sector), at);
			if (memcmp(sector, page, sizeof(sector)) == 0)
				page_lose(r, disk, at);
		}
	}
}

/* Some pages with what clients wrote cannot be read until they are written again. */
static void sectors_lose(struct run *r, struct cluster_node *n)
{
	struct sim_disk *disk = sim_disk_find(n->machine, "/dev/sda");
	uint8_t page[POOL_BLOCK_BYTES];
	for (uint32_t tries = 0, lost = 0; tries < 4000 && lost < 6 && r->lost_count < LOST_MAX; tries++) {
		uint64_t at = chance(r, r->disk_bytes / sizeof(page)) * sizeof(page);
		sim_disk_peek(disk, page, sizeof(page), at);
		if (!history_is_data(page))
			continue;
		page_lose(r, disk, at);
		if (lost == 0 && chance(r, 2))
			twins_lose(r, page);
		lost_note(r, n, page, UINT64_MAX);
		lost++;
	}
	LOG_INFO("world.sectors", "some pages cannot be read", F_STR("node", n->name));
}

/* They can be read again. */
static void sectors_heal(struct run *r)
{
	uint8_t page[POOL_BLOCK_BYTES];
	for (uint32_t i = 0; i < r->lost_count; i++) {
		sim_disk_peek(r->lost[i].disk, page, sizeof(page), r->lost[i].offset_bytes);
		sim_disk_poke(r->lost[i].disk, page, sizeof(page), r->lost[i].offset_bytes);
	}
	r->lost_count = 0;
}

/* A page of a pool's own is not what was written. Often its process starts again, and looks. */
static void page_damage(struct run *r, struct cluster_node *n)
{
	struct sim_disk *disk = sim_disk_find(n->machine, "/dev/sda");
	struct damage *d = &r->damages[r->damage_count];
	char text[200];
	if (r->damage_count == DAMAGES_MAX || !damage_do(d, disk, r->cluster.rng, false))
		return;
	if (d->target == DAMAGE_DATA) { /* that is LOST_SECTORS */
		damage_heal(d, disk);
		return;
	}
	r->damage_count++;
	n->has_damaged_pages = true;
	LOG_INFO("world.damage", "a page is damaged", F_STR("node", n->name),
		 F_STR("what", damage_text(d, text, sizeof(text))));
	if (chance(r, 2))
		node_down(r, n, false);
}

/* The last first: one may have been damaged twice. */
static void pages_heal(struct run *r)
{
	struct cluster_node *n = &r->cluster.nodes[0];
	for (uint32_t i = r->damage_count; i-- > 0;)
		damage_heal(&r->damages[i], sim_disk_find(n->machine, "/dev/sda"));
	n->has_damaged_pages = false;
}

static void disk_act(struct run *r)
{
	struct cluster_node *n = &r->cluster.nodes[chance(r, CLUSTER_NODES)];
	struct sim_disk *disk = sim_disk_find(n->machine, "/dev/sda");
	switch (r->climate) {
	case DISK_ERRORS:
		heal_all(r);
		disk_errors(r, disk);
		r->disk_errors_ns = now_ns(r);
		LOG_INFO("world.disk_errors", "requests to a disk fail now and then", F_STR("node", n->name));
		break;
	case LOST_SECTORS:
		if (r->decays)
			decay_begin(n);
		else
			sectors_lose(r, &r->cluster.nodes[0]);
		break;
	case NO_SPACE_BELOW:
		sim_disk_faults(disk)->space_bytes =
			sim_disk_faults(disk)->space_bytes ? 0 : (6 + chance(r, 12)) * MiB;
		/* Half of the time the pool stops at its margin, before its journal can be refused. */
		sim_disk_faults(disk)->file_system_is_low = sim_disk_faults(disk)->space_bytes / MiB % 2;
		if (sim_disk_faults(disk)->file_system_is_low)
			sim_disk_faults(disk)->space_bytes = UINT64_MAX;
		LOG_INFO("world.space", "what is written below a pool has room for", F_STR("node", n->name),
			 F_U64("bytes", sim_disk_faults(disk)->space_bytes));
		break;
	case DAMAGED_PAGES:
		if (another_has_all(r, &r->cluster.nodes[0]))
			page_damage(r, &r->cluster.nodes[0]);
		break;
	case SMALL_POOLS:
		if (r->fills)
			fillers_act(r);
		break;
	case FAIR:
		break;
	}
}

/* ---- the director -------------------------------------------------------------------------------------------------------------------------- */

static void all_down(struct run *r, bool power_too)
{
	for (uint32_t i = 0; i < CLUSTER_NODES; i++)
		node_down(r, &r->cluster.nodes[i], power_too);
}

static void isolate(struct run *r, const struct cluster_node *n)
{
	for (uint32_t i = 0; i < CLUSTER_NODES; i++)
		r->cluster.cut[n->index][i] = r->cluster.cut[i][n->index] = i != n->index;
}

/* What an engine knows and no disk says is gone. */
static void engines_forget(struct run *r)
{
	for (uint32_t i = 0; i < CLUSTER_NODES; i++) {
		struct cluster_node *n = &r->cluster.nodes[i];
		if (runs_an_engine(r, n))
			node_down(r, n, false);
	}
}

/* At any time. Should it be the last one that has everything, then what was not flushed may be lost. */
static void power_cut_one(struct run *r, struct cluster_node *n)
{
	bool is_last = !another_has_all(r, n);
	if (is_last && chance(r, 3) > 0) {
		node_down(r, n, false);
		return;
	}
	node_down(r, n, true);
	n->restart_ns = now_ns(r) + 50 * NS_PER_MS + chance(r, chance(r, 2) ? NS_PER_S : 6 * NS_PER_S);
	if (chance(r, 2) == 0)
		engines_forget(r);
	if (chance(r, 4) == 0)
		isolate(r, &r->cluster.nodes[chance(r, CLUSTER_NODES)]);
}

/* The engine goes on, with all that it was in the middle of. */
static void power_flicker(struct run *r)
{
	for (uint32_t i = 0; i < CLUSTER_NODES; i++) {
		struct cluster_node *n = &r->cluster.nodes[i];
		if (!n->is_up || runs_an_engine(r, n) || chance(r, 4) == 0)
			continue;
		node_down(r, n, another_has_all(r, n) && chance(r, 4) > 0);
		n->restart_ns = now_ns(r) + chance(r, 500 * NS_PER_MS);
	}
}

/* V11: every machine but those of the volume's clients. */
static void power_cut_around(struct run *r, const struct cluster_volume *v)
{
	uint64_t within_ns = chance(r, 2) ? NS_PER_S : 6 * NS_PER_S;
	for (uint32_t i = 0; i < CLUSTER_NODES; i++) {
		struct cluster_node *n = &r->cluster.nodes[i];
		if (engine_on(v, n))
			continue;
		node_down(r, n, true);
		n->restart_ns = now_ns(r) + 1 + chance(r, within_ns);
	}
}

/* All machines lose power. Or those of the volume's clients keep it, and only their processes are killed: then a write that was acknowledged
 * must stay, though one disk alone has it, and its checksum may have gone with /dev/shm. */
static void blackout_strike(void *arg)
{
	struct cluster_volume *v = arg;
	struct run *r = the_run;
	if (r->is_done || r->faults_are_over || r->rollback.is_under_way)
		return;
	const bool spares_clients = r->spares_primaries && (!r->tears || chance(r, 2));
	const uint64_t off_ns = chance(r, 2) ? NS_PER_S : 8 * NS_PER_S;
	for (struct cluster_node *n = r->cluster.nodes; n < r->cluster.nodes + CLUSTER_NODES; n++) {
		const bool is_spared = spares_clients && engine_on(v, n);
		node_down(r, n, !is_spared);
		n->restart_ns = now_ns(r) + 1 + chance(r, is_spared ? 300 * NS_PER_MS : off_ns);
	}
}

void blackout_set(struct run *r, struct cluster_volume *v)
{
	v->awaits_blackout = false;
	sim_at(r->cluster.sim, now_ns(r) + chance(r, NS_PER_MS + 3 * r->call_max_ns), blackout_strike, v);
}

static void ambush_strike(void *arg)
{
	struct cluster_node *n = arg;
	struct run *r = the_run;
	if (r->is_done || r->faults_are_over || r->rollback.is_under_way)
		return;
	switch (chance(r, 9)) {
	case 8:
		power_cut_around(r, &r->volumes[chance(r, r->volume_count)]);
		break;
	case 0:
		all_down(r, chance(r, 2));
		break;
	case 1:
		engines_forget(r);
		break;
	case 2 ... 3:
		power_cut_one(r, n);
		break;
	default:
		node_down(r, n, another_has_all(r, n) && chance(r, 4) > 0);
	}
	for (n = r->cluster.nodes; n < r->cluster.nodes + CLUSTER_NODES; n++)
		if (n->restart_ns && chance(r, 4) > 0)
			n->restart_ns = u64_min(n->restart_ns, now_ns(r) + chance(r, 300 * NS_PER_MS));
}

void ambush_set(struct run *r, struct cluster_node *n, uint64_t within_ns)
{
	sim_at(r->cluster.sim, now_ns(r) + chance(r, within_ns), ambush_strike, n);
}

/* A seal takes three milliseconds of a minute: a fault that comes at any time hardly meets one. The rarer its kind, the likelier a call is struck. */
void ambush_lay(struct cluster_node *n, uint32_t nth)
{
	struct run *r = the_run;
	if (!r->faults_are_over && chance(r, 12 + 3 * nth) == 0)
		ambush_set(r, n, 3 * NS_PER_MS + r->call_max_ns);
}

static void cut_some(struct run *r)
{
	uint32_t a = (uint32_t)chance(r, CLUSTER_NODES), b = (uint32_t)chance(r, CLUSTER_NODES);
	bool one_way = chance(r, 3) == 0;
	for (uint32_t i = 0; i < CLUSTER_NODES; i++) {
		if (i == a || (chance(r, 2) && i != b))
			continue;
		r->cluster.cut[a][i] = true;
		r->cluster.cut[i][a] = !one_way;
	}
}

/* Cut off the node of an engine, from the store of views as well perhaps, and start another engine at once: it must not serve before the old
 * one's lease is over (V5). */
static void engine_replace(struct run *r, struct cluster_volume *v)
{
	for (uint32_t i = 0; i < CLUSTER_NODES; i++) {
		struct cluster_node *n = &r->cluster.nodes[i];
		if (!engine_on(v, n))
			continue;
		isolate(r, n);
		r->cluster.views_cut[i] = chance(r, 2);
		if (v->options.skips_grace_if_refused) /* or the grace would outlast a short lease */
			n->rejects_until_ns = now_ns(r) + NS_PER_S;
		break;
	}
	engine_start(r, v);
}

/* As a home does for the next one, which may begin before that is done. */
static void hand_over_main(void *arg)
{
	struct cluster_engine *e = arg;
	uint64_t ns = chance(the_run, 2) ? NS_PER_S : 20 * NS_PER_MS;
	LOG_INFO("world.hand_over", "an engine gives its volume away", F_U64("engine", e->number));
	struct run *r = the_run;
	struct mirror_status s;
	uint64_t faults = r->report->kills + r->report->power_cuts;
	bool is_calm = r->climate == FAIR && is_owner(e) && all_is_even(r, e->volume) &&
		       each_was_opened_since(r, e->volume);
	int err = mirror_drain(e->mirror, rt_now_ns(rt_current()) + ns);
	mirror_status(e->mirror, &s);
	is_calm = is_calm && faults == r->report->kills + r->report->power_cuts && !space_may_be_short(r);
	if (!err && is_calm && s.intent_count)
		cluster_fail(&r->cluster, "engine %llu was drained, and has write intents",
			     (unsigned long long)e->number);
	mirror_stop(e->mirror);
	engine_over(e);
	group_done(&e->users);
}

static void engine_hand_over(struct run *r, struct cluster_volume *v)
{
	for (uint32_t i = 0; i < CLUSTER_NODES; i++) {
		struct cluster_node *n = &r->cluster.nodes[i];
		struct cluster_engine *e = engine_on(v, n);
		if (!e || !e->mirror)
			continue;
		engine_spawn(e, "hand-over", hand_over_main);
		break;
	}
	if (chance(r, 4) == 0)
		engine_start(r, v);
}

void heal_all(struct run *r)
{
	memset(r->cluster.views_cut, 0, sizeof(r->cluster.views_cut));
	memset(r->cluster.cut, 0, sizeof(r->cluster.cut));
	r->cluster.faults = (struct cluster_faults){.call_min_ns = r->call_max_ns / 20,
						    .call_max_ns = r->call_max_ns,
						    .call_timeout_ns = NS_PER_S,
						    .views_min_ns = NS_PER_MS,
						    .views_max_ns = 10 * NS_PER_MS};
	LOG_INFO("world.healed", "nothing is cut, slow or away");
	for (uint32_t i = 0; i < CLUSTER_NODES; i++) {
		struct sim_disk_faults *f =
			sim_disk_faults(sim_disk_find(r->cluster.nodes[i].machine, "/dev/sda"));
		f->latency_min_ns = 50 * NS_PER_US;
		f->latency_max_ns = 500 * NS_PER_US;
		f->flush_ns = NS_PER_MS;
		f->stall_one_in = 0;
		f->read_error_one_in = f->write_error_one_in = f->flush_error_one_in = 0;
		f->space_bytes = 0;
		f->file_system_is_low = false;
		r->cluster.nodes[i].refuses_one_in = 0;
	}
}

static void disk_worse(struct run *r)
{
	struct cluster_node *n = &r->cluster.nodes[chance(r, CLUSTER_NODES)];
	struct sim_disk_faults *f = sim_disk_faults(sim_disk_find(n->machine, "/dev/sda"));
	if (chance(r, 2)) {
		f->stall_one_in = 20;
		f->stall_ns = 3 * NS_PER_S;
	} else {
		f->latency_max_ns = 60 * NS_PER_MS;
	}
	LOG_INFO("world.slow", "a disk is slow", F_STR("node", n->name));
}

static void pause_over(void *arg)
{
	struct cluster_node *n = arg;
	if (the_run->is_done)
		return;
	sim_node_resume(n->machine);
	LOG_INFO("world.resume", "a process goes on", F_STR("node", n->name));
}

/* For longer than a lease, mostly; often it is an engine's process, and another engine has the volume when it goes on. */
static void pause_one(struct run *r, struct cluster_volume *v)
{
	struct cluster_node *n = &r->cluster.nodes[chance(r, CLUSTER_NODES)];
	bool an_engine = chance(r, 2);
	for (uint32_t i = 0; an_engine && i < CLUSTER_NODES; i++)
		if (engine_on(v, &r->cluster.nodes[i]))
			n = &r->cluster.nodes[i];
	if (!n->is_up || sim_node_is_paused(n->machine))
		return;
	sim_node_pause(n->machine);
	LOG_INFO("world.pause", "a process is stopped", F_STR("node", n->name));
	sim_at(r->cluster.sim, now_ns(r) + 100 * NS_PER_MS + chance(r, 8 * NS_PER_S), pause_over, n);
	if (chance(r, 2))
		engine_start(r, v);
}

static void act(struct run *r, struct cluster_volume *v)
{
	struct cluster_node *n = &r->cluster.nodes[chance(r, CLUSTER_NODES)];
	switch (chance(r, 16)) {
	case 0 ... 3:
		node_down(r, n, false);
		break;
	case 4 ... 5:
		power_cut_one(r, n);
		break;
	case 6:
		all_down(r, false);
		break;
	case 7:
		if (chance(r, 3) == 0)
			all_down(r, true);
		break;
	case 8 ... 10:
		cut_some(r);
		break;
	case 11:
		if (chance(r, 3) == 0)
			engine_start(r, v);
		else
			engine_replace(r, v);
		break;
	case 12:
		r->cluster.faults.views_absent_one_in = 1 + (uint32_t)chance(r, 4);
		r->cluster.faults.views_unknown_one_in = 1 + (uint32_t)chance(r, 4);
		LOG_INFO("world.views", "the store of views is away now and then");
		break;
	case 13:
		r->cluster.faults.call_lost_one_in = 20 + (uint32_t)chance(r, 200);
		LOG_INFO("world.calls", "answers between nodes are lost now and then");
		break;
	case 14:
		disk_worse(r);
		break;
	default:
		heal_all(r);
	}
}

/* "a-b c>d": between a and b nothing passes, and nothing from c to d. */
static void cuts_tell(const struct cluster *cl)
{
	char text[6 * CLUSTER_NODES * CLUSTER_NODES] = "";
	size_t used = 0;
	for (uint32_t i = 0; i < CLUSTER_NODES; i++)
		for (uint32_t j = 0; j < CLUSTER_NODES; j++)
			if (cl->cut[i][j] && !(cl->cut[j][i] && j < i))
				used += (size_t)snprintf(text + used, sizeof(text) - used, "%s%s%s%s",
							 used ? " " : "", cl->nodes[i].name,
							 cl->cut[j][i] ? "-" : ">", cl->nodes[j].name);
	if (used)
		LOG_INFO("world.cut", "these do not reach each other", F_STR("links", text));
}

/* The same for a wire. */
static void net_follow(struct run *r)
{
	struct cluster *cl = &r->cluster;
	struct sim_net_faults *f = sim_net_faults(cl->sim);
	f->latency_min_ns = cl->faults.call_min_ns;
	f->latency_max_ns = cl->faults.call_max_ns;
	f->reset_one_in = 4 * cl->faults.call_lost_one_in; /* messages are more than calls */
	for (uint32_t i = 0; i < CLUSTER_NODES; i++) {
		for (uint32_t j = 0; j < CLUSTER_NODES; j++) {
			if (cl->cut[i][j])
				sim_net_cut(cl->sim, cl->nodes[i].machine, cl->nodes[j].machine);
			else
				sim_net_heal(cl->sim, cl->nodes[i].machine, cl->nodes[j].machine);
		}
	}
}

static void fill_limits_lift(struct cluster_volume *v)
{
	for (uint32_t i = 0; i < CLUSTER_NODES; i++)
		if (v->engines[i] && !v->engines[i]->is_over && v->engines[i]->mirror)
			mirror_fill_limit(v->engines[i]->mirror, 0);
}

static void refusals_change(struct run *r, struct cluster_node *n)
{
	n->refuses_one_in = n->refuses_one_in ? 0 : 1 + (uint32_t)chance(r, 4);
	LOG_INFO("world.refusals", "a pool refuses control operations", F_STR("node", n->name),
		 F_U64("one_in", n->refuses_one_in));
}

void director(void *arg)
{
	struct run *r = arg;
	if (r->is_done)
		return;
	if (r->rolls_back && r->actions_left && !r->outage.volume && !r->rollback.is_under_way)
		rollback_act(r);
	if (r->rollback.is_under_way || (r->actions_left == 0 && any_ails(r))) {
		net_follow(r);
		sim_at(r->cluster.sim, now_ns(r) + 100 * NS_PER_MS, director, r);
		return;
	}
	if (r->actions_left == 0) {
		heal_all(r);
		net_follow(r);
		sectors_heal(r);
		pages_heal(r);
		if (narrow_active) /* a walk of its maps can take seconds, which the real protocol allows */
			r->cluster.faults.call_timeout_ns = 30 * NS_PER_S;
		r->faults_are_over = true;
		volumes_for_each (v, r) {
			fill_limits_lift(v);
			v->swaps_at_peace = v->swaps;
			v->reverts_at_peace = v->reverts;
		}
		LOG_INFO("world.peace", "nothing goes wrong any more");
		sim_trace(r->cluster.sim, "peace", 0, 0, 0);
		return;
	}
	const uint64_t outage_ns = outage_act(r);
	if (outage_ns) {
		net_follow(r);
		sim_at(r->cluster.sim, now_ns(r) + outage_ns, director, r);
		return;
	}
	struct cluster_volume *v = &r->volumes[chance(r, r->volume_count)]; /* whose engines are aimed at */
	r->actions_left--;
	/* Mostly an ailment has a sound cluster to itself, so that the Progress invariant applies. Else other faults join it. */
	if (r->has_ailments && chance(r, 8) == 0) {
		uint64_t ns = ailment_begin(r, v);
		if (chance(r, 4) > 0) {
			heal_all(r);
			net_follow(r);
			sim_at(r->cluster.sim, now_ns(r) + (chance(r, 4) ? ns : 0), director, r);
			return;
		}
	}
	if (chance(r, 3) == 0)
		disk_act(r);
	if (r->refuses && chance(r, 2) == 0)
		refusals_change(r, &r->cluster.nodes[chance(r, CLUSTER_NODES)]);
	if (r->pauses && chance(r, 4) == 0)
		pause_one(r, v);
	if (r->hands_over && chance(r, 3) == 0)
		engine_hand_over(r, v);
	if (r->loses_machines && chance(r, 8) == 0)
		machine_lose(r, &r->cluster.nodes[chance(r, CLUSTER_NODES)]);
	if (!uuid_is_nil(&v->origin_id) && chance(r, 8) == 0)
		origin_delete(&r->cluster.nodes[chance(r, CLUSTER_NODES)]);
	if (chance(r, r->serves_remotely ? 6 : 40) == 0)
		power_cut_around(r, v);
	if ((r->tears || r->spares_primaries) && chance(r, 8) == 0)
		v->awaits_blackout = true;
	else if (r->flickers && chance(r, 4) > 0)
		power_flicker(r);
	else
		act(r, v);
	cuts_tell(&r->cluster);
	net_follow(r);
	sim_at(r->cluster.sim,
	       now_ns(r) + 100 * NS_PER_MS + chance(r, chance(r, 4) ? NS_PER_S : 8 * NS_PER_S), director, r);
}
