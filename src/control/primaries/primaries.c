/* primaries.c: see primaries.h. */
#include "control/primaries/primaries.h"

#include "base/log.h"
#include "control/context/node_impl.h"
#include "control/peer/primary_fitness.h"
#include "control/pool/successor.h"
#include "control/primaries/path_keeper.h"
#include "control/primaries/primary_plan.h"
#include "control/record/document.h"
#include "control/record/group_record.h"
#include "control/record/node_bounds.h"
#include "control/runner/job.h"
#include "control/runner/runner.h"
#include "control/volume/replicated/replicated.h"
#include "data/export/engine_route.h"

#include <stdio.h>

#define LOOK_NS	       (2 * NS_PER_S)
#define MOVES_PER_LOOK 16u

/* A node that is up and in service, or a volume that has clients here or just had. */
struct sighting {
	struct list link;
	struct hnode by_id;
	struct uuid id;
	uint64_t since_ns; /* it has not changed since */

	uint64_t lease; /* of a node's heartbeat */

	enum primary_clients clients;
	struct uuid client_node_id;
	bool has_near_client;
	struct {
		uint32_t handles,
			located; /* located: on node_id, and there are no others if the two are equal */
		struct uuid node_id;
		bool has_near_client;
	} count; /* during clients_observe */
};

struct sightings {
	struct list all;
	struct htab by_id;
};

struct primaries {
	struct primaries_options options;
	struct node *node;
	struct duty duty;
	struct sightings nodes, volumes;
	uint64_t rewinds;    /* of the metastore, as last seen */
	uint32_t moves_left; /* until the next look */
};

static struct sighting *sighting_find(const struct sightings *set, const struct uuid *id)
{
	for (struct hnode *n = htab_first(&set->by_id, uuid_hash(id)); n; n = htab_next(n)) {
		struct sighting *s = container_of(n, struct sighting, by_id);
		if (uuid_equal(&s->id, id))
			return s;
	}
	return NULL;
}

static struct sighting *sighting_get(struct sightings *set, const struct uuid *id)
{
	struct sighting *s = sighting_find(set, id);
	if (s)
		return s;
	s = mem_zalloc(sizeof(*s));
	s->id = *id;
	list_add_tail(&set->all, &s->link);
	htab_insert(&set->by_id, &s->by_id, uuid_hash(id));
	return s;
}

static void sighting_free(struct sightings *set, struct sighting *s)
{
	list_del(&s->link);
	htab_remove(&set->by_id, &s->by_id);
	free(s);
}

static void sightings_clear(struct sightings *set)
{
	while (!list_empty(&set->all))
		sighting_free(set, list_first(&set->all, struct sighting, link));
}

/* ---- nodes ---- */

static bool is_in_service(struct node *n, const struct uuid *id)
{
	const struct fact_sign *sign = facts_sign(node_facts(n), id);
	/* A node at its limit can still give primaries away. */
	return sign && sign->is_there && !sign->starts && !(node_obstacles(n, NULL, id) & ~UNFIT_AT_LIMIT);
}

/* No node is stable while the records are in doubt. */
static void nodes_observe(struct primaries *p)
{
	struct node *n = p->node;
	const struct facts *facts = node_facts(n);
	const struct fact_node *node;
	struct sighting *s, *next;
	const bool may_move = node_meta_is_usable(n) && p->rewinds == n->meta->rewinds;
	p->rewinds = n->meta->rewinds;
	list_for_each_safe (s, next, &p->nodes.all, link)
		if (!may_move || !is_in_service(n, &s->id) || facts_sign(facts, &s->id)->lease != s->lease)
			sighting_free(&p->nodes, s);
	list_for_each (node, &facts->nodes, link) {
		if (!may_move || !is_in_service(n, &node->id) || sighting_find(&p->nodes, &node->id))
			continue;
		s = sighting_get(&p->nodes, &node->id);
		s->lease = facts_sign(facts, &node->id)->lease;
		s->since_ns = rt_now_ns(node_rt(n));
	}
}

static bool is_stable(const struct primaries *p, const struct uuid *node_id)
{
	const struct sighting *s = sighting_find(&p->nodes, node_id);
	return s && rt_now_ns(node_rt(p->node)) >= s->since_ns + PRIMARY_STABLE_NS;
}

/* ---- clients ---- */

static void handle_count(void *ctx, const struct uuid *volume_id)
{
	struct primaries *p = ctx;
	if (replicated_find(p->node, volume_id))
		sighting_get(&p->volumes, volume_id)->count.handles++;
}

