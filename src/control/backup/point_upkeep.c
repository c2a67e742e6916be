/*
 * point_upkeep.c: deletes the restore points that have expired or that no backup leads to (P6), and finds gaps. See point_sender.h.
 *
 * A point is of use only with all points back to a backup. So points are deleted up to a backup, and never from the middle of a chain.
 * Their age comes from the timeline, so no reading of the wall clock deletes any (P7).
 */
#include "control/backup/point_sender.h"

#include "base/log.h"
#include "control/backup/backup_history.h"
#include "control/backup/backup_impl.h"
#include "control/backup/backup_term.h"

#define BASES_PER_PERIOD 4u /* so at most a quarter more points are kept, if backups are frequent */

void point_bases_mark(struct backups *b, const char *target, uint64_t keep_s, struct backup_entry *entries,
		      size_t count)
{
	const struct point_sender *s = count ? point_sender_to(b, &entries->volume_id, target) : NULL;
	struct backup_entry *const end = entries + count, *oldest = entries, *first = end, *last = entries;
	for (struct backup_entry *e = entries; s && e < end; e++) {
		oldest = uuid_equal(&e->id, &s->oldest_base_id) ? e : oldest;
		first = uuid_equal(&e->id, &s->window.first_id) ? e : first;
		last = uuid_equal(&e->id, &s->window.last_id) ? e : last;
	}
	/* The later ones take the oldest one's place in turn. A chain that is known to be whole needs only some of them. */
	const uint64_t span_ms = (s ? s->keep_s : keep_s) * 1000 / BASES_PER_PERIOD;
	const struct backup_entry *earlier = nullptr;
	for (struct backup_entry *e = oldest; span_ms && e < end; e++) {
		const bool is_passed = earlier && earlier >= first && e <= last;
		e->is_base =
			e->point_ms && !(is_passed && e->point_ms / span_ms == earlier->point_ms / span_ms);
		earlier = e->is_base ? e : earlier;
	}
}

struct survey {
	uint64_t useless_place; /* no point up to here is to be kept, */
	uint64_t sure_place;	/* and up to here that rests on no gap, which a short listing could feign */
	struct uuid oldest_base_id;
	struct point_run last;
	uint64_t last_place;
	struct uuid unreached_content_id; /* of the last base, if no point leads to it or on from it */
	uint64_t gap_begin_ms, gap_end_ms;
	bool awaits_backup;
};

static bool is_being_restored(struct node *n, const struct backup_info *backup)
{
	document_for_each(d, node_facts(n), DOCUMENT_JOB)
	{
		const struct js *spec = js_get(d->value, "spec");
		const struct uuid id = document_uuid(spec, "backup_id");
		if (document_u64(spec, "point_count") && uuid_equal(&id, &backup->id) &&
		    (!document_u64(d->value, "ended_wall_ns") || job_is_resumable(n, d)))
			return true;
	}
	return false;
}

/* Later points are being restored, or stand on a backup that may yet be completed or healed. `oldest` is NULL if all bases are of use. */
static uint64_t held_place(struct node *n, const struct backup_list *list, const struct backup_info *oldest)
{
	uint64_t place = POINT_LATEST;
	for (const struct backup_info *b = list->backups; b < list->backups + list->count; b++) {
		struct backup_info whole = *b;
		struct point_position at;
		const bool is_in_doubt = !whole.is_complete || whole.damaged_bytes;
		whole.is_complete = true;
		whole.damaged_bytes = 0;
		if (backup_point_position(&whole, &at) &&
		    (is_in_doubt ? !oldest || b > oldest : is_being_restored(n, b)))
			place = u64_min(place, at.wall_ms);
	}
	return place;
}

/* How many of the timeline's entries have expired. Once the sender has seen the clock run evenly for as long as points are kept, whatever it
 * has not sent itself is older than that. Until then, a long time without points may be a wrong clock's, and does not count. */
static size_t expired_count(struct backups *b, const struct point_sender *s, const struct point_timeline *t)
{
	struct rt *rt = node_rt(b->node);
	const uint64_t keep_ms = s->keep_s * 1000, now_ms = rt_wall_ns(rt) / NS_PER_MS;
	if (!t->line.count || rt_now_ns(rt) - s->clock_ns < s->keep_s * NS_PER_S)
		return point_timeline_older(
			t, keep_ms, u64_max(point_sender_idle_ms(s), s->every_s * 1000) + s->every_s * 1000);
	const uint64_t since_ms = u64_min(now_ms - u64_min(now_ms, t->line.points[t->line.count - 1].wall_ms),
					  point_sender_lag_ms(b, s, &(bool){false}));
	return point_timeline_older(t, keep_ms - u64_min(keep_ms, since_ms), UINT64_MAX);
}

