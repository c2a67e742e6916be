/*
 * point_upkeep.c: deletes the restore points that have expired or that no backup leads to (P6), and finds gaps. See point_sender.h.
 *
 * A point is of use only with all points back to a backup. So points are deleted up to a backup, and never from the middle of a chain.
 */
#include "control/backup/point_sender.h"

#include "base/log.h"
#include "control/backup/backup_history.h"
#include "control/backup/backup_impl.h"
#include "control/backup/backup_term.h"

#define AHEAD_MS	 60000u
#define BASES_PER_PERIOD 4u /* so at most a quarter more points are kept, if backups are frequent */

static uint64_t now_ms(const struct node *n)
{
	return rt_wall_ns(node_rt(n)) / NS_PER_MS;
}

static uint64_t expiry_ms(const struct node *n, uint64_t keep_s)
{
	return now_ms(n) - u64_min(now_ms(n) / 1000, keep_s) * 1000;
}

void point_bases_mark(struct backups *b, const char *target, uint64_t keep_s, struct backup_entry *entries,
		      size_t count)
{
	const struct point_sender *s = count ? point_sender_to(b, &entries->volume_id, target) : NULL;
	keep_s = s ? s->keep_s : keep_s;
	const uint64_t expired_ms = expiry_ms(b->node, keep_s), span_ms = keep_s * 1000 / BASES_PER_PERIOD;
	struct backup_entry *oldest = entries;
	for (struct backup_entry *e = entries; e < entries + count; e++)
		oldest = e->point_ms && e->point_ms <= expired_ms ? e : oldest;
	/* The later ones take the oldest one's place in turn. A chain that is known to be whole needs only some of them. */
	uint64_t earlier_ms = 0;
	for (struct backup_entry *e = oldest; keep_s && e < entries + count; e++) {
		const bool is_passed =
			s && earlier_ms >= s->window.first_ms && e->point_ms <= s->window.last_ms;
		e->is_base = e->point_ms && !(is_passed && e->point_ms / span_ms == earlier_ms / span_ms);
		earlier_ms = e->is_base ? e->point_ms : earlier_ms;
	}
}

