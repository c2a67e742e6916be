/* repo_point_list.c: what the names of a volume's points tell: which are whole, how they are chained, and which times can be restored. */
#include "backup/repo/repo_point_impl.h"

#include <stdio.h>

#define DELETES_AT_ONCE 8u
#define TIPS_MAX                                                                                             \
	16u /* a chain has one tip, and one more for each writer that went on after it was replaced */
#define NO_POINT SIZE_MAX

bool backup_point_position(const struct backup_info *backup, struct point_position *out)
{
	char text[16], *end;
	if (!backup->is_complete || backup->damaged_bytes || uuid_is_nil(&backup->snapshot_id) ||
	    !backup_option_get(backup, BACKUP_OPTION_POINT, text, sizeof(text)))
		return false;
	*out = (struct point_position){backup->snapshot_id, strtoull(text, &end, 10)};
	return !*end && out->wall_ms && out->wall_ms <= POINT_WALL_MS_MAX;
}

void point_list_free(struct point_list *list)
{
	free(list->points);
	free(list->parts);
	*list = (struct point_list){0};
}

char *point_key(const struct repo_volume *volume, const struct point_name *name, const char *suffix,
		char key[OBJECTS_KEY_MAX])
{
	char text[POINT_NAME_SIZE], full[POINT_NAME_SIZE + sizeof(DAMAGED_SUFFIX)];
	snprintf(full, sizeof(full), "%s%s", point_name_format(name, text), suffix);
	return volume_key(volume, "points", full, key);
}

/* ---- the listing ---- */

struct page {
	struct objects *store;
	struct objects_listing listing;
	char prefix[OBJECTS_KEY_MAX], after[OBJECTS_KEY_MAX];
	uint64_t until_ms;
	size_t count; /* of the listing's entries that are not later */
	bool is_last;
};

static void page_init(struct page *p, const struct repo_volume *volume, uint64_t after_ms, uint64_t until_ms)
{
	*p = (struct page){.store = volume->repo->target.store, .until_ms = until_ms};
	p->listing.prefix = volume_key(volume, "points", "", p->prefix);
	p->listing.after = point_key(volume, &(struct point_name){.wall_ms = after_ms + 1}, "", p->after);
}

/* Returns what follows the name; NULL for an object that is no part. */
static const char *entry_parse(const struct page *p, size_t index, struct point_name *name)
{
	return point_name_parse(p->listing.entries[index].key + strlen(p->prefix), name);
}

static int page_next(struct page *p, struct objects_why *why)
{
	struct point_name name;
	const int err = objects_list(p->store, &p->listing, why);
	p->count = 0;
	while (!err && p->count < p->listing.count &&
	       !(entry_parse(p, p->count, &name) && name.wall_ms > p->until_ms))
		p->count++;
	p->is_last = err || p->listing.is_complete || p->count < p->listing.count;
	return err;
}

int point_parts_list(const struct repo_volume *volume, uint64_t after_ms, uint64_t until_ms,
		     struct listed_part **out, size_t *count, struct objects_why *why)
{
	struct page *p = mem_alloc(sizeof(*p));
	int err = 0;
	*out = NULL;
	*count = 0;
	for (page_init(p, volume, after_ms, until_ms); !err && !p->is_last;) {
		err = page_next(p, why);
		if (!err && *count + p->count > POINT_OBJECTS_MAX)
			err = objects_fail(why, OXE_TOOBIG, "%s has more than %u objects.", p->prefix,
					   POINT_OBJECTS_MAX);
		*out = mem_realloc(*out, (*count + p->count + 1) * sizeof(**out));
		for (size_t i = 0; !err && i < p->count; i++) {
			struct listed_part part = {.stored_bytes = p->listing.entries[i].size_bytes};
			const char *suffix = entry_parse(p, i, &part.name);
			if (suffix && !*suffix)
				(*out)[(*count)++] = part;
			else if (suffix && !strcmp(suffix, DAMAGED_SUFFIX) && *count &&
				 !memcmp(&(*out)[*count - 1].name, &part.name, sizeof(part.name)))
				(*out)[*count - 1].is_marked = true;
		}
	}
	objects_listing_free(&p->listing);
	free(p);
	return err;
}

