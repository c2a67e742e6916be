/*
 * restore_take_over.c: the promotion of a standby that has its source's id, and so continues the source's backups.
 *
 *     1. the cluster records the next term, and the record that the target is to get
 *     2. the target gets that record. If it is unreachable, the leader stores it later
 *     3. the marker goes (restore_standby_promote.c)
 *     4. the standby's snapshot becomes the base of the next backup
 *
 * No backup has the content of a restore point. The record of such a promotion has that of the backup before the point, so it brings only the
 * term, and step 4 also starts a backup, at which a new chain begins.
 *
 * Each step can be repeated (F5). The term follows from the job's id, and the record's id from the snapshot.
 */
#include "control/restore/restore_standby.h"

#include "base/uuid_derive.h"
#include "control/backup/backup_history.h"
#include "control/backup/backup_term.h"

#include <stdio.h>

void take_over_look(struct standby_status *status, const struct backup_list *list)
{
	const struct term log = term_of_list(list);
	*status->term = '\0';
	if (log.number)
		term_format(&log, status->term);
	snprintf(status->active_cluster, sizeof(status->active_cluster), "%s", log.number ? log.cluster : "");
	status->handed_over_id = (struct uuid){};
	for (size_t i = list->count; i-- > 0;) {
		const struct backup_info *b = &list->backups[i];
		if (backup_is_handed_over(b))
			status->handed_over_id = b->id;
		if (b->is_complete)
			break;
	}
}

/* Stores the record, or says in the outcome why the target lacks it. */
static int record_announce(struct standby *s, struct node_why *why)
{
	struct promotion_outcome *outcome = &s->status.outcome;
	struct node *n = s->io.node;
	struct backup_target *t = NULL;
	struct node_why cause;
	struct term_loss loss;
	int err = s->was_listed ? backup_target_open(s->restores->backups, s->target_name, s->run, &t, &cause)
				: why_set(&cause, OXE_NOTREADY, "target %s cannot be read", s->target_name);
	if (!err)
		err = term_announce(t, &s->io.id, &cause);
	backup_target_close(t);
	const char *noted = term_pending(n, &s->io.id, &(const char *){NULL});
	snprintf(outcome->not_announced, sizeof(outcome->not_announced), "%s",
		 !err		   ? ""
		 : noted && *noted ? noted
				   : cause.message);
	const bool is_lost = term_is_lost(n, &s->io.id, &loss);
	snprintf(outcome->taken_over_by, sizeof(outcome->taken_over_by), "%s",
		 is_lost ? loss.term.cluster : "");
	snprintf(outcome->diverged_snapshot, sizeof(outcome->diverged_snapshot), "%s",
		 document_text(history_record(n, &s->io.id), "diverged"));
	outcome->nothing_lost &= !is_lost;
	return job_check(s->run, why);
}

int take_over_begin(struct standby *s, struct node_why *why)
{
	char ref[2 * UUID_TEXT_LEN + 2], volume[UUID_TEXT_LEN + 1], id[UUID_TEXT_LEN + 1];
	struct promotion_outcome *outcome = &s->status.outcome;
	const struct standby_snapshot *applied = &s->applied;
	const struct js *spec = job_of(s->run)->spec;
	const struct term log = term_parse(s->status.term);
	struct node *n = s->io.node;
	struct node_snapshot snapshot;
	/* One that was given that id by hand takes nothing over. If its job was lost, only the log can tell. */
	if (!js_true(js_get(spec, "keep_id")) && (!log.number || js_get(spec, "source_volume_id")))
		return 0;
	snprintf(ref, sizeof(ref), "%s@%s", uuid_format(&s->io.id, volume), uuid_format(&applied->id, id));
	int err = node_snapshot_get(n, ref, &snapshot, why);
	if (err)
		return err;
	struct repo_take_over record = {
		.term = term_next(n, &s->io.id, &log, &job_of(s->run)->id),
		.source = applied->is_point ? s->passed.backup : applied->backup,
		.point_ms = applied->is_point ? incarnation_ms(applied->backup) : 0,
		.snapshot_id = backup_base_content(s->target_name, INCARNATION_OF(&snapshot.info)),
		.wall_ns = rt_wall_ns(node_rt(n))};
	if (!term_equal(&log,
			&record.term)) { /* else an interrupted attempt has stored the record, and these */
		const struct uuid own_id = document_uuid(history_record(n, &s->io.id), "handed_over");
		record.term.source = term_source_of(&applied->backup.id);
		snprintf(outcome->taken_from, sizeof(outcome->taken_from), "%s",
			 uuid_equal(&own_id, &applied->backup.id) ? "" : log.cluster);
		outcome->nothing_lost = s->was_listed && !s->is_offline &&
					uuid_equal(&s->status.handed_over_id, &applied->backup.id);
	}
	memcpy(outcome->base_target, s->target_name, sizeof(outcome->base_target));
	outcome->base_snapshot_id = applied->id;
	err = standby_store(s, why);
	if (!err)
		err = history_note_backup(n, s->target_name, &(struct backup_info){.volume_id = s->io.id},
					  why);
	if (!err)
		err = term_take_over(n, &s->io.id, s->target_name, &record, why);
	return err ? err : record_announce(s, why);
}

int take_over_end(const struct standby *s, struct node_why *why)
{
	struct restores *r = s->restores;
	const char *target = s->status.outcome.base_target;
	const struct uuid volume_id = s->io.id, snapshot_id = s->status.outcome.base_snapshot_id;
	struct standby_snapshot kept; /* none, if an interrupted attempt has renamed it */
	if (!*target)
		return 0;
	/* Schedules cover it only now. A group's run that was asked for a moment ago lacks it, so it has to ask for its own. */
	struct js *record = history_record_edit(r->node, &volume_id);
	js_set_u64(record, "promoted_ms", rt_wall_ns(node_rt(r->node)) / NS_PER_MS);
	int err = history_record_store(r->node, &volume_id, record, why);
	if (job_error_is_temporary(err))
		return err;
	err = standby_snapshot_find(r->node, &volume_id, &kept, why);
	const bool is_point = !err && kept.is_point && uuid_equal(&kept.id, &snapshot_id);
	if (!job_error_is_temporary(err))
		err = backup_base_adopt(r->backups, &volume_id, target, &snapshot_id,
					is_point ? &kept.backup.id : &(struct uuid){}, why);
	if (!job_error_is_temporary(err) && s->status.point_ms) {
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
	}
	return job_error_is_temporary(err) ? err : 0; /* without a base, the next backup reads more */
}
