/* restore_plan.c: see restore_plan.h. */
#include "control/restore/restore_plan.h"

#include "backup/parallel.h"
#include "backup/repo/repo.h"
#include "control/backup/backup_history.h"
#include "control/backup/backup_schedules.h"
#include "control/backup/backup_settings.h"
#include "control/backup/backup_term.h"
#include "control/backup/recovery_read.h"
#include "control/restore/restore_impl.h"

#include <stdio.h>

/* A volume of the target. Only a few of its backups are kept in memory. */
struct candidate {
	struct backup_info first, last; /* complete ones, if it has any */
	struct history history;
	uint64_t named_wall_ns;		   /* its backups have had the last one's name since then */
	const struct candidate *successor; /* it took this one's place; a deleted one only if no other did */
	bool is_unreadable, is_deleted;
	const struct recovery_volume *facts;
	const struct recovery_row *row;
};

struct plan {
	struct restores *restores;
	const struct plan_request *request;
	struct backup_target *target;
	struct candidate *volumes;
	struct recovery_request recovery;
	struct recovery_volume *facts; /* these two have the order of `volumes` */
	struct recovery_row *rows;
	size_t count;
	struct js *inventories, *heirs, *problems, *warnings;
};

/* ---- reading the target ---- */

/* A volume without restore points is known by what its backups up to that time say of it. */
static size_t count_up_to(const struct backup_list *list, uint64_t at_ms)
{
	size_t count = 0;
	for (size_t i = 0; at_ms && i < list->count; i++) {
		const struct backup_info *b = &list->backups[i];
		if (backup_point_position(b, &(struct point_position){0}))
			return list->count;
		count = b->is_complete && b->created_wall_ns / NS_PER_MS <= at_ms ? i + 1 : count;
	}
	return u64_or(count, list->count);
}

