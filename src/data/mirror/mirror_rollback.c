/*
 * mirror_rollback.c: tells a replica, or the store of views, that went back in time (V14), by the marks of mirror_progress.c.
 *
 *     seen when a replica is opened                                       means                     then
 *     in the view, and its mark is below a floor, or below what it took   it went back              STALE: put out and compared whole, or waited for
 *     a member's floor is above the mark of another that is open          that one went back        the same
 *     absent, and its mark is below the one at which it left              it went back              compared whole when it joins
 *     absent, and its floor is above the mark at which it left            all members went back     all are STALE, until a salvage names a side
 *     its mark is above all that this serving engine gave out             the engine went back      the engine ends
 *     it keeps a later view, or refuses the epoch, and the store of       the store went back       the store gets the replica's view and epoch, and the
 *     views knows of no newer engine                                                                engine ends; the next one waits for every member
 *     a member keeps other members from an epoch that only claims used    the store went back       the same
 *     no member, and it keeps a later view, while every member is         the store went back       the same
 *     deleted or below the store's floor, or one has not served since
 *     not in the view, and later than a member that is not provably old   either side may be right  it is listed as absent, and all members are STALE
 */
#include "base/bytes.h"
#include "base/log.h"
#include "data/mirror/mirror_impl.h"

#define REPAIR_TRIES 4

/* ---- the mark at which a member left ----------------------------------------------------------------------------------------- */

/* It is kept in the id of the layer that is sealed then, which the view holds for as long as it believes anything of the absent replica, also through
 * engines of release 0.1.0. Such an id is a UUID of version 8, the one for custom layouts; theirs are of version 4. */
#define ID_VERSION_BYTE 6
#define ID_VERSION	0x80u
static const uint8_t id_mark_bytes[8] = {7, 9, 10, 11, 12, 13, 14, 15}; /* the highest first */

uint64_t mirror_lowest_mark(const struct mirror *m)
{
	uint64_t mark = UINT64_MAX;
	for (uint32_t i = 0; i < m->view.replica_count; i++) {
		const struct copy *c = m->copies[i];
		if (m->view.replicas[i].role == VIEW_MEMBER && c->mark_is_known && c->session != MIRROR_STALE)
			mark = u64_min(mark, c->mark);
	}
	return mark;
}

struct uuid mirror_departure_id(struct mirror *m)
{
	struct uuid id = rt_random_uuid(m->rt);
	const uint64_t mark = mirror_lowest_mark(m);
	if (mark == UINT64_MAX)
		return id;
	id.b[ID_VERSION_BYTE] = (uint8_t)(ID_VERSION | (id.b[ID_VERSION_BYTE] & 0x0fu));
	for (unsigned i = 0; i < sizeof(id_mark_bytes); i++)
		id.b[id_mark_bytes[i]] = (uint8_t)(mark >> (56 - 8 * i));
	return id;
}

static bool departure_mark(const struct view_replica *e, uint64_t *mark)
{
	*mark = 0;
	for (unsigned i = 0; i < sizeof(id_mark_bytes); i++)
		*mark = *mark << 8 | e->seal_id.b[id_mark_bytes[i]];
	return (e->seal_id.b[ID_VERSION_BYTE] & 0xf0u) == ID_VERSION;
}

bool mirror_copy_went_back(const struct copy *c)
{
	uint64_t left_at;
	return c->mark_is_known && departure_mark(mirror_copy_entry(c), &left_at) && c->mark < left_at;
}

/* ---- the store of views ------------------------------------------------------------------------------------------------------ */

/* The view that the replica keeps; all zero if it has none. False: that is not known. */
static bool kept_view(const struct mirror *m, const struct replica_state *state, struct keepsake *out)
{
	bool has_one = state->keepsake_bytes > 0 &&
		       keepsake_decode(state->keepsake, state->keepsake_bytes, out) == 0 &&
		       uuid_equal(&out->view.volume_id, &m->options.volume_id);
	if (!has_one)
		memset(out, 0, sizeof(*out));
	return has_one || (state->keepsake_is_known && state->keepsake_bytes == 0);
}

/* The epoch as of which this engine was given the replica list. */
static uint64_t given_epoch(const struct mirror *m)
{
	uint64_t restored_epoch = m->view.progress.restored_epoch;
	return restored_epoch ? restored_epoch : m->progress.claim_epoch - 1;
}

static bool is_later_view(const struct mirror *m, const struct view *kept)
{
	return kept->epoch > given_epoch(m) && !uuid_equal(&kept->engine_id, &m->options.engine_id);
}

