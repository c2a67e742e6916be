/* restore_promotion.c: see restore_promotion.h. */
#include "control/restore/restore_promotion_facts.h"

#include "base/timestamp.h"
#include "base/uuid_derive.h"
#include "control/backup/backup_history.h"
#include "control/backup/backup_term.h"
#include "control/restore/restore_impl.h"

#include <stdio.h>

struct promotion promotion_of(const struct job *job)
{
	struct promotion promotion = {};
	shape_decode(promotion_shape, js_get(job->spec, "promotion"), &promotion);
	return promotion;
}

uint64_t promotion_at_ms(const char *at)
{
	struct timestamp t;
	return strchr(at, ':') && timestamp_parse(at, TIMESTAMP_NEEDS_ZONE, &t)
		       ? u64_max((uint64_t)t.seconds * 1000 + (uint64_t)t.fraction_ns / NS_PER_MS, 1)
		       : 0;
}

bool promotion_has_job(struct restores *r, const struct uuid *volume_id)
{
	struct job job;
	const bool has_job = restore_job_find(r, volume_id, &job) && strcmp(job.kind, "standby") == 0 &&
			     !job_has_ended(&job);
	job_clear(&job);
	return has_job;
}

/* Its standby's job. For one that has stopped, the job that is to promote it, without an id: it catches up too. */
static void standby_job_get(struct restores *r, const struct uuid *volume_id, struct job *out)
{
	struct job last;
	const bool has_job = restore_job_find(r, volume_id, &last),
		   is_standby = strcmp(last.kind, "standby") == 0;
	if (has_job && is_standby && !job_has_ended(&last)) {
		*out = last;
		return;
	}
	*out = (struct job){.kind = "standby", .volume_id = *volume_id};
	char name[BACKUP_NAME_SIZE];
	snprintf(out->subject, sizeof(out->subject), "%.*s", POOL_NAME_MAX,
		 history_volume_name(r->node, volume_id, name));
	/* A restored metastore may have forgotten the demotion, and still has the backups before it. */
	if (!is_standby && strcmp(last.kind, "demote") != 0)
		demotion_target_get(r, volume_id, last.target);
	const bool has_target = *last.target && backup_target_resolve(r->backups, last.target, out->target,
								      &(struct node_why){}) == 0;
	out->spec = has_target && is_standby ? js_copy(last.spec) : js_object();
	js_unset(out->spec, "promotion");
	js_unset(out->spec, "resumes");
	if (has_target && !is_standby) {
		js_set_uuid(out->spec, "source_volume_id", volume_id);
		js_set_bool(out->spec, "keep_id", true);
	}
	if (is_standby && last.checkpoint && standby_stage(last.checkpoint) == STAGE_FOLLOWING)
		out->checkpoint = js_copy(last.checkpoint);
	if (!has_target)
		*out->target = '\0';
	job_clear(&last);
}

/* ---- rows ---- */

/* What --at takes for that content. */
static const char *word_of(const struct recovery_content *c, char time[JS_TIME_MAX])
{
	return c->point_ms ? js_time_format(c->point_ms * NS_PER_MS, time) : c->backup;
}

