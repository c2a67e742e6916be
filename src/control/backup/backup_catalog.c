/* backup_catalog.c: the backups that a target holds: listed, found and deleted, on any node. See backup.h. */
#include "backup/repo/repo_point.h"
#include "control/backup/backup_impl.h"
#include "control/backup/backup_run.h"

#include "base/log.h"
#include "control/backup/backup_term.h"

#include <stdio.h>

struct uuid volume_id_here(struct node *n, const char *volume)
{
	struct volume_ref v;
	struct node_why why;
	return *volume && volume_resolve(n, volume, &v, &why) == 0 ? v.id : (struct uuid){0};
}

int catalog_list(struct open_target *t, const char *volume, struct backup_list *out, struct node_why *why)
{
	struct objects_why said = {""};
	struct target *target = t->public.target;
	struct backup_list own = {0};
	struct uuid id;
	int err = !*volume		     ? target_list(target, NULL, out, &said)
		  : !uuid_parse(volume, &id) ? target_list(target, &id, out, &said)
					     : target_list_named(target, volume, out, &said);
	id = uuid_parse(volume, &id) ? volume_id_here(t->backups->node, volume) : (struct uuid){0};
	bool is_listed = uuid_is_nil(&id);
	for (size_t i = 0; i < out->count; i++)
		is_listed |= uuid_equal(&out->backups[i].volume_id, &id);
	if (!err && !is_listed && !out->unreadable_count)
		err = target_list(target, &id, &own, &said);
	for (size_t i = 0; !err && i < own.count; i++)
		err = backup_list_add(out, &own.backups[i], &said);
	backup_list_free(&own);
	return target_failed(t, err == OXE_DIFFERS ? OXE_NOTREADY : err, &said, why);
}

int backup_target_find(struct backup_target *t, const char *ref, struct backup_info *out,
		       struct objects_why *said)
{
	char volume[BACKUP_CLAIM_SIZE], by_id[UUID_TEXT_LEN + 1 + BACKUP_NAME_SIZE], text[UUID_TEXT_LEN + 1];
	struct node *n = container_of(t, struct open_target, public)->backups->node;
	const char *at = strrchr(ref, '@') ? strrchr(ref, '@') : ref + strlen(ref);
	snprintf(volume, sizeof(volume), "%.*s", (int)(at - ref), ref);
	int err = target_find(t->target, ref, out, said);
	const struct uuid live = err == OXE_INVAL ? volume_id_here(n, volume) : (struct uuid){0};
	/* It does not choose among namesakes: whoever has deleted a volume and made it again may want either one's data. */
	if (!uuid_is_nil(&live) && strstr(said->text, uuid_format(&live, text)) && strcmp(text, volume) != 0)
		return objects_fail(said, err, "%s. The volume that has that name now is %s", said->text,
				    text);
	/* The volume with this name may have made its backups under another. */
	const struct uuid id = !err || err == OXE_NOENT ? volume_id_here(n, volume) : (struct uuid){0};
	if (uuid_is_nil(&id) || strcmp(uuid_format(&id, text), volume) == 0 ||
	    (!err && uuid_equal(&id, &out->volume_id)))
		return err;
	/* For an id without backups, target_find() would read every volume's, and fail if one is damaged. */
	struct backup_list list;
	struct backup_info own;
	struct objects_why cause = {""};
	int own_err = target_list(t->target, &id, &list, &cause);
	snprintf(by_id, sizeof(by_id), "%s%s", text, at);
	if (!own_err)
		own_err = list.count ? target_find(t->target, by_id, &own, &cause) : OXE_NOENT;
	backup_list_free(&list);
	if (own_err == OXE_NOENT || (own_err && err))
		return err;
	/* Backups that cannot be read may include the one that is meant. */
	if (own_err && own_err != OXE_CORRUPT && own_err != OXE_VERSION)
		return objects_fail(said, own_err, "%s", cause.text);
	if (!err)
		return objects_fail(
			said, OXE_INVAL,
			"Another volume was backed up under the name %s. Use the id: %s%s for the "
			"volume that has that name now, or %s%s for the other",
			volume, text, at, uuid_format(&out->volume_id, (char[UUID_TEXT_LEN + 1]){0}), at);
	*out = own;
	return 0;
}

int catalog_find(struct open_target *t, const char *ref, struct backup_info *out, struct node_why *why)
{
	struct objects_why said = {""};
	const char *at = strrchr(ref, '@');
	if (!at || !at[1] || at == ref) {
		why_set(why, OXE_INVAL, "\"%.100s\" does not name a backup: use VOLUME@NAME", ref);
		why_hint(why, "see 'oxbow backup list'");
		return OXE_INVAL;
	}
	int err = backup_target_find(&t->public, ref, out, &said);
	err = target_failed(t, err == OXE_DIFFERS ? OXE_NOTREADY : err, &said, why);
	if (err == OXE_NOENT)
		why_hint(why, "see 'oxbow backup list --target %s'", t->public.name);
	return err;
}

