/*
 * search.c: finds a way for the volumes whose clients wait on this node. See detours.h.
 *
 *     a client has waited                                        this node
 *     for a second                                               asks the primary
 *     for DETOUR_WIDE_NS, and the primary has not said it serves asks other nodes too, and gives its routes the way that they show
 *     for DETOUR_PLEA_NS, and no way helps                       asks them to take over
 *     no longer, on a detour                                     asks the primary now and then, and goes back once that has worked a few times
 *
 * A route tells of its own wait. The kernel's NVMe host does not, and notices a dead path only after 5 s or more. So this node tries the port of
 * each primary that such a host uses, every 2 s. Nothing else is sent while no client waits.
 */
#include "control/access/detours/detours.h"

#include "base/liveness.h"
#include "base/log.h"
#include "control/context/node_impl.h"
#include "control/peer/reach.h"
#include "data/export/engine_route.h"

#include <stdio.h>

static constexpr uint64_t PAUSE_NS = 200 * NS_PER_MS; /* between two rounds, */
static constexpr uint64_t ROUND_NS = NS_PER_S;	      /* and from the start of one to that of the next */
static constexpr uint64_t DIRECT_NS = 4 * NS_PER_S;   /* between two tries of the direct way */
static constexpr uint32_t DIRECT_TRIES = 3;
static constexpr uint64_t LINGER_NS =
	3 * NS_PER_S; /* of a search without a client, which may be about to reconnect */

/* For one volume. */
struct search {
	struct list link;
	struct hnode by_id;
	struct uuid id;
	uint64_t waits_ns;	    /* since when its longest waiting client does; UINT64_MAX: none */
	uint64_t host_waits_ns;	    /* the same, of an NVMe host whose node cannot connect to the primary */
	uint64_t used_ns, asked_ns; /* when it last had a client, and was last asked about */
	struct detour way;	    /* of its routes, */
	struct uuid recorded_id;    /* while the record names this primary, or that of the way */
	uint32_t direct_count;	    /* rounds in a row that found the direct way good */
	bool is_on_behalf;	    /* it has no client here, and the primary no heartbeat */
	bool is_served, is_stranded, is_stuck, is_unreached; /* by the last round */
};

static struct search *search_find(const struct node *n, const struct uuid *id)
{
	for (struct hnode *h = htab_first(&n->access->detours->by_id, uuid_hash(id)); h; h = htab_next(h))
		if (uuid_equal(&container_of(h, struct search, by_id)->id, id))
			return container_of(h, struct search, by_id);
	return nullptr;
}

static void search_free(struct node *n, struct search *s)
{
	list_del(&s->link);
	htab_remove(&n->access->detours->by_id, &s->by_id);
	free(s);
}

static struct detour detour_of(const struct search *s, const struct fact_volume *f)
{
	const bool holds = s && (uuid_equal(&f->home_id, &s->recorded_id) ||
				 uuid_equal(&f->home_id, &s->way.primary_id));
	return holds ? s->way : (struct detour){.primary_id = f->home_id};
}

struct uuid detours_primary(const struct node *n, const struct fact_volume *f, struct uuid *via_id)
{
	const struct detour way = detour_of(search_find(n, &f->id), f);
	*via_id = way.via_id;
	return way.primary_id;
}

static bool is_detour(const struct search *s, const struct fact_volume *f)
{
	const struct detour way = detour_of(s, f);
	return !uuid_is_nil(&way.via_id) || !uuid_equal(&way.primary_id, &f->home_id);
}

/* The manager replaces a primary without a heartbeat, unless that still answers, or this node reaches no other. */
static bool is_left_to_manager(const struct node *n, const struct search *s)
{
	return s->is_on_behalf && !s->is_stuck && !reach_self(n).reaches_nobody;
}

static bool must_plead(const struct node *n, const struct search *s, uint64_t waited_ns)
{
	const uint64_t given_ns = node_fails_over_early(n) ? 0 : n->options.fail_over_ns;
	return s->is_stranded && !is_left_to_manager(n, s) &&
	       waited_ns >= u64_max(given_ns, s->is_stuck ? DETOUR_WIDE_NS : DETOUR_PLEA_NS);
}

/* ---- who waits ---- */

