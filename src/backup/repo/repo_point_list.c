/* repo_point_list.c: what the names of a volume's points tell: which are whole, how they are chained, and which times can be restored. */
#include "backup/repo/repo_point_impl.h"

#include "base/array.h"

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
	char text[POINT_NAME_SIZE], full[POINT_NAME_SIZE + POINT_NOTE_SIZE];
	snprintf(full, sizeof(full), "%s%s", point_name_format(name, text), suffix);
	return volume_key(volume, "points", full, key);
}

/* ---- the listing ---- */

struct page {
	struct objects *store;
	struct objects_listing listing;
	char prefix[OBJECTS_KEY_MAX], after[OBJECTS_KEY_MAX];
	uint64_t until;
	size_t count; /* of the listing's entries that are not later */
	bool is_last;
};

static void page_init(struct page *p, const struct repo_volume *volume, uint64_t after, uint64_t until)
{
	*p = (struct page){.store = volume->repo->target.store, .until = until};
	p->listing.prefix = volume_key(volume, "points", "", p->prefix);
	p->listing.after = point_key(volume, &(struct point_name){.place = after + 1}, "", p->after);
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
	       !(entry_parse(p, p->count, &name) && name.place > p->until))
		p->count++;
	p->is_last = err || p->listing.is_complete || p->count < p->listing.count;
	return err;
}

static bool is_same_point(const struct point_name *a, const struct point_name *b)
{
	return a->place == b->place && a->from_tag == b->from_tag && a->to_tag == b->to_tag;
}

int point_parts_list(const struct repo_volume *volume, uint64_t after, uint64_t until,
		     struct listed_part **out, size_t *count, struct objects_why *why)
{
	struct page *p = mem_alloc(sizeof(*p));
	struct listed_part noted = {}; /* a note sorts before or among its point's parts */
	int err = 0;
	*out = NULL;
	*count = 0;
	for (page_init(p, volume, after, until); !err && !p->is_last;) {
		err = page_next(p, why);
		if (!err && *count + p->count > POINT_OBJECTS_MAX)
			err = objects_fail(why, OXE_TOOBIG, "%s has more than %u objects.", p->prefix,
					   POINT_OBJECTS_MAX);
		*out = mem_realloc(*out, (*count + p->count + 1) * sizeof(**out));
		for (size_t i = 0; !err && i < p->count; i++) {
			struct listed_part part = {.stored_bytes = p->listing.entries[i].size_bytes};
			const char *suffix = entry_parse(p, i, &part.name);
			struct listed_part *last = *count ? &(*out)[*count - 1] : nullptr;
			if (!suffix)
				continue;
			if (!*suffix)
				*(last = &(*out)[(*count)++]) = part;
			else if (point_note_parse(suffix, &part.note) && part.note.wall_ms <= part.name.place)
				noted = part;
			else if (!strcmp(suffix, DAMAGED_SUFFIX) && last &&
				 !memcmp(&last->name, &part.name, sizeof(part.name)))
				last->is_marked = true;
			if (last && is_same_point(&last->name, &noted.name))
				last->note = noted.note;
		}
	}
	objects_listing_free(&p->listing);
	free(p);
	return err;
}

/* How many of the points have a place up to that. */
static size_t count_up_to(const struct point_list *all, uint64_t place)
{
	size_t low = 0;
	for (size_t high = all->count; low < high;) {
		const size_t middle = low + (high - low) / 2;
		if (all->points[middle].place <= place)
			low = middle + 1;
		else
			high = middle;
	}
	return low;
}

