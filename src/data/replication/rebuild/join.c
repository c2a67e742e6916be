/* join.c: the stages of a rebuild, and what outlasts it. See rebuild.h. */
#include "data/replication/rebuild/private.h"

/* A rebuild holds every client up as it begins, so it is retried later than a call. */
#define BACKOFF_FIRST_FACTOR 4
#define BACKOFF_LOST_MAX     20	 /* times the first pause */
#define BACKOFF_REFUSED_MAX  900 /* 3 minutes */

void rebuilds_init(struct mirror *m)
{
	struct rebuilds_private *all = part_new(&m->parts, sizeof(*all));
	turn_init(&all->turn, m);
	all->limit_bytes_per_s = m->options.fill_bytes_per_s;
	m->rebuilds = &all->pub;
}

void rebuilds_free(struct mirror *m)
{
	for_each_replica (r, m, m->set->all)
		free(rebuild_of(r));
}

void rebuild_move(struct mirror_replica *r, enum rebuild_stage stage)
{
	static const uint8_t moves[] = {
		/* COPIED at once: an earlier engine has attached its head. */
		[REBUILD_QUEUED] = STAGE(REBUILD_COPYING) | STAGE(REBUILD_COPIED) | STAGE(REBUILD_ENDED),
		[REBUILD_COPYING] = STAGE(REBUILD_QUEUED) | STAGE(REBUILD_COPIED) | STAGE(REBUILD_ENDED),
		[REBUILD_COPIED] = STAGE(REBUILD_COPIED) | STAGE(REBUILD_ENDED),
		[REBUILD_ENDED] = STAGE(REBUILD_COPYING) | STAGE(REBUILD_ENDED)};
	struct rebuild *rebuild = rebuild_of(r);
	STAGE_MOVE(rebuild->stage, stage, moves);
	if (stage == REBUILD_ENDED && !rebuild->has_copier) {
		free(rebuild);
		r->rebuild = NULL;
	}
}

enum pacer_work rebuild_work(const struct mirror *m)
{
	const struct mirror_policy *policy = &m->set->policy;
	const uint32_t in_sync = copies_size(m->set->in_sync & replicas_open(m));
	if (in_sync >= u64_or(policy->replicas, m->set->view.replica_count))
		return PACER_MOVE;
	return in_sync <= 1 || in_sync < policy->min_in_sync ? PACER_CRITICAL : PACER_DEGRADED;
}

struct mirror_replica *rebuild_deferring(const struct mirror *m)
{
	for_each_replica (r, m, replicas_rebuilding(m))
		if (r->rebuild->defers_seal)
			return r;
	return NULL;
}

bool rebuild_deferral_end(struct mirror_replica *r)
{
	rebuild_of(r)->defers_seal = false;
	if (r->rebuild->has_sealed_head)
		replica_fail(r, OXE_BUSY, "the volume's layers changed just as the rebuild ended");
	return !r->rebuild->has_sealed_head;
}

bool rebuild_from_layer(struct mirror_replica *r, const struct uuid *layer_id, const char *why)
{
	const bool has_failed = replica_fail(r, OXE_DIFFERS, why);
	history_of(r)->suspect_id = has_failed ? *layer_id : (struct uuid){0};
	return has_failed;
}

/* ---- the new head ---- */

static bool has_new_head(const struct mirror_replica *r)
{
	return r->session->state.is_joining &&
	       uuid_equal(&r->session->state.join_id, &replica_entry(r)->join_id);
}

bool rebuild_head_begin(struct mirror_replica *r)
{
	const struct uuid *join_id = &replica_entry(r)->join_id;
	if (has_new_head(r))
		return true;
	const int err = session_call(r, call_join_begin(join_id, volume_size(r->m)));
	if (call_is_lost(err))
		return false;
	if (err)
		replica_fail(r, err, "the replica could not start a new layer");
	session_join_note(r, !err, join_id);
	return !err;
}