/* `waits_ns` is UINT64_MAX for a client that does not. Returns nullptr if there is no search, and no need for one. */
static struct search *client_note(struct node *n, const struct uuid *id, uint64_t waits_ns)
{
	const uint64_t now_ns = rt_now_ns(n->options.rt);
	const struct fact_volume *f = facts_volume(&n->meta->facts, id);
	struct search *s = search_find(n, id);
	if (waits_ns > now_ns - u64_min(now_ns, NS_PER_S))
		waits_ns = UINT64_MAX;
	if (!f || f->state != FACT_LIVE || (!s && waits_ns == UINT64_MAX))
		return nullptr;
	if (!s) {
		s = mem_alloc(sizeof(*s));
		*s = (struct search){.id = *id, .waits_ns = UINT64_MAX, .host_waits_ns = UINT64_MAX};
		list_add_tail(&n->access->detours->searches, &s->link);
		htab_insert(&n->access->detours->by_id, &s->by_id, uuid_hash(id));
	}
	s->waits_ns = u64_min(s->waits_ns, waits_ns);
	s->used_ns = now_ns;
	return s;
}

static void route_note(void *node, const struct uuid *volume_id, uint64_t waits_ns)
{
	(void)client_note(node, volume_id, waits_ns);
}

static void hosts_walk(const struct node *n, void (*fn)(void *ctx, const struct uuid *volume_id), void *ctx)
{
	if (n->access->nvmf)
		nvmf_server_near_walk(n->access->nvmf, fn, ctx);
}

static void host_note(void *node, const struct uuid *volume_id)
{
	const struct search *s = search_find(node, volume_id);
	if (s && s->host_waits_ns != UINT64_MAX)
		(void)client_note(node, volume_id, s->host_waits_ns);
}

/* A primary that has lost the metastore and its own connections can tell nobody that it is stuck. So the nodes of its replicas ask. */
static void silent_primaries_note(struct node *n)
{
	const struct facts *facts = &n->meta->facts;
	const struct fact_node *node;
	const struct fact_volume *f;
	uint64_t since_ns;
	bool has_any = false;
	list_for_each (node, &facts->nodes, link) {
		const struct fact_load *load = facts_load(facts, &node->id);
		has_any |= load && load->homes && !node_is_alive(n, &node->id);
	}
	if (!has_any || !node_meta_is_usable(n))
		return;
	list_for_each (f, &facts->volumes, link) {
		const struct search *known = search_find(n, &f->id);
		if ((known && known->waits_ns != UINT64_MAX) || uuid_equal(&f->home_id, &n->id) ||
		    !facts_is_silent(facts, &f->home_id, &since_ns) || !replicated_member_here(n, &f->id))
			continue;
		struct search *s = client_note(n, &f->id, since_ns);
		if (s)
			s->is_on_behalf = true;
	}
}

static void clients_gather(struct node *n)
{
	const uint64_t now_ns = rt_now_ns(n->options.rt);
	const struct replicated *v;
	struct search *s, *next;
	list_for_each (s, &n->access->detours->searches, link) {
		s->waits_ns = UINT64_MAX;
		s->is_on_behalf = false;
	}
	engines_routes_walk(n->options.engines, route_note, n);
	if (!list_empty(&n->access->detours->searches))
		hosts_walk(n, host_note, n);
	replicated_for_each (v, n) {
		struct mirror_status status;
		if (v->is_replaced) /* commands want to know by whom */
			(void)client_note(n, &v->id,
					  uuid_is_nil(&v->successor_id)
						  ? now_ns - u64_min(now_ns, DETOUR_WIDE_NS)
						  : UINT64_MAX);
		if (!replicated_may_be_stuck(v) || !engines_is_open(n->options.engines, &v->id))
			continue;
		mirror_status(v->mirror, &status);
		s = client_note(n, &v->id, now_ns - u64_min(now_ns, status.waited_ns));
		if (s && !is_detour(s, facts_volume(&n->meta->facts, &v->id))) {
			s->is_stranded = s->is_stuck = detours_state(n, v, &status) == SERVER_STUCK;
			s->is_served = !s->is_stuck &&
				       node_meta_answers(n); /* other nodes have nothing to tell it */
		}
	}
	silent_primaries_note(n);
	bool is_stuck = false;
	list_for_each (s, &n->access->detours->searches, link)
		is_stuck |= s->is_stuck && replicated_find(n, &s->id) &&
			    must_plead(n, s, now_ns - u64_min(now_ns, s->waits_ns));
	reach_stuck_set(n, is_stuck);
	list_for_each_safe (s, next, &n->access->detours->searches, link) {
		const struct fact_volume *f = facts_volume(&n->meta->facts, &s->id);
		if (!f || (s->waits_ns == UINT64_MAX && !is_detour(s, f)) || now_ns > s->used_ns + LINGER_NS)
			search_free(n, s);
	}
}