/* Parts of two attempts at one point may overlap. They hold the same bytes there, so any that cover the volume will do. */
static int whole_points_list(const struct repo_volume *volume, uint64_t after, struct point_list *out,
			     struct objects_why *why)
{
	struct listed_part *parts;
	size_t count;
	const int err = point_parts_list(volume, after, POINT_LATEST, &parts, &count, why);
	*out = (struct point_list){.points = mem_alloc((count + 1) * sizeof(*out->points)),
				   .parts = mem_alloc((count + 1) * sizeof(*out->parts))};
	uint32_t used = 0;
	for (size_t i = 0; !err && i < count;) {
		const struct point_name *first = &parts[i].name;
		struct point point = {first->place, first->from_tag, first->to_tag, .first_part = used,
				      .place = first->place};
		uint64_t covered_bytes = 0;
		bool needs_note = false, has_note = false;
		out->newest_is_marked = false;
		for (; i < count && is_same_point(&parts[i].name, first); i++) {
			const struct point_name *name = &parts[i].name;
			if (parts[i].note.wall_ms) {
				point.wall_ms = parts[i].note.wall_ms;
				point.clock_step_ms = parts[i].note.clock_step_ms;
				point.skew_ms = parts[i].note.skew_ms;
				has_note = true;
			}
			needs_note |= point_name_needs_note(name);
			out->newest_is_marked |= parts[i].is_marked;
			if (parts[i].is_marked || name->begin_bytes > covered_bytes ||
			    name->end_bytes <= covered_bytes)
				continue;
			covered_bytes = name->end_bytes;
			point.stored_bytes += parts[i].stored_bytes;
			out->parts[used + point.part_count++] = *name;
		}
		out->newest = point;
		if (needs_note && !has_note) {
			out->newest_is_marked |= !point_is_empty(&point);
		} else if (covered_bytes == POINT_VOLUME_END) {
			out->points[out->count++] = point;
			used += point.part_count;
		}
	}
	free(parts);
	/* The heartbeats were read before the listing, so a point that only they know is lost. It counts like an empty point after it. */
	const struct point_beat *beat;
	for (size_t cursor = 0;
	     !err && (beat = repo_beat_next(&volume->repo->target, &volume->id, &cursor));) {
		for (size_t i = count_up_to(out, beat->place);
		     i-- > 0 && out->points[i].place == beat->place;)
			if (out->points[i].to_tag == beat->tag)
				out->points[i].until_ms = u64_max(out->points[i].until_ms, beat->until_ms);
		if (beat->place > u64_max(out->newest.place, after)) {
			out->newest = (struct point){beat->place, beat->tag, beat->tag, .place = beat->place};
			out->newest_is_marked = false;
		}
	}
	return err;
}

/* ---- chains ---- */

/* Copies the chain from `from` to the last of `points` that it reaches, and returns its length. `out` may be `points`. */
static size_t chain_copy(const struct point *points, size_t count, const struct point_position *from,
			 struct point *out, bool *is_ended)
{
	struct tip {
		uint64_t tag, place;
		size_t index;
	} tips[TIPS_MAX] = {{point_tag(&from->content_id), point_place(from), NO_POINT}};
	size_t *before = mem_alloc((count + 1) * sizeof(*before)), tip_count = 1, length = 0;
	uint64_t end_place = 0;
	for (size_t i = 0; i < count; i++) {
		const struct point *p = &points[i];
		size_t t = 0;
		while (t < tip_count && (tips[t].tag != p->from_tag || tips[t].place >= p->place))
			t++;
		if (t == tip_count)
			continue;
		if (p->to_tag == POINT_TAG_END) {
			tips[0] = tips[t];
			*is_ended = true;
			end_place = p->place;
			break;
		}
		before[i] = tips[t].index;
		/* The newest comes first. An empty point takes the place of its predecessor, so that an idle volume pushes no tip out. */
		if (p->from_tag != p->to_tag) {
			tip_count += tip_count < TIPS_MAX;
			t = tip_count - 1;
		}
		memmove(tips + 1, tips, t * sizeof(*tips));
		tips[0] = (struct tip){p->to_tag, p->place, i};
	}
	size_t first = NO_POINT;
	for (size_t i = tips[0].index, earlier; i != NO_POINT; first = i, i = earlier) {
		earlier = before[i];
		before[i] = first; /* reversed: from here on it names the next */
	}
	for (size_t i = first; i != NO_POINT; i = before[i])
		out[length++] = points[i];
	free(before);
	/* What a replaced site goes on saying does not count. */
	if (length && end_place)
		out[length - 1].until_ms = end_place - 1 > out[length - 1].place ? end_place - 1 : 0;
	return length;
}

/* A listing changes nothing and its parts are checked when they are read, so it needs no request for the target's id (B9). */
static struct repo_volume volume_of(struct target *target, const struct uuid *volume_id)
{
	assert(target->format == TARGET_OXBOW);
	return (struct repo_volume){container_of(target, struct repo, target), *volume_id};
}

