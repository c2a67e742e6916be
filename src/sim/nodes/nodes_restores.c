/*
 * nodes_restores.c: backups are restored into new volumes: in full, instantly, or as standbys that follow later backups (V16, V17). The seed fails if
 *
 *     what can be read of such a volume, at any time, differs from its backup
 *     a standby is served before it is promoted, or claims to have caught up and lacks a backup that was done by then
 *     a restore does not end after the faults, unless it waits for a pack that was lost
 */
#include "sim/nodes/nodes_private.h"

#define RESTORES_MAX 2u

static struct {
	struct restore {
		struct backup *backup; /* of a standby: the first one */
		struct uuid id, job_id;
		uint64_t asked_ns;
		bool is_standby, is_confirmed, is_checked, is_given_up;
		const struct backup
			*due; /* the latest that was done when the promotion was first asked for */
	} all[RESTORES_MAX];
	uint32_t count, ended;
} restores;

static void restores_reset(bool is_drawn)
{
	(void)is_drawn;
	restores.count = restores.ended = 0;
}

static bool restored_check(const struct restore *r, struct backup *b)
{
	versions_end(b->v, &b->versions);
	return content_check(b->v, &(struct content){r->is_standby ? "standby" : "restored volume", r->id},
			     &b->versions, 1);
}

static void restore_begin(struct backup *b)
{
	static const char *const kinds[] = {"", ",\"instant\":true", ",\"standby\":true,\"interval_s\":5"};
	char body[240], id[UUID_TEXT_LEN + 1], other_id[UUID_TEXT_LEN + 1];
	const uint64_t kind = world_chance(ARRAY_COUNT(kinds));
	struct restore *r = &restores.all[restores.count++];
	*r = (struct restore){.backup = b,
			      .id = rt_random_uuid(rt_current()),
			      .job_id = rt_random_uuid(rt_current()),
			      .asked_ns = now_ns(),
			      .is_standby = kind == 2};
	snprintf(body, sizeof(body), "{\"name\":\"r%u\",\"id\":\"%s\",\"job_id\":\"%s\",\"replicas\":%u%s}",
		 restores.count, uuid_format(&r->id, id), uuid_format(&r->job_id, other_id),
		 (unsigned)world_chance(4), kinds[kind]);
	r->is_confirmed = api(NULL, "POST", body, "/v1/backups/%s@%s/restore", uuid_format(&b->v->id, id),
			      uuid_format(&b->id, other_id)) /
				  100 ==
			  2;
	if (r->is_standby) {
		struct path path = {.deadline_ns = now_ns() + NS_PER_S};
		_Alignas(RT_IO_ALIGN) uint64_t block[CELL_WORDS];
		fiber_sleep(world_chance(4 * NS_PER_S));
		if (path_open(&path, machine_serving(&r->id), &r->id, NULL) &&
		    path_io(&path, PATH_READ, 0, block) == 0 && !r->due)
			nodes_fail("restores: a standby of %s is served before it is promoted", b->v->name);
		path_close(&path);
		return;
	}
	for (uint32_t tries = 0; tries < 3 && !restored_check(r, b); tries++)
		fiber_sleep(world_chance(2 * NS_PER_S));
}

static void standby_promote(struct restore *r)
{
	char id[UUID_TEXT_LEN + 1];
	if (!r->due)
		r->due = backup_latest_done(r->backup->v);
	api(NULL, "POST", "{\"accept_loss\":true}", "/v1/volumes/%s/promote?all=true",
	    uuid_format(&r->id, id));
}

static void restores_order(struct volume *v)
{
	for (struct restore *r = restores.all; r < restores.all + restores.count; r++) {
		if (!r->is_standby || r->due || world_chance(3) == 0)
			continue;
		backup_make(&run.volumes[r->backup->v->index]);
		if (world_chance(2))
			standby_promote(r);
		return;
	}
	struct backup *b = backup_latest_done(v) ? backup_latest_done(v) : backup_make(v);
	if (b && restores.count < RESTORES_MAX)
		restore_begin(b);
}

