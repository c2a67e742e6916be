/* restore.c: the requests: check them, give the volume its marker, submit the job. See restore.h. */
#include "control/restore/restore_impl.h"

#include "base/prng.h"
#include "base/size.h"
#include "base/uuid_derive.h"
#include "control/backup/backup_history.h"
#include "control/backup/backup_run.h"
#include "control/backup/point_revert.h"
#include "control/backup/backup_settings.h"
#include "control/backup/backup_term.h"
#include "control/backup/point_sender.h"
#include "control/record/trash_record.h"
#include "control/volume/trash.h"

#include <stdio.h>

#define RENAME_TRIES 5u

static const struct {
	const char *job;
	enum incomplete_kind marker;
} modes[] = {[RESTORE_FULL] = {"restore", INCOMPLETE_RESTORE},
	     [RESTORE_STANDBY] = {"standby", INCOMPLETE_STANDBY},
	     [RESTORE_INSTANT] = {"instant-restore", INCOMPLETE_INSTANT}};

struct restores *restores_new(struct backups *b, struct scrubs *scrubs)
{
	struct restores *r = mem_alloc(sizeof(*r));
	*r = (struct restores){
		.node = backups_node(b), .backups = b, .scrubs = scrubs, .jobs = backups_jobs(b)};
	fmutex_init(&r->lock);
	list_init(&r->scaffolds);
	restore_memory_init(&r->memory);
	jobs_kind_add(r->jobs,
		      &(struct job_kind){
			      .name = "restore", .ctx = r, .run = restore_run, .finish = restore_finish});
	jobs_kind_add(
		r->jobs,
		&(struct job_kind){.name = "demote", .ctx = r, .run = demote_run, .finish = demote_finish});
	jobs_kind_add(r->jobs,
		      &(struct job_kind){
			      .name = "standby", .ctx = r, .run = standby_run, .finish = standby_finish});
	jobs_kind_add(
		r->jobs,
		&(struct job_kind){.name = "revert", .ctx = r, .run = revert_run, .finish = restore_finish});
	jobs_kind_add(r->jobs,
		      &(struct job_kind){.name = "instant-restore", .ctx = r, .run = restore_instant_run});
	jobs_kind_add(
		r->jobs,
		&(struct job_kind){.name = "export", .ctx = r, .run = export_run, .finish = export_finish});
	return r;
}

void restores_fit(struct restores *r, uint64_t memory_bytes)
{
	restore_memory_fit(&r->memory, memory_bytes);
}

const struct restore_memory *restores_memory(const struct restores *r)
{
	return &r->memory;
}

void restores_free(struct restores *r)
{
	free(r);
}

/* ---- jobs ---- */

bool restore_job_find(struct restores *r, const struct uuid *volume_id, struct job *out)
{
	static const char *const kinds[] = {"demote", "restore", "standby", "instant-restore", "revert"};
	*out = (struct job){0};
	for (size_t i = 0; i < ARRAY_COUNT(kinds); i++) {
		struct job job = {0};
		if (!jobs_of_volume(r->jobs, volume_id, kinds[i], &job))
			continue;
		bool is_better = uuid_is_nil(&out->id) || !job_has_ended(&job) ||
				 (job_has_ended(out) && job.revision > out->revision);
		job_clear(is_better ? out : &job);
		if (is_better)
			*out = job;
	}
	return !uuid_is_nil(&out->id);
}

static bool active_job_find(struct restores *r, const struct uuid *volume_id, struct job *out)
{
	if (restore_job_find(r, volume_id, out) && !job_has_ended(out))
		return true;
	job_clear(out);
	return false;
}

/* Takes r->lock. The first attempt at a request may still have been under way, or have gone to another node, so this looks for it again. */
static int request_lock(struct restores *r, const struct restore_wanted *wanted, struct job *out,
			struct node_why *why)
{
	fmutex_lock(&r->lock);
	node_facts_catch_up(r->node);
	return restore_repeat_find(r, wanted, out, why);
}

/* With r->lock. The volume must be free of hosts, and of another job. */
static int volume_free_check(struct restores *r, const struct volume_io *io, struct node_why *why)
{
	char id[UUID_TEXT_LEN + 1];
	struct job job;
	if (active_job_find(r, &io->id, &job)) {
		why_set(why, OXE_BUSY, "volume \"%s\" already has a %s job", io->name, job.kind);
		why_hint(why, "wait for it, or cancel it: oxbow job cancel %s", uuid_format(&job.id, id));
		job_clear(&job);
		return OXE_BUSY;
	}
	int err = absent_guest_check(r->node, &io->id, io->name, why);
	if (err)
		return err;
	if (engines_is_open(node_engines(r->node), &io->id)) {
		why_set(why, OXE_BUSY, "cannot replace the content of volume \"%s\" while it is in use",
			io->name);
		why_hint(why, "disconnect its clients first; see 'oxbow volume clients %s'", io->name);
		return OXE_BUSY;
	}
	err = attached_check(r->node, &io->id, io->name, why);
	/* Without the metastore the volume would be closed, and get no job. */
	return err || node_meta_is_usable(r->node) ? err : node_meta_away(r->node, why);
}

/* Before the content is replaced. A host that has lost its connection would come back with caches that do not fit. */
static int absent_hosts_fence(struct node *n, const struct volume_io *io, const char *verb,
			      struct node_why *why)
{
	if (!node_lease_is_attached(n, &io->id))
		return 0;
	if (!engines_is_open(node_engines(n), &io->id))
		return node_lease_release(n, &io->id, LEASE_REVOKED, NULL, why);
	/* Not left to a later check, by which the host may have lost its connection. */
	why_set(why, OXE_BUSY, "cannot %s volume \"%s\" while it is in use", verb, io->name);
	why_hint(why, "disconnect its clients first; see 'oxbow volume clients %s'", io->name);
	return OXE_BUSY;
}

/* Takes job->spec. `wanted` NULL: nobody has chosen its id. */
static int job_submit(struct restores *r, const struct restore_wanted *wanted, struct job *job,
		      struct job *out, struct node_why *why)
{
	bool created;
	if (wanted)
		restore_request_store(r, wanted, job);
	int err = jobs_submit(r->jobs, job, &created, why);
	js_free(job->spec);
	return err ? err : jobs_get(r->jobs, &job->id, out, why);
}

/* ---- from a backup ---- */

struct source {
	char target[POOL_NAME_MAX + 1];
	struct backup_info info;
	struct term term;    /* of its log, if the request keeps the id */
	uint64_t size_bytes; /* after the points */
	struct source_points {
		uint64_t wall_ms, tag, count, stored_bytes;
		bool is_in_doubt;
	} points;
};