static int refusal_describe(const struct promotion_facts *f, size_t index, const struct recovery_row *row,
			    const char *at, struct node_why *why)
{
	const struct recovery_volume *v = &f->volumes[index];
	const struct promotion_member *m = &f->members[index];
	const char *source = document_text(m->job.spec, "source_volume_id"), *such = *at ? "such " : "";
	char time[JS_TIME_MAX], other[JS_TIME_MAX];
	int err = OXE_BUSY;
	switch (row->refusal) {
	case RECOVERY_OK:
		return 0;
	case RECOVERY_NO_CONTENT:
		if (!m->is_listed && *at) {
			*why = m->doubt;
			return f->target_error ?: OXE_NOENT;
		}
		if (m->is_listed)
			err = why_set(why, OXE_NOENT, "target %s has no complete backup of %s%s%.80s",
				      f->target, v->name,
				      !*at		 ? ""
				      : f->request.at_ms ? " up to "
							 : " named ",
				      at);
		else
			why_set(why, err, "standby \"%s\" has not applied its first backup yet", v->name);
		why_hint(why, m->is_listed ? "see 'oxbow backup list %s'" : "see 'oxbow volume why %s'",
			 m->is_listed ? source : v->name);
		break;
	case RECOVERY_NO_WINDOW:
	case RECOVERY_IN_DOUBT:
	case RECOVERY_CUT:
		err = why_set(why, OXE_INVAL, "%.*s",
			      (int)u64_min(u64_max(strlen(v->cause.text), 1) - 1, 450),
			      v->cause.text); /* without its full stop */
		why_hint(why,
			 "--at takes a backup's name too, and without it the newest data is used; see 'oxbow "
			 "backup list %s'",
			 source);
		break;
	case RECOVERY_DAMAGED:
		err = why_set(why, OXE_INVAL, "backup %s@%s is damaged", v->name, row->content->backup);
		break;
	case RECOVERY_NO_COMMON_INSTANT:
	case RECOVERY_BOUND:
		if (row->refusal == RECOVERY_BOUND)
			why_set(why, err,
				"volume \"%s\" of its group was promoted at run %s, which \"%s\" %s",
				v->bound_by, v->bound, v->name,
				*at ? "would not get" : "does not have and cannot fetch");
		else if (row->lacker)
			why_set(why, err, "standbys \"%s\" and \"%s\" of one group have no %srun in common",
				v->name, row->lacker->name, *at ? such : "recent ");
		else
			why_set(why, err, "standby \"%s\" has no %srun of its group", v->name, such);
		why_hint(why,
			 "to promote it at another instant than its group: oxbow volume promote %s "
			 "--alone%s%.80s",
			 v->name, *at ? " --at " : "", at);
		break;
	case RECOVERY_NEWER_DATA:
		why_set(why, err, "the group of standby \"%s\" has %s %s in common, but its %s %s is newer",
			v->name, row->content->point_ms ? "the restore point of" : "run",
			word_of(row->content, time), row->passed->point_ms ? "restore point of" : "backup",
			word_of(row->passed, other));
		why_hint(why,
			 "promote it with --at %s to match the others, or with --alone for the newer data",
			 word_of(row->content, time));
		break;
	case RECOVERY_LOSS_NOT_ACCEPTED:
		if (m->is_listed || f->request.accepts_loss)
			why_set(why, err, "promoting %s loses the writes after %s, %s", v->name,
				js_time_format(
					u64_max(recovery_content_ms(row->content), row->content->until_ms) *
						NS_PER_MS,
					time),
				f->request.accepts_loss ? "which is more than was accepted"
							: "because that is not the data of a hand-over");
		else
			why_set(why, err, "promoting %s may lose writes: %.380s", v->name, m->doubt.message);
		why_hint(why, "to accept that: oxbow volume promote %s --yes, or accept_loss in the API",
			 v->name);
		break;
	}
	why->reason = recovery_reason(row->refusal);
	return err;
}

/* Why that content may not be the newest that its source had. */
static void missed_describe(const struct promotion_facts *f, size_t index, const struct recovery_row *row,
			    char out[REASON_TEXT_SIZE])
{
	const struct node_why *doubt = &f->members[index].doubt;
	*out = '\0';
	if (f->request.at_ms || f->request.backup)
		return;
	if (*doubt->message || !row->passed)
		snprintf(out, REASON_TEXT_SIZE, "%s", doubt->message);
	else
		snprintf(out, REASON_TEXT_SIZE, "not all volumes of its group have %s %s",
			 row->passed->point_ms ? "the restore point of" : "backup",
			 word_of(row->passed, (char[JS_TIME_MAX]){}));
}

static struct js *row_show(const struct promotion_facts *f, size_t index, const struct recovery_row *row,
			   const struct promotion_request *request, const struct node_why *refusal)
{
	const struct promotion_member *m = &f->members[index];
	const struct recovery_content *c = row->content ?: &(struct recovery_content){};
	const bool is_groups =
		row->refusal >= RECOVERY_NO_COMMON_INSTANT && row->refusal <= RECOVERY_NEWER_DATA;
	struct js *o = js_object();
	js_set_uuid(o, "id", &m->job.volume_id);
	js_set_text(o, "name", f->volumes[index].name);
	js_set_bool(o, "is_standby", true);
	js_set_bool(o, "takes_over", js_true(js_get(m->job.spec, "keep_id")));
	js_set_bool(o, "nothing_lost", c->is_handed_over && !is_groups);
	js_set_text(o, "target", *f->target ? f->target : nullptr);
	js_set_text(o, "cluster", *m->cluster ? m->cluster : nullptr);
	js_set_text(o, "backup", *c->backup ? c->backup : nullptr);
	js_set_uuid(o, "backup_id", &c->backup_id);
	js_set_time(o, "backup_created", u64_or(c->created_ms, c->point_ms) * NS_PER_MS);
	js_set_time(o, "point", u64_min(c->point_ms, u64_or(f->request.at_ms, UINT64_MAX)) * NS_PER_MS);
	if (c->point_ms && c->until_ms > c->point_ms)
		js_set_time(o, "unchanged_until", c->until_ms * NS_PER_MS);
	js_set_bool(o, "alone", request->is_alone);
	js_set_text(o, "at", *request->at ? request->at : nullptr);
	if (row->is_of_group)
		js_set_bool(o, "is_of_group", true);
	if (is_groups)
		js_set_text(o, "refusal", refusal->message);
	js_set_text(o, "target_error", m->is_listed || request->is_offline ? nullptr : m->doubt.message);
	js_set_bool(o, "is_target_unreachable",
		    !request->is_offline && job_error_is_temporary(f->target_error));
	return o;
}

