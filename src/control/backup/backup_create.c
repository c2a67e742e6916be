/*
 * backup_create.c: the job that makes a backup. See backup.h.
 *
 *     spec         name, origin, snapshot (its id), takes_snapshot, keeps_snapshot, skip_damaged, verify_percent, keeps_failure,
 *                  verify_day, overdue_s, group_size, has_position, group_ms, beside_points, request_digest
 *     checkpoint   once the snapshot exists: content, created_wall_ns, size_bytes; at the end also the bytes read, sent, resumed and damaged,
 *                  and what its check has found for the last-backup record
 *
 * What has been sent is known to the target alone, so another node resumes from there.
 */
#include "control/backup/backup_impl.h"

#include "base/prng.h"
#include "control/access/access.h"
#include "control/backup/backup_history.h"
#include "control/backup/backup_schedules.h"
#include "control/backup/backup_settings.h"
#include "control/backup/backup_term.h"
#include "control/backup/point_sender.h"
#include "control/volume/master_keys.h"
#include "data/export/engine_incomplete.h"

#include <stdio.h>

#define SNAPSHOT_WAIT_NS   (10 * NS_PER_S)
#define NAME_PATIENCE_NS   NS_PER_S
#define VOLUME_BACKUPS_MAX 8u /* unfinished; each holds a snapshot */
#define ID_VERSION_BYTE	   6
#define ID_VERSION	   0x70u /* of the ids of our own snapshots whose time counts (snapshot_content_id) */

/* ---- requests ---- */

struct rivals {
	const struct job *job;
	uint32_t count;
	struct node_why *why;
	int err;
};

static bool rival_count(void *ctx, const struct job *other)
{
	struct rivals *r = ctx;
	char id[UUID_TEXT_LEN + 1];
	if (other->state >= JOB_ENDING || other->is_cancel_requested || strcmp(other->kind, "backup") != 0 ||
	    !uuid_equal(&other->volume_id, &r->job->volume_id) || uuid_equal(&other->id, &r->job->id))
		return true;
	if (strcmp(other->target, r->job->target) == 0 &&
	    document_is(other->spec, "name", document_text(r->job->spec, "name"))) {
		r->err = why_set(r->why, OXE_EXISTS, "backup %s is already in progress", other->subject);
		why_hint(r->why, "follow it with 'oxbow job watch %s'", uuid_format(&other->id, id));
	} else if (++r->count == VOLUME_BACKUPS_MAX) {
		r->err = why_set(
			r->why, OXE_BUSY,
			"cannot start backup %s: the volume has %u unfinished backups, which is the limit",
			r->job->subject, VOLUME_BACKUPS_MAX);
		why_hint(r->why, "see what they wait for with 'oxbow job list'");
	}
	return !r->err;
}

/* A backup holds the volume's plaintext under the target's own key, so the target must have one. */
static int encryption_check(struct node *n, const struct job *job, struct node_why *why)
{
	char id[UUID_TEXT_LEN + 1];
	struct node_volume *v = mem_alloc(sizeof(*v));
	int err = node_volume_get(n, uuid_format(&job->volume_id, id), v, why);
	const struct document *target = document_find(node_facts(n), DOCUMENT_TARGET, job->target);
	if (!err && volume_key_is_set(&v->info.key) && target &&
	    !js_true(js_get(target->value, "is_encrypted"))) {
		err = why_set(why, OXE_INVAL, "volume \"%s\" is encrypted, and target %s is not",
			      v->info.name, job->target);
		why_hint(why, "use a target that was added with --passphrase-file");
	}
	free(v);
	return err;
}

/* Fills in the job's volume and subject. */
static int request_resolve(struct node *n, const struct backup_request *request, struct job *job,
			   struct node_why *why)
{
	struct volume_ref v;
	int err = volume_resolve(n, request->volume, &v, why);
	if (err)
		return err;
	job->volume_id = v.id;
	snprintf(job->subject, sizeof(job->subject), "%s@%s", v.name, request->name);
	const struct fact_volume *f = facts_volume(node_facts(n), &v.id);
	const bool is_marked = f ? f->is_incomplete
				 : !request->snapshot && engines_incomplete_get(node_engines(n), &v.id,
										&(struct incomplete){0});
	if (is_marked && history_is_standby(n, &v.id)) {
		why_set(why, OXE_BUSY, "cannot back up volume \"%s\": it is a standby", v.name);
		why_hint(why, "back up its source instead, in the cluster where that is active");
		return OXE_BUSY;
	}
	if (f && f->is_incomplete) {
		why_set(why, OXE_BUSY, "cannot back up volume \"%s\" while it is being restored", v.name);
		why_hint(why, "see 'oxbow job list'");
		return OXE_BUSY;
	}
	if (!f || uuid_equal(&f->home_id, node_id(n)))
		return 0;
	return replicated_elsewhere(n, f, why);
}

static int snapshot_find_named(struct node *n, const struct uuid *volume_id, const char *name,
			       struct incarnation *out, struct node_why *why)
{
	char id[UUID_TEXT_LEN + 1], ref[NODE_NAME_SIZE + POOL_NAME_MAX + 2];
	struct node_snapshot s;
	struct volume_ref v;
	int err = volume_resolve(n, uuid_format(volume_id, id), &v, why);
	if (err)
		return err;
	if (uuid_parse(name, &out->id) == 0)
		snapshot_ref_of(n, volume_id, &out->id, ref);
	else
		snprintf(ref, sizeof(ref), "%s@%.64s", v.full_name,
			 strchr(name, '@') ? strchr(name, '@') + 1 : name);
	err = node_snapshot_get(n, ref, &s, why);
	if (!err && !uuid_equal(&s.info.volume_id, volume_id))
		err = why_set(why, OXE_INVAL, "snapshot %s is of volume \"%s\", not of \"%s\"", s.info.name,
			      s.volume_name, v.name);
	if (!err)
		*out = INCARNATION_OF(&s.info);
	return err;
}

