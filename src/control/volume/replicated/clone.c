/*
 * clone.c: a clone is a replicated volume of its own, whose replicas begin on the origin's snapshot, each in the same pool.
 *
 *     one transaction         stores the clone with its origin, its name and its first set: a replica in each pool that has one of the origin,
 *                             in sync where that one is in sync now, and offline elsewhere
 *     then its keeper         makes the in-sync ones on the snapshot's layer, which copies nothing. One that cannot be made while another was
 *                             is offline too. Then the record says that the clone is live
 *     from then on            its engine makes the offline ones: on that layer if the pool has it, and else by a rebuild
 *
 * A crash anywhere is finished at the next start, and a repeat under the same id changes nothing. Neither the snapshot nor its volume is deleted
 * until the in-sync replicas are made. After that a clone needs nobody: its pools keep the layers that it reads, without names.
 */
#include "control/volume/replicated/replicated.h"

#include "base/log.h"
#include "base/size.h"
#include "control/context/node_impl.h"
#include "control/record/node_bounds.h"

static constexpr uint32_t RECORD_TRIES = 5;

/* ---- on record ---- */

static bool is_being_cloned(const struct node *n, const struct uuid *volume_id, const struct uuid *layer_id)
{
	const struct replicated *v = replicated_find(n, volume_id);
	const struct fact_volume *f;
	if (v && v->clones_begun > 0)
		return true;
	list_for_each (f, &n->meta->facts.volumes, link) {
		if (f->state == FACT_CREATING && uuid_equal(&f->origin_volume_id, volume_id) &&
		    (!layer_id || uuid_equal(&f->origin_layer_id, layer_id)))
			return true;
	}
	return false;
}

int replicated_clones_check(const struct node *n, const struct uuid *volume_id, const struct uuid *layer_id,
			    const char *name, struct node_why *why)
{
	if (!is_being_cloned(n, volume_id, layer_id))
		return 0;
	why_set(why, OXE_BUSY, "a clone of \"%s\" is being created", name);
	why_hint(why, "try again when 'oxbow volume list' no longer shows it as creating");
	return OXE_BUSY;
}

/* As the engine knows it now. */
static void view_of_clone(const struct replicated *origin, const struct uuid *id, struct view *view)
{
	struct mirror_status s;
	mirror_status(origin->mirror, &s);
	*view = (struct view){.volume_id = *id, .epoch = 1, .replica_count = s.copy_count};
	for (uint32_t i = 0; i < s.copy_count; i++)
		view->replicas[i] = (struct view_replica){
			.pool_id = s.copies[i].pool_id,
			.role = s.copies[i].role == VIEW_MEMBER ? VIEW_MEMBER : VIEW_ABSENT};
}

/* The origin's record may change for other reasons meanwhile; but that it is deleted, or served elsewhere, must not go unseen. */
static int clone_record(struct node *n, const struct replicated *origin, struct fact_volume *f,
			struct node_why *why)
{
	struct view *view = mem_zalloc(sizeof(*view));
	int err = OXE_DIFFERS;
	view_of_clone(origin, &f->id, view);
	wish_minimum_follow(&f->wish, view->replica_count, view_count(view, VIEW_MEMBER));
	for (uint32_t i = 0; f->wish.replicas && i < view->replica_count; i++)
		f->placed[f->placed_count++] = view->replicas[i].pool_id;
	for (uint32_t i = 0; err == OXE_DIFFERS && i < RECORD_TRIES; i++) {
		const struct fact_volume *from = facts_volume(&n->meta->facts, &origin->id);
		f->key = data_key_get(origin)->key; /* V18: a rotation may have finished since the last try */
		err = replicated_name_is_free(n, f->name, nullptr, why);
		if (!err && (!from || from->state != FACT_LIVE || !uuid_equal(&from->home_id, &n->id)))
			err = why_set(why, OXE_NOTREADY, "volume \"%s\" was changed concurrently",
				      origin->name);
		if (!err)
			err = bounds_volume_check(&n->meta->facts, &n->id, view, why);
		if (!err)
			err = replicated_record_create(n, f, view, from, why);
	}
	free(view);
	return err;
}

