/*
 * restore_group.c: the run that the standbys of one group schedule apply, keep, and are promoted at (F4).
 *
 * They may be on different nodes, so each tells the others through "group" in its job's checkpoint. That is null if it is in no group.
 *
 *     origins      of its latest runs. Standbys that share one are a group, so a second schedule or a new one does not split it
 *     runs         [{"run", "origin", "backup", "backup_id", "ms", "size"}]: the latest that its source has completed, newest first
 *     held         the same, for those that it has as snapshots. A snapshot is deleted only after it has gone from here
 *     point        the restore point that it is at, as a run named "point-MS" with "is_point", whose "backup_id" is the content's
 *     left_after   its source's last run, if the group has gone on without it
 *     claim        the run that it is being promoted at, or was; "claim_ms" is its time
 *     bound        {"run", "volume", "name", "job"}: a promoted member's claim, which must outlast that member's job
 *
 * The plan chooses the instant (backup/recovery_plan.h). A prepared member claims it, and takes over only while no other claim differs.
 * The backups of a move count as runs named after their origin: volumes that were all handed over hold the last state of each.
 */
#include "control/restore/restore_impl.h"

#include "backup/term.h"
#include "control/backup/backup_run.h"
#include "control/backup/backup_settings.h"
#include "control/restore/restore_promotion.h"

#include <stdio.h>

#define RUNS_MAX   RECOVERY_RUNS_MAX
#define SILENCE_S  60u	   /* beyond two intervals; then a member holds nobody back */
#define LAGGARD_MS 120000u /* a member that is further behind the latest point holds nobody back */

struct members {
	struct restores *restores;
	const char *target;
	bool is_source_gone; /* its own was deleted or replaced */
	struct js *own;
	/* Their "group", with "volume", "name", "job", "is_following", "is_source_gone", "is_promoted", and while one is being promoted
	 * "request_id" and "is_working". */
	struct js *others;
};

static const struct js *run_find(const struct js *state, const char *list, const char *run)
{
	for (size_t i = 0; i < js_length(js_get(state, list)); i++)
		if (document_is(js_at(js_get(state, list), i), "run", run))
			return js_at(js_get(state, list), i);
	return NULL;
}

static const struct js *run_get(const struct js *state, const char *run, bool is_offline)
{
	const struct js *held = run_find(state, "held", run);
	return held || is_offline ? held : run_find(state, "runs", run);
}

static const struct js *newest_of(const struct js *state)
{
	return js_length(js_get(state, "runs")) ? js_at(js_get(state, "runs"), 0) : NULL;
}

static void member_copy(struct js *to, const struct js *from, const char *member)
{
	if (js_get(from, member))
		js_set(to, member, js_copy(js_get(from, member)));
}

static bool has_origin(const struct js *state, const char *origin)
{
	return js_has_text(js_get(state, "origins"), origin);
}

bool standby_groups_meet(const struct js *own, const struct js *other)
{
	for (size_t i = 0; i < js_length(js_get(other, "origins")); i++) {
		const char *origin = js_text(js_at(js_get(other, "origins"), i));
		if (origin && has_origin(own, origin))
			return true;
	}
	return false;
}

static bool is_member(const struct members *m, const struct js *other)
{
	return standby_groups_meet(m->own, other) && !js_get(other, "left_after");
}

/* ---- one standby ---- */

static uint64_t size_wanted(const struct backup_info *b)
{
	struct backup_settings settings;
	backup_settings_read(b, &settings);
	/* Group snapshots of Kubernetes share that origin, whatever their volumes. */
	return strcmp(b->schedule, "csi") != 0 ? settings.group_size : 0;
}

static uint64_t size_of(const struct backup_info *b)
{
	return b->is_complete ? size_wanted(b) : 0;
}

static struct js *run_of(const struct backup_info *b)
{
	struct js *run = js_object();
	js_set_text(run, "run", backup_is_of_move(b) ? b->schedule : b->name);
	js_set_text(run, "origin", b->schedule);
	js_set_text(run, "backup", b->name);
	js_set_uuid(run, "backup_id", &b->id);
	js_set_u64(run, "ms", incarnation_ms(INCARNATION_OF(b)));
	js_set_u64(run, "size", size_of(b));
	return run;
}

static struct js *run_of_point(uint64_t wall_ms)
{
	char name[BACKUP_NAME_SIZE];
	struct js *run = js_object();
	recovery_point_name(wall_ms, name);
	js_set_text(run, "run", name);
	js_set_text(run, "backup", name);
	js_set_u64(run, "ms", wall_ms);
	js_set_bool(run, "is_point", true);
	return run;
}