/* Whoever froze a file system for the backup may thaw it when the request returns. */
static void snapshot_wait(struct node *n, const struct uuid *id)
{
	uint64_t deadline_ns = rt_now_ns(node_rt(n)) + SNAPSHOT_WAIT_NS;
	const struct document *d;
	while ((d = document_find_id(node_facts(n), DOCUMENT_JOB, id)) && !js_get(d->value, "checkpoint") &&
	       !document_u64(d->value, "ended_wall_ns") &&
	       rt_now_ns(node_rt(n)) < node_meta_deadline_ns(n, deadline_ns) && !node_is_stopping(n))
		node_facts_wait(n, node_facts_revision(n), node_meta_deadline_ns(n, deadline_ns));
}

/* The times of these two are known once the job has its snapshot. */
static struct incarnation job_snapshot(const struct job *job)
{
	return incarnation_of(document_uuid(job->spec, "snapshot"),
			      document_u64(job->checkpoint, "created_wall_ns"));
}

static struct incarnation job_backup(const struct job *job)
{
	return incarnation_of(job->id, document_u64(job->checkpoint, "created_wall_ns"));
}

static const struct backup_info *listed_backup(const struct backup_list *list, const struct uuid *id)
{
	for (size_t i = 0; i < list->count; i++)
		if (uuid_equal(&list->backups[i].id, id))
			return &list->backups[i];
	return NULL;
}

/* `earlier` is the job that it may repeat, or one with only a volume. Returns the error of finding its snapshot. */
static int request_describe(struct node *n, const struct backup_request *request, const struct job *earlier,
			    struct request_match *r, struct node_why *why)
{
	const char *snapshot = request->snapshot;
	struct node_snapshot found;
	*r = REQUEST_EMPTY;
	request_text(r, REQUEST_IDENTITY, "name", request->name, NULL, NULL);
	request_number(r, REQUEST_IDENTITY, "takes_snapshot", !snapshot, true, !snapshot);
	request_volume(r, n, request->volume, job_volume(earlier));
	return snapshot ? request_snapshot(r, n, &earlier->volume_id,
					   strchr(snapshot, '@') ? strchr(snapshot, '@') + 1 : snapshot,
					   job_snapshot(earlier), &found, why)
			: 0;
}

/* V21: a repeat gets the earlier job, whose record outlasts its backup. */
static int repeat_answer(struct backups *b, const struct backup_request *request, struct node_why *why)
{
	char volume[UUID_TEXT_LEN + 1];
	struct backup_list list = {0};
	struct job job, like = {.kind = "backup"};
	struct request_match asked;
	int err = jobs_get(b->jobs, &request->id, &job, why);
	if (err)
		return err;
	backup_target_name(b, request->target, like.target);
	snprintf(like.subject, sizeof(like.subject), "%.*s@%s", (int)strcspn(job.subject, "@"), job.subject,
		 request->name);
	err = request_describe(b->node, request, &job, &asked, why);
	if (!err || snapshot_is_out_of_reach(b->node, err, why)) {
		*why = (struct node_why){0};
		err = job_request_check(&job, &like, &asked, why);
	}
	if (!err && job.state == JOB_DONE) {
		err = backup_list_infos(b, job.target, uuid_format(&job.volume_id, volume), &list, why);
		const struct backup_info *info = listed_backup(&list, &job.id);
		if (!err && (!info || !info->is_complete ||
			     incarnation_differs(INCARNATION_OF(info), job_backup(&job)))) {
			err = why_set(why, OXE_EXISTS,
				      "this id belongs to backup %s, which was deleted from target %s",
				      job.subject, job.target);
			why_hint(why, "use a new id");
		}
	}
	backup_list_free(&list);
	job_clear(&job);
	if (!err)
		snapshot_wait(b->node, &request->id);
	return err;
}

/* A daily share is read by the day's first backup, because reading any data means reading the whole index too. */
static uint64_t verify_percent_due(const struct backup_request *request, const struct document *last)
{
	const uint64_t today = request->verify_day;
	return today && today == document_u64(last ? last->value : NULL, "verify_day")
		       ? 0
		       : request->verify_percent;
}

int backup_create(struct backups *b, const struct backup_request *request, bool *created,
		  struct node_why *why)
{
	struct node *n = b->node;
	struct job job = {
		.id = request->id, .kind = "backup", .limit_bytes_per_s = request->limit_bytes_per_s};
	struct incarnation snapshot = {.id = rt_random_uuid(node_rt(n))};
	snapshot.id.b[ID_VERSION_BYTE] = (uint8_t)(ID_VERSION | (snapshot.id.b[ID_VERSION_BYTE] & 0x0fu));
	*created = false;
	const bool may_be_outdated = node_facts_catch_up(n) != 0;
	int err = volume_name_check(request->name, why);
	if (!err && request->origin && strlen(request->origin) >= BACKUP_ORIGIN_SIZE)
		err = why_set(why, OXE_INVAL, "a backup's origin may have %u bytes at most",
			      BACKUP_ORIGIN_SIZE - 1);
	const struct document *earlier = document_find_id(node_facts(n), DOCUMENT_JOB, &job.id);
	if (!err && earlier && !job_volume_is_gone(n, job_document_volume(earlier)))
		return repeat_answer(b, request, why);
	if (!err)
		err = backup_target_resolve(b, request->target, job.target, why);
	if (!err)
		err = target_writable_check(b, job.target, why);
	if (!err)
		err = request_resolve(n, request, &job, why);
	if (err == OXE_BUSY && may_be_outdated) /* its restore or promotion may have ended */
		err = node_meta_away(n, why);
	if (!err)
		err = encryption_check(n, &job, why);
	bool is_repeated = document_find_id(node_facts(n), DOCUMENT_JOB, &job.id) != NULL;
	if (!err && request->snapshot && !is_repeated)
		err = snapshot_find_named(n, &job.volume_id, request->snapshot, &snapshot, why);
	if (err)
		return err;

