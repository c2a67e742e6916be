/* restore_promotion_facts.c: see restore_promotion_facts.h. */
#include "control/restore/restore_promotion_facts.h"

#include "backup/parallel.h"
#include "base/prng.h"
#include "control/backup/backup_history.h"
#include "control/backup/backup_term.h"
#include "control/backup/recovery_read.h"
#include "control/restore/restore_impl.h"

#include <stdio.h>

#define OWN_HAND_OVER BACKUP_ORIGIN_HAND_OVER "-from-here"

static void member_add(struct promotion_facts *f, struct job *job)
{
	f->members = mem_realloc(f->members, (f->member_count + 1) * sizeof(*f->members));
	f->volumes = mem_realloc(f->volumes, (f->count + 1) * sizeof(*f->volumes));
	const struct js *group = js_get(job->checkpoint, "group");
	f->members[f->member_count++] = (struct promotion_member){*job, group ? js_copy(group) : js_null()};
	struct recovery_volume *v = &f->volumes[f->count++];
	/* A source that is gone holds nobody back, and neither does a standby that is being promoted alone, or has been promoted. */
	*v = (struct recovery_volume){document_uuid(job->spec, "source_volume_id"),
				      .is_bystander =
					      *document_text(js_get(job->spec, "source_now"), "fate") ||
					      promotion_of(job).is_alone ||
					      standby_stage(job->checkpoint) >= STAGE_TAKING_OVER};
	if (!*history_volume_name(f->restores->node, &job->volume_id, v->name))
		snprintf(v->name, sizeof(v->name), "%.*s", POOL_NAME_MAX, job->subject);
}

void promotion_facts_select(struct promotion_facts *f, struct job *job, bool is_alone)
{
	member_add(f, job);
	f->members[f->member_count - 1].is_selected = true;
	f->volumes[f->count - 1].is_alone = is_alone;
	f->volumes[f->count - 1].is_bystander = *document_text(js_get(job->spec, "source_now"), "fate");
}

/* Those that share a group with a selected one. With `takes_ungrouped` also those that were in none when they last looked. */
static void others_add(struct promotion_facts *f, size_t selected_count, bool takes_ungrouped)
{
	struct node *n = f->restores->node;
	struct js *known = js_object();
	for (size_t i = 0; i < f->member_count; i++)
		js_set_bool(known, uuid_format(&f->members[i].job.volume_id, (char[UUID_TEXT_LEN + 1]){}),
			    true);
	document_for_each(d, node_facts(n), DOCUMENT_JOB)
	{
		const struct js *group = js_get(js_get(d->value, "checkpoint"), "group");
		const struct uuid volume_id = document_uuid(d->value, "volume");
		if (!document_is(d->value, "kind", "standby") ||
		    !document_is(d->value, "target", f->target) ||
		    js_get(known, document_text(d->value, "volume")) ||
		    !*document_text(js_get(d->value, "spec"), "source_volume_id"))
			continue;
		bool is_member = takes_ungrouped && !js_is_object(group);
		for (size_t i = 0; !is_member && i < selected_count; i++)
			is_member =
				!f->volumes[i].is_alone && standby_groups_meet(f->members[i].group, group);
		struct job job;
		if (!is_member || !job_volume_exists(n, &volume_id) ||
		    !jobs_of_volume(f->restores->jobs, &volume_id, "standby", &job))
			continue;
		js_set_bool(known, document_text(d->value, "volume"), true);
		member_add(f, &job);
	}
	js_free(known);
}

/* All hand-overs have one name. A member that still holds the one from this site does not match another that has the one back. */
static void hand_over_tell(const struct promotion_facts *f, const struct promotion_member *m,
			   struct recovery_content *c)
{
	const struct uuid own_id =
		document_uuid(history_record(f->restores->node, &m->job.volume_id), "handed_over");
	if (strcmp(c->instant, BACKUP_ORIGIN_HAND_OVER) == 0 && uuid_equal(&c->backup_id, &own_id))
		snprintf(c->instant, sizeof(c->instant), OWN_HAND_OVER);
}

