/*
 * mirrored_verify.c: an in-sync replica leaves only once another is known to read every block that it can, snapshots included.
 *
 *     a replica is verified by                                      unless
 *     a whole scrub, which repairs it from the one that leaves      the scrub left a block wrong on it that another replica has right
 *     its own rebuild, as the replacement for another               the volume is a clone: what it shares with its origin was not read
 *
 * Either counts only if the replica that leaves was in sync all the while, and only for the removal that was wanted when it began: older results say
 * nothing of damage since. Nothing is stored. The wait follows from the volume's record, so the next engine takes it up, and scrubs from the start.
 *
 * Damage may follow any verification, so a result is used within seconds or not at all. If one is needed later, as by a program that repeats its request
 * every minute, the next is valid for twice that delay, so that scrubs do not follow each other for ever.
 *
 * A replica that is not in sync waits for a scrub or a rebuild too, whatever its result; an offline one only if the manager removes it.
 *
 * While blocks are lost, a replica that is not in sync may have them, and a damaged one has the checksums that prove it. So the manager then removes
 * none until all are in sync. That blocks are lost is stored, in the volume's scrub record.
 *
 * While replicas differ, any of them may be the only right one. So an in-sync one then leaves only if a user has named it.
 */
#include "control/volume/mirrored/mirrored.h"

#include "base/log.h"
#include "control/context/node_impl.h"
#include "control/record/document.h"
#include "control/record/pool_ref.h"
#include "control/record/volume_document.h"
#include "data/replication/mirror_lost.h"

#include <stdio.h>

#define SCRUBS_MAX 4u		    /* of this kind that a node runs at once for the manager */
#define VALID_NS   (5 * NS_PER_S)   /* of a result, at first */
#define KEPT_NS	   (600 * NS_PER_S) /* at most, and so the pause after a scrub that verified no replica */
#define POLL_NS	   (100 * NS_PER_MS)
#define QUEUED_NS  (500 * NS_PER_MS)

/* Since when it has been in sync without a break; UINT64_MAX: it is not, or the table has yet to hear of that. */
static uint64_t in_sync_ns(const struct mirrored *v, const struct mirror_status *s,
			   const struct uuid *pool_id)
{
	const struct fact_view *view = facts_view(&v->node->meta->facts, &v->id);
	const struct mirror_copy_status *c = mirrored_copy_in(s, pool_id);
	for (uint32_t i = 0;
	     c && c->role == VIEW_MEMBER && view && view->epoch == s->epoch && i < view->count; i++)
		if (uuid_equal(&view->pools[i], pool_id) && view->roles[i] == VIEW_MEMBER)
			return view->since_ns[i];
	return UINT64_MAX;
}

/* One that is not in sync can too: a scrub takes from it what no in-sync replica can read (V20), or finds that it is needed when it returns. A
 * user may give an offline one up. */
static bool may_supply_blocks(const struct mirrored *v, const struct mirror_copy_status *c)
{
	if (!c || c->role == VIEW_MEMBER)
		return c != NULL;
	return c->session == MIRROR_OPEN
		       ? !c->is_empty
		       : !v->verify.is_requested && facts_pool(&v->node->meta->facts, &c->pool_id);
}

static bool has_surplus(const struct fact_volume *f, const struct mirror_status *s)
{
	bool has = f->placed_count > f->wish.replicas;
	for (uint32_t i = 0; i < s->copy_count; i++)
		has |= !fact_is_placed(f, &s->copies[i].pool_id);
	return has && f->wish.replicas;
}

/* ---- lost blocks ---- */