/* The standbys of one target. The first takes `job`. */
static void target_plan(struct restores *r, const struct promotion_request *request, uint64_t at_ms,
			struct job *jobs, struct promotion_row *rows, size_t count)
{
	struct promotion_facts f = {r, .request = {RECOVERY_PROMOTE, at_ms,
						   .backup = *request->at && !at_ms ? request->at : nullptr,
						   .accepts_loss = request->accepts_loss,
						   .oldest_ms = request->oldest_ms}};
	size_t *places = mem_alloc(count * sizeof(*places)), selected_count = 0;
	memcpy(f.target, jobs->target, sizeof(f.target));
	for (size_t i = 0; i < count; i++)
		if (!rows[i].shown && strcmp(jobs[i].target, f.target) == 0) {
			promotion_facts_select(&f, &jobs[i], request->is_alone);
			places[selected_count++] = i;
		}
	promotion_facts_gather(&f, request->is_offline);
	struct recovery_row *planned = mem_alloc(f.count * sizeof(*planned));
	recovery_plan(&f.request, f.volumes, f.count, planned);
	const struct uuid request_id = rt_random_uuid(node_rt(r->node));
	for (size_t i = 0; i < selected_count; i++) {
		struct promotion_row *row = &rows[places[i]];
		const struct recovery_content *c = planned[i].content;
		row->refusal = planned[i].refusal;
		row->is_source_deleted = f.volumes[i].is_deleted;
		row->error = refusal_describe(&f, i, &planned[i], request->at, &row->why);
		row->shown = row_show(&f, i, &planned[i], request, &row->why);
		struct promotion *p = &row->promotion;
		*p = (struct promotion){.oldest_ms = request->oldest_ms,
					.is_alone = request->is_alone,
					.request_id = request_id};
		snprintf(p->at, sizeof(p->at), "%s", request->at);
		if (!c)
			continue;
		/* After a hand-over the job takes no other backup, whatever happens to the target. */
		if (!*p->at && c->is_handed_over)
			uuid_format(&c->backup_id, p->at);
		if (*p->at) {
			p->backup_id = c->backup_id;
			p->point_ms = c->point_ms;
		}
		if (c->is_listed) {
			p->row = *c;
			*p->row.instant = planned[i].is_of_group ? *c->instant : '\0';
			missed_describe(&f, i, &planned[i], p->missed);
		}
		for (size_t k = 0; planned[i].is_of_group && k < selected_count; k++)
			p->member_count += !planned[k].refusal && planned[k].is_of_group &&
					   strcmp(planned[k].content->instant, c->instant) == 0;
	}
	free(planned);
	free(places);
	promotion_facts_free(&f);
}

void promotions_plan(struct restores *r, const struct promotion_request *request, struct promotion_row *rows,
		     size_t count)
{
	struct job *jobs = mem_alloc((count + 1) * sizeof(*jobs));
	struct node_why why = {};
	int err = node_facts(r->node)
			  ? 0
			  : why_set(&why, OXE_NOTREADY, "this node has not read the metastore yet");
	if (strchr(request->at, ':') && !promotion_at_ms(request->at)) /* no name has a colon */
		err = why_set(&why, OXE_INVAL,
			      "\"%.80s\" is neither a backup nor a time like 2026-01-31T02:00:00Z",
			      request->at);
	for (size_t i = 0; i < count; i++) {
		rows[i] = (struct promotion_row){rows[i].volume_id, .error = err, .why = why};
		if (!err)
			standby_job_get(r, &rows[i].volume_id, &jobs[i]);
	}
	for (size_t i = 0; !err && i < count; i++)
		if (!rows[i].shown)
			target_plan(r, request, promotion_at_ms(request->at), jobs + i, rows + i, count - i);
	free(jobs);
}

