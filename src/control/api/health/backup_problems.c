/* backup_problems.c: see backup_problems.h. */
#include "control/api/health/backup_problems.h"

#include "control/api/health/machine.h"
#include "base/size.h"
#include "base/wording.h"
#include "control/api/health/assess.h"
#include "control/api/health/standby_health.h"
#include "control/api/standby_follower.h"
#include "control/backup/backup_damage.h"
#include "control/backup/backup_history.h"
#include "control/backup/backup_roster.h"
#include "control/backup/backup_term.h"
#include "control/record/key_record.h"
#include "control/volume/target_secrets.h"

#include <stdio.h>

#define LISTED_MAX	 20u
#define WAITING_GRACE_NS (10 * NS_PER_S) /* from a job's creation */

/* Takes both texts. */
static void problem_add(struct backup_problems *p, const char *kind, const char *target, char *message,
			char *hint)
{
	if (p->count++ < LISTED_MAX) {
		struct js *o = js_object();
		js_set_text(o, "kind", kind);
		js_set_text(o, "message", message);
		js_set_text(o, "hint", hint);
		js_set_text(o, "target", target);
		js_push(p->list, o);
	}
	free(message);
	free(hint);
}

struct problem_search {
	struct backup_problems *problems;
	struct api *api;
	const struct survey *survey;
	bool has_failed_check;
};

/* Another volume may have the name of one that was deleted. */
static void damage_add(void *ctx, const struct backup_damage *d)
{
	const struct problem_search *s = ctx;
	char id[UUID_TEXT_LEN + 1];
	problem_add(s->problems, "damaged", d->target,
		    mem_printf("volume %s has %llu damaged backup%s in target %s", d->volume_name,
			       (unsigned long long)d->count, d->count == 1 ? "" : "s", d->target),
		    job_volume_exists(s->api->node, &d->volume_id)
			    ? mem_printf("'oxbow backup list --target %s' shows which. The volume's next "
					 "backup heals "
					 "what it can; delete the rest",
					 d->target)
			    : mem_printf("that volume was deleted or is another cluster's, so no backup made "
					 "here heals "
					 "them. 'oxbow backup list %s --target %s' shows which to delete",
					 uuid_format(&d->volume_id, id), d->target));
}

struct job_search {
	struct backup_problems *problems;
	const struct node *node;
};

static bool waiting_add(void *ctx, const struct job *job)
{
	const struct job_search *s = ctx;
	char id[UUID_TEXT_LEN + 1];
	if (job->state == JOB_WAITING && strcmp(job->kind, "backup") == 0 &&
	    node_wall_distance_ns(s->node, job->created_wall_ns) >= WAITING_GRACE_NS)
		problem_add(s->problems, "waiting", job->target,
			    mem_printf("backup %s is waiting: %s", job->subject, job->why.message),
			    mem_printf("%s%sit retries until 'oxbow job cancel %s'", job->why.hint,
				       *job->why.hint ? "; " : "", uuid_format(&job->id, id)));
	return true;
}

/* The check ran on a node without the key to the target's secrets, and a running node has that key. */
static bool is_one_nodes_fault(const struct node *n, const struct backup_last *last)
{
	const struct document *target = document_find(node_facts(n), DOCUMENT_TARGET, last->target);
	const struct fact_node *f;
	if (!target || !last->check_lacked_key)
		return false;
	list_for_each (f, &node_facts(n)->nodes, link)
		if (node_is_alive(n, &f->id) && fact_node_has_key(f, target_secrets_key_id(target->value)))
			return true;
	return false;
}

static void unreadable_add(struct backup_problems *p, const struct node *n, const char *volume,
			   const struct backup_last *last)
{
	const char *verdict =
		is_one_nodes_fault(n, last) ? "could not be checked in" : "cannot be restored from";
	problem_add(p, "unreadable", last->target,
		    mem_printf("volume %s %s target %s: %s", volume, verdict, last->target,
			       stored_error_without_target(last->check_error, last->target)),
		    mem_printf("%s%s'oxbow backup verify --quick --target %s' checks the backups again",
			       last->check_hint, *last->check_hint ? "; " : "", last->target));
}

