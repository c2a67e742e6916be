/* set.c: see set.h. */
#include "data/replication/set/set.h"

#include "base/array.h"
#include "data/replication/incomplete.h"
#include "data/replication/mirror_points.h"

#include <stdio.h>

/* What a replica's metadata copy said when it was opened. */
struct note {
	bool is_read;
	uint64_t epoch;
	uint32_t dropped;
};

struct set_private {
	struct set pub;
	struct note *notes; /* one for each entry, until the take-over ends. No entry moves before that */
	size_t snapshot_capacity;
};

static struct set_private *own(const struct mirror *m)
{
	return (struct set_private *)m->set;
}

void set_init(struct mirror *m)
{
	struct set_private *s = part_new(&m->parts, sizeof(*s));
	s->pub.policy = m->options.policy;
	s->notes = mem_zalloc(VIEW_REPLICAS_MAX * sizeof(*s->notes));
	m->set = &s->pub;
}

void set_free(struct mirror *m)
{
	free(own(m)->notes);
	free(m->set->snapshots);
}

struct mirror_replica *replica_in_pool(const struct mirror *m, const struct uuid *pool_id)
{
	for_each_replica (r, m, m->set->all)
		if (uuid_equal(&r->pool_id, pool_id))
			return r;
	return NULL;
}

/* ---- changes ---- */

void set_move(struct mirror *m, enum set_stage stage)
{
	own(m)->pub.stage = stage;
}

void set_recording_move(struct mirror *m, enum set_recording recording)
{
	static const uint8_t moves[] = {[RECORDING_NONE] =
						STAGE(RECORDING_CALL) | STAGE(RECORDING_BACKGROUND),
					[RECORDING_CALL] = STAGE(RECORDING_NONE),
					[RECORDING_BACKGROUND] = STAGE(RECORDING_NONE)};
	STAGE_MOVE(own(m)->pub.recording, recording, moves);
	own(m)->pub.recording_since_ns = mirror_now_ns(m);
}

void set_metastore_wait(struct mirror *m, bool is_waiting)
{
	struct set *s = &own(m)->pub;
	s->metastore_wait_since_ns = is_waiting ? u64_or(s->metastore_wait_since_ns, mirror_now_ns(m)) : 0;
}

void set_policy_change(struct mirror *m, struct mirror_policy policy)
{
	struct set *s = &own(m)->pub;
	s->policy = policy;
	s->has_reserved = s->is_claimed && view_reserved(&s->view);
	s->is_below_minimum =
		s->has_reserved || (s->is_claimed && copies_size(s->in_sync) < policy.min_in_sync);
}

void set_install(struct mirror *m, const struct view *view, uint64_t revision,
		 struct mirror_replica *const *replicas, bool is_salvage)
{
	struct set *s = &own(m)->pub;
	const uint32_t had_in_sync = copies_size(s->in_sync & s->all);
	uint32_t staying = 0;
	assert(replicas || !s->is_claimed);
	for (uint32_t i = 0; replicas && i < view->replica_count; i++)
		staying += replica_is_in_sync(replicas[i]) && view->replicas[i].role == VIEW_MEMBER;
	if (s->is_claimed && view->epoch != s->view.epoch)
		set_notes_end(m);
	for_each_replica (r, m, s->all)
		r->bit = 0;

	s->view = *view;
	s->revision = revision;
	set_move(m, SET_KNOWN);
	if (!replicas)
		view_reserved_restore(&s->view);
	s->all = s->active = s->in_sync = 0;
	for (uint32_t i = 0; i < view->replica_count; i++) {
		s->active |= (uint32_t)view_role_is_in(s->view.replicas[i].role) << i;
		s->in_sync |= (uint32_t)(s->view.replicas[i].role == VIEW_MEMBER) << i;
		s->replicas[i] = replicas ? replicas[i] : NULL;
		if (replicas)
			s->all |= replicas[i]->bit = 1u << i;
	}
	if (!replicas)
		return;

	s->is_claimed = true;
	s->installs++;
	s->departures += had_in_sync - staying;
	s->salvages += is_salvage;
	set_policy_change(m, s->policy);
}

