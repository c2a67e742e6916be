/* verify.c: see verify.h. */
#include "control/volume/replicated/parts/verify.h"

#include "base/log.h"
#include "control/context/node_impl.h"
#include "control/record/pool_ref.h"
#include "control/volume/replicated/parts/needed.h"
#include "data/replication/mirror_lost.h"

#include <stdio.h>

static constexpr uint32_t SCRUBS_MAX = 4;	   /* of this kind that a node runs at once for the manager */
static constexpr uint64_t VALID_NS = 5 * NS_PER_S; /* of a result, at first */
static constexpr uint64_t KEPT_NS =
	600 * NS_PER_S; /* at most, and so the pause after a scrub that verified no replica */
static constexpr uint64_t POLL_NS = 100 * NS_PER_MS;
static constexpr uint64_t QUEUED_NS = 500 * NS_PER_MS;

struct verify {
	uint32_t *node_scrubs;
	enum verify_state state;
	struct uuid leaving_id;		  /* nil: none waits */
	bool is_requested;		  /* by a user, so the volume's record does not show it */
	bool has_turn;			  /* it counts in node_scrubs */
	uint64_t run_number, runs_before; /* as in struct mirror_scrub_status */
	uint64_t began_ns, ended_ns;
	uint64_t running_ns; /* when it was last seen reading, which may be long before ended_ns */
	uint64_t read_bytes; /* by the rebuild, until then */
	uint64_t valid_ns;   /* of the next result, if the last was needed too late; else 0 */
	uint32_t pool_count;
	struct uuid pool_ids[VIEW_REPLICAS_MAX]; /* of the replicas that were verified */
};

struct verify *verify_new(uint32_t *node_scrubs)
{
	struct verify *y = mem_zalloc(sizeof(*y));
	y->node_scrubs = node_scrubs;
	return y;
}

/* Since when it has been in sync without a break; UINT64_MAX: it is not, or the table has yet to hear of that. */
static uint64_t in_sync_ns(const struct replicated *v, const struct mirror_status *s,
			   const struct uuid *pool_id)
{
	const struct fact_view *view = facts_view(&v->node->meta->facts, &v->id);
	const struct mirror_copy_status *c = replica_status_in(s, pool_id);
	for (uint32_t i = 0;
	     c && c->role == VIEW_MEMBER && view && view->epoch == s->epoch && i < view->count; i++)
		if (uuid_equal(&view->pools[i], pool_id) && view->roles[i] == VIEW_MEMBER)
			return view->since_ns[i];
	return UINT64_MAX;
}

/* One that is not in sync can too: a scrub takes from it what no in-sync replica can read (V20), or finds that it is needed when it returns. A
 * user may give an offline one up. */
static bool may_supply_blocks(const struct replicated *v, const struct mirror_copy_status *c)
{
	if (!c || c->role == VIEW_MEMBER)
		return c != nullptr;
	return c->session == MIRROR_OPEN
		       ? !c->is_empty
		       : !v->engine->verify->is_requested && facts_pool(&v->node->meta->facts, &c->pool_id);
}

static bool has_surplus(const struct fact_volume *f, const struct mirror_status *s)
{
	bool has = f->placed_count > f->wish.replicas;
	for (uint32_t i = 0; i < s->copy_count; i++)
		has |= !fact_is_placed(f, &s->copies[i].pool_id);
	return has && f->wish.replicas;
}

/* A scrub whose volume is unavailable leaves its turn to another. */
static void turn_hold(const struct replicated *v, bool holds)
{
	assert(*v->engine->verify->node_scrubs >= v->engine->verify->has_turn);
	*v->engine->verify->node_scrubs += (uint32_t)holds - (uint32_t)v->engine->verify->has_turn;
	v->engine->verify->has_turn = holds;
}

void verify_end(const struct replicated *v)
{
	struct mirror_scrub_status scrub;
	if (v->engine->verify->state == VERIFY_SCRUBBING) {
		mirror_scrub_status(v->mirror, &scrub);
		if (scrub.is_running && scrub.run_number == v->engine->verify->run_number)
			mirror_scrub_stop(v->mirror);
	}
	turn_hold(v, false);
	*v->engine->verify = (struct verify){.node_scrubs = v->engine->verify->node_scrubs};
}