/* Parts of two attempts at one point may overlap. They hold the same bytes there, so any that cover the volume will do. */
static int whole_points_list(const struct repo_volume *volume, uint64_t after_ms, uint64_t until_ms,
			     struct point_list *out, struct objects_why *why)
{
	struct listed_part *parts;
	size_t count;
	const int err = point_parts_list(volume, after_ms, until_ms, &parts, &count, why);
	*out = (struct point_list){.points = mem_alloc((count + 1) * sizeof(*out->points)),
				   .parts = mem_alloc((count + 1) * sizeof(*out->parts))};
	uint32_t used = 0;
	for (size_t i = 0; !err && i < count;) {
		const struct point_name *name = &parts[i].name;
		struct point point = {name->wall_ms, name->from_tag, name->to_tag, .first_part = used};
		uint64_t covered_bytes = 0;
		out->newest = point;
		out->newest_is_marked = false;
		for (; i < count && name->wall_ms == point.wall_ms && name->from_tag == point.from_tag &&
		       name->to_tag == point.to_tag;
		     name = &parts[++i].name) {
			out->newest_is_marked |= parts[i].is_marked;
			if (parts[i].is_marked || name->begin_bytes > covered_bytes ||
			    name->end_bytes <= covered_bytes)
				continue;
			covered_bytes = name->end_bytes;
			point.stored_bytes += parts[i].stored_bytes;
			out->parts[used + point.part_count++] = *name;
		}
		if (covered_bytes == POINT_VOLUME_END) {
			out->points[out->count++] = point;
			used += point.part_count;
		}
	}
	free(parts);
	return err;
}

/* ---- chains ---- */

/* Leaves at the start of `points` the chain from `from` to the latest one that it reaches, and returns its length. */
static size_t chain_keep(struct point *points, size_t count, const struct point_position *from,
			 bool *is_ended)
{
	struct tip {
		uint64_t tag, wall_ms;
		size_t index;
	} tips[TIPS_MAX] = {{point_tag(&from->content_id), from->wall_ms, NO_POINT}};
	size_t *before = mem_alloc((count + 1) * sizeof(*before)), tip_count = 1, length = 0;
	for (size_t i = 0; i < count; i++) {
		const struct point *p = &points[i];
		size_t t = 0;
		while (t < tip_count && (tips[t].tag != p->from_tag || tips[t].wall_ms >= p->wall_ms))
			t++;
		if (t == tip_count)
			continue;
		if (p->to_tag == POINT_TAG_END) {
			tips[0] = tips[t];
			*is_ended = true;
			break;
		}
		before[i] = tips[t].index;
		/* The newest comes first. An empty point takes the place of its predecessor, so that an idle volume pushes no tip out. */
		if (p->from_tag != p->to_tag) {
			tip_count += tip_count < TIPS_MAX;
			t = tip_count - 1;
		}
		memmove(tips + 1, tips, t * sizeof(*tips));
		tips[0] = (struct tip){p->to_tag, p->wall_ms, i};
	}
	size_t first = NO_POINT;
	for (size_t i = tips[0].index, earlier; i != NO_POINT; first = i, i = earlier) {
		earlier = before[i];
		before[i] = first; /* reversed: from here on it names the next */
	}
	for (size_t i = first; i != NO_POINT; i = before[i])
		points[length++] = points[i];
	free(before);
	return length;
}

/* A listing changes nothing and its parts are checked when they are read, so it needs no request for the target's id (B9). */
static struct repo_volume volume_of(struct target *target, const struct uuid *volume_id)
{
	assert(target->format == TARGET_OXBOW);
	return (struct repo_volume){container_of(target, struct repo, target), *volume_id};
}

int repo_points_follow(struct target *target, const struct uuid *volume_id, const struct point_position *from,
		       uint64_t until_ms, struct point_list *out, struct objects_why *why)
{
	*out = (struct point_list){0};
	if (target->format != TARGET_OXBOW)
		return 0;
	const struct repo_volume volume = volume_of(target, volume_id);
	const int err = whole_points_list(&volume, from->wall_ms, until_ms, out, why);
	out->count = chain_keep(out->points, out->count, from, &out->is_ended);
	const struct point end = point_chain_end(from, out);
	out->may_be_cut = out->newest.wall_ms > end.wall_ms &&
			  (out->newest_is_marked || out->newest.from_tag != end.to_tag);
	return err;
}

