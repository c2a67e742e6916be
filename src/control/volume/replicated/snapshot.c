/* snapshot.c: snapshots of replicated volumes, and extents. No record lists snapshots, so only the primary's engine knows them. */
#include "control/volume/replicated/replicated.h"

#include "base/bytes.h"
#include "base/log.h"
#include "base/prng.h"
#include "control/context/node_impl.h"
#include "data/replication/incomplete.h"

#include <stdio.h>

static constexpr uint64_t PING_NS = 250 * NS_PER_MS; /* a list should be prompt while a node is down */

/* ---- finding one ---- */

struct layer_search {
	const char *name; /* or */
	const struct uuid *id;
	struct replica_layer *found;
	bool is_found;
};

static bool layer_look(void *ctx, const struct replica_layer *layer)
{
	struct layer_search *s = ctx;
	bool is_it = s->id ? uuid_equal(s->id, &layer->id) : strcmp(s->name, layer->name) == 0;
	if (is_it) {
		*s->found = *layer;
		s->is_found = true;
	}
	return !is_it;
}

static bool layer_find(const struct replicated *v, const char *name, struct replica_layer *out)
{
	struct uuid id;
	struct layer_search s = {.name = name, .found = out};
	if (!v->mirror)
		return false;
	mirror_snapshot_walk(v->mirror, layer_look, &s);
	if (!s.is_found && uuid_parse(name, &id) == 0) {
		s.id = &id;
		mirror_snapshot_walk(v->mirror, layer_look, &s);
	}
	return s.is_found;
}

/* The volume of "VOLUME@SNAPSHOT", or the one that has a snapshot of this uuid. */
static const struct fact_volume *volume_by_snapshot(const struct node *n, const char *ref,
						    const char **snapshot)
{
	char volume[CLAIM_SIZE];
	const char *at = strchr(ref, '@');
	struct replica_layer layer;
	const struct replicated *v;
	struct uuid id;
	*snapshot = at ? at + 1 : ref;
	if (at && (size_t)(at - ref) >= sizeof(volume))
		return nullptr;
	if (at) {
		snprintf(volume, sizeof(volume), "%.*s", (int)(at - ref), ref);
		return replicated_by_ref(n, volume);
	}
	if (uuid_parse(ref, &id) != 0)
		return nullptr;
	replicated_for_each (v, n) {
		if (layer_find(v, ref, &layer))
			return facts_volume(&n->meta->facts, &v->id);
	}
	return nullptr;
}

/* By its name or uuid, or by a whole reference, which must name this volume. */
static bool own_layer_find(const struct replicated *v, const char *ref, struct replica_layer *out)
{
	const char *name = ref;
	if (strchr(ref, '@')) {
		const struct fact_volume *f = volume_by_snapshot(v->node, ref, &name);
		if (!f || !uuid_equal(&f->id, &v->id))
			return false;
	}
	return layer_find(v, name, out);
}

bool replicated_has_snapshot(const struct node *n, const char *ref)
{
	const char *snapshot;
	return volume_by_snapshot(n, ref, &snapshot) != nullptr;
}

int replicated_snapshot_enter(struct node *n, const char *ref, const struct replicated **v,
			      struct replica_layer *layer, struct node_why *why)
{
	const char *name;
	const struct fact_volume *f = volume_by_snapshot(n, ref, &name);
	if (!f) {
		why_set(why, OXE_NOENT, "snapshot \"%.120s\" not found", ref);
		return OXE_NOENT;
	}
	struct uuid id = f->id;
	int err = replicated_engine_enter(n, &id, v, why);
	if (err || layer_find(*v, name, layer))
		return err;
	why_set(why, OXE_NOENT, "volume \"%s\" has no snapshot \"%.80s\"", (*v)->name, name);
	why_hint(why, "see 'oxbow snapshot list %s'", (*v)->name);
	(void)replicated_release(*v, 0);
	return OXE_NOENT;
}

/* ---- taken, shown, renamed, deleted, gone back to ---- */