void verify_by_rebuild(const struct replicated *v, const struct uuid *pool_id)
{
	const struct fact_volume *f = facts_volume(&v->node->meta->facts, &v->id);
	if (!f || !uuid_is_nil(&f->origin_layer_id) || v->engine->verify->is_requested)
		return;
	verify_end(v);
	*v->engine->verify = (struct verify){.node_scrubs = v->engine->verify->node_scrubs,
					     .state = VERIFY_REBUILT,
					     .began_ns = rt_now_exact_ns(v->node->options.rt),
					     .running_ns = rt_now_ns(v->node->options.rt),
					     .pool_ids = {*pool_id},
					     .pool_count = 1};
}

bool verify_scrub_covers(const struct mirror_scrub_status *scrub, const struct uuid *pool_id,
			 uint32_t members)
{
	uint64_t listed_bytes = 0;
	for (const struct mirror_finding *f = scrub->findings; f < scrub->findings + scrub->finding_count;
	     f++) {
		if (f->is_lost || (f->is_repaired && (f->is_rewritten || uuid_is_nil(&f->layer_id))))
			continue;
		listed_bytes += f->len_bytes;
		for (uint32_t i = 0; !finding_is_tie(f, members) && i < f->pool_count; i++)
			if (uuid_equal(&f->pool_ids[i], pool_id))
				return false;
	}
	return scrub->repaired_bytes + scrub->lost_bytes + listed_bytes >= scrub->differed_bytes;
}

static void scrub_follow(const struct replicated *v, const struct mirror_status *s)
{
	struct verify *y = v->engine->verify;
	struct mirror_scrub_status scrub;
	uint32_t members = 0;
	mirror_scrub_status(v->mirror, &scrub);
	const bool is_ours = scrub.run_number == y->run_number;
	turn_hold(v, is_ours && scrub.is_running && !s->waits);
	if (is_ours && scrub.is_running) {
		y->running_ns = rt_now_ns(v->node->options.rt);
		return;
	}
	if (!is_ours || scrub.runs_done == y->runs_before) { /* somebody stopped it */
		y->state = VERIFY_QUEUED;
		return;
	}
	for (uint32_t i = 0; i < s->copy_count; i++)
		members += s->copies[i].role == VIEW_MEMBER;
	y->state = VERIFY_SCRUBBED;
	y->ended_ns = rt_now_ns(v->node->options.rt);
	y->pool_count = 0;
	for (uint32_t i = 0; i < s->copy_count; i++)
		if (verify_scrub_covers(&scrub, &s->copies[i].pool_id, members))
			y->pool_ids[y->pool_count++] = s->copies[i].pool_id;
}

void verify_review(const struct replicated *v, const struct fact_volume *f, const struct mirror_status *s)
{
	struct verify *y = v->engine->verify;
	if (y->state == VERIFY_SCRUBBING)
		scrub_follow(v, s);
	const uint64_t now_ns = rt_now_ns(v->node->options.rt);
	if (y->state == VERIFY_REBUILT && !y->ended_ns) {
		const struct mirror_copy_status *built = replica_status_in(s, &y->pool_ids[0]);
		if (!built || built->role == VIEW_MEMBER) {
			y->ended_ns = now_ns;
		} else if (y->read_bytes != built->filled_bytes + built->compared_bytes) {
			y->read_bytes = built->filled_bytes + built->compared_bytes;
			y->running_ns = now_ns;
		}
	}
	const struct mirror_copy_status *leaving = replica_status_in(s, &y->leaving_id);
	bool is_old = y->ended_ns && now_ns >= y->ended_ns + KEPT_NS;
	/* A rebuild that met lost blocks has left marks, which only a scrub replaces. */
	is_old |= y->state == VERIFY_REBUILT && mirror_lost_blocks(v->mirror) == LOST_BLOCKS_FOUND;
	/* Only a request that still waits starts its scrub again. */
	bool is_wanted = y->is_requested ? may_supply_blocks(v, leaving) && y->state != VERIFY_QUEUED
					 : has_surplus(f, s);
	if (y->state != VERIFY_NONE && (is_old || !is_wanted)) {
		struct mirror_scrub_status scrub;
		mirror_scrub_status(v->mirror, &scrub);
		const bool has_left_differences =
			y->state == VERIFY_SCRUBBED && !is_wanted && !scrub.is_running &&
			scrub.differed_bytes > scrub.repaired_bytes + scrub.lost_bytes;
		verify_end(v);
		if (has_left_differences) /* they may have gone with the replica, and only a scrub clears them */
			mirror_scrub_start(v->mirror, 0);
	} else if (!may_supply_blocks(v, leaving)) {
		y->leaving_id = (struct uuid){0};
	}
}

