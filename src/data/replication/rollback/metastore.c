/* metastore.c: gives a metastore that went back in time what the replicas know. */
#include "data/replication/rollback/private.h"

#define RESTORE_TRIES 4

bool keepsake_of(const struct mirror *m, const struct replica_state *state, struct keepsake *out)
{
	const bool has_one = state->keepsake_bytes > 0 &&
			     keepsake_decode(state->keepsake, state->keepsake_bytes, out) == 0 &&
			     uuid_equal(&out->view.volume_id, &m->options.volume_id);
	if (!has_one)
		memset(out, 0, sizeof(*out));
	return has_one || (state->keepsake_is_known && state->keepsake_bytes == 0);
}

uint64_t given_epoch(const struct mirror *m)
{
	return u64_or(m->set->view.progress.restored_epoch, m->marks->claim_epoch - 1);
}

static bool view_is_later(const struct mirror *m, const struct view *kept)
{
	return kept->epoch > given_epoch(m) && !uuid_equal(&kept->engine_id, &m->options.engine_id);
}

/* Engines that end before they open a replica use up the forgotten epochs. The view then still shows by having other in-sync
 * replicas or another revert, at an epoch since which the metastore knows of no change. */
bool view_is_forgotten(const struct mirror *m, const struct view *kept)
{
	const struct marks *marks = m->marks;
	return view_is_later(m, kept) ||
	       (kept->epoch > marks->in_sync_epoch && kept->epoch < marks->claim_epoch &&
		(view_members_hash(kept) != marks->in_sync_hash ||
		 !uuid_equal(&kept->revert_head_id, &marks->revert_head_id)));
}

/* The metastore has what this engine took from the first replica that refused it. That one may have gone back too, and another
 * may know better. */
static bool is_own_repair(const struct mirror *m, const struct view *stored)
{
	return uuid_is_nil(&stored->engine_id) && m->rollback->repair_epoch &&
	       stored->epoch == m->rollback->repair_epoch;
}

/* If the metastore still names this engine, no newer one came from there, so it went back. Every in-sync replica stores a set
 * before anything is acknowledged under it. So the next engine finds the latest by asking all of them, and by repeating this for
 * as long as one knows better. */
void metastore_restore(struct mirror *m, const char *seen_at, const struct uuid *pool_id,
		       const struct view *kept, uint64_t replica_epoch, enum restoration how)
{
	struct view_store *store = m->options.views;
	struct view *next = mem_zalloc(sizeof(*next));
	int err = OXE_DIFFERS;
	gate_fence(m, seen_at);
	for (unsigned tries = 0; err && tries < RESTORE_TRIES; tries++) {
		uint64_t revision;
		err = store->get(store, &m->options.volume_id, next, &revision);
		if (err)
			continue;
		const struct view_replica *e =
			view_find(is_own_repair(m, next) ? (struct view *)&m->set->view : next, pool_id);
		const bool is_from_in_sync = how == RESTORE_FROM_IN_SYNC && e && e->role == VIEW_MEMBER &&
					     !m->gate->has_served && view_is_forgotten(m, kept);
		const bool knows_better = is_own_repair(m, next) && is_from_in_sync &&
					  kept->epoch > next->progress.restored_epoch;
		if (!uuid_equal(&next->engine_id, &m->options.engine_id) && !knows_better)
			break;

		const uint64_t stored_epoch = next->epoch;
		/* Once this engine has served, its own set has acknowledged writes behind it, and stays. */
		uint64_t restored_epoch = m->gate->has_served ? stored_epoch : given_epoch(m),
			 members_epoch = next->progress.members_epoch;
		if (how == RESTORE_DISPUTE) {
			if (!e && next->replica_count < VIEW_REPLICAS_MAX)
				next->replicas[next->replica_count++] =
					(struct view_replica){.pool_id = *pool_id, .role = VIEW_ABSENT};
			next->progress.floor = epoch_mark(stored_epoch + 1);
		} else if (how == RESTORE_ADOPT || is_from_in_sync) {
			*next = *kept;
			view_dropped_remove(next);
			restored_epoch = members_epoch = kept->epoch;
		}
		next->engine_id = (struct uuid){0};
		next->epoch = u64_max(u64_max(stored_epoch, kept->epoch), replica_epoch);
		next->must_wait = true; /* V5: an engine of the forgotten epochs may still read */
		next->progress = (struct view_progress){.floor = next->progress.floor,
							.restored_epoch = u64_max(restored_epoch, 1),
							.members_epoch = members_epoch};
		if (is_from_in_sync && !m->rollback->repair_epoch)
			m->rollback->repair_epoch = next->epoch;
		err = store->swap(store, next, revision, &revision);
		LOG_WARN("replica_set.restored",
			 "a replica has a newer epoch than the metastore; restoring the replica set from the "
			 "replicas",
			 F_VOLUME(m), F_UUID("pool", pool_id), F_U64("epoch", next->epoch),
			 F_U64("stored_epoch", stored_epoch), F_ERR(err));
	}
	free(next);
}

void rollback_fenced(struct mirror_replica *r)
{
	struct mirror *m = r->m;
	struct view_store *store = m->options.views;
	struct keepsake *k = mem_zalloc(sizeof(*k));
	struct replica_state *state = mem_zalloc(sizeof(*state));
	uint64_t revision;
	gate_fence(m, "a replica");
	/* Nearly always there is a newer engine, and the replica need not be asked. */
	if (store->get(store, &m->options.volume_id, &k->view, &revision) == 0 &&
	    (uuid_equal(&k->view.engine_id, &m->options.engine_id) || is_own_repair(m, &k->view))) {
		if (session_send(r, call_open(0, &(struct uuid){0}, state)))
			memset(state, 0, sizeof(*state));
		(void)keepsake_of(m, state, k);
		metastore_restore(m, NULL, &r->pool_id, &k->view, state->epoch_before, RESTORE_FROM_IN_SYNC);
	}
	free(state);
	free(k);
}