static bool last_add(void *ctx, const struct backup_last *last)
{
	struct problem_search *s = ctx;
	struct backup_problems *p = s->problems;
	char id[UUID_TEXT_LEN + 1];
	struct volume_ref v;
	struct node_why why;
	if (last->usable_wall_ns && last->checked_wall_ns &&
	    job_volume_exists(s->api->node, &last->volume_id))
		p->checked_wall_ns = u64_min(u64_or(p->checked_wall_ns, UINT64_MAX), last->checked_wall_ns);
	const struct elsewhere *others = s->survey->nodes;
	bool is_overdue = backup_check_is_overdue(s->api->backups, last, 0);
	for (uint32_t i = 0; is_overdue && i < others->count; i++) /* any of them may have dated the check */
		is_overdue = backup_check_is_overdue(s->api->backups, last,
						     machine_clock_offset_s(s->survey, &others->of[i].id));
	const bool is_unreadable = *last->check_error != '\0';
	if ((!last->missing_wall_ns && !*last->foreign_name && !is_overdue && !is_unreadable) ||
	    !job_volume_exists(s->api->node, &last->volume_id))
		return true;
	uuid_format(&last->volume_id, id);
	const char *volume = volume_resolve(s->api->node, id, &v, &why) == 0 ? v.name : id;
	s->has_failed_check |= is_unreadable;
	if (is_unreadable)
		unreadable_add(p, s->api->node, volume, last);
	if (last->missing_wall_ns)
		problem_add(p, "missing", last->target,
			    mem_printf("the last backup of volume %s has vanished from target %s, and this "
				       "cluster did not delete it",
				       volume, last->target),
			    mem_printf("'oxbow backup list %s' shows what is left. Find out what removed it, "
				       "and back the volume up again",
				       volume));
	if (*last->foreign_name)
		problem_add(p, "foreign", last->target,
			    mem_printf("backup %s@%s in target %s was made by another cluster, which may run "
				       "from a copy of this one",
				       volume, last->foreign_name, last->target),
			    mem_strdup("stop the copy's backups, and delete those that it made. This ends "
				       "with the next backup that finds no new ones"));
	if (is_overdue)
		problem_add(p, "unchecked", last->target,
			    mem_printf("the backups of volume %s in target %s have not been checked for more "
				       "than a day",
				       volume, last->target),
			    mem_printf("'oxbow job list --all' shows why, and 'oxbow backup verify --quick "
				       "--target %s' checks them now",
				       last->target));
	return true;
}

static void term_add(struct backup_problems *p, struct node *n, const struct uuid *volume_id)
{
	char id[UUID_TEXT_LEN + 1];
	const char *target;
	struct term_loss loss;
	struct volume_ref v;
	struct node_why why;
	const bool is_lost = term_is_lost(n, volume_id, &loss);
	const char *cause = term_pending(n, volume_id, &target);
	if ((!is_lost && !cause) || !job_volume_exists(n, volume_id))
		return;
	const char *name = volume_resolve(n, uuid_format(volume_id, id), &v, &why) == 0 ? v.name : id;
	char size[SIZE_TEXT_MAX], later[SIZE_TEXT_MAX + 64] = "";
	if (loss.later_bytes != UINT64_MAX)
		snprintf(later, sizeof(later), ". It has %s%s writes since its last backup",
			 loss.later_bytes ? size_format(loss.later_bytes, size) : "no",
			 loss.later_bytes ? " of" : "");
	if (is_lost)
		problem_add(
			p, "taken_over", loss.target,
			mem_printf("volume %s was taken over by cluster %s at %s, so it admits no new writer "
				   "and is no longer backed up here%s",
				   name, loss.term.cluster,
				   js_time_format(loss.wall_ns, (char[JS_TIME_MAX]){0}), later),
			mem_printf("stop its clients here. 'oxbow volume demote %s' keeps their later "
				   "writes in a snapshot, and follows %s. If that promotion was a "
				   "mistake, 'oxbow volume promote %s' takes the volume back",
				   name, loss.term.cluster, name));
	else
		problem_add(
			p, "waiting", target,
			mem_printf("target %s does not know yet that volume %s was promoted, so the other "
				   "cluster has not been told%s%s",
				   target, name, *cause ? ": " : "", cause),
			mem_strdup("this is retried until the target can be written"));
}

