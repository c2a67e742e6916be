/*
 * backup_run.c: asks the plan (recovery_plan.h) what one volume gets: a claim's, or one that is restored to a time.
 *
 * Claims come one at a time, and the target may gain runs meanwhile. So the instant of the first member that was restored here binds the others.
 * A backup does not name the other members, so telling whether a run is whole takes a reading of the whole target, which claims share.
 */
#include "control/backup/backup_run.h"

#include "control/backup/backup_claim.h"
#include "control/backup/backup_history.h"
#include "control/backup/backup_impl.h"
#include "control/backup/recovery_read.h"

#include <stdio.h>

constexpr uint64_t FACTS_KEEP_NS = 60 * NS_PER_S;

static uint64_t run_count(const struct claim_survey *s, const char *run)
{
	uint64_t count = 0;
	for (size_t i = 0; i < s->fact_count; i++)
		count += recovery_content_find(&s->facts[i], run) != nullptr;
	return count;
}

/* With the survey's lock. A reading is reused only if it has seen that run. */
static int facts_refresh(struct open_target *t, const struct recovery_request *request, const char *run,
			 struct objects_why *said)
{
	struct claim_survey *s = &t->backups->survey;
	struct rt *rt = node_rt(t->backups->node);
	const struct document *d = target_document(t->backups, t->public.name);
	const uint64_t revision = d ? d->revision : 0;
	if (s->facts_target_revision == revision && s->facts_at_ms == request->at_ms &&
	    s->facts_is_limit == request->is_limit && rt_now_ns(rt) - s->facts_ended_ns < FACTS_KEEP_NS &&
	    run_count(s, run))
		return 0;
	recovery_volumes_free(s->facts, s->fact_count);
	const int err = recovery_target_read(&t->public, request, &s->facts, &s->fact_count, said);
	s->facts_at_ms = request->at_ms;
	s->facts_is_limit = request->is_limit;
	s->facts_target_revision = err ? UINT64_MAX : revision;
	s->facts_ended_ns = rt_now_ns(rt);
	return err;
}

uint64_t backup_run_count(struct backups *b, const char *target, const char *name)
{
	struct open_target *t;
	uint64_t count = 0;
	if (target_visit(b, target, 0, &t, &(struct node_why){}) == 0) {
		fmutex_lock(&b->survey.lock);
		if (facts_refresh(t, &(struct recovery_request){RECOVERY_RESTORE}, name,
				  &(struct objects_why){""}) == 0)
			count = run_count(&b->survey, name);
		fmutex_unlock(&b->survey.lock);
	}
	target_leave(t);
	return count;
}

/* The row of `own`, beside all other volumes of the target if it has a group that nothing binds. It points to *content. */
static int row_plan(struct open_target *t, const struct recovery_request *request,
		    const struct recovery_volume *own, struct recovery_row *row,
		    struct recovery_content *content, struct id_list *members, struct objects_why *said)
{
	struct claim_survey *s = &t->backups->survey;
	const struct recovery_content *run = recovery_run_newest(own);
	recovery_plan(request, own, 1, row);
	*content = row->content ? *row->content : (struct recovery_content){};
	if (!run || run->group_size == 1 || *own->bound || own->refusal)
		return 0;
	fmutex_lock(&s->lock);
	if (members) /* a person asks what there is now */
		s->facts_target_revision = UINT64_MAX;
	const int err = facts_refresh(t, request, run->instant, said);
	struct recovery_row *rows = mem_alloc((s->fact_count + 1) * sizeof(*rows));
	size_t first = 0;
	if (!err)
		recovery_plan(request, s->facts, s->fact_count, rows);
	for (size_t i = 0; !err && i < s->fact_count; i++)
		if (uuid_equal(&s->facts[i].id, &own->id) && rows[i].content) {
			*row = (struct recovery_row){rows[i].refusal, content,
						     .is_of_group = rows[i].is_of_group};
			*content = *rows[i].content;
			first = rows[i].first;
		}
	for (size_t i = 0; !err && row->is_of_group && i < s->fact_count; i++) {
		if (!rows[i].is_of_group || rows[i].first != first)
			continue;
		if (members)
			id_push(members, &s->facts[i].id);
		/* Restored by itself, that member would get its own backup of exactly that time, or of its position, which is rounded up. */
		for (const struct recovery_content *c = s->facts[i].contents;
		     !members && !request->is_limit && c < rows[i].content; c++)
			if (request->at_ms && request->at_ms - recovery_content_ms(c) <= !c->point_ms &&
			    !row->refusal)
				row->refusal = RECOVERY_NO_COMMON_INSTANT;
	}
	if (row->refusal && request->at_ms) /* a member's points may reach that time soon */
		s->facts_target_revision = UINT64_MAX;
	free(rows);
	fmutex_unlock(&s->lock);
	return err;
}

