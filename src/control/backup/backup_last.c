/* backup_last.c: what this cluster last did for each volume and target, and the one snapshot that it keeps for the next backup. */
#include "control/backup/backup_impl.h"

#include "base/log.h"
#include "control/backup/backup_term.h"
#include "control/backup/point_sender.h"

#include <inttypes.h>
#include <stdio.h>

#define REMEMBERED_MAX	 16		  /* deletions, and failed backups */
#define REASON_KEEP_NS	 (300 * NS_PER_S) /* so that retries do not rewrite every volume's record */
#define COLLECT_EVERY_NS (3600 * NS_PER_S)
#define COLLECT_REST_NS	 (60 * NS_PER_S)
#define RECOUNT_TRIES	 4u
#define LAST_NAME_SIZE	 (UUID_TEXT_LEN + 1 + POOL_NAME_MAX + 1)

/* ---- snapshots ---- */

void own_snapshot_name(const char *target, const struct uuid *snapshot_id, char out[POOL_NAME_MAX + 1])
{
	char id[UUID_TEXT_LEN + 1];
	snprintf(out, POOL_NAME_MAX + 1, "backup-%.47s-%.8s", target, uuid_format(snapshot_id, id));
}

struct sweep {
	const char *target;
	uint64_t until_ms; /* the time of the first that stays */
	struct id_list ids;
};

static bool own_snapshot_add(void *ctx, const struct node_snapshot *s)
{
	struct sweep *sweep = ctx;
	char name[POOL_NAME_MAX + 1];
	own_snapshot_name(sweep->target, &s->info.id, name);
	if (strcmp(name, s->info.name) == 0 && point_wall_ms(s->info.created_wall_ns) < sweep->until_ms)
		id_push(&sweep->ids, &s->info.id);
	return true;
}

int own_snapshots_sweep(struct backups *b, const struct uuid *volume_id, const char *target,
			const struct uuid *kept_id, struct node_why *why)
{
	char ref[SNAPSHOT_REF_SIZE];
	/* A chain of points breaks without a snapshot that it has yet to leave, as after two backups in one interval. The next sweep takes it. */
	const struct point_sender *s = uuid_is_nil(kept_id) ? nullptr : point_sender_to(b, volume_id, target);
	const bool has_chain =
		s && !*s->group && !uuid_is_nil(&s->snapshot_id) && !s->needs_backup && !s->err;
	struct sweep sweep = {target, has_chain ? s->at.wall_ms : UINT64_MAX};
	int err = node_snapshot_walk(b->node, uuid_format(volume_id, ref), own_snapshot_add, &sweep, why);
	for (size_t i = 0; !job_error_is_temporary(err) && i < sweep.ids.count; i++) {
		const struct uuid *id = &sweep.ids.ids[i];
		struct node_why in_use;
		if (uuid_equal(id, kept_id) || backup_source_check(b, volume_id, id, &in_use) != 0)
			continue;
		/* One that a client or a clone uses stays until a later sweep. */
		err = node_snapshot_delete(b->node, snapshot_ref_of(b->node, volume_id, id, ref), why);
	}
	free(sweep.ids.ids);
	return job_error_is_temporary(err) ? err : 0;
}

/* ---- records ---- */

static const char *last_name(const struct uuid *volume_id, const char *target, char out[LAST_NAME_SIZE])
{
	char id[UUID_TEXT_LEN + 1];
	snprintf(out, LAST_NAME_SIZE, "%s/%s", uuid_format(volume_id, id), target);
	return out;
}

const struct document *last_document(const struct node *n, const struct uuid *volume_id, const char *target)
{
	char name[LAST_NAME_SIZE];
	return document_find(node_facts(n), DOCUMENT_LAST_BACKUP, last_name(volume_id, target, name));
}

static int last_put(struct node *n, const struct uuid *volume_id, const char *target, struct js *record,
		    uint64_t revision, struct node_why *why)
{
	char name[LAST_NAME_SIZE];
	return document_put(n, DOCUMENT_LAST_BACKUP, last_name(volume_id, target, name), record, revision,
			    why);
}