/* Is the view that a member keeps one that the store forgot? Engines that end before they open a member use up the forgotten epochs. It then still
 * shows by having other members at an epoch since which the store knows of no change. With the same members, it makes no difference. */
static bool is_forgotten_view(const struct mirror *m, const struct view *kept)
{
	return is_later_view(m, kept) ||
	       (kept->epoch > m->progress.members_epoch && kept->epoch < m->progress.claim_epoch &&
		view_members_hash(kept) != m->progress.claim_members);
}

/* What the store is given besides the replica's epoch. */
enum repair {
	REPAIR_FROM_MEMBER, /* the replica's view, if it is a member and that is later */
	REPAIR_ADOPT,	    /* the replica's view */
	REPAIR_DISPUTE,	    /* the replica, as an absent one that is ahead of the members */
};

/* The store has what this engine took from the first member that refused it. That one may have gone back too, and another may know better. */
static bool is_own_repair(const struct mirror *m, const struct view *stored)
{
	return uuid_is_nil(&stored->engine_id) && m->progress.repair_epoch &&
	       stored->epoch == m->progress.repair_epoch;
}

/* This engine is over. If the store still names it, no newer engine came from there, so the store went back. It gets the replica's epoch, and the view
 * that the replica keeps, if it is a member and that is later. Every member of a view keeps it before anything is acknowledged under it, so the next
 * engine finds the latest by asking all members, and repeating this for as long as one knows better. */
static void store_repair(struct mirror *m, const struct uuid *pool_id, const struct view *kept,
			 uint64_t replica_epoch, enum repair repair)
{
	struct view_store *store = m->options.views;
	struct view *next = mem_zalloc(sizeof(*next));
	int err = OXE_DIFFERS;
	for (unsigned tries = 0; err && tries < REPAIR_TRIES; tries++) {
		uint64_t revision;
		err = store->get(store, &m->options.volume_id, next, &revision);
		if (err)
			continue;
		const struct view_replica *e = view_find(is_own_repair(m, next) ? &m->view : next, pool_id);
		const bool is_from_member = repair == REPAIR_FROM_MEMBER && e && e->role == VIEW_MEMBER &&
					    !m->has_served && is_forgotten_view(m, kept);
		if (!uuid_equal(&next->engine_id, &m->options.engine_id) &&
		    !(is_own_repair(m, next) && is_from_member &&
		      kept->epoch > next->progress.restored_epoch))
			break;
		uint64_t stored_epoch = next->epoch;
		/* Once this engine has served, its own replica list has acknowledged writes behind it, and stays. */
		uint64_t restored_epoch = m->has_served ? stored_epoch : given_epoch(m);
		uint64_t members_epoch = next->progress.members_epoch;
		if (repair == REPAIR_DISPUTE) {
			if (!e && next->replica_count < VIEW_REPLICAS_MAX)
				next->replicas[next->replica_count++] =
					(struct view_replica){.pool_id = *pool_id, .role = VIEW_ABSENT};
			next->progress.floor = mirror_epoch_mark(stored_epoch + 1);
		} else if (repair == REPAIR_ADOPT || is_from_member) {
			*next = *kept;
			view_dropped_remove(next);
			restored_epoch = members_epoch = kept->epoch;
		}
		next->engine_id = (struct uuid){0};
		next->epoch = u64_max(u64_max(stored_epoch, kept->epoch), replica_epoch);
		next->must_wait = true; /* V5: an engine of the forgotten epochs may still read */
		mirror_lease_doubt(m);
		next->progress = (struct view_progress){.floor = next->progress.floor,
							.restored_epoch = u64_max(restored_epoch, 1),
							.members_epoch = members_epoch};
		if (is_from_member && !m->progress.repair_epoch)
			m->progress.repair_epoch = next->epoch;
		err = store->swap(store, next, revision, &revision);
		LOG_WARN("view.restored",
			 "a replica has a newer epoch than the metastore; restoring the replica set from the "
			 "replicas",
			 F_UUID("volume", &m->options.volume_id), F_UUID("pool", pool_id),
			 F_U64("epoch", next->epoch), F_U64("stored_epoch", stored_epoch), F_ERR(err));
	}
	free(next);
}

