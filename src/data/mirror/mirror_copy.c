/*
 * mirror_copy.c: one copy: opened under the view's epoch, asked now and then, opened anew for ever when it is lost.
 *
 *                open                     a call says it cannot be asked, or a question stays unanswered
 *     NEVER ------------> OPEN ---------------------------------------------------------------------> LOST
 *       ^  cannot be asked  ^                                  open                                     |  cannot be asked
 *       +----+              +---------------------------------------------------------------------------+----+
 *
 * A replica in the view that answers an open with an older state than it had is STALE, not OPEN (mirror_rollback.c). It is opened again like a lost one.
 *
 * Every session has a number: what a call of an earlier one says of the way to the copy is old news.
 */
#include "base/log.h"
#include "data/mirror/mirror_impl.h"

uint32_t mirror_copy_bit(const struct copy *c)
{
	for (uint32_t i = 0; i < c->m->view.replica_count; i++)
		if (c->m->copies[i] == c)
			return 1u << i;
	return 0;
}

struct view_replica *mirror_copy_entry(const struct copy *c)
{
	return view_find(&c->m->view, &c->pool_id);
}

#define IDLE_LEASES 4
#define IDLE_MAX    8  /* times as long, if others are heard there meanwhile, or if it is here */
#define IDLE_SHARE  16 /* copies behind one peer, for each such time over which their turns are spread */

/* The lease is for who reads, and that a copy is silent matters to who writes. While nobody does either, and no copy is being filled, it is only
 * asked now and then whether it is still there: thousands of volumes may lie like that. Of those with a copy behind one peer it is enough that
 * one asks: whoever's turn comes first, and that is not the same moment for all. The more they are the further apart are their turns, for each
 * has to see whether it need ask. The end of a connection is told unasked, and that a pool here is closed. */
static uint64_t ask_idle_at_ns(const struct copy *c, uint64_t since_ns)
{
	const struct mirror *m = c->m;
	const uint64_t *peer_heard_ns = c->calls ? c->calls->real->peer_heard_ns : NULL;
	uint64_t idle_ns = IDLE_LEASES * m->options.lease_ns;
	if (c->replica && c->replica->is_local)
		return since_ns + IDLE_MAX * idle_ns;
	if (!peer_heard_ns || *peer_heard_ns <= since_ns)
		return since_ns + idle_ns;
	uint32_t copies = c->calls->real->peer_copies ? *c->calls->real->peer_copies : 0;
	uint64_t spread_ns = u64_min(1 + copies / IDLE_SHARE, IDLE_MAX - 1) * idle_ns;
	uint64_t turn_ns = uuid_hash(&m->options.volume_id) % spread_ns;
	return u64_min(*peer_heard_ns + idle_ns + turn_ns, since_ns + IDLE_MAX * idle_ns);
}

/* All that are idle wake the process at the same moments, a lease apart. */
static uint64_t ask_at_ns(const struct copy *c, uint64_t since_ns)
{
	const struct mirror *m = c->m;
	uint64_t lease_ns = m->options.lease_ns;
	bool is_whole = mirror_copies_members(m) == (1u << m->view.replica_count) - 1;
	if (!is_whole || mirror_is_used(m))
		return since_ns + lease_ns / 4;
	return u64_div_up(ask_idle_at_ns(c, since_ns), lease_ns) * lease_ns;
}

bool mirror_is_used(const struct mirror *m)
{
	return m->requests > 0 || rt_now_ns(m->rt) - m->called_ns < IDLE_LEASES * m->options.lease_ns;
}

/* ---- what it says -------------------------------------------------------------------------------------------------------- */

void mirror_copy_session_end(struct copy *c, enum mirror_session session)
{
	assert(session == MIRROR_LOST || session == MIRROR_STALE);
	c->session = session;
	c->silent_since_ns = rt_now_ns(c->m->rt);
	if (session == MIRROR_STALE)
		c->was_opened = false; /* V5: the original of a clone has not been fenced */
}