static struct uuid last_place(struct node *n, const struct document *d, bool *is_volume_gone)
{
	const struct incarnation volume = incarnation_of_ms(document_uuid(d->value, "volume"),
							    document_u64(d->value, "volume_created_ms"));
	const struct uuid last_node_id = document_uuid(d->value, "node");
	return job_place_of(n, volume, &last_node_id, is_volume_gone);
}

/* The field is absent until a deletion or damage first makes the two differ. */
static uint64_t usable_of(const struct js *record)
{
	return document_u64(record, js_get(record, "usable_wall_ns") ? "usable_wall_ns" : "good_wall_ns");
}

/* The note is about the backups up to one, so a later backup ends it. */
static uint64_t missing_of(const struct js *record)
{
	return document_is(record, "missing_up_to", document_text(record, "backup"))
		       ? document_u64(record, "missing_wall_ns")
		       : 0;
}

void inventory_set(struct js *o, const struct repo_inventory *inventory)
{
	char text[32];
	snprintf(text, sizeof(text), "%" PRIx32 "-%" PRIx64, inventory->session, inventory->digest);
	js_set_text(o, "inventory", text);
}

struct repo_inventory inventory_of(const struct js *o)
{
	char *end;
	uint32_t session = (uint32_t)strtoull(document_text(o, "inventory"), &end, 16);
	return *end == '-' ? (struct repo_inventory){session, strtoull(end + 1, NULL, 16)}
			   : (struct repo_inventory){0};
}

static bool last_decode(const struct document *d, struct backup_last *out)
{
	const struct js *o = d ? d->value : NULL;
	*out = (struct backup_last){.volume_id = document_uuid(o, "volume"),
				    .backup_id = document_uuid(o, "backup"),
				    .kept_snapshot_id = document_uuid(o, "kept_snapshot"),
				    .good_wall_ns = document_u64(o, "good_wall_ns"),
				    .usable_wall_ns = usable_of(o),
				    .failed_wall_ns = document_u64(o, "failed_wall_ns"),
				    .checked_wall_ns = document_u64(o, "checked_wall_ns"),
				    .missing_wall_ns = missing_of(o),
				    .good_count = document_u64(o, "good_count"),
				    .failed_count = document_u64(o, "failed_count"),
				    .sent_bytes = document_u64(o, "sent_bytes")};
	snprintf(out->target, sizeof(out->target), "%s", document_text(o, "target"));
	snprintf(out->name, sizeof(out->name), "%s", document_text(o, "name"));
	snprintf(out->error, sizeof(out->error), "%s", document_text(o, "error"));
	snprintf(out->foreign_name, sizeof(out->foreign_name), "%s", document_text(o, "foreign_backup"));
	const struct js *failure = out->usable_wall_ns ? js_get(o, "check_failure") : NULL;
	snprintf(out->check_error, sizeof(out->check_error), "%s", document_text(failure, "message"));
	snprintf(out->check_hint, sizeof(out->check_hint), "%s", document_text(failure, "hint"));
	out->check_lacked_key = document_is(failure, "reason", "TargetKeyMissing");
	if (out->usable_wall_ns && !*out->check_error && last_suspect(d).len_bytes)
		snprintf(out->check_error, sizeof(out->check_error),
			 "a restore has met damage that no check has read yet");
	return !uuid_is_nil(&out->volume_id);
}

bool backup_last_get(const struct node *n, const struct uuid *volume_id, const char *target,
		     struct backup_last *out)
{
	return last_decode(last_document(n, volume_id, target), out);
}