static void scrub_begin(const struct replicated *v)
{
	struct verify *y = v->engine->verify;
	struct mirror_scrub_status scrub;
	y->state = VERIFY_QUEUED;
	y->ended_ns = 0;
	/* Without the metastore no replica can be removed, and the result would expire. */
	if (!y->is_requested &&
	    (*v->engine->verify->node_scrubs >= SCRUBS_MAX || !node_meta_is_usable(v->node)))
		return;
	RT_CLAIM(v->rt); /* a short scrub could end before its start is noted */
	mirror_scrub_status(v->mirror, &scrub);
	if (scrub.is_running) { /* it began too early to count. control/scrub resumes it */
		mirror_scrub_stop(v->mirror);
		return;
	}
	mirror_scrub_start(v->mirror, 0);
	mirror_scrub_status(v->mirror, &scrub);
	y->state = VERIFY_SCRUBBING;
	y->run_number = scrub.run_number;
	y->runs_before = scrub.runs_done;
	y->began_ns = rt_now_exact_ns(v->node->options.rt);
	y->running_ns = rt_now_ns(v->node->options.rt);
	turn_hold(v, true);
	LOG_INFO("volume.scrub", "scrub started, to verify the replicas that stay before one is removed",
		 F_UUID("volume", &v->id), F_STR("volume_name", v->name), F_UUID("pool", &y->leaving_id));
}

/* For a result that lets the replica go, unless it is too old. */
static int result_use(const struct replicated *v)
{
	struct verify *y = v->engine->verify;
	const uint64_t age_ns = rt_now_ns(v->node->options.rt) - y->running_ns;
	if (age_ns < u64_or(y->valid_ns, VALID_NS))
		return 0;
	if (y->state == VERIFY_SCRUBBED)
		y->valid_ns = 2 * age_ns;
	scrub_begin(v);
	return OXE_NOTREADY;
}

int verify_removal(const struct replicated *v, const struct mirror_status *s, const struct uuid *pool_id)
{
	struct verify *y = v->engine->verify;
	const struct mirror_copy_status *leaving = replica_status_in(s, pool_id);
	const uint64_t leaving_ns = in_sync_ns(v, s, pool_id);
	uint32_t members = 0;
	bool has_changed = leaving_ns > y->began_ns;
	for (uint32_t i = 0; i < s->copy_count; i++)
		members += s->copies[i].role == VIEW_MEMBER;
	if (!may_supply_blocks(v, leaving) ||
	    (leaving->role == VIEW_MEMBER && members == 1)) /* the engine keeps the last one */
		return 0;
	y->leaving_id = *pool_id;
	if (s->is_dormant)
		mirror_wake(v->mirror);
	if (leaving->role != VIEW_MEMBER) {
		if (y->state == VERIFY_SCRUBBED ||
		    (y->state == VERIFY_REBUILT && in_sync_ns(v, s, &y->pool_ids[0]) != UINT64_MAX))
			return result_use(v);
		const struct mirror_copy_status *built =
			y->state == VERIFY_REBUILT ? replica_status_in(s, &y->pool_ids[0]) : nullptr;
		if (y->state != VERIFY_SCRUBBING &&
		    !(built && built->role == VIEW_MEMBER)) /* else the table is about to hear of it */
			scrub_begin(v);
		return OXE_NOTREADY;
	}
	if (leaving_ns == UINT64_MAX || y->state == VERIFY_SCRUBBING)
		return OXE_NOTREADY;

	for (const struct mirror_copy_status *c = s->copies; c < s->copies + s->copy_count; c++) {
		if (c == leaving || c->role != VIEW_MEMBER)
			continue;
		const uint64_t since_ns = in_sync_ns(v, s, &c->pool_id);
		bool is_verified = false;
		for (uint32_t i = 0; i < y->pool_count; i++)
			is_verified |= uuid_equal(&y->pool_ids[i], &c->pool_id);
		if (y->state == VERIFY_REBUILT)
			is_verified &= since_ns != UINT64_MAX;
		else
			is_verified &= y->state == VERIFY_SCRUBBED && since_ns <= y->began_ns;
		if (is_verified && leaving_ns <= y->began_ns)
			return c->session == MIRROR_OPEN ? result_use(v) : OXE_NOTREADY;
		has_changed |= since_ns > y->began_ns;
	}
	if (y->state == VERIFY_SCRUBBED && !has_changed)
		return OXE_BUSY;
	scrub_begin(v);
	return OXE_NOTREADY;
}

