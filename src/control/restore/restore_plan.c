/* restore_plan.c: see restore_plan.h. */
#include "control/restore/restore_plan.h"

#include "backup/parallel.h"
#include "backup/repo/repo.h"
#include "control/backup/backup_history.h"
#include "control/backup/backup_schedules.h"
#include "control/backup/backup_settings.h"
#include "control/restore/restore_impl.h"

#include <stdio.h>

#define READ_WIDTH 16u
#define RECENT_MAX 3u /* backups of a volume among which a whole group is sought */

/* A volume of the target. Only a few of its backups are kept in memory. */
struct candidate {
	struct backup_info first, last; /* complete ones, if it has any */
	struct history history;
	struct recent {
		struct uuid id;
		char name[BACKUP_NAME_SIZE];
		uint64_t created_wall_ns, group_size;
	} recent[RECENT_MAX]; /* undamaged, from the same origin as `last`; newest first */
	bool is_unreadable, is_deleted, is_superseded;
};

struct plan {
	struct restores *restores;
	struct backup_target *target;
	struct candidate *volumes;
	size_t count;
	struct js *heirs, *problems;
};

/* ---- reading the target ---- */

static int candidate_read(void *ctx, size_t index, struct objects_why *why)
{
	const struct plan *p = ctx;
	struct candidate *v = &p->volumes[index];
	struct target *target = p->target->target;
	struct backup_list list;
	struct backup_settings settings;
	uint64_t deleted_ns = 0;
	size_t recent_count = 0;
	int err = target_list(target, &v->last.volume_id, &list, why);
	for (size_t i = list.count; !err && i-- > 0;) {
		const struct backup_info *b = &list.backups[i];
		if (!b->is_complete)
			continue;
		if (!v->first.is_complete)
			v->last = *b;
		v->first = *b;
		if (recent_count == RECENT_MAX || b->damaged_bytes ||
		    strcmp(b->schedule, v->last.schedule) != 0)
			continue;
		backup_settings_read(b, &settings);
		v->recent[recent_count] = (struct recent){b->id, "", b->created_wall_ns, settings.group_size};
		memcpy(v->recent[recent_count++].name, b->name, sizeof(b->name));
	}
	backup_list_free(&list);
	history_read(&v->last, &v->history);
	if (!err && target->format == TARGET_OXBOW)
		err = repo_deletion_get(target, &v->last.volume_id, &deleted_ns, why);
	v->is_deleted = deleted_ns > v->last.created_wall_ns;
	v->is_unreadable = err == OXE_CORRUPT || err == OXE_VERSION;
	return v->is_unreadable ? 0 : err;
}

static int name_compare(const void *left, const void *right)
{
	const struct backup_info *a = left, *b = right;
	const int order = strcmp(a->volume_name, b->volume_name);
	return order ? order : memcmp(&a->volume_id, &b->volume_id, sizeof(a->volume_id));
}

static int successor_seek(const struct plan *p, struct candidate *v, struct objects_why *why)
{
	struct backup_list line = {0};
	int err = 0;
	for (const struct candidate *other = p->volumes; !err && other < p->volumes + p->count; other++) {
		if (!uuid_equal(&other->history.id, &v->history.id))
			continue;
		err = backup_list_add(&line, &other->first, why);
		if (!err)
			err = backup_list_add(&line, &other->last, why);
	}
	v->is_superseded = history_is_superseded(&line, &v->last.volume_id, v->last.volume_name);
	backup_list_free(&line);
	return err;
}

/* Takes `text`. */
static void problem_add(const struct plan *p, char *text)
{
	js_push_text(p->problems, text);
	free(text);
}