/* What its layer is in a pool. Layers of the system below it are nobody's parents. */
static void usage_fill(const struct replicated *v, struct node_snapshot *out)
{
	struct snapshot_info here, below;
	const struct pool *pool = replicated_member_here(v->node, &v->id);
	out->lacks_usage = !pool || layer_get_any(pool, &out->info.id, &here) != 0;
	if (out->lacks_usage)
		return;
	out->info.own_bytes = here.own_bytes;
	out->info.child_count = here.child_count;
	out->info.parent_id = here.parent_id;
	while (layer_get_any(pool, &out->info.parent_id, &below) == 0 && pool_name_is_system(below.name))
		out->info.parent_id = below.parent_id;
}

static void snapshot_describe(const struct replicated *v, const struct replica_layer *layer,
			      struct node_snapshot *out)
{
	*out = (struct node_snapshot){
		.info = {.id = layer->id,
			 .volume_id = v->id,
			 .size_bytes = layer->size_bytes,
			 .created_wall_ns = layer->created_wall_ns,
			 .open_count = engines_open_count(v->node->options.engines, &layer->id)}};
	memcpy(out->info.name, layer->name, sizeof(out->info.name));
	snprintf(out->volume_name, sizeof(out->volume_name), "%s", v->name);
	usage_fill(v, out);
}

int replicated_snapshot_create(struct node *n, const struct uuid *volume_id, const struct uuid *id,
			       const char *name, bool *created, uint64_t *pause_ns, struct node_snapshot *out,
			       struct node_why *why)
{
	struct replica_layer layer;
	const struct replicated *v;
	char text[UUID_TEXT_LEN + 1];
	int err = replicated_engine_enter(n, volume_id, &v, why);
	if (err)
		return err;
	*created = !layer_find(v, uuid_format(id, text), &layer);
	err = *created ? volume_complete_check(n, &v->id, v->name, "take a snapshot of", why) : 0;
	if (!err)
		err = replicated_resync_check(n, volume_id, REPLICATED_RESYNC_PATIENCE_S,
					      "take a snapshot of", why);
	if (err)
		return replicated_release(v, err);
	err = mirror_snapshot(v->mirror, id, name, pause_ns);
	err = replicated_engine_said(why, err, v->name, "take a snapshot of");
	if (err == OXE_TOOBIG) {
		err = why_set(why, OXE_NOSPC,
			      "\"%s\" has %u snapshots, which is the limit for a replicated volume", v->name,
			      MIRROR_SNAPSHOTS_MAX);
		why_hint(why, "delete some first; see 'oxbow snapshot list %s'", v->name);
	}
	if (!err && *created)
		LOG_INFO("snapshot.created", "snapshot created", F_UUID("snapshot", id),
			 F_STR("snapshot_name", name), F_UUID("volume", &v->id),
			 F_STR("volume_name", v->name), F_U64("pause_us", *pause_ns / NS_PER_US));
	if (!err && !layer_find(v, text, &layer))
		err = why_set(why, OXE_NOENT, "the snapshot was just deleted");
	if (!err)
		snapshot_describe(v, &layer, out);
	node_volumes_changed(n);
	return replicated_release(v, err);
}

int replicated_snapshot_get(struct node *n, const char *ref, struct node_snapshot *out, struct node_why *why)
{
	struct replica_layer layer;
	const struct replicated *v;
	int err = replicated_snapshot_enter(n, ref, &v, &layer, why);
	if (err)
		return err;
	snapshot_describe(v, &layer, out);
	return replicated_release(v, 0);
}

static int edit_former_name(struct fact_volume *f, const void *arg, struct node_why *)
{
	const struct replica_layer *layer = arg;
	former_name_add(&f->requests, &INCARNATION_OF(layer), layer->name);
	return 0;
}

