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
 *     claim        the run that it is being promoted at, or was
 *     bound        {"run", "volume", "name", "job"}: a promoted member's claim, which must outlast that member's job
 *
 * A promotion stores its claim, then reads the others', and goes on only if none differs. So of two that race, at least one sees the other.
 * The backups of a move count as runs named after their origin: volumes that were all handed over hold the last state of each.
 */
#include "control/restore/restore_impl.h"

#include "backup/parallel.h"
#include "backup/term.h"
#include "control/backup/backup_run.h"
#include "control/backup/backup_settings.h"

#include <stdio.h>

#define RUNS_MAX     4u
#define READ_WIDTH   16u
#define PROBES_MAX   3u
#define SILENCE_S    60u /* beyond two intervals; then a member holds nobody back */
#define ROUNDS_MAX   4u
#define LAGGARD_MS   120000u /* a member that is further behind the latest point holds nobody back */
#define STEP_BACK_MS (3600u * 1000ull) /* a promotion gives up more than this only if it is told to */

struct members {
	struct restores *restores;
	const char *target;
	struct backup_target *open; /* while a promotion lists the others */
	size_t runs_max;	    /* that a promotion reads of each */
	bool has_ungrouped;	    /* `others` also has those that were in no group when they last looked */
	bool is_source_gone;	    /* its own was deleted or replaced */
	bool reads_all;		    /* also those that last saw the same run as this one */
	struct js *point;	    /* the run of the last point that the target has of all */
	struct js *own;
	struct js *
		others; /* [their "group", with "volume", "name", "job", "source", "is_following", "is_promoted"] */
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
	for (size_t i = 0; i < js_length(js_get(state, "origins")); i++) {
		const char *own = js_text(js_at(js_get(state, "origins"), i));
		if (own && strcmp(own, origin) == 0)
			return true;
	}
	return false;
}

static bool is_member(const struct members *m, const struct js *other)
{
	for (size_t i = 0; i < js_length(js_get(other, "origins")); i++) {
		const char *origin = js_text(js_at(js_get(other, "origins"), i));
		if (origin && has_origin(m->own, origin))
			return !js_get(other, "left_after");
	}
	return false;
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

#define POINT_RUN "point-"

void standby_group_point_name(uint64_t wall_ms, char name[POINT_RUN_SIZE])
{
	snprintf(name, POINT_RUN_SIZE, POINT_RUN "%llu", (unsigned long long)wall_ms);
}

static struct js *run_of_point(uint64_t wall_ms)
{
	char name[POINT_RUN_SIZE];
	struct js *run = js_object();
	standby_group_point_name(wall_ms, name);
	js_set_text(run, "run", name);
	js_set_text(run, "backup", name);
	js_set_u64(run, "ms", wall_ms);
	js_set_bool(run, "is_point", true);
	return run;
}

/* 0: that is no point's name. */
static uint64_t point_ms_of(const char *run)
{
	return strncmp(run, POINT_RUN, strlen(POINT_RUN)) == 0 ? strtoull(run + strlen(POINT_RUN), NULL, 10)
							       : 0;
}

static struct js *state_read(const struct backup_list *list, const struct js *before, size_t runs_max)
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
	for (size_t i = list->count; i-- > 0 && js_length(runs) < runs_max;) {
		const struct backup_info *b = &list->backups[i];
		const bool is_take_over = b->is_complete && strcmp(b->schedule, BACKUP_ORIGIN_TAKE_OVER) == 0;
		if (size_of(b) && js_length(runs) < RUNS_MAX && js_length(origins) < RUNS_MAX &&
		    !has_origin(state, b->schedule))
			js_push_text(origins, b->schedule);
		if (!b->damaged_bytes &&
		    !backup_option_get(b, BACKUP_OPTION_BEFORE_POINTS, (char[2]){0}, 2) &&
		    (is_take_over || size_of(b) || (b == last && backup_is_handed_over(b))))
			js_push(runs, run_of(b));
		if (is_take_over)
			break; /* the runs before it have other data */
	}
	member_copy(state, before, "held");
	member_copy(state, before, "point");
	member_copy(state, before, "claim");
	member_copy(state, before, "bound");
	if (newest_of(state) && document_is(before, "left_after", document_text(newest_of(state), "run")))
		member_copy(state, before, "left_after");
	return state;
}

