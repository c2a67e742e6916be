/*
 * restore_standby_promote.c: the stages in which a standby's job carries out its row of a promotion (restore_stage.h).
 *
 * It seeks the row's content while its volume is closed. If that cannot be read or stored, it asks the plan again, within the loss that was
 * accepted. Prepared, it claims its group's instant, and takes over once no member claims another (F4).
 */
#include "control/restore/restore_standby.h"

#include "base/log.h"
#include "base/uuid_derive.h"
#include "control/backup/backup_history.h"
#include "control/restore/restore_promotion.h"
#include "control/scrub/scrub.h"

#include <stdio.h>

constexpr uint64_t MEMBER_WAIT_NS = 10 * NS_PER_S; /* for one that has not begun, or claims another instant */
constexpr uint64_t LOOK_NS = 50 * NS_PER_MS;
constexpr uint64_t LOOK_PER_MEMBER_NS = 5 * NS_PER_MS;

static int standby_move(struct standby *s, enum stage to, struct node_why *why)
{
	if (to <= STAGE_SEEKING && js_text(js_get(s->group, "claim")))
		js_set_text(s->group, "claim", nullptr);
	struct js *checkpoint = standby_checkpoint(s);
	js_set_bool(checkpoint, "is_copied", to == STAGE_SERVING); /* as in restore_volume_complete */
	js_set_bool(checkpoint, "has_given_up", to == STAGE_FOLLOWING);
	return stage_move(s->run, &s->status.stage, to, checkpoint, why);
}

/* Ends the job with that error. standby_finish then has another go on following. */
static int give_up(struct standby *s, int err, struct node_why *why)
{
	struct node_why cause;
	const int move_err = standby_move(s, STAGE_FOLLOWING, &cause);
	if (move_err)
		*why = cause;
	s->has_given_up = !move_err;
	return move_err ?: job_error_is_temporary(err) ? OXE_BUSY : err;
}

int standby_finish(void *restores, struct job_run *run, struct node_why *why)
{
	struct restores *r = restores;
	const struct job *job = job_of(run);
	if (!job->error || job->error == OXE_CANCELLED || !js_get(job->spec, "promotion") ||
	    !js_true(js_get(job->checkpoint, "has_given_up")) || !*job->target ||
	    job_volume_is_gone(r->node, job_volume(job)))
		return 0;
	struct uuid seed = job->id;
	seed.b[0] ^= 1; /* the id that follows from the job's own may be of its demotion's backup */
	struct job next = {.id = uuid_derive(&seed),
			   .kind = "standby",
			   .volume_id = job->volume_id,
			   .limit_bytes_per_s = job->limit_bytes_per_s,
			   .spec = js_copy(job->spec)};
	memcpy(next.subject, job->subject, sizeof(next.subject));
	memcpy(next.target, job->target, sizeof(next.target));
	js_unset(next.spec, "promotion");
	js_set(next.spec, "resumes", js_copy(job->checkpoint));
	js_unset(js_get(next.spec, "resumes"), "has_given_up");
	const int err =
		history_note_standby(r->node, &next, why) ?: jobs_submit(r->jobs, &next, &(bool){false}, why);
	job_clear(&next);
	return err;
}

/* ---- seeking ---- */

/* For a standby whose job is gone: the target that has its id or its backup also says which volume it followed. */
static void source_seek(struct standby *s)
{
	struct backups *b = s->restores->backups;
	char name[POOL_NAME_MAX + 1] = "";
	struct node_why ignored;
	const char *next;
	while (!*s->target_name && !job_check(s->run, &ignored) && (next = backup_target_next(b, name))) {
		struct backup_target *t = nullptr;
		struct backup_list volumes = {};
		snprintf(name, sizeof(name), "%s", next);
		const bool is_listed = backup_target_open(b, name, nullptr, &t, &ignored) == 0 &&
				       target_list_volumes(t->target, &volumes, nullptr) == 0;
		for (size_t i = 0; is_listed && !*s->target_name && i < volumes.count; i++) {
			struct backup_list list = {};
			s->source_id = volumes.backups[i].volume_id;
			if (uuid_equal(&s->source_id, &s->io.id) ||
			    (target_list(t->target, &s->source_id, &list, nullptr) == 0 &&
			     standby_backup_in(&list, &s->applied.backup.id)))
				memcpy(s->target_name, name, sizeof(name));
			backup_list_free(&list);
		}
		backup_list_free(&volumes);
		backup_target_close(t);
	}
}