bool backup_kept_snapshot(struct node *n, const char *target, const struct backup_info *info,
			  char name[POOL_NAME_MAX + 1])
{
	char ref[SNAPSHOT_REF_SIZE];
	struct backup_last last;
	struct node_snapshot s;
	struct node_why why = {0};
	if (!backup_last_get(n, &info->volume_id, target, &last) || uuid_is_nil(&last.kept_snapshot_id))
		return false;
	/* The snapshot may be on another node. If it is this backup's, it was taken at that backup's time. */
	s.info =
		(struct snapshot_info){.id = last.kept_snapshot_id, .created_wall_ns = info->created_wall_ns};
	own_snapshot_name(target, &last.kept_snapshot_id, s.info.name);
	memcpy(name, s.info.name, sizeof(s.info.name));
	const struct uuid content_id = snapshot_content_id(&s, target);
	return uuid_equal(&content_id, &info->snapshot_id) &&
	       node_snapshot_get(n, snapshot_ref_of(n, &info->volume_id, &last.kept_snapshot_id, ref), &s,
				 &why) != OXE_NOENT;
}

void backup_last_walk(const struct node *n, bool (*fn)(void *ctx, const struct backup_last *last), void *ctx)
{
	struct backup_last last;
	document_for_each(d, node_facts(n),
			  DOCUMENT_LAST_BACKUP) if (last_decode(d, &last) && !fn(ctx, &last)) return;
}

static void count_add(struct js *record, const char *field, uint64_t more)
{
	js_set_u64(record, field, document_u64(record, field) + more);
}

/* Takes `value`. */
static void recent_add(struct js *record, const char *field, struct js *value)
{
	const struct js *before = js_get(record, field);
	struct js *recent = js_array();
	for (size_t i = js_length(before) >= REMEMBERED_MAX; i < js_length(before); i++)
		js_push(recent, js_copy(js_at(before, i)));
	js_push(recent, value);
	js_set(record, field, recent);
}

static bool was_deleted(const struct js *record, uint64_t created_wall_ns)
{
	const struct js *deleted = js_get(record, "deleted");
	uint64_t found_ns = 0;
	for (size_t i = 0; i < js_length(deleted); i++)
		if (js_u64(js_at(deleted, i), &found_ns) && found_ns == created_wall_ns)
			return true;
	return false;
}

bool last_failure_has_sent(const struct document *last, const struct uuid *content_id)
{
	const struct js *failed = js_get(last ? last->value : NULL, "failed");
	for (size_t i = 0; i < js_length(failed); i++) {
		const struct uuid sent_id = document_uuid(js_at(failed, i), "content");
		if (uuid_equal(&sent_id, content_id))
			return true;
	}
	return false;
}