/* ---- windows ---- */

/* A backup that has a position. The moments from there to that of the next are restored from it. */
struct base {
	const struct backup_info *backup;
	struct point_position at;
};

/* Oldest first. One whose time is not before that of a newer backup is of a line that was given up. */
static struct base *bases_of(const struct backup_list *backups, size_t *count)
{
	struct base *bases = mem_alloc((backups->count + 1) * sizeof(*bases)), base;
	*count = 0;
	for (size_t i = 0; i < backups->count; i++) {
		base.backup = &backups->backups[i];
		if (!backup_point_position(base.backup, &base.at))
			continue;
		while (*count && bases[*count - 1].at.wall_ms >= base.at.wall_ms)
			--*count;
		bases[(*count)++] = base;
	}
	return bases;
}

int repo_point_windows(struct target *target, const struct backup_list *backups, struct point_window **out,
		       size_t *count, struct objects_why *why)
{
	struct point_list all = {0};
	size_t base_count, next = 0;
	struct base *bases = bases_of(backups, &base_count);
	int err = 0;
	if (base_count) {
		const struct repo_volume volume = volume_of(target, &bases->backup->volume_id);
		err = whole_points_list(&volume, bases->at.wall_ms, POINT_LATEST, &all, why);
	}
	*out = mem_alloc((base_count + 1) * sizeof(**out));
	*count = 0;
	const struct point *last = all.count ? &all.points[all.count - 1] : NULL;
	const uint64_t object_count = last ? last->first_part + last->part_count : 0;
	uint64_t later_objects = 0, surplus_ms = 0;
	for (size_t b = 0; !err && b < base_count; b++) {
		const struct point_position *at = &bases[b].at;
		const uint64_t until_ms = b + 1 < base_count ? bases[b + 1].at.wall_ms : POINT_LATEST;
		const uint64_t tag = point_tag(&at->content_id);
		if (!*count || (*out)[*count - 1].last_tag != tag)
			(*out)[(*count)++] = (struct point_window){.first_ms = at->wall_ms, .last_tag = tag};
		struct point_window *w = &(*out)[*count - 1];
		w->last_ms = at->wall_ms;
		w->surplus_ms = surplus_ms = later_objects > POINT_OBJECTS_KEPT ? at->wall_ms : surplus_ms;
		w->later_objects = later_objects =
			next < all.count ? object_count - all.points[next].first_part : 0;
		struct point *points = all.points + next;
		while (next < all.count && all.points[next].wall_ms <= until_ms)
			next++;
		const size_t length =
			chain_keep(points, (size_t)(all.points + next - points), at, &all.is_ended);
		for (const struct point *p = points; p < points + length; p++) {
			if (p->from_tag != p->to_tag &&
			    p->wall_ms - w->last_ms > w->jump_end_ms - w->jump_begin_ms) {
				w->jump_begin_ms = w->last_ms;
				w->jump_end_ms = p->wall_ms;
			}
			w->last_ms = p->wall_ms;
			w->last_tag = p->to_tag;
			w->point_count++;
			w->stored_bytes += p->stored_bytes;
		}
	}
	point_list_free(&all);
	free(bases);
	return err;
}

/* Does the newest point go back to a backup, or to the time before the last one? If it is then in no chain, its line was given up. */
static bool newest_has_origin(const struct point_list *all, const struct base *bases, size_t count)
{
	uint64_t tag = all->newest.from_tag;
	bool has_origin = false;
	for (size_t i = all->count; !has_origin && i-- > 0;) {
		const struct point *p = &all->points[i];
		if (p->to_tag != tag && (p->to_tag != POINT_TAG_END || p->from_tag != tag))
			continue;
		has_origin = p->to_tag != tag || p->wall_ms <= bases[count - 1].at.wall_ms;
		tag = p->from_tag;
	}
	for (size_t i = 0; i < count; i++)
		has_origin |= point_tag(&bases[i].at.content_id) == tag;
	return has_origin;
}

