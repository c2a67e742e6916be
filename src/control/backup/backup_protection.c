/* backup_protection.c: see backup_protection.h. */
#include "control/backup/backup_protection.h"

#include "control/backup/backup_history.h"
#include "control/backup/backup_impl.h"

#include <stdio.h>

#define CHECK_EVERY_NS (10 * NS_PER_S)
#define CHECK_WAIT_NS  (3 * NS_PER_S)
#define CHECK_POLL_NS  (10 * NS_PER_MS)

static void check_main(void *arg)
{
	struct target_check *check = arg;
	struct backup_target *t;
	struct node_why why = {0};
	check->has_failed = backup_target_open(check->backups, check->name, NULL, &t, &why) != 0;
	check->why = why;
	backup_target_close(t);
	check->is_running = false;
}

/* The target's slot, or else one that no target needs. NULL: checks of removed targets still hold them all. */
static struct target_check *check_slot(struct backups *b, const char *name)
{
	struct target_check *unused = NULL;
	for (struct target_check *c = b->checks; c < b->checks + BACKUP_TARGETS_MAX; c++) {
		if (strcmp(c->name, name) == 0)
			return c;
		if (!unused && !c->is_running && !target_document(b, c->name))
			unused = c;
	}
	if (unused) {
		*unused = (struct target_check){.backups = b};
		snprintf(unused->name, sizeof(unused->name), "%s", name);
	}
	return unused;
}

void backup_targets_check(struct backups *b)
{
	struct rt *rt = node_rt(b->node);
	if (!b->factory || node_is_stopping(b->node))
		return;
	for (const char *name = backup_target_next(b, ""); name; name = backup_target_next(b, name)) {
		struct target_check *c = check_slot(b, name);
		uint64_t revision = target_document(b, name)->revision;
		if (!c || c->is_running ||
		    (c->revision == revision && rt_now_ns(rt) < c->began_ns + CHECK_EVERY_NS))
			continue;
		c->revision = revision;
		c->began_ns = rt_now_ns(rt);
		c->is_running = true;
		fiber_spawn_big(rt, "target-check", check_main, c);
	}
	for (struct target_check *c = b->checks; c < b->checks + BACKUP_TARGETS_MAX; c++) {
		while (c->is_running && rt_now_ns(rt) < c->began_ns + CHECK_WAIT_NS)
			fiber_sleep(CHECK_POLL_NS);
		if (c->is_running && !c->has_failed) {
			c->has_failed = true;
			why_set(&c->why, OXE_NOTREADY, "target %s is unreachable", c->name);
			why_hint(&c->why, "'oxbow target check %s' tests it from every node", c->name);
		}
	}
}

const struct node_why *backup_target_failure(const struct backups *b, const char *name)
{
	for (const struct target_check *c = b->checks; c < b->checks + BACKUP_TARGETS_MAX; c++)
		if (strcmp(c->name, name) == 0)
			return c->has_failed ? &c->why : NULL;
	return NULL;
}

struct backup_protection backup_protection_of(const struct backups *b, const struct uuid *volume_id)
{
	struct backup_protection p = {0};
	document_for_each(d, node_facts(b->node), DOCUMENT_TARGET)
	{
		struct backup_last last;
		if (!backup_last_get(b->node, volume_id, d->name, &last))
			continue;
		/* A promoted standby has the backup that it was promoted at, until this cluster makes, counts or deletes one. */
		const struct js *record = last_document(b->node, volume_id, d->name)->value;
		if (!last.good_count && !uuid_is_nil(&last.kept_snapshot_id) &&
		    !js_get(record, "promoted_point") && !js_get(record, "usable_wall_ns") &&
		    !js_get(record, "deleted"))
			last.usable_wall_ns = history_promoted_ms(b->node, volume_id) * NS_PER_MS;
		p.is_damaged |= damage_is_noted(d, volume_id);
		if (last.usable_wall_ns && backup_target_failure(b, d->name))
			p.is_unreadable = true;
		else
			p.wall_ns = u64_max(p.wall_ns, last.usable_wall_ns);
	}
	return p;
}

uint64_t backup_restored_from(struct backups *b, const struct uuid *volume_id, char name[JOB_SUBJECT_SIZE])
{
	struct job job;
	struct backup_last last;
	if (!jobs_of_volume(backups_jobs(b), volume_id, NULL, &job))
		return 0;
	const struct uuid source_id = document_uuid(job.spec, "source_volume_id");
	const bool is_usable =
		job.state == JOB_DONE &&
		(strcmp(job.kind, "restore") == 0 || strcmp(job.kind, "instant-restore") == 0) &&
		backup_last_get(b->node, &source_id, job.target, &last) &&
		last.usable_wall_ns / NS_PER_MS == document_u64(job.spec, "backup_created_ms") &&
		!backup_target_failure(b, job.target);
	snprintf(name, JOB_SUBJECT_SIZE, "%s", document_text(job.spec, "backup"));
	job_clear(&job);
	return is_usable ? last.usable_wall_ns : 0;
}