bool mirrored_loss_record(struct mirrored *v)
{
	char name[UUID_TEXT_LEN + 1];
	struct node_why why;
	const struct document *d = document_find_id(&v->node->meta->facts, DOCUMENT_SCRUB, &v->id);
	const struct fact_volume *f = facts_volume(&v->node->meta->facts, &v->id);
	const struct incarnation volume = incarnation_of(v->id, f ? f->created_wall_ns : 0);
	const struct js *record = volume_document_value(d, volume);
	const bool is_stored = js_true(js_get(record, "has_lost_blocks"));
	if (is_stored || document_u64(record, "unreadable_bytes")) {
		RT_CLAIM(v->rt); /* a scrub may end in between */
		if (mirror_lost_blocks(v->mirror) == LOST_BLOCKS_UNKNOWN)
			mirror_lost_blocks_note(v->mirror);
	}
	if (is_stored == (mirror_lost_blocks(v->mirror) == LOST_BLOCKS_FOUND) ||
	    !node_meta_is_usable(v->node))
		return false;
	/* Only a scrub lists the ranges, and takes back a loss that was a passing error. control/scrub decides when. */
	struct mirror_scrub_status scrub;
	mirror_scrub_status(v->mirror, &scrub);
	const bool wants_scrub =
		is_stored ? document_u64(record, "unreadable_bytes") != 0 /* that result is out of date */
			  : !scrub.is_running && !scrub.lost_bytes;
	struct js *value = volume_document_stamp(record ? js_copy(record) : js_object(), volume);
	js_set_bool(value, "has_lost_blocks", !is_stored);
	if (wants_scrub) /* only a scrub takes a request back */
		js_set_bool(value, "wants_scrub", true);
	if (document_put(v->node, DOCUMENT_SCRUB, uuid_format(&v->id, name), value, d ? d->revision : 0,
			 &why))
		mirrored_errand_put_off(v, QUEUED_NS);
	else
		mirrored_poke(v);
	return true;
}

const struct mirror_copy_status *mirrored_loss_awaits(const struct mirrored *v, const struct mirror_status *s)
{
	/* A full set has no place for a replacement until one leaves. */
	if (mirror_lost_blocks(v->mirror) != LOST_BLOCKS_FOUND || s->copy_count == VIEW_REPLICAS_MAX)
		return NULL;
	for (const struct mirror_copy_status *c = s->copies; c < s->copies + s->copy_count; c++)
		if (c->role != VIEW_MEMBER && !c->is_empty && facts_pool(&v->node->meta->facts, &c->pool_id))
			return c;
	return NULL;
}

bool mirrored_loss_describe(const struct mirrored *v, struct node_condition *out)
{
	char pool[POOL_REF_SIZE];
	struct mirror_status s;
	struct mirrored_errand errand;
	const struct fact_volume *f = facts_volume(&v->node->meta->facts, &v->id);
	mirror_status(v->mirror, &s);
	const struct mirror_copy_status *c = mirrored_loss_awaits(v, &s);
	if (!c || !f || !f->wish.replicas || !mirrored_errand_find(f, &s, &errand) || errand.is_add)
		return false;
	facts_pool_ref(&v->node->meta->facts, &c->pool_id, pool);
	*out = (struct node_condition){.reason = "ReplicaNeeded"};
	snprintf(out->message, sizeof(out->message),
		 "no replica is removed until the one in %s is back in sync, because it may have blocks "
		 "that the others cannot read",
		 pool);
	condition_advise(out, "bring it back, or overwrite those blocks and scrub. To lose them",
			 "oxbow replica remove %s %s --force", v->name, pool);
	return true;
}

/* ---- replicas that differ ---- */

/* They hold several versions, and none is known to be better. One that was rebuilt meanwhile cannot read the blocks. */
static bool is_tie(const struct mirror_finding *f, uint32_t members)
{
	return !f->is_lost && !f->is_repaired && f->pool_count == members;
}

/* The result of a scrub that verifies replicas is not stored, so the engine is asked too. */
static bool replicas_differ(const struct mirrored *v, const struct mirror_status *s)
{
	struct mirror_scrub_status scrub;
	uint32_t members = 0;
	mirror_scrub_status(v->mirror, &scrub);
	for (uint32_t i = 0; i < s->copy_count; i++)
		members += s->copies[i].role == VIEW_MEMBER;
	for (uint32_t i = 0; !scrub.is_running && i < scrub.finding_count; i++)
		if (is_tie(&scrub.findings[i], members))
			return true;
	return document_scrub_differs(&v->node->meta->facts, &v->id);
}

static bool is_replaced_on_request(const struct fact_volume *f, const struct uuid *pool_id)
{
	for (uint32_t i = f->deed_count; i-- > 0 && !uuid_equal(&f->deeds[i].id, pool_id);)
		if (uuid_equal(&f->deeds[i].from_id, pool_id))
			return f->deeds[i].kind == DEED_COPY_ASKED;
	return false;
}