	struct request_match asked;
	(void)request_describe(n, request, &job, &asked, &(struct node_why){0});
	job.spec = js_object();
	request_digest_set(job.spec, &asked.digest);
	js_set_text(job.spec, "name", request->name);
	js_set_text(job.spec, "origin", request->origin);
	js_set_uuid(job.spec, "snapshot", &snapshot.id);
	js_set_bool(job.spec, "takes_snapshot", !request->snapshot);
	js_set_bool(job.spec, "keeps_snapshot", !request->drops_snapshot);
	js_set_bool(job.spec, "skip_damaged", request->skips_damage);
	js_set_u64(job.spec, "verify_percent",
		   verify_percent_due(request, last_document(n, &job.volume_id, job.target)));
	if (request->verify_day)
		js_set_u64(job.spec, "verify_day", request->verify_day);
	if (request->overdue_s)
		js_set_u64(job.spec, BACKUP_OPTION_OVERDUE, request->overdue_s);
	if (request->group_size)
		js_set_u64(job.spec, BACKUP_OPTION_GROUP, request->group_size);
	struct point_sender *sender = point_sender_to(b, &job.volume_id, job.target);
	const uint64_t group_ms = sender && request->group_size ? point_group_ms(n, sender, &snapshot.id) : 0;
	const bool hands_over =
		sender && request->origin && strcmp(request->origin, BACKUP_ORIGIN_HAND_OVER) == 0;
	if (hands_over)
		sender->hand_over_id = snapshot.id;
	if (group_ms || hands_over ||
	    (sender && !*sender->group && !request->snapshot && !request->drops_snapshot))
		js_set_bool(job.spec, "has_position", true);
	if (sender)
		js_set_bool(job.spec, "beside_points", true);
	if (group_ms)
		js_set_u64(job.spec, "group_ms", group_ms);
	/* Kubernetes repeats its request for ever. Once a failure is forgotten, that would back up later data under the old time. */
	if (request->origin && strcmp(request->origin, BACKUP_ORIGIN_CSI) == 0)
		js_set_bool(job.spec, "keeps_failure", true);
	struct rivals rivals = {.job = &job, .why = why};
	if (!is_repeated)
		jobs_walk(b->jobs, rival_count, &rivals);
	err = rivals.err ? rivals.err : jobs_submit(b->jobs, &job, created, why);
	job_clear(&job);
	if (!err && !*created)
		return repeat_answer(b, request, why);
	if (!err && !request->returns_at_once)
		snapshot_wait(n, &request->id);
	return err;
}

static int name_taken(const char *subject, const char *target, struct node_why *why)
{
	why_set(why, OXE_EXISTS, "backup %s already exists in target %s", subject, target);
	why_hint(why, "choose another name, or delete it with 'oxbow backup delete %.130s'", subject);
	return OXE_EXISTS;
}

static int id_taken(const struct backup_info *info, const char *target, struct node_why *why)
{
	why_set(why, OXE_EXISTS, "this id belongs to backup %s@%s in target %s", info->volume_name,
		info->name, target);
	why_hint(why, "use a new id");
	return OXE_EXISTS;
}

static bool origin_is_schedule(const char *origin)
{
	return origin && strncmp(origin, BACKUP_ORIGIN_SCHEDULE, strlen(BACKUP_ORIGIN_SCHEDULE)) == 0;
}

int backup_name_check(struct backups *b, const struct backup_request *request, struct node_why *why)
{
	struct job job = {.kind = "backup"};
	struct node_why ignored;
	struct open_target *t;
	struct backup_list list = {0};
	if (!node_facts(b->node) || document_find_id(node_facts(b->node), DOCUMENT_JOB, &request->id) ||
	    request_resolve(b->node, request, &job, &ignored) != 0 ||
	    target_visit(b, request->target, NAME_PATIENCE_NS, &t, &ignored) != 0)
		return 0;
	int err = 0;
	size_t count = target_list(t->public.target, &job.volume_id, &list, NULL) == 0 ? list.count : 0;
	for (size_t i = 0; i < count; i++) {
		const struct backup_info *info = &list.backups[i];
		const bool has_name = strcmp(info->name, request->name) == 0;
		const bool has_id = uuid_equal(&info->id, &request->id);
		if (info->is_complete && has_name && !has_id)
			err = name_taken(job.subject, t->public.name, why);
		/* A copy of this cluster has a schedule's ids too, which the job explains. */
		if (info->is_complete && has_id && !has_name && !origin_is_schedule(request->origin))
			err = id_taken(info, t->public.name, why);
	}
	backup_list_free(&list);
	target_leave(t);
	return err;
}

bool backup_find_promptly(struct backups *b, const char *target, const char *ref, struct backup_info *out)
{
	struct node_why ignored;
	struct open_target *t;
	if (target_visit(b, target, NAME_PATIENCE_NS, &t, &ignored) != 0)
		return false;
	const bool is_found = backup_target_find(&t->public, ref, out, &(struct objects_why){""}) == 0;
	target_leave(t);
	return is_found;
}