static int candidates_read(struct plan *p, struct objects_why *why)
{
	struct backup_list list;
	int err = target_list_volumes(p->target->target, &list, why);
	if (!err && list.unreadable_count)
		problem_add(p, mem_printf("the records of %zu volumes cannot be read: %s",
					  list.unreadable_count, list.unreadable_why.text));
	p->count = err ? 0 : list.count;
	p->volumes = mem_zalloc((p->count + 1) * sizeof(*p->volumes));
	if (p->count)
		qsort(list.backups, list.count, sizeof(*list.backups), name_compare);
	for (size_t i = 0; i < p->count; i++)
		p->volumes[i].last = list.backups[i];
	backup_list_free(&list);
	if (!err)
		err = parallel_run(p->count, READ_WIDTH, candidate_read, p, why);
	for (struct candidate *v = p->volumes; !err && v < p->volumes + p->count; v++) {
		v->is_deleted |= history_volume_was_deleted(p->restores->node, &v->last.volume_id);
		err = successor_seek(p, v, why);
		fiber_yield();
	}
	return err;
}

/* ---- volumes ---- */

/* Takes `note`, which may be NULL. Returns `step`. */
static struct js *step_end(struct js *step, const char *action, char *note)
{
	js_set_text(step, "action", action);
	js_set_text(step, "note", note ? note : "");
	free(note);
	return step;
}

static void backup_set(struct js *step, const struct uuid *id, const char *name, uint64_t created_wall_ns)
{
	js_set_uuid(step, "backup_id", id);
	js_set_text(step, "backup", name);
	js_set_time(step, "backup_created", created_wall_ns);
}

/* The volume itself, or else one that was restored from it. Nil: this cluster has neither. */
static struct uuid volume_here(const struct plan *p, const struct uuid *id)
{
	char text[UUID_TEXT_LEN + 1];
	return job_volume_exists(p->restores->node, id) ? *id
							: document_uuid(p->heirs, uuid_format(id, text));
}

static bool is_incomplete(const struct volume_ref *v, struct node *n)
{
	struct node_why ignored;
	const struct fact_volume *f = node_facts(n) ? facts_volume(node_facts(n), &v->id) : NULL;
	return (f && f->is_incomplete) || volume_complete_check(n, &v->id, v->name, "restore", &ignored) != 0;
}

/* An unfinished restore goes on with the backup that it began with. */
static struct js *existing_plan(const struct plan *p, const struct uuid *id, bool is_heir, struct js *step)
{
	char text[UUID_TEXT_LEN + 1];
	struct node *n = p->restores->node;
	struct node_why ignored;
	struct volume_ref v;
	struct job job;
	const bool is_known = volume_resolve(n, uuid_format(id, text), &v, &ignored) == 0;
	const bool has_job = restore_job_find(p->restores, id, &job),
		   is_restore = strcmp(job.kind, "restore") == 0;
	const bool is_unfinished = is_heir && (!has_job || (is_restore && job.state != JOB_DONE)) &&
				   (is_known ? is_incomplete(&v, n) : has_job);
	if (is_known || is_restore)
		js_set_text(step, "name", is_known ? v.name : job.subject);
	if (is_unfinished && has_job) {
		const struct incarnation backup = restore_job_backup(&job);
		const char *at = strchr(document_text(job.spec, "backup"), '@');
		backup_set(step, &backup.id, at ? at + 1 : "", backup.created_wall_ns);
	}
	const bool is_standby = strcmp(job.kind, "standby") == 0 && job.state != JOB_DONE;
	job_clear(&job);
	js_set_uuid(step, "id", id);
	if (is_heir && is_standby)
		return step_end(step, "blocked",
				mem_strdup("it has a standby here: use 'oxbow volume promote'"));
	return step_end(step, is_unfinished ? "resume" : "exists", NULL);
}

/* The newest backup that all volumes of its group have. NULL: no recent one is. */
static const struct recent *whole_group_find(const struct plan *p, const struct candidate *v)
{
	for (const struct recent *r = v->recent; r < v->recent + RECENT_MAX && r->group_size; r++) {
		uint64_t count = 0;
		for (const struct candidate *other = p->volumes; other < p->volumes + p->count; other++)
			for (size_t i = 0;
			     i < RECENT_MAX && strcmp(other->last.schedule, v->last.schedule) == 0; i++)
				count += strcmp(other->recent[i].name, r->name) == 0;
		if (count >= r->group_size)
			return r;
	}
	return NULL;
}