int backup_list_infos(struct backups *b, const char *target, const char *volume, struct backup_list *out,
		      struct node_why *why)
{
	struct open_target *t;
	*out = (struct backup_list){0};
	int err = target_visit(b, target, 0, &t, why);
	if (!err)
		err = catalog_list(t, volume, out, why);
	target_leave(t);
	return err;
}

int backup_point_windows(struct backups *b, const char *target, const struct backup_list *backups,
			 struct point_window **out, size_t *count, struct node_why *why)
{
	struct objects_why said = {""};
	struct point_position at;
	struct open_target *t;
	size_t i = 0;
	*out = NULL;
	*count = 0;
	while (i < backups->count && !backup_point_position(&backups->backups[i], &at))
		i++;
	if (i == backups->count)
		return 0;
	int err = target_visit(b, target, 0, &t, why);
	if (!err)
		err = target_failed(t, repo_point_windows(t->public.target, backups, out, count, &said),
				    &said, why);
	point_windows_trim(*out, count);
	target_leave(t);
	return err;
}

int backup_point_refuse(const char *target, const struct backup_info *any, const struct objects_why *cause,
			struct node_why *why)
{
	why_set(why, OXE_INVAL, "%.450s", cause->text);
	why_hint(why, "to see which times can be restored: oxbow backup list %.64s --target %s",
		 any->volume_name, target);
	return OXE_INVAL;
}

int backup_newest_check(struct backups *b, const char *target, const struct point_choice *choice,
			struct node_why *why)
{
	struct objects_why said = {""};
	struct open_target *t;
	int err = target_visit(b, target, 0, &t, why);
	if (!err && backup_vanished_check(&t->public, &choice->base, choice->wall_ms, &said) != 0)
		err = backup_point_refuse(target, &choice->base, &said, why);
	target_leave(t);
	return err;
}

int backup_point_choose(struct backups *b, const char *target, const char *ref, uint64_t at_ms,
			struct id_list *members, struct point_choice *out, struct node_why *why)
{
	struct objects_why said = {""};
	struct open_target *t;
	struct backup_info latest;
	out->chain = (struct point_list){0};
	out->refusal = POINT_REFUSED_NO_WINDOW;
	int err = target_visit(b, target, 0, &t, why);
	if (!err)
		err = target_failed(t, backup_target_find(&t->public, ref, &latest, &said), &said, why);
	if (!err) {
		err = backup_time_choose(&t->public, ref, &latest.volume_id, at_ms, members, out, &said);
		err = err == OXE_RANGE ? backup_point_refuse(target, &latest, &said, why)
				       : target_failed(t, err, &said, why);
		if (err == OXE_INVAL && out->refusal == POINT_REFUSED_IN_DOUBT)
			why->reason = "TimeInDoubt";
	}
	target_leave(t);
	return err;
}

int backup_volume_count(struct backups *b, const char *target, size_t *count, struct node_why *why)
{
	struct objects_why said = {""};
	struct backup_list volumes = {0};
	struct open_target *t;
	int err = target_visit(b, target, 0, &t, why);
	if (!err)
		err = target_failed(t, target_list_volumes(t->public.target, &volumes, &said), &said, why);
	*count = volumes.count;
	backup_list_free(&volumes);
	target_leave(t);
	return err;
}

int backup_find_info(struct backups *b, const char *target, const char *ref, struct backup_info *out,
		     struct node_why *why)
{
	struct open_target *t;
	int err = target_visit(b, target, 0, &t, why);
	if (!err)
		err = catalog_find(t, ref, out, why);
	target_leave(t);
	return err;
}

static void entry_fill(const struct backup_info *info, struct backup_entry *out)
{
	struct point_position at;
	*out = (struct backup_entry){.id = info->id,
				     .volume_id = info->volume_id,
				     .content_id = info->snapshot_id,
				     .is_damaged = info->damaged_bytes != 0,
				     .is_of_move = backup_is_of_move(info),
				     .point_ms = backup_point_position(info, &at) ? at.wall_ms : 0};
	snprintf(out->name, sizeof(out->name), "%.*s", POOL_NAME_MAX, info->name);
	snprintf(out->origin, sizeof(out->origin), "%.*s", BACKUP_ORIGIN_SIZE - 1, info->schedule);
}

int backup_list(struct backups *b, const char *target, const char *volume, struct backup_entry **entries,
		size_t *count, struct node_why *why)
{
	struct backup_list list;
	*count = 0;
	int err = backup_list_infos(b, target, volume, &list, why);
	*entries = err ? NULL : mem_alloc((list.count + 1) * sizeof(**entries));
	for (size_t i = 0; !err && i < list.count; i++)
		if (list.backups[i].is_complete)
			entry_fill(&list.backups[i], &(*entries)[(*count)++]);
	backup_list_free(&list);
	return err;
}