struct reader_search {
	const struct uuid *volume_id, *snapshot_id;
	struct node_why *why;
	int err;
};

static bool reader_find(void *ctx, const struct job *job)
{
	struct reader_search *s = ctx;
	char id[UUID_TEXT_LEN + 1];
	if (job->state >= JOB_ENDING || job->is_cancel_requested || strcmp(job->kind, "backup") != 0 ||
	    !uuid_equal(&job->volume_id, s->volume_id))
		return true;
	const struct uuid snapshot_id = document_uuid(job->spec, "snapshot");
	if (s->snapshot_id && !uuid_equal(s->snapshot_id, &snapshot_id))
		return true;
	s->err = why_set(s->why, OXE_BUSY, "backup %s to target %s is not complete, and needs this %s",
			 job->subject, job->target, s->snapshot_id ? "snapshot" : "volume");
	why_hint(s->why, "wait with 'oxbow job watch %s', or run 'oxbow backup cancel %.128s'",
		 uuid_format(&job->id, id), job->subject);
	return false;
}

int backup_source_check(struct backups *b, const struct uuid *volume_id, const struct uuid *snapshot_id,
			struct node_why *why)
{
	struct reader_search search = {volume_id, snapshot_id, why};
	jobs_walk(b->jobs, reader_find, &search);
	return search.err;
}

/* ---- the job ---- */

/* What the target calls a snapshot's content. A user may delete a snapshot and give its id to another, and a job that a restored metastore
 * brings back takes its snapshot again. So the time counts too, except for our snapshots without ID_VERSION, which targets know by their ids. */
struct uuid snapshot_content_id(const struct node_snapshot *s, const char *target)
{
	char own_name[POOL_NAME_MAX + 1];
	const struct uuid id = s->info.id;
	own_snapshot_name(target, &id, own_name);
	const bool is_bare =
		strcmp(own_name, s->info.name) == 0 && (id.b[ID_VERSION_BYTE] & 0xf0u) != ID_VERSION;
	return is_bare ? id : incarnation_fold(INCARNATION_OF(&s->info));
}

struct content_search {
	const struct uuid *content_id;
	const char *target;
	bool *is_found;
};

static bool content_match(void *ctx, const struct node_snapshot *s)
{
	const struct content_search *search = ctx;
	const struct uuid id = snapshot_content_id(s, search->target);
	*search->is_found = uuid_equal(&id, search->content_id);
	return !*search->is_found;
}

int backup_is_own(struct backups *b, const struct uuid *volume_id, const struct uuid *id,
		  const struct uuid *content_id, const char *target, bool *is_own, struct node_why *why)
{
	char ref[UUID_TEXT_LEN + 1];
	const struct document *job = document_find_id(node_facts(b->node), DOCUMENT_JOB, id);
	const struct uuid sent_id = document_uuid(job ? js_get(job->value, "checkpoint") : NULL, "content");
	*is_own = uuid_equal(&sent_id, content_id) ||
		  last_failure_has_sent(last_document(b->node, volume_id, target), content_id);
	return *is_own ? 0
		       : node_snapshot_walk(b->node, uuid_format(volume_id, ref), content_match,
					    &(struct content_search){content_id, target, is_own}, why);
}

static bool is_scheduled(const struct job *job)
{
	return origin_is_schedule(document_text(job->spec, "origin"));
}

static int twin_refuse(const struct job *job, struct node_why *why)
{
	why_set(why, OXE_EXISTS,
		"target %s already has a backup %s with other data: another cluster runs from a copy of this "
		"one",
		job->target, job->subject);
	why_hint(why, "pause the schedule in the copy, or give it another target");
	return OXE_EXISTS;
}

static int snapshot_gone(struct node_why *why)
{
	why_set(why, OXE_NOENT, "its snapshot was deleted");
	why_hint(why, "create the backup again");
	return OXE_NOENT;
}

static int snapshot_secure(struct node *n, struct job_run *run, struct node_why *why)
{
	const struct job *job = job_of(run);
	const struct uuid id = document_uuid(job->spec, "snapshot");
	char ref[SNAPSHOT_REF_SIZE], name[POOL_NAME_MAX + 1];
	struct node_snapshot s;
	uint64_t pause_ns;
	bool created;
	int err;
	own_snapshot_name(job->target, &id, name);
	job_volume_enter(run);
	if (js_true(js_get(job->spec, "takes_snapshot")))
		err = node_snapshot_create(n, uuid_format(&job->volume_id, ref), &id, name, &created,
					   &pause_ns, &s, why);
	else if ((err = node_snapshot_get(n, snapshot_ref_of(n, &job->volume_id, &id, ref), &s, why)) ==
		 OXE_NOENT)
		err = snapshot_gone(why);
	const int stopped = job_volume_leave(run, why);
	if (stopped || err)
		return stopped ? stopped : err;
	const struct uuid content = snapshot_content_id(&s, job->target);
	struct js *checkpoint = js_object();
	js_set_uuid(checkpoint, "content", &content);
	js_set_u64(checkpoint, "created_wall_ns", s.info.created_wall_ns);
	js_set_u64(checkpoint, "size_bytes", s.info.size_bytes);
	return job_checkpoint(run, checkpoint, why);
}