const struct mirror_copy_status *mirrored_differing_keep(const struct mirrored *v,
							 const struct fact_volume *f, struct mirror_status *s)
{
	const struct mirror_copy_status *kept = NULL;
	for (struct mirror_copy_status *c = s->copies; f->wish.replicas && c < s->copies + s->copy_count;
	     c++) {
		if (c->role == VIEW_MEMBER && !fact_is_placed(f, &c->pool_id) &&
		    !is_replaced_on_request(f, &c->pool_id) && replicas_differ(v, s)) {
			c->is_needed = true;
			kept = c;
		}
	}
	return kept;
}

void mirrored_differing_record(struct mirrored *v, const struct fact_volume *f,
			       const struct mirror_status *engine)
{
	char name[UUID_TEXT_LEN + 1];
	struct node_why why;
	struct mirror_status s = *engine;
	const struct facts *facts = &v->node->meta->facts;
	const struct document *d = document_find_id(facts, DOCUMENT_SCRUB, &v->id);
	const struct js *record = volume_document_value(d, INCARNATION_OF(f));
	const bool holds = mirrored_differing_keep(v, f, &s) && !document_scrub_differs(facts, &v->id);
	if (holds == js_true(js_get(record, "holds_removal")) || !node_meta_is_usable(v->node))
		return;
	struct js *value = volume_document_stamp(record ? js_copy(record) : js_object(), INCARNATION_OF(f));
	js_set_bool(value, "holds_removal", holds);
	if (document_put(v->node, DOCUMENT_SCRUB, uuid_format(&v->id, name), value, d ? d->revision : 0,
			 &why))
		mirrored_errand_put_off(v, QUEUED_NS);
	else
		mirrored_poke(v);
}

bool mirrored_differing_describe(const struct mirrored *v, const struct mirror_status *engine,
				 struct node_condition *out)
{
	char pool[POOL_REF_SIZE];
	struct mirror_status s = *engine;
	const struct fact_volume *f = facts_volume(&v->node->meta->facts, &v->id);
	const struct mirror_copy_status *c = f ? mirrored_differing_keep(v, f, &s) : NULL;
	if (!c)
		return false;
	*out = (struct node_condition){.reason = "ReplicaNeeded"};
	snprintf(out->message, sizeof(out->message),
		 "the removal of the replica in %s waits, because the replicas differ and it may be the "
		 "right one",
		 facts_pool_ref(&v->node->meta->facts, &c->pool_id, pool));
	condition_advise(out, "remove the wrong replica or rewrite the blocks, then scrub",
			 "oxbow volume scrub %s", v->name);
	return true;
}

/* ---- verifying ---- */

/* A scrub whose volume is unavailable leaves its turn to another. */
static void turn_hold(struct mirrored *v, bool holds)
{
	assert(v->node->mirrors->verifying >= v->verify.has_turn);
	v->node->mirrors->verifying += (uint32_t)holds - (uint32_t)v->verify.has_turn;
	v->verify.has_turn = holds;
}

void mirrored_verify_end(struct mirrored *v)
{
	struct mirror_scrub_status scrub;
	if (v->verify.state == VERIFY_SCRUBBING) {
		mirror_scrub_status(v->mirror, &scrub);
		if (scrub.is_running && scrub.run_number == v->verify.run_number)
			mirror_scrub_stop(v->mirror);
	}
	turn_hold(v, false);
	v->verify = (struct mirrored_verify){0};
}

void mirrored_verify_by_rebuild(struct mirrored *v, const struct uuid *pool_id)
{
	const struct fact_volume *f = facts_volume(&v->node->meta->facts, &v->id);
	if (!f || !uuid_is_nil(&f->origin_layer_id) || v->verify.is_requested)
		return;
	mirrored_verify_end(v);
	v->verify = (struct mirrored_verify){.state = VERIFY_REBUILT,
					     .began_ns = rt_now_exact_ns(v->node->options.rt),
					     .running_ns = rt_now_ns(v->node->options.rt),
					     .pool_ids = {*pool_id},
					     .pool_count = 1};
}

bool mirrored_scrub_verifies(const struct mirror_scrub_status *scrub, const struct uuid *pool_id,
			     uint32_t members)
{
	uint64_t listed_bytes = 0;
	for (const struct mirror_finding *f = scrub->findings; f < scrub->findings + scrub->finding_count;
	     f++) {
		if (f->is_lost || (f->is_repaired && (f->is_rewritten || uuid_is_nil(&f->layer_id))))
			continue;
		listed_bytes += f->len_bytes;
		for (uint32_t i = 0; !is_tie(f, members) && i < f->pool_count; i++)
			if (uuid_equal(&f->pool_ids[i], pool_id))
				return false;
	}
	return scrub->repaired_bytes + scrub->lost_bytes + listed_bytes >= scrub->differed_bytes;
}

