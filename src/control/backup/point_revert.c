/* point_revert.c: see point_revert.h. */
#include "control/backup/point_revert.h"

#include "control/backup/backup_impl.h"

#define LISTING_MAX_NS NS_PER_S
#define RANGES_MAX     (1u << 18)
#define EXTENTS_BATCH  512u

struct walk {
	struct point_revert *r;
	struct backups *backups;
	uint64_t size_bytes; /* of S; 0: it is yet to come */
};

static bool snapshot_note(void *ctx, const struct node_snapshot *s)
{
	struct walk *walk = ctx;
	char own_name[POOL_NAME_MAX + 1];
	const struct point_sender *sender = point_sender_find(walk->backups, &s->info.volume_id);
	if (!sender)
		return false;
	own_snapshot_name(sender->target, &s->info.id, own_name);
	const bool is_of_backup = strcmp(own_name, s->info.name) == 0 ||
				  (!point_snapshot_name_is(s->info.name) &&
				   point_group_ms(walk->backups->node, sender, &s->info.id));
	if (walk->size_bytes)
		id_push(&walk->r->passed, &s->info.id);
	if (walk->size_bytes && is_of_backup)
		walk->r->first_position = walk->r->passed.count;
	if (uuid_equal(&s->info.id, &walk->r->snapshot_id))
		walk->size_bytes = s->info.size_bytes;
	return true;
}

static int ranges_list(const struct volume_io *io, struct point_revert *r)
{
	const uint64_t until_ns = rt_now_ns(node_rt(io->node)) + LISTING_MAX_NS;
	struct vol_extent *extents = mem_alloc(EXTENTS_BATCH * sizeof(*extents));
	int err = 0;
	for (uint64_t at = 0; !err && at < io->size_bytes;) {
		size_t count = 0;
		err = r->count > RANGES_MAX || rt_now_ns(node_rt(io->node)) > until_ns
			      ? OXE_TOOBIG
			      : point_snapshot_changes(io, NULL, &r->snapshot_id, at, io->size_bytes, extents,
						       EXTENTS_BATCH, &count, &at);
		r->ranges = mem_realloc(r->ranges, (r->count + count + 1) * sizeof(*r->ranges));
		for (size_t i = 0; !err && i < count; i++)
			r->ranges[r->count++] =
				(struct point_range){extents[i].offset_bytes, extents[i].len_bytes};
	}
	free(extents);
	return err;
}

void point_revert_note(struct backups *b, const struct volume_io *volume, const struct uuid *snapshot_id)
{
	struct point_sender *s = point_sender_find(b, &volume->id);
	if (!s || volume_io_is_marked(volume))
		return;
	const uint64_t now_ns = rt_now_ns(node_rt(b->node));
	s->reverting_until_ns = now_ns + 3 * LISTING_MAX_NS;
	while ((s = point_sender_find(b, &volume->id)) && s->is_taking &&
	       rt_now_ns(node_rt(b->node)) < now_ns + LISTING_MAX_NS)
		fiber_sleep(NS_PER_MS);
	struct volume_io io = *volume;
	struct walk walk = {mem_zalloc(sizeof(*walk.r)), b};
	io.gives_way = true;
	walk.r->snapshot_id = *snapshot_id;
	if (point_snapshots_walk(&io, snapshot_note, &walk, &(struct node_why){0}) == 0 &&
	    walk.size_bytes == io.size_bytes && walk.r->first_position < walk.r->passed.count &&
	    ranges_list(&io, walk.r) == 0 && (s = point_sender_find(b, &io.id))) {
		point_revert_free(s->next_revert);
		s->next_revert = walk.r;
		return;
	}
	point_revert_free(walk.r);
}

void point_revert_free(struct point_revert *r)
{
	if (!r)
		return;
	free(r->passed.ids);
	free(r->ranges);
	free(r);
}

static bool has_from(const struct point_revert *r, size_t index, const struct uuid *id)
{
	while (index < r->passed.count && !uuid_equal(&r->passed.ids[index], id))
		index++;
	return index < r->passed.count;
}

bool point_revert_has_passed(const struct point_revert *r, const struct uuid *snapshot_id)
{
	return r && has_from(r, 0, snapshot_id);
}

bool point_revert_covers(const struct point_revert *r, const struct uuid *position_id)
{
	return r && has_from(r, r->first_position, position_id);
}

const struct point_range *point_revert_range(const struct point_revert *r, uint64_t offset_bytes)
{
	size_t low = 0;
	for (size_t high = r ? r->count : 0; low < high;) {
		const size_t middle = low + (high - low) / 2;
		if (r->ranges[middle].offset_bytes + r->ranges[middle].len_bytes > offset_bytes)
			high = middle;
		else
			low = middle + 1;
	}
	return r && low < r->count ? &r->ranges[low] : NULL;
}