bool replica_has_layer(struct mirror_replica *r, const struct uuid *id, bool *has)
{
	struct replica_layer *layers = mem_alloc(REPLICA_LAYERS_MAX * sizeof(*layers));
	size_t count = 0;
	const bool is_listed = replica_require(r, call_layers(layers, REPLICA_LAYERS_MAX, &count, NULL),
					       "the replica did not return its list of layers");
	*has = is_listed && layer_index(layers, count, id) < count;
	free(layers);
	return is_listed;
}

/* A rebuilding replica without a new head has attached that already, unless its pool is not the one it was. */
bool rebuild_head_check(struct mirror_replica *r)
{
	bool has;
	if (has_new_head(r))
		return true;
	if (!replica_has_layer(r, &replica_entry(r)->join_id, &has))
		return false;
	rebuild_of(r)->is_attached |= has;
	if (r->rebuild->is_attached)
		rebuild_move(r, REBUILD_COPIED);
	else
		replica_fail(r, OXE_NOENT, "the layer that held the replica's new writes is missing");
	return r->rebuild->is_attached;
}

bool rebuild_attach(struct mirror_replica *r)
{
	rebuild_of(r)->is_attached = true;
	if (!replica_require(r, call_join_end(),
			     "cannot link the replica's new writes to its rebuilt layers"))
		return false;
	session_join_note(r, false, NULL);
	return true;
}

/* A stale replica has no session, and can be salvaged once its next open shows that this was done. */
int rebuild_attach_if_whole(struct mirror_replica *r)
{
	const bool was_attached = r->rebuild->is_attached;
	if (!r->session->state.is_joining)
		return 0;
	rebuild_of(r)->is_attached = true;
	const int err = (r->session->stage == MIRROR_STALE ? session_send : session_call)(r, call_join_end());
	if (call_is_lost(err) || r->session->stage == MIRROR_STALE)
		return OXE_NOTREADY;
	session_join_note(r, err != 0, NULL);
	rebuild_of(r)->is_attached = was_attached || !err;
	return err == OXE_INVAL ? OXE_BUSY : err;
}

/* ---- events ---- */

static void absence_begin(struct mirror_replica *r)
{
	struct rebuild_history *h = history_of(r);
	h->offline_since_ns = mirror_now_ns(r->m);
	h->offline_since_bytes = r->m->changes->written_bytes;
	h->must_let_go = false;
}

void rebuild_replica_init(struct mirror_replica *r)
{
	r->history = part_new(&r->parts, sizeof(*r->history));
	absence_begin(r);
}

void rebuild_replica_removed(struct mirror_replica *r)
{
	if (r->rebuild)
		rebuild_move(r, REBUILD_ENDED);
}

/* An engine goes on with the rebuilds that its predecessor began. */
void rebuilds_set_changed(struct mirror *m)
{
	for_each_replica (r, m, replicas_rebuilding(m))
		r->rebuild = r->rebuild ?: mem_zalloc(sizeof(*r->rebuild));
}

bool rebuild_entry_leave(struct mirror_replica *r, struct view_replica *entry)
{
	const int failed = r->trust->failed;
	history_of(r)->left_join_id = entry->join_id;
	entry->join_id = (struct uuid){0};
	/* It is to be copied from further below, or whole; or its old head is no longer the one that left. */
	const bool is_damaged =
		!uuid_is_nil(&r->history->suspect_id) || failed == OXE_CORRUPT || failed == OXE_DIFFERS;
	return is_damaged || (!replica_is_in_sync(r) && r->rebuild->is_attached);
}

static void refusals_forget(struct rebuild_history *h)
{
	h->failures = 0;
	h->refused_err = 0;
	h->refused_since_wall_ns = 0;
}

void rebuild_back_off(struct mirror_replica *r, int err)
{
	struct mirror *m = r->m;
	struct rebuild_history *h = history_of(r);
	const uint64_t first_ns = m->options.retry_ns * BACKOFF_FIRST_FACTOR;
	h->not_before_ns =
		mirror_now_ns(m) + rt_backoff_ns(m->rt, first_ns,
						 first_ns * (err ? BACKOFF_REFUSED_MAX : BACKOFF_LOST_MAX),
						 ++h->failures);
	h->is_damaged |= err == OXE_CORRUPT;
	if (err) {
		h->refused_err = err;
		h->refused_since_wall_ns = h->refused_since_wall_ns ?: rt_wall_ns(m->rt);
	} else if (h->refused_err == OXE_NOSPC) { /* this attempt got further, so there may be space by now */
		h->refused_err = 0;
		h->refused_since_wall_ns = 0;
	}
}