/* A schedule has gone on without points, and its retention may keep their backup for years. One backup could have a wrong date. */
static bool points_are_over(const struct backup_list *list, const struct point_timeline *t)
{
	bool is_over = t->line.count && list->count > 2;
	for (size_t i = list->count - 2; is_over && i < list->count; i++) {
		const struct backup_info *b = &list->backups[i];
		is_over = b->is_complete && !b->damaged_bytes && b > t->bases[t->base_count - 1].backup &&
			  b->created_wall_ns / NS_PER_MS >
				  t->line.points[t->line.count - 1].wall_ms + POINT_KEEP_S * 1000;
	}
	return is_over;
}

/* The bases from `first` on need no point up to this place. */
static uint64_t spare_place(const struct point_timeline *t, size_t first)
{
	uint64_t place =
		u64_max(t->line.newest.place, first < t->base_count ? t->bases[first].spare_place : 0);
	for (size_t b = first; b < t->base_count; b++)
		place = u64_min(place, t->bases[b].spare_place);
	return place;
}

/* Nothing is written between a hand-over and the promotion, and less than an interval is missing between any two points. */
static bool gap_is_news(struct node *n, const struct point_sender *s, const struct point_base *before,
			const struct survey *found)
{
	const uint64_t promoted_ms =
		backup_is_handed_over(before->backup) ? history_promoted_ms(n, &s->volume_id) : 0;
	return found->gap_end_ms >= u64_max(found->gap_begin_ms, promoted_ms) + s->every_s * 1000;
}

/* `s` is NULL unless its sender asks. */
static void survey_judge(struct backups *backups, const struct point_sender *s,
			 const struct backup_list *list, const struct point_timeline *t, bool is_too_long,
			 struct survey *out)
{
	const struct point_base *bases = t->bases, *last = &bases[t->base_count - 1];
	const struct point *points = t->line.points;
	const bool is_over = !s && points_are_over(list, t);
	const bool goes_on = !is_over && job_volume_exists(backups->node, &list->backups->volume_id);
	const size_t expired = is_over || is_too_long ? t->line.count : s ? expired_count(backups, s, t) : 0;
	size_t oldest = 0;
	while (&bases[oldest] < last &&
	       (bases[oldest + 1].first < expired || (s && bases[oldest].later_objects > POINT_OBJECTS_KEPT)))
		oldest++;

	/* A run is the bases that one chain passes through. The first ones are of no use if they have no points, or only expired ones. */
	size_t kept = oldest, run = 0;
	bool has_earlier_points = false;
	for (size_t begin = 0, end; begin < t->base_count; begin = end) {
		for (end = begin + 1; end < t->base_count && bases[end].is_linked;)
			end++;
		const size_t end_entry = end < t->base_count ? bases[end].first : t->line.count;
		has_earlier_points |= out->last.point_count > 0;
		out->last.point_count = end_entry - bases[begin].first - (end - begin);
		const bool is_of_use = (out->last.point_count && end_entry > expired) ||
				       (end == t->base_count && (goes_on || is_too_long));
		kept = kept >= begin && kept < end && !is_of_use ? end : kept;
		run = begin;
	}
	const struct backup_info *first_held =
		bases[oldest].first < expired || oldest ? bases[oldest].backup : nullptr;
	out->oldest_base_id = bases[oldest].backup->id;
	out->sure_place = spare_place(t, oldest);
	out->useless_place = u64_min(spare_place(t, kept), held_place(backups->node, list, first_held));
	out->last.first_id = bases[run].backup->id;
	out->last.last_id = last->backup->id;
	out->last.last_ms = points[t->line.count - 1].wall_ms;
	out->last.later_objects = last->later_objects;
	out->last_place = points[t->line.count - 1].place;
	out->unreached_content_id = last->is_reached ? (struct uuid){} : last->at.content_id;
	if (s && has_earlier_points && bases[run].first >= expired) {
		out->gap_begin_ms = points[bases[run].first - 1].wall_ms;
		out->gap_end_ms = bases[run].at.wall_ms;
		if (!gap_is_news(backups->node, s, &bases[run - 1], out))
			out->gap_begin_ms = out->gap_end_ms = 0;
	}
}