static int in_progress_refuse(struct backups *b, const struct backup_info *info, struct node_why *why)
{
	struct job job;
	struct node_why ignored;
	int err = 0;
	if (!info->is_complete && jobs_get(b->jobs, &info->id, &job, &ignored) == 0) {
		if (job.state < JOB_ENDING) {
			err = why_set(why, OXE_BUSY, "backup %s is still in progress", job.subject);
			why_hint(why, "cancel it with 'oxbow backup cancel %.128s'", job.subject);
		}
		job_clear(&job);
	}
	return err;
}

/* `only_instant`: deleting the backup would cost a volume that is in use the data that it has not fetched yet. */
static int readers_check(struct backups *b, const struct backup_entry *backup, bool only_instant,
			 struct node_why *why)
{
	document_for_each(d, node_facts(b->node), DOCUMENT_JOB)
	{
		const struct js *spec = js_get(d->value, "spec"), *standby = js_get(d->value, "checkpoint");
		const char *kind = document_text(d->value, "kind"),
			   *volume = document_text(d->value, "subject");
		const struct uuid source_id = document_uuid(spec, "source_volume_id");
		const bool is_standby = strcmp(kind, "standby") == 0,
			   has_ended = document_u64(d->value, "ended_wall_ns");
		const struct uuid backup_id = document_uuid(is_standby ? standby : spec, "backup_id");
		const bool is_applying = is_standby && uuid_equal(&source_id, &backup->volume_id) &&
					 document_is(standby, "applying", backup->name);
		if ((!uuid_equal(&backup_id, &backup->id) && !is_applying) ||
		    (only_instant && strcmp(kind, "instant-restore") != 0) ||
		    (has_ended && !job_is_resumable(b->node, d)))
			continue;
		struct volume_ref v;
		if (volume_resolve(b->node, document_text(d->value, "volume"), &v, why) == 0)
			volume = v.name; /* it may have been renamed */
		why_set(why, OXE_BUSY,
			is_standby ? "standby \"%s\" still needs this backup"
				   : "volume \"%s\" is still being restored from this backup",
			volume);
		if (has_ended)
			why_hint(why, "resume that (see 'oxbow volume why %.64s'), or delete the volume",
				 volume);
		else
			why_hint(why, "wait until that has finished; see 'oxbow job list'");
		return OXE_BUSY;
	}
	return 0;
}

int backup_unused_check(struct backups *b, const struct backup_entry *backup, struct node_why *why)
{
	return readers_check(b, backup, false, why);
}

static int backup_remove(struct backups *b, const char *target, const char *ref, bool collects,
			 struct node_why *why)
{
	char volume[UUID_TEXT_LEN + 2];
	struct objects_why said = {""};
	struct backup_info info = {0};
	struct open_target *t;
	int err = target_visit(b, target, 0, &t, why);
	if (err)
		return err;
	err = target_writable_check(b, t->public.name, why);
	if (!err)
		err = catalog_find(t, ref, &info, why);
	/* A repeated request: the first may have ended between the deletion and asking for the collection. */
	snprintf(volume, sizeof(volume), "%.*s", (int)strcspn(ref, "@"), ref);
	bool is_repeated = err == OXE_NOENT && uuid_parse(volume, &info.volume_id) == 0 &&
			   uuid_parse(strchr(ref, '@') + 1, &info.id) == 0;
	if (is_repeated)
		err = 0;
	if (!err)
		err = in_progress_refuse(b, &info, why);
	struct backup_entry entry;
	entry_fill(&info, &entry);
	if (!err)
		err = readers_check(b, &entry, true, why);
	if (!err)
		err = last_deletion_announce(t, &info, why);
	if (!err) {
		const struct term own = term_held(b->node, &info.volume_id);
		const struct term *term = job_volume_exists(b->node, &info.volume_id) ? &own : NULL;
		err = repo_delete(t->public.target, &info.volume_id, term, &info.id, 1, &said);
		err = term_refused(&t->public, &info.volume_id, target_failed(t, err, &said, why), why);
	}
	if (!err && !is_repeated)
		LOG_INFO("backup.deleted", "backup deleted", F_UUID("backup", &info.id),
			 F_STR("backup_name", info.name), F_UUID("volume", &info.volume_id),
			 F_STR("volume_name", info.volume_name), F_STR("target", t->public.name));
	struct node_why cause;
	if (!err) { /* if these fail, the collection does them */
		(void)!damage_recount(t, &info.volume_id, &cause);
		(void)!last_recount(t, &info.volume_id, NULL, NULL, &cause);
	}
	if (!err && collects &&
	    collect_request(b, t->public.name, &info.volume_id, is_repeated ? volume : info.volume_name, NULL,
			    &cause) != 0) {
		err = why_set(why, OXE_NOTREADY,
			      "the backup is deleted, but its space is not freed yet: %.380s", cause.message);
		why_hint(why, "the next deletion of a backup of this volume frees it");
	}
	target_leave(t);
	return err;
}

int backup_delete(struct backups *b, const char *target, const char *ref, struct node_why *why)
{
	return backup_remove(b, target, ref, true, why);
}

int backup_expire(struct backups *b, const char *target, const char *ref, struct node_why *why)
{
	return backup_remove(b, target, ref, false, why);
}