static int info_fill(struct backups *b, const struct job *job, struct backup_info *info, struct node_why *why)
{
	struct node *n = b->node;
	char id[UUID_TEXT_LEN + 1];
	struct node_volume *v = mem_alloc(sizeof(*v));
	int err = encryption_check(n, job, why);
	if (!err)
		err = node_volume_get(n, uuid_format(&job->volume_id, id), v, why);
	if (!err) {
		*info = (struct backup_info){.id = job->id,
					     .volume_id = job->volume_id,
					     .snapshot_id = document_uuid(job->checkpoint, "content"),
					     .size_bytes = document_u64(job->checkpoint, "size_bytes"),
					     .block_bytes = v->info.lba_bytes,
					     .created_wall_ns =
						     document_u64(job->checkpoint, "created_wall_ns")};
		snprintf(info->name, sizeof(info->name), "%s", document_text(job->spec, "name"));
		snprintf(info->volume_name, sizeof(info->volume_name), "%s", v->info.name);
		snprintf(info->schedule, sizeof(info->schedule), "%s", document_text(job->spec, "origin"));
		const struct fact_volume *f = facts_volume(node_facts(n), &job->volume_id);
		if (f)
			snprintf(info->claim, sizeof(info->claim), "%s", f->claim);
		const struct term term = term_held(n, &job->volume_id);
		if (term.number) /* first, so that it always fits */
			backup_option_add(
				info, mem_printf("term=%s\n", term_format(&term, (char[TERM_TEXT_SIZE]){0})));
		if (js_true(js_get(job->spec, "takes_snapshot")))
			backup_option_add(info, mem_strdup(BACKUP_OPTION_NEW_SNAPSHOT "=1\n"));
		if (js_true(js_get(job->spec, "has_position")))
			backup_option_add(info, mem_printf(BACKUP_OPTION_POINT "=%llu\n",
							   (unsigned long long)u64_or(
								   document_u64(job->spec, "group_ms"),
								   point_wall_ms(info->created_wall_ns))));
		if (strcmp(info->schedule, BACKUP_ORIGIN_HAND_OVER) == 0)
			backup_option_add(info, mem_strdup(BACKUP_OPTION_HANDED_OVER "=0\n"));
		const struct master_key *master = keyring_find(master_keys(n), v->info.key.master_id);
		size_t used = strlen(info->options);
		if (volume_key_is_set(&v->info.key))
			snprintf(info->options + used, sizeof(info->options) - used, "master_key=%s\n",
				 master ? master->name : MASTER_KEY_DEFAULT_NAME);
		err = history_note_backup(n, job->target, info, why);
	}
	if (!err)
		backup_settings_record(n, v, info);
	static const char *const numbers[] = {BACKUP_OPTION_GROUP, BACKUP_OPTION_OVERDUE};
	for (size_t i = 0; !err && i < ARRAY_COUNT(numbers); i++)
		if (document_u64(job->spec, numbers[i]))
			backup_option_add(
				info, mem_printf("%s=%llu\n", numbers[i],
						 (unsigned long long)document_u64(job->spec, numbers[i])));
	struct uuid site;
	if (!err && document_u64(job->spec, BACKUP_OPTION_GROUP) &&
	    (err = target_owner_id(b, &site, why)) == 0)
		backup_option_add(info, mem_printf(BACKUP_OPTION_GROUP_SITE "=%u\n",
						   (uint32_t)hash_bytes(site.b, sizeof(site.b)) | 1));
	const struct request_digest request = request_digest_get(job->spec);
	if (!err && !is_scheduled(job) && request_digest_is_known(&request))
		backup_option_add(info,
				  mem_printf(BACKUP_OPTION_REQUEST "=%s\n",
					     request_digest_format(&request, (char[REQUEST_TEXT_SIZE]){0})));
	free(v);
	return err;
}

/* The snapshot of the last backup, or else the one that was kept, if it still exists and is an ancestor. Otherwise the ids stay nil.
 * *point_id is set if that snapshot holds the restore point at which the volume was promoted. */
static int base_choose(struct backup_source *source, const char *target, struct uuid *base_content_id,
		       struct uuid *point_id, uint64_t *base_wall_ns, struct node_why *why)
{
	struct node *n = source->node;
	const struct document *last = last_document(n, &source->volume_id, target);
	const struct uuid candidates[] = {document_uuid(last ? last->value : NULL, "snapshot"),
					  document_uuid(last ? last->value : NULL, "kept_snapshot")};
	const struct js *promoted = js_get(last ? last->value : nullptr, "promoted_point");
	const struct uuid promoted_snapshot = document_uuid(promoted, "snapshot"),
			  promoted_id = document_uuid(promoted, "content");
	for (size_t i = 0; i < ARRAY_COUNT(candidates); i++) {
		char ref[SNAPSHOT_REF_SIZE];
		struct node_snapshot s;
		if (uuid_is_nil(&candidates[i]))
			continue;
		job_volume_enter(source->run);
		int err = node_snapshot_get(n, snapshot_ref_of(n, &source->volume_id, &candidates[i], ref),
					    &s, why);
		const int stopped = job_volume_leave(source->run, why);
		if (stopped)
			return stopped;
		if (!err)
			err = source_base_check(source, &candidates[i], why);
		if (job_error_is_temporary(err))
			return err;
		if (!err) {
			source->base_id = candidates[i];
			*base_content_id = snapshot_content_id(&s, target);
			*base_wall_ns = s.info.created_wall_ns;
			const struct uuid snapshot = incarnation_fold(INCARNATION_OF(&s.info));
			if (uuid_equal(&snapshot, &promoted_snapshot))
				*point_id = promoted_id;
			break;
		}
	}
	return 0;
}

static void progress_copy(struct repo_control *control)
{
	job_progress(control->ctx, control->progress.done_bytes, control->progress.total_bytes);
}