static void bound_note(const struct promotion_facts *f, const struct promotion_member *m,
		       struct recovery_volume *v)
{
	if (m->is_selected && !v->is_alone)
		standby_group_bound(f->restores, &m->job, m->group, v->bound, v->bound_by);
	if (f->limits && m == f->members && !*v->bound)
		memcpy(v->bound, f->limits->bound, sizeof(v->bound));
}

/* ---- the target ---- */

struct reading {
	struct promotion_facts *facts;
	struct backup_target *target;
	size_t first;
};

static int member_read(void *ctx, size_t index, struct objects_why *said)
{
	const struct reading *reading = ctx;
	struct promotion_facts *f = reading->facts;
	struct promotion_member *m = &f->members[reading->first + index];
	struct recovery_volume *v = &f->volumes[reading->first + index];
	struct target *target = reading->target->target;
	struct objects_why cause = {""};
	struct backup_list list;
	/* The backups of one that was promoted have gone on, and what it last saw says more. */
	if (!m->is_selected && standby_stage(m->job.checkpoint) >= STAGE_TAKING_OVER)
		return 0;
	v->count = v->refusal = 0;
	int err = target_list(target, &v->id, &list, &cause);
	if (!err && !list.count)
		err = objects_fail(&cause, OXE_NOENT, "it lists no backup of the standby's source");
	if (!err) {
		struct js *group = standby_group_read(&list, m->group);
		js_free(m->group);
		m->group = group;
		bound_note(f, m, v);
		const struct term log = term_of_list(&list);
		snprintf(m->cluster, sizeof(m->cluster), "%s", log.number ? log.cluster : "");
		err = recovery_volume_read(target, &f->request, &list,
					   rt_wall_ns(node_rt(f->restores->node)) / NS_PER_MS, v, &cause);
	}
	char origin[BACKUP_ORIGIN_SIZE] = "";
	if (!err)
		recovery_group_note(f->inventories, f->request.at_ms, &list, v, origin);
	if (*origin && standby_group_join(&m->group, origin))
		bound_note(f, m, v);
	/* A listed hand-over is the latest. It needs the other name only to match a member that was promoted without the target. */
	for (size_t i = 0; strcmp(v->bound, OWN_HAND_OVER) == 0 && i < v->count; i++)
		hand_over_tell(f, m, &v->contents[i]);
	m->is_listed = !err;
	if (err)
		why_set(&m->doubt, err, "cannot read from target \"%s\": %.380s", f->target, cause.text);
	else if (v->refusal == RECOVERY_CUT && v->count)
		why_set(&m->doubt, OXE_CORRUPT, "the restore point after %s is missing or damaged",
			js_time_format(recovery_content_ms(v->contents) * NS_PER_MS, (char[JS_TIME_MAX]){}));
	else if (list.backups->is_log_damaged)
		why_set(&m->doubt, OXE_CORRUPT, BACKUP_LOG_DAMAGED_FORMAT,
			list.backups[list.count - 1].volume_name);
	else if (m->is_selected && v->count && !f->request.at_ms && !f->request.backup &&
		 backup_newer_has_vanished(reading->target, &v->id,
					   (recovery_content_ms(v->contents) + 1) * NS_PER_MS - 1))
		why_set(&m->doubt, OXE_NOENT, "the source's last backup has vanished from target %s",
			f->target);
	backup_list_free(&list);
	v->count = err ? 0 : v->count;
	return job_error_is_temporary(err) ? objects_fail(said, err, "%s", cause.text) : 0;
}

static int members_read(struct promotion_facts *f, struct backup_target *t, size_t first,
			struct objects_why *said)
{
	return parallel_run(f->member_count - first, RECOVERY_READ_WIDTH, member_read,
			    &(struct reading){f, t, first}, said);
}