static void copy_lost(struct copy *c, int err)
{
	struct mirror *m = c->m;
	if (c->session != MIRROR_OPEN)
		return;
	mirror_copy_session_end(c, MIRROR_LOST);
	m->sessions_ended++;
	if (!c->lost_ns[0] || c->silent_since_ns - c->lost_ns[0] >= m->times.stall_ns)
		c->lost_since_ns = c->silent_since_ns;
	c->lost_ns[2] = c->lost_ns[1];
	c->lost_ns[1] = c->lost_ns[0];
	c->lost_ns[0] = c->silent_since_ns;
	c->last_err = err;
	if (!m->closing && !mirror_copy_is_announced(c)) /* else it is no surprise */
		LOG_WARN("copy.lost", "replica unreachable", F_UUID("volume", &m->options.volume_id),
			 F_UUID("pool", &c->pool_id), F_U64("epoch", m->view.epoch), F_ERR(err));
	mirror_kick(m);
}

void mirror_copy_open_again(struct copy *c)
{
	mirror_copy_session_end(c, MIRROR_LOST);
	mirror_copy_open_soon(c);
}

void mirror_copy_open_soon(struct copy *c)
{
	c->open_now = true;
	mirror_kick(c->m);
}

static bool way_is_broken(int err)
{
	return err == OXE_INDOUBT || err == OXE_CLOSED || err == OXE_NOTREADY || err == OXE_TIMEOUT ||
	       err == OXE_FAILED || err == OXE_SHUTDOWN;
}

int mirror_copy_judge(struct copy *c, uint64_t session_number, int err)
{
	const bool is_present = session_number == c->session_number;
	if (err == OXE_FENCED && is_present && !c->is_forgotten)
		mirror_fenced(c->m, "a replica");
	if (way_is_broken(err) && is_present)
		copy_lost(c, err);
	if (err == OXE_FENCED || way_is_broken(err))
		return err;
	if (!is_present || c->session != MIRROR_OPEN)
		return OXE_INDOUBT;
	c->has_answered = true;
	return err;
}

bool mirror_copy_answered(struct copy *c, uint64_t session_number, int err)
{
	(void)c;
	(void)session_number;
	return err != OXE_FENCED && !way_is_broken(err);
}

bool mirror_copy_may_lack(const struct copy *c)
{
	return c->was_opened && (!c->state.exists || !regions_empty(&c->state.may_lack));
}

uint32_t mirror_members_with_all(const struct mirror *m)
{
	uint32_t set = mirror_copies_members(m) & mirror_copies_open(m);
	for (uint32_t i = 0; i < m->view.replica_count; i++)
		if (mirror_copy_is_incomplete(m->copies[i]))
			set &= ~(1u << i);
	return set;
}

/* If nobody has everything, each is as good as any (mirror_plan.c). Who has failed will not be left. */
bool mirror_copy_is_the_last(const struct copy *c)
{
	const struct mirror *m = c->m;
	uint32_t with_all = mirror_members_with_all(m), bit = mirror_copy_bit(c);
	uint32_t left = with_all ? with_all : mirror_copies_members(m);
	for (uint32_t i = 0; i < m->view.replica_count; i++)
		if (m->copies[i]->failed && m->copies[i] != c)
			left &= ~(1u << i);
	return left == bit;
}

bool mirror_copy_fail(struct copy *c, int err, const char *why)
{
	c->last_err = err;
	if (mirror_copy_is_the_last(c)) /* what it refuses is for the client to hear */
		return false;
	if (c->failed)
		return true;
	c->failed = err;
	LOG_WARN("copy.failed", why, F_UUID("volume", &c->m->options.volume_id), F_UUID("pool", &c->pool_id),
		 F_U64("epoch", c->m->view.epoch), F_ERR(err));
	mirror_kick(c->m);
	return true;
}

void mirror_copy_error_note(struct copy *c, int err)
{
	c->last_err = err ? err : c->last_err;
}

void mirror_copy_forgive(struct copy *c)
{
	c->failed = 0;
}

void mirror_copy_join_later(struct copy *c, int err)
{
	struct mirror *m = c->m;
	c->joins_failed++;
	c->join_not_before_ns = rt_now_ns(m->rt) + mirror_join_backoff_ns(m, c->joins_failed, err != 0);
	c->is_damaged |= err == OXE_CORRUPT;
	if (err) {
		c->refused_err = err;
		if (!c->refused_since_wall_ns)
			c->refused_since_wall_ns = rt_wall_ns(m->rt);
	} else if (c->refused_err == OXE_NOSPC) {
		/* This attempt got further, so there may be space by now. */
		c->refused_err = 0;
		c->refused_since_wall_ns = 0;
	}
}