void mirror_rollback_fenced(struct copy *c)
{
	struct mirror *m = c->m;
	struct view_store *store = m->options.views;
	struct keepsake *k = mem_zalloc(sizeof(*k));
	struct replica_state *state = mem_zalloc(sizeof(*state));
	uint64_t revision;
	/* Nearly always there is a newer engine, and the replica need not be asked. */
	if (store->get(store, &m->options.volume_id, &k->view, &revision) == 0 &&
	    (uuid_equal(&k->view.engine_id, &m->options.engine_id) || is_own_repair(m, &k->view))) {
		if (replica_run(c->replica, call_open(0, &(struct uuid){0}, state)))
			memset(state, 0, sizeof(*state));
		(void)kept_view(m, state, k);
		store_repair(m, &c->pool_id, &k->view, state->epoch_before, REPAIR_FROM_MEMBER);
	}
	free(state);
	free(k);
}

void mirror_rollback_witness(struct copy *c, const struct replica_state *state)
{
	struct mirror *m = c->m;
	struct keepsake *k = mem_alloc(sizeof(*k));
	(void)kept_view(m, state, k);
	if (state->epoch_before > m->view.epoch || is_forgotten_view(m, &k->view)) {
		mirror_fenced(m, "a replica");
		store_repair(m, &c->pool_id, &k->view, state->epoch_before, REPAIR_FROM_MEMBER);
	}
	free(k);
}

/* A floor at the start of an epoch is no mark: it was raised because a replica is ahead, and says nothing about the members' past. */
bool mirror_copy_is_outdated(const struct copy *c)
{
	uint64_t floor = c->m->progress.claim_floor;
	if (c->session == MIRROR_STALE)
		return (uint32_t)floor != 0 && c->stale_mark < floor;
	return mirror_copy_is_empty(c);
}

/* A member keeps an earlier view of the engine that made the `later` one. Every member keeps a view before anything is acknowledged under it, so
 * no other engine has served with that member since, and it has no write that the later one lacks. But if a member of the later view has been
 * deleted, there is a still later one. */
static bool has_only_fallen_behind(const struct mirror *m, struct view *later)
{
	struct keepsake *k = mem_alloc(sizeof(*k));
	bool is_behind = false;
	for (uint32_t i = 0; !is_behind && !m->has_served && i < m->view.replica_count; i++)
		is_behind = m->view.replicas[i].role == VIEW_MEMBER &&
			    m->copies[i]->session == MIRROR_STALE && kept_view(m, &m->copies[i]->state, k) &&
			    !uuid_is_nil(&k->view.engine_id) &&
			    uuid_equal(&k->view.engine_id, &later->engine_id) &&
			    k->view.epoch < later->epoch && k->view.epoch == given_epoch(m);
	free(k);
	for (uint32_t i = 0; is_behind && i < m->view.replica_count; i++) {
		const struct copy *c = m->copies[i];
		const struct view_replica *e = view_find(later, &c->pool_id);
		if (e && e->role == VIEW_MEMBER)
			is_behind =
				(c->session == MIRROR_OPEN || c->session == MIRROR_STALE) && c->state.exists;
	}
	return is_behind;
}

void mirror_rollback_follow_ahead(struct mirror *m, bool all_are_outdated)
{
	struct keepsake *k = NULL;
	for (uint32_t i = 0; i < m->view.replica_count && !mirror_over(m); i++) {
		struct copy *c = m->copies[i];
		if (!c->is_ahead)
			continue;
		k = k ? k : mem_alloc(sizeof(*k));
		if (!kept_view(m, &c->state, k) || !is_later_view(m, &k->view) ||
		    k->view.progress.mark < m->progress.claim_floor ||
		    !(all_are_outdated || has_only_fallen_behind(m, &k->view)))
			continue;
		mirror_fenced(m, "a replica's metadata copy");
		store_repair(m, &c->pool_id, &k->view, c->opened_epoch, REPAIR_ADOPT);
	}
	free(k);
}

void mirror_rollback_unlisted(struct mirror *m, const struct uuid *pool_id, const struct view *kept)
{
	uint64_t known_mark = m->progress.floor;
	enum repair repair = REPAIR_ADOPT;
	for (uint32_t i = 0; i < m->view.replica_count; i++) {
		const struct copy *c = m->copies[i];
		known_mark = u64_max(known_mark, c->mark);
		if (m->view.replicas[i].role == VIEW_MEMBER && !mirror_copy_is_outdated(c))
			repair = REPAIR_DISPUTE;
	}
	if (kept->progress.mark <= known_mark)
		return;
	mirror_fenced(m, "a replica's metadata copy");
	store_repair(m, pool_id, kept, kept->epoch, repair);
}

/* ---- replicas ---------------------------------------------------------------------------------------------------------------- */