/* Replaces the volume's latest backup by the one on which the point stands. at_ms 0: that of its newest data, if a point has that. */
static int source_point_find(struct backup_target *t, const char *ref, uint64_t at_ms, struct source *source,
			     struct objects_why *cause)
{
	struct point_choice *choice = mem_alloc(sizeof(*choice));
	const struct point_list *chain = &choice->chain;
	int err = at_ms ? backup_time_choose(t, ref, &source->info.volume_id, at_ms, NULL, choice, cause)
			: repo_point_newest(t->target, &source->info, js_time_format, choice, cause);
	if (!err) {
		struct point_step outcome = {.size_bytes = choice->base.size_bytes};
		source->info = choice->base;
		source->points = (struct source_points){.wall_ms = choice->wall_ms, .count = chain->count};
		for (size_t i = 0; i < chain->count; i++) {
			source->points.tag = chain->points[i].to_tag;
			source->points.stored_bytes += chain->points[i].stored_bytes;
		}
		err = repo_points_outcome(t->target, &source->info.volume_id, chain, chain->count, &outcome,
					  cause);
		source->size_bytes = outcome.size_bytes;
	}
	source->points.is_in_doubt = err == OXE_RANGE && choice->refusal == POINT_REFUSED_IN_DOUBT;
	point_list_free(&choice->chain);
	free(choice);
	return err == OXE_CORRUPT && source->points.count
		       ? 0
		       : err; /* the job finds out how far the points are good */
}

/* Two clusters then write to one log, so both must heed its term. */
static int source_term_find(struct restores *r, struct source *source, struct node_why *why)
{
	char id[UUID_TEXT_LEN + 1];
	struct backup_list list;
	struct term latest = {0};
	int err = backup_list_infos(r->backups, source->target, uuid_format(&source->info.volume_id, id),
				    &list, why);
	for (size_t i = 0; i < list.count; i++)
		if (list.backups[i].is_complete)
			latest = term_of_backup(&list.backups[i]);
	source->term = term_of_list(&list);
	backup_list_free(&list);
	if (err || latest.number)
		return err;
	why_set(why, OXE_UNSUPPORTED,
		"cannot keep the id of volume %s: its latest backup is from a cluster that would not notice "
		"a promotion",
		source->info.volume_name);
	why_hint(why,
		 "upgrade all nodes of that cluster and back the volume up again, or leave out --keep-id");
	return OXE_UNSUPPORTED;
}

static int source_find(struct restores *r, const struct restore_request *request, struct source *out,
		       struct node_why *why)
{
	struct backup_target *t;
	struct objects_why cause;
	out->points = (struct source_points){0};
	if (request->at_ms &&
	    (strchr(request->backup, '@') || request->mode != RESTORE_FULL || request->skips_damage))
		return why_set(why, OXE_INVAL,
			       "a restore to a time names a volume and no backup, is neither instant nor a "
			       "standby, and skips no damage");
	int err = backup_target_resolve(r->backups, request->target, out->target, why);
	if (!err)
		err = backup_target_open(r->backups, out->target, NULL, &t, why);
	if (err)
		return err;
	err = backup_target_find(t, request->backup, &out->info, &cause);
	if (err == OXE_NOENT)
		backup_absence_check(t, request->backup);
	out->size_bytes = err ? 0 : out->info.size_bytes;
	const bool wants_newest = !err && out->info.is_complete && !request->at_ms &&
				  !strchr(request->backup, '@') && request->mode != RESTORE_STANDBY;
	if (wants_newest && (request->mode == RESTORE_INSTANT || request->skips_damage))
		err = repo_backup_newest_check(t->target, &out->info, js_time_format, &cause);
	else if (!err && (wants_newest || request->at_ms))
		err = source_point_find(t, request->backup, request->at_ms, out, &cause);
	if (!err && (wants_newest || request->at_ms == POINT_LATEST))
		err = backup_vanished_check(t, &out->info, out->points.wall_ms, &cause);
	backup_target_close(t);
	if (err == OXE_RANGE)
		err = backup_point_refuse(out->target, &out->info, &cause, why);
	else if (err)
		why_set(why, err, "target \"%s\": %.400s", out->target, cause.text);
	else if (!out->info.is_complete)
		err = why_set(why, OXE_BUSY, "backup %.200s did not finish, so it cannot be restored",
			      request->backup);
	if (out->points.is_in_doubt)
		why->reason = "TimeInDoubt";
	if (err == OXE_NOENT || err == OXE_BUSY)
		why_hint(why, "see 'oxbow backup list --target %s'", out->target);
	/* An instant restore serves what it can, and a standby waits for a good backup. */
	if (!err && out->info.damaged_bytes && request->mode == RESTORE_FULL && !request->skips_damage) {
		char size[SIZE_TEXT_MAX];
		err = why_set(why, OXE_INVAL,
			      "backup %s@%s is damaged: a verification could not read %s of it. Nothing was "
			      "changed",
			      out->info.volume_name, out->info.name,
			      size_format(out->info.damaged_bytes, size));
		why_hint(
			why,
			"choose another from 'oxbow backup list --target %s', or restore the rest with "
			"--skip-damaged; if the target was repaired, run 'oxbow backup verify --quick' first",
			out->target);
	}
	return err || !request->keeps_id ? err : source_term_find(r, out, why);
}

int restore_source_id(struct restores *r, const struct restore_request *request, struct uuid *out,
		      struct node_why *why)
{
	struct restore_request any = *request;
	struct source source;
	/* A repeat is answered without the target. */
	const struct document *job = document_find_id(node_facts(r->node), DOCUMENT_JOB, &request->job_id);
	any.keeps_id = false;
	const int err = job ? 0 : source_find(r, &any, &source, why);
	if (!err)
		*out = job ? document_uuid(job->value, "volume") : source.info.volume_id;
	return err;
}

/* A backup's position is rounded up, and its own time chooses it too. */
static uint64_t point_ms_of(const struct restore_request *request, const struct source *source)
{
	return u64_min(source->points.wall_ms, u64_or(request->at_ms, POINT_LATEST));
}