int last_record(struct backups *b, const struct job *job, struct node_why *why)
{
	struct node *n = b->node;
	const struct document *d = last_document(n, &job->volume_id, job->target);
	/* A failure is known by its job, and a success by its backup, which a later job with that id may have found again. */
	const char *id_key = job->error ? "failed_job" : "backup",
		   *time_key = job->error ? "failed_job_created_ms" : "backup_created_ms";
	const struct incarnation outcome =
		job->error ? INCARNATION_OF(job)
			   : incarnation_of(job->id, document_u64(job->checkpoint, "created_wall_ns"));
	if (d && !incarnation_differs(
			 incarnation_of_ms(document_uuid(d->value, id_key), document_u64(d->value, time_key)),
			 outcome))
		return 0;

	struct js *record = d ? js_copy(d->value) : js_object();
	js_set_uuid(record, "volume", &job->volume_id);
	js_set_u64(record, "volume_created_ms", incarnation_ms(job_volume(job)));
	if (job->error != OXE_CANCELLED)
		js_set_u64(record, time_key, incarnation_ms(outcome));
	js_set_text(record, "target", job->target);
	js_set_uuid(record, "node", node_id(n));
	js_set_bool(record, "has_leftovers", job->error != 0);
	const struct uuid content_id = document_uuid(job->checkpoint, "content");
	if (job->error && !uuid_is_nil(&content_id) &&
	    !last_failure_has_sent(d, &content_id)) { /* it may have committed its backup */
		struct js *failure = js_object();
		js_set_uuid(failure, "content", &content_id);
		recent_add(record, "failed", failure);
	}
	if (job->error && job->error != OXE_CANCELLED) {
		js_set_uuid(record, "failed_job", &job->id);
		/* These two times say which came last, so they keep that order whatever the clocks do. */
		js_set_u64(record, "failed_wall_ns",
			   u64_max(rt_wall_ns(node_rt(n)), document_u64(record, "good_wall_ns") + 1));
		js_set_text(record, "error", job->why.message);
		count_add(record, "failed_count", 1);
	} else if (!job->error) {
		const struct uuid snapshot_id = document_uuid(job->spec, "snapshot");
		const uint64_t taken_ns = document_u64(job->checkpoint, "created_wall_ns");
		/* A backup of an older snapshot does not replace one that has vanished. */
		if (!js_true(js_get(job->spec, "takes_snapshot")) && taken_ns < missing_of(record))
			js_set_uuid(record, "missing_up_to", &job->id);
		js_set_uuid(record, "backup", &job->id);
		js_set_text(record, "name", document_text(job->spec, "name"));
		js_set_uuid(record, "snapshot", &snapshot_id);
		if (!js_true(js_get(job->spec, "keeps_snapshot")))
			js_set_text(record, "kept_snapshot", NULL);
		else if (js_true(js_get(job->spec, "takes_snapshot")))
			js_set_uuid(record, "kept_snapshot", &snapshot_id);
		/* A backup of an old snapshot leaves the newest backed-up data as new as it was. */
		if (js_get(job->checkpoint, "usable_wall_ns")) /* by its check, if it made one */
			js_set_u64(record, "usable_wall_ns", document_u64(job->checkpoint, "usable_wall_ns"));
		else if (js_get(record, "usable_wall_ns"))
			js_set_u64(record, "usable_wall_ns", u64_max(usable_of(record), taken_ns));
		if (js_true(js_get(job->spec, "takes_snapshot")) ||
		    taken_ns == document_u64(job->checkpoint, "usable_wall_ns") ||
		    taken_ns > document_u64(record, "good_wall_ns"))
			js_set_u64(record, "good_wall_ns", taken_ns);
		if (document_u64(record, "failed_wall_ns") > rt_wall_ns(node_rt(n)))
			js_set_u64(record, "failed_wall_ns", taken_ns);
		static const char *const copied[] = {"sequence", "checked_wall_ns", "inventory",
						     "foreign_backup"};
		for (size_t i = 0; i < ARRAY_COUNT(copied); i++)
			js_set(record, copied[i],
			       js_get(job->checkpoint, copied[i])
				       ? js_copy(js_get(job->checkpoint, copied[i]))
				       : js_null());
		count_add(record, "verified_percent", document_u64(job->spec, "verify_percent"));
		if (document_u64(job->spec, "verify_day"))
			js_set_u64(record, "verify_day", document_u64(job->spec, "verify_day"));
		count_add(record, "good_count", 1);
		count_add(record, "sent_bytes", document_u64(job->checkpoint, "sent_bytes"));
	}
	int err = last_put(n, &job->volume_id, job->target, record, d ? d->revision : 0, why);
	return err == OXE_DIFFERS ? OXE_NOTREADY : err;
}

static bool is_usable(const struct backup_info *info, const struct backup_list *verified)
{
	for (size_t i = 0; verified && i < verified->count; i++)
		if (uuid_equal(&verified->backups[i].id, &info->id) && verified->backups[i].damaged_bytes)
			return false;
	return info->is_complete && !info->damaged_bytes;
}

int last_deletion_announce(struct open_target *t, const struct backup_info *info, struct node_why *why)
{
	struct node *n = t->backups->node;
	int err = OXE_DIFFERS;
	/* Also an older one, which another deletion may make the last meanwhile. */
	for (unsigned tries = 0; err == OXE_DIFFERS && tries < REMEMBERED_MAX; tries++) {
		node_facts_catch_up(n);
		const struct document *d = last_document(n, &info->volume_id, t->public.name);
		if (!d || !info->is_complete || was_deleted(d->value, info->created_wall_ns))
			return 0;
		struct js *record = js_copy(d->value);
		recent_add(record, "deleted", js_number(info->created_wall_ns));
		err = last_put(n, &info->volume_id, t->public.name, record, d->revision, why);
	}
	return err;
}