static void copy_stale(struct copy *c, uint64_t mark)
{
	struct mirror *m = c->m;
	if (c->session == MIRROR_STALE)
		return;
	if (mirror_majority_inherited(m) & mirror_copy_bit(c))
		LOG_INFO("replica.left_behind",
			 "a majority went on without this replica; it will be resynced",
			 F_UUID("volume", &m->options.volume_id), F_UUID("pool", &c->pool_id),
			 F_U64("epoch", m->view.epoch));
	/* A joining replica has its old mark until its primary gives it one. If that died first, the mark proves no rollback. */
	else if (mirror_copy_entry(c)->role == VIEW_JOINING && mark >= c->mark)
		LOG_INFO("replica.rebuild_restarted",
			 "a rebuilding replica is not known to have the latest writes, so its rebuild starts "
			 "again",
			 F_UUID("volume", &m->options.volume_id), F_UUID("pool", &c->pool_id),
			 F_U64("epoch", m->view.epoch));
	else
		LOG_WARN("replica.stale",
			 "a replica was rolled back to older data; it will not be read until it is resynced",
			 F_UUID("volume", &m->options.volume_id), F_UUID("pool", &c->pool_id),
			 F_U64("epoch", m->view.epoch), F_U64("mark", mark),
			 F_U64("expected_mark", u64_max(m->progress.floor, c->mark)));
	mirror_copy_session_end(c, MIRROR_STALE);
	c->stale_mark = mark;
	mirror_lease_doubt(m);
	mirror_kick(m);
}

/* Replicas that were taken for good before the evidence came are judged again, and what was learnt from them is forgotten. */
static void floor_learn(struct mirror *m, uint64_t floor)
{
	uint64_t size_bytes = 0;
	bool any = false;
	if (floor <= m->progress.floor)
		return;
	mirror_progress_floor_seen(m, floor);
	for (uint32_t i = 0; i < m->view.replica_count; i++) {
		struct copy *c = m->copies[i];
		if (m->view.replicas[i].role == VIEW_ABSENT || c->session != MIRROR_OPEN || !c->state.exists)
			continue;
		if (c->mark_is_known && c->mark < floor) {
			copy_stale(c, c->mark);
			any = true;
		} else if (m->view.replicas[i].role == VIEW_MEMBER) {
			size_bytes = u64_max(size_bytes, c->state.size_bytes);
		}
	}
	if (any && !m->has_served && !m->requests) {
		mirror_size_set(m, size_bytes);
		mirror_lease_wait_anew(m);
		for (uint32_t i = 0; i < m->view.replica_count; i++) /* in regions of that size */
			if (view_role_is_in(m->view.replicas[i].role))
				mirror_settle_lacking(m, m->copies[i]);
	}
}

/* The store forgot just one view, whose engine cannot have served: every member keeps a view before anything is acknowledged under it, and one
 * of its members has been opened and did not. In case that member went back with the store, the replica must also have no
 * higher mark than it had. Release 0.1.0 gives none, which proves nothing. */
static bool was_never_served(const struct copy *c, const struct replica_state *state, struct view *kept)
{
	const struct mirror *m = c->m;
	uint64_t left_at;
	/* This engine has found that out before, and has kept the replica fenced. The proof goes when the rebuild begins. */
	if (!c->is_ahead && c->mark_is_known && kept->epoch < c->opened_epoch &&
	    state->epoch_before >= c->opened_epoch)
		return true;
	if (kept->epoch != given_epoch(m) + 1 || !departure_mark(mirror_copy_entry(c), &left_at) ||
	    kept->progress.mark > left_at || (!kept->progress.mark && left_at))
		return false;
	for (uint32_t i = 0; i < m->view.replica_count; i++) {
		const struct view_replica *e = view_find(kept, &m->view.replicas[i].pool_id);
		if (e && e->role == VIEW_MEMBER && m->view.replicas[i].role == VIEW_MEMBER &&
		    m->copies[i]->session == MIRROR_OPEN && m->copies[i]->mark_is_known)
			return true;
	}
	return false;
}

/* It was a member when it was written to last, and got further than the members were when they went on without it. */
static bool is_ahead(struct copy *c, const struct replica_state *state, struct view *kept)
{
	const struct view_replica *own = view_find(kept, &c->pool_id);
	uint64_t left_at;
	if (!own || own->role != VIEW_MEMBER)
		return false;
	return (is_later_view(c->m, kept) && !was_never_served(c, state, kept)) ||
	       (departure_mark(mirror_copy_entry(c), &left_at) && kept->progress.floor > left_at);
}