static struct job job_for(const struct restore_request *request, const struct source *source,
			  const struct volume_io *io)
{
	const struct backup_info *info = &source->info;
	struct job job = {.id = request->job_id,
			  .volume_id = io->id,
			  .limit_bytes_per_s = request->limit_bytes_per_s,
			  .spec = js_object()};
	bool is_standby = request->mode == RESTORE_STANDBY;
	char *backup =
		mem_printf("%s%s%s", info->volume_name, is_standby ? "" : "@", is_standby ? "" : info->name);
	snprintf(job.kind, sizeof(job.kind), "%s", modes[request->mode].job);
	snprintf(job.subject, sizeof(job.subject), "%s", io->name);
	memcpy(job.target, source->target, sizeof(job.target));
	js_set_text(job.spec, "backup", backup);
	js_set_uuid(job.spec, "source_volume_id", &info->volume_id);
	js_set_text(job.spec, "requested_backup", request->backup);
	if (is_standby) {
		js_set_u64(job.spec, "interval_s", u64_or(request->interval_s, STANDBY_INTERVAL_S));
	} else {
		js_set_uuid(job.spec, "backup_id", &info->id);
		js_set_u64(job.spec, "backup_created_ms", incarnation_ms(INCARNATION_OF(info)));
		js_set_bool(job.spec, "skip_damaged", request->skips_damage);
	}
	if (request->at_ms)
		js_set_u64(job.spec, "at_ms", request->at_ms);
	if (request->at_ms || source->points.count) {
		js_set_time(job.spec, "point", point_ms_of(request, source) * NS_PER_MS);
		js_set_u64(job.spec, "point_count", source->points.count);
		js_set_u64(job.spec, "point_tag", source->points.tag >> POINT_TAG_SHIFT);
		js_set_u64(job.spec, "point_bytes", source->points.stored_bytes);
	}
	if (request->keeps_id)
		js_set_bool(job.spec, "keep_id", true);
	if (request->takes_settings) {
		char text[BACKUP_OPTIONS_SIZE];
		text_utf8(text, sizeof(text), info->options);
		js_set_text(job.spec, "settings", text);
		text_utf8(text, sizeof(text), info->schedule);
		js_set_text(job.spec, "origin", text);
	}
	free(backup);
	return job;
}

/* The snapshot from before an unfinished restore also undoes the job that takes over from it. */
static void safety_snapshot_inherit(struct restores *r, struct job *job)
{
	struct job earlier;
	if (restore_job_find(r, &job->volume_id, &earlier) && earlier.state != JOB_DONE &&
	    *document_text(earlier.spec, "safety_snapshot"))
		js_set_text(job->spec, "safety_snapshot", document_text(earlier.spec, "safety_snapshot"));
	job_clear(&earlier);
}

/* A repeat that adds or drops encryption must not succeed with the volume of an earlier attempt, whichever node has that. */
static int encryption_check(struct restores *r, const struct restore_volume *volume,
			    const struct uuid *earlier_id, struct node_why *why)
{
	const struct facts *facts = node_facts(r->node);
	const struct fact_volume *f = facts ? facts_volume(facts, earlier_id) : NULL;
	const struct fact_pool *pool;
	const char *other = NULL;
	const bool encrypts = volume->must_be_encrypted;
	char id[UUID_TEXT_LEN + 1];
	struct node_why ignored;
	struct volume_ref own;
	if (!encrypts && !volume->must_be_plain)
		return 0;
	if (f) {
		other = volume_key_is_set(&f->key) == encrypts ? NULL : f->name;
	} else if (volume_resolve(r->node, uuid_format(earlier_id, id), &own, &ignored) == 0) {
		other = volume_key_is_set(&own.local.volume.key) == encrypts ? NULL : own.name;
	} else if (facts) {
		list_for_each (pool, &facts->pools, link) {
			const struct fact_local *local = facts_local(facts, &pool->id, earlier_id);
			if (local && (local->master_key_id != 0) != encrypts)
				other = local->name;
		}
	}
	if (!other)
		return 0;
	why_set(why, OXE_EXISTS, "a volume named \"%s\" already exists, and is %sencrypted", other,
		encrypts ? "not " : "");
	why_hint(why, "choose another name, or delete it: oxbow volume delete %s", other);
	return OXE_EXISTS;
}

/* Creates the empty volume under a reserved name that follows from the wanted one, so that a repeated request finds what an interrupted one left. */
static int empty_volume_open(struct restores *r, const struct restore_volume *volume, struct volume_io *io,
			     struct node_why *why)
{
	const char *name = volume->spec.name;
	struct volume_spec spec = volume->spec;
	struct volume_ref left;
	snprintf(spec.name, sizeof(spec.name), INCOMPLETE_PREFIX "%.36s.%08x", name,
		 (uint32_t)hash_bytes(name, strlen(name)));
	int err = volume_resolve(r->node, spec.name, &left, why);
	if (!err && uuid_equal(&left.id, &spec.id)) {
		err = encryption_check(r, volume, &spec.id, why);
		return err ? err : volume_io_open(r->node, &spec.id, io, why);
	}
	if (!err)
		err = node_volume_delete(r->node, spec.name, why);
	if (!err || err == OXE_NOENT)
		err = volume->create(volume, &spec, why);
	if (err == OXE_EXISTS) { /* an earlier attempt's creation may have been stored only now */
		char id[UUID_TEXT_LEN + 1];
		struct node_why ignored;
		node_facts_catch_up(r->node);
		if (volume_resolve(r->node, uuid_format(&spec.id, id), &left, &ignored) == 0 &&
		    (strcmp(left.name, spec.name) == 0 || strcmp(left.name, name) == 0)) {
			err = why_set(why, OXE_NOTREADY, "an earlier attempt is creating volume \"%s\"",
				      name);
			why_hint(why, "repeat the command");
		}
	}
	return err ? err : volume_io_open(r->node, &spec.id, io, why);
}

/* It gets its name only after its marker and its settings, so no crash leaves an empty volume that looks restored. */
int restore_volume_create(struct restores *r, const struct restore_volume *volume, enum incomplete_kind kind,
			  const struct backup_info *backup, struct volume_io *io, struct node_why *why)
{
	char id[UUID_TEXT_LEN + 1];
	struct node_why ignored;
	int err = empty_volume_open(r, volume, io, why);
	if (err)
		return err;
	struct node_volume *v = mem_alloc(sizeof(*v));
	uuid_format(&io->id, id);
	err = backup ? volume_io_mark_dated(io, kind, INCARNATION_OF(backup), why)
		     : volume_io_mark(io, kind, &(struct uuid){0}, why);
	if (!err && io->size_bytes < volume->spec.size_bytes) { /* a repeated request found a later backup */
		err = volume_io_grow(io, volume->spec.size_bytes);
		err = err ? restore_volume_failed(io, err, why) : 0;
	}
	for (unsigned tries = 0; !err; tries++) { /* the volume's keeper changes its record too */
		err = volume->original ? backup_settings_apply(r->node, volume->original, &io->id, why) : 0;
		if (!err)
			err = node_volume_change(r->node, id, volume->spec.name, 0, v, why);
		if (err != OXE_DIFFERS || tries == RENAME_TRIES)
			break;
		err = 0;
	}
	free(v);
	if (!err)
		memcpy(io->name, volume->spec.name, sizeof(io->name));
	else if (!job_error_is_temporary(err) && err != OXE_DIFFERS)
		(void)!node_volume_delete(r->node, id, &ignored);
	return err;
}