struct image_range last_suspect(const struct document *last)
{
	const struct js *o = last ? last->value : NULL;
	return (struct image_range){.offset_bytes = document_u64(o, "suspect_offset_bytes"),
				    .len_bytes = document_u64(o, "suspect_bytes")};
}

static int suspect_store(struct open_target *t, const struct uuid *volume_id, struct image_range range,
			 bool is_checked, struct node_why *why)
{
	struct node *n = t->backups->node;
	int err = OXE_DIFFERS;
	for (unsigned tries = 0; err == OXE_DIFFERS && tries < RECOUNT_TRIES; tries++) {
		const struct document *d = last_document(n, volume_id, t->public.name);
		const struct image_range known = last_suspect(d), both = image_range_span(known, range);
		if (is_checked && (!known.len_bytes || both.len_bytes > range.len_bytes))
			return 0;
		if (!d)
			return OXE_NOENT;
		struct js *record = js_copy(d->value);
		js_set_u64(record, "suspect_offset_bytes", is_checked ? 0 : both.offset_bytes);
		js_set_u64(record, "suspect_bytes", is_checked ? 0 : both.len_bytes);
		err = last_put(n, volume_id, t->public.name, record, d->revision, why);
	}
	return err == OXE_DIFFERS ? OXE_NOTREADY : err;
}

int last_suspect_add(struct open_target *t, const struct uuid *volume_id, struct image_range met,
		     struct node_why *why)
{
	return suspect_store(t, volume_id, met, false, why);
}

int last_suspect_clear(struct open_target *t, const struct uuid *volume_id, struct image_range checked,
		       struct node_why *why)
{
	return suspect_store(t, volume_id, checked, true, why);
}

bool last_check_has_failed(const struct document *last)
{
	return last && (js_is_object(js_get(last->value, "check_failure")) || last_suspect(last).len_bytes);
}

static int check_failure_store(struct node *n, const struct uuid *volume_id, const char *target,
			       bool is_request, const struct node_why *cause)
{
	struct node_why why;
	const struct document *d = last_document(n, volume_id, target);
	const struct js *known = js_get(d ? d->value : NULL, "check_failure");
	const uint64_t now_ns = rt_wall_ns(node_rt(n));
	if (!d || !usable_of(d->value) || document_is(known, "message", cause->message) ||
	    (!is_request && last_check_has_failed(d) &&
	     now_ns - document_u64(known, "wall_ns") < REASON_KEEP_NS))
		return 0;
	struct js *record = js_copy(d->value), *failure = js_object();
	js_set_text(failure, "message", cause->message);
	js_set_text(failure, "hint", cause->hint);
	if (cause->reason)
		js_set_text(failure, "reason", cause->reason);
	js_set_u64(failure, "wall_ns", now_ns);
	js_set(record, "check_failure", failure);
	return last_put(n, volume_id, target, record, d->revision, &why);
}

void last_check_failed(struct backups *b, struct job_run *run, const char *target,
		       const struct uuid *volume_id, const struct node_why *cause)
{
	struct node *n = b->node;
	struct id_list ids = {0};
	struct node_why why;
	if (run && job_check(run, &why))
		return;
	node_facts_catch_up(n);
	if (volume_id)
		id_push(&ids, volume_id);
	document_for_each(d, volume_id ? NULL : node_facts(n), DOCUMENT_LAST_BACKUP)
	{
		const struct uuid id = document_uuid(d->value, "volume");
		if (document_is(d->value, "target", target))
			id_push(&ids, &id);
	}
	int err = 0;
	for (size_t i = 0; i < ids.count && (!err || err == OXE_DIFFERS); i++) {
		err = OXE_DIFFERS;
		for (unsigned tries = 0; err == OXE_DIFFERS && tries < RECOUNT_TRIES; tries++)
			err = check_failure_store(n, &ids.ids[i], target, !run, cause);
	}
	free(ids.ids);
}