/* The backup that a promotion says it has left in the volume. */
static struct backup *promoted_backup(const struct restore *r, const struct js *result)
{
	struct uuid id;
	struct backup *b = uuid_parse(json_text(result, "backup_id"), &id) == 0 ? backup_by_id(&id) : NULL;
	if (!b || b->v != r->backup->v || !r->due)
		nodes_fail("restores: a standby of %s has ended with no backup of it, or unasked",
			   r->backup->v->name);
	/* Backups that overlap may end in either order. */
	if (b->done_moment && b->done_moment < r->due->versions.period.from &&
	    !*json_text(result, "not_caught_up"))
		nodes_fail("restores: a standby of %s claims to have caught up, and lacks the latest backup",
			   b->v->name);
	return b;
}

/* With restore points it has a state since its first backup began: the one that it reports, unless the target has lost that. */
static bool promoted_check(const struct restore *r, const struct js *result)
{
	struct backup since = *r->backup;
	if (!run_has_points)
		return restored_check(r, promoted_backup(r, result));
	since.versions = versions_begin(since.v);
	since.versions.period.from = r->backup->versions.period.from;
	memcpy(since.versions.least, r->backup->versions.least, sizeof(since.versions.least));
	if (!restored_check(r, &since))
		return false;
	struct uuid backup_id = {0};
	(void)!uuid_parse(json_text(result, "backup_id"), &backup_id);
	uint64_t point_ns = 0;
	(void)js_time(js_get(result, "point"), &point_ns);
	return !points_state_get(since.v, &backup_id, point_ns / NS_PER_MS, &since.versions) ||
	       restored_check(r, &since);
}

static const char *restored_delete(const struct restore *r)
{
	char id[UUID_TEXT_LEN + 1];
	int status = api(NULL, "DELETE", NULL, "/v1/volumes/%s?all=true", uuid_format(&r->id, id));
	return status == 204 || status == 404
		       ? NULL
		       : complaint("deleting a restored volume gives status %d", status);
}

static const char *restore_finish(struct restore *r)
{
	if (r->is_given_up)
		return restored_delete(r);
	struct js *job;
	const char *text = NULL;
	enum job_state state = job_await(&r->job_id, r->backup, r->asked_ns, 0, &job);
	/* An instant restore waits for a lost pack, and so does a standby that has no backup to be promoted with. */
	r->is_given_up = state == JOB_IS_ACTIVE && r->backup->may_be_damaged && (!r->is_standby || r->due) &&
			 strstr(json_text(job, "message"), "/packs/");
	if (state == JOB_IS_ACTIVE && r->is_standby)
		standby_promote(r);
	if (state == JOB_IS_ACTIVE || state == JOB_IS_UNKNOWN)
		text = complaint("the restore of %s is %s: %s", r->backup->v->name, json_text(job, "state"),
				 json_text(job, "message"));
	else if (state == JOB_IS_ABSENT && r->is_confirmed && !run.was_restored)
		text = complaint("the job of a restore of %s is gone", r->backup->v->name);
	else if (state == JOB_IS_DONE && !r->is_checked &&
		 !(r->is_standby ? promoted_check(r, js_get(job, "result")) : restored_check(r, r->backup)))
		text = complaint("the restored volume of %s cannot be read", r->backup->v->name);
	js_free(job);
	if (text)
		return text;
	r->is_checked = true;
	return restored_delete(r);
}

static const char *restores_finish(void)
{
	for (; restores.ended < restores.count; restores.ended++) {
		const char *text = restore_finish(&restores.all[restores.ended]);
		if (text)
			return text;
	}
	return NULL;
}

const struct feature feature_restores = {.name = "restores and standbys",
					 .reset = restores_reset,
					 .order = restores_order,
					 .finish = restores_finish};