int replicated_snapshot_rename(struct node *n, const char *ref, const char *name, struct node_snapshot *out,
			       struct node_why *why)
{
	struct replica_layer layer;
	const struct replicated *v;
	int err = replicated_snapshot_enter(n, ref, &v, &layer, why);
	if (err)
		return err;
	if (snapshot_marker_check(v->name, layer.name, why))
		return replicated_release(v, OXE_BUSY);
	const struct replica_layer before = layer;
	const struct uuid volume_id = v->id;
	err = mirror_layer_rename(v->mirror, &layer.id, name);
	err = replicated_engine_said(why, err, v->name, "rename a snapshot of");
	if (!err) {
		LOG_INFO("snapshot.renamed", "snapshot renamed", F_UUID("snapshot", &layer.id),
			 F_STR("snapshot_name", name), F_STR("old_name", layer.name));
		snprintf(layer.name, sizeof(layer.name), "%s", name);
		snapshot_describe(v, &layer, out);
	}
	node_volumes_changed(n);
	err = replicated_release(v, err);
	if (!err && node_meta_is_usable(n)) /* a rename does not need the metastore, so this cannot fail it */
		(void)!replicated_record_edit(n, &volume_id, edit_former_name, &before,
					      &(struct node_why){0});
	return err;
}

int replicated_snapshot_delete(struct node *n, const char *ref, struct node_why *why)
{
	struct replica_layer layer;
	const struct replicated *v;
	int err = replicated_snapshot_enter(n, ref, &v, &layer, why);
	if (err)
		return err;
	err = replicated_clones_check(n, &v->id, &layer.id, layer.name, why);
	if (!err)
		err = snapshot_marker_check(v->name, layer.name, why);
	if (!err)
		err = snapshot_source_check(n, &v->id, v->name, &layer.id, why);
	if (err)
		return replicated_release(v, err);
	replicated_snapshot_work_count(v, 0, 1);
	err = mirror_layer_delete(v->mirror, &layer.id);
	replicated_snapshot_work_count(v, 0, -1);
	err = replicated_engine_said(why, err, v->name, "delete a snapshot of");
	if (!err && !standby_point_name_is(layer.name))
		LOG_INFO("snapshot.deleted", "snapshot deleted; its layer is being merged in the background",
			 F_UUID("snapshot", &layer.id), F_STR("snapshot_name", layer.name),
			 F_UUID("volume", &v->id), F_STR("volume_name", v->name));
	node_volumes_changed(n);
	return replicated_release(v, err);
}

int replicated_snapshot_usage(struct node *n, const char *ref, struct node_snapshot *out,
			      struct snapshot_usage *usage, struct node_why *why)
{
	struct replica_layer layer;
	const struct replicated *v;
	int err = replicated_snapshot_enter(n, ref, &v, &layer, why);
	if (err)
		return err;
	err = mirror_layer_usage(v->mirror, &layer.id, usage);
	err = replicated_engine_said(why, err, v->name, "count the snapshot usage of");
	snapshot_describe(v, &layer, out);
	return replicated_release(v, err);
}

int node_volume_primary_check(struct node *n, const char *ref, struct node_why *why)
{
	const struct fact_volume *f = replicated_by_ref(n, ref);
	const struct replicated *v = f ? replicated_find(n, &f->id) : nullptr;
	if (!v || !v->mirror || !mirror_snapshots_are_known(v->mirror))
		return 0;
	const struct uuid id = v->id;
	if (!mirror_is_deposed(v->mirror, rt_now_ns(n->options.rt) + PING_NS))
		return 0;
	int err = replicated_engine_enter(n, &id, &v, why);
	return err ? err : replicated_release(v, 0);
}

struct snapshot_walk {
	const struct replicated *v;
	bool (*fn)(void *ctx, const struct node_snapshot *s);
	void *ctx;
};

static bool snapshot_walked(void *ctx, const struct replica_layer *layer)
{
	struct snapshot_walk *w = ctx;
	struct node_snapshot s;
	snapshot_describe(w->v, layer, &s);
	return w->fn(w->ctx, &s);
}

