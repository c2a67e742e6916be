/*
 * mirrored_clone.c: a clone of a mirrored volume is a mirrored volume of its own, whose copies begin on the origin's snapshot, each in its pool.
 *
 *     one transaction         the clone with what it is cloned from, its name, and its first view: a copy in each pool that has one of the origin;
 *                             a member where that one is a member now, absent elsewhere
 *     then, by its keeper     the members' copies, each on the snapshot's layer: O(1), copies nothing. Should one not be made while another was, it
 *                             is absent, too. Then the record says that the clone is live
 *     from then on            its engine makes the absent ones: on that layer if the pool has it, else filled with all that is read
 *
 * A crash anywhere is finished at the next start, and asking again under the same id changes nothing. The snapshot has to stay until the members have
 * been made, so neither it nor its volume is deleted meanwhile. After that a clone needs nobody: its pools keep the layers it reads, nameless.
 */
#include "control/volume/mirrored/mirrored.h"

#include "base/log.h"
#include "base/size.h"
#include "control/context/node_impl.h"
#include "control/record/node_bounds.h"

#define RECORD_TRIES 5u
#define ORIGIN_TRIES 2u /* before a snapshot that no replica's pool has is believed to be gone */
#define MEMBER_TRIES 5u /* before a copy that does not answer is left to the engine */

/* ---- on record ------------------------------------------------------------------------------------------------------------ */

static bool is_being_cloned(const struct node *n, const struct uuid *volume_id, const struct uuid *layer_id)
{
	const struct mirrored *v = mirrored_find(n, volume_id);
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

int mirrored_clones_check(const struct node *n, const struct uuid *volume_id, const struct uuid *layer_id,
			  const char *name, struct node_why *why)
{
	if (!is_being_cloned(n, volume_id, layer_id))
		return 0;
	why_set(why, OXE_BUSY, "a clone of \"%s\" is being created", name);
	why_hint(why, "try again when 'oxbow volume list' no longer shows it as creating");
	return OXE_BUSY;
}

/* As the engine knows it now. */
static void view_of_clone(const struct mirrored *origin, const struct uuid *id, struct view *view)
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
static int clone_record(struct node *n, const struct mirrored *origin, struct fact_volume *f,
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
		f->key = origin->key.key; /* V18: a rotation may have finished since the last try */
		err = mirrored_name_is_free(n, f->name, NULL, why);
		if (!err && (!from || from->state != FACT_LIVE || !uuid_equal(&from->home_id, &n->id)))
			err = why_set(why, OXE_NOTREADY, "volume \"%s\" was changed concurrently",
				      origin->name);
		if (!err)
			err = bounds_volume_check(&n->meta->facts, &n->id, view, why);
		if (!err)
			err = mirrored_record_create(n, f, view, from, why);
	}
	free(view);
	return err;
}

static int clone_anew(struct node *n, struct mirrored *origin, const struct replica_layer *layer,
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
	int err = mirrored_reaps_are_over(n, &f.id, why);
	if (!err)
		err = clone_record(n, origin, &f, why);
	if (!err)
		LOG_INFO("volume.cloned", "replicated volume cloned from a snapshot", F_UUID("volume", &f.id),
			 F_STR("volume_name", f.name), F_UUID("origin", &origin->id),
			 F_UUID("snapshot", &layer->id));
	return err;
}

/* While it is counted no snapshot of the origin is deleted. */
static int clone_begun(struct node *n, struct mirrored *origin, const struct replica_layer *layer,
		       const struct volume_spec *spec, bool full_copy, bool *created, struct node_why *why)
{
	const struct fact_volume *f = facts_volume(&n->meta->facts, &spec->id);
	*created = !f;
	if (f)
		return mirrored_rival_check(f, spec, why);
	if (origin->deletions_begun > 0)
		return why_set(why, OXE_BUSY, "a snapshot of \"%s\" is being deleted", origin->name);
	origin->clones_begun++;
	int err = clone_anew(n, origin, layer, spec, full_copy, why);
	origin->clones_begun--;
	return err;
}

int mirrored_clone(struct node *n, const char *snapshot_ref, const struct volume_spec *spec, bool full_copy,
		   bool *created, struct node_volume *out, struct node_why *why)
{
	struct replica_layer layer;
	struct mirrored *origin;
	int err = mirrored_snapshot_enter(n, snapshot_ref, &origin, &layer, why);
	if (err)
		return err;
	err = snapshot_marker_check(origin->name, layer.name, why);
	if (!err)
		err = clone_begun(n, origin, &layer, spec, full_copy, created, why);
	mirrored_engine_leave(origin, err);
	if (err)
		return err;
	/* A repeat was passed on to the origin's primary, and cannot be passed on again to the clone's. */
	const struct fact_volume *f = facts_volume(&n->meta->facts, &spec->id);
	if (f && f->state == FACT_LIVE && !uuid_equal(&f->home_id, &n->id))
		return mirrored_get(n, &spec->id, out, why);
	err = mirrored_serve_wait(n, &spec->id, why);
	if (err == OXE_NOENT) {
		why_set(why, err,
			"the clone was cancelled: it was deleted, or its snapshot moved or was removed");
		why_hint(why, "try again; 'oxbow events --about %s' shows the cause", spec->name);
	}
	return err ? err : mirrored_get(n, &spec->id, out, why);
}