/* The target keeps the complete backup that has the job's id. Is that what the job was to make, or did make before its record expired? */
static bool is_wanted(struct node *n, const struct job *job, const struct backup_info *found,
		      const struct backup_info *wanted)
{
	char text[REQUEST_TEXT_SIZE];
	const struct request_digest asked = request_digest_get(job->spec);
	const struct request_digest made = request_digest_parse(
		backup_option_get(found, BACKUP_OPTION_REQUEST, text, sizeof(text)) ? text : "");
	if (request_digest_is_known(&asked) && request_digest_is_known(&made))
		return request_digests_agree(&asked, &made);
	/* Without digests, only its age shows that a backup is of a deleted volume with this id. */
	const bool is_of_volume =
		uuid_equal(&found->snapshot_id, &wanted->snapshot_id) ||
		found->created_wall_ns >= job_volume_find(n, &found->volume_id).created_wall_ns;
	return is_of_volume && strcmp(found->name, wanted->name) == 0;
}

static bool is_newest(const struct backup_info *info)
{
	return backup_option_get(info, BACKUP_OPTION_NEW_SNAPSHOT, (char[2]){}, 2);
}

/* A snapshot that descends from the latest backup's is newer, even if the clock was set back between them. */
static int descent_note(struct open_target *t, const struct uuid *base_content_id, struct backup_info *info,
			struct node_why *why)
{
	struct objects_why said = {""};
	[[gnu::cleanup(backup_list_free)]] struct backup_list list;
	const int err = target_list(t->public.target, &info->volume_id, &list, &said);
	size_t count = list.count;
	while (count && !list.backups[count - 1].is_complete)
		count--;
	if (!err && count && uuid_equal(&list.backups[count - 1].snapshot_id, base_content_id))
		backup_option_add(info, mem_strdup(BACKUP_OPTION_NEW_SNAPSHOT "=1\n"));
	return target_failed(t, err, &said, why);
}

/* A group's snapshot is taken just before its job is made. So a backup that is dated after that job is by an earlier clock, and older, even if
 * its snapshot is no longer there to show it. */
static bool follows_set_back(const struct job *job, const struct backup_info *info,
			     const struct backup_list *earlier)
{
	const struct backup_info *last = nullptr;
	for (const struct backup_info *b = earlier->backups; b < earlier->backups + earlier->count; b++)
		last = !last || b->sequence > last->sequence ? b : last;
	const uint64_t made_ns = job->created_wall_ns + NS_PER_S;
	return last && document_u64(job->spec, BACKUP_OPTION_GROUP) && info->created_wall_ns <= made_ns &&
	       last->created_wall_ns > made_ns;
}

static int snapshot_send(struct open_target *t, struct job_run *run, struct backup_info *info,
			 struct node_why *why)
{
	const struct job *job = job_of(run);
	struct backup_info wanted = *info;
	struct node *n = t->backups->node;
	struct backup_source source;
	struct objects_why said = {""};
	char ref[SNAPSHOT_REF_SIZE];
	/* A job keeps its snapshot from being deleted, but a restored metastore may have brought the job back since. */
	const struct incarnation snapshot = job_snapshot(job);
	struct node_snapshot now;
	job_volume_enter(run);
	int err = node_snapshot_get(n, snapshot_ref_of(n, &job->volume_id, &snapshot.id, ref), &now, why);
	const int stopped = job_volume_leave(run, why);
	if (stopped || (err && err != OXE_NOENT))
		return stopped ? stopped : err;
	const bool was_replaced = !err && incarnation_differs(INCARNATION_OF(&now.info), snapshot);
	t->control.on_progress = progress_copy;
	t->control.ctx = run;
	for (bool uses_base = true;; uses_base = false) {
		struct uuid base_content_id = {}, point_id = {};
		uint64_t base_wall_ns = 0;
		source = (struct backup_source){.node = n,
						.run = run,
						.volume_id = job->volume_id,
						.snapshot_id = snapshot.id,
						.was_replaced = was_replaced,
						.skips_damage = js_true(js_get(job->spec, "skip_damaged"))};
		if (uses_base && (err = base_choose(&source, job->target, &base_content_id, &point_id,
						    &base_wall_ns, why)) != 0)
			return err;
		/* A promotion's record has its own time, and not that of its snapshot. */
		base_wall_ns = u64_max(base_wall_ns, history_promoted_ms(n, &job->volume_id) * NS_PER_MS);
		if (base_wall_ns > wanted.created_wall_ns && !is_newest(&wanted) &&
		    (err = descent_note(t, &base_content_id, &wanted, why)) != 0)
			return err;
		/* No backup has a point's content, so this one builds on the backup before the point. */
		struct point_changes *changes =
			uuid_is_nil(&point_id) ? nullptr
					       : repo_point_changes(t->public.target, &job->volume_id,
								    &point_id, wanted.size_bytes);
		source.beyond_base = changes;
		const struct repo_source reader =
			source_for_repo(&source, changes ? &changes->backup_content_id : &base_content_id);
		err = repo_backup(t->public.target, &wanted, &reader, &t->control, info, &said);
		free(changes);
		if (!err || !source.has_lost_base)
			break;
		*info = wanted;
	}
	t->control.on_progress = NULL;
	if (err && source.err) {
		if (source.err ==
		    OXE_IO) /* now, so that no listing after the failure shows it; else the collection does it */
			(void)!abandoned_delete(t, &job->volume_id, &job->id, &said);
		*why = source.why;
		return source.err == OXE_NOENT ? snapshot_gone(why) : source.err;
	}
	if (err == OXE_EXISTS)
		return is_scheduled(job) ? twin_refuse(job, why) : name_taken(job->subject, job->target, why);
	if (err)
		return target_failed(t, err == OXE_DIFFERS ? OXE_NOTREADY : err, &said, why);
	if (!is_scheduled(job) && !is_wanted(n, job, info, &wanted))
		return id_taken(info, job->target, why);