int repo_points_cut(struct target *target, const struct backup_list *backups, uint64_t *good_ms,
		    struct objects_why *why)
{
	struct point_list all = {0}, chain = {0};
	size_t count;
	struct base *bases = bases_of(backups, &count);
	int err = 0;
	*good_ms = 0;
	if (count) {
		const struct repo_volume volume = volume_of(target, &bases->backup->volume_id);
		const struct point_position *from = &bases[count - 1].at;
		err = whole_points_list(&volume, bases[count > 1 ? count - 2 : 0].at.wall_ms, POINT_LATEST,
					&all, why);
		const bool has_origin = newest_has_origin(&all, bases, count);
		if (!err && all.newest.wall_ms > from->wall_ms && (!has_origin || all.newest_is_marked))
			err = repo_points_follow(target, &volume.id, from, POINT_LATEST, &chain, why);
		const struct point end = point_chain_end(from, &chain);
		bool is_cut = !err && chain.may_be_cut && (!has_origin || all.newest.from_tag == end.to_tag);
		for (const struct point *p = all.points; p < all.points + all.count; p++)
			is_cut &= p->to_tag != POINT_TAG_END || p->from_tag != end.to_tag ||
				  p->wall_ms <= from->wall_ms;
		*good_ms = is_cut ? end.wall_ms : 0;
	}
	point_list_free(&chain);
	point_list_free(&all);
	free(bases);
	return err;
}

void point_windows_trim(struct point_window *windows, size_t *count)
{
	size_t expired = 0;
	while (expired + 1 < *count && !windows[expired].point_count)
		expired++;
	*count -= expired;
	if (expired)
		memmove(windows, windows + expired, *count * sizeof(*windows));
}

void point_window_round(uint64_t *first_ms, uint64_t *last_ms)
{
	const uint64_t first_s = u64_div_up(*first_ms, 1000), last_s = *last_ms / 1000;
	if (first_s <= last_s) {
		*first_ms = first_s * 1000;
		*last_ms = last_s * 1000;
	}
}

int repo_point_find(struct target *target, const struct backup_list *backups, uint64_t at_ms,
		    const struct backup_info **base, struct point_list *chain, struct objects_why *why)
{
	size_t count, later = 0;
	struct base *bases = bases_of(backups, &count);
	bool is_in_window = false;
	int err = 0;
	*chain = (struct point_list){0};
	while (later < count && bases[later].at.wall_ms <= at_ms)
		later++;
	if (later) {
		const struct point_position *from = &bases[later - 1].at;
		const struct point_position *next = later < count ? &bases[later].at : NULL;
		*base = bases[later - 1].backup;
		err = repo_points_follow(target, &(*base)->volume_id, from,
					 next ? next->wall_ms : POINT_LATEST, chain, why);
		const struct point last = point_chain_end(from, chain);
		is_in_window = at_ms == POINT_LATEST || at_ms <= last.wall_ms ||
			       (next && last.to_tag == point_tag(&next->content_id));
	}
	while (chain->count && chain->points[chain->count - 1].wall_ms > at_ms)
		chain->count--;
	free(bases);
	return err || is_in_window ? err : objects_fail(why, OXE_RANGE, "No restore point has that time.");
}

static int windows_name(struct target *target, const struct backup_list *backups, uint64_t at_ms,
			char *(*format)(uint64_t wall_ns, char *text), struct objects_why *why)
{
	char first[32], last[32];
	struct point_window *windows;
	struct text text = {0};
	size_t count, later = 0;
	int err = repo_point_windows(target, backups, &windows, &count, why);
	point_windows_trim(windows, &count);
	while (later < count && windows[later].first_ms <= at_ms)
		later++;
	size_t others = count;
	for (size_t i = later ? later - 1 : 0; i < count && i <= later; i++, others--) {
		point_window_round(&windows[i].first_ms, &windows[i].last_ms);
		text_printf(&text, "%sfrom %s until %s", text.len_bytes ? ", and " : "",
			    format(windows[i].first_ms * NS_PER_MS, first),
			    format(windows[i].last_ms * NS_PER_MS, last));
	}
	if (others)
		text_printf(&text, ", or in %zu other window%s", others, others == 1 ? "" : "s");
	const char *name = backups->count ? backups->backups[backups->count - 1].volume_name : "the volume";
	if (!err && !count)
		err = objects_fail(why, OXE_RANGE, "%s has no restore points.", name);
	else if (!err)
		err = objects_fail(why, OXE_RANGE, "%s cannot be restored to %s, only to a time %s%s.", name,
				   format(at_ms * NS_PER_MS, first), text_get(&text),
				   later == count ? "; --at latest takes the newest data" : "");
	text_free(&text);
	free(windows);
	return err;
}