struct js *standby_group_read(const struct backup_list *list, const struct js *before)
{
	const struct backup_info *last = NULL, *grouped = NULL, *begun = NULL;
	for (size_t i = list->count; i-- > 0 && !grouped;) {
		const struct backup_info *b = &list->backups[i];
		last = !last && b->is_complete ? b : last;
		begun = !last && !begun && size_wanted(b) ? b : begun;
		grouped = size_of(b) ? b : NULL;
	}
	if (!grouped || !backup_group_is_current(grouped, last))
		grouped = begun; /* during its first run, only an unfinished backup names its group */
	if (!grouped)
		return js_null();
	struct js *state = js_object();
	js_set(state, "origins", js_array());
	js_set(state, "runs", js_array());
	struct js *origins = js_get(state, "origins"), *runs = js_get(state, "runs");
	js_push_text(origins, grouped->schedule);
	for (size_t i = list->count; i-- > 0 && js_length(runs) < RUNS_MAX;) {
		const struct backup_info *b = &list->backups[i];
		const bool is_take_over = b->is_complete && strcmp(b->schedule, BACKUP_ORIGIN_TAKE_OVER) == 0;
		if (size_of(b) && js_length(origins) < RUNS_MAX && !has_origin(state, b->schedule))
			js_push_text(origins, b->schedule);
		if (!b->damaged_bytes && (!is_take_over || backup_is_instant_of_move(b)) &&
		    (is_take_over || size_of(b) || (b == last && backup_is_handed_over(b))))
			js_push(runs, run_of(b));
		if (is_take_over)
			break; /* the runs before it have other data */
	}
	member_copy(state, before, "held");
	member_copy(state, before, "point");
	member_copy(state, before, "claim");
	member_copy(state, before, "claim_ms");
	member_copy(state, before, "bound");
	if (newest_of(state) && document_is(before, "left_after", document_text(newest_of(state), "run")))
		member_copy(state, before, "left_after");
	return state;
}

bool standby_group_join(struct js **state, const char *origin)
{
	if (has_origin(*state, origin) && !js_get(*state, "left_after"))
		return false;
	if (!js_is_object(*state)) {
		js_free(*state);
		*state = js_object();
	}
	js_unset(*state, "left_after");
	js_set(*state, "origins", js_array());
	js_push_text(js_get(*state, "origins"), origin);
	return true;
}

/* ---- the others ---- */

static bool is_following(struct restores *r, const struct job *job)
{
	const uint64_t interval_s = u64_or(document_u64(job->spec, "interval_s"), STANDBY_INTERVAL_S);
	uint64_t checked_ns;
	if (job->state == JOB_RUNNING && js_text(js_get(job->checkpoint, "applying")))
		return true;
	return !job_has_ended(job) && js_time(js_get(job->checkpoint, "checked"), &checked_ns) &&
	       rt_wall_ns(node_rt(r->node)) / NS_PER_S < checked_ns / NS_PER_S + 2 * interval_s + SILENCE_S;
}

static bool is_source_gone(const struct job *job)
{
	return *document_text(js_get(job->spec, "source_now"), "fate");
}

static void other_add(struct members *m, const struct job *own, const struct document *d)
{
	const struct js *state = js_get(js_get(d->value, "checkpoint"), "group");
	const char *source = document_text(js_get(d->value, "spec"), "source_volume_id");
	const struct uuid volume_id = document_uuid(d->value, "volume");
	struct job job;
	if (!document_is(d->value, "kind", "standby") || !document_is(d->value, "target", m->target) ||
	    !is_member(m, state) || !*source || document_is(own->spec, "source_volume_id", source) ||
	    !job_volume_exists(m->restores->node, &volume_id) ||
	    !jobs_of_volume(m->restores->jobs, &volume_id, "standby", &job))
		return;
	const bool is_promoted = standby_stage(job.checkpoint) >= STAGE_TAKING_OVER;
	if (job.created_wall_ns == document_u64(d->value, "created_wall_ns") &&
	    !js_true(js_get(js_get(job.spec, "promotion"), "alone")) &&
	    (!is_promoted || js_get(state, "claim"))) {
		struct js *other = js_copy(state);
		js_set_uuid(other, "volume", &volume_id);
		js_set_text(other, "name", job.subject);
		js_set_uuid(other, "job", &job.id);
		js_set_text(other, "request_id", document_text(js_get(job.spec, "promotion"), "request_id"));
		if (js_get(job.spec, "promotion") && !is_promoted) {
			const struct uuid place = job_place(m->restores->node, &job, &(bool){false});
			js_set_bool(other, "is_working", job.state <= JOB_RUNNING && !uuid_is_nil(&place));
		}
		js_set_bool(other, "is_following", is_following(m->restores, &job));
		js_set_bool(other, "is_promoted", is_promoted);
		js_set_bool(other, "is_source_gone", is_source_gone(&job));
		if (job_has_ended(&job) && !is_promoted)
			js_set(other, "claim", js_null());
		js_push(m->others, other);
	}
	job_clear(&job);
}

