/*
 * cluster_catalog.c: what clients ask about a volume's snapshots, and the requests about them that must be refused.
 */
#include "sim/cluster/cluster_private.h"

#include "data/replication/mirror_changes.h"

#define EXTENTS_MAX 8u

struct listing {
	struct replica_layer layers[SNAPSHOTS_MAX];
	uint32_t count;
};

static bool listing_add(void *ctx, const struct replica_layer *layer)
{
	struct listing *l = ctx;
	assert(l->count < SNAPSHOTS_MAX);
	l->layers[l->count++] = *layer;
	return true;
}

void catalog_list_check(struct run *r, struct cluster_engine *e)
{
	const struct cluster_volume *v = e->volume;
	struct mirror_status status;
	struct listing l = {0};
	uint32_t at = 0;
	if (engine_that_serves(v, &status) != e || v->snapshot_under_way || r->rollback.is_under_way)
		return;
	mirror_snapshot_walk(e->mirror, listing_add, &l);
	for (const struct snapshot *s = v->snapshots; s < v->snapshots + v->snapshot_count; s++) {
		const struct replica_layer *layer =
			at < l.count && uuid_equal(&l.layers[at].id, &s->id) ? &l.layers[at++] : NULL;
		const char *wrong = NULL;
		if (!layer && s->image && !s->is_deleted)
			wrong = "is missing, or out of order";
		else if (layer && s->is_gone)
			wrong = "was deleted";
		else if (layer && !s->is_renamed && strcmp(layer->name, s->name) != 0)
			wrong = "has another name";
		else if (layer && (!is_a_size_of(v, layer->size_bytes) || !layer->created_wall_ns))
			wrong = "has a wrong size, or no time";
		if (wrong)
			cluster_fail(&r->cluster, "in the list of engine %llu, snapshot %s %s",
				     (unsigned long long)e->number, s->name, wrong);
	}
	if (at < l.count || !mirror_snapshots_are_known(e->mirror))
		cluster_fail(&r->cluster, "engine %llu lists a snapshot that nobody made, or knows of none",
			     (unsigned long long)e->number);
}

/* An incremental backup relies on this: what is not reported as changed since an older snapshot reads the same in both. */
static int changes_check(struct run *r, struct cluster_engine *e, const struct snapshot *older,
			 const struct snapshot *newer, struct place at)
{
	struct vol_extent extents[EXTENTS_MAX];
	size_t count = 0;
	uint64_t offset_bytes = at.first * HISTORY_SECTOR_BYTES;
	uint64_t len_bytes = u64_min(at.count * HISTORY_SECTOR_BYTES, SHAPE_SMALL_BYTES), next = offset_bytes;
	uint8_t *before = cluster_buffer(len_bytes), *after = cluster_buffer(len_bytes);
	int err = (at.first % 2 ? mirror_changes : mirror_extents)(
		e->mirror, &newer->id, &older->id, offset_bytes, len_bytes, extents, EXTENTS_MAX, &count);
	if (!err)
		err = mirror_layer_read(e->mirror, &older->id, before, offset_bytes, len_bytes);
	if (!err)
		err = mirror_layer_read(e->mirror, &newer->id, after, offset_bytes, len_bytes);
	bool is_right = err || count > 0;
	for (size_t i = 0; !err && is_right && i < count; next += extents[i++].len_bytes) {
		const struct vol_extent *x = &extents[i];
		uint64_t in = next - offset_bytes;
		is_right =
			x->offset_bytes == next && x->len_bytes > 0 && x->len_bytes <= len_bytes - in &&
			(x->flags & VOL_EXTENT_CHANGED || memcmp(before + in, after + in, x->len_bytes) == 0);
	}
	if (!is_right)
		cluster_fail(&r->cluster, "the changes from snapshot %s to %s are wrong near byte %llu",
			     older->name, newer->name, (unsigned long long)offset_bytes);
	free(before);
	free(after);
	return err;
}

static int usage_check(struct run *r, struct cluster_engine *e, const struct snapshot *s)
{
	struct snapshot_usage u;
	int err = mirror_layer_usage(e->mirror, &s->id, &u);
	if (!err && (u.exclusive_bytes + u.shared_bytes != u.referenced_bytes ||
		     u.exclusive_bytes > u.referenced_bytes || u.referenced_bytes > r->disk_bytes))
		cluster_fail(&r->cluster, "snapshot %s is said to take %llu bytes, %llu of them alone",
			     s->name, (unsigned long long)u.referenced_bytes,
			     (unsigned long long)u.exclusive_bytes);
	return err;
}

int catalog_ask(struct run *r, struct cluster_engine *e)
{
	struct cluster_volume *v = e->volume;
	struct snapshot *a = snapshot_any(r, v), *b = snapshot_any(r, v);
	if (!a || !b)
		return 0;
	struct place at = shape_place(&v->shape, r->cluster.rng, SHAPE_READ, v->shape.sizes[0]);
	a->unanswered++;
	b->unanswered++;
	int err = a == b ? usage_check(r, e, a) : changes_check(r, e, a < b ? a : b, a < b ? b : a, at);
	a->unanswered--;
	b->unanswered--;
	return err == OXE_NOENT && (a->is_deleted || b->is_deleted) ? 0 : err;
}

int catalog_mistake(struct run *r, struct cluster_engine *e)
{
	static const struct uuid unknown = {{0x0b, 0xad}};
	struct cluster_volume *v = e->volume;
	struct vol_extent extent;
	size_t count;
	uint64_t which = chance(r, 6);
	int err, expected = OXE_NOENT;
	switch (which) {
	case 0:
		err = mirror_layer_rename(e->mirror, &unknown, "other");
		break;
	case 1:
		err = mirror_revert(e->mirror, &unknown, &unknown, NULL);
		break;
	case 2:
		err = mirror_extents(e->mirror, &unknown, NULL, 0, POOL_BLOCK_BYTES, &extent, 1, &count);
		break;
	case 3:
		err = mirror_layer_rename(e->mirror, &unknown, "~internal");
		expected = OXE_INVAL;
		break;
	case 4:
		err = mirror_grow(e->mirror, v->shape.sizes[0] - POOL_BLOCK_BYTES);
		expected = OXE_INVAL;
		break;
	default:
		err = mirror_extents(e->mirror, NULL, NULL, shape_size_max(&v->shape), POOL_BLOCK_BYTES,
				     &extent, 1, &count);
		expected = OXE_RANGE;
	}
	if (err == expected)
		return 0;
	if (!err)
		cluster_fail(&r->cluster, "bad request %llu was not refused", (unsigned long long)which);
	return err;
}