struct js *standby_group_read(const struct backup_list *list, const struct js *before)
{
	return state_read(list, before, RUNS_MAX);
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

/* One that has not stored its group yet may be in this one. It has no "origins" until its source is listed. */
static void other_add(struct members *m, const struct job *own, const struct document *d)
{
	const struct js *state = js_get(js_get(d->value, "checkpoint"), "group");
	const char *source = document_text(js_get(d->value, "spec"), "source_volume_id");
	const struct uuid volume_id = document_uuid(d->value, "volume");
	struct job job;
	if (!document_is(d->value, "kind", "standby") || !document_is(d->value, "target", m->target) ||
	    (js_is_object(state) ? !is_member(m, state) : state && !m->has_ungrouped) || !*source ||
	    document_is(own->spec, "source_volume_id", source) ||
	    !job_volume_exists(m->restores->node, &volume_id) ||
	    !jobs_of_volume(m->restores->jobs, &volume_id, "standby", &job))
		return;
	const bool is_promoted = js_true(js_get(job.checkpoint, "is_copied"));
	if (job.created_wall_ns == document_u64(d->value, "created_wall_ns") &&
	    !js_true(js_get(js_get(job.spec, "promotion"), "alone")) &&
	    (!is_promoted || js_get(state, "claim"))) {
		struct js *other = js_is_object(state) ? js_copy(state) : js_object();
		js_set_uuid(other, "volume", &volume_id);
		js_set_text(other, "name", job.subject);
		js_set_uuid(other, "job", &job.id);
		js_set_text(other, "source", source);
		js_set_bool(other, "is_following", state && is_following(m->restores, &job));
		js_set_bool(other, "is_promoted", is_promoted);
		js_set_bool(other, "is_source_gone", is_source_gone(&job));
		if (job_has_ended(&job) && !is_promoted)
			js_set(other, "claim", js_null());
		js_push(m->others, other);
	}
	job_clear(&job);
}

static void others_find(struct members *m, const struct job *job)
{
	js_free(m->others);
	m->others = js_array();
	document_for_each(d, js_is_object(m->own) ? node_facts(m->restores->node) : NULL, DOCUMENT_JOB)
	{
		other_add(m, job, d);
	}
}

static struct members members_find(struct restores *r, const struct job *job, struct js *own)
{
	struct members m = {
		.restores = r, .target = job->target, .is_source_gone = is_source_gone(job), .own = own};
	others_find(&m, job);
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

/* A member's claim on another run than `except`, or "". */
static const char *claim_find(const struct members *m, const char *except, const char **name)
{
	for (size_t i = 0; i <= js_length(m->others); i++) {
		const bool is_other = i < js_length(m->others);
		const struct js *o = is_other ? js_at(m->others, i) : bound_of(m);
		const char *run = document_text(o, is_other ? "claim" : "run");
		*name = document_text(o, "name");
		if (*run && strcmp(run, except) != 0)
			return run;
	}
	return "";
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
	for (size_t i = 0; document_u64(last, "size") && !js_get(state, "left_after") && i <= count; i++) {
		const struct js *runs = js_get(i < count ? js_at(m->others, i) : m->own, "runs");
		for (size_t k = 0; k < u64_min(js_length(runs), RUNS_MAX); k++) {
			const struct js *run = js_at(runs, k);
			const char *name = document_text(run, "run");
			const uint64_t size = document_u64(run, "size");
			/* The backups of a move have no size, and a deleted volume is in none. */
			if (is_gone && !size && document_u64(run, "ms") > document_u64(last, "ms"))
				js_set_text(state, "left_after", document_text(last, "run"));
			if (!document_is(run, "origin", document_text(last, "origin")) ||
			    document_u64(run, "ms") <= document_u64(last, "ms") ||
			    run_get(state, name, false))
				continue;
			uint64_t found = run_get(m->own, name, false) != NULL;
			for (size_t o = 0; o < count; o++)
				found += run_get(js_at(m->others, o), name, false) != NULL;
			if (found < size && k == 1)
				found = backup_run_count(m->restores->backups, m->target,
							 document_text(run, "origin"), name);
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
		const bool waits = document_u64(run, "size") > 1 && lacker_find(&m, run, false, true);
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
	const uint64_t claimed_ms = point_ms_of(claim_find(&m, "", &(const char *){NULL}));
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
	const char *name, *claim = claim_find(&m, "", &name), *applied = "";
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

/* ---- promotion ---- */

/* What a member last saw may be an interval old. If its source cannot be listed, that must do. */
static int other_refresh(void *ctx, size_t index, struct objects_why *said)
{
	const struct members *m = ctx;
	struct js *other = js_at(m->others, index);
	struct backup_list list;
	const struct uuid source_id = document_uuid(other, "source");
	(void)said;
	/* A few are read anyway: this one's source may have been deleted since that run, and the group gone on. */
	const bool is_probe = index < PROBES_MAX && document_u64(newest_of(m->own), "size");
	if (!m->reads_all && !is_probe &&
	    document_is(newest_of(other), "run", document_text(newest_of(m->own), "run")))
		return 0;
	if (target_list(m->open->target, &source_id, &list, NULL) == 0) {
		struct js *now = state_read(&list, NULL, m->runs_max);
		js_set(other, "origins", js_array());
		member_copy(other, now, "origins");
		member_copy(other, now, "runs");
		js_free(now);
	}
	backup_list_free(&list);
	return 0;
}

static void others_refresh(struct members *m)
{
	const size_t count = js_length(m->others);
	const uint64_t own_ms = document_u64(newest_of(m->own), "ms");
	const char *own = document_text(newest_of(m->own), "run");
	m->reads_all = m->runs_max > RUNS_MAX;
	(void)!parallel_run(count, READ_WIDTH, other_refresh, m, &(struct objects_why){""});
	for (size_t i = 0; !m->reads_all && count > PROBES_MAX && i < PROBES_MAX; i++) {
		const struct js *theirs = newest_of(js_at(m->others, i));
		m->reads_all = document_u64(theirs, "size") && !document_is(theirs, "run", own) &&
			       document_u64(theirs, "ms") > own_ms;
		if (m->reads_all)
			(void)!parallel_run(count, READ_WIDTH, other_refresh, m, &(struct objects_why){""});
	}
}

/* Points may follow a hand-over, but change nothing. A backup is cheaper than the point of its own position, which is rounded up. */
static bool run_is_better(const struct js *run, const struct js *best)
{
	if (best && js_true(js_get(run, "is_point")) && !js_true(js_get(best, "is_point")))
		return !document_is(best, "run", BACKUP_ORIGIN_HAND_OVER) &&
		       document_u64(run, "ms") > document_u64(best, "ms") + 1;
	return !best || document_u64(run, "ms") > document_u64(best, "ms");
}

static bool run_is_at(const struct js *run, const char *at, uint64_t at_ns)
{
	return !*at || (at_ns && document_u64(run, "ms") <= at_ns / NS_PER_MS) ||
	       document_is(run, "backup", at) || document_is(run, "backup_id", at);
}

/* A backup that a person has made since the run, as for a planned move, or one that is much newer than a run that binds. */
static const char *sacrifice_of(const struct members *m, const struct backup_list *list, const struct js *run,
				bool is_bound)
{
	const struct uuid id = document_uuid(run, "backup_id");
	const struct js *newest = newest_of(m->own);
	for (size_t i = list ? list->count : 0; i-- > 0 && !uuid_equal(&list->backups[i].id, &id);) {
		const struct backup_info *b = &list->backups[i];
		if (b->is_complete && incarnation_ms(INCARNATION_OF(b)) > document_u64(run, "ms") &&
		    (!*b->schedule || backup_is_handed_over(b)))
			return b->name;
	}
	const bool is_far = is_bound && document_u64(newest, "ms") > document_u64(run, "ms") + STEP_BACK_MS;
	return newest && !document_is(newest, "run", document_text(run, "run")) &&
			       (is_far || document_is(newest, "run", BACKUP_ORIGIN_HAND_OVER))
		       ? document_text(newest, "backup")
		       : NULL;
}

/*
 * Before groups were promoted together, a person moved volumes by backing them up by hand, and a promotion took those backups. It still does,
 * as a run of their own, which other members share only if none of them was in use. NULL: the latest backup is no such one.
 */
static struct js *run_by_hand(const struct members *m, const struct backup_list *list, const char *claim)
{
	const struct backup_info *b = NULL;
	for (size_t i = list->count; i-- > 0 && !b;)
		b = list->backups[i].is_complete ? &list->backups[i] : NULL;
	if (!b || *b->schedule || b->damaged_bytes)
		return NULL;
	struct js *run = run_of(b);
	char *name =
		backup_option_get(b, BACKUP_OPTION_UNUSED, (char[2]){0}, 2)
			? mem_printf("%s and a later backup by hand", document_text(newest_of(m->own), "run"))
			: mem_printf("%s of %s, made by hand", b->name, b->volume_name);
	js_set_text(run, "run", name);
	js_set_bool(run, "is_by_hand", true);
	free(name);
	if (!*claim || document_is(run, "run", claim))
		return run;
	js_free(run);
	return NULL;
}

/* Do all volumes that the run was made of have it? Then a member that lacks it came later. `may_read`: also those without a standby here. */
static bool run_is_whole(const struct members *m, const struct js *run, bool may_read)
{
	const char *name = document_text(run, "run");
	const uint64_t size = document_u64(run, "size");
	struct js *sources = js_object();
	for (size_t i = 0; i < js_length(m->others); i++)
		if (run_get(js_at(m->others, i), name, false))
			js_set_bool(sources, document_text(js_at(m->others, i), "source"), true);
	const uint64_t found = js_length(sources) + 1;
	js_free(sources);
	return size &&
	       (found >= size || (may_read && backup_run_count(m->restores->backups, m->target,
							       document_text(run, "origin"), name) >= size));
}

/* The first member that belongs to the run, and cannot get it; or NULL. */
static const struct js *run_lacker_find(const struct members *m, const struct js *run, bool is_offline,
					bool may_read)
{
	const char *name = document_text(run, "run");
	const struct js *lacker = lacker_find(m, run, is_offline, false);
	if (!lacker || !run_is_whole(m, run, may_read))
		return lacker;
	for (size_t i = 0; i < js_length(m->others); i++) {
		const struct js *o = js_at(m->others, i);
		if (is_member(m, o) && run_get(o, name, false) && !run_get(o, name, is_offline))
			return o;
	}
	return NULL;
}

struct instant {
	const struct members *members;
	uint64_t asked_ms,
		found_ms; /* the earliest of the members' last points up to asked_ms; 0: one has none */
};

static bool has_joined_by(const struct backup_list *list, uint64_t wall_ms)
{
	struct point_position at;
	for (const struct backup_info *b = list->backups; b < list->backups + list->count; b++)
		if (b->created_wall_ns / NS_PER_MS <= wall_ms &&
		    (size_wanted(b) || backup_point_position(b, &at)))
			return true;
	return !list->count; /* nothing says that it came later */
}

/* Its standby's position usually saves reading a member's backups, and most of its points. */
static int instant_lower(void *ctx, size_t index, struct objects_why *said)
{
	struct instant *in = ctx;
	const struct members *m = in->members;
	const struct js *other = js_at(m->others, index), *point = js_get(other, "point");
	const struct uuid source_id = document_uuid(other, "source");
	const struct point_position at = {document_uuid(point, "backup_id"), document_u64(point, "ms")};
	struct point_list chain = {0};
	struct backup_list list = {0};
	uint64_t ms = at.wall_ms;
	int err = 0;
	if (!is_member(m, other) || js_true(js_get(other, "is_source_gone")))
		return 0;
	if (ms && ms < in->asked_ms)
		err = repo_points_follow(m->open->target, &source_id, &at, in->asked_ms, &chain, said);
	ms = chain.count ? chain.points[chain.count - 1].wall_ms : ms;
	if (!err && ms != in->asked_ms && (err = target_list(m->open->target, &source_id, &list, said)) == 0)
		err = restore_point_last(m->open->target, &list, in->asked_ms, &ms, said);
	if (err || has_joined_by(&list, in->asked_ms))
		in->found_ms = u64_min(in->found_ms, ms);
	point_list_free(&chain);
	backup_list_free(&list);
	return err;
}

/* The last point up to until_ms that all members have, or 0, and this one's own last. A promoted member has chosen for all. */
static int instant_find(const struct members *m, const struct backup_list *list, uint64_t until_ms,
			bool is_claimed, uint64_t *common_ms, uint64_t *own_ms, struct node_why *why)
{
	struct objects_why said = {""};
	struct instant in = {m};
	int err = restore_point_last(m->open->target, list, until_ms, &in.asked_ms, &said);
	*own_ms = in.asked_ms;
	*common_ms = 0;
	for (unsigned round = 0; !err && in.asked_ms && !*common_ms && round < ROUNDS_MAX; round++) {
		in.found_ms = in.asked_ms;
		err = parallel_run(is_claimed ? 0 : js_length(m->others), READ_WIDTH, instant_lower, &in,
				   &said);
		if (!err && in.found_ms == in.asked_ms)
			*common_ms = in.found_ms;
		else if (!err)
			err = restore_point_last(m->open->target, list, in.found_ms, &in.asked_ms, &said);
	}
	/* Otherwise a promotion would quietly go back to the last backups. */
	return job_error_is_temporary(err) ? why_set(why, err, "target %s: %.400s", m->target, said.text) : 0;
}

static int run_choose(struct members *m, const struct job *job, const struct backup_list *list,
		      const char *at, uint64_t at_ns, struct js **out, struct node_why *why)
{
	static const char *const lists[] = {"runs", "held"};
	const char *name, *claim = claim_find(m, "", &name);
	const struct js *best = NULL, *lacker = NULL;
	bool has_members = *claim;
	if (m->open && !*claim && js_length(m->others))
		others_refresh(m);
	for (size_t i = 0; list && i <= js_length(m->others); i++)
		leaving_note(m, i < js_length(m->others) ? js_at(m->others, i) : m->own);
	for (size_t i = 0; i < js_length(m->others); i++)
		has_members |= is_member(m, js_at(m->others, i));
	if (!has_members || js_get(m->own, "left_after"))
		return 0;
	const uint64_t until_ms = *claim ? point_ms_of(claim)
				  : !*at ? POINT_LATEST
					 : u64_or(at_ns / NS_PER_MS, point_ms_of(at));
	uint64_t common_ms = 0, own_ms = 0;
	const int err =
		m->open && until_ms ? instant_find(m, list, until_ms, *claim, &common_ms, &own_ms, why) : 0;
	if (err)
		return err;
	if (list && !*at && !js_true(js_get(job->spec, "keep_id")) && (*out = run_by_hand(m, list, claim)) &&
	    document_u64(*out, "ms") >= common_ms)
		return 0;
	js_free(*out);
	*out = NULL;

	for (size_t l = list ? 0 : 1; l < ARRAY_COUNT(lists); l++)
		for (size_t i = 0; i < js_length(js_get(m->own, lists[l])); i++) {
			const struct js *run = js_at(js_get(m->own, lists[l]), i);
			if (!run_is_at(run, at, at_ns) || (*claim && !document_is(run, "run", claim)))
				continue;
			const struct js *lacks =
				*claim ? NULL
				       : run_lacker_find(m, run, !list, list && *at && !best && !lacker);
			lacker = lacker ? lacker : lacks;
			if (!lacks && run_is_better(run, best))
				best = run;
		}
	m->point = run_of_point(common_ms);
	if (common_ms && run_is_at(m->point, at, at_ns) && (!*claim || document_is(m->point, "run", claim)) &&
	    run_is_better(m->point, best))
		best = m->point;
	own_ms = u64_max(own_ms, document_u64(js_get(m->own, "point"), "ms"));
	if (!*at && js_true(js_get(best, "is_point")) && own_ms > document_u64(best, "ms") + STEP_BACK_MS) {
		char time[JS_TIME_MAX];
		js_time_format(document_u64(best, "ms") * NS_PER_MS, time);
		why_set(why, OXE_BUSY,
			"the group of standby \"%s\" has the restore point of %s in common, but its own go "
			"on for more than an hour",
			job->subject, time);
		why_hint(why,
			 "promote it with --at %s to match the others, or with --alone for the newer data",
			 time);
		return OXE_BUSY;
	}
	const char *lost = best && !*at ? sacrifice_of(m, list, best, *claim) : NULL;
	if (best && !lost) {
		*out = js_copy(best);
		return 0;
	}
	if (best) {
		why_set(why, OXE_BUSY,
			"the group of standby \"%s\" has run %s in common, but its backup %s is newer",
			job->subject, document_text(best, "backup"), lost);
		why_hint(why,
			 "promote it with --at %s to match the others, or with --alone for the newer data",
			 document_text(best, "backup"));
		return OXE_BUSY;
	}
	if (*claim)
		why_set(why, OXE_BUSY, "volume \"%s\" of its group was promoted at run %s, which \"%s\" %s",
			name, claim, job->subject, *at ? "would not get" : "does not have and cannot fetch");
	else if (lacker)
		why_set(why, OXE_BUSY, "standbys \"%s\" and \"%s\" of one group have no %srun in common",
			job->subject, document_text(lacker, "name"), *at ? "such " : "recent ");
	else
		why_set(why, OXE_BUSY, "standby \"%s\" has no %srun of its group", job->subject,
			*at ? "such " : "");
	why_hint(why,
		 "to promote it at another instant than its group: oxbow volume promote %s --alone%s%.80s",
		 job->subject, *at ? " --at " : "", at);
	return OXE_BUSY;
}

int standby_group_choose(struct restores *r, const struct job *job, const struct backup_list *list,
			 const char *at, uint64_t at_ns, struct js **run, struct node_why *why)
{
	const struct js *stored = js_get(job->checkpoint, "group");
	/* A person may choose any run, and not only the latest few. */
	struct js *own = list	  ? state_read(list, stored, *at ? SIZE_MAX : RUNS_MAX)
			 : stored ? js_copy(stored)
				  : js_null();
	*run = NULL;
	node_facts_catch_up(r->node);
	struct members m = members_find(r, job, own);
	m.runs_max = *at ? SIZE_MAX : RUNS_MAX;
	/* A member that is missing may not have seen the group's first run yet. */
	m.has_ungrouped =
		list && (!newest_of(own) || js_length(m.others) + 1 < document_u64(newest_of(own), "size"));
	if (m.has_ungrouped)
		others_find(&m, job);
	if (list && js_is_object(own))
		(void)!backup_target_open(r->backups, m.target, NULL, &m.open,
					  &(struct node_why){0}); /* else what they last saw must do */
	const int err = js_is_object(own) ? run_choose(&m, job, list, at, at_ns, run, why) : 0;
	backup_target_close(m.open);
	js_free(m.point);
	js_free(m.others);
	js_free(own);
	return err;
}

int standby_group_claim_check(struct restores *r, const struct job *job, struct js *own, struct node_why *why)
{
	node_facts_catch_up(r->node);
	if (!node_facts(r->node))
		return node_meta_away(r->node, why);
	struct members m = members_find(r, job, own);
	const char *name, *run = claim_find(&m, document_text(own, "claim"), &name);
	const int err = *run ? why_set(why, OXE_NOTREADY,
				       "volume \"%s\" of its group is being promoted at run %s", name, run)
			     : 0;
	js_free(m.others);
	return err;
}