static struct members members_find(struct restores *r, const struct job *job, struct js *own)
{
	struct members m = {r, job->target, is_source_gone(job), own, js_array()};
	document_for_each(d, js_is_object(own) ? node_facts(r->node) : NULL, DOCUMENT_JOB)
	{
		other_add(&m, job, d);
	}
	return m;
}

/* The promoted member that this one remembers, unless that has been deleted or has become a standby again. */
static const struct js *bound_of(const struct members *m)
{
	const struct js *bound = js_get(m->own, "bound");
	const struct uuid volume_id = document_uuid(bound, "volume"), job_id = document_uuid(bound, "job");
	struct job job = {0};
	const bool holds = js_is_object(bound) && job_volume_exists(m->restores->node, &volume_id) &&
			   (!jobs_of_volume(m->restores->jobs, &volume_id, "standby", &job) ||
			    uuid_equal(&job.id, &job_id));
	job_clear(&job);
	return holds ? bound : NULL;
}

/* A member's claim, or "". */
static const char *claim_find(const struct members *m)
{
	for (size_t i = 0; i < js_length(m->others); i++)
		if (*document_text(js_at(m->others, i), "claim"))
			return document_text(js_at(m->others, i), "claim");
	return document_text(bound_of(m), "run");
}

/* The first member that lacks the run, or NULL. `only_following`: of those that can be expected to find it soon. */
static const struct js *lacker_find(const struct members *m, const struct js *run, bool is_offline,
				    bool only_following)
{
	for (size_t i = 0; i < js_length(m->others); i++) {
		const struct js *o = js_at(m->others, i);
		if (is_member(m, o) && !js_true(js_get(o, "is_promoted")) &&
		    !run_get(o, document_text(run, "run"), is_offline) &&
		    (!only_following ||
		     (js_true(js_get(o, "is_following")) && has_origin(o, document_text(run, "origin")))))
			return o;
	}
	return NULL;
}

/* Marks `state` if a later run than its last is whole without it. If some of the group's volumes have no standby here, only a reading of the
 * whole target can tell. That is not done for one missing run, which is usually just on its way. */
static void leaving_note(const struct members *m, struct js *state)
{
	const struct js *last = newest_of(state);
	const size_t count = js_length(m->others);
	const bool is_gone = state == m->own ? m->is_source_gone : js_true(js_get(state, "is_source_gone"));
	/* A take-over ends the runs before it, and has no size. */
	const bool has_moved = document_is(last, "origin", BACKUP_ORIGIN_TAKE_OVER);
	for (size_t i = 0;
	     (document_u64(last, "size") || has_moved) && !js_get(state, "left_after") && i <= count; i++) {
		const struct js *runs = js_get(i < count ? js_at(m->others, i) : m->own, "runs");
		for (size_t k = 0; k < u64_min(js_length(runs), RUNS_MAX); k++) {
			const struct js *run = js_at(runs, k);
			const char *name = document_text(run, "run");
			const uint64_t size = document_u64(run, "size");
			/* The backups of a move have no size, and a deleted volume is in none. */
			if (is_gone && !has_moved && !size &&
			    document_u64(run, "ms") > document_u64(last, "ms"))
				js_set_text(state, "left_after", document_text(last, "run"));
			if (!(has_moved ? has_origin(state, document_text(run, "origin"))
					: document_is(run, "origin", document_text(last, "origin"))) ||
			    document_u64(run, "ms") <= document_u64(last, "ms") ||
			    run_get(state, name, false))
				continue;
			uint64_t found = run_get(m->own, name, false) != NULL;
			for (size_t o = 0; o < count; o++)
				found += run_get(js_at(m->others, o), name, false) != NULL;
			if (found < size && k == 1)
				found = backup_run_count(m->restores->backups, m->target, name);
			if (size && found >= size)
				js_set_text(state, "left_after", document_text(last, "run"));
		}
	}
}