static void refusals_forget(struct copy *c)
{
	c->joins_failed = 0;
	c->refused_err = 0;
	c->refused_since_wall_ns = 0;
}

void mirror_copy_left(struct copy *c, bool has_failed_to_join)
{
	if (c->rebuild.rejoins) {
		refusals_forget(c);
		c->failed = 0;
	}
	if (has_failed_to_join || c->failed)
		mirror_copy_join_later(c, c->failed);
	c->ask_now |= c->rebuild.holds_space || c->rebuild.rejoins;
	const uint64_t pause_ns = mirror_stall_left(c);
	if (pause_ns)
		c->join_not_before_ns = u64_max(c->join_not_before_ns, rt_now_ns(c->m->rt) + pause_ns);
	c->failed = 0;
	/* A replica that is gone from its pool is created by an open, and only once it is out of the set. */
	if (c->session == MIRROR_STALE || mirror_copy_is_empty(c))
		mirror_copy_open_again(c);
}

void mirror_copy_admitted(struct copy *c)
{
	memset(c->lost_ns, 0, sizeof(c->lost_ns));
	refusals_forget(c);
	c->is_damaged = c->rebuild.is_new = c->rebuild.is_empty = false;
	mirror_copy_suspect(c, NULL);
	c->m->lba_bytes = c->state.lba_bytes;
}

void mirror_copy_lacks_nothing(struct copy *c)
{
	c->state.may_lack = c->doubted = (struct replica_regions){{0}};
	c->lost_cache = false;
}

void mirror_copy_join_set(struct copy *c, bool is_joining, const struct uuid *join_id)
{
	c->state.is_joining = is_joining;
	if (join_id)
		c->state.join_id = *join_id;
}

void mirror_copy_doubts_set(struct copy *c, bool has_doubts)
{
	c->state.has_doubts = has_doubts;
}

void mirror_copy_state_keep(struct copy *c, const struct replica_state *state)
{
	c->state = *state;
}

void mirror_copy_suspect(struct copy *c, const struct uuid *layer_id)
{
	c->suspect_id = layer_id ? *layer_id : (struct uuid){0};
}

void mirror_copy_fill_began(struct copy *c)
{
	c->rebuild.is_empty = false;
}

/* ---- opening ------------------------------------------------------------------------------------------------------------ */

/* The view that is known here may be past: the copy given up by a swap in doubt, or by a newer engine, and removed since. Nobody would remove it again. */
static bool is_still_wanted(const struct copy *c)
{
	const struct mirror_options *o = &c->m->options;
	bool yes;
	int err = view_store_has_copy(o->views, &o->volume_id, &c->pool_id, &yes);
	return !err && yes;
}

static int volume_create_there(struct copy *c)
{
	struct mirror *m = c->m;
	struct volume_spec spec = {
		.id = m->options.volume_id, .size_bytes = m->size_bytes, .lba_bytes = m->lba_bytes};
	if (m->size_bytes == 0)
		return OXE_NOTREADY; /* no copy has said yet how large it is */
	uuid_format(&spec.id, spec.name);
	bool may_share = !c->is_damaged; /* what was may be what it shared */
	if (may_share && !uuid_is_nil(&m->options.origin_layer_id)) {
		int err = replica_run(c->replica, call_clone(&spec, &m->options.origin_layer_id));
		c->rebuild.is_new = !err;
		c->rebuild.is_empty = false;
		if (!err || way_is_broken(err) || err == OXE_FENCED)
			return err;
	}
	int err = replica_run(c->replica, call_create(&spec)); /* and all of it is filled */
	c->rebuild.is_new = c->rebuild.is_empty = !err;
	return err;
}

/* An absent copy may not be there at all yet; one in the view that is not there has lost everything. */
static int copy_find_or_make(struct copy *c, struct replica_state *state)
{
	struct mirror *m = c->m;
	uint64_t epoch = m->view.epoch;
	int err = replica_run(c->replica, call_open(epoch, &m->options.engine_id, state));
	if (err || c->is_forgotten || state->exists || view_role_is_in(mirror_copy_entry(c)->role))
		return err;
	/* V22, V23: no empty replica is made where the store of views names one that is in sync. */
	if (mirror_copy_entry(c)->is_reserved || (m->majority.dropped & mirror_copy_bit(c)))
		return OXE_NOENT;
	err = is_still_wanted(c) ? volume_create_there(c) : OXE_NOTREADY;
	c->is_damaged &= err != 0;
	/* An earlier open of this engine may have arrived late, and ended the session. The next open tells that from a newer engine. */
	if (err == OXE_FENCED)
		return OXE_CLOSED;
	return err ? err : replica_run(c->replica, call_open(epoch, &m->options.engine_id, state));
}