/* ---- the copies ----------------------------------------------------------------------------------------------------------- */

static bool will_never_be_made(int err)
{
	return err == OXE_NOENT || err == OXE_UNSUPPORTED || err == OXE_INVAL || err == OXE_CORRUPT;
}

int mirrored_leave_to_engine(struct mirrored *v, struct view *view, uint64_t revision, uint32_t made)
{
	struct view_store *views = &v->node->meta->views.store;
	for (uint32_t i = 0; i < view->replica_count; i++)
		if (!(made >> i & 1))
			view_replica_unknown(&view->replicas[i]);
	return views->swap(views, view, revision, &revision);
}

/* The origin's replicas can move away, or be removed, before the clone's are made. The clone was never served and its creation was never
 * acknowledged, so nothing is lost by deleting it; left as it is, it would keep its name and block the deletion of its origin. */
static int clone_abandon(struct mirrored *v, const struct fact_volume *f)
{
	if (!mirrored_record_cancel(v->node, &v->id))
		return OXE_NOENT;
	LOG_WARN("volume.clone_failed",
		 uuid_is_nil(&f->undeleted_from)
			 ? "The clone was cancelled: its source snapshot is no longer in the pools chosen "
			   "for it."
			 : "The volume was not undeleted: it has left the trash meanwhile.",
		 F_UUID("volume", &v->id), F_STR("volume_name", v->name),
		 F_UUID("origin", &f->origin_volume_id), F_UUID("snapshot", &f->origin_layer_id));
	return OXE_DIFFERS;
}

int mirrored_clone_make(struct mirrored *v, const struct fact_volume *f, struct view *view, uint64_t revision,
			uint32_t *failed)
{
	uint32_t made = 0, members = 0, without_origin = 0;
	int err = 0, worst = 0;
	for (uint32_t i = 0; i < view->replica_count; i++) {
		if (view->replicas[i].role != VIEW_MEMBER)
			continue;
		members |= 1u << i;
		err = mirrored_copy_make(v, f, &view->replicas[i].pool_id);
		made |= (uint32_t)!err << i;
		without_origin |= (uint32_t)(err == OXE_NOENT) << i;
		*failed = err ? i : *failed;
		worst = err && (!worst || !will_never_be_made(err)) ? err : worst;
	}
	if (made == members)
		return 0;
	if (without_origin == members && v->failures >= ORIGIN_TRIES)
		return clone_abandon(v, f);
	if (!made || (!will_never_be_made(worst) && v->failures < MEMBER_TRIES))
		return worst;
	return mirrored_leave_to_engine(v, view, revision, made);
}

/* ---- made to depend on nothing ----------------------------------------------------------------------------------------- */

static int edit_flat(struct fact_volume *f, const void *arg, struct node_why *why)
{
	(void)why;
	f->is_flat = *(const bool *)arg;
	return 0;
}

int mirrored_flatten(struct node *n, const struct uuid *id, bool start, struct node_why *why)
{
	struct mirrored *v;
	int err = mirrored_engine_enter(n, id, &v, why);
	if (err)
		return err;
	const struct fact_volume *f = facts_volume(&n->meta->facts, id);
	bool is_clone = f && !uuid_is_nil(&f->origin_layer_id);
	if (is_clone && f->is_flat != start)
		err = mirrored_record_edit(n, id, edit_flat, &start, why); /* f is over */
	if (!err && is_clone) {
		if (v->mirror) /* else it stopped meanwhile, and the next engine goes by the record */
			mirror_flatten(v->mirror, start);
		LOG_INFO("volume.flatten", start ? "flattening started" : "flattening cancelled",
			 F_UUID("volume", &v->id), F_STR("volume_name", v->name));
	}
	return mirrored_engine_leave(v, err);
}

/* Does its copy in some pool that is open here still share with another volume? */
static bool shares_here(const struct node *n, const struct uuid *id)
{
	const struct node_pool *p;
	struct volume_info info;
	list_for_each (p, &n->pools->list, link) {
		if (pool_is_open(p) && volume_get_any(p->pool, id, &info) == 0 && info.is_clone)
			return true;
	}
	return false;
}

void mirrored_clone_describe(const struct node *n, const struct fact_volume *f, struct volume_info *out)
{
	if (uuid_is_nil(&f->origin_layer_id))
		return;
	out->is_flattening = f->is_flat && shares_here(n, &f->id);
	out->is_clone = !f->is_flat || out->is_flattening;
	if (out->is_clone)
		out->origin_id = f->origin_layer_id;
}