int replicated_snapshot_walk(struct node *n, const struct uuid *volume_id,
			     bool (*fn)(void *ctx, const struct node_snapshot *s), void *ctx,
			     struct node_why *why)
{
	const struct replicated *v = replicated_find(n, volume_id);
	bool is_known = v && v->mirror && mirror_snapshots_are_known(v->mirror);
	int err = is_known ? 0 : replicated_engine_enter(n, volume_id, &v, why);
	if (err)
		return err;
	struct snapshot_walk w = {v, fn, ctx};
	mirror_snapshot_walk(v->mirror, snapshot_walked, &w);
	return is_known ? 0 : replicated_release(v, 0);
}

/*
 * The in-sync set remembers only the head's id of the last revert. So that id is the request's, XORed with two parts of its digest and with a
 * check of those. A repeat recognises it even if the snapshot is gone. This is stored: every release must compute the same.
 */
static struct uuid revert_head_id(struct uuid request_id, uint64_t digest)
{
	const le64 mask[2] = {le64_of(digest), le64_of(hash_u64(digest))};
	for (size_t i = 0; i < sizeof(request_id.b); i++)
		request_id.b[i] ^= mask[i / sizeof(le64)].b[i % sizeof(le64)];
	return request_id;
}

/* Whether the last revert had this id. *digest is then that of its snapshot, or 0 if it has stored the plain id. */
static bool revert_is_repeated(const struct replicated *v, const struct uuid *request_id, uint64_t *digest)
{
	struct uuid last_id;
	le64 first_half;
	(void)mirror_last_revert(v->mirror, &last_id);
	for (size_t i = 0; i < sizeof(le64); i++)
		first_half.b[i] = last_id.b[i] ^ request_id->b[i];
	*digest = le64_get(first_half);
	const struct uuid expected_id = revert_head_id(*request_id, *digest);
	return uuid_equal(&expected_id, &last_id);
}

bool replicated_revert_is_repeat(const struct node *n, const struct uuid *id, const struct uuid *head_id)
{
	const struct replicated *v = replicated_find(n, id);
	uint64_t digest;
	return v && v->mirror && revert_is_repeated(v, head_id, &digest);
}

int replicated_revert(struct node *n, const struct uuid *volume_id, const char *snapshot,
		      const struct uuid *head_id, struct node_why *why)
{
	struct replica_layer layer;
	const struct replicated *v;
	int err = replicated_engine_enter(n, volume_id, &v, why);
	if (err)
		return err;
	uint64_t digest;
	const bool is_repeat = revert_is_repeated(v, head_id, &digest);
	const bool is_found = own_layer_find(v, snapshot, &layer);
	const struct request_match r = revert_request(snapshot, is_found ? &INCARNATION_OF(&layer) : nullptr,
						      (struct incarnation){0});
	const struct request_digest made = {
		{[REQUEST_REFERENCES] = (uint32_t)(digest >> 32), [REQUEST_SOURCE] = (uint32_t)digest}};
	const bool is_same = is_repeat && request_is_repeat(&r, &made);
	if (!is_found && is_same) /* deleted or renamed since */
		return replicated_release(v, 0);
	if (!is_found) {
		why_set(why, OXE_NOENT, "volume \"%s\" has no snapshot \"%.80s\"", v->name, snapshot);
		why_hint(why, "see 'oxbow snapshot list %s'", v->name);
		return replicated_release(v, OXE_NOENT);
	}
	if (is_repeat && !is_same)
		return replicated_release(v, revert_refuse(v->name, why));
	err = volume_complete_check(n, &v->id, v->name, "revert", why);
	if (err)
		return replicated_release(v, err);
	if (engines_is_open(n->options.engines, &v->id) && !is_repeat) {
		why_set(why, OXE_BUSY, "cannot revert volume \"%s\" while it is in use", v->name);
		why_hint(why, "disconnect its clients first; see 'oxbow volume clients %s'", v->name);
		return replicated_release(v, OXE_BUSY);
	}
	if (!is_repeat)
		digest = uuid_is_nil(head_id) ? 0
					      : (uint64_t)r.digest.parts[REQUEST_REFERENCES] << 32 |
							r.digest.parts[REQUEST_SOURCE];
	const struct uuid stored_id = revert_head_id(*head_id, digest);
	err = mirror_revert(v->mirror, &layer.id, &stored_id, nullptr);
	if (err == OXE_BUSY) /* control/restore reverts to an older one by copying */
		return replicated_release(v, why_set(why, err, "\"%s\" is not the latest snapshot of \"%s\"",
						     layer.name, v->name));
	err = replicated_engine_said(why, err, v->name, "revert");
	if (!err)
		LOG_INFO("volume.reverted", "volume reverted to a snapshot", F_UUID("volume", &v->id),
			 F_STR("volume_name", v->name), F_UUID("snapshot", &layer.id),
			 F_UUID("head", head_id));
	if (!err)
		err = replicated_size_record(v, why);
	return replicated_release(v, err);
}