/* ---- following ---- */

void standby_group_look(struct restores *r, const struct job *job, struct js *own)
{
	struct members m = members_find(r, job, own);
	if (js_is_object(own) && !bound_of(&m))
		js_set(own, "bound", js_null());
	for (size_t i = 0; i < js_length(m.others) && !bound_of(&m); i++) {
		const struct js *o = js_at(m.others, i);
		if (!js_true(js_get(o, "is_promoted")))
			continue;
		struct js *bound = js_object();
		js_set_text(bound, "run", document_text(o, "claim"));
		member_copy(bound, o, "volume");
		member_copy(bound, o, "name");
		member_copy(bound, o, "job");
		js_set(own, "bound", bound);
	}
	leaving_note(&m, own);
	js_free(m.others);
}

void standby_group_runs(struct restores *r, const struct job *job, struct js *own, struct uuid *agreed_id,
			struct uuid *pending_id)
{
	struct members m = members_find(r, job, own);
	const struct js *runs = js_get(own, "left_after") ? NULL : js_get(own, "runs");
	*agreed_id = *pending_id = (struct uuid){0};
	for (size_t i = 0; js_length(m.others) && i < js_length(runs) && uuid_is_nil(agreed_id); i++) {
		const struct js *run = js_at(runs, i);
		/* Once as many have found it as it has volumes, whoever lacks it has left, perhaps before a move. */
		uint64_t finder_count = 1;
		for (size_t k = 0; k < js_length(m.others); k++)
			finder_count += !!run_get(js_at(m.others, k), document_text(run, "run"), false);
		const bool waits =
			document_u64(run, "size") > finder_count && lacker_find(&m, run, false, true);
		*(waits ? pending_id : agreed_id) = document_uuid(run, "backup_id");
	}
	js_free(m.others);
}

/* Members that went on by themselves might never stop at the same point. So the first waits, and the others go exactly to its point. */
size_t standby_group_points_limit(struct restores *r, const struct job *job, struct js *own, uint64_t own_ms,
				  const struct point_list *chain)
{
	if (!chain->count || !js_is_object(own) || js_get(own, "left_after"))
		return chain->count;
	struct members m = members_find(r, job, own);
	const uint64_t claimed_ms = recovery_point_ms(claim_find(&m));
	size_t first = 0; /* the chain says who is ahead, and no clock */
	bool is_awaited = false;
	for (size_t i = 0; i < js_length(m.others); i++) {
		const struct js *o = js_at(m.others, i);
		const uint64_t ms =
			js_true(js_get(o, "is_following")) ? document_u64(js_get(o, "point"), "ms") : 0;
		const size_t count = point_chain_count_to(chain, ms);
		first = u64_max(first, count);
		is_awaited |= !count && ms < own_ms &&
			      ms + LAGGARD_MS > u64_max(own_ms, chain->points[chain->count - 1].wall_ms);
	}
	js_free(m.others);
	return u64_or(u64_or(point_chain_count_to(chain, claimed_ms), first), is_awaited ? 0 : chain->count);
}

void standby_group_hold(struct restores *r, const struct job *job, struct js *own,
			const struct uuid *applied_id, uint64_t point_ms)
{
	if (!js_is_object(own))
		return;
	struct members m = members_find(r, job, own);
	const struct js *before = js_get(own, "held"), *runs = js_get(own, "runs");
	struct js *all = js_array(), *held = js_array();
	const char *claim = claim_find(&m), *applied = "";
	char id[UUID_TEXT_LEN + 1];
	uuid_format(applied_id, id);
	js_set(own, "point", point_ms ? run_of_point(point_ms) : js_null());
	if (point_ms) {
		js_set_text(js_get(own, "point"), "backup_id", id);
		js_push(all, js_copy(js_get(own, "point")));
		applied = document_text(js_at(all, 0), "run");
	}
	for (size_t i = 0; i < js_length(runs); i++)
		if (document_is(js_at(runs, i), "backup_id", id)) {
			js_push(all, js_copy(js_at(runs, i)));
			applied = document_text(js_at(runs, i), "run");
		}
	for (size_t i = 0; i < js_length(before); i++)
		if (!document_is(js_at(before, i), "run", applied))
			js_push(all, js_copy(js_at(before, i)));
	/* The newest; the newest that all have, or else the oldest; and the one that binds. */
	bool has_common = false;
	for (size_t i = 0; i < js_length(all); i++) {
		const struct js *run = js_at(all, i);
		const bool is_common =
			!has_common && (i + 1 == js_length(all) || !lacker_find(&m, run, true, false));
		if (!i || is_common || document_is(run, "run", claim))
			js_push(held, js_copy(run));
		has_common |= is_common;
	}
	js_set(own, "held", held);
	js_free(all);
	js_free(m.others);
}