static int clone_anew(struct node *n, const struct replicated *origin, const struct replica_layer *layer,
		      const struct volume_spec *spec, bool full_copy, struct node_why *why)
{
	struct mirror_status s;
	mirror_status(origin->mirror, &s);
	struct fact_volume f = {.id = spec->id,
				.home_id = n->id,
				.size_bytes = spec->size_bytes ? spec->size_bytes : layer->size_bytes,
				.lba_bytes = s.lba_bytes,
				.state = FACT_CREATING,
				.created_wall_ns = rt_wall_ns(n->options.rt),
				.origin_volume_id = origin->id,
				.origin_layer_id = layer->id,
				.requests.made = spec->request,
				.is_flat = full_copy};
	const struct fact_volume *from = facts_volume(&n->meta->facts, &origin->id);
	if (from)
		f.wish = from->wish;
	if (from && from->wish.automatic_from)
		memcpy(f.first_pool, from->first_pool, sizeof(f.first_pool));
	memcpy(f.name, spec->name, sizeof(f.name));
	f.replaced_wall_ns = f.created_wall_ns; /* shuts out the clients of a deleted volume with this id */
	if (f.size_bytes < layer->size_bytes)
		return why_set(why, OXE_INVAL, "a clone must be at least as large as its snapshot (%s)",
			       size_format(layer->size_bytes, (char[SIZE_TEXT_MAX]){0}));
	if (spec->lba_bytes && spec->lba_bytes != s.lba_bytes)
		return why_set(why, OXE_INVAL, "a clone must have the block size of its origin (%u bytes)",
			       s.lba_bytes);
	int err = replicated_reaps_are_over(n, &f.id, why);
	if (!err)
		err = clone_record(n, origin, &f, why);
	if (!err)
		LOG_INFO("volume.cloned", "replicated volume cloned from a snapshot", F_UUID("volume", &f.id),
			 F_STR("volume_name", f.name), F_UUID("origin", &origin->id),
			 F_UUID("snapshot", &layer->id));
	return err;
}

/* While it is counted no snapshot of the origin is deleted. */
static int clone_begun(struct node *n, const struct replicated *origin, const struct replica_layer *layer,
		       const struct volume_spec *spec, bool full_copy, bool *created, struct node_why *why)
{
	const struct fact_volume *f = facts_volume(&n->meta->facts, &spec->id);
	*created = !f;
	if (f)
		return replicated_rival_check(f, spec, why);
	if (origin->deletions_begun > 0)
		return why_set(why, OXE_BUSY, "a snapshot of \"%s\" is being deleted", origin->name);
	replicated_snapshot_work_count(origin, 1, 0);
	int err = clone_anew(n, origin, layer, spec, full_copy, why);
	replicated_snapshot_work_count(origin, -1, 0);
	return err;
}

int replicated_clone(struct node *n, const char *snapshot_ref, const struct volume_spec *spec, bool full_copy,
		     bool *created, struct node_volume *out, struct node_why *why)
{
	struct replica_layer layer;
	const struct replicated *origin;
	int err = replicated_snapshot_enter(n, snapshot_ref, &origin, &layer, why);
	if (err)
		return err;
	err = snapshot_marker_check(origin->name, layer.name, why);
	if (!err)
		err = clone_begun(n, origin, &layer, spec, full_copy, created, why);
	replicated_release(origin, err);
	if (err)
		return err;
	/* A repeat was passed on to the origin's primary, and cannot be passed on again to the clone's. */
	const struct fact_volume *f = facts_volume(&n->meta->facts, &spec->id);
	if (f && f->state == FACT_LIVE && !uuid_equal(&f->home_id, &n->id))
		return replicated_get(n, &spec->id, out, why);
	err = replicated_serve_wait(n, &spec->id, why);
	if (err == OXE_NOENT) {
		why_set(why, err,
			"the clone was cancelled: it was deleted, or its snapshot moved or was removed");
		why_hint(why, "try again; 'oxbow events --about %s' shows the cause", spec->name);
	}
	return err ? err : replicated_get(n, &spec->id, out, why);
}

/* ---- made to depend on nothing ---- */

static int edit_flat(struct fact_volume *f, const void *arg, struct node_why *)
{
	f->is_flat = *(const bool *)arg;
	return 0;
}

int replicated_flatten(struct node *n, const struct uuid *id, bool start, struct node_why *why)
{
	const struct replicated *v;
	int err = replicated_engine_enter(n, id, &v, why);
	if (err)
		return err;
	const struct fact_volume *f = facts_volume(&n->meta->facts, id);
	bool is_clone = f && !uuid_is_nil(&f->origin_layer_id);
	if (is_clone && f->is_flat != start)
		err = replicated_record_edit(n, id, edit_flat, &start, why); /* f is over */
	if (!err && is_clone) {
		if (v->mirror) /* else it stopped meanwhile, and the next engine goes by the record */
			mirror_flatten(v->mirror, start);
		LOG_INFO("volume.flatten", start ? "flattening started" : "flattening cancelled",
			 F_UUID("volume", &v->id), F_STR("volume_name", v->name));
	}
	return replicated_release(v, err);
}