/* ---- extents ---- */

/* `since` by its name, uuid or whole reference; "": none. */
static int since_find(const struct replicated *v, const char *since, struct uuid *id, struct node_why *why)
{
	struct replica_layer layer;
	if (!*since)
		return 0;
	if (!own_layer_find(v, since, &layer))
		return why_set(why, OXE_NOENT, "volume \"%s\" has no snapshot \"%.80s\"", v->name, since);
	*id = layer.id;
	return 0;
}

static int export_enter(struct node *n, const char *ref, const struct replicated **v,
			struct replica_layer *layer, bool *is_snapshot, struct node_why *why)
{
	const struct fact_volume *f = replicated_by_ref(n, ref);
	*is_snapshot = !f;
	if (!f)
		return replicated_snapshot_enter(n, ref, v, layer, why);
	struct uuid id = f->id;
	layer->size_bytes = f->size_bytes;
	return replicated_engine_enter(n, &id, v, why);
}

int replicated_extents(struct node *n, const char *ref, const char *since, uint64_t offset_bytes,
		       uint64_t len_bytes, struct vol_extent *extents, size_t max_extents,
		       size_t *extent_count, uint64_t *end_bytes, struct node_why *why)
{
	struct replica_layer layer;
	struct uuid since_id;
	const struct replicated *v;
	bool is_snapshot;
	int err = export_enter(n, ref, &v, &layer, &is_snapshot, why);
	if (err)
		return err;
	err = since_find(v, since, &since_id, why);
	if (!err && !is_snapshot)
		err = volume_complete_check(n, &v->id, v->name, "list the extents of", why);
	if (!err && offset_bytes > layer.size_bytes)
		err = why_set(why, OXE_RANGE, "offset %llu is beyond the end of the volume (%llu bytes)",
			      (unsigned long long)offset_bytes, (unsigned long long)layer.size_bytes);
	if (err)
		return replicated_release(v, err);
	len_bytes = u64_min(len_bytes, layer.size_bytes - offset_bytes);
	*end_bytes = offset_bytes + len_bytes;
	if (len_bytes)
		err = mirror_extents(v->mirror, is_snapshot ? &layer.id : nullptr,
				     *since ? &since_id : nullptr, offset_bytes, len_bytes, extents,
				     max_extents, extent_count);
	err = replicated_engine_said(why, err, ref, "list the extents of");
	if (!err && *extent_count)
		*end_bytes = extents[*extent_count - 1].offset_bytes + extents[*extent_count - 1].len_bytes;
	return replicated_release(v, err);
}

/* ---- the id of a volume or snapshot ---- */

int replicated_export_id(struct node *n, const char *ref, struct uuid *id, struct node_why *why)
{
	struct replica_layer layer;
	const struct replicated *v;
	const struct fact_volume *f = replicated_by_ref(n, ref);
	if (f) {
		*id = f->id;
		return uuid_equal(&f->home_id, &n->id) ? 0 : replicated_elsewhere(n, f, why);
	}
	int err = replicated_snapshot_enter(n, ref, &v, &layer, why);
	if (err)
		return err;
	*id = layer.id;
	return replicated_release(v, 0);
}