static bool has_content(const struct standby *s, const struct recovery_content *c)
{
	return !uuid_is_nil(&s->applied.id) &&
	       (c->point_ms ? s->at.wall_ms == c->point_ms
			    : incarnation_equal(s->applied.backup,
						incarnation_of_ms(c->backup_id, c->created_ms)));
}

/* Makes its latest snapshot one of that content. `missed` gets the reason if the target could not be read for one that it holds. */
static int content_apply(struct standby *s, const struct recovery_content *c, bool is_offline,
			 struct node_why *missed, struct node_why *why)
{
	struct backup_list list = {};
	struct node_why target_why = {};
	const int target_err = is_offline ? OXE_NOTREADY : standby_source_list(s, &list, &target_why);
	const struct uuid held_id =
		c->is_held ? c->held_id : standby_group_held_id(s->group, &c->backup_id, c->point_ms);
	int err = has_content(s, c)	  ? 0
		  : uuid_is_nil(&held_id) ? OXE_NOENT
					  : standby_held_apply(s, &held_id, why);
	s->is_target_at_fault = err == OXE_NOENT && target_err;
	if (!err && c->point_ms && !uuid_is_nil(&held_id))
		s->at.wall_ms = c->point_ms; /* an empty point has no snapshot of its own */
	const struct backup_info *backup = standby_backup_in(&list, &c->backup_id);
	if (err == OXE_NOENT && target_err) {
		*why = is_offline ? *why : target_why;
		err = target_err;
	} else if (err == OXE_NOENT) {
		if (!c->point_ms && backup)
			standby_status_note(s, standby_backup_in(&list, &s->status.backup_id), backup);
		err = c->point_ms ? standby_point_seek(s, &list, c->point_ms, false, why)
		      : !backup	  ? 0
				  : standby_store(s, why) ?: standby_backup_apply(s, backup, why);
	}
	if (!err && !has_content(s, c)) {
		s->is_target_at_fault = true;
		err = why_set(why, OXE_NOENT, "the %s that was chosen for the promotion is gone",
			      c->point_ms ? "restore point" : "backup");
	}
	if (!err && target_err && !is_offline && !*missed->message)
		*missed = target_why;
	if (!err && !target_err) {
		/* The content is what counts. Failing to look for the source's successor only adds a warning. */
		if (standby_look_finish(s, &list, true, &target_why) != 0 && !*missed->message)
			*missed = target_why;
	} else if (!err) {
		standby_status_note(s, nullptr, nullptr);
		if (!c->point_ms && *c->backup)
			memcpy(s->status.backup, c->backup, sizeof(c->backup));
	}
	backup_list_free(&list);
	standby_target_release(s);
	return err;
}

static void outcome_note(struct standby *s, const struct promotion *asked, const char *missed)
{
	const struct js *spec = job_of(s->run)->spec;
	struct promotion_outcome *outcome = &s->status.outcome;
	outcome->snapshot_id = s->applied.id;
	outcome->requested_ms = asked->requested_ms;
	if (uuid_is_nil(&s->status.successor_id))
		snprintf(outcome->not_caught_up, sizeof(outcome->not_caught_up), "%s", missed);
	else
		snprintf(outcome->not_caught_up, sizeof(outcome->not_caught_up), STANDBY_REPLACED_FORMAT,
			 uuid_format(&s->status.successor_id, (char[UUID_TEXT_LEN + 1]){}));
	const char *first_name = document_text(spec, "backup");
	const bool was_renamed = *s->status.source_name && strcmp(first_name, s->status.source_name) != 0 &&
				 !document_is(js_get(spec, "source_now"), "name", first_name);
	snprintf(outcome->source_renamed_from, sizeof(outcome->source_renamed_from), "%s",
		 was_renamed ? first_name : "");
	outcome->has_damaged_blocks = standby_is_damaged(s);
}

/* Trying again would not help, unlike after a refusal by the target's server. */
static bool is_final(int err)
{
	return err == OXE_NOSPC || err == OXE_NOENT || err == OXE_CORRUPT || err == OXE_RANGE;
}