static int recount_try(struct open_target *t, const struct uuid *volume_id,
		       const struct backup_list *verified, const struct repo_inventory *checked,
		       struct node_why *why)
{
	struct node *n = t->backups->node;
	char id[UUID_TEXT_LEN + 1];
	struct backup_list list;
	node_facts_catch_up(n);
	const struct document *d = last_document(n, volume_id, t->public.name);
	if (!d)
		return 0;
	/* Read before the listing, so that a backup that ends meanwhile is not overwritten. */
	struct js *record = js_copy(d->value);
	const uint64_t revision = d->revision, reported_ns = usable_of(record),
		       good_ns = document_u64(record, "good_wall_ns");
	uint64_t usable_ns = 0, later_ns = 0, missing_ns = missing_of(record);
	bool has_vanished = reported_ns && !was_deleted(record, reported_ns);
	int err = catalog_list(t, uuid_format(volume_id, id), &list, why);
	if (err)
		last_check_failed(t->backups, t->run, t->public.name, volume_id, why);
	else
		err = term_observe(&t->public, volume_id, &list, why);
	has_vanished &= !term_is_lost(n, volume_id, NULL); /* the other cluster's retention deletes them */
	for (size_t i = 0; !err && i < list.count; i++) {
		const struct backup_info *info = &list.backups[i];
		uint64_t *best_ns =
			info->created_wall_ns <= u64_max(good_ns, reported_ns) ? &usable_ns : &later_ns;
		has_vanished &= !info->is_complete || info->created_wall_ns != reported_ns;
		if (info->is_complete && info->created_wall_ns == missing_ns)
			missing_ns = 0;
		if (is_usable(info, verified))
			*best_ns = u64_max(*best_ns, info->created_wall_ns);
	}
	backup_list_free(&list);
	/* Those later than the last on record may be another cluster's. Or the metastore was restored, and then they may be all that is left. */
	usable_ns = u64_or(usable_ns, later_ns);
	if (!checked && damage_unrecorded(t, volume_id).len_bytes) /* the listing does not show it */
		usable_ns = u64_min(usable_ns, reported_ns);

	missing_ns = u64_max(missing_ns, has_vanished ? reported_ns : 0);
	if (err || (usable_ns == reported_ns && missing_ns == missing_of(record) && !checked)) {
		js_free(record);
		return err;
	}
	const struct uuid backup_id = document_uuid(record, "backup");
	js_set_u64(record, "usable_wall_ns", usable_ns);
	js_set_u64(record, "missing_wall_ns", missing_ns);
	js_set_uuid(record, "missing_up_to", &backup_id);
	if (checked) {
		js_set_u64(record, "checked_wall_ns", rt_wall_ns(node_rt(n)));
		js_set(record, "check_failure", js_null());
		inventory_set(record, checked);
	}
	err = last_put(n, volume_id, t->public.name, record, revision, why);
	if (!err && has_vanished)
		LOG_ERROR("backup.missing",
			  "the volume's last backup is no longer in its target, and this cluster did not "
			  "delete it",
			  F_UUID("volume", volume_id), F_STR("target", t->public.name));
	return err;
}

int last_recount(struct open_target *t, const struct uuid *volume_id, const struct backup_list *verified,
		 const struct repo_inventory *checked, struct node_why *why)
{
	int err = OXE_DIFFERS;
	for (unsigned tries = 0; err == OXE_DIFFERS && tries < RECOUNT_TRIES; tries++)
		err = recount_try(t, volume_id, verified, checked, why);
	return err == OXE_DIFFERS ? OXE_NOTREADY : err;
}

bool backup_newer_has_vanished(struct backup_target *target, const struct uuid *volume_id,
			       uint64_t found_wall_ns)
{
	struct open_target *t = container_of(target, struct open_target, public);
	struct node_why why;
	const struct document *d = last_document(t->backups->node, volume_id, target->name);
	if (d && usable_of(d->value) > found_wall_ns)
		(void)!last_recount(t, volume_id, NULL, NULL, &why); /* the next check repeats it */
	d = last_document(t->backups->node, volume_id, target->name);
	return d && missing_of(d->value) > found_wall_ns;
}