static int candidate_read(void *ctx, size_t index, struct objects_why *why)
{
	const struct plan *p = ctx;
	struct candidate *v = &p->volumes[index];
	struct target *target = p->target->target;
	struct backup_list list;
	uint64_t deleted_ns = 0;
	bool was_renamed = false;
	p->facts[index].id = v->last.volume_id;
	int err = target_list(target, &v->last.volume_id, &list, why);
	if (!err && !p->request->is_standby)
		err = recovery_volume_read(target, &p->recovery, &list, 0, &p->facts[index], why);
	if (!err)
		recovery_group_note(p->inventories, p->recovery.at_ms, &list, &p->facts[index],
				    (char[BACKUP_ORIGIN_SIZE]){});
	for (size_t i = count_up_to(&list, p->recovery.at_ms); !err && i-- > 0;) {
		const struct backup_info *b = &list.backups[i];
		if (!b->is_complete)
			continue;
		if (!v->first.is_complete)
			v->last = *b;
		v->first = *b;
		was_renamed |= strcmp(b->volume_name, v->last.volume_name) != 0;
		if (!was_renamed)
			v->named_wall_ns = b->created_wall_ns;
	}
	if (!err && list.count && !v->first.is_complete)
		v->last = list.backups[list.count - 1];
	if (!*v->last.volume_name)
		uuid_format(&v->last.volume_id, v->last.volume_name);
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

const char *plan_suffixed_name(const char *name, const struct uuid *id, bool is_long,
			       char out[BACKUP_NAME_SIZE])
{
	snprintf(out, BACKUP_NAME_SIZE, is_long ? "%.26s-%s" : "%.54s-%.8s", name,
		 uuid_format(id, (char[UUID_TEXT_LEN + 1]){0}));
	return out;
}

static const char *suffixed_name(const struct candidate *v, bool is_long, char out[BACKUP_NAME_SIZE])
{
	return plan_suffixed_name(v->last.volume_name, &v->last.volume_id, is_long, out);
}

static bool is_suffixed_name(const struct candidate *v, const char *name)
{
	char own[BACKUP_NAME_SIZE];
	return strcmp(name, suffixed_name(v, false, own)) == 0 ||
	       strcmp(name, suffixed_name(v, true, own)) == 0;
}

/* Under its name, or one that a plan gave it. What was restored under any other may be in use beside it. */
static int successor_seek(const struct plan *p, struct candidate *v, struct objects_why *why)
{
	int err = 0;
	for (const struct candidate *other = p->volumes; !err && other < p->volumes + p->count; other++) {
		if (other == v || !uuid_equal(&other->history.id, &v->history.id))
			continue;
		const struct backup_info *ends[] = {&v->first, &v->last, &other->first, &other->last};
		struct backup_list line = {0};
		for (size_t i = 0; !err && i < ARRAY_COUNT(ends); i++) {
			err = backup_list_add(&line, ends[i], why);
			if (!err && is_suffixed_name(v, ends[i]->volume_name))
				memcpy(line.backups[i].volume_name, v->last.volume_name, BACKUP_NAME_SIZE);
		}
		if (history_is_superseded(&line, &v->last.volume_id, v->last.volume_name) &&
		    (!v->successor || v->successor->is_deleted))
			v->successor = other;
		backup_list_free(&line);
	}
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
	const struct id_list *only = p->request->only;
	struct backup_list list = {0};
	int err = only ? 0 : target_list_volumes(p->target->target, &list, why);
	for (size_t i = 0; !err && only && i < only->count; i++)
		err = backup_list_add(&list, &(struct backup_info){.volume_id = only->ids[i]}, why);
	if (!err && list.unreadable_count)
		problem_add(p, mem_printf("the records of %zu volumes cannot be read: %s",
					  list.unreadable_count, list.unreadable_why.text));
	p->count = err ? 0 : list.count;
	p->volumes = mem_zalloc((p->count + 1) * sizeof(*p->volumes));
	p->facts = mem_zalloc((p->count + 1) * sizeof(*p->facts));
	p->rows = mem_zalloc((p->count + 1) * sizeof(*p->rows));
	if (p->count)
		qsort(list.backups, list.count, sizeof(*list.backups), name_compare);
	for (size_t i = 0; i < p->count; i++)
		p->volumes[i].last = list.backups[i];
	backup_list_free(&list);
	if (!err && !p->request->is_standby)
		p->inventories = recovery_inventories_read(p->target);
	if (!err)
		err = parallel_run(p->count, RECOVERY_READ_WIDTH, candidate_read, p, why);
	struct node *n = p->restores->node;
	for (struct candidate *v = p->volumes; !err && v < p->volumes + p->count; v++) {
		const struct term own = term_held(n, &v->last.volume_id), log = term_of_backup(&v->last);
		v->is_deleted |=
			history_volume_was_deleted(n, &v->last.volume_id) && term_may_write(&own, &log);
	}
	for (struct candidate *v = p->volumes; !err && v < p->volumes + p->count; v++) {
		err = successor_seek(p, v, why);
		/* A volume that was replaced, or is still here, has left the instant of its group's backups. */
		struct recovery_volume *facts = &p->facts[v - p->volumes];
		facts->is_alone = v->successor || job_volume_exists(n, &v->last.volume_id);
		facts->is_bystander |= v->is_deleted;
		v->facts = facts;
		v->row = &p->rows[v - p->volumes];
		fiber_yield();
	}
	if (!err)
		err = recovery_points_align(p->target->target, p->facts, p->count, why);
	if (!err)
		recovery_plan(&p->recovery, p->facts, p->count, p->rows);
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

/* As step_end, for a step whose data may not be what is expected. */
static struct js *step_warn(const struct plan *p, struct js *step, const char *action, char *note)
{
	char *text = mem_printf("volume %s: %s", document_text(step, "name"), note);
	js_push_text(p->warnings, text);
	free(text);
	return step_end(step, action, note);
}

/* For a step that gives less than was asked for. */
static struct js *step_loss(const struct plan *p, struct js *step, const char *action, char *note)
{
	if (p->request->accepts_loss)
		return step_warn(p, step, action, note);
	step_end(step, "blocked", mem_printf("%s. To go on with that: --accept-loss", note));
	free(note);
	return step;
}

static void backup_set(struct js *step, const struct uuid *id, const char *name, uint64_t created_wall_ns)
{
	js_set_uuid(step, "backup_id", id);
	js_set_text(step, "backup", name);
	js_set_time(step, "backup_created", created_wall_ns);
}

static void point_set(struct js *step, uint64_t point_ms)
{
	js_set_time(step, "point", point_ms * NS_PER_MS);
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

/* An unfinished restore goes on with the backup that it began with. `wanted` is what a new one would take. */
static struct js *existing_plan(const struct plan *p, const struct candidate *original, const struct uuid *id,
				const struct recovery_content *wanted, struct js *step)
{
	char text[UUID_TEXT_LEN + 1];
	struct node *n = p->restores->node;
	struct node_why ignored;
	struct volume_ref v;
	struct history history;
	struct job job;
	const bool is_heir =
		js_get(p->heirs, uuid_format(&original->last.volume_id, text)) &&
		(!uuid_equal(id, &original->last.volume_id) || document_is(p->heirs, text, text));
	const bool is_known = volume_resolve(n, uuid_format(id, text), &v, &ignored) == 0;
	const bool has_job = restore_job_find(p->restores, id, &job),
		   is_restore = strcmp(job.kind, "restore") == 0;
	const bool is_unfinished = is_heir && (!has_job || (is_restore && job.state != JOB_DONE)) &&
				   (is_known ? is_incomplete(&v, n) : has_job);
	if (is_known || is_restore)
		js_set_text(step, "name", is_known ? v.name : job.subject);
	/* Ended jobs are not kept for ever. Without one, only the times tell. */
	bool lacks_wanted =
		is_heir && history_of_volume(n, id, &history) && wanted->finished_ms > history.since_ms;
	if (is_heir && ((is_restore && (is_unfinished || job.state == JOB_DONE)) ||
			strcmp(job.kind, "instant-restore") == 0)) {
		const struct incarnation backup = restore_job_backup(&job);
		const char *at = strchr(document_text(job.spec, "backup"), '@');
		backup_set(step, &backup.id, at ? at + 1 : "", backup.created_wall_ns);
		point_set(step, restore_job_point_ms(&job));
		lacks_wanted = !uuid_equal(&backup.id, &wanted->backup_id) ||
			       restore_job_point_ms(&job) < wanted->changed_ms ||
			       restore_job_point_ms(&job) > u64_or(wanted->point_ms, UINT64_MAX);
	}
	const bool is_standby = strcmp(job.kind, "standby") == 0 && job.state != JOB_DONE;
	job_clear(&job);
	js_set_uuid(step, "id", id);
	if (is_heir && is_standby)
		return step_end(step, "blocked",
				mem_strdup("it has a standby here: use 'oxbow volume promote'"));
	const char *action = is_unfinished ? "resume" : "exists";
	if (!lacks_wanted || original->is_deleted)
		return step_end(step, action, NULL);
	return step_loss(
		p, step, action,
		mem_printf("it was not restored from %s%s of %s; to get that one instead, delete "
			   "the volume and repeat the command",
			   wanted->changed_ms ? "the restore point" : "backup ",
			   wanted->changed_ms ? "" : wanted->backup,
			   js_time_format(recovery_content_ms(wanted) * NS_PER_MS, (char[JS_TIME_MAX]){0})));
}

static bool is_current(const struct candidate *v)
{
	return v->last.is_complete && !v->is_deleted && !v->successor;
}

/* Also one that lives on under a suffix, so that this one gets the name that the previous plan gave it. */
static bool has_namesake(const struct plan *p, const struct candidate *v)
{
	for (const struct candidate *other = p->volumes; other < p->volumes + p->count; other++) {
		const struct candidate *heir = other->successor;
		if (other != v && strcmp(other->last.volume_name, v->last.volume_name) == 0 &&
		    (heir ? !heir->is_deleted && is_suffixed_name(other, heir->last.volume_name)
			  : is_current(other)))
			return true;
	}
	return false;
}

/* With the start of its id, or all of it if another step may have that name. */
static const char *unique_name(const struct plan *p, const struct candidate *v, char out[BACKUP_NAME_SIZE])
{
	char name[BACKUP_NAME_SIZE];
	suffixed_name(v, false, out);
	for (const struct candidate *other = p->volumes; other < p->volumes + p->count; other++)
		if (other != v && is_current(other) &&
		    (strcmp(other->last.volume_name, out) == 0 ||
		     strcmp(suffixed_name(other, false, name), out) == 0))
			return suffixed_name(v, true, out);
	return out;
}

static const char *separator(const struct text *note)
{
	return note->len_bytes ? "; " : "";
}

/* For a volume that is to be restored: each reason why its data, or its name, may not be the expected one. */
static struct js *restore_explain(const struct plan *p, const struct candidate *v,
				  const struct recovery_content *chosen, bool is_ambiguous, struct js *step)
{
	const struct candidate *relative = NULL, *replaced = NULL;
	struct text note = {0};
	for (const struct candidate *other = p->volumes; other < p->volumes + p->count; other++) {
		if (other == v || other->is_deleted || !uuid_equal(&other->history.id, &v->history.id))
			continue;
		if (is_current(other))
			relative = other;
		else if (other->successor == v)
			replaced = other;
	}
	char time[JS_TIME_MAX];
	const struct recovery_content *passed = v->row->passed;
	const bool is_standby = p->request->is_standby;
	js_time_format(recovery_content_ms(chosen) * NS_PER_MS, time);
	if (!is_standby && (v->row->refusal == RECOVERY_NO_COMMON_INSTANT || v->row->has_left ||
			    (v->facts->is_alone && recovery_run_newest(v->facts) &&
			     recovery_run_newest(v->facts)->group_size > 1 && !chosen->point_ms)))
		text_add(&note, "its group cannot be restored as of one recent instant, so their data may be "
				"of different times");
	else if (v->row->refusal == RECOVERY_NEWER_DATA)
		text_printf(&note,
			    "another volume of its group has no restore point of that time, so they get the "
			    "last that all have, of %s",
			    time);
	else if (!chosen->point_ms && p->recovery.at_ms &&
		 !backup_point_position(&v->last, &(struct point_position){0}))
		text_printf(&note, "it has no restore points, so it gets its backup of %s", time);
	else if (p->request->at_ms == POINT_LATEST && backup_may_lack_successor(&v->last))
		text_printf(&note, BACKUP_LOG_DAMAGED_FORMAT, v->last.volume_name);
	const bool is_loss = note.len_bytes;
	if (!is_loss && passed && !passed->point_ms && !chosen->point_ms)
		text_printf(&note, "its later backup %s is passed over, so that its group is of one instant",
			    passed->backup);
	if (is_ambiguous)
		text_printf(&note, "%sseveral volumes were named %s", separator(&note), v->last.volume_name);
	else if (relative)
		text_printf(&note, "%sit and %s stem from one volume, so one of them may be outdated",
			    separator(&note), relative->last.volume_name);
	if (note.len_bytes)
		return (is_loss ? step_loss : step_warn)(p, step, "restore", note.data);
	return step_end(
		step, "restore",
		replaced ? mem_printf("it replaces the earlier volume %s",
				      uuid_format(&replaced->last.volume_id, (char[UUID_TEXT_LEN + 1]){0}))
			 : NULL);
}

/* ---- standbys ---- */

int plan_standby_check(struct node *n, const char *target, struct node_why *why)
{
	const struct document *d = document_find(node_facts(n), DOCUMENT_TARGET, target);
	if (d && document_is(d->value, "kind", "longhorn")) {
		why_set(why, OXE_UNSUPPORTED,
			"target %s holds Longhorn's backups, whose volumes cannot keep their ids", target);
		why_hint(why, "make each standby with 'oxbow backup restore VOLUME NAME --standby'");
		return OXE_UNSUPPORTED;
	}
	return 0;
}

bool plan_name_is_taken(struct node *n, const char *name, const struct uuid *id)
{
	const struct fact_local *local;
	struct volume_ref v;
	if (volume_resolve(n, name, &v, &(struct node_why){0}) == 0)
		return !uuid_equal(&v.id, id);
	list_for_each (local, &node_facts(n)->locals, link)
		if (strcmp(local->name, name) == 0 && !uuid_equal(&local->volume_id, id))
			return true;
	return false;
}

/* Who has the volume's name in the other cluster. One that got it only after this one's last backup has it now. */
static void source_name_add(const struct plan *p, const struct candidate *v, struct js *step)
{
	if (!v->last.is_complete || *v->last.claim) /* each cluster has its own name for a claim's volume */
		return;
	js_set_text(step, "source_name", v->last.volume_name);
	for (const struct candidate *other = p->volumes; other < p->volumes + p->count; other++) {
		if (other == v || !is_current(other) ||
		    strcmp(other->last.volume_name, v->last.volume_name) != 0)
			continue;
		if (!is_current(v) || other->named_wall_ns > v->last.created_wall_ns)
			js_set_uuid(step, "name_passed_to", &other->last.volume_id);
		else if (v->named_wall_ns <= other->last.created_wall_ns)
			js_set_bool(step, "is_name_shared", true);
	}
}

static bool is_replaced(const struct candidate *v)
{
	return v->successor && !v->successor->is_deleted;
}

/* For a volume that this cluster has, or has in another form. NULL: a standby is to be made, or its making to be finished. */
static struct js *standby_existing_plan(const struct plan *p, const struct candidate *original,
					const struct uuid *id, struct js *step)
{
	char name[BACKUP_NAME_SIZE];
	struct node *n = p->restores->node;
	struct volume_ref v;
	struct job job;
	const bool has_job = restore_job_find(p->restores, id, &job);
	const bool is_standby = strcmp(job.kind, "standby") == 0 && job.state != JOB_DONE,
		   has_stopped = is_standby && job_has_ended(&job);
	job_clear(&job);
	history_volume_name(n, id, name);
	if (!uuid_equal(id, &original->last.volume_id)) {
		if (!is_standby && strcmp(name, original->last.volume_name) != 0)
			return NULL; /* a mere copy */
		js_set_uuid(step, "id", id);
		return step_warn(
			p, step, "exists",
			mem_printf("volume %s was made from it with an id of its own, and cannot take "
				   "it over; to get a standby that can, delete that one",
				   name));
	}
	if (incomplete_name_is(name))
		return NULL;
	js_set_uuid(step, "id", id);
	js_set_text(step, "name", name);
	js_set_bool(step, "is_stopped", has_stopped);
	js_set_bool(step, "is_source_deleted", is_standby && original->is_deleted);
	js_set_bool(step, "is_source_replaced", is_standby && is_replaced(original));
	if (is_standby && (original->is_deleted || is_replaced(original)))
		return step_warn(p, step, "exists",
				 mem_printf("it was %s in the other cluster; its standby stays until you "
					    "delete or promote it",
					    is_replaced(original) ? "replaced" : "deleted"));
	/* Only its own node sees a local volume's marker. But one that is in use here has been backed up from here. */
	const bool is_unfinished =
		!has_job && (volume_resolve(n, uuid_format(id, (char[UUID_TEXT_LEN + 1]){0}), &v,
					    &(struct node_why){0}) == 0
				     ? is_incomplete(&v, n)
				     : !js_length(js_get(history_record(n, id), "targets")));
	return step_end(step, has_stopped || is_unfinished ? "resume" : "exists", NULL);
}

/* A name that is taken must not leave a volume without a standby. */
static struct js *standby_new_plan(const struct plan *p, const struct candidate *v,
				   const struct recovery_content *chosen, struct js *step)
{
	char name[BACKUP_NAME_SIZE], id[UUID_TEXT_LEN + 1];
	struct node *n = p->restores->node;
	const struct backup_info *b = &v->last;
	if (!term_of_backup(b).number)
		return step_end(
			step, "blocked",
			mem_printf("its latest backup is from a release that would not notice a "
				   "promotion; upgrade that cluster and back it up again, or run 'oxbow "
				   "backup restore %s %s --standby'",
				   uuid_format(&b->volume_id, id), b->volume_name));
	const bool is_ambiguous = has_namesake(p, v), is_begun = job_volume_exists(n, &b->volume_id);
	const bool is_taken = plan_name_is_taken(n, b->volume_name, &b->volume_id);
	if (is_ambiguous || is_taken)
		js_set_text(step, "name", unique_name(p, v, name));
	if (is_begun) {
		js_set_uuid(step, "id", &b->volume_id);
		return step_end(step, "resume", NULL);
	}
	if (document_find_id(node_facts(n), DOCUMENT_RESTORE, &b->volume_id)) {
		js_set_bool(step, "was_deleted_here", true);
		return step_warn(p, step, "restore", mem_strdup("it was deleted here, and comes back"));
	}
	if (is_taken && !is_ambiguous)
		return step_warn(p, step, "restore",
				 mem_printf("another volume is named %s", b->volume_name));
	return restore_explain(p, v, chosen, is_ambiguous, step);
}

/* Otherwise its earlier backups may have expired, or be those of a volume that it has replaced. A time before all volumes is a mistake. */
static bool is_later(const struct plan *p, const struct candidate *v)
{
	if (!p->recovery.at_ms || v->facts->created_ms <= p->recovery.at_ms || v->facts->count ||
	    v->history.since_ms)
		return false;
	for (size_t i = 0; i < p->count; i++)
		if (!p->rows[i].refusal)
			return true;
	return false;
}

static struct js *volume_plan(const struct plan *p, const struct candidate *v)
{
	char id[UUID_TEXT_LEN + 1], name[BACKUP_NAME_SIZE];
	const struct backup_info *b = &v->last;
	const struct recovery_content chosen =
		v->row->content ? *v->row->content : recovery_content_of(RECOVERY_RESTORE, b);
	struct node *n = p->restores->node;
	struct backup_settings settings;
	struct js *step = js_object();
	backup_settings_read(b, &settings);
	js_set_text(step, "name", b->volume_name);
	js_set_text(step, "original_id", uuid_format(&b->volume_id, id));
	js_set_u64(step, "data_bytes", chosen.data_bytes);
	js_set_u64(step, "replicas", settings.wish.replicas);
	js_set_bool(step, "is_handed_over", backup_is_handed_over(b));
	backup_set(step, &chosen.backup_id, chosen.backup, chosen.created_ms * NS_PER_MS);
	point_set(step, u64_min(chosen.point_ms, u64_or(p->recovery.at_ms, UINT64_MAX)));
	js_set_bool(step, "takes_points", backup_point_position(b, &(struct point_position){0}));

	const struct uuid here = volume_here(p, &b->volume_id);
	const bool is_standby = p->request->is_standby;
	if (is_standby)
		source_name_add(p, v, step);
	if (!uuid_is_nil(&here) && (is_standby ? standby_existing_plan(p, v, &here, step)
					       : existing_plan(p, v, &here, &chosen, step)))
		return step;
	if (v->is_deleted)
		return step_end(step, "skip", mem_strdup("it was deleted"));
	if (*b->claim && !is_standby)
		return step_end(
			step, "skip",
			mem_printf("claim %s is restored by the chart value restore.fromTarget", b->claim));
	/* An undelete only removes a mark, so it leaves the same objects as a restore in another cluster and a deletion there. */
	if (v->successor)
		return step_warn(
			p, step, "skip",
			mem_printf("the volume that replaced it was deleted; if this one was undeleted "
				   "or is still wanted, run 'oxbow backup restore %s %s'",
				   id, b->volume_name));
	if (is_standby && !b->is_complete && !v->is_unreadable && !b->is_log_damaged)
		return step_end(step, "wait", mem_strdup("it has no complete backup yet"));
	const char *fault = v->is_unreadable || b->is_log_damaged   ? "its records in the target are damaged"
			    : !b->is_complete			    ? "it has no complete backup"
			    : chosen.is_damaged && !chosen.point_ms ? "its latest backup is damaged"
								    : NULL;
	if (fault)
		return step_end(step, "blocked", mem_printf("%s; see 'oxbow backup list %s'", fault, id));
	if (is_later(p, v))
		return step_warn(p, step, "skip", mem_strdup("it was created after that time"));
	if (v->facts->refusal)
		return step_end(step, "blocked", mem_strdup(v->facts->cause.text));
	if (!is_standby && v->row->refusal == RECOVERY_NO_CONTENT)
		return step_end(step, "blocked",
				mem_printf("its first backup is later; see 'oxbow backup list %s'", id));
	if (is_standby)
		return standby_new_plan(p, v, &chosen, step);

	/* Nothing says which of them an application expects under that name. */
	const bool is_ambiguous = has_namesake(p, v);
	if (is_ambiguous)
		js_set_text(step, "name", unique_name(p, v, name));
	struct volume_ref holder;
	struct node_why ignored;
	if (volume_resolve(n, document_text(step, "name"), &holder, &ignored) == 0 &&
	    !is_incomplete(&holder, n))
		return step_end(
			step, "blocked",
			mem_printf("another volume has its name; run 'oxbow backup restore %s NEW'", id));
	return restore_explain(p, v, &chosen, is_ambiguous, step);
}

/* ---- schedules ---- */

/* Those of the newest backup, apart from what this cluster has backed up since it got the target. */
static void schedules_plan(const struct plan *p, struct js *plan)
{
	struct node *n = p->restores->node;
	const struct document *target = document_find(node_facts(n), DOCUMENT_TARGET, p->target->name);
	const uint64_t added_ns = document_u64(target ? target->value : NULL, "created_wall_ns");
	const struct backup_info *newest = NULL;
	for (const struct candidate *v = p->volumes; v < p->volumes + p->count; v++) {
		const struct backup_info *b = &v->last;
		struct backup_last
			last; /* a volume that has kept its id may have none but the other cluster's */
		const bool has_own =
			backup_last_get(n, &b->volume_id, p->target->name, &last) && last.good_count;
		const bool is_own = b->created_wall_ns > added_ns &&
				    (has_own || history_volume_was_deleted(n, &b->volume_id) ||
				     (!b->is_complete && job_volume_exists(n, &b->volume_id)));
		if (!is_own && (!newest || b->created_wall_ns > newest->created_wall_ns))
			newest = b;
	}
	struct js *saved = NULL;
	struct objects_why cause = {""};
	char set[UUID_TEXT_LEN + 1];
	if (newest && backup_schedules_load(p->target->target, newest, &saved, &cause) != 0)
		problem_add(p, mem_printf("the schedules cannot be read: %s", cause.text));
	else if (newest)
		js_set(plan, "cluster", js_null());
	if (saved && backup_option_get(newest, BACKUP_OPTION_SCHEDULE_SET, set, sizeof(set)))
		js_set_text(plan, "schedule_set", set);
	backup_schedules_plan(p->restores->backups, saved, p->request->is_standby, plan);
	js_free(saved);
}

int restore_plan(struct restores *r, const struct plan_request *request, struct js **out,
		 struct node_why *why)
{
	struct plan p = {.restores = r,
			 .request = request,
			 .recovery = {RECOVERY_RESTORE, request->at_ms == POINT_LATEST ? 0 : request->at_ms}};
	struct objects_why cause = {""};
	if (node_facts_catch_up(r->node) != 0)
		return node_meta_away(r->node, why);
	char name[POOL_NAME_MAX + 1];
	int err = backup_target_resolve(r->backups, request->target, name, why);
	if (!err && request->is_standby)
		err = plan_standby_check(r->node, name, why);
	if (!err)
		err = backup_target_open(r->backups, name, NULL, &p.target, why);
	if (err)
		return err;
	p.problems = js_array();
	p.warnings = js_array();
	err = candidates_read(&p, &cause);
	if (err) {
		err = why_set(why, err == OXE_DIFFERS ? OXE_NOTREADY : err, "target %s: %.400s",
			      p.target->name, cause.text);
	} else {
		struct js *volumes = js_array();
		p.heirs = history_heirs(r->node);
		for (size_t i = 0; i < p.count; i++) {
			const struct candidate *v = &p.volumes[i];
			if (!v->successor || (v->successor->is_deleted && !v->is_deleted) ||
			    (request->is_standby && history_is_standby(r->node, &v->last.volume_id)))
				js_push(volumes, volume_plan(&p, v));
			fiber_yield();
		}
		*out = js_object();
		js_set_text(*out, "target", p.target->name);
		js_set(*out, "volumes", volumes);
		schedules_plan(&p, *out);
		js_set_also(*out, "problems", p.problems);
		js_set_also(*out, "warnings", p.warnings);
	}
	js_free(p.warnings);
	js_free(p.problems);
	js_free(p.heirs);
	js_free(p.inventories);
	recovery_volumes_free(p.facts, p.count);
	free(p.rows);
	free(p.volumes);
	backup_target_close(p.target);
	return err;
}