int promotion_choose(struct restores *r, struct job_run *run, const char *target,
		     const struct uuid *source_id, const struct promotion *asked,
		     struct promotion_limits *limits, struct recovery_content *out, struct node_why *missed,
		     struct node_why *why)
{
	char id[UUID_TEXT_LEN + 1];
	struct promotion_facts f = {r, .run = run, .limits = limits,
				    .request = {RECOVERY_PROMOTE, asked->point_ms, .accepts_loss = true,
						.oldest_ms = asked->oldest_ms,
						.backup = *asked->at && !asked->point_ms
								  ? uuid_format(&asked->backup_id, id)
								  : nullptr}};
	struct job own = *job_of(run); /* with a copy of what is read after suspending */
	own.spec = js_copy(own.spec);
	own.checkpoint = js_copy(own.checkpoint);
	js_set_uuid(own.spec, "source_volume_id", source_id);
	snprintf(f.target, sizeof(f.target), "%s", target);
	memcpy(own.target, f.target, sizeof(own.target));
	promotion_facts_select(&f, &own, asked->is_alone);
	node_facts_catch_up(r->node);
	promotion_facts_gather(&f, limits->is_offline);
	limits->is_offline = f.target_error;
	struct recovery_row *rows = mem_alloc(f.count * sizeof(*rows));
	recovery_plan(&f.request, f.volumes, f.count, rows);
	if (rows->refusal == RECOVERY_NEWER_DATA && recovery_content_ms(rows->content) >= asked->oldest_ms)
		rows->refusal = RECOVERY_OK; /* the loss has been accepted by now */
	if (!rows->refusal && asked->point_ms && rows->content->point_ms != asked->point_ms)
		rows->refusal = *f.volumes->bound ? RECOVERY_BOUND : RECOVERY_NO_CONTENT;
	const int err = job_check(run, why) ?: refusal_describe(&f, 0, rows, asked->at, why);
	if (!err) {
		*out = *rows->content;
		*out->instant = rows->is_of_group ? *out->instant : '\0';
		if (!*missed->message)
			missed_describe(&f, 0, rows, missed->message);
	}
	free(rows);
	promotion_facts_free(&f);
	return err;
}

/* ---- beginning ---- */

static bool is_same(const struct promotion *a, const struct promotion *b)
{
	return uuid_equal(&a->backup_id, &b->backup_id) && a->point_ms == b->point_ms &&
	       a->is_alone == b->is_alone && a->oldest_ms == b->oldest_ms;
}

static bool is_undecided(const struct job *job)
{
	return standby_stage(job->checkpoint) < STAGE_TAKING_OVER;
}

bool promotion_is_decided(struct restores *r, const struct uuid *volume_id)
{
	struct job job;
	node_facts_catch_up(r->node);
	const bool is_decided = restore_job_find(r, volume_id, &job) &&
				js_is_object(js_get(job.spec, "promotion")) && !is_undecided(&job);
	job_clear(&job);
	return is_decided;
}

int promotion_begin(struct restores *r, const struct promotion_row *row, struct job *out,
		    struct node_why *why)
{
	*out = (struct job){};
	*why = row->why;
	if (!row->shown || !node_facts(r->node))
		return row->shown ? node_meta_away(r->node, why) : row->error;
	standby_job_get(r, &row->volume_id, out);
	const struct promotion earlier = promotion_of(out);
	const bool is_new = uuid_is_nil(&out->id), is_committed = !is_undecided(out);
	const bool is_chosen = js_text(js_get(row->shown, "at"));
	if (js_is_object(js_get(out->spec, "promotion")) &&
	    ((!is_chosen && (is_committed || row->refusal == RECOVERY_LOSS_NOT_ACCEPTED)) ||
	     ((!row->error || row->refusal == RECOVERY_LOSS_NOT_ACCEPTED) &&
	      is_same(&earlier, &row->promotion))))
		return 0; /* a repeat; the job may end at any moment */
	int err = row->error;
	if (!err && is_committed)
		err = why_set(why, OXE_INVAL, "volume \"%s\" is not a standby", out->subject);
	/* One that takes its source over is part of a move, and goes on with its first backup. */
	if (!err && !is_new && !js_true(js_get(out->spec, "keep_id")) &&
	    !js_text(js_get(out->checkpoint, "backup_id"))) {
		err = why_set(why, OXE_BUSY, "standby \"%s\" has not applied its first backup yet",
			      out->subject);
		why_hint(why, "see 'oxbow volume why %s'", out->subject);
	}
	if (!err)
		err = history_note_promotion(r->node, &row->volume_id, why);
	if (!err) {
		struct promotion promotion = row->promotion;
		/* It also tells one request from the next. */
		promotion.requested_ms =
			u64_max(rt_wall_ns(node_rt(r->node)) / NS_PER_MS, earlier.requested_ms + 1);
		js_set(out->spec, "promotion", shape_encode(promotion_shape, &promotion, nullptr));
		if (is_new) {
			out->id = rt_random_uuid(node_rt(r->node));
			if (out->checkpoint)
				js_set(out->spec, "resumes", out->checkpoint);
			out->checkpoint = nullptr;
		}
		err = is_new ? jobs_submit(r->jobs, out, &(bool){false}, why)
			     : jobs_spec_set_if(r->jobs, &out->id, is_undecided, "promotion",
						js_copy(js_get(out->spec, "promotion")), why);
		if (err == OXE_BUSY && !is_chosen && earlier.requested_ms) /* a repeat after all */
			err = 0;
	}
	const struct uuid id = out->id;
	job_clear(out);
	return err ?: jobs_get(r->jobs, &id, out, why);
}