static int survey_take(struct open_target *t, const struct uuid *volume_id, const struct point_sender *s,
		       struct survey *out, struct node_why *why)
{
	struct objects_why said = {""};
	[[gnu::cleanup(backup_list_free)]] struct backup_list list = {};
	[[gnu::cleanup(point_timeline_free)]] struct point_timeline timeline = {};
	struct job job = {};
	*out = (struct survey){.awaits_backup = jobs_of_volume(t->backups->jobs, volume_id, "backup", &job) &&
						!job_has_ended(&job)};
	const uint64_t limit_place = out->awaits_backup ? job.created_wall_ns / NS_PER_MS : POINT_LATEST;
	job_clear(&job);
	int err = target_failed(t, target_list(t->public.target, volume_id, &list, &said), &said, why);
	if (!err && s)
		err = term_observe(&t->public, volume_id, &list, why);
	if (err)
		return err;
	err = repo_point_timeline(t->public.target, &list, &timeline, &said);
	if (timeline.base_count && (!err || err == OXE_TOOBIG)) {
		survey_judge(t->backups, s, &list, &timeline, err != 0, out);
	} else if (!err && !s) {
		err = repo_points_last_place(t->public.target, volume_id, &out->useless_place, &said);
		out->useless_place =
			u64_min(out->useless_place, held_place(t->backups->node, &list, nullptr));
	}
	out->useless_place = u64_min(out->useless_place, limit_place);
	return target_failed(t, err, &said, why);
}

/* A listing may lack an object, and a chain may begin meanwhile. So it takes two to call a chain broken, or to delete more than has expired. */
static int survey_confirm(struct open_target *t, const struct uuid *volume_id, const struct point_sender *s,
			  uint64_t sent_place, struct survey *out, struct node_why *why)
{
	struct survey again;
	int err = survey_take(t, volume_id, s, out, why);
	const bool has_new_gap =
		out->last_place < sent_place || (s && out->gap_end_ms && out->gap_end_ms != s->gap_end_ms);
	if (err || (out->useless_place <= out->sure_place && !has_new_gap))
		return err;
	err = survey_take(t, volume_id, s, &again, why);
	const uint64_t useless_place = u64_min(out->useless_place, again.useless_place);
	*out = again.last_place >= out->last_place ? again : *out;
	out->useless_place = useless_place;
	return err;
}

static int useless_delete(struct open_target *t, const struct uuid *volume_id, const struct survey *survey,
			  struct node_why *why)
{
	struct objects_why said = {""};
	const struct term own = term_held(t->backups->node, volume_id);
	const int err = repo_points_delete(t->public.target, volume_id,
					   job_volume_exists(t->backups->node, volume_id) ? &own : NULL,
					   survey->useless_place, &said);
	return err == OXE_REVOKED ? 0 : target_failed(t, err, &said, why); /* they are another cluster's */
}

int points_collect(struct open_target *t, const struct uuid *volume_id, struct node_why *why)
{
	struct survey survey;
	struct point_sender *s = point_sender_to(t->backups, volume_id, t->public.name);
	if (s) {
		s->checked_revision = 0; /* its check does the same, and knows what has expired */
		return 0;
	}
	const int err = survey_confirm(t, volume_id, NULL, 0, &survey, why);
	return err == OXE_TOOBIG	      ? 0
	       : err || !survey.useless_place ? err
					      : useless_delete(t, volume_id, &survey, why);
}

int points_check(struct open_target *t, struct point_sender *s, struct node_why *why)
{
	struct survey found;
	const struct point_position sent = uuid_is_nil(&s->snapshot_id) ? (struct point_position){} : s->at;
	const uint64_t whole_steps = s->whole_steps;
	const int err = survey_confirm(t, &s->volume_id, s, sent.place, &found, why);
	if (err == OXE_TOOBIG) /* only deleting can end that */
		(void)!useless_delete(t, &s->volume_id, &found, &(struct node_why){0});
	if (err)
		return err;
	/* A backup may be complete before the chain has reached it. If it is still not reached when the sender has caught up, it never will be. */
	const bool is_unreached = sent.place && !uuid_is_nil(&found.unreached_content_id) &&
				  !uuid_equal(&found.unreached_content_id, &sent.content_id);
	if (is_unreached && !uuid_equal(&s->awaited_id, &found.last.last_id)) {
		s->awaited_id = found.last.last_id;
		s->awaited_steps = s->whole_steps + 1 + s->is_running;
	}
	if (!is_unreached || whole_steps >= s->awaited_steps)
		s->awaited_steps = 0;
	const bool was_cut = s->is_cut;
	s->is_cut = !s->awaited_steps && (is_unreached || found.last_place < sent.place) &&
		    (was_cut || !found.awaits_backup);
	s->oldest_base_id = found.oldest_base_id;
	if (s->awaited_steps)
		return 0;
	s->window = found.last;
	s->gap_begin_ms = found.gap_begin_ms;
	s->gap_end_ms = found.gap_end_ms;
	if (s->is_cut && !was_cut)
		LOG_ERROR("points.gap",
			  "a restore point or its backup is missing or damaged, so later points cannot be "
			  "restored",
			  F_UUID("volume", &s->volume_id), F_STR("target", s->target));
	/* Until the next backup, the sender's own points would count as useless. */
	return found.last.last_ms ? useless_delete(t, &s->volume_id, &found, why) : 0;
}