/* How many of the points there are up to the last that has that time, or else to the last that is not later. */
static size_t count_until(const struct point *points, size_t count, uint64_t until_ms)
{
	size_t found = 0;
	for (size_t i = count; i > 0; i--) {
		if (points[i - 1].wall_ms == until_ms && points[i - 1].to_tag != POINT_TAG_END)
			return i;
		found = !found && points[i - 1].wall_ms <= until_ms ? i : found;
	}
	return found;
}

int repo_points_follow(struct target *target, const struct uuid *volume_id, const struct point_position *from,
		       uint64_t until_ms, struct point_list *out, struct objects_why *why)
{
	*out = (struct point_list){0};
	if (target->format != TARGET_OXBOW)
		return 0;
	const struct repo_volume volume = volume_of(target, volume_id);
	const int err = whole_points_list(&volume, point_place(from), out, why);
	out->count = chain_copy(out->points, count_until(out->points, out->count, until_ms), from,
				out->points, &out->is_ended);
	out->count = count_until(out->points, out->count,
				 until_ms); /* the first may have counted another line's */
	const struct point end = point_chain_end(from, out);
	out->may_be_cut = out->newest.place > end.place && out->newest.wall_ms <= until_ms &&
			  (out->newest_is_marked || out->newest.from_tag != end.to_tag);
	return err;
}

const struct point *point_chain_arrival(const struct point_list *chain, const struct uuid *content_id)
{
	const uint64_t tag = point_tag(content_id);
	for (size_t i = 0; i < chain->count; i++)
		if (chain->points[i].to_tag == tag)
			return &chain->points[i];
	return nullptr;
}

size_t point_chain_count_to(const struct point_list *chain, uint64_t wall_ms)
{
	const size_t count = count_until(chain->points, chain->count, wall_ms);
	return count && chain->points[count - 1].wall_ms == wall_ms ? count : 0;
}

static bool is_of_later_term(const struct backup_info *backup, const struct backup_info *than)
{
	return term_of_backup(backup).number > u64_max(term_of_backup(than).number, 1);
}

/* Does the target's clock show that one clock has dated the backup and the end of the chain? A chain without any skew may have noted none. */
static bool has_last_clock(const struct backup_info *backup, const struct point_list *chain)
{
	char value[2];
	bool notes_skews = false;
	for (size_t i = 0; i < chain->count; i++)
		notes_skews |= chain->points[i].skew_ms != 0;
	return notes_skews && backup_option_get(backup, BACKUP_OPTION_NEW_SNAPSHOT, value, sizeof(value)) &&
	       backup->created_wall_ns <= backup->finished_wall_ns &&
	       llabs(backup_skew_ms(backup) - chain->points[chain->count - 1].skew_ms) <=
		       POINT_CLOCK_SLACK_MS;
}

int64_t backup_skew_ms(const struct backup_info *backup)
{
	char text[15];
	return backup_option_get(backup, BACKUP_OPTION_SKEW, text, sizeof(text)) ? strtoll(text, nullptr, 10)
										 : 0;
}

bool backup_outdates_chain(const struct backup_info *backup, const struct backup_info *base,
			   const struct point_list *chain)
{
	char value[2];
	if (backup_age_compare(backup, base) <= 0)
		return false;
	if (!chain->count ||
	    (is_of_later_term(backup, base) &&
	     !backup_option_get(backup, BACKUP_OPTION_BEFORE_POINTS, value, sizeof(value))) ||
	    (chain->is_ended && backup_option_get(backup, BACKUP_OPTION_AFTER_POINTS, value, sizeof(value))))
		return true;
	/* It was made beside the chain, by the same cluster. So it is newer only if no clock of the chain ever showed its time. */
	const int64_t created_ms = (int64_t)(backup->created_wall_ns / NS_PER_MS);
	if (has_last_clock(backup, chain))
		return created_ms > (int64_t)chain->points[chain->count - 1].wall_ms;
	for (const struct point *p = chain->points; p < chain->points + chain->count; p++)
		if (created_ms <= (int64_t)p->wall_ms - (p->clock_step_ms < 0 ? p->clock_step_ms : 0))
			return false;
	return true;
}

/* ---- the timeline ---- */

