/*
 * restore_repeat.c: tells a repeated request from another one with the same id (V21).
 *
 * A job's record outlasts its volume, its backup and its snapshot by up to a day. A repeat gets that job only while it is a true answer.
 */
#include "control/restore/restore_impl.h"

bool restore_source_is(struct restores *r, const struct job *job, const struct restore_wanted *wanted)
{
	char target[POOL_NAME_MAX + 1];
	struct node_why ignored;
	if (wanted->target && *wanted->target && strcmp(wanted->target, job->target) != 0 &&
	    (backup_target_resolve(r->backups, wanted->target, target, &ignored) ||
	     strcmp(target, job->target) != 0))
		return false;
	const char *ref = wanted->backup;
	const char *backup = document_text(job->spec, "backup"),
		   *backup_id = document_text(job->spec, "backup_id");
	const char *volume_id = document_text(job->spec, "source_volume_id");
	const char *at = strchr(ref, '@'), *own_at = strchr(backup, '@');
	const size_t len = strcspn(ref, "@");
	bool is_volume = (len == strcspn(backup, "@") && strncmp(ref, backup, len) == 0) ||
			 (len == strlen(volume_id) && strncmp(ref, volume_id, len) == 0);
	return document_is(job->spec, "requested_backup", ref) ||
	       (is_volume && (!at || !own_at || strcmp(at, own_at) == 0 || strcmp(at + 1, backup_id) == 0));
}

/* Only a volume's own node can tell that a reference names a local volume. */
static bool volume_is(struct node *n, const struct job *job, const char *ref)
{
	char id[UUID_TEXT_LEN + 1];
	struct node_why ignored;
	struct volume_ref v;
	if (volume_resolve(n, ref, &v, &ignored) == 0)
		return uuid_equal(&v.id, &job->volume_id);
	return volume_resolve(n, uuid_format(&job->volume_id, id), &v, &ignored) != 0;
}

/* OXE_EXISTS without a message. One that is gone, or whose primary is, may have been the job's. */
static int snapshot_check(struct node *n, const struct job *job, const char *snapshot, struct node_why *why)
{
	char id[UUID_TEXT_LEN + 1];
	struct node_snapshot s;
	char *ref = strchr(snapshot, '@') ? mem_strdup(snapshot)
					  : mem_printf("%s@%s", uuid_format(&job->volume_id, id), snapshot);
	const int err = node_snapshot_get(n, ref, &s, why);
	free(ref);
	if (err)
		return err == OXE_NOTREADY && !uuid_is_nil(&why->elsewhere_id) &&
				       node_is_alive(n, &why->elsewhere_id)
			       ? err
			       : 0;
	const struct incarnation own = incarnation_of_ms(document_uuid(job->spec, "snapshot_id"),
							 document_u64(job->spec, "snapshot_created_ms"));
	return incarnation_differs(INCARNATION_OF(&s.info), own) ? OXE_EXISTS : 0;
}

int restore_repeat_find(struct restores *r, const struct restore_wanted *wanted, struct job *out,
			struct node_why *why)
{
	struct node *n = r->node;
	const char *difference = NULL;
	*out = (struct job){0};
	int err = jobs_get(r->jobs, wanted->job_id, out, why);
	if (err)
		return err;
	if (strcmp(out->kind, wanted->kind) != 0)
		difference = "";
	/* A job that has failed says so itself. */
	else if (out->error ? job_volume_was_replaced(n, job_volume(out))
			    : job_volume_is_gone(n, job_volume(out)))
		difference = " of a volume that was deleted";
	else if (wanted->new_name ? strcmp(wanted->new_name, out->subject) != 0
				  : !volume_is(n, out, wanted->volume_ref))
		difference = " of another volume";
	/* Releases up to 0.3.0 did not store the request's words, which may be a claim or part of an id. */
	else if (wanted->backup && js_get(out->spec, "requested_backup") &&
		 !restore_source_is(r, out, wanted))
		difference = " from another backup";
	else if (wanted->snapshot && (err = snapshot_check(n, out, wanted->snapshot, why)) == OXE_EXISTS)
		difference = " to another snapshot";
	if (difference) {
		err = why_set(why, OXE_EXISTS, "this id belongs to a %s job%s", out->kind, difference);
		why_hint(why, "use a new id");
	}
	if (err)
		job_clear(out);
	return err;
}

struct finished_search {
	struct restores *restores;
	const struct restore_wanted *wanted;
	struct incarnation volume;
	struct uuid job_id;
};

static bool finished_consider(void *ctx, const struct job *job)
{
	struct finished_search *s = ctx;
	if (!incarnation_differs(job_volume(job), s->volume) && !job->error &&
	    strcmp(job->kind, s->wanted->kind) == 0 && restore_source_is(s->restores, job, s->wanted))
		s->job_id = job->id;
	return uuid_is_nil(&s->job_id);
}

bool restore_finished_find(struct restores *r, const struct restore_wanted *wanted,
			   const struct uuid *volume_id, struct job *out)
{
	struct node_why ignored;
	struct volume_io io;
	if (volume_io_open(r->node, volume_id, &io, &ignored) || volume_io_is_marked(&io) ||
	    strcmp(io.name, wanted->new_name) != 0)
		return false;
	struct finished_search s = {.restores = r, .wanted = wanted, .volume = INCARNATION_OF(&io)};
	if (node_facts(r->node))
		jobs_walk(r->jobs, finished_consider, &s);
	return !uuid_is_nil(&s.job_id) && jobs_get(r->jobs, &s.job_id, out, &ignored) == 0;
}

int restore_repeat_source_check(struct restores *r, const struct job *job, const char *backup,
				struct node_why *why)
{
	/* A request for the latest backup is answered with the name of the one that it got. */
	if (job->state != JOB_DONE || !js_get(job->spec, "backup_id") || !strchr(backup, '@') ||
	    !backup_was_replaced(r->backups, job->target, backup, restore_job_backup(job)))
		return 0;
	why_set(why, OXE_EXISTS,
		"volume \"%s\" was restored from an earlier backup %.200s, which has been replaced since",
		job->subject, backup);
	why_hint(why, "to restore the present one, use --into %s with a new id", job->subject);
	return OXE_EXISTS;
}