/* ---- a round ---- */

static void detour_log(const struct node *n, const struct fact_volume *f, const struct detour *way)
{
	char primary[NODE_NAME_SIZE], via[NODE_NAME_SIZE] = "";
	node_call(n, &way->primary_id, primary);
	if (!uuid_is_nil(&way->via_id))
		LOG_WARN(
			"volume.detour",
			"this node cannot reach the volume's primary, so its clients go through another node",
			F_UUID("volume", &f->id), F_STR("volume_name", f->name), F_STR("primary", primary),
			F_STR("via", node_call(n, &way->via_id, via)));
	else
		LOG_INFO("volume.way_found",
			 uuid_equal(&way->primary_id, &f->home_id)
				 ? "this node reaches the volume's primary directly again"
				 : "this node has learned the volume's primary from other nodes",
			 F_UUID("volume", &f->id), F_STR("volume_name", f->name), F_STR("primary", primary));
}

struct round {
	struct node *node;
	const struct js *answer;
	bool is_wide, has_news;
};

static bool answer_take(void *round, const char *volume, struct js *)
{
	struct round *r = round;
	struct node *n = r->node;
	struct sighting sightings[QUESTION_SIGHTINGS_MAX];
	struct uuid id;
	struct search *s = uuid_parse(volume, &id) == 0 ? search_find(n, &id) : nullptr;
	const struct fact_volume *f = s ? facts_volume(&n->meta->facts, &id) : nullptr;
	if (!f)
		return true;
	const struct detour_facts facts = {sightings, detours_sightings(r->answer, &n->id, volume, sightings),
					   detour_of(s, f), s->host_waits_ns != UINT64_MAX};
	if (!uuid_equal(&sightings[0].primary_id, &f->home_id)) { /* the record has changed meanwhile */
		s->is_stranded = false;
		return true;
	}
	const struct detour_decision d = detour_plan(&facts);
	const bool is_direct = d.seen && uuid_is_nil(&d.way.via_id),
		   is_same_primary = uuid_equal(&d.way.primary_id, &facts.present.primary_id);
	s->is_stuck = d.seen && d.seen->state == SERVER_STUCK;
	s->is_served = is_direct && d.seen->state == SERVER_SERVES && uuid_is_nil(&facts.present.via_id);
	/* One that has started without the metastore does not know its key, and refuses the question. */
	const bool is_blind = d.seen && d.seen->state == SERVER_SILENT && node_meta_answers(n) &&
			      !node_is_alive(n, &d.way.primary_id);
	s->is_stranded = (d.is_stranded || is_blind) && (r->is_wide || s->is_stuck);
	s->is_unreached = !d.seen && r->is_wide;
	s->direct_count = is_direct && d.seen->state != SERVER_SILENT ? s->direct_count + 1 : 0;
	if (is_direct && !d.is_stranded) {
		r->has_news |= s->host_waits_ns != UINT64_MAX && !uuid_is_nil(&s->way.via_id);
		s->host_waits_ns = UINT64_MAX;
	}
	/* A primary without the metastore or its replicas has no other way to hear of its successor. */
	const struct replicated *v = replicated_find(n, &id);
	if (v && d.seen && d.seen != sightings && d.seen->state == SERVER_SERVES && !node_meta_answers(n))
		replicated_depose(v, &d.way.primary_id, d.seen->epoch);

	if (s->is_on_behalf && !is_detour(s, f))
		return true;
	const bool is_due =
		s->waits_ns != UINT64_MAX ? r->is_wide || s->direct_count : s->direct_count >= DIRECT_TRIES;
	if (is_same_primary ? !d.seen || !is_due || uuid_equal(&d.way.via_id, &facts.present.via_id)
			    : !r->is_wide && !node_meta_answers(n) && !d.seen)
		return true;
	s->way = d.way;
	s->recorded_id = f->home_id;
	r->has_news = true;
	detour_log(n, f, &d.way);
	return true;
}

