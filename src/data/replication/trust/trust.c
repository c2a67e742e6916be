/* trust.c: see trust.h. */
#include "data/replication/trust/trust.h"

#include "data/replication/mirror_lost.h"

#define OWED_EXTENTS_MAX NARROW(65536u, 8u)

struct trust_private {
	struct trust pub;
	uint64_t power_losses;
	bool awaits_machines; /* not all in-sync replicas have answered since the start, or since one lost power */
};

static struct trust_private *own(const struct mirror *m)
{
	return (struct trust_private *)m->trust;
}

static struct replica_trust *trust_of(const struct mirror_replica *r)
{
	return (struct replica_trust *)r->trust;
}

void trust_init(struct mirror *m)
{
	m->trust = part_new(&m->parts, sizeof(struct trust_private));
}

/* ---- questions ---- */

bool replica_may_lack(const struct mirror_replica *r)
{
	return r->session->was_opened && (!r->session->state.exists || !regions_empty(&r->trust->may_lack));
}

/* Machines that lost power together start one after the other. Those that are left out need a rebuild, and
 * cannot help to decide a torn block (V19). */
uint64_t trust_power_wait_until_ns(const struct mirror *m)
{
	const uint32_t in_sync = m->set->in_sync, open = replicas_open(m);
	if (!own(m)->awaits_machines || !(in_sync & ~open))
		return 0;
	return m->sessions->first_answer_ns +
	       (copies_are_majority(open, in_sync) ? m->times.majority_ns : m->times.dormant_ns);
}

bool replica_is_incomplete(const struct mirror_replica *r)
{
	if (!replica_may_lack(r))
		return false;
	const bool awaits_others =
		!r->trust->is_only_doubted && mirror_now_ns(r->m) < trust_power_wait_until_ns(r->m);
	return !r->session->state.exists || r->trust->owed || awaits_others;
}

bool replica_is_owed_block(const struct mirror_replica *r, uint64_t offset_bytes)
{
	const struct extent_list *list = &r->m->trust->owed;
	for (uint32_t i = 0; r->trust->owed == OWED_EXTENTS && i < list->count; i++)
		if (list->extents[i].begin_bytes <= offset_bytes && offset_bytes < list->extents[i].end_bytes)
			return true;
	return r->trust->owed == OWED_UNKNOWN;
}

uint32_t replicas_complete(const struct mirror *m)
{
	uint32_t set = 0;
	for_each_replica (r, m, m->set->in_sync)
		set |= session_is_open(r) && !replica_is_incomplete(r) ? r->bit : 0;
	return set;
}

uint32_t replicas_failed(const struct mirror *m)
{
	uint32_t set = 0;
	for_each_replica (r, m, m->set->all)
		set |= r->trust->failed ? r->bit : 0;
	return set;
}

uint32_t replicas_lacking(const struct mirror *m)
{
	uint32_t set = 0;
	for_each_replica (r, m, m->set->in_sync)
		set |= session_is_open(r) && replica_may_lack(r) ? r->bit : 0;
	return set;
}

/* If none is complete, each is as good as any. The plan judges the same way. */
bool replica_is_the_last(const struct mirror_replica *r)
{
	const uint32_t best = replicas_complete(r->m) ?: r->m->set->in_sync;
	return (best & ~(replicas_failed(r->m) & ~r->bit)) == r->bit;
}

static bool is_better_to_read(const struct mirror_replica *r, const struct mirror_replica *than,
			      bool is_for_client)
{
	const struct session *s = r->session, *other = than->session;
	if (!r->trust->failed != !than->trust->failed)
		return !r->trust->failed;
	if (s->is_local != other->is_local)
		return s->is_local;
	return is_for_client && s->reads < other->reads;
}

struct mirror_replica *replica_to_read(const struct mirror *m, uint32_t except, bool is_for_client)
{
	struct mirror_replica *best = NULL;
	for_each_replica (r, m, m->set->in_sync & ~except)
		if (session_is_open(r) && r->session->state.exists &&
		    (!best || is_better_to_read(r, best, is_for_client)))
			best = r;
	return best;
}

