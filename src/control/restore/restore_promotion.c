/* restore_promotion.c: what a promotion would do, the backup that a user has chosen for it, and taking back a volume that was taken over. */
#include "control/restore/restore_impl.h"

#include "base/uuid_derive.h"
#include "control/backup/backup_history.h"
#include "control/backup/backup_term.h"
#include "control/backup/point_sender.h"

#include <stdio.h>

#define CLOCK_SLACK_MS 5000u /* by which the clock of a user may be ahead */

/* `at` is "" for the latest, a name, an id, or a time, which alone has a colon. */
static const struct backup_info *backup_at(const struct backup_list *list, const char *at, uint64_t at_ns)
{
	char id[UUID_TEXT_LEN + 1];
	for (size_t i = list->count; i-- > 0;) {
		const struct backup_info *b = &list->backups[i];
		if (b->is_complete &&
		    (!*at || (at_ns && b->created_wall_ns / NS_PER_MS <= at_ns / NS_PER_MS) ||
		     strcmp(b->name, at) == 0 || strcmp(uuid_format(&b->id, id), at) == 0))
			return b;
	}
	return NULL;
}

static void run_add(const struct js *run, struct js *o)
{
	const bool is_point = js_true(js_get(run, "is_point"));
	js_set_time(o, "point", is_point ? document_u64(run, "ms") * NS_PER_MS : 0);
	js_set_bool(o, "is_by_hand", js_true(js_get(run, "is_by_hand")));
	if (!js_true(js_get(run, "is_by_hand")))
		js_set_bool(o, "is_of_group", true);
	if (is_point)
		return;
	js_set_text(o, "backup", document_text(run, "backup"));
	js_set_text(o, "backup_id", document_text(run, "backup_id"));
	js_set_time(o, "backup_created", document_u64(run, "ms") * NS_PER_MS);
}

/* Replaces *b by the base of the last restore point up to at_ms, and gives that point's time unless it is the base itself. While the volume's
 * newest data is in no point, a time that is in no window still means a backup. */
static int point_choose(struct restores *r, const struct job *job, const struct backup_list *list,
			uint64_t at_ms, const struct backup_info **b, uint64_t *point_ms,
			struct node_why *why)
{
	struct point_choice *choice = mem_zalloc(sizeof(*choice));
	const char *source = document_text(job->spec, "source_volume_id");
	struct node_why ignored;
	int err = backup_point_choose(r->backups, job->target, source, at_ms, choice, why);
	if (err == OXE_INVAL && at_ms == POINT_LATEST && choice->last_ms) { /* the job warns of the cut */
		point_list_free(&choice->chain);
		err = backup_point_choose(r->backups, job->target, source, choice->last_ms, choice, why);
	}
	bool is_found = !err;
	if (err == OXE_INVAL && choice->refusal != POINT_REFUSED_IN_DOUBT) {
		point_list_free(&choice->chain);
		const int latest_err =
			backup_point_choose(r->backups, job->target, source, POINT_LATEST, choice, &ignored);
		/* An idle volume's window ends up to this long before its source failed. */
		is_found = !latest_err && choice->wall_ms <= at_ms &&
			   at_ms <= u64_min(choice->wall_ms + POINT_IDLE_MS,
					    rt_wall_ns(node_rt(r->node)) / NS_PER_MS + CLOCK_SLACK_MS);
		const bool has_points =
			latest_err ? latest_err != OXE_INVAL || choice->last_ms : choice->wall_ms;
		err = is_found || !has_points ? 0 : err;
		why->reason = "NoRestorePoint";
		why_hint(why,
			 "--at takes a backup's name too, and without it the newest data is used; see 'oxbow "
			 "backup list %s'",
			 list->backups[list->count - 1].volume_name);
	}
	if (is_found && choice->wall_ms) {
		*b = backup_at(list, uuid_format(&choice->base.id, (char[UUID_TEXT_LEN + 1]){0}), 0);
		*point_ms = choice->chain.count ? choice->wall_ms : 0;
	}
	point_list_free(&choice->chain);
	free(choice);
	return err;
}