/* Those that have been asked about go to the end of the list, so each gets its turn. False: no other node has answered. */
static bool round_run(struct node *n)
{
	struct list *searches = &n->access->detours->searches, asked;
	const uint64_t now_ns = rt_now_ns(n->options.rt);
	struct js *volumes = js_object();
	struct round r = {n};
	struct search *s, *next;
	list_init(&asked);
	list_for_each_safe (s, next, searches, link) {
		const uint64_t waited_ns = now_ns - u64_min(now_ns, s->waits_ns);
		if (js_length(volumes) == QUESTION_VOLUMES_MAX ||
		    (!waited_ns && now_ns < s->asked_ns + DIRECT_NS))
			continue;
		const struct detour way = detour_of(s, facts_volume(&n->meta->facts, &s->id));
		struct js *entry = js_object();
		js_set_uuid(entry, "primary", &way.primary_id);
		if (must_plead(n, s, waited_ns))
			js_set_text(entry, "plea", s->is_stuck ? "stuck" : "unreachable");
		js_set_bool(entry, "is_direct", s->host_waits_ns != UINT64_MAX);
		js_set(volumes, uuid_format(&s->id, (char[UUID_TEXT_LEN + 1]){}), entry);
		r.is_wide |= waited_ns >= DETOUR_WIDE_NS && !s->is_served && !is_left_to_manager(n, s);
		s->asked_ns = now_ns;
		list_del(&s->link);
		list_add_tail(&asked, &s->link);
	}
	while ((s = list_pop(&asked, struct search, link)))
		list_add_tail(searches, &s->link);
	bool has_asked = false;
	if (js_length(volumes)) {
		take_over_consider(n, volumes, true, n->access->detours->missed);
		struct js *answer = detours_ask(n, volumes, &n->id, r.is_wide ? 2 : 1, r.is_wide);
		r.answer = answer;
		has_asked = js_length(js_get(answer, "others")) > 0;
		if (r.is_wide || has_asked)
			n->access->detours->is_alone = !has_asked;
		js_walk(volumes, answer_take, &r);
		js_free(answer);
	}
	js_free(volumes);
	if (r.has_news) {
		engines_routes_review(n->options.engines);
		node_volumes_changed(n); /* the relays of NVMe hosts follow too */
	}
	return has_asked;
}

static void search_main(void *node)
{
	struct node *n = node;
	while (!node_is_stopping(n) && (clients_gather(n), !list_empty(&n->access->detours->searches))) {
		const uint64_t began_ns = rt_now_ns(n->options.rt);
		const uint64_t round_ns = round_run(n) ? ROUND_NS : ROUND_NS / 2;
		forward_troubles_look(n);
		const uint64_t until_ns = u64_max(began_ns + round_ns, rt_now_ns(n->options.rt) + PAUSE_NS);
		while (!node_is_stopping(n) && waitq_wait_until(&n->meta->facts_changed, until_ns))
			continue;
	}
	n->access->detours->is_searching = n->access->detours->is_alone = false;
	group_done(&n->keepers);
}

/* ---- the primaries of this node's NVMe hosts ---- */

struct patrol {
	struct node *node;
	struct id_list primaries;
	const struct js *reached; /* nullptr: they have not been tried yet */
	uint64_t began_ns;
};

static void patrol_host(void *patrol, const struct uuid *volume_id)
{
	struct patrol *p = patrol;
	struct node *n = p->node;
	const struct fact_volume *f = facts_volume(&n->meta->facts, volume_id);
	if (!f)
		return;
	const struct uuid id = detour_of(search_find(n, &f->id), f).primary_id;
	bool is_listed = uuid_equal(&id, &n->id);
	for (size_t i = 0; !is_listed && i < p->primaries.count; i++)
		is_listed = uuid_equal(&p->primaries.ids[i], &id);
	if (!p->reached && !is_listed)
		id_push(&p->primaries, &id);
	if (!p->reached || !is_listed || uuid_equal(&id, &n->id))
		return;
	/* A primary without a heartbeat may be stuck, and unable to say so. */
	if (js_get(p->reached, uuid_format(&id, (char[UUID_TEXT_LEN + 1]){})) && node_is_alive(n, &id))
		return;
	struct search *s = client_note(n, &f->id, p->began_ns - u64_min(p->began_ns, NS_PER_S));
	if (s)
		s->host_waits_ns = u64_min(s->host_waits_ns, s->waits_ns);
}