/* V3: its machine was off, and another member has what it may lack. One that failed and is the only such now is needed again. */
static void look_for_lacks(struct copy *c)
{
	struct mirror *m = c->m;
	if (!mirror_copy_may_lack(c) || !c->state.exists || !view_role_is_in(mirror_copy_entry(c)->role))
		return;
	LOG_WARN("copy.may_lack", "a replica's machine was restarted; unflushed writes may be missing there",
		 F_UUID("volume", &m->options.volume_id), F_UUID("pool", &c->pool_id),
		 F_U64("epoch", m->view.epoch), F_U64("regions", regions_count(&c->state.may_lack)));
	mirror_comparisons_void(m);
	mirror_resync_restart(m);
	mirror_progress_changed(
		m); /* V11: the others are flushed, and say that they had everything after this one */
	mirror_settle_lacking(m, c);
	for (uint32_t i = 0; i < m->view.replica_count; i++)
		if (mirror_copy_is_the_last(m->copies[i]))
			m->copies[i]->failed = 0;
}

/* V14: a power cut may take the last floor. A member that is a mark behind another may then be an image from before the last commit, which also lacks
 * that commit's intent. So it is not preferred where only the other has an intent. If it is merely late, they are equal there (V6). */
static void lacks_share(struct mirror *m)
{
	const uint32_t set = mirror_copies_members(m) & mirror_copies_open(m);
	for (uint32_t i = 0; !m->has_served && i < m->view.replica_count; i++) {
		struct copy *c = m->copies[i];
		for (uint32_t k = 0; (set >> i & 1) && k < m->view.replica_count; k++) {
			const struct copy *other = m->copies[k];
			if (!(set >> k & 1) || !c->mark_is_known || !other->mark_is_known ||
			    c->whole_mark >= other->whole_mark ||
			    c->state.size_bytes != other->state.size_bytes)
				continue;
			struct replica_regions doubtful = other->state.may_lack;
			regions_subtract(&doubtful, &c->state.intents);
			c->only_shares_doubt |= !mirror_copy_may_lack(c) && !c->state.was_off;
			regions_or(&c->state.may_lack, &doubtful);
			if (!c->state.can_list) /* with lists, one that is merely late differs there too */
				regions_or(&c->doubted, &doubtful);
			c->lost_cache = mirror_copy_may_lack(c);
		}
	}
}

/* V11: this member has lost its cache. The local one can, too, when its disk fails and comes back. If no member is left that has not, unflushed writes may
 * be gone while their client lives on, and its next flush has to say so. */
static void cache_loss_note(struct copy *c)
{
	struct mirror *m = c->m;
	bool has_local = false;
	for (uint32_t i = 0; i < m->view.replica_count; i++) {
		const struct copy *other = m->copies[i];
		if (m->view.replicas[i].role != VIEW_MEMBER)
			continue;
		if (other != c && !other->lost_cache)
			return;
		has_local |= other->replica && other->replica->is_local;
	}
	if (!has_local || m->cached_writes_flushed == m->cached_writes)
		return;
	m->cache_losses++;
	LOG_ERROR("volume.cache_lost",
		  "every replica lost its cache with unflushed writes in it; the next flush will fail",
		  F_UUID("volume", &m->options.volume_id), F_UUID("pool", &c->pool_id));
}

/* It grew, and the answer was lost. The others in the view grow as well before anybody is served. */
static void size_follow(struct mirror *m, uint64_t size_bytes)
{
	bool is_first = m->size_bytes == 0;
	if (size_bytes <= m->size_bytes)
		return;
	bool regions_differ = replica_region_shift(size_bytes) != replica_region_shift(m->size_bytes);
	mirror_size_set(m, size_bytes);
	mirror_agreement_end(m);
	if (!is_first && regions_differ)
		mirror_intents_regions_anew(m);
	for (uint32_t i = 0; i < m->view.replica_count; i++)
		if (view_role_is_in(m->view.replicas[i].role))
			mirror_settle_lacking(m, m->copies[i]);
}