static int seek(struct standby *s, const struct promotion *asked, struct node_why *why)
{
	struct promotion_limits limits = {};
	struct recovery_content content = asked->row;
	struct node_why missed = {}, cause = {};
	int cause_err = 0;
	source_seek(s);
	if (!asked->is_alone)
		standby_group_bound(s->restores, job_of(s->run), s->group, limits.bound,
				    (char[BACKUP_NAME_SIZE]){});
	if (!*limits.bound)
		memcpy(limits.bound, s->given_way_to, sizeof(limits.bound));
	*s->given_way_to = '\0';
	bool has_row = !uuid_is_nil(&content.backup_id) &&
		       (!*limits.bound || !*content.instant || strcmp(limits.bound, content.instant) == 0);
	snprintf(missed.message, sizeof(missed.message), "%s", has_row ? asked->missed : "");
	for (;; has_row = false) {
		if (!has_row) {
			standby_status_note(s, nullptr, nullptr);
			job_result(s->run, standby_checkpoint(s));
		}
		int err = has_row ? 0
				  : promotion_choose(s->restores, s->run, s->target_name, &s->source_id,
						     asked, &limits, &content, &missed, why);
		if (err && job_check(s->run, why))
			return err;
		if (err && *cause.message) /* nothing else will do, so the first failure is what to mend */
			*why = cause;
		/* Without the target, more may be possible later. */
		if (err)
			return limits.is_offline || (*cause.message && !is_final(cause_err))
				       ? err
				       : give_up(s, err, why);
		if ((err = content_apply(s, &content, limits.is_offline, &missed, why)) == 0)
			break;
		const bool is_full = err == OXE_NOSPC;
		if (is_full && !uuid_is_nil(&s->applied.id)) {
			(void)!standby_head_discard(s, &(struct node_why){});
			why_hint(why,
				 "grow the pool ('oxbow pool list'), or promote the data that it has: oxbow "
				 "volume promote %s --yes --at %s",
				 s->io.name,
				 s->applied.is_point
					 ? js_time_format(s->at.wall_ms * NS_PER_MS, (char[JS_TIME_MAX]){})
					 : s->status.backup);
		}
		if ((!is_full && !s->is_target_at_fault) || job_check(s->run, &(struct node_why){}))
			return err;
		if (*asked->at || limits.only_holds)
			return is_final(err) ? give_up(s, err, why) : err;
		cause_err = cause_err ?: err;
		cause = *cause.message ? cause : *why;
		missed = cause;
		limits.is_offline = job_error_is_temporary(err);
		limits.only_holds = is_full || limits.is_offline ||
				    limits.unreadable_count == ARRAY_COUNT(limits.unreadable);
		if (!limits.only_holds)
			limits.unreadable[limits.unreadable_count++] =
				(struct promotion_unreadable){content.backup_id, content.point_ms};
	}
	if (uuid_is_nil(&s->applied.id))
		return why_set(why, OXE_NOENT, "standby \"%s\" has no complete backup", s->io.name);
	s->is_offline = limits.is_offline || !s->was_listed;
	/* A member's snapshot may be a little later than its group's instant, which is what its data is of. That is rounded up. */
	if (!s->applied.is_point && content.point_ms)
		s->status.point_ms =
			u64_min(content.point_ms, u64_or(promotion_at_ms(asked->at), UINT64_MAX));
	outcome_note(s, asked, missed.message);
	standby_group_hold(s->restores, job_of(s->run), s->group, &s->applied.backup.id,
			   s->applied.is_point ? s->at.wall_ms : 0);
	if (js_is_object(s->group) && *content.instant) {
		js_set_text(s->group, "claim", content.instant);
		js_set_u64(s->group, "claim_ms", recovery_content_ms(&content));
	}
	return standby_head_discard(s, why) ?: standby_move(s, STAGE_PREPARED, why);
}

/* ---- committing ---- */

/* Its claim was stored before this reads the others'. So of two members that race, at least one sees the other. */
static int commit(struct standby *s, const struct promotion *asked, struct node_why *why)
{
	struct rt *rt = node_rt(s->io.node);
	const uint64_t late_ns = rt_now_ns(rt) + MEMBER_WAIT_NS;
	int err = 0;
	while (!err && js_text(js_get(s->group, "claim"))) {
		if (node_facts_catch_up(s->io.node) != 0 || !node_facts(s->io.node))
			return node_meta_away(s->io.node, why);
		const bool is_late = rt_now_ns(rt) >= late_ns;
		const enum group_verdict verdict = standby_group_verdict(
			s->restores, job_of(s->run), s->group, asked, is_late, s->given_way_to, why);
		if (verdict == GROUP_AGREES)
			break;
		if (verdict == GROUP_HAS_OTHER)
			return standby_move(s, STAGE_SEEKING, why);
		*s->given_way_to = '\0';
		if (verdict == GROUP_CONFLICTS && is_late) { /* it withdraws, or both might wait for ever */
			(void)!standby_move(s, STAGE_SEEKING, &(struct node_why){});
			return OXE_NOTREADY;
		}
		if (is_late)
			job_waiting(s->run, why);
		err = job_sleep(s->run, LOOK_NS + asked->member_count * LOOK_PER_MEMBER_NS, why);
		if (!err && promotion_of(job_of(s->run)).requested_ms != asked->requested_ms)
			return 0;
	}
	return err ?: standby_move(s, STAGE_TAKING_OVER, why);
}