static void follower_notes_add(struct backup_problems *p, const struct node *n, const char *target)
{
	const struct document *d = follower_record(n, target);
	const struct js *notes = d ? js_get(d->value, "notes") : NULL;
	for (size_t i = 0; i < js_length(notes); i++) {
		const struct js *note = js_at(notes, i);
		const struct uuid id =
			document_uuid(note, "volume_id"); /* it may have been promoted since the look */
		if (!document_is(note, "kind", "info") && (uuid_is_nil(&id) || history_is_standby(n, &id)))
			problem_add(p, document_text(note, "kind"), target,
				    mem_strdup(document_text(note, "message")),
				    mem_strdup(document_text(note, "hint")));
	}
}

static bool lost_add(void *problems, const char *key, struct js *value)
{
	const char *name = strchr(key, '/') + 1, *detail = js_text(value);
	const bool is_target = strncmp(key, "target/", strlen("target/")) == 0;
	problem_add(
		problems, "missing", NULL,
		mem_printf("%s %s was lost with the metastore", is_target ? "backup target" : "schedule",
			   name),
		is_target ? mem_printf("add it again, with its options: oxbow target add %s %s. To do "
				       "without it: oxbow target remove %s",
				       name, *detail ? detail : "URL", name)
			  : mem_printf("'oxbow backup restore --all' brings it back from a target, or create "
				       "it with --cron '%s'. To do without it: oxbow schedule delete %s",
				       *detail ? detail : "...", name));
	return true;
}

void backup_problems_find(struct backup_problems *p, const struct survey *s)
{
	struct api *api = s->api;
	struct problem_search search = {p, api, s};
	struct js *lost = backup_roster_lost(api->backups);
	js_walk(lost, lost_add, p);
	js_free(lost);
	document_for_each(d, node_facts(api->node), DOCUMENT_RESTORE)
	{
		struct uuid id;
		if (uuid_parse(d->name, &id) == 0)
			term_add(p, api->node, &id);
	}
	backup_damage_walk(api->node, damage_add, &search);
	document_for_each(d, node_facts(api->node), DOCUMENT_TARGET)
	{
		follower_notes_add(p, api->node, d->name);
		if (backup_locks_are_overdue(api->node, d))
			problem_add(
				p, "unlocked", d->name,
				mem_printf("not all backups in target %s are locked for its immutable period",
					   d->name),
				mem_strdup("a 'check' job renews the locks; see 'oxbow job list --all'"));
	}
	backup_last_walk(api->node, last_add, &search);
	if (search.has_failed_check)
		p->checked_wall_ns = 0;
	jobs_walk(backups_jobs(api->backups), waiting_add, &(struct job_search){p, api->node});
}

void backup_problems_add_volume(struct backup_problems *p, const struct survey *s,
				const struct volume_report *volume)
{
	struct standby_health standby;
	if (standby_health_get(s, volume, &standby) && standby.verdict)
		problem_add(p, "standby", NULL,
			    mem_printf("standby %s %s: %s", volume->name, standby.verdict, standby.reason),
			    mem_strdup(standby.hint));
	const char *diverged = document_text(history_record(s->api->node, &volume->id), "diverged");
	if (*diverged && history_is_standby(s->api->node, &volume->id))
		problem_add(p, "diverged", NULL,
			    mem_printf("volume %s was handed over, but the other cluster may have gone on "
				       "from older data. What it held here is in snapshot %s@%s",
				       volume->name, volume->name, diverged),
			    mem_printf("clone that snapshot to get data out. Then delete or rename it: oxbow "
				       "snapshot delete %s@%s",
				       volume->name, diverged));
	/* Only the primary has the marker. A stopped instant restore is part of the volume's health. */
	const struct restore_status *restore = volume_as_served(s, volume)->restore;
	if (!restore || strcmp(restore->state, "stopped") != 0 ||
	    (strcmp(restore->kind, "restore") != 0 && strcmp(restore->kind, "revert") != 0))
		return;
	problem_add(p, "incomplete", NULL,
		    mem_printf("volume %s is incomplete and refuses clients, because its %s has stopped: %s",
			       volume->name, restore->kind, restore->message),
		    mem_strdup(restore->hint));
}