/* If a member lacks a run, only the volumes without a standby here can tell whether that is whole. */
static int absent_add(struct promotion_facts *f, struct backup_target *t, struct objects_why *said)
{
	struct recovery_volume *all;
	size_t count;
	const int err = recovery_target_read(t, &f->request, &all, &count, said);
	f->volumes = mem_realloc(f->volumes, (f->count + count + 1) * sizeof(*all));
	for (size_t i = 0; !err && i < count; i++) {
		all[i].is_bystander = true;
		f->volumes[f->count++] = all[i];
		all[i].contents = nullptr;
	}
	recovery_volumes_free(all, count);
	return err;
}

/* A member that has taken over while they were read is a bystander by now, so only its claim would keep them in the group. */
static bool bounds_are_outdated(const struct promotion_facts *f)
{
	char bound[BACKUP_NAME_SIZE], by[BACKUP_NAME_SIZE];
	for (size_t i = 0; i < f->member_count; i++) {
		const struct promotion_member *m = &f->members[i];
		if (!m->is_listed || f->volumes[i].is_alone)
			continue;
		standby_group_bound(f->restores, &m->job, m->group, bound, by);
		if (*bound && strcmp(bound, f->volumes[i].bound) != 0)
			return true;
	}
	return false;
}

static int target_read(struct promotion_facts *f, struct backup_target *t, struct objects_why *said)
{
	const size_t selected_count = f->member_count;
	int err;
	f->inventories = recovery_inventories_read(t);
	do
		err = members_read(f, t, 0, said);
	while (!err && bounds_are_outdated(f));
	/* The members know one instant by different ids, and a move by different names. */
	for (size_t i = 0; !err && f->request.backup && f->request.backup != f->instant && i < selected_count;
	     i++) {
		const struct recovery_content *c = f->volumes[i].contents;
		if (!f->volumes[i].count || !*c->instant || !recovery_content_is(c, f->request.backup))
			continue;
		memcpy(f->instant, c->instant, sizeof(f->instant));
		f->request.backup = f->instant;
	}
	uint64_t size = 0;
	bool has_unbound = false;
	for (size_t i = 0; i < selected_count; i++) {
		const struct recovery_volume *v = &f->volumes[i];
		if (v->is_alone || (!v->origin && !v->listed_origin && !recovery_run_newest(v)))
			continue;
		size = u64_max(size,
			       recovery_run_newest(v) ? recovery_run_newest(v)->group_size : UINT64_MAX);
		has_unbound |= !*v->bound || !recovery_content_find(v, v->bound);
	}
	if (err || !has_unbound)
		return err;
	others_add(f, selected_count, false);
	if (f->member_count < size) /* a member may not have seen the group's first run yet */
		others_add(f, selected_count, true);
	err = members_read(f, t, selected_count, said);
	uint64_t grouped_count = 0;
	bool do_differ = false;
	for (const struct recovery_volume *v = f->volumes, *first = nullptr; v < f->volumes + f->count; v++) {
		const struct recovery_content *run = recovery_run_newest(v);
		if (!run)
			continue;
		first = first ?: v;
		grouped_count++;
		size = u64_max(size == UINT64_MAX ? 0 : size, run->group_size);
		do_differ |= strcmp(run->instant, recovery_run_newest(first)->instant) != 0;
	}
	return err || !do_differ || grouped_count >= size ? err : absent_add(f, t, said);
}

/* ---- what they hold ---- */

static bool is_same(const struct recovery_content *a, const struct recovery_content *b)
{
	return a->point_ms == b->point_ms &&
	       (a->point_ms || (uuid_equal(&a->backup_id, &b->backup_id) && a->created_ms == b->created_ms));
}