/* Nobody waits for this swap, so an unknown outcome holds nothing up. If it is made later after all, the
 * loop's next swap finds another revision, reads the set, and tries again. */
void set_floor_store(struct mirror *m, const struct view *next)
{
	struct set *s = &own(m)->pub;
	const uint64_t revision = s->revision;
	uint64_t new_revision = 0;
	s->is_storing_floor = true;
	const int err = m->options.views->swap(m->options.views, next, revision, &new_revision);
	s->is_storing_floor = false;
	const bool is_current = s->stage == SET_KNOWN && s->revision == revision;
	if (is_current && !err) {
		s->revision = new_revision;
		s->view.progress.floor = next->progress.floor;
		for_each_replica (r, m, replicas_rebuilding(m))
			s->view.replicas[replica_index(r)].bookmark =
				next->replicas[replica_index(r)].bookmark;
	} else if (is_current && err == OXE_DIFFERS) {
		set_move(m, SET_UNREAD);
	}
	mirror_kick(m);
}

/* ---- the notes of the majority rule ---- */

void set_drop(struct mirror *m, uint32_t leaving)
{
	struct set *s = &own(m)->pub;
	s->dropped = leaving ? s->dropped | leaving : 0;
	s->dropped_in_sync = leaving ? s->dropped_in_sync | (leaving & s->in_sync) : 0;
}

bool set_notes_are_needed(const struct mirror *m)
{
	return own(m)->notes != NULL;
}

void set_notes_end(struct mirror *m)
{
	free(own(m)->notes);
	own(m)->notes = NULL;
}

void set_note_hear(const struct mirror_replica *r, const struct view *kept)
{
	const struct mirror *m = r->m;
	assert(set_notes_are_needed(m) && replica_is_in_sync(r));
	struct note *note = &own(m)->notes[replica_index(r)];
	if (!kept) { /* it may be the only one to know that a rebuilding replica was dropped */
		if (m->set->view.has_majority_rule && !note->is_read)
			note->dropped = replicas_rebuilding(m);
		return;
	}
	if (kept->epoch < note->epoch)
		return;
	*note = (struct note){true, kept->epoch, kept->epoch > note->epoch ? 0 : note->dropped};
	for (uint32_t i = 0; i < kept->replica_count; i++) {
		const struct mirror_replica *dropped = replica_in_pool(m, &kept->replicas[i].pool_id);
		if (dropped && (kept->dropped >> i & 1))
			note->dropped |= dropped->bit;
	}
}

uint32_t set_notes_unread(const struct mirror *m)
{
	uint32_t unread = 0;
	for_each_replica (r, m, own(m)->notes ? m->set->in_sync : 0)
		unread |= own(m)->notes[replica_index(r)].is_read ? 0 : r->bit;
	return unread;
}

uint32_t set_inherited_drops(const struct mirror *m)
{
	const struct note *notes = own(m)->notes;
	uint32_t dropped = 0;
	uint64_t latest = 0;
	if (!notes)
		return 0;
	for (uint32_t i = 0; i < VIEW_REPLICAS_MAX; i++)
		latest = u64_max(latest, notes[i].epoch);
	for (uint32_t i = 0; i < VIEW_REPLICAS_MAX; i++)
		if ((m->set->in_sync >> i & 1) && (notes[i].epoch == latest || !notes[i].is_read))
			dropped |= notes[i].dropped;
	return dropped & m->set->active;
}

void set_note_write(const struct mirror *m, struct view *view)
{
	view->dropped = (uint8_t)(m->set->dropped | set_inherited_drops(m));
	for_each_replica (r, m, m->set->dropped_in_sync)
		view->replicas[replica_index(r)] =
			(struct view_replica){.pool_id = r->pool_id, .role = VIEW_MEMBER};
}

/* ---- snapshots ---- */

void layer_name_of(const struct uuid *id, char name[POOL_NAME_MAX + 1])
{
	char text[UUID_TEXT_LEN + 1];
	uuid_format(id, text);
	snprintf(name, POOL_NAME_MAX + 1, "~%.8s%.4s", text, text + 9);
}

const struct replica_layer *snapshot_by_id(const struct mirror *m, const struct uuid *id)
{
	const size_t i = layer_index(m->set->snapshots, m->set->snapshot_count, id);
	return i < m->set->snapshot_count ? &m->set->snapshots[i] : NULL;
}