static bool has_namesake(const struct plan *p, const struct candidate *v)
{
	for (const struct candidate *other = p->volumes; other < p->volumes + p->count; other++)
		if (other != v && other->last.is_complete && !other->is_deleted && !other->is_superseded &&
		    strcmp(other->last.volume_name, v->last.volume_name) == 0)
			return true;
	return false;
}

static struct js *volume_plan(const struct plan *p, const struct candidate *v)
{
	char id[UUID_TEXT_LEN + 1], name[BACKUP_NAME_SIZE];
	const struct backup_info *b = &v->last;
	struct node *n = p->restores->node;
	struct backup_settings settings;
	struct js *step = js_object();
	backup_settings_read(b, &settings);
	js_set_text(step, "name", b->volume_name);
	js_set_text(step, "original_id", uuid_format(&b->volume_id, id));
	js_set_u64(step, "data_bytes", b->data_bytes);
	js_set_u64(step, "replicas", settings.wish.replicas);
	backup_set(step, &b->id, b->name, b->created_wall_ns);

	const struct uuid here = volume_here(p, &b->volume_id);
	if (!uuid_is_nil(&here))
		return existing_plan(p, &here, !uuid_equal(&here, &b->volume_id), step);
	if (v->is_deleted)
		return step_end(step, "skip", mem_strdup("it was deleted"));
	if (*b->claim)
		return step_end(
			step, "skip",
			mem_printf("claim %s is restored by the chart value restore.fromTarget", b->claim));
	const char *fault = v->is_unreadable || b->is_log_damaged ? "its records in the target are damaged"
			    : !b->is_complete			  ? "it has no complete backup"
			    : b->damaged_bytes			  ? "its latest backup is damaged"
								  : NULL;
	if (fault)
		return step_end(step, "blocked", mem_printf("%s; see 'oxbow backup list %s'", fault, id));

	/* Nothing says which of them an application expects under that name. */
	const bool is_ambiguous = has_namesake(p, v);
	snprintf(name, sizeof(name), "%.54s-%.8s", b->volume_name, id);
	if (is_ambiguous)
		js_set_text(step, "name", name);
	struct volume_ref holder;
	struct node_why ignored;
	if (volume_resolve(n, document_text(step, "name"), &holder, &ignored) == 0 &&
	    !is_incomplete(&holder, n))
		return step_end(
			step, "blocked",
			mem_printf("another volume has its name; run 'oxbow backup restore %s NEW'", id));

	struct text note = {0};
	const struct recent *whole = whole_group_find(p, v);
	if (whole)
		backup_set(step, &whole->id, whole->name, whole->created_wall_ns);
	if (settings.group_size && whole != v->recent)
		text_add(
			&note,
			whole ? "its latest backup is passed over, because not all of its group have that one"
			      : "its group has no recent backup in common, so their data may be of different "
				"times");
	if (is_ambiguous)
		text_printf(&note, "%sseveral volumes were named %s", note.len_bytes ? "; " : "",
			    b->volume_name);
	return step_end(step, "restore", note.data);
}

/* ---- schedules ---- */

/* What this cluster calls the schedule's target. It prefers one that takes backups, and then the same repository to the same name. */
static const struct document *target_match(const struct node *n, const char *name, const char *repository)
{
	const struct document *best = NULL;
	int best_rank = 0;
	document_for_each(d, node_facts(n), DOCUMENT_TARGET)
	{
		int rank = 2 * (*repository && document_is(d->value, "repository", repository)) +
			   (strcmp(d->name, name) == 0);
		rank += rank && !js_true(js_get(d->value, "is_read_only")) ? 4 : 0;
		if (rank > best_rank) {
			best = d;
			best_rank = rank;
		}
	}
	return best;
}

static struct js *schedule_plan(const struct plan *p, const struct js *saved)
{
	const struct node *n = p->restores->node;
	const struct js *listed = js_get(saved, "volumes");
	struct js *step = js_object(), *request = js_copy(js_get(saved, "request"));
	js_set_text(step, "name", document_text(request, "name"));
	js_set(step, "request", request);
	if (document_find(node_facts(n), DOCUMENT_SCHEDULE, document_text(request, "name")))
		return step_end(step, "exists", NULL);