	/* A user's id names one request. A schedule's follows from the time, so a copy of this cluster has it too. */
	bool is_own = true;
	if (is_scheduled(job))
		err = backup_is_own(t->backups, &job->volume_id, &job->id, &info->snapshot_id, job->target,
				    &is_own, why);
	return err || is_own ? err : twin_refuse(job, why);
}

/* Adds what the last-backup record takes from a check after the backup. */
static int findings_report(struct backups *b, const struct job *job, const struct backup_list *all,
			   struct js *result, struct node_why *why)
{
	const struct document *d = last_document(b->node, &job->volume_id, job->target);
	uint64_t known_sequence = u64_or(document_u64(d ? d->value : NULL, "sequence"), UINT64_MAX);
	const bool has_sequence = known_sequence != UINT64_MAX;
	const struct term own = term_held(b->node, &job->volume_id);
	uint64_t usable_ns = 0, term_sequence = UINT64_MAX;
	int err = 0;
	for (const struct backup_info *info = all->backups;
	     own.number > 1 && info < all->backups + all->count; info++) {
		const struct term term = term_of_backup(info);
		if (term_equal(&term, &own))
			term_sequence = u64_min(term_sequence, info->sequence);
	}
	/* What precedes this cluster's term was another's to make. */
	if (term_sequence != UINT64_MAX)
		known_sequence = u64_max(has_sequence ? known_sequence : 0, term_sequence);
	for (const struct backup_info *info = all->backups; !err && info < all->backups + all->count;
	     info++) {
		bool is_own = info->sequence <= known_sequence || uuid_equal(&info->id, &job->id);
		const struct term term = term_of_backup(info);
		/* Without a record, a backup that has the term may be from before the metastore was restored. */
		is_own |= term_equal(&term, &own) && (backup_is_of_move(info) || !has_sequence);
		if (!is_own)
			err = backup_is_own(b, &job->volume_id, &info->id, &info->snapshot_id, job->target,
					    &is_own, why);
		if (!is_own)
			js_set_text(result, "foreign_backup", info->name);
		else if (!info->damaged_bytes)
			usable_ns = is_newest(info) ? info->created_wall_ns
						    : u64_max(usable_ns, info->created_wall_ns);
	}
	js_set_u64(result, "sequence", all->backups[all->count - 1].sequence);
	js_set_u64(result, "usable_wall_ns", usable_ns);
	js_set_u64(result, "checked_wall_ns", rt_wall_ns(node_rt(b->node)));
	return err;
}

/* The first check keeps the backup from building on what is gone. The second shows that nothing has gone meanwhile. */
static int backup_make(struct open_target *t, struct job_run *run, struct backup_info *info,
		       struct js *result, struct node_why *why)
{
	const struct job *job = job_of(run);
	const struct document *d = last_document(t->backups->node, &job->volume_id, job->target);
	struct repo_check check = {
		.percent = (uint32_t)u64_min(document_u64(job->spec, "verify_percent"), 100),
		.first_percent = (uint32_t)(document_u64(d ? d->value : NULL, "verified_percent") % 100),
		.inventory = inventory_of(d ? d->value : NULL)};
	const struct term term = term_of_backup(info);
	struct repo_verified found = {0};
	struct objects_why said = {""};
	int err = volume_backups_check(t, &job->volume_id, &check, &found, why);
	const bool had_failed =
		last_check_has_failed(last_document(t->backups->node, &job->volume_id, job->target));
	if (!err)
		err = last_recount(t, &job->volume_id, &found.backups, had_failed ? &check.inventory : NULL,
				   why);
	/* Only a volume that has had points needs this option. */
	bool has_had_points = false;
	for (size_t i = 0; !err && i < found.backups.count; i++)
		has_had_points |=
			backup_point_position(&found.backups.backups[i], &(struct point_position){});
	if (has_had_points && !js_true(js_get(job->spec, "beside_points")) &&
	    !js_true(js_get(job->spec, "has_position")) &&
	    (js_true(js_get(job->spec, "takes_snapshot")) || document_u64(job->spec, BACKUP_OPTION_GROUP)))
		backup_option_add(info, mem_strdup(BACKUP_OPTION_AFTER_POINTS "=1\n"));
	if (!err && !is_newest(info) && follows_set_back(job, info, &found.backups))
		backup_option_add(info, mem_strdup(BACKUP_OPTION_NEW_SNAPSHOT "=1\n"));
	const int64_t skew_ms = objects_skew_ms(node_rt(t->backups->node), objects_clock_ms(t->store));
	/* A snapshot from the future was dated by an earlier clock, of which this says nothing. */
	if (skew_ms && info->created_wall_ns <= rt_wall_ns(node_rt(t->backups->node)) + NS_PER_S)
		backup_option_add(info, mem_printf(BACKUP_OPTION_SKEW "=%lld\n", (long long)skew_ms));
	const struct backup_info wanted = *info;
	check.percent = 0;
	check.suspect = (struct image_range){0};
	/* A damaged result is deleted and sent again, but not that of an earlier run: a restored metastore may have brought back a job that was
	 * reported as done, and whose snapshot is gone. */
	for (bool may_repeat = !listed_backup(&found.backups, &job->id); !err; may_repeat = false) {
		*info = wanted;
		err = snapshot_send(t, run, info, why);
		js_set_u64(result, "read_bytes", t->control.progress.read_bytes);
		js_set_u64(result, "resumed_bytes", t->control.progress.resumed_bytes);
		backup_list_free(&found.backups);
		if (!err)
			err = volume_backups_check(t, &job->volume_id, &check, &found, why);
		const struct backup_info *own = listed_backup(&found.backups, &job->id);
		if (!err && !own)
			err = why_set(why, OXE_NOTREADY, "backup %s is no longer in target %s", job->subject,
				      job->target);
		if (err)
			break;
		assert(own);
		info->damaged_bytes = own->damaged_bytes;
		if (!info->damaged_bytes || !uuid_equal(&info->snapshot_id, &wanted.snapshot_id) ||
		    (js_true(js_get(job->spec, "skip_damaged")) && (!found.damaged_packs || !may_repeat)))
			break;
		err = may_repeat ? target_failed(t,
						 repo_delete(t->public.target, &job->volume_id, &term,
							     &job->id, 1, &said),
						 &said, why)
				 : target_failed(t, OXE_CORRUPT, &found.first_damage, why);
	}
	if (!err) {
		job_volume_enter(run);
		err = findings_report(t->backups, job, &found.backups, result, why);
		const int stopped = job_volume_leave(run, why);
		err = stopped ? stopped : err;
	}
	inventory_set(result, &check.inventory);
	backup_list_free(&found.backups);
	return err;
}