bool standby_group_holds(const struct js *own, const struct uuid *backup_id)
{
	for (size_t i = 0; i < js_length(js_get(own, "held")); i++) {
		const struct uuid id = document_uuid(js_at(js_get(own, "held"), i), "backup_id");
		if (uuid_equal(&id, backup_id))
			return true;
	}
	return false;
}

struct uuid standby_group_held_id(const struct js *own, const struct uuid *backup_id, uint64_t point_ms)
{
	char name[BACKUP_NAME_SIZE];
	recovery_point_name(point_ms, name);
	return point_ms				     ? document_uuid(run_find(own, "held", name), "backup_id")
	       : standby_group_holds(own, backup_id) ? *backup_id
						     : (struct uuid){0};
}

/* ---- promotion ---- */

static void bound_find(const struct members *m, char instant[BACKUP_NAME_SIZE], char by[BACKUP_NAME_SIZE])
{
	const struct js *promoted = bound_of(m);
	const char *run = document_text(promoted, "run");
	for (size_t i = 0; i < js_length(m->others); i++)
		if (js_true(js_get(js_at(m->others, i), "is_promoted"))) {
			promoted = js_at(m->others, i);
			run = document_text(promoted, "claim");
		}
	snprintf(instant, BACKUP_NAME_SIZE, "%s", js_get(m->own, "left_after") ? "" : run);
	snprintf(by, BACKUP_NAME_SIZE, "%s", document_text(promoted, "name"));
}

void standby_group_bound(struct restores *r, const struct job *job, struct js *own,
			 char instant[BACKUP_NAME_SIZE], char by[BACKUP_NAME_SIZE])
{
	struct members m = members_find(r, job, own);
	bound_find(&m, instant, by);
	js_free(m.others);
}

enum group_verdict standby_group_verdict(struct restores *r, const struct job *job, struct js *own,
					 const struct promotion *asked, bool is_late,
					 char instant[BACKUP_NAME_SIZE], struct node_why *why)
{
	char by[BACKUP_NAME_SIZE], request_id[UUID_TEXT_LEN + 1];
	struct members m = members_find(r, job, own);
	const char *claim = document_text(own, "claim");
	const bool may_fall_back = !*asked->at;
	uint64_t named_count = 1, oldest_ms = document_u64(own, "claim_ms");
	bound_find(&m, instant, by);
	const bool is_bound = *instant;
	enum group_verdict verdict = is_bound && strcmp(instant, claim) != 0 ? GROUP_HAS_OTHER : GROUP_AGREES;
	uuid_format(&asked->request_id, request_id);
	for (size_t i = 0; !is_bound && i < js_length(m.others); i++) {
		const struct js *o = js_at(m.others, i);
		const char *theirs = document_text(o, "claim");
		const bool is_named = document_is(o, "request_id", request_id);
		named_count += is_named;
		if (*theirs && strcmp(theirs, claim) != 0) {
			/* A member falls back because it cannot have the newer instant, so the older one wins. */
			const uint64_t ms = u64_or(document_u64(o, "claim_ms"), UINT64_MAX);
			verdict = (may_fall_back && ms < oldest_ms) || verdict == GROUP_HAS_OTHER
					  ? GROUP_HAS_OTHER
					  : GROUP_CONFLICTS;
			if (may_fall_back && ms < oldest_ms)
				snprintf(instant, BACKUP_NAME_SIZE, "%s", theirs);
			oldest_ms = u64_min(oldest_ms, ms);
			why_set(why, OXE_NOTREADY, "volume \"%s\" of its group is being promoted at run %s",
				document_text(o, "name"), theirs);
		} else if (verdict == GROUP_AGREES && may_fall_back && is_named && !*theirs &&
			   (!is_late || js_true(js_get(o, "is_working")))) {
			verdict = GROUP_PREPARES;
			why_set(why, OXE_NOTREADY, "volume \"%s\" of its group is still fetching its data",
				document_text(o, "name"));
		}
	}
	if (verdict == GROUP_AGREES && !is_bound && may_fall_back && !is_late &&
	    named_count < asked->member_count)
		verdict = GROUP_PREPARES;
	js_free(m.others);
	return verdict;
}