int backup_time_choose(struct backup_target *target, const char *ref, const struct uuid *volume_id,
		       uint64_t at_ms, struct id_list *members, struct point_choice *out,
		       struct objects_why *said)
{
	struct open_target *t = container_of(target, struct open_target, public);
	int err = repo_point_choose_named(target->target, ref, volume_id, at_ms, js_time_format, out, said);
	/* A backup's own time is just before its position, if it has one. */
	if (err || (!members && (at_ms == POINT_LATEST || at_ms <= out->wall_ms || !out->wall_ms)))
		return err;
	const struct recovery_request request = {RECOVERY_RESTORE, at_ms == POINT_LATEST ? 0 : at_ms};
	struct recovery_volume own = {out->base.volume_id};
	struct recovery_content content = {};
	struct recovery_row row = {};
	struct backup_list list;
	char own_time[JS_TIME_MAX], time[JS_TIME_MAX];
	js_time_format(out->wall_ms * NS_PER_MS, own_time);
	err = target_list(target->target, &own.id, &list, said)
		      ?: recovery_volume_read(target->target, &request, &list, 0, &own, said);
	/* A group without points of its own has no instant near that time. */
	struct point_position at = {};
	const struct recovery_content *run = recovery_run_newest(&own);
	bool has_points = false;
	for (size_t i = 0; !err && run && i < list.count; i++)
		has_points |= uuid_equal(&list.backups[i].id, &run->backup_id) &&
			      backup_point_position(&list.backups[i], &at);
	if (!err && run && (has_points || members) && run->group_size > 1)
		err = row_plan(t, &request, &own, &row, &content, members, said);
	const struct backup_info *backup = nullptr;
	for (size_t i = 0; !err && !content.point_ms && i < list.count; i++)
		backup = uuid_equal(&list.backups[i].id, &content.backup_id) ? &list.backups[i] : backup;
	if (backup && backup_point_position(backup, &at))
		content.point_ms = at.wall_ms;
	if (!err && row.refusal == RECOVERY_NEWER_DATA)
		err = objects_fail(said, OXE_RANGE,
				   "Another volume of the group of %s has no restore point of that time. The "
				   "last that all have is of %s, and its own of %s. Give one of those times.",
				   out->base.volume_name, js_time_format(content.point_ms * NS_PER_MS, time),
				   own_time);
	else if (!err && row.refusal && !request.at_ms)
		err = objects_fail(said, OXE_RANGE,
				   "No recent run or restore point has all volumes of the group of %s.",
				   out->base.volume_name);
	else if (!err && row.refusal)
		err = objects_fail(said, OXE_RANGE,
				   "Not all volumes of the group of %s can be restored to that time. To "
				   "restore this one all the same, give the time of its point: %s.",
				   out->base.volume_name, own_time);
	if (!err && row.is_of_group && content.point_ms && content.point_ms != out->wall_ms) {
		point_list_free(&out->chain);
		err = repo_point_choose(target->target, &own.id, content.point_ms, js_time_format, out, said);
	} else if (!err && row.is_of_group && !content.point_ms && backup) {
		point_list_free(&out->chain);
		*out = (struct point_choice){*backup};
	}
	backup_list_free(&list);
	free(own.contents);
	return err;
}

int backup_claim_plan(struct open_target *t, uint64_t before_wall_ns, const struct backup_list *all,
		      struct claim_source *source, struct node_why *why)
{
	struct target *target = t->public.target;
	const struct backup_info *latest = &source->backup, *chosen = nullptr;
	const struct recovery_request request = {
		RECOVERY_RESTORE,
		before_wall_ns == UINT64_MAX ? 0
					     : u64_min((before_wall_ns - 1) / NS_PER_MS, POINT_LATEST - 1),
		.is_limit = true};
	struct recovery_volume own = {latest->volume_id};
	struct recovery_content content = {};
	struct recovery_row row = {};
	struct backup_list list = {};
	struct point_list chain = {};
	struct objects_why said = {""};
	int err = 0;
	/* What a volume held under another claim is never given to this one. */
	for (const struct backup_info *b = all->backups; !err && b < all->backups + all->count; b++) {
		uint64_t point_ms;
		if (!uuid_equal(&b->volume_id, &own.id) || strcmp(b->claim, latest->claim) != 0)
			continue;
		err = backup_list_add(&list, b, &said);
		if (b->created_wall_ns >= before_wall_ns || !history_has_run(t->backups->node, b, &point_ms))
			continue;
		if (point_ms)
			recovery_point_name(point_ms, own.bound);
		else
			memcpy(own.bound, b->name, sizeof(own.bound));
	}
	if (!err)
		err = recovery_volume_read(target, &request, &list, 0, &own, &said);
	if (!err && !request.at_ms && own.count)
		err = backup_vanished_check(&t->public, latest, own.contents->point_ms, &said);
	if (!err)
		err = row_plan(t, &request, &own, &row, &content, nullptr, &said);
	for (size_t i = 0; i < list.count; i++)
		chosen = uuid_equal(&list.backups[i].id, &content.backup_id) ? &list.backups[i] : chosen;

	if (!err && own.refusal) {
		said = own.cause;
		err = OXE_RANGE;
	}
	struct point_position at;
	struct point_step outcome = {.size_bytes = chosen ? chosen->size_bytes : 0};
	if (!err && !row.refusal && chosen && content.point_ms && backup_point_position(chosen, &at)) {
		err = repo_points_follow(target, &own.id, &at, content.point_ms, &chain, &said);
		err = err ?: repo_points_outcome(target, &own.id, &chain, chain.count, &outcome, &said);
	}
	err = target_failed(t, err == OXE_RANGE ? OXE_BUSY : err, &said, why);
	if (err == OXE_BUSY || err == OXE_CORRUPT)
		why_hint(why, "to take older data, set restore.before");
	if (!err && (row.refusal || !chosen)) {
		err = why_set(
			why, OXE_BUSY,
			"no recent run or restore point has all volumes of its group; the last backup is %s",
			latest->name);
		why_hint(why, "find a whole run with 'oxbow backup list', and set restore.before to a time "
			      "just after it");
	}
	if (!err) {
		source->backup = *chosen;
		source->backup.size_bytes = outcome.size_bytes;
		source->point_ms =
			content.changed_ms || row.is_of_group || request.at_ms ? content.point_ms : 0;
	}
	point_list_free(&chain);
	backup_list_free(&list);
	free(own.contents);
	return err;
}