/* In the order of `backups`, which follows the terms and the log. */
static struct point_base *bases_of(const struct backup_list *backups, size_t *count)
{
	struct point_base *bases = mem_zalloc((backups->count + 1) * sizeof(*bases));
	*count = 0;
	for (size_t i = 0; i < backups->count; i++) {
		bases[*count].backup = &backups->backups[i];
		*count += backup_point_position(&backups->backups[i], &bases[*count].at);
	}
	return bases;
}

static uint64_t lowest_place(const struct point_base *bases, size_t count)
{
	uint64_t place = POINT_LATEST;
	for (size_t i = 0; i < count; i++)
		place = u64_min(place, point_place(&bases[i].at));
	return place;
}

/* The places of the first points that lead to a base's content, and on from it; 0: none does. */
struct meeting {
	uint64_t tag, arrival, departure;
};

static int meeting_compare(const void *a, const void *b)
{
	const uint64_t x = ((const struct meeting *)a)->tag, y = ((const struct meeting *)b)->tag;
	return (x > y) - (x < y);
}

static struct meeting *meeting_find(struct meeting *meetings, size_t count, uint64_t tag)
{
	return bsearch(&(struct meeting){tag}, meetings, count, sizeof(*meetings), meeting_compare);
}

/* A backup has only a time. Its place is where the points meet its content. */
static void bases_place(struct point_timeline *t, const struct point_list *all)
{
	struct meeting *meetings = mem_alloc((t->base_count + 1) * sizeof(*meetings)), *m;
	for (size_t b = 0; b < t->base_count; b++)
		meetings[b] = (struct meeting){point_tag(&t->bases[b].at.content_id)};
	qsort(meetings, t->base_count, sizeof(*meetings), meeting_compare);
	for (const struct point *p = all->points; p < all->points + all->count; p++) {
		if (!point_is_empty(p) && (m = meeting_find(meetings, t->base_count, p->to_tag)))
			m->arrival = u64_or(m->arrival, p->place);
		if ((m = meeting_find(meetings, t->base_count, p->from_tag)))
			m->departure = u64_or(m->departure, p->place);
	}
	const struct point *last = all->count ? &all->points[all->count - 1] : nullptr;
	for (struct point_base *b = t->bases; b < t->bases + t->base_count; b++) {
		m = meeting_find(meetings, t->base_count, point_tag(&b->at.content_id));
		b->at.place = m->arrival;
		b->is_reached = m->arrival || m->departure;
		b->spare_place = u64_max(b->at.wall_ms, u64_or(m->arrival, m->departure - !!m->departure));
		const size_t next = count_up_to(all, b->spare_place);
		b->later_objects = last && next < all->count ? last->first_part + last->part_count -
								       all->points[next].first_part
							     : 0;
	}
	free(meetings);
}

/* Appends a base and its chain. `next` may be NULL. */
static void base_append(struct point_timeline *t, const struct point_list *all, struct point_base *b,
			const struct point_base *next)
{
	struct point_list *line = &t->line;
	const uint64_t tag = point_tag(&b->at.content_id);
	const size_t begin = b->is_reached ? count_up_to(all, point_place(&b->at)) : all->count;
	/* The chain passes over a backup whose snapshot another one has replaced at once. */
	const struct point_base *goal = next;
	while (goal && !goal->is_reached && goal + 1 < t->bases + t->base_count &&
	       !is_of_later_term(goal[1].backup, b->backup))
		goal++;
	goal = goal && goal->at.place ? goal : next;
	const size_t end = next ? u64_max(count_up_to(all, point_place(&goal->at)), begin) : all->count;
	/* A chain that does not lead to the next base may have later times than that, by another clock. */
	const bool may_overlap =
		next && !next->at.place && (next->is_reached || is_of_later_term(next->backup, b->backup));
	const size_t most = (may_overlap ? all->count : end) - begin;
	line->points = mem_realloc(line->points, (line->count + 1 + most) * sizeof(*line->points));
	b->is_linked = line->count && line->points[line->count - 1].to_tag == tag;
	b->first = line->count;
	line->points[line->count++] = (struct point){b->at.wall_ms, tag, tag, .place = point_place(&b->at)};
	struct point *chain = line->points + line->count;
	line->is_ended = false;
	size_t length = chain_copy(all->points + begin, most, &b->at, chain, &line->is_ended);
	/* But where nobody has ended it, a cluster has gone on until it learned that it was replaced. */
	if (may_overlap && !line->is_ended && is_of_later_term(next->backup, b->backup))
		length = chain_copy(all->points + begin, end - begin, &b->at, chain, &line->is_ended);
	line->count += length;
}