int verify_request(const struct replicated *v, const struct mirror_status *s, const struct uuid *pool_id)
{
	const bool was_requested = v->engine->verify->is_requested;
	v->engine->verify->is_requested = true;
	const int err = verify_removal(v, s, pool_id);
	v->engine->verify->is_requested = was_requested || (err && v->engine->verify->state != VERIFY_NONE);
	return err;
}

uint64_t verify_next_ns(const struct replicated *v, uint64_t now_ns)
{
	const struct verify *y = v->engine->verify;
	if (y->state == VERIFY_SCRUBBING)
		return now_ns + POLL_NS;
	const bool is_rebuilding = y->state == VERIFY_REBUILT && !y->ended_ns;
	return y->state == VERIFY_QUEUED || is_rebuilding ? now_ns + QUEUED_NS : UINT64_MAX;
}

enum verify_state verify_state(const struct replicated *v)
{
	return v->engine ? v->engine->verify->state : VERIFY_NONE;
}

bool verify_is_requested(const struct replicated *v)
{
	return v->engine->verify->is_requested;
}

bool verify_describe(const struct replicated *v, struct node_condition *out)
{
	const struct verify *y = v->mirror ? v->engine->verify : nullptr;
	char pool[POOL_REF_SIZE];
	struct mirror_scrub_status scrub;
	if (!y || uuid_is_nil(&y->leaving_id) || y->state == VERIFY_NONE || y->state == VERIFY_REBUILT)
		return false;
	mirror_scrub_status(v->mirror, &scrub);
	facts_pool_ref(&v->node->meta->facts, &y->leaving_id, pool);
	*out = (struct node_condition){.reason = y->state == VERIFY_SCRUBBED ? "ReplicaNeeded"
									     : "VerifyingReplicas"};
	if (y->state == VERIFY_SCRUBBED)
		snprintf(out->message, sizeof(out->message),
			 "the replica in %s is kept, because it may have blocks that could not be repaired "
			 "on the others",
			 pool);
	else if (y->state == VERIFY_QUEUED)
		snprintf(out->message, sizeof(out->message),
			 "the replica in %s stays until a scrub has verified the others; that scrub waits "
			 "for its turn",
			 pool);
	else
		snprintf(out->message, sizeof(out->message),
			 "the replica in %s stays until a scrub has verified the others (%llu%% done)", pool,
			 (unsigned long long)(scrub.done_bytes /
					      u64_div_up(u64_or(scrub.todo_bytes, 1), 100)));
	condition_advise(out,
			 y->state == VERIFY_SCRUBBED
				 ? "check the other pools, or add a replica. To lose those blocks"
				 : "to remove it now, and risk its blocks",
			 "oxbow replica remove %s %s --force", v->name, pool);
	return true;
}