uint32_t majority_unheard(const struct mirror *m)
{
	const uint32_t in_sync = m->set->in_sync;
	/* Neither of two replicas can have been dropped. */
	if (!set_notes_are_needed(m) || !m->set->view.has_majority_rule || copies_size(in_sync) <= 2)
		return 0;
	uint32_t unheard = set_notes_unread(m);
	for_each_replica (r, m,
			  in_sync & ~set_inherited_drops(m)) /* one that went back has forgotten its notes */
		unheard |= r->session->stage == MIRROR_STALE ? r->bit : 0;
	return copies_are_majority(unheard, in_sync) ? unheard : 0;
}

uint32_t majority_voters(const struct mirror *m)
{
	const struct view *view = &m->set->view;
	const bool needs_all =
		m->set->has_reserved || view_is_reverting(view) || view->progress.restored_epoch;
	return view->has_majority_rule && m->gate->has_served && !needs_all
		       ? m->set->in_sync | m->set->dropped_in_sync
		       : 0;
}

bool majority_may_drop(const struct mirror *m, uint32_t leaving)
{
	const uint32_t staying = m->set->in_sync & replicas_open(m) & ~leaving;
	return copies_are_majority(staying, majority_voters(m)) &&
	       copies_size(staying) >= m->set->policy.min_in_sync;
}

/* ---- failures ---- */

bool replica_fail(struct mirror_replica *r, int err, const char *why)
{
	session_error_note(r, err);
	if (replica_is_the_last(r))
		return false;
	if (r->trust->failed)
		return true;
	trust_of(r)->failed = err;
	LOG_WARN("replica.failed", why, F_VOLUME(r->m), F_POOL(r), F_EPOCH(r->m), F_ERR(err));
	mirror_kick(r->m);
	return true;
}

bool replica_require(struct mirror_replica *r, const struct replica_call *call, const char *why)
{
	const int err = session_call(r, call);
	if (err && !call_is_lost(err))
		replica_fail(r, err, why);
	return !err;
}

/* ---- events ---- */

/* V11: the local replica loses its cache too when its disk fails and comes back. If no in-sync replica has kept
 * its own, unflushed writes may be gone while their client lives on, and its next flush has to say so. */
static void cache_loss_note(const struct mirror_replica *r)
{
	struct mirror *m = r->m;
	bool has_local = false;
	for_each_replica (other, m, m->set->in_sync) {
		if (other != r && !other->trust->has_lost_cache)
			return;
		has_local |= other->session->is_local;
	}
	if (!has_local)
		return;
	own(m)->pub.cache_losses++;
	LOG_ERROR("volume.cache_lost",
		  "every replica lost its cache with unflushed writes in it; the next flush will fail",
		  F_VOLUME(m), F_POOL(r));
}

static void owed_note(struct mirror_replica *r, const struct trust_opening *o)
{
	struct trust_private *all = own(r->m);
	struct replica_trust *t = trust_of(r);
	all->awaits_machines = true;
	if (r->m->gate->has_served && !o->has_unflushed)
		return;
	const bool is_listed = r->m->gate->has_served && o->recent &&
			       all->pub.owed.count + o->recent->count <= OWED_EXTENTS_MAX;
	t->owed = is_listed && t->owed != OWED_UNKNOWN ? OWED_EXTENTS : OWED_UNKNOWN;
	if (t->owed == OWED_EXTENTS)
		extent_list_append(&all->pub.owed, o->recent);
}