int backup_vanished_check(struct backup_target *t, const struct backup_info *found, uint64_t point_ms,
			  struct objects_why *said)
{
	if (backup_may_lack_successor(found))
		return objects_fail(said, OXE_RANGE,
				    BACKUP_LOG_DAMAGED_FORMAT ". To get what is left, name %s@%s.",
				    found->volume_name, found->volume_name, found->name);
	if (!backup_newer_has_vanished(t, &found->volume_id,
				       u64_max(found->created_wall_ns, point_ms * NS_PER_MS)))
		return 0;
	return objects_fail(said, OXE_RANGE,
			    "The last backup of %s has vanished from the target. To get older data, name "
			    "%s@%s, or a time.",
			    found->volume_name, found->volume_name, found->name);
}

/* ---- after a promotion or a demotion ---- */

struct uuid backup_base_content(const char *target, struct incarnation snapshot)
{
	struct node_snapshot s = {.info = {.id = snapshot.id, .created_wall_ns = snapshot.created_wall_ns}};
	own_snapshot_name(target, &snapshot.id, s.info.name);
	return snapshot_content_id(&s, target);
}

int backup_base_adopt(struct backups *b, const struct uuid *volume_id, const char *target,
		      const struct uuid *snapshot_id, const struct uuid *point_id, struct node_why *why)
{
	char ref[SNAPSHOT_REF_SIZE], name[POOL_NAME_MAX + 1];
	struct node *n = b->node;
	struct node_snapshot s;
	int err = uuid_is_nil(point_id)
			  ? 0
			  : node_snapshot_get(n, snapshot_ref_of(n, volume_id, snapshot_id, ref), &s, why);
	if (err)
		return err;
	if (!last_document(n, volume_id, target)) { /* else a backup has come first, or this is a repeat */
		struct js *record = js_object();
		js_set_uuid(record, "volume", volume_id);
		js_set_u64(record, "volume_created_ms", incarnation_ms(job_volume_find(n, volume_id)));
		js_set_text(record, "target", target);
		js_set_uuid(record, "node", node_id(n));
		js_set_uuid(record, "kept_snapshot", snapshot_id);
		if (!uuid_is_nil(
			    point_id)) { /* with the snapshot's time, since a user may give its id to another */
			const struct uuid snapshot = incarnation_fold(INCARNATION_OF(&s.info));
			struct js *point = js_object();
			js_set_uuid(point, "snapshot", &snapshot);
			js_set_uuid(point, "content", point_id);
			js_set(record, "promoted_point", point);
		}
		err = last_put(n, volume_id, target, record, 0, why);
		if (err)
			return err == OXE_DIFFERS ? OXE_NOTREADY : err;
	}
	own_snapshot_name(target, snapshot_id, name);
	return node_snapshot_rename(n, snapshot_ref_of(n, volume_id, snapshot_id, ref), name, &s, why);
}

int last_forget(struct backups *b, const struct uuid *volume_id, const char *target, struct node_why *why)
{
	int err = last_document(b->node, volume_id, target)
			  ? own_snapshots_sweep(b, volume_id, target, &(struct uuid){0}, why)
			  : 0;
	const struct document *d = last_document(b->node, volume_id, target);
	if (!err && d)
		err = last_put(b->node, volume_id, target, NULL, d->revision, why);
	return err == OXE_DIFFERS ? OXE_NOTREADY : err;
}

/* ---- after retention. While a collection is put off, "uncollected" has the volume's name for its job ---- */

static bool collection_is_due(const struct node *n, const struct document *d)
{
	return node_wall_distance_ns(n, document_u64(d->value, "collected_wall_ns")) >= COLLECT_EVERY_NS;
}

int backup_collect_soon(struct backups *b, const char *target, const struct uuid *volume_id,
			const char *volume_name, bool is_urgent, struct node_why *why)
{
	struct node *n = b->node;
	const struct document *d = last_document(n, volume_id, target);
	const bool is_now = is_urgent || !d || collection_is_due(n, d);
	int err = is_now ? collect_request(b, target, volume_id, volume_name, NULL, why) : 0;
	if (err)
		return err;
	err = OXE_DIFFERS;
	for (unsigned tries = 0; err == OXE_DIFFERS && tries < RECOUNT_TRIES; tries++) {
		d = last_document(n, volume_id, target);
		if (!d || (!is_now && *document_text(d->value, "uncollected")))
			return 0;
		struct js *record = js_copy(d->value);
		js_set_text(record, "uncollected", is_now ? NULL : volume_name);
		if (is_now)
			js_set_u64(record, "collected_wall_ns", rt_wall_ns(node_rt(n)));
		err = last_put(n, volume_id, target, record, d->revision, why);
	}
	return err;
}

