/*
 * restore_repeat.c: describes a restore, a revert or an export to the rule for repeated requests (request.h), and finds the job of a repeat.
 *
 * A job's record outlasts its volume by up to a day. A repeat gets that job only while it is a true answer.
 */
#include "control/restore/restore_impl.h"

#include <stdio.h>

/* `source` NULL: the reference names no backup now. One for the latest backup names a volume, and is answered with the backup that it got. */
static void source_describe(const char *ref, const struct backup_info *source, const struct job *earlier,
			    struct request_match *r)
{
	const struct uuid volume_id = document_uuid(earlier->spec, "source_volume_id");
	request_reference(r, ref, source != NULL);
	if (source && strchr(ref, '@'))
		request_origin(r, REQUEST_SOURCE, INCARNATION_OF(source), restore_job_backup(earlier));
	r->differs[REQUEST_SOURCE] |=
		source && !uuid_is_nil(&volume_id) && !uuid_equal(&volume_id, &source->volume_id);
}

/* `earlier` is the job that it may repeat, or one with only a volume. Returns the error of finding its snapshot. */
static int wanted_describe(struct node *n, const struct restore_wanted *wanted, const struct job *earlier,
			   struct request_match *r, struct node_why *why)
{
	const struct incarnation snapshot =
		incarnation_of_ms(document_uuid(earlier->spec, "snapshot_id"),
				  document_u64(earlier->spec, "snapshot_created_ms"));
	struct node_snapshot found;
	*r = REQUEST_EMPTY;
	request_text(r, REQUEST_IDENTITY, "name", wanted->new_name, NULL, NULL);
	request_text(r, REQUEST_IDENTITY, "undo", wanted->undone, NULL, NULL);
	if (wanted->volume_ref)
		request_volume(r, n, wanted->volume_ref, job_volume(earlier));
	request_number(r, REQUEST_SOURCE, "at", wanted->at_ms, 0, document_u64(earlier->spec, "at_ms"));
	if (wanted->backup)
		source_describe(wanted->backup, wanted->source, earlier, r);
	return wanted->snapshot
		       ? request_snapshot(r, n, &earlier->volume_id, wanted->snapshot, snapshot, &found, why)
		       : 0;
}

void restore_request_store(struct restores *r, const struct restore_wanted *wanted, struct job *job)
{
	struct request_match asked;
	(void)wanted_describe(r->node, wanted, &(struct job){.volume_id = job->volume_id}, &asked,
			      &(struct node_why){0});
	request_digest_set(job->spec, &asked.digest);
}

/* `is_by_id`: the request has the job's id, and not only that of its volume, whose name the API has judged. */
static int wanted_check(struct restores *r, struct restore_wanted wanted, const struct job *job,
			bool is_by_id, struct node_why *why)
{
	const struct request_digest made = request_digest_get(job->spec);
	struct job like = {0};
	struct backup_info source;
	struct request_match asked;
	snprintf(like.kind, sizeof(like.kind), "%s", wanted.kind);
	snprintf(like.subject, sizeof(like.subject), "%s",
		 is_by_id && wanted.new_name ? wanted.new_name : "");
	backup_target_name(r->backups, wanted.target, like.target);
	if (wanted.backup && !wanted.has_sought_source)
		wanted.source = backup_find_promptly(r->backups, job->target, wanted.backup, &source)
					? &source
					: NULL;
	/* That request has given up a backup that is gone, whatever has its name now. */
	if (js_true(js_get(job->spec, "loses_partial_blocks")))
		wanted.source = NULL;
	const int err = wanted_describe(r->node, &wanted, job, &asked, why);
	if (err && !snapshot_is_out_of_reach(r->node, err, why))
		return err;
	*why = (struct node_why){0};
	if (!is_by_id && request_digest_is_known(&made))
		asked.digest.parts[REQUEST_IDENTITY] = made.parts[REQUEST_IDENTITY];
	/* Without a digest, the words by which it named its backup decide. */
	asked.differs[REQUEST_SOURCE] |= wanted.backup && !wanted.source && !request_digest_is_known(&made) &&
					 js_get(job->spec, "requested_backup") &&
					 !document_is(job->spec, "requested_backup", wanted.backup);
	return job_request_check(job, &like, &asked, why);
}

int restore_repeat_find(struct restores *r, const struct restore_wanted *wanted, struct job *out,
			struct node_why *why)
{
	*out = (struct job){0};
	int err = jobs_get(r->jobs, wanted->job_id, out, why);
	if (err)
		return err;
	err = wanted_check(r, *wanted, out, true, why);
	/* A job that has failed says so itself. */
	if (!err && (out->error ? job_volume_was_replaced(r->node, job_volume(out))
				: job_volume_is_gone(r->node, job_volume(out)))) {
		err = why_set(why, OXE_EXISTS, "this id belongs to a %s job of a volume that was deleted",
			      out->kind);
		why_hint(why, "use a new id");
	}
	if (err)
		job_clear(out);
	return err;
}

struct finished_search {
	const char *kind;
	struct incarnation volume;
	struct id_list jobs;
};

static bool finished_add(void *ctx, const struct job *job)
{
	struct finished_search *s = ctx;
	if (!incarnation_differs(job_volume(job), s->volume) && !job->error &&
	    strcmp(job->kind, s->kind) == 0)
		id_push(&s->jobs, &job->id);
	return true;
}

bool restore_finished_find(struct restores *r, const struct restore_wanted *wanted,
			   const struct uuid *volume_id, struct job *out)
{
	struct node_why ignored;
	struct volume_io io;
	if (volume_io_open(r->node, volume_id, &io, &ignored) || volume_io_is_marked(&io) ||
	    !node_facts(r->node))
		return false;
	struct finished_search s = {.kind = wanted->kind, .volume = INCARNATION_OF(&io)};
	bool is_found = false;
	jobs_walk(r->jobs, finished_add, &s);
	for (size_t i = 0; i < s.jobs.count && !is_found; i++) {
		is_found = jobs_get(r->jobs, &s.jobs.ids[i], out, &ignored) == 0 &&
			   wanted_check(r, *wanted, out, false, &ignored) == 0;
		if (!is_found)
			job_clear(out);
	}
	free(s.jobs.ids);
	return is_found;
}