struct uuid snapshot_latest_id(const struct mirror *m)
{
	return m->set->snapshot_count ? m->set->snapshots[m->set->snapshot_count - 1].id : (struct uuid){0};
}

void snapshots_reset(struct mirror *m)
{
	struct set *s = &own(m)->pub;
	s->snapshot_count = s->marker_count = s->point_count = 0;
	s->snapshots_are_known = true;
}

void snapshot_add(struct mirror *m, const struct uuid *id, const char *name, uint64_t size_bytes,
		  uint64_t created_wall_ns)
{
	struct set *s = &own(m)->pub;
	if (snapshot_by_id(m, id))
		return;
	ARRAY_MAKE_SPACE(s->snapshots, s->snapshot_count, own(m)->snapshot_capacity);
	struct replica_layer *layer = &s->snapshots[s->snapshot_count++];
	*layer = (struct replica_layer){
		.id = *id, .size_bytes = size_bytes, .created_wall_ns = created_wall_ns};
	strncpy(layer->name, name, POOL_NAME_MAX);
	s->marker_count += incomplete_name_is(name);
	s->point_count += point_snapshot_name_is(name);
}

void snapshot_remove(struct mirror *m, const struct uuid *id)
{
	struct set *s = &own(m)->pub;
	const size_t i = layer_index(s->snapshots, s->snapshot_count, id);
	if (i == s->snapshot_count)
		return;
	s->marker_count -= incomplete_name_is(s->snapshots[i].name);
	s->point_count -= point_snapshot_name_is(s->snapshots[i].name);
	memmove(&s->snapshots[i], &s->snapshots[i + 1], (--s->snapshot_count - i) * sizeof(*s->snapshots));
}

void snapshot_name_change(struct mirror *m, const struct uuid *id, const char *name)
{
	struct replica_layer *layer = (struct replica_layer *)snapshot_by_id(m, id);
	if (!layer)
		return;
	assert(incomplete_name_is(layer->name) == incomplete_name_is(name));
	strncpy(layer->name, name, POOL_NAME_MAX);
}

bool mirror_is_incomplete(const struct mirror *m)
{
	RT_CLAIM(m->rt);
	return m->set->marker_count > 0;
}

const struct uuid *mirror_engine_id(const struct mirror *m)
{
	RT_CLAIM(m->rt);
	return &m->options.engine_id;
}

uint64_t mirror_history(const struct mirror *m)
{
	RT_CLAIM(m->rt);
	return uuid_hash(&m->options.engine_id) + m->set->salvages;
}

bool mirror_snapshots_are_known(const struct mirror *m)
{
	RT_CLAIM(m->rt);
	return m->set->snapshots_are_known;
}

bool mirror_has_snapshot(const struct mirror *m, struct incarnation snapshot)
{
	RT_CLAIM(m->rt);
	const struct replica_layer *found = snapshot_by_id(m, &snapshot.id);
	return found && incarnation_equal(INCARNATION_OF(found), snapshot);
}

static void snapshots_walk(const struct mirror *m, bool with_hidden,
			   bool (*fn)(void *ctx, const struct replica_layer *layer), void *ctx)
{
	struct replica_layer *layers; /* a copy, so that the engine's reactor does not wait for `fn` */
	size_t count;
	{
		RT_CLAIM(m->rt);
		count = m->set->snapshot_count;
		if (!count)
			return;
		layers = memcpy(mem_alloc(count * sizeof(*layers)), m->set->snapshots,
				count * sizeof(*layers));
	}
	for (size_t i = 0; i < count; i++)
		if ((with_hidden || !point_snapshot_name_is(layers[i].name)) && !fn(ctx, &layers[i]))
			break;
	free(layers);
}

void mirror_snapshot_walk(const struct mirror *m, bool (*fn)(void *ctx, const struct replica_layer *layer),
			  void *ctx)
{
	snapshots_walk(m, false, fn, ctx);
}

void mirror_snapshot_walk_any(const struct mirror *m,
			      bool (*fn)(void *ctx, const struct replica_layer *layer), void *ctx)
{
	snapshots_walk(m, true, fn, ctx);
}