bool trust_opened(struct mirror_replica *r, const struct trust_opening *o)
{
	struct mirror *m = r->m;
	struct replica_trust *t = trust_of(r);
	const struct replica_state *state = &r->session->state;
	if (o->was_off && !o->is_first && replica_is_in_sync(r) && o->has_unflushed)
		cache_loss_note(r);

	/* A mere reconnect is no news, and does not send the resync back to its start. */
	const bool has_lost_more = !regions_empty(&state->may_lack) && (o->was_off || !t->has_lost_cache);
	const bool is_news = has_lost_more || !m->gate->has_served;
	if (!t->has_lost_cache)
		t->owed = OWED_NOTHING;
	if (is_news && replica_is_in_sync(r))
		owed_note(r, o);
	if (o->was_off)
		t->lost_nth = state->lacks_the_last ? ++own(m)->power_losses : 0;
	t->may_lack = state->may_lack;
	t->has_lost_cache = replica_may_lack(r);
	t->is_only_doubted = false;
	if (!t->has_lost_cache)
		t->doubted = (struct replica_regions){{0}};

	trust_gate_opened(m);
	for_each_replica (other, m, o->without_clients)
		trust_of(other)->owed = OWED_NOTHING;
	return is_news;
}

bool trust_lack_report(struct mirror_replica *r)
{
	struct mirror *m = r->m;
	if (!replica_may_lack(r) || !r->session->state.exists || !replica_is_active(r))
		return false;
	LOG_WARN("replica.may_lack_writes",
		 "a replica's machine was restarted; unflushed writes may be missing there", F_VOLUME(m),
		 F_POOL(r), F_EPOCH(m), F_U64("regions", regions_count(&r->trust->may_lack)));
	trust_comparisons_void(m);
	for_each_replica (other, m, m->set->all) /* a failed one may now be the only one with every write */
		if (replica_is_the_last(other))
			trust_of(other)->failed = 0;
	return true;
}

/* A power cut may take the last floor. A replica that is a mark behind may then be an image from before the last
 * commit, which also lacks that commit's intent. So it is not preferred where only the other has an intent. If
 * it is merely late, they are equal there (V6). */
void trust_doubt_share(struct mirror_replica *r, const struct mirror_replica *other)
{
	struct replica_trust *t = trust_of(r);
	const struct replica_state *state = &r->session->state;
	struct replica_regions doubtful = other->trust->may_lack;
	regions_subtract(&doubtful, &state->intents);
	t->is_only_doubted |= !replica_may_lack(r);
	regions_or(&t->may_lack, &doubtful);
	if (!state->has_list) /* with lists, one that is merely late differs there too */
		regions_or(&t->doubted, &doubtful);
	t->has_lost_cache = replica_may_lack(r);
}

void trust_stale(struct mirror_replica *r)
{
	trust_of(r)->may_lack = r->session->state.may_lack;
}

void trust_restore(struct mirror_replica *r)
{
	struct replica_trust *t = trust_of(r);
	t->may_lack = t->doubted = (struct replica_regions){{0}};
	t->has_lost_cache = false;
}

void trust_role_changed(struct mirror_replica *r, enum view_role role)
{
	if (role == VIEW_ABSENT)
		trust_of(r)->failed = 0;
	if (role == VIEW_JOINING) /* it has a new head */
		trust_restore(r);
}

/* The only in-sync replica keeps serving, and clients see its errors. */
void trust_set_changed(struct mirror *m)
{
	if (at_most_one(m->set->in_sync))
		trust_of(replica_first(m, m->set->in_sync))->failed = 0;
}

void trust_gate_opened(struct mirror *m)
{
	own(m)->awaits_machines &= (m->set->in_sync & ~replicas_open(m)) != 0;
}

void trust_comparisons_void(struct mirror *m)
{
	own(m)->pub.generation++;
}

void trust_owed_paid(struct mirror *m, bool is_durable)
{
	for_each_replica (r, m, m->set->all)
		if (r->trust->owed == OWED_EXTENTS)
			trust_of(r)->owed = is_durable ? OWED_NOTHING : OWED_UNKNOWN;
	free(m->trust->owed.extents);
	own(m)->pub.owed = (struct extent_list){0};
	mirror_kick(m);
}

int trust_flush_result(struct mirror *m, uint64_t losses_told)
{
	if (losses_told >= m->trust->cache_losses)
		return 0;
	own(m)->pub.cache_losses_told = m->trust->cache_losses;
	return OXE_IO;
}

bool mirror_owes_flush_error(const struct mirror *m)
{
	RT_CLAIM(m->rt);
	return m->trust->cache_losses_told < m->trust->cache_losses;
}