static void client_locate(struct primaries *p, const struct uuid *volume_id, const struct uuid *node_id)
{
	struct sighting *s = sighting_find(&p->volumes, volume_id);
	if (!s || uuid_is_nil(node_id))
		return;
	if (!s->count.located)
		s->count.node_id = *node_id;
	s->count.located += uuid_equal(&s->count.node_id, node_id);
}

static void writer_locate(void *ctx, const struct uuid *volume_id, const struct engine_client *client)
{
	struct primaries *p = ctx;
	struct sighting *s = sighting_find(&p->volumes, volume_id);
	if (!client->is_near)
		client_locate(p, volume_id, &client->node_id);
	else if (s)
		s->count.has_near_client = true;
}

static bool nvme_locate(void *ctx, const struct nvmf_association *a)
{
	struct primaries *p = ctx;
	if (!a->is_elsewhere && uuid_equal(&a->id, &a->volume_id) && sighting_find(&p->volumes, &a->id)) {
		const struct uuid node_id = nvme_host_node(node_facts(p->node), a);
		client_locate(p, &a->volume_id, &node_id);
	}
	return true;
}

/* Whatever holds the volume or a snapshot open and is not located keeps it here: it may be unable to follow. */
static void clients_observe(struct primaries *p)
{
	struct node *n = p->node;
	const uint64_t now_ns = rt_now_ns(node_rt(n));
	struct sighting *s, *next;
	engines_open_walk(n->options.engines, handle_count, p);
	engines_clients_walk(n->options.engines, NULL, writer_locate, p);
	node_nvme_walk(n, NULL, nvme_locate, p);
	list_for_each_safe (s, next, &p->volumes.all, link) {
		const bool is_one = s->count.handles && s->count.located == s->count.handles &&
				    !uuid_equal(&s->count.node_id, &n->id);
		const enum primary_clients clients = is_one		? CLIENTS_ON_ONE_NODE
						     : s->count.handles ? CLIENTS_OTHER
									: CLIENTS_NONE;
		const struct uuid node_id = is_one ? s->count.node_id : (struct uuid){0};
		if (clients != s->clients || !uuid_equal(&node_id, &s->client_node_id))
			s->since_ns = now_ns;
		s->clients = clients;
		s->client_node_id = node_id;
		s->has_near_client = s->count.has_near_client;
		memset(&s->count, 0, sizeof(s->count));
		if (clients == CLIENTS_NONE && now_ns >= s->since_ns + PRIMARY_CLIENTS_NS)
			sighting_free(&p->volumes, s);
	}
}

/* A host that is connected to this node alone would lose its disk. Suspends. */
static bool nvme_hosts_can_follow(struct primaries *p, const struct uuid *volume_id,
				  const struct uuid *node_id)
{
	char target[80], id[UUID_TEXT_LEN + 1];
	if (node_nvme_hosts_are_among(p->node, volume_id, NULL))
		return true;
	snprintf(target, sizeof(target), "/v1/nvme?volume=%s", uuid_format(volume_id, id));
	struct js *answer = p->options.get(p->options.ctx, node_id, target);
	const bool can_follow = node_nvme_hosts_are_among(p->node, volume_id, js_get(answer, "associations"));
	js_free(answer);
	return can_follow;
}

/* ---- one volume ---- */

const struct fact_node *primary_pinned_to(const struct facts *facts, const struct fact_volume *v)
{
	const struct fact_view *view = facts_view(facts, &v->id);
	if (uuid_is_nil(&v->pinned_home_id))
		return NULL;
	bool holds = uuid_equal(&v->pinned_home_id, &v->home_id);
	for (uint32_t i = 0; view && i < view->count; i++) {
		const struct fact_pool *pool = facts_pool(facts, &view->pools[i]);
		holds |= pool && uuid_equal(&pool->node_id, &v->pinned_home_id);
	}
	return holds ? facts_node(facts, &v->pinned_home_id) : NULL;
}

static uint32_t primaries_of(const struct facts *facts, const struct uuid *node_id)
{
	const struct fact_load *load = facts_load(facts, node_id);
	return load ? load->homes : 0;
}

