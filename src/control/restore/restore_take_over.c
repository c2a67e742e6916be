/*
 * restore_take_over.c: the promotion of a standby that has its source's id, and so continues the source's backups.
 *
 *     1. the cluster records the next term, and the record that the target is to get
 *     2. the target gets that record. If it is unreachable, the leader stores it later
 *     3. the marker goes (restore_standby.c)
 *     4. the standby's snapshot becomes the base of the next backup
 *
 * No backup has the content of a restore point. The record of such a promotion has that of the backup before the point, so it brings only the
 * term, and step 4 starts a backup, at which a new chain begins.
 *
 * Each step can be repeated (F5). The term follows from the job's id, and the record's id from the snapshot.
 */
#include "control/restore/restore_impl.h"

#include "base/uuid_derive.h"
#include "control/backup/backup_history.h"
#include "control/backup/backup_term.h"

#include <stdio.h>

void take_over_look(struct job_run *run, const struct backup_list *list)
{
	struct js *status = job_of(run)->checkpoint ? js_copy(job_of(run)->checkpoint) : js_object();
	const struct term log = term_of_list(list);
	js_set_text(status, "term", log.number ? term_format(&log, (char[TERM_TEXT_SIZE]){0}) : NULL);
	js_set_text(status, "active_cluster", log.number ? log.cluster : NULL);
	js_set_text(status, "handed_over_id", NULL);
	for (size_t i = list->count; i-- > 0;) {
		const struct backup_info *b = &list->backups[i];
		if (backup_is_handed_over(b))
			js_set_uuid(status, "handed_over_id", &b->id);
		if (b->is_complete)
			break;
	}
	job_result(run, status); /* stored with the next checkpoint */
}

/* Stores the record, or says in the result why the target lacks it. */
static int record_announce(struct restores *r, struct job_run *run, const char *target, bool is_reachable,
			   struct js *result, struct node_why *why)
{
	const struct uuid volume_id = job_of(run)->volume_id;
	struct backup_target *t = NULL;
	struct node_why cause;
	struct term_loss loss;
	int err = is_reachable ? backup_target_open(r->backups, target, run, &t, &cause)
			       : why_set(&cause, OXE_NOTREADY, "target %s cannot be read", target);
	if (!err)
		err = term_announce(t, &volume_id, &cause);
	backup_target_close(t);
	const char *noted = term_pending(r->node, &volume_id, &(const char *){NULL});
	js_set_text(result, "not_announced", !err ? NULL : noted && *noted ? noted : cause.message);
	const bool is_lost = term_is_lost(r->node, &volume_id, &loss);
	js_set_text(result, "taken_over_by", is_lost ? loss.term.cluster : NULL);
	js_set_text(result, "diverged_snapshot",
		    js_text(js_get(history_record(r->node, &volume_id), "diverged")));
	if (is_lost)
		js_set_bool(result, "nothing_lost", false);
	return job_check(run, why);
}

int take_over_begin(struct restores *r, struct job_run *run, const char *target,
		    const struct standby_snapshot *applied, struct incarnation backup, bool is_reachable,
		    struct js *result, struct node_why *why)
{
	char ref[2 * UUID_TEXT_LEN + 2], volume[UUID_TEXT_LEN + 1], id[UUID_TEXT_LEN + 1];
	const struct uuid volume_id = job_of(run)->volume_id,
			  handed_id = document_uuid(result, "handed_over_id");
	const struct term log = term_parse(document_text(result, "term"));
	struct node_snapshot snapshot;
	/* One that was given that id by hand takes nothing over. If its job was lost, only the log can tell. */
	if (!js_true(js_get(job_of(run)->spec, "keep_id")) &&
	    (!log.number || js_get(job_of(run)->spec, "source_volume_id")))
		return 0;
	snprintf(ref, sizeof(ref), "%s@%s", uuid_format(&volume_id, volume), uuid_format(&applied->id, id));
	int err = node_snapshot_get(r->node, ref, &snapshot, why);
	if (err)
		return err;
	struct repo_take_over record = {.term = term_next(r->node, &volume_id, &log, &job_of(run)->id),
					.source = backup,
					.point_ms = applied->is_point ? incarnation_ms(applied->backup) : 0,
					.snapshot_id =
						backup_base_content(target, INCARNATION_OF(&snapshot.info)),
					.wall_ns = rt_wall_ns(node_rt(r->node))};
	if (!term_equal(&log,
			&record.term)) { /* else an interrupted attempt has stored the record, and these */
		const struct uuid own_id = document_uuid(history_record(r->node, &volume_id), "handed_over");
		record.term.source = term_source_of(&applied->backup.id);
		js_set_text(result, "taken_from",
			    uuid_equal(&own_id, &applied->backup.id) ? NULL : log.cluster);
		js_set_bool(result, "nothing_lost",
			    is_reachable && uuid_equal(&handed_id, &applied->backup.id));
	}
	js_set_text(result, "base_target", target);
	js_set_uuid(result, "base_snapshot_id", &applied->id);
	err = job_checkpoint(run, js_copy(result), why);
	if (!err)
		err = history_note_backup(r->node, target, &(struct backup_info){.volume_id = volume_id},
					  why);
	if (!err)
		err = term_take_over(r->node, &volume_id, target, &record, why);
	return err ? err : record_announce(r, run, target, is_reachable, result, why);
}

int take_over_end(struct restores *r, struct job_run *run, struct node_why *why)
{
	char target[POOL_NAME_MAX + 1];
	const struct uuid volume_id = job_of(run)->volume_id,
			  snapshot_id = document_uuid(job_of(run)->checkpoint, "base_snapshot_id");
	snprintf(target, sizeof(target), "%s", document_text(job_of(run)->checkpoint, "base_target"));
	int err = 0;
	if (*target && js_text(js_get(job_of(run)->checkpoint, "point"))) {
		char volume[UUID_TEXT_LEN + 1], name[POOL_NAME_MAX + 1];
		const struct uuid record_id = uuid_derive(&snapshot_id); /* as in term_take_over */
		const struct backup_request request = {.id = uuid_derive(&record_id),
						       .volume = uuid_format(&volume_id, volume),
						       .name = name,
						       .target = target,
						       .returns_at_once = true};
		snprintf(name, sizeof(name), "promoted-%.8s",
			 uuid_format(&request.id, (char[UUID_TEXT_LEN + 1]){0}));
		if (!document_find_id(node_facts(r->node), DOCUMENT_JOB, &request.id))
			err = backup_create(r->backups, &request, &(bool){false}, why);
	} else if (*target) {
		err = backup_base_adopt(r->backups, &volume_id, target, &snapshot_id, why);
	}
	return job_error_is_temporary(err) ? err : 0; /* without a base, the next backup reads more */
}