/* Of all members; or of the remote ones, after so long that this node's own network may have been down. The others then get their grace anew. */
static bool is_first_to_return(const struct copy *c)
{
	const struct mirror *m = c->m;
	const uint32_t open = mirror_copies_members(m) & mirror_copies_open(m);
	bool is_late = !c->replica->is_local && rt_now_ns(m->rt) >= c->silent_since_ns + m->times.grace_ns;
	for (uint32_t i = 0; i < m->view.replica_count; i++)
		if ((open >> i & 1) && !(is_late && m->copies[i]->replica->is_local))
			return false;
	return true;
}

static void copy_opened(struct copy *c, const struct replica_state *state)
{
	struct mirror *m = c->m;
	bool was_off = !c->was_opened || !uuid_equal(&c->state.boot_id, &state->boot_id);
	if (was_off && c->was_opened && mirror_copy_entry(c)->role == VIEW_MEMBER)
		cache_loss_note(c);
	mirror_lease_hear(c, state);
	c->state = *state;
	mirror_bookmark_load(c);
	const bool has_lost_more = !regions_empty(&state->may_lack) && (was_off || !c->lost_cache);
	mirror_owed_opened(c);
	if ((has_lost_more || !m->has_served) && mirror_copy_entry(c)->role == VIEW_MEMBER)
		mirror_owed_note(c);
	if (was_off)
		c->lost_nth = state->lacks_the_last ? ++m->losses : 0;
	c->was_opened = true;
	c->only_shares_doubt = false;
	if (!mirror_copy_may_lack(c))
		c->doubted = (struct replica_regions){{0}};
	c->lost_cache = mirror_copy_may_lack(c);
	mirror_tell_opened(c);
	if (m->has_served && view_role_is_in(mirror_copy_entry(c)->role))
		mirror_progress_changed(m);
	if (mirror_copy_entry(c)->role == VIEW_MEMBER && is_first_to_return(c))
		m->answered_since_ns = rt_now_ns(m->rt);
	c->session = MIRROR_OPEN;
	c->last_err = 0;
	mirror_owed_review(m);
	if (!state->exists) {
		mirror_copy_fail(c, OXE_NOENT, "the volume is no longer in that pool");
		/* V9: requests wait until it has left the view, or, if it is the last, until its disk is back. */
		if (mirror_copy_entry(c)->role == VIEW_MEMBER)
			mirror_gate_close(m);
	} else if (mirror_copy_entry(c)->role == VIEW_MEMBER) {
		size_follow(m, state->size_bytes);
		m->lba_bytes = state->lba_bytes;
		mirror_lease_member_opened(m);
	}
	if (has_lost_more || !m->has_served) /* a mere reconnect does not send the resync back to its start */
		look_for_lacks(c);
	lacks_share(m);
	mirror_lists_hear(c, has_lost_more || !m->has_served);
	mirror_doubts_note(c);
	LOG_INFO("copy.open", "replica connected", F_UUID("volume", &m->options.volume_id),
		 F_UUID("pool", &c->pool_id), F_U64("epoch", m->view.epoch),
		 F_U64("epoch_before", state->epoch_before));
	mirror_kick(m);
}

static void ask_at_once(void *ctx)
{
	struct copy *c = ctx;
	c->ask_now = true;
	mirror_kick(c->m);
}

static bool call_begins(void *ctx)
{
	struct mirror *m = ctx;
	mirror_stall_watch(m);
	return m->view.replica_count > 1;
}

static int copy_reach(struct copy *c)
{
	struct mirror *m = c->m;
	if (c->replica)
		return 0;
	struct replica *real = m->options.replica_new(m->options.ctx, &c->pool_id, &m->options.volume_id);
	if (!real)
		return OXE_NOTREADY;
	c->calls = mirror_calls_new(m->rt, real, m->options.windows, call_begins, m);
	c->calls->copy = c;
	c->replica = &c->calls->base;
	c->replica->on_lost = ask_at_once;
	c->replica->on_lost_ctx = c;
	return 0;
}

/* Who says no says it at once; what took longer may have been on its way. */
static void copy_refused(struct copy *c, uint64_t asked_ns)
{
	c->is_awaited = rt_now_ns(c->m->rt) - asked_ns >= REPLICA_REFUSAL_NS;
	if (!c->is_awaited && !c->is_forgotten && view_role_is_in(mirror_copy_entry(c)->role))
		mirror_kick(c->m);
}