/* Adds the backup that a standby with that job would get, as the target has it now. "alone" in `o` ignores its group; "refusal" says that it cannot. */
static int choice_add(struct restores *r, const struct job *job, const char *at, struct js *o,
		      struct node_why *why)
{
	struct backup_list list;
	uint64_t at_ns = 0;
	js_set_text(o, "at", *at ? at : NULL);
	if (strchr(at, ':') && !js_time(js_get(o, "at"), &at_ns))
		return why_set(why, OXE_INVAL,
			       "\"%.80s\" is neither a backup nor a time like 2026-01-31T02:00:00Z", at);
	if (!*job->target || !*document_text(job->spec, "source_volume_id"))
		return why_set(why, OXE_NOENT, "the standby has no job, so its target is not known");
	int err = backup_list_infos(r->backups, job->target, document_text(job->spec, "source_volume_id"),
				    &list, why);
	const struct backup_info *b = err ? NULL : backup_at(&list, at, at_ns);
	uint64_t point_ms = 0;
	struct point_position position;
	bool has_base = false;
	for (size_t i = 0; !err && i < list.count; i++)
		has_base |= backup_point_position(&list.backups[i], &position);
	if (has_base && (at_ns || !*at) && !(b && backup_is_handed_over(b)) &&
	    (err = point_choose(r, job, &list, at_ns ? at_ns / NS_PER_MS : POINT_LATEST, &b, &point_ms,
				why)) != 0)
		b = NULL;
	if (b)
		js_set_time(o, "point", point_ms * NS_PER_MS);
	struct js *run = NULL;
	if (b && !js_true(js_get(o, "alone")) && !js_true(js_get(job->checkpoint, "is_copied")) &&
	    (err = standby_group_choose(r, job, &list, at, at_ns, &run, why)) != 0) {
		if (err == OXE_BUSY)
			js_set_text(o, "refusal", why->message);
		b = NULL;
	}
	if (run) {
		b = js_true(js_get(run, "is_point"))
			    ? backup_at(&list, ":", document_u64(run, "ms") * NS_PER_MS)
			    : backup_at(&list, document_text(run, "backup_id"), 0);
		run_add(run, o);
	}
	const bool is_of_run = run;
	js_free(run);
	if (b) {
		const struct term log = term_of_list(&list);
		js_set_text(o, "backup", b->name);
		js_set_uuid(o, "backup_id", &b->id);
		js_set_time(o, "backup_created", b->created_wall_ns);
		js_set_text(o, "cluster", log.number ? log.cluster : NULL);
		js_set_bool(o, "nothing_lost",
			    b == backup_at(&list, "", 0) && backup_is_handed_over(b) && !b->damaged_bytes &&
				    !backup_may_lack_successor(b));
	} else if (!err && !is_of_run) {
		err = why_set(why, OXE_NOENT, "target %s has no complete backup of %s%s%.80s", job->target,
			      job->subject,
			      !*at    ? ""
			      : at_ns ? " up to "
				      : " named ",
			      at);
		why_hint(why, "see 'oxbow backup list %s'", document_text(job->spec, "source_volume_id"));
	}
	if (b && *at && b->damaged_bytes && !js_text(js_get(o, "point")))
		err = why_set(why, OXE_INVAL, "backup %s@%s is damaged", b->volume_name, b->name);
	backup_list_free(&list);
	return err;
}

int promotion_choose(struct restores *r, const struct uuid *volume_id, const char *at, struct js *promotion,
		     struct node_why *why)
{
	struct job job;
	/* It may have been taken over since this cluster last looked. Without the target, a repeat must still be answered. */
	if (!history_is_standby(r->node, volume_id))
		(void)!term_refresh(r->backups, volume_id, &(struct node_why){0});
	(void)restore_job_find(r, volume_id, &job);
	/* Without `at` the job chooses, and this only tells a refusal early. It does not wait for a target that the job cannot read. */
	const bool may_refuse = js_is_object(js_get(job.checkpoint, "group")) && job.state != JOB_WAITING &&
				!js_true(js_get(promotion, "alone"));
	struct js *o = *at ? promotion : js_object();
	int err = *at || may_refuse ? choice_add(r, &job, at, o, why) : 0;
	if (!*at) {
		err = js_get(o, "refusal") ? err : 0;
		js_free(o);
	}
	job_clear(&job);
	return err;
}

int promotion_pin(struct restores *r, const struct uuid *volume_id, struct js *promotion,
		  struct node_why *loss, struct node_why *why)
{
	struct volume_io io;
	struct node_why cause = {0};
	struct job job;
	int err = volume_io_open(r->node, volume_id, &io, why);
	if (err)
		return err;
	const bool is_standby = io.marker.kind == INCOMPLETE_STANDBY;
	struct js *plan = js_copy(promotion);
	(void)restore_job_find(r, volume_id, &job);
	if (is_standby && !js_get(promotion, "at"))
		err = choice_add(r, &job, "", plan, &cause);
	bool is_whole = !err && js_true(js_get(plan, "nothing_lost"));
	/* The job then takes no other backup, whatever happens to the target. */
	if (is_whole && !js_get(promotion, "at")) {
		js_set_also(promotion, "at", js_get(plan, "backup_id"));
		js_set_also(promotion, "backup_id", js_get(plan, "backup_id"));
	}
	if (!is_standby)
		why_set(loss, OXE_BUSY,
			"another cluster has taken %s over, and what was written there would be lost",
			io.name);
	else if (err)
		why_set(loss, OXE_BUSY, "promoting %s may lose writes: %.380s", io.name, cause.message);
	else if (!is_whole)
		why_set(loss, OXE_BUSY,
			"promoting %s loses the writes after %s, because that is not the data of a hand-over",
			io.name, js_text(js_get(plan, "point")) ?: document_text(plan, "backup_created"));
	if (!is_whole) {
		why_hint(loss, "to accept that: oxbow volume promote %s --yes, or accept_loss in the API",
			 io.name);
		loss->reason = "LossNotAccepted";
	}
	js_free(plan);
	job_clear(&job);
	return 0;
}

