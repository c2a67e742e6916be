/*
 * take_over.c: this node becomes the primary of a volume whose client has no use for the present one. See detours.h.
 *
 * It needs the metastore, and must reach enough in-sync replicas. Several nodes may try at once: the first change of the record wins, and a node
 * without a replica, or with an obstacle, lets the others go first. Clients that no node can serve together would pull a volume to and fro. So a node that has lost it
 * for a broken link takes it again only after a pause, which doubles each time.
 */
#include "control/access/detours/detours.h"

#include "base/liveness.h"
#include "base/log.h"
#include "control/context/node_impl.h"
#include "control/peer/primary_fitness.h"
#include "control/peer/reach.h"
#include "control/record/document.h"

static constexpr uint32_t TAKE_OVERS_MAX = 8; /* at once, so that a hopeless one holds up no other */

static bool path_find(void *is_found, const struct nvmf_association *a)
{
	*(bool *)is_found |= a->io_queues > 0;
	return true;
}

/* The record that a plea is about, if this node may answer it; else nullptr. A primary that `is_stuck` serves no host, so none can lose its path. */
static const struct fact_volume *plea_check(struct node *n, const char *volume, const struct js *plea,
					    bool is_stuck)
{
	const uint64_t now_ns = rt_now_ns(n->options.rt), metastore_ns = n->access->detours->metastore_ns;
	const struct uuid primary_id = document_uuid(plea, "primary");
	struct uuid id;
	/* After an outage, the primary may only be slower to find the metastore again. */
	if (!node_meta_is_usable(n) || !metastore_ns || now_ns < metastore_ns + DETOUR_TRIAL_NS ||
	    node_is_stopping(n) || uuid_parse(volume, &id) != 0)
		return nullptr;
	const struct fact_volume *f = facts_volume(&n->meta->facts, &id);
	if (!f || f->state != FACT_LIVE || !uuid_equal(&f->home_id, &primary_id) ||
	    uuid_equal(&f->home_id, &n->id) || now_ns < f->home_ns + DETOUR_TRIAL_NS)
		return nullptr;
	const uint32_t obstacles = node_obstacles(n, f, &n->id);
	if (primary_refusals(MOVE_HAND_OVER, obstacles) ||
	    (obstacles & (UNFIT_STOPPING | (is_stuck ? 0 : UNFIT_NO_PATH))) ||
	    now_ns < primary_return_ns(f, &n->id))
		return nullptr;
	bool has_path = !js_true(js_get(plea, "is_direct"));
	if (!has_path)
		node_nvme_walk(n, &id, path_find, &has_path);
	return has_path ? f : nullptr;
}

struct round {
	struct node *node;
	const struct js *reached, *primaries; /* "others" of two answers */
	bool is_first, has_heard_stuck;
};

static bool plea_answer(void *round, const char *volume, struct js *plea)
{
	struct round *r = round;
	struct node *n = r->node;
	const struct js *primary =
		js_get(js_get(js_get(r->primaries, document_text(plea, "primary")), "volumes"), volume);
	const struct fact_volume *f = plea_check(n, volume, plea,
						 document_is(plea, "plea", "stuck") ||
							 document_u64(primary, "state") == SERVER_STUCK);
	const struct fact_view *view = f ? facts_view(&n->meta->facts, &f->id) : nullptr;
	if (view && primary && document_is(plea, "plea", "stuck")) {
		if (document_u64(primary, "state") != SERVER_STUCK) /* the link is back */
			return true;
		r->has_heard_stuck = true;
	}
	if (!view || (r->is_first && (!replicated_member_here(n, &f->id) || node_obstacles(n, f, &n->id))))
		return true;
	uint32_t in_sync = 0, reached = 0;
	for (uint32_t i = 0; i < view->count; i++) {
		const struct fact_pool *pool = facts_pool(&n->meta->facts, &view->pools[i]);
		const char *node = pool ? uuid_format(&pool->node_id, (char[UUID_TEXT_LEN + 1]){}) : "";
		if (js_get(r->reached, node) && js_get(js_get(plea, "missed"), node))
			return true; /* the next round may find a way through it */
		in_sync += view->roles[i] == VIEW_MEMBER;
		reached += view->roles[i] == VIEW_MEMBER && pool && pool->is_open && !pool->is_stalled &&
			   (uuid_equal(&pool->node_id, &n->id) || js_get(r->reached, node));
	}
	if (!replicas_are_enough(reached, in_sync, f->wish.min_in_sync, view->has_majority_rule))
		return true;
	struct fact_volume next = *f;
	const struct fact_deed deed = {.wall_ns = rt_wall_ns(n->options.rt),
				       .kind = DEED_HOME_STRANDED,
				       .id = n->id,
				       .from_id = f->home_id};
	fact_deed_add(&next, &deed);
	fact_home_set(&next, &n->id);
	if (node_volume_record_swap(n, &next, &(struct node_why){}) == 0)
		LOG_WARN("volume.primary_changed",
			 "failover: a broken link kept the primary from serving a client, so a node that the "
			 "client reaches took over",
			 F_UUID("volume", &next.id), F_STR("volume_name", next.name),
			 F_UUID("node", &deed.id), F_UUID("from", &deed.from_id));
	return true;
}