static void copy_open(struct copy *c)
{
	struct replica_state *state = mem_zalloc(sizeof(*state));
	c->session_number++;
	c->has_answered = false;
	c->is_awaited = true;
	uint64_t asked_ns = rt_now_ns(c->m->rt), epoch = c->m->view.epoch;
	int err = copy_reach(c);
	if (!err)
		err = copy_find_or_make(c, state);
	/* A removed replica's open can be overtaken by this engine's own, if its pool was added again. */
	if (err == OXE_FENCED && !c->is_forgotten) {
		mirror_fenced(c->m, "a replica");
		mirror_rollback_fenced(c);
	}
	if (!err && !c->is_forgotten && mirror_rollback_check(c, state, epoch)) {
		c->heard_ns = asked_ns;
		c->lease_until_ns = c->heard_ns + c->m->options.lease_ns;
		copy_opened(c, state);
	}
	mirror_copy_error_note(c, err);
	c->is_dead = err && state->is_refused && c->session != MIRROR_STALE &&
		     c->m->options.skips_grace_if_refused;
	if (err)
		copy_refused(c, asked_ns);
	free(state);
}

/* ---- its life ------------------------------------------------------------------------------------------------------------- */

static bool is_over(const struct copy *c)
{
	return c->is_forgotten || mirror_over(c->m);
}

static void wait_to_open(struct copy *c, uint64_t pause_ns)
{
	uint64_t until_ns = rt_now_ns(c->m->rt) + pause_ns;
	while (!is_over(c) && !c->open_now && rt_now_ns(c->m->rt) < until_ns)
		mirror_pause(c->m, until_ns);
	c->open_now = false;
}

/* Until it is time again, the copy is lost, or somebody says that it may be. A volume that is used again is kicked (mirror_call_begin). */
static void wait_to_ask(struct copy *c)
{
	struct mirror *m = c->m;
	uint64_t since_ns = rt_now_ns(m->rt), until_ns;
	while (!is_over(c) && c->session == MIRROR_OPEN && !c->ask_now &&
	       rt_now_ns(m->rt) < (until_ns = ask_at_ns(c, since_ns)))
		mirror_pause(m, until_ns);
	c->ask_now = false;
}

static void copy_ask(struct copy *c)
{
	uint64_t session = c->session_number, asked_ns = rt_now_ns(c->m->rt);
	const uint64_t lease_ns = mirror_lease_wanted_ns(c);
	int err = replica_run(c->replica, call_ping(lease_ns));
	if (!mirror_copy_answered(c, session, err))
		return;
	if (rt_now_ns(c->m->rt) - asked_ns >= TCP_RESEND_NS)
		c->late_ping_ns = rt_now_ns(c->m->rt);
	c->ask_now |= mirror_lease_wanted_ns(c) > lease_ns && mirror_is_used(c->m);
	bool was_late = rt_now_ns(c->m->rt) >= c->lease_until_ns;
	c->heard_ns = asked_ns;
	c->lease_until_ns = u64_max(c->lease_until_ns, asked_ns + lease_ns);
	if (was_late)
		mirror_kick(c->m); /* reads may wait for the lease */
}

bool mirror_is_deposed(struct mirror *m, uint64_t deadline_ns)
{
	RT_VISIT(m->rt);
	const uint64_t asked_ns = rt_now_ns(m->rt);
	assert(m->snapshots_are_known); /* so it has its replicas */
	group_add(&m->fibers, 1);	/* mirror_close waits for it */
	for (uint32_t i = 0; i < m->view.replica_count; i++)
		m->copies[i]->ask_now |= m->copies[i]->session == MIRROR_OPEN;
	mirror_kick(m);
	for (uint32_t i = 0; i < m->view.replica_count; i++)
		while (!mirror_over(m) && ((mirror_copies_members(m) & mirror_copies_open(m)) >> i & 1) &&
		       m->copies[i]->heard_ns < asked_ns && rt_now_ns(m->rt) < deadline_ns)
			mirror_pause(m, rt_now_ns(m->rt) + NS_PER_MS); /* a ping's answer wakes nobody */
	group_done(&m->fibers);
	return mirror_over(m) != 0;
}