/* Of the master key that the backup's volume had. False: it was not encrypted. */
static bool backup_master_key(const struct backup_info *backup, char name[POOL_NAME_MAX + 1])
{
	return backup_option_get(backup, "master_key", name, POOL_NAME_MAX + 1) && pool_name_check(name) == 0;
}

static int volume_create_marked(struct restores *r, const struct restore_request *request,
				const struct restore_volume *volume, const struct source *source,
				struct volume_io *io, struct node_why *why)
{
	struct restore_volume sized = *volume;
	char size[SIZE_TEXT_MAX];
	sized.spec.size_bytes = u64_or(volume->spec.size_bytes, source->size_bytes);
	sized.spec.lba_bytes = source->info.block_bytes;
	sized.original = request->takes_settings ? &source->info : NULL;
	if (!backup_master_key(&source->info, sized.master_key))
		sized.master_key[0] = '\0';
	if (sized.spec.size_bytes < source->size_bytes)
		return why_set(why, OXE_INVAL,
			       "the volume must be at least as large as the backup, which is %s",
			       size_format(source->size_bytes, size));
	return restore_volume_create(r, &sized, modes[request->mode].marker, &source->info, io, why);
}

int restore_earlier_volume_open(struct restores *r, const struct restore_volume *volume, struct volume_io *io,
				struct node_why *why)
{
	const struct volume_spec *spec = &volume->spec;
	char id[UUID_TEXT_LEN + 1];
	struct volume_ref v;
	struct volume_requests requests;
	node_volume_requests(r->node, &spec->id, &requests);
	int err = volume_resolve(r->node, uuid_format(&spec->id, id), &v, why);
	if (!err && incomplete_name_is(v.name))
		return OXE_NOENT;					      /* its creation is repeated */
	if (!err && !request_digests_agree(&requests.made, &spec->request)) { /* made since the API looked */
		why_set(why, OXE_EXISTS, "this id belongs to volume \"%s\"", v.name);
		why_hint(why, "use a new id");
		return OXE_EXISTS;
	}
	if (err == OXE_NOENT)
		err = volume_resolve(r->node, spec->name, &v, why);
	if (!err)
		err = volume_io_open(r->node, &v.id, io, why);
	/* A finished volume is refused by the caller, for its name. */
	return !err && volume_io_is_marked(io) ? encryption_check(r, volume, &v.id, why) : err;
}

/* Tells a running instant restore that what the target lacks is lost. Only such a repeat may cost sectors that a client has written. */
static int absent_give_up(struct restores *r, struct job *job, struct node_why *why)
{
	static const char *const keys[] = {"skip_damaged", "loses_partial_blocks"};
	int err = 0;
	for (size_t i = 0; !err && i < ARRAY_COUNT(keys); i++) {
		js_set_bool(job->spec, keys[i], true);
		err = jobs_spec_set(r->jobs, &job->id, keys[i], js_copy(js_get(job->spec, keys[i])), why);
	}
	if (err && err != OXE_BUSY)
		job_clear(job);
	return err == OXE_BUSY ? 0 : err; /* it has ended meanwhile */
}

/* For a request that repeats or resumes an earlier one. Saying nothing of encryption asks for that of the backup's volume. */
static int repeat_encryption_check(struct restores *r, const struct restore_volume *volume,
				   const struct backup_info *backup, const struct uuid *earlier_id,
				   struct node_why *why)
{
	char key[POOL_NAME_MAX + 1];
	if (volume->must_be_encrypted || volume->must_be_plain)
		return encryption_check(r, volume, earlier_id, why);
	const struct restore_volume implied = {.must_be_encrypted = backup_master_key(backup, key)};
	int err = encryption_check(r, &implied, earlier_id, why);
	if (err)
		why_hint(why, "the backup is of an encrypted volume; add --no-encrypt to accept this one, or "
			      "use another name and id");
	return err;
}

static int date_check(const struct volume_io *io, const struct backup_info *backup, struct node_why *why)
{
	if (!restore_backup_is_another(io, backup))
		return 0;
	why_set(why, OXE_EXISTS,
		"volume \"%s\" was created from another backup, which had the same id as this one", io->name);
	why_hint(why, "restore under another name, or delete it first: oxbow volume delete %s", io->name);
	return OXE_EXISTS;
}

/* Before a new job. A full restore starts again unless the marker proves that its position is of this backup, not of a deleted one with its id. */
static int resume_prepare(struct volume_io *io, const struct backup_info *backup, struct node_why *why)
{
	if (io->marker.kind != INCOMPLETE_RESTORE || !io->marker.done_bytes ||
	    volume_io_date_compare(io, INCARNATION_OF(backup)) == MARKER_DATE_SAME)
		return 0;
	int err = volume_io_checkpoint(io, 0);
	return err ? restore_volume_failed(io, err, why) : 0;
}

/* Also if its last job has gone on to the points that follow that backup. */
static bool marker_is_of(struct restores *r, const struct volume_io *io, const struct backup_info *backup)
{
	struct job job;
	const bool has_job = restore_job_find(r, &io->id, &job);
	const struct uuid replay_id = restore_job_replay_id(&job);
	const struct uuid id = has_job && uuid_equal(&io->marker.source_id, &replay_id)
				       ? restore_job_backup(&job).id
				       : io->marker.source_id;
	job_clear(&job);
	return uuid_equal(&id, &backup->id);
}