int restore_promotion_plan(struct restores *r, const char *volume_ref, const char *at, bool is_offline,
			   bool is_alone, struct js **out, struct node_why *why)
{
	static const char *const known[] = {"backup", "backup_id", "backup_created", "point"};
	struct volume_ref v;
	struct volume_io io;
	struct term_loss loss;
	struct job job;
	int err = volume_resolve(r->node, volume_ref, &v, why);
	if (!err)
		err = volume_io_open(r->node, &v.id, &io, why);
	if (err)
		return err;
	if (!volume_io_is_marked(&io) && !*at && !is_offline)
		err = term_refresh(r->backups, &io.id, why);
	const bool is_standby = io.marker.kind == INCOMPLETE_STANDBY,
		   is_lost = !is_standby && term_is_lost(r->node, &io.id, &loss);
	struct js *o = js_object();
	(void)restore_job_find(r, &io.id, &job);
	js_set_uuid(o, "id", &io.id);
	js_set_text(o, "name", io.name);
	js_set_bool(o, "is_standby", is_standby);
	js_set_bool(o, "takes_over", is_lost || (is_standby && js_true(js_get(job.spec, "keep_id"))));
	js_set_bool(o, "nothing_lost", false);
	js_set_text(o, "target", is_lost ? loss.target : is_standby && *job.target ? job.target : NULL);
	js_set_text(o, "cluster",
		    is_lost ? loss.term.cluster : js_text(js_get(job.checkpoint, "active_cluster")));
	for (size_t i = 0; i < ARRAY_COUNT(known); i++)
		js_set_text(o, known[i], is_standby ? js_text(js_get(job.checkpoint, known[i])) : NULL);
	js_set_bool(o, "alone", is_alone);
	js_set_text(o, "at", *at ? at : NULL);
	if (is_standby && (*at || !is_offline))
		err = choice_add(r, &job, at, o, why);
	struct js *run = NULL;
	struct node_why refusal;
	if (is_standby && !is_alone && !*at && !js_get(o, "refusal") && (err || is_offline) &&
	    standby_group_choose(r, &job, NULL, "", 0, &run, &refusal) != 0)
		js_set_text(o, "refusal", refusal.message);
	if (run)
		run_add(run, o);
	js_free(run);
	js_set_text(o, "target_error", err && err != OXE_BUSY ? why->message : NULL);
	js_set_bool(o, "is_target_unreachable", job_error_is_temporary(err));
	job_clear(&job);
	if (err && *at) {
		js_free(o);
		return err;
	}
	*why = (struct node_why){0};
	*out = o;
	return 0;
}

int promotion_take_back(struct restores *r, const struct volume_io *io, struct job *out, struct node_why *why)
{
	char name[POOL_NAME_MAX + 1], volume[UUID_TEXT_LEN + 1];
	struct term_loss loss;
	struct backup_request request = {.volume = uuid_format(&io->id, volume),
					 .name = name,
					 .target = loss.target,
					 .origin = BACKUP_ORIGIN_TAKE_OVER};
	bool created;
	int err = 0;
	if (term_is_lost(r->node, &io->id, &loss)) {
		const struct uuid random_id = rt_random_uuid(node_rt(r->node));
		const struct term term = term_next(r->node, &io->id, &loss.term, &random_id);
		err = term_take(r->node, &io->id, &term, why);
	}
	if (err || !loss.term.number)
		return err ? err : OXE_NOENT;
	/* The id follows from the term, so a repeat finds the backup, or makes it after a crash (F5). */
	request.id = io->id;
	memcpy(request.id.b, le32_of(term_held(r->node, &io->id).tag).b, sizeof(le32));
	request.id = uuid_derive(&request.id);
	snprintf(name, sizeof(name), BACKUP_ORIGIN_TAKE_OVER "-%.8s",
		 uuid_format(&request.id, (char[UUID_TEXT_LEN + 1]){0}));
	err = backup_create(r->backups, &request, &created, why);
	return err ? err : jobs_get(r->jobs, &request.id, out, why);
}