/* Takes the next term, and gives the backup that brings it to the target. OXE_NOENT: the volume was not taken over. */
static int take_back(struct restores *r, const struct volume_io *io, struct job *out, struct node_why *why)
{
	char name[POOL_NAME_MAX + 1], volume[UUID_TEXT_LEN + 1];
	struct term_loss loss;
	struct backup_request request = {.volume = uuid_format(&io->id, volume),
					 .name = name,
					 .target = loss.target,
					 .origin = BACKUP_ORIGIN_TAKE_OVER};
	bool created;
	int err = 0;
	const bool is_lost = term_is_lost(r->node, &io->id, &loss);
	if (is_lost) {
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
	if (err == OXE_EXISTS && !is_lost) /* it was taken back so long ago that this backup has expired */
		return why_set(why, OXE_INVAL, "volume \"%s\" is not a standby", io->name);
	return err ? err : jobs_get(r->jobs, &request.id, out, why);
}

int promotion_check(struct restores *r, const struct uuid *volume_id, const char *name,
		    const struct promotion_request *request, bool is_standby, bool is_taken_over,
		    struct node_why *why)
{
	struct job job;
	(void)restore_job_find(r, volume_id, &job);
	const struct promotion earlier = promotion_of(&job);
	const bool is_repeat =
		js_get(job.spec, "promotion") && (!*request->at || strcmp(request->at, earlier.at) == 0 ||
						  recovery_content_is(&earlier.row, request->at));
	struct term_loss loss;
	(void)term_is_lost(r->node, volume_id,
			   &loss); /* it has a term also while the volume is being taken back */
	const bool takes_back = !is_standby && !*request->at && (is_taken_over || loss.term.number);
	int err = 0;
	if (strcmp(job.kind, "demote") == 0 && !job_has_ended(&job)) {
		err = why_set(why, OXE_BUSY, "volume \"%s\" is being demoted", name);
		why_hint(why, "wait for that, or cancel it: oxbow job cancel %s",
			 uuid_format(&job.id, (char[UUID_TEXT_LEN + 1]){}));
	} else if (takes_back && is_taken_over && !request->accepts_loss) {
		err = why_set(why, OXE_BUSY,
			      "another cluster has taken %s over, and what was written there would be lost",
			      name);
		why_hint(why, "to accept that: oxbow volume promote %s --yes, or accept_loss in the API",
			 name);
		why->reason = recovery_reason(RECOVERY_LOSS_NOT_ACCEPTED);
	} else if (!is_standby && !takes_back && !is_repeat) {
		err = why_set(why, OXE_INVAL, "volume \"%s\" is not a standby", name);
	}
	job_clear(&job);
	return err;
}

/* With r->lock. `row` is nullptr if the volume was no standby before the lock. */
static int promote_locked(struct restores *r, const struct uuid *volume_id,
			  const struct promotion_request *request, const struct promotion_row *row,
			  struct job *out, struct node_why *why)
{
	struct standby_snapshot applied;
	struct volume_io io;
	int err = volume_io_open(r->node, volume_id, &io, why);
	if (err)
		return err;
	const bool is_standby = io.marker.kind == INCOMPLETE_STANDBY;
	if (!is_standby && volume_io_is_marked(&io))
		return why_set(why, OXE_INVAL, "volume \"%s\" is not a standby", io.name);
	err = promotion_check(r, &io.id, io.name, request, is_standby,
			      !is_standby && term_is_lost(r->node, &io.id, nullptr), why);
	if (err)
		return err;
	if (!is_standby) {
		if (!*request->at && (err = take_back(r, &io, out, why)) != OXE_NOENT)
			return err;
		return restore_job_find(r, &io.id, out)
			       ? 0
			       : why_set(why, OXE_INVAL, "volume \"%s\" is not a standby",
					 io.name); /* a repeat */
	}
	if (!row)
		return why_set(why, OXE_NOTREADY, "volume \"%s\" has just become a standby", io.name);
	/* As with a job, one that takes its source over goes on with its first backup. */
	const bool fetches =
		js_true(js_get(row->shown, "takes_over")) && !uuid_is_nil(&row->promotion.row.backup_id);
	if (!fetches && !promotion_has_job(r, &io.id) &&
	    (err = standby_snapshot_find(r->node, &io.id, &applied, why)) == 0 && uuid_is_nil(&applied.id)) {
		err = why_set(why, OXE_BUSY, "standby \"%s\" has not applied its first backup yet", io.name);
		why_hint(why, "see 'oxbow volume why %s'", io.name);
	}
	return err ?: promotion_begin(r, row, out, why);
}

static int volume_open(struct restores *r, const char *volume_ref, struct volume_io *io, struct node_why *why)
{
	struct volume_ref v;
	return volume_resolve(r->node, volume_ref, &v, why) ?: volume_io_open(r->node, &v.id, io, why);
}

int restore_promote(struct restores *r, const char *volume_ref, const struct promotion_request *request,
		    struct job *out, struct node_why *why)
{
	struct volume_io io;
	*out = (struct job){};
	int err = volume_open(r, volume_ref, &io, why);
	if (err)
		return err;
	struct promotion_row row = {io.id};
	const bool is_standby = io.marker.kind == INCOMPLETE_STANDBY;
	node_facts_catch_up(r->node);
	if (is_standby)
		promotions_plan(r, request, &row, 1);
	else /* it may have been taken over since this cluster last looked. Without the target, a repeat must still be answered */
		(void)!term_refresh(r->backups, &io.id, &(struct node_why){});
	fmutex_lock(&r->lock);
	node_facts_catch_up(r->node);
	/* Only its job tells a standby that was just promoted from a volume that never was one. */
	err = node_facts(r->node) ? promote_locked(r, &io.id, request, is_standby ? &row : nullptr, out, why)
				  : why_set(why, OXE_NOTREADY, "this node has not read the metastore yet");
	fmutex_unlock(&r->lock);
	js_free(row.shown);
	return err;
}

int restore_promotion_plan(struct restores *r, const char *volume_ref,
			   const struct promotion_request *request, struct js **out, struct node_why *why)
{
	struct volume_io io;
	struct term_loss loss;
	int err = volume_open(r, volume_ref, &io, why);
	if (err)
		return err;
	if (io.marker.kind == INCOMPLETE_STANDBY) {
		struct promotion_row row = {io.id};
		promotions_plan(r, request, &row, 1);
		if (!row.shown || (row.error && *request->at)) {
			js_free(row.shown);
			*why = row.why;
			return row.error;
		}
		*out = row.shown;
		return 0;
	}
	struct node_why cause;
	if (!volume_io_is_marked(&io) && !*request->at && !request->is_offline)
		err = term_refresh(r->backups, &io.id, &cause);
	const bool is_lost = term_is_lost(r->node, &io.id, &loss);
	*out = js_object();
	js_set_uuid(*out, "id", &io.id);
	js_set_text(*out, "name", io.name);
	js_set_bool(*out, "is_standby", false);
	js_set_bool(*out, "takes_over", is_lost);
	js_set_bool(*out, "nothing_lost", false);
	js_set_text(*out, "target", is_lost ? loss.target : nullptr);
	js_set_text(*out, "cluster", is_lost ? loss.term.cluster : nullptr);
	js_set_bool(*out, "alone", request->is_alone);
	js_set_text(*out, "at", *request->at ? request->at : nullptr);
	js_set_text(*out, "target_error", err && err != OXE_BUSY ? cause.message : nullptr);
	js_set_bool(*out, "is_target_unreachable", job_error_is_temporary(err));
	return 0;
}