/* False: a replica is being added, rebuilt or removed, or is about to be. */
static bool replicas_ask(const struct primaries *p, const struct fact_volume *v, struct primary_facts *out)
{
	const struct facts *facts = node_facts(p->node);
	const struct fact_view *view = facts_view(facts, &v->id);
	if (!view || (v->wish.replicas && (view->count != v->placed_count || view->count > v->wish.replicas)))
		return false;
	out->are_all_stable = true;
	for (uint32_t i = 0; i < view->count; i++) {
		const struct fact_pool *pool = facts_pool(facts, &view->pools[i]);
		const bool is_in_sync = view->roles[i] == VIEW_MEMBER;
		if (view->roles[i] == VIEW_JOINING || is_in_sync != (pool && pool_is_served(p->node, pool)) ||
		    (v->wish.replicas && !fact_is_placed(v, &view->pools[i])))
			return false;
		if (!is_in_sync || !is_stable(p, &pool->node_id)) {
			out->are_all_stable = false;
			continue;
		}
		const struct uuid *id = &pool->node_id;
		if (!uuid_equal(id, &v->home_id) && !pool->is_evacuating && !pool->is_damaged &&
		    !pool->is_stalled && !fact_pool_is_failing(pool) &&
		    !primary_refusals(MOVE_OPTIONAL, node_obstacles(p->node, v, id)) &&
		    bounds_replicas_left(facts, id) >= view->count)
			out->candidates[out->candidate_count++] =
				(struct primary_candidate){*id, primaries_of(facts, id)};
	}
	return true;
}

/* By the records and the last observations, as if `ahead_ns` more had passed. False: the volume stays. */
static bool move_find(const struct primaries *p, const struct uuid *volume_id, uint64_t ahead_ns,
		      struct fact_deed *out)
{
	const struct node *n = p->node;
	const struct facts *facts = node_facts(n);
	const struct fact_volume *v = facts_volume(facts, volume_id);
	const struct sighting *seen = sighting_find(&p->volumes, volume_id);
	if (!v || v->state != FACT_LIVE || v->is_incomplete || !uuid_equal(&v->home_id, &n->id) ||
	    !uuid_is_nil(&v->leaving_id) || !is_stable(p, &n->id) || (!seen && !v->deed_count))
		return false;
	const struct fact_node *pinned = primary_pinned_to(facts, v);
	struct primary_facts f = {.volume = v,
				  .now_ns = rt_now_ns(node_rt(n)) + ahead_ns,
				  .wall_ns = rt_wall_ns(node_rt(n)),
				  .replicas_differ = document_scrub_differs(facts, volume_id),
				  .primaries = primaries_of(facts, &n->id)};
	if (pinned)
		f.pinned_id = pinned->id;
	if (seen) {
		f.clients = seen->clients;
		f.client_node_id = seen->client_node_id;
		f.clients_since_ns = seen->since_ns;
	}
	/* A holder of the lease that is not connected is about to be, as at the start of a live migration. */
	const struct fact_lease *lease = facts_lease(facts, volume_id);
	if (lease && lease_host(&lease->lease, LEASE_INCOMING))
		return false;
	for (uint32_t i = 0; lease && i < lease->lease.count; i++) {
		const struct uuid *holder_id = &lease->lease.holders[i].node_id;
		if (f.clients == CLIENTS_NONE ||
		    (!uuid_is_nil(holder_id) && !uuid_equal(holder_id, &f.client_node_id)))
			return false;
	}
	return replicas_ask(p, v, &f) && primary_plan(&f, out);
}

/* Would a move break or restart something? */
static bool is_busy(const struct primaries *p, const struct uuid *volume_id)
{
	const struct facts *facts = node_facts(p->node);
	const struct replicated *v = replicated_find(p->node, volume_id);
	const struct fact_group *group;
	struct mirror_status s;
	struct mirror_scrub_status scrub;
	struct job job = {0};
	if (!v || !v->mirror || v->users || errands_status(v).is_under_way ||
	    verify_state(v) != VERIFY_NONE || decided_has_refused(v) || admissions_wait(v) ||
	    data_key_is_due(v, facts_volume(facts, volume_id)) || mirror_is_incomplete(v->mirror))
		return true;
	mirror_status(v->mirror, &s);
	mirror_scrub_status(v->mirror, &scrub);
	if (!s.serves || s.waits || s.suspects || s.unsettled_count || s.held_requests ||
	    s.view_was_restored || scrub.is_running)
		return true;
	for (const struct mirror_copy_status *c = s.copies; c < s.copies + s.copy_count; c++)
		if (c->role == VIEW_JOINING ||
		    (c->role == VIEW_MEMBER && (c->session != MIRROR_OPEN || c->may_lack)))
			return true;
	list_for_each (group, &facts->groups, link)
		for (uint32_t i = 0; group->state != GROUP_READY && i < group->count; i++)
			if (uuid_equal(&group->members[i].volume_id, volume_id))
				return true;
	const bool has_job = jobs_of_volume(p->options.jobs, volume_id, NULL, &job) && !job_has_ended(&job);
	job_clear(&job);
	return has_job;
}