/* A demotion stores its backup's id, and then waits for the other backups that it sees. One that it has not seen would outdate the hand-over. */
static int hand_over_check(struct backups *b, const struct job *job, struct node_why *why)
{
	struct job demotion;
	struct volume_io io;
	if (document_is(job->spec, "origin", BACKUP_ORIGIN_HAND_OVER) ||
	    !jobs_of_volume(b->jobs, &job->volume_id, "demote", &demotion))
		return 0;
	const bool is_closing =
		job_has_ended(&demotion)
			? volume_io_open(b->node, &job->volume_id, &io, &(struct node_why){}) == 0 &&
				  io.marker.kind == INCOMPLETE_STANDBY
			: *document_text(demotion.checkpoint, "backup_id") != 0;
	const int err = is_closing && strcmp(demotion.target, job->target) == 0
				? why_set(why, OXE_BUSY,
					  "volume \"%s\" is being handed over, with a backup of all its data",
					  demotion.subject)
				: 0;
	job_clear(&demotion);
	return err;
}

int backup_job_run(void *backups, struct job_run *run, struct node_why *why)
{
	struct backups *b = backups;
	const struct job *job = job_of(run);
	struct open_target *t = NULL;
	struct backup_info info;
	/* Nothing is sent until the checkpoint is stored, so that a job whose snapshot was lost fails, and does not take a later one. */
	int err = job->checkpoint ? job_checkpoint_confirm(run, why) : hand_over_check(b, job, why) ?: snapshot_secure(b->node, run, why);
	struct point_sender *sender = point_sender_to(b, &job->volume_id, job->target);
	if (sender) /* so that the chain reaches this backup, however long its interval is */
		sender->due_ns = 0;
	if (!err)
		err = job_turn(run, why);
	if (!err)
		err = info_fill(b, job, &info, why);
	if (!err)
		err = target_open_for_job(b, run, &t, why);
	struct objects_why said = {""};
	if (!err)
		err = term_announce(&t->public, &job->volume_id, why);
	if (!err)
		err = target_failed(t, backup_schedules_store(b, t->public.target, &info, &said), &said, why);
	if (!err)
		inventory_precede(&t->public, &info);
	struct js *result = err ? NULL : js_copy(job->checkpoint);
	if (!err)
		err = term_refused(&t->public, &job->volume_id, backup_make(t, run, &info, result, why), why);
	target_leave(t);
	if (err) {
		js_free(result);
		return err;
	}
	js_set_u64(result, "created_wall_ns",
		   info.created_wall_ns); /* a repeated request finds an earlier backup */
	js_set_u64(result, "data_bytes", info.data_bytes);
	js_set_u64(result, "sent_bytes", info.stored_bytes);
	js_set_u64(result, "damaged_bytes", info.damaged_bytes);
	job_result(run, result);
	return 0;
}

int backup_job_finish(void *backups, struct job_run *run, struct node_why *why)
{
	struct backups *b = backups;
	const struct job *job = job_of(run);
	char volume_name[POOL_NAME_MAX + 1];
	struct backup_last last;
	snprintf(volume_name, sizeof(volume_name), "%.*s", (int)strcspn(job->subject, "@"), job->subject);

	/* The collection after an abandoned backup may fail for the same reason, or be overtaken by a late request. So the next good backup repeats it. */
	const struct document *d = last_document(b->node, &job->volume_id, job->target);
	int err = 0;
	if (job->error ? job->checkpoint != NULL : d && js_true(js_get(d->value, "has_leftovers")))
		err = collect_request(b, job->target, &job->volume_id, volume_name,
				      job->error ? &job->id : NULL, why);
	/* The record and the snapshots are another volume's then. */
	if (job_volume_was_replaced(b->node, job_volume(job)))
		return err;
	if (!job_error_is_temporary(err))
		err = last_record(b, job, why);
	if (job_error_is_temporary(err))
		return err;
	(void)backup_last_get(b->node, &job->volume_id, job->target, &last);
	job_volume_enter(run);
	err = own_snapshots_sweep(b, &job->volume_id, job->target, &last.kept_snapshot_id, why);
	const int stopped = job_volume_leave(run, why);
	return stopped ? stopped : err;
}