static int new_locked(struct restores *r, const struct restore_wanted *wanted,
		      const struct restore_request *request, const struct restore_volume *volume,
		      const struct source *source, bool *created, struct job *out, struct node_why *why)
{
	struct volume_io io = {0};
	int err = backup_target_restore_note(r->backups, source->target, &source->info.volume_id, why);
	if (err)
		return err;
	err = restore_earlier_volume_open(r, volume, &io, why);
	if (err == OXE_NOENT)
		err = node_meta_is_usable(r->node)
			      ? volume_create_marked(r, request, volume, source, &io, why)
			      : node_meta_away(r->node, why);
	if (err)
		return err;
	enum incomplete_kind kind =
		incomplete_is_instant(io.marker.kind) ? INCOMPLETE_INSTANT : io.marker.kind;
	bool is_ours = volume_io_is_marked(&io) && kind == modes[request->mode].marker &&
		       (request->mode == RESTORE_STANDBY || marker_is_of(r, &io, &source->info));
	err = is_ours && kind != INCOMPLETE_STANDBY ? date_check(&io, &source->info, why) : 0;
	if (err)
		return err;
	if (is_ours && active_job_find(r, &io.id, out)) {
		const struct uuid followed_id = document_uuid(out->spec, "source_volume_id");
		if (uuid_equal(&followed_id, &source->info.volume_id) &&
		    (restore_job_point_ms(out) == point_ms_of(request, source) ||
		     (!request->at_ms && !document_u64(out->spec, "at_ms") &&
		      document_is(out->spec, "requested_backup", request->backup))))
			return kind == INCOMPLETE_INSTANT && request->skips_damage
				       ? absent_give_up(r, out, why)
				       : 0;
		job_clear(out);
		is_ours = false;
	}
	if (!is_ours) {
		why_set(why, OXE_EXISTS, "a volume named \"%s\" already exists", io.name);
		if (kind == INCOMPLETE_INSTANT)
			why_hint(why, "to resume its restore, name the same backup and add --instant");
		else
			why_hint(why, "choose another name, or replace its content with --into %s", io.name);
		return OXE_EXISTS;
	}
	err = repeat_encryption_check(r, volume, &source->info, &io.id, why);
	if (!err && kind == INCOMPLETE_RESTORE) /* a position in another job's points is of no use */
		err = volume_io_mark(&io, kind, &source->info.id, why);
	if (!err)
		err = resume_prepare(&io, &source->info, why);
	if (!err)
		err = history_note_restore(r->node, &io.id, source->target, &source->info,
					   source->points.wall_ms, why);
	if (!err && !request->keeps_id && kind != INCOMPLETE_STANDBY)
		err = history_note_copy(r->node, &io.id, &source->info.volume_id, why);
	if (!err && request->keeps_id && !uuid_equal(&io.id, &source->info.volume_id)) {
		err = why_set(why, OXE_EXISTS, "volume \"%s\" already exists, with an id of its own",
			      io.name);
		why_hint(why, "choose another name, or delete it: oxbow volume delete %s", io.name);
	}
	if (!err && request->keeps_id && request->mode != RESTORE_STANDBY) {
		const struct term term = term_next(r->node, &io.id, &source->term, &request->job_id);
		err = term_take(r->node, &io.id, &term, why);
	}
	if (err)
		return err;
	struct standby_snapshot applied;
	if (request->mode == RESTORE_STANDBY && !js_get(history_record(r->node, &io.id), "standby_job") &&
	    standby_snapshot_find(r->node, &io.id, &applied, why) == 0 && !uuid_is_nil(&applied.id) &&
	    (err = history_note_name_follows(r->node, &io.id, why)) != 0) /* the metastore has forgotten it */
		return err;
	if (request->keeps_id)
		restore_claim_follow(r, &io.id, &source->info);
	struct job job = job_for(request, source, &io);
	safety_snapshot_inherit(r, &job);
	struct job earlier;
	if (restore_job_find(r, &io.id, &earlier) && uuid_equal(&io.id, &source->info.volume_id) &&
	    (js_true(js_get(earlier.spec, "keep_id")) || strcmp(earlier.kind, "demote") == 0))
		js_set_bool(job.spec, "keep_id", true);
	job_clear(&earlier);
	if (request->mode == RESTORE_STANDBY && (err = history_note_standby(r->node, &job, why)) != 0) {
		job_clear(&job);
		return err;
	}
	*created = true;
	return job_submit(r, wanted, &job, out, why);
}

/* Whether the request names the job's target and backup, by any words. */
static bool source_is(struct restores *r, const struct job *job, const struct restore_wanted *wanted)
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

/* The backup of an instant restore is gone, so only its job says what the request names. `refusal` stands if there is no such job. */
static int lost_backup_give_up(struct restores *r, const struct restore_wanted *wanted, int refusal,
			       bool *created, struct job *out, struct node_why *why)
{
	struct node_why ignored;
	struct volume_ref v;
	struct volume_io io;
	if (volume_resolve(r->node, wanted->new_name, &v, &ignored) || !restore_job_find(r, &v.id, out))
		return refusal;
	if (strcmp(out->kind, wanted->kind) != 0 || out->state == JOB_DONE || !source_is(r, out, wanted)) {
		job_clear(out);
		return refusal;
	}
	if (!job_has_ended(out))
		return absent_give_up(r, out, why);

	struct job job = {.id = *wanted->job_id, .volume_id = v.id, .spec = js_copy(out->spec)};
	memcpy(job.kind, out->kind, sizeof(job.kind));
	memcpy(job.target, out->target, sizeof(job.target));
	snprintf(job.subject, sizeof(job.subject), "%s", v.name);
	js_set_bool(job.spec, "skip_damaged", true);
	js_set_bool(job.spec, "loses_partial_blocks", true);
	job_clear(out);
	int err = volume_io_open(r->node, &v.id, &io, why);
	*created = !err && incomplete_is_instant(io.marker.kind);
	if (*created)
		return job_submit(r, wanted, &job, out, why);
	js_free(job.spec);
	return err ? err : refusal;
}

static int new_or_repeat(struct restores *r, const struct restore_request *request,
			 const struct restore_volume *volume, bool *created, struct job *out,
			 struct node_why *why)
{
	struct restore_wanted wanted = {.job_id = &request->job_id,
					.kind = modes[request->mode].job,
					.new_name = volume->spec.name,
					.target = request->target,
					.backup = request->backup,
					.at_ms = request->at_ms};
	const bool may_give_up = request->mode == RESTORE_INSTANT && request->skips_damage;
	struct source source;
	*created = false;
	int err = restore_repeat_find(r, &wanted, out, why);
	if (err != OXE_NOENT)
		return err;
	if (restore_finished_find(r, &wanted, &volume->spec.id, out))
		return 0;
	if (incomplete_name_is(volume->spec.name))
		return why_set(why, OXE_INVAL, "names that start with \"%s\" are reserved",
			       INCOMPLETE_PREFIX);
	const int source_err = source_find(r, request, &source, why);
	if (source_err && !(source_err == OXE_NOENT && may_give_up))
		return source_err;
	const struct node_why source_why = *why;
	wanted.has_sought_source = true;
	wanted.source = source_err ? NULL : &source.info;
	err = request_lock(r, &wanted, out, why);
	if (err == OXE_NOENT) {
		*why = source_why;
		err = source_err ? source_err
				 : new_locked(r, &wanted, request, volume, &source, created, out, why);
		if (err == OXE_EXISTS && !*created &&
		    restore_finished_find(r, &wanted, &volume->spec.id, out))
			err = 0; /* it has finished meanwhile */
		else if (may_give_up && !*created && (source_err || err == OXE_EXISTS) &&
			 strchr(request->backup, '@'))
			err = lost_backup_give_up(r, &wanted, err, created, out, why);
	}
	fmutex_unlock(&r->lock);
	return err;
}