/* A step that no sender has measured, as between two nodes or sites, shows only where the time falls. It was at least that large. */
static int64_t clock_step_ms(const struct point *p)
{
	const int64_t passed_ms = (int64_t)p->wall_ms - (int64_t)p[-1].wall_ms;
	return p->clock_step_ms > passed_ms + POINT_CLOCK_SLACK_MS ? passed_ms : p->clock_step_ms;
}

/* The present clock is the reader's. It is taken for that of the last entry that is not in its future, unless that clock has run on beyond now. */
static void clocks_judge(struct point_timeline *t, int64_t now_ms)
{
	const struct point *points = t->line.points;
	const size_t count = t->line.count;
	t->ahead_ms = mem_zalloc((count + 1) * sizeof(*t->ahead_ms));
	if (!count)
		return;
	for (size_t i = count - 1; i > 0; i--) {
		const int64_t ahead_ms = t->ahead_ms[i] - clock_step_ms(&points[i]);
		t->ahead_ms[i - 1] = llabs(ahead_ms) <= (int64_t)POINT_WALL_MS_MAX
					     ? ahead_ms
					     : t->ahead_ms[i]; /* no clock has made such names */
	}
	size_t last = count - 1;
	while (last && (int64_t)points[last].wall_ms > now_ms + POINT_CLOCK_SLACK_MS)
		last--;
	while (last + 1 < count && t->ahead_ms[last + 1] == t->ahead_ms[last])
		last++;
	const int64_t early_ms = (int64_t)point_until_ms(&points[last]) - now_ms;
	const int64_t own_ms = t->ahead_ms[last] - (early_ms > POINT_CLOCK_SLACK_MS ? early_ms : 0);
	for (size_t i = 0; i < count; i++)
		t->ahead_ms[i] =
			llabs(t->ahead_ms[i] - own_ms) > POINT_CLOCK_SLACK_MS ? t->ahead_ms[i] - own_ms : 0;
}

int repo_point_timeline(struct target *target, const struct backup_list *backups, struct point_timeline *out,
			struct objects_why *why)
{
	struct point_list all = {};
	int err = 0;
	*out = (struct point_timeline){};
	out->bases = bases_of(backups, &out->base_count);
	if (out->base_count) {
		const struct repo_volume volume = volume_of(target, &out->bases->backup->volume_id);
		err = whole_points_list(&volume, lowest_place(out->bases, out->base_count) - 1, &all, why);
		bases_place(out, &all);
	}
	for (size_t b = 0; b < out->base_count; b++)
		base_append(out, &all, &out->bases[b],
			    b + 1 < out->base_count ? &out->bases[b + 1] : nullptr);
	out->line.newest = all.newest;
	out->line.parts = all.parts;
	free(all.points);
	clocks_judge(out, (int64_t)(rt_wall_ns(rt_current()) / NS_PER_MS));
	return err;
}

int point_timeline_read(struct target *target, const struct backup_list *backups, struct point_timeline *out,
			struct objects_why *why)
{
	bool has_base = false;
	for (size_t i = 0; i < backups->count; i++)
		has_base |= backup_point_position(&backups->backups[i], &(struct point_position){});
	*out = (struct point_timeline){};
	return (has_base ? repo_beats_read(target, POINT_BEATS_AGE_NS, why) : 0)
		       ?: repo_point_timeline(target, backups, out, why);
}

void point_timeline_free(struct point_timeline *t)
{
	point_list_free(&t->line);
	free(t->bases);
	free(t->ahead_ms);
	*t = (struct point_timeline){};
}

/* By the present clock. */
static int64_t present_ms(const struct point_timeline *t, size_t index)
{
	return (int64_t)t->line.points[index].wall_ms - t->ahead_ms[index];
}