static int take_over(struct standby *s, struct node_why *why)
{
	struct promotion_outcome *outcome = &s->status.outcome;
	source_seek(s);
	const bool continues_backups = *s->target_name && uuid_equal(&s->source_id, &s->io.id);
	if (continues_backups && !s->was_listed &&
	    !s->is_offline) { /* it has begun again here, and needs the present term */
		struct backup_list list = {};
		(void)!standby_source_list(s, &list, &(struct node_why){});
		backup_list_free(&list);
		standby_target_release(s);
	}
	const int64_t loss_ms = standby_clock_loss_ms(s->restores, s->target_name, &s->status);
	const uint64_t now_ms =
		rt_wall_ns(node_rt(s->io.node)) / NS_PER_MS + (loss_ms > 0 ? (uint64_t)loss_ms : 0);
	outcome->lag_s = (u64_max(now_ms, s->status.lag_begin_ms) - s->status.lag_begin_ms) / 1000;
	int err = *s->target_name ? backup_target_take_over(s->restores->backups, s->target_name, why) : 0;
	if (!err && continues_backups) {
		standby_snapshots_delete(
			s); /* so that the result can name a hand-over that was passed over */
		err = take_over_begin(s, why);
	}
	return err ?: standby_move(s, STAGE_SERVING, why);
}

static int serve(struct standby *s, struct node_why *why)
{
	const bool is_current = !*s->status.outcome.not_caught_up;
	int err = standby_head_discard(s, why);
	if (!err && (err = volume_io_complete(&s->io)) != 0)
		return restore_volume_failed(&s->io, err, why);
	if (!err)
		LOG_AT(is_current ? LOG_LEVEL_INFO : LOG_LEVEL_WARN, "standby.promoted",
		       is_current ? "standby promoted" : "standby promoted without a final catch-up",
		       F_UUID("volume", &s->io.id), F_STR("volume_name", s->io.name),
		       F_UUID("backup", &s->status.backup_id));
	return err;
}

int standby_promotion_step(struct standby *s, struct node_why *why)
{
	/* A request is replaced only before `taking_over` is stored, so what this reads after that is final. */
	const int err = job_checkpoint_confirm(s->run, why);
	if (err)
		return err;
	const struct promotion asked = promotion_of(job_of(s->run));
	const struct promotion_outcome *outcome = &s->status.outcome;
	const enum stage stage = s->status.stage;
	/* V16: the volume has been promoted and demoted since, and a restored metastore has brought this request back. */
	if (!uuid_equal(&s->status.marker_id, &s->io.marker.snapshot_id))
		return (stage == STAGE_SEEKING ? 0 : standby_move(s, STAGE_SEEKING, why))
			       ?: give_up(s,
					  why_set(why, OXE_DIFFERS,
						  "this promotion of \"%s\" is from before its last "
						  "demotion: the metastore was restored",
						  s->io.name),
					  why);
	/* The content decides, and not the stage: the metastore may be older or newer than the disks. */
	if (stage == STAGE_FOLLOWING ||
	    (stage > STAGE_SEEKING && !uuid_equal(&outcome->snapshot_id, &s->applied.id)) ||
	    ((stage == STAGE_PREPARED || (stage == STAGE_TAKING_OVER && outcome->requested_ms)) &&
	     outcome->requested_ms != asked.requested_ms))
		return standby_move(s, STAGE_SEEKING, why);
	return stage == STAGE_SEEKING	    ? seek(s, &asked, why)
	       : stage == STAGE_PREPARED    ? commit(s, &asked, why)
	       : stage == STAGE_TAKING_OVER ? take_over(s, why)
					    : serve(s, why);
}