/* ---- the duty ---- */

static void primaries_find(struct duty *d)
{
	struct primaries *p = d->ctx;
	const struct replicated *v;
	const struct fact_node *node;
	struct fact_deed move;
	if (!p->node->options.meta_is_shared)
		return;
	nodes_observe(p);
	clients_observe(p);
	p->moves_left = MOVES_PER_LOOK;
	/* Without a client, an unsettled node or a cool-down, only news can make a move due. */
	bool may_change = engines_are_in_use(p->node->options.engines) || !list_empty(&p->volumes.all);
	list_for_each (node, &node_facts(p->node)->nodes, link)
		may_change |= !is_stable(p, &node->id);
	replicated_for_each (v, p->node) {
		/* The keeper records a local client, but sleeps while its volume is healthy. Clients come and go between its looks and these,
		 * so only the record itself tells whether it has to look again. */
		const struct sighting *seen = sighting_find(&p->volumes, &v->id);
		if (usage_client_is_behind(v, seen && seen->has_near_client))
			replicated_poke(v);
		if (!move_find(p, &v->id, PRIMARY_MEMORY_NS, &move))
			continue;
		may_change = true;
		if (move_find(p, &v->id, 0, &move))
			duty_offer(d, &v->id, move.kind == DEED_HOME_SPREAD);
	}
	if (may_change)
		duty_due_in(d, LOOK_NS);
}

static void move_make(struct primaries *p, const struct uuid *volume_id, const struct fact_deed *move)
{
	struct node_why why;
	struct fact_volume next = *facts_volume(node_facts(p->node), volume_id);
	fact_deed_add(&next, move);
	fact_home_set(&next, &move->id);
	if (node_volume_record_swap(p->node, &next, &why) != 0)
		return;
	LOG_INFO("volume.relocated",
		 move->kind == DEED_HOME_CLIENT	  ? "the primary moved to the node of its client"
		 : move->kind == DEED_HOME_PINNED ? "the primary returned to the node that it is pinned to"
						  : "the primary moved to a node that has fewer primaries",
		 F_UUID("volume", volume_id), F_STR("volume_name", next.name), F_UUID("node", &move->id),
		 F_UUID("from", &move->from_id));
}

static void primaries_work(struct duty *d, const struct uuid *volume_id)
{
	struct primaries *p = d->ctx;
	struct fact_deed move, again;
	if (!p->moves_left || !move_find(p, volume_id, 0, &move) || is_busy(p, volume_id))
		return;
	p->moves_left--;
	if (!nvme_hosts_can_follow(p, volume_id, &move.id)) {
		struct sighting *seen = sighting_find(&p->volumes, volume_id);
		if (seen) /* so that the other node is not asked at every look */
			seen->since_ns = rt_now_ns(node_rt(p->node));
		return;
	}
	successor_prepare(p->node, *volume_id, move.id);
	/* Nothing suspends between this last look and sending the swap. */
	nodes_observe(p);
	clients_observe(p);
	if (move_find(p, volume_id, 0, &again) && uuid_equal(&again.id, &move.id) && !is_busy(p, volume_id))
		move_make(p, volume_id, &again);
}

struct primaries *primaries_start(const struct primaries_options *options)
{
	struct primaries *p = mem_zalloc(sizeof(*p));
	p->options = *options;
	p->node = options->node;
	list_init(&p->nodes.all);
	list_init(&p->volumes.all);
	p->duty = (struct duty){.name = "primaries",
				.ctx = p,
				.find = primaries_find,
				.work = primaries_work,
				.news = NEWS_RECORDS | NEWS_PLACEMENT | NEWS_CLIENTS,
				.rest_ns = LOOK_NS / 2};
	duty_start(p->node, &p->duty);
	path_keeper_start(p->node); /* also if the node joins a cluster only later */
	return p;
}

void primaries_free(struct primaries *p)
{
	if (!p)
		return;
	sightings_clear(&p->nodes);
	sightings_clear(&p->volumes);
	htab_free(&p->nodes.by_id);
	htab_free(&p->volumes.by_id);
	free(p);
}
