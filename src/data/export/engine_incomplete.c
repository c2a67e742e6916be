/* engine_incomplete.c: finds a volume's marker, and refuses clients because of it. See engine_incomplete.h. */
#include "data/export/engine_incomplete.h"

#include "data/export/engine_internal.h"

static bool layer_decode(void *marker, const struct replica_layer *layer)
{
	return !incomplete_decode(layer->name, &layer->id, marker);
}

static bool snapshot_decode(void *marker, const struct snapshot_info *snapshot)
{
	return !incomplete_decode(snapshot->name, &snapshot->id, marker);
}

bool engine_marker_find(const struct engine_target *t, struct incomplete *out)
{
	*out = (struct incomplete){0};
	if (!t->mirror)
		snapshot_walk(t->pool, &t->volume_id, snapshot_decode, out);
	else if (mirror_is_incomplete(t->mirror->mirror))
		mirror_snapshot_walk(t->mirror->mirror, layer_decode, out);
	return !uuid_is_nil(&out->snapshot_id);
}

bool engines_incomplete_get(struct engines *set, const struct uuid *volume_id, struct incomplete *out)
{
	struct engine_target target;
	*out = (struct incomplete){0};
	return engine_resolve_volume(set, volume_id, &target) == 0 && engine_marker_find(&target, out);
}

/* A restore or an import creates its volume as oxbow.incomplete.NAME.HASH, and renames it once it has its marker. */
static bool awaits_marker(const struct engine_target *t)
{
	const char *slash = strchr(t->name, '/'), *name = slash ? slash + 1 : t->name;
	const char *hash = strrchr(name, '.');
	return incomplete_name_is(name) && strlen(hash + 1) == 8 && strspn(hash + 1, "0123456789abcdef") == 8;
}

bool engine_is_incomplete(const struct engine_target *t)
{
	struct incomplete marker;
	bool has_marker = engine_marker_find(t, &marker);
	if (engine_target_is_snapshot(t))
		return has_marker && uuid_equal(&t->id, &marker.snapshot_id);
	return has_marker ? !incomplete_is_instant(marker.kind) : awaits_marker(t);
}

int engine_incomplete_check(const struct engines *set, const struct engine_target *t)
{
	bool is_reserved = !engine_target_is_snapshot(t) && engines_is_reserved(set, &t->volume_id);
	return is_reserved || engine_is_incomplete(t) ? OXE_BUSY : 0;
}

void engines_reserve(struct engines *set, const struct uuid *volume_id, struct engine_reservation *r)
{
	r->volume_id = *volume_id;
	list_add_tail(&set->reservations, &r->link);
}

void engines_unreserve(struct engine_reservation *r)
{
	list_del(&r->link);
}

bool engines_is_reserved(const struct engines *set, const struct uuid *volume_id)
{
	const struct engine_reservation *r;
	list_for_each (r, &set->reservations, link)
		if (uuid_equal(&r->volume_id, volume_id))
			return true;
	return false;
}