struct survey {
	uint64_t useless_ms; /* no point up to here is to be kept, */
	uint64_t sure_ms;    /* and up to here that follows from the backups alone */
	struct point_window last;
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

/* Later points are being restored, or stand on a backup that may yet be completed or healed. */
static uint64_t held_ms(struct node *n, const struct backup_list *list, uint64_t expired_ms)
{
	uint64_t limit_ms = POINT_LATEST;
	for (size_t i = 0; i < list->count; i++) {
		struct backup_info whole = list->backups[i];
		struct point_position at;
		const bool is_in_doubt = !whole.is_complete || whole.damaged_bytes;
		whole.is_complete = true;
		whole.damaged_bytes = 0;
		if (backup_point_position(&whole, &at) &&
		    (is_in_doubt ? at.wall_ms > expired_ms || i + 1 == list->count
				 : is_being_restored(n, &whole)))
			limit_ms = u64_min(limit_ms, at.wall_ms);
	}
	return limit_ms;
}

static void survey_judge(struct survey *out, const struct backup_list *list,
			 const struct point_window *windows, size_t count, uint64_t expired_ms, bool goes_on)
{
	struct point_position at;
	const struct point_window *kept = windows, *end = windows + count;
	while (kept < end && !(kept->point_count && kept->last_ms > expired_ms) &&
	       !(goes_on && kept + 1 == end))
		kept++;
	out->sure_ms = POINT_LATEST;
	for (size_t i = 0; i < list->count; i++)
		if (backup_point_position(&list->backups[i], &at) &&
		    (out->sure_ms == POINT_LATEST || at.wall_ms <= expired_ms))
			out->sure_ms = at.wall_ms;
	out->useless_ms = kept == end		       ? POINT_LATEST
			  : out->sure_ms <= expired_ms ? u64_max(kept->first_ms, out->sure_ms)
						       : kept->first_ms;
	if (count > 1 && end[-1].first_ms > u64_max(expired_ms, end[-2].last_ms)) {
		out->gap_begin_ms = end[-2].last_ms;
		out->gap_end_ms = end[-1].first_ms;
	}
}

/* Nothing is written between a hand-over and the promotion, and less than an interval is missing between any two points. */
static bool gap_is_news(struct node *n, const struct point_sender *s, const struct backup_list *list,
			const struct survey *found)
{
	const uint64_t promoted_ms = document_u64(history_record(n, &s->volume_id), "promoted_ms");
	bool was_handed_over = false;
	struct point_position at;
	for (const struct backup_info *b = list->backups; b < list->backups + list->count; b++)
		if (backup_point_position(b, &at) && at.wall_ms <= found->gap_begin_ms)
			was_handed_over = backup_is_handed_over(b);
	const uint64_t begin_ms = u64_max(found->gap_begin_ms, was_handed_over ? promoted_ms : 0);
	return found->gap_end_ms >= begin_ms + s->every_s * 1000;
}

/* `s` is NULL unless its sender asks. */
static int survey_take(struct open_target *t, const struct uuid *volume_id, const struct point_sender *s,
		       struct survey *out, struct node_why *why)
{
	struct node *n = t->backups->node;
	struct objects_why said = {""};
	struct backup_list list = {0};
	struct point_window *windows = NULL;
	struct point_position at;
	struct job job = {0};
	size_t count = 0;
	uint64_t limit_ms = now_ms(n), expired_ms = s ? expiry_ms(n, s->keep_s) : 0;
	*out = (struct survey){.awaits_backup = jobs_of_volume(t->backups->jobs, volume_id, "backup", &job) &&
						!job_has_ended(&job)};
	if (out->awaits_backup)
		limit_ms = u64_min(limit_ms, job.created_wall_ns / NS_PER_MS);
	job_clear(&job);
	int err = target_failed(t, target_list(t->public.target, volume_id, &list, &said), &said, why);
	if (!err && s)
		err = term_observe(&t->public, volume_id, &list, why);
	if (!err)
		err = target_failed(t, repo_point_windows(t->public.target, &list, &windows, &count, &said),
				    &said, why);
	point_windows_trim(windows, &count);
	if (!err || err == OXE_TOOBIG) {
		out->last = windows && count ? windows[count - 1] : out->last;
		if (s)
			expired_ms = err ? now_ms(n) : u64_max(expired_ms, out->last.surplus_ms);
		/* A schedule has gone on without points, and its retention may keep their backup for years. */
		const struct backup_info *latest = count ? &list.backups[list.count - 1] : NULL;
		const bool is_over =
			!s && latest && latest->is_complete && !latest->damaged_bytes &&
			!backup_point_position(latest, &at) &&
			latest->created_wall_ns / NS_PER_MS > out->last.last_ms + POINT_KEEP_S * 1000;
		survey_judge(out, &list, windows, count, is_over ? now_ms(n) : expired_ms,
			     !is_over && job_volume_exists(n, volume_id));
		if (s && !gap_is_news(n, s, &list, out))
			out->gap_begin_ms = out->gap_end_ms = 0;
		limit_ms = err ? u64_min(limit_ms, out->sure_ms <= expired_ms ? out->sure_ms : 0) : limit_ms;
		out->useless_ms = u64_min(out->useless_ms, u64_min(limit_ms, held_ms(n, &list, expired_ms)));
	}
	free(windows);
	backup_list_free(&list);
	return err;
}

/* A listing may lack an object. So it takes two to call a chain broken, or to delete more than the backups alone allow. */
static int survey_confirm(struct open_target *t, const struct uuid *volume_id, const struct point_sender *s,
			  uint64_t sent_ms, struct survey *out, struct node_why *why)
{
	struct survey again;
	int err = survey_take(t, volume_id, s, out, why);
	const bool has_new_gap = out->last.last_ms < sent_ms || (s && out->gap_end_ms > s->gap_end_ms);
	if (err || (out->useless_ms <= out->sure_ms && !has_new_gap))
		return err;
	err = survey_take(t, volume_id, s, &again, why);
	const uint64_t useless_ms = u64_min(out->useless_ms, again.useless_ms);
	*out = again.last.last_ms >= out->last.last_ms ? again : *out;
	out->useless_ms = useless_ms;
	return err;
}

static int useless_delete(struct open_target *t, const struct uuid *volume_id, const struct survey *survey,
			  struct node_why *why)
{
	struct objects_why said = {""};
	const struct term own = term_held(t->backups->node, volume_id);
	const int err = repo_points_delete(t->public.target, volume_id,
					   job_volume_exists(t->backups->node, volume_id) ? &own : NULL,
					   survey->useless_ms, &said);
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
	return err == OXE_TOOBIG ? 0 : err ? err : useless_delete(t, volume_id, &survey, why);
}

int points_check(struct open_target *t, struct point_sender *s, struct node_why *why)
{
	struct survey found;
	const uint64_t sent_ms = uuid_is_nil(&s->snapshot_id) ? 0 : s->at.wall_ms;
	const int err = survey_confirm(t, &s->volume_id, s, sent_ms, &found, why);
	if (err == OXE_TOOBIG) /* only deleting can end that */
		(void)!useless_delete(t, &s->volume_id, &found, &(struct node_why){0});
	if (err)
		return err;
	const bool was_cut = s->is_cut;
	/* The clock was set back, and a backup from before that ended last. The chain will not pass through it. */
	const bool is_ahead =
		sent_ms && found.last.last_ms > u64_max(sent_ms, now_ms(t->backups->node) + AHEAD_MS);
	s->is_cut = (found.last.last_ms < sent_ms || is_ahead) && (was_cut || !found.awaits_backup);
	s->awaited_ms = sent_ms && found.last.first_ms > sent_ms && !is_ahead ? found.last.first_ms : 0;
	if (s->awaited_ms)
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
	return found.last.last_ms && !is_ahead ? useless_delete(t, &s->volume_id, &found, why) : 0;
}
