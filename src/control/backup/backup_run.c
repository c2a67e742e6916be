/*
 * backup_run.c: the run that the claims of a group are filled from, by the rule of 'oxbow backup restore --all' (restore_plan.c).
 *
 * Claims come one at a time, and the target may gain runs meanwhile. So the run of the first member that was restored here binds the others.
 * A backup does not name the other members, so telling whether a run is whole takes a reading of the whole target, which claims share.
 */
#include "control/backup/backup_run.h"

#include "backup/parallel.h"
#include "control/backup/backup_history.h"
#include "control/backup/backup_impl.h"
#include "control/backup/backup_settings.h"

#include <stdio.h>

#define READ_WIDTH   16u
#define RUNS_KEEP_NS (60 * NS_PER_S)
#define RUN_KEY_SIZE (2 * BACKUP_NAME_SIZE)

struct census {
	struct target *target;
	struct backup_list volumes;
	struct js *runs;
};

/* 0: it is in no group, or cannot be restored. */
static uint64_t group_size_of(const struct backup_info *b)
{
	struct backup_settings settings;
	backup_settings_read(b, &settings);
	return b->is_complete && !b->damaged_bytes ? settings.group_size : 0;
}

static const char *run_key(const struct backup_info *b, char out[RUN_KEY_SIZE])
{
	snprintf(out, RUN_KEY_SIZE, "%s %s", b->schedule, b->name);
	return out;
}

int backup_points_after(struct target *target, const struct backup_info *backup, uint64_t until_ms,
			struct point_list *chain, struct objects_why *said)
{
	struct point_position at;
	*chain = (struct point_list){0};
	return backup_point_position(backup, &at) && until_ms && at.wall_ms != until_ms
		       ? repo_points_follow(target, &backup->volume_id, &at, until_ms, chain, said)
		       : 0;
}

static int volume_count(void *ctx, size_t index, struct objects_why *why)
{
	struct census *c = ctx;
	struct backup_list list;
	char key[RUN_KEY_SIZE];
	int err = target_list(c->target, &c->volumes.backups[index].volume_id, &list, why);
	size_t later_runs = 0;
	for (size_t i = list.count; !err && i-- > 0;) {
		const struct backup_info *b = &list.backups[i];
		struct point_list chain = {0};
		if (!group_size_of(b))
			continue;
		if (later_runs++ < BACKUP_RUNS_MAX)
			err = backup_points_after(c->target, b, POINT_LATEST, &chain, why);
		/* An older run is chosen only with a time, which then bounds its points. */
		const uint64_t last_ms = later_runs > BACKUP_RUNS_MAX ? POINT_LATEST
					 : chain.count		      ? chain.points[chain.count - 1].wall_ms
								      : 0;
		point_list_free(&chain);
		const struct js *known = js_get(c->runs, run_key(b, key));
		struct js *run = js_object();
		js_set_u64(run, "count", document_u64(known, "count") + 1);
		js_set_u64(run, "point_ms",
			   known ? u64_min(last_ms, document_u64(known, "point_ms")) : last_ms);
		js_set(c->runs, key, run);
	}
	backup_list_free(&list);
	return err == OXE_CORRUPT || err == OXE_VERSION ? 0 : err; /* its runs are then not whole */
}

/* With the survey's lock. A reading is reused only if it has seen the run with that key. */
static int runs_refresh(struct open_target *t, const char *key, struct objects_why *said)
{
	struct claim_survey *s = &t->backups->survey;
	struct rt *rt = node_rt(t->backups->node);
	const struct document *d = target_document(t->backups, t->public.name);
	const uint64_t revision = d ? d->revision : 0;
	if (js_get(s->runs, key) && s->runs_target_revision == revision &&
	    rt_now_ns(rt) - s->runs_ended_ns < RUNS_KEEP_NS)
		return 0;

	struct census c = {.target = t->public.target, .runs = js_object()};
	int err = target_list_volumes(c.target, &c.volumes, said);
	if (!err)
		err = parallel_run(c.volumes.count, READ_WIDTH, volume_count, &c, said);
	backup_list_free(&c.volumes);
	js_free(err ? c.runs : s->runs);
	if (err)
		return err;
	s->runs = c.runs;
	s->runs_target_revision = revision;
	s->runs_ended_ns = rt_now_ns(rt);
	return 0;
}

uint64_t backup_run_count(struct backups *b, const char *target, const char *schedule, const char *name)
{
	char key[RUN_KEY_SIZE];
	struct open_target *t;
	struct node_why ignored;
	uint64_t count = 0;
	snprintf(key, sizeof(key), "%s %s", schedule, name);
	if (target_visit(b, target, 0, &t, &ignored) == 0) {
		fmutex_lock(&b->survey.lock);
		if (runs_refresh(t, key, &(struct objects_why){""}) == 0)
			count = document_u64(js_get(b->survey.runs, key), "count");
		fmutex_unlock(&b->survey.lock);
	}
	target_leave(t);
	return count;
}

int backup_run_choose(struct open_target *t, uint64_t before_wall_ns, const struct backup_list *all,
		      struct backup_info *backup, uint64_t *until_ms, struct node_why *why)
{
	const struct backup_info *recent[BACKUP_RUNS_MAX], *chosen = NULL;
	size_t count = 0;
	for (size_t i = all->count; i-- > 0 && count < BACKUP_RUNS_MAX;) {
		const struct backup_info *b = &all->backups[i];
		if (uuid_equal(&b->volume_id, &backup->volume_id) && strcmp(b->claim, backup->claim) == 0 &&
		    b->created_wall_ns < before_wall_ns && group_size_of(b) &&
		    (!count || strcmp(b->schedule, recent[0]->schedule) == 0))
			recent[count++] = b;
		if (uuid_equal(&b->volume_id, &backup->volume_id) && b->is_complete &&
		    b->created_wall_ns < before_wall_ns && backup_is_of_move(b))
			break; /* the runs before it have other data */
	}
	if (!count || group_size_of(recent[0]) == 1 || !backup_group_is_current(recent[0], backup))
		return 0;

	struct claim_survey *s = &t->backups->survey;
	struct objects_why said = {""};
	fmutex_lock(&s->lock);
	const int err = runs_refresh(t, run_key(recent[0], (char[RUN_KEY_SIZE]){0}), &said);
	for (size_t i = 0; !err && !chosen && i < count; i++) {
		const struct js *run = js_get(s->runs, run_key(recent[i], (char[RUN_KEY_SIZE]){0}));
		if (document_u64(run, "count") >= group_size_of(recent[i])) {
			chosen = recent[i];
			*until_ms = u64_min(*until_ms, document_u64(run, "point_ms"));
		}
	}
	fmutex_unlock(&s->lock);
	if (err)
		return target_failed(t, err, &said, why);
	if (!node_facts(t->backups->node))
		return node_meta_away(t->backups->node, why);

	/* A run that a person chose for one member binds too, unless this claim has nothing of it. */
	for (size_t i = count; i-- > 0;)
		if (history_has_run(t->backups->node, recent[i], until_ms))
			chosen = recent[i];
	if (chosen) {
		*backup = *chosen;
		return 0;
	}
	why_set(why, OXE_BUSY, "no recent run has backed up all volumes of its group; the last is %s",
		recent[0]->name);
	why_hint(why,
		 "find a whole run with 'oxbow backup list', and set restore.before to a time just after it");
	return OXE_BUSY;
}
