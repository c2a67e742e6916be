/* repo_point_changes.c: where a restore point differs from the backup that it stands on, so that nobody has to compare a whole volume. */
#include "backup/repo/repo_point_impl.h"

constexpr uint64_t UNITS_MAX = 64 * MiB; /* so a unit is one chunk up to 4 TiB */
constexpr uint64_t WORD_UNITS = 64;
/* A request takes about as long as reading and hashing this much, and a few are never worth that trouble. */
constexpr uint64_t REQUEST_WORTH_BYTES = MiB;
constexpr uint64_t REQUESTS_FREE = 1000;

static int part_mark(void *ctx, const struct point_part *part, struct objects_why *why)
{
	struct point_changes *c = ctx;
	if (part->step.size_bytes > c->unit_count * c->unit_bytes)
		return objects_fail(why, OXE_DIFFERS, "A restore point is larger than the volume.");
	for (const struct point_range *r = part->ranges; r < part->ranges + part->count; r++) {
		const uint64_t end = u64_div_up(r->offset_bytes + r->len_bytes, c->unit_bytes);
		assert(end <= c->unit_count);
		for (uint64_t unit = r->offset_bytes / c->unit_bytes, count; unit < end; unit += count) {
			count = u64_min(end - unit, WORD_UNITS - unit % WORD_UNITS);
			c->marks[unit / WORD_UNITS] |= UINT64_MAX >> (WORD_UNITS - count)
									     << unit % WORD_UNITS;
		}
	}
	return 0;
}

struct point_changes *point_changes_find(struct target *target, const struct backup_list *backups,
					 const struct uuid *content_id, uint64_t size_bytes)
{
	[[gnu::cleanup(point_timeline_free)]] struct point_timeline t = {};
	[[gnu::cleanup(point_list_free)]] struct point_list chain = {};
	struct objects_why why = {""};
	if (repo_point_timeline(target, backups, &t, &why))
		return nullptr;
	size_t count = t.line.count;
	while (count && t.line.points[count - 1].to_tag != point_tag(content_id))
		count--;
	if (!count)
		return nullptr;
	const struct backup_info *base = point_timeline_take(&t, &t.line.points[count - 1], &chain);
	uint64_t requests = 0;
	for (size_t i = 0; i < chain.count; i++)
		requests += point_is_empty(&chain.points[i]) ? 0 : chain.points[i].part_count;
	struct point_position at;
	if (requests > REQUESTS_FREE + base->data_bytes / REQUEST_WORTH_BYTES ||
	    !backup_point_position(base, &at))
		return nullptr;

	const uint64_t unit_bytes = u64_align_up(u64_div_up(size_bytes, UNITS_MAX), REPO_CHUNK_BYTES);
	const uint64_t unit_count = u64_div_up(size_bytes, unit_bytes);
	struct point_changes *c =
		mem_zalloc(sizeof(*c) + u64_div_up(unit_count, WORD_UNITS) * sizeof(*c->marks));
	*c = (struct point_changes){base->id, at.content_id, unit_bytes, unit_count};
	/* P1: the names have only tags. The headers prove that the chain leads from that backup to this very content. */
	const struct point_sink sink = {.apply = part_mark, .ctx = c, .skips_data = true};
	if (!repo_points_replay(target, &base->volume_id, &chain, &at, &sink, nullptr, &why) &&
	    uuid_equal(&at.content_id, content_id))
		return c;
	free(c);
	return nullptr;
}

struct point_changes *repo_point_changes(struct target *target, const struct uuid *volume_id,
					 const struct uuid *content_id, uint64_t size_bytes)
{
	[[gnu::cleanup(backup_list_free)]] struct backup_list backups = {};
	return target_list(target, volume_id, &backups, &(struct objects_why){""})
		       ? nullptr
		       : point_changes_find(target, &backups, content_id, size_bytes);
}

bool point_changes_at(const struct point_changes *c, uint64_t offset_bytes, uint64_t *end_bytes)
{
	if (!c || offset_bytes / c->unit_bytes >= c->unit_count)
		return false;
	const uint64_t end = u64_min(u64_div_up(*end_bytes, c->unit_bytes), c->unit_count);
	uint64_t unit = offset_bytes / c->unit_bytes;
	const bool is_marked = c->marks[unit / WORD_UNITS] >> unit % WORD_UNITS & 1;
	for (uint64_t others = 0; !others && unit < end;) {
		const uint64_t word = c->marks[unit / WORD_UNITS];
		others = (is_marked ? ~word : word) >> unit % WORD_UNITS;
		unit += others ? (uint64_t)__builtin_ctzll(others) : WORD_UNITS - unit % WORD_UNITS;
	}
	*end_bytes = u64_min(*end_bytes, unit * c->unit_bytes);
	return is_marked;
}