void rebuild_delay(struct mirror_replica *r, uint64_t until_ns)
{
	history_of(r)->not_before_ns = u64_max(r->history->not_before_ns, until_ns);
}

static void rebuild_begin(struct mirror_replica *r, bool was_full)
{
	struct mirror *m = r->m;
	struct rebuild_history *h = history_of(r);
	const bool is_tight =
		was_full || h->gave_way || sources_have_a_full_pool(m) || sources_have_a_low_pool(m);
	if (r->rebuild) /* the last attempt's copier is still there, and goes on */
		rebuild_move(r, REBUILD_COPYING);
	else
		r->rebuild = mem_zalloc(sizeof(*r->rebuild));
	/* A replica for which layers were kept is rebuilt from those, so the others have sealed already. */
	*rebuild_of(r) =
		(struct rebuild){.stage = r->rebuild->stage,
				 .has_copier = r->rebuild->has_copier,
				 .stray_id = r->rebuild->stray_id,
				 .defers_seal = is_tight && uuid_is_nil(&replica_entry(r)->seal_id) &&
						replicas_rebuilding(m) == r->bit,
				 .source_was_full = sources_have_a_full_pool(m),
				 .generation = m->trust->generation,
				 .written_bytes = m->changes->written_bytes};
	h->gave_way = h->rejoins = false;
	h->rejoined_bytes = u64_min(h->rejoined_bytes, r->marks->bookmark.offset_bytes);
	h->free_bytes = rebuild_free_bytes(r);
	session_join_note(r, false, NULL);
}

void rebuild_role_changed(struct mirror_replica *r, enum view_role before, bool is_planned, bool was_full)
{
	struct rebuild_history *h = history_of(r);
	const int failed = h->rejoins ? 0 : r->trust->failed;
	h->is_rescued = false;
	if (before == VIEW_JOINING)
		rebuild_move(r, REBUILD_ENDED);
	switch (replica_entry(r)->role) {
	case VIEW_JOINING:
		rebuild_begin(r, was_full);
		break;
	case VIEW_MEMBER:
		refusals_forget(h);
		h->is_new = h->is_empty = h->is_damaged = h->is_needed = false;
		h->holds_space = h->lacked_space = h->rejoins = false;
		h->suspect_id = (struct uuid){0};
		break;
	case VIEW_ABSENT:
		h->holds_space = before == VIEW_JOINING && failed == OXE_NOSPC;
		h->lacked_space |= h->holds_space;
		if (h->rejoins) {
			h->left_join_id = (struct uuid){0};
			refusals_forget(h);
		}
		if (failed || (before == VIEW_JOINING && !is_planned))
			rebuild_back_off(r, failed);
		absence_begin(r);
		break;
	}
}

void rebuild_status(const struct mirror_replica *r, struct mirror_copy_status *out)
{
	const struct rebuild_history *h = r->history;
	/* The counters are then still those of the rebuild before, unless this one has paused for space. */
	const bool is_queued = r->rebuild && r->rebuild->stage == REBUILD_QUEUED && !h->lacked_space;
	out->filled_bytes = h->copied_bytes;
	out->compared_bytes = h->compared_bytes;
	out->fill_done_bytes = is_queued ? 0 : h->resumed_bytes + h->copied_bytes;
	out->fill_todo_bytes = is_queued ? 0 : out->fill_done_bytes + h->left_bytes;
	out->joins_failed = h->failures;
	out->refused_err = h->refused_err;
	out->refused_since_wall_ns = h->refused_since_wall_ns;
	out->gave_way = h->gave_way || h->rejoins;
	out->is_needed = h->is_needed;
}