int restore_new(struct restores *r, const struct restore_request *request,
		const struct restore_volume *volume, bool *created, struct job *out, struct node_why *why)
{
	int err = new_or_repeat(r, request, volume, created, out, why);
	if (err || *created)
		return err;
	/* The target is not asked, because the backup may be gone. An order to a running instant restore implies nothing. */
	struct backup_info backup = {0};
	if (request->mode != RESTORE_INSTANT || !request->skips_damage)
		snprintf(backup.options, sizeof(backup.options), "%s", document_text(out->spec, "settings"));
	err = repeat_encryption_check(r, volume, &backup, &out->volume_id, why);
	if (err)
		job_clear(out);
	return err;
}

void restore_job_snapshot(const struct uuid *job_id, const char *prefix, struct uuid *id,
			  char name[POOL_NAME_MAX + 1])
{
	char text[UUID_TEXT_LEN + 1];
	*id = uuid_derive(job_id);
	snprintf(name, POOL_NAME_MAX + 1, "%s-%.8s", prefix, uuid_format(id, text));
}

static int safety_snapshot_take(struct restores *r, const struct volume_io *io, const struct uuid *job_id,
				char name[POOL_NAME_MAX + 1], struct node_why *why)
{
	char text[UUID_TEXT_LEN + 1];
	struct node_snapshot snapshot;
	struct uuid id;
	uint64_t pause_ns;
	bool created;
	restore_job_snapshot(job_id, "before-restore", &id, name);
	return node_snapshot_create(r->node, uuid_format(&io->id, text), &id, name, &created, &pause_ns,
				    &snapshot, why);
}

static int into_locked(struct restores *r, const struct restore_wanted *wanted,
		       const struct restore_request *request, const struct uuid *volume_id,
		       const struct source *source, struct job *out, struct node_why *why)
{
	char safety[POOL_NAME_MAX + 1] = "";
	struct volume_io io;
	int err = volume_io_open(r->node, volume_id, &io, why);
	if (!err)
		err = volume_free_check(r, &io, why);
	if (!err && incomplete_is_instant(io.marker.kind)) {
		err = why_set(why, OXE_BUSY,
			      "volume \"%s\" may hold clients' writes, and cannot be snapshotted before its "
			      "instant restore has finished",
			      io.name);
		why_hint(why, "resume that (see 'oxbow volume why %s'), or delete the volume", io.name);
	}
	if (!err)
		err = date_check(&io, &source->info, why);
	if (!err)
		err = resume_prepare(&io, &source->info, why);
	if (!err)
		err = absent_hosts_fence(r->node, &io, "replace the content of", why);
	if (!err)
		err = backup_target_restore_note(r->backups, source->target, &source->info.volume_id, why);
	if (!err)
		err = history_note_restore_into(r->node, &io.id, source->target, &source->info, why);
	/* What an unfinished restore left is not worth keeping, and the snapshot from before that is still there. */
	if (!err && !volume_io_is_marked(&io))
		err = safety_snapshot_take(r, &io, &request->job_id, safety, why);
	if (!err)
		err = volume_io_mark_undoable(&io, INCOMPLETE_RESTORE, &source->info.id, why);
	if (err)
		return err;
	struct job job = job_for(request, source, &io);
	js_set_text(job.spec, "safety_snapshot", *safety ? safety : NULL);
	if (backup_master_key(&source->info, (char[POOL_NAME_MAX + 1]){0}))
		js_set_bool(job.spec, "was_encrypted", true);
	if (!*safety)
		safety_snapshot_inherit(r, &job);
	return job_submit(r, wanted, &job, out, why);
}

int restore_into(struct restores *r, const struct restore_request *request, const char *volume_ref,
		 int (*may_grow)(void *ctx, uint64_t size_bytes, struct node_why *why), void *ctx,
		 bool *created, struct job *out, struct node_why *why)
{
	struct restore_wanted wanted = {.job_id = &request->job_id,
					.kind = "restore",
					.volume_ref = volume_ref,
					.target = request->target,
					.backup = request->backup,
					.at_ms = request->at_ms};
	struct source source;
	struct volume_ref v;
	struct volume_io io;
	assert(request->mode == RESTORE_FULL);
	*created = false;
	int err = restore_repeat_find(r, &wanted, out, why);
	if (err != OXE_NOENT)
		return err;
	err = volume_resolve(r->node, volume_ref, &v, why);
	if (!err)
		err = volume_io_open(r->node, &v.id, &io, why);
	if (!err)
		err = source_find(r, request, &source, why);
	if (!err && source.info.block_bytes != io.lba_bytes) {
		err = why_set(why, OXE_INVAL,
			      "volume \"%s\" has logical blocks of %u bytes, and the backup of %u", io.name,
			      io.lba_bytes, source.info.block_bytes);
		why_hint(why, "restore it into a new volume");
	}
	if (!err && source.size_bytes > io.size_bytes)
		err = may_grow(ctx, source.size_bytes, why);
	if (err)
		return err;
	wanted.has_sought_source = true;
	wanted.source = &source.info;
	err = request_lock(r, &wanted, out, why);
	*created = err == OXE_NOENT;
	if (*created)
		err = into_locked(r, &wanted, request, &io.id, &source, out, why);
	fmutex_unlock(&r->lock);
	return err;
}

/* ---- revert ---- */

static int snapshot_of_volume(struct node *n, const struct volume_io *io, const char *snapshot,
			      struct node_snapshot *out, struct node_why *why)
{
	char id[UUID_TEXT_LEN + 1];
	char *ref = strchr(snapshot, '@') ? mem_strdup(snapshot)
					  : mem_printf("%s@%s", uuid_format(&io->id, id), snapshot);
	int err = node_snapshot_get(n, ref, out, why);
	free(ref);
	if (!err && !uuid_equal(&out->info.volume_id, &io->id))
		return why_set(why, OXE_NOENT, "volume \"%s\" has no snapshot \"%.80s\"", io->name, snapshot);
	return err ? err : snapshot_marker_check(io->name, out->info.name, why);
}

static struct job revert_job(const struct restore_wanted *wanted, const struct volume_io *io,
			     const struct uuid *source_id, struct latest_revert latest)
{
	struct job job = {.id = *wanted->job_id, .kind = "revert", .volume_id = io->id, .spec = js_object()};
	js_set_uuid(job.spec, "snapshot_id", source_id);
	if (!uuid_is_nil(&latest.earlier_id))
		js_set_uuid(job.spec, "earlier_entry", &latest.earlier_id);
	if (!uuid_is_nil(&latest.entry_id))
		js_set_uuid(job.spec, "kept_entry", &latest.entry_id);
	return job;
}