static void scrub_follow(struct mirrored *v, const struct mirror_status *s)
{
	struct mirrored_verify *y = &v->verify;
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
		if (mirrored_scrub_verifies(&scrub, &s->copies[i].pool_id, members))
			y->pool_ids[y->pool_count++] = s->copies[i].pool_id;
}

void mirrored_verify_review(struct mirrored *v, const struct fact_volume *f, const struct mirror_status *s)
{
	struct mirrored_verify *y = &v->verify;
	if (y->state == VERIFY_SCRUBBING)
		scrub_follow(v, s);
	const uint64_t now_ns = rt_now_ns(v->node->options.rt);
	if (y->state == VERIFY_REBUILT && !y->ended_ns) {
		const struct mirror_copy_status *built = mirrored_copy_in(s, &y->pool_ids[0]);
		if (!built || built->role == VIEW_MEMBER) {
			y->ended_ns = now_ns;
		} else if (y->read_bytes != built->filled_bytes + built->compared_bytes) {
			y->read_bytes = built->filled_bytes + built->compared_bytes;
			y->running_ns = now_ns;
		}
	}
	const struct mirror_copy_status *leaving = mirrored_copy_in(s, &y->leaving_id);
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
		mirrored_verify_end(v);
		if (has_left_differences) /* they may have gone with the replica, and only a scrub clears them */
			mirror_scrub_start(v->mirror, 0);
	} else if (!may_supply_blocks(v, leaving)) {
		y->leaving_id = (struct uuid){0};
	}
}

static void scrub_begin(struct mirrored *v)
{
	struct mirrored_verify *y = &v->verify;
	struct mirror_scrub_status scrub;
	y->state = VERIFY_QUEUED;
	y->ended_ns = 0;
	/* Without the metastore no replica can be removed, and the result would expire. */
	if (!y->is_requested && (v->node->mirrors->verifying >= SCRUBS_MAX || !node_meta_is_usable(v->node)))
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
static int result_use(struct mirrored *v)
{
	struct mirrored_verify *y = &v->verify;
	const uint64_t age_ns = rt_now_ns(v->node->options.rt) - y->running_ns;
	if (age_ns < u64_or(y->valid_ns, VALID_NS))
		return 0;
	if (y->state == VERIFY_SCRUBBED)
		y->valid_ns = 2 * age_ns;
	scrub_begin(v);
	return OXE_NOTREADY;
}

int mirrored_verify_removal(struct mirrored *v, const struct mirror_status *s, const struct uuid *pool_id)
{
	struct mirrored_verify *y = &v->verify;
	const struct mirror_copy_status *leaving = mirrored_copy_in(s, pool_id);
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
			y->state == VERIFY_REBUILT ? mirrored_copy_in(s, &y->pool_ids[0]) : NULL;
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

int mirrored_verify_request(struct mirrored *v, const struct mirror_status *s, const struct uuid *pool_id)
{
	const bool was_requested = v->verify.is_requested;
	v->verify.is_requested = true;
	const int err = mirrored_verify_removal(v, s, pool_id);
	v->verify.is_requested = was_requested || (err && v->verify.state != VERIFY_NONE);
	return err;
}

uint64_t mirrored_verify_next_ns(const struct mirrored *v, uint64_t now_ns)
{
	const struct mirrored_verify *y = &v->verify;
	if (y->state == VERIFY_SCRUBBING)
		return now_ns + POLL_NS;
	const bool is_rebuilding = y->state == VERIFY_REBUILT && !y->ended_ns;
	return y->state == VERIFY_QUEUED || is_rebuilding ? now_ns + QUEUED_NS : UINT64_MAX;
}

bool mirrored_verify_describe(const struct mirrored *v, struct node_condition *out)
{
	const struct mirrored_verify *y = &v->verify;
	char pool[POOL_REF_SIZE];
	struct mirror_scrub_status scrub;
	if (!v->mirror || uuid_is_nil(&y->leaving_id) || y->state == VERIFY_NONE ||
	    y->state == VERIFY_REBUILT)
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