/* A deletion never takes a standby back. `held` has the sequence of the last backup that it has applied or passed. */
static void stored_add(const struct recovery_request *request, struct recovery_volume *v,
		       const struct recovery_content *held)
{
	size_t index = 0;
	for (struct recovery_content *c = v->contents; c < v->contents + v->count; c++)
		if (is_same(c, held)) {
			c->held_id = c->is_held ? c->held_id : held->held_id;
			c->is_held |= held->is_held;
			c->until_ms = u64_max(c->until_ms, held->until_ms);
			/* What only the standby has, and had earlier, is older. A promotion's record may have the time of a still older backup. */
			for (struct recovery_content *other = c; held->is_held && other-- > v->contents;) {
				const struct recovery_content earlier = *other;
				if (!earlier.is_held || earlier.is_listed)
					continue;
				memmove(other, other + 1, (size_t)(c - other) * sizeof(*c));
				*c-- = earlier;
			}
			return;
		}
	/* Only the target knows what else there was up to a time. */
	if (request->at_ms ? recovery_content_ms(held) != request->at_ms
			   : request->backup && !recovery_content_is(held, request->backup))
		return;
	while (index < v->count && (v->contents[index].is_handed_over || !v->contents[index].is_held) &&
	       (v->contents[index].is_handed_over || v->contents[index].place >= recovery_content_ms(held) ||
		(held->sequence && v->contents[index].is_listed &&
		 v->contents[index].sequence > held->sequence)))
		index++;
	recovery_content_insert(v, index, held);
	if (request->at_ms && held->is_held)
		v->refusal = RECOVERY_OK;
}

static struct recovery_content content_of_run(const struct js *run, bool is_held)
{
	const char *origin = document_text(run, "origin");
	const uint64_t ms = document_u64(run, "ms"), size = document_u64(run, "size");
	struct recovery_content c = {.origin = size ? recovery_origin(origin) : 0,
				     .group_size = size,
				     .place = ms,
				     .is_held = is_held};
	snprintf(c.instant, sizeof(c.instant), "%s", document_text(run, "run"));
	if (is_held)
		c.held_id = document_uuid(run, "backup_id");
	if (js_true(js_get(run, "is_point"))) {
		c.point_ms = ms;
	} else {
		snprintf(c.backup, sizeof(c.backup), "%s", document_text(run, "backup"));
		c.backup_id = document_uuid(run, "backup_id");
		c.created_ms = ms;
	}
	return c;
}

static void stored_contents_add(const struct promotion_facts *f, struct promotion_member *m,
				struct recovery_volume *v)
{
	const struct js *runs = js_get(m->group, "runs"), *held = js_get(m->group, "held");
	const char *origin = js_text(js_at(js_get(m->group, "origins"), 0));
	struct standby_status status;
	standby_status_decode(m->job.checkpoint, &status);
	if (!m->is_listed) {
		memcpy(m->cluster, status.active_cluster, sizeof(m->cluster));
		v->origin = origin ? recovery_origin(origin) : 0;
		bound_note(f, m, v);
	}
	v->is_bystander |= js_get(m->group, "left_after") && !m->is_listed;
	for (size_t i = 0; !m->is_listed && i < js_length(runs); i++) {
		struct recovery_content c = content_of_run(js_at(runs, i), false);
		hand_over_tell(f, m, &c);
		stored_add(&f->request, v, &c);
	}
	/* Oldest first, and each goes before the last: a clock may have been set back between them (P7). */
	for (size_t i = js_length(held); i-- > 0;) {
		struct recovery_content c = content_of_run(js_at(held, i), true);
		hand_over_tell(f, m, &c);
		if (m->is_listed && !c.group_size &&
		    !c.point_ms) /* only the listing says whether a move is the latest */
			*c.instant = '\0';
		stored_add(&f->request, v, &c);
	}
	/* One that has no job has a snapshot all the same, which only its own node can see. */
	struct recovery_content applied = {.backup_id = status.backup_id,
					   .created_ms = status.backup_created_ms,
					   .point_ms = status.point_ms,
					   .until_ms = status.data_ms,
					   .sequence = status.backup_sequence,
					   .is_held = true};
	applied.place = recovery_content_ms(&applied);
	memcpy(applied.backup, status.backup, sizeof(applied.backup));
	if (status.point_ms)
		recovery_point_name(status.point_ms, applied.instant);
	if (applied.place || uuid_is_nil(&m->job.id))
		stored_add(&f->request, v, &applied);
}

