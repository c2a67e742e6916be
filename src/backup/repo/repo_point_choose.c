/* repo_point_choose.c: the backup and the points that a person's time means, or why there are none. */
#include "backup/repo/repo_point_impl.h"

void point_windows_trim(struct point_window *windows, size_t *count)
{
	size_t expired = 0;
	while (expired + 1 < *count && !windows[expired].point_count)
		expired++;
	*count -= expired;
	if (expired)
		memmove(windows, windows + expired, *count * sizeof(*windows));
}

/* The times of the points that a time in doubt may mean; 0: none. */
struct doubt {
	uint64_t by_present_clock_ms, by_own_clock_ms;
};

static int chain_find(struct target *target, const struct backup_list *backups, uint64_t at_ms,
		      const struct backup_info **base, struct point_list *chain, struct doubt *doubt,
		      struct objects_why *why)
{
	struct point_position at;
	*chain = (struct point_list){};
	for (size_t i = backups->count; at_ms == POINT_LATEST && i-- > 0;) {
		if (backup_point_position(&backups->backups[i], &at)) {
			*base = &backups->backups[i];
			return repo_beats_read(target, POINT_BEATS_AGE_NS, why)
				       ?: repo_points_follow(target, &(*base)->volume_id, &at, POINT_LATEST,
							     chain, why);
		}
	}
	[[gnu::cleanup(point_timeline_free)]] struct point_timeline t;
	const int err = point_timeline_read(target, backups, &t, why);
	if (err)
		return err;
	const struct point_meanings m = point_timeline_find(&t, at_ms);
	if (m.sure) {
		*base = point_timeline_take(&t, m.sure, chain);
		return 0;
	}
	*doubt = (struct doubt){m.by_present_clock ? m.by_present_clock->wall_ms : 0,
				m.by_own_clock ? m.by_own_clock->wall_ms : 0};
	return objects_fail(why, OXE_RANGE, "No restore point has that time.");
}

int repo_point_find(struct target *target, const struct backup_list *backups, uint64_t at_ms,
		    const struct backup_info **base, struct point_list *chain, struct objects_why *why)
{
	return chain_find(target, backups, at_ms, base, chain, &(struct doubt){}, why);
}

static int doubt_name(const char *volume, uint64_t at_ms, const struct doubt *d,
		      char *(*format)(uint64_t wall_ns, char *text), struct objects_why *why)
{
	char time[32];
	[[gnu::cleanup(text_free)]] struct text meanings = {};
	if (d->by_own_clock_ms)
		text_printf(&meanings, "%s if your time is by the clock as it was then, or ",
			    format(d->by_own_clock_ms * NS_PER_MS, time));
	if (d->by_present_clock_ms)
		text_printf(&meanings, "%s if %s by the clock as it is now, or ",
			    format(d->by_present_clock_ms * NS_PER_MS, time),
			    d->by_own_clock_ms ? "it is" : "your time is");
	return objects_fail(why, OXE_RANGE,
			    "The restore points of %s were dated by a clock that was wrong or has been "
			    "changed, so the time %s is in doubt. "
			    "Give a point's exact time: %slatest for the newest data.",
			    volume, format(at_ms * NS_PER_MS, time), text_get(&meanings));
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
	size_t others = count, sure_count = 0;
	for (size_t i = 0; i < count; i++)
		if (!windows[i].ahead_ms)
			windows[sure_count++] = windows[i];
	count = u64_or(sure_count, count);
	while (later < count && windows[later].first_ms <= at_ms)
		later++;
	for (size_t i = later ? later - 1 : 0; i < count && i <= later; i++, others--) {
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
	struct doubt doubt = {};
	out->chain = (struct point_list){0};
	out->refusal = POINT_REFUSED_NO_WINDOW;
	int err = target_list(target, volume_id, &backups, why);
	if (!err)
		err = chain_find(target, &backups, at_ms, &base, &out->chain, &doubt, why);
	out->wall_ms = out->last_ms = !err && base && backup_point_position(base, &at)
					      ? point_chain_end(&at, &out->chain).wall_ms
					      : 0;
	/* Backups go on after points were turned off. */
	bool may_be_cut = out->chain.may_be_cut;
	for (size_t i = backups.count; at_ms == POINT_LATEST && (!err || err == OXE_RANGE) && i-- > 0;) {
		const struct backup_info *b = &backups.backups[i];
		if (!b->is_complete || b->damaged_bytes)
			continue;
		if (base && !backup_outdates_chain(b, base, &out->chain))
			break;
		const struct point_list beyond_cut = {
			.points = &out->chain.newest, .count = 1, .is_ended = true};
		may_be_cut = may_be_cut && !backup_outdates_chain(b, base, &beyond_cut);
		base = b;
		out->wall_ms = out->chain.count = 0;
		err = 0;
		break;
	}
	/* Lists give a backup the time of its snapshot. That chooses it, although its position is rounded up, or it has none. */
	for (size_t i = 0; out->wall_ms != at_ms && (!err || err == OXE_RANGE) && i < backups.count; i++) {
		const struct backup_info *b = &backups.backups[i];
		/* The snapshots of a group differ by milliseconds. So its own time counts, which is the same for all members.
		 * A member's counts only where no window has it. */
		const bool is_of_group =
			backup_option_get(b, "group_size", (char[16]){}, 16) && backup_point_position(b, &at);
		const bool has_time = is_of_group && at.wall_ms - 1 == at_ms;
		const bool shows_time = (!is_of_group || err) && b->created_wall_ns / NS_PER_MS == at_ms;
		if (!b->is_complete || b->damaged_bytes || (!has_time && !shows_time))
			continue;
		base = b;
		out->wall_ms = out->last_ms = backup_point_position(b, &at) ? at.wall_ms : 0;
		out->chain.count = 0;
		doubt = (struct doubt){};
		err = 0;
		break;
	}
	if (doubt.by_own_clock_ms || doubt.by_present_clock_ms) {
		out->refusal = POINT_REFUSED_IN_DOUBT;
		err = doubt_name(backups.backups[backups.count - 1].volume_name, at_ms, &doubt, format, why);
	} else if (err == OXE_RANGE) {
		err = windows_name(target, &backups, at_ms, format, why);
	}
	uint64_t good_ms = 0;
	if (!err && base && may_be_cut)
		err = repo_points_cut(target, &backups, &good_ms, why);
	out->refusal = good_ms ? POINT_REFUSED_CUT : out->refusal;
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
				     backup_outdates_chain(latest, &out->base, &out->chain)))) {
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
	if (refusal != OXE_RANGE || out->refusal != POINT_REFUSED_NO_WINDOW || at_ms == POINT_LATEST)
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