static int revert_locked(struct restores *r, const struct restore_wanted *wanted,
			 const struct uuid *volume_id, struct latest_revert latest, struct job *out,
			 struct node_why *why)
{
	struct node_snapshot s;
	struct volume_io io;
	int err = volume_io_open(r->node, volume_id, &io, why);
	if (!err)
		err = snapshot_of_volume(r->node, &io, wanted->snapshot, &s, why);
	if (!err)
		err = volume_free_check(r, &io, why);
	if (err)
		return err;

	/* A pool goes back to any snapshot in one step, but takes its size. */
	if (!uuid_is_nil(&io.pool_id) && s.info.size_bytes >= io.size_bytes) {
		if (!volume_io_is_marked(&io))
			return why_set(why, OXE_BUSY, "volume \"%s\" was in use; try again", io.name);
		err = latest_revert_set(r->node, volume_id, latest, why);
		if (!err)
			err = volume_io_mark(&io, INCOMPLETE_REVERT, &(struct uuid){0}, why);
		if (err)
			return err;
		err = volume_io_revert(&io, &s.info.id);
		if (!err)
			err = volume_io_complete(&io);
		return err ? restore_volume_failed(&io, err, why) : 0;
	}
	err = volume_io_mark_undoable(&io, INCOMPLETE_REVERT, &s.info.id, why);
	if (err)
		return err;
	struct job job = revert_job(wanted, &io, &s.info.id, latest);
	snprintf(job.subject, sizeof(job.subject), "%s@%s", io.name, s.info.name);
	js_set_text(job.spec, "snapshot", s.info.name);
	js_set_u64(job.spec, "snapshot_created_ms", incarnation_ms(INCARNATION_OF(&s.info)));
	return job_submit(r, wanted, &job, out, why);
}

/* A mistyped command is to cost no host its lease, so the snapshot must be known to exist. */
static int revert_hosts_fence(struct node *n, const struct uuid *volume_id, const char *snapshot,
			      struct node_why *why)
{
	struct node_snapshot s;
	struct volume_io io;
	int err = volume_io_open(n, volume_id, &io, why);
	if (!err)
		err = snapshot_of_volume(n, &io, snapshot, &s, why);
	if (err == OXE_NOENT) /* the revert says so, unless it is a repeat */
		return 0;
	return err ? err : absent_hosts_fence(n, &io, "revert", why);
}

/* False for a repeat, and a volume whose content is incomplete. */
static bool revert_discards(struct node *n, const struct volume_ref *v, const struct uuid *head_id)
{
	struct node_why ignored;
	if (v->ops->is_cluster_wide ? replicated_revert_is_repeat(n, &v->id, head_id)
				    : uuid_equal(&v->local.volume.head_id, head_id))
		return false;
	return volume_complete_check(n, &v->id, v->name, "revert", &ignored) == 0;
}

/* An instant revert gives the volume its snapshot's size, so one that has grown is reverted by copying. */
static bool revert_would_shrink(struct node *n, const struct volume_ref *v, const char *snapshot,
				const struct uuid *head_id)
{
	struct node_snapshot target;
	struct volume_io io;
	struct node_why ignored; /* the revert says what is wrong with the request */
	return revert_discards(n, v, head_id) && volume_io_open(n, &v->id, &io, &ignored) == 0 &&
	       snapshot_of_volume(n, &io, snapshot, &target, &ignored) == 0 &&
	       target.info.size_bytes < io.size_bytes;
}

/* After a call that may have suspended. */
static int volume_again(struct node *n, struct volume_ref *v, struct node_why *why)
{
	const struct uuid id = v->id;
	const int err = volume_resolve(n, v->text, v, why);
	return err || uuid_equal(&v->id, &id) ? err : why_set(why, OXE_NOENT, "the volume was just deleted");
}

/* Resolves `v` again. The entry becomes the latest before the revert, so that no crash leaves an older one in its place. */
static int discarded_keep(struct restores *r, struct volume_ref *v, const char *snapshot,
			  const struct uuid *head_id, bool keeps, struct latest_revert latest,
			  struct node_why *why)
{
	struct node_snapshot target;
	struct volume_io io;
	int err = volume_io_open(r->node, &v->id, &io, why);
	if (!err)
		err = snapshot_of_volume(r->node, &io, snapshot, &target, why);
	if (err || !revert_discards(r->node, v, head_id))
		return err == OXE_NOENT ? 0 : err;
	if (engines_open_count(node_engines(r->node), &v->id) > 0) {
		why_set(why, OXE_BUSY, "cannot revert volume \"%s\" while it is in use", v->name);
		why_hint(why, "disconnect its clients first; see 'oxbow volume clients %s'", v->name);
		return OXE_BUSY;
	}
	if (keeps && strcmp(target.info.name, REVERT_SNAPSHOT) != 0)
		err = revert_trash(r, &io, &latest.entry_id, why);
	if (!err)
		err = latest_revert_set(r->node, &io.id, latest, why);
	return err ? err : volume_again(r->node, v, why);
}

/* Resolves `v` again. The revert itself says what is wrong with the request. */
static int points_prepare(struct restores *r, struct volume_ref *v, const char *snapshot,
			  struct node_why *why)
{
	struct node_snapshot target;
	struct volume_io io;
	const struct uuid id = v->id;
	if (!point_sender_find(r->backups, &id))
		return 0;
	if (volume_io_open(r->node, &id, &io, why) == 0 &&
	    snapshot_of_volume(r->node, &io, snapshot, &target, why) == 0)
		point_revert_note(r->backups, &io, &target.info.id);
	return volume_again(r->node, v, why);
}