static void patrol_main(void *patrol)
{
	struct patrol *p = patrol;
	struct node *n = p->node;
	struct js *reached = detours_connect(n, p->primaries.ids, p->primaries.count);
	p->reached = reached;
	hosts_walk(n, patrol_host, p);
	js_free(reached);
	free(p->primaries.ids);
	free(p);
	n->access->detours->is_patrolling = false;
	detours_review(n);
	group_done(&n->keepers);
}

static void patrol_begin(struct node *n)
{
	struct node_detours *all = n->access->detours;
	struct patrol p = {n, .began_ns = rt_now_ns(n->options.rt)};
	if (all->is_patrolling || p.began_ns < all->patrol_ns)
		return;
	all->patrol_ns = p.began_ns + REACH_PATROL_NS * 3 / 4; /* reviews come about that often */
	hosts_walk(n, patrol_host, &p);
	if (!p.primaries.count)
		return;
	all->is_patrolling = true;
	group_add(&n->keepers, 1);
	fiber_spawn_big(n->options.rt, "detours.patrol", patrol_main,
			memcpy(mem_alloc(sizeof(p)), &p, sizeof(p)));
}

/* ---- all of them ---- */

bool detours_reach(const struct node *n, const struct uuid *node_id)
{
	const struct search *s;
	list_for_each (s, &n->access->detours->searches, link)
		if (s->waits_ns == UINT64_MAX && uuid_equal(&s->way.primary_id, node_id) &&
		    !uuid_is_nil(&s->way.via_id))
			return true;
	return false;
}

bool detours_have_none(const struct node *n, const struct fact_volume *f)
{
	const struct search *s = search_find(n, &f->id);
	return s && s->is_unreached && !s->is_on_behalf && s->waits_ns != UINT64_MAX;
}

bool detours_are_sought(const struct node *n)
{
	return !list_empty(&n->access->detours->searches);
}

const struct uuid *detours_host_via(const struct node *n, const struct uuid *node_id)
{
	const struct search *s;
	list_for_each (s, &n->access->detours->searches, link)
		if (s->host_waits_ns != UINT64_MAX && uuid_equal(&s->way.primary_id, node_id) &&
		    !uuid_is_nil(&s->way.via_id))
			return &s->way.via_id;
	return nullptr;
}

const struct fact_volume *detours_alone_with(const struct node *n, uint64_t waited_ns)
{
	const struct search *s;
	if (!n->access->detours->is_alone)
		return nullptr;
	list_for_each (s, &n->access->detours->searches, link)
		if (s->is_stranded && !s->is_on_behalf && s->waits_ns != UINT64_MAX &&
		    rt_now_ns(n->options.rt) >= s->waits_ns + waited_ns)
			return facts_volume(&n->meta->facts, &s->id);
	return nullptr;
}

void detours_review(struct node *n)
{
	struct node_detours *all = n->access->detours;
	if (!node_facts(n) || node_is_stopping(n))
		return;
	all->metastore_ns = node_meta_answers(n) ? u64_or(all->metastore_ns, rt_now_ns(n->options.rt)) : 0;
	patrol_begin(n);
	take_over_review(n);
	if (all->is_searching)
		return;
	clients_gather(n);
	if (list_empty(&all->searches))
		return;
	all->is_searching = true;
	group_add(&n->keepers, 1);
	fiber_spawn_big(n->options.rt, "detours.search", search_main, n);
}

void detours_init(struct node *n)
{
	n->access->detours = mem_zalloc(sizeof(*n->access->detours));
	list_init(&n->access->detours->searches);
	n->access->detours->heard = js_object();
	n->access->detours->missed = js_object();
}

void detours_free(struct node *n)
{
	while (!list_empty(&n->access->detours->searches))
		search_free(n, list_first(&n->access->detours->searches, struct search, link));
	htab_free(&n->access->detours->by_id);
	js_free(n->access->detours->heard);
	js_free(n->access->detours->missed);
	free(n->access->detours);
}