/* Is it for this node to ask for a collection that was put off? Does not suspend. */
static bool collection_is_owed(struct backups *b, const struct document *d)
{
	struct node_why why;
	bool is_volume_gone;
	if (!d || !*document_text(d->value, "uncollected"))
		return false;
	const char *target = document_text(d->value, "target");
	const struct uuid place = last_place(b->node, d, &is_volume_gone);
	return uuid_equal(&place, node_id(b->node)) && target_document(b, target) &&
	       target_writable_check(b, target, &why) == 0;
}

static void collections_find(struct duty *duty)
{
	document_for_each(d, node_facts(duty->node), DOCUMENT_LAST_BACKUP)
	{
		if (!collection_is_owed(duty->ctx, d))
			continue;
		const struct uuid volume_id = document_uuid(d->value, "volume");
		if (collection_is_due(duty->node, d))
			duty_offer(duty, &volume_id, 0);
		else
			duty_due_at(duty, document_u64(d->value, "collected_wall_ns") + COLLECT_EVERY_NS);
	}
}

static void collections_request(struct duty *duty, const struct uuid *volume_id)
{
	struct backups *b = duty->ctx;
	char target[POOL_NAME_MAX + 1] = "", name[POOL_NAME_MAX + 1];
	struct node_why why;
	for (const char *next; (next = backup_target_next(b, target)) != NULL;) {
		snprintf(target, sizeof(target), "%s", next);
		const struct document *d = last_document(b->node, volume_id, target);
		if (!collection_is_owed(b, d))
			continue;
		snprintf(name, sizeof(name), "%s", document_text(d->value, "uncollected"));
		if (backup_collect_soon(b, target, volume_id, name, false, &why) != 0)
			duty_due_in(duty, COLLECT_REST_NS);
	}
}

/* ---- after a volume or a target has gone ---- */

/* It is for the volume's node to remove, which has the snapshot. */
static uint64_t last_expiry(struct node *n, const struct document *d)
{
	bool is_volume_gone;
	const struct uuid place = last_place(n, d, &is_volume_gone);
	const bool is_stale = is_volume_gone || !document_find(node_facts(n), DOCUMENT_TARGET,
							       document_text(d->value, "target"));
	return is_stale && uuid_equal(&place, node_id(n)) ? 0 : OWNED_KEEP;
}

static int last_release(void *backups, const struct document *d)
{
	struct backup_last last;
	struct node_why why;
	char name[POOL_NAME_MAX + 1];
	if (!last_decode(d, &last))
		return OXE_CORRUPT;
	snprintf(name, sizeof(name), "%s", document_text(d->value, "uncollected"));
	const int err = collection_is_owed(backups, d)
				? collect_request(backups, last.target, &last.volume_id, name, NULL, &why)
				: 0;
	return err ? err
		   : own_snapshots_sweep(backups, &last.volume_id, last.target, &(struct uuid){0}, &why);
}

void last_cleanup_start(struct backups *b)
{
	b->last_records = (struct owned_records){DOCUMENT_LAST_BACKUP, last_expiry, last_release, b};
	owned_records_start(b->node, &b->last_records, NEWS_OF(DOCUMENT_TARGET));
	b->collecting = (struct duty){"backup-collections",
				      b,
				      collections_find,
				      collections_request,
				      .news = NEWS_PLACEMENT | NEWS_OF(DOCUMENT_LAST_BACKUP) |
					      NEWS_OF(DOCUMENT_TARGET),
				      .rest_ns = COLLECT_REST_NS};
	duty_start(b->node, &b->collecting);
}