size_t point_timeline_older(const struct point_timeline *t, uint64_t age_ms, uint64_t interval_max_ms)
{
	size_t count = t->line.count;
	for (int64_t passed_ms = 0; count && passed_ms < (int64_t)age_ms;) {
		const int64_t interval_ms = --count ? present_ms(t, count) - present_ms(t, count - 1) : 0;
		passed_ms += interval_ms > 0 ? (int64_t)u64_min((uint64_t)interval_ms, interval_max_ms) : 0;
	}
	return count;
}

/* Does the entry have the content of the one before it, or continue that? */
static bool is_linked(const struct point_timeline *t, size_t index)
{
	return index && index < t->line.count &&
	       t->line.points[index].from_tag == t->line.points[index - 1].to_tag;
}

int repo_point_windows(struct target *target, const struct backup_list *backups, struct point_window **out,
		       size_t *count, struct objects_why *why)
{
	[[gnu::cleanup(point_timeline_free)]] struct point_timeline t;
	const int err = point_timeline_read(target, backups, &t, why);
	size_t capacity = 1;
	*out = mem_alloc(sizeof(**out));
	*count = 0;
	for (size_t i = 0; !err && i < t.line.count; i++) {
		const struct point *p = &t.line.points[i];
		if (!is_linked(&t, i) || t.ahead_ms[i] != t.ahead_ms[i - 1]) {
			ARRAY_MAKE_SPACE(*out, *count, capacity);
			(*out)[(*count)++] = (struct point_window){p->wall_ms, p->wall_ms, t.ahead_ms[i]};
		}
		struct point_window *w = &(*out)[*count - 1];
		if (!point_is_empty(p) && p->wall_ms > w->last_ms + (w->jump_end_ms - w->jump_begin_ms)) {
			w->jump_begin_ms = w->last_ms;
			w->jump_end_ms = p->wall_ms;
		}
		w->last_ms = u64_max(w->last_ms, is_linked(&t, i + 1) && t.ahead_ms[i] == t.ahead_ms[i + 1]
							 ? p->wall_ms
							 : point_until_ms(p));
		w->point_count += p->part_count > 0;
		w->stored_bytes += p->stored_bytes;
	}
	return err;
}

/* A point without a note that is a millisecond after another such has only a place: its clock was behind the chain. */
static bool is_undated(const struct point_timeline *t, size_t index)
{
	const struct point *points = t->line.points;
	bool is_crowded = index && index + 1 < t->line.count;
	for (size_t i = index; is_crowded && i <= index + 1; i++)
		is_crowded = points[i].part_count && points[i].wall_ms == points[i].place &&
			     points[i].place == points[i - 1].place + 1;
	return is_crowded;
}

struct point_meanings point_timeline_find(const struct point_timeline *t, uint64_t at_ms)
{
	const struct point *points = t->line.points;
	struct point_meanings m = {};
	size_t present = 0;
	for (size_t i = t->line.count; i-- > 0;) {
		if (points[i].wall_ms == at_ms)
			return (struct point_meanings){.sure = &points[i]};
		const int64_t end_ms = is_linked(t, i + 1) ? present_ms(t, i + 1)
							   : (int64_t)points[i].until_ms + 1 - t->ahead_ms[i];
		if (!m.by_present_clock && present_ms(t, i) <= (int64_t)at_ms && (int64_t)at_ms < end_ms)
			m.by_present_clock = &points[present = i];
		if (!m.by_own_clock && t->ahead_ms[i] && points[i].wall_ms < at_ms &&
		    (int64_t)at_ms - t->ahead_ms[i] < end_ms)
			m.by_own_clock = &points[i];
	}
	const bool both_agree =
		m.by_present_clock && m.by_own_clock && m.by_own_clock->to_tag == m.by_present_clock->to_tag;
	if (m.by_present_clock && (!t->ahead_ms[present] || both_agree) && !is_undated(t, present + 1) &&
	    !is_undated(t, present + 2))
		m.sure = m.by_present_clock;
	return m;
}

const struct backup_info *point_timeline_take(struct point_timeline *t, const struct point *last,
					      struct point_list *chain)
{
	const struct point_base *b = &t->bases[t->base_count - 1];
	while (t->line.points + b->first > last)
		b--;
	const struct point *own = t->line.points + b->first;
	*chain = (struct point_list){
		.points = t->line.points, .count = (size_t)(last - own), .parts = t->line.parts};
	memmove(chain->points, own + 1, chain->count * sizeof(*own));
	t->line = (struct point_list){};
	return b->backup;
}