int repo_point_choose(struct target *target, const struct uuid *volume_id, uint64_t at_ms,
		      char *(*format)(uint64_t wall_ns, char *text), struct point_choice *out,
		      struct objects_why *why)
{
	const struct backup_info *base = NULL;
	struct backup_list backups;
	struct point_position at = {0};
	out->chain = (struct point_list){0};
	int err = target_list(target, volume_id, &backups, why);
	if (!err)
		err = repo_point_find(target, &backups, at_ms, &base, &out->chain, why);
	if (!err && base && backup_point_position(base, &at) && out->chain.count)
		at.wall_ms = out->chain.points[out->chain.count - 1].wall_ms;
	out->wall_ms = out->last_ms = at.wall_ms;
	/* Backups go on after points were turned off. */
	for (size_t i = 0; at_ms == POINT_LATEST && (!err || err == OXE_RANGE) && i < backups.count; i++) {
		const struct backup_info *b = &backups.backups[i];
		if (b->is_complete && !b->damaged_bytes && b->created_wall_ns / NS_PER_MS > at.wall_ms &&
		    !backup_point_position(b, &(struct point_position){0})) {
			base = b;
			out->wall_ms = out->chain.count = 0;
			err = 0;
		}
	}
	if (err == OXE_RANGE)
		err = windows_name(target, &backups, at_ms, format, why);
	uint64_t good_ms = 0;
	if (!err && base && at_ms == POINT_LATEST && out->chain.may_be_cut &&
	    base->created_wall_ns / NS_PER_MS < out->chain.newest.wall_ms)
		err = repo_points_cut(target, &backups, &good_ms, why);
	if (good_ms)
		err = objects_fail(why, OXE_RANGE,
				   "The newest data of %s cannot be restored, because a restore point is "
				   "missing or damaged. Give the last good time instead: %s.",
				   base->volume_name, format(good_ms * NS_PER_MS, (char[32]){0}));
	if (!err && base)
		out->base = *base;
	backup_list_free(&backups);
	return err;
}

uint64_t point_chain_changed_ms(const struct point_list *chain)
{
	for (size_t i = chain->count; i-- > 0;)
		if (!point_is_empty(&chain->points[i]))
			return chain->points[i].wall_ms;
	return 0;
}

int repo_point_newest(struct target *target, const struct backup_info *latest,
		      char *(*format)(uint64_t wall_ns, char *text), struct point_choice *out,
		      struct objects_why *why)
{
	*out = (struct point_choice){0};
	if (backup_may_lack_successor(latest))
		return objects_fail(why, OXE_RANGE,
				    BACKUP_LOG_DAMAGED_FORMAT ". To get what is left, name %s@%s.",
				    latest->volume_name, latest->volume_name, latest->name);
	int err = target->format == TARGET_OXBOW
			  ? repo_point_choose(target, &latest->volume_id, POINT_LATEST, format, out, why)
			  : 0;
	if (err == OXE_RANGE && !out->last_ms) /* it has no points, and only damaged backups */
		err = 0;
	const uint64_t changed_ms = point_chain_changed_ms(&out->chain);
	if (!err && (!changed_ms || (!uuid_equal(&out->base.id, &latest->id) &&
				     out->wall_ms < latest->created_wall_ns / NS_PER_MS))) {
		out->base = *latest;
		out->wall_ms = out->chain.count = 0;
	}
	return err;
}

int repo_backup_newest_check(struct target *target, const struct backup_info *latest,
			     char *(*format)(uint64_t wall_ns, char *text), struct objects_why *why)
{
	struct point_choice *newest = mem_alloc(sizeof(*newest));
	int err = repo_point_newest(target, latest, format, newest, why);
	if (!err && newest->chain.count)
		err = objects_fail(
			why, OXE_RANGE,
			"The newest data of %s, of %s, is in restore points, which only a plain restore or "
			"export applies. For its latest backup, name %s@%s.",
			latest->volume_name, format(newest->wall_ms * NS_PER_MS, (char[32]){0}),
			latest->volume_name, latest->name);
	point_list_free(&newest->chain);
	free(newest);
	return err;
}