static bool copy_judge(struct copy *c, const struct replica_state *state, struct view *kept, bool is_known)
{
	struct mirror *m = c->m;
	enum view_role role = mirror_copy_entry(c)->role;
	/* Engines of release 0.1.0 give no marks: their keepsakes count as the start of their epoch. */
	bool has_marks = kept->progress.mark || kept->progress.whole_mark;
	uint64_t mark = has_marks ? kept->progress.mark : mirror_epoch_mark(kept->epoch);

	if (role == VIEW_MEMBER && is_forgotten_view(m, kept)) {
		mirror_fenced(m, "a replica's metadata copy");
		store_repair(m, &c->pool_id, kept, state->epoch_before, REPAIR_FROM_MEMBER);
		return false;
	}
	if (role == VIEW_MEMBER && m->has_served && mark > m->progress.last) {
		mirror_fenced(m, "a replica's progress mark");
		return false;
	}
	mirror_progress_mark_seen(m, u64_max(mark, kept->progress.whole_mark));

	mirror_majority_hear(c, is_known ? kept : NULL);
	const uint32_t dropped = mirror_majority_inherited(m);
	for (uint32_t i = 0; i < m->view.replica_count; i++)
		if ((dropped & mirror_copies_open(m)) >> i & 1)
			copy_stale(m->copies[i], m->copies[i]->mark);

	bool was_ahead = c->is_ahead;
	c->is_ahead = role != VIEW_MEMBER && is_ahead(c, state, kept);
	if (c->is_ahead && !was_ahead)
		LOG_ERROR("replica.ahead",
			  "an offline replica has writes that the in-sync replicas lack: they were rolled "
			  "back, and the volume is unavailable",
			  F_UUID("volume", &m->options.volume_id), F_UUID("pool", &c->pool_id),
			  F_U64("epoch", m->view.epoch), F_U64("mark", mark));
	if (c->is_ahead)
		floor_learn(m, mirror_epoch_mark(m->view.epoch + 1));
	else if (role == VIEW_MEMBER)
		floor_learn(m, kept->progress.floor);

	if (kept->progress.floor < c->departure.mark)
		mirror_departure_forget(c);

	/* A replica behind release 0.1.0 reports only its epoch. Its mark is the one that this engine gave it last, if any. */
	if (!is_known)
		mark = c->mark_is_known ? c->mark : m->progress.floor;
	bool went_back = state->epoch_before < c->opened_epoch || mark < u64_max(m->progress.floor, c->mark);
	/* V23: marks stand still while a replica is reserved, but whole marks do not. */
	went_back |= m->minimum.has_reserved && role == VIEW_MEMBER && is_known &&
		     kept->progress.whole_mark < c->whole_mark;
	if (role != VIEW_ABSENT && (went_back || (dropped & mirror_copy_bit(c)))) {
		mirror_copy_state_keep(c, state);
		copy_stale(c, mark);
		return false;
	}
	if (is_known)
		mirror_progress_hear(c, mark, &kept->progress);
	return true;
}

void mirror_rollback_salvaged(struct copy *c)
{
	c->is_ahead = false;
	if (c->session == MIRROR_STALE) {
		c->opened_epoch = 0;
		mirror_copy_open_again(c);
	}
}

bool mirror_rollback_check(struct copy *c, const struct replica_state *state, uint64_t epoch)
{
	if (!state->exists) { /* it has failed, or is about to be made */
		c->opened_epoch = epoch;
		return true;
	}
	struct keepsake *k = mem_alloc(sizeof(*k));
	bool is_known = kept_view(c->m, state, k);
	const struct mirror_options *o = &c->m->options;
	const struct mirror_kept *own = &c->m->kept[KEEPSAKE_NOTE];
	const bool has_other_record = k->record_bytes && (k->record_bytes != own->len_bytes ||
							  memcmp(k->record, own->bytes, own->len_bytes) != 0);
	/* A later view goes first: the next engine's epoch may be too high to tell it by, while the record is shown to that engine again. */
	bool is_refused = o->accepts_keepsake && has_other_record && !c->m->has_served &&
			  mirror_copy_entry(c)->role == VIEW_MEMBER && !is_forgotten_view(c->m, &k->view) &&
			  !o->accepts_keepsake(o->ctx, k);
	if (is_refused)
		mirror_stop(c->m);
	bool is_usable = !is_refused && !c->is_forgotten && copy_judge(c, state, &k->view, is_known);
	free(k);
	if (is_usable)
		c->opened_epoch = epoch;
	return is_usable;
}