/* The pleas that one fiber answers. */
struct hearing {
	struct node *node;
	struct js *pleas;
	bool is_direct;
	const struct js *missed;
};

static bool id_add(void *volumes, const char *volume, struct js *)
{
	js_set(volumes, volume, js_object());
	return true;
}

static bool id_remove(void *volumes, const char *volume, struct js *)
{
	js_unset(volumes, volume);
	return true;
}

static void take_over_main(void *hearing)
{
	struct node *n = ((struct hearing *)hearing)->node;
	struct js *pleas = ((struct hearing *)hearing)->pleas, *volumes = js_object();
	const uint64_t yield_ns = rt_now_ns(n->options.rt) + DETOUR_YIELD_NS;
	free(hearing);
	js_walk(pleas, id_add, volumes);
	struct js *answer = detours_ask(n, volumes, &n->id, 1, true);
	struct round r = {n, js_get(answer, "others"), js_get(answer, "others"), true};
	js_walk(pleas, plea_answer, &r);
	fiber_sleep(yield_ns - u64_min(yield_ns, rt_now_ns(n->options.rt)));
	struct js *again = r.has_heard_stuck ? detours_ask(n, volumes, &n->id, 1, false) : nullptr;
	r.primaries = js_get(again ?: answer, "others");
	r.is_first = false;
	js_walk(pleas, plea_answer, &r);
	js_walk(pleas, id_remove, n->access->detours->heard);
	js_free(again);
	js_free(answer);
	js_free(volumes);
	js_free(pleas);
	n->access->detours->take_overs--;
	group_done(&n->keepers);
}

static bool plea_hear(void *hearing, const char *volume, struct js *plea)
{
	const struct hearing *h = hearing;
	if (js_get(plea, "plea") && (h->is_direct || !js_true(js_get(plea, "is_direct"))) &&
	    !js_get(h->node->access->detours->heard, volume) && plea_check(h->node, volume, plea, true)) {
		struct js *kept = js_copy(plea);
		if (h->missed && !document_is(plea, "plea", "stuck"))
			js_set(kept, "missed", js_copy(h->missed));
		js_set(h->pleas, volume, kept);
	}
	return js_length(h->pleas) < QUESTION_VOLUMES_MAX;
}

/* A plea for a volume that is being considered is not kept: it would be out of date, and its sender repeats it. */
void take_over_consider(struct node *n, const struct js *volumes, bool is_direct, const struct js *missed)
{
	struct node_detours *all = n->access->detours;
	if (all->take_overs == TAKE_OVERS_MAX)
		return;
	struct hearing h = {n, js_object(), is_direct, missed};
	js_walk(volumes, plea_hear, &h);
	if (!js_length(h.pleas)) {
		js_free(h.pleas);
		return;
	}
	js_walk(h.pleas, id_add, all->heard);
	all->take_overs++;
	group_add(&n->keepers, 1);
	fiber_spawn_big(n->options.rt, "detours.take_over", take_over_main,
			memcpy(mem_alloc(sizeof(h)), &h, sizeof(h)));
}

/* A report does not say which volumes. Nodes without a heartbeat are not probed, so their replicas count as not reached. */
static bool seems_stuck(const struct node *n, const struct fact_volume *f)
{
	const struct fact_view *view = facts_view(&n->meta->facts, &f->id);
	uint32_t in_sync = 0, reached = 0;
	for (uint32_t i = 0; view && i < view->count; i++) {
		const struct fact_pool *pool = facts_pool(&n->meta->facts, &view->pools[i]);
		in_sync += view->roles[i] == VIEW_MEMBER;
		reached += view->roles[i] == VIEW_MEMBER && pool && pool_is_served(n, pool) &&
			   reach_link(reach_reports(n), &f->home_id, &pool->node_id) != REACH_DOWN;
	}
	return view && !replicas_are_enough(reached, in_sync, f->wish.min_in_sync, view->has_majority_rule);
}

void take_over_review(struct node *n)
{
	const struct reach_reports *reports = reach_reports(n);
	const struct fact_volume *f;
	for (size_t i = 1; i < reports->count; i++) {
		if (!reports->of[i].is_stuck)
			continue;
		/* A copy, since the reports may be read again below. */
		const struct uuid primary_id = reports->of[i].author_id;
		struct js *volumes = js_object();
		list_for_each (f, &n->meta->facts.volumes, link) {
			if (!uuid_equal(&f->home_id, &primary_id) || !seems_stuck(n, f))
				continue;
			struct js *plea = js_object();
			js_set_uuid(plea, "primary", &primary_id);
			js_set_text(plea, "plea", "stuck");
			js_set(volumes, uuid_format(&f->id, (char[UUID_TEXT_LEN + 1]){}), plea);
		}
		take_over_consider(n, volumes, false, nullptr);
		js_free(volumes);
	}
}