/* ---- the latest chain ---- */

/* Does the newest point go back to a backup, or to the time before the last one? If it is then in no chain, its line was given up. */
static bool newest_has_origin(const struct point_list *all, const struct point_base *bases, size_t count)
{
	uint64_t tag = all->newest.from_tag;
	bool has_origin = false;
	for (size_t i = all->count; !has_origin && i-- > 0;) {
		const struct point *p = &all->points[i];
		if (p->to_tag != tag && (p->to_tag != POINT_TAG_END || p->from_tag != tag))
			continue;
		has_origin = p->to_tag != tag || p->place <= bases[count - 1].at.wall_ms;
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
	struct point_base *bases = bases_of(backups, &count);
	int err = 0;
	*good_ms = 0;
	if (count) {
		const struct repo_volume volume = volume_of(target, &bases->backup->volume_id);
		const struct point_position *from = &bases[count - 1].at;
		err = repo_beats_read(target, POINT_BEATS_AGE_NS, why)
			      ?: whole_points_list(
					 &volume,
					 u64_min(bases[count > 1 ? count - 2 : 0].at.wall_ms, from->wall_ms),
					 &all, why);
		const bool has_origin = newest_has_origin(&all, bases, count);
		if (!err && all.newest.place > from->wall_ms && (!has_origin || all.newest_is_marked))
			err = repo_points_follow(target, &volume.id, from, POINT_LATEST, &chain, why);
		const struct point end = point_chain_end(from, &chain);
		bool is_cut = !err && chain.may_be_cut && (!has_origin || all.newest.from_tag == end.to_tag);
		for (const struct point *p = all.points; p < all.points + all.count; p++)
			is_cut &= p->to_tag != POINT_TAG_END || p->from_tag != end.to_tag ||
				  p->place <= from->wall_ms;
		*good_ms = is_cut ? end.wall_ms : 0;
	}
	point_list_free(&chain);
	point_list_free(&all);
	free(bases);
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
	struct point_base *bases = bases_of(&list, &count);
	if (!err && count)
		err = repo_beats_read(target, POINT_BEATS_AGE_NS, why);
	/* A promotion that could not reach the target may find later backups, each with points of its own. */
	for (bool is_later = true; !err && is_later && count > 0;) {
		const struct point_base *b = &bases[--count];
		struct point_list chain;
		if (term && term_of_backup(b->backup).number >= term->number)
			continue;
		is_later = b->at.wall_ms > until_ms;
		err = repo_points_follow(target, volume_id, &b->at, until_ms, &chain, why);
		const struct point last = point_chain_end(&b->at, &chain);
		/* Its place keeps what a heartbeat has said, since that will be replaced. */
		const struct point_name end = {u64_max(last.place, u64_min(last.until_ms, until_ms)) + 1,
					       last.to_tag, POINT_TAG_END, 0, POINT_VOLUME_END};
		const struct repo_volume volume = volume_of(target, volume_id);
		if (!err && (term || !chain.may_be_cut)) /* the marker would hide the cut */
			err = objects_put(target->store, point_key(&volume, &end, "", key), "", 0, why);
		point_list_free(&chain);
	}
	free(bases);
	backup_list_free(&list);
	return err;
}

int repo_points_last_place(struct target *target, const struct uuid *volume_id, uint64_t *place,
			   struct objects_why *why)
{
	const struct repo_volume volume = volume_of(target, volume_id);
	struct page *p = mem_alloc(sizeof(*p));
	struct point_name name;
	int err = 0;
	*place = 0;
	for (page_init(p, &volume, 0, POINT_LATEST); !err && !p->is_last;) {
		err = page_next(p, why);
		for (size_t i = 0; i < p->count; i++)
			*place = entry_parse(p, i, &name) ? name.place : *place;
	}
	objects_listing_free(&p->listing);
	free(p);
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
		       uint64_t until_place, struct objects_why *why)
{
	struct repo_volume volume = {.id = *volume_id};
	int err = repo_enter(target, &volume.repo, why);
	if (err)
		return err;
	struct page *p = mem_alloc(sizeof(*p));
	for (page_init(p, &volume, 0, until_place); !err && !p->is_last;) {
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