static void copy_fiber(void *arg)
{
	struct copy *c = arg;
	uint32_t tries = 0; /* since a session in which it answered: one that ends at once is no progress */
	while (!is_over(c)) {
		if (c->stall.until_ns)
			mirror_pause(c->m, UINT64_MAX);
		else if (c->session != MIRROR_OPEN)
			copy_open(c);
		else if (mirror_rescue_is_due(c) && !c->is_damaged && c->m->serves)
			mirror_rescue_before_join(c);
		else if (mirror_anew_is_due(c))
			mirror_make_anew(c);
		else if (mirror_space_release_is_due(c))
			mirror_space_release(c);
		else
			copy_ask(c);
		wait_to_ask(c);
		tries = c->has_answered ? 0 : tries;
		if (c->session != MIRROR_OPEN)
			wait_to_open(c, mirror_backoff_ns(c->m, tries++));
	}
	struct mirror *m = c->m;
	mirror_copy_release(c);
	group_done(&m->fibers);
}

struct copy *mirror_copy_hold(struct copy *c)
{
	c->users++;
	return c;
}

void mirror_copy_release(struct copy *c)
{
	assert(c->users > 0);
	if (--c->users > 0)
		return;
	assert(is_over(c));
	if (c->is_forgotten) {
		if (c->replica)
			c->replica->ops->close(c->replica);
		mirror_departure_forget(c);
		free(c);
	}
}

static struct copy *copy_new(struct mirror *m, const struct uuid *pool_id)
{
	struct copy *c = mem_zalloc(sizeof(*c));
	c->m = m;
	c->pool_id = *pool_id;
	c->silent_since_ns = rt_now_ns(m->rt);
	mirror_witness_heard(c, c->silent_since_ns);
	mirror_absence_begin(c);
	mirror_copy_hold(c);
	group_add(&m->fibers, 1);
	fiber_spawn(m->rt, "mirror-copy", copy_fiber, c);
	return c;
}

/* ---- as the view says ------------------------------------------------------------------------------------------------------ */

static struct copy *take_known(struct copy **old, const struct uuid *pool_id)
{
	for (uint32_t i = 0; i < VIEW_REPLICAS_MAX; i++) {
		struct copy *c = old[i];
		if (c && uuid_equal(&c->pool_id, pool_id)) {
			old[i] = NULL;
			return c;
		}
	}
	return NULL;
}

/* Whoever holds it last closes it: its fiber, unless the mirror ended while the view was swapped. */
static void copy_forget(struct copy *c)
{
	mirror_copy_hold(c)->is_forgotten = true;
	if (c->calls && mirror_calls_age_ns(c->calls) >= c->m->times.stall_ns)
		mirror_calls_abort(c->calls); /* it is not sampled any more */
	mirror_copy_release(c);
}

void mirror_copies_follow_view(struct mirror *m)
{
	struct copy *old[VIEW_REPLICAS_MAX];
	memcpy(old, m->copies, sizeof(old));
	memset(m->copies, 0, sizeof(m->copies));
	for (uint32_t i = 0; i < m->view.replica_count; i++) {
		const struct uuid *pool_id = &m->view.replicas[i].pool_id;
		m->copies[i] = take_known(old, pool_id);
		if (!m->copies[i])
			m->copies[i] = copy_new(m, pool_id);
	}
	for (uint32_t i = 0; i < VIEW_REPLICAS_MAX; i++)
		if (old[i])
			copy_forget(old[i]);
}

static bool is_nearer(const struct copy *c, const struct copy *than, bool by_load)
{
	if (!c->failed != !than->failed)
		return !c->failed;
	if (!by_load && c->state.has_checksums != than->state.has_checksums)
		return c->state.has_checksums; /* what is read here is written to other replicas */
	if (c->replica->is_local != than->replica->is_local)
		return c->replica->is_local;
	return by_load && c->reads < than->reads;
}

static struct copy *member_choose(struct mirror *m, uint32_t except, bool by_load)
{
	struct copy *best = NULL;
	uint32_t set = mirror_copies_members(m) & mirror_copies_open(m) & ~except;
	for (uint32_t i = 0; i < m->view.replica_count; i++)
		if ((set >> i & 1) && m->copies[i]->state.exists &&
		    (!best || is_nearer(m->copies[i], best, by_load)))
			best = m->copies[i];
	return best;
}

struct copy *mirror_copy_to_read(struct mirror *m, uint32_t except)
{
	return member_choose(m, except, false);
}

struct copy *mirror_copy_to_ask(struct mirror *m, uint32_t except)
{
	return member_choose(m, except, true);
}