int repo_point_choose_named(struct target *target, const char *ref, const struct uuid *volume_id,
			    uint64_t at_ms, char *(*format)(uint64_t wall_ns, char *text),
			    struct point_choice *out, struct objects_why *why)
{
	const int refusal = repo_point_choose(target, volume_id, at_ms, format, out, why);
	if (refusal != OXE_RANGE || at_ms == POINT_LATEST)
		return refusal;
	struct backup_list all = {0};
	struct objects_why cause = {""};
	struct text ids = {0};
	const struct uuid *found = NULL;
	size_t count = 0;
	int err = target_list_named(target, ref, &all, &cause);
	for (size_t i = 0; !err && i < all.count; i++) {
		const struct uuid *id = &all.backups[i].volume_id;
		if (uuid_equal(id, volume_id) || (i && uuid_equal(id, &all.backups[i - 1].volume_id)))
			continue;
		point_list_free(&out->chain);
		err = repo_point_choose(target, id, at_ms, format, out, &cause);
		if (!err && backup_is_of_volume(&out->base, ref)) {
			text_printf(&ids, "%s%s", count++ ? " or " : "",
				    uuid_format(id, (char[UUID_TEXT_LEN + 1]){0}));
			found = id;
		}
		err = err == OXE_RANGE ? 0 : err;
	}
	point_list_free(&out->chain);
	err = err ? objects_fail(why, err, "%s", cause.text)
	      : count > 1
		      ? objects_fail(why, OXE_RANGE, "Several volumes were named %s then. Use the id: %s.",
				     ref, text_get(&ids))
	      : found ? repo_point_choose(target, found, at_ms, format, out, why)
		      : refusal;
	text_free(&ids);
	backup_list_free(&all);
	return err;
}

/* ---- ending and deleting ---- */

int repo_points_end(struct target *target, const struct uuid *volume_id, const struct term *term,
		    uint64_t until_ms, struct objects_why *why)
{
	char key[OBJECTS_KEY_MAX];
	struct backup_list list;
	size_t count;
	int err = target_list(target, volume_id, &list, why);
	struct base *bases = bases_of(&list, &count);
	/* A promotion that could not reach the target may find later backups, each with points of its own. */
	for (bool is_later = true; !err && is_later && count > 0;) {
		const struct base *b = &bases[--count];
		struct point_list chain;
		if (term && term_of_backup(b->backup).number >= term->number)
			continue;
		is_later = b->at.wall_ms > until_ms;
		err = repo_points_follow(target, volume_id, &b->at, until_ms, &chain, why);
		const struct point last = point_chain_end(&b->at, &chain);
		const struct point_name end = {last.wall_ms + 1, last.to_tag, POINT_TAG_END, 0,
					       POINT_VOLUME_END};
		const struct repo_volume volume = volume_of(target, volume_id);
		if (!err && (term || !chain.may_be_cut)) /* the marker would hide the cut */
			err = objects_put(target->store, point_key(&volume, &end, "", key), "", 0, why);
		point_list_free(&chain);
	}
	free(bases);
	backup_list_free(&list);
	return err;
}

static int entry_delete(void *ctx, size_t index, struct objects_why *why)
{
	const struct page *p = ctx;
	struct point_name name;
	return entry_parse(p, index, &name) ? objects_delete(p->store, p->listing.entries[index].key, why)
					    : 0;
}

int repo_points_delete(struct target *target, const struct uuid *volume_id, const struct term *term,
		       uint64_t until_ms, struct objects_why *why)
{
	struct repo_volume volume = {.id = *volume_id};
	int err = repo_enter(target, &volume.repo, why);
	if (err)
		return err;
	struct page *p = mem_alloc(sizeof(*p));
	for (page_init(p, &volume, 0, until_ms); !err && !p->is_last;) {
		err = page_next(p, why);
		if (!err && p->count)
			err = volume_term_check(&volume, term, why);
		if (!err)
			err = parallel_run(p->count, DELETES_AT_ONCE, entry_delete, p, why);
	}
	objects_listing_free(&p->listing);
	free(p);
	return err;
}