	/* The volumes that are yet to be restored join it then. */
	struct js *volumes = js_array();
	for (size_t i = 0; i < js_length(listed); i++) {
		struct uuid id;
		if (!js_text(js_at(listed, i)) || uuid_parse(js_text(js_at(listed, i)), &id) != 0)
			continue;
		id = volume_here(p, &id);
		if (!uuid_is_nil(&id))
			js_push_text(volumes, uuid_format(&id, (char[UUID_TEXT_LEN + 1]){0}));
	}
	if (js_length(volumes))
		js_set_also(request, "volumes", volumes);
	js_free(volumes);

	const char *name = document_text(request, "target");
	if (!*name)
		return step_end(step, "restore", NULL);
	const struct document *target = target_match(n, name, document_text(saved, "repository"));
	struct node_why why;
	if (!target)
		return step_end(step, "blocked",
				mem_printf("add its target first: oxbow target add %s URL", name));
	if (target_writable_check(p->restores->backups, target->name, &why) != 0)
		return step_end(step, "blocked", mem_printf("%s; %s", why.message, why.hint));
	js_set_text(request, "target", target->name);
	return step_end(step, "restore", NULL);
}

/* Those of the newest backup, apart from what this cluster has backed up since it got the target. */
static struct js *schedules_plan(const struct plan *p)
{
	struct node *n = p->restores->node;
	const struct document *target = document_find(node_facts(n), DOCUMENT_TARGET, p->target->name);
	const uint64_t added_ns = document_u64(target ? target->value : NULL, "created_wall_ns");
	const struct backup_info *newest = NULL;
	for (const struct candidate *v = p->volumes; v < p->volumes + p->count; v++) {
		const struct backup_info *b = &v->last;
		const bool is_own =
			b->created_wall_ns > added_ns &&
			(job_volume_exists(n, &b->volume_id) || history_volume_was_deleted(n, &b->volume_id));
		if (!is_own && (!newest || b->created_wall_ns > newest->created_wall_ns))
			newest = b;
	}
	struct js *steps = js_array(), *saved = NULL;
	struct objects_why cause = {""};
	if (newest && backup_schedules_load(p->target->target, newest, &saved, &cause) != 0)
		problem_add(p, mem_printf("the schedules cannot be read: %s", cause.text));
	for (size_t i = 0; i < js_length(saved); i++)
		if (js_is_object(js_get(js_at(saved, i), "request")))
			js_push(steps, schedule_plan(p, js_at(saved, i)));
	js_free(saved);
	return steps;
}

int restore_plan(struct restores *r, const char *target, struct js **out, struct node_why *why)
{
	struct plan p = {.restores = r};
	struct objects_why cause = {""};
	if (node_facts_catch_up(r->node) != 0)
		return node_meta_away(r->node, why);
	int err = backup_target_open(r->backups, target, NULL, &p.target, why);
	if (err)
		return err;
	p.problems = js_array();
	err = candidates_read(&p, &cause);
	if (err) {
		err = why_set(why, err == OXE_DIFFERS ? OXE_NOTREADY : err, "target %s: %.400s",
			      p.target->name, cause.text);
	} else {
		struct js *volumes = js_array();
		p.heirs = history_heirs(r->node);
		for (size_t i = 0; i < p.count; i++) {
			if (!p.volumes[i].is_superseded)
				js_push(volumes, volume_plan(&p, &p.volumes[i]));
			fiber_yield();
		}
		*out = js_object();
		js_set_text(*out, "target", p.target->name);
		js_set(*out, "volumes", volumes);
		js_set(*out, "schedules", schedules_plan(&p));
		js_set_also(*out, "problems", p.problems);
	}
	js_free(p.problems);
	js_free(p.heirs);
	free(p.volumes);
	backup_target_close(p.target);
	return err;
}