static void limits_apply(const struct promotion_limits *limits, struct recovery_volume *v)
{
	for (struct recovery_content *c = v->contents; c < v->contents + v->count; c++) {
		c->is_listed &= !limits->only_holds;
		for (size_t i = 0; i < limits->unreadable_count; i++)
			c->is_listed &= c->point_ms != limits->unreadable[i].point_ms ||
					!uuid_equal(&c->backup_id, &limits->unreadable[i].backup_id);
	}
}

/* A preview must not name data that is known not to fit. The job still tries, and a hand-over or a person's choice is never given up for that. */
static void space_heed(const struct promotion_facts *f, struct promotion_member *m, struct recovery_volume *v)
{
	if (!js_true(js_get(m->job.checkpoint, "lacks_space")) || f->limits || f->request.at_ms ||
	    f->request.backup || !v->count || v->contents->is_handed_over || v->contents->is_held)
		return;
	limits_apply(&(struct promotion_limits){.only_holds = true}, v);
	why_set(&m->doubt, OXE_NOSPC, "its pool is full, and cannot take the newer data");
}

void promotion_facts_gather(struct promotion_facts *f, bool is_offline)
{
	const size_t selected_count = f->member_count;
	struct objects_why said = {""};
	struct backup_target *t = nullptr;
	int err = !*f->target ? why_set(&f->target_why, OXE_NOENT,
					"the standby had stopped following, and no target lists its backup")
		  : is_offline
			  ? why_set(&f->target_why, OXE_NOTREADY, "target %s cannot be read", f->target)
			  : backup_target_open(f->restores->backups, f->target, f->run, &t, &f->target_why);
	if (!err && (err = target_read(f, t, &said)) != 0)
		why_set(&f->target_why, err, "cannot read from target \"%s\": %.380s", f->target, said.text);
	if (err) {
		while (f->count > f->member_count)
			free(f->volumes[--f->count].contents);
		others_add(f, selected_count, false);
	}
	for (size_t i = 0; i < f->member_count; i++) {
		if (err) {
			f->volumes[i].count = f->volumes[i].refusal = 0;
			f->members[i].is_listed = false;
			f->members[i].doubt = f->target_why;
		}
		stored_contents_add(f, &f->members[i], &f->volumes[i]);
	}
	if (f->limits)
		limits_apply(f->limits, f->volumes);
	/* Otherwise a group would quietly go back to its last backups. */
	if (!err && (err = recovery_points_align(t->target, f->volumes, f->count, &said)) != 0) {
		why_set(&f->target_why, err, "cannot read from target \"%s\": %.380s", f->target, said.text);
		for (size_t i = 0; i < f->member_count; i++) {
			f->members[i].doubt = f->target_why;
			limits_apply(&(struct promotion_limits){.only_holds = true}, &f->volumes[i]);
		}
	}
	if (f->limits)
		limits_apply(f->limits, f->volumes);
	for (size_t i = 0; i < f->member_count; i++)
		space_heed(f, &f->members[i], &f->volumes[i]);
	f->target_error = err;
	backup_target_close(t);
}

void promotion_facts_free(struct promotion_facts *f)
{
	for (size_t i = 0; i < f->member_count; i++) {
		job_clear(&f->members[i].job);
		js_free(f->members[i].group);
	}
	free(f->members);
	js_free(f->inventories);
	recovery_volumes_free(f->volumes, f->count);
}