int restore_revert(struct restores *r, const char *volume_ref, const char *snapshot,
		   const struct uuid *head_id, bool purges, struct job *out, struct node_why *why)
{
	const struct restore_wanted wanted = {
		.job_id = head_id, .kind = "revert", .volume_ref = volume_ref, .snapshot = snapshot};
	const struct document *earlier = document_find_id(node_facts(r->node), DOCUMENT_JOB, head_id);
	struct volume_ref v;
	if (earlier && document_is(earlier->value, "kind", wanted.kind))
		return restore_repeat_find(r, &wanted, out, why);
	*out = (struct job){0};
	struct volume_requests requests = {0};
	int err = volume_resolve(r->node, volume_ref, &v, why);
	if (!err) {
		node_volume_requests(r->node, &v.id, &requests);
		err = volume_resolve(r->node, volume_ref, &v, why);
	}
	const bool is_new = uuid_is_nil(&requests.revert_id) || !uuid_equal(&requests.revert_id, head_id);
	if (!err && is_new && !v.ops->is_cluster_wide && revert_discards(r->node, &v, head_id))
		err = absent_guest_check(r->node, &v.id, v.name, why);
	if (!err && is_new && node_lease_is_attached(r->node, &v.id))
		err = revert_hosts_fence(r->node, &v.id, snapshot, why);
	if (err)
		return err;
	const struct uuid volume_id = v.id;
	const struct latest_revert latest = latest_revert_next(r->node, &volume_id);
	const bool keeps = !purges && node_facts(r->node) && trash_keep_s(node_facts(r->node));
	err = volume_again(r->node, &v, why);
	if (!err && is_new && (keeps || !uuid_equal(&latest.earlier_id, &latest.entry_id)))
		err = discarded_keep(r, &v, snapshot, head_id, keeps, latest, why);
	if (!err && is_new)
		err = points_prepare(r, &v, snapshot, why);
	if (err)
		return err;
	bool needs_more =
		v.ops->is_cluster_wide || volume_complete_check(r->node, &v.id, v.name, "revert", why);
	const bool would_shrink = is_new && revert_would_shrink(r->node, &v, snapshot, head_id);
	if (would_shrink) {
		err = OXE_BUSY;
		needs_more = true;
	} else if ((err = volume_again(r->node, &v, why)) == 0) {
		struct node_volume *reverted = mem_alloc(sizeof(*reverted));
		err = v.ops->revert(&v, snapshot, head_id, reverted, why);
		free(reverted);
	}
	if (err && !job_error_is_temporary(err)) /* it has not happened */
		(void)!latest_revert_set(r->node, &volume_id,
					 (struct latest_revert){latest.entry_id, latest.earlier_id},
					 &(struct node_why){0});
	if (err != OXE_BUSY || !needs_more)
		return err;
	/* A client that left before the next check would turn this into a revert by copying. */
	struct incomplete marker;
	if (!would_shrink && engines_is_open(node_engines(r->node), &v.id) &&
	    !engines_incomplete_get(node_engines(r->node), &v.id, &marker))
		return err;
	err = request_lock(r, &wanted, out, why);
	if (err == OXE_NOENT)
		err = revert_locked(r, &wanted, &v.id, latest, out, why);
	fmutex_unlock(&r->lock);
	return err;
}

/* ---- undoing a revert ---- */

/* With r->lock. */
static int undo_check(struct restores *r, const char *volume_ref, struct volume_io *io, struct node_why *why)
{
	struct volume_ref v;
	int err = volume_resolve(r->node, volume_ref, &v, why);
	if (!err)
		err = volume_io_open(r->node, &v.id, io, why);
	if (!err)
		err = volume_free_check(r, io, why);
	if (!err && volume_io_can_undo(&io->marker))
		return why_set(
			why, OXE_NOTREADY,
			"an interrupted change of volume \"%s\" is being taken back; try again in a minute",
			io->name);
	return err ? err : volume_complete_check(r->node, &io->id, io->name, "undo the revert of", why);
}

static int undo_locked(struct restores *r, const struct restore_wanted *wanted, const struct uuid *volume_id,
		       const struct uuid *entry_id, uint64_t entry_bytes, bool purges, struct job *out,
		       struct node_why *why)
{
	struct volume_io io;
	struct latest_revert latest = latest_revert_next(r->node, volume_id);
	int err = undo_check(r, uuid_format(volume_id, (char[UUID_TEXT_LEN + 1]){0}), &io, why);
	if (!err &&
	    uuid_is_nil(
		    &latest.earlier_id)) { /* or the entry of a failed attempt would pass for the latest */
		latest = (struct latest_revert){*entry_id, rt_random_uuid(node_rt(r->node))};
		err = latest_revert_set(r->node, volume_id, (struct latest_revert){.entry_id = *entry_id},
					why);
	}
	if (!err)
		err = absent_hosts_fence(r->node, &io, "revert", why);
	if (!err && !purges)
		err = revert_trash(r, &io, &latest.entry_id, why);
	if (!err)
		err = volume_io_mark_undoable(&io, INCOMPLETE_REVERT, entry_id, why);
	if (err)
		return err;
	struct job job = revert_job(wanted, &io, entry_id, latest);
	snprintf(job.subject, sizeof(job.subject), "%s", io.name);
	js_set_u64(job.spec, "entry_bytes", entry_bytes);
	return job_submit(r, wanted, &job, out, why);
}

int restore_revert_undo(struct restores *r, const char *volume_ref, const char *undone, undo_entry_fn *find,
			void *ctx, const struct uuid *head_id, bool purges, struct job *out,
			struct node_why *why)
{
	const struct restore_wanted wanted = {
		.job_id = head_id, .kind = "revert", .volume_ref = volume_ref, .undone = undone};
	struct volume_requests requests;
	struct volume_io io;
	struct uuid entry_id;
	uint64_t entry_bytes;
	int err = request_lock(r, &wanted, out, why);
	const bool is_new = err == OXE_NOENT;
	if (is_new)
		err = undo_check(r, volume_ref, &io, why);
	fmutex_unlock(&r->lock); /* `find` may wait for other nodes */
	if (err || !is_new)
		return err;
	node_volume_requests(r->node, &io.id, &requests);
	err = find(ctx, &io, &requests.undo_entry_id, &entry_id, &entry_bytes);
	if (err)
		return err;
	err = request_lock(r, &wanted, out, why);
	if (err == OXE_NOENT)
		err = undo_locked(r, &wanted, &io.id, &entry_id, entry_bytes, purges, out, why);
	fmutex_unlock(&r->lock);
	return err;
}

int restore_snapshot_check(struct restores *r, const char *snapshot_ref, struct node_why *why)
{
	struct standby_snapshot applied;
	struct incomplete marker;
	struct node_snapshot s;
	struct node_why ignored;
	if (node_snapshot_get(r->node, snapshot_ref, &s, &ignored) ||
	    !engines_incomplete_get(node_engines(r->node), &s.info.volume_id, &marker) ||
	    marker.kind != INCOMPLETE_STANDBY ||
	    standby_snapshot_find(r->node, &s.info.volume_id, &applied, &ignored) ||
	    (!uuid_equal(&applied.id, &s.info.id) && !standby_snapshot_is_held(r, &s)))
		return 0;
	why_set(why, OXE_BUSY,
		uuid_equal(&applied.id, &s.info.id)
			? "this snapshot holds the last backup that standby \"%s\" applied"
			: "this snapshot holds a run that the group of standby \"%s\" may need",
		s.volume_name);
	why_hint(why, "it is replaced by the next backup, and deleted by 'oxbow volume promote %s'",
		 s.volume_name);
	return OXE_BUSY;
}
